/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_batch.c -- building batches. */
#include "client/client_command.h"
#include "client/client_internal.h"
#include "ftk/mem.h"

enum { ITEM_HEAD_BYTES_MAX = 2 * FTK_VARINT_MAX + 2, NUMBER_BYTES = 24 };

struct kiln_client_batch {
    struct ftk_buffer bytes; /* of all words */
    struct ftk_buffer words; /* struct ftk_span, into `bytes` */
    bool loading;            /* the last three words are a LOAD of kiln_client_batch_load */
    struct ftk_error error;
};

kiln_status
kiln_client_batch_new(kiln_client_batch **batch_out)
{
    client__enter();
    return client__leave(FTK_NEW(batch_out));
}

void
kiln_client_batch_clear(kiln_client_batch *batch)
{
    ftk_buffer_clear(&batch->bytes);
    ftk_buffer_clear(&batch->words);
    batch->loading = false;
    batch->error.status = FTK_OK;
}

void
kiln_client_batch_free(kiln_client_batch *batch)
{
    if (batch == NULL)
        return;
    ftk_buffer_release(&batch->bytes);
    ftk_buffer_release(&batch->words);
    ftk_free(batch);
}

static ftk_status
kept_error(const kiln_client_batch *batch)
{
    if (batch->error.status != FTK_OK)
        ftk_error_set(&batch->error);
    return batch->error.status;
}

/* End a public call that adds operations. */
static kiln_status
added(kiln_client_batch *batch, ftk_status status)
{
    if (status == FTK_OK && (batch->bytes.failed || batch->words.failed))
        status = FTK_FAIL(FTK_NOMEM, "out of memory for a batch");
    if (status != FTK_OK && batch->error.status == FTK_OK)
        ftk_error_copy(&batch->error, status);
    return client__leave(kept_error(batch));
}

static struct ftk_span *
words_of(const kiln_client_batch *batch, size_t *count_out)
{
    *count_out = batch->words.size / sizeof(struct ftk_span);
    return (void *)batch->words.bytes;
}

/* As ftk_buffer_reserve.  The words follow the bytes when those move. */
static uint8_t *
bytes_reserve(kiln_client_batch *batch, size_t size)
{
    size_t capacity = batch->bytes.capacity, count;
    uint8_t *end = ftk_buffer_reserve(&batch->bytes, size);
    struct ftk_span *words = words_of(batch, &count);

    for (size_t n = 0; batch->bytes.capacity != capacity && n < count; n++)
        words[n].bytes = n > 0 ? words[n - 1].bytes + words[n - 1].size : batch->bytes.bytes;
    return end;
}

static void
word_add(kiln_client_batch *batch, const void *bytes, size_t size)
{
    uint8_t *at = bytes_reserve(batch, size);
    struct ftk_span *word = (void *)ftk_buffer_reserve(&batch->words, sizeof(*word));

    batch->loading = false;
    if (at == NULL || word == NULL)
        return;
    *word = (struct ftk_span){size > 0 ? memcpy(at, bytes, size) : at, size};
    batch->bytes.size += size;
    batch->words.size += sizeof(*word);
}

ftk_status
client__batch_words(const kiln_client_batch *batch, const struct ftk_span **words_out,
                    size_t *count_out)
{
    *words_out = words_of(batch, count_out);
    return kept_error(batch);
}

kiln_status
kiln_client_batch_words(kiln_client_batch *batch, size_t count, const char *const *words,
                        const size_t *sizes)
{
    ftk_status rc = FTK_OK;

    client__enter();
    for (size_t n = 0, next = 0; n < count; n++) {
        struct ftk_span word = {(const uint8_t *)words[n],
                                sizes != NULL ? sizes[n] : strlen(words[n])};
        const struct batch_operation *operation;

        if (n == next) {
            FTK_TRY(client__operation(&word, count - n, &operation));
            next += 1 + operation->arity;
        }
        word_add(batch, word.bytes, word.size);
    }
out:
    return added(batch, rc);
}

void
client_batch_add(kiln_client_batch *batch, const struct ftk_span *words, size_t count)
{
    client__enter();
    for (size_t n = 0; n < count; n++)
        word_add(batch, words[n].bytes, words[n].size);
    (void)added(batch, FTK_OK);
}

void
client_batch_sql_schema(kiln_client_batch *batch, const char *action, struct ftk_span container,
                        struct ftk_span key, struct ftk_span value)
{
    const struct ftk_span words[] = {client__text("SQLSCHEMA"), client__text(action), container,
                                     key, value};

    client_batch_add(batch, words, sizeof(words) / sizeof(words[0]));
}

static kiln_slice
number_word(uint64_t number, char text[NUMBER_BYTES])
{
    size_t start = NUMBER_BYTES;

    do
        text[--start] = (char)('0' + number % 10);
    while ((number /= 10) > 0);
    return (kiln_slice){text + start, NUMBER_BYTES - start};
}

/* Add an operation's name, a container or collection, and `count` further words. */
static kiln_status
operation_add(kiln_client_batch *batch, const char *name, const char *target,
              const kiln_slice *words, size_t count)
{
    client__enter();
    word_add(batch, name, strlen(name));
    word_add(batch, target, strlen(target));
    for (size_t i = 0; i < count; i++)
        word_add(batch, words[i].data, words[i].size);
    return added(batch, FTK_OK);
}

