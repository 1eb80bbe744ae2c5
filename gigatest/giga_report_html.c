/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_report_html.c -- the report as one page: a summary, and plots over one time axis.
 *
 * Plots are inline SVG, drawn here; the script of giga_report_html_text.c only adds a cross-hair.
 * Nothing is loaded from elsewhere.
 */
#include "gigatest/giga_report_html.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "ftk/json.h"
#include "ftk/number.h"
#include "ftk/text.h"
#include "gigatest/giga_points.h"
#include "gigatest/giga_report.h"
#include "gigatest/giga_waits.h"

/*
 * An SVG and the drawing area in it.  Each plot is drawn in two shapes, and the page shows the one
 * that fits: text in a wide one that is scaled down to a telephone cannot be read.
 */
struct shape {
    const char *style;
    double width, height;
    double left, right, top, bottom; /* margins */
    uint32_t times_max;              /* labels along the time */
};

static const struct shape shapes[] = {
    {"wide", 960, 250, 76, 12, 10, 42, 10},
    {"narrow", 360, 250, 64, 10, 10, 42, 4},
};

#define PLOT_LINES_MAX 3

struct line {
    const char *name;
    const char *style; /* class of the page's style sheet */
    const double *values;
    bool area;
};

struct plot {
    const char *title;
    const char *unit;
    double scale; /* values are divided by it */
    struct line lines[PLOT_LINES_MAX];
    uint32_t line_count;
    bool logarithmic;
    double limit; /* a level to be drawn, before scaling; 0: none */
    const char *limit_name;
    const char *limit_style;
    const json_t *failovers; /* of a cluster; may be NULL */
};

struct axes {
    const struct shape *shape;
    double seconds;
    double low, high; /* scaled; powers of ten when logarithmic */
    bool logarithmic;
};

static void
escape(FILE *out, const char *text)
{
    while (*text != 0) {
        size_t bytes = ftk_utf8_bytes(text);

        switch (*text) {
        case '<': fputs("&lt;", out); break;
        case '>': fputs("&gt;", out); break;
        case '&': fputs("&amp;", out); break;
        case '"': fputs("&quot;", out); break;
        default:
            if (bytes == 0)
                fputs("&#xfffd;", out);
            else
                fwrite(text, 1, bytes, out);
        }
        text += bytes == 0 ? 1 : bytes;
    }
}

/* ---- axes ----------------------------------------------------------------------------------- */

static double
x_of(const struct axes *axes, double seconds)
{
    double share = axes->seconds > 0 ? seconds / axes->seconds : 0;

    return axes->shape->left +
           (axes->shape->width - axes->shape->left - axes->shape->right) * (share > 1 ? 1 : share);
}

static double
y_of(const struct axes *axes, double value)
{
    double share;

    if (axes->logarithmic)
        share = value <= axes->low ? 0 : log10(value / axes->low) / log10(axes->high / axes->low);
    else
        share = value / axes->high;
    share = share < 0 ? 0 : share > 1 ? 1 : share;
    return axes->shape->height - axes->shape->bottom -
           (axes->shape->height - axes->shape->top - axes->shape->bottom) * share;
}

/* The least round number that is not below `value`. */
static double
nice(double value)
{
    static const double steps[] = {1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10};
    double power = pow(10, floor(log10(value > 0 ? value : 1)));

    for (uint32_t i = 0; i < sizeof(steps) / sizeof(*steps); i++) {
        if (steps[i] * power >= value * 0.999999)
            return steps[i] * power;
    }
    return 10 * power;
}

static void
axes_make(struct axes *axes, const struct plot *plot, const struct giga_points *points)
{
    double most = plot->limit / plot->scale;
    double least = INFINITY;

    for (uint32_t i = 0; i < plot->line_count; i++) {
        for (uint32_t k = 0; k < points->count; k++) {
            double value = plot->lines[i].values[k] / plot->scale;

            most = value > most ? value : most;
            least = value > 0 && value < least ? value : least;
        }
    }
    axes->seconds = points->seconds;
    axes->logarithmic = plot->logarithmic;
    if (plot->logarithmic) {
        axes->low = isfinite(least) ? pow(10, floor(log10(least))) : 1;
        axes->high = most > axes->low ? pow(10, ceil(log10(most))) : axes->low * 10;
        axes->high = axes->high > axes->low ? axes->high : axes->low * 10;
    } else {
        axes->low = 0;
        axes->high = most > 0 ? nice(most / 4) * 4 : 1;
    }
}

