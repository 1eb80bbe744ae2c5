/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_mirror.h -- a *mirror*: a private database with the schema of a partitioned one.
 *
 * SQL that writes and the kiln command both run on a mirror, so their checks and errors are those
 * of any database.  This copies the schema in, and the new definitions out.  A copied definition
 * has the same number as in the partitions.  So a definition is new if the schema lacks its number.
 */
#ifndef CLIENT_MIRROR_H
#define CLIENT_MIRROR_H

#include "kiln.h"
#include "protocol/partitions/partition_schema.h"

struct client_mirror {
    const struct partition_schema *schema;
    void *context;
    /* Does the mirror leave out this container, with its local fields and indexes?  May be NULL. */
    bool (*omits)(void *context, const char *container);
    /* Receives one operation of a schema change.  `field` is the one that it defines, or 0. */
    void (*add)(void *context, const struct ftk_span *words, size_t count, kiln_field field);
    bool builds_in_background; /* new indexes are sent as BUILDINDEX or BUILDUNIQUE */
    struct ftk_buffer numbers; /* uint32_t, by field: those of client_mirror_field_note */
    bool has_settings; /* it was filled with them, so one that it lacks has been turned off */
};

/* Open an empty mirror in `dir`, or with NULL in memory.  With `conceals`, its files have a random
 * key.  A limit of 0 is the default. */
ftk_status client_mirror_open(const char *dir, bool conceals, uint64_t memory_bytes_max,
                              kiln_db **db_out);
void client_mirror_release(struct client_mirror *mirror);

/* ---- in ---- */

enum {
    CLIENT_MIRROR_FIELDS = 1, /* with the containers */
    CLIENT_MIRROR_INDEXES = 2,
    CLIENT_MIRROR_TEXTS = 4,    /* SQL's definitions, in the collections that a directory has */
    CLIENT_MIRROR_SETTINGS = 8, /* feeds and expiry; they need the containers and indexes */
};

/* Define those `parts` of the schema that the mirror lacks.  It may be called again with a newer
 * schema, as long as the mirror has no definitions of its own. */
ftk_status client_mirror_fill(const struct client_mirror *mirror, kiln_txn *txn, unsigned parts);

/* ---- out ---- */

/* The number of one of the mirror's fields in the partitions; 0: they lack it. */
uint32_t client_mirror_field_number(const struct client_mirror *mirror, kiln_field field);
/* The partitions have given a new field this number.  errors: FTK_NOMEM. */
ftk_status client_mirror_field_note(struct client_mirror *mirror, kiln_field field,
                                    uint32_t number);

/* These pass operations to `add`.  errors: FTK_UNSUPPORTED (partitions cannot have a definition).
 * The first adds the new containers and fields, and the changed settings of containers. */
ftk_status client_mirror_fields_add(const struct client_mirror *mirror, kiln_txn *txn);
/* Add the new indexes, and the one called `again` unless that is NULL.  Then add the changed feeds
 * and expiry of containers. */
ftk_status client_mirror_indexes_add(const struct client_mirror *mirror, kiln_txn *txn,
                                     const char *again);

#endif
