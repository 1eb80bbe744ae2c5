/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_reply.c -- replies as trees, and errors as replies. */
#include <stdarg.h>
#include <stdio.h>

#include "batch/batch_sql.h"
#include "client/client_internal.h"
#include "client/sql/client_sql_page.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_page.h"
#include "protocol/resp/resp_parse.h"

enum { DEPTH_MAX = 32, ERROR_BYTES = 512, DOUBLE_BYTES_MAX = 400 };

/* ---- errors ---- */

/* Codes that are not names of statuses.  A message keeps such a code. */
static const struct {
    const char *code;
    ftk_status status;
} codes[] = {
    {"ERR", FTK_INVALID},
    {"CROSSPARTITION", FTK_INVALID},
    {"WRONGPARTITION", FTK_INVALID},
    {"NOPERM", FTK_INVALID},
    {"NOAUTH", FTK_INVALID},
    {"NOFIELD", FTK_NOTFOUND},
    {"STALEMAP", FTK_STATE},
    {"OOM", FTK_NOSPACE},
    {"TOOOLD", FTK_IN_DOUBT},
    {"CRASHED", FTK_INTERNAL},
};

static ftk_status
code_status(const char *text)
{
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++)
        if (resp_code_is(client__text(text), codes[i].code))
            return codes[i].status;
    return FTK_OK;
}

static const char *
code_of(ftk_status status)
{
    return status == FTK_IN_DOUBT ? "UNKNOWN" : ftk_status_name(status);
}

static ftk_status
error_status(const char *text, const char **message_out)
{
    *message_out = text;
    for (ftk_status status = FTK_NOTFOUND; status <= FTK_INTERNAL; status++) {
        size_t size = strlen(code_of(status));

        if (resp_code_is(client__text(text), code_of(status)) && text[size] == ' ') {
            *message_out = text + size + 1;
            return status;
        }
    }
    return code_status(text) != FTK_OK ? code_status(text) : FTK_INVALID;
}

