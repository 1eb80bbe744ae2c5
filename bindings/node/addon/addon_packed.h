/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_packed.h -- values that pass between JavaScript and C in shared memory.
 *
 * Node-API needs a call for each property that it reads or sets, and V8 optimizes none of them.  So
 * kiln_packed.js copies objects to and from *packed* values, and knows nothing else about records.
 * Fields, types and marks exist only in C.
 *
 * A packed value is a *cell*, followed by its bytes or by the values that it contains:
 *
 *     input   {a: 'xy', b: [1]}   GROUP 2 | TEXT "a" | TEXT "xy" | TEXT "b" | ARRAY 1 | DOUBLE 1
 *     output  {a: 'xy', b: [1]}   GROUP of the layout (a, b) | SUBSTRING 2 | ARRAY 1 | DOUBLE 1
 *
 * The *input* is a stack that JavaScript owns.  A call gets the place of its first cell.  The
 * *output* is the result of one call, and JavaScript unpacks it before the next call.
 */
#ifndef KILN_NODE_ADDON_PACKED_H
#define KILN_NODE_ADDON_PACKED_H

#include "bindings/node/addon/addon.h"

/* kiln_packed.js has the same numbers.  Bytes are followed by zero, and padded to 8. */
enum cell_type {
    CELL_NULL = 0,
    CELL_TEXT = KILN_TEXT,         /* `size` bytes follow */
    CELL_INT = KILN_INT,           /* `integer` */
    CELL_DOUBLE = KILN_DOUBLE,     /* `real` */
    CELL_BOOL = KILN_BOOL,         /* `size` is 0 or 1 */
    CELL_BYTES = KILN_BYTES,       /* `size` bytes follow */
    CELL_DATETIME = KILN_DATETIME, /* input: `real` milliseconds; output: `integer` microseconds */
    CELL_GROUP = KILN_GROUP,       /* input: `size` keys with values; output: `size` is a layout */
    CELL_ARRAY = 8,                /* `size` values */
    CELL_HUGE = 9,       /* an integer whose `size` digits follow; input: `real` is the nearest */
    CELL_OTHER = 10,     /* input: a value that cannot be stored; the name of its type follows */
    CELL_SUBSTRING = 11, /* output: the next `size` characters of the call's one string */
    CELL_EXTERNAL = 12,  /* output: the next of the large values, which Node-API has created */
    CELL_COUNT = 13      /* output: `integer` is unsigned, and becomes a number if that is exact */
};

struct cell {
    uint32_t type, size;
    union {
        int64_t integer;
        double real; /* of an array or group in the input: its 8-byte words, with the contents */
    };
};
static_assert(sizeof(struct cell) == 16);

/* A name, or a *layout*: the list of the names of an object's members.  Each has a number. */
struct name {
    size_t offset; /* in addon.names.bytes */
    uint64_t hash;
    uint32_t size;
    uint32_t next;  /* with the same bucket, or 0 */
    bool is_valid;  /* a field can have this name */
    uint32_t owner; /* for addon_decode.c: the node of the last member with this name */

    /* For addon_encode.c: the last field that had this name.  It is valid for one dictionary. */
    uint64_t stamp;
    kiln_container container;
    kiln_field field;
    kiln_type type;
    bool is_own; /* the container has adopted it (kiln_inference.h) */
};

/* ---- addon_packed.c ---- */

const struct cell *addon_input(const struct addon *addon, napi_value place);

static inline const char *
cell_bytes(const struct cell *cell)
{
    return (const char *)(cell + 1);
}

/* The data of a null is NULL. */
static inline kiln_slice
cell_slice(const struct cell *cell)
{
    return (kiln_slice){cell->type != CELL_NULL ? cell_bytes(cell) : NULL, cell->size};
}

static inline size_t
cell_padded(size_t size)
{
    return (size + 8) & ~(size_t)7;
}

