/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_link.c -- see kiln_link.h.  docs/commands.md describes KILN.SHELL. */
#include "utils/cluster/kiln_link.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln_client.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/mirror/kiln_mirror.h"

enum {
    REPLY_MS = 10000, /* a node that works replies every second */
    RETRY_MS = 30000, /* without --timeout */
    PAUSE_NS = 20 * 1000 * 1000,
    RESTARTS_MAX = 20, /* of a command that has begun to run */
    PIECE_BYTES = 1 << 20,
};

/*
 * Functions that talk to a node return:
 *   FTK_IO          no effect; try again, on a new connection
 *   FTK_IN_DOUBT    the same, but the request may have had an effect
 *   FTK_NOT_LEADER  no effect; try again at the node that is now the route's current one
 *   FTK_NOTFOUND    the database does not exist
 *   other errors    final, or the link has learnt that the database is partitioned
 */

struct utils_link {
    char database[UTILS_URL_DATABASE_BYTES + sizeof(".1023")]; /* or one of its partitions */
    struct utils_route route;
    redisContext *connection; /* NULL: there is none */
    bool reached;             /* some node has accepted a connection */
    bool stale;               /* any member may serve reads */
    char client[24];          /* with `sequence`, the request id */
    uint64_t sequence;
    enum utils_link_txn txn;
    bool partitioned;
    kiln_client *router; /* of a partitioned database, from its first command on */
};

/* One command, over all its attempts. */
struct errand {
    const struct utils_call *call;
    struct utils_link *link;
    bool writes, creates;
    bool probes;             /* it has no command, and a missing database is no error */
    struct ftk_buffer words; /* each ends with a zero byte */
    int word_count;
    int input; /* a file that can be read again; -1: there is no input */
    off_t input_start;
    uint64_t input_sum;
    bool in_doubt; /* an attempt may have changed the database */
    bool printed;  /* to standard output, so the command cannot start again */
    int result;
};

/* ---- connections ---- */

static void
disconnect(struct utils_link *link)
{
    redisFree(link->connection);
    link->connection = NULL;
    if (link->txn != UTILS_LINK_IDLE)
        link->txn = UTILS_LINK_LOST;
}

/* A closed connection must not raise SIGPIPE, but a closed standard output must. */
static redisReply *
exchange(struct utils_link *link, int count, const char **words, const size_t *sizes)
{
    void (*before)(int) = signal(SIGPIPE, SIG_IGN);
    redisReply *reply = redisCommandArgv(link->connection, count, words, sizes);

    signal(SIGPIPE, before);
    return reply;
}

static ftk_status
connection_fail(const struct utils_link *link, const char *node)
{
    struct ftk_error cause;
    ftk_status rc = net_failure(link->connection, node);

    ftk_error_copy(&cause, rc);
    return rc == FTK_IO ? FTK_FAIL(FTK_IN_DOUBT, "%.250s", cause.text) : rc;
}

/* An error reply becomes a status.  The caller frees the reply, also after an error. */
static ftk_status
ask(struct utils_link *link, int count, const char **words, const size_t *sizes,
    redisReply **reply_inout)
{
    const char *node = link->route.addresses[link->route.current];
    const redisReply *reply;
    const char *text;

    freeReplyObject(*reply_inout);
    reply = *reply_inout = exchange(link, count, words, sizes);
    if (reply == NULL)
        return connection_fail(link, node);
    if (reply->type != REDIS_REPLY_ERROR)
        return FTK_OK;
    text = reply->str + strcspn(reply->str, " ");
    text += *text == ' ';
    if (utils_reply_is(reply, "NOTLEADER ")) {
        utils_route_prefer(&link->route, text);
        return FTK_FAIL(FTK_NOT_LEADER, "%s is not the leader", node);
    }
    if (utils_reply_is(reply, "UNKNOWN"))
        return FTK_FAIL(FTK_IN_DOUBT, "%s: %s", node, text);
    link->partitioned |=
        utils_reply_is(reply, "INVALID database ") && strstr(text, " is partitioned") != NULL;
    if (utils_reply_is(reply, "STALEMAP"))
        return FTK_FAIL(FTK_IO, "%s has no copy of %s", node, link->database);
    if (utils_reply_defers(reply) || utils_reply_is(reply, "ERR max number of clients"))
        return FTK_FAIL(FTK_IO, "%s: %s", node, text);
    if (utils_reply_is(reply, "NOAUTH"))
        return FTK_FAIL(FTK_INVALID, "%s requires a password: see --user and --password-file",
                        node);
    if (utils_reply_is(reply, "ERR unknown command"))
        return FTK_FAIL(FTK_INVALID, "%s is not a kilnd that runs commands: upgrade it", node);
    return FTK_FAIL(utils_reply_is(reply, "NOTFOUND") ? FTK_NOTFOUND
                    : utils_reply_is(reply, "EXISTS") ? FTK_EXISTS
                                                      : FTK_INVALID,
                    "%s", text);
}

