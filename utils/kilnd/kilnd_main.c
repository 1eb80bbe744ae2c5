/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_main.c -- the program: what it opens, in which order, and how it ends. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "kiln_sql.h"
#include "utils/kilnd/kilnd_crash.h"
#include "utils/kilnd/kilnd_heap.h"
#include "utils/kilnd/kilnd_internal.h"
#include "utils/kilnd/kilnd_log.h"
#include "utils/kilnd/kilnd_secret.h"
#include "utils/kilnd/kilnd_system.h"
#include "utils/kilnd/kilnd_temp.h"
#include "replication/server/activity.h"

enum { EXIT_STOPPED = 0, EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_NO_MEMBER = EX_CONFIG };

/* Descriptors that clients cannot have (rule 5): 128 for files, 128 for peers, 64 for sockets that
 * linger, and 64 for clients that are accepted only to be refused. */
#define RESERVE_DESCRIPTORS 384u
#define RESERVE_LINGERING_PART 6
#define DESCRIPTORS_MIN 128u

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

static const char *
text_or_null(const struct kilnd *kilnd, enum kilnd_option option)
{
    return text(kilnd, option)[0] != '\0' ? text(kilnd, option) : NULL;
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
    uint64_t clients = limit - reserve;

    *lingering_max_out = (uint32_t)reserve / RESERVE_LINGERING_PART;
    if (limit < DESCRIPTORS_MIN)
        return FTK_FAIL(FTK_NOMEM, "only %" PRIu64 " files may be open (ulimit -n); %u are needed",
                        limit, DESCRIPTORS_MIN);
    if (number(kilnd, KILND_CLIENTS_MAX) > clients) {
        ftk_log(&kilnd->log, FTK_LOG_WARNING,
                "clients-max is lowered to %" PRIu64 ": only %" PRIu64
                " files may be open (ulimit -n)",
                clients, limit);
        kilnd_options_set_number(&kilnd->options, KILND_CLIENTS_MAX, clients);
    }
    return FTK_OK;
}

static void
admission_log(struct kilnd *kilnd)
{
    bool admits_nobody = server_admits_nobody(kilnd->server);

    if (admits_nobody && !kilnd->admits_nobody)
        ftk_log(&kilnd->log, FTK_LOG_ERROR,
                "refusing all clients on %s, because this node has no password and knows of no "
                "user: restart it with --password-file, or add a user through another node",
                text(kilnd, KILND_LISTEN));
    kilnd->admits_nobody = admits_nobody;
}

static uint64_t
turn(void *context)
{
    struct kilnd *kilnd = context;
    uint64_t due_ms, server_ms, shells_ms, pool_ms;

    kilnd_crash_turn();
    kilnd_workers_finish(&kilnd->workers);
    due_ms = kilnd_gateway_turn(&kilnd->gateway);
    kilnd__reload_turn(kilnd);
    if (kilnd->monitor != NULL) {
        uint64_t monitor_ms = monitor_turn(kilnd->monitor, kilnd->server, host_now_ms(NULL));

        due_ms = monitor_ms < due_ms ? monitor_ms : due_ms;
    }
    kilnd_shells_wake(&kilnd->shells);
    server_ms = server_turn(kilnd->server);
    admission_log(kilnd);
    shells_ms = kilnd_shells_turn(&kilnd->shells);
    due_ms = shells_ms < due_ms ? shells_ms : due_ms;
    pool_ms = kilnd__sql_pool_turn(kilnd);
    due_ms = pool_ms < due_ms ? pool_ms : due_ms;
    return due_ms < server_ms ? due_ms : server_ms;
}

static bool
busy(void *context)
{
    return server_is_busy(((struct kilnd *)context)->server);
}

static const char *
stop_reason(void *context)
{
    const struct kilnd *kilnd = context;
    const char *reason = kilnd->stop_asked ? "requested by a client" : kilnd_system_stop_signal();

    if (reason != NULL)
        kilnd_system_notify("STOPPING=1");
    return reason;
}

