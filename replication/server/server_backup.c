/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_backup.c -- KILN.BACKUP and KILN.RESTORE: a backup stream, in chunks.
 *
 * A session has at most one stream.  Each chunk is a job on a thread of the host, and the command
 * runs again when that job is done.  A stream outlives its session until a last job has closed it.
 */
#include <string.h>

#include "batch/partition_copy.h"
#include "engine/backup/set_cipher.h"
#include "ftk/mem.h"
#include "replication/database/databases.h"
#include "replication/server/server_snapshot.h"
#include "replication/server/server_tail.h"

enum {
    STREAMS_AIM = 4, /* beyond them, only a user who has no stream gets one */
    STREAMS_MAX = 8,
    LOG_READS_MAX = 32, /* they are short, and are counted apart */
    CHUNK_BYTES = 512 << 10,
    COMPRESSION_THREADS = 2,
    IDLE_MS = 60000,   /* a backup pins a checkpoint, and a restore holds disk space */
    CHANGE_MS = 30000, /* until the catalog has a restored database */
    ASK_MS = 50,
};

struct backup_stream {
    struct node_job job; /* first */
    struct backup_stream *next;
    struct server *server;
    struct session *session;          /* NULL: the stream is to be closed */
    char scope[CATALOG_NAME_MAX + 1]; /* on which each command needs the admin right */
    uint64_t user;                    /* as in struct server_owner */
    bool restores;
    bool busy;   /* a job has the fields from `step` on */
    bool issued; /* the running command has submitted its job */
    uint64_t active_ms;

    ftk_status (*step)(struct backup_stream *stream);
    struct ftk_error error;
    struct ftk_buffer chunk;
    bool ended;

    kiln_db *handle; /* of a replica; NULL: the backup is of the Redis data */
    kiln_backup_info since;
    struct changes_export *export;
    uint64_t pin_set; /* not 0: the backup is of its checkpoint of `pin_group` */
    uint32_t pin_group;

    struct ftk_buffer request; /* of SEAL or UNSEAL, which are streams of one command */

    bool reads_log; /* it is a KILN.BACKUP LOG, likewise */
    struct tail_read log;

    struct node_request barrier; /* `busy` also covers it */
    bool confirms;               /* the command that begins a backup waits for the barrier */

    struct catalog_database entry;
    struct changes_import *import;
    /* The restore of a partition copies the seed into its group, and then removes it. */
    uint32_t group; /* 0: the seed becomes a database */
    struct partition_copy copy;
};

/* ---- jobs ---- */

static ftk_status
close_step(struct backup_stream *stream)
{
    changes_export_close(stream->export);
    changes_import_close(stream->import);
    (void)kiln_close(stream->handle);    /* it only releases the handle */
    (void)kiln_close(stream->copy.from); /* it has written nothing */
    stream->copy.from = NULL;
    if (stream->restores)
        databases_unseed(stream->server->options.host.databases, &stream->entry);
    stream->export = NULL;
    stream->import = NULL;
    stream->handle = NULL;
    return FTK_OK;
}

static void
stream_free(struct backup_stream *stream)
{
    struct backup_stream **place = &stream->server->streams;

    while (*place != stream)
        place = &(*place)->next;
    *place = stream->next;
    ftk_buffer_release(&stream->chunk);
    ftk_buffer_release(&stream->request);
    machine_reply_release(&stream->barrier.reply);
    server__tail_release(&stream->log);
    ftk_free(stream);
}

static void
job_run(struct node_job *job)
{
    struct backup_stream *stream = (struct backup_stream *)(void *)job;
    ftk_status rc = stream->step(stream);

    if (rc != FTK_OK)
        ftk_error_copy(&stream->error, rc);
}

static void
job_done(struct node_job *job)
{
    struct backup_stream *stream = (struct backup_stream *)(void *)job;
    const struct server_host *host = &stream->server->options.host;

    stream->busy = false;
    stream->active_ms = host->now_ms(host->context);
    if (stream->session != NULL)
        server__ready(stream->session);
    else if (stream->step == close_step)
        stream_free(stream);
}

static void
job_submit(struct backup_stream *stream, ftk_status (*step)(struct backup_stream *stream))
{
    const struct server_host *host = &stream->server->options.host;
    ftk_status rc;

    stream->step = step;
    rc = host->submit(host->context, &stream->job);
    stream->busy = rc == FTK_OK;
    if (rc != FTK_OK)
        ftk_error_copy(&stream->error, rc);
}