/* With the other members' addresses, a command survives the loss of the only node it was given. */
static void
members_learn(struct utils_link *link, char *status)
{
    size_t current = link->route.current;
    char *rest;

    for (char *word = strtok_r(status, " \n", &rest); word; word = strtok_r(NULL, " \n", &rest))
        if (strncmp(word, "client=", 7) == 0)
            utils_route_prefer(&link->route, word + 7);
    link->route.current = current;
}

static ftk_status
connect_current(struct utils_link *link)
{
    const char *mode[] = {link->stale ? "READONLY" : "READWRITE"};
    const char *status[] = {"KILN.CLUSTER", "STATUS"};
    void (*before)(int) = signal(SIGPIPE, SIG_IGN);
    redisReply *reply = NULL;
    ftk_status rc = utils_connect(&link->route.access, link->route.addresses[link->route.current],
                                  &link->connection);

    signal(SIGPIPE, before);
    FTK_TRY(rc);
    link->reached = true;
    FTK_TRY(ask(link, 1, mode, NULL, &reply));
    if (ask(link, 2, status, NULL, &reply) == FTK_OK && reply->type == REDIS_REPLY_STRING)
        members_learn(link, reply->str);
out:
    freeReplyObject(reply);
    return rc;
}

/* ---- input ---- */

/* Copy a pipe to a temporary file, because another attempt must read it again. */
static ftk_status
input_spool(int from, int *spool_out)
{
    const char *dir = getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp";
    char path[4096], piece[64 << 10];
    ssize_t size;

    snprintf(path, sizeof(path), "%s/kiln-input-XXXXXX", dir);
    if ((*spool_out = mkostemp(path, O_CLOEXEC)) < 0)
        return FTK_FAIL(FTK_IO, "cannot create a temporary file in %s: %s", dir, strerror(errno));
    unlink(path);
    while ((size = read(from, piece, sizeof(piece))) > 0) {
        errno = ENOSPC; /* the cause of a short write */
        if (write(*spool_out, piece, (size_t)size) != size)
            return FTK_FAIL(FTK_IO, "cannot write a temporary file in %s: %s", dir,
                            strerror(errno));
    }
    return size == 0 ? FTK_OK : FTK_FAIL(FTK_IO, "%s", strerror(errno));
}

/* The file that the command reads, "-" for standard input, or NULL. */
static const char *
input_name(const struct utils_call *call)
{
    uint32_t flags = call->command->flags;

    if ((flags & UTILS_NAMES_INPUT) != 0 && call->argument_count == call->command->arguments_max)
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
    fd = named ? open(name, O_RDONLY | O_CLOEXEC) : fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3);
    if (fd < 0)
        return utils_complain(errand->call, "%s: %s", name, strerror(errno));
    if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && info.st_size > 0) {
        errand->input = fd;
        errand->input_start = lseek(fd, 0, SEEK_CUR);
        return UTILS_OK;
    }
    rc = input_spool(fd, &errand->input);
    close(fd);
    return rc == FTK_OK ? UTILS_OK
                        : utils_complain(errand->call, "%s: %s", named ? name : "standard input",
                                         ftk_error_last()->text);
}

/* ---- one attempt ---- */

/* A reply is the exit status or -1, the state of the transaction, and pairs of stream and bytes. */
static bool
reply_is_valid(const redisReply *reply)
{
    if (reply->type != REDIS_REPLY_ARRAY || reply->elements < 2 || reply->elements % 2 != 0)
        return false;
    for (size_t i = 0; i < reply->elements; i++)
        if (reply->element[i]->type !=
            (i > 1 && i % 2 == 1 ? REDIS_REPLY_STRING : REDIS_REPLY_INTEGER))
            return false;
    return reply->element[0]->integer >= -1 && reply->element[0]->integer <= 255 &&
           reply->element[1]->integer >= 0 && reply->element[1]->integer <= UTILS_LINK_WRITING;
}

static void
reply_print(struct errand *errand, const redisReply *reply)
{
    for (size_t i = 2; i < reply->elements && !ferror(stdout); i += 2) {
        bool output = reply->element[i]->integer == STDOUT_FILENO;

        if (!output)
            fflush(stdout);
        fwrite(reply->element[i + 1]->str, 1, reply->element[i + 1]->len, output ? stdout : stderr);
        errand->printed |= output;
    }
}

