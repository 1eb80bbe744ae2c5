/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_cluster.c -- see giga_cluster.h.
 *
 * The load is cut into *chunks*, one transaction each.  A chunk requires its first record to be
 * absent, so repeating it after a failover or a resume adds nothing twice.  No chunk starts more
 * than WINDOW chunks after the oldest unfinished one, so a resumed load repeats at most that many.
 */
#include "gigatest/giga_cluster.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "ftk/thread.h"
#include "gigatest/giga_database.h"
#include "gigatest/giga_names.h"
#include "gigatest/giga_remote.h"
#include "gigatest/giga_report.h"

enum { WINDOW = 256, WORKERS_MAX = 64, TXN_MAX = 20000, PAGE = 10000, LINE_BYTES = 160 };
enum { RECORD_BYTES_MAX = 4 * (FTK_VARINT_MAX + 3) + 2 * GIGA_NAME_BYTES + 8 };
#define IDLE UINT64_MAX

struct worker {
    struct cluster *cluster;
    struct ftk_thread thread;
    uint64_t chunk; /* in flight, or IDLE; guarded by the cluster's mutex */
};

struct cluster {
    const struct giga_options *options;
    const char *name;
    struct giga_members members;
    struct giga_remote remote; /* the main thread's */
    struct giga_names *names;
    struct giga_model model;
    uint64_t txn, first, last, age; /* records in a chunk; the numbers of the fields */
    struct worker workers[WORKERS_MAX];
    double seconds;
    size_t verified; /* members */

    struct ftk_mutex mutex; /* guards the rest */
    struct ftk_cond progress;
    uint64_t chunk_next, before, added;
    uint64_t start_ns, commit_ns, line_ns;
    char leader[GIGA_ADDRESS_BYTES];
    json_t *failovers;
    struct giga_series series;
    struct giga_histogram commits;
    struct giga_histogram_copy sampled; /* `commits` at the last sample */
    bool failed;
};

static bool
fail(const char *what, const char *why)
{
    fprintf(stderr, "gigatest: %s: %s\n", what, why);
    return false;
}

/* Element n of an array, if it has this type; otherwise NULL. */
static const redisReply *
element(const redisReply *reply, size_t n, int type)
{
    return reply != NULL && n < reply->elements && reply->element[n]->type == type
               ? reply->element[n]
               : NULL;
}

static uint64_t
number(const redisReply *reply, size_t n)
{
    reply = element(reply, n, REDIS_REPLY_INTEGER);
    return reply != NULL ? (uint64_t)reply->integer : 0;
}

/* ---- the cluster and the database ---- */

/* Replace the given addresses with those of all members. */
static bool
members_learn(struct cluster *cluster)
{
    const redisReply *reply = giga_remote_ask(&cluster->remote, "KILN.CLUSTER STATUS");
    const char *at = reply != NULL ? reply->str : NULL;
    struct giga_members found = {0};

    if (at == NULL)
        return fail("cannot list the members", cluster->remote.error);
    while (found.count < GIGA_MEMBERS_MAX && (at = strstr(at, " client=")) != NULL) {
        at += strlen(" client=");
        snprintf(found.at[found.count++], GIGA_ADDRESS_BYTES, "%.*s", (int)strcspn(at, " "), at);
    }
    if (found.count == 0)
        return fail(cluster->remote.address, "the node is not a member of a cluster");
    cluster->members = found;
    return true;
}

static bool
database_drop(struct cluster *cluster)
{
    return giga_remote_ask(&cluster->remote, "KILN.DB DROP %s", cluster->name) != NULL ||
           giga_remote_error_is(&cluster->remote, "NOTFOUND") ||
           fail("cannot drop the database", cluster->remote.error);
}

static bool
database_create(struct cluster *cluster)
{
    struct giga_remote *remote = &cluster->remote;
    char plan[GIGA_PLAN_BYTES], record[GIGA_PLAN_BYTES + LINE_BYTES];

    if (giga_remote_ask(remote, "KILN.DB CREATE %s", cluster->name) == NULL &&
        !(remote->repeated && giga_remote_error_is(remote, "EXISTS")))
        return fail("cannot create the database",
                    giga_remote_error_is(remote, "EXISTS")
                        ? "it already exists: --resume continues it, --overwrite drops it first"
                        : remote->error);
    giga_plan_text(&cluster->options->plan, plan);
    snprintf(record, sizeof(record), "{\"options\":\"%s\",\"txn\":%u}", plan,
             cluster->options->txn);
    return giga_remote_ask(remote, "KILN.TXN %s CONTAINER gigatest PUT gigatest 1 %s",
                           cluster->name, record) != NULL ||
           fail("cannot store the plan", remote->error);
}

