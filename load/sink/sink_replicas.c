/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_replicas.c -- the sink for a replicated database.
 *
 * The mirror is made from the leader's description of the container.  The records of a batch go to
 * a temporary file, together with the columns and the marks.  The commit sends that shipment
 * (kiln_shipment.h) to the leader, which stores it in one transaction, through a sink of its own.
 */
#include <errno.h>
#include <stdlib.h>

#include "batch/batch_sql.h"
#include "batch/schema_lists.h"
#include "client/client_link.h"
#include "engine/records/store/records_loader.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"
#include "internal/kiln_frontend.h"
#include "load/base/load_interrupt.h"
#include "load/sink/kiln_shipment.h"
#include "load/sink/sink_internal.h"

enum { EXIT_USAGE = 2 }; /* of a leader that lacks the command */
enum { BODIES_BYTES = 64 << 10 };
enum { AFFINITY_MASK = 15, HAS_DEFAULT = 16, IS_NOT_NULL = 32 }; /* in replicas.affinities */

struct replicas {
    struct load_sink *sink;
    const struct load_route *route;
    struct ftk_buffer output[2]; /* of the last command */
    bool is_current;             /* the leader has all packets */
    bool is_table, is_settled;
    struct ftk_buffer affinities; /* a byte for each field */
    struct sink_known known;

    FILE *shipment;
    uint64_t shipped, queued, committed; /* records: in it; sent or in doubt; stored */
    uint64_t given_fits;
    struct load_place place;
    bool place_sent;
    uint64_t line_next; /* as the leader counts; 0: it has no line yet */
    struct ftk_buffer packet, items, named;
    struct ftk_buffer bodies; /* a packet that is not written yet */
    struct ftk_buffer types;  /* of the fields, as a current leader has them */
};

/* ---- requests -------------------------------------------------------------------------------- */

/* The error of a command that has failed: its last packet, or else its last message. */
static ftk_status
failure_of(struct replicas *replicas)
{
    struct ftk_reader packets = {.left = ftk_buffer_span(&replicas->output[0])};
    struct ftk_buffer *messages = &replicas->output[1];
    const char *text;

    while (messages->size == 0 && packets.left.size > 0 && !packets.failed) {
        const uint8_t kind = ftk_reader_u8(&packets);
        struct ftk_reader packet = {.left = ftk_reader_span(&packets, ftk_reader_u32(&packets))};
        const ftk_status status = (ftk_status)ftk_reader_u32(&packet);

        if (kind == LOAD_PACKET_ERROR && !packet.failed && status != FTK_OK)
            return FTK_FAIL(status, "%.*s", (int)packet.left.size, packet.left.bytes);
    }
    if (messages->size == 0)
        return load_packet_malformed();
    messages->bytes[messages->size - 1] = 0;
    text = strstr((const char *)messages->bytes, "LOADER ");
    text = text != NULL && strstr(text, ": ") != NULL ? strstr(text, ": ") + 2
                                                      : (const char *)messages->bytes;
    return FTK_FAIL(FTK_IO, "%s", text);
}

/* Run LOADER DESCRIBE or, with an input, LOADER STORE.  `defines`: it has the route's options. */
static ftk_status
ask(struct replicas *replicas, FILE *input, bool defines, int *result_out)
{
    const struct load_route *route = replicas->route;
    struct client_errand errand = {.link = route->link,
                                   .patience_ms = route->patience_ms,
                                   .is_bounded = replicas->sink->call.timeout_ms != 0,
                                   .writes = route->link->txn != CLIENT_LINK_IDLE
                                                 ? route->link->txn == CLIENT_LINK_WRITING
                                                 : input != NULL,
                                   .creates = route->creates_database && defines,
                                   .input = input,
                                   .interrupted = load_interrupted,
                                   .captured = replicas->output};
    ftk_status rc;

    client_errand_begin(&errand, route->address, route->line, 0);
    client_errand_add(&errand, "LOADER");
    client_errand_add(&errand, "%s", input != NULL ? "STORE" : "DESCRIBE");
    if (defines && route->creates)
        client_errand_add(&errand, "--create");
    if (defines && route->compresses && input != NULL)
        client_errand_add(&errand, "--compress");
    client_errand_add(&errand, "--");
    client_errand_add(&errand, "%s", replicas->sink->name);
    rc = client_errand_run(&errand);
    *result_out = errand.result;
    if (rc == FTK_OK && route->link->partitioned)
        return FTK_FAIL(FTK_STATE, "the database was replaced by a partitioned one");
    if (rc != FTK_OK && errand.in_doubt)
        return FTK_FAIL(FTK_IN_DOUBT, "%s", ftk_error_last()->text);
    return rc != FTK_OK ? rc : ftk_buffer_status(&replicas->output[0]);
}

