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
#include "ftk/status.h"

struct record_item {
    uint32_t field;
    uint8_t type;  /* kiln_type; 0: not known (decoded without a dictionary) */
    uint8_t depth; /* groups around it */
    uint16_t reserved;
    uint32_t offset; /* of the payload in the body; of a group: of its first item */
    uint32_t bytes;  /* of the payload */
};
static_assert(sizeof(struct record_item) == 16, "small: four in a cache line");

/* How the record that was read last is stored; zero after kiln_record_clear. */
struct record_stored {
    uint64_t version; /* 0: its container keeps none */
    bool in_parts;
    bool pruned;              /* it has items of dropped fields, which were left out */
    uint32_t directory_bytes; /* not 0: the record is empty, and its body has the directory */
};

struct kiln_record {
    uint8_t *body;
    struct record_item *items;
    size_t body_bytes, body_capacity;
    uint32_t item_count, item_capacity;
    struct record_stored stored;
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

#endif
