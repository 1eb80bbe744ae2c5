/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_find.c -- FIND, REVFIND and FINDCOUNT: the searches of kiln index search.
 * docs/internals/wire.md describes them.
 *
 * A partition returns a page, which the client merges.  Without PAGE, the reply has the position
 * that the command prints for a directory.
 */
#include <jansson.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "engine/query/query_merging.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_page.h"

enum { LOW = KILN_INDEX_PARTS_MAX, HIGH, PREFIX, VALUES_MAX }; /* the equal values come first */
enum { MATCHES_MAX = 1024, NUMBER_TEXT_MAX = 64 };

struct find {
    struct batch_step *step;
    json_t *json;
    kiln_index_info index;
    kiln_index_range range;
    kiln_item values[VALUES_MAX];
    void *scratch[VALUES_MAX];
    void *decoded[VALUES_MAX + 1]; /* the texts that are not UTF-8; the last is a text search's */
    kiln_slice text;               /* of a text search; otherwise its data is NULL */
    struct batch_list list;
    struct ftk_span after; /* the position at which a list without PAGE begins; may be empty */
    uint8_t position[KILN_INDEX_POSITION_MAX]; /* at which it has ended */
    size_t position_size;
};

/* `json` is a string, or {"$bytes": HEX} for a text that is not UTF-8. */
static ftk_status
text_take(const json_t *json, void **decoded_out, kiln_slice *text_out)
{
    const json_t *hex = json_object_get(json, "$bytes");
    kiln_item bytes;
    ftk_status rc;

    *text_out = (kiln_slice){json_string_value(json), json_string_length(json)};
    if (json_is_string(json))
        return FTK_OK;
    if (!json_is_string(hex))
        return FTK_FAIL(FTK_INVALID, "a range needs strings");
    FTK_TRY(ftk_alloc(json_string_length(hex) + 1, decoded_out));
    FTK_TRY(kiln_item_from_text(KILN_BYTES, json_string_value(hex), json_string_length(hex),
                                *decoded_out, &bytes));
    *text_out = bytes.data;
out:
    return rc;
}

/* `string` is the text form of a value for this part, or NULL. */
static ftk_status
value_take(struct find *find, const json_t *string, size_t part, size_t place)
{
    kiln_column_info field;
    kiln_slice text;
    ftk_status rc;

    if (string == NULL)
        return FTK_OK;
    if (part >= find->index.part_count)
        return FTK_FAIL(FTK_INVALID, "a range needs strings, at most one for each part");
    FTK_TRY(text_take(string, &find->decoded[place], &text));
    FTK_TRY(kiln_column_describe(find->step->txn, find->index.container,
                                 find->index.parts[part].field, &field));
    FTK_TRY(ftk_alloc(text.size + 1, &find->scratch[place]));
    rc = kiln_item_from_text(field.type, text.data, text.size, find->scratch[place],
                             &find->values[place]);
out:
    return rc;
}

static ftk_status
find_open(struct batch_step *step, struct find *find)
{
    struct ftk_span text = step->arguments[1];
    const json_t *equal, *from, *to, *high, *prefix, *pattern;
    kiln_index index;
    size_t count;
    ftk_status rc;

    *find = (struct find){.step = step, .index.size = sizeof(find->index)};
    FTK_TRY(batch__index(step, &index));
    FTK_TRY(kiln_index_describe(step->txn, index, &find->index));
    if (text.size > 0)
        find->json = json_loadb((const char *)text.bytes, text.size, JSON_ALLOW_NUL, NULL);
    if (!json_is_object(find->json))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a range must be a JSON object"));
    equal = json_object_get(find->json, "equal");
    from = json_object_get(find->json, "from");
    to = json_object_get(find->json, "to");
    high = to != NULL ? to : json_object_get(find->json, "through");
    prefix = json_object_get(find->json, "prefix");
    pattern = json_object_get(find->json, "text");
    count = json_array_size(equal);
    for (size_t i = 0; i < count; i++)
        FTK_TRY(value_take(find, json_array_get(equal, i), i, i));
    FTK_TRY(value_take(find, from, count, LOW));
    FTK_TRY(value_take(find, high, count, HIGH));
    FTK_TRY(value_take(find, prefix, count, PREFIX));
    if (prefix != NULL && find->values[PREFIX].type != KILN_TEXT &&
        find->values[PREFIX].type != KILN_BYTES)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a prefix needs a part of type text or bytes"));
    find->range = (kiln_index_range){.size = sizeof(find->range),
                                     .equal = find->values,
                                     .equal_count = (uint32_t)count,
                                     .low = &find->values[LOW],
                                     .low_count = from != NULL,
                                     .high = &find->values[HIGH],
                                     .high_count = high != NULL,
                                     .flags = to != NULL ? KILN_HIGH_EXCLUSIVE : 0,
                                     .prefix = find->values[PREFIX].data};
    if (pattern != NULL)
        rc = text_take(pattern, &find->decoded[VALUES_MAX], &find->text);
out:
    return rc;
}

static void
find_close(struct find *find)
{
    batch__list_close(&find->list);
    json_decref(find->json);
    for (size_t i = 0; i < VALUES_MAX; i++)
        ftk_free(find->scratch[i]);
    for (size_t i = 0; i <= VALUES_MAX; i++)
        ftk_free(find->decoded[i]);
}

static ftk_status
value_reply(struct find *find, const kiln_item *value)
{
    struct ftk_buffer *text = &find->step->text;
    bool sized = value->type == KILN_TEXT || value->type == KILN_BYTES;
    size_t size = NUMBER_TEXT_MAX + (sized ? 2 * value->data.size : 0);
    ftk_status rc;

    ftk_buffer_clear(text);
    (void)ftk_buffer_reserve(text, size);
    FTK_TRY(ftk_buffer_status(text));
    if (value->type != 0 && value->type != KILN_GROUP)
        FTK_TRY(kiln_item_to_text(value, (char *)text->bytes, size, &text->size));
    resp_integer(find->list.out, value->type);
    resp_bulk(find->list.out, text->bytes, text->size);
out:
    return rc;
}

