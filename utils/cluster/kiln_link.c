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

#include "client/sql/client_sql_script.h"
#include "ftk/buffer.h"
#include "ftk/temp_file.h"
#include "utils/base/kiln_diversion.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/mirror/kiln_mirror.h"

struct utils_link {
    struct utils_remote remote;
    struct client_link to;
    kiln_client_session *session; /* NULL until its first use */
};

struct errand {
    struct client_errand sent;
    const struct utils_call *call;
};

/* ---- input ---- */

/* Copy a pipe to a temporary file, because another attempt must read it again. */
static ftk_status
input_spool(struct errand *errand, int from)
{
    const char *dir = ftk_temp_dir();
    char piece[64 << 10];
    ssize_t size;
    ftk_status rc;

    FTK_TRY(ftk_temp_stream_open(NULL, client_link_is_encrypted(errand->sent.link),
                                 &errand->sent.input));
    while ((size = read(from, piece, sizeof(piece))) > 0 &&
           fwrite(piece, 1, (size_t)size, errand->sent.input) == (size_t)size)
        continue;
    if (size < 0)
        rc = FTK_FAIL(FTK_IO, "%s", strerror(errno));
    else if (size > 0 || fseek(errand->sent.input, 0, SEEK_SET) != 0)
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
    if (!named && fileno(stdin) < 0) { /* a temporary stream */
        errand->sent.input = stdin;
        return UTILS_OK;
    }
    fd = named ? open(name, O_RDONLY | O_CLOEXEC) : fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3);
    if (fd < 0)
        return utils_complain(errand->call, "%s: %s", name, strerror(errno));
    if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && info.st_size > 0 &&
        (errand->sent.input = fdopen(fd, "r")) != NULL) {
        setvbuf(errand->sent.input, NULL, _IONBF, 0);
        errand->sent.input_start = lseek(fd, 0, SEEK_CUR);
        return UTILS_OK;
    }
    rc = input_spool(errand, fd);
    close(fd);
    return rc == FTK_OK ? UTILS_OK
                        : utils_complain(errand->call, "%s: %s", named ? name : "standard input",
                                         ftk_error_last()->text);
}

/* ---- commands ---- */

static bool
reply_print(bool is_output, struct ftk_span bytes)
{
    if (!is_output)
        fflush(stdout);
    fwrite(bytes.bytes, 1, bytes.size, is_output ? stdout : stderr);
    return !ferror(stdout);
}

static uint64_t
patience_of(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : CLIENT_LINK_RETRY_MS;
}

/* The node itself applies the --timeout of index wait. */
static bool
is_bounded(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) && call->command->run != utils_index_wait;
}

static int64_t
line_of(const struct utils_call *call)
{
    return call->shell != NULL ? (int64_t)call->shell->line : -1;
}

static struct errand
errand_new(const struct utils_call *call, struct utils_link *link)
{
    return (struct errand){.call = call,
                           .sent = {.link = &link->to,
                                    .patience_ms = patience_of(call),
                                    .is_bounded = is_bounded(call),
                                    .commits = call->command->run == utils_shell_commit,
                                    .interrupted = utils_interrupted,
                                    .print = reply_print}};
}

static void
head_add(struct errand *errand, const char *address)
{
    client_errand_begin(&errand->sent, address, line_of(errand->call),
                        isatty(STDIN_FILENO) | isatty(STDOUT_FILENO) << 1 |
                            isatty(STDERR_FILENO) << 2);
}

/* The command as a line of the shell, without the options that concern only this process.
 * A node runs it in one transaction, so it needs no --snapshot. */
static void
command_add(struct errand *errand)
{
    const struct utils_call *call = errand->call;
    const char *name = call->command->name;
    size_t first = strcspn(name, " ");

    client_errand_add(&errand->sent, "%.*s", (int)first, name);
    if (name[first] != 0)
        client_errand_add(&errand->sent, "%s", name + first + 1);
    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (call->values[i] != NULL && i != UTILS_SNAPSHOT &&
            utils_command_takes(call->command, i, true))
            client_errand_add(&errand->sent, "--%s%s%s", utils_options[i].name,
                              utils_options[i].argument != NULL ? "=" : "", call->values[i]);
    client_errand_add(&errand->sent, "--");
    for (int i = 1; i < call->argument_count; i++)
        client_errand_add(&errand->sent, "%s", call->arguments[i]);
}

