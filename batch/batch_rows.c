/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_rows.c -- ROWS: stores a loader's records in a container or table (batch_load.h). */
#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_load.h"
#include "batch/batch_witness.h"
#include "batch/schema_lists.h"
#include "engine/records/store/records_loader.h"
#include "internal/kiln_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_load.h"
#include "sql/sql_partitions.h"

enum { CONTAINER, FLAGS, WITNESS, ENTRIES };
enum {
    FIELDS_MAX = 1 << 20, /* above every field's number */
    CHECK_STRIDE = 256,   /* entries between checks whether the batch must stop */
    FILE_BYTES_MAX = 100, /* of a file's name in a message */
};

struct rows {
    struct batch_step *step;
    bool replaces;
    uint64_t id_stored; /* of a recent record; 0: none is known */

    struct ftk_buffer numbers; /* kiln_field: the database's, by the client's number */
    struct ftk_buffer types;   /* of the client's fields */
    bool renumbers;            /* one of those has another number or type here */
    struct schema_types cached;

    /* For a table from CREATE TABLE. */
    kiln_sql *sql; /* the session's, so its pragmas apply */
    const struct sql_load_calls *calls;
    struct sql_load *table;

    /* The place of the next record, for messages. */
    struct ftk_span file, unit;
    uint64_t line;

    struct ftk_span label;     /* of the next record; empty: its refusal is an error */
    struct ftk_buffer refused; /* the elements of the reply */
    uint64_t refused_count;
};

void
batch_body_type_note(struct ftk_buffer *types, kiln_field field, uint8_t type)
{
    while (!types->failed && types->size <= field)
        ftk_buffer_u8(types, 0);
    if (!types->failed)
        types->bytes[field] = type != KILN_ANY ? type : 0;
}

ftk_status
batch_items_take(const kiln_record *record, struct ftk_buffer *items)
{
    size_t count = 0;
    ftk_status rc = kiln_record_items_marked(record, (void *)items->bytes,
                                             items->capacity / sizeof(kiln_item), &count);

    ftk_buffer_clear(items);
    if (rc == FTK_TRUNCATED) {
        (void)ftk_buffer_reserve(items, count * sizeof(kiln_item));
        FTK_TRY(ftk_buffer_status(items));
        rc = kiln_record_items_marked(record, (void *)items->bytes, count, &count);
    }
    items->size = rc == FTK_OK ? count * sizeof(kiln_item) : 0;
out:
    return rc;
}

/* ---- tables ---- */

static ftk_status
sql_checked(const struct rows *rows, kiln_status status)
{
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(rows->sql));
}

/* It leaves rows->table NULL for any other container. */
static ftk_status
table_open(struct rows *rows)
{
    struct batch_step *step = rows->step;
    char name[KILN_NAME_MAX + 1];
    kiln_slice declaration;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[CONTAINER], name));
    if ((rc = kiln_coll_open(step->txn, SQL_DECLARATIONS, 0, &coll)) == FTK_OK)
        rc = kiln_get(step->txn, coll, name, strlen(name), &declaration);
    if (rc == FTK_OK)
        rc = sql_checked(rows, rows->calls->open(rows->sql, name, NULL, &rows->table));
    else if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

/* ---- fields and columns ---- */

/* 0: the database lacks the field. */
static kiln_field
number_of(const struct rows *rows, kiln_field given)
{
    const kiln_field *numbers = (const void *)rows->numbers.bytes;

    return given < rows->numbers.size / sizeof(*numbers) ? numbers[given] : 0;
}

