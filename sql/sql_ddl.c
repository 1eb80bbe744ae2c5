/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_ddl.c -- CREATE and DROP of tables and indexes.
 *
 * The first words of a statement decide whether it concerns kiln or SQLite's own temporary and
 * attached tables.  A statement for kiln runs on a shadow (sql_shadow.c), and its effect there is
 * then repeated in the dictionary.
 */
#include "sql/sql_internal.h"

enum action { CREATE_TABLE, CREATE_INDEX, DROP_TABLE, DROP_INDEX, ALTER_TABLE, OTHER };

struct ddl {
    kiln_sql *sql;
    const char *text;
    enum action action;
    bool conditional;            /* IF EXISTS or IF NOT EXISTS */
    bool foreign;                /* it names TEMP, or a schema other than main */
    struct sql_token kind, rest; /* TABLE, VIEW and so on; what follows the name */
    char name[SQL_NAME_BYTES], table[SQL_NAME_BYTES];
};

static void
head_read(struct ddl *ddl)
{
    struct sql_token verb = sql_token_at(ddl->text), at = sql_token_after(verb);
    bool creates = sql_token_is(verb, "CREATE"), drops = sql_token_is(verb, "DROP");

    ddl->foreign = sql_token_is(at, "TEMP") || sql_token_is(at, "TEMPORARY");
    if (ddl->foreign || sql_token_is(at, "UNIQUE"))
        at = sql_token_after(at);
    ddl->kind = at;
    ddl->action = OTHER;
    if (sql_token_is(at, "TABLE"))
        ddl->action = creates ? CREATE_TABLE : drops ? DROP_TABLE : ALTER_TABLE;
    else if (sql_token_is(at, "INDEX") && (creates || drops))
        ddl->action = creates ? CREATE_INDEX : DROP_INDEX;
    at = sql_token_after(sql_token_is(at, "VIRTUAL") ? sql_token_after(at) : at);
    ddl->conditional = sql_token_is(at, "IF");
    if (ddl->conditional)
        at = sql_token_after(sql_token_after(creates ? sql_token_after(at) : at));
    (void)sql_token_name(at, ddl->name);
    if (sql_token_is(sql_token_after(at), ".")) {
        ddl->foreign |= sqlite3_stricmp(ddl->name, "main") != 0;
        at = sql_token_after(sql_token_after(at));
        (void)sql_token_name(at, ddl->name);
    }
    ddl->rest = sql_token_after(at);
    (void)sql_token_name(ddl->action == CREATE_INDEX ? sql_token_after(ddl->rest) : at, ddl->table);
}

/* ---- indexes --------------------------------------------------------------------------------- */

struct index_search {
    const char *name;
    kiln_index_info *found;
};

static int
index_match(void *context, const kiln_index_info *info)
{
    const struct index_search *search = context;

    if (sqlite3_stricmp(search->name, info->name) != 0)
        return 0;
    *search->found = *info;
    return strcmp(search->name, info->name) == 0;
}

/* Finds an index whatever the case of its name; info_out->index is 0 if there is none.  The paths
 * of *info_out are not valid. */
static kiln_status
index_find(kiln_sql *sql, const char *name, kiln_index_info *info_out)
{
    info_out->index = 0;
    kiln_status rc = kiln_index_each(sql->txn, index_match, &(struct index_search){name, info_out});
    return rc == KILN_CANCELED ? KILN_OK : sql_kiln(sql, rc);
}

