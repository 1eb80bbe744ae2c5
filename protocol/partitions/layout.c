/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/layout.c -- see layout.h. */
#include "protocol/partitions/layout.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "ftk/mem.h"

/* A partition's flags.  A list of nodes is stored only if it differs from `nodes`. */
enum { HAS_FOUNDERS = 1, HAS_PLAN = 2, HAS_MOVE = 4, IS_CANCELLED = 8, IS_PINNED = 16 };
enum { FLAGS_KNOWN = 31 };
enum { HAS_SPLITS = 16 };                  /* added to a database's number of copies */
enum { WANTS_SPLIT = 1, WAS_SOURCE = 2 };  /* a partition's flags in such a database */
enum { IS_DRAINING = 1, IS_EMBEDDED = 2 }; /* a node's flags */

/* ---- lookups ---- */

struct layout_database *
layout_find(const struct layout *layout, const char *name)
{
    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (strcmp(layout->databases[i].name, name) == 0)
            return &layout->databases[i];
    }
    return NULL;
}

struct layout_database *
layout_find_id(const struct layout *layout, uint32_t id)
{
    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (layout->databases[i].id == id)
            return &layout->databases[i];
    }
    return NULL;
}

uint32_t
layout_entry_of(const struct layout_database *database, uint32_t group)
{
    uint32_t n = group - database->id;

    if (n < database->partition_count && layout_group(database, n) == group)
        return n;
    for (n = 0; database->split.is_used && n < layout_entry_count(database); n++) {
        if (layout_entry(database, n)->group == group && group != 0)
            return n;
    }
    return PARTITION_NONE;
}

struct layout_database *
layout_find_group(const struct layout *layout, uint32_t group)
{
    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (layout_entry_of(&layout->databases[i], group) != PARTITION_NONE)
            return &layout->databases[i];
    }
    return NULL;
}

uint32_t
layout_id_end(const struct layout_database *database)
{
    uint32_t last = 0;

    for (uint32_t n = 0; n < layout_entry_count(database); n++)
        last = layout_group(database, n) > last ? layout_group(database, n) : last;
    return last + 1;
}

/* The index of the first node whose id is at least `id`. */
static uint32_t
node_search(const struct layout *layout, uint32_t id)
{
    uint32_t at = 0;

    while (at < layout->node_count && layout->nodes[at].id < id)
        at++;
    return at;
}

struct layout_node
layout_node_get(const struct layout *layout, uint32_t id)
{
    uint32_t at = node_search(layout, id);

    if (at < layout->node_count && layout->nodes[at].id == id)
        return layout->nodes[at];
    return (struct layout_node){.id = id, .weight = LAYOUT_WEIGHT_DEFAULT};
}

bool
layout_hosts(const struct layout_database *database, const struct layout_partition *partition,
             uint32_t node, uint32_t *since_out)
{
    uint32_t since = partition->revision - partition->move.cancelled;
    bool hosts = partition->move.to == node && node != 0;

    for (uint32_t i = 0; !hosts && i < database->copies; i++) {
        hosts = partition->nodes[i] == node;
        since = partition->since[i];
    }
    if (since_out != NULL)
        *since_out = since;
    return hosts;
}

uint32_t
layout_moves_left(const struct layout_database *database, const struct layout_partition *partition)
{
    uint32_t left = 0;

    for (uint32_t i = 0; i < database->copies; i++)
        left += !layout_ids_have(partition->nodes, database->copies, partition->planned[i]);
    return left > 0 ? left : partition->move.to != 0;
}

struct layout_load
layout_load(const struct layout *layout, uint32_t node)
{
    struct layout_load load = {0};

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        for (uint32_t n = 0; n < database->partition_count; n++) {
            load.hosted += layout_hosts(database, &database->partitions[n], node, NULL);
            load.planned +=
                layout_ids_have(database->partitions[n].planned, database->copies, node);
        }
    }
    return load;
}

