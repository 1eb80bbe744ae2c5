/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_internal.h -- what the compress_*.c files share.  Rules: compress.h. */
#ifndef ENGINE_COMPRESS_INTERNAL_H
#define ENGINE_COMPRESS_INTERNAL_H

#include "engine/compress/compress.h"
#include "engine/db/txn.h"
#include "engine/page/compress_format.h"
#include "engine/tree/layers/layers.h"
#include "ftk/zstd_block.h"

#define TRAIN_NEVER UINT64_MAX
enum { TRAIN_KEYS_MIN = 8, LOAD_BYTES = 64 << 10 }; /* see compress_train.c */
enum { VALUE_OVERHEAD_BYTES = 8 }; /* stands for a value's key and slot where sizes are compared */

/* ---- compress_state.c: the rows ---- */

/* A place in the order of keys.  The open end is KILN_KEY_MAX + 1 bytes of 0xff. */
struct bound {
    size_t size;
    uint8_t bytes[KILN_KEY_MAX + 1];
};
void bound_set(struct bound *bound, kiln_slice key);
void bound_set_after(struct bound *bound, kiln_slice key); /* the least key above it */
void bound_set_open(struct bound *bound);
static inline kiln_slice
bound_key(const struct bound *bound)
{
    return (kiln_slice){bound->bytes, bound->size};
}
static inline bool
bound_is_open(const struct bound *bound)
{
    return bound->size > KILN_KEY_MAX;
}
static inline bool
bound_is_above(const struct bound *bound, kiln_slice key)
{
    return bound->size > 0 && ftk_bytes_compare(key.data, key.size, bound->bytes, bound->size) < 0;
}
/* Above every key that the tree has now; empty if it has none. */
ftk_status bound_set_after_last(kiln_txn *txn, struct tree *tree, struct bound *bound);

struct dictionary_id {
    uint32_t size; /* 0: there is none */
    uint64_t hash;
};
bool dictionary_is(struct dictionary_id id, struct ftk_span bytes);

/* compress_drift.c defines the terms. */
struct drift {
    uint8_t share, mean; /* the baseline in 255ths, and the mean size of a value; 0: unknown */
    uint8_t ticks, loss; /* since the last training */
    uint8_t haste, idle; /* recent reviews in quick succession, and without a result */
    bool mature;         /* it has had a training on a complete sample */
};

/* The state row, decoded. */
struct compress_state {
    kiln_coll coll;
    bool on;
    uint8_t method;
    uint64_t sequence, generation, train_keys;
    struct drift drift;
    struct dictionary_id dictionaries[METHODS]; /* by method */
    struct bound bare_low, bare_high, pass_next, pass_end;
};

static inline bool
state_is_bare(const struct compress_state *state, kiln_slice key)
{
    return bound_is_above(&state->bare_high, key) && !bound_is_above(&state->bare_low, key);
}
/* With layers it is an estimate. */
static inline uint64_t
tree_keys_estimate(const struct tree *tree)
{
    return tree->layers != NULL ? tree->layers->keys : tree->keys;
}
uint8_t state_free_method(const struct compress_state *state); /* 0: all six are in use */
bool state_trains(const struct compress_state *state, const struct tree *tree);
bool state_is_pending(const struct compress_state *state, const struct tree *tree);
/* Let the pass also cover [low, high). */
void state_pass_widen(struct compress_state *state, kiln_slice low, const struct bound *high);

/* FTK_NOTFOUND: it does not exist, and `create` is false. */
ftk_status store_open(kiln_txn *txn, uint32_t store, bool create, struct tree **tree_out);
/* Replace the contents of `out` by a row of a tree or a store.  errors: FTK_NOTFOUND, a read's. */
ftk_status row_read(kiln_txn *txn, const struct tree *tree, kiln_coll coll, uint8_t row,
                    struct ftk_buffer *out);
ftk_status store_row_read(kiln_txn *txn, uint32_t store, kiln_coll coll, uint8_t row,
                          struct ftk_buffer *out);
/* The next collection above *coll_inout that has a row in this store.  FTK_NOTFOUND at the end. */
ftk_status store_coll_next(kiln_txn *txn, uint32_t store, kiln_coll *coll_inout);
ftk_status state_decode(struct ftk_span row, kiln_coll coll, struct compress_state *state);
/* Both read the other store if the first is damaged.  A missing row is FTK_CORRUPT. */
ftk_status state_read(kiln_txn *txn, kiln_coll coll, struct compress_state *state_out);
ftk_status dictionary_read(kiln_txn *txn, const struct compress_state *state, uint8_t method,
                           struct ftk_buffer *out);
/* The next compressed collection above *coll_inout; *tree_out is NULL at the end.  If only that
 * collection's state is damaged, *coll_inout advances too. */
