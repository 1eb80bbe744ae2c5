/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/load_receive.c -- see load_receive.h. */
#include "utils/commands/load_receive.h"

#include <inttypes.h>
#include <string.h>

#include "batch/batch_sql.h"
#include "batch/batch_witness.h"
#include "batch/schema_lists.h"
#include "engine/records/store/records_loader.h"
#include "load/base/kiln_value.h"
#include "load/load_marks.h"
#include "load/sink/kiln_shipment.h"
#include "load/sink/load_sender.h"
#include "load/sink/load_sink.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/base/kiln_terminal.h"
#include "utils/formats/kiln_columnar.h"

struct receiver {
    const struct utils_call *call;
    struct utils_session session;
    kiln_container container; /* 0: there is none */
    struct load_sink sink;
    kiln_record *record, *decoded;
    struct ftk_buffer packet, items, settings;
    /* A word for each field.  In a description: its LOAD_FIELD_USED flags.  In a shipment, by the
     * client's number: the database's number. */
    struct ftk_buffer fields;
    struct ftk_buffer types; /* of a shipment's fields */
    bool renumbers;          /* one of those has another number or type here */
    bool has_lists;          /* the client names the types of its columns */
    struct schema_types cached;
    char file[128]; /* of the next record, or its end */
    char unit[16];
    uint64_t row;
    bool is_own;       /* in a description: the columns at hand are the container's */
    ftk_status status; /* of a callback */
};

/* NULL: the number is too high, or memory is short. */
static uint32_t *
word_of(struct receiver *receiver, uint32_t field)
{
    while (field < LOAD_FIELDS_MAX && !receiver->fields.failed &&
           receiver->fields.size / sizeof(uint32_t) <= field)
        ftk_buffer_u32(&receiver->fields, 0);
    return field < receiver->fields.size / sizeof(uint32_t)
               ? (uint32_t *)(void *)receiver->fields.bytes + field
               : NULL;
}

/* ---- the description ---- */

static kiln_status
column_note(void *context, const kiln_column_info *column)
{
    struct receiver *receiver = context;
    uint32_t *flags = word_of(receiver, column->field);

    if (flags != NULL)
        *flags |= receiver->is_own ? LOAD_FIELD_USED : LOAD_FIELD_USED_ELSEWHERE;
    return KILN_OK;
}

static kiln_status
scan_poll(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return utils_interrupt_status();
}

/* Another container without a list is not read, because the database decides again when it gets a
 * definition. */
static int
container_note(void *context, const kiln_container_info *info)
{
    struct receiver *receiver = context;

    receiver->is_own = info->container == receiver->container;
    receiver->status =
        kiln_columns_each(receiver->session.txn, info->container,
                          &(kiln_column_visitor){column_note, receiver->is_own ? scan_poll : NULL,
                                                 .context = receiver});
    return receiver->status != FTK_OK;
}

static ftk_status
details_write(struct receiver *receiver, const kiln_field_info *info, bool is_used)
{
    const struct load_target *target = &receiver->sink.target;
    kiln_column_info column;
    const ftk_status rc =
        kiln_column_describe(receiver->session.txn, receiver->container, info->field, &column);
    const bool has_traits = (info->flags & KILN_FIELD_INFERRED) != 0 || column.type != column.base;

    ftk_buffer_u8(&receiver->packet, column.base);
    ftk_buffer_u8(&receiver->packet, (uint8_t)column.type);
    ftk_buffer_u8(&receiver->packet,
                  (uint8_t)((has_traits ? column.flags & KILN_COLUMN_DECLARED : 0) |
                            (column.flags & KILN_COLUMN_TABULAR) |
                            (is_used ? KILN_COLUMN_USED : 0)));
    ftk_buffer_u8(&receiver->packet, column.origin);
    ftk_buffer_u8(&receiver->packet, target->is_table && info->container != 0
                                         ? (uint8_t)target->affinity(target->context, info->field)
                                         : 0);
    return rc == FTK_OK ? load_packet_write(stdout, LOAD_PACKET_DETAILS, &receiver->packet) : rc;
}

