/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_access.h -- who a session is, and what it may do (rule 16).
 *
 * A session is a named user of the catalog, or the *default user*, who has every right.  It becomes
 * the default user with the node's password, or at once if there is no password and no user,
 * unless server_options.needs_users is set.
 */
#ifndef REPLICATION_SERVER_ACCESS_H
#define REPLICATION_SERVER_ACCESS_H

#include "replication/users.h"

struct command;
struct server;
struct session;

/* What a command requires.  The zero value is the strictest. */
enum needs {
    NEEDS_CLUSTER_ADMIN, /* admin on USERS_ALL */
    NEEDS_NOTHING,
    NEEDS_LOGIN,
    NEEDS_LOGIN_IF_MEMBER, /* a node that waits to be joined has no users yet */
    NEEDS_REDIS_READ,
    NEEDS_REDIS_WRITE,
    NEEDS_REDIS_ADMIN,
    NEEDS_QUEUED, /* what the commands of the transaction require */
    /* On the database that the first argument after the command or subcommand names. */
    NEEDS_READ,
    NEEDS_WRITE,
    NEEDS_ADMIN,
};

#define ACCESS_CACHE_SIZE 256
#define ACCESS_DIGEST_BYTES 32

/* The server's part.  All zero at first. */
struct server_access {
    struct slow_job *first, *last; /* the first is running */
    uint32_t jobs;
    /* Salted SHA-256 digests of passwords that have passed the slow check; replaced in turn. */
    uint8_t verified[ACCESS_CACHE_SIZE][ACCESS_DIGEST_BYTES];
    uint32_t verified_count;
    uint64_t revision; /* of the users, when the sessions were last marked for review */
};

/* A session's part, allocated when it is first needed. */
struct session_access {
    char name[USERS_NAME_MAX + 1];  /* empty: the session is not a named user */
    uint8_t salt[USERS_SALT_BYTES]; /* of the password with which it authenticated */
    uint64_t revision;              /* of the table in which its grants lie here: */
    size_t grants_offset, grants_size;
    bool revoked; /* the user was removed, or got another password */

    /* The result of its last slow job. */
    struct users_secret secret;
    struct ftk_error error;
    uint64_t change_term, change_revision; /* of the change that it has proposed */
};

/* ---- server_access.c ---- */

struct ftk_span server__users(const struct server *server);
/* The node has just joined, and cannot tell yet whether a client needs a password. */
bool server__awaits_users(const struct server *server);
bool server__is_authenticated(struct session *session);
bool server__is_signed_out(
    struct session *session);                     /* its named user's password is not valid now */
bool server__is_removed(struct session *session); /* its named user no longer exists */
const char *server__user_name(const struct session *session);
enum users_right server__right_on(struct session *session, struct ftk_span scope);
/* Returns NULL if the command may run.  Otherwise the code of its error, whose message is the
 * thread's last error.  `name` is that of the table. */
const char *server__denial(const struct command *command, const char *name, enum needs needs);
/* Returns false after writing the error. */
bool server__may(struct command *command, struct ftk_span scope, enum users_right right);
/* Returns false after writing the error, or with command->again while the password is checked. */
bool server__authenticate(struct command *command, struct ftk_span user, struct ftk_span password);
void server__sign_out(struct session *session);

/* ---- server_revoke.c ---- */

void server__users_watch(struct server *server);
bool server__review(struct session *session); /* true: it has ended the session */

/* ---- server_slow.c: work that is too slow for the loop ---- */

enum slow_kind {
    SLOW_VERIFY, /* succeeds if `password` has the hash in `secret` */
    SLOW_HASH,   /* hashes `password` with a new salt */
    SLOW_RELOAD, /* server_host.reload */
};

/*
 * Returns true when the job has run; its result is in session->access.  Otherwise it has set
 * command->again, or written an error.  Without a `secret`, SLOW_VERIFY fails.
 */
bool server__slow(struct command *command, enum slow_kind kind, struct ftk_span password,
                  const struct users_secret *secret);
bool server__password_is_cached(const struct server *server, const struct users_secret *secret,
                                struct ftk_span password);
/* NULL: the session is cut. */
struct session_access *server__access(struct session *session);

/* ---- server_users.c: the commands ---- */

void server__user_add(struct command *command);
void server__user_password(struct command *command);
void server__user_grant(struct command *command);
void server__user_remove(struct command *command);
void server__user_list(struct command *command);
void server__user_revision(struct command *command);
void server__user_whoami(struct command *command);
void server__tls_reload(struct command *command);

#endif
