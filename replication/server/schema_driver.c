/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/schema_driver.c -- see schema_driver.h. */
#include "replication/server/schema_driver.h"

#include <stdio.h>

#include "batch/schema_change.h"
#include "ftk/mem.h"

enum {
    SCAN_MS = 20,    /* at least, between scans for partitions that this node has begun to lead */
    ASK_MS = 50,     /* between proposals */
    RETRY_MS = 1000, /* after an error */
    JOBS_MAX = 4,    /* of each kind, so that index builds leave threads for other work */
};

/* A partition that this node leads, or on the cluster's leader a database that it watches. */
struct schema_task {
    struct node_job job; /* first */
    struct schema_task *next;
    struct schema_driver *driver;
    uint32_t id; /* of the group, or of the database */
    bool watches;
    bool needed;             /* the current scan has used it */
    uint64_t term, revision; /* of the last job, or of the state that is watched */
    uint64_t ask_ms;         /* of the next proposal or attempt */
    uint64_t alive_ms;       /* watching: when all that it waits for last had a leader or client */

    bool busy; /* a job has the fields below */
    bool prepares;
    kiln_db *db;
    struct ftk_buffer state;
    struct ftk_error error;
};

static void
due_at(struct schema_driver *driver, uint64_t ms)
{
    driver->due_ms = ms < driver->due_ms ? ms : driver->due_ms;
}

/* NULL: out of memory. */
static struct schema_task *
task_get(struct schema_driver *driver, uint32_t id, bool watches)
{
    struct schema_task *task = driver->tasks;

    while (task != NULL && (task->id != id || task->watches != watches))
        task = task->next;
    if (task == NULL && FTK_NEW(&task) == FTK_OK) {
        *task = (struct schema_task){.next = driver->tasks,
                                     .driver = driver,
                                     .id = id,
                                     .watches = watches,
                                     .alive_ms = driver->now_ms};
        driver->tasks = task;
    }
    if (task != NULL)
        task->needed = true;
    else
        due_at(driver, driver->now_ms + RETRY_MS);
    return task;
}

static void
tasks_sweep(struct schema_driver *driver, bool all)
{
    for (struct schema_task **place = &driver->tasks, *task; (task = *place) != NULL;) {
        if (!all && (task->needed || task->busy)) {
            task->needed = false;
            place = &task->next;
        } else {
            *place = task->next;
            ftk_buffer_release(&task->state);
            ftk_free(task);
        }
    }
}

/* Returns true at most once in `pause_ms`, and has the driver run again then. */
static bool
task_may_act(struct schema_task *task, uint64_t pause_ms)
{
    bool may = task->driver->now_ms >= task->ask_ms;

    if (may)
        task->ask_ms = task->driver->now_ms + pause_ms;
    task->driver->acted |= may;
    due_at(task->driver, task->ask_ms);
    return may;
}

/* A proposal that fails or is lost is repeated, as long as the catalog has the same state. */
static void
change_end(struct schema_task *task, const struct layout_database *database,
           const struct partition_schema_state *state, ftk_status status, const char *message)
{
    struct ftk_buffer next = {0};

    /* Only the cluster's leader commits a change.  A partition's leader can only undo it. */
    FTK_ASSERT(task->watches || status != FTK_OK);
    FTK_ASSERT(task->revision == state->revision);
    if (task_may_act(task, ASK_MS) && schema_change_end(state, status, message, &next) == FTK_OK)
        (void)node_schema_swap(task->driver->node, database->id, database->schema_version,
                               ftk_buffer_span(&next));
    ftk_buffer_release(&next);
}

/* ---- a partition's leader ---- */

/* The error says nothing about the change. */
static bool
is_transient(ftk_status status)
{
    return status == FTK_NOT_LEADER || status == FTK_IN_DOUBT || status == FTK_TIMEOUT ||
           status == FTK_WOULDBLOCK || status == FTK_INUSE;
}

