/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/recovery_time.c -- see engine/db/recovery_time.h. */
#include "engine/db/recovery_time.h"

#include "engine/db/early_hooks.h"
#include "engine/db/footprint.h"

/* What a replay costs the processor; `larger recover` compares it with real times.  Pages
 * are read as fast as the checkpointer has found that they are written. */
enum {
    OP_NS = 100,
    LOG_KIB_NS = 1536,  /* it is read twice, and what was not synced is written once more */
    PAGE_KIB_NS = 1024, /* new memory, filled */
    /* Unless a program has named a time, no checkpoint is begun for its sake that would write more
     * than so many times the bytes of the log that it saves. */
    AMPLIFICATION_MAX = 4,
    REPLACED_PART = 4,  /* see news_bytes */
    REWRITTEN_PART = 8, /* of the log: a checkpoint that rewrites less is not worth deferring */
    /* What an open costs that leaves the replay to a thread (engine/recovery/early.h). */
    INDEX_OP_NS = 30,
    INDEX_KIB_NS = 1024,
    FIRST_GET_MS_DEFAULT = 1000,
    REPLAY_MS_DEFAULT = 4000,
};
#define RFL_BYTES_MAX_DEFAULT (UINT64_C(1) << 30)

enum { NOT_DUE, DUE, ASKED };
enum { CACHE_PART = 16, OPS_MIN = 1 << 20, OPS_MAX = 1 << 24 }; /* of the log index */

uint64_t
log_index_ops_max(void)
{
    uint64_t ops = cache_limit() / CACHE_PART / LOG_INDEX_ENTRY_BYTES;

    return ops < OPS_MIN ? OPS_MIN : ops > OPS_MAX ? OPS_MAX : ops;
}

static void
pages_add(struct db_replay *replay, const struct txn_writer *writer)
{
    replay->pages_made += (int64_t)writer->born.list.count - (int64_t)writer->retired_own.count;
    replay->pages_walked += writer->walked;
    for (size_t i = 0; i < writer->dead.count; i++) {
        if (writer->dead.items[i].birth > replay->snapshot)
            replay->pages_made--;
        else
            replay->pages_read++;
    }
}

/*
 * A checkpoint makes the writer copy each page that it changes next, and the file hold both.  So it
 * is put off while the first get would not wait for the replay: one of a record would.  Appends
 * gain nothing by that, and their log is written unless a checkpoint comes first.
 */
static bool
may_be_put_off(const kiln_db *db, uint64_t ns, uint64_t log_bytes)
{
    uint64_t index_ns = db->replay.ops * INDEX_OP_NS + log_bytes / 1024 * INDEX_KIB_NS;

    return ns / 1000000 < REPLAY_MS_DEFAULT && index_ns / 1000000 < FIRST_GET_MS_DEFAULT &&
           db->replay.ops < log_index_ops_max() / 4 * 3 && early_is_wanted(&db->options) &&
           !db->replay.records && !db->appends_many;
}

/* A walk does not come back to the leaves that it has replaced, so writing them costs nothing. */
static uint64_t
pages_passed(const struct db_replay *replay)
{
    return replay->pages_walked < replay->pages_read ? replay->pages_walked : replay->pages_read;
}

/* Of the last checkpoint's pages, those that have been replaced and may be replaced again. */
static uint64_t
rewritten_bytes(const kiln_db *db)
{
    return (db->replay.pages_read - pages_passed(&db->replay)) * db->page_bytes;
}

/* Of changes here and there a later checkpoint would write several with one page. */
static bool
is_dear(const kiln_db *db, uint64_t log_bytes)
{
    const struct db_replay *replay = &db->replay;

    return replay->pages_made - (int64_t)pages_passed(replay) >
           (int64_t)(AMPLIFICATION_MAX * log_bytes / db->page_bytes);
}

static bool
is_due(const kiln_db *db, uint64_t ns, uint64_t log_bytes)
{
    const kiln_options *options = &db->options;

    if (log_bytes > (options->rfl_bytes_max != 0 ? options->rfl_bytes_max : RFL_BYTES_MAX_DEFAULT))
        return true;
    if (options->recovery_ms != 0) /* half of it is for what comes while the checkpoint runs */
        return 2 * ns / 1000000 >= options->recovery_ms;
    return options->rfl_bytes_max == 0 && ns / 1000000 >= FIRST_GET_MS_DEFAULT &&
           !is_dear(db, log_bytes) && !may_be_put_off(db, ns, log_bytes);
}

/* The bytes by which the commits count as new to the checkpointer.  Those that mostly replace data
 * count for less: a later checkpoint finds more of them replaced again, or in the same leaves. */
static uint64_t
news_bytes(const kiln_db *db, uint64_t log_bytes)
{
    if (rewritten_bytes(db) < log_bytes / 2)
        return log_bytes;
    return log_bytes / REPLACED_PART;
}

void
recovery_time_add(kiln_db *db, const struct txn_writer *writer)
{
    struct db_replay *replay = &db->replay;
    uint64_t log_bytes = db->newest.lsn - replay->lsn, made_bytes, ns;

    FTK_ASSERT(db->newest.lsn >= replay->lsn && db->newest.id >= replay->snapshot);
    if (db->log == NULL)
        return;
    if (writer != NULL && (writer->logs || writer->reserve)) { /* a compaction is not replayed */
        replay->ops += writer->op_count;
        replay->spliced_bytes += writer->spliced_bytes;
        pages_add(replay, writer);
    }
    made_bytes = replay->pages_made > 0 ? (uint64_t)replay->pages_made * db->page_bytes : 0;
    made_bytes += replay->spliced_bytes;
    ns = replay->ops * OP_NS + log_bytes / 1024 * LOG_KIB_NS + made_bytes / 1024 * PAGE_KIB_NS +
         checkpointer_device_ns(db->checkpointer, replay->pages_read * db->page_bytes);
    atomic_store_explicit(&replay->ns, ns, memory_order_relaxed);
    checkpointer_news(db->checkpointer, news_bytes(db, log_bytes),
                      rewritten_bytes(db) > log_bytes / REWRITTEN_PART);
    if (FTK_UNLIKELY(footprint_add(db, writer) || is_due(db, ns, log_bytes)) &&
        atomic_load(&replay->due) == NOT_DUE)
        atomic_store(&replay->due, DUE);
}

void
recovery_time_restart(kiln_db *db)
{
    struct db_replay *replay = &db->replay;

    replay->snapshot = db->newest.id;
    replay->lsn = db->newest.lsn;
    replay->ops = replay->pages_read = replay->pages_walked = replay->spliced_bytes = 0;
    replay->pages_made = 0;
    atomic_fetch_add(&replay->before_ns, atomic_exchange(&replay->ns, 0));
    atomic_store(&replay->due, NOT_DUE);
}

void
recovery_time_postpone(kiln_db *db)
{
    atomic_store(&db->replay.due, DUE);
}

void
recovery_time_covered(kiln_db *db)
{
    atomic_store(&db->replay.before_ns, 0);
}

void
recovery_time_act(kiln_db *db)
{
    uint32_t due = DUE;

    if (FTK_UNLIKELY(atomic_load_explicit(&db->replay.due, memory_order_relaxed) == DUE) &&
        atomic_compare_exchange_strong(&db->replay.due, &due, ASKED))
        checkpointer_kick(db->checkpointer);
}

uint64_t
recovery_time_ns(const kiln_db *db)
{
    return atomic_load(&db->replay.before_ns) + atomic_load(&db->replay.ns);
}
