/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's retry rules, against three mock nodes on the loopback interface.  Partition p of the
 * database "shop" has copies on all nodes, and the map names node p as its leader.
 */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/client.h"
#include "ftk/clock.h"
#include "ftk/thread.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/resp/resp_parse.h"
#include "tests/support/test.h"

enum { NODES = 3, LINKS_MAX = 64, SCRIPT_MAX = 4, LOG_MAX = 4096, LINE_BYTES = 200 };

/* Besides RESP, a node's script may say: */
#define CLOSE "close"               /* close the connection without a reply */
#define SILENT "silent"             /* never reply */
#define UNDONE "-EXISTS undone\r\n" /* the map gets this as the outcome of the change */
#define SPLIT "-CLUSTERDOWN no\r\n" /* the map gets a second half of partition 1 */
#define ONE "*1\r\n:1\r\n"
#define TWO "*2\r\n:0\r\n:0\r\n"

static struct mock {
    struct ftk_mutex mutex;
    struct ftk_thread thread;
    bool stops;
    struct pollfd polls[LINKS_MAX]; /* the listeners first */
    int node_of[LINKS_MAX];
    struct resp_parser parsers[LINKS_MAX];
    char addresses[NODES][32], redirects[NODES][48];

    const char *scripts[NODES][SCRIPT_MAX + 1]; /* replies to batches; the last one repeats */
    const char *probes[NODES];
    const char *greeting, *info;
    unsigned refusals; /* so many batches get WRONGPARTITION before the scripts apply */
    bool late;         /* a link that owes a reply sends TWO before its next one */
    bool owes[LINKS_MAX];
    struct partition_map map;
    size_t count;
    char log[LOG_MAX][LINE_BYTES]; /* the node and the words of each batch */
} mock;

static kiln_client *client;
static kiln_reply *reply;

/* ---- the nodes ---- */

/* `line` begins with KILN.ONCE, the client and the sequence. */
static void
undone_store(const char *line)
{
    const char *name = strchr(line, ' ') + 1, *end = strchr(name, ' ');
    struct ftk_span id = {(const uint8_t *)name, (size_t)(end - name)};
    struct partition_schema_state state = {
        .outcome_count = 1,
        .outcomes = {{partition_schema_request(id, strtoull(end, NULL, 10)), FTK_EXISTS, "no"}}};

    ftk_buffer_clear(&mock.map.schema);
    partition_schema_state_encode(&state, &mock.map.schema);
}

static void
split_store(void)
{
    struct partition_map *map = &mock.map;

    FTK_ASSERT(map->slots == NULL);
    if (FTK_NEW(&map->slots) != FTK_OK ||
        ftk_realloc((void **)&map->partitions, (NODES + 1) * sizeof(*map->partitions)) != FTK_OK)
        abort();
    for (uint32_t p = 0; p < NODES; p++) {
        map->slots->shares[p] = (struct partition_share){NODES, p};
        map->slots->generations[p] = map->generation;
    }
    map->slots->shares[1] = (struct partition_share){2 * NODES, 1};
    map->slots->shares[NODES] = (struct partition_share){2 * NODES, 1 + NODES};
    map->slots->generations[1] = map->slots->generations[NODES] = (uint32_t)++map->epoch;
    map->partitions[map->partition_count++] = map->partitions[1];
}

static const char *
answer(int node, const char *line, struct ftk_buffer *scratch)
{
    const char **script = mock.scripts[node], *next = script[0];

    if (strncmp(line, "HELLO", 5) == 0 || strncmp(line, "READ", 4) == 0)
        return mock.greeting;
    if (strncmp(line, "INFO", 4) == 0) {
        resp_text((struct resp_out){scratch, true}, mock.info);
        return NULL;
    }
    if (strncmp(line, "TIME", 4) == 0) /* far ahead of the client's clock */
        return "*2\r\n$10\r\n9000000000\r\n$1\r\n0\r\n";
    if (strncmp(line, "KILN.NODE", 9) == 0) {
        char text[200];

        snprintf(text, sizeof(text), "id:%d\ncluster:1\nclient_address:%s\n", node + 1,
                 mock.map.nodes[node].address);
        resp_text((struct resp_out){scratch, true}, text);
        return NULL;
    }
    if (strncmp(line, "KILN.DB MAP", 11) == 0) {
        struct ftk_buffer bytes = {0};

        partition_map_encode(&mock.map, &bytes);
        resp_bulk((struct resp_out){scratch, true}, bytes.bytes, bytes.size);
        ftk_buffer_release(&bytes);
        return NULL;
    }
    if (strstr(line, " TOKEN") != NULL || strstr(line, "KILN.WATCH") != NULL)
        return mock.probes[node];
    if (mock.count < LOG_MAX)
        snprintf(mock.log[mock.count++], LINE_BYTES, "%d %.190s", node, line);
    if (mock.refusals > 0) {
        mock.refusals--;
        return "-WRONGPARTITION operation 1: no\r\n";
    }
    if (next != NULL && strcmp(next, SPLIT) == 0)
        split_store();
    if (next != NULL && strcmp(next, UNDONE) == 0)
        undone_store(line);
    if (script[1] != NULL)
        memmove((void *)script, (void *)(script + 1), SCRIPT_MAX * sizeof(*script));
    return next != NULL ? next : SILENT;
}

