/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_indexes.c -- kiln's indexes for SQL's.
 *
 * A key that is an expression is a computed field.  A partial index has a condition in the engine
 * (sql_partial.c).  If it is unique, its last key is computed, and is missing in the rows that must
 * not conflict.
 */
#include "sql/schema/sql_indexes.h"

#include "sql/schema/sql_partial.h"
#include "sql/schema/sql_quotes.h"
#include "sql/schema/sql_statistics.h"
#include "sql/sql_write_internal.h"

#define KEY_FIELD "$x" /* and a number */

/* ---- finding and describing ------------------------------------------------------------------ */

kiln_status
sql_index_find(kiln_sql *sql, const char *name, kiln_index_info *info_out)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    uint32_t count;
    kiln_status rc;

    info_out->index = 0;
    SQL_KILN(sql, kiln_index_numbers(sql->txn, 0, name, numbers, &count));
    for (uint32_t i = 0; i < count && (i == 0 || strcmp(name, info_out->name) != 0); i++) {
        info_out->size = sizeof(*info_out);
        SQL_KILN(sql, kiln_index_describe(sql->txn, numbers[i], info_out));
    }
out:
    return rc;
}

struct visiting {
    kiln_status (*visit)(void *context, const kiln_index_info *index);
    void *context;
    kiln_status status;
};

static int
any_visit(void *context, const kiln_index_info *index)
{
    struct visiting *visiting = context;

    if (strncmp(index->name, SQL_EXPIRY_INDEX, strlen(SQL_EXPIRY_INDEX)) == 0)
        return 0;
    if (kiln_index_is_provisional(index->name))
        return 0;
    visiting->status = visiting->visit(visiting->context, index);
    return visiting->status != KILN_OK;
}

kiln_status
sql_indexes_each(const struct sql_table *table,
                 int (*each)(void *context, const kiln_index_info *index), void *context)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    kiln_index_info index = {.size = sizeof(index)};
    uint32_t count;
    kiln_status rc = kiln_index_numbers(table->sql->txn, table->container, NULL, numbers, &count);

    for (uint32_t i = 0; i < count && rc == KILN_OK; i++) {
        rc = kiln_index_describe(table->sql->txn, numbers[i], &index);
        if (rc == KILN_OK && each(context, &index) != 0)
            rc = KILN_CANCELED;
    }
    return rc;
}

static int
own_visit(void *context, const kiln_index_info *index)
{
    return index->container != 0 && any_visit(context, index);
}

kiln_status
sql_indexes_visit(kiln_sql *sql, const struct sql_table *table,
                  kiln_status (*visit)(void *context, const kiln_index_info *index), void *context)
{
    struct visiting visiting = {visit, context, KILN_OK};
    kiln_status rc = table != NULL ? sql_indexes_each(table, own_visit, &visiting)
                                   : kiln_index_each(sql->txn, any_visit, &visiting);

    return visiting.status != KILN_OK ? visiting.status : sql_kiln(sql, rc);
}

const char *
sql_index_stored(const struct sql_table *table, const char *name)
{
    const struct sql_object *object = sql_object_find(table->sql, SQL_INDEX, name);

    return object != NULL && strcmp(object->table, table->name) == 0 ? object->text : NULL;
}

