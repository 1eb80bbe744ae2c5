/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/commit_driver.c -- see commit_driver.h. */
#include "replication/server/commit_driver.h"

#include <inttypes.h>
#include <stdio.h>

#include "batch/batch_stage.h"
#include "batch/schema_settings.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "replication/server/server_partitions.h"

enum {
    SCAN_MS = 20,  /* at least, between scans for partitions that this node has begun to lead */
    LOOK_MS = 500, /* between looks at a partition's parts */
    LOOKS = 4,     /* that a part may outlast before its home is asked */
    DEFER_MS = 20, /* that a committed part may wait for a run of batches */
    INHERITED_MS = 100, /* until the home is asked about the parts of an earlier term */
    RENEWAL_MS = 2000,  /* that a home leaves a renewed part undecided */
    EXPIRY_MS = 1000,   /* between looks for due records */
    EXPIRY_REST = 6,    /* while more are due, writers get so many times as long as a job took */
    WARNING_MS = 60000, /* between warnings that expiry fails */
    RENEWALS_MAX = 1 << 16,
    DEFERRED_MAX = 256,
    NOTES_MAX = 64,
    JOBS_MAX = 4,
};

struct notes {
    uint32_t count;
    struct node_note at[NOTES_MAX];
    uint32_t senders[NOTES_MAX]; /* their partitions */
};

struct renewal {
    struct partition_vote vote;
    uint64_t until_ms;
};

/* A partition that this node leads. */
struct commit_task {
    struct node_job job; /* first */
    struct commit_task *next;
    struct commit_driver *driver;
    uint32_t group;
    uint64_t term;
    bool needed;            /* the current scan has used it */
    bool watches;           /* the partition may have parts or stages */
    bool inherits;          /* no look has ended in this term */
    uint64_t look_ms;       /* of the next look */
    uint64_t newest[LOOKS]; /* the highest serial at each of the last looks, the oldest first */
    size_t asked;           /* parts take turns, because some homes may never answer */
    struct notes received;
    struct ftk_buffer deferred;    /* of struct batch_pending */
    uint64_t deferred_ms;          /* when they get a job of their own */
    struct ftk_buffer renewals;    /* of struct renewal, the oldest first */
    struct batch_journal *journal; /* of this term; may be NULL */
    struct row_locks *row_locks;   /* likewise */
    uint64_t epoch;                /* of the catalog when `has_expiry` was set */
    bool has_expiry;
    uint64_t expiry_ms; /* when the next job may expire records, or when the running one began */
    uint64_t warning_ms;

    bool busy; /* a job has the fields below */
    bool looks, has_stage;
    bool expires, has_more_due;
    struct ftk_error expiry_error;
    kiln_db *db;
    struct batch place;  /* it has only the partition and the time */
    struct notes served; /* the job replaces them with its answers */
    struct ftk_buffer finishing, parts;
    ftk_status status;                /* of the look */
    char problem[FTK_ERROR_TEXT_MAX]; /* of a commit; or empty */
};

static void
due_at(struct commit_driver *driver, uint64_t ms)
{
    driver->due_ms = ms < driver->due_ms ? ms : driver->due_ms;
}

static struct commit_task *
task_find(const struct commit_driver *driver, uint32_t group)
{
    struct commit_task *task = driver->tasks;

    while (task != NULL && task->group != group)
        task = task->next;
    return task;
}

/* ---- on a thread of the host ---- */

