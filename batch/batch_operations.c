/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_operations.c -- a batch's operations on records. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "batch/batch_define.h"
#include "batch/batch_expiry.h"
#include "batch/batch_fields.h"
#include "batch/batch_internal.h"
#include "batch/batch_load.h"
#include "batch/batch_row_locks.h"
#include "batch/batch_stage.h"
#include "batch/batch_stat.h"
#include "batch/schema_fill.h"
#include "batch/schema_lists.h"
#include "engine/query/query_merging.h"
#include "engine/records/schema/dict_numbers.h"
#include "internal/kiln_frontend.h"
#include "internal/kiln_inference.h"
#include "protocol/partitions/partition_page.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/resp/resp_parse.h"

enum { TEXT_BYTES_FIRST = 1024, HEADS_BYTES_MAX = 64 };

/* ---- arguments and replies ---- */

bool
batch__is_word(struct ftk_span text, const char *word)
{
    return text.size > 0 && text.size == strlen(word) &&
           strncasecmp((const char *)text.bytes, word, text.size) == 0;
}

ftk_status
batch__name(struct ftk_span text, char name[KILN_NAME_MAX + 1])
{
    name[0] = 0;
    if (text.size == 0 || text.size > KILN_NAME_MAX || memchr(text.bytes, 0, text.size) != NULL)
        return FTK_FAIL(FTK_INVALID, "a name has 1 to %d bytes, none of them zero", KILN_NAME_MAX);
    memcpy(name, text.bytes, text.size);
    name[text.size] = 0;
    return FTK_OK;
}

ftk_status
batch__number(struct ftk_span text, const char *what, int64_t max, uint64_t *number_out)
{
    int64_t number = 0;
    bool valid = text.size > 0 && resp_number(text, &number) && number >= 1 && number <= max;

    *number_out = (uint64_t)number;
    return valid ? FTK_OK : FTK_FAIL(FTK_INVALID, "%s is a number from 1 to %" PRId64, what, max);
}

ftk_status
batch__field(struct batch_step *step, struct ftk_span text, kiln_field *field_out)
{
    const struct partition_field *field;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(batch__name(text, name));
    if (step->schema == NULL)
        rc = kiln_container_field_find(step->txn, step->container, name, field_out, NULL);
    else if ((field = partition_field_find(step->schema, step->container, text)) != NULL)
        *field_out = field->number;
    else
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no field '%.200s'", name);
out:
    return rc;
}

ftk_status
batch__index(struct batch_step *step, kiln_index *index_out)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[0], name));
    rc = kiln_index_find(step->txn, name, index_out);
out:
    return rc;
}

/* id_out may be NULL. */
static ftk_status
json_take(struct batch_step *step, struct ftk_span json, uint32_t flags,
          const kiln_adoption *adoption, kiln_record *record, uint64_t *id_out)
{
    kiln_json_reading reading = {
        .size = sizeof(reading), .container = step->container, .flags = flags};
    ftk_status rc =
        kiln_record_from_json_adopting(step->txn, json.size > 0 ? (const char *)json.bytes : "",
                                       json.size, &reading, adoption, record);

    if (id_out != NULL)
        *id_out = reading.id;
    return rc;
}