/* ---- changes ---- */

static ftk_status
node_check(const struct layout_node *node)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.";

    if (node->zone[strspn(node->zone, allowed)] != '\0')
        return FTK_FAIL(FTK_INVALID, "a zone has up to %d letters, digits, '_', '-' or '.'",
                        LAYOUT_ZONE_MAX);
    if (node->weight < 1 || node->weight > LAYOUT_WEIGHT_MAX)
        return FTK_FAIL(FTK_INVALID, "a weight must be 1 to %d", LAYOUT_WEIGHT_MAX);
    return FTK_OK;
}

ftk_status
layout_node_set(struct layout *layout, const struct layout_node *node)
{
    uint32_t at = node_search(layout, node->id);
    ftk_status rc;

    FTK_TRY(node_check(node));
    if (at == layout->node_count || layout->nodes[at].id != node->id) {
        if (layout->node_count == LAYOUT_NODES_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the catalog holds up to %d nodes", LAYOUT_NODES_MAX));
        FTK_TRY(ftk_realloc((void **)&layout->nodes, (layout->node_count + 1) * sizeof(*node)));
        memmove(layout->nodes + at + 1, layout->nodes + at,
                (layout->node_count++ - at) * sizeof(*node));
    }
    layout->nodes[at] = *node;
out:
    return rc;
}

void
layout_node_remove(struct layout *layout, uint32_t id)
{
    uint32_t at = node_search(layout, id);

    if (at < layout->node_count && layout->nodes[at].id == id)
        memmove(layout->nodes + at, layout->nodes + at + 1,
                (--layout->node_count - at) * sizeof(*layout->nodes));
}

static ftk_status
database_check(const struct layout *layout, const struct layout_database *wish)
{
    struct ftk_span text = {(const uint8_t *)wish->name, strlen(wish->name)};
    uint32_t total = wish->partition_count;
    struct partition_name name;

    if (partition_name_parse(text, &name) != FTK_OK || name.partition != PARTITION_NONE)
        return FTK_FAIL(FTK_INVALID,
                        "a database name must have 1 to %d letters, digits, '_' or '-'",
                        PARTITION_DATABASE_MAX);
    if (wish->partition_count < 1 || wish->partition_count > PARTITIONS_MAX)
        return FTK_FAIL(FTK_INVALID, "a database has 1 to %d partitions", PARTITIONS_MAX);
    if (wish->copies < 1 || wish->copies > PARTITION_COPIES_MAX)
        return FTK_FAIL(FTK_INVALID, "a partition has 1 to %d copies", PARTITION_COPIES_MAX);
    for (uint32_t i = 0; i < layout->database_count; i++)
        total += layout->databases[i].partition_count;
    if (total > LAYOUT_PARTITIONS_MAX || wish->id >= UINT32_MAX - wish->partition_count)
        return FTK_FAIL(FTK_TOOBIG, "a cluster has at most %d partitions", LAYOUT_PARTITIONS_MAX);
    return FTK_OK;
}

ftk_status
layout_database_add(struct layout *layout, const struct layout_database *wish,
                    struct layout_database **database_out)
{
    struct layout_database added = *wish;
    ftk_status rc;

    *database_out = NULL;
    added.schema = (struct ftk_buffer){0};
    added.schema_version = 0;
    added.split = (struct layout_split){0};
    FTK_TRY(database_check(layout, wish));
    FTK_TRY(ftk_realloc((void **)&layout->databases, (layout->database_count + 1) * sizeof(added)));
    FTK_TRY(FTK_NEW_ARRAY(&added.partitions, added.partition_count));
    added.split.is_used = wish->partitions != NULL;
    for (uint32_t n = 0; added.split.is_used && n < added.partition_count; n++)
        added.partitions[n].share = wish->partitions[n].share;
    *database_out = &layout->databases[layout->database_count++];
    **database_out = added;
out:
    return rc;
}

void
layout_database_remove(struct layout *layout, struct layout_database *database)
{
    FTK_ASSERT((size_t)(database - layout->databases) < layout->database_count);
    ftk_free(database->partitions);
    ftk_buffer_release(&database->schema);
    memmove(database, database + 1,
            (size_t)(layout->databases + --layout->database_count - database) * sizeof(*database));
}

void
layout_release(struct layout *layout)
{
    while (layout->database_count > 0)
        layout_database_remove(layout, &layout->databases[layout->database_count - 1]);
    ftk_free(layout->databases);
    ftk_free(layout->nodes);
    *layout = (struct layout){0};
}

/* ---- splits ---- */

static bool
shares_are_valid(const struct layout_database *database)
{
    struct partition_share shares[PARTITIONS_MAX];
    uint16_t owners[PARTITION_SLOTS_MAX];

    for (uint32_t n = 0; n < database->partition_count; n++) {
        if ((database->partitions[n].share.modulus != 0) !=
            (database->partitions[0].share.modulus != 0))
            return false;
        shares[n] = layout_share(database, n);
    }
    return partition_owners(shares, database->partition_count, owners) != 0;
}

/* Read a number of at most four digits, and then `mark` unless the text ends. */
static uint32_t
term_read(struct ftk_reader *reader, uint8_t mark)
{
    uint32_t number = 0, digits = 0;

    for (; reader->left.size > 0 && digits < 4 && isdigit(reader->left.bytes[0]); digits++)
        number = 10 * number + (uint32_t)(ftk_reader_u8(reader) - '0');
    if (digits == 0 || (reader->left.size > 0 && ftk_reader_u8(reader) != mark))
        reader->failed = true;
    return number;
}

ftk_status
layout_shares_parse(struct ftk_span text, struct layout_database *wish)
{
    struct ftk_reader reader = {.left = text};
    ftk_status rc = FTK_NEW_ARRAY(&wish->partitions, PARTITIONS_MAX);

    if (rc != FTK_OK)
        return rc;
    for (wish->partition_count = 0;
         !reader.failed && reader.left.size > 0 && wish->partition_count < PARTITIONS_MAX;) {
        struct partition_share *share = &wish->partitions[wish->partition_count++].share;

        share->modulus = term_read(&reader, ':');
        share->remainder = term_read(&reader, ',');
        reader.failed |= share->remainder >= share->modulus || share->modulus > PARTITION_SLOTS_MAX;
    }
    if (text.size == 0 || !ftk_reader_ended(&reader) || !shares_are_valid(wish))
        return FTK_FAIL(FTK_INVALID, "the partitions do not own each slot exactly once");
    return FTK_OK;
}

ftk_status
layout_split_check(const struct layout *layout, const struct layout_database *database, uint32_t n)
{
    uint32_t total = 0;

    for (uint32_t i = 0; i < layout->database_count; i++)
        total += layout->databases[i].partition_count + layout->databases[i].split.runs;
    if (!partition_share_may_split(layout_share(database, n)))
        return FTK_FAIL(FTK_TOOBIG, "partition %s.%u has one slot, so it cannot be split",
                        database->name, n);
    if (database->partition_count == PARTITIONS_MAX || total >= LAYOUT_PARTITIONS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a database has at most %d partitions, and a cluster %d",
                        PARTITIONS_MAX, LAYOUT_PARTITIONS_MAX);
    return FTK_OK;
}

/* The successors begin on the source's nodes, where each reads the local copy of the source.  They
 * get different leaders, and if possible not the source's, because the leaders do the copying. */
void
layout_split_begin(struct layout_database *database, uint32_t n, uint32_t group)
{
    struct layout_partition *source = &database->partitions[n];
    struct layout_split *split = &database->split;
    uint32_t at = 0;

    FTK_ASSERT(!split->runs && source->move.to == 0 && group >= layout_id_end(database));
    while (at + 1 < database->copies && source->nodes[at] != source->leader)
        at++;
    for (uint32_t half = 0; half < 2; half++) {
        struct layout_partition *successor = &split->successors[half];

        *successor = (struct layout_partition){
            .leader = source->nodes[(at + 1 + half) % database->copies],
            .group = group + half,
            .share = partition_share_half(layout_share(database, n), half)};
        memcpy(successor->nodes, source->nodes, sizeof(source->nodes));
        memcpy(successor->founders, source->nodes, sizeof(source->nodes));
        memcpy(successor->planned, source->nodes, sizeof(source->nodes));
    }
    split->is_used = split->runs = source->was_source = true;
    split->source = n;
    split->seals = false;
    split->problem[0] = 0;
}

void
layout_split_cancel(struct layout_database *database, const char *problem)
{
    for (uint32_t n = 0; n < database->partition_count; n++)
        database->partitions[n].wants_split = false;
    database->split.runs = false;
    snprintf(database->split.problem, sizeof(database->split.problem), "%s", problem);
}

ftk_status
layout_split_end(struct layout_database *database)
{
    struct layout_split *split = &database->split;
    const uint32_t count = database->partition_count;
    const struct layout_partition source = database->partitions[split->source];
    ftk_status rc = ftk_realloc((void **)&database->partitions, (count + 1) * sizeof(source));

    FTK_ASSERT(split->runs && split->seals && source.move.to == 0);
    if (rc != FTK_OK)
        return rc;
    for (uint32_t n = 0; n < count; n++)
        database->partitions[n].share = layout_share(database, n);
    for (uint32_t half = 0; half < 2; half++) {
        struct layout_partition *partition = &database->partitions[half ? count : split->source];

        *partition = split->successors[half];
        memcpy(partition->planned, source.planned, sizeof(source.planned));
        partition->pinned = source.pinned;
        if (source.pinned || !layout_ids_have(source.planned, database->copies, partition->leader))
            partition->leader = source.leader;
    }
    database->partition_count++;
    split->runs = false;
    FTK_ASSERT(shares_are_valid(database));
    return FTK_OK;
}

/* ---- encoding ---- */

static void
bytes_write(const void *source, size_t size, struct ftk_buffer *bytes)
{
    ftk_buffer_varint(bytes, size);
    ftk_buffer_add(bytes, source, size);
}

static void
numbers_write(const uint32_t *numbers, uint32_t count, struct ftk_buffer *bytes)
{
    for (uint32_t i = 0; i < count; i++)
        ftk_buffer_varint(bytes, numbers[i]);
}

static bool
ids_are_distinct(const uint32_t *ids, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ids[i] == 0 || layout_ids_have(ids, i, ids[i]))
            return false;
    }
    return true;
}

