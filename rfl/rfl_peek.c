/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_peek.c -- see rfl/rfl_peek.h. */
#include "rfl/rfl_peek.h"

#include <inttypes.h>

#include "ftk/mem.h"
#include "rfl/rfl_branch.h"
#include "rfl/rfl_mapped.h"

struct peek {
    struct rfl_log *log;
    const struct ftk_dir *dir;
    uint64_t lsn_start, lsn_end;
};

static void
segment_insert(struct rfl_log *log, struct rfl__segment *segment)
{
    struct rfl__segment **link = &log->oldest;

    while (*link != NULL && (*link)->number < segment->number)
        link = &(*link)->next;
    segment->next = *link;
    *link = segment;
}

/* A segment may be recycled at any moment.  One that is needed then shows as a gap. */
static ftk_status
name_look(void *context, const char *name)
{
    const struct peek *peek = context;
    struct rfl__segment_header header;
    struct rfl__segment *segment = NULL;
    struct ftk_file *file = NULL;
    uint64_t number;
    ftk_status rc;

    if (!rfl__name_parse(name, RFL_SEGMENT_SUFFIX, &number))
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(peek->dir, name, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(rfl__segment_header_read(file, &header));
    if (header.number != number || rfl__header_lsn_end(&header) <= peek->lsn_start ||
        header.lsn_begin >= peek->lsn_end ||
        memcmp(header.identity, peek->log->identity, sizeof(header.identity)) != 0)
        goto out;
    FTK_TRY(FTK_NEW(&segment));
    *segment = (struct rfl__segment){.dir = peek->dir,
                                     .number = number,
                                     .lsn_begin = header.lsn_begin,
                                     .lsn_records = header.lsn_records,
                                     .lsn_end = rfl__header_lsn_end(&header)};
    segment_insert(peek->log, segment);
    rc = ftk_strdup(file->path, &segment->path);
out:
    ftk_file_close(file);
    return rc == FTK_NOTFOUND || rc == FTK_CORRUPT || rc == FTK_FOREIGN ? FTK_OK : rc;
}

ftk_status
rfl_peek_open(struct ftk_dir *dir, const uint8_t identity[16], struct ftk_cipher *cipher,
              uint64_t lsn_start, uint64_t lsn_end, struct rfl_log **log_out)
{
    struct rfl_options options = {
        .disk = dir->disk, .dir = dir->path, .cipher = cipher, .read_only = true};
    struct peek peek = {.dir = dir, .lsn_start = lsn_start, .lsn_end = lsn_end};
    uint64_t reached = lsn_start;
    ftk_status rc;

    FTK_ASSERT(lsn_start < lsn_end);
    memcpy(options.identity, identity, sizeof(options.identity));
    FTK_TRY(rfl__log_new(&options, &peek.log));
    /* The salt is not known, so the buffer wins for the first record.  It is the present or the
     * last writer's own, because each open removes an older one before it appends. */
    FTK_TRY(rfl__mapped_load(dir, &peek.log->mapped.image));
    FTK_TRY(ftk_dir_list(dir, name_look, &peek));
    for (struct rfl__segment *s = peek.log->oldest; s != NULL && s->lsn_records <= reached;
         s = s->next) {
        reached = s->lsn_end;
        peek.log->last = s;
    }
    if (reached < lsn_end)
        FTK_TRY(
            FTK_FAIL(FTK_CORRUPT, "%s has no log segment with LSN %" PRIu64, dir->path, reached));
    peek.log->lsn_end = lsn_end;
    peek.log->lsn_written = lsn_end;
    *log_out = peek.log;
    peek.log = NULL;
out:
    rfl_peek_close(peek.log);
    return rc;
}

void
rfl_peek_close(struct rfl_log *log)
{
    rfl__log_free(log);
}