static bool
command_serve(int link)
{
    struct resp_parser *parser = &mock.parsers[link];
    struct ftk_buffer line = {0}, out = {0};
    const char *text;

    for (size_t n = 0; n < resp_count(parser); n++)
        ftk_buffer_printf(&line, "%.*s ", (int)resp_bytes(parser, n).size,
                          (const char *)resp_bytes(parser, n).bytes);
    resp_next(parser);
    FTK_ASSERT(line.bytes != NULL);
    text = answer(mock.node_of[link], (const char *)line.bytes, &out);
    if (mock.late && mock.owes[link])
        ftk_buffer_add(&out, TWO, strlen(TWO));
    mock.owes[link] = text != NULL && strcmp(text, SILENT) == 0;
    if (text != NULL && strcmp(text, CLOSE) != 0 && strcmp(text, SILENT) != 0)
        ftk_buffer_add(&out, text, strlen(text));
    (void)send(mock.polls[link].fd, out.bytes, out.size, MSG_NOSIGNAL);
    ftk_buffer_release(&line);
    ftk_buffer_release(&out);
    return text == NULL || strcmp(text, CLOSE) != 0;
}

static void
link_serve(int link)
{
    static const struct resp_limits limits = {false, 1 << 22, 1 << 22, 1 << 24};
    uint8_t bytes[16384];
    ssize_t size = recv(mock.polls[link].fd, bytes, sizeof(bytes), 0);
    struct ftk_span input = {bytes, size > 0 ? (size_t)size : 0};
    bool open = size > 0;

    while (open && resp_parse(&mock.parsers[link], &limits, &input) == RESP_COMMAND)
        open = command_serve(link);
    if (!open) {
        close(mock.polls[link].fd);
        mock.polls[link].fd = -1;
        resp_release(&mock.parsers[link]);
        mock.parsers[link] = (struct resp_parser){0};
    }
}

static void
serve(void *context)
{
    (void)context;
    for (bool stops = false; !stops;) {
        (void)poll(mock.polls, LINKS_MAX, 5);
        ftk_mutex_lock(&mock.mutex);
        for (int i = LINKS_MAX - 1; i >= 0; i--) {
            int link = NODES;

            if (mock.polls[i].revents != 0 && i >= NODES)
                link_serve(i);
            if (mock.polls[i].revents == 0 || i >= NODES)
                continue;
            while (link < LINKS_MAX - 1 && mock.polls[link].fd >= 0)
                link++;
            mock.polls[link].fd = accept(mock.polls[i].fd, NULL, NULL);
            mock.node_of[link] = i;
            mock.owes[link] = false;
        }
        stops = mock.stops;
        ftk_mutex_unlock(&mock.mutex);
    }
}

static void
node_open(int node)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof(address);
    int fd = mock.polls[node].fd = socket(AF_INET, SOCK_STREAM, 0);

    REQUIRE(bind(fd, (struct sockaddr *)&address, size) == 0 && listen(fd, LINKS_MAX) == 0 &&
            getsockname(fd, (struct sockaddr *)&address, &size) == 0);
    snprintf(mock.addresses[node], 32, "127.0.0.1:%d", ntohs(address.sin_port));
    snprintf(mock.redirects[node], 48, "-NOTLEADER 127.0.0.1:%d\r\n", ntohs(address.sin_port));
    mock.map.nodes[node].id = (uint32_t)node + 1;
    memcpy(mock.map.nodes[node].address, mock.addresses[node], 32);
    mock.map.partitions[node] = (struct partition_map_copies){
        NODES, {(uint16_t)node, (uint16_t)((node + 1) % NODES), (uint16_t)((node + 2) % NODES)}};
    mock.probes[node] = "-CLUSTERDOWN No leader is known\r\n";
}

static void
begin(void)
{
    const kiln_client_options options = {
        .size = sizeof(options), .timeout_ms = 60000, .connections_max = 16};
    uint32_t partitions;
    char url[100];

    memset(&mock, 0, sizeof(mock));
    mock.greeting = "+OK\r\n";
    mock.info = "# Server\r\nkiln_version:0.4.0\r\n";
    ftk_mutex_init(&mock.mutex);
    REQUIRE_OK(partition_map_init(&mock.map, NODES, NODES));
    mock.map.epoch = mock.map.generation = 7;
    mock.map.partitioned = true;
    for (int i = 0; i < LINKS_MAX; i++)
        mock.polls[i] = (struct pollfd){-1, POLLIN, 0};
    for (int node = 0; node < NODES; node++)
        node_open(node);
    REQUIRE_OK(ftk_thread_start(&mock.thread, "mock", serve, NULL));
    snprintf(url, sizeof(url), "kiln://%s/shop", mock.addresses[0]);
    REQUIRE_OK(kiln_client_open(url, &options, &client));
    REQUIRE_OK(kiln_client_partitions(client, &partitions));
    ftk_mutex_lock(&mock.mutex); /* the case holds it, except during calls */
}