/* Decoding refuses a partition that breaks these rules, so storing one would stop every node. */
static void
partition_assert(const struct layout_partition *partition, uint32_t copies)
{
    const struct layout_move *move = &partition->move;

    FTK_ASSERT(ids_are_distinct(partition->nodes, copies));
    FTK_ASSERT(ids_are_distinct(partition->founders, copies));
    FTK_ASSERT(ids_are_distinct(partition->planned, copies));
    FTK_ASSERT(layout_ids_have(partition->planned, copies, partition->leader));
    FTK_ASSERT(move->to != 0 || !move->cancelled);
    FTK_ASSERT(move->to == 0 || layout_ids_have(partition->nodes, copies, move->from));
    FTK_ASSERT(!layout_ids_have(partition->nodes, copies, move->to));
}

static void
partition_write(const struct layout_partition *partition, uint32_t copies, struct ftk_buffer *bytes)
{
    size_t size = copies * sizeof(uint32_t);
    uint8_t flags = (memcmp(partition->founders, partition->nodes, size) != 0 ? HAS_FOUNDERS : 0) |
                    (memcmp(partition->planned, partition->nodes, size) != 0 ? HAS_PLAN : 0) |
                    (partition->move.to != 0 ? HAS_MOVE : 0) |
                    (partition->move.cancelled ? IS_CANCELLED : 0) |
                    (partition->pinned ? IS_PINNED : 0);

    partition_assert(partition, copies);
    ftk_buffer_u8(bytes, flags);
    ftk_buffer_varint(bytes, partition->revision);
    ftk_buffer_varint(bytes, partition->leader);
    numbers_write(partition->nodes, copies, bytes);
    numbers_write(partition->founders, flags & HAS_FOUNDERS ? copies : 0, bytes);
    numbers_write(partition->planned, flags & HAS_PLAN ? copies : 0, bytes);
    if (flags & HAS_MOVE) {
        ftk_buffer_varint(bytes, partition->move.from);
        ftk_buffer_varint(bytes, partition->move.to);
    }
    if (partition->revision > 0) {
        numbers_write(partition->since, copies, bytes);
        ftk_buffer_varint(bytes, partition->floor_term);
        ftk_buffer_varint(bytes, partition->floor_index);
    }
}