static bool
plan_read(struct cluster *cluster)
{
    const redisReply *reply =
        giga_remote_ask(&cluster->remote, "KILN.TXN %s GET gigatest 1", cluster->name);
    const redisReply *record = element(reply, 0, REDIS_REPLY_STRING);
    json_t *json = record != NULL ? json_loads(record->str, 0, NULL) : NULL;
    const char *text = json_string_value(json_object_get(json, "options"));
    struct giga_plan plan;
    bool good = text != NULL && giga_plan_parse(text, strlen(text), &plan);

    cluster->txn = (uint64_t)json_integer_value(json_object_get(json, "txn"));
    json_decref(json);
    if (!good || cluster->txn == 0 || cluster->txn > TXN_MAX)
        return fail("cannot read the plan of the load",
                    reply == NULL ? cluster->remote.error : "it is missing or invalid");
    giga_model_init(&cluster->model, &plan);
    cluster->model.loaded = plan.count;
    return true;
}

/* Definitions can be repeated, so a resumed load makes them too. */
static bool
schema_define(struct cluster *cluster)
{
    uint32_t indexes = cluster->model.plan.indexes;
    char command[2 * LINE_BYTES];
    const redisReply *reply;

    snprintf(command, sizeof(command),
             "KILN.TXN %%s FIELD first text FIELD last text FIELD age int CONTAINER person "
             "COUNT person%s%s",
             indexes & GIGA_INDEX_NAME ? " INDEX person name last,first" : "",
             indexes & GIGA_INDEX_AGE ? " INDEX person age age" : "");
    if ((reply = giga_remote_ask(&cluster->remote, command, cluster->name)) == NULL)
        return fail("cannot define the schema", cluster->remote.error);
    cluster->first = number(reply, 0);
    cluster->last = number(reply, 1);
    cluster->age = number(reply, 2);
    cluster->before = number(reply, 4);
    return true;
}

/* ---- the load ---- */

static uint8_t *
item_begin(uint8_t *to, uint64_t field, kiln_type type)
{
    to = ftk_varint_put(to, field);
    *to++ = (uint8_t)type;
    *to++ = 0;
    return to;
}

static uint8_t *
item_name(uint8_t *to, uint64_t field, const struct giga_name *name)
{
    to = ftk_varint_put(item_begin(to, field, KILN_TEXT), name->size);
    memcpy(to, name->text, sizeof(name->text));
    return to + name->size;
}

/* Write the record in the format of LOAD.  Returns its end. */
static uint8_t *
record_put(const struct cluster *cluster, uint64_t position, uint8_t *to)
{
    struct giga_state state;

    to = ftk_varint_put(to, giga_model_load(&cluster->model, position, &state));
    *to++ = 3;
    to = item_name(to, cluster->first, &cluster->names->given[state.given]);
    to = item_name(to, cluster->last, &cluster->names->family[state.family]);
    to = item_begin(to, cluster->age, KILN_INT);
    ftk_put_le64(to, state.age);
    return to + 8;
}

/* *added_out is 0 if an earlier run has committed the chunk. */
static bool
chunk_send(const struct cluster *cluster, struct giga_remote *remote, uint64_t chunk,
           uint64_t *added_out)
{
    uint64_t begin = chunk * cluster->txn, left = cluster->model.plan.count - begin;
    uint64_t count = left < cluster->txn ? left : cluster->txn;
    struct ftk_buffer bytes = {0};
    uint8_t *end = ftk_buffer_reserve(&bytes, count * RECORD_BYTES_MAX);
    struct giga_state state;
    bool sent;

    for (uint64_t position = begin; end != NULL && position < begin + count; position++)
        end = record_put(cluster, position, end);
    snprintf(remote->error, sizeof(remote->error), "out of memory");
    sent = !bytes.failed &&
           giga_remote_ask(remote, "KILN.TXN %s EXPECT person %llu ABSENT LOAD person %b",
                           cluster->name,
                           (unsigned long long)giga_model_load(&cluster->model, begin, &state),
                           bytes.bytes, (size_t)(end - bytes.bytes)) != NULL;
    ftk_buffer_release(&bytes);
    *added_out = sent || remote->repeated ? count : 0;
    return sent || giga_remote_error_is(remote, "CONFLICT") ||
           fail("a transaction failed", remote->error);
}

