/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_report_json.c -- the report for machines.  Fields: gigatest.1. */
#include "ftk/json.h"
#include "gigatest/giga_points.h"
#include "gigatest/giga_report.h"
#include "gigatest/giga_waits.h"

#include <stdlib.h>

static json_t *
options_make(struct giga_run *run)
{
    const struct giga_options *options = run->options;
    const struct giga_plan *plan = run->made ? &run->model.plan : &options->plan;
    json_t *json = json_object();

    ftk_json_set(&json, "count", ftk_json_count(plan->count));
    ftk_json_set(&json, "order", ftk_json_text(giga_order_text(plan->order)));
    ftk_json_set(&json, "ids", ftk_json_text(giga_ids_text(plan->ids)));
    ftk_json_set(&json, "index", ftk_json_text(giga_indexes_text(plan->indexes)));
    ftk_json_set(&json, "text", json_boolean(plan->text));
    ftk_json_set(&json, "compress", json_boolean(plan->compressed));
    ftk_json_set(&json, "encrypt", json_boolean(run->results.stat.encrypted));
    ftk_json_set(&json, "db", ftk_json_text(options->db));
    ftk_json_set(&json, "rfl_dir",
                 ftk_json_text(run->log_dir[0] != 0 ? run->log_dir : options->rfl_dir));
    ftk_json_set(&json, "txn", ftk_json_count(options->txn));
    ftk_json_set(&json, "threads", ftk_json_count(options->threads));
    ftk_json_set(&json, "load_threads", ftk_json_count(options->load_threads));
    ftk_json_set(&json, "durability", ftk_json_text(giga_durability_text(options->durability)));
    ftk_json_set(&json, "page_bytes", ftk_json_count(run->results.stat.page_bytes));
    ftk_json_set(&json, "cache_bytes", ftk_json_count(options->cache_bytes));
    ftk_json_set(&json, "dirty_bytes_max", ftk_json_count(options->dirty_bytes));
    ftk_json_set(&json, "log_bytes_max", ftk_json_count(options->log_bytes));
    ftk_json_set(&json, "checkpoint_interval_ms", ftk_json_count(options->checkpoint_ms));
    ftk_json_set(&json, "direct_io", json_boolean(!options->no_direct));
    ftk_json_set(&json, "resume", json_boolean(options->resume));
    return json;
}

static json_t *
commits_make(const struct giga_figures *figures)
{
    json_t *json = json_object();

    ftk_json_set(&json, "count", ftk_json_count(figures->commits.count));
    ftk_json_set(&json, "mean",
                 ftk_json_real(figures->commits.count == 0 ? 0
                                                           : (double)figures->commits.sum / 1e3 /
                                                                 (double)figures->commits.count));
    ftk_json_set(&json, "p50", ftk_json_real((double)figures->p50_ns / 1e3));
    ftk_json_set(&json, "p99", ftk_json_real((double)figures->p99_ns / 1e3));
    ftk_json_set(&json, "p999", ftk_json_real((double)figures->p999_ns / 1e3));
    ftk_json_set(&json, "max", ftk_json_real((double)figures->commits.max / 1e3));
    return json;
}

static json_t *
stalls_make(const kiln_stat *stat)
{
    json_t *all = json_object();

    for (uint32_t i = 0; kiln_stall_name(i) != NULL; i++) {
        const kiln_stall_stat *stall = &stat->stalls[i];
        json_t *json = json_object();

        ftk_json_set(&json, "cause", ftk_json_text(kiln_stall_text(i)));
        ftk_json_set(&json, "waits", ftk_json_count(stall->waits));
        ftk_json_set(&json, "wait_seconds", ftk_json_real((double)stall->wait_ns / 1e9));
        ftk_json_set(&json, "stalls", ftk_json_count(stall->stalls));
        ftk_json_set(&json, "stall_seconds", ftk_json_real((double)stall->stall_ns / 1e9));
        ftk_json_set(&json, "stall_max_seconds", ftk_json_real((double)stall->stall_max_ns / 1e9));
        ftk_json_set(&all, kiln_stall_name(i), json);
    }
    return all;
}

