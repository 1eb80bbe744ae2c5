/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_messages.c -- what a load prints: the progress line, the report and the notes. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/json.h"
#include "ftk/number.h"
#include "load/load_internal.h"

enum {
    PROGRESS_BYTES_MIN = 32 << 20, /* a terminal shows the progress of a larger input */
    NOTES_MAX = 30,                /* on several files */
};
#define SECOND_NS UINT64_C(1000000000)
#define GAIN_WORTH_A_NOTE 2.0
#define NOTE "note: "

/* ---- the progress line ----------------------------------------------------------------------- */

void
load__meter_begin(struct load *load, bool storing)
{
    struct load_meter *meter = &load->meter;

    *meter = (struct load_meter){.wanted = load->request.shows_progress,
                                 .storing = storing,
                                 .percent = -1,
                                 .start_ns = ftk_clock_ns()};
    for (size_t i = 0; i < load->file_count; i++) {
        const struct load_file *file = &load->files[i];

        meter->bytes_total += file->stamp.size;
        if (storing ? load__is_done(file) && !file->verifies : !file->unsaved) {
            meter->bytes_before += file->stamp.size;
            meter->files_done++;
        }
    }
    meter->start_bytes = meter->bytes_done = meter->bytes_before;
}

static uint64_t
records_count(const struct load *load)
{
    return load->earlier + load->done - load->rejected_earlier - load_rejected(load).added;
}

ftk_status
load__progress_report(const struct load *load)
{
    const struct load_meter *meter = &load->meter;

    if (load->request.advanced == NULL)
        return FTK_OK;
    const struct load_progress progress = {meter->storing, meter->bytes_done, meter->bytes_total,
                                           records_count(load)};

    return load->request.advanced(load->request.context, &progress);
}

/* The line is written when the percentage grows, and on a terminal every second. */
static void
meter_print(struct load *load, bool forced)
{
    struct load_meter *meter = &load->meter;
    const uint64_t done = meter->bytes_done, total = meter->bytes_total, now = ftk_clock_ns();
    const int percent = done >= total ? 100 : (int)(100.0 * (double)done / (double)total);
    char text[FTK_NUMBER_TEXT_MAX];

    if (!forced && percent <= meter->percent &&
        (now - meter->shown_ns < SECOND_NS || !load->request.has_terminal))
        return;
    meter->percent = percent;
    meter->shown_ns = now;
    fprintf(load->request.messages, "\r%s%3d %% of %s", meter->storing ? "" : "checking ", percent,
            ftk_bytes_text(text, total));
    if (load->options.several)
        fprintf(load->request.messages, ", %zu of %zu files", meter->files_done, load->file_count);
    if (meter->storing)
        fprintf(load->request.messages, ", %" PRIu64 " records", records_count(load));
    if (done > meter->start_bytes || percent == 100)
        fprintf(load->request.messages, ", %8s left",
                ftk_seconds_text(text, percent == 100 ? 0
                                                      : (double)(now - meter->start_ns) / 1e9 *
                                                            (double)(total - done) /
                                                            (double)(done - meter->start_bytes)));
}

/* On a terminal the progress of a large input is shown without --progress. */
ftk_status
load__meter_show(void *context, uint64_t done, uint64_t total)
{
    struct load *load = context;
    struct load_meter *meter = &load->meter;

    if (!load->options.several)
        meter->bytes_total = total;
    else /* a source may count other units than bytes */
        done = total > 0 ? (uint64_t)((double)load->file->stamp.size *
                                      (done < total ? (double)done / (double)total : 1))
                         : 0;
    meter->bytes_done = meter->bytes_before + done;
    if (!meter->wanted && load->request.has_terminal)
        meter->wanted = meter->bytes_total >= PROGRESS_BYTES_MIN || done >= PROGRESS_BYTES_MIN;
    if (meter->wanted && meter->bytes_total > 0) {
        meter_print(load, false);
    } else if (meter->wanted && meter->storing) {
        meter->percent = 0;
        fprintf(load->request.messages, "\r%" PRIu64 " records", load->done);
    }
    const ftk_status rc = load__progress_report(load);

    return rc == FTK_OK ? load_interrupt_status() : rc;
}

void
load__meter_pass(struct load *load, const struct load_file *file)
{
    struct load_meter *meter = &load->meter;

    meter->files_done++;
    meter->bytes_before =
        load->options.several ? meter->bytes_before + file->stamp.size : meter->bytes_total;
    meter->bytes_done = meter->bytes_before;
    if (meter->wanted && meter->bytes_total > 0 && (load->options.several || meter->storing))
        meter_print(load, meter->files_done == load->file_count);
}

void
load__meter_end(struct load *load)
{
    if (load->meter.percent >= 0)
        fputc('\n', load->request.messages);
    load->meter.percent = -1;
}

/* ---- the report and the notes ---------------------------------------------------------------- */

void
load__note(struct load *load, const char *format, ...)
{
    va_list args;

    if (load->request.messages == NULL)
        return;
    load__meter_end(load);
    va_start(args, format);
    fputs(NOTE, load->request.messages);
    vfprintf(load->request.messages, format, args);
    fputc('\n', load->request.messages);
    va_end(args);
}

