/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/rig.c -- real kilnd processes for one case of a test. */
#include "tests/cluster/support/rig.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/temp_file.h"

enum { OPTIONS_MAX = 24, SHOWN_BYTES = 2500, BALLAST_BYTES = 64 << 10 };

static const uint64_t brief_ms = 1000;

static struct {
    struct utils_local nodes[RIG_NODES];
    bool must_run[RIG_NODES], frozen[RIG_NODES];
    uint64_t lost_ns[RIG_NODES]; /* when rig_lose froze it; 0: it is not waiting for its kill */
    const char *const *options;
    void (*at_close[2])(void);
    char kilnd[PATH_MAX];
    struct ftk_buffer text; /* of the file that was read last */
} rig;

static const char *
file_text(const char *path)
{
    FILE *file = fopen(path, "re");
    char piece[4096];
    size_t size;

    ftk_buffer_clear(&rig.text);
    while (file != NULL && (size = fread(piece, 1, sizeof(piece), file)) > 0)
        ftk_buffer_add(&rig.text, piece, size);
    if (file != NULL)
        fclose(file);
    ftk_buffer_u8(&rig.text, 0);
    return rig.text.failed ? "" : (const char *)rig.text.bytes;
}

/* ---- life ----------------------------------------------------------------------------------- */

void
rig_open(const char *const *options)
{
    const char *build = getenv("KILN_BUILD");
    char kiln[PATH_MAX];

    REQUIRE_MSG(build != NULL && build[0] == '/', "KILN_BUILD must be the path of the build");
    signal(SIGPIPE, SIG_IGN);
    memset(&rig, 0, sizeof(rig));
    rig.options = options;
    snprintf(rig.kilnd, sizeof(rig.kilnd), "%s/bin/kilnd", build);
    snprintf(kiln, sizeof(kiln), "%s/bin/kiln", build);
    setenv("KILN", kiln, 1);
    for (int i = 0; i < RIG_NODES; i++) {
        char name[] = {'n', 'o', 'd', 'e', (char)('0' + i), 0};

        REQUIRE_OK(utils_local_init(&rig.nodes[i], test_dir(), name));
    }
}

void
rig_form(void)
{
    rig_found(0);
    rig_start(1);
    rig_start(2);
    RIG_SHELL(0, "$KILN cluster join %s %s %s --timeout 60", rig.nodes[0].address,
              rig.nodes[1].address, rig.nodes[2].address);
    rig_level(1);
    rig_level(2);
}

void
rig_at_close(bool early, void (*call)(void))
{
    rig.at_close[early] = call;
}

static void
rig_release(void)
{
    if (rig.at_close[true] != NULL)
        rig.at_close[true]();
    for (int i = 0; i < RIG_NODES; i++)
        utils_local_release(&rig.nodes[i]);
    if (rig.at_close[false] != NULL)
        rig.at_close[false]();
    ftk_buffer_release(&rig.text);
}

static void
nodes_run(const char *file, int line)
{
    for (int i = 0; i < RIG_NODES; i++) {
        if (rig.must_run[i] && !utils_local_runs(&rig.nodes[i]))
            rig_fail(file, line, "the node at place %d has ended with %d", i, rig.nodes[i].ended);
    }
}

void
rig_close(void)
{
    nodes_run(__FILE__, __LINE__);
    rig_release();
}

static void
node_show(int place)
{
    const char *text = file_text(rig.nodes[place].output);
    size_t size = strlen(text);
    redisReply *reply;

    if (size == 0)
        return;
    printf("\n---- place %d, %s\n%s", place, rig.nodes[place].address,
           text + (size > SHOWN_BYTES ? size - SHOWN_BYTES : 0));
    if (redis_ask(brief_ms, rig.nodes[place].address, &reply, "KILN.CLUSTER STATUS") == FTK_OK)
        printf("%s\n", reply->str);
    freeReplyObject(reply);
}

void
rig_fail(const char *file, int line, const char *format, ...)
{
    char words[2000];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(words, sizeof(words), format, arguments);
    va_end(arguments);
    for (int i = 0; i < RIG_NODES; i++)
        node_show(i);
    rig_release();
    test_check_text(false, "the cluster", file, line, true, "%s", words);
    abort();
}

