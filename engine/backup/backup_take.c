/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_take.c -- kiln_backup: a pinned checkpoint becomes a stream. */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/backup/backup_pace.h"
#include "engine/backup/set_cipher.h"
#include "engine/db/txn.h"
#include "engine/open/durable_pin.h"
#include "engine/open/history.h"
#include "engine/open/log_place.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "ftk/clock.h"
#include "ftk/descriptor.h"
#include "ftk/rights.h"
#include "ftk/mem.h"

enum { THREADS_DEFAULT = 4, THREADS_MAX = 64 };
#define PAUSE_NS_MAX UINT64_C(100000000) /* of a rest, between two chances to cancel */

struct take {
    kiln_db *db;
    kiln_backup_options options;
    kiln_backup_info since;
    struct durable_pin pin;
    bool borrows_pin;
    struct backup_manifest manifest;
    uint64_t *live;
    struct backup_file file;
    struct backup_out *out;
    uint64_t saved_bytes, stream_bytes;
    uint64_t due_ns;           /* of the rate limit: what was read so far may take until then */
    struct backup_gauge gauge; /* db NULL: the backup does not rest for commits */
    struct backup_pace pace;
    uint64_t looked_ns; /* what it has worked before is accounted for */
};

static ftk_status
options_take(struct take *take, const kiln_backup_options *given)
{
    const uint32_t flags_known = KILN_BACKUP_NO_CHECKPOINT | KILN_BACKUP_URGENT |
                                 (take->db->sink != NULL ? SET_BACKUP_MARKED : 0u);
    kiln_backup_options *options = &take->options;
    ftk_status rc = FTK_OK;

    kiln_backup_options_init(options);
    if (given != NULL)
        rc = struct_options_read(given, "kiln_backup_options", options, sizeof(*options));
    if (rc == FTK_OK && options->since != NULL)
        rc = struct_options_read(options->since, "kiln_backup_info", &take->since,
                                 sizeof(take->since));
    if (rc != FTK_OK)
        return rc;
    if ((options->path != NULL) + (options->descriptor >= 0) + (options->write != NULL) != 1)
        return FTK_FAIL(FTK_INVALID,
                        "a backup needs exactly one destination: a path, a descriptor or a "
                        "callback");
    if ((options->flags & ~flags_known) != 0)
        return FTK_FAIL(FTK_INVALID, "unknown flags %#x", options->flags);
    if (options->compression > 9 || options->threads > THREADS_MAX)
        return FTK_FAIL(FTK_INVALID,
                        "invalid compression options: the limits are level 9 and %d threads",
                        THREADS_MAX);
    return FTK_OK;
}

/* README.md, rule 1. */
static ftk_status
pin_take(struct take *take)
{
    kiln_db *db = take->db;
    /* A guest has got its checkpoint before it chose this database. */
    bool all = !(take->options.flags & KILN_BACKUP_NO_CHECKPOINT) && db->handle == db;
    ftk_status rc;

    if (all && !db->read_only) {
        FTK_TRY(db_catch_up(db));
        FTK_TRY(kiln_checkpoint(db));
    }
    FTK_TRY(durable_pin_take(db, &take->pin));
    if (!all || !db->read_only || db->recovered_txns == 0)
        goto out;
    if (db->overlay && take->pin.header.snapshot.lsn < db->newest.lsn) /* its owner is running */
        rc = FTK_FAIL(FTK_STATE, "%.100s: recent commits are only in its log", db->path);
    else if (!db->overlay)
        rc = FTK_FAIL(FTK_STATE,
                      "%.100s was not closed cleanly, and %llu commits are only in its log: "
                      "open it for writing first (kiln recover)",
                      db->path, (unsigned long long)db->recovered_txns);
out:
    return rc;
}

