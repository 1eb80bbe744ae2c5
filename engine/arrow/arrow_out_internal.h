/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_internal.h -- the columns and batches of an outgoing result.
 *
 * The *nodes* form a tree: the root is a struct whose members are the columns, and a list has one
 * element node.  A *part* holds the values of one node in one batch.  Parts do not depend on the
 * final type of their node, so a type can widen without a change to earlier batches:
 *
 *   - A part has one kind byte and one 64-bit word for each value, also for a null.
 *   - A part that is shorter than its parent's ends with nulls.  So a member can appear late.
 *   - A member that turns out to repeat is *wrapped* in a list.  Earlier batches follow when they
 *     are prepared for reading.
 *   - A value of another kind than its node's goes to the node's `other`, at the same index.  The
 *     nearest member above such a node leaves as JSON text (arrow_out_text.c).
 *   - A struct that can have no further member keeps the others in its *rest*, a list of keys and
 *     values.  It then leaves as JSON text.  The rest of the root leaves as one such column.
 *
 * For the texts "ab", null and "c":    kinds  TEXT 0 TEXT    words  0 2 2 3    data  abc
 */
#ifndef ENGINE_ARROW_OUT_INTERNAL_H
#define ENGINE_ARROW_OUT_INTERNAL_H

#include <stdatomic.h>
#include <string.h>

#include "engine/arrow/arrow_out.h"
#include "ftk/buffer.h"
#include "ftk/temp_file.h"
#include "ftk/text.h"

/* The kind of a value is 0 for a null, a kiln_type, or one of these. */
enum {
    ARROW_KIND_LIST = 8,
    ARROW_KIND_DIGITS,  /* a number that is stored as text.  Its word is an offset in `data`,
                           where it has the form of its node's target */
    ARROW_KIND_LITERAL, /* the text of a number that fits neither an int nor a double */
    ARROW_KIND_SINGLE,  /* in the part of a list: its first element was written without brackets */
    ARROW_KIND_OTHER    /* in any part: the node's `other` has the value */
};

static inline bool
arrow__has_data(uint32_t kind)
{
    return kind == KILN_TEXT || kind == KILN_BYTES || kind == ARROW_KIND_LITERAL;
}

enum {
    ARROW_OUT_DEPTH_MAX = 60,     /* pyarrow imports 64 levels */
    ARROW_OUT_NODES_MAX = 16384,  /* keys that are data would otherwise use all memory */
    ARROW_OUT_MEMBERS_MAX = 1024, /* likewise, of a struct other than the root */
    ARROW_DECIMAL_BYTES_MAX = 32
};

struct arrow_part {
    uint8_t *kinds; /* [count] */
    int64_t *words; /* [1 + count], after a 0: values, or the ends of texts and lists */
    size_t count, capacity, null_count;
    struct ftk_buffer data;
};

/* How a remembered type differs from the natural one of its values. */
enum arrow_conversion {
    ARROW_TO_NOTHING, /* no type is remembered, or none that can be written */
    ARROW_TO_SAME,
    ARROW_TO_BOOL,
    ARROW_TO_SIGNED,
    ARROW_TO_UNSIGNED,
    ARROW_TO_FLOAT,
    ARROW_TO_DECIMAL,
    ARROW_TO_TIMESTAMP, /* and dates */
    ARROW_TO_DURATION,
    ARROW_TO_TIME,
    ARROW_TO_WRITTEN, /* a date or a timestamp, from the text that SQL has for it */
    ARROW_TO_FIXED,
    ARROW_TO_OFFSETS, /* of 32 bits */
    ARROW_TO_MAP
};

struct arrow_target {
    enum arrow_conversion conversion;
    uint8_t kind;   /* of the values that a load stores for this type */
    uint32_t bytes; /* of a converted value */
    int precision, scale;
    int64_t unit_ns;
    bool has_zone;
    int64_t multiple; /* every value must be a multiple of so many units */
};

/* What a text in a column of SQL stands for. */
enum arrow_reading { ARROW_READS_TEXT, ARROW_READS_DATETIME, ARROW_READS_JSON, ARROW_READS_ARRAYS };

