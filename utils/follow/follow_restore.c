/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_restore.c -- kiln restore, backup info and backup verify of a prefix. */
#include <inttypes.h>
#include <string.h>

#include "ftk/json.h"
#include "ftk/mem.h"
#include "load/base/kiln_text.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_backup_options.h"
#include "utils/base/kiln_restoring.h"
#include "utils/base/kiln_terminal.h"
#include "utils/follow/follow_cluster.h"
#include "utils/follow/follow_descent.h"
#include "utils/follow/follow_fetch.h"
#include "utils/follow/follow_notes.h"

struct backup {
    const struct utils_call *call;
    struct follow_prefix prefix;
    struct follow_catalog catalog;
    struct follow_fetch fetch;
    bool is_empty; /* the store has replied, and no backup was ever completed here */
};

static bool
store_canceled(void *context)
{
    (void)context;
    return utils_interrupted();
}

static ftk_status
backup_open(struct backup *backup, const char *target)
{
    const struct objects_options options = {.resume_ms = FOLLOW_RESUME_MS,
                                            .canceled = store_canceled};
    struct follow_end end;
    ftk_status rc;

    if (backup->call->shell == NULL)
        utils_endings_catch();
    FTK_TRY(objects_open(target, &options, &backup->prefix.store));
    FTK_TRY(follow_prefix_read(&backup->prefix, &backup->catalog));
    if (backup->catalog.count > 0)
        goto out;
    FTK_TRY(follow_end_read(&backup->prefix, &backup->catalog, &end));
    backup->is_empty = follow_end_is_empty(&end);
    rc = FTK_FAIL(FTK_NOTFOUND, "%s",
                  !backup->is_empty     ? "the prefix has log, but its bases are missing"
                  : end.tip.number != 0 ? "the backup has no complete base yet"
                                        : "there is no backup here");
out:
    return rc;
}

static void
backup_close(struct backup *backup)
{
    objects_close(backup->prefix.store);
    ftk_free(backup->catalog.bases);
}

/* Restore from the base and the limits that backup->fetch has. */
static ftk_status
restorer_call(struct backup *backup, struct follow_restore *restore)
{
    struct follow_fetch *fetch = &backup->fetch;
    char name[FOLLOW_NAME_BYTES];
    struct ftk_error error;
    ftk_status rc;

    fetch->prefix = &backup->prefix;
    restore->call = backup->call;
    restore->fetch = fetch;
    restore->position = fetch->base.position;
    restore->base_ns = fetch->base.time_ns;
    memcpy(restore->identity, fetch->base.identity, sizeof(restore->identity));
    kiln_restore_report_init(&restore->report);
    follow_fetch_begin(fetch);
    rc = follow_restorer_run(backup->prefix.kind, restore);
    if (rc != FTK_OK)
        ftk_error_copy(&error, rc);
    follow_fetch_end(fetch);
    if (rc == FTK_OK)
        return rc;
    if (fetch->error.status != FTK_OK)
        error = fetch->error;
    else if (rc == FTK_CORRUPT)
        return FTK_FAIL(rc, "%.110s: %.95s; without that object, the previous base is used",
                        follow_base_name(name, &fetch->base), error.text);
    ftk_error_set(&error);
    return error.status;
}

/* ---- restore --------------------------------------------------------------------------------- */

static ftk_status
base_txn_read(const struct backup *backup, const struct follow_entry *base, uint64_t *txn_id_out)
{
    struct follow_fetch fetch = {.prefix = &backup->prefix, .base = *base};
    kiln_backup_info info = {.size = sizeof(info)};
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES];
    size_t size;
    ftk_status rc;

    if (backup->prefix.kind != FOLLOW_DIRECTORY)
        return FTK_FAIL(FTK_INVALID, "each replica numbers its own transactions; use --to-time");
    FTK_TRY(follow_fetch_base(&fetch, manifest, sizeof(manifest), &size));
    FTK_TRY(kiln_backup_info_decode(manifest, size, &info));
    *txn_id_out = info.txn_id;
out:
    objects_reader_close(fetch.reader);
    return rc;
}

