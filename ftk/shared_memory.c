/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/shared_memory.c -- see ftk/shared_memory.h, which numbers the rules. */
#include "ftk/shared_memory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/park_internal.h"
#include "ftk/random.h"
#include "ftk/socket_internal.h"

#define ROOT "/dev/shm"
#define PREFIX "kiln-"
#define SWEEP_NS UINT64_C(10000000000) /* between sweeps, and the least age of what they remove */
#define MEETING_NS UINT64_C(50000000)
#define CONTAINER_BYTES (UINT64_C(64) << 20) /* the size of a container's /dev/shm */

struct path {
    char text[64];
};

static struct path
directory_path(const struct ftk_memory_address *address)
{
    struct path path;

    (void)snprintf(path.text, sizeof(path.text), ROOT "/" PREFIX "%016" PRIx64, address->directory);
    return path;
}

static struct path
file_path(const struct ftk_memory_address *address)
{
    struct path path = directory_path(address);
    const size_t size = strlen(path.text);

    (void)snprintf(path.text + size, sizeof(path.text) - size, "/%016" PRIx64, address->secret);
    return path;
}

static struct path
descriptor_path(int fd)
{
    struct path path;

    (void)snprintf(path.text, sizeof(path.text), "/proc/self/fd/%d", fd);
    return path;
}

/* ---- removal: rule 2 ---- */

static bool
is_generated(const char *name, const char *prefix)
{
    const size_t size = strlen(prefix);

    return strncmp(name, prefix, size) == 0 && strlen(name) == size + 16 &&
           strspn(name + size, "0123456789abcdef") == 16;
}

static void
unused_file_remove(int directory, const char *name)
{
    const int fd = openat(directory, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0)
        return;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        (void)unlinkat(directory, name, 0);
    (void)close(fd);
}

/* The creator of a young directory may not have locked its file yet. */
static void
directory_sweep(int root, const char *name)
{
    struct stat about;

    if (fstatat(root, name, &about, AT_SYMLINK_NOFOLLOW) != 0 || about.st_uid != geteuid())
        return;
    if ((uint64_t)about.st_mtime * 1000000000 + SWEEP_NS > ftk_clock_wall_ns())
        return;
    const int fd = openat(root, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *stream = fd >= 0 ? fdopendir(fd) : NULL;

    if (stream == NULL) {
        if (fd >= 0)
            (void)close(fd);
        return;
    }
    for (const struct dirent *entry; (entry = readdir(stream)) != NULL;) {
        if (is_generated(entry->d_name, ""))
            unused_file_remove(fd, entry->d_name);
    }
    (void)closedir(stream);
    (void)unlinkat(root, name, AT_REMOVEDIR);
}

static void
sweep(void)
{
    static _Atomic uint64_t due_ns;
    const uint64_t now_ns = ftk_clock_ns();

    if (now_ns < atomic_load(&due_ns))
        return;
    atomic_store(&due_ns, now_ns + SWEEP_NS);
    DIR *stream = opendir(ROOT);

    if (stream == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(stream)) != NULL;) {
        if (is_generated(entry->d_name, PREFIX))
            directory_sweep(dirfd(stream), entry->d_name);
    }
    (void)closedir(stream);
}

