/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln.c -- the kiln command: look into databases, change them, move data in and out;
 * look after clusters.
 */
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "utils/kiln_command.h"

#define LOCAL "cache rfl-dir stale timeout wait "
#define RANGE "[--from KEY] [--to KEY] [--prefix KEY]"
#define REMOTE "password-file timeout "

static const struct utils_command commands[] = {
    {"check", "DIR [--progress]",
     "Check everything in a database, and write a line for each finding, or \"ok\".", 1, 1,
     LOCAL "progress", utils_check},
    {"stat", "DIR [COLLECTION] [--json]", "Write the numbers of a database, or of a collection.", 1,
     2, LOCAL "json", utils_stat},
    {"top", "DIR [--interval TIME] [--samples N] [--json]",
     "Watch the process that has a database open for writing.", 1, 1,
     "interval samples json stale timeout wait", utils_top},
    {"checkpoint", "DIR", "Have all that is committed written to data.kdb, by whoever has it open.",
     1, 1, LOCAL, utils_checkpoint},
    {"list", "DIR [--json | --human]", "List the collections, containers, indexes and fields.", 1,
     1, LOCAL "json human", utils_list},
    {"get", "DIR COLLECTION KEY [--raw | --hex]", "Write the value of a key, and a line feed.", 3,
     3, LOCAL "raw hex", utils_get},
    {"put", "DIR COLLECTION KEY VALUE | --file FILE [--create] [--insert] [--hex]",
     "Put a value, replacing the one that is there.", 3, 4, LOCAL "create insert hex file",
     utils_put},
    {"delete", "DIR COLLECTION KEY | " RANGE " [--hex]",
     "Delete a key; or those of a range, and write how many there were.", 2, 3,
     LOCAL "from to prefix hex", utils_delete},
    {"scan", "DIR COLLECTION " RANGE " [--reverse] [--limit N] [--keys]",
     "Write the keys and values of a range, a line for each.", 2, 2,
     LOCAL "from to prefix reverse limit keys hex json", utils_scan},
    {"count", "DIR COLLECTION " RANGE " [--estimate]", "Write how many keys a range has.", 2, 2,
     LOCAL "from to prefix estimate hex json", utils_count},
    {"collection clear", "DIR COLLECTION", "Delete every key of a collection.", 2, 2, LOCAL,
     utils_collection_clear},
    {"collection drop", "DIR COLLECTION", "Remove a collection with all its keys.", 2, 2, LOCAL,
     utils_collection_drop},
    {"collection rename", "DIR COLLECTION NAME", "Give a collection another name.", 3, 3, LOCAL,
     utils_collection_rename},
    {"dump", "DIR COLLECTION [--hex]", "Write all keys and values as lines that load reads.", 2, 2,
     LOCAL "hex", utils_dump},
    {"load", "DIR COLLECTION [--create] [--insert] [--hex] [--batch N]",
     "Put the lines of standard input, KEY tab VALUE, and write how many there were.", 2, 2,
     LOCAL "create insert hex batch", utils_load},
    {"export", "DIR [--progress]", "Write the whole database as one stream that import reads.", 1,
     1, LOCAL "progress", utils_export},
    {"import", "DIR [--create] [--progress]",
     "Add all that an export on standard input holds, or nothing.", 1, 1, LOCAL "create progress",
     utils_import},
    {"record show", "DIR CONTAINER ID ...",
     "Write records for people: a line for each field, with its type.", 3, INT_MAX, LOCAL,
     utils_record_show},
    {"record get", "DIR CONTAINER ID ...", "Write records as JSON, a line for each.", 3, INT_MAX,
     LOCAL, utils_record_get},
    {"record put", "DIR CONTAINER JSON [--create] [--insert]",
     "Add a record, or replace the one that \"$id\" names, and write its id.", 3, 3,
     LOCAL "create insert", utils_record_put},
    {"record delete", "DIR CONTAINER ID ...", "Delete these records, all or none.", 3, INT_MAX,
     LOCAL, utils_record_delete},
    {"record dump", "DIR CONTAINER [--csv [--fields LIST] [--separator CHAR] [--types]]",
     "Write all records as JSON lines or as CSV.", 2, 2,
     LOCAL "csv fields separator types progress", utils_record_dump},
    {"record load", "DIR CONTAINER [--create] [--insert] [--batch N] [--csv ...]",
     "Put the JSON lines or the CSV of standard input, and write how many records they were.", 2, 2,
     LOCAL "create insert batch csv fields separator progress", utils_record_load},
    {"container define", "DIR NAME [--create] [--versions] [--defaults JSON]",
     "Define a container of records, or change the settings of one.", 2, 2,
     LOCAL "create versions defaults", utils_container_define},
    {"container drop", "DIR NAME [--background]", "Drop a container, with its records and indexes.",
     2, 2, LOCAL "background", utils_drop},
    {"container rename", "DIR NAME NEW_NAME", "Give a container another name.", 3, 3, LOCAL,
     utils_alter},
    {"field define", "DIR NAME:TYPE ... [--create]",
     "Define fields; types are text, int, double, bool, bytes, datetime, group.", 2, INT_MAX,
     LOCAL "create", utils_field_define},
    {"field drop", "DIR NAME [--background]",
     "Drop a field from the dictionary and from all records.", 2, 2, LOCAL "background",
     utils_drop},
    {"field rename", "DIR NAME NEW_NAME", "Give a field another name.", 3, 3, LOCAL, utils_alter},
    {"index define", "DIR NAME CONTAINER PART ... [--unique] [--background]",
     "Define and build an index; a part is [GROUP.]FIELD[:desc][:required].", 4,
     3 + KILN_INDEX_PARTS_MAX, LOCAL "unique background", utils_index_define},
    {"index drop", "DIR NAME [--background]", "Drop an index.", 2, 2, LOCAL "background",
     utils_drop},
    {"index rename", "DIR NAME NEW_NAME", "Give an index another name.", 3, 3, LOCAL, utils_alter},
    {"index suspend", "DIR NAME", "Let the build of an index rest.", 2, 2, LOCAL, utils_alter},
    {"index resume", "DIR NAME", "Let a build go on, or one that has failed begin anew.", 2, 2,
     LOCAL, utils_alter},
    {"index status", "DIR [NAME] [--json]",
     "Say which indexes are ready, and how far the builds of the others are.", 1, 2, LOCAL "json",
     utils_index_status},
    {"index wait", "DIR [NAME [--progress]] [--timeout TIME]",
     "Do the work that was left for later, until this index is ready or none is left.", 1, 2,
     LOCAL "progress timeout", utils_index_wait},
    {"compact", "DIR", "Give the free pages of a database back to the file system.", 1, 1, LOCAL,
     utils_compact},
    {"backup",
     "DIR FILE [--since FILE] [--compress | --level N] [--threads N] [--rate SIZE] [--progress] "
     "[--json]",
     "Write a backup, also of a database that is in use, to a new file (-: standard output).", 2, 2,
     LOCAL "since compress level threads rate progress json", utils_backup},
    {"backup info", "FILE [--json]", "Write what the manifest of a backup says.", 1, 1, "json",
     utils_backup_info},
    {"backup verify", "FILE ... [--archive DIR] [--lost-log DIR] [--progress] [--json]",
     "Read backups and log to their ends, and say what can be restored from them.", 1, INT_MAX,
     "archive lost-log progress json", utils_backup_verify},
    {"restore",
     "DIR FILE ... [--archive DIR] [--lost-log DIR] [--to-time TIME | --to-txn N] [--dry-run] "
     "[--progress] [--json]",
     "Make a database from a full backup, incremental ones in their order, and archived log.", 2,
     INT_MAX, "cache rfl-dir archive lost-log to-time to-txn dry-run progress json", utils_restore},
    {"copy", "DIR NEW_DIR [--compact] [--page-size SIZE] [--progress]",
     "Write a database anew into another directory, in order and in full pages.", 2, 2,
     LOCAL "compact page-size progress", utils_copy},
    {"rescue", "DIR NEW_DIR [--json] [--progress]",
     "Bring all that can be read of a damaged database into a new one, and say what is lost.", 2, 2,
     "cache rfl-dir json progress", utils_rescue},
    {"recover", "DIR [--rfl-dir DIR --log-moved] [--without-log [--accept-loss]]",
     "Open a database that must be told where its log is, or that it is gone.", 1, 1,
     LOCAL "without-log accept-loss log-moved", utils_recover},
    {"cluster status", "ADDRESS [--json]", "Ask every member of a cluster how it is.", 1, 1,
     REMOTE "json", utils_cluster_status},
    {"cluster join", "ADDRESS NEW_ADDRESS ...",
     "Have nodes that wait join the cluster, and wait until they vote.", 2, INT_MAX, REMOTE,
     utils_cluster_join},
    {"cluster remove", "ADDRESS ID", "Remove a member, alive or dead, for good.", 2, 2, REMOTE,
     utils_cluster_remove},
    {"cluster replace", "ADDRESS OLD_ID NEW_ADDRESS",
     "Have a node join, and remove a member as soon as the new one votes.", 3, 3, REMOTE,
     utils_cluster_replace},
    {"cluster transfer", "ADDRESS [ID]", "Hand the lead to this member, or to any other.", 1, 2,
     REMOTE, utils_cluster_transfer},
    {"cluster locate", "ADDRESS,ADDRESS,...",
     "Tell members that have all moved where the others are.", 1, 1, REMOTE, utils_cluster_locate},
    {"cluster demo", "",
     "Run three nodes under load, kill the leader, and prove that nothing is lost.", 0, 0, "",
     utils_cluster_demo},
};

