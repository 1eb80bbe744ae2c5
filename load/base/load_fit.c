/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_fit.c -- see load_fit.h. */
#include "load/base/load_fit.h"

#include <string.h>

#include "ftk/mem.h"
#include "kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/base/load_names.h"

/* One call of load_fit. */
struct fit {
    struct load_target *target;
    kiln_txn *txn;
    bool has_lists;           /* no member of the cluster is too old for them */
    bool has_any;             /* nor for the type any */
    struct load_names own;    /* of the file's columns, as they are written */
    struct load_names stored; /* of the container's columns, in any case */
    struct ftk_buffer fields; /* kiln_field, by the index in `stored` */
    struct ftk_buffer set;    /* kiln_column_info, for the end of the call */
};

/* One column. */
struct choice {
    const struct input_column *own;
    struct input_column all; /* merged with the other files */
    kiln_type wanted;        /* of a new field */
    kiln_column_info column; /* its field is 0 if there is none */
    kiln_field_info field;
    bool is_new;
};

/* ---- names ----------------------------------------------------------------------------------- */

static ftk_status
name_add(struct fit *fit, kiln_field field)
{
    char name[KILN_NAME_MAX + 1];
    uint32_t index;
    ftk_status rc;

    FTK_TRY(kiln_field_name(fit->txn, field, name, sizeof(name)));
    FTK_TRY(load_names_add(&fit->stored, name, &index));
    if (index == fit->fields.size / sizeof(field))
        ftk_buffer_add(&fit->fields, &field, sizeof(field));
    rc = ftk_buffer_status(&fit->fields);
out:
    return rc;
}

static kiln_status
column_note(void *context, const kiln_column_info *column)
{
    return column->parent == 0 ? (kiln_status)name_add(context, column->field) : KILN_OK;
}

static int
local_note(void *context, const kiln_field_info *info)
{
    struct fit *fit = context;

    fit->fields.failed |=
        info->container == fit->target->container && name_add(fit, info->field) != FTK_OK;
    return fit->fields.failed;
}

static ftk_status
names_take(struct fit *fit, const struct input_column *columns, size_t count)
{
    kiln_column_visitor visitor = {.each = column_note, .context = fit};
    ftk_status rc = FTK_OK;

    fit->stored.folds = true;
    for (size_t i = 0; i < count; i++)
        FTK_TRY(load_names_add(&fit->own, columns[i].name, &(uint32_t){0}));
    FTK_TRY(fit->target->is_table ? kiln_field_each(fit->txn, local_note, fit)
                                  : kiln_columns_each(fit->txn, fit->target->container, &visitor));
    rc = ftk_buffer_status(&fit->fields);
out:
    return rc;
}

static ftk_status
choice_describe(const struct fit *fit, struct choice *choice, kiln_field field)
{
    const ftk_status rc =
        kiln_column_describe(fit->txn, fit->target->container, field, &choice->column);

    choice->field.size = sizeof(choice->field);
    return rc == FTK_OK ? (ftk_status)kiln_field_describe(fit->txn, field, &choice->field) : rc;
}

static bool
is_own(const struct choice *choice)
{
    return (choice->column.flags & KILN_COLUMN_USED) != 0 || choice->field.container != 0;
}

static bool
is_given(const struct load_target *target, kiln_field field)
{
    for (size_t at = 0; at < target->given.size; at += sizeof(field))
        if (memcmp(target->given.bytes + at, &field, sizeof(field)) == 0)
            return true;
    return false;
}

/* A name matches a column in another case, unless another name of the file does.  The keys of JSON
 * are kept as they are written. */
static ftk_status
field_find(struct fit *fit, struct choice *choice)
{
    struct load_target *target = fit->target;
    const struct input_column *own = choice->own;
    char other[KILN_NAME_MAX + 1];
    kiln_field field = 0;
    uint32_t index;
    ftk_status rc = kiln_container_field_find(fit->txn, target->container, own->name, &field, NULL);

    if (rc != FTK_NOTFOUND)
        FTK_TRY(rc == FTK_OK ? choice_describe(fit, choice, field) : rc);
    if (choice->field.container != 0 ||
        (!target->is_table && (choice->column.flags & KILN_COLUMN_TOP) != 0) ||
        !load_names_find(&fit->stored, own->name, &index))
        return FTK_OK;
    memcpy(&field, fit->fields.bytes + index * sizeof(field), sizeof(field));
    FTK_TRY(kiln_field_name(fit->txn, field, other, sizeof(other)));
    if (load_names_find(&fit->own, other, &index) || is_given(target, field))
        goto out;
    if ((own->flags & INPUT_COLUMN_TABULAR) != 0)
        rc = choice_describe(fit, choice, field);
    else if (!target->is_table)
        ftk_buffer_printf(&target->notes,
                          "note: the key '%s' differs from the column '%s' only in case, and is "
                          "another column\n",
                          own->name, other);
out:
    return rc;
}

