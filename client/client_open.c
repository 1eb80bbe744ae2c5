/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_open.c -- opening a client, and the calls about its database as a whole. */
#include <errno.h>
#include <inttypes.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/client_internal.h"
#include "client/client_query.h"
#include "engine/open/secret_held.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    TIMEOUT_MS = 30000,
    HEDGE_MS = 25,
    CONNECTIONS = 256,
    CONNECTIONS_MIN = 16,
    OPTIONS_BYTES_MAX = 4096,
    NUMBER_BYTES = 16,
};

#define SCHEME "kiln://"
#define OPTION "?transactions=concurrent"

uint64_t
client__now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

ftk_status
client__process_check(const kiln_client *client)
{
    if (client->forks != client__forks)
        return FTK_FAIL(FTK_STATE, "a forked child must open a client of its own");
    return FTK_OK;
}

ftk_status
client__options_copy(const void *given, void *copy, size_t size)
{
    size_t given_size = given != NULL ? *(const size_t *)given : 0;

    memset(copy, 0, size);
    if (given == NULL)
        return FTK_OK;
    if (given_size < sizeof(size_t) || given_size > OPTIONS_BYTES_MAX)
        return FTK_FAIL(FTK_INVALID, "the size of the options is not set");
    for (size_t i = size; i < given_size; i++)
        if (((const uint8_t *)given)[i] != 0)
            return FTK_FAIL(FTK_INVALID, "the options have members that this version lacks");
    memcpy(copy, given, given_size < size ? given_size : size);
    return FTK_OK;
}

static ftk_status
url_parse(kiln_client *client, const char *url)
{
    const char *slash =
        strncmp(url, SCHEME, strlen(SCHEME)) == 0 ? strchr(url + strlen(SCHEME), '/') : NULL;
    struct partition_name name;
    ftk_status rc;

    if (slash == NULL)
        return FTK_FAIL(FTK_INVALID, "\"%.100s\" is not an address such as %s", url,
                        SCHEME "127.0.0.1:7379/shop");
    const char *option = strchrnul(slash, '?');

    if ((client->is_concurrent = *option != 0) && strcmp(option, OPTION) != 0)
        return FTK_FAIL(FTK_INVALID, "the only option of an address is " OPTION);
    FTK_TRY(partition_name_parse(
        (struct ftk_span){(const uint8_t *)slash + 1, (size_t)(option - slash - 1)}, &name));
    if (name.partition != PARTITION_NONE)
        return FTK_FAIL(FTK_INVALID, "the address must name a database, not one of its partitions");
    memcpy(client->database, name.database, sizeof(client->database));
    for (const char *at = url + strlen(SCHEME); at <= slash; at++) {
        size_t size = strcspn(at, ",/");

        if (client__node(client, (struct ftk_span){(const uint8_t *)at, size}) == ROUTE_NO_NODE)
            return FTK_FAIL(FTK_INVALID, "\"%.*s\" is not an address such as 127.0.0.1:7379",
                            size < 100 ? (int)size : 100, at);
        at += size;
    }
    client->seed_count = client->node_count;
    FTK_TRY(FTK_NEW_ARRAY(&client->members, client->seed_count));
    for (uint32_t i = 0; i < client->seed_count; i++)
        client->members[i] = i;
    route_group_update(&client->cluster, client->members, client->seed_count);
out:
    return rc;
}

static void
identity_choose(kiln_client *client)
{
    uint8_t bytes[CLIENT_ID_BYTES];
    uint64_t seed;

    ftk_random_system(bytes, sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++)
        snprintf(client->id + 2 * i, 3, "%02x", bytes[i]);
    client->epoch_us = ftk_clock_wall_ns() / 1000 - ftk_clock_ns() / 1000; /* until a node greets */
    ftk_random_system(&seed, sizeof(seed));
    ftk_random_seed(&client->random, seed);
    client->spread = (uint32_t)ftk_random_below(&client->random, PARTITIONS_MAX);
    client->forks = client__forks;
}

