/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest.h -- a handle with KILN_SHARED, and its views; see db_guest_ops. */
#ifndef ENGINE_GUEST_H
#define ENGINE_GUEST_H

#include "engine/db/txn.h"
#include "engine/share/backlog.h"
#include "engine/share/memory_part.h"
#include "engine/share/ring.h"
#include "engine/share/spool.h"
#include "engine/txn/db_sink.h"

/* A commit of a view that its readers may not see yet. */
struct view_commit {
    struct view_commit *next;
    struct db_snapshot snapshot;
};

/* How much a view may do to catch up.  Beyond that it needs a newer checkpoint. */
enum view_effort {
    VIEW_BOUNDED,   /* it replays only a short log, and writes no page */
    VIEW_IN_MEMORY, /* it writes no page */
    VIEW_SPILLING,
};

/* An overlay (engine/open/overlay.h) that follows the ring.  The struct outlives its database and
 * is used again, so a reader may count itself in `users` without a lock. */
struct view {
    struct db_sink sink; /* first: view_of */
    struct view *next;
    struct guest *guest;
    _Atomic uint64_t users;
    bool taken; /* it is being built, or is `ready`; both are guarded by guest->mutex */
    bool ready;
    kiln_db *db; /* set before the view becomes current */
    uint64_t built_ns;
    uint64_t replayed_bytes; /* of log after its checkpoint, when it was built */

    _Atomic uint64_t generation; /* of the ring, in which its newest snapshot is valid */
    _Atomic uint64_t applied;    /* db->newest.sequence */
    _Atomic bool writing;        /* a transaction of the program is open */

    uint64_t base, base_lsn; /* the last commit of its checkpoint; 0: not known */
    enum view_effort effort; /* of its open or its next advance; guarded by guest->mutex */

    struct backlog backlog; /* guarded by the ring's lock */

    /* Guarded by the writer lock of `db`. */
    struct replay *replay;
    struct ftk_buffer ops;
    struct spool spool;
    uint64_t spooled; /* the sequence of its last commit with a spool */

    struct ftk_mutex mutex; /* only publish_mutex is taken after it; guards the rest */
    struct view_commit *pending, *pending_last;
    struct {
        uint64_t sequence, lsn, owner;
    } noted; /* where it can continue in the log after the ring has overtaken it */
};

/* What a guest has committed lately, for ownership_volume_add. */
struct guest_window {
    uint64_t since_ns, own, all_before;
};

/* What the keeper knows of segments that wait for the archive: guest_archive.h. */
struct guest_archive {
    uint64_t check_ns; /* the time of the next check */
    uint32_t checks;   /* in a row that have found some */
    uint64_t until_ns; /* it asks for the ownership until then; 0: it does not ask */
    char offered[32];  /* the newest segment when it last acted */
};

struct guest {
    kiln_db *handle;
    struct ring ring;
    bool on_nfs;                     /* README.md, invariant 13 */
    _Atomic bool attached;           /* it has no ring until some process has written */
    _Atomic(struct tenure *) tenure; /* ownership.h; NULL: it has none but retired ones */
    _Atomic(struct view *) current;  /* NULL: the next transaction builds one */
    _Atomic bool used;               /* since the keeper last looked */
    _Atomic uint64_t unsynced;       /* its last commit below KILN_FULL */
    _Atomic bool blind;              /* its last writer was deferred to the end */
    _Atomic uint64_t domain;         /* for ftk_lease_defend */
    _Atomic bool displaced;          /* a process of another lock domain has taken the lease */
    _Atomic uint64_t doubt_ns;       /* guest_doubt_resolve pauses until then */
    _Atomic uint64_t pulse;          /* the owner's, as a wait last saw it, */
    _Atomic uint64_t pulse_ns;       /* and since when some wait has seen that value */
    _Atomic uint32_t losses;         /* of the ownership, to an heir */

    struct ftk_mutex takeover; /* guards the next three */
    struct tenure *tenures;
    bool has_owned;
    bool claims; /* CLAIM_MARK_MIN */

    /* Guarded by the ring's lock. */
    uint32_t timeout_ms; /* of the open write transaction */
    struct guest_window window;
    _Atomic bool has_read;    /* the last deferred writer has read through a backlog, */
    uint64_t read_generation; /* in this generation */

    struct ftk_mutex mutex; /* held while `current` changes or catches up; guards the next three */
    struct view *views;
    uint64_t births;      /* of the last view, when it was built */
    uint32_t log_readers; /* views that are being built */

    struct ftk_job keeper;
    struct guest_archive archive;
    struct memory_part memory;
    bool duty_seen;       /* by the keeper's last run */
    uint64_t duty_ns;     /* it takes over for no duty before this time */
    uint64_t searched_ns; /* `built_ns` of the last view in which it has looked for tasks */
    _Atomic bool timed;   /* that view may have a timed duty */
    uint64_t timed_ns;    /* it looks for due work again at this time */

