/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_foreign_values.h -- queries that see a column as SQL shows it.  kiln.h has the conventions.
 *
 * A boolean, an instant or an object is *foreign* in a table's column that takes any value of SQL.
 * SQL shows it as its *twin*: 0 or 1, the instant's text, or JSON text.  No write stores a foreign
 * value, but the tables of earlier releases may have them.  A table is *marked* in `kiln.schema`
 * if it has none (docs/internals/format.md, 2.8).
 */
#ifndef KILN_FOREIGN_VALUES_H
#define KILN_FOREIGN_VALUES_H

#include "kiln.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Replace each foreign value of a top-level field by its twin, in the filter, the order and the
 * result.  Call it before the query's first run or plan.
 *
 * It does nothing unless the query names the field, and the container gives it the type KILN_ANY.
 * No parameter that is compared with the field may be a boolean or an instant.
 */
KILN_API void kiln_query_show(kiln_query *query, kiln_field field);

/* May the value be the twin of a foreign one? */
KILN_API bool kiln_datum_may_be_twin(const kiln_datum *value);

/* May a replica run an earlier release?  As the leader, it could store foreign values. */
KILN_API bool kiln_txn_has_older_replica(const kiln_txn *txn);

#ifdef __cplusplus
}
#endif

#endif