/* ---- fields ---------------------------------------------------------------------------------- */

static bool
has_values(const struct input_column *column)
{
    return column->holds != INPUT_HOLDS_ALL;
}

/* What the stored origin says about a column of this type. */
static uint8_t
origin_of(const struct input_column *column, kiln_type type)
{
    if (!has_values(column))
        return KILN_ORIGIN_NONE;
    if (type == KILN_TEXT && !column->declared)
        return (column->flags & INPUT_COLUMN_CELLS) != 0 ? KILN_ORIGIN_VARIOUS : KILN_ORIGIN_TYPED;
    return type == KILN_ANY || column->declared ? KILN_ORIGIN_TYPED : column->origin;
}

/* Converts the stored values.  While a member of the cluster is too old, it only widens. */
static ftk_status
type_set(const struct fit *fit, struct choice *choice, kiln_type type, uint8_t origin)
{
    const kiln_column_info column = {.field = choice->column.field,
                                     .type = type,
                                     .flags = choice->all.declared ? KILN_COLUMN_DECLARED : 0,
                                     .origin = origin};
    const ftk_status rc = kiln_columns_set(fit->txn, fit->target->container, &column, 1);

    return rc == FTK_OK ? choice_describe(fit, choice, column.field) : rc;
}

/* The declaration is the container's, so that it binds no other.  For that reason a column of type
 * any begins as text. */
static ftk_status
field_define(const struct fit *fit, struct choice *choice)
{
    const kiln_type type = choice->wanted;
    const bool narrows = type == KILN_ANY && fit->has_lists && choice->column.field == 0;
    const uint32_t flags = fit->has_lists || !choice->all.declared ? KILN_FIELD_INFERRED : 0;
    const uint32_t local =
        choice->column.field != 0 && (choice->field.flags & KILN_FIELD_INFERRED) != 0
            ? KILN_FIELD_LOCAL
            : 0;
    kiln_field field;
    ftk_status rc;

    FTK_TRY(kiln_container_field_define(
        fit->txn, fit->target->container, choice->own->name, narrows ? KILN_TEXT : type,
        choice->column.field != 0 && choice->all.declared ? flags | KILN_FIELD_LOCAL
                                                          : flags | local,
        &field));
    FTK_TRY(choice_describe(fit, choice, field));
    choice->is_new = true;
    if (narrows)
        rc = type_set(fit, choice, KILN_ANY, KILN_ORIGIN_TYPED);
out:
    return rc;
}

static bool
is_narrow(const struct choice *choice)
{
    return choice->field.type == KILN_ANY && choice->column.base != KILN_ANY;
}

/*
 * The container does not use the field, whose type is another.  If a load has inferred that type,
 * it must not matter here.  One that the user has defined holds, unless it does not suit the values
 * and other containers explain it.
 */
static ftk_status
field_separate(const struct fit *fit, struct choice *choice)
{
    const struct load_target *target = fit->target;
    const bool is_declared = (choice->column.flags & KILN_COLUMN_DECLARED) != 0;
    const uint32_t suits = is_declared ? choice->own->adopts : choice->own->borrows;
    ftk_status rc;

    if (!choice->all.declared && (suits & INPUT_HOLDS(choice->column.type)) != 0)
        return FTK_OK;
    if (is_narrow(choice) && !is_declared) /* programs then still find the field by its name */
        return type_set(fit, choice, choice->wanted, KILN_ORIGIN_NONE);
    if (is_declared && target->users_learn != NULL)
        FTK_TRY(target->users_learn(target->context));
    rc = field_define(fit, choice);
out:
    return rc == FTK_EXISTS ? FTK_OK : rc;
}

/* ---- types ----------------------------------------------------------------------------------- */

