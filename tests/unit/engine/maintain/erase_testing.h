/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/maintain/erase_testing.h -- plants marks in a database, and finds them in its
 * files.
 *
 * A *mark* is "#", a number and a hash of it, so that no other bytes pass for one.  Keys and values
 * repeat their mark, because a page stores a key in several pieces.
 */
#ifndef TESTS_ERASE_TESTING_H
#define TESTS_ERASE_TESTING_H

#include "ftk/mem.h"
#include "tests/unit/engine/engine_testing.h"

enum { MARK_BYTES = 10, MARK_DIGITS = 4, MARKS_MAX = 1 << 16 };

static bool mark_is_dead[MARKS_MAX];
static uint32_t mark_count;

static inline void
marks_reset(void)
{
    memset(mark_is_dead, 0, sizeof(mark_is_dead));
    mark_count = 0;
}

static inline uint32_t
mark_new(void)
{
    FTK_ASSERT(mark_count < MARKS_MAX);
    return mark_count++;
}

/* The lowest digit comes first, so that consecutive marks are far apart in the order of keys. */
static inline void
mark_fill(uint32_t mark, void *memory, size_t size)
{
    const uint64_t bits = mark | ftk_random_at(1, mark) << 4 * MARK_DIGITS;
    uint8_t *bytes = memory;

    for (size_t i = 0; i < size; i++)
        bytes[i] = (uint8_t)(i >= MARK_BYTES ? bytes[i - MARK_BYTES]
                             : i == 0        ? '#'
                                             : 'a' + (bits >> 4 * (i - 1) & 15));
}

static inline uint64_t
dead_marks_count(const uint8_t *bytes, size_t size)
{
    uint8_t expected[MARK_BYTES];
    uint64_t count = 0;

    for (size_t at = 0; at + MARK_BYTES <= size; at++) {
        const uint8_t *found = memchr(bytes + at, '#', size - MARK_BYTES + 1 - at);
        uint32_t mark = 0;

        if (found == NULL)
            break;
        at = (size_t)(found - bytes);
        for (uint32_t i = 0; i < MARK_DIGITS; i++)
            mark |= ((found[1 + i] - (uint32_t)'a') & 15) << 4 * i;
        if (!mark_is_dead[mark])
            continue;
        mark_fill(mark, expected, sizeof(expected));
        count += memcmp(found, expected, sizeof(expected)) == 0;
    }
    return count;
}

struct search {
    struct ftk_dir *dir;
    const struct ftk_page_cipher *pages; /* of data.kdb; may be NULL */
    char found[256];                     /* the names of the files that have dead marks */
};

static inline ftk_status
file_search(void *context, const char *name)
{
    struct search *search = context;
    const bool decrypts = search->pages != NULL && strcmp(name, "data.kdb") == 0;
    const uint64_t from = decrypts ? HEADER_REGION_BYTES : 0;
    struct ftk_file *file;
    uint64_t size;
    void *bytes;

    if (strcmp(name, "rfl") == 0 || strstr(name, "sock") != NULL ||
        ftk_file_open_in(search->dir, name, FTK_OPEN_READ_ONLY, &file) != FTK_OK)
        return FTK_OK;
    file->pages = decrypts ? search->pages : NULL;
    OK(ftk_file_size(file, &size));
    OK(ftk_alloc_aligned(4096, (size_t)size + 4096, &bytes));
    if (size > from)
        OK(ftk_file_read(file, bytes, (size_t)(size - from), from));
    if (dead_marks_count(bytes, (size_t)(size - from)) > 0)
        (void)snprintf(search->found + strlen(search->found),
                       sizeof(search->found) - strlen(search->found), "%s ", name);
    ftk_free(bytes);
    ftk_file_close(file);
    return FTK_OK;
}

/* The names of the files with dead marks, valid until the next call. */
static inline const char *
files_search(struct ftk_disk *disk, const char *path, const struct ftk_page_cipher *pages)
{
    static struct search search;
    struct ftk_dir *top;

    search = (struct search){.pages = pages};
    OK(ftk_dir_open(disk, path, &top));
    search.dir = top;
    OK(ftk_dir_list(top, file_search, &search));
    OK(ftk_dir_open_in(top, "rfl", &search.dir));
    OK(ftk_dir_list(search.dir, file_search, &search));
    ftk_dir_close(search.dir);
    ftk_dir_close(top);
    return search.found;
}

