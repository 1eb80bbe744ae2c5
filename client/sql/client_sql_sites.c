/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_sites.c -- a transaction's LOCK and UNLOCK, and its leases. */
#include "client/sql/client_sql_locks.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum { HEAD_BYTES = 16, PLACE_BYTES = 8 };
enum {
    RENEW_NS = 1000000000, /* a fifth of a lease */
    MESSAGE_MS = 1000,     /* for a renewal or a release, whose loss only delays */
};

/* ---- the list ---- */

static struct lock_site *
sites_of(const struct ftk_buffer *sites, size_t *count_out)
{
    *count_out = sites->size / sizeof(struct lock_site);
    return (struct lock_site *)(void *)sites->bytes;
}

static ftk_status
lost(struct client_locks *locks)
{
    return client_locks_fail(
        locks,
        FTK_FAIL(FTK_CONFLICT,
                 "the transaction has lost its locks, because it was silent or "
                 "canceled, or a partition has another leader; roll back and repeat it"),
        true);
}

/* An owner has bit 61, so it differs from the number of any other kind of transaction. */
static void
head_write(struct client_workspace *workspace, uint8_t head[HEAD_BYTES])
{
    struct client_locks *locks = workspace->kept.locks;
    kiln_client *client = workspace->reading.call->client;

    if (locks->owner == 0) {
        ftk_mutex_lock(&client->mutex);
        const uint64_t owner = ftk_random_next(&client->random) >> 3 | UINT64_C(1) << 61;

        ftk_mutex_unlock(&client->mutex);
        ftk_mutex_lock(&locks->mutex);
        locks->owner = owner;
        locks->client = client;
        ftk_mutex_unlock(&locks->mutex);
    }
    ftk_put_le64(head, locks->owner);
    ftk_put_le64(head + 8, locks->label);
}

static void renewals_run(void *context);

/* Note a partition's token.  `granted` is a lock that it has just granted, or NULL. */
static ftk_status
site_note(struct client_locks *locks, uint32_t partition, uint64_t token,
          const struct lock_wanted *granted)
{
    size_t count, at = 0;
    struct lock_site *sites = sites_of(&locks->sites, &count), site = {.partition = partition};
    ftk_status rc;

    while (at < count && sites[at].partition != partition)
        at++;
    if (at < count && sites[at].is_promised && sites[at].token != token)
        return lost(locks);
    if (at < count && sites[at].token == token)
        site = sites[at];
    site.token = token;
    site.is_promised |= granted != NULL && granted->is_promised;
    site.joins_commit |= granted != NULL && (!granted->is_claim || granted->is_promised);
    ftk_mutex_lock(&locks->mutex);
    if (at < count)
        sites[at] = site;
    else if (token != 0)
        ftk_buffer_add(&locks->sites, &site, sizeof(site));
    ftk_mutex_unlock(&locks->mutex);
    FTK_TRY(ftk_buffer_status(&locks->sites));
    if (locks->renews && !locks->thread.running)
        rc = ftk_thread_start(&locks->thread, "kiln-locks", renewals_run, locks);
out:
    return rc;
}

bool
client_sites_refuse(ftk_status status)
{
    return status == FTK_INVALID || status == FTK_READONLY;
}

uint32_t
client_site_of(const struct client_workspace *workspace, const struct lock_wanted *wanted)
{
    if (wanted->key.is_value)
        return wanted->partition;
    return partition_map_of_id(workspace->reading.call->map, wanted->key.item);
}

/* ---- asking ---- */

static ftk_status
reply_read(const kiln_reply *reply, struct batch_lock_reply *reply_out)
{
    return batch_lock_reply_read(client_reply_span(reply), reply_out) ? FTK_OK
                                                                      : client_answer_malformed();
}

size_t
client_ride_words(struct client_workspace *workspace, struct lock_ride *ride, bool with_missing,
                  struct ftk_span words[LOCK_WORDS])
{
    const bool has_found = ride->found.key.container != 0;
    const bool has_missing = ride->missing.key.container != 0;
    const size_t count = (size_t)has_found + (has_missing && with_missing);
    uint8_t head[HEAD_BYTES];

    if (count == 0)
        return 0;
    if (ride->bytes.size == 0) {
        head_write(workspace, head);
        ftk_buffer_add(&ride->bytes, head, sizeof(head));
        if (has_found)
            batch_lock_request_write(
                BATCH_LOCK_FOUND,
                &(struct row_request){ride->found.key, ride->found.mode, ROW_LOCKS_WEAK_MS},
                &ride->bytes);
        if (has_missing)
            batch_lock_request_write(
                BATCH_LOCK_MISSING,
                &(struct row_request){ride->missing.key, ride->missing.mode, ROW_LOCKS_WEAK_MS},
                &ride->bytes);
    }
    if (ride->bytes.failed)
        return 0;
    words[0] = client__text("LOCK");
    words[1] = (struct ftk_span){ride->bytes.bytes, HEAD_BYTES};
    words[2] = (struct ftk_span){ride->bytes.bytes + HEAD_BYTES, count * BATCH_LOCK_REQUEST_BYTES};
    return LOCK_WORDS;
}

