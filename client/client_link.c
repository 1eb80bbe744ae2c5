/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_link.c -- see client_link.h. */
#include "client/client_link.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/client_internal.h"
#include "ftk/checksum.h"
#include "ftk/random.h"
#include "protocol/resp/resp_code.h"

enum {
    ASK_MS = 2000,  /* for the question whether the nodes encrypt */
    BEAT_MS = 1500, /* for a reply, at least: a node that works sends one each second */
    PIECE_BYTES = 1 << 20,
    ID_WORDS = 3, /* KILN.ONCE client sequence */
};

void
client_link_init(struct client_link *link, struct client_channel *channel,
                 const struct partition_name *name)
{
    uint64_t random;

    *link = (struct client_link){.channel = channel, .name = *name};
    partition_name_format(name, link->database);
    ftk_random_system(&random, sizeof(random));
    snprintf(link->client, sizeof(link->client), REQUEST_ID_TIMED "%016" PRIx64, random);
}

/* Ask the members in turn.  If none answers, the safe assumption holds, and is not remembered. */
bool
client_link_is_encrypted(struct client_link *link)
{
    struct client_channel channel = {.client = link->channel->client,
                                     .wait_ms = ASK_MS,
                                     .deadline_ms = client__now_ms() + ASK_MS};
    struct client_tour tour = {.channel = &channel};

    while (!link->knows_encrypted && client_tour_next(&tour)) {
        link->knows_encrypted = client_node_ask(&channel, tour.address, CLIENT_WORDS("KILN.NODE"),
                                                KILN_REPLY_BYTES) == FTK_OK;
        if (link->knows_encrypted)
            link->encrypted = strstr(channel.reply->data, "\nencrypted:1") != NULL;
    }
    client_channel_close(&channel);
    return link->encrypted || !link->knows_encrypted;
}

/* ---- one attempt ---- */

/* A reply is the exit status or -1, the state of the transaction, and pairs of stream and bytes. */
static bool
reply_is_valid(const kiln_reply *reply)
{
    const kiln_reply *parts = reply->elements;

    if (reply->count < 2 || reply->count % 2 != 0)
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (parts[i].type != (i > 1 && i % 2 == 1 ? KILN_REPLY_BYTES : KILN_REPLY_INT))
            return false;
    return parts[0].integer >= -1 && parts[0].integer <= 255 && parts[1].integer >= 0 &&
           parts[1].integer <= CLIENT_LINK_WRITING;
}

static void
reply_print(struct client_errand *errand, const kiln_reply *reply)
{
    for (size_t i = 2; i < reply->count && !errand->is_cut; i += 2) {
        bool output = reply->elements[i].integer == STDOUT_FILENO;

        if (errand->captured != NULL) {
            ftk_buffer_add(&errand->captured[!output], reply->elements[i + 1].data,
                           reply->elements[i + 1].size);
            continue;
        }
        errand->is_cut = !errand->print(output, client_reply_span(&reply->elements[i + 1]));
        errand->printed |= output;
    }
}

static void
patience_renew(struct client_errand *errand)
{
    errand->due_ms = client__now_ms() + errand->patience_ms;
    errand->link->channel->deadline_ms = errand->due_ms;
}

/* The node has replied.  A command that is late gets one more reply, because only the node can say
 * that its cancellation has left no doubt. */
static void
progress_note(struct client_errand *errand, bool has_advanced)
{
    struct client_channel *channel = errand->link->channel;
    const uint64_t now_ms = client__now_ms();

    if (errand->is_late)
        return;
    if (has_advanced || !errand->is_bounded)
        patience_renew(errand);
    errand->is_late = now_ms >= errand->due_ms;
    if (channel->deadline_ms < now_ms + BEAT_MS)
        channel->deadline_ms = now_ms + BEAT_MS;
}

