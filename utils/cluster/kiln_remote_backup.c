/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote_backup.c -- kiln backup, restore and copy with an address. */
#include "utils/cluster/kiln_remote_backup.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_backup_stream.h"

enum {
    ANSWER_MS = 2000,  /* for a connection, or a node's status */
    LEADER_MS = 30000, /* for a leader, without --timeout */
    PAUSE_NS = 100 * 1000 * 1000,
};

struct transfer {
    struct utils_stream stream;
    struct utils_remote remote;
    struct utils_progress progress;
    uint64_t total_bytes;
    bool is_plain; /* the manifest has passed, and says so */
    struct partition_map map;
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES];
    struct ftk_span since; /* in `manifest` */
};

static uint64_t
patience_ms_of(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : LEADER_MS;
}

/* The first chunk begins with the manifest, which gives the size. */
static ftk_status
progress_show(struct utils_stream *stream, struct ftk_span chunk)
{
    struct transfer *transfer = stream->context;
    kiln_backup_info info = {.size = sizeof(info)};
    uint64_t bytes = stream->bytes + chunk.size;

    if (stream->bytes == 0 && chunk.size > 0 &&
        kiln_backup_info_decode(chunk.bytes, chunk.size, &info) == KILN_OK) {
        transfer->total_bytes = info.used_bytes;
        transfer->is_plain = (info.flags & KILN_BACKUP_ENCRYPTED) == 0;
    }
    if (transfer->total_bytes > 0)
        (void)utils_progress_show(&transfer->progress,
                                  bytes < transfer->total_bytes ? bytes : transfer->total_bytes,
                                  transfer->total_bytes);
    return utils_interrupt_status();
}

/* The transfer starts as zero.  End it after an error too. */
static int
transfer_begin(const struct utils_call *call, const char *url, const enum utils_option *refused,
               struct transfer *transfer)
{
    int result;