static int
field_describe(void *context, const kiln_field_info *info)
{
    struct receiver *receiver = context;
    const uint32_t *used = word_of(receiver, info->field);
    const bool is_foreign = info->container != 0 && info->container != receiver->container;

    ftk_buffer_u32(&receiver->packet, info->field);
    ftk_buffer_u8(&receiver->packet, (uint8_t)info->type);
    ftk_buffer_u8(&receiver->packet,
                  (uint8_t)((info->container != 0 ? LOAD_FIELD_LOCAL : 0) |
                            (info->flags & KILN_FIELD_INFERRED ? LOAD_FIELD_INFERRED : 0) |
                            (is_foreign     ? LOAD_FIELD_USED_ELSEWHERE
                             : used != NULL ? *used
                                            : 0)));
    ftk_buffer_add(&receiver->packet, info->name, strlen(info->name));
    receiver->status = load_packet_write(stdout, LOAD_PACKET_FIELD, &receiver->packet);
    if (receiver->status == FTK_OK && !is_foreign)
        receiver->status =
            details_write(receiver, info, used != NULL && (*used & LOAD_FIELD_USED) != 0);
    return receiver->status != FTK_OK;
}

/* The key of a progress row begins with the container's name and a zero byte. */
static bool
is_progress_key(const struct receiver *receiver, const void *key, size_t size)
{
    const char *name = receiver->call->arguments[1];

    return size > strlen(name) && memcmp(key, name, strlen(name) + 1) == 0;
}

static ftk_status
progress_describe(struct receiver *receiver)
{
    const char *name = receiver->call->arguments[1];
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(receiver->session.txn, UTILS_LOADS, 0, &coll));
    FTK_TRY(kiln_cursor_open(receiver->session.txn, coll, 0, &cursor));
    for (rc = kiln_cursor_seek(cursor, name, strlen(name) + 1); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (!is_progress_key(receiver, key.data, key.size))
            break;
        load_change_write(
            &receiver->packet,
            (struct load_change){.key = {key.data, key.size},
                                 .value = {value.size > 0 ? value.data : key.data, value.size}});
        FTK_TRY(load_packet_write(stdout, LOAD_PACKET_CHANGE, &receiver->packet));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
describe(struct receiver *receiver)
{
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn = receiver->session.txn;
    uint64_t count;
    ftk_status rc = kiln_container_find(txn, receiver->call->arguments[1], &receiver->container);

    if (rc != FTK_NOTFOUND) {
        FTK_TRY(rc);
        FTK_TRY(load_sink_start(&receiver->sink, false));
        FTK_TRY(kiln_container_count(txn, receiver->container, &count));
        FTK_TRY(
            kiln_container_compression(txn, receiver->container, KILN_MEASURE_NONE, &compression));
        ftk_buffer_u64(&receiver->packet, count);
        ftk_buffer_u8(&receiver->packet, compression.enabled != 0);
        FTK_TRY(load_packet_write(stdout, LOAD_PACKET_CONTAINER, &receiver->packet));
    }
    ftk_buffer_u8(&receiver->packet, receiver->sink.target.is_table);
    FTK_TRY(load_packet_write(stdout, LOAD_PACKET_VERSION, &receiver->packet));
    rc = kiln_container_each(txn, container_note, receiver);
    FTK_TRY(receiver->status != FTK_OK ? receiver->status : rc);
    rc = kiln_field_each(txn, field_describe, receiver);
    FTK_TRY(receiver->status != FTK_OK ? receiver->status : rc);
    rc = progress_describe(receiver);
out:
    return rc;
}

/* ---- a shipment ---- */

static ftk_status
field_store(struct receiver *receiver, struct ftk_reader *reader)
{
    const uint32_t given = ftk_reader_u32(reader);
    uint32_t *number = word_of(receiver, given);
    const kiln_type type = ftk_reader_u8(reader);
    const uint8_t flags = ftk_reader_u8(reader);
    const char *name = (const char *)reader->left.bytes;
    kiln_txn *txn = receiver->session.txn;
    kiln_type stored;
    ftk_status rc = FTK_OK;

    if (reader->failed || number == NULL || given == 0 || type > KILN_ANY)
        return load_packet_malformed();
    const bool infers = (flags & LOAD_FIELD_INFERRED) != 0;

    receiver->has_lists = (flags & LOAD_FIELD_LISTED) != 0;
    if ((flags & LOAD_FIELD_CHANGED) != 0)
        rc = kiln_container_field_define(
            txn, receiver->container, name, type,
            (infers ? KILN_FIELD_INFERRED : 0) |
                (type == KILN_ANY || (infers && !receiver->has_lists) ? KILN_FIELD_WIDEN : 0) |
                ((flags & LOAD_FIELD_LOCAL) != 0 ? KILN_FIELD_LOCAL : 0),
            number);
    FTK_TRY(rc == FTK_EXISTS && receiver->has_lists ? FTK_OK : rc); /* another load was first */
    rc = kiln_container_field_find(txn, receiver->container, name, number, &stored);
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc); /* it was dropped, and may not be needed */
    receiver->renumbers |= *number != given || (stored != type && stored != KILN_ANY);
    load_packet_type_note(&receiver->types, given, (uint8_t)type);
    rc = ftk_buffer_status(&receiver->types);
out:
    return rc;
}