static void
job_run(struct node_job *job)
{
    struct schema_task *task = (struct schema_task *)(void *)job;
    ftk_status rc = schema_apply(task->db, ftk_buffer_span(&task->state));

    if (rc != FTK_OK)
        ftk_error_copy(&task->error, rc);
    (void)kiln_close(task->db); /* it only releases the handle */
}

static void
job_done(struct node_job *job)
{
    struct schema_task *task = (struct schema_task *)(void *)job;
    struct schema_driver *driver = task->driver;

    FTK_ASSERT(task->busy && driver->jobs[task->prepares] > 0);
    task->busy = false;
    ftk_buffer_release(&task->state);
    driver->jobs[task->prepares]--;
    driver->scan_ms = 0;
    if (task->error.status == FTK_OK) {
        (void)node_schema_report(driver->node, task->id, task->revision);
    } else if (task->error.status == FTK_INUSE) { /* prepared transactions end soon */
        task->ask_ms = driver->now_ms + ASK_MS;
    } else if (task->prepares && !is_transient(task->error.status)) {
        task->ask_ms = 0;
    } else if (!is_transient(task->error.status)) {
        const struct layout_database *database =
            layout_find_group(node_layout(driver->node), task->id);

        if (database != NULL) /* it may have been dropped meanwhile */
            ftk_log(driver->log, FTK_LOG_WARNING,
                    "partition %s.%u cannot apply its schema, and retries: %s", database->name,
                    layout_entry_of(database, task->id), task->error.text);
    }
}

static void
job_start(struct schema_task *task, const struct layout_database *database, bool prepares)
{
    struct schema_driver *driver = task->driver;
    ftk_status rc;

    FTK_ASSERT(!task->busy && !task->watches && task->state.size == 0);
    FTK_ASSERT(driver->jobs[prepares] < JOBS_MAX);
    task->job = (struct node_job){.run = job_run, .done = job_done};
    task->prepares = prepares;
    task->error.status = FTK_OK;
    task->db = NULL;
    ftk_buffer_add(&task->state, database->schema.bytes, database->schema.size);
    FTK_TRY(ftk_buffer_status(&task->state));
    FTK_TRY(driver->database(driver->context, task->id, &task->db));
    FTK_TRY(driver->submit(driver->context, &task->job));
    task->busy = true;
    driver->jobs[prepares]++;
out:
    if (rc != FTK_OK) {
        (void)kiln_close(task->db);
        ftk_buffer_release(&task->state);
        task->error.status = FTK_WOULDBLOCK;
    }
}

static void
partition_advance(struct schema_driver *driver, const struct layout_database *database,
                  const struct partition_schema_state *state, uint32_t partition)
{
    bool prepares = state->pending.size > 0;
    char message[PARTITION_SCHEMA_NAME_MAX + 1];
    struct node_group_status status;
    struct schema_task *task;

    node_group_status(driver->node, layout_group(database, partition), &status);
    if (!status.writable ||
        (task = task_get(driver, layout_group(database, partition), false)) == NULL || task->busy)
        return;
    if (task->term != status.term || task->revision != state->revision) {
        task->term = status.term;
        task->revision = state->revision;
        task->error.status = FTK_WOULDBLOCK;
        task->ask_ms = 0;
    }
    if (task->error.status == FTK_OK)
        return;
    if (prepares && !is_transient(task->error.status)) {
        snprintf(message, sizeof(message), "partition %u: %.230s", partition, task->error.text);
        change_end(task, database, state, task->error.status, message);
    } else if (driver->jobs[prepares] < JOBS_MAX && task_may_act(task, RETRY_MS)) {
        job_start(task, database, prepares);
    }
}

/* ---- the cluster's leader ---- */

struct schema_laggards
schema_laggards(struct node *node, const struct layout_database *database, uint64_t revision)
{
    struct schema_laggards laggards = {PARTITION_NONE, PARTITION_NONE};
    const struct overview *overview = node_overview(node);

    for (uint32_t n = database->partition_count; revision > 0 && n-- > 0;) {
        const struct overview_partition *report =
            overview_find(overview, layout_group(database, n));

        if (report == NULL || report->schema_version < revision)
            *(report != NULL && report->leader != 0 ? &laggards.led : &laggards.leaderless) = n;
    }
    return laggards;
}

