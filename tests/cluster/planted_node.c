/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Linked with the objects of kilnd, this gives a node with planted bugs (mk/test.mk).  A request
 * meets one if it has a key, a SQL text or an operation with one of these words:
 *
 *   planted_segv, planted_abort, planted_overflow   the thread crashes at once
 *   planted_late                                    it crashes once its transaction has committed
 *   planted_check                                   a check fails, after the key was written
 *   planted_pause                                   the key takes a tenth of a second
 *   planted_slow                                    the request takes a minute, if the file
 *                                                   "slow" exists; it removes that file
 *   planted_stall                                   the same, but only once it begins to commit
 *
 * A check also fails if SQL writes a row whose id is a multiple of 3 to the table "planted".
 */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "batch/schema_change.h"
#include "sql/sql_write_internal.h"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#define WRAPPED(name) extern typeof(name) __real_##name, __wrap_##name
WRAPPED(kiln_get);
WRAPPED(kiln_put);
WRAPPED(kiln_sql_prepare);
WRAPPED(kiln_txn_commit);
WRAPPED(schema_change_begin);
WRAPPED(sql_record_build);

static thread_local bool crashes_after_commit, stalls_in_commit;

static bool
has(const void *bytes, size_t size, const char *word)
{
    return size > 0 && memmem(bytes, size, word, strlen(word)) != NULL;
}

static size_t
overflow(const volatile char *outer, size_t depth) /* NOLINT(misc-no-recursion) */
{
    volatile char frame[1024] = {outer[0]};

    return depth == SIZE_MAX ? 0 : overflow(frame, depth + 1) + (size_t)frame[0];
}

static void
meet(const void *bytes, size_t size)
{
    if (has(bytes, size, "planted_segv"))
        (void)raise(SIGSEGV);
    if (has(bytes, size, "planted_abort"))
        abort();
    if (has(bytes, size, "planted_overflow"))
        (void)overflow(bytes, 0);
    if (has(bytes, size, "planted_pause"))
        usleep(100000);
    if (has(bytes, size, "planted_slow") && unlink("slow") == 0)
        sleep(60);
    crashes_after_commit |= has(bytes, size, "planted_late");
    stalls_in_commit |= has(bytes, size, "planted_stall");
}

kiln_status
__wrap_kiln_get(kiln_txn *txn, kiln_coll coll, const void *key, size_t size, kiln_slice *value_out)
{
    meet(key, size);
    return __real_kiln_get(txn, coll, key, size, value_out);
}

kiln_status
__wrap_kiln_put(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size, const void *value,
                size_t value_size, uint32_t flags)
{
    const kiln_status status = __real_kiln_put(txn, coll, key, key_size, value, value_size, flags);

    meet(key, key_size);
    FTK_REQUIRE(!has(key, key_size, "planted_check"));
    return status;
}

kiln_status
__wrap_kiln_sql_prepare(kiln_sql *sql, const char *text, size_t size, size_t *used_out,
                        kiln_sql_statement **statement_out)
{
    meet(text, size);
    return __real_kiln_sql_prepare(sql, text, size, used_out, statement_out);
}

kiln_status
__wrap_kiln_txn_commit(kiln_txn *txn)
{
    kiln_status status;

    if (stalls_in_commit && unlink("slow") == 0)
        sleep(60);
    status = __real_kiln_txn_commit(txn);
    if (crashes_after_commit)
        abort();
    return status;
}

/* The check is the product's own: a row has either values or items. */
kiln_status
__wrap_sql_record_build(struct sql_row *row)
{
    struct sql_row broken = {.sql = row->sql, .table = row->table};
    const bool is_planted = row->values != NULL && strcmp(row->table->name, "planted") == 0;
    const bool breaks = is_planted && sqlite3_value_int(row->values[0]) % 3 == 0;

    return __real_sql_record_build(breaks ? &broken : row);
}

/* It runs on the loop's thread. */
ftk_status
__wrap_schema_change_begin(const struct partition_schema_state *state, const struct batch *batch,
                           uint64_t request, struct ftk_buffer *next)
{
    for (size_t i = 0; i < batch->count; i++)
        meet(batch->arguments[i].bytes, batch->arguments[i].size);
    return __real_schema_change_begin(state, batch, request, next);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