/* Send a request, and print its output until it has finished. */
static ftk_status
converse(struct client_errand *errand, struct client_words words)
{
    struct client_channel *channel = errand->link->channel;
    ftk_status rc = client_channel_call(channel, words, KILN_REPLY_ARRAY);

    while (rc == FTK_OK) {
        if (!reply_is_valid(channel->reply))
            return FTK_FAIL(FTK_INVALID, "the node's reply is malformed");
        reply_print(errand, channel->reply);
        errand->result = (int)channel->reply->elements[0].integer;
        if (errand->result >= 0) {
            errand->link->txn = (enum client_link_txn)channel->reply->elements[1].integer;
            break;
        }
        errand->has_begun = true;
        progress_note(errand, channel->reply->count > 2);
        const bool cancels = errand->is_late || errand->is_cut || errand->interrupted();

        rc = client_channel_call(channel, CLIENT_WORDS("KILN.SHELL", cancels ? "CANCEL" : "MORE"),
                                 KILN_REPLY_ARRAY);
    }
    return rc;
}

static ftk_status
input_send(struct client_errand *errand)
{
    uint8_t *piece = malloc(PIECE_BYTES);
    struct client_words words = {CLIENT_TEXTS("KILN.SHELL", "INPUT", errand->link->database),
                                 {piece, 0}};
    bool readable = fseeko(errand->input, errand->input_start, SEEK_SET) == 0;
    uint64_t sum = 0;
    size_t size;
    ftk_status rc = FTK_OK;

    if (piece == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the input");
    while (readable && (size = fread(piece, 1, PIECE_BYTES, errand->input)) > 0) {
        words.tail.size = size;
        sum = ftk_checksum(piece, size, sum);
        if (errand->interrupted())
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "interrupted"));
        FTK_TRY(converse(errand, words));
        patience_renew(errand);
    }
    if (!readable || ferror(errand->input))
        rc = FTK_FAIL(FTK_INVALID, "cannot read the input: %s", strerror(errno));
    else if (errand->in_doubt && sum != errand->input_sum)
        rc = FTK_FAIL(FTK_INVALID, "the input has changed, so the command cannot continue");
    errand->input_sum = sum;
out:
    free(piece);
    return rc;
}

