/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/edit_testing.h -- a record as a list of items, edits of it, and edits
 * by chance.
 */
#ifndef TESTS_UNIT_EDIT_TESTING_H
#define TESTS_UNIT_EDIT_TESTING_H

#include <stdlib.h>

#include "tests/support/record_testing.h"

enum { MODEL_FIELDS = 24, MODEL_ITEMS_MAX = 1500, DRAWN_MAX = 8, POOL_BYTES = 1 << 16 };

#define PATH(...) (kiln_step[]){__VA_ARGS__}, sizeof((kiln_step[]){__VA_ARGS__}) / sizeof(kiln_step)

struct model {
    size_t count;
    kiln_item items[MODEL_ITEMS_MAX];
};

/* Fields 1, 5, 9 ... are numbers, then come texts, bytes and groups. */
static inline kiln_type
model_type(kiln_field field)
{
    static const kiln_type types[] = {KILN_GROUP, KILN_INT, KILN_TEXT, KILN_BYTES};

    return types[field % 4];
}

/* Letters, for texts and bytes. */
static inline const char *
model_pool(void)
{
    static char pool[2 * POOL_BYTES];

    for (size_t i = pool[0] == 0 ? 0 : sizeof pool; i < sizeof pool; i++)
        pool[i] = (char)('a' + (i * i >> 3) % 26);
    return pool;
}

static inline kiln_item
int_item(kiln_field field, int64_t value)
{
    return (kiln_item){.field = field, .type = KILN_INT, .integer = value};
}

static inline kiln_record *
record_of(const kiln_item *items, size_t count)
{
    kiln_record *record;

    OK(kiln_record_new(&record));
    OK(kiln_record_append(record, items, count));
    return record;
}

/* Body and table are those that appends make of the model. */
static inline bool
model_is(const struct model *model, const kiln_record *record)
{
    kiln_record *wanted = record_of(model->items, model->count);
    bool same = wanted->body_bytes == record->body_bytes && model->count == record->item_count &&
                (model->count == 0 ||
                 (memcmp(wanted->body, record->body, wanted->body_bytes) == 0 &&
                  memcmp(wanted->items, record->items, model->count * sizeof *record->items) == 0));

    kiln_record_free(wanted);
    return same;
}

static inline void
model_copy(struct model *to, const struct model *from)
{
    to->count = from->count;
    memcpy(to->items, from->items, from->count * sizeof *from->items);
}

static inline size_t
model_after(const struct model *model, size_t at)
{
    size_t end = at + 1;

    while (end < model->count && model->items[end].depth > model->items[at].depth)
        end++;
    return end;
}

static inline void
model_splice(struct model *model, size_t first, size_t end, const kiln_item *items, size_t count,
             uint32_t depth)
{
    REQUIRE(model->count - (end - first) + count <= MODEL_ITEMS_MAX);
    memmove(model->items + first + count, model->items + end,
            (model->count - end) * sizeof *model->items);
    model->count = model->count - (end - first) + count;
    for (size_t i = 0; i < count; i++) {
        model->items[first + i] = items[i];
        model->items[first + i].depth += depth;
    }
}

/* The edit's last step has led to `at`, or to no occurrence and the end of its group. */
static inline kiln_status
model_finish(struct model *model, const kiln_edit *edit, size_t at, bool there, size_t end)
{
    uint32_t depth = edit->path_count - 1;
    const kiln_step *step = &edit->path[depth];

    if (!there && (edit->kind == KILN_EDIT_INSERT ||
                   (edit->kind == KILN_EDIT_REMOVE && step->nth != KILN_EVERY)))
        return KILN_NOTFOUND;
    if (there && edit->kind == KILN_EDIT_INCREMENT) {
        model->items[at].integer += edit->items[0].integer;
        return KILN_OK;
    }
    for (size_t i = end; there && step->nth == KILN_EVERY && --i > at;)
        if (model->items[i].depth == depth && model->items[i].field == step->field)
            model_splice(model, i, model_after(model, i), NULL, 0, 0);
    model_splice(model, at, there && edit->kind != KILN_EDIT_INSERT ? model_after(model, at) : at,
                 edit->items, edit->item_count, depth);
    return KILN_OK;
}

/* After an error the model may have changed. */
static inline kiln_status
model_edit(struct model *model, const kiln_edit *edit)
{
    size_t first = 0, end = model->count;

    for (uint32_t depth = 0; depth < edit->path_count; depth++) {
        const kiln_step *step = &edit->path[depth];
        const kiln_item group = {.field = step->field, .type = KILN_GROUP};
        size_t places[MODEL_ITEMS_MAX], met = 0, nth = step->nth;
        for (size_t i = first; i < end; i = model_after(model, i))
            if (model->items[i].field == step->field)
                places[met++] = i;
        if (nth >= KILN_EVERY)
            nth = nth == KILN_LAST && met > 0 ? met - 1 : 0;
        if (nth > met)
            return KILN_NOTFOUND;
        places[met] = end;
        if (depth == edit->path_count - 1 && edit->kind != KILN_EDIT_APPEND)
            return model_finish(model, edit, places[nth], nth < met, end);
        if (nth == met && (edit->kind == KILN_EDIT_REMOVE || edit->kind == KILN_EDIT_INSERT))
            return KILN_NOTFOUND;
        if (nth == met)
            model_splice(model, end, end, &group, 1, depth);
        first = places[nth] + 1;
        end = model_after(model, places[nth]);
    }
    model_splice(model, end, end, edit->items, edit->item_count, edit->path_count);
    return KILN_OK;
}

