/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_holders.h -- finds records by the values of a global index (batch/README.md).
 *
 * The owner of a value's claim knows its *holder*, the record that has the value.  So a read asks
 * the owner and then the holder's partition, instead of every partition.
 */
#ifndef CLIENT_HOLDERS_H
#define CLIENT_HOLDERS_H

#include "client/client.h"
#include "kiln.h"
#include "protocol/partitions/partition_claim.h"

/* A condition of a read: a field at the top level equals one of these values. */
struct client_equality {
    kiln_field field;
    uint32_t collation;
    const kiln_datum *values;
    uint32_t count;
};

/* The caller sets the first members, and the others are zero. */
struct client_holders {
    struct client_call *call;
    const struct partition_schema *schema;
    kiln_container container;
    const struct ftk_span *guard; /* the words of one operation to send first; or NULL */
    size_t guard_count;
    /* One operation to send last, if there is a single value; and the callback for its reply. */
    const struct ftk_span *rider;
    size_t rider_count;
    ftk_status (*rider_take)(void *context, uint32_t partition, const kiln_reply *reply);
    void *context;

    uint32_t used;            /* a bit for each equality that the index has; 0: no owner knows */
    struct ftk_buffer claims; /* of struct partition_claim; the id is 0 if there is no holder */
};

/*
 * Find the holders of all values that up to 32 equalities allow.  holders->used stays 0 if no
 * global index fits them, or asking all partitions is cheaper.
 * Release holders->claims also after an error.
 */
ftk_status client_holders_find(struct client_holders *holders,
                               const struct client_equality *equalities, uint32_t count);

#endif
