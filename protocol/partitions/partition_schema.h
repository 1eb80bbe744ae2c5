/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_schema.h -- the schema of a partitioned database, as the catalog
 * stores it and the map carries it.  Bytes: docs/internals/wire.md.
 *
 * The stored bytes are a *schema state*: the current schema, the schema that is being prepared, if
 * any, and the outcomes of the last changes.  Clients need only the current schema.
 */
#ifndef REPLICATION_PARTITION_SCHEMA_H
#define REPLICATION_PARTITION_SCHEMA_H

#include "protocol/partitions/partition.h"

enum {
    PARTITION_SCHEMA_NAME_MAX = 255,
    PARTITION_SCHEMA_PARTS_MAX = 16,
    PARTITION_SCHEMA_DEPTH_MAX = 32,
    PARTITION_SCHEMA_FIELD_MAX = 65535,    /* the highest field number */
    PARTITION_SCHEMA_BYTES_MAX = 48 << 10, /* of one encoded schema */
    PARTITION_SCHEMA_OUTCOMES_MAX = 16,
    PARTITION_TEXT_KEY_MAX = 300,
    PARTITION_COMPRESSION_MAX = INT32_MAX,
};

enum partition_type { /* the numbers of kiln_type */
                      PARTITION_TEXT = 1,
                      PARTITION_INT,
                      PARTITION_DOUBLE,
                      PARTITION_BOOL,
                      PARTITION_BYTES,
                      PARTITION_DATETIME,
                      PARTITION_GROUP,
                      PARTITION_ANY,
};

const char *partition_type_name(enum partition_type type);     /* "text", "int", ... */
enum partition_type partition_type_find(struct ftk_span name); /* in any case; 0: none */

/* ---- one schema ---- */

/* An id is the number of a container or index in every partition.  It is never given again. */
struct partition_container {
    const char *name;
    uint32_t id;
    uint32_t key; /* the field number of its partition key; 0: it has none */
    bool versions;
    uint32_t id_field;    /* its INTEGER PRIMARY KEY, if that gives the record's id; otherwise 0 */
    uint32_t rewrites;    /* it grows with each change that needs the container to be empty */
    uint32_t compression; /* 0: off.  Otherwise it changes with each request for new dictionaries */
};

/* The schema has only the collections that are compressed.  They need not exist. */
struct partition_collection {
    const char *name;
    uint32_t compression; /* as of a container; not 0 */
};

struct partition_field {
    const char *name;
    uint32_t number;    /* the same in all partitions */
    uint32_t container; /* the id of the container that it is local to; 0: it is shared */
    enum partition_type type;
    bool inferred; /* it is not stored; a load sets it from a guess (sink_schema.c) */
};

struct partition_index_part {
    const char *transform; /* for kiln_transform_find; "": none */
    bool descending;
    uint32_t field;
    uint32_t path_count;
    uint32_t path[PARTITION_SCHEMA_DEPTH_MAX]; /* the groups above the field, from the top */
};

struct partition_index {
    const char *name;
    uint32_t id, container;
    bool unique, background;
    uint32_t part_count;
    struct partition_index_part parts[PARTITION_SCHEMA_PARTS_MAX];
};

/* A row of SQL's schema, such as the text of a CREATE TABLE.  docs/internals/wire.md has the
 * keys. */
struct partition_text {
    uint32_t container; /* the text is dropped with this one; 0: with none */
    struct ftk_span key, value;
};

/* Names are borrowed from the decoded bytes.  Each array ascends by id or number.  All zero
 * is an empty schema. */
struct partition_schema {
    uint32_t id_last, field_last; /* the highest ever given */
    uint32_t container_count, field_count, index_count, text_count, collection_count;
    struct partition_container *containers;
    struct partition_field *fields;
    struct partition_index *indexes;
    struct partition_text *texts;             /* in any order */
    struct partition_collection *collections; /* likewise */
};

/* Decode the current schema of a state, such as partition_map.schema, which must outlive it.
 * errors: FTK_VERSION, FTK_CORRUPT, FTK_NOMEM; the schema is empty then. */
ftk_status partition_schema_decode(struct ftk_span state, struct partition_schema *schema_out);
void partition_schema_release(struct partition_schema *schema);

/* The lookups return NULL if there is no match. */
const struct partition_container *partition_container_find(const struct partition_schema *schema,
                                                           struct ftk_span name);
const struct partition_container *partition_container_of(const struct partition_schema *schema,
                                                         uint32_t id);
const struct partition_collection *partition_collection_find(const struct partition_schema *schema,
                                                             const char *name);
/* The field that a name means in the container with this id: the local one, or else the shared one.
 * Container 0 sees only shared fields. */
