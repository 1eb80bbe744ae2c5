/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_parts.c -- see input_parts.h. */
#include "load/text/input_parts.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/checksum.h"
#include "load/text/input_internal.h"

enum {
    ROWS_MAX = 20,               /* below the first, that show whether it is a header */
    SERIES_MAX = 16,             /* with more entries in a folder, series share them */
    ENTRIES_MAX = 64,            /* in a folder; further parts follow, but do not lead */
    HEADER_BYTES_MAX = 32 << 10, /* so a log has less than 49 KiB, and fits a mark */
    LOG_BYTES_MAX = 16 << 10,
    LOG_UNUSED_BYTES = 3, /* in each part of a log */
};

/* The stored values of input_part.flags. */
enum {
    PART_TYPED = 1,    /* a word of the header stands above numbers, so it is no row of data */
    PART_FIXED = 2,    /* it neither lends nor takes a header, as after --fields */
    PART_BORROWED = 4, /* the header is a leader's */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): it declares its first argument */
#define EACH_ENTRY(entry, parts, hash)                                                             \
    for (struct input_part *entry = NULL; (entry = entry_next(parts, hash, entry)) != NULL;)
/* NOLINTEND(bugprone-macro-parentheses) */

/* ---- names ----------------------------------------------------------------------------------- */

/* A sum, so that the folders on disk and those in an archive can be hashed apart. */
static uint64_t
folder_hash(const char *path)
{
    uint64_t hash = 0;

    for (const char *end; (end = strchr(path, '/')) != NULL; path = end + 1)
        if (path + strspn(path, "0123456789-_.") < end)
            hash += ftk_checksum(path, strcspn(path, "=/"), 0);
    return hash;
}

static bool
is_series(const char *a, const char *b)
{
    static const char counter[] = "0123456789abcdef"; /* Spark's names have a random part too */
    const size_t stem = strcspn(a, ".");

    if (stem >= 3 && strcspn(b, ".") == stem && memcmp(a, b, stem - 2) == 0 &&
        (a[stem - 2] == 'a' || b[stem - 2] == 'a')) /* the letters of split(1) */
        return true;
    while (*a != 0 && *b != 0) {
        const bool counts = isdigit((uint8_t)*a) && isdigit((uint8_t)*b);

        if (!counts && *a++ != *b++)
            return false;
        for (; counts && *a != 0 && (*a == '-' || strchr(counter, *a) != NULL);)
            a++;
        for (; counts && *b != 0 && (*b == '-' || strchr(counter, *b) != NULL);)
            b++;
    }
    return *a == *b;
}

static bool
precedes(const struct input_part *a, const struct input_part *b)
{
    return strverscmp(a->name, b->name) < 0 && is_series(a->name, b->name);
}

/* ---- which part follows which ---------------------------------------------------------------- */

static bool
headers_are_equal(const struct input_part *a, const struct input_part *b)
{
    return a->header.size == b->header.size &&
           memcmp(a->header.bytes, b->header.bytes, a->header.size) == 0;
}

/* Take the next cell, without regard to quoting.  Its quotation marks and spaces are dropped. */
static struct ftk_text
cell_take(struct ftk_text *row, int separator)
{
    const char *end = memchr(row->bytes, separator, row->size);
    struct ftk_text cell = {row->bytes, end != NULL ? (size_t)(end - row->bytes) : row->size};

    *row = (struct ftk_text){cell.bytes + cell.size + (end != NULL),
                             row->size - cell.size - (end != NULL)};
    while (cell.size > 0 && strchr("\" ", cell.bytes[cell.size - 1]) != NULL)
        cell.size--;
    while (cell.size > 0 && strchr("\" ", *cell.bytes) != NULL)
        cell = (struct ftk_text){cell.bytes + 1, cell.size - 1};
    return cell;
}

static bool
have_common_name(const struct input_part *a, const struct input_part *b)
{
    for (struct ftk_text row = a->header; row.size > 0;) {
        const struct ftk_text name = cell_take(&row, a->separator);

        for (struct ftk_text other = b->header;
             other.size > 0 && name.size > 0 && !isdigit((uint8_t)*name.bytes);) {
            const struct ftk_text cell = cell_take(&other, b->separator);

            if (cell.size == name.size && strncasecmp(cell.bytes, name.bytes, name.size) == 0)
                return true;
        }
    }
    return false;
}

