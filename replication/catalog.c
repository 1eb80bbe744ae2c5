/* SPDX-License-Identifier: Apache-2.0 */
/* replication/catalog.c -- the catalog of databases and its bytes. */
#include "replication/catalog.h"

enum { HEAD_BYTES = 5 }; /* the cluster version, and the next id */

ftk_status
catalog_name_check(const char *name)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-";
    size_t size = name != NULL ? strspn(name, allowed) : 0;

    if (size == 0 || size > CATALOG_NAME_MAX || name[size] != '\0')
        return FTK_FAIL(FTK_INVALID,
                        "a database name must have 1 to %d letters, digits, '_' or '-'",
                        CATALOG_NAME_MAX);
    return FTK_OK;
}

uint32_t
catalog_version(struct ftk_span catalog)
{
    return catalog.size > 0 ? catalog.bytes[0] : 1;
}

uint32_t
catalog_id_next(struct ftk_span catalog)
{
    return catalog.size >= HEAD_BYTES ? ftk_get_le32(catalog.bytes + 1) : CATALOG_ID_FIRST;
}

/* Leaves the reader at the first database, and returns the users. */
static struct ftk_span
head_read(struct ftk_span catalog, struct ftk_reader *reader_out)
{
    *reader_out = (struct ftk_reader){.left = catalog};
    ftk_reader_span(reader_out, catalog.size > 0 ? HEAD_BYTES : 0);
    if (catalog_version(catalog) < CATALOG_VERSION_USERS)
        return (struct ftk_span){0};
    return ftk_reader_span(reader_out, ftk_reader_u32(reader_out));
}

static void
head_write(uint32_t id_next, struct ftk_span users, struct ftk_buffer *next)
{
    ftk_buffer_u8(next, users.size > 0 ? CATALOG_VERSION_USERS : CATALOG_VERSION_DATABASES);
    ftk_buffer_u32(next, id_next);
    if (users.size > 0) {
        ftk_buffer_u32(next, (uint32_t)users.size);
        ftk_buffer_add(next, users.bytes, users.size);
    }
}

struct ftk_span
catalog_users(struct ftk_span catalog)
{
    struct ftk_reader reader;

    return head_read(catalog, &reader);
}

struct ftk_reader
catalog_begin(struct ftk_span catalog)
{
    struct ftk_reader reader;

    head_read(catalog, &reader);
    return reader;
}

bool
catalog_next(struct ftk_reader *reader, struct catalog_database *database)
{
    uint8_t seeded, name_size;

    *database = (struct catalog_database){0};
    if (reader->left.size == 0)
        return false;
    database->id = ftk_reader_u32(reader);
    database->stream = ftk_reader_u32(reader);
    database->nonce = ftk_reader_u64(reader);
    database->founder = ftk_reader_u32(reader);
    seeded = ftk_reader_u8(reader);
    database->seeded = seeded != 0;
    name_size = ftk_reader_u8(reader);
    if (name_size <= CATALOG_NAME_MAX)
        ftk_reader_copy(reader, database->name, name_size);
    database->members = ftk_reader_span(reader, ftk_reader_u32(reader));
    reader->failed |= seeded > 1 || strlen(database->name) != name_size;
    return !reader->failed;
}

bool
catalog_find(struct ftk_span catalog, const char *name, struct catalog_database *database)
{
    for (struct ftk_reader reader = catalog_begin(catalog); catalog_next(&reader, database);) {
        if (strcmp(database->name, name) == 0)
            return true;
    }
    return false;
}

