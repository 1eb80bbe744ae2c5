/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/usage.h -- how each collection has been read and written since the open.
 *
 * The policy of layers decides by these figures (engine/tree/layers/layers_usage.h).  Collections
 * share the slots by number.  Only speed and space depend on them, so all accesses are relaxed.
 */
#ifndef ENGINE_USAGE_H
#define ENGINE_USAGE_H

#include <stdatomic.h>
#include <stdint.h>

#include "engine/txn/account.h"

enum { USAGE_SLOTS = 512, SCAN_HISTORY = 16 };

/* The lengths of the last scans that missed the cache: engine/tree/cursor_ahead.h. */
struct scan_history {
    _Atomic uint8_t steps[SCAN_HISTORY];
    _Atomic uint8_t next; /* the entry to be replaced */
};

struct coll_usage {
    /* Any transaction changes these. */
    struct account settling;        /* the reads' excess earns, and the writes' savings spend */
    _Atomic uint64_t tick_ns;       /* the excess at which the account is checked again */
    _Atomic uint64_t request;       /* the mark of this process's last request to settle, or 0 */
    _Atomic int64_t waits;          /* see usage_note_waits */
    _Atomic uint32_t sorted_due;    /* keys for sorted fronts, before unsorted layers resume */
    _Atomic uint32_t counted_due;   /* writes that look their key up, to keep the count exact */
    _Atomic uint32_t erased_due;    /* deletes that remove the key instead of hiding it */
    _Atomic uint32_t probes;        /* see usage_probe_take */
    _Atomic uint64_t hidden_bytes;  /* see layers_note_hidden */
    _Atomic bool scanned, searched; /* by a cursor and by a lookup, since the last plan */
    struct scan_history leaves, values;

    /* The writer changes these.  The review of merger.h also reads `writes`. */
    bool layered;            /* the fields of an episode are set */
    bool draining;           /* the layers cost more than they save, and are being merged away */
    bool dense;              /* the writes are no longer scattered */
    uint8_t drain_rounds;    /* times that it has begun to settle since then */
    uint64_t drain_birth;    /* of the last transaction that found it draining */
    uint64_t drain_owed;     /* bytes that writers are to merge */
    _Atomic uint64_t writes; /* to layers */
    uint64_t saving_ns;      /* what a write cost in one tree, when the episode began */
    uint64_t first_excess_ns, first_writes; /* at that time */
    uint64_t sealed_excess_ns;              /* the excess at the last seal */
    uint64_t front_excess_ns;               /* its mean growth between two recent seals */
    uint64_t settle_ns;                     /* the cost of the episode's automatic settling */
    uint64_t forgiven_ns;                   /* of its excess, for reads that waited anyway */
    uint64_t waste_ns;                      /* without layers: the cost of scattered writes */
    uint64_t hold_ns;                       /* more of it is needed, after episodes that lost */
    uint64_t scattered;                     /* leaves that puts of values in slabs have reshaped */
    uint64_t probe_bytes;                   /* put since `dense` was last decided */
    uint64_t unread_bytes; /* put between the keys of an index since a cursor read it */

    uint64_t reviewed_writes; /* `writes` at the last review, which alone uses this */
};

#endif
