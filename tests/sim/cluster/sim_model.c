/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_model.c -- what the committed entries mean, worked out without the state
 * machine: the value of each key at each index, and the reply to each request.
 *
 * It takes entries apart, but no request: it knows each by the hash of its bytes, from the client
 * that made it.
 */
#include <inttypes.h>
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

struct moment {
    uint64_t clock_ms, term;
};

struct shard {
    struct ftk_buffer versions[SIM_KEYS];
    struct ftk_buffer moments;              /* by index */
    struct ftk_buffer replies[SIM_CLIENTS]; /* outcomes by sequence number */
    uint64_t index, term, clock_ms, revision;
    bool exists[SIM_KEYS]; /* the collection that begins with this key */
};

struct sim_model {
    struct shard shards[SIM_GROUPS + 1];
    struct text *texts[BUCKETS];
    struct ftk_buffer stages; /* by number */
    struct ftk_buffer request;
};

/* ---- requests ---- */

static struct text *
find_text(struct sim_model *model, uint32_t group, uint64_t hash)
{
    struct text *text = model->texts[hash % BUCKETS];

    while (text != NULL && (text->hash != hash || text->ask.group != group))
        text = text->next;
    return text;
}

void
sim_model_offer(struct sim *sim, const struct sim_ask *ask, struct ftk_span request)
{
    uint64_t hash = sim_hash(request);
    struct text *text = find_text(sim->model, ask->group, hash);

    if (text == NULL) {
        text = sim_new(sizeof(*text));
        *text = (struct text){.next = sim->model->texts[hash % BUCKETS], .hash = hash, .ask = *ask};
        sim->model->texts[hash % BUCKETS] = text;
    }
    text->offers++;
}

void
sim_model_withdraw(struct sim *sim, uint32_t group, struct ftk_span request)
{
    struct text *text = find_text(sim->model, group, sim_hash(request));

    if (--text->offers < text->commits)
        sim_fail(sim, "a write of client %u is committed, and is said to have no effect",
                 text->ask.client);
}

/* ---- the state at an index ---- */

static struct moment *
moment_at(struct shard *shard, uint64_t index)
{
    return sim_element(&shard->moments, sizeof(struct moment), index);
}

static struct version
version_at(struct shard *shard, uint32_t key, uint64_t index)
{
    const struct version *versions = (const void *)shard->versions[key].bytes;
    size_t count = shard->versions[key].size / sizeof(*versions);
    struct version version = {.value = ABSENT};

    while (count > 0 && versions[count - 1].index > index)
        count--;
    if (count > 0)
        version = versions[count - 1];
    if (version.due_ms != 0 && version.due_ms <= moment_at(shard, index)->clock_ms)
        version.value = ABSENT;
    return version;
}

static bool
is_within(const struct sim_terms *terms, uint32_t n)
{
    return (terms->low == 0 || n >= terms->low / 2u) &&
           (terms->high == 0 || n + 1 - terms->high % 2u <= (terms->high - 1u) / 2);
}

/* The result of command n, which only reads. */
static int64_t
look(struct sim *sim, const struct sim_ask *ask, uint32_t n, uint64_t index)
{
    struct shard *shard = &sim->model->shards[ask->group];
    const struct sim_command *command = &ask->commands[n];
    const struct sim_terms *terms = &ask->terms[n];
    int64_t range = 0, count = 0;

    if (command->verb == SIM_GET) {
        struct version version = version_at(shard, command->key, index);

        sim->counters[SIM_EXPIRED] += version.due_ms != 0 && version.value == ABSENT;
        return version.value;
    }
    for (uint32_t i = 0; i < SIM_ITEMS && (terms->limit == 0 || count < terms->limit); i++) {
        uint32_t place = terms->reverse ? SIM_ITEMS - 1 - i : i;
        uint32_t key = sim_first_item(command->key) + place;
        int64_t item = version_at(shard, key, index).value;

        if (item != ABSENT && is_within(terms, place)) {
            range = sim_range_add(range, key, item);
            count++;
        }
    }
    sim->counters[SIM_LISTED] += command->verb == SIM_RANGE ? count : 0;
    return command->verb == SIM_RANGE ? range : count;
}

/* Whether a watched key has been written, has been deleted or has expired.  No two of these few
 * keys share a grave, so the machine has no reason to be void without need. */
