/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_report.c -- see giga_report.h. */
#include "gigatest/giga_report.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/cpus.h"
#include "ftk/number.h"
#include "gigatest/giga_device.h"
#include "gigatest/giga_waits.h"

const char *const giga_bound_names[GIGA_BOUNDS] = {"the CPUs", "the writer lock", "syncs",
                                                   "the device"};

/* The writing thread prepares only when no batch is ready.  So more CPUs would help if it does that
 * at all, or if all CPUs were busy.  The waits count only from a quarter of its time on. */
static void
bound_find(struct giga_figures *figures, const struct giga_results *results)
{
    const kiln_ingest_progress *times = &results->ingest;
    const double all = (double)(times->prepare_ns + times->write_ns + times->sync_ns) + 1;
    const uint64_t device_ns =
        results->load_device_ns < times->write_ns ? results->load_device_ns : times->write_ns;
    double *const shares = figures->bound_shares;

    shares[GIGA_BOUND_CPUS] = (double)times->prepare_ns / all;
    shares[GIGA_BOUND_LOCK] = (double)(times->write_ns - device_ns) / all;
    shares[GIGA_BOUND_SYNCS] = (double)times->sync_ns / all;
    shares[GIGA_BOUND_DEVICE] = (double)device_ns / all;
    if (results->load_cpu_seconds >= 0.8 * results->load_seconds * ftk_cpus())
        figures->bound = GIGA_BOUND_CPUS;
    else if (shares[GIGA_BOUND_SYNCS] + shares[GIGA_BOUND_DEVICE] >= 0.25)
        figures->bound = times->sync_ns > device_ns ? GIGA_BOUND_SYNCS : GIGA_BOUND_DEVICE;
    else
        figures->bound = shares[GIGA_BOUND_CPUS] >= 0.1 ? GIGA_BOUND_CPUS : GIGA_BOUND_LOCK;
}

void
giga_figures_make(struct giga_figures *figures, struct giga_run *run)
{
    const struct giga_results *results = &run->results;
    const kiln_stat *stat = &results->stat;
    double seconds = (double)stat->checkpoint_ns / 1e9;

    memset(figures, 0, sizeof(*figures));
    giga_histogram_copy(&run->gauges.commits, &figures->commits);
    figures->p50_ns = giga_histogram_percentile(&figures->commits, 0.5);
    figures->p99_ns = giga_histogram_percentile(&figures->commits, 0.99);
    figures->p999_ns = giga_histogram_percentile(&figures->commits, 0.999);
    figures->peak_rss_bytes = giga_memory_peak();
    if (results->seconds > 0)
        figures->objects_per_second = (double)results->objects_added / results->seconds;
    if (results->objects > 0)
        figures->bytes_per_object = (double)results->data_bytes / (double)results->objects;
    if (seconds > 0)
        figures->checkpoint_bytes_per_second = (double)stat->checkpoint_bytes / seconds;
    figures->checkpoint_write_seconds = seconds;
    figures->checkpoint_sync_seconds = giga_series_sync_seconds(&run->series, stat);
    figures->compression_ratio =
        results->compression.stored_space_bytes > 0
            ? (double)results->compression.plain_space_bytes /
                  (double)results->compression.stored_space_bytes
            : 1;
    giga_machine_learn(&figures->machine, run->options->db);
    figures->reads_per_object = giga_reads_per_object(stat, atomic_load(&run->gauges.work));
    figures->data_used_bytes = giga_used_bytes(stat);
    bound_find(figures, results);
}

static void
load_text(struct giga_run *run, const struct giga_figures *figures, FILE *out)
{
    const struct giga_results *results = &run->results;
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX], c[FTK_NUMBER_TEXT_MAX],
        d[FTK_NUMBER_TEXT_MAX];

    fprintf(out, "loaded      %s objects in %s: %s objects/s\n",
            ftk_count_text(a, results->objects_added), ftk_seconds_text(b, results->seconds),
            ftk_count_text(c, (uint64_t)figures->objects_per_second));
    fprintf(out, "            open %s, transactions %s, settling %s, ",
            ftk_seconds_text(a, results->open_seconds), ftk_seconds_text(b, results->load_seconds),
            ftk_seconds_text(c, results->settle_seconds));
    fprintf(out, "final checkpoint %s, close %s, CPU %.1f s\n",
            ftk_seconds_text(c, results->checkpoint_seconds),
            ftk_seconds_text(d, results->close_seconds), results->cpu_seconds);
    if (results->ingest.batches > 1)
        fprintf(out,
                "bounded by  %s; the writer's time: preparing %.0f %%, lock %.0f %%, "
                "syncs %.0f %%, device %.0f %%\n",
                giga_bound_names[figures->bound], 100 * figures->bound_shares[GIGA_BOUND_CPUS],
                100 * figures->bound_shares[GIGA_BOUND_LOCK],
                100 * figures->bound_shares[GIGA_BOUND_SYNCS],
                100 * figures->bound_shares[GIGA_BOUND_DEVICE]);
}

