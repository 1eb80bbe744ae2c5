/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_backups.c -- kiln backup, backup info, backup prune, backup verify, restore.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/passing.h"
#include "ftk/clock.h"
#include "ftk/descriptor.h"
#include "ftk/interrupt.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_backup_options.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_restoring.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"

enum { TIME_TEXT_MAX = 48, STALL_LOOK_MS = 200 };

struct run {
    const struct utils_call *call;
    struct utils_progress progress;
    const char **paths; /* NULL: no plain file, so it is read from its descriptor */
    int *descriptors;
    size_t count;
    /* The start of the first source, if it is a stream whose manifest has been read ahead. */
    uint8_t ahead[KILN_BACKUP_MANIFEST_BYTES];
    size_t ahead_size, ahead_taken;
};

/* The first signal cancels, so that nothing is left behind; a second one ends the program. */
static struct run
run_begin(const struct utils_call *call)
{
    if (call->shell == NULL)
        utils_endings_catch();
    return (struct run){.call = call, .progress = utils_progress_begin(call, "bytes")};
}

static int
run_progress(void *context, uint64_t done, uint64_t total)
{
    struct run *run = context;

    return total > 0 ? utils_progress_show(&run->progress, done, total) : utils_interrupted();
}

static const char *
time_text(char text[TIME_TEXT_MAX], uint64_t ns)
{
    kiln_item item = {.type = KILN_DATETIME, .integer = (int64_t)(ns / 1000)};
    struct ftk_buffer written = {0};

    load_value_write(&written, &item);
    if (ns == 0 || written.failed)
        snprintf(text, TIME_TEXT_MAX, "an unknown time");
    else
        snprintf(text, TIME_TEXT_MAX, "%.*s", (int)written.size, (const char *)written.bytes);
    ftk_buffer_release(&written);
    return text;
}

static json_t *
time_json(uint64_t ns)
{
    char text[TIME_TEXT_MAX];

    return ftk_json_text(ns == 0 ? NULL : time_text(text, ns));
}

/* ---- where backups come from ----------------------------------------------------------------- */

/* A stream that stalls does not keep a signal from canceling. */
static kiln_status
descriptor_read(const struct run *run, size_t index, void *buffer, size_t buffer_size,
                size_t *read_out)
{
    struct pollfd wanted = {.fd = run->descriptors[index], .events = POLLIN};
    int ready;

    do {
        if (utils_interrupted())
            return utils_interrupt_status();
        ready = poll(&wanted, 1, STALL_LOOK_MS);
    } while (ready == 0 || (ready < 0 && errno == EINTR));
    return ftk_descriptor_read(run->descriptors[index], buffer, buffer_size, read_out);
}

static kiln_status
stream_read(void *context, size_t index, void *buffer, size_t buffer_size, size_t *read_out)
{
    struct run *run = context;
    const size_t left = index == 0 ? run->ahead_size - run->ahead_taken : 0;

    if (left == 0)
        return descriptor_read(run, index, buffer, buffer_size, read_out);
    *read_out = left < buffer_size ? left : buffer_size;
    memcpy(buffer, run->ahead + run->ahead_taken, *read_out);
    run->ahead_taken += *read_out;
    return KILN_OK;
}

/* "-" and pipes are streams. */
static int
sources_open(struct run *run, const char *const *names, size_t count)
{
    bool input_taken = false;
    struct stat kind;

    if (FTK_NEW_ARRAY(&run->paths, count) != FTK_OK ||
        FTK_NEW_ARRAY(&run->descriptors, count) != FTK_OK)
        return utils_complain(run->call, "out of memory");
    for (; run->count < count; run->count++) {
        const char *name = names[run->count];
        bool input = strcmp(name, "-") == 0;
        if (!input && (stat(name, &kind) != 0 || !S_ISFIFO(kind.st_mode))) {
            run->paths[run->count] = name;
            continue;
        }
        if (input && run->call->shell != NULL)
            return utils_usage_fault(run->call,
                                     "cannot read a backup from standard input inside the shell");
        if (input && input_taken)
            return utils_usage_fault(run->call, "only one backup can come from standard input");
        input_taken |= input;
        run->descriptors[run->count] = input ? dup(STDIN_FILENO) : open(name, O_RDONLY | O_CLOEXEC);
        if (run->descriptors[run->count] < 0)
            return utils_complain(run->call, "%s: %s", name, strerror(errno));
    }
    return UTILS_OK;
}

