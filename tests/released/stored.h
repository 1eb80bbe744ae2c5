/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/released/stored.h -- writes and verifies the contents of the databases in
 * tests/golden/<release>/data.tar.gz.
 *
 * The data is written in two halves; in a killed database the second half is only in the log.  The
 * includer defines OK(call), which expects KILN_OK, and CHECK(condition).
 */
#ifndef TESTS_STORED_H
#define TESTS_STORED_H

#include <kiln.h>
#include <stdio.h>
#include <string.h>

enum {
    STORED_KEYS = 600,
    STORED_PEOPLE = 80,
    STORED_NAME_MAX = 1100,
    STORED_LARGE_BYTES = 40000,
    STORED_HUGE_BYTES = (16 << 20) + 70000, /* more than one run of pages in every format */
    STORED_APPLIED = 77,
};

struct stored {
    kiln_txn *txn;
    kiln_coll pairs;
    kiln_container people;
    kiln_field name, born, home, city;
    kiln_index by_name, by_city;
    kiln_record *record;
};

struct stored_stream {
    size_t done, limit; /* the stream gives up at the limit */
};

static inline char
stored_byte(size_t at)
{
    return (char)(at < STORED_LARGE_BYTES ? 'a' + at % 23 : at >> 16);
}

static inline int
stored_stream_read(void *context, void *buffer, size_t size)
{
    struct stored_stream *stream = context;

    for (size_t i = 0; i < size; i++)
        ((char *)buffer)[i] = stored_byte(stream->done++);
    return stream->done > stream->limit;
}

static inline kiln_status
stored_write_value(const struct stored *s, kiln_slice key, size_t size, size_t limit)
{
    struct stored_stream stream = {0, limit};

    return kiln_value_write(s->txn, s->pairs, key.data, key.size, size, stored_stream_read,
                            &stream);
}

/* Long shared prefixes make a tall tree.  Some keys have the greatest length. */
static inline kiln_slice
stored_key(unsigned i, char key[KILN_KEY_MAX + 1])
{
    size_t size = i % 100 == 7 ? KILN_KEY_MAX : 8 + (size_t)i / 10 % 3 * 400;

    memset(key, 'x', size);
    key[0] = (char)(i / 10);
    (void)snprintf(key + size - 4, 5, "%04u", i % 10000);
    return (kiln_slice){key, size};
}

static inline size_t
stored_size(unsigned i)
{
    return i % 150 == 1 ? STORED_LARGE_BYTES : i % 50 == 2 ? 1500 : i % 100;
}

/* Names of around 1,000 bytes are truncated in the index, and differ only at their end. */
static inline kiln_slice
stored_name(unsigned i, char name[STORED_NAME_MAX + 1])
{
    size_t size = i % 2 == 0 ? 10 : i == 1 || i == 41 ? STORED_NAME_MAX : 960 + i;

    memset(name, 'n', size);
    (void)snprintf(name + size - 4, 5, "%04u", i % 10000);
    return (kiln_slice){name, size};
}

static inline void
stored_define(struct stored *s)
{
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_index_part parts[2];

    OK(kiln_coll_open(s->txn, "pairs", KILN_COLL_CREATE, &s->pairs));
    OK(kiln_field_define(s->txn, "name", KILN_TEXT, &s->name));
    OK(kiln_field_define(s->txn, "born", KILN_INT, &s->born));
    OK(kiln_field_define(s->txn, "home", KILN_GROUP, &s->home));
    OK(kiln_field_define(s->txn, "city", KILN_TEXT, &s->city));
    OK(kiln_container_define(s->txn, "people", &s->people));
    parts[0] = (kiln_index_part){.field = s->name};
    options.parts = parts;
    options.name = "by name";
    options.container = s->people;
    options.part_count = 1;
    options.flags = KILN_UNIQUE;
    OK(kiln_index_define(s->txn, &options, &s->by_name));
    parts[0] = (kiln_index_part){.field = s->city, .path = &s->home, .path_count = 1};
    parts[1] = (kiln_index_part){.field = s->born, .flags = KILN_DESCENDING};
    options.name = "by city";
    options.container = 0;
    options.part_count = 2;
    options.flags = 0;
    OK(kiln_index_define(s->txn, &options, &s->by_city));
}

