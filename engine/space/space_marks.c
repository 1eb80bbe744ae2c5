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

/* Extents of these free pages, as if the first transaction had made them.  None crosses a group's
 * end, because the map pages of the next group lie there. */
static ftk_status
free_extents(const struct space *space, const uint64_t *pages, struct space_extents *extents)
{
    uint64_t page = 0, run;

    while ((run = space__run_next(pages, &page, space->pages_end)) > 0) {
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
 * They die in the durable snapshot, and `newest` is pinned.  That pin also holds each live
 * page that dies later, if an older snapshot can reach it at all.
 */
ftk_status
space_marks_inherit(struct space *space, uint64_t newest, const uint64_t *pages)
{
    const size_t words = (space->pages_end + 63) / 64;
    struct space_extents extents = {0};
    uint64_t *kept = NULL;
    ftk_status rc;

    FTK_ASSERT(newest < space->durable && space->limbo.count == 0 && space->hot_count == 0);
    FTK_TRY(marks_ensure(&space->marks, 1));
    FTK_TRY(space_commit_prepare(space));
    FTK_TRY(FTK_NEW_ARRAY(&kept, words));
    for (size_t i = 0; i < words; i++)
        kept[i] = space->avail[i] & (pages != NULL ? pages[i] : UINT64_MAX);
    FTK_TRY(free_extents(space, kept, &extents));
    mark_push(space, (struct space_mark){1, newest});
    if (extents.count == 0)
        goto out;
    ftk_mutex_lock(&space->mutex);
    space->limbo.items[space->limbo.count++] =
        (struct space_batch){.snapshot = space->durable, .extents = extents};
    extents = (struct space_extents){0};
    for (size_t i = 0; i < words; i++) {
        struct space_group *group = &space->groups[i * 64 >> space->group_shift];
        uint32_t count = (uint32_t)__builtin_popcountll(kept[i]);

        space->avail[i] &= ~kept[i];
        group->avail -= count;
        group->run_max = group->avail;
        space->pages_avail -= count;
        space->pages_pending += count;
    }
    space__stats_show(space);
    ftk_mutex_unlock(&space->mutex);
    FTK_DEBUG_ASSERT_SOUND(space_check(space));
out:
    ftk_free(kept);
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
