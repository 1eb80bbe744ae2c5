/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/search/index_range.c -- ranges of an index.  Invariants: index_range.h. */
#include "engine/records/search/index_range.h"

#include "engine/records/codec/keycode.h"
#include "ftk/mem.h"

enum { CHECKSUM_BYTES = KEYCODE_CUT_BYTES - 2 }; /* at the end of a truncated text */

ftk_status
index_enter(kiln_txn *txn, kiln_index number, struct records_txn **state_out,
            const struct dict_index **index_out)
{
    ftk_status rc;

    FTK_TRY(records_enter(txn, state_out));
    FTK_TRY(records_index(*state_out, number, index_out));
    if ((*state_out)->write)
        rc = records_flush_index(*state_out, *index_out);
out:
    return rc;
}

/* ---- copy ------------------------------------------------------------------------------------ */

static ftk_status
text_measure(kiln_slice text, const char *what, size_t *bytes_inout)
{
    if (text.data == NULL && text.size > 0)
        return FTK_FAIL(FTK_INVALID, "%s: a text of %zu bytes is NULL", what, text.size);
    if (text.size > RECORD_BYTES_MAX)
        return FTK_FAIL(FTK_INVALID, "%s: a text of %zu bytes exceeds the record size limit", what,
                        text.size);
    *bytes_inout += text.size;
    return FTK_OK;
}

/* Well-formed whatever the index?  The bytes of their texts are added. */
static ftk_status
values_measure(const kiln_item *values, uint32_t count, const char *what, size_t *bytes_inout)
{
    ftk_status rc = FTK_OK;

    if (count > KILN_INDEX_PARTS_MAX || (values == NULL && count > 0))
        return FTK_FAIL(FTK_INVALID,
                        "%s: the %u values are NULL or exceed the limit of index parts", what,
                        count);
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++)
        if (index_type_has_text(values[i].type))
            rc = text_measure(values[i].data, what, bytes_inout);
    return rc;
}

static void
text_copy(kiln_slice *text, uint8_t **to_inout)
{
    if (text->size > 0)
        memcpy(*to_inout, text->data, text->size);
    text->data = *to_inout;
    *to_inout += text->size;
}

static const kiln_item *
values_copy(const kiln_item *values, uint32_t count, kiln_item *copies, uint8_t **text_inout)
{
    for (uint32_t i = 0; i < count; i++) {
        copies[i] = values[i];
        if (index_type_has_text(copies[i].type))
            text_copy(&copies[i].data, text_inout);
    }
    return copies;
}

ftk_status
index_range_copy(struct index_range *range, const kiln_index_range *asked)
{
    kiln_index_range *own = &range->asked;
    kiln_item *items = range->items;
    uint8_t *text = range->text;
    size_t bytes = 0;
    ftk_status rc = FTK_OK;

    range->text_long = NULL;
    kiln_index_range_init(own);
    if (asked != NULL && asked->size == sizeof(*own))
        *own = *asked;
    else if (asked != NULL)
        FTK_TRY(extension_options_read(asked, "kiln_index_range", own, sizeof(*own)));
    if ((own->flags & ~(uint32_t)(KILN_LOW_EXCLUSIVE | KILN_HIGH_EXCLUSIVE)) != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "range: unknown flags 0x%x", own->flags));
    FTK_TRY(values_measure(own->equal, own->equal_count, "search values", &bytes));
    FTK_TRY(values_measure(own->low, own->low_count, "low", &bytes));
    FTK_TRY(values_measure(own->high, own->high_count, "high", &bytes));
    FTK_TRY(text_measure(own->prefix, "prefix", &bytes));
    if (bytes > sizeof(range->text)) {
        FTK_TRY(ftk_alloc(bytes, (void **)&range->text_long));
        text = range->text_long;
    }
    own->equal = values_copy(own->equal, own->equal_count, items, &text);
    items += own->equal_count;
    own->low = values_copy(own->low, own->low_count, items, &text);
    own->high = values_copy(own->high, own->high_count, items + own->low_count, &text);
    if (own->prefix.data != NULL)
        text_copy(&own->prefix, &text);
out:
    return rc;
}

void
index_range_release(struct index_range *range)
{
    if (range->text_long != NULL)
        ftk_free(range->text_long);
    range->text_long = NULL;
}

/* ---- check ----------------------------------------------------------------------------------- */

static bool
is_descending(const struct dict_index *index, uint32_t part)
{
    return (index->parts[part].flags & KILN_DESCENDING) != 0;
}

