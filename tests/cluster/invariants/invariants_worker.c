/* SPDX-License-Identifier: Apache-2.0 */
/* The C client, for the class Worker of interfaces.py, which describes the requests. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kiln_client.h"

enum { WORD_COUNT_MAX = 16 };

static kiln_client *client;
static kiln_client_cursor *cursor;

/* Print the first column of each row of the next page.  The last page closes the cursor. */
static kiln_status
page_print(void)
{
    kiln_reply *page = NULL;
    kiln_status status = kiln_client_sql_next(cursor, &page);
    bool has_more = false;

    for (size_t i = 0; status == KILN_OK && i < page->count; i += 2) {
        const char *name = page->elements[i].data;
        const kiln_reply *value = &page->elements[i + 1];

        if (strcmp(name, "more") == 0)
            has_more = value->integer != 0;
        if (strcmp(name, "rows") != 0)
            continue;
        for (size_t row = 0; row < value->count; row++)
            printf("%lld ", (long long)value->elements[row].elements[0].integer);
    }
    kiln_client_reply_free(page);
    if (!has_more) {
        kiln_client_sql_close(cursor);
        cursor = NULL;
    }
    return status;
}

static kiln_status
batch_run(size_t count, const char *const *words)
{
    kiln_client_batch *batch = NULL;
    kiln_status status = kiln_client_batch_new(&batch);

    if (status == KILN_OK)
        status = kiln_client_batch_words(batch, count, words, NULL);
    if (status == KILN_OK)
        status = kiln_client_transact(client, batch, NULL, NULL);
    kiln_client_batch_free(batch);
    return status;
}

static kiln_status
request_run(size_t count, const char *const *words)
{
    kiln_status status = KILN_OK;

    if (strcmp(words[0], "sql") == 0)
        return kiln_client_sql(client, words[1], NULL, 0, NULL, NULL);
    if (strcmp(words[0], "begin") == 0) {
        status = kiln_client_sql_open(client, words[2], NULL, 0, NULL, &cursor);
        return status == KILN_OK ? page_print() : status;
    }
    if (strcmp(words[0], "finish") != 0)
        return batch_run(count, words);
    while (status == KILN_OK && cursor)
        status = page_print();
    return status;
}

int
main(int argc, char **argv)
{
    char line[1024];

    if (argc != 2 || kiln_client_open(argv[1], NULL, &client) != KILN_OK)
        return EXIT_FAILURE;
    while (fgets(line, sizeof(line), stdin)) {
        const char *words[WORD_COUNT_MAX] = {"", "", ""};
        size_t count = 0;
        char *rest = line;

        line[strcspn(line, "\n")] = 0;
        while (rest && count < WORD_COUNT_MAX)
            words[count++] = strsep(&rest, "\t");
        if (request_run(count, words) != KILN_OK)
            printf("! %s", kiln_client_error()->text);
        printf("\n");
        if (fflush(stdout) != 0)
            return EXIT_FAILURE;
    }
    kiln_client_close(client);
    return EXIT_SUCCESS;
}