kiln_status
sql_index_text(const struct sql_table *table, const kiln_index_info *index, char **text_out)
{
    kiln_sql *sql = table->sql;
    const char *stored = sql_index_stored(table, index->name);
    char name[KILN_NAME_MAX + 1];
    kiln_status rc = KILN_OK;

    if (stored != NULL)
        return sql_copy(sql, stored, text_out);
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_str_appendf(text, "CREATE %sINDEX \"%w\" ON \"%w\"(",
                        (index->flags & KILN_UNIQUE) != 0 ? "UNIQUE " : "", index->name,
                        table->name);
    for (uint32_t p = 0; p < index->part_count; p++) {
        const kiln_index_part *part = &index->parts[p];
        sqlite3_str_appendall(text, p > 0 ? ", \"" : "\"");
        for (uint32_t i = 0; i <= part->path_count; i++) {
            kiln_field field = i < part->path_count ? part->path[i] : part->field;
            SQL_KILN(sql, kiln_field_name(sql->txn, field, name, sizeof(name)));
            sqlite3_str_appendf(text, "%s%w", i > 0 ? "." : "", name);
        }
        if ((part->flags & KILN_TRANSFORM_MASK) != 0)
            sqlite3_str_appendf(text, "\" COLLATE \"%w",
                                kiln_transform_name(part->flags & KILN_TRANSFORM_MASK));
        sqlite3_str_appendall(text, (part->flags & KILN_DESCENDING) != 0 ? "\" DESC" : "\"");
    }
    sqlite3_str_appendall(text, ")");
out:
    *text_out = sqlite3_str_finish(text);
    return rc == KILN_OK && *text_out == NULL ? sql_no_memory(sql) : rc;
}

int
sql_index_constraint(const struct sql_table *table, const kiln_index_info *index)
{
    size_t size = strlen(index->name);

    if (table->declaration == NULL || (index->flags & KILN_UNIQUE) == 0 ||
        sql_index_stored(table, index->name) != NULL)
        return 0;
    while (size > 0 && index->name[size - 1] >= '0' && index->name[size - 1] <= '9')
        size--;
    if (size > 5 && memcmp(index->name + size - 5, "_pkey", 5) == 0)
        return sql_has_keyword(table->declaration, "PRIMARY") ? 'p' : 0;
    if (size > 4 && memcmp(index->name + size - 4, "_key", 4) == 0)
        return sql_has_keyword(table->declaration, "UNIQUE") ? 'u' : 0;
    return 0;
}

/* The expression of a key; NULL without memory. */
static char *
key_expression(const struct sql_table *table, const char *text, uint32_t number)
{
    static const char one[] = "1";
    struct sql_index_spans spans;
    char name[SQL_NAME_BYTES];

    if (sql_index_spans_find(table->sql, text, &spans) != KILN_OK)
        return NULL;
    const struct sql_span key = number < spans.count ? spans.keys[number] : sql_span_of(one);
    const struct sql_token first = sql_token_at(key.text);
    const bool is_name = first.text + first.size == key.end && sql_token_name(first, name);
    const int owner = is_name ? sql_path_owner(table, name) : -1;

    if (owner >= 0)
        return sql_path_expression(table, (uint32_t)owner, name);
    if (spans.condition.text != NULL)
        return sqlite3_mprintf("CASE WHEN (%.*s\n) THEN (%.*s) END", SQL_SPAN(spans.condition),
                               SQL_SPAN(key));
    return sqlite3_mprintf("%.*s", SQL_SPAN(key));
}

static kiln_status
key_column_add(struct sql_table *table, const char *text, uint32_t number, const char *name,
               kiln_field field)
{
    struct sql_column *column;
    kiln_status rc;

    SQL_TRY(sql_column_add(table, &column));
    column->type = KILN_ANY;
    column->hidden = true;
    column->is_unfilled = kiln_field_is_provisional(name);
    column->path[column->path_count++] = field;
    SQL_TRY(sql_copy(table->sql, name, &column->name));
    column->expression = key_expression(table, text, number);
    if (column->expression == NULL)
        rc = sql_no_memory(table->sql);
out:
    return rc;
}

