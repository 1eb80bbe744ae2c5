/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_query.c -- the reading operations of KILN.TXN over all partitions. */
#include "client/client_query.h"

#include <jansson.h>
#include <strings.h>

#include "batch/batch_cursor.h"
#include "batch/batch_query_rows.h"
#include "client/client_groups.h"
#include "client/client_internal.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/resp/resp_parse.h"

enum { CHECKSUM_BYTES = 4 };

static bool
is_word(struct ftk_span text, const char *word)
{
    return text.size == strlen(word) && strncasecmp((const char *)text.bytes, word, text.size) == 0;
}

/* NULL if it is malformed; the partitions will give the reason. */
static json_t *
json_of(struct ftk_span text)
{
    return text.size > 0 ? json_loadb((const char *)text.bytes, text.size,
                                      JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL)
                         : NULL;
}

static struct ftk_span
span_of(const json_t *string)
{
    return (struct ftk_span){(const uint8_t *)json_string_value(string),
                             json_string_length(string)};
}

/* ---- operations that concern one partition ---- */

static uint32_t
partition_of_value(const struct partition_field *key, const json_t *value,
                   const struct partition_map *map)
{
    const json_t *digits = json_object_get(value, "$bytes");
    uint32_t partition = PARTITION_NONE;
    struct ftk_span text = span_of(digits);
    kiln_item item;
    void *scratch;

    if (key->type == PARTITION_INT && json_is_integer(value))
        return partition_map_of_integer(map, json_integer_value(value));
    if (key->type == PARTITION_TEXT && json_is_string(value))
        return partition_map_of_key(map, span_of(value));
    if (key->type != PARTITION_BYTES || !json_is_string(digits) ||
        ftk_alloc(text.size + 1, &scratch) != FTK_OK)
        return PARTITION_NONE;
    if (kiln_item_from_text(KILN_BYTES, (const char *)text.bytes, text.size, scratch, &item) ==
        KILN_OK)
        partition = partition_map_of_key(map, (struct ftk_span){item.data.data, item.data.size});
    ftk_free(scratch);
    return partition;
}

static uint32_t
partition_of_search(const struct partition_schema *schema, const struct ftk_span *words,
                    const json_t *equal, const struct partition_map *map)
{
    const struct partition_index *index = partition_index_find(schema, words[1]);
    int part = index != NULL ? partition_index_key_part(schema, index) : -1;
    const struct partition_field *key;

    if (part < 0 || json_object_size(equal) <= (size_t)part)
        return PARTITION_NONE;
    for (int i = 0; i < part; i++) /* an earlier part may be the same field with a transform */
        if (index->parts[i].field == index->parts[part].field)
            return PARTITION_NONE;
    key = partition_field_of(schema, index->parts[part].field);
    return partition_of_value(key, json_object_get(equal, key->name), map);
}

/* The condition is an equality, or an AND that contains one.  jansson limits the depth. */
static uint32_t /* NOLINTNEXTLINE(misc-no-recursion) */
partition_of_condition(const struct partition_field *key, const json_t *condition,
                       const struct partition_map *map)
{
    struct ftk_span op = span_of(json_array_get(condition, 0));
    struct ftk_span path = span_of(json_array_get(condition, 1));
    const json_t *value = json_array_get(condition, 2);
    uint32_t partition = PARTITION_NONE;

    if (is_word(op, "=") && is_word(path, "$id") && json_is_integer(value))
        return partition_map_of_id(map, (uint64_t)json_integer_value(value));
    if (is_word(op, "=") && key != NULL && path.size == strlen(key->name) &&
        memcmp(path.bytes, key->name, path.size) == 0)
        return partition_of_value(key, value, map);
    for (size_t i = 1;
         is_word(op, "and") && i < json_array_size(condition) && partition == PARTITION_NONE; i++)
        partition = partition_of_condition(key, json_array_get(condition, i), map);
    return partition;
}

uint32_t
client_query_partition(const struct partition_map *map, const struct ftk_span *words, size_t count)
{
    bool searches = is_word(words[0], "SEARCH") || is_word(words[0], "ENTRIES");
    const struct partition_container *container;
    uint32_t partition = PARTITION_NONE;
    struct partition_schema schema;
    json_t *json;

    if ((!searches && !is_word(words[0], "QUERY")) || count < 3 ||
        partition_schema_decode(ftk_buffer_span(&map->schema), &schema) != FTK_OK)
        return PARTITION_NONE;
    json = json_of(words[2]);
    if (searches)
        partition = partition_of_search(&schema, words, json, map);
    else if ((container = partition_container_find(&schema, words[1])) != NULL)
        partition = partition_of_condition(partition_field_of(&schema, container->key),
                                           json_object_get(json, "where"), map);
    json_decref(json);
    partition_schema_release(&schema);
    return partition;
}

