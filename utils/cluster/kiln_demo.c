/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_demo.c -- kiln cluster demo: three nodes, a load, the leader's death, and the
 * proof that nothing acknowledged is lost.
 *
 * Each client writes keys of its own, each key once, and notes which of them were acknowledged.  So
 * a lost write cannot be hidden by a later one.  The signals that end a program are blocked and
 * looked for at each pause, so that the nodes and their files go in any case.
 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/number.h"
#include "ftk/temp_file.h"
#include "ftk/thread.h"
#include "utils/base/kiln_command.h"
#include "utils/cluster/kiln_change.h"
#include "utils/cluster/kiln_local.h"

enum {
    NODES = 3,
    CLIENTS = 4,
    PIPELINE = 32,
    VALUE_BYTES = 128,
    KEY_MAX = 40,
    READ_BACK_KEYS = 256, /* in one MGET */
    TICK_MS = 500,
    PATIENCE_MS = 60000, /* for any step; each takes a fraction of a second on an idle machine */
};

#define MS 1000000ull

enum fate { REFUSED, ACKNOWLEDGED, IN_DOUBT };

struct client {
    struct demo *demo;
    unsigned number;
    struct ftk_thread thread;
    struct client_channel channel;
    struct ftk_buffer fates; /* enum fate, a byte for each key that it has sent */
};

struct demo {
    char dir[PATH_MAX], program[PATH_MAX];
    struct utils_local nodes[NODES]; /* node i has the id i + 1 */
    size_t node_count, client_count;
    struct client clients[CLIENTS];
    struct utils_remote remote;
    sigset_t signals;
    int signal;        /* that has interrupted it */
    uint64_t began_ns; /* the load */
    _Atomic bool stopping;
    _Atomic uint64_t acknowledged, in_doubt;
    _Atomic uint64_t dead_ns; /* since when the leader is certainly dead */
    _Atomic uint64_t
        resumed_ns; /* when the first write was acknowledged that was sent after that */
};

/* ---- the clients ---------------------------------------------------------------------------- */

/* The keys of one client have one hash tag, so that MGET may name many. */
static void
key_make(char key[KEY_MAX], unsigned client, size_t number)
{
    snprintf(key, KEY_MAX, "{client%u}:%zu", client, number);
}

static void
value_make(char value[VALUE_BYTES], const char *key)
{
    size_t size = strlen(key);

    for (size_t i = 0; i < VALUE_BYTES; i++)
        value[i] = key[i % size];
}

/* One pipeline of writes.  It succeeds if the last one is acknowledged. */
static ftk_status
client_write(struct client *client)
{
    static const struct client_target members = {CLIENT_TO_MEMBERS, PATIENCE_MS, .reserves = true};
    struct client_channel *channel = &client->channel;
    struct demo *demo = client->demo;
    bool after_death = demo->dead_ns != 0;
    uint64_t counts[3] = {0}, never = 0;
    char key[KEY_MAX], value[VALUE_BYTES];
    ftk_status rc = FTK_OK;

    /* Only the leader answers this.  Writes to a node that is down would count as in doubt. */
    if (channel->connection == NULL)
        FTK_TRY(
            client_channel_route(channel, members, CLIENT_WORDS("KILN.WATCH"), KILN_REPLY_NULL));
    for (size_t i = 0; i < PIPELINE; i++) {
        key_make(key, client->number, client->fates.size + i);
        value_make(value, key);
        client_channel_add(channel, (struct client_words){CLIENT_TEXTS("SET", key),
                                                          {(uint8_t *)value, sizeof(value)}});
    }
    for (size_t i = 0; i < PIPELINE; i++) {
        enum fate fate;

        if (channel->in_flight > 0)
            rc = client_channel_receive(channel, KILN_REPLY_STATUS);
        fate = rc == FTK_OK                          ? ACKNOWLEDGED
               : client_channel_is_in_doubt(channel) ? IN_DOUBT
                                                     : REFUSED;
        counts[fate]++;
        ftk_buffer_u8(&client->fates, (uint8_t)fate);
    }
    if (after_death && counts[ACKNOWLEDGED] > 0)
        atomic_compare_exchange_strong(&demo->resumed_ns, &never, ftk_clock_ns());
    demo->acknowledged += counts[ACKNOWLEDGED];
    demo->in_doubt += counts[IN_DOUBT];
out:
    return rc;
}

