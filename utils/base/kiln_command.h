/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_command.h -- what the parts of the kiln command share: arguments, messages,
 * sessions.
 *
 * A command returns an exit status.  It reports an error in one line on standard error, once, where
 * the error is noticed.
 */
#ifndef UTILS_KILN_COMMAND_H
#define UTILS_KILN_COMMAND_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "ftk/number.h"
#include "ftk/status.h"
#include "kiln.h"

enum utils_exit {
    UTILS_OK = 0,
    UTILS_FAILED = 1,     /* findings, or an error */
    UTILS_USAGE = 2,      /* the command line is wrong; nothing was done */
    UTILS_UNFINISHED = 3, /* a change of a cluster, or a build, is not through in time */
    UTILS_DEGRADED = 4,   /* a cluster has a leader, but not every member works */
    UTILS_LEADERLESS = 5, /* a cluster has no leader */
    UTILS_LOSSES = 6,     /* a rescue has made its database, and something is lost */
    UTILS_BAD_SECRET = 7, /* the key or passphrase is wrong or missing; nothing was changed */
    UTILS_GAP = 8,        /* the change feed no longer has the changes after a position */
    UTILS_NO_BACKUP = 9,  /* a restore has read its prefix, which is empty */
    UTILS_IN_DOUBT = 10,  /* a commit may or may not have taken effect */
};

enum utils_option {
#define UTILS_OPTION(constant, name, argument, about) UTILS_##constant,
#include "utils/base/kiln_options.h"
#undef UTILS_OPTION
    UTILS_OPTION_COUNT
};

struct utils_option_row {
    const char *name;
    const char *argument; /* what its value is called; NULL: it takes none */
    const char *about;
};
extern const struct utils_option_row utils_options[UTILS_OPTION_COUNT];

struct utils_call;

enum { /* utils_command.flags */
       UTILS_NOT_IN_SHELL = 1,
       UTILS_ONLY_IN_SHELL = 2,
       UTILS_NOT_IN_TXN = 4, /* of the shell: it begins transactions of its own */
       UTILS_ONLY_IN_TXN = 8,
       UTILS_READS_INPUT = 16,
       UTILS_OWNS_TERMINAL = 32, /* its output goes through no guard (kiln_terminal.h) */
       UTILS_NAMES_INPUT = 64,   /* its optional arguments are files to read instead */
       UTILS_ONLY_READS = 128,   /* it stores no data; UTILS_LINK_READS implies that */
       /* With an address in place of DIR: */
       UTILS_LINK_READS = 1 << 16,  /* it reads through a link (utils/cluster/kiln_link.h) */
       UTILS_LINK_WRITES = 1 << 17, /* the same, and it may write */
       UTILS_TAKES_ADDRESS = 1 << 18, /* it runs in this process, and handles the address */
       UTILS_MAY_CONNECT = 1 << 19,   /* another function runs it, or the address is its target */
};

struct utils_command {
    const char *name;
    const char *synopsis; /* completion knows an argument by its word here, such as INDEX */
    const char *about;    /* a sentence */
    int arguments_min, arguments_max;
    /* Their names, with blanks between; every command takes "help".  The word "secret" stands for
     * the options of kiln_secret.h. */
    const char *options;
    int (*run)(const struct utils_call *call);
    uint32_t flags;
};

/* The temporary database on which a command for a cluster runs (utils/mirror). */
struct utils_mirror {
    kiln_db *db;
    /* Send the changes of `txn`, which is about to commit. */
    ftk_status (*commit)(struct utils_mirror *mirror, kiln_txn *txn);
    bool repeats; /* after a conflict or a lost leader, the command fails silently and runs again */
    bool changed; /* an import or an addition has taken effect, at least partly */
};

struct kiln_sql;
struct utils_link;

/* What a shell keeps between its commands. */
struct utils_shell {
    const struct utils_call *call; /* the command line that has begun it */
    char *dir;
    bool writable; /* it has the database open for writing, from its first line to its last */
    kiln_db *db;   /* else there is one only while there is a transaction */
    kiln_txn *txn; /* between begin and commit or abort */
    bool txn_writes;
    uint32_t savepoints; /* those that the user has set */
    uint64_t line;       /* of a script, from 1; 0 at a terminal */
    bool ended;
    bool continues;                /* a SQL statement awaits its next line */
    struct kiln_sql *sql;          /* kept between commands, if it `owns` */
    struct utils_link *link;       /* to the database, if DIR is an address */
};

/* A command line, understood. */
struct utils_call {
    const struct utils_command *command;
    struct utils_shell *shell;              /* NULL: it is in none; else DIR is the shell's */
    struct utils_mirror *mirror;            /* NULL unless DIR is an address */
    const char *values[UTILS_OPTION_COUNT]; /* NULL: not given; "": one that takes no value */
    uint64_t batch;                         /* default 10000 */
    uint64_t cache_bytes;
    kiln_durability durability;
    uint64_t timeout_ms, wait_ms;
    bool conceals; /* with a mirror: the nodes encrypt, so temporary files are encrypted too */
    char **arguments;
    int argument_count;
};

