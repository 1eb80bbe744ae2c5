/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_definition.c -- what a CREATE TABLE or CREATE INDEX statement says.
 *
 * sql_plain.c reads the usual statements.  Any other runs on a shadow, whose pragmas describe it.
 */
#include "sql/sql_schema_internal.h"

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

void
sql_definition_free(struct sql_definition *definition)
{
    if (definition != NULL)
        sql_arena_free(&definition->arena);
    sqlite3_free(definition);
}

/* ---- the answers of a shadow ----------------------------------------------------------------- */

struct inquiry {
    kiln_sql *sql;
    sqlite3 *shadow;
    struct sql_arena *arena; /* for the results */
    bool lacks_memory;
};

/* The rows of one pragma. */
struct answer {
    struct sql_rows rows;
    uint32_t count, width;
};

/* Takes over a text from sqlite3_mprintf.  Free answer->rows, also after an error. */
static kiln_status
ask(const struct inquiry *inquiry, char *text, struct answer *answer)
{
    sqlite3_stmt *statement = NULL;
    kiln_status rc;

    sql_rows_clear(&answer->rows);
    answer->count = 0;
    SQL_TRY(text != NULL ? sql_shadow_ask(inquiry->sql, inquiry->shadow, text, NULL, &statement)
                         : sql_no_memory(inquiry->sql));
    SQL_TRY(sql_rows_collect(inquiry->sql, &answer->rows, statement));
    answer->width = (uint32_t)sqlite3_column_count(statement);
    answer->count = answer->width > 0 ? answer->rows.count / answer->width : 0;
out:
    sqlite3_finalize(statement);
    sqlite3_free(text);
    return rc;
}

static const kiln_datum *
row_at(const struct answer *answer, uint32_t number)
{
    SQL_ASSERT(number < answer->count);
    return answer->rows.values + (size_t)number * answer->width;
}

/* NULL for a null.  If memory is short, it notes that and returns an empty text. */
static const char *
text_of(struct inquiry *inquiry, kiln_datum value)
{
    if (value.type != KILN_TEXT)
        return NULL;
    const char *text = sql_arena_text(inquiry->arena, value.data, value.size);
    inquiry->lacks_memory |= text == NULL;
    return text != NULL ? text : "";
}

/* The rows are those of PRAGMA index_list and index_xinfo. */
static kiln_status
key_describe(struct inquiry *inquiry, const kiln_datum *listed, struct sql_key **key_out)
{
    enum { LIST_NAME = 1, LIST_UNIQUE, LIST_ORIGIN, LIST_PARTIAL };
    enum { PART_COLUMN = 1, PART_DESCENDING = 3, PART_COLLATION, PART_IS_KEY };
    const char *name = text_of(inquiry, listed[LIST_NAME]);
    struct answer parts = {0};
    kiln_status rc;

    SQL_TRY(ask(inquiry, sqlite3_mprintf("PRAGMA index_xinfo(%Q)", name), &parts));
    struct sql_key *key =
        sql_arena_take(inquiry->arena, sizeof(*key) + parts.count * sizeof(*key->parts));
    if (key == NULL)
        SQL_TRY(sql_no_memory(inquiry->sql));
    *key = (struct sql_key){.name = name,
                            .origin = *(const unsigned char *)listed[LIST_ORIGIN].data,
                            .unique = listed[LIST_UNIQUE].integer != 0,
                            .partial = listed[LIST_PARTIAL].integer != 0,
                            .parts = (void *)(key + 1)};
    for (uint32_t i = 0; i < parts.count && row_at(&parts, i)[PART_IS_KEY].integer != 0; i++) {
        const kiln_datum *row = row_at(&parts, i);
        key->parts[key->count++] =
            (struct sql_key_part){(int)row[PART_COLUMN].integer, row[PART_DESCENDING].integer != 0,
                                  text_of(inquiry, row[PART_COLLATION])};
    }
    *key_out = key;
out:
    sql_rows_free(&parts.rows);
    return rc;
}

