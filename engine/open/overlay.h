/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/overlay.h -- a checkpoint of another process's database, with private changes on top.
 *
 * An overlay keeps its checkpoint marked (durable_pin.h), and never writes to data.kdb.  Its own
 * pages have ids beyond the checkpoint's last group.  When they fill the cache, they go to a
 * temporary file.  It has no log, and does no merges or tasks.
 *
 * It reads through the kernel's page cache, so that the next overlay and other processes find the
 * pages there.  The kernel drops a cached page when the owner writes it, and a marked page is not
 * written.  Headers and map pages can be read during a write, so only direct reads of them count.
 * The exception is a header that the close note or the owner names.  It has the map's hash.
 */
#ifndef ENGINE_OVERLAY_H
#define ENGINE_OVERLAY_H

#include "engine/txn/db_state.h"

struct overlay_options {
    kiln_db *handle; /* gives the directory, the options and the identity of data.kdb */
    struct db_sink *sink;
    const _Atomic uint64_t *announced; /* the snapshot of the owner's checkpoint; may be NULL */
    uint64_t births;                   /* its snapshots get ids far above this */
    bool alone; /* replay the whole log, under a shared lock; FTK_INUSE if there is an owner */
};

/* errors: those of kiln_open; FTK_FOREIGN (data.kdb is not the handle's any more). */
ftk_status overlay_open(const struct overlay_options *options, kiln_db **db_out);
/* Clear its marks, so that a writer may reuse its pages; and set them again.  The caller then has
 * to check that no writer has come.  Either may be repeated.  errors: those of ftk_file_mark. */
void overlay_release(kiln_db *db);
ftk_status overlay_hold(kiln_db *db);
/* Close the files and the jobs of an overlay that was opened `alone`, and keep its memory.  It is
 * not in use, and has no private page.  Only the next call or db_free may follow. */
void overlay_files_close(kiln_db *db);
/* Open them again under the lock, as overlay_open does.  It stays released.
 * errors: FTK_CONFLICT (a writer has opened the database since), and those of overlay_open.  The
 * files are then closed. */
ftk_status overlay_files_reopen(kiln_db *db);
/* Apply the log in [lsn_start, lsn_end).  The caller has the writer lock.  After an error some of
 * the commits may have been applied. */
ftk_status overlay_replay(kiln_db *db, uint64_t lsn_start, uint64_t lsn_end);

/*
 * Open an overlay of its own, with all commits in the log, while an owner that serves no guest has
 * the database.  It needs only read permission, and nothing of the owner.  It keeps that state
 * until kiln_close.  It waits up to wait_ms for KILN_LAZY commits that are only in the owner's
 * memory.
 *
 * errors: those of kiln_open; FTK_GAP (the log cannot be read to its end); FTK_TIMEOUT.
 */
ftk_status overlay_open_unshared(const char *path, const kiln_options *options, kiln_db **db_out);

#endif
