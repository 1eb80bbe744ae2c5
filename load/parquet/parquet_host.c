/* SPDX-License-Identifier: Apache-2.0 */
/* load/parquet/parquet_host.c -- see parquet_host.h.  The process ends at its first error. */
#include "load/parquet/parquet_host.h"

#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <poll.h>
#include <signal.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "load/parquet/parquet_wire.h"

enum {
    SOCKET = STDIN_FILENO,
    BATCH_ROWS = 8192,
    BATCH_DIVISOR = 32, /* for the next try, when a batch does not fit in memory */
    ROW_GROUP_BYTES = 64 << 20,
    FILE_HEAD_BYTES = 8,  /* "ARROW1" and padding */
    FILE_TAIL_BYTES = 10, /* the footer's size, and "ARROW1" */
};

static struct {
    const struct parquet_backend *backend;
    struct parquet_sender sender;
    uint64_t data_bytes; /* what the process had allocated before its first request */

    struct parquet_message *opening; /* the request that opened the file */
    struct parquet_request request;
    uint8_t head[FILE_HEAD_BYTES]; /* of a stream */
    struct ftk_span unread;        /* of those bytes */
    bool sequential;               /* the backend reads it as a stream */
    bool ended;                    /* a read has met the end of the input */
    int read_errno;
    struct ArrowSchema schema;
    int64_t rows;
} host;

static ftk_status
bytes_write(int descriptor, struct ftk_span bytes)
{
    while (bytes.size > 0) {
        const ssize_t size = write(descriptor, bytes.bytes, bytes.size);

        if (size < 0 && errno == EAGAIN)
            (void)poll(&(struct pollfd){descriptor, POLLOUT, 0}, 1, -1);
        else if (size < 0 && errno != EINTR)
            return FTK_FAIL(ftk_status_of_errno(errno), "%s", strerror(errno));
        if (size > 0)
            bytes = (struct ftk_span){bytes.bytes + size, bytes.size - (size_t)size};
    }
    return FTK_OK;
}

static ftk_status
socket_put(void *context, struct ftk_span bytes)
{
    (void)context;
    return bytes_write(SOCKET, bytes);
}

static ftk_status
end_send(void)
{
    return parquet_message_send(&host.sender, PARQUET_END, (struct ftk_span){0});
}

/* No destructor runs, because that of a writer would add a footer to an incomplete file. */
[[noreturn]] static void
host_exit(ftk_status status)
{
    uint8_t body[1 + FTK_ERROR_TEXT_MAX] = {(uint8_t)status};
    char *text = (char *)body + 1;

    snprintf(text, FTK_ERROR_TEXT_MAX, "%s", ftk_error_last()->text);
    if (status == FTK_NOMEM && host.request.memory_bytes != 0) {
        body[0] = FTK_TOOBIG;
        snprintf(text, FTK_ERROR_TEXT_MAX,
                 "decoding needs more memory than it can have (at most %" PRIu64 " MiB); the file "
                 "is damaged, or needs a larger --max-record",
                 host.request.memory_bytes >> 20);
    }
    (void)parquet_message_send(&host.sender, PARQUET_ERROR,
                               (struct ftk_span){body, 1 + strlen(text)});
    _exit(1);
}

