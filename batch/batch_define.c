/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_define.c -- see batch_define.h. */
#include "batch/batch_define.h"

#include "batch/batch_internal.h"
#include "engine/records/schema/dict_numbers.h"
#include "protocol/partitions/partition_page.h"

ftk_status
batch__dictionary_run(struct batch_step *step)
{
    const bool is_whole = batch__is_word(step->arguments[0], "ALL");
    ftk_status rc;

    ftk_buffer_clear(&step->text);
    FTK_TRY(dict_rows_write(step->txn, is_whole ? DICT_ROWS_ALL : DICT_ROWS_FIELDS, &step->text));
    resp_bulk(step->out, step->text.bytes, step->text.size);
out:
    return rc;
}

ftk_status
batch__defaults_run(struct batch_step *step)
{
    kiln_json_reading reading = {.size = sizeof(reading),
                                 .container = step->container,
                                 .flags = KILN_JSON_DEFINE | KILN_JSON_APPEND};
    const struct ftk_span json = step->arguments[1];
    ftk_status rc;

    kiln_record_clear(step->records[0]);
    FTK_TRY(kiln_record_from_json(step->txn, json.size > 0 ? (const char *)json.bytes : "",
                                  json.size, &reading, step->records[0]));
    rc = kiln_container_set_defaults(step->txn, step->container, step->records[0]);
out:
    return batch__ok_reply(step, rc);
}

/* ---- indexes ---- */

/* A transform is named, because each process has its own numbers for them. */
void
batch_index_write(const kiln_index_info *index, uint32_t flags, struct ftk_buffer *bytes)
{
    ftk_buffer_varint(bytes, index->container);
    ftk_buffer_varint(bytes, flags);
    for (uint32_t n = 0; n < index->part_count; n++) {
        const kiln_index_part *part = &index->parts[n];
        const uint32_t transform = part->flags & KILN_TRANSFORM_MASK;

        ftk_buffer_varint(bytes, part->flags - transform);
        partition_span_put(bytes,
                           batch__text(transform != 0 ? kiln_transform_name(transform) : ""));
        ftk_buffer_varint(bytes, part->field);
        ftk_buffer_varint(bytes, part->path_count);
        for (uint32_t i = 0; i < part->path_count; i++)
            ftk_buffer_varint(bytes, part->path[i]);
    }
}

static ftk_status
part_read(struct ftk_reader *reader, kiln_field path[KILN_RECORD_DEPTH_MAX], kiln_index_part *part)
{
    char name[KILN_NAME_MAX + 1];
    struct ftk_span transform_name;
    uint32_t transform = 0;
    uint64_t depth;
    ftk_status rc = FTK_OK;

    part->flags = (uint32_t)ftk_reader_varint(reader) & ~(uint32_t)KILN_TRANSFORM_MASK;
    transform_name = partition_span_get(reader);
    part->field = (kiln_field)ftk_reader_varint(reader);
    depth = ftk_reader_varint(reader);
    if (depth > KILN_RECORD_DEPTH_MAX)
        return FTK_FAIL(FTK_INVALID, "a path has at most %d groups", KILN_RECORD_DEPTH_MAX);
    part->path = path;
    while (part->path_count < depth)
        path[part->path_count++] = (kiln_field)ftk_reader_varint(reader);
    if (transform_name.size > 0) {
        FTK_TRY(batch__name(transform_name, name));
        FTK_TRY(kiln_transform_find(name, &transform));
    }
    part->flags |= transform;
out:
    return rc;
}

ftk_status
batch__define_index_run(struct batch_step *step)
{
    struct ftk_reader reader = {.left = step->arguments[1]};
    struct batch_parts parts = {0};
    char name[KILN_NAME_MAX + 1];
    kiln_index_options options = {.size = sizeof(options), .name = name, .parts = parts.at};
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[0], name));
    options.container = (kiln_container)ftk_reader_varint(&reader);
    options.flags = (uint32_t)ftk_reader_varint(&reader) & (KILN_UNIQUE | KILN_BACKGROUND);
    for (; reader.left.size > 0 && !reader.failed && parts.count < KILN_INDEX_PARTS_MAX;
         parts.count++)
        FTK_TRY(part_read(&reader, parts.paths[parts.count], &parts.at[parts.count]));
    if (reader.failed || reader.left.size > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the definition of the index is malformed"));
    options.part_count = parts.count;
    rc = kiln_index_define(step->txn, &options, &(kiln_index){0});
out:
    return batch__ok_reply(step, rc);
}

/* ---- changes of a definition that exists ---- */

static const struct alteration {
    const char *name;
    kiln_status (*change)(kiln_txn *txn, uint32_t number);
    kiln_status (*rename)(kiln_txn *txn, uint32_t number, const char *name);
} alterations[] = {
    {"CONTAINER DROP", kiln_container_drop, NULL},
    {"CONTAINER RENAME", NULL, kiln_container_rename},
    {"FIELD DROP", kiln_field_drop, NULL},
    {"FIELD RENAME", NULL, kiln_field_rename},
    {"INDEX DROP", kiln_index_drop, NULL},
    {"INDEX RENAME", NULL, kiln_index_rename},
    {"INDEX SUSPEND", kiln_index_suspend, NULL},
    {"INDEX RESUME", kiln_index_resume, NULL},
    {NULL, NULL, NULL},
};

ftk_status
batch_alter(kiln_txn *txn, struct ftk_span action, uint32_t number, const char *name)
{
    const struct alteration *row = alterations;

    while (row->name != NULL && !batch__is_word(action, row->name))
        row++;
    if (row->name == NULL)
        return FTK_FAIL(FTK_INVALID, "there is no such change of a definition");
    return row->change != NULL ? row->change(txn, number) : row->rename(txn, number, name);
}

ftk_status
batch__alter_run(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1] = "";
    uint64_t number;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[1], "a definition", UINT32_MAX, &number));
    if (step->arguments[2].size > 0)
        FTK_TRY(batch__name(step->arguments[2], name));
    rc = batch_alter(step->txn, step->arguments[0], (uint32_t)number, name);
out:
    return batch__ok_reply(step, rc);
}
