/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_interrupt.h -- whether the user has asked to end a load. */
#ifndef LOAD_INTERRUPT_H
#define LOAD_INTERRUPT_H

#include "ftk/status.h"

/* A program that catches signals sets this for the whole process.  Any thread may call it.
 * Without one, only the callback of ftk/interrupt.h counts. */
void load_interrupt_set(bool (*interrupted)(void));

bool load_interrupted(void);
ftk_status load_interrupt_status(void); /* FTK_OK or FTK_CANCELED */

#endif
