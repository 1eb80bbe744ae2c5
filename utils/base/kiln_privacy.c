/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_privacy.c -- see utils/base/kiln_privacy.h. */
#include "utils/base/kiln_privacy.h"

#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/open.h"
#include "ftk/rights.h"

/* No such file exists for an address or a database in memory, so their copies are private. */
static const char *
data_path(const struct utils_call *call, char path_out[PATH_MAX])
{
    const char *dir = call->shell != NULL ? call->shell->dir : call->arguments[0];

    if (dir == NULL || snprintf(path_out, PATH_MAX, "%s/" DATA_FILE, dir) >= PATH_MAX)
        return NULL;
    return path_out;
}

void
utils_output_restrict(const struct utils_call *call)
{
    char path[PATH_MAX];

    ftk_output_withhold(STDOUT_FILENO, data_path(call, path));
}

static void
umask_restrict(const char *source, const char *destination)
{
    (void)umask(umask(FTK_RIGHTS_SHARED) | ftk_rights_withheld(source, destination));
}

void
utils_umask_restrict_to_inputs(const struct utils_call *call, int first)
{
    if (call->argument_count <= first)
        umask_restrict("/dev/stdin", call->arguments[0]);
    for (int i = first; i < call->argument_count; i++) {
        const char *path = call->arguments[i];

        umask_restrict(strcmp(path, "-") == 0 ? "/dev/stdin" : path, call->arguments[0]);
    }
}

void
utils_umask_restrict_to_database(const struct utils_call *call, const char *destination)
{
    char path[PATH_MAX];

    umask_restrict(data_path(call, path), destination);
}

FILE *
utils_output_open(const struct utils_call *call, const char *path, bool appends)
{
    char data[PATH_MAX];
    const char *source = data_path(call, data);
    const int flags = O_WRONLY | O_CREAT | O_CLOEXEC | (appends ? O_APPEND : O_TRUNC);
    const int descriptor = open(path, flags, 0666 & ~ftk_rights_withheld(source, path));
    FILE *file;

    if (descriptor < 0)
        return NULL;
    ftk_output_withhold(descriptor, source); /* the file may have existed */
    if ((file = fdopen(descriptor, "w")) == NULL)
        close(descriptor);
    return file;
}
