/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_placement.c -- kiln cluster add, drain, rebalance, set, place, split, where.
 *
 * Each change is one KILN.CLUSTER PLAN, after which the cluster makes the moves by itself.  The
 * command then only watches, so it can be interrupted and repeated at any time.
 */
#include "utils/cluster/kiln_placement.h"

#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "protocol/resp/resp_code.h"
#include "utils/cluster/kiln_cluster_job.h"
#include "utils/cluster/kiln_plan.h"

enum { WORDS_MAX = 16, NUMBER_BYTES = 24, WATCH_LOOKS = 4 };

struct request {
    int count;
    const char *words[WORDS_MAX + 1]; /* they end with NULL */
};

static void
request_add(struct request *request, const char *word)
{
    FTK_ASSERT(request->count < WORDS_MAX);
    request->words[request->count++] = word;
}

static struct request
request_begin(bool dry_run, const char *verb)
{
    struct request request = {2, {"KILN.CLUSTER", "PLAN"}};

    if (dry_run)
        request_add(&request, "DRYRUN");
    if (verb != NULL)
        request_add(&request, verb);
    return request;
}

/* NODE with the zone and weight of the command line. */
static struct request
node_request(const struct utils_call *call, bool dry_run, const char *id)
{
    struct request request = request_begin(dry_run, "NODE");

    request_add(&request, id);
    if (utils_given(call, UTILS_ZONE)) {
        request_add(&request, "ZONE");
        request_add(&request, call->values[UTILS_ZONE]);
    }
    if (utils_given(call, UTILS_WEIGHT)) {
        request_add(&request, "WEIGHT");
        request_add(&request, call->values[UTILS_WEIGHT]);
    }
    return request;
}

/* The old plan is released. */
static int
plan_ask(struct utils_job *job, struct request request, struct utils_plan *plan)
{
    int result = utils_job_ask(job, true, request.words);

    utils_plan_release(plan);
    if (result == UTILS_OK && utils_plan_parse(job->remote.channel.reply, plan) != FTK_OK)
        result = utils_complain(job->call, "%s", ftk_error_last()->text);
    return result;
}

/* ---- watching the moves ---- */

/* Leaves the description as the thread's last error. */
static void
moves_describe(const struct utils_plan *plan)
{
    size_t running = 0;

    for (size_t i = 0; i < plan->move_count; i++) {
        const struct utils_plan_move *move = &plan->moves[i];

        running += utils_plan_obstacle(move) == NULL && strcmp(move->state, "waiting") != 0;
    }
    FTK_FAIL(FTK_TIMEOUT, "moves left: %zu, of which %zu in flight", plan->move_count, running);
    if (running == 0 && utils_plan_obstacle(plan->moves) != NULL)
        FTK_FAIL(FTK_TIMEOUT, "moves left: %zu; %s cannot move to node %" PRIu64 ", because %s",
                 plan->move_count, plan->moves->partition, plan->moves->to,
                 utils_plan_obstacle(plan->moves));
}

/* Moves take as long as their data needs, so only --timeout limits the wait. */
static int
moves_await(struct utils_job *job, struct utils_plan *plan)
{
    uint64_t patience_ns = job->deadline_ns - job->begun_ns;
    int result = UTILS_OK;

    while (result == UTILS_OK && plan->move_count > 0) {
        moves_describe(plan);
        if (!utils_given(job->call, UTILS_TIMEOUT))
            job->deadline_ns = ftk_clock_ns() + patience_ns;
        if (ftk_clock_ns() >= job->deadline_ns)
            return utils_job_unfinished(job);
        utils_job_progress(job, ftk_error_last()->text);
        ftk_clock_sleep_ns((uint64_t)WATCH_LOOKS * UTILS_LOOK_EVERY_NS);
        result = plan_ask(job, request_begin(false, NULL), plan);
    }
    return result;
}

