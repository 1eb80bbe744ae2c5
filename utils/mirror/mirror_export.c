/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_export.c -- copies a whole database into the mirror, for kiln export.
 *
 * An export begins with the number of its items, so it needs a copy.  The copy is read from a
 * snapshot, one partition at a time.  Without a snapshot it is read from the whole database, which
 * then counts as the only *part*.
 */
#include <unistd.h>

#include "ftk/mem.h"
#include "internal/kiln_rules.h"
#include "utils/base/kiln_names.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

struct part {
    kiln_reply *listing; /* its reply to SCHEMA; NULL without a snapshot */
    uint64_t from;       /* the id at which the current container continues; 0: it has ended */
};

struct fetch {
    struct mirror *mirror;
    struct utils_session session; /* its collection or container is the one being copied */
    bool has_keys;                /* it copies the collections too */
    kiln_record *record;
    struct part *parts;
    uint32_t count;
    uint64_t rows, id; /* the records that one visit has stored, and the last of them */
};

/* ---- the parts ---- */

static bool
part_has(const struct fetch *fetch, uint32_t n, const char *list, const char *name)
{
    return fetch->parts[n].listing == NULL ||
           mirror__listing_row(fetch->parts[n].listing, list, name) != NULL;
}

static ftk_status
listings_fetch(struct fetch *fetch)
{
    struct mirror *mirror = fetch->mirror;
    kiln_reply *whole = mirror->listing;
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < fetch->count && rc == FTK_OK; n++) {
        mirror->to.options.partition = n;
        mirror->listing = NULL;
        if ((rc = mirror__listing_fetch(mirror)) == FTK_OK)
            rc = mirror__collections_copy(mirror, fetch->session.txn);
        fetch->parts[n].listing = mirror->listing;
    }
    mirror->listing = whole;
    return rc;
}

static ftk_status
parts_begin(struct fetch *fetch)
{
    struct mirror *mirror = fetch->mirror;
    const struct client_snapshot *snapshot = &mirror->snapshot;
    ftk_status rc;

    if (utils_given(mirror->call, UTILS_STALE))
        fputs("warning: with --stale, the partitions are not read at one instant\n", stderr);
    else
        FTK_TRY(mirror__snapshot_take(mirror, CLIENT_SNAPSHOT_EXPORT));
    fetch->count = client_snapshot_is_pinned(snapshot) ? snapshot->map->partition_count : 1;
    FTK_TRY(FTK_NEW_ARRAY(&fetch->parts, fetch->count));
    if (!client_snapshot_is_pinned(snapshot))
        goto out;
    mirror->to.options.flags |= KILN_CLIENT_PARTITION;
    rc = listings_fetch(fetch);
out:
    return rc;
}

/* ---- keys ---- */

static ftk_status
pair_keep(void *context, kiln_slice key, kiln_slice value)
{
    const struct fetch *fetch = context;

    return kiln_put(fetch->session.txn, fetch->session.coll, key.data, key.size, value.data,
                    value.size, 0);
}

/* A collection that no part has was dropped just before the snapshot. */
static ftk_status
collection_fetch(struct fetch *fetch, const char *name)
{
    const struct utils_keys keys = {.limit = UINT64_MAX, .visit = pair_keep, .context = fetch};
    bool exists = false;
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < fetch->count; n++) {
        if (!part_has(fetch, n, "collections", name))
            continue;
        exists = true;
        fetch->mirror->to.options.partition = n;
        FTK_TRY(mirror__keys_visit(fetch->mirror, name, &keys));
    }
    if (!exists)
        rc = kiln_coll_drop(fetch->session.txn, fetch->session.coll);
out:
    return rc;
}

/* ---- records ---- */

static ftk_status
page_keep(void *context, const kiln_reply *page)
{
    struct fetch *fetch = context;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < page->count && rc == FTK_OK; i++)
        rc =
            mirror__record_read(&fetch->session, fetch->session.container,
                                mirror__slice(&page->elements[i]), true, fetch->record, &fetch->id);
    fetch->rows += page->count;
    return rc;
}

/* The part with the lowest next id is read next, so the mirror is written almost in order. */
static ftk_status
container_fetch(struct fetch *fetch, const char *name)
{
    const uint64_t limit = fetch->count > 1 ? LOAD_PAGE_ROWS : UINT64_MAX;
    struct part *parts = fetch->parts;

    for (uint32_t n = 0; n < fetch->count; n++)
        parts[n].from = part_has(fetch, n, "containers", name);
    for (;;) {
        uint32_t next = 0;
        ftk_status rc;

        for (uint32_t n = 1; n < fetch->count; n++)
            if (parts[n].from != 0 && (parts[next].from == 0 || parts[n].from < parts[next].from))
                next = n;
        if (parts[next].from == 0)
            return FTK_OK;
        fetch->mirror->to.options.partition = next;
        fetch->rows = 0;
        rc = mirror__pages_visit(fetch->mirror, name, parts[next].from, limit, page_keep, fetch);
        if (rc != FTK_OK)
            return rc;
        FTK_ASSERT(fetch->rows <= limit);
        parts[next].from = fetch->rows == limit ? fetch->id + 1 : 0;
    }
}

