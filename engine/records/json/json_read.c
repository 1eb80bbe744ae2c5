/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/json/json_read.c -- a record from JSON, in one pass and without a tree in between.
 *
 * The recursion is bounded by KILN_JSON_DEPTH_MAX.
 *
 * A value that does not fit its field may widen it, or give the container a local field of that
 * name.  If the record already uses the field, the reader starts again, so that no earlier value
 * stays converted.  That happens once for each name.
 */
#include <math.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "engine/records/codec/record_utf8.h"
#include "engine/records/dict/column_list.h"
#include "engine/records/json/json_internal.h"
#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"
#include "ftk/decimal.h"
#include "ftk/json_shape.h"
#include "internal/kiln_inference.h"

static_assert(FTK_JSON_NAME_MAX == KILN_NAME_MAX, "a fitted key is a name");

enum json_kind { JSON_IS_NULL, JSON_IS_BOOL, JSON_IS_WHOLE, JSON_IS_REAL, JSON_IS_STRING };

struct json_scalar {
    enum json_kind kind;
    const char *text; /* the literal, or the string's value; valid until the next string is read */
    size_t size;
};

struct key {
    char text[KILN_NAME_MAX + 1]; /* a name, perhaps after one more dollar sign */
    const char *name;             /* of the field; NULL: the key is reserved */
    const char *place;            /* in the input */
    bool fitted;                  /* no field can have the key, so `name` differs from it */
    bool verbatim;                /* it is "$id" or "$version", in a group */
};

struct key_seen {
    uint64_t hash;
    const char *place;
};

enum object_kind { OBJECT_RECORD, OBJECT_GROUP, OBJECT_RUN };

struct reader {
    struct ftk_json_scan scan;
    struct records_txn *state;
    struct kiln_record *record;
    kiln_json_reading reading;
    const kiln_adoption *adoption; /* NULL: every type converts */
    uint32_t depth;                /* open objects and arrays */
    bool restarts;                 /* the record has a field that was just widened or hidden */
    struct ftk_buffer seen;        /* struct key_seen: the keys of the open objects */
    struct ftk_buffer text;        /* the input, with padding */
    struct ftk_buffer unescaped, scratch;
};

/* A value that is no group, and the type that it has by itself. */
struct value {
    struct json_scalar scalar;
    kiln_type type;
    bool tagged;
    bool rounds; /* a double may approximate it, because its literal is kept */
};

/* An error of meaning is reported at the member's key. */
static ftk_status
fail_at(struct reader *reader, const struct key *key, ftk_status status)
{
    if (status != FTK_OK)
        reader->scan.at = key->place;
    return status;
}

/* ---- tokens ---------------------------------------------------------------------------------- */

/* Consume this character if it is next. */
static bool
mark_accept(struct ftk_json_scan *scan, char character)
{
    bool found = ftk_json_peek(scan) == character;

    scan->at += found;
    return found;
}

/* Read any value but an object or an array. */
static ftk_status
scalar_read(struct reader *reader, struct json_scalar *scalar_out)
{
    char first = ftk_json_peek(&reader->scan);
    struct ftk_text text = {"", 0};
    ftk_status rc = first == '"' ? ftk_json_string(&reader->scan, &reader->unescaped, &text)
                                 : ftk_json_literal(&reader->scan, &text);

    *scalar_out = (struct json_scalar){JSON_IS_STRING, text.bytes, text.size};
    if (first == 'n')
        scalar_out->kind = JSON_IS_NULL;
    else if (first == 't' || first == 'f')
        scalar_out->kind = JSON_IS_BOOL;
    else if (first != '"')
        scalar_out->kind =
            strspn(text.bytes, "-0123456789") >= text.size ? JSON_IS_WHOLE : JSON_IS_REAL;
    return rc;
}

/* ---- values ---------------------------------------------------------------------------------- */

static ftk_status
text_convert(struct reader *reader, const struct json_scalar *scalar, kiln_type type,
             kiln_item *item_out)
{
    void *scratch = NULL;

    if (type != KILN_TEXT &&
        (scratch = ftk_buffer_reserve(&reader->scratch, scalar->size + 1)) == NULL)
        return ftk_buffer_status(&reader->scratch);
    return kiln_item_from_text(type, scalar->text, scalar->size, scratch, item_out);
}

/* Is the number exactly that of its literal?  A double cannot hold every whole number. */
static bool
number_is_faithful(const struct json_scalar *scalar, const kiln_item *item)
{
    const struct ftk_text text = {scalar->text, scalar->size};
    struct ftk_decimal number;

    if (!ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number))
        return true; /* NaN, infinity, or a very long fraction */
    return !number.whole || text.size <= 15 || ftk_decimal_is_double(text, item->real);
}

