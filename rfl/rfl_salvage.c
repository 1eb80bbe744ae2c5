/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_salvage.c -- see rfl/rfl_salvage.h. */
#include "rfl/rfl_salvage.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/bytes.h"
#include "ftk/mem.h"
#include "rfl/rfl_cipher.h"
#include "rfl/rfl_mapped.h"

enum {
    READ_BYTES = 256 << 10,
    WINDOW_BYTES = RFL_BODY_MAX + READ_BYTES + 3 * RFL_BLOCK, /* any record, and a read behind it */
    /* A hostile file could make every 8 bytes look like the beginning of a large record. */
    SEARCH_WORK_MAX = 256 << 20,
};

struct rfl_salvage {
    struct ftk_dir *dir;
    uint8_t identity[16];
    struct ftk_cipher *cipher; /* NULL: the log is not encrypted */
    uint64_t lsn_passed;       /* as in rfl__scan */
    uint64_t seed;
    uint64_t *numbers; /* of the segments, ascending */
    size_t count, capacity, next;

    struct ftk_file *file; /* of the segment at hand; NULL: between two */
    uint64_t file_bytes;
    uint64_t lsn_begin, area_bytes; /* of its record area, */
    uint64_t at;                    /* and the place in that */
    uint64_t work;                  /* bytes of what looked like records there, and were none */
    uint8_t *window;                /* [window_at, window_end) of the area */
    uint64_t window_at, window_end;
    uint8_t *image;      /* of the mapped buffer; may be NULL */
    bool image_failed;   /* it could not be read, so the log may continue past any break */
    uint64_t lsn_mapped; /* the last result of rfl__mapped_next */

    uint64_t lsn; /* where the chain goes on */
    uint64_t lsn_watermark;
    uint32_t salt;
    bool salt_known;
    bool broken; /* the next record is being searched for */
    struct rfl_break last_break;
};

/* ---- segments -------------------------------------------------------------------------------- */

static ftk_status
name_note(void *context, const char *name)
{
    struct rfl_salvage *salvage = context;
    uint64_t number;

    if (!rfl__name_parse(name, RFL_SEGMENT_SUFFIX, &number))
        return FTK_OK;
    if (salvage->count == salvage->capacity) {
        size_t capacity = 2 * salvage->capacity + 16;
        ftk_status rc = ftk_realloc((void **)&salvage->numbers, capacity * sizeof(number));
        if (rc != FTK_OK)
            return rc;
        salvage->capacity = capacity;
    }
    salvage->numbers[salvage->count++] = number;
    return FTK_OK;
}

/* The next segment's file.  FTK_NOTFOUND: there is none that can be opened. */
static ftk_status
file_next(struct rfl_salvage *salvage)
{
    while (salvage->next < salvage->count) {
        char name[RFL_NAME_DIGITS + sizeof(RFL_SEGMENT_SUFFIX)];
        snprintf(name, sizeof(name), "%016llx" RFL_SEGMENT_SUFFIX,
                 (unsigned long long)salvage->numbers[salvage->next++]);
        ftk_file_close(salvage->file);
        salvage->file = NULL;
        ftk_status rc = ftk_file_open_in(salvage->dir, name, FTK_OPEN_READ_ONLY, &salvage->file);
        if (rc == FTK_OK)
            rc = ftk_file_size(salvage->file, &salvage->file_bytes);
        if (rc == FTK_OK || rc == FTK_NOMEM)
            return rc;
    }
    return FTK_ANSWER(FTK_NOTFOUND, "there are no more segments");
}

/* identity NULL: any. */
static bool
header_get(struct rfl_salvage *salvage, const uint8_t *identity, struct rfl__segment_header *header)
{
    uint8_t bytes[RFL_SEGMENT_HEADER_USED];

    return ftk_file_read(salvage->file, bytes, sizeof(bytes), 0) == FTK_OK &&
           rfl__segment_decode(bytes, sizeof(bytes), identity, "", header) == FTK_OK;
}