static int
plan_run(struct utils_job *job, struct request request)
{
    struct utils_plan plan = {0};
    int result = plan_ask(job, request, &plan);
    size_t moves = plan.move_count;
    const char *plural = moves == 1 ? "" : "s";

    if (result == UTILS_OK && utils_given(job->call, UTILS_DRY_RUN)) {
        utils_plan_print(&plan, SIZE_MAX);
        printf("dry run: %zu move%s would be needed; nothing was changed\n", moves, plural);
    } else if (result == UTILS_OK && utils_given(job->call, UTILS_BACKGROUND)) {
        printf("%zu move%s planned; kiln cluster status shows the progress\n", moves, plural);
    } else if (result == UTILS_OK && (result = moves_await(job, &plan)) == UTILS_OK) {
        utils_plan_print(&plan, 0);
        printf("%zu move%s done\n", moves, plural);
    }
    utils_plan_release(&plan);
    return result;
}

static int
command_run(const struct utils_call *call, struct request request)
{
    struct utils_job job;
    int result = utils_job_begin(call, call->arguments[0], &job);

    return utils_job_end(&job, result == UTILS_OK ? plan_run(&job, request) : result);
}

/* ---- the commands ---- */

int
utils_cluster_rebalance(const struct utils_call *call)
{
    return command_run(call,
                       request_begin(utils_given(call, UTILS_DRY_RUN),
                                     utils_given(call, UTILS_CANCEL) ? "CANCEL" : "REBALANCE"));
}

int
utils_cluster_drain(const struct utils_call *call)
{
    struct request request =
        node_request(call, utils_given(call, UTILS_DRY_RUN), call->arguments[1]);
    uint64_t id;

    if (!utils_id_take(call, call->arguments[1], &id))
        return UTILS_USAGE;
    request_add(&request, utils_given(call, UTILS_CANCEL) ? "UNDRAIN" : "DRAIN");
    if (utils_given(call, UTILS_CANCEL))
        request_add(&request, "REBALANCE");
    return command_run(call, request);
}

int
utils_cluster_set(const struct utils_call *call)
{
    uint64_t id;
    int result;

    if (!utils_id_take(call, call->arguments[1], &id))
        return UTILS_USAGE;
    if (!utils_given(call, UTILS_ZONE) && !utils_given(call, UTILS_WEIGHT)) {
        utils_complain(call, "specify --zone, --weight or both");
        return UTILS_USAGE;
    }
    result =
        command_run(call, node_request(call, utils_given(call, UTILS_DRY_RUN), call->arguments[1]));
    if (result == UTILS_OK && utils_given(call, UTILS_WEIGHT))
        puts("a new weight moves copies at the next kiln cluster rebalance");
    return result;
}

int
utils_cluster_place(const struct utils_call *call)
{
    struct request request = request_begin(utils_given(call, UTILS_DRY_RUN), "PIN");
    uint64_t id;

    request_add(&request, call->arguments[1]);
    for (int i = 2; i < call->argument_count; i++) {
        if (!utils_id_take(call, call->arguments[i], &id))
            return UTILS_USAGE;
        request_add(&request, call->arguments[i]);
    }
    return command_run(call, request);
}

int
utils_cluster_departure_preview(const struct utils_call *call)
{
    bool replaces = call->argument_count > 2;
    struct request request = request_begin(true, replaces ? "REPLACE" : "NODE");
    uint64_t id;

    if (!utils_id_take(call, call->arguments[1], &id))
        return UTILS_USAGE;
    request_add(&request, call->arguments[1]);
    if (!replaces)
        request_add(&request, "DRAIN");
    return command_run(call, request);
}

/* The dry run also checks the zone and the weight, before any node joins. */
static struct request
newcomers_request(const struct utils_call *call, char count_text[NUMBER_BYTES])
{
    struct request request = node_request(call, true, "0");

    snprintf(count_text, NUMBER_BYTES, "%d", call->argument_count - 1);
    request_add(&request, "COUNT");
    request_add(&request, count_text);
    request_add(&request, "REBALANCE");
    return request;
}

