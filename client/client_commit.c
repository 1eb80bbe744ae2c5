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
 *
 * The prepares and the decision may take the whole time of the call.  Meanwhile the client *renews*
 * the prepared parts at the home, which would otherwise take it for dead and abort them.  It stops
 * once a job is *stalled*: no leader has worked on it for a while.  Locks in healthy partitions
 * thus do not wait for one that is down, or for a schema change that waits for them.
 */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_claims.h"
#include "ftk/mem.h"

enum {
    RENEW_MS = 400,    /* between renewals; a fifth of the time for which one holds */
    STALL_MS = 2000,   /* from a job's first refusal until it can count as stalled */
    FINISH_MS = 2000,  /* then the finishes are left to the partitions' leaders */
    GRACE_MS = 100,    /* that the finishes may take beyond the call's deadline */
    COSTLY_MS = 100,   /* an attempt that has taken so long is worth waiting for a lock */
    COSTLY_PARTS = 16, /* and so is one with so many parts */
    STEP_BYTES = CLIENT_HEAD_BYTES + 128, /* that the head and a step add to a part */
    VOTE_BYTES = 20,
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

    uint64_t start_ms;
    uint64_t patience_ms; /* until when it waits for locks; 0: it has met none */
    unsigned waits;

    struct client_exchange renewing;
    struct client_job renewal;
    uint64_t renew_ms; /* when the next renewal is due; UINT64_MAX: a job is stalled */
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

static void
vote_take(struct attempt *attempt, uint32_t i)
{
    const struct client_job *job = attempt->parts[i];
    const kiln_reply *pair = job->done ? pair_of(job, job->part.operations, KILN_REPLY_INT) : NULL;

    if (pair != NULL && attempt->votes[i].serial == 0)
        attempt->votes[i] = (struct partition_vote){job->partition, (uint64_t)pair[0].integer,
                                                    (uint64_t)pair[1].integer};
}

/* ---- waiting ---- */

/* The reply does not matter. */
static void
parts_renew(struct attempt *attempt)
{
    struct client_job *job = &attempt->renewal;
    struct ftk_buffer votes = {0};

    if (attempt->renewing.pending > 0)
        client__exchange_turn(&attempt->renewing, false);
    if (attempt->renewing.pending > 0 || client__now_ms() < attempt->renew_ms)
        return;
    for (uint32_t i = 0; i < attempt->count; i++) {
        vote_take(attempt, i);
        if (attempt->votes[i].serial != 0)
            partition_vote_write(attempt->votes[i], &votes);
    }
    if (votes.size > 0 && !votes.failed) {
        attempt->renew_ms = client__now_ms() + RENEW_MS;
        client__job_release(job);
        *job = (struct client_job){.partition = attempt->commit->home,
                                   .deadline_ms = client__now_ms() + STALL_MS};
        name_add(&job->part, "RENEW");
        client__part_words(&job->part, (struct ftk_span[]){ftk_buffer_span(&votes)}, 1);
        client__exchange_add(&attempt->renewing, job);
        client__exchange_turn(&attempt->renewing, false);
    }
    ftk_buffer_release(&votes);
}

/* Does the job wait for its fields, or for a node that takes it? */
static bool
is_refused(const struct client_job *job)
{
    for (uint32_t i = 0; i < job->route.count; i++)
        if (!job->route.attempts[i].is_probe)
            return false;
    return job->defining || job->route.failures > 0;
}

/* Run an exchange of prepares, or of the decision.  A stalled prepare ends the attempt, but a
 * decision must go on, because it may have been made. */
static void
jobs_await(struct attempt *attempt, struct client_exchange *exchange)
{
    while (exchange->pending > 0) {
        client__exchange_turn(exchange, true);
        for (struct client_job *job = exchange->first; job != NULL; job = job->next) {
            if (job == exchange->fetch || job == exchange->define || !is_refused(job))
                continue;
            if (job->refused_ms == 0)
                job->refused_ms = client__now_ms();
            if (client__now_ms() >= job->refused_ms + STALL_MS)
                attempt->renew_ms = UINT64_MAX;
        }
        for (struct client_job *job = exchange->first;
             attempt->renew_ms == UINT64_MAX && attempt->decider == NULL && job != NULL;
             job = job->next)
            job->deadline_ms = 0;
        if (exchange->pending > 0)
            parts_renew(attempt);
        exchange->canceled |= attempt->renewing.canceled;
    }
    client__exchange_finish(exchange);
}

static bool
is_locked_out(const struct client_job *job)
{
    return client__reply_is(job->reply, "LOCKED") && !job->route.in_doubt &&
           job->original.words == 0;
}

/*
 * A job has met a lock.  Returns true after a pause, if it is to be sent again.
 *
 * A large attempt would rarely find all its partitions free at once.  So it keeps its parts, for as
 * long again as it has taken so far.  Of two such attempts that want the same partitions, only the
 * one that has the first part waits.
 */
static bool
lock_await(struct attempt *attempt)
{
    const uint64_t now_ms = client__now_ms(), spent_ms = now_ms - attempt->start_ms;

    if (attempt->patience_ms == 0)
        attempt->patience_ms =
            now_ms + (spent_ms >= COSTLY_MS || attempt->count >= COSTLY_PARTS ? spent_ms : 0);
    if (attempt->votes[0].serial == 0 || now_ms >= attempt->patience_ms ||
        attempt->renew_ms == UINT64_MAX || !client__back_off(attempt->call, attempt->waits++))
        return false;
    parts_renew(attempt);
    return true;
}

/* ---- the other partitions ---- */

/* A stall may have ended the prepare, or the definition of its fields. */
static bool
may_succeed_later(const kiln_reply *error)
{
    return client__reply_is(error, "LOCKED") ||
           (error != NULL && (error->status == KILN_TIMEOUT || error->status == KILN_IN_DOUBT));
}

/* Send the parts from `first` on that have no vote.  Returns true if some have met a lock, and the
 * others are prepared. */
static bool
parts_send(struct attempt *attempt, uint32_t first)
{
    struct client_exchange exchange = {.call = attempt->call};
    uint32_t missing = 0, locked = 0;

    for (uint32_t i = first; i < attempt->count; i++) {
        struct client_job *job = attempt->parts[i];

        if (attempt->votes[i].serial != 0)
            continue;
        if (job->done)
            client__job_rewind(job);
        client__exchange_add(&exchange, job);
    }
    jobs_await(attempt, &exchange);
    for (uint32_t i = first; i < attempt->count; i++) {
        vote_take(attempt, i);
        missing += attempt->votes[i].serial == 0;
        locked += is_locked_out(attempt->parts[i]);
    }
    FTK_ASSERT(locked <= missing);
    return locked > 0 && locked == missing;
}

/* A prepare needs no request id: one that runs twice leaves a part that the home never commits. */
static void
parts_prepare(struct attempt *attempt, uint32_t first)
{
    struct client_commit *commit = attempt->commit;

    FTK_ASSERT(commit->failed == NULL && attempt->decider == NULL);
    for (uint32_t i = first; i < attempt->count; i++) {
        struct client_job *job = attempt->parts[i];

        if (commit->claims && i < attempt->given)
            name_add(&job->part, "CLAIMS");
        name_add(&job->part, "PREPARE");
        number_add(&job->part, commit->home);
        job->part.writes = false;
    }
    while (parts_send(attempt, first) && lock_await(attempt))
        continue;
    for (uint32_t i = first; i < attempt->count; i++) {
        struct client_job *job = attempt->parts[i];

        if (attempt->votes[i].serial != 0)
            continue;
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
        if (rc == FTK_OK && i + 1 == attempt->given)
            rc = client__claims_check(claims);
        if (rc != FTK_OK) {
            reply_replace(
                job, client__reply_error("%s %s", ftk_status_name(rc), ftk_error_last()->text));
            attempt->commit->failed = job;
            return;
        }
    }
    for (uint32_t p = 0; p < claims->map->partition_count; p++)
        if (claims->changes[p].size + claims->unheld[p].size > 0 && p != attempt->commit->home)
            attempt->parts[attempt->count++] =
                client__claims_job(claims, p, attempt->call->deadline_ms);
    parts_prepare(attempt, attempt->given);
}

/* Their replies do not matter: a part that stays prepared is finished by its leader. */
static void
parts_finish(struct attempt *attempt, const char *outcome)
{
    struct client_exchange exchange = {.call = attempt->call};
    uint64_t deadline_ms = client__now_ms() + FINISH_MS;
    struct client_job *jobs;

    /* Parts commit only with the home, and are aborted only if it cannot commit them any more. */
    FTK_ASSERT(attempt->decider->done || strcmp(outcome, "ABORT") == 0);
    FTK_ASSERT(attempt->commit->failed == NULL ||
               (strcmp(outcome, "ABORT") == 0 && !attempt->decider->route.in_doubt));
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
    job->part.writes = true;
    attempt->call->id_client = attempt->id_client;
    do {
        struct client_exchange exchange = {.call = attempt->call};

        if (job->done)
            client__job_rewind(job);
        client__exchange_add(&exchange, job);
        jobs_await(attempt, &exchange);
    } while (arguments[0].size > 0 && is_locked_out(job) && lock_await(attempt));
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

    for (uint32_t i = 0; i < attempt->count; i++) {
        /* The home decides only once every other part holds its locks. */
        FTK_ASSERT(attempt->votes[i].serial != 0);
        FTK_ASSERT(attempt->votes[i].partition == attempt->parts[i]->partition);
        FTK_ASSERT(attempt->votes[i].partition != commit->home || commit->claims);
        partition_vote_write(attempt->votes[i], &votes);
    }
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

    attempt->renew_ms = UINT64_MAX; /* the parts are aborted */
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

/* A part that is too large is refused here, before any other takes a lock. */
static ftk_status
parts_list(struct attempt *attempt)
{
    const struct client_commit *commit = attempt->commit;
    const struct partition_map *map = attempt->call->map;
    const size_t capacity = (size_t)(commit->claims ? 2 : 1) * map->partition_count;
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(void *), capacity, (void **)&attempt->parts));
    FTK_TRY(FTK_NEW_ARRAY(&attempt->votes, capacity));
    FTK_ASSERT(commit->claims || commit->unheld.size == 0);
    if (commit->claims) {
        FTK_TRY(client__claims_open(&attempt->claims, map));
        FTK_TRY(client__claims_expect(&attempt->claims, commit->unheld));
        FTK_TRY(client__claims_check(&attempt->claims));
    }
    for (uint32_t p = 0; p < map->partition_count; p++) {
        if (commit->jobs[p] == NULL)
            continue;
        FTK_TRY(client__cost_check(commit->jobs[p]->part.cost + STEP_BYTES +
                                   (p == commit->home ? capacity * VOTE_BYTES : 0)));
        if (p != commit->home || commit->claims)
            part_insert(attempt, commit->jobs[p]);
    }
    attempt->given = attempt->count;
    FTK_ASSERT(attempt->count > 0 && commit->jobs[commit->home] != NULL);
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
    const uint64_t now_ms = client__now_ms();
    struct attempt attempt = {.call = call,
                              .commit = commit,
                              .start_ms = now_ms,
                              .renewing.call = call,
                              .renew_ms = now_ms + RENEW_MS};
    const struct client_call given = *call;
    ftk_status rc;

    FTK_TRY(parts_list(&attempt));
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
    /* Only an attempt that has surely not committed is repeated. */
    FTK_ASSERT(!commit->again || commit->failed != NULL);
    FTK_ASSERT(!commit->again || attempt.decider->reply == NULL ||
               (attempt.decider->reply->status != KILN_OK &&
                attempt.decider->reply->status != KILN_IN_DOUBT));
out:
    client__exchange_release(&attempt.renewing);
    client__job_release(&attempt.renewal);
    client__claims_close(&attempt.claims);
    ftk_free((void *)attempt.parts);
    ftk_free(attempt.votes);
    call->id_client = given.id_client;
    call->stale = given.stale;
    call->may_defer = given.may_defer;
    call->canceled = given.canceled;
    return rc;
}
