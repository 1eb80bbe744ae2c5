/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_query.c -- the operation QUERY: a kiln_query, written as JSON.
 *
 * After PAGE, a query with groups returns *partial groups*.  They are in the order of the group
 * keys, and have the selected columns and the keys of the order as binary values.
 */
#include <inttypes.h>
#include <jansson.h>
#include <string.h>

#include "batch/batch_cursor.h"
#include "batch/batch_internal.h"
#include "batch/batch_query_rows.h"
#include "batch/schema_fill.h"
#include "engine/arrow/arrow_out.h"
#include "engine/query/query_merging.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "internal/kiln_columns.h"
#include "protocol/partitions/partition_page.h"

enum { TIME_MS_MAX = 5000, PATH_FIELDS_MAX = KILN_RECORD_DEPTH_MAX + 1 };
enum { FORMS_MAX = 3 };               /* of an operand: a text, bytes and a date-time */
enum { MERGE_SORT_BYTES = 16 << 20 }; /* of a query that is suspended on a pin */

struct spec {
    struct batch_step *step;
    json_t *json;
    struct ftk_buffer terms, values, columns, group; /* arrays; the order follows the columns */
    struct ftk_buffer owned;                         /* pointers to free */
    uint32_t select_count, order_count;
    uint64_t offset;
    struct ftk_buffer items; /* of a record that is being packed */
    bool grouped, packs;
};

/* A query in progress.  While it is suspended, spec.step is not valid. */
struct query_run {
    struct spec spec;
    kiln_query *query;
    /* Of a suspended one: a request continues it if it has the same three. */
    kiln_container container;
    struct ftk_buffer text, continuation;
};

static ftk_status
spec_alloc(struct spec *spec, size_t size, void **memory_out)
{
    ftk_status rc;

    (void)ftk_buffer_reserve(&spec->owned, sizeof(*memory_out));
    FTK_TRY(ftk_buffer_status(&spec->owned));
    FTK_TRY(ftk_zalloc(size + 1, memory_out));
    ftk_buffer_add(&spec->owned, (const void *)memory_out, sizeof(*memory_out));
out:
    return rc;
}

static void
spec_release(struct spec *spec)
{
    for (size_t i = 0; i < spec->owned.size / sizeof(void *); i++)
        ftk_free(((void **)(void *)spec->owned.bytes)[i]);
    ftk_buffer_release(&spec->owned);
    ftk_buffer_release(&spec->terms);
    ftk_buffer_release(&spec->values);
    ftk_buffer_release(&spec->columns);
    ftk_buffer_release(&spec->group);
    ftk_buffer_release(&spec->items);
    json_decref(spec->json);
}

/* Empty for a value that is not a string. */
static struct ftk_span
span_of(const json_t *json)
{
    return (struct ftk_span){(const uint8_t *)json_string_value(json), json_string_length(json)};
}

/* ---- paths and columns ---- */

static ftk_status
field_find(struct spec *spec, struct ftk_span text, kiln_field *field_out, kiln_type *type_out)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    FTK_TRY(batch__name(text, name));
    rc = kiln_container_field_find(spec->step->txn, spec->step->container, name, field_out,
                                   type_out);
out:
    return rc;
}