static void
stat_text(struct giga_run *run, const struct giga_figures *figures, FILE *out)
{
    const struct giga_results *results = &run->results;
    const kiln_stat *stat = &results->stat;
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX], c[FTK_NUMBER_TEXT_MAX],
        d[FTK_NUMBER_TEXT_MAX];
    char layers[GIGA_WAITS_TEXT_MAX];

    fprintf(out, "database    %s in %s objects: %.1f bytes/object; log %s%s\n",
            ftk_bytes_text(a, results->data_bytes), ftk_count_text(b, results->objects),
            figures->bytes_per_object, ftk_bytes_text(c, results->log_bytes),
            stat->encrypted ? "; encrypted" : "");
    if (results->compression.enabled)
        fprintf(out, "compression %.2f times: about %s of records in %s\n",
                figures->compression_ratio,
                ftk_bytes_text(a, results->compression.plain_space_bytes),
                ftk_bytes_text(b, results->compression.stored_space_bytes));
    fprintf(out, "device      %s written", ftk_bytes_text(a, results->device_bytes_written));
    if (results->device_rate > 0)
        fprintf(out, "; its limit is %s", ftk_rate_text(a, results->device_rate));
    fprintf(out, "\nlayers      %s; write amplification %.2f", giga_layers_text(layers, stat),
            giga_write_amplification(stat));
    fprintf(out, "\ncheckpoints %" PRIu64 ", %s written in %s at %s, then synced in %s;",
            stat->checkpoints, ftk_bytes_text(a, stat->checkpoint_bytes),
            ftk_seconds_text(b, figures->checkpoint_write_seconds),
            ftk_rate_text(c, figures->checkpoint_bytes_per_second),
            ftk_seconds_text(d, figures->checkpoint_sync_seconds));
    fprintf(out, " writers slowed %s\n", ftk_seconds_text(a, (double)stat->throttle_ns / 1e9));
    fprintf(out, "buffers     %s waits, %s in all; %s writes ended out of order\n",
            ftk_count_text(a, stat->io_waits), ftk_seconds_text(b, (double)stat->io_wait_ns / 1e9),
            ftk_count_text(c, stat->io_out_of_order));
    fprintf(out, "commits     %s: p50 %s, p99 %s, p99.9 %s, max ",
            ftk_count_text(a, figures->commits.count), ftk_latency_text(b, figures->p50_ns),
            ftk_latency_text(c, figures->p99_ns), ftk_latency_text(d, figures->p999_ns));
    fprintf(out, "%s\n", ftk_latency_text(a, figures->commits.max));
    fprintf(out, "memory      %s at most, cache limit %s\n",
            ftk_bytes_text(a, figures->peak_rss_bytes), ftk_bytes_text(b, stat->cache_limit_bytes));
}

static void
waits_text(const kiln_stat *stat, const struct giga_figures *figures, FILE *out)
{
    char text[GIGA_WAITS_TEXT_MAX];
    const char *label = "stalls";

    fprintf(out, "reads       %.3g pages an object; missed %s;", figures->reads_per_object,
            giga_misses_text(text, stat, 0));
    fprintf(out, " read ahead %s\n", giga_ahead_text(text, stat));
    fprintf(out, "cache hits  %s\n", giga_hits_text(text, stat));
    for (uint32_t i = 0; kiln_stall_text(i) != NULL; i++) {
        if (stat->stalls[i].stalls == 0)
            continue;
        fprintf(out, "%-11s %s: %s\n", label, kiln_stall_text(i),
                giga_stall_text(text, &stat->stalls[i]));
        label = "";
    }
    if (*label != 0)
        fputs("stalls      none of 1 ms or more\n", out);
}

static void
machine_text(const struct giga_machine *machine, FILE *out)
{
    char memory[FTK_NUMBER_TEXT_MAX];

    fprintf(out, "machine     %s, %" PRIu32 " cores, %s; %s\n", machine->cpu, machine->cores,
            ftk_bytes_text(memory, machine->memory_bytes), machine->kernel);
    fprintf(out, "            %s on %s\n", machine->file_system, machine->device);
    fprintf(out, "build       kiln %s, commit %s, %s\n", kiln_version(), machine->commit,
            machine->compiler);
}