static ftk_status
schema_take(struct mirror *mirror)
{
    if (!client_snapshot_is_pinned(&mirror->snapshot))
        return load_sender_schema_fetch(&mirror->to);
    return partition_schema_decode(ftk_buffer_span(&mirror->snapshot.schema), &mirror->to.schema);
}

/* ---- all ---- */

static ftk_status
contents_fetch(struct fetch *fetch)
{
    const struct client_mirror *copy = &fetch->mirror->to.copy;
    struct utils_session *session = &fetch->session;
    struct utils_numbers numbers = {{0}, {0}, {0}};
    char name[KILN_NAME_MAX + 1];
    const uint64_t *containers;
    kiln_txn *txn = session->txn;
    ftk_status rc;

    while ((rc = kiln_coll_next(txn, session->coll, name, sizeof(name), &session->coll)) == FTK_OK)
        if (fetch->has_keys)
            FTK_TRY(collection_fetch(fetch, name));
    FTK_TRY(rc == FTK_NOTFOUND ? schema_take(fetch->mirror) : rc);
    FTK_TRY(client_mirror_fill(copy, txn, CLIENT_MIRROR_FIELDS | CLIENT_MIRROR_TEXTS));
    FTK_TRY(utils_numbers_take(txn, &numbers));
    containers = (const void *)numbers.containers.bytes;
    for (size_t i = 0; i < numbers.containers.size / sizeof(*containers); i++) {
        session->container = (kiln_container)containers[i];
        FTK_TRY(kiln_container_name(txn, session->container, name, sizeof(name)));
        FTK_TRY(container_fetch(fetch, name));
    }
    FTK_TRY(mirror__counters_store(fetch->mirror, txn));
    FTK_TRY(mirror__key_names_store(fetch->mirror, txn));
    rc = client_mirror_fill(copy, txn, CLIENT_MIRROR_INDEXES | CLIENT_MIRROR_SETTINGS);
out:
    utils_numbers_release(&numbers);
    return rc;
}

static ftk_status
partitions_fetch(struct mirror *mirror, kiln_txn *txn, bool has_keys)
{
    struct fetch fetch = {
        .mirror = mirror, .session = {.txn = txn, .mirror = &mirror->base}, .has_keys = has_keys};
    ftk_status rc;

    FTK_TRY(kiln_record_new(&fetch.record));
    FTK_TRY(parts_begin(&fetch));
    rc = contents_fetch(&fetch);
out:
    mirror->base.repeats = rc == FTK_CONFLICT && client_snapshot_is_pinned(&mirror->snapshot) &&
                           mirror->attempt < UTILS_SNAPSHOTS_MAX;
    if (mirror->base.repeats)
        fprintf(stderr, "note: the %s begins again: %s\n", mirror->call->command->name,
                ftk_error_last()->text);
    mirror->to.options.flags &= ~(uint32_t)(KILN_CLIENT_PARTITION | KILN_CLIENT_SNAPSHOT);
    for (uint32_t n = 0; fetch.parts != NULL && n < fetch.count; n++)
        kiln_client_reply_free(fetch.parts[n].listing);
    ftk_free(fetch.parts);
    client_snapshot_release(&mirror->snapshot);
    kiln_record_free(fetch.record);
    return rc;
}

ftk_status
mirror__all_fetch(struct mirror *mirror, kiln_txn *txn)
{
    if (isatty(STDOUT_FILENO)) /* the command refuses it */
        return FTK_OK;
    return partitions_fetch(mirror, txn, true);
}

ftk_status
mirror__partitions_records_fetch(struct mirror *mirror, kiln_txn *txn)
{
    return partitions_fetch(mirror, txn, false);
}

/* ---- replicas ---- */

static ftk_status
record_keep(void *context, const struct utils_met *met, struct ftk_buffer *out)
{
    const struct utils_session *session = context;

    (void)out;
    return kiln_record_restore(met->txn, session->container, met->id, met->record, 0);
}

static ftk_status
nothing_take(void *context, struct ftk_span bytes, uint64_t count)
{
    (void)context;
    (void)bytes;
    (void)count;
    return FTK_OK;
}

ftk_status
mirror__replicas_records_fetch(struct mirror *mirror, kiln_txn *txn)
{
    struct utils_session session = {.txn = txn, .mirror = &mirror->base};
    const struct utils_spans spans = {
        .threads = 1, .write = record_keep, .take = nothing_take, .context = &session};
    struct utils_numbers numbers = {{0}, {0}, {0}};
    ftk_status rc = utils_numbers_take(txn, &numbers);
    const uint64_t *containers = (const void *)numbers.containers.bytes;

    (void)kiln_txn_exempt(txn, true);
    for (size_t i = 0; i < numbers.containers.size / sizeof(*containers) && rc == FTK_OK; i++) {
        session.container = (kiln_container)containers[i];
        rc = utils_mirror_records_visit(&session, session.container, &spans, UINT64_MAX);
    }
    (void)kiln_txn_exempt(txn, false);
    utils_numbers_release(&numbers);
    return rc;
}