/* Returns true when the command's job has succeeded.  Otherwise the command runs again later, or
 * its error is written and the stream ends. */
static bool
job_await(struct command *command, struct backup_stream *stream,
          ftk_status (*step)(struct backup_stream *stream))
{
    if (!stream->issued)
        job_submit(stream, step);
    command->again = stream->issued = stream->busy;
    if (stream->busy || stream->error.status == FTK_OK)
        return !stream->busy;
    resp_error(command->out, "%s %s",
               stream->error.status == FTK_NOT_LEADER || stream->error.status == FTK_IN_DOUBT
                   ? "TRYAGAIN"
                   : kiln_status_name(stream->error.status),
               stream->error.text);
    stream->session = NULL;
    return false;
}

/* ---- a session's stream ---- */

static struct backup_stream *
stream_of(const struct session *session)
{
    struct backup_stream *stream = session->server->streams;

    while (stream != NULL && stream->session != session)
        stream = stream->next;
    return stream;
}

enum stream_kind { STREAM_BACKUP, STREAM_RESTORE, STREAM_LOG };

/* These two write the error when they return NULL. */
static struct backup_stream *
stream_new(struct command *command, struct ftk_span scope, enum stream_kind kind)
{
    const bool reads_log = kind == STREAM_LOG;
    struct server *server = command->server;
    struct backup_stream *stream = NULL;
    uint64_t user = server__owner(command->session, 0, false).user;
    size_t count = 0, own = 0;

    for (const struct backup_stream *other = server->streams; other != NULL; other = other->next) {
        count += other->reads_log == reads_log;
        own += other->reads_log == reads_log && other->user == user;
    }
    if (server->options.host.databases == NULL)
        resp_error(command->out, "ERR this node hosts no databases");
    else if (stream_of(command->session) != NULL)
        resp_error(command->out, "STATE this connection already has a backup or a restore");
    else if (count >= (reads_log ? LOG_READS_MAX : own > 0 ? STREAMS_AIM : STREAMS_MAX))
        resp_error(command->out, "TRYAGAIN The node already runs %zu backups and restores", count);
    else if (FTK_NEW(&stream) != FTK_OK)
        resp_error(command->out, "NOMEM out of memory for the stream");
    if (stream == NULL)
        return NULL;
    *stream = (struct backup_stream){.job = {.run = job_run, .done = job_done},
                                     .next = server->streams,
                                     .server = server,
                                     .session = command->session,
                                     .user = user,
                                     .restores = kind == STREAM_RESTORE,
                                     .reads_log = reads_log,
                                     .active_ms = server->now_ms};
    FTK_ASSERT(scope.size < sizeof(stream->scope));
    memcpy(stream->scope, scope.bytes, scope.size);
    return server->streams = stream;
}

static struct backup_stream *
stream_continue(struct command *command, bool restores)
{
    struct backup_stream *stream = stream_of(command->session);

    if (stream == NULL || stream->restores != restores || stream->confirms) {
        resp_error(command->out, "STATE this connection has no %s",
                   restores ? "restore" : "backup");
        return NULL;
    }
    if (!stream->issued && !command->session->waiting && /* the command begins */
        (!server__may(command, users_span(stream->scope), USERS_ADMIN) ||
         (restores && !server__may_add(command, stream->group != 0 ? stream->group : 1)))) {
        stream->session = NULL;
        return NULL;
    }
    stream->active_ms = command->server->now_ms;
    return stream;
}

struct ftk_span
server__stream_scope(const struct session *session)
{
    const struct backup_stream *stream = stream_of(session);

    return users_span(stream != NULL ? stream->scope : "");
}

void
server__stream_abandon(struct session *session)
{
    struct backup_stream *stream = stream_of(session);

    if (stream != NULL)
        stream->session = NULL;
}

void
server__streams_turn(struct server *server)
{
    for (struct backup_stream *stream = server->streams; stream != NULL; stream = stream->next) {
        if (stream->busy)
            continue;
        if (stream->session == NULL) {
            job_submit(stream, close_step);
        } else if (server->now_ms >= stream->active_ms + IDLE_MS) {
            server__cut(stream->session, "it stalled in the middle of a backup or restore");
            server__ready(stream->session);
        }
    }
}

