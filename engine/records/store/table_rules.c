/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/table_rules.c -- see table_rules.h. */
#include "engine/records/store/table_rules.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/db/extension.h"
#include "engine/records/store/index_traits.h"
#include "engine/records/store/stored_sql.h"
#include "ftk/mem.h"

enum { BUCKETS = 256, KEY_BYTES = KILN_NAME_MAX + 32 };

/* Where the rows of one kind are. */
struct source {
    const char *prefix; /* of their keys */
    kiln_coll coll;     /* 0: there are none */
};

/* A trigger, or another table's foreign key, concerns the table with this name. */
struct mention {
    uint64_t name_hash;
    enum kiln_row_verb verb;
    const char *need;
};

struct known {
    struct known *next;
    kiln_container container;
    struct table_rules *rules; /* may be NULL */
};

struct table_catalog {
    struct source declarations, objects;
    struct ftk_buffer mentions;
    struct known *buckets[BUCKETS];
};

static char
lower(char c)
{
    return (char)(c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c);
}

/* FNV-1a, ignoring case as SQL does.  A collision only sends a write to SQL needlessly. */
static uint64_t
name_hash(const char *name)
{
    uint64_t hash = UINT64_C(14695981039346656037);

    for (; *name != '\0'; name++)
        hash = (hash ^ (uint8_t)lower(*name)) * UINT64_C(1099511628211);
    return hash;
}

static struct stored_sql
tokens_of(kiln_slice text)
{
    const char *at = text.size > 0 ? text.data : "";

    return (struct stored_sql){.at = at, .end = at + text.size};
}

static bool
is_among(const struct stored_sql *tokens, const char *const *keywords)
{
    while (*keywords != NULL && !stored_sql_is_keyword(tokens, *keywords))
        keywords++;
    return *keywords != NULL;
}

/* ---- what other objects say about a table ---------------------------------------------------- */

static void
mention_add(struct table_catalog *catalog, const char *table, enum kiln_row_verb verb,
            const char *need)
{
    const struct mention mention = {name_hash(table), verb, need};

    ftk_buffer_add(&catalog->mentions, &mention, sizeof(mention));
}

static void
references_note(struct table_catalog *catalog, struct stored_sql *tokens)
{
    static const char need[] = "a foreign key that refers to it";

    while (stored_sql_next(tokens)) {
        if (stored_sql_is_keyword(tokens, "REFERENCES") && stored_sql_next(tokens)) {
            mention_add(catalog, tokens->text, KILN_ROW_UPDATE, need);
            mention_add(catalog, tokens->text, KILN_ROW_DELETE, need);
        }
    }
}

static void
trigger_note(struct table_catalog *catalog, struct stored_sql *tokens)
{
    static const char *const verbs[] = {
        [KILN_ROW_INSERT] = "INSERT", [KILN_ROW_UPDATE] = "UPDATE", [KILN_ROW_DELETE] = "DELETE"};
    const char *name, *table;

    if (!stored_sql_object(tokens, &name, &table))
        return;
    while (stored_sql_next(tokens) && !stored_sql_is_keyword(tokens, "ON"))
        for (enum kiln_row_verb verb = KILN_ROW_INSERT; verb <= KILN_ROW_DELETE; verb++)
            if (stored_sql_is_keyword(tokens, verbs[verb]))
                mention_add(catalog, table, verb, "a trigger");
}

