/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_guesses.c -- inferred types and their widening, for a load through a mirror.
 *
 * A partitioned schema does not say which types were inferred.  So a load stores a row in
 * UTILS_LOADS for each field whose type it has guessed, and the next load marks those fields in its
 * mirror.  A field that the loader widens in the mirror is then widened in all partitions.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "protocol/partitions/partition_page.h"
#include "utils/formats/kiln_value.h"
#include "utils/mirror/mirror_internal.h"
#include "utils/mirror/mirror_tallies.h"

#define GUESS_PREFIX "{0}g"

enum { KEY_BYTES = 16, OPERATIONS_MAX = 1000 };

/* ---- the types that the database has ---- */

ftk_status
mirror__type_note(struct mirror *mirror, kiln_field field, kiln_type type)
{
    while (!mirror->types.failed && mirror->types.size <= field)
        ftk_buffer_u8(&mirror->types, 0);
    if (!mirror->types.failed)
        mirror->types.bytes[field] = (uint8_t)type;
    return ftk_buffer_status(&mirror->types);
}

kiln_type
mirror__type_known(const struct mirror *mirror, kiln_field field)
{
    return field < mirror->types.size ? mirror->types.bytes[field] : 0;
}

/* The engine widens a shared field only if the container uses it, and otherwise hides it. */
ftk_status
mirror__fields_use(kiln_txn *txn, kiln_container container, const struct ftk_buffer *fields)
{
    kiln_field_info info = {.size = sizeof(info)};
    kiln_record *record = NULL;
    uint64_t id = 0;
    ftk_status rc = ftk_buffer_status(fields);

    if (rc != FTK_OK || fields->size == 0)
        return rc;
    FTK_TRY(kiln_record_new(&record));
    for (size_t at = 0; at < fields->size; at += sizeof(kiln_field)) {
        FTK_TRY(kiln_field_describe(txn, ftk_get_le32(fields->bytes + at), &info));
        kiln_item item = {.field = info.field,
                          .type = info.type != KILN_ANY ? info.type : KILN_INT};

        if (item.type == KILN_TEXT || item.type == KILN_BYTES)
            item.data = (kiln_slice){"", 0};
        FTK_TRY(kiln_record_append(record, &item, 1));
    }
    rc = kiln_record_add(txn, container, record, &id);
out:
    kiln_record_free(record);
    return rc;
}

/* ---- in ---- */

static struct ftk_span
key_write(uint32_t number, char key[KEY_BYTES])
{
    snprintf(key, KEY_BYTES, GUESS_PREFIX "%" PRIu32, number);
    return mirror__text(key);
}

ftk_status
mirror__guesses_fetch(struct mirror *mirror)
{
    struct partition_schema *schema = &mirror->schema;
    struct mirror_ledger ledger = {0};
    struct ftk_buffer rows = {0};
    struct ftk_reader reader;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->field_count; i++)
        FTK_TRY(
            mirror__type_note(mirror, schema->fields[i].number, (kiln_type)schema->fields[i].type));
    if (schema->field_count == 0 ||
        (mirror->call->argument_count < 3 && !utils_given(mirror->call, UTILS_CREATE)))
        goto out;
    FTK_TRY(mirror__ledger_open(&ledger, mirror->client, &mirror->options));
    FTK_TRY(mirror__ledger_read(&ledger, GUESS_PREFIX, &rows));
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        (void)partition_span_get(&reader);
        struct ftk_reader value = {.left = partition_span_get(&reader)};
        const struct partition_field *field = partition_field_of(schema, ftk_reader_u32(&value));

        if (field != NULL && field->type != PARTITION_ANY)
            schema->fields[field - schema->fields].inferred = true;
    }
out:
    mirror__ledger_close(&ledger);
    ftk_buffer_release(&rows);
    return rc;
}

/* Which containers use a guessed field is not stored, so all that see it count as its users. */
ftk_status
mirror__guesses_use(struct mirror *mirror, kiln_txn *txn)
{
    const struct partition_schema *schema = &mirror->schema;
    struct ftk_buffer fields = {0};
    ftk_status rc = FTK_OK;

    for (uint32_t c = 0; c < schema->container_count && rc == FTK_OK; c++) {
        const struct partition_container *container = &schema->containers[c];

        if (mirror__is_declared(mirror, container->name))
            continue;
        ftk_buffer_clear(&fields);
        for (const struct partition_field *field = schema->fields;
             field < schema->fields + schema->field_count; field++)
            if (field->inferred && field->container == 0 &&
                partition_field_find(schema, container->id, mirror__text(field->name)) == field)
                ftk_buffer_u32(&fields, field->number);
        rc = mirror__fields_use(txn, container->id, &fields);
    }
    ftk_buffer_release(&fields);
    return rc;
}

