/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/checkpointer.c -- when to checkpoint, one checkpoint, and the smooth throttle.
 *
 * 1. One checkpoint at a time; its steps run without the mutex.
 * 2. A run is served by a checkpoint that began after it was asked for: tickets.  `asked` counts
 *    up; a checkpoint notes `asked` before `begin` and puts it into `served` at its end.
 * 3. The first error of a step is final: no checkpoint begins after it, throttle and run return it.
 *    A shortage of memory passes, and so does any error of `begin` but FTK_FAILED, for nothing was
 *    written: who asked for that checkpoint gets the error, and whatever it was wanted for, it is
 *    tried again when one is asked for, or after RETRY_NS; until then nothing else starts one.
 * 4. The mutex is taken under the pool's mutex (the pressure hook); nothing that takes the pool's
 *    mutex is called under it.
 *
 * The throttle.  Let hard be the dirty bytes that must not be exceeded (7/8 of what pages may use),
 * soft a mark between the one that starts a checkpoint and hard, and x = (dirty - soft) / (hard -
 * soft).  Writers may dirty (1 - x) / x bytes per byte cleaned: any number at x = 0, as many as are
 * cleaned at x = 1/2, none at x = 1.  So a call owes
 *
 *     net bytes dirtied since the last call x  x / (1 - x)  /  cleaning rate
 *
 * of sleep.  What is owed is slept in pieces of at least DEBT_NS, since shorter sleeps are not
 * exact.  The level settles where the writers are as fast as the device; as long as the device
 * keeps up, dirty stays below soft and no one sleeps.
 */
#include "cache/checkpointer.h"

#include <string.h>

#include "cache/cache_internal.h"
#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/interrupt.h"
#include "ftk/job.h"
#include "ftk/kernel_cache.h"
#include "ftk/mem.h"

#define DEBT_NS 200000u         /* sleeps shorter than this are saved up */
#define SLEEP_NS_MAX 100000000u /* longest sleep of one call: it comes by again */
#define RETRY_NS 100000000u     /* after an error that passes */
#define NEWS_PART 8             /* little is new: changes are shorter than this part of the limit */
#define FREED_PART 4            /* of the mark: a flush that frees less defers no checkpoint */
#define PAID_PART 8             /* of the flushed bytes: so many tree pages are paid for */
#define SHARE_SHIFT 18   /* dirty bytes are shared in units of 256 KiB, so that commits seldom do */
#define X_MAX 0.98       /* the factor is at most 49; beyond that memory itself is the limit */
#define RATE_FIRST 200e6 /* bytes/s, before anything was measured */

struct checkpointer {
    struct cache *cache;
    struct checkpointer_hooks hooks;
    const struct ftk_log *log;
    uint64_t dirty_bytes_max;
    uint64_t interval_ns;
    bool threaded;
    struct ftk_job job; /* open if `threaded` */

    struct ftk_mutex turn;  /* rule 1; taken before the mutex */
    struct ftk_mutex mutex; /* guards what follows, down to stats */
    struct ftk_cond served_more;
    uint64_t asked, served;
    uint64_t succeeded; /* tickets up to this one are served by a checkpoint that succeeded */
    uint64_t retry_ns;  /* the next one then, unless one is asked for before; 0: all went well */
    struct ftk_error passing; /* the last error that passes */
    uint64_t forced; /* tickets up to this one are to be served even when nothing changed */
    bool kicked, closing;
    struct ftk_error error; /* the first; status FTK_OK: none */
    struct checkpointer_stats stats;

    _Atomic uint32_t failed;
    _Atomic uint32_t state;        /* enum checkpointer_state */
    _Atomic uint64_t changed_ns;   /* time of the first change since the last begin; 0: none */
    _Atomic uint64_t trigger;      /* dirty bytes that start the next one */
    _Atomic uint64_t news;         /* see checkpointer_news */
    _Atomic bool rewrites;         /* likewise */
    _Atomic uint64_t flushed;      /* bytes, since the last begin */
    _Atomic uint64_t rate;         /* bytes cleaned per second, smoothed */
    _Atomic uint64_t seen_dirtied; /* net pages dirtied, as of the last throttle */
    _Atomic uint64_t shared;       /* its part of `process.dirty` */
    _Atomic uint64_t debt_ns;
    _Atomic uint64_t throttle_ns, throttles;
};