static void
notes_serve(struct commit_task *task)
{
    uint32_t answers = 0;

    for (uint32_t i = 0; i < task->served.count; i++) {
        const struct node_note note = task->served.at[i];
        const struct batch_pending part = {.serial = note.serial, .home = task->served.senders[i]};
        const enum batch_part_step step = note.kind == NODE_NOTE_ASK      ? BATCH_PART_RESOLVE
                                          : note.kind == NODE_NOTE_COMMIT ? BATCH_PART_COMMIT
                                                                          : BATCH_PART_ABORT;
        struct ftk_buffer reply = {0};
        const char *text;

        batch_part_run(step, part, &task->place, task->db, &reply);
        ftk_buffer_u8(&reply, 0);
        text = reply.failed ? "-NOMEM" : (const char *)reply.bytes;
        if (note.kind == NODE_NOTE_ASK && text[0] == '*')
            task->served.at[answers++] = (struct node_note){
                strcmp(text, "*1\r\n:1\r\n") == 0 ? NODE_NOTE_COMMIT : NODE_NOTE_ABORT, note.from,
                note.to, note.serial};
        if (note.kind == NODE_NOTE_COMMIT && text[0] == '-')
            snprintf(task->problem, sizeof(task->problem), "%.*s", (int)strcspn(text + 1, "\r"),
                     text + 1);
        ftk_buffer_release(&reply);
    }
    task->served.count = answers;
}

static void
job_run(struct node_job *job)
{
    struct commit_task *task = (struct commit_task *)(void *)job;
    kiln_txn *txn = NULL;

    (void)batch_run_after(ftk_buffer_span(&task->finishing), &task->place, NULL, task->db);
    notes_serve(task);
    if (task->looks && (task->status = kiln_txn_begin(task->db, KILN_READ, &txn)) == FTK_OK)
        task->status = batch_pending_list(txn, &task->parts);
    kiln_txn_abort(txn);
    task->has_stage = task->looks && batch_stages_sweep(&task->place, task->db);
    if (task->expires && (task->expiry_error.status =
                              batch_expire(&task->place, task->db, &task->has_more_due)) != FTK_OK)
        ftk_error_copy(&task->expiry_error, task->expiry_error.status);
    (void)kiln_close(task->db); /* it only releases the handle */
}

/* ---- on the loop ---- */

static void
old_parts_ask(struct commit_task *task, const struct layout_database *database)
{
    const struct batch_pending *parts = (const void *)task->parts.bytes;
    size_t count = task->status == FTK_OK ? task->parts.size / sizeof(*parts) : 0;
    size_t old = 0;

    while (old < count && parts[old].serial <= task->newest[0])
        old++;
    for (size_t n = 0; n < old && n < NOTES_MAX; n++) {
        size_t i = task->asked++ % old;

        if (database == NULL || parts[i].home >= database->partition_count)
            continue; /* the catalog of this node may lag */
        node_note_send(task->driver->options->node,
                       (struct node_note){NODE_NOTE_ASK, layout_group(database, parts[i].home),
                                          task->group, parts[i].serial});
        task->driver->acted = true;
    }
    memmove(task->newest, task->newest + 1, (LOOKS - 1) * sizeof(task->newest[0]));
    if (count > 0)
        task->newest[LOOKS - 1] = parts[count - 1].serial;
    if (count > 0 && task->inherits) {
        for (size_t n = 0; n < LOOKS; n++)
            task->newest[n] = parts[count - 1].serial;
        task->look_ms = task->driver->now_ms + INHERITED_MS;
    }
    task->inherits = false;
    task->watches |= count > 0 || task->status != FTK_OK;
    ftk_buffer_release(&task->parts);
}

static void
expiry_done(struct commit_task *task, const struct layout_database *database)
{
    const struct server_options *options = task->driver->options;
    const uint64_t now_ms = options->host.now_ms(options->host.context);
    const uint64_t rest_ms = EXPIRY_REST * (now_ms - task->expiry_ms);
    const ftk_status status = task->expiry_error.status;

    task->expiry_ms = now_ms + (task->has_more_due && rest_ms < EXPIRY_MS ? rest_ms : EXPIRY_MS);
    if (status == FTK_OK || status == FTK_NOT_LEADER || database == NULL ||
        now_ms < task->warning_ms)
        return;
    task->warning_ms = now_ms + WARNING_MS;
    ftk_log(options->log, FTK_LOG_WARNING,
            "partition %s.%" PRIu32 " cannot delete its due records, and retries: %s",
            database->name, task->place.partition, task->expiry_error.text);
}