/* With the mutex held, or without workers. */
static void
sample_add(struct cluster *cluster, uint64_t now_ns)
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
commit_note(struct cluster *cluster, const char *leader, uint64_t added)
{
    uint64_t now_ns = ftk_clock_ns(), pause_ms = (now_ns - cluster->commit_ns) / 1000000;
    double seconds = (double)(now_ns - cluster->start_ns) / 1e9;
    bool moved = cluster->leader[0] != 0 && strcmp(leader, cluster->leader) != 0;
    bool due = now_ns >= cluster->line_ns;

    cluster->added += added;
    if (giga_series_due(&cluster->series, now_ns - cluster->start_ns))
        sample_add(cluster, now_ns);
    if (moved)
        ftk_json_append(&cluster->failovers,
                        json_pack("{sf,sI,so,so}", "at_seconds", seconds, "pause_ms",
                                  (json_int_t)pause_ms, "from", ftk_json_text(cluster->leader),
                                  "to", ftk_json_text(leader)));
    if (moved && !cluster->options->quiet)
        printf("%7.2f s  failover from %s to %s: commits paused for %" PRIu64 " ms\n", seconds,
               cluster->leader, leader, pause_ms);
    if (due && !cluster->options->quiet)
        printf("%7.2f s  %" PRIu64 " of %" PRIu64 " objects\n", seconds,
               cluster->before + cluster->added, cluster->model.plan.count);
    if (due)
        cluster->line_ns = now_ns + cluster->options->interval_ms * 1000000;
    snprintf(cluster->leader, sizeof(cluster->leader), "%s", leader);
    cluster->commit_ns = now_ns;
}

static bool
window_is_full(const struct cluster *cluster)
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
    struct worker *worker = context;
    struct cluster *cluster = worker->cluster;
    struct giga_remote remote = {.members = &cluster->members};

    ftk_mutex_lock(&cluster->mutex);
    while (!cluster->failed && cluster->chunk_next * cluster->txn < cluster->model.plan.count) {
        uint64_t added, begin_ns;
        bool good;

        if (window_is_full(cluster)) {
            ftk_cond_wait(&cluster->progress, &cluster->mutex);
            continue;
        }
        worker->chunk = cluster->chunk_next++;
        ftk_mutex_unlock(&cluster->mutex);
        begin_ns = ftk_clock_ns();
        good = chunk_send(cluster, &remote, worker->chunk, &added);
        giga_histogram_add(&cluster->commits, ftk_clock_ns() - begin_ns);
        ftk_mutex_lock(&cluster->mutex);
        worker->chunk = IDLE;
        cluster->failed |= !good;
        if (good)
            commit_note(cluster, remote.address, added);
        ftk_cond_broadcast(&cluster->progress);
    }
    ftk_mutex_unlock(&cluster->mutex);
    giga_remote_close(&remote);
}