void
giga_report_text(struct giga_run *run, FILE *out)
{
    const struct giga_results *results = &run->results;
    struct giga_figures figures;
    char a[FTK_NUMBER_TEXT_MAX], b[FTK_NUMBER_TEXT_MAX], c[FTK_NUMBER_TEXT_MAX];

    giga_figures_make(&figures, run);
    if (results->load_ran)
        load_text(run, &figures, out);
    for (uint32_t i = 0; i < results->phase_count; i++) {
        const struct giga_phase_result *phase = &results->phases[i];

        fprintf(out, "%-11s %s objects in %s: %s objects/s\n", giga_kind_text(phase->kind),
                ftk_count_text(a, phase->done), ftk_seconds_text(b, phase->seconds),
                ftk_count_text(
                    c, phase->seconds > 0 ? (uint64_t)((double)phase->done / phase->seconds) : 0));
    }
    if (results->stat_known && run->made) /* else the database was refused */
        stat_text(run, &figures, out);
    if (results->stat_known && run->made)
        waits_text(&results->stat, &figures, out);
    if (run->made)
        machine_text(&figures.machine, out);
    if (results->verify_ran && results->verified)
        fprintf(out, "verified    %s objects and their index entries, in %s\n",
                ftk_count_text(a, results->objects), ftk_seconds_text(b, results->verify_seconds));
    else if (results->verify_ran && results->findings > 0)
        fprintf(out, "NOT GOOD    %s findings\n", ftk_count_text(a, results->findings));
    else if (results->verify_ran)
        fprintf(out, "verified    incomplete\n");
}

/* The first fault is the run's; a report that is missing is told nevertheless. */
static bool
report_fail(struct giga_run *run, const char *path, int cause)
{
    const char *words = cause != 0 ? strerror(cause) : "a write failed";

    if (giga_failed(run))
        fprintf(stderr, "gigatest: cannot write %s: %s\n", path, words);
    return giga_fail(run, KILN_OK, "cannot write %s: %s", path, words);
}

bool
giga_output_begin(struct giga_output *output)
{
    errno = 0;
    return !output->regular || ftruncate(fileno(output->file), 0) == 0;
}

bool
giga_output_end(struct giga_output *output, bool good)
{
    FILE *out = output->file;
    int cause;

    good = good && fflush(out) == 0 && !ferror(out);
    cause = errno;
    output->file = NULL;
    if (out != stdout && fclose(out) != 0 && good)
        return false;
    errno = cause;
    return good;
}

static bool
report_write(struct giga_run *run, struct giga_output *output,
             bool (*write)(struct giga_run *, FILE *))
{
    return giga_output_end(output, giga_output_begin(output) && write(run, output->file)) ||
           report_fail(run, output->path, errno);
}

bool
giga_report_json(struct giga_run *run, struct giga_output *output)
{
    return report_write(run, output, giga_report_json_write);
}

bool
giga_report_html(struct giga_run *run, struct giga_output *output)
{
    return report_write(run, output, giga_report_html_write);
}

/* ---- where they go --------------------------------------------------------------------------- */

/* data.kdb, a segment of a log, the file "lock", or the status page. */
static bool
is_database_file(const char *path)
{
    static const char *const begins[] = {"kiln.kdb", "KILNRFL\n", "kilnnote", "kilnstat"};
    char found[8] = "";
    FILE *in = fopen(path, "re");
    bool is = false;

    if (in == NULL)
        return false;
    if (fread(found, 1, sizeof(found), in) == sizeof(found))
        for (unsigned i = 0; i < sizeof(begins) / sizeof(*begins); i++)
            is = is || memcmp(found, begins[i], sizeof(found)) == 0;
    (void)fclose(in);
    return is;
}

static bool
output_open(const char *path, struct giga_output *output, struct stat *stat_out, char *error,
            size_t error_size)
{
    struct stat standard;
    bool dash;

    *output = (struct giga_output){.path = path};
    if (path == NULL)
        return true;
    dash = strcmp(path, "-") == 0;
    if (!dash && stat(path, stat_out) == 0 && S_ISREG(stat_out->st_mode) &&
        is_database_file(path)) {
        snprintf(error, error_size, "%s is a database file and will not be overwritten by a report",
                 path);
        return false;
    }
    output->file = dash ? stdout : fopen(path, "ae");
    if (output->file == NULL || fstat(fileno(output->file), stat_out) != 0) {
        snprintf(error, error_size, "cannot write %s: %s", path, strerror(errno));
        return false;
    }
    output->regular = !dash &&
                      S_ISREG(stat_out->st_mode) && /* as /dev/stdout it keeps what it has */
                      !(fstat(fileno(stdout), &standard) == 0 &&
                        standard.st_dev == stat_out->st_dev && standard.st_ino == stat_out->st_ino);
    return true;
}

bool
giga_outputs_open(const char *json, const char *html, struct giga_output outputs[2], char *error,
                  size_t error_size)
{
    struct stat stats[2];

    if (!output_open(json, &outputs[0], &stats[0], error, error_size) ||
        !output_open(html, &outputs[1], &stats[1], error, error_size))
        return false;
    if (json == NULL || html == NULL || stats[0].st_dev != stats[1].st_dev ||
        stats[0].st_ino != stats[1].st_ino ||
        (S_ISCHR(stats[0].st_mode) && (strcmp(json, "-") != 0 || strcmp(html, "-") != 0)))
        return true;
    snprintf(error, error_size, "--json and --html name the same file, %s", json);
    return false;
}