static ftk_status
field_take(struct rows *rows, struct batch_entry entry)
{
    struct ftk_reader reader = {.left = entry.string};
    const kiln_type type = ftk_reader_u8(&reader);
    const uint8_t flags = ftk_reader_u8(&reader);
    const struct batch_step *step = rows->step;
    char name[KILN_NAME_MAX + 1];
    kiln_field field = 0;
    kiln_type stored;
    ftk_status rc;

    if (reader.failed || entry.number == 0 || entry.number >= FIELDS_MAX || type > KILN_ANY)
        return batch__load_malformed();
    FTK_TRY(batch__name(reader.left, name));
    if ((flags & BATCH_FIELD_NEW) != 0)
        rc = kiln_container_field_define(step->txn, step->container, name, type,
                                         (flags & BATCH_FIELD_INFERRED ? KILN_FIELD_INFERRED : 0) |
                                             (flags & BATCH_FIELD_LOCAL ? KILN_FIELD_LOCAL : 0) |
                                             (type == KILN_ANY ? KILN_FIELD_WIDEN : 0),
                                         &field);
    FTK_TRY(rc == FTK_EXISTS ? FTK_OK : rc); /* another load was first */
    rc = kiln_container_field_find(step->txn, step->container, name, &field, &stored);
    if (rc == FTK_NOTFOUND) { /* it was dropped, and may not be needed */
        rows->renumbers = true;
        field = 0;
    } else {
        FTK_TRY(rc);
        if ((flags & BATCH_FIELD_WIDENED) != 0)
            FTK_TRY(kiln_columns_set(step->txn, 0, &(kiln_column_info){.field = field}, 1));
        rows->renumbers |= field != entry.number || (stored != type && stored != KILN_ANY);
    }
    while (!rows->numbers.failed && rows->numbers.size / sizeof(field) <= entry.number)
        ftk_buffer_u32(&rows->numbers, 0);
    FTK_TRY(ftk_buffer_status(&rows->numbers));
    memcpy(rows->numbers.bytes + entry.number * sizeof(field), &field, sizeof(field));
    batch_body_type_note(&rows->types, (kiln_field)entry.number, (uint8_t)type);
    rc = ftk_buffer_status(&rows->types);
out:
    return rc;
}

/* With `singly`, it converts the column at once, or else widens it. */
static ftk_status
column_take(struct rows *rows, struct schema_named *named, bool singly)
{
    const kiln_container container = rows->step->container;
    kiln_column_info *column = &named->column, stored, alone;
    kiln_txn *txn = rows->step->txn;
    struct ftk_error cause;
    ftk_status rc;

    FTK_TRY(kiln_container_field_find(txn, container, named->name, &column->field, NULL));
    FTK_TRY(kiln_column_describe(txn, container, column->field, &stored));
    if ((stored.flags & KILN_COLUMN_USED) != 0 && schema_named_merge(named, stored) != FTK_OK) {
        ftk_error_copy(&cause, FTK_CONFLICT);
        FTK_TRY(FTK_FAIL(BATCH_LOAD_RETYPED, "%s", cause.text));
    }
    rows->renumbers |= column->type != 0 && column->type != stored.type && column->type != KILN_ANY;
    if (!singly)
        goto out;
    alone = *column;
    alone.flags &= KILN_COLUMN_DECLARED;
    rc = kiln_columns_set(txn, container, &alone, 1);
    if (rc == FTK_CONSTRAINT && (rc = schema_named_widen(named)) != FTK_OK) {
        ftk_error_copy(&cause, rc);
        rc = FTK_FAIL(rc, "column '%.64s': %s", named->name, cause.text);
    }
out:
    return rc;
}

static ftk_status
columns_take(struct rows *rows, struct ftk_span bytes, bool singly)
{
    struct ftk_buffer *columns = &rows->step->items;
    struct ftk_reader reader = {.left = bytes};
    struct schema_named named;
    ftk_status rc;

    ftk_buffer_clear(columns);
    memset(rows->cached.slots, 0, sizeof(rows->cached.slots));
    while (schema_named_read(&reader, &named)) {
        FTK_TRY(column_take(rows, &named, singly));
        named.column.flags |= KILN_COLUMN_LAST;
        ftk_buffer_add(columns, &named.column, sizeof(named.column));
    }
    FTK_TRY(reader.failed ? batch__load_malformed() : ftk_buffer_status(columns));
    rc = kiln_columns_set(rows->step->txn, rows->step->container, (void *)columns->bytes,
                          columns->size / sizeof(named.column));
out:
    return rc;
}

