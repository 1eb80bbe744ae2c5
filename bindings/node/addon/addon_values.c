/* SPDX-License-Identifier: Apache-2.0 */
/* bindings/node/addon/addon_values.c -- converts between JavaScript's values and kiln_datum. */
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "bindings/node/addon/addon.h"

enum { SPARE_BYTES_MIN = 256, KEPT_BYTES_MAX = 1 << 20, CHARACTER_BYTES_MAX = 4 };

uint32_t
addon_uint32(napi_env env, napi_value value)
{
    uint32_t number = 0;

    napi_get_value_uint32(env, value, &number);
    return number;
}

uint64_t
addon_uint64(napi_env env, napi_value value)
{
    uint64_t big = 0;
    double number;
    bool is_exact;

    if (napi_get_value_double(env, value, &number) == napi_ok)
        return (uint64_t)number;
    napi_get_value_bigint_uint64(env, value, &big, &is_exact);
    return big;
}

void *
addon_pointer(napi_env env, napi_value value)
{
    double address = 0;

    napi_get_value_double(env, value, &address);
    return (void *)(uintptr_t)address; /* NOLINT(performance-no-int-to-ptr) */
}

napi_value
addon_number(napi_env env, double number)
{
    napi_value value = NULL;

    napi_create_double(env, number, &value);
    return value;
}

napi_value
addon_address(napi_env env, const void *pointer)
{
    return addon_number(env, (double)(uintptr_t)pointer);
}

napi_value
addon_text(napi_env env, const char *text)
{
    napi_value value = NULL;

    if (text == NULL)
        napi_get_null(env, &value);
    else
        napi_create_string_utf8(env, text, NAPI_AUTO_LENGTH, &value);
    return value;
}

bool
addon_is_ascii(const uint8_t *bytes, size_t size)
{
    uint8_t bits = 0;

    for (size_t i = 0; i < size; i++)
        bits |= bytes[i];
    return bits < 0x80;
}

static napi_status
integer_create(napi_env env, int64_t integer, uint32_t flags, napi_value *value_out)
{
    bool is_safe = integer >= -ADDON_SAFE_INTEGER_MAX && integer <= ADDON_SAFE_INTEGER_MAX;

    if ((flags & ADDON_ALL_NUMBERS) == 0 && !(is_safe && (flags & ADDON_SAFE_NUMBERS) != 0))
        return napi_create_bigint_int64(env, integer, value_out);
    return integer == (int32_t)integer ? napi_create_int32(env, (int32_t)integer, value_out)
                                       : napi_create_int64(env, integer, value_out);
}

napi_value
addon_value(const struct addon *addon, const kiln_datum *datum, uint32_t flags)
{
    napi_env env = addon->env;
    const void *data = datum->size > 0 ? datum->data : "";
    napi_value value = NULL;
    napi_status status;

    switch (datum->type) {
    case KILN_INT: status = integer_create(env, datum->integer, flags, &value); break;
    case KILN_BOOL: status = napi_get_boolean(env, datum->integer != 0, &value); break;
    case KILN_DOUBLE: status = napi_create_double(env, datum->real, &value); break;
    case KILN_BYTES: status = napi_create_buffer_copy(env, datum->size, data, NULL, &value); break;
    case KILN_TEXT:
        status = addon_is_ascii(data, datum->size)
                     ? napi_create_string_latin1(env, data, datum->size, &value)
                     : napi_create_string_utf8(env, data, datum->size, &value);
        break;
    default: status = napi_get_null(env, &value);
    }
    return status == napi_ok ? value
                             : addon_throw(addon, addon->error_of, KILN_TOOBIG,
                                           "a value is too large for JavaScript", 0);
}

/* ---- from JavaScript ---- */

kiln_item
addon_item(const kiln_datum *datum)
{
    kiln_item item = {.type = datum->type};

    if (datum->type == KILN_TEXT || datum->type == KILN_BYTES)
        item.data = (kiln_slice){datum->data, datum->size};
    else if (datum->type == KILN_DOUBLE)
        item.real = datum->real;
    else
        item.integer = datum->integer;
    return item;
}

static bool
bytes_reserve(const struct addon *addon, struct addon_values *values, size_t size)
{
    if (values->bytes_capacity - values->bytes_size >= size)
        return true;
    size_t capacity = 2 * values->bytes_size + size + SPARE_BYTES_MIN;
    char *bytes = realloc(values->bytes, capacity);
    if (bytes == NULL) {
        addon_no_memory(addon);
        return false;
    }
    values->bytes = bytes;
    values->bytes_capacity = capacity;
    return true;
}

static bool
type_refuse(const struct addon *addon)
{
    napi_throw_type_error(addon->env, NULL, "a value has an unsupported type");
    return false;
}

/* Most texts fit the free space, so the size is computed only for one that may have been cut. */
static bool
string_read(const struct addon *addon, struct addon_values *values, napi_value value,
            kiln_datum *datum_out)
{
    size_t size = 0;

    for (size_t wanted = SPARE_BYTES_MIN;; wanted = size + CHARACTER_BYTES_MAX + 1) {
        if (!bytes_reserve(addon, values, wanted))
            return false;
        size_t spare = values->bytes_capacity - values->bytes_size;
        spare = spare < INT32_MAX ? spare : INT32_MAX;
        napi_get_value_string_utf8(addon->env, value, values->bytes + values->bytes_size, spare,
                                   &size);
        if (size + CHARACTER_BYTES_MAX < spare)
            break;
        napi_get_value_string_utf8(addon->env, value, NULL, 0, &size);
    }
    *datum_out = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)size};
    values->bytes_size += size + 1;
    return true;
}