static kiln_status
columns_add(void *context, const kiln_index_info *index)
{
    struct sql_table *table = context;
    const char *text = sql_index_stored(table, index->name);
    kiln_field_info field = {.size = sizeof(field)};
    kiln_status rc = KILN_OK;

    bool orders = table->without_rowid && sql_index_constraint(table, index) == 'p';
    for (uint32_t p = 0; p < index->part_count; p++) {
        kiln_field number = index->parts[p].field;
        for (uint32_t i = 0; i < table->column_count && orders; i++)
            if (table->columns[i].primary != 0 && table->columns[i].path[0] == number)
                table->columns[i].primary_flags = index->parts[p].flags;
        SQL_KILN(table->sql, kiln_field_describe(table->sql->txn, number, &field));
        if ((field.flags & KILN_FIELD_COMPUTED) == 0 || sql_column_find(table, field.name) >= 0)
            continue;
        if (sql_path_owner(table, field.name) >= 0)
            SQL_TRY(sql_path_add(table, field.name, number));
        else if (text != NULL)
            SQL_TRY(key_column_add(table, text, p, field.name, number));
        else
            SQL_TRY(sql_expression_lost(table, index));
    }
out:
    return rc;
}

static int
provisional_visit(void *context, const kiln_index_info *index)
{
    struct visiting *visiting = context;

    if (kiln_index_is_provisional(index->name) && index->container != 0)
        visiting->status = visiting->visit(visiting->context, index);
    return visiting->status != KILN_OK;
}

kiln_status
sql_index_columns_add(struct sql_table *table)
{
    struct visiting visiting = {columns_add, table, KILN_OK};
    kiln_status rc = sql_indexes_visit(table->sql, table, columns_add, table);

    if (rc != KILN_OK)
        return rc;
    rc = sql_indexes_each(table, provisional_visit, &visiting);
    return visiting.status != KILN_OK ? visiting.status : sql_kiln(table->sql, rc);
}

uint32_t
sql_update_order(const struct sql_table *table, kiln_column order_out[KILN_INDEX_PARTS_MAX])
{
    uint32_t count = 0;

    order_out[0] = (kiln_column){0};
    for (uint32_t i = 0; i < table->column_count && table->without_rowid; i++) {
        const struct sql_column *column = &table->columns[i];
        if (column->primary == 0)
            continue;
        SQL_ASSERT(column->primary <= KILN_INDEX_PARTS_MAX);
        order_out[column->primary - 1] =
            (kiln_column){.flags = column->primary_flags & KILN_DESCENDING,
                          .path = {.fields = column->path,
                                   .count = 1,
                                   .collation = column->primary_flags & KILN_TRANSFORM_MASK}};
        count++;
    }
    return count > 0 ? count : 1;
}

/* ---- defining -------------------------------------------------------------------------------- */

/* The index of a constraint is named as in PostgreSQL: films_pkey, films_title_key. */
static kiln_status
constraint_name(kiln_sql *sql, const char *table, const char *column, char name_out[SQL_NAME_BYTES])
{
    kiln_index_info other;

    for (int number = 0;; number++) {
        sqlite3_snprintf(SQL_NAME_BYTES, name_out, "%!.28s_%!.28s%s", table,
                         column != NULL ? column : "pkey", column != NULL ? "_key" : "");
        if (number > 0)
            sqlite3_snprintf(16, name_out + strlen(name_out), "%d", number);
        kiln_status rc = sql_index_find(sql, name_out, &other);
        if (rc != KILN_OK || other.index == 0)
            return rc;
    }
}

static kiln_index_part
part_of(const struct sql_column *column, bool descending)
{
    return (kiln_index_part){.field = column->path[column->path_count - 1],
                             .path = column->path,
                             .path_count = column->path_count - 1,
                             .flags = descending ? KILN_DESCENDING : 0};
}

static bool
has_parts(const kiln_index_info *info, const kiln_index_options *options)
{
    bool has = info->container == options->container && info->part_count == options->part_count;

    for (uint32_t p = 0; has && p < info->part_count; p++)
        has = info->parts[p].field == options->parts[p].field;
    return has;
}

/* Give the provisional index its name, or report why its build has failed.  *index_out stays 0 if
 * another change of the schema has made it useless. */
