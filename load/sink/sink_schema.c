/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_schema.c -- the columns of a load into a cluster: into the mirror, and back to
 * partitions.  Without partitions they travel with the records (sink_rows.c).
 *
 * A partitioned schema's lists say which types are inferred.  For a field that has no entry there, a stored
 * *guess*, a row of LOAD_MARKS, may say so.  No load writes guesses.
 */
#include "batch/schema_lists.h"
#include "engine/records/schema/dict_numbers.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_page.h"

enum { OPERATIONS_MAX = 1000 };

/* ---- in -------------------------------------------------------------------------------------- */

static void
inferred_set(struct partition_schema *schema, uint32_t number)
{
    const struct partition_field *field = partition_field_of(schema, number);

    if (field != NULL)
        schema->fields[field - schema->fields].inferred = true;
}

static ftk_status
inferred_fetch(struct load_sender *to)
{
    size_t count;
    struct sink_ledger ledger = {0};
    struct ftk_buffer rows = {0};
    ftk_status rc = FTK_OK;

    (void)partition_list_of(&to->schema, 0, &count);
    if (to->schema.field_count > count) {
        FTK_TRY(sink__ledger_open(&ledger, to->client, &to->options));
        FTK_TRY(sink__ledger_read(&ledger, load_text(LOAD_GUESS_PREFIX), &rows));
    }
    for (struct ftk_reader reader = {.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        (void)partition_span_get(&reader);
        inferred_set(&to->schema,
                     ftk_reader_u32(&(struct ftk_reader){.left = partition_span_get(&reader)}));
    }
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&rows);
    return rc;
}

/* Only the partitions know the fields that programs have written, and the nested ones.  The mirror
 * lists them all at the top level. */
static ftk_status
fields_learn(struct sink_cluster *cluster, const char *name, kiln_container container)
{
    struct load_sender *to = &cluster->to;
    struct ftk_buffer fields = {0}, nested = {0}, columns = {0};
    ftk_status rc;

    FTK_TRY(client_fields_fetch(to->client, &to->options, name, &fields, &nested));
    for (size_t at = 0; at < nested.size; at += sizeof(kiln_field)) {
        const kiln_field field = ftk_get_le32(nested.bytes + at);

        if (load_field_among(&fields, field) != NULL)
            continue;
        ftk_buffer_u32(&fields, field);
        if (strcmp(name, cluster->sink->name) == 0)
            ftk_buffer_u32(&cluster->sink->target.members, field);
    }
    columns.failed |= fields.failed || cluster->sink->target.members.failed;
    for (size_t at = 0; at < fields.size; at += sizeof(kiln_field)) {
        const kiln_column_info column = {ftk_get_le32(fields.bytes + at), .flags = KILN_COLUMN_TOP};
        kiln_field_info info = {.size = sizeof(info)};

        if (kiln_field_describe(cluster->sink->txn, column.field, &info) == KILN_OK)
            ftk_buffer_add(&columns, &column, sizeof(column));
    }
    FTK_TRY(ftk_buffer_status(&columns));
    if (columns.size > 0)
        rc = kiln_columns_set(cluster->sink->txn, container, (const void *)columns.bytes,
                              columns.size / sizeof(kiln_column_info));
out:
    ftk_buffer_release(&fields);
    ftk_buffer_release(&nested);
    ftk_buffer_release(&columns);
    return rc;
}

static ftk_status
partitioned_fetch(struct sink_cluster *cluster)
{
    struct load_sink *sink = cluster->sink;
    struct load_sender *to = &cluster->to;
    const struct partition_container *own;
    ftk_status rc;

    FTK_TRY(inferred_fetch(to));
    FTK_TRY(client_mirror_fill(&to->copy, sink->txn,
                               CLIENT_MIRROR_FIELDS | CLIENT_MIRROR_INDEXES | CLIENT_MIRROR_TEXTS));
    own = partition_container_find(&to->schema, load_text(sink->name));
    if (own != NULL)
        FTK_TRY(fields_learn(cluster, own->name, own->id));
    sink->target.container = own != NULL ? own->id : 0;
out:
    return rc;
}

