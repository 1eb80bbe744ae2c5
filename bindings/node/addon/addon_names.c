/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_names.c -- gives numbers to the names of fields, and to layouts.
 *
 * The numbers belong to the thread, not to a database.  JavaScript keeps a function for each layout
 * that creates its objects.  The table only grows, until it is emptied between two calls.  That
 * begins a new *epoch*, in which JavaScript forgets its functions too.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "bindings/node/addon/addon_packed.h"

enum { NAMES_MAX = 1 << 14, NAME_BYTES_MAX = 1 << 20, BUCKETS_MIN = 256 };

static size_t
names_count(const struct addon_names *names)
{
    return names->entries.size / sizeof(struct name);
}

void
addon_names_free(struct addon_names *names)
{
    free(names->entries.data);
    free(names->bytes.data);
    free(names->buckets);
    *names = (struct addon_names){.epoch = names->epoch + 1};
}

void
addon_names_limit(struct addon *addon)
{
    if (names_count(&addon->names) > NAMES_MAX || addon->names.bytes.size > NAME_BYTES_MAX)
        addon_names_free(&addon->names);
}

/* Up to eight bytes.  Together with their size, the result identifies them. */
static inline uint64_t
word_of(const uint8_t *bytes, size_t size)
{
    uint32_t first, last;

    assert(size <= sizeof(uint64_t));
    if (size == 0)
        return 0;
    if (size < sizeof(first))
        return (uint64_t)bytes[0] << 16 | (uint64_t)bytes[size / 2] << 8 | bytes[size - 1];
    memcpy(&first, bytes, sizeof(first));
    memcpy(&last, bytes + size - sizeof(last), sizeof(last));
    return (uint64_t)first << 32 | last;
}

/* Each step can be reversed, so two names of one size up to eight bytes never have one hash. */
static uint64_t
hash_of(kiln_slice bytes)
{
    uint64_t hash = bytes.size;

    for (size_t at = 0; at < bytes.size; at += sizeof(hash)) {
        const size_t left = bytes.size - at;

        hash ^=
            word_of((const uint8_t *)bytes.data + at, left < sizeof(hash) ? left : sizeof(hash));
        hash ^= hash >> 32;
        hash *= UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 32;
    }
    return hash;
}

static bool
is_valid_name(kiln_slice bytes)
{
    const uint8_t *text = bytes.data;

    for (size_t i = 0; i < bytes.size; i++)
        if (text[i] < ' ' || text[i] == 0x7f)
            return false;
    return bytes.size > 0 && bytes.size <= KILN_NAME_MAX;
}

static void
bucket_enter(struct addon *addon, uint32_t number)
{
    assert(addon->names.buckets != NULL);
    struct name *name = addon_name(addon, number);
    uint32_t *bucket = &addon->names.buckets[name->hash & (addon->names.bucket_count - 1)];

    name->next = *bucket;
    *bucket = number;
}

static bool
buckets_grow(struct addon *addon)
{
    struct addon_names *names = &addon->names;
    const size_t count = names->bucket_count > 0 ? 4 * names->bucket_count : BUCKETS_MIN;
    uint32_t *buckets = calloc(count, sizeof(*buckets));

    if (buckets == NULL)
        return addon_fail(addon, KILN_NOMEM, "out of memory");
    free(names->buckets);
    names->buckets = buckets;
    names->bucket_count = count;
    for (uint32_t number = 1; number <= names_count(names); number++)
        bucket_enter(addon, number);
    return true;
}

static uint32_t
name_add(struct addon *addon, kiln_slice bytes, uint64_t hash)
{
    struct addon_names *names = &addon->names;
    const size_t offset = names->bytes.size;

    if (names_count(names) >= names->bucket_count && !buckets_grow(addon))
        return 0;
    void *copy = addon_buffer_add(addon, &names->bytes, bytes.size);
    if (copy == NULL)
        return 0;
    struct name *name = addon_buffer_add(addon, &names->entries, sizeof(*name));
    if (name == NULL)
        return 0;
    memcpy(copy, bytes.data, bytes.size);
    *name = (struct name){offset, hash, (uint32_t)bytes.size, .is_valid = is_valid_name(bytes)};
    bucket_enter(addon, (uint32_t)names_count(names));
    return (uint32_t)names_count(names);
}

static const char *
name_bytes(const struct addon *addon, const struct name *name)
{
    return (const char *)addon->names.bytes.data + name->offset;
}

static bool
name_matches(const struct addon *addon, const struct name *name, kiln_slice bytes, uint64_t hash)
{
    if (name->hash != hash || name->size != bytes.size)
        return false;
    return bytes.size <= sizeof(hash) ||
           memcmp(name_bytes(addon, name), bytes.data, bytes.size) == 0;
}

uint32_t
addon_name_number(struct addon *addon, kiln_slice bytes)
{
    const struct addon_names *names = &addon->names;
    const uint64_t hash = hash_of(bytes);
    uint32_t number = names->buckets != NULL ? names->buckets[hash & (names->bucket_count - 1)] : 0;

    if (bytes.size == 0)
        bytes.data = "";
    while (number != 0) {
        const struct name *name = addon_name(addon, number);

        if (name_matches(addon, name, bytes, hash))
            return number;
        number = name->next;
    }
    return name_add(addon, bytes, hash);
}

uint32_t
addon_name_of_field(struct addon *addon, kiln_txn *txn, uint64_t stamp, kiln_field field)
{
    struct addon_field_name *known = &addon->names.fields[field % ADDON_FIELD_NAMES];

    if (stamp != 0 && known->stamp == stamp && known->field == field)
        return known->name;
    char text[KILN_NAME_MAX + 1] = "";
    if (field != 0 &&
        !addon_check(addon, addon->lib.kiln_field_name(txn, field, text, sizeof(text))))
        return 0;
    const uint32_t number = addon_name_number(addon, (kiln_slice){text, strlen(text)});
    if (number != 0)
        *known = (struct addon_field_name){stamp, field, number};
    return number;
}

/* layout(number): its names */
static napi_value
js_layout(napi_env env, napi_callback_info info)
{
    napi_value argument, list = NULL;
    const struct addon *addon = addon_enter(env, info, 1, &argument);
    uint32_t number = addon_uint32(env, argument);

    assert(number >= 1 && number <= names_count(&addon->names));
    const struct name *layout = addon_name(addon, number);
    napi_create_array(env, &list);
    for (uint32_t i = 0; i < layout->size / sizeof(number); i++) {
        memcpy(&number, name_bytes(addon, layout) + i * sizeof(number), sizeof(number));
        const struct name *name = addon_name(addon, number);
        const kiln_datum text = {KILN_TEXT, name->size, .data = name_bytes(addon, name)};

        if (napi_set_element(env, list, i, addon_value(addon, &text, 0)) != napi_ok)
            return NULL;
    }
    return list;
}

const struct addon_export addon_name_exports[] = {{"layout", js_layout}, {0}};
