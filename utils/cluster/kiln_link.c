/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_link.c -- see kiln_link.h.  docs/reference/commands.md describes
 * KILN.SHELL. */
#include "utils/cluster/kiln_link.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/checksum.h"
#include "ftk/random.h"
#include "utils/base/kiln_diversion.h"
#include "utils/base/kiln_spool.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_relay.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/mirror/kiln_mirror.h"

enum {
    REPLY_MS = 10000, /* a node that works replies every second */
    RETRY_MS = 30000, /* without --timeout */
    ASK_MS = 2000,    /* for each node that is asked whether it encrypts */
    PIECE_BYTES = 1 << 20,
};

struct utils_link {
    struct utils_remote remote;
    char database[PARTITION_NAME_BYTES]; /* or one of its partitions */
    char client[24];                     /* with `sequence`, the request id */
    uint64_t sequence;
    enum utils_link_txn txn;
    bool partitioned;
    bool knows_encrypted, encrypted;
};

/* One command, over all its attempts. */
struct errand {
    const struct utils_call *call;
    struct utils_link *link;
    bool writes, creates;
    bool probes;             /* it only gets the map, and a missing database is no error */
    struct ftk_buffer words; /* each ends with a zero byte */
    int word_count;
    FILE *input; /* it can be read again; NULL: there is no input */
    off_t input_start;
    uint64_t input_sum;
    bool has_begun; /* the current attempt's command runs on the node */
    bool in_doubt;  /* an attempt may have changed the database */
    bool printed;   /* to standard output, so the command cannot start again */
    int result;
    struct ftk_buffer *captured; /* NULL, or two buffers that get the output and the messages */
};

/* ---- input ---- */

static void
encryption_ask(struct utils_link *link, const char *address)
{
    struct client_channel channel = {.client = link->remote.channel.client, .wait_ms = ASK_MS};
    ftk_status rc = client_node_ask(&channel, address, CLIENT_WORDS("KILN.NODE"), KILN_REPLY_BYTES);

    link->knows_encrypted = rc == FTK_OK;
    if (rc == FTK_OK)
        link->encrypted = strstr(utils_reply_text(channel.reply), "\nencrypted:1") != NULL;
    client_channel_close(&channel);
}

struct kiln_client *
utils_link_client(const struct utils_link *link)
{
    return link->remote.channel.client;
}

/* Ask the members in turn.  If none answers, the safe assumption holds, and is not remembered. */
bool
utils_link_is_encrypted(struct utils_link *link)
{
    const struct client_channel *channel = &link->remote.channel;
    char address[UTILS_ADDRESS_MAX];

    if (!link->knows_encrypted && channel->address[0] != 0)
        encryption_ask(link, channel->address);
    for (size_t i = 0; !link->knows_encrypted && client_member(channel->client, i, address); i++)
        encryption_ask(link, address);
    return link->encrypted || !link->knows_encrypted;
}

/* Copy a pipe to a temporary file, because another attempt must read it again. */
static ftk_status
input_spool(struct errand *errand, int from)
{
    const char *dir = getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp";
    char piece[64 << 10];
    ssize_t size;
    ftk_status rc;

    FTK_TRY(utils_spool_open(dir, utils_link_is_encrypted(errand->link), &errand->input));
    while ((size = read(from, piece, sizeof(piece))) > 0 &&
           fwrite(piece, 1, (size_t)size, errand->input) == (size_t)size)
        continue;
    if (size < 0)
        rc = FTK_FAIL(FTK_IO, "%s", strerror(errno));
    else if (size > 0 || fseek(errand->input, 0, SEEK_SET) != 0)
        rc = FTK_FAIL(FTK_IO, "cannot write a temporary file in %s: %s", dir, strerror(errno));
out:
    return rc;
}

static bool
names_input(const struct utils_call *call)
{
    return (call->command->flags & UTILS_NAMES_INPUT) != 0 &&
           (call->command->run == utils_record_load
                ? call->argument_count > 2
                : call->argument_count == call->command->arguments_max);
}

