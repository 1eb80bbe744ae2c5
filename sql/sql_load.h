/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_load.h -- internal: stores the loader's records as rows of a table from CREATE TABLE.
 *
 * Each record has the effect of an INSERT, so keys, defaults, constraints, generated columns and
 * triggers apply.  The session has the error messages.  A load lasts for one transaction, which the
 * session must be using.
 */
#ifndef SQL_LOAD_H
#define SQL_LOAD_H

#include "kiln_sql.h"

struct sql_load;

/* Runs a statement in place of the session.  It reports errors as libkiln does. */
struct sql_load_runner {
    kiln_status (*run)(void *context, const char *text, const kiln_datum *values, uint32_t count,
                       uint64_t *changes_out);
    void *context;
};

/* Why an INSERT needs other rows, apart from checking that its keys are unique. */
enum {
    SQL_LOAD_CONFLICTS = 1,
    SQL_LOAD_TRIGGERS = 2,
    SQL_LOAD_PARENTS = 4,
    SQL_LOAD_CHILDREN = 8, /* only for a row that replaces another: it may change their key */
    SQL_LOAD_KEY = 16,     /* only for a row without its INTEGER PRIMARY KEY: a CHECK reads that */
    SQL_LOAD_LATER_ROWS = 32, /* a row's parent may be in the same table, and come after it */
};

/* A process may have several copies of this folder, and a session must stay with its own.
 * kiln_sql_load_calls returns these. */
struct sql_load_calls {
    /* `runner` may be NULL.  Close *load_out also after an error. */
    kiln_status (*open)(kiln_sql *sql, const char *table, const struct sql_load_runner *runner,
                        struct sql_load **load_out);
    void (*close)(struct sql_load *load); /* NULL is fine */
    kiln_status (*use)(kiln_sql *sql, kiln_txn *txn);

    /* From now on a row that fails has no effect, and leaves the earlier ones: FAIL and ROLLBACK
     * act as ABORT, and no foreign key is deferred. */
    void (*isolate)(struct sql_load *load);

    uint32_t (*needs)(const struct sql_load *load);
    kiln_field (*key)(const struct sql_load *load); /* its INTEGER PRIMARY KEY, or 0 */
    /* The name of that column, or "".  It is borrowed until `close`. */
    const char *(*counted)(const struct sql_load *load);
    /* The type of a column as CREATE TABLE has spelled it, or "".  It is borrowed until `close`. */
    const char *(*declared)(const struct sql_load *load, kiln_field field);

    /* The input has these columns from now on.  One that a record lacks is NULL, not its DEFAULT.
     * With `lenient`, a NOT NULL column still gets its DEFAULT. */
    void (*given)(struct sql_load *load, const kiln_field *fields, size_t count, bool lenient);

    /* A record with an id is a complete row.  With `replaces`, a record replaces the row with its
     * INTEGER PRIMARY KEY, or else that id.  *id_inout becomes the row's id, or 0 if that is not
     * known. */
    kiln_status (*row)(struct sql_load *load, const kiln_record *record, uint64_t *id_inout,
                       bool replaces);
    /* Apply the table's rules to a record as `row` does, but store nothing and check no key.
     * *row_out is borrowed until the next call.  A missing INTEGER PRIMARY KEY stays missing.  The
     * table must be empty, and have no triggers. */
    kiln_status (*build)(struct sql_load *load, const kiln_record *record, uint64_t id,
                         const kiln_record **row_out);

    /* A *fitter* builds the simplest rows without a session, so any one thread may use it.  It
     * outlives the load, and `close` frees it.  NULL: the table has no such rows, or no memory. */
    struct sql_load *(*fitter_open)(const struct sql_load *load);
    /* From the items of a record without an id to those of its row, which are borrowed until the
     * next call.  False: the record needs `build`. */
    bool (*fit)(struct sql_load *fitter, const kiln_item **items_inout, size_t *count_inout);

    const char *(*error)(const kiln_sql *sql);
};

#endif
