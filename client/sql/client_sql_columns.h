/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_columns.h -- the renames, drops and fills of a workspace's schema change. */
#ifndef CLIENT_SQL_COLUMNS_H
#define CLIENT_SQL_COLUMNS_H

#include "client/sql/client_sql_write_internal.h"

struct client_columns {
    struct client_workspace *workspace;
    struct words *words; /* of the change */
    bool has_older_node; /* so the change does without the actions, or fails */
    bool renames, fills; /* it has such an action; the first includes drops */
};

/* Add the operations.  They follow the drops of tables and indexes, and precede all definitions.
 * The workspace can fetch no records afterwards.  errors: FTK_UNSUPPORTED, FTK_VERSION. */
ftk_status client_sql_columns_add(struct client_columns *columns);
/* The change has returned `status`.  Is the cause that a node lacks the actions? */
bool client_sql_columns_met_older_node(const struct client_columns *columns, ftk_status status);
/* The callback `rewrite` of struct sql_remote. */
kiln_status client_sql_require_empty(void *context, kiln_container container);

#endif
