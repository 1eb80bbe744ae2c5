/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_asks.c -- what clients ask, and what they are told, as bytes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "replication/machine/request.h"
#include "tests/sim/cluster/simulator.h"

#define ABSENT LINEARIZABLE_ABSENT

enum { WORDS_MAX = 2 + 8 * SIM_COMMANDS, WORD_BYTES = 24 };

/* The arguments of one command. */
struct words {
    struct request_argument at[WORDS_MAX];
    char texts[WORDS_MAX][WORD_BYTES];
    size_t count;
};

/* Each group has its own shard, so all use the same names.  The collections share a slot. */
static const char *const key_names[SIM_KEY_ITEM] = {"k0", "k1", "k2", "k3", "expiring", "large"};
static const char *const collection_names[SIM_COLLECTIONS] = {"{c}", "{c}2"};
static const char *const item_names[SIM_ITEMS] = {"", "a", "ab"};

uint32_t
sim_first_item(uint32_t key)
{
    return key - (key - SIM_KEY_ITEM) % SIM_ITEMS;
}

int64_t
sim_range_add(int64_t range, uint32_t key, int64_t item)
{
    return (int64_t)(ftk_random_at((uint64_t)range + key, (uint64_t)item) >> 1);
}

/* ---- requests ---- */

static size_t
large_size(int64_t value)
{
    return 2000 + ftk_random_at(0, (uint64_t)value) % (value % 4 == 0 ? 400000 : 100000);
}

uint32_t
sim_large_pieces(int64_t value)
{
    size_t size = large_size(value);

    return size > REQUEST_PIECE_BYTES ? (uint32_t)((size - 1) / REQUEST_PIECE_BYTES + 1) : 0;
}

/* Each eight bytes are the value plus their offset. */
static struct ftk_span
large_bytes(struct ftk_buffer *buffer, int64_t value, size_t offset, size_t size)
{
    uint8_t *bytes = sim_element(buffer, size + 8, 0);

    for (size_t at = 0; at < size; at += 8)
        ftk_put_le64(bytes + at, (uint64_t)value + offset + at);
    return (struct ftk_span){bytes, size};
}

