/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_encryption.c -- an encrypted database in several processes,
 * and a marker text that is searched in every write to a file.
 */
#include "tests/unit/engine/open/encryption_testing.h"
#include "tests/unit/engine/share/share_testing.h"

enum { COUNT = 300, MANY = 40000, RECORDS = 20000 };

/* ---- the search ---- */

/* Parts of paths; a write counts for the first that matches. */
static const char *const kinds[] = {
    ".spool",     "/sort/",    "kiln-spill", "/archive/",    "/backup", "/copy/",
    "/restored/", "/rescued/", "/db/rfl/",   "/db/data.kdb", ""};
enum { KINDS = sizeof(kinds) / sizeof(kinds[0]) };

static _Atomic uint64_t writes[KINDS], marked[KINDS];
static struct ftk_disk_ops native_ops, watching_ops;

static void
write_note(const struct ftk_file *file, const void *bytes, size_t size)
{
    size_t kind = 0;

    while (strstr(file->path, kinds[kind]) == NULL)
        kind++;
    writes[kind]++;
    marked[kind] += memmem(bytes, size, MARKER, strlen(MARKER)) != NULL;
}

static ftk_status
write_watched(struct ftk_file *file, const void *memory, size_t size, uint64_t offset)
{
    write_note(file, memory, size);
    return native_ops.write(file, memory, size, offset);
}

static void
submit_watched(struct ftk_aio *aio, struct ftk_io **ios, size_t count)
{
    for (size_t i = 0; i < count; i++)
        for (uint32_t part = 0; ios[i]->op == FTK_IO_WRITE && part < ios[i]->part_count; part++)
            write_note(ios[i]->file, ios[i]->parts[part].iov_base, ios[i]->parts[part].iov_len);
    native_ops.aio_submit(aio, ios, count);
}

static void
watch_begin(void)
{
    struct ftk_disk *disk = ftk_disk_native();

    if (disk->ops != &watching_ops) {
        watching_ops = native_ops = *disk->ops;
        watching_ops.write = write_watched;
        watching_ops.aio_submit = submit_watched;
        disk->ops = &watching_ops;
    }
    for (size_t kind = 0; kind < KINDS; kind++)
        writes[kind] = marked[kind] = 0;
}

/* ---- the work ---- */

static kiln_db *
shared_open(uint32_t flags, const kiln_secret *secret, kiln_status wanted)
{
    kiln_options options = options_with(KILN_SHARED | flags);
    kiln_db *db = NULL;

    options.secret = secret;
    if (!(flags & KILN_OPEN_READONLY)) {
        options.archive = kiln_archive_to_dir;
        options.archive_context = (void *)(uintptr_t)test_path("archive");
    }
    GIVES(kiln_open(path, &options, &db), wanted);
    return db;
}

static void
records_sort(kiln_db *db)
{
    kiln_txn *txn = begin(db, KILN_WRITE);
    kiln_query_options options = KILN_QUERY_OPTIONS_INIT;
    kiln_field field;
    const kiln_column column = {.path = {.fields = &field, .count = 1}};
    kiln_record *record;
    kiln_query *query;
    kiln_rows rows;
    char text[32];

    MUST(kiln_container_define(txn, MARKER, &options.container));
    MUST(kiln_field_define(txn, MARKER, KILN_TEXT, &field));
    MUST(kiln_record_new(&record));
    for (uint64_t i = 0, id; i < RECORDS; i++) {
        id = 0;
        kiln_record_clear(record);
        MUST(kiln_record_text(record, field, text, key_make(i * 7 % RECORDS, text)));
        MUST(kiln_record_add(txn, options.container, record, &id));
    }
    options.columns = &column;
    options.order = &column;
    options.column_count = options.order_count = 1;
    options.memory_bytes = KILN_QUERY_MEMORY_MIN;
    options.temp_dir = test_path("sort");
    INSIST(mkdir(options.temp_dir, 0700) == 0);
    MUST(kiln_query_new(txn, &options, &query));
    MUST(kiln_query_start(query, txn, NULL));
    for (uint64_t i = 0; i < RECORDS; i++) {
        MUST(kiln_query_next(query, txn, 1, &rows));
        INSIST(memcmp(rows.values[0].data, text, key_make(i, text)) == 0);
    }
    kiln_query_free(query);
    kiln_record_free(record);
    MUST(kiln_txn_commit(txn));
}

