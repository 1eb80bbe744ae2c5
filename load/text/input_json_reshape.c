/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_json_reshape.c -- rewrite a table in JSON as a sequence of objects.
 *
 *     decoder -> raw text -> this file -> pending text
 *
 * The target is the value that the path of --member leads to.  An array on the way stands for each
 * of its elements, and so does a sequence of top-level values.
 *
 * In the orient "records" each record is copied, and everything else becomes blanks, so lines and
 * columns stay true.  The other orients write one record on each line.  "columns" and "split" need
 * all of the target in memory, within the limit of a record.  The others need one record.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/mem.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

enum { READ_BYTES = 64 << 10, TOKEN_MAX = 12 };

/* An open object or array. */
struct level {
    char close;
    bool target;
    const char *rest; /* of the path, that its items must match; NULL: they are not loaded */
};

/* The values of a field in the orient "columns". */
struct column {
    struct ftk_text name;
    struct input_items values;
};

struct input_reshape_state {
    struct ftk_buffer raw; /* padded; the text from `taken` on has not been passed */
    size_t taken;
    struct input_place place; /* of `taken` */
    struct level levels[INPUT_JSON_DEPTH_MAX];
    size_t depth;
    bool after_item, after_open;
    bool found;   /* the top-level value in hand has had a target */
    bool started; /* some target has been reached */
    uint64_t records;
    struct ftk_buffer scratch, key;
    struct ftk_buffer names; /* the array that names the fields of rows; padded */

    /* A target that is in memory. */
    size_t table_size; /* 0: there is none */
    struct ftk_buffer columns;
    struct input_items index, rows;
    bool indexed;
};

/* ---- the raw text ---------------------------------------------------------------------------- */

static struct ftk_text
raw_text(const struct input_reshape_state *state)
{
    return (struct ftk_text){(const char *)state->raw.bytes + state->taken,
                             state->raw.size - state->taken};
}

/* Read once, and on until `size` bytes are unread.  A pipe in batches is not waited for. */
static ftk_status
raw_fill(struct load_input *input, size_t size)
{
    struct input_reshape_state *state = input->reshape.state;
    ftk_status rc;

    FTK_ASSERT(state->table_size == 0);
    ftk_buffer_consume(&state->raw, state->taken);
    state->taken = 0;
    do
        rc = ftk_decoder_read(&input->decoder, &state->raw, READ_BYTES);
    while (rc == FTK_OK && state->raw.size < size && !input->decoder.ended &&
           (input->options.batch == 0 || state->raw.size > INPUT_HEAD_BYTES));
    FTK_KEEP_FIRST(input__pad(&state->raw));
    return rc;
}

static bool
keeps_places(const struct load_input *input)
{
    return input->reshape.state->started && input->reshape.orient == LOAD_INPUT_ORIENT_RECORDS;
}

/* Consume raw text.  Where places are kept, it is copied or becomes blanks. */
static void
raw_pass(struct load_input *input, size_t size, bool copies)
{
    struct input_reshape_state *state = input->reshape.state;
    const struct ftk_text text = {raw_text(state).bytes, size};

    FTK_ASSERT(size <= raw_text(state).size);
    state->taken += size;
    if (!keeps_places(input))
        state->place = input__advance(state->place, text, input->dialect.line_end);
    else if (copies)
        ftk_buffer_add(&input->pending, text.bytes, size);
    for (size_t i = 0; keeps_places(input) && !copies && i < size; i++)
        if ((text.bytes[i] & 0xc0) != 0x80)
            ftk_buffer_u8(&input->pending,
                          text.bytes[i] == input->dialect.line_end ? (uint8_t)text.bytes[i] : ' ');
}

static struct ftk_json_scan
raw_scan(const struct input_reshape_state *state)
{
    const struct ftk_text text = raw_text(state);

    return (struct ftk_json_scan){text.bytes, text.bytes + text.size};
}

static ftk_status
expected(const struct input_reshape_state *state, const char *what)
{
    const struct ftk_json_scan json = raw_scan(state);

    return ftk_json_expected(&json, what);
}

/* Pass over white space, and get the next character; 0 at the end. */
static ftk_status
raw_peek(struct load_input *input, char *next_out)
{
    struct input_reshape_state *state = input->reshape.state;
    ftk_status rc = FTK_OK;

    for (size_t blanks = 0;;) {
        struct ftk_json_scan json = raw_scan(state);
        size_t size;

        *next_out = ftk_json_peek(&json);
        size = (size_t)(json.at - raw_text(state).bytes);
        raw_pass(input, size, true);
        if (json.at < json.end || input->decoder.ended)
            break;
        if ((blanks += size) > input->options.record_bytes_max)
            FTK_TRY(input__too_long(input, FTK_TOOBIG));
        FTK_TRY(raw_fill(input, 0));
    }
out:
    return rc;
}

