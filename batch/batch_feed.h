/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_feed.h -- the operations of the change feed: its settings, and reading a page. */
#ifndef BATCH_FEED_H
#define BATCH_FEED_H

#include "batch/batch.h"
#include "kiln_feed.h"

enum {
    BATCH_FEED_SECONDS = 86400,
    BATCH_FEED_BYTES = 1 << 30
}; /* the defaults of kiln_feed_keep */

/* The arguments of the settings.  errors: FTK_INVALID. */
ftk_status batch_feed_mode(struct ftk_span word, uint32_t *mode_out);
ftk_status batch_feed_limit(struct ftk_span word, uint64_t *limit_out);

ftk_status batch__feed_run(struct batch_step *step);
ftk_status batch__key_feed_run(struct batch_step *step);
ftk_status batch__feed_keep_run(struct batch_step *step);
ftk_status batch__changes_run(struct batch_step *step);

#endif
