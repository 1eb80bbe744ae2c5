/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_lists.c -- see schema_lists.h. */
#include "batch/schema_lists.h"

#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "batch/schema_undo.h"
#include "engine/records/schema/dict_numbers.h"
#include "engine/records/store/stored_sql.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_claim.h"
#include "sql/sql_partitions.h"

enum { TYPE_MASK = 15, ORIGIN_SHIFT = 4 };

void
schema_named_write(struct ftk_buffer *bytes, struct schema_named named)
{
    ftk_buffer_u8(bytes,
                  (uint8_t)(named.column.type | (unsigned)named.column.origin << ORIGIN_SHIFT));
    ftk_buffer_u8(bytes, named.column.flags);
    ftk_buffer_u8(bytes, (uint8_t)(named.former_type | named.former_origin << ORIGIN_SHIFT));
    ftk_buffer_add(bytes, named.name, strlen(named.name) + 1);
}

static kiln_column_info
column_unpack(uint8_t type, uint8_t flags)
{
    return (kiln_column_info){
        .type = (kiln_type)(type & TYPE_MASK), .flags = flags, .origin = type >> ORIGIN_SHIFT};
}

bool
schema_named_read(struct ftk_reader *reader, struct schema_named *named)
{
    if (reader->left.size == 0)
        return false;
    const uint8_t type = ftk_reader_u8(reader), flags = ftk_reader_u8(reader);
    const uint8_t former = ftk_reader_u8(reader);

    *named = (struct schema_named){column_unpack(type, flags), (const char *)reader->left.bytes,
                                   former & TYPE_MASK, former >> ORIGIN_SHIFT};
    if (!reader->failed)
        (void)ftk_reader_span(reader, strnlen(named->name, reader->left.size) + 1);
    reader->failed |= named->column.type > KILN_ANY || named->column.origin >= KILN_ORIGIN_COUNT ||
                      (flags & KILN_COLUMN_REMOVE) != 0;
    return !reader->failed;
}

/* ---- concurrent writers ---------------------------------------------------------------------- */

static bool
is_number(kiln_type type)
{
    return type == KILN_INT || type == KILN_DOUBLE;
}

ftk_status
schema_named_merge(struct schema_named *named, kiln_column_info stored)
{
    kiln_column_info *own = &named->column;

    if (own->type == 0 || named->former_type == 0 || (own->flags & KILN_COLUMN_DECLARED) != 0)
        return FTK_OK;
    const bool is_declared = (stored.flags & KILN_COLUMN_DECLARED) != 0;
    const int typed = (own->origin == KILN_ORIGIN_TYPED) + (stored.origin == KILN_ORIGIN_TYPED);

    if (!is_declared &&
        (stored.origin == KILN_ORIGIN_NONE ||
         (stored.origin == KILN_ORIGIN_EMPTY && own->origin != KILN_ORIGIN_NONE) ||
         (stored.type == named->former_type && stored.origin == named->former_origin)))
        return FTK_OK;
    if (is_declared || stored.type == KILN_ANY || own->origin == KILN_ORIGIN_NONE) {
        own->type = 0;
    } else if (own->type == stored.type || (is_number(own->type) && is_number(stored.type))) {
        own->type = own->type == stored.type ? own->type : KILN_DOUBLE;
        if (own->origin != stored.origin)
            own->origin =
                typed > 0 && own->type != KILN_TEXT ? KILN_ORIGIN_TYPED : KILN_ORIGIN_VARIOUS;
    } else if (typed == 2) {
        own->type = KILN_ANY;
        own->origin = KILN_ORIGIN_TYPED;
    } else {
        return FTK_FAIL(
            FTK_CONFLICT,
            "another writer has changed column '%.64s' during the load; repeat the load",
            named->name);
    }
    return FTK_OK;
}

ftk_status
schema_named_widen(struct schema_named *named)
{
    if (named->column.type == KILN_ANY || (named->column.flags & KILN_COLUMN_DECLARED) != 0)
        return ftk_error_last()->status;
    /* Numbers compare in a column of type any.  Cells would change their meaning. */
    if (named->former_type != KILN_ANY &&
        (named->column.type == KILN_TEXT ||
         (!is_number(named->former_type) && named->column.origin != KILN_ORIGIN_TYPED)))
        return FTK_FAIL(FTK_CONSTRAINT, "%.100s; add --type '%.48s:text' or :any",
                        ftk_error_last()->text, named->name);
    named->column.type = KILN_ANY;
    return FTK_OK;
}

