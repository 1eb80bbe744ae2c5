/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_strays.c -- files that have been moved, or are missing.
 *
 * A *stray* is a mark of the container whose file the command does not name.  Its file is *gone* if
 * the path no longer exists.  A finished file is also gone if its path now has another content.
 * A named file without records takes the mark of a gone file with the same content.
 *
 * Each gone file leaves a few *clues*, which are hashes in a sorted list:
 *
 *     clue      of                                    a file that has it
 *     stamp     size, times and inode                 lies in a moved folder, and is not read
 *     head      the start of the content              is read to its end
 *     content   all of it                             is the same file
 *     inode     size, modification time and inode     for a mark without a content, or of a file to
 *     name      the last names of the path            be corrected: may be it, and is verified
 *
 * Every clue includes the path's folders NAME=VALUE, because their values are data.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "load/load_files.h"
#include "load/load_internal.h"
#include "load/source/input_members.h"

enum {
    NOTES_MAX = 5,
    NAMES_MAX = 4,
    NEIGHBOURS_MAX = 100, /* strays whose file a load of one file looks for */
};
enum { CLUE_STAMP, CLUE_HEAD, CLUE_CONTENT, CLUE_INODE, CLUE_NAME /* + further names */ };

struct stray {
    struct load_key key;
    struct load_mark mark;
    char *path;
    bool gone, taken;
    struct load_file *successor; /* now at its path, or NULL; `key` is then that of a copy */
};

struct clue {
    uint64_t hash;
    size_t stray;
    size_t skip; /* in the first of equal clues: so many of them have strays that are taken */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): it declares its first argument */
#define EACH_STRAY(at, strays)                                                                     \
    for (struct stray *at = (void *)(strays)->bytes;                                               \
         at != NULL && (uint8_t *)at < (strays)->bytes + (strays)->size; at++)
/* NOLINTEND(bugprone-macro-parentheses) */

static bool
is_done(const struct stray *stray)
{
    return (stray->mark.flags & LOAD_MARK_DONE) != 0;
}

