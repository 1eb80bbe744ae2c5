/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict_map.c -- a map that versions share.
 *
 * A node with one reference, reached over nodes with one reference, belongs to this map alone and
 * is changed where it is; any other is copied first.
 */
#include "engine/records/dict/dict_map.h"

#include <assert.h>
#include <stdbool.h>
#include <string.h>

#include "ftk/mem.h"

enum { BITS = 4, SLOTS = 1 << BITS };
static_assert(DICT_MAP_LEVELS * BITS == 32, "the last level decides");

enum slot_kind { SLOT_FREE = 0, SLOT_NODE, SLOT_ENTRY };

struct slot {
    union {
        struct dict_node *node;
        struct dict_entry *entry;
    };
    uint32_t key; /* of the entry */
    enum slot_kind kind;
};

struct dict_node {
    _Atomic uint32_t references;
    struct slot slots[SLOTS];
};

/* ---- references ------------------------------------------------------------------------------ */

static void
count_up(_Atomic uint32_t *references)
{
    uint32_t before = atomic_fetch_add_explicit(references, 1, memory_order_relaxed);

    FTK_ASSERT(before > 0 && before < UINT32_MAX);
}

/* Was it the last? */
static bool
count_down(_Atomic uint32_t *references)
{
    return atomic_fetch_sub_explicit(references, 1, memory_order_acq_rel) == 1;
}

void
dict_entry_retain(struct dict_entry *entry)
{
    count_up(&entry->references);
}

void
dict_entry_release(struct dict_entry *entry)
{
    if (entry == NULL || !count_down(&entry->references))
        return;
    if (entry->end != NULL)
        entry->end(entry);
    ftk_free(entry);
}

static void
node_release(struct dict_node *node)
{
    if (node == NULL || !count_down(&node->references))
        return;
    for (const struct slot *slot = node->slots; slot < node->slots + SLOTS; slot++) {
        if (slot->kind == SLOT_NODE)
            node_release(slot->node); /* DICT_MAP_LEVELS deep at most */
        else if (slot->kind == SLOT_ENTRY)
            dict_entry_release(slot->entry);
    }
    ftk_free(node);
}

void
dict_map_copy(struct dict_map *to, const struct dict_map *from)
{
    *to = *from;
    if (to->root != NULL)
        count_up(&to->root->references);
}

void
dict_map_release(struct dict_map *map)
{
    node_release(map->root);
    memset(map, 0, sizeof(*map));
}

/* ---- get, put, remove ------------------------------------------------------------------------ */

static uint32_t
slot_number(uint32_t key, uint32_t level)
{
    FTK_ASSERT(level < DICT_MAP_LEVELS);
    return (key >> (level * BITS)) & (SLOTS - 1);
}

void *
dict_map_get(const struct dict_map *map, uint32_t key)
{
    const struct dict_node *node = map->root;
    const struct slot *slot;

    for (uint32_t level = 0; node != NULL; level++) {
        slot = &node->slots[slot_number(key, level)];
        if (slot->kind == SLOT_ENTRY)
            return slot->key == key ? slot->entry : NULL;
        node = slot->kind == SLOT_NODE ? slot->node : NULL;
    }
    return NULL;
}

/* Make the node at this place the map's alone. */
static ftk_status
node_own(struct dict_node **place)
{
    struct dict_node *node = *place, *own = NULL;
    ftk_status rc = FTK_OK;

    if (node != NULL && atomic_load_explicit(&node->references, memory_order_acquire) == 1)
        return rc;
    rc = FTK_NEW(&own);
    if (rc != FTK_OK)
        return rc;
    atomic_init(&own->references, 1);
    if (node != NULL) {
        memcpy(own->slots, node->slots, sizeof(own->slots));
        for (const struct slot *slot = own->slots; slot < own->slots + SLOTS; slot++) {
            if (slot->kind != SLOT_FREE)
                count_up(slot->kind == SLOT_NODE ? &slot->node->references
                                                 : &slot->entry->references);
        }
        node_release(node);
    }
    *place = own;
    return rc;
}

