/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_reads.c -- SQLREAD and SQLGUARD: a partition's share of SQL that writes.
 *
 * The client fetches the records that a filter selects.  Its commit has the same operation with the
 * digest of those records, which fails if any has been added, changed or deleted since.
 *
 * A read that examines many records is *large*, and gets a bookmark (batch_journal.h).  Its check
 * then examines only the records that were written after the bookmark.  None of them may be among
 * those that the read has returned, and none may match the filter now.
 */
#include <stdlib.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_sql_concurrent.h"
#include "batch/schema_change.h"
#include "batch/schema_fill.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "internal/kiln_foreign_values.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_partitions.h"

enum { PLACE = 1, FILTER = 2, DIGEST = 3 }; /* arguments of SQLREAD */
enum {
    PATH_FIELDS_MAX = KILN_RECORD_DEPTH_MAX + 1,
    ROWS_AT_ONCE = 256,
    LARGE_READS = 256,      /* records and index entries that a large read examines */
    REPLY_MARGIN = 4 << 10, /* for the rest of a reply */
};

/* ---- records ---- */

static bool
has_data(uint32_t type)
{
    return type == KILN_TEXT || type == KILN_BYTES;
}

static bool
has_span(const kiln_item *item)
{
    return has_data(item->type) || (item->type == KILN_MARK && item->integer >= KILN_MARK_KEY);
}

void
batch_sql_items_write(const kiln_item *items, size_t count, struct ftk_buffer *bytes)
{
    size_t size = FTK_VARINT_MAX + count * (2 * FTK_VARINT_MAX + 3);
    uint8_t *at;

    for (size_t i = 0; i < count; i++)
        size += has_span(&items[i]) ? items[i].data.size : 0;
    if ((at = ftk_buffer_reserve(bytes, size)) == NULL)
        return;
    at = ftk_varint_put(at, count);
    for (const kiln_item *item = items; item < items + count; item++) {
        uint64_t bits = (uint64_t)item->integer;

        at = ftk_varint_put(at, item->field);
        *at++ = (uint8_t)item->type;
        *at++ = (uint8_t)item->depth;
        if (item->type == KILN_DOUBLE)
            memcpy(&bits, &item->real, sizeof(bits));
        if (item->type == KILN_BOOL || item->type == KILN_MARK) {
            *at++ = (uint8_t)bits;
        } else if (!has_data(item->type) && item->type != KILN_GROUP) {
            ftk_put_le64(at, bits);
            at += sizeof(bits);
        }
        if (has_span(item)) {
            at = ftk_varint_put(at, item->data.size);
            if (item->data.size > 0)
                memcpy(at, item->data.data, item->data.size);
            at += item->data.size;
        }
    }
    bytes->size = (size_t)(at - bytes->bytes);
}

static kiln_item
item_read(struct ftk_reader *reader)
{
    kiln_item item = {.field = (kiln_field)ftk_reader_varint(reader)};

    item.type = (kiln_type)ftk_reader_u8(reader);
    item.depth = ftk_reader_u8(reader);
    if (item.type == KILN_BOOL || item.type == KILN_MARK)
        item.integer = ftk_reader_u8(reader);
    else if (!has_data(item.type) && item.type != KILN_GROUP)
        item.integer = (int64_t)ftk_reader_u64(reader);
    if (item.type == KILN_DOUBLE)
        memcpy(&item.real, &item.integer, sizeof(item.real));
    if (has_span(&item)) {
        struct ftk_span data = partition_span_get(reader);

        item.data = (kiln_slice){data.bytes, data.size};
    }
    return item;
}

ftk_status
batch_sql_record_write(const kiln_record *record, struct ftk_buffer *items,
                       struct ftk_buffer *bytes)
{
    size_t count = 0;
    kiln_item *array;
    ftk_status rc;

    ftk_buffer_clear(items);
    do { /* the buffer of the previous record is usually large enough */
        array = (void *)ftk_buffer_reserve(items, (count + 1) * sizeof(*array));
        FTK_TRY(ftk_buffer_status(items));
        rc = kiln_record_items_marked(record, array, items->capacity / sizeof(*array), &count);
    } while (rc == FTK_TRUNCATED);
    FTK_TRY(rc);
    items->size = count * sizeof(*array);
    batch_sql_items_write(array, count, bytes);
    rc = ftk_buffer_status(bytes);
out:
    return rc;
}

