/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_arrow.c -- what a binding needs to load Arrow data through a client. */
#include "client/client_internal.h"
#include "internal/kiln_client_frontend.h"

kiln_status
kiln_client_db_use(kiln_client *client, uint32_t *timeout_ms_inout, kiln_db **db_out,
                   void **use_out)
{
    struct client_directory *directory = NULL;
    ftk_status rc;

    client__enter();
    *db_out = client->attached;
    if (*timeout_ms_inout == 0)
        *timeout_ms_inout = client->timeout_ms;
    FTK_TRY(client__process_check(client));
    if (client->path != NULL)
        rc =
            client__directory_use(client, client__now_ms() + *timeout_ms_inout, &directory, db_out);
out:
    *use_out = directory;
    return client__leave(rc);
}

void
kiln_client_db_release(void *use)
{
    client__directory_release(use);
}
