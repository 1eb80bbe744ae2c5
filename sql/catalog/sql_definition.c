/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_definition.c -- see sql_definition.h. */
#include "sql/catalog/sql_definition.h"

enum { EXPRESSION = -2 }; /* in place of a column, as in PRAGMA index_info */

struct reader {
    const struct sql_tree *tree;
    struct sql_arena *arena;
    struct sql_definition *table; /* NULL: it reads an index */
    const char *text;             /* as sqlite_master shows it */
    size_t name_offset;           /* of the object's name in that */
    struct sql_check **next_check;
    uint32_t key_count;
    bool key_descends; /* of the INTEGER PRIMARY KEY */
    bool is_doubtful;  /* only SQLite can tell whether it is valid */
    bool is_senseless; /* it cannot be valid */
    bool lacks_memory;
};

/* ---- texts ----------------------------------------------------------------------------------- */

char *
sql_arena_text(struct sql_arena *arena, const char *text, size_t size)
{
    char *copy = sql_arena_take(arena, size + 1);

    if (copy != NULL) {
        memcpy(copy, text, size);
        copy[size] = '\0';
    }
    return copy;
}

/* Zeroed.  If memory is short, it notes that and returns NULL. */
static void *
memory_take(struct reader *reader, size_t size)
{
    void *memory = sql_arena_take(reader->arena, size + 1);

    reader->lacks_memory |= memory == NULL;
    return memory != NULL ? memset(memory, 0, size + 1) : NULL;
}

/* Without blanks at its ends.  If memory is short, the text is empty. */
static const char *
text_of(struct reader *reader, struct sql_token token)
{
    static const char blanks[] = " \t\n\v\f\r";

    while (token.size > 0 && strchr(blanks, token.text[token.size - 1]) != NULL)
        token.size--;
    const size_t leading = token.size > 0 ? strspn(token.text, blanks) : 0;
    char *text = memory_take(reader, token.size - leading);

    return text != NULL ? memcpy(text, token.text + leading, token.size - leading) : "";
}

/* As in SQLite, a text that begins with a quote ends with its partner. */
static const char *
name_of(struct reader *reader, struct sql_token token)
{
    const struct sql_token first = sql_token_at(token.text);

    if (token.size == 0 || first.kind != SQL_QUOTED)
        return text_of(reader, token);
    char *name = memory_take(reader, first.size);

    if (name == NULL)
        return "";
    sql_token_unquote(first, name);
    return name;
}

/* `prefix` replaces all that precedes the name. */
static void
text_set(struct reader *reader, const char *prefix, const char *end)
{
    const char *start = reader->tree->head.name.text;
    char *text = memory_take(reader, strlen(prefix) + (size_t)(end - start));

    reader->name_offset = strlen(prefix);
    reader->text = text != NULL ? text : "";
    if (text != NULL)
        memcpy(stpcpy(text, prefix), start, (size_t)(end - start));
}

/* Where SQLite ends a statement whose last clause is optional. */
static const char *
end_with_blanks(const struct sql_node *statement)
{
    return sql_token_at(statement->span.end).text;
}

/* ---- columns --------------------------------------------------------------------------------- */

static bool
suffix_drop(struct sql_token *type, const char *word)
{
    const size_t size = strlen(word);

    if (type->size < size || sqlite3_strnicmp(type->text + type->size - size, word, (int)size) != 0)
        return false;
    type->size -= size;
    while (type->size > 0 && (uint8_t)type->text[type->size - 1] <= ' ')
        type->size--;
    return true;
}

/* SQLite reports the types of STRICT tables in upper case, in any table. */
static void
type_set(struct reader *reader, struct sql_token type, struct sql_defined_column *column)
{
    static const char *const standard[] = {"INTEGER", "TEXT", "INT", "REAL", "BLOB", "ANY"};

    if (type.size >= strlen("GENERATED ALWAYS") && suffix_drop(&type, "always"))
        (void)suffix_drop(&type, "generated");
    column->type = name_of(reader, type);
    if (sql_token_at(type.text).size != type.size)
        return;
    for (size_t i = 0; i < sizeof(standard) / sizeof(*standard); i++)
        if (sqlite3_stricmp(column->type, standard[i]) == 0)
            column->type = standard[i];
    column->is_integer = strcmp(column->type, "INTEGER") == 0;
}

