/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/space/space_marks.c -- checkpoints that are read beside the writer, by other processes and
 * by backups: engine/space/README.md, rule 9.  The protocol: engine/open/durable_pin.h.
 */
#include <string.h>

#include "engine/space/space_internal.h"
#include "ftk/mem.h"

enum { EXTENT_PAGES_MAX = UINT16_MAX };

static ftk_status
marks_ensure(struct space_marks *marks, size_t count)
{
    ftk_status rc = FTK_OK;

    if (count > marks->capacity) {
        rc = ftk_realloc((void **)&marks->items, 2 * count * sizeof(*marks->items));
        if (rc == FTK_OK)
            marks->capacity = 2 * count;
    }
    return rc;
}

bool
space__marks_see(struct space *space)
{
    if (marks_ensure(&space->marks_seen, space->marks.count) != FTK_OK)
        return false;
    space->marks_seen.count = space->marks.count;
    for (size_t i = 0; i < space->marks.count; i++)
        space->marks_seen.items[i] = space->marks.items[i];
    return true;
}

static void
mark_push(struct space *space, struct space_mark mark)
{
    struct space_marks *marks = &space->marks;

    ftk_mutex_lock(&space->mutex);
    FTK_ASSERT(marks->count < marks->capacity && mark.low > 0 && mark.low <= mark.high);
    FTK_ASSERT(marks->count == 0 || marks->items[marks->count - 1].high < mark.low);
    marks->items[marks->count++] = mark;
    ftk_mutex_unlock(&space->mutex);
}

void
space__marks_add(struct space *space)
{
    uint64_t before = space->durable;

    if (before != 0 && before != space->checkpointing &&
        ftk_file_is_marked(space->file, before, before))
        mark_push(space, (struct space_mark){before, before});
}

ftk_status
space_marks_review(struct space *space)
{
    struct space_marks *marks = &space->marks;
    ftk_status rc;

    for (size_t i = marks->count; i-- > 0;) {
        if (ftk_file_is_marked(space->file, marks->items[i].low, marks->items[i].high))
            continue;
        ftk_mutex_lock(&space->mutex);
        marks->count--;
        memmove(marks->items + i, marks->items + i + 1, (marks->count - i) * sizeof(*marks->items));
        ftk_mutex_unlock(&space->mutex);
    }
    ftk_mutex_lock(&space->mutex);
    rc = marks_ensure(marks, marks->count + 1);
    ftk_mutex_unlock(&space->mutex);
    return rc;
}

/* The free pages, as if the first transaction had made them; none crosses a group's end, for the
 * map pages of the next one lie there. */
static ftk_status
free_extents(const struct space *space, struct space_extents *extents)
{
    uint64_t page = 0, run;

    while ((run = space__run_next(space->avail, &page, space->pages_end)) > 0) {
        ftk_status rc = space_extents_ensure(extents, 1);
        if (rc != FTK_OK)
            return rc;
        run = run < EXTENT_PAGES_MAX ? run : EXTENT_PAGES_MAX;
        space_extents_push(extents, space_extent(page, (uint32_t)run, 1));
        page += run;
    }
    return FTK_OK;
}

/*
 * They die in the durable snapshot, and the one before it is pinned.  That pin also holds each live
 * page that dies later, if an older snapshot can reach it at all.
 */
ftk_status
space_marks_inherit(struct space *space)
{
    struct space_extents extents = {0};
    ftk_status rc;

    FTK_ASSERT(space->durable > 1 && space->limbo.count == 0 && space->hot_count == 0);
    FTK_TRY(marks_ensure(&space->marks, 1));
    FTK_TRY(space_commit_prepare(space));
    FTK_TRY(free_extents(space, &extents));
    mark_push(space, (struct space_mark){1, space->durable - 1});
    if (extents.count == 0)
        goto out;
    ftk_mutex_lock(&space->mutex);
    space->limbo.items[space->limbo.count++] =
        (struct space_batch){.snapshot = space->durable, .extents = extents};
    extents = (struct space_extents){0};
    memset(space->avail, 0, (space->pages_end + 63) / 64 * sizeof(*space->avail));
    for (size_t i = 0; i < space->group_count; i++)
        space->groups[i].avail = space->groups[i].run_max = 0;
    space->pages_pending = space->pages_avail;
    space->pages_avail = 0;
    space__stats_show(space);
    ftk_mutex_unlock(&space->mutex);
    FTK_DEBUG_ASSERT_SOUND(space_check(space));
out:
    space_extents_release(&extents);
    return rc;
}

void
space_follow(struct space *space, struct space *newer, void (*publish)(void *context),
             void *context)
{
    uint64_t *live = space->live;
    uint64_t pages_end = space->shown.pages_end;

    FTK_ASSERT(space->read_only && newer->read_only);
    ftk_mutex_lock(&space->mutex);
    space->live = newer->live;
    space->group_count = newer->group_count;
    space->shown = newer->shown;
    if (space->shown.pages_end < pages_end) /* older snapshots may still be read */
        space->shown.pages_end = pages_end;
    publish(context);
    ftk_mutex_unlock(&space->mutex);
    newer->live = live;
}
