/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/json/json_write.c -- a record as JSON.
 *
 * Adjacent occurrences of a field become an array.  An object has each key once, so a field that
 * recurs after another one starts a new run; several runs become {"$items": [{...}, {...}]}.
 */
#include <math.h>
#include <stdio.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/json/json_internal.h"
#include "engine/records/store/records_state.h"
#include "ftk/mem.h"

struct writer {
    struct json_out out;
    const struct dict *dict;
    const struct kiln_record *record;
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
run_end(struct run_set *set, const struct kiln_record *record, uint32_t at, uint32_t end)
{
    set->run++;
    for (uint32_t last = 0; at < end; at = sibling(record, at)) {
        uint32_t field = record->items[at].field, slot = (field * 0x9e3779b1u >> 7) & set->mask;

        if (field == last)
            continue;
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

static ftk_status
key_put(struct writer *writer, uint32_t field)
{
    const char *name = dict_field_name(writer->dict, field);

    if (name == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no field %u", field);
    json__puts(&writer->out, json__key_is_special(name) ? "\"$" : "\"");
    escaped_put(&writer->out, name, strlen(name));
    json__puts(&writer->out, "\":");
    return FTK_OK;
}

/* The members of one run, without braces. */
static ftk_status
run_put(struct writer *writer, uint32_t first, uint32_t end)
{
    const struct kiln_record *record = writer->record;
    bool in_array = false;
    ftk_status rc = FTK_OK;
    kiln_item value;

    for (uint32_t at = first, next; at < end; at = next) {
        const struct record_item *item = &record->items[at];
        bool repeats;

        next = sibling(record, at);
        repeats = next < end && record->items[next].field == item->field;
        json__put(&writer->out, ",", at > first);
        if (!in_array)
            FTK_TRY(key_put(writer, item->field));
        json__put(&writer->out, "[", repeats && !in_array);
        if (item->type == KILN_GROUP) {
            FTK_TRY(object_put(writer, at + 1, next, 0));
        } else {
            record_item_value(record, item, &value);
            item_put(&writer->out, &value);
        }
        json__put(&writer->out, "]", in_array && !repeats);
        in_array = repeats;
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
    struct run_set set;
    uint32_t stop;
    ftk_status rc;

    set.slots = NULL;
    FTK_TRY(run_set_begin(&set, fields));
    json__puts(out, "{");
    if (id != 0)
        count_put(out, "\"" JSON_KEY_ID "\":", id);
    if (id != 0 && record->stored.version != 0)
        count_put(out, ",\"" JSON_KEY_VERSION "\":", record->stored.version);
    json__put(out, ",", id != 0 && at < end);
    stop = run_end(&set, record, at, end);
    if (stop == end) {
        FTK_TRY(run_put(writer, at, end));
    } else {
        json__puts(out, "\"" JSON_KEY_ITEMS "\":[{");
        for (; at < end; at = stop, stop = run_end(&set, record, at, end)) {
            FTK_TRY(run_put(writer, at, stop));
            json__puts(out, stop < end ? "},{" : "}]");
        }
    }
    json__puts(out, "}");
out:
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
        if (record->items[i].field >= state->dict->types.count)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no field %u", record->items[i].field));
    FTK_TRY(object_put(&writer, 0, record->item_count, id));
    FTK_TRY(json__out_end(&writer.out, size_out));
out:
    return extension_answer(txn, rc);
}
