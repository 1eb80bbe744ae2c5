/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_freeze.c -- KILN.SNAPSHOT JOIN, FREEZE, CUT and ADOPT: one snapshot for
 * all readers that wait.  server_snapshot.h defines the terms.
 *
 * Readers queue with JOIN at one node.  The oldest gets the *turn*, and takes the snapshot.  Those
 * that are queued when that node answers its FREEZE become its *joiners*.  CUT makes a *spare* set
 * of pins for each of them on every node, and they adopt those once RELEASE has confirmed them.
 *
 *   reader A   JOIN (turn)   FREEZE . . CUT   RELEASE   reads
 *   reader B        JOIN . . . . . . . . . . . . . . .  ADOPT on the other nodes, reads
 *   reader C                          JOIN . . . (turn) FREEZE ...
 *
 * 1. A joiner has arrived before any pin was made, so it sees every commit that returned before.
 * 2. FREEZE returns the parts that this node's partitions have committed as homes.  CUT gets those
 *    of the other nodes, and waits until its partitions have finished theirs.  No further part can
 *    commit meanwhile, so the pins have each transaction completely or not at all.
 * 3. A freeze of only *some* partitions knows nothing of the other homes.  So it refuses to
 *    prepare, and CUT also waits for all parts of those homes.  The client's map may lack some.
 * 4. The nodes rely on the client to keep the rounds apart.  So readers share only within one user.
 */
#include <string.h>

#include "batch/batch_decided.h"
#include "replication/server/server_snapshot.h"

enum {
    JOINERS_MAX = 255,
    QUEUE_MS = 750, /* that JOIN waits beyond its limit, to outlast a freeze and its rest */
};

/* Is a freeze with this id yet to be confirmed? */
static bool
is_being_taken(const struct server *server, uint64_t id)
{
    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next)
        if (hold->id == id && hold->phase >= HOLD_ACTIVE && hold->session != NULL)
            return true;
    return false;
}

/* Returns false after writing the error. */
static bool
id_read(struct command *command, uint64_t *id_out)
{
    int64_t id = 0;

    if (!server__integer(command, 2, &id))
        return false;
    if (id <= 0)
        resp_error(command->out, "INVALID the key or id of a snapshot is a positive number");
    *id_out = (uint64_t)id;
    return id > 0;
}

/* ---- JOIN ---- */

static bool
has_turn(const struct server *server, const struct hold *queued)
{
    bool is_older = false;

    for (const struct hold *hold = server->holds; hold != NULL; hold = hold->next) {
        if (hold == queued)
            is_older = true;
        if (hold == queued || !hold->freezes || hold->database != queued->database)
            continue;
        if (hold->phase == HOLD_QUEUED && is_older && hold->id == 0)
            return false;
        if (hold->phase == HOLD_TURN || hold->phase == HOLD_ACTIVE)
            return false;
        if (server__hold_is_resting(hold, queued->is_limited, server->now_ms))
            return false;
    }
    return true;
}

/* Returns true after writing the reply. */
static bool
queued_advance(struct command *command, struct hold *hold)
{
    struct server *server = command->server;

    FTK_ASSERT(hold->phase == HOLD_QUEUED);
    if (hold->id != 0 && server__pins_adopt(command->session, hold->id)) {
        resp_integer(command->out, (int64_t)hold->id);
        server__hold_abandon(command->session);
        return true;
    }
    if (hold->id != 0 && is_being_taken(server, hold->id))
        return false;
    hold->id = 0;
    if (!has_turn(server, hold))
        return false;
    hold->phase = HOLD_TURN;
    hold->until_ms = server->now_ms + hold->limit_ms;
    resp_integer(command->out, 0);
    return true;
}

/* KILN.SNAPSHOT JOIN KEY MILLISECONDS PARTITION ... */
void
server__snapshot_join(struct command *command)
{
    const struct layout *layout = node_layout(command->server->options.node);
    struct hold *hold = server__hold_of(command->session);
    uint64_t key;

    if (!command->session->waiting) {
        if (!id_read(command, &key) || (hold = server__hold_add(command, 4, true)) == NULL)
            return;
        hold->key = key;
        hold->until_ms += QUEUE_MS;
        hold->user = server__owner(command->session, 0, false).user;
        hold->database = layout_find_group(layout, hold->at[0].barrier.group)->id;
    }
    if (hold == NULL)
        resp_error(command->out, "TRYAGAIN Another snapshot has just delayed the writes");
    server__snapshot_wait(command, hold != NULL && !queued_advance(command, hold));
}