static kiln_status
provisional_adopt(kiln_sql *sql, const struct sql_index_build *build,
                  const kiln_index_options *options, kiln_index *index_out)
{
    kiln_index_info info = {.size = sizeof(info)};
    const char *name;

    if (kiln_index_describe(sql->txn, build->index, &info) != KILN_OK ||
        strcmp(info.name, build->provisional.name) != 0 || !has_parts(&info, options))
        return KILN_OK;
    if (info.state == KILN_INDEX_READY && (build->is_filled || !build->computes)) {
        const kiln_status rc = sql_object_delete(sql, SQL_INDEX, info.name);

        *index_out = info.index;
        return rc != KILN_OK
                   ? rc
                   : sql_kiln(sql, kiln_index_rename(sql->txn, info.index, options->name));
    }
    if (info.state != KILN_INDEX_FAILED)
        return KILN_OK;
    if ((name = strstr(info.reason, info.name)) == NULL)
        return sql_fail(sql, info.failure, "%s", info.reason);
    return sql_fail(sql, info.failure, "%.*s%s%s", (int)(name - info.reason), info.reason,
                    options->name, name + strlen(info.name));
}

/* One of SQLite's indexes on its way to the dictionary. */
struct mirror {
    const struct sql_table *table;
    struct sql_index_build *build;
    kiln_index_part parts[KILN_INDEX_PARTS_MAX];
    uint32_t count;
    int first;        /* the column of its first key */
    bool computes;    /* it has defined a field */
    bool expressions; /* it needs its text */
    bool foreign;     /* SQLite alone could not create it */
    bool is_adopted;  /* it was the provisional index */
};

/* Whether a statement inside a transaction can leave the build to the background. */
static bool
may_defer(const struct mirror *mirror, const kiln_index_options *options)
{
    const struct sql_table *table = mirror->table;

    if (mirror->computes || (options->flags & KILN_UNIQUE) != 0)
        return false;
    return mirror->build->index == 0 &&
           kiln_index_wants_background(table->sql->txn, table->container);
}

/* `text` is its CREATE INDEX statement, or NULL. */
static kiln_status
index_define(struct mirror *mirror, kiln_index_options *options, const char *text)
{
    const struct sql_table *table = mirror->table;
    struct sql_index_build *build = mirror->build;
    kiln_sql *sql = table->sql;
    struct sql_partial partial;
    kiln_index index = 0;

    options->size = sizeof(*options);
    options->container = table->container;
    kiln_status rc = sql_partial_read(table, text, options, &partial);
    const bool is_apart = build->begins || may_defer(mirror, options);

    options->flags |= partial.total ? KILN_INDEX_TOTAL : 0;
    if (is_apart || partial.count > 0) /* the latter is then built only once */
        options->flags |= KILN_BACKGROUND;
    if (build->begins)
        options->name = build->provisional.name;
    else if (rc == KILN_OK && build->index != 0)
        rc = provisional_adopt(sql, build, options, &index);
    mirror->is_adopted = index != 0;
    if (rc == KILN_OK && index == 0)
        rc = sql_kiln(sql, kiln_index_define(sql->txn, options, &index));
    if (build->begins)
        build->index = index;
    if (rc == KILN_OK && partial.count > 0)
        rc = sql_kiln(sql, kiln_index_restrict(sql->txn, index, partial.tests, partial.count));
    if (rc == KILN_EXISTS && (options->flags & KILN_UNIQUE) != 0) {
        sql_duplicate_explain(table, options);
        rc = sql_index_violation(table, options, text);
    }
    return rc;
}