/* Values for the parts from `first` on; those of a bound go one way. */
static ftk_status
values_check(const struct dict_index *index, uint32_t first, const kiln_item *values,
             uint32_t count, bool bound)
{
    if (first + count > index->part_count)
        return FTK_FAIL(FTK_INVALID, "index '%s' has %u parts; values for %u were given",
                        index->name, index->part_count, first + count);
    for (uint32_t i = 0, part = first; i < count; i++, part++) {
        bool is_key = values[i].type == KILN_BYTES && index->parts[part].transform != NULL;
        bool fits = index->parts[part].type == KILN_ANY
                        ? (uint32_t)values[i].type <= KILN_GROUP
                        : values[i].type == (kiln_type)index->parts[part].type;

        if (values[i].type != 0 && !fits && !is_key)
            return FTK_FAIL(FTK_INVALID,
                            "index '%s': value %u has type %d, but the field has type %d",
                            index->name, part, (int)values[i].type, index->parts[part].type);
        if (bound && is_descending(index, part) != is_descending(index, first))
            return FTK_FAIL(FTK_INVALID,
                            "index '%s': a bound cannot span parts %u and %u, because one is "
                            "descending",
                            index->name, first, part);
    }
    return FTK_OK;
}

static ftk_status
asked_check(const kiln_index_range *asked, const struct dict_index *index)
{
    uint32_t part = asked->equal_count;
    ftk_status rc;

    FTK_TRY(values_check(index, 0, asked->equal, asked->equal_count, false));
    FTK_TRY(values_check(index, part, asked->low, asked->low_count, true));
    FTK_TRY(values_check(index, part, asked->high, asked->high_count, true));
    if (asked->prefix.data != NULL &&
        (part == index->part_count || (!index_type_has_text((kiln_type)index->parts[part].type) &&
                                       index->parts[part].type != KILN_ANY)))
        rc = FTK_FAIL(FTK_INVALID,
                      "index '%s': a prefix search needs a part %u of type text or bytes",
                      index->name, part);
    else if (asked->prefix.data != NULL && text_has_sort_keys(index->parts[part].transform))
        rc = FTK_FAIL(FTK_INVALID,
                      "index '%.80s': collation '%s' allows no prefix search; use a range",
                      index->name, index->parts[part].transform->name);
out:
    return rc;
}

/* ---- transforms ------------------------------------------------------------------------------ */

/* Append the key of a text, or else a copy.  Only the size of *text_inout is valid afterwards. */
static void
text_convert(const struct text_transform *transform, kiln_slice *text_inout,
             struct ftk_buffer *keys)
{
    size_t before = keys->size;

    if (transform != NULL)
        text_key_append(transform, (struct ftk_span){text_inout->data, text_inout->size}, keys);
    else
        ftk_buffer_add(keys, text_inout->data, text_inout->size);
    text_inout->size = keys->size - before;
}

/* No entry matches a text that is not one key, although a record may contain it.  A prefix may
 * also be too short for a key. */
static ftk_status
one_key_check(const struct dict_index *index, uint32_t part, const struct ftk_buffer *keys,
              size_t size, bool is_prefix)
{
    const struct text_transform *transform = index->parts[part].transform;

    if (!text_has_many_keys(transform) || ftk_buffer_status(keys) != FTK_OK)
        return FTK_OK;
    struct ftk_span rest = {keys->bytes + keys->size - size, size}, key;

    if (transform->key_next(&rest, &key) ? key.size == size : is_prefix)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "index '%.80s' has %s, and the value is not one of them; use a text search "
                    "for it",
                    index->name, transform->name);
}

/* Replace the texts of the copy by their keys, of type KILN_BYTES unless the part is KILN_ANY. */
static ftk_status
range_transform(struct index_range *range, const struct dict_index *index)
{
    kiln_index_range *asked = &range->asked;
    uint32_t lows_end = asked->equal_count + asked->low_count, count = lows_end + asked->high_count;
    struct ftk_buffer keys = {0};
    const uint8_t *at;
    ftk_status rc = FTK_OK;

    ftk_buffer_reserve(&keys, 1);
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++) {
        uint32_t part = i < lows_end ? i : i - asked->low_count;
        kiln_item *item = &range->items[i];
        const struct text_transform *rules =
            item->type == KILN_TEXT ? index->parts[part].transform : NULL;

        if (index_type_has_text(item->type))
            text_convert(rules, &item->data, &keys);
        if (rules != NULL && i < asked->equal_count)
            rc = one_key_check(index, part, &keys, item->data.size, false);
        if (rules != NULL && index->parts[part].type != KILN_ANY)
            item->type = KILN_BYTES;
    }
    if (rc == FTK_OK && asked->prefix.data != NULL) {
        text_convert(index->parts[asked->equal_count].transform, &asked->prefix, &keys);
        rc = one_key_check(index, asked->equal_count, &keys, asked->prefix.size, true);
    }
    if (rc == FTK_OK)
        rc = ftk_buffer_status(&keys);
    ftk_free(range->text_long);
    at = range->text_long = keys.bytes;
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++) {
        range->items[i].data.data = at;
        at += index_type_has_text(range->items[i].type) ? range->items[i].data.size : 0;
    }
    if (asked->prefix.data != NULL)
        asked->prefix.data = at;
    return rc;
}