static void
job_done(struct node_job *job)
{
    struct commit_task *task = (struct commit_task *)(void *)job;
    struct commit_driver *driver = task->driver;
    struct node *node = driver->options->node;
    const struct layout_database *database = layout_find_group(node_layout(node), task->group);

    FTK_ASSERT(task->busy && driver->jobs > 0);
    task->busy = false;
    ftk_buffer_release(&task->finishing);
    batch_journal_release(task->place.journal);
    task->place.journal = NULL;
    driver->jobs--;
    driver->scan_ms = 0;
    for (uint32_t i = 0; i < task->served.count; i++)
        node_note_send(node, task->served.at[i]);
    driver->acted |= task->served.count > 0;
    if (task->looks)
        old_parts_ask(task, database);
    task->watches |= task->has_stage;
    if (task->expires)
        expiry_done(task, database);
    if (task->problem[0] != 0 && database != NULL)
        ftk_log(driver->options->log, FTK_LOG_WARNING,
                "partition %s.%" PRIu32 " cannot finish a committed transaction, and retries: %s",
                database->name, task->place.partition, task->problem);
}

/* A note that cannot be served is lost, as any may be. */
static void
job_start(struct commit_task *task, bool looks)
{
    const struct server_host *host = &task->driver->options->host;
    ftk_status rc;

    FTK_ASSERT(!task->busy && task->driver->jobs < JOBS_MAX);
    task->job = (struct node_job){.run = job_run, .done = job_done};
    task->served = task->received;
    task->received.count = 0;
    task->finishing = commit_driver_take(task->driver, task->group);
    task->problem[0] = 0;
    task->looks = looks;
    task->db = NULL;
    if (looks)
        task->look_ms = task->driver->now_ms + LOOK_MS;
    if (task->expires)
        task->expiry_ms = task->driver->now_ms;
    task->place.wall_us = host->wall_us(host->context);
    task->place.journal = batch_journal_hold(task->journal);
    FTK_TRY(host->database(host->context, task->group, &task->db));
    FTK_TRY(host->submit(host->context, &task->job));
    task->watches &= !looks;
    task->busy = true;
    task->driver->jobs++;
out:
    if (rc == FTK_OK)
        return;
    task->expiry_ms += task->expires ? EXPIRY_MS : 0;
    (void)kiln_close(task->db);
    ftk_buffer_release(&task->finishing);
    batch_journal_release(task->place.journal);
    task->place.journal = NULL;
}

static void
row_locks_end(struct commit_task *task)
{
    row_locks_close(task->row_locks);
    row_locks_release(task->row_locks);
    task->row_locks = NULL;
}

/* The tasks are in the order of the scan, so this one is usually at *place_inout. */
static void
partition_advance(struct commit_driver *driver, const struct layout_database *database,
                  uint32_t partition, struct commit_task ***place_inout)
{
    const uint32_t group = layout_group(database, partition);
    const uint64_t epoch = catalog_epoch(node_catalog(driver->options->node));
    struct commit_task **place = *place_inout;
    struct commit_task *task =
        *place != NULL && (*place)->group == group ? *place : task_find(driver, group);
    struct node_group_status status;
    bool looks;

    node_group_status(driver->options->node, group, &status);
    if (!status.writable)
        return;
    if (task == NULL && FTK_NEW(&task) == FTK_OK) {
        *task = (struct commit_task){.next = *place, .driver = driver, .group = group};
        *place = task;
    }
    if (task == NULL) {
        due_at(driver, driver->now_ms + LOOK_MS);
        return;
    }
    *place_inout = &task->next;
    task->needed = true;
    task->watches |= task->term != status.term;
    task->inherits |= task->term != status.term;
    if (task->term != status.term) {
        batch_journal_release(task->journal);
        task->journal = batch_journal_new((uint64_t)task->group << 32 ^ status.term);
    }
    if (task->term != status.term || task->row_locks == NULL) {
        const uint64_t facts[] = {task->group, status.term, status.last};

        row_locks_end(task);
        task->row_locks = row_locks_new(ftk_checksum(facts, sizeof(facts), 0), true);
    }
    task->term = status.term;
    if (task->busy || driver->jobs == JOBS_MAX)
        return;
    server__batch_place(&task->place, database, partition);
    looks = task->watches && driver->now_ms >= task->look_ms;
    if (task->epoch != epoch)
        task->has_expiry = partition_settings_expire(ftk_buffer_span(&database->schema));
    task->epoch = epoch;
    task->expires = task->has_expiry && driver->now_ms >= task->expiry_ms;
    if (looks || task->expires || task->received.count > 0 ||
        (task->deferred.size > 0 && driver->now_ms >= task->deferred_ms))
        job_start(task, looks);
    /* The look cannot see a part whose commit is still in doubt. */
    task->watches |= looks && status.applied.index < status.last;
    if (task->deferred.size > 0)
        due_at(driver, task->deferred_ms);
    if (task->watches && !task->busy)
        due_at(driver, task->look_ms);
    if (task->has_expiry && !task->busy)
        due_at(driver, task->expiry_ms);
}