static int
column_find(const struct sql_definition *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if ((table->columns[i].name[0] | 0x20) == (name[0] | 0x20) &&
            sqlite3_stricmp(table->columns[i].name, name) == 0)
            return (int)i;
    return EXPRESSION;
}

static void
column_add(struct reader *reader, const struct sql_node *item)
{
    struct sql_definition *table = reader->table;
    const size_t offset = (size_t)(item->name.text - reader->tree->head.name.text);
    struct sql_defined_column column = {.name = name_of(reader, item->name),
                                        .written = reader->text + reader->name_offset + offset,
                                        .collation = "BINARY"};

    reader->is_senseless |= column_find(table, column.name) >= 0;
    type_set(reader, item->qualifier, &column);
    table->columns[table->column_count++] = column;
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool
is_built_in(const char *collation)
{
    return collation == NULL || sqlite3_stricmp(collation, "NOCASE") == 0 ||
           sqlite3_stricmp(collation, "BINARY") == 0;
}

/* The part that a KEY gives, except for its column.  Returns the name of that; NULL: it has an
 * expression. */
static const char *
part_read(struct reader *reader, const struct sql_node *key, struct sql_key_part *part_out)
{
    const struct sql_node *value = sql_node_bare(key->first);

    *part_out = (struct sql_key_part){EXPRESSION, (key->op & TREE_DESCENDING) != 0, NULL};
    if (value->kind == TREE_COLLATE)
        part_out->collation = name_of(reader, value->name);
    reader->is_doubtful |= !is_built_in(part_out->collation);
    value = sql_node_uncollated(value);
    if (value->kind != TREE_COLUMN && value->kind != TREE_STRING)
        return NULL;
    return name_of(reader, value->name);
}

/* The columns in the list of a constraint, or else the one that it belongs to. */
static struct sql_key *
key_new(struct reader *reader, const struct sql_node *constraint)
{
    const struct sql_node *list = sql_node_child(constraint, TREE_ORDER);
    const uint32_t count = list != NULL ? list->count : 1;
    struct sql_key *key = memory_take(reader, sizeof(*key) + count * sizeof(*key->parts));

    if (key == NULL)
        return NULL;
    *key = (struct sql_key){
        .unique = true, .action = (int)constraint->number, .parts = (void *)(key + 1)};
    if (list == NULL) {
        key->parts[key->count++] =
            (struct sql_key_part){(int)reader->table->column_count - 1,
                                  (constraint->flags & TREE_KEY_DESCENDS) != 0, NULL};
        return key;
    }
    SQL_EACH_CHILD (at, list) {
        struct sql_key_part *part = &key->parts[key->count++];
        const char *name = part_read(reader, at, part);

        part->column = name != NULL ? column_find(reader->table, name) : EXPRESSION;
        reader->is_senseless |= part->column < 0;
    }
    return reader->is_senseless ? NULL : key;
}

static bool
parts_are_equal(const struct sql_definition *table, struct sql_key_part a, struct sql_key_part b)
{
    const char *usual = table->columns[a.column].collation;

    return a.column == b.column && sqlite3_stricmp(a.collation != NULL ? a.collation : usual,
                                                   b.collation != NULL ? b.collation : usual) == 0;
}

static struct sql_key *
equal_key_find(const struct sql_definition *table, const struct sql_key *key)
{
    for (struct sql_key *other = table->keys; other != NULL; other = other->next) {
        uint32_t same = 0;

        while (other->count == key->count && same < key->count &&
               parts_are_equal(table, other->parts[same], key->parts[same]))
            same++;
        if (same == key->count)
            return other;
    }
    return NULL;
}

/* SQLite checks the keys with ON CONFLICT REPLACE last. */
static void
replacing_key_move(struct sql_key **link)
{
    while (*link != NULL && (*link)->action != SQLITE_REPLACE)
        link = &(*link)->next;
    struct sql_key *replacing = *link;

    while (replacing != NULL && replacing->next != NULL &&
           replacing->next->action != SQLITE_REPLACE) {
        *link = replacing->next;
        replacing->next = (*link)->next;
        (*link)->next = replacing;
        link = &(*link)->next;
    }
}

/* Two constraints on the same columns share one index. */
static void
key_add(struct reader *reader, struct sql_key *key)
{
    struct sql_definition *table = reader->table;
    struct sql_key *equal = equal_key_find(table, key);

    if (equal == NULL) {
        const size_t size = sizeof("sqlite_autoindex__4294967295") + strlen(table->name);
        char *name = memory_take(reader, size);

        if (name == NULL)
            return;
        key->name = sqlite3_snprintf((int)size, name, "sqlite_autoindex_%s_%u", table->name,
                                     ++reader->key_count);
        key->next = table->keys;
        table->keys = key;
    } else {
        if (equal->action == 0)
            equal->action = key->action;
        if (key->origin == 'p')
            equal->origin = 'p';
    }
    replacing_key_move(&table->keys);
}

static void
unique_read(struct reader *reader, const struct sql_node *constraint)
{
    struct sql_definition *table = reader->table;
    struct sql_key *key = key_new(reader, constraint);

    if (key == NULL)
        return;
    key->origin = constraint->op == CONSTRAINT_PRIMARY ? 'p' : 'u';
    table->autoincrement |= (constraint->flags & TREE_KEY_INCREMENTS) != 0;
    const bool is_integer = key->count == 1 && table->columns[key->parts[0].column].is_integer;

    if (key->origin == 'u' || !is_integer || (constraint->flags & TREE_KEY_DESCENDS) != 0) {
        key_add(reader, key);
        return;
    }
    table->key_column = key->parts[0].column;
    table->key_action = key->action;
    reader->key_descends = key->parts[0].descending;
}

/* In a table WITHOUT ROWID, an INTEGER PRIMARY KEY is an ordinary key. */
static void
key_column_demote(struct reader *reader)
{
    struct sql_definition *table = reader->table;
    struct sql_key *key = memory_take(reader, sizeof(*key) + sizeof(*key->parts));

    if (key == NULL)
        return;
    *key = (struct sql_key){.origin = 'p',
                            .unique = true,
                            .action = table->key_action,
                            .parts = (void *)(key + 1),
                            .count = 1};
    key->parts[0] = (struct sql_key_part){table->key_column, reader->key_descends, NULL};
    table->key_column = -1;
    table->key_action = 0;
    key_add(reader, key);
}

static void
repeated_parts_drop(const struct sql_definition *table, struct sql_key *key)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < key->count; i++) {
        uint32_t earlier = 0;

        while (earlier < kept && !parts_are_equal(table, key->parts[earlier], key->parts[i]))
            earlier++;
        if (earlier == kept)
            key->parts[kept++] = key->parts[i];
    }
    key->count = kept;
}

