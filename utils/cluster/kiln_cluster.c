/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_cluster.c -- kiln cluster: changes of members, and databases.
 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/number.h"
#include "utils/cluster/kiln_cluster_job.h"
#include "utils/cluster/kiln_placement.h"

enum {
    ANSWER_MS = 2000,          /* a node that is silent for so long is passed over */
    CHANGE_MS = 5 * 60 * 1000, /* without --timeout */
};

/* ---- arguments ------------------------------------------------------------------------------ */

bool
utils_address_check(const struct utils_call *call, const char *address)
{
    char host[UTILS_ADDRESS_MAX];
    int port;

    if (net_address_split(address, host, &port) == FTK_OK)
        return true;
    utils_complain(call, "%s", ftk_error_last()->text);
    return false;
}

bool
utils_id_take(const struct utils_call *call, const char *text, uint64_t *id_out)
{
    static const struct ftk_number_rule rule = {FTK_NUMBER_COUNT, 1, UINT32_MAX};
    char words[FTK_NUMBER_ERROR_MAX];

    if (text[strspn(text, "0123456789")] == 0 && ftk_number_parse(&rule, text, id_out, words))
        return true;
    utils_complain(call, "\"%s\" is not the id of a member; kiln cluster status lists the ids",
                   text);
    return false;
}

int
utils_job_begin(const struct utils_call *call, const char *addresses, struct utils_job *job)
{
    uint64_t timeout_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : CHANGE_MS;

    memset(job, 0, sizeof(*job));
    job->call = call;
    job->begun_ns = job->shown_ns = ftk_clock_ns();
    job->deadline_ns = job->shown_ns + timeout_ms * 1000000;
    signal(SIGPIPE, SIG_IGN);
    const int result = utils_remote_open(
        call, addresses, timeout_ms < ANSWER_MS ? timeout_ms : ANSWER_MS, &job->remote);

    utils_remote_bound(call, &job->remote);
    return result;
}

int
utils_job_end(struct utils_job *job, int result)
{
    utils_remote_close(&job->remote);
    return result;
}

int
utils_job_begin_optional(const struct utils_call *call, int count, struct utils_job *job)
{
    memset(job, 0, sizeof(*job));
    if (call->argument_count > count)
        return utils_job_begin(call, call->arguments[0], job);
    if (strchr(call->arguments[0], ':') == NULL)
        return utils_job_begin(call, "127.0.0.1:7379", job);
    utils_complain(call, "usage: kiln %s %s", call->command->name, call->command->synopsis);
    return UTILS_USAGE;
}

/* ---- changes -------------------------------------------------------------------------------- */

void
utils_job_progress(void *context, const char *words)
{
    struct utils_job *job = context;
    uint64_t now_ns = ftk_clock_ns();

    if (now_ns - job->shown_ns < 1000000000 || strcmp(words, job->shown) == 0)
        return;
    snprintf(job->shown, sizeof(job->shown), "%s", words);
    job->shown_ns = now_ns;
    fprintf(stderr, "waiting: %s\n", words);
}

int
utils_job_unfinished(const struct utils_job *job)
{
    utils_complain(job->call,
                   "timed out (%s); the change may still complete, and the same command waits "
                   "for it again",
                   ftk_error_last()->text);
    return UTILS_UNFINISHED;
}

/* The cluster may choose the role: that of a member that is replaced, or standby. */
static const char *
role_of(struct utils_job *job, uint64_t id, const char *asked)
{
    const struct utils_member *member = NULL;
    struct utils_view leader;

    if (utils_leader_view(&job->remote, &leader) == FTK_OK)
        member = utils_view_member(&leader, id);
    if (member == NULL)
        return asked;
    return member->read_replica ? "read replica" : member->standby ? "standby" : "voter";
}

int
utils_job_change(struct utils_job *job, struct load_change change, uint64_t *id_out)
{
    const char *role = change.read_replica ? "read replica" : "voter";
    uint64_t id;
    ftk_status rc;

    change.deadline_ns = job->deadline_ns;
    change.progress = utils_job_progress;
    change.context = job;
    change.patience_ns =
        utils_given(job->call, UTILS_TIMEOUT) ? 0 : job->deadline_ns - job->begun_ns;
    rc = utils_change_run(&job->remote, &change, &id);
    *id_out = id;
    if (rc == FTK_TIMEOUT)
        return utils_job_unfinished(job);
    if (rc != FTK_OK) {
        utils_complain(job->call, "%s", ftk_error_last()->text);
        return rc == FTK_BAD_SECRET ? UTILS_BAD_SECRET : UTILS_FAILED;
    }
    if (change.kind == UTILS_ROLE || change.kind == UTILS_JOIN)
        role = role_of(job, id, role);
    printf("node %" PRIu64, id);
    if (change.kind == UTILS_ROLE)
        printf(" is a %s\n", role);
    else if (change.kind != UTILS_JOIN)
        printf(change.kind == UTILS_REMOVE ? " is removed\n" : " leads\n");
    else if (change.id == 0)
        printf(" at %s is a %s\n", change.address, role);
    else
        printf(" at %s is a %s in place of node %" PRIu64 "\n", change.address, role, change.id);
    fflush(stdout);
    return UTILS_OK;
}