static ftk_status
mismatch(const char *name, kiln_type type, const char *what)
{
    return FTK_FAIL(
        FTK_INVALID,
        "field '%s' is of type %s, which cannot hold this %s; type any holds every value", name,
        json__type_name(type), what);
}

static bool
is_convertible(const struct value *value, kiln_type type)
{
    if (type == KILN_GROUP || (value->tagged && value->type != type))
        return false;
    switch (value->scalar.kind) {
    case JSON_IS_STRING: return type == value->type || type == KILN_DATETIME;
    case JSON_IS_BOOL: return type == KILN_BOOL;
    case JSON_IS_WHOLE: return type == KILN_INT || type == KILN_DOUBLE || type == KILN_DATETIME;
    case JSON_IS_REAL: return type == KILN_INT || type == KILN_DOUBLE;
    default: return false;
    }
}

/* The value as an item of this type.  FTK_INVALID: that would change it. */
static ftk_status
value_convert(struct reader *reader, const char *name, const struct value *value, kiln_type type,
              kiln_item *item_out)
{
    const struct json_scalar *scalar = &value->scalar;
    struct ftk_decimal number;
    struct ftk_error error;
    ftk_status rc;

    if (!is_convertible(value, type))
        return mismatch(name, type, value->tagged ? "value" : json__type_name(value->type));
    if (scalar->kind == JSON_IS_REAL && type == KILN_INT) {
        const struct ftk_text text = {scalar->text, scalar->size};

        *item_out = (kiln_item){.type = KILN_INT};
        return ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number) &&
                       ftk_decimal_to_int(&number, 0, &item_out->integer)
                   ? FTK_OK
                   : mismatch(name, type, "double");
    }
    rc = text_convert(reader, scalar, type, item_out);
    if (rc == FTK_INVALID && value->rounds && type == KILN_DOUBLE &&
        ftk_json_number_overflows((struct ftk_text){scalar->text, scalar->size})) {
        *item_out = (kiln_item){.type = type, .real = *scalar->text == '-' ? -HUGE_VAL : HUGE_VAL};
        return FTK_OK;
    }
    if (rc != FTK_OK) {
        ftk_error_copy(&error, rc);
        return FTK_FAIL(rc, "field '%s': %s", name, error.text);
    }
    if (type == KILN_DOUBLE && !value->tagged && !value->rounds &&
        !number_is_faithful(scalar, item_out)) {
        return FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, which cannot hold %.*s unchanged",
                        name, json__type_name(type), scalar->size < 40 ? (int)scalar->size : 40,
                        scalar->text);
    }
    return FTK_OK;
}

/* ---- fields ---------------------------------------------------------------------------------- */

static ftk_status
field_define(struct reader *reader, const char *name, kiln_type type, kiln_field *field_out)
{
    kiln_txn *txn = reader->state->txn;
    ftk_status rc = kiln_container_field_define(txn, reader->reading.container, name, type,
                                                KILN_FIELD_INFERRED | KILN_FIELD_WIDEN, field_out);

    extension_enter(txn);
    return rc;
}

/* While no field can be widened, every type counts as declared. */
static ftk_status
field_is_inferred(struct reader *reader, kiln_field field, bool *inferred_out)
{
    kiln_column_info column;
    ftk_status rc =
        kiln_column_describe(reader->state->txn, reader->reading.container, field, &column);

    extension_enter(reader->state->txn);
    *inferred_out = (column.flags & KILN_COLUMN_DECLARED) == 0;
    return rc;
}

/* The field of this name; a new one gets `type`. */
static ftk_status
field_find(struct reader *reader, const char *name, kiln_type type, kiln_field *field_out)
{
    *field_out =
        dict_field_resolve(reader->state->dict, reader->reading.container, name, strlen(name));
    if (*field_out != 0)
        return FTK_OK;
    if ((reader->reading.flags & KILN_JSON_DEFINE) == 0)
        return FTK_FAIL(FTK_NOTFOUND, "there is no field '%s'", name);
    return field_define(reader, name, type, field_out);
}

static bool
has_declared_traits(const struct reader *reader, kiln_field field)
{
    const struct column_traits *traits = column_list_traits(
        dict_container_of(reader->state->dict, reader->reading.container)->columns, field);

    return traits != NULL && traits->flags != 0;
}

/*
 * A column and its members do not give each other a type (kiln_columns.h).  If the field's type is
 * from the other level than this value's, widen only the field, and set *is_apart_out.  The list of
 * columns then learns the types from the record.
 */
