/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_statement.h -- a statement, which sql_statement.c prepares and sql_step.c runs. */
#ifndef SQL_STATEMENT_H
#define SQL_STATEMENT_H

#include "internal/kiln_sql_frontend.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

enum kind {
    PLAIN,
    DDL,     /* sql_ddl runs it; SQLite has not compiled it */
    SETTING, /* likewise, sql_pragma_set */
    BEGIN,
    BEGIN_IMMEDIATE, /* or EXCLUSIVE */
    END              /* COMMIT, or ROLLBACK without TO */
};
enum state { READY, RUNNING, RUNNING_DIRECT, RETURNING, FINISHED };

struct kiln_sql_statement {
    kiln_sql *sql;
    kiln_sql_statement *next, **link;
    sqlite3_stmt *compiled;    /* one of the next two owns it */
    struct sql_prepared query; /* of any statement but a write */
    struct sql_write *write;   /* of an INSERT, UPDATE or DELETE */
    uint32_t returned;         /* the values of write->rows up to the end of the current row */
    char **names;              /* of the parameters, if SQLite has another text */
    struct sql_direct *direct; /* NULL: SQLite does every run */
    char *text;
    struct sql_head head; /* of the text */
    enum kind kind;
    enum state state;
    bool is_query, changes_rows, bound, keeps_instants;
    bool may_convert;     /* a parameter is compared with a BOOLEAN, and is not converted ... */
    bool converts;        /* ... until a run has given it 'true' or 'false' */
    bool names_savepoint; /* it is SAVEPOINT, RELEASE or ROLLBACK TO */
    bool is_outermost;    /* the run of such a statement has begun outside a transaction */
    bool changes_state;   /* it may change the session's kiln_sql_state */
    kiln_shapes shapes;   /* of the run */
    struct sql_tags tags; /* likewise */
    uint32_t parameter_count;
    uint64_t generation; /* of the schema that a query was compiled for */
    uint64_t outgrowths; /* likewise */
    uint64_t deadline_ns, result_bytes, changes;
    struct sql_arena parameters, batch;
    kiln_datum *arguments; /* in `parameters` */
    kiln_datum *values;    /* the current row or batch */
    uint32_t value_capacity;
};

struct sql_direct *sql_statement_direct_new(const kiln_sql_statement *statement);
kiln_status sql_statement_compile(kiln_sql_statement *statement);

/* Before SAVEPOINT, RELEASE or ROLLBACK TO runs, and after it has succeeded. */
kiln_status sql_savepoint_prepare(kiln_sql_statement *statement, bool *commits_out);
void sql_savepoint_note(const kiln_sql_statement *statement);

#endif