int
parquet_host_fail(int out_of_memory, const char *text)
{
    if (host.read_errno != 0)
        return FTK_FAIL(FTK_IO, "%s", strerror(host.read_errno));
    if (host.ended)
        return FTK_FAIL(FTK_INVALID, "the Arrow stream is truncated: it has no end marker");
    return FTK_FAIL(out_of_memory ? FTK_NOMEM : FTK_INVALID, "%.*s", (int)strcspn(text, "\n"),
                    text);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* A pipe may stay silent for ever, so this also watches for the command's end. */
int64_t
parquet_host_read(void *bytes, int64_t size)
{
    size_t done = host.unread.size < (size_t)size ? host.unread.size : (size_t)size;

    if (done > 0)
        memcpy(bytes, host.unread.bytes, done);
    host.unread = (struct ftk_span){host.unread.bytes + done, host.unread.size - done};
    while (done < (size_t)size && !host.ended) {
        struct pollfd waits[] = {{host.opening->descriptor, POLLIN, 0}, {SOCKET, 0, 0}};
        ssize_t got;

        if (poll(waits, 2, -1) > 0 && waits[1].revents != 0)
            _exit(1);
        got = read(waits[0].fd, (char *)bytes + done, (size_t)size - done);
        if (got < 0 && errno != EINTR && errno != EAGAIN)
            host.read_errno = errno;
        host.ended = got == 0 || host.read_errno != 0;
        done += got > 0 ? (size_t)got : 0;
    }
    return (int64_t)done;
}

/* Arrow takes the end of the input for the end of a stream, and ignores what follows a stream. */
static ftk_status
stream_end_check(void)
{
    uint8_t tail[FILE_TAIL_BYTES + 4096] = {0};
    int64_t size = 0, got;

    if (host.ended)
        return parquet_host_fail(false, "");
    while ((got = parquet_host_read(tail + FILE_TAIL_BYTES, sizeof(tail) - FILE_TAIL_BYTES)) > 0) {
        memmove(tail, tail + got, FILE_TAIL_BYTES);
        size += got;
        if (host.request.format != PARQUET_FORMAT_FILE || size > INT32_MAX)
            break;
    }
    if (host.read_errno != 0)
        return parquet_host_fail(false, "");
    if (host.request.format == PARQUET_FORMAT_FILE
            ? memcmp(tail + 4, "ARROW1", 6) == 0 && ftk_get_le32(tail) == size - FILE_TAIL_BYTES
            : size == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "the Arrow data does not end after its last batch; if several "
                                 "files were joined, name each of them instead");
}

static uint64_t
data_bytes_now(void)
{
    FILE *file = fopen("/proc/self/status", "re");
    char line[256];
    uint64_t kibibytes = 0;

    while (file != NULL && fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, "VmData:", 7) == 0)
            kibibytes = strtoull(line + 7, NULL, 10);
    if (file != NULL)
        (void)fclose(file);
    return kibibytes << 10;
}

/* A file declares the sizes that Arrow allocates.  The kernel's limit covers every allocator. */
static void
memory_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_DATA, &limit) != 0 ||
        limit.rlim_cur <= host.data_bytes + host.request.memory_bytes)
        return;
    limit.rlim_cur = host.data_bytes + host.request.memory_bytes;
    (void)setrlimit(RLIMIT_DATA, &limit);
}

/* An Arrow file without its first bytes is a stream. */
static ftk_status
stream_begin(void)
{
    const int64_t size = parquet_host_read(host.head, sizeof(host.head));

    if (size >= 3 && memcmp(host.head, "PAR", 3) == 0)
        return FTK_FAIL(FTK_INVALID, "Parquet cannot be read from a pipe, because its schema is at "
                                     "the end; name the file instead");
    if (size == sizeof(host.head) && memcmp(host.head, "ARROW1", 6) == 0)
        host.request.format = PARQUET_FORMAT_FILE;
    else
        host.unread = (struct ftk_span){host.head, (size_t)size};
    return FTK_OK;
}

static ftk_status
file_open(void)
{
    const int descriptor = host.opening->descriptor;
    const int format = (int)host.request.format;
    char path[32];
    ftk_status rc;

    memory_limit();
    snprintf(path, sizeof(path), "/proc/self/fd/%d", descriptor);
    host.sequential = format == PARQUET_FORMAT_STREAM;
    host.rows = -1;
    if (host.sequential)
        FTK_TRY(stream_begin());
    FTK_TRY(host.backend->open(format, path, &host.schema, &host.rows));
    rc = parquet_schema_send(&host.sender, &host.schema, (uint64_t)host.rows);
out:
    return rc;
}

/* Send the rows from `skip` on.  `row` is the backend's position. */
static ftk_status
batches_send(int64_t row, int64_t skip)
{
    for (;;) {
        struct ArrowArray batch = {0};
        ftk_status rc = host.backend->next(&batch);

        if (rc != FTK_OK)
            return rc;
        if (batch.release == NULL)
            break;
        rc = parquet_batch_send(&host.sender, &host.schema, &batch, skip > row ? skip - row : 0);
        if (rc == FTK_OK && ckd_add(&row, row, batch.length))
            rc = FTK_FAIL(FTK_INVALID, "the file is damaged: it declares too many rows");
        batch.release(&batch);
        if (rc != FTK_OK)
            return rc;
    }
    if (host.rows >= 0 && row != host.rows)
        return FTK_FAIL(FTK_INVALID,
                        "the file is damaged: it declares %" PRId64 " rows, and has %" PRId64,
                        host.rows, row);
    return host.sequential ? stream_end_check() : FTK_OK;
}