ftk_status state_next(kiln_txn *txn, kiln_coll *coll_inout, struct tree **tree_out,
                      struct compress_state *state_out);
/* Call `each` for every compressed collection. */
typedef ftk_status state_visitor(void *context, struct tree *tree,
                                 const struct compress_state *state);
ftk_status states_each(kiln_txn *txn, state_visitor *each, void *context);

/* These write to both stores.  The caller undoes them after an error. */
/* With NULL bytes the row is deleted. */
ftk_status row_write(kiln_txn *txn, kiln_coll coll, uint8_t row, struct ftk_span bytes);
ftk_status state_write(kiln_txn *txn, const struct compress_state *state);
ftk_status dictionary_write(kiln_txn *txn, struct compress_state *state, uint8_t method,
                            struct ftk_span bytes);
ftk_status dictionary_delete(kiln_txn *txn, struct compress_state *state, uint8_t method);
ftk_status rows_delete(kiln_txn *txn, kiln_coll coll);

/* ---- compress_memory.c, compress_open.c: what a transaction object keeps ---- */

/* Shared by the transaction objects of one database.  Without references it is *idle*. */
struct compress_dictionary {
    struct compress_dictionary *next; /* idle ones are in order of last use */
    struct dictionary_id id;
    uint64_t references;
    struct ftk_zstd_dictionary *zstd;
};

/* What a transaction sees.  Every rollback changes the catalog's count. */
struct compress_stamp {
    uint64_t id; /* of a reader's snapshot, or a writer's first birth; 0: none */
    uint64_t catalog_changes;
    bool write;
};

/* An open compressed collection.  It is borrowed until another is opened outside a callback. */
struct compressed {
    struct compressed *next; /* in its bucket */
    uint64_t used;           /* compress_txn.switches at its last use */
    kiln_txn *txn;
    struct compress_stamp stamp; /* for which `state` was read */
    struct compress_dictionary *dictionaries[METHODS];
    /* What the present write transaction has put, until the collection is mature. */
    struct compress_load {
        uint64_t birth; /* of that transaction */
        uint64_t values, bytes;
        uint64_t trained_keys;           /* at its last training, even if that was rolled back */
        uint64_t ticks_reported;         /* also when it is mature */
        bool woke, failed;               /* it has woken the task; a builder's training failed */
        struct ftk_zstd_samples samples; /* of a bulk builder, whose values cannot be read */
    } load;
    /* What this object's write transactions have put, and not yet added to the state row. */
    struct drift_meter {
        bool begun;
        uint64_t bytes, plain_bytes, stored_bytes; /* of the present tick */
        uint64_t ticks, loss;
    } meter;
    struct compress_state state;
};

enum { PACK_THREADS_MAX = 4 }; /* for one batch, with the caller's */

struct compress_txn {
    struct compressed *open;     /* the last one used, or NULL */
    struct compressed **buckets; /* all open ones, by their numbers */
    uint32_t bucket_count, open_count;
    uint64_t switches; /* of `open` */
    uint64_t swept_id; /* of the stamp at the last search for stale ones */
    struct ftk_zstd zstd, helpers[PACK_THREADS_MAX - 1];
    struct ftk_buffer entry; /* a stored value, copied from its leaf */
    struct ftk_buffer block; /* a piece as it is stored */
    struct ftk_buffer value; /* the result of a peek, or what a put stores */
    struct {                 /* the last piece of which only a part was wanted */
        struct ftk_buffer block, plain;
        size_t block_size, plain_size; /* 0: there is none */
        uint64_t dictionary_hash;
    } kept;
};

/* Room for `size` bytes, whose contents are undefined. */
static inline ftk_status
scratch_reserve(struct ftk_buffer *buffer, size_t size)
{
    if (FTK_LIKELY(size < buffer->capacity))
        return FTK_OK;
    ftk_buffer_clear(buffer);
    (void)ftk_buffer_reserve(buffer, size + 1);
    return ftk_buffer_status(buffer);
}

/* A new reference to a loaded dictionary, or NULL. */
struct compress_dictionary *dictionary_find(kiln_db *db, struct dictionary_id id);
ftk_status dictionary_add(kiln_db *db, struct dictionary_id id, struct ftk_span bytes,
                          struct compress_dictionary **dictionary_out);
/* Both drop a reference, and accept NULL.  After the last one, the first keeps the dictionary
 * within a budget, and the second frees it. */
void dictionary_release(kiln_db *db, struct compress_dictionary *dictionary);
void dictionary_discard(kiln_db *db, struct compress_dictionary *dictionary);
void samples_release(struct ftk_zstd_samples *samples);
void compressed_free(struct compressed *open);
struct compressed *compressed_find(const struct compress_txn *memory, kiln_coll coll); /* or NULL */
/* The collection's rows have changed: the next open reads them again. */
void compressed_forget(kiln_txn *txn, kiln_coll coll);
ftk_status compressed_open(kiln_txn *txn, const struct tree *tree, struct compressed **open_out);

