/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_base.c -- see sql_base.h. */
#include "sql/sql_write_internal.h"

kiln_status
sql_base_refuse(kiln_sql *sql)
{
    return sql_fail(sql, KILN_UNSUPPORTED, "the statement needs the writer lock");
}

/* Copying a record would add the container's defaults to it. */
kiln_status
sql_base_table_check(const struct sql_table *table)
{
    kiln_container_info info = {.size = sizeof(info)};

    if (sql_base_of(table->sql) == NULL ||
        (kiln_container_describe(table->sql->txn, table->container, &info) == KILN_OK &&
         (info.flags & KILN_CONTAINER_DEFAULTS) == 0))
        return KILN_OK;
    return sql_base_refuse(table->sql);
}

kiln_status
sql_base_read(kiln_sql *base, kiln_txn **txn_out)
{
    kiln_status rc = sql_join(base);

    SQL_REQUIRE(base, !sqlite3_get_autocommit(base->sqlite) && !sql_has_own_writer(base) &&
                          base->cursor_count == 0);
    sql_pin(base, false);
    sql_idle(base);
    if (rc == KILN_OK)
        rc = sql_read(base);
    sql_pin(base, rc == KILN_OK);
    if (rc == KILN_OK)
        rc = sql_read_note(base, 0);
    *txn_out = base->txn;
    return rc == KILN_OK ? sql_refresh(base) : rc;
}

kiln_status
sql_base_lock(kiln_sql *base, kiln_txn **txn_out)
{
    sql_pin(base, false);
    kiln_status rc = sql_writer_join(base);
    sql_pin(base, true);
    *txn_out = base->txn;
    return rc;
}

/* A reader of the change feed must get the deletion of a moved row first. */
kiln_status
sql_base_changed(const struct sql_table *table, uint64_t previous, uint64_t id,
                 const kiln_record *record)
{
    const struct sql_remote *remote = table->sql->remote;
    kiln_status rc = KILN_OK;

    if (remote->base != NULL && previous != 0 && previous != id)
        rc = remote->changed(remote->context, table->container, previous, NULL, true);
    if (remote->base != NULL && id != 0 && rc == KILN_OK)
        rc = remote->changed(remote->context, table->container, id, record, previous == id);
    return rc;
}

kiln_status
sql_base_store(kiln_sql *workspace, kiln_container container, uint64_t id,
               const kiln_record *record, bool existed)
{
    kiln_sql *base = workspace->remote->base;
    struct sql_table *own = sql_table_of_container(workspace, container);
    struct sql_table *table = sql_table_of_container(base, container);
    int64_t sequence;
    kiln_status rc;

    SQL_REQUIRE(base, sql_has_own_writer(base) && own != NULL && table != NULL &&
                          (existed || record != NULL));
    SQL_TRY(sql_before_write(base));
    base->epoch++;
    const bool was_exempt = kiln_txn_exempt(base->txn, true);
    rc = record == NULL ? kiln_record_delete(base->txn, container, id)
         : existed      ? kiln_record_update(base->txn, container, id, record)
                        : kiln_record_add(base->txn, container, record, &id);
    (void)kiln_txn_exempt(base->txn, was_exempt);
    SQL_KILN(base, rc);
    SQL_TRY(sql_table_load(table));
    if (table->autoincrement) {
        SQL_KILN(base, sql_number_get(workspace, "sequence", own->name, &sequence, NULL));
        rc = sql_sequence_raise(table, sequence);
    }
out:
    return rc;
}

kiln_sql_options
sql_base_options(const kiln_sql *base)
{
    return base->options;
}

void
sql_tables_named(const kiln_sql *sql, const char *text,
                 void (*visit)(void *context, kiln_container container), void *context)
{
    char name[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!sql_token_name(at, name))
            continue;
        const struct sql_table *table = sql_table_find(sql, name);
        if (table != NULL)
            visit(context, table->container);
        else if (sqlite3_strnicmp(name, "kiln", 4) == 0 ||
                 sqlite3_strnicmp(name, "pragma_", 7) == 0 ||
                 sqlite3_stricmp(name, "sqlite_sequence") == 0 ||
                 (sql_has_seen(sql, SQL_SEEN_VIEW) && sql_object_find(sql, SQL_VIEW, name) != NULL))
            visit(context, 0);
    }
}

void
sql_keys_watch(kiln_sql *sql, sql_key_chooser *choose, void *context)
{
    sql->key_choose = choose;
    sql->key_context = context;
}

/* ---- random values --------------------------------------------------------------------------- */

static thread_local sql_draw_watcher *draw_watch;
static thread_local void *draw_context;

void
sql_draws_watch(sql_draw_watcher *watch, void *context)
{
    draw_watch = watch;
    draw_context = context;
}

void
sql_drawn(void *bytes, size_t size)
{
    if (draw_watch != NULL)
        draw_watch(draw_context, bytes, size);
}

/* As in SQLite, the result has an abs(). */
static void
random_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    int64_t number;

    (void)argc, (void)argv;
    sqlite3_randomness(sizeof(number), &number);
    sql_drawn(&number, sizeof(number));
    sqlite3_result_int64(context, number != INT64_MIN ? number : 0);
}

static void
randomblob_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const int64_t asked = sqlite3_value_int64(argv[argc - 1]), size = asked > 0 ? asked : 1;
    void *bytes;

    if (size > sqlite3_limit(sqlite3_context_db_handle(context), SQLITE_LIMIT_LENGTH, -1)) {
        sqlite3_result_error_toobig(context);
    } else if ((bytes = sqlite3_malloc((int)size)) == NULL) {
        sqlite3_result_error_nomem(context);
    } else {
        sqlite3_randomness((int)size, bytes);
        sql_drawn(bytes, (size_t)size);
        sqlite3_result_blob(context, bytes, (int)size, sqlite3_free);
    }
}

bool
sql_draws_register(sqlite3 *sqlite)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;

    return !sqlite3_create_function(sqlite, "random", 0, flags, NULL, random_function, NULL,
                                    NULL) &&
           !sqlite3_create_function(sqlite, "randomblob", 1, flags, NULL, randomblob_function, NULL,
                                    NULL);
}
