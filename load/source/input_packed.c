/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_packed.c -- compressed files and archives as a source of rows.
 *
 * The loader sees one file.  This source reads each member with a reader of its own, so
 * each has its own format, dialect and header.  The members are surveyed first, and share their
 * types as files do.  Those of a stream (input_members.h) are surveyed in their turn.
 * The parts of a file of refused rows (input_rejects.h) count as members too.
 *
 * The memo of an archive is a series of sized strings: its columns, then the memo of each member.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "load/base/kiln_value.h"
#include "load/source/input_members.h"
#include "load/source/input_rejects.h"
#include "load/source/input_source.h"
#include "load/source/kiln_archive.h"

enum {
    MEMOS_BYTES_MAX = 1 << 20, /* later members are surveyed again */
    LINES_BYTES_MAX = 8 << 10, /* of the report and of the notes */
    NAME_SHOWN_MAX = 48,
};
#define NOTE "note: "

struct packed {
    struct input_members members;
    struct input_rejects rejects; /* it replaces `members` */
    bool is_rejects;
    struct load_input_options options;
    const struct input_source_ops *text; /* the source of the member */
    struct ftk_buffer path;              /* of the member, behind that of the archive */
    struct ftk_buffer origin;            /* load_input_options.origin */
    void *reader;                        /* of the member options.member_index */
    struct ftk_unpack_member member;
    bool several, ended; /* several: a second member has been seen */

    struct input_columns *own;
    struct ftk_buffer memo;
    struct ftk_reader memos; /* of the members that follow */
    struct load_target *target;

    struct ftk_buffer report, notes; /* of the members before */
    json_t *fields;
    char left_out[FTK_UNPACK_LIST_BYTES], unit[NAME_SHOWN_MAX + 16];
};

static bool
is_stream(const struct packed *packed)
{
    return packed->members.options.offset < 0;
}

static const char *
name_shown(const struct packed *packed)
{
    const char *name = packed->member.name;

    while (strlen(name) > NAME_SHOWN_MAX || (*name & 0xc0) == 0x80)
        name++;
    return name;
}

static ftk_status
member_status(const struct packed *packed, ftk_status status)
{
    return packed->member.archive != NULL ? load_error_at(status, "%s", name_shown(packed))
                                          : status;
}

static size_t
folder_size(const char *path)
{
    const char *slash = path != NULL ? strrchr(path, '/') : NULL;

    return slash != NULL ? (size_t)(slash + 1 - path) : 0;
}

static ftk_status
origin_set(struct packed *packed, const char *member)
{
    ftk_buffer_clear(&packed->origin);
    ftk_buffer_printf(&packed->origin, "%s%s%s",
                      packed->options.origin != NULL ? packed->options.origin : "-",
                      *member != 0 ? "/" : "", member);
    return ftk_buffer_status(&packed->origin);
}

static ftk_status
part_seek(struct packed *packed, uint64_t index)
{
    const ftk_status rc = input_rejects_seek(&packed->rejects, index);

    if (rc == FTK_NOTFOUND && index == 0)
        return FTK_FAIL(FTK_INVALID, "the file of refused rows has no entry");
    if (rc != FTK_OK)
        return rc;
    const char *file = (const char *)packed->rejects.part_file.bytes;

    packed->member.archive = "rejects";
    snprintf(packed->member.name, sizeof(packed->member.name), "%s", file + folder_size(file));
    packed->options.member_index = index;
    packed->several |= index > 0;
    return origin_set(packed, file);
}

/* Move to a member.  Returns FTK_NOTFOUND after the last one. */
static ftk_status
member_seek(struct packed *packed, uint64_t index)
{
    struct ftk_unpacker *unpacker;

    if (packed->is_rejects)
        return part_seek(packed, index);
    const ftk_status rc = input_members_seek(&packed->members, index, &unpacker);

    if (rc == FTK_NOTFOUND)
        memcpy(packed->left_out, unpacker->left_out, sizeof(packed->left_out));
    if (rc != FTK_OK)
        return rc;
    packed->member = unpacker->member;
    ftk_buffer_clear(&packed->path);
    ftk_buffer_printf(&packed->path, "%.*s%s", (int)folder_size(packed->options.folders),
                      packed->options.folders != NULL ? packed->options.folders : "",
                      unpacker->path.size > 0 ? (const char *)unpacker->path.bytes : "");
    if (packed->path.failed)
        return ftk_buffer_status(&packed->path);
    packed->options.member_index = index;
    packed->several |= index > 0;
    return origin_set(packed, unpacker->path.size > 0 ? (const char *)unpacker->path.bytes : "");
}