void
rig_pause(uint64_t since_ns, const char *words, const char *file, int line)
{
    const char *asked = getenv("KILN_FREEZE_SECONDS");
    const uint64_t freeze_ns = (asked != NULL ? strtoull(asked, NULL, 10) : 3) * 1000000000;

    for (int i = 0; i < RIG_NODES; i++) {
        if (rig.lost_ns[i] != 0 && ftk_clock_ns() - rig.lost_ns[i] > freeze_ns)
            rig_kill(i);
    }
    nodes_run(file, line);
    if (ftk_clock_ns() - since_ns > RIG_PATIENCE_MS * 1000000ull)
        rig_fail(file, line, "not within %d s: %s", RIG_PATIENCE_MS / 1000, words);
    ftk_clock_sleep_ns(10000000);
}

struct utils_local *
rig_node(int place)
{
    FTK_ASSERT(place >= 0 && place < RIG_NODES);
    return &rig.nodes[place];
}

/* ---- processes ------------------------------------------------------------------------------ */

static void
node_launch(int place, const char *last_option)
{
    const char *forward = getenv("KILN_FORWARD") != NULL ? getenv("KILN_FORWARD") : "no";
    const char *options[OPTIONS_MAX] = {"--cache", "32m", "--forward", forward};
    size_t count = 4;

    if (rig_node(place)->network >= 0)
        options[count++] = "--insecure";
    for (const char *const *option = rig.options; option != NULL && *option != NULL; option++) {
        FTK_ASSERT(count + 2 < OPTIONS_MAX);
        options[count++] = *option;
    }
    options[count] = last_option;
    if (rig.lost_ns[place] != 0)
        rig_kill(place);
    RIG_REQUIRE_OK(utils_local_start(rig_node(place), rig.kilnd, options));
}

static void
node_start(int place, const char *last_option)
{
    node_launch(place, last_option);
    rig.must_run[place] = true;
    RIG_REQUIRE_OK(utils_local_await(rig_node(place), RIG_PATIENCE_MS));
}

void
rig_start(int place)
{
    node_start(place, NULL);
}

void
rig_found(int place)
{
    node_start(place, "--new");
}

void
rig_launch(int place)
{
    node_launch(place, NULL);
}

void
rig_adopt(int place, pid_t pid)
{
    rig_node(place)->pid = pid;
    rig.must_run[place] = true;
}

static void
node_signal(int place, int number)
{
    RIG_REQUIRE(utils_local_runs(rig_node(place)), "the node at place %d has ended with %d", place,
                rig.nodes[place].ended);
    kill(rig.nodes[place].pid, number);
}

void
rig_kill(int place)
{
    node_signal(place, SIGKILL);
    utils_local_kill(rig_node(place));
    rig.must_run[place] = rig.frozen[place] = false;
    rig.lost_ns[place] = 0;
}

void
rig_lose(int place)
{
    rig_freeze(place);
    rig.lost_ns[place] = ftk_clock_ns();
}

void
rig_freeze(int place)
{
    siginfo_t info;

    node_signal(place, SIGSTOP);
    waitid(P_PID, (id_t)rig.nodes[place].pid, &info, WSTOPPED | WEXITED | WNOWAIT);
    rig.frozen[place] = true;
}

void
rig_thaw(int place)
{
    node_signal(place, SIGCONT);
    rig.frozen[place] = false;
}

void
rig_may_end(int place)
{
    rig.must_run[place] = false;
}

int
rig_end(int place)
{
    rig_may_end(place);
    RIG_UNTIL(!utils_local_runs(rig_node(place)));
    return rig.nodes[place].ended;
}

int
rig_stop(int place)
{
    node_signal(place, SIGTERM);
    return rig_end(place);
}

void
rig_wipe(int place)
{
    RIG_REQUIRE_OK(ftk_tree_remove(rig_node(place)->dir));
}

bool
rig_has_said(int place, const char *words)
{
    return strstr(file_text(rig_node(place)->output), words) != NULL;
}

