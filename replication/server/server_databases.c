/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_databases.c -- KILN.DB, KILN.TXN and KILN.SQL: named databases.
 *
 * A batch is a call that runs alone in its session.  A linearizable read first passes the node's
 * read barrier.  Then a thread of the host runs the transaction and writes the reply.
 *
 * Writing batches wait in their database's queue, and leave it as a *run*: one job, one transaction
 * and one commit.  After a run, the queue *gathers*: it waits briefly for the clients just
 * answered.  Otherwise a few busy clients would form two groups that wait for each other's syncs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "batch/batch_stage.h"
#include "replication/server/server_crash.h"
#include "replication/server/server_cursors.h"
#include "replication/server/server_snapshot.h"
#include "replication/server/server_wait.h"

enum {
    CHANGE_MS = 30000,       /* for a change of the catalog */
    AFTER_MS = 1000,         /* that a read waits for the commit of its token */
    ASK_MS = 50,             /* between proposals of that change */
    RUNS_MAX = 4,            /* in flight, per database */
    RUN_BATCHES_AIM = 16,    /* so many are worth a commit of their own */
    RUN_WAIT_MS = 2,         /* for more batches */
    RUN_SKIPS_MAX = 255,     /* runs that do not wait, after waits that added no batch */
    QUEUE_IDLE_MS = 1000,    /* until an empty queue is forgotten */
    SLOW_MS = 500,           /* a run that executes for so long is slow */
    TURNS_MS = 1000,         /* that users take turns after a slow run */
    RUN_BYTES_AIM = 1 << 20, /* of the batches of a run */
};

static_assert(BATCH_CLIENT_MAX == REQUEST_CLIENT_MAX, "KILN.ONCE checks the client's length");

/* It lies in its call's bytes, followed by the arguments' bytes, so it is freed with the call. */
struct hosted {
    struct node_job job; /* first */
    struct call *call;
    struct server_task task;
    struct batch batch;
    struct row_client client;
    kiln_db *db;
    bool borrows_db; /* from a pin */
    const struct server_host *host;
    struct batch_idle idle; /* these two are for a batch that may wait */
    struct server_wait wait;
    /* Of the run that it leads. */
    struct batch *rest; /* the first batch that has not run */
    atomic_bool full;   /* as in struct batch */
    struct batch_turn turn;
    bool is_frozen;             /* it began during a freeze, so it commits no transaction */
    struct ftk_buffer deferred; /* the committed parts that it finishes first */
    uint64_t slow_ms;           /* when it becomes slow; 0: it was not seen executing yet */
    struct ftk_span arguments[];
};

struct batch_queue {
    uint32_t group, runs;
    struct server_holding held; /* by a snapshot (rule 22) */
    size_t count, expected;     /* batches that it has; that it gathers */
    uint32_t skips, backoff; /* runs left that do not gather; how many after the next vain wait */
    uint64_t turns_ms;       /* until then it has one run at a time, of one user */
    uint64_t slow_user;      /* not 0: a run is slow, and none starts until all have ended */
    uint64_t watch_ms;       /* when its runs are next watched */
    uint64_t due_ms;         /* until then it may hold batches back */
    struct batch *first, *last;
    struct hosted *running[RUNS_MAX]; /* the first batch of each run */
};

/* ---- finding a database and its leader ---- */

/* Not MOVED: a database has no hash slot, and its leader need not lead the Redis data. */
void
server__not_leader(struct server *server, struct resp_out out, uint32_t group)
{
    struct node_group_status status;
    const struct member *leader = NULL;

    if (node_has_group(server->options.node, group))
        leader = server__group(server, group, &status);
    if (!node_has_group(server->options.node, group) &&
        layout_find_group(node_layout(server->options.node), group) != NULL)
        server__stale_map(server, out);
    else if (leader == NULL)
        resp_error(out, "CLUSTERDOWN No leader is known");
    else if (leader->id == server->id)
        resp_error(out, "TRYAGAIN The leader is changing");
    else
        resp_error(out, "NOTLEADER %s", leader->client_address);
}

/* These three write the error when they return false. */
bool
server__hosts_databases(struct command *command)
{
    const struct server *server = command->server;

    if (server->options.host.database == NULL)
        resp_error(command->out, "ERR this node hosts no databases");
    else if (server->id == 0 || node_failure(server->options.node) != NULL)
        resp_error(command->out, "CLUSTERDOWN This node is not a working member of a cluster");
    else
        return true;
    return false;
}

