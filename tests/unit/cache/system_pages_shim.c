/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A preloaded library that makes the system's pages appear to have SYSTEM_PAGE bytes.  As on such a
 * kernel, an address must be aligned and a length is rounded up.  Only calls from the program
 * itself are affected: its allocator was built for the real page size.
 */
#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SYSTEM_PAGE
#define SYSTEM_PAGE 16384
#endif

#define FROM_PROGRAM() ((uintptr_t)__builtin_return_address(0) - program_start < program_bytes)

static uintptr_t program_start, program_bytes;

static int
program_note(struct dl_phdr_info *info, size_t size, void *context)
{
    (void)size, (void)context;
    for (const ElfW(Phdr) *at = info->dlpi_phdr; at < info->dlpi_phdr + info->dlpi_phnum; at++)
        if (at->p_type == PT_LOAD && (at->p_flags & PF_X) != 0) {
            program_start = info->dlpi_addr + at->p_vaddr;
            program_bytes = at->p_memsz;
        }
    return 1; /* the program comes first */
}

__attribute__((constructor)) static void
program_find(void)
{
    dl_iterate_phdr(program_note, NULL);
}

static size_t
round_up(size_t size)
{
    return (size + SYSTEM_PAGE - 1) / SYSTEM_PAGE * SYSTEM_PAGE;
}

static long
kernel(long number, const long *a)
{
    static long (*_Atomic real)(long, ...);

    if (real == NULL)
        real = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
    return real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

static int
range_call(long number, bool simulated, void *address, size_t size, int argument)
{
    if (simulated && (uintptr_t)address % SYSTEM_PAGE != 0) {
        errno = EINVAL;
        return -1;
    }
    return (int)kernel(
        number, (long[6]){(long)address, (long)(simulated ? round_up(size) : size), argument});
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name,performance-no-int-to-ptr) */

long
sysconf(int name)
{
    long value = ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);

    if (FROM_PROGRAM() && name == _SC_PAGESIZE)
        return SYSTEM_PAGE;
    if (FROM_PROGRAM() && name == _SC_PHYS_PAGES)
        return value * (long)getauxval(AT_PAGESZ) / SYSTEM_PAGE;
    return value;
}

long
syscall(long number, ...)
{
    va_list list;
    long arguments[6];

    va_start(list, number);
    for (int i = 0; i < 6; i++)
        arguments[i] = va_arg(list, long);
    va_end(list);
#ifdef SYS_process_madvise
    if (number == SYS_process_madvise) { /* as before Linux 6.13, so that madvise is used */
        errno = EBADF;
        return -1;
    }
#endif
    return kernel(number, arguments);
}

int
madvise(void *address, size_t size, int advice)
{
    return range_call(SYS_madvise, FROM_PROGRAM(), address, size, advice);
}

int
mprotect(void *address, size_t size, int protection)
{
    return range_call(SYS_mprotect, FROM_PROGRAM(), address, size, protection);
}

/* Regions and areas, which are the mappings with MAP_NORESERVE, are aligned and rounded up. */
void *
mmap(void *hint, size_t size, int protection, int flags, int descriptor, off_t offset)
{
    size_t extra = FROM_PROGRAM() && (flags & MAP_NORESERVE) != 0 ? SYSTEM_PAGE : 0, head;
    long at;

    if (extra > 0)
        size = round_up(size);
    at = kernel(SYS_mmap,
                (long[6]){(long)hint, (long)(size + extra), protection, flags, descriptor, offset});
    if (at == -1 || extra == 0)
        return (void *)at;
    head = SYSTEM_PAGE - (size_t)at % SYSTEM_PAGE;
    munmap((void *)at, head);
    if (head < extra)
        munmap((void *)(at + head + size), extra - head);
    return (void *)(at + head);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name,performance-no-int-to-ptr) */