void
server__streams_close(struct server *server)
{
    while (server->streams != NULL) {
        (void)close_step(server->streams);
        stream_free(server->streams);
    }
}

/* ---- KILN.BACKUP ---- */

static void
barrier_done(struct node_request *barrier)
{
    job_done(
        (struct node_job *)(void *)((char *)barrier - offsetof(struct backup_stream, barrier)));
}

/* The command runs again when this node has every commit that returned before it, or cannot get
 * them.  If the node is busy, the error is written and the stream ends. */
static void
barrier_submit(struct command *command, struct backup_stream *stream, uint32_t group)
{
    stream->barrier = (struct node_request){
        .kind = NODE_READ, .group = group, .relays = true, .done = barrier_done};
    command->server->submitted = true;
    command->again = stream->busy = node_submit(command->server->options.node, &stream->barrier);
    if (stream->busy)
        return;
    resp_error(command->out, "TRYAGAIN The node is busy");
    stream->session = NULL;
}

/* From argument n on: [LEVEL n] [URGENT] [SEALED] [PIN id] [SINCE manifest].
 * Returns false after writing the error. */
static bool
backup_options_take(struct command *command, size_t n, kiln_backup_options *options,
                    kiln_backup_info *since, uint64_t *pin_out)
{
    for (; n < command->count; n++) {
        struct ftk_span word = command->arguments[n].bytes, value = {0};
        int64_t level, pin;

        if (server__is(word, "urgent")) {
            options->flags |= KILN_BACKUP_URGENT;
            continue;
        }
        if (server__is(word, "sealed")) {
            options->flags |= SET_BACKUP_MARKED;
            continue;
        }
        if (++n < command->count)
            value = command->arguments[n].bytes;
        if (server__is(word, "level") && value.size > 0 && resp_number(value, &level) &&
            level >= 0 && level <= 9) {
            options->compression = (uint32_t)level;
        } else if (server__is(word, "pin") && value.size > 0 && resp_number(value, &pin) &&
                   pin > 0) {
            *pin_out = (uint64_t)pin;
        } else if (!server__is(word, "since") || value.size == 0) {
            server__syntax_error(command);
            return false;
        } else if (kiln_backup_info_decode(value.bytes, value.size, since) != KILN_OK) {
            resp_error(command->out, "INVALID %s", ftk_error_last()->text);
            return false;
        } else {
            options->since = since;
        }
    }
    return true;
}

static ftk_status
export_open(struct backup_stream *stream, kiln_backup_options options)
{
    const struct server_host *host = &stream->server->options.host;
    struct changes_pin *pin =
        server__pinned_checkpoint(stream->server, stream->pin_set, stream->pin_group);
    ftk_status rc;

    options.since = options.since != NULL ? &stream->since : NULL;
    options.threads = COMPRESSION_THREADS;
    if (stream->pin_group == 1)
        return changes_backup_open(host->redis, &options, &stream->export);
    FTK_TRY(host->database(host->context, stream->pin_group, &stream->handle));
    if (pin != NULL)
        rc = changes_pin_backup_open(pin, &options, &stream->export);
    else
        rc = changes_backup_open(stream->handle, &options, &stream->export);
out:
    return rc;
}

/* The reply is the most by which the backup lags, in milliseconds; -1 if that is not known. */
static void
export_begin(struct command *command, struct backup_stream *stream,
             const kiln_backup_options *options)
{
    struct node_group_status status;
    ftk_status rc;

    node_group_status(command->server->options.node, stream->pin_group, &status);
    if (status.applied.index == 0)
        rc = FTK_ANSWER(FTK_WOULDBLOCK, "this node has no replica yet");
    else
        rc = export_open(stream, *options);
    if (rc != FTK_OK) {
        resp_error(command->out, "TRYAGAIN %s", ftk_error_last()->text);
        stream->session = NULL;
    } else if (stream->barrier.group != 0) {
        resp_integer(command->out, 0);
    } else {
        resp_integer(command->out, status.stale_ms > INT64_MAX ? -1 : (int64_t)status.stale_ms);
    }
}

/* The barrier has ended.  After a backup of the Redis data has begun, KILN.DB LIST must have every
 * database, so the catalog must be current too. */
