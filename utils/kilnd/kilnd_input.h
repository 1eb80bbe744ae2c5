/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_input.h -- the input of a shell's next command, in a temporary file without a
 * name.
 *
 * An encrypted node encrypts the file with a key that exists only in memory.  The command then
 * reads a file in memory, or a socket if the input exceeds KILND_INPUT_MEMORY_MAX.
 */
#ifndef KILND_INPUT_H
#define KILND_INPUT_H

#include <stdio.h>

#include "ftk/buffer.h"
#include "ftk/temp_file.h"
#include "ftk/thread.h"

#define KILND_INPUT_MEMORY_MAX (32u << 20)

/* Set the first two members; the others start as zero.  One thread uses it. */
struct kilnd_input {
    const char *dir;
    bool encrypts;

    struct ftk_temp *held; /* NULL: there is no input */
    FILE *stream;
    struct ftk_thread feeder; /* decrypts to `socket` */
    int socket;
};

/* errors: FTK_NOSPACE, FTK_IO, FTK_NOMEM.  Only kilnd_input_end is legal after one. */
ftk_status kilnd_input_add(struct kilnd_input *input, struct ftk_span bytes);
/* The stream is borrowed until kilnd_input_end.  Without input it is empty. */
ftk_status kilnd_input_read(struct kilnd_input *input, FILE **stream_out);
/* Discard the input.  More may be added afterwards. */
void kilnd_input_end(struct kilnd_input *input);

#endif
