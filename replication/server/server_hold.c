/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_hold.c -- KILN.SNAPSHOT HOLD and RELEASE; see server_snapshot.h.
 *
 * A hold lives only in the leader's memory.  Its clock can end it early, but never makes a snapshot
 * valid: RELEASE succeeds only if the hold still exists, and a read barrier then shows that no
 * other node has led meanwhile.
 *
 * A partition has at most one active hold of each kind.  After it, the partition *rests*: the next
 * hold of that kind waits for a while, so that readers cannot starve the writers.
 *
 * A hold is *limited* if its user lacks the right to write.  It is short, and the next limited hold
 * must wait longer than others.  So such users take at most a tenth of the writers' time, and leave
 * gaps in which a backup gets its hold.
 */
#include <stdlib.h>

#include "batch/batch.h"
#include "ftk/mem.h"
#include "replication/server/server_snapshot.h"

enum {
    REST_FACTOR = 3,         /* a rest is so many times as long as the writers have lost */
    LIMITED_REST_FACTOR = 9, /* between two limited holds */
    LIMITED_HOLD_MS_MAX = 250,
};

static bool
hold_covers(const struct hold *hold, uint32_t group)
{
    uint32_t low = 0, high = hold->count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (hold->at[middle].barrier.group < group)
            low = middle + 1;
        else
            high = middle;
    }
    return low < hold->count && hold->at[low].barrier.group == group;
}

bool
server__hold_is_resting(const struct hold *hold, bool is_limited, uint64_t now_ms)
{
    return hold->phase == HOLD_RESTS && now_ms < (is_limited ? hold->until_ms : hold->rested_ms);
}

/* Must a new drain of this group wait for an earlier one? */
static bool
drain_must_wait(const struct server *server, uint32_t group, bool is_limited)
{
    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next) {
        if (hold->freezes || !hold_covers(hold, group))
            continue;
        if (hold->phase == HOLD_ACTIVE || server__hold_is_resting(hold, is_limited, server->now_ms))
            return true;
    }
    return false;
}

struct hold *
server__hold_of(const struct session *session)
{
    struct hold *hold = session->server->holds;

    while (hold != NULL && hold->session != session)
        hold = hold->next;
    return hold;
}

struct server_holding
server__holding(const struct server *server, uint32_t group)
{
    struct server_holding holding = {0};

    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next) {
        if (hold->phase != HOLD_ACTIVE || !hold_covers(hold, group))
            continue;
        holding.delays = true;
        holding.freezes |= hold->freezes;
        holding.refuses_parts |= hold->refuses_parts;
    }
    return holding;
}

void
server__hold_observe(struct server *server, uint32_t group, bool waiting, bool running)
{
    for (struct hold *hold = server->holds; hold != NULL; hold = hold->next) {
        if (hold->phase != HOLD_ACTIVE || !hold_covers(hold, group))
            continue;
        hold->has_waiting |= waiting;
        hold->has_running |= running;
    }
}

void
server__holds_wake(struct server *server)
{
    for (struct hold *hold = server->holds; hold != NULL; hold = hold->next)
        if (hold->session != NULL && hold->session->waiting)
            server__ready(hold->session);
}

/* A hold cannot delay the writes to the successors of a sealed source, which may already serve.
 * Only the source's leader seals it, and only after its own layout says so.  A seal of an earlier
 * leader keeps the hold from draining (batch_pending_any). */
static bool
covers_sealed_source(const struct server *server, const struct hold *hold)
{
    const struct layout *layout = node_layout(server->options.node);

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        if (database->split.runs && database->split.seals &&
            hold_covers(hold, layout_group(database, database->split.source)))
            return true;
    }
    return false;
}

/* ---- the end of a hold ---- */

/* A drain costs the writers all its time.  A freeze costs them only the time in which a write waits
 * although none is in flight, because they have to wait for their own commits anyway. */
static void
stall_count(struct hold *hold, uint64_t now_ms)
{
    const uint64_t end_ms = now_ms < hold->until_ms ? now_ms : hold->until_ms;

    FTK_ASSERT(hold->phase == HOLD_ACTIVE && end_ms >= hold->counted_ms);
    if (hold->refuses_parts || (hold->has_waiting && !hold->has_running))
        hold->stalled_ms += end_ms - hold->counted_ms;
    hold->counted_ms = end_ms;
    hold->has_waiting = hold->has_running = false;
}

static void
writes_resume(struct server *server, struct hold *hold)
{
    if (hold->phase == HOLD_RESTS)
        return;
    if (hold->phase == HOLD_ACTIVE)
        stall_count(hold, server->now_ms);
    hold->phase = HOLD_RESTS;
    hold->until_ms = hold->rested_ms = server->now_ms + REST_FACTOR * hold->stalled_ms;
    if (hold->is_limited)
        hold->until_ms = server->now_ms + LIMITED_REST_FACTOR * hold->stalled_ms;
    server__holds_wake(server);
}

