/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_schema.h -- changes of the dictionary on live data: index builds and drops in the
 * background, local fields, renames, the drop of a field.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_SCHEMA_H
#define KILN_SCHEMA_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- tasks ----------------------------------------------------------------------------------- */

/*
 * A task is work that a commit has left for later:
 * - to build an index that was defined with KILN_BACKGROUND;
 * - to free the pages of a dropped index or container of more than 65,536 entries or records;
 * - to sweep the values of a dropped field out of the records.
 * Tasks are stored in the database with their progress, and go on after a close or a crash.
 *
 * A thread of the database does them, and exists only while there are some.  It reads and sorts in
 * snapshots and takes the writer's turn for slices of about 2 ms; while the program writes too, it
 * has the turn for a twelfth of the time (in longer slices between long transactions, 100 ms at
 * most).  No writer times out because of a slice: one that has nothing else before it waits for its
 * end, also with a timeout of 0.  kiln_close stops the thread between two slices.  After a shortage
 * or an I/O error it tells `log` and tries again later.  A build takes up to 100 MiB of memory.
 *
 * There is no such thread with KILN_OPEN_READONLY, where tasks rest, nor with KILN_MANUAL_TASKS and
 * KILN_EXTERNAL_LOG, where the program does them by kiln_tasks_step or by waiting for them.  With
 * KILN_EXTERNAL_LOG a drop frees its pages at once.  A container that is dropped leaves the indexes
 * over all containers inside that transaction, which reads its records for it.
 */

/* The tasks that the transaction sees, without suspended builds. */
KILN_API kiln_status kiln_tasks_count(kiln_txn *txn, uint64_t *count_out);
/*
 * Do one step of a task, over about `work` records or entries (0: 4,096), in a transaction of its
 * own: the caller has no write transaction open.  *more_out false: there was nothing to do.  Equal
 * calls between equal commits do the same.
 * errors: KILN_STATE (the database has a thread for it, or another step is under way), and those of
 * a write transaction; the task goes on from its last commit then.
 */
KILN_API kiln_status kiln_tasks_step(kiln_db *db, uint32_t work, bool *more_out);
/*
 * Wait until kiln_tasks_count is 0; where there is no thread, do the steps.  The caller has no
 * write transaction open.  timeout_ms 0xffffffff: forever; 0: only look.
 * errors: KILN_TIMEOUT, KILN_READONLY (there are tasks, and they rest), and the error that a step
 * has met meanwhile.  Tasks go on after each.
 */
KILN_API kiln_status kiln_tasks_wait(kiln_db *db, uint32_t timeout_ms);

/* ---- index builds ---------------------------------------------------------------------------- */

/*
 * kiln_index_define with KILN_BACKGROUND reads no record: the index is KILN_INDEX_BUILDING, or
 * ready when there is no record.  From then on writers keep its entries right and obey it: a new or
 * changed record must have the required fields, and must not have the unique values of a record
 * that has its entry already.  Older records that offend can be changed and deleted; if the build
 * meets one, it fails.  Cursors and counts of an index that is not ready are KILN_STATE, and so is
 * its definition without KILN_BACKGROUND.  It can be renamed and dropped in any state.
 * kiln_index_describe tells state and progress, and why a build has failed.
 */

/* Let a build rest from the commit on, also over a restart; KILN_OK when it does already.
 * errors: KILN_STATE (the index is ready, or has failed), KILN_NOTFOUND. */
KILN_API kiln_status kiln_index_suspend(kiln_txn *txn, kiln_index index);
/* Let a suspended build go on, or a failed one begin anew; KILN_OK for any other index. */
KILN_API kiln_status kiln_index_resume(kiln_txn *txn, kiln_index index);
/*
 * Wait until an index whose definition is committed is ready, as kiln_tasks_wait does.  progress
 * may be NULL; done, total: records; it is called some twenty times a second, outside of any
 * transaction; not 0: stop waiting (KILN_CANCELED).
 * errors: the failure of the build, with its words; KILN_STATE (it is suspended), KILN_NOTFOUND
 * (dropped), and those of kiln_tasks_wait.
 */