/* ---- by chance ------------------------------------------------------------------------------- */

static inline kiln_field
field_draw(struct ftk_random *random)
{
    return 1 + (kiln_field)ftk_random_below(random, ftk_random_below(random, 2) ? 8 : MODEL_FIELDS);
}

static inline kiln_item
item_draw(struct ftk_random *random, kiln_field field, uint32_t depth)
{
    static const uint32_t sizes[] = {1, 16, 16, 140, 140, 140, 700, 700, 5000};
    kiln_item item = {.field = field, .type = model_type(field), .depth = depth};
    uint32_t most = sizes[ftk_random_below(random, 9)];

    if (item.type == KILN_BYTES && ftk_random_below(random, 20) == 0)
        most = 40000;
    if (item.type == KILN_INT)
        item.integer = (int64_t)ftk_random_below(random, most) - 3;
    else if (item.type != KILN_GROUP)
        item.data = (kiln_slice){model_pool() + ftk_random_below(random, 50),
                                 ftk_random_below(random, most)};
    return item;
}

/* Whole items of this field, or with 0 of any. */
static inline size_t
items_draw(struct ftk_random *random, kiln_field field, kiln_item *items, size_t count)
{
    uint32_t depth = 0;

    for (size_t i = 0; i < count; i++) {
        if (depth > 0 && ftk_random_below(random, 3) == 0)
            depth = (uint32_t)ftk_random_below(random, depth);
        items[i] = item_draw(random, depth == 0 && field != 0 ? field : field_draw(random), depth);
        depth += items[i].type == KILN_GROUP && depth < 3;
    }
    return count;
}

struct drawn {
    kiln_step path[4];
    kiln_item items[DRAWN_MAX];
};

static inline uint32_t
nth_draw(struct ftk_random *random, uint32_t depth)
{
    uint64_t choice = ftk_random_below(random, 8);

    if (choice < 3)
        return choice == 0 ? KILN_LAST : 0;
    return (uint32_t)ftk_random_below(random, depth == 0 && choice > 5 ? 20 : 2);
}

/* A well-formed edit; its path and its items are in `drawn`. */
static inline kiln_edit
edit_draw(struct ftk_random *random, const struct model *model, struct drawn *drawn)
{
    kiln_edit edit = {.path = drawn->path, .items = drawn->items};
    size_t count = ftk_random_below(random, 2) ? 1 : ftk_random_below(random, DRAWN_MAX + 1);
    kiln_field field = field_draw(random);

    edit.kind = 1 + (uint32_t)ftk_random_below(random, 5);
    if (model->count > MODEL_ITEMS_MAX - 100)
        edit.kind = KILN_EDIT_REMOVE;
    for (; edit.path_count < 3 && ftk_random_below(random, 3) == 0; edit.path_count++)
        drawn->path[edit.path_count] =
            (kiln_step){(field_draw(random) + 3) / 4 * 4, nth_draw(random, edit.path_count)};
    if (edit.kind == KILN_EDIT_INCREMENT) {
        field = (field - 1) / 4 * 4 + 1;
        count = 1;
    }
    drawn->path[edit.path_count] = (kiln_step){field, nth_draw(random, edit.path_count)};
    if (edit.kind <= KILN_EDIT_REMOVE && ftk_random_below(random, 12) == 0)
        drawn->path[edit.path_count].nth = KILN_EVERY;
    edit.path_count += edit.kind != KILN_EDIT_APPEND;
    if (edit.kind == KILN_EDIT_INSERT || edit.kind == KILN_EDIT_APPEND)
        field = 0;
    if (edit.kind != KILN_EDIT_REMOVE)
        edit.item_count = items_draw(random, field, drawn->items, count);
    return edit;
}

/* Up to three edits, and what they make of a model. */
struct round {
    struct drawn drawn[3];
    kiln_edit edits[3];
    size_t count;
    kiln_status status;
    struct model after; /* with KILN_OK */
};

static inline void
round_draw(struct ftk_random *random, const struct model *model, struct round *round)
{
    round->count = ftk_random_below(random, 2) ? 1 : 1 + ftk_random_below(random, 3);
    round->status = KILN_OK;
    model_copy(&round->after, model);
    for (size_t i = 0; i < round->count; i++) {
        round->edits[i] = edit_draw(random, model, &round->drawn[i]);
        if (round->status == KILN_OK)
            round->status = model_edit(&round->after, &round->edits[i]);
    }
}

#endif
