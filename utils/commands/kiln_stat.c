/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_stat.c -- kiln stat.  What is to be told is gathered as one object of JSON,
 * with the names of kiln.h, and written as that or as one line for each field.  A terminal gets
 * the summary of kiln_summary.c instead.
 */
#include <jansson.h>
#include <string.h>
#include <unistd.h>

#include "engine/open/passing.h"
#include "ftk/status.h"
#include "ftk/text.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_streams.h"
#include "load/base/kiln_text.h"
#include "utils/follow/follow.h"
#include "utils/mirror/kiln_mirror.h"

struct sheet {
    json_t *all;
    bool json;   /* else it is for people, who are spared what says nothing */
    bool failed; /* memory was refused */
};

/* ---- gathering ------------------------------------------------------------------------------- */

/* The value is moved; it is returned, borrowed, or NULL. */
static json_t *
add(struct sheet *sheet, json_t *object, const char *name, json_t *value)
{
    if (json_object_set_new(object, name, value) == 0)
        return value;
    sheet->failed = true;
    return NULL;
}

static void
number_add(struct sheet *sheet, json_t *object, const char *name, uint64_t number)
{
    add(sheet, object, name, json_integer((json_int_t)number));
}
#define NUMBER_ADD(object, from, field) number_add(sheet, (object), #field, (from)->field)

/* In JSON a byte that is not UTF-8 becomes a question mark. */
static void
text_add(struct sheet *sheet, json_t *object, const char *name, const char *text)
{
    char clean[sizeof(((kiln_report *)0)->rfl_dir)];
    size_t bytes;

    snprintf(clean, sizeof(clean), "%s", text);
    for (char *at = clean; sheet->json && *at != 0; at += bytes > 0 ? bytes : 1)
        if ((bytes = ftk_utf8_bytes(at)) == 0)
            *at = '?';
    if (sheet->json || *clean != 0)
        add(sheet, object, name, json_string_nocheck(clean));
}

/* clang-format off */
#define STAT_FIELDS(X)                                                                             \
    X(page_bytes) X(file_bytes) X(file_pages_free) X(pages_pending) X(txn_id)                      \
    X(checkpoint_wall_ns) X(rfl_disk_bytes) X(rfl_since_checkpoint_bytes) X(recovered_txns)        \
    X(recovered_ops) X(recovery_ns) X(recovery_estimate_ns) X(cache_limit_bytes)                   \
    X(cache_used_bytes) X(cache_hits) X(cache_misses) X(cache_ahead) X(cache_ahead_used)           \
    X(heap_bytes) X(archive_waiting) X(layers) X(encrypted)

/* Those that say something only of a process that has been at work. */
#define OWNER_FIELDS(X)                                                                            \
    X(cache_process_bytes) X(cache_dirty_bytes) X(cache_evictions) X(commits) X(aborts)            \
    X(in_place_changes) X(in_place_returns) X(readers) X(oldest_reader_txn_id) X(checkpoints)      \
    X(checkpoint_bytes) X(checkpoint_ns) X(checkpoint_last_bytes) X(checkpoint_last_ns)            \
    X(checkpoint_last_total_ns) X(checkpoint_state) X(checkpoint_left_bytes) X(checkpoints_held)   \
    X(checkpoint_held_txn_id) X(throttle_ns) X(io_reads) X(io_read_bytes) X(io_writes)             \
    X(io_write_bytes) X(io_busy_ns) X(io_out_of_order) X(io_waits) X(io_wait_ns)                   \
    X(io_wait_max_ns) X(io_pending) X(io_pending_max) X(rfl_appends) X(rfl_bytes) X(rfl_flushes)   \
    X(rfl_flush_bytes) X(rfl_syncs) X(rfl_sync_ns) X(commits_full) X(archive_failures)           \
    X(merges) X(merged_bytes) X(cache_excerpt_bytes) X(cache_excerpt_hits)
/* clang-format on */

