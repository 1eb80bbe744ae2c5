/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_watch.c -- the change feed for the bindings and the kiln command: sources by name
 * alone, and many changes in one call.
 */
#include "client/client_feed.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "internal/kiln_client_frontend.h"

enum { PAGE_BYTES = 256 << 10 }; /* a page ends with the change that reaches it */

/* 0: the list of SCHEMA lacks the name; 1: it has it; 2: with its feed on. */
static int
source_rank(const kiln_reply *schema, const char *list, const char *name)
{
    const kiln_reply *rows = client_reply_find(schema, list);

    for (size_t i = 0; rows != NULL && i < rows->count; i++) {
        const kiln_reply *row = &rows->elements[i], *own = client_reply_find(row, "name");

        if (own != NULL && strcmp(own->data, name) == 0)
            return client_reply_find(row, "feed") != NULL ? 2 : 1;
    }
    return 0;
}

kiln_status
kiln_client_watch_open(kiln_client *client, const char *const *names, size_t count, uint32_t flags,
                       const char *position, const kiln_client_call *call,
                       kiln_client_feed **feed_out)
{
    kiln_feed_options options = {.size = sizeof(options), .flags = flags, .position = position};
    kiln_client_batch *batch = NULL;
    kiln_reply *reply = NULL;
    const char **sources = NULL;
    ftk_status rc;

    client__enter();
    *feed_out = NULL;
    FTK_TRY(FTK_NEW_ARRAY(&sources, 2 * count + 1));
    FTK_TRY(kiln_client_batch_new(&batch));
    FTK_TRY(kiln_client_batch_words(batch, 1, (const char *const[]){"SCHEMA"}, NULL));
    FTK_TRY(kiln_client_split(client, batch, call, &reply));
    FTK_ASSERT(reply->count == 1);
    for (size_t i = 0; i < count; i++) {
        const int container = source_rank(reply->elements, "containers", names[i]);
        const int collection = source_rank(reply->elements, "collections", names[i]);

        if (container == 0 && collection == 0)
            FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no collection or container \"%s\"", names[i]));
        if (container >= collection)
            sources[options.container_count++] = names[i];
        if (collection >= container)
            sources[count + options.collection_count++] = names[i];
    }
    options.containers = sources;
    options.collections = sources + count;
    rc = kiln_client_feed_open(client, &options, call, feed_out);
out:
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    ftk_free((void *)sources);
    return client__leave(rc);
}

static kiln_slice
text_slice(const char *text)
{
    return (kiln_slice){text, text != NULL ? strlen(text) : 0};
}

static void
entry_add(struct ftk_buffer *page, const kiln_change *change, const char *position)
{
    const kiln_slice parts[] = {
        text_slice(change->container != NULL ? change->container : change->collection),
        change->collection != NULL ? change->key : (kiln_slice){0}, change->value,
        change->old_value, text_slice(position)};

    ftk_buffer_u32(page, change->type);
    ftk_buffer_u32(page, change->flags);
    ftk_buffer_u64(page, change->id);
    ftk_buffer_u64(page, change->time_ns);
    for (size_t i = 0; i < sizeof(parts) / sizeof(*parts); i++)
        ftk_buffer_u64(page, parts[i].data != NULL ? parts[i].size + 1 : 0);
    for (size_t i = 0; i < sizeof(parts) / sizeof(*parts); i++)
        if (parts[i].size > 0)
            ftk_buffer_add(page, parts[i].data, parts[i].size);
}

struct stopping {
    const uint32_t *flag;
    struct ftk_interrupt outer;
};

static int
is_stopping(void *context)
{
    const struct stopping *stopping = context;

    return (stopping->flag != NULL && __atomic_load_n(stopping->flag, __ATOMIC_RELAXED) != 0) ||
           (stopping->outer.interrupted != NULL &&
            stopping->outer.interrupted(stopping->outer.context) != 0);
}

kiln_status
kiln_client_watch_page(kiln_client_feed *feed, uint32_t timeout_ms, const uint32_t *stop,
                       kiln_reply **page_out)
{
    struct stopping stopping = {.flag = stop};
    struct ftk_buffer page = {0};
    const kiln_change *change;
    ftk_status rc;

    client__enter();
    *page_out = NULL;
    stopping.outer = ftk_interrupt_set(is_stopping, &stopping);
    ftk_buffer_add(&page, &(kiln_reply){0}, sizeof(kiln_reply)); /* a reply is one allocation */
    FTK_TRY(ftk_buffer_status(&page));
    rc = kiln_client_feed_next(feed, timeout_ms, &change);
    if (rc == FTK_TIMEOUT)
        entry_add(&page, &(kiln_change){0}, kiln_client_feed_position(feed));
    else if (rc != FTK_OK)
        goto out;
    while (rc == FTK_OK) { /* a later error is left for the next call, which meets it again */
        entry_add(&page, change,
                  change->flags & KILN_CHANGE_LAST ? kiln_client_feed_position(feed) : NULL);
        if (page.size >= PAGE_BYTES || !client_feed_is_buffered(feed))
            break;
        rc = kiln_client_feed_next(feed, 0, &change);
    }
    ftk_buffer_u8(&page, 0);
    FTK_TRY(ftk_buffer_status(&page));
    *page_out = (void *)page.bytes;
    **page_out = (kiln_reply){.type = KILN_REPLY_BLOB,
                              .data = (const char *)page.bytes + sizeof(kiln_reply),
                              .size = page.size - sizeof(kiln_reply) - 1};
    page = (struct ftk_buffer){0};
out:
    (void)ftk_interrupt_set(stopping.outer.interrupted, stopping.outer.context);
    ftk_buffer_release(&page);
    return client__leave(rc);
}
