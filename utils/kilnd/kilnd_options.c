/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_options.c -- the table of options, and its readers. */
#include "utils/kilnd/kilnd_options.h"

#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/open/secret.h"
#include "ftk/mem.h"
#include "ftk/number.h"
#include "ftk/text_file.h"
#include "replication/host/kilnd_address.h"

#define PEER_PORT_DISTANCE 10000u
#define DAY_MS UINT64_C(86400000)
#define BLANKS " \t\r"
#define NO_BREAK_SPACE "\xc2\xa0" /* comes with text that is copied from a web page */
#define LINE_MAX_BYTES (2 * KILND_VALUE_MAX)

/* A SWITCH is a choice of "no|yes", and on the command line its name alone means yes. */
enum kind { FLAG, PATH, ADDRESS, NUMBER, CHOICE, SWITCH };

struct row {
    const char *name;
    enum kind kind;
    const char *shape;   /* of the value; of a choice its words, between bars */
    const char *initial; /* NULL: none, or one that is derived */
    const char *help;
    struct ftk_number_rule rule;
};

/* clang-format off */
static const struct row rows[KILND_OPTIONS] = {
    [KILND_DIR] = {"dir", PATH, "DIR", NULL,
        "data directory; created if it is missing", {0}},
    [KILND_LISTEN] = {"listen", ADDRESS, "HOST:PORT", "127.0.0.1:7379",
        "address for client connections", {0}},
    [KILND_PEER_LISTEN] = {"peer-listen", ADDRESS, "HOST:PORT", NULL,
        "address for peer connections (the host of listen, its port + 10000)", {0}},
    [KILND_ANNOUNCE] = {"announce", ADDRESS, "HOST:PORT", NULL,
        "address to which clients are redirected (listen)", {0}},
    [KILND_PEER_ANNOUNCE] = {"peer-announce", ADDRESS, "HOST:PORT", NULL,
        "address that other nodes connect to (peer-listen)", {0}},
    [KILND_HTTP_LISTEN] = {"http-listen", ADDRESS, "HOST:PORT", NULL,
        "serve Prometheus metrics and a status page on this address", {0}},
    [KILND_CACHE] = {"cache", NUMBER, "SIZE", NULL,
        "page cache size (a quarter of the memory)", {FTK_NUMBER_SIZE, 8 << 20, UINT64_C(1) << 44}},
    [KILND_HEARTBEAT] = {"heartbeat", NUMBER, "TIME", "50ms",
        "interval between the leader's heartbeats", {FTK_NUMBER_TIME, 1, 60000}},
    [KILND_ELECTION] = {"election", NUMBER, "TIME", "300ms",
        "time without a heartbeat before an election", {FTK_NUMBER_TIME, 10, 600000}},
    [KILND_LOG_MAX] = {"log-max", NUMBER, "SIZE", "1g",
        "log size retained for lagging members", {FTK_NUMBER_SIZE, 1024, UINT64_C(1) << 44}},
    [KILND_SNAPSHOT_RATE] = {"snapshot-rate", NUMBER, "SIZE", "64m",
        "snapshot bytes sent per second", {FTK_NUMBER_SIZE, 1024, UINT64_C(1) << 40}},
    [KILND_REPAIR_AFTER] = {"repair-after", NUMBER, "TIME", "10m",
        "re-create the partition copies of a node that is down this long; 0: never",
        {FTK_NUMBER_TIME, 0, UINT64_C(365) * 24 * 3600 * 1000}},
    [KILND_PASSWORD_FILE] = {"password-file", PATH, "FILE", NULL,
        "file whose first line is the client password", {0}},
    [KILND_KEY_FILE] = {"key-file", PATH, "FILE", NULL,
        "encrypt all data on disk with the key in this file; the same on all nodes", {0}},
    [KILND_PASSPHRASE_FILE] = {"passphrase-file", PATH, "FILE", NULL,
        "the same with the passphrase in the first line of this file", {0}},
    [KILND_FALLBACK_KEY_FILE] = {"fallback-key-file", PATH, "FILE", NULL,
        "a second key that is accepted, while the cluster changes its key", {0}},
    [KILND_FALLBACK_PASSPHRASE_FILE] = {"fallback-passphrase-file", PATH, "FILE", NULL,
        "the same with a passphrase", {0}},
    [KILND_TLS_CA] = {"tls-ca", PATH, "FILE", NULL,
        "use TLS, and accept only certificates from this CA", {0}},
    [KILND_TLS_CERT] = {"tls-cert", PATH, "FILE", NULL,
        "this node's certificate, which names its hosts", {0}},
    [KILND_TLS_KEY] = {"tls-key", PATH, "FILE", NULL,
        "private key of that certificate", {0}},
    /* In the order of enum kilnd_tls_clients. */
    [KILND_TLS_CLIENTS] = {"tls-clients", CHOICE, "no|yes|mutual", NULL,
        "whether clients use TLS, and with mutual a certificate too (yes with tls-ca)", {0}},
    [KILND_INSECURE] = {"insecure", SWITCH, "no|yes", "no",
        "serve addresses other than loopback without TLS or authentication", {0}},
    [KILND_CROSS_SLOT] = {"cross-slot", CHOICE, "no|yes", "no",
        "allow keys of several hash slots in one command", {0}},
    [KILND_FORWARD] = {"forward", CHOICE, "no|yes", "yes",
        "forward commands of clients without cluster support to the leader", {0}},
    [KILND_CLIENTS_MAX] = {"clients-max", NUMBER, "N", "10000",
        "maximum number of client connections", {FTK_NUMBER_COUNT, 1, 1000000}},
    [KILND_TRANSACTIONS_MAX] = {"transactions-max", NUMBER, "N", "1000",
        "maximum number of open transactions of SQL sessions", {FTK_NUMBER_COUNT, 1, 100000}},
    [KILND_IDLE_TIMEOUT] = {"idle-timeout", NUMBER, "TIME", "60s",
        "roll back a transaction that waits this long for its client",
        {FTK_NUMBER_TIME, 1, 7 * DAY_MS}},
    [KILND_STATEMENT_TIMEOUT] = {"statement-timeout", NUMBER, "TIME", "5m",
        "stop a statement of a SQL session after this time", {FTK_NUMBER_TIME, 1, 7 * DAY_MS}},
    [KILND_SLOW_STATEMENT] = {"slow-statement", NUMBER, "TIME", "1s",
        "log the statements that take this long; 0: none", {FTK_NUMBER_TIME, 0, 7 * DAY_MS}},
    [KILND_READ_THREADS] = {"read-threads", NUMBER, "N", "4",
        "threads that serve reads", {FTK_NUMBER_COUNT, 1, 256}},
    /* In the order of enum ftk_log_level. */
    [KILND_LOG_LEVEL] = {"log-level", CHOICE, "error|warning|info|debug", "info",
        "level of the messages written to stderr", {0}},
    [KILND_CONFIG] = {"config", PATH, "FILE", NULL,
        "read the options above from \"name value\" lines; the command line overrides them", {0}},
    [KILND_NEW] = {"new", FLAG, "", NULL,
        "create a new one-node cluster; without it, a new node waits to be added", {0}},
    [KILND_HELP] = {"help", FLAG, "", NULL, "print this help", {0}},
    [KILND_VERSION] = {"version", FLAG, "", NULL, "print the version", {0}},
};
/* clang-format on */

