/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_cluster.c -- the sink for a database of a cluster.
 *
 * Without partitions, a commit is one transaction of a spool (load_spool.h), and the leader's SQL
 * inserts the rows of a table.  With partitions, records are sent at once, and commit separately.
 * Those of an atomic load are held back, and commit together.
 *
 * There, the command builds each row of a table: it applies the defaults, types and checks.  The
 * partitions generate missing keys, and check the unique indexes.  Triggers, foreign keys and
 * ON CONFLICT need the stored rows, so such a table gets its rows through a SQL session
 * (sink_session.c).
 */
#include <strings.h>

#include "batch/batch_load.h"
#include "batch/batch_sql.h"
#include "engine/arrow/arrow_out.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"

/* ---- records --------------------------------------------------------------------------------- */

static ftk_status
sender_aim(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    struct load_sender *to = &cluster->to;

    if (to->container != 0)
        return FTK_OK;
    const struct partition_container *own =
        partition_container_find(&to->schema, load_text(sink->name));

    to->copies = sink->target.is_table; /* SQL has checked its rows */
    return load_sender_aim(
        to, sink->txn, sink->target.container,
        own != NULL && own->key != 0 ? partition_field_of(&to->schema, own->key)->name : "");
}

static ftk_status
record_send(struct sink_cluster *cluster, const kiln_record *record, uint64_t id, bool replaces)
{
    struct load_sender *to = &cluster->to;
    ftk_status rc;

    FTK_TRY(sender_aim(cluster));
    FTK_TRY(load_sender_check(to, record, id));
    FTK_TRY(sink__schema_send(cluster));
    rc = load_sender_record(to, cluster->sink->txn, id, replaces);
out:
    return rc;
}

/* Has a reader's thread done the work of record_send?  It has used the mirror's numbers, which a
 * pending change of the schema may show to be wrong. */
static bool
is_routed(const struct sink_cluster *cluster, const kiln_record *record, uint64_t id)
{
    const struct load_sink *sink = cluster->sink;

    if (sink->target.prepared_record != record || id != 0 || !cluster->to.has_file)
        return false;
    if (cluster->to.container == 0 || cluster->to.renumbers)
        return false;
    return !sink__has_changes(&cluster->known, sink);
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

/* If the default differed between runs, the row would be in two partitions. */
static ftk_status
default_check(struct sink_cluster *cluster, const kiln_record *record)
{
    const struct partition_schema *schema = &cluster->to.schema;
    const struct partition_container *table = cluster->table;

    if (table->key == 0 || !cluster->to.has_file)
        return FTK_OK;
    const struct partition_field *key = partition_field_of(schema, table->key);

    if (has_column(cluster->sink->txn, record, key) || batch_sql_default_is_fixed(schema, table))
        return FTK_OK;
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "the partition key '%.64s' has only its default, so the load could not "
                    "continue after a kill; add that column, or load from a pipe",
                    key->name);
}

/* An INTEGER PRIMARY KEY gives the row's id.  Without one, the partition chooses both. */
static ftk_status
id_take(const struct sink_cluster *cluster, const kiln_record *row, uint64_t *id_inout)
{
    const kiln_field field = cluster->table->id_field;
    kiln_item key;

    if (cluster->needed_key != 0 && kiln_record_find(row, cluster->needed_key, 0, &key) != KILN_OK)
        return FTK_FAIL(FTK_CONSTRAINT,
                        "the row lacks its INTEGER PRIMARY KEY; on partitions, a load into this "
                        "table must give that column in all rows, or in none");
    if (field == 0 || kiln_record_find(row, field, 0, &key) != KILN_OK)
        return FTK_OK;
    if ((*id_inout = partition_id_of_key(key.integer)) == 0)
        return FTK_FAIL(FTK_CONSTRAINT, "in a partitioned database, an INTEGER PRIMARY KEY lies "
                                        "between -2^62 and 2^62");
    return FTK_OK;
}

static ftk_status
row_send(struct sink_cluster *cluster, const kiln_record *record, uint64_t id, bool replaces)
{
    const kiln_record *row;
    ftk_status rc;

    FTK_TRY(sink__row_build(cluster->sink, record, id, &row));
    FTK_TRY(id_take(cluster, row, &id));
    FTK_TRY(default_check(cluster, record));
    rc = record_send(cluster, row, id, replaces);
out:
    return rc;
}

/* A partition generates a key that is the record's id, and applies no CHECK to it.  Any other key
 * that the first file lacks needs a session. */
static ftk_status
path_choose(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;

    cluster->has_path = true;
    if (cluster->needed_key == 0 || cluster->session != NULL)
        return FTK_OK;
    if (load_field_among(&sink->target.listed, cluster->needed_key) != NULL)
        return FTK_OK;
    return sink__session_open(cluster);
}

/* ---- the sink -------------------------------------------------------------------------------- */

