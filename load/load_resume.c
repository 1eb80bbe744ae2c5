/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_resume.c -- decide from its mark where each file continues.
 *
 *     the file has                          and the load
 *     no mark, or one without records       surveys it, and stores all of it
 *     its mark's stamp                      skips the stored records, and reads no finished file
 *     another stamp, but its content        reads no record of a finished file either
 *     another content, but the same size    verifies: it reads the stored records again, and
 *                                           continues if their digest is the mark's
 *     another size                          refuses, or verifies if a change is expected
 *
 * A moved file first gets its mark from load_strays.c.  The load of a single new file is not
 * resumable.  It reads the marks too, for their parts and for notes, but commits nothing before its
 * records.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "kiln_dictionary.h"
#include "load/load_internal.h"
#include "load/source/input_members.h"

struct resume {
    struct load *load;
    struct load_file **sorted; /* by key */
    struct ftk_buffer strays;
    uint64_t id_last; /* the highest of the marks that have records; 0: none has */
    uint64_t rows;    /* that the marks count */
    uint64_t run;     /* the extent whose records are deleted; 0: the records of all marks are */
    struct {
        bool any;    /* the container has orphans */
        bool needed; /* this load would skip records on the word of one */
    } orphans;
};

/* ---- one mark -------------------------------------------------------------------------------- */

ftk_status
load__mark_check(const struct load *load, const struct load_file *file,
                 struct load_mark_tail *tail_out)
{
    struct load_mark stored;
    bool found;
    ftk_status rc = load_mark_get(load->sink->txn, load__container_name(load), &file->key, &stored,
                                  tail_out, &found);

    if (rc == FTK_OK && (stored.position.rows != file->mark.position.rows ||
                         ((stored.flags ^ file->mark.flags) & LOAD_MARK_DONE) != 0))
        return FTK_FAIL(FTK_CONFLICT, "another load is storing the same file, and continues");
    if (memcmp(&stored.stamp, &file->stamp, sizeof(stored.stamp)) != 0 ||
        stored.options != load->request.options_hash)
        tail_out->memo.size = 0;
    return rc;
}

ftk_status
load__mark_write(struct load *load, struct load_file *file)
{
    const struct load_mark_tail tail = {
        .path = {(const uint8_t *)file->real, strlen(file->real)},
        .columns = ftk_buffer_span(&file->columns),
        .memo = {file->memo.bytes, load__is_done(file) ? 0 : file->memo.size}};
    struct load_mark *mark = &file->mark;

    file->marked = true;
    mark->flags &= ~LOAD_MARK_STOPPED;
    mark->container = load->sink->cluster == NULL ? load->container : load->sink->number;
    mark->load = load->options.several ? load->id : mark->load;
    mark->options = load->request.options_hash;
    mark->stamp = file->stamp;
    mark->content = file->content.hash != 0 ? file->content : mark->content;
    return load_mark_put(load->sink->txn, load__container_name(load), &file->key, mark, &tail);
}

ftk_status
load__mark_forget(struct load *load, struct load_file *file)
{
    const ftk_status rc = load->resumable ? load__place_move(load, &file->key, NULL) : FTK_OK;

    file->mark = (struct load_mark){0};
    file->marked = file->verifies = file->may_differ = false;
    if (!load->options.several)
        load->has_extent = load->in_doubt = false;
    if (rc != FTK_OK || !load->resumable)
        return rc;
    return load_mark_delete(load->sink->txn, load__container_name(load), &file->key);
}

static ftk_status
mark_stop(const struct load *load, const struct load_file *file)
{
    struct load_mark_tail tail;
    struct load_mark mark;
    bool found;
    const ftk_status rc = load_mark_get(load->sink->txn, load__container_name(load), &file->key,
                                        &mark, &tail, &found);

    if (rc != FTK_OK || !found || (mark.flags & LOAD_MARK_DONE) != 0)
        return rc;
    mark.flags |= LOAD_MARK_STOPPED;
    return load_mark_put(load->sink->txn, load__container_name(load), &file->key, &mark, &tail);
}

