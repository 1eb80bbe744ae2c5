/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_commit.c -- one attempt at a transaction across partitions, by two-phase commit.
 * batch/README.md has the protocol.
 *
 * The client aborts a prepared part only if it knows that the home will never commit it.  Any other
 * part is left to its partition's leader, which asks the home.
 *
 * In a commit *with claims*, the home's operations are prepared too, because each part must report
 * its claims before the decision.  The owners of those are prepared next, and the home decides with
 * the claims that it owns.
 */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_claims.h"
#include "ftk/mem.h"

enum {
    PHASE_MS = 2000, /* for the prepares, and for the finishes */
    GRACE_MS = 100,  /* that the finishes may take beyond the call's deadline */
};

struct attempt {
    struct client_call *call;
    struct client_commit *commit;
    struct ftk_span id_client; /* the program's request id, which only the home gets */
    uint32_t count;            /* of the parts to prepare */
    uint32_t given;            /* the first of them, which have the caller's operations */
    struct client_job **parts;
    struct partition_vote *votes; /* serial 0: it is not prepared */
    struct client_job *decider;   /* the home's job, which ends with DECIDE */
    struct client_claims claims;
};

static void
number_add(struct client_part *part, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    client__part_words(part, (struct ftk_span[]){client__text(text)}, 1);
}

static void
name_add(struct client_part *part, const char *name)
{
    client__part_words(part, (struct ftk_span[]){client__text(name)}, 1);
    part->operations++;
}

/* The last element of the reply of a part, if that is a pair.  Otherwise NULL. */
static const kiln_reply *
pair_of(const struct client_job *job, size_t operations, kiln_reply_type type)
{
    const kiln_reply *reply = job->reply, *last;

    if (reply == NULL || reply->type != KILN_REPLY_ARRAY || reply->count != operations)
        return NULL;
    last = &reply->elements[operations - 1];
    return last->count == 2 && last->elements[0].type == type && last->elements[1].type == type
               ? last->elements
               : NULL;
}

static void
reply_replace(struct client_job *job, kiln_reply *reply)
{
    kiln_client_reply_free(job->reply);
    job->reply = reply;
}

/* ---- the other partitions ---- */

/* A prepare's short deadline may have ended it, or the definition of its fields. */
static bool
may_succeed_later(const kiln_reply *error)
{
    return client__reply_is(error, "LOCKED") ||
           (error != NULL && (error->status == KILN_TIMEOUT || error->status == KILN_IN_DOUBT));
}

/* A prepare needs no request id: one that runs twice leaves a part that the home never commits. */
static void
parts_prepare(struct attempt *attempt, uint32_t first)
{
    struct client_exchange exchange = {.call = attempt->call};
    struct client_commit *commit = attempt->commit;
    uint64_t deadline_ms = client__now_ms() + PHASE_MS;

    for (uint32_t i = first; i < attempt->count; i++) {
        struct client_job *job = attempt->parts[i];

        if (commit->claims && i < attempt->given)
            name_add(&job->part, "CLAIMS");
        name_add(&job->part, "PREPARE");
        number_add(&job->part, commit->home);
        job->part.writes = false;
        job->deadline_ms = deadline_ms < job->deadline_ms ? deadline_ms : job->deadline_ms;
        client__exchange_add(&exchange, job);
    }
    client__exchange_finish(&exchange);
    for (uint32_t i = first; i < attempt->count; i++) {
        struct client_job *job = attempt->parts[i];
        const kiln_reply *pair = pair_of(job, job->part.operations, KILN_REPLY_INT);

        if (pair != NULL) {
            attempt->votes[i] = (struct partition_vote){job->partition, (uint64_t)pair[0].integer,
                                                        (uint64_t)pair[1].integer};
            continue;
        }
        if (job->reply != NULL && job->reply->status == KILN_OK)
            reply_replace(job, client__reply_error("CORRUPT the reply does not fit the batch"));
        if (commit->failed == NULL || (commit->again && !may_succeed_later(job->reply))) {
            commit->failed = job;
            commit->again = may_succeed_later(job->reply);
        }
    }
}

/* The changes are removed from the replies, which the home may have to store. */
static void
owners_prepare(struct attempt *attempt)
{
    struct client_claims *claims = &attempt->claims;

    for (uint32_t i = 0; i < attempt->given; i++) {
        struct client_job *job = attempt->parts[i];
        /* A reply's nodes are one array, which the job owns. */
        kiln_reply *changes =
            job->reply + (&job->reply->elements[job->reply->count - 2] - job->reply);
        ftk_status rc = client__claims_add(claims, changes);

        changes->size = 0;
        if (rc != FTK_OK) {
            reply_replace(
                job, client__reply_error("%s %s", ftk_status_name(rc), ftk_error_last()->text));
            attempt->commit->failed = job;
            return;
        }
    }
    for (uint32_t p = 0; p < claims->map->partition_count; p++)
        if (claims->changes[p].size > 0 && p != attempt->commit->home)
            attempt->parts[attempt->count++] =
                client__claims_job(claims, p, attempt->call->deadline_ms);
    parts_prepare(attempt, attempt->given);
}

