/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_fit.c -- see load_fit.h. */
#include "load/base/load_fit.h"

#include <string.h>

#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "load/base/load_names.h"
#include "load/base/load_readings.h"

/* One call of load_fit. */
struct fit {
    struct load_target *target;
    kiln_txn *txn;
    bool is_listed;        /* the container has no column that its list lacks */
    bool defers;           /* conversions wait for the end of the call, and then share one scan */
    struct load_names own; /* of the file's columns, as they are written */
    struct load_names own_tops; /* those at the top level */
    struct load_names stored;   /* of the container's columns, in any case */
    struct ftk_buffer fields;   /* kiln_field, by the index in `stored` */
    struct ftk_buffer tops;     /* kiln_field, of the file's top-level columns */
    struct ftk_buffer set;      /* kiln_column_info, for the end of the call */
};

/* One column. */
struct choice {
    const struct input_column *own;
    struct input_column all; /* merged with the other files, and then with the stored values */
    kiln_type wanted;        /* of a new field */
    kiln_column_info column; /* its field is 0 if there is none */
    kiln_field_info field;
    bool is_new;
    bool has_integers; /* of a whole file, which a column of doubles would not keep */
    bool is_preferred; /* `wanted` is the reader's choice, and does not follow from the values */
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
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(load_names_add(&fit->own, columns[i].name, &(uint32_t){0}));
        if (input_column_is_top(&columns[i]))
            FTK_TRY(load_names_add(&fit->own_tops, columns[i].name, &(uint32_t){0}));
    }
    FTK_TRY(fit->target->is_table ? kiln_field_each(fit->txn, local_note, fit)
                                  : kiln_columns_each(fit->txn, fit->target->container, &visitor));
    fit->is_listed = visitor.is_stored || fit->target->is_empty;
    rc = ftk_buffer_status(&fit->fields);
out:
    return rc;
}

