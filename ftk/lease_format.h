/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/lease_format.h -- the three records of a lease in a lock file.
 *
 * Each record has its own sector, so a direct write of one leaves the others alone.  All of them
 * lie in the file's first block of 4 KiB, so they take no further space.  The bytes before
 * LEASE_AT belong to the file's user.
 *
 *   offset  size  field
 *   0       8     LEASE_MAGIC
 *   8       8     kind: enum lease_kind
 *   16      8     token: a random number, new for each challenge and each attempt to take the lease
 *   24      8     domain: the lock domain of the process that wrote it; 0 in a challenge, and in a
 *                 claim in the holder's sector
 *   32      8     predecessor: XXH3 of the 48 bytes of the holder record that this one replaces.
 *                 In a challenge, 0 or a hash of a silent holder's record and last answer
 *   40      8     XXH3 of the bytes before it
 *
 * The rest of a sector is zero.  Any other bytes, such as zeros, mean that there is no record.
 */
#ifndef FTK_LEASE_FORMAT_H
#define FTK_LEASE_FORMAT_H

#include <assert.h>

#define LEASE_MAGIC "kilnleas"

enum {
    LEASE_MAGIC_AT = 0,
    LEASE_KIND = 8,
    LEASE_TOKEN = 16,
    LEASE_DOMAIN = 24,
    LEASE_PREDECESSOR = 32,
    LEASE_CHECKSUM = 40,
    LEASE_RECORD_BYTES = 48,
    LEASE_SECTOR_BYTES = 512,
    LEASE_AT = 1024,
    LEASE_BLOCK_BYTES = 4096,
};

/* Sectors from LEASE_AT on.  The request is written first, which gives the file its final size. */
enum lease_sector { LEASE_HOLDER, LEASE_ANSWER, LEASE_REQUEST, LEASE_SECTORS };

enum lease_kind {
    LEASE_NONE,
    LEASE_CLAIMED,   /* holder, request: a process tries to take the lease */
    LEASE_HELD,      /* holder */
    LEASE_RELEASED,  /* holder */
    LEASE_CHALLENGE, /* request; the answer is a copy of it */
};

enum { LEASE_DOMAIN_UNKNOWN = 0, LEASE_DOMAIN_LOCAL = 1 }; /* any other value is a hash */

static_assert(LEASE_CHECKSUM + 8 == LEASE_RECORD_BYTES, "lease record");
static_assert(LEASE_AT + LEASE_SECTORS * LEASE_SECTOR_BYTES <= LEASE_BLOCK_BYTES, "one block");

#endif
