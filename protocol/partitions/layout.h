/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/layout.h -- the part of the catalog that describes partitioned databases:
 * the nodes' zones and weights, and the nodes of each partition.  Bytes: docs/internals/wire.md.
 *
 * A *copy* is one node's replica of a partition.  The *plan* names the nodes that should have the
 * copies.  A *move* replaces one copy, and a partition has at most one move in flight.
 *
 * A *split* replaces a partition, its *source*, with two *successors* (batch/README.md).  The first
 * takes the source's number, and the second the next free one.  A database has at most one split
 * in flight.  Its *entries* are its partitions, followed by the successors of that split.
 */
#ifndef REPLICATION_LAYOUT_H
#define REPLICATION_LAYOUT_H

#include "protocol/partitions/partition.h"

#define LAYOUT_ZONE_MAX 63
#define LAYOUT_WEIGHT_DEFAULT 100
#define LAYOUT_WEIGHT_MAX 10000
#define LAYOUT_NODES_MAX 1024
#define LAYOUT_PARTITIONS_MAX 8192     /* of all databases */
#define LAYOUT_SCHEMA_MAX (128u << 10) /* bytes */
#define LAYOUT_PROBLEM_MAX 200         /* bytes */
#define LAYOUT_SPLIT_BYTES_MIN (1u << 20)

struct layout_node {
    uint32_t id, weight;
    bool draining; /* it gets no copies, and its copies are moved away */
    bool embedded; /* likewise, because it runs in a program and serves no clients */
    char zone[LAYOUT_ZONE_MAX + 1]; /* empty: the node is a zone of its own */
};

static inline bool
layout_node_takes_copies(struct layout_node node)
{
    return !node.draining && !node.embedded;
}

struct layout_move {
    uint32_t from, to; /* nodes; 0: no move is in flight */
    bool cancelled;    /* it is undone, unless `from` has already left the group */
};

/* The arrays have as many elements as the database has copies. */
struct layout_partition {
    uint32_t revision; /* rises when a move begins or is cancelled, and at the end of a split */
    uint32_t nodes[PARTITION_COPIES_MAX];
    uint32_t since[PARTITION_COPIES_MAX];    /* the revision that created each copy; 0: a founder */
    uint32_t founders[PARTITION_COPIES_MAX]; /* the group's first configuration */
    uint32_t planned[PARTITION_COPIES_MAX];
    uint32_t leader; /* the preferred one, among `planned` */
    bool pinned;     /* an operator chose the plan, and rebalancing keeps it */
    struct layout_move move;
    /* The group had committed this index in this term when its last move ended.  A revival raises
     * the term, and clears the index.  The end of a split sets a successor's index. */
    uint64_t floor_term, floor_index;

    uint32_t group;               /* of a successor; 0: see layout_group */
    struct partition_share share; /* all zero until the database's first split */
    bool wants_split;             /* an operator has asked for one, and it has not ended */
    bool was_source;              /* it may still hold the state of a cancelled split */
};

/* The high half of a partition's term counts its revivals (replication/node/node_revival.c). */
#define LAYOUT_TERM_BITS 32

static inline uint32_t
layout_revivals(uint64_t term)
{
    return (uint32_t)(term >> LAYOUT_TERM_BITS);
}

struct layout_split {
    bool is_used; /* otherwise all that concerns splits is zero, and is not stored */
    bool runs;    /* the fields up to `successors` are valid */
    uint32_t source;
    bool seals; /* the source must stop serving, so that its successors can complete */
    struct layout_partition successors[2];

    uint64_t above; /* bytes, above which a partition is split automatically; 0: never */
    char problem[LAYOUT_PROBLEM_MAX + 1]; /* why the last split was cancelled; or empty */
};

struct layout_database {
    char name[PARTITION_DATABASE_MAX + 1];
    uint32_t id;    /* its generation */
    uint64_t nonce; /* random, part of its directories' names */
    uint32_t partition_count, copies;
    struct layout_partition *partitions;
    uint64_t schema_version; /* rises by one with each change of `schema`; 0 at first */
    struct ftk_buffer schema;
    struct layout_split split;
};

static inline uint32_t
layout_entry_count(const struct layout_database *database)
{
    return database->partition_count + (database->split.runs ? 2 : 0);
}

static inline const struct layout_partition *
layout_entry(const struct layout_database *database, uint32_t n)
{
    FTK_ASSERT(n < layout_entry_count(database));
    return n < database->partition_count
               ? &database->partitions[n]
               : &database->split.successors[n - database->partition_count];
}