bool
server__database_name(struct command *command, size_t n, char name[CATALOG_NAME_MAX + 1])
{
    struct ftk_span text = command->arguments[n].bytes;

    name[0] = 0;
    if (text.size > 0 && text.size <= CATALOG_NAME_MAX && !memchr(text.bytes, 0, text.size)) {
        memcpy(name, text.bytes, text.size);
        name[text.size] = 0;
    }
    if (catalog_name_check(name) == FTK_OK)
        return server__hosts_databases(command);
    resp_error(command->out, "INVALID %s", ftk_error_last()->text);
    return false;
}

bool
server__leads_catalog(struct command *command)
{
    struct server *server = command->server;

    if (node_leader(server->options.node, 1) != server->id)
        server__not_leader(server, command->out, 1);
    else if (!node_catalog_is_current(server->options.node))
        resp_error(command->out, "TRYAGAIN The list of databases is changing");
    else
        return true;
    return false;
}

static bool
is_full(const struct server *server, uint32_t group)
{
    return node_has_group(server->options.node, group) && node_is_full(server->options.node, group);
}

bool
server__may_add(struct command *command, uint32_t group)
{
    if (!is_full(command->server, group))
        return true;
    resp_error(command->out, "OOM " BATCH_NO_ROOM);
    return false;
}

/* Only the cluster's leader reports a missing database, because another node's catalog may lag. */
void
server__database_missing(struct command *command, const char *name)
{
    if (server__leads_catalog(command))
        resp_error(command->out, "NOTFOUND there is no database %s", name);
}

uint32_t
server__database_group(struct command *command, size_t n)
{
    struct target target;

    return server__resolve(command, n, &target) ? target.group : 0;
}

/* ---- KILN.DB ---- */

bool
server__change_may_ask(struct command *command)
{
    struct progress *progress = &command->session->progress;
    bool due = command->server->now_ms >= progress->ask_ms;

    if (due)
        progress->ask_ms = command->server->now_ms + ASK_MS;
    command->server->submitted |= due;
    return due;
}

void
server__change_wait(struct command *command, ftk_status status)
{
    struct session *session = command->session;

    if (!session->waiting)
        session->wait_ms = command->server->now_ms;
    if (status != FTK_OK && status != FTK_INUSE)
        resp_error(command->out, "%s %s", kiln_status_name(status), ftk_error_last()->text);
    else if (command->server->now_ms - session->wait_ms >= CHANGE_MS)
        resp_error(command->out, "UNKNOWN The cluster has not confirmed the change in time");
    else
        command->again = true;
}

/* The id of a database of either kind; 0: there is none. */
static uint32_t
database_id(const struct node *node, const char *name)
{
    const struct layout_database *partitioned = layout_find(node_layout(node), name);
    struct catalog_database entry;

    if (partitioned != NULL)
        return partitioned->id;
    return catalog_find(node_catalog(node), name, &entry) ? entry.id : 0;
}

static void
create_step(struct command *command)
{
    struct server *server = command->server;
    struct progress *progress = &command->session->progress;
    struct node *node = server->options.node;
    struct catalog_database wish = {0}, entry;
    struct node_group_status status;

    if (!server__database_name(command, 2, wish.name))
        return;
    if (progress->database == 0 && database_id(node, wish.name) == 0 &&
        !server__may_add(command, 1))
        return;
    if (command->count > 3) {
        server__partitions_create(command, wish.name);
        return;
    }
    if (progress->database == 0 && !server__leads_catalog(command))
        return;
    if (progress->database == 0)
        progress->database = ftk_random_next(&server->random) | 1;
    wish.nonce = progress->database;
    if (!catalog_find(node_catalog(node), wish.name, &entry)) {
        server__change_wait(
            command, server__change_may_ask(command) ? node_database_create(node, &wish) : FTK_OK);
        return;
    }
    node_group_status(node, entry.id, &status);
    if (entry.nonce != wish.nonce)
        resp_error(command->out, "EXISTS database %s already exists", wish.name);
    else if (status.role == NODE_LEADER ? !status.writable : status.leader == 0)
        server__change_wait(command, FTK_OK);
    else
        resp_status(command->out, "OK");
}

static void
drop_step(struct command *command)
{
    struct progress *progress = &command->session->progress;
    struct node *node = command->server->options.node;
    char name[CATALOG_NAME_MAX + 1];
    uint32_t id;

    if (!server__database_name(command, 2, name) ||
        (progress->database == 0 && !server__leads_catalog(command)))
        return;
    id = database_id(node, name);
    if (progress->database == 0)
        progress->database = id;
    if (progress->database == 0)
        server__database_missing(command, name);
    else if (id == progress->database)
        server__change_wait(command, server__change_may_ask(command) ? node_database_drop(node, id)
                                                                     : FTK_OK);
    else
        resp_status(command->out, "OK");
}