/* The file that the command reads, "-" for standard input, or NULL. */
static const char *
input_name(const struct utils_call *call)
{
    uint32_t flags = call->command->flags;

    if (names_input(call))
        return call->arguments[call->argument_count - 1];
    if (call->command->run == utils_import && isatty(STDIN_FILENO))
        return NULL; /* it refuses a terminal */
    return (flags & UTILS_READS_INPUT) != 0 ? "-" : call->values[UTILS_FILE];
}

static int
input_open(struct errand *errand)
{
    const char *name = input_name(errand->call);
    bool named = name != NULL && strcmp(name, "-") != 0;
    struct stat info;
    ftk_status rc;
    int fd;

    if (name == NULL)
        return UTILS_OK;
    if (!named && fileno(stdin) < 0) { /* an encrypted spool */
        errand->input = stdin;
        return UTILS_OK;
    }
    fd = named ? open(name, O_RDONLY | O_CLOEXEC) : fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3);
    if (fd < 0)
        return utils_complain(errand->call, "%s: %s", name, strerror(errno));
    if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && info.st_size > 0 &&
        (errand->input = fdopen(fd, "r")) != NULL) {
        setvbuf(errand->input, NULL, _IONBF, 0);
        errand->input_start = lseek(fd, 0, SEEK_CUR);
        return UTILS_OK;
    }
    rc = input_spool(errand, fd);
    close(fd);
    return rc == FTK_OK ? UTILS_OK
                        : utils_complain(errand->call, "%s: %s", named ? name : "standard input",
                                         ftk_error_last()->text);
}

/* ---- one attempt ---- */

/* A reply is the exit status or -1, the state of the transaction, and pairs of stream and bytes. */
static bool
reply_is_valid(const kiln_reply *reply)
{
    const kiln_reply *parts = reply->elements;

    if (reply->count < 2 || reply->count % 2 != 0)
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (parts[i].type != (i > 1 && i % 2 == 1 ? KILN_REPLY_BYTES : KILN_REPLY_INT))
            return false;
    return parts[0].integer >= -1 && parts[0].integer <= 255 && parts[1].integer >= 0 &&
           parts[1].integer <= UTILS_LINK_WRITING;
}

static void
reply_print(struct errand *errand, const kiln_reply *reply)
{
    for (size_t i = 2; i < reply->count && !ferror(stdout); i += 2) {
        bool output = reply->elements[i].integer == STDOUT_FILENO;

        if (errand->captured != NULL) {
            ftk_buffer_add(&errand->captured[!output], reply->elements[i + 1].data,
                           reply->elements[i + 1].size);
            continue;
        }
        if (!output)
            fflush(stdout);
        fwrite(reply->elements[i + 1].data, 1, reply->elements[i + 1].size,
               output ? stdout : stderr);
        errand->printed |= output;
    }
}

/* Send a request, and print its output until it has finished. */
static ftk_status
converse(struct errand *errand, struct client_words words)
{
    struct client_channel *channel = &errand->link->remote.channel;
    ftk_status rc = client_channel_call(channel, words, KILN_REPLY_ARRAY);

    while (rc == FTK_OK) {
        if (!reply_is_valid(channel->reply))
            return FTK_FAIL(FTK_INVALID, "the node's reply is malformed");
        reply_print(errand, channel->reply);
        errand->result = (int)channel->reply->elements[0].integer;
        if (errand->result >= 0) {
            errand->link->txn = (enum utils_link_txn)channel->reply->elements[1].integer;
            break;
        }
        errand->has_begun = true;
        rc = client_channel_call(
            channel,
            CLIENT_WORDS("KILN.SHELL", utils_interrupted() || ferror(stdout) ? "CANCEL" : "MORE"),
            KILN_REPLY_ARRAY);
    }
    return rc;
}