/* Lists the indexes from CREATE INDEX, or else those of the constraints. */
static kiln_status
keys_describe(struct inquiry *inquiry, const char *table, bool created, struct sql_key **keys_out)
{
    struct answer list = {0};
    kiln_status rc;

    *keys_out = NULL;
    SQL_TRY(ask(inquiry, sqlite3_mprintf("PRAGMA index_list(%Q)", table), &list));
    for (uint32_t i = 0; i < list.count; i++) {
        SQL_TRY(key_describe(inquiry, row_at(&list, i), keys_out));
        if (((*keys_out)->origin == 'c') == created)
            keys_out = &(*keys_out)->next;
        *keys_out = NULL;
    }
out:
    sql_rows_free(&list.rows);
    return rc;
}

/* An INTEGER PRIMARY KEY is the primary key without an index. */
static kiln_status
columns_describe(struct inquiry *inquiry, struct sql_definition *table)
{
    enum { NAME = 1, TYPE, NOT_NULL, DEFAULT, PRIMARY, GENERATED };
    struct answer columns = {0};
    const struct sql_key *primary = table->keys;
    kiln_status rc;

    while (primary != NULL && primary->origin != 'p')
        primary = primary->next;
    SQL_TRY(ask(inquiry, sqlite3_mprintf("PRAGMA table_xinfo(%Q)", table->name), &columns));
    table->columns = sql_arena_take(inquiry->arena, columns.count * sizeof(*table->columns));
    if (table->columns == NULL)
        SQL_TRY(sql_no_memory(inquiry->sql));
    for (uint32_t i = 0; i < columns.count; i++) {
        const kiln_datum *row = row_at(&columns, i);
        const char *name = text_of(inquiry, row[NAME]), *collation = NULL;
        int autoincrement = 0;
        SQL_TRY(inquiry->lacks_memory ? sql_no_memory(inquiry->sql) : KILN_OK);
        SQL_TRY(
            sql_sqlite(inquiry->sql, inquiry->shadow,
                       sqlite3_table_column_metadata(inquiry->shadow, NULL, table->name, name, NULL,
                                                     &collation, NULL, NULL, &autoincrement)));
        table->columns[table->column_count++] =
            (struct sql_defined_column){.name = name,
                                        .type = text_of(inquiry, row[TYPE]),
                                        .collation = text_of(inquiry, sql_text_datum(collation)),
                                        .default_text = text_of(inquiry, row[DEFAULT]),
                                        .primary = (uint32_t)row[PRIMARY].integer,
                                        .generated = (uint32_t)row[GENERATED].integer,
                                        .not_null = row[NOT_NULL].integer != 0};
        table->autoincrement |= autoincrement != 0;
        if (row[PRIMARY].integer != 0 && primary == NULL)
            table->key_column = (int)i;
    }
out:
    sql_rows_free(&columns.rows);
    return rc;
}

static int
column_named(const struct sql_definition *table, const char *name)
{
    int at = (int)table->column_count - 1;

    while (at > 0 && sqlite3_stricmp(table->columns[at].name, name) != 0)
        at--;
    return at;
}

static kiln_status
foreign_keys_describe(struct inquiry *inquiry, struct sql_definition *table)
{
    enum { PART = 1, PARENT, FROM, TO, ON_UPDATE, ON_DELETE };
    struct sql_foreign_key *key = NULL, **link = &table->foreign_keys;
    struct answer list = {0};
    kiln_status rc;

    SQL_TRY(ask(inquiry, sqlite3_mprintf("PRAGMA foreign_key_list(%Q)", table->name), &list));
    struct sql_foreign_part *parts = sql_arena_take(inquiry->arena, list.count * sizeof(*parts));
    for (uint32_t i = 0; i < list.count; i++) {
        const kiln_datum *row = row_at(&list, i);
        if (key == NULL || row[PART].integer == 0) {
            key = sql_arena_take(inquiry->arena, sizeof(*key));
            if (key == NULL || parts == NULL)
                SQL_TRY(sql_no_memory(inquiry->sql));
            *key = (struct sql_foreign_key){.parent = text_of(inquiry, row[PARENT]),
                                            .on_update = text_of(inquiry, row[ON_UPDATE]),
                                            .on_delete = text_of(inquiry, row[ON_DELETE]),
                                            .parts = parts + i};
            *link = key;
            link = &key->next;
        }
        key->parts[key->count++] = (struct sql_foreign_part){
            column_named(table, text_of(inquiry, row[FROM])), text_of(inquiry, row[TO])};
    }
out:
    sql_rows_free(&list.rows);
    return rc;
}

