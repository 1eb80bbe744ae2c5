/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine.c -- apply and read.  Between two calls all state lies in the store,
 * so a transaction that is aborted leaves no trace.
 */
#include <inttypes.h>

#include "ftk/mem.h"
#include "replication/machine/machine_internal.h"

enum { FETCH_KEYS = 16384 };   /* fetched at once: with values of some hundred bytes they all fit */
enum { READS_WORK = 8 << 20 }; /* after so much, some milliseconds or 8 MiB, reads stop early */
enum { NOWAIT_BYTES = 16 << 10, NOWAIT_WORK = 1 << 20 }; /* of requests; of what is done for them */

ftk_status
machine_open(struct store *store, struct machine **machine_out)
{
    ftk_status rc = FTK_NEW(machine_out);

    if (rc == FTK_OK)
        (*machine_out)->store = store;
    return rc;
}

void
machine_close(struct machine *machine)
{
    ftk_free(machine);
}

ftk_status
machine_checkpoint(struct machine *machine)
{
    return machine->store->ops->checkpoint(machine->store);
}

ftk_status
machine_catalog(struct machine *machine, struct ftk_buffer *catalog)
{
    struct ftk_span bytes;
    struct view view;
    struct head head;

    view__begin(&view, machine->store, false);
    view__head_load(&view, 1, &head);
    if (table__get(&view, TABLE_NOTE, CATALOG_KEY, &bytes)) {
        ftk_buffer_add(catalog, bytes.bytes, bytes.size);
        view__fail(&view, ftk_buffer_status(catalog));
    }
    return view__abort(&view);
}

void
machine_refuse_unknown(struct machine *machine)
{
    machine->refuses_unknown = true;
}

ftk_status
machine_position(struct machine *machine, uint32_t shard, struct machine_position *position_out,
                 struct ftk_buffer *note_out)
{
    struct ftk_span note;
    struct view view;
    struct head head;

    view__begin(&view, machine->store, false);
    view__head_load(&view, shard, &head);
    head__position(&head, position_out);
    if (note_out != NULL && table__get(&view, TABLE_NOTE, SPAN_EMPTY, &note)) {
        ftk_buffer_add(note_out, note.bytes, note.size);
        view__fail(&view, ftk_buffer_status(note_out));
    }
    return view__abort(&view);
}

static void
run_init(struct run *run, struct machine *machine, bool applying)
{
    *run = (struct run){.store = machine->store, .applying = applying};
    run->overlay.view = run->written.view = &run->view;
}

static void
run_begin(struct run *run, struct machine *machine, bool applying)
{
    run_init(run, machine, applying);
    view__begin(&run->view, machine->store, applying);
}

/* ---- apply ---- */

static bool
version_is_known(uint8_t version)
{
    return version == MACHINE_VERSION || version == ENTRY_VERSION_KEEPS;
}

/* The reader of the requests has failed if the entry has no header that this version knows. */
static struct ftk_reader
entry_open(const struct machine_entry *entry, uint64_t *time_ms_out, uint64_t *seed_out)
{
    struct ftk_reader reader = {.left = entry->bytes};
    uint8_t version = ftk_reader_u8(&reader);

    *time_ms_out = ftk_reader_u64(&reader);
    *seed_out = ftk_reader_u64(&reader);
    if (entry->type != MACHINE_REQUESTS || !version_is_known(version) ||
        *time_ms_out > ENTRY_TIME_MAX)
        reader.failed = true;
    return reader;
}

/* Fetches the keys of the first entries, as many as the overlay takes; returns how many entries. */
static size_t
entries_fetch(struct run *run, const struct machine_entry *entries, size_t count)
{
    size_t n = 0;

    overlay__make_room(&run->overlay);
    do {
        uint64_t time_ms, seed;
        struct ftk_reader reader = entry_open(&entries[n], &time_ms, &seed);

        while (!reader.failed && reader.left.size > 0)
            run__want(run, machine__string_read(&reader));
    } while (++n < count && entries[n].shard == entries[0].shard &&
             run->overlay.cell_count < FETCH_KEYS && !overlay__is_full(&run->overlay));
    run__fetch(run);
    return n;
}

/* A leader proposes only what it knows, so an unknown entry comes from a later release. */
void
run__unknown(struct run *run, const char *what)
{
    if (run->applying && run->refuses_unknown)
        view__fail(&run->view, FTK_FAIL(FTK_VERSION,
                                        "committed entry %" PRIu64 " has an unknown %s: upgrade "
                                        "this node",
                                        run->head.index, what));
}

static void
requests_apply(struct run *run, const struct machine_entry *entry)
{
    size_t heard = entry->replies != NULL ? entry->reply_count : 0, n = 0;
    uint64_t time_ms, sweep;
    struct ftk_reader reader = entry_open(entry, &time_ms, &run->seed);

    if (entry->bytes.size > 0 && !version_is_known(entry->bytes.bytes[0]))
        run__unknown(run, "version");
    run->keeps_clients = !reader.failed && entry->bytes.bytes[0] == ENTRY_VERSION_KEEPS;
    if (!reader.failed && time_ms > run->head.clock_ms)
        run->head.clock_ms = time_ms;
    run->now_ms = run->head.clock_ms;
    run->draws = run->entry_work = run->entry_writes = 0;
    for (; !reader.failed && reader.left.size > 0 && run->view.rc == FTK_OK; n++)
        run__request(run, machine__string_read(&reader), n < heard ? entry->replies[n] : NULL);
    sweep = n == 0 ? SWEEP_TICK : machine__min(SWEEP_ENTRY + 2 * run->entry_writes, SWEEP_MAX);
    /* Requests that cannot be found in the entry are answered as malformed ones. */
    for (; n < heard; n++)
        run__request(run, SPAN_EMPTY, entry->replies[n]);
    key__sweep(run, sweep);
    trash__sweep(run, sweep);
}

