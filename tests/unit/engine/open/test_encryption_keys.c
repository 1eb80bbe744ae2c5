/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_encryption_keys.c -- secrets, their change, and conversions. */
#include "engine/backup/backup.h"
#include "engine/open/secret.h"
#include "engine/rescue/recrypt.h"
#include "engine/rescue/rescue.h"
#include "engine/txn/db_share.h"
#include "tests/unit/engine/open/encryption_testing.h"

enum { COUNT = 300 };

static struct simdisk *
disk_with(const kiln_secret *secret)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = secret_open(disk, KILN_CREATE, secret);

    contents_put(db, COUNT, 1);
    OK(kiln_checkpoint(db));
    contents_put(db, COUNT, 2);
    db_abandon(db); /* version 2 is in the log alone */
    return disk;
}

static uint64_t
changes_of(struct simdisk *disk)
{
    return simdisk_count(disk, SIMDISK_WRITE) + simdisk_count(disk, SIMDISK_TRUNCATE) +
           simdisk_count(disk, SIMDISK_ALLOCATE);
}

static void
refusal_check(struct simdisk *disk, const kiln_secret *secret, const char *words)
{
    static const uint32_t flags[] = {0, KILN_CREATE, KILN_OPEN_READONLY, KILN_SECONDARY};
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_rescue_options rescue = {.size = sizeof(rescue), .secret = secret};
    const uint64_t before = changes_of(disk);
    kiln_rescue_result result;
    kiln_db *db;

    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        CHECK_STATUS(secret_open_at(disk, "/db", flags[i], secret, &db), FTK_BAD_SECRET);
        CHECK_HAS(kiln_error_last()->text, words);
    }
    CHECK_STATUS(rescue_run("/db", "/new", &rescue, &environment, &result), FTK_BAD_SECRET);
    CHECK_EQ(changes_of(disk), before);
}

static kiln_status
key_refuse(void *context, uint8_t *key_out)
{
    (void)key_out;
    return context != NULL ? KILN_TIMEOUT : KILN_OK;
}

static void
a_wrong_or_missing_secret_is_named_and_changes_nothing(void)
{
    struct simdisk *disk = disk_with(&first_secret), *plain = disk_with(NULL);
    kiln_secret secret = KILN_SECRET_INIT;

    refusal_check(disk, NULL, "its key is needed");
    refusal_check(disk, &second_secret, "the key is wrong");
    refusal_check(plain, &first_secret, "is not encrypted");
    secret.passphrase = "words";
    refusal_check(disk, &secret, "but a passphrase was given");
    secret = (kiln_secret){.size = sizeof(secret), .callback = key_refuse};
    refusal_check(disk, &secret, "wrote no key");
    secret.context = &secret;
    refusal_check(disk, &secret, "callback failed: timed out");
    secret = second_secret;
    secret.fallback = &first_secret;
    contents_expect(disk, "/db", &secret, COUNT, 2);
    simdisk_free(plain);
    simdisk_free(disk);
}

static void
a_malformed_secret_is_invalid(void)
{
    struct simdisk *disk = disk_with(&first_secret);
    kiln_secret secrets[] = {KILN_SECRET_INIT, first_secret, KILN_SECRET_INIT, {0}, second_secret};
    kiln_db *db;

    secrets[1].key_file = "also a file";
    secrets[2].passphrase = "";
    secrets[4].fallback = &secrets[4];
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        CHECK_STATUS(secret_open_at(disk, "/db", 0, &secrets[i], &db), FTK_INVALID);
    simdisk_free(disk);
}

static ftk_status
key_file_try(struct simdisk *disk, const void *bytes, size_t size)
{
    const kiln_secret secret = {.size = sizeof(secret), .key_file = test_path("key")};
    FILE *file = fopen(secret.key_file, "we");
    kiln_db *db = NULL;
    ftk_status rc;

    REQUIRE(file != NULL && fwrite(bytes, 1, size, file) == size && fclose(file) == 0);
    rc = secret_open_at(disk, "/db", KILN_OPEN_READONLY, &secret, &db);
    OK(kiln_close(db));
    return rc;
}

