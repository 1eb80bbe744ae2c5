/* SPDX-License-Identifier: Apache-2.0 */
/* utils/objects/s3_process.c -- runs the credential_process of an AWS profile. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "utils/objects/s3_internal.h"

enum { SECONDS_MAX = 60, OUTPUT_BYTES_MAX = 64 << 10, POLL_MS = 20 };

/* The command has no input, and its messages go to standard error.  Returns an errno. */
static int
command_start(char *command, int output, pid_t *child_out)
{
    char shell[] = "sh", option[] = "-c";
    posix_spawn_file_actions_t actions;
    int error = posix_spawn_file_actions_init(&actions);

    if (error != 0)
        return error;
    if ((error = posix_spawn_file_actions_adddup2(&actions, output, 1)) == 0 &&
        (error = posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)) == 0)
        error = posix_spawn(child_out, "/bin/sh", &actions, NULL,
                            (char *[]){shell, option, command, NULL}, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

/* Read until the child has ended.  A daemon that it has started may keep the pipe open. */
static ftk_status
output_read(const struct objects *store, pid_t child, int descriptor, struct ftk_buffer *text_out)
{
    const uint64_t deadline_ns = ftk_clock_ns() + SECONDS_MAX * UINT64_C(1000000000);
    struct pollfd output = {.fd = descriptor, .events = POLLIN};
    ftk_status rc = FTK_OK;
    char block[4096];
    int status = 0;

    for (bool ended = false; rc == FTK_OK;) {
        ended = ended || waitpid(child, &status, WNOHANG) != 0;
        if (poll(&output, 1, ended ? 0 : POLL_MS) > 0 && text_out->size < OUTPUT_BYTES_MAX) {
            const ssize_t size = read(descriptor, block, sizeof(block));

            ftk_buffer_add(text_out, block, size > 0 ? (size_t)size : 0);
            output.fd = size > 0 && !text_out->failed ? descriptor : -1;
        } else if (ended) {
            return status == 0 ? ftk_buffer_status(text_out)
                               : FTK_FAIL(FTK_IO, "the profile's credential_process failed");
        } else if (ftk_clock_ns() > deadline_ns || text_out->size >= OUTPUT_BYTES_MAX) {
            rc = FTK_FAIL(FTK_IO, "the profile's credential_process exceeds %d s or %d bytes",
                          SECONDS_MAX, OUTPUT_BYTES_MAX);
        } else {
            rc = objects__check_canceled(store);
        }
    }
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    return rc;
}

ftk_status
s3_process_run(const struct objects *store, char *command, json_t **reply_out)
{
    struct ftk_buffer text = {0};
    int ends[2], error;
    pid_t child;
    ftk_status rc;

    *reply_out = NULL;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return FTK_FAIL_OS(FTK_IO, errno, "cannot run the profile's credential_process");
    error = command_start(command, ends[1], &child);
    close(ends[1]);
    if (error != 0)
        FTK_TRY(FTK_FAIL_OS(FTK_IO, error, "cannot run the profile's credential_process"));
    FTK_TRY(output_read(store, child, ends[0], &text));
    *reply_out = json_loadb((const char *)text.bytes, text.size, 0, NULL);
    if (json_integer_value(json_object_get(*reply_out, "Version")) != 1)
        rc = FTK_FAIL(FTK_IO, "the profile's credential_process printed no JSON of Version 1");
out:
    close(ends[0]);
    ftk_buffer_release(&text);
    return rc;
}
