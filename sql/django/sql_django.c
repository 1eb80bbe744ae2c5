/* SPDX-License-Identifier: Apache-2.0 */
/* sql/django/sql_django.c -- lists Django's functions; those on texts, numbers and groups. */
#include "sql/django/sql_django.h"

#include <dlfcn.h>
#include <math.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdarg.h>
#include <time.h>

#include "sql/sql_base.h"

void
sql_django_fail(sqlite3_context *context, const char *format, ...)
{
    char message[256];
    va_list arguments;

    va_start(arguments, format);
    sqlite3_vsnprintf(sizeof(message), message, format, arguments);
    va_end(arguments);
    sqlite3_result_error(context, message, -1);
}

bool
sql_django_has_null(int argc, sqlite3_value **argv)
{
    for (int i = 0; i < argc; i++)
        if (sqlite3_value_type(argv[i]) == SQLITE_NULL)
            return true;
    return false;
}

/* A package has its own copy under the first name: see packaging/bundle_libraries.sh. */
void *
sql_django_library(const char *name)
{
    const int flags = RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE;
    char bundled[64];
    void *library = dlopen(sqlite3_snprintf(sizeof(bundled), bundled, "kiln-%s", name), flags);

    return library != NULL ? library : dlopen(name, flags);
}

static const char *
own_name(sqlite3_context *context)
{
    return sqlite3_user_data(context);
}

/* `types` has a letter for each argument: t for a text, i for an integer.  Returns false if the
 * result is NULL or an error. */
static bool
arguments_check(sqlite3_context *context, sqlite3_value **argv, const char *types)
{
    if (sql_django_has_null((int)strlen(types), argv))
        return false;
    for (int i = 0; types[i] != 0; i++) {
        if (sqlite3_value_type(argv[i]) != (types[i] == 't' ? SQLITE_TEXT : SQLITE_INTEGER)) {
            sql_django_fail(context, "argument %d of %s() must be %s", i + 1, own_name(context),
                            types[i] == 't' ? "a text" : "an integer");
            return false;
        }
        if (types[i] == 't' && sqlite3_value_text(argv[i]) == NULL) {
            sqlite3_result_error_nomem(context);
            return false;
        }
    }
    return true;
}

/* ---- texts ----------------------------------------------------------------------------------- */

struct text {
    const char *bytes;
    int64_t size;
};

static struct text
text_of(sqlite3_value *value)
{
    const char *bytes = (const char *)sqlite3_value_text(value);

    return (struct text){bytes, sqlite3_value_bytes(value)};
}

static bool
continues_character(char byte)
{
    return ((unsigned char)byte & 0xc0) == 0x80;
}

static int64_t
length_of(struct text text)
{
    int64_t length = 0;

    for (int64_t at = 0; at < text.size; at++)
        length += !continues_character(text.bytes[at]);
    return length;
}

static struct text
prefix_of(struct text text, int64_t length)
{
    int64_t at = 0;

    while (at < text.size && (continues_character(text.bytes[at]) || length-- > 0))
        at++;
    return (struct text){text.bytes, at};
}

/* The result is `before`, `count` times `unit`, `rest` and `after`. */
static void
repetition_return(sqlite3_context *context, const struct text parts[4], int64_t count)
{
    const int64_t limit =
        sqlite3_limit(sqlite3_context_db_handle(context), SQLITE_LIMIT_LENGTH, -1);
    int64_t size = 0;
    char *result;

    count = parts[1].size > 0 && count > 0 ? count : 0;
    if (count > limit || count * parts[1].size > limit) {
        sqlite3_result_error_toobig(context);
        return;
    }
    result = sqlite3_malloc64(
        (uint64_t)(parts[0].size + count * parts[1].size + parts[2].size + parts[3].size + 1));
    if (result == NULL) {
        sqlite3_result_error_nomem(context);
        return;
    }
    for (int i = 0; i < 4; i++)
        for (int64_t n = i == 1 ? count : 1; n > 0 && parts[i].size > 0; n--) {
            memcpy(result + size, parts[i].bytes, (size_t)parts[i].size);
            size += parts[i].size;
        }
    sqlite3_result_text64(context, result, (uint64_t)size, sqlite3_free, SQLITE_UTF8);
}

