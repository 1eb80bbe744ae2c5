/* SPDX-License-Identifier: Apache-2.0 */
/* load/source/kiln_plugin.c -- see kiln_plugin.h. */
#include "load/source/kiln_plugin.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "load/base/load_interrupt.h"

#define PROGRAM "kiln-parquet"
#define SCRIPT "parquet_pyarrow.py"

enum { SOCKET_BYTES = 4 << 20 }; /* the system may allow less */

/* Arrow's libraries take long to load, so the files of a load share a process. */
static struct load_plugin idle;
static pthread_mutex_t idle_mutex = PTHREAD_MUTEX_INITIALIZER;

static ftk_status
missing(void)
{
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "Parquet and Arrow files need Apache Arrow. If pip installed kiln, run "
                    "\"pip install -U pyarrow\". Otherwise run \"make parquet\" in kiln's source, "
                    "which builds the plug-in " PROGRAM " with libparquet from conda-forge");
}

static bool
sibling_find(const char *file, const char *folder, const char *name, char path_out[PATH_MAX])
{
    const char *slash = strrchr(file, '/');

    if (slash == NULL)
        return false;
    const int size =
        snprintf(path_out, PATH_MAX, "%.*s/%s%s", (int)(slash - file), file, folder, name);

    return size < PATH_MAX && access(path_out, F_OK) == 0;
}

/* The file of this name in the folder of the running program, if it exists.  A binding finds it
 * from the folder of libkiln-client. */
static bool
neighbour_find(const char *name, char path_out[PATH_MAX])
{
    char program[PATH_MAX] = "";
    Dl_info library;

    if (readlink("/proc/self/exe", program, sizeof(program) - 1) > 0 &&
        sibling_find(program, "", name, path_out))
        return true;
    if (dladdr(&idle, &library) == 0 || strstr(library.dli_fname, "/libkiln-client.so") == NULL)
        return false;
    return sibling_find(library.dli_fname, "", name, path_out) ||
           sibling_find(library.dli_fname, "../bin/", name, path_out);
}

