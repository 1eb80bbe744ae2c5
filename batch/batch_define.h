/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_define.h -- the operations that copy a database's dictionary, and the schema changes
 * that only a database without partitions has.  docs/internals/wire.md describes them.
 *
 * They run only in a session's transaction.  So a number that the client has read in its copy of
 * the dictionary is still valid.
 */
#ifndef BATCH_DEFINE_H
#define BATCH_DEFINE_H

#include "batch/batch.h"

/* Append an index's flags and parts, as the last argument of DEFINEINDEX. */
void batch_index_write(const kiln_index_info *index, uint32_t flags, struct ftk_buffer *bytes);

/* Drop, rename, suspend or resume the definition with this number.  `action` is the name of the
 * kiln command that does so, such as "index drop".  Only a rename uses `name`. */
ftk_status batch_alter(kiln_txn *txn, struct ftk_span action, uint32_t number, const char *name);

ftk_status batch__dictionary_run(struct batch_step *step);
ftk_status batch__defaults_run(struct batch_step *step);
ftk_status batch__define_index_run(struct batch_step *step);
ftk_status batch__alter_run(struct batch_step *step);

#endif
