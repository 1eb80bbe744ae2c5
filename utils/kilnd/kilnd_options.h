/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_options.h -- the options of kilnd.  One table serves the command line,
 * the configuration file, --help and CONFIG GET.
 *
 * Errors of all calls are FTK_INVALID with words for the operator, unless something else is said.
 */
#ifndef REPLICATION_KILND_OPTIONS_H
#define REPLICATION_KILND_OPTIONS_H

#include "ftk/buffer.h"

enum kilnd_option {
    KILND_DIR,
    KILND_LISTEN,
    KILND_PEER_LISTEN,
    KILND_ANNOUNCE,
    KILND_PEER_ANNOUNCE,
    KILND_HTTP_LISTEN,
    KILND_CACHE,
    KILND_HEARTBEAT,
    KILND_ELECTION,
    KILND_LOG_MAX,
    KILND_SNAPSHOT_RATE,
    KILND_REPAIR_AFTER,
    KILND_PASSWORD_FILE,
    KILND_KEY_FILE,
    KILND_PASSPHRASE_FILE,
    KILND_FALLBACK_KEY_FILE,
    KILND_FALLBACK_PASSPHRASE_FILE,
    KILND_TLS_CA,
    KILND_TLS_CERT,
    KILND_TLS_KEY,
    KILND_TLS_CLIENTS,
    KILND_INSECURE,
    KILND_CROSS_SLOT,
    KILND_FORWARD,
    KILND_CLIENTS_MAX,
    KILND_TRANSACTIONS_MAX,
    KILND_IDLE_TIMEOUT,
    KILND_STATEMENT_TIMEOUT,
    KILND_SLOW_STATEMENT,
    KILND_READ_THREADS,
    KILND_LOG_LEVEL,
    KILND_SETTINGS, /* those above may stand in a file, and CONFIG GET shows them */
    KILND_CONFIG = KILND_SETTINGS,
    KILND_NEW,
    KILND_HELP,
    KILND_VERSION,
    KILND_OPTIONS
};

#define KILND_VALUE_MAX 1024u      /* bytes of a value, with its terminating zero */
#define KILND_FILE_MAX (64u << 10) /* bytes of a configuration file */

/* The values of KILND_TLS_CLIENTS. */
enum kilnd_tls_clients { KILND_CLIENTS_PLAIN, KILND_CLIENTS_TLS, KILND_CLIENTS_MUTUAL };

enum kilnd_source { KILND_BY_DEFAULT, KILND_BY_ENVIRONMENT, KILND_BY_FILE, KILND_BY_ARGUMENT };

struct kilnd_value {
    enum kilnd_source source;
    uint64_t number; /* bytes, milliseconds, a count; the place of a choice; 1 for a flag */
    char text[KILND_VALUE_MAX]; /* sizes and counts in plain digits; empty: there is none */
};

struct kilnd_options {
    struct kilnd_value at[KILND_OPTIONS];
};

void kilnd_options_init(struct kilnd_options *options);
/* `--name value` and `--name=value`; the program's name is not among them. */
ftk_status kilnd_options_take_arguments(struct kilnd_options *options, int count,
                                        const char *const *arguments);
/* Lines `name value` or `name = value`, of a file called `path`; a value may be quoted.  What the
 * command line has given stays. */
ftk_status kilnd_options_take_lines(struct kilnd_options *options, const char *path,
                                    struct ftk_span text);
/* Derive what was not given, and see that all fits together. */
ftk_status kilnd_options_finish(struct kilnd_options *options);
/* All of the above, with the file that --config names, and KILN_KEY_FILE or KILN_PASSPHRASE_FILE
 * if no option names a secret.  It stops early at --help and --version.
 * errors: FTK_NOMEM too. */
ftk_status kilnd_options_load(struct kilnd_options *options, int count,
                              const char *const *arguments);

/* The first line of --password-file; empty without that option.  errors: FTK_NOMEM too. */
ftk_status kilnd_options_password(const struct kilnd_options *options,
                                  char password_out[KILND_VALUE_MAX]);

/* Put another number, which the option allows, in the place of its value. */
void kilnd_options_set_number(struct kilnd_options *options, enum kilnd_option option,
                              uint64_t number);
const char *kilnd_option_name(enum kilnd_option option);
void kilnd_options_help(struct ftk_buffer *text);

#endif
