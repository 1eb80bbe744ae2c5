/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_extend.c -- appends one value to many records.
 *
 * A body is a sequence of items, so the value's item can follow the stored bytes as they are.  The
 * value is checked once for each call, and the records are put as one sorted batch.  Their range is
 * deleted first, because a full leaf would be rebuilt for each value that grows in it.
 */
#include "engine/records/store/records_columns.h"

enum { EXTENDED_MAX = 512, EXTENDED_BYTES_MAX = 256 << 10 };

/* Is it a plain body that lacks the field, and stays whole with the tail? */
static bool
body_takes(kiln_slice body, const struct kiln_record *tail)
{
    const uint8_t *at = body.data, *end = at + body.size;
    struct record_item item;
    bool is_group;

    if (body.size == 0 || body.size + tail->body_bytes > RECORDS_WHOLE_BYTES_MAX)
        return false;
    for (; at < end; at += item.bytes)
        if (*at >> 4 == 0 || (at = record_head_get(at, end, &item, &is_group)) == NULL ||
            item.field == tail->items[0].field)
            return false;
    return true;
}

/* Put the new bodies into state->value, and their sizes into `values`. */
static ftk_status
bodies_extend(struct records_txn *state, kiln_cursor *cursor, const struct kiln_record *tail,
              uint64_t *ids, kiln_slice *values, uint32_t *count_out)
{
    kiln_slice key, body;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&state->value);
    while (*count_out < EXTENDED_MAX && state->value.size < EXTENDED_BYTES_MAX) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &body));
        if (key.size != sizeof(*ids) || !body_takes(body, tail))
            break;
        memcpy(&ids[*count_out], key.data, key.size);
        values[(*count_out)++].size = body.size + tail->body_bytes;
        ftk_buffer_add(&state->value, body.data, body.size);
        ftk_buffer_add(&state->value, tail->body, tail->body_bytes);
        FTK_TRY(kiln_cursor_next(cursor));
    }
out:
    return rc == FTK_OK || rc == FTK_NOTFOUND || rc == FTK_TOOBIG ? ftk_buffer_status(&state->value)
                                                                  : rc;
}

struct rewrite {
    kiln_coll coll;
    struct extension_batch puts;
};

static ftk_status
range_rewrite(kiln_txn *txn, void *context)
{
    struct rewrite *rewrite = context;
    uint8_t end[9] = {0};
    uint64_t deleted;
    ftk_status rc;

    memcpy(end, rewrite->puts.keys[rewrite->puts.count - 1].data, 8);
    FTK_TRY(extension_delete_range(txn, rewrite->coll, rewrite->puts.keys,
                                   &(kiln_slice){end, sizeof(end)}, &deleted));
    rc = extension_put_many(txn, rewrite->coll, &rewrite->puts);
out:
    return rc;
}

static ftk_status
extend_run(struct records_txn *state, const struct dict_container *container,
           const struct records_attempt *attempt)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct kiln_record *tail = attempt->record;
    uint32_t *count_out = attempt->context, count = 0;
    uint64_t ids[EXTENDED_MAX]; /* big-endian */
    kiln_cursor *cursor = NULL;
    kiln_slice keys[EXTENDED_MAX], values[EXTENDED_MAX];
    ftk_status rc;

    FTK_REQUIRE(state->rules.is_exempt);
    if (container->versions || plan->refusing != NULL || *attempt->id_inout == UINT64_MAX ||
        index_plan_root_find(plan, tail->items[0].field) != 0)
        return FTK_OK;
    FTK_TRY(records_prepare(state, container, *attempt->id_inout + 1, &tail));
    if (records_feeds(state, container))
        goto out;
    FTK_TRY(records_flush_container(state, container));
    FTK_TRY(kiln_cursor_open(state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    ftk_put_be64(ids, *attempt->id_inout + 1);
    rc = kiln_cursor_seek(cursor, ids, sizeof(*ids));
    if (rc == FTK_OK)
        rc = bodies_extend(state, cursor, tail, ids, values, &count);
    kiln_cursor_close(cursor);
    for (size_t i = 0, at = 0; i < count; at += values[i++].size) {
        keys[i] = (kiln_slice){&ids[i], sizeof(*ids)};
        values[i].data = state->value.bytes + at;
    }
    if (rc == FTK_OK && count > 0)
        rc = records_statement(
            state, range_rewrite,
            &(struct rewrite){container->coll, {keys, values, count, KILN_PUT_REPLACE, 0}});
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    *attempt->id_inout = count > 0 ? ftk_get_be64(&ids[count - 1]) : *attempt->id_inout;
    *count_out = count;
out:
    return rc;
}

kiln_status
kiln_records_extend(kiln_txn *txn, kiln_container container, const kiln_record *tail,
                    uint64_t *id_inout, uint32_t *count_out)
{
    struct records_txn *state;
    ftk_status rc;

    *count_out = 0;
    if (tail->item_count != 1 || tail->items[0].field == 0 || tail->items[0].type == KILN_GROUP)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "extend: the tail must be one value"));
    FTK_TRY(records_enter_write(txn, &state));
    rc = records_attempt(state, container,
                         (struct records_attempt){extend_run, tail, id_inout, NULL, count_out});
out:
    return extension_change_answer(txn, rc);
}
