/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/resp/resp_parse.c -- the parser of commands.
 *
 * Each state has a function that takes what it can and returns RESP_MORE when there is nothing to
 * tell.  Memory grows with the bytes that have arrived, never with a length that was announced.
 */
#include "protocol/resp/resp_parse.h"

#include <stdio.h>

bool
resp_number(struct ftk_span text, int64_t *number_out)
{
    bool negative = text.size > 0 && text.bytes[0] == '-';
    size_t digits = text.size - negative;
    uint64_t magnitude = 0;

    *number_out = 0;
    if (digits == 0 || digits > 19 || (text.bytes[negative] == '0' && text.size > 1))
        return false;
    for (size_t i = negative; i < text.size; i++) {
        if (text.bytes[i] < '0' || text.bytes[i] > '9')
            return false;
        magnitude = 10 * magnitude + (uint64_t)(text.bytes[i] - '0');
    }
    if (magnitude > (uint64_t)INT64_MAX + negative)
        return false;
    *number_out = negative ? -(int64_t)(magnitude - 1) - 1 : (int64_t)magnitude;
    return true;
}

static enum resp_event
broken(struct resp_parser *parser, const char *reason)
{
    snprintf(parser->error, sizeof(parser->error), "Protocol error: %s", reason);
    parser->state = RESP_BROKEN;
    return RESP_ERROR;
}

static struct ftk_span
take(struct ftk_span *input, size_t size_max)
{
    struct ftk_span taken = {input->bytes, size_max < input->size ? size_max : input->size};

    input->bytes += taken.size;
    input->size -= taken.size;
    return taken;
}

/* ---- lines ---- */

enum line { LINE_WHOLE, LINE_CUT, LINE_TOO_LONG };

/* A line ends with the byte `end` and the `extra` (0 or 1) bytes behind it, whatever they are.
 * *line_out is without them, and good until the next line is taken. */
static enum line
take_line(struct resp_parser *parser, struct ftk_span *input, uint8_t end, size_t extra,
          struct ftk_span *line_out)
{
    struct ftk_buffer *line = &parser->line;
    size_t wanted = extra;

    if (line->size == 0 || line->bytes[line->size - 1] != end) {
        const uint8_t *found = memchr(input->bytes, end, input->size);
        size_t size = found != NULL ? (size_t)(found - input->bytes) : input->size;

        if (line->size + size > RESP_LINE_MAX)
            return LINE_TOO_LONG;
        wanted = size + 1 + extra;
    }
    if (wanted > input->size || line->size > 0) {
        struct ftk_span part = take(input, wanted);

        ftk_buffer_add(line, part.bytes, part.size);
        if (part.size < wanted || line->failed)
            return LINE_CUT;
        *line_out = ftk_buffer_span(line);
        line->size = 0;
    } else {
        *line_out = take(input, wanted);
    }
    line_out->size -= 1 + extra;
    return LINE_WHOLE;
}

static void
add_argument(struct resp_parser *parser, size_t offset, size_t size)
{
    struct resp_argument argument = {(uint32_t)offset, (uint32_t)size, 0};

    ftk_buffer_add(&parser->arguments, &argument, sizeof(argument));
}

/* ---- inline commands ---- */

static bool
is_blank(uint8_t byte)
{
    return byte == ' ' || (byte >= '\t' && byte <= '\r');
}

static int
hex_digit(uint8_t byte)
{
    if (byte >= '0' && byte <= '9')
        return byte - '0';
    byte |= 0x20;
    return byte >= 'a' && byte <= 'f' ? byte - 'a' + 10 : -1;
}

/* The byte that a backslash between double quotes stands for, with what follows it in *line. */
static uint8_t
unescape(struct ftk_span *line)
{
    const uint8_t *at = line->bytes;

    if (line->size >= 3 && at[0] == 'x' && hex_digit(at[1]) >= 0 && hex_digit(at[2]) >= 0) {
        take(line, 3);
        return (uint8_t)(16 * hex_digit(at[1]) + hex_digit(at[2]));
    }
    take(line, 1);
    switch (at[0]) {
    case 'a': return '\a';
    case 'b': return '\b';
    case 'n': return '\n';
    case 'r': return '\r';
    case 't': return '\t';
    default: return at[0];
    }
}

