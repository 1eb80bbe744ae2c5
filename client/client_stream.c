/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_stream.c -- a k-way merge of pages.
 *
 * Partitions usually reach the ends of their pages at about the same time.  So when one needs its
 * next page, the same round of requests fetches a spare page for each that is past half of its own.
 *
 * If a partition is split meanwhile, a nested stream merges its successors from the same position.
 */
#include "client/client_stream.h"

#include <inttypes.h>
#include <stdio.h>

#include "batch/batch_sql.h"
#include "client/client_internal.h"
#include "client/client_snapshot.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"

enum {
    ROUND_BYTES = 64 << 20, /* of one request to each partition; also of their pages */
    HELD_BYTES_MAX = 256 << 20,
    ROWS_MARGIN = 8,
    ROWS_GROWTH = 4,
    PAGE_WORDS = 4,
    NUMBER_BYTES = 24,
    RANGE_DIVISOR = 4,
};

struct fetched {
    kiln_reply *reply; /* NULL: none */
    size_t size;
    struct partition_page page;
};

struct source {
    uint32_t partition, generation;
    struct partition_share share;
    bool retired; /* it was split, so the rows after its pages come from `successors` */
    struct client_stream *successors;
    struct fetched current, spare;
    struct ftk_span key, row;
    uint64_t rows; /* to ask for next */
    char rows_text[NUMBER_BYTES];
    uint64_t range_max; /* records of a page, once one has taken too long; 0: any number */
    uint8_t range[17];  /* the continuation then */
    struct ftk_span words[PAGE_WORDS + CLIENT_STREAM_WORDS_MAX + CLIENT_GUARD_WORDS];
};

struct client_stream {
    struct client_reading *reading;
    struct source *sources;
    struct client_request *requests;
    uint32_t *heap; /* the sources that have a row; the least first */
    uint32_t source_count, heap_count;
    size_t word_count, operations; /* of a request */
    struct client_guard guard;
    struct client_stream_options
        options; /* for nested streams; the words, partitions and continuation have expired */
    bool taken;  /* the caller has had the row at the top of the heap */
    char bytes_text[NUMBER_BYTES];
    struct ftk_buffer head;
};

bool
client_request_expired(const struct client_call *call, ftk_status status)
{
    return status == FTK_TIMEOUT && !call->deferred && !client_call_is_canceled(call) &&
           ftk_clock_ns() / 1000000 < call->deadline_ms;
}

void
client_guard_init(struct client_guard *guard, const struct partition_container *container,
                  const struct partition_index *index)
{
    const uint32_t numbers[] = {index != NULL ? index->id : 0, container->id, container->key};

    guard->index = index != NULL ? index->name : NULL;
    for (size_t i = 0; i < 3; i++)
        (void)snprintf(guard->numbers[i], sizeof(guard->numbers[i]), "%" PRIu32, numbers[i]);
}

size_t
client_guard_words(const struct client_guard *guard, struct ftk_span *words_out)
{
    if (guard == NULL || guard->numbers[0][0] == 0)
        return 0;
    words_out[0] = client__text("ROUTED");
    words_out[1] = client__text(guard->index != NULL ? guard->index : "");
    for (size_t i = 0; i < 3; i++)
        words_out[2 + i] = client__text(guard->numbers[i]);
    return CLIENT_GUARD_WORDS;
}

ftk_status
client_error_unnumber(ftk_status status, const char *unit)
{
    struct ftk_error error;
    const char *colon;

    ftk_error_copy(&error, status);
    colon = strncmp(error.text, unit, strlen(unit)) == 0 ? strstr(error.text, ": ") : NULL;
    return colon != NULL ? FTK_FAIL(status, "%s", colon + 2) : status;
}

