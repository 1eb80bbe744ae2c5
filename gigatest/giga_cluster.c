/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_cluster.c -- see giga_cluster.h.
 *
 * The load is cut into *chunks*, one transaction each.  Chunk c belongs to partition c modulo the
 * number of partitions.  A chunk requires its first record to be absent, so repeating it after a
 * resume adds nothing twice.  No chunk starts more than WINDOW chunks after the oldest unfinished
 * one, so a resumed load needs to go back only that far.
 *
 * With --durability lazy, each thread gives its chunks to a loader of the client, and waits only
 * for every LAZY_RECORDS records.  A loader keeps no chunk atomic, so that load cannot be resumed.
 */
#include "gigatest/giga_cluster.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/status.h"
#include "gigatest/giga_cluster_internal.h"
#include "gigatest/giga_database.h"

enum { WINDOW = 256, TXN_MAX = 20000, LINE_BYTES = 160, CHANGE_TRIES = 5, LAZY_RECORDS = 50000 };
#define IDLE UINT64_MAX
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static atomic_bool has_doubt; /* a failure has left a commit in doubt */

bool
giga_cluster__fail(const char *what, const char *why)
{
    if (why == NULL && kiln_client_error()->status == KILN_IN_DOUBT)
        has_doubt = true;
    fprintf(stderr, "gigatest: %s: %s\n", what, why != NULL ? why : kiln_client_error()->text);
    return false;
}

kiln_status
giga_cluster__run(const struct giga_cluster *cluster, const kiln_client_call *call, size_t count,
                  const char *const *words, const size_t *sizes, kiln_reply **reply_out)
{
    kiln_client_batch *batch;
    kiln_status status = kiln_client_batch_new(&batch);

    if (reply_out != NULL)
        *reply_out = NULL;
    if (status != KILN_OK)
        return status;
    (void)kiln_client_batch_words(batch, count, words, sizes);
    status = kiln_client_transact(cluster->client, batch, call, reply_out);
    kiln_client_batch_free(batch);
    return status;
}

kiln_status
giga_cluster__count(const struct giga_cluster *cluster, uint32_t partition, const char *node,
                    uint64_t *count_out)
{
    static const char *const words[] = {"COUNT", "person"};
    const kiln_client_call call = {.size = sizeof(call),
                                   .flags = KILN_CLIENT_PARTITION |
                                            (node != NULL ? KILN_CLIENT_STALE : 0),
                                   .partition = partition,
                                   .node = node};
    kiln_reply *reply;
    kiln_status status = giga_cluster__run(cluster, &call, 2, words, NULL, &reply);

    *count_out = status == KILN_OK ? (uint64_t)reply->elements[0].integer : 0;
    kiln_client_reply_free(reply);
    return status;
}

uint64_t
giga_cluster__share(const struct giga_cluster *cluster, uint32_t partition)
{
    uint64_t count = cluster->model.plan.count;

    return count / cluster->partitions +
           (partition > 0 && partition <= count % cluster->partitions);
}

static bool
is_lazy(const struct giga_cluster *cluster)
{
    return cluster->options->durability == KILN_LAZY;
}

/* ---- the database ---- */

static bool
database_drop(struct giga_cluster *cluster)
{
    kiln_status status = KILN_IN_DOUBT;

    for (int tries = 0; status == KILN_IN_DOUBT && tries < CHANGE_TRIES; tries++)
        status = kiln_client_drop(cluster->client);
    return status == KILN_OK || status == KILN_NOTFOUND ||
           giga_cluster__fail("cannot drop the database", NULL);
}

static bool
database_create(struct giga_cluster *cluster)
{
    const struct giga_options *options = cluster->options;
    char plan[GIGA_PLAN_BYTES], record[GIGA_PLAN_BYTES + LINE_BYTES];
    const char *const words[] = {"CONTAINER", "gigatest", "PUT", "gigatest", "1", record};
    kiln_status status = KILN_IN_DOUBT;
    int tries = 0;

    for (; status == KILN_IN_DOUBT && tries < CHANGE_TRIES; tries++)
        status = kiln_client_create(cluster->client, options->partitions, options->copies);
    if (status != KILN_OK && (status != KILN_EXISTS || tries == 1))
        return giga_cluster__fail(
            "cannot create the database",
            status == KILN_EXISTS
                ? "it already exists: --resume continues it, --overwrite drops it first"
                : NULL);
    giga_plan_text(&options->plan, plan);
    snprintf(record, sizeof(record), "{\"options\":\"%s\",\"txn\":%u%s}", plan, options->txn,
             is_lazy(cluster) ? ",\"lazy\":1" : "");
    return (giga_cluster__run(cluster, NULL, 2, words, NULL, NULL) == KILN_OK &&
            giga_cluster__run(cluster, NULL, 4, words + 2, NULL, NULL) == KILN_OK) ||
           giga_cluster__fail("cannot store the plan", NULL);
}

