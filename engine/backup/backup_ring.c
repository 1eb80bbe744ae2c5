/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_ring.c -- pieces are gathered into batches, and several batches are read
 * while the oldest is worked on.
 *
 * 1. Pieces that follow each other in the file with small holes are one read, the holes included.
 * 2. The batches under way have their memory in one arena, which is given out round and round.
 * 3. The ring has a buffer manager of its own, so that the database's never waits for it.
 */
#include "engine/backup/backup_internal.h"
#include "ftk/mem.h"

enum {
    BATCH_BYTES = 1 << 20,     /* but for one run that is longer */
    HOLE_BYTES_MAX = 64 << 10, /* read in less time than a read of its own takes */
    PENDING_BYTES = 8 << 20,   /* under way; but two batches may always be */
    SLOTS = 12,
    READS = 64,
    ARENA_BYTES_USUAL = PENDING_BYTES + BATCH_BYTES,
    ARENA_BYTES = 2 * BACKUP_RECORD_BYTES_MAX, /* the rest is touched by long runs alone */
};

struct backup_ring {
    struct backup_ring_options options;
    struct ftk_iobufs *bufs;
    uint8_t *arena;
    size_t arena_bytes, arena_at;
    uint32_t oldest, pending; /* slots; the one behind those that are pending gathers */
    size_t pending_bytes;
    uint64_t page_next; /* behind the last piece that was gathered */
    struct backup_batch slots[SLOTS];
};

static struct backup_batch *
slot(struct backup_ring *ring, uint32_t age)
{
    return &ring->slots[(ring->oldest + age) % SLOTS];
}

ftk_status
backup__ring_open(const struct backup_ring_options *options, struct backup_ring **ring_out)
{
    struct ftk_iobufs_options bufs = FTK_IOBUFS_OPTIONS_INIT;
    uint64_t most = options->pages_end * options->seal.page_bytes + BATCH_BYTES;
    struct backup_ring *ring = NULL;
    ftk_status rc;

    *ring_out = NULL;
    bufs.disk = options->file->disk;
    bufs.aio_kind = options->aio_kind;
    bufs.count = READS;
    bufs.bytes_max = ARENA_BYTES;
    FTK_TRY(FTK_NEW(&ring));
    ring->options = *options;
    ring->arena_bytes = most < ARENA_BYTES ? (size_t)most : ARENA_BYTES;
    FTK_TRY(ftk_alloc_aligned(4096, ring->arena_bytes, (void **)&ring->arena));
    FTK_TRY(ftk_iobufs_open(&bufs, &ring->bufs));
    *ring_out = ring;
    ring = NULL;
out:
    backup__ring_close(ring);
    return rc;
}

void
backup__ring_close(struct backup_ring *ring)
{
    struct ftk_error why = *ftk_error_last();

    if (ring == NULL)
        return;
    ftk_iobufs_close(ring->bufs); /* no read is under way behind this */
    ftk_free(ring->arena);
    ftk_free(ring);
    ftk_error_set(&why);
}

static ftk_status
oldest_retire(struct backup_ring *ring)
{
    struct backup_batch *batch = slot(ring, 0);
    ftk_status rc = ftk_iogroup_wait(&batch->reads);

    FTK_ASSERT(ring->pending > 0 && ring->pending_bytes >= batch->bytes);
    ring->oldest = (ring->oldest + 1) % SLOTS;
    ring->pending--;
    ring->pending_bytes -= batch->bytes;
    if (rc == FTK_OK)
        rc = ring->options.arrived(ring->options.context, batch);
    batch->count = 0;
    batch->bytes = 0;
    return rc;
}

static bool
must_wait(struct backup_ring *ring, const uint8_t *memory, size_t bytes)
{
    for (uint32_t age = 0; age < ring->pending; age++) {
        const struct backup_batch *other = slot(ring, age);
        if (memory < other->memory + other->bytes && other->memory < memory + bytes)
            return true;
    }
    return ring->pending + 1 == SLOTS ||
           (ring->pending > 1 && ring->pending_bytes + bytes > PENDING_BYTES);
}

