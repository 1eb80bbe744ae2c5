/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_monitor.c -- requests and status pages.  The input is taken for a request, whose
 * verdict must not depend on how its bytes come, and for the beginning of a page, whose checksum is
 * made right: what is accepted has texts that end, and is written and read back as it was.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "ftk/checksum.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
request_try(const uint8_t *data, size_t size)
{
    struct monitor_request request;
    ftk_status rc = monitor__request_decode(data, size, &request);

    if (rc != FTK_OK || request.code == 0) {
        require(request.code == 0);
        require(rc != FTK_OK || size < CONTROL_REQUEST_MAX); /* there is room for what must come */
        return;
    }
    require(request.code <= CONTROL_LAST && size <= CONTROL_REQUEST_MAX);
    if (request.code == CONTROL_GET) {
        require(CONTROL_BODY + strlen(request.collection) + 1 + request.key.size == size);
        require((const uint8_t *)request.key.data + request.key.size == data + size);
    }
    for (size_t part = 0; part < size; part++)
        require(monitor__request_decode(data, part, &request) == FTK_OK && request.code == 0);
}

static void
page_try(const uint8_t *data, size_t size)
{
    static struct monitor_page page, again;
    uint8_t bytes[STATUS_BYTES] = {0};

    (void)monitor__page_decode(data, size, &page);
    memcpy(bytes, data, size < sizeof(bytes) ? size : sizeof(bytes));
    ftk_put_le64(bytes + STATUS_CHECKSUM,
                 ftk_checksum(bytes + STATUS_TIME, STATUS_BYTES - STATUS_TIME,
                              ftk_get_le32(bytes + STATUS_STAT_COUNT)));
    if (monitor__page_decode(bytes, sizeof(bytes), &page) != FTK_OK)
        return;
    require(strlen(page.report.program) < sizeof(page.report.program));
    require(strlen(page.report.reader_label) < sizeof(page.report.reader_label));
    require(strlen(page.report.rfl_dir) < sizeof(page.report.rfl_dir));
    monitor__page_encode(&page, bytes);
    require(monitor__page_decode(bytes, sizeof(bytes), &again) == FTK_OK);
    require(memcmp(&page, &again, sizeof(page)) == 0);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    request_try(data, size);
    if (size > 0)
        page_try(data, size);
    return 0;
}
