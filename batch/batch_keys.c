/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_keys.c -- a batch's operations on key-value collections.  A collection
 * that does not exist reads as empty.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_witness.h"
#include "internal/kiln_frontend.h"
#include "kiln_feed.h"
#include "sql/sql_partitions.h"

enum { PIECE_BYTES = 4 << 20 }; /* of a large value */
enum { COUNTED_KEYS = 10000 };  /* by a range delete */

static_assert(KILN_COLLECTION_NAME_MAX == KILN_NAME_MAX, "batch__name checks both");

bool
batch__is_reserved(const struct batch_step *step, const char *collection)
{
    if (request_id_is_collection(collection))
        return true;
    return step->rules.count > 0 &&
           (strcmp(collection, BATCH_RULES) == 0 || strcmp(collection, BATCH_CLAIMS) == 0);
}

ftk_status
batch__collection_check(const struct batch_step *step, const char *collection)
{
    if (batch__is_reserved(step, collection))
        return FTK_FAIL(FTK_INVALID, "the collection %.20s is reserved", collection);
    return FTK_OK;
}

ftk_status
batch__collection_write_check(const struct batch_step *step, const char *collection)
{
    if (strcmp(collection, SQL_DECLARATIONS) == 0 || strcmp(collection, SQL_OBJECTS) == 0)
        return FTK_FAIL(FTK_INVALID,
                        "only SQL changes the collection %s, which has the definitions of tables; "
                        "use CREATE, ALTER or DROP",
                        collection);
    return batch__collection_check(step, collection);
}

enum use { READS, CHANGES, CREATES };

/* The first argument names it.  *coll_out is 0 if it does not exist. */
static ftk_status
collection_take(struct batch_step *step, enum use use, kiln_coll *coll_out)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    *coll_out = 0;
    FTK_TRY(batch__name(step->arguments[0], name));
    if (use == READS)
        FTK_TRY(batch__collection_check(step, name));
    else
        FTK_TRY(batch__collection_write_check(step, name));
    if (use != CREATES)
        rc = kiln_coll_open(step->txn, name, 0, coll_out);
    else if (step->rules.count > 0)
        rc = batch__partition_collection(step->txn, name, coll_out);
    else
        rc = kiln_coll_open(step->txn, name, KILN_COLL_CREATE, coll_out);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The second argument is the key.  value_out->data is NULL if it is absent. */
static ftk_status
value_take(struct batch_step *step, kiln_slice *value_out)
{
    struct ftk_span key = step->arguments[1];
    kiln_coll coll;
    ftk_status rc = collection_take(step, READS, &coll);

    *value_out = (kiln_slice){NULL, 0};
    if (rc != FTK_OK || coll == 0)
        return rc;
    rc = kiln_get(step->txn, coll, key.bytes, key.size, value_out);
    if (rc == FTK_OK && value_out->size == 0)
        value_out->data = "";
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
run_get(struct batch_step *step)
{
    kiln_slice value;
    ftk_status rc = value_take(step, &value);

    if (rc == FTK_OK && step->out.buffer->size + value.size > BATCH_REPLY_MAX)
        return batch__too_big();
    if (rc == FTK_OK && value.data != NULL)
        resp_bulk(step->out, value.data, value.size);
    else if (rc == FTK_OK)
        resp_null(step->out);
    return rc;
}

static ftk_status
run_put(struct batch_step *step)
{
    struct ftk_span key = step->arguments[1], value = step->arguments[2];
    kiln_coll coll;
    ftk_status rc = collection_take(step, CREATES, &coll);

    if (rc == FTK_OK)
        rc = kiln_put(step->txn, coll, key.bytes, key.size, value.bytes, value.size, 0);
    return batch__ok_reply(step, rc);
}

/* Internal.  The further arguments are a container, and an id or nothing. */
static ftk_status
run_witness(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1];
    kiln_container container;
    kiln_coll coll;
    uint64_t id = 0;
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[2], name));
    if (step->arguments[3].size > 0)
        FTK_TRY(batch__number(step->arguments[3], "an id", INT64_MAX, &id));
    FTK_TRY(kiln_container_find(step->txn, name, &container));
    FTK_TRY(collection_take(step, CREATES, &coll));
    rc = batch__ok_reply(step,
                         batch_witness_store(step->txn, container, id, coll, step->arguments[1]));
out:
    return rc;
}

/* Internal.  The value is a decimal counter.  The further arguments are the least number to take
 * from it, and how many.  The reply is the first. */
