/* SPDX-License-Identifier: Apache-2.0 */
/* replication/api/cluster_api_databases.c -- kiln_cluster.h: databases and their transactions. */
#include <stdio.h>
#include <string.h>

#include "engine/api/api_replica.h"
#include "ftk/random.h"
#include "replication/api/cluster_api_internal.h"
#include "replication/node/node_partitions.h"

struct database_call {
    struct call call;
    struct catalog_database wish;
    uint32_t flags;
    bool listed; /* the catalog has this call's database */
    kiln_db *db;
    struct ftk_error reason; /* why the last request was not made */
};

struct barrier_call {
    struct call call;
    struct node_request request;
    uint64_t term; /* that must still be current; 0: any */
    bool submitted, answered;
};

static ftk_status
database_call_init(struct database_call *call, const char *name)
{
    ftk_status rc = catalog_name_check(name);

    if (rc == FTK_OK)
        snprintf(call->wish.name, sizeof(call->wish.name), "%s", name);
    ftk_random_system(&call->wish.nonce, sizeof(call->wish.nonce));
    return rc;
}

/* Ask again for the creation, or with wish.id for the drop, if that is due. */
static ftk_status
change_await(struct database_call *call, struct node *node)
{
    if (call_may_ask(&call->call)) {
        ftk_status rc = call->wish.id != 0 ? node_database_drop(node, call->wish.id)
                                           : node_database_create(node, &call->wish);

        if (rc == FTK_OK)
            rc = FTK_ANSWER(FTK_INUSE, "the cluster has not confirmed the change of its catalog; "
                                       "see the log of its leader");
        if (rc != FTK_INUSE)
            return rc;
        ftk_error_copy(&call->reason, rc);
    }
    return FTK_FAIL(FTK_WOULDBLOCK, "%s", call->reason.text);
}

/* ---- opening and creating ---- */

static kiln_status replica_catch_up(kiln_db *db, uint64_t term);

static ftk_status
open_step(struct call *call, struct node *node)
{
    struct database_call *open = (struct database_call *)call;
    struct node_group_status status;
    struct catalog_database entry;
    ftk_status rc = call_find(call, open->wish.name, &entry);

    if (rc != FTK_OK && rc != FTK_UNSUPPORTED && (open->flags & KILN_CREATE) && !open->listed)
        return change_await(open, node);
    if (rc != FTK_OK)
        return rc;
    open->listed = entry.nonce == open->wish.nonce;
    if (!open->listed && (open->flags & KILN_EXCLUSIVE))
        return FTK_FAIL(FTK_EXISTS, "database %s already exists", entry.name);
    node_group_status(node, entry.id, &status);
    if (open->listed && (status.role == NODE_LEADER ? !status.writable : status.leader == 0))
        return FTK_FAIL(FTK_WOULDBLOCK, "database %s was created, but has no quorum yet",
                        entry.name);
    rc = databases_acquire(call->owner->host.databases, entry.id, &open->db);
    if (rc == FTK_OK)
        api_replica_catch_up_set(open->db, replica_catch_up);
    return rc;
}

kiln_status
kiln_node_db(kiln_node *node, const char *name, uint32_t flags, kiln_db **db_out)
{
    struct database_call open = {.call.step = open_step, .flags = flags};
    ftk_status rc = database_call_init(&open, name);

    if (rc == FTK_OK && flags != 0 && flags != KILN_CREATE &&
        flags != (KILN_CREATE | KILN_EXCLUSIVE))
        rc = FTK_FAIL(FTK_INVALID,
                      "invalid flags %#x: only KILN_CREATE, optionally with KILN_EXCLUSIVE, is "
                      "allowed",
                      flags);
    if (rc == FTK_OK)
        rc = call_run(node, &open.call, node->options.timeout_ms);
    *db_out = open.db;
    return call_answer(node, rc);
}

