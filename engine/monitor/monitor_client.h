/* SPDX-License-Identifier: Apache-2.0 */
/* engine/monitor/monitor_client.h -- a guest's requests to the owner. */
#ifndef ENGINE_MONITOR_CLIENT_H
#define ENGINE_MONITOR_CLIENT_H

#include "engine/monitor/monitor_format.h"
#include "engine/txn/db_share.h"

/* All that a status page says. */
struct monitor_page {
    kiln_report report;
    kiln_stat stat;
};

typedef ftk_status (*monitor_poll)(void *context, uint64_t done, uint64_t total);

/* A table, because the monitor itself calls the API, which opens databases through engine/share. */
struct monitor_call_ops {
    /* Send a CONTROL_* request without a body, and wait for its result.
     * errors: FTK_NOTFOUND (nobody listens), FTK_TIMEOUT, and the owner's. */
    ftk_status (*ask)(struct ftk_dir *dir, uint32_t code, uint32_t timeout_ms);
    /* Get the owner's report, or its status page if it cannot be asked in time.
     * errors: FTK_NOTFOUND (there is no owner), and those of kiln_report_read. */
    ftk_status (*page_ask)(struct ftk_dir *dir, uint32_t timeout_ms, struct monitor_page *page_out);
    /* Send a job once, and wait for its result.  `poll` gets the last progress ten or more times a
     * second; its error cancels the job, and is returned.  errors: as of `ask`, and FTK_WOULDBLOCK
     * (the owner is busy or has gone). */
    ftk_status (*job_ask)(struct ftk_dir *dir, const struct db_job *job, uint32_t timeout_ms,
                          monitor_poll poll, void *context);
    /* For a database of this process, on the calling thread. */
    ftk_status (*job_do)(kiln_db *db, const struct db_job *job);
    kiln_status (*report_get)(kiln_db *db, kiln_report *report_inout, kiln_stat *stat_inout);
};
extern const struct monitor_call_ops monitor_call;

#endif
