/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_pins.c -- all that a transaction shows to the program is one state.
 *
 * A commit checks the reads, but a transaction may roll back or write nothing.  So the reads are
 * *confirmed* before a statement returns rows.  They are one state if one of these holds:
 *
 *   - there is only one read, of one page;
 *   - all are in one partition, and one request there finds them unchanged;
 *   - each is *pinned*: it was fetched from the transaction's snapshot, or found unchanged in it.
 *
 * A transaction takes its snapshot when a query needs several partitions.  Later queries read it,
 * so a transaction that begins with such a query, and only reads, has no conflict.  A statement
 * that writes fetches the current records, because its commit would fail with older ones.
 */
#include "client/client_snapshot.h"
#include "client/sql/client_sql_workspace.h"
#include "ftk/mem.h"

enum {
    REPEATED_READS_MAX = 16,  /* that are checked again for each query, instead of being pinned */
    CHECKS_BYTES = 256 << 10, /* of one request */
    EAGER_MS = 1000,          /* after a conflict, so that the program's next attempt has none */
};

static struct workspace_read *
reads_of(const struct client_workspace *workspace, size_t *count_out)
{
    *count_out = workspace->reads.size / sizeof(struct workspace_read);
    return (struct workspace_read *)(void *)workspace->reads.bytes;
}

static bool
is_eager(const struct client_workspace *workspace)
{
    return client__now_ms() < workspace->kept.eager_ms;
}

/* ---- the snapshot ---- */

void
client_sql_pins_drop(struct client_workspace *workspace)
{
    size_t count;
    struct workspace_read *reads = reads_of(workspace, &count);

    if (workspace->txn.snapshot == NULL)
        return;
    client_snapshot_release(workspace->txn.snapshot);
    ftk_free(workspace->txn.snapshot);
    workspace->txn.snapshot = NULL;
    for (size_t i = 0; i < count; i++)
        reads[i].is_pinned = false;
}

/* `needed` has the numbers of the call's map, which a split changes. */
static bool
snapshot_fits(const struct client_workspace *workspace, const struct client_partitions *needed)
{
    const struct client_snapshot *snapshot = workspace->txn.snapshot;
    const struct partition_map *map = workspace->reading.call->map;

    if (snapshot == NULL)
        return false;
    return snapshot->map->generation == map->generation &&
           snapshot->map->partition_count == map->partition_count &&
           client_snapshot_covers(snapshot, needed);
}

static ftk_status
snapshot_take(struct client_workspace *workspace, const struct client_partitions *needed)
{
    const struct client_call *call = workspace->reading.call;
    const bool widens = workspace->txn.snapshot != NULL || is_eager(workspace);
    const uint64_t now_ms = client__now_ms();
    struct client_snapshot *snapshot;
    ftk_status rc;

    client_sql_pins_drop(workspace);
    FTK_TRY(FTK_NEW(&snapshot));
    workspace->txn.snapshot = snapshot;
    *snapshot = (struct client_snapshot){
        .client = call->client, .prefers_all = widens, .canceled = call->canceled};
    if (needed != NULL)
        snapshot->needed = *needed;
    FTK_TRY(client_snapshot_take(snapshot,
                                 call->deadline_ms > now_ms ? call->deadline_ms - now_ms : 0));
    if (!snapshot_fits(workspace, needed))
        rc = client_workspace_conflict("the number of partitions");
out:
    if (rc != FTK_OK)
        client_sql_pins_drop(workspace);
    return rc;
}

/* Make the call read the transaction's snapshot, which gets at least these partitions. */
static ftk_status
pins_enter(struct client_workspace *workspace, const struct client_partitions *needed)
{
    struct client_call *call = workspace->reading.call;
    ftk_status rc;

    FTK_ASSERT(call->snapshot == NULL);
    if (!snapshot_fits(workspace, needed))
        FTK_TRY(snapshot_take(workspace, needed));
    call->snapshot = workspace->txn.snapshot;
    call->shares_snapshot = true;
    rc = client_workspace_map(workspace, UINT64_MAX);
out:
    return rc;
}

ftk_status
client_sql_pins_enter(struct client_workspace *workspace, const struct client_partitions *needed,
                      bool spans)
{
    if (!workspace->txn.queries || workspace->skips_checks)
        return FTK_OK;
    if (spans || workspace->txn.snapshot != NULL || is_eager(workspace))
        return pins_enter(workspace, needed);
    return FTK_OK;
}