static ftk_status
command_run(struct replicas *replicas, FILE *input)
{
    int result;
    const ftk_status rc = ask(replicas, input, true, &result);

    if (rc == FTK_OK && result == EXIT_USAGE)
        return FTK_FAIL(FTK_VERSION, "the leader runs an earlier release, which loads only one "
                                     "file of CSV or JSON; upgrade the nodes");
    return rc != FTK_OK || result == 0 ? rc : failure_of(replicas);
}

/* The last batch of a killed load may still be committing.  An empty shipment waits for it, so that
 * the description includes it.  Its result does not matter: the container may be missing. */
static ftk_status
writers_wait(struct replicas *replicas)
{
    char end[5] = {LOAD_PACKET_END};
    FILE *input = fmemopen(end, sizeof(end), "r");
    ftk_status rc;

    if (input == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a request");
    rc = ask(replicas, input, false, &(int){0});
    (void)fclose(input);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the description ------------------------------------------------------------------------- */

/* The mirror's containers.  The second stands for all others of the database. */
enum { OWN = 1, OTHER = 2 };

struct description {
    struct replicas *replicas;
    bool exists, compressed;
    struct ftk_buffer fields;     /* struct partition_field */
    struct ftk_buffer names;      /* of those; it never grows */
    struct ftk_buffer columns[3]; /* kiln_column_info: the narrow fields; those of OWN and OTHER */
};

static ftk_status
field_take(struct description *description, struct ftk_reader *reader)
{
    struct partition_field field = {.number = ftk_reader_u32(reader)};
    const kiln_column_info column = {field.number, .flags = KILN_COLUMN_TOP};
    struct ftk_buffer *names = &description->names;

    field.type = ftk_reader_u8(reader);
    const uint8_t flags = ftk_reader_u8(reader);

    if (reader->failed || field.number >= LOAD_FIELDS_MAX)
        return load_packet_malformed();
    field.inferred = (flags & LOAD_FIELD_INFERRED) != 0;
    if (flags & LOAD_FIELD_LOCAL)
        field.container = flags & LOAD_FIELD_USED_ELSEWHERE ? OTHER : OWN;
    if (flags & LOAD_FIELD_USED)
        ftk_buffer_add(&description->columns[OWN], &column, sizeof(column));
    if ((flags & LOAD_FIELD_USED_ELSEWHERE) != 0 && field.container == 0 && !field.inferred)
        ftk_buffer_add(&description->columns[OTHER], &column, sizeof(column));
    FTK_ASSERT(names->capacity - names->size > reader->left.size);
    field.name = (const char *)names->bytes + names->size;
    ftk_buffer_add(names, reader->left.bytes, reader->left.size + 1);
    ftk_buffer_add(&description->fields, &field, sizeof(field));
    return ftk_buffer_status(&description->fields);
}

static ftk_status
affinity_set(struct replicas *replicas, kiln_field field, uint8_t affinity)
{
    load_packet_type_note(&replicas->affinities, field, 0);
    if (!replicas->affinities.failed)
        replicas->affinities.bytes[field] = affinity;
    return ftk_buffer_status(&replicas->affinities);
}

static ftk_status
details_take(struct description *description, struct ftk_span bytes)
{
    struct partition_field *field;

    if (bytes.size < 5 || description->fields.size == 0)
        return load_packet_malformed();
    field =
        (struct partition_field *)(void *)(description->fields.bytes + description->fields.size) -
        1;
    const kiln_column_info column = {field->number, .type = (kiln_type)bytes.bytes[1],
                                     .flags = bytes.bytes[2] &
                                              (KILN_COLUMN_DECLARED | KILN_COLUMN_TABULAR),
                                     .origin = bytes.bytes[3]};

    if (bytes.bytes[0] != field->type)
        ftk_buffer_add(&description->columns[0], &column, sizeof(column));
    field->type = bytes.bytes[0];
    if (description->exists && (bytes.bytes[2] & KILN_COLUMN_USED) != 0)
        ftk_buffer_add(&description->columns[OWN], &column, sizeof(column));
    return affinity_set(description->replicas, field->number, bytes.bytes[4] & AFFINITY_MASK);
}

static ftk_status
packet_take(struct description *description, enum load_packet kind, struct ftk_reader *reader)
{
    struct replicas *replicas = description->replicas;
    struct load_change change;

    switch (kind) {
    case LOAD_PACKET_FIELD: return field_take(description, reader);
    case LOAD_PACKET_DETAILS: return details_take(description, reader->left);
    case LOAD_PACKET_VERSION:
        replicas->is_current = true;
        replicas->is_table = ftk_reader_u8(reader) != 0;
        return FTK_OK;
    case LOAD_PACKET_CONTAINER:
        description->exists = true;
        replicas->sink->count = ftk_reader_u64(reader);
        description->compressed = ftk_reader_u8(reader) != 0;
        return FTK_OK;
    case LOAD_PACKET_CHANGE:
        change = load_change_read(reader);
        return sink__mark_keep(replicas->sink->txn, change.key, change.value);
    default: return FTK_OK;
    }
}

static int
field_compare(const void *left, const void *right)
{
    const struct partition_field *a = left, *b = right;

    return (a->number > b->number) - (a->number < b->number);
}

/*
 * The fields keep their numbers, because the loader's checksum of a file's records includes them.
 * Of the other containers' local fields only the last is kept, so that new fields come after it.
 * It gets a name that hides nothing.
 */
static ftk_status
schema_define(struct description *description)
{
    const char *name = description->replicas->sink->name;
    struct partition_container containers[] = {
        {.name = name, .id = OWN},
        {.name = strcmp(name, "other") != 0 ? "other" : "another", .id = OTHER}};
    struct partition_field *all = (void *)description->fields.bytes;
    const size_t count = description->fields.size / sizeof(*all);
    struct partition_schema schema = {.containers = containers + !description->exists,
                                      .container_count = 1 + description->exists};
    kiln_txn *txn = description->replicas->sink->txn;
    ftk_status rc;

    if (count > 0)
        qsort(all, count, sizeof(*all), field_compare);
    FTK_TRY(FTK_NEW_ARRAY(&schema.fields, count + 1));
    for (size_t i = 0; i < count; i++) {
        if (all[i].container == OTHER && i + 1 < count)
            continue;
        schema.fields[schema.field_count] = all[i];
        if (all[i].container == OTHER)
            schema.fields[schema.field_count].name = LOAD_MARKS;
        schema.field_count++;
    }
    FTK_TRY(batch_sql_schema_define(txn, &schema));
    for (kiln_container i = 0; i <= OTHER; i++) {
        const struct ftk_buffer *columns = &description->columns[i];

        FTK_TRY(ftk_buffer_status(columns));
        if (columns->size > 0)
            FTK_TRY(kiln_columns_set(txn, i, (const void *)columns->bytes,
                                     columns->size / sizeof(kiln_column_info)));
    }
    if (description->compressed)
        rc = kiln_container_compress(txn, OWN, KILN_COMPRESS_ON);
out:
    ftk_free(schema.fields);
    return rc;
}

/* The description of a leader of 0.3.0 says nothing of a table, so SQL is asked. */
static ftk_status
old_table_learn(struct replicas *replicas)
{
    static const char text[] =
        "SELECT name, 16 * (dflt_value NOT NULL) + 32 * \"notnull\" + CASE WHEN type = '' THEN ?2 "
        "WHEN type LIKE '%INT%' THEN ?3 WHEN type LIKE '%DATETIME%' THEN 0 "
        "WHEN type LIKE '%CHAR%' OR type LIKE '%CLOB%' OR type LIKE '%TEXT%' THEN ?4 "
        "WHEN type LIKE '%REAL%' OR type LIKE '%FLOA%' OR type LIKE '%DOUB%' THEN ?5 ELSE 0 END "
        "FROM pragma_table_info(?1)";
    const struct load_sink *sink = replicas->sink;
    const kiln_item values[] = {{.type = KILN_TEXT, .data = {sink->name, strlen(sink->name)}},
                                {.type = KILN_INT, .integer = KILN_ANY},
                                {.type = KILN_INT, .integer = KILN_INT},
                                {.type = KILN_INT, .integer = KILN_TEXT},
                                {.type = KILN_INT, .integer = KILN_DOUBLE}};
    const kiln_reply *rows;
    kiln_reply *reply = NULL;
    kiln_field field;
    ftk_status rc =
        sink__key_fetch(sink, SINK_DECLARATIONS, load_text(sink->name), &replicas->packet);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (sink->sql_settings != NULL)
        return FTK_FAIL(FTK_VERSION, "the leader runs an earlier release, whose loads ignore the "
                                     "settings of PRAGMA; upgrade the nodes");
    replicas->is_table = true;
    FTK_TRY(kiln_client_sql(sink->client, text, values, 5, &sink->call, &reply));
    FTK_TRY(load_array_check(reply, 1));
    if ((rows = client_reply_find(reply->elements, "rows")) == NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the node's reply is malformed"));
    for (const kiln_reply *row = rows->elements; row < rows->elements + rows->count; row++) {
        FTK_TRY(load_array_check(row, 2));
        FTK_TRY(kiln_container_field_find(sink->txn, OWN, row->elements[0].data, &field, NULL));
        FTK_TRY(affinity_set(replicas, field, (uint8_t)row->elements[1].integer));
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
mirror_fill(struct replicas *replicas)
{
    struct description description = {.replicas = replicas};
    struct load_sink *sink = replicas->sink;
    enum load_packet kind;
    FILE *in = NULL;
    ftk_status rc;

    FTK_TRY(command_run(replicas, NULL));
    if ((in = fmemopen(replicas->output[0].bytes, replicas->output[0].size, "r")) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the container's description");
    (void)ftk_buffer_reserve(&description.names, 2 * replicas->output[0].size);
    FTK_TRY(ftk_buffer_status(&description.names));
    while ((rc = load_packet_read(in, &kind, &replicas->packet)) == FTK_OK &&
           kind != LOAD_PACKET_END)
        FTK_TRY(packet_take(&description, kind,
                            &(struct ftk_reader){.left = ftk_buffer_span(&replicas->packet)}));
    FTK_TRY(rc);
    FTK_TRY(schema_define(&description));
    sink->target.container = description.exists ? OWN : 0;
    FTK_TRY(sink__changes_take(&replicas->known, sink, NULL, NULL));
    if (description.exists && !replicas->is_current)
        FTK_TRY(old_table_learn(replicas));
    if (sink->count > 0)
        rc = sink__arrow_fetch(sink);
out:
    if (in != NULL)
        (void)fclose(in);
    ftk_buffer_release(&description.names);
    ftk_buffer_release(&description.fields);
    for (size_t i = 0; i <= OTHER; i++)
        ftk_buffer_release(&description.columns[i]);
    return rc;
}

/* ---- shipments ------------------------------------------------------------------------------- */

static ftk_status
bodies_write(struct replicas *replicas)
{
    if (replicas->bodies.size == 0)
        return ftk_buffer_status(&replicas->bodies);
    return load_packet_write(replicas->shipment, LOAD_PACKET_BODIES, &replicas->bodies);
}

static ftk_status
packet_write(struct replicas *replicas, enum load_packet kind)
{
    const ftk_status rc = bodies_write(replicas);

    return rc == FTK_OK ? load_packet_write(replicas->shipment, kind, &replicas->packet) : rc;
}

/* A leader of 0.3.0 cannot convert a column, and widens it instead. */
static ftk_status
field_write(void *context, const struct sink_change *change)
{
    struct replicas *replicas = context;
    const kiln_field_info *info = change->field;
    const bool is_old = !replicas->is_current, widens = is_old && change->is_retyped;
    const bool is_inferred = (info->flags & KILN_FIELD_INFERRED) != 0 &&
                             !(is_old && (change->named.column.flags & KILN_COLUMN_DECLARED) != 0);

    if (widens && change->type != KILN_ANY && !is_inferred)
        return sink__conversion_refuse(info->name);
    ftk_buffer_u32(&replicas->packet, info->field);
    ftk_buffer_u8(&replicas->packet, widens   ? KILN_ANY
                                     : is_old ? (uint8_t)change->type
                                              : change->named.column.base);
    ftk_buffer_u8(&replicas->packet, (uint8_t)((change->is_new || widens ? LOAD_FIELD_CHANGED : 0) |
                                               (info->container != 0 ? LOAD_FIELD_LOCAL : 0) |
                                               (is_inferred ? LOAD_FIELD_INFERRED : 0) |
                                               (is_old ? 0 : LOAD_FIELD_LISTED)));
    ftk_buffer_add(&replicas->packet, info->name, strlen(info->name));
    if (!is_old)
        load_packet_type_note(&replicas->types, info->field, change->named.column.base);
    if (change->is_listed && !is_old)
        schema_named_write(&replicas->named, change->named);
    return packet_write(replicas, LOAD_PACKET_FIELD);
}

static ftk_status
shipment_open(struct replicas *replicas)
{
    const struct load_sink *sink = replicas->sink;
    const bool encrypts = client_link_is_encrypted(replicas->route->link);
    ftk_status rc = ftk_temp_stream_open(NULL, encrypts, &replicas->shipment);

    replicas->place_sent = false;
    replicas->given_fits = sink->target.fits - 1;
    if (rc != FTK_OK || sink->sql_settings == NULL || !replicas->is_table)
        return rc;
    ftk_buffer_printf(&replicas->packet, "%s", sink->sql_settings);
    return packet_write(replicas, LOAD_PACKET_SETTINGS);
}

/* Begin a shipment if there is none, and give it the columns if they have changed. */
static ftk_status
shipment_prepare(struct replicas *replicas)
{
    struct load_sink *sink = replicas->sink;
    const bool begins = replicas->shipment == NULL;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&replicas->packet);
    if (begins)
        FTK_TRY(shipment_open(replicas));
    if (replicas->is_settled)
        goto out;
    if (begins || sink__has_changes(&replicas->known, sink))
        FTK_TRY(sink__changes_take(&replicas->known, sink, field_write, replicas));
    FTK_ASSERT(replicas->named.size == 0 || replicas->bodies.size == 0); /* fields came between */
    if (replicas->named.size > 0 || replicas->named.failed)
        FTK_TRY(load_packet_write(replicas->shipment, LOAD_PACKET_COLUMNS, &replicas->named));
    if (replicas->is_table && replicas->is_current && replicas->given_fits != sink->target.fits) {
        replicas->given_fits = sink->target.fits;
        ftk_buffer_u8(&replicas->packet, sink->target.is_lenient);
        ftk_buffer_add(&replicas->packet, sink->target.given.bytes, sink->target.given.size);
        rc = packet_write(replicas, LOAD_PACKET_GIVEN);
    }
out:
    return rc;
}

static void
shipment_discard(struct replicas *replicas)
{
    if (replicas->shipment != NULL)
        (void)fclose(replicas->shipment);
    replicas->shipment = NULL;
    replicas->shipped = 0;
    ftk_buffer_clear(&replicas->bodies);
    ftk_buffer_clear(&replicas->types);
}

/* ---- the sink -------------------------------------------------------------------------------- */

static kiln_type
affinity_of(void *context, kiln_field field)
{
    const struct replicas *replicas = ((const struct load_sink *)context)->state;

    return field < replicas->affinities.size ? replicas->affinities.bytes[field] & AFFINITY_MASK
                                             : 0;
}

static ftk_status
replicas_start(struct load_sink *sink)
{
    const struct replicas *replicas = sink->state;

    sink->target.is_table = replicas->is_table;
    sink->target.affinity = affinity_of;
    sink->wants_lines = replicas->is_current;
    return FTK_OK;
}

/* A leader of 0.3.0 gives a column its DEFAULT, unless the record has a null for it. */
static ftk_status
nulls_add(struct replicas *replicas)
{
    const struct load_target *target = &replicas->sink->target;
    const unsigned mask = HAS_DEFAULT | (target->is_lenient ? IS_NOT_NULL : 0);

    for (size_t at = 0; at < target->given.size; at += sizeof(kiln_field)) {
        const kiln_item null = {.field = ftk_get_le32(target->given.bytes + at),
                                .type = KILN_MARK,
                                .integer = KILN_MARK_NULL};
        const kiln_item *items = (const void *)replicas->items.bytes;
        bool lacks = null.field < replicas->affinities.size &&
                     (replicas->affinities.bytes[null.field] & mask) == HAS_DEFAULT;

        for (size_t i = 0; lacks && i < replicas->items.size / sizeof(null); i++)
            lacks = items[i].field != null.field || items[i].depth > 0;
        if (lacks)
            ftk_buffer_add(&replicas->items, &null, sizeof(null));
    }
    return ftk_buffer_status(&replicas->items);
}

static ftk_status
record_write(struct replicas *replicas, const kiln_record *record, uint64_t id, bool replaces)
{
    const kiln_slice types = {replicas->types.bytes, replicas->types.size};
    kiln_slice body;
    const bool is_plain = types.size > 0 && records_loader_body(record, types, &body);
    struct ftk_buffer *packet = is_plain ? &replicas->bodies : &replicas->packet;
    ftk_status rc;

    ftk_buffer_varint(packet, id);
    ftk_buffer_u8(packet, replaces ? LOAD_REPLACES_BY_KEY : LOAD_REPLACES_NOTHING);
    if (is_plain) {
        ftk_buffer_varint(packet, body.size);
        ftk_buffer_add(packet, body.data, body.size);
        return packet->size >= BODIES_BYTES ? bodies_write(replicas) : ftk_buffer_status(packet);
    }
    FTK_TRY(load_items_take(record, &replicas->items));
    if (!replicas->is_current)
        FTK_TRY(nulls_add(replicas));
    batch_sql_items_write((const void *)replicas->items.bytes,
                          replicas->items.size / sizeof(kiln_item), packet);
    rc = packet_write(replicas, LOAD_PACKET_RECORD);
out:
    return rc;
}

static ftk_status
replicas_store(struct load_sink *sink, const kiln_record *record, uint64_t id, bool replaces)
{
    struct replicas *replicas = sink->state;
    struct ftk_buffer *packet = &replicas->packet;
    ftk_status rc;

    FTK_TRY(shipment_prepare(replicas));
    if (!replicas->place_sent) {
        ftk_buffer_u64(packet, replicas->place.row);
        ftk_buffer_printf(packet, "%s", replicas->place.name != NULL ? replicas->place.name : "");
        FTK_TRY(packet_write(replicas, LOAD_PACKET_PLACE));
        replicas->place_sent = true;
        replicas->line_next = 0;
    }
    if (sink->wants_lines && sink->line != replicas->line_next) {
        ftk_buffer_u64(packet, sink->line);
        ftk_buffer_printf(packet, "%s", sink->unit);
        FTK_TRY(packet_write(replicas, LOAD_PACKET_LINE));
    }
    replicas->line_next = sink->line + 1;
    FTK_TRY(record_write(replicas, record, id, replaces));
    replicas->place.row++;
    replicas->shipped++;
out:
    return rc;
}

static ftk_status
replicas_send(struct load_sink *sink)
{
    struct replicas *replicas = sink->state;
    ftk_status rc;

    FTK_TRY(shipment_prepare(replicas));
    if (!replicas->is_settled)
        FTK_TRY(sink__arrow_take(sink, &replicas->packet));
    if (replicas->packet.size > 0)
        FTK_TRY(packet_write(replicas, LOAD_PACKET_TYPES));
    FTK_TRY(sink__marks_changes(sink->txn, &replicas->packet));
    if (replicas->packet.size > 0)
        FTK_TRY(packet_write(replicas, LOAD_PACKET_CHANGE));
    FTK_TRY(packet_write(replicas, LOAD_PACKET_END));
    if (fseek(replicas->shipment, 0, SEEK_SET) != 0)
        FTK_TRY(FTK_FAIL(FTK_IO, "cannot write a temporary file in %s: %s", ftk_temp_dir(),
                         strerror(errno)));
    rc = command_run(replicas, replicas->shipment);
    if (rc == FTK_OK || rc == FTK_IN_DOUBT)
        replicas->queued += replicas->shipped;
    if (rc == FTK_OK)
        replicas->committed = replicas->queued;
out:
    shipment_discard(replicas);
    return rc;
}

static uint64_t
replicas_settle(struct load_sink *sink, uint64_t *committed_out)
{
    struct replicas *replicas = sink->state;

    shipment_discard(replicas);
    replicas->is_settled = true;
    *committed_out = replicas->committed;
    return replicas->queued - replicas->committed;
}

static ftk_status
replicas_place(struct load_sink *sink, const struct load_place *place)
{
    struct replicas *replicas = sink->state;

    replicas->place = place != NULL ? *place : (struct load_place){0};
    replicas->place_sent = false;
    return FTK_OK;
}

static ftk_status
replicas_witnesses(struct load_sink *sink, kiln_slice mark, struct ftk_buffer *values)
{
    ftk_status rc;

    ftk_buffer_u8(values, LOAD_WITNESS_PREFIX);
    ftk_buffer_add(values, mark.data, mark.size);
    FTK_TRY(ftk_buffer_status(values));
    rc = sink__key_fetch(sink, LOAD_MARKS, ftk_buffer_span(values), values);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static void
replicas_release(struct load_sink *sink)
{
    struct replicas *replicas = sink->state;
    struct ftk_buffer *buffers[] = {
        &replicas->output[0],     &replicas->output[1], &replicas->affinities,
        &replicas->known.columns, &replicas->packet,    &replicas->items,
        &replicas->named,         &replicas->bodies,    &replicas->types};

    shipment_discard(replicas);
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        ftk_buffer_release(buffers[i]);
    ftk_free(replicas);
}

ftk_status
load_sink_replicas(struct load_sink *sink, const struct load_route *route)
{
    static const struct load_sink_ops ops = {replicas_start,
                                             replicas_store,
                                             replicas_send,
                                             replicas_settle,
                                             replicas_place,
                                             .witnesses = replicas_witnesses,
                                             .release = replicas_release};
    struct replicas *replicas;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&replicas));
    replicas->sink = sink;
    replicas->route = route;
    FTK_TRY(sink__mirror_open(sink, &ops, replicas));
    if (route->has_marks && !sink->is_dry_run)
        FTK_TRY(writers_wait(replicas));
    FTK_TRY(mirror_fill(replicas));
    rc = sink__mirror_filled(sink);
out:
    return rc;
}