static void
primary_key_finish(struct reader *reader)
{
    struct sql_definition *table = reader->table;

    if (table->without_rowid && table->key_column >= 0)
        key_column_demote(reader);
    if (table->key_column >= 0)
        table->columns[table->key_column].primary = 1;
    struct sql_key *key = table->keys;

    while (key != NULL && key->origin != 'p')
        key = key->next;
    reader->is_senseless |= table->without_rowid && key == NULL;
    if (key == NULL)
        return;
    if (table->without_rowid)
        repeated_parts_drop(table, key);
    for (uint32_t i = key->count; i-- > 0;) {
        struct sql_defined_column *column = &table->columns[key->parts[i].column];

        column->primary = i + 1;
        column->not_null |= table->without_rowid || table->strict;
    }
}

/* ---- other constraints ----------------------------------------------------------------------- */

/* `from` is the FOREIGN KEY that precedes the REFERENCES, or else that itself. */
static void
foreign_key_read(struct reader *reader, const struct sql_node *from,
                 const struct sql_node *references)
{
    const struct sql_node *to = sql_node_child(references, TREE_ORDER);
    const struct sql_key *columns =
        key_new(reader, from != references ? from : &(struct sql_node){0});

    if (columns == NULL)
        return;
    struct sql_foreign_key *key =
        memory_take(reader, sizeof(*key) + columns->count * sizeof(*key->parts));

    reader->is_senseless |= to != NULL && to->count != columns->count;
    if (key == NULL || reader->is_senseless)
        return;
    *key = (struct sql_foreign_key){.next = reader->table->foreign_keys,
                                    .parent = name_of(reader, references->name),
                                    .parts = (void *)(key + 1),
                                    .count = columns->count};
    to = to != NULL ? to->first : NULL;
    for (uint32_t i = 0; i < key->count; i++) {
        key->parts[i].from = columns->parts[i].column;
        if (to == NULL)
            continue;
        key->parts[i].to = part_read(reader, to, &(struct sql_key_part){0});
        to = to->next;
    }
    reader->table->foreign_keys = key;
    reader->table->foreign_key_count++;
}