/* Read and validate the value at the start of the raw text.  It is not consumed. */
static ftk_status
value_read(struct load_input *input, struct ftk_text *value_out)
{
    struct input_reshape_state *state = input->reshape.state;
    size_t limit = (size_t)input->options.record_bytes_max;
    ftk_status rc;

    for (;;) {
        const struct ftk_text text = raw_text(state);
        struct ftk_json_scan json = raw_scan(state);
        bool delimited = strchr("{[\"", *text.bytes) != NULL;

        rc = input__json_skip(&json, &state->scratch);
        *value_out = (struct ftk_text){text.bytes, (size_t)(json.at - text.bytes)};
        if (value_out->size > limit)
            return input__too_long(input, FTK_TOOBIG);
        /* Near the end of the text, a token may be incomplete. */
        if (input->decoder.ended || json.end - json.at > TOKEN_MAX ||
            (rc == FTK_OK ? delimited || (json.at < json.end && strchr(".eE", *json.at) == NULL)
                          : rc != FTK_INVALID))
            break;
        rc = raw_fill(input, text.size < limit / 2 ? 2 * text.size : limit + TOKEN_MAX);
        if (rc != FTK_OK)
            return rc;
    }
    if (rc != FTK_OK)
        raw_pass(input, value_out->size, false);
    return rc;
}

/* ---- records --------------------------------------------------------------------------------- */

static void
text_add(struct load_input *input, struct ftk_text text)
{
    struct ftk_buffer *scratch = &input->reshape.state->scratch;

    if (memchr(text.bytes, '\n', text.size) != NULL || memchr(text.bytes, '\r', text.size) != NULL)
        text = input__json_compact(text, scratch);
    ftk_buffer_add(&input->pending, text.bytes, text.size);
}

/* Start a record, with its key or index if `key` is not empty. */
static void
record_begin(struct load_input *input, struct ftk_text key)
{
    ftk_buffer_u8(&input->pending, '{');
    if (key.size == 0)
        return;
    ftk_buffer_printf(&input->pending, "\"%s\":", input->reshape.key_name);
    text_add(input, key);
}

static void
comma_add(struct load_input *input)
{
    if (!input->pending.failed && input->pending.bytes[input->pending.size - 1] != '{')
        ftk_buffer_u8(&input->pending, ',');
}

/* `name` is a JSON value.  If it is no string or number, the field is named after its position. */
static void
member_add(struct load_input *input, struct ftk_text name, size_t position, struct ftk_text value)
{
    comma_add(input);
    if (name.size > 2 && *name.bytes == '"')
        ftk_buffer_add(&input->pending, name.bytes, name.size);
    else if (name.size > 0 && *name.bytes >= '0' && *name.bytes <= '9')
        ftk_buffer_printf(&input->pending, "\"%.*s\"", (int)name.size, name.bytes);
    else
        ftk_buffer_printf(&input->pending, "\"column%zu\"", position);
    ftk_buffer_u8(&input->pending, ':');
    text_add(input, value);
}

static void
record_end(struct load_input *input)
{
    ftk_buffer_u8(&input->pending, '}');
    ftk_buffer_u8(&input->pending, (uint8_t)input->dialect.line_end);
    input->reshape.state->records++;
}

static void
keyed_write(struct load_input *input, struct ftk_text value)
{
    struct input_reshape_state *state = input->reshape.state;
    struct ftk_json_scan json = {value.bytes + 1, value.bytes + value.size};

    record_begin(input, (struct ftk_text){(const char *)state->key.bytes, state->key.size});
    if (*value.bytes != '{') {
        member_add(input, (struct ftk_text){"\"value\"", 7}, 0, value);
    } else if (ftk_json_peek(&json) != '}') {
        comma_add(input);
        text_add(input, (struct ftk_text){json.at, (size_t)(json.end - json.at) - 1});
    }
    record_end(input);
}

