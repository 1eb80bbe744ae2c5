/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_json_lines.c -- see kiln_json_lines.h. */
#include "utils/formats/kiln_json_lines.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

void
utils_json_lines_release(struct utils_json_lines *lines)
{
    free(lines->line);
}

ftk_status
utils_json_lines_read(struct utils_json_lines *lines, struct utils_reader *reader, bool *end_out)
{
    const char *text;
    ssize_t size;
    ftk_status rc;

    do {
        reader->line = lines->line_count + 1;
        reader->column = 1;
        size = getline(&lines->line, &lines->line_capacity, lines->in);
        *end_out = size < 0 || ferror(lines->in);
        if (*end_out && feof(lines->in) && !ferror(lines->in))
            return FTK_OK;
        if (*end_out)
            return FTK_FAIL(ftk_status_of_errno(errno), "%s", strerror(errno));
        text = lines->line;
        if (lines->line_count++ == 0 &&
            strncmp(text, "\xef\xbb\xbf", 3) == 0) { /* byte order mark */
            text += 3;
            size -= 3;
        }
    } while (strspn(text, " \t\r\n") >= (size_t)size);
    rc = utils_record_from_json(reader, text, (size_t)size - (text[size - 1] == '\n'));
    reader->line = lines->line_count;
    return rc;
}
