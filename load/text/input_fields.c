/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_fields.c -- the table of fields, their evidence, and their values. */
#include <ctype.h>
#include <string.h>

#include "ftk/checksum.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

/* A field that is known to be text is still classified for the notes: so often at the start of
 * each chunk, and then one value in so many.  The stride is a prime, as data often has a period. */
enum { TEXT_JUDGED_MAX = 32, TEXT_STRIDE = 61, SLOTS_MIN = 64 };

/* ---- the table ------------------------------------------------------------------------------- */

/* The meaning of a key with any number of dollar signs in front, as if it had one. */
static enum input_key
key_meaning(const char *key, kiln_type *tag_out)
{
    static const struct {
        const char *word;
        enum input_key kind;
        kiln_type tag;
    } keys[] = {{"id", INPUT_KEY_ID, 0},
                {"version", INPUT_KEY_VERSION, 0},
                {"items", INPUT_KEY_ITEMS, 0},
                {"int", INPUT_KEY_TAG, KILN_INT},
                {"double", INPUT_KEY_TAG, KILN_DOUBLE},
                {"bytes", INPUT_KEY_TAG, KILN_BYTES},
                {"datetime", INPUT_KEY_TAG, KILN_DATETIME}};

    for (size_t i = 0; key[0] == '$' && i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (strcmp(key + strspn(key, "$"), keys[i].word) == 0) {
            *tag_out = keys[i].tag;
            return keys[i].kind;
        }
    }
    return INPUT_KEY_FIELD;
}

const char *
input__field_name(const struct input_fields *fields, const struct input_field *field)
{
    const char *key = input__field_key(fields, field).bytes;
    kiln_type tag;

    return key + (field->kind == INPUT_KEY_FIELD && key_meaning(key, &tag) != INPUT_KEY_FIELD);
}

/* The slot that has the key, or else the free one for it. */
static uint32_t *
slot_find(const struct input_fields *fields, struct ftk_text key, bool nested)
{
    uint32_t *slots = (uint32_t *)(void *)fields->slots.bytes;
    size_t mask = fields->slots.size / sizeof(*slots) - 1;
    size_t at = (size_t)ftk_checksum(key.bytes, key.size, 0) & mask;

    for (; slots[at] != 0; at = (at + 1) & mask) {
        const struct input_field *field = input__field(fields, slots[at] - 1);
        const struct ftk_text other = input__field_key(fields, field);

        if (field->nested == nested && input__texts_are_equal(other, key))
            break;
    }
    return &slots[at];
}

bool
input__key_find(const struct input_fields *fields, struct ftk_text key, bool nested,
                uint32_t *index_out)
{
    *index_out = (fields->slots.size > 0 ? *slot_find(fields, key, nested) : 0) - 1;
    if (*index_out == UINT32_MAX && nested && input__field_find(fields, key, index_out))
        return input__field(fields, *index_out)->declared;
    return *index_out != UINT32_MAX;
}

bool
input__field_find(const struct input_fields *fields, struct ftk_text key, uint32_t *index_out)
{
    *index_out = (fields->slots.size > 0 ? *slot_find(fields, key, false) : 0) - 1;
    return *index_out != UINT32_MAX;
}

/* Keep the hash table at most half full, with one more field. */
static ftk_status
slots_grow(struct input_fields *fields)
{
    size_t size = fields->slots.size > 0 ? 2 * fields->slots.size : SLOTS_MIN * sizeof(uint32_t);
    uint32_t count = input__field_count(fields);

    if (2 * sizeof(uint32_t) * (count + 1) <= fields->slots.size)
        return FTK_OK;
    if (ftk_buffer_reserve(&fields->slots, size - fields->slots.size) == NULL)
        return ftk_buffer_status(&fields->slots);
    fields->slots.size = size;
    memset(fields->slots.bytes, 0, size);
    for (uint32_t i = 0; i < count; i++) {
        const struct input_field *field = input__field(fields, i);

        *slot_find(fields, input__field_key(fields, field), field->nested) = i + 1;
    }
    return FTK_OK;
}