/* So many bytes from the place at hand on, as far as the area has them: *size_out at least. */
static uint8_t *
window_get(struct rfl_salvage *salvage, uint64_t size, uint64_t *size_out)
{
    uint64_t at = salvage->at;

    FTK_ASSERT(at < salvage->area_bytes && size <= RFL_BODY_MAX + RFL_BLOCK);
    if (at < salvage->window_at ||
        (at + size > salvage->window_end && salvage->window_end < salvage->area_bytes)) {
        uint64_t end = RFL_ALIGN_UP(at + size + READ_BYTES, RFL_BLOCK);
        salvage->window_at = RFL_ALIGN_DOWN(at, RFL_BLOCK);
        salvage->window_end = end < salvage->area_bytes ? end : salvage->area_bytes;
        (void)ftk_file_read_around(salvage->file, salvage->window,
                                   (size_t)(salvage->window_end - salvage->window_at),
                                   RFL_BLOCK + salvage->window_at);
    }
    *size_out = salvage->window_end - at;
    return salvage->window + (at - salvage->window_at);
}

/* The record at the place at hand, if its LSN is this one; NULL: there is none. */
static uint8_t *
record_get(struct rfl_salvage *salvage, uint64_t lsn, struct rfl__record_header *header_out,
           uint64_t *size_out)
{
    uint64_t lsn_end = lsn + (salvage->area_bytes - salvage->at), available;
    enum rfl__verdict verdict = RFL__MORE;
    uint8_t *bytes = NULL;

    for (*size_out = RFL_RECORD_HEADER; verdict == RFL__MORE;) {
        bytes = window_get(salvage, *size_out, &available);
        verdict =
            rfl__record_check(bytes, available, lsn, lsn_end, salvage->seed, header_out, size_out);
    }
    if (verdict == RFL__BAD && *size_out <= RFL_BODY_MAX + RFL_BLOCK)
        salvage->work += *size_out;
    return verdict == RFL__GOOD ? bytes : NULL;
}

static bool
has_room(const struct rfl_salvage *salvage)
{
    return salvage->at + RFL_RECORD_HEADER <= salvage->area_bytes &&
           salvage->work < SEARCH_WORK_MAX;
}

/* The LSN that a record at the place at hand says it has. */
static uint64_t
lsn_named(struct rfl_salvage *salvage)
{
    uint64_t available;

    return ftk_get_le64(window_get(salvage, RFL_RECORD_HEADER, &available) + RFL_RECORD_LSN);
}

/* A segment without a header: its first whole record says where it begins. */
static bool
segment_place(struct rfl_salvage *salvage)
{
    struct rfl__record_header header;
    uint64_t size;

    for (; has_room(salvage); salvage->at += 8) {
        uint64_t lsn = lsn_named(salvage);
        if (lsn < salvage->at || lsn > INT64_MAX || (lsn - salvage->at) % RFL_BLOCK != 0 ||
            record_get(salvage, lsn, &header, &size) == NULL)
            continue;
        salvage->lsn_begin = lsn - salvage->at;
        return true;
    }
    return false;
}

static void
chain_break(struct rfl_salvage *salvage, bool damaged)
{
    if (salvage->broken)
        return;
    salvage->broken = true;
    damaged |= salvage->lsn < salvage->lsn_watermark || salvage->image_failed;
    salvage->last_break = (struct rfl_break){salvage->last_break.count + 1, salvage->lsn, damaged};
}

/* The next segment that reaches beyond the chain.  Its errors are those of file_next. */
static ftk_status
segment_next(struct rfl_salvage *salvage)
{
    struct rfl__segment_header header;
    ftk_status rc;

    while ((rc = file_next(salvage)) == FTK_OK) {
        bool headed = header_get(salvage, salvage->identity, &header);
        uint64_t bytes = headed ? header.segment_bytes : salvage->file_bytes;
        salvage->area_bytes = bytes < RFL_BLOCK ? 0 : RFL_ALIGN_DOWN(bytes, RFL_BLOCK) - RFL_BLOCK;
        salvage->at = salvage->work = salvage->window_at = salvage->window_end = 0;
        salvage->lsn_begin = headed ? header.lsn_begin : 0;
        if (!headed && !segment_place(salvage))
            continue;
        if (salvage->lsn == RFL_SALVAGE_OLDEST)
            salvage->lsn = headed ? header.lsn_records : salvage->lsn_begin + salvage->at;
        if (salvage->lsn_begin + salvage->area_bytes < salvage->lsn + RFL_RECORD_HEADER)
            continue;
        if (salvage->lsn_begin >= salvage->lsn + RFL_RECORD_HEADER)
            chain_break(salvage, true);
        if (salvage->lsn_begin > salvage->lsn && !salvage->broken)
            salvage->lsn = salvage->lsn_begin; /* no filler had room */
        salvage->at = salvage->lsn > salvage->lsn_begin ? salvage->lsn - salvage->lsn_begin : 0;
        break;
    }
    return rc;
}

