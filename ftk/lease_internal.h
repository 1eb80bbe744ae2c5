/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/lease_internal.h -- the records of a lease, as lease.c reads and writes them. */
#ifndef FTK_LEASE_INTERNAL_H
#define FTK_LEASE_INTERNAL_H

#include "ftk/disk.h"
#include "ftk/lease_format.h"

struct lease_record {
    uint64_t kind; /* enum lease_kind; with LEASE_NONE the next three are 0 */
    uint64_t token;
    uint64_t domain;
    uint64_t predecessor;
    uint64_t sum; /* set by a read: of all its bytes, valid or not, to compare records */
};

struct lease_records {
    struct lease_record holder, answer, request;
};

/* Access to the records that bypasses the caches of this mount. */
struct lease_file {
    int fd;        /* borrowed */
    int direct_fd; /* owned; -1 on a local file system, and where direct I/O is refused */
    uint64_t domain;
};

/* `fd` is an open of the file `name`.  `locked`: it holds the exclusive lock. */
void ftk__lease_file_open(const struct ftk_dir *dir, const char *name, int fd, bool locked,
                          struct lease_file *file_out);
void ftk__lease_file_close(struct lease_file *file);
/* Both return 0 or an errno.  A record of the kind LEASE_NONE is written as zeros. */
int ftk__lease_read(const struct lease_file *file, struct lease_records *records_out);
int ftk__lease_write(const struct lease_file *file, enum lease_sector sector,
                     const struct lease_record *record);

#endif
