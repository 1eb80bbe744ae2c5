/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_partitions.c -- the sink for a partitioned database.
 *
 * A row of a table is first inserted into the mirror's, which applies its defaults, types and
 * checks.  The partitions check the unique indexes.  Triggers, foreign keys and ON CONFLICT need the
 * stored rows, so such a table gets its rows through a SQL session, unless the load is resumable.
 */
#include <strings.h>

#include "engine/arrow/arrow_out.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"

enum { SESSION_ROWS = 4096 }; /* of one transaction */

/* ---- records --------------------------------------------------------------------------------- */

static ftk_status
record_send(struct sink_partitions *partitions, const kiln_record *record, uint64_t id,
            bool replaces)
{
    const struct load_sink *sink = partitions->sink;
    struct load_sender *to = &partitions->to;
    ftk_status rc;

    if (to->container == 0) {
        const struct partition_container *own =
            partition_container_find(&to->schema, load_text(sink->name));

        FTK_TRY(load_sender_aim(
            to, sink->txn, sink->target.container,
            own != NULL && own->key != 0 ? partition_field_of(&to->schema, own->key)->name : ""));
    }
    FTK_TRY(load_sender_check(to, record, id));
    FTK_TRY(sink__schema_send(partitions));
    rc = load_sender_record(to, sink->txn, id, replaces);
out:
    return rc;
}

/* ---- rows of tables -------------------------------------------------------------------------- */

/* Does the record give this column a value?  SQL matches names in any case. */
static bool
has_column(kiln_txn *txn, const kiln_record *record, const struct partition_field *column)
{
    char name[KILN_NAME_MAX + 1];
    kiln_walk walk;
    kiln_item item;

    if (kiln_record_find(record, column->number, 0, &item) == KILN_OK)
        return true;
    for (kiln_walk_begin(&walk, record); kiln_walk_next(&walk, &item) == KILN_OK;)
        if (item.depth == 0 && kiln_field_name(txn, item.field, name, sizeof(name)) == KILN_OK &&
            strcasecmp(name, column->name) == 0)
            return true;
    return false;
}

/* An INTEGER PRIMARY KEY gives the id of partitions->row.  One that the mirror has generated is
 * removed, so that the partition chooses it. */
static ftk_status
key_adapt(struct sink_partitions *partitions, kiln_txn *txn, kiln_field field,
          const kiln_record *given, uint64_t *id_inout)
{
    const kiln_step path = {field, KILN_EVERY};
    const kiln_edit edit = {.kind = KILN_EDIT_REMOVE, .path_count = 1, .path = &path};
    kiln_item key;

    if (*id_inout == 0 &&
        !has_column(txn, given, partition_field_of(&partitions->to.schema, field)))
        return kiln_record_edit(partitions->row, &edit, 1);
    if (kiln_record_find(partitions->row, field, 0, &key) != KILN_OK ||
        (*id_inout = partition_id_of_key(key.integer)) == 0)
        return FTK_FAIL(FTK_CONSTRAINT, "in a partitioned database, an INTEGER PRIMARY KEY lies "
                                        "between -2^62 and 2^62");
    return FTK_OK;
}

/* The mirror's table has the row, and is emptied again. */
static ftk_status
row_send(struct sink_partitions *partitions, const kiln_record *record, uint64_t id, bool replaces)
{
    const struct partition_schema *schema = &partitions->to.schema;
    const kiln_container container = partitions->sink->target.container;
    const struct partition_container *table = partition_container_of(schema, container);
    kiln_txn *txn = partitions->sink->txn;
    kiln_record_cursor *cursor = NULL;
    uint64_t stored = 0;
    ftk_status rc;

    FTK_TRY(kiln_record_cursor_open(txn, container, 0, &cursor));
    rc = kiln_record_cursor_next(cursor, &stored, partitions->row);
    if (rc == FTK_NOTFOUND) { /* by ON CONFLICT IGNORE */
        rc = partitions->to.has_file
                 ? sink__rounds_add(&partitions->to, SINK_ROW_NONE, 0, load_text(""))
                 : FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    /* A default may differ between runs, and the row would then be in two partitions. */
    if (table->key != 0 && partitions->to.has_file &&
        !has_column(txn, record, partition_field_of(schema, table->key)))
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                         "the partition key '%.64s' has only its default, so the load could not "
                         "continue after a kill; add that column, or load from a pipe",
                         partition_field_of(schema, table->key)->name));
    if (table->id_field != 0)
        FTK_TRY(key_adapt(partitions, txn, table->id_field, record, &id));
    FTK_TRY(record_send(partitions, partitions->row, id, replaces));
    rc = kiln_record_delete(txn, container, stored);
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* ---- through a SQL session ------------------------------------------------------------------- */