/* ---- keys ------------------------------------------------------------------------------------ */

void
index_key_pass(kiln_key *key)
{
    key->size = ftk_bytes_prefix_end(key->data, key->size, key->data);
    if (key->size == 0) { /* This is above all keys, for no id begins with ff. */
        memset(key->data, 0xff, sizeof(key->data));
        key->size = sizeof(key->data);
    }
}

/* A value that is no text. */
static uint8_t *
scalar_put(uint8_t *to, const kiln_item *value)
{
    switch (value->type) {
    case KILN_DOUBLE: return keycode_double_put(to, value->real);
    case KILN_BOOL: return keycode_bool_put(to, value->integer != 0);
    default: return keycode_int_put(to, value->integer);
    }
}

static uint8_t *
any_put(uint8_t *to, const kiln_item *value, size_t text_limit, bool *truncated_inout)
{
    const kiln_datum datum = keycode_datum_of(value);

    return keycode_any_put(to, &datum, text_limit, truncated_inout);
}

/* Append the value of a part.  True: it is a text that was truncated. */
static bool
value_append(kiln_key *key, const struct dict_index *index, uint32_t part, const kiln_item *value)
{
    uint8_t *first = key->data + key->size, *end;
    bool truncated = false;

    if (value->type == 0)
        end = keycode_missing_put(first, (kiln_type)index->parts[part].type);
    else if (index->parts[part].type == KILN_ANY)
        end = any_put(first, value, index->text_limit, &truncated);
    else if (index_type_has_text(value->type))
        end = keycode_text_put(first, value->data.data, value->data.size, index->text_limit,
                               &truncated);
    else
        end = scalar_put(first, value);
    if (is_descending(index, part))
        keycode_invert(first, end);
    key->size = (size_t)(end - key->data);
    FTK_ASSERT(key->size <= sizeof(key->data)); /* text_limit */
    return truncated;
}

/* A span that is being narrowed, condition by condition. */
struct narrowing {
    const struct dict_index *index;
    struct index_span *span;
    uint32_t part;      /* the one behind the equal ones */
    size_t equal_bytes; /* key begins with the equal values */
    bool sure; /* keys that cannot be told from a truncated text are left out, not let in */
    bool cut;  /* there was such a text */
    kiln_key key;
};

/* One end of the span comes to the keys that begin with n->key, and keeps them or not. */
static void
narrow(struct narrowing *n, bool at_start, bool keeps)
{
    kiln_key *edge = at_start ? &n->span->start : &n->span->end;
    kiln_key passed;
    const kiln_key *key = &n->key;

    if (at_start != keeps) {
        index_key_set(&passed, key->data, key->size);
        index_key_pass(&passed);
        key = &passed;
    }
    if (at_start ? index_key_compare(key, edge) > 0 : index_key_compare(key, edge) < 0)
        index_key_set(edge, key->data, key->size);
}

/* Behind a truncated text the key is in the order of checksums, so a bound ends there. */
static void
narrow_bound(struct narrowing *n, const kiln_item *values, uint32_t count, bool low, bool exclusive)
{
    bool truncated = false;

    n->key.size = n->equal_bytes;
    for (uint32_t i = 0; i < count && !truncated; i++)
        truncated = value_append(&n->key, n->index, n->part + i, &values[i]);
    if (truncated)
        n->key.size -= CHECKSUM_BYTES;
    n->cut |= truncated;
    narrow(n, low != is_descending(n->index, n->part), truncated ? !n->sure : !exclusive);
}

