/* SPDX-License-Identifier: Apache-2.0 */
/* load/source/kiln_plugin.c -- see kiln_plugin.h. */
#include "load/source/kiln_plugin.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "load/base/load_interrupt.h"

#define PROGRAM "kiln-parquet"
#define SCRIPT "parquet_pyarrow.py"

enum { SOCKET_BYTES = 4 << 20 }; /* the system may allow less */

/* Arrow's libraries take long to load, so the files of a load share a process.  Threads of kilnd do
 * not use this. */
static struct load_plugin idle;

static ftk_status
missing(void)
{
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "Parquet and Arrow files need Apache Arrow. If pip installed kiln, run "
                    "\"pip install -U pyarrow\". Otherwise run \"make parquet\" in kiln's source, "
                    "which builds the plug-in " PROGRAM " with libparquet from conda-forge");
}

/* The file of this name in the folder of the running program, if it exists. */
static bool
neighbour_find(const char *name, char path_out[PATH_MAX])
{
    const ssize_t size = readlink("/proc/self/exe", path_out, PATH_MAX - strlen(name) - 1);
    char *slash = size > 0 ? memrchr(path_out, '/', (size_t)size) : NULL;

    if (slash == NULL)
        return false;
    memcpy(slash + 1, name, strlen(name) + 1);
    return access(path_out, F_OK) == 0;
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

static void
idle_stop(void)
{
    load_plugin_stop(&idle, false);
}

ftk_status
load_plugin_start(uint64_t memory_bytes, struct load_plugin *plugin_out)
{
    int sockets[2];
    ftk_status rc;

    *plugin_out = (struct load_plugin){0};
    if (idle.pid != 0 && idle.memory_bytes == memory_bytes) {
        *plugin_out = idle;
        idle = (struct load_plugin){0};
        return FTK_OK;
    }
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
    static bool stops_at_exit;

    if (plugin->pid == 0)
        return;
    if (is_idle) {
        idle_stop();
        stops_at_exit = stops_at_exit || atexit(idle_stop) == 0;
        idle = *plugin;
    } else {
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
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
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
