/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_gain.c -- see kiln_gain.h. */
#include "utils/base/kiln_gain.h"

#include <zlib.h>

#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"

enum {
    STRIDE = 16,              /* neighbouring records are more alike than others */
    SAMPLE_BYTES = 128 << 10, /* so the load has at least 2 MiB */
    ITEM_BYTES_MAX = 8 << 10,
    NUMBER_BYTES = 4,
    RECORD_BYTES = 12, /* of a record's key, slot and zstd frame, which do not shrink */
    SLICE_MS = 200,
};

void
utils_gain_add(struct utils_gain *gain, const kiln_record *record)
{
    kiln_item item;
    kiln_walk walk;

    if (gain->met++ % STRIDE != 0 || gain->text.size + gain->other_bytes >= SAMPLE_BYTES)
        return;
    gain->sampled++;
    kiln_walk_begin(&walk, record);
    while (gain->text.size < SAMPLE_BYTES && kiln_walk_next(&walk, &item) == KILN_OK) {
        if (item.type != KILN_TEXT && item.type != KILN_BYTES) {
            gain->other_bytes += NUMBER_BYTES;
            continue;
        }
        ftk_buffer_u8(&gain->text, (uint8_t)item.field);
        ftk_buffer_add(&gain->text, item.data.data,
                       item.data.size < ITEM_BYTES_MAX ? item.data.size : ITEM_BYTES_MAX);
    }
}

double
utils_gain_estimate(const struct utils_gain *gain)
{
    const uint64_t fixed = gain->other_bytes + gain->sampled * RECORD_BYTES;
    uLongf size = compressBound(gain->text.size);
    void *packed = NULL;
    bool good = !gain->text.failed && gain->text.size + gain->other_bytes >= SAMPLE_BYTES &&
                ftk_alloc(size, &packed) == FTK_OK &&
                compress2(packed, &size, gain->text.bytes, gain->text.size, Z_BEST_SPEED) == Z_OK;

    ftk_free(packed);
    return good ? (double)(gain->text.size + fixed) / (double)(size + fixed) : 0;
}

void
utils_gain_release(struct utils_gain *gain)
{
    ftk_buffer_release(&gain->text);
}

static kiln_status
pending_get(kiln_db *db, bool *pending_out)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn;
    kiln_status status = kiln_txn_begin(db, KILN_READ, &txn);

    if (status == KILN_OK) {
        status = kiln_coll_compression(txn, 0, KILN_MEASURE_NONE, &info);
        kiln_txn_abort(txn);
    }
    *pending_out = info.pending != 0;
    return status;
}

/* Other tasks, such as the build of an index, may remain. */
kiln_status
utils_compression_finish(const struct utils_session *session)
{
    kiln_status status = KILN_OK;
    bool pending = session->lent == NULL && session->mirror == NULL;

    FTK_ASSERT(session->txn == NULL);
    while (pending && (status = pending_get(session->db, &pending)) == KILN_OK && pending) {
        status = kiln_tasks_wait(session->db, SLICE_MS);
        if (status != KILN_TIMEOUT || (status = utils_interrupt_status()) != KILN_OK)
            break;
    }
    return status;
}

void
utils_compression_finish_or_warn(const struct utils_call *call, const struct utils_session *session)
{
    if (utils_compression_finish(session) != KILN_OK)
        utils_complain(call, "warning: all is stored, but not all is compressed yet: %s",
                       kiln_error_last()->text);
}