/* All caches share one limit, so the dirty pages of others bring a checkpoint forward. */
static struct {
    _Atomic int64_t dirty, writers; /* the sum of all `shared`, and how many are not 0 */
} process;

static void
process_forget(void)
{
    atomic_store(&process.dirty, 0);
    atomic_store(&process.writers, 0);
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(process_forget);
}

static void
dirty_share(struct checkpointer *self, uint64_t bytes)
{
    uint64_t now = bytes >> SHARE_SHIFT, before;

    if (!self->threaded || atomic_load_explicit(&self->shared, memory_order_relaxed) == now)
        return;
    before = atomic_exchange(&self->shared, now);
    atomic_fetch_add(&process.dirty, (int64_t)now - (int64_t)before);
    atomic_fetch_add(&process.writers, (now != 0) - (before != 0));
}

/* What the other writers leave of `mark`, but at least an equal part. */
static uint64_t
mark_part(struct checkpointer *self, uint64_t mark)
{
    int64_t writers = atomic_load(&process.writers), own = (int64_t)atomic_load(&self->shared);
    int64_t others = atomic_load(&process.dirty) - own;
    uint64_t least;

    writers += own == 0;
    if (!self->threaded || writers < 2 || others <= 0)
        return mark;
    least = mark / (uint64_t)writers;
    return (uint64_t)others << SHARE_SHIFT < mark - least ? mark - ((uint64_t)others << SHARE_SHIFT)
                                                          : least;
}

static bool
little_is_new(struct checkpointer *self)
{
    const uint64_t news = atomic_load_explicit(&self->news, memory_order_relaxed);

    if (atomic_load_explicit(&self->flushed, memory_order_relaxed) > 0)
        return true; /* what stays dirty after a flush is such pages */
    return news > 0 && news < cache_limit() / NEWS_PART;
}

/*
 * Of dirty pages so many that a checkpoint is due.  Pages in which little has changed, as random
 * updates leave them, are likely to change again: so they stay dirty longer, for each checkpoint
 * writes them all, and makes the writer copy each that it changes after it.
 */
static uint64_t
start_mark(struct checkpointer *self)
{
    uint64_t limit = cache_limit();

    if (self->dirty_bytes_max != 0)
        return self->dirty_bytes_max;
    return mark_part(self, little_is_new(self) ? limit / 4 * 3 : limit / 2);
}

void
checkpointer_news(struct checkpointer *self, uint64_t bytes, bool rewrites)
{
    atomic_store_explicit(&self->news, bytes, memory_order_relaxed);
    atomic_store_explicit(&self->rewrites, rewrites, memory_order_relaxed);
}

static bool
dirty_due(struct checkpointer *self)
{
    uint64_t mark = start_mark(self), trigger = atomic_load(&self->trigger);
    return cache_dirty_bytes(self->cache) >= (trigger > mark ? trigger : mark);
}

static bool
interval_due(struct checkpointer *self, uint64_t now_ns)
{
    uint64_t changed_ns = atomic_load(&self->changed_ns);
    return self->interval_ns != 0 && changed_ns != 0 && now_ns >= changed_ns &&
           now_ns - changed_ns >= self->interval_ns;
}

/* The states that may follow each one: the next step, or the end. */
static const uint8_t moves[] = {
    [CHECKPOINTER_IDLE] = 1u << CHECKPOINTER_WRITING,
    [CHECKPOINTER_WRITING] = 1u << CHECKPOINTER_SYNCING | 1u << CHECKPOINTER_IDLE,
    [CHECKPOINTER_SYNCING] = 1u << CHECKPOINTER_HEADER | 1u << CHECKPOINTER_IDLE,
    [CHECKPOINTER_HEADER] = 1u << CHECKPOINTER_IDLE,
};

