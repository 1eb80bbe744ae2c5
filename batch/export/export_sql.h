/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/export/export_sql.h -- adds the SQL schema of an export to that of a database.
 *
 * SQL keeps one pair for each object in the collections kiln.sql and kiln.schema
 * (docs/internals/format.md).  Their values are not interpreted here.
 */
#ifndef EXPORT_SQL_H
#define EXPORT_SQL_H

#include "ftk/status.h"
#include "kiln.h"

struct export_sql_merge {
    uint64_t stamp;  /* of the dictionary before the import; 0: it was empty */
    uint64_t hidden; /* views that had the name of a container then */
};

bool export_coll_is_of_sql(const char *name);

/* Call them before and after the import.  errors: FTK_EXISTS (a table would hide a view). */
ftk_status export_sql_merge_begin(kiln_txn *txn, struct export_sql_merge *merge_out);
ftk_status export_sql_merge_end(kiln_txn *txn, const struct export_sql_merge *merge);

/* Store a pair in such a collection.  errors: FTK_EXISTS (another object has its name). */
ftk_status export_sql_pair_merge(kiln_txn *txn, const char *collection, kiln_coll coll,
                                 kiln_slice key, kiln_slice value);

#endif
