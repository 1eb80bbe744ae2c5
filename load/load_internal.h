/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_internal.h -- what the files of the loader share; README.md has the terms. */
#ifndef LOAD_INTERNAL_H
#define LOAD_INTERNAL_H

#include <string.h>
#include <sys/stat.h>

#include "load/base/kiln_value.h"
#include "load/base/load_interrupt.h"
#include "load/load.h"
#include "load/load_marks.h"
#include "load/text/input_parts.h"

struct load_file {
    char *path; /* as the user names it; NULL: standard input without a file argument */
    char *real; /* NULL unless it is a regular file */
    struct load_key key;
    struct load_stamp stamp;    /* when the load began */
    struct ftk_content content; /* as far as this run has read it */

    struct load_mark mark; /* as the database must have it, or zero */
    bool marked;
    bool verifies;   /* the stored records must first be compared with the file's */
    bool may_differ; /* if they differ, it is another file, and is loaded from its start */

    bool has_pending_rejects; /* load_rejects.c */

    bool unsaved; /* the database lacks its survey, which may be pending */
    /* Of the survey, while it is unsaved or the file is open. */
    struct ftk_buffer columns, memo;
};

/* The progress line. */
struct load_meter {
    bool wanted, storing;
    int percent; /* -1: no line is open */
    uint64_t shown_ns;
    uint64_t bytes_total, bytes_before, bytes_done; /* before: of the files that are through */
    uint64_t start_bytes, start_ns;                 /* from which the rate is measured */
    size_t files_done;
};

/* A sample of the records of a load.  Begin with all zeros. */
struct load_gain {
    uint64_t met, sampled;  /* records */
    uint64_t other_bytes;   /* of the sample's numbers, which are taken not to shrink */
    struct ftk_buffer text; /* the sample's texts and bytes */
};

void load_gain_add(struct load_gain *gain, const kiln_record *record);
/* The factor by which compression would shrink the records, or 0 if they are too few to matter.
 * It uses zlib, so that a load without compression does not need libzstd. */
double load_gain_estimate(const struct load_gain *gain);
bool load_gain_is_complete(const struct load_gain *gain);
void load_gain_release(struct load_gain *gain);

struct load {
    struct load_request request;
    struct load_sink *sink;
    struct load_input_options options;
    bool resumable; /* it writes a mark in each transaction */
    bool remembers; /* it writes one at the end of a file */
    bool yields;    /* on replicas, it limits the bytes of a batch, so that other writers get in */
    bool untidy;    /* it has rolled back the removal of outdated marks */
    uint64_t id, run; /* run: for an extent that this run begins */
    struct load_extent extent;
    bool has_extent, in_doubt; /* in doubt: records that the marks count may have been deleted */

    struct load_file *files;
    size_t file_count;
    struct input_columns *columns; /* NULL unless options.several */
    struct input_parts parts;

    struct load_file *file; /* that an error concerns, or NULL */
    int fd;                 /* -1: none is open */
    const struct input_source_ops *source;
    void *reader;
    struct input_position position; /* in `file` */
    uint64_t digest;
    struct load_file *unfinished; /* the last commit has fallen into this file */

    kiln_container container; /* 0: there is none yet */
    uint64_t done, committed; /* records of this run */
    bool has_ids;             /* one of those has brought its own id */
    uint64_t earlier;         /* records of these files that earlier runs have committed */
    uint64_t batch, batch_ns; /* the size of the open batch (0: no limit), and when it began */

    /* With --rejects, those three count refused rows too. */
    struct load_rejects *rejects; /* NULL without it */
    uint64_t rejected_earlier;
    struct ftk_buffer stretches; /* of the transaction (load_blame.c) */
    bool blames_no_file;         /* the error may concern any file of the transaction */

    struct load_meter meter;
    struct ftk_buffer report, notes; /* lines of text */
    struct ftk_buffer failure;       /* if it is not empty, all that is to be said of the error */
    size_t report_shown, note_count;
    uint64_t report_hash;
    json_t *report_json;
    struct load_gain gain;
    bool may_suggest; /* compression: it is off, and a person is likely to read the notes */
};

