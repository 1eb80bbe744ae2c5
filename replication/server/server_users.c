/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_users.c -- KILN.USER and KILN.RELOAD.
 *
 * The leader turns a change into the next table of users, proposes it once, and replies with its
 * revision when its own catalog has it.
 */
#include "kiln.h"
#include "replication/server/server_internal.h"

enum { CHANGE_MS = 30000 };

enum verb { ADD, PASSWORD, GRANT, REMOVE };

static struct ftk_span
argument(const struct command *command, size_t n)
{
    FTK_ASSERT(n < command->count);
    return command->arguments[n].bytes;
}

/* ---- the next table ---- */

/* Apply the pairs of a scope and a right from argument n on. */
static ftk_status
grants_apply(const struct command *command, size_t n, struct ftk_buffer *grants)
{
    ftk_status rc = FTK_OK;

    if ((command->count - n) % 2 != 0)
        return FTK_ANSWER(FTK_INVALID, "each database needs a right");
    for (; n < command->count && rc == FTK_OK; n += 2) {
        struct users_grant grant = {argument(command, n), USERS_NONE};
        struct ftk_buffer next = {0};

        while (!server__is(argument(command, n + 1), users_right_name(grant.right))) {
            if (grant.right++ == USERS_ADMIN)
                return FTK_ANSWER(FTK_INVALID, "a right is read, write, admin or none");
        }
        rc = users_grant_set(ftk_buffer_span(grants), grant, &next);
        ftk_buffer_release(grants);
        *grants = next;
    }
    return rc;
}

static ftk_status
lockout_check(const struct server *server, struct ftk_span users)
{
    struct user user;

    for (struct ftk_reader reader = users_begin(users); users_next(&reader, &user);) {
        if (users_right_on(user.grants, users_span(USERS_ALL)) == USERS_ADMIN)
            return FTK_OK;
    }
    if (server->options.password != NULL)
        return FTK_OK;
    return FTK_ANSWER(FTK_STATE,
                      "without --password-file, one user must have the admin right on " USERS_ALL
                      ", or nobody could manage the cluster");
}

/* `secret` is used by ADD and PASSWORD. */
static ftk_status
table_next(const struct command *command, enum verb verb, const struct users_secret *secret,
           struct ftk_buffer *next)
{
    struct ftk_span users = server__users(command->server), name = argument(command, 2);
    struct ftk_buffer grants = {0};
    struct user user;
    ftk_status rc;

    FTK_TRY(users_name_check(name));
    if (users_find(users, name, &user) == (verb == ADD))
        FTK_TRY(FTK_FAIL(verb == ADD ? FTK_EXISTS : FTK_NOTFOUND,
                         verb == ADD ? "user %.*s already exists" : "there is no user %.*s",
                         SERVER_QUOTE(name)));
    if (verb == ADD) {
        user = (struct user){0};
        memcpy(user.name, name.bytes, name.size);
    }
    if (verb == ADD || verb == PASSWORD) {
        if (argument(command, 3).size == 0)
            FTK_TRY(FTK_ANSWER(FTK_INVALID, "the password is empty"));
        user.secret = *secret;
    }
    if (verb == ADD || verb == GRANT) {
        ftk_buffer_add(&grants, user.grants.bytes, user.grants.size);
        FTK_TRY(ftk_buffer_status(&grants));
        FTK_TRY(grants_apply(command, verb == ADD ? 4 : 3, &grants));
        user.grants = ftk_buffer_span(&grants);
    }
    FTK_TRY(users_change(users, &user, verb == REMOVE, next));
    if (verb != PASSWORD)
        rc = lockout_check(command->server, ftk_buffer_span(next));
out:
    ftk_buffer_release(&grants);
    return rc;
}

/* ---- changing it ---- */

/* Returns FTK_WOULDBLOCK once it is proposed, and FTK_INUSE if it is to be tried again. */
static ftk_status
change_propose(struct command *command, enum verb verb, uint64_t term)
{
    struct session_access *access = command->session->access;
    struct node *node = command->server->options.node;
    struct ftk_buffer next = {0};
    ftk_status rc;

    if (!node_catalog_is_current(node))
        return FTK_ANSWER(FTK_INUSE, "another catalog change is in progress");
    FTK_TRY(table_next(command, verb, &access->secret, &next));
    FTK_TRY(node_users_set(node, ftk_buffer_span(&next)));
    command->server->submitted = command->session->progress.proposed = true;
    access->change_term = term;
    access->change_revision = users_revision(ftk_buffer_span(&next));
    rc = FTK_ANSWER(FTK_WOULDBLOCK, "the change is not committed yet");
out:
    ftk_buffer_release(&next);
    return rc;
}