void
load__stop_record(struct load *load)
{
    const struct load_file *const files[] = {load->file, load->unfinished};
    const struct ftk_error error = *ftk_error_last();
    ftk_status rc = load__begin(load);

    for (size_t i = 0; i < 2 && rc == FTK_OK; i++)
        if (files[i] != NULL)
            rc = mark_stop(load, files[i]);
    if (rc == FTK_OK)
        (void)load__commit(load); /* without it, the next run asks for --allow-changes */
    load_sink_abort(load->sink);
    ftk_error_set(&error);
}

/* ---- the marks of the container -------------------------------------------------------------- */

static ftk_status
marks_each(struct resume *resume, ftk_status (*visit)(void *, const struct load_entry *))
{
    return load_marks_each(resume->load->sink->txn, load__container_name(resume->load), visit,
                           resume);
}

static int
key_compare(const void *key, const void *file)
{
    return memcmp(key, &(*(struct load_file *const *)file)->key, sizeof(struct load_key));
}

static struct load_file *
file_find(const struct resume *resume, const struct load_key *key)
{
    struct load_file *const *found = (struct load_file *const *)bsearch(
        key, (const void *)resume->sorted, resume->load->file_count, sizeof(void *), key_compare);

    return found != NULL ? *found : NULL;
}

/* A mark follows its container's new name, and is deleted once that container has been dropped.
 * It stays, as an *orphan*, if a container with records has taken the name.  That is how a
 * migration rebuilds a table. */
static ftk_status
mark_tidy(void *context, const struct load_entry *entry)
{
    struct load *load = context;
    kiln_txn *txn = load->sink->txn;
    char name[KILN_NAME_MAX + 1];
    kiln_container heir;
    uint64_t count = 0;
    ftk_status rc;

    if (entry->mark.container == 0)
        return FTK_OK;
    rc = kiln_container_name(txn, entry->mark.container, name, sizeof(name));
    if (rc == FTK_OK && strcmp(name, entry->container) == 0)
        return FTK_OK;
    if (rc == FTK_OK)
        rc = load_mark_put(txn, name, &entry->key, &entry->mark, &entry->tail);
    else if (rc == FTK_NOTFOUND &&
             (rc = kiln_container_find(txn, entry->container, &heir)) == FTK_OK)
        rc = kiln_container_count(txn, heir, &count);
    if (count > 0)
        return rc;
    load->untidy = true;
    return rc == FTK_OK || rc == FTK_NOTFOUND ? load_mark_delete(txn, entry->container, &entry->key)
                                              : rc;
}

static bool
is_orphan(const struct load *load, const struct load_mark *mark)
{
    return load->sink->cluster == NULL && mark->container != 0 &&
           mark->container != load->container;
}

static ftk_status
mark_measure(void *context, const struct load_entry *entry)
{
    struct resume *resume = context;
    const struct load *load = resume->load;

    resume->rows += entry->mark.position.rows;
    if (entry->mark.position.rows > 0 && entry->mark.id_last > resume->id_last)
        resume->id_last = entry->mark.id_last;
    if (is_orphan(load, &entry->mark)) {
        resume->orphans.any = true;
        resume->orphans.needed |= load->remembers && !load->request.restarts &&
                                  resume->sorted != NULL && file_find(resume, &entry->key) != NULL;
    }
    return FTK_OK;
}

static ftk_status
orphan_adopt(void *context, const struct load_entry *entry)
{
    const struct load *load = ((struct resume *)context)->load;
    struct load_mark mark = entry->mark;
    ftk_status rc;

    if (!is_orphan(load, &mark))
        return FTK_OK;
    mark.container = load->container;
    if ((mark.flags & LOAD_MARK_DONE) != 0) /* its records may have other ids in the new table */
        mark.extent.before.id = mark.extent.after.id = 0;
    FTK_TRY(kiln_container_id_last(load->sink->txn, load->container, &mark.id_last));
    rc = load_mark_put(load->sink->txn, entry->container, &entry->key, &mark, &entry->tail);
out:
    return rc;
}

