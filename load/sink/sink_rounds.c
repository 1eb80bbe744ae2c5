/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_rounds.c -- sends the rows of a resumable load to the partitions.
 *
 * A *round* is a run of consecutive rows of one file.  Each partition gets its rows and its new
 * tally (sink_tallies.h) in one transaction, its *part*.  A thread sends one round while the
 * loader fills the next.  After a split, it claims the tallies again and divides the round again.
 *
 * With a global unique index, each part has claims in all partitions.  The parts of a round are
 * then one transaction, so that they do not wait for each other's locks.
 */
#include <inttypes.h>

#include "batch/batch_load.h"
#include "ftk/mem.h"
#include "ftk/thread.h"
#include "load/base/kiln_value.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_claim.h"

enum {
    PART_BYTES = 1 << 20,
    CLAIMING_PART_BYTES = 256 << 10, /* the claims of a global index must fit a request too */
    ROUND_BYTES = 16 << 20,
    /* What an operation counts besides its record.  It covers its words, those of the LOAD that it
     * interrupts, and keeps a part's replies within the 64 KiB that a request id stores. */
    OPERATION_BYTES = 1024,
    SPREAD_ROWS = 64, /* consecutive rows without a key or id have one slot; tallies depend on it */
    DIVISIONS_MAX = 16,
    TALLY_WORDS = 8,
};

/* It precedes each row's bytes.  Those of a PUT begin with LOAD_NUMBER_BYTES for its id. */
struct row {
    uint64_t id;   /* 0: the partition chooses it */
    uint64_t line; /* for a message; 0: not known */
    uint32_t size;
    uint16_t slot, kind;
};

struct round {
    struct sink_tallies *tallies; /* of its file */
    struct ftk_buffer rows;
    uint64_t first, count;                /* row numbers in the file */
    const char *name;                     /* of the file, or NULL: load_place.name */
    const char *unit;                     /* of the rows' lines; NULL: none has one */
    bool copies;                          /* as in load_sender */
    struct ftk_span guard;                /* likewise */
    const struct load_refusals *refusals; /* likewise */
    struct ftk_buffer labels;             /* with those: a sized string for each row */
};

struct part {
    struct ftk_buffer records, words;
    size_t loading; /* the bytes at the end of `records` that are not in a word yet */
    uint8_t tally[24];
    uint64_t id_last; /* of its last row */
    char witness[LOAD_NUMBER_BYTES];
};

struct sink_rounds {
    const char *container;
    struct round filling;
    size_t *costs; /* of the parts of `filling`, by sender->map */
    size_t part_bytes;
    bool has_claims;

    /* These belong to the thread while it runs. */
    struct ftk_thread thread;
    struct round sending;
    struct part *parts; /* [PARTITIONS_MAX] */
    struct client_request *requests;
    struct ftk_error error;
};

/* ---- sending ---- */

static void
word_add(struct part *part, struct ftk_span word)
{
    ftk_buffer_add(&part->words, &word, sizeof(word));
}

static void
guard_add(const struct round *round, struct part *part)
{
    FTK_ASSERT(!round->copies || round->guard.size > 0); /* an import has no rounds */
    if (round->copies)
        word_add(part, round->guard);
}

/* The records of a LOAD may still move, so its word has NULL bytes until part_end. */
static void
load_end(const struct sink_rounds *rounds, struct part *part)
{
    if (part->loading == 0)
        return;
    word_add(part, sink__row_operation(SINK_ROW_LOAD, rounds->sending.copies));
    word_add(part, load_text(rounds->container));
    word_add(part, (struct ftk_span){NULL, part->loading});
    guard_add(&rounds->sending, part);
    part->loading = 0;
}

