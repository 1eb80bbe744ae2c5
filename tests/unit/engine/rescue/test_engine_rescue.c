/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/rescue/test_engine_rescue.c -- kiln_copy, and of kiln_rescue what seeded
 * damages (tests/sim/test_damages.c) do not show: how exact it is, and how it fails.
 */
#include "tests/unit/engine/rescue/rescue_testing.h"

static struct rescued rescued;

static void
wipe(struct simdisk *disk, uint64_t offset, size_t size)
{
    static const uint8_t zeros[2 * HEADER_REGION_BYTES];

    REQUIRE(size <= sizeof(zeros) && simdisk_poke(disk, DATA_PATH, offset, zeros, size));
}

static void
page_wipe(struct simdisk *disk, uint64_t page)
{
    wipe(disk, page * PAGE_BYTES_DEFAULT, PAGE_BYTES_DEFAULT);
}

static uint64_t
root_of(struct simdisk *disk, const char *name)
{
    kiln_db *db = engine_open(disk, KILN_OPEN_READONLY);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    struct tree *tree = &txn->catalog;
    uint64_t root;
    kiln_coll coll;

    if (name != NULL) {
        REQUIRE_OK(coll_open_internal(txn, name, strlen(name), 0, &coll));
        REQUIRE_OK(txn_tree(txn, coll, &tree));
    }
    root = page_ref_id(tree->root);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    return root;
}

static void
rescue(struct simdisk *disk)
{
    REQUIRE_OK(rescued_try(disk, &rescued));
    new_read(disk, &rescued.listing);
}

static void
sample_end(struct sample *sample)
{
    listing_release(&rescued.listing);
    sample_release(sample);
}

static ftk_status
name_refuse(void *context, const char *name)
{
    (void)context;
    return strcmp(name, "rfl") == 0 ? FTK_OK : FTK_FAIL(FTK_EXISTS, "%s is left", name);
}

/* ---- copy ------------------------------------------------------------------------------------ */

static void
a_copy_has_everything_in_pages_of_any_size(void)
{
    for (uint32_t from = 4096; from <= 16384; from *= 4) {
        struct sample sample = {.page_bytes = from, .many = true};
        sample_make(&sample, test_seed());
        for (uint32_t to = 4096; to <= 65536; to *= 4) {
            struct simdisk *disk = simdisk_clone(sample.disk, to);
            kiln_db *db = engine_open(disk, KILN_OPEN_READONLY), *copy;
            OK(kiln_copy(db, "/new",
                         &(kiln_copy_options){sizeof(kiln_copy_options), .page_bytes = to}));
            STATUS(kiln_copy(db, "/new", NULL), KILN_EXISTS);
            STATUS(kiln_copy(db, "/db", NULL), KILN_EXISTS);
            simdisk_crash_as(disk, SIMDISK_NONE, 0);
            new_read(disk, &rescued.listing);
            CHECK(listing_equals(&sample.states[sample.commits], &rescued.listing));
            listing_release(&rescued.listing);
            REQUIRE_OK(new_try_open(disk, 0, &copy));
            CHECK(copy->page_bytes == to && copy->coll_next == db->newest.coll_next);
            sample_commit(&sample, copy, 5);
            engine_check(copy);
            OK(kiln_close(copy));
            db_abandon(db);
            simdisk_free(disk);
        }
        sample_end(&sample);
    }
}

static int
progress_cancel(void *context, uint64_t done, uint64_t total)
{
    (void)context;
    return done <= total;
}

