/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/thread_internal.h -- how ftk/job.c starts the threads that all databases share. */
#ifndef FTK_THREAD_INTERNAL_H
#define FTK_THREAD_INTERNAL_H

#include "ftk/thread.h"

struct ftk__thread_start {
    void (*run)(void *);
    void *context;
    char name[16];
    bool for_callbacks; /* it gets the stack that ftk_thread_expect_callbacks describes */
    bool allocated;     /* the join frees this struct */
};

/* As ftk_thread_start, but it allocates nothing.  `start` is borrowed until the join. */
ftk_status ftk__thread_start(struct ftk_thread *thread, struct ftk__thread_start *start);
bool ftk__thread_expects_callbacks(void);
void ftk__thread_rename(const char *name); /* of the calling thread */

#endif
