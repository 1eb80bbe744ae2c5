/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_records.c -- the records that a command names, and scans of a container. */
#include <inttypes.h>
#include <stdlib.h>

#include "engine/records/schema/dict_numbers.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "protocol/partitions/partition_page.h"
#include "utils/formats/kiln_record_json.h"
#include "utils/mirror/mirror_internal.h"

/* A snapshot's map is from before its pins, so it may lack a field that they have. */
static ftk_status
schema_renew(struct mirror *mirror)
{
    const uint32_t flags = mirror->to.options.flags;
    ftk_status rc;

    mirror->to.options.flags &= ~(uint32_t)KILN_CLIENT_SNAPSHOT;
    rc = load_sender_schema_fetch(&mirror->to);
    mirror->to.options.flags = flags;
    return rc;
}

/* A field may be newer than the mirror's schema. */
ftk_status
mirror__record_read(const struct utils_session *session, kiln_container container, kiln_slice json,
                    bool keep, kiln_record *record, uint64_t *id_out)
{
    kiln_json_reading reading = {.size = sizeof(reading), .container = container};
    struct mirror *mirror = mirror__of(session->mirror);
    kiln_txn *txn = session->txn;
    ftk_status rc = kiln_record_from_json(txn, json.data, json.size, &reading, record);

    if (rc == FTK_NOTFOUND && mirror->replicas == NULL) {
        FTK_TRY(schema_renew(mirror));
        FTK_TRY(mirror__fields_copy(mirror, txn));
        rc = kiln_record_from_json(txn, json.data, json.size, &reading, record);
    }
    *id_out = reading.id;
    FTK_TRY(rc);
    kiln_record_version_set(record, reading.version);
    if (!keep)
        goto out;
    if (reading.version != 0)
        FTK_TRY(kiln_container_keep_versions(txn, container, 0));
    const bool was_exempt = kiln_txn_exempt(txn, true);
    rc = kiln_record_restore(txn, container, reading.id, record, reading.version);
    (void)kiln_txn_exempt(txn, was_exempt);
out:
    return rc;
}

/* ---- the records of get, show, put, patch and delete ---- */

/* The "$id" of a JSON object, or 0.  It is read as with --create, which is then undone. */
static uint64_t
json_id(kiln_txn *txn, const char *container, const char *text, kiln_record *record)
{
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};

    if (kiln_savepoint(txn) != KILN_OK)
        return 0;
    if (kiln_container_define(txn, container, &reading.container) != KILN_OK ||
        kiln_record_from_json(txn, text, strlen(text), &reading, record) != KILN_OK)
        reading.id = 0;
    (void)kiln_savepoint_rollback(txn); /* it fails only if there is none */
    return reading.id;
}

static size_t
id_count(const struct mirror *mirror)
{
    return mirror->ids.size / sizeof(uint64_t);
}

static uint64_t
id_at(const struct mirror *mirror, size_t place)
{
    return ((const uint64_t *)(const void *)mirror->ids.bytes)[place];
}

static uint64_t
id_max(const struct mirror *mirror)
{
    return mirror->replicas != NULL ? UINT64_MAX : INT64_MAX;
}

/* The command itself reports a malformed id, and one that no partition can have. */
static ftk_status
ids_take(struct mirror *mirror, kiln_txn *txn, kiln_record *record)
{
    const struct utils_call *call = mirror->call;
    int end = call->command->run == utils_record_patch ? 3 : call->argument_count;

    for (int i = 2; i < end; i++) {
        const char *word = call->arguments[i];
        uint64_t id = 0;

        if (call->command->run == utils_record_put)
            id = json_id(txn, call->arguments[1], word, record);
        else if (load_id_read(word, strlen(word), &id) != FTK_OK || id > id_max(mirror))
            id = 0;
        for (size_t n = 0; n < id_count(mirror) && id != 0; n++)
            id = id_at(mirror, n) != id ? id : 0;
        if (id != 0)
            ftk_buffer_add(&mirror->ids, &id, sizeof(id));
    }
    return ftk_buffer_status(&mirror->ids);
}