void
client_query_guard(const struct partition_schema *schema, const struct ftk_span *words,
                   struct client_guard *guard_out)
{
    const struct partition_container *container = NULL;
    const struct partition_index *index = NULL;

    *guard_out = (struct client_guard){0};
    if (is_word(words[0], "QUERY"))
        container = partition_container_find(schema, words[1]);
    else if (is_word(words[0], "SEARCH") || is_word(words[0], "ENTRIES"))
        index = partition_index_find(schema, words[1]);
    if (index != NULL)
        container = partition_container_of(schema, index->container);
    if (container != NULL && container->key != 0)
        client_guard_init(guard_out, container, index);
}

/* ---- lists ---- */

static void
list_position_set(struct client_list *list, uint8_t kind, struct ftk_span key)
{
    ftk_buffer_clear(&list->position);
    ftk_buffer_u8(&list->position, kind);
    ftk_buffer_add(&list->position, key.bytes, key.size);
    list->rows.failed |= list->position.failed;
}

ftk_status
client_list_add(struct client_list *list, struct ftk_span row, uint8_t kind, struct ftk_span key)
{
    if (list->offset > 0) {
        list->offset--;
        list_position_set(list, kind, key);
        return FTK_OK;
    }
    if (list->shortens && list->count > 0 &&
        list->rows.size + row.size + key.size >
            CLIENT_LIST_BYTES_MAX - PARTITION_PAGE_MARGIN_BYTES) {
        list->limit = list->count;
        return FTK_OK;
    }
    if (list->page_bytes == 0 && list->rows.size + row.size > CLIENT_LIST_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the reply of a batch is limited to %d bytes",
                        CLIENT_LIST_BYTES_MAX);
    list->count++;
    ftk_buffer_add(&list->rows, row.bytes, row.size);
    list_position_set(list, kind, key);
    return ftk_buffer_status(&list->rows);
}

static const struct list_operation {
    const char *name;
    size_t limit;    /* its place among the words */
    size_t position; /* likewise; 0: the operation has none */
    size_t scope;    /* a position is valid only with the same words from 1 to here */
    bool shortens;   /* only an empty position marks the end, so a page may have fewer rows */
} list_operations[] = {
    {"SCAN", 3, 0, 0, false},  {"KEYRANGE", 4, 0, 0, false}, {"KEYREVRANGE", 4, 0, 0, false},
    {"SEARCH", 5, 6, 1, true}, {"ENTRIES", 5, 6, 1, true},   {"QUERY", 3, 4, 2, true},
    {"FIND", 3, 4, 1, false},  {"REVFIND", 3, 4, 1, false},  {NULL, 0, 0, 0, false},
};

bool
client_query_shorten(struct ftk_span *words, size_t count)
{
    static const char *const limits[] = {"16384", "4096", "1024", "256", "64", "16", "4", "1"};
    const struct batch_operation *operation;
    bool shortened = false;

    for (size_t n = 0; n < count && client__operation(words + n, count - n, &operation) == FTK_OK;
         n += 1 + operation->arity) {
        const struct list_operation *row = list_operations;
        int64_t limit = 0, lower = 16384;
        size_t step = 0;

        while (row->name != NULL && !is_word(words[n], row->name))
            row++;
        if (!row->shortens || words[n + row->limit].size == 0 ||
            !resp_number(words[n + row->limit], &limit) || limit < 2)
            continue;
        for (; lower > limit / 2; lower /= 4)
            step++;
        words[n + row->limit] = client__text(limits[step]);
        shortened = true;
    }
    return shortened;
}

/* A position is a checksum and the contents of client_list.position. */
static uint32_t
position_checksum(const struct list_operation *operation, const struct ftk_span *words,
                  struct ftk_span contents)
{
    uint64_t checksum = ftk_checksum(contents.bytes, contents.size, 0);

    for (size_t i = 1; i <= operation->scope; i++) {
        struct ftk_span word = words[i];

        (void)batch_query_packs(&word); /* the next page may have the other form */
        checksum = ftk_checksum(word.bytes, word.size, checksum);
    }
    return (uint32_t)checksum;
}

static ftk_status
arguments_read(const struct list_operation *operation, const struct ftk_span *words,
               struct client_list *list)
{
    struct ftk_reader position = {.left = words[operation->position]};
    int64_t limit = 0;
    uint32_t checksum;