void
server__db_create(struct command *command)
{
    create_step(command);
    command->session->waiting = command->again;
}

void
server__db_drop(struct command *command)
{
    drop_step(command);
    command->session->waiting = command->again;
}

/* Returns how many elements it has added. */
static size_t
list_add(struct command *command, const char *name, uint32_t group, struct ftk_buffer *elements)
{
    struct resp_out out = {elements, command->out.resp3};
    struct node_group_status status;
    const struct member *leader = server__group(command->server, group, &status);

    if (server__right_on(command->session, users_span(name)) == USERS_NONE)
        return 0;
    resp_array(out, 2);
    resp_text(out, name);
    if (leader != NULL)
        resp_text(out, leader->client_address);
    else
        resp_null(out);
    return 1;
}

/* A partitioned database is listed with the cluster's leader, which makes its schema changes. */
void
server__db_list(struct command *command)
{
    struct ftk_reader reader = catalog_begin(node_catalog(command->server->options.node));
    const struct layout *layout = node_layout(command->server->options.node);
    struct ftk_buffer elements = {0};
    struct catalog_database entry;
    size_t count = 0;

    while (catalog_next(&reader, &entry))
        count += list_add(command, entry.name, entry.id, &elements);
    for (uint32_t i = 0; i < layout->database_count; i++)
        count += list_add(command, layout->databases[i].name, 1, &elements);
    resp_array(command->out, count);
    server__elements(command, &elements);
}

/* ---- KILN.TXN and KILN.SQL ---- */

static struct resp_out
reply_of(struct call *call)
{
    return (struct resp_out){&call->request.reply.bytes, call->resp3};
}

static struct hosted *
hosted_of(struct batch *batch)
{
    return (struct hosted *)(void *)((char *)batch - offsetof(struct hosted, batch));
}

static struct batch_queue *
queue_find(const struct server *server, uint32_t group)
{
    struct batch_queue *queues = (void *)server->batch_queues.bytes;

    for (size_t i = 0; i < server->batch_queues.size / sizeof(*queues); i++)
        if (queues[i].group == group)
            return &queues[i];
    return NULL;
}

static void
hosted_starts(struct batch *batch)
{
    activity_pass(hosted_of(batch)->task.activity);
}

static void
handle_release(struct hosted *hosted)
{
    if (hosted->db != NULL && !hosted->borrows_db)
        (void)kiln_close(hosted->db); /* it only releases the handle */
}

static void
hosted_run(struct node_job *job)
{
    struct hosted *hosted = (struct hosted *)(void *)job;
    const uint64_t base = batch_token_base(&hosted->batch);
    const bool opens_cursor = hosted->batch.cursor != NULL && hosted->batch.snapshot == NULL;

    if (!hosted->batch.writes && hosted->batch.after > base && hosted->host->await != NULL &&
        !hosted->task.canceled)
        hosted->host->await(hosted->db, hosted->batch.after - base, AFTER_MS);
    server_work_set(hosted->task.run);
    activity_attach(hosted->task.activity);
    if (hosted->batch.writes)
        hosted->rest = batch_run_after(ftk_buffer_span(&hosted->deferred), &hosted->batch,
                                       &hosted->batch, hosted->db);
    else if (hosted->batch.cursor != NULL)
        batch_cursor_run(&hosted->batch, hosted->db, hosted->batch.out);
    else
        batch_run(&hosted->batch, hosted->db, hosted->batch.out);
    activity_attach(NULL);
    ftk_buffer_release(&hosted->deferred);
    batch_journal_release(hosted->batch.journal);
    row_locks_release(hosted->batch.rows.table);
    if (!opens_cursor || hosted->batch.cursor->db == NULL) /* else the cursor has the handle */
        handle_release(hosted);
    hosted->db = NULL;
}

/* Add the command that makes the batch.  Returns false if its database is gone, or is a partition:
 * those batches are never forwarded. */
