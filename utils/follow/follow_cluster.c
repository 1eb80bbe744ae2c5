/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_cluster.c -- a database of a cluster as the source of a continuous backup.
 *
 * Bases and log come from the database's leader.  A thread reports the backup's position to every
 * member, so that the next leader has the log too.  A member that is down delays only that thread.
 */
#include "utils/follow/follow_cluster.h"

#include <signal.h>
#include <stdatomic.h>
#include <string.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "ftk/thread.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"

enum {
    ANSWER_MS = 2000,   /* for a connection, or a short reply */
    LEADER_MS = 10000,  /* for a leader, before an attempt counts as failed */
    REPORT_MS = 500,    /* for a member's reply to a report */
    MEMBERS_ROUNDS = 5, /* of reports, after which the list of members is renewed */
    PROBLEM_BYTES = 200,
};
#define ROUND_NS UINT64_C(1000000000)

/* The elements of a reply to KILN.BACKUP LOG. */
enum { LOG_IDENTITY, LOG_INDEX, LOG_CHECK, LOG_MORE, LOG_SECTION, LOG_ELEMENTS };

struct report {
    uint64_t index, stored_ns;
    char problem[PROBLEM_BYTES];
};

struct cluster {
    struct follow_source source; /* first */
    const struct utils_call *call;
    struct utils_remote remote; /* of the thread that reads; the others use copies of `model` */
    struct utils_remote model;
    uint64_t backup; /* identifies the target to the nodes */
    uint64_t level, rate;

    struct ftk_thread reporter;
    struct ftk_mutex mutex; /* guards what follows */
    struct ftk_cond changed;
    struct report report;
    bool is_new, stops;
    _Atomic uint64_t base_index; /* of the base in flight, or 0 */
};

/* ---- KILN.BACKUP LOG ---- */

static bool
is_wanted(void *context)
{
    (void)context;
    return !utils_interrupted();
}

/* The channel keeps the reply.  With `from` NULL it asks for the position of a base, and the
 * channel also keeps its connection to that node. */
static ftk_status
log_ask(const struct cluster *cluster, struct client_channel *channel,
        const struct follow_position *from)
{
    const struct client_target members = {CLIENT_TO_MEMBERS, LEADER_MS, .reserves = from == NULL};
    const char *name = cluster->model.name.database;
    const char *words[6] = {"KILN.BACKUP", "LOG", name};
    const kiln_reply *identity;
    char order[24], detail[24];
    ftk_status rc;

    if (from != NULL) {
        words[3] = utils_word(order, from->order);
        words[4] = utils_word(detail, from->detail);
    }
    channel->continues = is_wanted;
    rc = client_channel_route(channel, members, (struct client_words){.texts = words},
                              KILN_REPLY_ARRAY);
    if (rc != FTK_OK)
        return rc;
    identity = &channel->reply->elements[LOG_IDENTITY];
    if (channel->reply->count < LOG_ELEMENTS || identity->size != sizeof(cluster->source.identity))
        return FTK_FAIL(FTK_CORRUPT, "%s has sent a malformed reply", channel->address);
    if (cluster->source.kind != 0 &&
        memcmp(identity->data, cluster->source.identity, identity->size) != 0)
        return FTK_FAIL(FTK_FOREIGN,
                        "%s is now another database; start again if it was restored from this "
                        "prefix, or else use another",
                        name);
    return FTK_OK;
}

static struct follow_position
position_of(const kiln_reply *reply)
{
    return (struct follow_position){(uint64_t)reply->elements[LOG_INDEX].integer,
                                    (uint64_t)reply->elements[LOG_CHECK].integer};
}

static ftk_status
cluster_read(struct follow_source *source, struct follow_read *read)
{
    struct cluster *cluster = (struct cluster *)source;
    struct client_channel *channel = &cluster->remote.channel;
    ftk_status rc = log_ask(cluster, channel, &read->from);
    const kiln_reply *section;

    if (rc != FTK_OK)
        return rc;
    section = &channel->reply->elements[LOG_SECTION];
    read->to = section->size > 0 ? position_of(channel->reply) : read->from;
    read->more = channel->reply->elements[LOG_MORE].integer != 0;
    ftk_buffer_add(read->bytes, section->data, section->size);
    return ftk_buffer_status(read->bytes);
}

/* ---- bases ---- */

struct upload {
    struct follow_base *base;
    struct follow_position position;
};

/* The first chunk begins with the manifest. */
static ftk_status
chunk_upload(struct utils_stream *stream, struct ftk_span chunk)
{
    const struct upload *upload = stream->context;
    kiln_backup_info info = {.size = sizeof(info)};
    ftk_status rc;

    if (chunk.size == 0)
        return ftk_interrupt_check();
    if (stream->bytes == 0) {
        FTK_TRY(kiln_backup_info_decode(chunk.bytes, chunk.size, &info));
        FTK_TRY(
            follow_base_begin(upload->base, upload->position, info.begun_ns, info.database_bytes));
    }
    rc = follow_base_write(upload->base, chunk.bytes, chunk.size);
out:
    return rc;
}

