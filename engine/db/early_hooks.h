/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/early_hooks.h -- calls from transactions up to a background replay. */
#ifndef ENGINE_EARLY_HOOKS_H
#define ENGINE_EARLY_HOOKS_H

#include "engine/txn/txn_state.h"

/* engine/recovery/early.h implements them and states their rules. */
struct early_hooks {
    ftk_status (*wait)(kiln_db *db);
    ftk_status (*enter)(kiln_db *db, bool *early_out);
    void (*leave)(kiln_db *db);
    bool (*coll)(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out);
    void (*values_free)(kiln_txn *txn);
};

static inline bool
early_is_wanted(const kiln_options *options)
{
    return options->progress == NULL && !(options->flags & KILN_REPLAY_FIRST);
}

static inline bool
early_is_done(const kiln_db *db)
{
    return atomic_load_explicit(&db->early.state, memory_order_acquire) == EARLY_DONE;
}

/* Until the replay is done.  errors: the replay's; FTK_STATE in the child of a fork. */
static inline ftk_status
early_wait(kiln_db *db)
{
    return db->early.hooks->wait(db);
}

/* A transaction begins.  *early_out: it is early, counted until early_leave.  errors: rule 5. */
static inline ftk_status
early_enter(kiln_db *db, bool *early_out)
{
    return db->early.hooks->enter(db, early_out);
}

static inline void
early_leave(kiln_db *db)
{
    db->early.hooks->leave(db);
}

/* *coll_out 0: there is none of that name. */
static inline bool
early_coll(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out)
{
    return txn->db->early.hooks->coll(txn, name, coll_out);
}

static inline void
early_values_free(kiln_txn *txn)
{
    txn->db->early.hooks->values_free(txn);
}

#endif