/* A rebuild may change ids and fields, so only the user can tell it from a new table with other
 * records.  One with few records counts as new, because dropping a table is the way to reload it. */
static ftk_status
orphans_settle(struct resume *resume, bool *cleared_out)
{
    struct load *load = resume->load;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(kiln_container_count(load->sink->txn, load->container, &count));
    *cleared_out = count < resume->rows / 2;
    if (*cleared_out) {
        load__note(load, "the container was replaced, and has few of the records of earlier loads");
    } else if (resume->orphans.needed && load->request.allows_changes) {
        load__note(load, "the container was replaced; its files still count as loaded");
        rc = marks_each(resume, orphan_adopt);
    } else if (resume->orphans.needed) {
        rc = FTK_FAIL(
            FTK_CONFLICT,
            "the container was replaced, so loaded records may have been deleted; add "
            "--allow-changes if a migration has kept them, or --restart to store the files again");
    }
out:
    return rc;
}

/* Whether the container has lost every record that it had when the last mark was written. */
static ftk_status
cleared_check(const struct resume *resume, bool *cleared_out)
{
    const struct load *load = resume->load;
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    uint64_t id = 0;
    ftk_status rc = FTK_OK;

    *cleared_out = resume->rows > 0;
    if (resume->rows == 0 || load->container == 0)
        return FTK_OK;
    if (load->sink->cluster != NULL) {
        *cleared_out = load->sink->count == 0;
        return FTK_OK;
    }
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_cursor_open(load->sink->txn, load->container, 0, &cursor));
    rc = kiln_record_cursor_next(cursor, &id, record);
    *cleared_out = rc == FTK_NOTFOUND || (resume->id_last != 0 && id > resume->id_last);
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc;
}

static ftk_status
mark_discard(void *context, const struct load_entry *entry)
{
    const struct resume *resume = context;
    struct load *load = resume->load;
    ftk_status rc;

    if (resume->run != 0 && entry->mark.extent.run != resume->run)
        return FTK_OK;
    load->untidy = true;
    rc = load->request.is_dry_run ? FTK_OK : load__place_move(load, &entry->key, NULL);
    return rc == FTK_OK ? load_mark_delete(load->sink->txn, entry->container, &entry->key) : rc;
}

static ftk_status
marks_tidy(struct resume *resume)
{
    struct load *load = resume->load;
    bool cleared = false;
    ftk_status rc =
        kiln_container_find(load->sink->txn, load__container_name(load), &load->container);

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if (load->sink->cluster == NULL)
        FTK_TRY(load_marks_each(load->sink->txn, NULL, mark_tidy, load));
    else
        FTK_TRY(load__marks_follow(load));
    FTK_TRY(marks_each(resume, mark_measure));
    FTK_TRY(resume->orphans.any ? orphans_settle(resume, &cleared)
                                : cleared_check(resume, &cleared));
    if (cleared && load->resumable)
        load__note(load, "the records of earlier loads are gone, so this load starts over");
    if (cleared)
        rc = marks_each(resume, mark_discard);
out:
    return rc;
}

ftk_status
load__marks_tidy(struct load *load)
{
    return marks_tidy(&(struct resume){.load = load});
}

/* Give a mark to its file, or list it as a stray. */
static ftk_status
mark_assign(void *context, const struct load_entry *entry)
{
    struct resume *resume = context;
    struct load_file *file = file_find(resume, &entry->key);

    if (file == NULL)
        return load__stray_add(resume->load, &resume->strays, entry);
    file->mark = entry->mark;
    file->marked = true;
    return FTK_OK;
}

/* ---- deleted records ------------------------------------------------------------------------- */

