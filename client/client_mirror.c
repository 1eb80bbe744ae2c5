/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_mirror.c -- see client_mirror.h. */
#include "client/client_mirror.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/batch_sql.h"
#include "client/client.h"
#include "engine/api/api_unbound.h"
#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "internal/kiln_frontend.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "protocol/partitions/partition_columns.h"
#include "protocol/partitions/partition_settings.h"
#include "sql/sql_partitions.h"

static kiln_status
key_draw(void *unused, uint8_t *key_out)
{
    (void)unused;
    ftk_random_system(key_out, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

ftk_status
client_mirror_open(const char *dir, bool conceals, uint64_t memory_bytes_max, kiln_db **db_out)
{
    const kiln_secret secret = {.size = sizeof(secret), .callback = key_draw};
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_MANUAL_TASKS | (dir == NULL ? KILN_MEMORY : 0);
    options.durability = KILN_LAZY;
    options.memory_bytes_max = memory_bytes_max;
    if (conceals || secret_default_variable(SECRET_UNKNOWN) != NULL) /* it needs no scrypt */
        options.secret = &secret;
    return api_open_auxiliary(dir != NULL ? dir : "the client's workspace", &options, db_out);
}

void
client_mirror_release(struct client_mirror *mirror)
{
    ftk_buffer_release(&mirror->numbers);
}

/* NULL: the schema lacks it, or the mirror omits it. */
static const struct partition_container *
container_of(const struct client_mirror *mirror, uint32_t id)
{
    const struct partition_container *container = partition_container_of(mirror->schema, id);

    return container != NULL && mirror->omits != NULL &&
                   mirror->omits(mirror->context, container->name)
               ? NULL
               : container;
}

static bool
is_copied(const struct client_mirror *mirror, const struct partition_field *field)
{
    return field != NULL &&
           (field->container == 0 || container_of(mirror, field->container) != NULL);
}

/* ---- in ---- */

/* Append to `part`, whose arrays are as large as the schema's. */
static void
lacking_select(const struct client_mirror *mirror, kiln_txn *txn, unsigned parts,
               struct partition_schema *part)
{
    const struct partition_schema *all = mirror->schema;
    char name[KILN_NAME_MAX + 1];

    for (uint32_t i = 0; (parts & CLIENT_MIRROR_FIELDS) && i < all->container_count; i++)
        if (container_of(mirror, all->containers[i].id) != NULL &&
            kiln_container_name(txn, all->containers[i].id, name, sizeof(name)) != KILN_OK)
            part->containers[part->container_count++] = all->containers[i];
    for (uint32_t i = 0; (parts & CLIENT_MIRROR_FIELDS) && i < all->field_count; i++)
        if (is_copied(mirror, &all->fields[i]) &&
            kiln_field_name(txn, all->fields[i].number, name, sizeof(name)) != KILN_OK)
            part->fields[part->field_count++] = all->fields[i];
    for (uint32_t i = 0; (parts & CLIENT_MIRROR_INDEXES) && i < all->index_count; i++)
        if (container_of(mirror, all->indexes[i].container) != NULL &&
            kiln_index_name(txn, all->indexes[i].id, name, sizeof(name)) != KILN_OK)
            part->indexes[part->index_count++] = all->indexes[i];
}

static ftk_status
texts_store(const struct partition_schema *schema, kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct partition_text *text = &schema->texts[i];
        const bool declares = text->key.bytes[0] == SQL_TEXT_DECLARATION[0];
        kiln_coll coll;

        if (partition_is_list_key(text->key)) /* the dictionary has it */
            continue;
        FTK_TRY(kiln_coll_open(txn, declares ? SQL_DECLARATIONS : SQL_OBJECTS, KILN_COLL_CREATE,
                               &coll));
        FTK_TRY(kiln_put(txn, coll, text->key.bytes + 1, text->key.size - 1, text->value.bytes,
                         text->value.size, 0));
    }
out:
    return rc;
}

/* A mirror runs no background task, so its records never expire. */
static ftk_status
settings_store(const struct client_mirror *mirror, kiln_txn *txn)
{
    struct partition_setting setting;
    const uint64_t *values = setting.values;
    kiln_coll coll;
    ftk_status rc = FTK_OK;

    for (uint32_t at = 0; rc == FTK_OK && partition_setting_next(mirror->schema, &at, &setting);) {
        if (setting.kind == PARTITION_SETTING_KEEP)
            rc = kiln_feed_keep(txn, values[0], values[1]);
        else if (setting.kind == PARTITION_SETTING_FEED)
            rc = kiln_container_feed(txn, setting.container, (uint32_t)values[0]);
        else if (setting.kind == PARTITION_SETTING_EXPIRY)
            rc = kiln_container_expire(txn, setting.container, (kiln_field)values[0], values[1]);
        else if ((rc = kiln_coll_open(txn, setting.collection, KILN_COLL_CREATE, &coll)) == FTK_OK)
            rc = kiln_coll_feed(txn, coll, (uint32_t)values[0]);
    }
    return rc;
}

ftk_status
client_mirror_fill(const struct client_mirror *mirror, kiln_txn *txn, unsigned parts)
{
    const struct partition_schema *all = mirror->schema;
    struct partition_schema part = {.id_last = all->id_last, .field_last = all->field_last};
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&part.containers, all->container_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&part.fields, all->field_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&part.indexes, all->index_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&part.texts, all->text_count + 1));
    for (uint32_t i = 0; i < all->text_count; i++)
        if (partition_is_list_key(all->texts[i].key))
            part.texts[part.text_count++] = all->texts[i];
    lacking_select(mirror, txn, parts, &part);
    FTK_TRY(batch_sql_schema_define(txn, &part));
    for (uint32_t i = 0; i < part.container_count; i++)
        if (part.containers[i].compression != 0)
            FTK_TRY(kiln_container_compress(txn, part.containers[i].id, KILN_COMPRESS_ON));
    if (parts & CLIENT_MIRROR_TEXTS)
        FTK_TRY(texts_store(all, txn));
    if (parts & CLIENT_MIRROR_SETTINGS)
        rc = settings_store(mirror, txn);
