/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_internal.h -- what the files of the folder share. */
#ifndef ENGINE_FEED_INTERNAL_H
#define ENGINE_FEED_INTERNAL_H

#include "engine/db/feed_hooks.h"
#include "engine/db/txn.h"
#include "engine/feed/feed.h"
#include "engine/feed/feed_format.h"

enum { FEED_BLOCK_BYTES = 128 << 10 }; /* a writer appends a block when it has so much */

/* ---- feed_rows.c ---- */

struct feed_settings {
    uint32_t identity, sources;
    uint64_t seconds, bytes;
};

struct feed_row {
    uint64_t end; /* its key */
    uint8_t flags, shift;
    uint64_t nonce, time_ns, changes;
};

/* A cursor over the rows.  Close it before the feed is modified. */
struct feed_rows {
    kiln_txn *txn;
    kiln_cursor *cursor;
    struct feed_row row;
    uint64_t size;        /* of the row */
    struct ftk_span left; /* of its payload, after feed_rows_next with `loads` */
    struct ftk_buffer copy;
};

/* *coll_out 0: the database has no feed.  settings_out may be NULL; it gets the defaults then. */
ftk_status feed_locate(kiln_txn *txn, kiln_coll *coll_out, struct feed_settings *settings_out);
/* The same, but a missing feed is created. */
ftk_status feed_ensure(kiln_txn *txn, kiln_coll *coll_out, struct feed_settings *settings_out);
ftk_status feed_settings_write(kiln_txn *txn, kiln_coll coll, const struct feed_settings *settings);
uint64_t feed_nonce(kiln_txn *txn);
uint8_t feed_shift(const struct feed_settings *settings);
void feed_header_put(uint8_t *header, const struct feed_row *row);
/* A small row that `removes` may use the last pages of a full disk. */
ftk_status feed_row_put(kiln_txn *txn, kiln_coll coll, uint64_t end, kiln_slice row, bool removes);
/* Write a row without its payload. */
ftk_status feed_floor_put(kiln_txn *txn, kiln_coll coll, const struct feed_row *row);

/* Read the header of the last row. */
ftk_status feed_tail_read(kiln_txn *txn, kiln_coll coll, struct feed_row *row_out);
ftk_status feed_rows_open(kiln_txn *txn, kiln_coll coll, struct feed_rows *rows);
/* Go to the first row that ends at `offset` or later; 0 finds the floor.  errors: FTK_NOTFOUND. */
ftk_status feed_rows_seek(struct feed_rows *rows, uint64_t offset);
ftk_status feed_rows_last(struct feed_rows *rows);
/* Go to the next row, and load its payload.  errors: FTK_NOTFOUND. */
ftk_status feed_rows_next(struct feed_rows *rows);
void feed_rows_close(struct feed_rows *rows);

static inline ftk_status
feed_damaged(uint64_t offset)
{
    return FTK_FAIL(FTK_CORRUPT, "the change feed is malformed at offset %llu",
                    (unsigned long long)offset);
}

/* ---- feed_append.c ---- */

/* A source as a writer knows it: the container, or the collection if that is 0. */
struct feed_source {
    kiln_coll coll;
    kiln_container container;
};

/*
 * A change is *staged* before its operation, which reserves all that it needs, and *kept* after the
 * operation has succeeded.  feed_stage writes its head: everything before its values.  It returns
 * room for `value_bytes`, and the caller passes the end of what it writes to feed_staged.
 */
ftk_status feed_stage(kiln_txn *txn, uint8_t kind, struct feed_source source, kiln_slice key,
                      size_t value_bytes, uint8_t **values_out);
void feed_staged(kiln_txn *txn, const uint8_t *end);
void feed_keep(kiln_txn *txn);
/* Room for `size` more bytes.  If `flushes`, rows may be written first, inside the last change. */
ftk_status feed_room(kiln_txn *txn, size_t size, bool flushes, uint8_t **room_out);
/* Record a FEED_SCHEMA or FEED_RESET. */
ftk_status feed_note(kiln_txn *txn, uint8_t kind, struct feed_source source);
ftk_status feed_record_stage(kiln_txn *txn, const struct feed_record *record);
/* Make the commit write a row and trim, even if it has no change. */
ftk_status feed_touch(kiln_txn *txn);
ftk_status feed_commit(kiln_txn *txn);

/* ---- feed_keys.c: writes to a collection that is a source.  The arguments are checked. ---- */

