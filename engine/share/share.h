/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/share.h -- opens and closes a database that other processes may have open. */
#ifndef ENGINE_SHARE_H
#define ENGINE_SHARE_H

#include "engine/txn/db_share.h"

/* Open it as its owner, and start no monitor; or, with KILN_SHARED, as a guest.
 * errors: those of kiln_open. */
ftk_status share_open(const char *path, const kiln_options *options, kiln_db **db_out);
/* Open it as its owner, without a request for the default cache. */
ftk_status share_open_auxiliary(const char *path, const kiln_options *options, kiln_db **db_out);
/* As kiln_close, of either kind. */
ftk_status share_close(kiln_db *db);

#endif