/* The items are borrowed from step->items and from the record. */
static ftk_status
items_of(struct batch_step *step, const kiln_record *record, kiln_item **items_out,
         size_t *count_out)
{
    ftk_status rc = kiln_record_items_marked(record, NULL, 0, count_out);

    if (rc != FTK_OK && rc != FTK_TRUNCATED)
        return rc;
    ftk_buffer_clear(&step->items);
    *items_out = (void *)ftk_buffer_reserve(&step->items, (*count_out + 1) * sizeof(kiln_item));
    if (*items_out == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a record");
    return kiln_record_items_marked(record, *items_out, *count_out, count_out);
}

ftk_status
batch__too_big(void)
{
    return FTK_FAIL(FTK_TOOBIG, "the reply of a batch is limited to %d bytes", BATCH_REPLY_MAX);
}

/* A session's reply travels in parts.  So its first record may exceed the usual limit. */
static size_t
reply_limit(const struct batch_step *step, bool is_first)
{
    const bool in_session = step->batch != NULL && step->batch->session != NULL;

    return in_session && is_first ? BATCH_SESSION_REPLY_MAX : BATCH_REPLY_MAX;
}

ftk_status
batch__record_reply(struct batch_step *step, uint64_t id, struct resp_out out)
{
    size_t used = out.buffer->size + (out.buffer != step->out.buffer ? step->out.buffer->size : 0);
    size_t size = TEXT_BYTES_FIRST;
    ftk_status rc = batch_fill_conceal(step);

    if (rc != FTK_OK)
        return rc;
    do {
        char *text;

        ftk_buffer_clear(&step->text);
        if ((text = (char *)ftk_buffer_reserve(&step->text, size + 1)) == NULL)
            return FTK_FAIL(FTK_NOMEM, "out of memory for a record");
        rc = kiln_record_to_json(step->txn, step->records[0], id, text, size + 1, &size);
        if (used + size > reply_limit(step, used <= HEADS_BYTES_MAX))
            return batch__too_big();
    } while (rc == FTK_TRUNCATED);
    if (rc == FTK_OK)
        resp_bulk(out, step->text.bytes, size);
    return rc;
}

ftk_status
batch__number_reply(struct batch_step *step, ftk_status status, const uint64_t *number)
{
    if (status == FTK_OK && *number > INT64_MAX)
        return FTK_FAIL(FTK_TOOBIG, "%" PRIu64 " does not fit a RESP integer", *number);
    if (status == FTK_OK)
        resp_integer(step->out, (int64_t)*number);
    return status;
}

ftk_status
batch__ok_reply(struct batch_step *step, ftk_status status)
{
    if (status == FTK_OK)
        resp_status(step->out, "OK");
    return status;
}

/* ---- changes ---- */

/* Read a record to store into step->records[0].  A partition changes its fields only in a trial
 * (batch_fields.c). */
static ftk_status
record_take(struct batch_step *step, struct ftk_span json, uint64_t *id_out)
{
    const kiln_adoption adoption = {.is_own = batch__field_is_own, .context = step};
    kiln_item *items = NULL;
    size_t count;
    ftk_status rc;

    if (step->rules.count == 0)
        return json_take(step, json, KILN_JSON_DEFINE, NULL, step->records[0], id_out);
    rc = json_take(step, json, 0, &adoption, step->records[0], id_out);
    if (rc != FTK_NOTFOUND && rc != FTK_INVALID)
        return rc;
    FTK_TRY(batch__fields_try(step));
    FTK_TRY(json_take(step, json, KILN_JSON_DEFINE, &adoption, step->records[0], id_out));
    FTK_TRY(items_of(step, step->records[0], &items, &count));
    rc = batch__fields_note(step, items, count);
out:
    return rc;
}

/* The id that the INTEGER PRIMARY KEY of step->records[0] gives in a partition, or 0. */
static uint64_t
key_id(const struct batch_step *step)
{
    kiln_item key;

    if (step->sql_key.gives_id &&
        kiln_record_find(step->records[0], step->sql_key.field, 0, &key) == KILN_OK)
        return partition_id_of_key(key.integer);
    return 0;
}

/* The items are those of step->records[0], also afterwards. */
static ftk_status
key_complete(struct batch_step *step, kiln_item **items_inout, size_t *count_inout)
{
    ftk_status rc;

    if (step->rules.key == 0)
        return FTK_OK;
    for (size_t i = 0; i < *count_inout; i++)
        if ((*items_inout)[i].field == step->rules.key && (*items_inout)[i].depth == 0)
            return FTK_OK;
    FTK_TRY(batch__key_default_fill(step));
    rc = items_of(step, step->records[0], items_inout, count_inout);
out:
    return rc;
}

/* Apply a partition's rules to step->records[0], which is new or `replaces` record step->id. */
static ftk_status
record_place(struct batch_step *step, bool replaces, uint64_t *id_inout)
{
    kiln_item *items = NULL;
    uint64_t last = 0;
    size_t count = 0;
    ftk_status rc = FTK_OK;

    if (step->rules.key != 0)
        FTK_TRY(items_of(step, step->records[0], &items, &count));
    FTK_TRY(key_complete(step, &items, &count));
    if (replaces)
        FTK_TRY(batch__key_keep(step, items, count));
    if (*id_inout == 0)
        *id_inout = key_id(step);
    if (*id_inout == 0)
        FTK_TRY(batch_sql_id_last(step, &last));
    rc = batch__record_place(step, items, count, last, id_inout);
out:
    return rc;
}

static ftk_status
run_add(struct batch_step *step)
{
    kiln_item key;
    uint64_t id;
    ftk_status rc;

    FTK_TRY(record_take(step, step->arguments[1], &id));
    const uint64_t given_id = id;
    const bool has_key =
        step->sql_key.field != 0 &&
        kiln_record_find(step->records[0], step->sql_key.field, 0, &key) == KILN_OK;

    FTK_TRY(step->rules.count > 0 ? record_place(step, false, &id)
                                  : batch_sql_id_choose(step, &id));
    FTK_TRY(batch_sql_key_fill(step, id));
    FTK_TRY(kiln_record_add(step->txn, step->container, step->records[0], &id));
    FTK_TRY(batch__part_record(step, id, given_id, has_key));
    FTK_TRY(batch__claims_note(step, id, true));
    if (step->batch != NULL && step->batch->session != NULL)
        resp_integer(step->out, (int64_t)id); /* any id fits, as in FIND */
    else
        rc = batch__number_reply(step, FTK_OK, &id);
out:
    return rc;
}

static ftk_status
run_put(struct batch_step *step)
{
    bool added;
    ftk_status rc;

    FTK_TRY(record_take(step, step->arguments[2], NULL));
    if (step->rules.count > 0)
        FTK_TRY(record_place(step, true, &step->id));
    FTK_TRY(batch_sql_key_fill(step, step->id));
    FTK_TRY(batch_fill_keep(step));
    FTK_TRY(kiln_record_upsert(step->txn, step->container, step->id, step->records[0], &added));
    FTK_TRY(batch__part_record(step, step->id, 0, true));
    resp_integer(step->out, added);
out:
    return rc;
}

static ftk_status
patch(struct batch_step *step, const kiln_edit *edits, size_t count)
{
    uint64_t version = 0;
    ftk_status rc = kiln_record_patch(step->txn, step->container, step->id, edits, count, &version);

    return batch__number_reply(step, rc, &version);
}

/* Drop the top-level members that have no value, which a patch ignores.  Returns the new count. */
static size_t
valueless_drop(kiln_item *items, size_t count)
{
    size_t kept = 0;

    for (size_t first = 0, end; first < count; first = end) {
        bool has_value = false;

        for (end = first;
             end < count && (items[end].depth > 0 || items[end].field == items[first].field); end++)
            has_value |= items[end].type != KILN_MARK;
        memmove(items + kept, items + first, (end - first) * sizeof(*items));
        kept += has_value ? end - first : 0;
    }
    return kept;
}

/* One edit for each top-level field replaces all its occurrences. */
static ftk_status
run_patch(struct batch_step *step)
{
    enum { FIELDS_MAX = 256 };
    kiln_edit edits[FIELDS_MAX];
    kiln_step paths[FIELDS_MAX];
    kiln_item *items = NULL;
    size_t count, fields = 0;
    ftk_status rc;

    FTK_TRY(record_take(step, step->arguments[2], NULL));
    FTK_TRY(items_of(step, step->records[0], &items, &count));
    count = valueless_drop(items, count);
    if (step->rules.count > 0)
        FTK_TRY(batch__key_keep(step, items, count));
    for (size_t i = 0; i < count; i++) {
        if (fields == 0 || (items[i].depth == 0 && items[i].field != paths[fields - 1].field)) {
            if (fields == FIELDS_MAX)
                FTK_TRY(FTK_FAIL(FTK_TOOBIG, "a patch sets at most %d fields", FIELDS_MAX));
            paths[fields] = (kiln_step){items[i].field, KILN_EVERY};
            edits[fields] = (kiln_edit){
                .kind = KILN_EDIT_SET, .path_count = 1, .path = paths + fields, .items = items + i};
            fields++;
        }
        edits[fields - 1].item_count++;
    }
    FTK_TRY(patch(step, edits, fields));
    rc = batch__part_patch(step);
out:
    return rc;
}

static ftk_status
run_unset(struct batch_step *step)
{
    kiln_step path = {0, KILN_EVERY};
    kiln_edit edit = {.kind = KILN_EDIT_REMOVE, .path_count = 1, .path = &path};
    ftk_status rc = batch__field(step, step->arguments[2], &path.field);

    if (rc == FTK_OK && path.field == step->rules.key)
        rc = batch__key_change_refuse(step);
    return rc != FTK_OK ? rc : patch(step, &edit, 1);
}

/* As record_take does, it defines a missing field. */
static ftk_status
counter_take(struct batch_step *step, struct ftk_span text, kiln_field *field_out)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = batch__field(step, text, field_out);

    if (rc != FTK_NOTFOUND)
        return rc;
    if (step->rules.count > 0)
        FTK_TRY(batch__fields_try(step));
    FTK_TRY(batch__name(text, name));
    FTK_TRY(kiln_container_field_define(step->txn, step->container, name, KILN_INT,
                                        KILN_FIELD_INFERRED, field_out));
    if (step->rules.count > 0)
        rc = batch__fields_note(step, &(kiln_item){.field = *field_out, .type = KILN_INT}, 1);
out:
    return rc;
}

