/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_diversion.c -- see kiln_diversion.h. */
#include "utils/base/kiln_diversion.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "utils/base/kiln_streams.h"

int
utils_diversion_begin(const struct utils_call *call, struct utils_diversion *diversion, FILE *file)
{
    const bool is_virtual = file != NULL && fileno(file) < 0;
    const int source = is_virtual ? open("/dev/null", O_RDWR | O_CLOEXEC) : -1;
    int result;

    diversion->descriptor_before =
        file != NULL ? fcntl(diversion->descriptor, F_DUPFD_CLOEXEC, 3) : -1;
    result = diversion->descriptor_before >= 0
                 ? dup2(is_virtual ? source : fileno(file), diversion->descriptor)
                 : -1;
    if (source >= 0)
        close(source);
    if (result >= 0) {
        diversion->before = *diversion->stream;
        *diversion->stream = file;
        return UTILS_OK;
    }
    result = utils_complain(call, "%s: %s", diversion->path, strerror(errno));
    if (diversion->descriptor_before >= 0)
        close(diversion->descriptor_before);
    if (file != NULL)
        (void)fclose(file);
    return result;
}

int
utils_diversion_end(const struct utils_call *call, struct utils_diversion *diversion, int result)
{
    int reason;

    if (diversion->before == NULL)
        return result;
    reason = fclose(*diversion->stream) != 0 ? errno : 0;
    *diversion->stream = diversion->before;
    dup2(diversion->descriptor_before, diversion->descriptor);
    close(diversion->descriptor_before);
    if (reason != 0 && result == UTILS_OK)
        return utils_complain(call, "%s: %s", diversion->path, strerror(reason));
    return result;
}

int
utils_run_with_input(const struct utils_call *call, int (*run)(const struct utils_call *call),
                     FILE *file, const char *path)
{
    struct utils_diversion in = {.stream = &stdin, .descriptor = STDIN_FILENO, .path = path};
    int result = utils_diversion_begin(call, &in, file);

    return result != UTILS_OK ? result : utils_diversion_end(call, &in, run(call));
}
