/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_split.c -- a batch that is divided by partition.
 *
 * A *piece* is one operation in one part.  LOAD and the deletion of a range can have several
 * pieces, whose replies are combined.  A read of all partitions has none: client_query.h runs it.
 */
#include <stdlib.h>

#include "client/client_claims.h"
#include "client/client_query.h"
#include "client/client_snapshot.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_claim.h"

enum { BACKOFF_US_MIN = 1000, BACKOFF_DOUBLINGS = 6 }; /* between attempts at a transaction */

struct piece {
    size_t operation; /* its index in the batch */
    uint32_t partition;
    uint32_t position; /* in its part */
    bool is_cause;     /* of its part's error */
};

struct split {
    struct client_divider divider; /* first */
    struct client_call *call;
    struct client_job **jobs;      /* by partition; NULL: it has no part */
    struct ftk_buffer pieces;      /* in the batch's order */
    size_t operation;              /* that is being divided */
    uint32_t home;                 /* of a transaction; otherwise PARTITION_NONE */
    struct partition_share within; /* of the partitions that a write of all concerns */
    bool writes, reads, gathers;
    bool diverts;             /* it is a transaction that writes, so its HOLDER are no pieces */
    struct ftk_buffer unheld; /* their keys */
};

static ftk_status
piece_add(struct split *split, uint32_t partition, const struct batch_operation *operation,
          const struct ftk_span *words)
{
    struct client_job **job = &split->jobs[partition];
    ftk_status rc;

    if (*job == NULL) {
        FTK_TRY(FTK_NEW(job));
        (*job)->partition = partition;
        (*job)->deadline_ms = split->call->deadline_ms;
    }
    if (client__part_add(&(*job)->part, operation, words, split->operation))
        ftk_buffer_add(&split->pieces,
                       &(struct piece){split->operation, partition,
                                       (uint32_t)(*job)->part.operations - 1, false},
                       sizeof(struct piece));
    rc = ftk_buffer_status(&split->pieces);
out:
    return rc;
}

/* A guard is no piece, so its reply is left out. */
static void
guard_add(struct split *split, uint32_t partition, const struct ftk_span *words)
{
    struct client_part *part = &split->jobs[partition]->part;
    struct ftk_span sent[CLIENT_GUARD_WORDS];
    struct client_guard guard;

    client_query_guard(&split->divider.view->schema, words, &guard);
    if (client_guard_words(&guard, sent) == 0)
        return;
    client__part_words(part, sent, CLIENT_GUARD_WORDS);
    part->operations++;
}

/* The lock of such a check would block the transaction's own claim, unless both are in one part. */
static bool
is_diverted(const struct split *split, const struct batch_operation *operation,
            const struct ftk_span *words)
{
    return split->diverts && operation->id == BATCH_OP_HOLDER && words[1].size > 0 &&
           words[2].size == PARTITION_CLAIM_KEY_BYTES;
}

static ftk_status
piece_take(struct client_divider *divider, uint32_t partition,
           const struct batch_operation *operation, const struct ftk_span *words)
{
    struct split *split = (struct split *)(void *)divider;
    ftk_status rc = FTK_OK;

    if (is_diverted(split, operation, words)) {
        ftk_buffer_add(&split->unheld, words[2].bytes, words[2].size);
        return ftk_buffer_status(&split->unheld);
    }
    split->writes |= operation->writes;
    split->reads |= !operation->writes;
    split->gathers |= partition == CLIENT_ALL && !operation->writes;
    if (partition == CLIENT_ANY)
        partition = split->home != PARTITION_NONE ? split->home
                                                  : client__spread(divider, split->call->client);
    if (partition != CLIENT_ALL) {
        FTK_TRY(piece_add(split, partition, operation, words));
        if (operation->scope == BATCH_BY_RANGE)
            guard_add(split, partition, words);
        return FTK_OK;
    }
    for (uint32_t p = 0; operation->writes && p < split->call->map->partition_count; p++)
        if (partition_share_covers(split->within, partition_map_share(split->call->map, p)))
            FTK_TRY(piece_add(split, p, operation, words));
out:
    return rc;
}

static ftk_status
parts_build(struct split *split, const struct ftk_span *words, size_t count)
{
    const struct batch_operation *operation;
    uint32_t partitions = split->call->map->partition_count;
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(void *), partitions, (void **)&split->jobs));
    for (size_t n = 0; n < count; n += 1 + operation->arity, split->operation++) {
        (void)client__operation(words + n, count - n, &operation);
        if ((rc = client__divide(&split->divider, operation, words + n)) != FTK_OK)
            return client__operation_failed(rc, split->operation, operation);
    }
    if (split->writes && split->gathers)
        return FTK_FAIL(FTK_INVALID, "CROSSPARTITION a read of all partitions cannot share a batch "
                                     "with writes");
    for (uint32_t p = 0; p < partitions; p++)
        if (split->jobs[p] != NULL)
            FTK_TRY(client__part_end(&split->jobs[p]->part));