static void
row_add(const struct sink_rounds *rounds, struct part *part, struct row row, const uint8_t *bytes)
{
    const size_t start = row.kind == SINK_ROW_PUT ? LOAD_NUMBER_BYTES : 0;

    part->id_last = row.id;
    if (row.kind == SINK_ROW_LOAD) {
        ftk_buffer_add(&part->records, bytes, row.size);
        part->loading += row.size;
        return;
    }
    load_end(rounds, part);
    word_add(part, sink__row_operation(row.kind, rounds->sending.copies));
    word_add(part, load_text(rounds->container));
    if (row.kind == SINK_ROW_PUT)
        word_add(part, load_text((const char *)bytes));
    word_add(part, (struct ftk_span){bytes + start, row.size - start});
    guard_add(&rounds->sending, part);
}

static void
part_begin(struct sink_rounds *rounds, uint32_t partition)
{
    const struct round *round = &rounds->sending;
    const struct sink_tally *tally = &round->tallies->tallies[partition];
    struct part *part = &rounds->parts[partition];
    const struct ftk_span words[TALLY_WORDS] = {
        load_text("KEYEQUALS"), load_text(LOAD_MARKS),
        load_text(tally->key),  {tally->value, sizeof(tally->value)},
        load_text("KEYPUT"),    load_text(LOAD_MARKS),
        load_text(tally->key),  {part->tally, sizeof(part->tally)}};

    sink__tally_value(round->tallies, partition, round->first + round->count, part->tally);
    if (part->records.capacity > ROUND_BYTES / round->tallies->map.partition_count)
        ftk_buffer_release(&part->records);
    ftk_buffer_clear(&part->records);
    ftk_buffer_clear(&part->words);
    ftk_buffer_add(&part->words, words, sizeof(words));
}

static ftk_status
part_end(struct sink_rounds *rounds, uint32_t partition, size_t *count_inout)
{
    struct part *part = &rounds->parts[partition];
    struct ftk_span *words;
    size_t count, offset = 0;

    load_end(rounds, part);
    if (part->words.size > TALLY_WORDS * sizeof(*words)) {
        word_add(part, load_text("KEYWITNESS"));
        word_add(part, load_text(LOAD_MARKS));
        word_add(part, load_text(rounds->sending.tallies->tallies[partition].witness_key));
        word_add(part, load_text(rounds->container));
        word_add(part,
                 part->id_last != 0 ? load_number(part->witness, part->id_last) : load_text(""));
    }
    part->words.failed |= part->records.failed;
    words = (void *)part->words.bytes;
    count = part->words.size / sizeof(*words);
    if (part->words.failed || count == TALLY_WORDS)
        return ftk_buffer_status(&part->words);
    for (size_t i = 0; i < count; i++) {
        if (words[i].bytes == NULL) {
            words[i].bytes = part->records.bytes + offset;
            offset += words[i].size;
        }
    }
    FTK_ASSERT(offset == part->records.size);
    rounds->requests[(*count_inout)++] =
        (struct client_request){.partition = partition, .arguments = words, .count = count};
    return FTK_OK;
}

/* Build a request for each partition that lacks some rows of the round. */
static ftk_status
round_divide(struct sink_rounds *rounds, size_t *count_out)
{
    const struct round *round = &rounds->sending;
    const struct sink_tallies *tallies = round->tallies;
    const uint8_t *at = round->rows.bytes;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(tallies->map.partition_count > 0);
    *count_out = 0;
    for (uint32_t p = 0; p < tallies->map.partition_count; p++)
        part_begin(rounds, p);
    for (uint64_t number = round->first; number < round->first + round->count; number++) {
        struct row row;

        memcpy(&row, at, sizeof(row));
        const uint32_t p = partition_map_of_id(&tallies->map, row.slot);

        if (number >= tallies->tallies[p].next && row.kind != SINK_ROW_NONE)
            row_add(rounds, &rounds->parts[p], row, at + sizeof(row));
        at += sizeof(row) + row.size;
    }
    FTK_ASSERT(at <= round->rows.bytes + round->rows.size);
    for (uint32_t p = 0; p < tallies->map.partition_count && rc == FTK_OK; p++)
        rc = part_end(rounds, p, count_out);
    return rc;
}