/* A few bytes of Parquet can decode to long values, so only an attempt shows how many rows fit. */
static ftk_status
rows_send(uint64_t skip)
{
    const bool seeks = host.request.format == PARQUET_FORMAT_PARQUET;
    int64_t batch_rows = BATCH_ROWS;
    ftk_status rc;

    host.sender.sent = 0;
    for (;; batch_rows = (batch_rows + BATCH_DIVISOR - 1) / BATCH_DIVISOR) {
        const int64_t wanted = (int64_t)(skip + host.sender.sent);
        int64_t row = 0;

        rc = seeks ? host.backend->seek(wanted, batch_rows, &row) : FTK_OK;
        if (rc == FTK_OK)
            rc = batches_send(row, wanted);
        if (rc != FTK_NOMEM || !seeks || batch_rows == 1)
            break;
    }
    return rc == FTK_OK ? end_send() : rc;
}

/* ---- writing --------------------------------------------------------------------------------- */

void
parquet_host_write(const void *bytes, int64_t size)
{
    const ftk_status rc =
        bytes_write(host.opening->descriptor, (struct ftk_span){bytes, (size_t)size});

    if (rc != FTK_OK)
        host_exit(rc);
}

/* Only END completes the file.  If the command fails or is killed, the file has no footer. */
static ftk_status
file_write(void)
{
    struct parquet_message *message = NULL;
    struct ArrowSchema schema;
    uint64_t rows, appended = 0;
    ftk_status rc;

    FTK_TRY(end_send());
    FTK_TRY(parquet_message_receive(SOCKET, NULL, &message));
    FTK_TRY(parquet_schema_take(message, &schema, &rows));
    FTK_TRY(host.backend->create((int)host.request.format, &schema));
    for (;;) {
        struct ArrowArray batch;

        parquet_message_release(message);
        FTK_TRY(parquet_message_receive(SOCKET, NULL, &message));
        if (message->header.kind == PARQUET_END)
            break;
        FTK_TRY(parquet_batch_take(message, &batch));
        FTK_TRY(host.backend->append(&batch));
        if ((appended += message->header.size) >= ROW_GROUP_BYTES) {
            appended = 0;
            FTK_TRY(host.backend->flush(false));
        }
    }
    FTK_TRY(host.backend->flush(true));
    rc = end_send();
out:
    parquet_message_release(message);
    return rc;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* The message is moved. */
static ftk_status
request_serve(struct parquet_message *message)
{
    const uint32_t kind = message->header.kind;
    struct ftk_reader reader = {{message->body, message->header.size}, false};
    struct parquet_request request;

    ftk_reader_copy(&reader, &request, sizeof(request));
    if (kind == PARQUET_ROWS && host.schema.release != NULL) {
        parquet_message_release(message);
        return rows_send(request.skip);
    }
    if (host.opening != NULL)
        close(host.opening->descriptor);
    if (host.schema.release != NULL)
        host.schema.release(&host.schema);
    parquet_message_release(host.opening);
    host.opening = message;
    host.request = request;
    host.unread = (struct ftk_span){host.head, 0};
    host.ended = false;
    if (reader.failed || message->descriptor < 0 || (kind != PARQUET_OPEN && kind != PARQUET_WRITE))
        return FTK_FAIL(FTK_INVALID, "the plug-in has received a request without a file");
    return kind == PARQUET_OPEN ? file_open() : file_write();
}

void
parquet_host_run(const struct parquet_backend *backend)
{
    struct parquet_message *message;
    struct stat info;
    ftk_status rc;

    if (fstat(SOCKET, &info) != 0 || !S_ISSOCK(info.st_mode)) {
        fputs("This is kiln's plug-in for Parquet and Arrow files; only kiln runs it.\n", stderr);
        _exit(2);
    }
    signal(SIGINT, SIG_IGN); /* the command decides, and closes the socket */
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
#ifdef __GLIBC__ /* keep the memory of one batch for the next */
    (void)mallopt(M_MMAP_THRESHOLD, 16 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, 64 << 20);
#endif
    host.backend = backend;
    host.sender.put = socket_put;
    host.data_bytes = data_bytes_now();
    do {
        rc = parquet_message_receive(SOCKET, NULL, &message);
    } while (rc == FTK_OK && (rc = request_serve(message)) == FTK_OK);
    host_exit(rc);
}