static ftk_status
base_choose(struct backup *backup, const struct follow_restore *restore)
{
    const struct follow_catalog *catalog = &backup->catalog;
    const struct follow_entry *base = &catalog->bases[catalog->count - 1];
    char time[FOLLOW_TIME_BYTES];
    uint64_t txn_id = 0;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(catalog->bases != NULL && catalog->count > 0);
    if (restore->target == KILN_RESTORE_TIME)
        base = follow_base_at(catalog, restore->target_value);
    while (restore->target == KILN_RESTORE_TXN && base != NULL) {
        FTK_TRY(base_txn_read(backup, base, &txn_id));
        if (txn_id <= restore->target_value)
            break;
        base = base > catalog->bases ? base - 1 : NULL;
    }
    if (base == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the target is before the oldest base, which is of %s",
                         follow_time_text(time, catalog->bases[0].time_ns)));
    backup->fetch = (struct follow_fetch){
        .prefix = &backup->prefix,
        .base = *base,
        .target_ns = restore->target == KILN_RESTORE_TIME ? restore->target_value : 0,
        .is_lenient = restore->target == KILN_RESTORE_TXN,
        .has_later_base = base < &catalog->bases[catalog->count - 1],
        .may_fall_short = restore->target == KILN_RESTORE_TXN || restore->accepts_loss};
out:
    return rc;
}

/* A base without log proves only its own time, to the microsecond in which that is printed.  Any
 * piece is from a later follower, which has not completed a base. */
static ftk_status
single_base_check(struct backup *backup, const struct follow_restore *restore)
{
    struct follow_fetch *fetch = &backup->fetch;
    char time[FOLLOW_TIME_BYTES];
    struct follow_end end;
    ftk_status rc = FTK_OK;

    if (restore->target == KILN_RESTORE_LATEST) {
        FTK_TRY(follow_end_read(&backup->prefix, &backup->catalog, &end));
        if (end.tip.number != 0)
            FTK_TRY(follow_fetch_gap_note(fetch, 1));
    }
    if (!restore->accepts_loss && !follow_fetch_is_covered(fetch))
        rc = FTK_FAIL(FTK_GAP,
                      "the backup has no log after its base of that period, so later commits are "
                      "missing; for that base, give --to-time %s or --accept-loss",
                      follow_time_text(time, fetch->base.time_ns));
out:
    return rc;
}

/* Do the commits' own times fail to show the target?  A writer records times only once it has
 * noticed the hold, and its clock may go back. */
static bool
lacks_times(const struct backup *backup, const struct follow_restore *restore, ftk_status status)
{
    const kiln_restore_report *report = &restore->report;

    return status == FTK_NOTFOUND && backup->fetch.error.status == FTK_OK &&
           restore->target == KILN_RESTORE_TIME && backup->prefix.kind == FOLLOW_DIRECTORY &&
           report->first_ns <= restore->target_value && report->last_txn_id != report->txn_id;
}

/* Restore the pieces that were read before the target time. */
static ftk_status
cut_restore(struct backup *backup, struct follow_restore *restore)
{
    struct follow_fetch *fetch = &backup->fetch;

    *fetch = (struct follow_fetch){
        .base = fetch->base, .target_ns = fetch->target_ns, .cuts = true, .may_fall_short = true};
    restore->target = KILN_RESTORE_LATEST;
    restore->target_value = 0;
    return restorer_call(backup, restore);
}

/* After `lacks_times`: do the pieces' times show which commits precede the target?  They do if
 * the cut keeps every commit without a time, or if an empty piece covers the target. */
static ftk_status
cut_check(struct backup *backup, const struct follow_restore *restore)
{
    const struct ftk_error cause = *ftk_error_last();
    struct follow_restore trial = *restore;

    trial.dry_run = true;
    if (restore->report.clock_back_ns == 0) {
        const ftk_status rc = cut_restore(backup, &trial);

        if (rc != FTK_OK || trial.report.txn_id == restore->report.last_txn_id ||
            follow_fetch_is_covered(&backup->fetch))
            return rc;
    }
    return FTK_FAIL(FTK_NOTFOUND, "%.210s, or add --accept-loss for an earlier state", cause.text);
}

/* README.md, invariant 6: only `accepts_loss` permits another state than the target's. */
static ftk_status
target_restore(struct backup *backup, struct follow_restore *restore)
{
    ftk_status rc;

    FTK_TRY(base_choose(backup, restore));
    if (backup->fetch.base.first == 0)
        FTK_TRY(single_base_check(backup, restore));
    rc = restorer_call(backup, restore);
    if (!lacks_times(backup, restore, rc))
        goto out;
    if (!restore->accepts_loss)
        FTK_TRY(cut_check(backup, restore));
    rc = cut_restore(backup, restore);
out:
    return rc;
}

