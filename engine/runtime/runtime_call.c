/* SPDX-License-Identifier: Apache-2.0 */
/* engine/runtime/runtime_call.c -- kiln_thread_call: blocking calls on a library thread. */
#include "engine/api/api_runtime.h"
#include "internal/kiln_frontend.h"

static kiln_status
call_make(uint32_t kind, void *const argument[3])
{
    switch (kind) {
    case KILN_CALL_BEGIN: return kiln_txn_begin_with(argument[0], argument[1], argument[2]);
    case KILN_CALL_COMMIT: return kiln_txn_commit(argument[0]);
    case KILN_CALL_CHECKPOINT: return kiln_checkpoint(argument[0]);
    case KILN_CALL_COMPACT: return kiln_compact(argument[0], NULL, NULL);
    case KILN_CALL_SETTLE: return kiln_settle(argument[0], NULL, NULL);
    case KILN_CALL_ERASE: return kiln_erase(argument[0], NULL, NULL);
    case KILN_CALL_VACUUM: return kiln_vacuum(argument[0], NULL, NULL);
    case KILN_CALL_BACKUP: return kiln_backup(argument[0], argument[1], argument[2]);
    default: break;
    }
    return kiln_index_wait(argument[0], (uint32_t)(uintptr_t)argument[1],
                           (uint32_t)(uintptr_t)argument[2], NULL, NULL);
}

kiln_status
kiln_thread_call(int socket, uint32_t call, uint32_t tag, void *first, void *second, void *third)
{
    if (call < KILN_CALL_BEGIN || call > KILN_CALL_VACUUM)
        return FTK_FAIL(FTK_INVALID, "unknown call %u", call);
    return binding_call_start(socket,
                              (struct binding_call){call_make, call, tag, {first, second, third}});
}
