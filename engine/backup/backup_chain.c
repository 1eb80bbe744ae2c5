/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_chain.c -- backups are read one after the other.  Each page is verified,
 * gets the checksum of the new database, and is written to its old place, over earlier ones.
 */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/open/history.h"
#include "engine/open/keys.h"
#include "engine/open/secret.h"
#include "engine/page/node.h"
#include "engine/page/page_checksum.h"
#include "ftk/buffer.h"
#include "ftk/mem.h"

enum { AREAS = 4 }; /* records whose pages are being written */

struct area {
    uint8_t *memory;
    size_t capacity;
    struct ftk_iogroup writes;
};

struct reading {
    struct backup_chain *chain;
    struct backup_in *in;
    kiln_db *db;
    struct backup_seal seal;
    uint64_t *live, *seen;
    uint64_t pages, records;
    struct area areas[AREAS];
};

/* ---- manifests ------------------------------------------------------------------------------- */

/* The later one must descend from the earlier one.  Of its own base that was checked when it was
 * made. */
static ftk_status
history_check(const struct backup_in *earlier, const struct backup_in *later)
{
    const struct header *before = &earlier->manifest.header;
    const struct history_point point = {before->history.id, before->snapshot.id};
    enum history_relation relation;

    if (point.history == later->manifest.since_history && point.txn_id == later->manifest.since)
        return FTK_OK;
    (void)history_relate(NULL, &later->manifest.header, point, &relation);
    if (relation == HISTORY_OTHER)
        return FTK_FAIL(FTK_FOREIGN, "%s and %s belong to different histories of the database",
                        earlier->name, later->name);
    if (relation == HISTORY_UNKNOWN)
        return FTK_FAIL(FTK_INVALID,
                        "%s is not known to descend from %s: put its base, the backup of "
                        "transaction %llu, directly before it",
                        later->name, earlier->name, (unsigned long long)later->manifest.since);
    return FTK_OK;
}

/* What was born up to `since` and is live in the later one is live in every state between. */
static ftk_status
link_check(const struct backup_in *earlier, const struct backup_in *later)
{
    const struct header *before = &earlier->manifest.header, *after = &later->manifest.header;

    if (memcmp(before->identity, after->identity, sizeof(after->identity)) != 0 ||
        before->page_bytes != after->page_bytes ||
        (before->flags & HEADER_ENCRYPTED) != (after->flags & HEADER_ENCRYPTED))
        return FTK_FAIL(FTK_FOREIGN, "%s and %s are backups of different databases", earlier->name,
                        later->name);
    if (after->snapshot.id < before->snapshot.id)
        return FTK_FAIL(FTK_INVALID, "%s is older than %s: list the oldest backup first",
                        later->name, earlier->name);
    if (!(later->manifest.flags & BACKUP_INCREMENTAL))
        return FTK_FAIL(FTK_INVALID, "%s is a full backup: it must be listed first", later->name);
    if (later->manifest.since > before->snapshot.id)
        return FTK_FAIL(FTK_INVALID,
                        "%s needs the backup of transaction %llu, but the preceding %s is older",
                        later->name, (unsigned long long)later->manifest.since, earlier->name);
    return history_check(earlier, later);
}

/* All backups of a database have one data key, but its secret may have changed between them. */
static ftk_status
chain_unlock(struct backup_chain *chain)
{
    const kiln_secret *secret =
        chain->options->secret != NULL ? chain->options->secret : keys_test_secret;
    struct db_keys *keys = &chain->keys;
    ftk_status rc = FTK_BAD_SECRET;
    bool fell_back = false;

    if (!(backup__chain_header(chain)->flags & HEADER_ENCRYPTED))
        return secret == NULL ? FTK_OK
                              : FTK_FAIL(FTK_BAD_SECRET,
                                         "%s is not encrypted, but a key or passphrase was given",
                                         chain->ins[0].name);
    for (size_t i = chain->options->count; i-- > 0 && rc == FTK_BAD_SECRET;) {
        const struct backup_in *in = &chain->ins[i];

        if (i + 1 < chain->options->count &&
            memcmp(keys->envelope, in->manifest.header.envelope, ENVELOPE_BYTES) == 0)
            continue;
        memcpy(keys->envelope, in->manifest.header.envelope, ENVELOPE_BYTES);
        rc = secret_envelope_open(secret, keys->envelope, in->name, &fell_back, &keys->data);
    }
    if (rc == FTK_OK && fell_back)
        rc = secret_envelope_make(secret, keys->data, keys->envelope);
    for (size_t i = 0; i < chain->options->count && rc == FTK_OK; i++) {
        chain->ins[i].cipher.key = keys->data;
        if (header_authenticate(&chain->ins[i].manifest.header, keys->data) != FTK_OK)
            rc = backup__in_malformed(&chain->ins[i], "its manifest fails authentication");
    }
    return rc;
}