void
ftk_shared_memory_remove(const struct ftk_memory_address *address)
{
    const struct path directory = directory_path(address), file = file_path(address);
    const int fd = open(directory.text, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (fd < 0)
        return;
    unused_file_remove(fd, strrchr(file.text, '/') + 1);
    (void)close(fd);
    (void)rmdir(directory.text);
}

/* A forked child shares its parent's lock. */
static bool
is_last_open(struct ftk_file *file)
{
    const struct native_file *native = ftk__native_file(file);
    const struct ftk_error before = *ftk_error_last();
    bool is_last = false;

    if (native->forks == ftk_forks() && ftk__park_enter(native->park) == FTK_OK) {
        is_last = flock(native->fd, LOCK_EX | LOCK_NB) == 0;
        ftk__park_leave(native->park);
    }
    ftk_error_set(&before);
    return is_last;
}

void
ftk_shared_memory_close(struct ftk_shared_memory *memory)
{
    if (memory->file == NULL)
        return;
    if (is_last_open(memory->file)) {
        (void)unlink(file_path(&memory->address).text);
        (void)rmdir(directory_path(&memory->address).text);
    }
    ftk_file_close(memory->file);
    memory->file = NULL;
}

/* ---- space: rule 5 ---- */

enum { CREATION_PART = 8, GROWTH_PART = 2 };

static ftk_status
reserve_check(const struct statvfs *about, unsigned part)
{
    const uint64_t total = (uint64_t)about->f_blocks * about->f_frsize;
    const uint64_t reserve = (total < CONTAINER_BYTES ? total : CONTAINER_BYTES) / part;

    if ((uint64_t)about->f_bavail * about->f_frsize >= reserve)
        return FTK_OK;
    return FTK_FAIL(FTK_NOSPACE,
                    "sharing on this file system needs %" PRIu64 " KiB free in " ROOT
                    ": enlarge it, for example with Docker's --shm-size",
                    reserve >> 10);
}

ftk_status
ftk_shared_memory_growth_check(const struct ftk_shared_memory *memory)
{
    const struct native_file *native = ftk__native_file(memory->file);
    struct statvfs about;
    ftk_status rc;

    FTK_TRY(ftk__park_enter(native->park));
    if (fstatvfs(native->fd, &about) == 0)
        rc = reserve_check(&about, GROWTH_PART);
    ftk__park_leave(native->park);
out:
    return rc;
}

/* ---- creating and opening ---- */

/* A refusal means that the name is being removed, which does not harm the memory. */
static void
use_announce(const struct ftk_shared_memory *memory)
{
    (void)flock(ftk__native_file(memory->file)->fd, LOCK_SH | LOCK_NB);
}

ftk_status
ftk_shared_memory_create(struct ftk_shared_memory *memory, struct ftk_file *model)
{
    const unsigned flags = FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_PRIVATE;
    struct ftk_memory_address *address = &memory->address;
    struct ftk_disk *disk = ftk_disk_native();
    struct statvfs about;

    sweep();
    ftk_status rc = statvfs(ROOT, &about) == 0 ? reserve_check(&about, CREATION_PART) : FTK_OK;

    if (rc != FTK_OK)
        return rc;
    ftk_random_system(address, sizeof(*address));
    const struct path directory = directory_path(address);

    if (mkdir(directory.text, S_IRWXU) != 0)
        return FTK_FAIL_OS(FTK_NOSPACE, errno,
                           "sharing on this file system needs a writable " ROOT ": %s",
                           ftk__errno_text(errno));
    (void)chmod(directory.text, 0777 & ~(S_IRGRP | S_IROTH)); /* rules 1 and 2 */
    rc = ftk_file_open(disk, file_path(address).text, flags, &memory->file);
    if (rc != FTK_OK) {
        (void)rmdir(directory.text);
        return rc;
    }
    use_announce(memory);
    ftk_file_rights_take(memory->file, model);
    address->device = memory->file->identity.device;
    address->inode = memory->file->identity.inode;
    return FTK_OK;
}

static ftk_status
unreachable_fail(void)
{
    return FTK_ANSWER(FTK_NOTFOUND, "the shared memory is not in this process's " ROOT);
}

static ftk_status
path_open(struct ftk_shared_memory *memory, struct path path, bool writable)
{
    const struct ftk_identity wanted = {memory->address.device, memory->address.inode, 0};
    const unsigned flags = writable ? 0 : FTK_OPEN_READ_ONLY;
    struct ftk_file *file;
    const ftk_status rc = ftk_file_open(ftk_disk_native(), path.text, flags, &file);

    if (rc != FTK_OK)
        return rc == FTK_INVALID ? unreachable_fail() : rc;
    if (!ftk_identity_same(&file->identity, &wanted)) {
        ftk_file_close(file);
        return unreachable_fail();
    }
    memory->file = file;
    use_announce(memory);
    return FTK_OK;
}

/* The links tell the names, so no unrelated file is touched. */
static ftk_status
own_descriptor_open(struct ftk_shared_memory *memory, bool writable)
{
    const struct path path = file_path(&memory->address);
    const char *name = path.text + strlen(ROOT);
    DIR *stream = opendir("/proc/self/fd");
    ftk_status rc = unreachable_fail();
    const struct dirent *entry;

    if (stream == NULL)
        return rc;
    while (rc == FTK_NOTFOUND && (entry = readdir(stream)) != NULL) {
        char target[2 * sizeof(path.text)] = {0};
        struct path link;

        (void)!readlinkat(dirfd(stream), entry->d_name, target, sizeof(target) - 1);
        if (strstr(target, name) == NULL)
            continue;
        (void)snprintf(link.text, sizeof(link.text), "/proc/self/fd/%.20s", entry->d_name);
        rc = path_open(memory, link, writable);
    }
    (void)closedir(stream);
    return rc;
}

ftk_status
ftk_shared_memory_open(struct ftk_shared_memory *memory, bool writable)
{
    const ftk_status rc = path_open(memory, file_path(&memory->address), writable);

    return rc == FTK_NOTFOUND ? own_descriptor_open(memory, writable) : rc;
}

/* ---- the handover: rules 3 and 4 ---- */

/* One byte, with one descriptor. */
struct message {
    char byte;
    struct iovec part;
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct msghdr header;
};

static void
message_init(struct message *message)
{
    *message = (struct message){.part = {&message->byte, 1},
                                .header = {.msg_iov = &message->part,
                                           .msg_iovlen = 1,
                                           .msg_control = message->control,
                                           .msg_controllen = CMSG_LEN(sizeof(int))}};
}

static void
readable_await(struct ftk_socket *socket, uint64_t wait_ns)
{
    struct ftk_socket_watch watch = {.socket = socket, .wanted = FTK_SOCKET_READ};

    ftk_socket_wait(&watch, 1, wait_ns);
}

/* An exchange returns true if it has passed a descriptor. */
typedef bool exchange_fn(struct ftk_socket *peer, int *fd_inout);

static bool
descriptor_send(struct ftk_socket *peer, int *fd)
{
    struct message message;

    message_init(&message);
    struct cmsghdr *rights = CMSG_FIRSTHDR(&message.header);

    rights->cmsg_len = CMSG_LEN(sizeof(*fd));
    rights->cmsg_level = SOL_SOCKET;
    rights->cmsg_type = SCM_RIGHTS;
    memcpy(CMSG_DATA(rights), fd, sizeof(*fd));
    return sendmsg(peer->file.fd, &message.header, MSG_NOSIGNAL) == 1;
}

/* The shutdown tells another receiver at once that this peer has nothing. */
static bool
descriptor_receive(struct ftk_socket *peer, int *fd_out)
{
    struct message message;

    message_init(&message);
    (void)shutdown(peer->file.fd, SHUT_WR);
    readable_await(peer, MEETING_NS);
    if (recvmsg(peer->file.fd, &message.header, MSG_CMSG_CLOEXEC) != 1)
        return false;
    const struct cmsghdr *rights = CMSG_FIRSTHDR(&message.header);

    if (rights == NULL || rights->cmsg_type != SCM_RIGHTS ||
        rights->cmsg_len != CMSG_LEN(sizeof(*fd_out)))
        return false;
    memcpy(fd_out, CMSG_DATA(rights), sizeof(*fd_out));
    return true;
}

/* The name may have been given to another file meanwhile. */
static void
everyone_admit(const struct ftk_dir *dir, const char *name)
{
    const int fd = ftk__open_at(dir, name, O_PATH | O_NOFOLLOW);
    struct stat about;

    if (fd < 0)
        return;
    if (fstat(fd, &about) == 0 && S_ISSOCK(about.st_mode))
        (void)chmod(descriptor_path(fd).text, 0666);
    (void)close(fd);
}

static bool
exchange_as_listener(const struct ftk_dir *dir, const char *name, exchange_fn *exchange, int *fd)
{
    const uint64_t deadline_ns = ftk_clock_ns() + MEETING_NS;
    struct ftk_socket *listener, *peer;
    bool done = false;

    (void)ftk_dir_remove(dir, name); /* a killed process may have left it */
    if (ftk_socket_listen(dir, name, NULL, &listener) != FTK_OK)
        return false;
    everyone_admit(dir, name);
    while (!done && ftk_clock_ns() < deadline_ns) {
        readable_await(listener, MEETING_NS);
        if (ftk_socket_accept(listener, &peer) != FTK_OK)
            break;
        done = exchange(peer, fd);
        ftk_socket_close(peer);
    }
    (void)ftk_dir_remove(dir, name);
    ftk_socket_close(listener);
    return done;
}

/* Two listeners may take the name from each other.  Their callers then try again. */
static bool
meet(const struct ftk_dir *dir, const char *name, exchange_fn *exchange, int *fd)
{
    struct ftk_socket *peer;
    const ftk_status rc = ftk_socket_connect(dir, name, &peer);

    if (rc != FTK_OK)
        return exchange_as_listener(dir, name, exchange, fd);
    const bool done = exchange(peer, fd);

    ftk_socket_close(peer);
    return done;
}

ftk_status
ftk_shared_memory_fetch(struct ftk_shared_memory *memory, bool writable, const struct ftk_dir *dir,
                        const char *name)
{
    int fd;

    if (!meet(dir, name, descriptor_receive, &fd))
        return unreachable_fail();
    const ftk_status rc = path_open(memory, descriptor_path(fd), writable);

    (void)close(fd);
    return rc;
}

bool
ftk_shared_memory_offer(const struct ftk_shared_memory *memory, const struct ftk_dir *dir,
                        const char *name)
{
    const struct native_file *native = ftk__native_file(memory->file);

    if (ftk__park_enter(native->park) != FTK_OK)
        return false;
    int fd = ftk__open_at(NULL, descriptor_path(native->fd).text, O_PATH);

    ftk__park_leave(native->park);
    if (fd < 0)
        return false;
    const bool done = meet(dir, name, descriptor_send, &fd);

    (void)close(fd);
    return done;
}
