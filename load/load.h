/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load.h -- internal: the bulk loader, for the kiln command and the bindings.
 *
 *     files or a frame -> a source -> load_fit -> a sink -> a directory, replicas or partitions
 *
 * The caller opens a sink (load/sink/load_sink.h), and runs a request on it.
 */
#ifndef LOAD_LOAD_H
#define LOAD_LOAD_H

#include "load/sink/load_sink.h"
#include "load/text/kiln_input.h"

struct load_progress {
    bool is_storing;                  /* otherwise the files are being surveyed */
    uint64_t bytes_done, bytes_total; /* of this pass; the total of a pipe is 0 */
    uint64_t records;                 /* that are stored, also by earlier runs */
};

/* The options have the meaning of those of `kiln record load`.  The load borrows all pointers. */
struct load_request {
    struct load_input_options options; /* the loader sets those that concern one file */
    uint64_t options_hash;             /* of those that decide which records a file gives */
    char *const *paths;                /* none: options.frame, or else `input` */
    int path_count;
    int input; /* a descriptor.  In a served load it has the file that `paths` names */

    uint64_t batch;      /* 0: the loader chooses */
    const char *rejects; /* the file for refused rows; NULL: the first one stops the load */
    uint64_t rejects_max;
    bool creates, replaces, renumbers, compresses, restarts, allows_changes, is_dry_run;

    FILE *messages; /* for the progress line and the notes; NULL: nothing is written */
    FILE *report;   /* for the format and the fields; NULL: there is no such report */
    /* If not NULL, it is called between chunks of the input.  An error stops the load. */
    ftk_status (*advanced)(void *context, const struct load_progress *progress);
    void *context;
    bool reports_json, shows_progress, suggests_compression, has_terminal;
};

struct load;

/* Store the records, and commit.  Close *load_out also after an error, once the sink is released. */
ftk_status load_run(const struct load_request *request, struct load_sink *sink,
                    struct load **load_out);
void load_close(struct load *load); /* NULL is fine */

/* ---- after success ---- */

/* The records that this run has stored or checked. */
uint64_t load_count(const struct load *load);
/* The rows that were refused, with request.rejects. */
struct load_rejected {
    uint64_t count;            /* by all runs */
    uint64_t added, committed; /* among the rows of this run, and among its committed ones */
    bool is_over_limit;
};
struct load_rejected load_rejected(const struct load *load);
/* Write what is left of the report, and the notes. */
void load_report_show(struct load *load);
void load_notes_show(struct load *load);
/* Of a dry run with reports_json.  The caller owns it. */
json_t *load_report_json(struct load *load);

/* ---- after an error ---- */

struct load_failure {
    uint64_t committed; /* records, also those of earlier runs */
    uint64_t open;      /* further ones, any of which may be committed */
};

/* Commit or abort what is open, and record where the load has stopped.  It keeps the last error.
 * `message` gets the file or else `database`, the counts, that error, and how to continue. */
struct load_failure load_fail(struct load *load, ftk_status status, const char *database,
                              struct ftk_buffer *message);

#endif
