/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_columns.h -- keeps the lists of columns complete.
 *
 * A list is a part of the dictionary.  A write whose record it does not cover therefore makes a
 * definition, which replaces everything that the write has looked up.  So the write returns
 * RECORDS_AGAIN before it has changed a record, and records_attempt begins it again.
 */
#ifndef ENGINE_RECORDS_COLUMNS_H
#define ENGINE_RECORDS_COLUMNS_H

#include "engine/records/store/records_state.h"

#define RECORDS_AGAIN ((ftk_status)255) /* it is no status, and never leaves the records layer */

/* A write, and those of the arguments that it takes. */
struct records_attempt {
    ftk_status (*run)(struct records_txn *state, const struct dict_container *container,
                      const struct records_attempt *attempt);
    const struct kiln_record *record;
    uint64_t *id_inout, *version_inout;
    void *context;
};

/* After RECORDS_AGAIN: store the new list and repeat the write, with both effects or neither.
 * `attempt` may be NULL. */
ftk_status records_columns_retry(struct records_txn *state, const struct records_attempt *attempt);

FTK_INLINE ftk_status
records_attempt(struct records_txn *state, kiln_container number, struct records_attempt attempt)
{
    const struct dict_container *container;
    ftk_status rc = records_container(state, number, &container);

    if (rc == FTK_OK)
        rc = attempt.run(state, container, &attempt);
    if (FTK_UNLIKELY(rc == RECORDS_AGAIN))
        rc = records_columns_retry(state, &attempt);
    if (FTK_UNLIKELY(rc == RECORDS_DIVERT))
        rc = records_enforce(state, attempt.id_inout, attempt.version_inout);
    return rc;
}

/* Make state->columns_next a list that covers the record.  Returns RECORDS_AGAIN or an error. */
ftk_status records_columns_learn(struct records_txn *state, const struct dict_container *container,
                                 uint64_t id, const struct kiln_record *record);

/* Before a valid record is written. */
static inline ftk_status
records_columns_cover(struct records_txn *state, const struct dict_container *container,
                      uint64_t id, const struct kiln_record *record)
{
    if (container->columns == NULL ||
        FTK_LIKELY(column_list_covers(state->dict, container->columns, record)))
        return FTK_OK;
    return records_columns_learn(state, container, id, record);
}

/* Replace a container's list, inside a definition or as one.  The caller keeps its reference. */
ftk_status records_columns_put(struct records_txn *state, struct column_list *list);
ftk_status records_columns_store(struct records_txn *state, struct column_list *list);

/* Give each container a list, and add a task for the large ones.  It may be a definition. */
ftk_status records_columns_start(struct records_txn *state);

/* Fields were dropped, so a full list may have space again.  It may be a definition. */
ftk_status records_columns_prune(struct records_txn *state);

/* Should that be called although no writer needs it? */
static inline bool
records_columns_due(struct records_txn *state)
{
    return state->dict->listed_count < state->dict->containers.count;
}

/* The task has read all records.  It is a definition. */
ftk_status records_columns_finish(struct records_txn *state);

#endif
