/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_stall.c -- keeps an unavailable partition from occupying all threads of the gateway.
 *
 * A call *stalls* when one of its jobs has waited STALL_MS, and its caller then allows one more
 * thread.  When many calls have stalled, the caller lets new ones *defer*: such a call ends without
 * effect, and runs again later.  It defers instead of asking a *silent* partition, which has given
 * no outcome for STALL_MS.  One job in every TRIAL_MS is the *trial*, and asks nevertheless.
 */
#include "client/client_internal.h"

enum { STALL_MS = 250, TRIAL_MS = 1000 };

/* NULL: the job is not watched.  A partition without a leader may still serve stale reads. */
static struct client_silence *
silence_of(const struct client_call *call, const struct client_job *job)
{
    if (call->stalls == NULL || (job->command != CLIENT_TXN && job->command != CLIENT_SQL))
        return NULL;
    return &call->client->silences[job->partition][job->route.kind == ROUTE_STALE_READ];
}

/* A query that has begun is not restarted for a partition that may be merely slow. */
void
client__stall_begin(struct client_call *call, struct client_job *job)
{
    struct client_silence *silence = silence_of(call, job);
    uint64_t now_ms = job->route.start_ms;

    if (silence == NULL || !call->may_defer || silence->since_ms == 0 ||
        now_ms < silence->since_ms + STALL_MS || (call->has_sent && !silence->refuses))
        return;
    job->is_trial = now_ms >= silence->trial_ms;
    if (job->is_trial)
        silence->trial_ms = now_ms + TRIAL_MS;
    else
        call->deferred = true;
}

/* No node has the job's request, and none that had it can still run it. */
static bool
is_refused(const struct client_job *job)
{
    for (uint32_t i = 0; i < job->route.count; i++)
        if (!job->route.attempts[i].is_probe)
            return false;
    return !job->route.in_doubt && !job->defining;
}

bool
client__stall_defers(struct client_call *call, struct client_job *job)
{
    struct client_silence *silence = silence_of(call, job);
    uint64_t waited_ms;

    if (call->stalls == NULL)
        return false;
    waited_ms = client__now_ms() - job->route.start_ms;
    if (!call->stalled && (job->is_trial || waited_ms >= STALL_MS)) {
        call->stalled = true;
        call->stalls(call);
    }
    if (silence == NULL)
        return false;
    if (is_refused(job) &&
        ((call->deferred && !job->is_trial) || (call->may_defer && waited_ms >= TRIAL_MS))) {
        call->deferred = true;
        return true;
    }
    call->has_sent = true;
    ftk_mutex_lock(&call->client->mutex);
    if (silence->since_ms == 0)
        silence->since_ms = job->route.start_ms + waited_ms;
    silence->refuses |= waited_ms >= STALL_MS && is_refused(job);
    ftk_mutex_unlock(&call->client->mutex);
    return false;
}

void
client__stall_end(struct client_call *call, const struct client_job *job)
{
    struct client_silence *silence = silence_of(call, job);

    if (silence == NULL)
        return;
    ftk_mutex_lock(&call->client->mutex);
    *silence = (struct client_silence){0};
    ftk_mutex_unlock(&call->client->mutex);
}