ftk_status
mirror__records_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_session session = {.txn = txn, .mirror = &mirror->base};
    const char *name = mirror->call->arguments[1];
    kiln_container container = 0;
    uint64_t rows = LOAD_PAGE_ROWS, id;
    char number[LOAD_NUMBER_BYTES];
    kiln_record *record = NULL;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    if (kiln_container_find(txn, name, &container) != KILN_OK)
        container = 0;
    FTK_TRY(ids_take(mirror, txn, record));
    for (size_t first = 0; container != 0 && first < id_count(mirror);) {
        rows = id_count(mirror) - first < rows ? id_count(mirror) - first : rows;
        for (size_t i = 0; i < rows; i++)
            MIRROR_ADD(mirror, load_text("GET"), load_text(name),
                       load_number(number, id_at(mirror, first + i)));
        rc = mirror__split(mirror, &mirror->fetched);
        if (load_page_shrinks(rc, &rows))
            continue;
        FTK_TRY(rc);
        FTK_TRY(load_array_check(mirror->fetched, rows));
        for (size_t i = 0; i < rows; i++)
            if (mirror->fetched->elements[i].type != KILN_REPLY_NULL)
                FTK_TRY(mirror__record_read(&session, container,
                                            mirror__slice(&mirror->fetched->elements[i]), true,
                                            record, &id));
        first += rows;
    }
out:
    kiln_record_free(record);
    return rc;
}

/* On partitions, the change applies only if the record is still as it was fetched.  Only a deletion
 * names several records, so mirror->fetched has any other. */
static ftk_status
change_add(struct mirror *mirror, kiln_txn *txn, kiln_container container, size_t place,
           kiln_record *record)
{
    const kiln_reply *before = mirror->fetched != NULL ? mirror->fetched->elements : NULL;
    struct ftk_span name = load_text(mirror->call->arguments[1]), condition;
    char number[LOAD_NUMBER_BYTES];
    struct ftk_span id = load_number(number, id_at(mirror, place));
    ftk_status rc = kiln_record_get(txn, container, id_at(mirror, place), record);

    if (rc == FTK_NOTFOUND) {
        MIRROR_ADD(mirror, load_text("EXPECT"), name, id, load_text("PRESENT"));
        MIRROR_ADD(mirror, load_text("DELETE"), name, id);
        return FTK_OK;
    }
    condition = before == NULL || before->type == KILN_REPLY_NULL ? load_text("ABSENT")
                                                                  : client_reply_span(before);
    ftk_buffer_clear(&mirror->to.text);
    FTK_TRY(rc);
    FTK_TRY(load_record_json(&mirror->to.text, txn, record, 0));
    if (mirror->replicas == NULL)
        MIRROR_ADD(mirror, load_text("EXPECT"), name, id, condition);
    MIRROR_ADD(mirror, load_text("PUT"), name, id, ftk_buffer_span(&mirror->to.text));
out:
    return rc;
}

