/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_streams_crash.c -- streams against a model, with a power cut at every step.
 *
 * A life writes random changes to a few streams, across many segments, on a disk that fills up and
 * fails now and then.  After each step of the disk a copy of it loses power and is opened: it must
 * hold the model after some number of the changes under way, and all that were acknowledged.  Some
 * of these recoveries are cut at each of their own steps.  From time to time the life itself ends
 * (closed, killed, or without power) and goes on from what it finds.
 */
#include <errno.h>
#include <inttypes.h>

#include "tests/unit/rfl/streams_testing.h"

enum { STREAMS = 4, ENTRIES_MAX = 48, BATCH_MAX = 6, WRITES = 120, DEPTH_MAX = 2 };

static const uint32_t stream_numbers[STREAMS] = {0, 1, 5, RFL_STREAMS_MAX - 1};

struct model_stream {
    uint64_t first, last;
    struct ftk_span state;
    struct rfl_entry entries[ENTRIES_MAX]; /* by index, in a circle */
};

struct model {
    struct model_stream streams[STREAMS];
};

struct life {
    struct ftk_random random;
    struct simdisk *disk;
    struct rfl_streams *streams;
    /* The disk must hold one of these: before the write under way, and after each change of it. */
    struct model models[BATCH_MAX + 1];
    size_t model_low, model_high;
    uint64_t position; /* the highest that was told */
    uint64_t term;     /* no two entries have the same, but for runs of appends */
    bool large;        /* segments fill quickly */
    bool faults;
    bool ending; /* the disk has just lost its power or its process */
    unsigned depth;
};

static struct {
    uint64_t cuts, cuts_in_recovery, policies[SIMDISK_POLICIES];
    uint64_t between, full, failed, moved;
} seen;

static void
model_apply(struct model_stream *stream, const struct rfl_change *change)
{
    if (change->kind == RFL_APPEND) {
        stream->last = change->entry.index;
        stream->entries[stream->last % ENTRIES_MAX] = change->entry;
        return;
    }
    stream->first = change->first;
    stream->state = change->state;
    if (change->kind == RFL_RESET)
        stream->last = change->first - 1;
}

static size_t
size_draw(struct life *life, size_t most)
{
    uint64_t draw = ftk_random_below(&life->random, life->large ? 3 : 12);

    if (draw == 0)
        return ftk_random_below(&life->random, most + 1);
    return ftk_random_below(&life->random, draw == 1 ? 9000 : 200);
}

static struct rfl_change
change_draw(struct life *life, const struct model_stream *stream, uint32_t number)
{
    struct ftk_random *random = &life->random;
    uint64_t count = stream->last + 1 - stream->first, draw = ftk_random_below(random, 100);
    struct ftk_span state = pattern(ftk_random_next(random), size_draw(life, RFL_STATE_MAX));
    uint64_t within = stream->first + ftk_random_below(random, count + 1);

    if (draw < 4)
        return reset_of(number, 1 + ftk_random_below(random, stream->last + 20), state);
    if (draw < 14 || count == ENTRIES_MAX)
        return state_of(number, within, state);
    if (draw < 26)
        return state_of(number, stream->last + 1 - (count > 0 && draw % 2), state);
    if (draw < 36)
        return append_of(number, within, ++life->term, size_draw(life, RFL_ENTRY_MAX));
    life->term += draw < 44;
    return append_of(number, stream->last + 1, life->term, size_draw(life, RFL_ENTRY_MAX));
}

/* ---- what a log holds ---- */

static bool
stream_is(struct rfl_streams *streams, uint32_t number, const struct model_stream *wanted)
{
    struct rfl_stream_info info = rfl_stream_info(streams, number);
    bool same = info.first == wanted->first && info.last == wanted->last &&
                span_is(info.state, wanted->state);

    for (uint64_t index = info.first; same && index <= info.last; index++) {
        struct rfl_entry got = rfl_stream_describe(streams, number, index);
        const struct rfl_entry *entry = &wanted->entries[index % ENTRIES_MAX];

        same = got.term == entry->term && got.type == entry->type &&
               got.bytes.size == entry->bytes.size;
    }
    return same;
}