uint64_t
rig_resident_bytes(int place)
{
    char path[64];
    const char *line;

    snprintf(path, sizeof(path), "/proc/%d/status", (int)rig_node(place)->pid);
    line = strstr(file_text(path), "VmRSS:");
    RIG_REQUIRE(line != NULL, "the node at place %d has ended", place);
    return 1024 * strtoull(line + strlen("VmRSS:"), NULL, 10);
}

/* ---- the cluster ---------------------------------------------------------------------------- */

bool
rig_view(int place, struct utils_view *view_out)
{
    const char *address = rig_node(place)->address;
    struct utils_remote remote = {0};
    bool answers = rig_node(place)->pid != 0 && !rig.frozen[place] &&
                   utils_remote_open_plain(address, brief_ms, &remote) == FTK_OK &&
                   utils_view_ask(&remote, address, false, view_out) == FTK_OK;

    utils_remote_close(&remote);
    return answers;
}

bool
rig_digest(int place, struct utils_digest *digest_out)
{
    const char *address = rig_node(place)->address;
    struct utils_remote remote;
    bool answers = utils_remote_open_plain(address, RIG_PATIENCE_MS, &remote) == FTK_OK &&
                   utils_digest_ask(&remote, address, digest_out) == FTK_OK;

    utils_remote_close(&remote);
    return answers;
}

struct utils_view
rig_view_of(int place)
{
    struct utils_view view;

    RIG_UNTIL(rig_view(place, &view));
    return view;
}

/* Of those that say they lead, the one with the highest term; or -1. */
static int
leader_find(int other)
{
    struct utils_view view;
    uint64_t term = 0;
    int leader = -1;

    for (int i = 0; i < RIG_NODES; i++) {
        if (i != other && rig_view(i, &view) && utils_view_leads(&view) && !view.changing &&
            view.term > term) {
            term = view.term;
            leader = i;
        }
    }
    return leader;
}

int
rig_leader_but(int other)
{
    int leader;

    RIG_UNTIL((leader = leader_find(other)) >= 0);
    return leader;
}

int
rig_leader(void)
{
    return rig_leader_but(-1);
}

/* A new leader's commit index is low until an entry of its own is committed: hence the write. */
void
rig_level(int place)
{
    struct utils_view view;
    uint64_t commit;

    rig_write("SET level 1");
    commit = rig_view_of(rig_leader()).commit;
    RIG_UNTIL(rig_view(place, &view) && view.leader != 0 && view.applied >= commit);
}

uint64_t
rig_info(int place, const char *name)
{
    char start[64];
    const char *line;
    redisReply *reply;
    uint64_t number;

    snprintf(start, sizeof(start), "\n%s:", name);
    RIG_UNTIL(redis_ask(brief_ms, rig_node(place)->address, &reply, "INFO all") == FTK_OK);
    line = reply->str != NULL ? strstr(reply->str, start) : NULL;
    number = line != NULL ? strtoull(line + strlen(start), NULL, 10) : 0;
    freeReplyObject(reply);
    RIG_REQUIRE(line != NULL, "INFO has no %s", name);
    return number;
}

static bool
write_try(const char *command, size_t size)
{
    redisContext *connection;
    redisReply *reply = NULL;
    bool done;

    if (redis_connect(brief_ms, rig.nodes[rig_leader()].address, &connection) != FTK_OK)
        return false;
    redisAppendFormattedCommand(connection, command, size);
    done =
        redisGetReply(connection, (void **)&reply) == REDIS_OK && reply->type != REDIS_REPLY_ERROR;
    freeReplyObject(reply);
    redisFree(connection);
    return done;
}

void
rig_write(const char *format, ...)
{
    va_list arguments;
    char *command;
    int size;

    va_start(arguments, format);
    size = redisvFormatCommand(&command, format, arguments);
    va_end(arguments);
    RIG_REQUIRE(size > 0, "no command can be made of \"%s\"", format);
    RIG_UNTIL(write_try(command, (size_t)size));
    redisFreeCommand(command);
}