static inline void
stored_add_person(const struct stored *s, unsigned i)
{
    char text[STORED_NAME_MAX + 1];
    kiln_slice name = stored_name(i, text);
    uint64_t id = 0;

    kiln_record_clear(s->record);
    OK(kiln_record_text(s->record, s->name, name.data, name.size));
    OK(kiln_record_int(s->record, s->born, 1900 + i));
    OK(kiln_record_group_begin(s->record, s->home));
    OK(kiln_record_text(s->record, s->city, i % 3 == 0 ? "Oslo" : "Lima", 4));
    OK(kiln_record_group_end(s->record));
    OK(kiln_record_add(s->txn, s->people, s->record, &id));
    CHECK(id == i + 1);
}

/* Key i and person i are deleted in the second half if i ends in 9. */
static inline void
stored_write_half(kiln_db *db, unsigned half)
{
    struct stored s = {0};
    char text[KILN_KEY_MAX + 1];
    kiln_coll other;

    OK(kiln_record_new(&s.record));
    OK(kiln_txn_begin(db, KILN_WRITE, &s.txn));
    stored_define(&s);
    for (unsigned i = 0; i < STORED_KEYS; i++) {
        kiln_slice key = stored_key(i, text);
        if ((i < STORED_KEYS / 2) == (half == 0))
            OK(stored_write_value(&s, key, stored_size(i), SIZE_MAX));
        if (half == 1 && i % 10 == 9)
            OK(kiln_delete(s.txn, s.pairs, key.data, key.size));
    }
    for (unsigned i = half * STORED_PEOPLE / 2; i < (half + 1) * STORED_PEOPLE / 2; i++)
        stored_add_person(&s, i);
    for (unsigned i = 9; half == 1 && i < STORED_PEOPLE; i += 10)
        OK(kiln_record_delete(s.txn, s.people, i + 1));
    OK(kiln_coll_open(s.txn, "cleared", KILN_COLL_CREATE, &other));
    OK(half == 0 ? kiln_put(s.txn, other, "k", 1, "v", 1, 0) : kiln_coll_clear(s.txn, other));
    OK(kiln_coll_open(s.txn, "dropped", KILN_COLL_CREATE, &other));
    OK(half == 0 ? kiln_put(s.txn, other, "k", 1, "v", 1, 0) : kiln_coll_drop(s.txn, other));
    OK(kiln_savepoint(s.txn));
    OK(kiln_put(s.txn, s.pairs, "rolled back", 11, "", 0, 0));
    OK(kiln_savepoint_rollback(s.txn));
    CHECK(stored_write_value(&s, (kiln_slice){"canceled", 8}, 50000, 40000) == KILN_CANCELED);
    OK(kiln_txn_commit(s.txn));
    kiln_record_free(s.record);
}

/* It is large enough to leave fragments in the log. */
static inline void
stored_write_aborted(kiln_db *db)
{
    struct stored s = {0};

    OK(kiln_txn_begin(db, KILN_WRITE, &s.txn));
    OK(kiln_coll_open(s.txn, "pairs", 0, &s.pairs));
    OK(stored_write_value(&s, (kiln_slice){"aborted", 7}, 600000, SIZE_MAX));
    kiln_txn_abort(s.txn);
}

/* For a database with KILN_EXTERNAL_LOG. */
static inline void
stored_write_huge(kiln_db *db)
{
    struct stored s = {0};

    OK(kiln_txn_begin(db, KILN_WRITE, &s.txn));
    OK(kiln_coll_open(s.txn, "pairs", KILN_COLL_CREATE, &s.pairs));
    OK(stored_write_value(&s, (kiln_slice){"huge", 4}, STORED_HUGE_BYTES, SIZE_MAX));
    OK(kiln_txn_set_applied(s.txn, STORED_APPLIED));
    OK(kiln_txn_commit(s.txn));
}

static inline void
stored_verify_value(const struct stored *s, kiln_slice key, size_t size)
{
    static char buffer[1 << 16];
    size_t read = 1, at = 0, wrong = 0;
    uint64_t found = 0;

    OK(kiln_value_size(s->txn, s->pairs, key.data, key.size, &found));
    CHECK(found == size);
    while (at < found && read > 0) {
        OK(kiln_value_read(s->txn, s->pairs, key.data, key.size, at, buffer, sizeof(buffer),
                           &read));
        for (size_t i = 0; i < read; i++)
            wrong += buffer[i] != stored_byte(at++);
    }
    CHECK(wrong == 0 && at == size);
}