static void
end(void)
{
    kiln_client_close(client);
    kiln_client_reply_free(reply);
    reply = NULL;
    mock.stops = true;
    ftk_mutex_unlock(&mock.mutex);
    ftk_thread_join(&mock.thread);
    for (int i = 0; i < LINKS_MAX; i++) {
        if (mock.polls[i].fd >= 0)
            close(mock.polls[i].fd);
        resp_release(&mock.parsers[i]);
    }
    partition_map_release(&mock.map);
    ftk_mutex_release(&mock.mutex);
}

#define SCRIPT(node, ...)                                                                          \
    memcpy((void *)mock.scripts[node], (void *)(const char * [SCRIPT_MAX + 1]){__VA_ARGS__},       \
           sizeof(mock.scripts[node]))

/* Run the words of `text`, and keep the reply. */
static ftk_status
run(bool splits, uint32_t flags, uint32_t timeout_ms, const char *text)
{
    const kiln_client_call call = {.size = sizeof(call), .flags = flags, .timeout_ms = timeout_ms};
    const char *words[32];
    size_t sizes[32], count = 0;
    kiln_client_batch *batch;
    ftk_status rc;

    for (; *text != 0; text += sizes[count] + (text[sizes[count]] == ' '), count++) {
        words[count] = text;
        sizes[count] = strcspn(text, " ");
    }
    REQUIRE_OK(kiln_client_batch_new(&batch));
    (void)kiln_client_batch_words(batch, count, words, sizes);
    kiln_client_reply_free(reply);
    mock.count = 0;
    ftk_mutex_unlock(&mock.mutex);
    rc = (splits ? kiln_client_split : kiln_client_transact)(client, batch, &call, &reply);
    ftk_mutex_lock(&mock.mutex);
    kiln_client_batch_free(batch);
    return rc;
}

#define RUN(text) run(false, 0, 0, text)

/* Do two logged batches have the same request id? */
static bool
same_id(size_t a, size_t b)
{
    const char *end = strstr(mock.log[a], " KILN.TXN");

    return strstr(mock.log[a], "KILN.ONCE") != NULL && end != NULL &&
           strncmp(mock.log[a] + 1, mock.log[b] + 1, (size_t)(end - mock.log[a])) == 0;
}

/* ---- cases ---- */

static void
redirect_is_followed_and_remembered(void)
{
    begin();
    SCRIPT(0, mock.redirects[2]);
    SCRIPT(2, "-TRYAGAIN later\r\n", ONE);
    CHECK_OK(RUN("DELETE person 3"));
    CHECK_HAS(mock.log[0], "KILN.TXN shop.0@7 DELETE person 3");
    CHECK(mock.count == 3 && mock.log[2][0] == '2' && same_id(0, 2));
    CHECK_OK(RUN("GET person 3"));
    CHECK(mock.count == 1 && strncmp(mock.log[0], "2 KILN.TXN", 10) == 0);
    end();
}

static void
lost_write_is_repeated_with_its_id(void)
{
    static const char *const losses[] = {CLOSE, SILENT, "-UNKNOWN lost\r\n"};

    for (size_t i = 0; i < 3; i++) {
        begin();
        SCRIPT(0, losses[i]);
        SCRIPT(2, ONE);
        mock.probes[1] = mock.redirects[2];
        mock.probes[2] = ONE;
        CHECK_OK(RUN("DELETE person 3"));
        CHECK(mock.log[mock.count - 1][0] == '2' && same_id(0, mock.count - 1));
        end();
    }
}

static void
refused_id_is_replaced_only_if_no_attempt_can_have_run(void)
{
    static const char too_old[] = "-TOOOLD above 9500000000000000\r\n";

    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, too_old, ONE);
    CHECK_OK(RUN("DELETE person 3"));
    CHECK_HAS(mock.log[0], " 9000000"); /* the nodes' time */
    CHECK_HAS(mock.log[1], " 9500000000000001 ");
    SCRIPT(0, CLOSE, too_old);
    CHECK_STATUS(RUN("DELETE person 3"), FTK_IN_DOUBT);
    CHECK(same_id(0, mock.count - 1));
    end();
}

