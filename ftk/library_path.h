/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/library_path.h -- the shared library that contains this code, and the files next to it. */
#ifndef FTK_LIBRARY_PATH_H
#define FTK_LIBRARY_PATH_H

#include <limits.h>

/* Its name without the folder.  It is empty if the code is a part of the program itself. */
const char *ftk_library_name(void);
/* The absolute path of `file` in its folder, whatever the current directory is.  Returns false if
 * there is no such library, or the path is too long. */
bool ftk_library_neighbour(const char *file, char path_out[PATH_MAX]);

#endif
