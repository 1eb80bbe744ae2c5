/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/library_path.c -- see ftk/library_path.h. */
#include "ftk/library_path.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "ftk/fork.h"

static char own_path[PATH_MAX]; /* absolute, or empty */

/* For a program, dladdr returns its first argument, which need not be its path. */
static bool
is_program(const Dl_info *object)
{
    const void *headers = (const void *)getauxval(AT_PHDR); /* NOLINT(performance-no-int-to-ptr) */
    Dl_info program;

    return dladdr(headers, &program) == 0 || program.dli_fbase == object->dli_fbase;
}

/* The loader's path may be relative, so it is resolved before the program can change directory. */
FTK_AT_LOAD
own_path_resolve(void)
{
    char current[PATH_MAX];
    Dl_info info;
    int size = 0;

    if (dladdr(own_path, &info) == 0 || is_program(&info))
        return;
    const char *name = info.dli_fname;

    if (name[0] == '/')
        size = snprintf(own_path, sizeof(own_path), "%s", name);
    else if (name[0] != '\0' && getcwd(current, sizeof(current)) != NULL)
        size = snprintf(own_path, sizeof(own_path), "%s/%s", current, name);
    if (size >= (int)sizeof(own_path))
        own_path[0] = '\0';
}

const char *
ftk_library_name(void)
{
    const char *slash = strrchr(own_path, '/');

    return slash != NULL ? slash + 1 : own_path;
}

bool
ftk_library_neighbour(const char *file, char path_out[PATH_MAX])
{
    const int folder_size = (int)(ftk_library_name() - own_path);

    return folder_size > 0 &&
           snprintf(path_out, PATH_MAX, "%.*s%s", folder_size, own_path, file) < PATH_MAX;
}
