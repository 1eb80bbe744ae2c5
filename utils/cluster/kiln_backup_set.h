/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_backup_set.h -- a backup set: the backup of a partitioned database.  It is a
 * directory with a manifest and one ordinary backup for each partition.  Bytes:
 * docs/internals/format.md.
 */
#ifndef UTILS_KILN_BACKUP_SET_H
#define UTILS_KILN_BACKUP_SET_H

#include <limits.h>

#include "engine/backup/set_cipher.h"
#include "protocol/partitions/partition.h"
#include "utils/cluster/kiln_staging.h"

struct utils_set_part {
    uint32_t node; /* whose copy was read; only that copy can give an incremental backup */
    bool incremental;
    bool marked;                  /* of a new part: see set_part_is_marked */
    struct partition_share share; /* all zero unless the database has been split */
    uint64_t bytes;
    uint64_t head; /* the checksum of the file's first KILN_BACKUP_MANIFEST_BYTES */
};

struct utils_set {
    const char *path; /* borrowed */
    char database[PARTITION_DATABASE_MAX + 1];
    uint32_t generation, count, copies;
    uint64_t begun_ns;
    uint64_t id;              /* the checksum of the manifest */
    uint64_t since;           /* the id of its base; 0: it is a full backup */
    struct ftk_buffer schema; /* of a sealed set that was read: empty until it is unsealed */
    struct utils_set_part *parts;

    bool sealed;                           /* kiln_set_seal.h */
    struct ftk_buffer message;             /* sealed: the encrypted schema */
    uint8_t digest[SET_DIGEST_BYTES];      /* of the manifest that was read */
    uint8_t base_digest[SET_DIGEST_BYTES]; /* sealed: that of its base, or zeros */
};

bool utils_is_set(const char *path); /* it is a directory with a manifest */
/* errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT, and those of files.  Release it in any case. */
ftk_status utils_set_read(const char *path, struct utils_set *set_out);
/* Write the manifest durably, and set the id. */
ftk_status utils_set_write(struct utils_set *set);
/* The digest of a sealed set's manifest up to its message. */
ftk_status utils_set_fields_digest(const struct utils_set *set,
                                   uint8_t digest_out[SET_DIGEST_BYTES]);
void utils_set_release(struct utils_set *set);

/* PARTITION_NONE gives the manifest's path. */
ftk_status utils_set_path(const struct utils_set *set, uint32_t partition, char path_out[PATH_MAX]);
/* Read the start of a partition's file, and check it against the manifest. */
ftk_status utils_set_head(const struct utils_set *set, uint32_t partition,
                          uint8_t head_out[KILN_BACKUP_MANIFEST_BYTES]);

ftk_status utils_file_fail(const char *path); /* from errno */
/* Read up to *size_inout bytes of a regular file, and return its size too. */
ftk_status utils_file_start_read(const char *path, uint8_t *bytes, size_t *size_inout,
                                 uint64_t *file_bytes_out);
/* Write and sync a file that only its owner can read. */
ftk_status utils_file_write(const char *path, struct ftk_span bytes);
ftk_status utils_name_sync(const char *path); /* sync the directory that holds it */

struct utils_contents {
    ftk_status (*write)(void *context, const char *dir);
    void (*remove)(const char *dir); /* only the names that `write` can create */
    void *context;
};
/* Create the directory of a backup.  It is called PATH.partial until it is complete and durable.
 * errors: FTK_EXISTS, FTK_INUSE (another backup writes it), and those of `write`. */
ftk_status utils_directory_create(const char *path, const struct utils_contents *contents);

/* Sets of which each is based on the one before. */
struct utils_chain {
    size_t count;
    struct utils_set *sets;
};

/* It checks the order, and that each file has its size and head.  It authenticates nothing, but
 * once the last set is unsealed, the earlier manifests are authentic too.  Release it in any
 * case. */
ftk_status utils_chain_read(char *const *paths, size_t count, struct utils_chain *chain_out);
void utils_chain_release(struct utils_chain *chain);
/* The first set that a restore of this partition needs. */
size_t utils_chain_first(const struct utils_chain *chain, uint32_t partition);
/* As utils_secrets_take. */
ftk_status utils_chain_secrets(const struct utils_call *call, const struct utils_chain *chain,
                               struct utils_secrets *secrets_out);
/* Restore a partition to `staging`.  With NULL, only verify it. */
ftk_status utils_chain_restore(const struct utils_chain *chain, uint32_t partition,
                               const struct utils_secrets *secrets, struct utils_staging *staging);

/* Verify these sets.  Reports errors, prints no result, and returns an exit status. */
int utils_chain_verify(const struct utils_call *call, char *const *paths, size_t count);
int utils_set_info(const struct utils_call *call);   /* kiln backup info SET */
int utils_set_verify(const struct utils_call *call); /* kiln backup verify SET ... */

#endif
