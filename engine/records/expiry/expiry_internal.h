/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/expiry/expiry_internal.h -- shared by the files of this folder. */
#ifndef ENGINE_EXPIRY_INTERNAL_H
#define ENGINE_EXPIRY_INTERNAL_H

#include "engine/records/expiry/expiry.h"
#include "engine/records/expiry/expiry_delegate.h"
#include "engine/records/store/expiry_rows.h"

#define EXPIRY_SECOND INT64_C(1000000)

/* ---- expiry_clock.c ---- */

struct expiry_clock {
    int64_t time_us, wall_us, boot_us, held_us; /* as in the row */
    uint64_t boot_id;
    bool jumped; /* since the row was stored */
    bool stale;  /* the row should be stored again */
};

/* The clock at this moment.  Without a row it is the system's. */
ftk_status expiry__clock_read(kiln_txn *txn, struct expiry_clock *clock_out);
struct expiry_clock expiry__clock_of_system(void);
/* Without a setting only a lag is worth storing, and otherwise it drops the collection.  It does
 * nothing if there is no collection. */
ftk_status expiry__clock_store(kiln_txn *txn, const struct expiry_clock *clock);
/* The same, but it succeeds on a full disk, as the deletes that follow it do. */
ftk_status expiry__clock_update(kiln_txn *txn, const struct expiry_clock *clock);

/* The time that decides what is due.  It is never ahead of the system clock. */
static inline int64_t
expiry__now_us(const struct expiry_clock *clock)
{
    return clock->time_us < clock->wall_us ? clock->time_us : clock->wall_us;
}

static inline uint64_t
expiry__lag_seconds(const struct expiry_clock *clock)
{
    return (uint64_t)((clock->wall_us - expiry__now_us(clock)) / EXPIRY_SECOND);
}

/* ---- expiry_due.c ---- */

struct expiry_list {
    uint64_t *ids;
    size_t capacity, count;
    bool was_full; /* before its duplicates were removed, so further records may be due */
};

/* As expiry_due_list and expiry_is_due, at a given time.  `scratch` is any record. */
ftk_status expiry__list(kiln_txn *txn, const struct expiry_setting *setting, int64_t now_us,
                        struct expiry_list *list);
ftk_status expiry__is_due(kiln_txn *txn, const struct expiry_setting *setting, int64_t now_us,
                          uint64_t id, kiln_record *scratch, bool *due_out);

/* ---- expiry_sql.c ---- */

/* FTK_STATE if SQL has a DELETE trigger on this table, or a foreign key that refers to it. */
ftk_status expiry__sql_check(kiln_txn *txn, const char *table);

#endif