static ftk_status
run_reserve(struct batch_step *step)
{
    const struct ftk_span key = step->arguments[1];
    uint64_t first, count;
    kiln_slice value;
    int64_t stored;
    kiln_coll coll;
    char text[24];
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[2], "a number", INT64_MAX, &first));
    FTK_TRY(batch__number(step->arguments[3], "a count", UINT32_MAX, &count));
    FTK_TRY(value_take(step, &value));
    if (batch__integer((struct ftk_span){value.data, value.size}, &stored) &&
        stored > (int64_t)first)
        first = (uint64_t)stored;
    if (first > INT64_MAX / 2)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the table has no next key"));
    snprintf(text, sizeof(text), "%" PRIu64, first + count);
    FTK_TRY(collection_take(step, CREATES, &coll));
    rc = batch__number_reply(
        step, kiln_put(step->txn, coll, key.bytes, key.size, text, strlen(text), 0), &first);
out:
    return rc;
}

static ftk_status
run_delete(struct batch_step *step)
{
    struct ftk_span key = step->arguments[1];
    kiln_coll coll;
    ftk_status rc = collection_take(step, CHANGES, &coll);

    if (rc == FTK_OK)
        rc = coll != 0 ? (ftk_status)kiln_delete(step->txn, coll, key.bytes, key.size)
                       : FTK_ANSWER(FTK_NOTFOUND, "there is no such collection");
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    resp_integer(step->out, rc == FTK_OK);
    return FTK_OK;
}

static ftk_status
run_expect(struct batch_step *step)
{
    struct ftk_span key = step->arguments[1];
    bool absent = batch__is_word(step->arguments[2], "absent");
    uint64_t size;
    kiln_coll coll;
    ftk_status rc;

    if (!absent && !batch__is_word(step->arguments[2], "present"))
        return FTK_FAIL(FTK_INVALID, "the condition is PRESENT or ABSENT");
    rc = collection_take(step, READS, &coll);
    if (rc == FTK_OK)
        rc = coll != 0 ? (ftk_status)kiln_value_size(step->txn, coll, key.bytes, key.size, &size)
                       : FTK_ANSWER(FTK_NOTFOUND, "there is no such collection");
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if (absent != (rc == FTK_NOTFOUND))
        return FTK_FAIL(FTK_CONFLICT, "the key is %s", absent ? "present" : "absent");
    return batch__ok_reply(step, FTK_OK);
}

static ftk_status
run_equals(struct batch_step *step)
{
    struct ftk_span wanted = step->arguments[2];
    kiln_slice value;
    ftk_status rc = value_take(step, &value);

    if (rc == FTK_OK && value.data == NULL)
        rc = FTK_FAIL(FTK_CONFLICT, "the key is absent");
    else if (rc == FTK_OK &&
             (value.size != wanted.size ||
              (value.size > 0 && memcmp(value.data, wanted.bytes, value.size) != 0)))
        rc = FTK_FAIL(FTK_CONFLICT, "the key has another value");
    return batch__ok_reply(step, rc);
}

/* ---- ranges ---- */

/* The keys in [low, high).  A bound without data is open. */
struct range {
    kiln_coll coll; /* 0: the range is empty */
    kiln_slice low, high;
    uint8_t keys[2][KILN_KEY_MAX];
};

/* Change a key into the smallest greater one.  Returns false if there is none. */
static bool
key_advance(uint8_t key[KILN_KEY_MAX], size_t *size_inout)
{
    if (*size_inout < KILN_KEY_MAX) {
        key[(*size_inout)++] = 0;
        return true;
    }
    while (*size_inout > 0 && key[*size_inout - 1] == UINT8_MAX)
        --*size_inout;
    if (*size_inout > 0)
        key[*size_inout - 1]++;
    return *size_inout > 0;
}

/* A bound is -, +, [key or (key.  *bound_out has no data if it lies after all keys. */
static ftk_status
bound_take(struct ftk_span text, bool upper, uint8_t key[KILN_KEY_MAX], kiln_slice *bound_out)
{
    int kind = text.size > 0 ? text.bytes[0] : 0;
    size_t size = text.size - 1;

    *bound_out = (kiln_slice){NULL, 0};
    if ((kind == '-' || kind == '+') && size == 0) {
        bound_out->data = kind == '-' ? key : NULL;
        return FTK_OK;
    }
    if ((kind != '[' && kind != '(') || size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "a bound is -, +, [key or (key, with a key of up to %d bytes",
                        KILN_KEY_MAX);
    memcpy(key, text.bytes + 1, size);
    if (upper != (kind == '[') || key_advance(key, &size))
        *bound_out = (kiln_slice){key, size};
    return FTK_OK;
}

