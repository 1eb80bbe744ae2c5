/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/secret_kind.c -- see engine/open/secret_kind.h. */
#include "engine/open/secret_kind.h"

#include "engine/open/durable_pin.h"
#include "engine/open/format1.h"
#include "engine/open/open.h"
#include "ftk/checksum.h"
#include "internal/kiln_frontend.h"

static enum secret_kind
kind_read(const char *path, struct header *header)
{
    struct ftk_dir *dir = NULL;
    struct ftk_file *file = NULL;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
    FTK_TRY(ftk_file_open_in(dir, DATA_FILE, FTK_OPEN_READ_ONLY, &file));
    rc = durable_header_read(file, header);
    if (rc != FTK_OK)
        rc = format1_header_read(file, header);
out:
    ftk_file_close(file);
    ftk_dir_close(dir);
    if (rc != FTK_OK)
        return SECRET_UNKNOWN;
    if ((header->flags & HEADER_ENCRYPTED) == 0)
        return SECRET_NONE;
    return header->envelope[ENVELOPE_COST] != 0 ? SECRET_PASSPHRASE : SECRET_KEY;
}

enum secret_kind
secret_kind_of(const char *path)
{
    return kind_read(path, &(struct header){0});
}

uint64_t
kiln_secret_stamp(const char *path)
{
    struct header header;

    if (path == NULL || kind_read(path, &header) < SECRET_KEY)
        return 0;
    return ftk_checksum(header.envelope, sizeof(header.envelope), 0) | 1;
}
