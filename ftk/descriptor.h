/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/descriptor.h -- a stream that a program has opened: a pipe, a socket, a file. */
#ifndef FTK_DESCRIPTOR_H
#define FTK_DESCRIPTOR_H

#include <stddef.h>

#include "ftk/status.h"

/* All bytes.  Waits also where the descriptor does not block.  A reader that has gone is FTK_IO,
 * and raises no SIGPIPE.  errors: those of ftk_status_of_errno. */
ftk_status ftk_descriptor_write(int descriptor, const void *memory, size_t size);
/* At least one byte, or none at the end of the stream.  Waits likewise. */
ftk_status ftk_descriptor_read(int descriptor, void *memory, size_t size, size_t *read_out);

#endif