static ftk_status
run_increment(struct batch_step *step)
{
    kiln_item amount = {.type = KILN_INT}, sum;
    kiln_step path = {0, 0};
    kiln_edit edit = {.kind = KILN_EDIT_INCREMENT,
                      .path_count = 1,
                      .path = &path,
                      .items = &amount,
                      .item_count = 1};
    int64_t minimum = INT64_MIN;
    uint64_t version = 0;
    ftk_status rc;

    if (!batch__integer(step->arguments[3], &amount.integer) ||
        (step->arguments[4].size > 0 && !batch__integer(step->arguments[4], &minimum)))
        return FTK_FAIL(FTK_INVALID, "the amount and the minimum are 64-bit integers");
    FTK_TRY(counter_take(step, step->arguments[2], &path.field));
    if (path.field == step->rules.key)
        FTK_TRY(batch__key_change_refuse(step));
    FTK_TRY(kiln_record_patch(step->txn, step->container, step->id, &edit, 1, &version));
    FTK_TRY(kiln_record_get(step->txn, step->container, step->id, step->records[0]));
    FTK_TRY(kiln_record_find(step->records[0], path.field, 0, &sum));
    if (sum.type == KILN_DOUBLE) /* the edit has checked that it is an integer */
        sum = (kiln_item){.type = KILN_INT, .integer = (int64_t)sum.real};
    if (sum.type != KILN_INT ||
        kiln_record_find(step->records[0], path.field, 1, &amount) == KILN_OK)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the field does not hold one integer"));
    if (sum.integer < minimum)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "the value would be %" PRId64 ", which is below %" PRId64,
                         sum.integer, minimum));
    resp_integer(step->out, sum.integer);
