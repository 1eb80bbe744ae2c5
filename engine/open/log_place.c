/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/log_place.c -- where the log of a database is, how it is opened, whether it may be
 * missing.
 *
 * 1. The header remembers the place: nothing (the directory "rfl" in the database's own), a path
 *    relative to the database's directory (it moves with it), or an absolute one.
 * 2. A log that is missing is never replaced in silence.  Whether it held commits that data.kdb
 *    does not have is known from the close note alone (engine/open/close_note.c).
 * 3. A log begun in place of a missing one begins LOG_GAP further on, and the header says so before
 *    it is made: the old log, should it turn up, ends below and is refused.  What may be short for
 *    the new one is there before that, and the header goes back when it still cannot be made.
 */
#include "engine/open/log_place.h"

#include <stdio.h>
#include <string.h>

#include "engine/db/txn.h"
#include "engine/maintain/log_trim.h"
#include "engine/recovery/early.h"
#include "engine/txn/events.h"
#include "ftk/mem.h"
#include "ftk/rights.h"
#include "rfl/rfl_lazy.h"
#include "rfl/rfl_peek.h"

#define LOG_GAP (UINT64_C(1) << 40)

/* ---- the place ------------------------------------------------------------------------------- */

/* It is looked up in db->dir even if it is absolute, so that the log has the database's lease. */
static const char *
place_name(const kiln_db *db)
{
    return *db->log_place == 0 ? LOG_DIR : db->log_place;
}

/* The place for messages. */
static ftk_status
place_show(kiln_db *db)
{
    if (db->rfl_path != NULL) /* as the program named it */
        return FTK_OK;
    return ftk_path_join(*db->log_place == '/' ? "" : db->path, place_name(db), &db->rfl_path);
}

/* How a directory that lies at `path` is remembered: rule 1. */
static ftk_status
place_take(kiln_db *db, const char *path)
{
    struct ftk_dir *dir = NULL;
    char *at = NULL, *own = NULL;
    const char *place;
    size_t own_size;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(db->disk, path, &dir));
    FTK_TRY(ftk_dir_locate(dir, &at));
    FTK_TRY(ftk_dir_locate(db->dir, &own));
    own_size = strlen(own);
    place = at;
    if (strcmp(at, own) == 0)
        place = ".";
    else if (strncmp(at, own, own_size) == 0 && at[own_size] == '/')
        place = at + own_size + 1;
    if (strlen(place) > HEADER_LOG_DIR_MAX) {
        rc = FTK_FAIL(FTK_TOOBIG, "the log directory's path exceeds the limit of %d bytes: %.150s",
                      HEADER_LOG_DIR_MAX, at);
        goto out;
    }
    snprintf(db->log_place, sizeof(db->log_place), "%s", strcmp(place, LOG_DIR) == 0 ? "" : place);
out:
    ftk_free(own);
    ftk_free(at);
    ftk_dir_close(dir);
    return rc;
}

void
log_place_put(const kiln_db *db, struct header *header)
{
    if (!db_has_log(db))
        return;
    header->flags |= HEADER_LOG_PLACE;
    memcpy(header->log_dir, db->log_place, sizeof(header->log_dir));
}