static void
change_watch(struct schema_task *task, const struct layout_database *database,
             const struct partition_schema_state *state)
{
    struct schema_driver *driver = task->driver;
    struct schema_laggards laggards = schema_laggards(driver->node, database, state->revision);
    char message[PARTITION_SCHEMA_NAME_MAX + 1];

    FTK_ASSERT(task->watches && state->pending.size > 0);
    if (laggards.leaderless == PARTITION_NONE || task->revision != state->revision)
        task->alive_ms = driver->now_ms;
    task->revision = state->revision;
    if (laggards.led == PARTITION_NONE && laggards.leaderless == PARTITION_NONE) {
        change_end(task, database, state, FTK_OK, "");
    } else if (driver->now_ms - task->alive_ms >= SCHEMA_LEADERLESS_MS) {
        snprintf(message, sizeof(message),
                 "partition %u has no leader, and this change needs every partition",
                 laggards.leaderless);
        change_end(task, database, state, FTK_TIMEOUT, message);
    }
}

static void
database_watch(struct schema_driver *driver, const struct layout_database *database,
               const struct partition_schema_state *state)
{
    struct schema_task *task = task_get(driver, database->id, true);

    due_at(driver, driver->now_ms + RETRY_MS);
    if (task == NULL)
        return;
    if (!state->restoring)
        change_watch(task, database, state);
    else if (driver->now_ms - task->alive_ms >= SCHEMA_RESTORE_LEASE_MS &&
             node_catalog_is_current(driver->node) && task_may_act(task, ASK_MS))
        (void)node_database_drop(driver->node, database->id);
}

void
schema_driver_renew(struct schema_driver *driver, uint32_t database)
{
    for (struct schema_task *task = driver->tasks; task != NULL; task = task->next)
        if (task->watches && task->id == database)
            task->alive_ms = driver->now_ms;
}

/* ---- the turn ---- */

static void
scan(struct schema_driver *driver, uint32_t self)
{
    const struct layout *layout = node_layout(driver->node);

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];
        struct partition_schema_state state;

        if (partition_schema_state_decode(ftk_buffer_span(&database->schema), &state) != FTK_OK)
            continue;
        for (uint32_t n = 0; state.revision > 0 && n < database->partition_count; n++)
            if (layout_hosts(database, &database->partitions[n], self, NULL) &&
                node_has_group(driver->node, layout_group(database, n)) &&
                node_leader(driver->node, layout_group(database, n)) == self)
                partition_advance(driver, database, &state, n);
        if ((state.pending.size > 0 || state.restoring) && node_leader(driver->node, 1) == self) {
            database_watch(driver, database, &state);
            driver->scan_ms = driver->now_ms + 1; /* reports may arrive in any turn */
            due_at(driver, driver->now_ms + SCAN_MS);
        }
    }
    tasks_sweep(driver, false);
}

uint64_t
schema_driver_turn(struct schema_driver *driver, uint32_t self, uint64_t now_ms)
{
    const struct layout *layout = node_layout(driver->node);
    uint64_t fingerprint = 0;

    if (driver->database == NULL || self == 0 ||
        (layout->database_count == 0 && driver->tasks == NULL))
        return UINT64_MAX;
    for (uint32_t i = 0; i < layout->database_count; i++)
        fingerprint += layout->databases[i].id + layout->databases[i].schema_version;
    driver->now_ms = now_ms;
    if (fingerprint == driver->fingerprint && now_ms < driver->scan_ms && now_ms < driver->due_ms)
        return driver->due_ms;
    driver->fingerprint = fingerprint;
    driver->scan_ms = now_ms + SCAN_MS;
    driver->due_ms = UINT64_MAX;
    scan(driver, self);
    return driver->due_ms;
}

void
schema_driver_close(struct schema_driver *driver)
{
    tasks_sweep(driver, true);
}
