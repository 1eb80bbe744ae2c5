/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_transfer.c -- kiln dump, kiln load: one line for a key, KEY tab VALUE, both
 * escaped or both hexadecimal (kiln_text.h).
 *
 * A dump begins and ends with a line without a tab, which no key can have:
 *
 *     #kiln dump 1 escaped        or hex
 *     KEY tab VALUE
 *     ...
 *     #end COUNT SUM              so many lines, and a sum over their keys and values
 *
 * so that load knows a dump that was cut or changed on its way, before it commits.  Lines from
 * elsewhere need neither.  load also reads the dumps of kiln_foreign.h.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "batch/batch_load.h"
#include "batch/export/export_read.h"
#include "ftk/checksum.h"
#include "ftk/text_decode.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_room.h"
#include "utils/base/kiln_terminal.h"
#include "load/base/kiln_text.h"
#include "load/base/load_interrupt.h"
#include "load/sink/load_sender.h"
#include "load/sink/load_spool.h"
#include "load/source/kiln_archive.h"
#include "utils/formats/kiln_foreign.h"
#include "utils/mirror/kiln_mirror.h"

#define MARK_BEGIN "#kiln dump "
#define MARK_VERSION "1 "
#define MARK_END "#end "

enum { PIECE_BYTES = 1 << 20, LINE_BYTES_DEFAULT = 64 << 20 };

/* Keys and values, in order: what the end mark says of them. */
struct contents {
    uint64_t count;
    uint64_t sum;
};

/* In pieces, so that a value adds the same whether it is at hand as a whole or not. */
static void
contents_add(struct contents *contents, const void *data, size_t size)
{
    const uint8_t *at = data;

    do {
        size_t n = size < PIECE_BYTES ? size : PIECE_BYTES;
        contents->sum = ftk_checksum(at, n, contents->sum + 1);
        at += n;
        size -= n;
    } while (size > 0);
}

/* ---- dump ----------------------------------------------------------------------------------- */

typedef void write_bytes(FILE *out, const void *data, size_t size);

struct dump {
    const struct utils_session *session;
    write_bytes *write;
    struct contents contents;
};

static void
dump_bytes(struct dump *dump, const void *data, size_t size)
{
    contents_add(&dump->contents, data, size);
    dump->write(stdout, data, size);
}

/* A value too large to be borrowed. */
static kiln_status
dump_large(struct dump *dump, kiln_slice key)
{
    const struct utils_session *session = dump->session;
    uint64_t size, offset = 0;
    size_t count = 0;
    char *piece = malloc(PIECE_BYTES);
    kiln_status status = KILN_NOMEM;

    if (piece != NULL)
        status = kiln_value_size(session->txn, session->coll, key.data, key.size, &size);
    for (; status == KILN_OK && offset < size; offset += count) {
        status = kiln_value_read(session->txn, session->coll, key.data, key.size, offset, piece,
                                 PIECE_BYTES, &count);
        if (status == KILN_OK)
            dump_bytes(dump, piece, count);
    }
    free(piece);
    return status;
}

static kiln_status
dump_item(struct dump *dump, kiln_cursor *cursor)
{
    kiln_slice key, value;
    kiln_status status = kiln_cursor_item(cursor, &key, NULL);

    if (status != KILN_OK)
        return status;
    dump_bytes(dump, key.data, key.size);
    putchar('\t');
    status = kiln_cursor_item(cursor, NULL, &value);
    if (status == KILN_OK)
        dump_bytes(dump, value.data, value.size);
    else if (status == KILN_TOOBIG && (status = kiln_cursor_item(cursor, &key, NULL)) == KILN_OK)
        status = dump_large(dump, key);
    if (status == KILN_OK) /* else load would take what is there of the value for all of it */
        putchar('\n');
    dump->contents.count++;
    return status;
}

static ftk_status
dump_pair(void *context, kiln_slice key, kiln_slice value)
{
    struct dump *dump = context;

    dump_bytes(dump, key.data, key.size);
    putchar('\t');
    dump_bytes(dump, value.data, value.size);
    putchar('\n');
    dump->contents.count++;
    return FTK_OK;
}

static kiln_status
dump_all(struct dump *dump)
{
    kiln_cursor *cursor = NULL;
    kiln_status status =
        kiln_cursor_open(dump->session->txn, dump->session->coll, KILN_CURSOR_SCAN, &cursor);

    if (status != KILN_OK)
        return status;
    while ((status = kiln_cursor_next(cursor)) == KILN_OK) {
        status = dump_item(dump, cursor);
        if (status == KILN_OK)
            status = utils_interrupt_status();
        if (status != KILN_OK || ferror(stdout))
            break;
    }
    kiln_cursor_close(cursor);
    return status == KILN_NOTFOUND ? KILN_OK : status;
}

