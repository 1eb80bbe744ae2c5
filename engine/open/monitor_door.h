/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/monitor_door.h -- how open and close reach engine/monitor, which lies above them.
 *
 * The monitor belongs to kiln_open: a database that a test opens by db_open has none.
 */
#ifndef ENGINE_MONITOR_DOOR_H
#define ENGINE_MONITOR_DOOR_H

#include "engine/txn/db_state.h"

#define STATUS_FILE "data.kdb.status"
#define CONTROL_FILE "data.kdb.socket"

struct db_monitor_ops {
    /* Sets db->monitor, if there is to be one and it can be had.  What fails is told to the log. */
    void (*begin)(kiln_db *db);
    /* Work for other processes is canceled and waited for, and none begins until `resume`: all
     * transactions that are open then are the program's. */
    void (*pause)(kiln_db *db);
    void (*resume)(kiln_db *db);
    /* Its threads end, its files go, and db->monitor is NULL. */
    void (*end)(kiln_db *db);
    /* The same for an owner that has released its locks.  Only the holder of those removes the
     * status page, so it is left empty. */
    void (*abandon)(kiln_db *db);
    /* An owner with KILN_SHARED is about to release its locks.  From now on it answers a request
     * only if `is_unchanged` says that no other process has opened the files for writing.  NULL: it
     * has the locks again. */
    void (*dormancy_set)(kiln_db *db, bool (*is_unchanged)(kiln_db *db));
    /* Is `log` or `event` set to a callback of the program?  Those of an inbox are kiln's own. */
    bool (*reports_to_program)(const kiln_options *options);
};
extern const struct db_monitor_ops db_monitor;

/* The monitor reaches kiln_archive_now through this, because engine/backup calls the monitor. */
struct db_archive_ops {
    kiln_status (*now)(kiln_db *db);
};
extern const struct db_archive_ops db_archive;

#endif