/* A refusal comes before any connection is accepted, and before the directory is created. */
static ftk_status
ports_open(struct kilnd *kilnd)
{
    const struct monitor_options monitor = {.listen = text_or_null(kilnd, KILND_HTTP_LISTEN),
                                            .bell = kilnd->bell,
                                            .log = &kilnd->log,
                                            .insecure = number(kilnd, KILND_INSECURE)};
    ftk_status rc;

    FTK_TRY(kilnd_net_listen(kilnd->host.net, text(kilnd, KILND_LISTEN), &kilnd->clients,
                             &kilnd->exposure.clients));
    FTK_TRY(host_listen(&kilnd->host, &kilnd->exposure.peers));
    rc = kilnd_exposure_check(&kilnd->options, kilnd->exposure, &kilnd->log);
    kilnd->is_refused = rc != FTK_OK;
    if (rc == FTK_OK && monitor.listen != NULL)
        rc = monitor_open(&monitor, &kilnd->monitor);
out:
    return rc;
}

/* The host keeps a copy of the secret. */
static ftk_status
host_open_with_secret(struct kilnd *kilnd, struct host_options *options)
{
    struct kilnd_secret secret;
    ftk_status rc;

    if (kilnd->options.at[KILND_KEY_FILE].source == KILND_BY_ENVIRONMENT)
        ftk_log(&kilnd->log, FTK_LOG_INFO, "the key comes from KILN_KEY_FILE");
    if (kilnd->options.at[KILND_PASSPHRASE_FILE].source == KILND_BY_ENVIRONMENT)
        ftk_log(&kilnd->log, FTK_LOG_INFO, "the passphrase comes from KILN_PASSPHRASE_FILE");
    rc = kilnd_secret_load(&kilnd->options, &secret, &options->database.secret);
    if (rc == FTK_OK)
        rc = host_open(&kilnd->host, options);
    options->database.secret = NULL;
    kilnd_secret_erase(&secret);
    return rc;
}

static ftk_status
host_begin(struct kilnd *kilnd)
{
    struct host_options options = {
        .owner = {.context = kilnd, .turn = turn, .stop_reason = stop_reason, .busy = busy},
        .log = &kilnd->log,
        .bell = kilnd->bell,
        .dir = text(kilnd, KILND_DIR),
        .peer_listen = text(kilnd, KILND_PEER_LISTEN),
        .tls = {text_or_null(kilnd, KILND_TLS_CA), text_or_null(kilnd, KILND_TLS_CERT),
                text_or_null(kilnd, KILND_TLS_KEY)},
        .read_threads = (uint32_t)number(kilnd, KILND_READ_THREADS),
        .node = {.found = number(kilnd, KILND_NEW),
                 .peer_address = text(kilnd, KILND_PEER_ANNOUNCE),
                 .client_address = text(kilnd, KILND_ANNOUNCE),
                 .heartbeat_ms = number(kilnd, KILND_HEARTBEAT),
                 .election_ms = number(kilnd, KILND_ELECTION),
                 .log_bytes_max = number(kilnd, KILND_LOG_MAX),
                 .repair_ms = number(kilnd, KILND_REPAIR_AFTER),
                 .snapshot_bytes_per_s = number(kilnd, KILND_SNAPSHOT_RATE)},
        .database = KILN_OPTIONS_INIT};
    ftk_status rc;

    if (number(kilnd, KILND_CACHE) != 0)
        FTK_TRY(kiln_cache_limit(number(kilnd, KILND_CACHE)));
    kilnd__services_init(kilnd);
    FTK_TRY(descriptors_share(kilnd, &options.lingering_max));
    FTK_TRY(host_open_with_secret(kilnd, &options));
    FTK_TRY(ports_open(kilnd));
    rc = host_start(&kilnd->host);
    if (rc == FTK_EXISTS && options.node.found)
        rc = FTK_FAIL(rc, "%s already belongs to a cluster: start without --new", options.dir);
out:
    return rc;
}