static bool
range_is_empty(const struct range *range)
{
    size_t shared = range->low.size < range->high.size ? range->low.size : range->high.size;
    int order;

    if (range->low.data == NULL || range->high.data == NULL)
        return range->low.data == NULL;
    order = memcmp(range->low.data, range->high.data, shared);
    return order > 0 || (order == 0 && range->low.size >= range->high.size);
}

static ftk_status
range_take(struct batch_step *step, enum use use, struct range *range)
{
    ftk_status rc;

    FTK_TRY(collection_take(step, use, &range->coll));
    FTK_TRY(bound_take(step->arguments[1], false, range->keys[0], &range->low));
    FTK_TRY(bound_take(step->arguments[2], true, range->keys[1], &range->high));
    if (range_is_empty(range))
        range->coll = 0;
out:
    return rc;
}

static ftk_status
run_count(struct batch_step *step)
{
    struct range range;
    uint64_t count = 0;
    ftk_status rc = range_take(step, READS, &range);

    if (rc == FTK_OK && range.coll != 0)
        rc = kiln_range_count(step->txn, range.coll, &range.low,
                              range.high.data != NULL ? &range.high : NULL, &count);
    return batch__number_reply(step, rc, &count);
}

static ftk_status
run_estimate(struct batch_step *step)
{
    struct range range;
    uint64_t count = 0;
    ftk_status rc = range_take(step, READS, &range);

    if (rc == FTK_OK && range.coll != 0)
        rc = kiln_range_estimate(step->txn, range.coll, range.low, range.high, &count);
    return batch__number_reply(step, rc, &count);
}

/* Other writers wait for a count, so a large range gets none. */
static ftk_status
run_delete_range(struct batch_step *step)
{
    struct range range;
    uint64_t estimate, count = 0;
    bool counts;
    ftk_status rc;

    FTK_TRY(range_take(step, CHANGES, &range));
    if (range.coll == 0) {
        resp_integer(step->out, 0);
        goto out;
    }
    FTK_TRY(kiln_range_estimate(step->txn, range.coll, range.low, range.high, &estimate));
    counts = estimate <= COUNTED_KEYS;
    FTK_TRY(kiln_delete_range(step->txn, range.coll, &range.low,
                              range.high.data != NULL ? &range.high : NULL,
                              counts ? &count : NULL));
    if (count > 0 || !counts)
        batch__note(step, (struct batch_note){.kind = BATCH_NOTE_RANGE,
                                              .collection = step->arguments[0],
                                              .key = {range.low.data, range.low.size},
                                              .end = {range.high.data, range.high.size}});
    if (counts)
        resp_integer(step->out, (int64_t)count);
    else
        resp_null(step->out);
out:
    return rc;
}

/* Replace the bound at which the list begins, so that it continues after a key. */
static ftk_status
range_resume(struct range *range, bool backward, struct ftk_span after)
{
    uint8_t bound[1 + KILN_KEY_MAX] = {'('};
    ftk_status rc;

    if (after.size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "the continuation is longer than a key");
    memcpy(bound + 1, after.bytes, after.size);
    rc = bound_take((struct ftk_span){bound, 1 + after.size}, backward, range->keys[backward],
                    backward ? &range->high : &range->low);
    if (range_is_empty(range))
        range->coll = 0;
    return rc;
}

static ftk_status
range_list(struct batch_step *step, bool backward)
{
    kiln_status (*move)(kiln_cursor *) = backward ? kiln_cursor_prev : kiln_cursor_next;
    struct batch_list list = {0};
    kiln_cursor *cursor = NULL;
    uint64_t limit;
    struct range range;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[3], "a limit", BATCH_LIMIT_MAX, &limit));
    FTK_TRY(range_take(step, READS, &range));
    batch__list_open(step, limit, &list);
    if (list.resumes)
        FTK_TRY(range_resume(&range, backward, list.after));
    if (range.coll != 0) {
        FTK_TRY(kiln_cursor_open(step->txn, range.coll, 0, &cursor));
        FTK_TRY(kiln_cursor_bounds(cursor, range.low, range.high));
    }
    while (cursor != NULL && !batch__list_is_full(&list) && (rc = move(cursor)) == FTK_OK) {
        kiln_slice key, value;

        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (step->out.buffer->size + list.rows.size + value.size > BATCH_REPLY_MAX)
            FTK_TRY(batch__too_big());
        resp_array(list.out, 2);
        resp_bulk(list.out, key.data, key.size);
        resp_bulk(list.out, value.data, value.size);
        batch__list_add(&list, (struct ftk_span){key.data, key.size});
    }
    rc = batch__list_end(&list, rc);