static void
tick_text(FILE *out, double value)
{
    if (value >= 1e6)
        fprintf(out, "%.3gM", value / 1e6);
    else if (value >= 1e4)
        fprintf(out, "%.4gk", value / 1e3);
    else
        fprintf(out, "%.4g", value);
}

static void
y_tick(FILE *out, const struct axes *axes, double value)
{
    double y = y_of(axes, value);

    fprintf(out,
            "<line class=grid x1=%.1f x2=%.1f y1=%.1f y2=%.1f /><text class=tick x=%.1f "
            "y=%.1f text-anchor=end>",
            axes->shape->left, axes->shape->width - axes->shape->right, y, y, axes->shape->left - 8,
            y + 4);
    tick_text(out, value);
    fputs("</text>\n", out);
}

/* What the axes are of: the unit along the values, the clock along the time. */
static void
axes_name(FILE *out, const struct axes *axes, const char *unit)
{
    const struct shape *shape = axes->shape;
    double middle = shape->top + (shape->height - shape->top - shape->bottom) / 2;

    fprintf(out, "<path class=axis d=\"M%.1f %.1fV%.1fH%.1f\" />\n", shape->left, shape->top,
            shape->height - shape->bottom, shape->width - shape->right);
    fprintf(out,
            "<text class=tick text-anchor=middle transform=\"translate(11 %.1f) rotate(-90)\">"
            "%s</text>\n",
            middle, unit);
    fprintf(out, "<text class=tick x=%.1f y=%.1f text-anchor=middle>since the start, %s</text>\n",
            (shape->left + shape->width - shape->right) / 2, shape->height - 6,
            axes->seconds < 600 ? "seconds" : "h:mm");
}

static void
axes_draw(FILE *out, const struct axes *axes)
{
    const struct shape *shape = axes->shape;
    double step = nice(axes->seconds / shape->times_max);
    uint32_t powers = (uint32_t)lround(log10(axes->high / (axes->low > 0 ? axes->low : 1)));

    if (axes->logarithmic) {
        for (uint32_t i = 0; i <= powers; i++)
            y_tick(out, axes, axes->low * pow(10, i));
    } else {
        for (uint32_t i = 0; i <= 4; i++)
            y_tick(out, axes, axes->high * i / 4);
    }
    for (uint32_t i = 0; i <= shape->times_max && step * i <= axes->seconds * 1.0001; i++) {
        double t = step * i;

        fprintf(out, "<text class=tick x=%.1f y=%.1f text-anchor=middle>", x_of(axes, t),
                shape->height - shape->bottom + 16);
        if (axes->seconds < 600)
            fprintf(out, "%g</text>\n", t);
        else
            fprintf(out, "%d:%02d</text>\n", (int)(t / 3600), (int)(t / 60) % 60);
    }
}

/* ---- what lies behind and upon -------------------------------------------------------------- */

static void
band(FILE *out, const struct axes *axes, const char *style, double from, double to)
{
    double left = x_of(axes, from);
    double width = x_of(axes, to) - left;

    fprintf(out, "<rect class=%s x=%.1f y=%.1f width=%.2f height=%.1f />\n", style, left,
            axes->shape->top, width < 1.2 ? 1.2 : width,
            axes->shape->height - axes->shape->top - axes->shape->bottom);
}

static void
bands_draw(FILE *out, const struct axes *axes, const struct giga_series *series)
{
    for (uint32_t i = 0; i < series->checkpoint_count; i++) {
        const struct giga_checkpoint_span *span = &series->checkpoints[i];
        double end = span->end_ns != 0 ? (double)span->end_ns / 1e9 : axes->seconds;
        double sync = span->sync_ns != 0 ? (double)span->sync_ns / 1e9 : end;

        band(out, axes, "ckpt", (double)span->start_ns / 1e9, sync);
        if (end > sync)
            band(out, axes, "sync", sync, end);
    }
}

