/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_out_nodes.c -- the tree of an outgoing result's columns, and their values. */
#include <stdarg.h>
#include <stdio.h>

#include "engine/arrow/arrow_out_internal.h"
#include "ftk/decimal.h"
#include "ftk/mem.h"

enum { PATH_BYTES = 96, PROBLEM_BYTES = 160, CAPACITY_FIRST = 16 };

/* ---- the tree -------------------------------------------------------------------------------- */

static void
path_write(const struct arrow_node *node, char path_out[PATH_BYTES]) /* NOLINT(*recursion) */
{
    path_out[0] = 0;
    if (node->depth > 1)
        path_write(node->parent, path_out);
    if (node->is_other)
        return;
    size_t size = strlen(path_out);
    (void)snprintf(path_out + size, PATH_BYTES - size, "%s%s",
                   node->is_element || node->depth <= 1 ? "" : ".",
                   node->is_element ? "[]" : node->name);
}

ftk_status
arrow__column_refuse(const struct arrow_node *node, const char *format, ...)
{
    char path[PATH_BYTES], problem[PROBLEM_BYTES];
    va_list arguments;

    path_write(node, path);
    va_start(arguments, format);
    (void)vsnprintf(problem, sizeof(problem), format, arguments);
    va_end(arguments);
    return FTK_FAIL(FTK_CONSTRAINT, "cannot convert column \"%s\" to Arrow: %s", path, problem);
}

ftk_status
arrow__node_new(struct arrow_out *result, struct arrow_node *parent, struct ftk_text name,
                struct arrow_node **node_out)
{
    struct arrow_node *node;
    ftk_status rc;

    *node_out = NULL;
    if ((result->node_count & (result->node_count - 1)) == 0)
        FTK_TRY(ftk_realloc((void **)&result->nodes,
                            (2 * (size_t)result->node_count + 1) * sizeof(struct arrow_node *)));
    FTK_TRY(FTK_NEW(&node));
    node->number = result->node_count++;
    result->nodes[node->number] = node;
    node->parent = parent;
    node->depth = parent != NULL ? parent->depth + 1 : 0;
    FTK_TRY(ftk_zalloc(name.size + 1, (void **)&node->name));
    memcpy(node->name, name.bytes, name.size);
    *node_out = node;
out:
    return rc;
}

void
arrow__node_free(struct arrow_node *node)
{
    arrow__part_release(&node->part);
    ftk_free((void *)node->members);
    ftk_free(node->name);
    ftk_free(node->format);
    ftk_free(node);
}

ftk_status
arrow__member_add(struct arrow_out *result, struct arrow_node *parent, struct ftk_text name,
                  struct arrow_node **node_out)
{
    ftk_status rc;

    FTK_TRY(ftk_realloc((void **)&parent->members,
                        (parent->member_count + 1) * sizeof(struct arrow_node *)));
    FTK_TRY(arrow__node_new(result, parent, name, node_out));
    parent->members[parent->member_count++] = *node_out;
out:
    return rc;
}

/* Records usually have their fields in one order, so the search begins after the last match. */
struct arrow_node *
arrow__member_find(struct arrow_node *parent, struct ftk_text name)
{
    for (uint32_t left = parent->member_count, at = parent->member_next; left > 0; left--, at++) {
        at = at < parent->member_count ? at : 0;
        struct arrow_node *member = parent->members[at];
        if (!member->is_rest && strlen(member->name) == name.size &&
            memcmp(member->name, name.bytes, name.size) == 0) {
            parent->member_next = at + 1;
            return member;
        }
    }
    return NULL;
}

/* Whether the last entry of the rest has this key, and belongs to the struct's last value. */
static bool
rest_ends_with(const struct arrow_node *rest, struct ftk_text key)
{
    const struct arrow_part *list = &rest->part, *keys = &rest->element->members[0]->part;

    if (list->words[list->count] == list->words[list->count - 1])
        return false;
    const int64_t start = keys->words[keys->count - 1];

    return (size_t)(keys->words[keys->count] - start) == key.size &&
           (key.size == 0 || memcmp(keys->data.bytes + start, key.bytes, key.size) == 0);
}

