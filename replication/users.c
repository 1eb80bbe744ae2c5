/* SPDX-License-Identifier: Apache-2.0 */
/* replication/users.c -- the table of users and its bytes. */
#include "replication/users.h"

enum { REVISION_BYTES = 8 };

static bool
same(struct ftk_span a, struct ftk_span b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.bytes, b.bytes, a.size) == 0);
}

static bool
is_name(struct ftk_span name, const char *punctuation)
{
    if (name.bytes == NULL || name.size == 0 || name.size > USERS_NAME_MAX)
        return false;
    for (size_t i = 0; i < name.size; i++) {
        uint8_t byte = name.bytes[i], letter = byte | 0x20;

        if ((letter < 'a' || letter > 'z') && (byte < '0' || byte > '9') &&
            (byte == 0 || strchr(punctuation, byte) == NULL))
            return false;
    }
    return true;
}

ftk_status
users_name_check(struct ftk_span name)
{
    if (!is_name(name, "_-.@"))
        return FTK_FAIL(FTK_INVALID,
                        "a user name must have 1 to %d letters, digits, '_', '-', '.' or '@'",
                        USERS_NAME_MAX);
    if (same(name, users_span("default")))
        return FTK_FAIL(FTK_INVALID, "the user name default is reserved for --password-file");
    return FTK_OK;
}

ftk_status
users_scope_check(struct ftk_span scope)
{
    if (is_name(scope, "_-") || same(scope, users_span(USERS_REDIS)) ||
        same(scope, users_span(USERS_ALL)))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "a right applies to a database name, " USERS_REDIS " or " USERS_ALL);
}

const char *
users_right_name(enum users_right right)
{
    static const char *const names[] = {"none", "read", "write", "admin"};

    FTK_ASSERT(right <= USERS_ADMIN);
    return names[right];
}

/* ---- grants ---- */

bool
users_grant_next(struct ftk_reader *grants, struct users_grant *grant)
{
    if (grants->left.size == 0)
        return false;
    grant->right = (enum users_right)ftk_reader_u8(grants);
    grant->scope = ftk_reader_span(grants, ftk_reader_u8(grants));
    return !grants->failed;
}

enum users_right
users_right_on(struct ftk_span grants, struct ftk_span scope)
{
    enum users_right right = USERS_NONE;
    struct users_grant grant;

    for (struct ftk_reader reader = {.left = grants}; users_grant_next(&reader, &grant);) {
        if (grant.right > right &&
            (same(grant.scope, scope) || same(grant.scope, users_span(USERS_ALL))))
            right = grant.right;
    }
    return right;
}

static void
grant_encode(struct users_grant grant, struct ftk_buffer *next)
{
    ftk_buffer_u8(next, (uint8_t)grant.right);
    ftk_buffer_u8(next, (uint8_t)grant.scope.size);
    ftk_buffer_add(next, grant.scope.bytes, grant.scope.size);
}

ftk_status
users_grant_set(struct ftk_span grants, struct users_grant grant, struct ftk_buffer *next)
{
    struct users_grant other;
    ftk_status rc = users_scope_check(grant.scope);
    size_t count = 0;

    if (rc != FTK_OK)
        return rc;
    for (struct ftk_reader reader = {.left = grants}; users_grant_next(&reader, &other);) {
        if (!same(other.scope, grant.scope)) {
            grant_encode(other, next);
            count++;
        }
    }
    if (grant.right == USERS_NONE)
        return ftk_buffer_status(next);
    if (count >= USERS_GRANTS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a user has rights on at most %d databases; use " USERS_ALL,
                        USERS_GRANTS_MAX);
    grant_encode(grant, next);
    return ftk_buffer_status(next);
}

static bool
grants_are_valid(struct ftk_span grants)
{
    struct ftk_reader reader = {.left = grants};
    struct users_grant grant;

    for (size_t count = 1; users_grant_next(&reader, &grant); count++) {
        if (count > USERS_GRANTS_MAX || grant.right < USERS_READ || grant.right > USERS_ADMIN ||
            users_scope_check(grant.scope) != FTK_OK)
            return false;
    }
    return !reader.failed;
}

/* ---- users ---- */

uint64_t
users_revision(struct ftk_span users)
{
    return users.size >= REVISION_BYTES ? ftk_get_le64(users.bytes) : 0;
}

struct ftk_reader
users_begin(struct ftk_span users)
{
    struct ftk_reader reader = {.left = users};

    if (users.size > 0)
        ftk_reader_span(&reader, REVISION_BYTES);
    return reader;
}

bool
users_next(struct ftk_reader *reader, struct user *user)
{
    uint8_t name_size;

    *user = (struct user){0};
    if (reader->left.size == 0)
        return false;
    name_size = ftk_reader_u8(reader);
    if (name_size <= USERS_NAME_MAX)
        ftk_reader_copy(reader, user->name, name_size);
    user->secret.cost = ftk_reader_u8(reader);
    ftk_reader_copy(reader, user->secret.salt, USERS_SALT_BYTES);
    ftk_reader_copy(reader, user->secret.hash, USERS_HASH_BYTES);
    user->grants = ftk_reader_span(reader, ftk_reader_u32(reader));
    reader->failed |= strlen(user->name) != name_size;
    return !reader->failed;
}

bool
users_find(struct ftk_span users, struct ftk_span name, struct user *user)
{
    for (struct ftk_reader reader = users_begin(users); users_next(&reader, user);) {
        if (same(users_span(user->name), name))
            return true;
    }
    return false;
}

bool
users_are_valid(struct ftk_span users)
{
    struct ftk_reader reader = users_begin(users);
    struct user user, previous = {0};

    if (users.size > USERS_BYTES_MAX || (users.size > 0 && users_revision(users) == 0))
        return false;
    for (; users_next(&reader, &user); previous = user) {
        if (users_name_check(users_span(user.name)) != FTK_OK ||
            strcmp(previous.name, user.name) >= 0 || user.secret.cost < USERS_COST_MIN ||
            user.secret.cost > USERS_COST_MAX || !grants_are_valid(user.grants))
            return false;
    }
    return !reader.failed;
}

static void
user_encode(const struct user *user, struct ftk_buffer *next)
{
    ftk_buffer_u8(next, (uint8_t)strlen(user->name));
    ftk_buffer_add(next, user->name, strlen(user->name));
    ftk_buffer_u8(next, user->secret.cost);
    ftk_buffer_add(next, user->secret.salt, USERS_SALT_BYTES);
    ftk_buffer_add(next, user->secret.hash, USERS_HASH_BYTES);
    ftk_buffer_u32(next, (uint32_t)user->grants.size);
    ftk_buffer_add(next, user->grants.bytes, user->grants.size);
}

ftk_status
users_change(struct ftk_span users, const struct user *user, bool remove, struct ftk_buffer *next)
{
    bool due = !remove;
    struct user other;

    ftk_buffer_u64(next, users_revision(users) + 1);
    for (struct ftk_reader reader = users_begin(users); users_next(&reader, &other);) {
        int order = strcmp(user->name, other.name);

        if (due && order <= 0)
            user_encode(user, next);
        due &= order > 0;
        if (order != 0)
            user_encode(&other, next);
    }
    if (due)
        user_encode(user, next);
    if (next->size > USERS_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the table of users is full: it holds up to %u KiB",
                        USERS_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}
