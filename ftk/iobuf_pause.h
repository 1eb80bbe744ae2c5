/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/iobuf_pause.h -- a buffer manager gives up its I/O queue, and so its jobs. */
#ifndef FTK_IOBUF_PAUSE_H
#define FTK_IOBUF_PAUSE_H

#include "ftk/iobuf.h"

/* Wait for pending I/O, and close the manager's own queue.  It may then only be resumed or closed.
 * Nothing happens to a paused manager. */
void ftk_iobufs_pause(struct ftk_iobufs *bufs);
/* errors: those of ftk_iobufs_open; it stays paused. */
ftk_status ftk_iobufs_resume(struct ftk_iobufs *bufs, enum ftk_aio_kind kind);

#endif