ftk_status
client_reply_status(const kiln_reply *reply)
{
    const char *message;
    ftk_status status;

    if (reply == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a reply");
    if (reply->type != KILN_REPLY_ERROR)
        return FTK_OK;
    status = error_status(reply->data, &message);
    return FTK_FAIL(status, "%s", message);
}

void
client_error_write(ftk_status status, struct resp_out out)
{
    struct ftk_error error;

    ftk_error_copy(&error, status);
    if (code_status(error.text) == status)
        resp_error(out, "%s", error.text);
    else
        resp_error(out, "%s %s", code_of(status), error.text);
}

kiln_reply *
client__reply_error(const char *format, ...)
{
    struct ftk_buffer bytes = {0};
    char text[ERROR_BYTES];
    kiln_reply *reply = NULL;
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    resp_error((struct resp_out){&bytes, true}, "%s", text);
    (void)client_reply_parse(ftk_buffer_span(&bytes), &reply);
    ftk_buffer_release(&bytes);
    return reply;
}

kiln_reply *
client__reply_too_big(size_t limit)
{
    return client__reply_error("TOOBIG the reply of a batch is limited to %zu bytes", limit);
}

void
client__reply_worst(const kiln_reply **worst, const kiln_reply *reply)
{
    static const char text[] = "UNKNOWN out of memory for a reply";
    static const kiln_reply missing = {
        .type = KILN_REPLY_ERROR, .status = KILN_IN_DOUBT, .data = text, .size = sizeof(text) - 1};

    if (reply == NULL)
        reply = &missing;
    if (reply->type == KILN_REPLY_ERROR &&
        (*worst == NULL || (reply->status == KILN_IN_DOUBT && (*worst)->status != KILN_IN_DOUBT)))
        *worst = reply;
}

/* ---- parsing: one pass counts the nodes, and a second fills them from a copy of the bytes ---- */

struct parser {
    struct ftk_reader reader;
    kiln_reply *nodes; /* NULL in the first pass */
    char *copy;        /* of the bytes */
    const uint8_t *start;
    size_t count;
};

static bool
line_read(struct parser *parser, struct ftk_span *line_out)
{
    struct ftk_span left = parser->reader.left;
    const uint8_t *end = left.size > 0 ? memchr(left.bytes, '\r', left.size) : NULL;

    *line_out = ftk_reader_span(&parser->reader, end != NULL ? (size_t)(end - left.bytes) : 0);
    ftk_reader_span(&parser->reader, 2);
    return end != NULL && !parser->reader.failed;
}

/* Most lines are a short size or count.  Their end is found without a search. */
static inline bool
number_read(struct parser *parser, int64_t *number_out)
{
    enum { DIGITS_MAX = 18 }; /* that cannot overflow */
    const struct ftk_span left = parser->reader.left;
    const size_t end = left.size < DIGITS_MAX ? left.size : DIGITS_MAX;
    struct ftk_span line;
    int64_t number = 0;

    for (size_t n = 0; n < end && (unsigned)(left.bytes[n] - '0') <= 9;) {
        number = 10 * number + (left.bytes[n++] - '0');
        if (n + 2 <= left.size && left.bytes[n] == '\r') {
            parser->reader.left = (struct ftk_span){left.bytes + n + 2, left.size - n - 2};
            *number_out = number;
            return true;
        }
        if (number == 0) /* a leading zero */
            break;
    }
    return line_read(parser, &line) && resp_number(line, number_out);
}

static inline void
text_set(const struct parser *parser, kiln_reply *node, kiln_reply_type type, struct ftk_span text)
{
    char *data;

    if (parser->nodes == NULL)
        return;
    data = parser->copy + (text.bytes - parser->start);
    data[text.size] = 0;
    node->type = type;
    node->data = data;
    node->size = text.size;
}

/* A status, an error, a double or a null. */
static bool
line_parse(struct parser *parser, kiln_reply *node, uint8_t type)
{
    char scratch[DOUBLE_BYTES_MAX];
    struct ftk_span line;
    const char *message;
    kiln_item item;

    if (!line_read(parser, &line))
        return false;
    if (parser->nodes == NULL || type == '_')
        return true;
    if (type == '+') {
        text_set(parser, node, KILN_REPLY_STATUS, line);
    } else if (type == '-') {
        text_set(parser, node, KILN_REPLY_ERROR, line);
        node->status = error_status(node->data, &message);
    } else {
        text_set(parser, node, KILN_REPLY_DOUBLE, line);
        if (line.size < sizeof(scratch) &&
            kiln_item_from_text(KILN_DOUBLE, node->data, line.size, scratch, &item) == KILN_OK)
            node->real = item.real;
    }
    return true;
}

/* A packed row becomes an array, whose doubles have no text. */
static bool
row_unpack(struct parser *parser, kiln_reply *row, struct ftk_span bytes)
{
    struct ftk_reader values = {.left = bytes};

    row->type = KILN_REPLY_ARRAY;
    row->elements = parser->nodes != NULL ? parser->nodes + parser->count : NULL;
    for (; values.left.size > 0 && !values.failed; row->count++, parser->count++) {
        const kiln_datum value = partition_datum_get(&values);
        kiln_reply node = {.type = KILN_REPLY_NULL, .data = ""};

        if (value.type == KILN_TEXT || value.type == KILN_BYTES) {
            text_set(parser, &node, value.type == KILN_TEXT ? KILN_REPLY_BYTES : KILN_REPLY_BLOB,
                     (struct ftk_span){value.data, value.size});
        } else if (value.type == KILN_DOUBLE) {
            node.type = KILN_REPLY_DOUBLE;
            node.real = value.real;
        } else if (value.type != KILN_DATUM_NULL) {
            node.type = value.type == KILN_DATETIME ? CLIENT_REPLY_INSTANT : KILN_REPLY_INT;
            node.integer = value.integer;
        }
        if (parser->nodes != NULL)
            parser->nodes[parser->count] = node;
    }
    return !values.failed;
}

/* A string that begins with its format. */
static bool
verbatim_parse(struct parser *parser, kiln_reply *node, uint64_t size)
{
    const struct ftk_span format = ftk_reader_span(&parser->reader, 4);
    const struct ftk_span text = ftk_reader_span(&parser->reader, size - format.size);

    ftk_reader_span(&parser->reader, 2);
    if (parser->reader.failed)
        return false;
    if (memcmp(format.bytes, BATCH_SQL_PACKED_FORMAT, 4) == 0)
        return row_unpack(parser, node, text);
    text_set(parser, node,
             memcmp(format.bytes, "bin:", 4) == 0 ? KILN_REPLY_BLOB : KILN_REPLY_BYTES, text);
    return true;
}

static inline bool
bulk_parse(struct parser *parser, kiln_reply *node, uint64_t size)
{
    const struct ftk_span bytes = ftk_reader_span(&parser->reader, size + 2);

    if (parser->reader.failed)
        return false;
    text_set(parser, node, KILN_REPLY_BYTES, (struct ftk_span){bytes.bytes, (size_t)size});
    return true;
}

/* Parse `count` values into the nodes from number `first` on. */
static bool /* NOLINTNEXTLINE(misc-no-recursion) */
nodes_parse(struct parser *parser, size_t first, size_t count, unsigned depth)
{
    static const kiln_reply null = {.type = KILN_REPLY_NULL, .data = ""};
    bool is_valid = count == 0 || depth < DEPTH_MAX;
    kiln_reply ignored;

    for (size_t i = first; i < first + count && is_valid; i++) {
        kiln_reply *node = parser->nodes != NULL ? &parser->nodes[i] : &ignored;
        const uint8_t type = ftk_reader_u8(&parser->reader);
        int64_t number;

        *node = null;
        if (type == '+' || type == '-' || type == ',' || type == '_') {
            is_valid = line_parse(parser, node, type);
        } else if (!number_read(parser, &number)) {
            is_valid = false;
        } else if (type == ':') {
            node->type = KILN_REPLY_INT;
            node->integer = number;
        } else if (number < 0) {
            continue; /* a null of RESP2 */
        } else if (type == '$') {
            is_valid = bulk_parse(parser, node, (uint64_t)number);
        } else if (type == '=') {
            is_valid = verbatim_parse(parser, node, (uint64_t)number);
        } else if (type == '*' || type == '%' || type == '~') {
            const size_t start = parser->count;

            node->type = type == '%' ? KILN_REPLY_MAP : KILN_REPLY_ARRAY;
            node->count = (size_t)number * (type == '%' ? 2 : 1);
            node->elements = parser->nodes != NULL ? parser->nodes + start : NULL;
            parser->count += node->count;
            is_valid = (uint64_t)number <= parser->reader.left.size &&
                       nodes_parse(parser, start, node->count, depth + 1);
        } else {
            is_valid = false;
        }
    }
    return is_valid;
}

ftk_status
client_reply_parse(struct ftk_span bytes, kiln_reply **reply_out)
{
    struct parser parser = {.reader = {.left = bytes}, .start = bytes.bytes, .count = 1};
    ftk_status rc;

    *reply_out = NULL;
    if (!nodes_parse(&parser, 0, 1, 0) || !ftk_reader_ended(&parser.reader))
        return FTK_FAIL(FTK_CORRUPT, "the reply is not valid RESP");
    FTK_TRY(ftk_alloc(parser.count * sizeof(kiln_reply) + bytes.size, (void **)&parser.nodes));
    parser.copy = memcpy(parser.nodes + parser.count, bytes.bytes, bytes.size);
    parser.reader.left = bytes;
    parser.count = 1;
    (void)nodes_parse(&parser, 0, 1, 0);
    *reply_out = parser.nodes;
out:
    return rc;
}

void
kiln_client_reply_free(kiln_reply *reply)
{
    ftk_free(reply);
}

/* ---- using trees ---- */

void
client_reply_write(const kiln_reply *reply, struct resp_out out) /* NOLINT(misc-no-recursion) */
{
    if (reply->type == KILN_REPLY_NULL)
        resp_null(out);
    else if (reply->type == KILN_REPLY_INT || reply->type == CLIENT_REPLY_INSTANT)
        resp_integer(out, reply->integer);
    else if (reply->type == KILN_REPLY_STATUS)
        resp_status(out, reply->data);
    else if (reply->type == KILN_REPLY_ERROR)
        resp_error(out, "%s", reply->data);
    else if (reply->type == KILN_REPLY_DOUBLE && reply->size == 0)
        batch_sql_double_write(out, reply->real);
    else if (reply->type == KILN_REPLY_DOUBLE && out.resp3)
        ftk_buffer_printf(out.buffer, ",%s\r\n", reply->data);
    else if (reply->type == KILN_REPLY_BLOB)
        resp_blob(out, (struct ftk_span){(const uint8_t *)reply->data, reply->size});
    else if (reply->type == KILN_REPLY_ARRAY)
        resp_array(out, reply->count);
    else if (reply->type == KILN_REPLY_MAP)
        resp_map(out, reply->count / 2);
    else
        resp_bulk(out, reply->data, reply->size);
    for (size_t i = 0; i < reply->count; i++)
        client_reply_write(&reply->elements[i], out);
}

const kiln_reply *
client_reply_find(const kiln_reply *map, const char *name)
{
    for (size_t i = 0; map != NULL && i + 1 < map->count; i += 2)
        if (map->elements[i].data != NULL && strcmp(map->elements[i].data, name) == 0)
            return &map->elements[i + 1];
    return NULL;
}

const kiln_error *
kiln_client_error(void)
{
    static thread_local kiln_error error;
    const struct ftk_error *last = client__error_last();

    error = (kiln_error){last->status, last->os_errno, last->file, last->line, last->text};
    return &error;
}

const char *
kiln_client_status_name(kiln_status status)
{
    return ftk_status_name(status);
}
