/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/django/sql_django_regexp.c -- REGEXP as Python's re.search.  PCRE2 is loaded at first use.
 *
 * PCRE2's own limit restarts at each position in the text, so it does not bound a search.  The
 * translated pattern therefore has callouts.  They count the steps of the whole search, and poll
 * the session for its deadline and for an interrupt.
 */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <dlfcn.h>
#include <math.h>
#include <pcre2.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "sql/catalog/sql_catalog.h"
#include "sql/django/sql_django.h"

#define LIBRARY "libpcre2-8.so.0"

enum {
    STEPS_MAX = 20000000, /* of one search, besides BYTE_STEPS for each byte of the text */
    BYTE_STEPS = 16,
    POLL_BYTES = 1 << 18, /* that the steps between two polls can read at most */
    HEAP_KIB_MAX = 16 << 10,
    NUMBER_BYTES = 40,
};

/* ---- the library ----------------------------------------------------------------------------- */

#define FUNCTIONS(X)                                                                               \
    X(general_context_create)                                                                      \
    X(general_context_free)                                                                        \
    X(compile_context_create)                                                                      \
    X(compile_context_free)                                                                        \
    X(compile)                                                                                     \
    X(code_free)                                                                                   \
    X(match_context_create)                                                                        \
    X(match_context_free)                                                                          \
    X(match_data_create)                                                                           \
    X(match_data_free)                                                                             \
    X(set_callout)                                                                                 \
    X(set_heap_limit)                                                                              \
    X(set_match_limit)                                                                             \
    X(match)                                                                                       \
    X(get_error_message)
