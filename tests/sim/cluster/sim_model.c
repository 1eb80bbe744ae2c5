/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_model.c -- what the committed entries mean, worked out without the state
 * machine: the value of each key at each index, and the reply to each request.
 *
 * It takes entries apart, but no request: it knows each by the hash of its bytes, from the client
 * that made it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/machine/machine_format.h"
#include "tests/sim/cluster/simulator.h"

#define ABSENT LINEARIZABLE_ABSENT
#define BUCKETS 1024

/* The bytes of a request.  Those without a request id may be sent many times. */
struct text {
    struct text *next;
    uint64_t hash;
    struct sim_ask ask;
    uint64_t offers, commits; /* offers: not counting those that were to have no effect */
    struct ftk_buffer outcomes;
};

struct outcome {
    uint64_t index;
    int64_t results[SIM_COMMANDS];
    bool told;
};

struct version {
    uint64_t index, due_ms;
    int64_t value;
};

struct stage {
    uint64_t term;
    uint32_t pieces;
};

struct shard {
    char names[SIM_KEYS][16];
    struct ftk_buffer versions[SIM_KEYS];
    struct ftk_buffer clocks;               /* by index */
    struct ftk_buffer replies[SIM_CLIENTS]; /* outcomes by sequence number */
    uint64_t index, term, clock_ms;
};

struct sim_model {
    struct shard shards[SIM_GROUPS + 1];
    struct text *texts[BUCKETS];
    struct ftk_buffer stages; /* by number */
    struct ftk_buffer request, value;
};

/* ---- requests and replies as bytes ---- */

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

static struct request_argument
word(const char *text)
{
    return (struct request_argument){{(const uint8_t *)text, strlen(text)}, 0};
}

static void
encode_command(struct sim_model *model, const struct sim_ask *ask, uint32_t n,
               struct ftk_buffer *request)
{
    static const char *const verbs[] = {"get", "set", "del", "incr", "set"};
    const struct sim_command *command = &ask->commands[n];
    struct request_argument words[6] = {word(verbs[command->verb]),
                                        word(model->shards[ask->group].names[command->key])};
    char value[24], ttl[16];
    size_t count = 2;

    if (command->verb == SIM_SET && ask->pieces > 0) {
        words[count++] = (struct request_argument){{NULL, large_size(command->value)}, ask->stage};
    } else if (command->verb == SIM_SET && command->key == SIM_KEY_LARGE) {
        words[count++].bytes =
            large_bytes(&model->value, command->value, 0, large_size(command->value));
    } else if (command->verb == SIM_SET || command->verb == SIM_SET_NX) {
        snprintf(value, sizeof(value), "%" PRId64, command->value);
        words[count++] = word(value);
    }
    if (command->verb == SIM_SET_NX)
        words[count++] = word("nx");
    if (command->ttl_ms > 0) {
        snprintf(ttl, sizeof(ttl), "%u", command->ttl_ms);
        words[count++] = word("px");
        words[count++] = word(ttl);
    }
    request_add(request, words, count);
}

void
sim_ask_encode(struct sim *sim, const struct sim_ask *ask, struct ftk_buffer *request)
{
    uint8_t client = (uint8_t)('a' + ask->client);
    struct request_head head = {
        ask->count > 1 ? REQUEST_TRANSACTION : 0, {&client, ask->sequence > 0}, ask->sequence};

    if (ask->count == 0) {
        int64_t value = ask->commands[0].value;
        size_t offset = (size_t)ask->piece * REQUEST_PIECE_BYTES, left = large_size(value) - offset;

        request_piece(request, ask->stage, offset,
                      large_bytes(&sim->model->value, value, offset,
                                  left < REQUEST_PIECE_BYTES ? left : REQUEST_PIECE_BYTES));
    } else {
        request_begin(request, &head);
    }
    for (uint32_t i = 0; i < ask->count; i++)
        encode_command(sim->model, ask, i, request);
    FTK_ASSERT(!request->failed);
}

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
take_result(struct ftk_reader *reader, const struct sim_command *command)
{
    bool sets = command->verb == SIM_SET || command->verb == SIM_SET_NX;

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
    if (ask->count > 1 && (!takes(&reader, "*") || take_number(&reader) != ask->count))
        return false;
    for (uint32_t i = 0; i < ask->count; i++)
        results_out[i] = take_result(&reader, &ask->commands[i]);
    return ftk_reader_ended(&reader);
}

/* ---- what they do ---- */

static struct text *
find_text(struct sim_model *model, uint64_t hash)
{
    struct text *text = model->texts[hash % BUCKETS];

    while (text != NULL && text->hash != hash)
        text = text->next;
    return text;
}

void
sim_model_offer(struct sim *sim, const struct sim_ask *ask, struct ftk_span request)
{
    uint64_t hash = sim_hash(request);
    struct text *text = find_text(sim->model, hash);

    if (text == NULL) {
        text = sim_new(sizeof(*text));
        *text = (struct text){.next = sim->model->texts[hash % BUCKETS], .hash = hash, .ask = *ask};
        sim->model->texts[hash % BUCKETS] = text;
    }
    text->offers++;
}