void
server__hold_abandon(struct session *session)
{
    struct hold *hold = server__hold_of(session);

    if (hold == NULL)
        return;
    hold->session = NULL;
    writes_resume(session->server, hold);
}

bool
server__hold_meets_seal(struct command *command, const struct hold *hold)
{
    if (!covers_sealed_source(command->server, hold))
        return false;
    server__hold_abandon(command->session);
    resp_error(command->out, "TRYAGAIN A partition is being split");
    return true;
}

static void
hold_free(struct hold **place)
{
    struct hold *hold = *place;

    FTK_ASSERT(hold->session == NULL);
    *place = hold->next;
    for (uint32_t i = 0; i < hold->count; i++)
        machine_reply_release(&hold->at[i].barrier.reply);
    ftk_buffer_release(&hold->decided);
    ftk_free(hold);
}

uint64_t
server__holds_turn(struct server *server)
{
    uint64_t due_ms = UINT64_MAX;

    for (struct hold **place = &server->holds, *hold; (hold = *place) != NULL;) {
        if (hold->phase == HOLD_ACTIVE)
            stall_count(hold, server->now_ms);
        if (hold->phase != HOLD_RESTS && server->now_ms >= hold->until_ms)
            server__hold_abandon(hold->session);
        if (server->now_ms < hold->rested_ms && hold->rested_ms < due_ms)
            due_ms = hold->rested_ms;
        if (server->now_ms < hold->until_ms && hold->until_ms < due_ms)
            due_ms = hold->until_ms;
        if (hold->session == NULL && hold->barriers == 0 && server->now_ms >= hold->until_ms)
            hold_free(place);
        else
            place = &hold->next;
    }
    return due_ms;
}

void
server__holds_close(struct server *server)
{
    while (server->holds != NULL) /* the node is closed, and has forgotten the barriers */
        hold_free(&server->holds);
    server__spares_close(server);
}

/* ---- HOLD ---- */

uint32_t
server__snapshot_group(struct command *command, size_t n, enum users_right right, bool takes_whole)
{
    struct target target;
    uint64_t version;

    if (!server__may(command, server__scope(command->arguments[n].bytes), right) ||
        !server__resolve(command, n, &target))
        return 0;
    if (target.layout == NULL && !takes_whole) {
        resp_error(command->out, "INVALID %s is not a partition", target.name.database);
        return 0;
    }
    return target.layout == NULL || server__partition_admit(command, target.layout, &version)
               ? target.group
               : 0;
}

void
server__snapshot_wait(struct command *command, bool waits)
{
    command->session->waiting = command->again = waits;
    command->session->wait_ms = command->server->now_ms;
}

/* Returns false after writing the error. */
static bool
partition_add(struct command *command, size_t n, struct hold *hold)
{
    uint32_t group = server__snapshot_group(command, n, USERS_READ, false);
    struct node_group_status status;

    if (group == 0 || !server__database_serves(command, group, true))
        return false;
    if (!hold->freezes && drain_must_wait(command->server, group, hold->is_limited)) {
        resp_error(command->out, "TRYAGAIN Another snapshot has just delayed the writes");
        return false;
    }
    node_group_status(command->server->options.node, group, &status);
    hold->at[hold->count++] =
        (struct held){.barrier = {.group = group}, .hold = hold, .term = status.term};
    return true;
}

static int
held_compare(const void *a, const void *b)
{
    uint32_t left = ((const struct held *)a)->barrier.group;
    uint32_t right = ((const struct held *)b)->barrier.group;

    return (left > right) - (left < right);
}

static bool
is_limited(const struct command *command, size_t first)
{
    for (size_t n = first; n < command->count; n++)
        if (server__right_on(command->session, server__scope(command->arguments[n].bytes)) <
            USERS_WRITE)
            return true;
    return false;
}

struct hold *
server__hold_add(struct command *command, size_t first, bool freezes)
{
    const size_t count = command->count - first;
    struct server *server = command->server;
    struct hold *hold = NULL;
    uint32_t limit_ms;

    if (!server__number(command, first - 1, "the time limit", 1, SERVER_HOLD_MS_MAX, &limit_ms))
        return NULL;
    if (count > PARTITIONS_MAX)
        resp_error(command->out, "INVALID a snapshot has at most %d partitions", PARTITIONS_MAX);
    else if (server__hold_of(command->session) != NULL)
        resp_error(command->out, "STATE this connection already has a hold");
    else if (ftk_alloc(sizeof(*hold) + count * sizeof(struct held), (void **)&hold) != FTK_OK)
        resp_error(command->out, "NOMEM out of memory for the hold");
    if (hold == NULL)
        return NULL;
    *hold = (struct hold){.next = server->holds,
                          .session = command->session,
                          .phase = HOLD_QUEUED,
                          .freezes = freezes,
                          .refuses_parts = !freezes,
                          .is_limited = is_limited(command, first),
                          .limit_ms = limit_ms,
                          .until_ms = server->now_ms + limit_ms};
    for (size_t n = first; n < command->count; n++) {
        if (!partition_add(command, n, hold)) {
            ftk_free(hold);
            return NULL;
        }
    }
    qsort(hold->at, hold->count, sizeof(*hold->at), held_compare);
    return server->holds = hold;
}