static bool
client_continues(void *context)
{
    const struct client *client = context;

    return !client->demo->stopping && !client->fates.failed;
}

static void
client_load(void *context)
{
    struct client *client = context;
    struct client_channel *channel = &client->channel;

    *channel = utils_channel(&client->demo->remote);
    channel->reply_ms = PATIENCE_MS;
    channel->continues = client_continues;
    channel->context = client;
    while (client_continues(client)) {
        if (client_write(client) == FTK_OK)
            continue;
        client_channel_close(channel);
        ftk_clock_sleep_ns(2 * MS);
    }
    client_channel_close(channel);
}

static void
clients_stop(struct demo *demo)
{
    demo->stopping = true;
    for (size_t i = 0; i < demo->client_count; i++)
        ftk_thread_join(&demo->clients[i].thread);
}

/* ---- the screen ----------------------------------------------------------------------------- */

/* Let time pass.  errors: FTK_CANCELED (a signal, or nobody reads the output any more). */
static ftk_status
pause_for(struct demo *demo, uint64_t ms)
{
    struct timespec wait = {(time_t)(ms / 1000), (long)(ms % 1000 * MS)};
    int signal;

    if (fflush(stdout) != 0)
        return FTK_FAIL_OS(FTK_CANCELED, errno, "standard output");
    signal = sigtimedwait(&demo->signals, NULL, &wait);
    if (signal < 0)
        return FTK_OK;
    demo->signal = signal;
    return FTK_FAIL(FTK_CANCELED, "interrupted");
}

/* A short pause in a wait that has begun at since_ns. */
static ftk_status
pause_until(struct demo *demo, uint64_t since_ns, const char *what)
{
    if (ftk_clock_ns() - since_ns > PATIENCE_MS * MS)
        return FTK_FAIL(FTK_TIMEOUT, "%s within %d s", what, PATIENCE_MS / 1000);
    return pause_for(demo, 5);
}

__attribute__((format(printf, 2, 3))) static void
tell(const struct demo *demo, const char *format, ...)
{
    va_list arguments;

    printf("  %5.2f s  ", (double)(ftk_clock_ns() - demo->began_ns) / 1e9);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
}

/* Show the rate and what each node is, so many times. */
static ftk_status
watch(struct demo *demo, int ticks)
{
    ftk_status rc = FTK_OK;

    for (int tick = 0; tick < ticks; tick++) {
        uint64_t count = demo->acknowledged, since_ns = ftk_clock_ns();
        struct utils_view views[NODES];
        char rate[FTK_NUMBER_TEXT_MAX];

        FTK_TRY(pause_for(demo, TICK_MS));
        count = (demo->acknowledged - count) * 1000 * MS / (ftk_clock_ns() - since_ns);
        for (size_t i = 0; i < NODES; i++) {
            if (utils_view_ask(&demo->remote, demo->nodes[i].address, false, &views[i]) != FTK_OK)
                strcpy(views[i].role, "down");
        }
        tell(demo, "%9s writes/s    1: %-9s  2: %-9s  3: %s", ftk_count_text(rate, count),
             views[0].role, views[1].role, views[2].role);
    }
out:
    return rc;
}

/* ---- the acts ------------------------------------------------------------------------------- */

/* kilnd beside this program, else from PATH. */
static void
program_find(char program[PATH_MAX])
{
    ssize_t size = readlink("/proc/self/exe", program, PATH_MAX - sizeof("kilnd"));
    char *slash = size > 0 ? memrchr(program, '/', (size_t)size) : NULL;

    if (slash != NULL)
        memcpy(slash + 1, "kilnd", sizeof("kilnd"));
    if (slash == NULL || access(program, X_OK) != 0)
        memcpy(program, "kilnd", sizeof("kilnd"));
}

