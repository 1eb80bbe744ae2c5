/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_watch.c -- kiln feed and kiln watch.
 *
 * Both work through a client, so a directory, replicas and partitions take one path.
 */
#include <poll.h>
#include <strings.h>

#include "ftk/interrupt.h"
#include "ftk/json.h"
#include "ftk/text_decode.h"
#include "internal/kiln_client_frontend.h"
#include "kiln_feed.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_remote.h"

enum { PROGRESS_MS = 1000 }; /* without a change, until a position that has moved is printed */

struct target {
    const struct utils_call *call;
    kiln_db *db;                /* of a directory */
    struct utils_remote remote; /* of a directory, only the client is set */
    kiln_client_call options;
};

enum access { READS_ONCE, FOLLOWS, WRITES };

/* Make the error of a client's call the thread's last, which utils_fail reports. */
static ftk_status
error_take(kiln_status status)
{
    char text[FTK_ERROR_TEXT_MAX];

    snprintf(text, sizeof(text), "%s", kiln_client_error()->text);
    return FTK_FAIL((ftk_status)status, "%s", text);
}

static int
target_fail(const struct target *target, kiln_status status)
{
    return utils_fail(target->call, error_take(status), target->call->arguments[0]);
}

/* Close the target also after an error, which is reported. */
static int
target_open(const struct utils_call *call, enum access access, struct target *target)
{
    const char *place = call->arguments[0];
    const uint32_t create = access == WRITES && utils_given(call, UTILS_CREATE) ? KILN_CREATE : 0;
    kiln_options options = utils_open_options(call, KILN_SHARED | create);
    kiln_status status = KILN_OK;
    int result;

    *target = (struct target){.call = call, .options = KILN_CLIENT_CALL_INIT};
    target->options.timeout_ms = (uint32_t)call->timeout_ms;
    if (utils_is_url(place)) {
        target->options.flags =
            access != WRITES && utils_given(call, UTILS_STALE) ? KILN_CLIENT_STALE : 0;
        result = utils_remote_open_url(call, place, call->timeout_ms, &target->remote);
        if (result == UTILS_OK && (target->remote.name.database[0] == 0 ||
                                   target->remote.name.partition != PARTITION_NONE))
            return utils_usage_fault(call, "the address must name a whole database");
        return result;
    }
    if (access == WRITES && utils_given(call, UTILS_WAIT))
        target->options.timeout_ms = call->wait_ms > 0 ? (uint32_t)call->wait_ms : 1;
    /* A read-only open would poll for commits.  This one may own the files for a long time, so it
     * must do an owner's work. */
    if (access == FOLLOWS) {
        options.flags &= ~(uint32_t)KILN_MANUAL_TASKS;
        options.checkpoint_ms = 0;
    }
    if (access != READS_ONCE)
        status = utils_open(call, place, &options, &target->db);
    else if ((result = utils_open_reading(call, &target->db)) != UTILS_OK)
        return result;
    if (status != KILN_OK)
        return utils_fail(call, status, place);
    status = kiln_client_attach(target->db, NULL, &target->remote.channel.client);
    return status == KILN_OK ? UTILS_OK : target_fail(target, status);
}

static int
target_close(struct target *target, int result)
{
    kiln_status status;

    utils_remote_close(&target->remote);
    status = kiln_close(target->db);
    return status != KILN_OK && result == UTILS_OK ? utils_fail(target->call, status, "close")
                                                   : result;
}

/* ---- kiln feed ------------------------------------------------------------------------------- */

/* `reply_out` is NULL for a change of the schema. */
static int
words_run(const struct target *target, size_t count, const char *const *words,
          kiln_reply **reply_out)
{
    kiln_client *client = target->remote.channel.client;
    kiln_client_batch *batch = NULL;
    kiln_status status = kiln_client_batch_new(&batch);

    if (status == KILN_OK)
        status = kiln_client_batch_words(batch, count, words, NULL);
    if (status == KILN_OK)
        status = (reply_out != NULL ? kiln_client_split : kiln_client_transact)(
            client, batch, &target->options, reply_out);
    kiln_client_batch_free(batch);
    return status == KILN_OK ? UTILS_OK : target_fail(target, status);
}