/* Their replies do not matter: a part that stays prepared is finished by its leader. */
static void
parts_finish(struct attempt *attempt, const char *outcome)
{
    struct client_exchange exchange = {.call = attempt->call};
    uint64_t deadline_ms = client__now_ms() + PHASE_MS;
    struct client_job *jobs;

    if (deadline_ms > attempt->call->deadline_ms + GRACE_MS)
        deadline_ms = attempt->call->deadline_ms + GRACE_MS;
    if (FTK_NEW_ARRAY(&jobs, attempt->count) != FTK_OK)
        return;
    attempt->call->canceled = NULL;
    for (uint32_t i = 0; i < attempt->count; i++) {
        if (attempt->votes[i].serial == 0)
            continue;
        jobs[i] = (struct client_job){.partition = attempt->votes[i].partition,
                                      .deadline_ms = deadline_ms};
        name_add(&jobs[i].part, "FINISH");
        number_add(&jobs[i].part, attempt->commit->home);
        number_add(&jobs[i].part, attempt->votes[i].serial);
        client__part_words(&jobs[i].part, (struct ftk_span[]){client__text(outcome)}, 1);
        client__exchange_add(&exchange, &jobs[i]);
    }
    client__exchange_finish(&exchange);
    for (uint32_t i = 0; i < attempt->count; i++)
        client__job_release(&jobs[i]);
    ftk_free(jobs);
}

/* ---- the home ---- */

/* With the program's request id, the home's stored reply must serve a repetition.  So it carries
 * the replies of all parts. */
static void
replies_pack(const struct attempt *attempt, struct ftk_buffer *bytes)
{
    for (uint32_t i = 0; attempt->id_client.size > 0 && i < attempt->given; i++) {
        size_t place = bytes->size;

        ftk_buffer_u32(bytes, 0);
        client_reply_write(attempt->parts[i]->reply, (struct resp_out){bytes, true});
        if (!bytes->failed)
            ftk_put_le32(bytes->bytes + place, (uint32_t)(bytes->size - place - 4));
    }
}

static bool
replies_unpack(struct attempt *attempt, struct ftk_span bytes)
{
    struct ftk_reader reader = {.left = bytes};

    for (uint32_t i = 0; i < attempt->given; i++) {
        struct ftk_span one = ftk_reader_span(&reader, ftk_reader_u32(&reader));
        struct client_job *job = attempt->parts[i];
        kiln_reply *reply = NULL;

        if (reader.failed || client_reply_parse(one, &reply) != FTK_OK)
            return false;
        reply_replace(job, reply);
        if (pair_of(job, job->part.operations, KILN_REPLY_INT) == NULL)
            return false;
    }
    return ftk_reader_ended(&reader);
}

/* Returns the DECIDE's reply, or NULL if job->reply is an error.  `operations` counts the
 * DECIDE. */
static const kiln_reply *
decide_send(struct attempt *attempt, struct client_job *job, const struct ftk_span arguments[2],
            size_t operations)
{
    const kiln_reply *pair;

    name_add(&job->part, "DECIDE");
    client__part_words(&job->part, arguments, 2);
    job->part.writes = attempt->commit->writes;
    attempt->call->id_client = attempt->id_client;
    (void)client__job_run(attempt->call, job);
    attempt->call->id_client = (struct ftk_span){0};
    if (!attempt->commit->claims && client__claims_wanted(job->reply))
        reply_replace(job, client__reply_error("UNCLAIMED the transaction changes claims"));
    pair = pair_of(job, operations, KILN_REPLY_BYTES);
    if (pair != NULL &&
        (attempt->id_client.size == 0 || replies_unpack(attempt, client_reply_span(&pair[1]))))
        return pair;
    if (job->reply == NULL || job->reply->status == KILN_OK) {
        job->route.in_doubt = true;
        reply_replace(job, client__reply_error("UNKNOWN the reply does not fit the batch"));
    }
    return NULL;
}

static void
home_decide(struct attempt *attempt)
{
    struct client_commit *commit = attempt->commit;
    struct client_job *home = attempt->decider;
    struct ftk_buffer votes = {0}, replies = {0};
    const kiln_reply *echo;

    for (uint32_t i = 0; i < attempt->count; i++)
        partition_vote_write(attempt->votes[i], &votes);
    replies_pack(attempt, &replies);
    home->part.bytes.failed |= votes.failed || replies.failed;
    echo = decide_send(attempt, home,
                       (struct ftk_span[]){ftk_buffer_span(&votes), ftk_buffer_span(&replies)},
                       home->part.operations + 1);
    if (echo != NULL) { /* other votes are those of an earlier execution of the request id */
        bool is_own = votes.size > 0 && echo->size == votes.size &&
                      memcmp(echo->data, votes.bytes, votes.size) == 0;

        parts_finish(attempt, is_own ? "SOON" : "ABORT");
    } else {
        commit->failed = home;
        commit->again = client__reply_is(home->reply, "LOCKED");
        if (!home->route.in_doubt)
            parts_finish(attempt, "ABORT");
    }
    ftk_buffer_release(&votes);
    ftk_buffer_release(&replies);
}