/* A schema change returns once all partitions have it, so any of them can confirm the schema. */
static ftk_status
guarded_send(struct client_reading *reading, struct client_request *requests, size_t count)
{
    static const uint8_t place[8]; /* a node ignores it */
    const struct ftk_span words[] = {client__text("SQLGUARD"),
                                     {reading->schema, sizeof(reading->schema)},
                                     {place, sizeof(place)}};
    struct client_request *all;
    const kiln_reply *verdict;
    ftk_status rc = FTK_NEW_ARRAY(&all, count + 1);

    if (rc != FTK_OK)
        return rc;
    for (size_t i = 0; i < count; i++)
        all[i] = requests[i];
    all[count] = (struct client_request){.command = CLIENT_TXN,
                                         .partition = all->partition,
                                         .generation = all->generation,
                                         .arguments = words,
                                         .count = 3};
    rc = client_send(reading->call, all, count + 1);
    for (size_t i = 0; i < count; i++)
        requests[i] = all[i];
    verdict = all[count].reply;
    reading->doubts_schema = verdict == NULL || verdict->status != KILN_OK;
    reading->call->outdated |= verdict != NULL && verdict->status == KILN_STATE;
    kiln_client_reply_free(all[count].reply);
    ftk_free(all);
    return rc;
}

ftk_status
client_schema_confirm(struct client_reading *reading)
{
    ftk_status rc = reading->doubts_schema ? guarded_send(reading, NULL, 0) : FTK_OK;

    return rc == FTK_OK ? rc : client_error_unnumber(rc, "operation ");
}

static ftk_status
requests_send(struct client_reading *reading, struct client_request *requests, size_t count,
              size_t operations)
{
    size_t size = 0;
    ftk_status rc;

    if (count == 0)
        return FTK_OK;
    for (size_t i = 0; i < requests->count; i++)
        size += requests->arguments[i].size;
    if (size * count > ROUND_BYTES)
        return FTK_FAIL(
            FTK_TOOBIG,
            "a request of %zu bytes for each of %zu partitions exceeds the limit of %d bytes", size,
            count, ROUND_BYTES);
    reading->doubts_schema &= !client__snapshot_is_guarded(reading->call);
    rc = reading->doubts_schema ? guarded_send(reading, requests, count)
                                : client_send(reading->call, requests, count);
    reading->requests += count;
    for (size_t i = 0; rc == FTK_OK && i < count; i++)
        if (requests[i].reply->count != operations)
            return client_answer_malformed();
    return rc == FTK_OK ? rc : client_error_unnumber(rc, "operation ");
}

/* Add a request for each of these partitions to `requests`, and its share to `shares`. */
static ftk_status
partitions_list(const struct partition_map *map, const struct client_partitions *partitions,
                struct client_request model, struct ftk_buffer *requests, struct ftk_buffer *shares)
{
    for (uint32_t i = 0; i < map->partition_count; i++) {
        const struct partition_share share = partition_map_share(map, i);

        if (!client_partitions_have(partitions, i))
            continue;
        model.partition = i;
        model.generation = partition_map_generation(map, i);
        ftk_buffer_add(requests, &model, sizeof(model));
        ftk_buffer_add(shares, &share, sizeof(share));
    }
    return requests->failed ? ftk_buffer_status(requests) : ftk_buffer_status(shares);
}

static bool
any_is_retired(const struct client_request *requests, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (requests[i].retired)
            return true;
    return false;
}

/* Drop the replies, and replace each request with those for the newest partitions of its share. */
static ftk_status
answers_renew(const struct client_call *call, struct client_answers *answers,
              struct ftk_buffer *shares)
{
    struct ftk_buffer requests = {0}, old = *shares;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(old.bytes != NULL || answers->count == 0); /* each request has its share */
    *shares = (struct ftk_buffer){0};
    for (size_t i = 0; rc == FTK_OK && i < answers->count; i++)
        rc = client__successors(call, ((const struct partition_share *)(void *)old.bytes)[i],
                                answers->requests[i], &requests, shares);
    client_answers_release(answers);
    *answers =
        (struct client_answers){(void *)requests.bytes, requests.size / sizeof(*answers->requests)};
    ftk_buffer_release(&old);
    return rc;
}

