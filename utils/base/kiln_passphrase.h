/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_passphrase.h -- reads a passphrase from the terminal.
 *
 * A passphrase is one line without its line ending.  It is read straight into the caller's memory,
 * which is zeroed and comes from ftk_secret_alloc.
 *
 * errors: FTK_BAD_SECRET (it cannot be read, is empty or too long, or has a zero byte), FTK_NOMEM.
 */
#ifndef UTILS_KILN_PASSPHRASE_H
#define UTILS_KILN_PASSPHRASE_H

#include "engine/open/secret.h"

/* A person is likely to be there: standard input or standard error is a terminal. */
bool utils_passphrase_can_ask(void);
/* From /dev/tty, without echo.  One that `is_new` is asked for twice. */
ftk_status utils_passphrase_ask(bool is_new, char passphrase_out[SECRET_BYTES]);

#endif