/* Within one term, the proposed revision can only be this session's. */
static void
change_await(struct command *command, const struct node_group_status *status, bool late)
{
    const struct session_access *access = command->session->access;
    bool leads = status->role == NODE_LEADER && status->term == access->change_term;

    if (leads && users_revision(server__users(command->server)) >= access->change_revision)
        resp_integer(command->out, (int64_t)access->change_revision);
    else if (leads && !late)
        command->again = true;
    else
        resp_error(command->out, "UNKNOWN The cluster has not confirmed the change");
}

static void
change_step(struct command *command, enum verb verb)
{
    struct server *server = command->server;
    struct session *session = command->session;
    bool hashes = verb == ADD || verb == PASSWORD;
    struct node_group_status status;
    ftk_status rc;

    if (!session->waiting)
        session->wait_ms = server->now_ms;
    if (server->id == 0 || node_failure(server->options.node) != NULL) {
        resp_error(command->out, "%s This node is not a working member of a cluster",
                   session->progress.proposed ? "UNKNOWN" : "CLUSTERDOWN");
        return;
    }
    node_group_status(server->options.node, 1, &status);
    if (session->progress.proposed) {
        change_await(command, &status, server->now_ms - session->wait_ms >= CHANGE_MS);
        return;
    }
    if (status.role != NODE_LEADER) {
        server__not_leader(server, command->out, 1);
        return;
    }
    if (server__access(session) == NULL ||
        (hashes && !server__slow(command, SLOW_HASH, argument(command, 3), NULL)))
        return;
    if (hashes && (rc = session->access->error.status) != FTK_OK)
        ftk_error_set(&session->access->error);
    else
        rc = change_propose(command, verb, status.term);
    if (rc == FTK_WOULDBLOCK || (rc == FTK_INUSE && server->now_ms - session->wait_ms < CHANGE_MS))
        command->again = true;
    else
        resp_error(command->out, "%s %s", kiln_status_name(rc), ftk_error_last()->text);
}

static void
change(struct command *command, enum verb verb)
{
    change_step(command, verb);
    command->session->waiting = command->again;
}

void
server__user_add(struct command *command)
{
    change(command, ADD);
}

void
server__user_password(struct command *command)
{
    struct session *session = command->session;
    struct ftk_span name = argument(command, 2), own = users_span(server__user_name(session));

    if (session->waiting || (name.size == own.size && !memcmp(name.bytes, own.bytes, own.size)) ||
        server__may(command, users_span(USERS_ALL), USERS_ADMIN))
        change(command, PASSWORD);
}

void
server__user_grant(struct command *command)
{
    change(command, GRANT);
}

void
server__user_remove(struct command *command)
{
    change(command, REMOVE);
}

/* ---- reading it ---- */

static void
grants_write(struct resp_out out, struct ftk_span grants)
{
    struct users_grant grant;
    uint64_t count = 0;

    for (struct ftk_reader reader = {.left = grants}; users_grant_next(&reader, &grant);)
        count++;
    resp_map(out, count);
    for (struct ftk_reader reader = {.left = grants}; users_grant_next(&reader, &grant);) {
        resp_bulk(out, grant.scope.bytes, grant.scope.size);
        resp_text(out, users_right_name(grant.right));
    }
}

void
server__user_list(struct command *command)
{
    struct ftk_span users = server__users(command->server);
    struct user user;
    uint64_t count = 0;

    for (struct ftk_reader reader = users_begin(users); users_next(&reader, &user);)
        count++;
    resp_array(command->out, count);
    for (struct ftk_reader reader = users_begin(users); users_next(&reader, &user);) {
        resp_array(command->out, 2);
        resp_text(command->out, user.name);
        grants_write(command->out, user.grants);
    }
}

void
server__user_revision(struct command *command)
{
    resp_integer(command->out, (int64_t)users_revision(server__users(command->server)));
}

void
server__user_whoami(struct command *command)
{
    resp_text(command->out, server__user_name(command->session));
}

/* ---- KILN.RELOAD ---- */

void
server__tls_reload(struct command *command)
{
    if (command->server->options.host.reload == NULL)
        resp_error(command->out, "ERR this node does not use TLS");
    else if (!server__slow(command, SLOW_RELOAD, (struct ftk_span){0}, NULL))
        return;
    else if (command->session->access->error.status != FTK_OK)
        resp_error(command->out, "ERR %s", command->session->access->error.text);
    else
        server__ok(command);
}
