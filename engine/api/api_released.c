/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_released.c -- functions that only programs built against the first release call. */
#include <string.h>

#include "engine/api/api_internal.h"

enum { FIRST_OPTIONS_BYTES = 136 };

/* kiln.h defines an inline function of this name, so the C name differs from the symbol. */
KILN_API void api_first_options_init(void *options) __asm__("kiln_options_init");

void
api_first_options_init(void *options)
{
    size_t size = FIRST_OPTIONS_BYTES;

    memset(options, 0, size);
    memcpy(options, &size, sizeof(size));
}