static ftk_status
member_open(struct packed *packed, struct ftk_span memo)
{
    struct load_input_options options = packed->options;
    int fd = packed->members.options.fd;

    packed->text->close(packed->reader);
    options.folders = (const char *)packed->path.bytes;
    options.origin = (const char *)packed->origin.bytes;
    options.several |= packed->several;
    if (packed->is_rejects) {
        input_rejects_options(&packed->rejects, &options);
        options.member_index = 0;
        fd = packed->rejects.part_fd;
    }
    if (options.names_source || input_path_has_columns(options.folders))
        packed->text = &input_folders_source;
    else
        packed->text = packed->is_rejects ? &input_text_source : input_source_of_member(&options);
    return member_status(packed, packed->text->open(fd, &options, memo, &packed->reader));
}

static void
string_add(struct ftk_buffer *out, struct ftk_span bytes)
{
    ftk_buffer_varint(out, bytes.size);
    if (bytes.size > 0)
        ftk_buffer_add(out, bytes.bytes, bytes.size);
}

/* It is empty after the last one. */
static struct ftk_span
string_take(struct ftk_reader *reader)
{
    return ftk_reader_span(reader, ftk_reader_varint(reader));
}

/* ---- the survey ------------------------------------------------------------------------------ */

/* --type may name a column that only a later member has. */
static ftk_status
first_open(struct packed *packed)
{
    ftk_status rc = member_open(packed, (struct ftk_span){NULL, 0});
    struct ftk_error error;

    if (rc != FTK_INVALID || packed->options.types == NULL)
        return rc;
    ftk_error_copy(&error, rc);
    packed->text->close(packed->reader);
    packed->reader = NULL;
    if (member_seek(packed, 1) == FTK_OK && member_seek(packed, 0) == FTK_OK)
        return member_open(packed, (struct ftk_span){NULL, 0});
    ftk_error_set(&error);
    return rc;
}

/* Survey all members, and write the memo. */
static ftk_status
archive_survey(struct packed *packed)
{
    struct ftk_buffer memos = {0}, one = {0};
    ftk_status rc;

    FTK_TRY(first_open(packed));
    for (uint64_t index = 1;; index++) {
        ftk_buffer_clear(&one);
        input_columns_file_begin(packed->own);
        FTK_TRY(member_status(packed, packed->text->describe(packed->reader, packed->own, &one)));
        FTK_TRY(ftk_buffer_status(&one));
        if (memos.size < MEMOS_BYTES_MAX)
            string_add(&memos, ftk_buffer_span(&one));
        packed->text->close(packed->reader);
        packed->reader = NULL;
        if ((rc = member_seek(packed, index)) == FTK_NOTFOUND)
            break;
        FTK_TRY(rc);
        FTK_TRY(member_open(packed, (struct ftk_span){NULL, 0}));
    }
    if (packed->several && !packed->options.several)
        FTK_TRY(input_columns_check(packed->own, packed->options.types));
    if (packed->several)
        FTK_TRY(input_columns_doubts_check(packed->own));
    ftk_buffer_clear(&one);
    input_columns_write(packed->own, &one);
    FTK_TRY(ftk_buffer_status(one.failed ? &one : &memos));
    ftk_buffer_u8(&packed->memo, packed->several);
    string_add(&packed->memo, ftk_buffer_span(&one));
    ftk_buffer_add(&packed->memo, memos.bytes, memos.size);
    rc = member_seek(packed, 0);
out:
    ftk_buffer_release(&memos);
    ftk_buffer_release(&one);
    return rc;
}

static ftk_status
archive_open(struct packed *packed, struct ftk_span memo)
{
    struct ftk_span columns;
    ftk_status rc;

    FTK_TRY(input_columns_new(&packed->own));
    if (memo.size > 0)
        ftk_buffer_add(&packed->memo, memo.bytes, memo.size);
    else
        FTK_TRY(archive_survey(packed));
    FTK_TRY(ftk_buffer_status(&packed->memo));
    packed->memos = (struct ftk_reader){.left = ftk_buffer_span(&packed->memo)};
    packed->several = ftk_reader_u8(&packed->memos) != 0;
    columns = string_take(&packed->memos);
    if (memo.size > 0)
        FTK_TRY(input_columns_read(packed->own, columns));
    rc = member_open(packed, string_take(&packed->memos));
out:
    return rc;
}

/* ---- reports and notes ----------------------------------------------------------------------- */