static bool
is_void(struct sim *sim, const struct sim_ask *ask, uint64_t index)
{
    struct shard *shard = &sim->model->shards[ask->group];
    uint64_t term = moment_at(shard, index)->term;
    bool changed = false;

    if (ask->watched == 0)
        return false;
    for (uint32_t key = 0; key < SIM_KEY_ITEM; key++) {
        struct version then = version_at(shard, key, ask->watch_index);
        struct version now = version_at(shard, key, index);

        changed |=
            (ask->watched >> key & 1) && (now.index != then.index || now.value != then.value);
    }
    sim->counters[changed ? SIM_CONFLICTS : SIM_WATCHES]++;
    sim->counters[SIM_FAILOVERS] += moment_at(shard, ask->watch_index)->term != term;
    return changed;
}

/* ---- changes ---- */

/* Returns whether anything has changed. */
static bool
change(struct shard *shard, uint32_t key, int64_t value, uint64_t due_ms)
{
    struct version version = {shard->index, due_ms, value};

    if (value == ABSENT && version_at(shard, key, shard->index).value == ABSENT)
        return false;
    ftk_buffer_add(&shard->versions[key], &version, sizeof(version));
    if (key >= SIM_KEY_ITEM)
        shard->exists[sim_first_item(key)] = true;
    return true;
}

static int64_t
change_key(struct shard *shard, const struct sim_command *command)
{
    struct version old = version_at(shard, command->key, shard->index);

    if (command->verb == SIM_DEL)
        return change(shard, command->key, ABSENT, 0);
    if (command->verb == SIM_SET_NX && old.value != ABSENT)
        return 0;
    if (command->verb != SIM_INCR)
        return change(shard, command->key, command->value,
                      command->ttl_ms > 0 ? shard->clock_ms + command->ttl_ms : 0);
    if (old.value == ABSENT)
        old = (struct version){0};
    change(shard, command->key, old.value + 1, old.due_ms);
    return old.value + 1;
}

static bool
holds(const struct sim_terms *terms, int64_t item)
{
    if (terms->condition == SIM_IF_VERSION)
        return SIM_ITEM_VERSION(item) == terms->version;
    return terms->condition == SIM_ALWAYS ||
           (terms->condition == SIM_IF_ABSENT) == (item == ABSENT);
}

/* The commands from `first` to before `end`, all or none.  Returns their version, or 0 if they have
 * changed nothing. */
static int64_t
change_items(struct sim *sim, const struct sim_ask *ask, uint32_t first, uint32_t end)
{
    struct shard *shard = &sim->model->shards[ask->group];
    bool changed = false;

    for (uint32_t n = first; n < end; n++) {
        if (!holds(&ask->terms[n], version_at(shard, ask->commands[n].key, shard->index).value)) {
            sim->counters[SIM_UNMET_CONDITIONS]++;
            return SIM_UNMET;
        }
    }
    for (const struct sim_command *step = ask->commands + first; step < ask->commands + end; step++)
        changed |=
            change(shard, step->key,
                   step->verb == SIM_SET ? SIM_ITEM(shard->revision + 1, step->value) : ABSENT, 0);
    sim->counters[SIM_ITEMS_CHANGED] += changed;
    return changed ? (int64_t)++shard->revision : 0;
}

/* A collection exists from its first put until it is dropped, also when it is empty. */
static int64_t
drop(struct shard *shard, uint32_t first)
{
    bool existed = shard->exists[first];

    for (uint32_t key = first; key < first + SIM_ITEMS; key++)
        change(shard, key, ABSENT, 0);
    shard->exists[first] = false;
    return existed;
}

static int64_t
perform(struct sim *sim, const struct sim_ask *ask, uint32_t n)
{
    struct shard *shard = &sim->model->shards[ask->group];
    const struct sim_command *command = &ask->commands[n];
    int64_t result = 0;

    if (command->verb == SIM_GET || command->verb == SIM_RANGE || command->verb == SIM_COUNT)
        return look(sim, ask, n, shard->index);
    if (command->key < SIM_KEY_ITEM)
        return change_key(shard, command);
    if (command->verb == SIM_DROP)
        return drop(shard, sim_first_item(command->key));
    result = change_items(sim, ask, n, n + 1);
    return command->verb == SIM_DEL && result > 0 ? 1 : result;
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
        sim->counters[SIM_BATCHES] += ask->batch;
        if (is_void(sim, ask, shard->index))
            outcome.results[0] = SIM_VOID;
        else if (ask->batch)
            outcome.results[0] = change_items(sim, ask, 0, ask->count);
        else
            for (uint32_t i = 0; i < ask->count; i++)
                outcome.results[i] = perform(sim, ask, i);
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
    *moment_at(shard, index) = (struct moment){shard->clock_ms, term};
    while (reader.left.size > 0) {
        struct ftk_span request = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        struct text *text = find_text(sim->model, group, sim_hash(request));

        if (text == NULL || ++text->commits > text->offers) {
            sim_fail(sim, "entry %" PRIu64 " of group %u has a request that nobody stands for",
                     index, group);
            return;
        }
        commit_request(sim, shard, text);
    }
}

