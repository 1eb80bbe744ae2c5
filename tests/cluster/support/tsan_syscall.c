/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/tsan_syscall.c -- shows TSan the descriptors that libuv closes.
 *
 * libkiln calls syscall(), so the linker puts this file into every test of replication.  It must
 * therefore need nothing from the other support files.
 */
#include <dlfcn.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifdef __SANITIZE_THREAD__
/* libuv closes descriptors with syscall(), and kiln opens files with openat().  TSan sees neither,
 * so it would report a race when a file gets the number of a stopped node's descriptor. */
__attribute__((visibility("default"))) long
syscall(long number, ...)
{
    static thread_local long (*real)(long, ...);
    long words[6];
    va_list list;

    va_start(list, number);
    for (int i = 0; i < 6; i++)
        words[i] = va_arg(list, long);
    va_end(list);
    if (number == SYS_close)
        return close((int)words[0]);
    if (real == NULL)
        *(void **)&real = dlsym(RTLD_NEXT, "syscall");
    return real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}
#endif
