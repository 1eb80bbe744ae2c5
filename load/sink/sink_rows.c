/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_rows.c -- writes records as operations ROWS (batch/batch_load.h), for a database
 * without partitions.  Each operation begins with the fields and the place of its records.
 */
#include <stdlib.h>

#include "batch/batch_load.h"
#include "batch/batch_sql.h"
#include "engine/records/store/records_loader.h"
#include "internal/kiln_frontend.h"
#include "load/sink/sink_internal.h"

/* With so many fields that they fill a batch, the records still get most of the bytes. */
enum { RECORDS_PER_HEAD = 4 };
/* A leader stores this much in a fraction of a second, for which it holds the writer lock. */
enum { COMMIT_BYTES = 8 << 20 };

struct named_field {
    kiln_field number;
    uint8_t type, flags;
};

static void
entry_add(struct sink_rows *rows, enum batch_entry_kind kind, uint64_t number,
          struct ftk_span string)
{
    batch_entry_write(&rows->entries, (struct batch_entry){kind, number, string});
}

static ftk_status
change_note(void *context, const struct sink_change *change)
{
    struct sink_rows *rows = context;
    const kiln_field_info *info = change->field;
    struct named_field field = {info->field, .type = change->named.column.base};

    field.flags |= change->is_new ? BATCH_FIELD_NEW : 0;
    field.flags |= info->container != 0 ? BATCH_FIELD_LOCAL : 0;
    field.flags |= (info->flags & KILN_FIELD_INFERRED) != 0 ? BATCH_FIELD_INFERRED : 0;
    field.flags |= change->is_widened ? BATCH_FIELD_WIDENED : 0;
    ftk_buffer_add(&rows->fields, &field, sizeof(field));
    if (change->is_listed)
        schema_named_write(&rows->named, change->named);
    return ftk_buffer_status(rows->fields.failed ? &rows->fields : &rows->named);
}

static int
field_compare(const void *left, const void *right)
{
    const struct named_field *a = left, *b = right;

    return (a->number > b->number) - (a->number < b->number);
}

/* In the order of their numbers, new fields usually get the same ones from the leader. */
static ftk_status
fields_add(struct sink_rows *rows, kiln_txn *txn)
{
    struct named_field *fields = (void *)rows->fields.bytes;
    const size_t count = rows->fields.size / sizeof(*fields);
    ftk_status rc;

    if (count > 0)
        qsort(fields, count, sizeof(*fields), field_compare);
    for (size_t i = 0; i < count; i++) {
        char bytes[2 + KILN_NAME_MAX + 1] = {(char)fields[i].type, (char)fields[i].flags};

        FTK_TRY(kiln_field_name(txn, fields[i].number, bytes + 2, KILN_NAME_MAX + 1));
        entry_add(rows, BATCH_ENTRY_FIELD, fields[i].number,
                  (struct ftk_span){(const uint8_t *)bytes, 2 + strlen(bytes + 2)});
        batch_body_type_note(&rows->types, fields[i].number, fields[i].type);
    }
    rc = ftk_buffer_status(&rows->types);
out:
    return rc;
}

/* The first operation of a commit needs its container. */
static ftk_status
container_add(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    ftk_status rc;

    if (sink->target.creates)
        FTK_TRY(LOAD_SPOOL_ADD(&cluster->spool, load_text("CONTAINER"), load_text(sink->name)));
    FTK_TRY(kiln_container_compression(sink->txn, sink->target.container, KILN_MEASURE_NONE,
                                       &compression));
    if (compression.enabled && !cluster->is_compressed)
        FTK_TRY(LOAD_SPOOL_ADD(&cluster->spool, load_text("COMPRESS"), load_text(sink->name),
                               load_text("ON")));
    cluster->is_compressed = compression.enabled;
out:
    return rc;
}

/* Begin an operation if none is open, and give it the columns if they have changed. */
static ftk_status
columns_add(struct sink_cluster *cluster)
{
    struct sink_rows *rows = &cluster->rows;
    struct load_sink *sink = cluster->sink;
    const bool begins = !rows->is_open;
    ftk_status rc = FTK_OK;

    if (!begins && !sink__has_changes(&cluster->known, sink))
        return rc;
    if (!rows->has_container)
        FTK_TRY(container_add(cluster));
    rows->has_container = rows->is_open = true;
    ftk_buffer_clear(&rows->named);
    ftk_buffer_clear(&rows->fields);
    FTK_TRY(sink__changes_take(&cluster->known, sink, change_note, rows));
    FTK_TRY(fields_add(rows, sink->txn));
    if (rows->named.size > 0)
        entry_add(rows, BATCH_ENTRY_COLUMNS, 0, ftk_buffer_span(&rows->named));
    if (sink->target.is_table)
        entry_add(rows, BATCH_ENTRY_GIVEN, sink->target.is_lenient,
                  ftk_buffer_span(&sink->target.given));
    if (begins) {
        rows->has_file = false;
        rows->full_bytes = RECORDS_PER_HEAD * rows->entries.size;
        if (rows->full_bytes < load_spool_batch_bytes(&cluster->spool))
            rows->full_bytes = load_spool_batch_bytes(&cluster->spool);
    }
out:
    return rc;
}