static void
a_key_file_is_raw_or_hexadecimal(void)
{
    struct simdisk *disk = disk_with(&first_secret);
    const kiln_secret missing = {.size = sizeof(missing), .key_file = test_path("missing")};
    const char raw[32] = "first";
    char text[] = "6669727374000000000000000000000000000000000000000000000000000000\r\n\n";

    CHECK_OK(key_file_try(disk, raw, sizeof(raw)));
    CHECK_OK(key_file_try(disk, text, 64));
    CHECK_OK(key_file_try(disk, text, 66));
    text[63] = 'g';
    for (size_t size = 0; size < sizeof(text); size++) { /* 32 characters are no key either */
        CHECK_STATUS(key_file_try(disk, text, size), FTK_BAD_SECRET);
        CHECK_HAS(kiln_error_last()->text, "is not a key file");
    }
    refusal_check(disk, &missing, "cannot read the key file");
    simdisk_free(disk);
}

static void
a_passphrase_opens_it(void)
{
    kiln_secret secret = {.size = sizeof(secret), .passphrase = "correct horse"};
    struct simdisk *disk = disk_with(&secret);
    kiln_db *db;

    contents_expect(disk, "/db", &secret, COUNT, 2);
    refusal_check(disk, NULL, "its passphrase is needed");
    secret.passphrase = "correct horsf";
    CHECK_STATUS(secret_open_at(disk, "/db", 0, &secret, &db), FTK_BAD_SECRET);
    CHECK_HAS(kiln_error_last()->text, "the passphrase is wrong");
    simdisk_free(disk);
}

/* ---- crashes ---- */

struct states {
    struct simdisk *disks[1024];
    size_t count;
};

static void
state_keep(void *context, struct simdisk *disk, uint64_t step)
{
    struct states *states = context;

    FTK_ASSERT(states->count < sizeof(states->disks) / sizeof(struct simdisk *));
    states->disks[states->count++] = simdisk_clone(disk, step);
}

/* The number of header blocks whose envelope is not that of the open database. */
static unsigned
stale_envelopes(struct simdisk *disk, const kiln_db *db)
{
    uint8_t block[HEADER_BLOCK_BYTES];
    unsigned count = 0;

    for (unsigned i = 0; i < HEADER_SLOTS * HEADER_COPIES; i++) {
        REQUIRE(simdisk_peek(disk, "/db/data.kdb", header_block_offset(i / 2, i % 2), block,
                             sizeof(block)));
        count += block[HEADER_ENVELOPE] != 0 &&
                 memcmp(block + HEADER_ENVELOPE, db->keys.envelope, ENVELOPE_BYTES) != 0;
    }
    return count;
}

/* After a power cut at each step, the database is whole under exactly one of the two secrets. */
static void
states_judge(struct states *states, const kiln_secret *old, const kiln_secret *new)
{
    size_t news = 0, olds = 0;

    for (size_t i = 0; i < 2 * states->count; i++) {
        struct simdisk *disk = simdisk_clone(states->disks[i / 2], i);
        kiln_db *db = NULL;
        uint64_t size;

        simdisk_crash(disk, test_seed() + i);
        const ftk_status rc = secret_open_at(disk, "/db", 0, old, &db);
        REQUIRE_MSG(rc == FTK_OK || rc == FTK_BAD_SECRET, "step %zu: %s", i / 2,
                    kiln_error_last()->text);
        OK(kiln_close(db));
        contents_expect(disk, "/db", rc == FTK_OK ? old : new, COUNT, 2);
        CHECK_MSG(!simdisk_size(disk, "/db/data.kdb.new", &size) || size == 0, "step %zu", i / 2);
        *(rc == FTK_OK ? &olds : &news) += 1;
        simdisk_free(disk);
    }
    CHECK(olds > 0 && news > 0);
    while (states->count > 0)
        simdisk_free(states->disks[--states->count]);
}

