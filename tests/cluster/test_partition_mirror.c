/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kiln command on a partitioned database, when another client changes what the command has
 * fetched, and when its data takes several requests (utils/mirror/README.md).
 *
 * The linker wraps the client's calls.  So a *rival* command can run exactly between the first
 * request of a command, which fetches, and its second.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "kiln_client.h"
#include "tests/cluster/support/rig.h"
#include "utils/kiln_table.h"

typedef kiln_status request_call(kiln_client *client, const kiln_client_batch *batch,
                                 const kiln_client_call *call, kiln_reply **reply_out);
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
request_call __real_kiln_client_transact, __wrap_kiln_client_transact;
request_call __real_kiln_client_split, __wrap_kiln_client_split;
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

enum { WORDS_MAX = 8, RIVAL_FAILED = 99 };

static const char *rival;
static unsigned requests;
static char database[200];

static void
request_count(void)
{
    if (++requests == 2 && rig_shell("%s", rival) != 0)
        _exit(RIVAL_FAILED);
}

kiln_status
__wrap_kiln_client_transact(kiln_client *client, const kiln_client_batch *batch,
                            const kiln_client_call *call, kiln_reply **reply_out)
{
    request_count();
    return __real_kiln_client_transact(client, batch, call, reply_out);
}

kiln_status
__wrap_kiln_client_split(kiln_client *client, const kiln_client_batch *batch,
                         const kiln_client_call *call, kiln_reply **reply_out)
{
    request_count();
    return __real_kiln_client_split(client, batch, call, reply_out);
}

