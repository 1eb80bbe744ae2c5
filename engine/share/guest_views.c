/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_views.c -- finds the view for a transaction; replaces and closes views. */
#include "engine/share/guest_alone.h"
#include "engine/share/guest_wait.h"
#include "engine/share/ownership.h"
#include "engine/share/ring_checkpoint.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum { BUILDS_MAX = 32 }; /* each is overtaken by checkpoints or by a rejected commit */
/* A reader waits this long for the pending commits of its view, and then builds another view. */
#define READER_PATIENCE_NS (100 * RING_MS)
/* The wait for a checkpoint. */
#define ASK_NS (5 * RING_MS)       /* between two requests */
#define UNHEARD_NS (250 * RING_MS) /* without a pulse: replay the log, if it fits in the cache */
#define AWAIT_NS_MAX (10000 * RING_MS) /* spill, although the owner runs */

/* ---- building and closing ---- */

static ftk_status
view_take(struct guest *guest, struct view **view_out)
{
    struct view *view = guest->views;

    while (view != NULL && view->taken)
        view = view->next;
    if (view == NULL) {
        ftk_status rc = FTK_NEW(&view);

        if (rc != FTK_OK)
            return rc;
        view->sink.ops = &view_sink_ops;
        view->guest = guest;
        ftk_mutex_init(&view->mutex);
        view->next = guest->views;
        guest->views = view;
    }
    view->taken = true;
    *view_out = view;
    return FTK_OK;
}

/* The mark asks the owner to keep its log.  It is advice, so a failure is ignored. */
static void
log_hold(struct guest *guest, bool holds)
{
    const struct ftk_error before = *ftk_error_last();

    guest->log_readers += holds ? 1 : UINT32_MAX;
    if (atomic_load(&guest->attached) && guest->log_readers == (holds ? 1 : 0))
        (void)ftk_file_mark(guest->ring.file, RING_MARK_READS_LOG, guest->log_readers > 0);
    ftk_error_set(&before);
}

/* The keeper's view is to cost the next transaction nothing, so it catches up first. */
static ftk_status
view_prepare(struct view *view, uint64_t births, bool catches_up)
{
    ftk_status rc = view_open(view, births);
    uint64_t awaited;

    if (rc != FTK_OK || !catches_up)
        return rc;
    rc = view_advance(view, atomic_load(&view->guest->ring.shared->published), false, &awaited);
    if (rc == FTK_OK || rc == FTK_WOULDBLOCK)
        return FTK_OK;
    view_close(view);
    return rc;
}

/* It fails as view_open does, but it tries again where that reports a conflict. */
static ftk_status
view_build(struct guest *guest, enum view_effort effort, bool unlocks)
{
    const uint64_t births = guest->births;
    struct view *view;
    ftk_status rc = guest_displacement_check(guest);

    if (rc == FTK_OK)
        rc = view_take(guest, &view);
    if (rc != FTK_OK)
        return rc;
    view->effort = effort;
    log_hold(guest, true);
    if (unlocks)
        ftk_mutex_unlock(&guest->mutex);
    rc = view_prepare(view, births, unlocks);
    for (unsigned i = 1; i < BUILDS_MAX && rc == FTK_CONFLICT; i++)
        rc = view_prepare(view, births, unlocks);
    if (unlocks)
        ftk_mutex_lock(&guest->mutex);
    log_hold(guest, false);
    if (rc != FTK_OK) {
        view->taken = false;
        if (rc == FTK_CONFLICT)
            rc = FTK_FAIL(FTK_TIMEOUT, "the database changes faster than this process can follow");
        return rc;
    }
    if (guest->births != births) {
        view_close(view); /* another thread has built one meanwhile, with the same ids */
        view->taken = false;
        return FTK_OK;
    }
    guest->births = db_births(view->db);
    view->ready = true;
    atomic_store(&guest->current, view);
    return FTK_OK;
}

ftk_status
guest_view_replace(struct guest *guest, bool unlocks)
{
    uint64_t awaited;

    if (!atomic_load(&guest->attached))
        return view_build(guest, VIEW_SPILLING, false);
    if (unlocks)
        return view_build(guest, VIEW_IN_MEMORY, true);
    atomic_store(&guest->current, NULL);
    return guest_advance(guest, 0, false, &awaited);
}

/* A reader counts itself in `users` and then checks `current`, so one of the two sees the other. */
uint64_t
guest_views_reap(struct guest *guest)
{
    uint64_t in_use = 0;

    for (struct view *view = guest->views; view != NULL; view = view->next) {
        if (!view->ready || view == atomic_load(&guest->current))
            continue;
        if (atomic_load(&view->users) > 0 || atomic_load(&view->db->open_txns) > 0) {
            in_use++;
            continue;
        }
        view_close(view);
        view->taken = view->ready = false;
    }
    return in_use;
}

