/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record.h -- a record in memory: its body as it is stored, and a table of its
 * items.
 *
 * The body (engine/records/codec/records_format.h, 3) does not repeat the types of its fields.  The
 * table has
 * them: from the append calls for a record that the user builds, from the dictionary for one that
 * was read. So adding a record neither decodes nor encodes anything: it compares types and copies
 * the body.
 */
#ifndef ENGINE_RECORD_H
#define ENGINE_RECORD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/records/codec/records_format.h"
#include "ftk/buffer.h"
#include "ftk/bytes.h"
#include "ftk/status.h"
#include "internal/kiln_frontend.h"

struct record_item {
    uint32_t field;
    uint8_t type;  /* kiln_type; 0: not known (decoded without a dictionary) */
    uint8_t depth; /* groups around it */
    uint8_t boxed; /* 1: the body has its type (records_format.h, 3) */
    uint8_t reserved;
    uint32_t offset; /* of the payload in the body; of a group: of its first item */
    uint32_t bytes;  /* of the payload */
};
static_assert(sizeof(struct record_item) == 16, "small: four in a cache line");

/* How the record that was read last is stored; zero after kiln_record_clear. */
struct record_stored {
    uint64_t version; /* 0: its container keeps none */
    uint64_t changes; /* those of the transaction at kiln_record_get, plus 1; else 0 */
    bool in_parts;
    uint8_t fills;            /* the number in its mark (record_fills.h); 0: it has none */
    bool pruned;              /* it has items of dropped fields, which were left out */
    uint32_t directory_bytes; /* not 0: the record is empty, and its body has the directory */
};

struct kiln_record {
    uint8_t *body;
    struct record_item *items;
    size_t body_bytes, body_capacity;
    uint32_t item_count, item_capacity;
    struct record_stored stored;
    bool marked;                          /* it may have marks, which are the items of field 0 */
    uint32_t depth;                       /* open groups */
    uint32_t open[KILN_RECORD_DEPTH_MAX]; /* their items */
};

/* In-place forms of kiln_record_new and kiln_record_free. */
void record_init(struct kiln_record *record);
void record_release(struct kiln_record *record);

/* Which type a field has: types[field], field < type_count; 0: no such field. */
struct record_types {
    const uint8_t *types;
    uint32_t count;
    const uint32_t *dropped; /* fields of type 0 that records may have all the same; ascending */
    uint32_t dropped_count;
    const uint8_t *bases; /* by field: the base type of one of type KILN_ANY */
};
bool record_field_is_dropped(const struct record_types *types, uint32_t field);

/*
 * Read a body.  types NULL: by structure alone, the types stay 0.  Items of dropped fields are
 * left out, of the body too.
 *
 * owner:  body is copied; it may lie in the record.
 * errors: FTK_CORRUPT (malformed, or a field that the dictionary does not know), FTK_NOMEM; the
 *         record is empty after both.
 */
ftk_status record_decode(struct kiln_record *record, const struct record_types *types,
                         const void *body, size_t body_bytes);
/* The same, of body bytes that the caller has put into record->body (record_body_room). */
ftk_status record_decode_in_place(struct kiln_record *record, const struct record_types *types,
                                  size_t body_bytes);
/* Room for body_bytes in record->body.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status record_body_room(struct kiln_record *record, size_t body_bytes);
/* Room for so many items in all.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status record_items_room(struct kiln_record *record, size_t count);
/* The header of the item at `from`, which is before `end`: its field and bytes, and whether it is a
 * group.  Returns its payload; NULL: it is malformed. */
const uint8_t *record_head_get(const uint8_t *from, const uint8_t *end, struct record_item *item,
                               bool *group_out);
/* What record_decode leaves out for speed: texts are UTF-8.  errors: FTK_CORRUPT. */
ftk_status record_check_texts(const struct kiln_record *record);

/* Values; the item's type says which is meant. */
int64_t record_item_int(const struct kiln_record *record, const struct record_item *item);
double record_item_double(const struct kiln_record *record, const struct record_item *item);
void record_item_value(const struct kiln_record *record, const struct record_item *item,
                       kiln_item *item_out);

/* ---- marks and boxes (record_marks.c) -------------------------------------------------------- */

/* KILN_MARK_*, or 0 for an occurrence. */
static inline unsigned
record_item_mark(const struct kiln_record *record, uint32_t item)
{
    return record->items[item].field == 0 ? record->body[record->items[item].offset] : 0;
}

/* The field of an occurrence or of a mark. */
static inline kiln_field
record_item_owner(const struct kiln_record *record, uint32_t item)
{
    const struct record_item *at = &record->items[item];

    return at->field != 0 ? at->field : ftk_get_le32(record->body + at->offset + 1);
}

static inline struct ftk_span
record_mark_text(const struct kiln_record *record, uint32_t item)
{
    const struct record_item *at = &record->items[item];

    return (struct ftk_span){record->body + at->offset + RECORD_MARK_HEAD_BYTES,
                             at->bytes - RECORD_MARK_HEAD_BYTES};
}

/* Is the content of an item with the header of a group a boxed value? */
static inline bool
record_is_box(const uint8_t *content, size_t bytes)
{
    return bytes >= RECORD_BOX_BYTES && content[0] == 0;
}

/* Append an item whose payload is `prefix` and then `data`, which does not lie in the record.  Of a
 * boxed item only `data` counts as the payload.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status record_append_stored(struct kiln_record *record, struct record_item item,
                                struct ftk_span prefix, struct ftk_span data);
/* errors: FTK_INVALID (the kind, or the text is not UTF-8), and as above. */
ftk_status record_mark_append(struct kiln_record *record, int64_t kind, kiln_field field,
                              kiln_slice text);
/* Is the item boxed exactly if the dictionary requires it? */
bool record_item_is_storable(const struct record_types *types, const struct record_item *item);
/* Copy a record, with the boxes that the dictionary requires.  It has all of the fields. */
ftk_status record_storable_copy(struct kiln_record *to, const struct kiln_record *from,
                                const struct record_types *types);

#endif
