/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_query.c -- see client_query.h. */
#include "client/client_query.h"

uint32_t
client_query_partition(const struct partition_map *map, const struct ftk_span *words, size_t count)
{
    (void)map, (void)words, (void)count;
    return PARTITION_NONE;
}

ftk_status
client_query_operation(struct client_call *call, const struct ftk_span *words, size_t count,
                       struct resp_out out)
{
    (void)call, (void)words, (void)count, (void)out;
    return FTK_FAIL(FTK_UNSUPPORTED, "this read must name one partition");
}

ftk_status
client_query_sql(struct client_call *call, const struct ftk_span *arguments, size_t count,
                 struct resp_out out)
{
    return client_query_operation(call, arguments, count, out);
}