struct arrow_node {
    struct arrow_part part; /* in the batch that is being built */
    uint8_t kind;           /* 0: only nulls so far.  KILN_DOUBLE: integers too */
    uint16_t kinds_seen;    /* a bit for each */
    enum arrow_reading reading;
    bool is_element;
    bool is_other;                   /* of its parent */
    bool is_rest;                    /* likewise */
    bool is_json;                    /* its final type is JSON text, whatever its kind */
    bool is_declared, is_expression; /* of a column of SQL */
    bool may_be_array;               /* likewise: a value is a scalar, or an array's JSON */
    bool has_only_texts;             /* likewise: its scalars and elements are texts */
    bool has_shapes;                 /* likewise: kiln_shapes_apply */
    bool is_remembered;              /* only the remembered types have named it so far */
    bool has_inexact;                /* it has an integer that no double equals */
    bool has_nulls;
    bool has_misfit; /* it has a value that `target` cannot hold */
    uint32_t number; /* the index of its parts */
    uint32_t depth;
    kiln_field field;     /* that has last led to it; may be 0 */
    size_t wrapped;       /* a list that has no parts in so many batches: they have its element's */
    uint64_t value_count; /* in the sealed batches, without nulls */
    char *name;
    char *format; /* remembered or declared; may be NULL.  The final one after arrow_out_finish */
    struct arrow_target target;
    struct arrow_node *parent, *element, *other;
    struct arrow_node *rest; /* one of its members, or NULL */
    struct arrow_node **members;
    uint32_t member_count, member_next; /* the latter is where a search begins */
};

struct arrow_batch {
    atomic_uint references;
    size_t index, row_count;
    uint32_t part_count;
    struct arrow_part *parts; /* by the numbers of the nodes */
    uint64_t offset, size;    /* in the temporary file; size 0: it is in memory */
};

struct arrow_out {
    atomic_uint references;
    struct arrow_out_options options;
    struct arrow_node *root, *id_column;
    struct arrow_node **nodes; /* it grows at each power of two */
    uint32_t node_count;
    bool is_fixed, is_sql, is_finished;
    bool has_twins; /* two fixed columns have one name */
    kiln_shapes shapes;
    uint64_t row_count;
    size_t batch_bytes; /* of texts and list elements in the batch that is being built */
    size_t kept_bytes;  /* of the batches in memory */
    struct arrow_batch **batches;
    size_t batch_count, batch_capacity;
    struct ftk_buffer json, string, scratch; /* for arrow_out_json.c */
    struct ftk_temp *file;
};

/* ---- arrow_out_nodes.c ----------------------------------------------------------------------- */

ftk_status arrow__node_new(struct arrow_out *result, struct arrow_node *parent,
                           struct ftk_text name, struct arrow_node **node_out);
void arrow__node_free(struct arrow_node *node);
ftk_status arrow__member_add(struct arrow_out *result, struct arrow_node *parent,
                             struct ftk_text name, struct arrow_node **node_out);
struct arrow_node *arrow__member_find(struct arrow_node *parent, struct ftk_text name);
/* Find or add a member, or else an entry of the rest.  *node_out is NULL for a field that is not
 * among the fixed columns. */
ftk_status arrow__member_get(struct arrow_out *result, struct arrow_node *parent,
                             struct ftk_text name, struct arrow_node **node_out);
ftk_status arrow__element_get(struct arrow_out *result, struct arrow_node *list,
                              struct arrow_node **node_out);

