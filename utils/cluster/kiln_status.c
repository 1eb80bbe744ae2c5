/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_status.c -- kiln cluster status.
 *
 * Each member reports on its own replicas.  An embedded member has no client port, so the command
 * relies on what the other members know of it.
 */
#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "ftk/number.h"
#include "ftk/thread.h"
#include "utils/cluster/kiln_cluster_job.h"
#include "utils/cluster/kiln_plan.h"

enum {
    MOVES_SHOWN = 20,
    SURVEY_THREADS = 31, /* that ask members for their status, besides the main thread */
    SETTLE_ROUNDS = 3,   /* a new database, member or leader needs a few heartbeats */
    SETTLE_NS = 150000000,
};

struct row {
    const struct utils_member *member;
    struct utils_view own;
    char error[FTK_ERROR_TEXT_MAX]; /* empty: it has answered */
    bool leads;
    /* According to the members that have answered: each database has its own leader. */
    bool outrun, embedded;
    const char *lagging; /* a database; NULL: none */
    uint64_t witness;    /* a member that is connected to it, if it is not known to be down */
};

static void
row_ask(const struct utils_job *job, const struct utils_view *view, struct row *row)
{
    const struct utils_member *member = row->member;
    const char *address = member->id == view->id ? view->address : member->client;

    /* A follower's view may be older than the failure that has kept its leader from answering. */
    if (member->id == view->id && utils_view_leads(view))
        row->own = *view;
    else if (member->embedded)
        snprintf(row->error, sizeof(row->error), "an embedded node without a connection");
    else if (utils_view_ask(&job->remote, address, false, &row->own) != FTK_OK)
        snprintf(row->error, sizeof(row->error), "%s", ftk_error_last()->text);
    else if (strcmp(row->own.uuid, member->uuid) != 0)
        snprintf(row->error, sizeof(row->error), "%s: a different node responds at this address",
                 member->client);
}

struct survey {
    const struct utils_job *job;
    const struct utils_view *view;
    struct row *rows;
    atomic_size_t next;
};

static void
survey_run(void *context)
{
    struct survey *survey = context;

    for (size_t i; (i = atomic_fetch_add(&survey->next, 1)) < survey->view->count;) {
        memset(&survey->rows[i], 0, sizeof(*survey->rows));
        survey->rows[i].member = &survey->view->members[i];
        row_ask(survey->job, survey->view, &survey->rows[i]);
    }
}

/* Concurrently, because each member of a lost zone costs a timeout. */
static void
rows_ask(const struct utils_job *job, const struct utils_view *view, struct row *rows)
{
    struct survey survey = {.job = job, .view = view, .rows = rows};
    struct ftk_thread threads[SURVEY_THREADS] = {0};
    size_t count = 0;

    while (count < SURVEY_THREADS && count + 2 < view->count &&
           ftk_thread_start(&threads[count], "status", survey_run, &survey) == FTK_OK)
        count++;
    survey_run(&survey);
    while (count > 0)
        ftk_thread_join(&threads[--count]);
}

/* The leader of the latest term that any member knows; 0: none. */
static uint64_t
leader_find(const struct utils_view *view, const struct row *rows)
{
    uint64_t leader = 0, term = 0;

    if (utils_view_leads(view))
        return view->id;
    for (const struct row *row = rows; row < rows + view->count; row++) {
        if (row->error[0] == 0 &&
            (row->own.term > term || (row->own.term == term && leader == 0))) {
            leader = row->own.leader;
            term = row->own.term;
        }
    }
    for (const struct row *row = rows; row < rows + view->count; row++) {
        if (row->member->id == leader && row->error[0] == 0 && !utils_view_leads(&row->own))
            return 0;
    }
    return leader;
}