static void
splits_write(const struct layout_database *database, struct ftk_buffer *bytes)
{
    const struct layout_split *split = &database->split;

    ftk_buffer_varint(bytes, split->above);
    bytes_write(split->problem, strlen(split->problem), bytes);
    ftk_buffer_varint(bytes, split->runs ? split->source + 1 : 0);
    ftk_buffer_u8(bytes, split->runs && split->seals);
    for (uint32_t half = 0; split->runs && half < 2; half++)
        partition_write(&split->successors[half], database->copies, bytes);
    for (uint32_t n = 0; n < layout_entry_count(database); n++) {
        const struct layout_partition *entry = layout_entry(database, n);

        ftk_buffer_u8(bytes, (entry->wants_split ? WANTS_SPLIT : 0) |
                                 (entry->was_source ? WAS_SOURCE : 0));
        numbers_write((uint32_t[]){entry->group, entry->share.modulus, entry->share.remainder}, 3,
                      bytes);
    }
}

void
layout_encode(const struct layout *layout, struct ftk_buffer *bytes)
{
    ftk_buffer_varint(bytes, layout->node_count);
    for (uint32_t i = 0; i < layout->node_count; i++) {
        const struct layout_node *node = &layout->nodes[i];

        FTK_ASSERT(i == 0 || node[-1].id < node->id);
        FTK_ASSERT(node->weight >= 1 && node->weight <= LAYOUT_WEIGHT_MAX);
        ftk_buffer_varint(bytes, node->id);
        ftk_buffer_varint(bytes, node->weight);
        ftk_buffer_u8(bytes,
                      (node->draining ? IS_DRAINING : 0) | (node->embedded ? IS_EMBEDDED : 0));
        bytes_write(node->zone, strlen(node->zone), bytes);
    }
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        FTK_ASSERT(database->copies >= 1 && database->copies <= PARTITION_COPIES_MAX);
        bytes_write(database->name, strlen(database->name), bytes);
        ftk_buffer_varint(bytes, database->id);
        ftk_buffer_u64(bytes, database->nonce);
        ftk_buffer_varint(bytes, database->partition_count);
        ftk_buffer_varint(bytes, database->copies + (database->split.is_used ? HAS_SPLITS : 0));
        ftk_buffer_varint(bytes, database->schema_version);
        bytes_write(database->schema.bytes, database->schema.size, bytes);
        for (uint32_t n = 0; n < database->partition_count; n++)
            partition_write(&database->partitions[n], database->copies, bytes);
        if (database->split.is_used)
            splits_write(database, bytes);
    }
}