static ftk_status
namesake_part(struct reader *reader, const char *name, kiln_field field, bool *is_apart_out)
{
    const struct kiln_record *record = reader->record;
    const bool is_wide = reader->state->dict->types.types[field] == KILN_ANY;
    kiln_txn *txn = reader->state->txn;
    kiln_column_info column;
    ftk_status rc;

    *is_apart_out = false;
    if (reader->reading.container == 0)
        return FTK_OK;
    if (!is_wide && (reader->reading.flags & KILN_JSON_DEFINE) == 0)
        return FTK_OK;
    FTK_TRY(kiln_column_describe(txn, reader->reading.container, field, &column));
    bool is_top = (column.flags & KILN_COLUMN_TOP) != 0;
    bool is_used = (column.flags & KILN_COLUMN_USED) != 0;

    for (uint32_t i = 0; i < record->item_count && !is_top; i++) {
        is_used |= record->items[i].field == field;
        is_top |= record->items[i].field == field && record->items[i].depth == 0;
    }
    /* A partition does not know which fields are inferred, but a load has then widened this one. */
    const bool is_declared = (column.flags & KILN_COLUMN_DECLARED) != 0;
    const bool is_free = !is_declared || (is_wide && is_top && !has_declared_traits(reader, field));

    *is_apart_out = is_free && is_used && is_top == (record->depth > 0);
    if (*is_apart_out && !is_wide)
        rc = kiln_container_field_define(txn, reader->reading.container, name, KILN_ANY,
                                         KILN_FIELD_INFERRED | KILN_FIELD_WIDEN | KILN_FIELD_MEMBER,
                                         &field);
out:
    extension_enter(txn);
    return rc;
}

/* A value does not fit *field_inout.  Widen that field if its type is inferred, or replace it with
 * a local one if it belongs to other containers.  Otherwise return the error that has just been
 * set. */
static ftk_status
field_replace(struct reader *reader, const char *name, kiln_type type, kiln_field *field_inout,
              bool *is_apart_out)
{
    const kiln_field old = *field_inout;
    struct ftk_error error;
    bool used = false;
    ftk_status rc;

    ftk_error_copy(&error, FTK_INVALID);
    rc = namesake_part(reader, name, old, is_apart_out);
    if (rc != FTK_OK || *is_apart_out)
        return rc;
    ftk_error_set(&error);
    if ((reader->reading.flags & KILN_JSON_DEFINE) == 0)
        return error.status;
    for (uint32_t i = 0; i < reader->record->item_count; i++) {
        used |= record_item_owner(reader->record, i) == old;
        type = reader->record->items[i].field == old ? KILN_ANY : type;
    }
    rc = field_define(reader, name, type, field_inout);
    reader->restarts = rc == FTK_OK && used;
    if (rc != FTK_EXISTS && !reader->restarts)
        return rc;
    ftk_error_set(&error);
    return error.status;
}

static kiln_type
type_of(const struct reader *reader, kiln_field field)
{
    const struct dict *dict = reader->state->dict;
    const kiln_type type = dict_column_type(dict, reader->reading.container, field);

    if (FTK_LIKELY(type == dict->types.types[field]) || reader->record->depth == 0)
        return type;
    const struct column_list *list = dict_container_of(dict, reader->reading.container)->columns;

    return column_list_has_any_members(list, field) ? KILN_ANY : type;
}

/* Is no top-level column of this field listed? */
static bool
is_no_column(const struct reader *reader, kiln_field field)
{
    const struct dict_container *container =
        dict_container_of(reader->state->dict, reader->reading.container);

    return container != NULL &&
           (container->columns == NULL || column_list_find(container->columns, 0, field) == 0);
}

/* NULL unless the container has inferred a type or an origin of its own for the field. */
static const struct column_traits *
inferred_traits(const struct reader *reader, kiln_field field)
{
    const struct dict_container *container =
        dict_container_of(reader->state->dict, reader->reading.container);
    const struct column_traits *traits =
        container != NULL ? column_list_traits(container->columns, field) : NULL;

    return traits != NULL && traits->flags == 0 ? traits : NULL;
}

static bool
is_shared_type_declared(const struct reader *reader, kiln_field field)
{
    kiln_column_info column;

    (void)kiln_column_describe(reader->state->txn, 0, field, &column); /* an error leaves no flag */
    extension_enter(reader->state->txn);
    return (column.flags & KILN_COLUMN_DECLARED) != 0;
}

/* A column that was loaded without values also takes the shared field's type, which converts a
 * value only if it is declared.  Storing the record then widens the column. */