static void
error_after_a_loss_is_confirmed_by_a_fence(void)
{
    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, CLOSE, "-CONFLICT no\r\n", TWO);
    CHECK_STATUS(RUN("DELETE person 3"), FTK_CONFLICT);
    CHECK(mock.count == 3 && same_id(0, 2) && strstr(mock.log[2], "DELETE person") == NULL);
    SCRIPT(0, CLOSE, "-CONFLICT no\r\n", ONE); /* the first attempt has run after all */
    CHECK_OK(RUN("DELETE person 3"));
    CHECK(reply != NULL && reply->count == 1 && reply->elements[0].integer == 1);
    SCRIPT(0, CLOSE, "-NOPERM no\r\n");
    CHECK_STATUS(RUN("DELETE person 3"), FTK_IN_DOUBT);
    SCRIPT(0, "-CONFLICT no\r\n");
    CHECK_STATUS(RUN("DELETE person 3"), FTK_CONFLICT);
    CHECK_EQ(mock.count, 1);
    end();
}

static void
timeout_says_whether_a_write_may_have_run(void)
{
    begin();
    SCRIPT(0, "-CLUSTERDOWN No leader is known\r\n");
    SCRIPT(1, SILENT);
    SCRIPT(2, ONE);
    /* On a slow machine, the deadline may pass before a write is sent or before it is refused. */
    if (run(false, 0, 100, "DELETE person 3") != FTK_IN_DOUBT)
        CHECK_HAS(kiln_client_error()->text, "no node served partition shop.0");
    CHECK_STATUS(run(false, 0, 50, "GET person 1"), FTK_TIMEOUT);
    if (run(false, 0, 100, "DELETE person 1") != FTK_IN_DOUBT)
        CHECK_EQ(mock.count, 0);
    end();
}

static void
large_reply_is_requested_without_an_id(void)
{
    static const char too_big[] = "-TOOBIG no\r\n";

    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, too_big, ONE);
    CHECK_OK(RUN("DELETE person 3"));
    CHECK(mock.count == 2 && strncmp(mock.log[1], "0 KILN.TXN", 10) == 0);
    SCRIPT(0, too_big, CLOSE, ONE);
    CHECK_STATUS(RUN("DELETE person 3"), FTK_IN_DOUBT);
    CHECK_EQ(mock.count, 2);
    SCRIPT(0, too_big);
    CHECK_STATUS(RUN("DELETE person 3"), FTK_TOOBIG);
    CHECK_EQ(mock.count, 2);
    end();
}

static void
slow_statement_gets_the_time_of_its_call(void)
{
    const kiln_client_call call = {.size = sizeof(call), .flags = KILN_CLIENT_PARTITION};

    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, "-TIMEOUT the request exceeds the time limit\r\n", "*0\r\n");
    ftk_mutex_unlock(&mock.mutex);
    CHECK_OK(kiln_client_sql(client, "DELETE FROM person", NULL, 0, &call, NULL));
    ftk_mutex_lock(&mock.mutex);
    CHECK(mock.count == 2 && strstr(mock.log[0], "within") == NULL);
    CHECK_HAS(mock.log[1], " /*within ");
    end();
}

static void
large_page_is_requested_with_fewer_rows(void)
{
    static const char too_big[] = "-TOOBIG no\r\n";

    begin();
    SCRIPT(0, too_big, too_big, ONE);
    CHECK_OK(run(false, KILN_CLIENT_PARTITION, 0, "QUERY p {} 1000 x"));
    CHECK_HAS(mock.log[2], "QUERY p {} 64 x");
    SCRIPT(0, too_big);
    CHECK_STATUS(run(false, KILN_CLIENT_PARTITION, 0, "QUERY p {} 3 x"), FTK_TOOBIG);
    CHECK(mock.count == 2 && strstr(mock.log[1], "{} 1 x") != NULL);
    CHECK_STATUS(run(false, KILN_CLIENT_PARTITION, 0, "SCAN p 1 1000"), FTK_TOOBIG);
    CHECK_EQ(mock.count, 1);
    end();
}

static void
only_newer_maps_are_taken(void)
{
    uint32_t partitions;

    begin();
    mock.map.epoch = 6;
    mock.map.generation = 6;
    ftk_mutex_unlock(&mock.mutex);
    CHECK_OK(kiln_client_partitions(client, &partitions));
    ftk_mutex_lock(&mock.mutex);
    SCRIPT(0, ONE);
    CHECK_OK(RUN("GET person 3"));
    CHECK_HAS(mock.log[0], "shop.0@7");

    mock.map.epoch = mock.map.generation = 9; /* it was dropped and created again */
    mock.map.partitions[0] = (struct partition_map_copies){1, {1}};
    SCRIPT(0, "-STALEMAP 9 no copy\r\n");
    SCRIPT(1, ONE);
    mock.probes[0] = mock.probes[1] = mock.probes[2] = "-STALEMAP 9 no copy\r\n";
    CHECK_OK(RUN("DELETE person 3"));
    CHECK_HAS(mock.log[mock.count - 1], "shop.0@9");
    end();
}