int
utils_dump(const struct utils_call *call)
{
    bool hex = utils_given(call, UTILS_HEX);
    struct utils_session session;
    struct dump dump = {&session, hex ? load_write_hex : load_write_escaped, {0, 0}};
    kiln_status status;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    puts(hex ? MARK_BEGIN MARK_VERSION "hex" : MARK_BEGIN MARK_VERSION "escaped");
    if (session.mirror != NULL)
        status = utils_mirror_keys_visit(
            session.mirror,
            &(struct utils_keys){.limit = UINT64_MAX, .visit = dump_pair, .context = &dump});
    else
        status = dump_all(&dump);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    else
        printf(MARK_END "%" PRIu64 " %016" PRIx64 "\n", dump.contents.count, dump.contents.sum);
    return utils_end(call, &session, result);
}

/* ---- load ----------------------------------------------------------------------------------- */

struct load {
    const struct utils_call *call;
    struct utils_session *session; /* all zero with a spool */
    struct load_spool *spool;      /* for a replicated database; else NULL */
    struct ftk_buffer pairs;       /* entries of PAIRS that are not in the spool yet */
    uint32_t flags;                /* of PAIRS */
    uint64_t line; /* the one in hand, from 1; 0: none yet */
    uint64_t line_bytes_max;
    uint64_t table_line; /* the first that looks like a row of a table, or 0 */
    bool hex;
    bool marked; /* it is a dump: it has an end */
    bool ended;
    struct utils_foreign foreign;
    const char *collection;        /* the one in hand */
    bool opened;                   /* session->coll is that collection */
    char named[2 * KILN_NAME_MAX]; /* the collection for a database of mdb_dump */
    struct ftk_buffer databases;   /* the names of those so far, each with a zero byte */
    struct contents contents;
    uint64_t committed;
    uint64_t in_doubt; /* lines behind them, whose commit failed and may be there nevertheless */
};

static int
load_fail(const struct load *load, const char *words)
{
    uint64_t committed = load->committed, open = 0;

    if (load->session->mirror != NULL)
        open = utils_mirror_load_settle(load->session->mirror, &committed);
    if (open > 0)
        return utils_complain(load->call,
                              "line %" PRIu64 ": %s; %" PRIu64
                              " lines are committed, and any of the next %" PRIu64 " may be",
                              load->line, words, committed, open);
    if (load->in_doubt > 0)
        return utils_complain(load->call,
                              "line %llu: %s; %llu lines are committed, and the next %llu are "
                              "either all committed or all absent",
                              (unsigned long long)load->line, words,
                              (unsigned long long)load->committed,
                              (unsigned long long)load->in_doubt);
    return utils_complain(load->call, "line %llu: %s; %llu lines are committed",
                          (unsigned long long)load->line, words, (unsigned long long)committed);
}

static int
load_status(struct load *load, kiln_status status)
{
    const kiln_error *error = kiln_error_last();
    const char *words = error->status == status ? error->text : kiln_status_text(status);
    char *end;

    if (status == KILN_EXISTS && load->session->mirror != NULL) {
        load->line = utils_mirror_load_line(load->session->mirror);
        words = BATCH_PAIR_EXISTS;
    }
    if (load->spool != NULL && strncmp(words, "line ", strlen("line ")) == 0) { /* the leader's */
        load->line = strtoull(words + strlen("line "), &end, 10);
        words = end + strspn(end, ": ");
    }
    (void)load_fail(load, words);
    return utils_exit_of(load->call, status);
}

static bool
begins_with(const char *line, size_t size, const char *words)
{
    return size >= strlen(words) && memcmp(line, words, strlen(words)) == 0;
}

static bool
is(const char *line, size_t size, const char *words)
{
    return size == strlen(words) && begins_with(line, size, words);
}

/* The input is a dump: it is one transaction, and its lines may be as long as a pair needs. */
static void
load_mark(struct load *load)
{
    load->marked = true;
    if (!utils_given(load->call, UTILS_MAX_RECORD))
        load->line_bytes_max = LOAD_ESCAPED_MAX * ((uint64_t)KILN_KEY_MAX + KILN_VALUE_MAX) + 1;
}