static kiln_type
type_for(const struct reader *reader, kiln_field field, const struct value *value)
{
    const kiln_type type = type_of(reader, field);
    const struct column_traits *traits =
        type != value->type && type != KILN_ANY ? inferred_traits(reader, field) : NULL;

    if (FTK_LIKELY(traits == NULL) || traits->origin != KILN_ORIGIN_NONE ||
        !dict_field_is_narrow(reader->state->dict, field))
        return type;
    const kiln_type base = (kiln_type)reader->state->dict->types.bases[field];

    if (base == value->type)
        return base;
    if (is_convertible(value, type))
        return type;
    return is_convertible(value, base) && !is_shared_type_declared(reader, field) ? KILN_ANY : base;
}

/* A column of doubles returns integers as they are, if it had that type or was loaded from JSON. */
static bool
keeps_integers(const struct reader *reader, kiln_field field)
{
    const struct column_traits *traits = inferred_traits(reader, field);

    return traits != NULL && (traits->origin == KILN_ORIGIN_LITERAL ||
                              reader->state->dict->types.bases[field] == KILN_INT);
}

/*
 * The value as an item of the field.  A string is a text, or else a date-time, for which JSON has
 * no other form.  If that type is only inferred, the string is kept as its literal.
 *
 * *literal_out: the item needs its literal.  errors: FTK_INVALID (the value does not fit).
 */
static ftk_status
value_fit(struct reader *reader, const char *name, struct value value, kiln_type type,
          kiln_item *item_inout, bool *literal_out)
{
    const struct json_scalar *scalar = &value.scalar;
    const bool string = scalar->kind == JSON_IS_STRING;
    const kiln_field field = item_inout->field;
    bool inferred = type == KILN_ANY;
    ftk_status rc = FTK_OK;

    *literal_out = !value.tagged && !string &&
                   ftk_json_number_needs_literal((struct ftk_text){scalar->text, scalar->size});
    type = inferred ? value.type : type;
    const bool becomes_date = type == KILN_DATETIME && value.type != KILN_DATETIME;

    if (!inferred && (*literal_out || becomes_date))
        FTK_TRY(field_is_inferred(reader, field, &inferred));
    if (becomes_date && inferred && !string) /* only a declared type makes a number a time */
        FTK_TRY(mismatch(name, type, json__type_name(value.type)));
    if (becomes_date)
        *literal_out = inferred;
    value.rounds = inferred && value.type == KILN_DOUBLE && !string;
    *literal_out |= type == KILN_DOUBLE && value.type == KILN_INT && !value.tagged && !string &&
                    keeps_integers(reader, field);
    rc = value_convert(reader, name, &value, type, item_inout);
out:
    item_inout->field = field;
    return rc;
}

static bool
is_in_record(const struct kiln_record *record, kiln_field field)
{
    for (uint32_t i = 0; i < record->item_count; i++)
        if (record->items[i].field == field)
            return true;
    return false;
}

/* The field would convert a value of this type.  Adopt it if it is foreign (kiln_inference.h). */
static ftk_status
field_adopt(struct reader *reader, const char *name, kiln_field field, kiln_type type,
            bool *is_adopted_out)
{
    const kiln_adoption *adoption = reader->adoption;
    kiln_txn *txn = reader->state->txn;
    bool is_foreign, is_own = false;
    ftk_status rc;

    *is_adopted_out = false;
    if (adoption == NULL || !is_no_column(reader, field))
        return FTK_OK;
    FTK_TRY(kiln_column_is_foreign(txn, reader->reading.container, field, &is_foreign));
    if (!is_foreign || is_in_record(reader->record, field))
        goto out;
    if (adoption->is_own != NULL)
        FTK_TRY(adoption->is_own(adoption->context, field, &is_own));
    if (is_own)
        goto out;
    if (!adoption->is_allowed && (reader->reading.flags & KILN_JSON_DEFINE) == 0)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the container has no field '%s' yet", name));
    FTK_TRY(kiln_column_adopt(txn, reader->reading.container, field, type, &type));
    *is_adopted_out = true;
out:
    extension_enter(txn);
    return rc;
}

static ftk_status
value_append(struct reader *reader, const char *name, const struct value *value)
{
    kiln_item item = {.type = 0};
    bool literal, is_apart = false, is_adopted = false;
    ftk_status rc;

    FTK_TRY(field_find(reader, name, value->type, &item.field));
    const kiln_type type = type_for(reader, item.field, value);

    if (type == KILN_DOUBLE && value->type == KILN_INT && reader->record->depth == 0 &&
        is_no_column(reader, item.field))
        FTK_TRY(namesake_part(reader, name, item.field, &is_apart));
    rc = value_fit(reader, name, *value, is_apart ? KILN_ANY : type, &item, &literal);
    if (rc == FTK_INVALID && type_of(reader, item.field) != KILN_ANY) {
        FTK_TRY(field_replace(reader, name, value->type, &item.field, &is_apart));
        rc = value_fit(reader, name, *value,
                       is_apart ? KILN_ANY : type_for(reader, item.field, value), &item, &literal);
    }
    FTK_TRY(rc);
    if (item.type != value->type)
        FTK_TRY(field_adopt(reader, name, item.field, value->type, &is_adopted));
    if (is_adopted)
        FTK_TRY(value_fit(reader, name, *value, KILN_ANY, &item, &literal));
    FTK_TRY(kiln_record_append(reader->record, &item, 1));
    if (literal)
        rc = record_mark_append(reader->record, KILN_MARK_LITERAL, item.field,
                                (kiln_slice){value->scalar.text, value->scalar.size});
out:
    return rc;
}