/* By the one checkpoint there is. */
static void
state_set(struct checkpointer *self, enum checkpointer_state state)
{
    FTK_ASSERT((moves[atomic_load(&self->state)] >> state & 1) != 0);
    atomic_store(&self->state, (uint32_t)state);
}

/* ---- one checkpoint -------------------------------------------------------------------------- */

/* How fast the device cleans, and when to begin the next time. */
static void
learn(struct checkpointer *self, const struct cache_write_stats *written)
{
    uint64_t mark = start_mark(self), left = cache_dirty_bytes(self->cache);

    dirty_share(self, left);
    if (written->ns > 0 && written->bytes >= 1u << 20) {
        uint64_t old = atomic_load(&self->rate);
        uint64_t now = (uint64_t)((double)written->bytes * 1e9 / (double)written->ns);
        atomic_store(&self->rate, old == 0 ? now : (old + now) / 2);
    }
    /* A pass that found little to write (one long transaction has it all) would find so again. */
    atomic_store(&self->trigger, written->bytes >= mark / 8 ? 0 : left + mark / 8);
}

static ftk_status
steps(struct checkpointer *self, uint64_t limit, struct cache_write_stats *written)
{
    const struct checkpointer_hooks *hooks = &self->hooks;
    ftk_status rc = FTK_OK;

    FTK_TRY(cache_write_dirty(self->cache, limit, written));
    learn(self, written);
    if (hooks->write_more != NULL)
        FTK_TRY(hooks->write_more(hooks->context));
    state_set(self, CHECKPOINTER_SYNCING);
    FTK_TRY(hooks->sync(hooks->context));
    state_set(self, CHECKPOINTER_HEADER);
    FTK_TRY(hooks->header(hooks->context));
out:
    return rc;
}

static void
stats_add(struct checkpointer *self, const struct cache_write_stats *written, uint64_t total_ns)
{
    struct checkpointer_stats *stats = &self->stats;

    stats->checkpoints++;
    stats->bytes += written->bytes;
    stats->write_ns += written->ns;
    stats->total_ns += total_ns;
    stats->last_bytes = written->bytes;
    stats->last_write_ns = written->ns;
    stats->last_total_ns = total_ns;
}

/* Rule 3.  begun: the steps followed.  The mutex is held. */
static void
failed(struct checkpointer *self, ftk_status rc, bool begun)
{
    bool passes = ftk_error_passes(rc) || (!begun && rc != FTK_FAILED);
    struct ftk_error *error = passes ? &self->passing : &self->error;

    FTK_ASSERT(self->error.status == FTK_OK); /* no checkpoint begins after a final error */
    bool again = error->status == rc && strcmp(error->text, ftk_error_last()->text) == 0;
    *error = *ftk_error_last();
    error->status = rc;
    if (passes) {
        self->retry_ns = ftk_clock_ns() + RETRY_NS;
    } else {
        atomic_store(&self->failed, 1);
    }
    if (!again) /* the log need not have it every RETRY_NS */
        ftk_log(self->log, passes ? FTK_LOG_WARNING : FTK_LOG_ERROR, "checkpoint failed: %s: %s",
                ftk_status_text(rc), error->text);
}