static ftk_status
node_start(struct demo *demo, size_t i, bool founds)
{
    const char *options[] = {"--cache", "256m", founds ? "--new" : NULL, NULL};
    ftk_status rc = utils_local_start(&demo->nodes[i], demo->program, options);

    return rc == FTK_OK ? utils_local_await(&demo->nodes[i], PATIENCE_MS) : rc;
}

/* A leader that answers a read has committed an entry of its own, and so all earlier ones. */
static bool
leader_serves(struct demo *demo, struct utils_view *view_out)
{
    bool serves = utils_leader_view(&demo->remote, view_out) == FTK_OK &&
                  client_node_ask(&demo->remote.channel, view_out->address, CLIENT_WORDS("DBSIZE"),
                                  KILN_REPLY_INT) == FTK_OK;
    uint64_t term = serves ? view_out->term : 0;

    return serves && utils_leader_view(&demo->remote, view_out) == FTK_OK && view_out->term == term;
}

static ftk_status
leader_await(struct demo *demo, struct utils_view *view_out)
{
    uint64_t since_ns = ftk_clock_ns();
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !leader_serves(demo, view_out))
        rc = pause_until(demo, since_ns, "no leader");
    if (rc == FTK_OK && view_out->id > NODES)
        rc = FTK_FAIL(FTK_STATE, "the leader, node %" PRIu64 ", is not part of this demo",
                      view_out->id);
    return rc;
}

/* Until node i has applied all that is committed now. */
static ftk_status
node_await(struct demo *demo, size_t i, uint64_t *commit_out)
{
    uint64_t since_ns = ftk_clock_ns();
    struct utils_view view;
    ftk_status rc = leader_await(demo, &view);

    *commit_out = rc == FTK_OK ? view.commit : 0;
    while (rc == FTK_OK &&
           (utils_view_ask(&demo->remote, demo->nodes[i].address, false, &view) != FTK_OK ||
            view.applied < *commit_out))
        rc = pause_until(demo, since_ns, "a node has not caught up");
    return rc;
}

static ftk_status
cluster_form(struct demo *demo)
{
    ftk_status rc = FTK_OK;

    printf("Three kilnd nodes form a cluster in %s\n\n", demo->dir);
    for (size_t i = 0; i < NODES; i++) {
        struct utils_local *node = &demo->nodes[demo->node_count++];
        struct load_change join = {.kind = UTILS_JOIN, .address = node->address};
        char name[] = {'n', 'o', 'd', 'e', (char)('1' + i), 0};
        uint64_t id = 1;

        FTK_TRY(utils_local_init(node, demo->dir, name));
        FTK_TRY(node_start(demo, i, i == 0));
        join.deadline_ns = ftk_clock_ns() + PATIENCE_MS * MS;
        if (i == 0)
            FTK_TRY(utils_remote_open_plain(node->address, 2000, &demo->remote));
        else
            FTK_TRY(utils_change_run(&demo->remote, &join, &id));
        printf("  node %" PRIu64 "  %s  process %d  %s\n", id, node->address, (int)node->pid,
               i == 0 ? "created the cluster" : "joined");
        FTK_TRY(pause_for(demo, 0));
    }
out:
    return rc;
}

static ftk_status
load_begin(struct demo *demo)
{
    ftk_status rc = FTK_OK;

    printf("\n%d clients send SET of %d bytes, %d at a time.  A write is acknowledged\n"
           "when a majority has it synced to disk.\n\n",
           CLIENTS, VALUE_BYTES, PIPELINE);
    demo->began_ns = ftk_clock_ns();
    for (unsigned i = 0; i < CLIENTS && rc == FTK_OK; i++) {
        struct client *client = &demo->clients[demo->client_count++];

        client->demo = demo;
        client->number = i;
        rc = ftk_thread_start(&client->thread, "client", client_load, client);
    }
    return rc;
}

