/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_claims.c -- see client_claims.h. */
#include "client/client_claims.h"

#include "ftk/mem.h"
#include "protocol/partitions/partition_claim.h"

/* ---- from the partitions of records to the owners ---- */

ftk_status
client__claims_open(struct client_claims *claims, const struct partition_map *map)
{
    ftk_status rc;

    *claims = (struct client_claims){.map = map};
    FTK_TRY(FTK_NEW_ARRAY(&claims->changes, map->partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&claims->unheld, map->partition_count));
    rc = FTK_NEW_ARRAY(&claims->jobs, map->partition_count);
out:
    return rc;
}

ftk_status
client__claims_add(struct client_claims *claims, const kiln_reply *changes)
{
    const struct partition_claim *all = (const void *)changes->data;
    ftk_status rc = FTK_OK;

    if (changes->type != KILN_REPLY_BYTES || changes->size % sizeof(*all) != 0)
        return FTK_FAIL(FTK_CORRUPT, "the reply does not fit the batch");
    for (size_t i = 0; rc == FTK_OK && i < changes->size / sizeof(*all); i++) {
        struct ftk_buffer *owned =
            &claims->changes[partition_map_of_key(claims->map, partition_claim_key(&all[i]))];

        ftk_buffer_add(owned, &all[i], sizeof(*all));
        rc = ftk_buffer_status(owned);
    }
    return rc;
}

ftk_status
client__claims_expect(struct client_claims *claims, struct ftk_span keys)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(keys.size % PARTITION_CLAIM_KEY_BYTES == 0);
    for (size_t at = 0; rc == FTK_OK && at < keys.size; at += PARTITION_CLAIM_KEY_BYTES) {
        const struct ftk_span key = {keys.bytes + at, PARTITION_CLAIM_KEY_BYTES};
        struct ftk_buffer *owned = &claims->unheld[partition_map_of_key(claims->map, key)];

        ftk_buffer_add(owned, key.bytes, key.size);
        rc = ftk_buffer_status(owned);
    }
    return rc;
}

/* A HOLDER counts less than four times its key.  The last word of a batch has the votes. */
ftk_status
client__claims_check(const struct client_claims *claims)
{
    for (uint32_t p = 0; p < claims->map->partition_count; p++)
        if (claims->changes[p].size + 4 * claims->unheld[p].size >
            PARTITION_CLAIM_BATCH_BYTES_MAX - CLIENT_BATCH_BYTES_MAX)
            return FTK_FAIL(FTK_TOOBIG,
                            "a transaction uses too many values of unique indexes that lack the "
                            "partition key; the limit is %d MiB of claims for each partition",
                            (PARTITION_CLAIM_BATCH_BYTES_MAX - CLIENT_BATCH_BYTES_MAX) >> 20);
    return FTK_OK;
}

struct client_job *
client__claims_job(struct client_claims *claims, uint32_t owner, uint64_t deadline_ms)
{
    const struct ftk_span words[] = {client__text("CLAIM"),
                                     ftk_buffer_span(&claims->changes[owner])};
    const struct ftk_buffer *unheld = &claims->unheld[owner];
    struct client_job *job = &claims->jobs[owner];

    FTK_ASSERT(owner < claims->map->partition_count && job->part.words == 0);
    *job =
        (struct client_job){.partition = owner, .part.is_claims = true, .deadline_ms = deadline_ms};
    client__part_words(&job->part, words, 2);
    job->part.operations = 1 + unheld->size / PARTITION_CLAIM_KEY_BYTES;
    for (size_t at = 0; at < unheld->size; at += PARTITION_CLAIM_KEY_BYTES)
        client__part_words(&job->part,
                           (struct ftk_span[]){client__text("HOLDER"),
                                               client__text("NONE"),
                                               {unheld->bytes + at, PARTITION_CLAIM_KEY_BYTES}},
                           3);
    return job;
}

void
client__claims_close(struct client_claims *claims)
{
    for (uint32_t p = 0; claims->jobs != NULL && p < claims->map->partition_count; p++) {
        ftk_buffer_release(&claims->changes[p]);
        ftk_buffer_release(&claims->unheld[p]);
        client__job_release(&claims->jobs[p]);
    }
    ftk_free(claims->changes);
    ftk_free(claims->unheld);
    ftk_free(claims->jobs);
    *claims = (struct client_claims){0};
}

/* ---- a batch of one partition ---- */

