/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/rescue/rescue_source.c -- the damaged database: who it is, which checkpoint it has, which
 * pages that reaches, and its pages.  Rules 1 to 3 of engine/rescue/README.md.
 */
#include "engine/open/keys.h"
#include "engine/open/log_place.h"
#include "engine/rescue/rescue_internal.h"
#include "ftk/mem.h"
#include "rfl/rfl_salvage.h"

enum {
    BLOCKS = HEADER_SLOTS * HEADER_COPIES,
    IDENTITIES_MAX = BLOCKS + 2, /* and those of the close note and of the log */
    PROBE_BYTES = 4 * PAGE_BYTES_MAX,
};

/* ---- pages ----------------------------------------------------------------------------------- */

ftk_status
rescue__read(struct rescue *rescue, uint64_t page, uint64_t count, uint8_t *memory)
{
    kiln_db *source = rescue->source;
    size_t size = (size_t)count * source->page_bytes;
    ftk_status rc;

    if (page >= rescue->pages || count > rescue->pages - page)
        return FTK_FAIL(FTK_CORRUPT, "page %llu lies past the end of the file",
                        (unsigned long long)(page < rescue->pages ? rescue->pages : page));
    rc = ftk_file_read(source->data, memory, size, page * source->page_bytes);
    if (rc != FTK_OK) /* a device that is failing may succeed the next time */
        rc = ftk_file_read(source->data, memory, size, page * source->page_bytes);
    if (rc == FTK_OK || rc == FTK_NOMEM)
        return rc;
    return FTK_FAIL(FTK_CORRUPT, "page %llu cannot be read", (unsigned long long)page);
}

ftk_status
rescue__page_check(const struct rescue *rescue, uint64_t page, const uint8_t *memory)
{
    if (!db_page_is_sealed(rescue->source, page, memory))
        return FTK_FAIL(FTK_CORRUPT, "page %llu fails its checksum", (unsigned long long)page);
    if ((memory[PAGE_TYPE] != PAGE_LEAF && memory[PAGE_TYPE] != PAGE_INNER) ||
        node_level(memory) >= TREE_HEIGHT_MAX || node_count(memory) == 0)
        return FTK_FAIL(FTK_CORRUPT, "page %llu is not a tree page", (unsigned long long)page);
    return node_validate(memory, rescue->source->node_bytes, page, true);
}

ftk_status
rescue__page_read(struct rescue *rescue, uint64_t page, uint8_t *memory)
{
    ftk_status rc = rescue__read(rescue, page, 1, memory);

    return rc != FTK_OK ? rc : rescue__page_check(rescue, page, memory);
}

ftk_status
rescue__page_get(struct rescue *rescue, struct page_ref ref, uint32_t level, uint8_t *memory)
{
    ftk_status rc = rescue__page_read(rescue, page_ref_id(ref), memory);

    if (rc != FTK_OK || tree_page_fits(memory, ref, level))
        return rc;
    return FTK_FAIL(FTK_CORRUPT, "page %llu is not the expected version: a write was lost",
                    (unsigned long long)page_ref_id(ref));
}

/* ---- the header ------------------------------------------------------------------------------ */

struct clues {
    uint32_t whole[HEADER_SLOTS]; /* copies of each slot */
    bool blank[HEADER_SLOTS];     /* its second copy is all zeros */
    uint8_t identities[IDENTITIES_MAX][16];
    uint32_t identity_count;
};

/* The newest whole header, if there is one; of the others what they say the identity is. */
static ftk_status
blocks_read(struct rescue *rescue, struct clues *clues)
{
    uint8_t block[HEADER_BLOCK_BYTES];
    struct header header;
    ftk_status rc = FTK_OK;

    for (unsigned i = 0; i < BLOCKS && rc != FTK_VERSION; i++) {
        unsigned slot = i % HEADER_SLOTS;
        bool read = ftk_file_read_around(rescue->source->data, block, sizeof(block),
                                         header_block_offset(slot, i / HEADER_SLOTS));
        clues->blank[slot] =
            read && block[0] == 0 && memcmp(block, block + 1, sizeof(block) - 1) == 0;
        memcpy(clues->identities[clues->identity_count++], block + HEADER_IDENTITY, 16);
        rc = header_block_decode(block, &header);
        if (rc != FTK_OK || header.checkpoint == 0 || header.checkpoint % HEADER_SLOTS != slot)
            continue;
        clues->whole[slot]++;
        if (header.checkpoint > rescue->header.checkpoint)
            rescue->header = header;
    }
    return rc == FTK_VERSION ? rc : FTK_OK;
}

