/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_pragma.c -- pragmas about kiln's tables.
 *
 * SQLite would answer them about its own empty database.  So listings take the place of its
 * table-valued pragma functions, and a PRAGMA statement becomes a query on one of them.
 */
#include "kiln_monitor.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_statistics.h"
#include "sql/schema/sql_vacuum.h"
#include "sql/syntax/sql_pragma_value.h"

#define PREFIX "pragma_"

static const char *
pragma_of(const struct sql_scan *scan)
{
    return scan->listing->name + strlen(PREFIX);
}

static bool
is_other_schema(const char *schema)
{
    return schema != NULL && sqlite3_stricmp(schema, "main") != 0;
}

/* Takes over `text`, which is from sqlite3_mprintf. */
static kiln_status
rows_ask(struct sql_scan *scan, sqlite3 *sqlite, char *text)
{
    kiln_sql *sql = scan->sql;
    sqlite3_stmt *statement = NULL;
    kiln_status rc;

    sql->internal = true;
    rc = text != NULL ? sql_shadow_ask(sql, sqlite, text, NULL, &statement) : sql_no_memory(sql);
    if (rc == KILN_OK)
        rc = sql_rows_collect(sql, scan->rows, statement);
    sql->internal = false;
    sqlite3_finalize(statement);
    sqlite3_free(text);
    return rc;
}

static kiln_status
pragma_ask(struct sql_scan *scan, sqlite3 *sqlite, const char *schema)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendf(text, schema != NULL ? "PRAGMA \"%w\"." : "PRAGMA ", schema);
    sqlite3_str_appendf(text, scan->argument != NULL ? "%s(%Q)" : "%s", pragma_of(scan),
                        scan->argument);
    return rows_ask(scan, sqlite, sqlite3_str_finish(text));
}

/* Answers from a shadow that has the table or view `name`. */
static kiln_status
shadow_fill(struct sql_scan *scan, const char *name)
{
    sqlite3 *shadow = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_open(scan->sql, &shadow));
    sql_collations_offer(shadow, SQL_COLLATIONS_STORED);
    SQL_TRY(sql_shadow_add(scan->sql, shadow, name));
    rc = pragma_ask(scan, shadow, NULL);
out:
    sqlite3_close(shadow);
    return rc;
}

static bool
is_native(struct sql_scan *scan, const char *name)
{
    if (is_other_schema(scan->schema) || name == NULL || sql_table_find(scan->sql, name) == NULL)
        return true;
    return (scan->schema == NULL || !scan->sql->owns_sqlite) && sql_name_is_native(scan->sql, name);
}

/* *table_out is NULL unless the name is that of one of kiln's tables. */
static kiln_status
table_take(struct sql_scan *scan, const char *name, struct sql_table **table_out)
{
    *table_out = is_native(scan, name) ? NULL : sql_table_find(scan->sql, name);
    return *table_out != NULL ? sql_table_load(*table_out) : KILN_OK;
}

static kiln_status
indexes_fill(struct sql_scan *scan)
{
    struct sql_table *table;
    bool is_done = false;
    kiln_status rc = table_take(scan, scan->argument, &table);

    if (rc == KILN_OK && table == NULL)
        return pragma_ask(scan, scan->sql->sqlite, scan->schema);
    if (rc == KILN_OK)
        rc = sql_indexes_list(table, scan->rows, &is_done);
    return rc == KILN_OK && !is_done ? shadow_fill(scan, scan->argument) : rc;
}

static kiln_status
foreign_keys_fill(struct sql_scan *scan)
{
    struct sql_table *table;
    kiln_status rc = table_take(scan, scan->argument, &table);

    if (rc == KILN_OK && table == NULL)
        return pragma_ask(scan, scan->sql->sqlite, scan->schema);
    return rc == KILN_OK ? sql_foreign_keys_list(table, scan->rows) : rc;
}