/* The place of a key, in nodes of the map's own: free, or with this very key's entry. */
static ftk_status
place_own(struct dict_map *map, uint32_t key, struct slot **slot_out)
{
    struct dict_node **place = &map->root, *below;
    struct slot *slot;
    ftk_status rc;

    for (uint32_t level = 0;; level++) {
        FTK_TRY(node_own(place));
        slot = &(*place)->slots[slot_number(key, level)];
        if (slot->kind == SLOT_ENTRY && slot->key != key) { /* both go one level down */
            FTK_TRY(FTK_NEW(&below));
            atomic_init(&below->references, 1);
            below->slots[slot_number(slot->key, level + 1)] = *slot;
            *slot = (struct slot){.node = below, .kind = SLOT_NODE};
        }
        if (slot->kind != SLOT_NODE)
            break;
        place = &slot->node;
    }
    *slot_out = slot;
out:
    return rc;
}

ftk_status
dict_map_put(struct dict_map *map, uint32_t key, struct dict_entry *entry)
{
    struct slot *slot;
    ftk_status rc;

    FTK_ASSERT(entry != NULL);
    FTK_TRY(place_own(map, key, &slot));
    if (slot->kind == SLOT_ENTRY)
        dict_entry_release(slot->entry);
    else
        map->count++;
    *slot = (struct slot){.entry = entry, .key = key, .kind = SLOT_ENTRY};
out:
    return rc;
}

/* Nodes that become empty stay: there are never more than the entries once needed together. */
ftk_status
dict_map_remove(struct dict_map *map, uint32_t key)
{
    struct slot *slot;
    ftk_status rc;

    FTK_ASSERT(dict_map_get(map, key) != NULL);
    FTK_TRY(place_own(map, key, &slot));
    FTK_ASSERT(slot->kind == SLOT_ENTRY && slot->key == key && map->count > 0);
    dict_entry_release(slot->entry);
    *slot = (struct slot){.kind = SLOT_FREE};
    map->count--;
out:
    return rc;
}

/* ---- compare --------------------------------------------------------------------------------- */

struct visitor {
    void (*visit)(void *context, uint32_t key, const void *before, const void *after);
    void *context;
};

/* An entry counts as a node that has only this entry. */
static struct slot
slot_below(struct slot slot, uint32_t level, uint32_t number)
{
    if (slot.kind == SLOT_NODE)
        return slot.node->slots[number];
    if (slot.kind == SLOT_ENTRY && slot_number(slot.key, level) == number)
        return slot;
    return (struct slot){.kind = SLOT_FREE};
}

/* NOLINTBEGIN(misc-no-recursion): DICT_MAP_LEVELS deep at most */
static void
slots_compare(const struct visitor *visitor, struct slot a, struct slot b, uint32_t level)
{
    if (a.kind == b.kind && a.entry == b.entry && a.key == b.key)
        return;
    if (a.kind == SLOT_NODE || b.kind == SLOT_NODE ||
        (a.kind == SLOT_ENTRY && b.kind == SLOT_ENTRY && a.key != b.key)) {
        for (uint32_t i = 0; i < SLOTS; i++)
            slots_compare(visitor, slot_below(a, level, i), slot_below(b, level, i), level + 1);
        return;
    }
    FTK_ASSERT(a.entry != NULL || b.entry != NULL);
    visitor->visit(visitor->context, a.kind == SLOT_ENTRY ? a.key : b.key, a.entry, b.entry);
}
/* NOLINTEND(misc-no-recursion) */

static struct slot
root_slot(const struct dict_map *map)
{
    return (struct slot){.node = map->root, .kind = map->root != NULL ? SLOT_NODE : SLOT_FREE};
}

void
dict_map_compare(const struct dict_map *before, const struct dict_map *after,
                 void (*visit)(void *context, uint32_t key, const void *before, const void *after),
                 void *context)
{
    slots_compare(&(struct visitor){visit, context}, root_slot(before), root_slot(after), 0);
}

/* ---- walk ------------------------------------------------------------------------------------ */

struct dict_walk
dict_walk_begin(const struct dict_map *map)
{
    struct dict_walk walk = {.depth = 0};

    if (map->root != NULL)
        walk.nodes[walk.depth++] = map->root;
    return walk;
}

void *
dict_walk_next(struct dict_walk *walk)
{
    const struct slot *slot;

    while (walk->depth > 0) {
        uint32_t level = walk->depth - 1;
        if (walk->next[level] == SLOTS) {
            walk->depth--;
            continue;
        }
        slot = &walk->nodes[level]->slots[walk->next[level]++];
        if (slot->kind == SLOT_ENTRY)
            return slot->entry;
        if (slot->kind == SLOT_NODE) {
            FTK_ASSERT(walk->depth < DICT_MAP_LEVELS);
            walk->nodes[walk->depth] = slot->node;
            walk->next[walk->depth++] = 0;
        }
    }
    return NULL;
}