/* Copy the dictionary of replicas into an empty database. */
static ftk_status
dictionary_copy(struct sink_cluster *cluster, bool only_reads, kiln_txn *txn)
{
    kiln_reply *reply = NULL;
    ftk_status rc;

    cluster->spool.only_reads = only_reads;
    (void)LOAD_SPOOL_ADD(&cluster->spool, load_text("DICTIONARY"), load_text("ALL"));
    rc = load_spool_commit(&cluster->spool, &reply);
    cluster->spool.only_reads = false;
    FTK_TRY(rc);
    FTK_TRY(load_array_check(reply, 1));
    rc = dict_rows_store(txn, client_reply_span(reply->elements));
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* The last transaction of a killed load may still be committing.  A load that may continue it takes
 * the writer lock here, and so sees its marks. */
static ftk_status
dictionary_fetch(struct sink_cluster *cluster, bool has_marks)
{
    struct load_sink *sink = cluster->sink;
    ftk_status rc;

    FTK_TRY(dictionary_copy(cluster, !has_marks || sink->is_dry_run, sink->txn));
    FTK_TRY(sink__mirror_filled(sink));
    rc = load_sink_begin(sink);
out:
    return rc;
}

/* The mirror's number is wrong if another writer has created a container meanwhile. */
ftk_status
load_sink_number_learn(struct load_sink *sink)
{
    struct load_sink fresh = {0};
    ftk_status rc;

    if (sink->number != 0)
        return FTK_OK;
    FTK_TRY(sink__mirror_open(&fresh));
    FTK_TRY(dictionary_copy(sink->cluster, true, fresh.txn));
    FTK_TRY(sink__mirror_filled(&fresh));
    FTK_TRY(load_sink_begin(&fresh));
    rc = kiln_container_find(fresh.txn, sink->name, &sink->number);
out:
    load_sink_abort(&fresh);
    (void)kiln_close(fresh.db); /* it is temporary */
    return rc;
}

static ftk_status
compression_fetch(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    const kiln_reply *containers;
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_TRY(SINK_READ(sink, &reply, load_text("SCHEMA")));
    containers = client_reply_find(reply->elements, "containers");
    for (size_t i = 0; containers != NULL && i < containers->count; i++) {
        const kiln_reply *name = client_reply_find(&containers->elements[i], "name");

        if (name != NULL && name->data != NULL && strcmp(name->data, sink->name) == 0)
            cluster->is_compressed =
                client_reply_find(&containers->elements[i], "compressed") != NULL;
    }
    if (cluster->is_compressed)
        rc = kiln_container_compress(sink->txn, sink->target.container, KILN_COMPRESS_ON);
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* SQL needs both rows to give a table's columns their declared types (docs/internals/format.md). */
static ftk_status
table_fetch(struct load_sink *sink)
{
    char key[sizeof("table/") + KILN_NAME_MAX];
    const ftk_status rc = sink__key_copy(sink, SINK_DECLARATIONS, sink->name);

    snprintf(key, sizeof(key), "table/%s", sink->name);
    for (char *at = key; *at != 0; at++)
        if (*at >= 'A' && *at <= 'Z')
            *at = (char)(*at - 'A' + 'a');
    return rc == FTK_OK ? sink__key_copy(sink, SINK_OBJECTS, key) : rc;
}

static kiln_status
column_skip(void *context, const kiln_column_info *column)
{
    (void)context, (void)column;
    return KILN_OK;
}

/* A container of an earlier release may have no list of its columns yet. */
static ftk_status
unpartitioned_fetch(struct sink_cluster *cluster, bool has_marks)
{
    struct load_sink *sink = cluster->sink;
    kiln_column_visitor list = {.each = column_skip};
    ftk_status rc;

    FTK_TRY(dictionary_fetch(cluster, has_marks));
    rc = kiln_container_find(sink->txn, sink->name, &sink->target.container);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    sink->number = sink->target.container;
    FTK_TRY(table_fetch(sink));
    FTK_TRY(kiln_columns_each(sink->txn, sink->target.container, &list));
    if (!list.is_stored)
        FTK_TRY(fields_learn(cluster, sink->name, sink->target.container));
    rc = compression_fetch(cluster);
out:
    return rc;
}

ftk_status
sink__schema_fetch(struct sink_cluster *cluster, bool has_marks)
{
    struct load_sink *sink = cluster->sink;
    ftk_status rc;

    FTK_TRY(sink->stores_early ? partitioned_fetch(cluster)
                               : unpartitioned_fetch(cluster, has_marks));
    rc = sink__changes_take(&cluster->known, sink, NULL, NULL);
    cluster->known.stamp -= sink->target.container == 0;
out:
    return rc;
}

ftk_status
sink__users_learn(void *context)
{
    const struct load_sink *sink = context;
    struct sink_cluster *cluster = sink->cluster;
    const struct partition_schema *schema = &cluster->to.schema;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->container_count && !cluster->knows_users; i++)
        if (schema->containers[i].id != sink->target.container)
            FTK_TRY(fields_learn(cluster, schema->containers[i].name, schema->containers[i].id));
    cluster->knows_users = true;
out:
    return rc;
}

/* ---- out ------------------------------------------------------------------------------------- */

struct alter {
    struct sink_cluster *cluster;
    struct ftk_buffer named, retyped; /* named columns: all, and those with a new type */
    struct ftk_buffer added;          /* kiln_field: those that are new to the container */
    size_t inferred_count;            /* of new fields */
};

/* The column gets the type any and then its own again.  The partitions see only the result, which
 * is a widened field. */
static void
widening_write(struct alter *alter, const struct sink_change *change)
{
    struct schema_named named = {.name = change->named.name};

    named.column =
        (kiln_column_info){.type = KILN_ANY, .flags = SCHEMA_NAMED_INFERRED | KILN_COLUMN_TOP};
    schema_named_write(&alter->named, named);
    named.column.type = change->type;
    named.column.origin = change->named.column.origin;
    schema_named_write(&alter->named, named);
}

static ftk_status
change_note(void *context, const struct sink_change *change)
{
    const bool is_inferred = (change->field->flags & KILN_FIELD_INFERRED) != 0;
    struct alter *alter = context;
    struct schema_named named = change->named;

    named.column.flags |= is_inferred ? SCHEMA_NAMED_INFERRED : 0;
    if (change->is_listed)
        schema_named_write(&alter->named, named);
    if (change->is_widened)
        widening_write(alter, change);
    if (!change->is_listed)
        return ftk_buffer_status(&alter->named);
    if (!change->was_used)
        ftk_buffer_add(&alter->added, &change->field->field, sizeof(kiln_field));
    if (change->type != named.former_type)
        schema_named_write(&alter->retyped, named);
    if (change->is_new && is_inferred && (named.column.flags & KILN_COLUMN_DECLARED) == 0)
        alter->inferred_count++;
    alter->named.failed |= alter->retyped.failed;
    return ftk_buffer_status(&alter->named);
}

static ftk_status
alter_try(const struct alter *alter, struct ftk_span named)
{
    struct sink_cluster *cluster = alter->cluster;
    struct load_sender *to = &cluster->to;
    const kiln_field *added = (const void *)alter->added.bytes;
    ftk_status rc;

    FTK_TRY(client_mirror_fields_add(&to->copy, cluster->sink->txn));
    if (named.size > 0)
        load_sender_list(to, cluster->sink->name, named);
    FTK_TRY(load_sender_alter(to, named.size > 0));
    cluster->has_defined = true;
    for (size_t i = 0; i < alter->added.size / sizeof(*added); i++)
        ftk_buffer_u32(&cluster->added, client_mirror_field_number(&to->copy, added[i]));
out:
    return rc;
}

/* Some partition cannot convert some column.  Only such columns become any.  Each attempt has
 * all columns, to keep their order. */
static ftk_status
alter_singly(const struct alter *alter)
{
    struct ftk_reader retyped = {.left = ftk_buffer_span(&alter->retyped)};
    struct ftk_buffer bytes = {0};
    struct schema_named one, each;
    ftk_status rc = FTK_OK;

    for (bool repeats = false; repeats || schema_named_read(&retyped, &one);) {
        struct ftk_reader all = {.left = ftk_buffer_span(&alter->named)};

        for (ftk_buffer_clear(&bytes); schema_named_read(&all, &each);) {
            if (strcmp(each.name, one.name) == 0)
                each = one;
            else if (each.column.type != each.former_type)
                each.column.type = 0;
            schema_named_write(&bytes, each);
        }
        FTK_TRY(ftk_buffer_status(&bytes));
        rc = alter_try(alter, ftk_buffer_span(&bytes));
        repeats = rc == FTK_CONSTRAINT;
        FTK_TRY(load_error_at(repeats ? schema_named_widen(&one) : rc, "column '%.64s'", one.name));
    }
out:
    ftk_buffer_release(&bytes);
    return rc;
}

/* Queued records have the former types, so they are stored before the partitions convert them. */
ftk_status
sink__schema_send(struct sink_cluster *cluster)
{
    struct load_sender *to = &cluster->to;
    const uint32_t timeout_ms = to->options.timeout_ms;
    struct alter alter = {.cluster = cluster};
    ftk_status rc;

    if (!sink__has_changes(&cluster->known, cluster->sink) || cluster->session != NULL)
        return FTK_OK;
    to->options.timeout_ms = timeout_ms != 0 ? timeout_ms : LOAD_PATIENCE_MS;
    FTK_TRY(sink__changes_take(&cluster->known, cluster->sink, change_note, &alter));
    if (alter.retyped.size > 0 && !to->holds) /* partitions convert a held record themselves */
        FTK_TRY(load_sender_flush(to));
    rc = alter_try(&alter, ftk_buffer_span(&alter.named));
    if (rc == FTK_CONSTRAINT && alter.retyped.size > 0)
        rc = alter_singly(&alter);
    if (rc == FTK_TOOBIG && alter.inferred_count > OPERATIONS_MAX)
        rc = FTK_FAIL(rc, "%.100s; first load CSV headers with up to %d of the new columns each",
                      ftk_error_last()->text, OPERATIONS_MAX);
    if (rc == FTK_EXISTS)
        rc = FTK_FAIL(rc, "%.160s; if another writer has changed the columns, repeat the load",
                      ftk_error_last()->text);
    struct ftk_reader retyped = {.left = ftk_buffer_span(&alter.retyped)};

    for (struct schema_named named; rc == FTK_OK && schema_named_read(&retyped, &named);)
        ftk_buffer_printf(&cluster->sink->retyped, " '%s'", named.name);
out:
    to->options.timeout_ms = timeout_ms;
    cluster->is_settled |= rc != FTK_OK; /* the database lacks what is now taken as known */
    ftk_buffer_release(&alter.named);
    ftk_buffer_release(&alter.retyped);
    ftk_buffer_release(&alter.added);
    return rc;
}

/* The sender's schema is still the one from before the load. */
void
load_sink_undo(struct load_sink *sink)
{
    const struct ftk_error error = *ftk_error_last();
    struct sink_cluster *cluster = sink->cluster;
    struct ftk_buffer value = {0};
    kiln_reply *reply = NULL;

    if (cluster == NULL || !cluster->has_defined)
        return;
    const struct ftk_interrupt outer =
        ftk_interrupt_set(NULL, NULL); /* it may have ended the load */
    struct load_sender *to = &cluster->to;
    const struct ftk_span name = load_text(sink->name);
    const bool is_new = partition_container_find(&to->schema, name) == NULL;

    ftk_buffer_u32(&value, to->schema.id_last);
    ftk_buffer_u32(&value, to->schema.field_last);
    ftk_buffer_add(&value, cluster->added.bytes, cluster->added.size);
    kiln_client_batch_clear(to->batch);
    client_batch_sql_schema(to->batch, "UNDO", name, load_text(""), ftk_buffer_span(&value));
    if (is_new)
        LOAD_ADD(to, load_text("DROPCONTAINER"), name);
    if (!value.failed && (is_new || cluster->added.size > 0))
        (void)client_schema_send(to->client, to->batch, &to->options, &reply);
    kiln_client_batch_clear(to->batch);
    kiln_client_reply_free(reply);
    ftk_buffer_release(&value);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    ftk_error_set(&error);
}