/* Sets source->coll, and visits its rows of one kind. */
static ftk_status
rows_note(struct table_catalog *catalog, kiln_txn *txn, const char *collection,
          struct source *source, const char *kind,
          void (*note)(struct table_catalog *catalog, struct stored_sql *tokens))
{
    char prefix[KEY_BYTES];
    const size_t size = (size_t)snprintf(prefix, sizeof(prefix), "%s%s", source->prefix, kind);
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, collection, 0, &source->coll));
    FTK_TRY(kiln_cursor_open(txn, source->coll, 0, &cursor));
    if (size > 0)
        FTK_TRY(kiln_cursor_prefix(cursor, prefix, size));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        struct stored_sql tokens = tokens_of(value);

        note(catalog, &tokens);
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
table_catalog_open(kiln_txn *txn, const char *partition, struct table_catalog **catalog_out)
{
    const char *declarations = "kiln.sql", *objects = "kiln.schema";
    struct table_catalog *catalog = NULL;
    ftk_status rc;

    *catalog_out = NULL;
    FTK_TRY(FTK_NEW(&catalog));
    catalog->declarations.prefix = catalog->objects.prefix = "";
    if (partition != NULL) {
        declarations = objects = partition;
        catalog->declarations.prefix = "sql:d";
        catalog->objects.prefix = "sql:o";
    }
    FTK_TRY(rows_note(catalog, txn, declarations, &catalog->declarations, "", references_note));
    FTK_TRY(rows_note(catalog, txn, objects, &catalog->objects, "trigger/", trigger_note));
    FTK_TRY(ftk_buffer_status(&catalog->mentions));
    *catalog_out = catalog;
    catalog = NULL;
out:
    table_catalog_close(catalog);
    return rc;
}

void
table_catalog_close(struct table_catalog *catalog)
{
    if (catalog == NULL)
        return;
    for (size_t i = 0; i < BUCKETS; i++) {
        for (struct known *known; (known = catalog->buckets[i]) != NULL; ftk_free(known)) {
            catalog->buckets[i] = known->next;
            ftk_free(known->rules);
        }
    }
    ftk_buffer_release(&catalog->mentions);
    ftk_free(catalog);
}

/* ---- a CREATE TABLE statement ---------------------------------------------------------------- */

/* Further flags of a column. */
enum {
    IN_PRIMARY_KEY = 1 << 8,
    IN_UNIQUE = 1 << 9,
    IS_INTEGER = 1 << 10,
    NAMES_INT = 1 << 11, /* a word of its type has these letters */
    NAMES_TEXT = 1 << 12,
    NAMES_BLOB = 1 << 13,
};

static const char *const table_constraints[] = {"CONSTRAINT", "PRIMARY", "UNIQUE",
                                                "CHECK",      "FOREIGN", NULL};

struct reading {
    const struct dict *dict;
    struct table_rules *rules; /* with space for TABLE_COLUMNS_MAX */
    struct stored_sql tokens;
    char previous[sizeof("CONSTRAINT")]; /* the keyword before this token, or empty */
    struct table_column *column;         /* that is being defined; NULL in a table constraint */
    uint32_t type_words;                 /* of that column so far */
    uint32_t list_flag;                  /* for the columns that a table constraint lists, or 0 */
    bool in_type;
    bool lacks_field, has_descending_key, has_rowid, is_strict;
};

static bool
follows(const struct reading *reading, const char *keyword)
{
    return stored_sql_names_match(reading->previous, keyword);
}

static kiln_field
field_named(const struct reading *reading)
{
    const char *name = reading->tokens.text;

    return dict_field_resolve(reading->dict, reading->rules->container, name, strlen(name));
}

static void
row_need(struct table_rules *rules, const char *need)
{
    rules->needs[KILN_ROW_INSERT] = rules->needs[KILN_ROW_UPDATE] = need;
}

/* Does the name of a column have a mark of sql/catalog/sql_marks.h?  Then it keeps every type. */
static bool
has_mark(const struct stored_sql *tokens)
{
    static const char *const marks[] = {" /* widened */", " /* any */"};

    for (size_t i = 0; i < sizeof(marks) / sizeof(*marks); i++)
        if ((size_t)(tokens->end - tokens->at) >= strlen(marks[i]) &&
            memcmp(tokens->at, marks[i], strlen(marks[i])) == 0)
            return true;
    return false;
}