static bool
plan_read(struct giga_cluster *cluster)
{
    static const char *const words[] = {"GET", "gigatest", "1"};
    kiln_reply *reply = NULL;
    struct giga_plan plan;
    const char *text;
    uint32_t partitions;
    json_t *json;
    bool good, was_lazy;

    if (kiln_client_partitions(cluster->client, &partitions) != KILN_OK ||
        giga_cluster__run(cluster, NULL, 3, words, NULL, &reply) != KILN_OK)
        return giga_cluster__fail("cannot read the plan of the load", NULL);
    json = json_loads(reply->elements[0].data, 0, NULL);
    text = json_string_value(json_object_get(json, "options"));
    good = text != NULL && giga_plan_parse(text, strlen(text), &plan);
    cluster->txn = (uint64_t)json_integer_value(json_object_get(json, "txn"));
    was_lazy = json_object_get(json, "lazy") != NULL;
    cluster->partitioned = partitions > 0;
    cluster->partitions = partitions > 0 ? partitions : 1;
    json_decref(json);
    kiln_client_reply_free(reply);
    if (!good || cluster->txn == 0 || cluster->txn > TXN_MAX)
        return giga_cluster__fail("cannot read the plan of the load", "it is missing or invalid");
    if (was_lazy && cluster->options->resume)
        return giga_cluster__fail("cannot resume a load with --durability lazy",
                                  "--overwrite starts it again");
    giga_model_init(&cluster->model, &plan);
    cluster->model.loaded = plan.count;
    return true;
}

/* Definitions can be repeated, so a resumed load makes them too. */
static bool
schema_define(struct giga_cluster *cluster)
{
    static const char *const name[] = {"INDEX", "person", "name", "last,first"};
    static const char *const age[] = {"INDEX", "person", "age", "age"};
    const char *words[19] = {"FIELD", "first", "text", "FIELD",     "last",  "text",
                             "FIELD", "age",   "int",  "CONTAINER", "person"};
    size_t count = 11;
    kiln_reply *reply;

    for (size_t i = 0; (cluster->model.plan.indexes & GIGA_INDEX_NAME) && i < COUNT_OF(name); i++)
        words[count++] = name[i];
    for (size_t i = 0; (cluster->model.plan.indexes & GIGA_INDEX_AGE) && i < COUNT_OF(age); i++)
        words[count++] = age[i];
    if (giga_cluster__run(cluster, NULL, count, words, NULL, &reply) != KILN_OK)
        return giga_cluster__fail("cannot define the schema", NULL);
    cluster->first = (kiln_field)reply->elements[0].integer;
    cluster->last = (kiln_field)reply->elements[1].integer;
    cluster->age = (kiln_field)reply->elements[2].integer;
    kiln_client_reply_free(reply);
    for (uint32_t p = 0; cluster->options->resume && p < cluster->partitions; p++) {
        uint64_t records;

        if (giga_cluster__count(cluster, p, NULL, &records) != KILN_OK)
            return giga_cluster__fail("cannot count the records", NULL);
        cluster->before += records;
    }
    return true;
}

/* ---- the load ---- */

/* The object at a position of a partition's load.  `scatter` orders the partition's ids. */
static uint64_t
object_at(const struct giga_cluster *cluster, uint32_t partition,
          const struct giga_permute *scatter, uint64_t position, struct giga_state *state_out)
{
    uint64_t id;

    if (!cluster->partitioned)
        return giga_model_load(&cluster->model, position, state_out);
    if (cluster->model.plan.ids == GIGA_IDS_SCATTERED)
        position = giga_permute_forward(scatter, position);
    id = position * cluster->partitions + (partition > 0 ? partition : cluster->partitions);
    giga_model_state(&cluster->model, id, 0, state_out);
    return id;
}