static void
sources_close(struct run *run)
{
    for (size_t i = 0; i < run->count; i++)
        if (run->paths[i] == NULL)
            close(run->descriptors[i]);
    ftk_free(run->descriptors);
    ftk_free(run->paths);
}

/* That of the first source.  Of a stream no more is read than the manifest. */
static kiln_status
manifest_read(struct run *run, kiln_backup_info *info)
{
    ftk_status rc;

    if (run->paths[0] != NULL)
        return kiln_backup_info_read(run->paths[0], info);
    for (size_t part = 1; part > 0 && run->ahead_size < sizeof(run->ahead); run->ahead_size += part)
        FTK_TRY(descriptor_read(run, 0, run->ahead + run->ahead_size,
                                sizeof(run->ahead) - run->ahead_size, &part));
    rc = kiln_backup_info_decode(run->ahead, run->ahead_size, info);
out:
    return rc;
}

static int
manifest_get(const struct utils_call *call, const char *name, kiln_backup_info *info)
{
    struct run run = {.call = call};
    int result = sources_open(&run, &name, 1);
    kiln_status status = result == UTILS_OK ? manifest_read(&run, info) : KILN_OK;

    if (status != KILN_OK)
        result = utils_fail(call, status, name);
    sources_close(&run);
    return result;
}

/* ---- backup, backup info --------------------------------------------------------------------- */

static int
info_show(const struct utils_call *call, const char *name, const kiln_backup_info *info)
{
    char identity[2 * sizeof(info->identity) + 1], time[TIME_TEXT_MAX];
    char one[FTK_NUMBER_TEXT_MAX], other[FTK_NUMBER_TEXT_MAX];
    bool incremental = info->flags & KILN_BACKUP_INCREMENTAL, whole = info->stream_bytes > 0;
    bool encrypted = info->flags & KILN_BACKUP_ENCRYPTED;

    identity[load_put_hex(identity, info->identity, sizeof(info->identity))] = 0;
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(
            call, json_pack("{ss so so so so sb so so so so so sb}", "identity", identity, "txn_id",
                            ftk_json_count(info->txn_id), "since_txn_id",
                            incremental ? ftk_json_count(info->since_txn_id) : json_null(), "time",
                            time_json(info->checkpoint_ns), "begun", time_json(info->begun_ns),
                            "compressed", (info->flags & KILN_BACKUP_COMPRESSED) != 0, "page_bytes",
                            ftk_json_count(info->page_bytes), "database_bytes",
                            ftk_json_count(info->database_bytes), "used_bytes",
                            ftk_json_count(info->used_bytes), "saved_bytes",
                            whole ? ftk_json_count(info->saved_bytes) : json_null(), "stream_bytes",
                            whole ? ftk_json_count(info->stream_bytes) : json_null(), "encrypted",
                            encrypted));
    printf("%s: %s backup of database %s\n", name, incremental ? "incremental" : "full", identity);
    printf("state:    transaction %" PRIu64 " at %s\n", info->txn_id,
           time_text(time, info->checkpoint_ns));
    if (incremental)
        printf("since:    transaction %" PRIu64 "\n", info->since_txn_id);
    printf("database: %s, of which %s are used\n", ftk_bytes_text(one, info->database_bytes),
           ftk_bytes_text(other, info->used_bytes));
    if (whole)
        printf("saved:    %s of pages in %s\n", ftk_bytes_text(one, info->saved_bytes),
               ftk_bytes_text(other, info->stream_bytes));
    if (encrypted)
        puts("secret:   encrypted; a restore needs the key or passphrase of that time");
    return UTILS_OK;
}

int
utils_backup_info(const struct utils_call *call)
{
    kiln_backup_info info = {.size = sizeof(info)};
    int result = manifest_get(call, call->arguments[0], &info);

    return result != UTILS_OK ? result : info_show(call, call->arguments[0], &info);
}

static int
backup_options(const struct utils_call *call, kiln_backup_options *options, kiln_backup_info *since)
{
    if (!utils_backup_effort_take(call, options))
        return UTILS_USAGE;
    if (utils_given(call, UTILS_STALE) && call->shell == NULL)
        options->flags |= KILN_BACKUP_NO_CHECKPOINT;
    if (strcmp(call->arguments[1], "-") != 0)
        options->path = call->arguments[1];
    else if (isatty(STDOUT_FILENO) || utils_given(call, UTILS_JSON))
        return utils_usage_fault(call, "a backup to standard output cannot go to a terminal or be "
                                       "combined with --json");
    else
        options->descriptor = STDOUT_FILENO;
    if (!utils_given(call, UTILS_SINCE))
        return UTILS_OK;
    options->since = since;
    return manifest_get(call, call->values[UTILS_SINCE], since);
}

