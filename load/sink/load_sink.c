/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/load_sink.c -- see load_sink.h.  It stores records in the loader's own transaction. */
#include "internal/kiln_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "load/base/load_interrupt.h"
#include "load/sink/sink_internal.h"

/* ---- tables ---------------------------------------------------------------------------------- */

static ftk_status
checked(const struct load_sink *sink, kiln_status status)
{
    if (status == KILN_OK || sink->sql == NULL)
        return status;
    return FTK_FAIL(status, "%s", sink->sql_calls->error(sink->sql));
}

ftk_status
sink__table_open(struct load_sink *sink)
{
    ftk_status rc = FTK_OK;

    if (sink->table != NULL)
        return rc;
    if (sink->sql == NULL) {
        sink->owns_sql = true;
        sink->sql_calls = kiln_sql_load_calls();
        FTK_TRY(checked(sink, kiln_sql_open(sink->db, &sink->sql_options, &sink->sql)));
        if (sink->cluster != NULL) /* a mirror has no parent rows */
            FTK_TRY(checked(sink, kiln_sql_exec(sink->sql, "PRAGMA foreign_keys = OFF")));
        else if (sink->sql_settings != NULL)
            FTK_TRY(checked(sink, kiln_sql_exec(sink->sql, sink->sql_settings)));
    }
    if (sink->owns_sql)
        FTK_TRY(checked(sink, sink->sql_calls->use(sink->sql, sink->txn)));
    sink->given_fits = sink->target.fits - 1;
    FTK_TRY(
        checked(sink, sink->sql_calls->open(sink->sql, sink->name, sink->runner, &sink->table)));
    sink->needs = sink->sql_calls->needs(sink->table);
    if (sink->refusals != NULL)
        sink->sql_calls->isolate(sink->table);
out:
    return rc;
}

/* It checks the deferred foreign keys. */
ftk_status
sink__table_close(struct load_sink *sink)
{
    if (sink->table == NULL)
        return FTK_OK;
    sink->sql_calls->close(sink->table);
    sink->table = NULL;
    return checked(sink, sink->sql_calls->use(sink->sql, NULL));
}

static const char *
declared_of(void *context, kiln_field field)
{
    const struct load_sink *sink = context;

    return sink->sql_calls->declared(sink->table, field);
}

static void
given_update(struct load_sink *sink)
{
    const struct load_target *target = &sink->target;

    if (sink->given_fits != target->fits)
        sink->sql_calls->given(sink->table, (const void *)target->given.bytes,
                               target->given.size / sizeof(kiln_field), target->is_lenient);
    sink->given_fits = target->fits;
}

static ftk_status
row_store(struct load_sink *sink, const kiln_record *record, uint64_t *id_inout, bool replaces)
{
    given_update(sink);
    return checked(sink, sink->sql_calls->row(sink->table, record, id_inout, replaces));
}

ftk_status
sink__row_build(struct load_sink *sink, const kiln_record *record, uint64_t id,
                const kiln_record **row_out)
{
    given_update(sink);
    return checked(sink, sink->sql_calls->build(sink->table, record, id, row_out));
}

/* ---- transactions ---------------------------------------------------------------------------- */

static ftk_status
mirror_begin(void *context, kiln_db **db_out, kiln_txn **txn_out)
{
    (void)context;
    return kiln_txn_begin(*db_out, KILN_WRITE, txn_out);
}

static ftk_status
mirror_commit(void *context, uint64_t count)
{
    struct load_sink *sink = context;
    ftk_status rc = load_interrupt_status();

    (void)count;
    if (rc == FTK_OK && kiln_container_find(sink->txn, sink->name, &(kiln_container){0}) == KILN_OK)
        rc = sink__cluster_send(
            sink->cluster); /* marks wait until the loader has defined the container */
    if (rc == FTK_OK)
        return kiln_txn_commit(sink->txn);
    kiln_txn_abort(sink->txn);
    return rc;
}

static void
mirror_abort(void *context)
{
    kiln_txn_abort(((struct load_sink *)context)->txn);
}

ftk_status
sink__mirror_open(struct load_sink *sink)
{
    ftk_status rc;

    sink->host = (struct load_host){mirror_begin, mirror_commit, mirror_abort, sink};
    rc = client_mirror_open(NULL, false, 0, &sink->db);
    return rc == FTK_OK ? load_sink_begin(sink) : rc;
}

ftk_status
sink__mirror_filled(struct load_sink *sink)
{
    kiln_txn *txn = sink->txn;

    sink->txn = NULL;
    return kiln_txn_commit(txn);
}

ftk_status
load_sink_begin(struct load_sink *sink)
{
    const ftk_status rc = sink->host.begin(sink->host.context, &sink->db, &sink->txn);

    return rc == FTK_OK && sink->target.is_table ? sink__table_open(sink) : rc;
}