static ftk_status
round_try(struct sink_rounds *rounds, bool *split_out)
{
    const struct round *round = &rounds->sending;
    struct sink_tallies *tallies = round->tallies;
    size_t count;
    ftk_status rc = round_divide(rounds, &count);

    *split_out = false;
    if (rc != FTK_OK || count == 0)
        return rc;
    rc = (rounds->has_claims ? client_parts_commit : client_parts_send)(
        tallies->ledger.client, &tallies->ledger.options, &tallies->map, rounds->requests, count);
    for (struct client_request *at = rounds->requests; at < rounds->requests + count; at++) {
        struct sink_tally *tally = &tallies->tallies[at->partition];

        *split_out |= at->retired;
        if (rc == FTK_OK || (at->reply != NULL && at->reply->status == KILN_OK)) {
            FTK_ASSERT(tally->next < round->first + round->count);
            tally->next = round->first + round->count;
            memcpy(tally->value, rounds->parts[at->partition].tally, sizeof(tally->value));
        }
        kiln_client_reply_free(at->reply);
    }
    return rc == FTK_CONFLICT ? sink__ledger_overtaken() : load_plain(rc);
}

/* A part that has failed for another reason than the split is sent again, and fails again. */
static ftk_status
round_commit(struct sink_rounds *rounds)
{
    bool split;
    ftk_status rc = round_try(rounds, &split);

    for (unsigned divisions = 1; split && divisions < DIVISIONS_MAX; divisions++) {
        FTK_TRY(sink__tallies_claim(rounds->sending.tallies));
        rc = round_try(rounds, &split);
    }
out:
    return rc;
}

/* Copy the head of a row, and return where it is. */
static uint8_t *
row_find(const struct round *round, uint64_t index, struct row *row_out)
{
    uint8_t *at = round->rows.bytes;

    FTK_ASSERT(index < round->count);
    for (;; at += sizeof(*row_out) + row_out->size) {
        memcpy(row_out, at, sizeof(*row_out));
        if (index-- == 0)
            return at;
    }
}

static struct ftk_span
label_find(const struct round *round, uint64_t index)
{
    struct ftk_reader labels = {.left = ftk_buffer_span(&round->labels)};

    for (;;) {
        const struct ftk_span label = ftk_reader_span(&labels, ftk_reader_varint(&labels));

        FTK_ASSERT(!labels.failed);
        if (index-- == 0)
            return label;
    }
}

/* The last error is that of this row.  List the row and leave it out, or else name it. */
static ftk_status
row_refuse(struct round *round, uint64_t index, ftk_status status)
{
    const struct load_refusals *refusals = round->refusals;
    struct row row;
    uint8_t *const at = row_find(round, index, &row);
    struct ftk_error error;
    ftk_status rc = status;

    if (refusals == NULL || row.kind == SINK_ROW_NONE) {
        (void)load_error_at(rc, "%s %" PRIu64, row.line != 0 ? round->unit : "record",
                            row.line != 0 ? row.line : round->first + index + 1);
        return round->name != NULL ? load_error_at(rc, "%.100s", round->name) : rc;
    }
    ftk_error_copy(&error, status);
    FTK_TRY(refusals->add(refusals->context, label_find(round, index), status, error.text));
    row.kind = SINK_ROW_NONE;
    memcpy(at, &row, sizeof(row));
    rc = refusals->sync(refusals->context);
out:
    return rc;
}

/* A partition has refused a row, but does not say which.  Commit ever longer starts of the round:
 * a step that fails is halved, and one that passes is doubled.  A step of one row has found it. */
static ftk_status
refusals_isolate(struct sink_rounds *rounds)
{
    struct round *round = &rounds->sending;
    const uint64_t count = round->count;
    uint64_t good = 0, bad = count; /* the start of `bad` rows has failed, unless that is 0 */
    uint64_t step = (count + 1) / 2;
    ftk_status rc = FTK_OK;

    while (good < count && rc == FTK_OK) {
        round->count = good + step < count ? good + step : count;
        rc = round_commit(rounds);
        if (rc == FTK_OK) {
            good = round->count;
        } else if (batch_load_is_refusal(rc) && round->count - good > 1) {
            bad = round->count;
            rc = FTK_OK;
        } else if (batch_load_is_refusal(rc)) {
            rc = row_refuse(round, good, rc);
            bad = 0;
        }
        step = bad > good ? (bad - good + 1) / 2 : 2 * step;
    }
    round->count = count;
    return rc;
}

