/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_main.c -- the program: what it opens, in which order, and how it ends. */
#include <inttypes.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "replication/kilnd/kilnd_internal.h"
#include "replication/kilnd/kilnd_log.h"
#include "replication/kilnd/kilnd_system.h"
#include "replication/store/store.h"
#include "rfl/streams.h"

enum { EXIT_STOPPED = 0, EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_NO_MEMBER = EX_CONFIG };

/* Descriptors that clients cannot have (rule 5): 128 for files, 128 for peers, 64 for sockets that
 * linger, and 64 for clients that are accepted only to be refused. */
#define RESERVE_DESCRIPTORS 384u
#define RESERVE_LINGERING_PART 6
#define DESCRIPTORS_MIN 128u
#define LINGER_MS 10000

/* jemalloc reads it before main.  Else the thread that happens to call it gives unused memory back
 * to the system, tens of MiB at a time, and that may be the loop. */
extern const char *malloc_conf;
__attribute__((visibility("default"))) const char *malloc_conf =
    "background_thread:true,max_background_threads:1";

static uint64_t
number(const struct kilnd *kilnd, enum kilnd_option option)
{
    return kilnd->options.at[option].number;
}

static const char *
text(const struct kilnd *kilnd, enum kilnd_option option)
{
    return kilnd->options.at[option].text;
}

static uint64_t
seed_draw(void)
{
    uint64_t seed;

    ftk_random_system(&seed, sizeof(seed));
    return seed;
}

/* ---- opening --------------------------------------------------------------------------------- */

static ftk_status
descriptors_share(struct kilnd *kilnd, uint32_t *lingering_max_out)
{
    uint64_t limit = kilnd_system_descriptors();
    uint64_t reserve = limit / 4 * 3 < RESERVE_DESCRIPTORS ? limit / 4 * 3 : RESERVE_DESCRIPTORS;

    *lingering_max_out = (uint32_t)reserve / RESERVE_LINGERING_PART;
    if (limit < DESCRIPTORS_MIN)
        return FTK_FAIL(FTK_NOMEM, "only %" PRIu64 " files may be open (ulimit -n); %u are needed",
                        limit, DESCRIPTORS_MIN);
    if (number(kilnd, KILND_CLIENTS_MAX) > limit - reserve) {
        ftk_log(&kilnd->log, FTK_LOG_WARNING,
                "clients-max is lowered to %" PRIu64 ": only %" PRIu64
                " files may be open (ulimit -n)",
                limit - reserve, limit);
        kilnd_options_set_number(&kilnd->options, KILND_CLIENTS_MAX, limit - reserve);
    }
    return FTK_OK;
}

static ftk_status
ports_open(struct kilnd *kilnd)
{
    struct kilnd_net_options options = {&kilnd->loop, &kilnd->log, .linger_ms = LINGER_MS};
    bool exposed;
    ftk_status rc;

    kilnd__services_init(kilnd);
    FTK_TRY(descriptors_share(kilnd, &options.lingering_max));
    FTK_TRY(kilnd__loop_open(kilnd));
    FTK_TRY(kilnd_net_open(&options, &kilnd->net));
    FTK_TRY(kilnd_net_listen(kilnd->net, text(kilnd, KILND_LISTEN), &kilnd->clients, &exposed));
    if (exposed && kilnd->password[0] == '\0')
        ftk_log(&kilnd->log, FTK_LOG_WARNING,
                "no password is set: whoever reaches %s can read and change all data "
                "(see --password-file)",
                text(kilnd, KILND_LISTEN));
    FTK_TRY(kilnd_net_listen(kilnd->net, text(kilnd, KILND_PEER_LISTEN), &kilnd->peers, &exposed));
    if (exposed)
        ftk_log(&kilnd->log, FTK_LOG_WARNING,
                "the peer port is not authenticated or encrypted: let only the nodes of the "
                "cluster reach %s",
                text(kilnd, KILND_PEER_LISTEN));
out:
    return rc;
}

static void
engine_log(void *context, kiln_log_level level, const char *words)
{
    ftk_log(context, (enum ftk_log_level)level, "database: %s", words);
}