/* Whether one header could take the place of the other. */
static bool
are_rivals(const struct input_part *a, const struct input_part *b)
{
    return ((a->flags | b->flags) & PART_FIXED) == 0 && a->separator == b->separator &&
           a->width == b->width && !headers_are_equal(a, b);
}

/* Whether the part's first row is data under the leader's header.  The less the cells show, the
 * more the names of the files must.  No two parts continue each other. */
static bool
continues(const struct input_part *part, const struct input_part *leader)
{
    const bool typed = (part->flags & PART_TYPED) != 0;
    const bool leader_typed = (leader->flags & PART_TYPED) != 0;
    bool data;

    if (!are_rivals(part, leader) || (part->flags & PART_BORROWED) != 0)
        return false;
    if (part->numbers > 0)
        data = (leader_typed && !typed) ||
               (leader->numbers == 0 && is_series(leader->name, part->name));
    else
        data = !typed && leader->numbers == 0 && precedes(leader, part) &&
               (!leader_typed || part->words < part->width);
    return data && !have_common_name(part, leader);
}

/* Whether the part would have been read otherwise after this leader. */
static bool
is_misread(const struct input_part *part, const struct input_part *leader)
{
    return continues(part, leader) || ((part->flags & ~leader->flags & PART_BORROWED) != 0 &&
                                       are_rivals(part, leader) && precedes(leader, part));
}

/* Whether it may have been.  Without its header, a part may also seem to have another width. */
static bool
is_in_doubt(const struct input_part *part, const struct input_part *leader)
{
    return ((part->flags | leader->flags) & PART_FIXED) == 0 && part->flags != PART_TYPED &&
           (leader->flags & PART_BORROWED) == 0 && !headers_are_equal(part, leader) &&
           (precedes(leader, part) || (part->flags & PART_BORROWED) != 0);
}

/* ---- the table ------------------------------------------------------------------------------- */

/* The entry of the folder that follows `entry`, or with NULL its first one. */
static struct input_part *
entry_next(const struct input_parts *parts, uint64_t folder, struct input_part *entry)
{
    const struct ftk_buffer *bucket = &parts->buckets[folder % INPUT_PART_BUCKETS];
    struct input_part *const entries = (void *)bucket->bytes;

    for (size_t i = entry != NULL ? (size_t)(entry - entries) + 1 : 0;
         i < bucket->size / sizeof(*entry); i++)
        if (entries[i].folder == folder)
            return &entries[i];
    return NULL;
}

/* The entry that stands for the part, or NULL. */
static struct input_part *
entry_find(const struct input_parts *parts, const struct input_part *part)
{
    struct input_part *alike = NULL;
    size_t count = 0;

    EACH_ENTRY (entry, parts, part->folder) {
        count++;
        if (!headers_are_equal(entry, part) || entry->separator != part->separator ||
            entry->flags != part->flags)
            continue;
        if (is_series(entry->name, part->name))
            return entry;
        alike = entry;
    }
    return count >= SERIES_MAX ? alike : NULL;
}

/* Compare a new part with the entries, if it `reviews`.  *count_out is the number that remain. */
static ftk_status
entries_review(struct input_parts *parts, const struct input_part *part, bool reviews,
               size_t *count_out)
{
    *count_out = 0;
    EACH_ENTRY (entry, parts, part->folder) {
        *count_out += !entry->retired;
        if (entry->retired || !reviews)
            continue;
        if (entry->stored && is_misread(entry, part))
            return FTK_FAIL(FTK_CONFLICT,
                            "loaded parts of this export, such as %.40s, were read without this "
                            "header; delete their records and load all parts with --restart, or "
                            "add --skip 0 to leave them so",
                            entry->name);
        entry->retired = !entry->stored && (is_misread(entry, part) || is_in_doubt(entry, part));
        parts->unsettled |= entry->retired || is_misread(part, entry);
        *count_out -= entry->retired;
    }
    return FTK_OK;
}

/* Only a part that changes the table can unsettle it, so the surveys come to an end.
 * *entry_out is NULL if the folder has too many entries. */