static double
failover_number(const json_t *failover, const char *name)
{
    return json_number_value(json_object_get(failover, name));
}

/* Each band is the pause in commits. */
static void
failovers_draw(FILE *out, const struct axes *axes, const json_t *failovers)
{
    for (size_t i = 0; i < json_array_size(failovers); i++) {
        const json_t *failover = json_array_get(failovers, i);
        double end = failover_number(failover, "at_seconds");

        band(out, axes, "sync", end - failover_number(failover, "pause_ms") / 1e3, end);
    }
}

/* Where one kind of work ends and another begins; the short stages at the ends are left out. */
static void
stages_draw(FILE *out, const struct axes *axes, const struct giga_series *series)
{
    for (uint32_t i = 0; i < series->stage_count; i++) {
        double x = x_of(axes, (double)series->stages[i].ns / 1e9);
        enum giga_stage stage = series->stages[i].stage;

        if (stage < GIGA_STAGE_UPDATE || stage > GIGA_STAGE_CHECKPOINT)
            continue;
        fprintf(out, "<line class=stage x1=%.1f x2=%.1f y1=%.1f y2=%.1f />\n", x, x,
                axes->shape->top, axes->shape->height - axes->shape->bottom);
        if (stage != GIGA_STAGE_CHECKPOINT) /* a band shows that one */
            fprintf(out, "<text class=\"tick mark\" x=%.1f y=%.1f>%s</text>\n", x + 4,
                    axes->shape->top + 11, giga_stage_text(stage));
    }
}

static void
line_draw(FILE *out, const struct axes *axes, const struct plot *plot, const struct line *line,
          const struct giga_points *points)
{
    bool drawing = false;

    if (points->count == 0)
        return;
    if (line->area) {
        fprintf(out, "<path class=\"area %s\" d=\"M%.1f %.1f", line->style,
                x_of(axes, points->t[0]), axes->shape->height - axes->shape->bottom);
        for (uint32_t i = 0; i < points->count; i++)
            fprintf(out, "L%.1f %.1f", x_of(axes, points->t[i]),
                    y_of(axes, line->values[i] / plot->scale));
        fprintf(out, "L%.1f %.1fZ\" />\n", x_of(axes, points->t[points->count - 1]),
                axes->shape->height - axes->shape->bottom);
    }
    fprintf(out, "<path class=\"line %s\" d=\"", line->style);
    for (uint32_t i = 0; i < points->count; i++) {
        bool gap = axes->logarithmic && line->values[i] <= 0; /* no commit in this step */

        if (!gap) /* a point without neighbours is a dot */
            fprintf(out, "%c%.1f %.1f%s", drawing ? 'L' : 'M', x_of(axes, points->t[i]),
                    y_of(axes, line->values[i] / plot->scale), drawing ? "" : "h0");
        drawing = !gap;
    }
    fputs("\" />\n", out);
}

static void
legend_draw(FILE *out, const struct plot *plot, bool checkpoints)
{
    fputs("<div class=legend>", out);
    for (uint32_t i = 0; i < plot->line_count; i++)
        fprintf(out, "<span><i class=\"%s\"></i>%s</span>", plot->lines[i].style,
                plot->lines[i].name);
    if (plot->limit > 0) {
        fprintf(out, "<span><i class=\"dash %s\"></i>", plot->limit_style);
        escape(out, plot->limit_name);
        fputs("</span>", out);
    }
    if (checkpoints)
        fputs("<span><i class=kc></i>checkpoint: writing</span><span><i class=ks></i>syncing"
              "</span>",
              out);
    if (json_array_size(plot->failovers) > 0)
        fputs("<span><i class=ks></i>failover</span>", out);
    fputs("</div>\n", out);
}

