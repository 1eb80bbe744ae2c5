/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_format.h -- the layout of data.kdb.ring, which all sharing processes map.
 *
 * The file has meaning only while a process has it marked.  It is never synced, and only processes
 * of one release use it together, so it is in the host's byte order and is not a stored format.
 * Every later layout begins with the same ring_label.
 */
#ifndef ENGINE_RING_FORMAT_H
#define ENGINE_RING_FORMAT_H

#include <stdatomic.h>
#include <stdint.h>

#include "ftk/shared_memory.h"

#define RING_MAGIC "kilnring"
#define RING_RETIRED UINT64_MAX /* in `published`: the file is no longer in use */

enum {
    RING_LAYOUT = 6,
    RING_ENTRIES = 8192,
    RING_BYTES = 4 << 20,
    RING_COMMIT_BYTES_MAX = 1 << 20,
    RING_PIECE_BYTES = 32 << 10,
    RING_WAITERS = 1024, /* further waiters for the lock poll, and are not served in order */
};

struct ring_label {
    char magic[8];
    uint32_t release[3]; /* major, minor, patch */
    uint32_t layout;
    uint64_t data_inode;
};

/* All of data.kdb.ring, if the ring is apart: ring_memory.c. */
struct ring_pointer {
    struct ring_label label;
    struct ftk_memory_address address;
};

enum ring_flags {
    RING_DURABILITY = 3, /* a kiln_durability */
    RING_GROWS = 4,      /* it adds data, so it may not use the reserve of a full disk */
    RING_UPKEEP = 8,     /* a step of a task */
    RING_TASKS = 16,     /* it may have created a task */
    RING_LARGE = 32,     /* its operations are in the log, and a guest's first in the spool file */
    RING_ALTERS = 64,    /* it creates, renames or drops a collection */
    RING_EXPIRES = 128,  /* it only deletes due records */
};

/* The low bits of ring_entry.claim.  One compare-and-swap decides between the last two. */
enum ring_claim { RING_OFFERED = 1, RING_TAKEN = 2, RING_WITHDRAWN = 3, RING_CLAIMS = 4 };

/* One commit, at its sequence modulo RING_ENTRIES. */
struct ring_entry {
    alignas(64) _Atomic uint64_t checksum; /* of the sequence, generation, flags and bytes */
    _Atomic uint64_t generation;
    _Atomic uint64_t offset; /* of its operations, modulo RING_BYTES; they do not wrap */
    _Atomic uint32_t size;
    _Atomic uint32_t flags;
    _Atomic uint64_t lsn;       /* the end of its log record, set by the owner */
    _Atomic uint64_t lsn_check; /* ties `lsn` to the sequence; 0: it is not in the log */
    _Atomic uint64_t claim;     /* the sequence times RING_CLAIMS, plus an enum ring_claim */
    /* For upkeep and expiry, else 0: the low half of the sequence in the high half, and the number
     * of such commits in a row that end with this one. */
    _Atomic uint64_t streak;
};

/* How a generation ended, at its number modulo RING_ENTRIES. */
struct ring_verdict {
    _Atomic uint64_t successor; /* the generation plus 1 */
    _Atomic uint64_t first;     /* its commits from this sequence on were rejected */
    _Atomic uint64_t status;
};

/* A piece of a spool on its way to the owner: spool_relay.c. */
struct ring_relay {
    _Atomic uint64_t offered, answered;  /* they count the pieces */
    _Atomic uint64_t seed, offset, size; /* the spool's label, and the piece's place in it */
    _Atomic uint64_t received;           /* the answer */
    uint8_t bytes[RING_PIECE_BYTES];
};

/* ring_shared.has_tasks.  The last stands for commits that no checkpoint has. */
enum { RING_LEFT_TASKS = 1, RING_LEFT_TIMED = 2, RING_LEFT_LOG = 4 };

struct ring_shared {
    struct ring_label label;
    _Atomic uint32_t admits;        /* 1: a process may attach */
    _Atomic uint32_t failed;        /* the owner refuses writes */
    _Atomic uint64_t owner;         /* its token; 0: it is dormant, has closed, or is opening */
    _Atomic uint32_t owner_process; /* its process id, for messages */
    _Atomic uint32_t yields;        /* it has KILN_SHARED: it waits for guests, and gives way */
    _Atomic uint32_t archives;      /* it has an archive callback */
    _Atomic uint64_t opens;         /* grows with each open for writing */
    _Atomic uint64_t
        vacant_ns;            /* since when the files are left to the heir; 0: nobody needs them */
    _Atomic uint64_t doubted; /* the last commit that was reported as unknown; 0: none */
    _Atomic uint32_t has_tasks;           /* it has left tasks, or timed duties */
    _Atomic uint64_t checkpoint;          /* the snapshot of the last one, */
    _Atomic uint64_t checkpoint_lsn;      /* and its LSN */
    _Atomic uint64_t checkpoint_sequence; /* its last commit */
    _Atomic uint64_t checkpoint_check;    /* ties that sequence to an LSN; 0: it is not known */
    _Atomic uint32_t checkpoint_bell;
    _Atomic uint64_t allocated; /* a bit for each step of `bytes` that a commit has used */

    /* What a dormant owner has left on the device.  `opens` and the header's number, or 0. */
    _Atomic uint64_t vacated;
    _Atomic uint64_t vacated_lsn; /* the end of the log */

    /* Sequences that the owner advances: durable <= written <= published <= head. */
    alignas(64) _Atomic uint64_t published; /* readers see it */
    _Atomic uint64_t written;               /* the log file has it too */
    _Atomic uint64_t durable;               /* the device has it; it may lag */
    _Atomic uint64_t generation;

    alignas(64) _Atomic uint32_t published_bell;
    _Atomic uint32_t sleepers; /* a bit for each awaited sequence, modulo 32 */

    /* Requests to the owner. */
    alignas(64) _Atomic uint32_t work_bell;
    _Atomic uint32_t checkpoint_wanted;
    _Atomic uint32_t checkpoint_urgent; /* a writer waits for the next one */
    _Atomic uint64_t wake_at;           /* its thread sleeps until `head` is this; 0: it is awake */
    _Atomic uint64_t durable_wanted;
    _Atomic uint64_t heir;  /* the token of the handle that is to be the next owner; 0: none */
    _Atomic uint64_t pulse; /* the owner increments it regularly */

    /* The writer lock: ring_lock.c.  Its holder advances `head`. */
    alignas(64) _Atomic uint64_t holder;
    _Atomic uint64_t head;
    _Atomic uint64_t barrier;        /* the last commit that is RING_LARGE or RING_ALTERS */
    _Atomic uint64_t withdrawn;      /* the last commit that its guest has withdrawn */
    _Atomic uint64_t volume;         /* bytes of operations in all commits */
    _Atomic uint32_t holder_process; /* for messages */
    alignas(64) _Atomic uint64_t tickets;
    _Atomic uint32_t lock_bell;
    _Atomic uint32_t waiters_used; /* no later element of `waiters` has ever been used */
    _Atomic uint64_t offered_ns;   /* when the first waiter was last told that the lock is free */
    alignas(64) _Atomic uint64_t waiters[RING_WAITERS]; /* tickets; 0: free */
    _Atomic uint64_t waiter_tokens[RING_WAITERS];

    _Atomic char reason[FTK_ERROR_TEXT_MAX]; /* of the last verdict or of the failure */
    struct ring_relay relay;
    struct ring_verdict verdicts[RING_ENTRIES];
    struct ring_entry entries[RING_ENTRIES];
    uint8_t bytes[RING_BYTES];
};

#endif
