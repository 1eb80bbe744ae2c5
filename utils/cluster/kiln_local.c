/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_local.c -- kilnd as a child of this process. */
#include "utils/cluster/kiln_local.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/clock.h"

enum { ARGUMENTS_MAX = 40 };

/* The socket is bound and never listens.  The system then gives the port to nobody who asks for a
 * free one, while a server that names it, with SO_REUSEADDR as servers do, can have it. */
static ftk_status
port_keep(int *socket_out, char address_out[UTILS_ADDRESS_MAX])
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(name);
    int on = 1, keeper = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    *socket_out = keeper;
    if (keeper < 0 || bind(keeper, (struct sockaddr *)&name, size) != 0 ||
        setsockopt(keeper, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        getsockname(keeper, (struct sockaddr *)&name, &size) != 0)
        return FTK_FAIL_OS(FTK_IO, errno, "no free port");
    snprintf(address_out, UTILS_ADDRESS_MAX, "127.0.0.1:%u", ntohs(name.sin_port));
    return FTK_OK;
}

ftk_status
utils_local_init(struct utils_local *node, const char *parent, const char *name)
{
    ftk_status rc;

    *node = (struct utils_local){.network = -1, .ports = {-1, -1}};
    if (snprintf(node->output, PATH_MAX, "%s/%s.txt", parent, name) >= PATH_MAX ||
        snprintf(node->dir, PATH_MAX, "%s/%s", parent, name) >= PATH_MAX)
        return FTK_FAIL(FTK_INVALID, "the path is too long: %s", parent);
    rc = port_keep(&node->ports[0], node->address);
    return rc == FTK_OK ? port_keep(&node->ports[1], node->peer_address) : rc;
}

void
utils_local_release(struct utils_local *node)
{
    int *descriptors[] = {&node->ports[0], &node->ports[1], &node->network};

    utils_local_kill(node);
    for (size_t i = 0; i < sizeof(descriptors) / sizeof(descriptors[0]); i++) {
        if (*descriptors[i] >= 0)
            close(*descriptors[i]);
        *descriptors[i] = -1;
    }
}

/* Between fork and exec.  Returns only when it has failed, with errno. */
static void
child_become(char *const *arguments, int output, int network, pid_t parent)
{
    sigset_t none;

    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    signal(SIGPIPE, SIG_DFL);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent || setpgid(0, 0) != 0)
        return;
    if (network >= 0 && setns(network, CLONE_NEWNET) != 0)
        return;
    if (dup2(output, STDOUT_FILENO) >= 0 && dup2(output, STDERR_FILENO) >= 0)
        execvp(arguments[0], arguments);
}

ftk_status
utils_spawn(const char *const *arguments, const char *output, int network, pid_t *pid_out)
{
    int file = open(output, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    int report[2] = {-1, -1}, reason = 0; /* the pipe is closed by exec, or carries errno */
    pid_t parent = getpid(), pid = -1;

    *pid_out = 0;
    if (file < 0)
        return FTK_FAIL_OS(FTK_IO, errno, "%s", output);
    if (pipe2(report, O_CLOEXEC) != 0 || (pid = fork()) < 0)
        reason = errno;
    if (pid == 0) {
        child_become((char *const *)(uintptr_t)arguments, file, network, parent);
        reason = errno;
        _exit(write(report[1], &reason, sizeof(reason)) > 0 ? 127 : 126);
    }
    close(file);
    if (report[0] >= 0) {
        close(report[1]);
        ssize_t size;
        do
            size = read(report[0], &reason, sizeof(reason));
        while (size < 0 && errno == EINTR);
        if (size > 0)
            waitpid(pid, NULL, 0);
        close(report[0]);
    }
    if (reason != 0)
        return FTK_FAIL_OS(FTK_IO, reason, "cannot start %s", arguments[0]);
    *pid_out = pid;
    return FTK_OK;
}

ftk_status
utils_local_start(struct utils_local *node, const char *program, const char *const *options)
{
    const char *arguments[ARGUMENTS_MAX] = {
        program, "--dir", node->dir, "--listen", node->address, "--peer-listen", node->peer_address,
    };
    size_t count = 7;

    FTK_ASSERT(node->pid == 0);
    for (; *options != NULL; options++) {
        FTK_ASSERT(count + 1 < ARGUMENTS_MAX);
        arguments[count++] = *options;
    }
    return utils_spawn(arguments, node->output, node->network, &node->pid);
}

static void
reap(struct utils_local *node, int flags)
{
    int status;

    pid_t ended = 0;
    while (node->pid != 0 && (ended = waitpid(node->pid, &status, flags)) < 0 && errno == EINTR)
        ;
    if (ended <= 0)
        return;
    node->ended = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    node->pid = 0;
}

bool
utils_local_runs(struct utils_local *node)
{
    reap(node, WNOHANG);
    return node->pid != 0;
}

void
utils_local_kill(struct utils_local *node)
{
    if (node->pid != 0)
        kill(node->pid, SIGKILL);
    reap(node, 0);
}

static ftk_status
last_words(const struct utils_local *node)
{
    char line[FTK_ERROR_TEXT_MAX] = "";
    FILE *file = fopen(node->output, "re");

    if (file != NULL) {
        while (fgets(line, sizeof(line), file) != NULL)
            line[strcspn(line, "\n")] = 0;
        fclose(file);
    }
    return FTK_FAIL(FTK_FAILED, "kilnd exited with status %d: %s", node->ended, line);
}

/* A node that refuses a client without credentials is running too. */
ftk_status
utils_local_await(struct utils_local *node, uint64_t wait_ms)
{
    const struct client_words ping = CLIENT_WORDS("PING");
    uint64_t deadline_ns = ftk_clock_ns() + wait_ms * 1000000;
    struct utils_remote remote;
    ftk_status rc = utils_remote_open_plain(node->address, 1000, &remote);

    while (rc == FTK_OK &&
           client_node_ask(&remote.channel, node->address, ping, KILN_REPLY_NULL) == FTK_IO) {
        if (!utils_local_runs(node))
            rc = last_words(node);
        else if (ftk_clock_ns() > deadline_ns)
            rc = FTK_FAIL(FTK_TIMEOUT, "kilnd does not respond at %s", node->address);
        ftk_clock_sleep_ns(5000000);
    }
    utils_remote_close(&remote);
    return rc;
}