static json_t *
engine_make(const kiln_stat *stat)
{
    json_t *json = json_object(), *depths = json_array();

    ftk_json_set(&json, "file_pages_free", ftk_json_count(stat->file_pages_free));
    ftk_json_set(&json, "cache_misses", ftk_json_count(stat->cache_misses));
    ftk_json_set(&json, "cache_ahead", ftk_json_count(stat->cache_ahead));
    ftk_json_set(&json, "cache_hits", ftk_json_count(stat->cache_hits));
    ftk_json_set(&json, "cache_ahead_used", ftk_json_count(stat->cache_ahead_used));
    ftk_json_set(&json, "cache_evictions", ftk_json_count(stat->cache_evictions));
    ftk_json_set(&json, "checkpoint_bytes", ftk_json_count(stat->checkpoint_bytes));
    ftk_json_set(&json, "checkpoint_seconds", ftk_json_real((double)stat->checkpoint_ns / 1e9));
    ftk_json_set(&json, "throttle_seconds", ftk_json_real((double)stat->throttle_ns / 1e9));
    ftk_json_set(&json, "io_reads", ftk_json_count(stat->io_reads));
    ftk_json_set(&json, "io_read_bytes", ftk_json_count(stat->io_read_bytes));
    ftk_json_set(&json, "io_writes", ftk_json_count(stat->io_writes));
    ftk_json_set(&json, "io_write_bytes", ftk_json_count(stat->io_write_bytes));
    ftk_json_set(&json, "io_out_of_order", ftk_json_count(stat->io_out_of_order));
    ftk_json_set(&json, "io_waits", ftk_json_count(stat->io_waits));
    ftk_json_set(&json, "io_wait_seconds", ftk_json_real((double)stat->io_wait_ns / 1e9));
    ftk_json_set(&json, "io_pending_max", ftk_json_count(stat->io_pending_max));
    for (uint32_t i = 0; i < 16; i++)
        ftk_json_append(&depths, ftk_json_count(stat->io_depth[i]));
    ftk_json_set(&json, "io_depth", depths);
    ftk_json_set(&json, "layers", ftk_json_count(stat->layers));
    ftk_json_set(&json, "merges", ftk_json_count(stat->merges));
    ftk_json_set(&json, "merged_bytes", ftk_json_count(stat->merged_bytes));
    ftk_json_set(&json, "rfl_bytes", ftk_json_count(stat->rfl_bytes));
    ftk_json_set(&json, "rfl_flush_bytes", ftk_json_count(stat->rfl_flush_bytes));
    ftk_json_set(&json, "rfl_syncs", ftk_json_count(stat->rfl_syncs));
    ftk_json_set(&json, "rfl_sync_seconds", ftk_json_real((double)stat->rfl_sync_ns / 1e9));
    ftk_json_set(&json, "commits", ftk_json_count(stat->commits));
    ftk_json_set(&json, "recovered_txns", ftk_json_count(stat->recovered_txns));
    ftk_json_set(&json, "stalls", stalls_make(stat));
    return json;
}

static json_t *
machine_make(const struct giga_machine *machine)
{
    json_t *json = json_object();

    ftk_json_set(&json, "cpu", ftk_json_text(machine->cpu));
    ftk_json_set(&json, "cores", ftk_json_count(machine->cores));
    ftk_json_set(&json, "memory_bytes", ftk_json_count(machine->memory_bytes));
    ftk_json_set(&json, "kernel", ftk_json_text(machine->kernel));
    ftk_json_set(&json, "file_system", ftk_json_text(machine->file_system));
    ftk_json_set(&json, "device", ftk_json_text(machine->device));
    ftk_json_set(&json, "compiler", ftk_json_text(machine->compiler));
    ftk_json_set(&json, "commit", ftk_json_text(machine->commit));
    return json;
}

static json_t *
column_make(const double *values, uint32_t count)
{
    json_t *column = json_array();

    for (uint32_t i = 0; i < count; i++)
        ftk_json_append(&column, ftk_json_real(values[i]));
    return column;
}

