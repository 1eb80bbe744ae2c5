/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/extension_proof.h -- for an extension: do all keys of a collection pass a test?
 *
 * A *proof* records the last snapshot in which they did.  A leaf never changes without a new birth,
 * so a later transaction tests only the leaves that were born since.  No writer has to cooperate,
 * and so a proof also holds across replay, replication and other processes.
 *
 * The work is done in steps.  A *pass* visits the leaves in key order, and may span many readers.
 * At its end it has tested every leaf that existed at its start and still exists.  The next pass
 * takes the younger ones.  A pass that begins and ends in one snapshot completes the proof.
 */
#ifndef ENGINE_EXTENSION_PROOF_H
#define ENGINE_EXTENSION_PROOF_H

#include <stdatomic.h>

#include "ftk/status.h"
#include "kiln.h"

enum { PROOF_KEY_BYTES = 24 }; /* a longer key fails the test */

struct proof_pass {
    uint64_t since;  /* the leaves that were born up to this snapshot have passed, ... */
    uint64_t latest; /* ... if they are in this one or a later one */
    uint64_t begun;  /* the snapshot at the start of the pass */
    uint32_t from_size;
    uint8_t from[PROOF_KEY_BYTES]; /* the key at which it continues; empty: it has not begun */
};

/* It begins as zeros, and serves one collection and one test.  All threads share it. */
struct extension_proof {
    _Atomic uint64_t proven; /* the snapshot; 0: there is none */
    atomic_bool is_taken;    /* by the reader that advances `pass`; no other waits for it */
    struct proof_pass pass;
};

struct extension_claim {
    kiln_coll coll;
    struct extension_proof *proof;
    bool (*test)(kiln_slice key);
};

/*
 * Advance the proof while *credit_inout is not negative.  Each tested key costs 1, and the call
 * may leave a debt.  *holds_out is true only if all keys that the transaction sees pass the test.
 * It is false for a collection with layers.  A writer's work is not recorded.
 */
ftk_status extension_prove(kiln_txn *txn, const struct extension_claim *claim,
                           int64_t *credit_inout, bool *holds_out);

#endif
