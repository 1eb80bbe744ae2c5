/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_settings.h -- the feeds and the expiry of a partitioned database: their settings in
 * the schema (partition_settings.h), and what each partition does for them.  README.md has the
 * rules.
 */
#ifndef BATCH_SCHEMA_SETTINGS_H
#define BATCH_SCHEMA_SETTINGS_H

#include "batch/batch.h"
#include "protocol/partitions/partition_settings.h"

/* ---- for schema_change.c: no I/O ---- */

/* Run FEED, KEYFEED, FEEDKEEP or EXPIRE.  `container` is the id of the one that it names, or 0.
 * The schema then borrows from `names`, which has room for PARTITION_SETTING_BYTES_MAX. */
ftk_status schema_setting_edit(struct partition_schema *schema, enum batch_operation_id operation,
                               uint32_t container, const struct ftk_span *arguments,
                               struct ftk_buffer *names);
/* errors: FTK_UNSUPPORTED (a container has both expiry and a global index), FTK_STATE (it has
 * expiry, and a delete trigger or a foreign key that refers to it). */
ftk_status schema_settings_check(const struct partition_schema *schema);
/* Could a partition refuse the settings of `to`?  The change is prepared then. */
bool schema_settings_may_fail(const struct partition_schema *from,
                              const struct partition_schema *to);

/* ---- for schema_apply.c ---- */

/* Which settings are in effect in a partition. */
struct schema_settings {
    const struct partition_schema *schema;
    const struct partition_schema *pending; /* the feeds of the containers that it fills are off */
    bool is_restoring;                      /* none is */
    bool is_filling;                        /* a successor takes its source's feed in the end */
    bool is_trial;                          /* the change can still be refused */
};

/* Call it before the dictionary changes from the schema `from`.  It turns off the expiry and the
 * feeds that `to` lacks, so that their indexes can be dropped. */
ftk_status schema_settings_end(kiln_txn *txn, const struct partition_schema *from,
                               struct schema_settings to);
/* Call it afterwards.  errors: those of the calls of kiln_feed.h and kiln_expiry.h. */
ftk_status schema_settings_begin(kiln_txn *txn, struct schema_settings to);

/* ---- for a partition's leader ---- */

/* Delete some due records, in one transaction that obeys the rules of the partition of `place`.
 * *more_out: it has deleted records, and more may be due.
 * errors: FTK_NOT_LEADER (a transient one), FTK_FAILED (the batch has failed), and a reader's. */
ftk_status batch_expire(const struct batch *place, kiln_db *db, bool *more_out);

#endif