/* `name` NULL takes a free one. */
static kiln_status
computed_define(struct mirror *mirror, const char *name, kiln_field *field_out)
{
    const struct sql_table *table = mirror->table;
    kiln_txn *txn = table->sql->txn;
    struct sql_index_build *build = mirror->build;
    char spare[32], provisional[sizeof(build->provisional.name) + 8];

    if (table->sql->remote != NULL)
        return sql_remote_refuse(
            table->sql, "an index on an expression or a JSON path, or a unique partial index,",
            "index a plain column");
    if (table->declaration == NULL)
        return sql_fail(table->sql, KILN_INVALID,
                        "an index with an expression or a unique partial index needs a table from "
                        "CREATE TABLE, which %s is not",
                        table->name);
    mirror->computes = true;
    mirror->expressions |= name == NULL;
    for (uint32_t number = 1; name == NULL; number++) {
        sqlite3_snprintf(sizeof(spare), spare, KEY_FIELD "%u", number);
        if (kiln_container_field_find(txn, table->container, spare, NULL, NULL) != KILN_OK)
            name = spare;
    }
    sqlite3_snprintf(sizeof(provisional), provisional, "%s$%u", build->provisional.name,
                     mirror->count);
    if (build->begins) {
        build->computes = true;
        name = provisional;
    } else if (build->computes && kiln_container_field_find(txn, table->container, provisional,
                                                            field_out, NULL) == KILN_OK) {
        if (kiln_field_rename(txn, *field_out, name) == KILN_OK)
            return KILN_OK;
    }
    return sql_kiln(table->sql,
                    kiln_container_field_define(txn, table->container, name, KILN_ANY,
                                                KILN_FIELD_LOCAL | KILN_FIELD_COMPUTED, field_out));
}

static kiln_status
part_take(struct mirror *mirror, kiln_index_part **part_out)
{
    if (mirror->count == KILN_INDEX_PARTS_MAX)
        return sql_fail(mirror->table->sql, KILN_TOOBIG, "an index can have at most %d columns",
                        KILN_INDEX_PARTS_MAX);
    *part_out = &mirror->parts[mirror->count++];
    return KILN_OK;
}

static kiln_status
part_read(struct mirror *mirror, const struct sql_key_part *given)
{
    const struct sql_table *table = mirror->table;
    const char *collation = given->collation;
    int number = given->column;
    struct sql_column column = {.type = KILN_ANY};
    kiln_index_part *part;
    uint32_t transform;
    kiln_status rc;

    if (number >= 0)
        column = table->columns[number];
    if (collation == NULL)
        collation = column.collation != NULL ? column.collation : "BINARY";
    if (column.type == KILN_GROUP)
        return sql_fail(table->sql, KILN_INVALID,
                        "JSON column %s.%s cannot be indexed; index a field in it, as \"%s.name\"",
                        table->name, column.name, column.name);
    if (column.json_of != 0 && table->columns[column.json_of - 1].type == KILN_GROUP)
        return sql_fail(table->sql, KILN_INVALID,
                        "%s cannot be indexed, because a key in it is also the name of a column "
                        "of another type; index json_extract() of it instead",
                        column.name);
    SQL_TRY(sql_transform_find(table->sql, collation, &transform));
    bool has_texts = column.type == KILN_TEXT || column.type == KILN_ANY;
    if (has_texts && transform == 0 && sqlite3_stricmp(collation, "BINARY") != 0)
        return sql_fail(table->sql, KILN_INVALID, "an index cannot have the collation %s",
                        collation);
    mirror->first = mirror->count == 0 ? number : mirror->first;
    mirror->foreign |= column.hidden || transform == KILN_WORDS || transform == KILN_TRIGRAMS;
    SQL_TRY(part_take(mirror, &part));
    if (column.path_count == 0)
        SQL_TRY(computed_define(mirror, column.name, &part->field));
    else
        *part = part_of(&table->columns[number], false);
    part->flags = given->descending ? KILN_DESCENDING : 0;
    if (has_texts || transform != KILN_NOCASE) /* SQLite ignores that elsewhere */
        part->flags |= transform;
out:
    return rc;
}

