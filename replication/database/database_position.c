/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/database/database_position.c -- the file that ties a database to its group's log.
 *
 * It has two slots, which are written in turn; the valid one with the higher index counts.  A slot
 * is: checksum (8), size (4), and `size` bytes of position_encode.  Bytes:
 * docs/internals/format.md.
 */
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "replication/database/database_internal.h"

enum { FORMAT = 1, SLOT_BYTES = 12 << 10, SLOT_HEAD_BYTES = 12 };

static_assert(SLOT_HEAD_BYTES + 33 + POSITION_NOTE_MAX + 16 * DATABASE_TERMS_MAX <= SLOT_BYTES,
              "a slot holds the largest position");

void
position_copy(struct position *to, const struct position *from)
{
    memcpy(to, from, offsetof(struct position, note) + from->note_size);
}

static void
history_push(struct history *history, uint64_t term, uint64_t first)
{
    if (history->count == DATABASE_TERMS_MAX)
        memmove(history->at, history->at + 1, --history->count * sizeof(history->at[0]));
    history->at[history->count].term = term;
    history->at[history->count++].first = first;
}

/* Entries are applied again after a restart or an error, and the history may have them already. */
static bool
history_has(const struct history *history, uint64_t term, bool is_void, uint64_t first)
{
    uint32_t count = history->count;
    bool was_void = count > 0 && history->at[count - 1].term == HISTORY_VOID;
    uint64_t last_term = count > was_void ? history->at[count - 1 - was_void].term : 0;

    if (is_void && was_void)
        return true;
    if (last_term != term)
        return last_term > term;
    return is_void == was_void || first <= history->at[count - 1].first;
}

void
history_add(struct history *history, uint64_t term, bool is_void, uint64_t first, uint64_t skipped)
{
    if (history_has(history, term, is_void, first))
        return;
    if (skipped >= first) {
        history_push(history, 0, first);
        first = skipped + 1;
    }
    history_push(history, is_void ? HISTORY_VOID : term, first);
}

void
position_encode(const struct position *position, const struct history *history,
                struct ftk_buffer *bytes)
{
    FTK_ASSERT(!position->cursor.inside);
    ftk_buffer_u8(bytes, FORMAT);
    ftk_buffer_u64(bytes, position->index);
    ftk_buffer_u64(bytes, position->cursor.term);
    ftk_buffer_u64(bytes, position->cursor.sequence);
    ftk_buffer_u32(bytes, position->note_size);
    ftk_buffer_add(bytes, position->note, position->note_size);
    ftk_buffer_u32(bytes, history->count);
    for (uint32_t i = 0; i < history->count; i++) {
        ftk_buffer_u64(bytes, history->at[i].term);
        ftk_buffer_u64(bytes, history->at[i].first);
    }
}

bool
position_decode(struct ftk_reader *reader, struct position *position, struct history *history)
{
    uint8_t format = ftk_reader_u8(reader);

    position->index = ftk_reader_u64(reader);
    position->cursor.term = ftk_reader_u64(reader);
    position->cursor.sequence = ftk_reader_u64(reader);
    position->cursor.inside = false;
    position->cursor.skipped = 0;
    position->note_size = ftk_reader_u32(reader);
    if (format != FORMAT || position->index == 0 || position->note_size > POSITION_NOTE_MAX)
        return false;
    ftk_reader_copy(reader, position->note, position->note_size);
    history->count = ftk_reader_u32(reader);
    if (history->count > DATABASE_TERMS_MAX)
        return false;
    for (uint32_t i = 0; i < history->count; i++) {
        history->at[i].term = ftk_reader_u64(reader);
        history->at[i].first = ftk_reader_u64(reader);
    }
    return !reader->failed;
}

static ftk_status
slot_take(struct database *database, const uint8_t *slot, uint32_t number)
{
    struct ftk_reader reader = {.left = {slot + SLOT_HEAD_BYTES, ftk_get_le32(slot + 8)}};
    struct position position;
    struct history history;

    if (reader.left.size > SLOT_BYTES - SLOT_HEAD_BYTES ||
        ftk_get_le64(slot) != ftk_checksum(slot + 8, 4 + reader.left.size, database->id))
        return FTK_OK; /* never written, or torn */
    if (!position_decode(&reader, &position, &history))
        return FTK_FAIL(FTK_VERSION, "%.150s/" POSITION_FILE " has an unknown format",
                        database->path);
    if (position.index > database->saved.index) {
        position_copy(&database->saved, &position);
        database->history = history;
        database->slot = number ^ 1;
    }
    return FTK_OK;
}

