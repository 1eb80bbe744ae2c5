/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/process.h -- this process and its threads, by the numbers and names that ps(1) shows. */
#ifndef FTK_PROCESS_H
#define FTK_PROCESS_H

#include <stdint.h>

enum { FTK_THREAD_NAME_BYTES = 16 }; /* with the terminating zero */

uint32_t ftk_process_id(void);
/* Of the calling thread, never 0.  The system is asked once in each thread. */
uint32_t ftk_thread_id(void);
/* The name of a thread of this process; by the id of the process, that of the program.  It is empty
 * when the thread has ended or the system does not tell. */
void ftk_thread_name(uint32_t id, char name_out[FTK_THREAD_NAME_BYTES]);

#endif