static kiln_status
session_run(void *context, const char *text, const kiln_datum *values, uint32_t count,
            uint64_t *changes_out)
{
    struct sink_partitions *partitions = context;
    struct ftk_buffer *buffer = &partitions->to.items;
    kiln_item *items = (void *)ftk_buffer_reserve(buffer, (count + 1) * sizeof(*items));
    const kiln_reply *changes;
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(buffer));
    for (uint32_t i = 0; i < count; i++) {
        items[i] = (kiln_item){
            .type = values[i].type, .integer = values[i].integer, .real = values[i].real};
        if (values[i].type == KILN_TEXT || values[i].type == KILN_BYTES)
            items[i].data = (kiln_slice){values[i].data, values[i].size};
    }
    FTK_TRY(kiln_client_session_sql(partitions->session, text, items, count, &reply));
    changes = client_reply_find(reply, "changes");
    *changes_out = changes != NULL ? (uint64_t)changes->integer : 0;
out:
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
session_commit(struct sink_partitions *partitions)
{
    struct load_sender *to = &partitions->to;
    const ftk_status rc = to->queued > to->committed
                              ? session_run(partitions, "COMMIT", NULL, 0, &(uint64_t){0})
                              : FTK_OK;

    if (rc == FTK_OK)
        to->committed = to->queued;
    else if (rc != FTK_IN_DOUBT)
        to->queued = to->committed;
    to->failed |= rc != FTK_OK;
    return rc;
}

static ftk_status
session_store(struct sink_partitions *partitions, const kiln_record *record, uint64_t id,
              bool replaces)
{
    struct load_sender *to = &partitions->to;
    ftk_status rc;

    if (to->queued == to->committed)
        FTK_TRY(session_run(partitions, "BEGIN IMMEDIATE", NULL, 0, &(uint64_t){0}));
    FTK_TRY(sink__store_here(partitions->sink, record, id, replaces));
    if (++to->queued - to->committed == SESSION_ROWS)
        rc = session_commit(partitions);
out:
    return rc;
}

static ftk_status
session_open(struct sink_partitions *partitions)
{
    struct load_sink *sink = partitions->sink;
    kiln_client_call call = sink->call;
    char setting[128];
    ftk_status rc;

    call.flags |= KILN_CLIENT_WRITE;
    FTK_TRY(kiln_client_session_open(sink->client, &call, &partitions->session));
    for (const char *at = sink->sql_settings; at != NULL && *at != 0; at += strspn(at, ";")) {
        snprintf(setting, sizeof(setting), "%.*s", (int)strcspn(at, ";"), at);
        at += strcspn(at, ";");
        FTK_TRY(session_run(partitions, setting, NULL, 0, &(uint64_t){0}));
    }
    partitions->runner = (struct sql_load_runner){session_run, partitions};
    sink->runner = &partitions->runner;
    FTK_TRY(sink__table_close(sink));
    rc = sink__table_open(sink);
out:
    return rc;
}

/* ---- the sink -------------------------------------------------------------------------------- */

static ftk_status
partitions_start(struct load_sink *sink)
{
    const enum sql_load_needs needs =
        sink->table != NULL ? sink->sql_calls->needs(sink->table) : SQL_LOAD_NOTHING;

    if (sink->is_resumable && needs == SQL_LOAD_TRIGGERS)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "a load of files into a partitioned database cannot apply the triggers of "
                        "table %.64s; drop the triggers for the load, or load from a pipe",
                        sink->name);
    if (sink->table != NULL && !sink->is_resumable && !sink->is_dry_run &&
        (needs != SQL_LOAD_NOTHING || sink->sql_settings != NULL))
        return session_open(sink->state);
    return FTK_OK;
}