/* Returns the number of its records.  The last chunk of a partition may have none. */
static uint64_t
chunk_build(const struct giga_cluster *cluster, uint64_t chunk, kiln_client_batch *batch)
{
    uint32_t partition = (uint32_t)(chunk % cluster->partitions);
    uint64_t share = giga_cluster__share(cluster, partition);
    uint64_t begin = chunk / cluster->partitions * cluster->txn, position = begin;
    kiln_item items[] = {{.field = cluster->first, .type = KILN_TEXT},
                         {.field = cluster->last, .type = KILN_TEXT},
                         {.field = cluster->age, .type = KILN_INT}};
    char first[24];
    const char *const expect[] = {"EXPECT", "person", first, "ABSENT"};
    struct giga_permute scatter;

    giga_permute_init(&scatter, share > 0 ? share : 1, cluster->model.plan.seed + partition);
    kiln_client_batch_clear(batch);
    for (; position < share && position < begin + cluster->txn; position++) {
        struct giga_state state;
        uint64_t id = object_at(cluster, partition, &scatter, position, &state);
        const struct giga_name *given = &cluster->names->given[state.given];
        const struct giga_name *family = &cluster->names->family[state.family];

        if (position == begin && !is_lazy(cluster)) {
            snprintf(first, sizeof(first), "%" PRIu64, id);
            (void)kiln_client_batch_words(batch, COUNT_OF(expect), expect, NULL);
        }
        items[0].data = (kiln_slice){given->text, given->size};
        items[1].data = (kiln_slice){family->text, family->size};
        items[2].integer = state.age;
        (void)kiln_client_batch_load(batch, "person", id, items, COUNT_OF(items));
    }
    return position - begin;
}

/* *added_out is 0 if an earlier run has committed the chunk. */
static bool
chunk_send(struct giga_cluster *cluster, kiln_client_batch *batch, uint64_t chunk,
           uint64_t *added_out)
{
    const kiln_client_call call = {.size = sizeof(call),
                                   .flags = KILN_CLIENT_PARTITION,
                                   .partition = (uint32_t)(chunk % cluster->partitions)};
    uint64_t begin_ns = ftk_clock_ns();
    kiln_status status;

    if ((*added_out = chunk_build(cluster, chunk, batch)) == 0)
        return true;
    status = kiln_client_transact(cluster->client, batch, &call, NULL);
    giga_histogram_add(&cluster->commits, ftk_clock_ns() - begin_ns);
    *added_out = status == KILN_OK ? *added_out : 0;
    return status == KILN_OK || status == KILN_CONFLICT ||
           giga_cluster__fail("a transaction failed", NULL);
}

/* *added_out counts the records of the worker that have committed during this call. */
static bool
lazy_flush(struct giga_worker *worker, uint64_t *added_out)
{
    uint64_t begin_ns = ftk_clock_ns();

    *added_out = 0;
    if (kiln_client_loader_flush(worker->loader) != KILN_OK)
        return giga_cluster__fail("a transaction failed", NULL);
    giga_histogram_add(&worker->cluster->commits, ftk_clock_ns() - begin_ns);
    *added_out = worker->unconfirmed;
    worker->unconfirmed = 0;
    return true;
}

static bool
lazy_send(struct giga_worker *worker, kiln_client_batch *batch, uint64_t chunk, uint64_t *added_out)
{
    uint64_t count = chunk_build(worker->cluster, chunk, batch);

    *added_out = 0;
    if (count > 0 && kiln_client_loader_add(worker->loader, batch) != KILN_OK)
        return giga_cluster__fail("a transaction failed", NULL);
    worker->unconfirmed += count;
    return worker->unconfirmed < LAZY_RECORDS || lazy_flush(worker, added_out);
}

/* With the mutex held, or without workers. */
static void
sample_add(struct giga_cluster *cluster, uint64_t now_ns)
{
    struct giga_histogram_copy all, recent;

    giga_histogram_copy(&cluster->commits, &all);
    recent = all;
    giga_histogram_since(&recent, &cluster->sampled);
    cluster->sampled = all;
    giga_series_add(&cluster->series,
                    &(struct giga_sample){.ns = now_ns - cluster->start_ns,
                                          .work = cluster->added,
                                          .commit_p50_ns = giga_histogram_percentile(&recent, 0.5),
                                          .commit_p99_ns = giga_histogram_percentile(&recent, 0.99),
                                          .commit_max_ns = recent.max});
}

