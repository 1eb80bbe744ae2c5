/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_remote_backup.c -- the client of KILN.BACKUP and KILN.RESTORE.
 *
 * Both keep a window of chunks in flight, so a slow link does not cost a round trip for each.
 */
#include "utils/cluster/kiln_remote_backup.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/clock.h"
#include "ftk/descriptor.h"
#include "ftk/disk.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_remote.h"

enum {
    ANSWER_MS = 2000,         /* for a connection, or a node's status */
    REPLY_MS = 5 * 60 * 1000, /* without --timeout */
    LEADER_MS = 30000,        /* for a leader that can begin a restore */
    RETRY_NS = 50 * 1000 * 1000,
    LAG_WARNING_MS = 5000,
    BACKUP_WINDOW = 8,
    RESTORE_WINDOW = 64,
    RESTORE_CHUNK_BYTES = 96 << 10,
};

struct stream {
    const struct utils_call *call;
    struct utils_url url;
    struct utils_route route;
    char address[UTILS_ADDRESS_MAX];
    redisContext *connection;
    size_t in_flight;
    struct utils_progress progress;
    uint64_t bytes, total;
    struct ftk_error error; /* of a callback, which the engine does not pass on */
};

/* ---- the connection ---- */

static int
stream_begin(const struct utils_call *call, const char *url, const enum utils_option *refused,
             struct stream *stream)
{
    *stream = (struct stream){.call = call, .progress = utils_progress_begin(call, "bytes")};
    for (; *refused != UTILS_OPTION_COUNT; refused++) {
        if (!utils_given(call, *refused))
            continue;
        utils_complain(call, "--%s needs a directory, not an address",
                       utils_options[*refused].name);
        return UTILS_USAGE;
    }
    if (utils_url_parse(url, &stream->url) != FTK_OK) {
        utils_complain(call, "%s: %s", url, ftk_error_last()->text);
        return UTILS_USAGE;
    }
    for (size_t i = 0; i < stream->url.count; i++)
        utils_route_prefer(&stream->route, stream->url.nodes[i]);
    stream->route.current = 0;
    stream->route.access.wait_ms = ANSWER_MS;
    signal(SIGPIPE, SIG_IGN);
    return utils_access_take(call, &stream->route.access);
}

static ftk_status
stream_connect(struct stream *stream, const char *address)
{
    uint64_t ms = utils_given(stream->call, UTILS_TIMEOUT) ? stream->call->timeout_ms : REPLY_MS;
    ftk_status rc;

    redisFree(stream->connection);
    snprintf(stream->address, sizeof(stream->address), "%s", address);
    stream->in_flight = 0;
    rc = utils_connect(&stream->route.access, address, &stream->connection);
    if (rc == FTK_OK)
        redisSetTimeout(stream->connection,
                        (struct timeval){(time_t)(ms / 1000), (long)(ms % 1000) * 1000});
    return rc;
}

static int
stream_end(struct stream *stream, ftk_status status)
{
    int result = UTILS_OK;

    utils_progress_end(&stream->progress);
    if (status != FTK_OK)
        result = utils_complain(stream->call, "%s",
                                stream->error.status != FTK_OK ? stream->error.text
                                                               : ftk_error_last()->text);
    redisFree(stream->connection);
    return result;
}

/* `appended` is the result of redisAppendCommand. */
static ftk_status
request_note(struct stream *stream, int appended)
{
    stream->in_flight++;
    return appended == REDIS_OK ? FTK_OK : FTK_ANSWER(FTK_NOMEM, "out of memory for a request");
}

/* errors: FTK_INUSE (another member, or a later try, may succeed), FTK_STATE (refused), FTK_IO. */
static ftk_status
reply_take(struct stream *stream, int type, redisReply **reply_out)
{
    redisReply *reply = NULL;
    ftk_status rc = FTK_OK;

    stream->in_flight--;
    if (redisGetReply(stream->connection, (void **)&reply) != REDIS_OK || reply == NULL)
        return net_failure(stream->connection, stream->address);
    if (utils_reply_is(reply, "ERR unknown command"))
        rc = FTK_FAIL(FTK_STATE, "%s does not support this: upgrade it", stream->address);
    else if (reply->type == REDIS_REPLY_ERROR)
        rc = FTK_FAIL(utils_reply_defers(reply) || utils_reply_is(reply, "NOTLEADER") ? FTK_INUSE
                                                                                      : FTK_STATE,
                      "%s: %s", stream->address, reply->str);
    else if (reply->type != type)
        rc = FTK_FAIL(FTK_STATE, "%s has sent an unexpected reply", stream->address);
    if (rc == FTK_OK && reply_out != NULL)
        *reply_out = reply;
    else
        freeReplyObject(reply);
    return rc;
}