/* false: a quote is not closed, or something follows it without a blank. */
static bool
take_word(struct ftk_span *line, struct ftk_buffer *word)
{
    uint8_t quote = 0;

    while (line->size > 0) {
        uint8_t byte = take(line, 1).bytes[0];

        if (quote == 0 && (byte == ' ' || byte == '\t' || byte == '\r'))
            return true;
        if (quote == 0 && (byte == '"' || byte == '\'')) {
            quote = byte;
            continue;
        }
        if (quote != 0 && byte == quote)
            return line->size == 0 || is_blank(line->bytes[0]);
        if (byte == '\\' && line->size > 0 && quote == '"')
            byte = unescape(line);
        else if (byte == '\\' && line->size > 0 && quote == '\'' && line->bytes[0] == '\'')
            byte = take(line, 1).bytes[0];
        ftk_buffer_u8(word, byte);
    }
    return quote == 0;
}

static enum resp_event
in_inline(struct resp_parser *parser, struct ftk_span *input)
{
    struct ftk_span line;
    enum line found = take_line(parser, input, '\n', 0, &line);

    if (found != LINE_WHOLE)
        return found == LINE_CUT ? RESP_MORE : broken(parser, "too big inline request");
    parser->steps += (uint32_t)line.size;
    while (line.size > 0) {
        size_t offset = parser->bytes.size;

        if (is_blank(line.bytes[0]))
            take(&line, 1);
        else if (take_word(&line, &parser->bytes))
            add_argument(parser, offset, parser->bytes.size - offset);
        else
            return broken(parser, "unbalanced quotes in request");
    }
    parser->announced = (uint32_t)resp_count(parser);
    parser->state = parser->announced > 0 ? RESP_AT_END : RESP_AT_START;
    return parser->announced > 0 ? RESP_COMMAND : RESP_MORE;
}

/* ---- arrays of bulk strings ---- */

static enum resp_event
in_count(struct resp_parser *parser, const struct resp_limits *limits, struct ftk_span *input)
{
    struct ftk_span line;
    enum line found = take_line(parser, input, '\r', 1, &line);
    int64_t count;

    if (found != LINE_WHOLE)
        return found == LINE_CUT ? RESP_MORE : broken(parser, "too big mbulk count string");
    take(&line, 1);
    if (!resp_number(line, &count) || count > INT32_MAX)
        return broken(parser, "invalid multibulk length");
    if (limits->guarded && count > (int64_t)RESP_GUARDED_COUNT_MAX)
        return broken(parser, "unauthenticated multibulk length");
    parser->announced = count > 0 ? (uint32_t)count : 0;
    parser->state = count > 0 ? RESP_IN_SIZE : RESP_AT_START;
    return RESP_MORE;
}

static enum resp_event
in_size(struct resp_parser *parser, const struct resp_limits *limits, struct ftk_span *input)
{
    struct ftk_span line;
    enum line found = take_line(parser, input, '\r', 1, &line);
    int64_t size;

    if (found != LINE_WHOLE)
        return found == LINE_CUT ? RESP_MORE : broken(parser, "too big bulk count string");
    if (line.bytes[0] != '$') {
        char reason[32];

        snprintf(reason, sizeof(reason), "expected '$', got '%c'",
                 line.bytes[0] != 0 ? line.bytes[0] : ' ');
        return broken(parser, reason);
    }
    take(&line, 1);
    if (!resp_number(line, &size) || size < 0 || size > (int64_t)RESP_BULK_MAX)
        return broken(parser, "invalid bulk length");
    if (limits->guarded && size > (int64_t)RESP_GUARDED_BULK_MAX)
        return broken(parser, "unauthenticated bulk length");
    add_argument(parser, parser->bytes.size, (size_t)size);
    parser->left = (uint32_t)size;
    parser->state = RESP_AT_BULK;
    return (size_t)size > limits->large_bytes ? RESP_LARGE : RESP_MORE;
}

static bool
is_diverted(const struct resp_parser *parser)
{
    return resp_argument(parser, resp_count(parser) - 1)->mark != 0;
}

static enum resp_event
at_bulk(struct resp_parser *parser, const struct resp_limits *limits)
{
    size_t kept = is_diverted(parser) ? 0 : parser->left;

    if (parser->arguments.size + parser->bytes.size + kept > limits->command_bytes)
        return broken(parser, "too big request");
    parser->state = RESP_IN_BULK;
    return RESP_MORE;
}

