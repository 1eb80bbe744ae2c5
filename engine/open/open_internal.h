/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/open_internal.h -- the steps of an open that the files of this folder share. */
#ifndef ENGINE_OPEN_INTERNAL_H
#define ENGINE_OPEN_INTERNAL_H

#include "engine/open/open.h"

/* open.c */
unsigned db_data_flags(const kiln_db *db);
ftk_status db_file_lock(const kiln_db *db, struct ftk_file *file);
void db_header_adopt(kiln_db *db, const struct header *header);
void db_archiving_resolve(kiln_db *db, uint32_t header_flags);
ftk_status db_cache_check(const kiln_db *db, uint32_t page_bytes);
ftk_status db_buffers_open(kiln_db *db);
ftk_status db_cache_open(kiln_db *db);
ftk_status db_checkpointer_open(kiln_db *db);
ftk_status db_storage_open(kiln_db *db, const struct header *header);
void db_storage_close(kiln_db *db);

/* options.c: set db->options, with defaults for zeros; check them.  errors: FTK_INVALID. */
void db_options_resolve(kiln_db *db, const kiln_options *options);
ftk_status db_options_check(const kiln_options *o);

/* create.c */
ftk_status db_make(kiln_db *db);
void create_undo(kiln_db *db);
void filling_undo(kiln_db *db);
ftk_status creation_forget(kiln_db *db);

#endif