struct reading {
    const struct model_stream *wanted;
    uint64_t next;
};

static ftk_status
entry_compare(void *context, const struct rfl_entry *entry)
{
    struct reading *reading = context;
    const struct rfl_entry *wanted = &reading->wanted->entries[reading->next % ENTRIES_MAX];

    if (entry->index != reading->next++ || entry->term != wanted->term ||
        entry->type != wanted->type || !span_is(entry->bytes, wanted->bytes))
        return FTK_FAIL(FTK_INVALID, "entry %" PRIu64 " is not the model's", entry->index);
    return FTK_OK;
}

static bool
streams_are(struct rfl_streams *streams, const struct model *model)
{
    for (unsigned i = 0; i < STREAMS; i++)
        if (!stream_is(streams, stream_numbers[i], &model->streams[i]))
            return false;
    for (unsigned i = 0; i < STREAMS; i++) {
        const struct model_stream *wanted = &model->streams[i];
        struct reading reading = {wanted, wanted->first};

        REQUIRE_OK(rfl_stream_read(streams, stream_numbers[i], wanted->first, wanted->last,
                                   entry_compare, &reading));
        REQUIRE_EQ(reading.next, wanted->last + 1);
    }
    return true;
}

/* The number of the model that the log holds. */
static size_t
model_find(const struct life *life, struct rfl_streams *streams)
{
    size_t found = life->model_low;

    while (found <= life->model_high && !streams_are(streams, &life->models[found]))
        found++;
    REQUIRE_MSG(found <= life->model_high, "the log holds none of the models %zu to %zu",
                life->model_low, life->model_high);
    REQUIRE(rfl_streams_stats(streams).position >= life->position);
    seen.between += found > life->model_low && found < life->model_high;
    return found;
}

/* ---- power cuts of copies ---- */

static void
cut_at_step(void *context, struct simdisk *disk, uint64_t step)
{
    struct life *life = context;
    uint64_t seed = ftk_random_next(&life->random);
    enum simdisk_policy policy = seed % SIMDISK_POLICIES;
    struct rfl_streams *streams;
    struct simdisk *copy;
    size_t found;

    (void)step;
    if (life->ending)
        return;
    copy = simdisk_clone(disk, seed);
    simdisk_crash_as(copy, policy, seed);
    seen.policies[policy]++;
    seen.cuts++;
    seen.cuts_in_recovery += life->depth > 0;
    if (++life->depth < DEPTH_MAX && ftk_random_below(&life->random, 12) == 0)
        simdisk_hook(copy, cut_at_step, life);
    REQUIRE_OK(streams_open_on(copy, &streams));
    simdisk_hook(copy, NULL, NULL);
    life->depth--;
    found = model_find(life, streams);
    if (ftk_random_below(&life->random, 8) == 0) { /* what an open shows is durable */
        uint64_t position = rfl_streams_stats(streams).position;

        simdisk_crash_as(copy, SIMDISK_NONE, seed);
        (void)rfl_streams_close(streams);
        REQUIRE_OK(streams_open_on(copy, &streams));
        REQUIRE(streams_are(streams, &life->models[found]));
        REQUIRE(rfl_streams_stats(streams).position >= position);
    }
    REQUIRE_OK(rfl_streams_close(streams));
    simdisk_free(copy);
}

/* ---- a life ---- */

static void
model_settle(struct life *life, size_t number)
{
    uint64_t position = rfl_streams_stats(life->streams).position;

    if (number > 0)
        life->models[0] = life->models[number];
    life->model_low = 0;
    life->model_high = 0;
    REQUIRE(position >= life->position);
    life->position = position;
}

