/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/concurrent/concurrent_internal.h -- a transaction of the kind KILN_CONCURRENT.
 *
 * README.md has the terms and the invariants.  The functions that take a kiln_txn are those of
 * engine/db/concurrent_hooks.h.
 */
#ifndef ENGINE_CONCURRENT_INTERNAL_H
#define ENGINE_CONCURRENT_INTERNAL_H

#include "engine/concurrent/key_map.h"
#include "engine/db/coll_write.h"
#include "engine/db/concurrent_hooks.h"

enum {
    CONCURRENT_BYTES_MAX = 64 << 20, /* of its memory */
    PIECE_BYTES = 256 << 10,         /* of a value that is copied or compared at a time */
    CATALOG_READS = 0,               /* the collection under which the read set has names */
};

enum write_mark { UNWRITTEN, WRITE_DELETE, WRITE_PUT };
enum read_mark { UNREAD, READ_PRESENCE, READ_VALUE }; /* each includes the one before */

struct concurrent {
    kiln_txn handle; /* what the program has; it has no snapshot and no trees */
    kiln_txn *reader;
    txn_beginner *begin;
    kiln_db *db; /* as the program named it */
    kiln_durability durability;
    uint32_t timeout_ms;
    uint64_t misses_before; /* reader->misses at its begin */
    uint64_t misses;        /* pages read for it that are not yet charged to a write */
    ftk_status failure;     /* not FTK_OK: it cannot commit (rule 4) */

    struct arena arena;
    struct key_map reads, writes;
    bool has_read_ranges;
    struct ftk_buffer undo;       /* of struct write_undo, while a savepoint is open */
    struct ftk_buffer savepoints; /* for each, the size that `undo` had */

    struct ftk_temp *spool; /* NULL until a value needs it */
    uint64_t spool_end;
};

/* ---- concurrent.c ---- */

/* Every call on a collection begins with one of these.  errors: FTK_NOTFOUND, FTK_UNSUPPORTED (it
 * stores records), the transaction's failure; for a write also FTK_STATE (inside a callback). */
ftk_status concurrent_read_begin(struct concurrent *self, kiln_coll coll);
ftk_status concurrent_write_begin(struct concurrent *self, kiln_coll coll);
ftk_status concurrent_too_big(void); /* FTK_TOOBIG, with its message */
/* Returns the transaction's failure, with its message, or FTK_OK. */
ftk_status concurrent_check_failure(const struct concurrent *self);
void concurrent_free(struct concurrent *self);

/* ---- concurrent_sets.c.  errors: FTK_NOMEM (nothing has changed), FTK_TOOBIG (rule 4) ---- */

/* In a range, low is below high and has data.  high.data NULL: an open end. */
ftk_status reads_add(struct concurrent *self, struct position position, enum read_mark mark);
ftk_status reads_add_range(struct concurrent *self, struct position low, kiln_slice high,
                           enum read_mark mark);
/* value NULL: delete the key. */
ftk_status writes_add(struct concurrent *self, struct position position,
                      const struct own_value *value);
ftk_status writes_delete_range(struct concurrent *self, struct position low, kiln_slice high);
ftk_status concurrent_savepoint(kiln_txn *txn);
ftk_status concurrent_savepoint_end(kiln_txn *txn, bool keeps);

/* ---- own_values.c.  errors: FTK_NOMEM, and those of ftk/temp_file.h ---- */

/* Its bytes are undefined. */
ftk_status own_value_new(struct concurrent *self, uint64_t size, uint64_t capacity,
                         struct own_value *value_out);
/* Release the newest value, which the write set has not taken. */
void own_value_drop(struct concurrent *self, const struct own_value *value);
ftk_status own_value_write(struct concurrent *self, const struct own_value *value, uint64_t offset,
                           kiln_slice bytes);
ftk_status own_value_read(struct concurrent *self, const struct own_value *value, uint64_t offset,
                          void *buffer, size_t size);
/* A value in the spool is read into *copy_inout, which is replaced unless it has the right size.
 * errors: FTK_TOOBIG too. */
ftk_status own_value_borrow(struct concurrent *self, const struct own_value *value,
                            struct lent_copy **copy_inout, kiln_slice *value_out);

/* ---- concurrent_read.c ---- */

/* concurrent_value_read without its checks.  It lends nothing, and `mark` says what was read. */
ftk_status concurrent_look(struct concurrent *self, struct position position, enum read_mark mark,
                           struct tree_look *look);
ftk_status concurrent_coll_find(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out);
ftk_status concurrent_colls_read(kiln_txn *txn);
ftk_status concurrent_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out);
ftk_status concurrent_get_many(kiln_txn *txn, kiln_coll coll, const struct tree_gets *gets);
ftk_status concurrent_value_read(kiln_txn *txn, kiln_coll coll, kiln_slice key,
                                 struct tree_look *look);
ftk_status concurrent_count(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high,
                            uint64_t *count_out);

/* ---- concurrent_write.c ---- */

ftk_status concurrent_put_many(kiln_txn *txn, kiln_coll coll, const struct logged_batch *batch,
                               size_t *done_out);
ftk_status concurrent_value_write(kiln_txn *txn, kiln_coll coll, kiln_slice key, uint64_t size,
                                  const struct value_source *source);
ftk_status concurrent_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                  size_t count, uint64_t *deleted_out);
ftk_status concurrent_delete_range(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high,
                                   uint64_t *deleted_out);
ftk_status concurrent_splice(kiln_txn *txn, kiln_coll coll, struct value_splice splice,
                             uint64_t *size_out);
ftk_status concurrent_swap(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice expected,
                           kiln_slice desired);
ftk_status concurrent_merge(kiln_txn *txn, kiln_coll coll, kiln_slice key,
                            const struct value_merger *merger);

/* ---- concurrent_cursor.c ---- */

ftk_status concurrent_cursor_open(kiln_txn *txn, kiln_coll coll, uint32_t flags,
                                  kiln_cursor **handle_out);
ftk_status concurrent_cursor_move(kiln_cursor *cursor, enum cursor_move move, kiln_slice key);
ftk_status concurrent_cursor_item(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out);
ftk_status concurrent_cursor_many(kiln_cursor *cursor, bool forward, kiln_entries *entries);

/* ---- concurrent_check.c, concurrent_commit.c ---- */

/* Would `later` give the same answers as the reader, to every read in the read set?
 * errors: FTK_CONFLICT (it would not), and those of reading. */
ftk_status reads_check(struct concurrent *self, kiln_txn *later);
ftk_status concurrent_apply(kiln_txn **txn_inout);

#endif