/* The first token after the opening parenthesis, or after a comma. */
static void
definition_begin(struct reading *reading)
{
    struct table_rules *rules = reading->rules;

    reading->column = NULL;
    reading->list_flag = 0;
    reading->in_type = false;
    if (is_among(&reading->tokens, table_constraints) || rules->column_count == TABLE_COLUMNS_MAX)
        return;
    reading->column = &rules->columns[rules->column_count++];
    *reading->column = (struct table_column){.field = field_named(reading)};
    if (reading->column->field == 0)
        reading->lacks_field = true;
    else if (dict_column_type(reading->dict, rules->container, reading->column->field) == KILN_ANY)
        reading->column->flags = has_mark(&reading->tokens) ? 0 : COLUMN_ANY;
    reading->in_type = true;
    reading->type_words = 0;
}

static uint32_t
affinity_names(const char *word)
{
    static const struct {
        const char *part;
        uint32_t flag;
    } names[] = {{"INT", NAMES_INT},
                 {"CHAR", NAMES_TEXT},
                 {"CLOB", NAMES_TEXT},
                 {"TEXT", NAMES_TEXT},
                 {"BLOB", NAMES_BLOB}};
    uint32_t flags = 0;

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++)
        if (strcasestr(word, names[i].part) != NULL)
            flags |= names[i].flag;
    return flags;
}

/* SQLite's rules, in their order.  In a STRICT table, the type ANY converts nothing. */
static void
affinities_settle(const struct reading *reading)
{
    for (uint32_t i = 0; i < reading->rules->column_count && !reading->is_strict; i++) {
        uint32_t *flags = &reading->rules->columns[i].flags;

        if ((*flags & COLUMN_CONVERTS) == 0)
            continue;
        if ((*flags & NAMES_INT) != 0 || (*flags & (NAMES_TEXT | NAMES_BLOB)) == 0)
            *flags |= COLUMN_NUMERIC;
        else if ((*flags & NAMES_TEXT) != 0 && reading->rules->is_flexible)
            *flags |= COLUMN_TEXTUAL;
    }
}

static void
type_read(struct reading *reading)
{
    const struct stored_sql *tokens = &reading->tokens;
    struct table_column *column = reading->column;

    column->flags &= ~(uint32_t)(IS_INTEGER | COLUMN_ARRAY);
    if (reading->type_words++ == 0 && stored_sql_names_match(tokens->text, "INTEGER"))
        column->flags |= IS_INTEGER;
    column->flags |= affinity_names(tokens->text);
    if (column->field == 0)
        return;
    if (follows(reading, "MAYBE") || stored_sql_is_maybe_array(tokens)) /* whatever the type */
        column->flags |= COLUMN_ARRAY;
    else if (dict_column_type(reading->dict, reading->rules->container, column->field) == KILN_ANY)
        column->flags |= COLUMN_CONVERTS;
    else if (stored_sql_is_array(tokens))
        column->flags |= COLUMN_ARRAY;
}

/* A PRIMARY KEY or UNIQUE applies to the current column, or to a list that follows. */
static void
key_begin(struct reading *reading, uint32_t flag)
{
    if (reading->column != NULL)
        reading->column->flags |= flag;
    else
        reading->list_flag = flag;
}