ftk_status
batch_sql_items_read(struct ftk_span bytes, struct ftk_buffer *items)
{
    struct ftk_reader reader = {.left = bytes};
    uint64_t count = ftk_reader_varint(&reader);

    ftk_buffer_clear(items);
    for (uint64_t i = 0; i < count && !reader.failed; i++) {
        kiln_item item = item_read(&reader);

        ftk_buffer_add(items, &item, sizeof(item));
    }
    if (!ftk_reader_ended(&reader))
        return FTK_FAIL(FTK_CORRUPT, "a partition has sent a malformed record");
    return ftk_buffer_status(items);
}

ftk_status
batch_sql_record_read(struct ftk_span bytes, struct ftk_buffer *items, kiln_record *record)
{
    ftk_status rc = batch_sql_items_read(bytes, items);

    kiln_record_clear(record);
    if (rc != FTK_OK || items->size == 0)
        return rc;
    return kiln_record_append(record, (const void *)items->bytes, items->size / sizeof(kiln_item));
}

uint64_t
batch_sql_digest(uint64_t id, struct ftk_span record)
{
    return ftk_checksum(record.bytes, record.size, id);
}

/* ---- filters ---- */

static void
scalar_write(const kiln_datum *value, struct ftk_buffer *bytes)
{
    ftk_buffer_u8(bytes, (uint8_t)value->type);
    if (has_data(value->type))
        partition_span_put(bytes, (struct ftk_span){value->data, value->size});
    else if (value->type != KILN_DATUM_NULL)
        ftk_buffer_u64(bytes, (uint64_t)value->integer); /* or the bits of a double */
}

static kiln_datum
scalar_read(struct ftk_reader *reader)
{
    kiln_datum value = {.type = ftk_reader_u8(reader)};

    if (has_data(value.type)) {
        struct ftk_span data = partition_span_get(reader);

        value.size = (uint32_t)data.size;
        value.data = data.bytes;
    } else if (value.type != KILN_DATUM_NULL) {
        value.integer = (int64_t)ftk_reader_u64(reader);
    }
    reader->failed |= value.type > KILN_DATETIME && value.type != KILN_DATUM_ID;
    return value;
}

void
batch_sql_filter_write(const struct sql_filter *filter, struct ftk_buffer *bytes)
{
    ftk_buffer_u8(bytes, (uint8_t)filter->count);
    for (const struct sql_match *at = filter->matches; at < filter->matches + filter->count; at++) {
        const char *collation =
            at->path.collation != 0 ? kiln_transform_name(at->path.collation) : "";
        bool is_list = at->value.type == KILN_DATUM_LIST;

        FTK_ASSERT(at->op == KILN_OP_IN || !is_list);
        ftk_buffer_u8(bytes, (uint8_t)at->op);
        partition_span_put(bytes, (struct ftk_span){(const uint8_t *)collation, strlen(collation)});
        ftk_buffer_u8(bytes, (uint8_t)at->path.count);
        for (uint32_t i = 0; i < at->path.count; i++)
            ftk_buffer_varint(bytes, at->path.fields[i]);
        if (at->op == KILN_OP_IN)
            ftk_buffer_varint(bytes, is_list ? at->value.size : 1);
        for (uint32_t i = 0; i < (is_list ? at->value.size : 1); i++)
            scalar_write(is_list ? &at->value.list[i] : &at->value, bytes);
    }
    if (filter->first.limit == 0)
        return;
    ftk_buffer_varint(bytes, filter->first.limit);
    ftk_buffer_u8(bytes, filter->first.count);
    ftk_buffer_u8(bytes, filter->first.descending);
    for (uint32_t i = 0; i < filter->first.count; i++)
        ftk_buffer_varint(bytes, filter->first.keys[i]);
}

/* A decoded filter, as the arguments of a query. */
struct selection {
    uint32_t count, term_count;
    kiln_term terms[2 * SQL_MATCHES_MAX + 3]; /* with room for selection_narrow */
    kiln_datum values[SQL_MATCHES_MAX + 1];
    kiln_datum *lists[SQL_MATCHES_MAX]; /* owned */
    kiln_field paths[SQL_MATCHES_MAX][PATH_FIELDS_MAX];
    struct sql_first first;
    kiln_column order[SQL_FILTER_ORDER_MAX];
};