void
guest_views_free(struct guest *guest)
{
    memory_part_end(&guest->memory);
    atomic_store(&guest->current, NULL);
    while (guest->views != NULL) {
        struct view *view = guest->views;

        guest->views = view->next;
        view_close(view);
        ftk_mutex_release(&view->mutex);
        ftk_free(view);
    }
}

/* ---- catching up ---- */

/*
 * One call of guest_advance.  A view that would have to apply too much is replaced by one at a
 * newer checkpoint, which the owner makes on request.  If the owner is stopped or gone, the guest
 * raises its effort instead.
 */
struct advance {
    struct guest *guest;
    uint64_t target;
    bool writes;
    enum view_effort effort;
    uint64_t checkpoint, generation; /* of the last attempt */
    struct guest_wait wait;          /* all zero before the first one */
};

/* Closing a view takes time, so the keeper does it unless the memory is needed now. */
static void
current_discard(struct guest *guest)
{
    const struct view *view = atomic_load(&guest->current);
    const bool is_large = cache_dirty_bytes(view->db->cache) >= cache_limit() / 16;

    if (is_large)
        atomic_store(&guest->current, NULL);
    (void)guest_views_reap(guest);
    atomic_store(&guest->current, NULL);
}

static ftk_status
advance_try(struct advance *advance, uint64_t *awaited_out)
{
    struct guest *guest = advance->guest;
    struct view *view = atomic_load(&guest->current);
    const bool builds = view == NULL;
    ftk_status rc;

    advance->generation = atomic_load(&guest->ring.shared->generation);
    if (builds) {
        advance->checkpoint = atomic_load(&guest->ring.shared->checkpoint);
        log_hold(guest, true);
        FTK_TRY(view_build(guest, advance->effort, false));
        view = atomic_load(&guest->current);
    }
    advance->checkpoint = view->db->events.checkpoint_id;
    view->effort = advance->effort;
    rc = view_advance(view, advance->target, advance->writes, awaited_out);
    FTK_ASSERT(rc != FTK_TOOBIG || view->effort != VIEW_SPILLING);
    if (rc == FTK_CONFLICT || view->sink.overflowed)
        current_discard(guest);
out:
    if (builds)
        log_hold(guest, false);
    return rc;
}

static bool
has_news(const struct advance *advance)
{
    const struct ring_shared *shared = advance->guest->ring.shared;

    return atomic_load(&shared->checkpoint) > advance->checkpoint ||
           atomic_load(&shared->generation) != advance->generation;
}

/* The effort that the owner's state calls for. */
static enum view_effort
effort_needed(struct advance *advance)
{
    const struct guest *guest = advance->guest;
    struct guest_wait *wait = &advance->wait;

    if (!guest_has_owner(guest) || atomic_load(&guest->ring.shared->failed) != 0 ||
        guest_wait_owner_is_silent(wait) || ftk_clock_ns() - wait->since_ns >= AWAIT_NS_MAX)
        return VIEW_SPILLING;
    return ftk_clock_ns() - wait->pulse_ns >= UNHEARD_NS ? VIEW_IN_MEMORY : VIEW_BOUNDED;
}

/* Returns when another attempt can get further.  The mutex is not held.  errors: FTK_CANCELED. */
static ftk_status
checkpoint_await(struct advance *advance)
{
    struct guest *guest = advance->guest;
    struct ring *ring = &guest->ring;
    const uint64_t sequence =
        advance->target != 0 ? advance->target : atomic_load(&ring->shared->published);
    ftk_status rc = FTK_OK;

    if (advance->wait.guest == NULL)
        advance->wait = guest_wait_begin(guest, UINT32_MAX);
    while (rc == FTK_OK && !has_news(advance)) {
        enum view_effort effort = effort_needed(advance);

        if (effort <= advance->effort && ring_checkpoint_ask(ring, sequence, advance->writes,
                                                             advance->checkpoint, ASK_NS) != FTK_OK)
            effort = VIEW_SPILLING;
        if (effort > advance->effort && !has_news(advance)) {
            advance->effort = effort;
            break;
        }
        rc = guest_wait_check(&advance->wait);
    }
    ring_checkpoint_ask_end(ring, sequence);
    return rc;
}

