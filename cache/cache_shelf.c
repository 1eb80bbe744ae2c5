/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_shelf.c -- see cache_shelf.h.
 *
 * An excerpt arrives without heat, and each hit adds some.  An eviction takes the coldest excerpts,
 * the oldest first, and cools the others a little.  So an excerpt that is never hit stays for at
 * most one filling of its shelf, and cannot displace those that were.
 */
#include "cache/cache_shelf.h"

#include <string.h>

#include "cache/cache_excerpts_internal.h"
#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/invariant.h"

enum {
    NAME_BYTES = 8,
    NAME_ID_BITS = 40,
    EVICTED_PART = 8,
    GONE = UINT16_MAX, /* a key size: the excerpt is dropped, and its bytes wait for `pack` */
};

struct label {
    uint16_t tag; /* 8 bits of the page's hash, and 8 of the question's */
    uint16_t at;  /* of the body, which ends where the previous one begins */
    uint16_t key_size;
    uint8_t topic;
    uint8_t heat;
};

struct shelf_head {
    uint32_t count;
    struct label labels[];
};

static uint64_t
name_of(const struct cache_excerpt *excerpt)
{
    const uint64_t version = cache_test_excerpts_forced ? 0 : excerpt->version;

    FTK_ASSERT(excerpt->page_id >> NAME_ID_BITS == 0);
    return excerpt->page_id | version << NAME_ID_BITS;
}

static uint8_t
page_tag(uint64_t page_id)
{
    return (uint8_t)(shelf_page_hash(page_id) >> 40);
}

static uint16_t
tag_of(uint64_t page_id, uint64_t hash)
{
    return (uint16_t)(page_tag(page_id) << 8 | (uint8_t)hash);
}

uint64_t
shelf_hash(const struct cache_excerpt *excerpt)
{
    return ftk_checksum(excerpt->key, excerpt->key_size, name_of(excerpt));
}

size_t
shelf_size(const struct cache_excerpt *excerpt)
{
    return sizeof(struct label) + NAME_BYTES + excerpt->key_size + excerpt->value_size;
}

static uint32_t
body_end(struct shelf shelf, uint32_t i)
{
    return i == 0 ? shelf.bytes : shelf.head->labels[i - 1].at;
}

static uint8_t *
body_of(struct shelf shelf, uint32_t i)
{
    return (uint8_t *)shelf.head + shelf.head->labels[i].at;
}

static uint32_t
size_at(struct shelf shelf, uint32_t i)
{
    return (uint32_t)sizeof(struct label) + body_end(shelf, i) - shelf.head->labels[i].at;
}

static uint32_t
free_bytes(struct shelf shelf)
{
    const uint32_t count = shelf.head->count;

    return body_end(shelf, count) - (uint32_t)(sizeof(*shelf.head) + count * sizeof(struct label));
}

static struct cache_excerpt
excerpt_at(struct shelf shelf, uint32_t i)
{
    const struct label *label = &shelf.head->labels[i];
    const uint8_t *key = body_of(shelf, i) + NAME_BYTES;
    const uint64_t name = ftk_get_le64(body_of(shelf, i));

    return (struct cache_excerpt){.page_id = name & ((UINT64_C(1) << NAME_ID_BITS) - 1),
                                  .version = (uint32_t)(name >> NAME_ID_BITS),
                                  .topic = label->topic,
                                  .key = key,
                                  .key_size = label->key_size,
                                  .value = key + label->key_size,
                                  .value_size = body_end(shelf, i) - label->at - NAME_BYTES -
                                                label->key_size};
}

static bool
answers(struct shelf shelf, uint32_t i, const struct cache_excerpt *question)
{
    const struct label *label = &shelf.head->labels[i];
    const uint8_t *body = body_of(shelf, i);

    if (label->key_size != question->key_size || label->topic != question->topic)
        return false;
    return ftk_get_le64(body) == name_of(question) &&
           memcmp(body + NAME_BYTES, question->key, question->key_size) == 0;
}

bool
shelf_find(struct shelf shelf, uint64_t hash, struct cache_excerpt *excerpt)
{
    const uint16_t tag = tag_of(excerpt->page_id, hash);
    const uint32_t count = shelf.head->count;

    for (uint32_t i = 0; i < count; i++) {
        struct label *label = &shelf.head->labels[i];

        if (FTK_LIKELY(label->tag != tag) || !answers(shelf, i, excerpt))
            continue;
        const struct cache_excerpt found = excerpt_at(shelf, i);

        if (label->heat <= UINT8_MAX - SHELF_HEAT_GAIN)
            label->heat += SHELF_HEAT_GAIN;
        excerpt->value = found.value;
        excerpt->value_size = found.value_size;
        return true;
    }
    return false;
}

/* Close the gaps of the excerpts that are gone. */
static void
pack(struct shelf shelf)
{
    struct shelf_head *head = shelf.head;
    uint32_t kept = 0, end = shelf.bytes, to = shelf.bytes;

    for (uint32_t i = 0; i < head->count; i++) {
        struct label label = head->labels[i];
        const uint32_t size = end - label.at;

        end = label.at;
        if (label.key_size == GONE)
            continue;
        to -= size;
        if (to != label.at)
            memmove((uint8_t *)head + to, (uint8_t *)head + label.at, size);
        label.at = (uint16_t)to;
        head->labels[kept++] = label;
    }
    head->count = kept;
}