static void
row_merge(const struct utils_view *view, struct row *row, const struct row *other, uint64_t leader)
{
    const struct utils_member *seen = utils_view_member(&other->own, row->member->id);

    row->leads = row->member->id == leader;
    if (other->error[0] != 0 || seen == NULL)
        return;
    row->outrun |= seen->outrun != 0;
    row->embedded |= seen->embedded != 0;
    if (seen->lagging[0] != 0)
        row->lagging = seen->lagging;
    if (seen->connected && (seen->embedded || (leader != 0 && !utils_view_leads(view))))
        row->witness = other->member->id;
}

static bool
row_is_down(const struct row *row)
{
    return row->error[0] != 0 && row->witness == 0;
}

/* The command has no report of its replicas. */
static bool
row_is_unknown(const struct row *row)
{
    return row_is_down(row) || (row->error[0] != 0 && !row->embedded);
}

static const char *
row_role(const struct row *row)
{
    if (row_is_down(row))
        return "down";
    if (row->member->voter)
        return row->error[0] == 0 ? row->own.role : row->leads ? "leader" : "follower";
    if (row->member->standby && row->member->pending == 0)
        return "standby";
    return row->member->read_replica ? "replica" : "learner";
}

/* What keeps a member that is not down from doing its part; NULL: nothing. */
static const char *
row_trouble(const struct utils_view *view, const struct row *row)
{
    FTK_ASSERT(row->member != NULL);
    if (row->error[0] == 0 && row->own.lacks_bytes > 0)
        return "needs disk space for a snapshot";
    if (row->error[0] == 0 && row->own.stalled)
        return "cannot write to its disk";
    if (row->outrun)
        return UTILS_OUTRUN_TEXT;
    if (row->error[0] == 0 && row->own.fetching)
        return "fetching a snapshot";
    if (utils_view_leads(view) && row->member->id != view->id && !row->member->connected)
        return "not connected to the leader";
    if (row->lagging != NULL || (row->error[0] == 0 && row->own.behind > 0))
        return "not up to date";
    return NULL;
}

/* The replicas that are not up to date, as objects with a name and a state.  NULL: no memory. */
static json_t *
behind_json(const struct row *row)
{
    char list[sizeof(row->own.behind_list)] = "", *rest = list;
    json_t *json = json_array();

    if (row->error[0] == 0 && row->own.behind > 0)
        memcpy(list, row->own.behind_list, sizeof(list));
    else if (row->lagging != NULL && !row_is_down(row))
        snprintf(list, sizeof(list), "%s:lagging", row->lagging);
    while (rest != NULL) {
        char *state = strsep(&rest, ","), *name = strsep(&state, ":");

        if (state != NULL)
            ftk_json_append(&json, json_pack("{so,so}", "name", ftk_json_text(name), "state",
                                             ftk_json_text(state)));
    }
    return json;
}

static void
behind_print(const struct row *row)
{
    json_t *behind = behind_json(row), *replica;
    size_t n;

    json_array_foreach (behind, n, replica) {
        const char *name = json_string_value(json_object_get(replica, "name"));
        const char *state = json_string_value(json_object_get(replica, "state"));

        printf("%s%s %s", n == 0 ? " (" : ", ", strcmp(name, "*") == 0 ? "Redis data" : name,
               strcmp(state, "space") == 0 ? "needs space" : state);
    }
    if (n > 0 && row->error[0] == 0 && row->own.behind > n)
        printf(", and %" PRIu64 " more", row->own.behind - n);
    if (n > 0)
        putchar(')');
    json_decref(behind);
}

