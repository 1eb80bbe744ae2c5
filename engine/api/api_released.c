/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_released.c -- support for programs built against the first release. */
#include <string.h>

#include "engine/api/api_internal.h"

enum { FIRST_OPTIONS_BYTES = 136 };

static atomic_bool first_release_seen; /* some code in this process was built against it */

/* kiln.h defines an inline function of this name, so the C name differs from the symbol. */
KILN_API void api_first_options_init(void *options) __asm__("kiln_options_init");

void
api_first_options_init(void *options)
{
    size_t size = FIRST_OPTIONS_BYTES;

    memset(options, 0, size);
    memcpy(options, &size, sizeof(size));
    atomic_store_explicit(&first_release_seen, true, memory_order_relaxed);
}

enum caller_layout
api_caller_layout(const kiln_options *options)
{
    if (options == NULL)
        return atomic_load_explicit(&first_release_seen, memory_order_relaxed) ? LAYOUT_FIRST
                                                                               : LAYOUT_UNKNOWN;
    if (options->size != FIRST_OPTIONS_BYTES)
        return LAYOUT_CURRENT;
    atomic_store_explicit(&first_release_seen, true, memory_order_relaxed);
    return LAYOUT_FIRST;
}
