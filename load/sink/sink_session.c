/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_session.c -- stores rows in partitions through a SQL session.
 *
 * Triggers, foreign keys and ON CONFLICT need the stored rows, which the mirror lacks.  So the rows
 * of such a table are queued as statements, and each run of them is one transaction across the
 * partitions.  That also advances all tallies of the file (sink_tallies.h), so they stay equal.
 */
#include <inttypes.h>

#include "batch/batch_load.h"
#include "client/sql/client_sql_script.h"
#include "ftk/mem.h"
#include "load/base/kiln_value.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_page.h"

enum {
    QUEUE_ROWS = 4096,
    QUEUE_BYTES = 8 << 20,
    VALUE_BYTES = 64, /* that a value may add to a commit, with the check of a key */
    CALL_BYTES = 1 << 20,
    CONFLICTS_PER_SIZE = 3, /* after so many, a transaction gets half of the rows */
    CONFLICTS_MAX = 100,
};

/* Its statements are an INSERT, or an UPDATE and then the INSERT that runs if that finds no row.
 * A refused row has none. */
struct row {
    size_t start, end; /* in `statements` */
    size_t label_size; /* its label follows them */
    uint64_t line;     /* for a message; 0: not known */
    uint64_t digest;   /* load_sink.digest */
};

struct statement {
    struct ftk_span text; /* with its terminator */
    uint64_t value_count;
    struct ftk_span values;
};

struct sink_session {
    struct load_sender *to; /* it has the counts */
    const char *container;
    kiln_client_session *client;
    struct sql_load_runner runner;
    struct ftk_buffer rows, statements; /* the queue */
    size_t cost;                        /* an estimate of the queue's bytes in a commit */
    struct ftk_buffer items;            /* the parameters of the next call */
    int64_t last_id;

    bool has_file;
    struct sink_tallies tallies;
    uint64_t next;    /* the number of the file's first row that is not stored */
    uint64_t skipped; /* so many further rows have been stored by an earlier run */
};

/* ---- statements ------------------------------------------------------------------------------ */

static kiln_status
statement_queue(void *context, const char *text, const kiln_datum *values, uint32_t count,
                uint64_t *changes_out)
{
    struct sink_session *session = context;
    struct ftk_buffer *encoded = &session->items;

    ftk_buffer_clear(encoded);
    for (uint32_t i = 0; i < count; i++)
        partition_datum_put(encoded, &values[i]);
    partition_span_put(&session->statements,
                       (struct ftk_span){(const uint8_t *)text, strlen(text) + 1});
    ftk_buffer_varint(&session->statements, count);
    partition_span_put(&session->statements, ftk_buffer_span(encoded));
    session->statements.failed |= encoded->failed;
    session->cost += encoded->size + (size_t)count * VALUE_BYTES;
    *changes_out = 0; /* so the INSERT follows an UPDATE */
    return ftk_buffer_status(&session->statements);
}

static struct statement
statement_read(struct ftk_reader *reader)
{
    struct statement statement;

    statement.text = partition_span_get(reader);
    statement.value_count = ftk_reader_varint(reader);
    statement.values = partition_span_get(reader);
    FTK_ASSERT(!reader->failed);
    return statement;
}

static struct ftk_reader
row_reader(const struct sink_session *session, const struct row *row)
{
    return (struct ftk_reader){
        .left = {session->statements.bytes + row->start, row->end - row->start}};
}

static void
items_add(struct sink_session *session, struct statement statement)
{
    struct ftk_reader reader = {.left = statement.values};

    for (uint64_t i = 0; i < statement.value_count; i++) {
        const kiln_datum value = partition_datum_get(&reader);
        kiln_item item = {.type = value.type, .integer = value.integer, .real = value.real};

        if (value.type == KILN_TEXT || value.type == KILN_BYTES)
            item.data = (kiln_slice){value.data, value.size};
        ftk_buffer_add(&session->items, &item, sizeof(item));
    }
}

/* Run a text with session->items, and clear those.  changes_out may be NULL. */
static ftk_status
call_run(struct sink_session *session, const char *text, int64_t *changes_out)
{
    const kiln_reply *changes, *last_id;
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&session->items));
    FTK_TRY(kiln_client_session_sql(session->client, text, (const void *)session->items.bytes,
                                    session->items.size / sizeof(kiln_item), &reply));
    changes = client_reply_find(reply, "changes");
    last_id = client_reply_find(reply, "last_id");
    FTK_TRY(FTK_CHECK(changes != NULL && last_id != NULL));
    session->last_id = last_id->integer;
    if (changes_out != NULL)
        *changes_out = changes->integer;
out:
    ftk_buffer_clear(&session->items);
    kiln_client_reply_free(reply);
    return rc;
}

/* Rows with the same INSERT share a call, which fetches their keys and parents in lists.  It adds
 * the values of those that follow `first`, and returns the first row that does not belong. */