static bool
item_convert(kiln_item *item, kiln_type type)
{
    if (item->type != KILN_INT || type != KILN_DOUBLE)
        return false;
    const double real = (double)item->integer;

    if (real >= 0x1p63 || (int64_t)real != item->integer)
        return false;
    *item = (kiln_item){.field = item->field, .depth = item->depth, .type = type, .real = real};
    return true;
}

enum { SLOT_ANY_MEMBERS = 128 }; /* added to the type in schema_types.slots */

ftk_status
schema_items_fit(kiln_txn *txn, kiln_container container, struct schema_types *types,
                 kiln_item *items, size_t count)
{
    for (kiln_item *item = items; item < items + count; item++) {
        uint32_t *slot = &types->slots[item->field % (sizeof(types->slots) / sizeof(*slot))];

        if (*slot >> 8 != item->field) {
            kiln_field_info info = {.size = sizeof(info)};
            kiln_column_info column = {0};
            kiln_type member;

            /* The engine reports a missing field. */
            if (types->fits_all ||
                (kiln_field_describe(txn, item->field, &info) == KILN_OK && info.type == KILN_ANY))
                (void)kiln_column_describe(txn, container, item->field, &column);
            *slot = item->field << 8 | (column.type != KILN_ANY ? column.type : 0);
            if (*slot % 256 != 0 &&
                kiln_member_type(txn, container, item->field, &member) == KILN_OK)
                *slot |= member == KILN_ANY ? SLOT_ANY_MEMBERS : 0;
        }
        const kiln_type type = (kiln_type)(*slot % SLOT_ANY_MEMBERS);

        if (type == 0 || type == item->type || item->type == KILN_MARK)
            continue;
        if (item->depth > 0 && (*slot & SLOT_ANY_MEMBERS) != 0)
            continue;
        if (item_convert(item, type))
            continue;
        char name[KILN_NAME_MAX + 1] = "";

        (void)kiln_field_name(txn, item->field, name, sizeof(name));
        return FTK_FAIL(FTK_CONSTRAINT,
                        "column '%.64s' is of type %s, and the value is not; if another writer has "
                        "changed the column, repeat the load",
                        name, partition_type_name((enum partition_type)type));
    }
    return FTK_OK;
}

/* ---- changing the schema --------------------------------------------------------------------- */

kiln_type
schema_lists_base(const struct partition_schema *schema, const struct partition_field *field)
{
    const struct partition_column *base = partition_column_of(schema, 0, field->number);

    return (kiln_type)(base != NULL ? base->type & TYPE_MASK : (int)field->type);
}

bool
schema_lists_is_inferred(const struct partition_schema *schema, uint32_t container,
                         const struct partition_field *field)
{
    const struct partition_column *base = partition_column_of(schema, 0, field->number);
    const struct partition_column *own = partition_column_of(schema, container, field->number);

    if (own != NULL && (own->flags & KILN_COLUMN_DECLARED) != 0)
        return false;
    return base != NULL && (base->flags & KILN_COLUMN_DECLARED) == 0;
}

kiln_type
schema_lists_type(const struct partition_schema *schema, uint32_t container,
                  const struct partition_field *field)
{
    const struct partition_column *own = partition_column_of(schema, container, field->number);

    return own != NULL ? (kiln_type)(own->type & TYPE_MASK) : schema_lists_base(schema, field);
}

/* A list while it is changed. */
struct draft {
    uint32_t container;
    struct ftk_buffer entries;
};

static void
draft_begin(const struct partition_schema *schema, uint32_t container, struct draft *draft)
{
    size_t count;
    const struct partition_column *list = partition_list_of(schema, container, &count);

    *draft = (struct draft){.container = container};
    for (size_t i = 0; i < count; i++)
        if (partition_field_of(schema, ftk_get_le16(list[i].field)) != NULL)
            ftk_buffer_add(&draft->entries, &list[i], sizeof(*list));
}

/* Find a field's entry, or add one with this type.  NULL: it has none and `type` is 0, or memory
 * is short. */