static void
constraint_read(struct reading *reading)
{
    const struct stored_sql *tokens = &reading->tokens;
    struct table_rules *rules = reading->rules;
    struct table_column none = {0}, *column = reading->column != NULL ? reading->column : &none;

    reading->list_flag = 0;
    if (stored_sql_is_keyword(tokens, "NULL") && follows(reading, "NOT")) {
        column->flags |= COLUMN_NOT_NULL;
    } else if (stored_sql_is_keyword(tokens, "NULL") && follows(reading, "DEFAULT")) {
        column->flags &= ~(uint32_t)COLUMN_DEFAULT;
    } else if (stored_sql_is_keyword(tokens, "DEFAULT") && !follows(reading, "SET")) {
        column->flags |= COLUMN_DEFAULT;
    } else if (stored_sql_is_keyword(tokens, "KEY") && follows(reading, "PRIMARY")) {
        key_begin(reading, IN_PRIMARY_KEY);
    } else if (stored_sql_is_keyword(tokens, "UNIQUE")) {
        key_begin(reading, IN_UNIQUE);
    } else if (stored_sql_is_keyword(tokens, "DESC") && follows(reading, "KEY")) {
        reading->has_descending_key = true; /* SQLite does not make that the rowid */
    } else if (stored_sql_is_keyword(tokens, "CONFLICT") && follows(reading, "ON")) {
        rules->has_on_conflict = true;
    } else if (stored_sql_is_keyword(tokens, "CHECK")) {
        row_need(rules, "a CHECK constraint");
    } else if (stored_sql_is_keyword(tokens, "REFERENCES")) {
        row_need(rules, "a foreign key");
    }
}

/* A token inside parentheses of a column or a constraint. */
static void
nested_read(struct reading *reading)
{
    struct table_rules *rules = reading->rules;

    if (reading->in_type) /* INTEGER(8) */
        reading->column->flags &= ~(uint32_t)IS_INTEGER;
    if (reading->list_flag == 0 || follows(reading, "COLLATE"))
        return;
    for (uint32_t i = 0; i < rules->column_count; i++) {
        const char *name = dict_field_name(reading->dict, rules->columns[i].field);

        if (name != NULL && stored_sql_names_match(name, reading->tokens.text))
            rules->columns[i].flags |= reading->list_flag;
    }
}

/* The options of the table, and then the mark of a flexible one. */
static void
options_read(struct reading *reading)
{
    struct stored_sql *tokens = &reading->tokens;

    do {
        reading->has_rowid &= !stored_sql_is_keyword(tokens, "WITHOUT");
        reading->is_strict |= stored_sql_is_keyword(tokens, "STRICT");
        reading->rules->is_flexible |= stored_sql_is_keyword(tokens, "VALUES");
    } while (stored_sql_next(tokens));
}

static void
statement_read(struct reading *reading)
{
    static const char *const after_type[] = {
        "CONSTRAINT", "PRIMARY",    "NOT",       "NULL", "UNIQUE",     "CHECK", "DEFAULT",
        "COLLATE",    "REFERENCES", "GENERATED", "AS",   "DEFERRABLE", NULL};
    struct stored_sql *tokens = &reading->tokens;

    for (int definition = -1; stored_sql_next(tokens);) {
        if (tokens->depth == 0 && definition >= 0) {
            options_read(reading);
            return;
        }
        if (stored_sql_is_keyword(tokens, "AUTOINCREMENT"))
            reading->rules->needs[KILN_ROW_INSERT] = "AUTOINCREMENT";
        if (tokens->depth > 1) {
            nested_read(reading);
        } else if (tokens->depth == 1 && definition != tokens->commas) {
            definition = tokens->commas;
            definition_begin(reading);
            if (reading->column == NULL)
                constraint_read(reading);
        } else if (reading->in_type && !is_among(tokens, after_type)) {
            type_read(reading);
        } else if (tokens->depth == 1) {
            reading->in_type = false;
            constraint_read(reading);
        }
        const size_t size = strlen(tokens->text) + 1;

        reading->previous[0] = '\0';
        if (!tokens->quoted && size <= sizeof(reading->previous))
            memcpy(reading->previous, tokens->text, size);
    }
}

static void
primary_key_settle(const struct reading *reading)
{
    struct table_rules *rules = reading->rules;
    struct table_column *key = NULL;
    uint32_t parts = 0;

    for (uint32_t i = 0; i < rules->column_count; i++) {
        if ((rules->columns[i].flags & IN_PRIMARY_KEY) == 0)
            continue;
        key = &rules->columns[i];
        parts++;
        if (!reading->has_rowid || reading->is_strict)
            key->flags |= COLUMN_NOT_NULL;
    }
    if (parts != 1 || !reading->has_rowid || reading->has_descending_key)
        return;
    if ((key->flags & IS_INTEGER) != 0 &&
        dict_column_type(reading->dict, rules->container, key->field) == KILN_INT) {
        key->flags = COLUMN_NOT_NULL;
        rules->key = key->field;
    }
}