/* ---- compress_unpack.c: a stored value ---- */

struct stored {
    struct compressed *open;
    const uint8_t *bytes; /* borrowed; NULL: it is large, and `ref` has it */
    uint8_t ref[LARGE_REF_BYTES];
    uint64_t stored_size, size;
    uint32_t tag_bytes; /* 0: it is bare, or long without the escape */
    uint8_t method;
    bool is_get; /* it was looked up by its key, so it may get an excerpt */
};
/* Read the tag.  The entry needs a value, its size and `large`.  With `open` NULL it is bare. */
ftk_status stored_open(struct compressed *open, kiln_slice key, const struct node_entry *entry,
                       struct stored *stored_out);
/* The same after a lookup.  It is valid until the next one, or a write.  errors: FTK_NOTFOUND. */
ftk_status stored_find(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                       struct stored *stored_out);
/* Open the value of the cursor's item.  `open` is NULL if the tree is not compressed. */
ftk_status stored_at(kiln_cursor *cursor, struct compressed *open, kiln_slice *key_out,
                     struct stored *stored_out);
/* Plain bytes, which lie within its size. */
ftk_status stored_read(const struct stored *stored, uint64_t offset, void *buffer, size_t size);
/* A piece of a compressed value as it is stored, borrowed until the next read. */
ftk_status stored_piece(const struct stored *stored, uint64_t index, struct ftk_span *piece_out);

static inline uint64_t
pieces_of(uint64_t size)
{
    return (size + PIECE_BYTES - 1) / PIECE_BYTES;
}
static inline size_t
piece_size(uint64_t size, uint64_t index)
{
    const uint64_t left = size - index * PIECE_BYTES;

    return left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
}
/* NULL for METHOD_ZSTD. */
static inline struct ftk_zstd_dictionary *
method_dictionary(const struct compressed *open, uint8_t method)
{
    return open->dictionaries[method] != NULL ? open->dictionaries[method]->zstd : NULL;
}

/* ---- compress_pack.c: a value that is to be stored ---- */

/* How a value is stored: bare, plain with a tag, or compressed if that makes it smaller. */
enum form { FORM_BARE, FORM_PLAIN, FORM_COMPRESSED };
static inline enum form
form_of(const struct compress_state *state, kiln_slice key)
{
    return state_is_bare(state, key) ? FORM_BARE : state->on ? FORM_COMPRESSED : FORM_PLAIN;
}

struct packing {
    struct ftk_zstd *zstd;
    const struct ftk_zstd_dictionary *dictionary; /* of the method */
    enum form form;
    uint8_t method;
    bool awaits_dictionary; /* train_is_near */
};
/* Write a value of up to PIECE_BYTES to `to`, which has room for one byte more. */
ftk_status pack_value(struct packing packing, kiln_slice value, uint8_t *to, size_t *size_out);
ftk_status pack_short(struct compressed *open, enum form form, kiln_slice value, uint8_t *to,
                      size_t *size_out);

/* The same for a batch, on several threads if it is long.  `memory` has room for the
 * `bytes` of all values, and one more for each. */
ftk_status pack_many(struct compressed *open, const struct logged_batch *batch, size_t bytes,
                     uint8_t *memory, kiln_slice *stored_out);

/* A value of any size.  Its bytes are those of `old`, with `bytes` over them from `offset` on.
 * A long value may have a `stream` instead of `old`; `bytes` is then its first piece. */
struct plain {
    uint64_t size;
    const struct stored *old; /* may be NULL */
    uint64_t offset;
    kiln_slice bytes;
    const struct value_source *stream;
};
struct pack_target {
    struct tree *tree;
    kiln_slice key;
    enum form form;
    uint32_t flags;  /* KILN_PUT_* */
    kiln_bulk *bulk; /* not NULL: add it there */
    bool converts;   /* the value is `old`: store nothing if it stays plain with the same prefix */
};
/* What precedes a value of several pieces if it is stored plain: a tag, the escape or nothing. */
ftk_status plain_prefix(const struct plain *plain, enum form form, struct ftk_span *prefix_out);
/* `stored_size_out` may be NULL. */
ftk_status pack_store(struct compressed *open, const struct plain *plain,
                      const struct pack_target *target, uint64_t *stored_size_out);

/* ---- compress_sample.c ---- */

/* Called for a value in one of SAMPLE_PLACES ranges.  With *full_out it ends that range. */
enum { SAMPLE_PLACES = 256 };
typedef ftk_status sample_visitor(void *context, const struct stored *stored, uint32_t place,
                                  bool *full_out);