/* Sets saved, history and slot. */
static ftk_status
slots_read(struct database *database, struct ftk_disk *disk)
{
    struct ftk_file *file = NULL;
    uint8_t *slot = NULL;
    char *path = NULL;
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_path_join(database->path, POSITION_FILE, &path));
    FTK_TRY(ftk_alloc(SLOT_BYTES, (void **)&slot));
    FTK_TRY(ftk_file_open(disk, path, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(ftk_file_size(file, &size));
    for (uint32_t i = 0; i < 2 && size >= (i + 1) * (uint64_t)SLOT_BYTES; i++) {
        FTK_TRY(ftk_file_read(file, slot, SLOT_BYTES, i * (uint64_t)SLOT_BYTES));
        FTK_TRY(slot_take(database, slot, i));
    }
out:
    ftk_file_close(file);
    ftk_free(slot);
    ftk_free(path);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* After a failed sync the slot that was read may not be on the device, so it is written again. */
ftk_status
position_load(struct database *database)
{
    ftk_status rc = slots_read(database, database->set->options.place.disk);

    if (rc != FTK_OK)
        return rc;
    position_copy(&database->at, &database->saved);
    position_copy(&database->safe, &database->saved);
    database->saved.index = 0;
    return position_save(database, &database->safe);
}

ftk_status
databases_position_read(const char *path, uint32_t id, uint64_t *index_out,
                        struct changes_cursor *cursor_out)
{
    struct database database = {.id = id};
    ftk_status rc = ftk_strdup(path, &database.path);

    if (rc == FTK_OK)
        rc = slots_read(&database, ftk_disk_native());
    *index_out = database.saved.index;
    *cursor_out = database.saved.cursor;
    ftk_free(database.path);
    return rc;
}

static ftk_status
slot_write(struct database *database, struct ftk_buffer *slot, bool first)
{
    size_t size = slot->size - SLOT_HEAD_BYTES;
    struct ftk_file *file = NULL;
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(slot));
    memset(slot->bytes + slot->size, 0, SLOT_BYTES - slot->size);
    ftk_put_le32(slot->bytes + 8, (uint32_t)size);
    ftk_put_le64(slot->bytes, ftk_checksum(slot->bytes + 8, 4 + size, database->id));
    FTK_TRY(ftk_dir_open(database->set->options.place.disk, database->path, &dir));
    FTK_TRY(ftk_file_open_in(dir, POSITION_FILE, FTK_OPEN_CREATE, &file));
    if (first)
        FTK_TRY(ftk_file_allocate(file, 0, (uint64_t)2 * SLOT_BYTES));
    FTK_TRY(ftk_file_write(file, slot->bytes, SLOT_BYTES, database->slot * (uint64_t)SLOT_BYTES));
    FTK_TRY(ftk_file_sync(file));
    if (first)
        FTK_TRY(ftk_dir_sync(dir));
    database->slot ^= 1;
out:
    ftk_file_close(file);
    ftk_dir_close(dir);
    return rc;
}

ftk_status
position_save(struct database *database, const struct position *position)
{
    struct ftk_buffer slot = {0};
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&database->save_mutex);
    if (position->index <= database->saved.index)
        goto out;
    if (ftk_buffer_reserve(&slot, SLOT_BYTES) != NULL)
        slot.size = SLOT_HEAD_BYTES;
    ftk_mutex_lock(&database->mutex);
    position_encode(position, &database->history, &slot);
    ftk_mutex_unlock(&database->mutex);
    FTK_TRY(slot_write(database, &slot, database->saved.index == 0));
    ftk_mutex_lock(&database->mutex);
    position_copy(&database->saved, position);
    ftk_mutex_unlock(&database->mutex);
out:
    ftk_mutex_unlock(&database->save_mutex);
    ftk_buffer_release(&slot);
    return rc;
}
