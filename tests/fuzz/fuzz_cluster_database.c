/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_cluster_database.c -- the decoders of replicated databases.  The first byte
 * chooses a catalog with its users, a position or an entry of a commit stream.
 */
#include "ftk/disk_memory.h"
#include "replication/database/database_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* It stays valid when a user's right changes, and the change takes effect. */
static void
users_try(struct ftk_span catalog)
{
    const struct users_grant grant = {users_span("shop"), USERS_ADMIN};
    struct ftk_buffer grants = {0}, users = {0}, next = {0};
    struct ftk_reader reader = users_begin(catalog_users(catalog));
    struct user user, found;

    if (users_next(&reader, &user) && users_grant_set(user.grants, grant, &grants) == FTK_OK) {
        user.grants = ftk_buffer_span(&grants);
        if (users_change(catalog_users(catalog), &user, false, &users) == FTK_OK &&
            users_revision(ftk_buffer_span(&users)) != 0 &&
            catalog_set_users(catalog, ftk_buffer_span(&users), &next) == FTK_OK) {
            catalog = ftk_buffer_span(&next);
            FTK_ASSERT(catalog_check(catalog) == FTK_OK);
            FTK_ASSERT(users_find(catalog_users(catalog), users_span(user.name), &found));
            FTK_ASSERT(users_right_on(found.grants, grant.scope) == USERS_ADMIN);
        }
    }
    ftk_buffer_release(&grants);
    ftk_buffer_release(&users);
    ftk_buffer_release(&next);
}

/* A valid catalog stays valid when a database is removed. */
static void
catalog_try(struct ftk_span catalog)
{
    struct ftk_reader reader = catalog_begin(catalog);
    struct catalog_database first;
    struct ftk_buffer next = {0};

    if (catalog_check(catalog) != FTK_OK)
        return;
    users_try(catalog);
    if (!catalog_next(&reader, &first))
        return;
    FTK_ASSERT(catalog_remove(catalog, first.id, &next) == FTK_OK);
    FTK_ASSERT(catalog_check(ftk_buffer_span(&next)) == FTK_OK && next.size < catalog.size);
    ftk_buffer_release(&next);
}

static void
position_try(struct ftk_span bytes)
{
    struct ftk_reader reader = {.left = bytes};
    struct ftk_buffer again = {0};
    struct position position;
    struct history history;

    if (!position_decode(&reader, &position, &history))
        return;
    position_encode(&position, &history, &again);
    FTK_ASSERT(again.size == bytes.size - reader.left.size);
    FTK_ASSERT(memcmp(again.bytes, bytes.bytes, again.size) == 0);
    ftk_buffer_release(&again);
}

/* Inputs share one empty database, until one of them publishes something. */
static void
entry_try(struct ftk_span entry)
{
    static struct ftk_disk *disk;
    static struct changes *changes;
    struct changes_cursor cursor = {0};

    if (changes == NULL) {
        struct changes_options options = {
            .place.manual = true, .database = {.size = sizeof(kiln_options), .flags = KILN_CREATE}};

        FTK_ASSERT(ftk_disk_memory_open(64 << 20, &disk) == FTK_OK);
        options.place.disk = disk;
        FTK_ASSERT(changes_open("replica", &options, &changes) == FTK_OK);
    }
    (void)changes_apply(changes, &cursor, 1, entry);
    changes_rewind(changes);
    if (changes_published(changes) != 0) { /* a fragment has followed a commit */
        FTK_ASSERT(changes_close(changes, false) == FTK_OK);
        ftk_disk_memory_close(disk);
        changes = NULL;
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    void (*const tries[])(struct ftk_span) = {catalog_try, position_try, entry_try};

    if (size > 0)
        tries[data[0] % 3]((struct ftk_span){data + 1, size - 1});
    return 0;
}