/* The first line of a dump. */
static int
load_begin_mark(struct load *load, const char *line, size_t size)
{
    if (is(line, size, MARK_BEGIN MARK_VERSION "hex"))
        load->hex = true;
    else if (!is(line, size, MARK_BEGIN MARK_VERSION "escaped"))
        return load_fail(load, "this version does not support the dump's format");
    else if (load->hex)
        return load_fail(load, "the dump is escaped, not hexadecimal: omit --hex");
    load_mark(load);
    return UTILS_OK;
}

/* The last line of a dump; size without the line feed, which must be there. */
static int
load_end_mark(struct load *load, const char *line, size_t size, bool whole)
{
    char wanted[64];

    snprintf(wanted, sizeof(wanted), MARK_END "%" PRIu64 " %016" PRIx64, load->contents.count,
             load->contents.sum);
    if (!whole || !is(line, size, wanted))
        return load_fail(load, "the dump is damaged: its end marker does not match its contents");
    load->ended = true;
    return UTILS_OK;
}

static kiln_status
load_compress(const struct load *load)
{
    return utils_given(load->call, UTILS_COMPRESS)
               ? kiln_coll_compress(load->session->txn, load->session->coll, KILN_COMPRESS_ON)
               : KILN_OK;
}

/* End the operation with the pairs of the collection in hand.  It finds or creates that. */
static kiln_status
pairs_spool(struct load *load)
{
    const struct ftk_span collection = load_text(load->collection);
    char flags[LOAD_NUMBER_BYTES];
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&load->pairs));
    rc = LOAD_SPOOL_ADD(load->spool, load_text("PAIRS"), collection,
                        load_number(flags, load->flags), ftk_buffer_span(&load->pairs));
out:
    ftk_buffer_clear(&load->pairs);
    return rc;
}

static kiln_status
spool_begin(struct load *load)
{
    ftk_status rc = FTK_OK;

    if (load->opened)
        return rc;
    load->opened = true;
    FTK_TRY(pairs_spool(load));
    if (utils_given(load->call, UTILS_COMPRESS))
        rc = LOAD_SPOOL_ADD(load->spool, load_text("KEYCOMPRESS"), load_text(load->collection),
                            load_text("ON"));
out:
    return rc;
}

/* A load begins a transaction only when it has a line, so idle input blocks no other writer. */
static kiln_status
load_begin(struct load *load)
{
    struct utils_session *session = load->session;
    uint32_t flags = utils_given(load->call, UTILS_CREATE) ? KILN_COLL_CREATE : 0;
    kiln_status status;

    if (load->spool != NULL)
        return spool_begin(load);
    status = session->txn == NULL ? utils_txn_begin(session) : KILN_OK;
    if (status != KILN_OK || load->opened)
        return status;
    status = kiln_coll_open(session->txn, load->collection, flags, &session->coll);
    load->opened = status == KILN_OK;
    return status == KILN_OK ? load_compress(load) : status;
}

static kiln_status
pair_store(struct load *load, kiln_slice key, kiln_slice value)
{
    const struct utils_session *session = load->session;

    if (load->spool != NULL) {
        batch_entry_write(&load->pairs,
                          (struct batch_entry){BATCH_ENTRY_KEY, load->line, {key.data, key.size}});
        batch_entry_write(&load->pairs,
                          (struct batch_entry){BATCH_ENTRY_VALUE, 0, {value.data, value.size}});
        if (load->pairs.size >= LOAD_SPOOL_BATCH_BYTES)
            return pairs_spool(load);
        return ftk_buffer_status(&load->pairs);
    }
    if (session->mirror == NULL)
        return batch_pair_store(session->txn, session->coll, key, value, load->flags);
    if ((load->flags & BATCH_LOAD_REPLACES) != 0)
        return utils_mirror_key_load(session->mirror, load->collection, key, value);
    return utils_mirror_key_add(session->mirror, load->collection, key, value, load->line);
}

static int
load_pair(struct load *load, kiln_slice key, kiln_slice value)
{
    kiln_status status;

    load->contents.count++;
    if ((status = load_begin(load)) != KILN_OK)
        return load_status(load, status);
    status = pair_store(load, key, value);
    return status == KILN_OK ? UTILS_OK : load_status(load, status);
}