/* A path is $id, or [GROUP.]NAME[:COLLATION].  A name with a dot or colon is preferred. */
static ftk_status
path_read(struct spec *spec, struct ftk_span text, kiln_path *path, kiln_type *type_out)
{
    kiln_field fields[PATH_FIELDS_MAX];
    char name[KILN_NAME_MAX + 1];
    void *copy;
    ftk_status rc;

    *path = (kiln_path){0};
    *type_out = KILN_INT;
    if (text.size == 0)
        return FTK_FAIL(FTK_INVALID, "a path is a string such as \"home.city\" or \"$id\"");
    if (batch__is_word(text, "$id"))
        return FTK_OK;
    while ((rc = field_find(spec, text, &fields[path->count], type_out)) != FTK_OK) {
        const uint8_t *dot = memchr(text.bytes, '.', text.size);
        const uint8_t *cut = dot != NULL ? dot : memrchr(text.bytes, ':', text.size);
        struct ftk_span first = {text.bytes, cut != NULL ? (size_t)(cut - text.bytes) : 0}, rest;

        if (cut == NULL || path->collation != 0 || path->count + 1 == PATH_FIELDS_MAX)
            goto out;
        rest = (struct ftk_span){cut + 1, text.size - first.size - 1};
        if (dot != NULL) {
            FTK_TRY(field_find(spec, first, &fields[path->count++], type_out));
        } else {
            FTK_TRY(batch__name(rest, name));
            FTK_TRY(kiln_transform_find(name, &path->collation));
        }
        text = dot != NULL ? rest : first;
    }
    if (path->count > 0)
        FTK_TRY(kiln_member_type(spec->step->txn, spec->step->container, fields[path->count],
                                 type_out));
    FTK_TRY(spec_alloc(spec, ++path->count * sizeof(*fields), &copy));
    path->fields = memcpy(copy, fields, path->count * sizeof(*fields));
out:
    return rc;
}

/* A column is PATH or FUNCTION(PATH).  In the order, '-' may precede it. */
static ftk_status
column_read(struct spec *spec, struct ftk_span text, bool orders)
{
    static const char *const functions[] = {"first(", "all(", "count(", "sum(", "min(", "max("};
    kiln_column column = {0};
    kiln_type type = KILN_INT;
    ftk_status rc;

    if (orders && text.size > 0 && text.bytes[0] == '-') {
        column.flags = KILN_DESCENDING;
        text = (struct ftk_span){text.bytes + 1, text.size - 1};
    }
    for (uint32_t i = 0; i <= KILN_SELECT_MAX; i++) {
        size_t size = strlen(functions[i]);

        if (text.size > size && text.bytes[text.size - 1] == ')' &&
            batch__is_word((struct ftk_span){text.bytes, size}, functions[i])) {
            column.select = i;
            text = (struct ftk_span){text.bytes + size, text.size - size - 1};
            break;
        }
    }
    if (column.select != KILN_SELECT_COUNT || !batch__is_word(text, "*"))
        FTK_TRY(path_read(spec, text, &column.path, &type));
    if (type == KILN_GROUP && column.select <= KILN_SELECT_ALL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "'%.*s' is a group; name its members, or omit \"select\"",
                         (int)text.size, (const char *)text.bytes));
    spec->grouped |= column.select >= KILN_SELECT_COUNT;
    ftk_buffer_add(&spec->columns, &column, sizeof(column));
    rc = ftk_buffer_status(&spec->columns);
out:
    return rc;
}

/* ---- filters ---- */

/* The type of an object such as {"$bytes": "00ff"}; 0: it is another object. */
static kiln_type
tag_type(const json_t *json)
{
    return json_object_get(json, "$bytes") != NULL      ? KILN_BYTES
           : json_object_get(json, "$datetime") != NULL ? KILN_DATETIME
           : json_object_get(json, "$double") != NULL   ? KILN_DOUBLE
           : json_object_get(json, "$int") != NULL      ? KILN_INT
                                                        : 0;
}

/* A value that JSON lacks is a string, or an object such as {"$bytes": "00ff"}. */
static ftk_status
scalar_read(struct spec *spec, json_t *json, kiln_type type, kiln_datum *datum)
{
    bool tagged = json_object_size(json) == 1 && type != KILN_TEXT;
    struct ftk_span text = span_of(tagged ? json_object_iter_value(json_object_iter(json)) : json);
    kiln_item item;
    void *scratch;
    ftk_status rc = FTK_OK;

    if (tagged && type == KILN_ANY)
        type = tag_type(json);
    if (json_is_null(json)) {
        *datum = (kiln_datum){0};
    } else if (json_is_integer(json)) {
        *datum = (kiln_datum){KILN_INT, .integer = json_integer_value(json)};
    } else if (json_is_real(json)) {
        *datum = (kiln_datum){KILN_DOUBLE, .real = json_real_value(json)};
    } else if (json_is_boolean(json)) {
        *datum = (kiln_datum){KILN_BOOL, .integer = json_is_true(json)};
    } else if (text.bytes == NULL || type == 0) {
        rc = FTK_FAIL(FTK_INVALID, "a value is a string, a number, a boolean or null");
    } else if (type != KILN_BYTES && type != KILN_DATETIME && type != KILN_DOUBLE &&
               !(tagged && type == KILN_INT)) {
        *datum = (kiln_datum){KILN_TEXT, (uint32_t)text.size, .data = text.bytes};
    } else {
        FTK_TRY(spec_alloc(spec, text.size, &scratch));
        FTK_TRY(kiln_item_from_text(type, (const char *)text.bytes, text.size, scratch, &item));
        *datum = type == KILN_BYTES
                     ? (kiln_datum){type, (uint32_t)item.data.size, .data = item.data.data}
                     : (kiln_datum){type, .integer = item.integer}; /* or the bits of `real` */
    }
out:
    return rc;
}

