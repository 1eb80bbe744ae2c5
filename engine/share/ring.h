/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring.h -- one process's use of data.kdb.ring: its commits and its writer lock.
 *
 * Any process with write permission can change the file, and may die between any two stores.  So
 * nothing that is read from it is trusted, and no call waits for another process to finish a store.
 */
#ifndef ENGINE_RING_H
#define ENGINE_RING_H

#include "engine/share/ring_format.h"
#include "engine/txn/db_share.h"
#include "ftk/buffer.h"

#define RING_MS UINT64_C(1000000)
#define RING_POLL_NS (10 * RING_MS)  /* a waiter checks this often that the other process lives */
#define RING_BRIEF_NS (10 * RING_MS) /* a tenure that is closed sooner starts no worker */

/* The period of ring_shared.pulse, with and without ring_shared.yields. */
#define RING_PULSE_NS (100 * RING_MS)
#define RING_PULSE_SLOW_NS (1000 * RING_MS)

/* Marks on the file.  Each attached process has a random token from RING_TOKEN_MIN on. */
enum { RING_MARK_READS_LOG = 1, RING_MARK_WANTS_MEMORY, RING_MARK_INHERITS, RING_TOKEN_MIN };

struct ring {
    struct ring_shared *shared; /* NULL: not attached */
    struct ftk_file *file;
    struct ftk_shared_memory apart; /* if `file` itself cannot be mapped */
    const char *path;               /* of the database, for messages; borrowed */
    const struct db_keys *keys;     /* of the database; with a data key, commits are encrypted */
    uint64_t token;
    uint64_t allocated; /* a bit for each step of shared->bytes that is known to have disk space */
    uint32_t process;   /* its id */
    bool writable;
};

/* The file is created with space for its first steps, and gets more as commits need it. */
enum { RING_STEP_BYTES = RING_BYTES / 64, RING_FIRST_STEPS = 4 };

/* ---- ring_file.c: each call needs db->dir and db->data ---- */

/* By the owner.  The new ring begins after `sequence`, and admits nobody before ring_admit. */
ftk_status ring_create(struct ring *ring, kiln_db *db, uint64_t sequence, uint64_t lsn);
/* By a new owner: continue the ring that others still use.  errors: FTK_NOTFOUND (there is none; a
 * stale file has been removed), FTK_VERSION. */
ftk_status ring_inherit(struct ring *ring, kiln_db *db);
ftk_status ring_admit(struct ring *ring);
/* By a guest.  errors: FTK_NOTFOUND (no ring is in use), FTK_VERSION, and those of an open. */
ftk_status ring_attach(struct ring *ring, kiln_db *db);
bool ring_is_attached_elsewhere(const struct ring *ring); /* by another open */
/* By the owner: stop admitting, unless another process is attached.  Returns true if one is. */
bool ring_has_others(struct ring *ring);
/* By the owner: remove the file.  Processes that still use it get an error. */
void ring_retire(struct ring *ring, kiln_db *db);
ftk_status ring_files_remove(const kiln_db *db); /* db_host_ops.discard; it needs only db->dir */
void ring_detach(struct ring *ring);             /* also if it is not attached */
bool ring_is_alive(const struct ring *ring, uint64_t token);
bool ring_is_named(const struct ring *ring, const kiln_db *db); /* it has not been removed */
ftk_status ring_broken(const struct ring *ring); /* FTK_FAILED: it is retired or damaged */

/* ---- ring_memory.c ---- */

/* These two map the ring of ring->file.  After a failure the caller detaches it. */
ftk_status ring_memory_create(struct ring *ring, kiln_db *db, const struct ring_label *label);
/* errors: FTK_NOTFOUND (it is gone or damaged), FTK_TIMEOUT (no handover), and those of an open. */
ftk_status ring_memory_open(struct ring *ring, const kiln_db *db);
/* Remove the memory that data.kdb.ring points to, unless a process has it open. */
void ring_memory_remove(const kiln_db *db);
struct ftk_file *ring_memory(const struct ring *ring); /* the file that is mapped */
bool ring_memory_is_wanted(const struct ring *ring);   /* a process waits for a handover */
void ring_memory_offer(const struct ring *ring, const kiln_db *db); /* to those processes */

/* ---- ring_commits.c ---- */

struct ring_commit {
    uint64_t sequence, generation;
    uint32_t flags; /* enum ring_flags */
    struct ftk_span ops;
    uint64_t other_bytes; /* of a large one: its operations elsewhere, about */
};