/* With the mutex held. */
static void
leader_note(struct giga_cluster *cluster, uint32_t partition, const char *leader, uint64_t now_ns)
{
    struct giga_partition *at = &cluster->at[partition];
    uint64_t pause_ms = (now_ns - at->commit_ns) / 1000000;
    double seconds = (double)(now_ns - cluster->start_ns) / 1e9;
    char which[40] = "";

    if (at->leader[0] != 0 && strcmp(leader, at->leader) != 0) {
        json_t *failover =
            json_pack("{sf,sI,so,so}", "at_seconds", seconds, "pause_ms", (json_int_t)pause_ms,
                      "from", ftk_json_text(at->leader), "to", ftk_json_text(leader));

        if (cluster->partitioned) {
            ftk_json_set(&failover, "partition", json_integer(partition));
            snprintf(which, sizeof(which), " of partition %" PRIu32, partition);
        }
        ftk_json_append(&cluster->failovers, failover);
        if (!cluster->options->quiet)
            printf("%7.2f s  failover%s from %s to %s: commits paused for %" PRIu64 " ms\n",
                   seconds, which, at->leader, leader, pause_ms);
    }
    snprintf(at->leader, sizeof(at->leader), "%s", leader);
    at->commit_ns = now_ns;
}

/* With the mutex held, so that the leaders of a partition are seen in their order. */
static void
commit_note(struct giga_cluster *cluster, uint32_t partition, uint64_t added)
{
    uint64_t now_ns = ftk_clock_ns();
    kiln_reply *where = NULL;

    cluster->added += added;
    if (giga_series_due(&cluster->series, now_ns - cluster->start_ns))
        sample_add(cluster, now_ns);
    if (added > 0 && kiln_client_where(cluster->client, NULL, 0, partition, &where) == KILN_OK)
        leader_note(cluster, partition, where->elements[1].elements[0].data, now_ns);
    kiln_client_reply_free(where);
    if (now_ns < cluster->line_ns)
        return;
    cluster->line_ns = now_ns + cluster->options->interval_ms * 1000000;
    if (!cluster->options->quiet)
        printf("%7.2f s  %" PRIu64 " of %" PRIu64 " objects\n",
               (double)(now_ns - cluster->start_ns) / 1e9, cluster->before + cluster->added,
               cluster->model.plan.count);
}

static bool
window_is_full(const struct giga_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->options->threads; i++)
        if (cluster->workers[i].chunk != IDLE &&
            cluster->chunk_next >= cluster->workers[i].chunk + WINDOW)
            return true;
    return false;
}

static void
work(void *context)
{
    struct giga_worker *worker = context;
    struct giga_cluster *cluster = worker->cluster;
    uint64_t round = cluster->txn * cluster->partitions; /* records in a chunk of each partition */
    uint64_t chunks = (cluster->model.plan.count + round - 1) / round * cluster->partitions;
    uint64_t added;
    kiln_client_batch *batch;
    bool good = (kiln_client_batch_new(&batch) == KILN_OK &&
                 (!is_lazy(cluster) ||
                  kiln_client_loader_open(cluster->client, NULL, &worker->loader) == KILN_OK)) ||
                giga_cluster__fail("cannot load", NULL);

    ftk_mutex_lock(&cluster->mutex);
    cluster->failed |= !good;
    while (!cluster->failed && cluster->chunk_next < chunks) {
        uint64_t chunk;

        if (window_is_full(cluster)) {
            ftk_cond_wait(&cluster->progress, &cluster->mutex);
            continue;
        }
        chunk = cluster->chunk_next++;
        worker->chunk = is_lazy(cluster) ? IDLE : chunk;
        ftk_mutex_unlock(&cluster->mutex);
        good = is_lazy(cluster) ? lazy_send(worker, batch, chunk, &added)
                                : chunk_send(cluster, batch, chunk, &added);
        ftk_mutex_lock(&cluster->mutex);
        worker->chunk = IDLE;
        cluster->failed |= !good;
        if (good)
            commit_note(cluster, (uint32_t)(chunk % cluster->partitions), added);
        ftk_cond_broadcast(&cluster->progress);
    }
    ftk_mutex_unlock(&cluster->mutex);
    if (good && worker->unconfirmed > 0) {
        good = lazy_flush(worker, &added);
        ftk_mutex_lock(&cluster->mutex);
        cluster->failed |= !good;
        cluster->added += added;
        ftk_mutex_unlock(&cluster->mutex);
    }
    kiln_client_loader_abort(worker->loader);
    kiln_client_batch_free(batch);
}