/* A secondary does not read the log, so the numbers come from the owner or a read-only open. */
static bool
archive_sample(const struct utils_call *call, kiln_db *db, struct utils_sample *sample)
{
    struct ftk_file *notice;
    kiln_db *reader = NULL;
    kiln_status status;

    kiln_report_init(&sample->report);
    kiln_stat_init(&sample->stat);
    if (kiln_report_get(db, &sample->report, &sample->stat) != KILN_OK)
        return false;
    if (sample->stat.rfl_disk_bytes != 0) /* `db` has the log */
        return true;
    notice = passing_announce(call->arguments[0]);
    status = utils_open_at_once(call, KILN_OPEN_READONLY, &reader);
    if (status == KILN_OK)
        status = kiln_report_get(reader, &sample->report, &sample->stat);
    (void)kiln_close(reader); /* it has written nothing */
    passing_end(notice);
    if (status == KILN_INUSE)
        return utils_sample_take(call, sample) == KILN_OK && sample->report.alive;
    return status == KILN_OK;
}

/* The backup is good, but without archived log it leads to no later commit. */
static void
archive_warn(const struct utils_call *call, kiln_db *db)
{
    struct utils_sample sample;

    if (!archive_sample(call, db, &sample))
        return;
    if (sample.report.archive_failure_text[0] != 0)
        utils_complain(call,
                       "warning: archiving is failing, and %" PRIu64 " log segments are "
                       "waiting: %s",
                       sample.stat.archive_waiting, sample.report.archive_failure_text);
    else if (sample.stat.archive_waiting > 1) /* one is usual just after a checkpoint */
        utils_complain(call, "warning: %" PRIu64 " log segments are waiting to be archived",
                       sample.stat.archive_waiting);
}

static bool
may_write(const struct utils_call *call)
{
    return faccessat(AT_FDCWD, call->arguments[0], W_OK, AT_EACCESS) == 0;
}

/* A user who cannot get a checkpoint may --wait for the next one that the owner writes. */
static kiln_status
backup_await(const struct utils_call *call, kiln_db *db, const kiln_backup_options *options,
             kiln_backup_info *info)
{
    const uint64_t deadline_ns = ftk_clock_ns() + (may_write(call) ? 0 : call->wait_ms * 1000000);
    kiln_status status = kiln_backup(db, options, info);

    while (status == KILN_STATE && ftk_clock_ns() < deadline_ns && !utils_interrupted()) {
        ftk_clock_sleep_ns(STALL_LOOK_MS * UINT64_C(1000000));
        status = kiln_backup(db, options, info);
    }
    return status;
}

/* `*unsettled_out`: recent commits are only in the log, and only a writer can take a checkpoint. */
static int
backup_take(const struct utils_call *call, uint32_t kind, kiln_backup_options *options,
            bool *unsettled_out)
{
    kiln_backup_info info = {.size = sizeof(info)};
    struct utils_session session;
    struct ftk_interrupt outer;
    kiln_status status;
    struct run run;
    int result = utils_begin_database(call, kind, &session);

    *unsettled_out = false;
    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session); /* the backup has a pin of its own */
    run = run_begin(call);
    options->progress = run_progress;
    options->context = &run;
    outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    status = backup_await(call, session.db, options, &info);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    options->context = NULL;
    utils_progress_end(&run.progress);
    *unsettled_out = status == KILN_STATE && kind == KILN_READ && !session.db_lent &&
                     !utils_given(call, UTILS_STALE);
    if (status != KILN_OK && !*unsettled_out)
        result = utils_fail(call, status, call->arguments[0]);
    else if (status == KILN_OK && options->path != NULL)
        result = info_show(call, options->path, &info);
    if (status == KILN_OK)
        archive_warn(call, session.db);
    return utils_end(call, &session, result);
}