    transfer->stream.call = call;
    transfer->stream.channel = &transfer->remote.channel;
    transfer->stream.moved = progress_show;
    transfer->stream.context = transfer;
    transfer->progress = utils_progress_begin(call, "bytes");
    for (; *refused != UTILS_OPTION_COUNT; refused++) {
        if (!utils_given(call, *refused))
            continue;
        utils_complain(call, "--%s needs a directory, not an address",
                       utils_options[*refused].name);
        return UTILS_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    result = utils_remote_open_url(call, url, ANSWER_MS, &transfer->remote);
    if (result != UTILS_OK || transfer->remote.name.partition == PARTITION_NONE)
        return result;
    utils_complain(call, "%s: the address must name a database, not one of its partitions", url);
    return UTILS_USAGE;
}

static int
transfer_end(struct transfer *transfer, int result)
{
    partition_map_release(&transfer->map);
    utils_remote_close(&transfer->remote);
    return result;
}

static int
outcome_report(struct transfer *transfer, ftk_status status)
{
    utils_progress_end(&transfer->progress);
    if (status == FTK_BAD_SECRET)
        return utils_secret_mismatch_report(transfer->stream.call, transfer->is_plain);
    return status == FTK_OK ? UTILS_OK
                            : utils_complain(transfer->stream.call, "%s", ftk_error_last()->text);
}

/* ---- backup ---- */

static ftk_status
since_read(struct transfer *transfer, const char *path)
{
    kiln_backup_info info = {.size = sizeof(info)};
    FILE *file;

    if (utils_is_set(path))
        return FTK_FAIL(FTK_FOREIGN,
                        "%.150s is a backup of a partitioned database or a whole cluster, and "
                        "this database has no partitions; take a full backup",
                        path);
    if ((file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re")) == NULL)
        return utils_file_fail(path);
    transfer->since.bytes = transfer->manifest;
    transfer->since.size = fread(transfer->manifest, 1, sizeof(transfer->manifest), file);
    if (file != stdin)
        fclose(file);
    return kiln_backup_info_decode(transfer->since.bytes, transfer->since.size, &info);
}

/* A question that any member can answer once a leader has confirmed that it is up to date. */
struct question {
    const struct utils_call *call;
    struct utils_remote *remote;
    ftk_status (*ask)(void *context, const char *address);
    void *context;
};

/* The listed members come first, because only the member that gave a backup can continue it. */
static ftk_status
listed_ask(const struct question *question)
{
    struct utils_remote *remote = question->remote;
    struct client_tour tour = {.channel = &remote->channel, .count = remote->seed_count};
    struct utils_view leader;
    struct ftk_error cause;
    ftk_status rc = FTK_IO;

    while (client_tour_next(&tour)) {
        rc = question->ask(question->context, tour.address);
        if (rc == FTK_OK || !client_channel_may_retry(&remote->channel) || utils_interrupted())
            return rc;
    }
    ftk_error_copy(&cause, rc);
    if (remote->channel.reached && utils_leader_view(remote, &leader) == FTK_OK)
        return question->ask(question->context, leader.address);
    ftk_error_set(&cause);
    return rc;
}

/* It waits for an election, or for a member to catch up.  client_channel_route cannot do that,
 * because it repeats one command on any member.  A question may take several commands, and must
 * try the listed members first. */
static ftk_status
members_ask(struct question question)
{
    const struct utils_call *call = question.call;
    const uint64_t deadline_ns = ftk_clock_ns() + patience_ms_of(call) * 1000000;
    struct client_channel *channel = &question.remote->channel;
    struct ftk_error cause;
    ftk_status rc;

    channel->stale = utils_given(call, UTILS_STALE);
    while ((rc = listed_ask(&question)) != FTK_OK && client_channel_may_retry(channel)) {
        if (!channel->reached || utils_interrupted())
            break;
        if (ftk_clock_ns() < deadline_ns) {
            ftk_clock_sleep_ns(PAUSE_NS);
            continue;
        }
        if (channel->stale)
            break;
        ftk_error_copy(&cause, rc);
        rc = FTK_FAIL(rc,
                      "no member can confirm that it has every commit (%.130s); --stale saves "
                      "what a member has",
                      cause.text);
        break;
    }
    channel->stale = false;
    return rc;
}

static ftk_status
map_ask(void *context, const char *address)
{
    struct transfer *transfer = context;

    return utils_map_ask(&transfer->remote, address, &transfer->map);
}

/* The leader's map is preferred, because it has the newest schema. */
static ftk_status
map_take(struct transfer *transfer)
{
    struct utils_view leader;
    ftk_status rc = FTK_OK;

    if (transfer->remote.name.database[0] != 0)
        rc = members_ask(
            (struct question){transfer->stream.call, &transfer->remote, map_ask, transfer});
    if (transfer->map.partitioned && utils_leader_view(&transfer->remote, &leader) == FTK_OK)
        (void)map_ask(transfer, leader.address);
    return rc;
}

/* A node that has confirmed its state replies 0.  One of release 0.4.0 replies an estimate of its
 * lag.  It must first serve a read that waits for a quorum, and then begin the backup again. */
static ftk_status
stream_ask(struct utils_stream *stream, const char *address, const char *name,
           struct ftk_span since)
{
    struct client_channel *channel = stream->channel;
    ftk_status rc;

    channel->reply_ms = utils_stream_reply_ms(stream->call);
    FTK_TRY(client_channel_aim(channel, address));
    FTK_TRY(utils_stream_backup_begin(stream, name, since));
    if (channel->stale || channel->reply->integer == 0)
        goto out;
    FTK_TRY(client_channel_aim(channel, address)); /* a connection has one stream */
    if (name[0] == 0)
        FTK_TRY(client_channel_call(channel, CLIENT_WORDS("DBSIZE"), KILN_REPLY_INT));
    else
        FTK_TRY(client_channel_call(channel, CLIENT_WORDS("KILN.BACKUP", "LOG", name),
                                    KILN_REPLY_ARRAY));
    rc = utils_stream_backup_begin(stream, name, since);
out:
    return rc;
}

static ftk_status
backup_ask(void *context, const char *address)
{
    struct transfer *transfer = context;

    return stream_ask(&transfer->stream, address, transfer->remote.name.database, transfer->since);
}

static ftk_status
backup_receive(struct transfer *transfer, int descriptor)
{
    ftk_status rc = members_ask(
        (struct question){transfer->stream.call, &transfer->remote, backup_ask, transfer});

    return rc == FTK_OK ? utils_stream_receive(&transfer->stream, descriptor) : rc;
}

/* A member that has begun a backup of the Redis data has a current catalog. */
static ftk_status
inventory_ask(void *context, const char *address)
{
    struct utils_stream *stream = context;
    struct utils_inventory *inventory = stream->context;
    struct client_channel *channel = stream->channel;
    ftk_status rc;

    ftk_buffer_clear(&inventory->names);
    FTK_TRY(stream_ask(stream, address, "", (struct ftk_span){0}));
    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("KILN.DB", "LIST"), KILN_REPLY_ARRAY));
    for (size_t i = 0; i < channel->reply->count; i++) {
        const kiln_reply *row = &channel->reply->elements[i];

        if (row->count == 0 || row->elements[0].type != KILN_REPLY_BYTES)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "%s has sent a malformed list of databases", address));
        ftk_buffer_add(&inventory->names, row->elements[0].data, strlen(row->elements[0].data) + 1);
    }
    FTK_TRY(ftk_buffer_status(&inventory->names));
    inventory->has_redis_data = true; /* a member that lags refuses the reads that could tell */
    if (channel->stale)
        goto out;
    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("READONLY"), KILN_REPLY_STATUS));
    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("DBSIZE"), KILN_REPLY_INT));
    inventory->has_redis_data = channel->reply->integer > 0;
    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("KILN.COLLECTIONS"), KILN_REPLY_ARRAY));
    inventory->has_redis_data |= channel->reply->count > 0;
    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("KILN.USER", "LIST"), KILN_REPLY_ARRAY));
    inventory->has_redis_data |= channel->reply->count > 0;
