/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_limit.h -- what decides the memory limit that all caches of a process share.
 *
 * An open database has a *request*: a number of bytes, or the default.  The *default* is a quarter
 * of the memory that the process may use, less what it has ceded to other processes.
 *
 * 1. The limit is the largest request, or the default while there is none.  So a new request never
 *    lowers the limit of another, and equal requests do not add up.
 * 2. cache_limit_set replaces the default, and turns every request into one for the default.
 * 3. The child of a fork has no requests and has ceded nothing.
 */
#ifndef CACHE_CACHE_LIMIT_H
#define CACHE_CACHE_LIMIT_H

#include <stdatomic.h>
#include <stdint.h>

#include "ftk/status.h"

/* All zero at first. */
struct cache_request {
    struct cache_request *next;
    _Atomic uint64_t bytes; /* 0: the default */
    uint64_t device, inode; /* of the database's directory; zeros: none, or not known yet */
    bool is_made;
};

/* Make or change a request, which is borrowed until it ends.  errors: FTK_INVALID (too small). */
ftk_status cache_request_set(struct cache_request *request, uint64_t bytes);
void cache_request_end(struct cache_request *request); /* also of one that was not made */

/* Name the directory of a request's database. */
void cache_request_place(struct cache_request *request, uint64_t device, uint64_t inode);
/* The largest number of bytes that is requested for a directory; 0 if there is none. */
uint64_t cache_request_find(uint64_t device, uint64_t inode);

#endif
