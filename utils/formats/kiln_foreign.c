/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_foreign.c -- see kiln_foreign.h. */
#include "utils/formats/kiln_foreign.h"

#include <inttypes.h>
#include <string.h>

#include "load/base/kiln_text.h"

#define LDB_END "Keys in range: "
enum { LMDB_HANDLE_BYTES = 48 };

static bool
starts_with(struct ftk_line line, const char *words)
{
    return strncmp(line.text, words, strlen(words)) == 0;
}

static bool
equals(struct ftk_line line, const char *words)
{
    return line.size == strlen(words) && starts_with(line, words);
}

static bool
is_blank(struct ftk_line line)
{
    return strspn(line.text, " \t") == line.size;
}

/* ---- mdb_dump -------------------------------------------------------------------------------- */

/* The header's other lines describe LMDB's file. */
static ftk_status
header_line(struct utils_foreign *dump, struct ftk_line line, struct utils_foreign_item *item)
{
    const char *value = strchr(line.text, '=');

    if (value == NULL || line.text[0] == ' ' || starts_with(line, "DATA="))
        return FTK_FAIL(FTK_INVALID, "the dump is damaged: its header lacks HEADER=END");
    value++;
    if ((starts_with(line, "VERSION=") && !equals(line, "VERSION=3")) ||
        (starts_with(line, "type=") && !equals(line, "type=btree")) ||
        (starts_with(line, "format=") && !equals(line, "format=print") &&
         !equals(line, "format=bytevalue")))
        return FTK_FAIL(FTK_INVALID, "a dump is supported with VERSION=3, type=btree, and "
                                     "format=bytevalue or print");
    if (starts_with(line, "database=")) {
        if (strlen(value) > KILN_NAME_MAX)
            return FTK_FAIL(FTK_INVALID, "the name of the database has more than %d bytes",
                            KILN_NAME_MAX);
        memcpy(dump->database, value, strlen(value) + 1);
    }
    dump->printable |= equals(line, "format=print");
    dump->lmdb |= starts_with(line, "mapsize=");
    dump->reordered |= equals(line, "integerkey=1") || equals(line, "reversekey=1");
    item->database = equals(line, "HEADER=END");
    if (item->database)
        dump->state = UTILS_FOREIGN_MDB_KEY;
    return FTK_OK;
}

/*
 * format=print writes a byte outside of printable ASCII as \hh, and a backslash as two.  But up to
 * LMDB 0.9.24 it writes a backslash as one, and the header does not show the version.  So only
 * what every version means as one byte is read.
 */
static ftk_status
printable_decode(const struct utils_foreign *dump, char *text, size_t size, size_t *size_out)
{
    size_t count = 0, one;

    for (size_t i = 0; i < size; i++) {
        if (text[i] == '\\' && text[i + 1] == '\\' && !dump->lmdb) {
            i++;
        } else if (text[i] == '\\') {
            if (size - i < 3 || strspn(text + i + 1, "0123456789abcdef") < 2 ||
                !load_read_hex(text + i + 1, 2, &one) || (text[i + 1] >= ' ' && text[i + 1] < 0x7f))
                return FTK_FAIL(FTK_INVALID,
                                "the data has a backslash, which is ambiguous because some "
                                "versions of mdb_dump -p do not escape it; dump without -p");
            if (dump->lmdb && !dump->accepts_loss)
                return FTK_FAIL(FTK_INVALID,
                                "an escape such as \\0a is one byte or three characters, because "
                                "some versions of mdb_dump -p write both alike; dump without -p, "
                                "or add --accept-loss to read it as one byte");
            text[count++] = text[i + 1];
            i += 2;
            continue;
        }
        text[count++] = text[i];
    }
    *size_out = count;
    return FTK_OK;
}