/* The virtual table also shows the nested fields of a table without a declaration. */
static kiln_status
columns_fill(struct sql_scan *scan)
{
    struct sql_table *table;
    kiln_status rc = table_take(scan, scan->argument, &table);

    if (rc != KILN_OK)
        return rc;
    /* SQLite finds a module's table in any schema. */
    if (is_other_schema(scan->schema) && scan->argument != NULL &&
        sql_table_find(scan->sql, scan->argument) != NULL &&
        !sql_schema_has(scan->sql, scan->schema, scan->argument))
        return KILN_OK;
    if (table == NULL || table->declaration == NULL)
        return pragma_ask(scan, scan->sql->sqlite, scan->schema);
    return sql_columns_list(table, scan->listing->width, scan->rows);
}

/* A temporary index hides one of kiln's, but a temporary table does not hide a table's indexes. */
static kiln_status
index_fill(struct sql_scan *scan)
{
    const char *name = scan->argument != NULL ? scan->argument : "";
    kiln_sql *sql = scan->sql;
    bool may_be_hidden =
        scan->schema == NULL && sql->owns_sqlite && sql_has_seen(sql, SQL_SEEN_TEMP);
    bool is_done = false;
    char table[SQL_NAME_BYTES];
    kiln_index_info index;
    kiln_status rc = may_be_hidden ? pragma_ask(scan, sql->sqlite, "temp") : KILN_OK;

    if (rc != KILN_OK || scan->rows->count > 0)
        return rc;
    SQL_TRY(sql_index_resolve(sql, name, &index));
    struct sql_table *owner =
        index.index != 0 ? sql_table_of_container(sql, index.container) : NULL;
    sqlite3_snprintf(sizeof(table), table, "%s", owner != NULL ? owner->name : name);
    if (may_be_hidden && owner != NULL)
        SQL_TRY(sql_table_load(owner));
    else
        SQL_TRY(table_take(scan, table, &owner));
    if (owner == NULL)
        return pragma_ask(scan, sql->sqlite, scan->schema);
    SQL_TRY(sql_index_parts_list(owner, name, scan->listing->width, scan->rows, &is_done));
    if (!is_done)
        rc = shadow_fill(scan, table);
out:
    return rc;
}

static kiln_status
tables_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    kiln_datum own[] = {sql_text_datum("main"),  sql_text_datum("sqlite_sequence"),
                        sql_text_datum("table"), sql_integer_datum(2),
                        sql_integer_datum(0),    sql_integer_datum(0)};
    bool has_sequence = false, has_statistics = false;
    kiln_status rc = KILN_OK;

    for (size_t i = sql->table_count; i-- > 0 && !is_other_schema(scan->schema);) {
        if (scan->argument != NULL && sqlite3_stricmp(scan->argument, sql->tables[i]->name) != 0)
            continue;
        SQL_TRY(sql_table_list(sql->tables[i], scan->rows));
        has_sequence |= sql->tables[i]->autoincrement && scan->argument == NULL;
    }
    if (has_sequence)
        SQL_TRY(sql_rows_add(sql, scan->rows, own, scan->listing->width));
    if (scan->argument == NULL && !is_other_schema(scan->schema))
        SQL_TRY(sql_statistics_exist(sql, &has_statistics));
    own[1] = sql_text_datum(SQL_STAT1);
    own[3] = sql_integer_datum(SQL_STAT1_KEY);
    if (has_statistics)
        SQL_TRY(sql_rows_add(sql, scan->rows, own, scan->listing->width));
    uint32_t kept = scan->rows->count, first = kept;
    SQL_TRY(pragma_ask(scan, sql->sqlite, scan->schema));
    for (uint32_t at = first; at < scan->rows->count; at += scan->listing->width) {
        kiln_datum *row = scan->rows->values + at;
        if (row[1].size >= 5 && memcmp(row[1].data, "kiln$", 5) == 0)
            continue;
        memmove(scan->rows->values + kept, row, scan->listing->width * sizeof(*row));
        kept += scan->listing->width;
    }
    scan->rows->count = kept;
out:
    return rc;
}