ftk_status
backup__chain_init(struct backup_chain *chain, struct ftk_disk *disk,
                   const kiln_restore_options *options)
{
    ftk_status rc;

    *chain = (struct backup_chain){.options = options};
    FTK_TRY(FTK_NEW_ARRAY(&chain->ins, options->count));
    for (size_t i = 0; i < options->count; i++) {
        FTK_TRY(backup__in_init(&chain->ins[i], disk, options, i));
        if (i > 0)
            FTK_TRY(link_check(&chain->ins[i - 1], &chain->ins[i]));
        chain->total += chain->ins[i].file_bytes;
    }
    rc = chain_unlock(chain);
out:
    return rc;
}

void
backup__chain_release(struct backup_chain *chain)
{
    for (size_t i = 0; chain->ins != NULL && i < chain->options->count; i++)
        backup__in_release(&chain->ins[i]);
    ftk_cipher_close(chain->keys.data);
    ftk_free(chain->ins);
    ftk_free(chain->live);
    *chain = (struct backup_chain){0};
}

ftk_status
backup__chain_progress(const struct backup_chain *chain, uint64_t done)
{
    const kiln_restore_options *options = chain->options;

    if (options->progress == NULL ||
        options->progress(options->context, done, done > chain->total ? done : chain->total) == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "canceled by the progress callback");
}

/* ---- records --------------------------------------------------------------------------------- */

/* Memory grows with what has come, whatever the manifest says. */
static ftk_status
map_read(struct reading *reading)
{
    const struct backup_manifest *manifest = &reading->in->manifest;
    const uint64_t end = manifest->header.pages_end;
    struct ftk_buffer words = {0};
    uint64_t used = 0;
    uint8_t bytes[8];
    ftk_status rc;

    FTK_TRY(backup__in_get(reading->in, bytes, 1));
    if (bytes[0] != BACKUP_RECORD_MAP)
        FTK_TRY(backup__in_malformed(reading->in, "it does not begin with its space map"));
    for (uint64_t word = 0; word * 64 < end; word++) {
        FTK_TRY(backup__in_get(reading->in, bytes, sizeof(bytes)));
        uint64_t bits = ftk_get_le64(bytes);
        uint64_t fixed = backup__fixed_bits(reading->seal.page_bytes, word);
        if ((bits & fixed) != fixed || (end - word * 64 < 64 && bits >> (end % 64) != 0))
            FTK_TRY(backup__in_malformed(reading->in, "its space map is invalid"));
        used += (uint64_t)__builtin_popcountll(bits & ~fixed);
        ftk_buffer_add(&words, &bits, sizeof(bits));
    }
    FTK_TRY(ftk_buffer_status(&words));
    if (used != manifest->pages_used)
        FTK_TRY(backup__in_malformed(reading->in, "its space map contradicts its manifest"));
    FTK_TRY(FTK_NEW_ARRAY(&reading->seen, backup__words(end)));
    for (size_t word = 0; word < backup__words(end); word++)
        reading->seen[word] = backup__fixed_bits(reading->seal.page_bytes, word);
    reading->live = (uint64_t *)(void *)words.bytes;
    words = (struct ftk_buffer){0};
out:
    ftk_buffer_release(&words);
    return rc;
}