ftk_status
load_sink_commit(struct load_sink *sink, uint64_t count)
{
    ftk_status rc = sink__table_close(sink);

    if (rc != FTK_OK)
        return rc;
    rc = sink->host.commit(sink->host.context, count);
    sink->should_commit = false;
    sink->txn = NULL;
    return rc;
}

void
load_sink_abort(struct load_sink *sink)
{
    const struct ftk_error error = *ftk_error_last();

    (void)sink__table_close(sink);
    if (sink->txn != NULL)
        sink->host.abort(sink->host.context);
    sink->txn = NULL;
    ftk_error_set(&error);
}

void
load_sink_release(struct load_sink *sink)
{
    load_sink_abort(sink);
    if (sink->owns_sql)
        kiln_sql_close(sink->sql);
    sink->sql = NULL;
    sink->owns_sql = false;
    load_target_release(&sink->target);
    ftk_buffer_release(&sink->retyped);
    if (sink->cluster == NULL)
        return;
    sink__cluster_close(sink->cluster);
    if (sink->db != NULL)
        (void)kiln_close(sink->db); /* it is discarded */
    sink->cluster = NULL;
    sink->db = NULL;
}

/* ---- records --------------------------------------------------------------------------------- */

static int
unique_note(void *context, const kiln_index_info *index)
{
    struct load_sink *sink = context;

    if (index->container == 0 || index->container == sink->target.container)
        sink->defers_unique |= (index->flags & KILN_UNIQUE) != 0;
    return 0;
}

ftk_status
load_sink_start(struct load_sink *sink, bool creates)
{
    struct load_target *target = &sink->target;
    uint64_t count = sink->count;
    kiln_slice declaration;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY((creates ? kiln_container_define : kiln_container_find)(sink->txn, sink->name,
                                                                    &target->container));
    if (sink->cluster == NULL)
        FTK_TRY(kiln_container_count(sink->txn, target->container, &count));
    target->creates = creates;
    target->is_empty = count == 0;
    target->is_partitioned = sink->stores_early;
    target->context = sink;
    target->is_filled = sink->cluster != NULL ? sink__is_filled : NULL;
    if ((rc = kiln_coll_open(sink->txn, SINK_DECLARATIONS, 0, &coll)) == FTK_OK)
        rc = kiln_get(sink->txn, coll, sink->name, strlen(sink->name), &declaration);
    if (rc != FTK_NOTFOUND) {
        FTK_TRY(rc);
        target->is_table = true;
        target->declared = declared_of;
        FTK_TRY(sink__table_open(sink));
    }
    if (sink->cluster != NULL)
        rc = sink__cluster_start(sink->cluster);
    else if (!target->is_table)
        rc = kiln_index_each(sink->txn, unique_note, sink);
out:
    return rc;
}

ftk_status
sink__store_here(struct load_sink *sink, const kiln_record *record, uint64_t id, bool replaces)
{
    const kiln_container container = sink->target.container;
    ftk_status rc;

    if (FTK_UNLIKELY(sink->checks_unique)) {
        rc = kiln_record_check_unique(sink->txn, container, replaces ? id : 0, record,
                                      &(uint64_t){0});
        if (rc != FTK_OK)
            return rc;
    }
    if (sink->table != NULL)
        rc = row_store(sink, record, &id, replaces);
    else if (id == 0 || !replaces)
        rc = kiln_record_add(sink->txn, container, record, &id);
    else
        rc = kiln_record_upsert(sink->txn, container, id, record, NULL);
    return rc;
}

ftk_status
load_sink_store(struct load_sink *sink, const kiln_record *record, uint64_t id, bool replaces)
{
    sink->target.is_empty = false;
    return sink->cluster != NULL ? sink__cluster_store(sink->cluster, record, id, replaces)
                                 : sink__store_here(sink, record, id, replaces);
}

bool
load_sink_can_pass(const struct load_sink *sink)
{
    return !load_sink_has_failed(sink) && (sink->cluster == NULL || sink->stores_early);
}

ftk_status
load_sink_pass(struct load_sink *sink)
{
    return sink->cluster != NULL ? sink__cluster_pass(sink->cluster) : FTK_OK;
}

uint64_t
load_sink_settle(struct load_sink *sink, uint64_t *committed_inout)
{
    const struct ftk_error error = *ftk_error_last();
    const uint64_t open =
        sink->cluster != NULL ? sink__cluster_settle(sink->cluster, committed_inout) : 0;

    ftk_error_set(&error);
    load_sink_abort(sink);
    sink->target.is_table = false; /* no further row is stored */
    return open;
}
