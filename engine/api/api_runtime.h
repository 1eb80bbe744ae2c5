/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_runtime.h -- tracks the databases and transactions of kiln_thread_bind. */
#ifndef ENGINE_API_RUNTIME_H
#define ENGINE_API_RUNTIME_H

#include "engine/db/txn.h"

/* Open a database with `open`, and bind it if the calling thread has asked for that. */
ftk_status binding_open(ftk_status (*open)(const char *, const kiln_options *, kiln_db **),
                        const char *path, const kiln_options *options, kiln_db **db_out);
/* Its database has been closed.  NULL is fine. */
void binding_free(struct db_binding *binding);

/* For a bound database only.  errors: FTK_NOMEM. */
ftk_status binding_txn_add(kiln_txn *txn);
/* Called before a commit or an abort. */
void binding_txn_remove(kiln_txn *txn);

struct binding_call {
    kiln_status (*run)(uint32_t kind, void *const arguments[3]);
    uint32_t kind, tag;
    void *arguments[3];
};
/* Run it on a new thread, which replies on the socket.  errors: FTK_INVALID, FTK_NOMEM. */
ftk_status binding_call_start(int socket, struct binding_call what);

#endif