ftk_status
client_ask(struct client_reading *reading, const struct client_partitions *partitions,
           const struct ftk_span *words, size_t count, const struct client_guard *guard,
           struct client_answers *answers_out)
{
    struct ftk_span sent[CLIENT_STREAM_WORDS_MAX + CLIENT_GUARD_WORDS];
    struct ftk_buffer requests = {0}, shares = {0};
    size_t added, operations = 0;
    ftk_status rc;

    FTK_ASSERT(count <= CLIENT_STREAM_WORDS_MAX);
    memcpy(sent, words, count * sizeof(*words));
    added = client_guard_words(guard, sent + count);
    for (size_t n = 0; n < count + added; operations++)
        n += 1 + batch_operation_find(sent[n])->arity;
    rc = partitions_list(reading->call->map, partitions,
                         (struct client_request){.arguments = sent, .count = count + added},
                         &requests, &shares);
    *answers_out = (struct client_answers){(void *)requests.bytes,
                                           requests.size / sizeof(*answers_out->requests)};
    while (rc == FTK_OK) {
        rc = requests_send(reading, answers_out->requests, answers_out->count, operations);
        if (!any_is_retired(answers_out->requests, answers_out->count))
            break;
        rc = answers_renew(reading->call, answers_out, &shares);
    }
    ftk_buffer_release(&shares);
    return rc;
}

void
client_answers_release(struct client_answers *answers)
{
    for (size_t i = 0; i < answers->count; i++)
        kiln_client_reply_free(answers->requests[i].reply);
    ftk_free(answers->requests);
    *answers = (struct client_answers){0};
}

/* ---- pages ---- */

static void
fetched_drop(struct client_stream *stream, struct fetched *fetched)
{
    stream->reading->held_bytes -= fetched->size;
    kiln_client_reply_free(fetched->reply);
    *fetched = (struct fetched){0};
}

static bool
wants_spare(const struct source *source)
{
    const struct fetched *current = &source->current;

    return !source->retired && source->spare.reply == NULL && source->words[3].bytes != NULL &&
           current->page.rows.left.size + current->page.index.left.size <= current->size / 2;
}

static ftk_status
spare_take(struct client_stream *stream, struct source *source)
{
    struct client_reading *reading = stream->reading;
    struct fetched *spare = &source->spare;
    struct partition_page counted;
    struct ftk_span key, row;
    ftk_status rc;

    spare->size = spare->reply->elements[1].size;
    reading->bytes += spare->size;
    reading->held_bytes += spare->size;
    if (reading->held_bytes > HELD_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the rows that wait to be merged exceed %d bytes",
                        HELD_BYTES_MAX);
    FTK_TRY(partition_page_decode(client_reply_span(&spare->reply->elements[1]), &spare->page));
    for (counted = spare->page; counted.index.left.size > 0; reading->rows++)
        FTK_TRY(partition_page_row(&counted, &key, &row));
    source->words[3] = spare->page.next.size > 0 ? spare->page.next : (struct ftk_span){0};
    source->rows = source->rows < PARTITION_PAGE_ROWS_MAX / ROWS_GROWTH ? source->rows * ROWS_GROWTH
                                                                        : PARTITION_PAGE_ROWS_MAX;
out:
    return rc;
}

/* Make the source's next page cover at most range_max records. */
static void
range_limit(const struct client_stream *stream, struct source *source)
{
    struct ftk_reader next = {.left = source->words[3]};
    bool is_range = ftk_reader_u8(&next) == BATCH_SQL_RANGE_AFTER;
    uint64_t after = is_range ? ftk_reader_u64(&next) : partition_key_id(next.left);
    uint64_t records = is_range ? ftk_reader_u64(&next) : UINT64_MAX;

    source->range[0] = BATCH_SQL_RANGE_AFTER;
    ftk_put_le64(source->range + 1, after);
    ftk_put_le64(source->range + 9, records < source->range_max ? records : source->range_max);
    source->words[3] = (struct ftk_span){source->range, sizeof(source->range)};
    source->words[PAGE_WORDS + 2] = stream->options.table;
}

