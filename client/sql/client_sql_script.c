/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_script.c -- binds the parameters of a script's statement. */
#include "client/sql/client_sql_script.h"

#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

static kiln_item
item_of(kiln_datum value)
{
    kiln_item item = {.type = (kiln_type)value.type};

    if (value.type == KILN_TEXT || value.type == KILN_BYTES)
        item.data = (kiln_slice){value.data, value.size};
    else if (value.type == KILN_DOUBLE)
        item.real = value.real;
    else
        item.integer = value.integer;
    return item;
}

/* The errors before the call leave the session's transaction open. */
ftk_status
client_session_run(kiln_client_session *session, struct client_statement *statement)
{
    struct sql_token *names = NULL;
    kiln_item *items = NULL;
    kiln_reply *reply = NULL;
    size_t count = 0;
    ftk_status rc;

    if (strlen(statement->text) > KILN_SQL_UNTRUSTED_TEXT_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                        KILN_SQL_UNTRUSTED_TEXT_MAX);
    if (statement->parameter != NULL)
        FTK_TRY(client_sql_parameters_find(statement->text, &names, &count));
    FTK_TRY(FTK_NEW_ARRAY(&items, count + 1));
    for (size_t i = 0; i < count; i++) {
        char name[SQL_NAME_BYTES];
        kiln_datum value;

        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)names[i].size, names[i].text);
        FTK_TRY(statement->parameter(statement->context, names[i].size > 0 ? name : NULL, &value));
        items[i] = item_of(value);
    }
    if (count == 0)
        statement->flags &= ~(uint32_t)BATCH_SQL_WORDS;
    rc = client__session_call(session, statement, items, count, &reply);
out:
    kiln_client_reply_free(reply);
    sqlite3_free(names);
    ftk_free(items);
    return rc;
}
