/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/extension_prepared.h -- for an extension: ascending puts that any thread prepares, and
 * that the writer only links (engine/tree/tree_prepared.h).
 *
 * None of these objects refers to its database or transaction.  Each free accepts NULL.
 * engine/compress/compress_prepared.c has the functions, because preparing also compresses.
 */
#ifndef ENGINE_EXTENSION_PREPARED_H
#define ENGINE_EXTENSION_PREPARED_H

#include "engine/db/extension.h"

struct prepared_form;    /* how a collection stores its entries; threads share it */
struct prepared_scratch; /* one thread's memory */
struct prepared_puts;

/* The threads that may prepare for this database, as in ftk_pipeline_options. */
uint32_t prepared_threads(const kiln_txn *txn);
ftk_status prepared_form_read(kiln_txn *txn, kiln_coll coll, struct prepared_form **form_out);
void prepared_form_free(struct prepared_form *form);
void prepared_scratch_free(struct prepared_scratch *scratch);
void prepared_puts_free(struct prepared_puts *puts);

/* Any thread.  The keys ascend strictly, and `values` is NULL for an index.  No value exceeds
 * 64 KiB.  The last two objects are created or reused.  errors: FTK_NOMEM. */
ftk_status prepared_puts_make(const struct prepared_form *form, const struct extension_batch *batch,
                              struct prepared_scratch **scratch_inout,
                              struct prepared_puts **puts_inout);
/*
 * As extension_put_many.  After an error the caller must undo the call, by a rollback or an abort.
 * *linked_out is false, and nothing has changed, if the collection now compresses in another way.
 */
ftk_status prepared_puts_link(kiln_txn *txn, const struct prepared_puts *puts, bool *linked_out);

#endif