KILN_API kiln_status kiln_index_wait(kiln_db *db, kiln_index index, uint32_t timeout_ms,
                                     int (*progress)(void *context, uint64_t done, uint64_t total),
                                     void *context);

/* ---- local fields ---------------------------------------------------------------------------- */

/*
 * A field is shared by all containers (kiln_field_define), or local to one.  A local field hides
 * the shared field of the same name from its container, so containers can use one name with
 * different types.  The records, defaults and indexes of a container may use only the fields that
 * it sees, and an index over all containers only shared fields; any other is KILN_CONSTRAINT.
 * A local field is renamed and dropped like a shared one, and is dropped with its container.
 */
enum {
    KILN_FIELD_LOCAL = 1,   /* never use or create a shared field, as for a column of a table */
    KILN_FIELD_INFERRED = 2, /* the type is a guess from a value: a shared field that no container
                                uses yet counts as a declaration, and is not hidden */
    KILN_FIELD_WIDEN = 8    /* change a field of another type to KILN_ANY instead of failing */
};
/*
 * Return the field of this name and type for a container's records, and define it if necessary:
 * - if the container sees such a field, return it;
 * - if it sees no field of this name, define a shared one;
 * - if it sees a shared field of another type, define a local one.  This reads the container's
 *   records to verify that none has the shared field.
 * With container 0 and no flags this is kiln_field_define.
 *
 * KILN_FIELD_WIDEN accepts a KILN_ANY field for every type.  Widening keeps the field's number and
 * rewrites no record.  It rebuilds the indexes on the field, and ends their cursors and queries.
 * Together with KILN_FIELD_INFERRED it widens only a field that was defined with
 * KILN_FIELD_INFERRED, and never since without it.
 *
 * Returns:
 *   KILN_EXISTS    the container has a local field of another type, or uses the shared field in a
 *                  record, a default or an index; or KILN_FIELD_INFERRED met a declaration
 *   KILN_NOTFOUND  there is no such container
 *   KILN_INVALID   the name, the type or the flags are malformed
 */
KILN_API kiln_status kiln_container_field_define(kiln_txn *txn, kiln_container container,
                                                 const char *name, kiln_type type, uint32_t flags,
                                                 kiln_field *field_out);
/* Find the field that a name means in a container: the local one, or else the shared one.  With
 * container 0 this is kiln_field_find.  field_out and type_out may be NULL.
 * Returns KILN_NOTFOUND if there is no such field or container. */
KILN_API kiln_status kiln_container_field_find(kiln_txn *txn, kiln_container container,
                                               const char *name, kiln_field *field_out,
                                               kiln_type *type_out);

/* ---- renames, the drop of a field ------------------------------------------------------------ */

/* The number stays, and no record is touched.  Its own name is KILN_OK.
 * errors: KILN_EXISTS (another one has the name, or a local field would hide a shared field that
 * its container uses), KILN_NOTFOUND, KILN_INVALID (the name). */
KILN_API kiln_status kiln_field_rename(kiln_txn *txn, kiln_field field, const char *name);
KILN_API kiln_status kiln_container_rename(kiln_txn *txn, kiln_container container,
                                           const char *name);
KILN_API kiln_status kiln_index_rename(kiln_txn *txn, kiln_index index, const char *name);
/*
 * From this call on no record that is read has the field, at any depth (of a group: nor what it
 * holds), and one that has it cannot be stored (KILN_CONSTRAINT).  Its name is free for a new field
 * of any type; its number is not given again.  A task takes the values out of the stored records.
 * errors: KILN_STATE (an index uses it, as a part or on a path), KILN_NOTFOUND.
 */
KILN_API kiln_status kiln_field_drop(kiln_txn *txn, kiln_field field);

#ifdef __cplusplus
}
#endif

#endif