out:
    kiln_cursor_close(cursor);
    batch__list_close(&list);
    return rc;
}

static ftk_status
run_range(struct batch_step *step)
{
    return range_list(step, false);
}

static ftk_status
run_reverse_range(struct batch_step *step)
{
    return range_list(step, true);
}

/* A collection with a feed is a part of a partitioned database's schema, so it is only emptied. */
static ftk_status
run_drop(struct batch_step *step)
{
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    kiln_coll coll;
    ftk_status rc = collection_take(step, CHANGES, &coll);
    uint64_t existed = coll != 0;

    if (existed && step->rules.count > 0)
        rc = kiln_feed_describe(step->txn, 0, coll, &feed);
    if (rc == FTK_OK && existed)
        rc = feed.mode != KILN_FEED_OFF ? kiln_delete_range(step->txn, coll, NULL, NULL, NULL)
                                        : kiln_coll_drop(step->txn, coll);
    if (existed)
        batch__note(step, (struct batch_note){.kind = feed.mode != KILN_FEED_OFF ? BATCH_NOTE_RANGE
                                                                                 : BATCH_NOTE_DROP,
                                              .collection = step->arguments[0]});
    return batch__number_reply(step, rc, &existed);
}

/* ---- only in a session ---- */

/* A key is followed by its value's size plus 1, and the value; or by 0 if that is omitted. */
static ftk_status
pair_pack(kiln_cursor *cursor, bool wants_value, struct ftk_buffer *page)
{
    kiln_slice key, value = {"", 0};
    ftk_status rc = kiln_cursor_item(cursor, &key, wants_value ? &value : NULL);
    const bool is_omitted = rc == FTK_TOOBIG || value.size > BATCH_PACKED_BYTES;
    uint8_t *at;

    if (is_omitted) {
        value = (kiln_slice){"", 0};
        rc = kiln_cursor_item(cursor, &key, NULL);
    }
    if (rc != FTK_OK)
        return rc;
    at = ftk_buffer_reserve(page, 2 * (size_t)FTK_VARINT_MAX + key.size + value.size);
    if (at == NULL)
        return ftk_buffer_status(page);
    at = mempcpy(ftk_varint_put(at, key.size), key.data, key.size);
    at = ftk_varint_put(at, is_omitted ? 0 : value.size + 1);
    if (value.size > 0)
        at = mempcpy(at, value.data, value.size);
    page->size = (size_t)(at - page->bytes);
    return FTK_OK;
}

/* The range is followed by FIRST or LAST, by a limit, and by KEYS or VALUES. */
static ftk_status
run_packed(struct batch_step *step)
{
    const bool is_last = batch__is_word(step->arguments[3], "LAST");
    const bool wants_values = !batch__is_word(step->arguments[5], "KEYS");
    kiln_status (*move)(kiln_cursor *) = is_last ? kiln_cursor_prev : kiln_cursor_next;
    struct ftk_buffer page = {0};
    kiln_cursor *cursor = NULL;
    struct range range;
    uint64_t limit;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[4], "a limit", INT64_MAX, &limit));
    FTK_TRY(range_take(step, READS, &range));
    if (range.coll != 0) {
        FTK_TRY(kiln_cursor_open(step->txn, range.coll, 0, &cursor));
        FTK_TRY(kiln_cursor_bounds(cursor, range.low, range.high));
    }
    for (; cursor != NULL && limit > 0 && page.size < BATCH_PACKED_BYTES; limit--) {
        if ((rc = move(cursor)) != FTK_OK)
            break;
        FTK_TRY(pair_pack(cursor, wants_values, &page));
    }
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    resp_bulk(step->out, page.bytes, page.size);
out:
    kiln_cursor_close(cursor);
    ftk_buffer_release(&page);
    return rc;
}

static ftk_status
run_clear(struct batch_step *step)
{
    kiln_coll coll;
    ftk_status rc = collection_take(step, CHANGES, &coll);

    if (rc == FTK_OK && coll != 0)
        rc = kiln_coll_clear(step->txn, coll);
    return batch__ok_reply(step, rc);
}

static ftk_status
run_rename(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1];
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(collection_take(step, CHANGES, &coll));
    FTK_TRY(batch__name(step->arguments[1], name));
    FTK_TRY(batch__collection_write_check(step, name));
    rc = coll != 0 ? (ftk_status)kiln_coll_rename(step->txn, coll, name)
                   : FTK_FAIL(FTK_NOTFOUND, "there is no such collection");