static void
stalls_add(struct sheet *sheet, const kiln_stat *stat)
{
    json_t *stalls = add(sheet, sheet->all, "stalls", json_object());
    const char *cause;

    for (uint32_t i = 0; (cause = kiln_stall_name(i)) != NULL; i++) {
        const kiln_stall_stat *stall = &stat->stalls[i];

        if (stall->waits == 0 && !sheet->json)
            continue;
        json_t *one = add(sheet, stalls, cause, json_object());
        NUMBER_ADD(one, stall, waits);
        NUMBER_ADD(one, stall, wait_ns);
        NUMBER_ADD(one, stall, stalls);
        NUMBER_ADD(one, stall, stall_ns);
        NUMBER_ADD(one, stall, stall_max_ns);
    }
}

static void
owner_add(struct sheet *sheet, const struct utils_sample *sample)
{
    const kiln_report *report = &sample->report;
    json_t *owner = add(sheet, sheet->all, "owner", json_object());

    NUMBER_ADD(owner, report, pid);
    text_add(sheet, owner, "program", report->program);
    text_add(sheet, owner, "version", report->version);
    text_add(sheet, owner, "source", sample->fresh ? "socket" : "page");
    NUMBER_ADD(owner, report, alive);
    NUMBER_ADD(owner, report, time_ns);
    NUMBER_ADD(owner, report, opened_ns);
    NUMBER_ADD(owner, report, checkpoint_txn_id);
    if (report->failure != KILN_OK) {
        text_add(sheet, owner, "failure", kiln_status_name(report->failure));
        text_add(sheet, owner, "failure_text", report->failure_text);
    }
    if (report->archive_failure_text[0] != 0)
        text_add(sheet, owner, "archive_failure_text", report->archive_failure_text);
    if (sample->stat.oldest_reader_txn_id != 0) {
        NUMBER_ADD(owner, report, reader_since_ns);
        NUMBER_ADD(owner, report, reader_thread);
        text_add(sheet, owner, "reader_thread_name", report->reader_thread_name);
        text_add(sheet, owner, "reader_label", report->reader_label);
    }
}

static void
sample_add(struct sheet *sheet, const struct utils_sample *sample, bool of_owner)
{
    if (of_owner)
        owner_add(sheet, sample);
    if (sample->report.rfl_dir[0] != 0)
        text_add(sheet, sheet->all, "rfl_dir", sample->report.rfl_dir);
#define FIELD_ADD(field) NUMBER_ADD(sheet->all, &sample->stat, field);
    STAT_FIELDS(FIELD_ADD)
    if (of_owner) {
        OWNER_FIELDS(FIELD_ADD)
    }
#undef FIELD_ADD
    stalls_add(sheet, &sample->stat);
}

/* Only where compression is in use, so that other databases print what they always did. */
static void
compression_add(struct sheet *sheet, const kiln_compression_info *info)
{
    json_t *object;

    if (!info->enabled && !info->pending)
        return;
    object = add(sheet, sheet->all, "compression", json_object());
    NUMBER_ADD(object, info, enabled);
    NUMBER_ADD(object, info, pending);
    NUMBER_ADD(object, info, plain_bytes);
    NUMBER_ADD(object, info, stored_bytes);
    NUMBER_ADD(object, info, dictionary_bytes);
    NUMBER_ADD(object, info, plain_space_bytes);
    NUMBER_ADD(object, info, stored_space_bytes);
    add(sheet, object, "ratio", json_real(utils_compression_ratio(info)));
}

static void
expiry_add(struct sheet *sheet, const kiln_expiry_info *info)
{
    json_t *object;

    if (info->containers == 0)
        return;
    object = add(sheet, sheet->all, "expiry", json_object());
    NUMBER_ADD(object, info, containers);
    NUMBER_ADD(object, info, lag_seconds);
}

