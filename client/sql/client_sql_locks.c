/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_locks.c -- takes the locks that a statement wants, and waits for them.
 *
 * Deadlocks are found as by Mitchell and Merritt, which needs no node that knows all waits.  A
 * transaction that begins to wait for a holder takes a new *label*, above the holder's and its own.
 * While it waits, it adopts the holder's label if that is higher.  So the highest label of a cycle
 * travels around it, and only the transaction that has made that label gets it back.
 */
#include "client/sql/client_sql_locks.h"

#include <stdlib.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "protocol/partitions/partition_claim.h"

enum {
    UNPROMISED_MAX = 256,       /* locks that a statement wants without FOR UPDATE */
    ORDERED_MAX = 16,           /* more locks are taken partition by partition */
    UNORDERED_PATIENCE_MS = 25, /* for a key below one that it has, which may close a cycle */
    PUBLISH_MS = 20,            /* of a wait, until its label goes to the other sites */
    RENEW_MS = 1000,
    PAUSE_US_MIN = 250, /* for each transaction ahead */
    PAUSE_US_MAX = 50000,
};

/* ---- the transaction ---- */

void
client_locks_init(struct client_locks *locks)
{
    ftk_mutex_init(&locks->mutex);
    ftk_cond_init(&locks->closing);
}

void
client_locks_close(struct client_locks *locks)
{
    ftk_mutex_lock(&locks->mutex);
    locks->is_closing = true;
    ftk_cond_signal(&locks->closing);
    ftk_mutex_unlock(&locks->mutex);
    ftk_thread_join(&locks->thread);
    client_locks_reset(locks);
    ftk_cond_release(&locks->closing);
    ftk_mutex_release(&locks->mutex);
}

void
client_locks_reset(struct client_locks *locks)
{
    FTK_ASSERT(locks->writer.clock == 0);
    client_locks_statement_end(locks);
    locks->txn = (struct locks_txn){0};
    locks->error.status = FTK_OK;
    ftk_mutex_lock(&locks->mutex);
    locks->owner = locks->label = 0;
    ftk_buffer_release(&locks->sites);
    ftk_mutex_unlock(&locks->mutex);
}

ftk_status
client_locks_fail(struct client_locks *locks, ftk_status status, bool ends)
{
    if (status != FTK_FAILED)
        ftk_error_copy(&locks->error, status);
    locks->txn.has_failed |= ends;
    return FTK_FAIL(FTK_FAILED, "%s", locks->error.text);
}

ftk_status
client_locks_status(const struct client_locks *locks, ftk_status status)
{
    if (status != FTK_FAILED || locks->error.status == FTK_OK)
        return status;
    ftk_error_set(&locks->error);
    return locks->error.status;
}

ftk_status
client_locks_release(struct client_workspace *workspace, bool proves)
{
    struct client_locks *locks = workspace->kept.locks;
    const struct ftk_error error = *ftk_error_last();
    ftk_status rc = FTK_OK;

    if (workspace->base == NULL)
        rc = client_sites_release(workspace, proves);
    else if (locks->txn.has_asked)
        (void)row_locks_leave(locks->table, locks->owner);
    locks->txn.held_count = 0;
    locks->txn.highest = (struct row_key){0};
    ftk_error_set(&error);
    return rc;
}

/* ---- wanting ---- */

static bool
is_same_key(struct row_key a, struct row_key b)
{
    return a.item == b.item && a.container == b.container && a.is_value == b.is_value;
}

static bool
is_above(struct row_key a, struct row_key b)
{
    return a.container != b.container ? a.container > b.container : a.item > b.item;
}

static unsigned
strength_of(const struct lock_wanted *wanted)
{
    if (wanted->is_promised)
        return HELD_PROMISED;
    return wanted->mode == ROW_WEAK ? HELD_WEAKLY : HELD;
}

bool
client_locks_have(const struct client_locks *locks, const struct lock_wanted *wanted)
{
    for (uint32_t i = 0; i < locks->txn.held_count && i < LOCKS_REMEMBERED; i++)
        if (is_same_key(locks->held[i].key, wanted->key) &&
            locks->held[i].strength >= strength_of(wanted))
            return true;
    return false;
}

void
client_locks_granted(struct client_locks *locks, const struct lock_wanted *wanted)
{
    const uint32_t at = locks->txn.held_count++ % LOCKS_REMEMBERED;

    locks->held[at].key = wanted->key;
    locks->held[at].strength = strength_of(wanted);
    if (!wanted->key.is_value && is_above(wanted->key, locks->txn.highest))
        locks->txn.highest = wanted->key;
}