out:
    return rc;
}

static ftk_status
run_delete(struct batch_step *step)
{
    ftk_status rc = kiln_record_delete(step->txn, step->container, step->id);

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    resp_integer(step->out, rc == FTK_OK);
    return FTK_OK;
}

/* Field numbers and sizes mostly have one byte. */
static inline uint64_t
varint_read(struct ftk_reader *reader)
{
    return reader->left.size > 0 && reader->left.bytes[0] < 0x80 ? ftk_reader_u8(reader)
                                                                 : ftk_reader_varint(reader);
}

static ftk_status
item_decode(struct ftk_reader *reader, kiln_item *item)
{
    uint64_t field = varint_read(reader), bits;
    uint8_t type = ftk_reader_u8(reader), depth = ftk_reader_u8(reader);

    *item = (kiln_item){.field = (kiln_field)field, .type = (kiln_type)type, .depth = depth};
    if (type == KILN_MARK)
        item->integer = ftk_reader_u8(reader);
    if (type == KILN_TEXT || type == KILN_BYTES || item->integer >= KILN_MARK_KEY) {
        struct ftk_span data = ftk_reader_span(reader, varint_read(reader));

        item->data = (kiln_slice){data.bytes, data.size};
    } else if (type == KILN_BOOL) {
        item->integer = ftk_reader_u8(reader) != 0;
    } else if (type < KILN_GROUP) {
        bits = ftk_reader_u64(reader);
        memcpy(type == KILN_DOUBLE ? (void *)&item->real : (void *)&item->integer, &bits, 8);
    }
    const bool is_known = type == KILN_MARK || (type != 0 && type <= KILN_GROUP);

    if (reader->failed || field > UINT32_MAX || !is_known)
        return FTK_FAIL(FTK_INVALID, "a binary record is truncated, or has a bad field or type");
    return FTK_OK;
}

/* A node of an earlier release could not apply a record with marks. */
static ftk_status
mark_check(const struct batch_step *step)
{
    if (step->batch == NULL || !step->batch->has_older_member || step->locks.mode == BATCH_REPLAYS)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "a binary record cannot have marks, as for a date that is not "
                                 "ISO 8601, until all nodes are upgraded");
}

static ftk_status
run_load(struct batch_step *step)
{
    enum { ITEMS_MAX = 65536 };
    struct ftk_reader reader = {.left = step->arguments[1]};
    uint64_t last = 0;
    int64_t added = 0;
    struct schema_types types = {0};
    ftk_status rc = FTK_OK;

    if (step->rules.count > 0)
        FTK_TRY(batch_sql_id_last(step, &last));
    for (; reader.left.size > 0; added++) {
        struct ftk_span given = reader.left;
        uint64_t id = varint_read(&reader);
        size_t count = varint_read(&reader);
        kiln_item *items;

        if (reader.failed || count > reader.left.size || count > ITEMS_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a binary record is truncated, or has over %d items",
                             ITEMS_MAX));
        ftk_buffer_clear(&step->items);
        items = (void *)ftk_buffer_reserve(&step->items, (count + 1) * sizeof(*items));
        FTK_TRY(ftk_buffer_status(&step->items));
        for (size_t i = 0; i < count; i++) {
            FTK_TRY(item_decode(&reader, &items[i]));
            if (items[i].type == KILN_MARK)
                FTK_TRY(mark_check(step));
        }
        if (step->rules.count > 0) /* a column has one type in all partitions */
            FTK_TRY(schema_items_fit(step->txn, step->container, &types, items, count));
        kiln_record_clear(step->records[0]);
        FTK_TRY(kiln_record_append(step->records[0], items, count));
        FTK_TRY(key_complete(step, &items, &count));
        if (step->rules.count > 0 && id == 0)
            id = key_id(step);
        if (step->rules.count > 0)
            FTK_TRY(batch__record_place(step, items, count, last, &id));
        if (id > last && (!step->sql_key.gives_id || id < (uint64_t)PARTITION_KEYS_END))
            last = id;
        FTK_TRY(batch_sql_id_choose(step, &id));
        FTK_TRY(batch_sql_key_fill(step, id));
        FTK_TRY(kiln_record_add(step->txn, step->container, step->records[0], &id));
        given.size -= reader.left.size;
        FTK_TRY(batch__part_loaded(step, id, given));
        FTK_TRY(batch__claims_note(step, id, true));
    }
    resp_integer(step->out, added);