/* A record may have this field, whether or not the statement names it. */
static void
extra_add(struct table_rules *rules, kiln_field field)
{
    for (uint32_t i = 0; i < rules->column_count; i++)
        if (rules->columns[i].field == field)
            return;
    if (rules->column_count < TABLE_COLUMNS_MAX)
        rules->columns[rules->column_count++] = (struct table_column){field, COLUMN_ARRAY};
}

/* The computed keys of indexes, and the defaults with which a partition fills a new column. */
static ftk_status
extras_add(struct table_rules *rules, const struct dict *dict,
           const struct dict_container *container)
{
    struct dict_walk walk = dict_walk_begin(&dict->fields);
    const struct dict_name *name;
    struct kiln_record defaults;
    ftk_status rc = FTK_OK;

    while (dict->computed_count > 0 && (name = dict_walk_next(&walk)) != NULL) {
        if (name->computed && name->container == container->number) {
            row_need(rules, "a generated column or an index on an expression");
            extra_add(rules, name->number);
        }
    }
    record_init(&defaults);
    if (container->defaults.size > 0)
        rc = record_decode(&defaults, &dict->types, container->defaults.data,
                           container->defaults.size);
    for (uint32_t i = 0; i < defaults.item_count; i++)
        if (defaults.items[i].depth == 0)
            extra_add(rules, record_item_owner(&defaults, i));
    record_release(&defaults);
    return rc;
}

static int
field_order(const void *left, const void *right)
{
    const struct table_column *a = left, *b = right;

    return (a->field > b->field) - (a->field < b->field);
}

/* ---- definitions that do not fit ------------------------------------------------------------- */

/* SQL refuses such a write, and its message has the repair. */
static const char misfit[] = "a definition that does not fit";

static bool
is_in_unique_index(const struct dict *dict, kiln_container container, kiln_field field)
{
    for (uint32_t i = 0; i < dict->index_count; i++) {
        const struct dict_index *index = dict->indexes[i];

        if (index == NULL || index->container != container || (index->flags & KILN_UNIQUE) == 0)
            continue;
        for (uint32_t part = 0; part < index->part_count; part++)
            if (index->parts[part].field == field)
                return true;
    }
    return false;
}

/* Has a PRIMARY KEY or UNIQUE lost its index?  The record's id needs none. */
static bool
lacks_key_index(const struct dict *dict, const struct table_rules *rules)
{
    for (uint32_t i = 0; i < rules->column_count; i++) {
        const struct table_column *column = &rules->columns[i];
        const bool is_key = (column->flags & (IN_PRIMARY_KEY | IN_UNIQUE)) != 0;

        if (is_key && !is_in_unique_index(dict, rules->container, column->field))
            return true;
    }
    return false;
}

/* CREATE TABLE gives each column a field that is local to its container, and not inferred. */
static ftk_status
column_fields_count(kiln_txn *txn, const struct dict *dict, kiln_container container,
                    uint32_t *count_out)
{
    struct dict_walk walk = dict_walk_begin(&dict->fields);
    ftk_status rc = FTK_OK;
    bool is_inferred;

    *count_out = 0;
    for (const struct dict_name *field; (field = dict_walk_next(&walk)) != NULL;) {
        if (field->container != container)
            continue;
        FTK_TRY(dict_field_inferred_get(*extension_txn(txn).state, field->number, &is_inferred));
        *count_out += !is_inferred && field->name[0] != '$'; /* that is no column's name */
    }
out:
    return rc;
}