/* The mutex is held, but not while the steps run. */
static void
checkpoint(struct checkpointer *self)
{
    const struct checkpointer_hooks *hooks = &self->hooks;
    struct cache_write_stats written = {0};
    uint64_t ticket = self->asked, limit = 0, start_ns = ftk_clock_ns();
    bool forced = self->forced > self->served, due = false;

    FTK_ASSERT(self->error.status == FTK_OK); /* rule 3 */
    FTK_ASSERT(self->served <= ticket && self->forced <= ticket);
    self->kicked = false;
    self->retry_ns = 0;
    ftk_mutex_unlock(&self->mutex);

    atomic_store(&self->changed_ns, 0);
    atomic_store(&self->flushed, 0);
    state_set(self, CHECKPOINTER_WRITING);
    ftk_status rc = hooks->begin(hooks->context, forced, &limit, &due);
    if (rc == FTK_OK && due) {
        rc = steps(self, limit, &written);
        struct ftk_error error = *ftk_error_last();
        if (hooks->end != NULL)
            hooks->end(hooks->context, rc);
        if (hooks->ended != NULL)
            hooks->ended(hooks->context, rc, written.bytes, ftk_clock_ns() - start_ns);
        if (rc != FTK_OK)
            ftk_error_set(&error);
    } else if (rc == FTK_OK) {
        learn(self, &written);
    }
    state_set(self, CHECKPOINTER_IDLE);

    ftk_mutex_lock(&self->mutex);
    if (rc == FTK_OK && due)
        stats_add(self, &written, ftk_clock_ns() - start_ns);
    if (rc == FTK_OK) {
        self->succeeded = ticket;
        self->passing.status = FTK_OK;
    } else {
        failed(self, rc, due);
    }
    FTK_ASSERT(self->served <= ticket); /* one at a time */
    self->served = ticket;
    ftk_cond_broadcast(&self->served_more);
}

/* Only the dirty pages call for a checkpoint, and a flush may do instead.  The mutex is held. */
static bool
flush_is_due(struct checkpointer *self)
{
    if (self->hooks.write_values == NULL || self->dirty_bytes_max != 0)
        return false;
    if (self->asked > self->served || self->kicked || self->retry_ns != 0)
        return false;
    return atomic_load(&self->rewrites) && !interval_due(self, ftk_clock_ns());
}

/* Returns whether the checkpoint is still due.  The mutex is held, except during the writes. */
static bool
flush(struct checkpointer *self)
{
    const uint64_t mark = start_mark(self);
    struct cache_write_stats written = {0};

    ftk_mutex_unlock(&self->mutex);
    state_set(self, CHECKPOINTER_WRITING);
    const ftk_status rc = self->hooks.write_values(self->hooks.context, &written);
    const uint64_t flushed = atomic_fetch_add(&self->flushed, written.bytes) + written.bytes;
    const uint64_t left = cache_dirty_bytes(self->cache);

    if (rc == FTK_OK)
        learn(self, &written);
    state_set(self, CHECKPOINTER_IDLE);
    ftk_mutex_lock(&self->mutex);
    if (rc != FTK_OK) {
        failed(self, rc, true);
        ftk_cond_broadcast(&self->served_more); /* a final error ends every wait */
        return false;
    }
    self->stats.bytes += written.bytes;
    self->stats.write_ns += written.ns;
    self->stats.total_ns += written.ns;
    return written.bytes < mark / FREED_PART || left <= flushed / PAID_PART;
}

/* Do what is due.  The mutex is held. */
static void
serve(struct checkpointer *self)
{
    if (!flush_is_due(self) || flush(self))
        checkpoint(self);
}

static bool
is_due(struct checkpointer *self)
{
    uint64_t now_ns;

    if (self->error.status != FTK_OK)
        return false;
    if (self->asked > self->served)
        return true;
    now_ns = ftk_clock_ns();
    if (self->retry_ns != 0)
        return now_ns >= self->retry_ns;
    return self->kicked || dirty_due(self) || interval_due(self, now_ns);
}

/* When the job looks again by itself; 0: when it is woken. */
static uint64_t
next_look_ns(struct checkpointer *self)
{
    uint64_t changed_ns = atomic_load(&self->changed_ns);

    if (self->error.status != FTK_OK)
        return 0;
    if (self->retry_ns != 0)
        return self->retry_ns;
    return self->interval_ns != 0 && changed_ns != 0 ? changed_ns + self->interval_ns : 0;
}

