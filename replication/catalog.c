/* SPDX-License-Identifier: Apache-2.0 */
/* replication/catalog.c -- the catalog of databases and its bytes. */
#include "replication/catalog.h"

enum { HEAD_BYTES = 5 }; /* the cluster version, and the next id */
/* Estimated bytes of a partition and of each of its copies, after many moves and during one. */
enum { PARTITION_BYTES = 18, COPY_BYTES = 8 };
enum { DATABASE_BYTES = 136, SHARE_BYTES = 8, SPLIT_BYTES = 400 }; /* likewise */
enum { RECORD_OF_DATABASE = 2, RECORD_OF_COPY = 3 };               /* formats of a stream's state */

struct head {
    uint32_t version, id_next;
    struct ftk_span users, layout;
    uint64_t epoch;
    uint32_t reserved; /* bytes that the layout may grow to, so that moves always fit */
};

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

/* Leaves the reader at the first database. */
static struct head
head_read(struct ftk_span catalog, struct ftk_reader *reader_out)
{
    struct head head = {.version = catalog_version(catalog), .id_next = catalog_id_next(catalog)};

    *reader_out = (struct ftk_reader){.left = catalog};
    ftk_reader_span(reader_out, catalog.size > 0 ? HEAD_BYTES : 0);
    if (head.version >= CATALOG_VERSION_USERS)
        head.users = ftk_reader_span(reader_out, ftk_reader_u32(reader_out));
    if (head.version >= CATALOG_VERSION_PARTITIONS) {
        head.epoch = ftk_reader_u64(reader_out);
        head.reserved = ftk_reader_u32(reader_out);
        head.layout = ftk_reader_span(reader_out, ftk_reader_u32(reader_out));
    }
    return head;
}

/* The head of the catalog that follows this one. */
static struct head
head_next(struct ftk_span catalog)
{
    struct ftk_reader reader;
    struct head head = head_read(catalog, &reader);

    head.epoch = catalog_epoch(catalog) + 1;
    return head;
}

static void
head_write(struct head head, struct ftk_buffer *next)
{
    if (head.version < CATALOG_VERSION_PARTITIONS)
        head.version = head.users.size > 0 ? CATALOG_VERSION_USERS : CATALOG_VERSION_DATABASES;
    ftk_buffer_u8(next, (uint8_t)head.version);
    ftk_buffer_u32(next, head.id_next);
    if (head.version >= CATALOG_VERSION_USERS) {
        ftk_buffer_u32(next, (uint32_t)head.users.size);
        ftk_buffer_add(next, head.users.bytes, head.users.size);
    }
    if (head.version >= CATALOG_VERSION_PARTITIONS) {
        ftk_buffer_u64(next, head.epoch);
        ftk_buffer_u32(next, head.reserved);
        ftk_buffer_u32(next, (uint32_t)head.layout.size);
        ftk_buffer_add(next, head.layout.bytes, head.layout.size);
    }
}

static bool
is_too_large(const struct ftk_buffer *next, const struct head *head)
{
    size_t growth = head->reserved > head->layout.size ? head->reserved - head->layout.size : 0;

    return next->size + growth > CATALOG_BYTES_MAX;
}

struct ftk_span
catalog_users(struct ftk_span catalog)
{
    struct ftk_reader reader;

    return head_read(catalog, &reader).users;
}

/* Before version 4 it is not stored: it is the number of creations plus the number of drops. */
uint64_t
catalog_epoch(struct ftk_span catalog)
{
    struct ftk_reader reader;
    struct head head = head_read(catalog, &reader);
    struct catalog_database database;
    uint64_t epoch = 2 * (uint64_t)(head.id_next - CATALOG_ID_FIRST);

    if (head.version >= CATALOG_VERSION_PARTITIONS)
        return head.epoch;
    while (catalog_next(&reader, &database))
        epoch--;
    return epoch;
}

ftk_status
catalog_layout(struct ftk_span catalog, struct layout *layout_out)
{
    struct ftk_reader reader;

    return layout_decode(head_read(catalog, &reader).layout, layout_out);
}

/* Each copy has a directory of its own, so a copy that returns to a node never finds old files. */
bool
catalog_copy(const struct layout_database *database, uint32_t n, uint32_t node,
             struct catalog_database *copy)
{
    const struct layout_partition *partition = layout_entry(database, n);
    struct partition_name name = {.partition = layout_number(database, n)};
    uint32_t since;

    if (!layout_hosts(database, partition, node, &since))
        return false;
    *copy = (struct catalog_database){.id = layout_group(database, n),
                                      .nonce = (database->nonce | 1) + 2 * (uint64_t)since +
                                               ((uint64_t)partition->group << 33),
                                      .founder = partition->leader,
                                      .partitions = database->partition_count,
                                      .since = since};
    memcpy(name.database, database->name, sizeof(name.database));
    partition_name_format(&name, copy->name);
    return true;
}

void
catalog_owner_write(const struct catalog_database *database, struct ftk_buffer *record)
{
    ftk_buffer_u8(record, database->partitions != 0 ? RECORD_OF_COPY : RECORD_OF_DATABASE);
    ftk_buffer_u32(record, database->id);
    if (database->partitions != 0)
        ftk_buffer_u32(record, database->since);
}