static ftk_status
leader_kill(struct demo *demo, size_t *victim_out, uint64_t *gap_ms_out)
{
    struct utils_view view;
    uint64_t killed_ns;
    ftk_status rc;

    *victim_out = 0;
    *gap_ms_out = 0;
    FTK_TRY(leader_await(demo, &view));
    *victim_out = view.id - 1;
    tell(demo, "kill -9 %d: node %" PRIu64 ", the leader, is dead",
         (int)demo->nodes[*victim_out].pid, view.id);
    FTK_TRY(pause_for(demo, 0));
    killed_ns = ftk_clock_ns();
    utils_local_kill(&demo->nodes[*victim_out]);
    demo->dead_ns = ftk_clock_ns();
    while (demo->resumed_ns == 0)
        FTK_TRY(pause_until(demo, killed_ns, "no write is acknowledged"));
    *gap_ms_out = (demo->resumed_ns - killed_ns + MS / 2) / MS;
    FTK_TRY(leader_await(demo, &view));
    tell(demo, "node %" PRIu64 " is the new leader: writes resume after a gap of %" PRIu64 " ms",
         view.id, *gap_ms_out);
out:
    return rc;
}

static ftk_status
victim_restart(struct demo *demo, size_t victim)
{
    uint64_t since_ns = ftk_clock_ns(), commit;
    ftk_status rc;

    tell(demo, "node %zu is restarted", victim + 1);
    FTK_TRY(node_start(demo, victim, false));
    FTK_TRY(node_await(demo, victim, &commit));
    tell(demo, "node %zu has caught up, to entry %" PRIu64 ", in %" PRIu64 " ms", victim + 1,
         commit, (uint64_t)((ftk_clock_ns() - since_ns) / MS));
out:
    return rc;
}

/* Of the client's keys from `first` on, as many as one MGET takes: count those that were
 * acknowledged and have their value. */
static ftk_status
keys_read_back(struct client_channel *channel, const struct client *client, size_t first,
               uint64_t *found)
{
    char keys[READ_BACK_KEYS][KEY_MAX], value[VALUE_BYTES];
    const char *arguments[2 + READ_BACK_KEYS] = {"MGET"};
    size_t count = 0;
    ftk_status rc = FTK_OK;

    for (size_t n = first; n < client->fates.size && n < first + READ_BACK_KEYS; n++) {
        if (client->fates.bytes[n] != ACKNOWLEDGED)
            continue;
        key_make(keys[count], client->number, n);
        arguments[1 + count] = keys[count];
        count++;
    }
    if (count == 0)
        return FTK_OK;
    rc = client_channel_call(channel, (struct client_words){.texts = arguments}, KILN_REPLY_ARRAY);
    for (size_t i = 0; rc == FTK_OK && i < count && i < channel->reply->count; i++) {
        const kiln_reply *got = &channel->reply->elements[i];

        value_make(value, keys[i]);
        *found += got->size == sizeof(value) && memcmp(got->data, value, sizeof(value)) == 0;
    }
    return rc;
}

static ftk_status
node_read_back(struct demo *demo, size_t i, uint64_t *found_out, struct utils_digest *digest_out)
{
    struct client_channel channel = {
        .client = demo->remote.channel.client, .wait_ms = PATIENCE_MS, .stale = true};
    uint64_t commit;
    ftk_status rc;

    *found_out = 0;
    FTK_TRY(node_await(demo, i, &commit));
    FTK_TRY(client_channel_aim(&channel, demo->nodes[i].address));
    for (const struct client *client = demo->clients; client < demo->clients + CLIENTS; client++) {
        FTK_TRY(ftk_buffer_status(&client->fates));
        for (size_t first = 0; first < client->fates.size; first += READ_BACK_KEYS)
            FTK_TRY(keys_read_back(&channel, client, first, found_out));
        FTK_TRY(pause_for(demo, 0));
    }
    FTK_TRY(utils_digest_ask(&demo->remote, demo->nodes[i].address, digest_out));
out:
    client_channel_close(&channel);
    return rc;
}

