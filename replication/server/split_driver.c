/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/split_driver.c -- see split_driver.h. */
#include "replication/server/split_driver.h"

#include "batch/split.h"
#include "ftk/mem.h"

enum {
    SCAN_MS = 20,   /* at least, between scans for groups that this node has begun to lead */
    LOOK_MS = 20,   /* between the steps of a successor that has nothing to do */
    SEALED_MS = 2,  /* likewise, while clients wait */
    REPORT_MS = 50, /* between reports of the same stage */
    RETRY_MS = 100, /* after an error */
    /* A busy source gets so many times as long as a step has taken.  Each successor rests by
     * itself, so one of them copies for 2 / (1 + REST_FACTOR) of the time. */
    REST_FACTOR = 8,
    REST_MS_MAX = 500,
};

/* A successor that this node leads, or a partition that is or was a source. */
struct split_task {
    struct node_job job; /* first */
    struct split_task *next;
    struct split_driver *driver;
    uint32_t group;
    bool needed;      /* the current scan has used it */
    uint64_t term;    /* of the last job */
    uint64_t step_ms; /* when the next job may begin, or when the running one began */
    uint64_t report_ms;
    enum node_split_stage stage;
    bool has_obeyed; /* `order`, in this term */

    bool busy; /* a job has the fields below */
    struct split_order order;
    struct split_fill fill; /* a source uses only `to` */
    struct ftk_error error;
};

static void
due_at(struct split_driver *driver, uint64_t ms)
{
    driver->due_ms = ms < driver->due_ms ? ms : driver->due_ms;
}

/* ---- jobs ---- */

static void
job_run(struct node_job *job)
{
    struct split_task *task = (struct split_task *)(void *)job;
    ftk_status rc = task->fill.from != NULL ? split_fill_step(&task->fill)
                                            : split_source_obey(task->fill.to, task->order);

    task->error.status = rc;
    if (rc != FTK_OK)
        ftk_error_copy(&task->error, rc);
    (void)kiln_close(task->fill.from); /* they only release the handles */
    (void)kiln_close(task->fill.to);
}

/* The error says nothing about the split. */
static bool
is_transient(ftk_status status)
{
    return status == FTK_NOT_LEADER || status == FTK_IN_DOUBT || status == FTK_TIMEOUT ||
           status == FTK_WOULDBLOCK || status == FTK_INUSE || status == FTK_NOMEM ||
           status == FTK_CANCELED;
}

/* Returns the pause before the next step. */
static uint64_t
fill_done(struct split_task *task, uint64_t took_ms)
{
    const enum split_progress progress = task->fill.progress;
    const enum node_split_stage stage = task->stage;

    if (task->error.status != FTK_OK && !is_transient(task->error.status))
        task->stage = NODE_SPLIT_FAILED;
    else if (task->error.status == FTK_OK && progress >= SPLIT_FOLLOWS)
        task->stage = progress == SPLIT_FOLLOWS ? NODE_SPLIT_FOLLOWS : NODE_SPLIT_COMPLETE;
    if (task->stage != stage)
        task->report_ms = 0;
    if (task->error.status != FTK_OK)
        return RETRY_MS;
    if (progress == SPLIT_WAITS || progress == SPLIT_FOLLOWS)
        return task->order.seals ? SEALED_MS : LOOK_MS;
    if (progress == SPLIT_CATCHES_UP || !task->fill.source_changed || task->order.seals)
        return 0;
    return REST_FACTOR * took_ms < REST_MS_MAX ? REST_FACTOR * took_ms : REST_MS_MAX;
}

static void
job_done(struct node_job *job)
{
    struct split_task *task = (struct split_task *)(void *)job;
    const struct server_host *host = &task->driver->options->host;
    uint64_t now_ms = host->now_ms(host->context);

    FTK_ASSERT(task->busy);
    task->busy = false;
    task->driver->scan_ms = 0;
    if (task->fill.from != NULL) {
        task->step_ms = now_ms + fill_done(task, now_ms - task->step_ms);
        return;
    }
    task->has_obeyed = task->error.status == FTK_OK;
    task->step_ms = now_ms + (task->has_obeyed                  ? 0
                              : task->error.status == FTK_INUSE ? SEALED_MS
                                                                : RETRY_MS);
}

/* `source` is the group that a successor reads, or 0 in the source's own task. */
static void
job_start(struct split_task *task, uint32_t source)
{
    const struct server_host *host = &task->driver->options->host;
    ftk_status rc;

    FTK_ASSERT(!task->busy);
    if (task->driver->now_ms < task->step_ms) {
        due_at(task->driver, task->step_ms);
        return;
    }
    task->job = (struct node_job){.run = job_run, .done = job_done};
    task->step_ms = task->driver->now_ms;
    task->fill.from = task->fill.to = NULL;
    if (source != 0)
        FTK_TRY(host->database(host->context, source, &task->fill.from));
    FTK_TRY(host->database(host->context, task->group, &task->fill.to));
    FTK_TRY(host->submit(host->context, &task->job));
    task->busy = true;
out:
    if (rc == FTK_OK)
        return;
    (void)kiln_close(task->fill.from);
    (void)kiln_close(task->fill.to);
    task->step_ms += RETRY_MS;
    due_at(task->driver, task->step_ms);
}