ftk_status
client_ride_take(struct client_workspace *workspace, const struct lock_ride *ride,
                 uint32_t partition, const kiln_reply *reply)
{
    struct client_locks *locks = workspace->kept.locks;
    struct batch_lock_reply taken;
    ftk_status rc = reply_read(reply, &taken);

    if (rc != FTK_OK || taken.key.container == 0)
        return rc;
    struct lock_wanted wanted = taken.key.is_value ? ride->missing : ride->found;
    const bool is_granted = taken.answer.outcome == ROW_GRANTED;

    wanted.key = taken.key;
    wanted.partition = partition;
    wanted.is_changed = wanted.key.is_value;
    if (is_granted)
        client_locks_granted(locks, &wanted);
    else
        client_locks_want(locks, wanted);
    return site_note(locks, partition, taken.token, is_granted ? &wanted : NULL);
}

static ftk_status
grants_take(struct client_locks *locks, uint32_t partition, const struct batch_lock_reply *reply,
            struct lock_wanted *wanted, size_t count)
{
    const size_t granted = reply->digests.size / sizeof(uint64_t);
    ftk_status rc;

    if (granted > count || (granted == count) != (reply->answer.outcome == ROW_GRANTED))
        return client_answer_malformed();
    FTK_TRY(site_note(locks, partition, reply->token, NULL));
    for (size_t i = 0; i < granted; i++) {
        if (!wanted[i].key.is_value)
            wanted[i].is_changed = ftk_get_le64(reply->digests.bytes + 8 * i) != wanted[i].digest;
        FTK_TRY(site_note(locks, partition, reply->token, &wanted[i]));
    }
out:
    return rc;
}

ftk_status
client_site_ask(struct client_workspace *workspace, struct lock_wanted *wanted,
                const struct row_request *requests, size_t count, size_t *granted_out,
                struct row_answer *answer_out)
{
    struct client_request request = {CLIENT_TXN, client_site_of(workspace, wanted),
                                     .count = LOCK_WORDS};
    struct ftk_buffer bytes = {0};
    struct batch_lock_reply reply;
    uint8_t head[HEAD_BYTES];
    ftk_status rc;

    head_write(workspace, head);
    for (size_t i = 0; i < count; i++)
        batch_lock_request_write(wanted[i].key.is_value ? BATCH_LOCK_VALUE : BATCH_LOCK_ROW,
                                 &requests[i], &bytes);
    const struct ftk_span words[] = {
        client__text("LOCK"), {head, sizeof(head)}, ftk_buffer_span(&bytes)};

    request.arguments = words;
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = client_send(workspace->reading.call, &request, 1);
    *answer_out = (struct row_answer){.outcome = ROW_GRANTED};
    if (client_workspace_follow(workspace, 1, &rc)) {
        answer_out->outcome = ROW_WAITS; /* the next request goes to a successor */
        goto out;
    }
    if (client_sites_refuse(rc)) { /* the commit still checks the reads */
        *granted_out = count;
        rc = FTK_OK;
        goto out;
    }
    FTK_TRY(rc != FTK_OK ? client_error_unnumber(rc, "operation ") : rc);
    FTK_TRY(request.reply->count == 1 ? reply_read(request.reply->elements, &reply)
                                      : client_answer_malformed());
    FTK_TRY(grants_take(workspace->kept.locks, request.partition, &reply, wanted, count));
    *granted_out = reply.digests.size / sizeof(uint64_t);
    *answer_out = reply.answer;
out:
    kiln_client_reply_free(request.reply);
    ftk_buffer_release(&bytes);
    return rc;
}

/* ---- messages to all sites ---- */

/* A LOCK without requests, or an UNLOCK. */
struct round {
    uint64_t owner, label;
    const struct ftk_buffer *sites;
    bool releases;

    bool has_lost;    /* a promised site has answered without the token */
    bool has_silence; /* a promised site has not answered */
};

struct message {
    uint8_t head[HEAD_BYTES];
    struct ftk_span words[LOCK_WORDS];
};

static void
answer_judge(struct round *round, const struct lock_site *site,
             const struct client_request *request)
{
    const kiln_reply *reply = request->reply;
    struct batch_lock_reply renewed;

    if (!site->is_promised)
        return;
    if (reply != NULL && reply->status == KILN_OK && reply->count == 1)
        round->has_lost |= !round->releases && (reply_read(reply->elements, &renewed) != FTK_OK ||
                                                renewed.token != site->token);
    else if (request->retired || (reply != NULL && reply->status == KILN_CONFLICT))
        round->has_lost = true;
    else
        round->has_silence = true;
}

