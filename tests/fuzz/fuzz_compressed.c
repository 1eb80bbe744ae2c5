/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_compressed.c -- a stored value of a compressed collection, or its state row.  Any
 * bytes are refused, or read the same in whole and in part, in memory of their stated size.
 */
#include <stdlib.h>

#include "engine/compress/compress_internal.h"
#include "ftk/mem.h"
#include "tests/support/compress_testing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { TEXTS = 400, WORKING_BYTES = 1 << 20 };

static kiln_db *db;
static kiln_coll coll;

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
database_close(void)
{
    require(kiln_close(db) == KILN_OK);
}

static void
database_make(void)
{
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS |
                                           KILN_NO_MONITOR};
    uint8_t text[240];
    kiln_txn *txn;

    require(kiln_open(NULL, &options, &db) == KILN_OK && atexit(database_close) == 0);
    require(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    require(kiln_coll_open(txn, "texts", KILN_COLL_CREATE, &coll) == KILN_OK);
    require(kiln_coll_compress(txn, coll, KILN_COMPRESS_ON) == KILN_OK);
    for (uint32_t i = 0; i < TEXTS; i++) {
        compress_text(i, text, sizeof(text));
        require(kiln_put(txn, coll, &i, sizeof(i), text, sizeof(text), 0) == KILN_OK);
    }
    require(kiln_txn_commit(txn) == KILN_OK && kiln_tasks_wait(db, UINT32_MAX) == KILN_OK);
}

static void
value_try(kiln_txn *txn)
{
    const uint64_t heap = ftk_mem_bytes();
    kiln_status rc, part_rc;
    uint8_t part[300];
    kiln_slice value;
    uint64_t size;
    size_t read;

    rc = kiln_value_size(txn, coll, "k", 1, &size);
    require(rc == KILN_OK || rc == KILN_CORRUPT);
    rc = kiln_get(txn, coll, "k", 1, &value);
    require(rc == KILN_OK || rc == KILN_CORRUPT || rc == KILN_TOOBIG);
    part_rc = kiln_value_read(txn, coll, "k", 1, size / 2, part, sizeof(part), &read);
    require(part_rc == KILN_OK || (part_rc == KILN_CORRUPT && rc != KILN_OK));
    require(rc != KILN_OK || (value.size == size &&
                              memcmp(part, (const uint8_t *)value.data + size / 2, read) == 0));
    require(ftk_mem_bytes() <= heap + size + WORKING_BYTES);
    rc = kiln_value_append(txn, coll, "k", 1, &(kiln_slice){"more", 4}, NULL);
    require(rc == KILN_OK || rc == KILN_CORRUPT);
}

static void
state_try(kiln_txn *txn, kiln_slice row)
{
    uint8_t key[ROW_KEY_BYTES] = {[4] = ROW_STATE};
    uint64_t bytes = 0;
    struct tree *tree;
    ftk_status rc;
    bool done;

    ftk_put_be32(key, coll);
    require(store_open(txn, 0, false, &tree) == FTK_OK);
    require(logged_put(txn, tree, (kiln_slice){key, sizeof(key)}, row, 0) == FTK_OK);
    compressed_forget(txn, coll);
    require(txn_tree(txn, coll, &tree) == FTK_OK);
    rc = pass_advance(txn, tree, 3, &bytes, &done);
    require(rc == FTK_OK || rc == FTK_CORRUPT);
}

/* The first byte selects what the others are. */
int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tree *tree;
    kiln_slice bytes;
    kiln_txn *txn;

    if (size == 0)
        return 0;
    if (db == NULL)
        database_make();
    bytes = (kiln_slice){data + 1, size - 1};
    require(kiln_txn_begin(db, KILN_WRITE, &txn) == KILN_OK);
    if (data[0] == 's') {
        state_try(txn, bytes);
    } else {
        require(txn_tree(txn, coll, &tree) == FTK_OK);
        require(logged_put(txn, tree, (kiln_slice){"k", 1}, bytes, 0) == FTK_OK);
        value_try(txn);
    }
    kiln_txn_abort(txn);
    return 0;
}