/* ---- decoding ---- */

static uint32_t
number_read(struct ftk_reader *reader)
{
    uint64_t number = ftk_reader_varint(reader);

    reader->failed |= number > UINT32_MAX;
    return (uint32_t)number;
}

/* `text` is zeroed, and has space for `max` bytes and a terminating zero. */
static void
text_read(struct ftk_reader *reader, char *text, size_t max)
{
    uint32_t size = number_read(reader);

    if (size <= max)
        ftk_reader_copy(reader, text, size);
    reader->failed |= strlen(text) != size;
}

static void
ids_read(struct ftk_reader *reader, uint32_t *ids, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        ids[i] = number_read(reader);
        reader->failed |= ids[i] == 0 || layout_ids_have(ids, i, ids[i]);
    }
}

static void
partition_read(struct ftk_reader *reader, uint32_t copies, struct layout_partition *partition)
{
    struct layout_move *move = &partition->move;
    uint8_t flags = ftk_reader_u8(reader);

    partition->pinned = flags & IS_PINNED;
    move->cancelled = flags & IS_CANCELLED;
    partition->revision = number_read(reader);
    partition->leader = number_read(reader);
    ids_read(reader, partition->nodes, copies);
    memcpy(partition->founders, partition->nodes, sizeof(partition->nodes));
    memcpy(partition->planned, partition->nodes, sizeof(partition->nodes));
    ids_read(reader, partition->founders, flags & HAS_FOUNDERS ? copies : 0);
    ids_read(reader, partition->planned, flags & HAS_PLAN ? copies : 0);
    if (flags & HAS_MOVE) {
        move->from = number_read(reader);
        move->to = number_read(reader);
        reader->failed |= !layout_ids_have(partition->nodes, copies, move->from) || move->to == 0 ||
                          layout_ids_have(partition->nodes, copies, move->to) ||
                          partition->revision <= move->cancelled;
    }
    if (partition->revision > 0) {
        for (uint32_t i = 0; i < copies; i++)
            partition->since[i] = number_read(reader);
        partition->floor_term = ftk_reader_varint(reader);
        partition->floor_index = ftk_reader_varint(reader);
    }
    reader->failed |= (flags & ~FLAGS_KNOWN) != 0 || (move->cancelled && move->to == 0) ||
                      !layout_ids_have(partition->planned, copies, partition->leader);
}