static void
round_send(struct client_call *call, struct round *round)
{
    size_t count;
    const struct lock_site *sites = sites_of(round->sites, &count);
    struct client_request *requests = NULL;
    struct message *messages = NULL;
    ftk_status rc;

    FTK_TRY(client__map_take(call, UINT64_MAX));
    FTK_TRY(FTK_NEW_ARRAY(&requests, count));
    FTK_TRY(FTK_NEW_ARRAY(&messages, count));
    for (size_t i = 0; i < count; i++) {
        const uint64_t proof = sites[i].is_promised ? sites[i].token : 0;
        struct message *message = &messages[i];

        if (sites[i].partition >= call->map->partition_count) /* the database was replaced */
            FTK_TRY(FTK_CONFLICT);
        ftk_put_le64(message->head, round->owner);
        ftk_put_le64(message->head + 8, round->releases ? proof : round->label);
        message->words[0] = client__text(round->releases ? "UNLOCK" : "LOCK");
        message->words[1] = (struct ftk_span){message->head, HEAD_BYTES};
        message->words[2] = client__text("");
        requests[i] = (struct client_request){CLIENT_TXN, sites[i].partition,
                                              .arguments = message->words, .count = LOCK_WORDS};
    }
    (void)client_send(call, requests, count);
    for (size_t i = 0; i < count; i++) {
        answer_judge(round, &sites[i], &requests[i]);
        kiln_client_reply_free(requests[i].reply);
    }
out:
    round->has_silence |= rc != FTK_OK;
    client__map_release(call);
    ftk_free(requests);
    ftk_free(messages);
}

/* A transaction's first renewal is due at the second tick that sees it. */
static void
renewals_run(void *context)
{
    struct client_locks *locks = context;
    uint64_t seen = 0;

    ftk_mutex_lock(&locks->mutex);
    while (!locks->is_closing) {
        struct ftk_buffer sites = {0};
        struct round round = {locks->owner, locks->label, .sites = &sites};
        struct client_call call = {.client = locks->client,
                                   .deadline_ms = client__now_ms() + MESSAGE_MS,
                                   .canceled = &locks->is_closing};

        if (round.owner == seen)
            ftk_buffer_add(&sites, locks->sites.bytes, locks->sites.size);
        seen = round.owner;
        const uint64_t tick_ns = ftk_clock_ns() + RENEW_NS;

        ftk_mutex_unlock(&locks->mutex);
        if (sites.size > 0)
            round_send(&call, &round);
        ftk_buffer_release(&sites);
        ftk_mutex_lock(&locks->mutex);
        if (!locks->is_closing)
            (void)ftk_cond_wait_until(&locks->closing, &locks->mutex, tick_ns);
    }
    ftk_mutex_unlock(&locks->mutex);
}

/* A proof has the time of the program's call.  Any other message gets MESSAGE_MS, even past it. */
static ftk_status
sites_send(struct client_workspace *workspace, bool releases, bool proves)
{
    struct client_locks *locks = workspace->kept.locks;
    struct round round = {locks->owner, locks->label, &locks->sites, .releases = releases};
    struct client_call call = {.client = locks->client,
                               .deadline_ms = client__now_ms() + MESSAGE_MS};

    if (locks->sites.size == 0)
        return FTK_OK;
    if (proves && locks->txn.has_promised)
        call.deadline_ms = workspace->reading.call->deadline_ms;
    round_send(&call, &round);
    if (releases && !proves)
        return FTK_OK;
    return round.has_lost || (proves && round.has_silence) ? lost(locks) : FTK_OK;
}

ftk_status
client_sites_renew(struct client_workspace *workspace, bool proves)
{
    return sites_send(workspace, false, proves);
}

ftk_status
client_sites_release(struct client_workspace *workspace, bool proves)
{
    struct client_locks *locks = workspace->kept.locks;
    const ftk_status rc = sites_send(workspace, true, proves);

    ftk_mutex_lock(&locks->mutex);
    ftk_buffer_release(&locks->sites);
    ftk_mutex_unlock(&locks->mutex);
    return rc;
}

/* ---- the commit ---- */

void
client_sites_commit_add(const struct client_workspace *workspace, struct words *batch)
{
    const struct client_locks *locks = workspace->kept.locks;
    size_t count;
    const struct lock_site *sites = sites_of(&locks->sites, &count);
    uint8_t head[HEAD_BYTES], place[PLACE_BYTES];

    for (const struct lock_site *site = sites; site < sites + count; site++) {
        if (!site->joins_commit)
            continue;
        ftk_put_le64(head, locks->owner);
        ftk_put_le64(head + 8, site->is_promised ? site->token : 0);
        ftk_put_le32(place, site->partition);
        ftk_put_le32(place + 4, workspace->reading.call->map->partition_count);
        client_words_texts(batch, "UNLOCK", NULL);
        client_words_add(batch, (struct ftk_span){head, sizeof(head)});
        client_words_add(batch, (struct ftk_span){place, sizeof(place)});
    }
}

void
client_sites_committed(struct client_locks *locks)
{
    size_t count, kept = 0;
    struct lock_site *sites = sites_of(&locks->sites, &count);

    ftk_mutex_lock(&locks->mutex);
    for (size_t i = 0; i < count; i++) {
        FTK_ASSERT(sites[i].joins_commit || !sites[i].is_promised);
        if (!sites[i].joins_commit && sites[i].token != 0)
            sites[kept++] = sites[i];
    }
    locks->sites.size = kept * sizeof(*sites);
    ftk_mutex_unlock(&locks->mutex);
}