/* With `singly`, it converts the column at once, or else widens it. */
static ftk_status
column_take(struct receiver *receiver, struct schema_named *named, bool singly)
{
    const kiln_container container = receiver->container;
    kiln_column_info *column = &named->column, stored, step;
    kiln_txn *txn = receiver->session.txn;
    ftk_status rc;

    FTK_TRY(kiln_container_field_find(txn, container, named->name, &column->field, NULL));
    FTK_TRY(kiln_column_describe(txn, container, column->field, &stored));
    if ((stored.flags & KILN_COLUMN_USED) != 0)
        FTK_TRY(schema_named_merge(named, stored));
    receiver->renumbers |=
        column->type != 0 && column->type != stored.type && column->type != KILN_ANY;
    step = *column;
    step.flags &= KILN_COLUMN_DECLARED;
    if (singly && (rc = kiln_columns_set(txn, container, &step, 1)) == FTK_CONSTRAINT)
        rc = load_error_at(schema_named_widen(named), "column '%.64s'", named->name);
out:
    return rc;
}

static ftk_status
columns_store(struct receiver *receiver, struct ftk_reader reader, bool singly)
{
    struct ftk_buffer *columns = &receiver->items;
    struct schema_named named;
    ftk_status rc;

    ftk_buffer_clear(columns);
    memset(receiver->cached.slots, 0, sizeof(receiver->cached.slots));
    while (schema_named_read(&reader, &named)) {
        FTK_TRY(column_take(receiver, &named, singly));
        named.column.flags |= KILN_COLUMN_LAST;
        ftk_buffer_add(columns, &named.column, sizeof(named.column));
    }
    FTK_TRY(reader.failed ? load_packet_malformed() : ftk_buffer_status(columns));
    rc = kiln_columns_set(receiver->session.txn, receiver->container, (void *)columns->bytes,
                          columns->size / sizeof(named.column));
out:
    return rc;
}

static ftk_status
given_store(struct receiver *receiver, struct ftk_reader *reader)
{
    struct load_target *target = &receiver->sink.target;

    load_target_restart(target);
    target->is_lenient = ftk_reader_u8(reader) != 0;
    while (reader->left.size > 0 && !reader->failed) {
        const uint32_t *number = word_of(receiver, ftk_reader_u32(reader));

        ftk_buffer_u32(&target->given, number != NULL ? *number : 0);
    }
    return reader->failed ? load_packet_malformed() : ftk_buffer_status(&target->given);
}

/* From receiver->items to receiver->record, with the database's numbers and types. */
static ftk_status
record_renumber(struct receiver *receiver)
{
    const uint32_t *numbers = (const void *)receiver->fields.bytes;
    kiln_item *items = (void *)receiver->items.bytes;
    const size_t count = receiver->items.size / sizeof(*items);

    for (kiln_item *item = items; item < items + count; item++) {
        if (item->field == 0)
            continue;
        if (item->field >= receiver->fields.size / sizeof(*numbers) || numbers[item->field] == 0)
            return FTK_FAIL(FTK_NOTFOUND, "one of its fields was dropped during the load");
        item->field = numbers[item->field];
    }
    if (receiver->has_lists && !receiver->sink.target.is_table &&
        schema_items_fit(receiver->session.txn, receiver->container, &receiver->cached, items,
                         count) != FTK_OK)
        return ftk_error_last()->status;
    kiln_record_clear(receiver->record);
    return count > 0 ? kiln_record_append(receiver->record, items, count) : FTK_OK;
}

/* It takes the whole reader, or one body from it. */
static ftk_status
record_store(struct receiver *receiver, struct ftk_reader *reader, bool is_body)
{
    const uint64_t id = ftk_reader_varint(reader);
    const uint8_t scope = ftk_reader_u8(reader);
    const bool replaces = id != 0 ? scope != LOAD_REPLACES_NOTHING : scope == LOAD_REPLACES_BY_KEY;
    const struct ftk_span bytes =
        ftk_reader_span(reader, is_body ? ftk_reader_varint(reader) : reader->left.size);
    const kiln_slice types = {receiver->types.bytes, receiver->types.size};
    const bool renumbers = !is_body || receiver->renumbers;
    kiln_record *record = renumbers ? receiver->decoded : receiver->record;
    ftk_status rc = FTK_OK;

    receiver->row++;
    if (!reader->failed)
        rc = is_body ? (ftk_status)records_loader_decode(record, types,
                                                         (kiln_slice){bytes.bytes, bytes.size})
                     : batch_sql_items_read(bytes, &receiver->items);
    if (reader->failed || rc != FTK_OK)
        FTK_TRY(rc == FTK_NOMEM ? rc : load_packet_malformed());
    if (is_body && renumbers)
        FTK_TRY(load_items_take(record, &receiver->items));
    if (renumbers)
        FTK_TRY(record_renumber(receiver));
    rc = load_sink_store(&receiver->sink, receiver->record, id, replaces);
out:
    if (rc == FTK_OK)
        return rc;
    return load_error_at(rc, "%s%s %" PRIu64, receiver->file, receiver->unit, receiver->row);
}