static ftk_status
command_send(struct client_errand *errand)
{
    const struct client_channel *channel = errand->link->channel;
    const char **words = calloc(ID_WORDS + (size_t)errand->word_count + 1, sizeof(*words));
    const char *word = (const char *)errand->words.bytes;
    char sequence[24];
    ftk_status rc;

    if (words == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the command");
    for (int i = 0; i < errand->word_count; i++, word += strlen(word) + 1)
        words[ID_WORDS + i] = word;
    if (errand->sequence == 0) /* only now has a node given its time */
        errand->sequence = client__sequence_take(channel->client);
    snprintf(sequence, sizeof(sequence), "%" PRIu64, errand->sequence);
    words[0] = "KILN.ONCE";
    words[1] = errand->link->client;
    words[2] = sequence;
    errand->has_begun = false;
    for (int i = 0; errand->captured != NULL && i < 2; i++)
        ftk_buffer_clear(&errand->captured[i]);
    rc =
        converse(errand, (struct client_words){.texts = errand->writes ? words : words + ID_WORDS});
    errand->in_doubt |= errand->writes && (client_channel_is_in_doubt(channel) ||
                                           (errand->has_begun && channel->outcome == ROUTE_UNSENT));
    free(words);
    return rc;
}

/* The map also has the members, so a command survives the loss of the only node it was given. */
static ftk_status
map_learn(struct client_link *link)
{
    struct partition_map map = {0};
    ftk_status rc;

    FTK_TRY(client_channel_call(link->channel, CLIENT_WORDS("KILN.DB", "MAP", link->name.database),
                                KILN_REPLY_BYTES));
    FTK_TRY(partition_map_decode(client_reply_span(link->channel->reply), &map));
    link->partitioned = map.partitioned && link->name.partition == PARTITION_NONE;
    for (uint32_t i = 0; i < map.node_count; i++)
        (void)client_member_add(link->channel->client, map.nodes[i].address);
out:
    partition_map_release(&map);
    return rc;
}

static ftk_status
database_create(struct client_link *link)
{
    struct client_channel *channel = link->channel;
    ftk_status rc = client_channel_call(channel, CLIENT_WORDS("KILN.DB", "CREATE", link->database),
                                        KILN_REPLY_NULL);

    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    channel->outcome = ROUTE_TRYAGAIN;
    return FTK_FAIL(FTK_NOT_LEADER, "the new database has no leader yet");
}

/* A failed attempt loses its connection, and with it any transaction. */
static ftk_status
attempt(void *context)
{
    struct client_errand *errand = context;
    struct client_link *link = errand->link;
    struct client_channel *channel = link->channel;
    bool is_new = channel->connection == NULL;
    ftk_status rc = is_new ? map_learn(link) : FTK_OK;

    if (rc == FTK_OK && (link->partitioned || errand->probes))
        return rc;
    if (rc == FTK_OK && errand->input != NULL)
        rc = input_send(errand);
    if (rc == FTK_OK)
        rc = command_send(errand);
    if (rc == FTK_NOTFOUND && errand->creates)
        rc = database_create(link);
    if (rc == FTK_OK)
        return rc;
    if (!is_new && channel->reply != NULL && channel->reply->type == KILN_REPLY_ERROR &&
        resp_code_is(client_reply_span(channel->reply), "INVALID"))
        channel->outcome = ROUTE_STALEMAP; /* the database may have been replaced */
    if (client__reply_is(channel->reply, "TOOOLD") && !errand->in_doubt) {
        client__sequence_raise(channel->client, client_reply_span(channel->reply));
        errand->sequence = 0; /* no attempt has run, so a new id is safe */
        channel->outcome = ROUTE_TRYAGAIN;
    }
    if (link->txn != CLIENT_LINK_IDLE)
        link->txn = errand->commits ? CLIENT_LINK_IDLE : CLIENT_LINK_LOST;
    return rc;
}

static bool
may_repeat(void *context)
{
    const struct client_errand *errand = context;

    if (errand->printed || errand->is_late)
        return false;
    return !errand->interrupted() && errand->link->txn != CLIENT_LINK_LOST;
}

/* A short patience must leave time for another leader, if this one is frozen. */
static uint64_t
reply_ms_of(const struct client_errand *errand)
{
    const uint64_t third_ms = errand->patience_ms / 3;

    if (errand->link->txn != CLIENT_LINK_IDLE || third_ms >= CLIENT_LINK_REPLY_MS)
        return CLIENT_LINK_REPLY_MS;
    return third_ms > BEAT_MS ? third_ms : BEAT_MS;
}

ftk_status
client_errand_run(struct client_errand *errand)
{
    struct client_channel *channel = errand->link->channel;
    ftk_status rc;

    channel->continues = may_repeat;
    channel->context = errand;
    channel->reply_ms = reply_ms_of(errand);
    patience_renew(errand);
    rc = ftk_buffer_status(&errand->words);
    if (rc == FTK_OK)
        rc = client_channel_run(channel, PARTITION_NONE, errand->patience_ms, attempt);
    channel->reply_ms = channel->deadline_ms = 0;
    ftk_buffer_release(&errand->words);
    if (rc == FTK_OK && errand->is_late && errand->result != 0)
        return FTK_FAIL(FTK_TIMEOUT,
                        "the command was canceled, because it made no progress within the timeout "
                        "of %" PRIu64 " ms; it may have waited for the writer lock",
                        errand->patience_ms);
    if (rc == FTK_OK || channel->reply == NULL || channel->reply->type != KILN_REPLY_ERROR)
        return rc;
    if (channel->outcome == ROUTE_NOTLEADER)
        return FTK_FAIL(rc, "%s is not the leader", channel->address);
    const char *space = strchr(channel->reply->data, ' ');
    const char *message = space != NULL ? space + 1 : channel->reply->data;

    if (client_channel_may_retry(channel))
        return FTK_FAIL(rc, "%s: %s", channel->address, message);
    return FTK_FAIL(rc, "%s", message);
}

void
client_errand_add(struct client_errand *errand, const char *format, ...)
{
    va_list arguments;
    char *word;

    va_start(arguments, format);
    if (vasprintf(&word, format, arguments) < 0) {
        errand->words.failed = true;
    } else {
        ftk_buffer_add(&errand->words, word, strlen(word) + 1);
        free(word);
    }
    va_end(arguments);
    errand->word_count++;
}

void
client_errand_begin(struct client_errand *errand, const char *address, int64_t line, int terminals)
{
    const struct client_link *link = errand->link;

    client_errand_add(errand, "KILN.SHELL");
    client_errand_add(errand, "%s", errand->writes ? "WRITE" : "READ");
    client_errand_add(errand, "%s", link->database);
    client_errand_add(errand, "%s", address);
    client_errand_add(errand, "%" PRId64, line);
    client_errand_add(errand, "%d", terminals);
}