static ftk_status
partitions_store(struct load_sink *sink, const kiln_record *record, uint64_t id, bool replaces)
{
    struct sink_partitions *partitions = sink->state;
    ftk_status rc;

    partitions->to.line = sink->line;
    partitions->to.unit = sink->unit;
    sink->line = 0;
    if (sink->table == NULL)
        return record_send(partitions, record, id, replaces);
    if (partitions->session != NULL)
        return session_store(partitions, record, id, replaces);
    rc = sink__store_here(sink, record, id, replaces);
    return rc == FTK_OK ? row_send(partitions, record, id, replaces) : rc;
}

/* The types are only a hint, so they need not commit with the records. */
static ftk_status
types_send(struct sink_partitions *partitions)
{
    struct load_sender *to = &partitions->to;
    const char *name = partitions->sink->name;
    kiln_reply *reply = NULL;
    ftk_status rc = sink__arrow_take(partitions->sink, &to->text);

    if (rc != FTK_OK || to->text.size == 0)
        return rc;
    (void)kiln_client_batch_key_put(to->batch, ARROW_TYPES_COLLECTION, name, strlen(name),
                                    to->text.bytes, to->text.size);
    rc = load_sender_transact(to, &reply);
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
partitions_send(struct load_sink *sink)
{
    struct sink_partitions *partitions = sink->state;
    ftk_status rc;

    if (!partitions->is_settled) {
        FTK_TRY(partitions->session != NULL ? session_commit(partitions)
                                            : load_sender_flush(&partitions->to));
        FTK_TRY(sink__schema_send(partitions));
        FTK_TRY(types_send(partitions));
    }
    rc = sink__progress_send(partitions);
out:
    return rc;
}

static uint64_t
partitions_settle(struct load_sink *sink, uint64_t *committed_out)
{
    struct sink_partitions *partitions = sink->state;
    struct load_sender *to = &partitions->to;

    if (partitions->session == NULL)
        (void)load_sender_flush(to); /* the counts show its outcome */
    else if (!to->failed)
        to->queued = to->committed; /* closing the session rolls them back */
    partitions->is_settled = true;
    ftk_buffer_clear(&partitions->heads_ended); /* their marks are rolled back */
    *committed_out = to->committed;
    return to->queued - to->committed;
}

static ftk_status
partitions_place(struct load_sink *sink, const struct load_place *place)
{
    const ftk_status rc = place != NULL ? sink__schema_send(sink->state) : FTK_OK;

    return rc == FTK_OK ? sink__progress_place(sink->state, place) : rc;
}

static void
partitions_release(struct load_sink *sink)
{
    struct sink_partitions *partitions = sink->state;

    kiln_client_session_close(partitions->session);
    load_sender_release(&partitions->to);
    kiln_record_free(partitions->row);
    ftk_buffer_release(&partitions->known.columns);
    ftk_buffer_release(&partitions->head_open);
    ftk_buffer_release(&partitions->heads_ended);
    ftk_buffer_release(&partitions->heads);
    ftk_free(partitions);
}

ftk_status
sink__count_fetch(struct sink_partitions *partitions)
{
    kiln_reply *reply = NULL;
    ftk_status rc;

    LOAD_ADD(&partitions->to, load_text("COUNT"), load_text(partitions->sink->name));
    rc = load_sender_split(&partitions->to, &reply);
    partitions->sink->count = rc == FTK_OK ? (uint64_t)reply->elements->integer : 0;
    kiln_client_reply_free(reply);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
load_sink_partitions(struct load_sink *sink, bool has_marks)
{
    static const struct load_sink_ops ops = {
        partitions_start,     partitions_store,         partitions_send,
        partitions_settle,    partitions_place,         sink__progress_move,
        sink__progress_claim, sink__progress_witnesses, partitions_release};
    struct sink_partitions *partitions;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&partitions));
    partitions->sink = sink;
    partitions->to = (struct load_sender){
        .client = sink->client, .options = sink->call, .messages = sink->messages};
    sink->stores_early = true;
    sink->failed = &partitions->to.failed;
    sink->target.users_learn = sink__users_learn;
    FTK_TRY(sink__mirror_open(sink, &ops, partitions));
    FTK_TRY(load_sender_open(&partitions->to));
    FTK_TRY(kiln_record_new(&partitions->row));
    FTK_TRY(sink__schema_fetch(partitions));
    FTK_TRY(has_marks ? sink__progress_fetch(partitions) : sink__count_fetch(partitions));
    if (sink->count > 0)
        FTK_TRY(sink__arrow_fetch(sink));
    rc = sink__mirror_filled(sink);
out:
    return rc;
}
