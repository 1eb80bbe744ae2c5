/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_shapes.h -- notes the shapes that a run reads (include/internal/kiln_shapes.h). */
#ifndef SQL_SHAPES_H
#define SQL_SHAPES_H

#include "sql/catalog/sql_catalog.h"

/* Call it for each value of sql_value_of_column that a result may have.  `is_json`: that call has
 * returned JSON. */
void sql_shape_note(kiln_sql *sql, const struct sql_column *column, const kiln_datum *value,
                    bool is_json);

#endif