static void
entry_splits_read(struct ftk_reader *reader, struct layout_partition *entry)
{
    uint8_t flags = ftk_reader_u8(reader);

    entry->wants_split = flags & WANTS_SPLIT;
    entry->was_source = flags & WAS_SOURCE;
    entry->group = number_read(reader);
    entry->share.modulus = number_read(reader);
    entry->share.remainder = number_read(reader);
    reader->failed |=
        flags > (WANTS_SPLIT | WAS_SOURCE) || entry->group == UINT32_MAX ||
        entry->share.modulus > PARTITION_SLOTS_MAX ||
        (entry->share.remainder >= entry->share.modulus && entry->share.remainder > 0);
}

static bool
successor_is_valid(const struct layout_database *database, uint32_t half)
{
    const struct layout_partition *successor = &database->split.successors[half];
    struct partition_share source = layout_share(database, database->split.source);
    struct partition_share share = partition_share_half(source, half);

    return successor->group > database->id && successor->move.to == 0 &&
           partition_share_may_split(source) && successor->share.modulus == share.modulus &&
           successor->share.remainder == share.remainder;
}

static void
splits_read(struct ftk_reader *reader, struct layout_database *database)
{
    struct layout_split *split = &database->split;
    uint32_t source;

    split->is_used = true;
    split->above = ftk_reader_varint(reader);
    text_read(reader, split->problem, LAYOUT_PROBLEM_MAX);
    source = number_read(reader);
    reader->failed |= source > database->partition_count;
    split->runs = source > 0 && !reader->failed;
    split->source = split->runs ? source - 1 : 0;
    split->seals = ftk_reader_u8(reader) != 0;
    for (uint32_t half = 0; split->runs && half < 2; half++)
        partition_read(reader, database->copies, &split->successors[half]);
    for (uint32_t n = 0; n < database->partition_count; n++)
        entry_splits_read(reader, &database->partitions[n]);
    for (uint32_t half = 0; split->runs && half < 2; half++) {
        entry_splits_read(reader, &split->successors[half]);
        reader->failed |= reader->failed || !successor_is_valid(database, half) ||
                          database->partitions[split->source].move.to != 0 ||
                          database->partition_count == PARTITIONS_MAX;
    }
    reader->failed |= reader->failed || !shares_are_valid(database);
}