static ftk_status
stray_append(struct ftk_buffer *strays, struct stray stray, const char *path, size_t path_size)
{
    if (ftk_buffer_reserve(strays, sizeof(stray)) == NULL ||
        (stray.path = strndup(path, path_size)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the list of loaded files");
    stray.gone = stray.successor != NULL || access(stray.path, F_OK) != 0;
    ftk_buffer_add(strays, &stray, sizeof(stray));
    return FTK_OK;
}

/* A single file needs the finished strays that it may be.  For a note, a few of its own folder are
 * enough. */
ftk_status
load__stray_add(const struct load *load, struct ftk_buffer *strays, const struct load_entry *entry)
{
    const struct stray stray = {.key = entry->key, .mark = entry->mark};
    const struct ftk_span path = entry->tail.path;
    const size_t size = load_folder_size(load->files->real);
    const bool is_neighbour = strays->size < NEIGHBOURS_MAX * sizeof(stray) && path.size >= size &&
                              memcmp(path.bytes, load->files->real, size) == 0;
    const bool may_match = !is_done(&stray) || stray.mark.stamp.size == load->files->stamp.size;

    if (!load->options.several && !is_neighbour && !may_match)
        return FTK_OK;
    return stray_append(strays, stray, (const char *)path.bytes, path.size);
}

bool
load__may_be_moved(const struct load *load, const struct ftk_buffer *strays)
{
    EACH_STRAY (stray, strays)
        if (stray->gone && stray->mark.stamp.size == load->files->stamp.size)
            return true;
    return false;
}

void
load__strays_release(struct ftk_buffer *strays)
{
    EACH_STRAY (stray, strays)
        free(stray->path);
    ftk_buffer_release(strays);
}

/* ---- clues ----------------------------------------------------------------------------------- */

/* The size of a file's name without an ending such as ".gz". */
static size_t
plain_name_size(const char *name)
{
    static const char *const packed[] = {".gz", ".zst", ".xz", ".bz2"};
    const char *ending = strrchr(name, '.');

    for (size_t i = 0; ending != NULL && i < sizeof(packed) / sizeof(packed[0]); i++)
        if (strcmp(ending, packed[i]) == 0)
            return (size_t)(ending - name);
    return strlen(name);
}

static uint64_t
clue_hash(int kind, const char *path, const struct load_stamp *stamp,
          const struct ftk_content *content)
{
    const uint64_t inode[] = {stamp->size, stamp->modified_ns, stamp->inode};
    const char *name = path + plain_name_size(path), *const name_end = name;
    uint64_t hash = (uint64_t)kind;

    for (const char *at = path, *end; (end = strchr(at, '/')) != NULL; at = end + 1)
        if (memchr(at, '=', (size_t)(end - at)) != NULL)
            hash = ftk_checksum(at, (size_t)(end - at), hash);
    for (int slashes = CLUE_NAME; slashes <= kind && name > path;)
        slashes += *--name == '/';
    switch (kind) {
    case CLUE_STAMP: return ftk_checksum(stamp, sizeof(*stamp), hash);
    case CLUE_HEAD: return ftk_checksum(&content->head, sizeof(content->head), hash);
    case CLUE_CONTENT: return ftk_checksum(content, sizeof(*content), hash);
    case CLUE_INODE: return ftk_checksum(inode, sizeof(inode), hash);
    default: return ftk_checksum(name, (size_t)(name_end - name), hash);
    }
}

static int
clues_compare(const void *a, const void *b)
{
    const struct clue *first = a, *second = b;

    if (first->hash != second->hash)
        return first->hash < second->hash ? -1 : 1;
    return (first->stray > second->stray) - (first->stray < second->stray);
}

static ftk_status
clues_list(const struct ftk_buffer *strays, struct ftk_buffer *clues)
{
    struct clue clue = {0};

    EACH_STRAY (stray, strays) {
        const bool known = stray->mark.content.hash != 0;
        const bool is_stopped = (stray->mark.flags & LOAD_MARK_STOPPED) != 0;

        for (int kind = 0; kind < CLUE_NAME + NAMES_MAX; kind++) {
            if (!stray->gone ||
                (kind != CLUE_STAMP && (kind < CLUE_INODE ? !known : known && !is_stopped)))
                continue;
            clue.hash = clue_hash(kind, stray->path, &stray->mark.stamp, &stray->mark.content);
            ftk_buffer_add(clues, &clue, sizeof(clue));
        }
        clue.stray++;
    }
    if (clues->size > 0)
        qsort(clues->bytes, clues->size / sizeof(clue), sizeof(clue), clues_compare);
    return ftk_buffer_status(clues);
}

/* The first stray with the file's clue that is not taken, or NULL. */
static struct stray *
clue_follow(const struct ftk_buffer *strays, const struct ftk_buffer *clues, int kind,
            const struct load_file *file)
{
    const uint64_t hash = clue_hash(kind, file->real, &file->stamp, &file->content);
    const size_t count = clues->size / sizeof(struct clue);
    struct stray *const all = (void *)strays->bytes;
    struct clue *const list = (void *)clues->bytes;
    size_t low = 0;

    for (size_t high = count; low < high;) {
        const size_t middle = low + (high - low) / 2;

        if (list[middle].hash < hash)
            low = middle + 1;
        else
            high = middle;
    }
    for (size_t at; low < count && (at = low + list[low].skip) < count && list[at].hash == hash;
         list[low].skip++)
        if (!all[list[at].stray].taken)
            return &all[list[at].stray];
    return NULL;
}

/* The stray that the file is, or NULL.  It sets file->may_differ for a guess. */
static struct stray *
stray_find(const struct ftk_buffer *strays, const struct ftk_buffer *clues, struct load_file *file)
{
    struct stray *stray = clue_follow(strays, clues, CLUE_STAMP, file);

    if (stray != NULL)
        return stray;
    if (file->content.hash == 0)
        file->content = input_content_read(file->real, FTK_CONTENT_HEAD_BYTES);
    if (file->content.hash == 0 && clue_follow(strays, clues, CLUE_HEAD, file) != NULL)
        file->content = input_content_read(file->real, 0);
    if ((stray = clue_follow(strays, clues, CLUE_CONTENT, file)) != NULL)
        return stray;
    stray = clue_follow(strays, clues, CLUE_INODE, file);
    for (int kind = CLUE_NAME + NAMES_MAX - 1; stray == NULL && kind >= CLUE_NAME; kind--)
        stray = clue_follow(strays, clues, kind, file);
    /* A copy has another size only if it has another compression. */
    if (stray != NULL && stray->mark.stamp.size != file->stamp.size &&
        strcmp(stray->path + plain_name_size(stray->path),
               file->real + plain_name_size(file->real)) == 0)
        return NULL;
    file->may_differ = stray != NULL;
    return stray;
}

/* ---- moved files ----------------------------------------------------------------------------- */

/* Store the file's mark under a key, with the survey that the mark `from` has. */
static ftk_status
mark_copy(const struct load *load, struct load_file *file, const struct load_key *from,
          const struct load_key *to)
{
    struct load_mark_tail tail;
    struct load_mark stored;
    bool found;
    const ftk_status rc =
        load_mark_get(load->sink->txn, load__container_name(load), from, &stored, &tail, &found);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(found);
    if (load__is_done(file) && load__has_content(file))
        file->mark.stamp = file->stamp; /* so the next load does not read it */
    tail.path = (struct ftk_span){(const uint8_t *)file->real, strlen(file->real)};
    return load_mark_put(load->sink->txn, load__container_name(load), to, &file->mark, &tail);
}

/* Compare a touched file with its mark.  If it is another file, the finished one becomes a stray.
 * That gets a copy of the mark, because the file may take another one, as in a rotation of logs. */
static ftk_status
content_check(const struct load *load, struct ftk_buffer *strays, struct load_file *file)
{
    struct stray stray = {.key = file->key, .mark = file->mark, .successor = file};
    ftk_status rc;

    file->content = input_content_read(file->real, 0);
    if (!load__is_done(file) || file->mark.content.hash == 0)
        return FTK_OK;
    if (load__has_content(file))
        return mark_copy(load, file, &file->key, &file->key);
    stray.key.bytes[0] ^= 1;
    rc = mark_copy(load, file, &file->key, &stray.key);
    return rc != FTK_OK ? rc : stray_append(strays, stray, file->real, strlen(file->real));
}

static ftk_status
stray_take(const struct load *load, struct stray *stray, struct load_file *file)
{
    ftk_status rc;

    FTK_ASSERT(stray->gone && !stray->taken);
    stray->taken = file->marked = true;
    file->mark = stray->mark;
    if (file->may_differ && is_done(stray))
        file->mark.load = 0; /* so it stays a guess if this run ends before it is verified */
    FTK_TRY(mark_copy(load, file, &stray->key, &file->key));
    FTK_TRY(load_mark_delete(load->sink->txn, load__container_name(load), &stray->key));
    if (!is_done(stray))
        rc = load__place_move(load, &stray->key, &file->key);
out:
    return rc;
}

/* Remove the copy of a mark.  If another file has taken it, the file at its path is a new one. */
static ftk_status
successor_settle(struct load *load, struct stray *stray)
{
    struct load_file *file = stray->successor;
    const bool kept = file->mark.content.hash == stray->mark.content.hash;

    if (stray->taken)
        return kept ? load__mark_forget(load, file) : FTK_OK;
    stray->taken = kept; /* otherwise it is missing */
    return load_mark_delete(load->sink->txn, load__container_name(load), &stray->key);
}

ftk_status
load__strays_match(struct load *load, struct ftk_buffer *strays, bool *begun_inout)
{
    struct load_file *const end = load->files + load->file_count;
    struct ftk_buffer clues = {0};
    size_t moved = 0;
    ftk_status rc = FTK_OK;

    for (struct load_file *file = load->files; file < end; file++)
        if (load__has_records(&file->mark) && load__is_touched(file))
            FTK_TRY(content_check(load, strays, file));
    FTK_TRY(clues_list(strays, &clues));
    for (struct load_file *file = load->files; file < end; file++) {
        const bool is_new =
            !file->marked || (load__is_touched(file) && !load__has_content(file) &&
                              (load__is_done(file) || file->mark.position.rows == 0));
        struct stray *stray = clues.size > 0 && is_new ? stray_find(strays, &clues, file) : NULL;

        FTK_TRY(load__place_claim(load, stray != NULL ? &stray->key : &file->key, begun_inout));
        if (stray == NULL)
            continue;
        if (!file->may_differ && stray->mark.position.rows > 0 && moved++ == 0)
            load__note(
                load,
                "moved files are known by their content: %s was loaded as %s; to store it again, load it alone with --restart",
                file->path, stray->path);
        FTK_TRY(stray_take(load, stray, file));
    }
    EACH_STRAY (stray, strays)
        if (stray->successor != NULL)
            FTK_TRY(successor_settle(load, stray));
out:
    ftk_buffer_release(&clues);
    return rc != FTK_OK ? rc : load_interrupt_status();
}

/* ---- missing files --------------------------------------------------------------------------- */

/* An unfinished file of the load that this command continues. */
static ftk_status
unfinished_check(struct load *load, const struct stray *stray, size_t *notes_inout)
{
    if (stray->gone && load->earlier > 0 && (stray->mark.flags & LOAD_MARK_STOPPED) == 0 &&
        !load->request.allows_changes) {
        ftk_buffer_printf(
            &load->failure,
            "%s: the file belongs to the unfinished load and is missing, with %" PRIu64
            " of its records stored; restore it, or add --allow-changes to continue without it",
            stray->path, stray->mark.position.rows);
        return FTK_FAIL(FTK_NOTFOUND, "a file is missing");
    }
    if (load->earlier > 0 && (*notes_inout)++ < NOTES_MAX)
        load__note(load, "%s is %s; %" PRIu64 " of its records are stored", stray->path,
                   stray->gone ? "missing" : "no longer among the files",
                   stray->mark.position.rows);
    return stray->gone ? load_mark_delete(load->sink->txn, load__container_name(load), &stray->key)
                       : FTK_OK;
}

ftk_status
load__strays_check(struct load *load, const struct ftk_buffer *strays, size_t added)
{
    const struct stray *newest = NULL;
    size_t notes = 0, missing = 0;
    char others[80] = "";
    ftk_status rc = FTK_OK;

    EACH_STRAY (stray, strays) {
        if (stray->taken)
            continue;
        if (!is_done(stray) && stray->mark.load == load->id && load->options.several) {
            FTK_TRY(unfinished_check(load, stray, &notes));
        } else if (stray->gone && stray->mark.position.rows > 0) {
            missing++;
            if (newest == NULL || stray->mark.stamp.changed_ns > newest->mark.stamp.changed_ns)
                newest = stray;
        }
    }
    if (missing > 1)
        snprintf(others, sizeof(others), ", like those of %s%zu more missing files",
                 load->options.several ? "" : "at least ", missing - 1);
    if (newest != NULL && (load->options.several || added > 0))
        load__note(load, "%s is missing; %s%" PRIu64 " of its records are stored%s%s", newest->path,
                   is_done(newest) ? "all " : "", newest->mark.position.rows, others,
                   added > 0 ? ", and new files add to them; to replace them, empty the container "
                               "and load again"
                             : "");
out:
    return rc;
}
