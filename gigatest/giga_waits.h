/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_waits.h -- what kiln's calls waited for and read, in words. */
#ifndef GIGATEST_GIGA_WAITS_H
#define GIGATEST_GIGA_WAITS_H

#include <stddef.h>
#include <stdint.h>

#include "kiln.h"

#define GIGA_WAITS_TEXT_MAX 96

/* All causes together; returns the one with most of the time in stalls. */
uint32_t giga_waits_sum(const kiln_stat *stat, kiln_stall_stat *sum_out);
/* Time in waits for some groups of causes, nanoseconds. */
struct giga_wait_groups {
    uint64_t read_ns, log_ns, other_ns;
};
void giga_waits_group(const kiln_stat *stat, struct giga_wait_groups *groups_out);

/* "12, 340 ms, max 20 ms": stalls, their time, the longest.  Returns text. */
const char *giga_stall_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stall_stat *stall);
/* "1,234, 0.12 an object", of the objects that were written.  Returns text. */
const char *giga_misses_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat,
                             uint64_t objects);
/* "99.95 %", of hits and misses together.  Returns text. */
const char *giga_hits_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat);
/* "1,234, 98 % used".  Returns text. */
const char *giga_ahead_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat);
/* Pages read from the device, missed or ahead, by objects written; 0: there are none. */
double giga_reads_per_object(const kiln_stat *stat, uint64_t objects);
/* "12 now, 340 merges of 1.2 GiB".  Returns text. */
const char *giga_layers_text(char text[GIGA_WAITS_TEXT_MAX], const kiln_stat *stat);
uint64_t giga_used_bytes(const kiln_stat *stat); /* of the pages in use */
/* Bytes of pages written since the open, for each byte in use. */
double giga_write_amplification(const kiln_stat *stat);

#endif
