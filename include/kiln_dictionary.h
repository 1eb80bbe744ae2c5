/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_dictionary.h -- what the dictionary holds: containers, fields and indexes, described.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_DICTIONARY_H
#define KILN_DICTIONARY_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Descriptions begin with their size and grow at the end.  For kiln_*_describe the program sets
 * `size` to the sizeof of the struct, or calls its init function, and sets nothing else; the call
 * fills what both sides know and leaves in `size` how much that is.  Names are copies, with a zero
 * byte.
 */
typedef struct kiln_container_info {
    size_t size;
    kiln_container container;
    kiln_coll coll; /* where its records are, for kiln_coll_stat_get */
    char name[KILN_NAME_MAX + 1];
    uint32_t flags;        /* KILN_CONTAINER_* */
    kiln_coll parts_coll;  /* likewise the parts of its large records; may be 0 */
    uint64_t version_gone; /* no deleted record had a higher version; a delete that fails may
                              raise it, too */
} kiln_container_info;
static inline void kiln_container_info_init(kiln_container_info *info) { KILN_SIZED(info); }
enum {
    KILN_CONTAINER_VERSIONS = 1, /* it keeps versions: kiln_container_keep_versions */
    KILN_CONTAINER_DEFAULTS = 2  /* it has defaults: kiln_container_defaults */
};

typedef struct kiln_field_info {
    size_t size;
    kiln_field field;
    kiln_type type;
    char name[KILN_NAME_MAX + 1];
    kiln_container container; /* that the field is local to (kiln_schema.h); 0: it is shared */
    uint32_t reserved;        /* zero */
    uint64_t flags;           /* KILN_FIELD_INFERRED (kiln_schema.h); ignore other bits */
} kiln_field_info;
static inline void kiln_field_info_init(kiln_field_info *info) { KILN_SIZED(info); }

typedef enum kiln_index_state { /* of its build: kiln_schema.h */
    KILN_INDEX_READY = 0,
    KILN_INDEX_BUILDING = 1,
    KILN_INDEX_SUSPENDED = 2, /* the build rests; writers keep the entries right all the same */
    KILN_INDEX_FAILED = 3     /* writers ignore it, and its entries are freed */
} kiln_index_state;

/* container, flags, parts and part_count are as kiln_index_define takes them.  parts[i].path points
 * to paths[i] of this very struct, so the parts of a copy are good only while the original is. */
typedef struct kiln_index_info {
    size_t size;
    kiln_index index;
    kiln_coll coll;           /* where its entries are, for kiln_coll_stat_get */
    char name[KILN_NAME_MAX + 1];
    kiln_container container; /* 0: all containers */
    uint32_t flags;
    uint32_t part_count;
    kiln_index_state state;
    kiln_index_part parts[KILN_INDEX_PARTS_MAX];
    kiln_field paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
    uint64_t records_done;    /* of a build: an estimate, at most records_total */
    uint64_t records_total;   /* when the build began; both are 0 of a ready index */
    kiln_status failure;      /* of a failed one: KILN_EXISTS (not unique), KILN_CONSTRAINT (a
                                 required field is missing), KILN_TOOBIG, KILN_CORRUPT; else 0 */
    uint32_t reserved;        /* zero */
    char reason[256];         /* the words of the failure, which name the records; else empty */
} kiln_index_info;
static inline void kiln_index_info_init(kiln_index_info *info) { KILN_SIZED(info); }

/* errors: KILN_NOTFOUND, KILN_INVALID (size is not set); *info_inout is unchanged then. */
KILN_API kiln_status kiln_container_describe(kiln_txn *txn, kiln_container container,
                                             kiln_container_info *info_inout);
KILN_API kiln_status kiln_field_describe(kiln_txn *txn, kiln_field field,
                                         kiln_field_info *info_inout);
KILN_API kiln_status kiln_index_describe(kiln_txn *txn, kiln_index index,
                                         kiln_index_info *info_inout);

/* The name alone, with a zero byte, as kiln_field_name.  errors: KILN_NOTFOUND, KILN_TRUNCATED. */
KILN_API kiln_status kiln_container_name(kiln_txn *txn, kiln_container container, char *buffer,
                                         size_t buffer_size);
KILN_API kiln_status kiln_index_name(kiln_txn *txn, kiln_index index, char *buffer,
                                     size_t buffer_size);

/*
 * Call `each` for every container, field or index, in the order of their numbers, which is that of
 * their definitions.  info is borrowed during the call; a return other than 0 stops
 * (KILN_CANCELED).  `each` may do with the transaction all that its caller may, but end it: what it
 * drops is left out from then on, and what it defines does not come.
 */
KILN_API kiln_status kiln_container_each(kiln_txn *txn,
                                        int (*each)(void *context, const kiln_container_info *info),
                                         void *context);
KILN_API kiln_status kiln_field_each(kiln_txn *txn,
                                     int (*each)(void *context, const kiln_field_info *info),
                                     void *context);
KILN_API kiln_status kiln_index_each(kiln_txn *txn,
                                     int (*each)(void *context, const kiln_index_info *info),
                                     void *context);

/*
 * The highest id that a record of the container has or ever had; 0: none.  The ids that kiln
 * chooses lie above it.  kiln_container_id_reserve raises it to `id`, as if such a record had been
 * added and deleted, and does nothing when it is that high already: so a copy of a container does
 * not give out the ids of records that were deleted in the original.
 */
KILN_API kiln_status kiln_container_id_last(kiln_txn *txn, kiln_container container,
                                            uint64_t *id_out);
KILN_API kiln_status kiln_container_id_reserve(kiln_txn *txn, kiln_container container,
                                               uint64_t id);

#ifdef __cplusplus
}
#endif

#endif