out:
    return rc;
}

ftk_status
utils_inventory_take(const struct utils_call *call, struct utils_remote *remote,
                     struct utils_inventory *inventory)
{
    struct utils_stream stream = {.call = call, .channel = &remote->channel, .context = inventory};

    return members_ask((struct question){call, remote, inventory_ask, &stream});
}

/* As a local backup: the file is called PATH.partial until it is complete and durable. */
static ftk_status
backup_to_file(struct transfer *transfer, const char *path)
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
    rc = ftruncate(descriptor, 0) == 0 ? backup_receive(transfer, descriptor)
                                       : utils_file_fail(partial);
    if (rc == FTK_OK && (fsync(descriptor) != 0 || rename(partial, path) != 0))
        rc = utils_file_fail(path);
    if (rc != FTK_OK)
        unlink(partial);
    close(descriptor);
    return rc != FTK_OK ? rc : utils_name_sync(path);
}

static ftk_status
backup_save(struct transfer *transfer)
{
    const struct utils_call *call = transfer->stream.call;
    const char *path = call->arguments[1];
    ftk_status rc;

    if (transfer->map.partitioned)
        return utils_partitions_save(&transfer->remote, &transfer->map, &transfer->stream, path);
    transfer->since = (struct ftk_span){0};
    if (utils_given(call, UTILS_SINCE))
        FTK_TRY(since_read(transfer, call->values[UTILS_SINCE]));
    if (strcmp(path, "-") == 0)
        rc = backup_receive(transfer, STDOUT_FILENO);
    else
        rc = backup_to_file(transfer, path);
out:
    return rc;
}