static void
fault_arm(struct life *life, uint64_t one_in)
{
    static const unsigned ops[] = {SIMDISK_SYNC, SIMDISK_SYNC, SIMDISK_WRITE, SIMDISK_SYNC_DIR,
                                   SIMDISK_NAMES | SIMDISK_ALLOCATE | SIMDISK_OPEN};

    if (life->faults && ftk_random_below(&life->random, one_in) == 0)
        simdisk_fail(life->disk, ops[ftk_random_below(&life->random, 5)],
                     1 + ftk_random_below(&life->random, 4), 1, EIO);
}

static void
life_open(struct life *life)
{
    for (;;) {
        uint64_t failed = simdisk_failed(life->disk);
        ftk_status rc;

        fault_arm(life, 2);
        rc = streams_open_on(life->disk, &life->streams);
        simdisk_fail_clear(life->disk);
        if (rc == FTK_OK)
            break;
        REQUIRE_STATUS(rc, simdisk_failed(life->disk) > failed ? FTK_IO : FTK_OK);
    }
    model_settle(life, model_find(life, life->streams));
}

static void
life_restart(struct life *life)
{
    uint64_t seed = ftk_random_next(&life->random), how = ftk_random_below(&life->random, 3);

    if (how == 1)
        simdisk_kill(life->disk, seed);
    else if (how == 2)
        simdisk_crash(life->disk, seed);
    life->ending = how != 0;
    (void)rfl_streams_close(life->streams);
    life->ending = false;
    life_open(life);
}

/* Of the four streams two are busy, one is slow, and one is idle for segments on end. */
static size_t
batch_draw(struct life *life, struct rfl_change *changes)
{
    size_t count = 1 + ftk_random_below(&life->random, BATCH_MAX);

    for (size_t i = 0; i < count; i++) {
        uint64_t draw = ftk_random_below(&life->random, 100);
        unsigned which = draw < 2 ? 3 : draw < 20 ? 2 : draw % 2;
        struct model_stream *stream = &life->models[i + 1].streams[which];

        life->models[i + 1] = life->models[i];
        changes[i] = change_draw(life, stream, stream_numbers[which]);
        if (which == 3 && changes[i].kind == RFL_APPEND)
            changes[i] = state_of(stream_numbers[which], stream->first, pattern(life->term, 100));
        model_apply(stream, &changes[i]);
    }
    return count;
}

static void
life_write(struct life *life)
{
    struct rfl_change changes[BATCH_MAX];
    size_t count = batch_draw(life, changes), done;
    uint64_t failed = simdisk_failed(life->disk);
    ftk_status rc;

    life->model_high = count;
    fault_arm(life, 5);
    rc = rfl_streams_write(life->streams, changes, count, &done);
    simdisk_fail_clear(life->disk);
    REQUIRE(done <= count && streams_are(life->streams, &life->models[done]));
    if (rc == FTK_OK || rc == FTK_NOSPACE) {
        REQUIRE((rc == FTK_OK) == (done == count));
        REQUIRE(done == 0 || rfl_streams_stats(life->streams).position > life->position);
        seen.full += rc == FTK_NOSPACE;
        model_settle(life, done);
        cut_at_step(life, life->disk, 0);
        return;
    }
    REQUIRE(simdisk_failed(life->disk) > failed && rc == FTK_IO);
    REQUIRE_STATUS(rfl_streams_write(life->streams, changes, 1, &count), FTK_FAILED);
    seen.failed++;
    life->model_low = done;
    life->position = rfl_streams_stats(life->streams).position;
    life_restart(life);
}