static ftk_status
duplicate_refuse(const struct utils_foreign *dump)
{
    enum { SHOWN_MAX = 16 };
    size_t size = dump->key.size < SHOWN_MAX ? dump->key.size : SHOWN_MAX;
    char key[LOAD_ESCAPED_MAX * SHOWN_MAX + 1] = {0};

    load_put_escaped(key, dump->key.bytes, size);
    return FTK_FAIL(
        FTK_INVALID,
        "the key \"%s%s\" has several values in the database \"%.40s\" (dupsort), and a "
        "collection keeps one value for a key",
        key, size < dump->key.size ? "..." : "", dump->database);
}

static ftk_status
data_line(struct utils_foreign *dump, struct ftk_line line, struct utils_foreign_item *item)
{
    bool is_key = dump->state == UTILS_FOREIGN_MDB_KEY;
    char *bytes = line.text + 1;
    size_t size = 0;
    ftk_status rc = FTK_OK;

    if (is_key && equals(line, "DATA=END")) {
        dump->state = UTILS_FOREIGN_MDB_ENDED;
        return FTK_OK;
    }
    if (!line.whole)
        return FTK_FAIL(FTK_INVALID, "the dump is truncated inside this line");
    if (line.text[0] != ' ')
        return FTK_FAIL(FTK_INVALID, "the dump is damaged: a %s must follow, after one space",
                        is_key ? "key" : "value");
    if (dump->printable)
        FTK_TRY(printable_decode(dump, bytes, line.size - 1, &size));
    else if (!load_read_hex(bytes, line.size - 1, &size))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the dump is damaged: not pairs of hexadecimal digits"));
    dump->state = is_key ? UTILS_FOREIGN_MDB_VALUE : UTILS_FOREIGN_MDB_KEY;
    if (!is_key) {
        item->key = (kiln_slice){dump->key.bytes, dump->key.size};
        item->value = (kiln_slice){bytes, size};
        dump->handles += size == LMDB_HANDLE_BYTES;
        dump->count++;
        goto out;
    }
    if (dump->count > 0 && size == dump->key.size && memcmp(bytes, dump->key.bytes, size) == 0)
        FTK_TRY(duplicate_refuse(dump));
    ftk_buffer_clear(&dump->key);
    ftk_buffer_reserve(&dump->key, 1); /* an empty key has an address too */
    ftk_buffer_add(&dump->key, bytes, size);
    rc = ftk_buffer_status(&dump->key);
out:
    return rc;
}

/* ---- ldb ------------------------------------------------------------------------------------- */

/* The length of "0x" and the upper-case digits that follow it, or 0. */
static size_t
hex_length(const char *text)
{
    return strncmp(text, "0x", 2) == 0 ? 2 + strspn(text + 2, "0123456789ABCDEF") : 0;
}

static ftk_status
ldb_line(struct utils_foreign *dump, struct ftk_line line, struct utils_foreign_item *item)
{
    const char *between = dump->state == UTILS_FOREIGN_LDB_DUMP ? " ==> " : " : ";
    size_t key_length = hex_length(line.text), value_start = key_length + strlen(between);
    char end[sizeof(LDB_END) + 20];

    if (dump->state == UTILS_FOREIGN_LDB_DUMP && starts_with(line, LDB_END)) {
        snprintf(end, sizeof(end), LDB_END "%" PRIu64, dump->count);
        dump->state = UTILS_FOREIGN_LDB_ENDED;
        return equals(line, end) ? FTK_OK
                                 : FTK_FAIL(FTK_INVALID,
                                            "the dump is damaged: it has %" PRIu64
                                            " keys, and its last line gives another number",
                                            dump->count);
    }
    if (!line.whole)
        return FTK_FAIL(FTK_INVALID, "the dump is truncated inside this line");
    if (key_length == 0 || strncmp(line.text + key_length, between, strlen(between)) != 0 ||
        value_start == line.size ||
        value_start + hex_length(line.text + value_start) != line.size ||
        !load_read_hex(line.text + 2, key_length - 2, &item->key.size) ||
        !load_read_hex(line.text + value_start + 2, line.size - value_start - 2, &item->value.size))
        return FTK_FAIL(FTK_INVALID,
                        "the line is not 0xKEY%s0xVALUE; other output of ldb is ambiguous, so use "
                        "ldb dump --hex",
                        between);
    item->key.data = line.text + 2;
    item->value.data = line.text + value_start + 2;
    dump->count++;
    return FTK_OK;
}

