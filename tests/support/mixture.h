/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/support/mixture.h -- changes of every kind, to collections, records and the dictionary.
 * Each is told by a seed and makes one call that changes something, so that two databases can be
 * given the same.  A digest tells what a program can see, by names and not by numbers.
 *
 * What a unique index or a required part refuses depends on how far its build has come.  So only
 * the first database has such strict indexes, whose names begin with u; its twin has lax ones in
 * their places, and is given what the first has taken.
 */
#ifndef TESTS_SUPPORT_MIXTURE_H
#define TESTS_SUPPORT_MIXTURE_H

#include <stdio.h>
#include <string.h>

#include "ftk/checksum.h"
#include "kiln.h"
#include "tests/support/test.h"

enum { MIX_IDS = 60, MIX_KEYS = 400, MIX_FIELDS = 8, MIX_BYTES = 400000 };

struct mix_turn {
    uint64_t seed;
    bool twin;
    uint64_t id; /* that an upsert by an index has found in the first database; 0: none */
};

struct mix {
    kiln_txn *txn;
    struct mix_turn *turn;
    kiln_record *record;
    struct ftk_random random;
};

static uint8_t mix_bytes[2 * MIX_BYTES];

static inline uint32_t
mix_below(struct mix *mix, uint32_t bound)
{
    return (uint32_t)ftk_random_below(&mix->random, bound);
}

static inline const char *
mix_name(char name[16], char kind, uint32_t n)
{
    snprintf(name, 16, "%c%u", kind, n);
    return name;
}

static inline kiln_slice
mix_slice(struct mix *mix, uint32_t size_max)
{
    struct ftk_random random = {0};

    if (mix_bytes[0] == 0) {
        ftk_random_seed(&random, 1);
        for (size_t i = 0; i < sizeof(mix_bytes); i++)
            mix_bytes[i] = (uint8_t)('a' + ftk_random_below(&random, 26));
    }
    uint32_t at = mix_below(mix, MIX_BYTES);
    return (kiln_slice){mix_bytes + at, mix_below(mix, size_max)};
}

static inline kiln_slice
mix_key(char key[256], uint32_t k)
{
    return (kiln_slice){key, (size_t)snprintf(key, 256, "%04u%0*u", k, k % 3 ? 1 : 200, 0)};
}

static inline kiln_status
mix_pairs(struct mix *mix)
{
    char name[16], one[256], other[256];
    uint32_t kind = mix_below(mix, 100), k = mix_below(mix, kind < 50 ? MIX_KEYS : 12);
    kiln_slice key = mix_key(one, k), high = mix_key(other, k + mix_below(mix, 150));
    kiln_slice value = mix_slice(mix, mix_below(mix, 12)  ? 1200
                                      : mix_below(mix, 9) ? 30000
                                                          : 300000);
    kiln_txn *txn = mix->txn;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(txn, mix_name(name, 'k', mix_below(mix, 3)), 0, &coll);

    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? kiln_coll_open(txn, name, KILN_COLL_CREATE, &coll) : rc;
    if (kind < 2 || kind == 50)
        return kiln_delete_range(txn, coll, kind == 0 ? NULL : &key, kind ? &high : &key, NULL);
    if (kind < 55)
        return kiln_put(txn, coll, key.data, key.size, value.data, value.size, 0);
    if (kind < 72)
        return kiln_value_append(txn, coll, key.data, key.size, &value, NULL);
    if (kind < 85)
        return kiln_value_overwrite(txn, coll, key.data, key.size, mix_below(mix, 3000), &value);
    if (kind < 89)
        return kiln_counter_add(txn, coll, "n", 1, 7, NULL);
    if (kind < 97)
        return kiln_delete(txn, coll, key.data, key.size);
    if (kind < 99)
        return kiln_coll_rename(txn, coll, mix_name(name, 'k', mix_below(mix, 4)));
    return mix_below(mix, 2) ? kiln_coll_drop(txn, coll) : kiln_coll_clear(txn, coll);
}

