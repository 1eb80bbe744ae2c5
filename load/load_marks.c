/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_marks.c -- see load_marks.h. */
#include "load/load_marks.h"

#include <string.h>

#include "ftk/checksum.h"
#include "load/sink/load_sink.h"

enum { MARK_FORM = 1 };

/* The stored numbers of a mark, in their order. */
#define NUMBERS(m)                                                                                 \
    {                                                                                              \
        &(m)->load, &(m)->options, &(m)->stamp.size, &(m)->stamp.modified_ns,                      \
            &(m)->stamp.changed_ns, &(m)->stamp.inode, &(m)->position.rows, &(m)->position.hint,   \
            &(m)->digest, &(m)->id_last, &(m)->extent.run, &(m)->extent.before.count,              \
            &(m)->extent.before.id, &(m)->extent.after.count, &(m)->extent.after.id,               \
            &(m)->extent.after.hash, &(m)->extent.appends, &(m)->content.size, &(m)->content.hash, \
            &(m)->content.head                                                                     \
    }
/* Those after the first FIXED_COUNT are in the *annex*.  It follows the path and a zero byte, where
 * a reader that does not know it stops. */
enum { FIXED_COUNT = 10, NUMBER_COUNT = 20, ANNEX_FORM = 1 };

struct load_key
load_key_of(const char *real_path)
{
    struct load_key key;

    ftk_put_le64(key.bytes, ftk_checksum(real_path, strlen(real_path), 0));
    ftk_put_le64(key.bytes + 8, ftk_checksum(real_path, strlen(real_path), 1));
    return key;
}

/* A name that is too long belongs to no container, and the load fails when it defines it. */
struct load_stored_key
load_key_build(const char *container, const struct load_key *key)
{
    const size_t name_size = strnlen(container, KILN_NAME_MAX);
    struct load_stored_key stored = {.size = name_size + 1 + LOAD_KEY_BYTES};

    memcpy(stored.bytes, container, name_size);
    memcpy(stored.bytes + name_size + 1, key->bytes, LOAD_KEY_BYTES);
    return stored;
}

static ftk_status
malformed(void)
{
    return FTK_FAIL(FTK_VERSION, "the collection " LOAD_MARKS " has a pair that is no mark of a "
                                 "load; drop or rename that collection");
}

static ftk_status
mark_decode(kiln_slice value, struct load_mark *mark, struct load_mark_tail *tail)
{
    struct ftk_reader reader = {.left = {value.data, value.size}};
    uint8_t form = ftk_reader_u8(&reader);
    uint64_t *const numbers[NUMBER_COUNT] = NUMBERS(mark);
    struct ftk_span *const spans[] = {&tail->path, &tail->columns, &tail->memo};

    *mark = (struct load_mark){.flags = ftk_reader_u8(&reader)};
    mark->container = ftk_reader_u32(&reader);
    for (size_t i = 0; i < FIXED_COUNT; i++)
        *numbers[i] = ftk_reader_u64(&reader);
    for (size_t i = 0; i < sizeof(spans) / sizeof(spans[0]); i++)
        *spans[i] = ftk_reader_span(&reader, ftk_reader_u32(&reader));
    if (form != MARK_FORM || (mark->flags & ~LOAD_MARK_FLAGS) != 0 || !ftk_reader_ended(&reader))
        return malformed();
    reader = (struct ftk_reader){.left = tail->path};
    tail->path =
        ftk_reader_span(&reader, strnlen((const char *)reader.left.bytes, reader.left.size));
    if (reader.left.size > 0) {
        (void)ftk_reader_u8(&reader);
        form = ftk_reader_u8(&reader);
        for (size_t i = FIXED_COUNT; i < NUMBER_COUNT; i++)
            *numbers[i] = ftk_reader_u64(&reader);
    }
    tail->parts = reader.left;
    return reader.failed || form != ANNEX_FORM ? malformed() : FTK_OK;
}

bool
load_mark_is_open(struct ftk_span value)
{
    struct load_mark_tail tail;
    struct load_mark mark;

    return mark_decode((kiln_slice){value.bytes, value.size}, &mark, &tail) == FTK_OK &&
           mark.position.rows > 0 && (mark.flags & LOAD_MARK_DONE) == 0;
}

bool
load_mark_is_of_several(struct ftk_span value)
{
    struct load_mark_tail tail;
    struct load_mark mark;

    return mark_decode((kiln_slice){value.bytes, value.size}, &mark, &tail) == FTK_OK &&
           mark.position.rows > 0 && mark.load != 0;
}

/* docs/internals/format.md describes the parts. */
bool
load_mark_has_borrowed_header(const struct load_mark_tail *tail)
{
    enum { BEFORE_FLAGS_BYTES = 9, UNUSED_BYTES = 3, COUNTS = 3, FLAG_BORROWED = 4 };
    struct ftk_reader reader = {.left = tail->parts};

    while (reader.left.size > 0 && !reader.failed) {
        (void)ftk_reader_span(&reader, BEFORE_FLAGS_BYTES);
        if ((ftk_reader_u8(&reader) & FLAG_BORROWED) != 0)
            return true;
        (void)ftk_reader_span(&reader, UNUSED_BYTES);
        for (size_t i = 0; i < COUNTS; i++)
            (void)ftk_reader_varint(&reader);
        const uint64_t name_size = ftk_reader_varint(&reader);
        const uint64_t header_size = ftk_reader_varint(&reader);

        (void)ftk_reader_span(&reader, name_size + header_size);
    }
    return false;
}