/* Is each group used once?  Those of splits lie between or after the ranges of the databases. */
static bool
groups_are_distinct(const struct layout *layout, const struct layout_database *database)
{
    for (uint32_t n = 0; n < layout_entry_count(database); n++) {
        uint32_t group = layout_entry(database, n)->group;

        if (group != 0 && (group <= database->id || layout_find_group(layout, group) != database ||
                           layout_entry_of(database, group) != n))
            return false;
    }
    return true;
}

static ftk_status
database_read(struct ftk_reader *reader, struct layout *layout)
{
    const struct layout_database *last =
        layout->database_count > 0 ? &layout->databases[layout->database_count - 1] : NULL;
    struct layout_database wish = {0}, *database;
    struct ftk_span schema;
    bool has_splits;
    ftk_status rc;

    text_read(reader, wish.name, PARTITION_DATABASE_MAX);
    wish.id = number_read(reader);
    wish.nonce = ftk_reader_u64(reader);
    wish.partition_count = number_read(reader);
    wish.copies = number_read(reader);
    has_splits = wish.copies & HAS_SPLITS;
    wish.copies &= ~(uint32_t)HAS_SPLITS;
    if (reader->failed || layout_find(layout, wish.name) != NULL ||
        (last != NULL && wish.id <= last->id) || layout_find_group(layout, wish.id) != NULL)
        return FTK_ANSWER(FTK_CORRUPT, "a partitioned database is malformed");
    FTK_TRY(layout_database_add(layout, &wish, &database));
    database->schema_version = ftk_reader_varint(reader);
    schema = ftk_reader_span(reader, number_read(reader));
    ftk_buffer_add(&database->schema, schema.bytes, schema.size);
    for (uint32_t n = 0; n < database->partition_count; n++)
        partition_read(reader, database->copies, &database->partitions[n]);
    if (has_splits)
        splits_read(reader, database);
    reader->failed |= reader->failed || !groups_are_distinct(layout, database);
    rc = ftk_buffer_status(&database->schema);
out:
    return rc;
}

ftk_status
layout_decode(struct ftk_span bytes, struct layout *layout)
{
    struct ftk_reader reader = {.left = bytes};
    uint32_t count = bytes.size > 0 ? number_read(&reader) : 0;
    ftk_status rc = FTK_OK;

    *layout = (struct layout){0};
    for (uint32_t i = 0; rc == FTK_OK && !reader.failed && i < count; i++) {
        struct layout_node node = {.id = number_read(&reader)};
        uint8_t flags;

        node.weight = number_read(&reader);
        flags = ftk_reader_u8(&reader);
        node.draining = flags & IS_DRAINING;
        node.embedded = flags & IS_EMBEDDED;
        reader.failed |= flags > (IS_DRAINING | IS_EMBEDDED);
        text_read(&reader, node.zone, LAYOUT_ZONE_MAX);
        reader.failed |= node.id <= (i > 0 ? layout->nodes[i - 1].id : 0);
        rc = layout_node_set(layout, &node);
    }
    while (rc == FTK_OK && !reader.failed && reader.left.size > 0)
        rc = database_read(&reader, layout);
    if (rc == FTK_OK && !reader.failed)
        return FTK_OK;
    layout_release(layout);
    return rc == FTK_NOMEM ? rc : FTK_ANSWER(FTK_CORRUPT, "the layout of partitions is malformed");
}