static void
shape_draw(FILE *out, const struct axes *axes, const struct plot *plot,
           const struct giga_points *points, const struct giga_series *series)
{
    const struct shape *shape = axes->shape;

    fprintf(out,
            "<svg class=\"plot %s\" viewBox=\"0 0 %.0f %.0f\" role=img aria-label=\"%s\" "
            "data-left=%.0f data-right=%.0f>\n",
            shape->style, shape->width, shape->height, plot->title, shape->left, shape->right);
    bands_draw(out, axes, series);
    failovers_draw(out, axes, plot->failovers);
    axes_draw(out, axes);
    axes_name(out, axes, plot->unit);
    stages_draw(out, axes, series);
    for (uint32_t i = 0; i < plot->line_count; i++)
        line_draw(out, axes, plot, &plot->lines[i], points);
    if (plot->limit > 0) {
        double y = y_of(axes, plot->limit / plot->scale);

        fprintf(out, "<line class=\"limit %s\" x1=%.1f x2=%.1f y1=%.1f y2=%.1f />\n",
                plot->limit_style, shape->left, shape->width - shape->right, y, y);
    }
    fprintf(out, "<line class=cross y1=%.1f y2=%.1f /></svg>\n", shape->top,
            shape->height - shape->bottom);
}

static void
plot_draw(FILE *out, const struct plot *plot, const struct giga_points *points,
          const struct giga_series *series)
{
    struct axes axes;

    axes_make(&axes, plot, points);
    fprintf(out, "<section class=\"card plots\"><h2>%s <small>%s</small></h2>\n", plot->title,
            plot->unit);
    legend_draw(out, plot, series->checkpoint_count > 0);
    for (uint32_t i = 0; i < sizeof(shapes) / sizeof(*shapes); i++) {
        axes.shape = &shapes[i];
        shape_draw(out, &axes, plot, points, series);
    }
    fputs("</section>\n", out);
}

/* ---- summary -------------------------------------------------------------------------------- */

static void
tile(FILE *out, const char *label, const char *value, const char *unit)
{
    fprintf(out, "<div class=tile><b>%s<small> %s</small></b><span>%s</span></div>\n", value, unit,
            label);
}

static void
tiles_draw(FILE *out, struct giga_run *run, const struct giga_figures *figures)
{
    const struct giga_results *results = &run->results;
    char text[FTK_NUMBER_TEXT_MAX];

    fputs("<div class=tiles>\n", out);
    tile(out, "objects per second, overall",
         ftk_count_text(text, (uint64_t)figures->objects_per_second), "/s");
    tile(out, "objects in the database", ftk_count_text(text, results->objects), "");
    tile(out, "open, load, checkpoint, close", ftk_seconds_text(text, results->seconds), "");
    snprintf(text, sizeof(text), "%.1f", figures->bytes_per_object);
    tile(out, "bytes on disk per object", text, "B");
    tile(out, "checkpoint speed", ftk_rate_text(text, figures->checkpoint_bytes_per_second), "");
    tile(out, "commits, 99th percentile", ftk_latency_text(text, figures->p99_ns), "");
    fputs("</div>\n", out);
}

static void
cell(FILE *out, const char *label, const char *value)
{
    fprintf(out, "<tr><th>%s</th><td>", label);
    escape(out, value);
    fputs("</td></tr>\n", out);
}

static void
waits_cells(FILE *out, const kiln_stat *stat, const struct giga_figures *figures)
{
    char text[GIGA_WAITS_TEXT_MAX];
    char label[GIGA_WAITS_TEXT_MAX];

    snprintf(text, sizeof(text), "%.3g", figures->reads_per_object);
    cell(out, "Pages read per object", text);
    cell(out, "Cache hits", giga_hits_text(text, stat));
    cell(out, "Pages missed in the cache", giga_misses_text(text, stat, 0));
    cell(out, "Pages read ahead", giga_ahead_text(text, stat));
    for (uint32_t i = 0; kiln_stall_text(i) != NULL; i++) {
        if (stat->stalls[i].stalls == 0)
            continue;
        snprintf(label, sizeof(label), "Stalls: %s", kiln_stall_text(i));
        cell(out, label, giga_stall_text(text, &stat->stalls[i]));
    }
}