/* It has two pieces. */
static void
a_huge_value_and_the_applied_index_are_copied_and_rescued(void)
{
    enum { BYTES = LARGE_PIECE_BYTES + 5000 };
    kiln_copy_options canceled = {sizeof(canceled), .progress = progress_cancel};
    struct simdisk *disk = simdisk_new(NULL), *clone;
    kiln_db *db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint8_t *value = calloc(1, BYTES), tail[8];
    size_t read;

    memcpy(value + LARGE_PIECE_BYTES - 4, "boundary", 8);
    OK(kiln_put(txn, engine_coll(txn, "huge"), "k", 1, value, BYTES, 0));
    OK(kiln_txn_set_applied(txn, 77));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    clone = simdisk_clone(disk, 1);
    STATUS(kiln_copy(db, "/new", &canceled), KILN_CANCELED);
    CHECK_OK(test_dir_list(simdisk_disk(disk), "/new", name_refuse, NULL));
    OK(kiln_copy(db, "/new", NULL));
    OK(kiln_close(db));
    REQUIRE_OK(rescued_try(clone, &rescued));
    CHECK_EQ(rescued.count, 0);
    for (int i = 0; i < 2; i++) {
        REQUIRE_OK(new_try_open(i == 0 ? disk : clone, KILN_EXTERNAL_LOG, &db));
        txn = engine_begin(db, KILN_READ);
        OK(kiln_value_read(txn, engine_coll(txn, "huge"), "k", 1, LARGE_PIECE_BYTES - 4, tail, 8,
                           &read));
        CHECK_MEM(tail, "boundary", 8);
        CHECK_EQ(db->newest.applied, 77);
        kiln_txn_abort(txn);
        engine_end(i == 0 ? disk : clone, db);
    }
    free(value);
}