int
utils_backup(const struct utils_call *call)
{
    kiln_backup_info since = {.size = sizeof(since)};
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    int result = backup_options(call, &options, &since);
    bool unsettled = false;

    if (result == UTILS_OK)
        result = backup_take(call, KILN_READ, &options, &unsettled);
    if (result != UTILS_OK || !unsettled)
        return result;
    if (!may_write(call))
        return utils_complain(call,
                              "%s: recent commits are only in the log; run kiln checkpoint as a "
                              "user who may write, add --wait 2m for the writer's next one, or "
                              "add --stale to save the last one",
                              call->arguments[0]);
    return backup_take(call, KILN_WRITE, &options, &unsettled);
}

/* ---- backup prune ---------------------------------------------------------------------------- */

static int
prune_tell(void *context, const char *name)
{
    const struct run *run = context;

    if (!utils_given(run->call, UTILS_JSON)) {
        load_write_escaped(stdout, name, strlen(name));
        putchar('\n');
    }
    return utils_interrupted();
}

int
utils_backup_prune(const struct utils_call *call)
{
    kiln_backup_info backup = {.size = sizeof(backup)};
    kiln_prune_report report = {.size = sizeof(report)};
    kiln_prune_options options = KILN_PRUNE_OPTIONS_INIT;
    const char *archive = call->values[UTILS_ARCHIVE];
    bool dry = utils_given(call, UTILS_DRY_RUN);
    struct run run = {.call = call};
    kiln_status status;
    int result;

    if (archive == NULL)
        return utils_usage_fault(call, "--archive is required: it names the directory to prune");
    result = manifest_get(call, call->arguments[0], &backup);
    if (result != UTILS_OK)
        return result;
    options.flags = dry ? KILN_PRUNE_DRY_RUN : 0;
    options.backup = &backup;
    options.removed = prune_tell;
    options.context = &run;
    status = kiln_archive_prune(archive, &options, &report);
    if (status != KILN_OK)
        return utils_fail(call, status, archive);
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call,
                                json_pack("{so so sb}", "removed", ftk_json_count(report.removed),
                                          "kept", ftk_json_count(report.kept), "dry_run", dry));
    printf("%s: log segments: %" PRIu64 " %sremoved, %" PRIu64 " kept\n", archive, report.removed,
           dry ? "would be " : "", report.kept);
    return UTILS_OK;
}

/* ---- backup verify, restore ------------------------------------------------------------------ */

static void
warnings_show(const struct utils_call *call, const kiln_restore_report *report)
{
    char step[FTK_NUMBER_TEXT_MAX];

    if (report->clock_back_ns > 0)
        utils_complain(call,
                       "warning: the writer's clock went back by %s before transaction "
                       "%" PRIu64 "; commit times may be wrong, and --to-txn is exact",
                       ftk_latency_text(step, report->clock_back_ns), report->clock_back_txn_id);
    if (report->clock_jump_ns > 0)
        utils_complain(call,
                       "warning: the writer's clock jumped ahead by %s before transaction %" PRIu64
                       "; commit times may be wrong, and --to-txn is exact",
                       ftk_latency_text(step, report->clock_jump_ns), report->clock_jump_txn_id);
}

static void
histories_show(const kiln_restore_report *report)
{
    if (report->other_histories > 0)
        printf("note:     the log also has another history of this database, which was not "
               "replayed: the database was restored from a copy, or a copy archives here\n");
    if (report->restored_segments > 0)
        printf("note:     the archive has %" PRIu64 " segments of another database that was "
               "restored from this one; its commits need a backup of that database\n",
               report->restored_segments);
}