/* Fail with FTK_CONSTRAINT, and a message that names the node's column. */
ftk_status arrow__column_refuse(const struct arrow_node *node, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

ftk_status arrow__part_reserve(struct arrow_part *part, size_t count); /* in all */
ftk_status arrow__part_pad(struct arrow_part *part, size_t count);     /* with nulls, up to it */
void arrow__part_release(struct arrow_part *part);

/* Append a value to a node.  A struct or a list is empty at first. */
ftk_status arrow__push(struct arrow_out *result, struct arrow_node *node, const kiln_datum *value);
/* The node that holds the value that was last pushed to this one. */
struct arrow_node *arrow__holder(struct arrow_node *node);
/* Append a number in JSON's form. */
ftk_status arrow__push_number(struct arrow_out *result, struct arrow_node *node,
                              struct ftk_text text);

/* Find the node that takes the next value of a member, in the last value of its parent.  That is
 * the member itself, or its element if the member repeats.  An element takes its values itself. */
ftk_status arrow__occurrence(struct arrow_out *result, struct arrow_node *node,
                             struct arrow_node **taker_out);
/* Begin an array in a member or an element.  *element_out takes its values. */
ftk_status arrow__array_begin(struct arrow_out *result, struct arrow_node *node,
                              struct arrow_node **element_out);

/* Give a sealed batch a part of full length for every node.  The tree must be final. */
ftk_status arrow__batch_prepare(const struct arrow_out *result, struct arrow_batch *batch);

/* Append the usual scalar to a member: it has the type of those before it, and there is space for
 * it.  Otherwise this returns false, and does nothing. */
FTK_INLINE bool
arrow__append(struct arrow_out *result, struct arrow_node *column, const kiln_datum *value)
{
    struct arrow_part *part = &column->part;
    int64_t word = value->integer;

    if (value->type != column->kind || value->type == 0 || part->count == part->capacity)
        return false;
    if (value->type == KILN_TEXT || value->type == KILN_BYTES) {
        if (column->reading != ARROW_READS_TEXT || value->size == 0 ||
            value->size > part->data.capacity - part->data.size)
            return false;
        memcpy(part->data.bytes + part->data.size, value->data, value->size);
        result->batch_bytes += value->size;
        word = (int64_t)(part->data.size += value->size);
    }
    part->kinds[part->count] = (uint8_t)value->type;
    part->words[++part->count] = word;
    return true;
}

/* ---- arrow_out.c, arrow_out_json.c, arrow_out_text.c, arrow_out_spill.c ---------------------- */

/* Around the values of one row.  `id` is for the column of ids. */
ftk_status arrow__row_begin(struct arrow_out *result, uint64_t id);
ftk_status arrow__row_end(struct arrow_out *result);
void arrow__batch_release(struct arrow_batch *batch); /* NULL is fine */

/* Is it a valid array that ftk_json_is_written_array accepts? */
bool arrow__json_is_array(struct arrow_out *result, const kiln_datum *text, bool has_texts);

/* Add the value of a column of SQL from its JSON text.  A text that is no array or object stays. */
ftk_status arrow__push_json(struct arrow_out *result, struct arrow_node *node,
                            const kiln_datum *text);

/* Replace the parts of the outermost nodes with is_json, from `node` down, by their JSON text. */
ftk_status arrow__texts_write(const struct arrow_out *result, const struct arrow_node *node,
                              struct arrow_batch *batch);

/* Move a batch's parts to the temporary file; and read them into a new batch, on any thread. */
ftk_status arrow__batch_spill(struct arrow_out *result, struct arrow_batch *batch);
ftk_status arrow__batch_load(const struct arrow_out *result, const struct arrow_batch *spilled,
                             struct arrow_batch **batch_out);

/* ---- arrow_out_types.c ----------------------------------------------------------------------- */

/* Set the node's format and target.  `format` is copied. */
ftk_status arrow__format_set(struct arrow_node *node, struct ftk_text format);
/* The same for a column that CREATE TABLE gives a type such as DATE, whose values are texts.  For
 * another type this does nothing. */
ftk_status arrow__written_format_set(struct arrow_node *node, const char *declared);
/* Whether the target holds every value of the part exactly. */
bool arrow__part_fits(const struct arrow_target *target, const struct arrow_part *part);
/* Write the values of a part that fits: target->bytes for each, and zeros for a null. */
void arrow__part_convert(const struct arrow_target *target, const struct arrow_part *part,
                         uint8_t *values_out);
/* Convert the digits of a number for a decimal or unsigned target.  False: they do not fit. */
bool arrow__digits_convert(const struct arrow_target *target, struct ftk_text text,
                           uint8_t value_out[ARROW_DECIMAL_BYTES_MAX]);

static inline double
arrow__word_double(int64_t word)
{
    double real;

    memcpy(&real, &word, sizeof(real));
    return real;
}

/* arrow_out_records.c.  Begin with the columns of a container, also those without values. */
ftk_status arrow__columns_add(struct arrow_out *result, kiln_txn *txn, const char *name);

#endif