static inline const char *
db_search(kiln_db *db)
{
    return files_search(db->disk, db->path, db->data->pages);
}

/* Adjacent keys that share a long prefix, so that separators have its mark too. */
struct group {
    uint32_t key_mark, value_mark;
    uint32_t count, prefix_bytes, value_bytes;
};
enum { GROUP_VALUE_BYTES_MAX = 200000 };

static inline size_t
group_key(const struct group *group, uint32_t number, uint8_t key_out[KILN_KEY_MAX])
{
    mark_fill(group->key_mark, key_out, group->prefix_bytes);
    ftk_put_be32(key_out + group->prefix_bytes, number);
    return group->prefix_bytes + 4;
}

static inline kiln_status
group_put(kiln_txn *txn, kiln_coll coll, const struct group *group)
{
    static thread_local uint8_t value[GROUP_VALUE_BYTES_MAX];
    uint8_t key[KILN_KEY_MAX];
    kiln_status rc = KILN_OK;

    mark_fill(group->value_mark, value, group->value_bytes);
    for (uint32_t i = 0; i < group->count && rc == KILN_OK; i++)
        rc = kiln_put(txn, coll, key, group_key(group, i, key), value, group->value_bytes,
                      KILN_PUT_REPLACE);
    return rc;
}

static inline void
group_delete(kiln_txn *txn, kiln_coll coll, const struct group *group, bool as_range)
{
    uint8_t low[KILN_KEY_MAX], high[KILN_KEY_MAX];
    uint64_t deleted;

    if (as_range)
        OK(kiln_delete_range(txn, coll, &(kiln_slice){low, group_key(group, 0, low)},
                             &(kiln_slice){high, group_key(group, group->count, high)}, &deleted));
    for (uint32_t i = 0; i < group->count && !as_range; i++)
        OK(kiln_delete(txn, coll, low, group_key(group, i, low)));
    mark_is_dead[group->key_mark] = mark_is_dead[group->value_mark] = true;
}

static inline void
group_expect(kiln_txn *txn, kiln_coll coll, const struct group *group)
{
    static uint8_t expected[GROUP_VALUE_BYTES_MAX];
    uint8_t key[KILN_KEY_MAX];
    kiln_slice value;

    mark_fill(group->value_mark, expected, group->value_bytes);
    for (uint32_t i = 0; i < group->count; i++) {
        const kiln_status rc = kiln_get(txn, coll, key, group_key(group, i, key), &value);

        REQUIRE_STATUS(rc, mark_is_dead[group->key_mark] ? KILN_NOTFOUND : KILN_OK);
        REQUIRE(rc != KILN_OK || (value.size == group->value_bytes &&
                                  memcmp(value.data, expected, value.size) == 0));
    }
}

/* ---- a fixed load: every second group is deleted ---- */

static inline struct group
plain_group(uint32_t number)
{
    return (struct group){2 * number, 2 * number + 1, 12, 60, number % 7 == 0 ? 5000 : 200};
}

static inline void
plain_load(kiln_db *db, uint32_t groups)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    marks_reset();
    mark_count = 2 * groups;
    for (uint32_t i = 0; i < groups; i++) {
        const struct group group = plain_group(i);

        OK(group_put(txn, engine_coll(txn, "plain"), &group));
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
}

static inline void
plain_delete(kiln_db *db, uint32_t groups)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint32_t i = 0; i < groups; i += 2) {
        const struct group group = plain_group(i);

        group_delete(txn, engine_coll(txn, "plain"), &group, false);
    }
    OK(kiln_txn_commit(txn));
}

static inline void
plain_expect(kiln_db *db, uint32_t groups)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);

    for (uint32_t i = 0; i < groups; i++) {
        const struct group group = plain_group(i);

        group_expect(txn, engine_coll(txn, "plain"), &group);
    }
    kiln_txn_abort(txn);
}

#endif