out:
    return rc;
}

/* ---- conditions and reads ---- */

/* step->records[0] must have exactly the JSON that GET has returned. */
static ftk_status
contents_expect(struct batch_step *step, struct ftk_span json)
{
    size_t size = 0;
    char *text;
    ftk_status rc = batch_fill_conceal(step);

    if (rc != FTK_OK)
        return rc;
    ftk_buffer_clear(&step->text);
    if ((text = (char *)ftk_buffer_reserve(&step->text, json.size + 1)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a record");
    rc = kiln_record_to_json(step->txn, step->records[0], step->id, text, json.size + 1, &size);
    if (rc == FTK_TRUNCATED ||
        (rc == FTK_OK && (size != json.size || memcmp(text, json.bytes, size) != 0)))
        return FTK_FAIL(FTK_CONFLICT, "record %" PRIu64 " has changed", step->id);
    return rc;
}

static ftk_status
run_expect(struct batch_step *step)
{
    bool absent = batch__is_word(step->arguments[2], "absent");
    bool is_json = step->arguments[2].size > 0 && step->arguments[2].bytes[0] == '{';
    uint64_t version = 0;
    ftk_status rc;

    if (batch__is_word(step->arguments[2], "0"))
        return FTK_FAIL(FTK_INVALID, "version 0 means that a record has no version; define the "
                                     "container's versions with VERSIONS");
    if (!absent && !is_json && !batch__is_word(step->arguments[2], "present"))
        FTK_TRY(batch__number(step->arguments[2], "a condition other than PRESENT or ABSENT",
                              INT64_MAX, &version));
    rc = kiln_record_get(step->txn, step->container, step->id, step->records[0]);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        goto out;
    if (absent != (rc == FTK_NOTFOUND))
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "record %" PRIu64 " is %s", step->id,
                         absent ? "present" : "absent"));
    if (version != 0 && kiln_record_version(step->records[0]) != version)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "record %" PRIu64 " has version %" PRIu64, step->id,
                         kiln_record_version(step->records[0])));
    rc = batch__ok_reply(step, is_json ? contents_expect(step, step->arguments[2]) : FTK_OK);
out:
    return rc;
}

static ftk_status
run_get(struct batch_step *step)
{
    ftk_status rc = kiln_record_get(step->txn, step->container, step->id, step->records[0]);

    if (rc != FTK_NOTFOUND)
        return rc != FTK_OK ? rc : batch__record_reply(step, step->id, step->out);
    resp_null(step->out);
    return FTK_OK;
}

static ftk_status
run_count(struct batch_step *step)
{
    uint64_t count;

    return batch__number_reply(step, kiln_container_count(step->txn, step->container, &count),
                               &count);
}

ftk_status
batch__list_reply(struct batch_step *step, ftk_status status, struct ftk_buffer *found,
                  uint64_t count)
{
    if (status != FTK_OK && status != FTK_NOTFOUND)
        return status;
    resp_array(step->out, count);
    ftk_buffer_add(step->out.buffer, found->bytes, found->size);
    return ftk_buffer_status(found);
}

static ftk_status
run_scan(struct batch_step *step)
{
    kiln_record_cursor *cursor = NULL;
    struct batch_list list = {0};
    uint64_t limit, id;
    uint8_t key[8];
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[2], "a limit", BATCH_LIMIT_MAX, &limit));
    batch__list_open(step, limit, &list);
    id = list.resumes ? partition_key_id(list.after) + 1 : step->id;
    FTK_TRY(kiln_record_cursor_open(step->txn, step->container, id, &cursor));
    while (!batch__list_is_full(&list)) {
        if ((rc = kiln_record_cursor_next(cursor, &id, step->records[0])) != FTK_OK)
            break;
        FTK_TRY(batch__record_reply(step, id, list.out));
        batch__list_add(&list, partition_id_key(id, key));
    }
    rc = batch__list_end(&list, rc);
out:
    kiln_record_cursor_close(cursor);
    batch__list_close(&list);
    return rc;
}