/* A new tabular column takes the case that a JSON file of the same load has. */
static ftk_status
name_respell(struct fit *fit, struct input_column *column)
{
    const char *key = input_columns_key(fit->target->merged, column->name);
    uint32_t index;

    if ((column->flags & INPUT_COLUMN_TABULAR) == 0 || load_names_find(&fit->own, key, &index) ||
        load_names_find(&fit->stored, key, &index))
        return FTK_OK;
    column->name = key;
    return load_names_add(&fit->own, key, &index); /* invariant 3 */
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

kiln_field *
load_field_among(const struct ftk_buffer *fields, kiln_field field)
{
    for (size_t at = 0; at < fields->size; at += sizeof(field))
        if (memcmp(fields->bytes + at, &field, sizeof(field)) == 0)
            return (kiln_field *)(void *)(fields->bytes + at);
    return NULL;
}

/* Does the container have the field at the top level? */
static bool
is_top(const struct fit *fit, const struct choice *choice)
{
    return (choice->column.flags & KILN_COLUMN_TOP) != 0 &&
           load_field_among(&fit->target->members, choice->column.field) == NULL;
}

/* A name matches a column in another case, unless another name of the file does.  The keys of JSON
 * are kept as they are written, so one cannot join a tabular column that would have joined it. */
static ftk_status
field_find(struct fit *fit, struct choice *choice)
{
    struct load_target *target = fit->target;
    const struct input_column *own = choice->own;
    struct choice other = {0};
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
    FTK_TRY(choice_describe(fit, &other, field));
    if (load_names_find(&fit->own, other.field.name, &index) ||
        load_field_among(&target->given, field) != NULL)
        goto out;
    const bool matches = (own->flags & INPUT_COLUMN_TABULAR) != 0;

    if (matches)
        rc = choice_describe(fit, choice, field);
    if (target->is_table || (!matches && (own->flags & INPUT_COLUMN_KEY) == 0))
        goto out;
    if (!matches && !own->declared && (other.column.flags & KILN_COLUMN_TABULAR) != 0)
        FTK_TRY(FTK_FAIL(
            FTK_INVALID,
            "the key differs from the column '%.40s' only in case; spell it so, or load the JSON "
            "first into a new container; --type '%s:any' adds a second column",
            other.field.name, own->name));
    ftk_buffer_printf(&target->notes,
                      "note: the %s '%s' differs from the column '%s' only in case, and is %s\n",
                      matches ? "name" : "key", own->name, other.field.name,
                      matches ? "loaded into it" : "another column");
out:
    return rc;
}

/* ---- origins --------------------------------------------------------------------------------- */

static bool
has_values(const struct input_column *column)
{
    return column->holds != INPUT_HOLDS_ALL;
}

static bool
is_placeholder(const kiln_column_info *column)
{
    return column->origin == KILN_ORIGIN_NONE || column->origin == KILN_ORIGIN_EMPTY;
}

/* The type that depends on other files, as INPUT_HOLDS, or 0. */
static uint32_t
origin_doubt(uint8_t origin)
{
    return origin == KILN_ORIGIN_DATELIKE  ? INPUT_HOLDS(KILN_DATETIME)
           : origin == KILN_ORIGIN_GROUPED ? INPUT_HOLDS(KILN_DOUBLE)
                                           : 0;
}

/* INPUT_HOLDS of the types about which another file could still change the reading of the values. */
static uint32_t
doubts_of(const struct fit *fit, const struct choice *choice, kiln_type type)
{
    const struct input_column *all = &choice->all;
    const uint32_t itself = INPUT_HOLDS(type);
    const uint32_t settled = (all->doubtful | origin_doubt(choice->column.origin)) & itself;
    /* A JSON number is not stored as a date-time by default: it widens the column instead. */
    const bool may_widen =
        choice->own->has_literals && !choice->own->has_date_format && fit->target->creates;
    const bool is_numeric = input_column_type(choice->own) == KILN_INT && !may_widen;

    switch (type) {
    case KILN_INT: /* 20250131 may be a date */ return all->holds & INPUT_HOLDS(KILN_DATETIME);
    case KILN_TEXT: /* 01/02/2025 may be a date, and 1,234 a number */
        return choice->is_preferred ? 0 : all->holds & all->doubtful;
    case KILN_DATETIME: return is_numeric ? itself : settled;         /* 20250131 may be a number */
    case KILN_DOUBLE: return choice->has_integers ? itself : settled; /* 1 has become 1.0 */
    default: return 0;
    }
}

/* What the next load must know about the values, once they have this type. */
static uint8_t
origin_of(const struct fit *fit, const struct choice *choice, kiln_type type)
{
    const struct input_column *all = &choice->all;
    const uint32_t doubts = doubts_of(fit, choice, type);
    const bool exceeds_doubles =
        type == KILN_INT && all->holds == (INPUT_HOLDS(KILN_INT) | INPUT_HOLDS(KILN_TEXT));
    const bool has_literals =
        choice->own->has_literals || choice->column.origin == KILN_ORIGIN_LITERAL;
    const struct {
        bool applies;
        uint8_t origin;
    } cases[] = {
        /* The first that applies decides. */
        {!has_values(all), all->origin},
        {type == KILN_ANY, KILN_ORIGIN_TYPED},
        {all->declared, KILN_ORIGIN_TYPED},
        {doubts == INPUT_HOLDS(KILN_DOUBLE), KILN_ORIGIN_GROUPED},
        {doubts != 0, KILN_ORIGIN_DATELIKE},
        {type == KILN_TEXT && (all->flags & INPUT_COLUMN_CELLS) != 0, KILN_ORIGIN_VARIOUS},
        {type == KILN_TEXT, KILN_ORIGIN_TYPED},
        {exceeds_doubles && all->origin == KILN_ORIGIN_STANDARD, KILN_ORIGIN_LONG},
        {exceeds_doubles, KILN_ORIGIN_GROUPED},
        {type == KILN_DOUBLE && all->origin == KILN_ORIGIN_TYPED && has_literals,
         KILN_ORIGIN_LITERAL},
        {true, all->origin},
    };
    size_t row = 0;

    while (!cases[row].applies)
        row++;
    FTK_ASSERT(cases[row].origin < KILN_ORIGIN_COUNT);
    return cases[row].origin;
}

/* The reverse of origin_of: the stored values, as if they were a file. */
static struct input_column
stored_describe(const kiln_column_info *stored)
{
    const uint8_t origin = stored->type == KILN_DOUBLE && stored->origin == KILN_ORIGIN_LITERAL
                               ? KILN_ORIGIN_TYPED
                               : stored->origin;
    const uint32_t doubt = origin_doubt(origin);
    struct input_column column = {
        .holds = is_placeholder(stored) ? INPUT_HOLDS_ALL : INPUT_HOLDS(stored->type) | doubt,
        .origin = doubt != 0                   ? KILN_ORIGIN_VARIOUS
                  : origin == KILN_ORIGIN_LONG ? KILN_ORIGIN_STANDARD
                                               : origin};

    if (stored->type == KILN_INT && (origin == KILN_ORIGIN_LONG || origin == KILN_ORIGIN_GROUPED))
        column.holds = INPUT_HOLDS(KILN_INT);
    else if (stored->type == KILN_INT)
        column.holds |= INPUT_HOLDS(KILN_DOUBLE);
    if (origin != KILN_ORIGIN_TYPED)
        column.holds |= INPUT_HOLDS(KILN_TEXT);
    if (origin != KILN_ORIGIN_TYPED && origin != KILN_ORIGIN_NONE && origin != KILN_ORIGIN_LITERAL)
        column.flags = INPUT_COLUMN_CELLS;
    if (stored->type == KILN_TEXT && doubt != 0) {
        column.doubtful = doubt;
        column.excluded = INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN);
    }
    return column;
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* Converts the stored values. */
static ftk_status
type_set(const struct fit *fit, struct choice *choice, kiln_type type)
{
    const kiln_column_info column = {.field = choice->column.field,
                                     .type = type,
                                     .flags = choice->all.declared ? KILN_COLUMN_DECLARED : 0,
                                     .origin = origin_of(fit, choice, type)};
    const ftk_status rc = kiln_columns_set(fit->txn, fit->target->container, &column, 1);

    return rc == FTK_OK ? choice_describe(fit, choice, column.field) : rc;
}

static ftk_status
type_convert(const struct fit *fit, struct choice *choice, kiln_type type)
{
    if (!fit->defers)
        return type_set(fit, choice, type);
    choice->column.type = type;
    return FTK_OK;
}

/* The type and its declaration are the container's, so that they bind no other.  A field that is
 * defined as any counts as declared, so it begins with a type that the shared field lacks. */
static ftk_status
field_define(const struct fit *fit, struct choice *choice)
{
    const bool widens = choice->wanted == KILN_ANY;
    const kiln_type first = choice->column.type == KILN_TEXT ? KILN_INT : KILN_TEXT;
    uint32_t flags = KILN_FIELD_INFERRED;
    kiln_field field;
    ftk_status rc;

    if (choice->column.field != 0
            ? choice->all.declared || (choice->field.flags & KILN_FIELD_INFERRED) != 0
            : widens && !has_values(&choice->all) && fit->target->is_partitioned)
        flags |= KILN_FIELD_LOCAL;
    FTK_TRY(kiln_container_field_define(fit->txn, fit->target->container, choice->own->name,
                                        widens ? first : choice->wanted, flags, &field));
    FTK_TRY(choice_describe(fit, choice, field));
    choice->is_new = true;
    if (widens)
        rc = type_set(fit, choice, KILN_ANY);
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
    /* Programs find a shared field by its name alone, and expect to if it could hold the values.
     * On partitions they name the container too, and a partition key cannot be widened. */
    if (!is_declared &&
        (is_narrow(choice) || (!target->is_partitioned && !choice->all.declared &&
                               (choice->own->adopts & INPUT_HOLDS(choice->column.type)) != 0)))
        return type_set(fit, choice, choice->wanted);
    if (is_declared && target->users_learn != NULL)
        FTK_TRY(target->users_learn(target->context));
    rc = field_define(fit, choice);
out:
    return rc == FTK_EXISTS ? FTK_OK : rc;
}

/* The same for a column without values.  A program may still write the shared field's type, which
 * widens the column.  On partitions only a load widens one, so there it starts as any. */
static ftk_status
blank_separate(const struct fit *fit, struct choice *choice)
{
    const bool is_partitioned = fit->target->is_partitioned;
    ftk_status rc;

    FTK_ASSERT(!has_values(&choice->all) && !is_own(choice));
    if (!fit->is_listed || (choice->column.flags & KILN_COLUMN_DECLARED) != 0)
        return FTK_OK;
    if (is_partitioned)
        choice->wanted = KILN_ANY;
    rc = is_partitioned && !is_narrow(choice) ? field_define(fit, choice)
                                              : type_set(fit, choice, choice->wanted);
    return rc == FTK_EXISTS || rc == FTK_CONSTRAINT ? FTK_OK : rc;
}

/* ---- types ----------------------------------------------------------------------------------- */

static ftk_status
type_declare(const struct fit *fit, struct choice *choice)
{
    const kiln_type type = choice->column.type, wanted = choice->wanted;
    const bool converts = (choice->own->flags & INPUT_COLUMN_HEADER) == 0 &&
                          (choice->field.flags & KILN_FIELD_INFERRED) != 0;
    ftk_status rc = FTK_OK;

    if (fit->target->is_table && type == KILN_ANY && wanted != KILN_GROUP) {
        choice->column.type = wanted; /* of this load's values, which SQL then stores */
        return FTK_OK;
    }
    if (fit->target->creates && !fit->target->is_table && (converts || wanted == KILN_ANY))
        rc = type_set(fit, choice, wanted);
    if (rc == FTK_CONSTRAINT || (rc == FTK_OK && choice->column.type != wanted))
        return FTK_FAIL(FTK_INVALID,
                        "field '%s' is of type %s, not %s; %s load into a new container",
                        choice->field.name, load_type_name(type), load_type_name(wanted),
                        fit->target->is_table ? "SQL has declared that, so" : "omit that type, or");
    return rc;
}

/* A frame has no options. */
static ftk_status
widening_refuse(const struct fit *fit, const struct choice *choice, kiln_type wider)
{
    const char *name = choice->field.name, *stored = load_type_name(choice->column.type);
    const char *use = fit->target->is_strict ? "load this data from a file, with" : "use";

    if (wider != KILN_TEXT)
        return FTK_FAIL(FTK_INVALID,
                        "the column would now be of type %s, but earlier files were read as %s; "
                        "reload them all, or %s --type '%s:text' or :any",
                        load_type_name(wider), stored, use, name);
    if (choice->own->word.size == 0)
        return FTK_FAIL(FTK_INVALID,
                        "the column now gets text, but its %s values have lost their spelling; "
                        "%s --type '%s:text' or :any",
                        stored, use, name);
    return FTK_FAIL(FTK_INVALID,
                    "the column now gets the text \"%s\", but its %s values have lost their "
                    "spelling; use --null, or --type '%s:text' or :any",
                    input__show((char[INPUT_SHOWN_MAX]){0}, choice->own->word), stored, name);
}

/* Whether the stored values become what one load of their files would have made of them. */
static bool
is_convertible(const struct fit *fit, const kiln_column_info *stored, kiln_type wider)
{
    if (wider == KILN_TEXT)
        return stored_describe(stored).origin != KILN_ORIGIN_VARIOUS;
    /* An earlier release stored the dates of JSON in partitions like cells, without literals. */
    const bool may_lack_literals = fit->target->is_partitioned && stored->type == KILN_DATETIME &&
                                   stored->origin != KILN_ORIGIN_LITERAL;

    if (stored->type == KILN_TEXT || may_lack_literals)
        return stored->origin == KILN_ORIGIN_TYPED;
    return stored->type == KILN_INT ? wider != KILN_DATETIME : origin_doubt(stored->origin) == 0;
}

/* In a column of type any, SQL compares a date-time as the text 2025-01-31 00:00:00.  A word in a
 * CSV file must not change which rows a date finds. */
static ftk_status
any_convert(const struct fit *fit, struct choice *choice)
{
    const struct input_column *own = choice->own;
    const bool is_tabular = (own->flags & INPUT_COLUMN_TABULAR) != 0;
    const bool has_times =
        choice->column.type == KILN_DATETIME && choice->column.origin != KILN_ORIGIN_LITERAL;
    const char *name = choice->field.name;

    if (has_times && is_tabular && own->excluded != 0)
        return FTK_FAIL(
            FTK_INVALID,
            "the column has date-times, and now gets other cells; use --null, or --type '%s:text' or :any, "
            "after which a date must be written as 2025-01-31 00:00:00",
            name);
    if ((is_tabular || has_times) && (own->flags & INPUT_COLUMN_LATE) == 0)
        ftk_buffer_printf(
            &fit->target->notes,
            "note: '%s' was of type %s, and is widened to any; each value keeps its own type%s\n",
            name, load_type_name(choice->column.type),
            has_times ? ", and SQL compares a date-time as the text 2025-01-31 00:00:00"
            : choice->column.type == KILN_BYTES || choice->column.type == KILN_GROUP
                ? ""
                : ", until a load with --type NAME:text converts them");
    return type_convert(fit, choice, KILN_ANY);
}

/* Give the column the type that one load would give the stored values and the new ones. */
static ftk_status
type_widen(const struct fit *fit, struct choice *choice)
{
    const struct input_column *own = choice->own;
    const kiln_type stored = choice->column.type;
    const bool is_late = (own->flags & INPUT_COLUMN_LATE) != 0;
    kiln_type wider;
    ftk_status rc;

    input_column_merge(&choice->all, stored_describe(&choice->column));
    if (is_late)
        choice->all.holds &= ~(INPUT_HOLDS(stored) | choice->all.doubtful);
    if ((wider = input_column_type(&choice->all)) == stored)
        return FTK_OK;

    /* The stored values no longer show which reading their files had. */
    const bool is_doubtful = (choice->all.holds & choice->all.doubtful & INPUT_HOLDS(stored)) != 0;
    if ((is_doubtful || wider == KILN_ANY) && (choice->all.holds & own->doubtful) != 0)
        return FTK_FAIL(
            FTK_INVALID, "the values can be read in two ways; use %s, or --type '%s:text'",
            stored == KILN_DATETIME ? "--date-format dmy or mdy" : "--decimal comma or point",
            choice->field.name);
    if (is_doubtful)
        return FTK_OK;

    /* A pipe cannot be read again, and SQL compares numbers in a column of type any. */
    if (is_late && stored != KILN_DATETIME && !is_convertible(fit, &choice->column, wider))
        wider = KILN_ANY;
    if (!is_convertible(fit, &choice->column, wider))
        return widening_refuse(fit, choice, wider);
    if (wider != KILN_ANY && (rc = type_convert(fit, choice, wider)) != FTK_CONSTRAINT)
        return rc;
    if ((own->flags & INPUT_COLUMN_WIDENS) != 0)
        return FTK_OK;
    return any_convert(fit, choice);
}

/* Cells may be a program's bytes, groups or microseconds, which inference does not recognize. */
static bool
is_adopted(const struct choice *choice)
{
    const struct input_column *own = choice->own;
    const kiln_type type = choice->column.type;
    const bool is_hidden = (type == KILN_BYTES || type == KILN_GROUP || type == KILN_DATETIME) &&
                           (choice->column.origin == KILN_ORIGIN_TYPED || own->has_date_format);

    return ((is_hidden ? own->adopts : own->borrows) & INPUT_HOLDS(type)) != 0;
}

static void
adoption_note(const struct fit *fit, const struct choice *choice)
{
    const struct input_column *own = choice->own;
    const kiln_type type = choice->column.type;

    if ((own->flags & INPUT_COLUMN_TABULAR) != 0 && own->borrows == 0 &&
        (own->holds & INPUT_HOLDS(type)) == 0 &&
        (type == KILN_BYTES || (type == KILN_DATETIME && !own->has_date_format)))
        ftk_buffer_printf(
            &fit->target->notes,
            "note: '%s' is of type %s, so its cells are read as %s; to prevent that, load with --type '%s:any'\n",
            choice->field.name, load_type_name(type),
            type == KILN_BYTES ? "hexadecimal" : "microseconds since 1970", own->name);
}

/* What a load does about the type of a column that exists. */
enum step {
    STEP_KEEP,    /* the values are converted to the stored type, or refused */
    STEP_DECLARE, /* the user has chosen a type */
    STEP_REPLACE, /* the stored type says nothing about any value */
    STEP_ADOPT,   /* the stored type suits the values */
    STEP_WIDEN
};

/* With `may_replace` false, the column has turned out to have values. */
static enum step
step_of(const struct fit *fit, const struct choice *choice, bool may_replace)
{
    const struct input_column *own = choice->own;
    const kiln_type stored = choice->column.type;
    const bool is_late = (own->flags & INPUT_COLUMN_LATE) != 0;
    const bool is_first_cell = !own->has_literals && choice->column.origin == KILN_ORIGIN_NONE;
    const bool is_emptied = fit->target->is_empty && is_own(choice) && !choice->is_preferred;
    const bool takes_integers = stored == KILN_DOUBLE && choice->wanted == KILN_INT;
    const bool is_replaceable =
        may_replace && !is_late && (stored != KILN_ANY || is_narrow(choice));
    const struct {
        bool applies;
        enum step step;
    } cases[] = {
        /* The first that applies decides. */
        {stored == choice->wanted && !is_late, STEP_KEEP},
        {choice->all.declared, STEP_DECLARE},
        {(choice->column.flags & KILN_COLUMN_DECLARED) != 0, STEP_KEEP},
        {may_replace && !fit->target->creates && !is_first_cell, STEP_KEEP},
        {is_replaceable && is_placeholder(&choice->column), STEP_REPLACE},
        {is_replaceable && is_emptied && !takes_integers, STEP_REPLACE},
        {stored == KILN_ANY, STEP_ADOPT},
        {is_late, STEP_WIDEN},
        {is_adopted(choice), STEP_ADOPT},
        {true, STEP_WIDEN},
    };
    size_t row = 0;

    while (!cases[row].applies)
        row++;
    return cases[row].step;
}

/* A transaction on a mirror lacks the records, so it asks whether a program has written a value. */
static bool
is_filled_since(const struct fit *fit, const struct choice *choice)
{
    const struct load_target *target = fit->target;

    if (target->is_filled == NULL || target->is_empty || choice->column.type == KILN_ANY)
        return false;
    return is_placeholder(&choice->column) &&
           target->is_filled(target->context, choice->field.name);
}

/* The container has the field, or must take it. */
static ftk_status
type_fit(const struct fit *fit, struct choice *choice)
{
    enum step step = step_of(fit, choice, true);

    if (step == STEP_KEEP)
        return FTK_OK;
    if (step == STEP_DECLARE)
        return type_declare(fit, choice);
    FTK_ASSERT(!choice->all.declared && (choice->column.flags & KILN_COLUMN_DECLARED) == 0);
    if (step == STEP_REPLACE && !is_filled_since(fit, choice)) {
        const ftk_status rc = type_convert(fit, choice, choice->wanted);

        if (rc != FTK_CONSTRAINT)
            return rc;
    }
    if (is_placeholder(&choice->column)) /* a program has written values since */
        choice->column.origin = KILN_ORIGIN_TYPED;
    step = step_of(fit, choice, false);
    if (step == STEP_WIDEN)
        return type_widen(fit, choice);
    FTK_ASSERT(step == STEP_ADOPT);
    adoption_note(fit, choice);
    return FTK_OK;
}

/* ---- columns --------------------------------------------------------------------------------- */

static void
choice_begin(const struct fit *fit, const struct input_column *own, struct choice *choice)
{
    const struct input_column *merged = input_columns_find(
        fit->target->merged, own->name, (own->flags & INPUT_COLUMN_TABULAR) != 0);
    struct input_column *all = &choice->all;

    *choice = (struct choice){.own = own, .all = *own};
    if (merged != NULL && !merged->declared &&
        input_column_is_top(merged) != input_column_is_top(own))
        merged = NULL;
    if (merged != NULL && has_values(merged) && (own->flags & INPUT_COLUMN_LATE) == 0)
        *all = *merged;
    else if ((own->doubtful & INPUT_HOLDS(input_column_type(own))) != 0)
        all->holds &= ~own->doubtful; /* only another file can settle that */
    choice->is_preferred =
        own->preferred != 0 && !all->declared && has_values(own) == has_values(all);
    choice->wanted = choice->is_preferred ? own->preferred : input_column_type(all);
    /* Documents may yet give a key that is always null any type, in every container. */
    if (!has_values(all) && (own->flags & INPUT_COLUMN_KEY) != 0)
        choice->wanted = KILN_ANY;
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
    const bool is_inferred = (choice->column.flags & KILN_COLUMN_DECLARED) == 0;
    const kiln_type type = choice->column.type;

    if ((flags & INPUT_COLUMN_TOP) != 0)
        ftk_buffer_add(&fit->target->listed, &choice->column.field, sizeof(kiln_field));
    if ((flags & INPUT_COLUMN_TABULAR) != 0)
        ftk_buffer_add(&fit->target->given, &choice->column.field, sizeof(kiln_field));
    const kiln_column_info column = {
        .field = choice->column.field,
        .type = is_inferred ? type : 0,
        .flags =
            (uint8_t)(((flags & INPUT_COLUMN_TOP) != 0 ? KILN_COLUMN_TOP | KILN_COLUMN_LAST : 0) |
                      ((flags & INPUT_COLUMN_TABULAR) != 0 ? KILN_COLUMN_TABULAR : 0) |
                      (choice->all.declared ? KILN_COLUMN_DECLARED : 0)),
        .origin = origin_of(fit, choice, type)};

    if (!fit->target->is_table)
        ftk_buffer_add(&fit->set, &column, sizeof(column));
}

/* Can a column and its members have different types? */
static bool
may_part(const struct fit *fit, const struct choice *choice)
{
    return fit->target->creates && !fit->target->is_table && !choice->all.declared;
}

/* A new column of a field that the container has only nested starts with its own type. */
static ftk_status
top_separate(const struct fit *fit, struct choice *choice)
{
    kiln_field *member = load_field_among(&fit->target->members, choice->column.field);
    const uint8_t taken = KILN_COLUMN_USED | KILN_COLUMN_DECLARED;
    const kiln_column_info column = {choice->column.field, .type = choice->wanted,
                                     .flags = KILN_COLUMN_TOP | KILN_COLUMN_LAST,
                                     .origin = KILN_ORIGIN_NONE};

    if (is_top(fit, choice) || (choice->column.flags & taken) != KILN_COLUMN_USED)
        return FTK_OK;
    if (member != NULL)
        *member = 0;
    if (!fit->is_listed || choice->column.type == choice->wanted)
        return FTK_OK;
    const ftk_status rc = kiln_columns_set(fit->txn, fit->target->container, &column, 1);

    return rc == FTK_OK ? choice_describe(fit, choice, column.field) : rc;
}

/* A nested key with the name of an inferred column leaves that alone.  Its values keep their own
 * types unless they have the column's.  binding->field stays 0 for any other key. */
static ftk_status
member_fit(struct fit *fit, const struct input_column *own, struct input_binding *binding)
{
    struct load_target *target = fit->target;
    struct choice choice;
    ftk_status rc;

    choice_begin(fit, own, &choice);
    FTK_TRY(field_find(fit, &choice));
    const kiln_column_info *column = &choice.column;
    const bool is_column =
        is_top(fit, &choice) || load_field_among(&fit->tops, column->field) != NULL;
    const bool has_its_type = column->type == choice.wanted || !has_values(own);
    const bool fits = has_its_type && (own->flags & INPUT_COLUMN_LATE) == 0;

    if (!is_column || (column->flags & KILN_COLUMN_DECLARED) != 0)
        goto out;
    if (!fits) {
        FTK_TRY(kiln_columns_set(fit->txn, 0, &(kiln_column_info){.field = column->field}, 1));
        ftk_buffer_add(&target->widened, &column->field, sizeof(column->field));
        FTK_TRY(ftk_buffer_status(&target->widened));
    }
    *binding = (struct input_binding){.field = column->field,
                                      .type = fits ? column->type : KILN_ANY,
                                      .base = (kiln_type)column->base,
                                      .is_local = choice.field.container != 0};
out:
    return rc;
}

static ftk_status
column_fit(struct fit *fit, const struct input_column *own, struct input_binding *binding)
{
    const struct load_target *target = fit->target;
    struct choice choice;
    ftk_status rc;

    choice_begin(fit, own, &choice);
    choice.is_new = binding->is_new; /* in the first attempt */
    const bool needs_type = has_values(&choice.all) || own->origin == KILN_ORIGIN_EMPTY;

    FTK_TRY(field_find(fit, &choice));
    if (target->is_table && (choice.column.flags & KILN_COLUMN_TOP) != 0 &&
        (own->flags & (INPUT_COLUMN_TABULAR | INPUT_COLUMN_KEY)) != 0)
        choice.column.flags |= KILN_COLUMN_DECLARED; /* by ALTER TABLE, if the field is shared */
    else if (target->is_table && choice.field.container == 0 &&
             ((own->flags & INPUT_COLUMN_OPTIONAL) != 0 || !has_values(own)))
        choice.column.field = 0;
    if (choice.column.field == 0)
        FTK_TRY(missing_fit(fit, &choice));
    else if (!is_own(&choice) && target->creates && choice.column.type != choice.wanted &&
             (own->flags & INPUT_COLUMN_LATE) == 0)
        FTK_TRY((needs_type ? field_separate : blank_separate)(fit, &choice));
    if (choice.column.field == 0)
        goto out;
    if (input_column_is_top(own))
        ftk_buffer_add(&fit->tops, &choice.column.field, sizeof(kiln_field));
    if (input_column_is_top(own) && needs_type && may_part(fit, &choice))
        FTK_TRY(top_separate(fit, &choice));
    const kiln_type before = choice.column.type;
    const bool had_values = !is_placeholder(&choice.column) && !target->is_empty;
    const bool is_unused = fit->is_listed && !is_own(&choice) && !is_top(fit, &choice);

    choice.has_integers =
        (own->flags & INPUT_COLUMN_LATE) == 0 && !choice.is_preferred &&
        ((!own->has_literals && input_column_type(own) == KILN_INT) ||
         (had_values && before == KILN_INT && choice.column.origin != KILN_ORIGIN_TYPED));
    if (is_own(&choice) && !choice.is_new && !target->is_empty)
        input_column_merge(&choice.all, stored_describe(&choice.column));
    if (needs_type)
        FTK_TRY(type_fit(fit, &choice));
    const bool is_converted =
        before != choice.column.type && !(target->is_table && before == KILN_ANY);

    if (had_values && is_converted && choice.column.type != KILN_ANY &&
        (own->flags & INPUT_COLUMN_LATE) == 0)
        ftk_buffer_printf(
            &fit->target->notes, "note: the stored values of '%s' are converted from %s to %s\n",
            choice.field.name, load_type_name(before), load_type_name(choice.column.type));
    column_list(fit, &choice);
    *binding =
        (struct input_binding){.field = choice.column.field,
                               .type = choice.column.type,
                               .base = (kiln_type)choice.column.base,
                               .is_fixed = (choice.column.flags & KILN_COLUMN_DECLARED) != 0 ||
                                           choice.all.declared || !target->creates,
                               .is_declared = choice.all.declared,
                               .is_unused = is_unused,
                               .is_new = choice.is_new,
                               .is_converted = is_converted,
                               .is_local = choice.field.container != 0};
    binding->is_widened = binding->type == KILN_ANY && !binding->is_declared &&
                          (!binding->is_fixed || choice.column.origin == KILN_ORIGIN_VARIOUS);
out:
    return rc;
}

/* Store what column_list has queued. */
static ftk_status
queue_store(struct fit *fit)
{
    const struct load_target *target = fit->target;
    ftk_status rc;

    fit->set.failed |= target->listed.failed || target->given.failed || target->notes.failed;
    fit->set.failed |= fit->tops.failed;
    FTK_TRY(ftk_buffer_status(&fit->set));
    if (fit->set.size > 0)
        rc = kiln_columns_set(fit->txn, target->container, (const void *)fit->set.bytes,
                              fit->set.size / sizeof(kiln_column_info));
    ftk_buffer_clear(&fit->set);
out:
    return rc;
}

/* Is it a nested key whose name some column has, in the file or in the container? */
static bool
may_be_member(const struct fit *fit, const struct input_column *own)
{
    uint32_t index;

    if (input_column_is_top(own) || !may_part(fit, &(struct choice){.all = *own}))
        return false;
    return load_names_find(&fit->own_tops, own->name, &index) ||
           load_names_find(&fit->stored, own->name, &index);
}

/* Such keys come last, when the columns have their types. */
static ftk_status
fit_attempt(struct load_target *target, struct fit fit, const struct input_column *columns,
            size_t count, struct input_binding *bindings, size_t *failed_out)
{
    ftk_status rc;

    FTK_TRY(names_take(&fit, columns, count));
    target->fits++;
    for (int members = 0; members < 2; members++) {
        for (*failed_out = 0; *failed_out < count; ++*failed_out) {
            struct input_column own = columns[*failed_out];
            struct input_binding *binding = &bindings[*failed_out];

            if (may_be_member(&fit, &own) != members)
                continue;
            binding->field = 0;
            FTK_TRY(name_respell(&fit, &own));
            if (members)
                FTK_TRY(member_fit(&fit, &own, binding));
            if (binding->field == 0)
                FTK_TRY(column_fit(&fit, &own, binding));
        }
        FTK_TRY(queue_store(&fit));
    }
out:
    load_names_release(&fit.own);
    load_names_release(&fit.own_tops);
    load_names_release(&fit.stored);
    ftk_buffer_release(&fit.tops);
    ftk_buffer_release(&fit.fields);
    ftk_buffer_release(&fit.set);
    return rc;
}

ftk_status
load_fit(struct load_target *target, kiln_txn *txn, const struct input_column *columns,
         size_t count, struct input_binding *bindings_out, size_t *failed_out)
{
    const struct load_target before = *target;
    struct fit fit = {.target = target, .txn = txn, .defers = !target->is_table};
    ftk_status rc;

    *failed_out = count;
    memset(bindings_out, 0, count * sizeof(*bindings_out));
    rc = fit_attempt(target, fit, columns, count, bindings_out, failed_out);
    if (rc == FTK_CONSTRAINT && fit.defers) { /* find the column that cannot be converted */
        target->listed.size = before.listed.size;
        target->given.size = before.given.size;
        target->notes.size = before.notes.size;
        fit.defers = false;
        rc = fit_attempt(target, fit, columns, count, bindings_out, failed_out);
    }
    return rc;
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
    ftk_buffer_release(&target->widened);
    ftk_buffer_release(&target->members);
    ftk_buffer_release(&target->notes);
}
