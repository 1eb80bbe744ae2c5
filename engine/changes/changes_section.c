/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_section.c -- see changes_section.h.
 *
 *   OFFSET SIZE FIELD
 *   0      8    checksum of all that follows
 *   8      4    size of the section
 *   12     1    version
 *   13     1    1 if it is encrypted, else 0
 *   14     2    zero
 *   16     16   identity
 *   32     8    after
 *   40     8    last
 *   48          the body; or an envelope, and the body as a message whose context is the bytes
 *               from 8 to 47
 *
 * An entry of the body is: term (varint), time (8), is_late (1), size (varint), bytes.
 */
#include "engine/changes/changes_section.h"

#include <inttypes.h>

#include "engine/backup/backup.h"
#include "engine/changes/changes_internal.h"
#include "engine/open/secret_held.h"
#include "engine/recovery/recovery.h"
#include "ftk/checksum.h"

enum {
    VERSION = 1,
    SIZE_AT = 8,
    HEAD_BYTES = 48,
    CONTEXT_BYTES = 1 + HEAD_BYTES - SIZE_AT,
    ENCRYPTION_BYTES = ENVELOPE_BYTES + FTK_CIPHER_TRAILER_BYTES,
};

static struct ftk_span
context_make(const uint8_t *section, uint8_t context[CONTEXT_BYTES])
{
    context[0] = FTK_CIPHER_FOR_BACKUP;
    memcpy(context + 1, section + SIZE_AT, CONTEXT_BYTES - 1);
    return (struct ftk_span){context, CONTEXT_BYTES};
}

/* ---- writing ---- */

void
section_entry_add(struct ftk_buffer *body, const struct section_entry *entry)
{
    ftk_buffer_varint(body, entry->term);
    ftk_buffer_u64(body, entry->time_ns);
    ftk_buffer_u8(body, entry->is_late);
    ftk_buffer_varint(body, entry->bytes.size);
    ftk_buffer_add(body, entry->bytes.bytes, entry->bytes.size);
}

ftk_status
section_write(const struct section_head *head, struct ftk_span body, const kiln_secret *secret,
              struct ftk_buffer *result)
{
    const size_t size = HEAD_BYTES + body.size + (secret != NULL ? ENCRYPTION_BYTES : 0);
    uint8_t *to = ftk_buffer_reserve(result, size), context[CONTEXT_BYTES];
    struct ftk_cipher *key = NULL;
    ftk_status rc;

    FTK_ASSERT(head->after < head->last && body.size > 0 && size <= SECTION_BYTES_MAX);
    FTK_TRY(ftk_buffer_status(result));
    ftk_put_le32(to + SIZE_AT, (uint32_t)size);
    ftk_put_le32(to + 12, VERSION | (secret != NULL) << 8);
    memcpy(to + 16, head->identity, SECTION_IDENTITY_BYTES);
    ftk_put_le64(to + 32, head->after);
    ftk_put_le64(to + 40, head->last);
    if (secret != NULL) {
        FTK_TRY(ftk_cipher_open(NULL, &key));
        FTK_TRY(secret_envelope_make(secret, key, to + HEAD_BYTES));
        ftk_cipher_encrypt(key, NULL, context_make(to, context), body,
                           to + HEAD_BYTES + ENVELOPE_BYTES);
    } else {
        memcpy(to + HEAD_BYTES, body.bytes, body.size);
    }
    ftk_put_le64(to, ftk_checksum(to + SIZE_AT, size - SIZE_AT, 0));
    result->size += size;
out:
    ftk_cipher_close(key);
    return rc;
}

/* Returns the piece's flags. */
static uint8_t
piece_skip(struct ftk_reader *reader, uint64_t *sequence_out)
{
    const uint8_t flags = ftk_reader_u8(reader);

    *sequence_out = ftk_reader_varint(reader);
    (void)ftk_reader_span(reader, ftk_reader_varint(reader));
    return flags;
}