out:
    return rc;
}

/* The parts of a batch that writes are separate transactions, each with its own state. */
static bool
is_one_state(const struct split *split)
{
    const struct client_call *call = split->call;

    if (!split->reads || !call->wants_snapshot)
        return false;
    return !split->writes || call->asks_snapshot;
}

/* One part is one snapshot by itself. */
static ftk_status
snapshot_take(struct split *split)
{
    struct client_partitions parts = {0};

    if (!is_one_state(split))
        return FTK_OK;
    for (uint32_t p = 0; p < split->call->map->partition_count; p++)
        if (split->jobs[p] != NULL || split->gathers)
            client_partitions_add(&parts, p);
    if (client_partitions_count(&parts) < 2)
        return FTK_OK;
    if (split->writes)
        return FTK_FAIL(FTK_INVALID, "CROSSPARTITION a batch that reads a snapshot of several "
                                     "partitions cannot write; use a transaction with ACROSS");
    return client__snapshot_need(split->call, &parts);
}

/* Returns true if a write may have taken effect.  Each redo has a newer map.  A part that stands
 * for a snapshot is left to the call's next round, because its halves would not be one. */
static bool /* NOLINTNEXTLINE(misc-no-recursion) */
parts_send(struct split *split)
{
    struct client_exchange exchange = {
        .call = split->call, .reply_bytes_max = split->writes ? 0 : split->call->reply_bytes_max};
    uint32_t partitions = split->call->map->partition_count;
    const bool is_snapshot = is_one_state(split);
    bool effect = false;

    for (uint32_t p = 0; p < partitions; p++)
        if (split->jobs[p] != NULL)
            client__exchange_add(&exchange, split->jobs[p]);
    client__exchange_finish(&exchange);
    for (uint32_t p = 0; p < partitions; p++) {
        struct client_job *job = split->jobs[p];

        if (job != NULL)
            client__claims_commit(split->call, job);
        if (job != NULL && !is_snapshot && client__job_is_retired(job))
            (void)client__job_redo(split->call, job);
        effect |= job != NULL && job->part.writes &&
                  (job->reply == NULL || job->reply->status == KILN_OK ||
                   job->reply->status == KILN_IN_DOUBT);
    }
    return effect;
}

/* A node's error numbers the operations of its part.  Give it the number in the whole batch. */
static void
errors_renumber(struct split *split)
{
    static const char word[] = " operation ";
    struct piece *pieces = (void *)split->pieces.bytes;
    size_t count = split->pieces.size / sizeof(*pieces);

    for (size_t i = 0; i < count; i++) {
        const kiln_reply *reply = split->jobs[pieces[i].partition]->reply;
        const char *at =
            reply != NULL && reply->status != KILN_OK ? strchr(reply->data, ' ') : NULL;

        pieces[i].is_cause = at != NULL && strncmp(at, word, strlen(word)) == 0 &&
                             strtoul(at + strlen(word), NULL, 10) == pieces[i].position + 1UL;
    }
    for (size_t i = 0; i < count; i++) {
        kiln_reply **reply = &split->jobs[pieces[i].partition]->reply, *renumbered;
        const char *text;
        size_t size;

        if (!pieces[i].is_cause)
            continue;
        text = (*reply)->data;
        size = strcspn(text, " ") + strlen(word);
        renumbered = client__reply_error("%.*s%zu%s", (int)size, text, pieces[i].operation + 1,
                                         text + size + strspn(text + size, "0123456789"));
        if (renumbered != NULL) {
            kiln_client_reply_free(*reply);
            *reply = renumbered;
        }
    }
}

/* Write the reply of the operation whose pieces begin at `first`.  Returns their end. */
static const struct piece *
pieces_combine(const struct split *split, const struct piece *first,
               const struct batch_operation *operation, struct resp_out out)
{
    const struct piece *end = (const void *)(split->pieces.bytes + split->pieces.size), *at = first;
    const kiln_reply *worst = NULL, *element = NULL;
    const kiln_reply *uncounted = NULL;
    int64_t sum = 0;

    for (; at < end && at->operation == first->operation; at++) {
        const kiln_reply *reply = split->jobs[at->partition]->reply;

        if (reply == NULL || at->position >= reply->count) {
            client__reply_worst(&worst, reply != NULL && reply->status != KILN_OK ? reply : NULL);
        } else {
            element = &reply->elements[at->position];
            sum += element->integer;
            if (element->type == KILN_REPLY_NULL)
                uncounted = element;
            client__reply_worst(&worst, element);
        }
    }
    if (worst != NULL || at == first + 1)
        client_reply_write(worst != NULL ? worst : element, out);
    else if (uncounted != NULL)
        client_reply_write(uncounted, out);
    else
        resp_integer(out, strcmp(operation->name, "DROPCOLLECTION") == 0 ? sum > 0 : sum);
    return at;
}

