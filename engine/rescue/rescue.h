/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/rescue.h -- kiln_rescue on a disk of the caller's. */
#ifndef ENGINE_RESCUE_H
#define ENGINE_RESCUE_H

#include "engine/open/open.h"

/* As kiln_rescue; options and result are of this version.  environment may be NULL. */
ftk_status rescue_run(const char *path, const char *new_path, const kiln_rescue_options *options,
                      const struct db_environment *environment, kiln_rescue_result *result_out);

#endif