bool
section_entry_sequences(struct ftk_span entry, uint64_t *first_out, uint64_t *next_out)
{
    struct ftk_reader reader = {.left = entry};
    uint8_t flags;

    (void)ftk_reader_u8(&reader);
    flags = piece_skip(&reader, first_out);
    *next_out = *first_out;
    while (!reader.failed && reader.left.size > 0)
        flags = piece_skip(&reader, next_out);
    *next_out += (flags & PIECE_COMMIT) != 0;
    return !reader.failed;
}

/* ---- reading ---- */

struct reading {
    struct section_log *log;
    kiln_restore_report report; /* its figures of the log */
    kiln_secret *secret;        /* held; NULL: the backup is plain */
    struct ftk_buffer section;
    uint64_t last; /* of the previous section; 0: there was none */
    bool ended;
    uint64_t passed_ns; /* of the first entry after the target; later ones are only checked */
    bool is_unsure;     /* all entries from that one on were late */

    struct changes changes; /* only what applying needs; db NULL: nothing is applied */
    struct changes_cursor cursor;
    bool begun;        /* a transaction has begun in the log */
    uint64_t sequence; /* of the last commit that the result has */
};

static ftk_status
damage(const struct reading *reading, const char *problem)
{
    return FTK_FAIL(FTK_CORRUPT, "the section of the log after entry %" PRIu64 " %s", reading->last,
                    problem);
}

/* Read until `section` has this size, or the log ends. */
static ftk_status
section_fill(struct reading *reading, size_t size)
{
    struct ftk_buffer *section = &reading->section;
    ftk_status rc = FTK_OK;

    for (size_t part = 1; part > 0 && section->size < size; section->size += part) {
        uint8_t *to = ftk_buffer_reserve(section, size - section->size);

        FTK_TRY(ftk_buffer_status(section));
        FTK_TRY(reading->log->read(reading->log->context, to, size - section->size, &part));
    }
    if (section->size > 0 && section->size < size)
        rc = damage(reading, "is truncated");
out:
    return rc;
}

static ftk_status
body_decrypt(struct reading *reading, struct ftk_span *body_inout)
{
    uint8_t *envelope = reading->section.bytes + HEAD_BYTES, context[CONTEXT_BYTES];
    struct ftk_cipher *key;
    ftk_status rc;

    if (body_inout->size < ENCRYPTION_BYTES)
        return damage(reading, "is truncated");
    rc = secret_envelope_open(reading->secret, envelope, "the backup's log", NULL, &key);
    if (rc != FTK_OK)
        return rc;
    *body_inout = (struct ftk_span){envelope + ENVELOPE_BYTES, body_inout->size - ENVELOPE_BYTES};
    if (!ftk_cipher_decrypt(key, context_make(reading->section.bytes, context), *body_inout,
                            envelope + ENVELOPE_BYTES))
        rc = damage(reading, "fails authentication, so it was altered");
    body_inout->size -= FTK_CIPHER_TRAILER_BYTES;
    ftk_cipher_close(key);
    return rc;
}

static ftk_status
head_check(const struct reading *reading)
{
    const uint8_t *head = reading->section.bytes;

    if (ftk_get_le64(head) != ftk_checksum(head + SIZE_AT, reading->section.size - SIZE_AT, 0))
        return damage(reading, "fails its checksum");
    if (head[12] != VERSION || ftk_get_le32(head + 12) >> 9 != 0)
        return FTK_FAIL(FTK_VERSION, "the backup's log has an unknown format: upgrade kiln");
    if (memcmp(head + 16, reading->log->identity, SECTION_IDENTITY_BYTES) != 0)
        return FTK_FAIL(FTK_FOREIGN, "the backup's log has a section of another database");
    if (head[13] != (reading->secret != NULL))
        return damage(reading, "is not encrypted as its base is");
    if (reading->last != 0 && ftk_get_le64(head + 32) != reading->last)
        return damage(reading, "is missing");
    return FTK_OK;
}

