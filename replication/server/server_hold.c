/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_hold.c -- KILN.SNAPSHOT HOLD and RELEASE; see server_snapshot.h.
 *
 * A hold lives only in the leader's memory.  Its clock can end it early, but never makes a snapshot
 * valid: RELEASE succeeds only if the hold still exists, and a read barrier then shows that no
 * other node has led meanwhile.
 *
 * A partition has at most one hold.  After it, the partition *rests*: it refuses the next hold for
 * a while, so that readers cannot starve the writers.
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
    REST_FACTOR = 3,         /* a rest is so many times as long as its hold */
    LIMITED_REST_FACTOR = 9, /* between two limited holds */
    LIMITED_HOLD_MS_MAX = 250,
};

#define SEALED_ERROR "TRYAGAIN A partition is being split"

struct held {
    struct node_request barrier; /* first; it names the group */
    struct hold *hold;
    uint64_t term;
};

struct hold {
    struct hold *next;
    struct session *session; /* NULL: it only rests, or waits for its barriers */
    bool rests, is_limited;
    bool deposed; /* a barrier has failed */
    uint64_t begun_ms;
    uint64_t until_ms;  /* when it expires; if it rests, when the rest ends */
    uint64_t rested_ms; /* if it rests, when a hold that is not limited may begin */
    uint32_t count;
    uint32_t drained;  /* so many of the first partitions have no run and no prepared part */
    uint32_t barriers; /* in flight */
    struct held at[];  /* in the order of their groups */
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

/* Must a new hold of this group wait for an earlier one? */
static bool
hold_must_wait(const struct server *server, uint32_t group, bool is_limited)
{
    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next)
        if (hold_covers(hold, group) &&
            (!hold->rests || server->now_ms < (is_limited ? hold->until_ms : hold->rested_ms)))
            return true;
    return false;
}

static struct hold *
hold_of_session(const struct session *session)
{
    struct hold *hold = session->server->holds;

    while (hold != NULL && hold->session != session)
        hold = hold->next;
    return hold;
}

bool
server__is_held(const struct server *server, uint32_t group)
{
    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next)
        if (!hold->rests && hold_covers(hold, group))
            return true;
    return false;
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

static void
writes_resume(struct hold *hold, uint64_t now_ms)
{
    uint64_t held_ms = (now_ms < hold->until_ms ? now_ms : hold->until_ms) - hold->begun_ms;

    if (hold->rests)
        return;
    hold->rests = true;
    hold->rested_ms = now_ms + REST_FACTOR * held_ms;
    hold->until_ms = hold->is_limited ? now_ms + LIMITED_REST_FACTOR * held_ms : hold->rested_ms;
}

void
server__hold_abandon(struct session *session)
{
    struct hold *hold = hold_of_session(session);

    if (hold == NULL)
        return;
    writes_resume(hold, session->server->now_ms);
    hold->session = NULL;
}

static void
hold_free(struct hold **place)
{
    struct hold *hold = *place;

    FTK_ASSERT(hold->session == NULL);
    *place = hold->next;
    for (uint32_t i = 0; i < hold->count; i++)
        machine_reply_release(&hold->at[i].barrier.reply);
    ftk_free(hold);
}

uint64_t
server__holds_turn(struct server *server)
{
    uint64_t due_ms = UINT64_MAX;

    for (struct hold **place = &server->holds, *hold; (hold = *place) != NULL;) {
        if (!hold->rests && server->now_ms >= hold->until_ms)
            server__hold_abandon(hold->session);
        if (!hold->rests && hold->until_ms < due_ms)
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
    if (hold_must_wait(command->server, group, hold->is_limited)) {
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
is_limited(const struct command *command)
{
    for (size_t n = 3; n < command->count; n++)
        if (server__right_on(command->session, server__scope(command->arguments[n].bytes)) <
            USERS_WRITE)
            return true;
    return false;
}

/* KILN.SNAPSHOT HOLD MILLISECONDS PARTITION ...  Returns false after writing the error. */
static bool
hold_begin(struct command *command)
{
    struct server *server = command->server;
    struct hold *hold = NULL;
    uint32_t limit_ms;

    if (!server__number(command, 2, "the time limit", 1, SERVER_HOLD_MS_MAX, &limit_ms))
        return false;
    if (command->count - 3 > PARTITIONS_MAX)
        resp_error(command->out, "INVALID a snapshot has at most %d partitions", PARTITIONS_MAX);
    else if (hold_of_session(command->session) != NULL)
        resp_error(command->out, "STATE this connection already has a hold");
    else if (ftk_alloc(sizeof(*hold) + (command->count - 3) * sizeof(struct held),
                       (void **)&hold) != FTK_OK)
        resp_error(command->out, "NOMEM out of memory for the hold");
    if (hold == NULL)
        return false;
    *hold = (struct hold){.next = server->holds,
                          .session = command->session,
                          .is_limited = is_limited(command),
                          .begun_ms = server->now_ms};
    hold->until_ms =
        server->now_ms +
        (hold->is_limited && limit_ms > LIMITED_HOLD_MS_MAX ? LIMITED_HOLD_MS_MAX : limit_ms);
    for (size_t n = 3; n < command->count; n++) {
        if (!partition_add(command, n, hold)) {
            ftk_free(hold);
            return false;
        }
    }
    qsort(hold->at, hold->count, sizeof(*hold->at), held_compare);
    server->holds = hold;
    return true;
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

    if (server__is_writing(server, group))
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

void
server__snapshot_hold(struct command *command)
{
    struct hold *hold;

    if (!command->session->waiting && !hold_begin(command))
        return;
    hold = hold_of_session(command->session);
    if (hold != NULL && covers_sealed_source(command->server, hold)) {
        server__hold_abandon(command->session);
        resp_error(command->out, SEALED_ERROR);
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
    struct hold *hold = hold_of_session(command->session);
    struct server *server = command->server;

    if (hold == NULL) {
        FTK_ASSERT(!command->session->waiting);
        resp_error(command->out, "TIMEOUT this connection has no hold, or it has expired");
        return;
    }
    if (!hold->rests) {
        FTK_ASSERT(hold->drained == hold->count && hold->barriers == 0);
        writes_resume(hold, server->now_ms);
        barriers_submit(server, hold);
    }
    server__snapshot_wait(command, hold->barriers > 0);
    if (hold->barriers > 0)
        return;
    for (uint32_t i = 0; i < hold->count; i++)
        hold->deposed |= !still_leads(server, &hold->at[i]);
    if (hold->deposed)
        resp_error(command->out, "TRYAGAIN A partition's leader may have changed during the hold");
    else if (covers_sealed_source(server, hold))
        resp_error(command->out, SEALED_ERROR);
    else
        resp_status(command->out, "OK");
    hold->session = NULL;
}