static void
a_crash_during_a_change_leaves_one_of_the_two_secrets(void)
{
    static struct states states;
    struct simdisk *disk = disk_with(&first_secret);
    kiln_db *db = secret_open(disk, 0, &first_secret);
    uint8_t old[ENVELOPE_BYTES], found[ENVELOPE_BYTES];

    memcpy(old, db->keys.envelope, sizeof(old));
    simdisk_hook(disk, state_keep, &states);
    OK(kiln_secret_change(db, &second_secret));
    simdisk_hook(disk, NULL, NULL);
    db_abandon(db);
    simdisk_crash_as(disk, SIMDISK_NONE, 0);
    for (unsigned i = 0; i < HEADER_SLOTS * HEADER_COPIES; i++) {
        REQUIRE(simdisk_peek(disk, "/db/data.kdb",
                             header_block_offset(i / 2, i % 2) + HEADER_ENVELOPE, found,
                             sizeof(found)));
        CHECK(memcmp(found, old, sizeof(old)) != 0);
    }
    refusal_check(disk, &first_secret, "the key is wrong");
    contents_expect(disk, "/db", &second_secret, COUNT, 2);
    states_judge(&states, &first_secret, &second_secret);
    simdisk_free(disk);
}

/* An open for writing leaves only its own envelope on the device, without any checkpoint. */
static void
completion_check(struct simdisk *disk)
{
    kiln_secret either = second_secret;
    kiln_db *db;

    either.fallback = &first_secret;
    db_abandon(secret_open(disk, 0, &either));
    simdisk_crash_as(disk, SIMDISK_NONE, 0);
    db = secret_open(disk, KILN_OPEN_READONLY, &either);
    CHECK_EQ(stale_envelopes(disk, db), 0);
    OK(kiln_close(db));
    contents_expect(disk, "/db", &either, COUNT, 2);
}

/* Each state is checked after a kill, and after a power cut. */
static void
completions_check(struct states *states)
{
    while (states->count > 0) {
        struct simdisk *killed = states->disks[--states->count];
        struct simdisk *cut = simdisk_clone(killed, states->count);

        simdisk_crash(cut, test_seed() + states->count);
        simdisk_crash_as(killed, SIMDISK_ALL, 0);
        completion_check(cut);
        completion_check(killed);
        simdisk_free(cut);
        simdisk_free(killed);
    }
}

/* Only the newer slot has the second secret.  The database was closed cleanly. */
static struct simdisk *
disk_half_changed(unsigned *older_slot_out)
{
    struct simdisk *disk = disk_with(&first_secret);
    struct ftk_file *file;
    struct header header;
    kiln_db *db;
    bool whole;

    OK(kiln_close(secret_open(disk, 0, &first_secret)));
    db = secret_open(disk, KILN_OPEN_READONLY, &first_secret);
    REQUIRE_OK(ftk_file_open(simdisk_disk(disk), "/db/data.kdb", 0, &file));
    file->pages = db->data->pages;
    REQUIRE_OK(header_read(file, &header, &whole));
    REQUIRE_OK(secret_envelope_make(&second_secret, db->keys.data, header.envelope));
    REQUIRE_OK(header_write(file, &header));
    ftk_file_close(file);
    OK(kiln_close(db));
    db = secret_open(disk, KILN_OPEN_READONLY, &second_secret);
    REQUIRE(stale_envelopes(disk, db) == HEADER_COPIES);
    *older_slot_out = (db->checkpoint + 1) % HEADER_SLOTS;
    OK(kiln_close(db));
    return disk;
}

static void
an_open_for_writing_completes_an_interrupted_change(void)
{
    static struct states states;
    struct simdisk *disk = disk_with(&first_secret);
    kiln_db *db = secret_open(disk, 0, &first_secret);
    unsigned slot;

    simdisk_hook(disk, state_keep, &states);
    OK(kiln_secret_change(db, &second_secret));
    simdisk_hook(disk, NULL, NULL);
    db_abandon(db);
    simdisk_free(disk);
    completions_check(&states);

    disk = disk_half_changed(&slot); /* the open is interrupted too */
    simdisk_hook(disk, state_keep, &states);
    db = secret_open(disk, 0, &second_secret);
    simdisk_hook(disk, NULL, NULL);
    CHECK_EQ(stale_envelopes(disk, db), 0);
    db_abandon(db);
    simdisk_free(disk);
    completions_check(&states);
}

