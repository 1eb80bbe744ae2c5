/* SPDX-License-Identifier: Apache-2.0 */
/* engine/ingest/commit_queue.c -- see engine/ingest/commit_queue.h. */
#include "engine/ingest/commit_queue.h"

#include "ftk/clock.h"

enum {
    PENDING_BYTES_MAX = 64 << 20,
    /* From the start of one sync to that of the next.  A short sync costs as much CPU time as a
     * long one, and makes the log write its blocks twice (rfl/README.md, on pre-writing). */
    SYNC_INTERVAL_NS = 4000000,
};

void
commit_queue_init(struct commit_queue *queue, kiln_db *db, const kiln_ingest_options *options)
{
    queue->db = db;
    queue->options = options;
    ftk_mutex_init(&queue->mutex);
    ftk_cond_init(&queue->changed);
}

/* The mutex is held before and after. */
static ftk_status
pending_sync(struct commit_queue *queue)
{
    const struct txn_receipt receipt = queue->receipt;
    const uint64_t logged = queue->logged;

    FTK_ASSERT(queue->durable <= logged);
    if (queue->durable == logged)
        return FTK_OK;
    ftk_mutex_unlock(&queue->mutex);
    const ftk_status rc = txn_receipt_publish(queue->db, &receipt);

    ftk_mutex_lock(&queue->mutex);
    if (rc == FTK_OK && queue->durable < logged)
        queue->durable = logged;
    return rc;
}

/* A failed sync is final, so the writer meets the error too. */
static void
syncer_run(void *context)
{
    struct commit_queue *queue = context;
    uint64_t due_ns = 0;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&queue->mutex);
    while (rc == FTK_OK && !queue->ends) {
        if (ftk_clock_ns() < due_ns) {
            (void)ftk_cond_wait_until(&queue->changed, &queue->mutex, due_ns);
        } else if (queue->durable == queue->logged) {
            queue->sleeps = true;
            ftk_cond_wait(&queue->changed, &queue->mutex);
        } else {
            due_ns = ftk_clock_ns() + SYNC_INTERVAL_NS;
            rc = pending_sync(queue);
        }
    }
    ftk_mutex_unlock(&queue->mutex);
}

void
commit_queue_report(struct commit_queue *queue)
{
    const uint64_t durable = queue->durable;

    FTK_ASSERT(queue->reported <= durable && durable <= queue->logged);
    for (; queue->reported < durable; queue->reported++) {
        struct queued_commit *commit = &queue->commits[queue->reported % COMMITS_PENDING_MAX];

        queue->reported_records = commit->progress.records;
        if (queue->options->committed == NULL)
            continue;
        commit->progress.commit_ns = ftk_clock_ns() - commit->since_ns;
        commit->progress.sync_ns = queue->sync_ns;
        queue->options->committed(queue->options->context, &commit->progress);
    }
}

static ftk_status
writer_sync(struct commit_queue *queue)
{
    const uint64_t since_ns = ftk_clock_ns();

    ftk_mutex_lock(&queue->mutex);
    const ftk_status rc = pending_sync(queue);

    ftk_mutex_unlock(&queue->mutex);
    queue->sync_ns += ftk_clock_ns() - since_ns;
    const struct ftk_error error = *ftk_error_last();

    commit_queue_report(queue);
    ftk_error_set(&error);
    return rc;
}

ftk_status
commit_queue_add(struct commit_queue *queue, kiln_txn *txn, const kiln_ingest_progress *progress)
{
    const uint64_t since_ns = ftk_clock_ns();
    struct txn_receipt receipt;
    ftk_status rc;

    FTK_ASSERT(queue->logged - queue->reported < COMMITS_PENDING_MAX);
    /* Other commits are never pending, and a reader may change this list through their window. */
    for (size_t i = 0; txn->writer.durability == KILN_FULL && i < txn->writer.dead.count; i++)
        queue->dead_bytes +=
            (uint64_t)space_extent_count(txn->writer.dead.items[i]) * txn->db->page_bytes;
    FTK_TRY(txn_commit_unsynced(txn, &receipt));
    const uint64_t bytes = receipt.lsn_end + queue->dead_bytes;

    queue->commits[queue->logged % COMMITS_PENDING_MAX] =
        (struct queued_commit){*progress, since_ns, bytes};
    ftk_mutex_lock(&queue->mutex);
    queue->logged++;
    if (receipt.lsn_end != 0)
        queue->receipt = receipt;
    else /* a complete commit has waited for all earlier ones */
        queue->durable = queue->logged;
    if (queue->sleeps)
        ftk_cond_signal(&queue->changed);
    queue->sleeps = false;
    ftk_mutex_unlock(&queue->mutex);
    commit_queue_report(queue);
    if (queue->reported == queue->logged)
        goto out;
    if (!queue->thread_tried && !queue->db->manual)
        (void)ftk_thread_start(&queue->thread, "kiln-sync", syncer_run, queue);
    queue->thread_tried = true;
    if (queue->logged - queue->reported == COMMITS_PENDING_MAX ||
        bytes - queue->commits[queue->reported % COMMITS_PENDING_MAX].bytes > PENDING_BYTES_MAX)
        rc = writer_sync(queue);
out:
    return rc;
}

ftk_status
commit_queue_end(struct commit_queue *queue)
{
    ftk_mutex_lock(&queue->mutex);
    queue->ends = true;
    ftk_cond_signal(&queue->changed);
    ftk_mutex_unlock(&queue->mutex);
    ftk_thread_join(&queue->thread);
    const ftk_status rc = writer_sync(queue);

    FTK_ASSERT(rc != FTK_OK || queue->reported == queue->logged);
    ftk_cond_release(&queue->changed);
    ftk_mutex_release(&queue->mutex);
    return rc;
}