static inline const char *
load__container_name(const struct load *load)
{
    return load->sink->name;
}

static inline const char *
load__file_name(const struct load_file *file)
{
    return file->path != NULL ? file->path : "-";
}

static inline bool
load__is_done(const struct load_file *file)
{
    return (file->mark.flags & LOAD_MARK_DONE) != 0;
}

static inline bool
load__is_touched(const struct load_file *file)
{
    return memcmp(&file->mark.stamp, &file->stamp, sizeof(file->stamp)) != 0;
}

/* Whether the content that this run has read is the mark's. */
static inline bool
load__has_content(const struct load_file *file)
{
    return file->content.hash != 0 &&
           memcmp(&file->content, &file->mark.content, sizeof(file->content)) == 0;
}

/* A finished file counts, because its only row may have been taken for a header. */
static inline bool
load__has_records(const struct load_mark *mark)
{
    return mark->position.rows > 0 || (mark->flags & LOAD_MARK_DONE) != 0;
}

/* ---- the files and their readers (load_survey.c) ---- */

struct load_stamp load__stamp_of(const struct stat *info);
/* List the files of the command line, and decide whether the load is resumable. */
ftk_status load__files_list(struct load *load);
/* Pointers to the files, by their keys, or NULL if memory is short.  The caller frees them. */
struct load_file **load__files_sort(const struct load *load);
/* Survey the files that need it.  The reader of a single file stays open. */
ftk_status load__survey(struct load *load);
/* Write the unsaved surveys of the first `count` files into their marks. */
ftk_status load__surveys_save(struct load *load, size_t count);
/* Open load->file, with its memo. */
ftk_status load__reader_open(struct load *load);
void load__reader_close(struct load *load);
void load__survey_release(struct load_file *file);
/* Returns FTK_IO if the open file has been written to since the load began. */
ftk_status load__file_check(const struct load *load);

/* ---- resuming (load_resume.c) ---- */

/* Compare the files with the marks, and add the columns of the surveys that are still
 * valid.  The load of a single file becomes resumable if the file may have a mark. */
ftk_status load__resume(struct load *load);
/* Whether the file's bytes show that it starts with the stored records, whatever their types are now. */
bool load__has_stored_start(const struct load *load, const struct load_file *file);
/* Remove the marks whose records are gone, in a transaction. */
ftk_status load__marks_tidy(struct load *load);
/* In a transaction, move the marks of a cluster's renamed containers (load_rename.c). */
ftk_status load__marks_follow(struct load *load);
/* After the last commit to replicas, give the files' marks the number of their container. */
ftk_status load__marks_number(struct load *load);
/* Read the file's mark again.  Returns FTK_CONFLICT if another load has advanced it. */
ftk_status load__mark_check(const struct load *load, const struct load_file *file,
                            struct load_mark_tail *tail_out);
/* Write the file's mark, with its survey, at the position and with the flags that it has. */
ftk_status load__mark_write(struct load *load, struct load_file *file);
/* Delete the file's mark, so that it is loaded from its start. */
ftk_status load__mark_forget(struct load *load, struct load_file *file);
/* After an error, record that the user may correct the files in hand.  It keeps the last error. */
void load__stop_record(struct load *load);

/* ---- moved and missing files (load_strays.c) ---- */

/* Add a mark to a list of *strays*: marks whose file the command does not name. */
ftk_status load__stray_add(const struct load *load, struct ftk_buffer *strays,
                           const struct load_entry *entry);
/* Whether a stray is gone, and has the size of the load's first file. */
bool load__may_be_moved(const struct load *load, const struct ftk_buffer *strays);
/* Read the content of touched files, and move the mark of each moved file to its new key.
 * It claims each file as load__place_claim does. */