ftk_status
client_sql_pins_leave(struct client_workspace *workspace, ftk_status status)
{
    struct client_call *call = workspace->reading.call;

    if (workspace->txn.snapshot == NULL || call->snapshot == NULL)
        return status;
    call->snapshot = NULL;
    call->shares_snapshot = false;
    if (status != FTK_OK) { /* it may have lost a node */
        client_sql_pins_drop(workspace);
        return status;
    }
    return client_workspace_map(workspace, UINT64_MAX);
}

/* ---- confirming the reads ---- */

/* The reads that must be one state. */
struct doubt {
    bool has_implied;
    size_t count;
    bool has_paged, has_unconfirmed, has_unpinned;
    struct client_partitions partitions;
};

static bool
is_concerned(const struct doubt *doubt, const struct workspace_read *read)
{
    return doubt->has_implied || !read->is_implied;
}

static void
doubt_fill(const struct client_workspace *workspace, struct doubt *doubt)
{
    const struct partition_map *map = workspace->reading.call->map;
    size_t count;
    const struct workspace_read *reads = reads_of(workspace, &count);

    for (const struct workspace_read *read = reads; read < reads + count; read++) {
        if (!is_concerned(doubt, read))
            continue;
        doubt->count++;
        doubt->has_paged |= read->is_paged;
        doubt->has_unconfirmed |= !read->is_confirmed;
        doubt->has_unpinned |= !read->is_pinned;
        client_partitions_add(&doubt->partitions, read->partition);
        if (partition_map_share(map, read->partition).modulus == read->share.modulus)
            continue;
        for (uint32_t p = 0; p < map->partition_count; p++)
            if (partition_share_covers(read->share, partition_map_share(map, p)))
                client_partitions_add(&doubt->partitions, p);
    }
}

static ftk_status
checks_send(struct client_workspace *workspace, struct words *checks)
{
    const struct ftk_span *spans;
    size_t count;
    ftk_status rc;

    FTK_TRY(client_words_end(checks, &spans, &count));
    FTK_TRY(client_workspace_send(workspace, spans, count, false));
    rc = client_workspace_map(workspace, UINT64_MAX);
out:
    client_words_release(checks);
    return rc;
}

/* Check the reads that are not pinned.  Only a snapshot allows several requests. */
static ftk_status
checks_run(struct client_workspace *workspace, const struct doubt *doubt)
{
    const bool pins = workspace->reading.call->snapshot != NULL;
    struct words checks = {0};
    size_t count;
    struct workspace_read *reads = reads_of(workspace, &count);
    ftk_status rc = FTK_OK;

    for (struct workspace_read *read = reads; read < reads + count; read++) {
        if (!is_concerned(doubt, read) || read->is_pinned)
            continue;
        if (pins && checks.bytes.size >= CHECKS_BYTES)
            FTK_TRY(checks_send(workspace, &checks));
        client_sql_check_add(workspace, read, &checks);
        read->is_pinned = pins; /* an error drops the snapshot */
    }
    rc = checks_send(workspace, &checks);
out:
    return rc;
}

static bool
needs_pins(const struct client_workspace *workspace, const struct doubt *doubt)
{
    if (workspace->txn.snapshot != NULL || client_partitions_count(&doubt->partitions) > 1)
        return true;
    return doubt->count > REPEATED_READS_MAX || doubt->has_paged ||
           workspace->filters.size > CHECKS_BYTES;
}

static ftk_status
doubt_resolve(struct client_workspace *workspace, const struct doubt *doubt)
{
    ftk_status rc = FTK_OK;

    if (needs_pins(workspace, doubt))
        rc = pins_enter(workspace, &doubt->partitions);
    if (rc == FTK_OK)
        rc = checks_run(workspace, doubt);
    rc = client_sql_pins_leave(workspace, rc);
    if (rc != FTK_CONFLICT)
        return rc == FTK_OK ? rc : client_error_unnumber(rc, "operation ");
    workspace->kept.eager_ms = client__now_ms() + EAGER_MS;
    return client_workspace_conflict("rows that it has read");
}

ftk_status
client_sql_reads_confirm(struct client_workspace *workspace, bool has_implied)
{
    struct doubt doubt = {.has_implied = has_implied};
    size_t count;
    struct workspace_read *reads = reads_of(workspace, &count);
    ftk_status rc;

    if (workspace->skips_checks || count == 0)
        return FTK_OK;
    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    doubt_fill(workspace, &doubt);
    if (!doubt.has_unconfirmed)
        goto out;
    if (doubt.has_unpinned && (doubt.count > 1 || doubt.has_paged))
        FTK_TRY(doubt_resolve(workspace, &doubt));
    for (size_t i = 0; i < count; i++)
        reads[i].is_confirmed = is_concerned(&doubt, &reads[i]);
out:
    return rc;
}
