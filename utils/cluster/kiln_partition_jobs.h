/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_jobs.h -- runs one job for each partition of a database, on several
 * threads.  A job that fails because a node is down or a leader changes starts again.
 *
 * errors: FTK_INUSE and FTK_IO mean that another attempt may succeed.
 */
#ifndef UTILS_KILN_PARTITION_JOBS_H
#define UTILS_KILN_PARTITION_JOBS_H

#include <stdatomic.h>

#include "protocol/partitions/partition_map.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_command.h"
#include "utils/cluster/kiln_remote.h"

struct utils_job;

struct utils_jobs {
    const struct utils_call *call;
    struct utils_url url;
    struct utils_route route; /* for the calling thread; jobs use only its `access` */
    uint64_t patience_ms;     /* for a leader or a node */
    struct partition_map map; /* constant while jobs run */

    void *context;
    ftk_status (*attempt)(struct utils_job *job);
    void (*release)(struct utils_job *job);      /* after its last attempt; may be NULL */
    ftk_status (*tick)(struct utils_jobs *jobs); /* on the calling thread; may be NULL */

    _Atomic uint32_t next, done, running;
    _Atomic uint64_t replies; /* in streams; it shows that some job makes progress */
    atomic_bool failed;
    struct ftk_error error; /* the first */
};

struct utils_job {
    struct utils_jobs *jobs;
    uint32_t partition;
    char name[PARTITION_NAME_BYTES];
    uint32_t failures;               /* of its attempts, without those that met a busy node */
    const struct partition_map *map; /* the newest that it knows */
    char leader[UTILS_ADDRESS_MAX];  /* the node that probably leads */
    void *kept;                      /* by the attempts, from one to the next */

    redisContext *connection;
    char address[UTILS_ADDRESS_MAX]; /* of the connection */
    size_t in_flight;
    bool streaming, busy, redirected; /* of the current attempt */
    struct partition_map own_map;
};

/* The call's first argument is a valid address, and `route` has its nodes. */
void utils_jobs_open(const struct utils_call *call, const struct utils_route *route,
                     struct utils_jobs *jobs_out);
void utils_jobs_release(struct utils_jobs *jobs);
/* Replace *map_inout with that node's map of the database. */
ftk_status utils_map_ask(const struct utils_jobs *jobs, const char *address,
                         struct partition_map *map_inout);
/* Returns when all jobs have succeeded, or one has failed for good and the others have stopped. */
ftk_status utils_jobs_run(struct utils_jobs *jobs, uint32_t threads_max);

/* ---- within an attempt ---- */

ftk_status utils_job_connect(struct utils_job *job, const char *address);
/* From now on, replies may take as long as --timeout allows. */
void utils_job_stream(struct utils_job *job);
ftk_status utils_job_send(struct utils_job *job, const char *format, ...); /* as redisCommand */
/* The next reply, which must have this type.  reply_out may be NULL.
 * errors: also FTK_STATE (refused) and FTK_CANCELED (another job has failed). */
ftk_status utils_job_reply(struct utils_job *job, int type, redisReply **reply_out);
/* The status of a reply from `address`, as utils_job_reply returns it. */
ftk_status utils_reply_status(const redisReply *reply, const char *address, int type);

#endif