static json_t *
series_make(const struct giga_series *series)
{
    struct giga_points *points = malloc(sizeof(*points));
    json_t *json = json_object(), *checkpoints = json_array(), *stages = json_array();

    if (points != NULL) {
        giga_points_make(points, series);
        ftk_json_set(&json, "seconds", column_make(points->t, points->count));
        ftk_json_set(&json, "objects", column_make(points->objects, points->count));
        ftk_json_set(&json, "objects_per_second",
                     column_make(points->objects_per_second, points->count));
        ftk_json_set(&json, "device_bytes_per_second",
                     column_make(points->device_bytes_per_second, points->count));
        ftk_json_set(&json, "dirty_bytes", column_make(points->dirty_bytes, points->count));
        ftk_json_set(&json, "cache_used_bytes", column_make(points->used_bytes, points->count));
        ftk_json_set(&json, "log_to_replay_bytes", column_make(points->log_bytes, points->count));
        ftk_json_set(&json, "layers", column_make(points->layers, points->count));
        ftk_json_set(&json, "merged_bytes_per_second",
                     column_make(points->merged_bytes_per_second, points->count));
        ftk_json_set(&json, "pages_missed_per_second",
                     column_make(points->missed_per_second, points->count));
        ftk_json_set(&json, "pages_ahead_per_second",
                     column_make(points->ahead_per_second, points->count));
        ftk_json_set(&json, "read_wait_ns_per_second",
                     column_make(points->read_wait, points->count));
        ftk_json_set(&json, "log_wait_ns_per_second", column_make(points->log_wait, points->count));
        ftk_json_set(&json, "other_wait_ns_per_second",
                     column_make(points->other_wait, points->count));
        ftk_json_set(&json, "commit_p50_us", column_make(points->p50_us, points->count));
        ftk_json_set(&json, "commit_p99_us", column_make(points->p99_us, points->count));
        ftk_json_set(&json, "commit_max_us", column_make(points->max_us, points->count));
    }
    for (uint32_t i = 0; i < series->checkpoint_count; i++) {
        const struct giga_checkpoint_span *span = &series->checkpoints[i];

        ftk_json_append(&checkpoints,
                        json_pack("[fff]", (double)span->start_ns / 1e9,
                                  (double)span->sync_ns / 1e9, (double)span->end_ns / 1e9));
    }
    ftk_json_set(&json, "checkpoints", checkpoints);
    for (uint32_t i = 0; i < series->stage_count; i++)
        ftk_json_append(&stages, json_pack("[fs]", (double)series->stages[i].ns / 1e9,
                                           giga_stage_text(series->stages[i].stage)));
    ftk_json_set(&json, "stages", stages);
    free(points);
    return json;
}

static json_t *
phases_make(const struct giga_results *results)
{
    json_t *all = json_array();

    for (uint32_t i = 0; i < results->phase_count; i++) {
        const struct giga_phase_result *phase = &results->phases[i];
        json_t *json = json_object();

        ftk_json_set(&json, "kind", ftk_json_text(giga_kind_text(phase->kind)));
        ftk_json_set(&json, "objects", ftk_json_count(phase->done));
        ftk_json_set(&json, "seconds", ftk_json_real(phase->seconds));
        ftk_json_set(&json, "objects_per_second",
                     ftk_json_real(phase->seconds > 0 ? (double)phase->done / phase->seconds : 0));
        ftk_json_append(&all, json);
    }
    return all;
}