static int
newcomers_add(struct utils_job *job, struct utils_plan *plan)
{
    const struct utils_call *call = job->call;
    bool describes = utils_given(call, UTILS_ZONE) || utils_given(call, UTILS_WEIGHT);
    int result = UTILS_OK;
    char text[NUMBER_BYTES];
    uint64_t id;

    if (describes)
        result = plan_ask(job, newcomers_request(call, text), plan);
    for (int i = 1; result == UTILS_OK && i < call->argument_count; i++) {
        result = utils_job_change(
            job, (struct load_change){.kind = UTILS_JOIN, .address = call->arguments[i]}, &id);
        snprintf(text, sizeof(text), "%" PRIu64, id);
        if (result == UTILS_OK)
            result = plan_ask(
                job, describes ? node_request(call, false, text) : request_begin(false, NULL),
                plan);
    }
    return result;
}

int
utils_cluster_add(const struct utils_call *call)
{
    struct utils_plan plan = {0};
    char text[NUMBER_BYTES];
    struct utils_job job;
    int result;

    for (int i = 1; i < call->argument_count; i++) {
        if (!utils_address_check(call, call->arguments[i]))
            return UTILS_USAGE;
    }
    if (utils_given(call, UTILS_DRY_RUN))
        return command_run(call, newcomers_request(call, text));
    result = utils_job_begin(call, call->arguments[0], &job);
    if (result == UTILS_OK)
        result = newcomers_add(&job, &plan);
    if (result == UTILS_OK && utils_plan_is_used(&plan))
        result = plan_run(&job, request_begin(false, "REBALANCE"));
    utils_plan_release(&plan);
    return utils_job_end(&job, result);
}

/* ---- split ---- */

/* `name` is a database, or one of its partitions. */
static bool
names_database(const char *name, const char *database)
{
    size_t size = strcspn(name, ".");

    return strlen(database) == size && memcmp(database, name, size) == 0;
}

/* All zero if the plan has none, as after a drop. */
static const struct utils_plan_split *
split_find(const struct utils_plan *plan, const char *name)
{
    static const struct utils_plan_split none;

    for (size_t i = 0; i < plan->split_count; i++) {
        if (names_database(name, plan->splits[i].database))
            return &plan->splits[i];
    }
    return &none;
}

static int
splits_await(struct utils_job *job, struct utils_plan *plan)
{
    const uint64_t patience_ns = job->deadline_ns - job->begun_ns;
    const struct utils_plan_split *split;
    int result = UTILS_OK;

    while (result == UTILS_OK && (split = split_find(plan, job->call->arguments[1]))->left > 0) {
        FTK_FAIL(FTK_TIMEOUT, "splits left: %" PRIu64 "; about %" PRIu64 " %% of one is copied",
                 split->left,
                 split->copied < split->bytes ? 100 * split->copied / split->bytes
                 : split->bytes > 0           ? 99
                                              : 0);
        if (!utils_given(job->call, UTILS_TIMEOUT))
            job->deadline_ns = ftk_clock_ns() + patience_ns;
        if (ftk_clock_ns() >= job->deadline_ns)
            return utils_job_unfinished(job);
        utils_job_progress(job, ftk_error_last()->text);
        ftk_clock_sleep_ns((uint64_t)WATCH_LOOKS * UTILS_LOOK_EVERY_NS);
        result = plan_ask(job, request_begin(false, NULL), plan);
    }
    if (result == UTILS_OK && split->database[0] == 0)
        return utils_complain(job->call, "the database was dropped");
    if (result == UTILS_OK && split->problem[0] != 0)
        return utils_complain(job->call, "the split was cancelled: %s", split->problem);
    return result;
}

/* Print the nodes, and what the plan has about one database. */
static void
outcome_print(const struct utils_plan *plan, const char *name)
{
    struct utils_plan_split split = *split_find(plan, name);
    struct utils_plan own = {
        .node_count = plan->node_count, .nodes = plan->nodes, .split_count = 1, .splits = &split};

    for (size_t i = 0; i < plan->database_count; i++) {
        if (names_database(name, plan->databases[i].name)) {
            own.databases = &plan->databases[i];
            own.database_count = 1;
        }
    }
    utils_plan_print(&own, 0);
    if (plan->move_count > 0)
        printf("copies still to move between nodes: %zu; kiln cluster status lists them\n",
               plan->move_count);
}

