/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/process.h -- this process and its threads, by the numbers and names that ps(1) shows. */
#ifndef FTK_PROCESS_H
#define FTK_PROCESS_H

#include <stdint.h>

#include "ftk/status.h"

enum { FTK_THREAD_NAME_BYTES = 16 }; /* with the terminating zero */

uint32_t ftk_process_id(void);

/* Of the calling thread, never 0.  The system is asked once in each thread. */
#ifdef FTK_SCHEDULE
uint32_t ftk_thread_id(void); /* the scheduler numbers its threads itself */
#else
extern _Thread_local uint32_t ftk__thread_id; /* 0: not asked yet, or not since a fork */
uint32_t ftk__thread_id_ask(void);

static inline uint32_t
ftk_thread_id(void)
{
    uint32_t id = ftk__thread_id;

    return FTK_LIKELY(id != 0) ? id : ftk__thread_id_ask();
}
#endif

/* The name of a thread of this process; by the id of the process, that of the program.  It is empty
 * when the thread has ended or the system does not tell. */
void ftk_thread_name(uint32_t id, char name_out[FTK_THREAD_NAME_BYTES]);

#endif
