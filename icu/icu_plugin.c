/* SPDX-License-Identifier: Apache-2.0 */
/* icu/icu_plugin.c -- language collations for libkiln, from ICU. */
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

__attribute__((visibility("default"))) extern const struct text_plugin kiln_icu_plugin_1;
const struct text_plugin kiln_icu_plugin_1 = {collator_open, collator_key};