/* Add the lines that the current member's reader writes, unless an earlier member has had them. */
static void
lines_add(const struct packed *packed, void (*write)(const void *, FILE *),
          struct ftk_buffer *lines)
{
    char *written = NULL;
    size_t size = 0;
    FILE *stream = open_memstream(&written, &size);

    if (stream != NULL)
        write(packed->reader, stream);
    lines->failed |= stream == NULL || fclose(stream) != 0;
    for (const char *line = written, *end;
         !lines->failed && lines->size < LINES_BYTES_MAX && (end = strchr(line, '\n')) != NULL;
         line = end + 1) {
        bool note = strncmp(line, NOTE, strlen(NOTE)) == 0;

        line += note ? strlen(NOTE) : 0;
        if (lines->size == 0 ||
            memmem(lines->bytes, lines->size, line, (size_t)(end - line) + 1) == NULL)
            ftk_buffer_printf(lines, "%s%s%s%.*s\n", note ? NOTE : "",
                              note ? name_shown(packed) : "", note ? ": " : "", (int)(end - line),
                              line);
    }
    free(written);
}

/* Keep what the reader of the current member has to tell. */
static ftk_status
member_finish(struct packed *packed)
{
    json_t *report = packed->text->report_json(packed->reader);
    bool good = report != NULL && (packed->fields != NULL || (packed->fields = json_object())) &&
                json_object_update(packed->fields, json_object_get(report, "fields")) == 0;

    json_decref(report);
    lines_add(packed, packed->text->report, &packed->report);
    lines_add(packed, packed->text->notes, &packed->notes);
    return good && !packed->report.failed && !packed->notes.failed
               ? FTK_OK
               : FTK_FAIL(FTK_NOMEM, "out of memory for the report");
}

static void
packed_report(const void *reader, FILE *out)
{
    const struct packed *packed = reader;

    if (packed->ended && packed->several)
        fwrite(packed->report.bytes, 1, packed->report.size, out);
    else
        packed->text->report(packed->reader, out);
}

static json_t *
packed_report_json(const void *reader)
{
    const struct packed *packed = reader;
    json_t *report = packed->text->report_json(packed->reader);

    if (report == NULL || packed->fields == NULL ||
        json_object_set(report, "fields", packed->fields) == 0)
        return report;
    json_decref(report);
    return NULL;
}

static void
packed_notes(const void *reader, FILE *out)
{
    const struct packed *packed = reader;

    if (packed->several && !packed->is_rejects)
        fprintf(out, NOTE "the input is an archive, and its %" PRIu64 " data files are loaded\n",
                packed->options.member_index + 1);
    else if (packed->member.archive != NULL && !packed->is_rejects)
        fprintf(out, NOTE "the input is a %s archive, and its one data file is loaded: %s\n",
                packed->member.archive, packed->member.name);
    if (packed->left_out[0] != 0)
        fprintf(out,
                NOTE "these files of the archive are skipped as temporary, or left out as "
                     "documentation: %s; unpack a file to load it\n",
                packed->left_out);
    if (!packed->several)
        packed->text->notes(packed->reader, out);
    else if (packed->notes.size > 0)
        fwrite(packed->notes.bytes, 1, packed->notes.size, out);
    if (packed->several && packed->notes.size >= LINES_BYTES_MAX)
        fputs(NOTE "further notes on files of the archive are left out\n", out);
}

/* ---- the source ------------------------------------------------------------------------------ */

static bool
packed_recognizes(const char *name, struct ftk_span head)
{
    (void)name;
    return ftk_unpack_detect(load_archive_formats, head) != NULL || input_rejects_recognizes(head);
}