static void
first_read(struct ftk_reader *reader, struct sql_first *first, kiln_column *order)
{
    first->limit = ftk_reader_varint(reader);
    first->count = ftk_reader_u8(reader);
    first->descending = ftk_reader_u8(reader);
    reader->failed |= first->limit == 0 || first->count > SQL_FILTER_ORDER_MAX;
    for (uint32_t i = 0; i < first->count && !reader->failed; i++) {
        first->keys[i] = (kiln_field)ftk_reader_varint(reader);
        order[i] = (kiln_column){.flags = first->descending >> i & 1 ? KILN_DESCENDING : 0,
                                 .path = {&first->keys[i], first->keys[i] != 0, 0}};
    }
}

static ftk_status
match_read(struct ftk_reader *reader, uint32_t number, struct selection *selection)
{
    kiln_term term = {.op = ftk_reader_u8(reader), .parameter = number};
    struct ftk_span collation = partition_span_get(reader);
    char name[KILN_NAME_MAX + 1];
    uint64_t size;
    ftk_status rc = FTK_OK;

    term.path = (kiln_path){selection->paths[number], ftk_reader_u8(reader), 0};
    reader->failed |= term.path.count > PATH_FIELDS_MAX || term.op > SQL_MATCH_MISSING;
    for (uint32_t i = 0; i < term.path.count && !reader->failed; i++)
        selection->paths[number][i] = (kiln_field)ftk_reader_varint(reader);
    size = term.op == KILN_OP_IN ? ftk_reader_varint(reader) : 1;
    if ((reader->failed |= size > reader->left.size))
        return rc;
    if (collation.size > 0) {
        FTK_TRY(batch__name(collation, name));
        FTK_TRY(kiln_transform_find(name, &term.path.collation));
    }
    FTK_TRY(FTK_NEW_ARRAY(&selection->lists[number], size + 1));
    for (uint64_t i = 0; i < size; i++)
        selection->lists[number][i] = scalar_read(reader);
    selection->values[number] =
        term.op == KILN_OP_IN
            ? (kiln_datum){KILN_DATUM_LIST, (uint32_t)size, .list = selection->lists[number]}
            : selection->lists[number][0];
    bool negates = term.op == SQL_MATCH_MISSING;

    if (negates || term.op == KILN_OP_EXISTS)
        term = (kiln_term){.op = KILN_OP_EXISTS, .path = term.path};
    selection->terms[selection->term_count++] = term;
    if (negates)
        selection->terms[selection->term_count++] = (kiln_term){.op = KILN_OP_NOT};
out:
    return rc;
}

static ftk_status
selection_read(struct ftk_span bytes, struct selection *selection)
{
    struct ftk_reader reader = {.left = bytes};
    ftk_status rc = FTK_OK;

    selection->count = ftk_reader_u8(&reader);
    reader.failed |= selection->count > SQL_MATCHES_MAX;
    for (uint32_t i = 0; i < selection->count && !reader.failed; i++)
        FTK_TRY(match_read(&reader, i, selection));
    if (reader.left.size > 0)
        first_read(&reader, &selection->first, selection->order);
    if (!ftk_reader_ended(&reader))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the filter is malformed"));
    if (selection->count > 1)
        selection->terms[selection->term_count++] =
            (kiln_term){.op = KILN_OP_AND, .operands = selection->count};
out:
    return rc;
}

static void
selection_release(struct selection *selection)
{
    for (uint32_t i = 0; i < SQL_MATCHES_MAX; i++)
        ftk_free(selection->lists[i]);
}

/* Add the condition that the id is in a list.  The caller sets that value. */
static kiln_datum *
selection_narrow(struct selection *selection)
{
    selection->terms[selection->term_count++] =
        (kiln_term){.op = KILN_OP_IN, .parameter = selection->count};
    if (selection->count > 0)
        selection->terms[selection->term_count++] = (kiln_term){.op = KILN_OP_AND, .operands = 2};
    return &selection->values[selection->count++];
}

/* SQL names a boolean or an instant only for a column whose values keep their types. */
static bool
keeps_types(const struct selection *selection, kiln_field field)
{
    for (const kiln_term *term = selection->terms; term < selection->terms + selection->term_count;
         term++) {
        if (term->path.count != 1 || term->path.fields[0] != field || term->op == KILN_OP_EXISTS)
            continue;
        const uint32_t size = term->op == KILN_OP_IN ? selection->values[term->parameter].size : 1;
        const kiln_datum *list = selection->lists[term->parameter];

        for (uint32_t i = 0; i < size; i++)
            if (list[i].type == KILN_BOOL || list[i].type == KILN_DATETIME)
                return true;
    }
    return false;
}

