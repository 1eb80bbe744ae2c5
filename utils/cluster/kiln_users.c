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
    struct utils_route route;
    struct utils_view leader;
    uint64_t wait_ms; /* for the reply to the request itself */
    const char *words[WORDS_MAX];
    int count;
    char password[PASSWORD_BYTES + 2];
};

/* `addresses` is a list with commas.  Returns an exit status. */
static int
request_begin(const struct utils_call *call, char *addresses, struct request *request)
{
    char host[UTILS_ADDRESS_MAX];
    int port;

    request->call = call;
    request->wait_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : CHANGE_MS;
    request->route.access.wait_ms = request->wait_ms < ANSWER_MS ? request->wait_ms : ANSWER_MS;
    (void)signal(SIGPIPE, SIG_IGN);
    while (addresses != NULL) {
        const char *address = strsep(&addresses, ",");

        if (utils_address_split(address, host, &port) != FTK_OK)
            return utils_usage_fault(call, ftk_error_last()->text);
        utils_route_prefer(&request->route, address);
    }
    request->route.current = 0;
    return utils_access_take(call, &request->route.access);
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

/* errors: FTK_NOTFOUND if it had no effect and may be sent again. */
static ftk_status
leader_try(struct request *request, redisReply **reply_out)
{
    struct utils_access access = request->route.access;
    redisContext *connection = NULL;
    redisReply *reply = NULL;
    ftk_status rc;

    access.wait_ms = request->wait_ms;
    FTK_TRY(utils_route_leader(&request->route, &request->leader));
    FTK_TRY(utils_connect(&access, request->leader.address, &connection));
    reply = redisCommandArgv(connection, request->count, request->words, NULL);
    if (reply == NULL)
        FTK_TRY(net_failure(connection, request->leader.address));
    if (reply->type == REDIS_REPLY_ERROR)
        FTK_TRY(FTK_FAIL(utils_reply_defers(reply) || utils_reply_is(reply, "NOTLEADER")
                             ? FTK_NOTFOUND
                             : FTK_INVALID,
                         "%s", reply->str));
    *reply_out = reply;
    reply = NULL;
out:
    freeReplyObject(reply);
    redisFree(connection);
    return rc;
}

/* A member that now rejects our password has the change too. */
static bool
member_has(const struct request *request, const char *address, long long revision)
{
    for (uint64_t end_ns = ftk_clock_ns() + SPREAD_MS * UINT64_C(1000000); ftk_clock_ns() < end_ns;
         ftk_clock_sleep_ns(POLL_NS)) {
        redisReply *reply = NULL;
        ftk_status rc = utils_ask(&request->route.access, address, &reply, "KILN.USER REVISION");
        bool has = rc == FTK_OK && (utils_reply_is(reply, "NOAUTH") || reply->integer >= revision);

        freeReplyObject(reply);
        if (has || rc == FTK_INVALID)
            return true;
        if (rc != FTK_OK && strstr(ftk_error_last()->text, "TRYAGAIN") == NULL)
            break;
    }
    return false;
}

static void
change_report(const struct request *request, const struct verb *verb, long long revision)
{
    for (size_t i = 0; i < request->leader.count; i++) {
        const struct utils_member *member = &request->leader.members[i];

        if (member->id != request->leader.id && !member_has(request, member->client, revision))
            utils_complain(request->call,
                           "node %" PRIu64 " at %s has not confirmed the change; it applies the "
                           "change when it catches up",
                           member->id, member->client);
    }
    printf("user %s %s\n", request->call->arguments[2], verb->done);
}

static int
list_print(const struct utils_call *call, const redisReply *reply)
{
    for (size_t i = 0; i < reply->elements; i++) {
        const redisReply *row = reply->element[i];

        if (row->elements < 2 || row->element[0]->str == NULL)
            return utils_complain(call, "the reply is not a list of users");
        printf("%s", row->element[0]->str);
        for (size_t n = 0; n < row->element[1]->elements; n++) {
            const char *word = row->element[1]->element[n]->str;

            printf("%c%s", n == 0 ? '\t' : n % 2 != 0 ? '=' : ' ', word != NULL ? word : "");
        }
        putchar('\n');
    }
    return UTILS_OK;
}

static int
request_run(struct request *request, const struct verb *verb)
{
    uint64_t end_ns = ftk_clock_ns() + request->wait_ms * 1000000;
    redisReply *reply = NULL;
    int result = UTILS_OK;
    ftk_status rc;

    while ((rc = leader_try(request, &reply)) == FTK_NOTFOUND && ftk_clock_ns() < end_ns)
        ftk_clock_sleep_ns(POLL_NS);
    if (rc != FTK_OK) {
        utils_complain(request->call, "%s", ftk_error_last()->text);
        return rc == FTK_NOTFOUND ? UTILS_LEADERLESS : UTILS_FAILED;
    }
    if (verb->done != NULL)
        change_report(request, verb, reply->integer);
    else
        result = list_print(request->call, reply);
    freeReplyObject(reply);
    return result;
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
    return result;
}

/* ---- kiln cluster reload ---- */

static bool
member_reload(const struct request *request, const struct utils_member *member)
{
    redisReply *reply = NULL;
    ftk_status rc = utils_ask(&request->route.access, member->client, &reply, "KILN.RELOAD");

    if (rc == FTK_OK && reply->type == REDIS_REPLY_ERROR)
        rc = FTK_FAIL(FTK_INVALID, "%s: %s", member->client, reply->str);
    if (rc == FTK_OK)
        printf("node %" PRIu64 " has reloaded its certificates\n", member->id);
    else
        utils_complain(request->call, "node %" PRIu64 ": %s", member->id, ftk_error_last()->text);
    freeReplyObject(reply);
    return rc == FTK_OK;
}

/* It needs no leader, because bad certificates may be why there is none. */
int
utils_cluster_reload(const struct utils_call *call)
{
    struct request request = {0};
    int result = request_begin(call, call->arguments[0], &request);
    ftk_status rc;

    if (result != UTILS_OK)
        return result;
    rc = utils_route_leader(&request.route, &request.leader);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return utils_complain(call, "%s", ftk_error_last()->text);
    for (size_t i = 0; i < request.leader.count; i++) {
        if (!member_reload(&request, &request.leader.members[i]))
            result = UTILS_FAILED;
    }
    return result;
}
