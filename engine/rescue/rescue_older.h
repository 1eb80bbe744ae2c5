/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/rescue/rescue_older.h -- keeps older values of layers from turning into values that were
 * never written.  Rule 10 of engine/rescue/README.md.
 *
 * A hole in a layer *uncovers* the entries of older layers in its range.  Most of them are current,
 * because the layer did not have their keys.  The others are *stale*, and nothing says which ones.
 * A stale value is harmless by itself, but not if
 *
 *   - a conversion has changed the form of its key since (engine/compress/compress_form.h),
 *   - the log appends to it or overwrites a piece of it, or
 *   - it is a part of a record whose other parts are newer.
 *
 * A conversion rewrites adjacent keys, so the entries that it has left stale are adjacent too.
 * They are no more than the layer has lost, and they border on an *anchor*: a key whose conversion
 * the rescue has seen, the place where a conversion or a merge stands, or an end of the collection.
 *
 *     layer   C C C C [ lost: 3 entries                     ]      C: converted
 *     base    b b b b   b b b b b b b b b b b b b b b b b b        b: bare
 *             anchors   ? ? ? current                              ?: may be stale
 *
 * An uncovered value that close to an anchor moves to lost+found, if its form is ambiguous.
 * A descending conversion may leave up to one batch between the anchor and the stale entries.
 *
 * If a layer has lost its first entries, the earlier anchors of a conversion to tagged values may
 * all be merged away.  Its stale values then either cannot be unpacked, which makes them anchors,
 * or all begin with a zero byte.  So if such values are common, that whole hole counts as close.
 *
 * The *history* of a collection holds what the rescue has seen of its layers.  It has a *mark* for
 * each key that was replaced or uncovered, in a temporary collection of the draft.
 */
#ifndef ENGINE_RESCUE_OLDER_H
#define ENGINE_RESCUE_OLDER_H

#include "engine/compress/compress_form.h"
#include "engine/rescue/rescue_internal.h"

#define OLDER_UNKNOWN UINT32_MAX /* as a number of lost entries */

/* A new history, which the rescue owns.  *history_out is NULL in a trial, and the functions below
 * then do nothing. */
ftk_status rescue__older_begin(struct rescue *rescue, const struct rescue_tree *tree,
                               struct rescue_history **history_out);
/* A merge takes the lowest keys of its inputs, and with them the anchors there. */
enum older_role {
    OLDER_IDLE,
    OLDER_INPUT,    /* its first key is where the merge stands */
    OLDER_ABSORBED, /* likewise, but the base does not show that place if this key is lost */
};
/* The next calls are about the layer at this position.  Positions ascend. */
void rescue__older_layer(struct rescue_history *history, uint8_t position, enum older_role role);
/* The layer has a hole. */
ftk_status rescue__older_uncover(struct rescue_history *history, struct rescue_range range);
/* A tree of the layer has lost so many entries. */
void rescue__older_lost(struct rescue_history *history, uint64_t entries);

/* Call these before and after the layer puts or deletes a key. */
ftk_status rescue__older_before(struct rescue_history *history, kiln_slice key);
ftk_status rescue__older_after(struct rescue_history *history, kiln_slice key);

/* The collection was named by an older catalog, and is filled.  It may have had layers since. */
ftk_status rescue__older_nameless(struct rescue *rescue, const struct rescue_tree *tree);
/* A tree of lost+found has this key.  It may be a layer of such a collection. */
ftk_status rescue__older_unplaced(struct rescue *rescue, kiln_slice key);

/* The log is about to change a key.  *uncovered_out: it splices a value that may be stale. */
ftk_status rescue__older_logged(struct rescue *rescue, const struct tree *tree, kiln_slice key,
                                bool splices, bool *uncovered_out);

/* After compress_mend: move the doubtful values to lost+found, and drop the marks. */
ftk_status rescue__older_review(struct rescue *rescue);
void rescue__older_free(struct rescue *rescue);

#endif