static void
results_table(FILE *out, struct giga_run *run, const struct giga_figures *figures)
{
    const struct giga_results *results = &run->results;
    const kiln_stat *stat = &results->stat;
    char text[4 * FTK_NUMBER_TEXT_MAX];
    char part[FTK_NUMBER_TEXT_MAX];

    fputs("<table>\n", out);
    cell(out, "Objects loaded by this run", ftk_count_text(text, results->objects_added));
    for (uint32_t i = 0; i < results->phase_count; i++) {
        const struct giga_phase_result *phase = &results->phases[i];

        snprintf(text, sizeof(text), "%s: %s objects in %.1f s", giga_kind_text(phase->kind),
                 ftk_count_text(part, phase->done), phase->seconds);
        cell(out, "Then", text);
    }
    cell(out, "Data file", ftk_bytes_text(text, results->data_bytes));
    cell(out, "Log on disk at the end", ftk_bytes_text(text, results->log_bytes));
    cell(out, "Written to the device", ftk_bytes_text(text, results->device_bytes_written));
    snprintf(text, sizeof(text), "%.2f", giga_write_amplification(stat));
    cell(out, "Write amplification", text);
    cell(out, "Layers", giga_layers_text(text, stat));
    cell(out, "Settling", ftk_seconds_text(text, results->settle_seconds));
    cell(out, "Device limit, 1 MiB writes",
         results->device_rate > 0 ? ftk_rate_text(text, results->device_rate) : "not measured");
    snprintf(text, sizeof(text), "%llu, %s", (unsigned long long)stat->checkpoints,
             ftk_bytes_text(part, stat->checkpoint_bytes));
    cell(out, "Checkpoints", text);
    cell(out, "Checkpoints: writing", ftk_seconds_text(text, figures->checkpoint_write_seconds));
    cell(out, "Checkpoints: syncing", ftk_seconds_text(text, figures->checkpoint_sync_seconds));
    cell(out, "Commits", ftk_count_text(text, figures->commits.count));
    cell(out, "Commit p50", ftk_latency_text(text, figures->p50_ns));
    cell(out, "Commit p99.9", ftk_latency_text(text, figures->p999_ns));
    cell(out, "Commit max", ftk_latency_text(text, figures->commits.max));
    cell(out, "Waits for an I/O buffer", ftk_count_text(text, stat->io_waits));
    cell(out, "I/Os ended out of order", ftk_count_text(text, stat->io_out_of_order));
    cell(out, "Writers slowed", ftk_seconds_text(text, (double)stat->throttle_ns / 1e9));
    waits_cells(out, stat, figures);
    cell(out, "CPU time", ftk_seconds_text(text, results->cpu_seconds));
    cell(out, "Peak memory", ftk_bytes_text(text, figures->peak_rss_bytes));
    cell(out, "Verified",
         !results->verify_ran ? "not requested"
         : results->verified  ? "yes: every object and index entry"
         : results->findings  ? "NO: see standard error"
                              : "incomplete");
    fputs("</table>\n", out);
}

static void
options_table(FILE *out, struct giga_run *run)
{
    const struct giga_options *options = run->options;
    const struct giga_plan *plan = run->made ? &run->model.plan : &options->plan;
    char text[FTK_NUMBER_TEXT_MAX];

    fputs("<table>\n", out);
    cell(out, "COUNT", ftk_count_text(text, plan->count));
    cell(out, "Database", options->db);
    cell(out, "Objects per transaction", ftk_count_text(text, options->txn));
    cell(out, "Threads", ftk_count_text(text, options->load_threads));
    cell(out, "Durability", giga_durability_text(options->durability));
    cell(out, "Order of names", giga_order_text(plan->order));
    cell(out, "Record ids", giga_ids_text(plan->ids));
    cell(out, "Indexes", giga_indexes_text(plan->indexes));
    cell(out, "Text fields", plan->compressed ? "yes, compressed" : plan->text ? "yes" : "no");
    cell(out, "Encrypted", run->results.stat.encrypted ? "yes" : "no");
    snprintf(text, sizeof(text), "%llu", (unsigned long long)plan->seed);
    cell(out, "Seed", text);
    cell(out, "Cache limit", ftk_bytes_text(text, run->results.stat.cache_limit_bytes));
    cell(out, "Page", ftk_bytes_text(text, run->results.stat.page_bytes));
    cell(out, "Checkpoint interval", ftk_seconds_text(text, options->checkpoint_ms / 1e3));
    cell(out, "Direct I/O", options->no_direct ? "no" : "yes");
    fputs("</table>\n", out);
}