static bool
command_rebuild(const struct call *call, const struct batch *batch, struct ftk_buffer *bytes)
{
    struct ftk_reader reader = catalog_begin(node_catalog(call->session->server->options.node));
    struct resp_out out = {bytes, false};
    struct catalog_database entry;
    char sequence[24];

    do {
        if (!catalog_next(&reader, &entry))
            return false;
    } while (entry.id != call->request.group);
    resp_array(out, batch->count + (batch->client.size > 0 ? 2 + SERVER_ONCE_ARGUMENTS : 2));
    if (batch->client.size > 0) {
        snprintf(sequence, sizeof(sequence), "%" PRIu64, batch->sequence);
        resp_text(out, "KILN.ONCE");
        resp_bulk(out, batch->client.bytes, batch->client.size);
        resp_text(out, sequence);
    }
    resp_text(out, batch->is_sql ? "KILN.SQL" : "KILN.TXN");
    resp_text(out, entry.name);
    for (size_t n = 0; n < batch->count; n++)
        resp_bulk(out, batch->arguments[n].bytes, batch->arguments[n].size);
    return true;
}

/* A batch that a change of leader has refused is forwarded. */
static void
hosted_end(struct call *call)
{
    const struct batch *batch = &((struct hosted *)(void *)call->bytes.bytes)->batch;
    struct session *session = call->session;
    struct ftk_buffer command = {0};
    bool forwards = session->state == SESSION_OPEN && server__forwards(session) &&
                    server__is_refusal(ftk_buffer_span(&call->request.reply.bytes)) &&
                    command_rebuild(call, batch, &command);

    if (batch->cursor != NULL)
        server__cursor_settle(session, reply_of(call));
    if (batch->prepares || batch_uploads(batch))
        commit_driver_watch(&session->server->commits, call->request.group);
    call->repeatable = !batch->writes;
    server__task_end(call);
    call->alone = forwards;
    if (forwards)
        server__forward(call, command, 1);
}

static uint64_t
user_of(struct batch *batch)
{
    return hosted_of(batch)->task.owner.user;
}

/* Move the user's batches to the back.  Returns false if it has none. */
static bool
queue_demote(struct batch_queue *queue, uint64_t user)
{
    struct batch *moved = NULL, **moved_end = &moved, **link = &queue->first;

    for (struct batch *batch; (batch = *link) != NULL;) {
        if (user_of(batch) != user) {
            link = &batch->next;
            continue;
        }
        *link = batch->next;
        *moved_end = queue->last = batch;
        moved_end = &batch->next;
    }
    *moved_end = NULL;
    *link = moved;
    return moved != NULL;
}

/* Batches that have not run return to the front of the queue. */
static void
run_end(struct server *server, struct hosted *hosted)
{
    struct batch_queue *queue = queue_find(server, hosted->call->request.group);
    uint64_t now_ms = server->options.host.now_ms(server->options.host.context);
    struct batch *last = NULL;
    size_t count = 0, place = 0;

    for (struct batch *batch = &hosted->batch; batch != hosted->rest; batch = batch->next, count++)
        if (hosted->slow_ms != 0 && now_ms >= hosted->slow_ms && queue->slow_user != 0)
            queue->slow_user = user_of(batch); /* the last one was executing when it yielded */
    for (struct batch *batch = hosted->rest; batch != NULL; batch = batch->next, queue->count++)
        last = batch;
    if (last != NULL) {
        queue->last = queue->first != NULL ? queue->last : last;
        last->next = queue->first;
        queue->first = hosted->rest;
    }
    while (queue->running[place] != hosted)
        place++;
    FTK_ASSERT(place < queue->runs);
    queue->running[place] = queue->running[--queue->runs];
    if (queue->held.delays)
        server__holds_wake(server);
    if (queue->runs > 0)
        return;
    if (queue->slow_user != 0 && queue_demote(queue, queue->slow_user))
        queue->turns_ms = now_ms + TURNS_MS;
    queue->slow_user = 0;
    queue->expected = queue->skips > 0 ? 0 : queue->count + count;
    queue->skips -= queue->skips > 0;
    queue->due_ms = now_ms + RUN_WAIT_MS;
}

static void
hosted_done(struct node_job *job)
{
    struct hosted *hosted = (struct hosted *)(void *)job;
    struct batch *rest = hosted->rest;

    if (hosted->idle.wait_ms > 0 &&
        server__wait_begin(hosted->call->session->server, &hosted->wait, hosted->idle.wait_ms))
        return;
    if (hosted->batch.writes)
        run_end(hosted->call->session->server, hosted);
    for (struct batch *batch = &hosted->batch, *next; batch != rest; batch = next) {
        next = batch->next;
        hosted_end(hosted_of(batch)->call);
    }
}