/* As for git and scp, a colon before the first slash makes a target an address. */
static ftk_status
directory_find(kiln_client *client, const char *target)
{
    struct ftk_buffer path = {0};
    char *current = NULL;
    ftk_status rc;

    if (target[0] == 0)
        return FTK_FAIL(FTK_INVALID, "the target is empty; it must be a directory or an address");
    if ((rc = ftk_url_path_check(target)) != FTK_OK)
        return rc;
    if (strncmp(target, "./", 2) != 0 &&
        (target[strcspn(target, ":/")] == ':' || strstr(target, "://") != NULL ||
         strncmp(target, "kiln//", 6) == 0))
        return FTK_FAIL(FTK_INVALID,
                        "\"%.100s\" is not an address such as " SCHEME "127.0.0.1:7379/shop; if it "
                        "is a directory, begin it with \"./\"",
                        target);
    if (target[0] != '/' && (current = getcwd(NULL, 0)) == NULL)
        return FTK_FAIL_OS(FTK_IO, errno, "cannot find the working directory, for %.200s", target);
    ftk_buffer_printf(&path, "%s%s%s", current != NULL ? current : "", current != NULL ? "/" : "",
                      target);
    free(current);
    client->path = (char *)path.bytes;
    FTK_TRY(ftk_buffer_status(&path));
    if (strlen(target) > strlen(OPTION) &&
        strcmp(client->path + path.size - strlen(OPTION), OPTION) == 0)
        client->path[path.size - strlen(OPTION)] = 0;
    snprintf(client->database, sizeof(client->database), "%s", target);
    rc = client__directory_open(client, false, client__now_ms() + client->timeout_ms);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The client is for `db`, for the address `target` with `credentials`, or else for a directory. */
static ftk_status
client_new(const char *target, kiln_db *db, const kiln_client_options *options,
           const struct net_credentials *credentials, kiln_client **client_out)
{
    kiln_client *client = NULL;
    ftk_status rc;

    *client_out = NULL;
    if (options->connections_max != 0 && options->connections_max < CONNECTIONS_MIN)
        return FTK_FAIL(FTK_INVALID, "connections_max must be at least %d", CONNECTIONS_MIN);
    FTK_TRY(FTK_NEW(&client));
    ftk_mutex_init(&client->mutex);
    client->references = 1;
    identity_choose(client);
    client->timeout_ms = options->timeout_ms != 0 ? options->timeout_ms : TIMEOUT_MS;
    client->hedge_ms = options->hedge_ms != 0 ? options->hedge_ms : HEDGE_MS;
    client->connections_max =
        options->connections_max != 0 ? options->connections_max : CONNECTIONS;
    client->attached = db;
    if (credentials != NULL) {
        client->credentials = *credentials;
        if (credentials->tls != NULL)
            SSL_CTX_up_ref(credentials->tls);
        if (credentials->user != NULL)
            FTK_TRY(ftk_strdup(credentials->user, &client->user));
        client->credentials.user = client->user;
        FTK_TRY(url_parse(client, target));
    } else if (db == NULL) {
        FTK_TRY(secret_hold(options->secret, &client->secret));
        FTK_TRY(directory_find(client, target));
    }
    *client_out = client;
    client = NULL;
out:
    kiln_client_close(client);
    return rc;
}

ftk_status
client_open(const char *url, const kiln_client_options *options,
            const struct net_credentials *credentials, kiln_client **client_out)
{
    client__errors_share();
    return client_new(url, NULL, options, credentials, client_out);
}

static ftk_status
remote_open(const char *target, const kiln_client_options *options, kiln_client **client_out)
{
    struct ftk_login login;
    const struct net_client_options given = {
        .tls = {options->tls_ca, options->tls_cert, options->tls_key},
        .user = options->user,
        .password_file = options->password_file,
        .password = options->password,
        .login = &login};
    struct net_credentials credentials = {0};
    char *url = NULL;
    ftk_status rc;

    FTK_TRY(ftk_strdup(target, &url));
    FTK_TRY(ftk_url_login_take(url, &login));
    FTK_TRY(net_credentials_load(&given, &credentials));
    rc = client_new(url, NULL, options, &credentials, client_out);
out:
    net_credentials_release(&credentials);
    OPENSSL_cleanse(&login, sizeof(login));
    ftk_free(url);
    return rc;
}

static kiln_status
public_open(const char *target, kiln_db *db, const kiln_client_options *given,
            kiln_client **client_out)
{
    bool is_remote = target != NULL && strncmp(target, SCHEME, strlen(SCHEME)) == 0;
    kiln_client_options options;
    ftk_status rc;

    client__enter();
    *client_out = NULL;
    if (target == NULL && db == NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a client needs a target or a database, not NULL"));
    /* kiln_status_text is the one function that binds to the program's engine. */
    if (db != NULL && kiln_status_text(KILN_OK) != ftk_status_text(FTK_OK))
        FTK_TRY(FTK_FAIL(FTK_STATE, "the program contains a second copy of the engine: link all of "
                                    "kiln's libraries statically, or all dynamically"));
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    if (options.secret != NULL && (is_remote || db != NULL))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "only a client of a directory takes a secret; give it to %s",
                         is_remote ? "the nodes" : "the call that opens the database"));
    if (is_remote)
        rc = remote_open(target, &options, client_out);
    else
        rc = client_new(target, db, &options, NULL, client_out);
out:
    return client__leave(rc);
}