static ftk_status
type_declare(const struct fit *fit, struct choice *choice)
{
    const kiln_type type = choice->column.type, wanted = choice->wanted;
    const bool converts = fit->has_lists && (choice->own->flags & INPUT_COLUMN_HEADER) == 0 &&
                          (choice->field.flags & KILN_FIELD_INFERRED) != 0;
    ftk_status rc = FTK_OK;

    if (fit->target->creates && !fit->target->is_table && (converts || wanted == KILN_ANY))
        rc = type_set(fit, choice, wanted, KILN_ORIGIN_TYPED);
    if (rc == FTK_CONSTRAINT || (rc == FTK_OK && choice->column.type != wanted))
        return FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, not %s", choice->field.name,
                        utils_type_name(type), utils_type_name(wanted));
    return rc;
}

static bool
is_from_cells(uint8_t origin)
{
    return origin >= KILN_ORIGIN_VARIOUS && origin != KILN_ORIGIN_LITERAL;
}

/* The type that one load would give the stored values and the new ones. */
static kiln_type
type_merge(const struct choice *choice)
{
    const kiln_type stored = choice->column.type;
    const uint32_t holds = choice->all.holds & ~choice->all.doubtful;
    const bool was_text = stored == KILN_TEXT || choice->column.origin != KILN_ORIGIN_TYPED;

    if (stored == KILN_INT && (holds & INPUT_HOLDS(KILN_DOUBLE)) != 0)
        return KILN_DOUBLE;
    return was_text && stored != KILN_TEXT && (holds & INPUT_HOLDS(KILN_TEXT)) != 0 ? KILN_TEXT
                                                                                    : KILN_ANY;
}

static ftk_status
widening_refuse(const struct choice *choice, kiln_type wider)
{
    const char *name = choice->field.name;

    if (wider == KILN_ANY)
        return FTK_FAIL(FTK_INVALID,
                        "column '%.40s' has numbers or dates as text, and now gets other types; "
                        "add --type '%.40s:text' to convert those, or :any to keep them",
                        name, name);
    return FTK_FAIL(FTK_INVALID,
                    "column '%.32s' is of type %s and now gets text, but its stored values have "
                    "lost their spelling; use --null, or --type '%.32s:text' or :any",
                    name, utils_type_name(choice->column.type), name);
}

static ftk_status
type_widen(const struct fit *fit, struct choice *choice)
{
    const kiln_type stored = choice->column.type;
    const uint8_t origin = choice->column.origin;
    const bool is_late = (choice->own->flags & INPUT_COLUMN_LATE) != 0;
    kiln_type wider = fit->has_lists ? type_merge(choice) : KILN_ANY;
    ftk_status rc = FTK_CONSTRAINT;

    /* A pipe cannot be read again, and SQL compares numbers in a column of type any. */
    if (origin == KILN_ORIGIN_VARIOUS && wider == KILN_TEXT && is_late && stored != KILN_DATETIME)
        wider = KILN_ANY;
    if (origin == KILN_ORIGIN_VARIOUS && (wider == KILN_TEXT || stored == KILN_TEXT))
        return widening_refuse(choice, wider);
    if (wider == KILN_TEXT)
        rc = type_set(fit, choice, wider,
                      is_from_cells(origin) ? KILN_ORIGIN_VARIOUS : KILN_ORIGIN_TYPED);
    else if (wider == KILN_DOUBLE)
        rc = type_set(fit, choice, wider, origin);
    else if (origin == KILN_ORIGIN_LITERAL) /* among other types, a string is no date */
        rc = type_set(fit, choice, KILN_TEXT, KILN_ORIGIN_TYPED);
    if (rc != FTK_CONSTRAINT && (rc != FTK_OK || wider != KILN_ANY))
        return rc;
    if ((choice->own->flags & INPUT_COLUMN_WIDENS) != 0)
        return FTK_OK;
    if ((choice->own->flags & INPUT_COLUMN_TABULAR) != 0 && !is_late)
        ftk_buffer_printf(&fit->target->notes,
                          "note: '%s' was of type %s, and is widened to any; each value keeps its "
                          "own type\n",
                          choice->field.name, utils_type_name(stored));
    return type_set(fit, choice, KILN_ANY, KILN_ORIGIN_TYPED);
}

