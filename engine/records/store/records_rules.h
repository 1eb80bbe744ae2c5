/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_rules.h -- makes every write of a record obey its SQL table.
 *
 * Each write passes records_admit before it changes anything.  That has three outcomes:
 *
 *   FTK_OK          the write is exempt, or no rule would change or refuse it.  It continues.
 *   an error        a field is no column, a column has several values, or the key is not the id.
 *   RECORDS_DIVERT  a rule needs SQL.  The write returns to its entry point, which calls
 *                   records_enforce.  SQL then makes the write itself, as an exempt one.
 *
 * Invariants
 * 1. No record is stored or deleted unless its change is exempt or was admitted.
 * 2. The enforcer is called only when the caller holds no pointer into the dictionary or the
 *    transaction's buffers, because a trigger may write anything.
 * 3. Every change of SQL's statements comes with a change of the dictionary, or of a partition's
 *    schema version.  So those two identify the rules.
 */
#ifndef ENGINE_RECORDS_RULES_H
#define ENGINE_RECORDS_RULES_H

#include "engine/records/store/table_rules.h"

#define RECORDS_DIVERT ((ftk_status)254) /* it is no status, and never leaves the records layer */

struct records_txn;

enum { ENFORCER_SESSIONS = 2 }; /* for the program's writes, and for those of clients */

/* A database's part.  It belongs to the holder of the writer lock. */
struct records_rules_db {
    struct table_catalog *catalog; /* NULL: the next two are not valid */
    uint64_t stamp;                /* of its dictionary */
    uint64_t birth; /* not 0: it serves only this transaction, which has changed the dictionary */
    bool is_partition;
    uint64_t schema_version;
    void *sessions[ENFORCER_SESSIONS];
};

/* A transaction's part. */
struct records_rules_txn {
    bool is_exempt;
    kiln_rules_client *client;       /* may be NULL */
    kiln_container container;        /* the last that was written, in this dictionary; 0: none */
    const struct table_rules *table; /* its rules; NULL: it has none */
    uint64_t admitted;               /* records_txn.changes of the last admitted write */
    kiln_row_write diverted;
    /* For each session, records_txn.changes after its last write, plus 1; 0: it has had none. */
    uint64_t enforced[ENFORCER_SESSIONS];
};

/* ---- records_rules.c ---- */

/* *rules_out is NULL if the container has none, or the transaction is exempt.  They are borrowed
 * until the dictionary changes. */
ftk_status records_rules_find(struct records_txn *state, const struct dict_container *container,
                              const struct table_rules **rules_out);
/*
 * Call it after the change of the container has begun.  For an insert, the container's gather is
 * known.  Otherwise state->record_old has the record or its head.  The INTEGER PRIMARY KEY may
 * change write->id, or make write->record a copy in state->record_new.
 */
ftk_status records_admit(struct records_txn *state, const struct dict_container *container,
                         kiln_row_write *write);
/* As records_admit for a patch, without its result.  False: the patch needs the whole record. */
bool records_admit_edits(struct records_txn *state, const struct dict_container *container,
                         const kiln_edit *edits, size_t count);
/* May a new record of a table with simple rules be stored as it is?  Any thread may ask. */
bool records_fit_columns(const struct table_rules *rules, const struct kiln_record *record);

/* ---- records_enforce.c ---- */

/* Is there an enforcer?  The first call may load libkiln-sql. */
bool records_enforcer_exists(void);
/* After RECORDS_DIVERT: make that write.  The pointers may be NULL. */
ftk_status records_enforce(struct records_txn *state, uint64_t *id_out, uint64_t *version_out);
/* errors: FTK_CONSTRAINT (a deferred foreign key fails); the transaction stays usable. */
ftk_status records_deferred_check(struct records_txn *state);
void records_rules_db_end(struct records_rules_db *db); /* it stays usable */

#endif
