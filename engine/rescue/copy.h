/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/copy.h -- the part of kiln_copy that fills a database. */
#ifndef ENGINE_COPY_H
#define ENGINE_COPY_H

#include "engine/rescue/draft.h"

/* `given` may be NULL.  errors: FTK_INVALID. */
ftk_status copy_options_read(const kiln_copy_options *given, kiln_copy_options *options_out);
/* Put all that `txn` reads into a draft without collections.  errors: those of kiln_copy. */
ftk_status copy_contents(kiln_txn *txn, const kiln_copy_options *options, struct draft *draft);

#endif