/* The errand has ended with the thread's last error. */
static int
errand_fail(const struct errand *errand, const char *address)
{
    const struct utils_call *call = errand->call;
    const char *cause = ftk_error_last()->text;

    if (errand->sent.link->txn == CLIENT_LINK_LOST)
        return utils_complain(call, "%s: %s; the transaction is lost", address, cause);
    if (errand->sent.in_doubt && call->command->run != utils_shell_begin) {
        utils_complain(call, "%s: %s; the change may or may not have been made", address, cause);
        return UTILS_IN_DOUBT;
    }
    return utils_complain(call, "%s: %s%s", address, cause,
                          errand->sent.printed ? "; the output is incomplete" : "");
}

static int
errand_run(struct errand *errand, const char *address)
{
    const ftk_status rc = client_errand_run(&errand->sent);

    if (errand->sent.link->partitioned ||
        (errand->sent.probes && (rc == FTK_OK || rc == FTK_NOTFOUND)))
        return UTILS_OK;
    if (rc == FTK_OK && errand->sent.writes && errand->sent.result == UTILS_OK &&
        (fflush(stdout) != 0 || ferror(stdout)))
        return utils_complain(errand->call,
                              "the change was applied, but its result is lost: standard output: %s",
                              strerror(errno));
    if (rc == FTK_OK) /* the dispatcher reports the error of standard output */
        return ferror(stdout) && !errand->sent.writes ? UTILS_OK : errand->sent.result;
    return errand_fail(errand, address);
}

/* ---- links ---- */

static int
link_new(const struct utils_call *call, struct utils_link **link_out)
{
    static const enum utils_option local[] = {UTILS_CACHE, UTILS_RFL_DIR, UTILS_WAIT};
    struct utils_link *link = *link_out = calloc(1, sizeof(*link));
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
    result = utils_remote_open_url(call, call->arguments[0], CLIENT_LINK_REPLY_MS, &link->remote);
    if (result != UTILS_OK)
        return result;
    if (link->remote.name.database[0] == 0) {
        utils_complain(call, "%s: the address must end with /DATABASE", call->arguments[0]);
        return UTILS_USAGE;
    }
    client_link_init(&link->to, &link->remote.channel, &link->remote.name);
    link->remote.channel.stale = utils_given(call, UTILS_STALE);
    return UTILS_OK;
}

int
utils_link_open(const struct utils_call *call, struct utils_link **link_out)
{
    int result = link_new(call, link_out);

    if (result == UTILS_OK) {
        struct errand errand = errand_new(call, *link_out);

        errand.sent.creates = utils_given(call, UTILS_CREATE);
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
    kiln_client_session_close(link->session);
    utils_remote_close(&link->remote);
    free(link);
}

kiln_client *
utils_link_client(const struct utils_link *link)
{
    return link->remote.channel.client;
}

int
utils_link_session(const struct utils_call *call, struct utils_link *link,
                   kiln_client_session **session_out)
{
    const struct utils_call *outer = call->shell != NULL ? call->shell->call : call;
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    ftk_status rc = FTK_OK;

    if (!utils_given(outer, UTILS_READ_ONLY))
        options.flags |= KILN_CLIENT_WRITE;
    if (utils_given(outer, UTILS_STALE))
        options.flags |= KILN_CLIENT_STALE;
    if (link->remote.name.partition != PARTITION_NONE) {
        options.flags |= KILN_CLIENT_PARTITION;
        options.partition = link->remote.name.partition;
    }
    if (link->session == NULL)
        rc = client_session_open(utils_link_client(link), &options, &link->session);
    *session_out = link->session;
    return rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, outer->arguments[0]);
}

