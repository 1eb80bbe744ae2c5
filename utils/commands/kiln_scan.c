/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_scan.c -- ranges of a collection: kiln scan, count, delete; and kiln
 * collection.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/text_decode.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/kiln_mirror.h"

enum { BATCH_ENTRIES = 1024, BATCH_BYTES = 256 << 10 };
enum { LOCKED_KEYS_MAX = 10000 }; /* a delete counts so many under the writer lock */

/* ---- the range of a command line ------------------------------------------------------------- */

/* What --from, --to and --prefix allow together. */
struct range {
    kiln_slice low, high; /* data NULL: an open end */
    kiln_key from, to, prefix, prefix_end;
};

/* The bytes of an option; slice_out->data NULL: it is not given.  false: reported. */
static bool
bound_read(const struct utils_call *call, enum utils_option option, kiln_key *key,
           kiln_slice *slice_out)
{
    const char *text = call->values[option];
    bool hex = utils_given(call, UTILS_HEX);
    char copy[2 * KILN_KEY_MAX];

    *slice_out = (kiln_slice){NULL, 0};
    if (text == NULL)
        return true;
    key->size = strlen(text);
    if (key->size > (hex ? sizeof(copy) : KILN_KEY_MAX)) {
        utils_complain(call, "bound or prefix too long: the limit is %d bytes", KILN_KEY_MAX);
        return false;
    }
    memcpy(copy, text, key->size);
    if (hex && !load_read_hex(copy, key->size, &key->size)) {
        utils_complain(call, "\"%s\" is not pairs of hexadecimal digits", text);
        return false;
    }
    *slice_out = (kiln_slice){memcpy(key->data, copy, key->size), key->size};
    return true;
}

/* An open end is neither below nor above anything. */
static bool
is_below(kiln_slice a, kiln_slice b)
{
    return a.data != NULL && b.data != NULL &&
           ftk_bytes_compare(a.data, a.size, b.data, b.size) < 0;
}

/* false: reported. */
static bool
range_read(const struct utils_call *call, struct range *range)
{
    kiln_slice prefix;

    kiln_key_clear(&range->prefix_end);
    if (!bound_read(call, UTILS_FROM, &range->from, &range->low) ||
        !bound_read(call, UTILS_TO, &range->to, &range->high) ||
        !bound_read(call, UTILS_PREFIX, &range->prefix, &prefix))
        return false;
    if (is_below(range->high, range->low)) {
        utils_complain(call, "--from is greater than --to; --from is the lower bound even with "
                             "--reverse");
        return false;
    }
    if (range->low.data == NULL || is_below(range->low, prefix))
        range->low = prefix;
    if (prefix.data != NULL && kiln_key_prefix_end(&range->prefix, &range->prefix_end) == KILN_OK) {
        kiln_slice end = {range->prefix_end.data, range->prefix_end.size};
        if (range->high.data == NULL || is_below(end, range->high))
            range->high = end;
    }
    if (is_below(range->high, range->low)) /* the prefix lies outside the bounds */
        range->high = range->low;
    return true;
}

/* ---- scan ------------------------------------------------------------------------------------ */

struct scan {
    bool hex, json;
    uint64_t left; /* entries */
    kiln_entries entries;
    size_t offsets[2 * BATCH_ENTRIES + 1];
    struct ftk_buffer bytes, line;
};

/* A string if the bytes are UTF-8 or --hex is given; otherwise {"$bytes": ...}. */
static void
bytes_json(struct scan *scan, kiln_slice bytes)
{
    bool is_text = !scan->hex && ftk_utf8_prefix(bytes.data, bytes.size) == bytes.size;
    const kiln_item item = {.type = is_text ? KILN_TEXT : KILN_BYTES, .data = bytes};

    if (!scan->hex) {
        load_value_json(&scan->line, &item);
        return;
    }
    ftk_buffer_u8(&scan->line, '"');
    load_value_write(&scan->line, &item);
    ftk_buffer_u8(&scan->line, '"');
}

static ftk_status
json_line(struct scan *scan, kiln_slice key, kiln_slice value)
{
    ftk_buffer_clear(&scan->line);
    ftk_buffer_printf(&scan->line, "{\"key\":");
    bytes_json(scan, key);
    if (!(scan->entries.flags & KILN_ENTRIES_KEYS)) {
        ftk_buffer_printf(&scan->line, ",\"value\":");
        bytes_json(scan, value);
    }
    ftk_buffer_printf(&scan->line, "}\n");
    if (!scan->line.failed)
        fwrite(scan->line.bytes, 1, scan->line.size, stdout);
    return ftk_buffer_status(&scan->line);
}

static ftk_status
pair_write(void *context, kiln_slice key, kiln_slice value)
{
    struct scan *scan = context;
    void (*write)(FILE *, const void *, size_t) = scan->hex ? load_write_hex : load_write_escaped;

    if (scan->json)
        return json_line(scan, key, value);
    write(stdout, key.data, key.size);
    if (!(scan->entries.flags & KILN_ENTRIES_KEYS)) {
        putchar('\t');
        write(stdout, value.data, value.size);
    }
    putchar('\n');
    return FTK_OK;
}