ftk_status
input__field_add(struct input_fields *fields, struct ftk_text key, uint32_t *index_out)
{
    return input__key_add(fields, key, false, index_out);
}

ftk_status
input__key_add(struct input_fields *fields, struct ftk_text key, bool nested, uint32_t *index_out)
{
    struct input_field field = {.key_offset = (uint32_t)fields->keys.size,
                                .key_size = (uint32_t)key.size,
                                .nested = nested,
                                .evidence.readings = INPUT_AS_ANYTHING};
    char shown[INPUT_SHOWN_MAX];
    const char *stored;
    ftk_status rc;

    if (input__key_find(fields, key, nested, index_out))
        return FTK_OK;
    if (input__field_count(fields) == INPUT_FIELDS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the input has more than the limit of %d field names",
                        INPUT_FIELDS_MAX);
    if (key.size > KILN_NAME_MAX + 1 || memchr(key.bytes, 0, key.size) != NULL)
        return FTK_FAIL(FTK_INVALID, "the name \"%s\" has a zero byte or more than %d bytes",
                        input__show(shown, key), KILN_NAME_MAX);
    FTK_TRY(slots_grow(fields));
    ftk_buffer_add(&fields->keys, key.bytes, key.size);
    ftk_buffer_u8(&fields->keys, 0);
    FTK_TRY(ftk_buffer_status(&fields->keys));
    stored = input__field_key(fields, &field).bytes;
    if (stored[0] == '$' && stored[1] != '$')
        field.kind = key_meaning(stored, &field.type);
    field.plain = true;
    for (size_t i = 0; i < key.size; i++)
        field.plain &= stored[i] != '"' && stored[i] != '\\' && (uint8_t)stored[i] >= ' ';
    ftk_buffer_add(&fields->entries, &field, sizeof(field));
    FTK_TRY(ftk_buffer_status(&fields->entries));
    *index_out = input__field_count(fields) - 1;
    *slot_find(fields, key, nested) = *index_out + 1;
out:
    return rc;
}

static ftk_status
buffer_copy(struct ftk_buffer *to, const struct ftk_buffer *from)
{
    ftk_buffer_clear(to);
    ftk_buffer_add(to, from->bytes, from->size);
    return ftk_buffer_status(to);
}

ftk_status
input__fields_copy(struct input_fields *to, const struct input_fields *from)
{
    ftk_status rc;

    FTK_TRY(buffer_copy(&to->entries, &from->entries));
    FTK_TRY(buffer_copy(&to->keys, &from->keys));
    FTK_TRY(buffer_copy(&to->slots, &from->slots));
    for (uint32_t i = 0; i < input__field_count(to); i++)
        input__field(to, i)->evidence = (struct input_evidence){.readings = INPUT_AS_ANYTHING};
out:
    return rc;
}

void
input__fields_release(struct input_fields *fields)
{
    ftk_buffer_release(&fields->entries);
    ftk_buffer_release(&fields->keys);
    ftk_buffer_release(&fields->slots);
}

/* ---- evidence -------------------------------------------------------------------------------- */

static void
example_keep(const struct input_chunk *chunk, struct ftk_text value, struct input_example *example)
{
    example->size = value.size < INPUT_EXAMPLE_MAX ? value.size : INPUT_EXAMPLE_MAX;
    memcpy(example->text, value.bytes, example->size);
    example->offset = (size_t)(chunk->start - (const char *)chunk->text.bytes);
}

/* List a marker such as NA, so that a note can give the --null that removes all of them.  Any other
 * word may be data, which that advice would drop. */
