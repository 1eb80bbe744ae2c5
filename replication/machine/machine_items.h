/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/machine_items.h -- visit all user data of a shard, outside any request. */
#ifndef REPLICATION_MACHINE_ITEMS_H
#define REPLICATION_MACHINE_ITEMS_H

#include "replication/machine/machine.h"

struct machine_value; /* opaque: valid during the visit */

/* A Redis key, or an item of an ordered collection.  Its bytes are borrowed for the visit. */
struct machine_item {
    const struct ftk_span *collection; /* its name; NULL: a Redis key */
    struct ftk_span key;
    uint64_t expires_ms; /* since 1970; 0: never */
    uint64_t value_size;
    struct machine_value *value;
};

/* Copy the next `size` bytes of the value. */
ftk_status machine_value_read(struct machine_value *value, void *bytes, size_t size);

/* Visit the keys that have not expired by the shard's clock, then each collection's items, on one
 * snapshot.  The first error of `visit` ends the scan and is returned. */
ftk_status machine_items(struct machine *machine, uint32_t shard,
                         ftk_status (*visit)(void *context, const struct machine_item *item),
                         void *context);

#endif