/* ---- checks ---- */

void
sim_model_check_write(struct sim *sim, uint32_t group, struct ftk_span request, uint64_t index,
                      const int64_t *results)
{
    struct text *text = find_text(sim->model, group, sim_hash(request));
    struct outcome *outcomes = (void *)text->outcomes.bytes;
    int64_t wanted = ABSENT;
    uint32_t n = 0; /* the first command whose result differs */

    for (size_t i = text->outcomes.size / sizeof(*outcomes); i-- > 0;) {
        if (outcomes[i].index != index || outcomes[i].told)
            continue;
        for (n = 0; n < SIM_COMMANDS && outcomes[i].results[n] == results[n];)
            n++;
        outcomes[i].told = n == SIM_COMMANDS;
        if (outcomes[i].told)
            return;
        wanted = outcomes[i].results[n];
    }
    sim_fail(sim,
             "a write (verb %d, key %u) at index %" PRIu64 " of group %u is answered with %" PRId64
             "; the model has %" PRId64,
             (int)text->ask.commands[n].verb, text->ask.commands[n].key, index, group, results[n],
             wanted);
}

void
sim_model_check_read(struct sim *sim, const struct sim_ask *ask, uint64_t index,
                     const int64_t *results)
{
    bool voided = is_void(sim, ask, index);

    if (index > sim->model->shards[ask->group].index)
        sim_fail(sim, "index %" PRIu64 " of group %u is read, but not committed", index,
                 ask->group);
    for (uint32_t i = 0; i < (voided ? 1 : ask->count); i++) {
        int64_t wanted = voided ? SIM_VOID : look(sim, ask, i, index);

        if (results[i] != wanted)
            sim_fail(sim,
                     "a read (verb %d, key %u) at index %" PRIu64 " of group %u gives %" PRId64
                     "; the model has %" PRId64,
                     (int)ask->commands[i].verb, ask->commands[i].key, index, ask->group,
                     results[i], wanted);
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
    if (rc != FTK_OK && !sim_host_disk_failed(host))
        sim_fail(host->sim, "h%u cannot read its state: %s", host->number, ftk_error_last()->text);
    return rc == FTK_OK;
}

void
sim_model_compare(struct sim_host *host, uint32_t group, bool large)
{
    struct sim *sim = host->sim;
    struct sim_ask ask = {.group = group, .count = large ? SIM_KEY_ITEM : SIM_KEY_LARGE};
    struct ftk_buffer reply = {0};
    struct node_group_status status;
    int64_t results[SIM_COMMANDS];
    uint64_t index = 0;

    for (uint32_t key = 0; key < ask.count; key++)
        ask.commands[key].key = key;
    for (uint32_t key = SIM_KEY_ITEM; key < SIM_KEYS && sim->plan.ordered > 0; key += SIM_ITEMS) {
        ask.commands[ask.count++] = (struct sim_command){.verb = SIM_RANGE, .key = key};
        ask.commands[ask.count++] = (struct sim_command){.verb = SIM_COUNT, .key = key};
    }
    ftk_buffer_clear(&sim->model->request);
    sim_ask_encode(&ask, &sim->model->request);
    if (read_directly(host, group, &reply, &index)) {
        if (!sim_ask_decode(&ask, ftk_buffer_span(&reply), results))
            sim_fail(sim, "the state of group %u on h%u has a damaged value", group, host->number);
        node_group_status(host->node, group, &status);
        if (index < status.applied.index)
            sim_fail(sim, "the state of group %u on h%u is behind its node", group, host->number);
        sim_model_check_read(sim, &ask, index, results);
        sim->counters[SIM_STATES]++;
    }
    ftk_buffer_release(&reply);
}

uint64_t
sim_digest(struct sim_host *host, uint32_t group)
{
    struct request_argument name = {{(const uint8_t *)"kiln.digest", 11}, 0};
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
        ftk_buffer_release(&shard->moments);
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
    ftk_free(model);
}
