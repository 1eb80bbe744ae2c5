/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_connection.c -- joins a kiln database to a SQLite connection. */
#include <stdio.h>
#include <unistd.h>

#include "sql/api/sql_connection.h"
#include "sql/django/sql_django.h"
#include "sql/read/sql_forms.h"
#include "sql/read/sql_rank.h"
#include "sql/read/sql_shown_times.h"
#include "sql/read/sql_unconverted.h"
#include "sql/resolve/sql_origin.h"
#include "sql/schema/sql_ddl.h"
#include "sql/sql_pooled.h"
#include "sql/sql_write_internal.h"
#include "sql/syntax/sql_tree.h"

enum { SQLITE_VERSION_MIN = 3038000, MEMORY_BYTES_MIN = 1 << 20 };

static thread_local char open_message[SQL_MESSAGE_BYTES];

kiln_status
sql_open_fail(kiln_status status, const char *message)
{
    (void)snprintf(open_message, sizeof(open_message), "%s", message);
    return status;
}

const char *
sql_open_message(void)
{
    return open_message;
}

static void
session_free(kiln_sql *sql)
{
    if (!sql_is_external(sql))
        kiln_txn_abort(sql->txn);
    if (sql->db_release != NULL)
        sql->db_release(sql->db);
    sql_tree_forget(sql);
    sql_writing_free(sql);
    sql_objects_free(sql);
    sql_views_free(sql);
    kiln_record_free(sql->record);
    kiln_record_free(sql->part);
    kiln_record_free(sql->row);
    sqlite3_free(sql->found.items);
    sqlite3_free(sql->functions.list);
    sqlite3_free(sql->marks);
    sqlite3_free(sql->reads);
    sqlite3_free(sql->savepoints);
    sqlite3_free(sql->spare_cursor);
    sqlite3_free((void *)sql->tables);
    sqlite3_free((void *)sql->tables_by_container);
    kiln_dictionary_release(sql->dictionary);
    sqlite3_close(sql->checker);
    sqlite3_free(sql);
}

/* ---- SQL functions --------------------------------------------------------------------------- */

/* kiln_ddl only tells its caller where the schema can be changed. */
static void
ddl_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);

    (void)argc;
    (void)argv;
    sql_function_end(context, sql, sql_fail(sql, KILN_READONLY, SQL_ONLY_READS));
}

static void
refresh_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    kiln_status rc;

    (void)argc;
    (void)argv;
    if (sql->depth > 0 || sql_is_writing(sql))
        SQL_TRY(sql_fail(sql, KILN_INVALID, "kiln_refresh() cannot be called during a write"));
    SQL_KILN(sql, kiln_refresh(sql->db));
    SQL_TRY(sql_refresh(sql));
    for (size_t i = 0; i < sql->table_count; i++)
        sql_table_outdate(sql->tables[i]);
    sql->stamp_known = false;
    SQL_TRY(sql_refresh(sql));
    sqlite3_result_int64(context, (int64_t)sql->table_count);
out:
    sql_idle(sql);
    sql_function_end(context, sql, rc);
}

/* ---- attaching ------------------------------------------------------------------------------- */

const struct sql_upcalls sql_upcalls = {
    .table_module = &sql_table_module,
    .vtab_update = sql_vtab_update,
#ifndef KILN_SQL_EXTENSION
    .django_register = sql_django_register,
#endif
    .listing_find = sql_listing_find,
    .plans_free = sql_plans_free,
    .entries_free = sql_entries_free,
    .rules_drop = sql_rules_drop,
    .views_note = sql_views_note,
    .views_note_object = sql_views_note_object,
    .views_install = sql_views_install,
    .views_differ = sql_views_differ,
    .text_hazards = sql_text_hazards,
    .far_times_notice = sql_far_times_notice,
    .writing_begin = sql_writing_begin,
    .is_writing = sql_is_writing,
    .joins_free = sql_joins_free,
    .doubts_settle = sql_doubts_settle,
    .doubts_forget = sql_doubts_forget,
    .session_free = session_free,
};

static kiln_status
options_read(const kiln_sql_options *given, kiln_sql_options *options_out)
{
    *options_out = (kiln_sql_options)KILN_SQL_OPTIONS_INIT;
    if (given == NULL)
        return KILN_OK;
    if (given->size < sizeof(*given) || given->size > 4096)
        return sql_open_fail(KILN_INVALID, "kiln_sql_options.size is not set");
    for (size_t i = sizeof(*given); i < given->size; i++)
        if (((const char *)given)[i] != 0)
            return sql_open_fail(KILN_INVALID, "kiln_sql_options has members of a later version");
    if ((given->flags & ~(uint32_t)(KILN_SQL_READONLY | KILN_SQL_UNTRUSTED | KILN_SQL_SQLITE_TYPES |
                                    KILN_SQL_STALE | SQL_POOLED | SQL_SOLE_WRITER)) != 0 ||
        (unsigned)given->durability > KILN_LAZY)
        return sql_open_fail(KILN_INVALID, "kiln_sql_options has an unknown flag or durability");
    if (given->memory_bytes_max != 0 && given->memory_bytes_max < MEMORY_BYTES_MIN)
        return sql_open_fail(KILN_INVALID, "memory_bytes_max must be 0, or at least 1 MiB");
    *options_out = *given;
    return KILN_OK;
}