    bool is_shelved;      /* guest_shelf.h */
    uint64_t shelf_stamp; /* 0: it has none */
};

static inline struct view *
view_of(const kiln_db *db)
{
    return (struct view *)db->sink;
}

/* ---- share.c ---- */

ftk_status share_owner_close(kiln_db *db);

struct share_patience {
    uint64_t since_ns; /* all zero at first */
    uint32_t refusals;
    bool asked;
    struct ftk_file *lock; /* with ARRIVAL_MARK */
};
/* After FTK_INUSE: wait until the holder of the lock may have a ring or have gone.  Returns FTK_OK
 * if the caller should try again. */
ftk_status share_owner_await(struct ftk_dir *dir, const kiln_options *options,
                             struct share_patience *patience);
void share_patience_end(struct share_patience *patience);

/* ---- guest.c ---- */

/* errors: those of kiln_open. */
ftk_status guest_open(const char *path, const kiln_options *options, kiln_db **handle_out);
ftk_status guest_close(struct guest *guest);
/* Attach to the ring, unless it is attached.  errors: FTK_NOTFOUND (no ring is in use),
 * FTK_VERSION, and those of an open. */
ftk_status guest_attach(struct guest *guest);
bool guest_has_company(const struct guest *guest); /* another handle has the database open */
/* Give up the views and the ring.  Only the close may follow. */
void guest_detach(struct guest *guest);
/* Keep out opens without KILN_SHARED.  guest->takeover is held, unless the handle is opening. */
void guest_claim(struct guest *guest);
/* This process is the owner: attach to its ring if that is possible.  guest->takeover is held. */
void guest_owner_note(struct guest *guest, kiln_db *owner);
/* Without a ring: recover the database if its last writer has not closed it.  A handle that cannot
 * do that succeeds, and replays the log in its views.  errors: FTK_INUSE, and those of an open. */
ftk_status guest_recover(struct guest *guest);

/* ---- guest_keeper.c ---- */

void guest_keeper_open(struct guest *guest);
void guest_keeper_start(struct guest *guest);
/* The last owner has died or failed, and has left commits that are not durable. */
bool guest_has_legacy(const struct guest *guest);
/* A timed duty is due, and no process is the owner.  The caller holds no lock. */
bool guest_timed_lacks_owner(struct guest *guest);
void guest_lease_defend(struct guest *guest);
/* FTK_FAILED once a writer that does not see this guest's marks has opened the database. */
ftk_status guest_displacement_check(const struct guest *guest);

/* ---- guest_views.c: the caller holds guest->mutex, except for the first three ---- */

ftk_status guest_enter(kiln_db *handle, bool nowait, kiln_db **db_out);
void guest_leave(kiln_db *db);
void guest_view_drop(struct guest *guest); /* the next transaction builds another */
/* Have a current view that has applied `target`; for a reader, also published it.  It releases the
 * mutex while it waits for a checkpoint.
 * errors: FTK_WOULDBLOCK (try again when *awaited_out is published), and those of an open. */
ftk_status guest_advance(struct guest *guest, uint64_t target, bool writes, uint64_t *awaited_out);
/* Build a view and make it current.  With `unlocks`, others use the old one meanwhile. */
ftk_status guest_view_replace(struct guest *guest, bool unlocks);
/* Close the views that are neither current nor in use.  Returns the number of those in use. */
uint64_t guest_views_reap(struct guest *guest);
/* For a guest without a ring: has the database been opened for writing since the view was built? */
bool guest_view_is_outdated(struct guest *guest, const struct view *view);
void guest_views_free(struct guest *guest);

/* ---- view.c ---- */

/* Open view->db at the last checkpoint.  If the ring does not know the checkpoint's last commit, it
 * replays the log too.  errors: as for view_advance, and those of an open. */
ftk_status view_open(struct view *view, uint64_t births);
void view_close(struct view *view);
/* As guest_advance.  errors: also FTK_CONFLICT (the view cannot follow, and must be replaced), and
 * FTK_TOOBIG (it would exceed view->effort; with sink.overflowed it must be replaced). */
ftk_status view_advance(struct view *view, uint64_t target, bool writes, uint64_t *awaited_out);
/* Apply the puts of a deferred writer to it. */
ftk_status view_replay(struct view *view, kiln_txn *txn, struct ftk_span ops);
/* Let readers see the pending commits that the owner has published. */
void view_publish(struct view *view);

/* ---- guest_write.c ---- */

extern const struct db_sink_ops view_sink_ops;
ftk_status guest_begin_write(kiln_db *handle, kiln_durability durability, uint32_t timeout_ms,
                             kiln_txn **txn_out);
ftk_status guest_catch_up(kiln_txn *txn);
ftk_status guest_commit_deferred(kiln_txn *txn, struct db_commit **commit_out);
void guest_unlock(kiln_db *db);

#endif