static ftk_status
given_take(struct rows *rows, struct batch_entry entry)
{
    struct ftk_buffer *fields = &rows->step->items;
    struct ftk_reader reader = {.left = entry.string};

    ftk_buffer_clear(fields);
    while (reader.left.size > 0 && !reader.failed) {
        const kiln_field field = number_of(rows, ftk_reader_u32(&reader));

        ftk_buffer_add(fields, &field, sizeof(field));
    }
    if (reader.failed)
        return batch__load_malformed();
    if (rows->table != NULL && !fields->failed)
        rows->calls->given(rows->table, (const void *)fields->bytes,
                           fields->size / sizeof(kiln_field), entry.number != 0);
    return ftk_buffer_status(fields);
}

/* ---- records ---- */

/* From step->items to step->records[0], with the database's numbers and types. */
static ftk_status
record_renumber(struct rows *rows)
{
    struct batch_step *step = rows->step;
    kiln_item *items = (void *)step->items.bytes;
    const size_t count = step->items.size / sizeof(*items);
    ftk_status rc = FTK_OK;

    for (kiln_item *item = items; item < items + count; item++) {
        if (item->field == 0) /* a mark */
            continue;
        if ((item->field = number_of(rows, item->field)) == 0)
            return FTK_FAIL(FTK_NOTFOUND, "one of its fields was dropped during the load");
    }
    if (rows->table == NULL)
        FTK_TRY(schema_items_fit(step->txn, step->container, &rows->cached, items, count));
    kiln_record_clear(step->records[0]);
    if (count > 0)
        rc = kiln_record_append(step->records[0], items, count);
out:
    return rc;
}

/* Into step->records[0]. */
static ftk_status
record_decode(struct rows *rows, struct batch_entry entry)
{
    struct batch_step *step = rows->step;
    const kiln_slice types = {rows->types.bytes, rows->types.size};
    const kiln_slice body = {entry.string.bytes, entry.string.size};
    const bool is_body = entry.kind == BATCH_ENTRY_BODY;
    const bool is_ready = is_body && !rows->renumbers;
    ftk_status rc;

    if (is_body)
        rc = (ftk_status)records_loader_decode(step->records[is_ready ? 0 : 1], types, body);
    else
        rc = batch_sql_items_read(entry.string, &step->items);
    if (rc != FTK_OK)
        return rc == FTK_NOMEM ? rc : batch__load_malformed();
    if (is_ready)
        return FTK_OK;
    if (is_body)
        FTK_TRY(batch_items_take(step->records[1], &step->items));
    rc = record_renumber(rows);
out:
    return rc;
}

static void
refusal_add(struct rows *rows, const struct ftk_error *cause)
{
    const struct resp_out out = {&rows->refused, rows->step->out.resp3};

    resp_bulk(out, rows->label.bytes, rows->label.size);
    resp_integer(out, cause->status);
    resp_text(out, cause->text);
    rows->refused_count += 3;
}

static ftk_status
record_store(struct rows *rows, struct batch_entry entry)
{
    const struct batch_step *step = rows->step;
    const kiln_record *record = step->records[0];
    uint64_t id = entry.number;
    struct ftk_error cause;
    ftk_status rc;

    FTK_TRY(record_decode(rows, entry));
    if (rows->table == NULL && (rows->label.size > 0 || step->batch->session->checks_rows))
        FTK_TRY(kiln_record_check_unique(step->txn, step->container, rows->replaces ? id : 0,
                                         record, &(uint64_t){0}));
    if (rows->table != NULL)
        rc = sql_checked(rows, rows->calls->row(rows->table, record, &id, rows->replaces));
    else if (id == 0 || !rows->replaces)
        rc = kiln_record_add(step->txn, step->container, record, &id);
    else
        rc = kiln_record_upsert(step->txn, step->container, id, record, NULL);
    if (rc == FTK_OK && id != 0)
        rows->id_stored = id;
out:
    if (rc != FTK_OK)
        ftk_error_copy(&cause, rc);
    if (rows->label.size > 0 && batch_load_is_refusal(rc)) {
        refusal_add(rows, &cause);
        rc = FTK_OK;
    }
    if (rc == FTK_OK) {
        rows->label.size = 0;
        rows->line++;
        return rc;
    }
    return FTK_FAIL(rc, "%.*s%s%.*s %" PRIu64 ": %s", (int)rows->file.size, rows->file.bytes,
                    rows->file.size > 0 ? ": " : "", (int)rows->unit.size, rows->unit.bytes,
                    rows->line, cause.text);
}

