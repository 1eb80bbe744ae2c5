#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No code decides anything by an error's message; and the check can fail.
set -u
check=$KILN_SRC/tests/tidy/error_texts.sh
faults=0

# These only reword a message, except that SQLite reports its limits in no other way.
rewords='/(client_stream|client_sql_(statement|switches)|mirror_requests|sql_(names|errors|conflicts))\.c:'
rewords+='|/sql_indexes\.c:.*info\.name' # a provisional index's name becomes the statement's
# A node of 0.4.0 has no code for its lack of cursors, so two of its messages are reworded.
rewords+='|/client_rows\.c:.*CURSOR|/client_sql_cursor\.c:.*"in pages"'
if (cd "$KILN_SRC" && sh "$check" client batch replication protocol gigatest sql utils) |
    grep -vE "$rewords"; then
    echo "matches of an error's message, see above: use its status or code, or ask for the state"
    faults=1
fi

. "$KILN_SRC/tests/tidy/line_canary.sh"
canary bad '    if (strstr(kiln_client_error()->text, "is not an address") == NULL)'
canary bad '    return strncmp(error->data + 4, text, strlen(text)) == 0;'
canary bad '    if (strcmp(cause.text, "no such user") == 0)'
canary bad '    if (client__reply_is(reply, "NOTFOUND there is no database"))'
canary bad '    if (begins(text, "ERR max number of clients"))'
canary good '    if (client__reply_is(reply, "NOTLEADER"))'
canary good '    bool again = strcmp(error->text, last->text) == 0;'
canary good '    if (strstr(line, " - ") == NULL)'
exit $faults