/* The first chunk begins with the manifest, which gives the size. */
static ftk_status
progress_add(struct stream *stream, const void *bytes, size_t size)
{
    kiln_backup_info info = {.size = sizeof(info)};

    if (stream->bytes == 0 && kiln_backup_info_decode(bytes, size, &info) == KILN_OK)
        stream->total = info.used_bytes;
    stream->bytes += size;
    if (stream->total > 0)
        (void)utils_progress_show(&stream->progress,
                                  stream->bytes < stream->total ? stream->bytes : stream->total,
                                  stream->total);
    return utils_interrupt_status();
}

/* ---- backup ---- */

struct backup {
    struct stream stream;
    uint64_t level, rate;
    uint8_t since[KILN_BACKUP_MANIFEST_BYTES];
    size_t since_size;
};

static ftk_status
since_read(struct backup *backup, const char *path)
{
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    kiln_backup_info info = {.size = sizeof(info)};

    if (file == NULL)
        return utils_file_fail(path);
    backup->since_size = fread(backup->since, 1, sizeof(backup->since), file);
    if (file != stdin)
        fclose(file);
    return kiln_backup_info_decode(backup->since, backup->since_size, &info);
}

static ftk_status
backup_request(struct backup *backup, const char *address)
{
    struct stream *stream = &backup->stream;
    const char level[] = {(char)('0' + backup->level), 0};
    const char *words[8] = {"KILN.BACKUP", "REDIS"};
    redisReply *lag = NULL;
    size_t sizes[8];
    int count = 2;
    ftk_status rc;

    if (stream->url.database[0] != 0) {
        words[1] = "DATABASE";
        words[count++] = stream->url.database;
    }
    words[count++] = "LEVEL";
    words[count++] = level;
    if (utils_given(stream->call, UTILS_URGENT))
        words[count++] = "URGENT";
    if (backup->since_size > 0)
        words[count++] = "SINCE";
    for (int i = 0; i < count; i++)
        sizes[i] = strlen(words[i]);
    words[count] = (const char *)backup->since;
    sizes[count] = backup->since_size;
    count += backup->since_size > 0;
    FTK_TRY(stream_connect(stream, address));
    FTK_TRY(request_note(stream, redisAppendCommandArgv(stream->connection, count, words, sizes)));
    FTK_TRY(reply_take(stream, REDIS_REPLY_INTEGER, &lag));
    if (lag->integer < 0 || lag->integer > LAG_WARNING_MS)
        utils_complain(stream->call,
                       "warning: %s has not been in step with a leader for over %d seconds, so "
                       "the backup may lack recent commits",
                       address, LAG_WARNING_MS / 1000);
out:
    freeReplyObject(lag);
    return rc;
}

/* On the first listed member that accepts it.  Only the leader knows that a name does not exist. */
static ftk_status
backup_start(struct backup *backup)
{
    struct stream *stream = &backup->stream;
    struct utils_view leader;
    struct ftk_error cause;
    ftk_status rc = FTK_IO;

    for (size_t i = 0; i < stream->url.count && (rc == FTK_IO || rc == FTK_INUSE); i++)
        rc = backup_request(backup, stream->url.nodes[i]);
    cause = *ftk_error_last();
    if (rc != FTK_INUSE || strstr(cause.text, "NOTLEADER") == NULL)
        return rc;
    if (utils_route_leader(&stream->route, &leader) == FTK_OK)
        return backup_request(backup, leader.address);
    ftk_error_set(&cause);
    return rc;
}

static void
rate_keep(const struct backup *backup, uint64_t begun_ns)
{
    double due_ns = (double)backup->stream.bytes * 1e9 / (double)backup->rate;

    while ((double)(ftk_clock_ns() - begun_ns) < due_ns && !utils_interrupted())
        ftk_clock_sleep_ns(RETRY_NS / 10);
}

static ftk_status
backup_receive(struct backup *backup, int descriptor)
{
    struct stream *stream = &backup->stream;
    uint64_t begun_ns = ftk_clock_ns();
    redisReply *chunk = NULL;
    ftk_status rc;

    FTK_TRY(backup_start(backup));
    do {
        freeReplyObject(chunk);
        chunk = NULL;
        while (stream->in_flight < (backup->rate > 0 ? 1 : BACKUP_WINDOW))
            FTK_TRY(
                request_note(stream, redisAppendCommand(stream->connection, "KILN.BACKUP NEXT")));
        FTK_TRY(reply_take(stream, REDIS_REPLY_STRING, &chunk));
        FTK_TRY(ftk_descriptor_write(descriptor, chunk->str, chunk->len));
        FTK_TRY(progress_add(stream, chunk->str, chunk->len));
        if (backup->rate > 0)
            rate_keep(backup, begun_ns);
    } while (chunk->len > 0);
out:
    freeReplyObject(chunk);
    return rc;
}

