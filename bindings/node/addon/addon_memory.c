/* SPDX-License-Identifier: Apache-2.0 */
/* bindings/node/addon/addon_memory.c -- the working memory that a thread keeps between its calls. */
#include <stdlib.h>

#include "bindings/node/addon/addon.h"

enum { SPARE_BYTES_MIN = 256, KEPT_BYTES_MAX = 1 << 20 };

bool
addon_buffer_grow(const struct addon *addon, struct addon_buffer *buffer, size_t size)
{
    const size_t capacity = 2 * buffer->size + size + SPARE_BYTES_MIN;
    void *data = realloc(buffer->data, capacity);

    if (data == NULL)
        return addon_fail(addon, KILN_NOMEM, "out of memory");
    buffer->data = data;
    buffer->capacity = capacity;
    return true;
}

bool
addon_record_prepare(struct addon *addon)
{
    return addon->record != NULL || addon_check(addon, addon->lib.kiln_record_new(&addon->record));
}

/* Free what has more than `bytes_max` bytes. */
static void
memory_limit(struct addon *addon, size_t bytes_max)
{
    struct addon_buffer *const buffers[] = {&addon->items,        &addon->nodes,
                                            &addon->scratch,      &addon->json,
                                            &addon->output.cells, &addon->output.texts};

    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++) {
        if (buffers[i]->capacity > bytes_max) {
            free(buffers[i]->data);
            *buffers[i] = (struct addon_buffer){0};
        }
    }
    if (addon->record != NULL && addon->record_bytes >= bytes_max) {
        addon->lib.kiln_record_free(addon->record);
        addon->record = NULL;
    }
    addon->record_bytes = 0;
}

void
addon_trim(struct addon *addon)
{
    addon_values_trim(&addon->arguments);
    memory_limit(addon, KEPT_BYTES_MAX);
}

void
addon_memory_free(struct addon *addon)
{
    addon_values_free(&addon->arguments);
    addon_names_free(&addon->names);
    memory_limit(addon, 0);
}
