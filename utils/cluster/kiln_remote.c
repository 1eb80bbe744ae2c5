/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote.c -- see kiln_remote.h. */
#include "utils/cluster/kiln_remote.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "protocol/resp/resp_code.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_command.h"

enum { EXPLAIN_MS = 500 }; /* after --timeout, to ask the nodes for the cause */

/* ---- the client ---- */

/* The addresses end at `end`.  Commands about the cluster use no database, so any name will do. */
static ftk_status
client_create(const char *addresses, const char *end, const struct net_credentials *credentials,
              uint32_t timeout_ms, struct utils_remote *remote)
{
    kiln_client_options options = KILN_CLIENT_OPTIONS_INIT;
    struct ftk_buffer url = {0};
    char address[UTILS_ADDRESS_MAX];
    ftk_status rc;

    options.timeout_ms = timeout_ms;
    options.connections_max = 3 * UTILS_MEMBERS_MAX / 2; /* a snapshot connects to every node */
    ftk_buffer_printf(&url, UTILS_SCHEME "%.*s/%s%c", (int)(end - addresses), addresses,
                      remote->name.database[0] != 0 ? remote->name.database : "cluster", 0);
    FTK_TRY(ftk_buffer_status(&url));
    FTK_TRY(client_open((const char *)url.bytes, &options, credentials, &remote->channel.client));
    while (client_member(remote->channel.client, remote->seed_count, address))
        remote->seed_count++;
out:
    ftk_buffer_release(&url);
    return rc;
}

/* A malformed address is a usage error, and a bad password file or certificate is not. */
static int
remote_open(const struct utils_call *call, const char *addresses, const char *end,
            struct utils_remote *remote)
{
    const struct net_client_options options = {.tls = {call->values[UTILS_TLS_CA],
                                                       call->values[UTILS_TLS_CERT],
                                                       call->values[UTILS_TLS_KEY]},
                                               .user = call->values[UTILS_USER],
                                               .password_file = call->values[UTILS_PASSWORD_FILE],
                                               .login = utils_login_of(addresses)};
    struct net_credentials credentials;
    int result = UTILS_OK;

    for (const char *at = addresses; at <= end; at += strcspn(at, ",") + 1) {
        char address[UTILS_ADDRESS_MAX + 1], host[UTILS_ADDRESS_MAX];

        snprintf(address, sizeof(address), "%.*s", (int)(end - at), at);
        address[strcspn(address, ",")] = 0;
        if (net_address_split(address, host, &(int){0}) != FTK_OK) {
            utils_complain(call, "%s", ftk_error_last()->text);
            return UTILS_USAGE;
        }
    }
    if (net_credentials_load(&options, &credentials) != FTK_OK ||
        client_create(addresses, end, &credentials, (uint32_t)call->timeout_ms, remote) != FTK_OK)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    net_credentials_release(&credentials);
    return result;
}

int
utils_remote_open(const struct utils_call *call, const char *addresses, uint64_t wait_ms,
                  struct utils_remote *remote)
{
    *remote = (struct utils_remote){.channel.wait_ms = wait_ms};
    return remote_open(call, addresses, strchr(addresses, 0), remote);
}

int
utils_remote_open_url(const struct utils_call *call, const char *url, uint64_t wait_ms,
                      struct utils_remote *remote)
{
    const char *addresses = url + strlen(UTILS_SCHEME), *end = strchrnul(addresses, '/');
    const char *name = end + (*end == '/');

    FTK_ASSERT(utils_is_url(url));
    *remote = (struct utils_remote){.channel.wait_ms = wait_ms, .name.partition = PARTITION_NONE};
    if (*name == 0 || partition_name_parse((struct ftk_span){(const uint8_t *)name, strlen(name)},
                                           &remote->name) == FTK_OK)
        return remote_open(call, addresses, end, remote);
    utils_complain(call, "%s: %s", url, ftk_error_last()->text);
    return UTILS_USAGE;
}

ftk_status
utils_remote_open_plain(const char *address, uint64_t wait_ms, struct utils_remote *remote)
{
    static const struct net_credentials none;

    *remote = (struct utils_remote){.channel.wait_ms = wait_ms};
    return client_create(address, strchr(address, 0), &none, 0, remote);
}

void
utils_remote_bound(const struct utils_call *call, struct utils_remote *remote)
{
    if (utils_given(call, UTILS_TIMEOUT))
        remote->channel.deadline_ms = ftk_clock_ns() / 1000000 + call->timeout_ms + EXPLAIN_MS;
}

void
utils_remote_close(struct utils_remote *remote)
{
    client_channel_close(&remote->channel);
    kiln_client_close(remote->channel.client);
    remote->channel.client = NULL;
}