static void
word_keep(struct input_evidence *evidence, struct ftk_text word)
{
    size_t used = strlen(evidence->words);
    const bool is_marker = input__is_marker(word);

    evidence->marked += is_marker;
    if (is_marker && input__is_listed(evidence->words, word))
        return;
    if (!is_marker || used + word.size + 2 > sizeof(evidence->words)) {
        evidence->saw |= INPUT_SAW_MORE_WORDS;
        return;
    }
    if (used > 0)
        evidence->words[used++] = ',';
    memcpy(evidence->words + used, word.bytes, word.size);
}

static void
words_merge(struct input_evidence *to, const struct input_evidence *from)
{
    uint64_t marked = to->marked + from->marked;

    for (const char *at = from->words, *end; *at != 0; at = end + (*end != 0)) {
        end = strchrnul(at, ',');
        word_keep(to, (struct ftk_text){at, (size_t)(end - at)});
    }
    to->marked = marked;
}

void
input__classify(struct input_chunk *chunk, struct input_field *field, struct ftk_text value,
                uint32_t allowed)
{
    struct input_evidence *evidence = &field->evidence;
    uint32_t before = evidence->readings, readings, weight = 1;

    if (before != 0 && (before & ~(allowed & INPUT_AS_ANY_NUMBER)) == 0 &&
        input__plain_number_observe(evidence, value))
        return;
    /* While only markers keep the field from having a type, no value is passed over. */
    if (evidence->judged >= TEXT_JUDGED_MAX && (evidence->saw & INPUT_SAW_MORE_WORDS) != 0) {
        weight = evidence->judged > TEXT_JUDGED_MAX ? TEXT_STRIDE : 1;
        evidence->skips = TEXT_STRIDE - 1;
    }
    readings = input__readings(chunk->input, value, allowed & ~evidence->excluded, &evidence->saw);
    if (evidence->judged == 0)
        example_keep(chunk, value, &evidence->first);
    evidence->judged += weight;
    evidence->readings &= readings;
    if (readings == 0) {
        word_keep(evidence, value);
    } else {
        evidence->typed += weight;
        evidence->excluded |= ~readings;
        if (field->column || (readings & INPUT_AS_ANY_DATE) != 0)
            input__spelling_observe(evidence, value, readings);
    }
    if (before != 0 && readings == 0)
        example_keep(chunk, value, &evidence->odd);
}

static void
example_merge(struct load_input *input, struct input_example *to, const struct input_example *from)
{
    if (to->size == 0 && from->size > 0) {
        *to = *from;
        to->line = input__locate(input, from->offset).line;
    }
}

/* Keep the value that has left the field without a reading. */
static void
odd_merge(struct load_input *input, const struct input_chunk *chunk, struct input_field *field,
          const struct input_example *odd)
{
    struct input_evidence *evidence = &field->evidence;
    const char *text = (const char *)chunk->text.bytes;

    example_merge(input, &evidence->odd, odd);
    if (!field->column || field->declared || evidence->odd.line <= evidence->first.line)
        return;
    for (size_t i = 0; i < odd->size; i++)
        if (isdigit((uint8_t)odd->text[i]))
            return; /* a code such as K1A 0B1 may well follow numbers */
    if (input__row_has_names(input, text + odd->offset, text + chunk->text.size))
        evidence->names_line = evidence->odd.line;
}