static int
backup_run(const struct utils_call *call, bool is_part)
{
    static const enum utils_option refused[] = {UTILS_THREADS, UTILS_RFL_DIR, UTILS_OPTION_COUNT};
    /* The node waits a minute for the request of the next chunk. */
    static const struct ftk_number_rule rates = {FTK_NUMBER_SIZE, 16 << 10, INT64_MAX};
    struct transfer transfer = {.stream.level = utils_given(call, UTILS_COMPRESS)};
    bool to_output = strcmp(call->arguments[1], "-") == 0;
    struct utils_call own = *call;
    ftk_status rc;
    int result;

    if (!utils_number(call, UTILS_LEVEL, (struct ftk_number_rule){FTK_NUMBER_COUNT, 1, 9},
                      &transfer.stream.level) ||
        !utils_number(call, UTILS_RATE, rates, &transfer.stream.rate))
        return UTILS_USAGE;
    if (to_output && (isatty(STDOUT_FILENO) || utils_given(call, UTILS_JSON)))
        return utils_usage_fault(call, "a backup to standard output cannot go to a terminal or be "
                                       "combined with --json");
    result = transfer_begin(&own, call->arguments[0], refused, &transfer);
    if (result != UTILS_OK)
        return transfer_end(&transfer, result);
    if (call->shell == NULL)
        utils_endings_catch();
    if ((rc = map_take(&transfer)) != FTK_OK)
        return transfer_end(&transfer, outcome_report(&transfer, rc));
    if (transfer.map.partitioned && to_output)
        return transfer_end(&transfer,
                            utils_usage_fault(call, "the backup of a partitioned database is a "
                                                    "directory, and cannot go to standard output"));
    rc = backup_save(&transfer);
    if (rc == FTK_FOREIGN && is_part) {
        own.values[UTILS_SINCE] = NULL;
        rc = backup_save(&transfer);
    }
    return transfer_end(&transfer, outcome_report(&transfer, rc));
}

int
utils_remote_part_backup(const struct utils_call *call)
{
    return backup_run(call, true);
}

int
utils_remote_backup(const struct utils_call *call)
{
    const int result = backup_run(call, false);
    struct utils_call info = *call;

    if (result != UTILS_OK || strcmp(call->arguments[1], "-") == 0)
        return result;
    info.arguments++;
    return utils_is_set(call->arguments[1]) ? utils_set_info(&info) : utils_backup_info(&info);
}

/* ---- restore and copy ---- */

static ftk_status
restore_begin(const struct utils_call *call, struct utils_remote *remote)
{
    const struct client_target members = {CLIENT_TO_MEMBERS, patience_ms_of(call),
                                          .reserves = true};
    struct utils_view leader;
    ftk_status rc;

    if (remote->name.database[0] == 0)
        return FTK_ANSWER(FTK_INVALID,
                          "the address must end with /DATABASE; for Redis data, restore to "
                          "NODE_DIR/db and start kilnd --new on NODE_DIR");
    if ((rc = utils_leader_view(remote, &leader)) != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    remote->channel.reply_ms = utils_stream_reply_ms(call);
    rc = client_channel_route(&remote->channel, members,
                              CLIENT_WORDS("KILN.RESTORE", "BEGIN", remote->name.database),
                              KILN_REPLY_STATUS);
    if (client_channel_may_retry(&remote->channel))
        utils_leaderless_explain(remote);
    return rc;
}

/* Send a backup of `db`, or if it is NULL the file. */
static int
restore_run(struct transfer *transfer, kiln_db *db, int descriptor)
{
    const struct utils_call *call = transfer->stream.call;
    ftk_status rc = restore_begin(call, &transfer->remote);
    int result;

    if (rc == FTK_OK)
        rc = utils_stream_send(&transfer->stream, db, 0, descriptor);
    if ((result = outcome_report(transfer, rc)) == UTILS_OK) {
        printf("database %s is created, and a quorum has it\n", transfer->remote.name.database);
        return UTILS_OK;
    }
    if (!transfer->stream.ending || !client_channel_is_in_doubt(&transfer->remote.channel))
        return result;
    utils_complain(call, "the database may still be created whole: see kiln cluster list");
    return UTILS_IN_DOUBT;
}

/* Convert `db`, or if it is NULL merge and convert the call's backups, and send the result. */
static int
converted_run(struct transfer *transfer, kiln_db *db)
{
    const struct utils_call *call = transfer->stream.call;
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    struct utils_staging staging = {0};
    struct utils_secrets secrets;
    ftk_status rc = utils_secrets_take(call, db == NULL ? call->arguments[1] : NULL, &secrets);
    int result;

    if (call->shell == NULL)
        utils_endings_catch(); /* so that the temporary database is removed */
    options.paths = (const char *const *)call->arguments + 1;
    options.count = (size_t)call->argument_count - 1;
    if (rc == FTK_OK)
        rc = db != NULL ? utils_staging_convert(&staging, db, &secrets)
                        : utils_staging_restore(&staging, options, &secrets);
    result = rc == FTK_OK ? restore_run(transfer, staging.db, -1) : outcome_report(transfer, rc);
    utils_staging_remove(&staging);
    utils_secrets_release(&secrets);
    return result;
}

/* A pipe cannot be read twice. */
static bool
is_stream(const char *path)
{
    struct stat status;

    return strcmp(path, "-") == 0 ||
           (stat(path, &status) == 0 && !S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode));
}

