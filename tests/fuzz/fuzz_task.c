/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_task.c -- key and row of a task, one behind the other: any bytes are refused, or
 * are a task whose place lies inside of its bounds.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/store/task.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t key_bytes = size < 5 ? size : 5;
    struct task task;
    ftk_status rc = task_decode((kiln_slice){data, key_bytes},
                                (kiln_slice){data + key_bytes, size - key_bytes}, &task);

    if (rc == FTK_CORRUPT)
        return 0;
    if (rc != FTK_OK || task.container > task.container_last || task.id > task.id_last ||
        size != key_bytes + sizeof(struct task_row) + strlen(task.reason))
        abort();
    return 0;
}