/* The index of a constraint is named as in PostgreSQL: films_pkey, films_title_key. */
static kiln_status
constraint_name(const struct sql_table *table, const char *column, char name_out[SQL_NAME_BYTES])
{
    kiln_index_info other;

    for (int number = 0;; number++) {
        sqlite3_snprintf(SQL_NAME_BYTES, name_out, "%!.28s_%!.28s%s", table->name,
                         column != NULL ? column : "pkey", column != NULL ? "_key" : "");
        if (number > 0)
            sqlite3_snprintf(16, name_out + strlen(name_out), "%d", number);
        kiln_status rc = index_find(table->sql, name_out, &other);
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

static kiln_status
index_define(const struct sql_table *table, kiln_index_options *options)
{
    kiln_sql *sql = table->sql;
    kiln_index index;

    options->size = sizeof(*options);
    options->container = table->container;
    kiln_status rc = sql_kiln(sql, kiln_index_define(sql->txn, options, &index));
    if (rc == KILN_EXISTS && (options->flags & KILN_UNIQUE) != 0)
        sql_duplicate_explain(table, options);
    return rc;
}

enum { PART_COLUMN, PART_DESCENDING, PART_COLLATION };

static kiln_status
part_read(const struct sql_table *table, sqlite3_stmt *row, kiln_index_part *part_out)
{
    const char *collation = (const char *)sqlite3_column_text(row, PART_COLLATION);
    int number = sqlite3_column_int(row, PART_COLUMN);

    if (number < 0 || table->columns[number].path_count == 0)
        return sql_fail(table->sql, KILN_INVALID, "an index can have columns, but no expressions");
    const struct sql_column *column = &table->columns[number];
    if (column->type == KILN_GROUP)
        return sql_fail(table->sql, KILN_INVALID,
                        "JSON column %s.%s cannot be indexed; index a field in it, as \"%s.name\"",
                        table->name, column->name, column->name);
    uint32_t transform;
    kiln_status rc = sql_transform_find(table->sql, collation, &transform);
    if (rc != KILN_OK)
        return rc;
    if (column->type == KILN_TEXT && transform == 0 && sqlite3_stricmp(collation, "BINARY") != 0)
        return sql_fail(table->sql, KILN_INVALID, "an index cannot have the collation %s of %s.%s",
                        collation, table->name, column->name);
    *part_out = part_of(column, sqlite3_column_int(row, PART_DESCENDING) != 0);
    if (column->type == KILN_TEXT || transform != KILN_NOCASE) /* SQLite ignores that elsewhere */
        part_out->flags |= transform;
    return KILN_OK;
}

enum { INDEX_NAME, INDEX_UNIQUE, INDEX_ORIGIN, INDEX_PARTIAL };

static kiln_status
index_mirror(const struct sql_table *table, sqlite3 *shadow, sqlite3_stmt *index)
{
    kiln_sql *sql = table->sql;
    kiln_index_part parts[KILN_INDEX_PARTS_MAX];
    kiln_index_options options = {.name = (const char *)sqlite3_column_text(index, INDEX_NAME),
                                  .parts = parts};
    int origin = sqlite3_column_int(index, INDEX_ORIGIN), code, first = 0;
    char name[SQL_NAME_BYTES];
    sqlite3_stmt *rows = NULL;
    kiln_status rc;

    if (sqlite3_column_int(index, INDEX_PARTIAL) != 0)
        return sql_fail(sql, KILN_INVALID, "partial indexes are not supported");
    SQL_TRY(sql_shadow_ask(sql, shadow,
                           "SELECT cid, desc, coll FROM pragma_index_xinfo(?1) WHERE key",
                           options.name, &rows));
    while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
        if (options.part_count == KILN_INDEX_PARTS_MAX)
            SQL_TRY(sql_fail(sql, KILN_TOOBIG, "an index can have at most %d columns",
                             KILN_INDEX_PARTS_MAX));
        first = options.part_count == 0 ? sqlite3_column_int(rows, PART_COLUMN) : first;
        SQL_TRY(part_read(table, rows, &parts[options.part_count++]));
    }
    SQL_TRY(sql_sqlite(sql, shadow, code));
    if (origin != 'c') {
        SQL_TRY(constraint_name(table, origin == 'u' ? table->columns[first].name : NULL, name));
        options.name = name;
    }
    options.flags = sqlite3_column_int(index, INDEX_UNIQUE) != 0 ? KILN_UNIQUE : 0;
    rc = index_define(table, &options);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* Defines all indexes of the shadow table, whose columns are those of `table`. */
static kiln_status
indexes_mirror(const struct sql_table *table, sqlite3 *shadow)
{
    sqlite3_stmt *indexes = NULL;
    kiln_status rc;
    int code;

    SQL_TRY(sql_shadow_ask(table->sql, shadow,
                           "SELECT name, \"unique\", unicode(origin), partial "
                           "FROM pragma_index_list(?1) ORDER BY seq DESC",
                           table->name, &indexes));
    while ((code = sqlite3_step(indexes)) == SQLITE_ROW)
        SQL_TRY(index_mirror(table, shadow, indexes));
    rc = sql_sqlite(table->sql, shadow, code);
out:
    sqlite3_finalize(indexes);
    return rc;
}

static kiln_status
index_create(const struct ddl *ddl, struct sql_table *table)
{
    kiln_sql *sql = ddl->sql;
    sqlite3 *shadow = NULL;
    kiln_index_info other;
    kiln_status rc;

    SQL_TRY(index_find(sql, ddl->name, &other));
    if (other.index != 0)
        return ddl->conditional ? KILN_OK
                                : sql_fail(sql, KILN_INVALID, "index %s already exists", ddl->name);
    SQL_TRY(sql_table_load(table));
    SQL_TRY(sql_shadow_open(sql, &shadow));
    sqlite3_db_config(shadow, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    sql_collations_offer(shadow, SQL_COLLATIONS_INDEX);
    SQL_TRY(sql_run_owned(sql, shadow, sql_table_text(table, SQL_FORM_ALL)));
    SQL_TRY(sql_shadow_run(sql, shadow, ddl->text));
    rc = indexes_mirror(table, shadow);
out:
    sqlite3_close(shadow);
    return rc;
}

static kiln_status
index_drop(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    char name[KILN_NAME_MAX + 1];
    kiln_index_info index;
    kiln_status rc = KILN_OK;

    SQL_TRY(index_find(sql, ddl->name, &index));
    if (index.index == 0)
        return ddl->conditional ? KILN_OK
                                : sql_fail(sql, KILN_INVALID, "no such index: %s", ddl->name);
    if (index.container != 0 && (index.flags & KILN_UNIQUE) != 0) {
        SQL_KILN(sql, kiln_container_name(sql->txn, index.container, name, sizeof(name)));
        struct sql_table *table = sql_table_find(sql, name);
        if (table != NULL)
            SQL_TRY(sql_table_load(table));
        size_t size = strlen(index.name);
        while (size > 0 && index.name[size - 1] >= '0' && index.name[size - 1] <= '9')
            size--;
        if (table != NULL && table->declaration != NULL && size > 5 &&
            (memcmp(index.name + size - 5, "_pkey", 5) == 0) &&
            sql_has_keyword(table->declaration, "PRIMARY"))
            SQL_TRY(sql_fail(sql, KILN_INVALID, "index %s is the PRIMARY KEY of table %s",
                             index.name, table->name));
    }
    rc = sql_kiln(sql, kiln_index_drop(sql->txn, index.index));
out:
    return rc;
}

/* ---- tables ---------------------------------------------------------------------------------- */

static kiln_status
table_define(struct sql_table *table, sqlite3 *shadow)
{
    kiln_sql *sql = table->sql;
    char name[SQL_NAME_BYTES];
    kiln_status rc;

    if (sql_has_conflict_clause(table->declaration))
        return sql_fail(sql, KILN_INVALID,
                        "a constraint cannot have ON CONFLICT; use INSERT OR IGNORE or REPLACE");
    SQL_KILN(sql, kiln_container_define(sql->txn, table->name, &table->container));
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        column->path_count = 1;
        SQL_KILN(sql, kiln_container_field_define(sql->txn, table->container, column->name,
                                                  column->type, KILN_FIELD_LOCAL, column->path));
    }
    if (table->key_column >= 0) {
        kiln_index_part part = part_of(&table->columns[table->key_column], false);
        SQL_TRY(constraint_name(table, NULL, name));
        SQL_TRY(index_define(
            table, &(kiln_index_options){
                       .name = name, .parts = &part, .part_count = 1, .flags = KILN_UNIQUE}));
    }
    SQL_TRY(indexes_mirror(table, shadow));
    rc = sql_declaration_put(sql, table->name, table->declaration);
out:
    return rc;
}

static kiln_status
table_create(kiln_sql *sql, const char *text)
{
    struct sql_table table = {.sql = sql};
    sqlite3 *shadow = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_open(sql, &shadow));
    SQL_TRY(sql_shadow_run(sql, shadow, text));
    SQL_TRY(sql_shadow_describe(shadow, &table));
    rc = table_define(&table, shadow);
out:
    sql_table_unload(&table);
    sqlite3_free(table.name);
    sqlite3_close(shadow);
    return rc;
}

/* An expression has no declared type, so the query runs to find those of its values. */
static kiln_status
types_find(kiln_sql *sql, sqlite3_stmt *select, struct sql_table *table)
{
    static const kiln_type types[] = {[SQLITE_INTEGER] = KILN_INT,
                                      [SQLITE_FLOAT] = KILN_DOUBLE,
                                      [SQLITE_TEXT] = KILN_TEXT,
                                      [SQLITE_BLOB] = KILN_BYTES,
                                      [SQLITE_NULL] = 0};
    bool open = false;
    int code = SQLITE_DONE;

    for (uint32_t i = 0; i < table->column_count; i++)
        open |= table->columns[i].hidden;
    while (open && (code = sqlite3_step(select)) == SQLITE_ROW) {
        for (uint32_t i = 0; i < table->column_count; i++) {
            struct sql_column *column = &table->columns[i];
            kiln_type type = types[sqlite3_column_type(select, (int)i)];
            if (column->hidden && type != 0 &&
                (column->type == 0 || type == KILN_TEXT ||
                 (column->type == KILN_INT && type == KILN_DOUBLE)))
                column->type = type;
        }
    }
    for (uint32_t i = 0; i < table->column_count; i++) {
        table->columns[i].hidden = false;
        if (table->columns[i].type == 0)
            table->columns[i].type = KILN_TEXT;
    }
    return sql_sqlite(sql, sql->sqlite, code);
}

static kiln_status
table_create_as(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    const char *query = ddl->rest.text + ddl->rest.size;
    struct sql_table table = {.sql = sql};
    sqlite3_stmt *select = NULL;
    char *text = NULL;
    kiln_status rc;

    SQL_TRY(sql_copy(sql, ddl->name, &table.name));
    text = sqlite3_mprintf("SELECT * FROM (%s\n)", query);
    if (text == NULL)
        SQL_TRY(sql_no_memory(sql));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_prepare_v2(sql->sqlite, text, -1, &select, NULL)));
    if (sqlite3_bind_parameter_count(select) > 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "CREATE TABLE cannot have parameters"));
    for (int i = 0; i < sqlite3_column_count(select); i++) {
        const char *type = sqlite3_column_decltype(select, i);
        struct sql_column *column;
        SQL_TRY(sql_column_add(&table, &column));
        SQL_TRY(sql_copy(sql, sqlite3_column_name(select, i), &column->name));
        column->hidden = type == NULL || !sql_type_parse(type, &column->type, &column->repeated);
        column->type = column->hidden ? 0 : column->type;
    }
    SQL_TRY(types_find(sql, select, &table));
    sqlite3_free(text);
    text = sql_table_text(&table, SQL_FORM_VISIBLE);
    SQL_TRY(text != NULL ? table_create(sql, text) : sql_no_memory(sql));
    SQL_TRY(sql_sync(sql, NULL));
    rc = sql_run_owned(
        sql, sql->sqlite,
        sqlite3_mprintf("INSERT INTO main.\"%w\" SELECT * FROM (%s\n)", ddl->name, query));