/*
 * How likely is it that a statement has created this container?  0: it has not.
 *
 * Nothing stored links the two, and columns may have been renamed or dropped too.  So one name or
 * the number of columns is enough, because a wrong guess only refuses writes until the repair.
 */
static ftk_status
likeness_find(kiln_txn *txn, const struct dict *dict, kiln_container container,
              kiln_slice statement, uint32_t *likeness_out)
{
    struct stored_sql tokens = tokens_of(statement);
    uint32_t fields, columns = 0, shared = 0;
    int definition = -1;
    const ftk_status rc = column_fields_count(txn, dict, container, &fields);

    *likeness_out = 0;
    if (rc != FTK_OK || fields == 0)
        return rc;
    while (stored_sql_next(&tokens) && (tokens.depth > 0 || definition < 0)) {
        if (tokens.depth != 1 || tokens.commas == definition)
            continue;
        definition = tokens.commas;
        if (is_among(&tokens, table_constraints))
            break;
        columns++;
        shared += dict_local_find(dict, container, tokens.text, strlen(tokens.text)) != 0;
    }
    *likeness_out = 2 * shared + (columns == fields);
    return FTK_OK;
}

ftk_status
table_former_name(kiln_txn *txn, const struct dict *dict, kiln_container container,
                  char name_out[KILN_NAME_MAX + 1])
{
    kiln_cursor *cursor = NULL;
    uint32_t likeness, best = 0;
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    name_out[0] = '\0';
    FTK_TRY(kiln_coll_open(txn, "kiln.sql", 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        const bool is_name = key.size <= KILN_NAME_MAX && memchr(key.data, 0, key.size) == NULL;

        if (!is_name || dict_find(dict, DICT_KIND_CONTAINER, key.data, key.size) != 0)
            continue;
        FTK_TRY(likeness_find(txn, dict, container, value, &likeness));
        if (likeness > best) {
            best = likeness;
            (void)snprintf(name_out, KILN_NAME_MAX + 1, "%.*s", (int)key.size,
                           (const char *)key.data);
        }
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- one table ------------------------------------------------------------------------------- */

/* Leaves *cursor_out at the row, whose value is borrowed from it.  errors: FTK_NOTFOUND. */
static ftk_status
row_find(kiln_txn *txn, kiln_coll coll, const char *key, kiln_cursor **cursor_out,
         kiln_slice *value_out)
{
    const size_t size = strlen(key);
    kiln_slice found;
    ftk_status rc;

    if (coll == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "SQL has stored no such rows");
    FTK_TRY(kiln_cursor_open(txn, coll, 0, cursor_out));
    FTK_TRY(kiln_cursor_seek(*cursor_out, key, size));
    FTK_TRY(kiln_cursor_item(*cursor_out, &found, value_out));
    if (found.size != size || memcmp(found.data, key, size) != 0)
        rc = FTK_ANSWER(FTK_NOTFOUND, "SQL has stored no such row");
out:
    return rc;
}

static ftk_status
key_form_read(const struct table_catalog *catalog, kiln_txn *txn, const char *table,
              struct table_rules *rules)
{
    kiln_cursor *cursor = NULL;
    char key[KEY_BYTES];
    kiln_slice value;
    ftk_status rc;

    (void)snprintf(key, sizeof(key), "%stable/%s", catalog->objects.prefix, table);
    for (char *at = key; *at != '\0'; at++)
        *at = lower(*at);
    rc = row_find(txn, catalog->objects.coll, key, &cursor, &value);
    rules->key_is_id = rc == FTK_OK;
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
declaration_read(const struct table_catalog *catalog, kiln_txn *txn, const struct dict *dict,
                 const struct dict_container *container, struct table_rules *rules)
{
    struct reading reading = {.dict = dict, .rules = rules, .has_rowid = true};
    kiln_cursor *cursor = NULL;
    char key[KEY_BYTES];
    kiln_slice text;
    ftk_status rc;

    (void)snprintf(key, sizeof(key), "%s%s", catalog->declarations.prefix, container->name);
    FTK_TRY(row_find(txn, catalog->declarations.coll, key, &cursor, &text));
    reading.tokens = tokens_of(text);
    statement_read(&reading);
    if (reading.lacks_field || rules->column_count == 0) {
        *rules = (struct table_rules){.container = container->number};
        row_need(rules, misfit);
        goto out;
    }
    rules->is_declared = true;
    affinities_settle(&reading);
    primary_key_settle(&reading);
    /* The unique indexes that span partitions are not in a partition's dictionary. */
    if (catalog->declarations.prefix[0] == '\0' && lacks_key_index(dict, rules))
        row_need(rules, misfit);
    FTK_TRY(extras_add(rules, dict, container));
    qsort(rules->columns, rules->column_count, sizeof(rules->columns[0]), field_order);
    if (rules->key != 0)
        rc = key_form_read(catalog, txn, container->name, rules);
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static bool
is_simple(const struct table_rules *rules)
{
    for (uint32_t i = 0; i < rules->column_count; i++)
        if ((rules->columns[i].flags & (COLUMN_NOT_NULL | COLUMN_DEFAULT | COLUMN_CONVERTS)) != 0)
            return false;
    return rules->needs[KILN_ROW_INSERT] == NULL && !rules->has_on_conflict;
}

static ftk_status
rules_read(const struct table_catalog *catalog, kiln_txn *txn, const struct dict *dict,
           const struct dict_container *container, struct table_rules **rules_out)
{
    const struct mention *mentions = (const void *)catalog->mentions.bytes;
    const uint64_t hash = name_hash(container->name);
    struct table_rules *rules = NULL;
    char former[KILN_NAME_MAX + 1] = "";
    bool is_mentioned = false;
    ftk_status rc;

    FTK_TRY(
        ftk_alloc(sizeof(*rules) + TABLE_COLUMNS_MAX * sizeof(rules->columns[0]), (void **)&rules));
    *rules = (struct table_rules){.container = container->number};
    FTK_TRY(declaration_read(catalog, txn, dict, container, rules));
    if (!rules->is_declared)
        FTK_TRY(table_former_name(txn, dict, container->number, former));
    if (former[0] != '\0') {
        row_need(rules, misfit);
        rules->needs[KILN_ROW_DELETE] = misfit; /* triggers and foreign keys have the former name */
    }
    for (size_t i = 0; i < catalog->mentions.size / sizeof(*mentions); i++) {
        if (mentions[i].name_hash == hash) {
            rules->needs[mentions[i].verb] = mentions[i].need;
            is_mentioned = true;
        }
    }
    rules->is_simple = is_simple(rules);
    if (rules->is_declared || is_mentioned || !rules->is_simple) {
        FTK_TRY(ftk_alloc(table_rules_bytes(rules), (void **)rules_out));
        memcpy(*rules_out, rules, table_rules_bytes(rules));
    }
out:
    ftk_free(rules);
    return rc;
}

ftk_status
table_catalog_find(struct table_catalog *catalog, kiln_txn *txn, const struct dict *dict,
                   const struct dict_container *container, const struct table_rules **rules_out)
{
    struct known **bucket = &catalog->buckets[container->number % BUCKETS], *known = NULL;
    ftk_status rc;

    *rules_out = NULL;
    if (catalog->declarations.coll == 0 && catalog->objects.coll == 0)
        return FTK_OK;
    for (const struct known *at = *bucket; at != NULL; at = at->next) {
        if (at->container == container->number) {
            *rules_out = at->rules;
            return FTK_OK;
        }
    }
    FTK_TRY(FTK_NEW(&known));
    *known = (struct known){*bucket, container->number, NULL};
    FTK_TRY(rules_read(catalog, txn, dict, container, &known->rules));
    *rules_out = known->rules;
    *bucket = known;
    known = NULL;
out:
    ftk_free(known);
    return rc;
}