static void
notes_write(const void *context, FILE *out)
{
    const struct load *load = context;
    struct ftk_buffer *notes = &load->sink->target.notes;

    if (notes->size > 0)
        fwrite(notes->bytes, 1, notes->size, out);
    ftk_buffer_clear(notes);
    load->source->notes(load->reader, out);
}

/* What a function writes.  The caller frees *text_out, also after an error. */
static ftk_status
text_capture(void (*write)(const void *, FILE *), const void *context, char **text_out)
{
    size_t size;
    FILE *out;

    *text_out = NULL;
    out = open_memstream(text_out, &size);
    if (out != NULL)
        write(context, out);
    if (out == NULL || fclose(out) != 0 || *text_out == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the report");
    return FTK_OK;
}

static size_t
line_size(const char *line)
{
    const size_t size = strcspn(line, "\n");

    return size + (line[size] != 0);
}

static bool
has_text(const struct ftk_buffer *buffer, size_t buffer_size, const char *text, size_t size)
{
    return buffer_size > 0 && memmem(buffer->bytes, buffer_size, text, size) != NULL;
}

void
load_report_show(struct load *load)
{
    if (load->report.size > load->report_shown)
        fwrite(load->report.bytes + load->report_shown, 1, load->report.size - load->report_shown,
               load->request.report);
    load->report_shown = load->report.size;
}

/* The answer of --dry-run --json has the format of the first file, and the fields of all. */
static ftk_status
report_json_take(struct load *load)
{
    json_t *report = load->source->report_json(load->reader);
    bool good = report != NULL;

    if (good && load->report_json == NULL)
        load->report_json = json_incref(report);
    else if (good)
        good = json_object_update(json_object_get(load->report_json, "fields"),
                                  json_object_get(report, "fields")) == 0;
    json_decref(report);
    return good ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for the report");
}

/* A later file adds the lines that no earlier one has had. */
ftk_status
load__report_take(struct load *load)
{
    const size_t before = load->report.size;
    char *text = NULL;
    uint64_t hash;
    ftk_status rc;

    if (load->request.reports_json)
        return load->request.is_dry_run ? report_json_take(load) : FTK_OK;
    if (load->request.report == NULL)
        return FTK_OK;
    FTK_TRY(text_capture(load->source->report, load->reader, &text));
    hash = ftk_checksum(text, strlen(text), 0);
    if (before == 0 && load->options.several)
        ftk_buffer_printf(&load->report, "files      %zu\n", load->file_count);
    for (const char *line = text; *line != 0 && hash != load->report_hash; line += line_size(line))
        if (!has_text(&load->report, before, line, line_size(line)))
            ftk_buffer_add(&load->report, line, line_size(line));
    load->report_hash = hash;
    FTK_TRY(ftk_buffer_status(&load->report));
    if (before == 0) {
        load__meter_end(load);
        load_report_show(load);
    }
out:
    free(text);
    return rc;
}

/* Among several files, a note names the first file that has it. */
ftk_status
load__notes_take(struct load *load)
{
    char *text = NULL;
    ftk_status rc;

    if (load->request.messages == NULL)
        return FTK_OK;
    FTK_TRY(text_capture(notes_write, load, &text));
    for (const char *line = text; *line != 0; line += line_size(line)) {
        const char *rest = strncmp(line, NOTE, strlen(NOTE)) == 0 ? line + strlen(NOTE) : line;

        if (!load->options.several)
            ftk_buffer_add(&load->notes, line, line_size(line));
        else if (!has_text(&load->notes, load->notes.size, rest, line_size(rest)) &&
                 load->note_count++ < NOTES_MAX)
            ftk_buffer_printf(&load->notes, NOTE "%s: %.*s", load->file->path, (int)line_size(rest),
                              rest);
    }
    rc = ftk_buffer_status(&load->notes);
out:
    free(text);
    return rc;
}

/* ---- the outcome ----------------------------------------------------------------------------- */

json_t *
load_report_json(struct load *load)
{
    json_t *report = load->report_json;

    load->report_json = NULL;
    if (load->options.several)
        ftk_json_set(&report, "files", ftk_json_count(load->file_count));
    ftk_json_set(&report, "count", ftk_json_count(load_count(load)));
    if (load->rejects != NULL)
        ftk_json_set(&report, "rejected", ftk_json_count(load_rejected(load).count));
    return report;
}

void
load_notes_show(struct load *load)
{
    const double factor = load_gain_estimate(&load->gain);
    const uint64_t rejected = load_rejected(load).count;

    if (load->notes.size > 0)
        fwrite(load->notes.bytes, 1, load->notes.size, load->request.messages);
    if (load->note_count > NOTES_MAX)
        load__note(load, "%zu more notes are left out; --dry-run shows those of one file",
                   load->note_count - NOTES_MAX);
    if (rejected > 0 && load->request.is_dry_run)
        load__note(load, "rows that cannot be read: %" PRIu64, rejected);
    else if (rejected > 0)
        load__note(load, "refused rows: %" PRIu64 "; correct them in %s, and load that file",
                   rejected, load->request.rejects);
    if (factor >= GAIN_WORTH_A_NOTE)
        load__note(load, "compression would shrink these records about %.1f times; %s", factor,
                   load->request.is_dry_run ? "add --compress" : "see kiln help compress");
}
