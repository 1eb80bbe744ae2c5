/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/base/load_dates.h -- a date leaves as a date, and a time without a zone gets none.
 *
 * Both are stored as instants in UTC, so a load remembers their Arrow type for exports.  A column
 * without a remembered type leaves as instants in UTC.
 */
#ifndef LOAD_DATES_H
#define LOAD_DATES_H

#include "load/base/load_fit.h"

/* Store the Arrow format of a column of date-times, or widen the stored one.  NULL: instants. */
ftk_status load_dates_remember(struct load_target *target, kiln_txn *txn,
                               const struct input_binding *binding, const char *format);
/* Before a source remembers an Arrow type in another way: stored date-times without a remembered
 * type are instants, and must not be relabelled. */
ftk_status load_instants_keep(struct load_target *target, kiln_txn *txn,
                              const struct input_binding *binding);

#endif