static void
machine_table(FILE *out, const struct giga_machine *machine)
{
    char text[FTK_NUMBER_TEXT_MAX];

    fputs("<table>\n", out);
    cell(out, "CPU", machine->cpu);
    cell(out, "Cores", ftk_count_text(text, machine->cores));
    cell(out, "Memory", ftk_bytes_text(text, machine->memory_bytes));
    cell(out, "Kernel", machine->kernel);
    cell(out, "File system", machine->file_system);
    cell(out, "Device", machine->device);
    cell(out, "Compiler", machine->compiler);
    cell(out, "kiln", kiln_version());
    cell(out, "Commit", machine->commit);
    fputs("</table>\n", out);
}

/* ---- the page ------------------------------------------------------------------------------- */

static struct plot
objects_plot(const struct giga_points *points, uint64_t added, double seconds)
{
    return (struct plot){.title = "Objects",
                         .unit = "per second",
                         .scale = 1,
                         .lines = {{"objects/s", "c1", points->objects_per_second, true}},
                         .line_count = 1,
                         .limit = seconds > 0 ? (double)added / seconds : 0,
                         .limit_name = "average of the load",
                         .limit_style = "mean"};
}

/* The last line is on top; p99 is a wide band, so that both show where they are the same. */
static struct plot
latency_plot(const struct giga_points *points)
{
    return (struct plot){.title = "Commit latency",
                         .unit = "µs, logarithmic",
                         .scale = 1,
                         .lines = {{"p50", "c2", points->p50_us, false},
                                   {"p99", "c1 under", points->p99_us, false},
                                   {"max", "c3", points->max_us, false}},
                         .line_count = 3,
                         .logarithmic = true};
}

static void
plots_draw(FILE *out, struct giga_run *run, const struct giga_points *points)
{
    double limit = run->results.device_rate;
    char limit_name[64];
    char text[FTK_NUMBER_TEXT_MAX];
    const struct plot plots[] = {
        objects_plot(points, run->results.objects_added, run->results.load_seconds),
        {.title = "Device writes",
         .unit = "MB/s",
         .scale = 1e6,
         .lines = {{"written", "c2", points->device_bytes_per_second, true}},
         .line_count = 1,
         .limit = limit,
         .limit_name = limit_name,
         .limit_style = ""},
        {.title = "Cache",
         .unit = "MiB",
         .scale = 1048576,
         .lines = {{"dirty", "c3", points->dirty_bytes, true},
                   {"used", "c1", points->used_bytes, false},
                   {"log to replay", "c4", points->log_bytes, false}},
         .line_count = 3},
        latency_plot(points),
    };

    snprintf(limit_name, sizeof(limit_name), "limit measured: %s", ftk_rate_text(text, limit));
    for (uint32_t i = 0; i < sizeof(plots) / sizeof(*plots); i++)
        plot_draw(out, &plots[i], points, &run->series);
}

static void
waits_draw(FILE *out, struct giga_run *run, const struct giga_points *points)
{
    const struct plot plots[] = {
        {.title = "Pages read",
         .unit = "per second",
         .scale = 1,
         .lines = {{"missed in the cache", "c1", points->missed_per_second, true},
                   {"read ahead", "c2", points->ahead_per_second, false}},
         .line_count = 2},
        {.title = "Waiting",
         .unit = "ms per second",
         .scale = 1e6,
         .lines = {{"for pages", "c1", points->read_wait, true},
                   {"for the log", "c2", points->log_wait, false},
                   {"for anything else", "c3", points->other_wait, false}},
         .line_count = 3},
        {.title = "Layers",
         .unit = "not merged yet",
         .scale = 1,
         .lines = {{"layers", "c1", points->layers, true}},
         .line_count = 1},
    };

    for (uint32_t i = 0; i < sizeof(plots) / sizeof(*plots); i++)
        plot_draw(out, &plots[i], points, &run->series);
}

