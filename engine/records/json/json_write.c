/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/json/json_write.c -- a record as JSON.
 *
 * Adjacent occurrences of a field become an array.  An object has each key once, so a field that
 * recurs after another one starts a new run; several runs become {"$items": [{...}, {...}]}.
 *
 * A *member* is the adjacent occurrences and marks of one field, or a KEY mark and one value or
 * array.  Edits and defaults may leave marks in any arrangement, and the result is still JSON:
 *   - a member without an occurrence is left out if one with an occurrence, or an earlier one,
 *     has its key;
 *   - several values or arrays of one member become one array, without their lone nulls;
 *   - brackets that do not match are dropped or added.
 */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/json/json_internal.h"
#include "engine/records/json/json_literal.h"
#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"
#include "ftk/json_shape.h"
#include "ftk/mem.h"

struct writer {
    struct json_out out;
    const struct dict *dict;
    const struct kiln_record *record;
    struct ftk_buffer keys; /* for each open object, its sorted struct key_use */
};

struct key_use {
    uint64_t hash;
    uint64_t rank; /* 0: the member has an occurrence; else its end */
};

struct member {
    uint32_t first, end; /* its items, after the KEY mark and its literal */
    kiln_field field;
    struct ftk_span key; /* bytes NULL: its field is not in the dictionary */
    bool keyed;          /* the key is not the name of the field */
    bool verbatim;       /* a reserved key gets no further dollar sign */
    bool has_value;      /* an occurrence */
    uint32_t values;     /* and arrays, outside of brackets; lone nulls do not count */
};

/* ---- values ---------------------------------------------------------------------------------- */