static void
life_run(uint64_t seed, bool faults, bool fills)
{
    static struct life life;
    uint64_t size;

    life = (struct life){.faults = faults};
    ftk_random_seed(&life.random, seed);
    for (unsigned i = 0; i < STREAMS; i++)
        life.models[0].streams[i].first = 1;
    life.disk = simdisk_new(&(struct simdisk_options){.seed = seed});
    simdisk_hook(life.disk, cut_at_step, &life);
    life_open(&life);
    for (unsigned i = 0; i < WRITES; i++) {
        life.large = i % 40 < 30;
        if (fills && i % 10 == 0)
            simdisk_capacity(life.disk, ftk_random_below(&life.random, 4) == 0
                                            ? 0
                                            : simdisk_used(life.disk) +
                                                  ftk_random_below(&life.random, 3u << 20));
        life_write(&life);
        if (ftk_random_below(&life.random, 25) == 0)
            life_restart(&life);
    }
    seen.moved += !simdisk_size(life.disk, STREAMS_DIR "/0000000000000002.rfl", &size);
    (void)rfl_streams_close(life.streams);
    simdisk_free(life.disk);
}

static void
entropy_fill(void *context, void *memory, size_t size)
{
    for (size_t i = 0; i < size; i++)
        ((uint8_t *)memory)[i] = (uint8_t)ftk_random_next(context);
}

static void
lives_run(bool faults, bool fills)
{
    static struct ftk_random random;

    random = test_random();
    memset(&seen, 0, sizeof(seen));
    ftk_random_system_use(entropy_fill, &random);
    /* A run goes on until it has met what it is for. */
    for (uint64_t round = 0;
         round < test_rounds(2) ||
         (round < 100 && (seen.moved == 0 || seen.cuts_in_recovery == 0 ||
                          (fills && seen.full == 0) || (faults && seen.failed == 0)));
         round++)
        life_run(ftk_random_next(&random), faults, fills);
    ftk_random_system_use(NULL, NULL);
    printf("%" PRIu64 " cuts, %" PRIu64 " in recoveries, %" PRIu64 " within a write; %" PRIu64
           " times full, %" PRIu64 " failed ",
           seen.cuts, seen.cuts_in_recovery, seen.between, seen.full, seen.failed);
    for (unsigned policy = 0; policy < SIMDISK_POLICIES; policy++)
        CHECK(seen.policies[policy] > 0);
    CHECK(seen.cuts_in_recovery > 0 && seen.between > 0 && seen.moved > 0);
    CHECK((seen.failed > 0) == faults && (seen.full > 0) == fills);
}

static void
every_cut_leaves_the_model(void)
{
    lives_run(false, false);
}

static void
so_it_does_on_a_disk_that_fills_up(void)
{
    lives_run(false, true);
}

static void
so_it_does_after_writes_and_syncs_that_fail(void)
{
    lives_run(true, false);
}

static void
so_it_does_with_both(void)
{
    lives_run(true, true);
}

/* Each call of a creation fails in turn; the next open goes on, and the power fails everywhere. */
static void
creation_goes_on_after_any_failure(void)
{
    static struct life life;
    bool met = true;

    life = (struct life){.random = test_random()};
    for (uint64_t nth = 1; met; nth++) {
        ftk_status rc;

        life.position = 0;
        for (unsigned i = 0; i < STREAMS; i++)
            life.models[0].streams[i] = (struct model_stream){.first = 1};
        life.disk = simdisk_new(&(struct simdisk_options){.seed = ftk_random_next(&life.random)});
        simdisk_fail(life.disk, SIMDISK_ANY, nth, 1, nth % 2 ? EIO : ENOSPC);
        rc = streams_open_on(life.disk, &life.streams);
        met = simdisk_failed(life.disk) > 0;
        CHECK(rc == FTK_OK || (met && (rc == FTK_IO || rc == FTK_NOSPACE)));
        simdisk_fail_clear(life.disk);
        (void)rfl_streams_close(life.streams);
        simdisk_hook(life.disk, cut_at_step, &life);
        life_open(&life);
        life_write(&life);
        REQUIRE_OK(rfl_streams_close(life.streams));
        simdisk_free(life.disk);
    }
}

TEST_MAIN("streams_crash", TEST(every_cut_leaves_the_model),
          TEST(so_it_does_on_a_disk_that_fills_up),
          TEST(so_it_does_after_writes_and_syncs_that_fail), TEST(so_it_does_with_both),
          TEST(creation_goes_on_after_any_failure))