/* Called after a range, with its visited values and all its keys.  Those may be an estimate. */
typedef void sample_range_end(void *context, uint32_t place, uint64_t visited, uint64_t keys);
/* Divide the tree into ranges, whose numbers of keys differ.  It need not be compressed. */
struct sampling;
ftk_status sampling_open(kiln_txn *txn, struct tree *tree, struct sampling **sampling_out);
void sampling_close(struct sampling *sampling); /* NULL is fine */
/* Visit the first values of each range; the last range has the number SAMPLE_PLACES - 1.
 * `end` may be NULL. */
ftk_status sampling_visit(struct sampling *sampling, sample_visitor *each, sample_range_end *end,
                          void *context);
/* The cursor, which a visitor finds at its value. */
kiln_cursor *sampling_cursor(const struct sampling *sampling);

/* The values that a training uses.  Begin with all zeros. */
struct training_sample {
    struct ftk_zstd_samples train; /* to make a dictionary of */
    struct ftk_zstd_samples trial; /* other values, to compare dictionaries on */
    uint64_t mean_bytes;           /* of a value, with VALUE_OVERHEAD_BYTES */
};
enum {
    SAMPLE_BYTES = 16 * DICTIONARY_BYTES_MAX,
    SAMPLE_VALUE_BYTES_MAX = 8 << 10, /* of a longer value only the beginning is trained on */
};
/* The caller releases both parts, also after an error. */
ftk_status sample_take(kiln_txn *txn, struct tree *tree, bool with_trial,
                       struct training_sample *sample);
/* Room for a value of this size.  NULL: there is no memory. */
uint8_t *samples_add(struct ftk_zstd_samples *samples, size_t size);
static inline size_t
samples_count(const struct ftk_zstd_samples *samples)
{
    return samples->sizes.size / sizeof(size_t);
}
static inline uint64_t
samples_weight(const struct ftk_zstd_samples *samples)
{
    return samples->bytes.size + samples_count(samples) * VALUE_OVERHEAD_BYTES;
}

/* ---- compress_train.c ---- */

enum outcome { OUTCOME_KEEP, OUTCOME_REPLACE, OUTCOME_DROP }; /* for the present dictionary */
struct training {
    kiln_coll coll;
    uint64_t generation; /* of the state that it was made for */
    struct drift drift;  /* likewise */
    uint64_t keys;       /* that the collection had */
    bool complete;       /* the sample had its full size */
    bool reviews;        /* the new dictionary had to beat the present one */
    enum outcome outcome;
    uint64_t plain_bytes, stored_bytes; /* of some values, after the outcome */
    uint64_t mean_bytes;
    struct ftk_buffer dictionary; /* with OUTCOME_REPLACE */
};
/* Sample the tree and train.  The caller releases training_out->dictionary, also after an error. */
ftk_status train_on_tree(kiln_txn *txn, struct tree *tree, struct training *training_out);
/* Store the result, unless the state has changed since. */
ftk_status train_install(kiln_txn *txn, const struct training *training);

struct written {
    uint64_t values, plain_bytes, stored_bytes;
};
/* After each write: wake the task, or train now if this is a load.  It may change open->state. */
void train_note(struct compressed *open, struct tree *tree, struct written written);
void train_note_bulk(struct compressed *open, kiln_slice key, kiln_slice value,
                     uint64_t stored_size);
/* A load is about to get its first dictionary, so short values are not worth compressing yet. */
static inline bool
train_is_near(const struct compressed *open)
{
    return open->load.bytes >= LOAD_BYTES && !open->state.drift.mature && open->load.woke;
}

/* ---- compress_drift.c ---- */

bool drift_is_due(const struct drift *drift);
/* Begin to count for the next review. */
void drift_restart(struct drift *drift, const struct training *training);
/* Count a write to a collection that has so many keys.  It may write the state row. */
void drift_note(struct compressed *open, uint64_t keys, const struct written *written);

/* ---- compress_task.c ---- */

/* The transaction gives this collection work for the task. */
ftk_status task_wake(kiln_txn *txn, kiln_coll coll);

/* ---- compress_check.c ---- */

/* Unpack the value of the cursor's item.  errors: FTK_CORRUPT, and those of a read. */
ftk_status value_verify(kiln_cursor *cursor, bool *compressed_out);

/* ---- compress_pass.c ---- */

enum { PASS_VALUES = 1024 }; /* a good size of a batch: a few milliseconds, and many leaves */
/* Convert up to `count` values and store the progress.  *bytes_inout grows by their plain sizes.
 * *done_out: the pass has ended.  After an error the caller undoes its changes. */
ftk_status pass_advance(kiln_txn *txn, struct tree *tree, uint32_t count, uint64_t *bytes_inout,
                        bool *done_out);

#endif