out:
    ftk_free(part.containers);
    ftk_free(part.fields);
    ftk_free(part.indexes);
    ftk_free(part.texts);
    return rc;
}

/* ---- out ---- */

uint32_t
client_mirror_field_number(const struct client_mirror *mirror, kiln_field field)
{
    const uint32_t *numbers = (const void *)mirror->numbers.bytes;

    if (field < mirror->numbers.size / sizeof(*numbers) && numbers[field] != 0)
        return numbers[field];
    return is_copied(mirror, partition_field_of(mirror->schema, field)) ? field : 0;
}

ftk_status
client_mirror_field_note(struct client_mirror *mirror, kiln_field field, uint32_t number)
{
    while (!mirror->numbers.failed && mirror->numbers.size / sizeof(number) <= field)
        ftk_buffer_u32(&mirror->numbers, 0);
    if (!mirror->numbers.failed)
        memcpy(mirror->numbers.bytes + field * sizeof(number), &number, sizeof(number));
    return ftk_buffer_status(&mirror->numbers);
}

struct difference {
    const struct client_mirror *mirror;
    kiln_txn *txn;
    const char *again;
    struct ftk_buffer numbers; /* of the definitions of one kind */
};

/* The words end with the first NULL. */
static void
operation_add(const struct difference *difference, kiln_field field, const char *const texts[4])
{
    struct ftk_span words[4];
    size_t count = 0;

    for (; count < 4 && texts[count] != NULL; count++)
        words[count] = client__text(texts[count]);
    difference->mirror->add(difference->mirror->context, words, count, field);
}

#define OPERATION_ADD(difference, field, ...)                                                      \
    operation_add(difference, field, (const char *const[4]){__VA_ARGS__})

static ftk_status
container_add(const struct difference *difference, uint32_t container)
{
    const struct partition_container *old = container_of(difference->mirror, container);
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    kiln_container_info info = {.size = sizeof(info)};
    ftk_status rc;

    FTK_TRY(kiln_container_describe(difference->txn, container, &info));
    FTK_TRY(
        kiln_container_compression(difference->txn, container, KILN_MEASURE_NONE, &compression));
    if (old == NULL)
        OPERATION_ADD(difference, 0, "CONTAINER", info.name);
    if ((info.flags & KILN_CONTAINER_VERSIONS) && (old == NULL || !old->versions))
        OPERATION_ADD(difference, 0, "VERSIONS", info.name);
    if ((compression.enabled != 0) != (old != NULL && old->compression != 0))
        OPERATION_ADD(difference, 0, "COMPRESS", info.name, compression.enabled ? "ON" : "OFF");
out:
    return rc;
}