    if (words[operation->limit].size == 0 || !resp_number(words[operation->limit], &limit) ||
        limit < 1 || limit > PARTITION_PAGE_ROWS_MAX)
        return FTK_FAIL(FTK_INVALID, "a limit is a number from 1 to %d", PARTITION_PAGE_ROWS_MAX);
    list->limit = (uint64_t)limit;
    if (operation->position == 0 || position.left.size == 0)
        return FTK_OK;
    checksum = ftk_reader_u32(&position);
    list->after = position.left;
    if (position.failed || list->after.size == 0 ||
        checksum != position_checksum(operation, words, list->after))
        return FTK_FAIL(FTK_INVALID, "the position is damaged, or is of another index or query");
    return FTK_OK;
}

/* Each partition may have a part of every group, and an order of groups needs all of them. */
static uint64_t
query_rows_expected(struct ftk_span text, const struct client_list *list, uint32_t partitions)
{
    json_t *query = json_of(text);
    json_int_t offset = json_integer_value(json_object_get(query, "offset"));
    uint64_t rows = list->limit + (list->after.size == 0 && offset > 0 ? (uint64_t)offset : 0);

    if (json_array_size(json_object_get(query, "group")) > 0)
        rows = json_array_size(json_object_get(query, "order")) > 0 || rows > UINT32_MAX
                   ? 0
                   : rows * partitions;
    json_decref(query);
    return rows;
}

/* One operation that lists rows, on all partitions. */
struct client_merge {
    struct client_reading reading;
    const struct list_operation *operation;
    struct ftk_span sent[CLIENT_STREAM_WORDS_MAX];
    size_t count;
    struct client_list list;
    struct ftk_buffer after; /* for list.after, when a cursor needs a further stream */
    struct client_stream *stream;
    struct client_groups *groups; /* NULL: the rows are no groups */
};

static void
stream_close(struct client_merge *merge)
{
    client_groups_close(merge->groups);
    client_stream_close(merge->stream);
    merge->groups = NULL;
    merge->stream = NULL;
}

static ftk_status
stream_open(struct client_merge *merge)
{
    struct client_stream_options options = {.words = merge->sent, .count = merge->count};
    const struct ftk_span name = merge->sent[0];
    struct client_list *list = &merge->list;
    struct ftk_reader head = {0};
    uint64_t offset;
    ftk_status rc;

    if (list->after.size > 0 && list->after.bytes[0] == PARTITION_PAGE_AFTER)
        options.continuation = list->after;
    options.descending = is_word(name, "KEYREVRANGE") || is_word(name, "REVFIND");
    options.rows_expected = list->limit;
    if (is_word(name, "QUERY"))
        options.rows_expected =
            query_rows_expected(merge->sent[2], list, merge->reading.call->map->partition_count);
    FTK_TRY(client_stream_open(&merge->reading, &options, &merge->stream));
    head.left = client_stream_head(merge->stream);
    offset = ftk_reader_varint(&head);
    if (list->after.size == 0)
        list->offset = offset;
    if (head.left.size > 0 && head.left.bytes[0] != 0)
        rc = client_groups_open(merge->stream, head, list, &merge->groups);
out:
    return rc;
}

static const struct list_operation *
list_operation_find(struct ftk_span name)
{
    for (const struct list_operation *row = list_operations; row->name != NULL; row++)
        if (is_word(name, row->name))
            return row;
    return NULL;
}

/* `page_bytes` is as in struct client_list.  Close the merge also after an error. */
static ftk_status
merge_open(struct client_call *call, const struct ftk_span *words, size_t count, size_t page_bytes,
           struct client_merge **merge_out)
{
    struct client_merge *merge;
    ftk_status rc;

    FTK_TRY(FTK_NEW(merge_out));
    merge = *merge_out;
    merge->reading.call = call;
    merge->operation = list_operation_find(words[0]);
    merge->count = count;
    merge->list.page_bytes = page_bytes;
    merge->list.shortens = merge->operation->shortens && page_bytes == 0;
    merge->list.packs = batch_query_packs((struct ftk_span[]){words[2]});
    FTK_TRY(arguments_read(merge->operation, words, &merge->list));
    memcpy(merge->sent, words, count * sizeof(*words));
    if (merge->operation->position != 0)
        merge->sent[merge->operation->position] = client__text("");
    rc = stream_open(merge);
out:
    return rc;
}

