/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/room.c -- see engine/rescue/room.h. */
#include "engine/rescue/room.h"

#include <stdio.h>

#include "engine/open/new_place.h"
#include "engine/page/slab_format.h"

enum {
    /* Of an entry of a leaf (page_format.h): its offset, and a byte of lengths. */
    ENTRY_BYTES_MIN = 3,
    HEAD_BYTES_MIN = 2,
    ENTRY_BYTES_MAX = ENTRY_BYTES_MIN + 4 + 2 + 3, /* with a head, and both lengths as varints */
    /* Beside its pages a draft has a log, a file that grows in steps, and pages in reserve. */
    BESIDE_BYTES = 8 << 20,
    BESIDE_PAGES = 1024,
};

static ftk_status
least_check(const struct room *room)
{
    if (room->least <= room->free_bytes)
        return FTK_OK;
    return FTK_FAIL(FTK_NOSPACE, "%.150s needs more than the %llu bytes that are free", room->path,
                    (unsigned long long)room->free_bytes);
}

ftk_status
room_init(struct room *room, const char *path, const struct draft_model *model)
{
    uint32_t bytes = model->page_bytes;
    ftk_status rc;

    *room = (struct room){.path = path, .page_bytes = bytes, .least = HEADER_REGION_BYTES};
    if (path == NULL || *path == 0)
        return FTK_FAIL(FTK_INVALID, "the path of the new database is missing");
    if (bytes < PAGE_BYTES_MIN || bytes > PAGE_BYTES_MAX || (bytes & (bytes - 1)) != 0)
        return FTK_FAIL(FTK_INVALID, "invalid page size %u: must be a power of two from %d to %d",
                        bytes, PAGE_BYTES_MIN, PAGE_BYTES_MAX);
    room->least += model->external_log ? 0 : RFL_SEGMENT_BYTES_MIN;
    rc = new_place_check(draft_disk(model), path, NULL, &room->free_bytes);
    return rc != FTK_OK ? rc : least_check(room);
}

static uint64_t
with_beside(const struct room *room, uint64_t bytes)
{
    return bytes + BESIDE_BYTES + (uint64_t)BESIDE_PAGES * room->page_bytes;
}

bool
room_has(const struct room *room, uint64_t bytes)
{
    return with_beside(room, bytes) <= room->free_bytes;
}

/* The prefix of a page is no longer than what a key shares with the one before it there. */
ftk_status
room_count(struct room *room, kiln_slice key, uint64_t value_size)
{
    const uint8_t *bytes = key.data;
    size_t shared = 0, own;

    FTK_ASSERT(key.size <= sizeof(room->key));
    while (shared < key.size && shared < room->key_size && bytes[shared] == room->key[shared])
        shared++;
    own = key.size - shared;
    memcpy(room->key + shared, bytes + shared, own);
    room->key_size = key.size;
    if (key.size + value_size > room->page_bytes / 4 && value_size > LARGE_REF_BYTES) {
        uint64_t pages = (value_size + room->page_bytes - 1) / room->page_bytes;
        room->least += pages <= SLAB_VALUE_PAGES ? value_size : pages * room->page_bytes;
        room->runs += (pages + 1 + pages * sizeof(uint64_t) / room->page_bytes) * room->page_bytes;
        value_size = LARGE_REF_BYTES;
    }
    room->least += ENTRY_BYTES_MIN + (own > HEAD_BYTES_MIN ? own : HEAD_BYTES_MIN) + value_size;
    room->plain += ENTRY_BYTES_MAX + key.size + value_size;
    return least_check(room);
}
static_assert(PAGE_BYTES_MIN / 4 >= KILN_KEY_MAX, "a pair stands in a leaf up to a quarter of it");

/* A leaf may lack a quarter of being full, and an inner page may have no more than three keys. */
uint64_t
room_likely(const struct room *room)
{
    return 2 * room->plain + room->runs;
}

void
room_warn(const struct room *room, uint64_t bytes, void (*warn)(void *, const char *),
          void *context)
{
    char text[FTK_ERROR_TEXT_MAX];

    if (warn == NULL || room_has(room, bytes))
        return;
    snprintf(text, sizeof(text),
             "%.120s may not fit: it may need %llu bytes, but only %llu are free", room->path,
             (unsigned long long)with_beside(room, bytes), (unsigned long long)room->free_bytes);
    warn(context, text);
}