static const kiln_reply *
member(const kiln_reply *map, const char *name)
{
    static const kiln_reply absent = {.data = ""};
    const kiln_reply *found = client_reply_find(map, name);

    return found != NULL ? found : &absent;
}

static bool
has_row(const kiln_reply *rows, const char *name)
{
    for (size_t i = 0; i < rows->count; i++)
        if (strcmp(member(&rows->elements[i], "name")->data, name) == 0)
            return true;
    return false;
}

/* A collection comes before a container of the same name, as for kiln stat. */
static int
feed_set(const struct target *target, const kiln_reply *schema, const uint64_t limits[2])
{
    const struct utils_call *call = target->call;
    char numbers[2][24];
    const char *words[6] = {"FEEDKEEP", utils_word(numbers[0], limits[0]),
                            utils_word(numbers[1], limits[1])};
    size_t count = limits[0] != 0 || limits[1] != 0 ? 3 : 0;

    if (call->argument_count == 3) {
        const char *name = call->arguments[1];
        const bool is_collection = has_row(member(schema, "collections"), name);
        const bool is_container = !is_collection && has_row(member(schema, "containers"), name);

        if (!is_collection && !is_container && !utils_given(call, UTILS_CREATE))
            return utils_fail(
                call, FTK_FAIL(FTK_NOTFOUND, "there is no collection or container \"%s\"", name),
                call->arguments[0]);
        words[count++] = is_container ? "FEED" : "KEYFEED";
        words[count++] = name;
        words[count++] = call->arguments[2];
    }
    return words_run(target, count, words, NULL);
}

static int
feed_print(const struct utils_call *call, const kiln_reply *schema)
{
    static const char *const kinds[][2] = {{"collections", "collection"},
                                           {"containers", "container"}};
    const kiln_reply *list = member(schema, "feed"); /* empty, or one row */
    const kiln_reply *totals = list->count > 0 ? list->elements : list;
    const bool json = utils_given(call, UTILS_JSON);
    json_t *all = json_object(), *sources = json_array();
    char texts[4][FTK_NUMBER_TEXT_MAX];

    for (size_t k = 0; k < 2; k++) {
        const kiln_reply *rows = member(schema, kinds[k][0]);

        for (const kiln_reply *row = rows->elements; row != rows->elements + rows->count; row++) {
            const kiln_reply *name = member(row, "name"), *mode = member(row, "feed");

            if (mode->size == 0)
                continue;
            ftk_json_append(&sources, json_pack("{so ss ss}", "name", ftk_json_text(name->data),
                                                "kind", kinds[k][1], "mode", mode->data));
            if (json)
                continue;
            load_write_escaped(stdout, name->data, name->size);
            printf("\t%s\t%s\n", kinds[k][1], mode->data);
        }
    }
    ftk_json_set(&all, "sources", sources);
    for (size_t i = 0; i + 1 < totals->count; i += 2)
        if (totals->elements[i + 1].type == KILN_REPLY_INT)
            ftk_json_set(&all, totals->elements[i].data,
                         json_integer(totals->elements[i + 1].integer));
    if (json)
        return utils_json_print(call, all);
    json_decref(all);
    if (totals->count == 0)
        puts("no feed is on");
    else
        printf("%s changes in %s; kept for %s, up to %s\n",
               ftk_count_text(texts[0], (uint64_t)member(totals, "changes")->integer),
               ftk_bytes_text(texts[1], (uint64_t)member(totals, "bytes")->integer),
               ftk_seconds_text(texts[2], (double)member(totals, "keep_seconds")->integer),
               ftk_bytes_text(texts[3], (uint64_t)member(totals, "keep_bytes")->integer));
    return UTILS_OK;
}