const struct partition_field *partition_field_find(const struct partition_schema *schema,
                                                   uint32_t container, struct ftk_span name);
/* With a container's `key`, this returns its partition key. */
const struct partition_field *partition_field_of(const struct partition_schema *schema,
                                                 uint32_t number);
const struct partition_index *partition_index_find(const struct partition_schema *schema,
                                                   struct ftk_span name);
const struct partition_index *partition_index_of(const struct partition_schema *schema,
                                                 uint32_t id);
/* The position of the part that is exactly the container's partition key, or -1.  A search that
 * fixes this part concerns one partition. */
int partition_index_key_part(const struct partition_schema *schema,
                             const struct partition_index *index);

/* Are records that have the same values in this index always in the same partition? */
bool partition_index_is_local(const struct partition_schema *schema,
                              const struct partition_index *index);

/* Is anything compressed?  Such a schema needs format 3 of the state. */
bool partition_schema_has_compression(const struct partition_schema *schema);

/* ---- SQL ---- */

/* Has it anything that only SQL defines?  Such a schema needs format 2 of the state. */
bool partition_schema_has_sql(const struct partition_schema *schema);
/* A checksum of everything but the fields, which any batch may add.  errors: FTK_NOMEM. */
ftk_status partition_schema_stamp(const struct partition_schema *schema, uint64_t *stamp_out);

/* The record id that a value of an id_field gives; 0 if the value is out of range.  A positive
 * value is the id itself.  Zero and the negative ones have the ids from PARTITION_KEYS_END on. */
#define PARTITION_KEYS_END (INT64_C(1) << 62)
static inline uint64_t
partition_id_of_key(int64_t key)
{
    if (key >= PARTITION_KEYS_END || key <= -PARTITION_KEYS_END)
        return 0;
    return (uint64_t)(key > 0 ? key : PARTITION_KEYS_END - key);
}

/* ---- the error NOFIELD ---- */

/*
 * The error is "NOFIELD " and a list of fields, separated by tabs.  Each is a type, a space and a
 * name: the arguments of FIELD.  Names contain no control characters.  A type such as "int@7" is
 * inferred from a value for the container with the id 7.
 *
 * With "int@7?", the field has another type, and is foreign in that partition (kiln_inference.h).
 * The client first tries "int@7!", which gives the container a local field unless some partition
 * has the shared one there.  As it is, the type lets the container own the shared field.
 *
 * Read the next field.  `list` starts as the whole error, without RESP's '-' and line end.  Returns
 * false at the end, and for any other error.
 */
enum { PARTITION_INFERRED_MARK = '@', PARTITION_FOREIGN_MARK = '?', PARTITION_LOCAL_MARK = '!' };
#define PARTITION_MEMBERS "members" /* in place of a type: only the nested values need any type */
bool partition_nofield_next(struct ftk_span *list, struct ftk_span *name_out,
                            struct ftk_span *type_out);

/* ---- the state ---- */

struct partition_outcome {
    uint64_t request;    /* identifies the change */
    ftk_status status;   /* FTK_OK, or why the change was undone */
    const char *message; /* of a failure; otherwise "" */
};

/* The `request` of a change that has this request id. */
uint64_t partition_schema_request(struct ftk_span client, uint64_t sequence);

/* Spans and messages are borrowed.  Empty bytes decode as all zero. */
struct partition_schema_state {
    uint64_t revision;    /* grows by one with each new state */
    uint64_t version;     /* the revision that introduced `current` */
    uint64_t prepared;    /* the last revision that had `pending` */
    bool restoring;       /* a restore is filling the database, and batches are refused */
    bool has_sql;         /* a schema has had partition_schema_has_sql */
    bool has_compression; /* likewise */
    struct ftk_span current;
    struct ftk_span pending; /* empty: no change is being prepared */
    uint64_t request;        /* of the pending change */
    uint32_t outcome_count;
    struct partition_outcome outcomes[PARTITION_SCHEMA_OUTCOMES_MAX]; /* the oldest first */
};

/* errors: FTK_VERSION, FTK_CORRUPT. */
ftk_status partition_schema_state_decode(struct ftk_span bytes,
                                         struct partition_schema_state *state_out);
void partition_schema_state_encode(const struct partition_schema_state *state,
                                   struct ftk_buffer *bytes);

/* Convert a state's `current` or `pending`.  errors: FTK_CORRUPT, FTK_NOMEM. */
ftk_status partition_schema_read(struct ftk_span bytes, struct partition_schema *schema_out);
void partition_schema_write(const struct partition_schema *schema, struct ftk_buffer *bytes);

#endif