/* Begin with a fraction of the records in the source's partition.  Returns false if it cannot count
 * them, unless it was split.  It keeps the last error. */
static bool
range_begin(const struct client_stream *stream, struct source *source)
{
    const struct ftk_error error = *ftk_error_last();
    const struct ftk_span words[] = {client__text("COUNT"), stream->options.container};
    struct client_request request = {.command = CLIENT_TXN,
                                     .partition = source->partition,
                                     .generation = source->generation,
                                     .arguments = words,
                                     .count = 2};
    const ftk_status rc = requests_send(stream->reading, &request, 1, 1);

    if (rc == FTK_OK)
        source->range_max = (uint64_t)request.reply->elements[0].integer / RANGE_DIVISOR + 1;
    source->retired |= request.retired;
    kiln_client_reply_free(request.reply);
    ftk_error_set(&error);
    return rc == FTK_OK || request.retired;
}

/* Reduce the range of a source whose request has timed out.  False if it cannot be reduced. */
static bool
range_reduce(const struct client_stream *stream, struct source *source)
{
    if (stream->options.container.size == 0 || source->range_max == 1)
        return false;
    if (source->range_max == 0)
        return range_begin(stream, source);
    source->range_max = (source->range_max + RANGE_DIVISOR - 1) / RANGE_DIVISOR;
    return true;
}

/* *again_out: some requests have failed, but smaller or fewer ones may succeed. */
static ftk_status
spares_request(struct client_stream *stream, bool *again_out)
{
    struct client_partitions partitions = {0};
    size_t count = 0;
    ftk_status rc;

    for (struct source *at = stream->sources; at < stream->sources + stream->source_count; at++) {
        if (!wants_spare(at))
            continue;
        (void)snprintf(at->rows_text, sizeof(at->rows_text), "%" PRIu64, at->rows);
        at->words[1] = client__text(at->rows_text);
        if (at->range_max != 0)
            range_limit(stream, at);
        client_partitions_add(&partitions, at->partition);
        stream->requests[count++] = (struct client_request){.command = CLIENT_TXN,
                                                            .partition = at->partition,
                                                            .generation = at->generation,
                                                            .arguments = at->words,
                                                            .count = stream->word_count};
    }
    *again_out = false;
    if (count > 0 && !stream->options.reads_schema &&
        (rc = client__snapshot_need(stream->reading->call, &partitions)) != FTK_OK)
        return rc;
    rc = requests_send(stream->reading, stream->requests, count, stream->operations);
    for (size_t i = 0, n = 0; n < count; i++) {
        struct source *source = &stream->sources[i];
        kiln_reply *reply = stream->requests[n].reply;

        if (source->partition != stream->requests[n].partition)
            continue;
        source->retired = stream->requests[n++].retired;
        *again_out |= source->retired;
        if (rc == FTK_OK) {
            source->spare.reply = reply;
            rc = spare_take(stream, source);
            continue;
        }
        if (rc == FTK_TIMEOUT && reply != NULL &&
            client_request_expired(stream->reading->call, reply->status))
            *again_out |= range_reduce(stream, source);
        kiln_client_reply_free(reply);
    }
    return rc;
}

static ftk_status
spares_fetch(struct client_stream *stream)
{
    ftk_status rc = FTK_OK;

    for (bool again = true; again;)
        rc = spares_request(stream, &again);
    return rc;
}

static ftk_status stream_open(struct client_reading *reading,
                              const struct client_stream_options *options,
                              const struct ftk_buffer lists[2], struct client_stream **stream_out);

/* The recursion ends, because each nested stream has a smaller share.
 * NOLINTBEGIN(misc-no-recursion) */
