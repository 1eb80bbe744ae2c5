/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_processes.h -- client processes, which run the real client library.
 *
 * A *process* has a stack of its own, and yields where the library would block.  The test program
 * is linked so that poll, ftk_clock_sleep_ns and the calls of protocol/net/net_stream.h come here
 * (SIM_WRAPS in mk/test.mk).  Its connections lead to the servers of sim_servers.c.
 */
#ifndef TESTS_SIM_CLUSTER_SIM_PROCESSES_H
#define TESTS_SIM_CLUSTER_SIM_PROCESSES_H

#include "tests/sim/cluster/sim_partitioned.h"

enum { SIM_PROCESSES_MAX = 8 };

/* The caller sets the first members, and the others start as zero. */
struct sim_process {
    struct sim *sim;
    uint32_t number; /* below SIM_PROCESSES_MAX */
    uint32_t place;  /* the host whose network it shares, or SIM_OUTSIDE */
    /* Called before it sends these bytes.  Returns by how long they are delayed. */
    uint64_t (*sending)(struct sim_process *process, struct sim_host *to, struct ftk_span bytes);

    void (*main)(struct sim_process *process); /* NULL: it has returned */
    bool cut_off;                              /* no connection works until the caller clears it */
    bool polls;
    uint64_t timer; /* the tag of the one event that resumes it */
};

void sim_process_start(struct sim_process *process, void (*main)(struct sim_process *process));
void sim_process_sleep(struct sim_process *process, uint64_t duration); /* on its own stack */
/* End its connections, as its death would.  What it has sent may still arrive. */
void sim_process_cut_off(struct sim_process *process);
/* After all hosts have ended.  Processes that still run are abandoned, with their memory. */
void sim_processes_release(void);
struct sql_clock *sim_sql_clock_exchange(struct sql_clock *innermost); /* in sim_jobs.c */

#endif
