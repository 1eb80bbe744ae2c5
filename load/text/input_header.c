/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_header.c -- the columns of CSV, from its header or from --fields. */
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

/* The name in a header cell, in head->name: each run of control characters becomes a space. */
static ftk_status
name_take(struct input_head *head, const struct input_dialect *dialect,
          const struct input_cell *cell, kiln_type *type_out)
{
    struct ftk_text text = input__cell_text(dialect, cell, &head->cell);
    const ftk_status guard = input__guard_remove(head->input, &text);
    struct ftk_buffer *name = &head->name;
    const char *colon = memrchr(text.bytes, ':', text.size);
    bool gap = false;

    *type_out = 0;
    if (guard != FTK_OK)
        return guard;
    if (colon != NULL)
        *type_out = load_type_find(colon + 1, (size_t)(text.bytes + text.size - colon) - 1);
    if (*type_out != 0)
        text.size = (size_t)(colon - text.bytes);
    ftk_buffer_clear(name);
    ftk_buffer_reserve(name, 1);
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = (uint8_t)text.bytes[i];

        if (c == 0)
            return FTK_FAIL(FTK_INVALID,
                            "the header has a zero byte, so the input is not CSV, or "
                            "is not in the encoding %s; see --encoding",
                            head->input->decoder.encoding);
        if (c >= ' ' && c != 0x7f && gap && name->size > 0 && c != ' ' &&
            name->bytes[name->size - 1] != ' ')
            ftk_buffer_u8(name, ' ');
        gap = c < ' ' || c == 0x7f;
        if (!gap)
            ftk_buffer_u8(name, c);
    }
    return ftk_buffer_status(head->cell.failed ? &head->cell : name);
}

static struct ftk_text
name_text(const struct input_head *head)
{
    return (struct ftk_text){(const char *)head->name.bytes, head->name.size};
}

/* Shorten head->name if the dictionary would refuse it, even with the suffix of a repeated name. */
static void
name_shorten(struct input_head *head, size_t column)
{
    char fitted[KILN_NAME_MAX + 1];
    struct ftk_text name = name_text(head);

    if (name.size <= KILN_NAME_MAX)
        return;
    name = ftk_json_key_fit(name, fitted);
    ftk_buffer_clear(&head->name);
    ftk_buffer_add(&head->name, name.bytes, name.size);
    ftk_buffer_printf(&head->input->notes,
                      "the name of column %zu has more than %d bytes, and is shortened to '%s'\n",
                      column, KILN_NAME_MAX, fitted);
}

/* Whether the name belongs to an earlier column, or stands in a cell from `column` on. */
static bool
name_is_taken(const struct input_head *head, size_t column)
{
    struct ftk_text name = name_text(head);
    uint32_t index;

    for (size_t i = column - head->input->options.row_names;
         i < head->split.count && !head->input->options.no_header; i++)
        if (input__texts_are_equal(head->split.cells[i].text, name))
            return true;
    return input__field_find(&head->input->fields, name, &index);
}

/* Give an unnamed or repeated column, from 1, a name of its own: column3, or price_2. */
static ftk_status
name_invent(struct input_head *head, size_t column)
{
    struct ftk_buffer *name = &head->name;
    bool repeated = name->size > 0;
    size_t stem;

    if (!repeated)
        ftk_buffer_printf(name, "column%zu", column);
    for (stem = name->size;
         stem > KILN_NAME_MAX - 8 || (stem < name->size && (name->bytes[stem] & 0xc0) == 0x80);)
        stem--; /* leave space for the number */
    for (size_t n = 2; !name->failed && name_is_taken(head, column); n++) {
        name->size = stem;
        ftk_buffer_printf(name, "_%zu", n < 100 ? n : n + column);
    }
    if (repeated && !name->failed)
        ftk_buffer_printf(&head->input->notes, "column %zu repeats a name, and is loaded as '%s'\n",
                          column, (const char *)name->bytes);
    return ftk_buffer_status(name);
}