/* `text` is its CREATE INDEX statement, or NULL. */
static kiln_status
index_mirror(struct mirror *mirror, const struct sql_key *key, const char *text)
{
    const struct sql_table *table = mirror->table;
    kiln_index_options options = {
        .name = key->name, .parts = mirror->parts, .flags = key->unique ? KILN_UNIQUE : 0};
    char name[SQL_NAME_BYTES];
    kiln_index_part *part;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < key->count; i++)
        SQL_TRY(part_read(mirror, &key->parts[i]));
    if (key->origin != 'c') {
        SQL_TRY(constraint_name(table->sql, table->name,
                                key->origin == 'u' ? table->columns[mirror->first].name : NULL,
                                name));
        options.name = name;
    }
    if (key->unique && key->partial) {
        SQL_TRY(part_take(mirror, &part));
        SQL_TRY(computed_define(mirror, NULL, &part->field));
    }
    options.part_count = mirror->count;
    rc = index_define(mirror, &options, text);
out:
    return rc;
}

/* The list of keys has the newest first. */
kiln_status
sql_constraints_define(const struct sql_table *table)
{
    const struct sql_key *first = table->definition->keys;
    struct sql_key_part part = {.column = table->key_column, .collation = "BINARY"};
    const struct sql_key primary = {.origin = 'p', .unique = true, .parts = &part, .count = 1};
    struct sql_index_build at_once = {0};
    kiln_status rc = KILN_OK;

    if (table->key_column >= 0)
        SQL_TRY(index_mirror(&(struct mirror){table, .build = &at_once}, &primary, NULL));
    for (const struct sql_key *done = NULL, *key; done != first; done = key) {
        for (key = first; key->next != done;)
            key = key->next;
        SQL_TRY(index_mirror(&(struct mirror){table, .build = &at_once}, key, NULL));
    }
out:
    return rc;
}

struct renaming {
    const struct sql_table *table;
    const char *name;
};

static kiln_status
constraint_rename(void *context, const kiln_index_info *index)
{
    const struct renaming *renaming = context;
    kiln_sql *sql = renaming->table->sql;
    int kind = sql_index_constraint(renaming->table, index);
    char column[KILN_NAME_MAX + 1], name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    if (kind == 0)
        return KILN_OK;
    SQL_KILN(sql, kiln_field_name(sql->txn, index->parts[0].field, column, sizeof(column)));
    SQL_TRY(constraint_name(sql, renaming->name, kind == 'u' ? column : NULL, name));
    rc = sql_kiln(sql, kiln_index_rename(sql->txn, index->index, name));
out:
    return rc;
}

/* Earlier releases kept the names, and their programs may use them. */
kiln_status
sql_constraints_rename(const struct sql_table *table, const char *name)
{
    if (!table->exact_rowid)
        return KILN_OK;
    return sql_indexes_visit(table->sql, table, constraint_rename, &(struct renaming){table, name});
}

/* SQLite does not know the names of the indexes of constraints, so they make way. */
kiln_status
sql_index_name_free(kiln_sql *sql, const char *name)
{
    kiln_index_info index;
    kiln_status rc = sql_index_find(sql, name, &index);
    struct sql_table *table =
        index.index != 0 ? sql_table_of_container(sql, index.container) : NULL;

    if (rc == KILN_OK && table != NULL)
        rc = sql_table_load(table);
    if (rc == KILN_OK && table != NULL && table->exact_rowid)
        rc = constraint_rename(&(struct renaming){table, table->name}, &index);
    return rc;
}

static bool
names_hidden_column(const struct sql_table *table, const char *text)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].hidden && sql_mentions(text, table->columns[i].name))
            return true;
    return false;
}

/* As sql_key_read.  With SQLite's defaults, a text in double quotes gets single ones. */
static kiln_status
key_read(const struct sql_table *table, const char *name, const char *text, struct sql_arena *arena,
         struct sql_key **key_out, const char **text_out)
{
    char *requoted = NULL;
    kiln_status rc = sql_key_read(table, text, SQL_TEXT_NEW, arena, key_out, text_out);