/* The file that a shipment leaves unfinished has its last record. */
static ftk_status
witness_store(struct receiver *receiver, kiln_coll coll, struct load_change change)
{
    struct ftk_buffer *key = &receiver->items;
    kiln_txn *txn = receiver->session.txn;
    ftk_status rc;

    ftk_buffer_clear(key);
    ftk_buffer_u8(key, LOAD_WITNESS_PREFIX);
    ftk_buffer_add(key, change.key.bytes, change.key.size);
    FTK_TRY(ftk_buffer_status(key));
    if (change.value.bytes == NULL || !load_mark_is_open(change.value))
        rc = kiln_delete(txn, coll, key->bytes, key->size);
    else if (receiver->sink.id_stored != 0)
        rc = batch_witness_store(txn, receiver->container, receiver->sink.id_stored, coll,
                                 ftk_buffer_span(key));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
change_store(struct receiver *receiver, kiln_coll coll, struct load_change change)
{
    kiln_txn *txn = receiver->session.txn;
    kiln_slice stored = {0};
    ftk_status rc;

    if (!is_progress_key(receiver, change.key.bytes, change.key.size))
        return load_packet_malformed();
    rc = kiln_get(txn, coll, change.key.bytes, change.key.size, &stored);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if ((rc == FTK_OK) != (change.old.bytes != NULL) ||
        ftk_bytes_compare(stored.data, stored.size, change.old.bytes, change.old.size) != 0)
        return FTK_FAIL(FTK_CONFLICT,
                        "another command is loading the same file; let that one finish");
    if ((rc = witness_store(receiver, coll, change)) != FTK_OK)
        return rc;
    if (change.value.bytes == NULL)
        return kiln_delete(txn, coll, change.key.bytes, change.key.size);
    return kiln_put(txn, coll, change.key.bytes, change.key.size, change.value.bytes,
                    change.value.size, 0);
}

static ftk_status
changes_store(struct receiver *receiver, struct ftk_reader *reader)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(receiver->session.txn, UTILS_LOADS, KILN_COLL_CREATE, &coll);

    while (rc == FTK_OK && reader->left.size > 0) {
        const struct load_change change = load_change_read(reader);

        rc = reader->failed ? load_packet_malformed() : change_store(receiver, coll, change);
    }
    return rc;
}

static ftk_status
types_store(struct receiver *receiver, struct ftk_span types)
{
    const char *name = receiver->call->arguments[1];
    kiln_txn *txn = receiver->session.txn;
    kiln_coll coll;
    const kiln_status rc = kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_COLL_CREATE, &coll);

    return rc == KILN_OK ? kiln_put(txn, coll, name, strlen(name), types.bytes, types.size, 0) : rc;
}

static ftk_status
packet_store(struct receiver *receiver, enum load_packet kind)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&receiver->packet)};
    ftk_status rc = FTK_OK;

    switch (kind) {
    case LOAD_PACKET_FIELD: return field_store(receiver, &reader);
    case LOAD_PACKET_COLUMNS:
        rc = columns_store(receiver, reader, false);
        return rc == FTK_CONSTRAINT ? columns_store(receiver, reader, true) : rc;
    case LOAD_PACKET_GIVEN: return given_store(receiver, &reader);
    case LOAD_PACKET_CHANGE: return changes_store(receiver, &reader);
    case LOAD_PACKET_TYPES: return types_store(receiver, reader.left);
    case LOAD_PACKET_PLACE:
        receiver->row = ftk_reader_u64(&reader);
        if (reader.failed)
            return load_packet_malformed();
        snprintf(receiver->file, sizeof(receiver->file), "%s%s",
                 (const char *)reader.left.bytes +
                     (reader.left.size > 100 ? reader.left.size - 100 : 0),
                 reader.left.size > 0 ? ": " : "");
        return FTK_OK;
    case LOAD_PACKET_LINE:
        receiver->row = ftk_reader_u64(&reader) - 1;
        if (reader.failed)
            return load_packet_malformed();
        snprintf(receiver->unit, sizeof(receiver->unit), "%s", (const char *)reader.left.bytes);
        return FTK_OK;
    case LOAD_PACKET_RECORD: return record_store(receiver, &reader, false);
    case LOAD_PACKET_BODIES:
        while (rc == FTK_OK && reader.left.size > 0)
            rc = record_store(receiver, &reader, true);
        return rc;
    default: return load_packet_malformed();
    }
}