/* The container has the field, or must take it. */
static ftk_status
type_fit(const struct fit *fit, struct choice *choice)
{
    const struct load_target *target = fit->target;
    const kiln_type stored = choice->column.type;
    const bool is_late = (choice->own->flags & INPUT_COLUMN_LATE) != 0;
    const uint32_t holds = is_late ? 0 : choice->all.holds | choice->own->adopts;
    ftk_status rc;

    if (stored == choice->wanted && !is_late)
        return FTK_OK;
    if (choice->all.declared)
        return type_declare(fit, choice);
    if ((choice->column.flags & KILN_COLUMN_DECLARED) != 0 || !target->creates || !fit->has_any)
        return FTK_OK;
    if (fit->has_lists && !is_late && (is_narrow(choice) || stored != KILN_ANY) &&
        (choice->column.origin == KILN_ORIGIN_NONE ||
         (target->is_empty && is_own(choice) && choice->own->preferred == 0))) {
        rc = type_set(fit, choice, choice->wanted, KILN_ORIGIN_NONE);
        if (rc != FTK_CONSTRAINT)
            return rc;
        choice->column.origin = KILN_ORIGIN_TYPED; /* a program has written values since */
    }
    return stored == KILN_ANY || (holds & INPUT_HOLDS(stored)) != 0 ? FTK_OK
                                                                    : type_widen(fit, choice);
}

/* ---- columns --------------------------------------------------------------------------------- */

static void
choice_begin(const struct fit *fit, const struct input_column *own, struct choice *choice)
{
    const struct input_column *merged = input_columns_find(
        fit->target->merged, own->name, (own->flags & INPUT_COLUMN_TABULAR) != 0);

    *choice = (struct choice){.own = own, .all = merged != NULL ? *merged : *own};
    if ((own->flags & INPUT_COLUMN_LATE) != 0 || !has_values(&choice->all))
        choice->all = *own;
    if (merged == NULL && own->doubtful != 0 &&
        (own->holds & INPUT_HOLDS(KILN_INT)) == 0) { /* only another file can settle that */
        choice->wanted = own->preferred != 0 ? own->preferred : KILN_TEXT;
        return;
    }
    choice->wanted = own->preferred != 0 && !choice->all.declared ? own->preferred
                                                                  : input_column_type(&choice->all);
    if (choice->wanted == KILN_ANY && !fit->has_any && !choice->all.declared)
        choice->wanted = KILN_TEXT;
}

/* A column that lacks a field gets one, unless it is not needed. */
static ftk_status
missing_fit(const struct fit *fit, struct choice *choice)
{
    const struct input_column *own = choice->own;
    const bool is_tabular = (own->flags & INPUT_COLUMN_TABULAR) != 0;

    if (fit->target->is_table && (own->flags & INPUT_COLUMN_OPTIONAL) != 0)
        return FTK_OK;
    if (!has_values(own) && (fit->target->is_table || (!is_tabular && !fit->target->creates)))
        return FTK_OK;
    if (fit->target->creates)
        return field_define(fit, choice);
    return FTK_FAIL(FTK_NOTFOUND, "there is no field '%s'; --create defines what is missing",
                    own->name);
}

/* Queue what the container's list is to say about the column. */
static void
column_list(struct fit *fit, const struct choice *choice)
{
    const uint8_t flags = choice->own->flags;
    const bool is_fresh = choice->is_new || !is_own(choice) || fit->target->is_empty;
    const bool is_inferred = (choice->column.flags & KILN_COLUMN_DECLARED) == 0;
    const kiln_type type = choice->column.type;
    uint8_t origin = origin_of(&choice->all, type);

    if ((flags & INPUT_COLUMN_TOP) != 0)
        ftk_buffer_add(&fit->target->listed, &choice->column.field, sizeof(kiln_field));
    if ((flags & INPUT_COLUMN_TABULAR) != 0)
        ftk_buffer_add(&fit->target->given, &choice->column.field, sizeof(kiln_field));
    if (!is_fresh && type == KILN_TEXT && choice->column.origin == KILN_ORIGIN_VARIOUS)
        origin = KILN_ORIGIN_VARIOUS;
    else if (!is_fresh && (type != KILN_TEXT || origin == KILN_ORIGIN_NONE))
        origin = input_origin_merge(origin, choice->column.origin);
    const kiln_column_info column = {
        .field = choice->column.field,
        .type = is_inferred ? type : 0,
        .flags = (uint8_t)(((flags & INPUT_COLUMN_TOP) != 0 ? KILN_COLUMN_TOP : 0) |
                           (choice->all.declared ? KILN_COLUMN_DECLARED : 0)),
        .origin = origin};

    if (!fit->target->is_table)
        ftk_buffer_add(&fit->set, &column, sizeof(column));
}