/* Returns an errno. */
static int
program_spawn(char *const *words, int socket, pid_t *pid_out)
{
    posix_spawn_file_actions_t actions;
    int error = posix_spawn_file_actions_init(&actions);

    if (error != 0)
        return error;
    error = posix_spawn_file_actions_adddup2(&actions, socket, STDIN_FILENO);
    if (error == 0)
        error = posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    if (error == 0)
        error = posix_spawnp(pid_out, words[0], &actions, NULL, words, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

static ftk_status
plugin_spawn(int socket, pid_t *pid_out)
{
    char *named = secure_getenv("KILN_PARQUET_PLUGIN");
    char *python = secure_getenv("KILN_WHEEL_PYTHON"); /* see packaging/wheel_command.py */
    char path[PATH_MAX], program[] = PROGRAM, safe_path[] = "-P";
    char *words[4] = {named};
    int error;

    if (named == NULL || named[0] == '\0')
        words[0] = neighbour_find(PROGRAM, path) ? path : program;
    error = program_spawn(words, socket, pid_out);
    if (error != 0 && words[0] == program && python != NULL && neighbour_find(SCRIPT, path)) {
        words[0] = python;
        words[1] = safe_path;
        words[2] = path;
        error = program_spawn(words, socket, pid_out);
    }
    if (error == 0)
        return FTK_OK;
    *pid_out = 0;
    if (words[0] == program && (error == ENOENT || error == EACCES))
        return missing();
    return FTK_FAIL(FTK_IO, "cannot start the plug-in %.150s: %s", words[0], strerror(error));
}

/* Returns the one that was idle before. */
static struct load_plugin
idle_exchange(struct load_plugin plugin)
{
    pthread_mutex_lock(&idle_mutex);
    const struct load_plugin before = idle;

    idle = plugin;
    pthread_mutex_unlock(&idle_mutex);
    return before;
}

void
load_plugin_idle_stop(void)
{
    struct load_plugin plugin = idle_exchange((struct load_plugin){0});

    load_plugin_stop(&plugin, false);
}

static void
exit_prepare(void)
{
    (void)atexit(load_plugin_idle_stop); /* otherwise it ends when its socket closes */
}

ftk_status
load_plugin_start(uint64_t memory_bytes, struct load_plugin *plugin_out)
{
    int sockets[2];
    ftk_status rc;

    *plugin_out = idle_exchange((struct load_plugin){0});
    if (plugin_out->pid != 0 && plugin_out->memory_bytes == memory_bytes)
        return FTK_OK;
    load_plugin_stop(plugin_out, false);
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0)
        return FTK_FAIL(FTK_IO, "cannot start the plug-in: %s", strerror(errno));
    for (size_t i = 0; i < 2; i++)
        (void)setsockopt(sockets[i], SOL_SOCKET, SO_SNDBUF, &(int){SOCKET_BYTES}, sizeof(int));
    rc = plugin_spawn(sockets[1], &plugin_out->pid);
    close(sockets[1]);
    if (rc != FTK_OK)
        close(sockets[0]);
    else
        *plugin_out = (struct load_plugin){plugin_out->pid, sockets[0], memory_bytes};
    return rc;
}

void
load_plugin_stop(struct load_plugin *plugin, bool is_idle)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    if (plugin->pid != 0 && is_idle) {
        (void)pthread_once(&once, exit_prepare);
        *plugin = idle_exchange(*plugin);
    }
    if (plugin->pid != 0) {
        close(plugin->socket);
        (void)kill(plugin->pid, SIGKILL);
        while (waitpid(plugin->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
    *plugin = (struct load_plugin){0};
}

/* The process has closed its socket without a message.  It stays for load_plugin_stop. */
static ftk_status
ending_explain(const struct load_plugin *plugin)
{
    siginfo_t info = {0};

    while (waitid(P_PID, (id_t)plugin->pid, &info, WEXITED | WNOWAIT) < 0 && errno == EINTR)
        continue;
    if (info.si_code == CLD_EXITED && info.si_status == PARQUET_EXIT_NO_LIBRARY)
        return missing();
    if (info.si_code == CLD_EXITED)
        return FTK_FAIL(FTK_IO, "the Parquet plug-in has ended with status %d", info.si_status);
    return FTK_FAIL(FTK_IO, "the Parquet plug-in has ended by signal %d (%s)%s", info.si_status,
                    strsignal(info.si_status),
                    info.si_status == SIGKILL ? "" : "; the file may be damaged");
}

ftk_status
load_plugin_receive(struct load_plugin *plugin, struct parquet_message **message_out)
{
    const ftk_status rc =
        parquet_message_receive(plugin->socket, load_interrupt_status, message_out);

    return rc == FTK_NOTFOUND ? ending_explain(plugin) : rc;
}

static ftk_status
bytes_send(struct load_plugin *plugin, struct ftk_span bytes, int descriptor)
{
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct parquet_message *message;
    ftk_status rc = FTK_OK;

    while (bytes.size > 0 && rc == FTK_OK) {
        struct iovec part = {(void *)(uintptr_t)bytes.bytes, bytes.size};
        struct msghdr header = {.msg_iov = &part, .msg_iovlen = 1};
        ssize_t size;

        if (descriptor >= 0) {
            header.msg_control = control;
            header.msg_controllen = sizeof(control);
            *(struct cmsghdr *)(void *)control = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)),
                                                                  .cmsg_level = SOL_SOCKET,
                                                                  .cmsg_type = SCM_RIGHTS};
            memcpy(CMSG_DATA((struct cmsghdr *)(void *)control), &descriptor, sizeof(int));
        }
        size = sendmsg(plugin->socket, &header, MSG_NOSIGNAL);
        if (size > 0) {
            bytes = (struct ftk_span){bytes.bytes + size, bytes.size - (size_t)size};
            descriptor = -1;
        } else if (errno == EINTR) {
            rc = load_interrupt_status();
        } else if (errno == EPIPE || errno == ECONNRESET) {
            while ((rc = load_plugin_receive(plugin, &message)) == FTK_OK)
                parquet_message_release(message);
        } else {
            rc = FTK_FAIL(FTK_IO, "cannot write to the plug-in: %s", strerror(errno));
        }
    }
    return rc;
}

ftk_status
load_plugin_send(struct load_plugin *plugin, struct ftk_span bytes)
{
    return bytes_send(plugin, bytes, -1);
}

ftk_status
load_plugin_request(struct load_plugin *plugin, enum parquet_kind kind,
                    struct parquet_request request, int descriptor)
{
    const struct {
        struct parquet_header header;
        struct parquet_request request;
    } message = {{PARQUET_MAGIC, kind, sizeof(request)}, request};

    return bytes_send(plugin, (struct ftk_span){(const uint8_t *)&message, sizeof(message)},
                      descriptor);
}