static void
a_database_in_memory_is_copied_to_files(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_txn *txn;
    kiln_db *db;

    OK(kiln_open(NULL, &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    engine_put(txn, engine_coll(txn, "kept"), "key", "value");
    OK(kiln_txn_commit(txn));
    OK(kiln_copy(db, test_path("copy"), NULL));
    OK(kiln_close(db));
    OK(kiln_open(test_path("copy"), NULL, &db));
    txn = engine_begin(db, KILN_READ);
    CHECK(engine_value_is(txn, engine_coll(txn, "kept"), "key", "value"));
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

/* ---- how exact a rescue is ------------------------------------------------------------------- */

static void
a_lost_leaf_is_told_with_its_range_and_its_number_of_keys(void)
{
    struct sample sample = {.page_bytes = 4096, .closed = true};
    const struct listing *state = &sample.states[0];
    const struct pair *first, *end;

    sample_make(&sample, test_seed());
    for (first = state->pairs + 1; first[-1].kind != 'c' || first[-1].leaf == first->leaf;)
        first++; /* to the second leaf of the records */
    for (end = first; end->leaf == first->leaf;)
        end++;
    page_wipe(sample.disk, first->leaf);
    rescue(sample.disk);
    REQUIRE_EQ(rescued.count, 1);
    CHECK(rescued.told[0].loss.kind == KILN_LOSS_RECORDS && rescued.told[0].loss.container == 1);
    CHECK(rescued.told[0].loss.first > ftk_get_be64(first[-1].key));
    CHECK(rescued.told[0].loss.last < ftk_get_be64(end->key));
    CHECK_EQ(rescued.told[0].loss.count, end - first);
    CHECK_EQ(rescued.listing.index_entries, state->index_entries - (uint64_t)(end - first));
    sample_end(&sample);
}

/* The file has older leaves with the same keys, and with keys that were deleted. */
static void
leaves_under_a_lost_root_come_back_and_no_old_ones(void)
{
    struct sample sample = {.page_bytes = 4096, .closed = true};

    sample_make(&sample, test_seed());
    for (int i = 0; i < 2; i++) {
        struct simdisk *disk = simdisk_clone(sample.disk, 0);
        page_wipe(disk, root_of(disk, i == 0 ? "deep" : "\001c1"));
        rescue(disk);
        CHECK(rescued.result.losses == 0 && rescued.result.keys_found > 20);
        CHECK(listing_equals(&sample.states[sample.commits], &rescued.listing));
        simdisk_free(disk);
    }
    sample_end(&sample);
}

static void
without_any_header_everything_comes_back(void)
{
    for (uint32_t i = 0; i < 4; i++) {
        struct sample sample = {
            .page_bytes = i == 3 ? 16384 : 4096, .closed = i == 1, .many = i > 1};
        sample_make(&sample, test_seed() + i);
        wipe(sample.disk, 0, HEADER_REGION_BYTES + (i == 2 ? 2 * sample.page_bytes : 0));
        rescue(sample.disk);
        CHECK(rescued.result.losses == 1 && rescued.told[0].loss.kind == KILN_LOSS_HEADER);
        CHECK(listing_equals(&sample.states[sample.commits], &rescued.listing));
        sample_end(&sample);
    }
}

static void
a_database_without_a_second_checkpoint_has_lost_no_header(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll;

    OK(kiln_coll_open(txn, "young", KILN_COLL_CREATE, &coll));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    CHECK_OK(rescued_try(disk, &rescued));
    CHECK(rescued.result.losses == 0 && rescued.result.collections == 1);
    simdisk_free(disk);
}

static void
an_older_catalog_gives_the_names(void)
{
    struct sample sample = {.page_bytes = 4096, .closed = true};
    kiln_db *db;
    kiln_txn *txn;

    sample_make(&sample, test_seed());
    db = engine_open(sample.disk, 0);
    txn = engine_begin(db, KILN_WRITE);
    engine_put(txn, engine_coll(txn, "words"), "w0", "a new root, and one new leaf");
    OK(kiln_txn_commit(txn));
    listing_release(&sample.states[0]);
    REQUIRE_OK(listing_read(db, &sample.states[0]));
    OK(kiln_close(db));
    page_wipe(sample.disk, root_of(sample.disk, NULL));
    rescue(sample.disk);
    CHECK(rescued.kinds == (1u << KILN_LOSS_NONE | 1u << KILN_LOSS_COLLECTIONS));
    CHECK(listing_equals(&sample.states[0], &rescued.listing));
    sample_end(&sample);
}

static void
records_outlive_their_dictionary(void)
{
    struct sample sample = {.page_bytes = 4096, .closed = true};
    kiln_record *record;
    kiln_item item;
    kiln_txn *txn;
    kiln_db *db;

    sample_make(&sample, test_seed());
    page_wipe(sample.disk, root_of(sample.disk, "\001dict"));
    rescue(sample.disk);
    CHECK(rescued.kinds == (1u << KILN_LOSS_KEYS | 1u << KILN_LOSS_DEFINITION));
    REQUIRE_OK(new_try_open(sample.disk, 0, &db));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_record_new(&record));
    OK(kiln_record_get(txn, 1, 99, record));
    OK(kiln_record_find(record, 1, 3, &item));
    CHECK(item.type == KILN_BYTES && item.data.size == 6000 && kiln_record_version(record) > 0);
    OK(kiln_record_find(record, 2, 0, &item));
    CHECK(item.type == KILN_GROUP);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    sample_end(&sample);
}

/* The last record is stored in parts, and loses one of them, or its head. */
static void
what_a_lost_record_is_known_to_have_had_is_not_given_again(void)
{
    for (int head = 0; head < 2; head++) {
        struct sample sample = {.page_bytes = 4096, .closed = true};
        kiln_container_info info = {.size = sizeof(info)};
        uint64_t id = 0, page = 0;
        kiln_record *record;
        kiln_txn *txn;
        kiln_db *db;

        sample_make(&sample, test_seed());
        db = engine_open(sample.disk, 0);
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_record_new(&record));
        OK(kiln_record_get(txn, 1, 99, record));
        OK(kiln_record_delete(txn, 1, 99));
        OK(kiln_record_restore(txn, 1, 100, record, 5000));
        OK(kiln_txn_commit(txn));
        listing_release(&rescued.listing);
        REQUIRE_OK(listing_read(db, &rescued.listing));
        OK(kiln_close(db));
        for (size_t i = 0; i < rescued.listing.count; i++) {
            const struct pair *pair = &rescued.listing.pairs[i];
            if (pair->kind == (head ? 'c' : 'p') && ftk_get_be64(pair->key) == 100)
                page = head ? pair->leaf : pair->run;
        }
        REQUIRE(page != 0);
        page_wipe(sample.disk, page);
        rescue(sample.disk);
        REQUIRE_OK(new_try_open(sample.disk, 0, &db));
        txn = engine_begin(db, KILN_WRITE);
        STATUS(kiln_record_get(txn, 1, 100, record), KILN_NOTFOUND);
        OK(kiln_record_add(txn, 1, record, &id));
        CHECK_EQ(id, 101);
        OK(kiln_container_describe(txn, 1, &info));
        CHECK(head || info.version_gone == 5000);
        kiln_record_free(record);
        kiln_txn_abort(txn);
        OK(kiln_close(db));
        sample_end(&sample);
    }
}

static void
a_break_of_the_log_is_told_with_the_commits_behind_it(void)
{
    struct sample sample = {.page_bytes = 4096};

    sample_make(&sample, test_seed());
    REQUIRE(
        simdisk_flip(sample.disk, "/db/rfl/0000000000000001.rfl", 4096 + sample.lsns[2] + 99, 1));
    rescue(sample.disk);
    REQUIRE(rescued.count == 1 && rescued.told[0].loss.kind == KILN_LOSS_COMMITS);
    CHECK_EQ(rescued.told[0].loss.first, sample.lsns[2]);
    CHECK_EQ(rescued.told[0].loss.count, sample.commits - 3);
    CHECK(listing_equals(&sample.states[2], &rescued.listing));
    sample_end(&sample);
}

static void
a_build_that_was_under_way_begins_anew(void)
{
    kiln_index_part part = {.field = 1};
    kiln_index_options options = {sizeof(options), "later", 1, &part, 1, KILN_BACKGROUND};
    struct sample sample = {.page_bytes = 4096, .closed = true};
    kiln_index index;
    uint64_t count;
    bool more = true;
    kiln_txn *txn;
    kiln_db *db;

    sample_make(&sample, test_seed());
    db = engine_open(sample.disk, KILN_MANUAL_TASKS);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_index_define(txn, &options, &index));
    OK(kiln_txn_commit(txn));
    for (int step = 0; step < 4; step++)
        OK(kiln_tasks_step(db, 10, &more));
    CHECK(more);
    OK(kiln_close(db));
    rescue(sample.disk);
    CHECK_EQ(rescued.count, 0);
    REQUIRE_OK(new_try_open(sample.disk, KILN_MANUAL_TASKS, &db));
    while (more)
        OK(kiln_tasks_step(db, 1000, &more));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_index_count(txn, index, &count));
    CHECK(count > 0);
    kiln_txn_abort(txn);
    engine_check(db);
    OK(kiln_close(db));
    sample_end(&sample);
}