static ftk_status
entry_write(struct scan *scan, const size_t *offsets)
{
    return pair_write(scan, (kiln_slice){scan->bytes.bytes + offsets[0], offsets[1] - offsets[0]},
                      (kiln_slice){scan->bytes.bytes + offsets[1], offsets[2] - offsets[1]});
}

/* It ends early when the output has failed, which is reported when the program ends. */
static ftk_status
scan_run(struct scan *scan, kiln_cursor *cursor, bool reverse)
{
    kiln_entries *entries = &scan->entries;
    ftk_status rc = FTK_OK;

    entries->offsets = scan->offsets;
    entries->bytes_capacity = BATCH_BYTES;
    while (scan->left > 0 && !ferror(stdout)) {
        entries->bytes = ftk_buffer_reserve(&scan->bytes, entries->bytes_capacity);
        entries->capacity = scan->left < BATCH_ENTRIES ? (size_t)scan->left : BATCH_ENTRIES;
        FTK_TRY(ftk_buffer_status(&scan->bytes));
        FTK_TRY(utils_interrupt_status());
        rc = (reverse ? kiln_cursor_prev_many : kiln_cursor_next_many)(cursor, entries);
        if (rc == KILN_TRUNCATED) {
            entries->bytes_capacity = entries->bytes_needed;
            rc = FTK_OK;
        }
        FTK_TRY(rc);
        for (size_t i = 0; i < entries->count; i++, scan->left--)
            FTK_TRY(entry_write(scan, scan->offsets + 2 * i));
    }
out:
    return rc == KILN_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
range_write(const struct utils_call *call, const struct utils_session *session, kiln_slice low,
            kiln_slice high, uint64_t limit)
{
    struct scan scan = {.hex = utils_given(call, UTILS_HEX),
                        .json = utils_given(call, UTILS_JSON),
                        .left = limit,
                        .entries = KILN_ENTRIES_INIT};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    scan.entries.flags = utils_given(call, UTILS_KEYS) ? KILN_ENTRIES_KEYS : 0;
    if (session->mirror != NULL && call->command->run == utils_scan) {
        const struct utils_keys keys = {.low = low,
                                        .high = high,
                                        .reverse = utils_given(call, UTILS_REVERSE),
                                        .limit = limit,
                                        .visit = pair_write,
                                        .context = &scan,
                                        .is_keys_only = utils_given(call, UTILS_KEYS)};

        rc = utils_mirror_keys_visit(session->mirror, &keys);
        goto out;
    }
    FTK_TRY(kiln_cursor_open(session->txn, session->coll, KILN_CURSOR_SCAN, &cursor));
    FTK_TRY(kiln_cursor_bounds(cursor, low, high));
    rc = scan_run(&scan, cursor, utils_given(call, UTILS_REVERSE));
out:
    kiln_cursor_close(cursor);
    ftk_buffer_release(&scan.bytes);
    ftk_buffer_release(&scan.line);
    return rc;
}

int
utils_scan(const struct utils_call *call)
{
    static const struct ftk_number_rule counts = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    uint64_t limit = UINT64_MAX;
    struct utils_session session;
    struct range range;
    ftk_status status;
    int result;

    if (!range_read(call, &range) || !utils_number(call, UTILS_LIMIT, counts, &limit))
        return UTILS_USAGE;
    result = utils_begin(call, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    status = range_write(call, &session, range.low, range.high, limit);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, result);
}

kiln_status
utils_scan_one(const struct utils_call *call, const struct utils_session *session, kiln_slice key)
{
    uint64_t size;
    ftk_status status = kiln_value_size(session->txn, session->coll, key.data, key.size, &size);

    return status != KILN_OK ? status : range_write(call, session, key, (kiln_slice){NULL, 0}, 1);
}

/* ---- count, delete --------------------------------------------------------------------------- */

static ftk_status
count_take(const struct utils_call *call, const struct utils_session *session,
           const struct range *range, uint64_t *count_out)
{
    if (session->container != 0 && (range->low.data != NULL || range->high.data != NULL))
        return FTK_FAIL(FTK_INVALID,
                        "'%s' is a container and has no keys; use kiln index count for a range",
                        call->arguments[1]);
    if (session->mirror != NULL && session->container == 0)
        return utils_mirror_keys_count(session->mirror, range->low, range->high,
                                       utils_given(call, UTILS_ESTIMATE), count_out);
    if (session->mirror != NULL) {
        *count_out = utils_mirror_count(session->mirror, call->arguments[1], true);
        return FTK_OK;
    }
    if (session->container != 0)
        return kiln_container_count(session->txn, session->container, count_out);
    if (utils_given(call, UTILS_ESTIMATE))
        return kiln_range_estimate(session->txn, session->coll, range->low, range->high, count_out);
    return kiln_range_count(session->txn, session->coll, &range->low, &range->high, count_out);
}

int
utils_count(const struct utils_call *call)
{
    struct utils_session session;
    struct range range;
    uint64_t count = 0;
    int result = range_read(call, &range) ? utils_begin_either(call, &session) : UTILS_USAGE;

    if (result != UTILS_OK)
        return result;
    result = utils_end_with(call, &session, count_take(call, &session, &range, &count));
    return result != UTILS_OK ? result : utils_number_print(call, "count", count);
}

/* Another writer has changed what the reader counted.  The reader moves to the writer's snapshot,
 * and counts again after the commit. */
static ftk_status
range_delete_then_count(struct utils_session *session, kiln_txn *reader, const struct range *range,
                        uint64_t *count_out)
{
    const kiln_coll coll = session->coll;
    ftk_status rc;

    FTK_TRY(kiln_txn_confirm(session->txn, KILN_OK)); /* readers now see all earlier commits */
    FTK_TRY(kiln_txn_renew(reader));
    if (kiln_txn_continues(session->txn, kiln_txn_id(reader)) != KILN_OK) {
        rc = kiln_delete_range(session->txn, coll, &range->low, &range->high, count_out);
        goto out;
    }
    FTK_TRY(kiln_delete_range(session->txn, coll, &range->low, &range->high, NULL));
    FTK_TRY(utils_txn_commit(session));
    rc = kiln_range_count(reader, coll, &range->low, &range->high, count_out);
    if (rc != FTK_OK) {
        const struct ftk_error cause = *ftk_error_last();

        rc = FTK_FAIL(rc, "the keys were deleted, but counting them failed: %.180s", cause.text);
    }
out:
    return rc;
}

/* A reader counts a large range, so that other writers do not wait for that. */
static ftk_status
range_delete(const struct utils_call *call, struct utils_session *session,
             const struct range *range, uint64_t *count_out)
{
    const kiln_slice *low = &range->low, *high = &range->high;
    kiln_txn *reader = NULL;
    uint64_t estimate;
    ftk_status rc;

    if (session->mirror != NULL)
        return utils_mirror_keys_delete(session->mirror, *low, *high, count_out);
    FTK_TRY(kiln_range_estimate(session->txn, session->coll, *low, *high, &estimate));
    if (estimate <= LOCKED_KEYS_MAX) {
        rc = kiln_delete_range(session->txn, session->coll, low, high, count_out);
        goto out;
    }
    if (utils_in_shell_txn(session)) { /* which keeps the lock */
        *count_out = UTILS_UNCOUNTED;
        rc = kiln_delete_range(session->txn, session->coll, low, high, NULL);
        goto out;
    }
    FTK_TRY(kiln_txn_confirm(session->txn, KILN_OK));
    FTK_TRY(kiln_txn_begin(session->db, KILN_READ, &reader));
    utils_txn_abort(session);
    FTK_TRY(kiln_range_count(reader, session->coll, low, high, count_out));
    FTK_TRY(utils_writer_begin(call, session->db, &session->txn));
    FTK_TRY(kiln_coll_open(session->txn, call->arguments[1], 0, &session->coll));
    if (kiln_txn_continues(session->txn, kiln_txn_id(reader)) == KILN_OK)
        rc = kiln_delete_counted(session->txn, session->coll, low, high, *count_out);
    else
        rc = range_delete_then_count(session, reader, range, count_out);
out:
    kiln_txn_abort(reader);
    return rc;
}

int
utils_delete_range(const struct utils_call *call)
{
    struct utils_session session;
    struct range range;
    uint64_t count;
    int result;

    if (!range_read(call, &range))
        return UTILS_USAGE;
    if (range.low.size == 0 && range.high.data == NULL) { /* an unset variable of a script, say */
        utils_complain(call,
                       "the range covers every key; use kiln collection clear to delete them all");
        return UTILS_USAGE;
    }
    result = utils_begin(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    result = utils_end_with(call, &session, range_delete(call, &session, &range, &count));
    if (result != UTILS_OK)
        return result;
    if (count != UTILS_UNCOUNTED)
        return utils_change_answer(call, "count", count);
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call, json_pack("{sn}", "count"));
    puts("not counted");
    return UTILS_OK;
}

/* ---- whole collections ----------------------------------------------------------------------- */

static int
collection_change(const struct utils_call *call, kiln_status (*change)(kiln_txn *, kiln_coll))
{
    struct utils_session session;
    int result = utils_begin(call, KILN_WRITE, &session);

    return result != UTILS_OK ? result
                              : utils_end_with(call, &session, change(session.txn, session.coll));
}

int
utils_collection_clear(const struct utils_call *call)
{
    return collection_change(call, kiln_coll_clear);
}

int
utils_collection_drop(const struct utils_call *call)
{
    return collection_change(call, kiln_coll_drop);
}

int
utils_collection_rename(const struct utils_call *call)
{
    struct utils_session session;
    int result = utils_begin(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    return utils_end_with(call, &session,
                          kiln_coll_rename(session.txn, session.coll, call->arguments[2]));
}
