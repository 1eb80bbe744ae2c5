/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_layout.h -- the objects under a prefix.  docs/internals/format.md defines
 * their names and bytes.  Every call that takes a prefix may also return the store's errors.
 */
#ifndef UTILS_FOLLOW_LAYOUT_H
#define UTILS_FOLLOW_LAYOUT_H

#include <string.h>

#include "utils/follow/follow.h"
#include "utils/objects/objects.h"

#define FOLLOW_SECOND UINT64_C(1000000000)

enum { FOLLOW_RESUME_MS = 300000 }; /* a base or a restore outlasts an outage of this length */
enum { FOLLOW_NAME_BYTES = 160, FOLLOW_TIME_BYTES = 48 };
enum { FOLLOW_PIECE_HEADER_1 = 88, FOLLOW_PIECE_HEADER = 112 }; /* in version 1, and now */

struct follow_prefix {
    struct objects *store;
    enum follow_kind kind;
    uint8_t identity[16]; /* of the objects of version 1, which do not name their database */
};

/* Is this a URL, or a folder that a continuous backup uses? */
bool follow_is_prefix(const char *target);
bool follow_is_empty_folder(const char *target);

/* A base, as its name describes it. */
struct follow_entry {
    uint64_t number, time_ns;
    uint64_t first; /* the piece in which its log begins; 0: it has no log */
    struct follow_position position;
    uint64_t bytes;
    uint32_t version; /* of the name */
    enum follow_kind kind;
    uint8_t identity[16];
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
/* Read the bases, the kind and the identity.  An unused prefix keeps the kind and identity that it
 * was given.  errors: FTK_CORRUPT, FTK_VERSION. */
ftk_status follow_prefix_read(struct follow_prefix *prefix, struct follow_catalog *catalog);
/* Store the marker if it is missing or of version 1.  errors: FTK_FOREIGN (a rival was first). */
ftk_status follow_prefix_mark(const struct follow_prefix *prefix);
/* Replace the catalog.  After an error it is unchanged. */
ftk_status follow_bases_list(const struct follow_prefix *prefix, struct follow_catalog *catalog);
/* Its number is 0 if there is none. */
static inline struct follow_entry
follow_base_newest(const struct follow_catalog *catalog)
{
    return catalog->count > 0 ? catalog->bases[catalog->count - 1] : (struct follow_entry){0};
}
/* The base with the latest time up to `time_ns`, or NULL.  A base whose clock was wrong, in either
 * direction, is therefore passed over. */
const struct follow_entry *follow_base_at(const struct follow_catalog *catalog, uint64_t time_ns);

enum {
    FOLLOW_PARTIAL = 1, /* the source had more, so `time_ns` is that of an earlier piece */
    FOLLOW_STOPPED = 2, /* the follower ended after this piece */
    FOLLOW_CLAIM = 4,   /* an empty piece with which a new follower asks the running one to reply */
    FOLLOW_REPEATS = 8, /* its log begins at a base's position, before the previous piece's end */
    FOLLOW_HAD_BASE = 16, /* the prefix has had a complete base */
};

struct follow_piece {
    uint64_t number;
    uint64_t chain; /* the number of the chain's first piece */
    uint32_t flags;
    struct follow_position from, to;
    uint64_t time_ns; /* the chain up to here has every commit before this time; 0: not known */
    uint64_t place;   /* of the source; for a claim, that of the previous piece */
    uint8_t identity[16];
    uint64_t log_bytes; /* before compression */
};

const char *follow_piece_name(char name_out[FOLLOW_NAME_BYTES], uint64_t number);
/* Fill in the first FOLLOW_PIECE_HEADER bytes of `object`, which the log follows.  With
 * `compresses`, the log is compressed if that makes it smaller. */
void follow_piece_encode(const struct follow_piece *piece, bool compresses,
                         struct ftk_buffer *object);
/* Replace the object in the buffer by its log.  errors: FTK_CORRUPT, FTK_VERSION, FTK_NOMEM. */
ftk_status follow_piece_decode(const struct follow_prefix *prefix, uint64_t number,
                               struct ftk_buffer *bytes_inout, struct follow_piece *piece_out);
/* log_out may be NULL.  errors: FTK_NOTFOUND, FTK_CORRUPT, FTK_VERSION. */
ftk_status follow_piece_get(const struct follow_prefix *prefix, uint64_t number,
                            struct ftk_buffer *log_out, struct follow_piece *piece_out);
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

static inline bool
follow_identity_equal(const uint8_t a[16], const uint8_t b[16])
{
    return memcmp(a, b, 16) == 0;
}

/* As --to-time accepts it. */
const char *follow_time_text(char text_out[FOLLOW_TIME_BYTES], uint64_t ns);

#endif