static void
records_need_not_have_what_an_unfinished_index_requires(void)
{
    kiln_index_part part = {.flags = KILN_REQUIRED};
    kiln_index_options options = {sizeof(options), "later", 1, &part, 1, KILN_BACKGROUND};
    struct sample sample = {.page_bytes = 4096, .closed = true};
    uint64_t before, after;
    kiln_index index;
    kiln_txn *txn;
    kiln_db *db;

    sample_make(&sample, test_seed());
    db = engine_open(sample.disk, KILN_MANUAL_TASKS);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "new", KILN_INT, &part.field));
    OK(kiln_index_define(txn, &options, &index));
    OK(kiln_container_count(txn, 1, &before));
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    page_wipe(sample.disk, root_of(sample.disk, "blobs")); /* behind a loss records are sifted */
    rescue(sample.disk);
    CHECK(rescued.kinds == 1u << KILN_LOSS_KEYS);
    REQUIRE_OK(new_try_open(sample.disk, KILN_MANUAL_TASKS, &db));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_container_count(txn, 1, &after));
    CHECK_EQ(after, before);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    sample_end(&sample);
}

static void
value_commit(kiln_db *db, const char *key, size_t size, bool appends)
{
    static const uint8_t zeros[20000];
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll = engine_coll(txn, "c");

    OK(appends ? kiln_value_append(txn, coll, key, 1, &(kiln_slice){zeros, size}, NULL)
               : kiln_put(txn, coll, key, 1, zeros, size, 0));
    OK(kiln_txn_commit(txn));
}