__attribute__((noreturn)) static void
command_run(const char *text)
{
    int output = open(test_path("output.txt"), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    char line[200], *words[WORDS_MAX + 1] = {0}, *rest = line;
    struct utils_call call;
    int count = 0, status;

    FTK_ASSERT(dup2(output, STDOUT_FILENO) >= 0 && dup2(output, STDERR_FILENO) >= 0);
    snprintf(line, sizeof(line), "%s", text);
    while (rest != NULL && count < WORDS_MAX) {
        char *word = strsep(&rest, " ");

        words[count++] = strcmp(word, "$DB") == 0 ? database : word;
    }
    status = utils_words_parse(NULL, count, words, &call);
    if (status == UTILS_OK)
        status = utils_call_run(&call);
    (void)fflush(NULL);
    _exit(requests >= 2 ? status : RIVAL_FAILED);
}

/* Run the words of a command, and the rival's shell command before its second request.  Returns
 * the exit status.  rig_shell_output() is then what the command has printed. */
static int
race(const char *command, const char *rival_command)
{
    pid_t child;
    int status;

    rival = rival_command;
    (void)fflush(NULL);
    if ((child = fork()) == 0)
        command_run(command);
    REQUIRE(child > 0);
    status = rig_shell_end(child);
    RIG_SHELL(0, "cat output.txt");
    return status;
}

#define PRINTS(expected, command)                                                                  \
    do {                                                                                           \
        RIG_SHELL(0, "%s", command);                                                               \
        CHECK_STR(rig_shell_output(), expected);                                                   \
    } while (0)

static void
begin(void)
{
    rig_open(NULL);
    rig_found(0);
    (void)rig_leader();
    snprintf(database, sizeof(database), "kiln://%s/shop", rig_node(0)->address);
    REQUIRE(setenv("DB", database, 1) == 0);
    RIG_SHELL(0, "$KILN cluster create %s shop --partitions 2 --copies 1", rig_node(0)->address);
}

static void
change_of_a_key_depends_on_what_was_fetched(void)
{
    begin();
    CHECK_EQ(race("put $DB c k mine --insert --create", "$KILN put $DB c k rival --create"), 1);
    CHECK_HAS(rig_shell_output(), "already exists");
    PRINTS("rival\n", "$KILN get $DB c k");
    CHECK_EQ(race("delete $DB c k", "$KILN delete $DB c k"), 1);
    CHECK_HAS(rig_shell_output(), "no such key");
    rig_close();
}

static void
change_of_a_record_depends_on_what_was_fetched(void)
{
    begin();
    RIG_SHELL(0, "$KILN record put $DB r '{\"$id\":1,\"n\":0}' --create");
    CHECK_EQ(race("record patch $DB r 1 n+=1", "$KILN record patch $DB r 1 n+=10"), 0);
    PRINTS("{\"$id\":1,\"n\":11}\n", "$KILN record get $DB r 1");
    CHECK_EQ(race("record put $DB r {\"$id\":1,\"n\":5}", "$KILN record patch $DB r 1 n=0"), 0);
    CHECK_STR(rig_shell_output(), "1\n"); /* it ran twice */
    CHECK_EQ(race("record put $DB r {\"$id\":2,\"n\":1} --insert",
                  "$KILN record put $DB r '{\"$id\":2,\"n\":2}'"),
             1);
    PRINTS("{\"$id\":2,\"n\":2}\n", "$KILN record get $DB r 2");
    RIG_SHELL(0, "$KILN record put $DB r '{\"$id\":3}'");
    CHECK_EQ(race("record delete $DB r 1 3", "$KILN record delete $DB r 3"), 1);
    PRINTS("{\"$id\":1,\"n\":5}\n", "$KILN record get $DB r 1");
    rig_close();
}

static void
scan_reads_a_field_that_is_newer_than_its_schema(void)
{
    begin();
    RIG_SHELL(0, "$KILN record put $DB r '{\"$id\":1,\"n\":0}' --create");
    CHECK_EQ(
        race("record dump $DB r --stale", "$KILN record put $DB r '{\"$id\":2,\"m\":1}' --create"),
        0);
    CHECK_STR(rig_shell_output(), "{\"$id\":1,\"n\":0}\n{\"$id\":2,\"m\":1}\n");
    CHECK_EQ(race("record dump $DB r", "$KILN record delete $DB r 1 2"), 0); /* it has a snapshot */
    CHECK_STR(rig_shell_output(), "{\"$id\":1,\"n\":0}\n{\"$id\":2,\"m\":1}\n");
    rig_close();
}

/* The mirror does not have the dropped field, so it gives that number to a new one. */
static void
load_uses_the_field_numbers_of_the_partitions(void)
{
    begin();
    RIG_SHELL(0, "$KILN field define $DB a:int b:int c:int --create");
    RIG_SHELL(0,
              "$KILN container define $DB gone && $KILN field define $DB x:int --container gone");
    RIG_SHELL(0, "$KILN container drop $DB gone");
    RIG_SHELL(0, "echo '{\"$id\":1,\"e\":5}' | $KILN record load $DB r --create --insert");
    PRINTS("{\"$id\":1,\"e\":5}\n", "$KILN record get $DB r 1");
    rig_close();
}

/* A page has 4,096 rows. */
static void
scans_return_each_item_once_across_pages(void)
{
    begin();
    RIG_SHELL(0, "seq 10001 14200 >numbers && sed 's/.*/{\"$id\":&,\"n\":&}/' numbers >records");
    RIG_SHELL(0, "sed 's/$/\tv/' numbers | $KILN load $DB c --create");
    RIG_SHELL(0, "$KILN scan $DB c --keys | cmp - numbers");
    RIG_SHELL(0, "$KILN record load $DB r records --create && $KILN index define $DB by_n r n");
    RIG_SHELL(0, "$KILN record dump $DB r | cmp - records");
    RIG_SHELL(0, "$KILN index search $DB by_n --json | cmp - records");
    rig_close();
}

static void
import_that_cannot_succeed_changes_nothing(void)
{
    begin();
    RIG_SHELL(0, "$KILN put source c a small --create && $KILN container define source r");
    RIG_SHELL(0, "head -c 3000000 /dev/zero | $KILN put source c b --file -");
    RIG_SHELL(1, "$KILN export source | TMPDIR=. $KILN import $DB");
    CHECK_HAS(rig_shell_output(), "too large");
    PRINTS("", "$KILN list $DB");
    rig_close();
}

TEST_MAIN("partition_mirror", TEST(change_of_a_key_depends_on_what_was_fetched),
          TEST(change_of_a_record_depends_on_what_was_fetched),
          TEST(scan_reads_a_field_that_is_newer_than_its_schema),
          TEST(load_uses_the_field_numbers_of_the_partitions),
          TEST(scans_return_each_item_once_across_pages),
          TEST(import_that_cannot_succeed_changes_nothing))