/* A prepare may have failed only because the program's request has committed before. */
static void
home_recall(struct attempt *attempt)
{
    struct client_commit *commit = attempt->commit;
    struct client_job *home = attempt->decider;
    size_t operations = home->part.operations + 1;

    client__part_release(&home->part);
    if (decide_send(attempt, home, (struct ftk_span[2]){{0}}, operations) != NULL) {
        commit->failed = NULL;
    } else if (!client__reply_is(home->reply, "NOTFOUND")) {
        commit->failed = home;
        commit->again = client__reply_is(home->reply, "LOCKED");
    }
}

/* ---- the attempt ---- */

/*
 * An order of the partitions in which both successors of a split take the place of their source.
 * Partition numbers lack that property, and a repeated request finds its stored replies by place.
 * A split adds one high bit to the remainder, so the bits count from the lowest.
 */
static uint64_t
place_of(const struct partition_map *map, const struct client_job *job)
{
    const struct partition_share share = partition_map_share(map, job->partition);
    const int bits = __builtin_ctz(share.modulus);
    uint64_t place = (uint64_t)(share.remainder % (share.modulus >> bits)) << 32;

    for (int bit = 0; bit < bits; bit++)
        place |= (uint64_t)(share.remainder >> bit & 1) << (31 - bit);
    return place;
}

static void
part_insert(struct attempt *attempt, struct client_job *job)
{
    const struct partition_map *map = attempt->call->map;
    uint32_t at = attempt->count++;

    for (; attempt->call->id_client.size > 0 && at > 0 &&
           place_of(map, attempt->parts[at - 1]) > place_of(map, job);
         at--)
        attempt->parts[at] = attempt->parts[at - 1];
    attempt->parts[at] = job;
}

static ftk_status
parts_list(struct attempt *attempt)
{
    const struct client_commit *commit = attempt->commit;
    const struct partition_map *map = attempt->call->map;
    size_t cost = 0, capacity = (size_t)(commit->claims ? 2 : 1) * map->partition_count;
    uint32_t touched = 0;
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(void *), capacity, (void **)&attempt->parts));
    FTK_TRY(FTK_NEW_ARRAY(&attempt->votes, capacity));
    if (commit->claims)
        FTK_TRY(client__claims_open(&attempt->claims, map));
    for (uint32_t p = 0; p < map->partition_count; p++) {
        if (commit->jobs[p] == NULL)
            continue;
        cost += commit->jobs[p]->part.cost;
        if (++touched > CLIENT_ACROSS_PARTITIONS_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "a transaction may touch %d partitions",
                             CLIENT_ACROSS_PARTITIONS_MAX));
        if (p != commit->home || commit->claims)
            part_insert(attempt, commit->jobs[p]);
    }
    attempt->given = attempt->count;
    FTK_ASSERT(attempt->count > 0 && commit->jobs[commit->home] != NULL);
    rc = client__cost_check(cost);
out:
    return rc;
}

/* The caller knows only its own jobs, so the home's takes the error of an owner's. */
static void
failure_pass(struct attempt *attempt)
{
    struct client_commit *commit = attempt->commit;
    struct client_job *failed = commit->failed;

    if (failed == NULL)
        return;
    if (failed != commit->jobs[failed->partition]) {
        commit->failed = commit->jobs[commit->home];
        reply_replace(commit->failed, failed->reply);
        commit->failed->met_split = failed->met_split;
        failed->reply = NULL;
    }
    if (!commit->claims && client__claims_wanted(commit->failed->reply))
        commit->claims = commit->again = true;
}

ftk_status
client__commit(struct client_call *call, struct client_commit *commit)
{
    struct attempt attempt = {.call = call, .commit = commit};
    const struct client_call given = *call;
    ftk_status rc;

    FTK_TRY(parts_list(&attempt));
    if (commit->writes)
        attempt.id_client = call->id_client;
    call->id_client = (struct ftk_span){0};
    call->stale = call->may_defer = false;
    parts_prepare(&attempt, 0);
    if (commit->claims && commit->failed == NULL)
        owners_prepare(&attempt);
    attempt.decider = commit->claims
                          ? client__claims_job(&attempt.claims, commit->home, call->deadline_ms)
                          : commit->jobs[commit->home];
    if (commit->failed == NULL) {
        home_decide(&attempt);
    } else {
        parts_finish(&attempt, "ABORT");
        call->canceled = given.canceled;
        if (!commit->again && attempt.id_client.size > 0)
            home_recall(&attempt);
    }
    failure_pass(&attempt);
out:
    client__claims_close(&attempt.claims);
    ftk_free((void *)attempt.parts);
    ftk_free(attempt.votes);
    call->id_client = given.id_client;
    call->stale = given.stale;
    call->may_defer = given.may_defer;
    call->canceled = given.canceled;
    return rc;
}
