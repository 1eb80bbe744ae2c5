/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_journal.c -- see batch_journal.h.
 *
 * The writes are in two *generations*.  When the newer is full, it replaces the older.  It is full
 * after a few writes, unless a read still needs the older.
 */
#include "batch/batch_journal.h"

#include <stdatomic.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/thread.h"

enum {
    WRITES_MIN = 1024,    /* of a full generation; they bridge the start of a scan */
    WRITES_MAX = 1 << 20, /* 16 MiB */
    KEEP_MS = 60000,
};

#define NO_SEQUENCE UINT64_MAX

struct generation {
    uint64_t after;           /* it has the commits that follow this one */
    uint64_t keep_ms;         /* a read needs it until then */
    struct ftk_buffer writes; /* in commit order; batch_write.commit counts from `after` */
};

struct batch_journal {
    uint64_t name;
    atomic_uint references;
    struct ftk_mutex mutex; /* guards the rest */
    uint64_t last;          /* the sequence number of the last commit; or NO_SEQUENCE */
    struct generation older, newer;
};

static uint64_t
now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

/* A read that waits for the first commit keeps its claim on the writes. */
static void
restart(struct batch_journal *journal, uint64_t sequence)
{
    ftk_buffer_release(&journal->older.writes);
    ftk_buffer_release(&journal->newer.writes);
    journal->older = (struct generation){.after = sequence};
    journal->last = journal->newer.after = sequence;
}

struct batch_journal *
batch_journal_new(uint64_t name)
{
    struct batch_journal *journal;

    if (FTK_NEW(&journal) != FTK_OK)
        return NULL;
    journal->name = name;
    journal->references = 1;
    ftk_mutex_init(&journal->mutex);
    restart(journal, NO_SEQUENCE);
    return journal;
}

struct batch_journal *
batch_journal_hold(struct batch_journal *journal)
{
    if (journal != NULL)
        journal->references++;
    return journal;
}

void
batch_journal_release(struct batch_journal *journal)
{
    if (journal == NULL || --journal->references > 0)
        return;
    restart(journal, NO_SEQUENCE);
    ftk_mutex_release(&journal->mutex);
    ftk_free(journal);
}

static bool
newer_is_full(const struct batch_journal *journal)
{
    const size_t count = journal->newer.writes.size / sizeof(struct batch_write);

    return count >= WRITES_MAX || journal->last - journal->newer.after >= UINT32_MAX ||
           (count >= WRITES_MIN && now_ms() >= journal->older.keep_ms);
}

void
batch_journal_add(struct batch_journal *journal, uint64_t sequence, const struct ftk_buffer *writes)
{
    const struct batch_write *all = (const void *)writes->bytes;
    struct generation *newer = &journal->newer;

    ftk_mutex_lock(&journal->mutex);
    if (journal->last != sequence)
        restart(journal, sequence);
    if (newer_is_full(journal)) {
        ftk_buffer_release(&journal->older.writes);
        journal->older = *newer;
        *newer = (struct generation){.after = sequence};
    }
    FTK_ASSERT(journal->older.after <= newer->after && newer->after <= sequence);
    journal->last = sequence + 1;
    for (size_t i = 0; i < writes->size / sizeof(*all); i++) {
        struct batch_write write = all[i];

        write.commit = (uint32_t)(journal->last - newer->after);
        ftk_buffer_add(&newer->writes, &write, sizeof(write));
    }
    if (writes->failed || newer->writes.failed)
        restart(journal, NO_SEQUENCE);
    ftk_mutex_unlock(&journal->mutex);
}

void
batch_journal_clear(struct batch_journal *journal)
{
    ftk_mutex_lock(&journal->mutex);
    restart(journal, NO_SEQUENCE);
    ftk_mutex_unlock(&journal->mutex);
}

struct batch_bookmark
batch_journal_keep(struct batch_journal *journal, uint64_t sequence)
{
    ftk_mutex_lock(&journal->mutex);
    journal->newer.keep_ms = now_ms() + KEEP_MS;
    if (journal->older.after <= sequence && sequence < journal->newer.after)
        journal->older.keep_ms = journal->newer.keep_ms;
    ftk_mutex_unlock(&journal->mutex);
    return (struct batch_bookmark){journal->name, sequence};
}

static void
generation_list(const struct generation *generation, uint64_t after, kiln_container container,
                struct ftk_buffer *ids)
{
    const struct batch_write *writes = (const void *)generation->writes.bytes;

    for (size_t i = generation->writes.size / sizeof(*writes);
         i-- > 0 && generation->after + writes[i].commit > after;)
        if (writes[i].container == container)
            ftk_buffer_add(ids, &writes[i].id, sizeof(writes[i].id));
}

bool
batch_journal_list(struct batch_journal *journal, struct batch_bookmark bookmark, uint64_t sequence,
                   kiln_container container, struct ftk_buffer *ids)
{
    bool covers;

    if (bookmark.journal != journal->name || bookmark.sequence > sequence)
        return false;
    ftk_mutex_lock(&journal->mutex);
    covers = journal->last == sequence && journal->older.after <= bookmark.sequence;
    if (covers) {
        generation_list(&journal->newer, bookmark.sequence, container, ids);
        generation_list(&journal->older, bookmark.sequence, container, ids);
    }
    ftk_mutex_unlock(&journal->mutex);
    return covers || bookmark.sequence == sequence;
}
