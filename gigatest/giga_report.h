/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_report.h -- what is told at the end. */
#ifndef GIGATEST_GIGA_REPORT_H
#define GIGATEST_GIGA_REPORT_H

#include <stdio.h>

#include "ftk/json.h"
#include "gigatest/giga_machine.h"
#include "gigatest/giga_run.h"

enum giga_bound {
    GIGA_BOUND_CPUS,
    GIGA_BOUND_LOCK,
    GIGA_BOUND_SYNCS,
    GIGA_BOUND_DEVICE,
    GIGA_BOUNDS
};
extern const char *const giga_bound_names[GIGA_BOUNDS];

/* Figures that more than one report shows. */
struct giga_figures {
    double objects_per_second, bytes_per_object, checkpoint_bytes_per_second;
    double reads_per_object;  /* pages from the device, by objects that this run has written */
    uint64_t data_used_bytes; /* pages in use, of data.kdb */
    struct giga_histogram_copy commits;
    uint64_t p50_ns, p99_ns, p999_ns;
    uint64_t peak_rss_bytes;
    /* Of all checkpoints; writing as kiln counts it, syncing (and headers) as it was seen. */
    double checkpoint_write_seconds, checkpoint_sync_seconds;
    double compression_ratio; /* of the records; 1 without compression */
    double bound_shares[GIGA_BOUNDS]; /* of the writing thread's time in the load */
    enum giga_bound bound;
    struct giga_machine machine;
};
void giga_figures_make(struct giga_figures *figures, struct giga_run *run);

void giga_report_text(struct giga_run *run, FILE *out);

/* Where a report goes.  It is open from the start: before hours of work rather than behind them one
 * hears that it cannot be, and who reads a named pipe is there until the end. */
struct giga_output {
    const char *path; /* "-": standard output */
    FILE *file;       /* NULL: no report, or it is written */
    bool regular;     /* a file that keeps what it has until the report is written */
};
/* Paths may be NULL.  false: `error` is a sentence. */
bool giga_outputs_open(const char *json, const char *html, struct giga_output outputs[2],
                       char *error, size_t error_size);
/* Empty the file; and flush and close it, where `good` is the result so far.  After false,
 * errno has the cause or is 0. */
bool giga_output_begin(struct giga_output *output);
bool giga_output_end(struct giga_output *output, bool good);
/* Write and close it.  False: could not be written; noted with giga_fail. */
bool giga_report_json(struct giga_run *run, struct giga_output *output);
bool giga_report_html(struct giga_run *run, struct giga_output *output);
/* false: memory was refused. */
bool giga_report_json_write(struct giga_run *run, FILE *out);
bool giga_report_html_write(struct giga_run *run, FILE *out);

/* The results of --cluster.  Latencies are those that the client sees. */
struct giga_cluster_report {
    const struct giga_options *options;
    const struct giga_plan *plan;
    const char *database;
    const struct giga_series *series;
    const json_t *failovers; /* as in the JSON report */
    struct giga_histogram_copy commits;
    uint64_t added, txn;
    double seconds;
    size_t members, verified;
    bool good;
};
bool giga_report_html_cluster(const struct giga_cluster_report *report, FILE *out);

#endif