ftk_status
guest_advance(struct guest *guest, uint64_t target, bool writes, uint64_t *awaited_out)
{
    struct advance advance = {.guest = guest, .target = target, .writes = writes};
    ftk_status rc = advance_try(&advance, awaited_out);

    for (unsigned i = 1; i < BUILDS_MAX && (rc == FTK_CONFLICT || rc == FTK_TOOBIG); i++) {
        if (i == BUILDS_MAX / 2) {
            advance.effort = VIEW_SPILLING;
        } else if (rc == FTK_TOOBIG) {
            const struct view *view;

            ftk_mutex_unlock(&guest->mutex);
            rc = checkpoint_await(&advance);
            ftk_mutex_lock(&guest->mutex);
            if (rc != FTK_OK)
                return rc;
            view = atomic_load(&guest->current);
            if (view != NULL &&
                view->db->events.checkpoint_id < atomic_load(&guest->ring.shared->checkpoint))
                current_discard(guest);
        }
        rc = advance_try(&advance, awaited_out);
    }
    FTK_ASSERT(rc != FTK_TOOBIG);
    return rc == FTK_CONFLICT ? ring_broken(&guest->ring) : rc;
}

/* The mutex is held.  Returns with a current view that a reader may use. */
static ftk_status
reader_catch_up(struct guest *guest)
{
    uint64_t target, awaited = 0, since_ns = 0;
    ftk_status rc;

    target = atomic_load(&guest->ring.shared->published);
    while ((rc = guest_advance(guest, target, false, &awaited)) == FTK_WOULDBLOCK) {
        since_ns = since_ns != 0 ? since_ns : ftk_clock_ns();
        if (ftk_clock_ns() - since_ns > READER_PATIENCE_NS) { /* the owner is stopped or dead */
            atomic_store(&guest->current, NULL);
            rc = guest_advance(guest, target, false, &awaited);
            return rc == FTK_WOULDBLOCK ? ring_broken(&guest->ring) : rc;
        }
        ftk_mutex_unlock(&guest->mutex);
        ring_await(&guest->ring, awaited, RING_POLL_NS);
        ftk_mutex_lock(&guest->mutex);
    }
    return rc;
}

static bool
has_all_published(const struct view *view)
{
    return atomic_load(&view->guest->ring.shared->published) <= db_published_sequence(view->db);
}

static ftk_status
current_enter(struct guest *guest, kiln_db **db_out)
{
    struct view *view = atomic_load(&guest->current);

    atomic_fetch_add(&view->users, 1);
    *db_out = view->db;
    return FTK_OK;
}

static ftk_status
enter_slowly(struct guest *guest, kiln_db **db_out)
{
    struct share_patience patience = {0};
    ftk_status rc;

    do {
        if ((*db_out = ownership_read_begin(guest)) != NULL) {
            rc = FTK_OK;
        } else if (!atomic_load(&guest->attached)) {
            rc = guest_alone_rejoin(guest, &patience, db_out);
        } else {
            ftk_mutex_lock(&guest->mutex);
            if ((rc = reader_catch_up(guest)) == FTK_OK)
                rc = current_enter(guest, db_out);
            ftk_mutex_unlock(&guest->mutex);
        }
    } while (rc == FTK_WOULDBLOCK);
    share_patience_end(&patience);
    return rc;
}

static bool
has_doubt(const struct guest *guest)
{
    return atomic_load(&guest->attached) && atomic_load(&guest->ring.shared->doubted) != 0;
}

/* The usual case takes no lock: a tenure or the view has the last published commit. */
ftk_status
guest_enter(kiln_db *handle, bool nowait, kiln_db **db_out)
{
    struct guest *guest = handle->guest;
    struct view *view;

    *db_out = NULL;
    if (FTK_UNLIKELY(has_doubt(guest)) && !nowait) {
        const ftk_status rc = guest_doubt_resolve(guest);

        if (rc != FTK_OK)
            return rc;
    }
    *db_out = ownership_read_begin(guest);
    if (*db_out != NULL)
        return FTK_OK;
    if (FTK_UNLIKELY(!atomic_load_explicit(&guest->used, memory_order_relaxed)))
        atomic_store_explicit(&guest->used, true, memory_order_relaxed);
    if (FTK_LIKELY(atomic_load(&guest->attached) &&
                   (view = atomic_load(&guest->current)) != NULL)) {
        atomic_fetch_add(&view->users, 1);
        if (FTK_LIKELY(atomic_load(&guest->current) == view && has_all_published(view))) {
            *db_out = view->db;
            return FTK_OK;
        }
        atomic_fetch_sub(&view->users, 1);
    } else if (guest_alone_enter(guest, db_out)) {
        return FTK_OK;
    }
    return nowait ? txn_would_block() : enter_slowly(guest, db_out);
}

void
guest_leave(kiln_db *db)
{
    (void)db_use_end(db, db->overlay ? &view_of(db)->users : &db->tenure->users);
}

void
guest_view_drop(struct guest *guest)
{
    ftk_mutex_lock(&guest->mutex);
    atomic_store(&guest->current, NULL);
    ftk_mutex_unlock(&guest->mutex);
}