bool
client__claims_wanted(const kiln_reply *reply)
{
    if (reply == NULL || reply->type != KILN_REPLY_ARRAY)
        return client__reply_is(reply, "UNCLAIMED");
    return reply->count == 2 && reply->elements[0].type == KILN_REPLY_STATUS &&
           resp_code_is(client_reply_span(&reply->elements[0]), "CLAIMED");
}

/* Returns true if another attempt may succeed.  `jobs` has a place for each partition. */
static bool
commit_try(struct client_call *call, struct client_job *job, struct client_job **jobs)
{
    const struct client_part *sent = job->original.words > 0 ? &job->original : &job->part;
    struct client_commit commit = {jobs, job->partition, .claims = true};
    struct client_job copy = {
        .partition = job->partition,
        .part = {.words = sent->words, .operations = sent->operations, .cost = sent->cost},
        .deadline_ms = call->deadline_ms};
    ftk_status rc;

    FTK_ASSERT(!sent->loading && sent->operations > 0);
    ftk_buffer_add(&copy.part.bytes, sent->bytes.bytes, sent->bytes.size);
    jobs[job->partition] = &copy;
    rc = client__commit(call, &commit);
    jobs[job->partition] = NULL;
    kiln_client_reply_free(job->reply);
    if (rc != FTK_OK) {
        job->reply = client__reply_error("%s %s", ftk_status_name(rc), ftk_error_last()->text);
    } else {
        job->reply = copy.reply;
        job->met_split = copy.met_split;
        copy.reply = NULL;
        if (commit.failed == NULL)
            job->reply->count = sent->operations; /* without CLAIMS and PREPARE */
    }
    client__job_release(&copy);
    return commit.again;
}

void
client__claims_commit(struct client_call *call, struct client_job *job)
{
    struct client_job **jobs = NULL;
    kiln_reply *error = NULL;
    bool again = true;

    if (job->command != CLIENT_TXN || !job->part.writes || !client__claims_wanted(job->reply))
        return;
    if (ftk_zalloc_array(sizeof(void *), call->map->partition_count, (void **)&jobs) != FTK_OK)
        error = client__reply_error("NOMEM out of memory for a transaction");
    for (unsigned attempts = 0; jobs != NULL && (again = commit_try(call, job, jobs)); attempts++) {
        if (!client__back_off(call, attempts)) {
            error = client__reply_error("TIMEOUT the transaction did not commit in time: %.200s",
                                        job->reply->data);
            break;
        }
    }
    if (again) {
        kiln_client_reply_free(job->reply);
        job->reply = error;
    }
    ftk_free((void *)jobs);
}

/* ---- batches of several partitions ---- */

static ftk_status
requests_try(struct client_call *call, struct client_request *requests, size_t count,
             bool *again_out)
{
    struct client_commit commit = {.home = requests->partition, .claims = true};
    const kiln_reply *error = NULL;
    struct client_job *jobs = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&jobs, count));
    FTK_TRY(ftk_zalloc_array(sizeof(void *), call->map->partition_count, (void **)&commit.jobs));
    for (size_t i = 0; i < count; i++) {
        FTK_ASSERT(commit.jobs[requests[i].partition] == NULL);
        client__job_of_request(call, &requests[i], &jobs[i]);
        commit.jobs[requests[i].partition] = &jobs[i];
    }
    FTK_TRY(client__commit(call, &commit));
    if (commit.failed == NULL)
        goto out;
    for (size_t i = 0; i < count; i++)
        requests[i].retired = client__job_is_retired(commit.failed);
    client__reply_worst(&error, commit.failed->reply);
    rc = client_reply_status(error);
out:
    *again_out = commit.again;
    for (size_t i = 0; jobs != NULL && i < count; i++)
        client__job_release(&jobs[i]);
    ftk_free(jobs);
    ftk_free((void *)commit.jobs);
    return rc;
}

ftk_status
client__claims_send(struct client_call *call, struct client_request *requests, size_t count)
{
    struct ftk_error cause;

    FTK_ASSERT(count > 0);
    for (unsigned attempts = 0;; attempts++) {
        bool again;
        const ftk_status rc = requests_try(call, requests, count, &again);

        if (!again)
            return rc;
        ftk_error_copy(&cause, rc);
        if (!client__back_off(call, attempts))
            return FTK_FAIL(FTK_TIMEOUT, "the transaction did not commit in time: %.200s",
                            cause.text);
    }
}