/* ---- FREEZE ---- */

/* Call `visit` with the present state of a partition. */
static ftk_status
state_visit(const struct hold *hold, uint32_t index,
            ftk_status (*visit)(void *context, const struct batch *place, kiln_db *db),
            void *context)
{
    const struct server *server = hold->session->server;
    const struct server_host *host = &server->options.host;
    const uint32_t group = hold->at[index].barrier.group;
    const struct layout_database *database =
        layout_find_group(node_layout(server->options.node), group);
    struct batch place = {0};
    kiln_db *db = NULL;
    ftk_status rc;

    if (database == NULL || layout_entry_of(database, group) >= database->partition_count)
        return FTK_FAIL(FTK_NOTFOUND, "a partition was split or dropped");
    server__batch_place(&place, database, layout_entry_of(database, group));
    FTK_TRY(host->database(host->context, group, &db));
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &place.snapshot));
    rc = visit(context, &place, db);
out:
    kiln_txn_abort(place.snapshot);
    if (db != NULL)
        (void)kiln_close(db); /* it only releases the handle */
    return rc;
}

static ftk_status
decided_add(void *context, const struct batch *place, kiln_db *db)
{
    (void)db;
    ftk_buffer_u32(context, place->partition);
    ftk_buffer_u64(context, 0);
    return batch_decided_add(place->snapshot, context);
}

static void
joiners_admit(struct server *server, struct hold *taker)
{
    for (struct hold *hold = server->holds; hold != NULL; hold = hold->next) {
        const bool waits = hold->phase == HOLD_QUEUED && hold->id == 0;
        const bool agrees = hold->key == taker->key && hold->user == taker->user;

        if (!waits || !agrees || hold->database != taker->database)
            continue;
        if (taker->joiners == JOINERS_MAX)
            break;
        hold->id = taker->id;
        taker->joiners++;
    }
}

/* End a command of a freeze that has failed. */
static void
freeze_fail(struct command *command, const char *code, const char *cause)
{
    resp_error(command->out, "%s %s", code, cause);
    server__hold_abandon(command->session);
    server__snapshot_wait(command, false);
}

/* KILN.SNAPSHOT FREEZE ID ALL|SOME */
void
server__snapshot_freeze(struct command *command)
{
    struct hold *hold = server__hold_of(command->session);
    const enum hold_phase expected = command->session->waiting ? HOLD_ACTIVE : HOLD_TURN;

    if (hold == NULL || hold->phase != expected) {
        freeze_fail(command, "TIMEOUT",
                    "the turn has expired, or running writes have outlasted it");
        return;
    }
    if (hold->phase == HOLD_TURN) {
        if (!id_read(command, &hold->id))
            return;
        hold->refuses_parts = !server__is(command->arguments[3].bytes, "all");
        server__hold_activate(hold);
    }
    if (server__hold_meets_seal(command, hold)) {
        server__snapshot_wait(command, false);
        return;
    }
    for (; hold->drained < hold->count; hold->drained++) {
        const uint32_t group = hold->at[hold->drained].barrier.group;

        if (server__is_writing(command->server, group, !hold->refuses_parts))
            break;
        if (state_visit(hold, hold->drained, decided_add, &hold->decided) != FTK_OK) {
            freeze_fail(command, "TRYAGAIN", ftk_error_last()->text);
            return;
        }
    }
    server__snapshot_wait(command, hold->drained < hold->count);
    if (hold->drained < hold->count)
        return;
    joiners_admit(command->server, hold);
    resp_array(command->out, 2);
    resp_integer(command->out, hold->joiners);
    resp_bulk(command->out, hold->decided.bytes, hold->decided.size);
}

/* ---- CUT ---- */

struct cut {
    struct ftk_span guard;
    struct ftk_span decided;
    struct ftk_buffer reply; /* of the guard */
};

/* Returns FTK_WOULDBLOCK while the partition has a part that has committed, or may have. */
static ftk_status
parts_check(void *context, const struct batch *place, kiln_db *db)
{
    const struct cut *cut = context;
    struct ftk_buffer list = {0};
    ftk_status rc = batch_pending_list(place->snapshot, &list);
    const struct batch_pending *parts = (const void *)list.bytes;

    (void)db;
    for (size_t i = 0; rc == FTK_OK && i < list.size / sizeof(*parts); i++)
        if (batch_may_be_decided(cut->decided, place->partition, parts[i]))
            rc = FTK_ANSWER(FTK_WOULDBLOCK, "a committed part is not finished");
    ftk_buffer_release(&list);
    return rc;
}