static ftk_status
prove(struct demo *demo, uint64_t gap_ms)
{
    char texts[3][FTK_NUMBER_TEXT_MAX];
    struct utils_digest digests[NODES];
    uint64_t acknowledged = demo->acknowledged, found;
    bool whole = acknowledged > 0, equal = true;
    ftk_status rc = FTK_OK;

    printf("\n%s writes were acknowledged; %s got no reply, so their outcome is unknown.\n"
           "Each acknowledged write is read back from each node's own copy (READONLY).\n\n",
           ftk_count_text(texts[0], acknowledged), ftk_count_text(texts[1], demo->in_doubt));
    for (size_t i = 0; i < NODES; i++) {
        FTK_TRY(node_read_back(demo, i, &found, &digests[i]));
        printf("  node %zu  has %s of %s    KILN.DIGEST of its %s keys: %s\n", i + 1,
               ftk_count_text(texts[1], found), texts[0], ftk_count_text(texts[2], digests[i].keys),
               digests[i].hash);
        whole = whole && found == acknowledged;
        equal = equal && strcmp(digests[i].hash, digests[0].hash) == 0;
    }
    if (!whole)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "ACKNOWLEDGED WRITES ARE MISSING"));
    if (!equal)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "THE COPIES DIFFER"));
    printf("\nThe leader was killed, and writes paused for %" PRIu64 " ms.\n"
           "Lost: 0 of %s acknowledged writes.  The three copies are equal.\n",
           gap_ms, texts[0]);
out:
    return rc;
}

static ftk_status
play(struct demo *demo)
{
    uint64_t gap_ms;
    size_t victim;
    ftk_status rc;

    FTK_TRY(cluster_form(demo));
    FTK_TRY(load_begin(demo));
    FTK_TRY(watch(demo, 4));
    FTK_TRY(leader_kill(demo, &victim, &gap_ms));
    FTK_TRY(watch(demo, 3));
    FTK_TRY(victim_restart(demo, victim));
    FTK_TRY(watch(demo, 3));
    clients_stop(demo);
    demo->remote.channel.wait_ms = PATIENCE_MS;
    FTK_TRY(prove(demo, gap_ms));
out:
    return rc;
}

static int
stage_clear(const struct utils_call *call, struct demo *demo)
{
    for (size_t i = 0; i < demo->node_count; i++)
        utils_local_release(&demo->nodes[i]);
    clients_stop(demo);
    utils_remote_close(&demo->remote);
    for (size_t i = 0; i < demo->client_count; i++)
        ftk_buffer_release(&demo->clients[i].fates);
    if (ftk_tree_remove(demo->dir) != FTK_OK)
        return utils_complain(call, "%s", ftk_error_last()->text);
    return UTILS_OK;
}

int
utils_cluster_demo(const struct utils_call *call)
{
    struct demo *demo;
    int result = UTILS_OK;

    if (FTK_NEW(&demo) != FTK_OK)
        return utils_complain(call, "%s", ftk_error_last()->text);
    signal(SIGPIPE, SIG_IGN);
    sigemptyset(&demo->signals);
    sigaddset(&demo->signals, SIGINT);
    sigaddset(&demo->signals, SIGTERM);
    sigaddset(&demo->signals, SIGHUP);
    sigprocmask(SIG_BLOCK, &demo->signals, NULL);
    program_find(demo->program);
    if (ftk_temp_dir_create(NULL, "demo", demo->dir) != FTK_OK) {
        result = utils_complain(call, "%s", ftk_error_last()->text);
    } else {
        if (play(demo) != FTK_OK)
            result = utils_complain(call, "%s", ftk_error_last()->text);
        if (stage_clear(call, demo) != UTILS_OK)
            result = UTILS_FAILED;
    }
    if (demo->signal != 0)
        result = 128 + demo->signal;
    ftk_free(demo);
    return result;
}