/* The database comes first: its lock is that of the whole directory. */
static ftk_status
directory_open(struct kilnd *kilnd)
{
    const char *dir = text(kilnd, KILND_DIR);
    struct rfl_streams_options streams = {ftk_disk_native(), &kilnd->log, .background = true};
    kiln_options options = KILN_OPTIONS_INIT;
    char *db_path = NULL, *log_path = NULL;
    ftk_status rc;

    options.flags = KILN_CREATE | KILN_EXTERNAL_LOG;
    options.cache_bytes = number(kilnd, KILND_CACHE);
    options.checkpoint_ms = UINT32_MAX; /* the node knows when one is worth while */
    options.recovery_ms = UINT64_MAX;
    options.log = engine_log;
    options.log_context = &kilnd->log;
    options.log_level = (kiln_log_level)kilnd->log.level_max;
    FTK_TRY(ftk_path_join(dir, "db", &db_path));
    FTK_TRY(ftk_path_join(dir, "log", &log_path));
    FTK_TRY(kilnd_system_directory(dir));
    rc = kiln_open(db_path, &options, &kilnd->db);
    if (rc == FTK_INUSE)
        rc = FTK_FAIL(FTK_INUSE, "the directory %s is in use by another process", dir);
    FTK_TRY(rc);
    FTK_TRY(store_kiln_open(kilnd->db, &kilnd->store));
    FTK_TRY(machine_open(kilnd->store, &kilnd->machine));
    streams.dir = log_path;
    FTK_TRY(rfl_streams_open(&streams, &kilnd->streams));
out:
    ftk_free(db_path);
    ftk_free(log_path);
    return rc;
}

static ftk_status
node_start(struct kilnd *kilnd)
{
    const struct node_options options = {
        .host = kilnd__node_host(kilnd),
        .streams = kilnd->streams,
        .machine = kilnd->machine,
        .log = &kilnd->log,
        .seed = seed_draw(),
        .found = number(kilnd, KILND_NEW),
        .peer_address = text(kilnd, KILND_PEER_ANNOUNCE),
        .client_address = text(kilnd, KILND_ANNOUNCE),
        .heartbeat_ms = number(kilnd, KILND_HEARTBEAT),
        .election_ms = number(kilnd, KILND_ELECTION),
        .log_bytes_max = number(kilnd, KILND_LOG_MAX),
        .apply_bytes = number(kilnd, KILND_CACHE) / 256,
        .snapshot_bytes_per_s = number(kilnd, KILND_SNAPSHOT_RATE),
    };
    ftk_status rc = node_open(&options, &kilnd->node);

    if (rc == FTK_EXISTS && options.found)
        return FTK_FAIL(rc, "%s belongs to a cluster already: start without --new",
                        text(kilnd, KILND_DIR));
    return rc;
}

static ftk_status
server_start(struct kilnd *kilnd)
{
    const struct server_options options = {
        .host = kilnd__server_host(kilnd),
        .node = kilnd->node,
        .log = &kilnd->log,
        .seed = seed_draw(),
        .password = kilnd->password[0] != '\0' ? kilnd->password : NULL,
        .cross_slot = number(kilnd, KILND_CROSS_SLOT),
        .clients_max = (uint32_t)number(kilnd, KILND_CLIENTS_MAX),
    };

    return server_open(&options, &kilnd->server);
}

/* ---- running --------------------------------------------------------------------------------- */