/* Compare and sort the columns as the client's own query will (kiln_foreign_values.h). */
static void
selection_show(const struct selection *selection, kiln_query *query)
{
    for (uint32_t t = 0; t < selection->term_count; t++) {
        const kiln_term *term = &selection->terms[t];

        if (term->path.count == 1 && term->op != KILN_OP_MATCH &&
            !keeps_types(selection, term->path.fields[0]))
            kiln_query_show(query, term->path.fields[0]);
    }
    for (uint32_t i = 0; i < selection->first.count; i++)
        kiln_query_show(query, selection->first.keys[i]);
}

/* ---- SQLREAD ---- */

/* A filter that names ids or values of the partition key locks those, and any other the
 * container.  A write locks both the id and that value, so no matching record can appear. */
static ftk_status
selection_lock(struct batch_step *step, const struct selection *selection)
{
    for (uint32_t t = 0; t < selection->term_count; t++) {
        const kiln_term *term = &selection->terms[t];
        const kiln_datum *list = selection->lists[term->parameter];
        uint32_t size = term->op == KILN_OP_IN ? selection->values[term->parameter].size : 1;
        bool by_id = term->path.count == 0;
        bool fits = (term->op == KILN_OP_EQ || term->op == KILN_OP_IN) &&
                    (by_id || (term->path.count == 1 && term->path.collation == 0 &&
                               term->path.fields[0] == step->rules.key));
        ftk_status rc = FTK_OK;

        for (uint32_t i = 0; fits && i < size; i++)
            fits = list[i].type == KILN_INT || (!by_id && has_data(list[i].type));
        if (!fits)
            continue;
        for (uint32_t i = 0; i < size && rc == FTK_OK; i++) {
            kiln_item key = {.type = (kiln_type)list[i].type, .integer = list[i].integer};

            if (has_data(key.type))
                key.data = (kiln_slice){list[i].data, list[i].size};
            rc = by_id
                     ? batch__record_lock(step, (uint64_t)key.integer, false)
                     : batch__lock(step, (struct batch_lock){step->container,
                                                             batch__slot_of(&key, UINT32_MAX), 0});
        }
        return rc;
    }
    return batch__lock(step, (struct batch_lock){step->container, 0, BATCH_LOCK_RANGE});
}

/* One run of SQLREAD. */
struct scan {
    struct batch_step *step;
    struct selection selection;
    bool checks;
    size_t bytes_max;
    size_t page_bytes; /* the records that follow so many go to `rest`; 0: none do */

    uint64_t digest, matches;
    uint64_t examined;              /* records and index entries */
    struct ftk_buffer found, rest;  /* as in the reply */
    uint64_t rest_id;               /* the last one in `rest` */
    struct batch_bookmark bookmark; /* all zero: the read is not large */
};

/* A scan has no time limit, because it always ends.  It stops if its client leaves. */
static int
scan_progress(void *context, const kiln_query_stat *stat)
{
    struct scan *scan = context;
    struct batch_step *step = scan->step;
    uint64_t sequence;

    if (scan->page_bytes > 0 && step->journal != NULL && !step->writer &&
        scan->selection.first.limit == 0 &&
        stat->records_read + stat->entries_read >= LARGE_READS &&
        kiln_txn_applied(step->txn, &sequence) == KILN_OK)
        scan->bookmark = batch_journal_keep(step->journal, sequence);
    return batch__stop_check(step) != FTK_OK;
}

static ftk_status
record_take(struct scan *scan, uint64_t id)
{
    struct batch_step *step = scan->step;
    ftk_status rc = FTK_OK;

    scan->matches++;
    step->rows.found_id = id;
    if (scan->page_bytes == 0 || scan->found.size < scan->page_bytes) {
        ftk_buffer_clear(&step->text);
        FTK_TRY(kiln_record_get(step->txn, step->container, id, step->records[0]));
        FTK_TRY(batch_fill_conceal(step));
        FTK_TRY(batch_sql_record_write(step->records[0], &step->items, &step->text));
        scan->digest += batch_sql_digest(id, ftk_buffer_span(&step->text));
        if (scan->checks)
            goto out;
        ftk_buffer_varint(&scan->found, id);
        partition_span_put(&scan->found, ftk_buffer_span(&step->text));
    } else {
        partition_id_step_put(&scan->rest, scan->rest_id, id);
        scan->rest_id = id;
    }
    if (scan->found.size + scan->rest.size > scan->bytes_max)
        rc = FTK_FAIL(FTK_TOOBIG,
                      "a transaction reads too many rows of a table in one partition, whatever its "
                      "LIMIT or aggregates; narrow the WHERE clause, or read outside the "
                      "transaction");
out:
    return rc;
}

