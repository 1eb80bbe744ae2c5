/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/streams_testing.h -- what the tests of rfl/streams.h share. */
#ifndef TESTS_UNIT_STREAMS_TESTING_H
#define TESTS_UNIT_STREAMS_TESTING_H

#include <stdio.h>
#include <string.h>

#include "rfl/streams_format.h"
#include "tests/support/simdisk.h"
#include "tests/support/test.h"

#define STREAMS_DIR "log"
#define STREAMS_SEGMENT RFL_SEGMENT_BYTES_MIN

enum { PATTERN_SHIFTS = 4093 };

/* The bytes of entries and states are pieces of one pattern; `tag` says which.  The first call is
 * made before there are threads. */
static inline struct ftk_span
pattern(uint64_t tag, size_t size)
{
    static uint8_t bytes[RFL_ENTRY_MAX + 1 + PATTERN_SHIFTS];
    static bool made;

    for (size_t i = 0; !made && i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)ftk_random_at(1, i);
    if (!made)
        made = true;
    return (struct ftk_span){bytes + tag % PATTERN_SHIFTS, size};
}

static inline bool
span_is(struct ftk_span got, struct ftk_span wanted)
{
    return got.size == wanted.size &&
           (got.size == 0 || memcmp(got.bytes, wanted.bytes, got.size) == 0);
}

/* An entry whose type and bytes follow from its index and term. */
static inline struct rfl_entry
entry_of(uint64_t index, uint64_t term, size_t size)
{
    return (struct rfl_entry){index, term, (uint8_t)(index + term),
                              pattern(index * 31 + term * 7, size)};
}

static inline bool
entry_is_whole(const struct rfl_entry *entry)
{
    struct rfl_entry wanted = entry_of(entry->index, entry->term, entry->bytes.size);

    return entry->type == wanted.type && span_is(entry->bytes, wanted.bytes);
}

static inline struct rfl_change
append_of(uint32_t stream, uint64_t index, uint64_t term, size_t size)
{
    return (struct rfl_change){
        .kind = RFL_APPEND, .stream = stream, .entry = entry_of(index, term, size)};
}

static inline struct rfl_change
state_of(uint32_t stream, uint64_t first, struct ftk_span state)
{
    return (struct rfl_change){.kind = RFL_STATE, .stream = stream, .state = state, .first = first};
}

static inline struct rfl_change
reset_of(uint32_t stream, uint64_t first, struct ftk_span state)
{
    return (struct rfl_change){.kind = RFL_RESET, .stream = stream, .state = state, .first = first};
}

static inline ftk_status
streams_open_on(struct simdisk *disk, struct rfl_streams **streams_out)
{
    struct rfl_streams_options options = {
        .disk = simdisk_disk(disk), .dir = STREAMS_DIR, .segment_bytes = STREAMS_SEGMENT};

    return rfl_streams_open(&options, streams_out);
}

static inline ftk_status
write_one(struct rfl_streams *streams, struct rfl_change change)
{
    size_t done;

    return rfl_streams_write(streams, &change, 1, &done);
}

#endif
