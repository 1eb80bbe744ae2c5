/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_indexes.c -- kiln's indexes for SQL's.
 *
 * A key that is an expression is a computed field.  A partial index has a condition in the engine
 * (sql_partial.c).  If it is unique, its last key is computed, and is missing in the rows that must
 * not conflict.
 */
#include "sql/schema/sql_indexes.h"

#include "sql/rewrite/sql_partial.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/schema/sql_statistics.h"
#include "sql/sql_write_internal.h"

#define KEY_FIELD "$x" /* and a number */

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

    if (rc != KILN_INVALID || !table->sql->settings.sqlite_defaults)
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
                         "an index with an expression cannot have the rowid, nested fields or "
                         "word keys"));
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