/* ---- the interface --------------------------------------------------------------------------- */

enum utils_foreign_state
utils_foreign_detect(struct ftk_line line)
{
    size_t key_length = hex_length(line.text);

    if (memchr(line.text, '\t', line.size) != NULL)
        return UTILS_FOREIGN_NONE;
    if (starts_with(line, "VERSION="))
        return UTILS_FOREIGN_MDB_HEADER;
    if (starts_with(line, LDB_END) || strstr(line.text, " ==> ") != NULL)
        return UTILS_FOREIGN_LDB_DUMP;
    return key_length > 0 && strncmp(line.text + key_length, " : ", 3) == 0 ? UTILS_FOREIGN_LDB_SCAN
                                                                            : UTILS_FOREIGN_NONE;
}

ftk_status
utils_foreign_line(struct utils_foreign *dump, struct ftk_line line,
                   struct utils_foreign_item *item_out)
{
    bool in_data = dump->state == UTILS_FOREIGN_MDB_KEY || dump->state == UTILS_FOREIGN_MDB_VALUE;

    FTK_ASSERT(dump->state != UTILS_FOREIGN_NONE);
    *item_out = (struct utils_foreign_item){.database = false};
    while (!(in_data && dump->printable) && line.size > 1 && line.text[line.size - 1] == ' ' &&
           !starts_with(line, "database="))
        line.text[--line.size] = 0;
    if (in_data)
        return data_line(dump, line, item_out);
    if (is_blank(line))
        return FTK_OK;
    if (dump->state == UTILS_FOREIGN_MDB_ENDED && starts_with(line, "VERSION=")) {
        dump->state = UTILS_FOREIGN_MDB_HEADER;
        dump->printable = dump->lmdb = false;
        dump->database[0] = 0;
        dump->count = 0;
    }
    if (dump->state == UTILS_FOREIGN_MDB_HEADER)
        return line.whole ? header_line(dump, line, item_out) : utils_foreign_end(dump);
    if (dump->state == UTILS_FOREIGN_LDB_DUMP || dump->state == UTILS_FOREIGN_LDB_SCAN)
        return ldb_line(dump, line, item_out);
    return FTK_FAIL(FTK_INVALID, "unexpected data after the end of the dump");
}

/* LMDB lists its named databases in the unnamed one. */
static bool
has_only_names(const struct utils_foreign *dump)
{
    if (!dump->lmdb || dump->database[0] != 0)
        return false;
    return dump->count > 0 && dump->handles == dump->count;
}

ftk_status
utils_foreign_end(const struct utils_foreign *dump)
{
    if (dump->state == UTILS_FOREIGN_LDB_DUMP)
        return FTK_FAIL(FTK_INVALID, "the dump is truncated: \"" LDB_END "N\" is missing, which "
                                     "ldb dump --hex writes last");
    if (dump->state >= UTILS_FOREIGN_MDB_HEADER && dump->state <= UTILS_FOREIGN_MDB_VALUE)
        return FTK_FAIL(FTK_INVALID, "the dump is truncated: DATA=END is missing");
    if (has_only_names(dump) && !dump->accepts_loss)
        return FTK_FAIL(FTK_INVALID,
                        "the keys seem to be the names of LMDB's databases, without their "
                        "contents; use mdb_dump -a, or add --accept-loss to load these keys");
    return FTK_OK;
}

void
utils_foreign_notes(const struct utils_foreign *dump, FILE *out)
{
    if (dump->state == UTILS_FOREIGN_LDB_SCAN)
        fputs("note: ldb scan writes no end marker, so missing lines are not noticed; ldb dump "
              "--hex writes one\n",
              out);
    if (dump->reordered)
        fputs("note: keys with integerkey or reversekey keep their bytes, and a collection orders "
              "them from the first byte\n",
              out);
}

void
utils_foreign_release(struct utils_foreign *dump)
{
    ftk_buffer_release(&dump->key);
}
