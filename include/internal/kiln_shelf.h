/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_shelf.h -- a binding keeps the memory of a closed database for its next open.
 *
 * A *shelved* handle has no descriptor, lock, mark, job or thread.  For every other open, the
 * database is closed.  The handle keeps its cache and its dictionary, so its SQL sessions keep
 * their compiled statements.  Only kiln_unshelve and kiln_close take such a handle.
 */
#ifndef KILN_SHELF_H
#define KILN_SHELF_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Shelve a handle in place of its close.  No other thread may be using it.
 *
 * Returns false, and changes nothing, unless all of these hold:
 *   - it has KILN_SHARED, no cache_bytes and no open transaction;
 *   - it has only read, briefly, a database that the last writer has closed;
 *   - that database is on a local file system, with its log in the usual place;
 *   - it is not encrypted;
 *   - its cache holds at most 2 MiB.
 */
KILN_API bool kiln_shelve(kiln_db *db);

/* Open the handle's path again, without a wait.  Returns false if the files have changed, if
 * another open may write them, or after an error.  The caller then closes the handle, and calls
 * kiln_open. */
KILN_API bool kiln_unshelve(kiln_db *db);

#ifdef __cplusplus
}
#endif

/* clang-format on */

#endif