static ftk_status
successors_open(struct client_stream *stream, struct source *source)
{
    struct client_stream_options options = stream->options;
    struct ftk_buffer lists[2] = {{0}};
    ftk_status rc;

    FTK_ASSERT(source->retired && source->successors == NULL && source->spare.reply == NULL);
    options.continuation = source->words[3];
    options.words = source->words + PAGE_WORDS;
    FTK_TRY(client__successors(stream->reading->call, source->share, (struct client_request){0},
                               &lists[0], &lists[1]));
    rc = stream_open(stream->reading, &options, lists, &source->successors);
out:
    ftk_buffer_release(&lists[0]);
    ftk_buffer_release(&lists[1]);
    return rc;
}

static ftk_status
successors_advance(struct client_stream *stream, struct source *source, bool *ended_out)
{
    struct client_row row;
    ftk_status rc;

    if (source->successors == NULL)
        FTK_TRY(successors_open(stream, source));
    FTK_TRY(client_stream_next(source->successors, &row));
    source->key = row.key;
    source->row = row.bytes;
    *ended_out = row.ended;
out:
    return rc;
}

/* Move to the source's next row. */
static ftk_status
source_advance(struct client_stream *stream, struct source *source, bool *ended_out)
{
    ftk_status rc = FTK_OK;

    while (source->current.page.index.left.size == 0) {
        source->current.page.rows.left.size = 0;
        if (wants_spare(source))
            FTK_TRY(spares_fetch(stream));
        if (source->retired)
            return successors_advance(stream, source, ended_out);
        fetched_drop(stream, &source->current);
        *ended_out = source->spare.reply == NULL;
        if (*ended_out)
            goto out;
        source->current = source->spare;
        source->spare = (struct fetched){0};
    }
    *ended_out = false;
    rc = partition_page_row(&source->current.page, &source->key, &source->row);
out:
    return rc;
}

/* ---- the merge ---- */

static bool
precedes(const struct client_stream *stream, uint32_t a, uint32_t b)
{
    struct ftk_span left = stream->sources[a].key, right = stream->sources[b].key;
    int order = ftk_bytes_compare(left.bytes, left.size, right.bytes, right.size);

    return order == 0 ? a < b : (order < 0) != stream->options.descending;
}

static void
heap_sift(struct client_stream *stream, uint32_t at)
{
    uint32_t *heap = stream->heap, moved = heap[at];

    for (uint32_t child; (child = 2 * at + 1) < stream->heap_count; at = child) {
        child += child + 1 < stream->heap_count && precedes(stream, heap[child + 1], heap[child]);
        if (precedes(stream, moved, heap[child]))
            break;
        heap[at] = heap[child];
    }
    heap[at] = moved;
}

/* A partition is asked for a little more than its share of the expected rows. */
static void
sources_prepare(struct client_stream *stream, const struct client_stream_options *options)
{
    uint64_t rows = options->rows_expected, share = rows / stream->source_count;
    uint32_t bytes = ROUND_BYTES / stream->source_count;
    size_t added;

    share += share / 4 + ROWS_MARGIN;
    rows = share < rows ? share : rows;
    rows = rows == 0 || rows > PARTITION_PAGE_ROWS_MAX ? PARTITION_PAGE_ROWS_MAX : rows;
    (void)snprintf(stream->bytes_text, sizeof(stream->bytes_text), "%u",
                   bytes < PARTITION_PAGE_BYTES_MAX ? bytes : PARTITION_PAGE_BYTES_MAX);
    for (struct source *at = stream->sources; at < stream->sources + stream->source_count; at++) {
        at->rows = rows;
        at->words[0] = client__text("PAGE");
        at->words[2] = client__text(stream->bytes_text);
        at->words[3] = options->continuation.size > 0 ? options->continuation : client__text("");
        memcpy(at->words + PAGE_WORDS, options->words, options->count * sizeof(*options->words));
        added = client_guard_words(&stream->guard, at->words + PAGE_WORDS + options->count);
        stream->word_count = PAGE_WORDS + options->count + added;
        stream->operations = 2 + (added > 0);
    }
}

