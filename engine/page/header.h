/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/header.h -- the four header blocks. */
#ifndef ENGINE_HEADER_H
#define ENGINE_HEADER_H

#include "engine/page/page_format.h"
#include "ftk/cipher.h"
#include "ftk/disk.h"
#include "ftk/log.h"

struct db_snapshot {
    uint64_t id; /* transaction number; 0: the empty database */
    struct page_ref catalog_root;
    uint64_t catalog_keys;
    uint32_t catalog_height;
    uint32_t coll_next;
    uint64_t lsn;      /* end of its commit record */
    uint64_t lsn_link; /* the same, but txn_log_pass does not advance it; 0: not known */
    uint64_t applied;
    uint64_t sequence; /* the same in all processes that share the database; else 0.  Not stored */
};

/* A transaction of one history: engine/open/history.h. */
struct history_point {
    uint64_t history, txn_id;
};

struct db_history {
    uint64_t id;
    uint64_t generation; /* number of ancestors, including those that are not listed */
    uint32_t ancestor_count;
    uint32_t log_salt;  /* of the log record that ends at the checkpoint's LSN; 0: not known */
    uint8_t origin[16]; /* identity of the database that this one was restored from, or zeros */
    struct history_point ancestors[HEADER_ANCESTORS_MAX]; /* oldest first */
};

/* engine/page/header.c */
struct header {
    uint32_t versions_behind; /* the version that its flags need, less that of the header */
    uint32_t page_bytes;
    uint8_t identity[16];
    uint64_t checkpoint;
    struct db_snapshot snapshot;
    uint64_t pages_end, map_hash, wall_ns;
    uint32_t flags;
    char log_dir[HEADER_LOG_DIR_MAX + 1]; /* with HEADER_LOG_PLACE; "": the usual one */
    struct db_history history;
    uint8_t envelope[ENVELOPE_BYTES];          /* with HEADER_ENCRYPTED */
    uint8_t mac[HEADER_RESERVED - HEADER_MAC]; /* as it was read; header_write computes its own */
};
/* Set or check the MAC of an encrypted database's header.  errors: FTK_CORRUPT. */
void header_sign(struct header *header, struct ftk_cipher *cipher);
ftk_status header_authenticate(const struct header *header, struct ftk_cipher *cipher);
/* One block of HEADER_BLOCK_BYTES.  errors: FTK_CORRUPT, FTK_VERSION. */
void header_block_encode(const struct header *header, uint8_t *block_out);
ftk_status header_block_decode(const uint8_t *block, struct header *header_out);
/*
 * Both copies, each synced before the next.  Of a new file; or of one whose header was settled, or
 * written by this process, and no write has failed since.
 */
ftk_status header_write(struct ftk_file *file, const struct header *header);
/*
 * The newest valid header, as it can be read.  *whole_out: no copy is damaged, is behind its twin,
 * or has the envelope of an earlier secret.
 * If the file has its cipher already, the header is authenticated too.
 * errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT; FTK_IO: a copy cannot be read and its twin is not
 * whole.
 */
ftk_status header_read(struct ftk_file *file, struct header *header_out, bool *whole_out);
/*
 * Put all copies of what header_read gave on the device, damaged ones too, which is told to the
 * log: what is built on it from now on survives.  Then complete an interrupted change of the
 * secret.  errors: those of header_read; FTK_IO: another header is there now, or a write or sync
 * failed.
 */
ftk_status header_settle(struct ftk_file *file, const struct ftk_log *log,
                         const struct header *header);
uint64_t header_block_offset(unsigned slot, unsigned copy); /* in the file */

#endif