static ftk_status
replies_write(struct split *split, const struct ftk_span *words, size_t count, struct resp_out out)
{
    const struct piece *at = (const void *)split->pieces.bytes;
    size_t limit = split->writes ? 0 : split->call->reply_bytes_max;
    size_t left = split->pieces.size / sizeof(*at);
    const struct batch_operation *operation;

    resp_array(out, split->operation);
    for (size_t n = 0, index = 0; n < count; n += 1 + operation->arity, index++) {
        size_t size = out.buffer->size;
        const struct piece *next;
        ftk_status rc;

        (void)client__operation(words + n, count - n, &operation);
        if (left > 0 && at->operation == index) {
            next = pieces_combine(split, at, operation, out);
            left -= (size_t)(next - at);
            at = next;
        } else if (is_diverted(split, operation, words + n)) {
            resp_status(out, "OK");
        } else if ((rc = client_query_operation(split->call, words + n, 1 + operation->arity,
                                                out)) != FTK_OK) {
            out.buffer->size = size;
            client_error_write(rc, out);
        }
        if (limit != 0 && out.buffer->size > limit)
            return FTK_FAIL(FTK_TOOBIG, "the reply of a batch is limited to %zu bytes", limit);
    }
    return FTK_OK;
}

static struct split
split_of(struct client_call *call, bool lenient, uint32_t home)
{
    return (struct split){.divider = {.view = client__view(call),
                                      .pinned = PARTITION_NONE,
                                      .lenient = lenient,
                                      .piece = piece_take},
                          .call = call,
                          .within = {1, 0},
                          .home = home};
}

static void
split_release(struct split *split)
{
    for (uint32_t p = 0; split->jobs != NULL && p < split->call->map->partition_count; p++) {
        if (split->jobs[p] != NULL)
            client__job_release(split->jobs[p]);
        ftk_free(split->jobs[p]);
    }
    ftk_free((void *)split->jobs);
    ftk_buffer_release(&split->pieces);
    ftk_buffer_release(&split->unheld);
    ftk_buffer_release(&split->divider.scratch);
}

static ftk_status
reply_build(struct split *split, const struct ftk_span *words, size_t count, bool effect,
            kiln_reply **reply_out)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    FTK_TRY(replies_write(split, words, count, (struct resp_out){&bytes, true}));
    if (bytes.failed || client_reply_parse(ftk_buffer_span(&bytes), reply_out) != FTK_OK)
        rc = FTK_FAIL(effect ? FTK_IN_DOUBT : FTK_NOMEM, "out of memory for the reply");
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status /* NOLINTNEXTLINE(misc-no-recursion) */
split_run(struct split *split, const struct ftk_span *words, size_t count, kiln_reply **reply_out,
          bool *effect_out)
{
    const kiln_reply *worst = NULL;
    ftk_status rc;

    *reply_out = NULL;
    *effect_out = false;
    FTK_TRY(parts_build(split, words, count));
    FTK_TRY(snapshot_take(split));
    *effect_out = parts_send(split);
    errors_renumber(split);
    FTK_TRY(reply_build(split, words, count, *effect_out, reply_out));
    for (size_t i = 0; i < (*reply_out)->count; i++)
        client__reply_worst(&worst, &(*reply_out)->elements[i]);
    if (worst != NULL)
        rc = client_reply_status(worst);
out:
    split_release(split);
    return rc;
}

ftk_status
client__split(struct client_call *call, const struct ftk_span *words, size_t count, bool lenient,
              kiln_reply **reply_out, bool *effect_out)
{
    struct split split = split_of(call, lenient, PARTITION_NONE);

    return split_run(&split, words, count, reply_out, effect_out);
}

/* ---- a part whose partition was split ---- */

static void
words_read(const struct client_part *part, struct ftk_span *words_out)
{
    const uint8_t *at = part->bytes.bytes + CLIENT_HEAD_BYTES;

    for (size_t i = 0; i < part->words; i++) {
        char *end;
        size_t size = strtoull((const char *)at + 1, &end, 10);

        words_out[i] = (struct ftk_span){(const uint8_t *)end + 2, size};
        at = words_out[i].bytes + size + 2;
    }
    FTK_ASSERT(at == part->bytes.bytes + part->bytes.size);
}