/* As a slice in Python, a negative length counts from the end. */
static void
pad(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    if (!arguments_check(context, argv, "tit"))
        return;
    const struct text text = text_of(argv[0]), fill = text_of(argv[2]);
    const int64_t wanted = sqlite3_value_int64(argv[1]), length = length_of(text);
    const int64_t unit = length_of(fill), missing = wanted > length ? wanted - length : 0;
    struct text parts[4] = {[1] = fill, [2] = prefix_of(fill, unit > 0 ? missing % unit : 0)};

    parts[own_name(context)[0] == 'l' ? 3 : 0] =
        prefix_of(text, wanted < 0 ? length + wanted : wanted);
    repetition_return(context, parts, unit > 0 ? missing / unit : 0);
}

static void
repeat(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    if (arguments_check(context, argv, "ti"))
        repetition_return(context, (struct text[4]){[1] = text_of(argv[0])},
                          sqlite3_value_int64(argv[1]));
}

static void
reverse(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    if (!arguments_check(context, argv, "t"))
        return;
    const struct text text = text_of(argv[0]);
    char *result = sqlite3_malloc64((uint64_t)text.size + 1);

    if (result == NULL) {
        sqlite3_result_error_nomem(context);
        return;
    }
    for (int64_t at = 0, end = 0; at < text.size; at = end) {
        for (end++; end < text.size && continues_character(text.bytes[end]);)
            end++;
        memcpy(result + text.size - end, text.bytes + at, (size_t)(end - at));
    }
    sqlite3_result_text64(context, result, (uint64_t)text.size, sqlite3_free, SQLITE_UTF8);
}

/* ---- hashes ---------------------------------------------------------------------------------- */

#define TEXT_OF(number) #number
#define CRYPTO_LIBRARY(version) "libcrypto.so." TEXT_OF(version)

static typeof(EVP_Q_digest) *digest_compute; /* NULL: the library is missing */

/* As in ftk/openssl.c, a copy that the program exports comes first, and OpenSSL must not shut down
 * before the program's own exit handlers. */
static void
crypto_load(void)
{
    void *library = dlopen(NULL, RTLD_NOW);
    typeof(OPENSSL_init_crypto) *start;

    if (library == NULL || dlsym(library, "EVP_Q_digest") == NULL)
        library = sql_django_library(CRYPTO_LIBRARY(OPENSSL_SHLIB_VERSION));
    if (library == NULL)
        return;
    start = (typeof(start))dlsym(library, "OPENSSL_init_crypto");
    if (start != NULL && start(OPENSSL_INIT_NO_ATEXIT, NULL) == 1)
        digest_compute = (typeof(digest_compute))dlsym(library, "EVP_Q_digest");
}

static void
hex_return(sqlite3_context *context, const unsigned char *bytes, size_t size)
{
    char text[2 * EVP_MAX_MD_SIZE];

    for (size_t i = 0; i < 2 * size; i++)
        text[i] = "0123456789abcdef"[bytes[i / 2] >> (i % 2 == 0 ? 4 : 0) & 15];
    sqlite3_result_text(context, text, (int)(2 * size),
                        SQLITE_TRANSIENT); /* NOLINT(*-int-to-ptr) */
}

/* The function has the name of its algorithm. */
static void
hash(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    unsigned char digest[EVP_MAX_MD_SIZE];
    size_t size = 0;

    (void)argc;
    if (!arguments_check(context, argv, "t"))
        return;
    const struct text text = text_of(argv[0]);

    (void)pthread_once(&once, crypto_load);
    if (digest_compute != NULL && digest_compute(NULL, own_name(context), NULL, text.bytes,
                                                 (size_t)text.size, digest, &size) == 1)
        hex_return(context, digest, size);
    else
        sql_django_fail(context, "%s() needs OpenSSL's %s with this algorithm", own_name(context),
                        CRYPTO_LIBRARY(OPENSSL_SHLIB_VERSION));
}

/* ---- numbers --------------------------------------------------------------------------------- */

static bool
is_number(sqlite3_value *value)
{
    return sqlite3_value_type(value) == SQLITE_INTEGER || sqlite3_value_type(value) == SQLITE_FLOAT;
}

static void
bitxor(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    if (arguments_check(context, argv, "ii"))
        sqlite3_result_int64(context, sqlite3_value_int64(argv[0]) ^ sqlite3_value_int64(argv[1]));
}