void
client_locks_want(struct client_locks *locks, struct lock_wanted wanted)
{
    if (!wanted.is_promised && locks->wanted.size >= UNPROMISED_MAX * sizeof(wanted))
        return;
    if (!client_locks_have(locks, &wanted))
        ftk_buffer_add(&locks->wanted, &wanted, sizeof(wanted));
}

void
client_locks_want_change(struct client_workspace *workspace, kiln_container container, uint64_t id)
{
    uint8_t mark[MARK_BYTES];
    bool existed = false;

    (void)client_mark_find(workspace, client_mark(MARK_SEEN, container, id, mark), &existed, NULL);
    if (existed)
        client_locks_want(workspace->kept.locks,
                          (struct lock_wanted){{id, container, false}, .mode = ROW_WAIT});
}

/* A sum, because a query may name the columns in any order. */
bool
client_locks_value_key(kiln_container container, const struct sql_filter *filter, uint32_t mask,
                       struct row_key *key_out)
{
    *key_out = (struct row_key){0, container, true};
    for (uint32_t i = 0; i < filter->count; i++) {
        const struct sql_match *match = &filter->matches[i];
        struct partition_claim claim;

        if ((mask >> i & 1) == 0)
            continue;
        if (batch_claim_key_set(0, &match->value, &match->path.collation, 1, &claim) != FTK_OK)
            return false;
        key_out->item += ftk_checksum(claim.digest, sizeof(claim.digest),
                                      match->path.count > 0 ? match->path.fields[0] : 0);
    }
    return mask != 0;
}

bool
client_locks_on_missing(const struct client_locks *locks, struct row_key key, bool stores,
                        struct lock_wanted *wanted_out)
{
    *wanted_out = (struct lock_wanted){key, .mode = ROW_WAIT};
    switch (locks->purpose) {
    case LOCKS_NOTHING: return false;
    case LOCKS_READ: wanted_out->mode = ROW_WEAK; break;
    case LOCKS_PROBE:
        if (key.container != locks->probe_container)
            return false;
        wanted_out->mode = locks->probe_mode;
        wanted_out->is_promised = true;
        break;
    case LOCKS_WRITE:
        if (!stores)
            return false;
        break;
    }
    return !client_locks_have(locks, wanted_out);
}

/* ---- asking ---- */

static struct row_request
request_of(const struct client_locks *locks, const struct lock_wanted *wanted)
{
    const bool is_patient = wanted->key.is_value || !is_above(locks->txn.highest, wanted->key);

    return (struct row_request){wanted->key, wanted->mode,
                                is_patient ? ROW_LOCKS_WEAK_MS : UNORDERED_PATIENCE_MS};
}

/* Compare the base's snapshot with the newest one, in which the lock is held. */
static ftk_status
base_compare(struct client_workspace *workspace, struct lock_wanted *wanted)
{
    struct batch_step *step = &workspace->base->step;
    kiln_txn *const snapshot = step->txn, *newest = NULL;
    uint64_t before = 0, now = 0;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(step->db, KILN_READ, &newest));
    if (kiln_txn_id(newest) == kiln_txn_id(snapshot)) {
        wanted->is_touched = false;
        goto out;
    }
    if (!wanted->key.is_value)
        FTK_TRY(batch_row_digest(step, wanted->key, &before));
    step->txn = newest;
    step->container = wanted->key.container;
    if (!wanted->key.is_value)
        rc = batch_row_digest(step, wanted->key, &now);
    else if (wanted->filter_size > 0)
        rc = batch_sql_select(step,
                              (struct ftk_span){workspace->filters.bytes + wanted->filter_offset,
                                                wanted->filter_size},
                              0, NULL, &now);
    else
        now = wanted->is_touched;
    wanted->is_changed = rc != FTK_OK || now != before; /* its table may have been dropped */
    rc = FTK_OK;
out:
    step->txn = snapshot;
    kiln_txn_abort(newest);
    return rc;
}

static ftk_status
base_ask(struct client_workspace *workspace, struct lock_wanted *wanted, size_t *granted_out,
         struct row_answer *answer_out)
{
    struct client_locks *locks = workspace->kept.locks;
    const struct row_request request = request_of(locks, wanted);
    const struct row_asker asker = {locks->owner, locks->label, client__now_ms(),
                                    locks->snapshot_clock, NULL};