static void
backup_confirm(struct command *command, struct backup_stream *stream, uint32_t group,
               const kiln_backup_options *options)
{
    if (group != stream->barrier.group || stream->barrier.outcome != NODE_DONE) {
        server__not_leader(command->server, command->out, group);
        stream->session = NULL;
    } else if (group == 1 && !node_catalog_is_current(command->server->options.node)) {
        resp_error(command->out, "TRYAGAIN The list of databases is changing");
        stream->session = NULL;
    } else {
        export_begin(command, stream, options);
    }
}

/* A pin was confirmed when it was taken, and a READONLY connection accepts a replica that lags. */
static void
backup_begin(struct command *command, uint32_t group, struct ftk_span scope, size_t first_option)
{
    struct backup_stream *stream = stream_of(command->session);
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_backup_info since = {.size = sizeof(since)};
    uint64_t pin_set = 0;

    if (!backup_options_take(command, first_option, &options, &since, &pin_set))
        return;
    if (stream != NULL && stream->confirms) {
        command->again = stream->confirms = stream->busy;
        if (!stream->busy)
            backup_confirm(command, stream, group, &options);
        return;
    }
    if (pin_set != 0 && server__pinned_checkpoint(command->server, pin_set, group) == NULL) {
        resp_error(command->out, "CONFLICT this node no longer has the snapshot");
        return;
    }
    if ((stream = stream_new(command, scope, STREAM_BACKUP)) == NULL)
        return;
    stream->pin_set = pin_set;
    stream->pin_group = group;
    stream->since = since;
    stream->confirms = pin_set == 0 && !command->session->read_only;
    if (stream->confirms)
        barrier_submit(command, stream, group);
    else
        export_begin(command, stream, &options);
}

void
server__backup_database(struct command *command)
{
    struct backup_stream *stream = stream_of(command->session);
    uint32_t group = server__database_group(command, 2);

    if (group != 0 && node_has_group(command->server->options.node, group)) {
        backup_begin(command, group, server__scope(command->arguments[2].bytes), 3);
        return;
    }
    if (group != 0)
        server__not_leader(command->server, command->out, group);
    if (stream != NULL && stream->confirms) /* the database was dropped meanwhile */
        stream->session = NULL;
}

void
server__backup_redis(struct command *command)
{
    if (server__hosts_databases(command))
        backup_begin(command, 1, users_span(USERS_ALL), 2);
    else
        server__stream_abandon(command->session);
}

static ftk_status
read_step(struct backup_stream *stream)
{
    ftk_buffer_clear(&stream->chunk);
    if (stream->ended)
        return FTK_OK;
    return changes_export_next(stream->export, CHUNK_BYTES, &stream->chunk, &stream->ended);
}

void
server__backup_next(struct command *command)
{
    struct backup_stream *stream = stream_continue(command, false);

    if (stream == NULL || !job_await(command, stream, read_step))
        return;
    resp_bulk(command->out, stream->chunk.bytes, stream->chunk.size);
    if (stream->chunk.size > 0)
        return;
    server__checkpoint_unpin(command->server, stream->pin_set, stream->pin_group);
    stream->session = NULL;
}

/* ---- KILN.BACKUP LOG ---- */

static ftk_status
log_step(struct backup_stream *stream)
{
    return server__tail_read(&stream->log);
}

static void
log_begin(struct command *command)
{
    struct backup_stream *stream;
    struct tail_read read = {0};

    if (!server__tail_parse(command, &read) ||
        (stream = stream_new(command, command->arguments[2].bytes, STREAM_LOG)) == NULL)
        return;
    stream->log = read;
    barrier_submit(command, stream, read.group);
}

void
server__backup_log(struct command *command)
{
    struct backup_stream *stream = stream_of(command->session);

    if (stream == NULL || !stream->reads_log) {
        log_begin(command);
        return;
    }
    if (stream->busy)
        command->again = true;
    else if (stream->barrier.outcome != NODE_DONE)
        server__not_leader(command->server, command->out, stream->log.group);
    else if ((stream->issued || server__tail_choose(command, &stream->log)) &&
             job_await(command, stream, log_step))
        server__tail_reply(command, &stream->log);
    if (!command->again)
        stream->session = NULL;
}

/* ---- the manifest of a backup set ---- */

static ftk_status
seal_step(struct backup_stream *stream)
{
    return set_seal(databases_secret(stream->server->options.host.databases), stream->entry.name,
                    ftk_buffer_span(&stream->request), &stream->chunk);
}

static ftk_status
unseal_step(struct backup_stream *stream)
{
    return set_unseal(databases_secret(stream->server->options.host.databases), stream->entry.name,
                      ftk_buffer_span(&stream->request), &stream->chunk);
}