/* An array of cells, or a single value. */
static void
row_write(struct load_input *input, struct ftk_text index, struct ftk_text row)
{
    struct input_reshape_state *state = input->reshape.state;
    const struct ftk_text none = {"", 0},
                          list = {(const char *)state->names.bytes, state->names.size};
    struct input_items names =
        input__items(list.size > 0 ? list : (struct ftk_text){"[]", 2}, &state->scratch);
    struct input_items cells;

    record_begin(input, index);
    if (*row.bytes != '[') {
        member_add(input, input__items_next(&names) ? names.value : none, 1, row);
    } else {
        cells = input__items(row, &state->scratch);
        for (size_t position = 1; input__items_next(&cells); position++)
            member_add(input, input__items_next(&names) ? names.value : none, position,
                       cells.value);
    }
    record_end(input);
}

static ftk_status
names_keep(struct input_reshape_state *state, struct ftk_text names)
{
    ftk_buffer_clear(&state->names);
    ftk_buffer_add(&state->names, names.bytes, names.size);
    return input__pad(&state->names);
}

/* ---- tables in memory ------------------------------------------------------------------------ */

/* Whether the keys of an object, or the elements of an array, are 0, 1, 2, ... */
static bool
counts_from_zero(struct input_items items)
{
    char number[24];

    for (uint64_t i = 0; input__items_next(&items); i++) {
        snprintf(number, sizeof(number), "%" PRIu64, i);
        if (!(items.object ? input__key_is(&items, number) : input__is_listed(number, items.value)))
            return false;
    }
    return true;
}

static ftk_status
columns_open(struct load_input *input, struct ftk_text table)
{
    struct input_reshape_state *state = input->reshape.state;
    struct input_items members = input__items(table, &state->scratch);

    ftk_buffer_clear(&state->columns);
    while (input__items_next(&members)) {
        struct column column = {.name = members.key};

        if (*members.value.bytes != '{' && *members.value.bytes != '[')
            return FTK_FAIL(FTK_INVALID,
                            "for --orient columns, each member is an object or an array");
        if (state->columns.size == INPUT_FIELDS_MAX * sizeof(column))
            return FTK_FAIL(FTK_TOOBIG, "the input has more than the limit of %d columns",
                            INPUT_FIELDS_MAX);
        column.values = input__items(members.value, &state->scratch);
        if (state->columns.size == 0)
            state->indexed = column.values.object && !counts_from_zero(column.values);
        if (input__key_is(&members, "index"))
            input->reshape.key_name = "_index";
        ftk_buffer_add(&state->columns, &column, sizeof(column));
    }
    return ftk_buffer_status(&state->columns);
}

static ftk_status
split_open(struct load_input *input, struct ftk_text table)
{
    struct input_reshape_state *state = input->reshape.state;
    struct ftk_text parts[3];

    if (!input__split_find(table, &state->scratch, parts) || parts[2].size == 0)
        return FTK_FAIL(FTK_INVALID, "for --orient split, the object has only the arrays "
                                     "\"columns\" and \"data\", and perhaps \"index\"");
    state->rows = input__items(parts[2], &state->scratch);
    if (parts[1].size > 0)
        state->index = input__items(parts[1], &state->scratch);
    state->indexed = parts[1].size > 0 && !counts_from_zero(state->index);
    if (memmem(parts[0].bytes, parts[0].size, "\"index\"", 7) != NULL)
        input->reshape.key_name = "_index";
    return names_keep(state, parts[0]);
}

/* The index becomes a field, unless it only counts the rows. */
static ftk_status
table_open(struct load_input *input)
{
    struct input_reshape *reshape = &input->reshape;
    const char *earlier = reshape->key_name;
    struct ftk_text table;
    ftk_status rc;

    FTK_TRY(value_read(input, &table));
    reshape->key_name = "index";
    reshape->state->indexed = false;
    FTK_TRY(reshape->orient == LOAD_INPUT_ORIENT_SPLIT ? split_open(input, table)
                                                       : columns_open(input, table));
    reshape->key_name = reshape->state->indexed ? reshape->key_name : earlier;
    reshape->state->table_size = table.size;
out:
    return rc;
}

static ftk_status
columns_step(struct load_input *input, bool *more_out)
{
    struct input_reshape_state *state = input->reshape.state;
    struct column *columns = (struct column *)(void *)state->columns.bytes;
    size_t count = state->columns.size / sizeof(*columns);

    *more_out = false;
    for (size_t i = 0; i < count; i++) {
        const struct input_items *first = &columns[0].values, *own = &columns[i].values;
        bool more = input__items_next(&columns[i].values);

        *more_out = i == 0 ? more : *more_out;
        if (more != *more_out || own->object != first->object ||
            (more && own->object && !input__texts_are_equal(own->key, first->key)))
            return FTK_FAIL(FTK_INVALID,
                            "column %zu does not have the rows of the first column, "
                            "in their order",
                            i + 1);
    }
    if (!*more_out)
        return FTK_OK;
    record_begin(input, state->indexed ? columns[0].values.key : (struct ftk_text){"", 0});
    for (size_t i = 0; i < count; i++)
        member_add(input, columns[i].name, i + 1, columns[i].values.value);
    record_end(input);
    return FTK_OK;
}

