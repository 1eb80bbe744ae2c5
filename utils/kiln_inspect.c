/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_inspect.c -- kiln check, kiln stat. */
#include <stdio.h>
#include <string.h>

#include "ftk/text.h"
#include "utils/kiln_command.h"
#include "utils/kiln_progress.h"
#include "utils/kiln_text.h"

/* ---- check ---------------------------------------------------------------------------------- */

static void
check_finding(void *context, const char *text)
{
    uint64_t *findings = context;

    (*findings)++;
    puts(text);
}

int
utils_check(const struct utils_call *call)
{
    struct utils_session session;
    uint64_t findings = 0;
    struct utils_progress shown;
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    kiln_status status;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    options.finding = check_finding;
    options.context = &findings;
    if (utils_given(call, UTILS_PROGRESS))
        options.progress = utils_progress_show;
    options.progress_context = &shown;
    shown = utils_progress_begin("pages and records");
    status = kiln_check(session.db, &options);
    utils_progress_end(&shown);
    if (findings > 0)
        result = utils_complain(call, "%s: %llu findings", call->arguments[0],
                                (unsigned long long)findings);
    else if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    else
        puts("ok");
    return utils_end(call, &session, result);
}

/* ---- stat ----------------------------------------------------------------------------------- */

/* Names are those of kiln.h. */
struct row {
    const char *name;
    uint64_t value;
};

/* Where the log is, of which a copy of the database must know. */
static void
log_place_write(const char *rfl_dir, bool json)
{
    printf(json ? "\"%s\": " : "%-28s ", "rfl_dir");
    if (json)
        ftk_json_write(stdout, rfl_dir);
    else
        utils_write_escaped(stdout, rfl_dir, strlen(rfl_dir));
    fputs(json ? ",\n " : "\n", stdout);
}

static void
rows_write(const struct row *rows, size_t count, bool json)
{
    for (size_t i = 0; i < count; i++) {
        if (json)
            printf("%s\"%s\": %llu", i == 0 ? "" : ",\n ", rows[i].name,
                   (unsigned long long)rows[i].value);
        else
            printf("%-28s %20llu\n", rows[i].name, (unsigned long long)rows[i].value);
    }
}

static void
stall_write(const kiln_stall_stat *stall, const char *cause, bool json)
{
    const struct row rows[] = {
        {"waits", stall->waits},
        {"wait_ns", stall->wait_ns},
        {"stalls", stall->stalls},
        {"stall_ns", stall->stall_ns},
        {"stall_max_ns", stall->stall_max_ns},
    };
    char name[64];

    if (json) {
        printf("\"%s\": {", cause);
        rows_write(rows, sizeof(rows) / sizeof(rows[0]), true);
        fputs("}", stdout);
        return;
    }
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]) && stall->waits > 0; i++) {
        snprintf(name, sizeof(name), "stalls.%s.%s", cause, rows[i].name);
        rows_write(&(struct row){name, rows[i].value}, 1, false);
    }
}

static void
stalls_write(const kiln_stat *stat, bool json)
{
    const char *cause;

    fputs(json ? ",\n \"stalls\": {" : "", stdout);
    for (uint32_t i = 0; (cause = kiln_stall_name(i)) != NULL; i++) {
        fputs(json && i > 0 ? ",\n " : "", stdout);
        stall_write(&stat->stalls[i], cause, json);
    }
    fputs(json ? "}" : "", stdout);
}

static kiln_status
stat_database(const struct utils_session *session, bool json)
{
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_status status = kiln_stat_get(session->db, &stat);

    if (status != KILN_OK)
        return status;
    const struct row rows[] = {
        {"page_bytes", stat.page_bytes},
        {"file_bytes", stat.file_bytes},
        {"file_pages_free", stat.file_pages_free},
        {"pages_pending", stat.pages_pending},
        {"txn_id", stat.txn_id},
        {"rfl_disk_bytes", stat.rfl_disk_bytes},
        {"rfl_since_checkpoint_bytes", stat.rfl_since_checkpoint_bytes},
        {"recovered_txns", stat.recovered_txns},
        {"recovered_ops", stat.recovered_ops},
        {"recovery_ns", stat.recovery_ns},
        {"cache_limit_bytes", stat.cache_limit_bytes},
        {"cache_used_bytes", stat.cache_used_bytes},
        {"cache_misses", stat.cache_misses},
        {"cache_ahead", stat.cache_ahead},
        {"cache_ahead_used", stat.cache_ahead_used},
        {"recovery_estimate_ns", stat.recovery_estimate_ns},
        {"cache_hits", stat.cache_hits},
        {"heap_bytes", stat.heap_bytes},
    };
    fputs(json ? "{" : "", stdout);
    if (kiln_rfl_dir(session->db) != NULL)
        log_place_write(kiln_rfl_dir(session->db), json);
    rows_write(rows, sizeof(rows) / sizeof(rows[0]), json);
    stalls_write(&stat, json);
    fputs(json ? "}\n" : "", stdout);
    return KILN_OK;
}

static kiln_status
stat_collection(const struct utils_session *session, bool json)
{
    kiln_coll_stat stat = {.size = sizeof(stat)};
    kiln_status status = kiln_coll_stat_get(session->txn, session->coll, &stat);

    if (status != KILN_OK)
        return status;
    const struct row rows[] = {
        {"keys", stat.keys},
        {"height", stat.height},
        {"leaf_pages", stat.leaf_pages},
        {"inner_pages", stat.inner_pages},
        {"large_pages", stat.large_pages},
        {"key_bytes", stat.key_bytes},
        {"value_bytes", stat.value_bytes},
        {"used_bytes", stat.used_bytes},
    };
    fputs(json ? "{" : "", stdout);
    rows_write(rows, sizeof(rows) / sizeof(rows[0]), json);
    fputs(json ? "}\n" : "", stdout);
    return KILN_OK;
}

int
utils_stat(const struct utils_call *call)
{
    bool json = utils_given(call, UTILS_JSON);
    struct utils_session session;
    kiln_status status;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    status =
        call->argument_count > 1 ? stat_collection(&session, json) : stat_database(&session, json);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, result);
}