static void
round_send(void *context)
{
    struct sink_rounds *rounds = context;
    ftk_status rc = round_commit(rounds);

    if (batch_load_is_refusal(rc))
        rc = refusals_isolate(rounds);
    if (rc != FTK_OK)
        ftk_error_copy(&rounds->error, rc);
}

/* ---- filling ---- */

static void
tallies_free(struct sink_tallies *tallies)
{
    if (tallies != NULL)
        sink__tallies_release(tallies);
    ftk_free(tallies);
}

/* Wait for the round in flight.  After an error no further round is sent. */
static ftk_status
sending_end(struct load_sender *sender)
{
    struct sink_rounds *rounds = sender->rounds;

    ftk_thread_join(&rounds->thread);
    if (rounds->sending.tallies != rounds->filling.tallies)
        tallies_free(rounds->sending.tallies);
    rounds->sending.tallies = NULL;
    if (rounds->error.status != FTK_OK) {
        sender->failed = true;
        sender->queued = sender->committed + rounds->sending.count;
        ftk_error_set(&rounds->error);
        return rounds->error.status;
    }
    sender->committed += rounds->sending.count;
    rounds->sending.count = 0;
    return FTK_OK;
}

static ftk_status
filling_end(struct load_sender *sender)
{
    struct sink_rounds *rounds = sender->rounds;
    struct ftk_buffer spare;
    ftk_status rc;

    if (rounds->filling.count == 0)
        return FTK_OK;
    rc = sending_end(sender);
    if (rc != FTK_OK)
        return rc;
    spare = rounds->sending.rows;
    ftk_buffer_clear(&spare);
    ftk_buffer_release(&rounds->sending.labels);
    rounds->sending = rounds->filling;
    rounds->filling = (struct round){.tallies = rounds->sending.tallies,
                                     .rows = spare,
                                     .name = rounds->sending.name,
                                     .first = rounds->sending.first + rounds->sending.count};
    memset(rounds->costs, 0, sender->map.partition_count * sizeof(*rounds->costs));
    if (ftk_thread_start(&rounds->thread, "kiln-send", round_send, rounds) != FTK_OK)
        round_send(rounds);
    return FTK_OK;
}

ftk_status
sink__rounds_flush(struct load_sender *sender)
{
    ftk_status rc = filling_end(sender);

    return rc != FTK_OK ? rc : sending_end(sender);
}

ftk_status
sink__rounds_add(struct load_sender *sender, enum sink_row kind, uint64_t id, struct ftk_span bytes)
{
    struct sink_rounds *rounds = sender->rounds;
    struct round *round = &rounds->filling;
    const uint32_t slots = partition_slots(partition_map_modulus(&sender->map));
    const uint64_t place = sender->key != 0 ? sender->slot
                           : id != 0        ? id
                                            : (round->first + round->count) / SPREAD_ROWS;
    const size_t start = kind == SINK_ROW_PUT ? LOAD_NUMBER_BYTES : 0;
    const struct row row = {id, sender->line, (uint32_t)(start + bytes.size),
                            (uint16_t)(place % slots), (uint16_t)kind};
    const size_t cost = row.size + (kind != SINK_ROW_LOAD ? OPERATION_BYTES : 0);
    size_t *part_cost = &rounds->costs[partition_map_of_id(&sender->map, row.slot)];
    uint8_t *at;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(round->tallies != NULL);
    if (*part_cost + cost > rounds->part_bytes ||
        round->rows.size + round->labels.size > ROUND_BYTES)
        FTK_TRY(filling_end(sender));
    if (sender->refusals != NULL) {
        const size_t label_size = kind != SINK_ROW_NONE ? sender->label.size : 0;

        round->refusals = sender->refusals;
        ftk_buffer_varint(&round->labels, label_size);
        if (label_size > 0)
            ftk_buffer_add(&round->labels, sender->label.bytes, label_size);
        FTK_TRY(ftk_buffer_status(&round->labels));
    }
    at = ftk_buffer_reserve(&round->rows, sizeof(row) + row.size);
    FTK_TRY(ftk_buffer_status(&round->rows));
    memcpy(at, &row, sizeof(row));
    if (kind == SINK_ROW_PUT)
        (void)load_number((char *)at + sizeof(row), id);
    memcpy(at + sizeof(row) + start, bytes.bytes, bytes.size);
    round->rows.size += sizeof(row) + row.size;
    round->count++;
    round->copies = sender->copies;
    round->guard = sender->guard;
    if (row.line != 0)
        round->unit = sender->unit;
    *part_cost += cost;
    sender->queued++;
out:
    return rc;
}

