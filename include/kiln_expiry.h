/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_expiry.h -- records that are deleted when their time has passed.
 * The conventions are those of kiln.h.  The guide is docs/reference/expiry.md.
 *
 * A record is due once the time in its container's expiry field, plus a delay, has passed.  A
 * background task deletes due records in ordinary transactions, and looks for them once a second.
 * Until then, a due record is visible like any other.
 */
#ifndef KILN_EXPIRY_H
#define KILN_EXPIRY_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

#define KILN_EXPIRY_SECONDS_MAX UINT64_C(31557600000) /* 1,000 years */

/*
 * Let the records of a container expire `after_seconds` after the time in `field`, as a part of the
 * transaction.  Field 0 turns expiry off.
 *
 * A time is a KILN_DATETIME or an ISO 8601 text from 1901 on, or at least 100,000,000 seconds since
 * 1970.  From 2008 to 2099, such a number may also count milli-, micro- or nanoseconds.
 * A record without a time never expires, and one with several expires by the earliest.  The
 * container needs an index of its own that begins with the field and has all such records.  The
 * last such index cannot be dropped while expiry is on.
 *
 * Returns those of kiln_put, and:
 *   KILN_NOTFOUND  there is no such container or field
 *   KILN_INVALID   the field's type cannot hold a time, or the delay exceeds the limit
 *   KILN_STATE     there is no such index, or SQL has a delete trigger or foreign key for the table
 */
KILN_API kiln_status kiln_container_expire(kiln_txn *txn, kiln_container container,
                                           kiln_field field, uint64_t after_seconds);

typedef struct kiln_expiry_info {
    size_t size;
    kiln_field field;       /* 0: the container's records do not expire */
    kiln_index index;       /* that finds the due records; 0: none is ready, so expiry waits */
    uint64_t after_seconds;
    uint64_t containers;    /* of the database, that have expiry */
    uint64_t lag_seconds;   /* the system clock has jumped, and expiry is this far behind it */
} kiln_expiry_info;
#define KILN_EXPIRY_INFO_INIT {.size = sizeof(kiln_expiry_info)}
static inline void kiln_expiry_info_init(kiln_expiry_info *info) { KILN_SIZED(info); }
/* Describe the expiry of a container.  With container 0, only the last two members are set. */
KILN_API kiln_status kiln_container_expiry(kiln_txn *txn, kiln_container container,
                                           kiln_expiry_info *info_inout);

/*
 * Count what kiln_container_expire with these arguments would find, whether or not it was called.
 * It reads every record, and needs no index.
 *
 * *due_out gets the number of records that are due now.  *unreadable_out gets the number of those
 * that would never expire although the field has a value, because that is no time.  Examples are 0,
 * 20991231 and 9999999999999.
 *
 * Returns those of kiln_get, and:
 *   KILN_NOTFOUND  there is no such container
 *   KILN_INVALID   the delay exceeds the limit, or a pointer is NULL
 */
KILN_API kiln_status kiln_expiry_count(kiln_txn *txn, kiln_container container, kiln_field field,
                                       uint64_t after_seconds, uint64_t *due_out,
                                       uint64_t *unreadable_out);

/* Declare that the system clock is right, so that lag_seconds becomes 0.  Returns those of
 * kiln_put. */
KILN_API kiln_status kiln_expiry_accept_clock(kiln_txn *txn);

#ifdef __cplusplus
}
#endif

#endif
