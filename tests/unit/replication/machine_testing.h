/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/machine_testing.h -- a state machine on either store, driven by lines of
 * text, and random commands for it.  The fuzz targets use it too, so it asserts and does not check.
 */
#ifndef TESTS_UNIT_MACHINE_TESTING_H
#define TESTS_UNIT_MACHINE_TESTING_H

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "kiln.h"
#include "replication/machine/machine_internal.h"
#include "tests/sim/cluster/store_memory.h"

#define MUST(call) FTK_ASSERT_SOUND((ftk_status)(call) == FTK_OK ? NULL : ftk_error_last()->text)
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

enum { RIG_SHARD = 1, RIG_START_MS = 1000000, WORDS_MAX = 24 };

struct rig {
    bool keeps_clients; /* its entries have ENTRY_VERSION_KEEPS */
    kiln_db *db;
    struct store *store;
    struct machine *machine;
    uint64_t index, term, now_ms;
    struct request_head head; /* of the requests that are made from text */
    struct ftk_buffer reply, shown;
};

static inline struct ftk_span
text_span(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

static inline bool
spans_equal(struct ftk_span a, struct ftk_span b)
{
    return ftk_bytes_compare(a.bytes, a.size, b.bytes, b.size) == 0;
}

/* On a kiln database at `path`, or with NULL in memory. */
static inline void
rig_open(struct rig *rig, const char *path)
{
    kiln_options options = KILN_OPTIONS_INIT;

    *rig = (struct rig){.term = 1, .now_ms = RIG_START_MS};
    options.flags = KILN_CREATE | KILN_EXTERNAL_LOG | KILN_NO_MONITOR; /* the heap is counted */
    options.cache_bytes = 32 << 20;
    if (path != NULL) {
        MUST(kiln_open(path, &options, &rig->db));
        MUST(store_kiln_open(rig->db, &rig->store));
    } else {
        MUST(store_memory_open(&rig->store));
    }
    MUST(machine_open(rig->store, &rig->machine));
}

static inline void
rig_close(struct rig *rig)
{
    machine_close(rig->machine);
    rig->store->ops->close(rig->store);
    if (rig->db != NULL)
        MUST(kiln_close(rig->db));
    ftk_buffer_release(&rig->reply);
    ftk_buffer_release(&rig->shown);
}

static inline struct machine_position
rig_position(struct rig *rig)
{
    struct machine_position position;

    MUST(machine_position(rig->machine, RIG_SHARD, &position, NULL));
    return position;
}

/* Adds all of the reply to *whole, and releases it. */
static inline void
reply_drain(struct machine_reply *reply, struct ftk_buffer *whole)
{
    ftk_buffer_add(whole, reply->bytes.bytes, reply->bytes.size);
    while (reply->rest != NULL) {
        MUST(machine_reply_next(reply));
        ftk_buffer_add(whole, reply->bytes.bytes, reply->bytes.size);
    }
    machine_reply_release(reply);
}

/* The start of a reply as one line: a blank for each line end, "." for what is not printable. */
static inline const char *
show(struct ftk_span bytes, struct ftk_buffer *shown)
{
    shown->size = 0;
    for (size_t n = 0; n < bytes.size && n < 1000; n++) {
        uint8_t byte = bytes.bytes[n];

        if (byte != '\r' && (byte != '\n' || n + 1 < bytes.size))
            ftk_buffer_u8(shown, byte == '\n' ? ' ' : byte < ' ' || byte > '~' ? '.' : byte);
    }
    ftk_buffer_u8(shown, 0);
    return (const char *)shown->bytes;
}

static inline const char *
rig_take(struct rig *rig, struct machine_reply *reply)
{
    rig->reply.size = 0;
    reply_drain(reply, &rig->reply);
    return show(ftk_buffer_span(&rig->reply), &rig->shown);
}

static inline bool
rig_is_blind_reply(const struct machine_reply *reply)
{
    return reply->bytes.size == strlen(REQUEST_BLIND_REPLY) &&
           memcmp(reply->bytes.bytes, REQUEST_BLIND_REPLY, reply->bytes.size) == 0;
}

/* One entry with the request, or with NULL a tick; the reply is the caller's. */
static inline struct machine_reply
rig_submit(struct rig *rig, struct ftk_buffer *request)
{
    struct machine_reply reply = {0}, *replies[] = {&reply};
    struct ftk_buffer bytes = {0};
    struct machine_entry entry = {RIG_SHARD, MACHINE_REQUESTS, ++rig->index,   rig->term,
                                  {0},       replies,          request != NULL};
    bool blind = request != NULL && request_is_blind(ftk_buffer_span(request));

    request_entry_begin(&bytes);
    if (request != NULL) {
        request_entry_add(&bytes, ftk_buffer_span(request));
        ftk_buffer_release(request);
    }
    request_entry_seal(&bytes, rig->now_ms, rig->index);
    request_entry_keep_clients(&bytes, rig->keeps_clients, true);
    entry.bytes = ftk_buffer_span(&bytes);
    MUST(machine_apply(rig->machine, &entry, 1));
    FTK_ASSERT(!blind || rig_is_blind_reply(&reply));
    ftk_buffer_release(&bytes);
    return reply;
}

/* These two release the request, and return the reply as it is shown; all of it is rig->reply. */
static inline const char *
rig_apply(struct rig *rig, struct ftk_buffer *request)
{
    struct machine_reply reply = rig_submit(rig, request);

    return rig_take(rig, &reply);
}

static inline const char *
rig_read(struct rig *rig, struct ftk_buffer *request)
{
    struct machine_reply reply = {0}, quick = {0};
    struct machine_read read = {ftk_buffer_span(request), &reply};
    uint64_t index;
    ftk_status rc;

    MUST(machine_read(rig->machine, RIG_SHARD, rig->now_ms, &read, &(size_t){1}, &index));
    FTK_ASSERT(index == rig->index);
    /* Each read of each test shows rule 14. */
    read.reply = &quick;
    rc = machine_read_nowait(rig->machine, RIG_SHARD, rig->now_ms, &read, 1, &index);
    FTK_ASSERT(rc == FTK_OK ? index == rig->index : rc == FTK_WOULDBLOCK && quick.bytes.size == 0);
    FTK_ASSERT(rc != FTK_OK || quick.bytes.size == reply.bytes.size);
    FTK_ASSERT(quick.bytes.size == 0 ||
               memcmp(quick.bytes.bytes, reply.bytes.bytes, quick.bytes.size) == 0);
    machine_reply_release(&quick);
    ftk_buffer_release(request);
    return rig_take(rig, &reply);
}

/* ---- commands as text ---- */

struct words {
    struct request_argument at[WORDS_MAX];
    size_t count;
};

/* Bytes that do not repeat within a chunk, nor from chunk to chunk. */
static inline struct ftk_span
noise(size_t size)
{
    static uint8_t bytes[1 << 20];
    static bool filled;

    for (size_t at = 0; !filled && at < sizeof(bytes); at += 8)
        ftk_put_le64(bytes + at, ftk_random_at(1, at));
    filled = true;
    FTK_ASSERT(size <= sizeof(bytes));
    return (struct ftk_span){bytes, size};
}

/* Words between blanks, up to a ";" or the end, which it returns.  '' is an empty word, #N is N
 * bytes of noise, and @N is stage N with the size N. */
static inline const char *
words_parse(const char *line, struct words *words_out)
{
    words_out->count = 0;
    for (line += strspn(line, " "); *line != '\0' && *line != ';'; line += strspn(line, " ")) {
        struct request_argument word = {{(const uint8_t *)line, strcspn(line, " ;")}, 0};
        size_t number = strtoul(line + 1, NULL, 10), size = word.bytes.size;

        if (line[0] == '#')
            word.bytes = noise(number);
        else if (line[0] == '@')
            word = (struct request_argument){{NULL, number}, number};
        else if (line[0] == '\'')
            word.bytes.size = 0;
        FTK_ASSERT(words_out->count < WORDS_MAX);
        words_out->at[words_out->count++] = word;
        line += size;
    }
    return line;
}

/* Commands with ";" behind each are a transaction; "watch KEY INDEX;" may come first. */
static inline void
request_of_line(struct request_head head, const char *line, struct ftk_buffer *request)
{
    head.flags |= strchr(line, ';') != NULL ? REQUEST_TRANSACTION : 0;
    request_begin(request, &head);
    while (*line != '\0') {
        struct words words;

        line = words_parse(line, &words);
        line += *line == ';';
        if (words.count == 3 && spans_equal(words.at[0].bytes, text_span("watch")))
            request_watch(request, words.at[1].bytes,
                          strtoull((const char *)words.at[2].bytes.bytes, NULL, 10));
        else if (words.count > 0)
            request_add(request, words.at, words.count);
    }
}

/* Through the log; a line that begins with "?" is read instead. */
__attribute__((format(printf, 2, 3))) static inline const char *
say(struct rig *rig, const char *format, ...)
{
    struct ftk_buffer request = {0};
    va_list arguments;
    char line[512];

    va_start(arguments, format);
    vsnprintf(line, sizeof(line), format, arguments);
    va_end(arguments);
    request_of_line(rig->head, line + (line[0] == '?'), &request);
    return line[0] == '?' ? rig_read(rig, &request) : rig_apply(rig, &request);
}

static inline void
rig_stage(struct rig *rig, uint64_t stage, struct ftk_span bytes)
{
    for (size_t at = 0; at < bytes.size; at += REQUEST_PIECE_BYTES) {
        struct ftk_buffer request = {0};

        request_piece(&request, stage, at,
                      (struct ftk_span){bytes.bytes + at,
                                        machine__min(bytes.size - at, REQUEST_PIECE_BYTES)});
        FTK_ASSERT(*rig_apply(rig, &request) == '\0');
    }
}

/* ---- snapshots ---- */

/* All chunks in a row: equal for equal states, to the last byte of every table. */
static inline void
rig_image(struct rig *rig, struct ftk_buffer *image)
{
    struct machine_position position;
    struct machine_export *export;

    MUST(machine_export_open(rig->machine, RIG_SHARD, &position, &export));
    for (bool last = false; !last;)
        MUST(machine_export_next(export, SIZE_MAX, image, &last));
    machine_export_close(export);
}

static inline bool
rigs_equal(struct rig *a, struct rig *b)
{
    struct ftk_buffer images[2] = {{0}};
    bool equal;

    rig_image(a, &images[0]);
    rig_image(b, &images[1]);
    equal = spans_equal(ftk_buffer_span(&images[0]), ftk_buffer_span(&images[1]));
    ftk_buffer_release(&images[0]);
    ftk_buffer_release(&images[1]);
    return equal;
}

static inline void
rig_copy(struct rig *from, struct rig *to, size_t bytes_aim)
{
    struct machine_position position;
    struct machine_export *export;
    struct ftk_buffer chunk = {0};

    MUST(machine_export_open(from->machine, RIG_SHARD, &position, &export));
    MUST(machine_import_begin(to->machine, RIG_SHARD));
    for (bool last = false; !last; chunk.size = 0) {
        MUST(machine_export_next(export, bytes_aim, &chunk, &last));
        MUST(machine_import_chunk(to->machine, RIG_SHARD, ftk_buffer_span(&chunk)));
    }
    MUST(machine_import_end(to->machine, RIG_SHARD));
    machine_export_close(export);
    ftk_buffer_release(&chunk);
    to->index = position.index;
}

/* ---- random commands ---- */

#define PICK(random, array) ((array)[ftk_random_below((random), COUNT_OF(array))])

/*
 * Adds a command of the form to *line.  Each word of a form that is in `pools` (pairs of a word and
 * its choices between "|") is replaced by one of its choices, whose words are replaced in turn.
 */
static inline void
form_expand(struct ftk_random *random, const char *const (*pools)[2], const char *form, size_t size,
            struct ftk_buffer *line)
{
    for (const char *end = form + size; form < end;) {
        size_t word = machine__min(strcspn(form, " "), (size_t)(end - form)), n = 0, choices = 1;
        const char *choice;

        while (pools[n][0] != NULL &&
               (strlen(pools[n][0]) != word || strncmp(pools[n][0], form, word) != 0))
            n++;
        choice = pools[n][1];
        for (const char *at = choice; at != NULL && *at != '\0'; at++)
            choices += *at == '|';
        for (uint64_t skip = ftk_random_below(random, choices); skip > 0; skip--)
            choice = strchr(choice, '|') + 1;
        if (choice != NULL)
            form_expand(random, pools, choice, strcspn(choice, "|"), line);
        else
            ftk_buffer_printf(line, "%.*s ", (int)word, form);
        form += word + 1;
    }
}

/* The forms that Redis has too.  Pools: K key, V value, N integer, T time, F float, P pattern. */
#define REDIS_FORMS                                                                                \
    "get K|set K V|set K V|SET K V SO|set K V SO SO|set K V SO SO SO|setnx K V|setex K T V|"       \
    "psetex K T V|getset K V|getdel K|getex K|getex K SO|getex K SO SO|mget K K K|mset K V K V|"   \
    "msetnx K V K V|append K V|append K V|strlen K|getrange K N N|substr K N N|setrange K O V|"    \
    "incr K|decr K|incrby K N|decrby K N|set K N|set K F|incrbyfloat K F|incrbyfloat K F|"         \
    "lcs K K|lcs K K LO|lcs K K idx LO LO|del K K|unlink K|exists K K K|touch K K|type K|"         \
    "rename K K|renamenx K K|copy K K|copy K K CO|copy K K CO CO|object OO K|expire K T|"          \
    "pexpire K T|expireat K T EO|pexpireat K T EO|pexpireat K T EO EO|expire K T EO|ttl K|pttl K|" \
    "expiretime K|pexpiretime K|persist K|keys P"

/* clang-format off */
#define REDIS_POOLS                                                                                \
    {"SO", "nx|XX|get|keepttl|persist|ex T|PX T|exat T|pxat T|other"},                             \
    {"EO", "nx|xx|GT|lt|other"},                                                                   \
    {"CO", "replace|REPLACE|db 0|db N|other"},                                                     \
    {"LO", "len|idx|withmatchlen|minmatchlen 2|minmatchlen N"},                                    \
    {"OO", "encoding|ENCODING|freq|other"},                                                        \
    {"N", "0|1|-1|2|-2|3|7|-7|20000|-20000|65535|65536|100000|-100000|9223372036854775807|"        \
          "-9223372036854775808|9223372036854775808|4294967296|01|+1|-0|1.0|''|x|-"},              \
    {"O", "0|1|5|16383|16384|65535|65536|140000|-1|536870912|x"},                                  \
    {"F", "0|1|0.1|-0.1|10.5|5.0e3|2e-2|.5|5.|+3|-0|1e17|1e-17|4.9e-18|123456789.123456789|1e4932|"\
          "-1e4932|1e4933|1e-4960|0x1.8p1|0x.1|0x|inf|-Infinity|nan|1e|1e+|.|''|1.2.3|1e30"},      \
    {"P", "*|*a|{t}?|{t}[a-c]|{t}[^a]|*[c-a]|{t}\\a|{t}[\\a]|{t}[ab|*[|*[]|*[^|{t}*\\|?*?*t*|''"}
/* clang-format on */

#endif