int
utils_feed(const struct utils_call *call)
{
    static const struct ftk_number_rule age = {FTK_NUMBER_AGE, 1000, INT64_MAX};
    static const struct ftk_number_rule size = {FTK_NUMBER_SIZE, 1, INT64_MAX};
    const char *mode = call->argument_count == 3 ? call->arguments[2] : "";
    uint64_t limits[2] = {0, 0};
    kiln_reply *reply = NULL;
    struct target target;
    bool sets;
    int result;

    if (call->argument_count > 1 && strcasecmp(mode, "on") != 0 && strcasecmp(mode, "old") != 0 &&
        strcasecmp(mode, "off") != 0)
        return utils_usage_fault(call, "the name must be followed by on, old or off");
    if (!utils_number(call, UTILS_KEEP, age, &limits[0]) ||
        !utils_number(call, UTILS_KEEP_BYTES, size, &limits[1]))
        return UTILS_USAGE;
    limits[0] = (limits[0] + 999) / 1000;
    sets = call->argument_count > 1 || limits[0] != 0 || limits[1] != 0;
    result = target_open(call, sets ? WRITES : READS_ONCE, &target);
    if (result == UTILS_OK)
        result = words_run(&target, 1, (const char *const[]){"SCHEMA"}, &reply);
    if (reply != NULL && result == UTILS_OK)
        result =
            sets ? feed_set(&target, reply->elements, limits) : feed_print(call, reply->elements);
    kiln_client_reply_free(reply);
    return target_close(&target, result);
}

/* ---- kiln watch ------------------------------------------------------------------------------ */

struct watch {
    kiln_client_feed *feed;
    bool hex;
    struct ftk_buffer line, position; /* the last one that was printed, with its zero */
};

static void
name_add(struct ftk_buffer *line, const char *name)
{
    ftk_buffer_add(line, ",\"", 2);
    ftk_buffer_add(line, name, strlen(name));
    ftk_buffer_add(line, "\":", 2);
}

/* As in kiln scan: a string if the bytes are UTF-8 or `hex` is set; otherwise {"$bytes": ...}. */
static void
bytes_add(struct ftk_buffer *line, const char *name, kiln_slice bytes, bool hex)
{
    const bool is_text = !hex && ftk_utf8_prefix(bytes.data, bytes.size) == bytes.size;
    const kiln_item item = {.type = is_text ? KILN_TEXT : KILN_BYTES, .data = bytes};

    name_add(line, name);
    if (!hex) {
        load_value_json(line, &item);
        return;
    }
    ftk_buffer_u8(line, '"');
    load_value_write(line, &item);
    ftk_buffer_u8(line, '"');
}

static void
text_add(struct ftk_buffer *line, const char *name, const char *text)
{
    if (text != NULL)
        bytes_add(line, name, (kiln_slice){text, strlen(text)}, false);
}

static void
value_add(struct watch *watch, const kiln_change *change, const char *name, kiln_slice value)
{
    if (value.data != NULL && change->collection != NULL) {
        bytes_add(&watch->line, name, value, watch->hex);
    } else if (value.data != NULL) {
        name_add(&watch->line, name);
        ftk_buffer_add(&watch->line, value.data, value.size);
    }
}

