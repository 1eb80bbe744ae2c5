/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/host.c -- what a node opens and closes, and in which order. */
#include <errno.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/api/api_unbound.h"
#include "engine/open/secret_held.h"
#include "ftk/random.h"
#include "replication/database/log_key.h"
#include "replication/host/host_internal.h"
#include "replication/store/store.h"
#include "rfl/streams.h"

enum { LINGER_MS = 10000, DOUBT_ELECTIONS = 4, DATABASES_IO_DEPTH = 256 };

ftk_status
host_open(struct host *host, const struct host_options *options)
{
    struct kilnd_net_options net = {.loop = &host->loop,
                                    .log = options->log,
                                    .lingering_max = options->lingering_max,
                                    .linger_ms = LINGER_MS};
    ftk_status rc;

    host->options = *options;
    host->peers = host__peer_service(host);
    host->options.database.secret = NULL;
    FTK_TRY(secret_hold(options->database.secret, &host->secret));
    if (host->secret == NULL)
        FTK_TRY(secret_default_hold(SECRET_UNKNOWN, &host->secret));
    FTK_TRY(ftk_strdup(options->dir, &host->dir));
    FTK_TRY(host__loop_open(host));
    FTK_TRY(kilnd_net_open(&net, &host->net));
    rc = host__tls_open(host);
out:
    return rc;
}

/* Create the directory, for this user alone, if it is missing, and make its name durable. */
static ftk_status
directory_make(const char *path)
{
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    if (mkdir(path, S_IRWXU) != 0 && errno != EEXIST)
        return FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "cannot create the directory %s: %s",
                           path, strerror(errno));
    FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
    if (access(path, R_OK | W_OK | X_OK) != 0)
        FTK_TRY(FTK_FAIL_OS(FTK_READONLY, errno, "the directory %s is not writable: %s", path,
                            strerror(errno)));
    FTK_TRY(ftk_dir_sync_name(dir));
out:
    ftk_dir_close(dir);
    return rc;
}

/* A node would ignore an embedded database in its directory, and appear to have lost the data.
 * A node that already lives there keeps working. */
static ftk_status
directory_check(const struct host *host, const char *db_path)
{
    char *data_path = NULL;
    ftk_status rc;

    FTK_TRY(ftk_path_join(host->dir, "data.kdb", &data_path));
    if (access(data_path, F_OK) != 0)
        goto out;
    if (access(db_path, F_OK) == 0)
        ftk_log(host->options.log, FTK_LOG_WARNING,
                "the directory %s also holds an embedded database, which this node does not serve",
                host->dir);
    else
        rc = FTK_FAIL(FTK_INVALID,
                      "the directory %s holds an embedded database, which a node cannot serve: "
                      "give the node a directory of its own",
                      host->dir);
out:
    ftk_free(data_path);
    return rc;
}

static void
engine_log(void *context, kiln_log_level level, const char *words)
{
    const struct host *host = context;

    ftk_log(host->options.log, (enum ftk_log_level)level, "database: %s", words);
}

static void
engine_log_set(struct host *host, kiln_options *options)
{
    options->log = engine_log;
    options->log_context = host;
    options->log_level = (kiln_log_level)host->options.log->level_max;
}

/* Only the lock allows a change of the key file, but a wrong secret must not create a database. */
static ftk_status
secret_check(const struct host *host)
{
    struct ftk_cipher *key;
    ftk_status rc = log_key_read(ftk_disk_native(), host->dir, host->secret, &key);

    ftk_cipher_close(key);
    return rc;
}

/* The database comes first: its lock is that of the whole directory. */
static ftk_status
directory_open(struct host *host)
{
    struct rfl_streams_options streams = {ftk_disk_native(), host->options.log, .background = true};
    kiln_options options = KILN_OPTIONS_INIT;
    char *db_path = NULL, *log_path = NULL;
    ftk_status rc;

    options.flags =
        KILN_CREATE | KILN_EXTERNAL_LOG | (host->options.database.flags & KILN_NO_MONITOR);
    options.cache_bytes = host->options.database.cache_bytes;
    options.checkpoint_ms = UINT32_MAX; /* the node knows when one is worth while */
    options.recovery_ms = UINT64_MAX;
    options.secret = host->secret;
    engine_log_set(host, &options);
    FTK_TRY(ftk_path_join(host->dir, "db", &db_path));
    FTK_TRY(ftk_path_join(host->dir, "log", &log_path));
    FTK_TRY(directory_check(host, db_path));
    FTK_TRY(directory_make(host->dir));
    FTK_TRY(secret_check(host));
    rc = api_open_unbound(db_path, &options, &host->db);
    if (rc == FTK_INUSE)
        rc = FTK_FAIL(FTK_INUSE, "the directory %s is in use by another process", host->dir);
    FTK_TRY(rc);
    FTK_TRY(log_key_open(streams.disk, host->dir, host->secret, &host->log_key));
    FTK_TRY(secret_held_renew(host->db, host->secret));
    FTK_TRY(secret_held_name_check(host->db, ""));
    FTK_TRY(store_kiln_open(host->db, &host->store));
    FTK_TRY(machine_open(host->store, &host->machine));
    machine_refuse_unknown(host->machine);
    FTK_TRY(api_lease_cover(host->db, log_path));
    streams.dir = log_path;
    streams.cipher = host->log_key;
    streams.segment_bytes = host__segment_bytes(host);
    FTK_TRY(rfl_streams_open(&streams, &host->streams));
out:
    ftk_free(db_path);
    ftk_free(log_path);
    return rc;
}

static void
databases_wake(void *context)
{
    eventfd_write(((struct host *)context)->options.bell, 1);
}