/* ---- out ---- */

static ftk_status
action_send(struct mirror *mirror, const kiln_client_call *options, const char *action,
            uint32_t number)
{
    char text[MIRROR_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc;

    client_batch_sql_schema(mirror->batch, action, mirror__text(mirror->call->arguments[1]),
                            mirror__number(text, number), mirror__text(""));
    rc = mirror__plain(client_schema_send(mirror->client, mirror->batch, options, &reply));
    kiln_client_batch_clear(mirror->batch);
    kiln_client_reply_free(reply);
    return rc;
}

/* COLUMNS changes nothing, and only a node that has WIDEN accepts it. */
static ftk_status
field_widen(struct mirror *mirror, const kiln_client_call *options, const kiln_field_info *info)
{
    ftk_status rc = action_send(mirror, options, "COLUMNS", 0);

    if (rc == FTK_INVALID)
        rc = FTK_FAIL(FTK_VERSION, "the cluster's leader runs an earlier release; upgrade it");
    if (rc == FTK_OK)
        rc = action_send(mirror, options, "WIDEN",
                         client_mirror_field_number(&mirror->copy, info->field));
    return utils_error_at(rc, "cannot widen field '%.64s'", info->name);
}

static int
field_note(void *context, const kiln_field_info *info)
{
    ftk_buffer_u32(context, info->field);
    return 0;
}

ftk_status
mirror__guesses_send(struct mirror *mirror, kiln_txn *txn)
{
    kiln_field_info info = {.size = sizeof(info)};
    struct mirror_ledger ledger = {0};
    struct ftk_buffer fields = {0};
    size_t operations = 0;
    char key[KEY_BYTES];
    uint8_t value[4];
    ftk_status rc;

    FTK_TRY(mirror__ledger_open(&ledger, mirror->client, &mirror->options));
    FTK_TRY(kiln_field_each(txn, field_note, &fields));
    FTK_TRY(ftk_buffer_status(&fields));
    for (size_t at = 0; at < fields.size; at += sizeof(kiln_field)) {
        FTK_TRY(kiln_field_describe(txn, ftk_get_le32(fields.bytes + at), &info));
        const kiln_type known = mirror__type_known(mirror, info.field);

        FTK_ASSERT(known == 0 || known == info.type || info.type == KILN_ANY);
        if (known != 0 && known != info.type)
            FTK_TRY(field_widen(mirror, &ledger.options, &info));
        FTK_TRY(mirror__type_note(mirror, info.field, info.type));
        if (known != 0 || !(info.flags & KILN_FIELD_INFERRED))
            continue;
        ftk_put_le32(value, client_mirror_field_number(&mirror->copy, info.field));
        mirror__ledger_add(&ledger, "KEYPUT", key_write(ftk_get_le32(value), key),
                           (struct ftk_span){value, sizeof(value)});
        if (++operations % OPERATIONS_MAX == 0)
            FTK_TRY(mirror__ledger_run(&ledger, NULL));
    }
    if (operations % OPERATIONS_MAX != 0)
        rc = mirror__ledger_run(&ledger, NULL);
out:
    mirror__ledger_close(&ledger);
    ftk_buffer_release(&fields);
    return rc;
}

/* The arguments are NAME:TYPE. */
ftk_status
mirror__field_declare(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const char *local = call->values[UTILS_CONTAINER];
    const struct partition_container *container =
        local != NULL ? partition_container_find(&mirror->schema, mirror__text(local)) : NULL;
    struct mirror_ledger ledger = {0};
    char key[KEY_BYTES];
    ftk_status rc;

    FTK_TRY(mirror__schema_send(mirror, txn));
    FTK_TRY(mirror__ledger_open(&ledger, mirror->client, &mirror->options));
    for (int i = 1; i < call->argument_count; i++) {
        const char *name = call->arguments[i], *colon = strrchr(name, ':');
        const struct partition_field *field = partition_field_find(
            &mirror->schema, container != NULL ? container->id : 0,
            (struct ftk_span){(const uint8_t *)name, colon != NULL ? (size_t)(colon - name) : 0});

        if (field == NULL || (field->container != 0) != (local != NULL))
            continue;
        mirror__ledger_add(&ledger, "KEYDELETE", key_write(field->number, key),
                           (struct ftk_span){0});
        FTK_TRY(mirror__ledger_run(&ledger, NULL));
    }
out:
    mirror__ledger_close(&ledger);
    return rc;
}