static bool
load(struct giga_cluster *cluster)
{
    uint32_t threads = cluster->options->threads;
    uint64_t done = cluster->before / cluster->txn;

    cluster->chunk_next = done > WINDOW ? done - WINDOW : 0;
    cluster->start_ns = ftk_clock_ns();
    sample_add(cluster, cluster->start_ns);
    ftk_mutex_lock(&cluster->mutex);
    for (struct giga_worker *worker = cluster->workers; worker < cluster->workers + threads;
         worker++) {
        *worker = (struct giga_worker){.cluster = cluster, .chunk = IDLE};
        if (ftk_thread_start(&worker->thread, "giga-load", work, worker) != FTK_OK)
            cluster->failed = !giga_cluster__fail("cannot start a thread", ftk_error_last()->text);
    }
    ftk_mutex_unlock(&cluster->mutex);
    for (uint32_t i = 0; i < threads; i++)
        ftk_thread_join(&cluster->workers[i].thread);
    sample_add(cluster, ftk_clock_ns());
    cluster->seconds = (double)(ftk_clock_ns() - cluster->start_ns) / 1e9;
    if (!cluster->failed && !cluster->options->quiet)
        printf("loaded %" PRIu64 " objects in %.2f s: %.0f objects/s; failovers: %zu\n",
               cluster->added, cluster->seconds, (double)cluster->added / cluster->seconds,
               json_array_size(cluster->failovers));
    return !cluster->failed;
}

/* ---- the run ---- */

static bool
json_write(const struct giga_cluster_report *report, FILE *out)
{
    return ftk_json_print(
        out,
        json_pack("{sb,sI,sI,sf,sf,sI,sI,sI,sI,sI,sO}", "ok", report->good, "count",
                  (json_int_t)report->plan->count, "objects_added", (json_int_t)report->added,
                  "seconds", report->seconds, "objects_per_second",
                  report->seconds > 0 ? (double)report->added / report->seconds : 0.0,
                  "commit_p50_ns", (json_int_t)giga_histogram_percentile(&report->commits, 0.5),
                  "commit_p99_ns", (json_int_t)giga_histogram_percentile(&report->commits, 0.99),
                  "commit_max_ns", (json_int_t)report->commits.max, "members",
                  (json_int_t)report->members, "members_verified", (json_int_t)report->verified,
                  "failovers", report->failovers),
        JSON_INDENT(2));
}

/* Returns `good`, unless a report cannot be written. */
static bool
reports_write(const struct giga_cluster *cluster, struct giga_output outputs[2], bool good)
{
    struct giga_cluster_report report = {.options = cluster->options,
                                         .plan = &cluster->model.plan,
                                         .database = cluster->name,
                                         .series = &cluster->series,
                                         .failovers = cluster->failovers,
                                         .added = cluster->added,
                                         .txn = cluster->txn,
                                         .seconds = cluster->seconds,
                                         .members = cluster->members,
                                         .verified = cluster->verified,
                                         .good = good};

    giga_histogram_copy(&cluster->commits, &report.commits);
    for (struct giga_output *output = outputs; output < outputs + 2; output++) {
        bool (*write)(const struct giga_cluster_report *, FILE *) =
            output == outputs ? json_write : giga_report_html_cluster;

        if (output->file != NULL &&
            !giga_output_end(output, giga_output_begin(output) && write(&report, output->file)))
            good = giga_cluster__fail(output->path,
                                      errno != 0 ? strerror(errno) : "cannot write the report");
    }
    return good;
}

static bool
options_fit(const struct giga_options *options)
{
    static const enum giga_option supported[] = {
        GIGA_OPT_CLUSTER,  GIGA_OPT_DB,        GIGA_OPT_TXN,           GIGA_OPT_ORDER,
        GIGA_OPT_IDS,      GIGA_OPT_INDEX,     GIGA_OPT_SEED,          GIGA_OPT_THREADS,
        GIGA_OPT_VERIFY,   GIGA_OPT_RESUME,    GIGA_OPT_REMOVE,        GIGA_OPT_OVERWRITE,
        GIGA_OPT_KEEP,     GIGA_OPT_INTERVAL,  GIGA_OPT_JSON,          GIGA_OPT_PLAIN,
        GIGA_OPT_QUIET,    GIGA_OPT_USER,      GIGA_OPT_PASSWORD_FILE, GIGA_OPT_TLS_CA,
        GIGA_OPT_TLS_CERT, GIGA_OPT_TLS_KEY,   GIGA_OPT_HTML,          GIGA_OPT_PARTITIONS,
        GIGA_OPT_COPIES,   GIGA_OPT_DURABILITY};
#define X(id, name, argument, again, help) "--" name,
    static const char *const names[] = {GIGA_OPTIONS(X)};
#undef X
    bool given[GIGA_OPT_COUNT];

    memcpy(given, options->given, sizeof(given));
    for (size_t i = 0; i < sizeof(supported) / sizeof(supported[0]); i++)
        given[supported[i]] = false;
    for (size_t id = 0; id < GIGA_OPT_COUNT; id++)
        if (given[id])
            return giga_cluster__fail(names[id], "not supported with --cluster");
    if (options->durability == KILN_OS)
        return giga_cluster__fail("--durability", "with --cluster it is full or lazy");
    if (options->durability == KILN_LAZY && options->resume)
        return giga_cluster__fail("--resume", "with --cluster it needs --durability full");
    if (options->txn > TXN_MAX)
        return giga_cluster__fail("--txn", "the limit with --cluster is 20000");
    return options->copies == 0 || options->partitions != 0 ||
           giga_cluster__fail("--copies", "it needs --partitions");
}