/* ---- the two roles ---- */

static void
source_advance(struct split_task *task, struct split_order order)
{
    if (order.id != task->order.id || order.seals != task->order.seals)
        task->has_obeyed = false;
    task->order = order;
    if (!task->has_obeyed)
        job_start(task, 0);
}

static void
successor_advance(struct split_task *task, const struct layout_database *database, uint32_t n,
                  struct split_order order)
{
    struct split_driver *driver = task->driver;

    if (task->stage != NODE_SPLIT_COPIES && driver->now_ms >= task->report_ms) {
        node_split_report(driver->options->node, task->group, task->stage,
                          task->stage == NODE_SPLIT_FAILED ? task->error.text : "");
        task->report_ms = driver->now_ms + REPORT_MS;
        driver->acted = true;
    }
    if (task->stage >= NODE_SPLIT_COMPLETE) {
        due_at(driver, task->report_ms);
        return;
    }
    if (order.seals && !task->order.seals)
        task->step_ms = 0;
    task->order = order;
    task->fill = (struct split_fill){.id = order.id,
                                     .share = layout_share(database, n),
                                     .keeps_number = n == database->partition_count};
    job_start(task, layout_group(database, database->split.source));
}

/* ---- the turn ---- */

/* NULL: this node cannot write to the group now. */
static struct split_task *
task_get(struct split_driver *driver, uint32_t group)
{
    struct split_task *task = driver->tasks;
    struct node_group_status status;

    node_group_status(driver->options->node, group, &status);
    while (task != NULL && task->group != group)
        task = task->next;
    if (status.writable && task == NULL && FTK_NEW(&task) == FTK_OK) {
        *task = (struct split_task){.next = driver->tasks, .driver = driver, .group = group};
        driver->tasks = task;
    }
    if (!status.writable || task == NULL) {
        due_at(driver, driver->now_ms + RETRY_MS);
        return NULL;
    }
    task->needed = true;
    if (task->busy)
        return NULL;
    task->has_obeyed &= task->term == status.term;
    task->term = status.term;
    return task;
}

static void
database_scan(struct split_driver *driver, const struct layout_database *database, uint32_t self)
{
    const struct layout_split *split = &database->split;
    struct node *node = driver->options->node;

    for (uint32_t n = 0; n < layout_entry_count(database); n++) {
        const bool is_successor = n >= database->partition_count;
        const uint32_t group = layout_group(database, n);
        struct split_order order = {.epoch = driver->epoch};
        struct split_task *task;

        if ((!is_successor && !database->partitions[n].was_source) ||
            !node_has_group(node, group) || node_leader(node, group) != self ||
            (task = task_get(driver, group)) == NULL)
            continue;
        if (is_successor || layout_is_source(database, n)) {
            order.id = split->successors[0].group;
            order.seals = split->seals;
        }
        if (is_successor)
            successor_advance(task, database, n, order);
        else
            source_advance(task, order);
    }
}

static void
tasks_sweep(struct split_driver *driver, bool all)
{
    for (struct split_task **place = &driver->tasks, *task; (task = *place) != NULL;) {
        if (!all && (task->needed || task->busy)) {
            task->needed = false;
            place = &task->next;
        } else {
            *place = task->next;
            ftk_free(task);
        }
    }
}

uint64_t
split_driver_turn(struct split_driver *driver, uint32_t self, uint64_t now_ms)
{
    struct node *node = driver->options->node;
    const struct layout *layout = node_layout(node);
    bool is_used = driver->tasks != NULL;
    uint64_t epoch;

    for (uint32_t i = 0; i < layout->database_count; i++)
        is_used |= layout->databases[i].split.is_used;
    if (!is_used || driver->options->host.database == NULL || self == 0)
        return UINT64_MAX;
    epoch = catalog_epoch(node_catalog(node));
    driver->now_ms = now_ms;
    if (epoch == driver->epoch && now_ms < driver->scan_ms && now_ms < driver->due_ms)
        return driver->due_ms;
    driver->epoch = epoch;
    driver->scan_ms = now_ms + SCAN_MS;
    driver->due_ms = UINT64_MAX;
    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (layout->databases[i].split.is_used)
            database_scan(driver, &layout->databases[i], self);
        if (layout->databases[i].split.runs)
            due_at(driver, now_ms + SCAN_MS);
    }
    tasks_sweep(driver, false);
    return driver->due_ms;
}

void
split_driver_close(struct split_driver *driver)
{
    tasks_sweep(driver, true);
}
