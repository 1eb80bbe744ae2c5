/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_editor.h -- lines from a terminal, with history and completion, by libedit. */
#ifndef UTILS_KILN_EDITOR_H
#define UTILS_KILN_EDITOR_H

#include <histedit.h>
#include <limits.h>

#include "ftk/status.h"
#include "utils/base/kiln_command.h"

struct utils_editor {
    const struct utils_shell *shell;
    EditLine *line;
    History *history;
    char history_path[PATH_MAX]; /* empty: it is kept in no file */
    char prompt[40];
};

/* Close it also after an error.  errors: FTK_NOMEM. */
ftk_status utils_editor_open(struct utils_editor *editor, const struct utils_shell *shell,
                             bool saves_history);
void utils_editor_close(struct utils_editor *editor);
/* The next line, borrowed until the next call; an empty one for Ctrl-C; NULL at the end. */
const char *utils_editor_read(struct utils_editor *editor);

#endif
