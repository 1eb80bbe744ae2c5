/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_tail.c -- see rfl/rfl_tail.h.
 *
 * The writer may append, recycle or be replaced at any moment.  A record that passes its checksum,
 * has its own LSN and continues the salts is part of the log (README.md, invariant 1).  Each read
 * first finds the record that ends at its position again, so it notices another history.
 */
#include "rfl/rfl_tail.h"

#include <inttypes.h>

#include "ftk/mem.h"
#include "rfl/rfl_branch.h"
#include "rfl/rfl_mapped.h"

enum {
    RUN_LSN = RFL_SEGMENT_HEADER_USED,
    RUN_LSN_END = RUN_LSN + 8,
    RUN_SIZE = RUN_LSN_END + 8,
    RUN_HEADER = RUN_SIZE + 8,
};

/* ---- reading --------------------------------------------------------------------------------- */

struct reading {
    struct rfl_tail tail;
    struct ftk_dir *dir;
    struct ftk_buffer *runs;
    size_t size_end;
    uint64_t lsn_wanted;
    struct rfl__segment_header header; /* of the segment with that LSN; number 0: there is none */
    bool ends_there;                   /* a segment ends at that LSN */
};

static ftk_status
name_look(void *context, const char *name)
{
    struct reading *reading = context;
    struct rfl__segment_header header;
    struct ftk_file *file = NULL;
    uint64_t number;
    ftk_status rc = FTK_OK;

    if (reading->header.number != 0 || !rfl__name_parse(name, RFL_SEGMENT_SUFFIX, &number))
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(reading->dir, name, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(rfl__segment_header_read(file, &header));
    if (header.number != number ||
        memcmp(header.identity, reading->tail.identity, sizeof(header.identity)) != 0)
        goto out;
    reading->ends_there |= rfl__header_lsn_end(&header) == reading->lsn_wanted;
    if (header.lsn_records <= reading->lsn_wanted &&
        reading->lsn_wanted < rfl__header_lsn_end(&header))
        reading->header = header;
out:
    ftk_file_close(file);
    return rc == FTK_NOTFOUND || rc == FTK_CORRUPT || rc == FTK_FOREIGN ? FTK_OK : rc;
}

static ftk_status
segment_find(struct reading *reading, uint64_t lsn)
{
    reading->lsn_wanted = lsn;
    reading->header.number = 0;
    reading->ends_there = false;
    return ftk_dir_list(reading->dir, name_look, reading);
}

/* Scan up to the tail's position, which lies inside the scan's segment. */
static ftk_status
position_check(const struct rfl_tail *tail, struct rfl__scan *scan)
{
    enum rfl__verdict verdict = RFL__GOOD;
    struct rfl__record_header header;
    const uint8_t *body;
    ftk_status rc = FTK_OK;

    while (verdict == RFL__GOOD && scan->lsn < tail->lsn)
        FTK_TRY(rfl__scan_next(scan, &verdict, &header, &body));
    if (scan->lsn != tail->lsn || (tail->salt != 0 && scan->salt != tail->salt))
        rc = FTK_FAIL(FTK_GAP,
                      "the log has another history at LSN %" PRIu64
                      ": it lost its end in a crash, or was replaced by a copy",
                      tail->lsn);
out:
    return rc;
}

static void
record_copy(struct reading *reading, size_t *run_inout, const struct rfl__scan *scan,
            const struct rfl__record_header *header, const uint8_t *body)
{
    struct ftk_buffer *runs = reading->runs;
    uint8_t block[RFL_BLOCK];

    if (*run_inout == SIZE_MAX) {
        *run_inout = runs->size;
        rfl__segment_encode(&reading->header, block);
        ftk_put_le64(block + RUN_LSN, header->lsn);
        ftk_buffer_add(runs, block, RUN_HEADER);
    }
    ftk_buffer_add(runs, body - RFL_RECORD_HEADER,
                   scan->filled ? RFL_RECORD_HEADER : (size_t)(scan->lsn - header->lsn));
    if (runs->failed)
        return;
    ftk_put_le64(runs->bytes + *run_inout + RUN_LSN_END, scan->lsn);
    ftk_put_le64(runs->bytes + *run_inout + RUN_SIZE, runs->size - *run_inout - RUN_HEADER);
}

/* *verdict_out: RFL__GOOD at the size limit, RFL__MORE at the segment's end, else RFL__BAD. */
static ftk_status
segment_read(struct reading *reading, const struct rfl_log *log, enum rfl__verdict *verdict_out)
{
    struct rfl_tail *tail = &reading->tail;
    struct rfl__segment segment = {.dir = reading->dir,
                                   .lsn_begin = reading->header.lsn_begin,
                                   .lsn_records = reading->header.lsn_records,
                                   .lsn_end = rfl__header_lsn_end(&reading->header)};
    const bool inside = tail->lsn > segment.lsn_records;
    const bool hinted = inside && tail->lsn_last > segment.lsn_records;
    struct rfl__scan scan;
    size_t run = SIZE_MAX;
    ftk_status rc;

    FTK_ASSERT(tail->lsn_last <= tail->lsn && tail->lsn < segment.lsn_end);
    FTK_TRY(rfl__scan_init(&scan, log));
    FTK_TRY(rfl__name_path(log->dir, reading->header.number, RFL_SEGMENT_SUFFIX, &segment.path));
    FTK_TRY(rfl__scan_enter(&scan, &segment, hinted ? tail->lsn_last : segment.lsn_records));
    if (inside) {
        FTK_TRY(position_check(tail, &scan));
    } else {
        scan.salt = tail->salt;
        scan.salt_known = tail->salt != 0;
    }
    do {
        struct rfl__record_header header;
        const uint8_t *body;

        FTK_TRY(rfl__scan_next(&scan, verdict_out, &header, &body));
        if (*verdict_out != RFL__GOOD)
            break;
        if (reading->runs != NULL)
            record_copy(reading, &run, &scan, &header, body);
        tail->lsn = scan.lsn;
        tail->salt = scan.salt;
        tail->lsn_last = header.lsn;
    } while (reading->runs == NULL || reading->runs->size < reading->size_end);
out:
    rfl__scan_release(&scan);
    ftk_free(segment.path);
    return rc;
}

ftk_status
rfl_tail_read(struct rfl_tail *tail, struct ftk_dir *dir, uint64_t lsn_known, size_t size_max,
              struct ftk_buffer *runs, bool *more_out)
{
    struct rfl_options options = {.disk = dir->disk, .dir = dir->path, .read_only = true};
    struct reading reading = {.tail = *tail, .dir = dir, .runs = runs};
    enum rfl__verdict verdict = RFL__MORE;
    struct rfl_log *log = NULL;
    uint64_t lsn_durable;
    ftk_status rc;

    *more_out = false;
    reading.size_end = runs != NULL ? runs->size + size_max : 0;
    memcpy(options.identity, tail->identity, sizeof(options.identity));
    FTK_TRY(rfl__log_new(&options, &log));
    FTK_TRY(rfl__watermark_peek(dir, log->seed, &lsn_durable)); /* before any record is read */
    FTK_TRY(rfl__mapped_load(dir, &log->mapped.image));
    log->salt = tail->salt;
    FTK_TRY(segment_find(&reading, tail->lsn));
    if (reading.header.number == 0 && !reading.ends_there)
        FTK_TRY(FTK_FAIL(FTK_GAP, "the database no longer has its log at LSN %" PRIu64, tail->lsn));
    while (verdict == RFL__MORE && reading.header.number != 0) {
        FTK_TRY(segment_read(&reading, log, &verdict));
        if (verdict == RFL__MORE)
            FTK_TRY(segment_find(&reading, rfl__header_lsn_end(&reading.header)));
    }
    if (lsn_durable > lsn_known)
        lsn_known = lsn_durable;
    /* Records that were read are returned first.  A segment's last bytes may hold no record. */
    if (reading.tail.lsn == tail->lsn && lsn_known >= tail->lsn + RFL_RECORD_HEADER)
        FTK_TRY(FTK_FAIL(FTK_GAP, "the log is missing or damaged after LSN %" PRIu64, tail->lsn));
    if (runs != NULL)
        FTK_TRY(ftk_buffer_status(runs));
    *more_out = verdict == RFL__GOOD || lsn_known >= reading.tail.lsn + RFL_RECORD_HEADER;
    *tail = reading.tail;
out:
    rfl__log_free(log);
    return rc;
}

bool
rfl_runs_are_internal(struct ftk_span runs)
{
    struct ftk_reader reader = {.left = runs};

    while (reader.left.size > 0) {
        struct ftk_reader records = {0};

        (void)ftk_reader_span(&reader, RUN_SIZE);
        records.left = ftk_reader_span(&reader, ftk_reader_u64(&reader));
        while (records.left.size > 0) {
            const uint8_t *header = ftk_reader_span(&records, RFL_RECORD_HEADER).bytes;

            if (records.failed || header[RFL_RECORD_KIND] != 0)
                return false;
            if (header[RFL_RECORD_FLAGS] & RFL_FLAG_FILLER) /* its body is not copied */
                continue;
            const uint64_t size = rfl__record_bytes(ftk_get_le32(header + RFL_RECORD_BODY_SIZE));

            (void)ftk_reader_span(&records, size - RFL_RECORD_HEADER);
        }
        if (reader.failed || records.failed)
            return false;
    }
    return true;
}

/* ---- rebuilding ------------------------------------------------------------------------------ */

/* Write to the segment, and create it as a sparse file if it is new. */
static ftk_status
segment_write(struct rfl_rebuild *rebuild, const struct rfl__segment_header *header, uint64_t lsn,
              struct ftk_span records)
{
    struct ftk_file *file = NULL;
    uint8_t block[RFL_BLOCK];
    char *name = NULL;
    ftk_status rc;

    FTK_TRY(rfl__name_path("", header->number, RFL_SEGMENT_SUFFIX, &name));
    FTK_TRY(ftk_file_open_in(rebuild->dir, name, FTK_OPEN_CREATE | FTK_OPEN_PRIVATE, &file));
    rfl__segment_encode(header, block);
    FTK_TRY(ftk_file_write(file, block, sizeof(block), 0));
    FTK_TRY(ftk_file_truncate(file, header->segment_bytes));
    if (records.size > 0)
        FTK_TRY(ftk_file_write(file, records.bytes, records.size,
                               RFL_BLOCK + (lsn - header->lsn_begin)));
    rebuild->number = header->number;
out:
    ftk_file_close(file);
    ftk_free(name);
    return rc;
}

/* The start lies in the unused last bytes of the segment before `next`.  A view accepts it only
 * where a record ends, so it gets a short segment of close records. */
static ftk_status
lead_in_write(struct rfl_rebuild *rebuild, const struct rfl__segment_header *next)
{
    const uint64_t step = rfl__record_bytes(0), span = RFL_SEGMENT_BYTES_SHORT - RFL_BLOCK;
    struct rfl__segment_header header = *next;
    uint8_t *records = NULL;
    uint64_t size;
    ftk_status rc;

    if (next->number < 2 || next->lsn_begin < span || rebuild->lsn >= next->lsn_begin)
        return FTK_FAIL(FTK_CORRUPT, "the copy of the log does not begin at its base");
    header.number--;
    header.segment_bytes = RFL_SEGMENT_BYTES_SHORT;
    header.lsn_begin -= span;
    size = (rebuild->lsn - header.lsn_begin) / step * step;
    header.lsn_records = rebuild->lsn - size;
    FTK_TRY(FTK_NEW_ARRAY(&records, size));
    for (uint64_t at = 0; at < size; at += step)
        rfl__record_seal(&(struct rfl__record_header){.lsn = header.lsn_records + at,
                                                      .salt = rebuild->salt,
                                                      .flags = RFL_FLAG_CLOSE},
                         rfl__record_seed(header.identity), records + at);
    rc = segment_write(rebuild, &header, header.lsn_records, (struct ftk_span){records, size});
out:
    ftk_free(records);
    return rc;
}

static ftk_status
run_add(struct rfl_rebuild *rebuild, struct ftk_reader *reader)
{
    const struct ftk_span head = ftk_reader_span(reader, RFL_SEGMENT_HEADER_USED);
    const uint64_t lsn = ftk_reader_u64(reader), lsn_end = ftk_reader_u64(reader);
    struct ftk_span records = ftk_reader_span(reader, ftk_reader_u64(reader));
    const uint64_t skipped = rebuild->lsn > lsn ? rebuild->lsn - lsn : 0;
    struct rfl__segment_header header;
    ftk_status rc;

    if (reader->failed ||
        rfl__segment_decode(head.bytes, head.size, NULL, "run", &header) != FTK_OK ||
        lsn < header.lsn_records || lsn >= lsn_end || lsn_end > rfl__header_lsn_end(&header) ||
        records.size > lsn_end - lsn || rebuild->lsn % 8 != 0)
        return FTK_FAIL(FTK_CORRUPT, "the copy of the log is malformed");
    if (lsn_end <= rebuild->lsn)
        return FTK_OK;
    if (lsn >= rebuild->lsn + RFL_RECORD_HEADER || skipped >= records.size)
        return FTK_FAIL(FTK_CORRUPT, "the copy of the log lacks LSN %" PRIu64, rebuild->lsn);
    if (rebuild->number == 0 && lsn > rebuild->lsn)
        FTK_TRY(lead_in_write(rebuild, &header));
    records = (struct ftk_span){records.bytes + skipped, records.size - (size_t)skipped};
    FTK_TRY(segment_write(rebuild, &header, lsn + skipped, records));
    rebuild->lsn = lsn_end;
    if (lsn_end == rfl__header_lsn_end(&header)) { /* a filler always has a next segment */
        header.number++;
        header.lsn_begin = header.lsn_records = lsn_end;
        header.segment_bytes = RFL_SEGMENT_BYTES_SHORT;
        rc = segment_write(rebuild, &header, lsn_end, (struct ftk_span){0});
    }
out:
    return rc;
}

ftk_status
rfl_rebuild_add(struct rfl_rebuild *rebuild, struct ftk_span runs)
{
    struct ftk_reader reader = {.left = runs};
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && reader.left.size > 0)
        rc = run_add(rebuild, &reader);
    return rc;
}