static enum resp_event
in_bulk(struct resp_parser *parser, const struct resp_limits *limits, struct ftk_span *input)
{
    bool diverted = is_diverted(parser);
    size_t room = diverted ? limits->piece_bytes - parser->piece.size : SIZE_MAX;
    struct ftk_span part = take(input, parser->left < room ? parser->left : room);

    ftk_buffer_add(diverted ? &parser->piece : &parser->bytes, part.bytes, part.size);
    parser->left -= (uint32_t)part.size;
    parser->piece_given = diverted && (parser->left == 0 || part.size == room);
    if (parser->left == 0) {
        parser->left = 2;
        parser->state = RESP_IN_BULK_END;
    }
    return parser->piece_given ? RESP_PIECE : RESP_MORE;
}

/* The two bytes behind a bulk string are skipped unseen, as Redis does. */
static enum resp_event
in_bulk_end(struct resp_parser *parser, struct ftk_span *input)
{
    parser->left -= (uint32_t)take(input, parser->left).size;
    if (parser->left > 0)
        return RESP_MORE;
    parser->state = resp_count(parser) < parser->announced ? RESP_IN_SIZE : RESP_AT_END;
    return parser->state == RESP_AT_END ? RESP_COMMAND : RESP_MORE;
}

/* ---- the parser ---- */

static enum resp_event
step(struct resp_parser *parser, const struct resp_limits *limits, struct ftk_span *input)
{
    switch (parser->state) {
    case RESP_AT_START:
        parser->state = input->bytes[0] == '*' ? RESP_IN_COUNT : RESP_IN_INLINE;
        return RESP_MORE;
    case RESP_IN_INLINE: return in_inline(parser, input);
    case RESP_IN_COUNT: return in_count(parser, limits, input);
    case RESP_IN_SIZE: return in_size(parser, limits, input);
    case RESP_AT_BULK: return at_bulk(parser, limits);
    case RESP_IN_BULK: return in_bulk(parser, limits, input);
    default: FTK_ASSERT(parser->state == RESP_IN_BULK_END); return in_bulk_end(parser, input);
    }
}

enum resp_event
resp_parse(struct resp_parser *parser, const struct resp_limits *limits, struct ftk_span *input)
{
    enum resp_event event = RESP_MORE;

    FTK_ASSERT(limits->piece_bytes > 0 && limits->command_bytes <= UINT32_MAX);
    parser->steps = 0;
    if (parser->state == RESP_AT_END || parser->state == RESP_BROKEN)
        return parser->state == RESP_AT_END ? RESP_COMMAND : RESP_ERROR;
    if (parser->piece_given)
        parser->piece.size = 0;
    parser->piece_given = false;
    while (event == RESP_MORE && (input->size > 0 || parser->state == RESP_AT_BULK)) {
        parser->steps++;
        event = step(parser, limits, input);
        if (parser->line.failed || parser->arguments.failed || parser->bytes.failed ||
            parser->piece.failed)
            event = broken(parser, "no memory for the request");
    }
    return event;
}

void
resp_divert(struct resp_parser *parser, uint64_t mark)
{
    FTK_ASSERT(parser->state == RESP_AT_BULK && parser->left > 0 && mark != 0);
    resp_argument(parser, resp_count(parser) - 1)->mark = mark;
}

void
resp_next(struct resp_parser *parser)
{
    FTK_ASSERT(parser->state == RESP_AT_END);
    parser->state = RESP_AT_START;
    parser->arguments.size = 0;
    parser->bytes.size = 0;
}

void
resp_trim(struct resp_parser *parser)
{
    struct ftk_buffer *buffers[] = {&parser->line, &parser->arguments, &parser->bytes,
                                    &parser->piece};

    if (parser->piece_given)
        parser->piece.size = 0;
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        if (buffers[i]->size == 0 && buffers[i]->bytes != NULL)
            ftk_buffer_release(buffers[i]);
}

void
resp_release(struct resp_parser *parser)
{
    ftk_buffer_release(&parser->line);
    ftk_buffer_release(&parser->arguments);
    ftk_buffer_release(&parser->bytes);
    ftk_buffer_release(&parser->piece);
    *parser = (struct resp_parser){0};
}

size_t
resp_held_bytes(const struct resp_parser *parser)
{
    return parser->line.capacity + parser->arguments.capacity + parser->bytes.capacity +
           parser->piece.capacity;
}