/* These apply to the newest foreign key, even if that belongs to an earlier column. */
static void
foreign_key_amend(struct sql_foreign_key *key, const struct sql_node *constraint)
{
    if (key == NULL)
        return;
    if (constraint->op == CONSTRAINT_ON_DELETE)
        key->on_delete = (enum sql_action)constraint->number;
    else if (constraint->op == CONSTRAINT_ON_UPDATE)
        key->on_update = (enum sql_action)constraint->number;
    else
        key->is_deferred = constraint->op == CONSTRAINT_DEFERRED;
}

static void
check_read(struct reader *reader, const struct sql_node *constraint, const char *name)
{
    struct sql_check *check = memory_take(reader, sizeof(*check));

    if (check == NULL)
        return;
    *check = (struct sql_check){.name = name, .expression = text_of(reader, constraint->name)};
    *reader->next_check = check;
    reader->next_check = &check->next;
    reader->table->check_count++;
}

static void
column_amend(struct reader *reader, const struct sql_node *constraint,
             struct sql_defined_column *column)
{
    switch (constraint->op) {
    case CONSTRAINT_NOT_NULL:
        column->not_null = true;
        column->null_action = (int)constraint->number;
        break;
    case CONSTRAINT_DEFAULT: column->default_text = text_of(reader, constraint->name); break;
    case CONSTRAINT_COLLATE:
        column->collation = name_of(reader, constraint->name);
        reader->is_doubtful |= !is_built_in(column->collation);
        break;
    case CONSTRAINT_VIRTUAL:
    case CONSTRAINT_STORED:
        column->expression = text_of(reader, constraint->name);
        column->generated =
            constraint->op == CONSTRAINT_STORED ? SQL_GENERATED_STORED : SQL_GENERATED_VIRTUAL;
        break;
    default: break;
    }
}