static struct partition_column *
draft_entry(struct draft *draft, uint32_t field, kiln_type type, uint8_t flags)
{
    struct partition_column added = {.type = (uint8_t)type, .flags = flags}, *all;
    const size_t count = draft->entries.size / sizeof(added);

    if (ftk_buffer_reserve(&draft->entries, sizeof(added)) == NULL)
        return NULL;
    all = (void *)draft->entries.bytes;
    for (size_t i = 0; i < count; i++)
        if (ftk_get_le16(all[i].field) == field)
            return &all[i];
    if (type == 0)
        return NULL;
    ftk_put_le16(added.field, (uint16_t)field);
    draft->entries.size += sizeof(added);
    all[count] = added;
    return &all[count];
}

static ftk_status
draft_store(const struct schema_columns_edit *edit, const struct draft *draft)
{
    char key[PARTITION_COLUMNS_KEY_BYTES];
    struct partition_text text = {.container = draft->container};

    if (draft->entries.failed)
        return ftk_buffer_status(&draft->entries);
    if (edit->storage->size + draft->entries.size + sizeof(key) > SCHEMA_LISTS_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the change sets too many columns");
    text.key =
        schema_columns_stored(edit, partition_columns_key(PARTITION_LIST, draft->container, key));
    text.value = schema_columns_stored(edit, ftk_buffer_span(&draft->entries));
    return schema_text_set(edit->schema, text);
}

/* Partition keys and claims are hashes of stored values, so their fields keep their types. */
ftk_status
schema_field_widen(const struct schema_columns_edit *edit, uint32_t container,
                   const struct partition_field *field)
{
    struct partition_schema *schema = edit->schema;

    for (uint32_t i = 0; i < schema->container_count; i++)
        if (schema->containers[i].key == field->number ||
            schema->containers[i].id_field == field->number)
            return FTK_FAIL(FTK_INVALID,
                            "cannot widen field '%.48s': it is the partition key of '%.48s'; "
                            "give it values of one type",
                            field->name, schema->containers[i].name);
    for (const struct partition_index *index = schema->indexes;
         index < schema->indexes + schema->index_count; index++)
        if (partition_index_is_global(schema, index) && schema_index_uses(index, field->number) &&
            (field->type != PARTITION_ANY || index->container == container))
            return FTK_FAIL(FTK_INVALID,
                            "cannot widen field '%.48s': the unique index '%.48s' has it "
                            "without the partition key; drop "
                            "the index, and define it again afterwards",
                            field->name, index->name);
    schema->fields[field - schema->fields].type = PARTITION_ANY;
    return schema_columns_revise(edit, container);
}

static bool
is_table(const struct partition_schema *schema, uint32_t container)
{
    for (uint32_t i = 0; i < schema->text_count; i++)
        if (schema->texts[i].container == container &&
            schema->texts[i].key.bytes[0] == SQL_TEXT_DECLARATION[0])
            return true;
    return false;
}

static bool
declares_column(const struct partition_schema *schema, uint32_t container, const char *name)
{
    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct partition_text *text = &schema->texts[i];

        if (text->container != container || text->key.bytes[0] != SQL_TEXT_DECLARATION[0])
            continue;
        struct stored_sql tokens = {.at = (const char *)text->value.bytes};

        tokens.end = tokens.at + text->value.size;
        for (int definition = -1; stored_sql_next(&tokens);) {
            if (tokens.depth != 1 || tokens.commas == definition)
                continue;
            definition = tokens.commas;
            if (strcmp(tokens.text, name) == 0)
                return true;
        }
    }
    return false;
}