static const struct row *
followers_add(struct sink_session *session, struct statement insert, const struct row *first,
              const struct row *end)
{
    const struct row *row = first + 1;

    for (; row < end && insert.value_count > 0 && row->end - first->start < CALL_BYTES; row++) {
        struct ftk_reader reader = row_reader(session, row);

        if (reader.left.size == 0)
            break;
        const struct statement next = statement_read(&reader);

        if (strcmp((const char *)next.text.bytes, (const char *)insert.text.bytes) != 0)
            break;
        items_add(session, next);
    }
    return row;
}

static ftk_status
rows_run(struct sink_session *session, const struct row *row, const struct row *end)
{
    ftk_status rc = FTK_OK;

    while (row < end) {
        struct ftk_reader reader = row_reader(session, row);
        int64_t changes = 0;

        if (reader.left.size == 0) {
            row++;
            continue;
        }
        struct statement statement = statement_read(&reader);

        if (reader.left.size > 0) {
            items_add(session, statement);
            FTK_TRY(call_run(session, (const char *)statement.text.bytes, &changes));
            statement = statement_read(&reader);
        }
        if (changes > 0) {
            row++;
            continue;
        }
        items_add(session, statement);
        row = followers_add(session, statement, row, end);
        FTK_TRY(call_run(session, (const char *)statement.text.bytes, NULL));
    }
out:
    return rc;
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* It keeps the last error. */
static void
transaction_discard(struct sink_session *session)
{
    const struct ftk_error error = *ftk_error_last();

    if (client_session_in_transaction(session->client))
        (void)call_run(session, "ROLLBACK", NULL); /* only the client has the transaction */
    ftk_error_set(&error);
}

static void
operation_add(struct ftk_buffer *words, const char *name, const char *key, struct ftk_span word)
{
    const struct ftk_span more[] = {load_text(name), load_text(LOAD_MARKS), load_text(key), word};

    ftk_buffer_add(words, more, sizeof(more));
}

/* Commit the transaction together with the tallies, which then count `count` more rows. */
static ftk_status
tallies_commit(struct sink_session *session, size_t count)
{
    struct sink_tallies *tallies = &session->tallies;
    const uint32_t partition_count = tallies->map.partition_count;
    uint8_t(*values)[sizeof(tallies->tallies->value)] = NULL;
    struct ftk_buffer checks = {0}, writes = {0};
    char id[LOAD_NUMBER_BYTES];
    ftk_status rc;

    FTK_REQUIRE(partition_count > 0);
    FTK_TRY(FTK_NEW_ARRAY(&values, partition_count));
    for (uint32_t p = 0; p < partition_count; p++) {
        const struct sink_tally *tally = &tallies->tallies[p];

        sink__tally_value(tallies, p, session->next + count, values[p]);
        operation_add(&checks, "KEYEQUALS", tally->key,
                      (struct ftk_span){tally->value, sizeof(*values)});
        operation_add(&writes, "KEYPUT", tally->key, (struct ftk_span){values[p], sizeof(*values)});
    }
    if (session->last_id > 0) { /* if that rowid is no record's id, there is no witness */
        const uint32_t p = partition_map_of_id(&tallies->map, (uint64_t)session->last_id);
        const struct ftk_span word = load_number(id, (uint64_t)session->last_id);

        operation_add(&writes, "KEYWITNESS", tallies->tallies[p].witness_key,
                      load_text(session->container));
        ftk_buffer_add(&writes, &word, sizeof(word));
    }
    FTK_TRY(ftk_buffer_status(checks.failed ? &checks : &writes));
    FTK_TRY(client_session_commit_with(
        session->client,
        &(struct client_rider){(const void *)checks.bytes, (const void *)writes.bytes,
                               checks.size / sizeof(struct ftk_span),
                               writes.size / sizeof(struct ftk_span)}));
    for (uint32_t p = 0; p < partition_count; p++)
        memcpy(tallies->tallies[p].value, values[p], sizeof(*values));
    session->next += count;
out:
    ftk_free(values);
    ftk_buffer_release(&checks);
    ftk_buffer_release(&writes);
    return rc;
}

/* A conflict may mean that another run has claimed the tallies. */
static ftk_status
tallies_check(struct sink_session *session)
{
    struct sink_tallies *tallies = &session->tallies;

    if (!session->has_file)
        return FTK_OK;
    for (uint32_t p = 0; p < tallies->map.partition_count; p++) {
        const struct sink_tally *tally = &tallies->tallies[p];

        sink__ledger_expect(&tallies->ledger, load_text(tally->key),
                            (struct ftk_span){tally->value, sizeof(tally->value)});
    }
    return sink__ledger_run(&tallies->ledger, NULL);
}

/* The commit checks the foreign keys, so a row may precede its parent. */
static ftk_status
transaction_try(struct sink_session *session, const struct row *rows, size_t count)
{
    ftk_status rc;

    FTK_TRY(call_run(session, "BEGIN IMMEDIATE", NULL));
    FTK_TRY(call_run(session, "PRAGMA defer_foreign_keys = ON", NULL));
    FTK_TRY(rows_run(session, rows, rows + count));
    rc = session->has_file ? tallies_commit(session, count) : call_run(session, "COMMIT", NULL);
out:
    transaction_discard(session);
    return rc;
}

static ftk_status
transaction_run(struct sink_session *session, const struct row *rows, size_t count,
                unsigned tries_max)
{
    ftk_status rc = transaction_try(session, rows, count);

    for (unsigned tries = 1; rc == FTK_CONFLICT && tries < tries_max; tries++) {
        FTK_TRY(tallies_check(session));
        rc = transaction_try(session, rows, count);
    }
    if (rc == FTK_OK)
        session->to->committed += count;
out:
    return rc;
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void
row_blame(const struct sink_session *session, const struct row *row, ftk_status status)
{
    if (row->line != 0)
        (void)load_error_at(status, "%s %" PRIu64, session->to->unit, row->line);
}

/* List the row with the last error, and remove its statements. */
static ftk_status
row_refuse(const struct sink_session *session, struct row *row, ftk_status status)
{
    const struct load_refusals *refusals = session->to->refusals;
    const struct ftk_span label = {session->statements.bytes + row->end, row->label_size};
    struct ftk_error error;
    ftk_status rc;

    ftk_error_copy(&error, status);
    FTK_TRY(refusals->add(refusals->context, label, status, error.text));
    row->start = row->end;
    rc = refusals->sync(refusals->context);
out:
    return rc;
}

/* Halve a transaction that fails.  That isolates a bad row, and commits the rows before it. */
static ftk_status
parts_commit(struct sink_session *session, struct row *rows, const struct row *end,
             size_t *tried_out)
{
    const bool refuses = session->to->refusals != NULL;
    size_t count = (size_t)(end - rows);
    ftk_status rc = FTK_OK;

    while (rows < end) {
        if (rows + count > end)
            count = (size_t)(end - rows);
        rc = transaction_run(session, rows, count, count > 1 ? CONFLICTS_PER_SIZE : CONFLICTS_MAX);
        const bool is_refused = batch_load_is_refusal(rc) && rows->start < rows->end;

        if (rc == FTK_OK) {
            rows += count;
            count *= refuses ? 2 : 1;
        } else if (count > 1 && (rc == FTK_CONFLICT || batch_load_is_refusal(rc))) {
            count = (count + 1) / 2;
        } else if (!is_refused || !refuses || (rc = row_refuse(session, rows, rc)) != FTK_OK) {
            break;
        }
    }
    if (batch_load_is_refusal(rc) && !refuses)
        row_blame(session, rows, rc);
    *tried_out = count;
    return rc;
}

/* Commit all rows or none.  Transactions that are rolled back then look for a bad one. */
static ftk_status
whole_commit(struct sink_session *session, const struct row *rows, size_t count)
{
    const ftk_status rc = transaction_run(session, rows, count, CONFLICTS_MAX);
    struct ftk_error error = *ftk_error_last();
    size_t good = 0, bad = count + 1;

    if (!batch_load_is_refusal(rc))
        return rc;
    while (bad - good > 1) {
        const size_t middle = good + (bad - good) / 2;
        ftk_status status = call_run(session, "BEGIN", NULL);

        if (status == FTK_OK)
            status = rows_run(session, rows, rows + middle);
        transaction_discard(session);
        if (status == rc)
            error = *ftk_error_last();
        *(status == rc ? &bad : &good) = middle;
    }
    ftk_error_set(&error);
    if (bad <= count)
        row_blame(session, &rows[good], rc);
    return rc;
}

/* Without `rewind_out`, a bad row is a failed request, because the loader has passed it. */
static ftk_status
queue_commit(struct sink_session *session, struct load_rewind *rewind_out)
{
    struct load_sender *to = session->to;
    struct row *rows = (void *)session->rows.bytes;
    const size_t count = session->rows.size / sizeof(*rows);
    size_t tried = count;
    ftk_status rc;

    if (count == 0)
        return FTK_OK;
    FTK_ASSERT(to->queued == to->committed + count);
    ftk_buffer_clear(&session->items);
    rc = to->holds ? whole_commit(session, rows, count)
                   : parts_commit(session, rows, rows + count, &tried);
    const uint64_t left = to->queued - to->committed;

    if (rewind_out != NULL && batch_load_is_refusal(rc)) {
        *rewind_out = (struct load_rewind){left, rows[count - left].digest, 0};
        for (size_t i = count - left; i < count; i++)
            rewind_out->passed += rows[i].start == rows[i].end;
    } else {
        to->failed |= rc != FTK_OK;
    }
    to->queued = to->committed + (rc == FTK_IN_DOUBT ? tried : 0);
    ftk_buffer_clear(&session->rows);
    ftk_buffer_clear(&session->statements);
    session->cost = 0;
    return rc;
}

ftk_status
sink__session_flush(struct sink_session *session)
{
    return queue_commit(session, NULL);
}

ftk_status
load_sink_drain(struct load_sink *sink, struct load_rewind *rewind_out)
{
    struct sink_cluster *cluster = sink->cluster;

    sink->is_full = false;
    *rewind_out = (struct load_rewind){0};
    if (cluster == NULL || cluster->session == NULL || cluster->to.holds)
        return FTK_OK;
    return queue_commit(cluster->session, rewind_out);
}

ftk_status
sink__session_store(struct sink_cluster *cluster, const kiln_record *record, uint64_t id,
                    bool replaces)
{
    struct sink_session *session = cluster->session;
    struct load_sender *to = session->to;
    struct row row = {
        .start = session->statements.size, .line = to->line, .digest = cluster->sink->digest};
    ftk_status rc;

    if (session->skipped > 0) {
        session->skipped--;
        to->committed = ++to->queued;
        return FTK_OK;
    }
    if (record != NULL)
        FTK_TRY(sink__store_here(cluster->sink, record, id, replaces));
    row.end = session->statements.size;
    if (record != NULL && to->refusals != NULL) {
        row.label_size = to->label.size;
        ftk_buffer_add(&session->statements, to->label.bytes, to->label.size);
    }
    FTK_TRY(ftk_buffer_status(&session->statements));
    ftk_buffer_add(&session->rows, &row, sizeof(row));
    FTK_TRY(ftk_buffer_status(&session->rows));
    to->queued++;
    if (!to->holds)
        cluster->sink->is_full =
            session->cost >= QUEUE_BYTES || to->queued - to->committed == QUEUE_ROWS;
    else if (session->cost >= LOAD_HELD_BYTES_MAX)
        rc = sink__session_flush(session);
out:
    return rc;
}

/* ---- files and the session ------------------------------------------------------------------- */

/* A run without a session leaves different tallies, and a transaction cannot continue those. */
static ftk_status
start_find(struct sink_session *session, uint64_t marked)
{
    const struct sink_tallies *tallies = &session->tallies;

    session->next = marked;
    for (uint32_t p = 0; p < tallies->map.partition_count; p++)
        if (tallies->tallies[p].next > session->next)
            session->next = tallies->tallies[p].next;
    session->skipped = session->next - marked;
    for (uint32_t p = 0; p < tallies->map.partition_count && session->skipped > 0; p++)
        if (tallies->tallies[p].next != session->next)
            return FTK_FAIL(FTK_CONFLICT,
                            "an unfinished load of this file has not checked foreign keys or run "
                            "triggers; continue it with --no-foreign-keys and without triggers, "
                            "or delete its records and add --restart");
    return FTK_OK;
}

ftk_status
sink__session_file(struct sink_session *session, const struct sink_file *file,
                   struct ftk_buffer *head)
{
    ftk_status rc;

    FTK_TRY(sink__session_flush(session));
    sink__tallies_release(&session->tallies);
    session->tallies = (struct sink_tallies){0};
    session->has_file = false;
    session->skipped = 0;
    if (file == NULL)
        goto out;
    FTK_TRY(
        sink__ledger_open(&session->tallies.ledger, session->to->client, &session->to->options));
    FTK_TRY(sink__tallies_open(&session->tallies, file));
    FTK_TRY(start_find(session, file->place->row));
    ftk_buffer_add(head, session->tallies.head.bytes, session->tallies.head.size);
    session->has_file = true;
out:
    return rc;
}

ftk_status
sink__session_open(struct sink_cluster *cluster)
{
    struct load_sink *sink = cluster->sink;
    struct sink_session *session;
    kiln_client_call call = sink->call;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&session));
    cluster->session = session;
    session->to = &cluster->to;
    session->container = sink->name;
    session->runner = (struct sql_load_runner){statement_queue, session};
    call.flags |= KILN_CLIENT_WRITE;
    FTK_TRY(load_session_open(sink->client, &call, sink->sql_settings, &session->client));
    sink->runner = &session->runner;
    FTK_TRY(sink__table_close(sink));
    rc = sink__table_open(sink);
out:
    return rc;
}

void
sink__session_close(struct sink_session *session)
{
    if (session == NULL)
        return;
    kiln_client_session_close(session->client);
    sink__tallies_release(&session->tallies);
    ftk_buffer_release(&session->rows);
    ftk_buffer_release(&session->statements);
    ftk_buffer_release(&session->items);
    ftk_free(session);
}