/* Sets `ended` if there is none. */
static ftk_status
section_next(struct reading *reading, struct ftk_span *body_out)
{
    uint32_t size;
    ftk_status rc;

    *body_out = (struct ftk_span){0};
    ftk_buffer_clear(&reading->section);
    FTK_TRY(section_fill(reading, HEAD_BYTES));
    if ((reading->ended = reading->section.size == 0))
        goto out;
    size = ftk_get_le32(reading->section.bytes + SIZE_AT);
    if (size <= HEAD_BYTES || size > SECTION_BYTES_MAX)
        FTK_TRY(damage(reading, "has an invalid size"));
    FTK_TRY(section_fill(reading, size));
    FTK_TRY(head_check(reading));
    *body_out = (struct ftk_span){reading->section.bytes + HEAD_BYTES, size - HEAD_BYTES};
    if (reading->secret != NULL)
        FTK_TRY(body_decrypt(reading, body_out));
    reading->report.log_bytes += size;
out:
    return rc;
}

/* ---- applying ---- */

/* The log may begin with the rest of a transaction, which the backup has or which was aborted.
 * Drop such pieces from the entry, which lies in `section`. */
static ftk_status
entry_trim(struct reading *reading, struct section_entry *entry)
{
    struct ftk_reader reader = {.left = entry->bytes};
    const uint8_t version = ftk_reader_u8(&reader);
    uint64_t sequence = 0;

    while (!reading->begun && !reader.failed && reader.left.size > 0) {
        entry->bytes = (struct ftk_span){reader.left.bytes - 1, reader.left.size + 1};
        reading->begun = (piece_skip(&reader, &sequence) & PIECE_FIRST) != 0;
    }
    if (!reading->begun) {
        entry->bytes.size = 0;
        return FTK_OK;
    }
    if (sequence == 0 || sequence > reading->sequence + 1)
        return FTK_FAIL(FTK_CORRUPT,
                        "the backup ends with commit %" PRIu64 ", but its log begins with %" PRIu64,
                        reading->sequence, sequence);
    reading->section.bytes[entry->bytes.bytes - reading->section.bytes] = version;
    reading->cursor = (struct changes_cursor){.term = entry->term, .sequence = sequence - 1};
    return FTK_OK;
}

/* In place of applying it. */
static ftk_status
entry_count(struct reading *reading, struct ftk_span entry)
{
    uint64_t first, next;

    if (entry.size == 0)
        return FTK_OK;
    if (!section_entry_sequences(entry, &first, &next) || next < first || first == 0 ||
        (first != reading->cursor.sequence + 1 &&
         (first <= reading->cursor.sequence || first > reading->sequence + 1)))
        return damage(reading, "has a commit out of sequence");
    reading->cursor.sequence = next - 1;
    return FTK_OK;
}

static void
omitted_entry_check(struct reading *reading, const struct section_entry *entry)
{
    struct section_log *log = reading->log;

    reading->is_unsure &= entry->is_late;
    if (reading->is_unsure && entry->time_ns > log->unsure_ns)
        log->unsure_ns = entry->time_ns;
    if (entry->time_ns <= log->until_ns) {
        reading->report.clock_back_ns = reading->passed_ns - entry->time_ns;
        log->is_reordered = true;
    }
}

static ftk_status
entry_apply(struct reading *reading, struct section_entry entry)
{
    ftk_status rc = FTK_OK;

    if (reading->passed_ns != 0) {
        if (entry.bytes.size > 0)
            omitted_entry_check(reading, &entry);
        return FTK_OK;
    }
    if (entry.bytes.size > 0 && entry.time_ns > reading->log->until_ns) {
        reading->log->unsure_ns = entry.is_late ? entry.time_ns : 0;
        reading->passed_ns = entry.time_ns;
        reading->is_unsure = entry.is_late;
        return FTK_OK;
    }
    if (!reading->begun)
        FTK_TRY(entry_trim(reading, &entry));
    FTK_TRY(reading->changes.db != NULL
                ? changes_apply(&reading->changes, &reading->cursor, entry.term, entry.bytes)
                : entry_count(reading, entry.bytes));
    if (reading->cursor.sequence > reading->sequence) {
        reading->report.commits += reading->cursor.sequence - reading->sequence;
        reading->report.txn_ns = entry.time_ns;
        reading->sequence = reading->cursor.sequence;
    }
out:
    return rc;
}