static void
feed_add(struct sheet *sheet, const kiln_feed_info *info)
{
    json_t *object;

    if (info->sources == 0)
        return;
    object = add(sheet, sheet->all, "feed", json_object());
    NUMBER_ADD(object, info, sources);
    NUMBER_ADD(object, info, changes);
    number_add(sheet, object, "stored_bytes", info->bytes);
    number_add(sheet, object, "oldest_wall_ns", info->oldest_ns);
    NUMBER_ADD(object, info, keep_seconds);
    NUMBER_ADD(object, info, keep_bytes);
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool
ends_with(const char *name, const char *end)
{
    return strlen(name) >= strlen(end) && strcmp(name + strlen(name) - strlen(end), end) == 0;
}

/* The name tells the unit. */
static void
number_write(const char *name, uint64_t number)
{
    char text[FTK_NUMBER_TEXT_MAX];

    if (ends_with(name, "_wall_ns") || ends_with(name, "_since_ns") ||
        ends_with(name, ".time_ns") || ends_with(name, ".opened_ns"))
        printf(number != 0 ? "%s ago" : "not known", utils_age_text(text, number));
    else if (ends_with(name, "_ns"))
        fputs(ftk_latency_text(text, number), stdout);
    else if (ends_with(name, "_bytes"))
        fputs(ftk_bytes_text(text, number), stdout);
    else if (ends_with(name, "id") || ends_with(name, "_thread"))
        printf("%llu", (unsigned long long)number);
    else
        fputs(ftk_count_text(text, number), stdout);
}

static void
lines_write(json_t *object, const char *prefix)
{
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        json_t *value = json_object_iter_value(at);
        char name[80];

        snprintf(name, sizeof(name), "%s%s%s", prefix, *prefix != 0 ? "." : "",
                 json_object_iter_key(at));
        if (json_is_object(value)) {
            lines_write(value, name);
            continue;
        }
        printf("%-30s ", name);
        if (json_is_string(value))
            load_write_escaped(stdout, json_string_value(value), json_string_length(value));
        else if (json_is_real(value))
            printf("%.2f", json_real_value(value));
        else
            number_write(name, (uint64_t)json_integer_value(value));
        putchar('\n');
    }
}

static struct sheet
sheet_begin(const struct utils_call *call)
{
    return (struct sheet){.all = json_object(), .json = utils_given(call, UTILS_JSON)};
}

/* It is written and freed.  A write that fails is noticed when standard output is closed. */
static int
sheet_end(const struct utils_call *call, struct sheet *sheet, size_t json_flags)
{
    if (!sheet->failed && sheet->json) {
        sheet->failed = json_dumpf(sheet->all, stdout, json_flags | JSON_REAL_PRECISION(4)) != 0 &&
                        !ferror(stdout);
        putchar('\n');
    } else if (!sheet->failed) {
        lines_write(sheet->all, "");
    }
    json_decref(sheet->all);
    return sheet->failed ? utils_complain(call, "out of memory for the output") : UTILS_OK;
}