static ftk_status
log_dir_open(struct rescue *rescue)
{
    const char *place = rescue->header.log_dir[0] != 0 ? rescue->header.log_dir : "rfl";
    ftk_status rc;

    if (rescue->options.rfl_dir != NULL)
        return ftk_dir_open(rescue->source->disk, rescue->options.rfl_dir, &rescue->log_dir);
    rc = ftk_dir_open_in(rescue->source->dir, place, &rescue->log_dir);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

static ftk_status
identities_add(struct rescue *rescue, struct clues *clues)
{
    uint8_t(*next)[16] = &clues->identities[clues->identity_count];
    bool there;
    ftk_status rc = lock_read(rescue->source, CLOSE_NOTE_IDENTITY, *next, sizeof(*next), &there);

    next += there;
    if (rc != FTK_NOMEM && rescue->log_dir != NULL) {
        rc = rfl_salvage_identity(rescue->log_dir, *next);
        next += rc == FTK_OK;
    }
    clues->identity_count = (uint32_t)(next - clues->identities);
    FTK_ASSERT(clues->identity_count <= IDENTITIES_MAX);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

/* Does any page among these bytes of the file have the checksum of this identity and page size? */
static bool
guess_fits(kiln_db *source, const uint8_t *bytes, uint64_t offset)
{
    for (uint32_t at = 0; at < PROBE_BYTES; at += source->page_bytes)
        if (bytes[at + PAGE_TYPE] != 0 &&
            db_page_is_sealed(source, (offset + at) / source->page_bytes, bytes + at))
            return true;
    return false;
}

/* Rule 1. */
static ftk_status
identity_guess(struct rescue *rescue, const struct clues *clues, uint64_t file_bytes)
{
    kiln_db *source = rescue->source;
    uint8_t *bytes = NULL;
    ftk_status rc;

    FTK_TRY(ftk_alloc(PROBE_BYTES, (void **)&bytes));
    for (uint64_t offset = HEADER_REGION_BYTES; offset < file_bytes; offset += PROBE_BYTES) {
        (void)ftk_file_read_around(source->data, bytes, PROBE_BYTES, offset);
        for (uint32_t size = PAGE_BYTES_MIN; size <= PAGE_BYTES_MAX; size *= 2) {
            for (uint32_t i = 0; i < clues->identity_count; i++) {
                db_shape_set(source, clues->identities[i], size);
                if (guess_fits(source, bytes, offset))
                    goto out;
            }
        }
        FTK_TRY(rescue__step(rescue, PROBE_BYTES));
    }
    rc = FTK_FAIL(FTK_FOREIGN,
                  "%s has no header and no recognizable page: it is not a kiln database, or it "
                  "is completely destroyed",
                  source->data->path);
out:
    ftk_free(bytes);
    return rc;
}

/* ---- the space map --------------------------------------------------------------------------- */

struct maps {
    uint8_t *copies;  /* of one group */
    uint64_t limit;   /* copies of later checkpoints do not count */
    uint64_t newest;  /* of all whole copies */
    uint64_t hash;    /* as in the header, of those that count */
    uint64_t doubted; /* groups of which a copy is damaged */
};

static void
marks_set(struct rescue *rescue, uint64_t group, const uint8_t *map, uint8_t all)
{
    uint64_t pages = UINT64_C(4) * rescue->source->page_bytes, first = group * pages;

    for (uint64_t i = 0; i < pages && first + i < rescue->pages; i++) {
        bool live = map != NULL && (map[MAP_BITS + i / 8] >> i % 8 & 1) != 0;
        rescue->marks[first + i] = (uint8_t)(all | (live ? MARK_LIVE : 0));
    }
}

/* Its marks are set, all of them unsure when a copy that is damaged may be the one that counts. */
static ftk_status
group_read(struct rescue *rescue, struct maps *maps, uint64_t group)
{
    uint32_t page_bytes = rescue->source->page_bytes, whole = 0;
    uint64_t first = group == 0 ? HEADER_REGION_BYTES / page_bytes : group * 4 * page_bytes;
    uint64_t best_number = 0;
    const uint8_t *best = NULL;

    for (uint32_t copy = 0; copy < 2; copy++) {
        uint8_t *map = maps->copies + (size_t)copy * page_bytes;
        ftk_status rc = rescue__read(rescue, first + copy, 1, map);
        if (rc == FTK_NOMEM)
            return rc;
        if (rc != FTK_OK || !db_page_is_sealed(rescue->source, first + copy, map) ||
            map[PAGE_TYPE] != PAGE_MAP || ftk_get_le64(map + MAP_GROUP) != group)
            continue;
        uint64_t number = ftk_get_le64(map + MAP_CHECKPOINT);
        whole++;
        if (number > maps->newest)
            maps->newest = number;
        if (number <= maps->limit && number >= best_number) {
            best = map;
            best_number = number;
        }
    }
    maps->hash += space_group_hash(group, best_number);
    maps->doubted += whole < 2 || best == NULL;
    marks_set(rescue, group, best, whole < 2 || best == NULL ? MARK_UNSURE : 0);
    return FTK_OK;
}

static ftk_status
maps_read(struct rescue *rescue, struct maps *maps, uint64_t pages_end)
{
    uint64_t group_pages = UINT64_C(4) * rescue->source->page_bytes;
    ftk_status rc = FTK_OK;

    maps->hash = maps->doubted = 0;
    for (uint64_t group = 0; rc == FTK_OK && group * group_pages < pages_end; group++) {
        rc = group_read(rescue, maps, group);
        if (group * group_pages >= rescue->pages) /* the file is cut, and that one was doubted */
            break;
    }
    return rc;
}

/* Rule 3. */
static void
marks_judge(struct rescue *rescue, const struct maps *maps)
{
    bool exact = rescue->headed && maps->hash == rescue->header.map_hash;
    bool all_unsure = rescue->headed && !exact && maps->doubted == 0;

    for (uint64_t page = 0; page < rescue->pages; page++) {
        if (exact)
            rescue->marks[page] &= MARK_LIVE;
        else if (all_unsure || (rescue->marks[page] & MARK_UNSURE))
            rescue->marks[page] = MARK_UNSURE;
    }
    if (rescue->headed && !exact)
        rescue__loss(rescue, (kiln_loss){.kind = KILN_LOSS_NONE},
                     "the space map does not belong to checkpoint %llu",
                     (unsigned long long)rescue->header.checkpoint);
}

static bool
was_closed(struct rescue *rescue, uint64_t checkpoint)
{
    bool closed = false;

    rescue->source->checkpoint = checkpoint;
    return log_was_closed(rescue->source, &closed) == FTK_OK && closed;
}

/* Is checkpoint 1 the last, although no other header is there to show it? */
static ftk_status
first_is_last(struct rescue *rescue, const struct clues *clues, const struct maps *maps,
              bool *is_out)
{
    const struct header *header = &rescue->header;
    bool young = header->checkpoint == 1 && clues->blank[0];

    *is_out = young && maps->newest <= 1;
    if (!young || maps->newest != 2 || clues->whole[1] < HEADER_COPIES ||
        header->snapshot.catalog_height > 0 || rescue->log_dir == NULL || was_closed(rescue, 2))
        return FTK_OK;
    return rfl_salvage_has(rescue->log_dir, header->identity, header->snapshot.lsn, is_out);
}

/*
 * The other slot is lost, and the maps show that no later checkpoint changed a page.  That slot may
 * still have held one which only moved the position in the log, as a close writes one.
 */
static ftk_status
lost_successor_check(struct rescue *rescue)
{
    const struct header *header = &rescue->header;
    bool has_start = true;
    ftk_status rc = FTK_OK;

    rescue->closed = was_closed(rescue, header->checkpoint + 1);
    if (!rescue->closed && rescue->log_dir != NULL && !(header->flags & HEADER_EXTERNAL_LOG))
        rc = rfl_salvage_has(rescue->log_dir, header->identity, header->snapshot.lsn, &has_start);
    rescue->log_moved_on = !has_start;
    if (rc == FTK_OK && rescue->log_moved_on)
        rescue__loss(rescue, (kiln_loss){.kind = KILN_LOSS_HEADER},
                     "both copies of the newest header are damaged: the log is replayed from its "
                     "oldest record");
    return rc;
}

/* Rule 2. */
static ftk_status
checkpoint_find(struct rescue *rescue, const struct clues *clues)
{
    struct header *header = &rescue->header;
    struct maps maps = {.limit = header->checkpoint};
    ftk_status rc;

    FTK_TRY(ftk_alloc((size_t)2 * rescue->source->page_bytes, (void **)&maps.copies));
    if (header->checkpoint > 0) {
        FTK_TRY(maps_read(rescue, &maps, header->pages_end));
        FTK_TRY(first_is_last(rescue, clues, &maps, &rescue->headed));
        rescue->closed = was_closed(rescue, header->checkpoint);
        rescue->headed |=
            clues->whole[(header->checkpoint + 1) % HEADER_SLOTS] > 0 || rescue->closed;
        if (!rescue->headed && maps.newest <= header->checkpoint && maps.doubted == 0) {
            rescue->headed = true;
            FTK_TRY(lost_successor_check(rescue));
        }
    }
    if (!rescue->headed) {
        maps.limit = UINT64_MAX;
        FTK_TRY(maps_read(rescue, &maps, rescue->pages));
        rescue->closed = was_closed(rescue, maps.newest);
        header->snapshot = (struct db_snapshot){.coll_next = header->snapshot.coll_next};
        rescue__loss(rescue, (kiln_loss){.kind = KILN_LOSS_HEADER},
                     "both copies of a header that may be the newest are damaged");
    } else if (clues->whole[0] + clues->whole[1] < BLOCKS && header->checkpoint > 1) {
        rescue__loss(rescue, (kiln_loss){.kind = KILN_LOSS_NONE}, "a copy of a header is damaged");
    }
    marks_judge(rescue, &maps);
out:
    ftk_free(maps.copies);
    return rc;
}

ftk_status
rescue__source_open(struct rescue *rescue)
{
    kiln_db *source = rescue->source;
    struct clues clues = {0};
    uint64_t file_bytes;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(source->disk, source->path, &source->dir));
    FTK_TRY(db_lock(source));
    FTK_TRY(ftk_file_open_in(source->dir, DATA_FILE, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE,
                             &source->data));
    FTK_TRY(ftk_file_lock(source->data, false));
    FTK_TRY(ftk_file_size(source->data, &file_bytes));
    rescue->total = file_bytes;
    FTK_TRY(blocks_read(rescue, &clues));
    FTK_TRY(log_dir_open(rescue));
    if (rescue->header.checkpoint > 0) {
        FTK_TRY(db_keys_unlock(source, &rescue->header));
    } else if (source->options.secret != NULL) {
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "%s: all four copies of the header are damaged, and only they have the "
                         "data key: restore a backup",
                         source->data->path));
    } else {
        FTK_TRY(identities_add(rescue, &clues));
        FTK_TRY(identity_guess(rescue, &clues, file_bytes));
        rescue->header.page_bytes = source->page_bytes;
    }
    rescue->pages = file_bytes / source->page_bytes;
    FTK_TRY(FTK_NEW_ARRAY(&rescue->marks, rescue->pages + 1));
    rc = checkpoint_find(rescue, &clues);
out:
    return rc;
}
