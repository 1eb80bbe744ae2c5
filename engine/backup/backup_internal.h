/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_internal.h -- what the files of this folder share.  Rules: README.md. */
#ifndef ENGINE_BACKUP_INTERNAL_H
#define ENGINE_BACKUP_INTERNAL_H

#include "engine/backup/backup.h"
#include "engine/backup/backup_format.h"
#include "ftk/iobuf.h"
#include "rfl/rfl_view.h"

/* Sets of pages: a bit for each, in words. */
static inline size_t
backup__words(uint64_t pages)
{
    return (size_t)((pages + 63) / 64);
}
static inline bool
backup__has(const uint64_t *set, uint64_t page)
{
    return set[page / 64] >> (page % 64) & 1;
}
static inline void
backup__add(uint64_t *set, uint64_t page)
{
    set[page / 64] |= UINT64_C(1) << (page % 64);
}

/* ---- backup_format.c ---- */

struct backup_manifest {
    uint32_t flags;
    uint64_t since, since_history, begun_ns, file_number, pages_used;
    struct header header;
    uint64_t checksum; /* set by encode and decode */
};
void backup__manifest_encode(struct backup_manifest *manifest, uint8_t bytes_out[MANIFEST_BYTES]);
/* errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT (also: size is less than MANIFEST_BYTES). */
ftk_status backup__manifest_decode(const uint8_t *bytes, size_t size, const char *name,
                                   struct backup_manifest *manifest_out);
void backup__manifest_show(const struct backup_manifest *manifest, kiln_backup_info *info_out);
/* Into a program's struct that begins with its size, which is set; NULL is fine. */
void backup__struct_give(void *theirs, const void *ours, size_t our_size);
ftk_status backup__struct_check(const void *theirs, const char *name); /* NULL is fine */

uint64_t backup__frame_checksum(const uint8_t head[FRAME_HEAD_BYTES], const void *stored,
                                uint64_t before);
/* Of the 64 pages of a word, those that are headers or map pages. */
uint64_t backup__fixed_bits(uint32_t page_bytes, uint64_t word);

/* What the checksums of a database's pages depend on. */
struct backup_seal {
    uint32_t page_bytes;
    uint64_t salt;
    bool encrypted; /* pages have room for a trailer, and runs are framed */
};
struct backup_seal backup__seal_of(const struct header *header);

/* One page of a tree, or one run of a large value. */
struct backup_piece {
    uint64_t first;
    uint64_t birth;       /* of a run */
    uint32_t value_bytes; /* of a run, up to LARGE_PIECE_BYTES; 0: a page of a tree */
    uint32_t listed;      /* not 0: the run lists those of a value of so many bytes */
};
uint32_t backup__piece_pages(const struct backup_piece *piece, const struct backup_seal *seal);
/* Its checksums.  errors: FTK_CORRUPT, with the name. */
ftk_status backup__piece_verify(const struct backup_piece *piece, const uint8_t *memory,
                                const struct backup_seal *seal, const char *name);
void backup__piece_seal(const struct backup_piece *piece, uint8_t *memory,
                        const struct backup_seal *seal);

/* ---- backup_cipher.c: the frames of an encrypted backup ---- */

struct backup_cipher {
    struct ftk_cipher *key; /* borrowed; NULL: the backup is not encrypted */
    uint8_t context[1 + MANIFEST_HEADER + FRAME_CHECKSUM + FTK_CIPHER_TRAILER_BYTES];
};
void backup__cipher_init(struct backup_cipher *cipher, struct ftk_cipher *key,
                         const uint8_t manifest[MANIFEST_BYTES]);
/* The next frame, whose head has its sizes.  The message is the stored bytes and a trailer. */
void backup__frame_encrypt(struct backup_cipher *cipher, const uint8_t head[FRAME_HEAD_BYTES],
                           const void *stored, uint8_t *message_out);
bool backup__frame_decrypt(struct backup_cipher *cipher, const uint8_t head[FRAME_HEAD_BYTES],
                           uint8_t *message_inout);

/* ---- backup_ring.c: pieces are read, many at a time, and arrive in the order of asking ---- */

struct backup_ring;
struct backup_batch {
    uint32_t count;
    struct backup_piece pieces[BACKUP_PIECES_MAX];
    uint32_t at[BACKUP_PIECES_MAX]; /* where each is in memory; ascending */
    uint8_t *memory;
    size_t bytes; /* up to the end of the last */
    struct ftk_iogroup reads;
    struct backup_ring *ring;
};

struct backup_ring_options {
    struct ftk_file *file;
    enum ftk_aio_kind aio_kind;
    struct backup_seal seal;
    uint64_t pages_end;
    /* Inside backup__ring_add and _drain, which it must not call.  It may change the batch. */
    ftk_status (*arrived)(void *context, struct backup_batch *batch);
    void *context;
};
ftk_status backup__ring_open(const struct backup_ring_options *options,
                             struct backup_ring **ring_out);
void backup__ring_close(
    struct backup_ring *ring); /* NULL is fine; all that is left after an error */
