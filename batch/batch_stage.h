/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_stage.h -- the operations STAGE, STAGED and UNSTAGE (README.md). */
#ifndef BATCH_STAGE_H
#define BATCH_STAGE_H

#include "batch/batch.h"

enum {
    BATCH_STAGE_NAME_BYTES = 16,       /* the client draws them at random */
    BATCH_STAGE_BYTES_MAX = 128 << 20, /* of one stage, and of all those of a transaction */
};

ftk_status batch__stage_run(struct batch_step *step);
ftk_status batch__staged_run(struct batch_step *step);
ftk_status batch__unstage_run(struct batch_step *step);

bool batch_uploads(const struct batch *batch); /* Does it begin with STAGE? */
/* Remove the stages that are abandoned at place->wall_us from the partition of `place`.  Returns
 * true if it may still have a stage, so that the caller must call again later. */
bool batch_stages_sweep(const struct batch *place, kiln_db *db);

#endif
