/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_reply.c -- KILN.SQL on a partitioned database. */
#include "client/client_query.h"

ftk_status
client_query_sql(struct client_call *call, const struct ftk_span *arguments, size_t count,
                 struct resp_out out)
{
    (void)call, (void)arguments, (void)count, (void)out;
    return FTK_FAIL(FTK_UNSUPPORTED, "SQL cannot read all partitions; name one, as in shop.3");
}
