/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_parts.h -- the value of a stored record: its version, and the
 * directory of a large one; where a body is cut into parts.  Bytes: records_format.h, 3.  Nothing
 * here touches a database.
 */
#ifndef ENGINE_RECORD_PARTS_H
#define ENGINE_RECORD_PARTS_H

#include "engine/records/codec/record.h"
#include "ftk/buffer.h"

/* A value begins with a mark if its first byte is at most this. */
#define RECORD_MARK_LAST RECORD_MARK_FILLS

/* Read the marks at the beginning of a value; *value_inout is then the body, or the directory.
 * false: they are malformed. */
bool record_marks_get(kiln_slice *value_inout, struct record_stored *stored_out);
/* shapes: `to` has room for RECORD_MARKS_BYTES_MAX.  Returns their end. */
enum { RECORD_MARKS_BYTES_MAX = 2 + FTK_VARINT_MAX };
uint8_t *record_marks_put(uint8_t *to, struct record_stored stored);
/* Empty the buffer, and begin a value in it. */
void record_marks_begin(struct ftk_buffer *value, struct record_stored stored);

/* Of a record whose head alone was read; else it is empty. */
static inline struct ftk_span
record_directory(const struct kiln_record *head)
{
    return (struct ftk_span){head->body, head->stored.directory_bytes};
}

/* What a directory says of one part. */
struct record_part {
    uint64_t number;
    uint32_t units;         /* of RECORD_PART_UNIT bytes, rounded up */
    uint32_t items;         /* at all depths */
    struct ftk_span fields; /* the runs of its top-level fields */
    struct ftk_span entry;  /* all of this, as it is written */
};
/* Take the next entry off a directory that is not empty.  false: it is malformed. */
bool record_part_next(struct ftk_span *directory_inout, struct record_part *part_out);
/* How often the part has the field at the top level. */
uint32_t record_part_occurrences(const struct record_part *part, kiln_field field);
/* The lowest of its top-level fields. */
kiln_field record_part_field(const struct record_part *part);
/* Has it a top-level field for which the callback returns true? */
bool record_part_has(const struct record_part *part,
                     bool (*matches)(const void *context, kiln_field field), const void *context);
/* Are these bytes whole items, and those that the entry describes? */
bool record_part_fits(const struct record_part *part, const uint8_t *bytes, size_t size);
/* Add the entry of the part that is items [first, end).  errors: FTK_NOMEM. */
ftk_status record_part_put(struct ftk_buffer *directory, uint64_t number,
                           const struct kiln_record *record, uint32_t first, uint32_t end);
void record_part_key(uint8_t key[RECORD_PART_KEY_BYTES], uint64_t id, uint64_t number);

/* A part of more pages than these is one top-level item. */
enum { RECORD_PART_PAGES_MAX = 4 };
/* Bytes of its pages that a part leaves free: for their checksums; and, when it is first written,
 * so that a small change does not cut it. */
enum { RECORD_PART_SPARE_MIN = 48, RECORD_PART_SPARE_FIRST = 128 };
/* The end of the part that begins with top-level item `first`. */
uint32_t record_part_end(const struct kiln_record *record, uint32_t first, size_t page_bytes,
                         size_t spare_bytes);

#endif