    *answer_out = row_locks_ask(locks->table, &asker, &request);
    *granted_out = answer_out->outcome == ROW_GRANTED || answer_out->outcome == ROW_STALE;
    if (*granted_out == 0)
        return FTK_OK;
    wanted->is_touched = answer_out->outcome == ROW_STALE;
    answer_out->outcome = ROW_GRANTED;
    return base_compare(workspace, wanted);
}

/* Ask for the first locks that have one site. */
static ftk_status
some_ask(struct client_workspace *workspace, struct lock_wanted *wanted, size_t count,
         size_t *granted_out, struct row_answer *answer_out)
{
    struct client_locks *locks = workspace->kept.locks;
    struct row_request requests[BATCH_LOCK_REQUESTS_MAX / 4];
    size_t n = 0;
    ftk_status rc;

    *granted_out = 0;
    locks->txn.has_asked = true;
    if (workspace->base != NULL)
        return base_ask(workspace, wanted, granted_out, answer_out);
    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    for (; n < count && n < sizeof(requests) / sizeof(requests[0]); n++) {
        if (client_site_of(workspace, &wanted[n]) != client_site_of(workspace, wanted))
            break;
        requests[n] = request_of(locks, &wanted[n]);
    }
    rc = client_site_ask(workspace, wanted, requests, n, granted_out, answer_out);
out:
    return rc;
}

/* ---- waiting ---- */

/* The wait for one lock.  All zero at first. */
struct wait {
    uint64_t since_ms, renewed_ms;
    uint64_t holder, own_label, published_label;
    uint64_t paused_us; /* since the queue has last moved */
    uint32_t ahead;
};

/* Returns true if the transaction's own label has come back. */
static bool
label_update(struct client_locks *locks, struct wait *wait, const struct row_answer *answer)
{
    uint64_t label = answer->label > locks->label ? answer->label : locks->label;
    const bool is_new = answer->holder != wait->holder;

    if ((wait->holder = answer->holder) == 0)
        return false;
    if (is_new)
        wait->own_label = label = ((label >> 32) + 1) << 32 | (uint32_t)locks->owner;
    ftk_mutex_lock(&locks->mutex);
    locks->label = label;
    ftk_mutex_unlock(&locks->mutex);
    return answer->label == wait->own_label;
}

/* The pauses grow while the queue stands still.  errors: FTK_TIMEOUT, FTK_CANCELED, FTK_FAILED. */
static ftk_status
wait_pause(struct client_workspace *workspace, struct wait *wait, uint32_t ahead)
{
    const struct client_locks *locks = workspace->kept.locks;
    const uint64_t now_ms = client__now_ms(), limit_ms = workspace->reading.call->row_wait_ms;
    ftk_status rc;

    if (wait->since_ms == 0)
        wait->since_ms = wait->renewed_ms = now_ms;
    if (limit_ms != 0 && now_ms >= wait->since_ms + limit_ms)
        return FTK_TIMEOUT;
    const bool has_news =
        locks->label != wait->published_label && now_ms >= wait->since_ms + PUBLISH_MS;

    if (workspace->base == NULL && (has_news || now_ms >= wait->renewed_ms + RENEW_MS)) {
        wait->published_label = locks->label;
        wait->renewed_ms = now_ms;
        FTK_TRY(client_sites_renew(workspace, false));
    }
    if (ahead != wait->ahead)
        wait->paused_us = 0;
    wait->ahead = ahead;
    uint64_t us = (ahead > 0 ? ahead : 1) * (PAUSE_US_MIN + wait->paused_us / 8);

    us = us < PAUSE_US_MAX ? us : PAUSE_US_MAX;
    wait->paused_us += us;
    ftk_clock_sleep_ns(us * 1000);
    rc = client_call_check(workspace->reading.call);
out:
    return rc;
}

/* Without promised locks the victim can continue, because its commit checks what it has read. */
static ftk_status
deadlock_end(struct client_workspace *workspace)
{
    struct client_locks *locks = workspace->kept.locks;

    (void)client_locks_release(workspace, false);
    if (!locks->txn.has_promised)
        return FTK_OK;
    return client_locks_fail(locks,
                             FTK_FAIL(FTK_CONFLICT, "deadlock: the transaction waits for a row of "
                                                    "another, which waits for it; roll back and "
                                                    "repeat it"),
                             true);
}

