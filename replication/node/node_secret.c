/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_secret.c -- whether two nodes can read each other's snapshots.
 *
 * A snapshot of a database is encrypted as its source is.  So either no member is encrypted, or
 * each member's secret is the other's secret or one of its fallbacks.  An encrypted node shows this
 * with a *sample* in its greeting: a random key in an envelope, which the receiver tries to open.
 * The sample finds a wrong configuration early.  It authenticates nobody.
 */
#include "replication/node/cluster_node_internal.h"

static_assert(NODE_SAMPLE_BYTES == FRAME_SAMPLE_BYTES, "a greeting has one sample");

/* Runs scrypt, whose result the host remembers. */
struct derive_job {
    struct job job;
    uint8_t sample[NODE_SAMPLE_BYTES];
};

static ftk_status
derive_run(struct job *job)
{
    const struct node_secret *secret = &job->node->options.secret;

    return secret->check(secret->context, ((struct derive_job *)job)->sample, true);
}

static void
derive_done(struct job *job)
{
    if (job->status != FTK_OK && job->status != FTK_BAD_SECRET)
        node__complain(job->node, "cannot check another node's passphrase: %s",
                       ftk_error_last()->text);
    job->node->deriving = false;
}

static void
derive_begin(struct node *node, struct ftk_span sample)
{
    struct derive_job *derive = node->deriving ? NULL : node__job_new(node, sizeof(*derive));

    if (derive == NULL)
        return;
    memcpy(derive->sample, sample.bytes, NODE_SAMPLE_BYTES);
    derive->job.run = derive_run;
    derive->job.done = derive_done;
    node->deriving = true;
    node__job_submit(&derive->job, NODE_LANE_READ);
}

struct ftk_span
secret_sample(const struct node *node)
{
    const struct node_secret *secret = &node->options.secret;

    return (struct ftk_span){secret->sample, secret->check != NULL ? NODE_SAMPLE_BYTES : 0};
}

ftk_status
secret_sample_check(struct node *node, struct ftk_span sample, const char *sender)
{
    const struct node_secret *secret = &node->options.secret;
    bool encrypted = secret->check != NULL;
    ftk_status rc;

    if (encrypted != (sample.size > 0))
        return FTK_FAIL(FTK_BAD_SECRET,
                        "%.80s is encrypted and %.80s is not: all nodes of a cluster need the same "
                        "key, or none",
                        encrypted ? node->peer_address : sender,
                        encrypted ? sender : node->peer_address);
    if (!encrypted)
        return FTK_OK;
    rc = sample.size == NODE_SAMPLE_BYTES ? secret->check(secret->context, sample.bytes, false)
                                          : FTK_ANSWER(FTK_BAD_SECRET, "the sample is malformed");
    if (rc == FTK_OK)
        return FTK_OK;
    if (rc == FTK_WOULDBLOCK)
        derive_begin(node, sample);
    if (rc == FTK_WOULDBLOCK || rc == FTK_NOMEM)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the sample cannot be checked yet");
    return FTK_FAIL(FTK_BAD_SECRET,
                    "%.80s has a key that %.80s lacks: each node needs the key of every other one, "
                    "as its key or as its fallback",
                    sender, node->peer_address);
}