static ftk_status
store(struct receiver *receiver)
{
    const struct utils_call *call = receiver->call;
    struct load_sink *sink = &receiver->sink;
    enum load_packet kind;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&receiver->record));
    FTK_TRY(kiln_record_new(&receiver->decoded));
    FTK_TRY(load_packet_read(stdin, &kind, &receiver->packet));
    if (kind == LOAD_PACKET_SETTINGS) {
        ftk_buffer_printf(&receiver->settings, "%s", (const char *)receiver->packet.bytes);
        FTK_TRY(ftk_buffer_status(&receiver->settings));
        sink->sql_settings = (const char *)receiver->settings.bytes;
        FTK_TRY(load_packet_read(stdin, &kind, &receiver->packet));
    }
    FTK_TRY(load_sink_start(sink, utils_given(call, UTILS_CREATE)));
    receiver->container = sink->target.container;
    if (utils_given(call, UTILS_COMPRESS))
        FTK_TRY(kiln_container_compress(sink->txn, receiver->container, KILN_COMPRESS_ON));
    while (kind != LOAD_PACKET_END) {
        FTK_TRY(utils_interrupt_status());
        FTK_TRY(packet_store(receiver, kind));
        FTK_TRY(load_packet_read(stdin, &kind, &receiver->packet));
    }
    rc = load_sink_commit(sink, 0);
out:
    return rc;
}

static ftk_status
session_commit(void *session, uint64_t count)
{
    (void)count;
    return utils_txn_commit(session);
}

static void
session_abort(void *session)
{
    utils_txn_abort(session);
}

/* ---- the commands ---- */

static int
receiver_run(const struct utils_call *call)
{
    const bool stores = call->command == &load_store_command;
    struct receiver receiver = {.call = call, .cached.fits_all = true, .unit = "record"};
    int result = utils_begin_database(call, stores ? KILN_WRITE : KILN_READ, &receiver.session);
    ftk_status rc;

    if (result != UTILS_OK)
        return result;
    receiver.sink =
        (struct load_sink){.name = call->arguments[1],
                           .sql_options = utils_sql_options(),
                           .host = {NULL, session_commit, session_abort, &receiver.session},
                           .db = receiver.session.db,
                           .txn = receiver.session.txn};
    rc = stores ? store(&receiver) : describe(&receiver);
    ftk_buffer_clear(&receiver.packet);
    if (rc != FTK_OK) {
        ftk_buffer_u32(&receiver.packet, (uint32_t)rc);
        ftk_buffer_printf(&receiver.packet, "%s",
                          ftk_error_last()->status == rc ? ftk_error_last()->text
                                                         : kiln_status_text(rc));
    }
    load_sink_release(&receiver.sink);
    ftk_buffer_release(&receiver.settings);
    (void)load_packet_write(stdout, rc == FTK_OK ? LOAD_PACKET_END : LOAD_PACKET_ERROR,
                            &receiver.packet);
    kiln_record_free(receiver.record);
    kiln_record_free(receiver.decoded);
    ftk_buffer_release(&receiver.types);
    ftk_buffer_release(&receiver.packet);
    ftk_buffer_release(&receiver.items);
    ftk_buffer_release(&receiver.fields);
    return utils_end(call, &receiver.session, rc == FTK_OK ? UTILS_OK : UTILS_FAILED);
}

const struct utils_command load_describe_command = {
    "LOADER DESCRIBE", "DIR CONTAINER", "", 2, 2, "create", receiver_run, UTILS_SERVED_READ};
const struct utils_command load_store_command = {
    "LOADER STORE", "DIR CONTAINER", "", 2, 2, "create compress", receiver_run, UTILS_SERVED_WRITE};

const struct utils_command *
load_command_find(const char *first, const char *second)
{
    if (strcmp(first, "LOADER") != 0)
        return NULL;
    if (strcmp(second, "DESCRIBE") == 0)
        return &load_describe_command;
    return strcmp(second, "STORE") == 0 ? &load_store_command : NULL;
}