/* A row's parent must come before the end of its transaction. */
static bool
should_commit(const struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;

    if ((sink->needs & SQL_LOAD_LATER_ROWS) != 0 && !sink->ignores_references)
        return false;
    return cluster->spool.file != NULL && ftk_temp_size(cluster->spool.file) >= COMMIT_BYTES;
}

static ftk_status
operation_end(struct sink_cluster *cluster, struct ftk_span witness)
{
    struct sink_rows *rows = &cluster->rows;
    char flags[LOAD_NUMBER_BYTES];
    ftk_status rc = ftk_buffer_status(&rows->entries);

    FTK_ASSERT(rows->is_open);
    if (rc == FTK_OK)
        rc = LOAD_SPOOL_ADD(&cluster->spool, load_text("ROWS"), load_text(cluster->sink->name),
                            load_number(flags, rows->replaces ? BATCH_LOAD_REPLACES : 0), witness,
                            ftk_buffer_span(&rows->entries));
    ftk_buffer_clear(&rows->entries);
    ftk_buffer_clear(&rows->types);
    rows->is_open = false;
    cluster->sink->should_commit = should_commit(cluster);
    return rc;
}

static void
place_add(struct sink_rows *rows, const struct load_sink *sink)
{
    if (!rows->has_file)
        entry_add(rows, BATCH_ENTRY_FILE, 0, load_text(rows->file != NULL ? rows->file : ""));
    if (!rows->has_file || sink->line != rows->line_next)
        entry_add(rows, BATCH_ENTRY_LINE, sink->line, load_text(sink->unit));
    rows->has_file = true;
    rows->line_next = sink->line + 1;
}

/* An operation ends only before a record, so the last one of a commit has a witness. */
ftk_status
sink__rows_add(struct sink_cluster *cluster, const kiln_record *record, uint64_t id, bool replaces)
{
    struct sink_rows *rows = &cluster->rows;
    struct load_sender *to = &cluster->to;
    kiln_slice body;
    ftk_status rc;

    if (rows->is_open && rows->entries.size >= rows->full_bytes)
        FTK_TRY(operation_end(cluster, load_text("")));
    FTK_ASSERT(replaces == rows->replaces || to->queued == 0);
    rows->replaces = replaces;
    FTK_TRY(columns_add(cluster));
    place_add(rows, cluster->sink);
    if (cluster->sink->refusals != NULL)
        entry_add(rows, BATCH_ENTRY_LABEL, 0, cluster->sink->label);
    if (rows->types.size > 0 &&
        records_loader_body(record, (kiln_slice){rows->types.bytes, rows->types.size}, &body)) {
        entry_add(rows, BATCH_ENTRY_BODY, id, (struct ftk_span){body.data, body.size});
    } else {
        ftk_buffer_clear(&to->text);
        FTK_TRY(batch_items_take(record, &to->items));
        batch_sql_items_write((const void *)to->items.bytes, to->items.size / sizeof(kiln_item),
                              &to->text);
        FTK_TRY(ftk_buffer_status(&to->text));
        entry_add(rows, BATCH_ENTRY_ITEMS, id, ftk_buffer_span(&to->text));
    }
    FTK_TRY(ftk_buffer_status(&rows->entries));
    to->queued++;
out:
    return rc;
}

/* A commit without records still defines the container and its columns. */
ftk_status
sink__rows_end(struct sink_cluster *cluster, struct ftk_span witness)
{
    const ftk_status rc = columns_add(cluster);

    cluster->rows.has_container = false;
    return rc == FTK_OK ? operation_end(cluster, witness) : rc;
}

void
sink__rows_release(struct sink_rows *rows)
{
    ftk_buffer_release(&rows->entries);
    ftk_buffer_release(&rows->types);
    ftk_buffer_release(&rows->fields);
    ftk_buffer_release(&rows->named);
}