static bool
load(struct cluster *cluster)
{
    uint32_t threads = cluster->options->threads;
    uint64_t done = cluster->before / cluster->txn;

    cluster->chunk_next = done > WINDOW ? done - WINDOW : 0;
    cluster->start_ns = cluster->commit_ns = ftk_clock_ns();
    sample_add(cluster, cluster->start_ns);
    ftk_mutex_lock(&cluster->mutex);
    for (struct worker *worker = cluster->workers; worker < cluster->workers + threads; worker++) {
        *worker = (struct worker){.cluster = cluster, .chunk = IDLE};
        if (ftk_thread_start(&worker->thread, "giga-load", work, worker) != FTK_OK)
            cluster->failed = !fail("cannot start a thread", ftk_error_last()->text);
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

/* ---- verification ---- */

/* Write the record (index 0) or index entry that the model expects.  Returns its sort key. */
static uint64_t
expected(const struct cluster *cluster, uint32_t index, uint64_t id, char line[LINE_BYTES])
{
    struct giga_state state;
    const char *first, *last;

    giga_model_state(&cluster->model, id, 0, &state);
    first = cluster->names->given[state.given].text;
    last = cluster->names->family[state.family].text;
    if (index == GIGA_INDEX_NAME) {
        snprintf(line, LINE_BYTES, "[%" PRIu64 ",\"%s\",\"%s\"]", id, last, first);
        return (uint64_t)state.family * GIGA_GIVEN_COUNT + state.given;
    }
    if (index == GIGA_INDEX_AGE) {
        snprintf(line, LINE_BYTES, "[%" PRIu64 ",%u]", id, state.age);
        return state.age;
    }
    snprintf(line, LINE_BYTES, "{\"$id\":%" PRIu64 ",\"first\":\"%s\",\"last\":\"%s\",\"age\":%u}",
             id, first, last, state.age);
    return 0;
}

/* Each line must be as the model says and follow the one before, and there must be `count` of
 * them.  So every object is there exactly once. */
static bool
lines_verify(const struct cluster *cluster, struct giga_remote *remote, uint32_t index)
{
    uint64_t count = cluster->model.plan.count, seen = 0, id_before = 0, key_before = 0;
    const redisReply *reply, *lines, *position;
    char place[KILN_INDEX_POSITION_MAX], line[LINE_BYTES];
    size_t place_size = 0;

    do {
        reply = index == 0 ? giga_remote_ask(remote, "KILN.TXN %s SCAN person %llu %d",
                                             cluster->name, (unsigned long long)id_before + 1, PAGE)
                           : giga_remote_ask(remote, "KILN.TXN %s ENTRIES %s {} {} {} %d %b",
                                             cluster->name, giga_indexes_text(index), PAGE, place,
                                             place_size);
        reply = element(reply, 0, REDIS_REPLY_ARRAY);
        lines = index == 0 ? reply : element(reply, 1, REDIS_REPLY_ARRAY);
        position = index == 0 ? NULL : element(reply, 0, REDIS_REPLY_STRING);
        if (lines == NULL)
            return fail(remote->members->at[0], remote->error);
        place_size =
            position != NULL && (size_t)position->len <= sizeof(place) ? (size_t)position->len : 0;
        if (place_size > 0)
            memcpy(place, position->str, place_size);
        for (size_t i = 0; i < lines->elements; i++, seen++) {
            const char *got = lines->element[i]->str != NULL ? lines->element[i]->str : "";
            uint64_t id = strtoull(got + strcspn(got, "0123456789"), NULL, 10);
            uint64_t key = expected(cluster, index, id >= 1 && id <= count ? id : 1, line);

            if (strcmp(got, line) != 0 || key < key_before ||
                (key == key_before && id <= id_before)) {
                fprintf(stderr, "gigatest: %s: wrong or out of order: %.200s\n", remote->address,
                        got);
                return false;
            }
            id_before = id;
            key_before = key;
        }
    } while (lines->elements == PAGE);
    if (seen != count)
        fprintf(stderr, "gigatest: %s has %" PRIu64 " of %" PRIu64 " %s\n", remote->address, seen,
                count, index == 0 ? "records" : "index entries");
    return seen == count;
}

static bool
member_verify(const struct cluster *cluster, const char *address, uint64_t committed)
{
    uint64_t deadline_ns = ftk_clock_ns() + (uint64_t)GIGA_PATIENCE_MS * 1000000, entries = 0;
    const struct giga_plan *plan = &cluster->model.plan;
    struct giga_members member = {.count = 1};
    struct giga_remote remote = {.members = &member, .local = true};
    bool good;

    memcpy(member.at[0], address, GIGA_ADDRESS_BYTES);
    while (number(giga_remote_ask(&remote, "KILN.TXN %s COUNT person", cluster->name), 0) <
               committed &&
           ftk_clock_ns() < deadline_ns)
        ftk_clock_sleep_ns(10000000);
    good = lines_verify(cluster, &remote, 0);
    for (uint32_t index = GIGA_INDEX_NAME; good && index <= GIGA_INDEX_AGE; index <<= 1) {
        if (plan->indexes & index) {
            good = lines_verify(cluster, &remote, index);
            entries += plan->count;
        }
    }
    if (good && !cluster->options->quiet)
        printf("verified on %s: %" PRIu64 " records, %" PRIu64 " index entries\n", address,
               plan->count, entries);
    giga_remote_close(&remote);
    return good;
}

static bool
verify(struct cluster *cluster)
{
    const redisReply *reply =
        giga_remote_ask(&cluster->remote, "KILN.TXN %s COUNT person", cluster->name);

    if (reply == NULL)
        return fail("cannot count the records", cluster->remote.error);
    for (size_t i = 0; i < cluster->members.count; i++)
        cluster->verified += member_verify(cluster, cluster->members.at[i], number(reply, 0));
    return cluster->verified == cluster->members.count;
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
reports_write(const struct cluster *cluster, struct giga_output outputs[2], bool good)
{
    struct giga_cluster_report report = {.options = cluster->options,
                                         .plan = &cluster->model.plan,
                                         .database = cluster->name,
                                         .series = &cluster->series,
                                         .failovers = cluster->failovers,
                                         .added = cluster->added,
                                         .txn = cluster->txn,
                                         .seconds = cluster->seconds,
                                         .members = cluster->members.count,
                                         .verified = cluster->verified,
                                         .good = good};

    giga_histogram_copy(&cluster->commits, &report.commits);
    for (struct giga_output *output = outputs; output < outputs + 2; output++) {
        bool (*write)(const struct giga_cluster_report *, FILE *) =
            output == outputs ? json_write : giga_report_html_cluster;

        if (output->file != NULL &&
            !giga_output_end(output, giga_output_begin(output) && write(&report, output->file)))
            good = fail(output->path, errno != 0 ? strerror(errno) : "cannot write the report");
    }
    return good;
}

static bool
options_fit(const struct giga_options *options, struct giga_members *members_out)
{
    static const enum giga_option supported[] = {
        GIGA_OPT_CLUSTER,  GIGA_OPT_DB,       GIGA_OPT_TXN,           GIGA_OPT_ORDER,
        GIGA_OPT_IDS,      GIGA_OPT_INDEX,    GIGA_OPT_SEED,          GIGA_OPT_THREADS,
        GIGA_OPT_VERIFY,   GIGA_OPT_RESUME,   GIGA_OPT_REMOVE,        GIGA_OPT_OVERWRITE,
        GIGA_OPT_KEEP,     GIGA_OPT_INTERVAL, GIGA_OPT_JSON,          GIGA_OPT_PLAIN,
        GIGA_OPT_QUIET,    GIGA_OPT_USER,     GIGA_OPT_PASSWORD_FILE, GIGA_OPT_TLS_CA,
        GIGA_OPT_TLS_CERT, GIGA_OPT_TLS_KEY,  GIGA_OPT_HTML};
#define X(id, name, argument, again, help) "--" name,
    static const char *const names[] = {GIGA_OPTIONS(X)};
#undef X
    bool given[GIGA_OPT_COUNT];

    memcpy(given, options->given, sizeof(given));
    for (size_t i = 0; i < sizeof(supported) / sizeof(supported[0]); i++)
        given[supported[i]] = false;
    for (size_t id = 0; id < GIGA_OPT_COUNT; id++)
        if (given[id])
            return fail(names[id], "not supported with --cluster");
    if (options->txn > TXN_MAX)
        return fail("--txn", "the limit with --cluster is 20000");
    return giga_members_parse(options->text[GIGA_OPT_CLUSTER], members_out) ||
           fail("--cluster", "expected up to 16 of HOST:PORT, separated by commas");
}

static bool
run(struct cluster *cluster)
{
    const struct giga_options *options = cluster->options;
    const struct net_client_options client = {
        .tls = {options->text[GIGA_OPT_TLS_CA], options->text[GIGA_OPT_TLS_CERT],
                options->text[GIGA_OPT_TLS_KEY]},
        .user = options->text[GIGA_OPT_USER],
        .password_file = options->text[GIGA_OPT_PASSWORD_FILE]};

    if (net_credentials_load(&client, &giga_credentials) != FTK_OK)
        return fail("cannot start", ftk_error_last()->text);
    if (cluster->names == NULL || cluster->failovers == NULL)
        return fail("cannot start", "out of memory");
    if (!members_learn(cluster) || (options->overwrite && !database_drop(cluster)))
        return false;
    if (!options->resume && !options->verify_only && !database_create(cluster))
        return false;
    return plan_read(cluster) &&
           (options->verify_only || (schema_define(cluster) && load(cluster))) &&
           (!options->verify || verify(cluster)) && (!options->remove || database_drop(cluster));
}

int
giga_cluster_main(const struct giga_options *options)
{
    static struct cluster cluster;
    struct giga_output outputs[2];
    char error[512];
    bool good;

    if (!options_fit(options, &cluster.members))
        return 2;
    if (!giga_outputs_open(options->json, options->html, outputs, error, sizeof(error)))
        return !fail("cannot start", error);
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stdout, NULL, _IOLBF, 0);
    cluster.options = options;
    cluster.name = options->given[GIGA_OPT_DB] ? options->db : "gigatest";
    cluster.remote.members = &cluster.members;
    cluster.names = giga_names_new();
    cluster.failovers = json_array();
    ftk_mutex_init(&cluster.mutex);
    ftk_cond_init(&cluster.progress);
    giga_series_init(&cluster.series);
    good = reports_write(&cluster, outputs, run(&cluster));
    giga_remote_close(&cluster.remote);
    giga_names_free(cluster.names);
    json_decref(cluster.failovers);
    ftk_cond_release(&cluster.progress);
    ftk_mutex_release(&cluster.mutex);
    return good ? 0 : 1;
}