/* As in SQLite, the name of a constraint lasts until the next comma. */
static void
constraints_read(struct reader *reader, const struct sql_node *item)
{
    struct sql_definition *table = reader->table;
    struct sql_defined_column *column = &table->columns[table->column_count - 1];
    const struct sql_node *foreign = NULL;
    const char *name = NULL;

    SQL_EACH_CHILD (at, item) {
        reader->is_doubtful |= sql_node_is_value(at->first);
        switch (at->op) {
        case CONSTRAINT_NAME:
            name = name_of(reader, at->name);
            if (sqlite3_stricmp(name, SQL_PARTITION_KEY) == 0) {
                table->partition_key_count++;
                column->is_partition_key |= item->name.size > 0;
            }
            break;
        case CONSTRAINT_PRIMARY:
        case CONSTRAINT_UNIQUE: unique_read(reader, at); break;
        case CONSTRAINT_CHECK: check_read(reader, at, name); break;
        case CONSTRAINT_FOREIGN: foreign = at; break;
        case CONSTRAINT_REFERENCES:
            foreign_key_read(reader, foreign != NULL ? foreign : at, at);
            break;
        case CONSTRAINT_ON_DELETE:
        case CONSTRAINT_ON_UPDATE:
        case CONSTRAINT_DEFERRED:
        case CONSTRAINT_IMMEDIATE: foreign_key_amend(table->foreign_keys, at); break;
        default: column_amend(reader, at, column);
        }
    }
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Is the tree one CREATE statement of this kind, for the main schema? */
static bool
creates(const struct sql_tree *tree, enum sql_ddl_object object)
{
    const struct sql_head *head = &tree->head;

    if (!tree->is_whole || tree->root->count != 1 || head->is_temporary)
        return false;
    return head->verb == HEAD_CREATE && head->object == object;
}

static void
table_read(struct reader *reader)
{
    const struct sql_head *head = &reader->tree->head;
    const struct sql_node *statement = reader->tree->root->first;
    struct sql_definition *table = reader->table;

    reader->is_senseless = !creates(reader->tree, SQL_DDL_TABLE) ||
                           statement->first->kind != TREE_ITEM || statement->first->name.size == 0;
    if (reader->is_senseless)
        return;
    table->name = name_of(reader, head->name);
    table->key_column = -1;
    table->strict = head->is_strict;
    table->without_rowid = head->without_rowid;
    table->columns = memory_take(reader, statement->count * sizeof(*table->columns));
    text_set(reader, "CREATE TABLE ",
             table->strict || table->without_rowid ? end_with_blanks(statement)
                                                   : statement->span.end);
    table->text = reader->text;
    SQL_EACH_CHILD (item, statement) {
        reader->is_senseless |= item->name.size > 0 && table->column_count == SQL_COLUMNS_MAX;
        if (reader->lacks_memory || reader->is_senseless)
            return;
        if (item->name.size > 0)
            column_add(reader, item);
        constraints_read(reader, item);
    }
    primary_key_finish(reader);
}

/* The statement is compiled and not run, so one empty shadow serves the whole session. */
static bool
compiles(kiln_sql *sql, const char *text)
{
    sqlite3_stmt *statement = NULL;

    if (sql->checker == NULL && sql_shadow_open(sql, &sql->checker) != KILN_OK)
        return false;
    int code = sqlite3_prepare_v2(sql->checker, text, -1, &statement, NULL);
    sqlite3_finalize(statement);
    return code == SQLITE_OK;
}

/* A shadow of its own can also have the program's functions. */
static kiln_status
table_validate(kiln_sql *sql, const char *text, enum sql_text_origin origin)
{
    sqlite3 *shadow = NULL;
    kiln_status rc;

    if (compiles(sql, text))
        return KILN_OK;
    SQL_TRY(sql_shadow_open(sql, &shadow));
    if (origin == SQL_TEXT_STORED)
        sql_collations_offer(shadow, SQL_COLLATIONS_STORED);
    rc = sql_shadow_run(sql, shadow, text);
out:
    sqlite3_close(shadow);
    return rc;
}

/* The result of a reading whose text SQLite has not refused. */
static kiln_status
reader_status(kiln_sql *sql, const struct reader *reader)
{
    if (reader->lacks_memory)
        return sql_no_memory(sql);
    if (!reader->tree->is_whole)
        return sql_syntax_fail(sql, reader->tree->stray);
    if (reader->is_senseless)
        return sql_fail(sql, KILN_INVALID, "the statement creates no %s",
                        reader->table != NULL ? "table" : "index");
    return KILN_OK;
}

kiln_status
sql_definition_read(kiln_sql *sql, const char *text, enum sql_text_origin origin,
                    struct sql_definition **definition_out)
{
    struct sql_definition *table = sql_alloc(sizeof(*table));
    struct sql_tree *tree = NULL;
    kiln_status rc;

    *definition_out = NULL;
    if (table == NULL)
        return sql_no_memory(sql);
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &tree)));
    struct reader reader = {
        .tree = tree, .arena = &table->arena, .table = table, .next_check = &table->checks};

    table_read(&reader);
    const bool is_doubtful = origin == SQL_TEXT_STORED && reader.is_doubtful;

    if (origin == SQL_TEXT_NEW || is_doubtful || reader.is_senseless)
        SQL_TRY(table_validate(sql, text, origin));
    if (origin == SQL_TEXT_NEW && sql_node_has(tree->root, TREE_QUERY)) /* before an IN () */
        SQL_TRY(sql_fail(sql, KILN_INVALID, "a definition cannot contain a query"));
    SQL_TRY(reader_status(sql, &reader));
    *definition_out = table;
    table = NULL;
out:
    sql_tree_release(tree);
    sql_definition_free(table);
    return rc;
}