static bool
is_not_found(const kiln_reply *reply)
{
    return reply != NULL && reply->type == KILN_REPLY_ERROR &&
           resp_code_is((struct ftk_span){(const uint8_t *)reply->data, reply->size}, "NOTFOUND");
}

/* A request that may have been stored is not repeated, because it would split the half again. */
static int
split_run(struct utils_job *job, struct request request, bool splits)
{
    const char *name = job->call->arguments[1];
    struct utils_plan plan = {0};
    int result = utils_job_ask(job, !splits, request.words);

    if (result != UTILS_OK && is_not_found(job->remote.channel.reply) && strchr(name, '.') == NULL)
        utils_complain(job->call, "a database without partitions cannot be split; create one with "
                                  "--partitions, and copy the data with kiln export and import");
    if (result == UTILS_OK && utils_plan_parse(job->remote.channel.reply, &plan) != FTK_OK)
        result = utils_complain(job->call, "%s", ftk_error_last()->text);
    if (result == UTILS_OK && splits && !utils_given(job->call, UTILS_BACKGROUND))
        result = splits_await(job, &plan);
    if (result == UTILS_OK)
        outcome_print(&plan, name);
    utils_plan_release(&plan);
    return result;
}

int
utils_cluster_split(const struct utils_call *call)
{
    static const struct ftk_number_rule size = {FTK_NUMBER_SIZE, 0, INT64_MAX};
    struct request request = request_begin(false, "SPLIT");
    const bool sets = utils_given(call, UTILS_ABOVE), cancels = utils_given(call, UTILS_CANCEL);
    char text[NUMBER_BYTES];
    struct utils_job job;
    uint64_t above = 0;
    int result;

    if (sets && cancels)
        return utils_usage_fault(call, "--above and --cancel exclude each other");
    if (!utils_number(call, UTILS_ABOVE, size, &above))
        return UTILS_USAGE;
    snprintf(text, sizeof(text), "%" PRIu64, above);
    request_add(&request, call->arguments[1]);
    if (sets || cancels)
        request_add(&request, sets ? "ABOVE" : "CANCEL");
    if (sets)
        request_add(&request, text);
    result = utils_job_begin(call, call->arguments[0], &job);
    return utils_job_end(&job,
                         result == UTILS_OK ? split_run(&job, request, !sets && !cancels) : result);
}

/* ---- where ---- */

static bool
place_print(const char *name, const kiln_reply *reply)
{
    if (reply->count != 2)
        return false;
    if (reply->elements[0].type == KILN_REPLY_INT)
        printf("partition %s.%" PRId64 "\n", name, reply->elements[0].integer);
    else
        printf("database %s is not partitioned\n", name);
    for (size_t i = 0; i < reply->elements[1].count; i++) {
        const kiln_reply *row = &reply->elements[1].elements[i], *copy = row->elements;

        if (row->count < 3)
            return false;
        printf("node %" PRId64 " at %s%s%s%s\n", copy[0].integer, copy[1].data,
               copy[2].size > 0 ? " in zone " : "", copy[2].data, i == 0 ? ", the leader" : "");
    }
    return true;
}

int
utils_cluster_where(const struct utils_call *call)
{
    char **last = call->arguments + call->argument_count - 2;
    const char *by = utils_given(call, UTILS_ID) ? "ID" : "KEY";
    struct utils_job job;
    int result = utils_job_begin_optional(call, 2, &job);

    job.reads = true;
    if (result == UTILS_OK)
        result = utils_job_ask(&job, true, CLIENT_TEXTS("KILN.DB", "WHERE", last[0], by, last[1]));
    if (result == UTILS_OK && !place_print(last[0], job.remote.channel.reply))
        result = utils_complain(call, "the reply is not a list of nodes");
    return utils_job_end(&job, result);
}
