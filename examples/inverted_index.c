/* SPDX-License-Identifier: Apache-2.0 */
/* examples/inverted_index.c -- an application: which documents have all of these words. */
#include <ctype.h>
#include <inttypes.h>
#include <kiln.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: inverted_index DIR add              each line is a document\n"
    "       inverted_index DIR search WORD ...  the documents with all of the words\n"
    "       inverted_index DIR count WORD       how many documents have it\n";

enum { WORD_MAX = 100, LINE_BYTES = 65536 };

static kiln_txn *txn;
static kiln_coll documents, postings, counters;

/* False at the end of a list; ends the program at an error. */
static bool
more(kiln_status status)
{
    if (status == KILN_OK || status == KILN_NOTFOUND)
        return status == KILN_OK;
    fprintf(stderr, "inverted_index: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
must(kiln_status status)
{
    (void)more(status == KILN_NOTFOUND ? KILN_INVALID : status);
}

/* A posting is a key alone: the word, then the number of the document. */
static void
posting(kiln_key *key, const char *word, size_t word_size, uint64_t document)
{
    kiln_key_clear(key);
    must(kiln_key_bytes(key, word, word_size, 0));
    must(kiln_key_uint(key, document, 0));
}

static void
add(char *line)
{
    int64_t document;
    kiln_key key;

    if (strchr(line, '\n') == NULL && !feof(stdin)) {
        fputs("inverted_index: a line is too long or not text; nothing was added\n", stderr);
        exit(1);
    }
    must(kiln_counter_add(txn, counters, "documents", 9, 1, &document));
    kiln_key_clear(&key);
    must(kiln_key_uint(&key, (uint64_t)document, 0));
    must(kiln_put(txn, documents, key.data, key.size, line, strcspn(line, "\n"), 0));
    while (*line != 0) {
        size_t size = 0;
        for (; isalnum((unsigned char)line[size]); size++)
            line[size] = (char)tolower((unsigned char)line[size]);
        if (size > 0 && size <= WORD_MAX) {
            posting(&key, line, size, (uint64_t)document);
            must(kiln_put(txn, postings, key.data, key.size, "", 0, 0));
        }
        line += size > 0 ? size : 1;
    }
}

/* The first document from this one on that has the word; 0: there is none. */
static uint64_t
document_from(kiln_cursor *cursor, const char *word, uint64_t document)
{
    char found[KILN_KEY_MAX];
    kiln_slice rest;
    kiln_key key;
    size_t size;

    posting(&key, word, strlen(word), document);
    if (!more(kiln_cursor_seek(cursor, key.data, key.size)))
        return 0;
    must(kiln_cursor_item(cursor, &rest, NULL));
    must(kiln_key_read_bytes(&rest, 0, found, sizeof(found), &size));
    must(kiln_key_read_uint(&rest, 0, &document));
    return size == strlen(word) && memcmp(found, word, size) == 0 ? document : 0;
}

/* The words take turns to leap to the candidate, so a rare word skips most of a common one's. */
static void
search(char **words, int count)
{
    uint64_t candidate = 1, found;
    kiln_cursor *cursor;
    kiln_slice line;
    kiln_key key;
    int agree = 0;

    must(kiln_cursor_open(txn, postings, 0, &cursor));
    for (int i = 0; (found = document_from(cursor, words[i], candidate)) != 0;
         i = (i + 1) % count) {
        agree = found == candidate ? agree + 1 : 1;
        candidate = found;
        if (agree < count)
            continue;
        kiln_key_clear(&key);
        must(kiln_key_uint(&key, candidate++, 0));
        must(kiln_get(txn, documents, key.data, key.size, &line));
        printf("%" PRIu64 ":%.*s\n", found, (int)line.size, (const char *)line.data);
        agree = 0;
    }
    kiln_cursor_close(cursor);
}

static void
count_of(const char *word)
{
    kiln_key low, high;
    uint64_t count;

    kiln_key_clear(&low);
    must(kiln_key_bytes(&low, word, strlen(word), 0));
    must(kiln_key_prefix_end(&low, &high));
    must(kiln_range_count(txn, postings, &(kiln_slice){low.data, low.size},
                          &(kiln_slice){high.data, high.size}, &count));
    printf("%" PRIu64 "\n", count);
}

int
main(int argc, char **argv)
{
    kiln_options options = {.size = sizeof(options)};
    bool adds = argc == 3 && strcmp(argv[2], "add") == 0;
    static char line[LINE_BYTES];
    kiln_db *db;

    if (!adds && !(argc >= 4 && strcmp(argv[2], "search") == 0) &&
        !(argc == 4 && strcmp(argv[2], "count") == 0))
        return fputs(usage, stderr), 2;
    for (int i = 3; i < argc; i++) /* as the postings have them */
        for (char *letter = argv[i]; *letter != 0; letter++)
            *letter = (char)tolower((unsigned char)*letter);
    /* A secondary searches what was there before, while another process adds. */
    options.flags = adds ? KILN_CREATE : KILN_SECONDARY;
    must(kiln_open(argv[1], &options, &db));
    must(kiln_txn_begin(db, adds ? KILN_WRITE : KILN_READ, &txn));
    must(kiln_coll_open(txn, "documents", adds ? KILN_COLL_CREATE : 0, &documents));
    must(kiln_coll_open(txn, "postings", adds ? KILN_COLL_CREATE : 0, &postings));
    must(kiln_coll_open(txn, "counters", adds ? KILN_COLL_CREATE : 0, &counters));
    while (adds && fgets(line, sizeof(line), stdin) != NULL)
        add(line);
    if (strcmp(argv[2], "search") == 0)
        search(argv + 3, argc - 3);
    if (strcmp(argv[2], "count") == 0)
        count_of(argv[3]);
    must(kiln_txn_commit(txn));
    must(kiln_close(db));
    return 0;
}