void
rig_ballast(unsigned count)
{
    static uint64_t value[BALLAST_BYTES / sizeof(uint64_t)];
    struct ftk_random random = test_random();

    for (unsigned n = 0; n < count; n++) {
        for (size_t i = 0; i < sizeof(value) / sizeof(value[0]); i++)
            value[i] = ftk_random_next(&random);
        rig_write("SET ballast%u %b", n % 64, value, sizeof(value));
    }
}

/* ---- commands ------------------------------------------------------------------------------- */

pid_t
rig_shell_begin(const char *format, ...)
{
    char command[2 * PATH_MAX];
    const char *shell[] = {"sh", "-c", "cd \"$0\" && eval \"$1\"", test_dir(), command, NULL};
    va_list arguments;
    pid_t pid;

    va_start(arguments, format);
    vsnprintf(command, sizeof(command), format, arguments);
    va_end(arguments);
    unlink(test_path("shell.txt"));
    RIG_REQUIRE_OK(utils_spawn(shell, test_path("shell.txt"), -1, &pid));
    return pid;
}

int
rig_shell_end(pid_t pid)
{
    int status;

    RIG_REQUIRE(waitpid(pid, &status, 0) == pid, "waitpid: %s", strerror(errno));
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

const char *
rig_shell_output(void)
{
    return file_text(test_path("shell.txt"));
}

static bool
map_write(const char *path, const char *text, long id)
{
    FILE *file = fopen(path, "we");

    if (file == NULL)
        return false;
    fputs(text, file);
    if (id >= 0)
        fprintf(file, " %ld 1\n", id);
    return fclose(file) == 0;
}

bool
rig_unshare(int kind)
{
    long user = geteuid(), group = getegid();

    return unshare(kind) == 0 ||
           (unshare(CLONE_NEWUSER | kind) == 0 && map_write("/proc/self/setgroups", "deny", -1) &&
            map_write("/proc/self/uid_map", "0", user) &&
            map_write("/proc/self/gid_map", "0", group));
}

void
rig_not_permitted(const char *what)
{
    test_skip("this system does not permit %s", what);
    rig_close();
}

/* ---- network namespaces ---- */

static bool
network_make(void)
{
    for (int i = 0; i < 3; i++) {
        if (!rig_unshare(CLONE_NEWNET))
            return false;
        rig_node(i)->network = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
        snprintf(rig_node(i)->address, UTILS_ADDRESS_MAX, "10.0.%d.2:7379", i);
        snprintf(rig_node(i)->peer_address, UTILS_ADDRESS_MAX, "10.0.%d.2:17379", i);
    }
    if (!rig_unshare(CLONE_NEWNET) ||
        rig_shell("ip link set lo up && echo 1 >/proc/sys/net/ipv4/ip_forward && "
                  "ip rule add to 10.1.0.0 blackhole") != 0)
        return false;
    for (int i = 0; i < 3; i++) {
        if (rig_shell("i=%d there=/proc/%d/fd/%d; set -e\n"
                      "ip link add name to$i type veth peer name eth0 netns $there\n"
                      "ip address add 10.0.$i.1/24 dev to$i; ip link set to$i up\n"
                      "nsenter --net=$there sh -ec \"ip address add 10.0.$i.2/24 dev eth0\n"
                      "ip link set eth0 up; ip route add default via 10.0.$i.1\"",
                      i, (int)getpid(), rig_node(i)->network) != 0)
            return false;
    }
    return true;
}

bool
rig_network_begin(void)
{
    RIG_SHELL(0, "command -v ip && command -v nsenter");
    if (network_make())
        return true;
    rig_not_permitted("routing between network namespaces");
    return false;
}

void
rig_way(const char *verb, int from, int to)
{
    RIG_SHELL(0, "ip rule %s from 10.0.%d.2 to 10.0.%d.2 blackhole", verb, from % 3, to % 3);
}

void
rig_ways_around(const char *verb, int place, bool outward, bool inward)
{
    for (int other = place + 1; other < place + 3; other++) {
        if (outward)
            rig_way(verb, place, other);
        if (inward)
            rig_way(verb, other, place);
    }
}
