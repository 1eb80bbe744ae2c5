/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_reader.c -- kiln_feed.h: a reader, which reads one page after the other. */
#include "engine/feed/feed_internal.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum { PAGE_BYTES = 256 << 10 };

struct kiln_feed {
    kiln_db *db;
    kiln_feed_options options; /* with copies of the names; the position is `next` */
    const char **names;
    struct ftk_buffer texts; /* of the names */
    struct feed_page page;
    size_t index;     /* of the page's next change */
    size_t last;      /* 1 + the index of a change whose position is not printed yet, or 0 */
    uint64_t seen_id; /* of the transaction that has read the page */
    kiln_change change;
    char position[FEED_POSITION_BYTES_MAX], next[FEED_POSITION_BYTES_MAX];
};

const char *
kiln_feed_position(kiln_feed *feed)
{
    if (feed->last != 0)
        (void)feed_page_position(&feed->page, feed->last - 1, feed->position);
    feed->last = 0;
    return feed->position;
}

/* The page's changes are used up: the position advances to its end. */
static void
page_pass(kiln_feed *feed)
{
    (void)kiln_feed_position(feed);
    (void)feed_page_position(&feed->page, feed->page.count, feed->next);
    if (!feed->page.inside)
        memcpy(feed->position, feed->next, strlen(feed->next) + 1);
    feed->options.position = feed->next;
}

static ftk_status
page_read(kiln_feed *feed, size_t bytes_max)
{
    const struct feed_request request = {.options = &feed->options, .bytes_max = bytes_max};
    kiln_txn *txn;
    ftk_status rc = kiln_txn_begin(feed->db, KILN_READ, &txn);

    if (rc != FTK_OK)
        return rc;
    feed->index = 0;
    rc = feed_page_read(txn, &request, &feed->page);
    feed->seen_id = kiln_txn_id(txn);
    /* A replica or a secondary may only lag. */
    if (rc == FTK_OK && feed->page.ahead && feed->db->sink == NULL && !feed->page.of_secondary)
        rc = FTK_FAIL(FTK_GAP, "the change feed cannot continue from this position: its commit was "
                               "undone by a restore or a crash; begin again with a snapshot");
    if (rc == FTK_OK && feed->page.count == 0)
        page_pass(feed);
    rc = db_answer(feed->db, rc);
    kiln_txn_abort(txn);
    return rc;
}

static ftk_status
names_copy(kiln_feed *feed)
{
    kiln_feed_options *options = &feed->options;
    const size_t count = options->container_count + options->collection_count;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&feed->names, count));
    for (size_t i = 0; i < count; i++) {
        const char *name = i < options->container_count
                               ? options->containers[i]
                               : options->collections[i - options->container_count];

        ftk_buffer_add(&feed->texts, name, strlen(name) + 1);
    }
    FTK_TRY(ftk_buffer_status(&feed->texts));
    for (size_t i = 0, at = 0; i < count; at += strlen(feed->names[i++]) + 1)
        feed->names[i] = (const char *)feed->texts.bytes + at;
    options->containers = feed->names;
    options->collections = feed->names + options->container_count;
out:
    return rc;
}

kiln_status
kiln_feed_open(kiln_db *db, const kiln_feed_options *options, kiln_feed **feed_out)
{
    kiln_feed *feed = NULL;
    ftk_status rc;

    if (feed_out != NULL)
        *feed_out = NULL;
    if (db == NULL || options == NULL || feed_out == NULL)
        return FTK_FAIL(FTK_INVALID, "kiln_feed_open: an argument is NULL");
    FTK_TRY(FTK_NEW(&feed));
    feed->db = db;
    kiln_feed_options_init(&feed->options);
    FTK_TRY(
        struct_options_read(options, "kiln_feed_options", &feed->options, sizeof(feed->options)));
    FTK_TRY(page_read(feed, 0)); /* which checks the options */
    FTK_TRY(names_copy(feed));
    *feed_out = feed;
    feed = NULL;
out:
    kiln_feed_close(feed);
    return db_answer(db, rc);
}

/* Read pages until one has a change. */
static ftk_status
page_await(kiln_feed *feed, uint32_t timeout_ms)
{
    const uint64_t start_ns = ftk_clock_ns();
    ftk_status rc;

    while ((rc = page_read(feed, PAGE_BYTES)) == FTK_OK && feed->page.count == 0) {
        const uint64_t waited_ms =
            timeout_ms == UINT32_MAX ? 0 : (ftk_clock_ns() - start_ns) / 1000000;

        if (feed->page.more)
            rc = db_answer(feed->db, db_check_interrupted(feed->db));
        else if (waited_ms < timeout_ms)
            rc = kiln_commit_wait(feed->db, feed->seen_id, timeout_ms - (uint32_t)waited_ms, NULL);
        else
            rc = db_answer(feed->db, FTK_ANSWER(FTK_TIMEOUT, "timed out waiting for a change"));
        if (rc != FTK_OK)
            break;
    }
    return rc;
}

kiln_status
kiln_feed_next(kiln_feed *feed, uint32_t timeout_ms, const kiln_change **change_out)
{
    ftk_status rc;

    if (feed == NULL || change_out == NULL)
        return FTK_FAIL(FTK_INVALID, "kiln_feed_next: an argument is NULL");
    *change_out = NULL;
    if (feed->index == feed->page.count)
        FTK_TRY(page_await(feed, timeout_ms));
    FTK_TRY(db_answer(feed->db, feed_page_change(&feed->page, feed->index, &feed->change, NULL)));
    feed->index++;
    if (feed->change.flags & KILN_CHANGE_LAST)
        feed->last = feed->index;
    if (feed->index == feed->page.count)
        page_pass(feed);
    *change_out = &feed->change;
out:
    return rc;
}

void
kiln_feed_close(kiln_feed *feed)
{
    if (feed == NULL)
        return;
    feed_page_release(&feed->page);
    ftk_buffer_release(&feed->texts);
    ftk_free(feed->names);
    ftk_free(feed);
}