const char *
kilnd_option_name(enum kilnd_option option)
{
    FTK_ASSERT(option < KILND_OPTIONS);
    return rows[option].name;
}

/* KILND_OPTIONS: there is none. */
static enum kilnd_option
option_find(const char *name, size_t size)
{
    enum kilnd_option option = 0;

    while (option < KILND_OPTIONS &&
           (strlen(rows[option].name) != size || memcmp(rows[option].name, name, size) != 0))
        option++;
    return option;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool
needs_value(const struct row *row)
{
    return row->kind != FLAG && row->kind != SWITCH;
}

static bool
choice_find(const char *words, const char *text, uint64_t *place_out)
{
    for (*place_out = 0;; ++*place_out) {
        size_t size = strcspn(words, "|");

        if (size == strlen(text) && memcmp(words, text, size) == 0)
            return true;
        if (words[size] == '\0')
            return false;
        words += size + 1;
    }
}

void
kilnd_options_set_number(struct kilnd_options *options, enum kilnd_option option, uint64_t number)
{
    const struct row *row = &rows[option];
    struct kilnd_value *value = &options->at[option];

    FTK_ASSERT(row->kind == NUMBER && number >= row->rule.min && number <= row->rule.max);
    value->number = number;
    snprintf(value->text, sizeof(value->text), "%" PRIu64 "%s", number,
             row->rule.kind == FTK_NUMBER_TIME ? "ms" : "");
}

/* `where` stands before the option's name in an error. */
static ftk_status
option_take(struct kilnd_options *options, enum kilnd_option option, const char *text,
            enum kilnd_source source, const char *where)
{
    const struct row *row = &rows[option];
    struct kilnd_value *value = &options->at[option];
    char error[FTK_NUMBER_ERROR_MAX];
    struct kilnd_address address;
    uint64_t number = row->kind == FLAG;

    if (row->kind == FLAG && text[0] != '\0')
        return FTK_FAIL(FTK_INVALID, "%s%s takes no value", where, row->name);
    if (row->kind != FLAG && text[0] == '\0')
        return FTK_FAIL(FTK_INVALID, "%s%s needs a value: %s", where, row->name, row->shape);
    if (strlen(text) >= sizeof(value->text))
        return FTK_FAIL(FTK_INVALID, "%s%s: the value is too long", where, row->name);
    if (row->kind == NUMBER && !ftk_number_parse(&row->rule, text, &number, error))
        return FTK_FAIL(FTK_INVALID, "%s%s: %s", where, row->name, error);
    if ((row->kind == CHOICE || row->kind == SWITCH) && !choice_find(row->shape, text, &number))
        return FTK_FAIL(FTK_INVALID, "%s%s: \"%.60s\" is not one of %s", where, row->name, text,
                        row->shape);
    if (row->kind == ADDRESS && !kilnd_address_parse(text, &address))
        return FTK_FAIL(FTK_INVALID,
                        "%s%s: \"%.60s\" is not an address such as 10.0.0.1:7379 or [::1]:7379",
                        where, row->name, text);
    if (source < value->source)
        return FTK_OK;
    value->source = source;
    value->number = number;
    memcpy(value->text, text, strlen(text) + 1);
    if (row->kind == NUMBER)
        kilnd_options_set_number(options, option, number);
    return FTK_OK;
}

void
kilnd_options_init(struct kilnd_options *options)
{
    memset(options, 0, sizeof(*options));
    for (enum kilnd_option option = 0; option < KILND_OPTIONS; option++) {
        if (rows[option].initial != NULL) {
            ftk_status rc =
                option_take(options, option, rows[option].initial, KILND_BY_DEFAULT, "");

            FTK_ASSERT(rc == FTK_OK);
        }
    }
}

/* ---- the command line ------------------------------------------------------------------------ */

enum { GETOPT_FIRST = 256 }; /* what getopt_long returns for the first option */

/* An option that getopt_long has returned; `word` is where it begins on the command line. */
static ftk_status
argument_take(struct kilnd_options *options, int returned, const char *word)
{
    int option = (returned == ':' ? optopt : returned) - GETOPT_FIRST;
    const char *text = returned != ':' && optarg != NULL ? optarg : "";

    /* Abbreviations are refused: a new option could make them ambiguous. */
    if (option < 0 || strcspn(word, "=") != 2 + strlen(rows[option].name))
        return FTK_FAIL(FTK_INVALID, "\"%.*s\" is not an option", (int)strcspn(word, "="), word);
    if (strchr(word, '=') == NULL && strncmp(text, "--", 2) == 0)
        text = ""; /* "--dir --new" lacks a directory */
    if (rows[option].kind == SWITCH && strchr(word, '=') == NULL)
        text = "yes";
    return option_take(options, (enum kilnd_option)option, text, KILND_BY_ARGUMENT, "--");
}

ftk_status
kilnd_options_take_arguments(struct kilnd_options *options, int count, const char *const *arguments)
{
    struct option known[KILND_OPTIONS + 1] = {{0}};
    const char **argv = NULL;
    int returned, at = 1;
    ftk_status rc;

    for (int i = 0; i < KILND_OPTIONS; i++)
        known[i] = (struct option){rows[i].name,
                                   needs_value(&rows[i]) ? required_argument : optional_argument,
                                   NULL, GETOPT_FIRST + i};
    FTK_TRY(FTK_NEW_ARRAY(&argv, (size_t)count + 2));
    argv[0] = "kilnd";
    for (int i = 0; i < count; i++)
        argv[i + 1] = arguments[i];
    optind = 0; /* resets getopt_long */
    for (; (returned = getopt_long(count + 1, (char *const *)(uintptr_t)argv, "+:", known, NULL)) !=
           -1;
         at = optind)
        FTK_TRY(argument_take(options, returned, argv[at]));
    if (at <= count)
        rc = FTK_FAIL(FTK_INVALID, "\"%.60s\" is not an option", argv[at]);
out:
    ftk_free(argv);
    return rc;
}

/* ---- files ----------------------------------------------------------------------------------- */

static char *
blanks_skip(char *text)
{
    for (;; text += 2) {
        text += strspn(text, BLANKS);
        if (strncmp(text, NO_BREAK_SPACE, 2) != 0)
            return text;
    }
}

/* Cut off the blanks at the end, and a comment: a # at the start or after a blank. */
static void
comment_cut(char *text, bool after_blank)
{
    size_t size = 0;

    for (; text[size] != '\0' && (text[size] != '#' || !after_blank); size++)
        after_blank = strchr(BLANKS, text[size]) != NULL;
    while (size > 0 && strchr(BLANKS, text[size - 1]) != NULL)
        size--;
    text[size] = '\0';
}

/* Extract the value, in place, from what follows the name: [=] VALUE, "VALUE" or 'VALUE'.
 * Returns NULL, or what is wrong. */
static const char *
value_extract(char *rest, char **value_out)
{
    char *value = blanks_skip(rest), *end;

    if (*value == '=')
        value = blanks_skip(value + 1);
    *value_out = value;
    if (strncmp(value, "\xe2\x80", 2) == 0 && (uint8_t)value[2] >= 0x98 &&
        (uint8_t)value[2] <= 0x9f)
        return "the value begins with a typographic quote; use \" or '";
    if (*value != '"' && *value != '\'') {
        comment_cut(value, value > rest && value[-1] != '=');
        return NULL;
    }
    end = strchr(value + 1, *value);
    if (end == NULL)
        return "the closing quote is missing";
    *end++ = '\0';
    *value_out = value + 1;
    comment_cut(end, true);
    return *end == '\0' ? NULL : "text follows the closing quote";
}

/* seen[option]: the line that has given it. */
static ftk_status
line_take(struct kilnd_options *options, const char *path, unsigned number, struct ftk_span bytes,
          unsigned seen[KILND_SETTINGS])
{
    char where[FTK_ERROR_TEXT_MAX / 2], copy[LINE_MAX_BYTES], *line, *value;
    const char *fault;
    enum kilnd_option option;
    size_t size;

    snprintf(where, sizeof(where), "%.100s:%u: ", path, number);
    if (bytes.size >= sizeof(copy) || memchr(bytes.bytes, '\0', bytes.size) != NULL)
        return FTK_FAIL(FTK_INVALID, "%sthe line is too long, or not text", where);
    memcpy(copy, bytes.bytes, bytes.size);
    copy[bytes.size] = '\0';
    line = blanks_skip(copy);
    if (*line == '\0' || *line == '#')
        return FTK_OK;
    for (size = 0;
         line[size] != '\0' && line[size] != '=' && blanks_skip(line + size) == line + size;)
        size++;
    option = option_find(line, size);
    if (option == KILND_OPTIONS)
        return FTK_FAIL(FTK_INVALID, "%s\"%.*s\" is not an option", where,
                        size < 60 ? (int)size : 60, line);
    if (option >= KILND_SETTINGS)
        return FTK_FAIL(FTK_INVALID, "%s%s is for the command line only", where, rows[option].name);
    if (seen[option] != 0)
        return FTK_FAIL(FTK_INVALID, "%s%s was already given in line %u", where, rows[option].name,
                        seen[option]);
    seen[option] = number;
    if ((fault = value_extract(line + size, &value)) != NULL)
        return FTK_FAIL(FTK_INVALID, "%s%s: %s", where, rows[option].name, fault);
    return option_take(options, option, value, KILND_BY_FILE, where);
}

ftk_status
kilnd_options_take_lines(struct kilnd_options *options, const char *path, struct ftk_span text)
{
    unsigned seen[KILND_SETTINGS] = {0}, number = 0;
    ftk_status rc = FTK_OK;

    for (size_t offset = 0; offset < text.size && rc == FTK_OK;) {
        const uint8_t *line = text.bytes + offset, *end = memchr(line, '\n', text.size - offset);
        size_t size = end != NULL ? (size_t)(end - line) : text.size - offset;

        rc = line_take(options, path, ++number, (struct ftk_span){line, size}, seen);
        offset += size + 1;
    }
    return rc;
}

ftk_status
kilnd_options_password(const struct kilnd_options *options, char password_out[KILND_VALUE_MAX])
{
    const char *path = options->at[KILND_PASSWORD_FILE].text;

    password_out[0] = '\0';
    return path[0] == '\0' ? FTK_OK : ftk_text_file_first_line(path, password_out, KILND_VALUE_MAX);
}

/* ---- all together ---------------------------------------------------------------------------- */

static struct kilnd_address
address_of(const struct kilnd_options *options, enum kilnd_option option)
{
    struct kilnd_address address;
    bool sound = kilnd_address_parse(options->at[option].text, &address);

    FTK_ASSERT(sound);
    return address;
}

/* An address that was not given is `host` with `port`. */
static ftk_status
address_derive(struct kilnd_options *options, enum kilnd_option option,
               const struct kilnd_address *host, unsigned port)
{
    struct kilnd_value *value = &options->at[option];

    if (value->source == KILND_BY_DEFAULT && !kilnd_address_join(host, port, value->text))
        return FTK_FAIL(FTK_INVALID, "--%s is needed: it cannot be %s with port %u",
                        rows[option].name, host->host, port);
    return FTK_OK;
}

static ftk_status
announced_check(const struct kilnd_options *options, enum kilnd_option option)
{
    struct kilnd_address address = address_of(options, option);

    if (kilnd_address_is_wildcard(&address))
        return FTK_FAIL(FTK_INVALID, "%s is not an address that others can connect to: set --%s",
                        options->at[option].text, rows[option].name);
    return FTK_OK;
}

static ftk_status
tls_finish(struct kilnd_options *options)
{
    const struct kilnd_value *at = options->at;
    bool tls = at[KILND_TLS_CA].text[0] != '\0';

    if ((at[KILND_TLS_CERT].text[0] != '\0') != tls || (at[KILND_TLS_KEY].text[0] != '\0') != tls)
        return FTK_FAIL(FTK_INVALID, "--tls-ca, --tls-cert and --tls-key must be given together");
    if (!tls && at[KILND_TLS_CLIENTS].number != KILND_CLIENTS_PLAIN)
        return FTK_FAIL(FTK_INVALID, "--tls-clients needs --tls-ca, --tls-cert and --tls-key");
    return option_take(options, KILND_TLS_CLIENTS, tls ? "yes" : "no", KILND_BY_DEFAULT, "");
}

static ftk_status
secrets_check(const struct kilnd_options *options)
{
    const struct kilnd_value *at = options->at;
    int secrets =
        (at[KILND_KEY_FILE].text[0] != '\0') + (at[KILND_PASSPHRASE_FILE].text[0] != '\0');
    int fallbacks = (at[KILND_FALLBACK_KEY_FILE].text[0] != '\0') +
                    (at[KILND_FALLBACK_PASSPHRASE_FILE].text[0] != '\0');

    if (secrets > 1)
        return FTK_FAIL(FTK_INVALID, "--key-file and --passphrase-file exclude each other");
    if (fallbacks > 1)
        return FTK_FAIL(FTK_INVALID,
                        "--fallback-key-file and --fallback-passphrase-file exclude each other");
    if (fallbacks > secrets)
        return FTK_FAIL(FTK_INVALID, "a fallback needs --key-file or --passphrase-file");
    return FTK_OK;
}

ftk_status
kilnd_options_finish(struct kilnd_options *options)
{
    struct kilnd_address listen = address_of(options, KILND_LISTEN), peer, announce;
    unsigned port = kilnd_address_port(&listen);
    bool borrows;
    ftk_status rc;

    if (options->at[KILND_DIR].text[0] == '\0')
        return FTK_FAIL(FTK_INVALID, "--dir is required");
    if (options->at[KILND_ELECTION].number < 2 * options->at[KILND_HEARTBEAT].number)
        return FTK_FAIL(FTK_INVALID,
                        "--election (%.20s) must be at least twice --heartbeat (%.20s)",
                        options->at[KILND_ELECTION].text, options->at[KILND_HEARTBEAT].text);
    FTK_TRY(tls_finish(options));
    FTK_TRY(secrets_check(options));
    FTK_TRY(address_derive(options, KILND_PEER_LISTEN, &listen, port + PEER_PORT_DISTANCE));
    FTK_TRY(address_derive(options, KILND_ANNOUNCE, &listen, port));
    FTK_TRY(announced_check(options, KILND_ANNOUNCE));
    peer = address_of(options, KILND_PEER_LISTEN);
    announce = address_of(options, KILND_ANNOUNCE);
    borrows =
        kilnd_address_is_wildcard(&peer) && options->at[KILND_ANNOUNCE].source != KILND_BY_DEFAULT;
    FTK_TRY(address_derive(options, KILND_PEER_ANNOUNCE, borrows ? &announce : &peer,
                           kilnd_address_port(&peer)));
    FTK_TRY(announced_check(options, KILND_PEER_ANNOUNCE));
    if (strcmp(options->at[KILND_LISTEN].text, options->at[KILND_PEER_LISTEN].text) == 0)
        rc = FTK_FAIL(FTK_INVALID, "--listen and --peer-listen must differ");
out:
    return rc;
}

/* The default secret becomes an option, so that it can have a fallback and turns core dumps off. */
static ftk_status
secret_variables_take(struct kilnd_options *options)
{
    enum secret_kind kind;
    const char *path;
    ftk_status rc;

    if (options->at[KILND_KEY_FILE].text[0] != '\0' ||
        options->at[KILND_PASSPHRASE_FILE].text[0] != '\0')
        return FTK_OK;
    FTK_TRY(secret_default_kind(&kind));
    if (kind == SECRET_NONE)
        goto out;
    FTK_TRY(secret_default_path(kind, &path));
    rc = option_take(options, kind == SECRET_KEY ? KILND_KEY_FILE : KILND_PASSPHRASE_FILE, path,
                     KILND_BY_ENVIRONMENT, "--");
out:
    return rc;
}

ftk_status
kilnd_options_load(struct kilnd_options *options, int count, const char *const *arguments)
{
    const char *path = options->at[KILND_CONFIG].text;
    struct ftk_buffer text = {0};
    ftk_status rc;

    kilnd_options_init(options);
    FTK_TRY(kilnd_options_take_arguments(options, count, arguments));
    if (options->at[KILND_HELP].number || options->at[KILND_VERSION].number)
        goto out;
    if (path[0] != '\0') {
        FTK_TRY(ftk_text_file_read(path, KILND_FILE_MAX, &text));
        FTK_TRY(kilnd_options_take_lines(options, path, ftk_buffer_span(&text)));
    }
    FTK_TRY(secret_variables_take(options));
    FTK_TRY(kilnd_options_finish(options));
out:
    ftk_buffer_release(&text);
    return rc;
}

void
kilnd_options_help(struct ftk_buffer *text)
{
    ftk_buffer_printf(text, "usage: kilnd --dir DIR [--new] [option ...]\n"
                            "A node of a replicated kiln database, for Redis clients.\n\n");
    for (const struct row *row = rows; row < rows + KILND_OPTIONS; row++) {
        ftk_buffer_printf(text, "  --%s", row->name);
        if (needs_value(row))
            ftk_buffer_printf(text, " %s", row->shape);
        ftk_buffer_printf(text, "\n      %s", row->help);
        if (row->initial != NULL)
            ftk_buffer_printf(text, " (%s)", row->initial);
        ftk_buffer_printf(text, "\n");
    }
    ftk_buffer_printf(text,
                      "\nDefaults are in parentheses.  SIZE: 512k, 64m, 2g.  TIME: 50ms, 2s.\n");
}
