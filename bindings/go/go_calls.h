/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/go/go_calls.h -- the calls of kiln.h, in the form that cgo needs.
 *
 * 1. A goroutine may change threads between two calls.  So each function here reads the thread's
 *    error, and sets and removes the thread's interrupt callback, within one call.
 * 2. Go memory that is passed to C must hold no Go pointer.  So the structs that point to it are
 *    built here, and a callback's context is a cgo.Handle.
 * 3. Bytes are `char *`, because cgo checks each `void *` at run time.
 */
#ifndef GO_CALLS_H
#define GO_CALLS_H

#include <kiln.h>
#include <stdlib.h>

/* ---- results --------------------------------------------------------------------------------- */

struct go_result {
    kiln_status status;
    int os_errno;
    char *text; /* owned: free it.  NULL stands for the text of the status. */
};

static inline struct go_result
go_result_of(kiln_status status)
{
    if (status == KILN_OK)
        return (struct go_result){KILN_OK, 0, NULL};
    const kiln_error *error = kiln_error_last();

    return (struct go_result){status, error->os_errno, strdup(error->text)};
}

/* For a call that often returns `answer`, whose text nobody reads. */
static inline struct go_result
go_answer_of(kiln_status status, kiln_status answer)
{
    return status == answer ? (struct go_result){status, 0, NULL} : go_result_of(status);
}

/* ---- callbacks, which call.go implements ----------------------------------------------------- */

extern bool kilnGoInterrupted(uintptr_t call);
extern bool kilnGoTransfer(uintptr_t call, size_t index, char *bytes, size_t size,
                           size_t *done_out);
extern void kilnGoFinding(uintptr_t call, char *text);

static inline int
go_interrupted(void *call)
{
    return kilnGoInterrupted((uintptr_t)call);
}

static inline int
go_progress(void *call, uint64_t done, uint64_t total)
{
    (void)done;
    (void)total;
    return go_interrupted(call);
}

static inline kiln_status
go_read(void *call, size_t index, void *buffer, size_t size, size_t *read_out)
{
    return kilnGoTransfer((uintptr_t)call, index, buffer, size, read_out) ? KILN_CANCELED : KILN_OK;
}

static inline int
go_fill(void *call, void *buffer, size_t size)
{
    return kilnGoTransfer((uintptr_t)call, 0, buffer, size, &size);
}

static inline kiln_status
go_write(void *call, const void *bytes, size_t size)
{
    return go_read(call, 0, (void *)bytes, size, &size);
}

static inline void
go_finding(void *call, const char *text)
{
    kilnGoFinding((uintptr_t)call, (char *)text);
}