static ftk_status
column_add(struct input_head *head, kiln_type type, struct input_place place)
{
    struct load_input *input = head->input;
    size_t column = input->columns.size / sizeof(uint32_t) + 1;
    bool named = head->name.size > 0;
    const bool is_word = named && !input__resembles_value(input, name_text(head));
    struct input_field *field;
    uint32_t index;
    bool repeated = named && input__field_find(&input->fields, name_text(head), &index);
    ftk_status rc;

    if (repeated && input__field(&input->fields, index)->kind == INPUT_KEY_ID)
        return FTK_FAIL(FTK_INVALID, "there are two columns $id");
    /* A dump, and a list of fields, write a repeated field as columns of one name. */
    if (!named || (repeated && !input->dumped && input->options.fields == NULL))
        FTK_TRY(name_invent(head, column));
    FTK_TRY(input__field_add(&input->fields, name_text(head), &index));
    field = input__field(&input->fields, index);
    if (field->kind != INPUT_KEY_FIELD && (field->kind != INPUT_KEY_ID || type != 0))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "write a field named %s as $%s",
                         input__field_key(&input->fields, field).bytes,
                         input__field_key(&input->fields, field).bytes));
    if (type != 0 && field->declared && field->type != type)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "two columns of this name have different types"));
    field->declared |= type != 0;
    field->in_header = field->declared;
    field->type = type != 0 ? type : field->type;
    field->column = true;
    field->required = named;
    field->is_word = is_word;
    field->place = place;
    if (named || input->options.no_header)
        input->columns_min = column;
    ftk_buffer_add(&input->columns, &index, sizeof(index));
    rc = ftk_buffer_status(&input->columns);
out:
    return rc;
}

/* Split one row of `text`.  *place follows it to an error. */
static ftk_status
row_split(struct input_head *head, const struct input_dialect *dialect, struct ftk_text text,
          struct input_place *place)
{
    struct ftk_text row = {text.bytes, 0};
    ftk_status rc;

    head->split.at = text.bytes;
    rc = input__csv_split(dialect, text.bytes + text.size, &head->split);
    row.size = (size_t)(head->split.at - text.bytes);
    if (rc == FTK_OK && head->split.count + head->input->options.row_names > INPUT_FIELDS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the row has more than the limit of %d columns",
                        INPUT_FIELDS_MAX);
    if (rc == FTK_OK)
        return rc;
    *place = input__advance(*place, row, dialect->line_end);
    input__failure_keep(head->input, head->split.cause, text, place->line);
    return rc;
}

/* Add a column for each cell of the row that was split last. */
static ftk_status
columns_add(struct input_head *head, const struct input_dialect *dialect, struct input_place *place)
{
    const char *at = head->split.cells[0].start;
    kiln_type type = 0;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&head->name);
    if (head->input->options.row_names)
        FTK_TRY(column_add(head, 0, *place));
    for (size_t i = 0; i < head->split.count; i++) {
        const struct input_cell *cell = &head->split.cells[i];

        *place = input__advance(*place, (struct ftk_text){at, (size_t)(cell->start - at)},
                                dialect->line_end);
        at = cell->start;
        ftk_buffer_clear(&head->name);
        if (!head->input->options.no_header)
            FTK_TRY(name_take(head, dialect, cell, &type));
        name_shorten(head, i + 1 + head->input->options.row_names);
        FTK_TRY(column_add(head, type, *place));
    }
out:
    return rc;
}

ftk_status
input__list_read(struct input_head *head, struct ftk_text list, bool spaced)
{
    struct ftk_buffer padded = {0};
    struct input_dialect dialect = {
        .separator = ',', .quote = '"', .line_end = '\n', .trim = spaced};
    struct input_place place = {1, 1};
    ftk_status rc;

    ftk_buffer_add(&padded, list.bytes, list.size);
    FTK_TRY(input__pad(&padded));
    list.bytes = (const char *)padded.bytes;
    FTK_TRY(row_split(head, &dialect, list, &place));
    if (head->split.at != list.bytes + list.size)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the list of fields is one line"));
    FTK_TRY(columns_add(head, &dialect, &place));
out:
    ftk_buffer_release(&padded);
    return load_error_at(rc, spaced ? "the columns of COPY" : "--fields");
}

/* Pass over the line that underlines the header in the output of psql, sqlite3 and others. */
static void
rule_skip(struct load_input *input)
{
    const struct ftk_text text = input__pending(input);
    const char *next;

    if ((input->dialect.gap == 0 && input->dialect.separator != '|') ||
        !input__is_rule(input__line(&input->dialect, text.bytes, text.bytes + text.size, &next)))
        return;
    ftk_buffer_printf(&input->notes, "line %" PRIu64 " underlines the header, and is skipped\n",
                      input->body_place.line);
    input__skip(input, (size_t)(next - text.bytes));
}

static bool
keeps_spaces(const struct load_input *input)
{
    return input->options.keep_spaces || input->dumped || input__is_copy(&input->dialect);
}

