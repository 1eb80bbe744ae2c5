/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_users.c -- kiln cluster user, and kiln cluster reload. */
#include <inttypes.h>
#include <limits.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/cluster/kiln_security.h"

enum {
    ANSWER_MS = 2000,
    CHANGE_MS = 60000, /* without --timeout */
    SPREAD_MS = 5000,  /* for each member to receive a change */
    POLL_NS = 20 * 1000 * 1000,
    PASSWORD_BYTES = 1024,
    GRANTS_MAX = 255,
    WORDS_MAX = 4 + 2 * GRANTS_MAX,
};

struct verb {
    const char *name;
    const char *done; /* NULL: it changes nothing, and takes no user */
    bool takes_password;
    int grants_min, grants_max;
};

static const struct verb verbs[] = {
    {"add", "is added", true, 0, GRANTS_MAX},
    {"grant", "has the new rights", false, 1, GRANTS_MAX},
    {"password", "has the new password", true, 0, 0},
    {"remove", "is removed", false, 0, 0},
    {"list", NULL, false, 0, 0},
};

struct request {
    const struct utils_call *call;
    struct utils_remote remote;
    struct utils_view leader;
    uint64_t wait_ms;                 /* for a leader, and for its reply */
    const char *words[WORDS_MAX + 1]; /* they end with NULL */
    int count;
    char password[PASSWORD_BYTES + 2];
};

/* `addresses` is a list with commas.  Returns an exit status. */
static int
request_begin(const struct utils_call *call, const char *addresses, struct request *request)
{
    request->call = call;
    request->wait_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : CHANGE_MS;
    (void)signal(SIGPIPE, SIG_IGN);
    return utils_remote_open(call, addresses,
                             request->wait_ms < ANSWER_MS ? request->wait_ms : ANSWER_MS,
                             &request->remote);
}

/* ---- kiln cluster user ---- */

static int
password_read(struct request *request)
{
    char *password = request->password;

    if (isatty(STDIN_FILENO)) {
        if (EVP_read_pw_string_min(password, 1, PASSWORD_BYTES, "New password: ", 1) != 0)
            return utils_complain(request->call, "no password was confirmed; nothing was changed");
    } else if (fgets(password, sizeof(request->password), stdin) != NULL) {
        password[strcspn(password, "\r\n")] = 0;
        password += strncmp(password, "\xef\xbb\xbf", 3) == 0 ? 3 : 0; /* a byte order mark */
    }
    if (password[0] == 0 || strlen(request->password) > PASSWORD_BYTES)
        return utils_complain(request->call,
                              "the first line of standard input must be the new password, of 1 to "
                              "%d bytes",
                              PASSWORD_BYTES);
    request->words[request->count++] = password;
    return UTILS_OK;
}

/* The arguments are VERB ADDRESS [NAME [DATABASE=RIGHT ...]]. */
static int
words_take(struct request *request, const struct verb *verb)
{
    const struct utils_call *call = request->call;
    int result = UTILS_OK;

    request->words[request->count++] = "KILN.USER";
    request->words[request->count++] = verb->name;
    if (verb->done != NULL)
        request->words[request->count++] = call->arguments[2];
    for (int i = 3; i < call->argument_count; i++) {
        if (strchr(call->arguments[i], '=') == NULL)
            return utils_usage_fault(call, "write a right as DATABASE=RIGHT, such as shop=write");
    }
    if (verb->takes_password)
        result = password_read(request);
    for (int i = 3; i < call->argument_count; i++) {
        char *right = call->arguments[i];

        request->words[request->count++] = strsep(&right, "=");
        request->words[request->count++] = right;
    }
    return result;
}

/* A member that now rejects our password has the change too. */
static bool
member_has(const struct request *request, const char *address, int64_t revision)
{
    struct client_channel channel = utils_channel(&request->remote);
    uint64_t end_ns = ftk_clock_ns() + SPREAD_MS * UINT64_C(1000000);
    bool has;

    for (;; ftk_clock_sleep_ns(POLL_NS)) {
        ftk_status rc = client_node_ask(&channel, address, CLIENT_WORDS("KILN.USER", "REVISION"),
                                        KILN_REPLY_INT);

        has = rc == FTK_OK ? channel.reply->integer >= revision
                           : rc == FTK_INVALID && !client_channel_may_retry(&channel);
        if (has || !channel.reached || ftk_clock_ns() >= end_ns)
            break;
    }
    client_channel_close(&channel);
    return has;
}

