/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_machine_redis.c -- random commands, many of them odd, go to the state
 * machine and to a redis-server in cluster mode; the replies must be the same bytes.
 *
 * Only three things are compared more loosely: the order of the keys in a list, what is left of a
 * time to live, and a time that was given from now on, which is then set to a fixed one on both.
 */
#include <arpa/inet.h>
#include <float.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/support/test.h"
#include "tests/unit/replication/machine_testing.h"

enum { SLACK_MS = 120000 }; /* between the two clocks; each time to live is far longer */

static const char *const pools[][2] = {
    {"COMMAND", "FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM|FORM JUNK|OTHER"},
    {"FORM", REDIS_FORMS},
    {"OTHER",
     "dbsize|flushdb|flushall async|flushdb JUNK|flushdb sync sync|object OO|object OO K K|"
     "object help K K|scan 0 count 99|scan 0 match P count 99|scan JUNK|scan 0 JUNK|"
     "scan 0 count 99 type JUNK|scan 0 count 99 type STRING|scan 0 count 0|scan 0 count x|"
     "scan 18446744073709551616|cluster countkeysinslot SLOT|cluster countkeysinslot|"
     "cluster getkeysinslot SLOT 99|cluster getkeysinslot SLOT 0|"
     "cluster getkeysinslot SLOT -1|cluster getkeysinslot SLOT x"},
    {"SLOT", "15891|15891|0|16383|16384|-1|x"},
    {"JUNK", "junk|nx|ex|db|count|minmatchlen|{t}a"},
    {"K", "{t}a|{t}b|{t}c|{t}d"},
    {"V", "''|x|hello|ohmytext|mynewtext|abracadabra|12|-5|007|#44|#45|#300|#16384|#20000|#70000"},
    {"T", "100000000|200000000|4102444800|4102444801|4102444800000|4102444800499|4102444800500|0|"
          "-1|x|''|9223372036854775807|9223372036854776|-9223372036854776|-9223372036854775808"},
    REDIS_POOLS,
    {NULL, NULL},
};

struct redis {
    pid_t pid;
    FILE *in;
    struct ftk_buffer reply, shown;
};

static uint64_t
wall_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void
reply_receive(struct redis *redis)
{
    char line[1024];
    long size;

    REQUIRE(fgets(line, sizeof(line), redis->in) != NULL);
    ftk_buffer_add(&redis->reply, line, strlen(line));
    size = strtol(line + 1, NULL, 10);
    if ((line[0] == '$' || line[0] == '=') && size >= 0) {
        uint8_t *room = ftk_buffer_reserve(&redis->reply, (size_t)size + 2);

        REQUIRE(fread(room, (size_t)size + 2, 1, redis->in) == 1);
        redis->reply.size += (size_t)size + 2;
    }
    for (long n = line[0] == '*' ? size : line[0] == '%' ? 2 * size : 0; n > 0; n--)
        reply_receive(redis);
}

static const char *
redis_say(struct redis *redis, const char *line)
{
    struct resp_out out = {.buffer = &redis->reply};
    struct words words;

    words_parse(line, &words);
    redis->reply.size = 0;
    resp_array(out, words.count);
    for (size_t n = 0; n < words.count; n++)
        resp_bulk(out, words.at[n].bytes.bytes, words.at[n].bytes.size);
    REQUIRE_EQ(send(fileno(redis->in), redis->reply.bytes, redis->reply.size, MSG_NOSIGNAL),
               redis->reply.size);
    redis->reply.size = 0;
    reply_receive(redis);
    return show(ftk_buffer_span(&redis->reply), &redis->shown);
}

/* Clients come by a unix socket, but cluster mode insists on a port for its bus. */
static void
redis_spawn(struct redis *redis)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(address);
    int probe = socket(AF_INET, SOCK_STREAM, 0);
    char port[8];

    REQUIRE(bind(probe, (struct sockaddr *)&address, size) == 0);
    REQUIRE(getsockname(probe, (struct sockaddr *)&address, &size) == 0);
    snprintf(port, sizeof(port), "%u", ntohs(address.sin_port));
    close(probe);
    redis->pid = fork();
    REQUIRE(redis->pid >= 0);
    if (redis->pid > 0)
        return;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* Debian's redis-tools has the server under this name, without the service that its own package
     * would start. */
    execlp("redis-check-rdb", "redis-server", "--port", "0", "--bind", "127.0.0.1", "--unixsocket",
           "socket", "--cluster-enabled", "yes", "--cluster-port", port, "--save", "", "--logfile",
           "log", (char *)NULL);
    _exit(127);
}

/* It works in the current directory: the path of a unix socket must be short. */
static void
redis_start(struct redis *redis)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "socket"};
    int client = socket(AF_UNIX, SOCK_STREAM, 0), starts = 1, status = 0, waits = 0;

    *redis = (struct redis){0};
    REQUIRE(chdir(test_dir()) == 0);
    redis_spawn(redis);
    while (connect(client, (struct sockaddr *)&address, sizeof(address)) != 0) {
        REQUIRE_MSG(starts < 5 && waits++ < 6000, "redis-server does not start (%#x)", status);
        if (waitpid(redis->pid, &status, WNOHANG) == redis->pid && ++starts)
            redis_spawn(redis); /* another program has taken the port */
        usleep(10000);
    }
    redis->in = fdopen(client, "r");
    REQUIRE_STR(redis_say(redis, "cluster addslotsrange 0 16383"), "+OK");
    while (strstr(redis_say(redis, "cluster info"), "cluster_state:ok") == NULL) {
        REQUIRE(waits++ < 12000);
        usleep(10000);
    }
}