static ftk_status
server_start(struct kilnd *kilnd)
{
    const struct server_options options = {
        .host = kilnd__server_host(kilnd),
        .node = kilnd->host.node,
        .log = &kilnd->log,
        .seed = seed_draw(),
        .password = kilnd->password[0] != '\0' ? kilnd->password : NULL,
        .needs_users = kilnd_exposure_needs_users(&kilnd->options, kilnd->exposure),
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

    ftk_log(&kilnd->log, FTK_LOG_INFO, "kilnd %s starting as process %ld in the directory %s",
            kiln_version(), (long)getpid(), text(kilnd, KILND_DIR));
    rc = host_begin(kilnd);
    no_member = rc == FTK_STATE || rc == FTK_BAD_SECRET;
    FTK_TRY(rc);
    kilnd_temp_init(text(kilnd, KILND_DIR));
    FTK_TRY(kilnd__sql_pool_open(kilnd));
    FTK_TRY(server_start(kilnd));
    ftk_log(&kilnd->log, FTK_LOG_INFO, "ready to accept connections on %s, and from peers on %s",
            text(kilnd, KILND_LISTEN), text(kilnd, KILND_PEER_LISTEN));
    kilnd_system_notify("READY=1");
    kilnd_crash_begin(kilnd->server, kilnd->bell);
    host_run(&kilnd->host);
    failure = node_failure(kilnd->host.node);
    if (failure != NULL) {
        ftk_error_set(failure);
        rc = failure->status;
        no_member = rc == FTK_STATE || rc == FTK_BAD_SECRET;
    }
out:
    if (rc != FTK_OK)
        ftk_log(&kilnd->log, FTK_LOG_ERROR, "%s: %s",
                kilnd->host.phase == HOST_STOPPED ? "cannot continue" : "cannot start",
                ftk_error_last()->text);
    if (kilnd->is_refused)
        return EXIT_USAGE;
    return rc == FTK_OK ? EXIT_STOPPED : no_member ? EXIT_NO_MEMBER : EXIT_FAILED;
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
    activity_start(&kilnd->log, number(kilnd, KILND_SLOW_STATEMENT));
    kilnd_workers_init(&kilnd->workers, kilnd->bell);
    kilnd_gateway_init(&kilnd->gateway, kilnd->bell);
    kilnd->gateway.listening = text(kilnd, KILND_LISTEN);
    kilnd->shells =
        (struct kilnd_shells){.host = &kilnd->host,
                              .dir = text(kilnd, KILND_DIR),
                              .bell = kilnd->bell,
                              .idle_ms_max = kilnd->options.at[KILND_IDLE_TIMEOUT].number,
                              .statement_ms_max = kilnd->options.at[KILND_STATEMENT_TIMEOUT].number,
                              .transactions_max = kilnd->options.at[KILND_TRANSACTIONS_MAX].number};
    code = serve(kilnd);
    monitor_close(kilnd->monitor);
    host_stop(&kilnd->host, "the node has stopped");
    server_interrupt(kilnd->server);
    kilnd_shells_stop(&kilnd->shells);
    kilnd_gateway_close(&kilnd->gateway);
    kilnd_workers_close(&kilnd->workers);
    server_close(kilnd->server);
    kilnd_shells_close(&kilnd->shells);
    batch_sql_pool_close(kilnd->sql_pool);
    if (host_close(&kilnd->host, &stuck) != FTK_OK && code == EXIT_STOPPED)
        code = EXIT_FAILED;
    if (kilnd->host.phase == HOST_STOPPED)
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
        rc = kilnd_heap_init();
    if (rc == FTK_OK)
        return run(&kilnd);
    fprintf(stderr, "kilnd: %s\nkilnd --help shows the options.\n", ftk_error_last()->text);
    if (rc == FTK_BAD_SECRET)
        return EXIT_NO_MEMBER;
    return rc == FTK_INVALID ? EXIT_USAGE : EXIT_FAILED;
}