static ftk_status
list_fill(struct client_merge *merge)
{
    struct client_row row;
    ftk_status rc = FTK_OK;

    if (merge->groups != NULL)
        return client_groups_fill(merge->groups);
    while (!client_list_is_full(&merge->list)) {
        FTK_TRY(client_stream_next(merge->stream, &row));
        if (row.ended)
            break;
        FTK_TRY(client_list_add(&merge->list, row.bytes, PARTITION_PAGE_AFTER, row.key));
    }
out:
    return rc;
}

ftk_status
client_merge_open(struct client_call *call, const struct ftk_span *words, size_t count,
                  struct client_merge **merge_out)
{
    return merge_open(call, words, count, BATCH_CURSOR_PAGE_BYTES, merge_out);
}

ftk_status
client_merge_page(struct client_merge *merge, struct resp_out out)
{
    struct client_list *list = &merge->list;
    ftk_status rc;

    list->count = 0;
    ftk_buffer_clear(&list->rows);
    FTK_TRY(list_fill(merge));
    while (!client_list_is_full(list) && client_groups_are_truncated(merge->groups)) {
        stream_close(merge);
        ftk_buffer_clear(&merge->after);
        ftk_buffer_add(&merge->after, list->position.bytes, list->position.size);
        FTK_TRY(ftk_buffer_status(&merge->after));
        list->after = ftk_buffer_span(&merge->after);
        FTK_TRY(stream_open(merge));
        FTK_TRY(list_fill(merge));
    }
    resp_map(out, 2);
    resp_text(out, "more");
    resp_integer(out, client_list_is_full(list));
    resp_text(out, "rows");
    resp_array(out, list->count);
    ftk_buffer_add(out.buffer, list->rows.bytes, list->rows.size);
out:
    return rc;
}

void
client_merge_close(struct client_merge *merge)
{
    if (merge == NULL)
        return;
    stream_close(merge);
    ftk_buffer_release(&merge->list.rows);
    ftk_buffer_release(&merge->list.position);
    ftk_buffer_release(&merge->after);
    ftk_free(merge);
}

/* Write the reply that one database would give. */
static ftk_status
list_merge(struct client_call *call, const struct ftk_span *words, size_t count,
           struct resp_out out)
{
    struct client_merge *merge = NULL;
    const struct client_list *list;
    ftk_status rc;

    FTK_TRY(merge_open(call, words, count, 0, &merge));
    FTK_TRY(list_fill(merge));
    list = &merge->list;
    if (merge->operation->position != 0) {
        struct ftk_span position = {list->position.bytes,
                                    list->count == list->limit ? list->position.size : 0};

        resp_array(out, 2);
        resp_bulk_begin(out, position.size > 0 ? CHECKSUM_BYTES + position.size : 0);
        if (position.size > 0)
            ftk_buffer_u32(out.buffer, position_checksum(merge->operation, words, position));
        ftk_buffer_add(out.buffer, position.bytes, position.size);
        resp_bulk_end(out);
    }
    resp_array(out, list->count);
    ftk_buffer_add(out.buffer, list->rows.bytes, list->rows.size);
out:
    client_merge_close(merge);
    return rc;
}

/* ---- SCHEMA ---- */

/* The rows with one name, from the partitions that have it. */
struct namesakes {
    const kiln_reply **rows;
    size_t count;
};

static bool
replies_equal(const kiln_reply *a, const kiln_reply *b)
{
    return a != NULL && b != NULL && a->size == b->size && memcmp(a->data, b->data, a->size) == 0;
}

/* An index is only as ready as in its worst partition. */
static size_t
state_rank(const kiln_reply *row)
{
    static const char *const states[] = {"ready", "building", "suspended", "failed"};
    const kiln_reply *state = client_reply_find(row, "state");

    for (size_t rank = 0; state != NULL && rank < sizeof(states) / sizeof(states[0]); rank++)
        if (strcmp(state->data, states[rank]) == 0)
            return rank;
    return 0;
}

static void
schema_row_write(const struct namesakes *same, struct resp_out out)
{
    const kiln_reply *worst = same->rows[0];

    for (size_t i = 1; i < same->count; i++)
        worst = state_rank(same->rows[i]) > state_rank(worst) ? same->rows[i] : worst;
    resp_map(out, worst->count / 2);
    for (size_t n = 0; n + 1 < worst->count; n += 2) {
        const char *name = worst->elements[n].data;
        kiln_reply value = worst->elements[n + 1];

        if (strcmp(name, "keys") == 0 || strncmp(name, "records", strlen("records")) == 0 ||
            strcmp(name, "changes") == 0 || strcmp(name, "bytes") == 0) {
            value.integer = 0;
            for (size_t i = 0; i < same->count; i++)
                value.integer +=
                    n + 1 < same->rows[i]->count ? same->rows[i]->elements[n + 1].integer : 0;
        }
        for (size_t i = 0; strcmp(name, "oldest_ms") == 0 && i < same->count; i++) {
            const kiln_reply *time = client_reply_find(same->rows[i], name);

            if (time != NULL && time->integer > 0 &&
                (value.integer == 0 || time->integer < value.integer))
                value.integer = time->integer;
        }
        resp_text(out, name);
        client_reply_write(&value, out);
    }
}