static kiln_status
orphans_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    kiln_status rc = KILN_OK;

    if (!is_native(scan, scan->argument))
        return sql_orphans_list(sql_table_find(sql, scan->argument), scan->rows);
    if (scan->argument == NULL && !is_other_schema(scan->schema))
        for (size_t i = 0; i < sql->table_count && rc == KILN_OK; i++)
            rc = sql_orphans_list(sql->tables[i], scan->rows);
    return rc == KILN_OK ? pragma_ask(scan, sql->sqlite, scan->schema) : rc;
}

/* In a program's own connection these numbers stay those of its own database. */
static kiln_status
number_fill(struct sql_scan *scan)
{
    kiln_datum number = sql_integer_datum(0);

    if (!scan->sql->owns_sqlite)
        return pragma_ask(scan, scan->sql->sqlite, NULL);
    kiln_status rc = sql_number_get(scan->sql, "pragma", pragma_of(scan), &number.integer, NULL);
    return rc == KILN_OK ? sql_rows_add(scan->sql, scan->rows, &number, 1) : rc;
}

/* Over partitions, the session's dictionary is only a copy. */
static kiln_status
version_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    uint64_t version = 0;
    kiln_status rc;

    if (!sql->owns_sqlite)
        return pragma_ask(scan, sql->sqlite, NULL);
    if (sql->remote != NULL)
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "PRAGMA schema_version does not apply to a partitioned database");
    SQL_KILN(sql, kiln_dictionary_version(sql->txn, &version));
    kiln_datum number = sql_integer_datum((int64_t)version);
    rc = sql_rows_add(sql, scan->rows, &number, 1);
out:
    return rc;
}

static kiln_status
dialect_fill(struct sql_scan *scan)
{
    kiln_datum value = sql_integer_datum(scan->sql->settings.sqlite_defaults);

    return sql_rows_add(scan->sql, scan->rows, &value, 1);
}

/* A property of the database that a pragma cannot change.  As in SQLite, trying is no error. */
static kiln_status
property_fill(struct sql_scan *scan)
{
    static const char *const texts[][2] = {
        {"journal_mode", "wal"}, {"locking_mode", "normal"}, {"encoding", "UTF-8"}};
    kiln_sql *sql = scan->sql;
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_status rc = KILN_OK;

    if (!sql->owns_sqlite || is_other_schema(scan->schema) || is_other_schema(scan->argument)) {
        const char *schema = scan->schema != NULL ? scan->schema : scan->argument;
        scan->argument = NULL; /* these functions take only a schema */
        return pragma_ask(scan, sql->sqlite, schema);
    }
    if (strcmp(pragma_of(scan), "page_size") == 0)
        SQL_KILN(sql, kiln_stat_get(sql->db, &stat));
    kiln_datum value = sql_integer_datum(stat.page_bytes); /* auto_vacuum is 0 */
    for (size_t i = 0; i < sizeof(texts) / sizeof(*texts); i++)
        if (strcmp(pragma_of(scan), texts[i][0]) == 0)
            value = sql_text_datum(texts[i][1]);
    rc = sql_rows_add(sql, scan->rows, &value, 1);
out:
    return rc;
}

/* The row is SQLite's for a log that has been emptied. */
static kiln_status
checkpoint_fill(struct sql_scan *scan)
{
    const kiln_datum row[] = {sql_integer_datum(0), sql_integer_datum(0), sql_integer_datum(0)};
    kiln_sql *sql = scan->sql;

    if (!sql->owns_sqlite || (sql->options.flags & KILN_SQL_UNTRUSTED) != 0)
        return sql_fail(sql, KILN_INVALID, "PRAGMA wal_checkpoint is not allowed in %s",
                        sql->owns_sqlite ? "untrusted SQL" : "the extension");
    kiln_status rc = kiln_checkpoint(sql->db);
    return rc == KILN_OK || rc == KILN_READONLY ? sql_rows_add(sql, scan->rows, row, 3)
                                                : sql_kiln(sql, rc);
}

#define TABLE_INFO "cid, name, type, \"notnull\", dflt_value, pk"