static ftk_status
input_send(struct errand *errand)
{
    uint8_t *piece = malloc(PIECE_BYTES);
    struct client_words words = {CLIENT_TEXTS("KILN.SHELL", "INPUT", errand->link->database),
                                 {piece, 0}};
    bool readable = fseeko(errand->input, errand->input_start, SEEK_SET) == 0;
    uint64_t sum = 0;
    size_t size;
    ftk_status rc = FTK_OK;

    if (piece == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the input");
    while (readable && (size = fread(piece, 1, PIECE_BYTES, errand->input)) > 0) {
        words.tail.size = size;
        sum = ftk_checksum(piece, size, sum);
        FTK_TRY(utils_interrupt_status());
        FTK_TRY(converse(errand, words));
    }
    if (!readable || ferror(errand->input))
        rc = FTK_FAIL(FTK_INVALID, "cannot read the input: %s", strerror(errno));
    else if (errand->in_doubt && sum != errand->input_sum)
        rc = FTK_FAIL(FTK_INVALID, "the input has changed, so the command cannot continue");
    errand->input_sum = sum;
out:
    free(piece);
    return rc;
}

static ftk_status
command_send(struct errand *errand)
{
    const struct client_channel *channel = &errand->link->remote.channel;
    const char **words = calloc((size_t)errand->word_count + 1, sizeof(*words));
    const char *word = (const char *)errand->words.bytes;
    ftk_status rc;

    if (words == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the command");
    for (int i = 0; i < errand->word_count; i++, word += strlen(word) + 1)
        words[i] = word;
    errand->has_begun = false;
    for (int i = 0; errand->captured != NULL && i < 2; i++)
        ftk_buffer_clear(&errand->captured[i]);
    rc = converse(errand, (struct client_words){.texts = words});
    errand->in_doubt |= errand->writes && (client_channel_is_in_doubt(channel) ||
                                           (errand->has_begun && channel->outcome == ROUTE_UNSENT));
    free(words);
    return rc;
}

/* The map also has the members, so a command survives the loss of the only node it was given. */
static ftk_status
map_learn(struct utils_link *link)
{
    struct utils_remote *remote = &link->remote;
    struct partition_map map = {0};
    ftk_status rc;

    FTK_TRY(client_channel_call(
        &remote->channel, CLIENT_WORDS("KILN.DB", "MAP", remote->name.database), KILN_REPLY_BYTES));
    FTK_TRY(partition_map_decode(client_reply_span(remote->channel.reply), &map));
    link->partitioned = map.partitioned && remote->name.partition == PARTITION_NONE;
    for (uint32_t i = 0; i < map.node_count; i++)
        (void)client_member_add(remote->channel.client, map.nodes[i].address);
out:
    partition_map_release(&map);
    return rc;
}

static ftk_status
database_create(struct utils_link *link)
{
    struct client_channel *channel = &link->remote.channel;
    ftk_status rc = client_channel_call(channel, CLIENT_WORDS("KILN.DB", "CREATE", link->database),
                                        KILN_REPLY_NULL);

    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    channel->outcome = ROUTE_TRYAGAIN;
    return FTK_FAIL(FTK_NOT_LEADER, "the new database has no leader yet");
}

/* A failed attempt loses its connection, and with it any transaction. */
static ftk_status
attempt(void *context)
{
    struct errand *errand = context;
    struct utils_link *link = errand->link;
    struct client_channel *channel = &link->remote.channel;
    bool is_new = channel->connection == NULL;
    ftk_status rc = is_new ? map_learn(link) : FTK_OK;

    if (rc == FTK_OK && (link->partitioned || errand->probes))
        return rc;
    if (rc == FTK_OK && errand->input != NULL)
        rc = input_send(errand);
    if (rc == FTK_OK)
        rc = command_send(errand);
    if (rc == FTK_NOTFOUND && errand->creates)
        rc = database_create(link);
    if (rc == FTK_OK)
        return rc;
    if (!is_new && utils_reply_is(channel->reply, "INVALID"))
        channel->outcome = ROUTE_STALEMAP; /* the database may have been replaced */
    if (link->txn != UTILS_LINK_IDLE)
        link->txn =
            errand->call->command->run == utils_shell_commit ? UTILS_LINK_IDLE : UTILS_LINK_LOST;
    return rc;
}

static bool
may_repeat(void *context)
{
    const struct errand *errand = context;

    return !errand->printed && !utils_interrupted() && errand->link->txn != UTILS_LINK_LOST;
}

/* ---- all attempts ---- */

static ftk_status
attempts(struct errand *errand)
{
    const struct utils_call *call = errand->call;
    struct client_channel *channel = &errand->link->remote.channel;
    ftk_status rc;

    channel->continues = may_repeat;
    channel->context = errand;
    rc =
        client_channel_run(channel, PARTITION_NONE,
                           utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : RETRY_MS, attempt);
    if (rc == FTK_OK || channel->reply == NULL || channel->reply->type != KILN_REPLY_ERROR)
        return rc;
    if (channel->outcome == ROUTE_NOTLEADER)
        return FTK_FAIL(rc, "%s is not the leader", channel->address);
    if (client_channel_may_retry(channel))
        return FTK_FAIL(rc, "%s: %s", channel->address, utils_reply_message(channel->reply));
    return FTK_FAIL(rc, "%s", utils_reply_message(channel->reply));
}

__attribute__((format(printf, 2, 3))) static void
word_add(struct errand *errand, const char *format, ...)
{
    va_list arguments;
    char *word;

    va_start(arguments, format);
    if (vasprintf(&word, format, arguments) < 0) {
        errand->words.failed = true;
    } else {
        ftk_buffer_add(&errand->words, word, strlen(word) + 1);
        free(word);
    }
    va_end(arguments);
    errand->word_count++;
}

static void
head_add(struct errand *errand, const char *address)
{
    const struct utils_shell *shell = errand->call->shell;
    struct utils_link *link = errand->link;

    if (errand->writes) {
        word_add(errand, "KILN.ONCE");
        word_add(errand, "%s", link->client);
        word_add(errand, "%" PRIu64, ++link->sequence);
    }
    word_add(errand, "KILN.SHELL");
    word_add(errand, "%s", errand->writes ? "WRITE" : "READ");
    word_add(errand, "%s", link->database);
    word_add(errand, "%s", address);
    word_add(errand, "%" PRId64, shell != NULL ? (int64_t)shell->line : -1);
    word_add(errand, "%d",
             isatty(STDIN_FILENO) | isatty(STDOUT_FILENO) << 1 | isatty(STDERR_FILENO) << 2);
}

/* The command as a line of the shell, without the options that concern only this process.
 * A node runs it in one transaction, so it needs no --snapshot. */
static void
command_add(struct errand *errand)
{
    const struct utils_call *call = errand->call;
    const char *name = call->command->name;
    size_t first = strcspn(name, " ");

    word_add(errand, "%.*s", (int)first, name);
    if (name[first] != 0)
        word_add(errand, "%s", name + first + 1);
    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (call->values[i] != NULL && i != UTILS_SNAPSHOT &&
            utils_command_takes(call->command, i, true))
            word_add(errand, "--%s%s%s", utils_options[i].name,
                     utils_options[i].argument != NULL ? "=" : "", call->values[i]);
    word_add(errand, "--");
    for (int i = 1; i < call->argument_count; i++)
        word_add(errand, "%s", call->arguments[i]);
}

static int
errand_run(struct errand *errand, const char *address)
{
    ftk_status rc = ftk_buffer_status(&errand->words);

    if (rc == FTK_OK)
        rc = attempts(errand);
    ftk_buffer_release(&errand->words);
    if (errand->link->partitioned || (errand->probes && (rc == FTK_OK || rc == FTK_NOTFOUND)))
        return UTILS_OK;
    if (rc == FTK_OK && errand->writes && errand->result == UTILS_OK &&
        (fflush(stdout) != 0 || ferror(stdout)))
        return utils_complain(errand->call,
                              "the change was applied, but its result is lost: standard output: %s",
                              strerror(errno));
    if (rc == FTK_OK) /* the dispatcher reports the error of standard output */
        return ferror(stdout) && !errand->writes ? UTILS_OK : errand->result;
    return utils_complain(errand->call, "%s: %s%s", address, ftk_error_last()->text,
                          errand->link->txn == UTILS_LINK_LOST ? "; the transaction is lost"
                          : errand->in_doubt ? "; the change may or may not have been made"
                          : errand->printed  ? "; the output is incomplete"
                                             : "");
}

/* ---- links ---- */

static int
link_new(const struct utils_call *call, struct utils_link **link_out)
{
    static const enum utils_option local[] = {UTILS_CACHE, UTILS_RFL_DIR, UTILS_WAIT};
    struct utils_link *link = *link_out = calloc(1, sizeof(*link));
    uint64_t random;
    int result;

    if (link == NULL) {
        utils_complain(call, "out of memory for a connection");
        return UTILS_FAILED;
    }
    for (size_t i = 0; i < sizeof(local) / sizeof(local[0]); i++) {
        if (utils_given(call, local[i])) {
            utils_complain(call, "--%s needs a directory, not an address",
                           utils_options[local[i]].name);
            return UTILS_USAGE;
        }
    }
    result = utils_remote_open_url(call, call->arguments[0], REPLY_MS, &link->remote);
    if (result != UTILS_OK)
        return result;
    if (link->remote.name.database[0] == 0) {
        utils_complain(call, "%s: the address must end with /DATABASE", call->arguments[0]);
        return UTILS_USAGE;
    }
    partition_name_format(&link->remote.name, link->database);
    link->remote.channel.stale = utils_given(call, UTILS_STALE);
    ftk_random_system(&random, sizeof(random));
    snprintf(link->client, sizeof(link->client), "kiln-%016" PRIx64, random);
    return UTILS_OK;
}

int
utils_link_open(const struct utils_call *call, struct utils_link **link_out)
{
    struct errand errand = {.call = call, .creates = utils_given(call, UTILS_CREATE)};
    int result = link_new(call, link_out);

    if (result == UTILS_OK) {
        errand.link = *link_out;
        head_add(&errand, call->arguments[0]);
        result = errand_run(&errand, call->arguments[0]);
    }
    if (result != UTILS_OK) {
        utils_link_close(*link_out);
        *link_out = NULL;
    }
    return result;
}

void
utils_link_close(struct utils_link *link)
{
    if (link == NULL)
        return;
    utils_remote_close(&link->remote);
    free(link);
}

enum utils_link_txn
utils_link_txn(const struct utils_link *link)
{
    return link->txn;
}

/* kiln expire without a field or an action prints the settings. */
static bool
lists_expiry(const struct utils_call *call)
{
    return strcmp(call->command->name, "expire") == 0 && call->argument_count < 3 &&
           !utils_given(call, UTILS_OFF) && !utils_given(call, UTILS_NOW) &&
           !utils_given(call, UTILS_ACCEPT_CLOCK);
}

static bool
needs_writer(const struct utils_call *call, const struct utils_link *link)
{
    if (call->shell != NULL && utils_given(call->shell->call, UTILS_READ_ONLY))
        return false;
    if (link->txn != UTILS_LINK_IDLE)
        return link->txn == UTILS_LINK_WRITING;
    return (call->command->flags & UTILS_SERVED_WRITE) != 0 &&
           !utils_given(call, UTILS_READ_ONLY) && !lists_expiry(call);
}

static bool
creates_database(const struct utils_call *call)
{
    return (utils_given(call, UTILS_CREATE) || names_input(call)) && call->shell == NULL &&
           !utils_given(call, UTILS_DRY_RUN);
}

static int
served_run(const struct utils_call *call, struct utils_link *link, const char *address)
{
    struct errand errand = {.call = call,
                            .link = link,
                            .writes = needs_writer(call, link),
                            .creates = creates_database(call)};
    int result = input_open(&errand);

    if (result == UTILS_OK) {
        head_add(&errand, address);
        command_add(&errand);
        result = errand_run(&errand, address);
    }
    if (errand.input != NULL && errand.input != stdin)
        (void)fclose(errand.input);
    return result;
}

ftk_status
utils_link_ask(struct utils_link *link, const struct utils_call *call, FILE *input,
               struct ftk_buffer output[2], int *result_out)
{
    struct errand errand = {.call = call,
                            .link = link,
                            .writes = needs_writer(call, link),
                            .creates = creates_database(call),
                            .input = input,
                            .captured = output};
    ftk_status rc;

    head_add(&errand, call->shell != NULL ? call->shell->dir : call->arguments[0]);
    command_add(&errand);
    if ((rc = ftk_buffer_status(&errand.words)) == FTK_OK)
        rc = attempts(&errand);
    ftk_buffer_release(&errand.words);
    *result_out = errand.result;
    if (rc == FTK_OK && link->partitioned)
        return FTK_FAIL(FTK_STATE, "the database was replaced by a partitioned one");
    if (rc != FTK_OK && errand.in_doubt)
        return FTK_FAIL(FTK_IN_DOUBT, "%s", ftk_error_last()->text);
    return rc != FTK_OK ? rc : ftk_buffer_status(&output[0]);
}

/* A node knows a loaded file by the path in the command, which must therefore be the real one. */
static int
load_run(const struct utils_call *call, struct utils_link *link, const char *address)
{
    struct utils_call own = *call;
    char real[PATH_MAX], *arguments[] = {call->arguments[0], call->arguments[1], real};
    int result;

    if (utils_relay_try(call, link, &result))
        return result;
    if (call->argument_count == 3 && strcmp(call->arguments[2], "-") != 0 &&
        realpath(call->arguments[2], real) != NULL)
        own.arguments = arguments;
    return served_run(&own, link, address);
}

/* The map must be known before any input is consumed.  A shell knows it from the start. */
static int
command_run(const struct utils_call *call, struct utils_link *link)
{
    const char *address = call->shell != NULL ? call->shell->dir : call->arguments[0];
    struct errand probe = {.call = call, .link = link, .probes = true};
    int result = UTILS_OK;

    if (call->shell == NULL && input_name(call) != NULL)
        result = errand_run(&probe, address);
    if (result == UTILS_OK && !link->partitioned)
        result =
            (call->command->run == utils_record_load ? load_run : served_run)(call, link, address);
    if (result == UTILS_OK && link->partitioned) {
        struct utils_call own = *call;

        own.conceals = utils_link_is_encrypted(link);
        result = utils_mirror_run(&own, link->remote.channel.client, link->remote.name.database);
    }
    return result;
}

static int
spooled_run(const struct utils_call *call, struct utils_link *link,
            const struct utils_link_input *input)
{
    struct utils_diversion in = {&stdin, STDIN_FILENO, .path = utils_temporary_dir()};
    bool encrypts;
    FILE *spool;
    ftk_status status;
    int result;

    if (input == NULL)
        return command_run(call, link);
    encrypts = utils_link_is_encrypted(link);
    if ((status = utils_spool_open(in.path, encrypts, &spool)) != FTK_OK)
        return utils_fail(call, status, "nothing was changed");
    result = input->write(call, input->context, spool, encrypts);
    if (result == UTILS_OK && (ferror(spool) || fseek(spool, 0, SEEK_SET) != 0))
        result = utils_complain(call, "cannot write a temporary file in %s: %s", in.path,
                                strerror(errno));
    if (result != UTILS_OK) {
        (void)fclose(spool);
        return result;
    }
    result = utils_diversion_begin(call, &in, spool);
    return result != UTILS_OK ? result : utils_diversion_end(call, &in, command_run(call, link));
}

int
utils_link_run(const struct utils_call *call)
{
    return utils_link_run_with(call, NULL);
}

int
utils_link_run_with(const struct utils_call *call, const struct utils_link_input *input)
{
    struct utils_link *link = call->shell != NULL ? call->shell->link : NULL;
    bool aborts = call->command->run == utils_shell_abort;
    int result;

    if (link == NULL) {
        result = link_new(call, &link);
        if (result == UTILS_OK)
            result = spooled_run(call, link, input);
        utils_link_close(link);
        return result;
    }
    if (link->txn != UTILS_LINK_LOST)
        return spooled_run(call, link, input);
    if (!aborts && call->command->run != utils_shell_commit)
        return utils_complain(call, "the transaction is lost; abort it");
    link->txn = UTILS_LINK_IDLE;
    return aborts ? UTILS_OK : utils_complain(call, "the transaction is lost, and has no effect");
}