static void
cotangent(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    if (sql_django_has_null(argc, argv))
        return;
    double tangent = is_number(argv[0]) ? tan(sqlite3_value_double(argv[0])) : 0;

    if (tangent == 0 || isnan(tangent))
        sql_django_fail(context, "cot() needs a finite number other than 0");
    else
        sqlite3_result_double(context, 1 / tangent);
}

static void
random_fraction(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    uint64_t bits;

    (void)argc, (void)argv;
    sqlite3_randomness(sizeof(bits), &bits);
    sql_drawn(&bits, sizeof(bits));
    sqlite3_result_double(context, ldexp((double)(bits >> 11), -53));
}

/* The last letter of the name is the version.  Version 7 begins with the time, and the 12 bits after
 * its milliseconds are their fraction (RFC 9562, method 3), so that successive ones ascend. */
static void
uuid(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const int version = own_name(context)[5] - '0';
    unsigned char bytes[16];
    struct timespec now;

    (void)argc, (void)argv;
    sqlite3_randomness(sizeof(bytes), bytes);
    if (version == 7 && clock_gettime(CLOCK_REALTIME, &now) == 0) {
        const uint64_t ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
        const uint64_t head = ms << 16 | (uint64_t)now.tv_nsec % 1000000 * 4096 / 1000000;

        for (int i = 0; i < 8; i++)
            bytes[i] = (unsigned char)(head >> (56 - 8 * i));
    }
    sql_drawn(bytes, sizeof(bytes));
    bytes[6] = (unsigned char)(version << 4 | (bytes[6] & 0x0f));
    bytes[8] = (unsigned char)(0x80 | (bytes[8] & 0x3f));
    hex_return(context, bytes, sizeof(bytes));
}

/* ---- aggregates ------------------------------------------------------------------------------ */

/* Python computes with exact fractions.  With 113 bits, the result rounds to the same double. */
#ifdef __SIZEOF_FLOAT128__
#define WIDE __float128
#else
#define WIDE long double
#endif

/* The sums are of the distances from the first value.  SQLite aligns its memory only to 8 bytes. */
struct __attribute__((packed, aligned(8))) spread {
    WIDE first, sum, squares;
    int64_t count;
};

static void
spread_step(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    struct spread *spread = sqlite3_aggregate_context(context, sizeof(*spread));

    (void)argc;
    if (spread == NULL) {
        sqlite3_result_error_nomem(context);
        return;
    }
    if (!is_number(argv[0])) {
        sql_django_fail(context, "%s() takes only numbers; exclude the rows with NULL",
                        own_name(context));
        return;
    }
    WIDE value = sqlite3_value_type(argv[0]) == SQLITE_INTEGER
                     ? (WIDE)sqlite3_value_int64(argv[0])
                     : (WIDE)sqlite3_value_double(argv[0]);

    if (spread->count++ == 0)
        spread->first = value;
    spread->sum += value - spread->first;
    spread->squares += (value - spread->first) * (value - spread->first);
}

static void
spread_final(sqlite3_context *context)
{
    const struct spread *spread = sqlite3_aggregate_context(context, 0);
    const bool of_sample = strstr(own_name(context), "_samp") != NULL;

    if (spread == NULL || spread->count == 0)
        return;
    if (of_sample && spread->count == 1) {
        sql_django_fail(context, "%s() needs at least two rows", own_name(context));
        return;
    }
    const WIDE count = (WIDE)spread->count;
    WIDE result = (count * spread->squares - spread->sum * spread->sum) /
                  (count * (WIDE)(spread->count - of_sample));

    if (own_name(context)[0] == 's' && result > 0) {
        WIDE root = (WIDE)sqrtl((long double)result);

        result = (root + result / root) / 2;
    }
    if (isfinite((double)result))
        sqlite3_result_double(context, (double)result);
    else
        sql_django_fail(context, "the result of %s() is not finite", own_name(context));
}

struct bits {
    bool has_value;
    int64_t value;
};

static void
bits_step(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    struct bits *bits = sqlite3_aggregate_context(context, sizeof(*bits));
    const char operation = own_name(context)[strlen("bit_")];

    (void)argc;
    if (bits == NULL) {
        sqlite3_result_error_nomem(context);
    } else if (arguments_check(context, argv, "i")) {
        const int64_t value = sqlite3_value_int64(argv[0]);

        bits->value = !bits->has_value   ? value
                      : operation == 'a' ? bits->value & value
                      : operation == 'o' ? bits->value | value
                                         : bits->value ^ value;
        bits->has_value = true;
    }
}