const struct sql_listing sql_pragma_listings[] = {
    {PREFIX "table_info", TABLE_INFO, 6, true, columns_fill, NULL},
    {PREFIX "table_xinfo", TABLE_INFO ", hidden", 7, true, columns_fill, NULL},
    {PREFIX "index_list", "seq, name, \"unique\", origin, partial", 5, true, indexes_fill, NULL},
    {PREFIX "index_info", "seqno, cid, name", 3, true, index_fill, NULL},
    {PREFIX "index_xinfo", "seqno, cid, name, desc, coll, key", 6, true, index_fill, NULL},
    {PREFIX "foreign_key_list", "id, seq, \"table\", \"from\", \"to\", on_update, on_delete, match",
     8, true, foreign_keys_fill, NULL},
    {PREFIX "foreign_key_check", "\"table\", rowid, parent, fkid", 4, true, orphans_fill, NULL},
    {PREFIX "table_list", "schema, name, type, ncol, wr, strict, arg HIDDEN", 6, false, tables_fill,
     NULL},
    {PREFIX "user_version", "user_version", 1, false, number_fill, NULL},
    {PREFIX "application_id", "application_id", 1, false, number_fill, NULL},
    {PREFIX "schema_version", "schema_version", 1, false, version_fill, NULL},
    {PREFIX "sqlite_defaults", "sqlite_defaults", 1, false, dialect_fill, NULL},
    {PREFIX "flexible_types", "flexible_types", 1, false, dialect_fill, NULL},
    {"kiln$pages", "page_count, freelist_count", 2, false, sql_pages_fill, NULL},
    {"kiln$findings", "finding", 1, false, sql_findings_fill, NULL},
    {PREFIX "journal_mode", "journal_mode", 1, true, property_fill, NULL},
    {PREFIX "locking_mode", "locking_mode", 1, true, property_fill, NULL},
    {PREFIX "encoding", "encoding", 1, true, property_fill, NULL},
    {PREFIX "page_size", "page_size", 1, true, property_fill, NULL},
    {PREFIX "auto_vacuum", "auto_vacuum", 1, true, property_fill, NULL},
    {PREFIX "wal_checkpoint", "busy, log, checkpointed", 3, true, checkpoint_fill, NULL},
    {0},
};

/* ---- statements ------------------------------------------------------------------------------ */

struct pragma {
    kiln_sql *sql;
    char schema[SQL_NAME_BYTES], name[SQL_NAME_BYTES], value[SQL_NAME_BYTES];
    bool has_value, well_formed;
};

static struct pragma
pragma_of_head(kiln_sql *sql, const struct sql_head *head)
{
    struct pragma pragma = {.sql = sql, .has_value = head->has_value};

    (void)sql_token_name(head->schema, pragma.schema);
    pragma.well_formed = sql_token_name(head->name, pragma.name) && head->is_whole;
    sql_pragma_value(head, pragma.value);
    return pragma;
}

static bool
is_named(const struct pragma *pragma, const char *name)
{
    return sqlite3_stricmp(pragma->name, name) == 0;
}

static bool
is_about_kiln(const struct pragma *pragma)
{
    return pragma->schema[0] == '\0' || !is_other_schema(pragma->schema);
}

static bool
is_dialect(const struct pragma *pragma)
{
    return is_named(pragma, "sqlite_defaults") || is_named(pragma, "flexible_types");
}

static bool
is_stored(const struct pragma *pragma)
{
    return is_about_kiln(pragma) &&
           (is_named(pragma, "user_version") || is_named(pragma, "application_id"));
}

bool
sql_pragma_writes(const struct sql_head *head)
{
    if (head->verb != HEAD_PRAGMA || !head->has_value)
        return false;
    const struct pragma pragma = pragma_of_head(NULL, head);

    return is_stored(&pragma);
}

static const struct sql_listing *
listing_of(const struct pragma *pragma)
{
    char name[SQL_NAME_BYTES + sizeof(PREFIX)];

    return sql_listing_find(sqlite3_snprintf(sizeof(name), name, PREFIX "%s", pragma->name));
}

