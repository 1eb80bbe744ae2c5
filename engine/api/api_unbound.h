/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_unbound.h -- opens a database that kiln itself owns, such as a node's. */
#ifndef ENGINE_API_UNBOUND_H
#define ENGINE_API_UNBOUND_H

#include "kiln.h"

/* As kiln_open, but kiln_thread_bind has no effect on the database. */
kiln_status api_open_unbound(const char *path, const kiln_options *options, kiln_db **db_out);

/* As kiln_open without KILN_SHARED and wait_ms.  The database only serves others, so it does not
 * count for the cache limit. */
kiln_status api_open_auxiliary(const char *path, const kiln_options *options, kiln_db **db_out);

/* The lease of this database also guards the directory `path`: ftk_lease_cover. */
kiln_status api_lease_cover(kiln_db *db, const char *path);

#endif
