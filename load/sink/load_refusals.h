/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/load_refusals.h -- how a row that a node refuses gets back to the loader.
 *
 * A cluster refuses a row long after the loader has passed it.  So the row travels with a *label*,
 * which the sink does not interpret.  It has all that the loader needs to list the row.
 */
#ifndef LOAD_REFUSALS_H
#define LOAD_REFUSALS_H

#include "ftk/buffer.h"

/* Any thread may call the functions. */
struct load_refusals {
    /* List a row that is not stored.  If the load must stop instead, it returns an error. */
    ftk_status (*add)(void *context, struct ftk_span label, ftk_status status, const char *cause);
    /* Make the list durable.  Call it before a commit passes a listed row. */
    ftk_status (*sync)(void *context);
    /* Remove the rows that were added during the sink's commit, because it starts again. */
    ftk_status (*withdraw)(void *context);
    void *context;
};

#endif