/* Returns FTK_STATE if the partition refuses SQLGUARD.  A sealed one refuses every batch. */
static ftk_status
guard_check(void *context, const struct batch *place, kiln_db *db)
{
    static const uint8_t ignored[8];
    struct cut *cut = context;
    const struct ftk_span words[] = {
        users_span("SQLGUARD"), cut->guard, {ignored, sizeof(ignored)}};
    struct batch batch = *place;

    batch.arguments = words;
    batch.count = 3;
    ftk_buffer_clear(&cut->reply);
    batch_run(&batch, db, (struct resp_out){&cut->reply, false});
    if (cut->reply.failed)
        return ftk_buffer_status(&cut->reply);
    if (cut->reply.bytes[0] == '-')
        return FTK_ANSWER(FTK_STATE, "the partition has another schema");
    return FTK_OK;
}

/* A schema change does not wait for a freeze.  But versions only grow, so a guard that holds before
 * and after the pins are made holds for them. */
static void
pins_make(struct command *command, const struct hold *hold, struct cut *cut, uint32_t spares)
{
    ftk_status rc = server__pins_cut(hold, spares > hold->joiners ? spares : hold->joiners);

    for (uint32_t i = 0; rc == FTK_OK && i < hold->count; i++)
        rc = state_visit(hold, i, guard_check, cut);
    if (rc == FTK_OK) {
        resp_status(command->out, "OK");
        server__snapshot_wait(command, false);
    } else if (rc == FTK_STATE) {
        freeze_fail(command, "TRYAGAIN", "The schema has changed while the snapshot was taken");
    } else {
        freeze_fail(command, "TRYAGAIN", ftk_error_last()->text);
    }
}

/* KILN.SNAPSHOT CUT JOINERS GUARD DECIDED */
void
server__snapshot_cut(struct command *command)
{
    struct hold *hold = server__hold_of(command->session);
    const struct ftk_span others = command->arguments[4].bytes;
    struct cut cut = {.guard = command->arguments[3].bytes};
    uint32_t spares;
    ftk_status rc;

    if (hold == NULL || !hold->freezes || hold->phase != HOLD_ACTIVE) {
        freeze_fail(command, "TIMEOUT", "a committed transaction has outlasted the freeze");
        return;
    }
    if (!server__number(command, 2, "the number of joiners", 0, JOINERS_MAX, &spares))
        return;
    FTK_ASSERT(hold->drained == hold->count);
    if (!command->session->waiting)
        ftk_buffer_add(&hold->decided, others.bytes, others.size);
    cut.decided = ftk_buffer_span(&hold->decided);
    rc = ftk_buffer_status(&hold->decided);
    for (uint32_t i = 0; rc == FTK_OK && i < hold->count; i++)
        rc = state_visit(hold, i, parts_check, &cut);
    for (uint32_t i = 0; rc == FTK_OK && i < hold->count; i++)
        rc = state_visit(hold, i, guard_check, &cut);
    if (rc == FTK_OK) {
        pins_make(command, hold, &cut, spares);
    } else if (rc == FTK_WOULDBLOCK) {
        server__snapshot_wait(command, true);
    } else if (rc == FTK_STATE) {
        ftk_buffer_add(command->out.buffer, cut.reply.bytes, cut.reply.size);
        server__hold_abandon(command->session);
        server__snapshot_wait(command, false);
    } else {
        freeze_fail(command, "TRYAGAIN", ftk_error_last()->text);
    }
    ftk_buffer_release(&cut.reply);
}

/* ---- ADOPT ---- */

/* KILN.SNAPSHOT ADOPT ID */
void
server__snapshot_adopt(struct command *command)
{
    bool waits = false;
    uint64_t id;

    if (!id_read(command, &id))
        return;
    if (server__pins_adopt(command->session, id))
        resp_status(command->out, "OK");
    else if (is_being_taken(command->server, id) && server__hold_of(command->session) == NULL)
        waits = true;
    else
        resp_error(command->out, "TRYAGAIN The shared snapshot has failed or expired");
    server__snapshot_wait(command, waits);
}