static ftk_status
absent_step(struct call *call, struct node *node)
{
    const char *name = ((struct database_call *)call)->wish.name;
    struct catalog_database entry;
    struct node_status self;
    ftk_status rc = call_find(call, name, &entry);

    if (rc == FTK_OK)
        return FTK_FAIL(FTK_EXISTS, "database %s already exists", name);
    if (rc != FTK_NOTFOUND)
        return rc;
    node_status(node, &self);
    if (node_member_status(node, self.id).read_replica)
        return FTK_ANSWER(FTK_STATE, "a read replica cannot import a database: use a voter");
    return FTK_OK;
}

static ftk_status
seeded_create(kiln_node *node, const char *name, kiln_db *source,
              const kiln_restore_options *restore, kiln_db **db_out)
{
    struct database_call open = {
        .call.step = absent_step, .wish.seeded = true, .flags = KILN_CREATE | KILN_EXCLUSIVE};
    ftk_status rc;

    FTK_TRY(database_call_init(&open, name));
    FTK_TRY(call_run(node, &open.call, node->options.timeout_ms));
    FTK_TRY(databases_seed(node->host.databases, &open.wish, source, restore));
    open.call.step = open_step;
    rc = call_run(node, &open.call, node->options.timeout_ms);
    if (rc != FTK_OK && !open.listed)
        databases_unseed(node->host.databases, &open.wish);
out:
    *db_out = open.db;
    return call_answer(node, rc);
}

kiln_status
kiln_node_db_import(kiln_node *node, const char *name, kiln_db *source, kiln_db **db_out)
{
    return seeded_create(node, name, source, NULL, db_out);
}

kiln_status
kiln_node_db_restore(kiln_node *node, const char *name, const kiln_restore_options *options,
                     kiln_db **db_out)
{
    *db_out = NULL;
    if (options == NULL || options->flags != 0 || options->rfl_dir != NULL)
        return FTK_ANSWER(FTK_INVALID, "a restore into a cluster needs options, without flags and "
                                       "without rfl_dir");
    return seeded_create(node, name, NULL, options, db_out);
}

/* ---- dropping and listing ---- */

static ftk_status
drop_step(struct call *call, struct node *node)
{
    struct database_call *drop = (struct database_call *)call;
    struct catalog_database entry;
    ftk_status rc;

    if (drop->wish.id == 0) {
        rc = call_find(call, drop->wish.name, &entry);
        if (rc != FTK_OK)
            return rc;
        drop->wish.id = entry.id;
    }
    if (!node_has_group(node, drop->wish.id))
        return FTK_OK;
    return change_await(drop, node);
}

kiln_status
kiln_node_db_drop(kiln_node *node, const char *name)
{
    struct database_call drop = {.call.step = drop_step};
    ftk_status rc = database_call_init(&drop, name);

    if (rc != FTK_OK)
        return call_answer(node, rc);
    return call_run(node, &drop.call, node->options.timeout_ms);
}

static ftk_status
next_step(struct call *call, struct node *node)
{
    struct catalog_database *found = &((struct database_call *)call)->wish, after = *found, entry;
    struct ftk_reader reader = catalog_begin(node_catalog(node));

    while (catalog_next(&reader, &entry)) {
        if (strcmp(entry.name, after.name) > 0 &&
            (found->id == 0 || strcmp(entry.name, found->name) < 0))
            *found = entry;
    }
    return found->id != 0 ? FTK_OK : FTK_ANSWER(FTK_NOTFOUND, "there are no more databases");
}

kiln_status
kiln_node_db_next(kiln_node *node, const char *after, char *buffer, size_t buffer_size)
{
    struct database_call next = {.call.step = next_step};
    ftk_status rc;

    snprintf(next.wish.name, sizeof(next.wish.name), "%s", after != NULL ? after : "");
    rc = call_run(node, &next.call, 0);
    if (rc == FTK_OK && strlen(next.wish.name) >= buffer_size)
        rc = FTK_FAIL(FTK_TRUNCATED, "the name needs a buffer of %zu bytes",
                      strlen(next.wish.name) + 1);
    if (rc == FTK_OK)
        memcpy(buffer, next.wish.name, strlen(next.wish.name) + 1);
    return rc;
}

/* ---- transactions ---- */

