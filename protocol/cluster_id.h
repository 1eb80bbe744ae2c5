/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/cluster_id.h -- the id of a cluster, which shows the clusters that it has replaced.
 *
 * A new cluster draws all of its id.  A cluster that starts on a recovered directory is the
 * *successor* of the old one.  It draws only its *name*, and continues with the old id:
 *
 *     first cluster      AAAA wwww xxxx yyyy
 *     its successor      BBBB AAAA wwww xxxx
 *     and that one's     CCCC BBBB AAAA wwww
 *
 * So two ids show a succession over up to three recoveries, and nothing else is stored about it.
 */
#ifndef PROTOCOL_CLUSTER_ID_H
#define PROTOCOL_CLUSTER_ID_H

#include <stdint.h>
#include <string.h>

enum { CLUSTER_ID_BYTES = 16, CLUSTER_NAME_BYTES = 4 };

/* `id` is random, and keeps its name. */
static inline void
cluster_id_succeed(uint8_t id[CLUSTER_ID_BYTES], const uint8_t old[CLUSTER_ID_BYTES])
{
    memcpy(id + CLUSTER_NAME_BYTES, old, CLUSTER_ID_BYTES - CLUSTER_NAME_BYTES);
}

static inline bool
cluster_id_succeeds(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t old[CLUSTER_ID_BYTES])
{
    if (memcmp(id, old, CLUSTER_ID_BYTES) == 0)
        return false;
    for (size_t at = CLUSTER_NAME_BYTES; at < CLUSTER_ID_BYTES; at += CLUSTER_NAME_BYTES) {
        if (memcmp(id + at, old, CLUSTER_ID_BYTES - at) == 0)
            return true;
    }
    return false;
}

/* A partition map has the first eight bytes as a little-endian number, and shows one recovery. */
static inline bool
cluster_prefix_succeeds(uint64_t prefix, uint64_t old)
{
    return prefix != old && prefix >> (8 * CLUSTER_NAME_BYTES) == (uint32_t)old;
}

#endif
