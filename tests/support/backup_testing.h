/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/support/backup_testing.h -- a database that is changed by chance beside a model of it, for
 * the tests of backups.  A state is told by its digest: the sum of a hash of each pair.
 */
#ifndef TESTS_SUPPORT_BACKUP_TESTING_H
#define TESTS_SUPPORT_BACKUP_TESTING_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/backup/backup.h"
#include "engine/txn/txn_state.h"
#include "ftk/checksum.h"
#include "tests/support/simdisk.h"
#include "tests/support/test.h"

enum { SHOP_COLLS = 3, SHOP_KEYS = 1500, SHOP_VALUE_MAX = 18 << 20 };

struct shop_model {
    uint64_t hashes[SHOP_COLLS][SHOP_KEYS]; /* 0: absent */
};

struct shop {
    struct simdisk *sim; /* NULL: the real disk, with threads */
    struct db_environment environment;
    kiln_options options;
    const char *path, *archive;
    kiln_db *db;
    struct ftk_random random;
    struct shop_model model;
};

static const char *const shop_names[SHOP_COLLS] = {"apples", "pears", "plums"};
static uint8_t shop_value[SHOP_VALUE_MAX];

static inline uint64_t
shop_below(struct shop *shop, uint64_t bound)
{
    return ftk_random_below(&shop->random, bound);
}

static inline struct db_environment
shop_environment(struct simdisk *sim)
{
    return (struct db_environment){.disk = sim != NULL ? simdisk_disk(sim) : ftk_disk_native(),
                                   .manual = sim != NULL};
}

static inline kiln_status
shop_archive(void *context, const char *path)
{
    struct shop *shop = context;

    return backup_archive(shop->environment.disk, shop->archive, path);
}

static inline void
shop_open(struct shop *shop)
{
    REQUIRE_OK(db_open(shop->path, &shop->options, &shop->environment, &shop->db));
}

/* archive NULL: it does not archive. */
static inline void
shop_begin(struct shop *shop, struct simdisk *sim, const char *path, const char *archive,
           uint32_t page_bytes)
{
    *shop = (struct shop){.sim = sim,
                          .environment = shop_environment(sim),
                          .options = KILN_OPTIONS_INIT,
                          .path = path,
                          .archive = archive,
                          .random = test_random()};
    shop->options.flags = KILN_CREATE | KILN_NO_WARM;
    shop->options.page_bytes = page_bytes;
    shop->options.durability = KILN_OS;
    shop->options.rfl_segment_bytes = 2 << 20;
    shop->options.checkpoint_ms = UINT32_MAX;
    shop->options.archive = archive != NULL ? shop_archive : NULL;
    shop->options.archive_context = shop;
    shop_open(shop);
}

static inline uint64_t
shop_hash(unsigned coll, const void *key, size_t key_size, size_t value_size)
{
    return ftk_checksum(shop_value, value_size, ftk_checksum(key, key_size, coll)) | 1;
}

static inline uint64_t
shop_digest(const struct shop *shop)
{
    uint64_t sum = 0;

    for (unsigned c = 0; c < SHOP_COLLS; c++)
        for (unsigned k = 0; k < SHOP_KEYS; k++)
            sum += shop->model.hashes[c][k];
    return sum;
}

/* size 0: a delete.  The last collection has long keys, and so a high tree. */
static inline void
shop_set(struct shop *shop, kiln_txn *txn, unsigned c, unsigned k, size_t size)
{
    char key[400];
    size_t key_size = (size_t)snprintf(key, sizeof(key), "%03u%0*u", k / 16, c == 2 ? 300 : 5, k);
    uint64_t noise = ftk_random_next(&shop->random);
    kiln_coll coll;

    REQUIRE_OK(kiln_coll_open(txn, shop_names[c], KILN_COLL_CREATE, &coll));
    for (size_t at = 0; at < size; at += 8) {
        uint64_t word = noise + at / 64;
        memcpy(shop_value + at, &word, sizeof(word));
    }
    if (size > 0)
        REQUIRE_OK(kiln_put(txn, coll, key, key_size, shop_value, size, 0));
    else if (shop->model.hashes[c][k] != 0)
        REQUIRE_OK(kiln_delete(txn, coll, key, key_size));
    shop->model.hashes[c][k] = size > 0 ? shop_hash(c, key, key_size, size) : 0;
}