int
utils_cluster_join(const struct utils_call *call)
{
    struct load_change change = {.kind = UTILS_JOIN,
                                 .read_replica = utils_given(call, UTILS_READ_REPLICA)};
    struct utils_job job;
    int result;

    for (int i = 1; i < call->argument_count; i++) {
        if (!utils_address_check(call, call->arguments[i]))
            return UTILS_USAGE;
    }
    result = utils_job_begin(call, call->arguments[0], &job);
    for (int i = 1; i < call->argument_count && result == UTILS_OK; i++) {
        change.address = call->arguments[i];
        result = utils_job_change(&job, change, &(uint64_t){0});
    }
    return utils_job_end(&job, result);
}

/* The second argument, where there is one, is the id that the change is about. */
static int
change_of_id(const struct utils_call *call, struct load_change change)
{
    struct utils_job job;
    int result;

    if (utils_given(call, UTILS_DRY_RUN))
        return utils_cluster_departure_preview(call);
    if (call->argument_count > 1 && !utils_id_take(call, call->arguments[1], &change.id))
        return UTILS_USAGE;
    result = utils_job_begin(call, call->arguments[0], &job);
    if (result == UTILS_OK)
        result = utils_job_change(&job, change, &(uint64_t){0});
    return utils_job_end(&job, result);
}

int
utils_cluster_remove(const struct utils_call *call)
{
    return change_of_id(call, (struct load_change){.kind = UTILS_REMOVE});
}

int
utils_cluster_promote(const struct utils_call *call)
{
    return change_of_id(call, (struct load_change){.kind = UTILS_ROLE});
}

int
utils_cluster_demote(const struct utils_call *call)
{
    return change_of_id(call, (struct load_change){.kind = UTILS_ROLE, .read_replica = true});
}

int
utils_cluster_replace(const struct utils_call *call)
{
    const char *address = call->arguments[2];

    if (!utils_address_check(call, address))
        return UTILS_USAGE;
    return change_of_id(call, (struct load_change){.kind = UTILS_JOIN, .address = address});
}

int
utils_cluster_transfer(const struct utils_call *call)
{
    return change_of_id(call, (struct load_change){.kind = UTILS_TRANSFER});
}

/* ---- databases ------------------------------------------------------------------------------ */

static bool
wait_show(void *context)
{
    utils_job_progress(context, ftk_error_last()->text);
    return true;
}

int
utils_job_ask(struct utils_job *job, bool repeatable, const char *const *texts)
{
    const struct client_words words = {.texts = texts};
    struct client_channel *channel = &job->remote.channel;
    struct utils_view leader;
    ftk_status rc = utils_leader_view(&job->remote, &leader);
    uint64_t now_ns = ftk_clock_ns();

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return utils_complain(job->call, "%s", ftk_error_last()->text);
    /* An embedded leader has no client port. */
    if (rc == FTK_NOTFOUND && job->reads && leader.leader != 0 &&
        client_node_ask(channel, leader.address, words, KILN_REPLY_NULL) == FTK_OK)
        return UTILS_OK;
    channel->reply_ms = utils_given(job->call, UTILS_TIMEOUT) ? job->call->timeout_ms : CHANGE_MS;
    channel->continues = repeatable ? wait_show : NULL;
    channel->context = job;
    rc = client_leader_ask(channel, words, KILN_REPLY_NULL, repeatable,
                           job->deadline_ns > now_ns ? (job->deadline_ns - now_ns) / 1000000 : 0);
    channel->reply_ms = 0;
    if (rc == FTK_OK)
        return UTILS_OK;
    if (!client_channel_may_retry(channel)) {
        utils_complain(job->call, "%s",
                       channel->reply != NULL ? channel->reply->data : ftk_error_last()->text);
        return utils_exit_of(job->call, rc);
    }
    utils_leaderless_explain(&job->remote);
    utils_complain(job->call, "timed out waiting for a leader (%s)%s", ftk_error_last()->text,
                   repeatable ? "" : "; nothing was changed");
    return UTILS_LEADERLESS;
}

static int
database_change(const struct utils_call *call, const char *verb, const char *done)
{
    const char *name = call->arguments[call->argument_count - 1];
    const char *const *words = CLIENT_TEXTS(
        "KILN.DB", verb, name, utils_given(call, UTILS_PARTITIONS) ? "PARTITIONS" : NULL,
        call->values[UTILS_PARTITIONS], utils_given(call, UTILS_COPIES) ? "COPIES" : NULL,
        call->values[UTILS_COPIES]);
    struct utils_job job;
    int result = utils_job_begin_optional(call, 1, &job);

    if (result == UTILS_OK)
        result = utils_job_ask(&job, false, words);
    if (result == UTILS_OK)
        printf("database %s is %s\n", name, done);
    return utils_job_end(&job, result);
}