/* ---- records --------------------------------------------------------------------------------- */

/* Where the chain breaks a record has begun, or nobody can tell. */
static bool
place_is_damaged(struct rfl_salvage *salvage)
{
    uint8_t bytes[RFL_RECORD_HEADER];

    return ftk_file_read(salvage->file, bytes, sizeof(bytes), RFL_BLOCK + salvage->at) != FTK_OK ||
           ftk_get_le64(bytes + RFL_RECORD_LSN) == salvage->lsn;
}

/* To the next place that has its own LSN where a record would have it, or to the window's end. */
static void
unnamed_pass(struct rfl_salvage *salvage)
{
    uint64_t available, lsn = salvage->lsn_begin + salvage->at, passed = 8;
    const uint8_t *named = window_get(salvage, RFL_RECORD_HEADER, &available) + RFL_RECORD_LSN;

    while (passed + RFL_RECORD_HEADER <= available && ftk_get_le64(named + passed) != lsn + passed)
        passed += 8;
    salvage->at += passed;
    if (RFL_BLOCK + salvage->at >= salvage->file_bytes ||
        RFL_BLOCK + salvage->at >= ftk_file_written_end(salvage->file))
        salvage->at = salvage->area_bytes;
    if (salvage->lsn_mapped <= lsn)
        salvage->lsn_mapped = rfl__mapped_next(salvage->image, lsn);
    if (salvage->lsn_mapped < salvage->lsn_begin + salvage->at)
        salvage->at = salvage->lsn_mapped - salvage->lsn_begin;
}

static void
chain_add(struct rfl_salvage *salvage, const struct rfl__record_header *header, const uint8_t *body,
          uint64_t size)
{
    uint32_t before =
        header->flags == RFL_FLAG_EPOCH ? ftk_get_le32(body + RFL_EPOCH_SALT_BEFORE) : header->salt;

    if (salvage->salt_known && before != salvage->salt) /* an earlier open has left it */
        chain_break(salvage, false);
    if (salvage->last_break.count > 0 && header->lsn_durable > salvage->last_break.lsn)
        salvage->last_break.damaged = true;
    salvage->salt = header->salt;
    salvage->salt_known = true;
    salvage->broken = false;
    salvage->at += size;
    salvage->lsn = header->lsn + size;
}

void
rfl_salvage_decrypt(struct rfl_salvage *salvage, struct ftk_cipher *cipher)
{
    salvage->cipher = cipher;
    salvage->lsn_passed = salvage->lsn;
}

/* A record that is not authentic counts as damage, and so does one that is missing before it. */
static bool
body_decrypt(struct rfl_salvage *salvage, struct rfl__record_header *header, uint8_t *body,
             uint64_t size)
{
    uint64_t link;

    if (!rfl__body_decrypt(salvage->cipher, salvage->seed, header, body, &link))
        return false;
    if (link > salvage->lsn_passed)
        chain_break(salvage, true);
    salvage->lsn_passed = header->lsn + size;
    return true;
}

/* The record at this place: the segment's, unless only the mapped buffer continues the chain. */
static uint8_t *
record_next(struct rfl_salvage *salvage, struct rfl__record_header *header, uint64_t *size)
{
    const struct rfl__mapped_wanted wanted = {salvage->seed, salvage->lsn_begin + salvage->at,
                                              salvage->lsn_begin + salvage->area_bytes,
                                              salvage->salt};
    uint8_t *bytes = record_get(salvage, wanted.lsn, header, size), *mapped;

    if (bytes != NULL && (!salvage->salt_known || rfl__record_follows(bytes, wanted.salt)))
        return bytes;
    mapped = rfl__mapped_find(salvage->image, wanted, header, size);
    return mapped != NULL ? mapped : bytes;
}

void
rfl_salvage_salt_set(struct rfl_salvage *salvage, uint32_t salt)
{
    salvage->salt = salt;
}

