/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_backup_stream.c -- see kiln_backup_stream.h. */
#include "utils/cluster/kiln_backup_stream.h"

#include <string.h>

#include "ftk/clock.h"
#include "ftk/descriptor.h"

enum {
    REPLY_MS = 5 * 60 * 1000, /* without --timeout */
    PAUSE_NS = 5 * 1000 * 1000,
    BACKUP_WINDOW = 8,
    RESTORE_WINDOW = 64,
    RESTORE_CHUNK_BYTES = 96 << 10,
};

uint64_t
utils_stream_reply_ms(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : REPLY_MS;
}

static ftk_status
chunk_count(struct utils_stream *stream, struct ftk_span chunk)
{
    ftk_status rc = stream->moved(stream, chunk);

    stream->bytes += chunk.size;
    return rc;
}

/* ---- backup ---- */

ftk_status
utils_stream_backup_begin(struct utils_stream *stream, const char *name, struct ftk_span since)
{
    const char *words[11] = {"KILN.BACKUP", name[0] != 0 ? "DATABASE" : "REDIS", name};
    const struct client_words command = {words, since};
    const struct client_target aimed = {CLIENT_TO_AIMED, stream->patience_ms, .reserves = true};
    size_t count = name[0] != 0 ? 3 : 2;
    char pin[24];

    words[count++] = "LEVEL";
    words[count++] = UTILS_WORD(stream->level);
    if (utils_given(stream->call, UTILS_URGENT))
        words[count++] = "URGENT";
    if (stream->sealed)
        words[count++] = "SEALED";
    if (stream->pin != 0) {
        words[count++] = "PIN";
        words[count++] = utils_word(pin, stream->pin);
    }
    words[count] = since.bytes != NULL ? "SINCE" : NULL;
    if (stream->patience_ms == 0)
        return client_channel_call(stream->channel, command, KILN_REPLY_INT);
    return client_channel_route(stream->channel, aimed, command, KILN_REPLY_INT);
}

static ftk_status
rate_keep(struct utils_stream *stream, uint64_t begun_ns)
{
    double due_ns = stream->rate > 0 ? (double)stream->bytes * 1e9 / (double)stream->rate : 0;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && (double)(ftk_clock_ns() - begun_ns) < due_ns) {
        ftk_clock_sleep_ns(PAUSE_NS);
        rc = chunk_count(stream, (struct ftk_span){0});
    }
    return rc;
}

ftk_status
utils_stream_receive(struct utils_stream *stream, int descriptor)
{
    struct client_channel *channel = stream->channel;
    uint64_t begun_ns = ftk_clock_ns();
    ftk_status rc;

    do {
        while (channel->in_flight < (stream->rate > 0 ? 1 : BACKUP_WINDOW))
            client_channel_add(channel, CLIENT_WORDS("KILN.BACKUP", "NEXT"));
        FTK_TRY(client_channel_receive(channel, KILN_REPLY_BYTES));
        if (descriptor >= 0)
            FTK_TRY(ftk_descriptor_write(descriptor, channel->reply->data, channel->reply->size));
        FTK_TRY(chunk_count(stream, client_reply_span(channel->reply)));
        FTK_TRY(rate_keep(stream, begun_ns));
    } while (channel->reply->size > 0);
out:
    return rc;
}

/* ---- restore ---- */

static kiln_status
bytes_send(void *context, const void *bytes, size_t size)
{
    struct ftk_reader reader = {.left = {bytes, size}};
    struct utils_stream *stream = context;
    struct client_channel *channel = stream->channel;
    ftk_status rc = FTK_OK;

    while (reader.left.size > 0) {
        struct ftk_span chunk =
            ftk_reader_span(&reader, reader.left.size < RESTORE_CHUNK_BYTES ? reader.left.size
                                                                            : RESTORE_CHUNK_BYTES);

        FTK_TRY(chunk_count(stream, chunk));
        if (channel->in_flight == RESTORE_WINDOW)
            FTK_TRY(client_channel_receive(channel, KILN_REPLY_STATUS));
        client_channel_add(channel,
                           (struct client_words){CLIENT_TEXTS("KILN.RESTORE", "DATA"), chunk});
        FTK_TRY(client_channel_flush(channel));
    }
out:
    if (rc != FTK_OK)
        ftk_error_copy(&stream->error, rc);
    return rc;
}

static ftk_status
file_send(struct utils_stream *stream, int descriptor)
{
    uint8_t bytes[RESTORE_CHUNK_BYTES];
    size_t size = 1;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && size > 0 &&
           (rc = ftk_descriptor_read(descriptor, bytes, sizeof(bytes), &size)) == FTK_OK)
        rc = bytes_send(stream, bytes, size);
    return rc;
}

/* A partition's leader copies the backup in steps, and replies MORE after each but the last. */
ftk_status
utils_stream_send(struct utils_stream *stream, kiln_db *db, uint32_t flags, int descriptor)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct client_channel *channel = stream->channel;
    ftk_status rc;

    options.flags = flags;
    options.write = bytes_send;
    options.context = stream;
    rc = db != NULL ? (ftk_status)kiln_backup(db, &options, NULL) : file_send(stream, descriptor);
    if (stream->error.status != FTK_OK)
        ftk_error_set(&stream->error);
    while (rc == FTK_OK && channel->in_flight > 0)
        rc = client_channel_receive(channel, KILN_REPLY_STATUS);
    while (rc == FTK_OK && (!stream->ending || strcmp(channel->reply->data, "OK") != 0)) {
        FTK_TRY(chunk_count(stream, (struct ftk_span){0}));
        stream->ending = true;
        rc = client_channel_call(channel, CLIENT_WORDS("KILN.RESTORE", "END"), KILN_REPLY_STATUS);
    }
out:
    return rc;
}
