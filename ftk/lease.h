/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/lease.h -- keeps a second writer out of a directory where file locks do not.
 *
 * A *lock domain* is a set of processes that see each other's locks on a file.  All users of a
 * local file system are one domain.  Each FUSE mount and each gVisor container is another.  Within
 * a domain the lock admits one writer.  Between domains the *lease* does, through three records in
 * the locked file: the holder, a request and its answer (ftk/lease_format.h).
 *
 * 1. The holder reads the records once a tick, and answers a challenge.  It writes nothing else.
 * 2. A write, sync, rename or removal in the directory needs a reading that is at most 1.5 ticks
 *    old.  Otherwise the caller reads the records first.  A write or sync checks again at its end.
 * 3. A contender has the lock of its domain.  So a holder of that domain is dead, and the contender
 *    takes the lease at once.  It challenges any other holder, and is refused by an answer.
 * 4. After 4 ticks without an answer the contender takes the lease.  By rules 1 and 2, a holder
 *    that was only stopped finds this before its next write, and never writes again.
 * 5. Of simultaneous contenders at most one wins (Lamport's splitter).  Each writes the request,
 *    checks that the holder record is unchanged, claims it, and checks that the request is its own.
 *    A loser's claim can replace the winner's record.  So a claim names no domain, and the winner
 *    ignores a claim that has the same predecessor as its own.
 * 6. While the request is the claimant's own, no other contender has won.  Such a claim therefore
 *    counts as a holder of the request's domain, and a crash in an open delays no later one.  The
 *    request names no domain if the previous holder was only silent, because it may resume.
 * 7. A reader takes nothing.  After 4 silent ticks it leaves a new challenge that records the
 *    silence.  Until the holder record or the answer changes, later readers do not wait.
 *
 * A write that is delayed for over 2.5 ticks between its check and the file system still takes
 * place, although it returns an error.  Only the storage could prevent that.
 *
 * On a disk other than the native one these functions do nothing.
 */
#ifndef FTK_LEASE_H
#define FTK_LEASE_H

#include "ftk/disk.h"

/*
 * Take the lease of `dir`.  `lock` is its file `name`, which the caller has locked exclusively.
 *
 * The lease guards all that is opened through `dir` from now on, and ends when `lock` is closed.
 * A directory that another lease covers needs none of its own.  On a local file system, a lease
 * that cannot be written is omitted, so that a full disk does not prevent the open.
 *
 * A periodic job renews the lease (ftk/job.h).
 *
 * Returns:
 *   FTK_INUSE     another domain has a writer; see ftk_lease_refused
 *   FTK_CANCELED  the thread was interrupted while it waited for an answer
 *   FTK_NOMEM, FTK_IO, FTK_NOSPACE
 */
ftk_status ftk_lease_take(struct ftk_dir *dir, const char *name, struct ftk_file *lock);

/* For a reader, whose lock is shared: challenge a holder of another domain, but take nothing.
 * Errors are as above.  A reader that may not write the file cannot challenge, and succeeds. */
ftk_status ftk_lease_check(struct ftk_dir *dir, const char *name, struct ftk_file *lock);

/* After ftk_lease_check has succeeded: may the holder that it found have written since? */
bool ftk_lease_holder_may_run(const struct ftk_dir *dir, const char *name);

/* The thread's last error is a refusal by a writer of another domain. */
bool ftk_lease_refused(void);

/* The lease of `dir` also guards `path`, and what is opened by a path that begins with it.  New
 * files there get the rights of those in `dir` (ftk/rights.h).  errors: FTK_NOMEM. */
ftk_status ftk_lease_cover(const struct ftk_dir *dir, const char *path);

/* Closing `lock` leaves the lease with this domain, whose other processes defend it. */
void ftk_lease_leave_to_domain(struct ftk_file *lock);

/*
 * Before `lock` is unlocked: leave the lease with this domain, and refuse all that it guards.
 * After it is locked again, and if no other process of the domain has written meanwhile: resume.
 * That returns false if another domain has taken the lease.
 */
void ftk_lease_suspend(struct ftk_file *lock);
bool ftk_lease_resume(struct ftk_file *lock);

/*
 * Answer challenges for a process that uses the directory without the lock.  Call it at least once
 * a tick.  `*domain_inout` is 0 at first, and records that the lease was seen in this domain.
 * Returns false if another domain has taken it since.  The thread's last error is unchanged.
 */
bool ftk_lease_defend(const struct ftk_dir *dir, const char *name, uint64_t *domain_inout);

/* Drop what the kernel has cached of a file that another domain may have changed. */
void ftk_file_refresh(struct ftk_file *file);

/* Tests only, before any lease is taken.  A tick is otherwise one second. */
void ftk_lease_tick_set(uint64_t ns);

#endif