out:
    sqlite3_finalize(select);
    sql_table_unload(&table);
    sqlite3_free(table.name);
    sqlite3_free(text);
    return rc;
}

/* ---- routing --------------------------------------------------------------------------------- */

/* DROP has no options, so a shadow would only check that nothing follows the name. */
static kiln_status
dictionary_change(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    struct sql_table *table = sql_table_find(sql, ddl->table);
    bool drops = ddl->action == DROP_TABLE || ddl->action == DROP_INDEX;
    kiln_status rc;

    if (drops && (ddl->rest.kind != SQL_END || ddl->name[0] == '\0'))
        return sql_fail(sql, KILN_INVALID, "near \"%.20s\": syntax error", ddl->rest.text);
    if (ddl->action == DROP_INDEX)
        return index_drop(ddl);
    if (ddl->action == CREATE_TABLE) {
        if (table != NULL && ddl->conditional)
            return KILN_OK;
        if (table != NULL || sql_name_is_reserved(ddl->name))
            return sql_fail(sql, KILN_INVALID, "table %s already exists", ddl->name);
        return sql_token_is(ddl->rest, "AS") ? table_create_as(ddl) : table_create(sql, ddl->text);
    }
    if (table == NULL && drops && ddl->conditional)
        return KILN_OK;
    if (table == NULL)
        return sql_fail(sql, KILN_INVALID, "no such table: %s", ddl->table);
    if (ddl->action == CREATE_INDEX)
        return index_create(ddl, table);
    if (ddl->action == ALTER_TABLE)
        return sql_alter(table, ddl->text, ddl->rest);
    SQL_TRY(sql_declaration_put(sql, table->name, NULL));
    SQL_TRY(sql_columns_keep(sql, table->name, NULL));
    rc = sql_kiln(sql, kiln_container_drop(sql->txn, table->container));
out:
    return rc;
}

