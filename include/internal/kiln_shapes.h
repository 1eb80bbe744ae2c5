/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_shapes.h -- tells a record's array from a scalar text that spells one, in a result of SQL.
 *
 * SQL has one value for the array ["a"] and the text '["a"]'.  The *shapes* of a run say which of
 * the two it has read so far, in all columns that can hold both.  A value is read before it is
 * returned, so the shapes at that time, or at any later one, cover it.  With one shape the value is
 * exact.  With both it is ambiguous, and a frame or JSON refuses it.
 *
 * A reply carries the shapes in the declared types of those columns.
 */
#ifndef KILN_SHAPES_H
#define KILN_SHAPES_H

#include <stddef.h>
#include <string.h>

typedef enum kiln_shapes {
    KILN_SHAPES_NONE = 0, /* as KILN_SHAPES_ARRAY, which is all that an older node can mean */
    KILN_SHAPES_ARRAY = 1,
    KILN_SHAPES_SCALAR = 2,
    KILN_SHAPES_BOTH = KILN_SHAPES_ARRAY | KILN_SHAPES_SCALAR
} kiln_shapes;

#define KILN_SHAPES_AMBIGUOUS                                                                      \
    "the statement reads both arrays and texts that spell arrays, which are equal in SQL; "        \
    "use CAST(... AS TEXT), select the column alone, or read the records"

#define KILN_SHAPES_TEXT "TEXT MAYBE ARRAY"
#define KILN_SHAPES_ANY "ANY BLOB MAYBE ARRAY"

/* Can a column of this type hold both?  `type` may be NULL, and may carry shapes. */
static inline bool
kiln_shapes_apply(const char *type)
{
    return type != NULL && (strncmp(type, KILN_SHAPES_TEXT, strlen(KILN_SHAPES_TEXT)) == 0 ||
                            strncmp(type, KILN_SHAPES_ANY, strlen(KILN_SHAPES_ANY)) == 0);
}

/* The type for a reply.  It is `declared`, which may be NULL, or a constant. */
static inline const char *
kiln_shapes_to_type(const char *declared, kiln_shapes shapes)
{
    if ((shapes & KILN_SHAPES_SCALAR) == 0 || !kiln_shapes_apply(declared))
        return declared;
    const bool is_text = declared[0] == 'T';

    if (shapes == KILN_SHAPES_BOTH)
        return is_text ? KILN_SHAPES_TEXT " (BOTH)" : KILN_SHAPES_ANY " (BOTH)";
    return is_text ? KILN_SHAPES_TEXT " (SCALAR)" : KILN_SHAPES_ANY " (SCALAR)";
}

static inline kiln_shapes
kiln_shapes_of_type(const char *type)
{
    if (!kiln_shapes_apply(type))
        return KILN_SHAPES_NONE;
    if (strstr(type, " (BOTH)") != NULL)
        return KILN_SHAPES_BOTH;
    return strstr(type, " (SCALAR)") != NULL ? KILN_SHAPES_SCALAR : KILN_SHAPES_NONE;
}

#endif