static ftk_status
entry_take(struct rows *rows, struct batch_entry entry)
{
    ftk_status rc = FTK_OK;

    switch (entry.kind) {
    case BATCH_ENTRY_BODY:
    case BATCH_ENTRY_ITEMS: return record_store(rows, entry);
    case BATCH_ENTRY_FIELD: return field_take(rows, entry);
    case BATCH_ENTRY_GIVEN: return given_take(rows, entry);
    case BATCH_ENTRY_COLUMNS:
        rc = columns_take(rows, entry.string, false);
        return rc == FTK_CONSTRAINT ? columns_take(rows, entry.string, true) : rc;
    case BATCH_ENTRY_FILE:
        rows->file = entry.string;
        if (rows->file.size > FILE_BYTES_MAX) /* its end tells more */
            rows->file = (struct ftk_span){rows->file.bytes + rows->file.size - FILE_BYTES_MAX,
                                           FILE_BYTES_MAX};
        return rc;
    case BATCH_ENTRY_LABEL:
        rows->label = entry.string;
        if (rows->table != NULL)
            rows->calls->isolate(rows->table);
        return rc;
    case BATCH_ENTRY_LINE:
        rows->line = entry.number;
        rows->unit = entry.string;
        return rc;
    default: return batch__load_malformed();
    }
}

static ftk_status
witness_store(const struct rows *rows)
{
    const struct batch_step *step = rows->step;
    kiln_coll coll;
    ftk_status rc = FTK_OK;

    if (step->arguments[WITNESS].size == 0 || rows->id_stored == 0)
        return rc;
    FTK_TRY(kiln_coll_open(step->txn, BATCH_LOADS, KILN_COLL_CREATE, &coll));
    rc = batch_witness_store(step->txn, step->container, rows->id_stored, coll,
                             step->arguments[WITNESS]);
out:
    return rc;
}

/* ROWS container flags witness entries */
ftk_status
batch__rows_run(struct batch_step *step)
{
    struct rows rows = {.step = step,
                        .cached.fits_all = true,
                        .sql = step->batch->session->sql,
                        .calls = kiln_sql_load_calls(),
                        .file = batch__text(""),
                        .unit = batch__text("record"),
                        .line = 1};
    struct ftk_buffer uploaded = {0};
    struct ftk_reader entries = {0};
    uint32_t flags = 0;
    ftk_status rc;

    FTK_TRY(batch__load_flags(step, &flags));
    FTK_TRY(batch__load_entries(step, step->arguments[ENTRIES], &uploaded, &entries.left));
    rows.replaces = (flags & BATCH_LOAD_REPLACES) != 0;
    step->batch->session->checks_rows |= (flags & BATCH_LOAD_CHECKS) != 0;
    FTK_TRY(table_open(&rows));
    for (uint64_t count = 1; entries.left.size > 0; count++) {
        if (count % CHECK_STRIDE == 0)
            FTK_TRY(batch__stop_check(step));
        FTK_TRY(entry_take(&rows, batch_entry_read(&entries)));
    }
    rc = witness_store(&rows);
out:
    rows.calls->close(rows.table);
    ftk_buffer_release(&uploaded);
    ftk_buffer_release(&rows.numbers);
    ftk_buffer_release(&rows.types);
    if (rc == FTK_OK && rows.refused_count > 0)
        rc = batch__list_reply(step, rc, &rows.refused, rows.refused_count);
    else
        rc = batch__ok_reply(step, rc);
    ftk_buffer_release(&rows.refused);
    return rc;
}