/* A change of type 0 is the position alone. */
static ftk_status
change_print(struct watch *watch, const kiln_change *change)
{
    static const char *const names[] = {"position", "insert", "update", "delete",
                                        "put",      "schema", "ready"};
    const bool is_last = change->type == 0 || (change->flags & KILN_CHANGE_LAST) != 0;
    struct ftk_buffer *line = &watch->line;

    FTK_ASSERT((size_t)change->type < sizeof(names) / sizeof(*names));
    ftk_buffer_clear(line);
    ftk_buffer_printf(line, "{\"op\":\"%s\"", names[change->type]);
    text_add(line, "container", change->container);
    text_add(line, "collection", change->collection);
    if (change->id != 0) /* as in a record: a string if a double cannot hold it */
        ftk_buffer_printf(line,
                          change->id >> 53 != 0 ? ",\"id\":\"%" PRIu64 "\"" : ",\"id\":%" PRIu64,
                          change->id);
    if (change->collection != NULL)
        bytes_add(line, "key", change->key, watch->hex);
    value_add(watch, change, "value", change->value);
    value_add(watch, change, "old", change->old_value);
    if (change->time_ns != 0) {
        ftk_buffer_printf(line, ",\"time\":\"");
        load_value_write(line, &(kiln_item){.type = KILN_DATETIME,
                                            .integer = (int64_t)(change->time_ns / 1000)});
        ftk_buffer_u8(line, '"');
    }
    if (change->flags & KILN_CHANGE_SNAPSHOT)
        ftk_buffer_printf(line, ",\"snapshot\":true");
    if (is_last) {
        const char *position = kiln_client_feed_position(watch->feed);

        text_add(line, "position", position);
        ftk_buffer_clear(&watch->position);
        ftk_buffer_add(&watch->position, position, strlen(position) + 1);
    }
    ftk_buffer_add(line, "}\n", 2);
    line->failed |= watch->position.failed;
    if (!line->failed)
        fwrite(line->bytes, 1, line->size, stdout);
    if (is_last)
        fflush(stdout);
    return ftk_buffer_status(line);
}

/* Has the next command of the pipeline ended?  A write would show that only at the next change. */
static bool
output_is_closed(void)
{
    struct pollfd output = {.fd = fileno(stdout)};

    return poll(&output, 1, 0) == 1 && (output.revents & (POLLERR | POLLHUP)) != 0;
}

/* It ends early when the output has failed, which is reported when the program ends. */
static ftk_status
changes_print(struct watch *watch, bool once)
{
    static const kiln_change progress;
    const kiln_change *change;
    ftk_status rc = change_print(watch, &progress);

    while (rc == FTK_OK && !ferror(stdout) && !utils_interrupted()) {
        rc = kiln_client_feed_next(watch->feed, once ? 0 : PROGRESS_MS, &change);
        if (rc == FTK_OK) {
            rc = change_print(watch, change);
        } else if (rc != FTK_TIMEOUT) {
            rc = error_take(rc);
        } else {
            const char *position = kiln_client_feed_position(watch->feed);

            rc = strcmp(position, (const char *)watch->position.bytes) != 0
                     ? change_print(watch, &progress)
                     : FTK_OK;
            if (once || output_is_closed())
                break;
        }
    }
    return rc;
}

int
utils_watch(const struct utils_call *call)
{
    const bool once = utils_given(call, UTILS_ONCE);
    const uint32_t flags = (utils_given(call, UTILS_SNAPSHOT) ? KILN_FEED_SNAPSHOT : 0) |
                           (utils_given(call, UTILS_OLD) ? KILN_FEED_WITH_OLD : 0);
    struct watch watch = {.hex = utils_given(call, UTILS_HEX)};
    const char *from = call->values[UTILS_FROM];
    struct target target;
    ftk_status rc;
    int result;

    if (from != NULL && from[0] == 0 && !utils_given(call, UTILS_SNAPSHOT))
        return utils_usage_fault(call, "the position is empty; add --snapshot to begin again");
    result = target_open(call, once ? READS_ONCE : FOLLOWS, &target);
    if (result != UTILS_OK)
        return target_close(&target, result);
    if (!once) /* a signal is then the usual end, and no error */
        utils_endings_catch();
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    rc = kiln_client_watch_open(
        target.remote.channel.client, (const char *const *)call->arguments + 1,
        (size_t)call->argument_count - 1, flags, from, &target.options, &watch.feed);
    rc = rc == FTK_OK ? changes_print(&watch, once) : error_take(rc);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    if (rc != FTK_OK && !utils_interrupted())
        result = utils_fail(call, rc, call->arguments[0]);
    kiln_client_feed_close(watch.feed);
    ftk_buffer_release(&watch.line);
    ftk_buffer_release(&watch.position);
    return target_close(&target, result != UTILS_OK && rc == FTK_GAP ? UTILS_GAP : result);
}
