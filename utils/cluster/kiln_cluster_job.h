/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_cluster_job.h -- one run of a kiln cluster command.  The functions report
 * their errors.  Those that return an int return an exit status.
 */
#ifndef UTILS_KILN_CLUSTER_JOB_H
#define UTILS_KILN_CLUSTER_JOB_H

#include "utils/base/kiln_command.h"
#include "utils/cluster/kiln_change.h"

#define UTILS_LOOK_EVERY_NS UINT64_C(25000000)

struct utils_job {
    const struct utils_call *call;
    struct utils_remote remote;
    uint64_t begun_ns, deadline_ns;
    char shown[FTK_ERROR_TEXT_MAX]; /* the last line of progress */
    uint64_t shown_ns;
    bool reads; /* utils_job_ask may use a follower if it cannot reach the leader */
};

bool utils_address_check(const struct utils_call *call, const char *address);
bool utils_id_take(const struct utils_call *call, const char *text, uint64_t *id_out);

/* `addresses` is one address, or several with commas between them.  End the job after an error
 * too. */
int utils_job_begin(const struct utils_call *call, const char *addresses,
                    struct utils_job *job_out);
int utils_job_end(struct utils_job *job, int result); /* returns `result` */
/* For a command whose address, before its `count` other arguments, defaults to that of kilnd. */
int utils_job_begin_optional(const struct utils_call *call, int count, struct utils_job *job_out);
/* Print what the job (`context`) waits for, if that has changed, and at most once a second. */
void utils_job_progress(void *context, const char *words);
int utils_job_unfinished(const struct utils_job *job); /* the last error says what it waited for */
/* Run a change of members, and print its result. */
int utils_job_change(struct utils_job *job, struct load_change change, uint64_t *id_out);
/* Send a command to the cluster's leader, and again while it has had no effect.  With `repeatable`,
 * also when its outcome is unknown.  The reply is that of the remote's channel. */
int utils_job_ask(struct utils_job *job, bool repeatable, const char *const *words);

#endif