/* As SCAN, but with the stored form, for a client that has a copy of the dictionary. */
static ftk_status
run_items(struct batch_step *step)
{
    enum { PAGE_BYTES = 512 << 10 };
    struct ftk_buffer page = {0};
    kiln_record_cursor *cursor = NULL;
    uint64_t limit, id;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[2], "a limit", INT64_MAX, &limit));
    FTK_TRY(kiln_record_cursor_open(step->txn, step->container, step->id, &cursor));
    for (; limit > 0 && page.size < PAGE_BYTES && !page.failed; limit--) {
        if ((rc = kiln_record_cursor_next(cursor, &id, step->records[0])) != FTK_OK)
            break;
        ftk_buffer_varint(&page, id);
        ftk_buffer_varint(&page, kiln_record_version(step->records[0]));
        partition_span_put(&page, dict_record_body(step->records[0]));
    }
    FTK_TRY(rc == FTK_NOTFOUND || rc == FTK_OK ? ftk_buffer_status(&page) : rc);
    resp_bulk(step->out, page.bytes, page.size);
out:
    kiln_record_cursor_close(cursor);
    ftk_buffer_release(&page);
    return rc;
}

/* Argument 1 + n is a JSON object with values for the parts from `first` on, in their order. */
static ftk_status
bound_take(struct batch_step *step, size_t n, const kiln_index_info *info, uint32_t first,
           kiln_item values[KILN_INDEX_PARTS_MAX], uint32_t *count_out)
{
    kiln_walk walk;
    kiln_item item;
    ftk_status rc;

    FTK_TRY(json_take(step, step->arguments[1 + n], 0, NULL, step->records[n], NULL));
    kiln_walk_begin(&walk, step->records[n]);
    while (kiln_walk_next(&walk, &item) == KILN_OK) {
        uint32_t part = first + *count_out;

        if (item.type == KILN_GROUP)
            continue;
        if (part >= info->part_count || info->parts[part].field != item.field)
            FTK_TRY(
                FTK_FAIL(FTK_INVALID, "the values must name the index's fields in their order"));
        values[(*count_out)++] = item;
    }
out:
    return rc;
}

static ftk_status
search_open(struct batch_step *step, kiln_index_cursor **cursor_out, uint32_t *parts_out)
{
    kiln_item equal[KILN_INDEX_PARTS_MAX], low[KILN_INDEX_PARTS_MAX], high[KILN_INDEX_PARTS_MAX];
    kiln_index_range range = {.size = sizeof(range), .equal = equal, .low = low, .high = high};
    kiln_index_info info = {.size = sizeof(info)};
    struct ftk_span position = step->arguments[5];
    kiln_index index = 0;
    ftk_status rc;

    FTK_TRY(batch__index(step, &index));
    FTK_TRY(kiln_index_describe(step->txn, index, &info));
    step->container = info.container;
    *parts_out = info.part_count;
    FTK_TRY(bound_take(step, 0, &info, 0, equal, &range.equal_count));
    FTK_TRY(bound_take(step, 1, &info, range.equal_count, low, &range.low_count));
    FTK_TRY(bound_take(step, 2, &info, range.equal_count, high, &range.high_count));
    FTK_TRY(kiln_index_cursor_open_range(step->txn, index, &range, cursor_out));
    if (position.size > 0)
        rc = kiln_index_cursor_resume(*cursor_out, position.bytes, position.size);
out:
    return rc;
}

/* Write an index entry as a JSON array: the record's id, then the values. */
static ftk_status
entry_reply(struct batch_step *step, uint64_t id, const kiln_item *values, uint32_t count,
            struct resp_out out)
{
    struct ftk_buffer *text = &step->text;
    ftk_status rc;

    ftk_buffer_clear(text);
    ftk_buffer_printf(text, "[%" PRIu64, id);
    for (uint32_t i = 0; i < count; i++) {
        bool sized = values[i].type == KILN_TEXT || values[i].type == KILN_BYTES;
        size_t size = 64 + (sized ? 6 * values[i].data.size : 0); /* if every byte is escaped */
        char *end;

        if (step->out.buffer->size + out.buffer->size + text->size + size > BATCH_REPLY_MAX)
            return batch__too_big();
        ftk_buffer_u8(text, ',');
        end = (char *)ftk_buffer_reserve(text, size);
        FTK_TRY(ftk_buffer_status(text));
        FTK_TRY(kiln_item_to_json(&values[i], end, size, &size));
        text->size += size;
    }
    ftk_buffer_u8(text, ']');
    FTK_TRY(ftk_buffer_status(text));
    resp_bulk(out, text->bytes, text->size);
out:
    return rc;
}

