/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/cursor_ahead.h -- what a cursor reads together with a leaf or value that it misses.
 *
 * A cursor does not know how far its caller will go.  So each collection has a *history*: the
 * lengths of its last scans that missed the cache (engine/txn/usage.h).  A scan that has reached
 * its n-th leaf is compared with those of the history that got as far:
 *
 *     lengths   2 2 3 5 6 6 8 9     a scan misses its third leaf; six scans got as far
 *               three quarters of these reached leaf 5, so leaves 3 to 5 are read
 *               half of them reached leaf 6, so that is read too if it follows leaf 5 in the file
 *
 * A scan that is longer than most of the history reads as much again as half of its own length.
 * The values of consecutive entries are treated in the same way, with a history of their own.
 *
 * All this applies to readers.  With KILN_CURSOR_SCAN, a cursor has announced a long scan, and
 * reads ahead without a history.
 */
#ifndef ENGINE_CURSOR_AHEAD_H
#define ENGINE_CURSOR_AHEAD_H

#include "engine/tree/cursor.h"

/* A fetch flag of tree_descend.  If the leaf is not cached, the descent succeeds without reading
 * it, and the last page of the path is 0. */
enum { TREE_SKIP_ABSENT_LEAF = 1 << 8 };

static inline bool
cursor_predicts(const kiln_cursor *cursor)
{
    return !(cursor->flags & KILN_CURSOR_SCAN) && !cursor->txn->write &&
           !cursor->txn->reader.nowait;
}

/*
 * The leaf that the parent in the cursor's path points to is not cached.  Read it, and the leaves
 * that the scan is likely to need next.  Errors appear when the leaf is fetched.
 * It is called inside an epoch, and leaves that.
 */
void cursor_leaves_read(kiln_cursor *cursor, bool forward);

/* The caller asks for the large value of the cursor's item.  If that is not cached, read it with
 * the values that are likely to be next.  Outside an epoch. */
void cursor_values_read(kiln_cursor *cursor, const uint8_t *ref);

void cursor_scan_record(kiln_cursor *cursor);

/* The cursor seeks or is closed, which ends its scan.  The next probably has this direction. */
static inline void
cursor_scan_end(kiln_cursor *cursor, bool forward)
{
    if (FTK_UNLIKELY(cursor->leaves_missed || cursor->values.missed))
        cursor_scan_record(cursor);
    cursor->leaves_passed = cursor->values.streak = 0;
    cursor->values.leaf = 0;
    cursor->values.backward = !forward;
}

#endif