static json_t *
data_column(const struct giga_points *points, const double *values, double scale)
{
    json_t *column = json_array();

    for (uint32_t i = 0; i < points->count; i++) {
        double value = round(values[i] / scale * 100) / 100;
        bool whole = value >= 0 && value < 1e15 && value == floor(value); /* it needs no ".0" */

        ftk_json_append(&column, whole ? ftk_json_count((uint64_t)value) : ftk_json_real(value));
    }
    return column;
}

static bool
data_print(FILE *out, json_t *json)
{
    bool good;

    fputs("<script type=\"application/json\" id=data>", out);
    good = ftk_json_print(out, json, JSON_COMPACT | JSON_REAL_PRECISION(10));
    fputs("</script>\n", out);
    return good;
}

/* For the cross-hair: the columns of each plot by their names, in the plots' order. */
static bool
data_write(FILE *out, const struct giga_points *points)
{
    json_t *json = json_pack(
        "{so so s[{so} {so} {so so so} {so so so} {so so} {so so so} {so}]}", "seconds",
        ftk_json_real(points->seconds), "t", data_column(points, points->t, 1), "plots",
        "objects/s", data_column(points, points->objects_per_second, 1), "MB/s",
        data_column(points, points->device_bytes_per_second, 1e6), "dirty MiB",
        data_column(points, points->dirty_bytes, 1048576), "used MiB",
        data_column(points, points->used_bytes, 1048576), "log MiB",
        data_column(points, points->log_bytes, 1048576), "p50 µs",
        data_column(points, points->p50_us, 1), "p99 µs", data_column(points, points->p99_us, 1),
        "max µs", data_column(points, points->max_us, 1), "missed/s",
        data_column(points, points->missed_per_second, 1), "ahead/s",
        data_column(points, points->ahead_per_second, 1), "pages ms/s",
        data_column(points, points->read_wait, 1e6), "log ms/s",
        data_column(points, points->log_wait, 1e6), "else ms/s",
        data_column(points, points->other_wait, 1e6), "layers",
        data_column(points, points->layers, 1));

    return data_print(out, json);
}

bool
giga_report_html_write(struct giga_run *run, FILE *out)
{
    struct giga_points *points = malloc(sizeof(*points));
    struct giga_figures figures;
    time_t started = (time_t)(run->start_wall_ns / 1000000000);
    struct tm local;
    char when[64];
    bool good;

    if (points == NULL)
        return false;
    giga_figures_make(&figures, run);
    giga_points_make(points, &run->series);
    localtime_r(&started, &local);
    strftime(when, sizeof(when), "%Y-%m-%d %H:%M:%S", &local);
    fputs(giga_html_head, out);
    fprintf(out, "<header><h1>gigatest</h1><p>index %s, order %s",
            giga_indexes_text(run->model.plan.indexes), giga_order_text(run->model.plan.order));
    fprintf(out, " &middot; %s</p></header>\n", when);
    if (run->fault.set) {
        fputs("<p class=fault>", out);
        escape(out, run->fault.text);
        fputs("</p>\n", out);
    }
    tiles_draw(out, run, &figures);
    if (points->count > 1) {
        plots_draw(out, run, points);
        waits_draw(out, run, points);
    }
    fputs("<section class=\"card pair\"><div><h2>Results</h2>\n", out);
    results_table(out, run, &figures);
    fputs("</div><div><h2>Options</h2>\n", out);
    options_table(out, run);
    fputs("</div><div><h2>Machine and build</h2>\n", out);
    machine_table(out, &figures.machine);
    fputs("</div></section>\n", out);
    good = data_write(out, points);
    fputs(giga_html_tail, out);
    free(points);
    return good;
}

/* ---- the page of a cluster ------------------------------------------------------------------ */

