/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/space/space_grow.c -- the file grows before it is full.
 *
 * fallocate waits until all direct writes to the file are over: behind a checkpoint, tens of
 * milliseconds.  So a thread does it while the writer still has pages.
 *
 * 1. One growth at a time, since one that fails cuts the file to the length that it found: the
 *    thread's is `asked`, and who wants to grow the file himself waits for its end first.  Until he
 *    has taken note of his own, nobody who takes pages meanwhile asks the thread.
 * 2. What the thread has added counts only for the statistics before the writer takes it over, at
 *    the moment at which he would have grown the file himself.
 * 3. A growth ahead that fails is no shortage, and is not tried again before the writer has grown
 *    the file.
 * 4. A compaction cuts the file beside the writer.  Each growth first *claims* the length that it
 *    wants, and waits for a cut to less than that which is under way; no later cut takes what is
 *    claimed.  Both happen under the mutex, so one of the two sees the other.
 */
#include "engine/space/space_internal.h"

enum {
    GROW_BYTES_MIN = 256 << 10,  /* also on a nearly full disk; steps are multiples of it */
    AHEAD_BYTES_FROM = 16 << 20, /* a smaller file is not worth a thread */
    FAST_BYTES_FROM = 128 << 20, /* a file with so much data */
    FAST_STEP_MAX = 512 << 20,   /* has its step doubled, up to this */
    FAST_PART = 2,               /* and to this part of the data, */
    FAST_NS = 500000000,         /* when it has used up the last one in this time */
    VERSIONS = 3,                /* of a page: durable, in the running checkpoint, and newest */
};

/* So much is added to a file of so many bytes.  Up to two such steps are unused. */
static uint64_t
grow_step(uint64_t bytes)
{
    static const struct {
        uint32_t from, part, most;
    } rules[] = {{2 << 20, 1, 4 << 20}, {128 << 20, 32, 16 << 20}, {1 << 30, 64, 1 << 30}};
    uint64_t step = GROW_BYTES_MIN;

    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (bytes >= rules[i].from)
            step = bytes / rules[i].part < rules[i].most ? bytes / rules[i].part : rules[i].most;
    return step - step % GROW_BYTES_MIN;
}

/* Updates stop growing the file at VERSIONS times the live pages.  A longer file has the pages of
 * an open transaction or of old snapshots, which may continue to grow. */
static uint64_t
data_bytes(const struct space *space)
{
    const uint64_t least = space->pages_end / VERSIONS;

    return (space->pages_live > least ? space->pages_live : least) << space->page_shift;
}

/* The thread's step has to last until its next one is made, behind a checkpoint's writes and sync.
 * The mutex is held. */
static void
step_choose(struct space_grower *grower, uint64_t bytes, uint64_t data)
{
    uint64_t now_ns = ftk_clock_ns(), fast = 0;

    if (data >= FAST_BYTES_FROM && now_ns - grower->asked_ns < FAST_NS)
        fast = 2 * grower->step < FAST_STEP_MAX ? 2 * grower->step : FAST_STEP_MAX;
    if (fast > data / FAST_PART)
        fast = data / FAST_PART - data / FAST_PART % GROW_BYTES_MIN;
    grower->bytes = bytes;
    grower->step = fast > grow_step(bytes) ? fast : grow_step(bytes);
    grower->asked_ns = now_ns;
}

ftk_status
space__cache_cover(struct space *space, uint64_t pages)
{
    uint64_t group_mask = (UINT64_C(1) << space->group_shift) - 1;

    return cache_grow(space->cache, (pages + group_mask) & ~group_mask);
}

/* Rule 4. */
static ftk_status
file_extend(struct space *space, uint64_t bytes, uint64_t step)
{
    struct space_grower *grower = &space->grower;
    ftk_status rc = space__cache_cover(space, (bytes + step) >> space->page_shift);

    if (rc != FTK_OK || space->read_only) /* a replay in memory writes nothing */
        return rc;
    ftk_mutex_lock(&grower->mutex);
    if (grower->claimed < bytes + step)
        grower->claimed = bytes + step;
    while (grower->cut_to != 0 && grower->cut_to < bytes + step)
        ftk_cond_wait(&grower->changed, &grower->mutex);
    ftk_mutex_unlock(&grower->mutex);
    return ftk_file_allocate(space->file, bytes, step);
}

static uint64_t
grower_run(void *context)
{
    struct space *space = context;
    struct space_grower *grower = &space->grower;
    uint64_t bytes, step;
    ftk_status rc;

    ftk_mutex_lock(&grower->mutex);
    FTK_ASSERT(grower->asked);
    bytes = grower->bytes;
    step = grower->step;
    ftk_mutex_unlock(&grower->mutex);
    rc = file_extend(space, bytes, step);
    ftk_mutex_lock(&grower->mutex);
    grower->added = rc == FTK_OK ? step : 0;
    grower->asked = false;
    ftk_cond_broadcast(&grower->changed);
    ftk_mutex_unlock(&grower->mutex);
    return 0;
}