kiln_status
kiln_txn_commit_token(kiln_txn *txn, kiln_token *token_out)
{
    return changes_commit(txn, &token_out->term, &token_out->sequence);
}

static ftk_status
outcome_await(kiln_db *db, kiln_token token, uint32_t timeout_ms)
{
    void *host;
    uint32_t id;
    ftk_status rc = database_identify(db, &id, &host);

    return rc != FTK_OK ? rc : database_outcome(db, token.term, token.sequence, timeout_ms);
}

kiln_status
kiln_token_wait(kiln_db *db, kiln_token token, uint32_t timeout_ms)
{
    if (token.term == 0 || token.sequence == 0)
        return FTK_ANSWER(FTK_INVALID, "the token does not identify a commit");
    return outcome_await(db, token, timeout_ms);
}

kiln_status
kiln_txn_begin_after(kiln_db *db, kiln_token token, uint32_t timeout_ms, kiln_txn **txn_out)
{
    ftk_status rc = outcome_await(db, (kiln_token){0, token.sequence}, timeout_ms);

    *txn_out = NULL;
    return rc != FTK_OK ? (kiln_status)rc : kiln_txn_begin(db, KILN_READ_STALE, txn_out);
}

static void
barrier_done(struct node_request *request)
{
    char *call = (char *)request - offsetof(struct barrier_call, request);

    ((struct barrier_call *)call)->answered = true;
}

/* The call has no time limit: the node holds the request, and answers it in a bounded time. */
static ftk_status
barrier_step(struct call *call, struct node *node)
{
    struct barrier_call *barrier = (struct barrier_call *)call;
    struct node_group_status status;

    if (barrier->submitted && !barrier->answered)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the read barrier is not answered yet");
    if (!node_has_group(node, barrier->request.group))
        return FTK_ANSWER(FTK_NOTFOUND, "the database was dropped");
    if (barrier->term != 0) {
        node_group_status(node, barrier->request.group, &status);
        if (status.term != barrier->term)
            return FTK_ANSWER(FTK_NOT_LEADER, "leadership was lost");
        /* A deposed leader applies nothing while its writer is open, so it must not wait. */
        barrier->request.relays = status.role != NODE_LEADER;
    }
    if (!barrier->answered) {
        barrier->submitted = node_submit(node, &barrier->request);
        return FTK_ANSWER(FTK_WOULDBLOCK, "the read barrier is not answered yet");
    }
    if (barrier->request.outcome == NODE_DONE)
        return FTK_OK;
    return FTK_ANSWER(FTK_NOT_LEADER, "no quorum has confirmed that this replica is current; "
                                      "try again, or ask for a stale read");
}

/* See db_sink.catch_up.  A node that does not lead asks the leader. */
static kiln_status
replica_catch_up(kiln_db *db, uint64_t term)
{
    struct barrier_call barrier = {
        .call.step = barrier_step,
        .term = term,
        .request = {.kind = NODE_READ, .relays = true, .done = barrier_done}};
    struct barrier_call *copy;
    kiln_node *owner;
    void *host;
    ftk_status rc;

    FTK_TRY(database_identify(db, &barrier.request.group, &host));
    owner = ((struct host *)host)->options.owner.context;
    if (pthread_equal(pthread_self(), owner->thread.os))
        FTK_TRY(FTK_ANSWER(FTK_STATE, "cannot read a replica from a callback of its node"));
    if (term != 0) { /* the end of a writer is never interrupted */
        rc = call_run(owner, &barrier.call, UINT32_MAX);
    } else {
        FTK_TRY(FTK_NEW(&copy));
        *copy = barrier;
        rc = call_run_interruptible(owner, &copy->call);
    }
out:
    return rc;
}

kiln_status
kiln_txn_begin_linearizable(kiln_db *db, kiln_txn **txn_out)
{
    void *host;
    uint32_t id;
    const ftk_status rc = database_identify(db, &id, &host);

    *txn_out = NULL;
    return rc != FTK_OK ? (kiln_status)rc : kiln_txn_begin(db, KILN_READ, txn_out);
}
