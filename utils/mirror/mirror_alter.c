/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_alter.c -- sends the mirror's new definitions to the database. */
#include <inttypes.h>

#include "batch/schema_lists.h"
#include "kiln_feed.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_names.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

struct alter {
    struct mirror *mirror;
    kiln_txn *txn;
    bool has_sql;            /* the batch has internal operations */
    struct ftk_buffer named; /* columns */
};

static void
operation_add(struct alter *alter, const char *name, const char *first, const char *second)
{
    const struct ftk_span words[] = {load_text(name), load_text(first), load_text(second)};

    load_sender_define(&alter->mirror->to, words, 3, 0);
}

static ftk_status
defaults_refuse(struct alter *alter, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_container_describe(alter->txn, container, &info);

    if (rc != FTK_OK || !(info.flags & KILN_CONTAINER_DEFAULTS))
        return rc;
    return FTK_FAIL(FTK_INVALID,
                    "container '%.64s' has defaults, which a partitioned database cannot have; "
                    "remove them with kiln container define --defaults {}",
                    info.name);
}

/* The compression and feeds of an import's collections, and the limits of its feed. */
static ftk_status
collections_add(struct alter *alter)
{
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    char name[KILN_COLLECTION_NAME_MAX + 1], limits[2][24];
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    kiln_coll coll = 0;
    ftk_status rc;

    FTK_TRY(kiln_feed_describe(alter->txn, 0, 0, &feed));
    snprintf(limits[0], sizeof(limits[0]), "%" PRIu64, feed.keep_seconds);
    snprintf(limits[1], sizeof(limits[1]), "%" PRIu64, feed.keep_bytes);
    if (feed.sources > 0)
        operation_add(alter, "FEEDKEEP", limits[0], limits[1]);
    while ((rc = kiln_coll_next(alter->txn, coll, name, sizeof(name), &coll)) == FTK_OK) {
        FTK_TRY(kiln_coll_compression(alter->txn, coll, KILN_MEASURE_NONE, &compression));
        if (compression.enabled)
            operation_add(alter, "KEYCOMPRESS", name, "ON");
        FTK_TRY(kiln_feed_describe(alter->txn, 0, coll, &feed));
        if (feed.mode != KILN_FEED_OFF)
            operation_add(alter, "KEYFEED", name, feed.mode == KILN_FEED_OLD ? "OLD" : "ON");
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The partition key that an import gives a new container. */
static ftk_status
imported_key_add(struct alter *alter, kiln_container container)
{
    char name[KILN_NAME_MAX + 1], key[KILN_NAME_MAX + 1];
    struct mirror *mirror = alter->mirror;
    ftk_status rc;

    FTK_TRY(kiln_container_name(alter->txn, container, name, sizeof(name)));
    FTK_TRY(mirror__key_name(mirror, alter->txn, name, key));
    if (key[0] != 0 && utils_mirror_key_name(&mirror->base, name) == NULL)
        operation_add(alter, "PARTITIONKEY", name, key);
out:
    return rc;
}

static ftk_status
tables_add(struct alter *alter)
{
    size_t count = 0;
    ftk_status rc = mirror__tables_add(alter->mirror, alter->txn, &count);

    alter->has_sql = count > 0;
    while (count-- > 0)
        ftk_buffer_u32(&alter->mirror->to.defined, 0);
    return rc;
}

static ftk_status
each_add(struct alter *alter, const struct ftk_buffer *numbers,
         ftk_status (*add)(struct alter *alter, uint32_t number))
{
    const uint64_t *all = (const void *)numbers->bytes;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < numbers->size / sizeof(*all) && rc == FTK_OK; i++)
        rc = add(alter, (uint32_t)all[i]);
    return rc;
}

/* --partition-key NAME, or NAME:TYPE, which also defines the field. */
static ftk_status
key_take(struct alter *alter, const char *given, char name[KILN_NAME_MAX + 2])
{
    const char *colon = strrchr(given, ':');
    kiln_type type = colon != NULL ? load_type_find(colon + 1, strlen(colon + 1)) : 0, found = 0;
    kiln_container container;
    kiln_field field;
    ftk_status rc;

    snprintf(name, KILN_NAME_MAX + 2, "%.*s",
             (int)(type != 0 ? (size_t)(colon - given) : strlen(given)), given);
    FTK_TRY(kiln_container_find(alter->txn, alter->mirror->call->arguments[1], &container));
    rc = kiln_container_field_find(alter->txn, container, name, &field, &found);
    if (rc == FTK_NOTFOUND && type == 0)
        rc = FTK_FAIL(rc, "there is no field '%.64s'; write NAME:TYPE to define it", name);
    else if (type != 0 && type != found)
        rc = kiln_container_field_define(alter->txn, container, name, type, 0, &field);
out:
    return load_error_at(rc, "--partition-key");
}

/* An index that the database has is sent again if this command has defined it too.  The partitions
 * then compare the definitions, and report a build that is unfinished or has failed. */
static ftk_status
operations_add(struct alter *alter)
{
    struct mirror *mirror = alter->mirror;
    const struct utils_call *call = mirror->call;
    const char *key = call->values[UTILS_PARTITION_KEY];
    struct utils_numbers numbers = {{0}, {0}, {0}};
    char name[KILN_NAME_MAX + 2];
    ftk_status rc;

    if (key != NULL)
        FTK_TRY(key_take(alter, key, name));
    FTK_TRY(utils_numbers_take(alter->txn, &numbers));
    FTK_TRY(each_add(alter, &numbers.containers, defaults_refuse));
    FTK_TRY(client_mirror_fields_add(&mirror->to.copy, alter->txn));
    if (key != NULL)
        operation_add(alter, "PARTITIONKEY", call->arguments[1], name);
    FTK_TRY(each_add(alter, &numbers.containers, imported_key_add));
    if (call->command->run == utils_import) {
        FTK_TRY(collections_add(alter));
        FTK_TRY(tables_add(alter));
    }
    rc = client_mirror_indexes_add(&mirror->to.copy, alter->txn,
                                   call->command->run == utils_index_define ? call->arguments[1]
                                                                            : NULL);
    if (rc == FTK_UNSUPPORTED) /* the command reports every refusal as INVALID */
        rc = FTK_FAIL(FTK_INVALID, "%s", ftk_error_last()->text);
out:
    utils_numbers_release(&numbers);
    return rc;
}

ftk_status
mirror__schema_send(struct mirror *mirror, kiln_txn *txn)
{
    struct alter alter = {.mirror = mirror, .txn = txn};
    const ftk_status rc = operations_add(&alter);

    return rc == FTK_OK ? load_sender_alter(&mirror->to, alter.has_sql) : rc;
}

/* The arguments are NAME:TYPE.  A load no longer widens these fields.  Only a schema with lists
 * needs to be told so, and a stored guess (sink_schema.c) is deleted. */
ftk_status
mirror__field_declare(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const char *local = call->values[UTILS_CONTAINER];
    const struct partition_schema *schema = &mirror->to.schema;
    const struct partition_container *container =
        local != NULL ? partition_container_find(schema, load_text(local)) : NULL;
    struct ftk_buffer named = {0};
    kiln_reply *reply = NULL;
    char key[LOAD_NUMBER_BYTES];
    ftk_status rc;

    FTK_TRY(mirror__schema_send(mirror, txn));
    for (int i = 1; i < call->argument_count; i++) {
        const char *name = call->arguments[i], *colon = strrchr(name, ':');
        const struct partition_field *field = partition_field_find(
            schema, container != NULL ? container->id : 0,
            (struct ftk_span){(const uint8_t *)name, colon != NULL ? (size_t)(colon - name) : 0});

        if (field == NULL || colon == NULL || (field->container != 0) != (local != NULL))
            continue;
        snprintf(key, sizeof(key), LOAD_GUESS_PREFIX "%" PRIu32, field->number);
        MIRROR_ADD(mirror, load_text("KEYDELETE"), load_text(UTILS_LOADS), load_text(key));
        FTK_TRY(mirror__split(mirror, &reply));
        if (partition_column_of(schema, 0, field->number) != NULL && strcmp(colon, ":any") != 0)
            schema_named_write(&named, (struct schema_named){.column.flags = SCHEMA_NAMED_DEFINED,
                                                             .name = field->name});
    }
    FTK_TRY(ftk_buffer_status(&named));
    if (named.size > 0)
        load_sender_list(&mirror->to, local != NULL ? local : "", ftk_buffer_span(&named));
    rc = load_sender_alter(&mirror->to, true);
out:
    kiln_client_reply_free(reply);
    ftk_buffer_release(&named);
    return rc;
}

/* The columns that an import has set. */
static kiln_status
column_write(void *context, const kiln_column_info *given)
{
    struct alter *alter = context;
    kiln_field_info info = {.size = sizeof(info)};
    kiln_column_info column = *given;
    const kiln_status rc = kiln_field_describe(alter->txn, column.field, &info);
    const bool is_inferred = (info.flags & KILN_FIELD_INFERRED) != 0;

    column.flags &= (uint8_t)~KILN_COLUMN_USED;
    column.flags |= is_inferred ? SCHEMA_NAMED_INFERRED : 0;
    column.flags |= column.parent == 0 && column.first_id != 0 ? SCHEMA_NAMED_BROUGHT : 0;
    if (is_inferred || column.type != column.base || column.parent == 0)
        schema_named_write(&alter->named, (struct schema_named){column, .name = info.name});
    return rc;
}

ftk_status
mirror__columns_send(struct mirror *mirror, kiln_txn *txn, kiln_container container)
{
    struct alter alter = {.mirror = mirror, .txn = txn};
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(kiln_container_name(txn, container, name, sizeof(name)));
    FTK_TRY(
        kiln_columns_each(txn, container, &(kiln_column_visitor){column_write, .context = &alter}));
    FTK_TRY(ftk_buffer_status(&alter.named));
    if (alter.named.size > 0)
        load_sender_list(&mirror->to, name, ftk_buffer_span(&alter.named));
    rc = load_sender_alter(&mirror->to, true);
out:
    ftk_buffer_release(&alter.named);
    return rc;
}

ftk_status
mirror__drop_send(struct mirror *mirror, kiln_txn *txn)
{
    bool of_index = strcmp(mirror->call->command->name, "index drop") == 0;
    kiln_reply *reply = NULL;
    ftk_status rc;

    (void)txn;
    MIRROR_ADD(mirror, load_text(of_index ? "DROPINDEX" : "DROPCONTAINER"),
               load_text(mirror->call->arguments[1]));
    rc = mirror__transact(mirror, &reply);
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
mirror__expiry_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const kiln_reply *rows;
    kiln_reply *reply = NULL;
    int64_t lag_seconds = 0;
    ftk_status rc = FTK_OK;

    (void)txn;
    if (mirror->call->argument_count > 1)
        return rc;
    if (utils_given(mirror->call, UTILS_ACCEPT_CLOCK)) {
        MIRROR_ADD(mirror, load_text("ACCEPTCLOCK"));
        FTK_TRY(mirror__split(mirror, &reply));
    }
    FTK_TRY(mirror__listing_fetch(mirror));
    rows = mirror__list(mirror, "containers");
    for (size_t i = 0; i < rows->count && lag_seconds == 0; i++) {
        const kiln_reply *lag = client_reply_find(&rows->elements[i], "expiry_lag");

        lag_seconds = lag != NULL ? lag->integer : 0;
    }
    if (lag_seconds > 0)
        utils_complain(mirror->call,
                       "warning: %s is %" PRId64 " seconds behind the system "
                       "clock, which has jumped; if the clock is right, use --accept-clock",
                       mirror->replicas != NULL ? "expiry" : "the expiry of a partition",
                       lag_seconds);
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
mirror__compress_send(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const char *name = call->arguments[1];
    const char *mode = utils_given(call, UTILS_OFF)       ? "OFF"
                       : utils_given(call, UTILS_RETRAIN) ? "RETRAIN"
                                                          : "ON";
    bool is_collection = kiln_coll_open(txn, name, 0, &(kiln_coll){0}) == KILN_OK;
    kiln_reply *reply = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, load_text(is_collection ? "KEYCOMPRESS" : "COMPRESS"), load_text(name),
               load_text(mode));
    rc = mirror__transact(mirror, &reply);
    kiln_client_reply_free(reply);
    if (rc == FTK_OK && is_collection && mirror->replicas == NULL &&
        mirror__row(mirror, "collections", name) == NULL)
        rc = mirror__collection_create(mirror, name);
    return rc;
}