/* A SQLite savepoint makes the statement atomic.  Outside BEGIN, its release is the commit. */
static kiln_status
ddl_run(const struct ddl *ddl)
{
    kiln_sql *sql = ddl->sql;
    bool outermost = sqlite3_get_autocommit(sql->sqlite);
    kiln_status rc = sql_run(sql, sql->sqlite, "SAVEPOINT kiln_ddl");

    if (rc != KILN_OK)
        return rc;
    sql->no_base |= outermost && !sql->external;
    SQL_TRY(sql_join(sql));
    SQL_TRY(sql_writer_begin(sql));
    SQL_TRY(sql_before_write(sql));
    SQL_TRY(sql_refresh(sql));
    sql->defined = true;
    rc = dictionary_change(ddl);
    if (rc == KILN_INVALID && sql_look_harder(sql, ddl->text, -1) &&
        sql_sync(sql, NULL) == KILN_OK && ddl->action != CREATE_TABLE)
        rc = dictionary_change(ddl);
    if (rc == KILN_INVALID)
        sql_suggest(sql, ddl->text);
    SQL_TRY(rc);
    sql->stamp_known = false; /* the declaration may have changed without the dictionary */
    SQL_TRY(sql_sync(sql, NULL));
    rc = sql_run(sql, sql->sqlite, "RELEASE kiln_ddl");
out:
    if (rc != KILN_OK) {
        bool running = sql->running;
        sql->running = false; /* nothing may interrupt this */
        int code = sqlite3_exec(sql->sqlite,
                                outermost ? "ROLLBACK" : "ROLLBACK TO kiln_ddl; RELEASE kiln_ddl",
                                NULL, NULL, NULL);
        sql->running = running;
        sql->doomed = code != SQLITE_OK && !sqlite3_get_autocommit(sql->sqlite);
        sql->no_base &= !outermost;
    }
    return rc;
}