/* README.md, rule 4.  A backup without a history names the inode of data.kdb instead. */
static ftk_status
since_check(struct take *take)
{
    const struct header *header = &take->pin.header;
    const uint64_t named = take->since.file_number;
    const struct history_point since = {named == take->pin.file->identity.inode ? 0 : named,
                                        take->since.txn_id};
    enum history_relation relation;
    const char *fault = NULL;
    ftk_status rc;

    take->manifest.since_history = since.history;
    FTK_TRY(history_relate(take->db->dir, header, since, &relation));
    if (memcmp(take->since.identity, header->identity, sizeof(header->identity)) != 0)
        fault = "another database";
    else if (since.txn_id > header->snapshot.id)
        fault = "a later state";
    else if (relation == HISTORY_OTHER)
        fault = "another history: a copy's, or one that was replaced by a copy";
    else if (relation == HISTORY_UNKNOWN)
        fault = "a history that neither the header nor " HISTORY_FILE " lists";
    if (fault != NULL)
        rc = FTK_FAIL(FTK_FOREIGN, "%.100s: the earlier backup is of %s; take a full backup",
                      take->db->path, fault);
out:
    return rc;
}

static ftk_status
manifest_make(struct take *take)
{
    struct backup_manifest *manifest = &take->manifest;
    const size_t words = backup__words(take->pin.header.pages_end);
    ftk_status rc;

    *manifest =
        (struct backup_manifest){.flags = (take->options.since != NULL ? BACKUP_INCREMENTAL : 0u) |
                                          (take->options.compression > 0 ? BACKUP_COMPRESSED : 0u),
                                 .since = take->since.txn_id,
                                 .begun_ns = ftk_clock_wall_ns(),
                                 .file_number = take->pin.file->identity.inode,
                                 .header = take->pin.header};
    if ((take->options.flags & SET_BACKUP_MARKED) && (manifest->header.flags & HEADER_ENCRYPTED))
        manifest->file_number = SET_PART_MARK;
    if (manifest->header.flags & HEADER_EXTERNAL_LOG) /* see secret_held_name_check */
        manifest->header.history.log_salt = 0;
    if ((manifest->header.flags & HEADER_EXTERNAL_LOG) && db_is_replica(take->db))
        manifest->header.flags &= ~(uint32_t)HEADER_EXTERNAL_LOG;
    if (take->options.since != NULL)
        FTK_TRY(since_check(take));
    FTK_TRY(FTK_NEW_ARRAY(&take->live, words));
    for (size_t word = 0; word < words; word++) {
        take->live[word] = space_live_bits(take->pin.space, word * 64);
        manifest->pages_used += (uint64_t)__builtin_popcountll(
            take->live[word] & ~backup__fixed_bits(manifest->header.page_bytes, word));
    }
out:
    return rc;
}

static uint64_t
used_bytes(const struct take *take)
{
    return take->manifest.pages_used * take->manifest.header.page_bytes;
}

static ftk_status
stream_write(void *context, const void *bytes, size_t size)
{
    struct take *take = context;
    const kiln_backup_options *options = &take->options;
    ftk_status rc;

    take->stream_bytes += size;
    if (options->path != NULL)
        return backup__file_write(&take->file, bytes, size);
    if (options->write == NULL)
        return ftk_descriptor_write(options->descriptor, bytes, size);
    rc = (ftk_status)options->write(options->context, bytes, size);
    return rc == FTK_OK ? rc : FTK_FAIL(rc, "the write callback of the backup failed");
}

static ftk_status
progress(const struct take *take, uint64_t done)
{
    const kiln_backup_options *options = &take->options;

    if (db_check_canceled(take->db) != FTK_OK)
        return FTK_FAIL(FTK_CANCELED, "the backup was canceled");
    if (options->progress == NULL ||
        options->progress(options->context, done, used_bytes(take)) == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "the backup was canceled");
}

static ftk_status
rest_until(const struct take *take, uint64_t due_ns)
{
    ftk_status rc = FTK_OK;

    for (uint64_t now; rc == FTK_OK && (now = ftk_clock_ns()) < due_ns;) {
        ftk_clock_sleep_ns(due_ns - now < PAUSE_NS_MAX ? due_ns - now : PAUSE_NS_MAX);
        rc = progress(take, take->saved_bytes);
    }
    return rc;
}