static ftk_status
records_take(struct scan *scan)
{
    struct batch_step *step = scan->step;
    const struct selection *selection = &scan->selection;
    kiln_query_options options = {
        .size = sizeof(options),
        .container = step->container,
        .where = selection->terms,
        .where_count = selection->term_count,
        .flags = (selection->first.limit != 0 ? KILN_QUERY_PAGED | KILN_QUERY_FIRST : 0u) |
                 KILN_QUERY_NAN_MISSING,
        .order = selection->order,
        .order_count = selection->first.count,
        .progress = scan_progress,
        .progress_context = scan};
    kiln_query_args args = {.size = sizeof(args),
                            .values = selection->values,
                            .value_count = selection->count,
                            .limit = selection->first.limit};
    kiln_query_stat stat = {.size = sizeof(stat)};
    kiln_query *query = NULL;
    kiln_rows rows;
    ftk_status rc;

    FTK_TRY(kiln_query_new(step->txn, &options, &query));
    selection_show(selection, query);
    FTK_TRY(kiln_query_start(query, step->txn, &args));
    while ((rc = kiln_query_next(query, step->txn, ROWS_AT_ONCE, &rows)) == FTK_OK)
        for (uint32_t i = 0; i < rows.count; i++)
            FTK_TRY(record_take(scan, rows.ids[i]));
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    FTK_TRY(kiln_query_stat_get(query, &stat));
    scan->examined += stat.records_read + stat.entries_read;
    if (scan_progress(scan, &stat) != 0)
        rc = batch__stop_check(step);
out:
    kiln_query_free(query);
    return rc;
}

static ftk_status
changed(void)
{
    return FTK_FAIL(FTK_CONFLICT, "the records have changed");
}

static int
id_compare(const void *a, const void *b)
{
    const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

    return (left > right) - (left < right);
}

/* List the records of the container that were written after a bookmark, also by the running
 * transaction.  Returns false if they are unknown. */
static bool
writes_list(struct batch_step *step, struct batch_bookmark bookmark, struct ftk_buffer *ids)
{
    const struct batch_write *own = (const void *)step->writes.bytes;
    uint64_t sequence;

    if (step->journal == NULL || !step->writer || step->writes.failed ||
        kiln_txn_applied(step->txn, &sequence) != KILN_OK ||
        !batch_journal_list(step->journal, bookmark, sequence, step->container, ids))
        return false;
    for (size_t i = 0; i < step->writes.size / sizeof(*own); i++)
        if (own[i].container == step->container)
            ftk_buffer_add(ids, &own[i].id, sizeof(own[i].id));
    return !ids->failed;
}

/* `returned` has the ids that the read has returned. */
static ftk_status
writes_check(struct scan *scan, struct ftk_reader *returned, uint64_t *ids, size_t count)
{
    kiln_datum *list = selection_narrow(&scan->selection), chunk[ROWS_AT_ONCE];
    ftk_status rc = FTK_OK;

    if (count == 0)
        return rc;
    qsort(ids, count, sizeof(*ids), id_compare);
    for (uint64_t id = 0; returned->left.size > 0 && !returned->failed;) {
        id = partition_id_step_get(returned, id);
        if (bsearch(&id, ids, count, sizeof(*ids), id_compare) != NULL)
            return changed();
    }
    if (returned->failed)
        return FTK_FAIL(FTK_INVALID, "the ids of the read are malformed");
    for (size_t next = 0; next < count && scan->matches == 0;) {
        *list = (kiln_datum){KILN_DATUM_LIST, 0, .list = chunk};
        for (; next < count && list->size < ROWS_AT_ONCE; next++)
            if (next == 0 || ids[next] != ids[next - 1])
                chunk[list->size++] = (kiln_datum){KILN_DATUM_ID, .integer = (int64_t)ids[next]};
        FTK_TRY(list->size > 0 ? records_take(scan) : FTK_OK);
    }
    if (scan->matches > 0)
        rc = changed();
out:
    return rc;
}

