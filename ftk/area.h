/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/area.h -- areas: aligned mappings for cached data, whose owner can be found from an address.
 *
 * An area is first reserved, which counts against RLIMIT_AS only.  Its parts are then committed,
 * which counts against RLIMIT_DATA and, with strict overcommit, against the system's commit limit.
 * Memory is used from the first touch, also in a process that has called mlockall.  Areas are left
 * out of core dumps and have no huge pages unless ftk_region_huge asks for them.
 *
 * The functions set no error and are no fault points: callers fall back to less memory.
 */
#ifndef FTK_AREA_H
#define FTK_AREA_H

#include <stddef.h>
#include <stdint.h>

enum { FTK_AREA_UNIT = 2 << 20 }; /* the address and the size of an area are multiples of this */

/* Returns NULL if there is no address space. */
uint8_t *ftk_area_reserve(size_t size);
/* The same, less than `reach` bytes from `center` in all of its length.  With a center of 0 it
 * picks a place where later areas are likely to fit nearby. */
uint8_t *ftk_area_reserve_near(size_t size, uintptr_t center, uint64_t reach);
/* Make a part readable and writable.  Returns false if the system refuses. */
bool ftk_area_commit(uint8_t *address, size_t size);
/* Give memory to a committed part that is about to be written, in one call instead of a fault for
 * each page.  Best effort. */
void ftk_area_populate(uint8_t *address, size_t size);
void ftk_area_release(uint8_t *area, size_t size);
/* Whether `size` more bytes could be reserved and committed now. */
bool ftk_area_available(size_t size);

void ftk_area_set_owner(const uint8_t *area, size_t size, void *owner);
/* The owner of the area that contains any address, or NULL.  Takes no lock. */
void *ftk_area_owner(const void *address);

#endif