static ftk_status
table_step(struct load_input *input)
{
    struct input_reshape_state *state = input->reshape.state;
    size_t size = state->table_size;
    ftk_status rc = FTK_OK;
    bool more;

    if (input->reshape.orient == LOAD_INPUT_ORIENT_COLUMNS) {
        FTK_TRY(columns_step(input, &more));
    } else {
        more = input__items_next(&state->rows);
        if (state->indexed && input__items_next(&state->index) != more)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "\"index\" and \"data\" differ in length"));
        if (more)
            row_write(input, state->indexed ? state->index.value : (struct ftk_text){"", 0},
                      state->rows.value);
    }
    if (!more) {
        state->table_size = 0;
        raw_pass(input, size, false);
    }
out:
    return rc;
}

/* ---- the traversal --------------------------------------------------------------------------- */

static ftk_status
level_open(struct load_input *input, char open, bool target, const char *rest)
{
    struct input_reshape_state *state = input->reshape.state;

    if (state->depth == INPUT_JSON_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "JSON nests deeper than the limit of %d", INPUT_JSON_DEPTH_MAX);
    state->levels[state->depth++] = (struct level){open == '{' ? '}' : ']', target, rest};
    state->after_item = false;
    state->after_open = true;
    raw_pass(input, 1, false);
    return FTK_OK;
}

static bool
has_member(struct ftk_text value, const char *name, struct ftk_buffer *scratch)
{
    if (*value.bytes != '{' || memmem(value.bytes, value.size, name, strlen(name)) == NULL)
        return false;
    for (struct input_items members = input__items(value, scratch); input__items_next(&members);)
        if (input__key_is(&members, name))
            return true;
    return false;
}

/* Whether one of the records has a member "key" of its own. */
static bool
records_have_key(struct ftk_text target, struct ftk_buffer *scratch)
{
    struct input_items records = input__items(target, scratch);

    while (input__items_next(&records))
        if (has_member(records.value, "key", scratch))
            return true;
    return false;
}

/* Read the target for the choice of its orient: an object up to the limit of a record, and the
 * start of an array. */
static ftk_status
target_sample(struct load_input *input, char open)
{
    const bool is_stream = input->options.batch != 0;
    struct ftk_text value;
    ftk_status rc = FTK_OK;

    if (open == '{' && (!is_stream || input->reshape.orient == LOAD_INPUT_ORIENT_DETECT)) {
        rc = value_read(input, &value);
        return rc == FTK_TOOBIG ? FTK_OK : rc;
    }
    if (!is_stream && raw_text(input->reshape.state).size < INPUT_HEAD_BYTES)
        rc = raw_fill(input, INPUT_HEAD_BYTES);
    return rc;
}

/* At the first target, decide how all of them are read. */
static ftk_status
orient_choose(struct load_input *input, char open)
{
    struct input_reshape *reshape = &input->reshape;
    struct input_reshape_state *state = reshape->state;
    ftk_status rc;

    FTK_TRY(target_sample(input, open));
    if (reshape->orient == LOAD_INPUT_ORIENT_DETECT) {
        const struct input_shape shape = input__own_shape(raw_text(state), &state->scratch);

        if (shape.orient != LOAD_INPUT_ORIENT_DETECT && !shape.certain)
            return input__shape_refuse(&shape, raw_text(state), &state->scratch);
        reshape->orient = shape.certain ? shape.orient : LOAD_INPUT_ORIENT_RECORDS;
    }
    if (reshape->orient == LOAD_INPUT_ORIENT_INDEX && open == '{' && reshape->key_name == NULL)
        reshape->key_name = records_have_key(raw_text(state), &state->scratch) ? "_key" : "key";
    if (reshape->orient == LOAD_INPUT_ORIENT_VALUES && open == '[' &&
        input->options.orient == LOAD_INPUT_ORIENT_DETECT)
        reshape->header = input__values_have_header(raw_text(state), &state->scratch);
    state->started = true;
    input->body_place = keeps_places(input) ? state->place : (struct input_place){1, 1};
out:
    return rc;
}