ftk_status
input__evidence_merge(struct load_input *input, struct input_chunk *chunk)
{
    ftk_status rc = FTK_OK;
    uint32_t index;

    for (size_t i = 0; i < INPUT_EVENT_COUNT; i++)
        if (input->event_lines[i] == 0 && chunk->events[i] != NULL)
            input->event_lines[i] =
                input__locate(input, (size_t)(chunk->events[i] - (const char *)chunk->text.bytes))
                    .line;
    for (uint32_t i = 0; i < input__field_count(&chunk->fields); i++) {
        const struct input_field *own = input__field(&chunk->fields, i);
        const struct input_evidence *from = &own->evidence;
        struct input_field *field;
        struct input_evidence *to;

        if (from->saw == 0)
            continue;
        FTK_TRY(input__key_add(&input->fields, input__field_key(&chunk->fields, own), own->nested,
                               &index));
        field = input__field(&input->fields, index);
        to = &field->evidence;
        if (field->place.line == 0)
            field->place = input__locate(input, own->offset);
        to->saw |= from->saw;
        input__spelling_merge(to, from);
        if (field->field != 0) /* the evidence that chose its type is kept for the notes */
            continue;
        to->readings &= from->readings;
        to->tag = to->tag != 0 ? to->tag : from->tag;
        to->judged += from->judged;
        to->typed += from->typed;
        to->excluded |= from->excluded;
        words_merge(to, from);
        example_merge(input, &to->first, &from->first);
        if (to->readings == 0 && to->odd.size == 0)
            odd_merge(input, chunk, field, from->odd.size > 0 ? &from->odd : &from->first);
    }
out:
    return rc;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Whether an option would make the cell fit.  Widening would store it as text instead. */
static bool
awaits_option(const struct input_field *field, struct ftk_text value)
{
    struct ftk_decimal number;

    if (field->type == KILN_DATETIME)
        return input__is_ordered_date(value) || ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number);
    return field->type != KILN_BOOL && !ftk_decimal_scan(value, field->style, &number) &&
           input__is_marked_number(value);
}

static bool
convert_as(struct input_chunk *chunk, struct input_field *field, kiln_type type,
           struct ftk_text value, kiln_item *item_out)
{
    bool fits;

    field->type = type; /* the chunk has its own copy of the field */
    fits = input__convert(chunk->input, field, value, &chunk->scratch, item_out);
    field->type = KILN_ANY;
    return fits;
}

/* A cell that fits the earlier type gets it, so a value does not depend on when the field was
 * widened.  Any other becomes a number if that is exact, and otherwise text. */
static ftk_status
widened_append(struct input_chunk *chunk, struct input_field *field, struct ftk_text cell)
{
    const struct ftk_text value = input__spaces_trim(cell);
    uint32_t saw = 0, readings;
    kiln_item item;

    if (value.size == 0 && field->base != KILN_TEXT)
        return FTK_OK;
    if (field->base != KILN_TEXT && convert_as(chunk, field, field->base, value, &item))
        return load_value_append(chunk->record, field->field, &item);
    readings = input__readings(chunk->input, value, INPUT_AS_NUMBER(field->style), &saw);
    if (field->base != KILN_TEXT && readings != 0 &&
        convert_as(chunk, field,
                   (readings & INPUT_AS_INT(field->style)) != 0 ? KILN_INT : KILN_DOUBLE, value,
                   &item))
        return load_value_append(chunk->record, field->field, &item);
    if (chunk->scratch.failed)
        return ftk_buffer_status(&chunk->scratch);
    return kiln_record_text(chunk->record, field->field, cell.bytes, cell.size);
}

ftk_status
input__append(struct input_chunk *chunk, struct input_field *field, struct ftk_text value)
{
    kiln_item item;

    if (FTK_UNLIKELY(field->field == 0))
        return FTK_ANSWER(FTK_WOULDBLOCK, "the field is not bound");
    if (field->type == KILN_TEXT)
        return kiln_record_text(chunk->record, field->field, value.bytes, value.size);
    if (field->type == KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "field '%.60s' is of type group, which holds only objects",
                        input__field_name(&chunk->fields, field));
    if (FTK_UNLIKELY(field->widened))
        return widened_append(chunk, field, value);
    if (input__convert(chunk->input, field, value, &chunk->scratch, &item))
        return load_value_append(chunk->record, field->field, &item);
    if (chunk->scratch.failed)
        return ftk_buffer_status(&chunk->scratch);
    if (field->widens && field->column && !awaits_option(field, value)) {
        field->evidence.saw |= INPUT_SAW_MISFIT;
        return FTK_ANSWER(FTK_WOULDBLOCK, "the field must be widened");
    }
    return input__misfit(chunk->input, field, input__field_name(&chunk->fields, field), value);
}