/* Returns the exit status of a failure, or 0. */
static int
client_connect(struct giga_cluster *cluster)
{
    const char *const *text = cluster->options->text;
    const struct ftk_login *login = &cluster->options->login;
    kiln_client_options options = {.size = sizeof(options),
                                   .timeout_ms = GIGA_PATIENCE_MS,
                                   .user = text[GIGA_OPT_USER],
                                   .password_file = text[GIGA_OPT_PASSWORD_FILE],
                                   .tls_ca = text[GIGA_OPT_TLS_CA],
                                   .tls_cert = text[GIGA_OPT_TLS_CERT],
                                   .tls_key = text[GIGA_OPT_TLS_KEY]};
    struct ftk_buffer url = {0};
    char cause[FTK_ERROR_TEXT_MAX];
    kiln_status status;

    if (options.user == NULL && login->user[0] != 0)
        options.user = login->user;
    if (options.password_file == NULL && login->password[0] != 0)
        options.password = login->password;
    ftk_buffer_printf(&url, "kiln://%s/%s", text[GIGA_OPT_CLUSTER], cluster->name);
    status =
        kiln_client_open(url.failed ? "" : (const char *)url.bytes, &options, &cluster->client);
    ftk_buffer_release(&url);
    if (status == KILN_OK)
        return 0;
    /* The addresses are the cause if another one is accepted.  Opening connects to nothing. */
    snprintf(cause, sizeof(cause), "%s", kiln_client_error()->text);
    if (kiln_client_open("kiln://127.0.0.1:1/gigatest", &options, &cluster->client) != KILN_OK)
        return !giga_cluster__fail("cannot start", cause);
    (void)giga_cluster__fail("--cluster", "expected a list of HOST:PORT, separated by commas");
    return 2;
}

static bool
run(struct giga_cluster *cluster)
{
    const struct giga_options *options = cluster->options;

    if (cluster->names == NULL || cluster->failovers == NULL)
        return giga_cluster__fail("cannot start", "out of memory");
    if (options->overwrite && !database_drop(cluster))
        return false;
    if (!options->resume && !options->verify_only && !database_create(cluster))
        return false;
    return plan_read(cluster) &&
           (options->verify_only || (schema_define(cluster) && load(cluster))) &&
           giga_cluster__survey(cluster, options->verify) &&
           (!options->remove || database_drop(cluster));
}

int
giga_cluster_main(const struct giga_options *options)
{
    static struct giga_cluster cluster;
    struct giga_output outputs[2];
    char error[512];
    bool good;
    int status;

    cluster.options = options;
    cluster.name = options->given[GIGA_OPT_DB] ? options->db : "gigatest";
    if (!options_fit(options) || (status = client_connect(&cluster)) == 2)
        return 2;
    if (!giga_outputs_open(options->json, options->html, outputs, error, sizeof(error))) {
        kiln_client_close(cluster.client);
        return !giga_cluster__fail("cannot start", error);
    }
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stdout, NULL, _IOLBF, 0);
    cluster.names = giga_names_new();
    cluster.failovers = json_array();
    ftk_mutex_init(&cluster.mutex);
    ftk_cond_init(&cluster.progress);
    giga_series_init(&cluster.series);
    good = reports_write(&cluster, outputs, status == 0 && run(&cluster));
    kiln_client_close(cluster.client);
    giga_names_free(cluster.names);
    json_decref(cluster.failovers);
    ftk_cond_release(&cluster.progress);
    ftk_mutex_release(&cluster.mutex);
    if (has_doubt)
        return GIGA_EXIT_IN_DOUBT;
    return good ? 0 : 1;
}