static struct ftk_span
span_of(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

static void
add(struct words *words, const char *text)
{
    FTK_ASSERT(words->count < WORDS_MAX);
    words->at[words->count++] = (struct request_argument){span_of(text), 0};
}

static void
add_number(struct words *words, int64_t number)
{
    snprintf(words->texts[words->count], WORD_BYTES, "%" PRId64, number);
    add(words, words->texts[words->count]);
}

static void
add_collection(struct words *words, uint32_t key)
{
    add(words, collection_names[(key - SIM_KEY_ITEM) / SIM_ITEMS]);
}

static void
add_item(struct words *words, uint32_t key)
{
    add(words, item_names[key - sim_first_item(key)]);
}

static void
add_bound(struct words *words, uint8_t bound, const char *none)
{
    char *text = words->texts[words->count];

    if (bound > 0)
        snprintf(text, WORD_BYTES, "%c%s", bound % 2 ? '[' : '(', item_names[(bound - 1) / 2]);
    add(words, bound > 0 ? text : none);
}

/* Only in a batch does a condition name its item. */
static void
add_condition(struct words *words, const struct sim_ask *ask, uint32_t n)
{
    static const char *const names[] = {NULL, "ifabsent", "ifpresent", "ifversion"};
    const struct sim_terms *terms = &ask->terms[n];

    if (terms->condition == SIM_ALWAYS)
        return;
    add(words, names[terms->condition]);
    if (ask->batch)
        add_item(words, ask->commands[n].key);
    if (terms->condition == SIM_IF_VERSION)
        add_number(words, terms->version);
}

/* A condition stands behind its step, and is about the state before the batch all the same. */
static void
add_batch(struct words *words, const struct sim_ask *ask)
{
    add(words, "kiln.batch");
    add_collection(words, ask->commands[0].key);
    for (uint32_t n = 0; n < ask->count; n++) {
        const struct sim_command *step = &ask->commands[n];

        if (n > 0 && sim_first_item(step->key) != sim_first_item(step[-1].key)) {
            add(words, "in");
            add_collection(words, step->key);
        }
        add(words, step->verb == SIM_SET ? "put" : "del");
        add_item(words, step->key);
        if (step->verb == SIM_SET)
            add_number(words, step->value);
        add_condition(words, ask, n);
    }
}

static void
add_ordered(struct words *words, const struct sim_ask *ask, uint32_t n)
{
    static const char *const verbs[] = {
        [SIM_GET] = "kiln.get",     [SIM_SET] = "kiln.put",     [SIM_DEL] = "kiln.del",
        [SIM_RANGE] = "kiln.range", [SIM_COUNT] = "kiln.count", [SIM_DROP] = "kiln.drop"};
    const struct sim_command *command = &ask->commands[n];
    const struct sim_terms *terms = &ask->terms[n];

    add(words, verbs[command->verb]);
    add_collection(words, command->key);
    if (command->verb < SIM_RANGE)
        add_item(words, command->key);
    if (command->verb == SIM_SET)
        add_number(words, command->value);
    add_condition(words, ask, n);
    if (command->verb == SIM_RANGE || terms->low > 0 || terms->high > 0) {
        add_bound(words, terms->low, "-");
        add_bound(words, terms->high, "+");
    }
    if (terms->reverse)
        add(words, "rev");
    if (terms->limit > 0) {
        add(words, "limit");
        add_number(words, terms->limit);
    }
    if (command->verb == SIM_GET || command->verb == SIM_RANGE)
        add(words, command->verb == SIM_GET ? "withversion" : "withversions");
}

static void
add_redis(struct words *words, const struct sim_ask *ask, uint32_t n, struct ftk_buffer *large)
{
    static const char *const verbs[] = {"get", "set", "del", "incr", "set"};
    const struct sim_command *command = &ask->commands[n];
    size_t size = large_size(command->value);

    add(words, verbs[command->verb]);
    add(words, key_names[command->key]);
    if (command->verb == SIM_SET && ask->pieces > 0)
        words->at[words->count++] = (struct request_argument){{NULL, size}, ask->stage};
    else if (command->verb == SIM_SET && command->key == SIM_KEY_LARGE)
        words->at[words->count++] =
            (struct request_argument){large_bytes(large, command->value, 0, size), 0};
    else if (command->verb == SIM_SET || command->verb == SIM_SET_NX)
        add_number(words, command->value);
    if (command->verb == SIM_SET_NX)
        add(words, "nx");
    if (command->ttl_ms > 0) {
        add(words, "px");
        add_number(words, command->ttl_ms);
    }
}

static bool
is_transaction(const struct sim_ask *ask)
{
    return ask->watched != 0 || (ask->count > 1 && !ask->batch);
}

static uint32_t
result_count(const struct sim_ask *ask)
{
    return ask->batch ? 1 : ask->count;
}

void
sim_ask_encode(const struct sim_ask *ask, struct ftk_buffer *request)
{
    uint8_t client = (uint8_t)('a' + ask->client);
    struct request_head head = {
        is_transaction(ask) ? REQUEST_TRANSACTION : 0, {&client, ask->sequence > 0}, ask->sequence};
    struct ftk_buffer large = {0};
    struct words words;

    if (ask->count == 0) {
        int64_t value = ask->commands[0].value;
        size_t offset = (size_t)ask->piece * REQUEST_PIECE_BYTES, left = large_size(value) - offset;

        request_piece(request, ask->stage, offset,
                      large_bytes(&large, value, offset,
                                  left < REQUEST_PIECE_BYTES ? left : REQUEST_PIECE_BYTES));
    } else {
        request_begin(request, &head);
    }
    for (uint32_t key = 0; key < SIM_KEY_ITEM; key++)
        if (ask->watched >> key & 1)
            request_watch(request, span_of(key_names[key]), ask->watch_index);
    for (uint32_t n = 0; n < result_count(ask); n++) {
        words.count = 0;
        if (ask->batch)
            add_batch(&words, ask);
        else if (ask->commands[n].key >= SIM_KEY_ITEM)
            add_ordered(&words, ask, n);
        else
            add_redis(&words, ask, n, &large);
        request_add(request, words.at, words.count);
    }
    ftk_buffer_release(&large);
    FTK_ASSERT(!request->failed);
}

/* ---- replies ---- */

static bool
takes(struct ftk_reader *reader, const char *text)
{
    size_t size = strlen(text);

    if (reader->left.size < size || memcmp(reader->left.bytes, text, size) != 0)
        return false;
    ftk_reader_span(reader, size);
    return true;
}

/* Digits up to the end of a line. */
static int64_t
take_number(struct ftk_reader *reader)
{
    uint64_t number = 0;

    while (!reader->failed && !takes(reader, "\r\n")) {
        uint8_t digit = (uint8_t)(ftk_reader_u8(reader) - '0');

        reader->failed |= digit > 9;
        number = 10 * number + digit;
    }
    return (int64_t)number;
}

static int64_t
take_large(struct ftk_reader *reader, size_t size)
{
    struct ftk_span span = ftk_reader_span(reader, size);
    uint64_t value = span.size >= 8 ? ftk_get_le64(span.bytes) : 0;

    for (size_t at = 0; at + 8 <= span.size; at += 8)
        reader->failed |= ftk_get_le64(span.bytes + at) != value + at;
    reader->failed |= size != large_size((int64_t)value) || !takes(reader, "\r\n");
    return (int64_t)value;
}

static int64_t
take_marked(struct ftk_reader *reader, const char *mark)
{
    reader->failed |= !takes(reader, mark);
    return take_number(reader);
}

/* Its value, then its version. */
static int64_t
take_item(struct ftk_reader *reader)
{
    int64_t value = 0;

    if (takes(reader, "$-1\r\n:0\r\n"))
        return ABSENT;
    take_marked(reader, "$");
    value = take_number(reader);
    return SIM_ITEM(take_marked(reader, ":") & INT32_MAX, value);
}

static int64_t
take_range(struct ftk_reader *reader, uint32_t first)
{
    int64_t range = 0;

    for (int64_t left = take_marked(reader, "*"); left > 0 && !reader->failed; left--) {
        uint32_t n = (uint32_t)take_marked(reader, "*3\r\n$"); /* each name has its own size */

        reader->failed |= n >= SIM_ITEMS || !takes(reader, item_names[n]) || !takes(reader, "\r\n");
        range = sim_range_add(range, first + n, take_item(reader));
    }
    return range;
}

static int64_t
take_ordered(struct ftk_reader *reader, const struct sim_command *command)
{
    if (command->verb == SIM_RANGE)
        return take_range(reader, sim_first_item(command->key));
    if (command->verb == SIM_GET && takes(reader, "*2\r\n"))
        return take_item(reader);
    reader->failed |= command->verb == SIM_GET;
    return takes(reader, "$-1\r\n") ? SIM_UNMET : take_marked(reader, ":");
}

static int64_t
take_result(struct ftk_reader *reader, const struct sim_command *command)
{
    bool sets = command->verb == SIM_SET || command->verb == SIM_SET_NX;

    if (command->key >= SIM_KEY_ITEM)
        return take_ordered(reader, command);
    if (sets && takes(reader, "+OK\r\n"))
        return 1;
    if ((command->verb == SIM_GET || command->verb == SIM_SET_NX) && takes(reader, "$-1\r\n"))
        return sets ? 0 : ABSENT;
    if ((command->verb == SIM_DEL || command->verb == SIM_INCR) && takes(reader, ":"))
        return take_number(reader);
    if (command->verb == SIM_GET && takes(reader, "$")) {
        int64_t size = take_number(reader);

        return command->key == SIM_KEY_LARGE ? take_large(reader, (size_t)size)
                                             : take_number(reader);
    }
    reader->failed = true;
    return 0;
}

bool
sim_ask_decode(const struct sim_ask *ask, struct ftk_span reply, int64_t *results_out)
{
    struct ftk_reader reader = {reply, false};

    memset(results_out, 0, SIM_COMMANDS * sizeof(*results_out));
    if (ask->pieces > 0 && takes(&reader, "-TRYAGAIN")) {
        results_out[0] = SIM_REFUSED;
        return true;
    }
    if (ask->watched != 0 && takes(&reader, "*-1\r\n")) {
        results_out[0] = SIM_VOID;
        return ftk_reader_ended(&reader);
    }
    if (is_transaction(ask) && take_marked(&reader, "*") != result_count(ask))
        return false;
    for (uint32_t i = 0; i < result_count(ask); i++)
        results_out[i] = take_result(&reader, &ask->commands[i]);
    return ftk_reader_ended(&reader);
}
