/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/expiry_rows.h -- the stored settings of expiry, and the indexes that they
 * need.  A read returns FTK_NOTFOUND if there is no such row.
 */
#ifndef ENGINE_EXPIRY_ROWS_H
#define ENGINE_EXPIRY_ROWS_H

#include "engine/records/codec/expiry_format.h"
#include "engine/records/store/records_state.h"
#include "kiln_expiry.h"

struct expiry_setting {
    kiln_container container;
    kiln_field field;
    uint64_t after_seconds;
    bool delegated;
};

ftk_status expiry_open(kiln_txn *txn, uint32_t flags, kiln_coll *coll_out);
ftk_status expiry_row_get(kiln_txn *txn, uint32_t number, void *row_out, size_t size);
ftk_status expiry_row_put(kiln_txn *txn, uint32_t number, const void *row, size_t size);
ftk_status expiry_setting_get(kiln_txn *txn, kiln_container container,
                              struct expiry_setting *setting_out);
/* The setting after that of setting_inout->container.  FTK_CORRUPT advances that member too. */
ftk_status expiry_setting_next(kiln_txn *txn, struct expiry_setting *setting_inout);
ftk_status expiry_setting_put(kiln_txn *txn, const struct expiry_setting *setting);
ftk_status expiry_setting_count(kiln_txn *txn, uint64_t *count_out);

enum index_need { INDEX_DEFINED, INDEX_SOUND /* its build has not failed */, INDEX_READY };

/* An index other than `except` that fits the setting; NULL: there is none. */
const struct dict_index *expiry_index_find(const struct dict *dict,
                                           const struct expiry_setting *setting,
                                           enum index_need need, kiln_index except);
/* The index that finds the due records; NULL: none is ready. */
const struct dict_index *expiry_index(const struct dict *dict,
                                      const struct expiry_setting *setting);

/* Before an index is dropped or made partial.  errors: FTK_STATE (expiry needs it). */
ftk_status expiry_index_release(struct records_txn *state, kiln_index index);
/* Remove a container's setting, if it has one.  The clock's row stays. */
ftk_status expiry_remove(kiln_txn *txn, kiln_container container);

/* The duty keeps one allocation here between its steps.  Steps never overlap, so it has no lock. */
struct expiry_run **expiry_run_slot(const struct records_txn *state);

#endif
