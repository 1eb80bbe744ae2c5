/* SPDX-License-Identifier: Apache-2.0 */
/* load/parquet/parquet_receive.c -- the receiving half of parquet_wire.h.  It copies no buffer. */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "load/parquet/parquet_wire.h"

/* What one struct owns.  After it come its children and its dictionary, and then the pointers to
 * the children and to the buffers. */
struct node {
    int64_t child_count; /* the receiver may hide some children */
    struct parquet_message *message;
};

struct parse {
    struct parquet_message *message;
    struct ftk_reader reader;
};

#define MALFORMED                                                                                  \
    FTK_FAIL(FTK_VERSION, "the plug-in and the command do not understand each other; "             \
                          "install both from the same release")

static ftk_status
bytes_receive(int socket, ftk_status (*interrupted)(void), struct iovec to, int *descriptor_inout)
{
    while (to.iov_len > 0) {
        alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
        struct msghdr header = {.msg_iov = &to,
                                .msg_iovlen = 1,
                                .msg_control = control,
                                .msg_controllen = sizeof(control)};
        const ssize_t size = recvmsg(socket, &header, MSG_WAITALL | MSG_CMSG_CLOEXEC);
        const struct cmsghdr *rights = size > 0 ? CMSG_FIRSTHDR(&header) : NULL;
        ftk_status rc;

        if (size == 0 || (size < 0 && errno == ECONNRESET))
            return FTK_ANSWER(FTK_NOTFOUND, "the other process has ended");
        if (size < 0 && errno != EINTR)
            return FTK_FAIL_OS(FTK_IO, errno, "cannot read from the plug-in");
        if (rights != NULL && rights->cmsg_type == SCM_RIGHTS)
            memcpy(descriptor_inout, CMSG_DATA(rights), sizeof(int));
        if (size > 0)
            to = (struct iovec){(char *)to.iov_base + size, to.iov_len - (size_t)size};
        if (to.iov_len > 0 && interrupted != NULL && (rc = interrupted()) != FTK_OK)
            return rc;
    }
    return FTK_OK;
}

ftk_status
parquet_message_receive(int socket, ftk_status (*interrupted)(void),
                        struct parquet_message **message_out)
{
    struct parquet_message *message = NULL;
    struct parquet_header header = {0};
    int descriptor = -1;
    ftk_status rc;

    *message_out = NULL;
    FTK_TRY(
        bytes_receive(socket, interrupted, (struct iovec){&header, sizeof(header)}, &descriptor));
    if (header.magic != PARQUET_MAGIC || header.size > SIZE_MAX / 2)
        FTK_TRY(MALFORMED);
    FTK_TRY(ftk_alloc(sizeof(*message) + header.size, (void **)&message));
    FTK_TRY(bytes_receive(socket, interrupted, (struct iovec){message->body, header.size},
                          &descriptor));
    if (header.kind == PARQUET_ERROR && (header.size == 0 || message->body[0] == FTK_OK))
        FTK_TRY(MALFORMED);
    if (header.kind == PARQUET_ERROR)
        FTK_TRY(FTK_FAIL(message->body[0], "%.*s", (int)header.size - 1, message->body + 1));
    atomic_init(&message->references, 1);
    message->header = header;
    message->descriptor = descriptor;
    *message_out = message;
    message = NULL;
    descriptor = -1;
out:
    if (descriptor >= 0)
        close(descriptor);
    ftk_free(message);
    return rc;
}

void
parquet_message_release(struct parquet_message *message)
{
    if (message != NULL && atomic_fetch_sub(&message->references, 1) == 1)
        ftk_free(message);
}

static int64_t
number_take(struct parse *parse)
{
    int64_t number;

    ftk_reader_copy(&parse->reader, &number, sizeof(number));
    return number;
}

static const void *
bytes_take(struct parse *parse)
{
    const uint64_t size = (uint64_t)number_take(parse);
    const void *bytes;

    if (size == PARQUET_ABSENT)
        return NULL;
    bytes = ftk_reader_span(&parse->reader, size).bytes;
    (void)ftk_reader_span(&parse->reader, -size % PARQUET_ALIGNMENT);
    return bytes;
}

/* Each child and each buffer takes at least 8 bytes of the message, which bounds the size. */
static ftk_status
node_create(struct parse *parse, int64_t children, int64_t buffers, size_t struct_size,
            struct node **node_out)
{
    const uint64_t count_max = parse->reader.left.size / 8;
    ftk_status rc;

    if (parse->reader.failed || (uint64_t)children > count_max || (uint64_t)buffers > count_max)
        return MALFORMED;
    rc = ftk_zalloc(sizeof(struct node) + (children + 1) * struct_size +
                        (children + buffers) * sizeof(void *),
                    (void **)node_out);
    if (rc != FTK_OK)
        return rc;
    (*node_out)->message = parse->message;
    (*node_out)->child_count = children;
    atomic_fetch_add(&parse->message->references, 1);
    return FTK_OK;
}