const char *
utils_word(char text[24], uint64_t number)
{
    snprintf(text, 24, "%" PRIu64, number);
    return text;
}

bool
utils_reply_is(const kiln_reply *reply, const char *code)
{
    return reply != NULL && reply->type == KILN_REPLY_ERROR &&
           resp_code_is(client_reply_span(reply), code);
}

const char *
utils_reply_message(const kiln_reply *error)
{
    const char *space = strchr(error->data, ' ');

    return space != NULL ? space + 1 : error->data;
}

char *
utils_reply_text(kiln_reply *reply)
{
    return (char *)(uintptr_t)reply->data; /* NOLINT(performance-no-int-to-ptr) */
}

/* ---- what a node tells ---------------------------------------------------------------------- */

#define NUMBER UTILS_FIELD_NUMBER
#define TEXT UTILS_FIELD_TEXT

static const struct utils_field view_fields[] = {
    TEXT(utils_view, uuid),          TEXT(utils_view, cluster),
    TEXT(utils_view, version),       TEXT(utils_view, role),
    TEXT(utils_view, peer_address),  TEXT(utils_view, client_address),
    NUMBER(utils_view, id),          NUMBER(utils_view, encrypted),
    NUMBER(utils_view, leader),      NUMBER(utils_view, term),
    NUMBER(utils_view, first),       NUMBER(utils_view, last),
    NUMBER(utils_view, durable),     NUMBER(utils_view, commit),
    NUMBER(utils_view, applied),     NUMBER(utils_view, keys),
    NUMBER(utils_view, stale_ms),    NUMBER(utils_view, fetching),
    NUMBER(utils_view, stalled),     NUMBER(utils_view, changing),
    NUMBER(utils_view, lacks_bytes), NUMBER(utils_view, behind),
    TEXT(utils_view, behind_list),   TEXT(utils_view, unled),
    TEXT(utils_view, yielding),      {NULL, 0, 0},
};

static const struct utils_field member_fields[] = {
    TEXT(utils_member, uuid),
    TEXT(utils_member, peer),
    TEXT(utils_member, client),
    NUMBER(utils_member, id),
    NUMBER(utils_member, voter),
    NUMBER(utils_member, leaving),
    NUMBER(utils_member, replaces),
    NUMBER(utils_member, connected),
    NUMBER(utils_member, match),
    NUMBER(utils_member, read_replica),
    NUMBER(utils_member, standby),
    NUMBER(utils_member, pending),
    NUMBER(utils_member, outrun),
    NUMBER(utils_member, copies),
    NUMBER(utils_member, embedded),
    TEXT(utils_member, lagging),
    {NULL, 0, 0},
};

void
utils_fields_take(char *text, char sign, const struct utils_field *fields, void *target)
{
    char *rest, *word;

    for (word = strtok_r(text, " \r\n", &rest); word; word = strtok_r(NULL, " \r\n", &rest)) {
        char *value = strchr(word, sign);
        const struct utils_field *field = fields;
        uint64_t number;

        if (value == NULL)
            continue;
        *value++ = 0;
        while (field->name != NULL && strcmp(field->name, word) != 0)
            field++;
        number = strtoull(value, NULL, 10);
        if (field->text_bytes > 0)
            snprintf((char *)target + field->offset, field->text_bytes, "%s", value);
        else if (field->name != NULL)
            memcpy((char *)target + field->offset, &number, sizeof(number));
    }
}

ftk_status
utils_view_ask(const struct utils_remote *remote, const char *address, bool newcomer,
               struct utils_view *view)
{
    struct client_channel channel = utils_channel(remote);
    char *rest, *line;
    ftk_status rc;

    channel.newcomer = newcomer;
    channel.silence_ms = remote->channel.silence_ms;
    memset(view, 0, offsetof(struct utils_view, members));
    snprintf(view->address, sizeof(view->address), "%s", address);
    FTK_TRY(client_node_ask(&channel, address, CLIENT_WORDS("KILN.NODE"), KILN_REPLY_BYTES));
    utils_fields_take(utils_reply_text(channel.reply), ':', view_fields, view);
    if (view->id == 0)
        goto out;
    FTK_TRY(client_node_ask(&channel, address, CLIENT_WORDS("KILN.CLUSTER", "STATUS"),
                            KILN_REPLY_BYTES));
    for (line = strtok_r(utils_reply_text(channel.reply), "\n", &rest); line != NULL;
         line = strtok_r(NULL, "\n", &rest)) {
        if (strncmp(line, "node ", 5) == 0) {
            utils_fields_take(line, '=', view_fields, view);
        } else if (strncmp(line, "member ", 7) == 0 && view->count < UTILS_MEMBERS_MAX) {
            view->members[view->count] = (struct utils_member){0};
            utils_fields_take(line, '=', member_fields, &view->members[view->count++]);
        }
    }
out:
    client_channel_close(&channel);
    return rc;
}