static inline kiln_status
go_key(void *key, uint8_t *key_out)
{
    memcpy(key_out, key, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static inline void
go_secret_key(kiln_secret *secret, void *key)
{
    secret->callback = go_key;
    secret->context = key;
}

/* ---- calls that only need their error, or an interrupt too ----------------------------------- */

#define GO_CALL(name, parameters, ...)                                                             \
    static inline struct go_result go_##name parameters {                                          \
        return go_result_of(kiln_##name(__VA_ARGS__));                                             \
    }

/* The parameters include `uintptr_t call`. */
#define GO_WAIT(name, parameters, ...)                                                             \
    static inline struct go_result go_##name parameters {                                          \
        kiln_interrupt_set(go_interrupted, (void *)call);                                          \
        const struct go_result result = go_result_of(kiln_##name(__VA_ARGS__));                    \
                                                                                                   \
        kiln_interrupt_set(NULL, NULL);                                                            \
        return result;                                                                             \
    }

/* clang-format off */
#define GO_KEY kiln_txn *txn, kiln_coll coll, char *key, size_t key_size
#define GO_SLICE(name) (&(kiln_slice){name, name##_size})

GO_WAIT(open, (uintptr_t call, char *path, kiln_options *options, kiln_db **out), path, options, out)
GO_CALL(close, (kiln_db *db), db)
GO_CALL(refresh, (kiln_db *db), db)
GO_CALL(stat_get, (kiln_db *db, kiln_stat *stat), db, stat)
GO_CALL(secret_change, (kiln_db *db, kiln_secret *secret), db, secret)
GO_CALL(commit_wait, (kiln_db *db, uint64_t seen, int *out), db, seen, 0, out)
GO_CALL(receipt_descriptor, (kiln_db *db, int *out), db, out)
GO_CALL(backup_info_decode, (char *bytes, size_t size, kiln_backup_info *info), bytes, size, info)
GO_WAIT(checkpoint, (uintptr_t call, kiln_db *db), db)
GO_WAIT(tasks_wait, (uintptr_t call, kiln_db *db), db, UINT32_MAX)
GO_WAIT(compact, (uintptr_t call, kiln_db *db), db, go_progress, (void *)call)
GO_WAIT(check, (uintptr_t call, kiln_db *db), db,
        &(kiln_check_options){.size = sizeof(kiln_check_options), .finding = go_finding,
                              .context = (void *)call, .progress = go_progress,
                              .progress_context = (void *)call})
GO_WAIT(backup, (uintptr_t call, kiln_db *db, char *path, kiln_backup_info *since, uint32_t level,
                 kiln_backup_info *info), db,
        &(kiln_backup_options){.size = sizeof(kiln_backup_options), .descriptor = -1, .path = path,
                               .write = path == NULL ? go_write : NULL, .progress = go_progress,
                               .context = (void *)call, .since = since, .compression = level},
        info)
GO_WAIT(restore, (uintptr_t call, char *path, char **no_paths, size_t count, kiln_secret *secret),
        path,
        &(kiln_restore_options){.size = sizeof(kiln_restore_options), .descriptor = -1,
                                .paths = (const char *const *)no_paths, .count = count,
                                .read = go_read, .progress = go_progress, .context = (void *)call,
                                .secret = secret},
        NULL)

GO_CALL(txn_commit, (kiln_txn *txn), txn)
GO_CALL(txn_rollback, (kiln_txn *txn), txn)
GO_CALL(txn_renew, (kiln_txn *txn), txn)
GO_CALL(txn_clone, (kiln_txn *txn, kiln_txn **out), txn, out)
GO_WAIT(txn_commit_async, (uintptr_t call, kiln_txn *txn, kiln_receipt **out), txn, out)
GO_CALL(savepoint, (kiln_txn *txn), txn)
GO_CALL(savepoint_release, (kiln_txn *txn), txn)
GO_CALL(savepoint_rollback, (kiln_txn *txn), txn)

GO_CALL(coll_open, (kiln_txn *txn, char *name, uint32_t flags, kiln_coll *out), txn, name, flags, out)
GO_CALL(coll_next, (kiln_txn *txn, kiln_coll *coll, char *name, size_t size), txn, *coll, name, size, coll)
GO_CALL(coll_drop, (kiln_txn *txn, kiln_coll coll), txn, coll)
GO_CALL(coll_clear, (kiln_txn *txn, kiln_coll coll), txn, coll)
GO_CALL(coll_rename, (kiln_txn *txn, kiln_coll coll, char *name), txn, coll, name)
GO_CALL(coll_count, (kiln_txn *txn, kiln_coll coll, uint64_t *out), txn, coll, out)
GO_CALL(coll_stat_get, (kiln_txn *txn, kiln_coll coll, kiln_coll_stat *stat), txn, coll, stat)
GO_CALL(coll_compress, (kiln_txn *txn, kiln_coll coll, uint32_t mode), txn, coll, mode)
GO_CALL(coll_compression, (kiln_txn *txn, kiln_coll coll, kiln_compression_info *info),
        txn, coll, KILN_MEASURE_SAMPLE, info)

GO_CALL(put, (GO_KEY, char *value, size_t size, uint32_t flags),
        txn, coll, key, key_size, value, size, flags)
GO_CALL(delete_blind, (GO_KEY), txn, coll, GO_SLICE(key), 1)
GO_CALL(delete_range, (GO_KEY, char *end, size_t end_size),
        txn, coll, GO_SLICE(key), GO_SLICE(end), NULL)
GO_CALL(compare_swap, (GO_KEY, char *old, size_t old_size, char *value, size_t value_size),
        txn, coll, key, key_size, GO_SLICE(old), GO_SLICE(value))
GO_CALL(counter_add, (GO_KEY, int64_t delta, int64_t *out), txn, coll, key, key_size, delta, out)
GO_CALL(value_size, (GO_KEY, uint64_t *out), txn, coll, key, key_size, out)
GO_CALL(value_read, (GO_KEY, uint64_t offset, char *buffer, size_t size, size_t *out),
        txn, coll, key, key_size, offset, buffer, size, out)
GO_CALL(value_write, (uintptr_t call, GO_KEY, uint64_t size),
        txn, coll, key, key_size, size, go_fill, (void *)call)

GO_CALL(cursor_open, (kiln_txn *txn, kiln_coll coll, kiln_cursor **out),
        txn, coll, KILN_CURSOR_SCAN, out)
GO_CALL(cursor_prefix, (kiln_cursor *cursor, char *prefix, size_t size), cursor, prefix, size)
GO_CALL(cursor_bounds, (kiln_cursor *cursor, char *low, size_t low_size, char *end, size_t end_size),
        cursor, *GO_SLICE(low), *GO_SLICE(end))
/* clang-format on */

/* ---- frequent calls, whose output is returned so that Go need not allocate it ---------------- */

struct go_begun {
    struct go_result result;
    kiln_txn *txn;
};

/* `call` may be 0. */
static inline struct go_begun
go_begin(uintptr_t call, kiln_db *db, kiln_txn_options options)
{
    struct go_begun begun;

    kiln_interrupt_set(call != 0 ? go_interrupted : NULL, (void *)call);
    begun.result = go_result_of(kiln_txn_begin_with(db, &options, &begun.txn));
    kiln_interrupt_set(NULL, NULL);
    return begun;
}

/* The receipt is freed unless the status is KILN_WOULDBLOCK. */
static inline struct go_result
go_receipt_collect(kiln_receipt *receipt, uint32_t timeout_ms)
{
    const struct go_result result =
        go_answer_of(kiln_receipt_wait(receipt, timeout_ms), KILN_WOULDBLOCK);

    if (result.status != KILN_WOULDBLOCK)
        kiln_receipt_free(receipt);
    return result;
}

struct go_found {
    struct go_result result;
    kiln_slice value;
};

static inline struct go_found
go_get(GO_KEY)
{
    struct go_found found;

    found.result = go_answer_of(kiln_get(txn, coll, key, key_size, &found.value), KILN_NOTFOUND);
    return found;
}

/* ---- batches --------------------------------------------------------------------------------- */

enum go_batch { GO_GET_MANY, GO_PUT_MANY, GO_DELETE_MANY };

/* The packed slices are `count` keys, and for a put as many values.  A get fills the rest. */
static inline struct go_result
go_many(kiln_txn *txn, kiln_coll coll, enum go_batch batch, char *packed, size_t *sizes,
        size_t count, char *buffer, size_t *offsets, size_t *buffer_size_inout)
{
    const size_t slice_count = batch == GO_PUT_MANY ? 2 * count : count;
    kiln_slice *slices = malloc((slice_count + 1) * sizeof(*slices));
    kiln_values values = KILN_VALUES_INIT;
    kiln_status status;

    if (slices == NULL)
        return (struct go_result){KILN_NOMEM, 0, NULL};
    for (size_t i = 0; i < slice_count; i++) {
        slices[i] = (kiln_slice){packed, sizes[i]};
        packed += sizes[i];
    }
    if (batch == GO_PUT_MANY) {
        status = kiln_put_many(txn, coll, slices, slices + count, count, KILN_PUT_REPLACE, NULL);
    } else if (batch == GO_DELETE_MANY) {
        status = kiln_delete_blind(txn, coll, slices, count);
    } else {
        values.bytes = buffer;
        values.bytes_capacity = *buffer_size_inout;
        values.offsets = offsets;
        status = kiln_get_many_into(txn, coll, slices, count, &values);
        *buffer_size_inout = values.bytes_needed;
    }
    free(slices);
    return go_result_of(status);
}

/* Move to the last entry that the caller has seen, or, if that is gone, to the one that follows. */
static inline kiln_status
go_cursor_resume(kiln_cursor *cursor, bool reverse, char *key, size_t size, uint32_t *flags_inout)
{
    kiln_slice at;
    kiln_status status = (reverse ? kiln_cursor_seek_before : kiln_cursor_seek)(cursor, key, size);

    if (status == KILN_OK)
        status = kiln_cursor_item(cursor, &at, NULL);
    if (status == KILN_OK && (at.size != size || memcmp(at.data, key, size) != 0))
        *flags_inout |= KILN_ENTRIES_HERE;
    return status;
}

struct go_scanned {
    struct go_result result;
    size_t count, bytes_needed;
};

/* Copy the entries that follow `after`, or, if that is NULL, the cursor's position. */
static inline struct go_scanned
go_scan(kiln_cursor *cursor, bool reverse, uint32_t flags, char *after, size_t after_size,
        char *bytes, size_t bytes_capacity, size_t *offsets, size_t capacity)
{
    kiln_entries entries = KILN_ENTRIES_INIT;
    kiln_status status = KILN_OK;

    entries.flags = flags;
    entries.bytes = bytes;
    entries.bytes_capacity = bytes_capacity;
    entries.offsets = offsets;
    entries.capacity = capacity;
    if (after != NULL)
        status = go_cursor_resume(cursor, reverse, after, after_size, &entries.flags);
    if (status == KILN_OK)
        status = (reverse ? kiln_cursor_prev_many : kiln_cursor_next_many)(cursor, &entries);
    return (struct go_scanned){go_answer_of(status, KILN_NOTFOUND), entries.count,
                               entries.bytes_needed};
}

#endif
