/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_fill.c -- see schema_fill.h.  A partition has no other defaults than these. */
#include "batch/schema_fill.h"

#include <string.h>

#include "batch/batch_internal.h"
#include "batch/partition_copy.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "sql/sql_partitions.h"

enum { STEP_RECORDS = 1024, STEP_BYTES = 1 << 20, POSITION_BYTES = 12 };

/* ---- fills in a schema ---- */

bool
schema_fill_is_new(const struct partition_schema *from, const struct partition_schema *to,
                   const struct partition_field *field)
{
    return field->number > from->field_last &&
           partition_container_of(from, field->container) != NULL &&
           partition_fill_of(to, field->number).size > 0;
}

uint32_t
schema_fill_last(const struct partition_schema *from, const struct partition_schema *to)
{
    for (uint32_t i = to->field_count; i-- > 0;)
        if (schema_fill_is_new(from, to, &to->fields[i]))
            return to->fields[i].number;
    return 0;
}

/* Append a fill to `record` as `field`.  The client has encoded it with a number of its own. */
static ftk_status
fill_append(struct ftk_span fill, kiln_field field, kiln_record *record)
{
    struct ftk_buffer bytes = {0};
    kiln_record *scratch = NULL;
    kiln_item *items;
    size_t count;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&scratch));
    rc = batch_sql_record_read(fill, &bytes, scratch);
    items = (void *)bytes.bytes;
    count = bytes.size / sizeof(*items);
    bool is_valid = rc == FTK_OK && count > 0;

    for (size_t i = count; is_valid && i-- > 0;) {
        is_valid = items[i].depth == 0 && items[i].field == items[0].field;
        items[i].field = field;
    }
    if (!is_valid && rc != FTK_NOMEM)
        rc = FTK_FAIL(FTK_INVALID, "the value of FILL is a record of one field without members");
    FTK_TRY(rc);
    rc = kiln_record_append(record, items, count);
out:
    kiln_record_free(scratch);
    ftk_buffer_release(&bytes);
    return rc;
}

ftk_status
schema_fill_check(struct ftk_span fill)
{
    kiln_record *record = NULL;
    ftk_status rc = kiln_record_new(&record);

    if (rc == FTK_OK)
        rc = fill_append(fill, 1, record);
    kiln_record_free(record);
    return rc;
}

/* ---- one record ---- */

/* With the marks, because an empty array has no other item. */
static size_t
item_count(const kiln_record *record)
{
    size_t count = 0;

    (void)kiln_record_items_marked(record, NULL, 0, &count);
    return count;
}

static ftk_status
concealed_remove(kiln_record *record, const kiln_record *defaults)
{
    size_t count = item_count(defaults);
    kiln_item *items = NULL;
    ftk_status rc = FTK_OK;

    if (count == 0)
        return rc;
    FTK_TRY(FTK_NEW_ARRAY(&items, count));
    FTK_TRY(kiln_record_items_marked(defaults, items, count, &count));
    for (size_t i = 0; i < count; i++)
        if (i == 0 || items[i].field != items[i - 1].field)
            FTK_TRY(kiln_record_remove(record, &(kiln_step){items[i].field, KILN_EVERY}, 1));
out:
    ftk_free(items);
    return rc;
}

static ftk_status
concealed_set(kiln_record *record, const kiln_record *defaults)
{
    const kiln_edit append = {.kind = KILN_EDIT_APPEND, .record = defaults};
    ftk_status rc = FTK_OK;

    if (item_count(defaults) == 0)
        return rc;
    FTK_TRY(concealed_remove(record, defaults));
    rc = kiln_record_edit(record, &append, 1);
out:
    return rc;
}

ftk_status
schema_fill_copy(kiln_txn *from, kiln_txn *to, kiln_container container, kiln_record *record,
                 kiln_record *scratch)
{
    ftk_status rc;

    FTK_TRY(kiln_container_defaults(from, container, scratch));
    FTK_TRY(concealed_remove(record, scratch));
    FTK_TRY(kiln_container_defaults(to, container, scratch));
    rc = concealed_set(record, scratch);
out:
    return rc;
}