/* Begin an entry in the rest of a struct's last value.  *node_out takes the entry's values. */
static ftk_status
rest_get(struct arrow_out *result, struct arrow_node *parent, struct ftk_text key,
         struct arrow_node **node_out)
{
    struct arrow_node *entry, *added;
    ftk_status rc;

    if (parent->rest == NULL) {
        FTK_TRY(arrow__member_add(result, parent, (struct ftk_text){"$rest", 5}, &parent->rest));
        parent->rest->is_rest = true;
    }
    FTK_TRY(arrow__array_begin(result, parent->rest, &entry));
    if (entry->member_count == 0) {
        FTK_TRY(arrow__member_add(result, entry, (struct ftk_text){"key", 3}, &added));
        FTK_TRY(arrow__member_add(result, entry, (struct ftk_text){"value", 5}, &added));
    }
    FTK_ASSERT(entry->member_count == 2 && entry->members[0]->part.count == entry->part.count);
    if (!rest_ends_with(parent->rest, key)) { /* otherwise the field repeats */
        FTK_TRY(arrow__push(result, entry, &(kiln_datum){.type = KILN_GROUP}));
        FTK_TRY(arrow__push(result, entry->members[0],
                            &(kiln_datum){KILN_TEXT, (uint32_t)key.size, .data = key.bytes}));
    }
    *node_out = entry->members[1];
out:
    return rc;
}

/* Arrow has no name with a zero byte. */
static bool
takes_member(const struct arrow_out *result, const struct arrow_node *parent, struct ftk_text name)
{
    if (result->node_count >= ARROW_OUT_NODES_MAX || memchr(name.bytes, 0, name.size) != NULL)
        return false;
    return parent == result->root || parent->member_count < ARROW_OUT_MEMBERS_MAX;
}

ftk_status
arrow__member_get(struct arrow_out *result, struct arrow_node *parent, struct ftk_text name,
                  struct arrow_node **node_out)
{
    *node_out = arrow__member_find(parent, name);
    if (*node_out != NULL && *node_out == result->id_column)
        return arrow__column_refuse(*node_out, "a record has a field of that name");
    if (*node_out != NULL && parent == result->root && result->has_twins)
        return FTK_FAIL(FTK_INVALID, "cannot convert records to Arrow: a field is selected twice");
    if (*node_out != NULL)
        (*node_out)->is_remembered = false;
    if (*node_out != NULL || (parent == result->root && result->is_fixed))
        return FTK_OK;
    if (takes_member(result, parent, name))
        return arrow__member_add(result, parent, name, node_out);
    return parent->part.count > 0 ? rest_get(result, parent, name, node_out) : FTK_OK;
}

ftk_status
arrow__element_get(struct arrow_out *result, struct arrow_node *list, struct arrow_node **node_out)
{
    ftk_status rc = FTK_OK;

    if (list->element == NULL)
        FTK_TRY(arrow__node_new(result, list, (struct ftk_text){"item", 4}, &list->element));
    list->element->is_element = true;
out:
    *node_out = list->element;
    return rc;
}

/* ---- parts ----------------------------------------------------------------------------------- */

ftk_status
arrow__part_reserve(struct arrow_part *part, size_t count)
{
    size_t capacity = part->capacity > 0 ? 2 * part->capacity : CAPACITY_FIRST;
    ftk_status rc;

    if (count <= part->capacity && part->capacity > 0)
        return FTK_OK;
    capacity = capacity > count ? capacity : count;
    FTK_TRY(ftk_realloc((void **)&part->kinds, capacity));
    FTK_TRY(ftk_realloc((void **)&part->words, (capacity + 1) * sizeof(int64_t)));
    part->words[0] = 0;
    part->capacity = capacity;
out:
    return rc;
}

/* A null repeats the word before it, which makes it an empty text or list. */
ftk_status
arrow__part_pad(struct arrow_part *part, size_t count)
{
    ftk_status rc = arrow__part_reserve(part, count);

    for (; rc == FTK_OK && part->count < count; part->count++, part->null_count++) {
        part->kinds[part->count] = 0;
        part->words[part->count + 1] = part->words[part->count];
    }
    return rc;
}