/* The input's next value, past the contents of this one. */
static inline const struct cell *
cell_next(const struct cell *cell)
{
    switch (cell->type) {
    case CELL_GROUP:
    case CELL_ARRAY: return (const struct cell *)((const uint64_t *)cell + (size_t)cell->real);
    case CELL_TEXT:
    case CELL_BYTES:
    case CELL_HUGE:
    case CELL_OTHER: return (const struct cell *)(cell_bytes(cell) + cell_padded(cell->size));
    default: return cell + 1;
    }
}

/* Begin an empty output.  It may forget all names. */
bool addon_output_begin(struct addon *addon);
bool addon_output_cell(struct addon *addon, struct cell cell);
bool addon_output_count(struct addon *addon, uint64_t count);
/* The values of the members with these names must follow. */
bool addon_output_group(struct addon *addon, const uint32_t *names, uint32_t count);
bool addon_output_bytes(struct addon *addon, enum cell_type type, kiln_slice bytes);
/* An item that is no group and no mark.  Type 0 is null. */
bool addon_output_item(struct addon *addon, const kiln_item *item);
/* Is it large enough to end a batch? */
bool addon_output_is_full(const struct addon *addon);
/* The result of the call, for `unpack` in kiln_packed.js.  Without `ok` it is NULL. */
napi_value addon_output_end(struct addon *addon, bool ok);

/* ---- addon_names.c ---- */

/* Forget all names if there are too many.  No number of a name may be in use. */
void addon_names_limit(struct addon *addon);
/* The number of a name or a layout, or 0 after an error.  The bytes are copied. */
uint32_t addon_name_number(struct addon *addon, kiln_slice bytes);
/* The number of a field's name, or 0 after an error.  `stamp` is the transaction's. */
uint32_t addon_name_of_field(struct addon *addon, kiln_txn *txn, uint64_t stamp, kiln_field field);

/* It is borrowed until the next name is added. */
static inline struct name *
addon_name(const struct addon *addon, uint32_t number)
{
    return (struct name *)addon->names.entries.data + (number - 1);
}

/* ---- addon_encode.c ---- */

struct encoder {
    struct addon *addon; /* its `items` get the result, and borrow from the input */
    kiln_txn *txn;
    kiln_container container;
    uint64_t stamp;
    bool has_microseconds; /* the program reads times as BigInt */
    bool has_hidden; /* a local field has replaced a shared one, so the caller must begin again */
};

/* The item that has a value as this type.  `kind` and `name` describe it in an error. */
bool addon_item_convert(const struct addon *addon, const struct cell *value, kiln_type type,
                        const char *kind, const char *name, kiln_item *item_out);
/* Empty the list of items. */
bool addon_encode_begin(struct encoder *encoder);
/* The field with a name.  A missing one is defined if `type` is not 0, and has the number 0
 * otherwise. */
bool addon_encode_field(struct encoder *encoder, const struct cell *name, kiln_type type,
                        kiln_item *field_out);
/* Add the items of a record; of one member; or of values without the marks of their array. */
bool addon_encode_record(struct encoder *encoder, const struct cell *record);
bool addon_encode_member(struct encoder *encoder, const struct cell *key, const struct cell *value,
                         uint32_t depth);
bool addon_encode_occurrences(struct encoder *encoder, const struct cell *name,
                              const struct cell *values, uint32_t depth);
/* Does it have anything but arrays and nulls? */
bool addon_has_value(const struct cell *value);

/* ---- addon_decode.c ---- */

/* Add addon->record to the output, as an object. */
bool addon_decode_record(struct addon *addon, kiln_txn *txn);
/* The same for addon->items, in which each `field` is the number of a name. */
bool addon_decode_named(struct addon *addon);

/* ---- addon_records.c ---- */

/* The output has the record's version and the record, or nothing if that does not exist. */
napi_value addon_record_result(struct addon *addon, kiln_txn *txn, kiln_container container,
                               uint64_t id);

#endif