static void
map_of_a_rebuilt_cluster_is_taken(void)
{
    begin();
    mock.map.cluster++;
    mock.map.epoch = mock.map.generation = 2;
    mock.map.partitions[0] = (struct partition_map_copies){1, {1}};
    SCRIPT(0, "-STALEMAP 2 no copy\r\n");
    SCRIPT(1, ONE);
    mock.probes[0] = mock.probes[1] = mock.probes[2] = "-STALEMAP 2 no copy\r\n";
    if (CHECK_OK(run(false, 0, 20000, "DELETE person 3")))
        CHECK_HAS(mock.log[mock.count - 1], "shop.0@2");
    end();
}

static void
stale_read_passes_silent_and_closed_copies(void)
{
    begin();
    SCRIPT(0, SILENT);
    SCRIPT(1, CLOSE);
    SCRIPT(2, ONE);
    for (int i = 0; i < 6; i++)
        CHECK_OK(run(false, KILN_CLIENT_STALE, 0, "GET person 3"));
    end();
}

static void
split_batch_reports_each_part(void)
{
    begin();
    SCRIPT(0, "*2\r\n:10\r\n:11\r\n");
    SCRIPT(1, "-CONFLICT operation 2 (EXPECT): record 4 is absent\r\n");
    SCRIPT(2, ONE);
    CHECK_STATUS(RUN("DELETE p 3 COUNT p"), FTK_INVALID);
    CHECK_HAS(kiln_client_error()->text, "CROSSPARTITION operation 2 (COUNT)");
    CHECK_STATUS(RUN("CONTAINER p DELETE p 1"), FTK_INVALID);
    CHECK_STATUS(run(true, 0, 0, "DELETE p 1 COUNT p"), FTK_INVALID);
    CHECK_STATUS(RUN("DELETE p"), FTK_INVALID);
    CHECK(mock.count == 0 && reply == NULL);
    CHECK_STATUS(run(true, 0, 0, "DELETE p 3 DELETE p 1 DELETE p 2 EXPECT p 4 PRESENT DELETE p 6"),
                 FTK_CONFLICT);
    CHECK_STR(kiln_client_error()->text, "operation 4 (EXPECT): record 4 is absent");
    if (CHECK(reply != NULL && reply->count == 5) && reply != NULL) {
        const kiln_reply *at = reply->elements;

        CHECK(at[0].integer == 10 && at[2].integer == 1 && at[4].integer == 11);
        CHECK(at[1].status == KILN_CONFLICT && at[3].type == KILN_REPLY_ERROR);
    }
    end();
}

static void
missing_fields_are_defined(void)
{
    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, "-EXISTS a race\r\n", TWO);
    SCRIPT(1, "-NOFIELD text name\tint age\r\n", ONE);
    CHECK_OK(RUN("PUT person 1 {}"));
    CHECK_STR(mock.log[1], "0 KILN.DB ALTER shop FIELD name text FIELD age int ");
    CHECK(mock.count == 3 && same_id(0, 2));
    SCRIPT(1, "-NOFIELD text name\r\n");
    CHECK_STATUS(RUN("PUT person 1 {}"), FTK_NOTFOUND);
    SCRIPT(0, SILENT); /* ALTER waits for another partition, which has no leader */
    SCRIPT(1, "-NOFIELD text name\r\n", ONE);
    CHECK_OK(RUN("PUT person 1 {}"));
    end();
}

static void
error_of_a_repeated_schema_change_is_in_doubt(void)
{
    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, CLOSE, "-NOPERM no\r\n");
    CHECK_STATUS(RUN("CONTAINER c"), FTK_IN_DOUBT);
    SCRIPT(0, "-UNKNOWN in progress\r\n", UNDONE);
    CHECK_STATUS(RUN("UNIQUE c u f"), FTK_EXISTS);
    SCRIPT(0, CLOSE, "-EXISTS the change was undone: but the map does not say so\r\n");
    CHECK_STATUS(RUN("UNIQUE c u f"), FTK_IN_DOUBT);
    SCRIPT(0, CLOSE, ONE);
    CHECK_OK(RUN("CONTAINER c"));
    end();
}

static void
lost_drop_is_repeated_with_its_id(void)
{
    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, CLOSE, TWO);
    CHECK_OK(RUN("DROPCONTAINER c CONTAINER c"));
    CHECK_EQ(mock.count, 2);
    CHECK_HAS(mock.log[0], "KILN.ONCE");
    CHECK_STR(mock.log[1], mock.log[0]);
    end();
}

static void
refused_drop_does_not_disturb_other_calls(void)
{
    kiln_client_loader *loader;
    kiln_client_batch *batch;

    begin();
    mock.probes[0] = ONE;
    SCRIPT(0, "-NOPERM no\r\n");
    SCRIPT(1, ONE);
    ftk_mutex_unlock(&mock.mutex);
    REQUIRE_OK(kiln_client_batch_new(&batch));
    REQUIRE_OK(kiln_client_loader_open(client, NULL, &loader));
    CHECK_OK(kiln_client_batch_put(batch, "person", 1, "{}"));
    CHECK_OK(kiln_client_loader_add(loader, batch));
    CHECK_STATUS(kiln_client_drop(client), FTK_INVALID);
    CHECK_OK(kiln_client_loader_flush(loader));
    kiln_client_loader_close(loader);
    kiln_client_batch_free(batch);
    ftk_mutex_lock(&mock.mutex);
    end();
}

