/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_interrupt.c -- see load_interrupt.h. */
#include "load/base/load_interrupt.h"

#include <stdatomic.h>

#include "ftk/interrupt.h"

static _Atomic(bool (*)(void)) hook;

void
load_interrupt_set(bool (*interrupted)(void))
{
    hook = interrupted;
}

bool
load_interrupted(void)
{
    bool (*const interrupted)(void) = hook;

    return interrupted != NULL ? interrupted() : ftk_interrupt_check() != FTK_OK;
}

ftk_status
load_interrupt_status(void)
{
    return load_interrupted() ? FTK_FAIL(FTK_CANCELED, "interrupted") : FTK_OK;
}