static void
redis_stop(struct redis *redis)
{
    kill(redis->pid, SIGKILL);
    waitpid(redis->pid, NULL, 0);
    fclose(redis->in);
    ftk_buffer_release(&redis->reply);
    ftk_buffer_release(&redis->shown);
}

static bool
begins(const char *line, const char *start)
{
    return strncmp(line, start, strlen(start)) == 0;
}

static bool
near(const char *ours, const char *theirs, long long slack)
{
    long long a = atoll(ours + 1), b = atoll(theirs + 1);

    return ours[0] == ':' && theirs[0] == ':' && a > 0 && b > 0 && llabs(a - b) <= slack;
}

/* The keys differ in one letter, so lists with the same bytes in any order have the same keys. */
static bool
same_letters(struct ftk_span a, struct ftk_span b)
{
    int counts[256] = {0};

    for (size_t n = 0; n < a.size; n++)
        counts[a.bytes[n]]++;
    for (size_t n = 0; n < b.size; n++)
        if (counts[b.bytes[n]]-- == 0)
            return false;
    return a.size == b.size;
}

static void
compare(struct rig *rig, struct redis *redis, const char *line, bool reads)
{
    const char *theirs, *ours;
    bool same;

    rig->now_ms = wall_ms();
    ours = say(rig, "%s%s", reads ? "?" : "", line);
    if (strcmp(ours, "-ERR String too long for LCS") == 0)
        return;
    theirs = redis_say(redis, line);
    same = spans_equal(ftk_buffer_span(&rig->reply), ftk_buffer_span(&redis->reply));
    if (begins(line, "keys ") || begins(line, "scan ") || begins(line, "cluster get"))
        same = same_letters(ftk_buffer_span(&rig->reply), ftk_buffer_span(&redis->reply));
    if (begins(line, "ttl ") || begins(line, "pttl "))
        same |= near(ours, theirs, line[0] == 'p' ? SLACK_MS : SLACK_MS / 1000);
    REQUIRE_MSG(same, "%s\n  ours:   %s\n  theirs: %s", line, ours, theirs);
}

static void
settle_time(struct rig *rig, struct redis *redis, struct ftk_span key)
{
    const char *ours, *theirs;
    char line[64];

    snprintf(line, sizeof(line), "pexpiretime %.*s", (int)key.size, (const char *)key.bytes);
    rig_apply(rig, NULL);
    ours = say(rig, "?%s", line);
    theirs = redis_say(redis, line);
    REQUIRE_MSG(strcmp(ours, theirs) == 0 || near(ours, theirs, SLACK_MS), "%s: %s, theirs %s",
                line, ours, theirs);
    /* Also when they happen to agree: a later GT or LT must not depend on a millisecond. */
    if (atoll(ours + 1) > 0 && atoll(ours + 1) / 2000 != 4102444800 / 2 &&
        atoll(ours + 1) != INT64_MAX) {
        snprintf(line, sizeof(line), "pexpireat %.*s 4102444800499", (int)key.size,
                 (const char *)key.bytes);
        compare(rig, redis, line, false);
    }
}

static void
one_command(struct rig *rig, struct redis *redis, struct ftk_random *random)
{
    const struct request_command *command;
    struct ftk_buffer text = {0};
    struct words words;
    char line[256];
    bool reads;

    form_expand(random, pools, "COMMAND", 7, &text);
    snprintf(line, sizeof(line), "%s", (const char *)text.bytes);
    ftk_buffer_release(&text);
    words_parse(line, &words);
    if (words.count > 1 && ftk_random_below(random, 20) == 0) {
        line[strlen(line) - 1] = '\0';
        *strrchr(line, ' ') = '\0';
        words.count--;
    }
    command = request_command_find(words.at[0].bytes);
    reads = command == NULL || !(command->flags & REQUEST_WRITES);
    /* Slots are the server's business, and long double is another type on other processors. */
    for (size_t n = command != NULL ? (size_t)command->key_first : 0;
         n > 0 && n <= command__key_last(command, words.count); n += (size_t)command->key_step)
        if (request_slot(words.at[n].bytes) != request_slot(text_span("t")))
            return;
    if (LDBL_MANT_DIG != 64 && begins(line, "incrbyfloat"))
        return;
    compare(rig, redis, line, reads && ftk_random_below(random, 2) == 0);
    if (!reads && words.count > 2)
        settle_time(rig, redis, words.at[1].bytes);
}

static void
replies_are_those_of_redis(void)
{
    struct ftk_random random = test_random();
    struct redis redis;
    struct rig rig;

    redis_start(&redis);
    if (strstr(redis_say(&redis, "info server"), "redis_version:7.0.") == NULL) {
        printf("this redis-server is not of version 7.0, whose words are the contract\n");
        redis_stop(&redis);
        return;
    }
    rig_open(&rig, NULL);
    for (int protocol = 2; protocol <= 3; protocol++) {
        redis_say(&redis, protocol == 2 ? "hello 2" : "hello 3");
        rig.head.flags = protocol == 3 ? REQUEST_RESP3 : 0;
        for (uint64_t round = test_rounds(10000); round > 0; round--)
            one_command(&rig, &redis, &random);
    }
    for (int round = 0; round < 300; round++) {
        char line[64] = "cluster keyslot x", *key = line + 16;

        for (uint64_t n = ftk_random_below(&random, 12); n > 0; n--)
            key[strlen(key)] = "{}{}ab\xff"[ftk_random_below(&random, 7)];
        key[0] = "{}a"[round % 3];
        CHECK_EQ(request_slot(text_span(key)), atoi(redis_say(&redis, line) + 1));
    }
    rig_close(&rig);
    redis_stop(&redis);
}

TEST_MAIN("machine_redis", TEST(replies_are_those_of_redis))