/* An item of the target, or the target itself if it is one record. */
static ftk_status
record_take(struct load_input *input, char open)
{
    struct input_reshape *reshape = &input->reshape;
    struct ftk_text value;
    ftk_status rc;

    if (reshape->orient == LOAD_INPUT_ORIENT_RECORDS && open == '[')
        return level_open(input, open, true, NULL);
    if (reshape->orient == LOAD_INPUT_ORIENT_RECORDS && open != '{' && open != ']' && open != 0)
        return FTK_FAIL(FTK_INVALID, "a record is a JSON object, and this array holds other "
                                     "values; --orient values loads them");
    FTK_TRY(value_read(input, &value));
    if (reshape->orient == LOAD_INPUT_ORIENT_INDEX && reshape->key_name != NULL &&
        has_member(value, reshape->key_name, &reshape->state->scratch))
        return FTK_FAIL(FTK_INVALID,
                        "the record has a member \"%s\", which is the field for the keys; rename "
                        "it, or load a file with a --max-record of its size",
                        reshape->key_name);
    if (reshape->orient == LOAD_INPUT_ORIENT_INDEX)
        keyed_write(input, value);
    else if (reshape->header && reshape->state->after_open && open == '[')
        FTK_TRY(names_keep(reshape->state, value));
    else if (reshape->orient == LOAD_INPUT_ORIENT_VALUES)
        row_write(input, (struct ftk_text){"", 0}, value);
    else
        reshape->state->records++;
    raw_pass(input, value.size, true);
out:
    return rc;
}

static ftk_status
target_take(struct load_input *input, char open)
{
    struct input_reshape *reshape = &input->reshape;
    ftk_status rc = FTK_OK;
    bool array;

    if (!reshape->state->started && (open == '{' || open == '['))
        FTK_TRY(orient_choose(input, open));
    array =
        reshape->orient == LOAD_INPUT_ORIENT_VALUES || reshape->orient <= LOAD_INPUT_ORIENT_RECORDS;
    if (reshape->orient == LOAD_INPUT_ORIENT_RECORDS && open == '{')
        rc = record_take(input, open);
    else if (open != (array ? '[' : '{'))
        rc = FTK_FAIL(FTK_INVALID, "the records must be in a JSON %s here",
                      array ? "array" : "object");
    else if (array || reshape->orient == LOAD_INPUT_ORIENT_INDEX)
        rc = level_open(input, open, true, NULL);
    else
        rc = table_open(input);
out:
    return rc;
}

/* Pass over a key and its colon.  *rest becomes what is left of the path after this key. */
static ftk_status
key_take(struct load_input *input, const char **rest)
{
    struct input_reshape_state *state = input->reshape.state;
    struct ftk_json_scan json;
    struct ftk_text key;
    ftk_status rc;
    char next;

    if (*raw_text(state).bytes != '"')
        return expected(state, "a key in double quotes");
    FTK_TRY(value_read(input, &key));
    ftk_buffer_clear(&state->key);
    ftk_buffer_add(&state->key, key.bytes, key.size);
    FTK_TRY(ftk_buffer_status(&state->key));
    json = raw_scan(state);
    FTK_TRY(ftk_json_string(&json, &state->scratch, &key));
    if (*rest != NULL && strlen(*rest) >= key.size && memcmp(*rest, key.bytes, key.size) == 0 &&
        ((*rest)[key.size] == 0 || (*rest)[key.size] == '.'))
        *rest += key.size + ((*rest)[key.size] == '.' && (*rest)[key.size + 1] != 0);
    else
        *rest = NULL;
    raw_pass(input, state->key.size, false);
    FTK_TRY(raw_peek(input, &next));
    if (next != ':')
        FTK_TRY(expected(state, "':'"));
    raw_pass(input, 1, false);
out:
    return rc;
}

static const char *
path_of(const struct load_input *input)
{
    return input->options.member != NULL ? input->options.member : "";
}