static void
refusals_prepare(struct sink_cluster *cluster)
{
    struct load_sink *sink = cluster->sink;
    const struct partition_schema *schema = &cluster->to.schema;

    cluster->to.refusals = cluster->spool.refusals = sink->refusals;
    if (!sink->target.is_table)
        cluster->spool.container = sink->name;
    for (uint32_t i = 0; i < schema->index_count; i++) /* a duplicate needs its line */
        if (schema->indexes[i].container == sink->target.container)
            sink->wants_lines |= schema->indexes[i].unique;
}

ftk_status
sink__cluster_start(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    uint32_t needs = sink->needs & ~(uint32_t)(SQL_LOAD_KEY | SQL_LOAD_LATER_ROWS);

    refusals_prepare(cluster);
    if (!sink->stores_early || sink->table == NULL || sink->is_dry_run)
        return FTK_OK;
    cluster->table = partition_container_of(&cluster->to.schema, sink->target.container);
    FTK_REQUIRE(cluster->table != NULL);
    snprintf(cluster->counted, sizeof(cluster->counted), "%s",
             sink->sql_calls->counted(sink->table));
    if ((sink->needs & SQL_LOAD_KEY) != 0 || cluster->table->id_field == 0)
        cluster->needed_key = sink->sql_calls->key(sink->table);
    if (!sink->replaces)
        needs &= ~(uint32_t)SQL_LOAD_CHILDREN;
    if (sink->ignores_references)
        needs &= ~(uint32_t)(SQL_LOAD_PARENTS | SQL_LOAD_CHILDREN);
    else if (sink->sql_settings != NULL) /* only a session obeys them */
        return sink__session_open(cluster);
    return needs != 0 ? sink__session_open(cluster) : FTK_OK;
}

ftk_status
sink__cluster_store(struct sink_cluster *cluster, const kiln_record *record, uint64_t id,
                    bool replaces)
{
    struct load_sink *sink = cluster->sink;
    ftk_status rc;

    if (!sink->stores_early)
        return sink__rows_add(cluster, record, id, replaces);
    cluster->to.line = sink->line;
    cluster->to.unit = sink->unit;
    cluster->to.label = sink->label;
    sink->line = 0;
    if (is_routed(cluster, record, id))
        return sink__routed_add(cluster, sink->target.prepared);
    if (sink->table == NULL)
        return record_send(cluster, record, id, replaces);
    if (!cluster->has_path)
        FTK_TRY(path_choose(cluster));
    if (cluster->session != NULL)
        return sink__session_store(cluster, record, id, replaces);
    rc = row_send(cluster, record, id, replaces);
out:
    return rc;
}

ftk_status
sink__cluster_pass(struct sink_cluster *cluster)
{
    if (cluster->session != NULL)
        return sink__session_store(cluster, NULL, 0, false);
    if (cluster->sink->stores_early)
        return sink__rounds_add(&cluster->to, SINK_ROW_NONE, 0, load_text(""));
    cluster->to.queued++;
    return FTK_OK;
}