static ftk_status
column_edit(const struct schema_columns_edit *edit, struct draft *bases, struct draft *list,
            const struct partition_field *field, struct schema_named *named)
{
    const kiln_column_info *column = &named->column;
    const bool inferred = (column->flags & SCHEMA_NAMED_INFERRED) != 0;
    const bool is_defined = (column->flags & SCHEMA_NAMED_DEFINED) != 0;
    const kiln_type plain = field->type != PARTITION_ANY ? (kiln_type)field->type : 0;
    struct partition_column *base = draft_entry(bases, field->number, inferred ? plain : 0, 0);
    struct partition_column *entry;

    if (is_defined && base != NULL)
        base->flags = KILN_COLUMN_DECLARED;
    if (is_defined || list->container == 0)
        return FTK_OK;
    if ((entry = draft_entry(list, field->number, 0, 0)) != NULL &&
        schema_named_merge(named, column_unpack(entry->type, entry->flags)) != FTK_OK)
        return ftk_error_last()->status;
    entry = draft_entry(list, field->number,
                        (kiln_type)(base != NULL ? base->type : (int)field->type), 0);
    if (entry == NULL)
        return ftk_buffer_status(&list->entries);
    if (column->flags & KILN_COLUMN_TOP)
        entry->flags &= (uint8_t)~SCHEMA_NAMED_BROUGHT;
    entry->flags |= column->flags & (KILN_COLUMN_TOP | KILN_COLUMN_REPEATED | KILN_COLUMN_TABULAR |
                                     SCHEMA_NAMED_BROUGHT);
    if (column->type == 0)
        return FTK_OK;
    const bool retypes = (entry->type & TYPE_MASK) != column->type;
    const bool is_member = base != NULL && ((base->flags | entry->flags) &
                                            (KILN_COLUMN_TOP | KILN_COLUMN_DECLARED)) == 0;
    const bool is_fixed = is_member ? declares_column(edit->schema, list->container, field->name)
                                    : is_table(edit->schema, list->container);

    /* SQL ignores a declaration that the types contradict.  An import sets those that it has. */
    if (retypes && named->former_type != 0 && is_fixed)
        return FTK_FAIL(FTK_INVALID, "SQL has declared the type of column '%.60s'", field->name);
    if (retypes && plain == 0 && base == NULL)
        return FTK_FAIL(FTK_CONSTRAINT, "'%.60s' was defined with the type any, and keeps it",
                        field->name);
    entry->type = (uint8_t)(column->type | (unsigned)column->origin << ORIGIN_SHIFT);
    entry->flags =
        (uint8_t)((entry->flags & ~KILN_COLUMN_DECLARED) | (column->flags & KILN_COLUMN_DECLARED));
    if (retypes && base == NULL)
        (void)draft_entry(bases, field->number, plain, KILN_COLUMN_DECLARED);
    return retypes ? schema_field_widen(edit, list->container, field) : FTK_OK;
}

ftk_status
schema_lists_edit(const struct schema_columns_edit *edit, struct ftk_span name,
                  struct ftk_span named)
{
    const struct partition_container *container = partition_container_find(edit->schema, name);
    struct ftk_reader reader = {.left = named};
    struct draft bases, list = {0};
    struct schema_named column;
    ftk_status rc = FTK_OK;

    if (container == NULL && name.size > 0)
        return FTK_FAIL(FTK_NOTFOUND, "there is no such container");
    draft_begin(edit->schema, 0, &bases);
    if (container != NULL)
        draft_begin(edit->schema, container->id, &list);
    while (schema_named_read(&reader, &column)) {
        const struct partition_field *field = partition_field_find(
            edit->schema, list.container,
            (struct ftk_span){(const uint8_t *)column.name, strlen(column.name)});

        if (field == NULL)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no field '%.80s'", column.name));
        FTK_TRY(column_edit(edit, &bases, &list, field, &column));
    }
    if (reader.failed)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the list of columns is malformed"));
    FTK_TRY(draft_store(edit, &bases));
    if (container != NULL)
        rc = draft_store(edit, &list);
out:
    ftk_buffer_release(&bases.entries);
    ftk_buffer_release(&list.entries);
    return rc;
}

ftk_status
schema_lists_remove(const struct schema_columns_edit *edit, uint32_t container,
                    struct ftk_span fields)
{
    struct draft draft;

    draft_begin(edit->schema, container, &draft);
    for (struct ftk_reader reader = {.left = fields}; reader.left.size > 0 && !reader.failed;) {
        struct partition_column *entry = draft_entry(&draft, ftk_reader_u32(&reader), 0, 0);

        if (entry == NULL)
            continue;
        draft.entries.size -= sizeof(*entry);
        memmove(entry, entry + 1,
                draft.entries.size - (size_t)((uint8_t *)entry - draft.entries.bytes));
    }
    const ftk_status rc = draft_store(edit, &draft);

    ftk_buffer_release(&draft.entries);
    return rc;
}

ftk_status
schema_lists_widen(const struct schema_columns_edit *edit,
                   const struct partition_container *container, const struct partition_field *field)
{
    const struct partition_column *own =
        partition_column_of(edit->schema, container->id, field->number);
    const struct schema_named named = {
        .column.type = KILN_ANY,
        .name = field->name,
        .former_type = (uint8_t)schema_lists_type(edit->schema, container->id, field),
        .former_origin = own != NULL ? own->type >> ORIGIN_SHIFT : 0};
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    schema_named_write(&bytes, named);
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = schema_lists_edit(edit, batch__text(container->name), ftk_buffer_span(&bytes));
out:
    ftk_buffer_release(&bytes);
    return rc;
}