static ftk_status
rounds_open(struct load_sender *sender, const char *name)
{
    const struct partition_schema *schema = &sender->schema;
    const struct partition_container *container = partition_container_find(schema, load_text(name));
    struct sink_rounds *rounds = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&rounds));
    sender->rounds = rounds;
    rounds->container = name;
    for (uint32_t i = 0; container != NULL && i < schema->index_count; i++)
        if (schema->indexes[i].container == container->id)
            rounds->has_claims |= partition_index_is_global(schema, &schema->indexes[i]);
    rounds->part_bytes = rounds->has_claims ? CLAIMING_PART_BYTES : PART_BYTES;
    FTK_TRY(FTK_NEW_ARRAY(&rounds->costs, sender->map.partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&rounds->parts, PARTITIONS_MAX));
    rc = FTK_NEW_ARRAY(&rounds->requests, PARTITIONS_MAX);
out:
    return rc;
}

ftk_status
sink__rounds_file(struct load_sender *sender, const char *container, const struct sink_file *file,
                  struct ftk_buffer *head)
{
    struct sink_tallies *tallies = NULL;
    struct sink_rounds *rounds;
    ftk_status rc;

    if (sender->rounds == NULL)
        FTK_TRY(rounds_open(sender, container));
    rounds = sender->rounds;
    FTK_TRY(filling_end(sender));
    if (rounds->filling.tallies != rounds->sending.tallies)
        tallies_free(rounds->filling.tallies);
    rounds->filling.tallies = NULL;
    sender->has_file = false;
    if (file == NULL)
        goto out;
    FTK_TRY(FTK_NEW(&tallies));
    FTK_TRY(sink__ledger_open(&tallies->ledger, sender->client, &sender->options));
    FTK_TRY(sink__tallies_open(tallies, file));
    ftk_buffer_add(head, tallies->head.bytes, tallies->head.size);
    rounds->filling.first = file->place->row;
    rounds->filling.name = file->place->name;
    rounds->filling.tallies = tallies;
    tallies = NULL;
    sender->has_file = true;
out:
    tallies_free(tallies);
    return rc;
}

void
sink__rounds_close(struct load_sender *sender)
{
    struct sink_rounds *rounds = sender->rounds;

    if (rounds == NULL)
        return;
    ftk_thread_join(&rounds->thread);
    if (rounds->sending.tallies != rounds->filling.tallies)
        tallies_free(rounds->sending.tallies);
    tallies_free(rounds->filling.tallies);
    for (uint32_t p = 0; rounds->parts != NULL && p < PARTITIONS_MAX; p++) {
        ftk_buffer_release(&rounds->parts[p].records);
        ftk_buffer_release(&rounds->parts[p].words);
    }
    ftk_buffer_release(&rounds->filling.rows);
    ftk_buffer_release(&rounds->sending.rows);
    ftk_buffer_release(&rounds->filling.labels);
    ftk_buffer_release(&rounds->sending.labels);
    ftk_free(rounds->costs);
    ftk_free(rounds->parts);
    ftk_free(rounds->requests);
    ftk_free(rounds);
    sender->rounds = NULL;
}