/* Give a batch what the partition's leader keeps for one term. */
static void
term_lend(struct server *server, uint32_t group, struct batch *batch)
{
    struct batch_rows *rows = &batch->rows;

    batch->journal = commit_driver_journal(&server->commits, group);
    rows->table = row_locks_hold(commit_driver_row_locks(&server->commits, group));
    rows->clock = rows->table != NULL ? row_locks_clock(rows->table) : 0;
    rows->now_ms = server->now_ms;
}

static void
hosted_start(struct call *call)
{
    const struct server_host *host = &call->session->server->options.host;
    struct hosted *hosted = (struct hosted *)(void *)call->bytes.bytes;
    ftk_status rc = FTK_OK;

    if (!hosted->borrows_db)
        rc = host->database(host->context, call->request.group, &hosted->db);
    if (hosted->batch.idle != NULL) {
        server__wait_mark(call->session->server, &hosted->wait);
        ftk_buffer_release(hosted->batch.out.buffer);
        hosted->idle.wait_ms = 0;
    }
    if (hosted->batch.partition_count > 0)
        term_lend(call->session->server, call->request.group, &hosted->batch);
    if (rc == FTK_OK)
        rc = host->submit_for != NULL
                 ? host->submit_for(host->context, &hosted->job, hosted->task.owner)
                 : host->submit(host->context, &hosted->job);
    if (rc == FTK_OK)
        return;
    resp_error(hosted->batch.out, "TRYAGAIN %s", ftk_error_last()->text);
    for (struct batch *batch = hosted->batch.next; batch != NULL; batch = batch->next)
        resp_error(batch->out, "TRYAGAIN %s", ftk_error_last()->text);
    handle_release(hosted);
    ftk_buffer_release(&hosted->deferred);
    batch_journal_release(hosted->batch.journal);
    row_locks_release(hosted->batch.rows.table);
    hosted_done(&hosted->job);
}

static void
queue_add(struct server *server, struct hosted *hosted)
{
    uint32_t group = hosted->call->request.group;
    struct batch_queue *queue = queue_find(server, group);

    if (queue == NULL) {
        struct ftk_buffer *queues = &server->batch_queues;

        if ((queue = (void *)ftk_buffer_reserve(queues, sizeof(*queue))) == NULL) {
            queues->failed = false;
            resp_error(hosted->batch.out, "NOMEM out of memory for the batch");
            hosted_end(hosted->call);
            return;
        }
        queues->size += sizeof(*queue);
        *queue = (struct batch_queue){.group = group};
    }
    *(queue->first != NULL ? &queue->last->next : &queue->first) = &hosted->batch;
    queue->last = &hosted->batch;
    queue->count++;
}

/* May the batch run now (rule 22)? */
static bool
passes(const struct batch_queue *queue, const struct batch *batch)
{
    if (batch->decides)
        return !queue->held.freezes;
    return !queue->held.delays || batch->finishes || batch->prepares;
}

static bool
queue_is_blocked(const struct batch_queue *queue, uint64_t now_ms)
{
    const uint32_t runs_max = now_ms < queue->turns_ms ? 1 : RUNS_MAX;

    if (queue->first == NULL || !passes(queue, queue->first))
        return true;
    return queue->slow_user != 0 || queue->runs >= runs_max;
}

/* Two full runs overlap: one executes while the other waits for a quorum.  More are in flight only
 * if commits are slow, as over a long link. */
static bool
run_is_due(const struct batch_queue *queue, uint64_t now_ms)
{
    if (queue_is_blocked(queue, now_ms))
        return false;
    if (queue->held.delays && queue->runs == 0) /* the delayed clients cannot add to the run */
        return true;
    return now_ms >= queue->due_ms || (queue->runs < 2 && queue->count >= RUN_BATCHES_AIM) ||
           (queue->runs == 0 && queue->count >= queue->expected);
}