static int
restore_show(const struct backup *backup, const struct follow_restore *restore)
{
    const struct utils_call *call = backup->call;
    const struct follow_fetch *fetch = &backup->fetch;
    const kiln_restore_report *report = &restore->report;
    const bool latest = restore->target == KILN_RESTORE_LATEST && !fetch->cuts;
    const bool gap = latest && !follow_fetch_is_covered(fetch), logged = fetch->complete_ns != 0;
    const bool is_known = logged || follow_base_is_current(&backup->prefix, &fetch->base);
    char name[FOLLOW_NAME_BYTES], time[FOLLOW_TIME_BYTES], complete[2 * FOLLOW_TIME_BYTES];

    follow_base_name(name, &fetch->base);
    snprintf(complete, sizeof(complete), "%s%s", is_known ? "" : "a time before ",
             follow_time_text(time, logged ? fetch->complete_ns : fetch->base.time_ns));
    follow_time_text(time, report->txn_ns);
    if (restore->accepts_loss && !follow_fetch_is_covered(fetch))
        utils_complain(call, "note: because of --accept-loss, this is the state of %s", complete);
    if (backup->prefix.kind == FOLLOW_DIRECTORY &&
        (report->clock_back_ns > 0 || report->clock_jump_ns > 0))
        utils_complain(call, "warning: the writer's clock was changed, so commit times may be "
                             "wrong; --to-txn is exact");
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call,
                                json_pack("{sb ss so so so so so sb}", "ok", true, "base", name,
                                          "txn_id", ftk_json_count(report->txn_id), "time",
                                          ftk_json_text(report->txn_ns != 0 ? time : NULL),
                                          "commits", ftk_json_count(report->commits), "log_bytes",
                                          ftk_json_count(report->log_bytes), "complete_time",
                                          ftk_json_text(is_known ? complete : NULL), "gap", gap));
    printf("%-9s ", restore->dry_run ? "verified:" : "restored:");
    if (backup->prefix.kind == FOLLOW_DIRECTORY)
        printf("transaction %" PRIu64 " at ", report->txn_id);
    if (backup->prefix.kind != FOLLOW_PARTITIONED)
        printf("%s, with %" PRIu64 " commit%s after ",
               report->txn_ns != 0 ? time : "an unknown time", report->commits,
               report->commits == 1 ? "" : "s");
    printf("base %" PRIu64 " of %s\n", fetch->base.number,
           follow_time_text(time, fetch->base.time_ns));
    if (latest)
        printf("note:     the backup ends at %s\n", complete);
    return UTILS_OK;
}

/* A cluster has no file for the origin, so the prefix keeps it.
 * A restore needs no right to write. */
static void
heir_record(const struct backup *backup, struct follow_restore *restore)
{
    uint8_t heir[16];

    restore->origin.end = follow_fetch_reach(restore);
    if (follow_cluster_identify(backup->call, heir) != FTK_OK ||
        follow_origin_put(backup->prefix.store, heir, &restore->origin) != FTK_OK)
        utils_complain(backup->call, "note: the restored database will need a new prefix: %s",
                       ftk_error_last()->text);
}

int
follow_restore_run(const struct utils_call *call, const char *target)
{
    struct follow_restore restore = {.destination = call->arguments[0],
                                     .dry_run = utils_given(call, UTILS_DRY_RUN),
                                     .accepts_loss = utils_given(call, UTILS_ACCEPT_LOSS)};
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    const bool writes = !restore.dry_run && !utils_is_url(restore.destination);
    struct utils_restoring restoring = {0};
    struct backup backup = {.call = call};
    int result = utils_restore_target_take(call, &options);
    ftk_status rc;

    if (result != UTILS_OK)
        return result;
    restore.target = options.target;
    restore.target_value = options.target_value;
    FTK_TRY(utils_restoring_begin(writes ? restore.destination : NULL, &restoring));
    FTK_TRY(backup_open(&backup, target));
    restore.newest_base = backup.catalog.bases[backup.catalog.count - 1].number;
    restore.dir = restoring.dir;
    memcpy(restore.origin.holder, backup.catalog.bases[backup.catalog.count - 1].identity,
           sizeof(restore.origin.holder));
    rc = target_restore(&backup, &restore);
    if (rc == FTK_OK && !writes && !restore.dry_run && backup.prefix.kind == FOLLOW_REPLICATED)
        heir_record(&backup, &restore);
out:
    utils_restoring_end(&restoring, rc);
    result = rc == FTK_OK ? restore_show(&backup, &restore) : utils_fail(call, rc, "not restored");
    backup_close(&backup);
    return backup.is_empty ? UTILS_NO_BACKUP : result;
}