/* By the lock's holder: overwrite the bytes of all commits, and sync the file. */
ftk_status ring_erase(struct ring *ring);
/* By the lock's holder, before ring_has_room: find disk space for the next commit.  On a full disk
 * the commit goes to the start of the ring.  errors: FTK_NOSPACE, FTK_NOMEM, FTK_IO. */
ftk_status ring_space_ensure(struct ring *ring, uint64_t sequence, size_t ops_bytes);
/* False if that fails.  The commit must then be RING_LARGE. */
static inline bool
ring_can_hold(struct ring *ring, uint64_t sequence, size_t ops_bytes)
{
    return ops_bytes < RING_STEP_BYTES || ring_space_ensure(ring, sequence, ops_bytes) == FTK_OK;
}
/* By the holder of the lock, for the commit after `head`. */
bool ring_has_room(const struct ring *ring, uint64_t sequence, size_t ops_bytes);
void ring_append(struct ring *ring, const struct ring_commit *commit);
/* Are the commits in (after, last] worth a transaction of their own?  It is only an estimate. */
bool ring_is_much(const struct ring *ring, uint64_t after, uint64_t last);
bool ring_is_large(const struct ring *ring, uint64_t sequence); /* it must still be there */
/* The last commit up to `sequence` that the ring does not show to be upkeep or expiry. */
uint64_t ring_last_foreground(const struct ring *ring, uint64_t sequence);
/* Copy a commit; its operations are borrowed from `buffer`.
 * errors: FTK_NOTFOUND (it was overwritten, or is damaged), FTK_NOMEM. */
ftk_status ring_read(const struct ring *ring, uint64_t sequence, struct ftk_buffer *buffer,
                     struct ring_commit *commit_out);

/* By the owner, before it applies a commit.  False: its guest has withdrawn it. */
bool ring_take(struct ring *ring, uint64_t sequence);
/* By its guest.  False: an owner has taken it, so its outcome is that owner's to decide. */
bool ring_withdraw(struct ring *ring, uint64_t sequence);
/* A program is about to be told that the outcome of this commit is unknown. */
void ring_doubt(struct ring *ring, uint64_t sequence);

void ring_lsn_set(struct ring *ring, uint64_t sequence, uint64_t lsn);
void ring_lsn_clear(struct ring *ring, uint64_t sequence);
/* false: the commit is not in the log yet, or was overwritten. */
bool ring_lsn(const struct ring *ring, uint64_t sequence, uint64_t *lsn_out);

/* By the owner, with the cause as the thread's last error.  The first ends `generation`. */
void ring_reject(struct ring *ring, uint64_t generation, uint64_t first, ftk_status status);
void ring_fail(struct ring *ring, const struct ftk_error *error);
void ring_reason(const struct ring *ring, char text_out[FTK_ERROR_TEXT_MAX]);
/* The first rejected sequence of an ended generation; 0 if that has been forgotten. */
uint64_t ring_first_rejected(const struct ring *ring, uint64_t generation);
static inline ftk_status
ring_pending(void)
{
    return FTK_ANSWER(FTK_WOULDBLOCK, "the commit is not published yet");
}
/* FTK_OK: the commit is published.  FTK_WOULDBLOCK: not yet.  FTK_IN_DOUBT and FTK_FAILED: its
 * outcome cannot be known.  Any other error: it was rejected. */
ftk_status ring_outcome(const struct ring *ring, uint64_t generation, uint64_t sequence);

/* Sleep until `sequence` is published, for at most wait_ns.  It may return early. */
void ring_await(struct ring *ring, uint64_t sequence, uint64_t wait_ns);
/* Wake those who await a sequence in (after, last]. */
void ring_wake(struct ring *ring, uint64_t after, uint64_t last);
void ring_wake_all(struct ring *ring);
void ring_call_owner(struct ring *ring); /* there is work for it */

/* ---- ring_lock.c ---- */

/* Work that a waiter does shortly before its turn.  It may run any number of times, or never. */
struct ring_preparation {
    void (*run)(void *context);
    void *context;
};

/* Take the writer lock of all processes.  `ending` is NULL for a thread of the program, which polls
 * db for interrupts.  `preparation` may be NULL.
 * errors: FTK_TIMEOUT, FTK_CANCELED. */
ftk_status ring_lock(struct ring *ring, kiln_db *db, uint32_t timeout_ms,
                     const _Atomic bool *ending, const struct ring_preparation *preparation);
bool ring_lock_try(struct ring *ring);          /* out of turn, for a moment */
bool ring_lock_is_own(const struct ring *ring); /* a thread holds it through this attachment */
void ring_unlock(struct ring *ring);

#endif