/* A member, an element, or a top-level value.  Of an object or an array only the start. */
static ftk_status
item_take(struct load_input *input, char next)
{
    struct input_reshape_state *state = input->reshape.state;
    const struct level *level = state->depth > 0 ? &state->levels[state->depth - 1] : NULL;
    const char *rest = level != NULL ? level->rest : path_of(input);
    size_t depth = state->depth;
    struct ftk_text value;
    ftk_status rc;

    if (level != NULL && level->close == '}') {
        FTK_TRY(key_take(input, &rest));
        FTK_TRY(raw_peek(input, &next));
    }
    state->found = (state->found && level != NULL) || (rest != NULL && *rest == 0);
    if (level != NULL && level->target) {
        FTK_TRY(record_take(input, next));
    } else if (rest != NULL && *rest == 0 && next != 'n') {
        FTK_TRY(target_take(input, next));
    } else if (next == '{' || next == '[') {
        FTK_TRY(level_open(input, next, false, rest));
    } else {
        FTK_TRY(value_read(input, &value));
        raw_pass(input, value.size, false);
    }
    state->after_item = state->depth == depth;
    state->after_open &= !state->after_item;
out:
    return rc;
}

static ftk_status
step(struct load_input *input)
{
    struct input_reshape_state *state = input->reshape.state;
    char close = (char)(state->depth > 0 ? state->levels[state->depth - 1].close : 0), next;
    ftk_status rc;

    if (state->table_size > 0)
        return table_step(input);
    if (state->depth == 0 && state->after_item && !state->found)
        return FTK_FAIL(FTK_NOTFOUND, "the object has no member \"%.60s\"", path_of(input));
    FTK_TRY(raw_peek(input, &next));
    if (state->depth == 0 && raw_text(state).size == 0 && state->after_item) {
        input->reshape.ended = true;
    } else if (state->depth == 0 && state->after_item && input->is_table &&
               next != '[') { /* the guess was that the input is one object */
        rc = expected(state, "nothing after the object");
    } else if (state->depth > 0 && next == close && (state->after_item || state->after_open)) {
        raw_pass(input, 1, false);
        state->depth--;
        state->after_item = true;
        state->after_open = false;
    } else if (state->depth > 0 && next == close) {
        rc = FTK_FAIL(FTK_INVALID, INPUT_TRAILING_COMMA);
    } else if (state->depth == 0 || !state->after_item) {
        rc = item_take(input, next);
    } else if (next == ',') {
        raw_pass(input, 1, false);
        state->after_item = false;
    } else {
        rc = expected(state, close == '}' ? "',' or '}'" : "',' or ']'");
    }
out:
    return rc;
}

/* One step, with the place of an error unless the pending text shows it. */
static ftk_status
step_placed(struct load_input *input)
{
    struct input_reshape_state *state = input->reshape.state;
    ftk_status rc = step(input);

    if (state->scratch.failed || input->pending.failed)
        return input__too_long(input, FTK_NOMEM);
    return keeps_places(input) ? rc : input__fail_at(rc, state->place);
}

ftk_status
input__reshape_read(struct load_input *input, size_t size)
{
    const struct input_reshape_state *state = input->reshape.state;
    size_t before = input->pending.size;
    uint64_t records = state->records;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !input->reshape.ended && input->pending.size - before < size &&
           (input->options.batch == 0 || state->records == records))
        rc = step_placed(input);
    return rc;
}

ftk_status
input__reshape_begin(struct load_input *input)
{
    struct input_reshape *reshape = &input->reshape;
    const struct ftk_text text = input__pending(input);
    struct input_reshape_state *state;
    ftk_status rc;

    input__reshape_release(reshape);
    FTK_TRY(FTK_NEW(&reshape->state));
    state = reshape->state;
    state->place = reshape->start;
    ftk_buffer_add(&state->raw, text.bytes, text.size);
    FTK_TRY(input__pad(&state->raw));
    ftk_buffer_clear(&input->pending);
    input->taken = 0;
    input->dropped = input->body_offset = 0;
    reshape->active = true;
    reshape->ended = false;
    while (!state->started && !reshape->ended) {
        rc = step_placed(input);
        if (rc != FTK_OK)
            FTK_TRY(keeps_places(input) ? input__fail_at(rc, state->place) : rc);
    }
    if (reshape->orient == LOAD_INPUT_ORIENT_DETECT) /* each target was null */
        reshape->orient = LOAD_INPUT_ORIENT_RECORDS;
    rc = input__fill(input, 0, false);
out:
    return rc;
}

void
input__reshape_release(struct input_reshape *reshape)
{
    struct input_reshape_state *state = reshape->state;

    if (state == NULL)
        return;
    ftk_buffer_release(&state->raw);
    ftk_buffer_release(&state->scratch);
    ftk_buffer_release(&state->key);
    ftk_buffer_release(&state->names);
    ftk_buffer_release(&state->columns);
    ftk_free(state);
    reshape->state = NULL;
}
