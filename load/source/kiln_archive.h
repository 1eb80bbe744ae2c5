/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/kiln_archive.h -- zstd, xz, bzip2, zip and tar as layers of ftk/unpack.h.
 *
 * libarchive is loaded at the first use, because it brings libxml2 and ICU, which would slow the
 * start of every command.
 */
#ifndef LOAD_KILN_ARCHIVE_H
#define LOAD_KILN_ARCHIVE_H

#include "ftk/unpack.h"

/* For ftk_unpack_options.formats. */
extern const struct ftk_unpack_format *const load_archive_formats[];
/* The same without zip and tar. */
extern const struct ftk_unpack_format *const load_stream_formats[];

#endif
