/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_access.c -- authentication, and the check of a command's rights. */
#include <stdio.h>

#include "replication/server/server_partitions.h"

struct ftk_span
server__users(const struct server *server)
{
    return catalog_users(node_catalog(server->options.node));
}

static bool
has_users(const struct server *server)
{
    return users_begin(server__users(server)).left.size > 0;
}

static bool
is_open(const struct server *server)
{
    if (server->options.password != NULL || server->options.needs_users)
        return false;
    return !has_users(server) && node_knows_users(server->options.node);
}

bool
server_admits_nobody(const struct server *server)
{
    const struct node *node = server->options.node;

    if (!server->options.needs_users || server->id == 0)
        return false;
    return node_catalog_is_current(node) && node_knows_users(node) && !has_users(server);
}

/* ---- who a session is ---- */

static bool
is_named(const struct session *session)
{
    return session->access != NULL && session->access->name[0] != 0;
}

/* Returns false if the user is gone, or has another password. */
static bool
grants_find(struct session *session, struct ftk_span *grants_out)
{
    struct ftk_span users = server__users(session->server);
    struct session_access *access = session->access;
    struct user user;

    if (!access->revoked && access->revision != users_revision(users)) {
        access->revision = users_revision(users);
        access->revoked = !users_find(users, users_span(access->name), &user) ||
                          memcmp(user.secret.salt, access->salt, USERS_SALT_BYTES) != 0;
        access->grants_size = access->revoked ? 0 : user.grants.size;
        access->grants_offset =
            access->grants_size > 0 ? (size_t)(user.grants.bytes - users.bytes) : 0;
    }
    if (access->revoked)
        return false;
    FTK_ASSERT(access->grants_offset + access->grants_size <= users.size);
    *grants_out = (struct ftk_span){users.bytes + access->grants_offset, access->grants_size};
    return true;
}

bool
server__is_authenticated(struct session *session)
{
    struct ftk_span grants;

    if (is_named(session))
        return grants_find(session, &grants);
    return session->gave_password || is_open(session->server);
}

bool
server__is_signed_out(struct session *session)
{
    return is_named(session) && !server__is_authenticated(session);
}

bool
server__is_removed(struct session *session)
{
    struct user user;

    return server__is_signed_out(session) &&
           !users_find(server__users(session->server), users_span(session->access->name), &user);
}

const char *
server__user_name(const struct session *session)
{
    return is_named(session) ? session->access->name : "default";
}

void
server__sign_out(struct session *session)
{
    session->gave_password = false;
    if (session->access != NULL)
        session->access->name[0] = 0;
}

/* ---- rights ---- */

enum users_right
server__right_on(struct session *session, struct ftk_span scope)
{
    struct ftk_span grants;

    if (!is_named(session))
        return server__is_authenticated(session) ? USERS_ADMIN : USERS_NONE;
    return grants_find(session, &grants) ? users_right_on(grants, scope) : USERS_NONE;
}

static const char *
right_denial(struct session *session, struct ftk_span scope, enum users_right right)
{
    if (server__right_on(session, scope) >= right)
        return NULL;
    FTK_FAIL(FTK_READONLY, "user %s needs the %s right on %.*s", server__user_name(session),
             users_right_name(right), SERVER_QUOTE(scope));
    return "NOPERM";
}

bool
server__may(struct command *command, struct ftk_span scope, enum users_right right)
{
    const char *code = right_denial(command->session, scope, right);

    if (code != NULL)
        resp_error(command->out, "%s %s", code, ftk_error_last()->text);
    return code == NULL;
}

bool
server__awaits_users(const struct server *server)
{
    return server->options.password == NULL && !node_knows_users(server->options.node);
}

static const char *
login_denial(const struct server *server)
{
    if (server__awaits_users(server)) {
        FTK_ANSWER(FTK_STATE, "This node has not received the cluster's users yet");
        return "TRYAGAIN";
    }
    if (server_admits_nobody(server))
        FTK_ANSWER(FTK_STATE, "This node admits no client from the network until it has "
                              "--password-file, or its cluster has a user");
    else
        FTK_ANSWER(FTK_STATE, "Authentication required.");
    return "NOAUTH";
}