static void
database_that_has_become_partitioned_is_noticed(void)
{
    static const char *const errors[] = {"-CROSSPARTITION operation 2\r\n", "-INVALID no\r\n"};
    uint32_t partitions;

    for (size_t i = 0; i < 2; i++) {
        begin();
        mock.map.epoch = mock.map.generation = 8;
        mock.map.partitioned = false;
        mock.map.partition_count = 1;
        ftk_mutex_unlock(&mock.mutex);
        CHECK_OK(kiln_client_partitions(client, &partitions));
        ftk_mutex_lock(&mock.mutex);
        mock.map.epoch = mock.map.generation = 9;
        mock.map.partitioned = true;
        mock.map.partition_count = NODES;
        SCRIPT(0, errors[i], ONE);
        SCRIPT(1, ONE);
        CHECK_OK(run(true, 0, 0, "DELETE p 3 DELETE p 1"));
        end();
    }
}

/* A part has at most 2,900 operations, so these fill one and begin another. */
static void
parts_add(kiln_client_loader *loader, size_t count, const char *const *words)
{
    kiln_client_batch *batch;

    REQUIRE_OK(kiln_client_batch_new(&batch));
    for (int n = 0; n < 4000; n++)
        REQUIRE_OK(kiln_client_batch_words(batch, count, words, NULL));
    (void)kiln_client_loader_add(loader, batch); /* the loader keeps an error */
    kiln_client_batch_free(batch);
}

/* Load two parts into partition 1.  With `refused`, add a read instead of flushing. */
static ftk_status
load(uint32_t timeout_ms, bool refused, size_t count, const char *const *words)
{
    const kiln_client_call call = {.size = sizeof(call),
                                   .flags = KILN_CLIENT_PARTITION,
                                   .partition = 1,
                                   .timeout_ms = timeout_ms};
    kiln_client_loader *loader = NULL;
    ftk_status rc;

    mock.count = 0;
    ftk_mutex_unlock(&mock.mutex);
    rc = FTK_TIMEOUT; /* the short timeout also applies to the map */
    for (int tries = 0; rc == FTK_TIMEOUT && tries < 100; tries++)
        rc = kiln_client_loader_open(client, &call, &loader);
    REQUIRE_OK(rc);
    parts_add(loader, count, words);
    if (refused) {
        kiln_client_batch *batch;

        REQUIRE_OK(kiln_client_batch_new(&batch));
        REQUIRE_OK(kiln_client_batch_words(batch, 3, (const char *[]){"GET", "p", "1"}, NULL));
        rc = kiln_client_loader_add(loader, batch);
        kiln_client_batch_free(batch);
        ftk_clock_sleep_ns(100000000); /* for the node to log what is in flight */
    } else {
        rc = kiln_client_loader_flush(loader);
    }
    kiln_client_loader_close(loader);
    ftk_mutex_lock(&mock.mutex);
    return rc;
}

static const char *const deletion[] = {"DELETE", "p", "1"};

static void
loader_sends_changes_of_records_one_part_at_a_time(void)
{
    begin();
    SCRIPT(1, SILENT);
    CHECK(load(500, false, 3, deletion) != FTK_OK);
    CHECK(mock.count <= 1);
    end();
}

static void
writes_in_flight_have_different_client_names(void)
{
    begin();
    SCRIPT(1, SILENT);
    CHECK(load(500, false, 3, (const char *[]){"ADD", "p", "{}"}) != FTK_OK);
    CHECK(mock.count <= 2);
    if (mock.count == 2) /* a slow machine may not send both */
        CHECK(strncmp(mock.log[0], mock.log[1],
                      strlen("1 KILN.ONCE ") + strcspn(mock.log[0] + 12, " ")) != 0);
    end();
}

static void
nothing_changes_after_a_loader_has_failed(void)
{
    begin();
    SCRIPT(1, "-CONFLICT no\r\n", ONE);
    CHECK_STATUS(load(60000, false, 3, deletion), FTK_CONFLICT);
    CHECK_EQ(mock.count, 1);
    SCRIPT(1, SILENT);
    if (load(500, true, 3, deletion) != FTK_IN_DOUBT)
        CHECK_EQ(mock.count, 0);
    end();
}