static void
tasks_sweep(struct commit_driver *driver, bool all)
{
    for (struct commit_task **place = &driver->tasks, *task; (task = *place) != NULL;) {
        if (!all && (task->needed || task->busy)) {
            task->needed = false;
            place = &task->next;
        } else {
            *place = task->next;
            ftk_buffer_release(&task->parts);
            ftk_buffer_release(&task->deferred);
            ftk_buffer_release(&task->finishing);
            ftk_buffer_release(&task->renewals);
            batch_journal_release(task->place.journal);
            batch_journal_release(task->journal);
            row_locks_end(task);
            ftk_free(task);
        }
    }
}

static void
renewals_expire(struct commit_task *task, uint64_t now_ms)
{
    struct renewal *renewals = (void *)task->renewals.bytes;
    size_t count = task->renewals.size / sizeof(*renewals), expired = 0;

    while (expired < count && renewals[expired].until_ms <= now_ms)
        expired++;
    if (expired == count) {
        ftk_buffer_release(&task->renewals);
        return;
    }
    task->renewals.size -= expired * sizeof(*renewals);
    memmove(renewals, renewals + expired, task->renewals.size);
}

static bool
is_renewed(struct commit_task *task, uint32_t partition, uint64_t serial, uint64_t now_ms)
{
    const struct renewal *renewals;

    renewals_expire(task, now_ms);
    renewals = (const void *)task->renewals.bytes;
    for (size_t i = 0; i < task->renewals.size / sizeof(*renewals); i++)
        if (renewals[i].vote.partition == partition && renewals[i].vote.serial == serial)
            return true;
    return false;
}

static void
notes_take(struct commit_driver *driver, uint64_t now_ms)
{
    struct node_note note;

    while (node_note_take(driver->options->node, &note)) {
        struct commit_task *task = task_find(driver, note.to);
        const struct layout_database *database =
            layout_find_group(node_layout(driver->options->node), note.to);
        uint32_t sender = database != NULL ? layout_entry_of(database, note.from) : PARTITION_NONE;
        bool is_new = task != NULL && task->received.count < NOTES_MAX && database != NULL &&
                      sender < database->partition_count;

        if (is_new && note.kind == NODE_NOTE_ASK)
            is_new = !is_renewed(task, sender, note.serial, now_ms);
        for (uint32_t i = 0; is_new && i < task->received.count; i++)
            is_new = task->received.at[i].kind != note.kind ||
                     task->received.at[i].from != note.from ||
                     task->received.at[i].serial != note.serial;
        if (is_new) {
            task->received.senders[task->received.count] = sender;
            task->received.at[task->received.count++] = note;
            driver->scan_ms = 0;
        }
    }
}