static void
bits_final(sqlite3_context *context)
{
    const struct bits *bits = sqlite3_aggregate_context(context, 0);

    if (bits != NULL && bits->has_value)
        sqlite3_result_int64(context, bits->value);
}

static void
first_step(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    sqlite3_value **first = (sqlite3_value **)sqlite3_aggregate_context(context, sizeof(void *));

    (void)argc;
    if (first == NULL || (*first == NULL && (*first = sqlite3_value_dup(argv[0])) == NULL))
        sqlite3_result_error_nomem(context);
}

static void
first_final(sqlite3_context *context)
{
    sqlite3_value **first = (sqlite3_value **)sqlite3_aggregate_context(context, 0);

    if (first == NULL || *first == NULL)
        return;
    sqlite3_result_value(context, *first);
    sqlite3_value_free(*first);
}

/* ---- the list -------------------------------------------------------------------------------- */

/* The user data of each is its name.  SQLite has Django's other mathematical functions itself. */
static const struct {
    const char *name;
    int argument_count;
    sql_django_function *run;
    void (*final)(sqlite3_context *context); /* NULL: it is no aggregate */
} functions[] = {
    {"django_date_extract", 2, sql_django_extract, NULL},
    {"django_datetime_extract", 4, sql_django_extract, NULL},
    {"django_time_extract", 2, sql_django_time_extract, NULL},
    {"django_date_trunc", 4, sql_django_date_trunc, NULL},
    {"django_datetime_trunc", 4, sql_django_datetime_trunc, NULL},
    {"django_time_trunc", 4, sql_django_time_trunc, NULL},
    {"django_datetime_cast_date", 3, sql_django_cast_date, NULL},
    {"django_datetime_cast_time", 3, sql_django_cast_time, NULL},
    {"django_time_diff", 2, sql_django_time_diff, NULL},
    {"django_timestamp_diff", 2, sql_django_timestamp_diff, NULL},
    {"django_format_dtdelta", 3, sql_django_duration, NULL},
    {"lpad", 3, pad, NULL},
    {"rpad", 3, pad, NULL},
    {"repeat", 2, repeat, NULL},
    {"reverse", 1, reverse, NULL},
    {"md5", 1, hash, NULL},
    {"sha1", 1, hash, NULL},
    {"sha224", 1, hash, NULL},
    {"sha256", 1, hash, NULL},
    {"sha384", 1, hash, NULL},
    {"sha512", 1, hash, NULL},
    {"bitxor", 2, bitxor, NULL},
    {"cot", 1, cotangent, NULL},
    {"rand", 0, random_fraction, NULL},
    {"uuidv4", 0, uuid, NULL},
    {"uuidv7", 0, uuid, NULL},
    {"bit_and", 1, bits_step, bits_final},
    {"bit_or", 1, bits_step, bits_final},
    {"bit_xor", 1, bits_step, bits_final},
    {"stddev_pop", 1, spread_step, spread_final},
    {"stddev_samp", 1, spread_step, spread_final},
    {"var_pop", 1, spread_step, spread_final},
    {"var_samp", 1, spread_step, spread_final},
    {"any_value", 1, first_step, first_final},
};

bool
sql_django_register(kiln_sql *sql, sqlite3 *sqlite)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    int code = sqlite3_create_function(sqlite, "regexp", 2, flags | SQLITE_DETERMINISTIC, sql,
                                       sql_django_regexp, NULL, NULL);

    for (size_t i = 0; code == SQLITE_OK && i < sizeof(functions) / sizeof(functions[0]); i++) {
        const bool is_scalar = functions[i].final == NULL;

        code = sqlite3_create_function(
            sqlite, functions[i].name, functions[i].argument_count,
            flags | (functions[i].argument_count > 0 ? SQLITE_DETERMINISTIC : 0),
            (void *)(uintptr_t)functions[i].name, /* NOLINT(*-int-to-ptr): it is only read */
            is_scalar ? functions[i].run : NULL, is_scalar ? NULL : functions[i].run,
            functions[i].final);
    }
    return code == SQLITE_OK;
}
