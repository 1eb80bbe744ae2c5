/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_alter.c -- sends the mirror's new definitions to the database. */
#include "utils/base/kiln_names.h"
#include "utils/formats/kiln_value.h"
#include "utils/mirror/mirror_internal.h"

struct alter {
    struct mirror *mirror;
    kiln_txn *txn;
    struct ftk_buffer fields; /* kiln_field: for each operation, the field that it defines or 0 */
    bool has_sql;             /* the batch has internal operations */
};

uint32_t
mirror__field_number(const struct mirror *mirror, kiln_field field)
{
    const uint32_t *numbers = (const void *)mirror->numbers.bytes;

    return field < mirror->numbers.size / sizeof(*numbers) ? numbers[field] : 0;
}

ftk_status
mirror__field_note(struct mirror *mirror, kiln_field field, uint32_t number)
{
    while (!mirror->numbers.failed && mirror->numbers.size / sizeof(number) <= field)
        ftk_buffer_u32(&mirror->numbers, 0);
    if (!mirror->numbers.failed)
        memcpy(mirror->numbers.bytes + field * sizeof(number), &number, sizeof(number));
    return ftk_buffer_status(&mirror->numbers);
}

static void
operation_note(struct alter *alter, kiln_field field)
{
    ftk_buffer_add(&alter->fields, &field, sizeof(field));
}

static ftk_status
container_add(struct alter *alter, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    const struct partition_container *known;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(alter->txn, container, &info));
    FTK_TRY(kiln_container_compression(alter->txn, container, KILN_MEASURE_NONE, &compression));
    if (info.flags & KILN_CONTAINER_DEFAULTS)
        FTK_TRY(
            FTK_FAIL(FTK_INVALID,
                     "container '%.64s' has defaults, which a partitioned database cannot have; "
                     "remove them with kiln container define --defaults {}",
                     info.name));
    known = partition_container_find(&alter->mirror->schema, mirror__text(info.name));
    if (known == NULL) {
        MIRROR_ADD(alter->mirror, mirror__text("CONTAINER"), mirror__text(info.name));
        operation_note(alter, 0);
    }
    if ((info.flags & KILN_CONTAINER_VERSIONS) && (known == NULL || !known->versions)) {
        MIRROR_ADD(alter->mirror, mirror__text("VERSIONS"), mirror__text(info.name));
        operation_note(alter, 0);
    }
    if (compression.enabled && (known == NULL || known->compression == 0)) {
        MIRROR_ADD(alter->mirror, mirror__text("COMPRESS"), mirror__text(info.name),
                   mirror__text("ON"));
        operation_note(alter, 0);
    }
out:
    return rc;
}

