/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_reader_bind.c -- gives the names of a schema their fields in the dictionary.
 *
 * A field that the container already uses keeps its type until a value needs a wider one.  So a
 * column of nulls widens nothing.
 */
#include "engine/arrow/arrow_out.h"
#include "engine/arrow/arrow_reader_internal.h"
#include "ftk/mem.h"
#include "internal/kiln_columns.h"

/* A column and a member may have the same name, and then have the same field. */
static void
namesakes_set(struct arrow_layout *layout, const char *name, const kiln_field_info *info,
              bool is_declared)
{
    for (size_t i = 0; i < layout->field_count; i++) {
        kiln_arrow_field *field = &layout->fields[i];

        if (strcmp(field->name, name) == 0) {
            field->field = info->field;
            field->type = info->type;
            field->is_declared = is_declared;
        }
    }
}

static kiln_type
namesakes_type(const struct arrow_layout *layout, const char *name)
{
    kiln_type type = 0;

    for (size_t i = 0; i < layout->field_count; i++) {
        const kiln_type natural = layout->fields[i].natural;

        if (natural != 0 && strcmp(layout->fields[i].name, name) == 0)
            type = type == 0 || type == natural ? natural : KILN_ANY;
    }
    return type;
}

static ftk_status
name_bind(struct arrow_layout *layout, kiln_txn *txn, kiln_container container, const char *name,
          bool defines)
{
    const kiln_type wanted = namesakes_type(layout, name);
    kiln_field_info info = {.size = sizeof(info)};
    kiln_field found, defined;
    kiln_type type;
    ftk_status rc = kiln_container_field_find(txn, container, name, &found, &type);

    if (rc == FTK_NOTFOUND && wanted == 0)
        return FTK_OK;
    if (rc != FTK_OK && (rc != FTK_NOTFOUND || !defines))
        return rc;
    if (defines && wanted != 0 && type != wanted && type != KILN_ANY) {
        rc = kiln_container_field_define(txn, container, name, wanted, KILN_FIELD_INFERRED,
                                         &defined);
        found = rc == FTK_OK ? defined : found;
        FTK_TRY(rc == FTK_EXISTS ? FTK_OK : rc);
    }
    FTK_TRY(kiln_field_describe(txn, found, &info));
    namesakes_set(layout, name, &info, !defines || (info.flags & KILN_FIELD_INFERRED) == 0);
out:
    return rc;
}

/* Exchange the schemas of JSON texts for that of a string.  A second call restores them. */
static void
json_types_swap(struct arrow_node *node, struct ArrowSchema *schema)
{
    const struct ArrowSchema former = *schema;

    if (node->is_json) {
        *schema = node->swapped.format != NULL
                      ? node->swapped
                      : (struct ArrowSchema){.format = "u", .name = former.name};
        node->swapped = former;
    }
    for (size_t i = 0; i < node->child_count && !node->is_json; i++)
        json_types_swap(&node->children[i],
                        schema->dictionary != NULL ? schema->dictionary : schema->children[i]);
}

/* Store the Arrow types of the columns, for exports.  Those of earlier loads count only while the
 * container has records. */
static ftk_status
types_remember(const struct arrow_layout *layout, kiln_txn *txn, kiln_container container,
               const char *name)
{
    char(*names)[KILN_NAME_MAX + 1] = NULL;
    kiln_slice earlier = {0};
    char *text = NULL;
    uint64_t count;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_container_count(txn, container, &count));
    FTK_TRY(kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_COLL_CREATE, &coll));
    if ((count > 0 || layout->has_records) &&
        (rc = kiln_get(txn, coll, name, strlen(name), &earlier)) != FTK_NOTFOUND)
        FTK_TRY(rc);
    FTK_TRY(FTK_NEW_ARRAY(&names, layout->root.child_count + 1));
    for (size_t i = 0; i < layout->root.child_count; i++) {
        const kiln_arrow_field *field = layout->root.children[i].field;

        if (field != NULL && field->field != 0)
            FTK_TRY(kiln_field_name(txn, field->field, names[i], sizeof(names[i])));
    }
    FTK_TRY(arrow_types_write(&layout->schema, names, earlier, &text));
    rc = kiln_put(txn, coll, name, strlen(name), text, strlen(text), 0);
out:
    ftk_free(names);
    ftk_free(text);
    return rc;
}

ftk_status
arrow__bind(struct arrow_layout *layout, kiln_txn *txn, kiln_container container, bool defines)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(kiln_container_name(txn, container, name, sizeof(name)));
    for (size_t i = 0; i < layout->field_count; i++) {
        const kiln_arrow_field *field = &layout->fields[i];

        if (field->field == 0)
            FTK_TRY(name_bind(layout, txn, container, field->name, defines));
        else if (field->type < KILN_TEXT || field->type > KILN_ANY)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "field '%.64s' has a number, but no type", field->name));
        FTK_ASSERT(field->field != 0 || field->natural == 0);
    }
    json_types_swap(&layout->root, &layout->schema);
    rc = types_remember(layout, txn, container, name);
    json_types_swap(&layout->root, &layout->schema);
out:
    return rc;
}

/* Give the stored values back the types that their files had, as load_fit does when it widens. */
static ftk_status
values_restore(kiln_txn *txn, kiln_container container, const kiln_arrow_field *field)
{
    kiln_column_info column;
    ftk_status rc;
    bool is_refused = false;

    FTK_TRY(kiln_column_describe(txn, container, field->field, &column));
    if ((column.flags & KILN_COLUMN_DECLARED) != 0)
        goto out;
    if (column.type == KILN_DOUBLE && column.origin == KILN_ORIGIN_GROUPED) {
        rc = FTK_FAIL(FTK_CONSTRAINT,
                      "column '%.64s' gets an integer that no double holds, but earlier files "
                      "were read as doubles; cast it to double, or load a file with --type "
                      "'%.64s:text' or :any",
                      field->name, field->name);
        is_refused = true;
        goto out;
    }
    rc = kiln_columns_set(txn, container, &(kiln_column_info){field->field, .type = KILN_ANY}, 1);
out:
    return rc == FTK_CONSTRAINT && !is_refused
               ? FTK_OK
               : rc; /* the caller finds that it cannot be widened */
}

ftk_status
arrow__widen(struct arrow_layout *layout, kiln_txn *txn, kiln_container container,
             const kiln_arrow_field *field)
{
    kiln_field_info info = {.field = field->field, .type = field->type};
    char name[KILN_NAME_MAX + 1]; /* the column may have it in another case */
    kiln_field wider = 0;
    ftk_status rc = kiln_field_name(txn, field->field, name, sizeof(name));

    if (rc == FTK_OK && layout->keeps_integers != NULL)
        rc = values_restore(txn, container, field);
    if (rc == FTK_OK)
        rc = kiln_container_field_define(txn, container, name, KILN_ANY,
                                         KILN_FIELD_INFERRED | KILN_FIELD_WIDEN, &wider);
    FTK_ASSERT(!field->is_declared && field->type != KILN_ANY);
    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    if (rc == FTK_OK)
        info = (kiln_field_info){.field = wider, .type = KILN_ANY};
    namesakes_set(layout, field->name, &info, true);
    return FTK_OK;
}
