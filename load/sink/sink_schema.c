/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_schema.c -- the columns of a load into partitions: into the mirror, and back.
 *
 * The schema's lists say which types are inferred.  For a field that has no entry there, a stored
 * *guess*, a row of LOAD_MARKS, may say so.  No load writes guesses.
 */
#include "batch/schema_lists.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_page.h"

enum { OPERATIONS_MAX = 1000 };

/* ---- in -------------------------------------------------------------------------------------- */

static void
inferred_set(struct partition_schema *schema, uint32_t number, bool is_inferred)
{
    const struct partition_field *field = partition_field_of(schema, number);

    if (field != NULL)
        schema->fields[field - schema->fields].inferred = is_inferred;
}

void
load_sender_inferred_mark(struct load_sender *to)
{
    size_t count;
    const struct partition_column *bases = partition_list_of(&to->schema, 0, &count);

    for (size_t i = 0; i < count; i++)
        inferred_set(&to->schema, ftk_get_le16(bases[i].field),
                     (bases[i].flags & KILN_COLUMN_DECLARED) == 0);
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
        FTK_TRY(sink__ledger_read(&ledger, LOAD_GUESS_PREFIX, &rows));
    }
    for (struct ftk_reader reader = {.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        (void)partition_span_get(&reader);
        inferred_set(&to->schema,
                     ftk_reader_u32(&(struct ftk_reader){.left = partition_span_get(&reader)}),
                     true);
    }
    load_sender_inferred_mark(to);
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&rows);
    return rc;
}

/* Only the partitions know the fields that programs have written, and the nested ones.  The mirror
 * lists them all at the top level. */
static ftk_status
fields_learn(struct sink_partitions *partitions, const struct partition_container *container)
{
    struct load_sender *to = &partitions->to;
    struct ftk_buffer fields = {0}, columns = {0};
    ftk_status rc;

    FTK_TRY(client_fields_fetch(to->client, &to->options, container->name, &fields));
    for (size_t at = 0; at < fields.size; at += sizeof(kiln_field)) {
        const kiln_column_info column = {ftk_get_le32(fields.bytes + at), .flags = KILN_COLUMN_TOP};

        if (partition_field_of(&to->schema, column.field) != NULL)
            ftk_buffer_add(&columns, &column, sizeof(column));
    }
    FTK_TRY(ftk_buffer_status(&columns));
    if (columns.size > 0)
        rc = kiln_columns_set(partitions->sink->txn, container->id, (const void *)columns.bytes,
                              columns.size / sizeof(kiln_column_info));
out:
    ftk_buffer_release(&fields);
    ftk_buffer_release(&columns);
    return rc;
}

ftk_status
sink__schema_fetch(struct sink_partitions *partitions)
{
    struct load_sink *sink = partitions->sink;
    struct load_sender *to = &partitions->to;
    const struct partition_container *own;
    ftk_status rc;

    FTK_TRY(load_sender_schema_fetch(to));
    FTK_TRY(inferred_fetch(to));
    FTK_TRY(client_mirror_fill(&to->copy, sink->txn,
                               CLIENT_MIRROR_FIELDS | CLIENT_MIRROR_INDEXES | CLIENT_MIRROR_TEXTS));
    own = partition_container_find(&to->schema, load_text(sink->name));
    if (own != NULL)
        FTK_TRY(fields_learn(partitions, own));
    sink->target.container = own != NULL ? own->id : 0;
    rc = sink__changes_take(&partitions->known, sink, NULL, NULL);
    partitions->known.stamp -= own == NULL;
out:
    return rc;
}

ftk_status
sink__users_learn(void *context)
{
    const struct load_sink *sink = context;
    struct sink_partitions *partitions = sink->state;
    const struct partition_schema *schema = &partitions->to.schema;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->container_count && !partitions->knows_users; i++)
        if (schema->containers[i].id != sink->target.container)
            FTK_TRY(fields_learn(partitions, &schema->containers[i]));
    partitions->knows_users = true;
out:
    return rc;
}

/* ---- out ------------------------------------------------------------------------------------- */

struct alter {
    struct sink_partitions *partitions;
    struct ftk_buffer named, retyped; /* named columns: all, and those with a new type */
    size_t inferred_count;            /* of new fields */
};

static ftk_status
change_note(void *context, const struct sink_change *change)
{
    const bool is_inferred = (change->field->flags & KILN_FIELD_INFERRED) != 0;
    struct alter *alter = context;
    struct schema_named named = change->named;

    if (!change->is_listed)
        return FTK_OK;
    named.column.flags |= is_inferred ? SCHEMA_NAMED_INFERRED : 0;
    schema_named_write(&alter->named, named);
    if (change->type != named.former_type)
        schema_named_write(&alter->retyped, named);
    if (change->is_new && is_inferred && (named.column.flags & KILN_COLUMN_DECLARED) == 0)
        alter->inferred_count++;
    alter->named.failed |= alter->retyped.failed;
    return ftk_buffer_status(&alter->named);
}

static ftk_status
alter_try(struct sink_partitions *partitions, struct ftk_span named)
{
    struct load_sender *to = &partitions->to;
    const ftk_status rc = client_mirror_fields_add(&to->copy, partitions->sink->txn);

    if (rc == FTK_OK && named.size > 0)
        load_sender_list(to, partitions->sink->name, named);
    return rc == FTK_OK ? load_sender_alter(to, named.size > 0) : rc;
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
        rc = alter_try(alter->partitions, ftk_buffer_span(&bytes));
        repeats = rc == FTK_CONSTRAINT;
        FTK_TRY(load_error_at(repeats ? schema_named_widen(&one) : rc, "column '%.64s'", one.name));
    }
out:
    ftk_buffer_release(&bytes);
    return rc;
}

/* Queued records have the former types, so they are stored before the partitions convert them. */
ftk_status
sink__schema_send(struct sink_partitions *partitions)
{
    struct load_sender *to = &partitions->to;
    const uint32_t timeout_ms = to->options.timeout_ms;
    struct alter alter = {.partitions = partitions};
    ftk_status rc;

    if (!sink__has_changes(&partitions->known, partitions->sink) || partitions->session != NULL)
        return FTK_OK;
    to->options.timeout_ms = timeout_ms != 0 ? timeout_ms : LOAD_PATIENCE_MS;
    FTK_TRY(sink__changes_take(&partitions->known, partitions->sink, change_note, &alter));
    if (alter.retyped.size > 0)
        FTK_TRY(load_sender_flush(to));
    rc = alter_try(partitions, ftk_buffer_span(&alter.named));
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
        ftk_buffer_printf(&partitions->sink->retyped, " '%s'", named.name);
out:
    to->options.timeout_ms = timeout_ms;
    partitions->is_settled |= rc != FTK_OK; /* the database lacks what is now taken as known */
    ftk_buffer_release(&alter.named);
    ftk_buffer_release(&alter.retyped);
    return rc;
}