enum client_link_txn
utils_link_txn(const struct utils_link *link)
{
    return link->to.txn;
}

bool
utils_link_is_encrypted(struct utils_link *link)
{
    return client_link_is_encrypted(&link->to);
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
    if (link->to.txn != CLIENT_LINK_IDLE)
        return link->to.txn == CLIENT_LINK_WRITING;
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
    struct errand errand = errand_new(call, link);
    int result = input_open(&errand);

    errand.sent.writes = needs_writer(call, link);
    errand.sent.creates = creates_database(call);
    if (result == UTILS_OK) {
        head_add(&errand, address);
        command_add(&errand);
        result = errand_run(&errand, address);
    }
    if (errand.sent.input != NULL && errand.sent.input != stdin)
        (void)fclose(errand.sent.input);
    return result;
}

static bool
is_load(const struct utils_call *call, const struct utils_link *link)
{
    if (call->command->run == utils_load || call->command->run == utils_import)
        return !link->to.partitioned;
    return call->command->run == utils_record_load;
}

static int
load_run(const struct utils_call *call, struct utils_link *link)
{
    const struct utils_cluster cluster = {
        .client = link->remote.channel.client,
        .timeout_ms = utils_given(call, UTILS_TIMEOUT) ? (uint32_t)call->timeout_ms : 0};
    uint32_t partitions;
    kiln_status status;

    if (!needs_writer(call, link) && !utils_given(call, UTILS_DRY_RUN))
        return utils_complain(call, "the shell or its transaction is read-only");
    if (creates_database(call) && !link->to.partitioned &&
        kiln_client_partitions(cluster.client, &partitions) == KILN_NOTFOUND) {
        status = kiln_client_create(cluster.client, 0, 0);
        if (status != KILN_OK && status != KILN_EXISTS)
            return utils_fail(call, status, call->arguments[0]);
    }
    if (call->command->run == utils_record_load)
        return utils_record_load_remote(call, &cluster);
    if (call->command->run == utils_load)
        return utils_load_remote(call, &cluster);
    return utils_import_remote(call, &cluster);
}

/* The map must be known before any input is consumed.  A shell knows it from the start. */
static int
command_run(const struct utils_call *call, struct utils_link *link)
{
    const char *address = call->shell != NULL ? call->shell->dir : call->arguments[0];
    struct errand probe = errand_new(call, link);
    int result = UTILS_OK;

    probe.sent.probes = true;
    if (call->shell == NULL && input_name(call) != NULL)
        result = errand_run(&probe, address);
    if (result == UTILS_OK && is_load(call, link) && link->to.txn == CLIENT_LINK_IDLE)
        return load_run(call, link);
    if (result == UTILS_OK && !link->to.partitioned)
        result = served_run(call, link, address);
    if (result == UTILS_OK && link->to.partitioned) {
        struct utils_call own = *call;

        own.conceals = client_link_is_encrypted(&link->to);
        result = utils_mirror_run(&own, link->remote.channel.client, link->remote.name.database);
    }
    return result;
}

static int
spooled_run(const struct utils_call *call, struct utils_link *link,
            const struct utils_link_input *input)
{
    struct utils_diversion in = {&stdin, STDIN_FILENO, .path = ftk_temp_dir()};
    bool encrypts;
    FILE *spool;
    ftk_status status;
    int result;

    if (input == NULL)
        return command_run(call, link);
    encrypts = client_link_is_encrypted(&link->to);
    if ((status = ftk_temp_stream_open(NULL, encrypts, &spool)) != FTK_OK)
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
    if (link->to.txn != CLIENT_LINK_LOST)
        return spooled_run(call, link, input);
    if (!aborts && call->command->run != utils_shell_commit)
        return utils_complain(call, "the transaction is lost; abort it");
    link->to.txn = CLIENT_LINK_IDLE;
    return aborts ? UTILS_OK : utils_complain(call, "the transaction is lost, and has no effect");
}