void
sim_model_withdraw(struct sim *sim, struct ftk_span request)
{
    struct text *text = find_text(sim->model, sim_hash(request));

    if (--text->offers < text->commits)
        sim_fail(sim, "a write of client %u is committed, and is said to have no effect",
                 text->ask.client);
}

/* The key as it is at that index, where the clock reads so. */
static struct version
version_at(const struct shard *shard, uint32_t key, uint64_t index, uint64_t clock_ms)
{
    const struct version *versions = (const void *)shard->versions[key].bytes;
    size_t count = shard->versions[key].size / sizeof(*versions);
    struct version version = {.value = ABSENT};

    while (count > 0 && versions[count - 1].index > index)
        count--;
    if (count > 0)
        version = versions[count - 1];
    if (version.due_ms != 0 && version.due_ms <= clock_ms)
        version.value = ABSENT;
    return version;
}

static int64_t
perform(struct shard *shard, const struct sim_command *command)
{
    struct version old = version_at(shard, command->key, shard->index, shard->clock_ms);
    struct version new = {shard->index, command->ttl_ms > 0 ? shard->clock_ms + command->ttl_ms : 0,
                          command->value};
    int64_t result = 1;

    if (command->verb == SIM_GET)
        return old.value;
    if (command->verb == SIM_SET_NX && old.value != ABSENT)
        return 0;
    if (command->verb == SIM_DEL) {
        new.value = ABSENT;
        result = old.value != ABSENT;
    } else if (command->verb == SIM_INCR) {
        result = new.value = old.value != ABSENT ? old.value + 1 : 1;
        new.due_ms = old.value != ABSENT ? old.due_ms : 0;
    }
    ftk_buffer_add(&shard->versions[command->key], &new, sizeof(new));
    return result;
}

static void
commit_request(struct sim *sim, struct shard *shard, struct text *text)
{
    const struct sim_ask *ask = &text->ask;
    struct stage *stage = sim_element(&sim->model->stages, sizeof(*stage), ask->stage);
    struct outcome outcome = {.index = shard->index};
    struct outcome *kept = sim_element(&shard->replies[ask->client], sizeof(*kept), ask->sequence);

    if (stage->term != shard->term)
        *stage = (struct stage){shard->term, 0};
    if (ask->count == 0) {
        stage->pieces += stage->pieces == ask->piece;
        return;
    }
    if (ask->sequence > 0 && kept->index > 0) {
        sim->counters[SIM_REPEATS]++;
        memcpy(outcome.results, kept->results, sizeof(outcome.results));
    } else if (stage->pieces < ask->pieces) {
        outcome.results[0] = SIM_REFUSED;
    } else {
        for (uint32_t i = 0; i < ask->count; i++)
            outcome.results[i] = perform(shard, &ask->commands[i]);
        *kept = outcome;
    }
    ftk_buffer_add(&text->outcomes, &outcome, sizeof(outcome));
}

void
sim_model_commit(struct sim *sim, uint32_t group, uint64_t index, uint64_t term,
                 struct ftk_span requests)
{
    struct shard *shard = &sim->model->shards[group];
    struct ftk_reader reader = {requests, false};

    shard->index = index;
    shard->term = term;
    if (requests.size > 0) {
        uint64_t time_ms =
            ftk_get_le64(ftk_reader_span(&reader, ENTRY_HEADER_BYTES).bytes + ENTRY_TIME_AT);

        shard->clock_ms = time_ms > shard->clock_ms ? time_ms : shard->clock_ms;
    }
    *(uint64_t *)sim_element(&shard->clocks, sizeof(uint64_t), index) = shard->clock_ms;
    while (reader.left.size > 0) {
        struct ftk_span request = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        struct text *text = find_text(sim->model, sim_hash(request));

        if (text == NULL || text->ask.group != group || ++text->commits > text->offers) {
            sim_fail(sim, "entry %" PRIu64 " of group %u has a request that nobody stands for",
                     index, group);
            return;
        }
        commit_request(sim, shard, text);
    }
}

/* ---- checks ---- */

void
sim_model_check_write(struct sim *sim, struct ftk_span request, uint64_t index,
                      const int64_t *results)
{
    struct text *text = find_text(sim->model, sim_hash(request));
    struct outcome *outcomes = (void *)text->outcomes.bytes;
    int64_t wanted = ABSENT;

    for (size_t i = text->outcomes.size / sizeof(*outcomes); i-- > 0;) {
        if (outcomes[i].index != index || outcomes[i].told)
            continue;
        wanted = outcomes[i].results[0];
        outcomes[i].told = memcmp(outcomes[i].results, results, sizeof(outcomes[i].results)) == 0;
        if (outcomes[i].told)
            return;
    }
    sim_fail(sim,
             "a write (verb %d, key %u) at index %" PRIu64 " of group %u is answered with %" PRId64
             "; the model has %" PRId64,
             (int)text->ask.commands[0].verb, text->ask.commands[0].key, index, text->ask.group,
             results[0], wanted);
}

