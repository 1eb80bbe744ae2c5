/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/users.h -- the table of users, which is a part of the catalog.  Bytes:
 * docs/internals/wire.md.
 *
 * A *grant* gives a user a right on a *scope*: a database's name, USERS_REDIS or USERS_ALL.
 * An empty span is a table without users.
 */
#ifndef REPLICATION_USERS_H
#define REPLICATION_USERS_H

#include "ftk/buffer.h"

#define USERS_BYTES_MAX (64u << 10)
#define USERS_NAME_MAX 63 /* of a user or a scope */
#define USERS_GRANTS_MAX 255
#define USERS_SALT_BYTES 16
#define USERS_HASH_BYTES 32
#define USERS_COST_MIN 10
#define USERS_COST_MAX 18
#define USERS_REDIS "@redis" /* the Redis data */
#define USERS_ALL "@all"     /* every database and the Redis data; admin also covers the cluster */

/* Each includes those before it. */
enum users_right { USERS_NONE, USERS_READ, USERS_WRITE, USERS_ADMIN };

/* A password's scrypt hash, with N = 2^cost, r = 8 and p = 1. */
struct users_secret {
    uint8_t cost, salt[USERS_SALT_BYTES], hash[USERS_HASH_BYTES];
};

struct user {
    char name[USERS_NAME_MAX + 1];
    struct users_secret secret;
    struct ftk_span grants; /* encoded; borrowed */
};

struct users_grant {
    struct ftk_span scope; /* borrowed */
    enum users_right right;
};

/* errors: FTK_INVALID. */
ftk_status users_name_check(struct ftk_span name);
ftk_status users_scope_check(struct ftk_span scope);
const char *users_right_name(enum users_right right);

/* All other calls take a table that has passed this check. */
bool users_are_valid(struct ftk_span users);
/* It grows by one with each change. */
uint64_t users_revision(struct ftk_span users);

/* Iterate over the users, in the order of their names. */
struct ftk_reader users_begin(struct ftk_span users);
bool users_next(struct ftk_reader *reader, struct user *user_out);
bool users_find(struct ftk_span users, struct ftk_span name, struct user *user_out);

bool users_grant_next(struct ftk_reader *grants, struct users_grant *grant_out);
/* The higher of the rights that `grants` give on `scope` and on USERS_ALL. */
enum users_right users_right_on(struct ftk_span grants, struct ftk_span scope);
/* Write to `next` the grants with this one set; USERS_NONE removes it.
 * errors: FTK_INVALID, FTK_TOOBIG, FTK_NOMEM. */
ftk_status users_grant_set(struct ftk_span grants, struct users_grant grant,
                           struct ftk_buffer *next);

/* Write to `next` the next revision, in which `user` is added, replaced or, with `remove`, absent.
 * errors: FTK_TOOBIG, FTK_NOMEM. */
ftk_status users_change(struct ftk_span users, const struct user *user, bool remove,
                        struct ftk_buffer *next);

static inline struct ftk_span
users_span(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

#endif
