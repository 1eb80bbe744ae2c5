/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_transient.h -- lets a thread pass over much data without evicting the working set. */
#ifndef CACHE_TRANSIENT_H
#define CACHE_TRANSIENT_H

/* Whether the pages that this thread creates, or reads with cache_read_runs, are *transient*.  Once
 * clean, such a page is evicted like one that only a scan has read.  Returns the old setting. */
bool cache_thread_transient(bool transient);
bool cache_thread_is_transient(void);

#endif