static void
mark_encode(struct ftk_buffer *out, const struct load_mark *mark, const struct load_mark_tail *tail)
{
    const uint64_t *const numbers[NUMBER_COUNT] = NUMBERS(mark);
    const size_t annex_size = 2 + 8 * (NUMBER_COUNT - FIXED_COUNT) + tail->parts.size;
    struct ftk_span spans[] = {tail->columns, tail->memo};

    for (size_t i = 2; i > 0 && annex_size + spans[0].size + spans[1].size > LOAD_SURVEY_BYTES_MAX;
         i--)
        spans[i - 1].size = 0;
    ftk_buffer_u8(out, MARK_FORM);
    ftk_buffer_u8(out, mark->flags);
    ftk_buffer_u32(out, mark->container);
    for (size_t i = 0; i < FIXED_COUNT; i++)
        ftk_buffer_u64(out, *numbers[i]);
    ftk_buffer_u32(out, (uint32_t)(tail->path.size + annex_size));
    ftk_buffer_add(out, tail->path.bytes, tail->path.size);
    ftk_buffer_u8(out, 0);
    ftk_buffer_u8(out, ANNEX_FORM);
    for (size_t i = FIXED_COUNT; i < NUMBER_COUNT; i++)
        ftk_buffer_u64(out, *numbers[i]);
    ftk_buffer_add(out, tail->parts.bytes, tail->parts.size);
    for (size_t i = 0; i < sizeof(spans) / sizeof(spans[0]); i++) {
        ftk_buffer_u32(out, (uint32_t)spans[i].size);
        ftk_buffer_add(out, spans[i].bytes, spans[i].size);
    }
}

ftk_status
load_mark_get(kiln_txn *txn, const char *container, const struct load_key *key,
              struct load_mark *mark_out, struct load_mark_tail *tail_out, bool *found_out)
{
    const struct load_stored_key stored = load_key_build(container, key);
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, LOAD_MARKS, 0, &coll);

    *mark_out = (struct load_mark){0};
    *tail_out = (struct load_mark_tail){0};
    if (rc == FTK_OK)
        rc = kiln_get(txn, coll, stored.bytes, stored.size, &value);
    *found_out = rc == FTK_OK;
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    return mark_decode(value, mark_out, tail_out);
}

ftk_status
load_mark_put(kiln_txn *txn, const char *container, const struct load_key *key,
              const struct load_mark *mark, const struct load_mark_tail *tail)
{
    const struct load_stored_key stored = load_key_build(container, key);
    struct ftk_buffer value = {0};
    kiln_coll coll;
    ftk_status rc;

    mark_encode(&value, mark, tail);
    FTK_TRY(ftk_buffer_status(&value));
    FTK_TRY(kiln_coll_open(txn, LOAD_MARKS, KILN_COLL_CREATE, &coll));
    rc = kiln_put(txn, coll, stored.bytes, stored.size, value.bytes, value.size, 0);
out:
    ftk_buffer_release(&value);
    return rc;
}

ftk_status
load_mark_delete(kiln_txn *txn, const char *container, const struct load_key *key)
{
    const struct load_stored_key stored = load_key_build(container, key);
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, LOAD_MARKS, 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_delete(txn, coll, stored.bytes, stored.size);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
load_marks_each(kiln_txn *txn, const char *container,
                ftk_status (*visit)(void *context, const struct load_entry *entry), void *context)
{
    const struct load_stored_key first =
        load_key_build(container != NULL ? container : "", &(struct load_key){{0}});
    kiln_cursor *cursor = NULL;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, LOAD_MARKS, 0, &coll);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_seek(cursor, first.bytes, first.size); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        char name[KILN_NAME_MAX + 1];
        struct load_entry entry = {.container = name};
        kiln_slice stored, value;

        FTK_TRY(kiln_cursor_item(cursor, &stored, &value));
        if (*(const uint8_t *)stored.data == LOAD_WITNESS_PREFIX)
            break;
        if (stored.size > sizeof(first.bytes) ||
            strnlen(stored.data, stored.size) + 1 + LOAD_KEY_BYTES != stored.size)
            FTK_TRY(malformed());
        memcpy(name, stored.data, stored.size - LOAD_KEY_BYTES);
        if (container != NULL && strcmp(name, container) != 0)
            break;
        memcpy(entry.key.bytes, (const char *)stored.data + stored.size - LOAD_KEY_BYTES,
               LOAD_KEY_BYTES);
        FTK_TRY(mark_decode(value, &entry.mark, &entry.tail));
        FTK_TRY(visit(context, &entry));
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_cursor_close(cursor);
    return rc;
}