static ftk_status
entry_add(struct input_parts *parts, const struct input_part *part, bool reviews,
          struct input_part **entry_out)
{
    struct ftk_buffer *bucket = &parts->buckets[part->folder % INPUT_PART_BUCKETS];
    struct input_part *entry = *entry_out = entry_find(parts, part);
    const bool leads = entry == NULL || precedes(part, entry);
    const bool unsettled = parts->unsettled;
    size_t count = 0;
    ftk_status rc = FTK_OK;

    if (leads)
        FTK_TRY(entries_review(parts, part, reviews, &count));
    if (entry == NULL && count >= ENTRIES_MAX) {
        parts->unsettled = unsettled;
        goto out;
    }
    if (entry == NULL) {
        char *header = calloc(1, part->header.size + INPUT_PADDING);

        if (header == NULL ||
            (entry = (void *)ftk_buffer_reserve(bucket, sizeof(*entry))) == NULL) {
            free(header);
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the list of parts"));
        }
        bucket->size += sizeof(*entry);
        *entry = *part;
        entry->header.bytes = memcpy(header, part->header.bytes, part->header.size);
    }
    if (leads)
        memcpy(entry->name, part->name, sizeof(entry->name));
    entry->stored |= part->stored;
    entry->retired = false;
    *entry_out = entry;
out:
    return rc;
}

void
input_parts_release(struct input_parts *parts)
{
    for (struct ftk_buffer *at = parts->buckets; at < parts->buckets + INPUT_PART_BUCKETS; at++) {
        for (size_t i = 0; i < at->size / sizeof(struct input_part); i++)
            free((void *)(uintptr_t)((struct input_part *)(void *)at->bytes)[i]
                     .header.bytes); /* NOLINT */
        ftk_buffer_release(at);
    }
    ftk_buffer_release(&parts->log);
}

/* Its first row has numbers or dates, and no leader has given it a header. */
static bool
may_lack_header(const struct input_part *part)
{
    if (part->stored || part->retired)
        return false;
    return part->flags == 0 && part->numbers > 0;
}

ftk_status
input_parts_check(const struct input_parts *parts)
{
    if (parts->selects_csv && parts->names)
        return FTK_FAIL(FTK_CONFLICT,
                        "--fields selects from the header of some files, and others "
                        "have none of those names; load the files without a header apart");
    for (size_t i = 0; i < INPUT_PART_BUCKETS; i++) {
        const struct input_part *part = (const void *)parts->buckets[i].bytes;

        for (size_t left = parts->buckets[i].size / sizeof(*part); left > 0; left--, part++)
            if (may_lack_header(part))
                return FTK_FAIL(FTK_CONFLICT,
                                "the first row of %.80s may be data or the header; --no-header or "
                                "--fields loads it as data, and --skip 0 as the header",
                                part->name);
    }
    return FTK_OK;
}

/* ---- the log --------------------------------------------------------------------------------- */

void
input_parts_begin(struct input_parts *parts)
{
    ftk_buffer_clear(&parts->log);
    parts->serial++;
}

static void
log_add(struct ftk_buffer *log, const struct input_part *part)
{
    const uint8_t bytes[2 + LOG_UNUSED_BYTES] = {part->separator, part->flags};
    const size_t numbers[] = {part->width, part->numbers, part->words, strlen(part->name),
                              part->header.size};

    ftk_buffer_u64(log, part->inner);
    ftk_buffer_add(log, bytes, sizeof(bytes));
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        ftk_buffer_varint(log, numbers[i]);
    ftk_buffer_add(log, part->name, strlen(part->name));
    ftk_buffer_add(log, part->header.bytes, part->header.size);
}

ftk_status
input_parts_read(struct input_parts *parts, const char *real, struct ftk_span log, bool stored)
{
    struct ftk_reader reader = {.left = log};
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && reader.left.size > 0) {
        struct input_part part = {.inner = ftk_reader_u64(&reader), .stored = stored}, *entry;
        uint32_t name_size, header_size;
        uint32_t *const numbers[] = {&part.width, &part.numbers, &part.words, &name_size,
                                     &header_size};

        part.separator = ftk_reader_u8(&reader);
        part.flags = ftk_reader_u8(&reader);
        (void)ftk_reader_span(&reader, LOG_UNUSED_BYTES);
        for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
            *numbers[i] = (uint32_t)ftk_reader_varint(&reader);
        reader.failed |= name_size >= sizeof(part.name);
        ftk_reader_copy(&reader, part.name, reader.failed ? 0 : name_size);
        part.header = (struct ftk_text){(const char *)ftk_reader_span(&reader, header_size).bytes,
                                        header_size};
        if (reader.failed)
            return FTK_FAIL(FTK_VERSION, "the stored dialect of a loaded file is malformed");
        part.folder = folder_hash(real) + part.inner;
        rc = entry_add(parts, &part, !stored, &entry);
    }
    return rc;
}