/* Partition 0 has applied its part, so a second plan would apply that part twice. */
static void
batch_with_an_effect_is_not_planned_again(void)
{
    begin();
    SCRIPT(0, ONE);
    SCRIPT(1, "-WRONGPARTITION operation 1 (DELETE): no\r\n", ONE);
    CHECK(run(true, 0, 0, "DELETE p 3 DELETE p 1") != FTK_OK);
    CHECK_EQ(mock.count, 2);
    SCRIPT(1, "-WRONGPARTITION operation 1 (DELETE): no\r\n", ONE);
    CHECK_OK(RUN("DELETE p 1"));
    end();
}

/* However many rounds a call has had, it follows a split.  Other refusals end it in the end. */
static void
split_does_not_end_a_call(void)
{
    size_t rounds;

    begin();
    mock.refusals = LOG_MAX;
    CHECK_STATUS(RUN("GET p 1"), FTK_INVALID);
    rounds = mock.count;
    REQUIRE(rounds > 1 && rounds < LOG_MAX);
    mock.refusals = (unsigned)rounds - 1;
    SCRIPT(1, SPLIT, ONE);
    CHECK_OK(RUN("GET p 1"));
    CHECK_EQ(mock.count, rounds + 1);
    end();
}

/* The late reply of an abandoned read must not pass for that of the next one. */
static void
abandoned_attempt_closes_its_connection(void)
{
    begin();
    SCRIPT(1, SILENT);
    CHECK_STATUS(run(false, 0, 300, "GET p 1"), FTK_TIMEOUT);
    mock.late = true;
    SCRIPT(1, ONE);
    CHECK_OK(RUN("GET p 1"));
    end();
}

/* Only node 0 can be reached, at an address that it does not announce. */
static void
alias_serves_only_its_own_node(void)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = 60000};
    kiln_client_call call = {.size = sizeof(call), .flags = KILN_CLIENT_STALE};
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int unreachable[NODES];
    kiln_client_batch *batch;
    char url[100];

    begin();
    for (int node = 0; node < NODES; node++) {
        address.sin_port = 0;
        unreachable[node] = socket(AF_INET, SOCK_STREAM, 0);
        REQUIRE(bind(unreachable[node], (struct sockaddr *)&address, sizeof(address)) == 0 &&
                getsockname(unreachable[node], (struct sockaddr *)&address,
                            &(socklen_t){sizeof(address)}) == 0);
        snprintf(mock.map.nodes[node].address, 32, "127.0.0.1:%d", ntohs(address.sin_port));
    }
    SCRIPT(0, ONE);
    kiln_client_close(client);
    snprintf(url, sizeof(url), "kiln://%s/shop", mock.addresses[0]);
    REQUIRE_OK(kiln_client_open(url, &options, &client));
    CHECK_OK(RUN("GET p 3"));
    ftk_mutex_unlock(&mock.mutex);
    REQUIRE_OK(kiln_client_batch_new(&batch));
    REQUIRE_OK(kiln_client_batch_words(batch, 3, (const char *[]){"GET", "p", "3"}, NULL));
    call.node = mock.map.nodes[0].address;
    CHECK_OK(kiln_client_transact(client, batch, &call, NULL));
    call.node = mock.map.nodes[1].address;
    call.timeout_ms = 500;
    CHECK_STATUS(kiln_client_transact(client, batch, &call, NULL), FTK_TIMEOUT);
    kiln_client_batch_free(batch);
    ftk_mutex_lock(&mock.mutex);
    for (int node = 0; node < NODES; node++)
        close(unreachable[node]);
    end();
}

static void
stall_ignore(struct client_call *call)
{
    (void)call;
}

/* Delete a record as the gateway does when it is short of threads. */
static ftk_status
deferrable_run(const char *id, uint64_t timeout_ms, struct client_call *call)
{
    const struct ftk_span words[] = {{(const uint8_t *)"DELETE", 6},
                                     {(const uint8_t *)"p", 1},
                                     {(const uint8_t *)id, strlen(id)}};
    ftk_status rc;

    *call = (struct client_call){.client = client,
                                 .deadline_ms = ftk_clock_ns() / 1000000 + timeout_ms,
                                 .stalls = stall_ignore,
                                 .may_defer = true};
    kiln_client_reply_free(reply);
    mock.count = 0;
    ftk_mutex_unlock(&mock.mutex);
    rc = client_run(call, CLIENT_RUN_GATEWAY, PARTITION_NONE, words, 3, &reply);
    ftk_mutex_lock(&mock.mutex);
    return rc;
}

static void
only_a_write_without_effect_is_deferred(void)
{
    struct client_call call;

    begin();
    SCRIPT(0, "-CLUSTERDOWN No leader is known\r\n");
    SCRIPT(1, CLOSE);
    SCRIPT(2, ONE);
    CHECK_STATUS(deferrable_run("3", 60000, &call), FTK_TIMEOUT);
    CHECK(call.stalled && call.deferred);
    if (deferrable_run("1", 1300, &call) != FTK_IN_DOUBT) /* a slow machine may not send it */
        CHECK_EQ(mock.count, 0);
    else
        CHECK(!call.deferred);
    CHECK_OK(deferrable_run("2", 60000, &call));
    end();
}