/* Forget each unfinished load of these files whose records have been deleted. */
static ftk_status
extents_check(struct resume *resume)
{
    struct load *load = resume->load;
    struct load_file *const end = load->files + load->file_count;
    bool begun = false, deleted = false;
    ftk_status rc = FTK_OK;

    FTK_TRY(load__strays_match(load, &resume->strays, &begun));
    for (const struct load_file *file = load->files; file < end; file++) {
        if (load__is_done(file) ||
            (file->mark.position.rows == 0 && !(begun && file->mark.extent.run != 0)))
            continue;
        FTK_TRY(load__extent_check(load, file, resume->rows, &deleted));
        if (!deleted)
            continue;
        load__note(load, "records of the unfinished load are gone, so it starts over");
        resume->run = file->mark.extent.run;
        FTK_TRY(marks_each(resume, mark_discard));
        for (struct load_file *other = load->files; other < end; other++)
            if (other->mark.extent.run == resume->run || other->mark.position.rows == 0)
                FTK_TRY(load__mark_forget(load, other));
    }
    /* A new extent would lack the rows that partitions have. */
    if (begun && resume->run == 0 && !load->has_extent)
        load->run = 0;
out:
    return rc;
}

/* ---- the files ------------------------------------------------------------------------------- */

/* Whether the file has the content of its mark, and more. */
static bool
has_grown(const struct load_file *file)
{
    const struct ftk_content *was = &file->mark.content;

    return was->size > 0 && file->content.size > was->size &&
           input_content_read(file->real, was->size).head == was->hash;
}

/* Read the last byte of the mark's content and the next one.  Returns false if the file is
 * compressed, or has not grown. */
