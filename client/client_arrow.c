/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_arrow.c -- what a binding needs to load Arrow data through a client. */
#include "client/client_internal.h"
#include "kiln_arrow.h"
#include "kiln_frontend.h"
#include "sql/sql_partitions.h"

enum {
    BATCH_BYTES_FULL = CLIENT_BATCH_BYTES_MAX / 2,
    ITEM_HEAD_BYTES = 16,
    LOAD_ITEMS_MAX = 65536,
};

kiln_status
kiln_client_db_use(kiln_client *client, uint32_t *timeout_ms_inout, kiln_db **db_out,
                   void **use_out)
{
    struct client_directory *directory = NULL;
    ftk_status rc;

    client__enter();
    *db_out = client->attached;
    if (*timeout_ms_inout == 0)
        *timeout_ms_inout = client->timeout_ms;
    FTK_TRY(client__process_check(client));
    if (client->path != NULL)
        rc =
            client__directory_use(client, client__now_ms() + *timeout_ms_inout, &directory, db_out);
out:
    *use_out = directory;
    return client__leave(rc);
}

void
kiln_client_db_release(void *use)
{
    client__directory_release(use);
}

struct sending {
    kiln_client_batch *batch;
    kiln_client_records *records;
    struct ftk_buffer items, json;
    size_t bytes; /* an estimate of the batch's cost */
};

/* Give the items the database's field numbers.  Returns false if LOAD cannot take them. */
static bool
items_translate(kiln_client_records *records, kiln_item *items, size_t count)
{
    bool is_loadable = count <= LOAD_ITEMS_MAX;

    for (kiln_item *item = items; item < items + count; item++) {
        const kiln_item *known =
            item->field < records->field_count ? &records->fields[item->field] : NULL;

        if (item->type == KILN_MARK) {
            is_loadable = false;
        } else if (known == NULL || (known->type != item->type && known->type != KILN_ANY)) {
            is_loadable = false;
            records->defines = true;
        } else {
            item->field = known->field;
        }
    }
    return is_loadable;
}

static ftk_status
json_write(struct sending *sending, const kiln_record *record, uint64_t id, size_t *size_inout)
{
    ftk_status rc;

    do {
        char *text = (char *)ftk_buffer_reserve(&sending->json, *size_inout + 1);

        FTK_TRY(ftk_buffer_status(&sending->json));
        rc = kiln_record_to_json(sending->records->txn, record, id, text, sending->json.capacity,
                                 size_inout);
    } while (rc == FTK_TRUNCATED);
out:
    return rc;
}

/* Returns FTK_TRUNCATED if the batch is too full for the record. */
static ftk_status
record_add(struct sending *sending, const kiln_record *record, uint64_t id)
{
    const char *container = sending->records->container;
    size_t count = 0, bytes = ITEM_HEAD_BYTES;
    kiln_item *items;
    bool is_loadable;
    ftk_status rc;

    (void)kiln_record_items_marked(record, NULL, 0, &count); /* it only counts */
    items = (void *)ftk_buffer_reserve(&sending->items, (count + 1) * sizeof(*items));
    FTK_TRY(ftk_buffer_status(&sending->items));
    FTK_TRY(kiln_record_items_marked(record, items, count, &count));
    for (size_t i = 0; i < count; i++)
        bytes += ITEM_HEAD_BYTES + items[i].data.size;
    is_loadable = items_translate(sending->records, items, count);
    if (!is_loadable) {
        FTK_TRY(json_write(sending, record, id, &bytes));
        bytes +=
            2 * (3 * (size_t)CLIENT_WORD_BYTES + strlen(container)); /* also of the next LOAD */
    }
    if (sending->bytes > 0 && sending->bytes + bytes > BATCH_BYTES_FULL)
        FTK_TRY(FTK_ANSWER(FTK_TRUNCATED, "the batch is full"));
    sending->bytes += bytes;
    rc = is_loadable
             ? kiln_client_batch_load(sending->batch, container, id, items, count)
             : kiln_client_batch_add(sending->batch, container, (char *)sending->json.bytes);
out:
    return rc;
}

kiln_status
kiln_client_batch_records(kiln_client_batch *batch, kiln_client_records *records)
{
    const kiln_arrow_rows *rows = records->rows;
    struct sending sending = {.batch = batch, .records = records};
    const struct ftk_span *words;
    size_t count;
    ftk_status rc;

    client__enter();
    FTK_TRY(client__batch_words(batch, &words, &count));
    for (size_t i = 0; i < count; i++)
        sending.bytes += CLIENT_WORD_BYTES + words[i].size;
    for (; records->taken < rows->count; records->taken++)
        FTK_TRY(record_add(&sending, rows->records[records->taken], rows->ids[records->taken]));
out:
    ftk_buffer_release(&sending.items);
    ftk_buffer_release(&sending.json);
    return client__leave(rc == FTK_TRUNCATED ? FTK_OK : rc);
}

kiln_status
kiln_client_is_table(kiln_client *client, const char *container, bool *is_table_out)
{
    const struct partition_schema *schema;
    const size_t size = strlen(container);
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    client__enter();
    *is_table_out = false;
    FTK_TRY(client__call_begin(client, NULL, &call, &pinned));
    FTK_TRY(client__map_take(&call, 0));
    schema = &client__view(&call)->schema;
    for (uint32_t i = 0; call.map->partitioned && i < schema->text_count; i++) {
        const struct ftk_span key = schema->texts[i].key;

        *is_table_out |= key.size == 1 + size && key.bytes[0] == SQL_TEXT_DECLARATION[0] &&
                         memcmp(key.bytes + 1, container, size) == 0;
    }
    client__map_release(&call);
out:
    return client__leave(rc);
}