static kiln_status
effect_check(kiln_sql *sql, const struct pragma *pragma)
{
    if (sql_cipher_pragma_check(sql, pragma->name) != KILN_OK)
        return sql->status;
    return is_about_kiln(pragma) ? sql_allowed_pragma(sql, pragma->name) : KILN_OK;
}

/* Does kiln's listing answer it, and not SQLite? */
static bool
is_listed(const struct pragma *pragma, const struct sql_listing *listing)
{
    return listing != NULL && (is_about_kiln(pragma) ||
                               (listing->fill != number_fill && listing->fill != property_fill &&
                                listing->fill != checkpoint_fill && listing->fill != version_fill));
}

/* Must sql_pragma_set run it?  Of the properties, only the modes report their value when set. */
static bool
is_setting(const struct pragma *pragma, const struct sql_listing *listing)
{
    if (!pragma->has_value)
        return false;
    if (is_listed(pragma, listing) && listing->fill == property_fill)
        return !is_named(pragma, "journal_mode") && !is_named(pragma, "locking_mode");
    return is_stored(pragma) || is_named(pragma, "foreign_keys") || is_dialect(pragma) ||
           (is_about_kiln(pragma) && is_named(pragma, "synchronous"));
}

kiln_status
sql_pragma_route(kiln_sql *sql, const struct sql_head *head, char **text_inout, bool *sets_out)
{
    *sets_out = sql_vacuum_is(head);
    if (head->verb == HEAD_VACUUM)
        return sql_vacuum_check(sql, head);
    if (head->verb == HEAD_ANALYZE && (sql->options.flags & KILN_SQL_UNTRUSTED) != 0) {
        sqlite3_free(*text_inout); /* kiln keeps no statistics, and there is no other table */
        return sql_copy(sql, "PRAGMA writable_schema = OFF", text_inout);
    }
    if (head->verb != HEAD_PRAGMA)
        return head->verb == HEAD_ATTACH ? sql_attach_key_check(sql, *text_inout) : KILN_OK;
    const struct pragma pragma = pragma_of_head(sql, head);

    if (sql_has_file_defaults(sql) && pragma.well_formed && is_about_kiln(&pragma) &&
        sql_file_pragma_query(pragma.name) != NULL) {
        sqlite3_free(*text_inout);
        return sql_copy(sql, sql_file_pragma_query(pragma.name), text_inout);
    }
    const struct sql_listing *listing = listing_of(&pragma);
    if (listing != NULL && !pragma.well_formed)
        return sql_fail(sql, KILN_INVALID, "PRAGMA %s: syntax error", pragma.name);
    if (pragma.has_value && is_listed(&pragma, listing) && listing->fill == version_fill)
        return sql_fail(sql, KILN_INVALID, "PRAGMA schema_version cannot be set");
    *sets_out = is_setting(&pragma, listing);
    if (pragma.has_value && is_named(&pragma, "busy_timeout") &&
        (sql->options.flags & KILN_SQL_UNTRUSTED) == 0)
        sql->options.wait_ms =
            sql_pragma_integer(pragma.value) > 0 ? (uint32_t)sql_pragma_integer(pragma.value) : 0;
    if (*sets_out || !is_listed(&pragma, listing))
        return effect_check(sql, &pragma);
    sqlite3_str *query = sqlite3_str_new(NULL);
    sqlite3_str_appendf(query, "SELECT * FROM %s WHERE 1", listing->name);
    if (pragma.has_value && listing->fill != property_fill)
        sqlite3_str_appendf(query, " AND arg = %Q", pragma.value);
    if (pragma.schema[0] != '\0' && listing->fill != number_fill && listing->fill != dialect_fill &&
        listing->fill != version_fill)
        sqlite3_str_appendf(query, " AND schema = %Q", pragma.schema);
    sqlite3_free(*text_inout);
    *text_inout = sqlite3_str_finish(query);
    return *text_inout != NULL ? KILN_OK : sql_no_memory(sql);
}

static kiln_status
number_store(void *context)
{
    const struct pragma *pragma = context;
    int64_t number = sql_pragma_integer(pragma->value);

    return sql_number_put(pragma->sql, "pragma", pragma->name, &number);
}