/* The leader reads the JSON as the command has, so it defines the same fields. */
static ftk_status
text_send(struct mirror *mirror, uint64_t *id_inout)
{
    const struct ftk_span name = load_text(mirror->call->arguments[1]);
    const struct ftk_span json = load_text(mirror->call->arguments[2]);
    char number[LOAD_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (utils_given(mirror->call, UTILS_CREATE))
        MIRROR_ADD(mirror, load_text("CONTAINER"), name);
    if (*id_inout != 0)
        MIRROR_ADD(mirror, load_text("PUT"), name, load_number(number, *id_inout), json);
    else
        MIRROR_ADD(mirror, load_text("ADD"), name, json);
    FTK_TRY(mirror__transact(mirror, &reply));
    mirror->base.changed = true;
    if (*id_inout == 0)
        *id_inout = (uint64_t)reply->elements[reply->count - 1].integer;
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* Define a missing container in partitions.  They ask for the fields of a record themselves. */
static ftk_status
container_send(struct mirror *mirror)
{
    const struct ftk_span words[] = {load_text("CONTAINER"), load_text(mirror->call->arguments[1])};

    if (partition_container_find(&mirror->to.schema, words[1]) != NULL)
        return FTK_OK;
    load_sender_define(&mirror->to, words, 2, 0);
    return load_sender_alter(&mirror->to, false);
}

ftk_status
mirror__records_send(struct mirror *mirror, kiln_txn *txn)
{
    kiln_record *record = NULL;
    kiln_reply *reply = NULL;
    kiln_container container;
    ftk_status rc;

    if (id_count(mirror) == 0)
        return mirror->base.changed ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for the id");
    if (mirror->replicas != NULL && mirror->call->command->run == utils_record_put)
        return text_send(mirror, &(uint64_t){id_at(mirror, 0)});
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_container_find(txn, mirror->call->arguments[1], &container));
    if (mirror->call->command->run == utils_record_put) {
        FTK_TRY(kiln_record_get(txn, container, id_at(mirror, 0), record));
        FTK_TRY(mirror__record_check(mirror, txn, container, record, id_at(mirror, 0)));
        FTK_TRY(container_send(mirror));
    }
    for (size_t i = 0; i < id_count(mirror); i++)
        FTK_TRY(change_add(mirror, txn, container, i, record));
    rc = mirror__transact(mirror, &reply);
out:
    kiln_client_reply_free(reply);
    kiln_record_free(record);
    return rc;
}

ftk_status
utils_mirror_record_add(const struct utils_session *session, kiln_container container,
                        const kiln_record *record, uint64_t *id_out)
{
    struct mirror *mirror = mirror__of(session->mirror);
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (mirror->replicas != NULL)
        return text_send(mirror, id_out);
    FTK_TRY(mirror__record_check(mirror, session->txn, container, record, 0));
    FTK_TRY(container_send(mirror));
    ftk_buffer_clear(&mirror->to.text);
    FTK_TRY(load_record_json(&mirror->to.text, session->txn, record, 0));
    MIRROR_ADD(mirror, load_text("ADD"), load_text(mirror->call->arguments[1]),
               ftk_buffer_span(&mirror->to.text));
    FTK_TRY(mirror__transact(mirror, &reply));
    mirror->base.changed = true;
    *id_out = (uint64_t)reply->elements[0].integer;
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* ---- scans ---- */

/* The first number in a JSON text.  That is the id of a record, or of a row that selects it. */
static uint64_t
first_number(const kiln_reply *json)
{
    return strtoull(json->data + strcspn(json->data, "0123456789"), NULL, 10);
}

ftk_status
mirror__pages_visit(struct mirror *mirror, const char *container, uint64_t from, uint64_t limit,
                    ftk_status (*visit)(void *context, const kiln_reply *page), void *context)
{
    char numbers[2][LOAD_NUMBER_BYTES];
    uint64_t rows = LOAD_PAGE_ROWS;
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    while (limit > 0 && from <= INT64_MAX) {
        const kiln_reply *page;

        rows = limit < rows ? limit : rows;
        MIRROR_ADD(mirror, load_text("SCAN"), load_text(container), load_number(numbers[0], from),
                   load_number(numbers[1], rows));
        rc = mirror__split(mirror, &reply);
        if (load_page_shrinks(rc, &rows))
            continue;
        FTK_TRY(rc);
        page = reply->elements;
        FTK_TRY(visit(context, page));
        if (page->count < rows)
            break;
        limit -= rows;
        rows = mirror__page_grow(rows);
        from = first_number(&page->elements[page->count - 1]) + 1;
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

struct scan {
    const struct utils_session *session;
    const struct utils_spans *spans;
    kiln_container container;
    kiln_record *record;
    struct utils_met met;
    struct ftk_buffer bytes;
};

static ftk_status
page_write(void *context, const kiln_reply *page)
{
    struct scan *scan = context;
    ftk_status rc;

    ftk_buffer_clear(&scan->bytes);
    for (size_t i = 0; i < page->count; i++) {
        scan->met.id_before = scan->met.id;
        FTK_TRY(mirror__record_read(scan->session, scan->container,
                                    mirror__slice(&page->elements[i]), false, scan->record,
                                    &scan->met.id));
        FTK_TRY(scan->spans->write(scan->spans->context, &scan->met, &scan->bytes));
    }
    rc = scan->spans->take(scan->spans->context, ftk_buffer_span(&scan->bytes), page->count);
out:
    return rc;
}

/* A page of ITEMS has the id, the version and the stored form of each record. */
static ftk_status
items_write(struct scan *scan, struct ftk_span bytes, uint64_t *count_out)
{
    struct ftk_reader page = {.left = bytes};
    ftk_status rc;

    ftk_buffer_clear(&scan->bytes);
    for (*count_out = 0; page.left.size > 0; ++*count_out) {
        const uint64_t id = ftk_reader_varint(&page), version = ftk_reader_varint(&page);
        const struct ftk_span body = partition_span_get(&page);

        if (page.failed)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the node has sent a truncated page of records"));
        FTK_TRY(dict_record_read(scan->session->txn, body, scan->record));
        kiln_record_version_set(scan->record, version);
        scan->met.id_before = scan->met.id;
        scan->met.id = id;
        FTK_TRY(scan->spans->write(scan->spans->context, &scan->met, &scan->bytes));
    }
    rc = scan->spans->take(scan->spans->context, ftk_buffer_span(&scan->bytes), *count_out);
out:
    return rc;
}

/* The mirror of replicas has their dictionary, so it reads their records as they are stored. */
static ftk_status
items_visit(struct mirror *mirror, const char *container, uint64_t limit, struct scan *scan)
{
    char numbers[2][LOAD_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    for (uint64_t count = 1; count > 0 && limit > 0 && scan->met.id < UINT64_MAX; limit -= count) {
        MIRROR_ADD(mirror, load_text("ITEMS"), load_text(container),
                   load_number(numbers[0], scan->met.id + 1),
                   load_number(numbers[1], limit < INT64_MAX ? limit : INT64_MAX));
        FTK_TRY(mirror__split(mirror, &reply));
        FTK_TRY(items_write(scan, client_reply_span(reply->elements), &count));
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_records_visit(const struct utils_session *session, kiln_container container,
                           const struct utils_spans *spans, uint64_t limit)
{
    struct mirror *mirror = mirror__of(session->mirror);
    struct scan scan = {.session = session, .spans = spans, .container = container};
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(kiln_container_name(session->txn, container, name, sizeof(name)));
    FTK_TRY(kiln_record_new(&scan.record));
    scan.met = (struct utils_met){.txn = session->txn, .record = scan.record};
    if (mirror->replicas != NULL)
        rc = items_visit(mirror, name, limit, &scan);
    else
        rc = mirror__pages_visit(mirror, name, 1, limit, page_write, &scan);
out:
    kiln_record_free(scan.record);
    ftk_buffer_release(&scan.bytes);
    return rc;
}

ftk_status
utils_mirror_id_last(struct utils_mirror *base, const char *container, uint64_t *id_out)
{
    struct mirror *mirror = mirror__of(base);
    const kiln_reply *rows;
    kiln_reply *reply = NULL;
    ftk_status rc;

    (void)kiln_client_batch_query(mirror->to.batch, container,
                                  "{\"select\":[\"$id\"],\"order\":[\"-$id\"]}", 1, "", 0);
    FTK_TRY(mirror__split(mirror, &reply));
    FTK_TRY(load_array_check(reply->elements, 2));
    rows = &reply->elements->elements[1];
    *id_out = rows->count > 0 ? first_number(rows->elements) : 0;
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_expiry_count(struct utils_mirror *base, const char *container, const char *field,
                          uint64_t after_seconds, uint64_t *due_out, uint64_t *unreadable_out)
{
    struct mirror *mirror = mirror__of(base);
    kiln_reply *reply = NULL;
    char seconds[24];
    ftk_status rc;

    snprintf(seconds, sizeof(seconds), "%" PRIu64, after_seconds);
    MIRROR_ADD(mirror, load_text("EXPIRYCOUNT"), load_text(container), load_text(field),
               load_text(seconds));
    FTK_TRY(mirror__split(mirror, &reply));
    FTK_TRY(load_array_check(reply->elements, 2));
    *due_out = (uint64_t)reply->elements->elements[0].integer;
    *unreadable_out = (uint64_t)reply->elements->elements[1].integer;
out:
    kiln_client_reply_free(reply);
    return rc;
}
