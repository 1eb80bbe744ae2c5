/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_ledger.c -- the operations of all routers, and the checks of what they were
 * told against each other and against the stored copies.
 *
 * Each generation of the database has histories of its own.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "batch/batch.h"
#include "replication/database/databases.h"
#include "tests/sim/cluster/sim_partitioned.h"

uint32_t
sim_ledger_count(const struct sim *sim)
{
    return (uint32_t)(sim->partitioned->ledger.size / sizeof(struct sim_operation));
}

struct sim_operation *
sim_ledger_at(struct sim *sim, uint64_t number)
{
    return sim_element(&sim->partitioned->ledger, sizeof(struct sim_operation), number - 1);
}

const char *
sim_ledger_container(uint32_t key)
{
    return key != 0 ? "item" : "note";
}

int64_t
sim_record_field(struct ftk_span json, const char *name)
{
    char label[16];
    size_t size = (size_t)snprintf(label, sizeof(label), "\"%s\":", name);
    const char *at = json.size > 0 ? memmem(json.bytes, json.size, label, size) : NULL;

    return at != NULL ? strtoll(at + size, NULL, 10) : 0;
}

/* The operation of that generation that may have written this value; or NULL. */
static const struct sim_operation *
writer_of(struct sim *sim, int64_t value, uint32_t generation)
{
    const struct sim_operation *writer;

    if (value < 1 || value > sim_ledger_count(sim))
        return NULL;
    writer = sim_ledger_at(sim, (uint64_t)value);
    if (writer->generation != generation || writer->outcome == SIM_NO_EFFECT ||
        (writer->action == SIM_KEY_SWAP && writer->outcome == SIM_SUCCEEDED && writer->result == 0))
        return NULL;
    return writer;
}

static bool
key_may_have(struct sim *sim, uint32_t key, int64_t value, uint32_t generation)
{
    const struct sim_operation *writer = writer_of(sim, value, generation);

    return writer != NULL && writer->key == key &&
           (writer->action == SIM_KEY_PUT || writer->action == SIM_KEY_SWAP);
}

void
sim_ledger_check_read(struct sim *sim, uint32_t number)
{
    const struct sim_operation *read = sim_ledger_at(sim, number);

    if (read->action == SIM_RECORD_GET && read->result != read->expected)
        sim_fail(sim, "operation %u finds record %" PRId64 " instead of record %" PRId64, number,
                 read->result, read->expected);
    if (read->action != SIM_RECORD_GET && read->result != LINEARIZABLE_ABSENT &&
        !key_may_have(sim, read->key, read->result, read->generation))
        sim_fail(sim, "operation %u reads %" PRId64 ", which key k%u of generation %u never had",
                 number, read->result, read->key, read->generation);
}

/* ---- histories ---- */

struct entry {
    uint64_t history; /* the generation and the key */
    uint32_t number;
};