static ftk_status
body_apply(struct reading *reading, struct ftk_span body)
{
    const uint64_t last = ftk_get_le64(reading->section.bytes + 40);
    uint64_t index = ftk_get_le64(reading->section.bytes + 32);
    struct ftk_reader reader = {.left = body};
    ftk_status rc = FTK_OK;

    for (; rc == FTK_OK && (reader.left.size > 0 || index != last); index++) {
        struct section_entry entry = {.term = ftk_reader_varint(&reader)};
        uint8_t late;

        entry.time_ns = ftk_reader_u64(&reader);
        entry.is_late = (late = ftk_reader_u8(&reader)) != 0;
        entry.bytes = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        rc = reader.failed || late > 1 || entry.term == 0 ? damage(reading, "is malformed")
                                                          : entry_apply(reading, entry);
    }
    reading->last = last;
    return rc == FTK_OK ? changes_apply_end(&reading->changes) : rc;
}

static ftk_status
log_read(struct reading *reading)
{
    const struct section_log *log = reading->log;
    struct ftk_span body;
    ftk_status rc;

    while ((rc = section_next(reading, &body)) == FTK_OK && !reading->ended)
        if ((rc = body_apply(reading, body)) != FTK_OK)
            return rc;
    if (log->is_exact && (log->unsure_ns != 0 || log->is_reordered))
        return FTK_FAIL(FTK_GAP, "the log does not show which commits precede the target");
    return reading->passed_ns != 0 ? FTK_OK : rc; /* the target does not need that section */
}

/* The database has the backup's pages, and no name yet. */
static ftk_status
log_apply(void *context, kiln_db *db)
{
    struct reading *reading = context;
    struct changes *changes = &reading->changes;
    ftk_status rc;

    changes->db = db;
    ftk_mutex_init(&changes->mutex);
    FTK_ASSERT(changes_published(changes) == reading->sequence);
    rc = log_read(reading);
    changes_rewind(changes); /* a transaction whose commit lies past the end */
    FTK_ASSERT(rc != FTK_OK || changes_published(changes) == reading->sequence);
    reading->report.txn_id = db->newest.id;
    recovery_stream_close(changes->replay);
    ftk_buffer_release(&changes->record);
    ftk_mutex_release(&changes->mutex);
    return rc;
}

ftk_status
section_restore(const char *path, const kiln_restore_options *options, struct section_log *log,
                kiln_restore_report *report_out)
{
    struct reading reading = {.log = log};
    struct db_filling filling = {.replay = log_apply, .context = &reading};
    const struct db_environment environment = {
        .disk = log->disk, .manual = log->disk != NULL, .filling = &filling};
    ftk_status rc;

    FTK_ASSERT(options->target == KILN_RESTORE_LATEST && options->archive_dir == NULL &&
               options->lost_rfl_dir == NULL);
    kiln_restore_report_init(report_out);
    log->unsure_ns = 0;
    log->is_reordered = false;
    FTK_TRY(backup_applied(log->manifest, &reading.sequence));
    FTK_TRY(secret_hold(options->secret, &reading.secret));
    FTK_TRY(backup_restore(path, options, &environment, report_out));
    if (reading.changes.db == NULL)
        FTK_TRY(log_read(&reading));
    report_out->commits = reading.report.commits;
    report_out->clock_back_ns = reading.report.clock_back_ns;
    report_out->log_bytes = reading.report.log_bytes;
    if (reading.report.txn_id != 0)
        report_out->txn_id = report_out->last_txn_id = reading.report.txn_id;
    if (reading.report.commits > 0)
        report_out->txn_ns = report_out->last_ns = reading.report.txn_ns;
out:
    secret_held_release(reading.secret);
    ftk_buffer_release(&reading.section);
    return rc;
}
