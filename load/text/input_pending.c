/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_pending.c -- read decoded text, and find the whole records at its start. */
#include <string.h>

#include "load/text/input_chunks.h"

bool
input__ended(const struct load_input *input)
{
    return input->reshape.active ? input->reshape.ended : input->decoder.ended;
}

struct ftk_text
input__pending(const struct load_input *input)
{
    return (struct ftk_text){(const char *)input->pending.bytes + input->taken,
                             input->pending.size - input->taken};
}

ftk_status
input__pad(struct ftk_buffer *buffer)
{
    uint8_t *padding = ftk_buffer_reserve(buffer, INPUT_PADDING);

    if (padding != NULL)
        memset(padding, 0, INPUT_PADDING);
    return ftk_buffer_status(buffer);
}

ftk_status
input__fill(struct load_input *input, size_t size, bool once)
{
    struct ftk_buffer *pending = &input->pending;
    ftk_status rc = FTK_OK;

    if (!input->keeps && pending->size - input->taken < size && !input__ended(input)) {
        ftk_buffer_consume(pending, input->taken);
        input->dropped += input->taken;
        input->taken = 0;
    }
    while (rc == FTK_OK && pending->size - input->taken < size && !input__ended(input)) {
        size_t missing = size - (pending->size - input->taken);

        ftk_buffer_reserve(pending, missing + INPUT_PADDING);
        missing = missing > 4096 ? missing : 4096;
        rc = input->reshape.active ? input__reshape_read(input, missing)
                                   : ftk_decoder_read(&input->decoder, pending, missing);
        if (once)
            break;
    }
    if (input__pad(pending) != FTK_OK || rc == FTK_NOMEM)
        return input__too_long(input, FTK_NOMEM);
    return rc;
}

void
input__skip(struct load_input *input, size_t size)
{
    struct ftk_text text = {input__pending(input).bytes, size};

    input->body_place = input__advance(input->body_place, text, input->dialect.line_end);
    if (input->keeps_preamble)
        ftk_buffer_add(&input->preamble, text.bytes, size);
    input->body_offset += size;
    input->taken += size;
}

ftk_status
input__records_read(struct load_input *input, size_t window, size_t *size_out, bool *last_out)
{
    size_t limit = (size_t)input->options.record_bytes_max;
    bool prompt = input->options.batch != 0;
    ftk_status rc = prompt ? FTK_OK : input__fill(input, window, false);

    for (;;) {
        struct ftk_text text = input__pending(input);
        bool all = text.size <= window;

        *size_out = input->pending.failed ? 0 : text.size;
        *last_out = all && input__ended(input) && rc == FTK_OK;
        if (*last_out || input->pending.failed || (rc != FTK_OK && input->reshape.active))
            return rc; /* rewritten text has only whole records, and ends at its error */
        text.size = all ? text.size : window;
        if (input->format != INPUT_CSV)
            *size_out = input__json_cut(input, text);
        else if (rc == FTK_OK)
            *size_out = input__cut_above_totals(input, text);
        else
            *size_out = input__csv_cut(&input->dialect, text);
        if (*size_out > 0 || (rc != FTK_OK && all))
            return rc;
        if (text.size > limit + CHUNK_BYTES_MIN)
            return input__too_long(input, FTK_TOOBIG);
        if (text.size == window)
            window = window < limit / 2 ? 2 * window : limit + 2 * (size_t)CHUNK_BYTES_MIN;
        if (rc == FTK_OK)
            rc = input__fill(input, window, prompt && window <= CHUNK_BYTES);
    }
}
