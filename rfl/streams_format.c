/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/streams_format.c -- encode and decode changes and anchor slots.  Bytes: streams_format.h. */
#include "rfl/streams_format.h"

#include <string.h>

#include "ftk/checksum.h"
#include "rfl/rfl_format.h"

static bool
slot_is_sane(const struct rfl__slot *slot)
{
    return slot->sequence >= 1 && slot->sequence <= INT64_MAX && slot->lsn_start <= INT64_MAX &&
           slot->lsn_start % RFL_BLOCK == 0;
}

void
rfl__slot_encode(const struct rfl__slot *slot, uint8_t bytes[RFL_ANCHOR_SLOT_USED])
{
    FTK_ASSERT(slot_is_sane(slot));
    memcpy(bytes + RFL_ANCHOR_MAGIC, RFL_ANCHOR_MAGIC_TEXT, sizeof(RFL_ANCHOR_MAGIC_TEXT) - 1);
    ftk_put_le32(bytes + RFL_ANCHOR_VERSION, RFL_ANCHOR_FORMAT_VERSION);
    ftk_put_le32(bytes + RFL_ANCHOR_RESERVED, 0);
    memcpy(bytes + RFL_ANCHOR_IDENTITY, slot->identity, sizeof(slot->identity));
    ftk_put_le64(bytes + RFL_ANCHOR_SEQUENCE, slot->sequence);
    ftk_put_le64(bytes + RFL_ANCHOR_LSN_START, slot->lsn_start);
    ftk_put_le64(bytes + RFL_ANCHOR_CHECKSUM, ftk_checksum(bytes, RFL_ANCHOR_CHECKSUM, 0));
}

ftk_status
rfl__slot_decode(const uint8_t bytes[RFL_ANCHOR_SLOT_USED], const char *path,
                 struct rfl__slot *slot_out)
{
    uint32_t version = ftk_get_le32(bytes + RFL_ANCHOR_VERSION);
    struct rfl__slot slot = {.sequence = ftk_get_le64(bytes + RFL_ANCHOR_SEQUENCE),
                             .lsn_start = ftk_get_le64(bytes + RFL_ANCHOR_LSN_START)};

    memset(slot_out, 0, sizeof(*slot_out));
    /* The checksum comes before the version: a slot that rots must not pass for a newer one. */
    if (memcmp(bytes, RFL_ANCHOR_MAGIC_TEXT, sizeof(RFL_ANCHOR_MAGIC_TEXT) - 1) != 0 ||
        ftk_get_le64(bytes + RFL_ANCHOR_CHECKSUM) != ftk_checksum(bytes, RFL_ANCHOR_CHECKSUM, 0))
        return FTK_FAIL(FTK_CORRUPT, "%s: the anchor fails its checksum", path);
    if (version > RFL_ANCHOR_FORMAT_VERSION)
        return FTK_FAIL(FTK_VERSION,
                        "%s: stream format %u is not supported; the newest supported is %u", path,
                        version, RFL_ANCHOR_FORMAT_VERSION);
    if (version != RFL_ANCHOR_FORMAT_VERSION || ftk_get_le32(bytes + RFL_ANCHOR_RESERVED) != 0 ||
        !slot_is_sane(&slot))
        return FTK_FAIL(FTK_CORRUPT, "%s: the anchor has invalid values", path);
    memcpy(slot.identity, bytes + RFL_ANCHOR_IDENTITY, sizeof(slot.identity));
    *slot_out = slot;
    return FTK_OK;
}

bool
rfl__change_is_sane(const struct rfl_change *change, uint64_t last)
{
    if (change->stream >= RFL_STREAMS_MAX || last == UINT64_MAX)
        return false;
    if (change->kind == RFL_APPEND)
        return last >= 1 && change->entry.index == last &&
               change->entry.bytes.size <= RFL_ENTRY_MAX;
    if (change->first < 1 || change->state.size > RFL_STATE_MAX)
        return false;
    if (change->kind == RFL_STATE)
        return change->first <= last + 1;
    return change->kind == RFL_RESET && change->first == last + 1;
}

uint8_t
rfl__change_encode(const struct rfl_change *change, uint64_t last,
                   uint8_t head[RFL_CHANGE_HEAD_MAX], struct rfl_part parts_out[2])
{
    FTK_ASSERT(rfl__change_is_sane(change, last)); /* what is written is what a reader takes */
    if (change->kind == RFL_APPEND) {
        ftk_put_le64(head + RFL_ENTRY_INDEX, change->entry.index);
        ftk_put_le64(head + RFL_ENTRY_TERM, change->entry.term);
        head[RFL_ENTRY_TYPE] = change->entry.type;
        parts_out[0] = (struct rfl_part){head, RFL_ENTRY_HEAD};
        parts_out[1] = (struct rfl_part){change->entry.bytes.bytes, change->entry.bytes.size};
        return RFL_KIND_ENTRY;
    }
    ftk_put_le64(head + RFL_STATE_FIRST, change->first);
    ftk_put_le64(head + RFL_STATE_LAST, last);
    parts_out[0] = (struct rfl_part){head, RFL_STATE_HEAD};
    parts_out[1] = (struct rfl_part){change->state.bytes, change->state.size};
    return change->kind == RFL_STATE ? RFL_KIND_STATE : RFL_KIND_RESET;
}

bool
rfl__change_decode(const struct rfl_record *record, struct rfl_change *change_out,
                   uint64_t *last_out)
{
    const uint8_t *body = record->body;
    size_t size = record->body_size;

    *change_out = (struct rfl_change){.stream = record->stream};
    *last_out = 0;
    if (record->kind == RFL_KIND_ENTRY && size >= RFL_ENTRY_HEAD) {
        change_out->kind = RFL_APPEND;
        change_out->entry = (struct rfl_entry){
            .index = ftk_get_le64(body + RFL_ENTRY_INDEX),
            .term = ftk_get_le64(body + RFL_ENTRY_TERM),
            .type = body[RFL_ENTRY_TYPE],
            .bytes = {body + RFL_ENTRY_HEAD, size - RFL_ENTRY_HEAD},
        };
        *last_out = change_out->entry.index;
    } else if ((record->kind == RFL_KIND_STATE || record->kind == RFL_KIND_RESET) &&
               size >= RFL_STATE_HEAD) {
        change_out->kind = record->kind == RFL_KIND_STATE ? RFL_STATE : RFL_RESET;
        change_out->first = ftk_get_le64(body + RFL_STATE_FIRST);
        change_out->state = (struct ftk_span){body + RFL_STATE_HEAD, size - RFL_STATE_HEAD};
        *last_out = ftk_get_le64(body + RFL_STATE_LAST);
    } else {
        return false;
    }
    return rfl__change_is_sane(change_out, *last_out);
}