const char *
server__denial(const struct command *command, const char *name, enum needs needs)
{
    struct session *session = command->session;
    const struct transaction *transaction = &session->transaction;
    struct ftk_span redis = users_span(USERS_REDIS), database = {0};
    size_t n;

    if (needs == NEEDS_NOTHING || (needs == NEEDS_LOGIN_IF_MEMBER && command->server->id == 0))
        return NULL;
    if (!server__is_authenticated(session))
        return login_denial(command->server);
    if (!is_named(session))
        return NULL;
    n = strchr(name, '|') != NULL ? 2 : 1;
    if (n < command->count && command->arguments[n].bytes.bytes != NULL)
        database = server__scope(command->arguments[n].bytes);
    switch (needs) {
    case NEEDS_LOGIN:
    case NEEDS_LOGIN_IF_MEMBER: return NULL;
    case NEEDS_REDIS_READ: return right_denial(session, redis, USERS_READ);
    case NEEDS_REDIS_WRITE: return right_denial(session, redis, USERS_WRITE);
    case NEEDS_REDIS_ADMIN: return right_denial(session, redis, USERS_ADMIN);
    case NEEDS_QUEUED:
        return right_denial(session, redis,
                            transaction->writes               ? USERS_WRITE
                            : transaction->count_of_shard > 0 ? USERS_READ
                                                              : USERS_NONE);
    case NEEDS_READ: return right_denial(session, database, USERS_READ);
    case NEEDS_WRITE: return right_denial(session, database, USERS_WRITE);
    case NEEDS_ADMIN: return right_denial(session, database, USERS_ADMIN);
    default: return right_denial(session, users_span(USERS_ALL), USERS_ADMIN);
    }
}

/* ---- authentication ---- */

/* The work depends on the size of the guess alone, and no branch on a byte of either. */
static bool
password_matches(const char *password, struct ftk_span guess)
{
    size_t size = strlen(password), at = 0;
    volatile size_t difference = size ^ guess.size;

    for (size_t i = 0; i < guess.size; i++) {
        difference |= (size_t)(guess.bytes[i] ^ (uint8_t)password[at]);
        at += at < size;
    }
    return difference == 0;
}

static bool
wrong_password(struct command *command)
{
    command->server->counts.authentications_failed++;
    resp_error(command->out, "WRONGPASS invalid username-password pair or user is disabled.");
    return false;
}

static bool
default_authenticate(struct command *command, struct ftk_span guess)
{
    const char *password = command->server->options.password;

    if (password != NULL ? !password_matches(password, guess) : !is_open(command->server))
        return wrong_password(command);
    server__sign_out(command->session);
    command->session->gave_password = password != NULL;
    return true;
}

/* An unknown name costs a hash too, so that the delay does not reveal which users exist. */
static bool
named_authenticate(struct command *command, struct ftk_span name, struct ftk_span password)
{
    struct session *session = command->session;
    struct user user;
    bool known = users_find(server__users(command->server), name, &user);

    if (!known || !server__password_is_cached(command->server, &user.secret, password)) {
        if (!server__slow(command, SLOW_VERIFY, password, known ? &user.secret : NULL))
            return false;
        if (session->access->error.status == FTK_NOMEM) {
            resp_error(command->out, "TRYAGAIN %s", session->access->error.text);
            return false;
        }
        if (session->access->error.status == FTK_UNSUPPORTED) {
            resp_error(command->out, "ERR %s", session->access->error.text);
            return false;
        }
        /* The password may have changed while the job ran. */
        if (!known || session->access->error.status != FTK_OK ||
            memcmp(&session->access->secret, &user.secret, sizeof(user.secret)) != 0)
            return wrong_password(command);
    }
    if (server__access(session) == NULL)
        return false;
    session->gave_password = false;
    *session->access = (struct session_access){0};
    memcpy(session->access->name, user.name, sizeof(user.name));
    memcpy(session->access->salt, user.secret.salt, USERS_SALT_BYTES);
    return true;
}

static bool
authenticate(struct command *command, struct ftk_span user, struct ftk_span password)
{
    const struct server *server = command->server;

    if (user.size == strlen("default") && memcmp(user.bytes, "default", user.size) == 0)
        return default_authenticate(command, password);
    if (server->id == 0)
        resp_error(command->out, "NOTMEMBER This node has no users until it joins a cluster");
    else if (!node_knows_users(server->options.node))
        resp_error(command->out, "TRYAGAIN This node has not received the cluster's users yet");
    else if (!has_users(server))
        return wrong_password(command);
    else if (command->in_transaction)
        resp_error(command->out, "ERR AUTH with a user is not allowed inside a transaction");
    else
        return named_authenticate(command, user, password);
    return false;
}

bool
server__authenticate(struct command *command, struct ftk_span user, struct ftk_span password)
{
    if (!authenticate(command, user, password))
        return false;
    server__forward_login(command->session, user, password);
    return true;
}