int
utils_remote_restore(const struct utils_call *call)
{
    static const enum utils_option refused[] = {UTILS_ARCHIVE, UTILS_LOST_LOG,    UTILS_TO_TIME,
                                                UTILS_TO_TXN,  UTILS_DRY_RUN,     UTILS_RFL_DIR,
                                                UTILS_JSON,    UTILS_OPTION_COUNT};
    const bool stages = call->argument_count > 2 || utils_conversion_given(call);
    const char *path = call->arguments[1];
    struct transfer transfer = {0};
    int descriptor, result;
    ftk_status rc;

    for (int i = 1; stages && i < call->argument_count; i++)
        if (is_stream(call->arguments[i]))
            return utils_usage_fault(call, "a backup is merged or converted only from a file");
    if (utils_secret_given(call) && is_stream(path))
        return utils_usage_fault(call, "a key or passphrase is checked only against a file; a "
                                       "cluster that has the backup's key needs none");
    result = transfer_begin(call, call->arguments[0], refused, &transfer);
    if (result != UTILS_OK)
        return transfer_end(&transfer, result);
    if (utils_is_set(path))
        return transfer_end(&transfer, utils_partitions_restore(call, &transfer.remote));
    if (stages)
        return transfer_end(&transfer, converted_run(&transfer, NULL));
    if ((rc = utils_secret_option_check(call, path)) != FTK_OK)
        return transfer_end(&transfer, utils_fail(call, rc, "not restored"));
    descriptor = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    if (descriptor < 0)
        return transfer_end(&transfer, outcome_report(&transfer, utils_file_fail(path)));
    result = restore_run(&transfer, NULL, descriptor);
    close(descriptor);
    return transfer_end(&transfer, result);
}

int
utils_remote_copy(const struct utils_call *call)
{
    static const enum utils_option refused[] = {UTILS_PAGE_SIZE, UTILS_COMPACT, UTILS_OPTION_COUNT};
    struct transfer transfer = {0};
    struct utils_session session;
    int result = transfer_begin(call, call->arguments[1], refused, &transfer);

    if (result == UTILS_OK)
        result = utils_begin_database(call, KILN_READ, &session);
    if (result == UTILS_OK) {
        utils_txn_abort(&session); /* the backup has a pin of its own */
        result = utils_conversion_given(call) ? converted_run(&transfer, session.db)
                                              : restore_run(&transfer, session.db, -1);
        result = utils_end(call, &session, result);
    }
    return transfer_end(&transfer, result);
}
