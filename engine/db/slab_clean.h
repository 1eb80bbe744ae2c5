/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/slab_clean.h -- commits empty sparse slabs (engine/tree/values/slab.h), a few at a
 * time.
 *
 * Each piece that is appended or released earns credit (engine/txn/account.h).  A commit spends it
 * on a *step* while the census (engine/tree/values/slab_census.h) shows sparse slabs.
 *
 * A *hand* goes round the census and chooses a sparse slab, the *victim*.  The victim's labels lead
 * to the leaves that refer to it.  The step cleans all values of such a leaf together, because the
 * next checkpoint must write that leaf anyway.  So it reads only sparse slabs, and the leaves of
 * their values.
 *
 * All writers would wait while a step reads from the device.  So it only starts the reads of absent
 * slabs, and ends.  A later commit takes the same victim again.  A step does wait if it is the
 * first of an open, or if much credit is left, as in a large commit.
 *
 * A slab may have no labels, and a label has only the start of a very long key.
 * If the labels do not lead to all of a victim's values, a *sweep* round the leaves of all
 * collections advances by a few.  The values that it moves get labels.
 *
 * The *share* of a value is its part of the slabs that it is in, dead bytes included:
 *
 *     | A    | dead        | B .. |  | .. B | C    | D    | E    |     share of A: half a slab
 *                                                                    share of B: three quarters
 *
 * A value moves to the tail if its size is below a *threshold* part of its share.  The threshold
 * rises as the slabs get sparser.  The shares add up to all slabs, so some value qualifies once it
 * exceeds their mean fill.  That makes the fill settle, for any sizes and any order of updates.
 *
 * Invariants
 * 1. A move changes no content and is not logged.  A replay and each replica clean for themselves.
 * 2. A step is short, or in proportion to what its commit appends.  Deletes take none.
 * 3. A step leaves the pages that its commit needs, and takes none of a full disk's reserve.  A
 *    replay on a full disk does, and keeps the slabs fuller than the writer did.
 * 4. A move happens completely or not at all.  So a value that cannot be read or stored ends the
 *    step, but does not fail the commit.
 * 5. A label is only a hint.  A value moves because of the reference in its leaf.
 */
#ifndef ENGINE_SLAB_CLEAN_H
#define ENGINE_SLAB_CLEAN_H

#include "engine/txn/txn_state.h"

/* For a commit, before it writes the catalog.  errors: those of updating the slab table. */
ftk_status slab_clean(kiln_txn *txn);

#endif