/* The pages that a recovery makes may be older by their births than commits that they have. */
static void
an_append_that_is_repeated_without_a_header_is_no_break(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    struct listing wanted;

    value_commit(db, "a", 20000, false);
    db_births_raise(db, UINT64_C(1) << 30); /* as the opens behind some crashes do */
    value_commit(db, "a", 3, true);
    value_commit(db, "a", 5, false);
    db_abandon(db);
    db = engine_open(disk, 0);
    OK(kiln_checkpoint(db));
    value_commit(db, "b", 7, false);
    REQUIRE_OK(listing_read(db, &wanted));
    db_abandon(db);
    wipe(disk, 0, HEADER_REGION_BYTES);
    rescue(disk);
    CHECK((rescued.kinds & 1u << KILN_LOSS_COMMITS) == 0);
    CHECK(listing_equals(&wanted, &rescued.listing));
    listing_release(&wanted);
    listing_release(&rescued.listing);
    simdisk_free(disk);
}

/* ---- how it fails ---------------------------------------------------------------------------- */

static void
bad_input_is_refused(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_rescue_result unset = {0};
    kiln_db *db;

    CHECK_STATUS(rescued_try(disk, &rescued), FTK_NOTFOUND);
    db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);
    CHECK_STATUS(rescued_try(disk, &rescued), FTK_INUSE);
    STATUS(kiln_copy(db, "", NULL), KILN_INVALID);
    STATUS(
        kiln_copy(db, "/new", &(kiln_copy_options){sizeof(kiln_copy_options), .page_bytes = 5000}),
        KILN_INVALID);
    OK(kiln_close(db));
    CHECK_OK(rescued_try(disk, &rescued));
    CHECK_STATUS(rescued_try(disk, &rescued), FTK_EXISTS);
    wipe(disk, 0, HEADER_REGION_BYTES + 2 * PAGE_BYTES_DEFAULT);
    CHECK_STATUS(rescued_try(disk, &rescued), FTK_FOREIGN);
    STATUS(kiln_rescue("a", "b", NULL, &unset), KILN_INVALID);
    STATUS(kiln_rescue(NULL, "b", NULL, NULL), KILN_INVALID);
    simdisk_free(disk);
}

/* There is no new database, and the next rescue makes it; or it has everything. */
static void
check_all_or_nothing(const struct sample *sample, struct simdisk *disk)
{
    kiln_db *db;
    ftk_status rc = new_try_open(disk, KILN_OPEN_READONLY, &db);

    if (rc == FTK_OK) {
        OK(kiln_close(db));
        listing_release(&rescued.listing);
        new_read(disk, &rescued.listing);
    } else {
        CHECK_STATUS(rc, FTK_NOTFOUND);
        rescue(disk);
    }
    CHECK(listing_equals(&sample->states[sample->commits], &rescued.listing));
}