/* Evict excerpts of at most this heat, until `wanted` bytes are gone.  Returns the bytes that are
 * still wanted. */
static uint32_t
evict_up_to(struct shelf shelf, uint8_t heat, uint32_t wanted)
{
    for (uint32_t i = 0; i < shelf.head->count && wanted > 0; i++) {
        struct label *label = &shelf.head->labels[i];

        if (label->heat > heat || label->key_size == GONE)
            continue;
        const struct cache_excerpt excerpt = excerpt_at(shelf, i);
        const uint32_t size = size_at(shelf, i);

        cache__excerpt_evicted(shelf.cache, excerpt.page_id, shelf_hash(&excerpt), size);
        label->key_size = GONE;
        wanted -= size < wanted ? size : wanted;
    }
    return wanted;
}

static uint8_t
heat_lowest(struct shelf shelf)
{
    uint8_t lowest = UINT8_MAX;

    for (uint32_t i = 0; i < shelf.head->count; i++) {
        const struct label *label = &shelf.head->labels[i];

        if (label->key_size != GONE && label->heat < lowest)
            lowest = label->heat;
    }
    return lowest;
}

/* Afterwards at least `wanted` bytes are free. */
static void
evict(struct shelf shelf, uint32_t wanted)
{
    uint32_t unused = free_bytes(shelf);

    for (uint32_t i = 0; i < shelf.head->count; i++)
        if (shelf.head->labels[i].key_size == GONE)
            unused += size_at(shelf, i);
    for (uint32_t left = wanted > unused ? wanted - unused : 0; left > 0;)
        left = evict_up_to(shelf, heat_lowest(shelf), left);
    for (uint32_t i = 0; i < shelf.head->count; i++)
        if (shelf.head->labels[i].heat > 0)
            shelf.head->labels[i].heat--;
    pack(shelf);
    FTK_ASSERT(free_bytes(shelf) >= wanted);
}

void
shelf_put(struct shelf shelf, uint64_t hash, const struct cache_excerpt *excerpt, uint8_t heat)
{
    const uint32_t size = (uint32_t)shelf_size(excerpt), part = shelf.bytes / EVICTED_PART;

    FTK_ASSERT(excerpt->key_size + excerpt->value_size <= CACHE_EXCERPT_BYTES_MAX);
    if (free_bytes(shelf) < size)
        evict(shelf, size > part ? size : part);

    const uint32_t i = shelf.head->count++;

    shelf.head->labels[i] =
        (struct label){.tag = tag_of(excerpt->page_id, hash),
                       .at = (uint16_t)(body_end(shelf, i) - (size - sizeof(struct label))),
                       .key_size = (uint16_t)excerpt->key_size,
                       .topic = excerpt->topic,
                       .heat = heat};

    uint8_t *body = body_of(shelf, i);

    ftk_put_le64(body, name_of(excerpt));
    memcpy(body + NAME_BYTES, excerpt->key, excerpt->key_size);
    if (excerpt->value_size > 0)
        memcpy(body + NAME_BYTES + excerpt->key_size, excerpt->value, excerpt->value_size);
}

void
shelf_drop(struct shelf shelf, uint64_t page_id)
{
    const uint8_t tag = page_tag(page_id);

    for (uint32_t i = 0; i < shelf.head->count; i++) {
        struct label *label = &shelf.head->labels[i];

        if (label->tag >> 8 != tag || label->key_size == GONE)
            continue;
        if (excerpt_at(shelf, i).page_id == page_id)
            label->key_size = GONE;
    }
}

void
shelf_move(struct shelf from, struct shelf to, uint64_t mask, uint64_t bits)
{
    for (uint32_t i = 0; i < from.head->count; i++) {
        struct label *label = &from.head->labels[i];

        if (label->key_size == GONE)
            continue;
        const struct cache_excerpt excerpt = excerpt_at(from, i);

        if ((shelf_page_hash(excerpt.page_id) & mask) != bits)
            continue;
        shelf_put(to, label->tag, &excerpt, label->heat); /* the tag has the hash's low bits */
        label->key_size = GONE;
    }
    pack(from);
}

void
shelf_check(struct shelf shelf, void (*each)(struct shelf shelf, uint64_t page_id))
{
    const uint32_t count = shelf.head->count;

    FTK_INVARIANT_COUNT("shelf of excerpts");
    FTK_ASSERT(sizeof(*shelf.head) + count * sizeof(struct label) <= body_end(shelf, count));
    for (uint32_t i = 0; i < count; i++) {
        const struct label *label = &shelf.head->labels[i];

        FTK_ASSERT((uint32_t)label->at + NAME_BYTES <= body_end(shelf, i));
        if (label->key_size == GONE)
            continue;
        const struct cache_excerpt excerpt = excerpt_at(shelf, i);

        FTK_ASSERT(excerpt.value_size <= CACHE_EXCERPT_BYTES_MAX - excerpt.key_size);
        FTK_ASSERT(label->tag == tag_of(excerpt.page_id, shelf_hash(&excerpt)));
        each(shelf, excerpt.page_id);
    }
}
