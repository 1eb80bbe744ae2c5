/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_resp_parser.c -- any bytes give the same events at once and cut into parts, and
 * take memory only as they arrive.  Input: a byte that picks limits and cuts, then a client's
 * bytes.
 */
#include <stdlib.h>

#include "ftk/random.h"
#include "protocol/resp/resp_parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
note(struct resp_parser *parser, enum resp_event event, struct ftk_buffer *story)
{
    if (event != RESP_MORE)
        ftk_buffer_u8(story, (uint8_t)event);
    if (event == RESP_LARGE && resp_count(parser) % 2 == 1)
        resp_divert(parser, 1);
    if (event == RESP_PIECE)
        ftk_buffer_add(story, parser->piece.bytes, parser->piece.size);
    if (event == RESP_ERROR)
        ftk_buffer_printf(story, "%s", parser->error);
    if (event != RESP_COMMAND)
        return;
    require(resp_count(parser) > 0);
    for (size_t n = 0; n < resp_count(parser); n++) {
        struct ftk_span bytes = resp_bytes(parser, n);

        ftk_buffer_u64(story, bytes.size);
        ftk_buffer_add(story, bytes.bytes, bytes.bytes != NULL ? bytes.size : 0);
    }
    resp_next(parser);
}

/* cut_max 0: all at once. */
static void
tell(const struct resp_limits *limits, struct ftk_span text, size_t cut_max,
     struct ftk_buffer *story)
{
    struct resp_parser parser = {0};
    enum resp_event event = RESP_MORE;

    for (size_t at = 0; at < text.size && event != RESP_ERROR;) {
        size_t cut = cut_max > 0 ? 1 + ftk_random_at(text.size, at) % cut_max : text.size;
        struct ftk_span input = {text.bytes + at, cut < text.size - at ? cut : text.size - at};

        at += input.size;
        do
            note(&parser, event = resp_parse(&parser, limits, &input), story);
        while (event != RESP_MORE && event != RESP_ERROR);
        require(event == RESP_ERROR || input.size == 0);
        require(resp_held_bytes(&parser) <= 256 + 24 * at);
        resp_trim(&parser);
    }
    resp_release(&parser);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ftk_buffer whole = {0}, parts = {0};
    struct resp_limits limits = {.large_bytes = 6, .piece_bytes = 3};

    if (size == 0)
        return 0;
    limits.guarded = data[0] & 1;
    limits.command_bytes = data[0] & 2 ? 100 : 1u << 30;
    tell(&limits, (struct ftk_span){data + 1, size - 1}, 0, &whole);
    tell(&limits, (struct ftk_span){data + 1, size - 1}, 1 + (data[0] >> 2) % 16, &parts);
    require(whole.size == parts.size);
    require(whole.size == 0 || memcmp(whole.bytes, parts.bytes, whole.size) == 0);
    ftk_buffer_release(&whole);
    ftk_buffer_release(&parts);
    return 0;
}