bool
catalog_owner_read(const struct catalog_database *database, struct ftk_reader *record)
{
    bool is_copy = database->partitions != 0;

    return ftk_reader_u8(record) == (is_copy ? RECORD_OF_COPY : RECORD_OF_DATABASE) &&
           ftk_reader_u32(record) == database->id &&
           (!is_copy || ftk_reader_u32(record) == database->since);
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

/* Are the ids of the partitions in range, and are their ids and names used only once? */
static bool
layout_fits(struct ftk_span catalog, const struct layout *layout)
{
    struct ftk_reader reader = catalog_begin(catalog);
    struct catalog_database other;

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        if (database->id < CATALOG_ID_FIRST || layout_id_end(database) > catalog_id_next(catalog) ||
            (database->split.is_used && catalog_version(catalog) < CATALOG_VERSION_SPLITS))
            return false;
    }
    while (layout->database_count > 0 && catalog_next(&reader, &other)) {
        if (layout_find(layout, other.name) != NULL || layout_find_group(layout, other.id) != NULL)
            return false;
    }
    return true;
}

ftk_status
catalog_check(struct ftk_span catalog)
{
    struct ftk_reader reader = catalog_begin(catalog);
    bool used[CATALOG_STREAM_END] = {false};
    uint32_t id_min = CATALOG_ID_FIRST;
    struct catalog_database database;
    struct members members;
    struct layout layout;
    ftk_status rc;

    if (catalog_version(catalog) > CATALOG_VERSION)
        return FTK_FAIL(FTK_VERSION,
                        "the cluster is at version %u, and this node supports up to %d: upgrade it",
                        catalog_version(catalog), CATALOG_VERSION);
    reader.failed |=
        catalog.size > CATALOG_BYTES_MAX || catalog_id_next(catalog) < CATALOG_ID_FIRST ||
        (catalog.size > 0 && catalog_version(catalog) < 2) ||
        (catalog_version(catalog) == CATALOG_VERSION_USERS && catalog_users(catalog).size == 0) ||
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
    rc = catalog_layout(catalog, &layout);
    reader.failed |= !layout_fits(catalog, &layout);
    layout_release(&layout);
    if (rc != FTK_OK)
        return rc;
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
    struct head head = head_next(catalog);

    added.id = head.id_next++;
    head_write(head, next);
    for (struct ftk_reader reader = catalog_begin(catalog); catalog_next(&reader, &other);) {
        used[other.stream] = true;
        database_encode(&other, next);
    }
    for (added.stream = CATALOG_STREAM_FIRST; used[added.stream];)
        added.stream++;
    database_encode(&added, next);
    if (added.stream == CATALOG_STREAM_END || is_too_large(next, &head) || added.id == UINT32_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the catalog is full: it holds up to %u databases and %u KiB",
                        CATALOG_STREAM_END - CATALOG_STREAM_FIRST, CATALOG_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}

ftk_status
catalog_empty(struct ftk_span catalog, struct ftk_buffer *next)
{
    head_write((struct head){.id_next = CATALOG_ID_FIRST, .users = catalog_users(catalog)}, next);
    return ftk_buffer_status(next);
}

ftk_status
catalog_set_users(struct ftk_span catalog, struct ftk_span users, struct ftk_buffer *next)
{
    struct ftk_span databases = catalog_begin(catalog).left;
    struct head head = head_next(catalog);

    FTK_ASSERT(users.size > 0);
    head.users = users;
    head_write(head, next);
    ftk_buffer_add(next, databases.bytes, databases.size);
    if (is_too_large(next, &head))
        return FTK_FAIL(FTK_TOOBIG, "the catalog is full: users and databases share %u KiB",
                        CATALOG_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}

ftk_status
catalog_remove(struct ftk_span catalog, uint32_t id, struct ftk_buffer *next)
{
    struct catalog_database database;

    head_write(head_next(catalog), next);
    for (struct ftk_reader reader = catalog_begin(catalog); catalog_next(&reader, &database);) {
        if (database.id != id)
            database_encode(&database, next);
    }
    return ftk_buffer_status(next);
}

ftk_status
catalog_set_layout(struct ftk_span catalog, const struct layout *layout, struct ftk_buffer *next)
{
    struct ftk_span databases = catalog_begin(catalog).left;
    struct head head = head_next(catalog);
    struct ftk_buffer bytes = {0};

    layout_encode(layout, &bytes);
    if (head.version < CATALOG_VERSION_PARTITIONS)
        head.version = CATALOG_VERSION_PARTITIONS;
    head.layout = ftk_buffer_span(&bytes);
    head.reserved = layout->node_count * (uint32_t)sizeof(struct layout_node);
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        head.reserved +=
            DATABASE_BYTES + (uint32_t)database->schema.size +
            database->partition_count * (PARTITION_BYTES + database->copies * COPY_BYTES);
        if (database->split.is_used) {
            head.version = CATALOG_VERSION_SPLITS;
            head.reserved += SPLIT_BYTES + database->partition_count * SHARE_BYTES;
        }
        if (database->split.runs) /* its end must fit */
            head.reserved += PARTITION_BYTES + SHARE_BYTES + database->copies * COPY_BYTES;
        if (layout_id_end(database) > head.id_next)
            head.id_next = layout_id_end(database);
    }
    head_write(head, next);
    ftk_buffer_add(next, databases.bytes, databases.size);
    next->failed |= bytes.failed;
    ftk_buffer_release(&bytes);
    if (is_too_large(next, &head))
        return FTK_FAIL(
            FTK_TOOBIG,
            "the catalog is full: users, databases, partitions and schemas share %u KiB",
            CATALOG_BYTES_MAX >> 10);
    return ftk_buffer_status(next);
}