/* The compressed collections of an import. */
static ftk_status
collections_add(struct alter *alter)
{
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll coll = 0;
    ftk_status rc;

    while ((rc = kiln_coll_next(alter->txn, coll, name, sizeof(name), &coll)) == FTK_OK) {
        FTK_TRY(kiln_coll_compression(alter->txn, coll, KILN_MEASURE_NONE, &compression));
        if (!compression.enabled)
            continue;
        MIRROR_ADD(alter->mirror, mirror__text("KEYCOMPRESS"), mirror__text(name),
                   mirror__text("ON"));
        operation_note(alter, 0);
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
field_add(struct alter *alter, kiln_field field)
{
    kiln_field_info info = {.size = sizeof(info)};
    char container[KILN_NAME_MAX + 1];
    ftk_status rc;

    if (mirror__field_number(alter->mirror, field) != 0)
        return FTK_OK;
    FTK_TRY(kiln_field_describe(alter->txn, field, &info));
    if (info.container != 0) {
        FTK_TRY(kiln_container_name(alter->txn, info.container, container, sizeof(container)));
        MIRROR_ADD(alter->mirror, mirror__text("LOCALFIELD"), mirror__text(container),
                   mirror__text(info.name), mirror__text(utils_type_name(info.type)));
    } else {
        MIRROR_ADD(alter->mirror, mirror__text("FIELD"), mirror__text(info.name),
                   mirror__text(utils_type_name(info.type)));
    }
    operation_note(alter, field);
out:
    return rc;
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
    if (key[0] != 0 && utils_mirror_key_name(&mirror->base, name) == NULL) {
        MIRROR_ADD(mirror, mirror__text("PARTITIONKEY"), mirror__text(name), mirror__text(key));
        operation_note(alter, 0);
    }
out:
    return rc;
}

/* The operation INDEX has no escapes, so a name must not look like its punctuation. */
static ftk_status
part_write(struct alter *alter, const kiln_index_info *info, const kiln_index_part *part)
{
    struct ftk_buffer *text = &alter->mirror->text;
    uint32_t transform = part->flags & KILN_TRANSFORM_MASK;
    char name[KILN_NAME_MAX + 1];
    bool ambiguous = false;
    size_t start;
    ftk_status rc = FTK_OK;

    if (part->flags & KILN_REQUIRED)
        return FTK_FAIL(FTK_INVALID, "a partitioned database has no :required parts; omit it");
    ftk_buffer_printf(text, "%s%s", text->size > 0 ? "," : "",
                      part->flags & KILN_DESCENDING ? "-" : "");
    start = text->size;
    for (uint32_t i = 0; i <= part->path_count; i++) {
        FTK_TRY(kiln_field_name(alter->txn, i < part->path_count ? part->path[i] : part->field,
                                name, sizeof(name)));
        ambiguous |= strpbrk(name, part->path_count > 0 ? ",." : ",") != NULL;
        ambiguous |= i == 0 && name[0] == '-' && !(part->flags & KILN_DESCENDING);
        ftk_buffer_printf(text, "%s%s", i > 0 ? "." : "", name);
    }
    if (transform != 0)
        ftk_buffer_printf(text, ":%s", kiln_transform_name(transform));
    FTK_TRY(ftk_buffer_status(text));
    snprintf(name, sizeof(name), "%.*s", (int)(text->size - start), text->bytes + start);
    ambiguous |=
        (part->path_count > 0 || transform != 0) &&
        kiln_container_field_find(alter->txn, info->container, name, NULL, NULL) == KILN_OK;
    if (ambiguous)
        rc = FTK_FAIL(FTK_INVALID,
                      "a partitioned database cannot index '%.64s', because its name is ambiguous; "
                      "use names without commas, dots or a leading hyphen",
                      name);
out:
    return rc;
}

/* An index that the database has is sent again if this command has defined it too.  The partitions
 * then compare the definitions, and report a build that is unfinished or has failed. */
static bool
index_needs_sending(const struct mirror *mirror, const char *name)
{
    const struct partition_index *known = partition_index_find(&mirror->schema, mirror__text(name));
    const struct partition_container *container;

    if (known == NULL)
        return true;
    if (mirror->call->command->run == utils_index_define)
        return strcmp(name, mirror->call->arguments[1]) == 0;
    container = partition_container_of(&mirror->schema, known->container);
    return container != NULL && mirror__awaits_import(mirror, container->name);
}

static ftk_status
index_add(struct alter *alter, kiln_index index)
{
    static const char *const operations[2][2] = {{"INDEX", "UNIQUE"},
                                                 {"BUILDINDEX", "BUILDUNIQUE"}};
    struct mirror *mirror = alter->mirror;
    kiln_index_info info = {.size = sizeof(info)};
    char container[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(kiln_index_describe(alter->txn, index, &info));
    if (!index_needs_sending(mirror, info.name))
        goto out;
    if (info.container == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "an index of a partitioned database needs one container"));
    FTK_TRY(kiln_container_name(alter->txn, info.container, container, sizeof(container)));
    ftk_buffer_clear(&mirror->text);
    for (uint32_t i = 0; i < info.part_count; i++)
        FTK_TRY(part_write(alter, &info, &info.parts[i]));
    MIRROR_ADD(mirror,
               mirror__text(operations[utils_given(mirror->call, UTILS_BACKGROUND)]
                                      [(info.flags & KILN_UNIQUE) != 0]),
               mirror__text(container), mirror__text(info.name), ftk_buffer_span(&mirror->text));
    operation_note(alter, 0);
out:
    return utils_error_at(rc, "index '%.64s'", info.name);
}

static ftk_status
tables_add(struct alter *alter)
{
    size_t count = 0;
    ftk_status rc = mirror__tables_add(alter->mirror, alter->txn, &count);

    alter->has_sql = count > 0;
    while (count-- > 0)
        operation_note(alter, 0);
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
    kiln_type type = colon != NULL ? utils_type_find(colon + 1, strlen(colon + 1)) : 0, found = 0;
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
    return utils_error_at(rc, "--partition-key");
}

ftk_status
mirror__schema_send(struct mirror *mirror, kiln_txn *txn)
{
    const char *key = mirror->call->values[UTILS_PARTITION_KEY];
    struct alter alter = {.mirror = mirror, .txn = txn};
    struct utils_numbers numbers = {{0}, {0}, {0}};
    char name[KILN_NAME_MAX + 2];
    const kiln_field *fields;
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (key != NULL)
        FTK_TRY(key_take(&alter, key, name));
    FTK_TRY(utils_numbers_take(txn, &numbers));
    FTK_TRY(each_add(&alter, &numbers.containers, container_add));
    FTK_TRY(each_add(&alter, &numbers.fields, field_add));
    if (key != NULL) {
        MIRROR_ADD(mirror, mirror__text("PARTITIONKEY"), mirror__text(mirror->call->arguments[1]),
                   mirror__text(name));
        operation_note(&alter, 0);
    }
    FTK_TRY(each_add(&alter, &numbers.containers, imported_key_add));
    if (mirror->call->command->run == utils_import) {
        FTK_TRY(collections_add(&alter));
        FTK_TRY(tables_add(&alter));
    }
    FTK_TRY(each_add(&alter, &numbers.indexes, index_add));
    FTK_TRY(ftk_buffer_status(&alter.fields));
    if (alter.fields.size == 0)
        goto out;
    fields = (const void *)alter.fields.bytes;
    FTK_TRY(alter.has_sql ? mirror__plain(client_schema_send(mirror->client, mirror->batch,
                                                             &mirror->options, &reply))
                          : mirror__transact(mirror, &reply));
    FTK_TRY(mirror__array_check(reply, alter.fields.size / sizeof(*fields)));
    for (size_t i = 0; i < alter.fields.size / sizeof(*fields); i++)
        if (fields[i] != 0)
            FTK_TRY(mirror__field_note(mirror, fields[i], (uint32_t)reply->elements[i].integer));
out:
    kiln_client_batch_clear(mirror->batch);
    kiln_client_reply_free(reply);
    utils_numbers_release(&numbers);
    ftk_buffer_release(&alter.fields);
    return rc;
}

ftk_status
mirror__drop_send(struct mirror *mirror, kiln_txn *txn)
{
    bool of_index = strcmp(mirror->call->command->name, "index drop") == 0;
    kiln_reply *reply = NULL;
    ftk_status rc;

    (void)txn;
    MIRROR_ADD(mirror, mirror__text(of_index ? "DROPINDEX" : "DROPCONTAINER"),
               mirror__text(mirror->call->arguments[1]));
    rc = mirror__transact(mirror, &reply);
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

    MIRROR_ADD(mirror, mirror__text(is_collection ? "KEYCOMPRESS" : "COMPRESS"), mirror__text(name),
               mirror__text(mode));
    rc = mirror__transact(mirror, &reply);
    kiln_client_reply_free(reply);
    if (rc == FTK_OK && is_collection && mirror__row(mirror, "collections", name) == NULL)
        rc = mirror__collection_create(mirror, name);
    return rc;
}