/* Returns whether the ring had the marker. */
static bool
everything_do(const kiln_secret *secret)
{
    const char *file = test_path("backup");
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = file};
    const kiln_restore_options restore = {.size = sizeof(restore),
                                          .paths = &file,
                                          .count = 1,
                                          .archive_dir = test_path("archive"),
                                          .secret = secret};
    const kiln_rescue_options rescue = {.size = sizeof(rescue), .secret = secret};
    kiln_db *owner, *guest;
    bool in_ring;

    case_begin();
    watch_begin();
    MUST(kiln_cache_limit(8 << 20));
    owner = shared_open(KILN_CREATE, secret, KILN_OK);
    guest = shared_open(0, secret, KILN_OK);
    contents_put(guest, MANY, 1); /* through the spool, and beyond the guest's cache */
    contents_put(guest, COUNT, 2);
    in_ring = memmem(ring_of(guest), sizeof(struct ring_shared), MARKER, strlen(MARKER)) != NULL;
    MUST(contents_verify(owner, COUNT, 2));
    MUST(kiln_backup(guest, &backup, NULL));
    records_sort(owner);
    contents_put(owner, COUNT, 3);
    MUST(contents_verify(guest, COUNT, 3));
    MUST(kiln_copy(guest, test_path("copy"), NULL));
    MUST(kiln_archive_now(guest));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    MUST(kiln_restore(test_path("restored"), &restore, NULL));
    MUST(kiln_rescue(path, test_path("rescued"), &rescue, NULL));
    path = test_path("restored");
    owner = shared_open(KILN_OPEN_READONLY, secret, KILN_OK);
    MUST(contents_verify(owner, COUNT, 3));
    MUST(kiln_close(owner));
    return in_ring;
}

/* The control.  It comes first, because a process that has used a key encrypts all sort files. */
static void
without_a_secret_the_marker_is_in_each_kind_of_file(void)
{
    CHECK(everything_do(NULL));
    for (size_t kind = 0; kind + 1 < KINDS; kind++)
        CHECK_MSG(marked[kind] > 0, "%s", kinds[kind]);
}

static void
with_a_secret_the_marker_is_never_written(void)
{
    CHECK(!everything_do(&first_secret));
    for (size_t kind = 0; kind < KINDS; kind++)
        CHECK_MSG(writes[kind] > 0 && marked[kind] == 0, "%s", kinds[kind]);
}

/* ---- keys among processes ---- */

static void
a_guest_needs_the_secret_and_may_change_it(void)
{
    kiln_db *owner, *guest, *reader;

    case_begin();
    owner = shared_open(KILN_CREATE, &first_secret, KILN_OK);
    (void)shared_open(0, NULL, KILN_BAD_SECRET);
    (void)shared_open(KILN_OPEN_READONLY, &second_secret, KILN_BAD_SECRET);
    guest = shared_open(0, &first_secret, KILN_OK);
    reader = shared_open(KILN_OPEN_READONLY, &first_secret, KILN_OK);
    contents_put(guest, COUNT, 1);
    MUST(kiln_secret_change(guest, &second_secret));
    (void)shared_open(0, &first_secret, KILN_BAD_SECRET);
    MUST(kiln_copy(reader, test_path("copy"), NULL));
    MUST(kiln_close(owner));
    contents_put(guest, COUNT, 2); /* it takes over, with neither secret at hand */
    MUST(contents_verify(reader, COUNT, 2));
    MUST(kiln_close(reader));
    MUST(kiln_close(guest));
    for (uint64_t version = 2; version > 0; version--) {
        (void)shared_open(0, &first_secret, KILN_BAD_SECRET);
        owner = shared_open(0, &second_secret, KILN_OK);
        MUST(contents_verify(owner, COUNT, version));
        MUST(kiln_close(owner));
        path = test_path("copy");
    }
}

static void
the_socket_gives_no_value(void)
{
    kiln_owner *asker;
    kiln_slice value;
    kiln_db *owner;
    char key[32];

    case_begin();
    owner = shared_open(KILN_CREATE, &first_secret, KILN_OK);
    contents_put(owner, COUNT, 1);
    MUST(kiln_owner_open(path, PATIENCE_MS, &asker));
    GIVES(kiln_owner_get(asker, MARKER, key, key_make(1, key), &value), KILN_BAD_SECRET);
    kiln_owner_close(asker);
    MUST(kiln_close(owner));
}

TEST_MAIN("share_encryption", TEST(without_a_secret_the_marker_is_in_each_kind_of_file),
          TEST(with_a_secret_the_marker_is_never_written),
          TEST(a_guest_needs_the_secret_and_may_change_it), TEST(the_socket_gives_no_value))