static void
completing_a_change_signs_only_an_authentic_header(void)
{
    for (unsigned altered = 0; altered < 2; altered++) {
        unsigned slot;
        struct simdisk *disk = disk_half_changed(&slot);
        uint8_t block[HEADER_BLOCK_BYTES];
        struct ftk_file *file;
        struct header older;
        kiln_db *db;

        REQUIRE_OK(ftk_file_open(simdisk_disk(disk), "/db/data.kdb", 0, &file));
        REQUIRE_OK(ftk_file_read(file, block, sizeof(block), header_block_offset(slot, 0)));
        REQUIRE_OK(header_block_decode(block, &older));
        older.wall_ns += altered;
        header_block_encode(&older, block);
        REQUIRE_OK(ftk_file_write(file, block, sizeof(block), header_block_offset(slot, 0)));
        db = secret_open(disk, 0, &second_secret);
        CHECK_EQ(stale_envelopes(disk, db), 0);
        REQUIRE_OK(ftk_file_read(file, block, sizeof(block), header_block_offset(slot, 1)));
        REQUIRE_OK(header_block_decode(block, &older));
        CHECK_STATUS(header_authenticate(&older, db->keys.data), altered ? FTK_CORRUPT : FTK_OK);
        ftk_file_close(file);
        OK(kiln_close(db));
        simdisk_free(disk);
    }
}

static void
a_change_needs_an_encrypted_writer_and_a_key(void)
{
    struct simdisk *disk = disk_with(&first_secret), *plain = disk_with(NULL);
    const kiln_secret missing = {.size = sizeof(missing), .key_file = test_path("missing")};
    uint8_t forged[KEYS_CHANGE_BYTES] = {0};
    kiln_db *db = secret_open(plain, 0, NULL);

    STATUS(kiln_secret_change(db, &first_secret), KILN_STATE);
    OK(kiln_close(db));
    db = secret_open(disk, KILN_OPEN_READONLY, &first_secret);
    STATUS(kiln_secret_change(db, &second_secret), KILN_READONLY);
    OK(kiln_close(db));
    db = secret_open(disk, 0, &first_secret);
    STATUS(kiln_secret_change(db, NULL), KILN_INVALID);
    STATUS(kiln_secret_change(db, &missing), KILN_BAD_SECRET);
    CHECK_STATUS(db_keys_change_apply(db, forged), FTK_BAD_SECRET);
    OK(kiln_close(db));
    contents_expect(disk, "/db", &first_secret, COUNT, 2);
    simdisk_free(plain);
    simdisk_free(disk);
}

static ftk_status
convert(struct simdisk *disk, const kiln_secret *old, const kiln_secret *new)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_copy_options copy = {
        .size = sizeof(copy), .secret = new, .flags = new == NULL ? KILN_COPY_DECRYPTED : 0};
    kiln_options options = engine_options(0);

    options.secret = old;
    return db_recrypt_in("/db", &options, &copy, &environment);
}

static void
a_crash_during_a_conversion_leaves_the_old_or_the_new_database(void)
{
    static struct states states;
    const kiln_secret *secrets[] = {NULL, &first_secret, &second_secret, NULL};
    struct simdisk *disk = disk_with(NULL);

    for (size_t i = 0; i < 3; i++) {
        simdisk_hook(disk, state_keep, &states);
        REQUIRE_OK(convert(disk, secrets[i], secrets[i + 1]));
        simdisk_hook(disk, NULL, NULL);
        contents_expect(disk, "/db", secrets[i + 1], COUNT, 2);
        states_judge(&states, secrets[i], secrets[i + 1]);
    }
    CHECK_STATUS(convert(disk, NULL, NULL), FTK_STATE);
    contents_expect(disk, "/db", NULL, COUNT, 2);
    simdisk_free(disk);
}