/* ---- batches ---- */

/* The concealed fields follow rules.field_last.  Returns the last of them, or 0. */
static kiln_field
concealed_last(const struct batch_step *step)
{
    const struct ftk_buffer *rules = &step->rules.containers;

    return step->rules.count > 0 && rules->size > 0 && ftk_get_le32(rules->bytes) == BATCH_FILL_RULE
               ? ftk_get_le32(rules->bytes + 4)
               : 0;
}

ftk_status
batch_fill_conceal(struct batch_step *step)
{
    ftk_status rc = FTK_OK;

    for (kiln_field field = concealed_last(step); rc == FTK_OK && field > step->rules.field_last;
         field--)
        rc = kiln_record_remove(step->records[0], &(kiln_step){field, KILN_EVERY}, 1);
    return rc;
}

void
batch_fill_survey_conceal(const struct batch_step *step, struct sql_survey *survey)
{
    struct sql_survey_node *nodes = survey->nodes;

    for (uint32_t at = concealed_last(step) != 0 ? survey->count : 0; at-- > 0;) {
        const struct sql_survey_node concealed = nodes[at];

        if (concealed.field <= step->rules.field_last)
            continue;
        memmove(nodes + at, nodes + at + 1, (--survey->count - at) * sizeof(*nodes));
        for (uint32_t i = 0; i < survey->count; i++) {
            FTK_ASSERT(nodes[i].parent != at + 1);
            nodes[i].parent -= nodes[i].parent > at;
            if (nodes[i].previous == concealed.field)
                nodes[i].previous = concealed.previous;
        }
    }
}

ftk_status
batch_fill_keep(struct batch_step *step)
{
    kiln_record *defaults = NULL;
    ftk_status rc = FTK_OK;

    if (concealed_last(step) == 0)
        return rc;
    FTK_TRY(kiln_record_new(&defaults));
    FTK_TRY(kiln_container_defaults(step->txn, step->container, defaults));
    rc = concealed_set(step->records[0], defaults);
out:
    kiln_record_free(defaults);
    return rc;
}

/* ---- the pass over the records ---- */

struct pass {
    kiln_txn *txn;
    kiln_coll coll;
    bool is_running;
    kiln_container container; /* the position: the first record that may lack a concealed field */
    uint64_t id;
    struct ftk_buffer containers; /* all of them, 4 bytes each */
    kiln_record *defaults, *record;
    size_t records, bytes; /* of this step */
};

static int
container_note(void *context, const kiln_container_info *info)
{
    ftk_buffer_u32(context, info->container);
    return 0;
}

/* Close it also after an error. */
static ftk_status
pass_open(kiln_txn *txn, struct pass *pass)
{
    kiln_slice row;
    ftk_status rc;

    *pass = (struct pass){.txn = txn};
    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, KILN_COLL_CREATE, &pass->coll));
    FTK_TRY(kiln_record_new(&pass->defaults));
    FTK_TRY(kiln_record_new(&pass->record));
    FTK_TRY(kiln_container_each(txn, container_note, &pass->containers));
    FTK_TRY(ftk_buffer_status(&pass->containers));
    FTK_TRY(kiln_get(txn, pass->coll, BATCH_FILL_KEY, strlen(BATCH_FILL_KEY), &row));
    if (row.size != POSITION_BYTES)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid fill"));
    pass->container = ftk_get_le32(row.data);
    pass->id = ftk_get_le64((const uint8_t *)row.data + 4);
    pass->is_running = true;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static void
pass_close(struct pass *pass)
{
    kiln_record_free(pass->defaults);
    kiln_record_free(pass->record);
    ftk_buffer_release(&pass->containers);
}