out:
    return batch__ok_reply(step, rc);
}

/* The key is followed by an offset in its value. */
static ftk_status
run_piece(struct batch_step *step)
{
    const struct ftk_span key = step->arguments[1];
    struct ftk_buffer *piece = &step->text;
    int64_t offset;
    uint64_t size;
    kiln_coll coll;
    ftk_status rc;

    if (!batch__integer(step->arguments[2], &offset) || offset < 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "an offset is a number from 0"));
    FTK_TRY(collection_take(step, READS, &coll));
    if (coll == 0)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no such collection"));
    ftk_buffer_clear(piece);
    (void)ftk_buffer_reserve(piece, PIECE_BYTES);
    FTK_TRY(ftk_buffer_status(piece));
    FTK_TRY(kiln_value_size(step->txn, coll, key.bytes, key.size, &size));
    if ((uint64_t)offset < size)
        FTK_TRY(kiln_value_read(step->txn, coll, key.bytes, key.size, (uint64_t)offset,
                                piece->bytes, PIECE_BYTES, &piece->size));
    resp_array(step->out, 2);
    resp_integer(step->out, (int64_t)size);
    resp_bulk(step->out, piece->bytes, piece->size);
out:
    return rc;
}

static ftk_status
run_upload(struct batch_step *step)
{
    const struct ftk_span piece = step->arguments[1];
    kiln_temp **upload = &step->batch->session->upload;
    ftk_status rc;

    if (*upload == NULL)
        FTK_TRY(kiln_temp_open(kiln_db_is_encrypted(step->db), upload));
    if (batch__is_word(step->arguments[0], "FIRST"))
        FTK_TRY(kiln_temp_truncate(*upload, 0));
    rc = kiln_temp_write(*upload, piece.bytes, piece.size, kiln_temp_size(*upload));
out:
    return batch__ok_reply(step, rc);
}

struct upload_reader {
    struct batch_step *step;
    uint64_t offset;
    struct ftk_error error;
};

static int
upload_read(void *context, void *buffer, size_t size)
{
    struct upload_reader *reader = context;
    ftk_status rc = batch__stop_check(reader->step);

    if (rc == FTK_OK)
        rc = kiln_temp_read(reader->step->batch->session->upload, buffer, size, reader->offset);
    if (rc != FTK_OK)
        ftk_error_copy(&reader->error, rc);
    reader->offset += size;
    return rc != FTK_OK;
}

static ftk_status
run_put_uploaded(struct batch_step *step)
{
    const struct ftk_span key = step->arguments[1];
    kiln_temp **upload = &step->batch->session->upload;
    struct upload_reader reader = {.step = step};
    kiln_coll coll;
    ftk_status rc;

    if (*upload == NULL)
        return FTK_FAIL(FTK_STATE, "no value has been uploaded");
    FTK_TRY(collection_take(step, CREATES, &coll));
    rc = kiln_value_write(step->txn, coll, key.bytes, key.size, kiln_temp_size(*upload),
                          upload_read, &reader);
    if (reader.error.status != FTK_OK)
        rc = FTK_FAIL(reader.error.status, "%s", reader.error.text);
out:
    kiln_temp_close(*upload);
    *upload = NULL;
    return batch__ok_reply(step, rc);
}

const batch_runner batch__key_runners[BATCH_OPS] = {
    [BATCH_OP_KEYGET] = run_get,
    [BATCH_OP_KEYPUT] = run_put,
    [BATCH_OP_KEYDELETE] = run_delete,
    [BATCH_OP_KEYEXPECT] = run_expect,
    [BATCH_OP_KEYEQUALS] = run_equals,
    [BATCH_OP_KEYWITNESS] = run_witness,
    [BATCH_OP_KEYRESERVE] = run_reserve,
    [BATCH_OP_KEYRANGE] = run_range,
    [BATCH_OP_KEYREVRANGE] = run_reverse_range,
    [BATCH_OP_KEYCOUNT] = run_count,
    [BATCH_OP_KEYESTIMATE] = run_estimate,
    [BATCH_OP_KEYDELETERANGE] = run_delete_range,
    [BATCH_OP_DROPCOLLECTION] = run_drop,
    [BATCH_OP_CLEARCOLLECTION] = run_clear,
    [BATCH_OP_RENAMECOLLECTION] = run_rename,
    [BATCH_OP_KEYPAGE] = run_packed,
    [BATCH_OP_KEYPIECE] = run_piece,
    [BATCH_OP_UPLOAD] = run_upload,
    [BATCH_OP_KEYUPLOADED] = run_put_uploaded,
};