void
server__hold_activate(struct hold *hold)
{
    struct server *server = hold->session->server;

    FTK_ASSERT(hold->phase < HOLD_ACTIVE);
    if (hold->is_limited && hold->limit_ms > LIMITED_HOLD_MS_MAX)
        hold->limit_ms = LIMITED_HOLD_MS_MAX;
    hold->phase = HOLD_ACTIVE;
    hold->counted_ms = server->now_ms;
    hold->until_ms = server->now_ms + hold->limit_ms;
    for (uint32_t i = 0; i < hold->count; i++) /* the hold waits for the deferred finishes */
        commit_driver_hurry(&server->commits, hold->at[i].barrier.group);
}

/* A partition that is drained stays so, because it refuses to prepare.  After an error the hold
 * waits, and may expire. */
static bool
is_drained(const struct server *server, uint32_t group)
{
    const struct server_host *host = &server->options.host;
    kiln_txn *txn = NULL;
    kiln_db *db = NULL;
    bool pending = true;
    ftk_status rc;

    if (server__is_writing(server, group, false))
        return false;
    FTK_TRY(host->database(host->context, group, &db));
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    rc = batch_pending_any(txn, &pending);
out:
    kiln_txn_abort(txn);
    if (db != NULL)
        (void)kiln_close(db); /* it only releases the handle */
    return rc == FTK_OK && !pending;
}

/* KILN.SNAPSHOT HOLD MILLISECONDS PARTITION ... */
void
server__snapshot_hold(struct command *command)
{
    struct hold *hold = server__hold_of(command->session);

    if (!command->session->waiting) {
        if ((hold = server__hold_add(command, 3, false)) == NULL)
            return;
        server__hold_activate(hold);
    }
    if (hold != NULL && server__hold_meets_seal(command, hold)) {
        server__snapshot_wait(command, false);
        return;
    }
    while (hold != NULL && hold->drained < hold->count &&
           is_drained(command->server, hold->at[hold->drained].barrier.group))
        hold->drained++;
    if (hold == NULL)
        resp_error(command->out, "TIMEOUT running or prepared writes have outlasted the hold");
    else if (hold->drained == hold->count)
        resp_status(command->out, "OK");
    server__snapshot_wait(command, hold != NULL && hold->drained < hold->count);
}

/* ---- RELEASE ---- */

static bool
still_leads(const struct server *server, const struct held *held)
{
    struct node_group_status status;

    if (!node_has_group(server->options.node, held->barrier.group))
        return false;
    node_group_status(server->options.node, held->barrier.group, &status);
    return status.role == NODE_LEADER && status.term == held->term;
}

static void
barrier_done(struct node_request *request)
{
    struct hold *hold = ((struct held *)(void *)request)->hold;

    FTK_ASSERT(hold->barriers > 0);
    hold->deposed |= request->outcome != NODE_DONE;
    if (--hold->barriers == 0 && hold->session != NULL)
        server__ready(hold->session);
}

static void
barriers_submit(struct server *server, struct hold *hold)
{
    for (struct held *held = hold->at; held < hold->at + hold->count && !hold->deposed; held++) {
        held->barrier.kind = NODE_READ;
        held->barrier.done = barrier_done;
        held->barrier.client = hold;
        if (still_leads(server, held) && node_submit(server->options.node, &held->barrier))
            hold->barriers++;
        else
            hold->deposed = true;
    }
    server->submitted = true;
}

/* The writers need not wait for the barriers, which concern only the time before. */
void
server__snapshot_release(struct command *command)
{
    struct hold *hold = server__hold_of(command->session);
    struct server *server = command->server;

    if (hold == NULL || hold->phase < HOLD_ACTIVE) {
        FTK_ASSERT(!command->session->waiting);
        resp_error(command->out, "TIMEOUT this connection has no hold, or it has expired");
        return;
    }
    if (hold->phase == HOLD_ACTIVE) {
        FTK_ASSERT(hold->drained == hold->count && hold->barriers == 0);
        writes_resume(server, hold);
        barriers_submit(server, hold);
    }
    server__snapshot_wait(command, hold->barriers > 0);
    if (hold->barriers > 0)
        return;
    for (uint32_t i = 0; i < hold->count; i++)
        hold->deposed |= !still_leads(server, &hold->at[i]);
    if (hold->deposed) {
        resp_error(command->out, "TRYAGAIN A partition's leader may have changed during the hold");
    } else if (!server__hold_meets_seal(command, hold)) {
        server__pins_confirm(server, hold->id);
        resp_status(command->out, "OK");
    }
    hold->session = NULL;
    server__holds_wake(server);
}