static inline void
stored_verify_huge(kiln_db *db)
{
    struct stored s = {0};
    uint64_t applied = 0;

    OK(kiln_txn_begin(db, KILN_READ, &s.txn));
    OK(kiln_coll_open(s.txn, "pairs", 0, &s.pairs));
    stored_verify_value(&s, (kiln_slice){"huge", 4}, STORED_HUGE_BYTES);
    OK(kiln_txn_applied(s.txn, &applied));
    CHECK(applied == STORED_APPLIED);
    kiln_txn_abort(s.txn);
    OK(kiln_check(db, NULL));
}

/* The cursors are left to the end of the transaction. */
static inline void
stored_verify_person(const struct stored *s, unsigned i)
{
    kiln_item in[2], out[2];
    kiln_walk walk;
    char text[STORED_NAME_MAX + 1];
    kiln_item name = {.type = KILN_TEXT, .data = stored_name(i, text)};
    kiln_index_cursor *cursor = NULL;
    kiln_container container = 0;
    uint64_t id = 0;

    OK(kiln_index_cursor_open(s->txn, s->by_name, &name, 1, &cursor));
    CHECK(kiln_index_cursor_next(cursor, &id, &container, NULL, 0) ==
          (i % 10 == 9 ? KILN_NOTFOUND : KILN_OK));
    if (i % 10 == 9)
        return;
    CHECK(id == i + 1 && container == s->people);
    OK(kiln_record_get(s->txn, s->people, id, s->record));
    kiln_walk_begin(&walk, s->record);
    for (int item = 0; item < 4; item++) /* the fourth is the city */
        OK(kiln_walk_next(&walk, &in[1]));
    in[0] = in[1];
    OK(kiln_record_find(s->record, s->born, 0, &in[1]));
    OK(kiln_index_cursor_open(s->txn, s->by_city, in, 2, &cursor));
    OK(kiln_index_cursor_next(cursor, &id, &container, out, 2));
    CHECK(id == i + 1 && out[1].type == KILN_INT && out[1].integer == 1900 + i);
    CHECK(out[0].data.size == 4 && memcmp(out[0].data.data, i % 3 == 0 ? "Oslo" : "Lima", 4) == 0);
}

static inline void
stored_verify(kiln_db *db)
{
    struct stored s = {0};
    char text[KILN_KEY_MAX + 1];
    uint64_t count = 0;
    kiln_coll other = 0;
    kiln_type type;

    OK(kiln_record_new(&s.record));
    OK(kiln_txn_begin(db, KILN_READ, &s.txn));
    OK(kiln_coll_open(s.txn, "pairs", 0, &s.pairs));
    OK(kiln_coll_count(s.txn, s.pairs, &count));
    CHECK(count == STORED_KEYS - STORED_KEYS / 10);
    for (unsigned i = 0; i < STORED_KEYS; i++)
        if (i % 10 != 9)
            stored_verify_value(&s, stored_key(i, text), stored_size(i));
    CHECK(kiln_coll_open(s.txn, "dropped", 0, &other) == KILN_NOTFOUND);
    OK(kiln_coll_open(s.txn, "cleared", 0, &other));
    OK(kiln_coll_count(s.txn, other, &count));
    CHECK(count == 0);
    OK(kiln_container_find(s.txn, "people", &s.people));
    OK(kiln_field_find(s.txn, "born", &s.born, &type));
    OK(kiln_index_find(s.txn, "by name", &s.by_name));
    OK(kiln_index_find(s.txn, "by city", &s.by_city));
    OK(kiln_container_count(s.txn, s.people, &count));
    CHECK(count == STORED_PEOPLE - STORED_PEOPLE / 10);
    for (unsigned i = 0; i < STORED_PEOPLE; i++)
        stored_verify_person(&s, i);
    kiln_txn_abort(s.txn);
    kiln_record_free(s.record);
    OK(kiln_check(db, NULL));
}

#endif