static ftk_status
search(struct batch_step *step, bool entries)
{
    kiln_item values[KILN_INDEX_PARTS_MAX];
    uint32_t parts = 0;
    uint8_t position[KILN_INDEX_POSITION_MAX];
    kiln_index_cursor *cursor = NULL;
    struct batch_list list = {0};
    uint64_t limit, id;
    size_t position_size = 0;
    kiln_container container;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[4], "a limit", BATCH_LIMIT_MAX, &limit));
    FTK_TRY(search_open(step, &cursor, &parts));
    batch__list_open(step, limit, &list);
    if (list.resumes)
        FTK_TRY(query_merging_entry_resume(cursor, list.after));
    while (!batch__list_is_full(&list)) {
        struct ftk_span key;

        if (batch__list_is_long(&list)) {
            FTK_TRY(kiln_index_cursor_position(cursor, position, sizeof(position), &position_size));
            ftk_buffer_clear(&list.next);
            ftk_buffer_add(&list.next, position, position_size);
        }
        rc = kiln_index_cursor_next(cursor, &id, &container, values, entries ? parts : 0);
        if (rc != FTK_OK)
            break;
        if (!entries)
            FTK_TRY(kiln_record_get(step->txn, container, id, step->records[0]));
        rc = entries ? entry_reply(step, id, values, parts, list.out)
                     : batch__record_reply(step, id, list.out);
        if (batch__list_overflows(&list, rc)) {
            rc = FTK_OK;
            break;
        }
        FTK_TRY(rc);
        FTK_TRY(query_merging_entry_key(cursor, &key));
        batch__list_add(&list, key);
    }
    if (rc != FTK_OK)
        position_size = 0;
    else if (batch__list_is_full(&list)) /* otherwise it has overflowed, and has its position */
        FTK_TRY(kiln_index_cursor_position(cursor, position, sizeof(position), &position_size));
    if (!list.paged) {
        resp_array(step->out, 2);
        resp_bulk(step->out, position, position_size);
    }
    rc = batch__list_end(&list, rc);
out:
    kiln_index_cursor_close(cursor);
    batch__list_close(&list);
    return rc;
}

static ftk_status
run_search(struct batch_step *step)
{
    return search(step, false);
}

static ftk_status
run_entries(struct batch_step *step)
{
    return search(step, true);
}

/* ---- commit tokens ---- */

/* A token is the sequence number of a commit.  A writer's commit will have the next one.
 * Without replicas, the transaction's id serves as the token, and AFTER always holds. */
static ftk_status
run_token(struct batch_step *step)
{
    uint64_t sequence = 0;
    ftk_status rc = kiln_txn_applied(step->txn, &sequence);

    sequence = step->unreplicated ? kiln_txn_id(step->txn) : sequence + step->writer;
    sequence += batch_token_base(step->batch);
    return batch__number_reply(step, rc, &sequence);
}

static ftk_status
run_after(struct batch_step *step)
{
    uint64_t sequence;
    int64_t token;
    ftk_status rc;

    if (step->arguments[0].size == 0 || !resp_number(step->arguments[0], &token) || token < 0)
        return FTK_FAIL(FTK_INVALID, "a token is a number that TOKEN has returned");
    FTK_TRY(kiln_txn_applied(step->txn, &sequence));
    if (batch_token_base(step->batch) + sequence < (uint64_t)token && !step->unreplicated)
        FTK_TRY(
            FTK_FAIL(FTK_NOT_LEADER, "this replica has only reached commit %" PRIu64, sequence));
    rc = batch__ok_reply(step, FTK_OK);
out:
    return rc;
}

/* ---- running an operation ---- */

static const batch_runner record_runners[BATCH_OPS] = {
    [BATCH_OP_EXPIRE] = batch__expire_run,
    [BATCH_OP_EXPIRYCOUNT] = batch__expiry_count_run,
    [BATCH_OP_ACCEPTCLOCK] = batch__accept_clock_run,
    [BATCH_OP_GET] = run_get,
    [BATCH_OP_ADD] = run_add,
    [BATCH_OP_PUT] = run_put,
    [BATCH_OP_PATCH] = run_patch,
    [BATCH_OP_UNSET] = run_unset,
    [BATCH_OP_INCREMENT] = run_increment,
    [BATCH_OP_DELETE] = run_delete,
    [BATCH_OP_LOAD] = run_load,
    [BATCH_OP_COPYADD] = run_add,
    [BATCH_OP_COPYPUT] = run_put,
    [BATCH_OP_COPYLOAD] = run_load,
    [BATCH_OP_EXPECT] = run_expect,
    [BATCH_OP_COUNT] = run_count,
    [BATCH_OP_SCAN] = run_scan,
    [BATCH_OP_ITEMS] = run_items,
    [BATCH_OP_SEARCH] = run_search,
    [BATCH_OP_ENTRIES] = run_entries,
    [BATCH_OP_QUERY] = batch__query_run,
    [BATCH_OP_PAGE] = batch__page_run,
    [BATCH_OP_CURSOR] = batch__cursor_open_run,
    [BATCH_OP_NEXT] = batch__cursor_next_run,
    [BATCH_OP_KEEP] = batch__cursor_keep_run,
    [BATCH_OP_CLOSE] = batch__cursor_close_run,
    [BATCH_OP_ROUTED] = batch__routed_run,
    [BATCH_OP_SQLTABLE] = batch__sql_table_run,
    [BATCH_OP_SQLPAGE] = batch__sql_page_run,
    [BATCH_OP_SQLREAD] = batch_sql_read_run,
    [BATCH_OP_SQLGUARD] = batch_sql_guard_run,
    [BATCH_OP_SQLSCHEMA] = batch_sql_schema_refuse,
    [BATCH_OP_LOCK] = batch__lock_run,
    [BATCH_OP_UNLOCK] = batch__unlock_run,
    [BATCH_OP_RESERVE] = batch__reserve_run,
    [BATCH_OP_STAGE] = batch__stage_run,
    [BATCH_OP_STAGED] = batch__staged_run,
    [BATCH_OP_UNSTAGE] = batch__unstage_run,
    [BATCH_OP_CLAIMS] = batch__claims_run,
    [BATCH_OP_CLAIM] = batch__claim_run,
    [BATCH_OP_BACKFILL] = batch__backfill_run,
    [BATCH_OP_STAT] = batch__stat_run,
    [BATCH_OP_DICTIONARY] = batch__dictionary_run,
    [BATCH_OP_DEFAULTS] = batch__defaults_run,
    [BATCH_OP_DEFINEINDEX] = batch__define_index_run,
    [BATCH_OP_ALTER] = batch__alter_run,
    [BATCH_OP_ROWS] = batch__rows_run,
    [BATCH_OP_PAIRS] = batch__pairs_run,
    [BATCH_OP_IMPORT] = batch__import_run,
    [BATCH_OP_TOKEN] = run_token,
    [BATCH_OP_AFTER] = run_after,
};