/* Time that a slow reader of the stream has taken is not made up for later. */
static ftk_status
rest_for_rate(struct take *take, uint64_t read_bytes)
{
    uint64_t now = ftk_clock_ns();

    take->due_ns += read_bytes * 1000000000u / take->options.bytes_per_second;
    if (take->due_ns < now)
        take->due_ns = now;
    return rest_until(take, take->due_ns);
}

static bool
look(struct take *take)
{
    uint64_t before_ns = take->looked_ns;

    take->looked_ns = ftk_clock_ns();
    return backup__pace_worked(&take->pace, take->looked_ns - before_ns,
                               backup__gauge_read(&take->gauge));
}

/* backup_pace.h.  The wait for the last reads counts as work. */
static ftk_status
rest_for_commits(struct take *take, struct backup_ring *ring)
{
    ftk_status rc;

    if (ftk_clock_ns() - take->looked_ns < PACE_LOOK_NS || !look(take))
        return FTK_OK;
    backup__ring_settle(ring);
    (void)look(take);
    rc = rest_until(take, take->looked_ns + take->pace.owed_ns);
    backup__pace_rested(&take->pace, backup__gauge_read(&take->gauge));
    take->looked_ns = ftk_clock_ns();
    return rc;
}

static ftk_status
pace(struct take *take, const struct backup_batch *batch, uint64_t read_bytes)
{
    ftk_status rc = progress(take, take->saved_bytes);

    if (rc == FTK_OK && take->options.bytes_per_second > 0)
        rc = rest_for_rate(take, read_bytes);
    if (rc == FTK_OK && take->gauge.db != NULL)
        rc = rest_for_commits(take, batch->ring);
    return rc;
}

static ftk_status
pages_put(void *context, const struct backup_batch *batch, uint64_t read_bytes)
{
    uint8_t head[1 + (1 + 3 * BACKUP_PIECES_MAX) * FTK_VARINT_MAX], *to = head;
    struct take *take = context;
    ftk_status rc;

    if (batch->count == 0)
        return pace(take, batch, read_bytes);
    *to++ = BACKUP_RECORD_PAGES;
    to = ftk_varint_put(to, batch->count);
    for (uint32_t i = 0; i < batch->count; i++) {
        to = ftk_varint_put(to, batch->pieces[i].first);
        to = ftk_varint_put(to, batch->pieces[i].value_bytes);
        if (batch->pieces[i].value_bytes > 0)
            to = ftk_varint_put(to, batch->pieces[i].birth);
    }
    FTK_TRY(backup__out_put(take->out, head, (size_t)(to - head)));
    FTK_TRY(backup__out_put(take->out, batch->memory, batch->bytes));
    take->saved_bytes += batch->bytes;
    FTK_ASSERT(take->saved_bytes <= used_bytes(take));
    rc = pace(take, batch, read_bytes);
out:
    return rc;
}

static ftk_status
stream_begin(struct take *take)
{
    const kiln_backup_options *options = &take->options;
    struct ftk_disk *disk = take->db->memory_disk != NULL ? ftk_disk_native() : take->db->disk;
    struct backup_out_options frames = {.frame_bytes = FRAME_PLAIN_MAX,
                                        .level = options->compression,
                                        .write = stream_write,
                                        .context = take};
    uint8_t bytes[MANIFEST_BYTES], kind = BACKUP_RECORD_MAP;
    ftk_status rc;

    if (options->compression > 0 && !take->db->manual)
        frames.threads = options->threads > 0 ? options->threads : THREADS_DEFAULT;
    if (take->db->keys.data != NULL) /* its nonce also ties the frames to this backup */
        header_sign(&take->manifest.header, take->db->keys.data);
    backup__manifest_encode(&take->manifest, bytes);
    backup__cipher_init(&frames.cipher, take->db->keys.data, bytes);
    frames.checksum = take->manifest.checksum;
    if (options->path != NULL)
        FTK_TRY(backup__file_begin(disk, options->path, take->db->data,
                                   take->manifest.flags == 0 ? used_bytes(take) : 0, &take->file));
    if (options->descriptor >= 0)
        ftk_output_withhold(options->descriptor,
                            take->db->memory_disk == NULL ? take->db->data->path : NULL);
    FTK_TRY(backup__out_open(&frames, &take->out));
    FTK_TRY(stream_write(take, bytes, sizeof(bytes)));
    FTK_TRY(backup__out_put(take->out, &kind, 1));
    for (size_t word = 0; word < backup__words(take->pin.header.pages_end); word++) {
        ftk_put_le64(bytes, take->live[word]);
        FTK_TRY(backup__out_put(take->out, bytes, 8));
    }
out:
    return rc;
}