/* Send a request, and print its output until it has finished. */
static ftk_status
converse(struct errand *errand, int count, const char **words, const size_t *sizes)
{
    struct utils_link *link = errand->link;
    redisReply *reply = NULL;
    ftk_status rc = ask(link, count, words, sizes, &reply);

    while (rc == FTK_OK) {
        const char *more[] = {"KILN.SHELL", "MORE"};

        if (!reply_is_valid(reply))
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the node's reply is malformed"));
        reply_print(errand, reply);
        errand->result = (int)reply->element[0]->integer;
        if (errand->result >= 0) {
            link->txn = (enum utils_link_txn)reply->element[1]->integer;
            break;
        }
        if (utils_interrupted() || ferror(stdout))
            more[1] = "CANCEL";
        rc = ask(link, 2, more, NULL, &reply);
    }
out:
    freeReplyObject(reply);
    return rc;
}

static ftk_status
input_send(struct errand *errand)
{
    char *piece = malloc(PIECE_BYTES);
    const char *words[] = {"KILN.SHELL", "INPUT", errand->link->database, piece};
    size_t sizes[] = {strlen(words[0]), strlen(words[1]), strlen(words[2]), 0};
    off_t offset = errand->input_start;
    uint64_t sum = 0;
    ssize_t size;
    ftk_status rc = FTK_OK;

    if (piece == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the input");
    while ((size = pread(errand->input, piece, PIECE_BYTES, offset)) > 0) {
        sizes[3] = (size_t)size;
        offset += size;
        sum = ftk_checksum(piece, (size_t)size, sum);
        FTK_TRY(utils_interrupt_status());
        FTK_TRY(converse(errand, 4, words, sizes));
    }
    if (size < 0)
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
    const char **words = malloc((size_t)errand->word_count * sizeof(*words));
    const char *word = (const char *)errand->words.bytes;
    ftk_status rc;

    if (words == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the command");
    for (int i = 0; i < errand->word_count; i++, word += strlen(word) + 1)
        words[i] = word;
    rc = converse(errand, errand->word_count, words, NULL);
    errand->in_doubt |= rc == FTK_IN_DOUBT && errand->writes;
    free(words);
    return rc;
}

static ftk_status
attempt(struct errand *errand)
{
    struct utils_link *link = errand->link;
    const char *create[] = {"KILN.DB", "CREATE", link->database};
    redisReply *reply = NULL;
    ftk_status rc;

    if (link->connection == NULL)
        FTK_TRY(connect_current(link));
    rc = errand->input >= 0 ? input_send(errand) : FTK_OK;
    if (rc == FTK_OK)
        rc = command_send(errand);
    if (rc != FTK_NOTFOUND || !errand->creates)
        goto out;
    rc = ask(link, 3, create, NULL, &reply);
    if (rc == FTK_OK || rc == FTK_EXISTS)
        rc = FTK_FAIL(FTK_NOT_LEADER, "the new database has no leader yet");
out:
    freeReplyObject(reply);
    return rc;
}

/* ---- all attempts ---- */

/* An attempt that worked for over a second uses only 1 / RESTARTS_MAX of the time limit. */
static ftk_status
attempts(struct errand *errand)
{
    const struct utils_call *call = errand->call;
    struct utils_link *link = errand->link;
    uint64_t limit_ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : RETRY_MS;
    uint64_t waited_ns = 0;

    for (size_t failures = 1;; failures++) {
        uint64_t start_ns = ftk_clock_ns();
        ftk_status rc = attempt(errand);
        bool connected = link->connection != NULL;

        if (rc == FTK_OK)
            return rc;
        disconnect(link);
        if (call->command->run == utils_shell_commit)
            link->txn = UTILS_LINK_IDLE;
        if ((rc != FTK_IO && rc != FTK_IN_DOUBT && rc != FTK_NOT_LEADER) || errand->printed ||
            utils_interrupted() || link->txn == UTILS_LINK_LOST ||
            (!link->reached && failures >= link->route.count))
            return rc;
        if (rc != FTK_NOT_LEADER)
            link->route.current = (link->route.current + 1) % link->route.count;
        if (connected && ftk_clock_ns() - start_ns > UINT64_C(1000000000))
            start_ns = ftk_clock_ns() - (uint64_t)limit_ms * 1000000 / RESTARTS_MAX;
        if (failures > 1)
            ftk_clock_sleep_ns(PAUSE_NS);
        waited_ns += ftk_clock_ns() - start_ns;
        if (waited_ns / 1000000 >= limit_ms)
            return rc;
    }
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

/* The command as a line of the shell, without the options that concern only this process. */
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
        if (call->values[i] != NULL && utils_command_takes(call->command, i, true))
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
    if (errand->link->partitioned || (rc == FTK_NOTFOUND && errand->probes))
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

static ftk_status
address_take(struct utils_link *link, const char *address)
{
    struct utils_url url;
    ftk_status rc;

    FTK_TRY(utils_url_parse_partition(address, &url));
    if (url.database[0] == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the address must end with /DATABASE"));
    snprintf(link->database, sizeof(link->database), "%s%s", url.database, url.partition);
    for (size_t i = 0; i < url.count; i++)
        utils_route_prefer(&link->route, url.nodes[i]);
out:
    return rc;
}

static int
link_new(const struct utils_call *call, struct utils_link **link_out)
{
    static const enum utils_option local[] = {UTILS_CACHE, UTILS_RFL_DIR, UTILS_WAIT};
    struct utils_link *link = *link_out = calloc(1, sizeof(*link));
    uint64_t random;

    if (link == NULL)
        return utils_complain(call, "out of memory for a connection");
    for (size_t i = 0; i < sizeof(local) / sizeof(local[0]); i++) {
        if (utils_given(call, local[i])) {
            utils_complain(call, "--%s needs a directory, not an address",
                           utils_options[local[i]].name);
            return UTILS_USAGE;
        }
    }
    if (address_take(link, call->arguments[0]) != FTK_OK) {
        utils_complain(call, "%s: %s", call->arguments[0], ftk_error_last()->text);
        return UTILS_USAGE;
    }
    link->route.current = 0;
    link->route.access.wait_ms = REPLY_MS;
    link->stale = utils_given(call, UTILS_STALE);
    ftk_random_system(&random, sizeof(random));
    snprintf(link->client, sizeof(link->client), "kiln-%016" PRIx64, random);
    return utils_access_take(call, &link->route.access);
}

int
utils_link_open(const struct utils_call *call, struct utils_link **link_out)
{
    struct errand errand = {.call = call, .creates = utils_given(call, UTILS_CREATE), .input = -1};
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
    redisFree(link->connection);
    kiln_client_close(link->router);
    free(link);
}

enum utils_link_txn
utils_link_txn(const struct utils_link *link)
{
    return link->txn;
}

static bool
needs_writer(const struct utils_call *call, const struct utils_link *link)
{
    if (call->shell != NULL && utils_given(call->shell->call, UTILS_READ_ONLY))
        return false;
    if (link->txn != UTILS_LINK_IDLE)
        return link->txn == UTILS_LINK_WRITING;
    return (call->command->flags & UTILS_SERVED_WRITE) != 0 && !utils_given(call, UTILS_READ_ONLY);
}

static int
served_run(const struct utils_call *call, struct utils_link *link, const char *address)
{
    bool names_file = (call->command->flags & UTILS_NAMES_INPUT) != 0 &&
                      call->argument_count == call->command->arguments_max;
    struct errand errand = {.call = call,
                            .link = link,
                            .writes = needs_writer(call, link),
                            .creates = (utils_given(call, UTILS_CREATE) || names_file) &&
                                       call->shell == NULL && !utils_given(call, UTILS_DRY_RUN),
                            .input = -1};
    int result = input_open(&errand);

    if (result == UTILS_OK) {
        head_add(&errand, address);
        command_add(&errand);
        result = errand_run(&errand, address);
    }
    if (errand.input >= 0)
        close(errand.input);
    return result;
}

/* A node's refusal shows that the database is partitioned.  That must be known before any input is
 * consumed.  A shell knows it from the start. */
static int
command_run(const struct utils_call *call, struct utils_link *link)
{
    const char *address = call->shell != NULL ? call->shell->dir : call->arguments[0];
    struct errand probe = {.call = call, .link = link, .probes = true, .input = -1};
    int result = UTILS_OK;

    if (call->shell == NULL && input_name(call) != NULL) {
        head_add(&probe, address);
        result = errand_run(&probe, address);
    }
    if (result == UTILS_OK && !link->partitioned)
        result = served_run(call, link, address);
    if (result == UTILS_OK && link->partitioned)
        result = utils_mirror_run(call, link->route.access.credentials, &link->router);
    return result;
}

int
utils_link_run(const struct utils_call *call)
{
    struct utils_link *link = call->shell != NULL ? call->shell->link : NULL;
    bool aborts = call->command->run == utils_shell_abort;
    int result;

    if (link == NULL) {
        result = link_new(call, &link);
        if (result == UTILS_OK)
            result = command_run(call, link);
        utils_link_close(link);
        return result;
    }
    if (link->txn != UTILS_LINK_LOST)
        return command_run(call, link);
    if (!aborts && call->command->run != utils_shell_commit)
        return utils_complain(call, "the transaction is lost; abort it");
    link->txn = UTILS_LINK_IDLE;
    return aborts ? UTILS_OK : utils_complain(call, "the transaction is lost, and has no effect");
}
