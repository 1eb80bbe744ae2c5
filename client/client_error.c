/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_error.c -- keeps the errors of kiln_client.h apart from those of kiln.h.
 *
 * Inside a call, the client and the engine both use the thread's last error.  A public call saves
 * that error first and restores it at its end, after it has copied its own.
 */
#include "client/client_internal.h"

static thread_local struct {
    unsigned depth; /* of public calls */
    struct ftk_error saved, last;
} errors;

static atomic_bool shared;

void
client__errors_share(void)
{
    shared = true;
}

void
client__enter(void)
{
    if (errors.depth++ == 0)
        errors.saved = *ftk_error_last();
}

kiln_status
client__leave(ftk_status status)
{
    FTK_ASSERT(errors.depth > 0);
    if (status != FTK_OK) {
        errors.last = *ftk_error_last();
        errors.last.status = status;
    }
    if (--errors.depth == 0 && !shared)
        ftk_error_set(&errors.saved);
    return status;
}

const struct ftk_error *
client__error_last(void)
{
    return shared ? ftk_error_last() : &errors.last;
}