int
utils_sample_write_json(const struct utils_call *call, const struct utils_sample *sample)
{
    struct sheet sheet = sheet_begin(call);

    sample_add(&sheet, sample, true);
    return sheet_end(call, &sheet, JSON_COMPACT);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* The other statistics matter most when pages are damaged, so an error is only a warning. */
static void
contents_sample(const struct utils_call *call, kiln_db *db, kiln_txn *txn,
                struct utils_sample *sample)
{
    kiln_compression_info *info_out = &sample->compression;
    kiln_txn *own = NULL;
    kiln_status status = txn == NULL ? kiln_txn_begin(db, KILN_READ, &own) : KILN_OK;

    kiln_compression_info_init(info_out);
    if (status == KILN_OK)
        status = kiln_coll_compression(txn != NULL ? txn : own, 0, KILN_MEASURE_SAMPLE, info_out);
    if (status != KILN_OK) {
        (void)utils_fail(call, status, "the statistics of compression and layers may be missing");
        kiln_compression_info_init(info_out);
    }
    kiln_expiry_info_init(&sample->expiry);
    if (status == KILN_OK) /* kiln check reports a damaged dictionary */
        (void)kiln_container_expiry(txn != NULL ? txn : own, 0, &sample->expiry);
    kiln_feed_info_init(&sample->feed);
    if (status == KILN_OK) /* and a damaged feed */
        (void)kiln_feed_describe(txn != NULL ? txn : own, 0, 0, &sample->feed);
    kiln_txn_abort(own);
}

/* The owner reports no sizes of values.  They come from its last checkpoint, unless that would
 * need a secret which was not given. */
static void
contents_beside(const struct utils_call *call, struct utils_sample *sample)
{
    kiln_db *db;

    kiln_compression_info_init(&sample->compression);
    kiln_expiry_info_init(&sample->expiry);
    kiln_feed_info_init(&sample->feed);
    if (call->shell != NULL && call->shell->db != NULL) {
        contents_sample(call, call->shell->db, call->shell->txn, sample);
    } else if (utils_open_at_once(call, KILN_SECONDARY, &db) == KILN_OK) {
        contents_sample(call, db, NULL, sample);
        (void)kiln_close(db); /* it has written nothing */
    }
}

static kiln_status
sample_by_open(const struct utils_call *call, uint32_t flags, struct utils_sample *sample)
{
    kiln_status status;
    kiln_db *db;

    kiln_report_init(&sample->report);
    kiln_stat_init(&sample->stat);
    status = utils_open_at_once(call, flags, &db);
    if (status != KILN_OK)
        return status;
    status = kiln_report_get(db, &sample->report, &sample->stat);
    if (status == KILN_OK)
        contents_sample(call, db, NULL, sample);
    (void)kiln_close(db); /* it has written nothing */
    return status;
}

/* Only an open without KILN_SHARED has the figures of the log. */
static kiln_status
sample_alone(const struct utils_call *call, struct utils_sample *sample)
{
    struct ftk_file *notice = passing_announce(call->arguments[0]);
    const kiln_status status = sample_by_open(call, KILN_OPEN_READONLY, sample);

    passing_end(notice);
    return status;
}

/* The database is in use: by guests whose owner has gone, or by an owner without a monitor. */
static kiln_status
sample_without_page(const struct utils_call *call, struct utils_sample *sample)
{
    kiln_status status = sample_by_open(call, KILN_SHARED | KILN_OPEN_READONLY, sample);

    if (status != KILN_OK && status != KILN_BAD_SECRET &&
        (status = sample_by_open(call, KILN_SECONDARY, sample)) == KILN_OK)
        utils_complain(call,
                       "%s: the writing process has no status page; showing the last checkpoint",
                       call->arguments[0]);
    return status;
}

/* errors: KILN_INUSE (another process is the owner), and those of kiln_report_get. */
static kiln_status
sample_of_shell(const struct utils_call *call, struct utils_sample *sample)
{
    const struct utils_shell *shell = call->shell;

    if (!utils_given(shell->call, UTILS_MEMORY) &&
        utils_sample_take(call, sample) == KILN_OK && sample->report.alive &&
        sample->report.pid != (uint32_t)getpid())
        return KILN_INUSE;
    kiln_report_init(&sample->report);
    kiln_stat_init(&sample->stat);
    contents_sample(call, shell->db, shell->txn, sample);
    return kiln_report_get(shell->db, &sample->report, &sample->stat);
}

static kiln_status
sample_of_node(struct utils_mirror *mirror, struct utils_sample *sample)
{
    struct batch_stat stat;
    const ftk_status rc =
        utils_mirror_stat(mirror, BATCH_STAT_DATABASE, "", BATCH_STAT_COMPRESSION, &stat);

    *sample = (struct utils_sample){.report = stat.report,
                                    .stat = stat.database,
                                    .compression = stat.compression,
                                    .expiry = stat.expiry,
                                    .feed = stat.feed};
    return (kiln_status)rc;
}

static bool
wants_summary(const struct utils_call *call)
{
    if (utils_given(call, UTILS_JSON) || utils_given(call, UTILS_ALL))
        return false;
    return utils_given(call, UTILS_HUMAN) || isatty(STDOUT_FILENO);
}

/* Owned; NULL if the database has no continuous backup. */
static json_t *
backup_lag(const struct utils_call *call)
{
    if (call->mirror != NULL)
        return utils_mirror_backup_lag(call->mirror);
    return follow_directory_lag(call->arguments[0]);
}

static void
lag_write(json_t *lag)
{
    const char *error = json_string_value(json_object_get(lag, "error"));
    char seconds[FTK_NUMBER_TEXT_MAX], bytes[FTK_NUMBER_TEXT_MAX];

    printf("%-12s%s and %s behind%s", "backup",
           ftk_seconds_text(seconds, json_real_value(json_object_get(lag, "lag_seconds"))),
           ftk_bytes_text(bytes, (uint64_t)json_integer_value(json_object_get(lag, "lag_bytes"))),
           json_integer_value(json_object_get(lag, "running")) != 0 ? "" : "; not running");
    if (error != NULL && *error != 0) {
        fputs("; ", stdout);
        load_write_escaped(stdout, error, strlen(error));
    }
    putchar('\n');
    json_decref(lag);
}

static int
stat_database(const struct utils_call *call)
{
    struct utils_sample sample;
    struct sheet sheet;
    kiln_status status;
    bool of_owner = false;
    json_t *lag;

    if (call->mirror != NULL)
        status = sample_of_node(call->mirror, &sample);
    else if (call->shell != NULL && call->shell->writable)
        status = sample_of_shell(call, &sample);
    else
        status = sample_alone(call, &sample);
    if (status == KILN_INUSE && call->mirror == NULL) {
        status = utils_sample_take(call, &sample);
        of_owner = status == KILN_OK && sample.report.alive;
        if (status == KILN_NOTFOUND || (status == KILN_OK && !of_owner))
            status = sample_without_page(call, &sample);
        else if (of_owner)
            contents_beside(call, &sample);
    }
    if (status != KILN_OK)
        return utils_fail(call, status, call->arguments[0]);
    lag = backup_lag(call);
    if (wants_summary(call)) {
        utils_summary_write(&sample, of_owner);
        if (lag != NULL)
            lag_write(lag);
        return UTILS_OK;
    }
    sheet = sheet_begin(call);
    sample_add(&sheet, &sample, of_owner);
    compression_add(&sheet, &sample.compression);
    expiry_add(&sheet, &sample.expiry);
    feed_add(&sheet, &sample.feed);
    if (lag != NULL)
        add(&sheet, sheet.all, "backup", lag);
    return sheet_end(call, &sheet, JSON_INDENT(1));
}

static int
tree_write(const struct utils_call *call, const char *count_name, const kiln_coll_stat *stat,
           const kiln_compression_info *compression)
{
    struct sheet own = sheet_begin(call), *sheet = &own;

    number_add(sheet, sheet->all, count_name, stat->keys);
    NUMBER_ADD(sheet->all, stat, height);
    NUMBER_ADD(sheet->all, stat, leaf_pages);
    NUMBER_ADD(sheet->all, stat, inner_pages);
    NUMBER_ADD(sheet->all, stat, large_pages);
    NUMBER_ADD(sheet->all, stat, key_bytes);
    NUMBER_ADD(sheet->all, stat, value_bytes);
    NUMBER_ADD(sheet->all, stat, used_bytes);
    compression_add(sheet, compression);
    return sheet_end(call, sheet, JSON_INDENT(1));
}

int
utils_stat(const struct utils_call *call)
{
    enum batch_stat_subject subject;
    struct batch_stat stat;
    struct utils_session session;
    kiln_status status;
    int result;

    if (utils_given(call, UTILS_HUMAN) &&
        (utils_given(call, UTILS_JSON) || utils_given(call, UTILS_ALL)))
        return utils_usage_fault(call, "--human cannot be combined with --all or --json");
    if (call->argument_count == 1)
        return stat_database(call);
    result = utils_begin_either(call, &session);
    if (result != UTILS_OK)
        return result;
    subject = session.container != 0 ? BATCH_STAT_CONTAINER : BATCH_STAT_COLLECTION;
    if (session.mirror != NULL)
        status = utils_mirror_stat(session.mirror, subject, call->arguments[1],
                                   BATCH_STAT_COMPRESSION, &stat);
    else
        status = batch_stat_of_tree(session.txn, subject, call->arguments[1],
                                    BATCH_STAT_COMPRESSION, &stat);
    if (status == KILN_OK)
        result = tree_write(call, session.container != 0 ? "records" : "keys", &stat.tree,
                            &stat.compression);
    else
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, result);
}