bool
utils_view_leads(const struct utils_view *view)
{
    return strcmp(view->role, "leader") == 0;
}

const struct utils_member *
utils_view_member(const struct utils_view *view, uint64_t id)
{
    for (size_t i = 0; i < view->count; i++) {
        if (view->members[i].id == id)
            return &view->members[i];
    }
    return NULL;
}

bool
utils_view_follows_embedded(const struct utils_view *view)
{
    const struct utils_member *leader = utils_view_member(view, view->leader);

    return leader != NULL && leader->embedded;
}

ftk_status
utils_map_ask(struct utils_remote *remote, const char *address, struct partition_map *map_inout)
{
    struct partition_map map;
    ftk_status rc;

    FTK_TRY(client_node_ask(&remote->channel, address,
                            CLIENT_WORDS("KILN.DB", "MAP", remote->name.database),
                            KILN_REPLY_BYTES));
    FTK_TRY(partition_map_decode(client_reply_span(remote->channel.reply), &map));
    partition_map_release(map_inout);
    *map_inout = map;
out:
    return rc;
}

ftk_status
utils_digest_ask(const struct utils_remote *remote, const char *address,
                 struct utils_digest *digest)
{
    struct client_channel channel = utils_channel(remote);
    const kiln_reply *parts;
    ftk_status rc;

    channel.stale = true;
    memset(digest, 0, sizeof(*digest));
    FTK_TRY(client_node_ask(&channel, address, CLIENT_WORDS("KILN.DIGEST"), KILN_REPLY_ARRAY));
    parts = channel.reply->elements;
    if (channel.reply->count < 3 || parts[2].type != KILN_REPLY_BYTES)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%s: the reply to KILN.DIGEST is not a digest", address));
    digest->applied = (uint64_t)parts[0].integer;
    digest->keys = (uint64_t)parts[1].integer;
    snprintf(digest->hash, sizeof(digest->hash), "%s", parts[2].data);
out:
    client_channel_close(&channel);
    return rc;
}

/* ---- the leader's view ---- */

/* The leader that this member names becomes the current one. */
static ftk_status
member_ask(struct utils_remote *remote, const char *address, struct utils_view *view)
{
    ftk_status rc = utils_view_ask(remote, address, false, view);

    if (rc != FTK_OK)
        return rc;
    if (view->id == 0)
        return FTK_FAIL(FTK_INVALID, "%s is not in a cluster yet: add it with kiln cluster join",
                        address);
    if (remote->cluster[0] == 0)
        memcpy(remote->cluster, view->cluster, sizeof(remote->cluster));
    if (strcmp(remote->cluster, view->cluster) != 0)
        return FTK_FAIL(FTK_IO, "%s is a member of another cluster", address);
    for (size_t i = 0; i < view->count; i++) {
        size_t index = view->count <= UTILS_MEMBERS_FEW || view->members[i].voter
                           ? client_member_add(remote->channel.client, view->members[i].client)
                           : SIZE_MAX;

        if (index != SIZE_MAX && view->members[i].id == view->leader && !utils_view_leads(view))
            remote->current = index;
    }
    return FTK_OK;
}

ftk_status
utils_leader_view(struct utils_remote *remote, struct utils_view *view_out)
{
    struct client_tour tour = {.channel = &remote->channel};
    bool answered = false;
    struct utils_view view;
    ftk_status rc = FTK_OK;

    for (tour.index = remote->current; client_tour_next(&tour); tour.index = remote->current) {
        remote->current = tour.index;
        rc = member_ask(remote, tour.address, &view);
        remote->channel.silence_ms = 0;
        if (rc != FTK_OK)
            continue;
        if (!answered || utils_view_leads(&view) || view.commit > view_out->commit)
            *view_out = view;
        answered = remote->channel.reached = true;
        if (utils_view_leads(&view))
            return client_channel_aim(&remote->channel, tour.address);
    }
    if (answered && utils_view_follows_embedded(view_out))
        return FTK_FAIL(FTK_NOTFOUND,
                        "the leader, node %" PRIu64 ", is embedded and accepts no commands; "
                        "use kiln cluster transfer",
                        view_out->leader);
    return answered ? FTK_FAIL(FTK_NOTFOUND, "the cluster has no leader") : rc;
}

void
utils_leaderless_explain(struct utils_remote *remote)
{
    struct ftk_error cause = *ftk_error_last();
    struct utils_view view;

    if (utils_leader_view(remote, &view) != FTK_NOTFOUND)
        ftk_error_set(&cause);
}