/* KEY tab VALUE, decoded in place. */
static int
load_item(struct load *load, char *line, size_t size, char *tab)
{
    bool (*decode)(char *, size_t, size_t *) = load->hex ? load_read_hex : load_read_escaped;
    size_t key_size, value_size;

    if (!load->marked && load->table_line == 0 &&
        (strchr(tab + 1, '\t') != NULL || (line[0] == '"' && tab[-1] == '"')))
        load->table_line = load->line;
    if (!decode(line, (size_t)(tab - line), &key_size) ||
        !decode(tab + 1, size - (size_t)(tab + 1 - line), &value_size))
        return load_fail(load, load->hex ? "not pairs of hexadecimal digits"
                                         : "invalid escape: a backslash must be followed by \\, "
                                           "t, n, r or xHH");
    contents_add(&load->contents, line, key_size);
    contents_add(&load->contents, tab + 1, value_size);
    return load_pair(load, (kiln_slice){line, key_size}, (kiln_slice){tab + 1, value_size});
}

/* A database of mdb_dump begins.  Its name replaces a * in the argument, and no two databases go
 * into one collection. */
static ftk_status
load_database(struct load *load)
{
    const char *pattern = load->call->arguments[1], *star = strchr(pattern, '*');
    const char *database = load->foreign.database, *names = (const char *)load->databases.bytes;

    if (star == NULL && load->databases.size > 0)
        return FTK_FAIL(FTK_INVALID,
                        "the dump has several databases, such as \"%.40s\" and \"%.40s\"; give '*' "
                        "as the collection to load each under its name",
                        names, database);
    for (size_t at = 0; at < load->databases.size; at += strlen(names + at) + 1)
        if (strcmp(names + at, database) == 0)
            return FTK_FAIL(FTK_INVALID, "the dump has the database \"%.40s\" twice", database);
    ftk_buffer_add(&load->databases, database, strlen(database) + 1);
    if (star == NULL || load->databases.failed)
        return ftk_buffer_status(&load->databases);
    if (load->session->mirror != NULL || database[0] == 0)
        return FTK_FAIL(FTK_INVALID, "%s; name the collection without a *",
                        database[0] == 0
                            ? "the database of the dump has no name"
                            : "a partitioned database loads one mdb_dump -s at a time");
    if (load->pairs.size > 0 && pairs_spool(load) != KILN_OK)
        return ftk_error_last()->status;
    snprintf(load->named, sizeof(load->named), "%.*s%s%s", (int)(star - pattern), pattern, database,
             star + 1);
    load->collection = load->named;
    load->opened = false;
    return load_begin(load); /* an empty database is created too */
}

static int
load_foreign(struct load *load, struct ftk_line line)
{
    struct utils_foreign_item item;
    ftk_status status;

    load->foreign.accepts_loss = utils_given(load->call, UTILS_ACCEPT_LOSS);
    status = utils_foreign_line(&load->foreign, line, &item);

    if (status == FTK_OK && item.database)
        status = load_database(load);
    if (status != FTK_OK)
        return load_status(load, status);
    return item.key.data != NULL ? load_pair(load, item.key, item.value) : UTILS_OK;
}

static int
load_line(struct load *load, struct ftk_line read)
{
    char *line = read.text, *tab;
    size_t size = read.size;
    bool whole = read.whole;

    if (!load->marked && load->contents.count == 0 &&
        (load->foreign.state = utils_foreign_detect(read)) != UTILS_FOREIGN_NONE)
        load_mark(load);
    if (load->foreign.state != UTILS_FOREIGN_NONE)
        return load_foreign(load, read);
    if (strspn(line, " ") == size || strspn(line, "\t") == size)
        return UTILS_OK;
    if (load->ended)
        return load_fail(load, "unexpected data after the end of the dump");
    tab = memchr(line, '\t', size);
    if (tab != NULL && load->marked && !whole)
        return load_fail(load, "the dump is truncated inside this line");
    if (tab != NULL)
        return load_item(load, line, size, tab);
    if (load->line == 1 && begins_with(line, size, MARK_BEGIN))
        return load_begin_mark(load, line, size);
    if (load->marked && begins_with(line, size, MARK_END))
        return load_end_mark(load, line, size, whole);
    return load_fail(load, strstr(line, " : ") != NULL
                               ? "there is no tab between key and value; the output of ldb is "
                                 "ambiguous without --hex"
                               : "there is no tab between key and value");
}