static int
entry_order(const void *left, const void *right)
{
    const struct entry *a = left, *b = right;

    if (a->history != b->history)
        return a->history < b->history ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

static void
history_check(struct sim *sim, const struct entry *entries, size_t count)
{
    static const enum linearizable_kind kinds[] = {[SIM_KEY_GET] = LINEARIZABLE_READ,
                                                   [SIM_KEY_PUT] = LINEARIZABLE_WRITE,
                                                   [SIM_KEY_DELETE] = LINEARIZABLE_DELETE,
                                                   [SIM_KEY_SWAP] = LINEARIZABLE_SWAP};
    struct linearizable_op *ops = sim_new(count * sizeof(*ops));
    struct ftk_buffer report = {0};
    enum linearizable_verdict verdict;

    for (size_t i = 0; i < count; i++) {
        const struct sim_operation *at = sim_ledger_at(sim, entries[i].number);

        ops[i] = (struct linearizable_op){
            .kind = kinds[at->action],
            .client = at->router,
            .begin = at->begin,
            .end = at->outcome == SIM_SUCCEEDED ? at->end : LINEARIZABLE_UNKNOWN,
            .value = entries[i].number,
            .expected = at->expected,
            .result = at->result};
    }
    verdict = linearizable_check(ops, count, 0, &report);
    if (verdict != LINEARIZABLE_YES)
        sim_fail(sim, "the history of key k%u of generation %u is %s:\n%s",
                 (uint32_t)entries->history, (uint32_t)(entries->history >> 32),
                 verdict == LINEARIZABLE_NO ? "not linearizable" : "too hard to check",
                 (const char *)report.bytes);
    sim->counters[SIM_HISTORIES] += count;
    ftk_buffer_release(&report);
    ftk_free(ops);
}

void
sim_ledger_check_histories(struct sim *sim)
{
    struct entry *entries = sim_new((sim_ledger_count(sim) + 1) * sizeof(*entries));
    size_t count = 0;

    for (uint32_t number = 1; number <= sim_ledger_count(sim); number++) {
        const struct sim_operation *at = sim_ledger_at(sim, number);

        if (at->action == SIM_KEY_GET ? at->outcome == SIM_SUCCEEDED
                                      : at->action >= SIM_KEY_PUT && at->action <= SIM_KEY_SWAP &&
                                            at->outcome != SIM_NO_EFFECT)
            entries[count++] = (struct entry){(uint64_t)at->generation << 32 | at->key, number};
    }
    qsort(entries, count, sizeof(*entries), entry_order);
    for (size_t first = 0, end = 0; first < count && !sim_failed(sim); first = end) {
        while (end < count && entries[end].history == entries[first].history)
            end++;
        history_check(sim, entries + first, end - first);
    }
    ftk_free(entries);
}

/* ---- copies ---- */

struct census {
    struct sim *sim;
    const struct layout_database *database;
    uint32_t partition;
    bool *found; /* by the number of the addition */
};

/* All contents of a copy, as the reply of one batch.  Returns false if it cannot be read yet. */
static bool
copy_read(struct sim_host *host, uint32_t group, struct ftk_buffer *reply)
{
    static const char *const words[] = {"SCAN", "item", "1",      "100000",   "SCAN",
                                        "note", "1",    "100000", "KEYRANGE", "keys",
                                        "-",    "+",    "100000"};
    struct ftk_span arguments[sizeof(words) / sizeof(words[0])];
    struct batch batch = {.arguments = arguments, .count = sizeof(words) / sizeof(words[0])};
    kiln_db *db;

    for (size_t i = 0; i < batch.count; i++)
        arguments[i] = (struct ftk_span){(const uint8_t *)words[i], strlen(words[i])};
    ftk_buffer_clear(reply);
    if (host == NULL || host->node == NULL ||
        databases_acquire(host->databases, group, &db) != FTK_OK)
        return false;
    batch_run(&batch, db, (struct resp_out){reply, false});
    (void)kiln_close(db);
    return reply->bytes[0] == '*';
}

static void
record_check(struct census *census, struct ftk_span json)
{
    int64_t number = sim_record_field(json, "n"), id = sim_record_field(json, "$id");
    const struct sim_operation *added = writer_of(census->sim, number, census->database->id);
    const char *fault = NULL;

    if (added == NULL || added->action != SIM_RECORD_ADD)
        fault = "was never added, or was refused";
    else if (census->found[number])
        fault = "exists twice";
    else if (added->partition != census->partition ||
             partition_of_id((uint64_t)id, census->database->partition_count) != census->partition)
        fault = "belongs to another partition";
    else if (added->outcome == SIM_SUCCEEDED && added->result != id)
        fault = "was acknowledged with another id";
    else
        census->found[number] = true;
    if (fault != NULL)
        sim_fail(census->sim, "the record %.*s in partition %u %s", (int)json.size,
                 (const char *)json.bytes, census->partition, fault);
    census->sim->counters[SIM_PART_RECORDS]++;
}

static void
contents_check(struct census *census, struct ftk_span reply)
{
    (void)sim_value_next(&reply);
    for (int container = 0; container < 2; container++) {
        for (int64_t left = sim_value_next(&reply).number; left > 0; left--)
            record_check(census, sim_value_next(&reply).text);
    }
    while (reply.size > 0) {
        struct sim_value key = sim_value_next(&reply);

        if (key.type == '$' &&
            (!key_may_have(census->sim,
                           (uint32_t)strtoul((const char *)key.text.bytes + 1, NULL, 10),
                           sim_value_next(&reply).number, census->database->id) ||
             partition_of_key(key.text, census->database->partition_count) != census->partition))
            sim_fail(census->sim, "partition %u has the key %.*s, or a value of it, by mistake",
                     census->partition, (int)key.text.size, (const char *)key.text.bytes);
    }
}

/* Returns false unless all copies on hosts that are not lost are equal. */
static bool
partition_check(struct census *census)
{
    const struct layout_database *database = census->database;
    struct ftk_buffer first = {0}, other = {0};
    bool equal = true;

    for (uint32_t i = 0; equal && i < database->copies; i++) {
        struct sim_host *host =
            sim_host_with_id(census->sim, database->partitions[census->partition].nodes[i]);
        uint32_t group = database->id + census->partition;

        if (host != NULL && host->lost)
            continue;
        equal = copy_read(host, group, first.size == 0 ? &first : &other) &&
                (other.size == 0 ||
                 (other.size == first.size && memcmp(other.bytes, first.bytes, first.size) == 0));
    }
    if (equal)
        contents_check(census, ftk_buffer_span(&first));
    ftk_buffer_release(&first);
    ftk_buffer_release(&other);
    return equal;
}

bool
sim_ledger_check_copies(struct sim *sim, const struct layout_database *database)
{
    struct census census = {sim, database, 0, sim_new(sim_ledger_count(sim) + 1)};
    bool equal = true;

    for (; equal && census.partition < database->partition_count; census.partition++)
        equal = partition_check(&census);
    for (uint32_t number = 1; equal && number <= sim_ledger_count(sim); number++) {
        const struct sim_operation *at = sim_ledger_at(sim, number);

        if (at->action == SIM_RECORD_ADD && at->outcome == SIM_SUCCEEDED &&
            at->generation == database->id && !census.found[number])
            sim_fail(sim, "the acknowledged record %u of partition %u is lost", number,
                     at->partition);
    }
    ftk_free(census.found);
    return equal;
}