void
arrow__part_release(struct arrow_part *part)
{
    ftk_free(part->kinds);
    ftk_free(part->words);
    ftk_buffer_release(&part->data);
    *part = (struct arrow_part){0};
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool
is_number(uint32_t kind)
{
    return kind == KILN_INT || kind == KILN_DOUBLE || kind == ARROW_KIND_DIGITS;
}

/* Let the node have values of this kind.  Returns false if it has others. */
static bool
kind_admit(struct arrow_node *node, uint32_t kind)
{
    const bool are_numbers = is_number(node->kind) && is_number(kind);

    FTK_ASSERT(kind > 0 && kind <= ARROW_KIND_LITERAL);
    if (node->kind != 0 && node->kind != kind && !are_numbers)
        return false;
    if (node->kind == 0 || kind == KILN_DOUBLE)
        node->kind = (uint8_t)kind;
    node->kinds_seen |= (uint16_t)(1U << kind);
    return true;
}

/* The node's last value is ARROW_KIND_OTHER. */
static ftk_status /* NOLINTNEXTLINE(*recursion) */
other_push(struct arrow_out *result, struct arrow_node *node, const kiln_datum *value)
{
    ftk_status rc;

    if (node->other == NULL)
        FTK_TRY(arrow__node_new(result, node, (struct ftk_text){"", 0}, &node->other));
    node->other->is_other = true;
    FTK_TRY(arrow__part_pad(&node->other->part, node->part.count - 1));
    rc = arrow__push(result, node->other, value);
out:
    return rc;
}

ftk_status /* NOLINTNEXTLINE(*recursion) */
arrow__push(struct arrow_out *result, struct arrow_node *node, const kiln_datum *value)
{
    struct arrow_part *part = &node->part;
    uint8_t number[ARROW_DECIMAL_BYTES_MAX];
    uint32_t kind = value->type;
    ftk_status rc = FTK_OK;

    if (kind == KILN_TEXT && node->kind != KILN_TEXT &&
        arrow__digits_convert(&node->target, (struct ftk_text){value->data, value->size}, number))
        kind = ARROW_KIND_DIGITS;
    if (kind != 0 && (node->kinds_seen & 1U << kind) == 0)
        kind = kind_admit(node, kind) ? kind : ARROW_KIND_OTHER;
    if (part->count == part->capacity)
        FTK_TRY(arrow__part_reserve(part, part->count + 1));
    int64_t word = value->integer;
    switch (kind) {
    case KILN_TEXT:
    case KILN_BYTES:
    case ARROW_KIND_LITERAL:
        ftk_buffer_add(&part->data, value->data, value->size);
        result->batch_bytes += value->size;
        word = (int64_t)part->data.size;
        break;
    case ARROW_KIND_DIGITS:
        word = (int64_t)part->data.size;
        ftk_buffer_add(&part->data, number, node->target.bytes);
        break;
    case 0:
    case KILN_GROUP:
    case ARROW_KIND_LIST:
    case ARROW_KIND_OTHER: word = part->words[part->count]; break;
    default: break;
    }
    if (part->data.failed)
        FTK_TRY(ftk_buffer_status(&part->data));
    part->null_count += kind == 0;
    part->kinds[part->count] = (uint8_t)kind;
    part->words[++part->count] = word;
    if (node->is_element) {
        node->parent->part.words[node->parent->part.count] = (int64_t)part->count;
        result->batch_bytes += (1 + sizeof(word)) * (1 + node->member_count);
    }
    if (kind == ARROW_KIND_OTHER)
        rc = other_push(result, node, value);
out:
    return rc;
}

struct arrow_node *
arrow__holder(struct arrow_node *node)
{
    while (node->part.kinds[node->part.count - 1] == ARROW_KIND_OTHER)
        node = node->other;
    return node;
}

ftk_status
arrow__push_number(struct arrow_out *result, struct arrow_node *node, struct ftk_text text)
{
    char scratch[FTK_DECIMAL_BYTES_MAX + 1];
    uint8_t converted[ARROW_DECIMAL_BYTES_MAX];
    kiln_datum value = {.type = KILN_INT};
    struct ftk_decimal number;
    kiln_item item;
    bool is_whole = ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number) && number.whole;

    if (is_whole && ftk_decimal_to_int(&number, 0, &value.integer))
        return arrow__push(result, node, &value);
    if (is_whole && arrow__digits_convert(&node->target, text, converted))
        return arrow__push(result, node,
                           &(kiln_datum){KILN_TEXT, (uint32_t)text.size, .data = text.bytes});
    if (is_whole || text.size > FTK_DECIMAL_BYTES_MAX ||
        kiln_item_from_text(KILN_DOUBLE, text.bytes, text.size, scratch, &item) != KILN_OK)
        return arrow__push(
            result, node,
            &(kiln_datum){ARROW_KIND_LITERAL, (uint32_t)text.size, .data = text.bytes});
    return arrow__push(result, node, &(kiln_datum){KILN_DOUBLE, .real = item.real});
}