static void
node_free(struct node *node)
{
    parquet_message_release(node->message);
    ftk_free(node);
}

static void
schema_release(struct ArrowSchema *schema)
{
    struct ArrowSchema *inner = (void *)((struct node *)schema->private_data + 1);

    for (int64_t i = 0; i <= ((struct node *)schema->private_data)->child_count; i++)
        if (inner[i].release != NULL)
            inner[i].release(&inner[i]);
    node_free(schema->private_data);
    schema->release = NULL;
}

static void
array_release(struct ArrowArray *array)
{
    struct ArrowArray *inner = (void *)((struct node *)array->private_data + 1);

    for (int64_t i = 0; i <= ((struct node *)array->private_data)->child_count; i++)
        if (inner[i].release != NULL)
            inner[i].release(&inner[i]);
    node_free(array->private_data);
    array->release = NULL;
}

static ftk_status
schema_take(struct parse *parse, int depth, struct ArrowSchema *schema)
{
    struct ArrowSchema *inner;
    struct node *node = NULL;
    bool has_dictionary;
    ftk_status rc;

    if (depth == PARQUET_DEPTH_MAX)
        return MALFORMED;
    schema->flags = number_take(parse);
    schema->n_children = number_take(parse);
    has_dictionary = number_take(parse) != 0;
    schema->format = bytes_take(parse);
    schema->name = bytes_take(parse);
    schema->metadata = bytes_take(parse);
    FTK_TRY(node_create(parse, schema->n_children, 0, sizeof(*schema), &node));
    FTK_ASSERT(node != NULL);
    inner = (void *)(node + 1);
    schema->private_data = node;
    schema->release = schema_release;
    schema->children = (void *)(inner + schema->n_children + 1);
    for (int64_t i = 0; i < schema->n_children; i++)
        FTK_TRY(schema_take(parse, depth + 1, schema->children[i] = &inner[i]));
    if (has_dictionary)
        rc = schema_take(parse, depth + 1, schema->dictionary = &inner[schema->n_children]);
out:
    return rc;
}

static ftk_status
array_take(struct parse *parse, int depth, struct ArrowArray *array)
{
    struct ArrowArray *inner;
    struct node *node = NULL;
    bool has_dictionary;
    ftk_status rc;

    if (depth == PARQUET_DEPTH_MAX)
        return MALFORMED;
    array->length = number_take(parse);
    array->null_count = number_take(parse);
    array->offset = number_take(parse);
    array->n_buffers = number_take(parse);
    array->n_children = number_take(parse);
    has_dictionary = number_take(parse) != 0;
    FTK_TRY(node_create(parse, array->n_children, array->n_buffers, sizeof(*array), &node));
    FTK_ASSERT(node != NULL);
    inner = (void *)(node + 1);
    array->private_data = node;
    array->release = array_release;
    array->children = (void *)(inner + array->n_children + 1);
    array->buffers = (void *)(array->children + array->n_children);
    for (int64_t i = 0; i < array->n_buffers; i++)
        array->buffers[i] = bytes_take(parse);
    for (int64_t i = 0; i < array->n_children; i++)
        FTK_TRY(array_take(parse, depth + 1, array->children[i] = &inner[i]));
    if (has_dictionary)
        rc = array_take(parse, depth + 1, array->dictionary = &inner[array->n_children]);
out:
    return rc;
}

static struct parse
parse_begin(struct parquet_message *message, enum parquet_kind kind)
{
    return (struct parse){message,
                          {{message->body, message->header.size}, message->header.kind != kind}};
}

ftk_status
parquet_schema_take(struct parquet_message *message, struct ArrowSchema *schema_out,
                    uint64_t *rows_out)
{
    struct parse parse = parse_begin(message, PARQUET_SCHEMA);
    ftk_status rc;

    *schema_out = (struct ArrowSchema){0};
    *rows_out = (uint64_t)number_take(&parse);
    rc = schema_take(&parse, 0, schema_out);
    return rc == FTK_OK && !ftk_reader_ended(&parse.reader) ? MALFORMED : rc;
}

ftk_status
parquet_batch_take(struct parquet_message *message, struct ArrowArray *batch_out)
{
    struct parse parse = parse_begin(message, PARQUET_BATCH);
    ftk_status rc;

    *batch_out = (struct ArrowArray){0};
    rc = array_take(&parse, 0, batch_out);
    return rc == FTK_OK && !ftk_reader_ended(&parse.reader) ? MALFORMED : rc;
}
