/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_shapes.c -- notes the shapes that a run reads. */
#include "sql/catalog/sql_shapes.h"

#include "internal/kiln_shapes.h"

/* The size of the JSON word that begins a text, or 0. */
static size_t
word_size(const char *text, size_t size, bool has_texts)
{
    static const char *const words[] = {"null", "true", "false", "NaN", "Infinity"};
    const size_t count = has_texts ? 1 : sizeof(words) / sizeof(*words);

    for (size_t i = 0; i < count; i++)
        if (strlen(words[i]) <= size && memcmp(text, words[i], strlen(words[i])) == 0)
            return strlen(words[i]);
    return 0;
}

/* It checks only the tokens.  So it accepts every text that a frame would read as an array, and a
 * few others. */
static bool
spells_array(const char *text, size_t size, bool has_texts)
{
    const char *signs = has_texts ? "[]," : "[],{}:+-.0123456789eE";
    bool in_string = false;

    for (size_t i = 0; i < size; i++) {
        if (text[i] == '"') {
            in_string = !in_string;
        } else if (in_string) {
            i += text[i] == '\\';
        } else if (strchr(signs, text[i]) == NULL) {
            const size_t word = word_size(text + i, size - i, has_texts);

            if (word == 0)
                return false;
            i += word - 1;
        }
    }
    return !in_string && text[size - 1] == ']';
}

void
sql_shape_note(kiln_sql *sql, const struct sql_column *column, const kiln_datum *value,
               bool is_json)
{
    const bool holds_texts = column->type == KILN_TEXT || column->type == KILN_ANY;
    const char *text = value->data;

    if (!column->may_repeat || column->repeated || !holds_texts)
        return;
    if (value->type != KILN_TEXT || value->size == 0 || text[0] != '[')
        return;
    if (is_json)
        sql->shapes |= KILN_SHAPES_ARRAY;
    else if (spells_array(text, value->size, column->type == KILN_TEXT))
        sql->shapes |= KILN_SHAPES_SCALAR;
}

enum { FIRST_CAPACITY = 64 };

/* FNV-1a, with room for the shapes. */
static uint64_t
text_hash(const kiln_datum *text)
{
    const uint8_t *bytes = text->data;
    uint64_t hash = UINT64_C(0xcbf29ce484222325);

    for (uint32_t i = 0; i < text->size; i++)
        hash = (hash ^ bytes[i]) * UINT64_C(0x100000001b3);
    return (hash ^ hash >> 32) << 2;
}

/* The slot that has the hash, or the empty one for it. */
static uint64_t *
slot_find(const struct sql_copies *copies, uint64_t hash)
{
    size_t at = hash >> 2;

    SQL_ASSERT(copies->count < copies->capacity);
    for (;; at++) {
        uint64_t *slot = &copies->slots[at & (copies->capacity - 1)];

        if (*slot == 0 || *slot >> 2 == hash >> 2)
            return slot;
    }
}

static bool
slots_grow(struct sql_copies *copies)
{
    const struct sql_copies old = *copies;
    const size_t capacity = old.capacity != 0 ? 2 * old.capacity : FIRST_CAPACITY;
    uint64_t *slots = sql_alloc(capacity * sizeof(*slots));

    if (slots == NULL)
        return false;
    copies->slots = slots;
    copies->capacity = capacity;
    for (size_t i = 0; i < old.capacity; i++)
        if (old.slots[i] != 0)
            *slot_find(copies, old.slots[i]) = old.slots[i];
    sqlite3_free(old.slots);
    return true;
}

bool
sql_copies_note(struct sql_copies *copies, const kiln_datum *text, bool is_array)
{
    const uint64_t hash = text_hash(text);

    if (2 * copies->count >= copies->capacity && !slots_grow(copies))
        return false;
    uint64_t *slot = slot_find(copies, hash);

    copies->count += *slot == 0;
    *slot |= hash | (is_array ? KILN_SHAPES_ARRAY : KILN_SHAPES_SCALAR);
    return true;
}

void
sql_copies_free(struct sql_copies *copies)
{
    sqlite3_free(copies->slots);
    *copies = (struct sql_copies){0};
}

unsigned
sql_copies_find(const struct sql_copies *copies, const kiln_datum *text)
{
    return *slot_find(copies, text_hash(text)) & KILN_SHAPES_BOTH;
}