/* A value for one of the fields; item_out->field is 0 when that is not defined. */
static inline kiln_status
mix_item(struct mix *mix, uint32_t size_max, kiln_item *item_out)
{
    char name[16];
    kiln_status rc;

    *item_out = (kiln_item){.data = mix_slice(mix, size_max)};
    item_out->integer = mix_below(mix, mix_below(mix, 4) ? 5000 : 40);
    rc = kiln_field_find(mix->txn, mix_name(name, 'f', mix_below(mix, MIX_FIELDS)),
                         &item_out->field, &item_out->type);
    if (item_out->type == KILN_TEXT)
        item_out->data.size %= 1500;
    if (item_out->type == KILN_INT || item_out->type == KILN_GROUP)
        item_out->data = (kiln_slice){0};
    if (item_out->type != KILN_INT)
        item_out->integer = 0;
    return rc == KILN_NOTFOUND ? KILN_OK : rc;
}

static inline kiln_status
mix_record(struct mix *mix, uint32_t count, uint32_t size_max)
{
    kiln_item items[64];
    uint32_t made = 0, depth = 0;

    kiln_record_clear(mix->record);
    for (uint32_t i = 0; i < count; i++) {
        kiln_status rc = mix_item(mix, size_max, &items[made]);
        if (rc != KILN_OK)
            return rc;
        if (items[made].field == 0)
            continue;
        items[made].depth = depth = mix_below(mix, 2) ? 0 : depth;
        depth += items[made++].type == KILN_GROUP;
    }
    return kiln_record_append(mix->record, items, made);
}

static inline kiln_status
mix_patch(struct mix *mix, kiln_container container, uint64_t id)
{
    kiln_edit edits[3] = {{0}};
    kiln_item items[3];
    kiln_step steps[3];
    uint32_t count = 1 + mix_below(mix, 3);

    for (uint32_t i = 0; i < count; i++) {
        kiln_status rc = mix_item(mix, mix_below(mix, 3) ? 200 : 50000, &items[i]);
        uint32_t kind = 1 + mix_below(mix, 4);
        if (rc != KILN_OK || items[i].field == 0)
            return rc;
        steps[i] = (kiln_step){items[i].field, kind < 3 && mix_below(mix, 2) ? KILN_EVERY : 0};
        edits[i] = (kiln_edit){.kind = kind, .path = &steps[i]};
        edits[i].path_count = kind != KILN_EDIT_APPEND;
        edits[i].item_count = kind != KILN_EDIT_REMOVE;
        edits[i].items = kind != KILN_EDIT_REMOVE ? &items[i] : NULL;
    }
    return kiln_record_patch(mix->txn, container, id, edits, count, NULL);
}

static inline kiln_status
mix_upsert_by(struct mix *mix, kiln_container container)
{
    char name[16];
    kiln_index index;
    kiln_status rc = kiln_index_find(mix->txn, mix_name(name, 'u', mix_below(mix, 2)), &index);

    if (rc != KILN_OK)
        return rc;
    if (mix->turn->twin)
        return mix->turn->id == 0
                   ? KILN_OK
                   : kiln_record_upsert(mix->txn, container, mix->turn->id, mix->record, NULL);
    rc = kiln_record_upsert_by(mix->txn, container, index, mix->record, &mix->turn->id, NULL);
    return rc == KILN_STATE || rc == KILN_INVALID ? KILN_OK : rc;
}

static inline kiln_status
mix_records(struct mix *mix)
{
    char name[16];
    uint32_t kind = mix_below(mix, 400);
    uint64_t id = 1 + mix_below(mix, mix_below(mix, 2) ? MIX_IDS : 6);
    bool large = mix_below(mix, 5) == 0, defaults = kind >= 380;
    kiln_txn *txn = mix->txn;
    kiln_container c;
    kiln_status rc = kiln_container_find(txn, mix_name(name, 'c', mix_below(mix, 3)), &c);

    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? kiln_container_define(txn, name, &c) : rc;
    if (kind == 0)
        return kiln_container_drop(txn, c);
    if (kind < 3)
        return kiln_container_rename(txn, c, mix_name(name, 'c', mix_below(mix, 4)));
    if (kind < 8)
        return kiln_container_keep_versions(txn, c, 0);
    if (kind < 50)
        return kiln_record_delete(txn, c, id);
    if (kind < 200)
        return mix_patch(mix, c, id);
    rc = mix_record(mix, mix_below(mix, large ? 40 : 6), large && !defaults ? 16000 : 60);
    if (rc != KILN_OK)
        return rc;
    if (defaults)
        return kiln_container_set_defaults(txn, c, mix->record);
    if (kind < 230)
        return kiln_record_add(txn, c, mix->record, &id);
    if (kind < 270)
        return mix_upsert_by(mix, c);
    return kiln_record_upsert(txn, c, id, mix->record, NULL);
}