static ftk_status
piece_read(struct reading *reading, struct backup_piece *piece_out, size_t *bytes_inout)
{
    struct backup_in *in = reading->in;
    const uint64_t end = in->manifest.header.pages_end;
    uint64_t value_bytes, pages;
    ftk_status rc;

    FTK_ASSERT(reading->live != NULL && reading->seen != NULL);
    *piece_out = (struct backup_piece){0};
    FTK_TRY(backup__in_varint(in, &piece_out->first));
    FTK_TRY(backup__in_varint(in, &value_bytes));
    if (value_bytes > 0)
        FTK_TRY(backup__in_varint(in, &piece_out->birth));
    if (value_bytes > LARGE_PIECE_BYTES || piece_out->first >= end)
        FTK_TRY(backup__in_malformed(in, "invalid page range"));
    piece_out->value_bytes = (uint32_t)value_bytes;
    pages = backup__piece_pages(piece_out, &reading->seal);
    for (uint64_t page = piece_out->first; page < piece_out->first + pages; page++) {
        if (page >= end || !backup__has(reading->live, page) || backup__has(reading->seen, page))
            FTK_TRY(backup__in_malformed(in, "a page is free or appears twice"));
        backup__add(reading->seen, page);
    }
    reading->pages += pages;
    *bytes_inout += (size_t)pages * reading->seal.page_bytes;
    if (*bytes_inout > BACKUP_RECORD_BYTES_MAX)
        rc = backup__in_malformed(in, "a record is too long");
out:
    return rc;
}

static ftk_status
piece_check(const struct reading *reading, const struct backup_piece *piece, const uint8_t *memory)
{
    const struct backup_in *in = reading->in;
    uint64_t birth = piece->value_bytes > 0 ? piece->birth : node_birth(memory);
    ftk_status rc;

    FTK_TRY(backup__piece_verify(piece, memory, &reading->seal, in->name));
    if (birth <= in->manifest.since || birth > in->manifest.header.snapshot.id)
        FTK_TRY(backup__in_malformed(in, "a page is outside the manifest's transaction range"));
    if (piece->value_bytes == 0)
        rc = page_validate(memory,
                           page_node_bytes(reading->seal.page_bytes, reading->seal.encrypted),
                           piece->first);
out:
    return rc;
}

/* Neighbours are one write.  What lies behind the end of the last backup has died before it. */
static void
pieces_write(struct reading *reading, struct area *area, const struct backup_piece *pieces,
             size_t count)
{
    kiln_db *db = reading->db;
    const struct backup_seal seal = {reading->seal.page_bytes, db->salt, reading->seal.encrypted};
    const uint64_t end = backup__chain_header(reading->chain)->pages_end;
    uint8_t *memory = area->memory;

    for (size_t i = 0; i < count;) {
        uint64_t first = pieces[i].first, behind = first;
        uint8_t *from = memory;
        struct ftk_iobuf *buf;
        for (; i < count && pieces[i].first == behind; i++) {
            uint32_t pages = backup__piece_pages(&pieces[i], &seal);
            backup__piece_seal(&pieces[i], memory, &seal);
            memory += (size_t)pages * seal.page_bytes;
            behind += pages;
        }
        if (first >= end)
            continue;
        ftk_iobuf_acquire(db->bufs, &buf);
        ftk_iobuf_submit(buf, db->data, FTK_IO_WRITE, from,
                         (size_t)((behind < end ? behind : end) - first) * seal.page_bytes,
                         first * seal.page_bytes, &area->writes, NULL, NULL);
    }
}

static ftk_status
area_take(struct reading *reading, size_t bytes, struct area **area_out)
{
    struct area *area = &reading->areas[reading->db != NULL ? reading->records % AREAS : 0];
    ftk_status rc = reading->db != NULL ? ftk_iogroup_wait(&area->writes) : FTK_OK;

    *area_out = area;
    reading->records++;
    if (rc != FTK_OK || bytes <= area->capacity)
        return rc;
    ftk_free(area->memory);
    area->capacity = 0;
    rc = ftk_alloc_aligned(4096, bytes, (void **)&area->memory);
    if (rc == FTK_OK)
        area->capacity = bytes;
    return rc;
}

