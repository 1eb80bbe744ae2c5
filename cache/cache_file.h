/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_file.h -- a cache keeps its pages while its file is closed. */
#ifndef CACHE_FILE_H
#define CACHE_FILE_H

#include "cache/cache.h"

/* End the cache's job and its reads, and forget its file.  No thread is in the cache, and no page
 * is dirty.  Other caches may still evict its pages.  Nothing happens to a cache without a file. */
void cache_file_forget(struct cache *cache);
/* Continue with `file`, which has the same contents as the one before. */
void cache_file_set(struct cache *cache, struct ftk_file *file);

#endif