static void
row_print(const struct utils_view *view, const struct row *row, int width)
{
    const struct utils_member *member = row->member;
    const struct utils_view *own = &row->own;
    const char *trouble = row_trouble(view, row);
    char number[FTK_NUMBER_TEXT_MAX];

    FTK_ASSERT(member != NULL);
    printf("%4" PRIu64 "  %-*s  %-9s  ", member->id, width, member->client, row_role(row));
    if (row->error[0] == 0) {
        printf("%6" PRIu64 "  %11" PRIu64 "  %11" PRIu64 "  %13s  %s", own->term, own->durable,
               own->applied, ftk_count_text(number, own->keys), trouble != NULL ? trouble : "ok");
        if (own->lacks_bytes > 0)
            printf(": free %s more", ftk_bytes_text(number, own->lacks_bytes));
    } else {
        printf("%6s  %11s  %11s  %13s  ", "-", "-", "-", "-");
        if (row_is_down(row))
            printf("%s", row->error);
        else if (row->embedded)
            printf("embedded; %s", trouble != NULL ? trouble : "ok");
        else
            printf("connected to node %" PRIu64 ", but unreachable from here: %s", row->witness,
                   row->error);
    }
    behind_print(row);
    if (member->voter && (member->read_replica || member->standby))
        printf("; being demoted");
    if (member->leaving)
        printf("; leaving");
    if (member->replaces != 0)
        printf("; replaces %" PRIu64, member->replaces);
    putchar('\n');
}

static void
table_print(const struct utils_view *view, const struct row *rows, uint64_t leader,
            const struct utils_plan *plan)
{
    int width = (int)strlen("address");
    size_t voters = 0, working = 0;

    for (size_t i = 0; i < view->count; i++) {
        if ((int)strlen(view->members[i].client) > width)
            width = (int)strlen(view->members[i].client);
        voters += view->members[i].voter;
        working += view->members[i].voter && !row_is_down(&rows[i]) && !row_trouble(view, &rows[i]);
    }
    printf("cluster %s: ", view->cluster);
    if (leader != 0)
        printf("node %" PRIu64 " leads", leader);
    else
        printf("NO LEADER");
    printf("; %zu of %zu voters work, %zu needed%s\n\n", working, voters, voters / 2 + 1,
           view->changing ? "; a change is not committed yet" : "");
    printf("%4s  %-*s  %-9s  %6s  %11s  %11s  %13s  %s\n", "id", width, "address", "role", "term",
           "durable", "applied", "keys", "state");
    for (size_t i = 0; i < view->count; i++)
        row_print(view, &rows[i], width);
    if (utils_plan_is_used(plan)) {
        putchar('\n');
        utils_plan_print(plan, MOVES_SHOWN);
    }
}

static json_t *
member_json(const struct utils_view *view, const struct row *row)
{
    const struct utils_member *member = row->member;
    const struct utils_view *own = &row->own;
    json_t *json = json_object();

    ftk_json_set(&json, "id", ftk_json_count(member->id));
    ftk_json_set(&json, "uuid", ftk_json_text(member->uuid));
    ftk_json_set(&json, "address", ftk_json_text(member->client));
    ftk_json_set(&json, "peer_address", ftk_json_text(member->peer));
    ftk_json_set(&json, "voter", json_boolean(member->voter));
    ftk_json_set(&json, "read_replica", json_boolean(member->read_replica));
    ftk_json_set(&json, "standby", json_boolean(member->standby));
    ftk_json_set(&json, "outrun", json_boolean(row->outrun));
    ftk_json_set(&json, "leaving", json_boolean(member->leaving));
    ftk_json_set(&json, "replaces", ftk_json_count(member->replaces));
    ftk_json_set(&json, "connected", json_boolean(member->connected || member->id == view->id));
    ftk_json_set(&json, "role", ftk_json_text(row_role(row)));
    ftk_json_set(&json, "embedded", json_boolean(row->embedded));
    ftk_json_set(&json, "behind", behind_json(row));
    if (row_is_unknown(row))
        ftk_json_set(&json, "error", ftk_json_text(row->error));
    if (row->error[0] == 0) {
        ftk_json_set(&json, "version", ftk_json_text(own->version));
        ftk_json_set(&json, "term", ftk_json_count(own->term));
        ftk_json_set(&json, "durable", ftk_json_count(own->durable));
        ftk_json_set(&json, "commit", ftk_json_count(own->commit));
        ftk_json_set(&json, "applied", ftk_json_count(own->applied));
        ftk_json_set(&json, "keys", ftk_json_count(own->keys));
        ftk_json_set(&json, "fetching", json_boolean(own->fetching));
        ftk_json_set(&json, "lacks_bytes", ftk_json_count(own->lacks_bytes));
        ftk_json_set(&json, "stalled", json_boolean(own->stalled));
    }
    return json;
}

