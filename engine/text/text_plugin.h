/* SPDX-License-Identifier: Apache-2.0 */
/* engine/text/text_plugin.h -- the interface between libkiln and libkiln-icu.so (engine/icu/). */
#ifndef ENGINE_TEXT_PLUGIN_H
#define ENGINE_TEXT_PLUGIN_H

#include <stddef.h>
#include <stdint.h>

#define TEXT_PLUGIN_FILE "libkiln-icu.so"
#define TEXT_PLUGIN_SYMBOL "kiln_icu_plugin_1"   /* a changed interface gets the next number */
#define TEXT_CHECKER_SYMBOL "kiln_icu_checker_1" /* optional: an earlier plug-in lacks it */

enum { TEXT_VERSION_BYTES = 32 }; /* with the terminating zero */

struct text_plugin {
    /* The collator of a BCP 47 tag, which lasts as long as the process; NULL: there is none. */
    const void *(*open)(const char *tag, char version_out[TEXT_VERSION_BYTES]);
    /* The size of the sort key, which is written if it is below `capacity`.  SIZE_MAX: out of
     * memory.  Any thread may call it. */
    size_t (*key)(const void *collator, const char *text, size_t text_size, uint8_t *key_out,
                  size_t capacity);
};

struct text_checker {
    /* False if ICU would ignore a part of a well-formed tag; `problem_out` then names that part. */
    bool (*check)(const char *tag, char *problem_out, size_t problem_capacity);
};

#endif