/* ---- info and verify ------------------------------------------------------------------------- */

struct survey {
    struct backup *backup;
    struct ftk_buffer runs; /* of pairs of numbers: the first and last of consecutive pieces */
    uint64_t pieces, log_bytes;
    json_t *ranges; /* the oldest first */
    bool has_faults, ends_in_gap;
};

static ftk_status
piece_note(void *context, uint64_t number, uint64_t bytes)
{
    struct survey *survey = context;
    struct ftk_buffer *runs = &survey->runs;

    survey->pieces++;
    survey->log_bytes += bytes;
    if (runs->size > 0 && ftk_get_le64(runs->bytes + runs->size - 8) == number - 1)
        runs->size -= 8;
    else
        ftk_buffer_u64(runs, number);
    ftk_buffer_u64(runs, number);
    return ftk_buffer_status(runs);
}

static void
fault_tell(struct survey *survey, ftk_status status)
{
    survey->has_faults = true;
    (void)utils_fail(survey->backup->call, status, "a restore may fail");
}

/* The last intact piece that a restore from this base reaches; number 0: there is none.  A chain's
 * pieces are consecutive, so each look at a later chain leads to the piece before its first. */
static ftk_status
end_find(struct survey *survey, const struct follow_entry *base, struct follow_piece *end_out)
{
    struct ftk_reader runs = {.left = ftk_buffer_span(&survey->runs)};
    uint64_t first = 0, last = 0;
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc;

    *end_out = (struct follow_piece){0};
    while (runs.left.size > 0 && last < base->first) {
        first = ftk_reader_u64(&runs);
        last = ftk_reader_u64(&runs);
    }
    if (base->first == 0)
        return FTK_OK;
    if (base->first < first || base->first > last) /* its own piece is missing */
        last = base->first - 1;
    if (last < base->first || runs.left.size > 0)
        fault_tell(survey, FTK_FAIL(FTK_CORRUPT, "the object %s is missing",
                                    follow_piece_name(name, last + 1)));
    while (last >= base->first) {
        rc = follow_piece_get(&survey->backup->prefix, last, NULL, end_out);
        if (rc == FTK_CORRUPT)
            fault_tell(survey, rc);
        else if (rc != FTK_OK || end_out->chain <= base->first)
            return rc;
        last = rc == FTK_OK ? end_out->chain - 1 : last - 1;
    }
    *end_out = (struct follow_piece){0};
    return FTK_OK;
}

/* A follower with a backlog stores a base before the log has reached that base's time. */
static bool
log_reaches(const struct follow_piece *end, const struct follow_entry *base)
{
    return end->number != 0 && base->first <= end->number &&
           ((end->flags & FOLLOW_PARTIAL) == 0 || base->time_ns <= end->time_ns);
}

/* A range begins at a base, and includes the later bases that its log reaches. */
static ftk_status
ranges_find(struct survey *survey)
{
    const struct follow_catalog *catalog = &survey->backup->catalog;
    char from[FOLLOW_TIME_BYTES], to[FOLLOW_TIME_BYTES];
    struct follow_piece end;
    uint64_t reached = 0;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < catalog->count;) {
        const struct follow_entry *base = &catalog->bases[i];
        uint64_t to_ns;

        FTK_TRY(end_find(survey, base, &end));
        if (!follow_base_is_current(&survey->backup->prefix, base) && !log_reaches(&end, base)) {
            i++;
            continue;
        }
        reached = end.number;
        do
            to_ns = catalog->bases[i++].time_ns;
        while (i < catalog->count && log_reaches(&end, &catalog->bases[i]));
        follow_time_text(from, base->time_ns);
        follow_time_text(to, end.time_ns > to_ns ? end.time_ns : to_ns);
        if (json_array_append_new(survey->ranges, json_pack("{ss ss}", "from", from, "to", to)) !=
            0)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory"));
    }
    survey->ends_in_gap = survey->runs.size > 0 && json_array_size(survey->ranges) > 0 &&
                          ftk_get_le64(survey->runs.bytes + survey->runs.size - 8) > reached;