static int
base_is_canceled(void *base)
{
    return follow_base_is_canceled(base);
}

/* The node that gives the position also gives the backup, which therefore is at least as recent. */
static ftk_status
cluster_base(struct follow_source *source, struct follow_base *base)
{
    struct cluster *cluster = (struct cluster *)source;
    struct utils_remote remote = cluster->model;
    const struct client_call limit = {.client = remote.channel.client, .deadline_ms = UINT64_MAX};
    const struct ftk_interrupt outer = ftk_interrupt_set(base_is_canceled, base);
    struct upload upload = {.base = base};
    struct utils_stream stream = {.call = cluster->call,
                                  .channel = &remote.channel,
                                  .level = cluster->level,
                                  .rate = cluster->rate,
                                  .moved = chunk_upload,
                                  .context = &upload};
    ftk_status rc;

    remote.channel.call = &limit;
    FTK_TRY(log_ask(cluster, &remote.channel, NULL));
    if (source->kind == FOLLOW_PARTITIONED) {
        rc = follow_set_save(&remote, &stream, cluster->backup, base);
        goto out;
    }
    upload.position = position_of(remote.channel.reply);
    cluster->base_index = upload.position.order;
    client_channel_wait(&remote.channel, utils_stream_reply_ms(cluster->call));
    FTK_TRY(utils_stream_backup_begin(&stream, remote.name.database, (struct ftk_span){0}));
    rc = utils_stream_receive(&stream, -1);
out:
    cluster->base_index = 0;
    client_channel_close(&remote.channel);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    return rc;
}

/* ---- reports ---- */

/* Returns the error of the first member that has not accepted the words. */
static ftk_status
members_tell(struct utils_remote *remote, const struct utils_view *view, struct client_words words)
{
    struct ftk_error first = {0};

    for (const struct utils_member *member = view->members; member < view->members + view->count;
         member++) {
        ftk_status rc = member->embedded ? FTK_OK
                                         : client_node_ask(&remote->channel, member->client, words,
                                                           KILN_REPLY_STATUS);

        if (rc != FTK_OK && first.status == FTK_OK)
            ftk_error_copy(&first, rc);
    }
    return first.status == FTK_OK ? FTK_OK : FTK_FAIL(first.status, "%s", first.text);
}

/* A member that misses a report gets the next one. */
static void
reporter_run(void *context)
{
    struct cluster *cluster = context;
    struct utils_remote remote = cluster->model;
    struct utils_view view = {0};

    remote.channel.wait_ms = REPORT_MS;
    ftk_mutex_lock(&cluster->mutex);
    for (uint64_t round = 0; !cluster->stops || cluster->is_new; round++) {
        const uint64_t due_ns = ftk_clock_ns() + ROUND_NS;
        const struct report report = cluster->report;

        cluster->is_new = false;
        ftk_mutex_unlock(&cluster->mutex);
        if (round % MEMBERS_ROUNDS == 0 || view.count == 0)
            (void)utils_leader_view(&remote, &view);
        (void)members_tell(&remote, &view,
                           CLIENT_WORDS("KILN.BACKUP", "REPORT", remote.name.database,
                                        UTILS_WORD(cluster->backup), UTILS_WORD(report.index),
                                        UTILS_WORD(report.stored_ns), report.problem));
        ftk_mutex_lock(&cluster->mutex);
        while (!cluster->stops && !cluster->is_new &&
               ftk_cond_wait_until(&cluster->changed, &cluster->mutex, due_ns))
            continue;
    }
    ftk_mutex_unlock(&cluster->mutex);
    client_channel_close(&remote.channel);
}

static ftk_status
cluster_report(struct follow_source *source, const struct follow_status *status)
{
    struct cluster *cluster = (struct cluster *)source;

    if (!utils_given(cluster->call, UTILS_FOLLOW))
        return FTK_OK;
    ftk_mutex_lock(&cluster->mutex);
    cluster->report.index = status->positioned ? status->position.order : cluster->base_index;
    cluster->report.stored_ns = status->current_ns;
    snprintf(cluster->report.problem, PROBLEM_BYTES, "%s", status->error);
    cluster->is_new = true;
    ftk_cond_signal(&cluster->changed);
    ftk_mutex_unlock(&cluster->mutex);
    return cluster->reporter.running
               ? FTK_OK
               : ftk_thread_start(&cluster->reporter, "kiln-report", reporter_run, cluster);
}

/* ---- open and close ---- */