static ftk_status
head_take(struct client_stream *stream)
{
    struct source *first = stream->sources;
    struct ftk_span head = first->spare.page.head;
    ftk_status rc;

    if (first->retired) {
        FTK_TRY(successors_open(stream, first));
        head = client_stream_head(first->successors);
    }
    ftk_buffer_add(&stream->head, head.bytes, head.size);
    rc = ftk_buffer_status(&stream->head);
out:
    return rc;
}

/* `lists` has a request and a share for each source. */
static ftk_status
stream_open(struct client_reading *reading, const struct client_stream_options *options,
            const struct ftk_buffer lists[2], struct client_stream **stream_out)
{
    const struct client_request *requests = (const void *)lists[0].bytes;
    const struct partition_share *shares = (const void *)lists[1].bytes;
    const uint32_t count = (uint32_t)(lists[1].size / sizeof(*shares));
    struct client_stream *stream = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&stream));
    stream->reading = reading;
    if (options->guard != NULL)
        stream->guard = *options->guard;
    stream->options = *options;
    stream->options.guard = &stream->guard;
    FTK_TRY(FTK_NEW_ARRAY(&stream->sources, count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&stream->requests, count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&stream->heap, count + 1));
    for (uint32_t i = 0; i < count; i++) {
        stream->sources[i].partition = requests[i].partition;
        stream->sources[i].generation = requests[i].generation;
        stream->sources[i].share = shares[i];
    }
    stream->source_count = count;
    if (count > 0)
        sources_prepare(stream, options);
    FTK_TRY(spares_fetch(stream));
    FTK_TRY(head_take(stream));
    for (uint32_t i = 0; i < count; i++) {
        bool ended = true;

        FTK_TRY(source_advance(stream, &stream->sources[i], &ended));
        if (!ended)
            stream->heap[stream->heap_count++] = i;
    }
    for (uint32_t at = stream->heap_count / 2; at-- > 0;)
        heap_sift(stream, at);
    *stream_out = stream;
    stream = NULL;
out:
    client_stream_close(stream);
    return rc;
}

ftk_status
client_stream_open(struct client_reading *reading, const struct client_stream_options *options,
                   struct client_stream **stream_out)
{
    struct ftk_buffer lists[2] = {{0}};
    ftk_status rc;

    FTK_ASSERT(options->count <= CLIENT_STREAM_WORDS_MAX);
    *stream_out = NULL;
    FTK_TRY(partitions_list(reading->call->map, options->partitions, (struct client_request){0},
                            &lists[0], &lists[1]));
    rc = stream_open(reading, options, lists, stream_out);
out:
    ftk_buffer_release(&lists[0]);
    ftk_buffer_release(&lists[1]);
    return rc;
}

struct ftk_span
client_stream_head(const struct client_stream *stream)
{
    return ftk_buffer_span(&stream->head);
}

ftk_status
client_stream_next(struct client_stream *stream, struct client_row *row_out)
{
    bool ended = false;
    ftk_status rc = FTK_OK;

    *row_out = (struct client_row){.ended = true};
    if (stream->taken) {
        FTK_TRY(source_advance(stream, &stream->sources[stream->heap[0]], &ended));
        if (ended)
            stream->heap[0] = stream->heap[--stream->heap_count];
        heap_sift(stream, 0);
    }
    stream->taken = stream->heap_count > 0;
    if (stream->taken) {
        const struct source *least = &stream->sources[stream->heap[0]];

        *row_out = (struct client_row){least->key, least->row, false};
    }
out:
    return rc;
}

void
client_stream_close(struct client_stream *stream)
{
    if (stream == NULL)
        return;
    for (uint32_t i = 0; i < stream->source_count; i++) {
        client_stream_close(stream->sources[i].successors);
        fetched_drop(stream, &stream->sources[i].current);
        fetched_drop(stream, &stream->sources[i].spare);
    }
    ftk_buffer_release(&stream->head);
    ftk_free(stream->sources);
    ftk_free(stream->requests);
    ftk_free(stream->heap);
    ftk_free(stream);
}
/* NOLINTEND(misc-no-recursion) */