static void
a_refusal_at_any_moment_leaves_all_or_nothing(void)
{
    static const enum ftk_fault kinds[] = {FTK_FAULT_ALLOC, FTK_FAULT_WRITE, FTK_FAULT_SYNC,
                                           FTK_FAULT_DESCRIPTOR};
    struct sample sample = {.page_bytes = 4096};
    struct ftk_random random = test_random();

    sample_make(&sample, test_seed());
    wipe(sample.disk, 0, HEADER_REGION_BYTES); /* so that all stages have work */
    for (size_t k = 0; k < sizeof(kinds) / sizeof(kinds[0]); k++) {
        for (uint64_t nth = 1, hits = 1; hits > 0; nth += test_step(&random, k == 0 ? 6 : 1)) {
            struct simdisk *disk = simdisk_clone(sample.disk, nth);
            struct ftk_identity made;
            ftk_fault_arm(kinds[k], nth, 1);
            ftk_status rc = rescued_try(disk, &rescued);
            hits = ftk_fault_hits(kinds[k]);
            ftk_fault_disarm();
            CHECK_MSG((rc == FTK_OK) ==
                          (simdisk_disk(disk)->ops->identify(simdisk_disk(disk), NULL,
                                                             "/new/data.kdb", &made) == FTK_OK),
                      "fault %llu of kind %d", (unsigned long long)nth, (int)kinds[k]);
            check_all_or_nothing(&sample, disk);
            simdisk_free(disk);
        }
    }
    sample_end(&sample);
}

struct crashes {
    struct simdisk *states[256];
    size_t count;
};

static void
crash_note(void *context, struct simdisk *disk, uint64_t step)
{
    struct crashes *crashes = context;

    if (crashes->count < 256)
        crashes->states[crashes->count++] = simdisk_clone(disk, step);
}

static void
a_crash_at_any_moment_leaves_all_or_nothing(void)
{
    struct sample sample = {.page_bytes = 4096};
    struct crashes crashes = {.count = 0};

    sample_make(&sample, test_seed());
    simdisk_hook(sample.disk, crash_note, &crashes);
    REQUIRE_OK(rescued_try(sample.disk, &rescued));
    simdisk_hook(sample.disk, NULL, NULL);
    CHECK(crashes.count > 20 && crashes.count < 256);
    for (size_t i = 0; i < crashes.count; i++) {
        simdisk_crash(crashes.states[i], test_seed() + i);
        check_all_or_nothing(&sample, crashes.states[i]);
        simdisk_free(crashes.states[i]);
    }
    sample_end(&sample);
}

/* Whatever the power cut leaves, a rescue has what an open has, and tells of no loss but a record
 * that was cut short. */
static void
a_crash_in_the_first_checkpoints_has_lost_no_header(void)
{
    struct sample sample = {.page_bytes = 4096, .disk = simdisk_new(NULL), .random = test_random()};
    kiln_db *db = engine_open(sample.disk, KILN_CREATE | KILN_NO_WARM);
    struct crashes crashes = {.count = 0};
    struct listing opened;

    for (int round = 0; round < 2; round++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        sample_change_pairs(&sample, txn, 60);
        OK(kiln_txn_commit(txn));
        simdisk_hook(sample.disk, crash_note, &crashes);
        OK(kiln_checkpoint(db));
        simdisk_hook(sample.disk, NULL, NULL);
    }
    engine_end(sample.disk, db);
    for (size_t i = 0; i < crashes.count; i++) {
        for (unsigned policy = 0; policy < SIMDISK_POLICIES; policy++) {
            struct simdisk *disk = simdisk_clone(crashes.states[i], policy);
            simdisk_crash_as(disk, policy, test_seed() + i);
            file_cut(disk, DATA_PATH, 1 << 20);
            rescue(disk);
            CHECK_MSG((rescued.kinds & ~(1u << KILN_LOSS_NONE | 1u << KILN_LOSS_COMMITS)) == 0,
                      "step %zu, policy %u: %s", i, policy, rescued.told[0].text);
            db = engine_open(disk, KILN_OPEN_READONLY);
            REQUIRE_OK(listing_read(db, &opened));
            CHECK_MSG(listing_equals(&opened, &rescued.listing), "step %zu, policy %u", i, policy);
            listing_release(&opened);
            OK(kiln_close(db));
            simdisk_free(disk);
        }
        simdisk_free(crashes.states[i]);
    }
    listing_release(&rescued.listing);
}