static void
cluster_tiles_draw(FILE *out, const struct giga_cluster_report *report)
{
    double rate = report->seconds > 0 ? (double)report->added / report->seconds : 0;
    char text[FTK_NUMBER_TEXT_MAX];

    fputs("<div class=tiles>\n", out);
    tile(out, "objects per second", ftk_count_text(text, (uint64_t)rate), "/s");
    tile(out, "objects loaded by this run", ftk_count_text(text, report->added), "");
    tile(out, "the load", ftk_seconds_text(text, report->seconds), "");
    tile(out, "commits, 99th percentile",
         ftk_latency_text(text, giga_histogram_percentile(&report->commits, 0.99)), "");
    tile(out, "failovers", ftk_count_text(text, json_array_size(report->failovers)), "");
    fputs("</div>\n", out);
}

static void
cluster_tables(FILE *out, const struct giga_cluster_report *report)
{
    char text[512], label[64];

    fputs("<section class=\"card pair\"><div><h2>Results</h2>\n<table>\n", out);
    cell(out, "Commits", ftk_count_text(text, report->commits.count));
    cell(out, "Commit p50",
         ftk_latency_text(text, giga_histogram_percentile(&report->commits, 0.5)));
    cell(out, "Commit max", ftk_latency_text(text, report->commits.max));
    snprintf(text, sizeof(text), "%zu of %zu members", report->verified, report->members);
    cell(out, "Verified", report->options->verify ? text : "not requested");
    for (size_t i = 0; i < json_array_size(report->failovers); i++) {
        const json_t *failover = json_array_get(report->failovers, i);

        snprintf(label, sizeof(label), "Failover at %.2f s",
                 failover_number(failover, "at_seconds"));
        snprintf(text, sizeof(text), "%s to %s, a pause of %.0f ms",
                 json_string_value(json_object_get(failover, "from")),
                 json_string_value(json_object_get(failover, "to")),
                 failover_number(failover, "pause_ms"));
        cell(out, label, text);
    }
    fputs("</table>\n</div><div><h2>Options</h2>\n<table>\n", out);
    cell(out, "COUNT", ftk_count_text(text, report->plan->count));
    cell(out, "Cluster", report->options->text[GIGA_OPT_CLUSTER]);
    cell(out, "Database", report->database);
    cell(out, "Objects per transaction", ftk_count_text(text, report->txn));
    cell(out, "Threads", ftk_count_text(text, report->options->threads));
    cell(out, "kiln", kiln_version());
    fputs("</table>\n</div></section>\n", out);
}

bool
giga_report_html_cluster(const struct giga_cluster_report *report, FILE *out)
{
    struct giga_points *points = malloc(sizeof(*points));
    struct plot plots[2];
    bool good;

    if (points == NULL)
        return false;
    giga_points_make(points, report->series);
    fputs(giga_html_head, out);
    fprintf(out, "<header><h1>gigatest</h1><p>%zu members, index %s, order %s</p></header>\n",
            report->members, giga_indexes_text(report->plan->indexes),
            giga_order_text(report->plan->order));
    if (!report->good)
        fputs("<p class=fault>The run has failed: see standard error.</p>\n", out);
    cluster_tiles_draw(out, report);
    plots[0] = objects_plot(points, report->added, report->seconds);
    plots[1] = latency_plot(points);
    for (size_t i = 0; i < 2 && points->count > 1; i++) {
        plots[i].failovers = report->failovers;
        plot_draw(out, &plots[i], points, report->series);
    }
    cluster_tables(out, report);
    good = data_print(out, json_pack("{so so s[{so} {so so so}]}", "seconds",
                                     ftk_json_real(points->seconds), "t",
                                     data_column(points, points->t, 1), "plots", "objects/s",
                                     data_column(points, points->objects_per_second, 1), "p50 µs",
                                     data_column(points, points->p50_us, 1), "p99 µs",
                                     data_column(points, points->p99_us, 1), "max µs",
                                     data_column(points, points->max_us, 1)));
    fputs(giga_html_tail, out);
    free(points);
    return good;
}