ftk_status load__strays_match(struct load *load, struct ftk_buffer *strays, bool *begun_inout);
/* Report the remaining strays.  Returns FTK_NOTFOUND if the load needs one.  `added`: new files. */
ftk_status load__strays_check(struct load *load, const struct ftk_buffer *strays, size_t added);
void load__strays_release(struct ftk_buffer *strays);

/* ---- deleted records (load_extent.c) ---- */

/* Compare an unfinished file's extent with the container, whose marks count `marked` records.
 * Unless its load must start over, this run continues the extent, and may be `in_doubt`. */
ftk_status load__extent_check(struct load *load, const struct load_file *file, uint64_t marked,
                              bool *deleted_out);
/* Find out whether all records of a finished file have been deleted.  Returns FTK_CONFLICT if that
 * is not certain, but the container is too small to have most of them. */
ftk_status load__finished_check(const struct load *load, const struct load_mark *mark,
                                bool *deleted_out);
/* Begin an extent before the first record, unless the run has one. */
ftk_status load__extent_begin(struct load *load);
/* Call it before the mark's position advances. */
ftk_status load__extent_write(const struct load *load, struct load_mark *mark);

/* ---- loads into a cluster (load_places.c) ---- */

/* Tell the sink that the open file's records follow from load->position on. */
ftk_status load__place_begin(const struct load *load);
/* As load_sink_claim. */
ftk_status load__place_claim(const struct load *load, const struct load_key *key,
                             bool *begun_inout);
ftk_status load__place_witnesses(const struct load *load, const struct load_key *key,
                                 struct load_witnesses *witnesses_out);
/* Call it before a file's mark moves to `to` or, with NULL, is deleted. */
ftk_status load__place_move(const struct load *load, const struct load_key *from,
                            const struct load_key *to);

/* ---- refused rows (load_rejects.c) ---- */

/* Without --rejects, these six do nothing.  The first needs the files' marks. */
ftk_status load__rejects_open(struct load *load);
/* Before the open file's next row.  `is_same`: an earlier run has read the same rows. */
ftk_status load__rejects_file_begin(struct load *load, bool is_same);
/* Before each commit, after it, and after the last. */
ftk_status load__rejects_prepare(struct load *load);
void load__rejects_commit(struct load *load);
ftk_status load__rejects_finish(struct load *load);
void load__rejects_close(struct load *load);

/* These concern the reader's last row.  `record` is NULL if the reader has refused it. */
bool load__rejects_has_row(struct load *load); /* an earlier run has listed it */
ftk_status load__rejects_label(struct load *load, const kiln_record *record, uint64_t id);
/* List it with the last error.  Above the limit it returns that error instead. */
ftk_status load__rejects_add(struct load *load, const kiln_record *record, uint64_t id,
                             ftk_status status);

/* ---- duplicates (load_blame.c) ---- */

/* Call them around the rows of one file in one transaction. */
ftk_status load__stretch_begin(struct load *load);
void load__stretch_end(struct load *load);
/* Before a commit.  After FTK_EXISTS, load->file has the duplicate, and no reader is open. */
ftk_status load__duplicates_check(struct load *load);

/* ---- transactions and records (load_store.c) ---- */

ftk_status load__begin(struct load *load);
ftk_status load__commit(struct load *load);
/* Store the records of all files, and commit. */
ftk_status load__store(struct load *load);

/* ---- what the user sees (load_messages.c) ---- */

void load__meter_begin(struct load *load, bool storing);
/* For load_input_options.progress. */
ftk_status load__meter_show(void *context, uint64_t done, uint64_t total);
ftk_status load__progress_report(const struct load *load); /* to request.advanced */
/* Count a file as through. */
void load__meter_pass(struct load *load, const struct load_file *file);
void load__meter_end(struct load *load);
/* Write a line "note: ..." at once. */
void load__note(struct load *load, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Take the report of the bound reader, or its notes.  The first report is shown at once. */
ftk_status load__report_take(struct load *load);
ftk_status load__notes_take(struct load *load);

#endif