static inline kiln_status
mix_fields(struct mix *mix)
{
    static const kiln_type types[] = {KILN_INT, KILN_TEXT, KILN_BYTES, KILN_GROUP, KILN_BYTES};
    char name[16];
    kiln_field field;
    kiln_type type;
    kiln_status rc =
        kiln_field_find(mix->txn, mix_name(name, 'f', mix_below(mix, MIX_FIELDS)), &field, &type);

    if (rc == KILN_NOTFOUND)
        return kiln_field_define(mix->txn, name, types[mix_below(mix, 5)], &field);
    if (rc != KILN_OK || mix_below(mix, 4) != 0)
        return rc;
    if (mix_below(mix, 4) != 0)
        return kiln_field_drop(mix->txn, field);
    return kiln_field_rename(mix->txn, field, mix_name(name, 'f', mix_below(mix, MIX_FIELDS)));
}

static inline kiln_status
mix_build_steer(struct mix *mix, kiln_index index)
{
    kiln_status rc = (mix_below(mix, 3) ? kiln_index_resume : kiln_index_suspend)(mix->txn, index);

    return rc == KILN_STATE ? KILN_OK : rc;
}

static inline kiln_status
mix_indexes(struct mix *mix)
{
    char name[16], other[16];
    kiln_index_part part = {0};
    kiln_index_options options = {.size = sizeof(options), .parts = &part, .part_count = 1};
    kiln_index index;
    kiln_item item;
    char kind = mix_below(mix, 2) ? 'i' : 'u';
    bool required = mix_below(mix, 8) == 0;
    kiln_status rc = kiln_index_find(mix->txn, mix_name(name, kind, mix_below(mix, 2)), &index);

    if (rc == KILN_OK && mix_below(mix, 3) == 0)
        return mix_build_steer(mix, index);
    if (rc == KILN_OK && mix_below(mix, 2))
        return kiln_index_drop(mix->txn, index);
    if (rc == KILN_OK)
        return kiln_index_rename(mix->txn, index, mix_name(name, kind, mix_below(mix, 2)));
    if (rc == KILN_NOTFOUND)
        rc = mix_item(mix, 1, &item);
    if (rc == KILN_OK && mix_below(mix, 3))
        rc = kiln_container_find(mix->txn, mix_name(other, 'c', mix_below(mix, 3)),
                                 &options.container);
    if (rc != KILN_OK || item.field == 0 || item.type == KILN_GROUP)
        return rc;
    part.field = item.field;
    options.name = name;
    options.flags = mix_below(mix, 3) ? KILN_BACKGROUND : 0;
    if (kind == 'u' && !mix->turn->twin) {
        options.flags |= KILN_UNIQUE;
        part.flags = required ? KILN_REQUIRED : 0;
    }
    return kiln_index_define(mix->txn, &options, &index);
}

static inline kiln_status
mix_change(kiln_txn *txn, struct mix_turn *turn)
{
    struct mix mix = {.txn = txn, .turn = turn};
    kiln_status rc = kiln_record_new(&mix.record);

    if (rc != KILN_OK)
        return rc;
    ftk_random_seed(&mix.random, turn->seed);
    uint32_t kind = mix_below(&mix, 100);
    if (kind < 40)
        rc = mix_pairs(&mix);
    else if (kind < 90)
        rc = mix_records(&mix);
    else
        rc = kind < 96 ? mix_fields(&mix) : mix_indexes(&mix);
    kiln_record_free(mix.record);
    return rc;
}

/* False: there is no strict index of this number, 0 or 1. */
static inline bool
mix_strict_find(kiln_txn *txn, uint32_t n, kiln_index_info *info_out)
{
    char name[16];
    kiln_index index;
    kiln_status rc = kiln_index_find(txn, mix_name(name, 'u', n), &index);

    *info_out = (kiln_index_info){.size = sizeof(*info_out)};
    if (rc != KILN_NOTFOUND)
        REQUIRE_OK(rc != KILN_OK ? rc : kiln_index_describe(txn, index, info_out));
    return rc == KILN_OK;
}