void
sim_model_check_read(struct sim *sim, const struct sim_ask *ask, uint64_t index,
                     const int64_t *results)
{
    struct shard *shard = &sim->model->shards[ask->group];
    uint64_t clock_ms = *(uint64_t *)sim_element(&shard->clocks, sizeof(uint64_t), index);

    if (index > shard->index)
        sim_fail(sim, "index %" PRIu64 " of group %u is read, but not committed", index,
                 ask->group);
    for (uint32_t i = 0; i < ask->count; i++) {
        struct version version = version_at(shard, ask->commands[i].key, index, clock_ms);

        sim->counters[SIM_EXPIRED] += version.due_ms != 0 && version.value == ABSENT;
        if (results[i] != version.value)
            sim_fail(sim,
                     "key %u of group %u at index %" PRIu64 " is %" PRId64
                     "; the model has %" PRId64,
                     ask->commands[i].key, ask->group, index, results[i], version.value);
    }
}

/* Past the node, from the state machine itself.  false: the disk has failed. */
static bool
read_directly(struct sim_host *host, uint32_t group, struct ftk_buffer *reply_out,
              uint64_t *index_out)
{
    struct machine_reply reply = {0};
    struct machine_read read = {ftk_buffer_span(&host->sim->model->request), &reply};
    ftk_status rc = machine_read(host->machine, group, 0, &read, &(size_t){1}, index_out);

    while (rc == FTK_OK) {
        ftk_buffer_add(reply_out, reply.bytes.bytes, reply.bytes.size);
        if (reply.rest == NULL)
            break;
        rc = machine_reply_next(&reply);
    }
    machine_reply_release(&reply);
    if (rc != FTK_OK && !host->bad_disk)
        sim_fail(host->sim, "h%u cannot read its state: %s", host->number, ftk_error_last()->text);
    return rc == FTK_OK;
}

void
sim_model_compare(struct sim_host *host, uint32_t group, bool large)
{
    struct sim *sim = host->sim;
    struct sim_ask ask = {.group = group, .count = large ? SIM_KEYS : SIM_KEY_LARGE};
    struct ftk_buffer reply = {0};
    int64_t results[SIM_COMMANDS];
    uint64_t index = 0;

    for (uint32_t key = 0; key < ask.count; key++)
        ask.commands[key].key = key;
    ftk_buffer_clear(&sim->model->request);
    sim_ask_encode(sim, &ask, &sim->model->request);
    if (read_directly(host, group, &reply, &index)) {
        if (!sim_ask_decode(&ask, ftk_buffer_span(&reply), results))
            sim_fail(sim, "the state of group %u on h%u has a damaged value", group, host->number);
        sim_model_check_read(sim, &ask, index, results);
        sim->counters[SIM_STATES]++;
    }
    ftk_buffer_release(&reply);
}

uint64_t
sim_digest(struct sim_host *host, uint32_t group)
{
    struct request_argument name = word("kiln.digest");
    struct ftk_buffer *request = &host->sim->model->request, reply = {0};
    uint64_t index = 0, digest = 0;

    ftk_buffer_clear(request);
    request_begin(request, &(struct request_head){0});
    request_add(request, &name, 1);
    if (read_directly(host, group, &reply, &index) && reply.bytes[0] == '*')
        digest = sim_hash(ftk_buffer_span(&reply));
    else
        sim_fail(host->sim, "h%u has no digest", host->number);
    ftk_buffer_release(&reply);
    return digest;
}

void
sim_model_open(struct sim *sim)
{
    sim->model = sim_new(sizeof(*sim->model));
    for (uint32_t group = 1; group <= SIM_GROUPS; group++)
        for (uint32_t key = 0; key < SIM_KEYS; key++)
            snprintf(sim->model->shards[group].names[key], 16, "g%u:k%u", group, key);
}

void
sim_model_close(struct sim *sim)
{
    struct sim_model *model = sim->model;

    for (struct shard *shard = model->shards; shard <= model->shards + SIM_GROUPS; shard++) {
        for (uint32_t key = 0; key < SIM_KEYS; key++)
            ftk_buffer_release(&shard->versions[key]);
        for (uint32_t client = 0; client < SIM_CLIENTS; client++)
            ftk_buffer_release(&shard->replies[client]);
        ftk_buffer_release(&shard->clocks);
    }
    for (uint32_t i = 0; i < BUCKETS; i++) {
        while (model->texts[i] != NULL) {
            struct text *text = model->texts[i];

            model->texts[i] = text->next;
            ftk_buffer_release(&text->outcomes);
            ftk_free(text);
        }
    }
    ftk_buffer_release(&model->stages);
    ftk_buffer_release(&model->request);
    ftk_buffer_release(&model->value);
    ftk_free(model);
}
