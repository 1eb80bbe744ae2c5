/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_set_seal.c -- see kiln_set_seal.h. */
#include "utils/cluster/kiln_set_seal.h"

#include <string.h>

#include "ftk/clock.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_partition_jobs.h"

enum {
    REPLY_MS = 10000, /* a node may have to run scrypt */
    PAUSE_NS = 50 * 1000 * 1000,
};

/* The first part of `keyed` gives the data key.  `input` is the schema, plain or encrypted. */
static ftk_status
request_write(const struct utils_set *set, const struct utils_set *keyed,
              const struct ftk_buffer *input, struct ftk_buffer *request)
{
    uint8_t head[KILN_BACKUP_MANIFEST_BYTES], digest[SET_DIGEST_BYTES];
    ftk_status rc;

    FTK_ASSERT(set->sealed);
    FTK_TRY(utils_set_head(keyed, 0, head));
    FTK_TRY(utils_set_fields_digest(set, digest));
    ftk_buffer_add(request, head, sizeof(head));
    ftk_buffer_add(request, digest, sizeof(digest));
    ftk_buffer_add(request, input->bytes, input->size);
    rc = ftk_buffer_status(request);
out:
    return rc;
}

/* ---- by a node ---- */

/* Ask the node at `first`, unless it is NULL, and then each member.  *may_retry_out says that some
 * member may accept later. */
static ftk_status
members_ask_once(struct client_channel *channel, const char *first, struct client_words words,
                 bool *may_retry_out)
{
    struct client_tour tour = {.channel = channel};
    struct ftk_error cause = {0};

    *may_retry_out = false;
    if (first != NULL)
        snprintf(tour.address, sizeof(tour.address), "%s", first);
    else
        (void)client_tour_next(&tour);
    do {
        ftk_status rc = client_node_ask(channel, tour.address, words, KILN_REPLY_BYTES);

        if (!client_channel_may_retry(channel))
            return rc;
        ftk_error_copy(&cause, rc);
    } while (client_tour_next(&tour));
    *may_retry_out = true;
    ftk_error_set(&cause);
    return cause.status;
}

/* Append the reply to `result`. */
static ftk_status
members_ask(const struct utils_call *call, struct client_channel *channel, const char *first,
            struct client_words words, struct ftk_buffer *result)
{
    const uint64_t begun_ns = ftk_clock_ns(), reply_ms = channel->reply_ms;
    bool may_retry;
    ftk_status rc;

    channel->reply_ms = REPLY_MS;
    while ((rc = members_ask_once(channel, first, words, &may_retry)) != FTK_OK && may_retry &&
           (ftk_clock_ns() - begun_ns) / 1000000 < utils_jobs_patience_ms(call)) {
        FTK_TRY(utils_interrupt_status());
        ftk_clock_sleep_ns(PAUSE_NS);
    }
    FTK_TRY(rc);
    ftk_buffer_add(result, channel->reply->data, channel->reply->size);
    rc = ftk_buffer_status(result);
out:
    channel->reply_ms = reply_ms;
    return rc;
}

ftk_status
utils_set_seal(const struct utils_call *call, struct utils_remote *remote, const char *address,
               struct utils_set *set)
{
    const char *const *texts = CLIENT_TEXTS("KILN.BACKUP", "SEAL", set->database);
    struct ftk_buffer request = {0};
    ftk_status rc;

    FTK_ASSERT(set->message.size == 0);
    FTK_TRY(request_write(set, set, &set->schema, &request));
    rc = members_ask(call, &remote->channel, address,
                     (struct client_words){texts, ftk_buffer_span(&request)}, &set->message);
out:
    ftk_buffer_release(&request);
    return rc;
}

static ftk_status
first_part_read(const struct utils_set *set, kiln_backup_info *info_out)
{
    uint8_t head[KILN_BACKUP_MANIFEST_BYTES];
    ftk_status rc = utils_set_head(set, 0, head);

    *info_out = (kiln_backup_info){.size = sizeof(*info_out)};
    return rc != FTK_OK ? rc : (ftk_status)kiln_backup_info_decode(head, sizeof(head), info_out);
}

void
utils_set_unsealed_warn(const struct utils_call *call, const struct utils_set *set)
{
    kiln_backup_info info;

    if (first_part_read(set, &info) == FTK_OK && (info.flags & KILN_BACKUP_ENCRYPTED) != 0)
        utils_complain(call,
                       "warning: %s has the plain manifest of an earlier release, so a change to "
                       "its schema or its list of partitions cannot be detected",
                       set->path);
}

ftk_status
utils_set_unseal_by_node(const struct utils_call *call, struct utils_remote *remote,
                         struct utils_set *set)
{
    const char *const *texts =
        CLIENT_TEXTS("KILN.RESTORE", "UNSEAL", remote->name.database, set->database);
    struct ftk_buffer request = {0};
    struct utils_view leader;
    const char *first;
    ftk_status rc;

    if (!set->sealed) {
        utils_set_unsealed_warn(call, set);
        return FTK_OK;
    }
    FTK_ASSERT(set->schema.size == 0);
    rc = utils_leader_view(remote, &leader);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    first = rc == FTK_OK ? leader.address : NULL;
    FTK_TRY(request_write(set, set, &set->message, &request));
    rc = members_ask(call, &remote->channel, first,
                     (struct client_words){texts, ftk_buffer_span(&request)}, &set->schema);
out:
    ftk_buffer_release(&request);
    return rc;
}

/* ---- with a secret ---- */

/* All backups of one copy have one data key, but its secret may have changed between them. */
ftk_status
utils_chain_unseal(const struct utils_call *call, struct utils_chain *chain, size_t index,
                   const kiln_secret *secret)
{
    struct utils_set *set = &chain->sets[index];
    struct ftk_buffer request = {0};
    kiln_backup_info own, other;
    ftk_status rc;

    if (!set->sealed) {
        utils_set_unsealed_warn(call, set);
        return FTK_OK;
    }
    FTK_ASSERT(set->schema.size == 0);
    FTK_TRY(first_part_read(set, &own));
    for (size_t i = 0; i < chain->count && (i == 0 || rc == FTK_BAD_SECRET); i++) {
        const struct utils_set *keyed = &chain->sets[(index + i) % chain->count];

        FTK_TRY(first_part_read(keyed, &other));
        if (memcmp(other.identity, own.identity, sizeof(own.identity)) != 0)
            keyed = set;
        ftk_buffer_clear(&request);
        FTK_TRY(request_write(set, keyed, &set->message, &request));
        rc = set_unseal(secret, set->database, ftk_buffer_span(&request), &set->schema);
    }
out:
    ftk_buffer_release(&request);
    return rc;
}