/* result NULL: it has failed, and the range is what there is to tell. */
static int
report_show(const struct utils_call *call, const kiln_restore_report *report, const char *result)
{
    char time[TIME_TEXT_MAX], bytes[FTK_NUMBER_TEXT_MAX];
    /* A target is shown to be reached, and the lost log has the end; an archive never has. */
    bool complete =
        result != NULL && (utils_given(call, UTILS_LOST_LOG) || utils_given(call, UTILS_TO_TIME) ||
                           utils_given(call, UTILS_TO_TXN));

    warnings_show(call, report);
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(
            call,
            json_pack("{sb sb so so so so so so so so so so so so so so}", "ok", result != NULL,
                      "complete", complete, "first_txn_id", ftk_json_count(report->first_txn_id),
                      "first_time", time_json(report->first_ns), "last_txn_id",
                      ftk_json_count(report->last_txn_id), "last_time", time_json(report->last_ns),
                      "txn_id", ftk_json_count(report->txn_id), "time", time_json(report->txn_ns),
                      "commits", ftk_json_count(report->commits), "log_bytes",
                      ftk_json_count(report->log_bytes), "database_bytes",
                      ftk_json_count(report->database_bytes), "saved_bytes",
                      ftk_json_count(report->saved_bytes), "other_histories",
                      ftk_json_count(report->other_histories), "restored_segments",
                      ftk_json_count(report->restored_segments), "clock_back_ns",
                      ftk_json_count(report->clock_back_ns), "clock_jump_ns",
                      ftk_json_count(report->clock_jump_ns)));
    printf("backups:  transaction %" PRIu64 " at %s, database size %s\n", report->first_txn_id,
           time_text(time, report->first_ns), ftk_bytes_text(bytes, report->database_bytes));
    if (utils_given(call, UTILS_ARCHIVE) || utils_given(call, UTILS_LOST_LOG))
        printf("log:      read up to transaction %" PRIu64 " at %s\n", report->last_txn_id,
               time_text(time, report->last_ns));
    if (result != NULL)
        printf("%-9s transaction %" PRIu64 " at %s, with %" PRIu64 " commit%s from %s of log\n",
               result, report->txn_id, time_text(time, report->txn_ns), report->commits,
               report->commits == 1 ? "" : "s", ftk_bytes_text(bytes, report->log_bytes));
    if (result != NULL && !complete)
        printf("note:     the input has no commits later than transaction %" PRIu64 " at %s; "
               "to include later ones, add %sthe database's log directory (--lost-log)\n",
               report->txn_id, time_text(time, report->txn_ns),
               utils_given(call, UTILS_ARCHIVE) ? "" : "the archive (--archive) or ");
    histories_show(report);
    return UTILS_OK;
}

/* A manifest that cannot be read is left to the restore, which says more about it. */
static kiln_status
secret_choose(struct run *run, const kiln_secret **secret_out)
{
    kiln_backup_info info = {.size = sizeof(info)};

    if (manifest_read(run, &info) != KILN_OK)
        info.flags = KILN_BACKUP_ENCRYPTED;
    return utils_secret_of_backup(run->call, &info, secret_out);
}

/* dir NULL: verify.  Else it is the first argument. */
static int
chain_run(const struct utils_call *call, const char *dir)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    kiln_restore_report report = {.size = sizeof(report)};
    bool writes = dir != NULL && !utils_given(call, UTILS_DRY_RUN);
    struct utils_restoring restoring = {0};
    struct run run = run_begin(call);
    kiln_status status;
    int result = utils_restore_target_take(call, &options);

    if (result == UTILS_OK)
        result = sources_open(&run, (const char *const *)call->arguments + (dir != NULL),
                              (size_t)call->argument_count - (dir != NULL));
    if (result == UTILS_OK) {
        options.flags = writes ? 0 : KILN_RESTORE_DRY_RUN;
        options.paths = run.paths;
        options.count = run.count;
        options.read = stream_read;
        options.progress = run_progress;
        options.context = &run;
        options.archive_dir = call->values[UTILS_ARCHIVE];
        options.lost_rfl_dir = call->values[UTILS_LOST_LOG];
        options.rfl_dir = call->values[UTILS_RFL_DIR];
        status = secret_choose(&run, &options.secret);
        if (status == KILN_OK)
            status = utils_restoring_begin(writes ? dir : NULL, &restoring);
        if (status == KILN_OK)
            status = dir != NULL ? kiln_restore(dir, &options, &report)
                                 : kiln_backup_verify(&options, &report);
        utils_restoring_end(&restoring, status);
        utils_progress_end(&run.progress);
        if (status == KILN_BAD_SECRET && dir != NULL) /* it concerns the backup */
            result = utils_fail(call, status, "not restored");
        else if (status != KILN_OK)
            result = utils_fail(call, status, dir != NULL ? dir : "not verified");
        if (status == KILN_OK)
            result = report_show(call, &report, writes ? "restored:" : "verified:");
        else if (report.database_bytes > 0)
            (void)report_show(call, &report, NULL);
    }
    sources_close(&run);
    return result;
}

int
utils_backup_verify(const struct utils_call *call)
{
    return chain_run(call, NULL);
}

int
utils_restore(const struct utils_call *call)
{
    return chain_run(call, call->arguments[0]);
}
