/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_s3_xml.c -- replies of an S3 server: any bytes are refused or become elements,
 * which end with the root.  Input: the reply.
 */
#include <stdlib.h>
#include <string.h>

#include "utils/objects/s3_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ftk_buffer elements = {0};
    const char *last = NULL;
    ftk_status rc;

    if (s3_xml_load() != FTK_OK)
        abort();
    rc = s3_xml_parse((struct ftk_span){data, size}, &elements);
    for (struct s3_element element = {0}; s3_xml_next(&elements, &element);)
        last = element.path;
    if ((rc == FTK_OK) != (last != NULL) || (last != NULL && strrchr(last, '/') != last))
        abort();
    ftk_buffer_release(&elements);
    return 0;
}
