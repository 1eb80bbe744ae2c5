/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_columns.h -- the renames, drops and fills of a workspace's schema change. */
#ifndef CLIENT_SQL_COLUMNS_H
#define CLIENT_SQL_COLUMNS_H

#include "client/sql/client_sql_workspace.h"

struct client_columns {
    struct client_workspace *workspace;
    struct words *words; /* of the change */
};

/* Add the operations.  They follow the drops of tables and indexes, and precede all definitions.
 * The workspace can fetch no records afterwards.  errors: FTK_UNSUPPORTED. */
ftk_status client_sql_columns_add(struct client_columns *columns);
/* The callback `rewrite` of struct sql_remote. */
kiln_status client_sql_require_empty(void *context, kiln_container container);

#endif