ftk_status
log_place_is_free(kiln_db *db)
{
    const char *path = db->options.rfl_dir;
    struct ftk_dir *dir = NULL;
    bool there = false;
    ftk_status rc;

    if (!db_has_log(db))
        return FTK_OK;
    rc = path != NULL ? ftk_dir_open(db->disk, db->rfl_path, &dir)
                      : ftk_dir_open_in(db->dir, LOG_DIR, &dir);
    if (rc == FTK_OK)
        rc = rfl_is_in(dir, &there);
    ftk_dir_close(dir);
    if (rc == FTK_OK && there)
        rc = FTK_FAIL(
            FTK_FOREIGN,
            "%.150s already has a log, of another database or of one whose data.kdb is lost: "
            "move its files away, or remove them if they are not needed",
            path != NULL ? db->rfl_path : LOG_DIR);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
log_place_make(kiln_db *db, struct header *header)
{
    const char *path = db->options.rfl_dir;
    ftk_status rc = FTK_OK;

    db->log_place[0] = 0;
    if (path != NULL && db_has_log(db)) {
        rc = ftk_dir_make_withholding(db->disk, db->rfl_path, db->withheld);
        if (rc == FTK_OK || rc == FTK_EXISTS)
            rc = place_take(db, db->rfl_path);
    }
    if (rc == FTK_OK)
        log_place_put(db, header);
    return rc == FTK_OK ? place_show(db) : rc;
}

/*
 * Does the option name the directory that is remembered?  Where one of the two is not there the
 * names must be the same; one that cannot be looked at is an error, and not another directory.
 */
static ftk_status
place_compare(kiln_db *db, const char *path, bool *same_out)
{
    struct ftk_identity asked, remembered;
    ftk_status rc = db->disk->ops->identify(db->disk, NULL, path, &asked);

    if (rc == FTK_OK)
        rc = db->disk->ops->identify(db->disk, db->dir, place_name(db), &remembered);
    *same_out =
        rc == FTK_OK ? ftk_identity_same(&asked, &remembered) : strcmp(path, db->log_place) == 0;
    return rc == FTK_NOTFOUND || *same_out ? FTK_OK : rc;
}

ftk_status
log_place_find(kiln_db *db, const struct header *header)
{
    bool asked = db->options.rfl_dir != NULL;
    bool known = (header->flags & HEADER_LOG_PLACE) != 0;
    bool same = true;
    ftk_status rc = FTK_OK;

    if (!db_has_log(db))
        return FTK_OK;
    memcpy(db->log_place, header->log_dir, sizeof(db->log_place));
    if (asked && (!known || (db->options.flags & KILN_LOG_MOVED) != 0)) {
        if (db->options.flags & KILN_WITHOUT_LOG)
            rc = ftk_dir_make_like(db->disk, db->rfl_path, db->data);
        if (rc == FTK_OK || rc == FTK_EXISTS)
            rc = place_take(db, db->rfl_path);
        return rc == FTK_NOTFOUND
                   ? FTK_FAIL(FTK_CORRUPT, "no log in %.200s: there is no such directory",
                              db->rfl_path)
                   : rc;
    }
    if (asked)
        rc = place_compare(db, db->rfl_path, &same);
    if (!same && rc == FTK_OK)
        return FTK_FAIL(FTK_INVALID,
                        "the log of %.80s is in %.80s, not in %.60s (if it was moved: kiln recover "
                        "--log-moved)",
                        db->path, place_name(db), db->rfl_path);
    return rc != FTK_OK ? rc : place_show(db);
}

/* ---- the log --------------------------------------------------------------------------------- */

/* A callback that fails in a call of kiln leaves the cause as the thread's last error. */
static void
archive_note(kiln_db *db, ftk_status rc, struct ftk_error *error_out)
{
    *error_out = (struct ftk_error){0};
    if (rc != FTK_OK && ftk_error_last()->status != rc)
        (void)FTK_FAIL(rc, "the archive callback returned \"%s\"", ftk_status_text(rc));
    if (rc != FTK_OK)
        ftk_error_copy(error_out, rc);
    ftk_mutex_lock(&db->error_mutex);
    db->archive_error = *error_out;
    db->archive_failures = rc == FTK_OK ? 0 : db->archive_failures + 1;
    ftk_mutex_unlock(&db->error_mutex);
}

static ftk_status
archive_segment(void *context, const char *path, uint64_t lsn_begin, uint64_t lsn_end)
{
    kiln_db *db = context;
    const kiln_db *outer; /* whose archive function closes this one */
    kiln_event event = {.kind = KILN_EVENT_ARCHIVED, .name = path, .bytes = lsn_end - lsn_begin};
    struct ftk_error error = {0};
    ftk_status rc;

    outer = db_archiving_swap(db);
    ftk_error_set(&error); /* an earlier error must not pass for the cause */
    rc = (ftk_status)db->options.archive(db->options.archive_context, path);
    (void)db_archiving_swap(outer);
    archive_note(db, rc, &error);
    if (rc == FTK_OK) {
        event_tell(db, &event, FTK_LOG_INFO, "%s: log segment %s is archived", db->path, path);
        return rc;
    }
    event =
        (kiln_event){.kind = KILN_EVENT_ARCHIVE_FAILED, .status = (kiln_status)rc, .name = path};
    event_tell(db, &event, FTK_LOG_WARNING, "%s: log segment %s was not archived and is kept: %s",
               db->path, strrchr(path, '/') + 1, error.text);
    ftk_error_set(&error);
    return rc;
}

static struct rfl_options
log_options(kiln_db *db)
{
    struct rfl_options options = {.disk = db->disk,
                                  .log = &db->log_to,
                                  .stalls = &db->stalls,
                                  .parent = db->dir,
                                  .dir = place_name(db),
                                  .model = db->data,
                                  .cipher = db->keys.data,
                                  .segment_bytes = db->options.rfl_segment_bytes,
                                  .proportional = db->options.rfl_segment_bytes == 0,
                                  .lazy_ms = db->options.lazy_ms,
                                  .read_only = db->read_only,
                                  .background = !db->manual,
                                  .mapped = true,
                                  .archiving = db->archiving,
                                  .may_be_covered = !db->archived_before,
                                  .archive = db->options.archive != NULL ? archive_segment : NULL,
                                  .archive_context = db};

    memcpy(options.identity, db->identity, sizeof(options.identity));
    memcpy(options.origin, db->history.origin, sizeof(options.origin));
    return options;
}

/* With what the log must have at the checkpoint. */
static struct rfl_options
start_options(kiln_db *db)
{
    struct rfl_options options = log_options(db);

    options.salt_start = db->history.log_salt;
    options.link_start = db->newest.lsn_link;
    return options;
}

/* What an open has found, also when it fails: see struct rfl_options. */
struct log_findings {
    bool begun, tail_lost, is_short;
};

static ftk_status
log_try(kiln_db *db, bool create, uint64_t lsn_start, struct log_findings *found_out)
{
    struct rfl_options options = start_options(db);
    ftk_status rc;

    *found_out = (struct log_findings){0};
    options.lsn_end_known = create ? 0 : db->lsn_vacated;
    options.names_later = db->defers_writes || db->names.are_durable;
    options.begun = &found_out->begun;
    options.tail_lost = &found_out->tail_lost;
    options.is_short = &found_out->is_short;
    options.accept_loss =
        (db->options.flags & (KILN_ACCEPT_LOSS | KILN_WITHOUT_LOG)) == KILN_ACCEPT_LOSS;
    options.seen = create ? NULL : early_record_seen;
    options.seen_context = db;
    options.allow_short = create && lsn_start > 0;
    /* What is being made may have had its log here, then elsewhere, and remembers two tokens. */
    if (!(db->options.flags & KILN_LOG_MOVED) && !(create && lsn_start == 0))
        FTK_TRY(log_fences_read(db, options.fences));
    FTK_TRY(rfl_open(&options, create, lsn_start, &db->log));
    if (!db->read_only)
        rfl_lazy_show(db->log, db->lock_file, LAZY_MARK_MIN);
out:
    return rc;
}

bool
log_is_empty(kiln_db *db)
{
    struct rfl_options options = start_options(db);

    return log_fences_read(db, options.fences) == FTK_OK &&
           rfl_peek_is_empty(&options, db->newest.lsn);
}

ftk_status
log_place_identify(kiln_db *db, struct ftk_identity *identity_out)
{
    return db->disk->ops->identify(db->disk, db->dir, place_name(db), identity_out);
}

ftk_status
log_place_open(kiln_db *db, struct ftk_dir **dir_out)
{
    return db->disk->ops->dir_open(db->disk, db->dir, place_name(db), dir_out);
}

ftk_status
log_place_next(kiln_db *db, struct ftk_identity *identity_out)
{
    return db->options.rfl_dir != NULL
               ? db->disk->ops->identify(db->disk, NULL, db->rfl_path, identity_out)
               : db->disk->ops->identify(db->disk, db->dir, LOG_DIR, identity_out);
}

/*
 * May the log go with its database?  It may where it lies in the database's directory, for then a
 * copy of that has a log of its own, and where the program names it.  FTK_NOTFOUND: there is none.
 */
static ftk_status
place_goes(kiln_db *db, bool *goes_out)
{
    struct ftk_identity place, named;
    ftk_status rc;

    *goes_out = false;
    FTK_TRY(log_place_identify(db, &place));
    if (*db->log_place != '/') /* it was inside when it was chosen */
        FTK_TRY(ftk_dir_holds(db->dir, place_name(db), goes_out));
    if (!*goes_out && db->options.rfl_dir != NULL) {
        rc = log_place_next(db, &named);
        *goes_out = rc == FTK_OK && ftk_identity_same(&place, &named);
        rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
    }
out:
    return rc;
}

ftk_status
log_remove(kiln_db *db, const struct header *header, struct rfl_removal *removal)
{
    struct rfl_options options;
    bool goes;
    ftk_status rc;

    removal->begun = false;
    if (header->flags & HEADER_EXTERNAL_LOG)
        return FTK_OK;
    memcpy(db->log_place, header->log_dir, sizeof(db->log_place));
    memcpy(db->identity, header->identity, sizeof(db->identity));
    if (header->page_bytes == 0 && db->options.rfl_dir != NULL) /* damaged: what the program says */
        FTK_TRY(place_take(db, db->rfl_path));
    FTK_TRY(place_goes(db, &goes));
    if (!goes) {
        rc = FTK_FAIL(FTK_FOREIGN, "%s is outside the database directory and was not specified",
                      place_name(db));
        goto out;
    }
    options = log_options(db);
    FTK_TRY(log_fences_read(db, options.fences));
    rc = rfl_remove(&options, removal);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
log_unmake(kiln_db *db, const struct header *left)
{
    struct rfl_removal removal = {0};
    struct rfl_options options;
    char now[sizeof(db->log_place)];
    ftk_status rc;

    if ((left->flags & HEADER_EXTERNAL_LOG) != 0 ||
        (strcmp(left->log_dir, db->log_place) == 0 && db_has_log(db) &&
         !(left->flags & HEADER_ENCRYPTED) == (db->keys.data == NULL)))
        return FTK_OK;
    memcpy(now, db->log_place, sizeof(now));
    memcpy(db->log_place, left->log_dir, sizeof(now));
    options = log_options(db);
    rc = log_fences_read(db, options.fences);
    if (rc == FTK_OK)
        rc = rfl_remove(&options, &removal);
    memcpy(db->log_place, now, sizeof(now));
    return rc == FTK_NOTFOUND || rc == FTK_FOREIGN ? FTK_OK : rc;
}

/* rfl_open's FTK_STATE: see engine/open/log_fence.c. */
static ftk_status
log_is_another(const kiln_db *db)
{
    return FTK_FAIL(
        FTK_FOREIGN,
        "the log in %.50s is old, or was last used by a copy of %.40s: kiln recover --rfl-dir "
        "DIR --log-moved accepts it; add --without-log to start a new log in a new DIR",
        db->rfl_path, db->path);
}

static ftk_status
log_is_used(const kiln_db *db)
{
    return FTK_FAIL(FTK_FOREIGN,
                    "the log in %.120s has commits, but %.40s is still being created: it was "
                    "copied earlier, or its data.kdb is lost",
                    db->rfl_path, db->path);
}

ftk_status
log_make(kiln_db *db)
{
    struct log_findings found;
    ftk_status rc = log_try(db, true, 0, &found);

    if (rc == FTK_CORRUPT) /* it does not go back to its beginning */
        return log_is_used(db);
    if (rc != FTK_OK)
        return rc;
    if (rfl_lsn_end(db->log) > 0) /* it may be there from an earlier attempt, with nothing in it */
        rc = log_is_used(db);
    if (rc == FTK_OK)
        rc = log_fence(db, true);
    if (rc == FTK_OK)
        rc = rfl_close(db->log);
    else
        (void)rfl_abandon(db->log);
    db->log = NULL;
    return rc;
}

/* The new log could not be made: the header says again what it said.  The words of what failed
 * stay. */
static void
replace_undo(kiln_db *db, const struct header *header)
{
    struct ftk_error why = *ftk_error_last();

    db->newest.lsn = header->snapshot.lsn;
    atomic_store(&db->durable_lsn, header->snapshot.lsn);
    db->archiving = (header->flags & HEADER_ARCHIVING) != 0;
    memcpy(db->log_place, header->log_dir, sizeof(db->log_place));
    if (checkpointer_run(db->checkpointer, true) != FTK_OK)
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: its old log will be refused: %s", db->path,
                ftk_error_last()->text);
    ftk_error_set(&why);
}

/* The way on without a log: rule 3. */
static ftk_status
log_replace(kiln_db *db, const struct header *header, bool clean)
{
    struct rfl_options options = log_options(db);
    struct log_findings found = {0};
    ftk_status rc;

    ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: continuing without its log; %s", db->path,
            clean ? "nothing is lost" : "commits since the last checkpoint are lost");
    if (db->read_only)
        return FTK_OK;
    if (db->newest.lsn > INT64_MAX - 2 * LOG_GAP)
        return FTK_FAIL(FTK_NOSPACE, "%s: log sequence numbers are exhausted", db->path);
    rc = rfl_make_room(&options);
    if (rc == FTK_OK)
        rc = close_note_weaken(db);
    if (rc != FTK_OK)
        return rc;
    db->newest.lsn += LOG_GAP;
    rc = checkpointer_run(db->checkpointer, true);
    if (rc == FTK_OK)
        rc = log_try(db, true, db->newest.lsn, &found);
    if (rc != FTK_OK && !found.begun) /* else the next open finds it */
        replace_undo(db, header);
    return rc;
}

