/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/kiln_spool.h -- a temporary file for input that must be read again. */
#ifndef UTILS_KILN_SPOOL_H
#define UTILS_KILN_SPOOL_H

#include <stdbool.h>
#include <stdio.h>

#include "ftk/status.h"

/*
 * Open a file without a name in `dir`.  Write all of it first.  Each seek, which must go to its
 * start, then begins a reading pass.
 *
 * With `encrypts`, the bytes are encrypted with a random key that only this stream has.  Such a
 * stream has no descriptor.  errors: FTK_IO, FTK_NOMEM, FTK_UNSUPPORTED (no OpenSSL).
 */
ftk_status utils_spool_open(const char *dir, bool encrypts, FILE **spool_out);

#endif
