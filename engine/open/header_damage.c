/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/header_damage.c -- see engine/open/header_damage.h. */
#include "engine/open/header_damage.h"

#include "engine/page/header.h"
#include "engine/txn/db_state.h"
#include "ftk/mem.h"

enum { READ_TRIES = 4 }; /* a read that meets a write may be torn */

static bool
copy_is_valid(struct ftk_file *file, unsigned slot, unsigned copy, uint8_t *block)
{
    const uint64_t offset = header_block_offset(slot, copy);
    struct header header;

    for (unsigned i = 0; i < READ_TRIES; i++)
        if (ftk_file_read(file, block, HEADER_BLOCK_BYTES, offset) == FTK_OK &&
            header_block_decode(block, &header) == FTK_OK)
            return true;
    return false;
}

ftk_status
header_damage_find(kiln_db *db, bool *damaged_out)
{
    uint8_t *block = NULL;
    ftk_status rc;

    *damaged_out = false;
    if (db->data == NULL)
        return FTK_OK;
    FTK_TRY(ftk_alloc_aligned(HEADER_BLOCK_BYTES, HEADER_BLOCK_BYTES, (void **)&block));
    for (unsigned slot = 0; slot < HEADER_SLOTS; slot++)
        *damaged_out |=
            copy_is_valid(db->data, slot, 0, block) != copy_is_valid(db->data, slot, 1, block);
out:
    ftk_free(block);
    return rc;
}