/* ---- the reader ------------------------------------------------------------------------------ */

static struct ftk_text
line_end_drop(struct ftk_text row)
{
    while (row.size > 0 && (row.bytes[row.size - 1] == '\n' || row.bytes[row.size - 1] == '\r'))
        row.size--;
    return row;
}

/* Describe the first row of `text` as the part's header.  The pending text has the later rows. */
static void
header_describe(struct input_head *head, char separator, struct ftk_text text,
                struct input_part *part)
{
    const struct load_input *input = head->input;
    const struct ftk_text body = input__pending(input);
    struct input_dialect dialect = input->dialect;
    struct input_split *split = &head->split;
    uint64_t words = 0; /* a bit for each of the first columns */

    dialect.separator = separator;
    split->at = text.bytes;
    part->width = part->numbers = part->words = 0;
    part->flags &= ~PART_TYPED;
    part->separator = (uint8_t)separator;
    if (!input__irregular_split(&dialect, text.bytes + text.size, split) ||
        split->count > split->capacity)
        return;
    part->header = line_end_drop((struct ftk_text){text.bytes, (size_t)(split->at - text.bytes)});
    for (; part->width < split->count; part->width++) {
        const struct ftk_text cell = split->cells[part->width].text;
        const bool typed = input__is_typed(input, cell);
        const bool word = !typed && cell.size > 0 && !input__is_marker(cell);

        part->numbers += typed;
        part->words += word;
        words |= (uint64_t)(word && part->width < 64) << part->width % 64;
    }
    split->at = text.bytes == body.bytes ? split->at : body.bytes;
    for (size_t row = 0;
         row < ROWS_MAX && (part->flags & PART_TYPED) == 0 && split->at < body.bytes + body.size &&
         input__irregular_split(&dialect, body.bytes + body.size, split);
         row++)
        for (size_t i = 0; i < split->count && i < part->width && i < 64; i++)
            if ((words >> i & 1) != 0 && input__is_typed(input, split->cells[i].text))
                part->flags |= PART_TYPED;
}

/* The place at which a line of the text is the leader's header, or NULL. */
static const char *
header_find(struct ftk_text text, const struct input_part *leader)
{
    const char *at = memmem(text.bytes, text.size, leader->header.bytes, leader->header.size);

    return at != NULL && (at == text.bytes || at[-1] == '\n' || at[-1] == '\r') &&
                   strchr("\r\n", at[leader->header.size]) != NULL
               ? at
               : NULL;
}

/* A series is nearer than the rest of the folder.  *name_out is the file that has the header. */
static ftk_status
leader_choose(struct input_head *head, char separator, const struct input_part **leader_out,
              const char **name_out)
{
    const struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input);
    const struct input_part *best = NULL, *rival = NULL;
    struct input_part part = input->part;

    EACH_ENTRY (entry, input->options.parts, part.folder) {
        if (entry->retired || (entry->flags & PART_FIXED) != 0 ||
            (separator != 0 && (uint8_t)separator != entry->separator))
            continue;
        if (part.separator != entry->separator)
            header_describe(head, (char)entry->separator, text, &part);
        if (!continues(&part, entry) || header_find(text, entry) != NULL) /* under a title */
            continue;
        const int nearer =
            best == NULL ? 1 : is_series(entry->name, part.name) - is_series(best->name, part.name);

        rival = nearer > 0 ? NULL : nearer == 0 && !headers_are_equal(entry, best) ? entry : rival;
        if (nearer > 0 && (best == NULL || !headers_are_equal(entry, best) ||
                           (entry->flags & PART_BORROWED) == 0))
            *name_out = entry->name;
        best = nearer > 0 ? entry : best;
    }
    *leader_out = best;
    if (rival != NULL)
        return FTK_FAIL(FTK_CONFLICT,
                        "the file has no header, and those of %.50s and %.50s both fit it; load it "
                        "alone with --fields, or with --skip 0 if its first row is a header",
                        best->name, rival->name);
    return FTK_OK;
}