enum { COMMAND_COUNT = sizeof(commands) / sizeof(commands[0]) };

static void
usage(FILE *out)
{
    fputs("usage: kiln COMMAND ARGUMENT ...\n\n", out);
    for (size_t i = 0; i < COMMAND_COUNT; i++)
        fprintf(out, "  kiln %-7s%s%s\n", commands[i].name, commands[i].synopsis[0] ? " " : "",
                commands[i].synopsis);
    fputs("  kiln version\n"
          "  kiln help [COMMAND]\n\n"
          "Commands with a DIR take --cache SIZE, --rfl-dir DIR and --wait TIME, and for the\n"
          "process that has it open --stale and --timeout TIME; all take --help.\n"
          "Manuals: kiln(1), kiln-cluster(1).\n",
          out);
}

static const struct utils_command *
command_named(const char *name)
{
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        if (strcmp(name, commands[i].name) == 0)
            return &commands[i];
    }
    return NULL;
}

static const struct utils_command *
command_find(const char *name)
{
    const struct utils_command *command = command_named(name);

    if (command == NULL)
        fprintf(stderr, "kiln: there is no command \"%s\"; see kiln help\n", name);
    return command;
}

static bool
is_one_of(const char *word, const char *a, const char *b)
{
    return strcmp(word, a) == 0 || strcmp(word, b) == 0;
}