/* An index like that one is built at once, strict or lax. */
static inline kiln_status
mix_index_imitate(kiln_txn *txn, const kiln_index_info *info, const char *name, bool strict)
{
    kiln_index_part part = {.field = info->parts[0].field};
    kiln_index_options options = {.size = sizeof(options), .parts = &part, .part_count = 1};
    kiln_index index;

    options.name = name;
    options.container = info->container;
    options.flags = strict ? KILN_UNIQUE : 0;
    part.flags = strict ? info->parts[0].flags : 0;
    return kiln_index_define(txn, &options, &index);
}

/* ---- the digest ------------------------------------------------------------------------------ */

struct mix_sum {
    kiln_txn *txn;
    uint64_t sum;
    const char *label; /* not NULL: each thing is printed behind it, for who compares two */
};

static inline void
mix_add(struct mix_sum *sum, const char *name, uint64_t number, uint64_t hash)
{
    if (sum->label != NULL)
        printf("%s %s %llu %llx\n", sum->label, name, (unsigned long long)number,
               (unsigned long long)hash);
    sum->sum += ftk_checksum(name, strlen(name), hash + number);
}

static inline uint64_t
mix_hash(const char *text, uint64_t seed)
{
    return ftk_checksum(text, strlen(text), seed);
}

static inline uint64_t
mix_record_hash(kiln_txn *txn, const kiln_record *record, uint64_t hash)
{
    char name[KILN_NAME_MAX + 1];
    kiln_walk walk;
    kiln_item item;

    kiln_walk_begin(&walk, record);
    while (kiln_walk_next(&walk, &item) == KILN_OK) {
        REQUIRE_OK(kiln_field_name(txn, item.field, name, sizeof(name)));
        hash = mix_hash(name, hash + item.depth + 64 * (uint64_t)item.integer);
        if (item.data.size > 0)
            hash = ftk_checksum(item.data.data, item.data.size, hash);
    }
    return hash;
}

static inline int
mix_container_add(void *context, const kiln_container_info *info)
{
    struct mix_sum *sum = context;
    uint64_t id;
    kiln_record_cursor *cursor;
    kiln_record *record;
    kiln_status rc;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_container_defaults(sum->txn, info->container, record));
    mix_add(sum, info->name, info->version_gone,
            mix_record_hash(sum->txn, record, info->flags & KILN_CONTAINER_VERSIONS));
    REQUIRE_OK(kiln_record_cursor_open(sum->txn, info->container, 0, &cursor));
    while ((rc = kiln_record_cursor_next(cursor, &id, record)) == KILN_OK)
        mix_add(sum, info->name, id * 1000000 + kiln_record_version(record),
                mix_record_hash(sum->txn, record, 0));
    REQUIRE_STATUS(rc, KILN_NOTFOUND);
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return 0;
}

static inline int
mix_field_add(void *context, const kiln_field_info *info)
{
    mix_add(context, info->name, 0, info->type);
    return 0;
}

/* Its entries are left to kiln_check. */
static inline int
mix_index_add(void *context, const kiln_index_info *info)
{
    mix_add(context, info->name, 0, info->state == KILN_INDEX_FAILED && info->name[0] != 'u');
    return 0;
}

static inline uint64_t
mix_digest(kiln_txn *txn, const char *label)
{
    struct mix_sum sum = {.txn = txn, .label = label};
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll coll = 0;
    kiln_status rc;

    while (kiln_coll_next(txn, coll, name, sizeof(name), &coll) == KILN_OK) {
        uint64_t hash = mix_hash(name, 0);
        kiln_slice key, value;
        kiln_cursor *cursor;
        REQUIRE_OK(kiln_cursor_open(txn, coll, 0, &cursor));
        while ((rc = kiln_cursor_next(cursor)) == KILN_OK) {
            REQUIRE_OK(kiln_cursor_item(cursor, &key, &value));
            hash = ftk_checksum(key.data, key.size, hash);
            hash = value.size > 0 ? ftk_checksum(value.data, value.size, hash) : hash;
        }
        REQUIRE_STATUS(rc, KILN_NOTFOUND);
        kiln_cursor_close(cursor);
        mix_add(&sum, name, 0, hash);
    }
    REQUIRE_OK(kiln_container_each(txn, mix_container_add, &sum));
    REQUIRE_OK(kiln_field_each(txn, mix_field_add, &sum));
    REQUIRE_OK(kiln_index_each(txn, mix_index_add, &sum));
    return sum.sum;
}

#endif
