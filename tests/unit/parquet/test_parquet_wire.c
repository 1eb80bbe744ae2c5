/* SPDX-License-Identifier: Apache-2.0 */
/* A batch arrives with the same values wherever it is cut, and in pieces of a bounded size. */
#include <string.h>

#include "ftk/mem.h"
#include "load/parquet/parquet_wire.h"
#include "tests/support/test.h"

/* Row n is a list of the texts 2n and 2n + 1, and is null if 3 divides n. */
enum { ROWS = 1000, TEXT_BYTES = 6000, TEXT_OFFSET = 5, TEXTS = TEXT_OFFSET + 2 * ROWS };

static uint8_t validity[ROWS / 8], data[TEXTS * TEXT_BYTES];
static int32_t list_offsets[ROWS + 1];
static int64_t text_offsets[TEXTS + 1];

static struct ArrowSchema text_type = {.format = "U", .name = "item"};
static struct ArrowSchema list_type = {.format = "+l",
                                       .name = "words",
                                       .n_children = 1,
                                       .children = (struct ArrowSchema *[]){&text_type}};
static struct ArrowSchema row_type = {
    .format = "+s", .n_children = 1, .children = (struct ArrowSchema *[]){&list_type}};
static struct ArrowArray texts = {.length = TEXTS - TEXT_OFFSET,
                                  .offset = TEXT_OFFSET,
                                  .n_buffers = 3,
                                  .buffers = (const void *[]){NULL, text_offsets, data}};
static struct ArrowArray lists = {.length = ROWS,
                                  .null_count = -1,
                                  .n_buffers = 2,
                                  .n_children = 1,
                                  .buffers = (const void *[]){validity, list_offsets},
                                  .children = (struct ArrowArray *[]){&texts}};
static struct ArrowArray rows = {.length = ROWS,
                                 .n_buffers = 1,
                                 .n_children = 1,
                                 .buffers = (const void *[]){NULL},
                                 .children = (struct ArrowArray *[]){&lists}};

static void
batch_fill(void)
{
    for (int32_t n = 0; n < ROWS; n++) {
        validity[n / 8] |= (uint8_t)((n % 3 != 0) << n % 8);
        list_offsets[n + 1] = 2 * (n + 1);
    }
    for (int64_t n = 0; n < TEXTS; n++) {
        const int64_t number = n - TEXT_OFFSET;

        text_offsets[n + 1] = (n + 1) * TEXT_BYTES;
        memcpy(data + n * TEXT_BYTES, &number, sizeof(number));
    }
}

/* As parquet_message_receive, with `missing` bytes fewer. */
static struct parquet_message *
message_of(struct ftk_span bytes, size_t missing)
{
    struct parquet_message *message;

    REQUIRE(ftk_zalloc(sizeof(*message) + bytes.size, (void **)&message) == FTK_OK);
    message->references = 1;
    memcpy(&message->header, bytes.bytes, sizeof(message->header));
    REQUIRE(message->header.size == bytes.size - sizeof(message->header));
    message->header.size -= missing;
    memcpy(message->body, bytes.bytes + sizeof(message->header), message->header.size);
    return message;
}

static ftk_status
piece_check(void *context, struct ftk_span bytes)
{
    int64_t *row = context;
    struct parquet_message *message = message_of(bytes, 0);
    struct ArrowArray piece, list;

    CHECK(bytes.size <= 5 << 20);
    REQUIRE(parquet_batch_take(message, &piece) == FTK_OK);
    parquet_message_release(message);
    list = *piece.children[0]; /* a consumer may move a child, and release its parent */
    piece.children[0]->release = NULL;
    piece.release(&piece);
    for (int64_t i = 0; i < list.length; i++, ++*row) {
        const struct ArrowArray *text = list.children[0];
        const int32_t second = ((const int32_t *)list.buffers[1])[i] + 1;
        int64_t number;

        CHECK((((const uint8_t *)list.buffers[0])[i / 8] >> i % 8 & 1) == (*row % 3 != 0));
        REQUIRE(second < text->length && list.offset == 0 && text->offset == 0);
        memcpy(&number,
               (const char *)text->buffers[2] + ((const int64_t *)text->buffers[1])[second],
               sizeof(number));
        CHECK(number == 2 * *row + 1);
    }
    list.release(&list);
    return FTK_OK;
}

static void
pieces_have_the_rows_from_any_first_one(void)
{
    batch_fill();
    for (int64_t first = 0; first <= ROWS; first += 125) {
        int64_t row = first;
        struct parquet_sender sender = {.put = piece_check, .context = &row};

        CHECK(parquet_batch_send(&sender, &row_type, &rows, first) == FTK_OK);
        CHECK(row == ROWS && sender.sent == (uint64_t)(ROWS - first));
        ftk_buffer_release(&sender.buffer);
    }
}

static ftk_status
schema_check(void *context, struct ftk_span bytes)
{
    (void)context;
    for (size_t missing = 0; missing <= bytes.size - sizeof(struct parquet_header); missing++) {
        struct parquet_message *message = message_of(bytes, missing);
        struct ArrowSchema schema;
        uint64_t count;

        CHECK(parquet_schema_take(message, &schema, &count) ==
              (missing > 0 ? FTK_VERSION : FTK_OK));
        if (missing == 0)
            CHECK(count == ROWS && strcmp(schema.children[0]->name, "words") == 0 &&
                  strcmp(schema.children[0]->children[0]->format, "U") == 0);
        if (schema.release != NULL)
            schema.release(&schema);
        CHECK(message->references == 1);
        parquet_message_release(message);
    }
    return FTK_OK;
}

static void
a_truncated_schema_is_refused(void)
{
    struct parquet_sender sender = {.put = schema_check};

    CHECK(parquet_schema_send(&sender, &row_type, ROWS) == FTK_OK);
    ftk_buffer_release(&sender.buffer);
}

TEST_MAIN("parquet_wire", TEST(pieces_have_the_rows_from_any_first_one),
          TEST(a_truncated_schema_is_refused))