/* Returns the exit code.  Whatever it has opened is still open. */
static int
serve(struct kilnd *kilnd)
{
    const struct ftk_error *failure;
    bool no_member = false;
    ftk_status rc;

    ftk_log(&kilnd->log, FTK_LOG_INFO, "kilnd %s starts as process %ld on the directory %s",
            kiln_version(), (long)getpid(), text(kilnd, KILND_DIR));
    /* What can be refused without a trace comes before a cluster is founded. */
    FTK_TRY(ports_open(kilnd));
    FTK_TRY(
        kilnd_lanes_open((uint32_t)number(kilnd, KILND_READ_THREADS), kilnd->bell, &kilnd->lanes));
    FTK_TRY(directory_open(kilnd));
    rc = node_start(kilnd);
    no_member = rc == FTK_STATE;
    FTK_TRY(rc);
    FTK_TRY(server_start(kilnd));
    ftk_log(&kilnd->log, FTK_LOG_INFO, "ready to accept connections on %s, and of peers on %s",
            text(kilnd, KILND_LISTEN), text(kilnd, KILND_PEER_LISTEN));
    kilnd_system_notify("READY=1");
    kilnd__loop_run(kilnd);
    failure = node_failure(kilnd->node);
    if (failure != NULL) {
        ftk_error_set(failure);
        rc = failure->status;
        no_member = rc == FTK_STATE;
    }
out:
    if (rc != FTK_OK)
        ftk_log(&kilnd->log, FTK_LOG_ERROR, "%s: %s",
                kilnd->phase == KILND_STOPPED ? "cannot go on" : "cannot start",
                ftk_error_last()->text);
    return rc == FTK_OK ? EXIT_STOPPED : no_member ? EXIT_NO_MEMBER : EXIT_FAILED;
}

/* false: one could not be closed cleanly.  Nothing that was acknowledged is lost by that. */
static bool
files_close(struct kilnd *kilnd)
{
    bool clean = true;

    machine_close(kilnd->machine);
    if (kilnd->store != NULL)
        kilnd->store->ops->close(kilnd->store);
    if (rfl_streams_close(kilnd->streams) != FTK_OK) {
        ftk_log(&kilnd->log, FTK_LOG_ERROR, "closing the log: %s", ftk_error_last()->text);
        clean = false;
    }
    if (kilnd->db != NULL && kiln_close(kilnd->db) != KILN_OK) {
        ftk_log(&kilnd->log, FTK_LOG_ERROR, "closing the database: %s", ftk_error_last()->text);
        clean = false;
    }
    return clean;
}

static int
run(struct kilnd *kilnd)
{
    struct kilnd_log *log;
    bool stuck;
    int code;

    if (kilnd_system_begin(&kilnd->bell) != FTK_OK ||
        kilnd_log_open(STDERR_FILENO, &log) != FTK_OK) {
        fprintf(stderr, "kilnd: %s\n", ftk_error_last()->text);
        return EXIT_FAILED;
    }
    kilnd->log =
        (struct ftk_log){kilnd_log_write, log, (enum ftk_log_level)number(kilnd, KILND_LOG_LEVEL)};
    code = serve(kilnd);
    kilnd_lanes_close(kilnd->lanes);
    node_close(kilnd->node);
    server_close(kilnd->server);
    stuck = !kilnd__loop_close(kilnd);
    if (!files_close(kilnd) && code == EXIT_STOPPED)
        code = EXIT_FAILED;
    if (kilnd->phase == KILND_STOPPED)
        ftk_log(&kilnd->log, FTK_LOG_INFO, "stopped");
    if (!kilnd_log_close(log) || stuck)
        _exit(code); /* exit would wait for libuv's threads */
    return code;
}

static int
describe(const struct kilnd *kilnd)
{
    struct ftk_buffer words = {0};
    bool written;

    if (number(kilnd, KILND_HELP))
        kilnd_options_help(&words);
    else
        ftk_buffer_printf(&words, "kilnd %s\n", kiln_version());
    written =
        !words.failed && fwrite(words.bytes, words.size, 1, stdout) == 1 && fflush(stdout) == 0;
    ftk_buffer_release(&words);
    return written ? EXIT_STOPPED : EXIT_FAILED;
}

int
main(int argc, char **argv)
{
    struct kilnd kilnd = {0};
    ftk_status rc = kilnd_options_load(&kilnd.options, argc - 1, (const char *const *)argv + 1);

    if (rc == FTK_OK && (number(&kilnd, KILND_HELP) || number(&kilnd, KILND_VERSION)))
        return describe(&kilnd);
    if (rc == FTK_OK)
        rc = kilnd_options_password(&kilnd.options, kilnd.password);
    if (rc == FTK_OK)
        return run(&kilnd);
    fprintf(stderr, "kilnd: %s\nkilnd --help shows the options.\n", ftk_error_last()->text);
    return rc == FTK_INVALID ? EXIT_USAGE : EXIT_FAILED;
}