static void
run_start(struct server *server, struct batch_queue *queue)
{
    struct batch *first = queue->first, *last = first;
    struct hosted *leader = hosted_of(first);

    if (queue->runs == 0 && queue->expected > 1 && !queue->held.delays) {
        bool vain = queue->count < queue->expected && queue->count < RUN_BATCHES_AIM;

        queue->backoff = vain ? (2 * queue->backoff + 1) & RUN_SKIPS_MAX : queue->backoff / 2;
        queue->skips = vain ? queue->backoff : 0;
    }
    queue->count--;
    for (size_t bytes = 0; last->next != NULL; last = last->next, queue->count--) {
        bytes += hosted_of(last)->call->bytes.size;
        if (bytes >= RUN_BYTES_AIM || !passes(queue, last->next))
            break;
        if (server->now_ms < queue->turns_ms && user_of(last->next) != user_of(first))
            break;
    }
    queue->first = last->next;
    last->next = NULL;
    for (struct batch *batch = first; batch != NULL; batch = batch->next)
        hosted_of(batch)->task.run = &leader->task;
    queue->running[queue->runs++] = leader;
    queue->due_ms = server->now_ms + RUN_WAIT_MS;
    FTK_ASSERT(!leader->turn.executes && leader->db == NULL);
    leader->rest = NULL; /* it may have led a run that yielded at once */
    leader->slow_ms = 0;
    leader->is_frozen = queue->held.freezes;
    leader->turn.yields = false;
    leader->full = is_full(server, queue->group);
    leader->deferred = commit_driver_take(&server->commits, queue->group);
    first->turn = &leader->turn;
    first->full = &leader->full;
    hosted_start(leader->call);
}

/*
 * One statement can add any amount of data, so the runs in flight must learn of a full disk.
 * A slow run makes all of them yield, because those that wait for the lock may be as slow.
 */
static void
runs_watch(struct server *server, struct batch_queue *queue)
{
    bool full = is_full(server, queue->group);

    for (uint32_t i = 0; i < queue->runs; i++) {
        struct hosted *run = queue->running[i];

        run->full = full;
        if (!run->turn.executes)
            continue;
        if (run->slow_ms == 0)
            run->slow_ms = server->now_ms + SLOW_MS;
        else if (server->now_ms >= run->slow_ms && queue->slow_user == 0)
            queue->slow_user = run->task.owner.user;
    }
    for (uint32_t i = 0; i < queue->runs && queue->slow_user != 0; i++)
        queue->running[i]->turn.yields = true;
    queue->watch_ms = server->now_ms + SERVER_ROOM_MS;
}

/* Rule 22: refuse the batches that may not prepare, and move those that pass to the front. */
static void
queue_hold(struct batch_queue *queue)
{
    struct batch *passing = NULL, **passing_end = &passing, *last_passing = NULL;

    queue->last = NULL;
    for (struct batch **link = &queue->first, *batch; (batch = *link) != NULL;) {
        if (batch->prepares && queue->held.refuses_parts) {
            *link = batch->next;
            queue->count--;
            ftk_buffer_release(batch->out.buffer);
            resp_error(batch->out, "LOCKED the partition is held for a snapshot");
            hosted_end(hosted_of(batch)->call);
        } else if (passes(queue, batch)) {
            *link = batch->next;
            *passing_end = last_passing = batch;
            passing_end = &batch->next;
        } else {
            queue->last = batch;
            link = &batch->next;
        }
    }
    *passing_end = queue->first;
    queue->first = passing;
    queue->last = queue->last != NULL ? queue->last : last_passing;
    FTK_ASSERT((queue->first == NULL) == (queue->count == 0));
}

bool
server__is_writing(const struct server *server, uint32_t group, bool commits)
{
    const struct batch_queue *queue = queue_find(server, group);

    for (uint32_t i = 0; queue != NULL && i < queue->runs; i++)
        if (!commits || !queue->running[i]->is_frozen)
            return true;
    return false;
}

uint64_t
server__batches_start(struct server *server)
{
    struct batch_queue *queues = (void *)server->batch_queues.bytes;
    size_t count = server->batch_queues.size / sizeof(*queues);
    uint64_t due_ms = UINT64_MAX;

    for (size_t i = count; i-- > 0;) {
        struct batch_queue *queue = &queues[i];

        if (queue->held.delays && queue->first != NULL) /* they have waited long enough */
            queue->due_ms = server->now_ms;
        queue->held = server__holding(server, queue->group);
        if (queue->held.delays)
            queue_hold(queue);
        while (run_is_due(queue, server->now_ms))
            run_start(server, queue);
        if (queue->held.delays)
            server__hold_observe(server, queue->group, queue->first != NULL, queue->runs > 0);
        if (queue->runs > 0 && server->now_ms >= queue->watch_ms)
            runs_watch(server, queue);
        if (queue->runs > 0 && queue->watch_ms < due_ms)
            due_ms = queue->watch_ms;
        if (!queue_is_blocked(queue, server->now_ms) && queue->due_ms < due_ms)
            due_ms = queue->due_ms;
        if (queue->first == NULL && queue->runs == 0 &&
            server->now_ms >= queue->due_ms + QUEUE_IDLE_MS)
            *queue = queues[--count];
    }
    server->batch_queues.size = count * sizeof(*queues);
    return due_ms;
}