static int
command_help(const char *name)
{
    const struct utils_command *command = command_find(name);

    if (command == NULL)
        return UTILS_USAGE;
    utils_help(stdout, command);
    return UTILS_OK;
}

static int
command_run(int argc, char **argv)
{
    const struct utils_command *command = command_find(argv[0]);
    struct utils_call call;
    int result;

    if (command == NULL)
        return UTILS_USAGE;
    result = utils_call_parse(command, argc, argv, &call);
    if (result != UTILS_OK)
        return result;
    if (utils_given(&call, UTILS_HELP))
        return command_help(command->name);
    return command->run(&call);
}

/* Standard output is whole, or that is an error; the first one counts.  One that was closed before
 * the program began lacks nothing when there was nothing to write. */
static int
finish(const char *name, int result)
{
    bool failed;
    int reason;

    errno = 0;
    failed = fflush(stdout) != 0 || ferror(stdout);
    if (failed && errno == 0) { /* it was an earlier write: one more tells why, as a rule */
        clearerr(stdout);
        (void)(putchar('\n') == EOF || fflush(stdout));
    }
    reason = errno;
    if (fclose(stdout) != 0 && !failed && errno != EBADF) {
        failed = true;
        reason = errno;
    }
    if (!failed || result != UTILS_OK)
        return result;
    fprintf(stderr, "kiln %s: standard output: %s\n", name,
            reason != 0 ? strerror(reason) : "a write failed");
    return UTILS_FAILED;
}

/* Is there a command of two words whose first is `first`, and whose second is `second` unless that
 * is NULL? */
static const struct utils_command *
pair_find(const char *first, const char *second)
{
    size_t size = strlen(first);

    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        const char *name = commands[i].name;

        if (strncmp(name, first, size) == 0 && name[size] == ' ' &&
            (second == NULL || strcmp(name + size + 1, second) == 0))
            return &commands[i];
    }
    return NULL;
}

/*
 * Make one argument of the two words of a command such as "cluster status".  Where the first word
 * is a command by itself, a second one that makes no pair is its argument.  Where it is not and
 * stands alone, help is all that is asked for.  Returns the number of arguments that are left.
 */
static int
pair_join(int argc, char **argv)
{
    static char name[64], help[] = "help";
    int at = argc > 1 && strcmp(argv[1], "help") == 0 ? 2 : 1;

    if (at >= argc || pair_find(argv[at], NULL) == NULL)
        return argc;
    if (command_named(argv[at]) != NULL &&
        (at + 1 == argc || pair_find(argv[at], argv[at + 1]) == NULL))
        return argc;
    if (at + 1 == argc || is_one_of(argv[at + 1], "--help", "-h")) {
        argv[1] = help;
        return argc == 2 ? 1 : 2;
    }
    snprintf(name, sizeof(name), "%s %s", argv[at], argv[at + 1]);
    argv[at] = name;
    memmove(argv + at + 1, argv + at + 2, (size_t)(argc - at - 1) * sizeof(*argv));
    return argc - 1;
}

int
main(int argc, char **argv)
{
    const char *name;

    argc = pair_join(argc, argv);
    name = argc < 2 ? "" : argv[1];
    signal(SIGXFSZ, SIG_IGN); /* a file size limit is an error like a full disk */
    if (argc < 2) {
        usage(stderr);
        return UTILS_USAGE;
    }
    if (argc == 2 && is_one_of(name, "version", "--version")) {
        printf("kiln %s\n", kiln_version());
        return finish("version", UTILS_OK);
    }
    if (argc == 2 && (is_one_of(name, "help", "--help") || strcmp(name, "-h") == 0)) {
        usage(stdout);
        return finish("help", UTILS_OK);
    }
    if (argc == 3 && strcmp(name, "help") == 0)
        return finish("help", command_help(argv[2]));
    return finish(name, command_run(argc - 1, argv + 1));
}