/* The last two arguments are the name in the manifest, and the request. */
static void
manifest_serve(struct command *command, ftk_status (*step)(struct backup_stream *stream))
{
    const struct ftk_span request = command->arguments[command->count - 1].bytes;
    struct backup_stream *stream = stream_of(command->session);
    char scope[CATALOG_NAME_MAX + 1], name[CATALOG_NAME_MAX + 1];

    if (stream == NULL || !stream->issued) {
        if (!server__database_name(command, 2, scope) ||
            !server__database_name(command, command->count - 2, name) ||
            (stream = stream_new(command, users_span(scope), STREAM_BACKUP)) == NULL)
            return;
        memcpy(stream->entry.name, name, sizeof(name));
        ftk_buffer_add(&stream->request, request.bytes, request.size);
    }
    if (stream->request.failed)
        resp_error(command->out, "NOMEM out of memory for the manifest");
    else if (job_await(command, stream, step))
        resp_bulk(command->out, stream->chunk.bytes, stream->chunk.size);
    if (!command->again)
        stream->session = NULL;
}

void
server__backup_seal(struct command *command)
{
    manifest_serve(command, seal_step);
}

void
server__restore_unseal(struct command *command)
{
    manifest_serve(command, unseal_step);
}

/* ---- KILN.RESTORE ---- */

/* Return the partition's schema state if it accepts a stream on this node.  Otherwise write the
 * error, and return NULL. */
static const struct ftk_buffer *
partition_admit(struct command *command, uint32_t group)
{
    struct node *node = command->server->options.node;
    const struct layout_database *database = layout_find_group(node_layout(node), group);
    struct partition_schema_state state;

    if (database == NULL || !node_has_group(node, group))
        server__stale_map(command->server, command->out);
    else if (partition_schema_state_decode(ftk_buffer_span(&database->schema), &state) != FTK_OK ||
             !state.restoring || state.revision != RESTORE_COPYING)
        resp_error(command->out, "STATE a partition is restored only with its whole database");
    else if (server__database_serves(command, group, true))
        return &database->schema;
    return NULL;
}

static void
partition_begin(struct command *command)
{
    struct backup_stream *stream;
    struct target target;

    if (!server__resolve(command, 2, &target) || partition_admit(command, target.group) == NULL ||
        (stream = stream_new(command, users_span(target.name.database), STREAM_RESTORE)) == NULL)
        return;
    stream->group = target.group;
    stream->copy.share = layout_share(target.layout, target.name.partition);
    memcpy(stream->entry.name, target.name.database, sizeof(target.name.database));
    stream->entry.nonce = ftk_random_next(&command->server->random) | 1;
    resp_status(command->out, "OK");
}

void
server__restore_begin(struct command *command)
{
    struct catalog_database entry = {.seeded = true}, other;
    struct server *server = command->server;
    struct backup_stream *stream;

    if (server__scope(command->arguments[2].bytes).size < command->arguments[2].bytes.size) {
        partition_begin(command);
        return;
    }
    if (!server__database_name(command, 2, entry.name) || !server__leads_catalog(command))
        return;
    if (catalog_find(node_catalog(server->options.node), entry.name, &other) ||
        layout_find(node_layout(server->options.node), entry.name) != NULL) {
        resp_error(command->out, "EXISTS database %s already exists", entry.name);
    } else if (server__may_add(command, 1) &&
               (stream = stream_new(command, users_span(entry.name), STREAM_RESTORE)) != NULL) {
        stream->entry = entry;
        stream->entry.nonce = ftk_random_next(&server->random) | 1;
        resp_status(command->out, "OK");
    }
}

static ftk_status
write_step(struct backup_stream *stream)
{
    ftk_status rc = FTK_OK;

    FTK_TRY(ftk_buffer_status(&stream->chunk));
    if (stream->import == NULL)
        FTK_TRY(databases_seed_open(stream->server->options.host.databases, &stream->entry,
                                    &stream->import));
    rc = changes_import_add(stream->import, ftk_buffer_span(&stream->chunk));
out:
    return rc;
}