static uint64_t
job_run(void *context)
{
    struct checkpointer *self = context;
    uint64_t look_ns;

    ftk_mutex_lock(&self->turn);
    ftk_mutex_lock(&self->mutex);
    while (is_due(self) && (!self->closing || self->asked > self->served))
        serve(self);
    look_ns = next_look_ns(self);
    ftk_mutex_unlock(&self->mutex);
    ftk_mutex_unlock(&self->turn);
    return look_ns;
}

/* ---- asking for one -------------------------------------------------------------------------- */

static void
pressed(void *context)
{
    checkpointer_kick(context);
}

void
checkpointer_kick(struct checkpointer *self)
{
    ftk_mutex_lock(&self->mutex);
    if (!self->kicked) {
        self->kicked = true;
        (void)ftk_job_wake(&self->job);
    }
    ftk_mutex_unlock(&self->mutex);
}

/* The mutex is held. */
static ftk_status
final_error(struct checkpointer *self)
{
    if (self->error.status != FTK_OK)
        ftk_error_set(&self->error);
    return self->error.status;
}

static void
run_here(struct checkpointer *self)
{
    ftk_mutex_lock(&self->turn);
    ftk_mutex_lock(&self->mutex);
    if (self->error.status == FTK_OK)
        serve(self);
    if (self->threaded && self->retry_ns != 0)
        ftk_job_wake_at(&self->job, self->retry_ns);
    ftk_mutex_unlock(&self->mutex);
    ftk_mutex_unlock(&self->turn);
}

/* Wait for the checkpoint of this ticket.  The mutex is held, except while `check` runs. */
static ftk_status
await_ticket(struct checkpointer *self, uint64_t ticket, ftk_status (*check)(void *), void *context)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && self->served < ticket && self->error.status == FTK_OK) {
        const uint64_t poll_ns = check != NULL ? ftk_clock_ns() + FTK_INTERRUPT_POLL_NS : 0;

        if (check == NULL) {
            ftk_cond_wait(&self->served_more, &self->mutex);
        } else if (!ftk_cond_wait_until(&self->served_more, &self->mutex, poll_ns)) {
            ftk_mutex_unlock(&self->mutex);
            rc = check(context);
            ftk_mutex_lock(&self->mutex);
        }
    }
    return rc;
}

static ftk_status
run(struct checkpointer *self, bool forced, bool here, ftk_status (*check)(void *), void *context)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&self->mutex);
    uint64_t ticket = ++self->asked;
    if (forced)
        self->forced = ticket;
    if (here || !self->threaded) {
        ftk_mutex_unlock(&self->mutex);
        run_here(self);
        ftk_mutex_lock(&self->mutex);
    } else {
        (void)ftk_job_wake(&self->job);
        rc = await_ticket(self, ticket, check, context);
    }
    if (rc == FTK_OK)
        rc = final_error(self);
    FTK_ASSERT(rc != FTK_OK || self->served >= ticket);
    if (rc == FTK_OK && self->succeeded < ticket) {
        FTK_ASSERT(self->passing.status != FTK_OK); /* else the last one succeeded, and served it */
        ftk_error_set(&self->passing);
        rc = self->passing.status;
    }
    ftk_mutex_unlock(&self->mutex);
    return rc;
}

ftk_status
checkpointer_run(struct checkpointer *self, bool forced)
{
    return run(self, forced, false, NULL, NULL);
}

ftk_status
checkpointer_run_here(struct checkpointer *self, bool forced)
{
    return run(self, forced, true, NULL, NULL);
}

ftk_status
checkpointer_run_polling(struct checkpointer *self, bool forced, ftk_status (*check)(void *context),
                         void *context)
{
    return run(self, forced, false, check, context);
}

bool
checkpointer_is_due(struct checkpointer *self)
{
    ftk_mutex_lock(&self->mutex);
    const bool due = is_due(self);
    ftk_mutex_unlock(&self->mutex);
    return due;
}