kiln_status
kiln_client_batch_key_put(kiln_client_batch *batch, const char *collection, const void *key,
                          size_t key_size, const void *value, size_t value_size)
{
    const kiln_slice words[] = {{key, key_size}, {value, value_size}};

    return operation_add(batch, "KEYPUT", collection, words, 2);
}

kiln_status
kiln_client_batch_query(kiln_client_batch *batch, const char *container, const char *json,
                        uint32_t limit, const void *position, size_t position_size)
{
    char text[NUMBER_BYTES];
    const kiln_slice words[] = {
        {json, strlen(json)}, number_word(limit, text), {position, position_size}};

    return operation_add(batch, "QUERY", container, words, 3);
}

kiln_status
kiln_client_batch_key_get(kiln_client_batch *batch, const char *collection, const void *key,
                          size_t key_size)
{
    return operation_add(batch, "KEYGET", collection, &(kiln_slice){key, key_size}, 1);
}

kiln_status
kiln_client_batch_key_delete(kiln_client_batch *batch, const char *collection, const void *key,
                             size_t key_size)
{
    return operation_add(batch, "KEYDELETE", collection, &(kiln_slice){key, key_size}, 1);
}

kiln_status
kiln_client_batch_add(kiln_client_batch *batch, const char *container, const char *json)
{
    return operation_add(batch, "ADD", container, &(kiln_slice){json, strlen(json)}, 1);
}

static kiln_status
by_id_add(kiln_client_batch *batch, const char *name, const char *container, uint64_t id,
          const char *json)
{
    char text[NUMBER_BYTES];
    const kiln_slice words[] = {number_word(id, text), {json, json != NULL ? strlen(json) : 0}};

    return operation_add(batch, name, container, words, json != NULL ? 2 : 1);
}

kiln_status
kiln_client_batch_put(kiln_client_batch *batch, const char *container, uint64_t id,
                      const char *json)
{
    return by_id_add(batch, "PUT", container, id, json != NULL ? json : "");
}

kiln_status
kiln_client_batch_get(kiln_client_batch *batch, const char *container, uint64_t id)
{
    return by_id_add(batch, "GET", container, id, NULL);
}

kiln_status
kiln_client_batch_delete(kiln_client_batch *batch, const char *container, uint64_t id)
{
    return by_id_add(batch, "DELETE", container, id, NULL);
}

/* ---- LOAD: docs/internals/wire.md has its bytes ---- */

static ftk_status
item_write(kiln_client_batch *batch, const kiln_item *item)
{
    struct ftk_buffer *bytes = &batch->bytes;
    bool sized = item->type == KILN_TEXT || item->type == KILN_BYTES;
    uint8_t *at;
    uint64_t bits;

    if (item->type < KILN_TEXT || item->type > KILN_GROUP || item->depth > UINT8_MAX)
        return FTK_FAIL(FTK_INVALID, "an item has an invalid type or depth");
    if (sized && item->data.size > CLIENT_BATCH_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a value exceeds 2 MiB, the limit of a transaction");
    if ((at = bytes_reserve(batch, ITEM_HEAD_BYTES_MAX + (sized ? item->data.size : 0))) == NULL)
        return ftk_buffer_status(bytes);
    at = ftk_varint_put(at, item->field);
    *at++ = (uint8_t)item->type;
    *at++ = (uint8_t)item->depth;
    if (sized) {
        at = ftk_varint_put(at, item->data.size);
        if (item->data.size > 0)
            memcpy(at, item->data.data, item->data.size);
        at += item->data.size;
    } else if (item->type == KILN_BOOL) {
        *at++ = item->integer != 0;
    } else if (item->type != KILN_GROUP) {
        memcpy(&bits, item->type == KILN_DOUBLE ? (const void *)&item->real : &item->integer, 8);
        ftk_put_le64(at, bits);
        at += 8;
    }
    bytes->size = (size_t)(at - bytes->bytes);
    return FTK_OK;
}

kiln_status
kiln_client_batch_load(kiln_client_batch *batch, const char *container, uint64_t id,
                       const kiln_item *items, size_t count)
{
    size_t last;
    struct ftk_span *words = words_of(batch, &last);
    ftk_status rc = FTK_OK;

    client__enter();
    if (!batch->loading || words[last - 2].size != strlen(container) ||
        memcmp(words[last - 2].bytes, container, words[last - 2].size) != 0)
        FTK_TRY(operation_add(batch, "LOAD", container, &(kiln_slice){"", 0}, 1));
    batch->loading = true;
    (void)bytes_reserve(batch, (size_t)2 * FTK_VARINT_MAX);
    ftk_buffer_varint(&batch->bytes, id);
    ftk_buffer_varint(&batch->bytes, count);
    for (size_t i = 0; i < count; i++)
        FTK_TRY(item_write(batch, &items[i]));
    words = words_of(batch, &last);
    words[last - 1].size = (size_t)(batch->bytes.bytes + batch->bytes.size - words[last - 1].bytes);
out:
    return added(batch, rc);
}