/* Spaces around cells are layout only if the first row has them throughout. */
static void
trim_choose(struct input_head *head)
{
    struct load_input *input = head->input;

    if (keeps_spaces(input)) {
        input->dialect.trim = false;
    } else if (input->options.trim || input->dialect.gap != 0) {
        input->dialect.trim = true;
    } else if (input__is_padded(&head->split)) {
        input->dialect.trim = true;
        input->doubts |= INPUT_DOUBT_PADDING;
    }
}

/* With a list of fields, skip a first row that only repeats their names. */
static void
listed_header_skip(struct input_head *head)
{
    struct load_input *input = head->input;
    const uint32_t *columns = (const uint32_t *)(const void *)input->columns.bytes;
    struct ftk_text text = input__pending(input);
    struct input_place place = input->body_place;
    kiln_type type;
    struct input_dialect dialect = input->dialect;

    dialect.trim = !input->options.keep_spaces && !input__is_copy(&dialect);
    const bool is_row = row_split(head, &dialect, text, &place) == FTK_OK;
    bool same = is_row && !input->options.skip_given &&
                head->split.count == input->columns.size / sizeof(*columns);

    if (is_row)
        trim_choose(head);
    input->failure.cause = INPUT_CAUSE_NONE; /* a malformed row is reported as a record */
    for (size_t i = 0; same && i < head->split.count; i++) {
        struct ftk_text key =
            input__field_key(&input->fields, input__field(&input->fields, columns[i]));

        same = name_take(head, &input->dialect, &head->split.cells[i], &type) == FTK_OK &&
               input__texts_match(key, name_text(head));
    }
    if (!same)
        return;
    ftk_buffer_printf(&input->notes,
                      "line %" PRIu64 " repeats --fields, and is skipped as a "
                      "header; --skip 0 loads it\n",
                      place.line);
    ftk_buffer_add(&input->repeats.text, text.bytes, (size_t)(head->split.at - text.bytes));
    input__skip(input, (size_t)(head->split.at - text.bytes));
    rule_skip(input);
}

/* A dump has a column $id, or declares every type. */
static void
dump_detect(struct input_head *head)
{
    struct load_input *input = head->input;
    bool typed = true;
    kiln_type type;

    for (size_t i = 0; i < head->split.count; i++) {
        const struct input_cell *cell = &head->split.cells[i];

        if (cell->text.size == 3 && memcmp(cell->text.bytes, "$id", 3) == 0)
            input->dumped = true;
        typed &= name_take(head, &input->dialect, cell, &type) == FTK_OK && type != 0;
    }
    input->dumped |= typed;
    input->dialect.marks &= !input->dumped || input->decoder.marked;
}

bool
input__resembles_value(const struct load_input *input, struct ftk_text cell)
{
    const char *at_sign = memchr(cell.bytes, '@', cell.size), *end = cell.bytes + cell.size;
    bool has_digit = false, has_letter = false;

    if (input__is_typed(input, cell) || input__is_marker(cell))
        return true;
    for (const char *at = cell.bytes; at < end; at++) {
        has_digit |= isdigit((uint8_t)*at) != 0;
        has_letter |= isalpha((uint8_t)*at) != 0 || (*at & 0x80) != 0;
    }
    if (at_sign != NULL && at_sign > cell.bytes && memchr(cell.bytes, ' ', cell.size) == NULL)
        return memchr(at_sign, '.', (size_t)(end - at_sign)) != NULL;
    return (has_digit && !has_letter) || memmem(cell.bytes, cell.size, "://", 3) != NULL;
}

/* Whether an option, or the form of a dump, says that the first row is the header. */
static bool
header_is_given(const struct load_input *input)
{
    const struct load_input_options *options = &input->options;

    if (options->skip_given || options->row_names)
        return true;
    return options->chosen != NULL || input->dumped;
}

static void
header_observe(const struct input_head *head)
{
    struct load_input *input = head->input;

    input->header_line = input->body_place.line;
    for (size_t i = 0; i < head->split.count && !input->options.row_names; i++)
        input->typed_header |= input__resembles_value(input, head->split.cells[i].text);
}

