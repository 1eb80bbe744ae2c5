/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_foreign.h -- read the dumps of other key-value stores, line by line.
 *
 *     mdb_dump, for each database      ldb dump --hex            ldb scan --hex
 *
 *     VERSION=3                        0x6B ==> 0x76             0x6B : 0x76
 *     format=bytevalue, or print       ...                       ...
 *     database=NAME                    Keys in range: 1
 *     HEADER=END
 *      6b
 *      76
 *     DATA=END
 */
#ifndef UTILS_KILN_FOREIGN_H
#define UTILS_KILN_FOREIGN_H

#include <stdio.h>

#include "ftk/text_decode.h"
#include "kiln.h"

enum utils_foreign_state {
    UTILS_FOREIGN_NONE,
    UTILS_FOREIGN_MDB_HEADER,
    UTILS_FOREIGN_MDB_KEY,
    UTILS_FOREIGN_MDB_VALUE,
    UTILS_FOREIGN_MDB_ENDED,
    UTILS_FOREIGN_LDB_DUMP,
    UTILS_FOREIGN_LDB_SCAN,
    UTILS_FOREIGN_LDB_ENDED,
};

/* Start with all zero, and the state that utils_foreign_detect has returned. */
struct utils_foreign {
    enum utils_foreign_state state;
    bool accepts_loss;                /* set by the caller: load what may have another meaning */
    char database[KILN_NAME_MAX + 1]; /* of mdb_dump; "" for the unnamed one */
    uint64_t count;                   /* pairs of the current database */

    bool printable, lmdb; /* from the header: format=print; LMDB's own lines */
    bool reordered;       /* for a note */
    uint64_t handles;     /* values of the size of what LMDB stores for a named database */
    struct ftk_buffer key;
};

/* What a line has completed. */
struct utils_foreign_item {
    bool database;         /* the header of a database */
    kiln_slice key, value; /* a pair, unless key.data is NULL; borrowed until the next line */
};

/* The state in which to read a first line, or UTILS_FOREIGN_NONE if it starts no such dump. */
enum utils_foreign_state utils_foreign_detect(struct ftk_line line);

/*
 * Read a line, which is decoded in place.
 *
 * Returns:
 *   FTK_INVALID  the dump is damaged, truncated or ambiguous, or a key has several values
 *   FTK_NOMEM
 */
ftk_status utils_foreign_line(struct utils_foreign *dump, struct ftk_line line,
                              struct utils_foreign_item *item_out);
/* The input has ended.  Returns FTK_INVALID if the dump is truncated. */
ftk_status utils_foreign_end(const struct utils_foreign *dump);
/* Write a line that starts with "note: " for each thing that the dump leaves open. */
void utils_foreign_notes(const struct utils_foreign *dump, FILE *out);
void utils_foreign_release(struct utils_foreign *dump);

#endif
