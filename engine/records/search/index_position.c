/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/index_position.c -- the place of a cursor as bytes (records_format.h, 6).
 *
 * They come back from anywhere.  The key in them is only searched for, never decoded, and a move
 * keeps to the cursor's range, so no key can do harm; the checksum tells accidents.
 */
#include "engine/records/search/index_cursor.h"
#include "ftk/checksum.h"

static_assert(sizeof(struct index_position_head) + KILN_KEY_MAX <= KILN_INDEX_POSITION_MAX,
              "every position fits");
static_assert(PLACE_NONE == 0 && PLACE_BEFORE == 1 && PLACE_AT == 2 && PLACE_BEHIND == 3, "frozen");

static uint32_t
position_checksum(const kiln_index_cursor *cursor, const uint8_t *position, size_t size)
{
    const size_t from = offsetof(struct index_position_head, form);

    return (uint32_t)ftk_checksum(position + from, size - from, cursor->any_parts);
}

kiln_status
kiln_index_cursor_position(kiln_index_cursor *cursor, void *buffer, size_t buffer_size,
                           size_t *size_out)
{
    struct index_position_head *head = buffer;
    ftk_status rc = index_cursor_resolve(&cursor);

    *size_out = 0;
    if (rc != FTK_OK)
        return rc;
    *size_out = sizeof(*head) + cursor->place.key.size;
    if (buffer == NULL || buffer_size < *size_out)
        return extension_answer(cursor->txn,
                                FTK_FAIL(FTK_TRUNCATED,
                                         "the position needs %zu bytes, but the buffer has %zu",
                                         *size_out, buffer == NULL ? 0 : buffer_size));
    head->form = INDEX_POSITION_FORM;
    head->side = (uint8_t)cursor->place.side;
    ftk_put_le32(head->index, cursor->index);
    memcpy(head + 1, cursor->place.key.data, cursor->place.key.size);
    ftk_put_le32(head->checksum, position_checksum(cursor, buffer, *size_out));
    return KILN_OK;
}

static ftk_status
position_check(const struct index_position_head *head, size_t size, const kiln_index_cursor *cursor)
{
    const kiln_index index = cursor->index;

    if (head == NULL || size < sizeof(*head) || size > sizeof(*head) + KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "the position is NULL or has an invalid size of %zu bytes",
                        size);
    if (ftk_get_le32(head->checksum) != position_checksum(cursor, (const uint8_t *)head, size))
        return FTK_FAIL(FTK_INVALID, "the position is damaged: its checksum is wrong%s",
                        cursor->any_parts != 0 ? ", or a field has been widened since" : "");
    if (head->form != INDEX_POSITION_FORM || head->side > PLACE_BEHIND ||
        (head->side == PLACE_NONE && size > sizeof(*head)))
        return FTK_FAIL(FTK_INVALID, "unknown position format %u or side %u", head->form,
                        head->side);
    if (ftk_get_le32(head->index) != index)
        return FTK_FAIL(FTK_INVALID, "the position belongs to index %u, but the cursor to index %u",
                        ftk_get_le32(head->index), index);
    return FTK_OK;
}

kiln_status
kiln_index_cursor_resume(kiln_index_cursor *cursor, const void *position, size_t position_size)
{
    const struct index_position_head *head = position;
    ftk_status rc = index_cursor_resolve(&cursor);

    if (rc != FTK_OK)
        return rc;
    rc = position_check(head, position_size, cursor);
    if (rc == FTK_OK)
        index_cursor_place(cursor, (enum place_side)head->side, head + 1,
                           position_size - sizeof(*head));
    return extension_answer(cursor->txn, rc);
}