static void
named_note(void *context, struct simdisk *disk, uint64_t step)
{
    struct simdisk **named = context;
    uint64_t size;

    if (*named == NULL && simdisk_size(disk, DATA_PATH, &size))
        *named = simdisk_clone(disk, step);
}

/* The log of a new copy is there from its beginning, too, and has nothing of what was copied. */
static void
a_copy_whose_first_slot_is_wiped_is_not_taken_for_empty(void)
{
    struct simdisk *disk = simdisk_new(NULL), *named = NULL;
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(KILN_CREATE);
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE_OK(db_open("/original", &options, &environment, &db));
    txn = engine_begin(db, KILN_WRITE);
    engine_put(txn, engine_coll(txn, "kept"), "key", "value");
    OK(kiln_txn_commit(txn));
    simdisk_hook(disk, named_note, &named);
    OK(kiln_copy(db, "/db", NULL));
    OK(kiln_close(db));
    for (unsigned i = 0; i < HEADER_COPIES; i++)
        wipe(named, header_block_offset(0, i), HEADER_BLOCK_BYTES);
    CHECK_OK(rescued_try(named, &rescued));
    CHECK_EQ(rescued.result.keys, 1);
    simdisk_free(named);
    simdisk_free(disk);
}

/* A close writes two checkpoints of the same pages, and the second releases the first one's log. */
static void
commits_after_a_close_survive_the_loss_of_either_header_slot(void)
{
    for (unsigned round = 0; round < 6; round++) {
        struct simdisk *disk = simdisk_new(NULL);
        unsigned slots = 1 + round % 3, sessions = 1 + round / 3;

        for (uint64_t session = 0; session < sessions; session++) {
            kiln_db *db = engine_open(disk, KILN_CREATE);
            kiln_txn *txn = engine_begin(db, KILN_WRITE);
            OK(engine_series(txn, engine_coll(txn, "c"), 100 * session, 100 * session + 100, 200));
            OK(kiln_txn_commit(txn));
            if (session == 0)
                OK(kiln_close(db));
            else
                db_abandon(db);
        }
        for (unsigned block = 0; block < HEADER_SLOTS * HEADER_COPIES; block++)
            if (slots >> block % 2 & 1)
                wipe(disk, header_block_offset(block % 2, block / 2), HEADER_BLOCK_BYTES);
        rescue(disk);
        CHECK_EQ(rescued.listing.count, 100 * sessions);
        CHECK_EQ(rescued.kinds >> KILN_LOSS_COMMITS & 1, 0);
        listing_release(&rescued.listing);
        simdisk_free(disk);
    }
}

TEST_MAIN("engine_rescue", TEST(a_copy_has_everything_in_pages_of_any_size),
          TEST(a_huge_value_and_the_applied_index_are_copied_and_rescued),
          TEST(a_database_in_memory_is_copied_to_files),
          TEST(a_lost_leaf_is_told_with_its_range_and_its_number_of_keys),
          TEST(leaves_under_a_lost_root_come_back_and_no_old_ones),
          TEST(without_any_header_everything_comes_back), TEST(an_older_catalog_gives_the_names),
          TEST(a_database_without_a_second_checkpoint_has_lost_no_header),
          TEST(a_crash_in_the_first_checkpoints_has_lost_no_header),
          TEST(a_copy_whose_first_slot_is_wiped_is_not_taken_for_empty),
          TEST(commits_after_a_close_survive_the_loss_of_either_header_slot),
          TEST(records_outlive_their_dictionary),
          TEST(what_a_lost_record_is_known_to_have_had_is_not_given_again),
          TEST(a_break_of_the_log_is_told_with_the_commits_behind_it),
          TEST(a_build_that_was_under_way_begins_anew),
          TEST(records_need_not_have_what_an_unfinished_index_requires),
          TEST(an_append_that_is_repeated_without_a_header_is_no_break), TEST(bad_input_is_refused),
          TEST(a_refusal_at_any_moment_leaves_all_or_nothing),
          TEST(a_crash_at_any_moment_leaves_all_or_nothing))