ftk_status
rfl_salvage_next(struct rfl_salvage *salvage, struct rfl_record *record_out)
{
    struct rfl__record_header header;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK) {
        uint8_t *bytes;
        uint64_t size;
        if (!has_room(salvage)) {
            /* A segment that ends with a filler has a successor before the filler is written. */
            bool due = salvage->file == NULL || salvage->at == salvage->area_bytes;
            rc = segment_next(salvage);
            if (rc == FTK_NOTFOUND)
                chain_break(salvage, due);
            continue;
        }
        bytes = record_next(salvage, &header, &size);
        if (bytes != NULL && header.kind != 0 && salvage->cipher != NULL &&
            !body_decrypt(salvage, &header, bytes + RFL_RECORD_HEADER, size))
            bytes = NULL;
        if (bytes == NULL) {
            chain_break(salvage, !salvage->broken && place_is_damaged(salvage));
            unnamed_pass(salvage);
            continue;
        }
        chain_add(salvage, &header, bytes + RFL_RECORD_HEADER, size);
        if (header.kind == 0)
            continue;
        *record_out = (struct rfl_record){.lsn = header.lsn,
                                          .lsn_end = salvage->lsn,
                                          .stream = header.stream,
                                          .kind = header.kind,
                                          .body = bytes + RFL_RECORD_HEADER,
                                          .body_size = header.body_size};
        break;
    }
    return rc;
}

const struct rfl_break *
rfl_salvage_break(const struct rfl_salvage *salvage)
{
    return &salvage->last_break;
}

ftk_status
rfl_salvage_open(struct ftk_dir *dir, const uint8_t identity[16], uint64_t lsn,
                 struct rfl_salvage **salvage_out)
{
    struct rfl_salvage *salvage = NULL;
    ftk_status rc;

    *salvage_out = NULL;
    FTK_TRY(FTK_NEW(&salvage));
    salvage->dir = dir;
    memcpy(salvage->identity, identity, sizeof(salvage->identity));
    salvage->seed = rfl__record_seed(identity);
    salvage->lsn = lsn;
    FTK_TRY(ftk_alloc(WINDOW_BYTES, (void **)&salvage->window));
    FTK_TRY(rfl__watermark_peek(dir, salvage->seed, &salvage->lsn_watermark));
    rc = rfl__mapped_load(dir, &salvage->image);
    salvage->image_failed = rc != FTK_OK;
    FTK_TRY(rc == FTK_NOMEM ? rc : FTK_OK);
    FTK_TRY(ftk_dir_list(dir, name_note, salvage));
    if (salvage->count > 1)
        qsort(salvage->numbers, salvage->count, sizeof(*salvage->numbers), ftk_u64_order);
    *salvage_out = salvage;
    salvage = NULL;
out:
    rfl_salvage_close(salvage);
    return rc;
}

void
rfl_salvage_close(struct rfl_salvage *salvage)
{
    if (salvage == NULL)
        return;
    ftk_file_close(salvage->file);
    ftk_free(salvage->window);
    ftk_free(salvage->image);
    ftk_free(salvage->numbers);
    ftk_free(salvage);
}

ftk_status
rfl_salvage_has(struct ftk_dir *dir, const uint8_t identity[16], uint64_t lsn, bool *has_out)
{
    struct rfl_salvage *salvage = NULL;
    struct rfl__segment_header header;
    ftk_status rc;

    *has_out = false;
    FTK_TRY(rfl_salvage_open(dir, identity, lsn, &salvage));
    while (!*has_out && (rc = file_next(salvage)) == FTK_OK)
        *has_out = header_get(salvage, identity, &header) && header.lsn_records <= lsn &&
                   lsn - header.lsn_begin < header.segment_bytes - RFL_BLOCK;
out:
    rfl_salvage_close(salvage);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

ftk_status
rfl_salvage_identity(struct ftk_dir *dir, uint8_t identity_out[16])
{
    struct rfl_salvage *salvage = NULL;
    struct rfl__segment_header header;
    ftk_status rc;

    memset(identity_out, 0, sizeof(header.identity));
    FTK_TRY(rfl_salvage_open(dir, identity_out, RFL_SALVAGE_OLDEST, &salvage));
    do
        FTK_TRY(file_next(salvage));
    while (!header_get(salvage, NULL, &header));
    memcpy(identity_out, header.identity, sizeof(header.identity));
out:
    rfl_salvage_close(salvage);
    return rc;
}