/* It may require TLS, which waiting does not change. */
static void
node_that_refuses_every_connection_is_given_up(void)
{
    uint32_t partitions;
    char url[100];

    begin();
    mock.greeting = "-ERR no\r\n";
    kiln_client_close(client);
    snprintf(url, sizeof(url), "kiln://%s/shop", mock.addresses[0]);
    ftk_mutex_unlock(&mock.mutex);
    REQUIRE_OK(kiln_client_open(url, NULL, &client));
    CHECK_STATUS(kiln_client_partitions(client, &partitions), FTK_INVALID);
    CHECK_HAS(kiln_client_error()->text, "ERR no");
    ftk_mutex_lock(&mock.mutex);
    end();
}

static ftk_status
open_with_info(const char *info)
{
    uint32_t partitions;
    char url[100];
    ftk_status rc;

    mock.info = info;
    kiln_client_close(client);
    snprintf(url, sizeof(url), "kiln://%s/shop", mock.addresses[0]);
    ftk_mutex_unlock(&mock.mutex);
    REQUIRE_OK(kiln_client_open(url, NULL, &client));
    rc = kiln_client_partitions(client, &partitions);
    ftk_mutex_lock(&mock.mutex);
    return rc;
}

static void
node_of_an_old_release_is_refused_with_the_remedy(void)
{
    begin();
    CHECK_STATUS(open_with_info("# Server\r\nkiln_version:0.3.0\r\n"), FTK_INVALID);
    CHECK_HAS(kiln_client_error()->text, "before 0.4.0; upgrade the nodes");
    CHECK_OK(open_with_info("# Server\r\nkiln_version:0.10.0\r\n"));
    CHECK_OK(open_with_info("# Server\r\nkiln_version:1.0.0\r\n"));
    end();
}

static void
bad_input_and_bad_servers_are_errors(void)
{
    static const char *const urls[] = {"127.0.0.1:1/a",         "kiln://127.0.0.1:1",
                                       "kiln://127.0.0.1:1,/a", "kiln:///a",
                                       "kiln://127.0.0.1/a",    "kiln://127.0.0.1:1/a.1"};
    static const char *const replies[] = {"HTTP/1.1 400\r\n", "*2\r\n:1\r\n:1\r\n", ":x\r\n",
                                          "+OK\r\n"};
    kiln_client *other;
    int status = 0;
    pid_t child;

    for (size_t i = 0; i < sizeof(urls) / sizeof(urls[0]); i++)
        CHECK_STATUS(kiln_client_open(urls[i], NULL, &other), FTK_INVALID);
    begin();
    mock.probes[0] = ONE;
    for (size_t i = 0; i < sizeof(replies) / sizeof(replies[0]); i++) {
        ftk_status rc;

        SCRIPT(0, replies[i]);
        rc = RUN("GET person 3");
        CHECK_MSG((rc == FTK_INVALID || rc == FTK_CORRUPT) && reply == NULL, "%s", replies[i]);
    }
    if ((child = fork()) == 0)
        _exit(kiln_client_drop(client));
    CHECK(waitpid(child, &status, 0) == child && WEXITSTATUS(status) == KILN_STATE);

    end();
}

TEST_MAIN("client_retries", TEST(redirect_is_followed_and_remembered),
          TEST(lost_write_is_repeated_with_its_id),
          TEST(refused_id_is_replaced_only_if_no_attempt_can_have_run),
          TEST(error_after_a_loss_is_confirmed_by_a_fence),
          TEST(timeout_says_whether_a_write_may_have_run),
          TEST(large_reply_is_requested_without_an_id),
          TEST(slow_statement_gets_the_time_of_its_call), TEST(only_newer_maps_are_taken),
          TEST(large_page_is_requested_with_fewer_rows), TEST(map_of_a_rebuilt_cluster_is_taken),
          TEST(stale_read_passes_silent_and_closed_copies), TEST(split_batch_reports_each_part),
          TEST(missing_fields_are_defined), TEST(only_a_write_without_effect_is_deferred),
          TEST(error_of_a_repeated_schema_change_is_in_doubt),
          TEST(lost_drop_is_repeated_with_its_id), TEST(refused_drop_does_not_disturb_other_calls),
          TEST(database_that_has_become_partitioned_is_noticed),
          TEST(loader_sends_changes_of_records_one_part_at_a_time),
          TEST(writes_in_flight_have_different_client_names),
          TEST(nothing_changes_after_a_loader_has_failed),
          TEST(batch_with_an_effect_is_not_planned_again), TEST(split_does_not_end_a_call),
          TEST(abandoned_attempt_closes_its_connection), TEST(alias_serves_only_its_own_node),
          TEST(node_that_refuses_every_connection_is_given_up),
          TEST(node_of_an_old_release_is_refused_with_the_remedy),
          TEST(bad_input_and_bad_servers_are_errors))