static ftk_status
packed_open(int fd, const struct load_input_options *options, struct ftk_span memo,
            void **reader_out)
{
    struct packed *packed = *reader_out = calloc(1, sizeof(*packed));
    uint8_t head[INPUT_MAGIC_BYTES];
    ftk_status rc;

    if (packed == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the reader");
    packed->text = &input_text_source;
    packed->is_rejects = input_rejects_recognizes(input_source_peek(fd, head, sizeof(head)));
    if (packed->is_rejects)
        FTK_TRY(input_rejects_open(&packed->rejects, fd));
    else
        input_members_init(&packed->members, fd, true, options->batch != 0, options->content);
    packed->options = *options;
    packed->options.members = &packed->members;
    FTK_TRY(member_seek(packed, 0));
    rc = packed->member.archive != NULL && !is_stream(packed) ? archive_open(packed, memo)
                                                              : member_open(packed, memo);
out:
    return rc;
}

static void
packed_close(void *reader)
{
    struct packed *packed = reader;

    if (packed == NULL)
        return;
    packed->text->close(packed->reader);
    if (packed->is_rejects)
        input_rejects_release(&packed->rejects);
    else
        input_members_release(&packed->members);
    if (packed->target != NULL && packed->target->merged == packed->own)
        packed->target->merged = NULL;
    input_columns_free(packed->own);
    ftk_buffer_release(&packed->path);
    ftk_buffer_release(&packed->origin);
    ftk_buffer_release(&packed->memo);
    ftk_buffer_release(&packed->report);
    ftk_buffer_release(&packed->notes);
    json_decref(packed->fields);
    free(packed);
}

static ftk_status
packed_describe(void *reader, struct input_columns *columns, struct ftk_buffer *memo)
{
    struct packed *packed = reader;
    struct ftk_reader kept = {.left = ftk_buffer_span(&packed->memo)};

    if (packed->own == NULL)
        return packed->text->describe(packed->reader, columns, memo);
    ftk_buffer_add(memo, packed->memo.bytes, packed->memo.size);
    (void)ftk_reader_u8(&kept);
    return input_columns_read(columns, string_take(&kept));
}

static ftk_status
packed_bind(void *reader, kiln_txn *txn, struct load_target *target)
{
    struct packed *packed = reader;

    packed->target = target;
    if (target->merged == NULL && packed->several)
        target->merged = packed->own;
    return member_status(packed, packed->text->bind(packed->reader, txn, target));
}

/* The current member has ended, so its reader no longer uses an unpacker. */
static ftk_status
member_advance(struct packed *packed, kiln_txn *txn)
{
    ftk_status rc;

    FTK_TRY(member_finish(packed));
    rc = member_seek(packed, packed->options.member_index + 1);
    packed->ended = rc == FTK_NOTFOUND;
    FTK_TRY(rc);
    FTK_TRY(member_open(packed, string_take(&packed->memos)));
    load_target_restart(packed->target);
    rc = member_status(packed, packed->text->bind(packed->reader, txn, packed->target));
out:
    return packed->ended ? FTK_OK : rc;
}

static ftk_status
packed_next(void *reader, kiln_txn *txn, const kiln_record **record_out, uint64_t *id_out)
{
    struct packed *packed = reader;

    for (;;) {
        ftk_status rc = packed->text->next(packed->reader, txn, record_out, id_out);

        if (FTK_UNLIKELY(rc != FTK_OK))
            return packed->target->has_bad_row ? rc : member_status(packed, rc);
        if (FTK_LIKELY(*record_out != NULL) || packed->ended)
            return FTK_OK;
        if ((rc = member_advance(packed, txn)) != FTK_OK || packed->ended)
            return rc;
    }
}

static ftk_status
packed_await(void *reader)
{
    const struct packed *packed = reader;

    if (packed->text->await == NULL)
        return FTK_OK;
    return member_status(packed, packed->text->await(packed->reader));
}

static uint64_t
packed_place(void *reader, const char **unit_out)
{
    struct packed *packed = reader;
    uint64_t place = packed->text->place(packed->reader, unit_out);

    if (packed->member.archive != NULL) {
        snprintf(packed->unit, sizeof(packed->unit), "%s: %s", name_shown(packed), *unit_out);
        *unit_out = packed->unit;
    }
    return place;
}

static void
packed_row(void *reader, struct load_input_row *row_out)
{
    const struct packed *packed = reader;

    row_out->origin = (const char *)packed->origin.bytes;
    if (packed->text->row != NULL)
        packed->text->row(packed->reader, row_out);
}

/* The hint is a line, which does not tell the member. */
static ftk_status
packed_skip(void *reader, struct input_position position, uint64_t *rows_out)
{
    struct packed *packed = reader;

    *rows_out = 0;
    return packed->several || is_stream(packed)
               ? FTK_OK
               : packed->text->skip(packed->reader, position, rows_out);
}

const struct input_source_ops input_packed_source = {.recognizes = packed_recognizes,
                                                     .open = packed_open,
                                                     .close = packed_close,
                                                     .describe = packed_describe,
                                                     .bind = packed_bind,
                                                     .next = packed_next,
                                                     .await = packed_await,
                                                     .place = packed_place,
                                                     .row = packed_row,
                                                     .skip = packed_skip,
                                                     .report = packed_report,
                                                     .report_json = packed_report_json,
                                                     .notes = packed_notes};
