/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_layout.h -- the objects under a prefix.  docs/reference/format.md defines
 * their names and bytes.  Every call that takes a prefix may also return the store's errors.
 */
#ifndef UTILS_FOLLOW_LAYOUT_H
#define UTILS_FOLLOW_LAYOUT_H

#include "utils/follow/follow.h"
#include "utils/objects/objects.h"

#define FOLLOW_SECOND UINT64_C(1000000000)

enum { FOLLOW_NAME_BYTES = 128, FOLLOW_TIME_BYTES = 48, FOLLOW_PIECE_HEADER = 88 };

struct follow_prefix {
    struct objects *store;
    enum follow_kind kind;
    uint8_t identity[16];
};

/* Read the kind and identity.  errors: FTK_NOTFOUND, FTK_CORRUPT, FTK_VERSION. */
ftk_status follow_prefix_read(struct follow_prefix *prefix);
/* Bind an unused prefix to this kind and identity.  errors: FTK_FOREIGN (it is another's). */
ftk_status follow_prefix_claim(const struct follow_prefix *prefix);
/* Is this a URL, or a folder that a continuous backup uses? */
bool follow_is_prefix(const char *target);

/* A base, as its name describes it. */
struct follow_entry {
    uint64_t number, time_ns;
    uint64_t first; /* the piece in which its log begins; 0: it has no log */
    struct follow_position position;
    uint64_t bytes;
};

/* Has the base every commit before its time?  A followed directory's is an earlier checkpoint. */
static inline bool
follow_base_is_current(const struct follow_prefix *prefix, const struct follow_entry *base)
{
    return prefix->kind != FOLLOW_DIRECTORY || base->first == 0;
}

struct follow_catalog {
    struct follow_entry *bases; /* the oldest first; owned, free with ftk_free */
    size_t count;
};

const char *follow_base_name(char name_out[FOLLOW_NAME_BYTES], const struct follow_entry *base);
/* Replace the catalog.  After an error it is unchanged. */
ftk_status follow_bases_list(const struct follow_prefix *prefix, struct follow_catalog *catalog);
/* The base with the latest time up to `time_ns`, or NULL.  A base whose clock was wrong, in either
 * direction, is therefore passed over. */
const struct follow_entry *follow_base_at(const struct follow_catalog *catalog, uint64_t time_ns);

enum {
    FOLLOW_PARTIAL = 1, /* the source had more, so `time_ns` is that of an earlier piece */
    FOLLOW_STOPPED = 2, /* the follower ended after this piece */
};

struct follow_piece {
    uint64_t number;
    uint64_t chain; /* the number of the chain's first piece */
    uint32_t flags;
    struct follow_position from, to;
    uint64_t time_ns; /* the chain up to here has every commit before this time; 0: not known */
    uint64_t place;   /* of the source */
};

const char *follow_piece_name(char name_out[FOLLOW_NAME_BYTES], uint64_t number);
/* Fill in the first FOLLOW_PIECE_HEADER bytes of `object`, which the log follows. */
void follow_piece_encode(const struct follow_prefix *prefix, const struct follow_piece *piece,
                         struct ftk_buffer *object);
/* errors: FTK_CORRUPT, FTK_VERSION. */
ftk_status follow_piece_decode(const struct follow_prefix *prefix, uint64_t number,
                               struct ftk_span object, struct follow_piece *piece_out);
/* object_out may be NULL.  errors: FTK_NOTFOUND, FTK_CORRUPT, FTK_VERSION. */
ftk_status follow_piece_get(const struct follow_prefix *prefix, uint64_t number,
                            struct ftk_buffer *object_out, struct follow_piece *piece_out);
/* Call `each` for the pieces from number `first` on, in order.  count_max 0: no limit. */
ftk_status follow_pieces_list(const struct follow_prefix *prefix, uint64_t first,
                              uint64_t count_max,
                              ftk_status (*each)(void *context, uint64_t number, uint64_t bytes),
                              void *context);

static inline bool
follow_position_equal(struct follow_position a, struct follow_position b)
{
    return a.order == b.order && a.detail == b.detail;
}

/* As --to-time accepts it. */
const char *follow_time_text(char text_out[FOLLOW_TIME_BYTES], uint64_t ns);

#endif
