/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/text_file.h -- read a small text file, such as a configuration, however it was saved.
 *
 * ftk/text_decode.h lists the encodings.  The path may name a pipe.
 */
#ifndef FTK_TEXT_FILE_H
#define FTK_TEXT_FILE_H

#include "ftk/buffer.h"

/*
 * Read the whole file into an empty buffer, as UTF-8 with LF for each LF, CR LF or CR.
 *
 * Returns:
 *   FTK_INVALID  the file cannot be read or decoded, or its text exceeds `size_max` bytes
 *   FTK_NOMEM
 */
ftk_status ftk_text_file_read(const char *path, size_t size_max, struct ftk_buffer *text_out);

/* Read the first line, such as a password, as a string.  Returns the same errors, and FTK_INVALID
 * if the line is empty, contains a zero byte or does not fit. */
ftk_status ftk_text_file_first_line(const char *path, char *line_out, size_t capacity);

#endif