kiln_status
kiln_client_open(const char *target, const kiln_client_options *options, kiln_client **client_out)
{
    return public_open(target, NULL, options, client_out);
}

kiln_status
kiln_client_attach(kiln_db *db, const kiln_client_options *options, kiln_client **client_out)
{
    return public_open(NULL, db, options, client_out);
}

/* The last cursor may be the one that frees the client.  In a forked child, another thread of the
 * parent may have held the mutex. */
void
kiln_client_close(kiln_client *client)
{
    if (client == NULL || client->forks != client__forks || --client->references > 0)
        return;
    client__enter();
    client_sql_local_free(client->idle_sql);
    if (client->path != NULL)
        client__directory_close(client);
    client__connections_close(client);
    (void)client__map_offer(client, NULL);
    net_credentials_release(&client->credentials);
    ftk_mutex_release(&client->mutex);
    for (size_t i = 0; i < CLIENT_TABLES_MAX; i++)
        ftk_buffer_release(&client->tables[i]);
    ftk_free(client->user);
    ftk_free(client->nodes);
    ftk_free(client->suspect_ms);
    ftk_free(client->members);
    ftk_free(client->groups);
    client__spare_free(client->spare);
    client_workspaces_free(client->workspaces);
    secret_held_release(client->secret);
    ftk_free(client->path);
    ftk_free(client);
    (void)client__leave(FTK_OK);
}

void
client_seed_redirect(kiln_client *client, const char *local)
{
    snprintf(client->local, sizeof(client->local), "%s", local);
}

void
client_interrupt(kiln_client *client)
{
    client->interrupted = true;
}

/* ---- the database ---- */

static ftk_status
local_change(const struct client_call *call, bool creates, bool has_partitions)
{
    if (call->client->attached != NULL)
        return creates ? FTK_FAIL(FTK_EXISTS, "an attached database already exists")
                       : FTK_FAIL(FTK_STATE, "a client cannot drop an attached database");
    if (has_partitions)
        return FTK_FAIL(FTK_INVALID, "a directory cannot have partitions; create it with 0 "
                                     "partitions, or use the address of a cluster");
    return creates ? client__directory_open(call->client, true, call->deadline_ms)
                   : client__directory_drop(call->client, call->deadline_ms);
}