/* false: memory was refused. */
static bool
json_print(const struct utils_view *view, const struct row *rows, uint64_t leader,
           const struct utils_plan *plan)
{
    json_t *json = json_object(), *members = json_array();

    ftk_json_set(&json, "leader", ftk_json_count(leader));
    ftk_json_set(&json, "cluster", ftk_json_text(view->cluster));
    ftk_json_set(&json, "changing", json_boolean(view->changing));
    for (size_t i = 0; i < view->count; i++)
        ftk_json_append(&members, member_json(view, &rows[i]));
    ftk_json_set(&json, "members", members);
    if (utils_plan_is_used(plan))
        ftk_json_set(&json, "placement", utils_plan_json(plan));
    return ftk_json_print(stdout, json, JSON_INDENT(2));
}

/* The plan stays empty if the node does not reply. */
static void
plan_ask(struct utils_job *job, const struct utils_view *view, struct utils_plan *plan_out)
{
    *plan_out = (struct utils_plan){0};
    if (client_node_ask(&job->remote.channel, view->address, CLIENT_WORDS("KILN.CLUSTER", "PLAN"),
                        KILN_REPLY_BYTES) == FTK_OK)
        (void)utils_plan_parse(job->remote.channel.reply, plan_out);
}

/* Ask all members, and return the exit status.  *settles_out: it may be 0 in a moment. */
static int
members_survey(const struct utils_job *job, const struct utils_view *view, struct row *rows,
               uint64_t *leader_out, bool *settles_out)
{
    bool unknown = false, troubled = false;

    rows_ask(job, view, rows);
    *leader_out = leader_find(view, rows);
    for (size_t i = 0; i < view->count; i++) {
        for (size_t k = 0; k < view->count; k++)
            row_merge(view, &rows[i], &rows[k], *leader_out);
        unknown |= row_is_unknown(&rows[i]);
        troubled |= row_trouble(view, &rows[i]) != NULL;
    }
    *settles_out = troubled && !unknown;
    return *leader_out == 0 ? UTILS_LEADERLESS : unknown || troubled ? UTILS_DEGRADED : UTILS_OK;
}

int
utils_cluster_status(const struct utils_call *call)
{
    struct row *rows = NULL;
    struct utils_plan plan;
    struct utils_view view;
    struct utils_job job;
    uint64_t leader = 0;
    bool settles = true;
    int result = utils_job_begin(call, call->arguments[0], &job);

    if (result != UTILS_OK)
        return utils_job_end(&job, result);
    if (utils_given(call, UTILS_TIMEOUT))
        job.remote.channel.wait_ms = call->timeout_ms;
    job.remote.channel.deadline_ms = 0; /* a silent node must not use up the time of the others */
    for (int round = 0; settles && round < SETTLE_ROUNDS; round++) {
        ftk_status rc;

        if (round > 0)
            ftk_clock_sleep_ns(SETTLE_NS);
        ftk_free(rows);
        rc = utils_leader_view(&job.remote, &view);
        if ((rc != FTK_OK && rc != FTK_NOTFOUND) || FTK_NEW_ARRAY(&rows, view.count + 1) != FTK_OK)
            return utils_job_end(&job, utils_complain(call, "%s", ftk_error_last()->text));
        result = members_survey(&job, &view, rows, &leader, &settles);
    }
    plan_ask(&job, &view, &plan);
    if (result == UTILS_OK && !utils_plan_is_sound(&plan))
        result = UTILS_DEGRADED;
    if (!utils_given(call, UTILS_JSON))
        table_print(&view, rows, leader, &plan);
    else if (!json_print(&view, rows, leader, &plan))
        result = utils_complain(call, "out of memory for JSON");
    utils_plan_release(&plan);
    ftk_free(rows);
    return utils_job_end(&job, result);
}
