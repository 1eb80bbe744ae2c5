/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/process.c -- see ftk/process.h. */
#include "ftk/process.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ftk/disk_internal.h"
#include "ftk/fork.h"

uint32_t
ftk_process_id(void)
{
    return (uint32_t)getpid();
}

#ifndef FTK_SCHEDULE
_Thread_local uint32_t ftk__thread_id;

uint32_t
ftk__thread_id_ask(void)
{
    ftk__thread_id = (uint32_t)gettid();
    return ftk__thread_id;
}

/* The thread that forks has another number in the child. */
static void
thread_id_forget(void)
{
    ftk__thread_id = 0;
}

FTK_AT_LOAD
thread_id_watch(void)
{
    ftk_fork_in_child(thread_id_forget);
}
#endif

void
ftk_thread_name(uint32_t id, char name_out[FTK_THREAD_NAME_BYTES])
{
    char path[48];
    int fd;

    memset(name_out, 0, FTK_THREAD_NAME_BYTES);
    snprintf(path, sizeof(path), "/proc/self/task/%u/comm", id);
    fd = ftk__open_at(NULL, path, O_RDONLY);
    if (fd < 0)
        return;
    if (read(fd, name_out, FTK_THREAD_NAME_BYTES - 1) > 0)
        name_out[strcspn(name_out, "\n")] = '\0';
    (void)close(fd);
}