static void
narrow_prefix(struct narrowing *n, kiln_slice prefix)
{
    const kiln_item value = {.type = KILN_TEXT, .data = prefix};
    bool truncated;

    n->key.size = n->equal_bytes;
    truncated = value_append(&n->key, n->index, n->part, &value);
    n->key.size -= truncated ? CHECKSUM_BYTES : 1; /* without the end of the text */
    n->cut |= truncated;
    narrow(n, true, !(truncated && n->sure));
    narrow(n, false, true);
}

/* Returns whether a text was truncated. */
static bool
span_make(const kiln_index_range *asked, const struct dict_index *index, bool sure,
          struct index_span *span)
{
    static const kiln_item missing = {0};
    struct narrowing n;

    n.index = index;
    n.span = span;
    n.part = asked->equal_count;
    n.sure = sure;
    n.cut = false;
    n.key.size = 0;
    for (uint32_t i = 0; i < asked->equal_count; i++)
        n.cut |= value_append(&n.key, index, i, &asked->equal[i]);
    n.equal_bytes = n.key.size;
    index_key_set(&span->start, n.key.data, n.key.size);
    index_key_set(&span->end, n.key.data, n.key.size);
    if (!(n.cut && sure)) /* texts with one checksum need not be equal */
        index_key_pass(&span->end);
    if (asked->low_count > 0)
        narrow_bound(&n, asked->low, asked->low_count, true, asked->flags & KILN_LOW_EXCLUSIVE);
    if (asked->high_count > 0)
        narrow_bound(&n, asked->high, asked->high_count, false, asked->flags & KILN_HIGH_EXCLUSIVE);
    if (asked->prefix.size > 0 ||
        (asked->prefix.data != NULL && index->parts[n.part].type == KILN_ANY))
        narrow_prefix(&n, asked->prefix);
    else if (asked->prefix.data != NULL || (asked->high_count > 0 && asked->low_count == 0))
        narrow_bound(&n, &missing, 1, true, true);
    return n.cut;
}

ftk_status
index_range_bind(struct index_range *range, const struct dict_index *index)
{
    ftk_status rc = asked_check(&range->asked, index);

    if (rc == FTK_OK && index->transformed)
        rc = range_transform(range, index);
    if (rc == FTK_OK)
        range->cut = span_make(&range->asked, index, false, &range->span);
    return rc;
}

void
index_range_sure(const struct index_range *range, const struct dict_index *index,
                 struct index_span *span_out)
{
    bool cut = span_make(&range->asked, index, true, span_out);

    FTK_ASSERT(cut == range->cut);
    FTK_ASSERT(index_key_compare(&span_out->start, &range->span.start) >= 0);
    FTK_ASSERT(index_key_compare(&span_out->end, &range->span.end) <= 0);
}

/* ---- whole values ---------------------------------------------------------------------------- */

/* Values for the parts from `part` on.  A part of a fixed type takes bytes as the key of a text. */
static int
values_compare(const struct dict_part *part, const kiln_item *a, const kiln_item *b, uint32_t count)
{
    int order = 0;

    for (uint32_t i = 0; i < count && order == 0; i++) {
        kiln_datum left = keycode_datum_of(&a[i]), right = keycode_datum_of(&b[i]);

        if (part[i].type != KILN_ANY && left.type != 0 && right.type != 0)
            right.type = left.type;
        order = keycode_any_compare(&left, &right);
    }
    return order;
}

/* Is `below` below `above`, or equal where that is allowed?  Without values it is. */
static bool
in_order(const struct dict_part *part, const kiln_item *below, const kiln_item *above,
         uint32_t count, bool exclusive)
{
    int order = values_compare(part, below, above, count);

    return count == 0 || order < 0 || (order == 0 && !exclusive);
}

bool
index_range_has(const struct index_range *range, const struct dict_index *index,
                const kiln_item *values)
{
    const struct dict_part *part = index->parts + range->asked.equal_count;
    const kiln_index_range *asked = &range->asked;
    const kiln_item *bounded = values + asked->equal_count;

    if (values_compare(index->parts, values, asked->equal, asked->equal_count) != 0)
        return false;
    if (asked->prefix.size > 0 &&
        (bounded->data.size < asked->prefix.size ||
         memcmp(bounded->data.data, asked->prefix.data, asked->prefix.size) != 0))
        return false;
    return in_order(part, asked->low, bounded, asked->low_count,
                    asked->flags & KILN_LOW_EXCLUSIVE) &&
           in_order(part, bounded, asked->high, asked->high_count,
                    asked->flags & KILN_HIGH_EXCLUSIVE);
}