static void
entry_apply(struct run *run, const struct machine_entry *entry)
{
    struct head *head = &run->head;

    if (run->view.rc != FTK_OK)
        return;
    if (entry->index != head->index + 1) {
        run->view.rc =
            FTK_FAIL(FTK_INVALID, "shard %u is at entry %" PRIu64 " but received entry %" PRIu64,
                     entry->shard, head->index, entry->index);
        return;
    }
    if (entry->term != head->term && head->stages > 0)
        stage__end_all(run);
    head->index = entry->index;
    head->term = entry->term;
    if (entry->type == MACHINE_REQUESTS)
        requests_apply(run, entry);
    else if (entry->type == MACHINE_NOTE && entry->bytes.size <= MACHINE_NOTE_MAX)
        table__put(&run->view, TABLE_NOTE, SPAN_EMPTY, entry->bytes);
    else if (entry->type == MACHINE_CATALOG)
        table__put(&run->view, TABLE_NOTE, CATALOG_KEY, entry->bytes);
    else if (entry->type > MACHINE_CATALOG)
        run__unknown(run, "type");
}

/* Applies the entries at the front that are of one shard, and returns how many they are. */
static size_t
shard_apply(struct run *run, const struct machine_entry *entries, size_t count)
{
    size_t n = 0;

    view__head_load(&run->view, entries[0].shard, &run->head);
    while (n < count && entries[n].shard == entries[0].shard)
        for (size_t end = n + entries_fetch(run, entries + n, count - n); n < end; n++)
            entry_apply(run, &entries[n]);
    overlay__flush(&run->overlay);
    overlay__release(&run->overlay);
    view__head_save(&run->view, &run->head);
    return n;
}

ftk_status
machine_apply(struct machine *machine, const struct machine_entry *entries, size_t count)
{
    struct run run;
    ftk_status rc;

    if (count == 0)
        return FTK_OK;
    run_begin(&run, machine, true);
    run.refuses_unknown = machine->refuses_unknown;
    for (size_t n = 0; n < count; n++)
        run.tracks |= entries[n].replies != NULL;
    for (size_t n = 0; n < count && run.view.rc == FTK_OK;)
        n += shard_apply(&run, entries + n, count - n);
    run__release(&run);
    rc = view__commit(&run.view);
    for (size_t n = 0; n < count && rc != FTK_OK; n++)
        for (size_t k = 0; entries[n].replies != NULL && k < entries[n].reply_count; k++)
            if (entries[n].replies[k] != NULL)
                machine_reply_release(entries[n].replies[k]);
    return rc;
}

/* ---- read ---- */

static void
reads_begin(struct run *run, struct machine *machine, uint32_t shard, uint64_t wall_ms)
{
    view__head_load(&run->view, shard, &run->head);
    run->now_ms = wall_ms > run->head.clock_ms ? wall_ms : run->head.clock_ms;
    run->seed = atomic_fetch_add_explicit(&machine->reads, 1, memory_order_relaxed);
}

/* The first `made` have replies. */
static ftk_status
reads_end(struct run *run, const struct machine_read *reads, size_t made, uint64_t *index_out)
{
    ftk_status rc;

    *index_out = run->head.index;
    run__release(run);
    rc = view__abort(&run->view);
    for (size_t n = 0; n < made && rc != FTK_OK; n++)
        machine_reply_release(reads[n].reply);
    return rc;
}

ftk_status
machine_read(struct machine *machine, uint32_t shard, uint64_t wall_ms,
             const struct machine_read *reads, size_t *count, uint64_t *index_out)
{
    uint64_t work = 0;
    size_t made = 0;
    struct run run;
    ftk_status rc;

    run_begin(&run, machine, false);
    reads_begin(&run, machine, shard, wall_ms);
    for (size_t n = 0; n < *count; n++)
        run__want(&run, reads[n].request);
    run__fetch(&run);
    for (; made < *count && work + run.passed < READS_WORK && run.view.rc == FTK_OK; made++) {
        run__request(&run, reads[made].request, reads[made].reply);
        work += run.work + machine_reply_held_bytes(reads[made].reply);
    }
    rc = reads_end(&run, reads, made, index_out);
    if (rc == FTK_OK)
        *count = made;
    return rc;
}

/* Keys are looked up as commands come to them: to fetch them together pays only for misses. */
ftk_status
machine_read_nowait(struct machine *machine, uint32_t shard, uint64_t wall_ms,
                    const struct machine_read *reads, size_t count, uint64_t *index_out)
{
    size_t made = 0, bytes = 0;
    struct run run;

    *index_out = 0;
    for (size_t n = 0; n < count; n++)
        bytes += reads[n].request.size;
    if (bytes > NOWAIT_BYTES)
        return FTK_ANSWER(FTK_WOULDBLOCK, "too many reads for one batch");
    run_init(&run, machine, false);
    view__begin_nowait(&run.view, machine->store, NOWAIT_WORK);
    reads_begin(&run, machine, shard, wall_ms);
    for (; made < count && run.view.rc == FTK_OK; made++) {
        run__request(&run, reads[made].request, reads[made].reply);
        view__spend(&run.view, machine_reply_held_bytes(reads[made].reply));
    }
    return reads_end(&run, reads, made, index_out);
}