static ftk_status
position_store(const struct pass *pass)
{
    uint8_t row[POSITION_BYTES];
    ftk_status rc;

    ftk_put_le32(row, pass->container);
    ftk_put_le64(row + 4, pass->id);
    rc = pass->is_running
             ? kiln_put(pass->txn, pass->coll, BATCH_FILL_KEY, strlen(BATCH_FILL_KEY), row,
                        sizeof(row), 0)
             : kiln_delete(pass->txn, pass->coll, BATCH_FILL_KEY, strlen(BATCH_FILL_KEY));
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Move the position to the start of the next container, or end the pass. */
static void
container_next(struct pass *pass)
{
    kiln_container next = UINT32_MAX;

    for (size_t at = 0; at < pass->containers.size; at += 4) {
        kiln_container container = ftk_get_le32(pass->containers.bytes + at);

        next = container > pass->container && container < next ? container : next;
    }
    pass->is_running = next != UINT32_MAX;
    pass->container = next;
    pass->id = 0;
}

/* A record that was written since it was defined is only read.  So the pass gains on a writer that
 * appends.  Returns FTK_NOTFOUND at the container's end. */
static ftk_status
records_fill(struct pass *pass)
{
    kiln_record_cursor *cursor = NULL;
    kiln_item first = {0}, item;
    kiln_walk walk;
    ftk_status rc;

    FTK_TRY(kiln_container_defaults(pass->txn, pass->container, pass->defaults));
    if (item_count(pass->defaults) == 0)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "the container has nothing to fill"));
    kiln_walk_begin(&walk, pass->defaults);
    bool has_value = kiln_walk_next(&walk, &first) == KILN_OK;

    FTK_TRY(kiln_record_cursor_open(pass->txn, pass->container, pass->id, &cursor));
    for (; pass->records < STEP_RECORDS && pass->bytes < STEP_BYTES; pass->records++, pass->id++) {
        FTK_TRY(kiln_record_cursor_next(cursor, &pass->id, pass->record));
        pass->bytes += partition_record_bytes(pass->record);
        if (has_value && kiln_record_find(pass->record, first.field, 0, &item) == KILN_OK)
            continue;
        FTK_TRY(concealed_set(pass->record, pass->defaults));
        FTK_TRY(kiln_record_update(pass->txn, pass->container, pass->id, pass->record));
    }
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

static ftk_status
pass_advance(struct pass *pass)
{
    ftk_status rc = FTK_OK;

    pass->records = pass->bytes = 0;
    while (pass->is_running && (rc = records_fill(pass)) == FTK_NOTFOUND) {
        container_next(pass);
        rc = FTK_OK;
    }
    return rc;
}

ftk_status
schema_fill_begin(kiln_txn *txn, const struct partition_schema *schema,
                  const struct partition_field *field)
{
    struct pass pass;
    ftk_status rc;

    FTK_TRY(pass_open(txn, &pass));
    FTK_TRY(FTK_CHECK(pass.id == 0)); /* all fields of a change are defined before its first step */
    FTK_TRY(kiln_container_defaults(txn, field->container, pass.defaults));
    FTK_TRY(fill_append(partition_fill_of(schema, field->number), field->number, pass.defaults));
    FTK_TRY(kiln_container_set_defaults(txn, field->container, pass.defaults));
    if (!pass.is_running || field->container < pass.container)
        pass.container = field->container;
    pass.is_running = true;
    rc = position_store(&pass);
out:
    pass_close(&pass);
    return rc;
}

ftk_status
schema_fill_step(kiln_txn *txn, bool *more_out)
{
    struct pass pass;
    ftk_status rc = pass_open(txn, &pass);

    if (rc == FTK_OK && pass.is_running) {
        FTK_TRY(pass_advance(&pass));
        rc = position_store(&pass);
    }
out:
    *more_out = rc == FTK_OK && pass.is_running;
    pass_close(&pass);
    return rc;
}

ftk_status
schema_fill_end(kiln_txn *txn, bool completes)
{
    struct pass pass;
    ftk_status rc;

    FTK_TRY(pass_open(txn, &pass));
    while (completes && pass.is_running)
        FTK_TRY(pass_advance(&pass));
    pass.is_running = false;
    FTK_TRY(position_store(&pass));
    kiln_record_clear(pass.defaults);
    for (size_t at = 0; at < pass.containers.size; at += 4)
        FTK_TRY(kiln_container_set_defaults(txn, ftk_get_le32(pass.containers.bytes + at),
                                            pass.defaults));
out:
    pass_close(&pass);
    return rc;
}