static ftk_status
column_fit(struct fit *fit, const struct input_column *own, struct input_binding *binding_out)
{
    const struct load_target *target = fit->target;
    struct choice choice;
    ftk_status rc;

    *binding_out = (struct input_binding){0};
    choice_begin(fit, own, &choice);
    FTK_TRY(field_find(fit, &choice));
    if (target->is_table && choice.field.container == 0 &&
        ((own->flags & INPUT_COLUMN_OPTIONAL) != 0 || !has_values(own)))
        choice.column.field = 0;
    if (choice.column.field == 0)
        FTK_TRY(missing_fit(fit, &choice));
    else if (has_values(&choice.all) && !is_own(&choice) && target->creates &&
             choice.column.type != choice.wanted && (own->flags & INPUT_COLUMN_LATE) == 0)
        FTK_TRY(field_separate(fit, &choice));
    if (choice.column.field == 0)
        goto out;
    const kiln_type before = choice.column.type;
    const bool had_values = choice.column.origin != KILN_ORIGIN_NONE && !target->is_empty;

    if (has_values(&choice.all))
        FTK_TRY(type_fit(fit, &choice));
    if (had_values && before != choice.column.type && choice.column.type != KILN_ANY &&
        (own->flags & INPUT_COLUMN_LATE) == 0)
        ftk_buffer_printf(
            &fit->target->notes, "note: the stored values of '%s' are converted from %s to %s\n",
            choice.field.name, utils_type_name(before), utils_type_name(choice.column.type));
    column_list(fit, &choice);
    *binding_out =
        (struct input_binding){.field = choice.column.field,
                               .type = choice.column.type,
                               .base = (kiln_type)choice.column.base,
                               .is_fixed = (choice.column.flags & KILN_COLUMN_DECLARED) != 0 ||
                                           choice.all.declared || !target->creates || !fit->has_any,
                               .is_declared = choice.all.declared,
                               .is_new = choice.is_new,
                               .is_converted = before != choice.column.type,
                               .is_local = choice.field.container != 0};
out:
    return rc;
}

ftk_status
load_fit(struct load_target *target, kiln_txn *txn, const struct input_column *columns,
         size_t count, struct input_binding *bindings_out, size_t *failed_out)
{
    struct fit fit = {.target = target, .txn = txn};
    uint32_t format_max;
    ftk_status rc;

    *failed_out = count;
    FTK_TRY(kiln_dictionary_format(txn, NULL, &format_max));
    fit.has_any = format_max >= 2;
    fit.has_lists = format_max >= 4;
    FTK_TRY(names_take(&fit, columns, count));
    if (target->listed.size > 0 &&
        !target->is_table) { /* new columns follow those of the last call */
        kiln_column_info last = {.flags = KILN_COLUMN_TOP};

        memcpy(&last.field, target->listed.bytes + target->listed.size - sizeof(kiln_field),
               sizeof(kiln_field));
        ftk_buffer_add(&fit.set, &last, sizeof(last));
    }
    for (*failed_out = 0; *failed_out < count; ++*failed_out)
        FTK_TRY(column_fit(&fit, &columns[*failed_out], &bindings_out[*failed_out]));
    target->fits++;
    fit.set.failed |= target->listed.failed || target->given.failed || target->notes.failed;
    FTK_TRY(ftk_buffer_status(&fit.set));
    if (fit.set.size > 0)
        rc = kiln_columns_set(txn, target->container, (const void *)fit.set.bytes,
                              fit.set.size / sizeof(kiln_column_info));
out:
    load_names_release(&fit.own);
    load_names_release(&fit.stored);
    ftk_buffer_release(&fit.fields);
    ftk_buffer_release(&fit.set);
    return rc;
}

ftk_status
load_columns_force(kiln_txn *txn, kiln_container container, kiln_column_info *columns, size_t count)
{
    ftk_status rc = kiln_columns_set(txn, container, columns, count);

    for (size_t i = 0; rc == FTK_CONSTRAINT && i < count; i++)
        if ((columns[i].flags & KILN_COLUMN_DECLARED) == 0 &&
            kiln_columns_set(txn, container, &columns[i], 1) == KILN_CONSTRAINT)
            columns[i].type = KILN_ANY;
    return rc == FTK_CONSTRAINT ? (ftk_status)kiln_columns_set(txn, container, columns, count) : rc;
}

void
load_target_restart(struct load_target *target)
{
    ftk_buffer_clear(&target->listed);
    ftk_buffer_clear(&target->given);
    target->is_lenient = false;
    target->fits++;
}

void
load_target_release(struct load_target *target)
{
    ftk_buffer_release(&target->listed);
    ftk_buffer_release(&target->given);
    ftk_buffer_release(&target->notes);
}