static int
commit_note(void *session)
{
    kiln_sql *sql = session;

    if (sql->views_state == SQL_VIEWS_UNCOMMITTED)
        sql->views_state = SQL_VIEWS_UNCHECKED;
    return 0;
}

static kiln_status
register_all(kiln_sql *sql)
{
    static const char *harmless[] = {"json_each", "json_tree", NULL};
    kiln_status rc;

    if (sql->owns_sqlite && (sql->options.flags & KILN_SQL_UNTRUSTED) != 0)
        sqlite3_drop_modules(sql->sqlite, harmless);
    if (sql->owns_sqlite)
        sqlite3_commit_hook(sql->sqlite, commit_note, sql);
    SQL_KILN(sql, kiln_record_new(&sql->record));
    SQL_KILN(sql, kiln_record_new(&sql->part));
    SQL_KILN(sql, kiln_record_new(&sql->row));
    SQL_TRY(sql_sqlite(sql, sql->sqlite,
                       sqlite3_create_collation(sql->sqlite, SQL_TIME_COLLATION, SQLITE_UTF8, NULL,
                                                sql_time_collate)));
    SQL_TRY(sql_sqlite(sql, sql->sqlite,
                       sqlite3_create_collation(sql->sqlite, SQL_DRAWN_COLLATION, SQLITE_UTF8, NULL,
                                                sql_bytes_collate)));
    SQL_TRY(sql_sqlite(sql, sql->sqlite,
                       sqlite3_create_collation(sql->sqlite, SQL_WIDENED_COLLATION, SQLITE_UTF8,
                                                NULL, sql_bytes_collate)));
    sql_collations_offer(sql->sqlite, SQL_COLLATIONS_SESSION);
    SQL_TRY(sql_listings_register(sql));
    if (sql->owns_sqlite)
        SQL_TRY(sql_writing_register(sql));
    SQL_TRY(sql_expiry_register(sql));
    SQL_TRY(sql_module_register(sql, "kiln_each", &sql_each_module));
    SQL_TRY(sql_module_register(sql, SQL_SEARCH_NAME, &sql_search_module));
    SQL_TRY(sql_function_register(sql, "kiln_refresh", 0, SQLITE_DIRECTONLY, refresh_function));
    SQL_TRY(
        sql_function_register(sql, SQL_STORED_FUNCTION, 4, SQL_STORED_FLAGS, sql_stored_function));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sql_forms_register(sql->sqlite)));
    SQL_TRY(sql_tags_register(sql));
    if (!sql->owns_sqlite)
        SQL_TRY(sql_function_register(sql, "kiln_ddl", 1, SQLITE_DIRECTONLY, ddl_function));
out:
    return rc;
}

/* SQLite notices a fork only when it opens a file, and these connections open none. */
void
sql_random_reseed(void)
{
    static _Atomic pid_t seeded;
    pid_t process = getpid();

    if (atomic_load(&seeded) == process)
        return;
    sqlite3_randomness(0, NULL);
    atomic_store(&seeded, process);
}

kiln_status
sql_connect(sqlite3 *sqlite, bool owned, kiln_db *db, const kiln_sql_options *options,
            kiln_sql **sql_out)
{
    kiln_sql *sql;
    kiln_status rc;

    *sql_out = NULL;
    if (sqlite3_libversion_number() < SQLITE_VERSION_MIN)
        return sql_open_fail(KILN_UNSUPPORTED, "kiln needs SQLite 3.38 or later");
    if (owned && !sql_clock_install(sqlite))
        return sql_open_fail(KILN_UNSUPPORTED, "cannot open: the process uses too many SQLite "
                                               "VFSs that have a clock of their own");
    sql_random_reseed();
    sql = sql_alloc(sizeof(*sql));
    if (sql == NULL)
        return sql_open_fail(KILN_NOMEM, "out of memory");
    sql->upcalls = &sql_upcalls;
    sql->sqlite = sqlite;
    sql->owns_sqlite = owned;
    sql->db = db;
    sql->references = 1;
    sql->epoch = 1;
    rc = options_read(options, &sql->options);
    if (rc == KILN_OK) {
        if (!owned && kiln_db_is_encrypted(db))
            rc = sql_temp_store_set(sql);
        if (rc == KILN_OK)
            rc = register_all(sql);
        *sql_out = sql->references > 1 ? sql : NULL;
        if (rc == KILN_OK && !owned)
            rc = sql_refresh(sql);
        sql_idle(sql);
        if (rc != KILN_OK)
            (void)sql_open_fail(rc, sql->message);
    }
    sql_release(sql);
    return rc;
}