/* ---- in a partition, or a mirror ------------------------------------------------------------- */

/* A committed change cannot be refused.  A copy that has missed the trial, as a revived one may,
 * widens a column that it cannot convert. */
static ftk_status
list_apply(kiln_txn *txn, const struct partition_schema *from, const struct partition_schema *to,
           uint32_t container, bool is_trial)
{
    size_t count, old_count, kept = 0;
    const struct partition_column *list = partition_list_of(to, container, &count);
    const struct partition_column *old = partition_list_of(from, container, &old_count);
    kiln_column_info *columns = NULL;
    ftk_status rc;

    if (count == 0 || (count == old_count && memcmp(list, old, count * sizeof(*list)) == 0))
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&columns, count));
    for (const struct partition_column *entry = list; entry < list + count; entry++) {
        const uint32_t field = ftk_get_le16(entry->field);
        const struct partition_column *before = partition_column_of(from, container, field);
        char name[KILN_NAME_MAX + 1];
        kiln_field seen;

        if (kiln_field_name(txn, field, name, sizeof(name)) != KILN_OK ||
            kiln_container_field_find(txn, container, name, &seen, NULL) != KILN_OK ||
            seen != field)
            continue; /* it was dropped, or a local field hides it */
        columns[kept++] = (kiln_column_info){
            .field = field,
            .type = before == NULL || before->type != entry->type ? entry->type & TYPE_MASK : 0,
            .flags = (entry->flags & (uint8_t)~SCHEMA_NAMED_BROUGHT) | KILN_COLUMN_LAST,
            .first_id = (entry->flags & SCHEMA_NAMED_BROUGHT) != 0,
            .origin = entry->type >> ORIGIN_SHIFT};
    }
    rc = kiln_columns_set(txn, container, columns, kept);
    for (size_t i = 0; rc == FTK_CONSTRAINT && !is_trial && i < kept; i++)
        if (kiln_columns_set(txn, container, &columns[i], 1) == KILN_CONSTRAINT)
            columns[i].type = KILN_ANY;
    if (rc == FTK_CONSTRAINT && !is_trial)
        rc = kiln_columns_set(txn, container, columns, kept);
out:
    ftk_free(columns);
    return rc;
}

/* An undo removes columns whose fields stay (schema_undo.h).  They get their base types again. */
static ftk_status
removals_apply(kiln_txn *txn, const struct partition_schema *from,
               const struct partition_schema *to, uint32_t container)
{
    size_t count;
    const struct partition_column *old = partition_list_of(from, container, &count);
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++) {
        const struct partition_field *field = partition_field_of(to, ftk_get_le16(old[i].field));

        if (field == NULL || partition_column_of(to, container, field->number) != NULL ||
            partition_field_find(to, container, batch__text(field->name)) != field)
            continue;
        const kiln_column_info columns[] = {{field->number, .type = schema_lists_base(to, field)},
                                            {field->number, .flags = KILN_COLUMN_REMOVE}};

        FTK_TRY(kiln_columns_set(txn, container, columns, 2));
    }
out:
    return rc;
}

/* It sets every entry, and not only the changed ones, because a stored partition may lack them. */
static ftk_status
bases_apply(kiln_txn *txn, const struct partition_schema *to)
{
    size_t count;
    const struct partition_column *bases = partition_list_of(to, 0, &count);
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++) {
        const uint32_t field = ftk_get_le16(bases[i].field);
        const bool is_inferred = (bases[i].flags & KILN_COLUMN_DECLARED) == 0;

        if (partition_field_of(to, field) != NULL)
            FTK_TRY(dict_field_inferred_mark(txn, field, is_inferred));
    }
out:
    return rc;
}

ftk_status
schema_lists_apply(kiln_txn *txn, const struct partition_schema *from,
                   const struct partition_schema *to, bool is_trial)
{
    ftk_status rc = bases_apply(txn, to);

    for (uint32_t i = 0; i < to->container_count && rc == FTK_OK; i++) {
        if (schema_is_undo(from, to))
            rc = removals_apply(txn, from, to, to->containers[i].id);
        if (rc == FTK_OK)
            rc = list_apply(txn, from, to, to->containers[i].id, is_trial);
    }
    return rc;
}