/* A row has either the record or, if `values` is not NULL, those. */
static ftk_status
row_reply(struct find *find, uint64_t id, kiln_container container, const kiln_item *values)
{
    struct batch_step *step = find->step;
    uint32_t count = values != NULL ? find->index.part_count : 0;
    ftk_status rc = FTK_OK;

    resp_array(find->list.out, 2 + 2 * (uint64_t)count + !find->list.paged);
    resp_integer(find->list.out, (int64_t)id);
    if (values == NULL) {
        FTK_TRY(kiln_record_get(step->txn, container, id, step->records[0]));
        FTK_TRY(batch__record_reply(step, id, find->list.out));
    } else {
        resp_null(find->list.out);
    }
    for (uint32_t i = 0; i < count; i++)
        FTK_TRY(value_reply(find, &values[i]));
    if (!find->list.paged)
        resp_integer(find->list.out, container);
out:
    return rc;
}

static ftk_status
entries_list(struct find *find, bool reverse)
{
    bool keys = json_is_true(json_object_get(find->json, "keys"));
    kiln_item values[KILN_INDEX_PARTS_MAX];
    kiln_index_cursor *cursor = NULL;
    kiln_container container;
    struct ftk_span key;
    uint64_t id;
    ftk_status rc;

    FTK_TRY(
        kiln_index_cursor_open_range(find->step->txn, find->index.index, &find->range, &cursor));
    if (find->list.resumes)
        FTK_TRY(query_merging_entry_resume(cursor, find->list.after));
    else if (find->after.size > 0)
        FTK_TRY(kiln_index_cursor_resume(cursor, find->after.bytes, find->after.size));
    while (!batch__list_is_full(&find->list)) {
        FTK_TRY((reverse ? kiln_index_cursor_prev : kiln_index_cursor_next)(
            cursor, &id, &container, values, keys ? find->index.part_count : 0));
        FTK_TRY(row_reply(find, id, container, keys ? values : NULL));
        FTK_TRY(query_merging_entry_key(cursor, &key));
        batch__list_add(&find->list, key);
    }
    rc = kiln_index_cursor_position(cursor, find->position, sizeof(find->position),
                                    &find->position_size);
out:
    kiln_index_cursor_close(cursor);
    return rc;
}

/* List the matches of a text search or, if count_inout is not NULL, count them. */
static ftk_status
matches_visit(struct find *find, uint64_t *count_inout)
{
    uint64_t ids[MATCHES_MAX];
    uint64_t after = partition_key_id(find->list.resumes ? find->list.after : find->after);
    size_t count = MATCHES_MAX;
    ftk_status rc = FTK_OK;

    find->position_size = sizeof(after);
    while (count == MATCHES_MAX) {
        FTK_TRY(batch__stop_check(find->step));
        FTK_TRY(
            kiln_index_search(find->step->txn, find->index.index, find->text, after, ids, &count));
        for (size_t i = 0; i < count && count_inout == NULL; i++) {
            if (batch__list_is_full(&find->list))
                goto out;
            FTK_TRY(row_reply(find, ids[i], find->index.container, NULL));
            batch__list_add(&find->list, partition_id_key(ids[i], find->position));
        }
        if (count_inout != NULL)
            *count_inout += count;
        after = count > 0 ? ids[count - 1] : after;
    }
out:
    return rc;
}

static ftk_status
find_list(struct batch_step *step, bool reverse)
{
    struct find find;
    uint64_t limit = 0;
    ftk_status rc;

    FTK_TRY(find_open(step, &find));
    if (step->page.rows == 0) {
        FTK_TRY(batch__number(step->arguments[2], "a limit", BATCH_LIMIT_MAX, &limit));
        find.after = step->arguments[3];
    }
    if (reverse && find.text.data != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a text search cannot be reversed"));
    batch__list_open(step, limit, &find.list);
    rc = find.text.data != NULL ? matches_visit(&find, NULL) : entries_list(&find, reverse);
    if (!find.list.paged) {
        resp_array(step->out, 2);
        resp_bulk(step->out, find.position,
                  batch__list_is_full(&find.list) ? find.position_size : 0);
    }
    rc = batch__list_end(&find.list, rc);
out:
    find_close(&find);
    return rc;
}

static ftk_status
run_find(struct batch_step *step)
{
    return find_list(step, false);
}

static ftk_status
run_reverse_find(struct batch_step *step)
{
    return find_list(step, true);
}

static ftk_status
run_count(struct batch_step *step)
{
    struct find find;
    const kiln_index_range *range = &find.range;
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(find_open(step, &find));
    if (find.text.data != NULL)
        rc = matches_visit(&find, &count);
    else if (range->equal_count + range->low_count + range->high_count == 0 &&
             range->prefix.data == NULL)
        rc = kiln_index_count(step->txn, find.index.index, &count);
    else if (json_is_true(json_object_get(find.json, "estimate")))
        rc = kiln_index_range_estimate(step->txn, find.index.index, range, &count);
    else
        rc = kiln_index_range_count(step->txn, find.index.index, range, &count);
    rc = batch__number_reply(step, rc, &count);
out:
    find_close(&find);
    return rc;
}

const batch_runner batch__find_runners[BATCH_OPS] = {
    [BATCH_OP_FIND] = run_find,
    [BATCH_OP_REVFIND] = run_reverse_find,
    [BATCH_OP_FINDCOUNT] = run_count,
};
