/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_gain.c -- estimates what compression would save, from a sample of the records. */
#include <zlib.h>

#include "ftk/mem.h"
#include "load/load_internal.h"

enum {
    STRIDE = 16,              /* neighbouring records are more alike than others */
    SAMPLE_BYTES = 128 << 10, /* so the load has at least 2 MiB */
    ITEM_BYTES_MAX = 8 << 10,
    NUMBER_BYTES = 4,
    RECORD_BYTES = 12, /* of a record's key, slot and zstd frame, which do not shrink */
};

bool
load_gain_is_complete(const struct load_gain *gain)
{
    return gain->text.size + gain->other_bytes >= SAMPLE_BYTES;
}

void
load_gain_add(struct load_gain *gain, const kiln_record *record)
{
    kiln_item item;
    kiln_walk walk;

    if (gain->met++ % STRIDE != 0 || load_gain_is_complete(gain))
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
load_gain_estimate(const struct load_gain *gain)
{
    const uint64_t fixed = gain->other_bytes + gain->sampled * RECORD_BYTES;
    uLongf size = compressBound(gain->text.size);
    void *packed = NULL;
    bool good = !gain->text.failed && load_gain_is_complete(gain) &&
                ftk_alloc(size, &packed) == FTK_OK &&
                compress2(packed, &size, gain->text.bytes, gain->text.size, Z_BEST_SPEED) == Z_OK;

    ftk_free(packed);
    return good ? (double)(gain->text.size + fixed) / (double)(size + fixed) : 0;
}

void
load_gain_release(struct load_gain *gain)
{
    ftk_buffer_release(&gain->text);
}