void
checkpointer_suspend(struct checkpointer *self)
{
    ftk_job_stop(&self->job);
}

void
checkpointer_resume(struct checkpointer *self)
{
    ftk_job_resume(&self->job);
    ftk_mutex_lock(&self->mutex);
    if (is_due(self))
        (void)ftk_job_wake(&self->job);
    else if (next_look_ns(self) != 0)
        ftk_job_wake_at(&self->job, next_look_ns(self));
    ftk_mutex_unlock(&self->mutex);
}

void
checkpointer_kernel_cache_use(struct checkpointer *self, bool uses)
{
    if (!ftk_mutex_try_lock(&self->turn))
        return;
    if (ftk_mutex_try_lock(&self->cache->pass)) {
        (void)ftk_kernel_cache_use(self->cache->file, uses);
        ftk_mutex_unlock(&self->cache->pass);
    }
    ftk_mutex_unlock(&self->turn);
}

/* ---- the throttle ---------------------------------------------------------------------------- */

/* Net bytes made dirty since the last call, by anyone: written pages do not count against it, pages
 * that died dirty do. */
static uint64_t
newly_dirty(struct checkpointer *self)
{
    struct cache *cache = self->cache;
    uint64_t freed = atomic_load(&cache->freed_dirty);
    uint64_t net = atomic_load(&cache->dirtied) - freed;
    if (net == atomic_load_explicit(&self->seen_dirtied, memory_order_relaxed))
        return 0;
    uint64_t seen = atomic_exchange(&self->seen_dirtied, net);
    return net > seen ? (net - seen) << cache->fast.page_shift : 0;
}

uint64_t
checkpointer_device_ns(struct checkpointer *self, uint64_t bytes)
{
    uint64_t rate = atomic_load_explicit(&self->rate, memory_order_relaxed);

    return (uint64_t)((double)bytes * 1e9 / (rate != 0 ? (double)rate : RATE_FIRST));
}

static uint64_t
owed_ns(struct checkpointer *self, uint64_t dirty, uint64_t fresh)
{
    uint64_t mark = start_mark(self), hard = cache__budget() / 8 * 7;

    if (mark > hard / 8 * 7)
        mark = hard / 8 * 7;
    uint64_t soft = mark + (hard - mark) / 4;
    if (soft < hard / 10 * 6)
        soft = hard / 10 * 6;
    FTK_ASSERT(soft < hard);
    if (dirty <= soft)
        return 0;
    double x = (double)(dirty - soft) / (double)(hard - soft);
    if (x > X_MAX)
        x = X_MAX;
    return (uint64_t)((double)checkpointer_device_ns(self, fresh) * x / (1 - x));
}

static void
pay(struct checkpointer *self, uint64_t owed)
{
    uint64_t debt = atomic_fetch_add(&self->debt_ns, owed) + owed;

    if (debt < DEBT_NS || !atomic_compare_exchange_strong(&self->debt_ns, &debt, 0))
        return; /* saved up, or another one pays */
    if (debt > SLEEP_NS_MAX)
        debt = SLEEP_NS_MAX;
    uint64_t start_ns = ftk_clock_ns();
    ftk_clock_sleep_ns(debt);
    uint64_t slept_ns = ftk_clock_ns() - start_ns;
    atomic_fetch_add(&self->throttle_ns, slept_ns);
    ftk_stall_add(self->cache->stalls, FTK_STALL_THROTTLE, slept_ns);
    atomic_fetch_add(&self->throttles, 1);
}

static void
note_change(struct checkpointer *self)
{
    uint64_t none = 0, now_ns;

    if (self->interval_ns == 0 || atomic_load(&self->changed_ns) != 0)
        return;
    now_ns = ftk_clock_ns();
    if (atomic_compare_exchange_strong(&self->changed_ns, &none, now_ns))
        ftk_job_wake_at(&self->job, now_ns + self->interval_ns);
}