static ftk_status
pages_read(struct reading *reading)
{
    const uint32_t page_bytes = reading->seal.page_bytes;
    struct backup_piece pieces[BACKUP_PIECES_MAX];
    struct area *area;
    size_t bytes = 0, at = 0;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(backup__in_varint(reading->in, &count));
    if (count == 0 || count > BACKUP_PIECES_MAX)
        FTK_TRY(backup__in_malformed(reading->in, "a record has an invalid size"));
    for (size_t i = 0; i < count; i++)
        FTK_TRY(piece_read(reading, &pieces[i], &bytes));
    FTK_TRY(area_take(reading, bytes, &area));
    FTK_TRY(backup__in_get(reading->in, area->memory, bytes));
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(piece_check(reading, &pieces[i], area->memory + at));
        at += (size_t)backup__piece_pages(&pieces[i], &reading->seal) * page_bytes;
    }
    if (reading->db != NULL)
        pieces_write(reading, area, pieces, (size_t)count);
    reading->chain->saved_bytes += bytes;
out:
    return rc;
}

/* Every live page has come, or was live in the backup before. */
static ftk_status
cover_check(const struct reading *reading)
{
    const struct backup_chain *chain = reading->chain;
    const struct backup_in *in = reading->in;

    FTK_ASSERT(reading->live != NULL && (chain->live != NULL || chain->pages_end == 0));
    if (in->index == 0 && (in->manifest.flags & BACKUP_INCREMENTAL))
        return FTK_OK;
    for (size_t word = 0; word < backup__words(in->manifest.header.pages_end); word++) {
        uint64_t before = word < backup__words(chain->pages_end) ? chain->live[word] : 0;
        uint64_t lacking = reading->live[word] & ~reading->seen[word] & ~before;
        if (lacking != 0)
            return FTK_FAIL(FTK_CORRUPT, "%s lacks page %llu, and no earlier backup contains it",
                            in->name, (unsigned long long)word * 64 + __builtin_ctzll(lacking));
    }
    return FTK_OK;
}

static ftk_status
records_read(struct reading *reading)
{
    struct backup_in *in = reading->in;
    uint64_t pages;
    uint8_t kind;
    ftk_status rc;

    FTK_TRY(map_read(reading));
    for (;;) {
        FTK_TRY(backup__chain_progress(reading->chain, reading->chain->done + in->read_bytes));
        FTK_TRY(backup__in_get(in, &kind, 1));
        if (kind != BACKUP_RECORD_PAGES)
            break;
        FTK_TRY(pages_read(reading));
    }
    FTK_TRY(backup__in_varint(in, &pages));
    if (kind != BACKUP_RECORD_END || pages != reading->pages)
        FTK_TRY(backup__in_malformed(in, "an unknown record or an invalid end marker"));
    FTK_TRY(backup__in_end(in));
    rc = cover_check(reading);
out:
    return rc;
}

/* No write is under way when this returns, so those of the next backup come later. */
static ftk_status
one_read(struct backup_chain *chain, struct backup_in *in, kiln_db *db)
{
    struct reading reading = {
        .chain = chain, .in = in, .db = db, .seal = backup__seal_of(&in->manifest.header)};
    struct ftk_error first;
    ftk_status rc;

    for (size_t i = 0; i < AREAS && db != NULL; i++)
        ftk_iogroup_init(&reading.areas[i].writes, db->bufs);
    rc = records_read(&reading);
    first = *ftk_error_last();
    for (size_t i = 0; i < AREAS; i++) {
        ftk_status written = db != NULL ? ftk_iogroup_wait(&reading.areas[i].writes) : FTK_OK;
        if (rc == FTK_OK && (rc = written) != FTK_OK)
            first = *ftk_error_last();
        ftk_free(reading.areas[i].memory);
    }
    ftk_free(reading.seen);
    ftk_free(chain->live);
    chain->live = reading.live;
    chain->pages_end = in->manifest.header.pages_end;
    chain->done += in->read_bytes;
    chain->total += in->file == NULL ? in->read_bytes : 0;
    backup__in_release(in);
    ftk_error_set(&first);
    return rc;
}

ftk_status
backup__chain_read(struct backup_chain *chain, kiln_db *db)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < chain->options->count && rc == FTK_OK; i++)
        rc = one_read(chain, &chain->ins[i], db);
    return rc;
}