static void
barrier_done(struct node_request *request)
{
    struct call *call = (struct call *)(void *)request;

    if (request->outcome == NODE_DONE) {
        hosted_start(call);
    } else {
        server__not_leader(call->session->server, reply_of(call), request->group);
        hosted_end(call);
    }
}

static bool
is_sql(const struct command *command)
{
    struct ftk_span name = command->arguments[0].bytes;

    return name.size == 8 && strncasecmp((const char *)name.bytes, "KILN.SQL", 8) == 0;
}

void
server__batch_place(struct batch *batch, const struct layout_database *database, uint32_t n)
{
    batch->partition = n;
    batch->partition_count = database->partition_count;
    batch->share = database->partitions[n].share;
    batch->is_successor = database->partitions[n].group != 0;
}

/* Copy the batch, which must outlive the session's input.  NULL: out of memory. */
static struct hosted *
hosted_build(const struct command *command, const struct target *target, struct ftk_buffer *bytes)
{
    const struct server_host *host = &command->server->options.host;
    size_t count = command->count - 2;
    size_t head = sizeof(struct hosted) + count * sizeof(struct ftk_span);
    size_t size = head + command->head.client.size;
    struct hosted *hosted;

    for (size_t n = 0; n < count; n++)
        size += command->arguments[2 + n].bytes.size;
    if ((hosted = (void *)ftk_buffer_reserve(bytes, size)) == NULL)
        return NULL;
    bytes->size = head;
    *hosted = (struct hosted){.job = {.run = hosted_run, .done = hosted_done}};
    hosted->batch = (struct batch){.arguments = hosted->arguments,
                                   .count = count,
                                   .is_sql = is_sql(command),
                                   .client = server__span_copy(bytes, command->head.client),
                                   .sequence = command->head.sequence};
    if (target->layout != NULL) {
        server__batch_place(&hosted->batch, target->layout, target->name.partition);
        hosted->batch.stale = command->session->read_only;
        hosted->batch.has_older_member = node_has_older_member(command->server->options.node);
        hosted->batch.await = host->await;
        hosted->batch.wall_us = host->wall_us(host->context);
        hosted->batch.rows.now_ms = command->server->now_ms;
        if (server__right_on(command->session, users_span(target->name.database)) >= USERS_WRITE)
            hosted->batch.rows.client = server__row_client(command->session, &hosted->client);
    }
    for (size_t n = 0; n < count; n++)
        hosted->arguments[n] = server__span_copy(bytes, command->arguments[2 + n].bytes);
    return hosted;
}

bool
server__database_serves(struct command *command, uint32_t group, bool writes)
{
    struct server *server = command->server;
    struct node_group_status status;
    bool serves;

    node_group_status(server->options.node, group, &status);
    if (writes)
        serves = status.writable;
    else if (command->session->read_only)
        serves = command->session->takes_any_lag || status.stale_ms <= server->options.stale_ms_max;
    else
        serves = status.role == NODE_LEADER;
    if (!serves)
        server__not_leader(server, command->out, group);
    return serves;
}

/* Returns true after acknowledging a RENEW, or a FINISH that is to share a later commit. */
static bool
finish_defer(struct command *command, uint32_t group, const struct batch *batch)
{
    struct server *server = command->server;
    struct batch_pending part;
    struct ftk_span votes;
    const bool has_committed = batch_may_finish_later(batch, &part);
    struct row_locks *locks =
        has_committed ? commit_driver_row_locks(&server->commits, group) : NULL;

    if (locks != NULL) /* the part's own locks still keep readers away */
        row_locks_part_leave(locks, part.serial);
    if (!batch->writes && batch->partition_count > 0)
        commit_driver_hurry(&server->commits, group);
    if (batch_renews(batch, &votes))
        commit_driver_renew(&server->commits, group, votes, server->now_ms);
    else if (!has_committed || server__holding(server, group).delays ||
             !commit_driver_defer(&server->commits, group, part, server->now_ms))
        return false;
    resp_array(command->out, 1);
    resp_status(command->out, "OK");
    return true;
}

/* NULL: the reply is written, or the session is cut. */
static struct call *
hosted_begin(struct command *command, const struct target *target, struct hosted *hosted,
             struct ftk_buffer bytes)
{
    struct server_task *task = &hosted->task;
    bool writes = hosted->batch.writes;