static int
load_commit(struct load *load)
{
    kiln_status status = load_begin(load);

    if (status == KILN_OK && load->spool != NULL && (status = pairs_spool(load)) == KILN_OK)
        status = load_spool_commit(load->spool, NULL);
    else if (status == KILN_OK)
        status = utils_txn_commit(load->session);
    if (status == KILN_FAILED || status == KILN_IN_DOUBT)
        load->in_doubt = load->contents.count - load->committed;
    if (status == KILN_OK)
        load->committed = load->contents.count;
    return status == KILN_OK ? UTILS_OK : load_status(load, status);
}

/* A dump, and whatever is loaded in the shell's transaction, is all or nothing without --batch. */
static bool
batch_is_full(const struct load *load)
{
    const bool is_nested =
        load->spool != NULL ? load->spool->outer != NULL : utils_in_shell_txn(load->session);

    return load->contents.count > load->committed &&
           load->contents.count % load->call->batch == 0 &&
           ((!load->marked && !is_nested) || utils_given(load->call, UTILS_BATCH)) && !load->ended;
}

/* Of a dump alone, whose keys ascend: other lines may put one key again and again. */
static uint64_t
dump_measure(FILE *in)
{
    struct export_key_before before = {.size = 0};
    size_t capacity = 0, key_size, value_size;
    char *line = NULL, *tab;
    ssize_t size = getline(&line, &capacity, in);
    bool hex = size > 0 && is(line, (size_t)size, MARK_BEGIN MARK_VERSION "hex\n");
    bool marked = hex || (size > 0 && is(line, (size_t)size, MARK_BEGIN MARK_VERSION "escaped\n"));
    bool (*decode)(char *, size_t, size_t *) = hex ? load_read_hex : load_read_escaped;
    uint64_t bytes = 0;

    while (marked && (size = getline(&line, &capacity, in)) > 0 && line[size - 1] == '\n' &&
           (tab = memchr(line, '\t', (size_t)size)) != NULL &&
           decode(line, (size_t)(tab - line), &key_size) && key_size <= KILN_KEY_MAX &&
           decode(tab + 1, (size_t)(line + size - tab) - 2, &value_size))
        bytes += export_key_bytes_new(&before, (kiln_slice){line, key_size}) + value_size;
    free(line);
    return bytes;
}

static int
load_room_check(const struct load *load)
{
    struct utils_need need = {.measure = dump_measure,
                              .batches = utils_given(load->call, UTILS_BATCH)};
    uint64_t count = 0;
    kiln_status status = KILN_OK;

    if (load->session->coll != 0)
        status = kiln_coll_count(load->session->txn, load->session->coll, &count);
    need.replaces = count > 0;
    if (status == KILN_OK && load->session->mirror == NULL)
        status = utils_room_check(load->call, load->session->db, need);
    return status == KILN_OK ? UTILS_OK : utils_fail(load->call, status, "0 lines are committed");
}

static int
load_read_fail(struct load *load, ftk_status status)
{
    char limit[FTK_NUMBER_TEXT_MAX];

    if (status == FTK_TOOBIG)
        status = FTK_FAIL(status, "%s (--max-record)", ftk_error_last()->text);
    if (status == FTK_NOMEM)
        status = FTK_FAIL(status,
                          "out of memory before the line reached the limit of %s "
                          "(--max-record)",
                          ftk_bytes_text(limit, load->line_bytes_max));
    return load_status(load, status);
}

static int
load_all(struct load *load)
{
    struct utils_progress progress = utils_progress_begin(load->call, "lines");
    struct ftk_decoder decoder;
    struct ftk_line line;
    ftk_status status;
    int result = UTILS_OK;

    if (ftello(stdin) >= 0) /* load_room_check may have read ahead: reposition the descriptor */
        fflush(stdin);
    status = ftk_decoder_open_packed(&decoder, fileno(stdin), load_archive_formats,
                                     load->call->values[UTILS_ENCODING]);
    while (result == UTILS_OK && status == FTK_OK) {
        status = ftk_decoder_line(&decoder, (size_t)load->line_bytes_max, &line);
        if (status == FTK_OK && line.text == NULL)
            break;
        load->line++;
        if (status == FTK_OK)
            result = utils_interrupted() ? load_fail(load, "interrupted") : load_line(load, line);
        utils_progress_of_input(&progress, load->line, false);
        if (result == UTILS_OK && batch_is_full(load))
            result = load_commit(load);
    }
    ftk_decoder_release(&decoder);
    utils_foreign_release(&load->foreign);
    ftk_buffer_release(&load->databases);
    if (result == UTILS_OK && status == FTK_OK)
        status = utils_foreign_end(&load->foreign);
    if (status != FTK_OK)
        result = load_read_fail(load, status);
    if (result == UTILS_OK)
        utils_progress_of_input(&progress, load->line, true);
    utils_progress_end(&progress);
    if (result == UTILS_OK && load->marked && !load->ended &&
        load->foreign.state == UTILS_FOREIGN_NONE)
        result = load_fail(load, "the dump is truncated: its end marker is missing");
    return result;
}