static ftk_status
take_run(struct take *take)
{
    struct backup_walk_options walk = {.aio_kind = take->db->aio_kind,
                                       .header = &take->pin.header,
                                       .since = take->since.txn_id,
                                       .found = pages_put,
                                       .context = take};
    uint8_t end[1 + FTK_VARINT_MAX] = {BACKUP_RECORD_END}, *behind;
    ftk_status rc;

    if (!take->borrows_pin)
        FTK_TRY(pin_take(take));
    FTK_TRY(manifest_make(take));
    FTK_TRY(stream_begin(take));
    walk.file = take->pin.file;
    walk.live = take->live;
    if (!(take->options.flags & KILN_BACKUP_URGENT) && !take->db->manual)
        backup__gauge_init(&take->gauge, take->db);
    take->due_ns = take->looked_ns = ftk_clock_ns();
    FTK_TRY(backup__walk(&walk));
    behind = ftk_varint_put(end + 1, take->saved_bytes / take->pin.header.page_bytes);
    FTK_TRY(backup__out_put(take->out, end, (size_t)(behind - end)));
    FTK_TRY(backup__out_flush(take->out));
    if (take->options.path != NULL)
        FTK_TRY(backup__file_end(&take->file));
    (void)progress(take, used_bytes(take));
out:
    return rc;
}

static ftk_status
take_run_on(kiln_db *db, void *context)
{
    struct take *take = context;
    ftk_status rc;

    take->db = db;
    rc = take_run(take);
    durable_pin_release(&take->pin); /* its space map refers to the cache of `db` */
    return rc;
}

static ftk_status
take_run_as_guest(struct take *take)
{
    ftk_status rc = FTK_OK;

    if (!(take->options.flags & KILN_BACKUP_NO_CHECKPOINT))
        rc = db_guest_call.checkpoint_ensure(take->db);
    return rc != FTK_OK ? rc : db_guest_call.run(take->db, take_run_on, take);
}

/* `pin` may be NULL. */
static ftk_status
backup_run(kiln_db *db, const kiln_backup_options *options, const struct durable_pin *pin,
           kiln_backup_info *info_inout)
{
    struct take take = {.db = db, .borrows_pin = pin != NULL};
    kiln_backup_info info;
    ftk_status rc = db_check_caller(db);

    if (rc == FTK_OK)
        rc = backup__struct_check(info_inout, "kiln_backup_info");
    if (rc == FTK_OK)
        rc = options_take(&take, options);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    if (pin != NULL)
        take.pin = *pin;
    atomic_fetch_add(&db->open_txns, 1);
    rc = db->guest == NULL ? take_run(&take) : take_run_as_guest(&take);
    if (rc == FTK_OK) {
        backup__manifest_show(&take.manifest, &info);
        info.saved_bytes = take.saved_bytes;
        info.stream_bytes = take.stream_bytes;
        backup__struct_give(info_inout, &info, sizeof(info));
    }
    backup__gauge_release(&take.gauge);
    backup__out_close(take.out);
    backup__file_release(&take.file);
    ftk_free(take.live);
    rc = db_answer(db, rc);
    if (!take.borrows_pin)
        durable_pin_release(&take.pin);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

kiln_status
kiln_backup(kiln_db *db, const kiln_backup_options *options, kiln_backup_info *info_inout)
{
    return backup_run(db, options, NULL, info_inout);
}

ftk_status
backup_pinned(kiln_db *db, const kiln_backup_options *options, const struct durable_pin *pin)
{
    FTK_ASSERT(db->guest == NULL && pin->file != NULL);
    return backup_run(db, options, pin, NULL);
}