ftk_status feed_put(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice value,
                    uint32_t flags);
ftk_status feed_put_many(kiln_txn *txn, struct tree *tree, const struct logged_batch *batch,
                         size_t *done_out);
ftk_status feed_delete_key(kiln_txn *txn, struct tree *tree, kiln_slice key);
ftk_status feed_delete_many(kiln_txn *txn, struct tree *tree, const kiln_slice *keys, size_t count,
                            uint64_t *deleted_out);
/* Run any operation on one key, and record what it leaves.  The key is not borrowed from a page. */
ftk_status feed_key_change(kiln_txn *txn, struct tree *tree, kiln_slice key,
                           struct feed_operation operation);
/* Run an operation that deletes [low, high), bounded as for tree_delete_range. */
ftk_status feed_range_delete(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                             struct feed_operation operation);
/* A bulk builder has filled the tree.  After an error it is empty again. */
ftk_status feed_bulk_built(kiln_txn *txn, struct tree *tree);

/* ---- feed_sources.c ---- */

ftk_status feed_mode_read(kiln_txn *txn, kiln_coll coll, uint32_t *mode_out);
ftk_status feed_mode_set(kiln_txn *txn, kiln_coll coll, kiln_container container, uint32_t mode);
/* Run the operation that renames or drops a source. */
ftk_status feed_coll_rename(kiln_txn *txn, struct tree *tree, struct feed_operation operation);
ftk_status feed_coll_drop(kiln_txn *txn, struct tree *tree, struct feed_operation operation);
/* Inside a statement.  They record nothing unless the container is a source.  For a shared field
 * both numbers are 0. */
ftk_status feed_container_renamed(kiln_txn *txn, kiln_coll coll, kiln_container container);
ftk_status feed_fields_changed(kiln_txn *txn, kiln_coll coll, kiln_container container);

/* ---- feed_upkeep.c ---- */

/* Trim by the limits, as if the feed ended at `end`, but not past the offset `limit`. */
ftk_status feed_trim(kiln_txn *txn, uint64_t limit, uint64_t end, uint8_t *shift_out);
/* Trim everything, in a transaction of its own. */
ftk_status feed_purge(kiln_db *db);
/* May it have data that has since been deleted or replaced?  It begins its own transaction. */
ftk_status feed_keeps_deleted(kiln_db *db, bool *keeps_out);
ftk_status feed_check(kiln_txn *txn, const struct extension_check_calls *calls);
/* At the end of a rescue.  If something is `lost`, the feed starts again, empty. */
ftk_status feed_repair(kiln_txn *txn, bool lost);

/* ---- feed_decode.c ---- */

struct feed_value {
    bool present;
    uint64_t version;
    size_t at, size; /* in the buffer that it was read into */
};

/* A change up to its values.  Zero it before a block: the source stays from change to change. */
struct feed_head {
    uint8_t kind; /* with its flags */
    bool named;
    kiln_container container;
    uint64_t id;
    size_t name_size, key_size;
    char name[KILN_COLLECTION_NAME_MAX];
    uint8_t key[KILN_KEY_MAX];
};

static inline bool
feed_head_has_values(const struct feed_head *head)
{
    return (head->kind & FEED_KIND_MASK) <= FEED_INSERT;
}
/* Does the block have another change?  It moves to the block's next rows. */
ftk_status feed_block_has_more(struct feed_rows *rows, bool *more_out);
ftk_status feed_head_read(struct feed_rows *rows, struct feed_head *head);
/* Append the value to `to`, or skip it if that is NULL. */
ftk_status feed_value_read(struct feed_rows *rows, const struct feed_head *head,
                           struct ftk_buffer *to, struct feed_value *value_out);
ftk_status feed_values_skip(struct feed_rows *rows, const struct feed_head *head);

struct feed_position {
    uint32_t identity;
    uint64_t offset, stamp; /* of a row that ends a block */
    bool scans;             /* it is inside a snapshot, and has the fields below */
    uint32_t names;         /* a hash of the sources' names */
    uint32_t source;        /* earlier ones are scanned, and this one up to the key */
    size_t key_size;
    uint8_t key[KILN_KEY_MAX];
};

static inline uint64_t
feed_row_stamp(const struct feed_row *row)
{
    return row->nonce << 16 ^ row->time_ns;
}
ftk_status feed_position_parse(const char *text, struct feed_position *position_out);
size_t feed_position_print(const struct feed_position *position, char *text_out);

#endif