/* An operand for each type that converts it, in the order in which those types sort. */
struct forms {
    kiln_datum values[FORMS_MAX];
    uint32_t count;
};

/* A string that the type cannot convert has no such form. */
static ftk_status
form_add(struct spec *spec, json_t *json, kiln_type type, struct forms *forms)
{
    const ftk_status rc = scalar_read(spec, json, type, &forms->values[forms->count]);

    forms->count += rc == FTK_OK;
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

/* The bytes and date-times of a field of type any convert a string, as a field of their type does.
 * Digits are usual texts too, so those count only if the field was widened. */
static ftk_status
forms_read(struct spec *spec, json_t *json, kiln_type type, kiln_path path, struct forms *forms)
{
    const struct ftk_span text = span_of(json);
    kiln_column_info column;
    ftk_status rc;

    forms->count = 1;
    FTK_TRY(scalar_read(spec, json, type, forms->values));
    if (type != KILN_ANY || text.size == 0 || path.collation != 0)
        goto out;
    FTK_TRY(kiln_column_describe(spec->step->txn, spec->step->container,
                                 path.fields[path.count - 1], &column));
    const bool is_widened = column.lacks != 0;
    const bool may_be_date = memchr(text.bytes + 1, '-', text.size - 1) != NULL;

    if (is_widened || column.base == KILN_BYTES)
        FTK_TRY(form_add(spec, json, KILN_BYTES, forms));
    if (is_widened || column.base == KILN_DATETIME || may_be_date)
        rc = form_add(spec, json, KILN_DATETIME, forms);
out:
    return rc;
}

static void
comparison_add(struct spec *spec, kiln_term term, kiln_op op, kiln_datum value)
{
    term.op = op;
    term.parameter = (uint32_t)(spec->values.size / sizeof(value));
    ftk_buffer_add(&spec->values, &value, sizeof(value));
    ftk_buffer_add(&spec->terms, &term, sizeof(term));
}

static kiln_datum
least_of(const kiln_datum *form)
{
    if (form->type == KILN_BYTES)
        return (kiln_datum){KILN_BYTES, .data = ""};
    return (kiln_datum){KILN_DATETIME, .integer = INT64_MIN};
}

/* The term becomes an OR.  Each form applies to the values from its type up to the next form's. */
static void
cases_add(struct spec *spec, kiln_term *term, const struct forms *forms)
{
    for (uint32_t i = 0; i < forms->count; i++) {
        const bool has_next = i + 1 < forms->count;
        const kiln_term all = {.op = KILN_OP_AND, .operands = 1U + (i > 0) + has_next};

        comparison_add(spec, *term, term->op, forms->values[i]);
        if (i > 0)
            comparison_add(spec, *term, KILN_OP_GE, least_of(&forms->values[i]));
        if (has_next)
            comparison_add(spec, *term, KILN_OP_LT, least_of(&forms->values[i + 1]));
        ftk_buffer_add(&spec->terms, &all, sizeof(all));
    }
    *term = (kiln_term){.op = KILN_OP_OR, .operands = forms->count};
}

static ftk_status
value_read(struct spec *spec, json_t *json, kiln_type type, kiln_term *term)
{
    kiln_datum datum = {KILN_DATUM_LIST, .list = NULL}, *list;
    const bool compares = term->op >= KILN_OP_EQ && term->op <= KILN_OP_GE;
    struct forms forms = {0};
    ftk_status rc;

    if (term->op == KILN_OP_IN && json_is_array(json)) {
        FTK_TRY(spec_alloc(spec, json_array_size(json) * sizeof(forms.values), (void **)&list));
        for (size_t i = 0; i < json_array_size(json); i++) {
            FTK_TRY(forms_read(spec, json_array_get(json, i), type, term->path, &forms));
            memcpy(list + datum.size, forms.values, forms.count * sizeof(*list));
            datum.size += forms.count;
        }
        datum.list = list;
    } else if (compares) {
        FTK_TRY(forms_read(spec, json, type, term->path, &forms));
        datum = forms.values[0];
    } else {
        FTK_TRY(scalar_read(spec, json, type, &datum));
    }
    if (compares && forms.count > 1) {
        if (term->op != KILN_OP_EQ) {
            cases_add(spec, term, &forms);
            rc = ftk_buffer_status(&spec->values);
            goto out;
        }
        FTK_TRY(spec_alloc(spec, sizeof(forms.values), (void **)&list));
        memcpy(list, forms.values, forms.count * sizeof(*list));
        datum = (kiln_datum){KILN_DATUM_LIST, forms.count, .list = list};
        term->op = KILN_OP_IN;
    }
    term->parameter = (uint32_t)(spec->values.size / sizeof(datum));
    ftk_buffer_add(&spec->values, &datum, sizeof(datum));
    rc = ftk_buffer_status(&spec->values);
out:
    return rc;
}

static const struct operator_row {
    const char *name;
    kiln_op op;
    size_t operands; /* 0: one or more */
} operators[] = {
    {"=", KILN_OP_EQ, 2},          {"!=", KILN_OP_NE, 2},         {"<", KILN_OP_LT, 2},
    {"<=", KILN_OP_LE, 2},         {">", KILN_OP_GT, 2},          {">=", KILN_OP_GE, 2},
    {"in", KILN_OP_IN, 2},         {"prefix", KILN_OP_PREFIX, 2}, {"contains", KILN_OP_CONTAINS, 2},
    {"words", KILN_OP_WORDS, 2},   {"match", KILN_OP_MATCH, 2},   {"exists", KILN_OP_EXISTS, 1},
    {"within", KILN_OP_WITHIN, 2}, {"not", KILN_OP_NOT, 1},       {"and", KILN_OP_AND, 0},
    {"or", KILN_OP_OR, 0},         {NULL, KILN_OP_EQ, 0},
};

/* A condition is an array of an operator and its operands. */
static ftk_status
condition_read(struct spec *spec, json_t *json, uint32_t depth) /* NOLINT(misc-no-recursion) */
{
    const struct operator_row *row = operators;
    size_t size = json_array_size(json);
    kiln_term term = {0};
    kiln_type type = KILN_INT;
    bool logical;
    ftk_status rc;

    while (row->name != NULL && !batch__is_word(span_of(json_array_get(json, 0)), row->name))
        row++;
    if (row->name == NULL)
        return FTK_FAIL(FTK_INVALID,
                        "a condition is an array that begins with =, !=, <, <=, >, >=, "
                        "in, prefix, contains, words, match, exists, within, not, "
                        "and, or");
    if (row->operands != 0 ? size != 1 + row->operands : size == 1)
        return FTK_FAIL(FTK_INVALID, "\"%s\" has the wrong number of operands", row->name);
    if (depth > KILN_QUERY_DEPTH_MAX || spec->terms.size / sizeof(term) > KILN_QUERY_TERMS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a filter has at most %d terms and %d levels",
                        KILN_QUERY_TERMS_MAX, KILN_QUERY_DEPTH_MAX);
    term.op = row->op;
    term.operands = row->operands == 0 ? (uint32_t)size - 1 : 0;
    logical = term.op >= KILN_OP_AND && term.op <= KILN_OP_NOT;
    if (!logical)
        FTK_TRY(path_read(spec, span_of(json_array_get(json, 1)), &term.path, &type));
    for (size_t i = logical ? 1 : 2; i < size; i++)
        FTK_TRY(row->op >= KILN_OP_AND ? condition_read(spec, json_array_get(json, i), depth + 1)
                                       : value_read(spec, json_array_get(json, i), type, &term));
    ftk_buffer_add(&spec->terms, &term, sizeof(term));
    rc = ftk_buffer_status(&spec->terms);
out:
    return rc;
}

/* ---- the whole query ---- */

static ftk_status
members_check(json_t *json)
{
    for (void *at = json_object_iter(json); at != NULL; at = json_object_iter_next(json, at)) {
        const char *name = json_object_iter_key(at);
        const json_t *value = json_object_iter_value(at);

        if (strcmp(name, "offset") == 0) {
            if (!json_is_integer(value) || json_integer_value(value) < 0)
                return FTK_FAIL(FTK_INVALID, "\"offset\" must be an integer of at least 0");
        } else if (strcmp(name, "where") != 0 && strcmp(name, "select") != 0 &&
                   strcmp(name, "order") != 0 && strcmp(name, "group") != 0) {
            return FTK_FAIL(FTK_INVALID,
                            "a query has where, select, order, group and offset, but no \"%.64s\"",
                            name);
        } else if (!json_is_array(value)) {
            return FTK_FAIL(FTK_INVALID, "\"%s\" must be an array", name);
        } else if (name[0] != 'w' && json_array_size(value) > KILN_QUERY_COLUMNS_MAX) {
            return FTK_FAIL(FTK_TOOBIG, "\"%s\" has over %d elements", name,
                            KILN_QUERY_COLUMNS_MAX);
        }
    }
    return json_is_object(json) ? FTK_OK : FTK_FAIL(FTK_INVALID, "a query is a JSON object");
}

static ftk_status
spec_read(struct spec *spec, struct ftk_span text)
{
    const json_t *select, *order, *group;
    json_error_t error;
    ftk_status rc;

    spec->packs = batch_query_packs(&text);
    spec->json = json_loadb(text.size > 0 ? (const char *)text.bytes : "", text.size,
                            JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    if (spec->json == NULL)
        return FTK_FAIL(FTK_INVALID, "the query is not valid JSON: %s", error.text);
    FTK_TRY(members_check(spec->json));
    select = json_object_get(spec->json, "select");
    order = json_object_get(spec->json, "order");
    group = json_object_get(spec->json, "group");
    spec->offset = (uint64_t)json_integer_value(json_object_get(spec->json, "offset"));
    if (json_object_get(spec->json, "where") != NULL)
        FTK_TRY(condition_read(spec, json_object_get(spec->json, "where"), 0));
    for (; spec->select_count < json_array_size(select); spec->select_count++)
        FTK_TRY(column_read(spec, span_of(json_array_get(select, spec->select_count)), false));
    for (; spec->order_count < json_array_size(order); spec->order_count++)
        FTK_TRY(column_read(spec, span_of(json_array_get(order, spec->order_count)), true));
    for (size_t i = 0; i < json_array_size(group); i++) {
        kiln_path path;
        kiln_type type;

        FTK_TRY(path_read(spec, span_of(json_array_get(group, i)), &path, &type));
        ftk_buffer_add(&spec->group, &path, sizeof(path));
        spec->grouped = true;
    }
    FTK_TRY(ftk_buffer_status(&spec->group));
    if (spec->grouped && spec->select_count == 0)
        rc = FTK_FAIL(FTK_INVALID, "a query with groups or aggregates needs \"select\"");
out:
    return rc;
}

static uint64_t
time_limit_ms(const struct batch *batch)
{
    uint64_t ms = TIME_MS_MAX;

    if (batch != NULL && batch->is_sql)
        (void)batch_sql_within(batch->arguments[0], &ms);
    else if (batch != NULL && batch->cursor != NULL)
        ms = batch->cursor->time_ms;
    return ms;
}

ftk_status
batch__time_check(struct batch_step *step)
{
    if (step->stop.deadline_ms != 0) /* the caller's timeout replaces a node's limit */
        return batch__stop_check(step);
    if (step->deadline_ns == 0)
        step->deadline_ns = ftk_clock_ns() + time_limit_ms(step->batch) * UINT64_C(1000000);
    if (ftk_clock_ns() >= step->deadline_ns)
        return FTK_FAIL(FTK_TIMEOUT, "the request exceeds the time limit of %" PRIu64 " ms",
                        time_limit_ms(step->batch));
    return batch__stop_check(step);
}

/* A query always ends, so a reader's runs until its client leaves.  A writer's delays others. */
static ftk_status
query_time_check(struct batch_step *step)
{
    return step->writer ? batch__time_check(step) : batch__stop_check(step);
}

static int
is_late(void *context, const kiln_query_stat *stat)
{
    const struct spec *spec = context;

    (void)stat;
    return query_time_check(spec->step) != FTK_OK;
}

static void
head_write(const struct spec *spec, struct ftk_buffer *head)
{
    const kiln_column *columns = (const void *)spec->columns.bytes;

    ftk_buffer_varint(head, spec->offset);
    ftk_buffer_varint(head, spec->grouped ? spec->select_count : 0);
    ftk_buffer_varint(head, spec->grouped ? spec->order_count : 0);
    for (uint32_t i = 0; spec->grouped && i < spec->select_count + spec->order_count; i++) {
        ftk_buffer_u8(head, (uint8_t)columns[i].select);
        ftk_buffer_u8(head, columns[i].flags != 0);
    }
}

/* Many readers need only the first page, which is found faster with a limit.  So the query runs
 * again for the other pages.  A cursor's groups are the exception: a limit saves little there. */
static bool
may_suspend(const struct spec *spec, const struct batch_list *list)
{
    if (!list->paged || list->step->batch->suspended == NULL)
        return false;
    return list->resumes || (spec->grouped && !list->merges);
}

static ftk_status
query_compile(struct spec *spec, struct batch_list *list, kiln_query **query_out)
{
    kiln_column *columns = (void *)spec->columns.bytes;
    kiln_query_options options = {.size = sizeof(options),
                                  .container = spec->step->container,
                                  .flags = KILN_QUERY_PAGED,
                                  .where = (const void *)spec->terms.bytes,
                                  .where_count = (uint32_t)(spec->terms.size / sizeof(kiln_term)),
                                  .columns = columns,
                                  .column_count = spec->select_count,
                                  .order =
                                      spec->order_count > 0 ? columns + spec->select_count : NULL,
                                  .order_count = spec->order_count,
                                  .group = (const void *)spec->group.bytes,
                                  .group_count = (uint32_t)(spec->group.size / sizeof(kiln_path)),
                                  .progress = is_late,
                                  .progress_context = spec};
    ftk_status rc;

    if (list->paged && !list->merges)
        options.memory_bytes = spec->step->batch->cursor->sort_bytes;
    else if (may_suspend(spec, list))
        options.memory_bytes = MERGE_SORT_BYTES;
    FTK_TRY(kiln_query_new(spec->step->txn, &options, query_out));
    if (!list->merges || !spec->grouped)
        goto out;
    /* The query is valid, so compile the one for its partial groups. */
    kiln_query_free(*query_out);
    *query_out = NULL;
    options.column_count += options.order_count;
    options.order_count = 0;
    FTK_TRY(spec_alloc(spec, spec->columns.size, (void **)&columns));
    options.columns = memcpy(columns, spec->columns.bytes, spec->columns.size);
    for (uint32_t i = 0; i < options.column_count; i++)
        columns[i].flags = 0;
    FTK_TRY(kiln_query_new(spec->step->txn, &options, query_out));
    query_merging_sums_widen(*query_out);
out:
    return rc;
}

static void
partial_write(const struct spec *spec, const kiln_datum *values, struct ftk_buffer *row)
{
    const kiln_column *columns = (const void *)spec->columns.bytes;

    for (uint32_t i = 0; i < spec->select_count + spec->order_count; i++) {
        kiln_datum value = values[i];
        uint64_t halves[2] = {(uint64_t)value.integer, -(uint64_t)(value.integer < 0)};
        bool sums = columns[i].select == KILN_SELECT_SUM;

        if (sums && value.type == KILN_BYTES) {
            memcpy(halves, value.data, sizeof(halves));
            value = (kiln_datum){KILN_INT, .integer = (int64_t)halves[0]};
        }
        partition_datum_put(row, &value);
        if (sums && value.type == KILN_INT)
            partition_datum_put(row, &(kiln_datum){KILN_INT, .integer = (int64_t)halves[1]});
    }
}

static ftk_status
row_write(struct spec *spec, const kiln_rows *row, struct batch_list *list)
{
    struct batch_step *step = spec->step;
    ftk_status rc = FTK_OK;

    if (spec->select_count == 0)
        FTK_TRY(kiln_record_get(step->txn, step->container, row->ids[0], step->records[0]));
    if (step->batch != NULL && step->batch->arrow != NULL) {
        FTK_TRY(FTK_CHECK(!list->merges && step->rules.count == 0));
        resp_null(list->out);
        rc = spec->select_count == 0 ? arrow_out_document(step->batch->arrow, step->txn, NULL,
                                                          step->records[0], row->ids[0])
                                     : arrow_out_rows(step->batch->arrow, row->values, 1);
        goto out;
    }
    ftk_buffer_clear(&step->text);
    if (spec->select_count == 0 && spec->packs) {
        FTK_TRY(batch_fill_conceal(step));
        FTK_TRY(batch_query_record_pack(step->txn, step->records[0], row->ids[0], &spec->items,
                                        &step->text));
    }
    if (spec->select_count == 0 && step->text.size == 0) {
        rc = batch__record_reply(step, row->ids[0], list->out);
        goto out;
    }
    for (uint32_t i = 0; i < spec->select_count && !(list->merges && spec->grouped); i++) {
        FTK_TRY(batch_query_value_write(&step->text, &row->values[i], i, spec->select_count,
                                        spec->packs));
        if (step->text.size > BATCH_REPLY_MAX)
            FTK_TRY(batch__too_big());
    }
    if (list->merges && spec->grouped)
        partial_write(spec, row->values, &list->rows);
    else
        resp_bulk(list->out, step->text.bytes, step->text.size);
    if (step->out.buffer->size + list->rows.size > BATCH_REPLY_MAX)
        rc = batch__too_big();
out:
    return rc;
}

static ftk_status
query_start(const struct spec *spec, const struct batch_list *list, kiln_query *query)
{
    struct batch_step *step = spec->step;
    struct ftk_span position = step->arguments[3];
    kiln_query_args args = {.size = sizeof(args),
                            .values = (const void *)spec->values.bytes,
                            .value_count = (uint32_t)(spec->values.size / sizeof(kiln_datum)),
                            .limit = may_suspend(spec, list) ? 0 : list->limit};
    ftk_status rc;

    if (list->resumes) {
        FTK_TRY(query_merging_position(query, list->after, &step->text));
        position = ftk_buffer_span(&step->text);
    }
    args.after = (kiln_slice){position.bytes, position.size};
    args.offset = list->merges || position.size > 0 ? 0 : spec->offset;
    rc = kiln_query_start(query, step->txn, &args);
out:
    return rc;
}

/* The position is borrowed from the query or the list.  errors: FTK_NOTFOUND (the rows end). */
static ftk_status
rows_list(struct spec *spec, kiln_query *query, struct batch_list *list, kiln_slice *position_out)
{
    kiln_slice position;
    kiln_rows row;
    ftk_status rc;

    while (!batch__list_is_full(list)) {
        if (batch__list_is_long(list) && kiln_query_position(query, &position) == KILN_OK) {
            ftk_buffer_clear(&list->next);
            ftk_buffer_add(&list->next, position.data, position.size);
        }
        FTK_TRY(kiln_query_next(query, spec->step->txn, 1, &row));
        rc = row_write(spec, &row, list);
        if (batch__list_overflows(list, rc)) {
            *position_out = (kiln_slice){list->next.bytes, list->next.size};
            rc = FTK_OK;
            goto out;
        }
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_FAIL(FTK_CORRUPT, "a row of the query has no record")
                                   : rc);
        batch__list_add(list, query_merging_row_key(query));
    }
    rc = list->paged ? FTK_OK : kiln_query_position(query, position_out);
out:
    return rc;
}

static void
run_free(void *context)
{
    struct query_run *run = context;

    if (run == NULL)
        return;
    kiln_query_free(run->query);
    spec_release(&run->spec);
    ftk_buffer_release(&run->text);
    ftk_buffer_release(&run->continuation);
    ftk_free(run);
}

static bool
has_bytes(const struct ftk_buffer *buffer, struct ftk_span bytes)
{
    return buffer->size == bytes.size && memcmp(buffer->bytes, bytes.bytes, bytes.size) == 0;
}

/* Take the suspended query if this page is its next.  Otherwise returns NULL. */
static struct query_run *
run_resume(struct batch_step *step, const struct batch_list *list)
{
    struct batch_suspended *suspended = list->resumes ? step->batch->suspended : NULL;
    struct query_run *run = suspended != NULL ? suspended->run : NULL;

    if (run == NULL || suspended->release != run_free || run->container != step->container)
        return NULL;
    if (!has_bytes(&run->text, step->arguments[1]) ||
        !has_bytes(&run->continuation, step->page.continuation))
        return NULL;
    *suspended = (struct batch_suspended){0};
    run->spec.step = step;
    return run;
}

/* Free the run also after an error. */
static ftk_status
run_begin(struct batch_step *step, struct batch_list *list, struct query_run **run_out)
{
    struct query_run *run;
    ftk_status rc;

    /* Rule 2 of batch_cursor.h. */
    FTK_TRY(FTK_CHECK(list->merges || !list->resumes || step->batch->suspended->run == NULL));
    FTK_TRY(FTK_NEW(run_out));
    run = *run_out;
    run->spec.step = step;
    run->container = step->container;
    FTK_TRY(spec_read(&run->spec, step->arguments[1]));
    FTK_TRY(query_compile(&run->spec, list, &run->query));
    rc = query_start(&run->spec, list, run->query);
out:
    return rc;
}

/* It takes the run, unless it fails. */
static ftk_status
run_suspend(struct query_run *run, const struct batch_list *list)
{
    const struct batch_step *step = run->spec.step;
    ftk_status rc;

    if (run->text.size == 0)
        ftk_buffer_add(&run->text, step->arguments[1].bytes, step->arguments[1].size);
    ftk_buffer_clear(&run->continuation);
    ftk_buffer_add(&run->continuation, list->next.bytes, list->next.size);
    FTK_TRY(ftk_buffer_status(&run->text));
    FTK_TRY(ftk_buffer_status(&run->continuation));
    batch_suspended_release(step->batch->suspended);
    *step->batch->suspended = (struct batch_suspended){run, run_free};
    run->spec.step = NULL;
out:
    return rc;
}

ftk_status
batch__query_run(struct batch_step *step)
{
    struct batch_list list = {0};
    struct query_run *run = NULL;
    kiln_slice position = {0};
    uint64_t limit;
    ftk_status rc;

    FTK_TRY(batch__number(step->arguments[2], "a limit", BATCH_LIMIT_MAX, &limit));
    batch__list_open(step, limit, &list);
    FTK_TRY(query_time_check(step));
    if ((run = run_resume(step, &list)) == NULL)
        FTK_TRY(run_begin(step, &list, &run));
    if (list.merges)
        head_write(&run->spec, &list.head);
    rc = rows_list(&run->spec, run->query, &list, &position);
    if (!list.paged) {
        resp_array(step->out, 2);
        resp_bulk(step->out, position.data, position.size);
    }
    FTK_TRY(batch__list_end(&list, rc));
    if (may_suspend(&run->spec, &list) && list.next.size > 0) {
        FTK_TRY(run_suspend(run, &list));
        run = NULL;
    }
out:
    if (rc == FTK_CANCELED && query_time_check(step) != FTK_OK)
        rc = query_time_check(step);
    run_free(run);
    batch__list_close(&list);
    return rc;
}