ftk_status
input__part_begin(struct input_head *head, char *separator_inout)
{
    struct load_input *input = head->input;
    const struct load_input_options *options = &input->options;
    const struct ftk_buffer *member = &input->decoder.unpacker->path;
    const char *path = member->size > 0 ? (const char *)member->bytes : options->real;
    struct ftk_text text = input__pending(input);
    struct input_part *part = &input->part;
    const struct input_part *leader;
    const char *name = "";
    ftk_status rc = FTK_OK;

    part->inner = member->size > 0 ? folder_hash(path) : 0;
    part->folder = folder_hash(options->real) + part->inner;
    snprintf(part->name, sizeof(part->name), "%s",
             basename(member->size > 0 ? input->decoder.member.name : path));
    if (options->fields != NULL || options->no_header || options->skip_given ||
        input->dialect.script) {
        part->flags = PART_FIXED;
        return rc;
    }
    EACH_ENTRY (entry, options->parts, part->folder) {
        text.size = input__pending(input).size < entry->header.size ? 0 : entry->header.size;
        if (!entry->retired && (entry->flags & PART_FIXED) == 0 &&
            header_find(text, entry) != NULL) {
            if (*separator_inout == 0 && entry->width > 1)
                *separator_inout = (char)entry->separator;
            return rc;
        }
    }
    FTK_TRY(leader_choose(head, *separator_inout, &leader, &name));
    if (leader == NULL)
        goto out;
    struct input_part own = *part;

    header_describe(head, (char)leader->separator, input__pending(input), &own);
    if (own.numbers == 0 && own.words > 0)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT,
                         "the first row may be data under the header of %.80s, or another header; "
                         "--fields with the columns loads it as data, and --skip 0 as the header",
                         name));
    part->flags = PART_BORROWED | (leader->flags & PART_TYPED);
    *separator_inout = (char)leader->separator;
    head->borrowed = leader->header;
    ftk_buffer_printf(&input->notes,
                      "the first row is read as data, under the header of %s; --skip 0 makes it "
                      "the header\n",
                      name);
out:
    return rc;
}

void
input__part_describe(struct input_head *head)
{
    struct load_input *input = head->input;
    const struct ftk_buffer *kept = &input->repeats.text;
    struct input_part *part = &input->part;
    const int flags = part->flags;

    part->header = (struct ftk_text){"", 0};
    part->separator = (uint8_t)input->dialect.separator;
    if (input->options.fields == NULL && !input->options.no_header && kept->size > INPUT_PADDING)
        header_describe(head, input->dialect.separator,
                        (struct ftk_text){(const char *)kept->bytes, kept->size - INPUT_PADDING},
                        part);
    if ((flags & PART_BORROWED) != 0)
        part->flags = (uint8_t)flags;
    else if (part->numbers > 0 && input->typed_header == 0) /* its names are periods */
        part->flags |= PART_FIXED;
    if (input->dialect.gap != 0 || input->options.row_names ||
        part->header.size > HEADER_BYTES_MAX || part->header.size == 0)
        part->flags |= PART_FIXED;
    if (part->header.size > HEADER_BYTES_MAX)
        part->header.size = HEADER_BYTES_MAX;
}

bool
input__part_may_follow(const struct load_input *input)
{
    const bool has_others = input->options.several || input->decoder.member.archive != NULL;

    if (input->options.parts == NULL || input->source.fd_start < 0)
        return false;
    return has_others && (input->part.flags & PART_FIXED) == 0;
}

ftk_status
input__part_join(struct load_input *input)
{
    struct input_parts *parts = input->options.parts;
    struct input_part *part = &input->part, *own;
    ftk_status rc;

    part->stored = input->source.fd_start < 0; /* a member of a pipe is stored before the next */
    FTK_TRY(entry_add(parts, part, true, &own));
    if ((own == NULL || own->logged != parts->serial) && parts->log.size < LOG_BYTES_MAX)
        log_add(&parts->log, part);
    if (own != NULL)
        own->logged = parts->serial;
    rc = ftk_buffer_status(&parts->log);
out:
    return rc;
}
