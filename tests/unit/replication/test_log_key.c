/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_log_key.c -- the key of a node's log, and held secrets. */
#include <string.h>

#include "engine/open/secret_held.h"
#include "replication/database/log_key.h"
#include "tests/support/forced_encryption.h"
#include "tests/support/simdisk.h"
#include "tests/support/test.h"

enum { CRASHES = 24, CLONES_MAX = 16, SLOT_BYTES = 4096 };

static const kiln_secret old = TEST_SECRET("old"), new = TEST_SECRET("new");
static uint8_t message[1 + FTK_CIPHER_TRAILER_BYTES]; /* encrypted with the log's key */
static const struct ftk_span context = {(const uint8_t *)"\4", 1};

/* After the first call that succeeds, each one must give the same key. */
static ftk_status
key_use(struct simdisk *disk, kiln_secret secret, const kiln_secret *fallback, bool writes)
{
    static const uint8_t zeros[sizeof(message)];
    struct ftk_cipher *key;
    kiln_secret *held;
    uint8_t plain;
    ftk_status rc;

    secret.fallback = fallback;
    REQUIRE_OK(secret_hold(&secret, &held));
    rc = (writes ? log_key_open : log_key_read)(simdisk_disk(disk), "/", held, &key);
    if (key != NULL && memcmp(message, zeros, sizeof(zeros)) == 0)
        ftk_cipher_encrypt(key, NULL, context, context, message);
    CHECK((rc == FTK_OK) == (key != NULL));
    if (key != NULL)
        CHECK(
            ftk_cipher_decrypt(key, context, (struct ftk_span){message, sizeof(message)}, &plain));
    ftk_cipher_close(key);
    secret_held_release(held);
    return rc;
}

static struct simdisk *
node_create(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_disk *base = simdisk_disk(disk);
    struct ftk_file *anchor;
    struct ftk_dir *dir;

    memset(message, 0, sizeof(message));
    REQUIRE_OK(key_use(disk, old, NULL, true));
    REQUIRE_OK(base->ops->mkdir(base, NULL, "/log"));
    REQUIRE_OK(ftk_dir_open(base, "/log", &dir));
    REQUIRE_OK(ftk_file_open_in(dir, "streams.anchor", FTK_OPEN_CREATE, &anchor));
    REQUIRE_OK(ftk_dir_sync(dir));
    REQUIRE_OK(ftk_dir_sync_name(dir));
    ftk_file_close(anchor);
    ftk_dir_close(dir);
    return disk;
}

struct clones {
    size_t count;
    struct simdisk *at[CLONES_MAX];
};

static void
clone_keep(void *clones_inout, struct simdisk *disk, uint64_t step)
{
    struct clones *clones = clones_inout;

    REQUIRE(clones->count < CLONES_MAX);
    clones->at[clones->count++] = simdisk_clone(disk, step);
}

/* A power cut may also destroy the sector that is being written. */
static void
written_slot_destroy(struct simdisk *before, struct simdisk *disk)
{
    for (uint64_t offset = 0; offset <= SLOT_BYTES; offset += SLOT_BYTES) {
        uint64_t checksums[2];

        REQUIRE(simdisk_peek(before, "/" LOG_KEY_FILE, offset, &checksums[0], 8));
        REQUIRE(simdisk_peek(disk, "/" LOG_KEY_FILE, offset, &checksums[1], 8));
        if (checksums[0] != checksums[1])
            REQUIRE(simdisk_flip(disk, "/" LOG_KEY_FILE, offset + 60, 1));
    }
}

/* With one slot damaged beforehand, only the order of the two writes protects the key. */
static void
a_crash_during_a_change_leaves_the_key_under_one_of_the_secrets(void)
{
    for (uint32_t damaged = 0; damaged < 3; damaged++) {
        struct simdisk *disk = node_create();
        struct clones clones = {0};

        (void)simdisk_flip(disk, "/" LOG_KEY_FILE, damaged * SLOT_BYTES + 50, 1);
        clone_keep(&clones, disk, 0);
        simdisk_hook(disk, clone_keep, &clones);
        CHECK_OK(key_use(disk, new, &old, true));
        simdisk_hook(disk, NULL, NULL);
        CHECK(clones.count >= 4);
        for (size_t i = 0; i < clones.count * CRASHES; i++) {
            struct simdisk *after = simdisk_clone(clones.at[i / CRASHES], i);

            if (i >= CRASHES && i % 2 == 0)
                written_slot_destroy(clones.at[i / CRASHES - 1], after);
            simdisk_crash(after, i);
            CHECK_OK(key_use(after, new, &old, true));
            simdisk_crash(after, i);
            CHECK_EQ(key_use(after, old, NULL, false), FTK_BAD_SECRET);
            CHECK_OK(key_use(after, new, NULL, false));
            simdisk_free(after);
        }
        while (clones.count > 0)
            simdisk_free(clones.at[--clones.count]);
        simdisk_free(disk);
    }
}

static void
a_wrong_secret_writes_nothing_and_damage_is_not_a_wrong_secret(void)
{
    struct simdisk *disk = node_create();
    uint64_t writes = simdisk_count(disk, SIMDISK_WRITE);
    struct ftk_cipher *key;

    CHECK_EQ(key_use(disk, new, NULL, true), FTK_BAD_SECRET);
    CHECK_EQ(log_key_open(simdisk_disk(disk), "/", NULL, &key), FTK_BAD_SECRET);
    CHECK_OK(key_use(disk, new, &old, false));
    REQUIRE(simdisk_flip(disk, "/" LOG_KEY_FILE, 50, 1));
    CHECK_OK(key_use(disk, old, NULL, false));
    REQUIRE(simdisk_flip(disk, "/" LOG_KEY_FILE, SLOT_BYTES + 50, 1));
    CHECK_EQ(key_use(disk, old, NULL, true), FTK_CORRUPT);
    CHECK_EQ(simdisk_count(disk, SIMDISK_WRITE), writes);
    simdisk_free(disk);
}

/* A check that may not block succeeds only if scrypt is not needed. */
static void
a_held_passphrase_derives_one_key_for_each_salt(void)
{
    const kiln_secret given = {.size = sizeof(given), .passphrase = "a b c"};
    uint8_t first[ENVELOPE_BYTES], second[ENVELOPE_BYTES];
    kiln_secret *here, *there;
    struct ftk_cipher *key;

    REQUIRE_OK(secret_hold(&given, &here));
    REQUIRE_OK(secret_hold(&given, &there));
    REQUIRE_OK(ftk_cipher_open(NULL, &key));
    REQUIRE_OK(secret_envelope_make(here, key, first));
    REQUIRE_OK(secret_envelope_make(here, key, second));
    CHECK_OK(secret_held_check(here, second, false));
    CHECK_EQ(secret_held_check(there, first, false), FTK_WOULDBLOCK);
    CHECK_OK(secret_held_check(there, first, true));
    CHECK_OK(secret_held_check(there, second, false));
    second[ENVELOPE_BYTES - 1] ^= 1;
    CHECK_EQ(secret_held_check(there, second, false), FTK_BAD_SECRET);
    ftk_cipher_close(key);
    secret_held_release(here);
    secret_held_release(there);
}

TEST_MAIN("log_key", TEST(a_crash_during_a_change_leaves_the_key_under_one_of_the_secrets),
          TEST(a_wrong_secret_writes_nothing_and_damage_is_not_a_wrong_secret),
          TEST(a_held_passphrase_derives_one_key_for_each_salt))