/* Without a thread.  What passes is nothing to the caller, as if the thread had met it. */
static void
run_if_due(struct checkpointer *self)
{
    if (checkpointer_is_due(self))
        run_here(self);
}

ftk_status
checkpointer_throttle(struct checkpointer *self)
{
    ftk_status rc = FTK_OK;
    uint64_t dirty = cache_dirty_bytes(self->cache);

    note_change(self);
    dirty_share(self, dirty);
    if (!self->threaded)
        run_if_due(self);
    if (FTK_UNLIKELY(atomic_load(&self->failed) != 0)) {
        ftk_mutex_lock(&self->mutex);
        rc = final_error(self);
        ftk_mutex_unlock(&self->mutex);
        return rc;
    }
    if (!self->threaded)
        return FTK_OK;
    if (FTK_UNLIKELY(atomic_load(&self->state) == CHECKPOINTER_IDLE && dirty_due(self)))
        (void)ftk_job_wake(&self->job);
    uint64_t fresh = newly_dirty(self);
    uint64_t owed = fresh > 0 ? owed_ns(self, dirty, fresh) : 0;
    if (FTK_UNLIKELY(owed > 0))
        pay(self, owed);
    return rc;
}

/* ---- open, close ----------------------------------------------------------------------------- */

ftk_status
checkpointer_open(const struct checkpointer_options *options,
                  struct checkpointer **checkpointer_out)
{
    struct checkpointer *self = NULL;
    ftk_status rc;

    *checkpointer_out = NULL;
    rc = FTK_NEW(&self);
    if (rc != FTK_OK)
        return rc;
    self->cache = options->cache;
    self->hooks = *options->hooks;
    self->log = options->log;
    self->dirty_bytes_max = options->dirty_bytes_max;
    self->interval_ns = (uint64_t)options->interval_ms * 1000000u;
    self->threaded = options->thread;
    ftk_mutex_init(&self->turn);
    ftk_mutex_init(&self->mutex);
    ftk_cond_init(&self->served_more);
    if (self->threaded)
        rc = ftk_job_open(&self->job, "kiln-checkpoint", FTK_JOB_ESSENTIAL, job_run, self);
    if (rc != FTK_OK) {
        ftk_free(self);
        return rc;
    }
    cache__pressure_hook(self->cache, pressed, self);
    *checkpointer_out = self;
    return FTK_OK;
}

void
checkpointer_stop(struct checkpointer *self)
{
    if (self == NULL || self->closing)
        return;
    cache__pressure_hook(self->cache, NULL, NULL);
    ftk_mutex_lock(&self->mutex);
    self->closing = true;
    ftk_mutex_unlock(&self->mutex);
    ftk_job_stop(&self->job);
    if (self->threaded) /* the stop may have dropped the wake-up for a ticket */
        (void)job_run(self);
    FTK_ASSERT(atomic_load(&self->state) == CHECKPOINTER_IDLE);
}

bool
checkpointer_is_stopped(const struct checkpointer *self)
{
    return self->closing;
}

void
checkpointer_close(struct checkpointer *self)
{
    if (self == NULL)
        return;
    checkpointer_stop(self);
    ftk_job_close(&self->job);
    dirty_share(self, 0);
    ftk_mutex_release(&self->turn);
    ftk_mutex_release(&self->mutex);
    ftk_cond_release(&self->served_more);
    ftk_free(self);
}

void
checkpointer_stats(struct checkpointer *self, struct checkpointer_stats *stats_out)
{
    struct cache_stats cache;

    cache_stats(self->cache, &cache);
    ftk_mutex_lock(&self->mutex);
    *stats_out = self->stats;
    ftk_mutex_unlock(&self->mutex);
    stats_out->throttle_ns = atomic_load(&self->throttle_ns);
    stats_out->throttles = atomic_load(&self->throttles);
    stats_out->state = (enum checkpointer_state)atomic_load(&self->state);
    stats_out->left_bytes = cache.write_left_bytes;
}