/* ---- wrapping -------------------------------------------------------------------------------- */

/* With no batch, it is the part that is being built. */
static struct arrow_part *
part_of(struct arrow_node *node, const struct arrow_batch *batch)
{
    return batch != NULL ? &batch->parts[node->number] : &node->part;
}

/* Remove the values of a node whose byte in `keeps` is 0.  They are all nulls. */
static void /* NOLINTNEXTLINE(*recursion) */
nulls_remove(struct arrow_node *node, const struct arrow_batch *batch, const uint8_t *keeps)
{
    struct arrow_part *part = part_of(node, batch);
    size_t kept = 0;

    for (uint32_t i = 0; node->kind == KILN_GROUP && i < node->member_count; i++)
        nulls_remove(node->members[i], batch, keeps);
    if (node->other != NULL)
        nulls_remove(node->other, batch, keeps);
    for (size_t i = 0; i < part->count; i++) {
        FTK_DEBUG_ASSERT(keeps[i] != 0 || part->kinds[i] == 0);
        if (keeps[i] != 0) {
            part->kinds[kept] = part->kinds[i];
            part->words[++kept] = part->words[i + 1];
        }
    }
    part->null_count -= part->count - kept;
    part->count = kept;
}

/* Turn each value that the element has into a list of that one value. */
static ftk_status
parts_wrap(struct arrow_node *list, const struct arrow_batch *batch)
{
    const struct arrow_part *values = part_of(list->element, batch);
    struct arrow_part *part = part_of(list, batch);
    ftk_status rc;

    FTK_ASSERT(part->count == 0);
    FTK_TRY(arrow__part_reserve(part, values->count));
    for (size_t i = 0; i < values->count; i++) {
        part->kinds[i] = values->kinds[i] != 0 ? ARROW_KIND_SINGLE : 0;
        part->words[i + 1] = part->words[i] + (values->kinds[i] != 0);
    }
    part->count = values->count;
    part->null_count = values->null_count;
    nulls_remove(list->element, batch, part->kinds);
out:
    return rc;
}

static void
tree_deepen(struct arrow_node *node) /* NOLINT(*recursion) */
{
    struct arrow_node *const further[] = {node->element, node->other};

    node->depth = node->parent->depth + 1;
    for (uint32_t i = 0; i < node->member_count + 2; i++) {
        struct arrow_node *child =
            i < node->member_count ? node->members[i] : further[i - node->member_count];
        if (child == NULL)
            continue;
        child->parent = node;
        tree_deepen(child);
    }
}

/* The member becomes a list.  Its values, members and number move to a new element. */
static ftk_status
member_wrap(struct arrow_out *result, struct arrow_node *member)
{
    struct arrow_node *element;
    ftk_status rc;

    FTK_ASSERT(!member->is_element && member->element == NULL);
    FTK_TRY(arrow__node_new(result, member, (struct ftk_text){"item", 4}, &element));
    const struct arrow_node old = *member, fresh = *element;
    *member = (struct arrow_node){.kind = ARROW_KIND_LIST,
                                  .kinds_seen = 1U << ARROW_KIND_LIST,
                                  .reading = old.reading,
                                  .may_be_array = old.may_be_array,
                                  .has_only_texts = old.has_only_texts,
                                  .has_shapes = old.has_shapes,
                                  .number = fresh.number,
                                  .depth = old.depth,
                                  .field = old.field,
                                  .wrapped = result->batch_count,
                                  .value_count = old.value_count,
                                  .name = old.name,
                                  .parent = old.parent,
                                  .element = element};
    *element = old;
    element->name = fresh.name;
    element->parent = member;
    element->is_element = true;
    result->nodes[member->number] = member;
    result->nodes[element->number] = element;
    tree_deepen(element);
    rc = parts_wrap(member, NULL);
out:
    return rc;
}