/* The last error is that of a damaged log.  Add the remedy. */
static ftk_status
damage_explain(kiln_db *db, const struct log_findings *found)
{
    struct ftk_error why = *ftk_error_last();
    bool clean;

    if (log_was_closed(db, &clean) == FTK_OK && clean)
        return FTK_FAIL(
            FTK_CORRUPT,
            "%.120s. %.40s was closed and needs no log unless it is an older copy: kiln recover "
            "--rfl-dir NEWDIR --log-moved --without-log starts a new one",
            why.text, db->path);
    if (found->tail_lost)
        return FTK_FAIL(FTK_CORRUPT,
                        "%.170s; to open without the lost commits: kiln recover --accept-loss",
                        why.text);
    if (found->is_short)
        return FTK_FAIL(FTK_CORRUPT,
                        "%.120s: it is damaged or old; to open at the last checkpoint, move it "
                        "away and run kiln recover --without-log --accept-loss",
                        why.text);
    ftk_error_set(&why);
    return why.status;
}

ftk_status
log_open(kiln_db *db, const struct header *header)
{
    bool accepted = (db->options.flags & KILN_ACCEPT_LOSS) != 0;
    struct log_findings found;
    ftk_status rc = log_try(db, false, db->newest.lsn, &found);
    bool clean;

    if (rc == FTK_STATE)
        return log_is_another(db);
    if (rc == FTK_OK && (db->options.flags & KILN_WITHOUT_LOG) != 0)
        rc = FTK_FAIL(FTK_EXISTS, "%s: its log exists; open it with the log, or move the log away",
                      db->path);
    if (rc == FTK_CORRUPT)
        return damage_explain(db, &found);
    if (rc == FTK_NOTFOUND) {
        rc = log_was_closed(db, &clean);
        if (rc != FTK_OK && !accepted)
            return rc;
        if ((db->options.flags & KILN_WITHOUT_LOG) != 0 && (clean || accepted))
            return log_replace(db, header, clean);
        rc = FTK_FAIL(FTK_CORRUPT,
                      clean ? "no log in %.60s: restore it, give its location (kiln recover "
                              "--rfl-dir DIR --log-moved), or start a new one (kiln recover "
                              "--without-log); nothing is lost either way"
                            : "no log in %.60s: restore it, give its location (kiln recover "
                              "--rfl-dir DIR --log-moved), or lose the commits that only it has "
                              "(kiln recover --without-log --accept-loss)",
                      db->rfl_path);
    }
    return rc;
}

/*
 * What stays serves deletes on a disk that is full at the next open.  A small database has room to
 * delete all that it holds, in batches; from 2 MiB on a spare stays too, if the log has one, and
 * the two take turns.
 */
ftk_status
log_shrink(kiln_db *db)
{
    uint64_t lsn;
    ftk_status rc;

    if (db->log == NULL || checkpointer_is_stopped(db->checkpointer)) /* a compaction has failed */
        return FTK_OK;
    rc = rfl_shrink(db->log, log_rest_bytes(db, true), &lsn);
    if (rc != FTK_OK || lsn == 0)
        return rc;
    txn_log_pass(db, lsn);
    (void)checkpointer_run(db->checkpointer, false); /* after a shortage the old segment stays */
    return db_check_failed(db);
}
