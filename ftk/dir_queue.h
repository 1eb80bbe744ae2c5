/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/dir_queue.h -- a first-in, first-out queue of processes that wait for a directory.
 *
 * Each waiter holds a ticket, one above the highest that it found, and shows it by a mark
 * (ftk/disk.h) on the directory itself.  The waiter with the lowest ticket is first.  The kernel
 * clears the marks of a process that dies, and marks need no write permission.
 *
 * A mark also contains the time, and ftk_dir_queue_is_first renews it.  Others ignore it after two
 * to five seconds, so a stopped process does not block the queue.
 *
 * The queue only orders waiters; a lock must still exclude them.  So two waiters that arrive
 * together may share a ticket, and a waiter that cannot join counts as first.
 */
#ifndef FTK_DIR_QUEUE_H
#define FTK_DIR_QUEUE_H

struct ftk_dir;
struct ftk_dir_queue;

/* Join the queue.  NULL if the directory cannot be opened or marked, or memory is short. */
struct ftk_dir_queue *ftk_dir_queue_join(const char *path);
bool ftk_dir_queue_is_first(struct ftk_dir_queue *queue); /* true for NULL */
void ftk_dir_queue_leave(struct ftk_dir_queue *queue);    /* NULL is fine */
/* Does a process wait for this directory?  False if that cannot be found out. */
bool ftk_dir_queue_has_waiters(const struct ftk_dir *dir);

#endif