    if (rc != KILN_INVALID || !table->sql->sqlite_defaults)
        return rc;
    table->sql->status = KILN_OK;
    SQL_TRY(sql_quotes_of_index(table->sql, name, text, &requoted));
    if (requoted != NULL && (text = sql_arena_text(arena, requoted, strlen(requoted))) == NULL)
        SQL_TRY(sql_no_memory(table->sql));
    rc = sql_key_read(table, text, SQL_TEXT_NEW, arena, key_out, text_out);
out:
    sqlite3_free(requoted);
    return rc;
}

kiln_status
sql_index_create(struct sql_table *table, const char *name, const char *text,
                 struct sql_index_build *build)
{
    kiln_sql *sql = table->sql;
    kiln_container container = table->container;
    struct mirror mirror = {table, .build = build};
    struct sql_arena arena = {0};
    struct sql_key *key;
    kiln_status rc;

    SQL_TRY(sql_table_load(table));
    SQL_TRY(key_read(table, name, text, &arena, &key, &text));
    SQL_TRY(index_mirror(&mirror, key, text));
    mirror.foreign |= table->declaration == NULL || names_hidden_column(table, text);
    if (mirror.foreign && mirror.expressions)
        SQL_TRY(sql_fail(sql, KILN_INVALID,
                         "an index with an expression cannot have nested fields or word keys"));
    struct sql_object object = {
        .type = SQL_INDEX, .name = name, .table = table->name, .text = text};

    if (build->begins) {
        object.name = build->provisional.name;
        rc = mirror.computes ? sql_object_put(sql, object) : KILN_OK;
        goto out;
    }
    SQL_TRY(mirror.foreign ? sql_object_delete(sql, SQL_INDEX, name) : sql_object_put(sql, object));
    if (mirror.computes && !mirror.is_adopted) {
        SQL_TRY(sql_sync(sql, NULL));
        rc = sql_keys_rewrite(sql_table_of_container(sql, container), false, NULL);
    }
out:
    sql_arena_free(&arena);
    return rc;
}

/* Drops the field if it only holds a computed key, and no other index uses it. */
static kiln_status
computed_key_drop(const struct sql_table *table, kiln_field number)
{
    kiln_field_info field = {.size = sizeof(field)};
    kiln_status rc = kiln_field_describe(table->sql->txn, number, &field);

    if (rc == KILN_OK && (field.flags & KILN_FIELD_COMPUTED) != 0) {
        const int column = sql_column_find(table, field.name);
        const bool is_key = strncmp(field.name, KEY_FIELD, strlen(KEY_FIELD)) == 0;
        const bool is_shown = column >= 0 && !table->columns[column].hidden;

        if (!is_shown || (is_key && table->declaration == NULL))
            rc = kiln_field_drop(table->sql->txn, number);
    }
    return rc == KILN_STATE || rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(table->sql, rc);
}

kiln_status
sql_index_drop(kiln_sql *sql, const kiln_index_info *index)
{
    struct sql_table *table = sql_table_of_container(sql, index->container);
    kiln_status rc;

    if (table != NULL) {
        SQL_TRY(sql_table_load(table));
        if (sql_index_constraint(table, index) == 'p')
            SQL_TRY(sql_fail(sql, KILN_INVALID, "index %s is the PRIMARY KEY of table %s",
                             index->name, table->name));
        SQL_TRY(sql_index_release_check(table, index));
    }
    SQL_TRY(sql_object_delete(sql, SQL_INDEX, index->name));
    SQL_TRY(sql_statistics_forget(sql, SQL_STAT1_INDEX, index->name));
    SQL_KILN(sql, kiln_index_drop(sql->txn, index->index));
    for (uint32_t p = 0; table != NULL && p < index->part_count; p++)
        SQL_TRY(computed_key_drop(table, index->parts[p].field));
out:
    return rc;
}