/* Send KILN.DB `verb` with `count` further words.  After an error, other calls continue. */
static kiln_status
database_change(kiln_client *client, const char *verb, const char *const *options, size_t count)
{
    struct ftk_span words[7] = {client__text("KILN.DB"), client__text(verb),
                                client__text(client->database)};
    struct client_request request = {
        .command = CLIENT_CLUSTER, .writes = true, .arguments = words, .count = 3 + count};
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    for (size_t i = 0; i < count; i++)
        words[3 + i] = client__text(options[i]);
    FTK_TRY(client__call_begin(client, NULL, &call, &pinned));
    if (client__is_local(client))
        return local_change(&call, strcmp(verb, "CREATE") == 0, count > 0);
    rc = client_send(&call, &request, 1);
    if (rc == FTK_OK)
        (void)client__map_offer(client, NULL);
    else
        client__map_expire(client);
out:
    kiln_client_reply_free(request.reply);
    return rc;
}

kiln_status
kiln_client_create(kiln_client *client, uint32_t partitions, uint32_t copies)
{
    char numbers[2][NUMBER_BYTES];
    const char *const options[] = {"PARTITIONS", numbers[0], "COPIES", numbers[1]};

    client__enter();
    if (partitions == 0 && copies != 0)
        return client__leave(
            FTK_FAIL(FTK_INVALID, "only a partitioned database has a number of copies"));
    snprintf(numbers[0], NUMBER_BYTES, "%" PRIu32, partitions);
    snprintf(numbers[1], NUMBER_BYTES, "%" PRIu32, copies);
    return client__leave(
        database_change(client, "CREATE", options, 2 * (partitions != 0) + 2 * (copies != 0)));
}

kiln_status
kiln_client_drop(kiln_client *client)
{
    client__enter();
    return client__leave(database_change(client, "DROP", NULL, 0));
}

kiln_status
kiln_client_partitions(kiln_client *client, uint32_t *count_out)
{
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    *count_out = 0;
    FTK_TRY(client__call_begin(client, NULL, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    *count_out = call.map->partitioned ? call.map->partition_count : 0;
    client__map_release(&call);
out:
    return client__leave(rc);
}

/* With the mutex held. */
static void
copies_write(const kiln_client *client, const struct client_view *view, uint32_t partition,
             struct resp_out out)
{
    const uint32_t *nodes = view->copies + (size_t)partition * PARTITION_MAP_COPIES_MAX;
    uint32_t count = view->map.partitions[partition].count, first = 0;

    for (uint32_t i = 0; view->serial == client->serial && i < count; i++)
        if (nodes[i] == client->groups[partition].leader)
            first = i;
    resp_array(out, count);
    for (uint32_t i = 0; i < count; i++)
        resp_text(out, client->nodes[nodes[i == 0 ? first : i <= first ? i - 1 : i]].address);
}

kiln_status
kiln_client_where(kiln_client *client, const void *key, size_t key_size, uint64_t id,
                  kiln_reply **reply_out)
{
    struct ftk_buffer bytes = {0};
    struct resp_out out = {&bytes, true};
    struct client_call call;
    uint32_t partition;
    ftk_status rc;

    client__enter();
    *reply_out = NULL;
    FTK_TRY(client__call_begin(client, NULL, &call, &partition));
    FTK_TRY(client__map_take(&call, client__is_local(client) ? 0 : UINT64_MAX));
    partition = key != NULL ? partition_map_of_key(call.map, (struct ftk_span){key, key_size})
                            : partition_map_of_id(call.map, id);
    resp_array(out, 2);
    resp_integer(out, partition);
    ftk_mutex_lock(&client->mutex);
    if (client__is_local(client))
        resp_array(out, 0);
    else
        copies_write(client, client__view(&call), partition, out);
    ftk_mutex_unlock(&client->mutex);
    client__map_release(&call);
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = client_reply_parse(ftk_buffer_span(&bytes), reply_out);
out:
    ftk_buffer_release(&bytes);
    return client__leave(rc);
}