kiln_status
sql_definition_of_shadow(kiln_sql *sql, sqlite3 *shadow, struct sql_definition **definition_out)
{
    enum { LIST_WITHOUT_ROWID = 4, LIST_STRICT };
    struct sql_definition *table = sql_alloc(sizeof(*table));
    struct answer answer = {0};
    kiln_status rc;

    *definition_out = NULL;
    if (table == NULL)
        return sql_no_memory(sql);
    struct inquiry inquiry = {.sql = sql, .shadow = shadow, .arena = &table->arena};
    table->key_column = -1;
    SQL_TRY(ask(&inquiry,
                sqlite3_mprintf("SELECT name, sql FROM sqlite_master WHERE type = 'table' LIMIT 1"),
                &answer));
    if (answer.count == 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the statement creates no table"));
    table->name = text_of(&inquiry, row_at(&answer, 0)[0]);
    table->text = text_of(&inquiry, row_at(&answer, 0)[1]);
    SQL_TRY(ask(&inquiry, sqlite3_mprintf("PRAGMA main.table_list(%Q)", table->name), &answer));
    table->strict = answer.count > 0 && row_at(&answer, 0)[LIST_STRICT].integer != 0;
    table->without_rowid = answer.count > 0 && row_at(&answer, 0)[LIST_WITHOUT_ROWID].integer != 0;
    SQL_TRY(keys_describe(&inquiry, table->name, false, &table->keys));
    SQL_TRY(columns_describe(&inquiry, table));
    SQL_TRY(foreign_keys_describe(&inquiry, table));
    if (inquiry.lacks_memory)
        SQL_TRY(sql_no_memory(sql));
    *definition_out = table;
    table = NULL;
out:
    sql_rows_free(&answer.rows);
    sql_definition_free(table);
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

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

kiln_status
sql_definition_read(kiln_sql *sql, const char *text, bool is_stored,
                    struct sql_definition **definition_out)
{
    struct sql_definition *plain = *definition_out = sql_alloc(sizeof(*plain));
    sqlite3 *shadow = NULL;
    kiln_status rc;

    if (plain != NULL && sql_plain_table_read(text, plain) &&
        ((is_stored && !plain->has_expressions) || compiles(sql, text)))
        return KILN_OK;
    sql_definition_free(plain);
    *definition_out = NULL;
    SQL_TRY(sql_shadow_open(sql, &shadow));
    if (is_stored)
        sql_collations_offer(shadow, SQL_COLLATIONS_STORED);
    SQL_TRY(sql_shadow_run(sql, shadow, text));
    rc = sql_definition_of_shadow(sql, shadow, definition_out);
out:
    sqlite3_close(shadow);
    return rc;
}

kiln_status
sql_key_read(const struct sql_table *table, const char *text, struct sql_arena *arena,
             struct sql_key **key_out, const char **text_out)
{
    struct inquiry inquiry = {.sql = table->sql, .arena = arena};
    kiln_sql *sql = table->sql;
    struct answer answer = {0};
    kiln_status rc;

    SQL_REQUIRE(sql, table->loaded);
    if (sql_plain_index_read(table, text, arena, key_out, text_out))
        return KILN_OK;
    SQL_TRY(sql_shadow_open(sql, &inquiry.shadow));
    sqlite3_db_config(inquiry.shadow, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    sql_collations_offer(inquiry.shadow, SQL_COLLATIONS_INDEX);
    SQL_TRY(sql_run_owned(sql, inquiry.shadow, sql_table_text(table, SQL_FORM_ALL)));
    SQL_TRY(sql_shadow_run(sql, inquiry.shadow, text));
    SQL_TRY(keys_describe(&inquiry, table->name, true, key_out));
    SQL_TRY(ask(&inquiry, sqlite3_mprintf("SELECT sql FROM sqlite_master WHERE type = 'index'"),
                &answer));
    if (*key_out == NULL || answer.count == 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the statement creates no index"));
    *text_out = text_of(&inquiry, row_at(&answer, 0)[0]);
    if (inquiry.lacks_memory)
        rc = sql_no_memory(sql);
out:
    sql_rows_free(&answer.rows);
    sqlite3_close(inquiry.shadow);
    return rc;
}