ftk_status
catalog_check(struct ftk_span catalog)
{
    struct ftk_reader reader = catalog_begin(catalog);
    bool used[CATALOG_STREAM_END] = {false};
    uint32_t id_min = CATALOG_ID_FIRST;
    struct catalog_database database;
    struct members members;

    if (catalog_version(catalog) > CATALOG_VERSION)
        return FTK_FAIL(FTK_VERSION,
                        "the cluster is at version %u, and this node supports up to %d: upgrade it",
                        catalog_version(catalog), CATALOG_VERSION);
    reader.failed |=
        catalog.size > CATALOG_BYTES_MAX || catalog_id_next(catalog) < CATALOG_ID_FIRST ||
        (catalog.size > 0 && catalog_version(catalog) < 2) ||
        (catalog_version(catalog) >= CATALOG_VERSION_USERS && catalog_users(catalog).size == 0) ||
        !users_are_valid(catalog_users(catalog));
    while (catalog_next(&reader, &database)) {
        reader.failed = database.id < id_min || database.id >= catalog_id_next(catalog) ||
                        database.stream < CATALOG_STREAM_FIRST ||
                        database.stream >= CATALOG_STREAM_END || used[database.stream] ||
                        catalog_name_check(database.name) != FTK_OK ||
                        members_decode(database.members, &members) != FTK_OK;
        used[database.stream % CATALOG_STREAM_END] = true;
        id_min = database.id + 1;
    }
    return reader.failed ? FTK_ANSWER(FTK_CORRUPT, "the catalog of databases is malformed")
                         : FTK_OK;
}

static void
database_encode(const struct catalog_database *database, struct ftk_buffer *next)
{
    ftk_buffer_u32(next, database->id);
    ftk_buffer_u32(next, database->stream);
    ftk_buffer_u64(next, database->nonce);
    ftk_buffer_u32(next, database->founder);
    ftk_buffer_u8(next, database->seeded);
    ftk_buffer_u8(next, (uint8_t)strlen(database->name));
    ftk_buffer_add(next, database->name, strlen(database->name));
    ftk_buffer_u32(next, (uint32_t)database->members.size);
    ftk_buffer_add(next, database->members.bytes, database->members.size);
}

ftk_status
catalog_add(struct ftk_span catalog, const struct catalog_database *database,
            struct ftk_buffer *next)
{
    struct catalog_database other, added = *database;
    bool used[CATALOG_STREAM_END + 1] = {false};

    added.id = catalog_id_next(catalog);
    head_write(added.id + 1, catalog_users(catalog), next);
    for (struct ftk_reader reader = catalog_begin(catalog); catalog_next(&reader, &other);) {
        used[other.stream] = true;
        database_encode(&other, next);
    }
    for (added.stream = CATALOG_STREAM_FIRST; used[added.stream];)
        added.stream++;
    database_encode(&added, next);
    if (added.stream == CATALOG_STREAM_END || next->size > CATALOG_BYTES_MAX ||
        added.id == UINT32_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the catalog is full: it holds up to %u databases and %u KiB",
                        CATALOG_STREAM_END - CATALOG_STREAM_FIRST, CATALOG_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}

ftk_status
catalog_empty(struct ftk_span catalog, struct ftk_buffer *next)
{
    head_write(CATALOG_ID_FIRST, catalog_users(catalog), next);
    return ftk_buffer_status(next);
}

ftk_status
catalog_set_users(struct ftk_span catalog, struct ftk_span users, struct ftk_buffer *next)
{
    struct ftk_span databases = catalog_begin(catalog).left;

    FTK_ASSERT(users.size > 0);
    head_write(catalog_id_next(catalog), users, next);
    ftk_buffer_add(next, databases.bytes, databases.size);
    if (next->size > CATALOG_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the catalog is full: users and databases share %u KiB",
                        CATALOG_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}

ftk_status
catalog_remove(struct ftk_span catalog, uint32_t id, struct ftk_buffer *next)
{
    struct catalog_database database;

    head_write(catalog_id_next(catalog), catalog_users(catalog), next);
    for (struct ftk_reader reader = catalog_begin(catalog); catalog_next(&reader, &database);) {
        if (database.id != id)
            database_encode(&database, next);
    }
    return ftk_buffer_status(next);
}