static ftk_status
read_check(struct scan *scan)
{
    struct ftk_reader expected = {.left = scan->step->arguments[DIGEST]};
    const uint64_t digest = ftk_reader_u64(&expected);
    struct batch_bookmark bookmark = {.journal = ftk_reader_u64(&expected)};
    struct ftk_buffer ids = {0};
    ftk_status rc;

    bookmark.sequence = ftk_reader_u64(&expected);
    if (!expected.failed && writes_list(scan->step, bookmark, &ids))
        rc = writes_check(scan, &expected, (void *)ids.bytes, ids.size / sizeof(uint64_t));
    else if ((rc = records_take(scan)) == FTK_OK && scan->digest != digest)
        rc = changed();
    ftk_buffer_release(&ids);
    return batch__number_reply(scan->step, rc, &scan->examined);
}

/* Without a page size, the reply has only the records. */
static ftk_status
read_reply(struct scan *scan)
{
    const struct ftk_span place = scan->step->arguments[PLACE];
    const struct resp_out out = scan->step->out;
    uint8_t bookmark[2 * sizeof(uint64_t)];
    ftk_status rc;

    scan->page_bytes = place.size == sizeof(uint32_t) ? ftk_get_le32(place.bytes) : 0;
    FTK_TRY(records_take(scan));
    FTK_TRY(ftk_buffer_status(&scan->found));
    FTK_TRY(ftk_buffer_status(&scan->rest));
    if (scan->page_bytes > 0)
        resp_array(out, 3);
    resp_bulk(out, scan->found.bytes, scan->found.size);
    if (scan->page_bytes == 0)
        goto out;
    ftk_put_le64(bookmark, scan->bookmark.journal);
    ftk_put_le64(bookmark + sizeof(uint64_t), scan->bookmark.sequence);
    resp_bulk(out, scan->rest.bytes, scan->rest.size);
    resp_bulk(out, bookmark, scan->bookmark.journal != 0 ? sizeof(bookmark) : 0);
out:
    return rc;
}

ftk_status
batch_sql_read_run(struct batch_step *step)
{
    struct scan scan = {.step = step,
                        .checks = step->arguments[DIGEST].size > 0,
                        .bytes_max = BATCH_REPLY_MAX - REPLY_MARGIN};
    ftk_status rc;

    FTK_TRY(selection_read(step->arguments[FILTER], &scan.selection));
    FTK_TRY(selection_lock(step, &scan.selection));
    rc = scan.checks ? read_check(&scan) : read_reply(&scan);
    step->rows.found_count = scan.matches;
out:
    selection_release(&scan.selection);
    ftk_buffer_release(&scan.found);
    ftk_buffer_release(&scan.rest);
    return rc;
}

ftk_status
batch_sql_select(struct batch_step *step, struct ftk_span filter, size_t bytes_max,
                 struct ftk_buffer *records_out, uint64_t *digest_out)
{
    struct scan scan = {.step = step, .checks = records_out == NULL, .bytes_max = bytes_max};
    ftk_status rc = selection_read(filter, &scan.selection);

    if (rc == FTK_OK)
        rc = records_take(&scan);
    selection_release(&scan.selection);
    if (records_out != NULL)
        *records_out = scan.found;
    *digest_out = scan.digest;
    return rc != FTK_OK ? rc : ftk_buffer_status(&scan.found);
}

/* ---- SQLGUARD ---- */

ftk_status
batch_sql_guard_run(struct batch_step *step)
{
    struct ftk_reader reader = {.left = step->arguments[0]};
    uint64_t version = ftk_reader_u64(&reader), expected = ftk_reader_u64(&reader), stamp = 0;
    struct partition_schema schema = {0};
    kiln_slice state;
    kiln_coll coll;
    ftk_status rc = FTK_OK;

    if (!ftk_reader_ended(&reader) || step->rules.count == 0)
        return batch_sql_schema_refuse(step);
    if (step->rules.version < version)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema");
    if (step->rules.version > version) {
        FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, 0, &coll));
        FTK_TRY(kiln_get(step->txn, coll, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), &state));
        FTK_TRY(partition_schema_decode((struct ftk_span){state.data, state.size}, &schema));
        FTK_TRY(partition_schema_stamp(&schema, &stamp));
        if (stamp != expected)
            FTK_TRY(FTK_FAIL(FTK_STATE, "the schema has changed"));
    }
    step->rules.is_guarded = true;
    resp_status(step->out, "OK");
out:
    partition_schema_release(&schema);
    return rc;
}