/* Bytes are copied, because another thread may change a SharedArrayBuffer during the call. */
static bool
object_read(const struct addon *addon, struct addon_values *values, napi_value value,
            kiln_datum *datum_out)
{
    napi_typedarray_type type;
    void *data = NULL;
    size_t size = 0;
    double ms = NAN;

    if (napi_get_typedarray_info(addon->env, value, &type, &size, &data, NULL, NULL) != napi_ok) {
        if (napi_get_date_value(addon->env, value, &ms) != napi_ok || isnan(ms))
            return type_refuse(addon);
        *datum_out = (kiln_datum){.type = KILN_DATETIME, .integer = (int64_t)ms * 1000};
        return true;
    }
    if (type != napi_uint8_array)
        return type_refuse(addon);
    if (size > UINT32_MAX) {
        addon_throw(addon, addon->error_of, KILN_TOOBIG, "a value must be less than 4 GiB", 0);
        return false;
    }
    if (!bytes_reserve(addon, values, size + 1))
        return false;
    if (size > 0)
        memcpy(values->bytes + values->bytes_size, data, size);
    values->bytes_size += size;
    values->bytes[values->bytes_size++] = '\0';
    *datum_out = (kiln_datum){.type = KILN_BYTES, .size = (uint32_t)size};
    return true;
}

static kiln_datum
number_datum(double real, uint32_t flags)
{
    if ((flags & ADDON_BIND_DOUBLES) == 0 && fabs(real) <= (double)ADDON_SAFE_INTEGER_MAX &&
        real == (double)(int64_t)real)
        return (kiln_datum){.type = KILN_INT, .integer = (int64_t)real};
    return (kiln_datum){.type = KILN_DOUBLE, .real = real};
}

static bool
value_add(const struct addon *addon, struct addon_values *values, napi_value value, uint32_t flags)
{
    kiln_datum *datum = &values->datums[values->count++];
    napi_valuetype type = napi_external;
    double real;
    bool truth = false;

    *datum = (kiln_datum){0};
    if (napi_get_value_double(addon->env, value, &real) == napi_ok) {
        *datum = number_datum(real, flags);
        return true;
    }
    napi_typeof(addon->env, value, &type);
    switch (type) {
    case napi_undefined:
    case napi_null: return true;
    case napi_string: return string_read(addon, values, value, datum);
    case napi_object: return object_read(addon, values, value, datum);
    case napi_boolean:
        napi_get_value_bool(addon->env, value, &truth);
        *datum = (kiln_datum){.type = KILN_BOOL, .integer = truth};
        return true;
    case napi_bigint:
        datum->type = KILN_INT;
        napi_get_value_bigint_int64(addon->env, value, &datum->integer, &truth);
        if (!truth)
            napi_throw_range_error(addon->env, NULL, "a BigInt does not fit 64 bits");
        return truth;
    default: return type_refuse(addon);
    }
}

static bool
values_begin(const struct addon *addon, struct addon_values *values, size_t count)
{
    values->count = 0;
    values->bytes_size = 0;
    if (count <= values->capacity)
        return true;
    kiln_datum *datums = realloc(values->datums, count * sizeof(*datums));
    if (datums == NULL) {
        addon_no_memory(addon);
        return false;
    }
    values->datums = datums;
    values->capacity = (uint32_t)count;
    return true;
}

/* The bytes may move while values are added, so the pointers are set last. */
static bool
values_end(struct addon_values *values)
{
    size_t offset = 0;

    for (uint32_t i = 0; i < values->count; i++) {
        kiln_datum *datum = &values->datums[i];

        if (datum->type == KILN_TEXT || datum->type == KILN_BYTES) {
            datum->data = values->bytes + offset;
            offset += (size_t)datum->size + 1;
        }
    }
    return true;
}

bool
addon_values_read(const struct addon *addon, struct addon_values *values, size_t count,
                  const napi_value *argv, uint32_t flags)
{
    bool ok = values_begin(addon, values, count);

    for (size_t i = 0; ok && i < count; i++)
        ok = value_add(addon, values, argv[i], flags);
    return ok && values_end(values);
}

bool
addon_values_read_array(const struct addon *addon, struct addon_values *values, napi_value array,
                        uint32_t flags)
{
    uint32_t count = 0;
    bool ok = napi_get_array_length(addon->env, array, &count) == napi_ok &&
              values_begin(addon, values, count);

    for (uint32_t i = 0; ok && i < count; i++) {
        napi_value value;

        ok = napi_get_element(addon->env, array, i, &value) == napi_ok &&
             value_add(addon, values, value, flags);
    }
    return ok && values_end(values);
}

void
addon_values_trim(struct addon_values *values)
{
    if (values->bytes_capacity + values->capacity * sizeof(kiln_datum) > KEPT_BYTES_MAX)
        addon_values_free(values);
}

void
addon_values_free(struct addon_values *values)
{
    free(values->datums);
    free(values->bytes);
    *values = (struct addon_values){0};
}
