/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/partition_shop.h -- three partitions in memory, and batches as text.  The
 * test takes the place of the catalog.
 */
#ifndef TESTS_PARTITION_SHOP_H
#define TESTS_PARTITION_SHOP_H

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "batch/schema_change.h"
#include "tests/support/test.h"

enum { COUNT = 3, ARGUMENTS_MAX = 64, ALL = (1 << COUNT) - 1 };

static struct {
    kiln_db *partitions[COUNT];
    struct ftk_buffer bytes, reply;
    struct partition_schema_state state; /* of `bytes` */
    struct ftk_span arguments[ARGUMENTS_MAX];
    uint64_t requests;
} shop;

static inline struct ftk_span
span_of(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

/* The arguments are separated by spaces. */
static inline struct batch
batch_of(const char *text)
{
    struct batch batch = {.arguments = shop.arguments};

    for (size_t size; *text != 0; text += size + (text[size] == ' ')) {
        size = strcspn(text, " ");
        shop.arguments[batch.count++] = (struct ftk_span){(const uint8_t *)text, size};
    }
    return batch;
}

static inline const char *
batch_reply(uint32_t partition, struct batch batch)
{
    struct resp_out out = {&shop.reply, false};

    batch.partition = partition;
    batch.partition_count = COUNT;
    batch.schema_version = shop.state.version;
    ftk_buffer_release(&shop.reply);
    if (batch_check(&batch, out))
        batch_run(&batch, shop.partitions[partition], out);
    ftk_buffer_u8(&shop.reply, 0);
    return (const char *)shop.reply.bytes;
}

static inline const char *run(uint32_t partition, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static inline const char *
run(uint32_t partition, const char *format, ...)
{
    char text[512];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return batch_reply(partition, batch_of(text));
}

static inline bool
has(const char *reply, const char *part)
{
    if (strstr(reply, part) == NULL)
        fprintf(stderr, "expected \"%s\" in \"%s\"\n", part, reply);
    return strstr(reply, part) != NULL;
}

static inline void
state_store(struct ftk_buffer next)
{
    ftk_buffer_release(&shop.bytes);
    shop.bytes = next;
    CU_ASSERT_FATAL(partition_schema_state_decode(ftk_buffer_span(&next), &shop.state) == FTK_OK);
}

/* `up` has a bit for each partition that applies the state.  Returns the first error. */
static inline ftk_status
apply(unsigned up)
{
    ftk_status rc = FTK_OK;

    for (uint32_t p = 0; p < COUNT; p++)
        if (up & 1u << p)
            FTK_KEEP_FIRST(schema_apply(shop.partitions[p], ftk_buffer_span(&shop.bytes)));
    return rc;
}

static inline ftk_status
begin(const char *text)
{
    struct batch batch = batch_of(text);
    struct ftk_buffer next = {0};
    ftk_status rc = schema_change_begin(&shop.state, &batch, ++shop.requests, &next);

    if (next.size > 0)
        state_store(next);
    return rc;
}

static inline void
end(ftk_status status)
{
    struct ftk_buffer next = {0};

    CU_ASSERT_FATAL(schema_change_end(&shop.state, status, "", &next) == FTK_OK);
    state_store(next);
}

/* All partitions prepare, but only those in `up` learn the outcome. */
static inline ftk_status
alter_on(unsigned up, const char *text)
{
    ftk_status rc = begin(text);

    if (rc == FTK_OK && shop.state.pending.size > 0)
        end(rc = apply(ALL));
    CU_ASSERT(apply(up) == FTK_OK);
    return rc;
}

static inline ftk_status
alter(const char *text)
{
    return alter_on(ALL, text);
}

static inline void
shop_open(const char *schema)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    for (uint32_t p = 0; p < COUNT; p++)
        CU_ASSERT_FATAL(kiln_open((char[]){(char)('a' + p), 0}, &options, &shop.partitions[p]) ==
                        KILN_OK);
    CU_ASSERT_FATAL(alter(schema) == FTK_OK);
}

static inline void
shop_close(void)
{
    for (uint32_t p = 0; p < COUNT; p++)
        CU_ASSERT(kiln_close(shop.partitions[p]) == KILN_OK);
    ftk_buffer_release(&shop.bytes);
    ftk_buffer_release(&shop.reply);
    memset(&shop, 0, sizeof(shop));
}

/* The nth integer key of a partition. */
static inline int
key_in(uint32_t partition, int nth)
{
    int key = 0;

    while (partition_of_integer(key, COUNT) != partition || nth-- > 0)
        key++;
    return key;
}

#endif
