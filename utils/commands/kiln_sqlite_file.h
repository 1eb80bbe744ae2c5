/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_sqlite_file.h -- copies a SQLite database into kiln tables. */
#ifndef UTILS_KILN_SQLITE_FILE_H
#define UTILS_KILN_SQLITE_FILE_H

#include <sqlite3.h>

#include "ftk/buffer.h"
#include "utils/base/kiln_progress.h"

/* Is it a regular file that begins with SQLite's header?  Its position does not change. */
bool utils_is_sqlite_file(int fd);

/* Open the file for reading and take a snapshot.  Close *file_out with sqlite3_close, also after an
 * error.  errors: FTK_UNSUPPORTED (it has a virtual table), FTK_CORRUPT, FTK_IO, FTK_NOMEM. */
ftk_status utils_sqlite_file_open(const char *path, sqlite3 **file_out);

/* Add its tables, rows, indexes, views, triggers, sequences, user_version and application_id.
 * `notes` gets a line for each conversion, and for each object that is broken in the file.
 * After an error, which names the object and the row, the caller aborts the transaction. */
ftk_status utils_sqlite_file_copy(sqlite3 *file, kiln_db *db, kiln_txn *txn,
                                  struct utils_progress *progress, struct ftk_buffer *notes,
                                  uint64_t *rows_out);

#endif