#define DECLARE(name) typeof(pcre2_##name##_8) *name; /* NOLINT(*-macro-parentheses) */
#define FIND(name)                                                                                 \
    pcre.name = (typeof(pcre.name))dlsym(library, "pcre2_" #name "_8");                            \
    is_complete &= pcre.name != NULL;

static struct {
    FUNCTIONS(DECLARE)
    bool is_loaded;
} pcre;

static void
library_load(void)
{
    void *library = sql_django_library(LIBRARY);
    bool is_complete = true;

    if (library == NULL)
        return;
    FUNCTIONS(FIND)
    pcre.is_loaded = is_complete;
}

/* So that the memory counts against SQLite's limit. */
static void *
memory_take(size_t size, void *unused)
{
    (void)unused;
    return sqlite3_malloc64(size);
}

static void
memory_free(void *memory, void *unused)
{
    (void)unused;
    sqlite3_free(memory);
}

static void
failure_return(sqlite3_context *context, const char *what, int code)
{
    char message[160] = "";

    if (code == PCRE2_ERROR_NOMEMORY || code == PCRE2_ERROR_HEAP_FAILED) {
        sqlite3_result_error_nomem(context);
        return;
    }
    (void)pcre.get_error_message(code, (PCRE2_UCHAR *)message, sizeof(message));
    sql_django_fail(context, "REGEXP cannot use the %s: %s", what, message);
}

/* ---- a compiled pattern ---------------------------------------------------------------------- */

struct pattern {
    pcre2_general_context *memory;
    pcre2_code *code;
    pcre2_match_context *limits;

    /* The running search. */
    kiln_sql *sql;
    uint64_t steps_left, step_bytes, unpolled_bytes;
};

static void
pattern_free(void *memory)
{
    struct pattern *pattern = memory;

    pcre.match_context_free(pattern->limits);
    pcre.code_free(pattern->code);
    pcre.general_context_free(pattern->memory);
    sqlite3_free(pattern);
}

static int
step_count(pcre2_callout_block *block, void *context)
{
    struct pattern *pattern = context;

    (void)block;
    if (pattern->steps_left-- == 0)
        return PCRE2_ERROR_MATCHLIMIT;
    if ((pattern->unpolled_bytes += pattern->step_bytes) < POLL_BYTES)
        return 0;
    pattern->unpolled_bytes = 0;
    return sql_poll(pattern->sql, 0, 0) == KILN_OK ? 0 : PCRE2_ERROR_CALLOUT;
}

/* Returns 0, or a code of PCRE2. */
static int
pattern_compile(struct pattern *pattern, const char *text)
{
    pcre2_compile_context *options = NULL;
    int code = PCRE2_ERROR_NOMEMORY;
    PCRE2_SIZE offset;

    if (text != NULL &&
        (pattern->memory = pcre.general_context_create(memory_take, memory_free, NULL)) != NULL &&
        (pattern->limits = pcre.match_context_create(pattern->memory)) != NULL &&
        (options = pcre.compile_context_create(pattern->memory)) != NULL)
        pattern->code = pcre.compile((PCRE2_SPTR)text, PCRE2_ZERO_TERMINATED, PCRE2_UTF, &code,
                                     &offset, options);
    pcre.compile_context_free(options);
    if (pattern->code == NULL)
        return code;
    pcre.set_callout(pattern->limits, step_count, pattern);
    pcre.set_heap_limit(pattern->limits, HEAP_KIB_MAX);
    pcre.set_match_limit(pattern->limits, 4 * STEPS_MAX);
    return 0;
}

/* NULL: an error has been set. */
static struct pattern *
pattern_new(sqlite3_context *context, sqlite3_value *value)
{
    const char *source = (const char *)sqlite3_value_text(value), *refusal = NULL;
    struct pattern *pattern = sql_alloc(sizeof(*pattern));
    sqlite3_str *translated = sqlite3_str_new(NULL);
    int code = PCRE2_ERROR_NOMEMORY;

    if (source != NULL)
        refusal = sql_pattern_translate(source, (size_t)sqlite3_value_bytes(value), translated);
    char *text = sqlite3_str_finish(translated);

    if (pattern != NULL && refusal == NULL)
        code = pattern_compile(pattern, text);
    sqlite3_free(text);
    if (code == 0)
        return pattern;
    if (refusal != NULL)
        sql_django_fail(context, "REGEXP cannot use the pattern: %s", refusal);
    else
        failure_return(context, "pattern", code);
    if (pattern != NULL)
        pattern_free(pattern);
    return NULL;
}

/* ---- a search -------------------------------------------------------------------------------- */

/* As Python's str(): the fewest digits that give the number, and an exponent only if it is long. */
static void
real_write(double real, char text[NUMBER_BYTES])
{
    char printed[NUMBER_BYTES], digits[NUMBER_BYTES] = "";
    const char *sign = signbit(real) ? "-" : "", *at = printed;
    int count = 0;

    if (isinf(real)) {
        sqlite3_snprintf(NUMBER_BYTES, text, "%sinf", sign);
        return;
    }
    do
        (void)snprintf(printed, sizeof(printed), "%.*e", count++, real);
    while (count < 17 && strtod(printed, NULL) != real);
    for (count = 0; *at != 'e'; at++)
        if (*at >= '0' && *at <= '9')
            digits[count++] = *at;
    const int power = (int)strtol(at + 1, NULL, 10);

    if (power < -4 || power >= 16)
        sqlite3_snprintf(NUMBER_BYTES, text, "%s%c%s%s%s", sign, digits[0], count > 1 ? "." : "",
                         digits + 1, at);
    else if (power < 0)
        sqlite3_snprintf(NUMBER_BYTES, text, "%s0.%.*s%s", sign, -power - 1, "000", digits);
    else if (count <= power + 1)
        sqlite3_snprintf(NUMBER_BYTES, text, "%s%s%.*s.0", sign, digits, power + 1 - count,
                         "000000000000000");
    else
        sqlite3_snprintf(NUMBER_BYTES, text, "%s%.*s.%s", sign, power + 1, digits,
                         digits + power + 1);
}

static void
search(sqlite3_context *context, struct pattern *pattern, sqlite3_value *value)
{
    pcre2_match_data *data = pcre.match_data_create(1, pattern->memory);
    char number[NUMBER_BYTES];
    const char *text = number;
    size_t size;
    int code = PCRE2_ERROR_NOMEMORY;

    if (sqlite3_value_type(value) == SQLITE_FLOAT) {
        real_write(sqlite3_value_double(value), number);
        size = strlen(number);
    } else {
        text = (const char *)sqlite3_value_text(value);
        size = (size_t)sqlite3_value_bytes(value);
    }
    pattern->sql = sqlite3_user_data(context);
    pattern->steps_left = STEPS_MAX + (uint64_t)BYTE_STEPS * size;
    pattern->step_bytes = size + 16;
    if (data != NULL && text != NULL)
        code = pcre.match(pattern->code, (PCRE2_SPTR)text, size, 0, 0, data, pattern->limits);
    pcre.match_data_free(data);
    if (code >= 0 || code == PCRE2_ERROR_NOMATCH)
        sqlite3_result_int(context, code >= 0);
    else if (code == PCRE2_ERROR_CALLOUT)
        sqlite3_result_error_code(context, SQLITE_INTERRUPT);
    else if (code == PCRE2_ERROR_MATCHLIMIT || code == PCRE2_ERROR_HEAPLIMIT)
        sql_django_fail(context,
                        "REGEXP has exceeded the limit of %s for one text; use a pattern "
                        "that backtracks less",
                        code == PCRE2_ERROR_HEAPLIMIT ? "16 MiB" : "20 million steps");
    else
        failure_return(context, "text", code);
}

void
sql_django_regexp(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct pattern *pattern = sqlite3_get_auxdata(context, 0);

    if (sql_django_has_null(argc, argv))
        return;
    (void)pthread_once(&once, library_load);
    if (!pcre.is_loaded) {
        sql_django_fail(context, "REGEXP needs PCRE2; install " LIBRARY);
    } else if (sqlite3_value_type(argv[0]) != SQLITE_TEXT ||
               sqlite3_value_type(argv[1]) == SQLITE_BLOB) {
        sql_django_fail(context, "REGEXP needs a text or a number, and a pattern that is a text");
    } else if (pattern != NULL) {
        search(context, pattern, argv[1]);
    } else if ((pattern = pattern_new(context, argv[0])) != NULL) {
        search(context, pattern, argv[1]);
        sqlite3_set_auxdata(context, 0, pattern, pattern_free);
    }
}