ftk_status /* NOLINTNEXTLINE(misc-no-recursion) */
client__job_redo(const struct client_call *call, struct client_job *job)
{
    const struct client_part *part = job->original.words > 0 ? &job->original : &job->part;
    struct client_call fresh = {.client = call->client,
                                .deadline_ms = job->deadline_ms,
                                .stale = call->stale,
                                .node = call->node,
                                .canceled = call->canceled};
    struct ftk_span *words = NULL;
    kiln_reply *reply = NULL;
    struct split split;
    bool effect;
    ftk_status rc;

    FTK_ASSERT(client__job_is_retired(job));
    FTK_TRY(FTK_NEW_ARRAY(&words, part->words));
    FTK_TRY(client__map_take(&fresh, UINT64_MAX));
    if (client__view(&fresh)->serial != client__view(call)->serial)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "database %s was dropped", call->client->database));
    words_read(part, words);
    split = split_of(&fresh, true, PARTITION_NONE);
    split.within = partition_map_share(call->map, job->partition);
    rc = split_run(&split, words, part->words, &reply, &effect);
out:
    kiln_client_reply_free(job->reply);
    job->reply =
        reply != NULL
            ? reply
            : client__reply_error("%s %s", rc == FTK_IN_DOUBT ? "UNKNOWN" : ftk_status_name(rc),
                                  ftk_error_last()->text);
    job->met_split = false;
    client__map_release(&fresh);
    ftk_free(words);
    return rc;
}

/* ---- a transaction across partitions ---- */

static bool
has_write(const struct ftk_span *words, size_t count)
{
    const struct batch_operation *operation;

    for (size_t n = 0; n < count; n += 1 + operation->arity)
        if ((operation = batch_operation_find(words[n]))->writes)
            return true;
    return false;
}

static ftk_status
across_try(struct split *split, const struct ftk_span *words, size_t count, kiln_reply **reply_out,
           bool *claims_inout, bool *again_out)
{
    struct client_commit commit = {.home = split->home, .claims = *claims_inout};
    const kiln_reply *error = NULL;
    ftk_status rc;

    split->diverts = true;
    FTK_TRY(parts_build(split, words, count));
    commit.unheld = ftk_buffer_span(&split->unheld);
    commit.claims |= commit.unheld.size > 0;
    commit.jobs = split->jobs;
    FTK_TRY(client__commit(split->call, &commit));
    if (commit.failed == NULL)
        return reply_build(split, words, count, true, reply_out);
    errors_renumber(split);
    client__reply_worst(&error, commit.failed->reply);
    rc = client_reply_status(error);
out:
    *claims_inout = commit.claims;
    *again_out = commit.again;
    return rc;
}

bool
client__back_off(struct client_call *call, unsigned attempts)
{
    kiln_client *client = call->client;
    uint64_t us = (uint64_t)BACKOFF_US_MIN
                  << (attempts < BACKOFF_DOUBLINGS ? attempts : BACKOFF_DOUBLINGS);

    ftk_mutex_lock(&client->mutex);
    us = ftk_random_below(&client->random, us);
    ftk_mutex_unlock(&client->mutex);
    if (client__now_ms() + us / 1000 >= call->deadline_ms || client->interrupted ||
        client_call_is_canceled(call))
        return false;
    ftk_clock_sleep_ns(us * 1000);
    return true;
}

/* A transaction that only reads needs no locks.  It is a split batch on a snapshot. */
static ftk_status
across_read(struct split *split, const struct ftk_span *words, size_t count, kiln_reply **reply_out)
{
    struct client_call *call = split->call;
    const bool wanted = call->wants_snapshot;
    ftk_status rc;

    call->wants_snapshot = true;
    rc = split_run(split, words, count, reply_out, &(bool){false});
    call->wants_snapshot = wanted;
    if (rc != FTK_OK) {
        kiln_client_reply_free(*reply_out);
        *reply_out = NULL;
    }
    return rc;
}

ftk_status
client__across(struct client_call *call, const struct ftk_span *words, size_t count, bool lenient,
               uint32_t home, kiln_reply **reply_out)
{
    struct ftk_error cause;
    bool claims = false;

    for (unsigned attempts = 0;; attempts++) {
        struct split split = split_of(call, lenient, home);
        bool again = false;

        if (!has_write(words, count))
            return across_read(&split, words, count, reply_out);
        ftk_status rc = across_try(&split, words, count, reply_out, &claims, &again);

        split_release(&split);
        if (!again)
            return rc;
        ftk_error_copy(&cause, rc);
        if (!client__back_off(call, attempts))
            return FTK_FAIL(FTK_TIMEOUT, "the transaction did not commit in time: %.200s",
                            cause.text);
    }
}