/* Pad the member up to its parent's last value.  *has_value_out: it has one there already. */
static ftk_status
member_align(struct arrow_node *member, bool *has_value_out)
{
    struct arrow_part *part = &member->part;
    size_t index = member->parent->part.count - 1;

    FTK_ASSERT(member->parent->part.count > 0 && part->count <= index + 1);
    if (part->count > index && part->kinds[index] == 0) {
        part->count--;
        part->null_count--;
    }
    *has_value_out = part->count > index;
    return part->count < index ? arrow__part_pad(part, index) : FTK_OK;
}

ftk_status
arrow__array_begin(struct arrow_out *result, struct arrow_node *node,
                   struct arrow_node **element_out)
{
    bool has_value = false;
    ftk_status rc = FTK_OK;

    if (!node->is_element) {
        FTK_TRY(member_align(node, &has_value));
        if (node->kind != 0 && node->kind != ARROW_KIND_LIST)
            FTK_TRY(member_wrap(result, node));
    }
    if (!has_value)
        FTK_TRY(arrow__push(result, node, &(kiln_datum){.type = ARROW_KIND_LIST}));
    rc = arrow__element_get(result, arrow__holder(node), element_out);
out:
    return rc;
}

ftk_status
arrow__occurrence(struct arrow_out *result, struct arrow_node *node, struct arrow_node **taker_out)
{
    bool has_value = false;
    ftk_status rc;

    *taker_out = node;
    if (node->is_element)
        return FTK_OK;
    FTK_TRY(member_align(node, &has_value));
    if (!has_value && node->element == NULL)
        goto out;
    FTK_TRY(arrow__array_begin(result, node, taker_out));
    if (!has_value)
        node->part.kinds[node->part.count - 1] = ARROW_KIND_SINGLE;
out:
    return rc;
}

/* ---- preparing a batch ----------------------------------------------------------------------- */

/* A list inside a wrapped struct must have its part before the struct's nulls are removed. */
static ftk_status
tree_wrap(struct arrow_node *node, const struct arrow_batch *batch) /* NOLINT(*recursion) */
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; node->kind == KILN_GROUP && i < node->member_count; i++)
        FTK_TRY(tree_wrap(node->members[i], batch));
    if (node->kind == ARROW_KIND_LIST)
        FTK_TRY(tree_wrap(node->element, batch));
    if (node->other != NULL)
        FTK_TRY(tree_wrap(node->other, batch));
    if (batch->index < node->wrapped)
        rc = parts_wrap(node, batch);
out:
    return rc;
}

static ftk_status /* NOLINTNEXTLINE(*recursion) */
tree_pad(struct arrow_node *node, const struct arrow_batch *batch, size_t count)
{
    struct arrow_part *part = part_of(node, batch);
    ftk_status rc;

    FTK_ASSERT(part->count == count || (part->count < count && !node->is_element));
    FTK_TRY(arrow__part_pad(part, count));
    for (uint32_t i = 0; node->kind == KILN_GROUP && i < node->member_count; i++)
        FTK_TRY(tree_pad(node->members[i], batch, count));
    if (node->other != NULL)
        FTK_TRY(tree_pad(node->other, batch, count));
    if (node->kind == ARROW_KIND_LIST)
        rc = tree_pad(node->element, batch, (size_t)part->words[count]);
out:
    return rc;
}

ftk_status
arrow__batch_prepare(const struct arrow_out *result, struct arrow_batch *batch)
{
    ftk_status rc;

    FTK_ASSERT(batch->size == 0 && batch->part_count <= result->node_count);
    FTK_TRY(ftk_realloc((void **)&batch->parts, result->node_count * sizeof(*batch->parts)));
    while (batch->part_count < result->node_count)
        batch->parts[batch->part_count++] = (struct arrow_part){0};
    FTK_TRY(tree_wrap(result->root, batch));
    FTK_TRY(tree_pad(result->root, batch, batch->row_count));
    rc = arrow__texts_write(result, result->root, batch);
out:
    return rc;
}