static int
load_answer(struct load *load)
{
    if (load->table_line != 0)
        fprintf(stderr,
                "note: line %" PRIu64 " has a second tab or a quoted key, which is stored "
                "as it is; kiln record load reads tables\n",
                load->table_line);
    utils_foreign_notes(&load->foreign, stderr);
    return utils_change_answer(load->call, "count", load->committed);
}

/* All is committed; what a close can still fail at changes nothing about that. */
static int
load_close(struct load *load)
{
    kiln_status status;

    utils_txn_abort(load->session);
    utils_compression_finish_or_warn(load->call, load->session);
    status = load->session->db_lent ? KILN_OK : kiln_close(load->session->db);
    if (status != KILN_OK)
        return utils_complain(load->call, "close: %s; %llu lines are committed",
                              kiln_error_last()->text, (unsigned long long)load->committed);
    return load_answer(load);
}

/* Reports an error, and returns an exit status. */
static int
options_take(struct load *load)
{
    static const struct ftk_number_rule line_rule = {FTK_NUMBER_SIZE, 1, 1ull << 36};
    const struct utils_call *call = load->call;

    load->collection = call->arguments[1];
    load->hex = utils_given(call, UTILS_HEX);
    load->line_bytes_max = LINE_BYTES_DEFAULT;
    load->flags |= utils_given(call, UTILS_REPLACE) ? BATCH_LOAD_REPLACES : 0;
    load->flags |= utils_given(call, UTILS_INSERT) ? BATCH_LOAD_INSERTS : 0;
    load->flags |= utils_given(call, UTILS_CREATE) ? BATCH_LOAD_CREATES : 0;
    if (!utils_number(call, UTILS_MAX_RECORD, line_rule, &load->line_bytes_max))
        return UTILS_USAGE;
    if (utils_given(call, UTILS_REPLACE) && utils_given(call, UTILS_INSERT))
        return utils_usage_fault(call, "--replace excludes --insert");
    return UTILS_OK;
}

int
utils_load(const struct utils_call *call)
{
    struct utils_session session;
    struct load load = {.call = call, .session = &session};
    const bool creates = utils_given(call, UTILS_CREATE);
    const bool pattern = strchr(call->arguments[1], '*') != NULL;
    kiln_status status;
    bool deferred; /* the transaction ends until there is a line */
    int result = options_take(&load);

    if (result != UTILS_OK)
        return result;
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    deferred = session.lent == NULL && session.mirror == NULL;
    status = deferred || pattern ? kiln_coll_open(session.txn, load.collection, 0, &session.coll)
                                 : load_begin(&load);
    if (status != KILN_OK && !(status == KILN_NOTFOUND && (pattern || (creates && deferred))))
        return utils_end_with(call, &session, status);
    result = load_room_check(&load);
    if (deferred)
        utils_txn_abort(&session);
    if (result == UTILS_OK)
        result = load_all(&load);
    if (result == UTILS_OK)
        result = load_commit(&load);
    return result == UTILS_OK ? load_close(&load) : utils_end(call, &session, result);
}

/* A missing collection is reported before the input is read. */
int
utils_load_remote(const struct utils_call *call, const struct utils_cluster *cluster)
{
    struct load_spool spool = {
        .client = cluster->client, .outer = cluster->outer, .timeout_ms = cluster->timeout_ms};
    struct load load = {.call = call, .session = &(struct utils_session){0}, .spool = &spool};
    int result = options_take(&load);
    kiln_status status;

    load_interrupt_set(utils_interrupted);
    if (result == UTILS_OK && !utils_given(call, UTILS_CREATE) &&
        strchr(load.collection, '*') == NULL) {
        (void)pairs_spool(&load); /* the commit returns its error */
        if ((status = load_spool_commit(&spool, NULL)) != KILN_OK)
            result = utils_fail(call, status, call->arguments[0]);
    }
    if (result == UTILS_OK)
        result = load_all(&load);
    if (result == UTILS_OK)
        result = load_commit(&load);
    load_spool_release(&spool);
    ftk_buffer_release(&load.pairs);
    return result == UTILS_OK ? load_answer(&load) : result;
}