static void
cluster_close(struct follow_source *source)
{
    struct cluster *cluster = (struct cluster *)source;

    ftk_mutex_lock(&cluster->mutex);
    cluster->stops = true;
    ftk_cond_signal(&cluster->changed);
    ftk_mutex_unlock(&cluster->mutex);
    ftk_thread_join(&cluster->reporter);
    utils_remote_close(&cluster->remote);
    ftk_cond_release(&cluster->changed);
    ftk_mutex_release(&cluster->mutex);
    ftk_free(cluster);
}

/* Close the remote after an error too. */
static int
remote_open(const struct utils_call *call, struct utils_remote *remote)
{
    int result = utils_remote_open_url(call, call->arguments[0], ANSWER_MS, remote);

    signal(SIGPIPE, SIG_IGN);
    if (result == UTILS_OK &&
        (remote->name.database[0] == 0 || remote->name.partition != PARTITION_NONE))
        return utils_usage_fault(call, "the address must name a database; the Redis data and a "
                                       "single partition have no continuous backup");
    return result;
}

static int
options_take(struct cluster *cluster)
{
    static const enum utils_option refused[] = {UTILS_THREADS, UTILS_RFL_DIR, UTILS_HOLD};
    static const struct ftk_number_rule rates = {FTK_NUMBER_SIZE, 16 << 10, INT64_MAX};
    const struct utils_call *call = cluster->call;

    for (size_t i = 0; i < sizeof(refused) / sizeof(*refused); i++) {
        if (!utils_given(call, refused[i]))
            continue;
        utils_complain(call, "--%s needs a directory, not an address%s",
                       utils_options[refused[i]].name,
                       refused[i] == UTILS_HOLD ? "; kilnd --log-max limits the kept log" : "");
        return UTILS_USAGE;
    }
    if (utils_secret_given(call))
        return utils_usage_fault(call, "with an address, the nodes hold the key");
    cluster->level = utils_given(call, UTILS_COMPRESS);
    cluster->backup = ftk_checksum(call->arguments[1], strlen(call->arguments[1]), 0) >> 1;
    return utils_number(call, UTILS_LEVEL, (struct ftk_number_rule){FTK_NUMBER_COUNT, 1, 9},
                        &cluster->level) &&
                   utils_number(call, UTILS_RATE, rates, &cluster->rate)
               ? UTILS_OK
               : UTILS_USAGE;
}

/* A partitioned database has no log, and so replies with the index 0. */
static int
source_identify(struct cluster *cluster)
{
    struct follow_source *source = &cluster->source;
    struct client_channel *channel = &cluster->remote.channel;

    cluster->model = cluster->remote;
    cluster->model.channel = utils_channel(&cluster->remote);
    if (log_ask(cluster, channel, NULL) != FTK_OK)
        return utils_complain(cluster->call, "%s", ftk_error_last()->text);
    memcpy(source->identity, channel->reply->elements[LOG_IDENTITY].data, sizeof(source->identity));
    source->kind = position_of(channel->reply).order != 0 ? FOLLOW_REPLICATED : FOLLOW_PARTITIONED;
    source->read = source->kind == FOLLOW_REPLICATED ? cluster_read : NULL;
    return UTILS_OK;
}

int
follow_cluster_open(const struct utils_call *call, struct follow_source **source_out)
{
    struct cluster *cluster;
    int result;

    *source_out = NULL;
    if (FTK_NEW(&cluster) != FTK_OK)
        return utils_complain(call, "out of memory");
    cluster->source = (struct follow_source){
        .base = cluster_base, .report = cluster_report, .close = cluster_close};
    cluster->call = call;
    ftk_mutex_init(&cluster->mutex);
    ftk_cond_init(&cluster->changed);
    if ((result = options_take(cluster)) == UTILS_OK &&
        (result = remote_open(call, &cluster->remote)) == UTILS_OK &&
        (result = source_identify(cluster)) == UTILS_OK)
        *source_out = &cluster->source;
    else
        cluster_close(&cluster->source);
    return result;
}

ftk_status
follow_cluster_identify(const struct utils_call *call, uint8_t identity_out[16])
{
    struct cluster cluster = {.call = call};
    const bool found =
        remote_open(call, &cluster.remote) == UTILS_OK && source_identify(&cluster) == UTILS_OK;

    memcpy(identity_out, cluster.source.identity, sizeof(cluster.source.identity));
    utils_remote_close(&cluster.remote);
    return found ? FTK_OK : FTK_FAIL(FTK_STATE, "the step above failed");
}

int
follow_cluster_unfollow(const struct utils_call *call)
{
    struct utils_remote remote = {0};
    struct utils_view view = {0};
    int result = remote_open(call, &remote);

    if (result == UTILS_OK && ((utils_leader_view(&remote, &view) != FTK_OK && view.count == 0) ||
                               members_tell(&remote, &view,
                                            CLIENT_WORDS("KILN.BACKUP", "REPORT",
                                                         remote.name.database, "OFF")) != FTK_OK))
        result = utils_complain(call, "%s", ftk_error_last()->text);
    utils_remote_close(&remote);
    return result;
}
