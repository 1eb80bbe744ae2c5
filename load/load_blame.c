/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_blame.c -- finds the file and line of a duplicate that only the commit reveals.
 *
 * A container checks its unique indexes in sorted batches, and then knows only two ids.  A load
 * keeps nothing for each row.  It notes the *stretches* of files that the transaction has stored,
 * and after a duplicate it reads them again, counting the ids as the container has.
 */
#include <inttypes.h>

#include "engine/records/store/records_block.h"
#include "internal/kiln_frontend.h"
#include "load/load_internal.h"

struct stretch {
    struct load_file *file;
    uint64_t start, end; /* rows of the file before it, and up to its end */
    uint64_t id_last;    /* of the container, before it */
};

/* One of the two records. */
struct twin {
    uint64_t id;
    struct load_file *file; /* NULL: an earlier transaction has stored it */
    char place[96];         /* such as "line 7" */
};

static bool
needs_stretches(const struct load *load)
{
    const struct load_sink *sink = load->sink;

    return sink->defers_unique && !sink->checks_unique && load->files->real != NULL;
}

static struct stretch *
stretches_end(const struct load *load)
{
    return (struct stretch *)(void *)(load->stretches.bytes + load->stretches.size);
}

ftk_status
load__stretch_begin(struct load *load)
{
    struct stretch stretch = {load->file, load->position.rows, load->position.rows, 0};
    ftk_status rc = FTK_OK;

    if (!needs_stretches(load))
        return rc;
    FTK_TRY(kiln_container_id_last(load->sink->txn, load->container, &stretch.id_last));
    ftk_buffer_add(&load->stretches, &stretch, sizeof(stretch));
    rc = ftk_buffer_status(&load->stretches);
out:
    return rc;
}

void
load__stretch_end(struct load *load)
{
    if (load->stretches.size > 0)
        stretches_end(load)[-1].end = load->position.rows;
}

/* Find the twins among a stretch's rows.  The one that is found last becomes twins[0]. */
static ftk_status
stretch_search(struct load *load, const struct stretch *stretch, struct twin twins[2])
{
    struct load_sink *sink = load->sink;
    uint64_t id_last = stretch->id_last;
    ftk_status rc;

    load->file = stretch->file;
    FTK_TRY(load__reader_open(load));
    load_target_restart(&sink->target);
    sink->target.takes_blocks = false;
    sink->target.merged = load->columns;
    FTK_TRY(load->source->bind(load->reader, sink->txn, &sink->target));
    for (uint64_t row = 0; row < stretch->end; row++) {
        const kiln_record *record;
        const char *unit;
        uint64_t id;

        FTK_TRY(load->source->next(load->reader, sink->txn, &record, &id));
        if (record == NULL)
            break;
        if (row < stretch->start)
            continue;
        if (id == 0 || load->request.renumbers)
            id = id_last + 1;
        id_last = id > id_last ? id : id_last;
        if (id != twins[0].id && id != twins[1].id)
            continue;
        if (id == twins[1].id)
            twins[1] = twins[0];
        twins[0] = (struct twin){.id = id, .file = load->file};
        const uint64_t line = load->source->place(load->reader, &unit);

        snprintf(twins[0].place, sizeof(twins[0].place), "%s %" PRIu64, unit, line);
    }
out:
    load__reader_close(load);
    return rc;
}

static ftk_status
twins_find(struct load *load, struct twin twins[2])
{
    ftk_status rc = FTK_OK;

    load__reader_close(load);
    load->options.progress = NULL;
    for (const struct stretch *stretch = (const void *)load->stretches.bytes;
         stretch < stretches_end(load); stretch++) {
        const bool is_last = stretch + 1 == stretches_end(load);
        bool may_have = load->has_ids;

        for (size_t i = 0; i < 2; i++)
            may_have |=
                twins[i].id > stretch->id_last && (is_last || twins[i].id <= stretch[1].id_last);
        if (may_have)
            FTK_TRY(stretch_search(load, stretch, twins));
    }
out:
    return rc;
}

/* The error that storing the record again would give.  It names the index and the values. */
static ftk_status
duplicate_describe(const struct load *load, uint64_t id, uint64_t *other_out)
{
    kiln_record *record = NULL;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_get(load->sink->txn, load->container, id, record));
    rc = kiln_record_check_unique(load->sink->txn, load->container, id, record, other_out);
out:
    kiln_record_free(record);
    return rc;
}

ftk_status
load__duplicates_check(struct load *load)
{
    struct twin twins[2] = {{0}};
    struct ftk_error error;

    if (load->stretches.size == 0)
        return FTK_OK;
    const ftk_status rc = records_batches_check(load->sink->txn, load->container, &twins[0].id);

    if (twins[0].id == 0) {
        ftk_buffer_clear(&load->stretches);
        return rc;
    }
    ftk_error_copy(&error, rc);
    const bool is_found = duplicate_describe(load, twins[0].id, &twins[1].id) == FTK_EXISTS &&
                          twins_find(load, twins) == FTK_OK && twins[0].file != NULL;

    ftk_buffer_clear(&load->stretches);
    if (!is_found || duplicate_describe(load, twins[0].id, &(uint64_t){0}) != FTK_EXISTS) {
        load->blames_no_file = true;
        ftk_error_set(&error);
        return rc;
    }
    ftk_error_copy(&error, rc);
    load->file = twins[0].file;
    if (twins[1].file == NULL)
        return FTK_FAIL(rc, "%s: %s", twins[0].place, error.text);
    return FTK_FAIL(rc, "%s: %s; that record is %s of %s", twins[0].place, error.text,
                    twins[1].place, twins[1].file == load->file ? "the file" : twins[1].file->path);
}
