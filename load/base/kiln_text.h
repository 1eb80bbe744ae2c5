/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/base/kiln_text.h -- bytes as text: escaped, hexadecimal.
 *
 * Escaped: a backslash is \\, a tab \t, a line feed \n, a carriage return \r; other bytes below 20
 * and 7f are \xHH; all others stand for themselves.  What is read may have any byte as \xHH.
 */
#ifndef LOAD_KILN_TEXT_H
#define LOAD_KILN_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

#include "ftk/text.h"

void load_write_escaped(FILE *out, const void *data, size_t size);
void load_write_hex(FILE *out, const void *data, size_t size);
/* The same into memory, with room for LOAD_ESCAPED_MAX or 2 characters a byte; they return how
 * many characters it has become.  No zero byte follows. */
enum { LOAD_ESCAPED_MAX = 4 };
size_t load_put_escaped(char *text, const void *data, size_t size);
size_t load_put_hex(char *text, const void *data, size_t size);
/* The start of a value, escaped for a message.  Returns `shown`. */
enum { INPUT_SHOWN_MAX = LOAD_ESCAPED_MAX * 32 + 4 };
const char *input__show(char shown[INPUT_SHOWN_MAX], struct ftk_text value);

/* In place: text[0, size) to bytes; *size_out <= size of them.  false: malformed. */
bool load_read_escaped(char *text, size_t size, size_t *size_out);
bool load_read_hex(char *text, size_t size, size_t *size_out);

#endif
