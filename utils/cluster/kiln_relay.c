/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_relay.c -- see kiln_relay.h. */
#include "utils/cluster/kiln_relay.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "utils/formats/kiln_archive.h"
#include "utils/input/input_source.h"
#include "utils/input/load_files.h"
#include "utils/input/load_receive.h"
#include "utils/mirror/kiln_mirror.h"

enum { HEAD_BYTES = 512 }; /* a header of tar */

struct relay {
    const struct utils_call *call;
    struct utils_link *link;
    struct ftk_buffer output[2];
    bool is_unknown; /* the leader lacks the command */
};

/* Who reads the input. */
enum reader { NODE, CLIENT, CLIENT_IF_POSSIBLE };

/* A leader without the relay reads gzip and tar itself. */
static enum reader
format_reader(int fd, const char *name)
{
    uint8_t bytes[HEAD_BYTES];
    const struct ftk_unpack_format *format =
        ftk_unpack_detect(utils_archive_formats, input_source_peek(fd, bytes, sizeof(bytes)));

    if (format == NULL)
        return input_source_find(fd, name) == &input_text_source ? NODE : CLIENT;
    return strcmp(format->name, "gzip") == 0 || strcmp(format->name, "tar") == 0
               ? CLIENT_IF_POSSIBLE
               : CLIENT;
}

/* A named pipe is not opened here, because closing it would end its writer.  A node would get
 * the real path of a symbolic link, and so lack the ending of its name. */
static enum reader
reader_choose(const struct utils_call *call)
{
    const char *path = call->argument_count > 2 ? call->arguments[2] : "-";
    const bool named = strcmp(path, "-") != 0;
    enum reader reader;
    struct stat info;
    int fd;

    if (load_names_several(call) || utils_given(call, UTILS_RESTART) ||
        utils_given(call, UTILS_ALLOW_CHANGES))
        return CLIENT;
    if (named && lstat(path, &info) == 0 && !S_ISREG(info.st_mode))
        return CLIENT_IF_POSSIBLE;
    if ((fd = named ? open(path, O_RDONLY | O_CLOEXEC) : fileno(stdin)) < 0)
        return NODE;
    reader = format_reader(fd, named ? path : NULL);
    if (named)
        close(fd);
    return reader == NODE && named && utils_given(call, UTILS_BATCH) ? CLIENT_IF_POSSIBLE : reader;
}

/* The error of a command that has failed: its last packet, or else its last message. */
static ftk_status
failure_of(struct relay *relay)
{
    struct ftk_reader packets = {.left = ftk_buffer_span(&relay->output[0])};
    struct ftk_buffer *messages = &relay->output[1];
    const char *text;

    while (messages->size == 0 && packets.left.size > 0 && !packets.failed) {
        const uint8_t kind = ftk_reader_u8(&packets);
        struct ftk_reader packet = {.left = ftk_reader_span(&packets, ftk_reader_u32(&packets))};
        const ftk_status status = (ftk_status)ftk_reader_u32(&packet);

        if (kind == UTILS_PACKET_ERROR && !packet.failed && status != FTK_OK)
            return FTK_FAIL(status, "%.*s", (int)packet.left.size, packet.left.bytes);
    }
    if (messages->size == 0)
        return utils_packet_malformed();
    messages->bytes[messages->size - 1] = 0;
    text = strstr((const char *)messages->bytes, "LOADER ");
    text = text != NULL && strstr(text, ": ") != NULL ? strstr(text, ": ") + 2
                                                      : (const char *)messages->bytes;
    return FTK_FAIL(FTK_IO, "%s", text);
}

static ftk_status
ask(struct relay *relay, const struct utils_command *command, FILE *input)
{
    struct utils_call call = *relay->call;
    int result;
    ftk_status rc;

    call.command = command;
    call.argument_count = 2;
    if (relay->call->argument_count > 2)
        call.values[UTILS_CREATE] = "";
    rc = utils_link_ask(relay->link, &call, input, relay->output, &result);
    relay->is_unknown = rc == FTK_OK && result == UTILS_USAGE;
    if (relay->is_unknown)
        return FTK_FAIL(FTK_VERSION, "the leader runs an earlier release, which loads only one "
                                     "file of CSV or JSON; upgrade the nodes");
    return rc != FTK_OK || result == UTILS_OK ? rc : failure_of(relay);
}

static ftk_status
shipment_store(void *context, FILE *shipment, uint64_t *id_out)
{
    struct relay *relay = context;
    const ftk_status rc = ask(relay, &load_store_command, shipment);
    struct ftk_reader reply = {.left = ftk_buffer_span(&relay->output[0])};
    const bool has_id =
        ftk_reader_u8(&reply) == UTILS_PACKET_END && ftk_reader_u32(&reply) == sizeof(*id_out);

    *id_out = has_id ? ftk_reader_u64(&reply) : 0;
    return rc;
}

/* The last batch of a killed command may still be committing.  An empty shipment waits for it, so
 * that the description includes it.  Its result does not matter: the container may be missing. */
static ftk_status
writers_wait(struct relay *relay)
{
    char end[5] = {UTILS_PACKET_END};
    struct utils_call call = *relay->call;
    FILE *input;
    int result;
    ftk_status rc;

    if (utils_given(&call, UTILS_DRY_RUN))
        return FTK_OK;
    if ((input = fmemopen(end, sizeof(end), "r")) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a request");
    call.command = &load_store_command;
    call.argument_count = 2;
    call.values[UTILS_CREATE] = call.values[UTILS_COMPRESS] = NULL;
    rc = utils_link_ask(relay->link, &call, input, relay->output, &result);
    (void)fclose(input);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

bool
utils_relay_try(const struct utils_call *call, struct utils_link *link, int *result_out)
{
    const enum reader reader = reader_choose(call);
    struct relay relay = {.call = call, .link = link};
    struct ftk_buffer description;
    bool runs = true;
    ftk_status rc;

    if (reader == NODE)
        return false;
    if ((rc = writers_wait(&relay)) == FTK_OK)
        rc = ask(&relay, &load_describe_command, NULL);
    description = relay.output[0];
    relay.output[0] = (struct ftk_buffer){0};
    if (relay.is_unknown && reader == CLIENT_IF_POSSIBLE) {
        runs = false;
    } else if (rc != FTK_OK) {
        *result_out = utils_fail(call, rc, call->arguments[0]);
    } else {
        struct utils_call own = *call;

        own.conceals = utils_link_is_encrypted(link);
        *result_out = utils_mirror_relay_run(
            &own, &(struct utils_relay){ftk_buffer_span(&description), shipment_store, &relay,
                                        utils_link_client(link)});
    }
    ftk_buffer_release(&description);
    ftk_buffer_release(&relay.output[0]);
    ftk_buffer_release(&relay.output[1]);
    return runs;
}