static ftk_status
group_begin(struct reader *reader, const char *name)
{
    kiln_field field;
    ftk_status rc;

    FTK_TRY(field_find(reader, name, KILN_GROUP, &field));
    if (type_of(reader, field) < KILN_GROUP) {
        (void)mismatch(name, type_of(reader, field), "group");
        FTK_TRY(field_replace(reader, name, KILN_GROUP, &field, &(bool){false}));
    }
    FTK_TRY(kiln_record_group_begin(reader->record, field));
out:
    return rc;
}

/* ---- marks ----------------------------------------------------------------------------------- */

static kiln_field
field_known(const struct reader *reader, const struct key *key)
{
    return dict_field_resolve(reader->state->dict, reader->reading.container, key->name,
                              strlen(key->name));
}

static ftk_status
mark_append(struct reader *reader, const struct key *key, int kind)
{
    return record_mark_append(reader->record, kind, field_known(reader, key), (kiln_slice){0});
}

/* The key of a member, if its field will not show it.  The member's value is next. */
static ftk_status
key_mark(struct reader *reader, const struct key *key)
{
    struct ftk_json_scan ahead = reader->scan;
    struct ftk_text text = {key->name, strlen(key->name)};
    ftk_status rc = FTK_OK;

    if (key->fitted) {
        ahead.at = key->place;
        FTK_TRY(ftk_json_string(&ahead, &reader->unescaped, &text));
    } else if (!key->verbatim && (ftk_json_has_value(ahead) || field_known(reader, key) != 0)) {
        goto out;
    }
    FTK_TRY(record_mark_append(reader->record, KILN_MARK_KEY, field_known(reader, key),
                               (kiln_slice){text.bytes, text.size}));
    if (key->verbatim)
        rc = mark_append(reader, key, KILN_MARK_LITERAL);
out:
    return rc;
}