int
utils_cluster_create(const struct utils_call *call)
{
    if (utils_given(call, UTILS_COPIES) && !utils_given(call, UTILS_PARTITIONS)) {
        utils_complain(call, "--copies needs --partitions: an unpartitioned database has a copy "
                             "on every node");
        return UTILS_USAGE;
    }
    return database_change(call, "CREATE", "created");
}

int
utils_cluster_drop(const struct utils_call *call)
{
    return database_change(call, "DROP", "dropped");
}

int
utils_cluster_list(const struct utils_call *call)
{
    struct utils_job job;
    int result = utils_job_begin(call, call->arguments[0], &job);

    job.reads = true;
    if (result == UTILS_OK)
        result = utils_job_ask(&job, false, CLIENT_TEXTS("KILN.DB", "LIST"));
    for (size_t i = 0; result == UTILS_OK && i < job.remote.channel.reply->count; i++) {
        const kiln_reply *row = &job.remote.channel.reply->elements[i];

        if (row->count < 2 || row->elements[0].type != KILN_REPLY_BYTES)
            result = utils_complain(call, "the reply is not a list of databases");
        else
            printf("%s\t%s\n", row->elements[0].data,
                   row->elements[1].type != KILN_REPLY_NULL ? row->elements[1].data : "-");
    }
    return utils_job_end(&job, result);
}

/* ---- locate --------------------------------------------------------------------------------- */

/* A node that has missed a member's joining says that it knows none; that member dials it. */
static ftk_status
moved_tell(struct utils_job *job, const struct utils_view *views, size_t count)
{
    struct client_channel *channel = &job->remote.channel;

    for (const struct utils_view *to = views; to < views + count; to++) {
        for (const struct utils_view *of = views; of < views + count; of++) {
            const struct utils_member *member = utils_view_member(to, of->id);
            ftk_status rc;

            /* In a large cluster the others dial a voter, which then records their addresses. */
            if (to->count > UTILS_MEMBERS_FEW && (member == NULL || !member->voter))
                continue;
            rc = client_node_ask(
                channel, to->address,
                CLIENT_WORDS("KILN.CLUSTER", "LOCATE", UTILS_WORD(of->id), of->peer_address),
                KILN_REPLY_NULL);
            if (rc != FTK_OK && channel->reply == NULL)
                return rc;
        }
    }
    return FTK_OK;
}

/* errors: FTK_NOTFOUND, with what it waits for. */
static ftk_status
moved_are_known(struct utils_job *job, const struct utils_view *views, size_t count)
{
    struct utils_view leader;

    if (utils_leader_view(&job->remote, &leader) != FTK_OK)
        return FTK_ANSWER(FTK_NOTFOUND, "there is no leader");
    for (const struct utils_view *view = views; view < views + count; view++) {
        const struct utils_member *member = utils_view_member(&leader, view->id);

        if (member != NULL && (leader.changing || strcmp(member->peer, view->peer_address) != 0 ||
                               strcmp(member->client, view->client_address) != 0))
            return FTK_ANSWER(FTK_NOTFOUND, "the new addresses are not committed yet");
    }
    return FTK_OK;
}

static int
locate_run(struct utils_job *job, struct utils_view *views, size_t count)
{
    const struct utils_call *call = job->call;
    char address[UTILS_ADDRESS_MAX];

    for (size_t i = 0; i < count && client_member(job->remote.channel.client, i, address); i++) {
        if (utils_view_ask(&job->remote, address, false, &views[i]) != FTK_OK)
            return utils_complain(call, "%s", ftk_error_last()->text);
        if (views[i].id == 0)
            return utils_complain(call, "%s is not a member of a cluster", views[i].address);
        if (strcmp(views[i].cluster, views[0].cluster) != 0)
            return utils_complain(call, "%s and %s belong to different clusters", views[0].address,
                                  views[i].address);
    }
    if (moved_tell(job, views, count) != FTK_OK)
        return utils_complain(call, "%s", ftk_error_last()->text);
    while (moved_are_known(job, views, count) != FTK_OK) {
        if (ftk_clock_ns() >= job->deadline_ns)
            return utils_job_unfinished(job);
        utils_job_progress(job, ftk_error_last()->text);
        ftk_clock_sleep_ns(UTILS_LOOK_EVERY_NS);
    }
    for (size_t i = 0; i < count; i++)
        printf("node %" PRIu64 " is at %s\n", views[i].id, views[i].client_address);
    return UTILS_OK;
}

int
utils_cluster_locate(const struct utils_call *call)
{
    struct utils_view *views = NULL;
    struct utils_job job;
    int result = utils_job_begin(call, call->arguments[0], &job);
    size_t count = job.remote.seed_count;

    if (result == UTILS_OK && (count < 2 || count > UTILS_MEMBERS_MAX)) {
        utils_complain(call, "specify 2 to %d members, separated by commas", UTILS_MEMBERS_MAX);
        result = UTILS_USAGE;
    } else if (result == UTILS_OK) {
        result = FTK_NEW_ARRAY(&views, count) == FTK_OK
                     ? locate_run(&job, views, count)
                     : utils_complain(call, "%s", ftk_error_last()->text);
    }
    ftk_free(views);
    return utils_job_end(&job, result);
}