static inline bool
utils_given(const struct utils_call *call, enum utils_option option)
{
    return call->values[option] != NULL;
}

/* The value of an option as a number; *number_inout stays when the option is not given.  false:
 * it is not as the rule says, which is reported. */
bool utils_number(const struct utils_call *call, enum utils_option option,
                  struct ftk_number_rule rule, uint64_t *number_inout);

/* --threads, or else the number of processors.  false: reported. */
bool utils_threads_take(const struct utils_call *call, size_t *threads_out);

/* The call has its command and shell; argv[0] is the last word of the command's name.  Reports what
 * is wrong; UTILS_OK or UTILS_USAGE.  With UTILS_HELP among the options nothing else is there. */
int utils_call_parse(struct utils_call *call_inout, int argc, char **argv);
bool utils_command_takes(const struct utils_command *command, int option, bool in_shell);

/* In a shell it is without DIR. */
const char *utils_synopsis(const struct utils_command *command, bool in_shell);
void utils_synopsis_write(FILE *out, const struct utils_command *command, bool in_shell);
/* command NULL: all. */
void utils_options_write(FILE *out, const struct utils_command *command, bool in_shell);
/* What a command does, and its options. */
void utils_help_write(FILE *out, const struct utils_command *command, bool in_shell);

/* "kiln COMMAND: words"; returns UTILS_FAILED. */
int utils_complain(const struct utils_call *call, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* The same with the words of the status behind: those of the thread's last error where it is this
 * one, else those of the status alone.  For KILN_BAD_SECRET it returns UTILS_BAD_SECRET. */
int utils_fail(const struct utils_call *call, kiln_status status, const char *what);

/* The exit status of a command that has failed with this status.  After KILN_FAILED, only the next
 * open shows whether the log has the last commit. */
static inline int
utils_exit_of(const struct utils_call *call, kiln_status status)
{
    const uint32_t may_commit = UTILS_LINK_WRITES | UTILS_ONLY_IN_TXN;
    const bool writes = call->command != NULL && (call->command->flags & may_commit) != 0;

    if (status == KILN_IN_DOUBT || (status == KILN_FAILED && writes))
        return UTILS_IN_DOUBT;
    return UTILS_FAILED;
}


/* Words, which may be NULL, and the synopsis; returns UTILS_USAGE. */
int utils_usage_fault(const struct utils_call *call, const char *words);

/* The answer of a command as a line of JSON; it is moved, and NULL when memory was refused. */
int utils_json_print(const struct utils_call *call, json_t *value);
/* An answer that is one number: its digits, or with --json an object with this member. */
int utils_number_print(const struct utils_call *call, const char *name, uint64_t number);
/* The same behind a commit: where the answer cannot be written, the error says that the change is
 * made, lest somebody make it again. */
int utils_change_answer(const struct utils_call *call, const char *name, uint64_t number);

/* An open database (first argument), a transaction, and a collection (second argument, when there
 * is one). */
struct utils_session {
    kiln_db *db;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_container container; /* in the place of coll: see utils_begin_either */
    uint32_t kind;
    bool db_lent;   /* by the shell */
    kiln_txn *lent; /* the shell's, or NULL; in it a savepoint stands for a write transaction */
    struct utils_mirror *mirror; /* the call's; with one, `txn` can always write */
};

/* The session is inside a transaction that the user has begun. */
static inline bool
utils_in_shell_txn(const struct utils_session *session)
{
    return session->lent != NULL;
}

/* kind: KILN_READ (as utils_open_reading opens it) or KILN_WRITE.  Reports errors. */
int utils_begin(const struct utils_call *call, uint32_t kind, struct utils_session *session_out);
/* For reading a collection or, where there is none of that name, a container. */
int utils_begin_either(const struct utils_call *call, struct utils_session *session_out);
/* As utils_begin, for a command whose second argument is no collection. */
int utils_begin_database(const struct utils_call *call, uint32_t kind,
                         struct utils_session *session_out);
/* Commit when `result` is UTILS_OK, else abort; close.  Reports errors; the first counts. */
int utils_end(const struct utils_call *call, struct utils_session *session, int result);
/* The same behind the last call of a command, whose error is reported. */
int utils_end_with(const struct utils_call *call, struct utils_session *session,
                   kiln_status status);
/* For commands with several transactions, or none.  Behind commit and abort session->txn is NULL.
 * A commit behind Ctrl-C is an abort, and KILN_CANCELED.  Errors are not reported. */
kiln_status utils_txn_begin(struct utils_session *session);
kiln_status utils_txn_commit(struct utils_session *session);
void utils_txn_abort(struct utils_session *session);

#define UTILS_LOADS "kiln.loads" /* the collection with the progress of loads of records */

/* As kiln_coll_next, but it skips the progress of loads. */
kiln_status utils_coll_next(kiln_txn *txn, kiln_coll after, char *name, size_t name_size,
                            kiln_coll *coll_out);

/* As kiln_tasks_wait; Ctrl-C in a shell ends it with KILN_CANCELED. */
kiln_status utils_tasks_wait(kiln_db *db, uint32_t timeout_ms);

/* The database of an address, for the commands that load. */
struct utils_cluster {
    struct kiln_client *client;
    struct kiln_client_session *outer; /* the shell's, if it has a transaction open; else NULL */
    uint32_t timeout_ms;               /* of --timeout, or 0 */
};
int utils_record_load_remote(const struct utils_call *call, const struct utils_cluster *cluster);
/* These two need a database without partitions. */
int utils_load_remote(const struct utils_call *call, const struct utils_cluster *cluster);
int utils_import_remote(const struct utils_call *call, const struct utils_cluster *cluster);

/* The commands. */
int utils_help(const struct utils_call *call);
int utils_version(const struct utils_call *call);
int utils_complete(const struct utils_call *call);
int utils_shell(const struct utils_call *call);
int utils_shell_begin(const struct utils_call *call);
int utils_shell_commit(const struct utils_call *call);
int utils_shell_abort(const struct utils_call *call);
int utils_shell_savepoint(const struct utils_call *call);
int utils_shell_release(const struct utils_call *call);
int utils_shell_rollback(const struct utils_call *call);
int utils_shell_quit(const struct utils_call *call);
int utils_check(const struct utils_call *call);
int utils_stat(const struct utils_call *call);
int utils_top(const struct utils_call *call);
int utils_checkpoint(const struct utils_call *call);
int utils_list(const struct utils_call *call);
int utils_get(const struct utils_call *call);
int utils_put(const struct utils_call *call);
int utils_delete(const struct utils_call *call);
int utils_delete_range(const struct utils_call *call);
int utils_scan(const struct utils_call *call);
/* Write the line that a scan has for this key.  errors: KILN_NOTFOUND, and those of reading. */
kiln_status utils_scan_one(const struct utils_call *call, const struct utils_session *session,
                           kiln_slice key);
int utils_count(const struct utils_call *call);
int utils_collection_clear(const struct utils_call *call);
int utils_collection_drop(const struct utils_call *call);
int utils_collection_rename(const struct utils_call *call);
int utils_dump(const struct utils_call *call);
int utils_load(const struct utils_call *call);
int utils_export(const struct utils_call *call);
int utils_import(const struct utils_call *call);
int utils_record_show(const struct utils_call *call);
int utils_record_get(const struct utils_call *call);
int utils_record_put(const struct utils_call *call);
int utils_record_patch(const struct utils_call *call);
int utils_record_delete(const struct utils_call *call);
int utils_record_dump(const struct utils_call *call);
int utils_record_load(const struct utils_call *call);
int utils_container_define(const struct utils_call *call);
int utils_field_define(const struct utils_call *call);
int utils_index_define(const struct utils_call *call);
int utils_index_search(const struct utils_call *call);
int utils_index_count(const struct utils_call *call);
int utils_index_status(const struct utils_call *call);
int utils_index_wait(const struct utils_call *call);
int utils_alter(const struct utils_call *call); /* rename, suspend, resume */
int utils_drop(const struct utils_call *call);
int utils_sql(const struct utils_call *call);
int utils_compact(const struct utils_call *call);
int utils_compress(const struct utils_call *call);
int utils_feed(const struct utils_call *call);
int utils_watch(const struct utils_call *call);
int utils_settle(const struct utils_call *call);
int utils_backup(const struct utils_call *call);
int utils_backup_info(const struct utils_call *call);
int utils_backup_prune(const struct utils_call *call);
int utils_backup_verify(const struct utils_call *call);
int utils_restore(const struct utils_call *call);
int utils_copy(const struct utils_call *call);
int utils_key_create(const struct utils_call *call);
int utils_key_change(const struct utils_call *call);
int utils_encrypt(const struct utils_call *call);
int utils_decrypt(const struct utils_call *call);
int utils_rescue(const struct utils_call *call);
int utils_recover(const struct utils_call *call);
int utils_cluster_status(const struct utils_call *call);
int utils_cluster_join(const struct utils_call *call);
int utils_cluster_promote(const struct utils_call *call);
int utils_cluster_demote(const struct utils_call *call);
int utils_cluster_remove(const struct utils_call *call);
int utils_cluster_replace(const struct utils_call *call);
int utils_cluster_transfer(const struct utils_call *call);
int utils_cluster_locate(const struct utils_call *call);
int utils_cluster_create(const struct utils_call *call);
int utils_cluster_list(const struct utils_call *call);
int utils_cluster_drop(const struct utils_call *call);
int utils_cluster_demo(const struct utils_call *call);

#endif
