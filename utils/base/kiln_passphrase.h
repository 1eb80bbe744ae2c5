/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_passphrase.h -- reads a passphrase from a file or from the terminal.
 *
 * A passphrase is one line without its line ending.  It is read straight into the caller's memory,
 * which is zeroed and comes from ftk_secret_alloc.
 *
 * errors: FTK_BAD_SECRET (it cannot be read, is empty or too long, or has a zero byte), FTK_NOMEM.
 */
#ifndef UTILS_KILN_PASSPHRASE_H
#define UTILS_KILN_PASSPHRASE_H

#include <stdbool.h>

#include "ftk/status.h"

enum {
    UTILS_PASSPHRASE_MAX = 1024,
    UTILS_PASSPHRASE_BYTES = UTILS_PASSPHRASE_MAX + 1, /* with the zero byte */
};

/* The file's first line. */
ftk_status utils_passphrase_read(const char *path, char passphrase_out[UTILS_PASSPHRASE_BYTES]);

/* A person is likely to be there: standard input or standard error is a terminal. */
bool utils_passphrase_can_ask(void);
/* From /dev/tty, without echo.  One that `is_new` is asked for twice. */
ftk_status utils_passphrase_ask(bool is_new, char passphrase_out[UTILS_PASSPHRASE_BYTES]);

#endif