void
space_grow_ahead(struct space *space)
{
    ftk_job_resume(&space->grower.job);
    space->grower.enabled = true;
    space->grower.tried = false;
}

void
space__grow_soon(struct space *space)
{
    struct space_grower *grower = &space->grower;
    uint64_t bytes = space->pages_file << space->page_shift;
    uint64_t step = grow_step(bytes), lead = grower->step > step ? grower->step : step;

    if (!grower->enabled || grower->tried ||
        space__end_room(space) > (lead >> space->page_shift) + SPACE__RESERVE_PAGES)
        return;
    if (bytes < AHEAD_BYTES_FROM)
        return;
    ftk_mutex_lock(&grower->mutex);
    if (!grower->by_writer) {
        FTK_ASSERT(!grower->asked && grower->added == 0); /* rule 2: taken over since */
        step_choose(grower, bytes, data_bytes(space));
        grower->asked = ftk_job_wake(&grower->job);
        grower->tried = true;
    }
    ftk_mutex_unlock(&grower->mutex);
}

/* The writer grows the file: what the thread has added, or is adding. */
static uint64_t
added_take(struct space_grower *grower)
{
    uint64_t added;

    ftk_mutex_lock(&grower->mutex);
    FTK_ASSERT(!grower->by_writer); /* rule 1: who has the writer's turn */
    grower->by_writer = true;
    while (grower->asked)
        ftk_cond_wait(&grower->changed, &grower->mutex);
    added = grower->added;
    grower->added = 0;
    ftk_mutex_unlock(&grower->mutex);
    return added;
}

static ftk_status
allocate(struct space *space, uint64_t *bytes_out)
{
    uint64_t bytes = space->pages_file << space->page_shift;
    uint64_t step = grow_step(bytes);
    ftk_status rc = FTK_OK;

    for (;;) {
        rc = file_extend(space, bytes, step);
        if (rc != FTK_NOSPACE || step <= GROW_BYTES_MIN)
            break;
        step = step / 2 < GROW_BYTES_MIN ? GROW_BYTES_MIN : step / 2 - step / 2 % PAGE_BYTES_MAX;
    }
    *bytes_out = rc == FTK_OK ? step : 0;
    return rc;
}

ftk_status
space_grow(struct space *space, uint64_t *bytes_out)
{
    ftk_status rc = FTK_OK;
    uint64_t since_ns;

    since_ns = ftk_clock_ns();
    *bytes_out = added_take(&space->grower);
    if (*bytes_out == 0)
        rc = allocate(space, bytes_out);
    if (rc == FTK_NOSPACE)
        atomic_store(&space->refused, true);
    ftk_stall_end(cache_stalls(space->cache), FTK_STALL_GROWTH, since_ns);
    return rc;
}

bool
space_refusal_take(struct space *space)
{
    return atomic_load(&space->refused) && atomic_exchange(&space->refused, false);
}

void
space_grown(struct space *space, uint64_t bytes)
{
    FTK_ASSERT(space->pages_end <= space->pages_file);
    space->pages_file += bytes >> space->page_shift;
    space->grow_failed = bytes == 0;
    space_fullness_publish(space);
    space->grower.tried = false;
    ftk_mutex_lock(&space->grower.mutex);
    space->grower.by_writer = false;
    ftk_mutex_unlock(&space->grower.mutex);
}

void
space__grower_wait(struct space *space)
{
    bool failed = space->grow_failed;

    space_grown(space, added_take(&space->grower));
    space->grow_failed = failed;
}

uint64_t
space__grower_added(struct space *space)
{
    uint64_t added;

    ftk_mutex_lock(&space->grower.mutex);
    added = space->grower.added;
    ftk_mutex_unlock(&space->grower.mutex);
    return added;
}

void
space__grower_init(struct space *space)
{
    ftk_mutex_init(&space->grower.mutex);
    ftk_cond_init(&space->grower.changed);
    if (!space->read_only)
        (void)ftk_job_open(&space->grower.job, "kiln-grower", FTK_JOB_OPTIONAL, grower_run, space);
}

void
space_grower_end(struct space *space)
{
    struct space_grower *grower = &space->grower;

    ftk_job_stop(&grower->job);
    ftk_mutex_lock(&grower->mutex); /* space_stats may run during a suspension */
    grower->enabled = grower->asked = false;
    space->pages_file += grower->added >> space->page_shift; /* it is there, and is to be cut off */
    grower->added = 0;
    ftk_mutex_unlock(&grower->mutex);
}

void
space__grower_release(struct space *space)
{
    ftk_job_close(&space->grower.job);
    ftk_cond_release(&space->grower.changed);
    ftk_mutex_release(&space->grower.mutex);
}