void
sql_definition_free(struct sql_definition *definition)
{
    if (definition != NULL)
        sql_arena_free(&definition->arena);
    sqlite3_free(definition);
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* SQLite would refuse the statement only for a reason that a shadow must report. */
static bool
index_head_is_doubtful(const struct sql_table *table, const struct sql_head *head, const char *name)
{
    if (head->schema.size > 0 || head->table_schema.size > 0)
        return true;
    if (!sql_token_names(head->table, table->name) || sqlite3_stricmp(name, table->name) == 0)
        return true;
    return sqlite3_strnicmp(name, "sqlite_", 7) == 0 ||
           sqlite3_strnicmp(table->name, "sqlite_", 7) == 0;
}

static struct sql_key *
index_read(struct reader *reader, const struct sql_table *table)
{
    const struct sql_head *head = &reader->tree->head;
    const struct sql_node *statement = reader->tree->root->first;

    reader->is_senseless =
        !creates(reader->tree, SQL_DDL_INDEX) || statement->first->kind != TREE_ORDER;
    if (reader->is_senseless)
        return NULL;
    const struct sql_node *list = statement->first;
    struct sql_key *key = memory_take(reader, sizeof(*key) + list->count * sizeof(*key->parts));

    if (key == NULL)
        return NULL;
    *key = (struct sql_key){.name = name_of(reader, head->name),
                            .origin = 'c',
                            .unique = head->is_unique,
                            .partial = list->next != NULL,
                            .parts = (void *)(key + 1)};
    reader->is_doubtful = key->partial || index_head_is_doubtful(table, head, key->name);
    SQL_EACH_CHILD (at, list) {
        struct sql_key_part *part = &key->parts[key->count++];
        const char *name = part_read(reader, at, part);
        const int column = name != NULL ? sql_column_find(table, name) : -1;
        const struct sql_node *value =
            at->first->kind == TREE_COLLATE ? at->first->first : at->first;
        const bool is_name = value->kind == TREE_COLUMN && value->qualifier.size == 0;

        part->column = column >= 0 ? column : EXPRESSION;
        reader->is_doubtful |= column < 0 || !is_name;
        reader->is_doubtful |= (at->op & ~TREE_DESCENDING) != 0;
    }
    text_set(reader, key->unique ? "CREATE UNIQUE INDEX " : "CREATE INDEX ",
             end_with_blanks(statement));
    return key;
}

static kiln_status
index_validate(const struct sql_table *table, const char *text)
{
    kiln_sql *sql = table->sql;
    sqlite3 *shadow = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_open(sql, &shadow));
    sqlite3_db_config(shadow, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    sql_collations_offer(shadow, SQL_COLLATIONS_INDEX);
    SQL_TRY(sql_run_owned(sql, shadow, sql_table_text(table, SQL_FORM_ALL)));
    rc = sql_shadow_run(sql, shadow, text);
out:
    sqlite3_close(shadow);
    return rc;
}

kiln_status
sql_key_read(const struct sql_table *table, const char *text, enum sql_text_origin origin,
             struct sql_arena *arena, struct sql_key **key_out, const char **text_out)
{
    kiln_sql *sql = table->sql;
    struct sql_tree *tree = NULL;
    kiln_status rc;

    SQL_REQUIRE(sql, table->loaded);
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &tree)));
    struct reader reader = {.tree = tree, .arena = arena};

    *key_out = index_read(&reader, table);
    if ((origin == SQL_TEXT_NEW && reader.is_doubtful) || reader.is_senseless)
        SQL_TRY(index_validate(table, text));
    SQL_TRY(reader_status(sql, &reader));
    *text_out = reader.text;
out:
    sql_tree_release(tree);
    return rc;
}

kiln_status
sql_index_spans_find(kiln_sql *sql, const char *text, struct sql_index_spans *spans_out)
{
    struct sql_tree *tree = NULL;
    kiln_status rc = KILN_OK;

    *spans_out = (struct sql_index_spans){0};
    if (text == NULL)
        return rc;
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_definition(sql_span_of(text), &tree)));
    const struct sql_node *list = sql_node_child(tree->root->first, TREE_ORDER);

    if (list == NULL)
        goto out;
    SQL_EACH_CHILD (key, list) {
        const struct sql_node *value = key->first;

        if (spans_out->count < KILN_INDEX_PARTS_MAX)
            spans_out->keys[spans_out->count++] =
                sql_span_in(text, tree, value->kind == TREE_COLLATE ? value->first : value);
    }
    if (list->next != NULL)
        spans_out->condition = sql_span_in(text, tree, list->next->first);
out:
    sql_tree_release(tree);
    return rc;
}