static void
a_conversion_without_space_or_key_keeps_the_database(void)
{
    struct simdisk *disk = disk_with(NULL);
    const kiln_secret missing = {.size = sizeof(missing), .key_file = test_path("missing")};
    uint64_t size;

    CHECK_STATUS(convert(disk, NULL, &missing), FTK_BAD_SECRET);
    contents_expect(disk, "/db", NULL, COUNT, 2);
    simdisk_capacity(disk, simdisk_used(disk) + (100 << 10));
    CHECK_STATUS(convert(disk, NULL, &first_secret), FTK_NOSPACE);
    CHECK(!simdisk_size(disk, "/db/data.kdb.new", &size));
    simdisk_capacity(disk, 0);
    contents_expect(disk, "/db", NULL, COUNT, 2);
    simdisk_free(disk);
}

static void
a_conversion_removes_what_killed_guests_have_left(void)
{
    static const char *const names[] = {"/db/" RING_FILE, "/db/" SPOOL_FILE};
    struct simdisk *disk = disk_with(NULL);
    struct ftk_file *file;
    uint64_t size;

    for (size_t i = 0; i < 2; i++) {
        REQUIRE_OK(ftk_file_open(simdisk_disk(disk), names[i], FTK_OPEN_CREATE, &file));
        ftk_file_close(file);
    }
    REQUIRE_OK(convert(disk, NULL, &first_secret));
    CHECK(!simdisk_size(disk, names[0], &size) && !simdisk_size(disk, names[1], &size));
    simdisk_free(disk);
}

static void
an_interrupted_creation_may_be_repeated_with_or_without_a_secret(void)
{
    static struct states states;

    for (size_t way = 0; way < 2; way++) {
        const kiln_secret *first = way ? &first_secret : NULL, *second = way ? NULL : &first_secret;
        struct simdisk *disk = simdisk_new(NULL);
        uint64_t size;

        simdisk_hook(disk, state_keep, &states);
        db_abandon(secret_open(disk, KILN_CREATE, first));
        simdisk_free(disk);
        while (states.count > 0) {
            disk = states.disks[--states.count];
            simdisk_kill(disk, states.count);
            if (!simdisk_size(disk, "/db/data.kdb", &size))
                OK(kiln_close(secret_open(disk, KILN_CREATE, second)));
            simdisk_free(disk);
        }
    }
}

/* The log's own records need no key, so they could take the place of a commit. */
static void
a_commit_cannot_be_removed_before_a_clean_close(void)
{
    struct simdisk *disk = disk_with(&first_secret);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const char *file = "/backup", *segment = "/db/rfl/0000000000000001.rfl";
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = file};
    const kiln_restore_options restore = {.size = sizeof(restore),
                                          .paths = &file,
                                          .count = 1,
                                          .lost_rfl_dir = "/db/rfl",
                                          .secret = &first_secret};
    kiln_restore_report report;
    uint64_t from = 0, to = 0, seed = 0;
    uint8_t record[1024];

    simdisk_capacity(disk, 48 << 20); /* on a tight disk a close keeps the segment */
    for (unsigned open = 0; open < 4; open++) {
        kiln_db *db = secret_open(disk, 0, &first_secret);

        for (unsigned commit = 0; commit < 2 && open != 2; commit++) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);

            from = open == 1 ? rfl_lsn_end(db->log) : from;
            OK(engine_series(txn, engine_coll(txn, "other"), 0, 1, 300));
            OK(kiln_txn_commit(txn));
            to = open == 1 ? rfl_lsn_end(db->log) : to;
        }
        if (open == 0)
            OK(kiln_backup(db, &backup, NULL));
        seed = rfl__record_seed(db->identity);
        OK(kiln_close(db));
    }
    REQUIRE_OK(backup_restore(NULL, &restore, &environment, &report));
    REQUIRE(simdisk_peek(disk, segment, RFL_BLOCK + from, record, to - from));
    log_hole_write(record, to - from, from, seed);
    REQUIRE(simdisk_poke(disk, segment, RFL_BLOCK + from, record, to - from));
    CHECK_STATUS(backup_restore(NULL, &restore, &environment, &report), FTK_CORRUPT);
    CHECK_HAS(kiln_error_last()->text, "fails authentication");
    simdisk_free(disk);
}

