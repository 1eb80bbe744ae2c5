/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_files.h -- from the arguments of `kiln record load` to a list of files. */
#ifndef LOAD_LOAD_FILES_H
#define LOAD_LOAD_FILES_H

#include <stddef.h>
#include <stdint.h>

#include "ftk/status.h"

/* Whether the paths name more than one input, a folder or a pattern. */
bool load_names_several(char *const *paths, int count);

struct load_finder {
    /* `path` is borrowed.  An error ends the search. */
    ftk_status (*found)(void *context, const char *path);
    void *context;
    uint64_t ignored; /* names of the kind FTK_NAME_OTHER */
    char first_ignored[256];
};

/*
 * Report the regular files that the arguments name.  A folder stands for the data files at any
 * depth below it.  A name that does not exist is a pattern as in the shell, where a component "**"
 * stands for any number of folders.  The entries of a folder are sorted as by strcmp.
 *
 * Returns FTK_NOTFOUND if an argument has no file, FTK_INVALID for a pipe or a device, or FTK_IO.
 * The message starts with the path.
 */
ftk_status load_files_find(struct load_finder *finder, char *const *arguments, int count);

/* Whether a folder above this real path has the log of a Delta Lake table. */
bool load_is_in_delta_table(const char *real);
/* The size of the path up to its last slash, and with it. */
size_t load_folder_size(const char *path);

#endif
