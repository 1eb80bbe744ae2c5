/* SPDX-License-Identifier: Apache-2.0 */
/* examples/job_queue.c -- an application: jobs by priority, with leases and versions. */
#include <inttypes.h>
#include <kiln.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: job_queue DIR push PRIORITY TEXT    the highest priority is taken first\n"
    "       job_queue DIR take NOW SECONDS      lease a job; prints ID VERSION TRIES TEXT\n"
    "       job_queue DIR done ID VERSION       refused when another worker has taken it since\n"
    "       job_queue DIR count\n";

static kiln_txn *txn;
static kiln_record *job;
static kiln_container jobs;
static kiln_field priority, text, until, tries;
static kiln_index queue;

/* False at the end of a list; ends the program at an error. */
static bool
more(kiln_status status)
{
    if (status == KILN_OK || status == KILN_NOTFOUND)
        return status == KILN_OK;
    fprintf(stderr, "job_queue: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
must(kiln_status status)
{
    (void)more(status == KILN_NOTFOUND ? KILN_INVALID : status);
}

/* A job that waits has a lease until 0, by default.  So one index has those that wait, in their
 * order, and behind them those that are leased, by the end of the lease. */
static void
define_schema(void)
{
    kiln_index_part parts[2] = {{0}, {.flags = KILN_DESCENDING}};
    kiln_index_options options = {sizeof(options), "queue", 0, parts, 2, 0};

    must(kiln_field_define(txn, "priority", KILN_INT, &priority));
    must(kiln_field_define(txn, "text", KILN_TEXT, &text));
    must(kiln_field_define(txn, "until", KILN_INT, &until));
    must(kiln_field_define(txn, "tries", KILN_INT, &tries));
    if (!more(kiln_container_find(txn, "jobs", &jobs))) {
        must(kiln_container_define(txn, "jobs", &jobs));
        must(kiln_container_keep_versions(txn, jobs, 0));
        must(kiln_record_int(job, until, 0));
        must(kiln_container_set_defaults(txn, jobs, job));
    }
    options.container = jobs;
    parts[0].field = until;
    parts[1].field = priority;
    must(kiln_index_define(txn, &options, &queue));
}

static void
push(int64_t rank, const char *what)
{
    uint64_t id = 0;

    kiln_record_clear(job);
    must(kiln_record_int(job, priority, rank));
    must(kiln_record_text(job, text, what, strlen(what)));
    must(kiln_record_add(txn, jobs, job, &id));
}

/* The first job whose lease ends from `from` to `to`; 0: there is none. */
static uint64_t
first_with_lease(int64_t from, int64_t to)
{
    kiln_item low = {.type = KILN_INT, .integer = from}, high = {.type = KILN_INT, .integer = to};
    kiln_index_range range = {
        .size = sizeof(range), .low = &low, .low_count = 1, .high = &high, .high_count = 1};
    kiln_index_cursor *cursor;
    uint64_t id = 0;

    must(kiln_index_cursor_open_range(txn, queue, &range, &cursor));
    (void)more(kiln_index_cursor_first(cursor, &id, NULL, NULL, 0));
    kiln_index_cursor_close(cursor);
    return id;
}

/* Returns the job's id; 0: none waits. */
static uint64_t
take(int64_t now, int64_t seconds)
{
    kiln_step paths[2] = {{until, 0}, {tries, 0}};
    kiln_item values[2] = {{.type = KILN_INT, .integer = now + seconds},
                           {.type = KILN_INT, .integer = 1}};
    kiln_edit edits[2] = {{KILN_EDIT_SET, 1, &paths[0], &values[0], 1, NULL, {0}},
                          {KILN_EDIT_INCREMENT, 1, &paths[1], &values[1], 1, NULL, {0}}};
    uint64_t id = first_with_lease(1, now); /* its worker has not come back */

    if (id == 0)
        id = first_with_lease(0, 0);
    if (id != 0) {
        must(kiln_record_patch(txn, jobs, id, edits, 2, NULL));
        must(kiln_record_get(txn, jobs, id, job));
    }
    return id;
}

static void
show(uint64_t id)
{
    kiln_item what, count;

    must(kiln_record_find(job, text, 0, &what));
    must(kiln_record_find(job, tries, 0, &count));
    printf("%" PRIu64 " %" PRIu64 " %" PRId64 " %.*s\n", id, kiln_record_version(job),
           count.integer, (int)what.data.size, (const char *)what.data.data);
}

/* To kiln version 0 is any version, and a lease until 0 is none; two of these have a sum. */
static bool
is_count(const char *argument)
{
    char *end;
    long long number = strtoll(argument, &end, 10);

    return *end == 0 && number > 0 && number <= INT64_MAX / 2;
}

int
main(int argc, char **argv)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    uint64_t taken = 0, count;
    kiln_db *db;

    if (argc < 3)
        return fputs(usage, stderr), 2;
    must(kiln_open(argv[1], &options, &db));
    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_record_new(&job));
    define_schema();
    if (strcmp(argv[2], "push") == 0 && argc == 5) {
        push(atoll(argv[3]), argv[4]);
    } else if (strcmp(argv[2], "take") == 0 && argc == 5 && is_count(argv[3]) &&
               is_count(argv[4])) {
        taken = take(atoll(argv[3]), atoll(argv[4]));
    } else if (strcmp(argv[2], "done") == 0 && argc == 5 && is_count(argv[3]) &&
               is_count(argv[4])) {
        must(kiln_record_delete_if(txn, jobs, strtoull(argv[3], NULL, 10),
                                   strtoull(argv[4], NULL, 10)));
    } else if (strcmp(argv[2], "count") == 0 && argc == 3) {
        must(kiln_container_count(txn, jobs, &count));
        printf("%" PRIu64 "\n", count);
    } else {
        return fputs(usage, stderr), 2;
    }
    must(kiln_txn_commit(txn));
    if (taken != 0) /* a worker is told of a lease only when that is durable */
        show(taken);
    kiln_record_free(job);
    must(kiln_close(db));
    return 0;
}