/* Fields of different containers may have one name.  The row is usually at the same place. */
static const kiln_reply *
schema_row_find(const kiln_reply *list, const kiln_reply *row, size_t place)
{
    const kiln_reply *name = client_reply_find(row, "name");
    const kiln_reply *container = client_reply_find(row, "container");

    for (size_t i = 0; list != NULL && i < list->count; i++) {
        const kiln_reply *other = &list->elements[(place + i) % list->count];

        if (replies_equal(name, client_reply_find(other, "name")) &&
            (container == NULL || replies_equal(container, client_reply_find(other, "container"))))
            return other;
    }
    return NULL;
}

/* A collection exists only in the partitions that have had one of its keys. */
static ftk_status
schema_list_write(const struct client_answers *answers, const char *name, struct resp_out out)
{
    struct namesakes same = {0};
    struct ftk_buffer rows = {0};
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(void *), answers->count, (void **)&same.rows));
    for (size_t first = 0; first < answers->count; first++) {
        const kiln_reply *list = client_reply_find(client_answer(answers, first), name);

        for (size_t n = 0; list != NULL && n < list->count; n++) {
            bool written = false;

            same.count = 0;
            for (size_t i = 0; i < answers->count && !written; i++) {
                const kiln_reply *row = schema_row_find(
                    client_reply_find(client_answer(answers, i), name), &list->elements[n], n);

                written = row != NULL && i < first;
                if (row != NULL)
                    same.rows[same.count++] = row;
            }
            if (written || same.count == 0)
                continue;
            schema_row_write(&same, (struct resp_out){&rows, out.resp3});
            count++;
        }
    }
    resp_text(out, name);
    resp_array(out, count);
    ftk_buffer_add(out.buffer, rows.bytes, rows.size);
    rc = ftk_buffer_status(&rows);
out:
    ftk_buffer_release(&rows);
    ftk_free((void *)same.rows);
    return rc;
}

/* ---- the dispatcher ---- */

static bool
is_count(struct ftk_span name)
{
    static const char *const counts[] = {"COUNT", "KEYCOUNT", "KEYESTIMATE", "FINDCOUNT",
                                         "EXPIRYCOUNT"};

    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++)
        if (is_word(name, counts[i]))
            return true;
    return false;
}

/* The answers are numbers, or arrays of numbers. */
static void
sums_write(const struct client_answers *answers, struct resp_out out)
{
    const kiln_reply *first = client_answer(answers, 0);
    const bool is_array = first->type == KILN_REPLY_ARRAY;

    if (is_array)
        resp_array(out, first->count);
    for (size_t n = 0; n < (is_array ? first->count : 1); n++) {
        int64_t sum = 0;

        for (size_t i = 0; i < answers->count; i++) {
            const kiln_reply *answer = client_answer(answers, i);

            sum += (is_array && n < answer->count ? &answer->elements[n] : answer)->integer;
        }
        resp_integer(out, sum);
    }
}

ftk_status
client_query_operation(struct client_call *call, const struct ftk_span *words, size_t count,
                       struct resp_out out)
{
    struct client_reading reading = {.call = call};
    struct client_answers answers = {0};
    ftk_status rc;

    if (list_operation_find(words[0]) != NULL)
        return list_merge(call, words, count, out);
    if (!is_word(words[0], "SCHEMA") && !is_count(words[0]))
        return FTK_FAIL(FTK_INVALID, "the operation cannot run on all partitions");
    FTK_TRY(client_ask(&reading, NULL, words, count, NULL, &answers));
    if (is_word(words[0], "SCHEMA")) {
        const kiln_reply *lists = client_answer(&answers, 0);

        resp_map(out, lists->count / 2);
        for (size_t i = 0; i + 1 < lists->count; i += 2)
            FTK_TRY(schema_list_write(&answers, lists->elements[i].data, out));
    } else {
        sums_write(&answers, out);
    }
out:
    client_answers_release(&answers);
    return rc;
}
