/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_find.c -- searches of an index, with the operation FIND
 * (docs/internals/wire.md). */
#include "ftk/mem.h"
#include "ftk/text_decode.h"
#include "load/base/kiln_value.h"
#include "utils/mirror/mirror_internal.h"

struct utils_find {
    const struct utils_session *session;
    const char *index, *operation;
    struct ftk_buffer range, position, scratch[KILN_INDEX_PARTS_MAX];
    uint64_t left, rows; /* the entries that the caller still expects; those of a page */
    kiln_reply *reply;
    const kiln_reply *page, *row;
    size_t next;
};

/* A bound such as "abc\xff" is not UTF-8, so no JSON string can hold it. */
static void
string_add(struct ftk_buffer *json, const char *before, const char *text)
{
    kiln_item item = {.data = {text, text != NULL ? strlen(text) : 0}};

    if (text == NULL)
        return;
    item.type = ftk_utf8_prefix(text, item.data.size) == item.data.size ? KILN_TEXT : KILN_BYTES;
    ftk_buffer_printf(json, "%s", before);
    load_value_json(json, &item);
}

static ftk_status
range_write(const struct utils_find_options *options, struct ftk_buffer *json)
{
    ftk_buffer_printf(json, "{\"equal\":[");
    for (size_t i = 0; i < options->equal_count && !options->is_text; i++)
        string_add(json, i > 0 ? "," : "", options->equal[i]);
    ftk_buffer_u8(json, ']');
    string_add(json, ",\"text\":", options->is_text ? options->equal[0] : NULL);
    string_add(json, ",\"from\":", options->from);
    string_add(json, ",\"to\":", options->to);
    string_add(json, ",\"through\":", options->through);
    string_add(json, ",\"prefix\":", options->prefix);
    ftk_buffer_printf(json, "%s%s}", options->keys ? ",\"keys\":true" : "",
                      options->estimate ? ",\"estimate\":true" : "");
    return ftk_buffer_status(json);
}

ftk_status
utils_find_count(struct utils_mirror *base, const struct utils_find_options *options,
                 uint64_t *count_out)
{
    struct mirror *mirror = mirror__of(base);
    ftk_status rc;

    ftk_buffer_clear(&mirror->to.text);
    FTK_TRY(range_write(options, &mirror->to.text));
    MIRROR_ADD(mirror, load_text("FINDCOUNT"), load_text(options->index),
               ftk_buffer_span(&mirror->to.text));
    rc = mirror__number_ask(mirror, count_out);
out:
    return rc;
}

/* A page never passes the caller's limit, so the position is known there. */
static ftk_status
page_fetch(struct utils_find *find)
{
    struct mirror *mirror = mirror__of(find->session->mirror);
    char number[LOAD_NUMBER_BYTES];
    ftk_status rc;

    find->page = NULL;
    find->rows = find->left >= find->rows ? find->rows : find->left > 0 ? find->left : 1;
    do {
        MIRROR_ADD(mirror, load_text(find->operation), load_text(find->index),
                   ftk_buffer_span(&find->range), load_number(number, find->rows),
                   ftk_buffer_span(&find->position));
        rc = mirror__split(mirror, &find->reply);
    } while (load_page_shrinks(rc, &find->rows));
    FTK_TRY(rc == FTK_NOTFOUND ? load_error_at(FTK_STATE, "the index was dropped") : rc);
    FTK_TRY(load_array_check(find->reply->elements, 2));
    find->page = &find->reply->elements->elements[1];
    find->next = 0;
out:
    return rc;
}

ftk_status
utils_find_open(const struct utils_session *session, const struct utils_find_options *options,
                struct utils_find **find_out)
{
    struct utils_find *find;
    ftk_status rc;

    FTK_TRY(FTK_NEW(find_out));
    find = *find_out;
    find->session = session;
    find->index = options->index;
    find->operation = options->reverse ? "REVFIND" : "FIND";
    find->left = options->limit;
    find->rows = LOAD_PAGE_ROWS;
    ftk_buffer_add(&find->position, options->after.data, options->after.size);
    FTK_TRY(ftk_buffer_status(&find->position));
    FTK_TRY(range_write(options, &find->range));
    rc = page_fetch(find);
out:
    return rc;
}

/* A row is the id, the record, and a type and a text for each part. */
static ftk_status
values_read(struct utils_find *find, kiln_item values_out[KILN_INDEX_PARTS_MAX])
{
    const kiln_reply *row = find->row;
    ftk_status rc = FTK_OK;

    memset(values_out, 0, KILN_INDEX_PARTS_MAX * sizeof(*values_out));
    for (size_t i = 0; i < KILN_INDEX_PARTS_MAX && 3 + 2 * i < row->count && rc == FTK_OK; i++) {
        const kiln_reply *type = &row->elements[2 + 2 * i], *text = type + 1;

        if (type->integer == KILN_GROUP)
            values_out[i].type = KILN_GROUP;
        else if (type->integer != 0)
            rc = load_value_read((kiln_type)type->integer, text->data, text->size,
                                 &find->scratch[i], &values_out[i]);
    }
    return rc;
}

ftk_status
utils_find_next(struct utils_find *find, uint64_t *id_out, kiln_container *container_inout,
                kiln_item values_out[KILN_INDEX_PARTS_MAX])
{
    ftk_status rc;

    if (find->next == find->page->count && find->page->count == find->rows)
        FTK_TRY(page_fetch(find));
    if (find->next == find->page->count)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further entry"));
    find->row = &find->page->elements[find->next++];
    find->left -= find->left > 0;
    if (find->next == find->page->count) {
        const kiln_reply *position = find->reply->elements->elements;

        ftk_buffer_clear(&find->position);
        ftk_buffer_add(&find->position, position->data, position->size);
    }
    FTK_TRY(ftk_buffer_status(&find->position));
    FTK_TRY(load_array_check(find->row, 2));
    *id_out = (uint64_t)find->row->elements[0].integer;
    if (find->row->count % 2 == 1) /* an index of replicas may be over all containers */
        *container_inout = (kiln_container)find->row->elements[find->row->count - 1].integer;
    rc = values_read(find, values_out);
out:
    return rc;
}

ftk_status
utils_find_record(struct utils_find *find, kiln_container container, kiln_record *record)
{
    uint64_t id;

    return mirror__record_read(find->session, container, mirror__slice(&find->row->elements[1]),
                               false, record, &id);
}

kiln_slice
utils_find_position(const struct utils_find *find)
{
    return (kiln_slice){find->position.bytes, find->position.size};
}

void
utils_find_close(struct utils_find *find)
{
    if (find == NULL)
        return;
    kiln_client_reply_free(find->reply);
    ftk_buffer_release(&find->range);
    ftk_buffer_release(&find->position);
    for (size_t i = 0; i < KILN_INDEX_PARTS_MAX; i++)
        ftk_buffer_release(&find->scratch[i]);
    ftk_free(find);
}