/* The member began at item `first`.  Its first marks lack their field if its value defined it. */
static void
marks_bind(struct reader *reader, const struct key *key, uint32_t first)
{
    struct kiln_record *record = reader->record;

    for (uint32_t i = first; i < record->item_count && record_item_owner(record, i) == 0; i++)
        ftk_put_le32(record->body + record->items[i].offset + 1, field_known(reader, key));
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* A key and its colon. */
static ftk_status
key_read(struct reader *reader, struct key *key, uint64_t *hash_out)
{
    struct ftk_json_scan *scan = &reader->scan;
    struct json_scalar string;
    struct ftk_text name;
    ftk_status rc;

    FTK_TRY(ftk_json_peek(scan) == '"' ? FTK_OK
                                       : ftk_json_expected(scan, "a key in double quotes"));
    key->place = scan->at;
    FTK_TRY(scalar_read(reader, &string));
    *hash_out = ftk_checksum(string.text, string.size, 0);
    name = (struct ftk_text){string.text, string.size};
    name = ftk_json_key_fit(name, key->text);
    key->fitted = name.bytes != string.text;
    key->verbatim = false;
    memmove(key->text, name.bytes, name.size);
    key->text[name.size] = 0;
    key->name = key->text;
    if (json__key_is_special(key->text))
        key->name = key->text[1] == '$' ? key->text + 1 : NULL;
    if (key->name == key->text + 1 && reader->record->depth > 0 && key->name[1] != '$')
        *hash_out = ftk_checksum(key->name, name.size - 1, 0); /* $id and $$id name one field */
    FTK_TRY(mark_accept(scan, ':') ? FTK_OK : ftk_json_expected(scan, "':'"));
out:
    return rc;
}

static int
key_seen_compare(const void *a, const void *b)
{
    const struct key_seen *left = a, *right = b;

    if (left->hash != right->hash)
        return left->hash < right->hash ? -1 : 1;
    return (left->place > right->place) - (left->place < right->place);
}

/* An object ends; its keys are in reader->seen from `offset` on. */
static ftk_status
keys_check(struct reader *reader, size_t offset)
{
    enum { UNSORTED_MAX = 32 };
    size_t count = (reader->seen.size - offset) / sizeof(struct key_seen);
    struct key_seen *keys;

    if (reader->seen.failed)
        return ftk_buffer_status(&reader->seen);
    keys = (struct key_seen *)(void *)(reader->seen.bytes + offset);
    reader->seen.size = offset;
    if (count > UNSORTED_MAX)
        qsort(keys, count, sizeof(*keys), key_seen_compare);
    for (size_t i = 1; i < count; i++) {
        for (size_t j = count > UNSORTED_MAX ? i - 1 : 0; j < i; j++) {
            if (keys[j].hash != keys[i].hash)
                continue;
            reader->scan.at = keys[i].place;
            return FTK_FAIL(FTK_INVALID, "duplicate object key");
        }
    }
    return FTK_OK;
}

/* ---- objects --------------------------------------------------------------------------------- */

static ftk_status members_read(struct reader *reader, enum object_kind kind);
static ftk_status array_read(struct reader *reader, const struct key *key, bool marked);

/* After an opening brace: read the rest of a value such as {"$bytes": "00ff"}.  If the object is a
 * group, nothing is consumed. */
static ftk_status
tagged_read(struct reader *reader, struct value *value)
{
    struct ftk_json_scan *scan = &reader->scan;
    const char *start = scan->at;
    struct key key;
    uint64_t hash;
    ftk_status rc = FTK_OK;

    if (ftk_json_peek(scan) != '"')
        return rc;
    FTK_TRY(key_read(reader, &key, &hash));
    value->type = json__tag_type(key.text);
    if (value->type != 0 && ftk_json_peek(scan) != '{' && ftk_json_peek(scan) != '[') {
        FTK_TRY(scalar_read(reader, &value->scalar));
        value->tagged = mark_accept(scan, '}');
    }
    if (!value->tagged)
        scan->at = start;
out:
    return rc;
}

static kiln_type
scalar_type(const struct json_scalar *scalar)
{
    bool negative = scalar->size > 0 && scalar->text[0] == '-';
    const char *limit = negative ? "-9223372036854775808" : "9223372036854775807";
    size_t limit_size = 19 + (size_t)negative;

    if (scalar->kind != JSON_IS_WHOLE)
        return scalar->kind == JSON_IS_STRING ? KILN_TEXT
               : scalar->kind == JSON_IS_BOOL ? KILN_BOOL
                                              : KILN_DOUBLE;
    if (scalar->size != limit_size)
        return scalar->size < limit_size ? KILN_INT : KILN_DOUBLE;
    return memcmp(scalar->text, limit, limit_size) <= 0 ? KILN_INT : KILN_DOUBLE;
}

/* One occurrence of a field. */
static ftk_status
occurrence_read(struct reader *reader, const struct key *key, bool in_array)
{
    struct value value = {.tagged = false};
    ftk_status rc;

    if (ftk_json_peek(&reader->scan) == '[')
        return array_read(reader, key, true);
    if (mark_accept(&reader->scan, '{')) {
        FTK_TRY(tagged_read(reader, &value));
        if (!value.tagged) {
            FTK_TRY(fail_at(reader, key, group_begin(reader, key->name)));
            FTK_TRY(members_read(reader, OBJECT_GROUP));
            FTK_TRY(kiln_record_group_end(reader->record));
            goto out;
        }
    } else {
        FTK_TRY(scalar_read(reader, &value.scalar));
        value.type = scalar_type(&value.scalar);
    }
    if (value.scalar.kind == JSON_IS_NULL && !value.tagged) {
        reader->reading.array_nulls += in_array;
        rc = mark_append(reader, key, KILN_MARK_NULL);
    } else {
        rc = fail_at(reader, key, value_append(reader, key->name, &value));
    }
out:
    return rc;
}

static ftk_status
runs_refuse(struct reader *reader, const struct key *key)
{
    return fail_at(reader, key,
                   FTK_FAIL(FTK_INVALID, JSON_KEY_ITEMS " must be an array of objects"));
}

/* After an opening bracket: the occurrences of a field, or the runs of "$items". */
static ftk_status
elements_read(struct reader *reader, const struct key *key)
{
    struct ftk_json_scan *scan = &reader->scan;
    ftk_status rc = FTK_OK;

    if (mark_accept(scan, ']'))
        return rc;
    do {
        if (key->name != NULL)
            FTK_TRY(occurrence_read(reader, key, true));
        else
            FTK_TRY(mark_accept(scan, '{') ? members_read(reader, OBJECT_RUN)
                                           : runs_refuse(reader, key));
    } while (mark_accept(scan, ','));
    FTK_TRY(mark_accept(scan, ']') ? FTK_OK : ftk_json_expected(scan, "',' or ']'"));
out:
    return rc;
}

/* At an opening bracket. */
static ftk_status
array_read(struct reader *reader, const struct key *key, bool marked)
{
    ftk_status rc = FTK_OK;

    if (reader->depth >= KILN_JSON_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "arrays and objects nest deeper than the limit of %d",
                        KILN_JSON_DEPTH_MAX);
    reader->scan.at++;
    reader->depth++;
    if (marked)
        FTK_TRY(mark_append(reader, key, KILN_MARK_OPEN));
    FTK_TRY(elements_read(reader, key));
    if (marked)
        FTK_TRY(mark_append(reader, key, KILN_MARK_CLOSE));
    reader->depth--;
out:
    return rc;
}

/* The value of a member that is not reserved. */
static ftk_status
field_read(struct reader *reader, const struct key *key)
{
    const uint32_t first = reader->record->item_count;
    const bool is_array = ftk_json_peek(&reader->scan) == '[';
    ftk_status rc;

    FTK_TRY(key_mark(reader, key));
    if (is_array)
        FTK_TRY(array_read(reader, key,
                           key->fitted || key->verbatim || !ftk_json_array_is_plain(reader->scan)));
    else
        FTK_TRY(occurrence_read(reader, key, false));
    marks_bind(reader, key, first);
out:
    return rc;
}

/* An id or a version: digits, as a number or a string. */
static ftk_status
count_read(struct reader *reader, const struct key *key, uint64_t *count_out)
{
    struct json_scalar scalar = {.size = 0};
    char next = ftk_json_peek(&reader->scan);
    ftk_status rc = next == '{' || next == '[' ? FTK_OK : scalar_read(reader, &scalar);
    bool good = true;

    if (rc != FTK_OK)
        return rc;
    *count_out = 0;
    for (size_t i = 0; i < scalar.size && good; i++)
        good = scalar.text[i] >= '0' && scalar.text[i] <= '9' &&
               !ckd_mul(count_out, *count_out, 10) &&
               !ckd_add(count_out, *count_out, scalar.text[i] - '0');
    if (good && *count_out != 0)
        return FTK_OK;
    return fail_at(reader, key,
                   FTK_FAIL(FTK_INVALID, "%s must be an integer from 1 to 2^64-1", key->text));
}

static ftk_status
member_read(struct reader *reader, struct key *key, enum object_kind kind)
{
    if (key->name == NULL && reader->record->depth > 0 &&
        (strcmp(key->text, JSON_KEY_ID) == 0 || strcmp(key->text, JSON_KEY_VERSION) == 0)) {
        key->name = key->text;
        key->verbatim = true;
    }
    if (key->name != NULL)
        return field_read(reader, key);
    if (kind == OBJECT_RECORD && strcmp(key->text, JSON_KEY_ID) == 0)
        return count_read(reader, key, &reader->reading.id);
    if (kind == OBJECT_RECORD && strcmp(key->text, JSON_KEY_VERSION) == 0)
        return count_read(reader, key, &reader->reading.version);
    if (kind != OBJECT_RUN && strcmp(key->text, JSON_KEY_ITEMS) == 0)
        return mark_accept(&reader->scan, '[') ? elements_read(reader, key)
                                               : runs_refuse(reader, key);
    return fail_at(reader, key,
                   FTK_FAIL(FTK_INVALID,
                            "%s is not allowed here; write a field of that name as $%s", key->text,
                            key->text));
}

/* After an opening brace. */
static ftk_status
members_read(struct reader *reader, enum object_kind kind)
{
    struct ftk_json_scan *scan = &reader->scan;
    size_t offset = reader->seen.size;
    struct key_seen seen;
    struct key key;
    ftk_status rc = FTK_OK;

    if (mark_accept(scan, '}'))
        return rc;
    reader->depth += kind != OBJECT_RUN;
    do {
        FTK_TRY(key_read(reader, &key, &seen.hash));
        seen.place = key.place;
        ftk_buffer_add(&reader->seen, &seen, sizeof(seen));
        FTK_TRY(member_read(reader, &key, kind));
    } while (mark_accept(scan, ','));
    FTK_TRY(mark_accept(scan, '}') ? FTK_OK : ftk_json_expected(scan, "',' or '}'"));
    FTK_TRY(keys_check(reader, offset));
    reader->depth -= kind != OBJECT_RUN;
out:
    return rc;
}

/* ---- the call -------------------------------------------------------------------------------- */

/* Start to scan a padded copy of the input. */
static ftk_status
text_take(struct reader *reader, const char *json, size_t size)
{
    size_t valid = record_utf8_check(json, size);
    char *copy = (char *)ftk_buffer_reserve(&reader->text, size + FTK_JSON_PADDING);

    if (copy == NULL)
        return ftk_buffer_status(&reader->text);
    memcpy(copy, json, size);
    memset(copy + size, 0, FTK_JSON_PADDING);
    reader->scan = (struct ftk_json_scan){copy, copy + size};
    if (valid == size)
        return FTK_OK;
    reader->scan.at += valid;
    return FTK_FAIL(FTK_INVALID, "byte 0x%02x is not UTF-8, the encoding of JSON",
                    (uint8_t)json[valid]);
}

static ftk_status
document_read(struct reader *reader)
{
    bool append = (reader->reading.flags & KILN_JSON_APPEND) != 0;
    struct ftk_json_scan *scan = &reader->scan;
    struct json_scalar scalar;
    ftk_status rc;

    if (!mark_accept(scan, '{')) {
        const char *start = scan->at;

        if (ftk_json_peek(scan) != '[')
            FTK_TRY(scalar_read(reader, &scalar));
        scan->at = start;
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a %s must be a JSON object", append ? "group" : "record"));
    }
    FTK_TRY(members_read(reader, append ? OBJECT_GROUP : OBJECT_RECORD));
    (void)ftk_json_peek(scan);
    if (scan->at != scan->end)
        rc = ftk_json_expected(scan, "nothing after the object");
out:
    return rc;
}

static ftk_status
document_take(struct reader *reader)
{
    struct kiln_record *record = reader->record;
    size_t body_bytes;
    uint32_t item_count, depth;
    ftk_status rc;

    if ((reader->reading.flags & KILN_JSON_APPEND) == 0)
        kiln_record_clear(record);
    body_bytes = record->body_bytes;
    item_count = record->item_count;
    depth = record->depth;
    while ((rc = document_read(reader)) != FTK_OK && reader->restarts) {
        record->body_bytes = body_bytes;
        record->item_count = item_count;
        record->depth = depth;
        reader->scan.at = (const char *)reader->text.bytes;
        reader->seen.size = 0;
        reader->reading.array_nulls = reader->depth = 0;
        reader->restarts = false;
    }
    return rc;
}

/* Report the results; after an error, also the line and column of scan.at. */
static void
reading_give(const struct reader *reader, ftk_status status, kiln_json_reading *reading)
{
    reading->id = reader->reading.id;
    reading->version = reader->reading.version;
    reading->array_nulls = reader->reading.array_nulls;
    reading->line = reading->column = 1;
    for (const char *at = (const char *)reader->text.bytes;
         status != FTK_OK && reader->scan.at != NULL && at < reader->scan.at; at++) {
        reading->line += *at == '\n';
        reading->column = *at == '\n' ? 1 : reading->column + ((*at & 0xc0) != 0x80);
    }
}

kiln_status
kiln_record_from_json_adopting(kiln_txn *txn, const char *json, size_t json_size,
                               kiln_json_reading *reading_inout, const kiln_adoption *adoption,
                               kiln_record *record)
{
    static const kiln_adoption allowed = {.is_allowed = true};
    const char *text = json_size > 0 ? json : "";
    struct reader reader = {.record = record, .adoption = adoption};
    const struct dict_container *container;
    ftk_status rc;

    if (text == NULL || record == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "json or record is NULL"));
    if (reading_inout != NULL) {
        if (reading_inout->size < offsetof(kiln_json_reading, array_nulls) + sizeof(uint64_t))
            return extension_answer(txn, FTK_FAIL(FTK_INVALID, "reading_inout->size is not set"));
        reader.reading.container = reading_inout->container;
        reader.reading.flags = reading_inout->flags;
    }
    if ((reader.reading.flags & ~(uint32_t)(KILN_JSON_DEFINE | KILN_JSON_APPEND)) != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "unknown flags 0x%x", reader.reading.flags));
    if (adoption == NULL && (reader.reading.flags & KILN_JSON_DEFINE) != 0)
        reader.adoption = &allowed;
    FTK_TRY(records_enter(txn, &reader.state));
    if (reader.reading.container != 0)
        FTK_TRY(records_container(reader.state, reader.reading.container, &container));
    FTK_TRY(text_take(&reader, text, json_size));
    FTK_TRY(document_take(&reader));
out:
    if (reading_inout != NULL)
        reading_give(&reader, rc, reading_inout);
    ftk_buffer_release(&reader.text);
    ftk_buffer_release(&reader.unescaped);
    ftk_buffer_release(&reader.seen);
    ftk_buffer_release(&reader.scratch);
    return extension_answer(txn, rc);
}

kiln_status
kiln_record_from_json(kiln_txn *txn, const char *json, size_t json_size,
                      kiln_json_reading *reading_inout, kiln_record *record)
{
    return kiln_record_from_json_adopting(txn, json, json_size, reading_inout, NULL, record);
}
