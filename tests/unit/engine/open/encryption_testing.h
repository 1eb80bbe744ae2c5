/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/encryption_testing.h -- what the tests of encryption share. */
#ifndef TESTS_UNIT_ENCRYPTION_TESTING_H
#define TESTS_UNIT_ENCRYPTION_TESTING_H

#include "ftk/checksum.h"
#include "rfl/rfl_format.h"
#include "tests/support/forced_encryption.h"
#include "tests/unit/engine/engine_testing.h"

#define MARKER "MARKER-7f3a9c"

static const kiln_secret first_secret = TEST_SECRET("first");
static const kiln_secret second_secret = TEST_SECRET("second");

/* ---- contents: the value of key i is a function of i, its size and a version ---- */

static inline void
value_make(uint64_t i, uint64_t version, uint8_t *value, size_t size)
{
    for (size_t at = 0; at < size; at++)
        value[at] = (uint8_t)(at % 24 < strlen(MARKER) ? (uint64_t)MARKER[at % 24]
                                                       : (i + at / 24 * 131 + version * 7) % 251);
}

static inline size_t
value_size_of(uint64_t i)
{
    return i % 50 == 0 ? 1100 + (size_t)i * 37 % 20000 : 20 + (size_t)i % 200;
}

static inline size_t
key_make(uint64_t i, char key[32])
{
    return (size_t)snprintf(key, 32, MARKER "%06llu", (unsigned long long)i);
}

static inline void
contents_put(kiln_db *db, uint64_t count, uint64_t version)
{
    static uint8_t value[22000];
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, MARKER);
    char key[32];

    for (uint64_t i = 0; i < count; i++) {
        value_make(i, version, value, value_size_of(i));
        OK(kiln_put(txn, coll, key, key_make(i, key), value, value_size_of(i), KILN_PUT_REPLACE));
    }
    OK(kiln_txn_commit(txn));
}

/* An error of the database is returned.  A wrong value fails the case. */
static inline kiln_status
contents_verify(kiln_db *db, uint64_t count, uint64_t version)
{
    static uint8_t value[22000];
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(txn, MARKER, 0, &coll);
    char key[32];

    for (uint64_t i = 0; i < count && rc == KILN_OK; i++) {
        kiln_slice got;

        value_make(i, version, value, value_size_of(i));
        rc = kiln_get(txn, coll, key, key_make(i, key), &got);
        REQUIRE_MSG(rc != KILN_OK ||
                        (got.size == value_size_of(i) && memcmp(got.data, value, got.size) == 0),
                    "key %llu has a wrong value", (unsigned long long)i);
    }
    kiln_txn_abort(txn);
    return rc;
}

/* ---- simulated disks ---- */

static inline ftk_status
secret_open_at(struct simdisk *disk, const char *path, uint32_t flags, const kiln_secret *secret,
               kiln_db **db_out)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(flags);

    options.secret = secret;
    return db_open(path, &options, &environment, db_out);
}

static inline kiln_db *
secret_open(struct simdisk *disk, uint32_t flags, const kiln_secret *secret)
{
    kiln_db *db = NULL;

    REQUIRE_OK(secret_open_at(disk, "/db", flags, secret, &db));
    return db;
}

/* The database opens with this secret, passes the check, and has these contents. */
static inline void
contents_expect(struct simdisk *disk, const char *path, const kiln_secret *secret, uint64_t count,
                uint64_t version)
{
    kiln_db *db = NULL;

    REQUIRE_OK(secret_open_at(disk, path, 0, secret, &db));
    CHECK_EQ(engine_stat(db).encrypted, secret != NULL);
    OK(contents_verify(db, count, version));
    engine_check(db);
    OK(kiln_close(db));
}

/* A hole is a run of the log's own records, which need no key, in place of a commit. */
static inline void
log_hole_write(uint8_t *record, size_t size, uint64_t lsn, uint64_t seed)
{
    const uint32_t salt = ftk_get_le32(record + RFL_RECORD_SALT);

    for (size_t at = 0; at < size;) {
        const bool epoch = (size - at) % rfl__record_bytes(0) != 0;
        const struct rfl__record_header header = {.lsn = lsn + at,
                                                  .salt = salt,
                                                  .body_size = epoch ? RFL_EPOCH_BODY : 0,
                                                  .flags = epoch ? RFL_FLAG_EPOCH : RFL_FLAG_CLOSE};

        memset(record + at, 0, RFL_RECORD_HEADER + RFL_EPOCH_BODY);
        ftk_put_le32(record + at + RFL_RECORD_HEADER + RFL_EPOCH_SALT_BEFORE, salt);
        rfl__record_seal(&header, seed, record + at);
        at += rfl__record_bytes(header.body_size);
        REQUIRE(at <= size);
    }
}

#endif