/* owner: json is moved, and returned. */
static json_t *
load_add(json_t *json, struct giga_run *run, const struct giga_figures *figures)
{
    const struct giga_results *results = &run->results;

    ftk_json_set(&json, "objects", ftk_json_count(results->objects));
    ftk_json_set(&json, "objects_loaded", ftk_json_count(results->objects_added));
    ftk_json_set(&json, "seconds", ftk_json_real(results->seconds));
    ftk_json_set(&json, "objects_per_second", ftk_json_real(figures->objects_per_second));
    ftk_json_set(&json, "open_seconds", ftk_json_real(results->open_seconds));
    ftk_json_set(&json, "load_seconds", ftk_json_real(results->load_seconds));
    ftk_json_set(&json, "checkpoint_seconds", ftk_json_real(results->checkpoint_seconds));
    ftk_json_set(&json, "settle_seconds", ftk_json_real(results->settle_seconds));
    ftk_json_set(&json, "close_seconds", ftk_json_real(results->close_seconds));
    ftk_json_set(&json, "cpu_seconds", ftk_json_real(results->cpu_seconds));
    if (results->ingest.batches > 1)
        ftk_json_set(&json, "bounded_by", ftk_json_text(giga_bound_names[figures->bound]));
    ftk_json_set(&json, "data_bytes", ftk_json_count(results->data_bytes));
    ftk_json_set(&json, "data_allocated_bytes", ftk_json_count(results->data_allocated_bytes));
    ftk_json_set(&json, "data_used_bytes", ftk_json_count(figures->data_used_bytes));
    ftk_json_set(&json, "bytes_per_object", ftk_json_real(figures->bytes_per_object));
    ftk_json_set(&json, "compression_ratio", ftk_json_real(figures->compression_ratio));
    ftk_json_set(&json, "log_bytes", ftk_json_count(results->log_bytes));
    ftk_json_set(&json, "device_bytes_written", ftk_json_count(results->device_bytes_written));
    ftk_json_set(&json, "engine_bytes_written",
                 ftk_json_count(results->stat.io_write_bytes + results->stat.rfl_flush_bytes));
    ftk_json_set(&json, "write_amplification",
                 ftk_json_real(giga_write_amplification(&results->stat)));
    if (results->device_rate > 0)
        ftk_json_set(&json, "device_bytes_per_second_limit", ftk_json_real(results->device_rate));
    else
        ftk_json_set(&json, "device_bytes_per_second_limit", json_null());
    ftk_json_set(&json, "checkpoints", ftk_json_count(results->stat.checkpoints));
    ftk_json_set(&json, "checkpoint_bytes_per_second",
                 ftk_json_real(figures->checkpoint_bytes_per_second));
    ftk_json_set(&json, "checkpoint_write_seconds",
                 ftk_json_real(figures->checkpoint_write_seconds));
    ftk_json_set(&json, "checkpoint_sync_seconds", ftk_json_real(figures->checkpoint_sync_seconds));
    ftk_json_set(&json, "page_reads_per_object", ftk_json_real(figures->reads_per_object));
    ftk_json_set(&json, "commit_us", commits_make(figures));
    ftk_json_set(&json, "peak_rss_bytes", ftk_json_count(figures->peak_rss_bytes));
    ftk_json_set(&json, "heap_bytes", ftk_json_count(results->heap_bytes));
    ftk_json_set(&json, "cache_bytes", ftk_json_count(results->stat.cache_limit_bytes));
    return json;
}

bool
giga_report_json_write(struct giga_run *run, FILE *out)
{
    json_t *json = json_object();
    const struct giga_results *results = &run->results;
    struct giga_figures figures;
    char checksum[24];

    giga_figures_make(&figures, run);
    ftk_json_set(&json, "program", ftk_json_text("gigatest"));
    ftk_json_set(&json, "version", ftk_json_text(kiln_version()));
    ftk_json_set(&json, "started", ftk_json_count(run->start_wall_ns / 1000000000));
    ftk_json_set(&json, "machine", machine_make(&figures.machine));
    json = load_add(json, run, &figures);
    ftk_json_set(&json, "seed",
                 ftk_json_count(run->made ? run->model.plan.seed : run->options->plan.seed));
    ftk_json_set(&json, "options", options_make(run));
    ftk_json_set(&json, "phases", phases_make(results));
    if (results->verify_ran)
        ftk_json_set(&json, "verified", json_boolean(results->verified));
    else
        ftk_json_set(&json, "verified", json_null());
    ftk_json_set(&json, "findings", ftk_json_count(results->findings));
    ftk_json_set(&json, "verify_seconds", ftk_json_real(results->verify_seconds));
    snprintf(checksum, sizeof(checksum), "%016llx", (unsigned long long)results->records_checksum);
    ftk_json_set(&json, "checksum", ftk_json_text(results->verify_ran ? checksum : NULL));
    ftk_json_set(&json, "error", ftk_json_text(run->fault.set ? run->fault.text : NULL));
    ftk_json_set(&json, "engine", engine_make(&results->stat));
    ftk_json_set(&json, "series", series_make(&run->series));
    return ftk_json_print(out, json, JSON_INDENT(2) | JSON_REAL_PRECISION(10));
}