static void
a_conversion_keeps_the_place_of_the_log(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = engine_options(KILN_CREATE);
    kiln_db *db;

    options.rfl_dir = "/elsewhere";
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    contents_put(db, COUNT, 2);
    OK(kiln_close(db));
    REQUIRE_OK(convert(disk, NULL, &first_secret));
    db = secret_open(disk, 0, &first_secret);
    CHECK_HAS(kiln_rfl_dir(db), "elsewhere");
    contents_put(db, COUNT, 3);
    db_abandon(db);
    contents_expect(disk, "/db", &first_secret, COUNT, 3);
    simdisk_free(disk);
}

/* ---- copies and backups ---- */

static void
a_copy_keeps_changes_or_drops_the_secret(void)
{
    struct simdisk *disk = disk_with(&first_secret);
    kiln_db *db = secret_open(disk, 0, &first_secret);
    kiln_copy_options options = KILN_COPY_OPTIONS_INIT;

    OK(kiln_copy(db, "/same", NULL));
    options.secret = &second_secret;
    OK(kiln_copy(db, "/other", &options));
    options.flags = KILN_COPY_DECRYPTED;
    STATUS(kiln_copy(db, "/plain", &options), KILN_INVALID);
    options.secret = NULL;
    OK(kiln_copy(db, "/plain", &options));
    OK(kiln_close(db));
    contents_expect(disk, "/same", &first_secret, COUNT, 2);
    contents_expect(disk, "/other", &second_secret, COUNT, 2);
    contents_expect(disk, "/plain", NULL, COUNT, 2);
    simdisk_free(disk);
}

static void
backups_across_a_change_restore_with_either_secret(void)
{
    struct simdisk *disk = disk_with(&first_secret);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_secret third = TEST_SECRET("third");
    const char *paths[] = {"/full", "/later"};
    kiln_restore_options restore = {
        .size = sizeof(restore), .paths = paths, .count = 2, .lost_rfl_dir = "/db/rfl"};
    kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = paths[0]};
    kiln_backup_info info = {.size = sizeof(info)};
    kiln_db *db = secret_open(disk, 0, &first_secret);
    kiln_secret chain = third;
    kiln_restore_report report;

    OK(kiln_backup(db, &backup, &info));
    CHECK((info.flags & KILN_BACKUP_ENCRYPTED) != 0);
    OK(kiln_secret_change(db, &second_secret));
    contents_put(db, COUNT, 3);
    backup.path = paths[1];
    backup.since = &info;
    backup.compression = 1;
    OK(kiln_backup(db, &backup, NULL));
    contents_put(db, COUNT, 4);
    db_abandon(db);
    CHECK_STATUS(backup_restore("/none", &restore, &environment, &report), FTK_BAD_SECRET);
    restore.secret = &third;
    CHECK_STATUS(backup_restore("/none", &restore, &environment, &report), FTK_BAD_SECRET);
    restore.secret = &first_secret;
    REQUIRE_OK(backup_restore("/one", &restore, &environment, &report));
    restore.secret = &second_secret;
    REQUIRE_OK(backup_restore("/two", &restore, &environment, &report));
    chain.fallback = &first_secret;
    restore.secret = &chain;
    REQUIRE_OK(backup_restore("/three", &restore, &environment, &report));
    contents_expect(disk, "/one", &first_secret, COUNT, 4);
    contents_expect(disk, "/two", &second_secret, COUNT, 4);
    contents_expect(disk, "/three", &third, COUNT, 4);
    simdisk_free(disk);
}

/* ---- large values ---- */