ftk_status backup__ring_add(struct backup_ring *ring, const struct backup_piece *piece);
ftk_status backup__ring_drain(struct backup_ring *ring);
/* Wait until no read is under way.  Nothing arrives, so `arrived` may call this. */
void backup__ring_settle(struct backup_ring *ring);

/* ---- backup_walk.c: all that a checkpoint reaches is read and verified ---- */

struct backup_walk_options {
    struct ftk_file *file;
    enum ftk_aio_kind aio_kind;
    const struct header *header;
    const uint64_t *live;
    uint64_t since; /* what was born up to this transaction is left out; 0: nothing */
    /* Verified pieces that are not left out, maybe none, one behind the other in the batch's
     * memory; read_bytes were read for them. */
    ftk_status (*found)(void *context, const struct backup_batch *batch, uint64_t read_bytes);
    void *context;
};
ftk_status backup__walk(const struct backup_walk_options *options);

/* ---- backup_out.c: bytes become frames ---- */

struct backup_out;
struct backup_out_options {
    uint32_t frame_bytes; /* up to FRAME_PLAIN_MAX */
    uint32_t level;       /* of zlib; 0: none */
    uint32_t threads;     /* 0: the caller's compresses */
    uint64_t checksum;    /* of the manifest */
    struct backup_cipher cipher;
    ftk_status (*write)(void *context, const void *bytes, size_t size); /* on the caller's thread */
    void *context;
};
ftk_status backup__out_open(const struct backup_out_options *options, struct backup_out **out_out);
void backup__out_close(struct backup_out *out); /* NULL is fine; all that is left after an error */
ftk_status backup__out_put(struct backup_out *out, const void *bytes, size_t size);
ftk_status backup__out_flush(struct backup_out *out);

/* ---- backup_file.c: a new file that has its name only when it is whole and durable ---- */

struct backup_file {
    struct ftk_dir *dir;
    struct ftk_file *file; /* not NULL: it is ours, under the name `partial` */
    char *name, *partial;
    uint64_t bytes, bytes_hinted;
};
/* It is no more accessible than `source`.
 * errors: FTK_EXISTS, FTK_INUSE, FTK_NOSPACE (there is no room for bytes_min). */
ftk_status backup__file_begin(struct ftk_disk *disk, const char *path,
                              const struct ftk_file *source, uint64_t bytes_min,
                              struct backup_file *file_out);
ftk_status backup__file_write(struct backup_file *file, const void *bytes, size_t size);
ftk_status backup__file_end(struct backup_file *file);
/* One that has not ended is removed; the words of what failed stay.  All zero is fine. */
void backup__file_release(struct backup_file *file);

/* ---- backup_in.c: one backup is read; frames become bytes ---- */

struct backup_in {
    const kiln_restore_options *options;
    size_t index;
    char name[128];        /* for messages */
    struct ftk_file *file; /* NULL: from the program's function or descriptor */
    uint64_t file_bytes, read_bytes;
    struct backup_manifest manifest;
    uint64_t checksum; /* of the last frame */
    struct backup_cipher cipher;
    uint8_t *stored, *plain;
    uint32_t at, size; /* in plain */
};
/* Reads the manifest.  It is to be released after an error too. */
ftk_status backup__in_init(struct backup_in *in, struct ftk_disk *disk,
                           const kiln_restore_options *options, size_t index);
void backup__in_release(struct backup_in *in); /* may be done twice; the manifest stays */
ftk_status backup__in_get(struct backup_in *in, void *bytes_out, size_t size);
ftk_status backup__in_varint(struct backup_in *in, uint64_t *number_out);
ftk_status backup__in_end(struct backup_in *in); /* nothing follows */
ftk_status backup__in_malformed(const struct backup_in *in, const char *what);

/* ---- backup_chain.c: backups are read in their order, verified, and written ---- */

struct backup_chain {
    const kiln_restore_options *options;
    struct backup_in *ins; /* options->count */
    uint64_t *live;        /* of the last backup that was read */
    uint64_t pages_end;
    uint64_t saved_bytes;
    uint64_t done, total; /* for options->progress */
    struct db_keys keys;  /* of encrypted backups, and of the database that they become */
};
/* The manifests are read, and fit each other.  It is to be released after an error too. */
ftk_status backup__chain_init(struct backup_chain *chain, struct ftk_disk *disk,
                              const kiln_restore_options *options);
void backup__chain_release(struct backup_chain *chain);
static inline const struct header *
backup__chain_header(const struct backup_chain *chain)
{
    return &chain->ins[chain->options->count - 1].manifest.header;
}
/* db: whose file gets the pages, with checksums of its salt; NULL: none. */
ftk_status backup__chain_read(struct backup_chain *chain, kiln_db *db);
ftk_status backup__chain_progress(const struct backup_chain *chain, uint64_t done);

/* ---- backup_survey.c: how far the log leads, and where the target is ---- */

/* view may be NULL.  to_end: all of the log is looked at, also behind the target.  *lsn_out: the
 * replay ends there.  errors: FTK_NOTFOUND, FTK_CORRUPT, FTK_CANCELED, FTK_IO, FTK_NOMEM. */
ftk_status backup__survey(const struct backup_chain *chain, struct rfl_view *view, bool to_end,
                          kiln_restore_report *report_inout, uint64_t *lsn_out);

#endif