/* SQLite compiles all statements again when its rule for double quotes changes. */
static kiln_status
dialect_set(const struct pragma *pragma)
{
    static const char *const words[] = {"0", "1", "off", "on", "no", "yes", "false", "true"};
    kiln_sql *sql = pragma->sql;

    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++) {
        if (sqlite3_stricmp(pragma->value, words[i]) != 0)
            continue;
        sql->settings.sqlite_defaults = i % 2 != 0;
        if (sql->owns_sqlite)
            sqlite3_db_config(sql->sqlite, SQLITE_DBCONFIG_DQS_DML,
                              (int)sql->settings.sqlite_defaults, NULL);
        sql_references_choose(sql, sql->settings.foreign_keys);
        return KILN_OK;
    }
    return sql_fail(sql, KILN_INVALID, "PRAGMA %s is ON or OFF, not %s", pragma->name,
                    pragma->value);
}

bool
sql_has_file_defaults(const kiln_sql *sql)
{
    return sql->settings.sqlite_defaults && (sql->options.flags & KILN_SQL_UNTRUSTED) == 0 &&
           sql->remote == NULL;
}

/* FULL and EXTRA make commits durable.  A lower level takes effect only with sqlite_defaults. */
static kiln_status
synchronous_set(kiln_sql *sql, const char *text)
{
    enum { FULL = 2 };
    kiln_status rc = sql_run(sql, sql->sqlite, text);

    if (rc == KILN_OK) {
        const int level = sql_ask(sql, "PRAGMA synchronous");

        sql->settings.syncing = level >= FULL ? SQL_SYNCS_FULLY : SQL_SYNCS_AS_OPENED;
        if (sql_has_file_defaults(sql) && level >= 0 && level < FULL)
            sql->settings.syncing = SQL_SYNCS_RARELY;
    }
    return rc;
}

kiln_status
sql_references_switch(kiln_sql *sql, const char *statement)
{
    const struct sql_head head = sql_head_of(statement);
    kiln_status rc;

    if (sqlite3_get_autocommit(sql->sqlite) || !head.has_value ||
        !sql_token_names(head.name, "foreign_keys"))
        return KILN_OK;
    const struct pragma pragma = pragma_of_head(sql, &head);
    const bool enforces = sql_pragma_is_on(pragma.value);

    SQL_TRY(sql_deferred_check(sql));
    sql_references_choose(sql, enforces ? SQL_REFERENCES_ON : SQL_REFERENCES_OFF);
out:
    return rc;
}

/* SQLite ignores PRAGMA foreign_keys inside BEGIN.  The BEGIN of kiln_sql_use is not the user's. */
kiln_status
sql_pragma_set(kiln_sql *sql, const struct sql_head *head)
{
    struct pragma pragma = pragma_of_head(sql, head);
    const char *text = head->first.text;
    kiln_status rc;

    if (head->verb == HEAD_VACUUM)
        return sql_vacuum(sql);
    if (is_stored(&pragma))
        return sql_atomically(sql, number_store, &pragma);
    if (is_dialect(&pragma))
        return dialect_set(&pragma);
    if (is_named(&pragma, "synchronous"))
        return synchronous_set(sql, text);
    if (is_named(&pragma, "auto_vacuum"))
        sql->settings.omits_free_pages =
            sql_pragma_integer(pragma.value) == 1 || sqlite3_stricmp(pragma.value, "FULL") == 0;
    if (!is_named(&pragma, "foreign_keys")) /* a property */
        return KILN_OK;
    if (sql_is_external(sql) && sql->savepoint_count == 0)
        SQL_TRY(sql_run(sql, sql->sqlite, "COMMIT"));
    if (sqlite3_get_autocommit(sql->sqlite)) {
        int enforces = 0;

        SQL_TRY(sql_run(sql, sql->sqlite, text));
        sqlite3_db_config(sql->sqlite, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &enforces);
        sql_references_choose(sql, enforces ? SQL_REFERENCES_ON : SQL_REFERENCES_OFF);
    }
    rc = sql_external_begin(sql);
out:
    return rc;
}