static void
value_roundtrip(kiln_db *db, uint8_t *value, uint8_t *got, size_t size, bool writes)
{
    kiln_txn *txn = engine_begin(db, writes ? KILN_WRITE : KILN_READ);
    const kiln_coll coll = engine_coll(txn, "large");
    size_t count;

    value_make(size, 0, value, size);
    if (writes)
        OK(kiln_put(txn, coll, &size, sizeof(size), value, size, KILN_PUT_REPLACE));
    OK(kiln_value_read(txn, coll, &size, sizeof(size), 0, got, size, &count));
    REQUIRE_MSG(count == size && memcmp(got, value, size) == 0, "a value of %zu bytes", size);
    OK(kiln_value_read(txn, coll, &size, sizeof(size), size / 3, got, size / 2, &count));
    REQUIRE_MEM(got, value + size / 3, size / 2);
    OK(kiln_txn_commit(txn));
}

static void
values_of_every_shape_survive_a_backup_and_a_rescue(void)
{
    enum { EACH = 4096 - FTK_CIPHER_TRAILER_BYTES - VALUE_PAGE_HEADER_BYTES };
    static const size_t sizes[] = {
        EACH - 1,    EACH,          EACH + 1,          2ul * EACH,
        64ul * EACH, 64 * EACH + 1, LARGE_PIECE_BYTES, LARGE_PIECE_BYTES + 1};
    static uint8_t value[LARGE_PIECE_BYTES + 1], got[LARGE_PIECE_BYTES + 1];
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const char *file = "/backup", *paths[] = {"/db", "/restored", "/rescued"};
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = file};
    const kiln_restore_options restore = {
        .size = sizeof(restore), .paths = &file, .count = 1, .secret = &first_secret};
    const kiln_rescue_options rescue = {.size = sizeof(rescue), .secret = &first_secret};
    kiln_db *db = secret_open(disk, KILN_CREATE, &first_secret);
    kiln_restore_report report;
    kiln_rescue_result result;

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++)
        value_roundtrip(db, value, got, sizes[i], true);
    db_abandon(db);
    db = secret_open(disk, 0, &first_secret);
    OK(kiln_backup(db, &backup, NULL));
    OK(kiln_close(db));
    REQUIRE_OK(backup_restore(paths[1], &restore, &environment, &report));
    REQUIRE_OK(rescue_run(paths[0], paths[2], &rescue, &environment, &result));
    CHECK_EQ(result.losses, 0);
    for (size_t n = 0; n < 3; n++) {
        REQUIRE_OK(secret_open_at(disk, paths[n], 0, &first_secret, &db));
        for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++)
            value_roundtrip(db, value, got, sizes[i], false);
        engine_check(db);
        OK(kiln_close(db));
    }
    simdisk_free(disk);
}

TEST_MAIN("encryption_keys", TEST(a_wrong_or_missing_secret_is_named_and_changes_nothing),
          TEST(a_malformed_secret_is_invalid), TEST(a_key_file_is_raw_or_hexadecimal),
          TEST(a_passphrase_opens_it), TEST(a_crash_during_a_change_leaves_one_of_the_two_secrets),
          TEST(an_open_for_writing_completes_an_interrupted_change),
          TEST(completing_a_change_signs_only_an_authentic_header),
          TEST(a_change_needs_an_encrypted_writer_and_a_key),
          TEST(a_crash_during_a_conversion_leaves_the_old_or_the_new_database),
          TEST(a_conversion_without_space_or_key_keeps_the_database),
          TEST(a_conversion_removes_what_killed_guests_have_left),
          TEST(an_interrupted_creation_may_be_repeated_with_or_without_a_secret),
          TEST(a_commit_cannot_be_removed_before_a_clean_close),
          TEST(a_conversion_keeps_the_place_of_the_log),
          TEST(a_copy_keeps_changes_or_drops_the_secret),
          TEST(backups_across_a_change_restore_with_either_secret),
          TEST(values_of_every_shape_survive_a_backup_and_a_rescue))