/* The types are only a hint, so in partitions they need not commit with the records. */
static ftk_status
types_send(struct sink_cluster *cluster)
{
    struct load_sender *to = &cluster->to;
    const char *name = cluster->sink->name;
    kiln_reply *reply = NULL;
    ftk_status rc = sink__arrow_take(cluster->sink, &to->text);

    if (rc != FTK_OK || to->text.size == 0)
        return rc;
    const struct ftk_span words[] = {load_text("KEYPUT"), load_text(ARROW_TYPES_COLLECTION),
                                     load_text(name), ftk_buffer_span(&to->text)};

    if (!cluster->sink->stores_early)
        return load_spool_add(&cluster->spool, words, 4);
    load_sender_add(to, words, 4);
    rc = load_sender_transact(to, &reply);
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
queue_flush(struct sink_cluster *cluster)
{
    return cluster->session != NULL ? sink__session_flush(cluster->session)
                                    : load_sender_flush(&cluster->to);
}

/* Afterwards the records and their columns are stored, or in the spool. */
static ftk_status
records_end(struct sink_cluster *cluster, struct ftk_span changes)
{
    struct ftk_buffer witness = {0};
    ftk_status rc;

    if (cluster->sink->stores_early) {
        FTK_TRY(queue_flush(cluster));
        FTK_TRY(sink__counter_advance(cluster));
        return sink__schema_send(cluster);
    }
    sink__witness_key_find(cluster, changes, &witness);
    FTK_TRY(ftk_buffer_status(&witness));
    rc = sink__rows_end(cluster, ftk_buffer_span(&witness));
out:
    ftk_buffer_release(&witness);
    return rc;
}

/* The spool's only conditions are those on marks. */
static ftk_status
spool_commit(struct sink_cluster *cluster)
{
    struct load_sender *to = &cluster->to;
    const ftk_status rc = load_spool_commit(&cluster->spool, NULL);
    struct ftk_error cause;

    if (rc == FTK_OK)
        to->committed = to->queued;
    to->failed = rc == FTK_IN_DOUBT;
    switch (rc) {
    case FTK_CONFLICT: return sink__ledger_overtaken();
    case FTK_IN_DOUBT: return rc;
    case BATCH_LOAD_RETYPED:
        ftk_error_copy(&cause, load_plain(rc));
        return FTK_FAIL(FTK_CONFLICT, "%s", cause.text);
    default: return load_plain(rc);
    }
}

ftk_status
sink__cluster_send(struct sink_cluster *cluster)
{
    struct ftk_buffer changes = {0};
    ftk_status rc;

    FTK_TRY(sink__marks_changes(cluster->sink->txn, &changes));
    if (!cluster->is_settled) {
        FTK_TRY(records_end(cluster, ftk_buffer_span(&changes)));
        FTK_TRY(types_send(cluster));
    }
    FTK_TRY(sink__progress_send(cluster, ftk_buffer_span(&changes)));
    if (!cluster->sink->stores_early)
        rc = spool_commit(cluster);
out:
    ftk_buffer_release(&changes);
    return rc;
}

uint64_t
sink__cluster_settle(struct sink_cluster *cluster, uint64_t *committed_out)
{
    struct load_sender *to = &cluster->to;

    if (cluster->sink->stores_early && !to->holds)
        (void)queue_flush(cluster); /* the counts show its outcome */
    else if (!to->failed)
        to->queued = to->committed; /* their transaction never commits */
    load_spool_discard(&cluster->spool);
    cluster->is_settled = true;
    ftk_buffer_clear(&cluster->heads_ended); /* their marks are rolled back */
    *committed_out = to->committed;
    return to->queued - to->committed;
}

ftk_status
load_sink_place(struct load_sink *sink, const struct load_place *place)
{
    struct sink_cluster *cluster = sink->cluster;
    ftk_status rc = FTK_OK;

    if (sink->stores_early) {
        if (place != NULL && !cluster->has_path)
            FTK_TRY(path_choose(cluster));
        /* A load that continues after a kill no longer knows which columns were new. */
        if (place != NULL && sink->target.has_arrow_types && !cluster->to.holds) {
            FTK_TRY(queue_flush(cluster));
            FTK_TRY(types_send(cluster));
        }
        if (place != NULL)
            FTK_TRY(sink__schema_send(cluster));
        rc = sink__progress_place(cluster, place);
    } else if (cluster != NULL) {
        cluster->rows.file = place != NULL ? place->name : NULL;
        cluster->rows.has_file = false;
    }
out:
    return rc;
}

void
sink__cluster_close(struct sink_cluster *cluster)
{
    sink__session_close(cluster->session);
    load_sender_release(&cluster->to);
    load_spool_release(&cluster->spool);
    sink__rows_release(&cluster->rows);
    ftk_buffer_release(&cluster->known.columns);
    ftk_buffer_release(&cluster->added);
    ftk_buffer_release(&cluster->head_open);
    ftk_buffer_release(&cluster->heads_ended);
    ftk_buffer_release(&cluster->heads);
    ftk_free(cluster);
}

ftk_status
load_sink_connect(struct load_sink *sink, bool has_marks)
{
    struct sink_cluster *cluster;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&cluster));
    sink->cluster = cluster;
    cluster->sink = sink;
    cluster->to = (struct load_sender){.client = sink->client, .options = sink->call};
    cluster->spool = (struct load_spool){.client = sink->client,
                                         .outer = sink->outer,
                                         .settings = sink->sql_settings,
                                         .is_read_only = sink->is_dry_run,
                                         .timeout_ms = sink->call.timeout_ms};
    FTK_TRY(sink__mirror_open(sink));
    FTK_TRY(load_sender_open(&cluster->to));
    rc = load_sender_schema_fetch(&cluster->to);
    FTK_TRY(rc == FTK_STATE ? FTK_OK : rc); /* it has no partitions */
    sink->stores_early = cluster->to.map.partitioned;
    sink->wants_lines = !sink->stores_early;
    if (sink->stores_early) {
        /* The mirror gets the table later, so its rules are not older than the guard. */
        FTK_TRY(batch_copy_guard_make(ftk_buffer_span(&cluster->to.map.schema), sink->name,
                                      cluster->guard));
        cluster->to.guard = (struct ftk_span){cluster->guard, sizeof(cluster->guard)};
        cluster->to.holds = sink->is_atomic;
        sink->failed = &cluster->to.failed;
        sink->target.users_learn = sink__users_learn;
        sink->target.preparer_open = sink__router_open;
    }
    FTK_TRY(sink__schema_fetch(cluster, has_marks));
    FTK_TRY(has_marks ? sink__progress_fetch(cluster) : sink__count_fetch(cluster));
    if (sink->count > 0)
        FTK_TRY(sink__key_copy(sink, ARROW_TYPES_COLLECTION, sink->name));
    rc = sink__mirror_filled(sink);
out:
    return rc;
}