static bool
seam_read(const struct load_file *file, char seam[2])
{
    if (file->content.size != file->stamp.size || !has_grown(file))
        return false;
    const int fd = open(file->real, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return false;
    const ssize_t size = pread(fd, seam, 2, (off_t)file->mark.content.size - 1);

    close(fd);
    return size == 2;
}

/* Whether the file starts with the mark's content, and that ends with a whole line. */
static bool
is_extended(const struct load_file *file)
{
    char seam[2];

    return seam_read(file, seam) && seam[0] == '\n';
}

/* Whether the last line of the mark's content has grown, because it was still being written.  A
 * zero byte is part of a line end in UTF-16, and a brace ends a record of JSON. */
static bool
has_longer_line(const struct load_file *file)
{
    char seam[2];

    if (!seam_read(file, seam))
        return false;
    return strchr("\r\n}]", seam[0]) == NULL && strchr("\r\n", seam[1]) == NULL;
}

bool
load__has_stored_start(const struct load *load, const struct load_file *file)
{
    return file->mark.options == load->request.options_hash &&
           (load__has_content(file) || is_extended(file));
}

/* A file that has records in the database, and whose stamp or options are not the mark's. */
static ftk_status
change_check(struct load *load, struct load_file *file)
{
    const struct load_mark *mark = &file->mark;
    const bool stopped = (mark->flags & LOAD_MARK_STOPPED) != 0;
    const bool resized = mark->stamp.size != file->stamp.size;
    /* A script may write each day's rows to one path, and load it alone. */
    const bool reused = load__is_done(file) && mark->load == 0;
    const bool guessed =
        file->may_differ || (reused && mark->content.hash == 0 && mark->digest != 0);

    if (reused && !guessed && !has_grown(file)) {
        load__note(load,
                   "%s has been replaced since its %" PRIu64 " records were stored; they stay, and "
                   "the new file is loaded from its start",
                   file->path, mark->position.rows);
        return load__mark_forget(load, file);
    }
    if (mark->digest == 0 && has_longer_line(file)) /* a digest would show that later */
        return FTK_FAIL(FTK_CONFLICT,
                        "the last of its %" PRIu64 " stored records was incomplete, and has grown; "
                        "delete those records, and load the file alone with --restart",
                        mark->position.rows);
    /* A user who has not asked for batches would not expect a failed load to leave records. */
    const bool starts_over = stopped && !load->options.several && !load->yields;

    file->may_differ = load__is_done(file) ? guessed : starts_over;
    file->verifies = true;
    file->unsaved = resized || !load__is_done(file);
    if (resized && !stopped && !guessed && !load__has_content(file) &&
        !load->request.allows_changes)
        return FTK_FAIL(FTK_CONFLICT,
                        "the file has changed since %" PRIu64 " of its records were stored; if it "
                        "still starts with those, --allow-changes loads the rest; otherwise delete "
                        "them, and load it alone with --restart",
                        mark->position.rows);
    return FTK_OK;
}

/* A loaded file is named alone with other options, such as another --member.  Among several files,
 * the options may be meant for the new ones. */
static bool
asks_for_other_records(const struct load *load, const struct load_file *file)
{
    if (load->options.several || !load__is_done(file) || load__is_touched(file))
        return false;
    return file->mark.options != load->request.options_hash;
}

/* Among several files, a finished one stays loaded, because its records may have expired. */
static bool
is_repeated_alone(const struct load *load, const struct load_file *file)
{
    if (load->options.several || !load__is_done(file))
        return false;
    return !load__is_touched(file) || load__has_content(file);
}

static ftk_status
file_resume(struct load *load, struct load_file *file)
{
    struct load_mark_tail tail;
    bool is_deleted = false;
    ftk_status rc;

    if (!load->resumable || load->request.restarts)
        return load__mark_forget(load, file);
    if (is_repeated_alone(load, file))
        FTK_TRY(load__finished_check(load, &file->mark, &is_deleted));
    if (is_deleted) {
        load__note(load, "the file's records have been deleted, so it is loaded again");
        return load__mark_forget(load, file);
    }
    if (asks_for_other_records(load, file) && file->mark.position.rows == 0)
        return load__mark_forget(load, file);
    if (asks_for_other_records(load, file))
        return FTK_FAIL(FTK_CONFLICT,
                        "the file is already loaded, with other options; --restart loads it again, "
                        "in addition to its %" PRIu64 " stored records",
                        file->mark.position.rows);
    FTK_TRY(load__mark_check(load, file, &tail));
    /* As with other options, the stored records must be compared with the new reading. */
    if (!load__is_done(file) && load_mark_has_borrowed_header(&tail))
        file->mark.options = ~load->request.options_hash;
    if (!load__is_touched(file) &&
        (load__is_done(file) || file->mark.options == load->request.options_hash))
        file->unsaved = false;
    else if (file->mark.position.rows > 0)
        FTK_TRY(change_check(load, file));
    else if (load__is_done(file)) /* it was empty */
        FTK_TRY(load__mark_forget(load, file));
    FTK_TRY(load__mark_check(load, file, &tail));
    file->unsaved |= tail.columns.size == 0 && !load__is_done(file);
out:
    return rc;
}

/* Add the columns of the saved surveys. */
static ftk_status
surveys_recall(struct load *load)
{
    struct load_mark_tail tail;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < load->file_count; i++) {
        const struct load_file *file = load->file = &load->files[i];

        if (file->unsaved)
            continue;
        FTK_TRY(load__mark_check(load, file, &tail));
        if (load->columns != NULL)
            FTK_TRY(input_columns_read(load->columns, tail.columns));
    }
    load->file = NULL;
out:
    return rc;
}

static void
resume_note(struct load *load, size_t done, size_t added)
{
    if (done == load->file_count)
        load__note(load, "%s already loaded, with %" PRIu64 " records; --restart loads %s again",
                   done == 1 ? "the file is" : "all files are", load->earlier,
                   done == 1 ? "it" : "them");
    else if (!load->options.several)
        load__note(load, "continuing after %" PRIu64 " records; --restart starts over",
                   load->earlier);
    else
        load__note(load,
                   "continuing after %" PRIu64 " records; %zu of %zu files are already loaded",
                   load->earlier, done, load->file_count);
    if (added > 0)
        load__note(load, "%zu of the files %s new", added, added == 1 ? "is" : "are");
}

