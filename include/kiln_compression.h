/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_compression.h -- compression of the values of a collection or the records of a container.
 * A part of kiln.h, which is the header to include and has the conventions.
 * The guide is docs/operating/compressing.md.
 *
 * Each value is compressed with zstd and a dictionary, which kiln trains on the collection's own
 * values, and replaces when they change their nature.  Keys and indexes are not compressed.
 * Every other call takes and returns plain values.
 */
#ifndef KILN_COMPRESSION_H
#define KILN_COMPRESSION_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

enum { /* modes */
    KILN_COMPRESS_OFF = 0,
    KILN_COMPRESS_ON = 1,
    KILN_COMPRESS_RETRAIN = 2 /* on, with a new dictionary that is trained on the present values */
};

/*
 * Turn compression on or off, as a part of the transaction.
 *
 * The call converts no value.  A task (kiln_schema.h) does that after the commit, while others read
 * and write; kiln_tasks_wait waits for it.  Setting the present mode again changes nothing.
 *
 * The first use in a database writes a checkpoint.
 *
 * Returns:
 *   KILN_NOTFOUND     there is no such collection or container
 *   KILN_INVALID      the mode is unknown
 *   KILN_UNSUPPORTED  libzstd.so.1 cannot be loaded
 *   the errors of kiln_put and kiln_checkpoint
 */
KILN_API kiln_status kiln_coll_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode);
KILN_API kiln_status kiln_container_compress(kiln_txn *txn, kiln_container container,
                                             uint32_t mode);

enum { /* how the sizes are measured */
    KILN_MEASURE_NONE = 0,   /* not at all: all sizes but dictionary_bytes are 0 */
    KILN_MEASURE_SAMPLE = 1, /* estimated from up to 4,096 values in 256 places */
    KILN_MEASURE_ALL = 2     /* exactly, by reading every leaf */
};

typedef struct kiln_compression_info {
    size_t size;
    uint32_t enabled;          /* 1: compression is on */
    uint32_t pending;          /* 1: the task has to train a dictionary or to convert values */
    uint64_t plain_bytes;      /* of all values, without their keys */
    uint64_t stored_bytes;     /* of the same values as they are stored */
    uint64_t dictionary_bytes; /* of its dictionaries; each is stored twice and counted once */
    /* The space of the keys and values in full pages, as after a compaction: without compression,
     * and as they are stored, with the dictionaries.  The first over the second is the ratio. */
    uint64_t plain_space_bytes;
    uint64_t stored_space_bytes;
} kiln_compression_info;
#define KILN_COMPRESSION_INFO_INIT {.size = sizeof(kiln_compression_info)}
static inline void kiln_compression_info_init(kiln_compression_info *info) { KILN_SIZED(info); }

/*
 * Get the setting and the sizes, also where compression is off.
 *
 * With coll 0 the result is the sum over all collections and containers that are compressed or
 * being converted.  It is all zero if there are none.
 *
 * Returns KILN_NOTFOUND, KILN_INVALID (`measure`, or the size is not set), or the errors of a read.
 */
KILN_API kiln_status kiln_coll_compression(kiln_txn *txn, kiln_coll coll, uint32_t measure,
                                           kiln_compression_info *info_inout);
KILN_API kiln_status kiln_container_compression(kiln_txn *txn, kiln_container container,
                                                uint32_t measure,
                                                kiln_compression_info *info_inout);

#ifdef __cplusplus
}
#endif

#endif