static ftk_status
field_add(const struct difference *difference, uint32_t field)
{
    kiln_field_info info = {.size = sizeof(info)};
    char container[KILN_NAME_MAX + 1];
    kiln_column_info column;
    const char *type;
    ftk_status rc;

    FTK_TRY(kiln_field_describe(difference->txn, field, &info));
    FTK_TRY(kiln_column_describe(difference->txn, 0, field, &column));
    type = partition_type_name((enum partition_type)column.base);
    if (info.container == 0) {
        OPERATION_ADD(difference, field, "FIELD", info.name, type);
        goto out;
    }
    FTK_TRY(kiln_container_name(difference->txn, info.container, container, sizeof(container)));
    OPERATION_ADD(difference, field, "LOCALFIELD", container, info.name, type);
out:
    return rc;
}

/* The operation INDEX has no escapes, so a name must not look like its punctuation. */
static ftk_status
part_write(kiln_txn *txn, const kiln_index_info *info, const kiln_index_part *part,
           struct ftk_buffer *text)
{
    const uint32_t transform = part->flags & KILN_TRANSFORM_MASK;
    char name[KILN_NAME_MAX + 1];
    bool is_ambiguous = false;
    size_t start;
    ftk_status rc;

    if (part->flags & KILN_REQUIRED)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "index '%.64s': a partitioned database has no :required parts; omit it",
                        info->name);
    ftk_buffer_printf(text, "%s%s", text->size > 0 ? "," : "",
                      part->flags & KILN_DESCENDING ? "-" : "");
    start = text->size;
    for (uint32_t i = 0; i <= part->path_count; i++) {
        FTK_TRY(kiln_field_name(txn, i < part->path_count ? part->path[i] : part->field, name,
                                sizeof(name)));
        is_ambiguous |= strpbrk(name, part->path_count > 0 ? ",." : ",") != NULL;
        is_ambiguous |= i == 0 && name[0] == '-' && !(part->flags & KILN_DESCENDING);
        ftk_buffer_printf(text, "%s%s", i > 0 ? "." : "", name);
    }
    if (transform != 0)
        ftk_buffer_printf(text, ":%s", kiln_transform_name(transform));
    FTK_TRY(ftk_buffer_status(text));
    snprintf(name, sizeof(name), "%.*s", (int)(text->size - start), text->bytes + start);
    is_ambiguous |= (part->path_count > 0 || transform != 0) &&
                    kiln_container_field_find(txn, info->container, name, NULL, NULL) == KILN_OK;
    if (is_ambiguous)
        rc = FTK_FAIL(FTK_UNSUPPORTED,
                      "index '%.48s': a partitioned database cannot index '%.48s', because its "
                      "name is ambiguous; use names without commas, dots or a leading hyphen",
                      info->name, name);
out:
    return rc;
}

static ftk_status
index_add(const struct difference *difference, uint32_t index)
{
    static const char *const names[2][2] = {{"INDEX", "UNIQUE"}, {"BUILDINDEX", "BUILDUNIQUE"}};
    kiln_index_info info = {.size = sizeof(info)};
    char container[KILN_NAME_MAX + 1];
    struct ftk_buffer parts = {0};
    ftk_status rc;

    FTK_TRY(kiln_index_describe(difference->txn, index, &info));
    if (info.container == 0)
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                         "index '%.64s': an index of a partitioned database needs one container",
                         info.name));
    FTK_TRY(kiln_container_name(difference->txn, info.container, container, sizeof(container)));
    for (uint32_t i = 0; i < info.part_count; i++)
        FTK_TRY(part_write(difference->txn, &info, &info.parts[i], &parts));
    OPERATION_ADD(difference, 0,
                  names[difference->mirror->builds_in_background][(info.flags & KILN_UNIQUE) != 0],
                  container, info.name, (const char *)parts.bytes);
out:
    ftk_buffer_release(&parts);
    return rc;
}

static bool
setting_differs(const struct client_mirror *mirror, struct partition_setting setting)
{
    struct partition_setting old = {.kind = setting.kind, .container = setting.container};

    if (container_of(mirror, setting.container) != NULL)
        (void)partition_setting_load(mirror->schema, &old);
    return (setting.values[0] != 0 || mirror->has_settings) &&
           memcmp(old.values, setting.values, sizeof(old.values)) != 0;
}

