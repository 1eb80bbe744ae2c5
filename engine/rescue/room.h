/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/rescue/room.h -- will a draft fit where it is to be?  Rules: engine/rescue/README.md,
 * "Free space".
 */
#ifndef ENGINE_ROOM_H
#define ENGINE_ROOM_H

#include "engine/rescue/draft.h"

struct room {
    const char *path; /* borrowed */
    uint32_t page_bytes;
    uint64_t free_bytes;
    uint64_t least; /* a draft with the pairs that were counted cannot be smaller */
    uint64_t plain; /* what they take in leaves where their keys share nothing, */
    uint64_t runs;  /* and in the pages of large values */
    size_t key_size;
    uint8_t key[NODE_KEY_BUFFER]; /* the last one */
};

/* The place is looked at, and nothing is made.  errors: FTK_INVALID, those of new_place_check. */
ftk_status room_init(struct room *room, const char *path, const struct draft_model *model);
/* Is there room for pages of so many bytes, and for all that a draft needs beside them? */
bool room_has(const struct room *room, uint64_t bytes);
/* The pairs of a collection are counted in their order.  errors: FTK_NOSPACE (they cannot fit). */
ftk_status room_count(struct room *room, kiln_slice key, uint64_t value_size);
/* No more than this is likely to be needed for the pages of what was counted. */
uint64_t room_likely(const struct room *room);
/* `warn`, which may be NULL, is told unless there is room for pages of so many bytes. */
void room_warn(const struct room *room, uint64_t bytes, void (*warn)(void *, const char *),
               void *context);

#endif