out:
    return rc;
}

/* Each base with its log up to the next base, so that every object is read. */
static ftk_status
bases_verify(struct survey *survey)
{
    struct backup *backup = survey->backup;
    const struct follow_catalog *catalog = &backup->catalog;

    for (size_t i = 0; i < catalog->count; i++) {
        const uint64_t next = i + 1 < catalog->count ? catalog->bases[i + 1].first : 0;
        struct follow_restore restore = {.dry_run = true};
        ftk_status rc;

        backup->fetch = (struct follow_fetch){.base = catalog->bases[i],
                                              .last = next >= catalog->bases[i].first ? next : 0,
                                              .may_fall_short = true};
        rc = restorer_call(backup, &restore);
        if (rc == FTK_CORRUPT || rc == FTK_FOREIGN || rc == FTK_NOTFOUND)
            fault_tell(survey, rc);
        else if (rc != FTK_OK)
            return rc;
    }
    return FTK_OK;
}

static int
survey_show(const struct survey *survey, bool verifies)
{
    const struct backup *backup = survey->backup;
    const size_t count = json_array_size(survey->ranges);
    const bool logged = survey->pieces > 0;
    const uint64_t gaps = (logged && count > 0 ? count - 1 : 0) + survey->ends_in_gap;
    const struct follow_entry newest = follow_base_newest(&backup->catalog);
    char identity[2 * sizeof(newest.identity) + 1], bytes[FTK_NUMBER_TEXT_MAX];
    uint64_t base_bytes = 0;

    identity[load_put_hex(identity, newest.identity, sizeof(newest.identity))] = 0;
    for (size_t i = 0; i < backup->catalog.count; i++)
        base_bytes += backup->catalog.bases[i].bytes;
    if (utils_given(backup->call, UTILS_JSON))
        return utils_json_print(
            backup->call,
            json_pack("{sb ss so so so so sO so}", "ok", !survey->has_faults, "identity", identity,
                      "bases", ftk_json_count(backup->catalog.count), "base_bytes",
                      ftk_json_count(base_bytes), "pieces", ftk_json_count(survey->pieces),
                      "log_bytes", ftk_json_count(survey->log_bytes), "ranges", survey->ranges,
                      "gaps", ftk_json_count(gaps)));
    printf("database: %s\n", identity);
    printf("bases:    %zu, %s\n", backup->catalog.count, ftk_bytes_text(bytes, base_bytes));
    printf("log:      %" PRIu64 " pieces, %s\n", survey->pieces,
           ftk_bytes_text(bytes, survey->log_bytes));
    for (size_t i = 0; i < count; i++) {
        const json_t *range = json_array_get(survey->ranges, i);
        const char *to = json_string_value(json_object_get(range, "to"));

        printf("restores: %s to %s\n", json_string_value(json_object_get(range, "from")), to);
        if (logged && (i + 1 < count || survey->ends_in_gap))
            printf("gap:      after %s%s\n", to,
                   i + 1 < count ? "" : ", with no later base that its log has reached");
    }
    if (count == 0)
        puts("restores: only without --to-time, because the log has reached no base");
    if (verifies && !survey->has_faults)
        puts("verified: every base and its log");
    return UTILS_OK;
}

int
follow_info(const struct utils_call *call, const char *target, bool verifies)
{
    struct backup backup = {.call = call};
    struct survey survey = {.backup = &backup, .ranges = json_array()};
    ftk_status rc;
    int result;

    FTK_TRY(backup_open(&backup, target));
    FTK_TRY(follow_pieces_list(&backup.prefix, 1, 0, piece_note, &survey));
    FTK_TRY(ranges_find(&survey));
    if (verifies && survey.ends_in_gap && !survey.has_faults)
        fault_tell(&survey, FTK_FAIL(FTK_GAP, "the backup ends in a gap, and needs a new base"));
    if (verifies)
        rc = bases_verify(&survey);
out:
    result = rc == FTK_OK ? survey_show(&survey, verifies)
                          : utils_fail(call, rc, verifies ? "not verified" : "not read");
    json_decref(survey.ranges);
    ftk_buffer_release(&survey.runs);
    backup_close(&backup);
    return result == UTILS_OK && survey.has_faults ? UTILS_FAILED : result;
}
