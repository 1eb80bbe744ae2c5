/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/monitor/monitor_listener.c -- when the owner's socket has a name.
 *
 * An owner without KILN_SHARED has its socket from the open to the close.  An owner with it is any
 * process that has written, and many end without a close.  Tools that copy a directory fail
 * on a socket, so such an owner has the name only *on demand*, while a client is connecting:
 *
 *     client                                    owner
 *     sets STATUS_MARK_WAITING
 *     connects to the wake-up socket  ------->  finds the mark, and creates data.kdb.socket
 *                                     <-------  closes that connection
 *     connects to data.kdb.socket
 *     clears the mark, and sends      ------->  finds no mark, removes the name, and replies
 *
 * 1. The wake-up socket is abstract, so it leaves no file and any user can connect.  It carries no
 *    bytes, and only makes the owner check the mark.  A client in another network namespace cannot
 *    reach it, and waits for the owner's next periodic check.
 * 2. A dormant owner answers without taking the database's locks.  So one that has just been
 *    displaced may race with its successor for the name.  The client keeps its mark until it has
 *    connected, and the successor checks the name at each run, so a lost name is created again.
 */
#include <stdio.h>

#include "engine/monitor/monitor_internal.h"
#include "ftk/rights.h"

enum { WAKEUPS_IN_A_TURN = 8 };

void
monitor__wakeup_name(const struct ftk_file *page, char name_out[WAKEUP_NAME_BYTES])
{
    (void)snprintf(name_out, WAKEUP_NAME_BYTES, WAKEUP_NAME,
                   (unsigned long long)page->identity.device,
                   (unsigned long long)page->identity.inode);
}

/* The handle's directory is used, because the owner's refuses changes while that is dormant. */
ftk_status
monitor__name_free(kiln_db *db, const char *name)
{
    const ftk_status rc = ftk_dir_remove(db->handle->dir, name);

    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

bool
monitor__has_name(kiln_db *db, const char *name, const struct ftk_identity *identity)
{
    struct ftk_identity named;

    return ftk_dir_identify(db->handle->dir, name, &named) == FTK_OK &&
           ftk_identity_same(&named, identity);
}

static bool
is_reachable(const struct monitor *monitor)
{
    return monitor->listener_named &&
           monitor__has_name(monitor->db, CONTROL_FILE, &monitor->listener_identity);
}

static void
name_remove(struct monitor *monitor)
{
    if (is_reachable(monitor))
        (void)monitor__name_free(monitor->db, CONTROL_FILE);
    monitor->listener_named = false;
}

static ftk_status
listener_open(struct monitor *monitor)
{
    kiln_db *db = monitor->db;
    struct ftk_dir *dir = db->handle->dir;
    ftk_status rc;

    ftk_socket_close(monitor->listener);
    monitor->listener = NULL;
    FTK_TRY(monitor__name_free(db, CONTROL_FILE));
    FTK_TRY(ftk_socket_listen(dir, CONTROL_FILE, db->data, &monitor->listener));
    ftk_name_acl_give(dir, CONTROL_FILE, db->data, db->tenure != NULL);
    rc = ftk_dir_identify(dir, CONTROL_FILE, &monitor->listener_identity);
out:
    monitor->listener_named = rc == FTK_OK;
    if (rc == FTK_OK)
        return rc;
    if (!monitor->refusal_told)
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s runs without a socket: %s", db->path,
                ftk_error_last()->text);
    monitor->refusal_told = true;
    if (monitor->listener != NULL)
        (void)monitor__name_free(db, CONTROL_FILE);
    ftk_socket_close(monitor->listener);
    monitor->listener = NULL;
    return rc;
}

void
monitor__listener_begin(struct monitor *monitor)
{
    char name[WAKEUP_NAME_BYTES];

    monitor->on_demand = monitor->db->tenure != NULL && monitor->page_file != NULL &&
                         ftk_file_mark(monitor->page_file, STATUS_MARK_ON_DEMAND, true) == FTK_OK;
    if (!monitor->on_demand) {
        (void)listener_open(monitor);
        return;
    }
    monitor__wakeup_name(monitor->page_file, name);
    (void)ftk_socket_listen_abstract(name, &monitor->wakeup); /* rule 1 */
}

static bool
is_awaited(const struct monitor *monitor)
{
    return ftk_file_is_marked(monitor->page_file, STATUS_MARK_WAITING, STATUS_MARK_WAITING);
}

/* Without its mark the clients stop waiting. */
static void
refusal_set(struct monitor *monitor, bool refuses)
{
    if (ftk_file_mark(monitor->page_file, STATUS_MARK_ON_DEMAND, !refuses) == FTK_OK)
        monitor->refuses = refuses;
}

bool
monitor__listener_offer(struct monitor *monitor, bool woken)
{
    struct ftk_socket *callers[WAKEUPS_IN_A_TURN];
    size_t count = 0;
    ftk_status rc = FTK_OK;

    if (!monitor->on_demand)
        return true;
    while (woken && count < WAKEUPS_IN_A_TURN &&
           (rc = ftk_socket_accept(monitor->wakeup, &callers[count])) == FTK_OK)
        count++;
    if (!is_awaited(monitor))
        name_remove(monitor);
    else if (!monitor->refuses && !is_reachable(monitor) &&
             monitor__has_name(monitor->db, STATUS_FILE, &monitor->page_file->identity) &&
             listener_open(monitor) != FTK_OK)
        refusal_set(monitor, true);
    while (count > 0)
        ftk_socket_close(callers[--count]);
    return rc == FTK_OK || rc == FTK_WOULDBLOCK;
}

void
monitor__listener_withdraw(struct monitor *monitor)
{
    if (monitor->on_demand && monitor->listener_named && !is_awaited(monitor))
        name_remove(monitor);
}

void
monitor__listener_retry(struct monitor *monitor)
{
    FTK_ASSERT(monitor->on_demand || !monitor->refuses);
    if (monitor->refuses)
        refusal_set(monitor, false);
}

void
monitor__listener_end(struct monitor *monitor)
{
    name_remove(monitor);
    ftk_socket_close(monitor->listener);
    ftk_socket_close(monitor->wakeup);
}