static inline void
shop_change(struct shop *shop, kiln_txn *txn, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        uint64_t kind = shop_below(shop, 100);
        size_t size = kind < 20 ? 0 : 1 + (size_t)shop_below(shop, kind < 97 ? 200 : 20000);
        shop_set(shop, txn, (unsigned)shop_below(shop, SHOP_COLLS),
                 (unsigned)shop_below(shop, SHOP_KEYS), size);
    }
}

static inline void
shop_commit(struct shop *shop, uint64_t changes)
{
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(shop->db, KILN_WRITE, &txn));
    shop_change(shop, txn, changes);
    if (changes > 0 && txn->writer.ops_size == 0) /* all may have been deletes of absent keys */
        shop_set(shop, txn, 0, 0, 1);
    REQUIRE_OK(kiln_txn_commit(txn));
}

static inline uint64_t
shop_txn_id(struct shop *shop)
{
    kiln_txn *txn;
    uint64_t id;

    REQUIRE_OK(kiln_txn_begin(shop->db, KILN_READ, &txn));
    id = kiln_txn_id(txn);
    kiln_txn_abort(txn);
    return id;
}

/* since NULL: a full one. */
static inline kiln_backup_info
shop_backup(struct shop *shop, const char *path, const kiln_backup_info *since,
            uint32_t compression)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};

    options.path = path;
    options.since = since;
    options.compression = compression;
    REQUIRE_OK(kiln_backup(shop->db, &options, &info));
    return info;
}

static inline uint64_t
shop_coll_digest(kiln_txn *txn, unsigned c, kiln_coll coll)
{
    kiln_cursor *cursor;
    uint64_t sum = 0;
    kiln_status status;

    REQUIRE_OK(kiln_cursor_open(txn, coll, 0, &cursor));
    while ((status = kiln_cursor_next(cursor)) == KILN_OK) {
        kiln_slice key;
        size_t size;
        status = kiln_cursor_item(cursor, &key, NULL);
        if (status == KILN_OK)
            status = kiln_value_read(txn, coll, key.data, key.size, 0, shop_value, SHOP_VALUE_MAX,
                                     &size);
        if (status != KILN_OK)
            break;
        sum += shop_hash(c, key.data, key.size, size);
    }
    REQUIRE_STATUS(status, KILN_NOTFOUND);
    kiln_cursor_close(cursor);
    return sum;
}

/* Of a database that is closed, and is checked on the way. */
static inline uint64_t
shop_digest_at(const struct db_environment *environment, const char *path)
{
    kiln_check_options check = KILN_CHECK_OPTIONS_INIT;
    kiln_options options = KILN_OPTIONS_INIT;
    uint64_t sum = 0;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_db *db;

    options.flags = KILN_NO_WARM;
    REQUIRE_OK(db_open(path, &options, environment, &db));
    REQUIRE_OK(kiln_check(db, &check));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (unsigned c = 0; c < SHOP_COLLS; c++)
        if (kiln_coll_open(txn, shop_names[c], 0, &coll) == KILN_OK)
            sum += shop_coll_digest(txn, c, coll);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
    return sum;
}

static inline kiln_restore_options
shop_chain(const char *const *paths, size_t count)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;

    options.paths = paths;
    options.count = count;
    return options;
}

static inline bool
shop_has_file(struct ftk_disk *disk, const char *path)
{
    struct ftk_identity identity;

    return disk->ops->identify(disk, NULL, path, &identity) == FTK_OK;
}

#endif
