/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_switches.c -- see client_sql_switches.h. */
#include "client/sql/client_sql_switches.h"

#include <stdlib.h>

#include "client/client_internal.h"
#include "internal/kiln_client_frontend.h"
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_switches.h"

/* Before the text's first write, a counter would see only the new session. */
static ftk_status
counters_check(const char *text)
{
    size_t used;

    if (sql_counter_find(text, text + strlen(text)) == NULL)
        return FTK_OK;
    for (kiln_sql_kind kind; (kind = kiln_sql_classify(text, &used)) != KILN_SQL_EMPTY;
         text += used) {
        struct sql_token end = sql_token_at(text);

        while (sql_token_is(end, ";"))
            end = sql_token_after(end);
        if (sql_token_defines(end) || sql_token_is(end, "PRAGMA"))
            continue;
        while (end.text < text + used && end.kind != SQL_END && !sql_token_is(end, "RETURNING"))
            end = sql_token_after(end);
        const char *counter = sql_counter_find(text, end.text);

        if (counter != NULL)
            return FTK_FAIL(FTK_INVALID,
                            "%s() cannot see an earlier call of a client; use the changes or the "
                            "last id of that call's result",
                            counter);
        if (kind == KILN_SQL_WRITES)
            break;
    }
    return FTK_OK;
}

ftk_status
client_sql_switches_add(const kiln_client *client, const char **text_inout, struct ftk_buffer *copy)
{
    const char *text = *text_inout;
    const bool has_pragma = sql_contains(text, "pragma");
    uint32_t switches = client->switches;
    char pragmas[SQL_SWITCHES_BYTES];
    const ftk_status rc = counters_check(text);

    if (rc != FTK_OK)
        return rc;
    if (has_pragma && (kiln_sql_traits(text) & KILN_SQL_ENDS_DEFERRING) != 0)
        return FTK_FAIL(FTK_INVALID, "PRAGMA defer_foreign_keys lasts for one call; put the "
                                     "statements that need it after it in the same text");
    if (switches != 0 && !has_pragma && !kiln_sql_text_writes(text))
        switches &= SQL_SWITCH_DIALECT;
    if (switches == 0)
        return FTK_OK;
    sql_switches_write(0, switches, pragmas);
    ftk_buffer_add(copy, pragmas, strlen(pragmas));
    ftk_buffer_add(copy, text, strlen(text) + 1);
    *text_inout = (const char *)copy->bytes;
    return ftk_buffer_status(copy);
}

ftk_status
client_sql_switches_hide(const char *text, const struct ftk_buffer *copy, ftk_status status,
                         kiln_reply *reply)
{
    static const char unit[] = "statement ";
    struct ftk_error error;
    size_t added = 0;
    char *rest;

    if (copy->size == 0)
        return status;
    for (size_t i = copy->size - strlen(text) - 1; i > 0; i--)
        added += copy->bytes[i - 1] == ';';
    if (status == FTK_OK && reply->count >= added) {
        reply->elements += added;
        reply->count -= added;
    }
    if (status == FTK_OK)
        return status;
    ftk_error_copy(&error, status);
    if (strncmp(error.text, unit, strlen(unit)) != 0)
        return status;
    const size_t number = strtoul(error.text + strlen(unit), &rest, 10);

    return number > added ? FTK_FAIL(status, "%s%zu%s", unit, number - added, rest) : status;
}

/* A setting before another statement has lasted only for the call. */
void
client_sql_switches_note(kiln_client *client, const char *text)
{
    uint32_t on = 0, off = 0;

    if (!sql_contains(text, "pragma"))
        return;
    for (size_t used; kiln_sql_classify(text, &used) != KILN_SQL_EMPTY; text += used) {
        const uint32_t bit = sql_switch_of(text);
        struct sql_setting setting;

        if (!sql_setting_read(text, &setting)) {
            on = off = 0;
        } else if (setting.is_on) {
            on |= bit;
            off &= ~bit;
        } else {
            on &= ~bit;
            off |= bit;
        }
    }
    if ((on & SQL_SWITCH_KEYS_ON) != 0)
        off |= SQL_SWITCH_KEYS_OFF;
    else if ((off & SQL_SWITCH_KEYS_ON) != 0)
        on |= SQL_SWITCH_KEYS_OFF;
    client->switches |= on;
    client->switches &= ~off;
}

const char *
kiln_client_pragmas(const kiln_client *client)
{
    static thread_local char text[SQL_SWITCHES_BYTES];

    sql_switches_write(0, client->switches, text);
    return text;
}