void
server__restore_data(struct command *command)
{
    struct backup_stream *stream = stream_continue(command, true);
    struct ftk_span bytes = command->arguments[2].bytes;

    if (stream == NULL)
        return;
    if (stream->ended) {
        resp_error(command->out, "STATE the backup has ended");
        stream->session = NULL;
        return;
    }
    if (!stream->issued) {
        ftk_buffer_clear(&stream->chunk);
        ftk_buffer_add(&stream->chunk, bytes.bytes, bytes.size);
    }
    if (job_await(command, stream, write_step))
        resp_status(command->out, "OK");
}

static ftk_status
end_step(struct backup_stream *stream)
{
    if (stream->import == NULL)
        return FTK_ANSWER(FTK_INVALID, "the backup is empty");
    return changes_import_end(stream->import);
}

/* `chunk` has the schema state. */
static ftk_status
copy_step(struct backup_stream *stream)
{
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&stream->chunk));
    if (stream->copy.from == NULL) {
        FTK_TRY(end_step(stream));
        FTK_TRY(databases_seed_read(stream->server->options.host.databases, &stream->entry,
                                    &stream->copy.from));
    }
    stream->copy.to = stream->handle;
    rc = partition_copy_step(&stream->copy, ftk_buffer_span(&stream->chunk));
out:
    return rc;
}

/* Each END copies one step, so that the client sees progress and a stop need not wait. */
static void
partition_end(struct command *command, struct backup_stream *stream)
{
    const struct server_host *host = &command->server->options.host;
    const struct ftk_buffer *state;

    if (!stream->issued) {
        if ((state = partition_admit(command, stream->group)) != NULL && stream->handle == NULL &&
            host->database(host->context, stream->group, &stream->handle) != FTK_OK)
            resp_error(command->out, "TRYAGAIN %s", ftk_error_last()->text);
        if (state == NULL || stream->handle == NULL) {
            stream->session = NULL;
            return;
        }
        ftk_buffer_clear(&stream->chunk);
        ftk_buffer_add(&stream->chunk, state->bytes, state->size);
        stream->ended = true;
    }
    if (!job_await(command, stream, copy_step))
        return;
    resp_status(command->out, stream->copy.ended ? "OK" : "MORE");
    if (stream->copy.ended)
        stream->session = NULL;
}

/* Returns FTK_INUSE until the database accepts writers.  Once the catalog has it there is no time
 * limit, because the other members may need long for their snapshots. */
static ftk_status
create_advance(struct command *command, const struct catalog_database *wish)
{
    struct progress *progress = &command->session->progress;
    struct server *server = command->server;
    struct node *node = server->options.node;
    struct node_group_status status;
    struct catalog_database entry;
    ftk_status rc = FTK_OK;

    if (catalog_find(node_catalog(node), wish->name, &entry)) {
        if (entry.nonce != wish->nonce)
            return FTK_FAIL(FTK_EXISTS, "database %s already exists", wish->name);
        progress->database = entry.id;
        node_group_status(node, entry.id, &status);
        if (status.role == NODE_LEADER ? status.writable : status.leader != 0)
            return FTK_OK;
        return FTK_ANSWER(FTK_INUSE, "the new database has no leader yet");
    }
    if (progress->database != 0)
        return FTK_FAIL(FTK_NOTFOUND, "database %s was dropped meanwhile", wish->name);
    if (server->now_ms - command->session->wait_ms >= CHANGE_MS)
        return FTK_ANSWER(FTK_TIMEOUT, "the cluster has not confirmed the new database in time");
    if (server->now_ms >= progress->ask_ms) {
        progress->ask_ms = server->now_ms + ASK_MS;
        server->submitted = true;
        rc = node_database_create(node, wish);
    }
    return rc == FTK_OK ? FTK_ANSWER(FTK_INUSE, "the new database is not confirmed yet") : rc;
}

void
server__restore_end(struct command *command)
{
    struct backup_stream *stream = stream_continue(command, true);
    struct session *session = command->session;
    ftk_status rc;

    if (stream != NULL && stream->group != 0) {
        partition_end(command, stream);
        return;
    }
    if (stream == NULL || (!stream->ended && !job_await(command, stream, end_step)))
        return;
    if (!stream->ended)
        session->wait_ms = command->server->now_ms;
    stream->ended = true;
    rc = create_advance(command, &stream->entry);
    session->waiting = command->again = rc == FTK_INUSE;
    if (command->again)
        return;
    if (rc == FTK_OK)
        resp_status(command->out, "OK");
    else
        resp_error(command->out, "%s %s", kiln_status_name(rc), ftk_error_last()->text);
    stream->session = NULL;
}