static void
change_report(const struct request *request, const struct verb *verb, int64_t revision)
{
    for (size_t i = 0; i < request->leader.count; i++) {
        const struct utils_member *member = &request->leader.members[i];

        if (member->id != request->leader.leader && !member_has(request, member->client, revision))
            utils_complain(request->call,
                           "node %" PRIu64 " at %s has not confirmed the change; it applies the "
                           "change when it catches up",
                           member->id, member->client);
    }
    printf("user %s %s\n", request->call->arguments[2], verb->done);
}

static int
list_print(const struct utils_call *call, const kiln_reply *reply)
{
    for (size_t i = 0; i < reply->count; i++) {
        const kiln_reply *user = reply->elements[i].elements;

        if (reply->elements[i].count < 2 || user[0].type != KILN_REPLY_BYTES)
            return utils_complain(call, "the reply is not a list of users");
        printf("%s", user[0].data);
        for (size_t n = 0; n < user[1].count; n++)
            printf("%c%s", n == 0 ? '\t' : n % 2 != 0 ? '=' : ' ', user[1].elements[n].data);
        putchar('\n');
    }
    return UTILS_OK;
}

static int
request_run(struct request *request, const struct verb *verb)
{
    struct client_channel *channel = &request->remote.channel;
    ftk_status rc;

    utils_remote_bound(request->call, &request->remote);
    rc = utils_leader_view(&request->remote, &request->leader);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return utils_complain(request->call, "%s", ftk_error_last()->text);
    channel->reply_ms = request->wait_ms;
    rc = client_leader_ask(channel, (struct client_words){.texts = request->words}, KILN_REPLY_NULL,
                           false, request->wait_ms);
    if (rc != FTK_OK && client_channel_may_retry(channel)) {
        utils_leaderless_explain(&request->remote);
        utils_complain(request->call, "%s", ftk_error_last()->text);
        return UTILS_LEADERLESS;
    }
    if (rc != FTK_OK) {
        utils_complain(request->call, "%s",
                       channel->reply != NULL ? channel->reply->data : ftk_error_last()->text);
        return verb->done != NULL ? utils_exit_of(request->call, rc) : UTILS_FAILED;
    }
    if (verb->done == NULL)
        return list_print(request->call, channel->reply);
    change_report(request, verb, channel->reply->integer);
    return UTILS_OK;
}

int
utils_cluster_user(const struct utils_call *call)
{
    const struct verb *verb = verbs, *end = verbs + sizeof(verbs) / sizeof(verbs[0]);
    struct request request = {0};
    int result, grants;

    while (verb < end && strcmp(verb->name, call->arguments[0]) != 0)
        verb++;
    if (verb == end)
        return utils_usage_fault(call, "choose add, grant, password, remove or list");
    grants = call->argument_count - (verb->done != NULL ? 3 : 2);
    if (grants < verb->grants_min || grants > verb->grants_max)
        return utils_usage_fault(call, "wrong number of arguments");
    result = request_begin(call, call->arguments[1], &request);
    if (result == UTILS_OK)
        result = words_take(&request, verb);
    if (result == UTILS_OK)
        result = request_run(&request, verb);
    OPENSSL_cleanse(request.password, sizeof(request.password));
    utils_remote_close(&request.remote);
    return result;
}

/* ---- kiln cluster reload ---- */

static bool
member_reload(struct request *request, const struct utils_member *member)
{
    ftk_status rc = client_node_ask(&request->remote.channel, member->client,
                                    CLIENT_WORDS("KILN.RELOAD"), KILN_REPLY_NULL);

    if (rc == FTK_OK)
        printf("node %" PRIu64 " has reloaded its certificates\n", member->id);
    else
        utils_complain(request->call, "node %" PRIu64 ": %s", member->id, ftk_error_last()->text);
    return rc == FTK_OK;
}

/* It needs no leader, because bad certificates may be why there is none. */
int
utils_cluster_reload(const struct utils_call *call)
{
    struct request request = {0};
    int result = request_begin(call, call->arguments[0], &request);
    ftk_status rc =
        result == UTILS_OK ? utils_leader_view(&request.remote, &request.leader) : FTK_OK;

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    for (size_t i = 0; i < request.leader.count; i++) {
        if (!member_reload(&request, &request.leader.members[i]))
            result = UTILS_FAILED;
    }
    utils_remote_close(&request.remote);
    return result;
}