/* Does the statement name a table or index that SQLite itself stores? */
static bool
is_native(const struct ddl *ddl)
{
    sqlite3 *sqlite = ddl->sql->sqlite;
    sqlite3_stmt *statement = NULL;

    if (ddl->foreign || ddl->action == CREATE_TABLE)
        return ddl->foreign;
    if (ddl->action == OTHER)
        return !sql_token_is(sql_token_at(ddl->text), "CREATE") ||
               (!sql_token_is(ddl->kind, "VIEW") && !sql_token_is(ddl->kind, "TRIGGER") &&
                !sql_token_is(ddl->kind, "VIRTUAL"));
    if (ddl->action != DROP_INDEX)
        return sqlite3_table_column_metadata(sqlite, NULL, ddl->table, NULL, NULL, NULL, NULL, NULL,
                                             NULL) == SQLITE_OK;
    char *text = sqlite3_mprintf("DROP INDEX \"%w\"", ddl->name);
    bool found =
        text != NULL && sqlite3_prepare_v2(sqlite, text, -1, &statement, NULL) == SQLITE_OK;
    sqlite3_finalize(statement);
    sqlite3_free(text);
    return found;
}

kiln_status
sql_ddl(kiln_sql *sql, const char *text)
{
    struct ddl ddl = {.sql = sql, .text = text};

    if (!sql_token_defines(sql_token_at(text)))
        return sql_fail(sql, KILN_INVALID, "kiln_ddl runs only CREATE, DROP and ALTER");
    head_read(&ddl);
    if (is_native(&ddl)) {
        sql->has_native_names = true;
        return sql_run(sql, sql->sqlite, text);
    }
    if (ddl.action == OTHER)
        return sql_fail(sql, KILN_INVALID,
                        "kiln stores no views, triggers or virtual tables; create it in the schema "
                        "temp, where it lasts until the session ends");
    return ddl_run(&ddl);
}