static batch_runner
runner_of(enum batch_operation_id id)
{
    batch_runner runner = record_runners[id] != NULL          ? record_runners[id]
                          : batch__key_runners[id] != NULL    ? batch__key_runners[id]
                          : batch__find_runners[id] != NULL   ? batch__find_runners[id]
                          : batch__commit_runners[id] != NULL ? batch__commit_runners[id]
                                                              : batch__schema_runners[id];

    FTK_ASSERT(runner != NULL);
    return runner;
}

/* A program may have stored an id that exceeds a RESP integer.  The kiln command must reach it. */
static ftk_status
id_take(struct batch_step *step)
{
    const struct ftk_span word = step->arguments[1];
    const ftk_status rc = batch__number(word, "an id", INT64_MAX, &step->id);
    char text[24] = "", *end;

    if (rc == FTK_OK || step->batch == NULL || step->batch->session == NULL)
        return rc;
    if (word.size > 0 && word.size < sizeof(text) && word.bytes[0] != '-')
        memcpy(text, word.bytes, word.size);
    errno = 0;
    step->id = strtoull(text, &end, 10);
    return errno == 0 && *end == 0 && step->id != 0 ? FTK_OK : rc;
}

static ftk_status
operation_run(const struct batch_operation *operation, struct batch_step *step)
{
    bool changes_record = operation->scope == BATCH_BY_ID && operation->writes;
    const bool is_first = step->out.buffer->size <= HEADS_BYTES_MAX;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    if (operation->flags & BATCH_CONTAINER) {
        FTK_TRY(batch__name(step->arguments[0], name));
        FTK_TRY(kiln_container_find(step->txn, name, &step->container));
    }
    if (operation->flags & BATCH_ID)
        FTK_TRY(id_take(step));
    if (step->rules.count > 0)
        FTK_TRY(batch__rules_check(operation, step));
    if (changes_record || operation->scope == BATCH_BY_JSON || operation->scope == BATCH_BY_RECORDS)
        FTK_TRY(batch_sql_key_load(step));
    /* Without partitions, a program may have stored a row under the id of another key. */
    if (changes_record && step->rules.count == 0)
        FTK_TRY(batch_sql_id_check(step));
    if (changes_record) {
        FTK_TRY(batch__row_admit(step));
        FTK_TRY(batch__claims_note(step, step->id, false));
    }
    FTK_TRY(runner_of(operation->id)(step));
    if (changes_record)
        FTK_TRY(batch__claims_note(step, step->id, true));
    if (operation->id == BATCH_OP_PATCH || operation->id == BATCH_OP_INCREMENT)
        FTK_TRY(batch_sql_id_check(step));
    if (step->out.buffer->size > reply_limit(step, is_first))
        rc = batch__too_big();
out:
    return rc;
}

ftk_status
batch_operation_run(const struct batch_operation *operation, struct batch_step *step)
{
    const bool names_container = (operation->flags & BATCH_CONTAINER) != 0;
    ftk_status rc;

    if (!operation->writes)
        return operation_run(operation, step);
    if (names_container && operation->scope != BATCH_BY_SCHEMA)
        FTK_TRY(batch__table_run(operation, step, operation_run));
    else
        FTK_TRY(operation_run(operation, step));
    if (step->locks.rehearses && operation->id != BATCH_OP_STAGED) /* it has added its own */
        rc = batch__part_add(operation, step);
out:
    return rc;
}