/* Pieces that lie in the file as they do in memory are one read. */
static void
reads_submit(struct backup_ring *ring, struct backup_batch *batch)
{
    const uint32_t page_bytes = ring->options.seal.page_bytes;

    batch->ring = ring;
    ftk_iogroup_init(&batch->reads, ring->bufs);
    for (uint32_t from = 0, to; from < batch->count; from = to) {
        uint64_t offset = batch->pieces[from].first * page_bytes;
        struct ftk_iobuf *buf;
        for (to = from + 1; to < batch->count; to++)
            if (batch->pieces[to].first * page_bytes != offset + batch->at[to] - batch->at[from])
                break;
        size_t end = to < batch->count ? batch->at[to] : batch->bytes;
        ftk_iobuf_acquire(ring->bufs, &buf);
        ftk_iobuf_submit(buf, ring->options.file, FTK_IO_READ, batch->memory + batch->at[from],
                         end - batch->at[from], offset, &batch->reads, NULL, NULL);
    }
}

static ftk_status
batch_submit(struct backup_ring *ring)
{
    struct backup_batch *batch = slot(ring, ring->pending);
    size_t end = batch->bytes > BATCH_BYTES ? ARENA_BYTES : ARENA_BYTES_USUAL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(batch->count > 0 && batch->bytes <= ring->arena_bytes);
    if (ring->arena_at + batch->bytes > (end < ring->arena_bytes ? end : ring->arena_bytes))
        ring->arena_at = 0;
    batch->memory = ring->arena + ring->arena_at;
    ring->arena_at += batch->bytes;
    while (must_wait(ring, batch->memory, batch->bytes))
        FTK_TRY(oldest_retire(ring));
    reads_submit(ring, batch);
    ring->pending++;
    ring->pending_bytes += batch->bytes;
out:
    return rc;
}

ftk_status
backup__ring_add(struct backup_ring *ring, const struct backup_piece *piece)
{
    const uint32_t page_bytes = ring->options.seal.page_bytes;
    const uint32_t pages = backup__piece_pages(piece, &ring->options.seal);
    const size_t bytes = (size_t)pages * page_bytes;
    struct backup_batch *batch = slot(ring, ring->pending);
    size_t hole = 0;

    FTK_ASSERT(piece->first + pages <= ring->options.pages_end);
    if (batch->count > 0 && piece->first - ring->page_next <= HOLE_BYTES_MAX / page_bytes)
        hole = (size_t)(piece->first - ring->page_next) * page_bytes;
    if (batch->count > 0 && batch->bytes + hole + bytes > BATCH_BYTES) {
        ftk_status rc = batch_submit(ring);
        if (rc != FTK_OK)
            return rc;
        batch = slot(ring, ring->pending);
        hole = 0;
    }
    static_assert(BATCH_BYTES / PAGE_BYTES_MIN <= BACKUP_PIECES_MAX, "a batch fits a record");
    batch->pieces[batch->count] = *piece;
    batch->at[batch->count++] = (uint32_t)(batch->bytes + hole);
    batch->bytes += hole + bytes;
    ring->page_next = piece->first + pages;
    return FTK_OK;
}

ftk_status
backup__ring_drain(struct backup_ring *ring)
{
    ftk_status rc = slot(ring, ring->pending)->count > 0 ? batch_submit(ring) : FTK_OK;

    while (rc == FTK_OK && ring->pending > 0)
        rc = oldest_retire(ring);
    return rc;
}

void
backup__ring_settle(struct backup_ring *ring)
{
    for (uint32_t age = 0; age < ring->pending; age++)
        ftk_iogroup_wait_below(&slot(ring, age)->reads, 0); /* an error waits for its turn */
}