ftk_status
client_locks_take_some(struct client_workspace *workspace, struct lock_wanted *wanted, size_t count,
                       bool *is_busy_out)
{
    struct client_locks *locks = workspace->kept.locks;
    struct row_answer answer = {0};
    struct wait wait = {0};
    bool has_waited = false;
    ftk_status rc = FTK_OK;

    *is_busy_out = false;
    for (size_t at = 0, granted; at < count && !*is_busy_out;) {
        FTK_TRY(some_ask(workspace, wanted + at, count - at, &granted, &answer));
        if (granted > 0)
            wait = (struct wait){0};
        for (; granted > 0; granted--)
            client_locks_granted(locks, &wanted[at++]);
        if (answer.outcome == ROW_GRANTED)
            continue;
        if (answer.outcome == ROW_FULL && wanted[at].is_promised)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG,
                             "a transaction may lock %d rows of a partition or database, and all "
                             "together %d; lock fewer rows",
                             ROW_LOCKS_OWNER_MAX, ROW_LOCKS_TABLE_MAX));
        if (answer.outcome == ROW_BUSY || answer.outcome == ROW_FULL) {
            *is_busy_out = wanted[at++].mode == ROW_NOWAIT;
            wait = (struct wait){0};
            continue;
        }
        wanted[at].is_changed |= wanted[at].key.is_value; /* a row's digest will tell */
        if (answer.outcome == ROW_STALE)
            continue;
        has_waited = true;
        if (locks->waits_note != NULL)
            locks->waits_note(true, answer.holder);
        if (label_update(locks, &wait, &answer)) {
            FTK_TRY(deadlock_end(workspace));
            wait = (struct wait){0};
            at = 0;
        }
        FTK_TRY(wait_pause(workspace, &wait, answer.ahead));
    }
out:
    if (has_waited && locks->waits_note != NULL)
        locks->waits_note(false, 0);
    if (rc == FTK_TIMEOUT && wait.since_ms != 0)
        rc = FTK_FAIL(rc, "timed out waiting for a row that another transaction has locked");
    return rc == FTK_OK ? rc : client_locks_fail(locks, rc, false);
}

static int
wanted_compare(const void *first, const void *second)
{
    const struct lock_wanted *a = first, *b = second;

    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    return is_above(a->key, b->key) - is_above(b->key, a->key);
}

/* Drop the rows that the transaction has inserted itself, and give the others their digests. */
static ftk_status
wanted_prepare(struct client_workspace *workspace, struct lock_wanted *wanted, size_t *count_inout)
{
    size_t count = 0;
    ftk_status rc;

    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    for (struct lock_wanted *at = wanted; at < wanted + *count_inout; at++) {
        uint8_t mark[MARK_BYTES];

        if (!at->key.is_value)
            FTK_TRY(client_mark_find(workspace,
                                     client_mark(MARK_SEEN, at->key.container, at->key.item, mark),
                                     &at->has_digest, &at->digest));
        at->partition = client_site_of(workspace, at);
        if (at->key.is_value || at->has_digest)
            wanted[count++] = *at;
    }
    *count_inout = count;
    if (count > ORDERED_MAX)
        qsort(wanted, count, sizeof(*wanted), wanted_compare);
out:
    return rc;
}

ftk_status
client_locks_take(struct client_workspace *workspace, bool *is_stale_out)
{
    struct client_locks *locks = workspace->kept.locks;
    struct lock_wanted *wanted = (void *)locks->wanted.bytes;
    size_t count = locks->wanted.size / sizeof(*wanted);
    bool is_busy;
    ftk_status rc;

    *is_stale_out = locks->is_touched;
    locks->is_touched = false;
    FTK_TRY(ftk_buffer_status(&locks->wanted));
    if (count > 0 && workspace->base == NULL)
        FTK_TRY(wanted_prepare(workspace, wanted, &count));
    FTK_TRY(client_locks_take_some(workspace, wanted, count, &is_busy));
    if (is_busy)
        FTK_TRY(FTK_FAIL(FTK_TIMEOUT, "another transaction has locked a row (NOWAIT)"));
    for (size_t i = 0; i < count; i++)
        *is_stale_out |= wanted[i].is_changed || (wanted[i].is_touched && wanted[i].is_promised);
out:
    ftk_buffer_release(&locks->wanted);
    return rc == FTK_OK ? rc : client_locks_fail(locks, rc, false);
}
