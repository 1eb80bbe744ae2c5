/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_audit.h -- finds the stored rows and definitions that break a rule, for kiln check. */
#ifndef KILN_SQL_AUDIT_H
#define KILN_SQL_AUDIT_H

#include "kiln_sql.h"

struct sql_audit_reports {
    void (*finding)(void *context, const char *text);
    /* A rule that this session cannot evaluate, because it needs a program's own function. */
    void (*note)(void *context, const char *text);
    void *context;
};

/* Checks every definition, and every record of a declared table.  The session must be in a
 * transaction from kiln_sql_use, on a database that has all records.  A finding is no error. */
kiln_status sql_audit(kiln_sql *sql, const struct sql_audit_reports *reports);

#endif