/* Report a finished file whose records may differ from what this load would store. */
static bool
difference_note(struct load *load, const struct load_file *file)
{
    /* Only a mark of 0.3.0 lacks the content. */
    const bool lacks_folders = file->mark.content.hash == 0 && input_path_has_columns(file->path) &&
                               strstr(file->path, ".parquet") == NULL;

    if (lacks_folders)
        load__note(load,
                   "%s was loaded by 0.3.0, which takes no columns from the folders of text "
                   "files; to get them, empty the container and load again",
                   file->path);
    else if (file->mark.options != load->request.options_hash)
        load__note(load,
                   "%s was loaded with other options, and is not read again without --restart",
                   file->path);
    else
        return false;
    return true;
}

static ftk_status
files_resume(struct resume *resume)
{
    struct load *load = resume->load;
    const struct load_file *edited = NULL; /* the first, among the files without records */
    size_t done = 0, added = 0;
    bool unfinished = false, differs = false;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < load->file_count; i++) {
        struct load_file *file = load->file = &load->files[i];

        if (edited == NULL && file->marked && file->mark.position.rows == 0 &&
            file->mark.stamp.modified_ns != file->stamp.modified_ns)
            edited = file;
        if (file->marked)
            FTK_TRY(file_resume(load, file));
        if (file->marked && file->mark.load != 0 && !unfinished)
            load->id = file->mark.load;
        unfinished |= file->marked && !load__is_done(file);
        done += load__is_done(file) && !file->unsaved && !(file->verifies && file->may_differ);
        added += !file->marked;
        differs = differs || (load__is_done(file) && difference_note(load, file));
        load->earlier += file->mark.position.rows;
    }
    load->file = NULL;
    if (!load->request.is_dry_run)
        FTK_TRY(load__strays_check(load, &resume->strays, added));
    if (load->earlier > 0 && !load->in_doubt)
        resume_note(load, done, added);
    if (load->earlier > 0 && edited != NULL)
        load__note(load, "%s has changed before any of its records was stored", edited->path);
out:
    return rc;
}

ftk_status
load__resume(struct load *load)
{
    struct resume resume = {.load = load};
    ftk_status rc = FTK_OK;

    FTK_ASSERT(load->file_count > 0);
    load->id = ftk_checksum(&load->files[0].key, sizeof(struct load_key), ftk_clock_ns()) | 1;
    load->run = load->id;
    load->remembers = !load->request.is_dry_run && load->files->real != NULL;
    for (size_t i = 0; i < load->file_count; i++)
        load->files[i].unsaved = true;
    if (load->files->real == NULL || load->sink->is_absent)
        return FTK_OK;
    if ((resume.sorted = load__files_sort(load)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the list of files");
    FTK_TRY(load__begin(load));
    FTK_TRY(marks_tidy(&resume));
    FTK_TRY(marks_each(&resume, mark_assign));
    const bool is_known = load->files->marked || load__may_be_moved(load, &resume.strays);

    if (is_known && !load->request.restarts) /* a failed restart leaves the mark as it is */
        load->resumable = load->remembers;
    if (load->resumable && !load->request.restarts)
        FTK_TRY(extents_check(&resume));
    FTK_TRY(files_resume(&resume));
    FTK_TRY(surveys_recall(load));
    if (load->resumable)
        rc = load__commit(load);
out:
    if (rc == FTK_VERSION && !load->resumable && load->sink->db != NULL) {
        load->remembers = load->untidy = false; /* the collection is the user's own */
        rc = FTK_OK;
    }
    load_sink_abort(load->sink);
    load__strays_release(&resume.strays);
    free((void *)resume.sorted);
    return rc;
}