    if (writes && target->is_pinned && !server__resolve(command, 1, &(struct target){0}))
        return NULL;
    if (!writes && !server__pin_lend(command, target->group, &hosted->batch, &hosted->db))
        return NULL;
    hosted->borrows_db = hosted->db != NULL;
    if (!server__cursor_lend(command, target->group, &hosted->batch))
        return NULL;
    if (hosted->batch.snapshot != NULL)
        hosted->batch.schema_version = 0; /* it will never have a newer schema */
    if (!server__may(command, users_span(target->name.database),
                     writes ? USERS_WRITE : USERS_READ) ||
        (hosted->batch.snapshot == NULL &&
         !server__database_serves(command, target->group, writes)) ||
        finish_defer(command, target->group, &hosted->batch))
        return NULL;
    task->kind = TASK_BATCH;
    task->owner = server__owner(
        command->session, target->layout != NULL ? target->layout->id : target->group, writes);
    snprintf(task->database, sizeof(task->database), "%s", target->name.database);
    hosted->batch.sql_pool = command->server->options.host.sql_pool;
    hosted->batch.user = task->owner.user;
    hosted->batch.canceled = &task->canceled;
    hosted->batch.revoked = &task->revoked;
    return server__task_begin(command, task, bytes);
}

bool
server__batch_is_elsewhere(const struct command *command, uint32_t *group_out, bool *reads_out)
{
    const struct server *server = command->server;
    struct ftk_span text = command->arguments[1].bytes;
    char name[CATALOG_NAME_MAX + 1] = "";
    struct node_group_status status;
    struct catalog_database entry;

    if (text.size > 0 && text.size <= CATALOG_NAME_MAX)
        memcpy(name, text.bytes, text.size);
    *group_out = 1;
    *reads_out = false;
    if (command->session->cursor != NULL && command->count == 3)
        return false; /* such as NEXT, which only this node can serve */
    if (!catalog_find(node_catalog(server->options.node), name, &entry))
        return server__scope(text).size == text.size && server__partitioned(server, text) == NULL &&
               node_leader(server->options.node, 1) != server->id;
    node_group_status(server->options.node, entry.id, &status);
    *group_out = entry.id;
    *reads_out = !status.writable;
    if (*reads_out && is_sql(command))
        *reads_out = !batch_sql_writes(command->arguments[2].bytes);
    for (size_t n = 2; *reads_out && !is_sql(command) && n < command->count;) {
        const struct batch_operation *operation = batch_operation_find(command->arguments[n].bytes);

        *reads_out = operation != NULL && (operation->flags & BATCH_WRITES) == 0;
        n += 1 + (operation != NULL ? operation->arity : 0);
    }
    return !status.writable;
}

void
server__batch(struct command *command)
{
    struct server *server = command->server;
    struct ftk_buffer bytes = {0};
    struct target target;
    struct hosted *hosted;
    struct call *call = NULL;

    if (server__gateway(command))
        return;
    if (!server__pin_resolve(command, 1, &target) && !server__resolve(command, 1, &target))
        return;
    if ((hosted = hosted_build(command, &target, &bytes)) == NULL)
        resp_error(command->out, "NOMEM out of memory for the batch");
    else if ((target.layout == NULL ||
              server__partition_admit(command, target.layout, &hosted->batch.schema_version)) &&
             batch_check(&hosted->batch, command->out))
        call = hosted_begin(command, &target, hosted, bytes);
    if (call == NULL) {
        if (hosted != NULL && hosted->batch.cursor != NULL)
            server__cursor_settle(command->session, command->out);
        ftk_buffer_release(&bytes);
        return;
    }
    hosted->call = call;
    hosted->task.activity = server__task_activity(command, target.group);
    hosted->batch.starts = hosted_starts;
    hosted->host = &server->options.host;
    hosted->batch.out = reply_of(call);
    if (hosted->batch.may_wait && hosted->batch.snapshot == NULL) {
        hosted->batch.idle = &hosted->idle;
        hosted->wait = (struct server_wait){.call = call, .run = hosted_start, .end = hosted_end};
    }
    call->request = (struct node_request){
        .kind = NODE_READ, .group = target.group, .done = barrier_done, .client = command->session};
    if (hosted->batch.writes) {
        queue_add(server, hosted);
    } else if (command->session->read_only || hosted->batch.snapshot != NULL) {
        hosted_start(call);
    } else if (node_submit(server->options.node, &call->request)) {
        server->submitted = true;
    } else {
        resp_error(reply_of(call), "TRYAGAIN The node has too much to do");
        hosted_end(call);
    }
}