static void
databases_lead(void *context, const char *name, const struct node_leadership *leadership)
{
    const struct host_owner *owner = &((struct host *)context)->options.owner;

    if (owner->lead != NULL && strchr(name, '.') == NULL) /* a program cannot open a partition */
        owner->lead(owner->context, name, leadership);
}

/* Databases are opened at any time, so their path must not depend on the working directory. */
static ftk_status
databases_start(struct host *host)
{
    struct databases_options options = {
        .place = {.disk = ftk_disk_native(), .secret = host->secret},
        .database = host->options.database,
        .doubt_ms = (uint32_t)(DOUBT_ELECTIONS * host->options.node.election_ms),
        .log = host->options.log,
        .context = host,
        .wake = databases_wake,
        .lead = databases_lead};
    unsigned depth = options.database.io_depth;
    char *absolute = NULL, *path = NULL;
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    options.database.cache_bytes = 0;
    options.database.page_bytes = 0; /* every member must create the same database */
    if (options.database.log == NULL)
        engine_log_set(host, &options.database);
    FTK_TRY(ftk_dir_open(options.place.disk, host->dir, &dir));
    FTK_TRY(ftk_dir_locate(dir, &absolute));
    FTK_TRY(ftk_path_join(absolute, "databases", &path));
    ftk_free(host->dir);
    host->dir = absolute;
    absolute = NULL;
    FTK_TRY(api_lease_cover(host->db, path));
    options.dir = path;
    depth = depth > DATABASES_IO_DEPTH ? depth : DATABASES_IO_DEPTH;
    FTK_TRY(options.place.disk->ops->aio_open(options.place.disk, FTK_AIO_AUTO, depth, &host->aio));
    options.aio = host->aio;
    rc = databases_open(&options, &host->databases);
out:
    ftk_dir_close(dir);
    ftk_free(absolute);
    ftk_free(path);
    return rc;
}

/* A higher cost than this node's own is refused, because a stranger may have chosen it. */
static ftk_status
sample_check(void *context, const uint8_t sample[NODE_SAMPLE_BYTES], bool may_block)
{
    if (sample[ENVELOPE_COST] > ENVELOPE_COST_DEFAULT || sample[ENVELOPE_USE] != FTK_CIPHER_FOR_KEY)
        return FTK_ANSWER(FTK_BAD_SECRET, "the sample is malformed");
    return secret_held_check(context, sample, may_block);
}

static ftk_status
sample_make(const struct host *host, struct node_secret *secret_out)
{
    struct ftk_cipher *unused = NULL;
    ftk_status rc;

    static_assert(NODE_SAMPLE_BYTES == ENVELOPE_BYTES, "a sample is an envelope");
    *secret_out = (struct node_secret){.context = host->secret, .check = sample_check};
    FTK_TRY(ftk_cipher_open(NULL, &unused));
    rc = secret_envelope_make(host->secret, unused, secret_out->sample);
out:
    ftk_cipher_close(unused);
    return rc;
}

ftk_status
host_listen(struct host *host, bool *exposed_out)
{
    return kilnd_net_listen(host->net, host->options.peer_listen, &host->peers, exposed_out);
}

/* What can be refused without a trace comes before a cluster is founded. */
ftk_status
host_start(struct host *host)
{
    enum { APPLY_CACHE_PART = 256 }; /* see node_options.apply_bytes */
    struct node_options node = host->options.node;
    kiln_stat stat = {.size = sizeof(stat)};
    ftk_status rc;

    host__tls_start(host);
    FTK_TRY(kilnd_lanes_open(host->options.read_threads, host->options.bell, &host->lanes));
    FTK_TRY(directory_open(host));
    FTK_TRY(kiln_stat_get(host->db, &stat));
    node.apply_bytes = stat.cache_limit_bytes / APPLY_CACHE_PART;
    FTK_TRY(databases_start(host));
    if (host->secret != NULL)
        FTK_TRY(sample_make(host, &node.secret));
    node.host = host__node_host(host);
    node.streams = host->streams;
    node.machine = host->machine;
    node.databases = databases_table(host->databases);
    node.log = host->options.log;
    ftk_random_system(&node.seed, sizeof(node.seed));
    rc = node_open(&node, &host->node);
out:
    return rc;
}

/* A job may wait for a commit, so the databases learn of the stop before the lanes are joined. */
void
host_stop(struct host *host, const char *reason)
{
    databases_stop(host->databases, reason);
    kilnd_lanes_close(host->lanes);
    node_close(host->node);
    host->lanes = NULL;
    host->node = NULL;
}

static ftk_status
close_report(const struct host *host, const char *what, ftk_status status)
{
    if (status != FTK_OK)
        ftk_log(host->options.log, FTK_LOG_ERROR, "closing %s: %s", what, ftk_error_last()->text);
    return status;
}

ftk_status
host_close(struct host *host, bool *stuck_out)
{
    ftk_status rc;

    *stuck_out = !host__loop_close(host);
    rc = close_report(host, "the databases", databases_close(host->databases, true));
    if (host->aio != NULL && rc != FTK_STATE) /* else a database is still open */
        host->aio->disk->ops->aio_close(host->aio);
    machine_close(host->machine);
    if (host->store != NULL)
        host->store->ops->close(host->store);
    FTK_KEEP_FIRST(close_report(host, "the log", rfl_streams_close(host->streams)));
    FTK_KEEP_FIRST(close_report(host, "the database", kiln_close(host->db)));
    ftk_cipher_close(host->log_key);
    secret_held_release(host->secret);
    host__tls_close(host);
    ftk_buffer_release(&host->tls_required);
    ftk_free(host->dir);
    return rc;
}