static ftk_status
header_read(struct input_head *head)
{
    struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input);
    struct input_dialect dialect = input->dialect;
    struct ftk_text row = text;
    struct input_place place = input->body_place;
    size_t valid;
    ftk_status rc;

    if (text.size == 0 || input__is_end_marker(&dialect, text.bytes, text.bytes + text.size))
        return FTK_FAIL(FTK_INVALID, "the line that names the columns is missing");
    dialect.trim = !input->options.keep_spaces;
    dialect.comment = NULL;
    FTK_TRY(row_split(head, &dialect, text, &place));
    for (size_t i = 0; i < head->split.count; i++)
        input->header_quoted |= head->split.cells[i].quoted;
    row.size = (size_t)(head->split.at - text.bytes);
    if (row.size == text.size && !input->decoder.ended &&
        text.bytes[text.size - 1] != input->dialect.line_end)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the header is longer than the limit of 16 MiB"));
    if ((valid = ftk_utf8_prefix(row.bytes, row.size)) < row.size)
        FTK_TRY(input__not_utf8(input, text.bytes[valid]));
    dump_detect(head);
    trim_choose(head);
    dialect.trim &= !input->dumped && !input__is_copy(&dialect); /* names have no outer spaces */
    FTK_TRY(row_split(head, &dialect, text, &place));
    FTK_TRY(columns_add(head, &dialect, &place));
    if (input->options.no_header)
        goto out;
    input->repeats.titled |= input->options.skip > 0;
    ftk_buffer_clear(&input->repeats.text);
    ftk_buffer_add(&input->repeats.text, row.bytes, row.size);
    header_observe(head);
    input__skip(input, row.size);
    rule_skip(input);
out:
    return input__fail_at(rc, place);
}

/*
 * A dump adds a column at the end when a later record repeats a field more often.  Reading the
 * columns of one field together keeps an array an array.
 *
 * A table stores values in the order of its columns, which is usually that of their fields.
 * Reading them in that order saves building each record twice.
 */
static uint64_t
column_rank(const struct load_input *input, uint32_t column)
{
    const uint32_t index = ((const uint32_t *)(const void *)input->columns.bytes)[column];
    uint64_t rank = 0;

    if (input->dumped)
        rank = index;
    else if (input->target != NULL && input->target->is_table && !input->target->has_old_digest)
        rank = input__field(&input->fields, index)->field;
    return rank * INPUT_FIELDS_MAX + column;
}

static int
ranks_compare(const void *a, const void *b, void *input)
{
    const uint64_t first = column_rank(input, *(const uint32_t *)a);
    const uint64_t second = column_rank(input, *(const uint32_t *)b);

    return (first > second) - (first < second);
}

ftk_status
input__order_choose(struct load_input *input)
{
    uint32_t count = (uint32_t)(input->columns.size / sizeof(uint32_t));
    uint32_t *order = (uint32_t *)(void *)ftk_buffer_reserve(&input->order, input->columns.size);

    if (order == NULL)
        return ftk_buffer_status(&input->order);
    for (uint32_t i = 0; i < count; i++)
        order[i] = i;
    qsort_r(order, count, sizeof(*order), ranks_compare, input);
    return FTK_OK;
}

/* The field of --long-rows is no column, and gets a name that no column has. */
static ftk_status
surplus_add(struct input_head *head)
{
    struct load_input *input = head->input;
    ftk_status rc;

    ftk_buffer_clear(&head->name);
    ftk_buffer_printf(&head->name, "surplus");
    while (!head->name.failed &&
           input__field_find(&input->fields, name_text(head), &input->surplus_field))
        ftk_buffer_u8(&head->name, '_');
    FTK_TRY(ftk_buffer_status(&head->name));
    FTK_TRY(input__field_add(&input->fields, name_text(head), &input->surplus_field));
    input__field(&input->fields, input->surplus_field)->column = true;
out:
    return rc;
}

ftk_status
input__header_read(struct input_head *head)
{
    struct load_input *input = head->input;
    const uint64_t offset = input->body_offset;
    ftk_status rc;

    if (input->options.fields == NULL && !input->dialect.script)
        FTK_TRY(header_read(head));
    else if (!input->dialect.script)
        listed_header_skip(head);
    if (input->keeps_preamble && input->body_offset == offset)
        input__preamble_complete(input);
    FTK_TRY(input__header_keep(head));
    if (header_is_given(input))
        input->typed_header = false;
    else if (input->header_line != 0 && !input->repeats.typed)
        input->doubts |= INPUT_DOUBT_HEADER;
    if (input->options.long_rows)
        FTK_TRY(surplus_add(head));
    rc = input__order_choose(input);
out:
    return rc;
}
