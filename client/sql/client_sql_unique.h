/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_unique.h -- routes a scan by the values of a global index. */
#ifndef CLIENT_SQL_UNIQUE_H
#define CLIENT_SQL_UNIQUE_H

#include "client/sql/client_sql_internal.h"

/* A column equals one of these values, which are as partition_datum_put writes them. */
struct client_sql_equality {
    uint32_t column;
    const char *collation; /* NULL: binary */
    struct ftk_span values;
};

/* If the owners of unique values know the rows that satisfy up to 32 equalities, add the partitions
 * of those rows to `set`, and set *routed_out. */
ftk_status client_sql_unique_route(const struct remote_table *table,
                                   const struct client_sql_equality *equalities, uint32_t count,
                                   struct client_partitions *set, bool *routed_out);
/* Is the column a part of any index? */
bool client_sql_has_index(const struct remote_table *table, uint32_t column);
/*
 * A scan has found the record `found` first, or with 0 none.  If the holder of a value has routed
 * it, the answer is one state only if the value had no holder, or that record still has it.
 *
 * errors: those of client__snapshot_again.
 */
ftk_status client_sql_unique_confirm(struct client_sql *sql, uint64_t found);

#endif
