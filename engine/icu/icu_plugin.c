/* SPDX-License-Identifier: Apache-2.0 */
/* engine/icu/icu_plugin.c -- language collations for libkiln, from ICU. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unicode/ucol.h>
#include <unicode/uloc.h>
#include <unicode/ustring.h>

#include "engine/text/text_plugin.h"

enum { STACK_UNITS = 256, REPLACEMENT = 0xfffd };

/* ICU would use the root collation for a language that does not exist.  "und" asks for that. */
static bool
locale_of(const char *tag, char locale_out[ULOC_FULLNAME_CAPACITY])
{
    UErrorCode error = U_ZERO_ERROR;
    char language[ULOC_LANG_CAPACITY] = "";
    int32_t parsed = 0;

    uloc_forLanguageTag(tag, locale_out, ULOC_FULLNAME_CAPACITY - 1, &parsed, &error);
    if (error != U_ZERO_ERROR || parsed == 0 || (size_t)parsed != strlen(tag))
        return false;
    uloc_getLanguage(locale_out, language, sizeof(language) - 1, &error);
    return strncmp(tag, "und", 3) == 0 ||
           (language[0] != '\0' && uloc_getISO3Language(locale_out)[0] != '\0');
}

static const void *
collator_open(const char *tag, char version_out[TEXT_VERSION_BYTES])
{
    char locale[ULOC_FULLNAME_CAPACITY] = "";
    UErrorCode error = U_ZERO_ERROR;
    UCollator *collator = locale_of(tag, locale) ? ucol_open(locale, &error) : NULL;
    UVersionInfo library, rules;

    if (collator == NULL)
        return NULL;
    ucol_setAttribute(collator, UCOL_NORMALIZATION_MODE, UCOL_ON, &error);
    u_getVersion(library);
    ucol_getVersion(collator, rules);
    (void)snprintf(version_out, TEXT_VERSION_BYTES, "ICU %u, rules %u.%u.%u.%u", library[0],
                   rules[0], rules[1], rules[2], rules[3]);
    return collator;
}

static size_t
collator_key(const void *collator, const char *text, size_t text_size, uint8_t *key_out,
             size_t capacity)
{
    UChar on_stack[STACK_UNITS], *units = on_stack;
    UErrorCode error = U_ZERO_ERROR;
    int32_t count = 0, size = 0;

    if (text_size >= INT32_MAX)
        return SIZE_MAX;
    if (text_size > STACK_UNITS) /* UTF-16 never has more units than UTF-8 has bytes */
        units = malloc(text_size * sizeof(*units));
    if (units == NULL)
        return SIZE_MAX;
    if (text_size > 0)
        u_strFromUTF8WithSub(units, (int32_t)text_size, &count, text, (int32_t)text_size,
                             REPLACEMENT, NULL, &error);
    if (U_SUCCESS(error))
        size = ucol_getSortKey(collator, units, count, key_out,
                               capacity < INT32_MAX ? (int32_t)capacity : INT32_MAX);
    if (units != on_stack)
        free(units);
    return size > 0 ? (size_t)size - 1 : SIZE_MAX; /* without the terminating zero */
}

/* ---- misspelled tags ------------------------------------------------------------------------- */

/* The reformed order of Swedish is its standard one since ICU 72, which no longer lists it. */
static bool
has_collation_type(const char *locale, const char *type)
{
    UErrorCode error = U_ZERO_ERROR;
    UEnumeration *types = ucol_getKeywordValuesForLocale("collation", locale, false, &error);
    const char *one;

    while ((one = uenum_next(types, NULL, &error)) != NULL && strcmp(one, type) != 0)
        continue;
    uenum_close(types);
    return one != NULL || (strncmp(locale, "sv", 2) == 0 && strcmp(type, "reformed") == 0);
}

/* ICU's conversions return their own argument for a key or value that they do not know.  A few keys
 * have no list of values; ucol_open checks those that concern it. */
static bool
keyword_check(const char *locale, const char *key, char *problem_out, size_t problem_capacity)
{
    const char *short_key = uloc_toUnicodeLocaleKey(key), *short_value;
    char value[ULOC_FULLNAME_CAPACITY] = "";
    UErrorCode error = U_ZERO_ERROR;

    uloc_getKeywordValue(locale, key, value, sizeof(value) - 1, &error);
    if (strcmp(key, "x") == 0) /* private use */
        return true;
    if (short_key == NULL || short_key == key) {
        (void)snprintf(problem_out, problem_capacity, "ICU knows no keyword '%s'",
                       strcmp(key, "attribute") == 0 ? value : key);
        return false;
    }
    short_value = uloc_toUnicodeLocaleType(key, value);
    if (strstr("kr vt rg sd dx", short_key) == NULL &&
        (short_value == NULL || short_value == value)) {
        (void)snprintf(problem_out, problem_capacity, "ICU knows no value '%s' of keyword '%s'",
                       value, short_key);
        return false;
    }
    (void)snprintf(problem_out, problem_capacity, "the language has no collation type '%s'",
                   short_value != NULL ? short_value : value);
    return strcmp(short_key, "co") != 0 || has_collation_type(locale, value);
}

/* ICU has an English name for each script and variant that exists.  An unknown variant is often a
 * keyword without its "-u-". */
static bool
subtags_exist(const char *locale)
{
    UErrorCode script = U_ZERO_ERROR, variant = U_ZERO_ERROR;
    UChar name[STACK_UNITS];

    return (uloc_getDisplayScript(locale, "en", name, STACK_UNITS, &script) == 0 ||
            script != U_USING_DEFAULT_WARNING) &&
           (uloc_getDisplayVariant(locale, "en", name, STACK_UNITS, &variant) == 0 ||
            variant != U_USING_DEFAULT_WARNING);
}

static bool
tag_check(const char *tag, char *problem_out, size_t problem_capacity)
{
    char locale[ULOC_FULLNAME_CAPACITY] = "";
    UErrorCode error = U_ZERO_ERROR;
    UEnumeration *keys;
    const char *key;
    bool good = true;

    if (!locale_of(tag, locale))
        return true; /* collator_open refuses it */
    if ((strncmp(tag, "und", 3) == 0 && tag[3] != '\0' && tag[3] != '-') ||
        !subtags_exist(locale)) {
        (void)snprintf(problem_out, problem_capacity,
                       "ICU knows no such language, script or variant; keywords follow \"-u-\", as "
                       "in icu-de-u-co-phonebk");
        return false;
    }
    keys = uloc_openKeywords(locale, &error);
    while (good && keys != NULL && (key = uenum_next(keys, NULL, &error)) != NULL)
        good = keyword_check(locale, key, problem_out, problem_capacity);
    uenum_close(keys);
    return good;
}

__attribute__((visibility("default"))) extern const struct text_checker kiln_icu_checker_1;
const struct text_checker kiln_icu_checker_1 = {tag_check};

__attribute__((visibility("default"))) extern const struct text_plugin kiln_icu_plugin_1;
const struct text_plugin kiln_icu_plugin_1 = {collator_open, collator_key};