/* The Raft group of entry n. */
static inline uint32_t
layout_group(const struct layout_database *database, uint32_t n)
{
    return layout_entry(database, n)->group != 0 ? layout_entry(database, n)->group
                                                 : database->id + n;
}

/* The partition number that entry n has, or will have. */
static inline uint32_t
layout_number(const struct layout_database *database, uint32_t n)
{
    return n < database->partition_count    ? n
           : n == database->partition_count ? database->split.source
                                            : database->partition_count;
}

/* The generation with which a request names partition n (struct partition_name). */
static inline uint32_t
layout_generation(const struct layout_database *database, uint32_t n)
{
    return database->partitions[n].group != 0 ? database->partitions[n].group : database->id;
}

static inline struct partition_share
layout_share(const struct layout_database *database, uint32_t n)
{
    return layout_entry(database, n)->share.modulus != 0
               ? layout_entry(database, n)->share
               : (struct partition_share){database->partition_count, n};
}

static inline bool
layout_is_source(const struct layout_database *database, uint32_t n)
{
    return database->split.runs && database->split.source == n;
}

/* All zero is an empty layout. */
struct layout {
    uint32_t node_count, database_count;
    struct layout_node *nodes; /* by ascending id; a node that is missing has the defaults */
    struct layout_database *databases; /* by ascending id */
};

void layout_release(struct layout *layout);
void layout_encode(const struct layout *layout, struct ftk_buffer *bytes);
/* No bytes give an empty layout.  errors: FTK_CORRUPT, FTK_NOMEM; the layout is empty then. */
ftk_status layout_decode(struct ftk_span bytes, struct layout *layout_out);

/* These return NULL if there is none. */
struct layout_database *layout_find(const struct layout *layout, const char *name);
struct layout_database *layout_find_id(const struct layout *layout, uint32_t id);
struct layout_database *layout_find_group(const struct layout *layout, uint32_t group);
/* The entry with this group; PARTITION_NONE if there is none. */
uint32_t layout_entry_of(const struct layout_database *database, uint32_t group);
/* One more than the highest id that the database uses. */
uint32_t layout_id_end(const struct layout_database *database);

struct layout_node layout_node_get(const struct layout *layout, uint32_t id);
/* errors: FTK_INVALID (zone or weight), FTK_TOOBIG, FTK_NOMEM. */
ftk_status layout_node_set(struct layout *layout, const struct layout_node *node);
void layout_node_remove(struct layout *layout, uint32_t id);

/* Add a database whose partitions have no nodes yet.  Of `wish`, the name, id, nonce, two counts
 * and any shares are used.  errors: FTK_INVALID, FTK_TOOBIG, FTK_NOMEM. */
ftk_status layout_database_add(struct layout *layout, const struct layout_database *wish,
                               struct layout_database **database_out);
void layout_database_remove(struct layout *layout, struct layout_database *database);
/* Give a wish its partitions, from shares such as "4:0,2:1,4:2".  Free them also after an error.
 * errors: FTK_INVALID, FTK_NOMEM. */
ftk_status layout_shares_parse(struct ftk_span text, struct layout_database *wish);

/* errors: FTK_TOOBIG (partition n has one slot, or there are too many partitions). */
ftk_status layout_split_check(const struct layout *layout, const struct layout_database *database,
                              uint32_t n);
/* The partition has no move in flight.  Its successors get `group` and the next id. */
void layout_split_begin(struct layout_database *database, uint32_t n, uint32_t group);
void layout_split_cancel(struct layout_database *database, const char *problem);
/* Replace the source with its complete successors.  errors: FTK_NOMEM. */
ftk_status layout_split_end(struct layout_database *database);

static inline bool
layout_ids_have(const uint32_t *ids, uint32_t count, uint32_t id)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ids[i] == id)
            return true;
    }
    return false;
}

/* Does the node have a copy, or is a move creating one there?  since_out may be NULL. */
bool layout_hosts(const struct layout_database *database, const struct layout_partition *partition,
                  uint32_t node, uint32_t *since_out);
/* The number of copies that the plan has yet to create, including that of a move in flight. */
uint32_t layout_moves_left(const struct layout_database *database,
                           const struct layout_partition *partition);

struct layout_load {
    uint32_t hosted, planned; /* copies, over all databases */
};
struct layout_load layout_load(const struct layout *layout, uint32_t node);

#endif
