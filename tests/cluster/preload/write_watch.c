/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/preload/write_watch.c -- preloaded to search everything that is written to a file.
 *
 * For each write to a regular file, it appends a line to the file $WATCH_LOG: "found PATH" if the
 * bytes contain $WATCH_TEXT, and else "clean PATH".  So it also sees files that are removed later.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <libaio.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static const char *text;
static int report = -1;

__attribute__((constructor)) static void
watch_begin(void)
{
    const char *path = getenv("WATCH_LOG");

    text = getenv("WATCH_TEXT");
    if (path != NULL && text != NULL)
        report = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
}

static void
watch(int descriptor, const struct iovec *parts, size_t count)
{
    char link[64], path[PATH_MAX], line[PATH_MAX + 8];
    struct stat status;
    bool found = false;
    ssize_t size;

    if (report < 0 || fstat(descriptor, &status) != 0 || !S_ISREG(status.st_mode))
        return;
    for (size_t i = 0; i < count; i++)
        found |= memmem(parts[i].iov_base, parts[i].iov_len, text, strlen(text)) != NULL;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", descriptor);
    size = readlink(link, path, sizeof(path) - 1);
    path[size > 0 ? size : 0] = 0;
    if (strncmp(path, "/memfd:", strlen("/memfd:")) == 0)
        return;
    size = snprintf(line, sizeof(line), "%s %s\n", found ? "found" : "clean", path);
    syscall(SYS_write, report, line, (size_t)size);
}

static void
watch_one(int descriptor, const void *bytes, size_t size)
{
    watch(descriptor, &(struct iovec){(void *)(uintptr_t)bytes, size}, 1);
}

/* NOLINTBEGIN(readability-inconsistent-*) */

ssize_t
write(int descriptor, const void *bytes, size_t size)
{
    watch_one(descriptor, bytes, size);
    return syscall(SYS_write, descriptor, bytes, size);
}

ssize_t
pwrite(int descriptor, const void *bytes, size_t size, off_t offset)
{
    watch_one(descriptor, bytes, size);
    return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

ssize_t
pwrite64(int descriptor, const void *bytes, size_t size, off64_t offset)
{
    return pwrite(descriptor, bytes, size, offset);
}

ssize_t
pwritev(int descriptor, const struct iovec *parts, int count, off_t offset)
{
    watch(descriptor, parts, (size_t)count);
    return syscall(SYS_pwritev, descriptor, parts, count, offset, 0);
}

ssize_t
pwritev64(int descriptor, const struct iovec *parts, int count, off64_t offset)
{
    return pwritev(descriptor, parts, count, offset);
}

int
io_submit(io_context_t context, long count, struct iocb *ios[])
{
    int (*next)(io_context_t, long, struct iocb **);

    for (long i = 0; i < count; i++) {
        if (ios[i]->aio_lio_opcode == IO_CMD_PWRITE)
            watch_one(ios[i]->aio_fildes, ios[i]->u.c.buf, ios[i]->u.c.nbytes);
        else if (ios[i]->aio_lio_opcode == IO_CMD_PWRITEV)
            watch(ios[i]->aio_fildes, ios[i]->u.c.buf, ios[i]->u.c.nbytes);
    }
    *(void **)&next = dlsym(RTLD_NEXT, "io_submit");
    return next(context, count, ios);
}

/* NOLINTEND(readability-inconsistent-*) */