ftk_status
utils_name_sync(const char *path)
{
    const char *slash = strrchr(path, '/');
    struct ftk_dir *dir = NULL;
    char parent[PATH_MAX] = ".";
    ftk_status rc;

    if (slash != NULL)
        snprintf(parent, sizeof(parent), "%.*s", (int)(slash + 1 - path), path);
    rc = ftk_dir_open(ftk_disk_native(), parent, &dir);
    if (rc == FTK_OK)
        rc = ftk_dir_sync(dir);
    ftk_dir_close(dir);
    return rc;
}

/* As a local backup: the file is called PATH.partial until it is complete and durable. */
static ftk_status
backup_to_file(struct backup *backup, const char *path)
{
    char partial[PATH_MAX];
    int descriptor;
    ftk_status rc;

    if (access(path, F_OK) == 0)
        return FTK_FAIL(FTK_EXISTS, "%.200s already exists and will not be overwritten", path);
    if (snprintf(partial, sizeof(partial), "%s.partial", path) >= (int)sizeof(partial))
        return FTK_ANSWER(FTK_INVALID, "the path of the backup is too long");
    descriptor = open(partial, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (descriptor < 0)
        return utils_file_fail(partial);
    if (lockf(descriptor, F_TLOCK, 0) != 0) {
        close(descriptor);
        return FTK_FAIL(FTK_INUSE, "another backup is writing %.200s", partial);
    }
    rc = ftruncate(descriptor, 0) == 0 ? backup_receive(backup, descriptor)
                                       : utils_file_fail(partial);
    if (rc == FTK_OK && (fsync(descriptor) != 0 || rename(partial, path) != 0))
        rc = utils_file_fail(path);
    if (rc != FTK_OK)
        unlink(partial);
    close(descriptor);
    return rc != FTK_OK ? rc : utils_name_sync(path);
}

int
utils_remote_backup(const struct utils_call *call)
{
    static const enum utils_option refused[] = {UTILS_THREADS, UTILS_RFL_DIR, UTILS_OPTION_COUNT};
    /* The node waits a minute for the request of the next chunk. */
    static const struct ftk_number_rule rates = {FTK_NUMBER_SIZE, 16 << 10, INT64_MAX};
    struct backup backup = {.level = utils_given(call, UTILS_COMPRESS)};
    bool to_output = strcmp(call->arguments[1], "-") == 0;
    struct utils_call info = *call;
    ftk_status rc = FTK_OK;
    int result;

    if (!utils_number(call, UTILS_LEVEL, (struct ftk_number_rule){FTK_NUMBER_COUNT, 1, 9},
                      &backup.level) ||
        !utils_number(call, UTILS_RATE, rates, &backup.rate))
        return UTILS_USAGE;
    if (to_output && (isatty(STDOUT_FILENO) || utils_given(call, UTILS_JSON)))
        return utils_usage_fault(call, "a backup to standard output cannot go to a terminal or be "
                                       "combined with --json");
    result = stream_begin(call, call->arguments[0], refused, &backup.stream);
    if (result != UTILS_OK)
        return result;
    if (utils_partitions_backup(call, &backup.stream.route, backup.level, backup.rate, &result))
        return result;
    if (call->shell == NULL)
        utils_endings_catch();
    if (utils_given(call, UTILS_SINCE))
        rc = since_read(&backup, call->values[UTILS_SINCE]);
    if (rc == FTK_OK)
        rc = to_output ? backup_receive(&backup, STDOUT_FILENO)
                       : backup_to_file(&backup, call->arguments[1]);
    result = stream_end(&backup.stream, rc);
    info.arguments++;
    return result == UTILS_OK && !to_output ? utils_backup_info(&info) : result;
}

/* ---- restore and copy ---- */

static ftk_status
restore_request(struct stream *stream, const char *address)
{
    ftk_status rc;

    FTK_TRY(stream_connect(stream, address));
    FTK_TRY(request_note(stream, redisAppendCommand(stream->connection, "KILN.RESTORE BEGIN %s",
                                                    stream->url.database)));
    rc = reply_take(stream, REDIS_REPLY_STATUS, NULL);
out:
    return rc;
}

static ftk_status
restore_start(struct stream *stream)
{
    const struct utils_call *call = stream->call;
    uint64_t wait_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : LEADER_MS;
    uint64_t deadline_ns = ftk_clock_ns() + wait_ms * 1000000;
    struct utils_view leader;

    if (stream->url.database[0] == 0)
        return FTK_ANSWER(FTK_INVALID,
                          "the address must end with /DATABASE; for Redis data, restore to "
                          "NODE_DIR/db and start kilnd --new on NODE_DIR");
    for (;;) {
        ftk_status rc = utils_route_leader(&stream->route, &leader);

        if (rc == FTK_OK)
            rc = restore_request(stream, leader.address);
        if ((rc != FTK_INUSE && rc != FTK_NOTFOUND) || ftk_clock_ns() >= deadline_ns)
            return rc;
        ftk_clock_sleep_ns(RETRY_NS);
    }
}

static kiln_status
restore_send(void *context, const void *bytes, size_t size)
{
    struct ftk_reader reader = {.left = {bytes, size}};
    struct stream *stream = context;
    ftk_status rc;

    FTK_TRY(progress_add(stream, bytes, size));
    while (reader.left.size > 0) {
        struct ftk_span chunk =
            ftk_reader_span(&reader, reader.left.size < RESTORE_CHUNK_BYTES ? reader.left.size
                                                                            : RESTORE_CHUNK_BYTES);

        if (stream->in_flight == RESTORE_WINDOW)
            FTK_TRY(reply_take(stream, REDIS_REPLY_STATUS, NULL));
        FTK_TRY(request_note(stream, redisAppendCommand(stream->connection, "KILN.RESTORE DATA %b",
                                                        chunk.bytes, chunk.size)));
        for (int done = 0; !done;) {
            if (redisBufferWrite(stream->connection, &done) != REDIS_OK)
                FTK_TRY(net_failure(stream->connection, stream->address));
        }
    }
out:
    if (rc != FTK_OK)
        ftk_error_copy(&stream->error, rc);
    return rc;
}

/* `status` is that of sending the stream. */
static int
restore_end(struct stream *stream, ftk_status status)
{
    ftk_status rc = status;
    bool sent;

    while (rc == FTK_OK && stream->in_flight > 0)
        rc = reply_take(stream, REDIS_REPLY_STATUS, NULL);
    if (rc == FTK_OK)
        rc = request_note(stream, redisAppendCommand(stream->connection, "KILN.RESTORE END"));
    sent = rc == FTK_OK;
    if (sent)
        rc = reply_take(stream, REDIS_REPLY_STATUS, NULL);
    if (stream_end(stream, rc) == UTILS_OK) {
        printf("database %s is created, and a quorum has it\n", stream->url.database);
        return UTILS_OK;
    }
    if (!sent || rc != FTK_IO)
        return UTILS_FAILED;
    utils_complain(stream->call, "the database may still be created whole: see kiln cluster list");
    return UTILS_UNFINISHED;
}

static ftk_status
file_send(struct stream *stream, int descriptor)
{
    uint8_t bytes[RESTORE_CHUNK_BYTES];
    size_t size = 1;
    ftk_status rc = restore_start(stream);

    while (rc == FTK_OK && size > 0) {
        rc = ftk_descriptor_read(descriptor, bytes, sizeof(bytes), &size);
        if (rc == FTK_OK)
            rc = restore_send(stream, bytes, size);
    }
    return rc;
}

int
utils_remote_restore(const struct utils_call *call)
{
    static const enum utils_option refused[] = {UTILS_ARCHIVE, UTILS_LOST_LOG,    UTILS_TO_TIME,
                                                UTILS_TO_TXN,  UTILS_DRY_RUN,     UTILS_RFL_DIR,
                                                UTILS_JSON,    UTILS_OPTION_COUNT};
    const char *path = call->arguments[1];
    struct stream stream;
    int descriptor, result;

    if (call->argument_count > 2 && !utils_is_set(path))
        return utils_usage_fault(call, "an address takes one full backup: restore a chain to a "
                                       "directory, then run kiln copy DIR ADDRESS");
    result = stream_begin(call, call->arguments[0], refused, &stream);
    if (result != UTILS_OK)
        return result;
    if (utils_is_set(path))
        return utils_partitions_restore(call, &stream.route);
    descriptor = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    if (descriptor < 0)
        return stream_end(&stream, utils_file_fail(path));
    result = restore_end(&stream, file_send(&stream, descriptor));
    close(descriptor);
    return result;
}

int
utils_remote_copy(const struct utils_call *call)
{
    static const enum utils_option refused[] = {UTILS_PAGE_SIZE, UTILS_COMPACT, UTILS_OPTION_COUNT};
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct utils_session session;
    struct stream stream;
    int result = stream_begin(call, call->arguments[1], refused, &stream);
    ftk_status rc;

    if (result == UTILS_OK)
        result = utils_begin_database(call, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session); /* the backup has a pin of its own */
    options.write = restore_send;
    options.context = &stream;
    rc = restore_start(&stream);
    if (rc == FTK_OK)
        rc = kiln_backup(session.db, &options, NULL);
    return utils_end(call, &session, restore_end(&stream, rc));
}
