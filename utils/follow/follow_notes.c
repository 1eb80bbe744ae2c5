/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_notes.c -- see utils/follow/follow_notes.h. */
#include "utils/follow/follow_notes.h"

#include <string.h>

#include "engine/open/new_place.h"
#include "ftk/checksum.h"
#include "load/base/kiln_text.h"
#include "rfl/rfl_hold.h"

enum { NOTE_VERSION = 8, NOTE_POSITION = 16, NOTE_REST = 32, NOTE_BYTES = 48 };
enum { ORIGIN_NAME_BYTES = 48 };

static uint64_t
note_checksum(const uint8_t note[NOTE_BYTES], const uint8_t identity[16])
{
    return ftk_checksum(note + NOTE_VERSION, NOTE_BYTES - NOTE_VERSION,
                        ftk_checksum(identity, 16, 0));
}

static void
position_put(uint8_t *bytes, struct follow_position position)
{
    ftk_put_le64(bytes, position.order);
    ftk_put_le64(bytes + 8, position.detail);
}

static struct follow_position
position_get(const uint8_t *bytes)
{
    return (struct follow_position){ftk_get_le64(bytes), ftk_get_le64(bytes + 8)};
}

static void
note_seal(uint8_t note[NOTE_BYTES], const uint8_t identity[16])
{
    ftk_put_le64(note + NOTE_VERSION, 1);
    ftk_put_le64(note, note_checksum(note, identity));
}

static bool
note_is_valid(const uint8_t note[NOTE_BYTES], const uint8_t identity[16])
{
    return ftk_get_le64(note) == note_checksum(note, identity) &&
           ftk_get_le64(note + NOTE_VERSION) == 1;
}

static ftk_status
note_write(struct ftk_dir *dir, const char *name, struct ftk_file *model,
           const uint8_t identity[16], uint8_t note[NOTE_BYTES])
{
    struct ftk_file *file = NULL;
    ftk_status rc = ftk_file_open_in(dir, name, 0, &file);

    note_seal(note, identity);
    if (rc == FTK_NOTFOUND) {
        FTK_TRY(ftk_file_open_in(dir, name, FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE, &file));
        if (model != NULL)
            ftk_file_rights_take(file, model);
        rc = ftk_dir_sync(dir);
    }
    if (rc == FTK_OK && (rc = ftk_file_write(file, note, NOTE_BYTES, 0)) == FTK_OK)
        rc = ftk_file_sync(file);
out:
    ftk_file_close(file);
    return rc;
}

static bool
note_read(const struct ftk_dir *dir, const char *name, const uint8_t identity[16],
          uint8_t note_out[NOTE_BYTES])
{
    struct ftk_file *file = NULL;
    const bool is_read = ftk_file_open_in(dir, name, FTK_OPEN_READ_ONLY, &file) == FTK_OK &&
                         ftk_file_read(file, note_out, NOTE_BYTES, 0) == FTK_OK;

    ftk_file_close(file);
    return is_read && note_is_valid(note_out, identity);
}

static void
origin_encode(uint8_t note_out[NOTE_BYTES], const struct follow_origin *origin)
{
    position_put(note_out + NOTE_POSITION, origin->end);
    memcpy(note_out + NOTE_REST, origin->holder, sizeof(origin->holder));
}

static void
origin_decode(const uint8_t note[NOTE_BYTES], struct follow_origin *origin_out)
{
    origin_out->end = position_get(note + NOTE_POSITION);
    memcpy(origin_out->holder, note + NOTE_REST, sizeof(origin_out->holder));
}

ftk_status
follow_origin_write(struct ftk_dir *dir, const uint8_t parent[16],
                    const struct follow_origin *origin)
{
    uint8_t note[NOTE_BYTES];

    origin_encode(note, origin);
    return note_write(dir, RESTORE_ORIGIN_FILE, NULL, parent, note);
}

void
follow_origin_read(const char *path, const uint8_t parent[16], struct follow_origin *origin_out)
{
    struct ftk_dir *dir = NULL;
    uint8_t note[NOTE_BYTES];

    *origin_out = (struct follow_origin){0};
    if (ftk_dir_open(ftk_disk_native(), path, &dir) == FTK_OK &&
        note_read(dir, RESTORE_ORIGIN_FILE, parent, note))
        origin_decode(note, origin_out);
    ftk_dir_close(dir);
}

static const char *
origin_name(char name_out[ORIGIN_NAME_BYTES], const uint8_t heir[16])
{
    char *at = stpcpy(name_out, "origins/");

    at[load_put_hex(at, heir, 16)] = 0;
    return name_out;
}

ftk_status
follow_origin_put(struct objects *store, const uint8_t heir[16], const struct follow_origin *origin)
{
    char name[ORIGIN_NAME_BYTES];
    uint8_t note[NOTE_BYTES];

    origin_encode(note, origin);
    note_seal(note, heir);
    return objects_put(store, origin_name(name, heir), (struct ftk_span){note, sizeof(note)});
}

ftk_status
follow_origin_get(struct objects *store, const uint8_t heir[16], struct follow_origin *origin_out)
{
    char name[ORIGIN_NAME_BYTES];
    struct ftk_buffer note = {0};
    const ftk_status rc = objects_get(store, origin_name(name, heir), NOTE_BYTES, &note);

    *origin_out = (struct follow_origin){0};
    if (rc == FTK_OK && note.size == NOTE_BYTES && note_is_valid(note.bytes, heir))
        origin_decode(note.bytes, origin_out);
    ftk_buffer_release(&note);
    return rc == FTK_NOTFOUND || rc == FTK_TOOBIG ? FTK_OK : rc;
}

ftk_status
follow_receipt_write(struct ftk_dir *log, struct ftk_file *model, const uint8_t identity[16],
                     const struct follow_position ends[2])
{
    uint8_t note[NOTE_BYTES];

    position_put(note + NOTE_POSITION, ends[0]);
    position_put(note + NOTE_REST, ends[1]);
    return note_write(log, RFL_SENT_NAME, model, identity, note);
}

bool
follow_receipt_read(const struct ftk_dir *log, const uint8_t identity[16],
                    struct follow_position ends_out[2])
{
    uint8_t note[NOTE_BYTES];

    if (!note_read(log, RFL_SENT_NAME, identity, note))
        return false;
    ends_out[0] = position_get(note + NOTE_POSITION);
    ends_out[1] = position_get(note + NOTE_REST);
    return true;
}