static ftk_status
settings_add(const struct difference *difference, uint32_t container)
{
    static const char *const modes[] = {"OFF", "ON", "OLD"};
    char name[KILN_NAME_MAX + 1], field[KILN_NAME_MAX + 1] = "", seconds[24];
    kiln_expiry_info expiry = KILN_EXPIRY_INFO_INIT;
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    ftk_status rc;

    FTK_TRY(kiln_container_name(difference->txn, container, name, sizeof(name)));
    FTK_TRY(kiln_feed_describe(difference->txn, container, 0, &feed));
    FTK_TRY(kiln_container_expiry(difference->txn, container, &expiry));
    if (expiry.field != 0)
        FTK_TRY(kiln_field_name(difference->txn, expiry.field, field, sizeof(field)));
    snprintf(seconds, sizeof(seconds), "%" PRIu64, expiry.after_seconds);
    if (setting_differs(
            difference->mirror,
            (struct partition_setting){PARTITION_SETTING_FEED, container, "", {feed.mode}}))
        OPERATION_ADD(difference, 0, "FEED", name, modes[feed.mode]);
    if (setting_differs(
            difference->mirror,
            (struct partition_setting){
                PARTITION_SETTING_EXPIRY, container, "", {expiry.field, expiry.after_seconds}}))
        OPERATION_ADD(difference, 0, "EXPIRE", name, field, seconds);
out:
    return rc;
}

static int
container_note(void *context, const kiln_container_info *info)
{
    ftk_buffer_u32(&((struct difference *)context)->numbers, info->container);
    return 0;
}

static int
field_note(void *context, const kiln_field_info *info)
{
    struct difference *difference = context;

    if (client_mirror_field_number(difference->mirror, info->field) == 0)
        ftk_buffer_u32(&difference->numbers, info->field);
    return 0;
}

/* An index that has been renamed is dropped and defined again. */
static int
index_note(void *context, const kiln_index_info *info)
{
    struct difference *difference = context;
    const struct partition_index *old = partition_index_of(difference->mirror->schema, info->index);

    if (old == NULL || container_of(difference->mirror, old->container) == NULL ||
        strcmp(old->name, info->name) != 0 ||
        (difference->again != NULL && strcmp(difference->again, info->name) == 0))
        ftk_buffer_u32(&difference->numbers, info->index);
    return 0;
}

static int
number_compare(const void *left, const void *right)
{
    const uint32_t a = ftk_get_le32(left), b = ftk_get_le32(right);

    return (a > b) - (a < b);
}

/* `status` is that of noting the numbers.  Call `add` for each in ascending order. */
static ftk_status
numbers_add(struct difference *difference, ftk_status status,
            ftk_status (*add)(const struct difference *difference, uint32_t number))
{
    struct ftk_buffer *numbers = &difference->numbers;
    ftk_status rc = status != FTK_OK ? status : ftk_buffer_status(numbers);

    if (numbers->size > 0)
        qsort(numbers->bytes, numbers->size / 4, 4, number_compare);
    for (size_t at = 0; at < numbers->size && rc == FTK_OK; at += 4)
        rc = add(difference, ftk_get_le32(numbers->bytes + at));
    ftk_buffer_release(numbers);
    return rc;
}

ftk_status
client_mirror_fields_add(const struct client_mirror *mirror, kiln_txn *txn)
{
    struct difference difference = {mirror, txn, .again = NULL};
    ftk_status rc = numbers_add(&difference, kiln_container_each(txn, container_note, &difference),
                                container_add);

    return rc != FTK_OK
               ? rc
               : numbers_add(&difference, kiln_field_each(txn, field_note, &difference), field_add);
}

ftk_status
client_mirror_indexes_add(const struct client_mirror *mirror, kiln_txn *txn, const char *again)
{
    struct difference difference = {mirror, txn, .again = again};
    ftk_status rc =
        numbers_add(&difference, kiln_index_each(txn, index_note, &difference), index_add);

    return rc != FTK_OK
               ? rc
               : numbers_add(&difference, kiln_container_each(txn, container_note, &difference),
                             settings_add);
}