uint64_t
commit_driver_turn(struct commit_driver *driver, uint32_t self, uint64_t now_ms)
{
    struct node *node = driver->options->node;
    const struct layout *layout = node_layout(node);
    struct commit_task **place = &driver->tasks;

    notes_take(driver, now_ms);
    if (driver->options->host.database == NULL || self == 0 ||
        (layout->database_count == 0 && driver->tasks == NULL))
        return UINT64_MAX;
    driver->now_ms = now_ms;
    if (now_ms < driver->scan_ms && now_ms < driver->due_ms)
        return driver->due_ms;
    driver->scan_ms = now_ms + SCAN_MS;
    driver->due_ms = UINT64_MAX;
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        for (uint32_t n = 0; n < database->partition_count; n++)
            if (layout_hosts(database, &database->partitions[n], self, NULL) &&
                node_has_group(node, layout_group(database, n)) &&
                node_leader(node, layout_group(database, n)) == self)
                partition_advance(driver, database, n, &place);
    }
    tasks_sweep(driver, false);
    return driver->due_ms;
}

void
commit_driver_watch(struct commit_driver *driver, uint32_t group)
{
    struct commit_task *task = task_find(driver, group);

    if (task == NULL || !task->watches)
        driver->scan_ms = 0;
    if (task != NULL)
        task->watches = true;
}

/* A renewal that is lost only lets the home abort the transaction, which its client repeats. */
void
commit_driver_renew(struct commit_driver *driver, uint32_t group, struct ftk_span votes,
                    uint64_t now_ms)
{
    struct commit_task *task = task_find(driver, group);
    struct ftk_reader reader = {.left = votes};

    if (task == NULL)
        return;
    renewals_expire(task, now_ms);
    while (reader.left.size > 0 && task->renewals.size < RENEWALS_MAX * sizeof(struct renewal)) {
        const struct renewal renewal = {partition_vote_read(&reader), now_ms + RENEWAL_MS};

        if (reader.failed)
            break;
        ftk_buffer_add(&task->renewals, &renewal, sizeof(renewal));
    }
}

struct batch_journal *
commit_driver_journal(const struct commit_driver *driver, uint32_t group)
{
    const struct commit_task *task = task_find(driver, group);

    return task != NULL ? batch_journal_hold(task->journal) : NULL;
}

static struct row_locks *
row_locks_of(const struct commit_task *task)
{
    struct node *node = task->driver->options->node;
    struct node_group_status status;

    if (!node_has_group(node, task->group))
        return NULL;
    node_group_status(node, task->group, &status);
    return status.term == task->term ? task->row_locks : NULL;
}

struct row_locks *
commit_driver_row_locks(const struct commit_driver *driver, uint32_t group)
{
    const struct commit_task *task = task_find(driver, group);

    return task != NULL ? row_locks_of(task) : NULL;
}

void
commit_driver_row_locks_each(const struct commit_driver *driver,
                             void (*visit)(void *context, uint32_t group, struct row_locks *locks),
                             void *context)
{
    for (const struct commit_task *task = driver->tasks; task != NULL; task = task->next)
        if (row_locks_of(task) != NULL)
            visit(context, task->group, task->row_locks);
}

bool
commit_driver_defer(struct commit_driver *driver, uint32_t group, struct batch_pending part,
                    uint64_t now_ms)
{
    struct commit_task *task = task_find(driver, group);

    if (task == NULL || task->place.partition_count <= 1 ||
        task->deferred.size >= DEFERRED_MAX * sizeof(part))
        return false;
    if (task->deferred.size == 0)
        task->deferred_ms = now_ms + DEFER_MS;
    ftk_buffer_add(&task->deferred, &part, sizeof(part));
    due_at(driver, task->deferred_ms);
    return !task->deferred.failed;
}

struct ftk_buffer
commit_driver_take(struct commit_driver *driver, uint32_t group)
{
    struct commit_task *task = task_find(driver, group);
    struct ftk_buffer parts = {0};

    if (task != NULL) {
        parts = task->deferred;
        task->deferred = (struct ftk_buffer){0};
    }
    return parts;
}

void
commit_driver_hurry(struct commit_driver *driver, uint32_t group)
{
    struct commit_task *task = task_find(driver, group);

    if (task != NULL && task->deferred.size > 0)
        task->deferred_ms = driver->due_ms = 0;
}

void
commit_driver_close(struct commit_driver *driver)
{
    tasks_sweep(driver, true);
}