static void
escaped_put(struct json_out *out, const char *text, size_t size)
{
    static const char meanings[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";
    size_t start = 0;

    for (size_t i = 0; i < size; i++) {
        const char *meaning;
        char escape[8];

        if ((uint8_t)text[i] >= ' ' && text[i] != '"' && text[i] != '\\')
            continue;
        json__put(out, text + start, i - start);
        start = i + 1;
        meaning = memchr(meanings, text[i], sizeof(meanings) - 1);
        if (meaning != NULL)
            snprintf(escape, sizeof(escape), "\\%c", letters[meaning - meanings]);
        else
            snprintf(escape, sizeof(escape), "\\u%04X", (uint8_t)text[i]);
        json__puts(out, escape);
    }
    if (start < size)
        json__put(out, text + start, size - start);
}

/* With a point or an exponent, so that it is read as a double: 1.0, 1e20, 1e-7. */
static void
real_put(struct json_out *out, double number)
{
    char text[JSON_DOUBLE_BYTES];
    size_t size = json__double_format(text, number);
    const char *exponent = strchr(text, 'e');

    if (exponent == NULL) {
        json__put(out, text, size);
        json__puts(out, strchr(text, '.') == NULL ? ".0" : "");
        return;
    }
    json__put(out, text, (size_t)(exponent - text) + (exponent[1] == '-' ? 2 : 1));
    json__puts(out, exponent + 2 + (exponent[2] == '0'));
}

static void
item_put(struct json_out *out, const kiln_item *item)
{
    if (item->type == 0) {
        json__puts(out, "null");
    } else if (item->type == KILN_TEXT) {
        json__puts(out, "\"");
        escaped_put(out, item->data.data, item->data.size);
        json__puts(out, "\"");
    } else if (item->type == KILN_BOOL ||
               (item->type == KILN_INT && item->integer >= -JSON_INTEGER_SAFE &&
                item->integer <= JSON_INTEGER_SAFE)) {
        json__text_put(out, item);
    } else if (item->type == KILN_DOUBLE && isfinite(item->real) &&
               (item->real != 0 || !signbit(item->real))) {
        real_put(out, item->real);
    } else {
        json__puts(out, "{\"");
        json__puts(out, json__tag_of(item->type));
        json__puts(out, "\":\"");
        json__text_put(out, item);
        json__puts(out, "\"}");
    }
}

kiln_status
kiln_item_to_json(const kiln_item *item, char *buffer, size_t buffer_size, size_t *size_out)
{
    struct json_out out;
    ftk_status rc = json__out_begin(&out, buffer, buffer_size, size_out);

    if (rc != FTK_OK)
        return rc;
    if (item == NULL || (uint32_t)item->type >= KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "the item is NULL, a group, or of an unknown type");
    item_put(&out, item);
    return json__out_end(&out, size_out);
}

/* ---- runs ------------------------------------------------------------------------------------ */

/* The item after this one and its descendants. */
static uint32_t
sibling(const struct kiln_record *record, uint32_t at)
{
    uint32_t next = at + 1;

    while (next < record->item_count && record->items[next].depth > record->items[at].depth)
        next++;
    return next;
}

static unsigned
mark_at(const struct kiln_record *record, uint32_t at, uint32_t end)
{
    return at < end ? record_item_mark(record, at) : 0;
}

/* The member that begins at item `at`; the group ends at `end`. */
static void
member_find(const struct writer *writer, uint32_t at, uint32_t end, struct member *member)
{
    const struct kiln_record *record = writer->record;
    const kiln_field field = record_item_owner(record, at);
    const char *name = dict_field_name(writer->dict, field);
    uint32_t depth = 0, begun = 0;

    *member = (struct member){.field = field,
                              .key = {(const uint8_t *)name, name != NULL ? strlen(name) : 0}};
    if (record_item_mark(record, at) == KILN_MARK_KEY) {
        struct ftk_span key = record_mark_text(record, at++);

        member->keyed =
            name == NULL || ftk_bytes_compare(key.bytes, key.size, name, member->key.size) != 0;
        member->key = key;
        member->verbatim = mark_at(record, at, end) == KILN_MARK_LITERAL;
        at += member->verbatim;
    }
    for (member->first = at; at < end && record_item_owner(record, at) == field;
         at = sibling(record, at)) {
        const unsigned mark = record_item_mark(record, at);
        const bool starts = depth == 0 && mark != KILN_MARK_LITERAL && mark != KILN_MARK_CLOSE;

        if (mark == KILN_MARK_KEY || (starts && member->keyed && begun > 0))
            break;
        begun += starts;
        member->values +=
            starts && (mark != KILN_MARK_NULL || mark_at(record, at + 1, end) == KILN_MARK_LITERAL);
        member->has_value |= mark == 0;
        depth = depth + (mark == KILN_MARK_OPEN) - (mark == KILN_MARK_CLOSE && depth > 0);
    }
    member->end = at;
}

static struct key_use
key_use_of(const struct member *member)
{
    return (struct key_use){ftk_checksum(member->key.bytes, member->key.size, member->verbatim),
                            member->has_value ? 0 : member->end};
}

static int
key_use_order(const void *left, const void *right)
{
    const struct key_use *a = left, *b = right;

    return a->hash != b->hash ? ftk_u64_order(&a->hash, &b->hash)
                              : ftk_u64_order(&a->rank, &b->rank);
}

/* Add the members of items [at, end) to writer->keys, if one of them has no occurrence. */
static ftk_status
keys_note(struct writer *writer, uint32_t at, uint32_t end)
{
    const size_t offset = writer->keys.size;
    bool needed = false;
    struct member member;

    for (; writer->record->marked && at < end; at = member.end) {
        struct key_use use;

        member_find(writer, at, end, &member);
        use = key_use_of(&member);
        needed |= !member.has_value;
        ftk_buffer_add(&writer->keys, &use, sizeof(use));
    }
    if (!needed)
        writer->keys.size = offset;
    else if (!writer->keys.failed)
        qsort(writer->keys.bytes + offset, (writer->keys.size - offset) / sizeof(struct key_use),
              sizeof(struct key_use), key_use_order);
    return ftk_buffer_status(&writer->keys);
}

/* The members of its object are in writer->keys from `offset` on. */
static bool
is_left_out(const struct writer *writer, const struct member *member, size_t offset)
{
    const struct key_use *uses, *own;
    struct key_use use;

    if (member->has_value)
        return false;
    if (member->first == member->end || member->key.bytes == NULL)
        return true;
    use = key_use_of(member);
    uses = (const void *)(writer->keys.bytes + offset);
    own =
        bsearch(&use, uses, (writer->keys.size - offset) / sizeof(use), sizeof(use), key_use_order);
    FTK_ASSERT(own != NULL);
    return own > uses && own[-1].hash == use.hash;
}

/* A hash set of the fields in one run.  A slot that an earlier run has filled counts as free. */
struct run_set {
    struct run_slot {
        uint32_t field, run;
    } * slots, small[64];
    uint32_t mask, run;
};

static ftk_status
run_set_begin(struct run_set *set, uint32_t field_count)
{
    set->run = 0;
    for (set->mask = 3; set->mask / 2 < field_count;)
        set->mask = 2 * set->mask + 1;
    if (set->mask >= sizeof(set->small) / sizeof(set->small[0]))
        return FTK_NEW_ARRAY(&set->slots, (size_t)set->mask + 1);
    set->slots = memset(set->small, 0, ((size_t)set->mask + 1) * sizeof(set->small[0]));
    return FTK_OK;
}

/* Where the run ends that starts at item `at`; the group ends at `end`. */
static uint32_t
run_end(const struct writer *writer, struct run_set *set, uint32_t at, uint32_t end)
{
    const struct kiln_record *record = writer->record;

    set->run++;
    for (uint32_t last = 0, next; at < end; at = next) {
        uint32_t field = record->items[at].field, slot;

        next = sibling(record, at);
        if (FTK_UNLIKELY(record->marked)) {
            struct member member;

            member_find(writer, at, end, &member);
            field = member.has_value && !member.keyed && !member.verbatim ? member.field : 0;
            next = member.end;
            last = 0;
        }
        if (field == last)
            continue;
        slot = (field * 0x9e3779b1u >> 7) & set->mask;
        for (; set->slots[slot].run == set->run; slot = (slot + 1) & set->mask)
            if (set->slots[slot].field == field)
                return at;
        set->slots[slot] = (struct run_slot){field, set->run};
        last = field;
    }
    return end;
}

/* ---- objects --------------------------------------------------------------------------------- */

static ftk_status object_put(struct writer *writer, uint32_t at, uint32_t end, uint64_t id);

static void
key_put(struct json_out *out, const struct member *member)
{
    const struct ftk_span key = member->key;
    char name[KILN_NAME_MAX + 1];
    bool special = false;

    if (key.size > 0 && key.size < sizeof(name) && key.bytes[0] == '$' && !member->verbatim) {
        memcpy(name, key.bytes, key.size);
        name[key.size] = 0;
        special = strlen(name) == key.size && json__key_is_special(name);
    }
    json__puts(out, special ? "\"$" : "\"");
    escaped_put(out, (const char *)key.bytes, key.size);
    json__puts(out, "\":");
}

bool
json_literal_integer(struct ftk_text literal, kiln_item *item_inout)
{
    char scratch[24];
    kiln_item read;

    if (item_inout->type != KILN_DOUBLE || literal.size >= sizeof(scratch) ||
        kiln_item_from_text(KILN_INT, literal.bytes, literal.size, scratch, &read) != KILN_OK ||
        (double)read.integer != item_inout->real)
        return false;
    item_inout->type = KILN_INT;
    item_inout->integer = read.integer;
    return true;
}

/* An occurrence or a null, as its literal if one follows. */
static ftk_status
value_put(struct writer *writer, uint32_t at, uint32_t end)
{
    const struct kiln_record *record = writer->record;
    kiln_item value = {.type = 0};

    if (record->items[at].type == KILN_GROUP)
        return object_put(writer, at + 1, sibling(record, at), 0);
    if (record->items[at].field != 0)
        record_item_value(record, &record->items[at], &value);
    if (FTK_UNLIKELY(mark_at(record, at + 1, end) == KILN_MARK_LITERAL)) {
        const struct ftk_span span = record_mark_text(record, at + 1);
        const struct ftk_text text = {(const char *)span.bytes, span.size};

        if (value.type == 0 || value.type == KILN_DATETIME) {
            value = (kiln_item){.type = KILN_TEXT, .data = {text.bytes, text.size}};
        } else if (ftk_json_number_needs_literal(text)) {
            escaped_put(&writer->out, text.bytes, text.size);
            return FTK_OK;
        }
        (void)json_literal_integer(text, &value);
    }
    item_put(&writer->out, &value);
    return FTK_OK;
}

static ftk_status
member_put(struct writer *writer, const struct member *member)
{
    const struct kiln_record *record = writer->record;
    struct json_out *out = &writer->out;
    const bool joins = member->values > 1;
    bool comma = false, any = false;
    uint32_t depth = 0;
    ftk_status rc = FTK_OK;

    key_put(out, member);
    json__put(out, "[", joins);
    for (uint32_t at = member->first; at < member->end; at = sibling(record, at)) {
        const unsigned mark = record_item_mark(record, at);

        if (mark == KILN_MARK_LITERAL || (mark == KILN_MARK_CLOSE && depth == 0) ||
            (mark == KILN_MARK_NULL && depth == 0 &&
             mark_at(record, at + 1, member->end) != KILN_MARK_LITERAL))
            continue;
        any = true;
        depth -= mark == KILN_MARK_CLOSE;
        if (mark == KILN_MARK_CLOSE && (depth > 0 || !joins)) {
            json__puts(out, "]");
            comma = true;
        } else if (mark == KILN_MARK_OPEN && (depth > 0 || !joins)) {
            json__puts(out, comma ? ",[" : "[");
            comma = false;
        } else if (mark != KILN_MARK_OPEN && mark != KILN_MARK_CLOSE) {
            json__put(out, ",", comma);
            FTK_TRY(value_put(writer, at, member->end));
            comma = true;
        }
        depth += mark == KILN_MARK_OPEN;
    }
    for (depth = depth == 0 ? joins : depth; depth > 0; depth--)
        json__puts(out, "]");
    if (!any)
        json__puts(out, "null");
out:
    return rc;
}

/* The members of one run, without braces.  `comma`: one is needed before the first. */
static ftk_status
run_put(struct writer *writer, uint32_t at, uint32_t end, size_t keys_offset, bool comma)
{
    struct member member;
    ftk_status rc = FTK_OK;

    for (; at < end; at = member.end) {
        member_find(writer, at, end, &member);
        if (is_left_out(writer, &member, keys_offset))
            continue;
        if (member.key.bytes == NULL)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no field %u", member.field));
        json__put(&writer->out, ",", comma);
        FTK_TRY(member_put(writer, &member));
        comma = true;
    }
out:
    return rc;
}

/* An id or a version: a number, or from 2^53 on a string. */
static void
count_put(struct json_out *out, const char *key, uint64_t number)
{
    json__puts(out, key);
    json__put(out, "\"", number > JSON_INTEGER_SAFE);
    json__unsigned_put(out, number);
    json__put(out, "\"", number > JSON_INTEGER_SAFE);
}

/* The items [at, end), which are a group's or the record's. */
static ftk_status
object_put(struct writer *writer, uint32_t at, uint32_t end, uint64_t id)
{
    const struct kiln_record *record = writer->record;
    uint32_t fields = end - at < writer->dict->types.count ? end - at : writer->dict->types.count;
    struct json_out *out = &writer->out;
    const size_t keys_offset = writer->keys.size;
    struct run_set set;
    uint32_t stop;
    ftk_status rc;

    set.slots = NULL;
    FTK_TRY(run_set_begin(&set, fields));
    FTK_TRY(keys_note(writer, at, end));
    json__puts(out, "{");
    if (id != 0)
        count_put(out, "\"" JSON_KEY_ID "\":", id);
    if (id != 0 && record->stored.version != 0)
        count_put(out, ",\"" JSON_KEY_VERSION "\":", record->stored.version);
    stop = run_end(writer, &set, at, end);
    if (stop == end) {
        FTK_TRY(run_put(writer, at, end, keys_offset, id != 0));
    } else {
        json__put(out, ",", id != 0);
        json__puts(out, "\"" JSON_KEY_ITEMS "\":[{");
        for (; at < end; at = stop, stop = run_end(writer, &set, at, end)) {
            FTK_TRY(run_put(writer, at, stop, keys_offset, false));
            json__puts(out, stop < end ? "},{" : "}]");
        }
    }
    json__puts(out, "}");
out:
    writer->keys.size = keys_offset;
    if (set.slots != set.small)
        ftk_free(set.slots);
    return rc;
}

kiln_status
kiln_record_to_json(kiln_txn *txn, const kiln_record *record, uint64_t id, char *buffer,
                    size_t buffer_size, size_t *size_out)
{
    struct writer writer = {.record = record};
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(json__out_begin(&writer.out, buffer, buffer_size, size_out));
    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter(txn, &state));
    writer.dict = state->dict;
    for (uint32_t i = 0; i < record->item_count; i++) /* bounds the size of a run_set */
        if (record->items[i].field != 0 && record->items[i].field >= state->dict->types.count)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no field %u", record->items[i].field));
    FTK_TRY(object_put(&writer, 0, record->item_count, id));
    FTK_TRY(json__out_end(&writer.out, size_out));
out:
    ftk_buffer_release(&writer.keys);
    return extension_answer(txn, rc);
}
