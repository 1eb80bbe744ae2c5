/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_options.h -- the command line. */
#ifndef GIGATEST_GIGA_OPTIONS_H
#define GIGATEST_GIGA_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "ftk/url.h"
#include "gigatest/giga_model.h"
#include "kiln.h"

/*
 * One table for parsing, for --help and for the command that resumes.
 *   id, name, argument ("" = none), passed on to a resumed run, help
 */
#define GIGA_OPTIONS(X)                                                                            \
    X(DB, "db", "DIR", true, "directory of the database (gigatest.db)")                            \
    X(CLUSTER, "cluster", "ADDRESS", true, "load a cluster of kilnd; --db names its database")     \
    X(PARTITIONS, "partitions", "N", false, "create the cluster's database with N partitions")     \
    X(COPIES, "copies", "C", false, "copies of each partition (the cluster's default)")            \
    X(USER, "user", "NAME", true, "authenticate to the cluster as this user")                      \
    X(PASSWORD_FILE, "password-file", "FILE", true, "file whose first line is the password")       \
    X(TLS_CA, "tls-ca", "FILE", true, "connect with TLS, and trust this CA certificate")           \
    X(TLS_CERT, "tls-cert", "FILE", true, "client certificate, for nodes that require one")        \
    X(TLS_KEY, "tls-key", "FILE", true, "private key of the client certificate")                   \
    X(RFL_DIR, "rfl-dir", "DIR", true, "write-ahead log directory (inside the database)")          \
    X(TXN, "txn", "N", true, "objects per transaction (100)")                                      \
    X(ORDER, "order", "ORDER", false, "order of the names: sequential or random (sequential)")     \
    X(IDS, "ids", "IDS", false, "record ids: auto, given or scattered (auto)")                     \
    X(INDEX, "index", "LIST", false, "indexes: none, name, age or name,age (name)")                \
    X(TEXT, "text", "", false, "add an email, an address, a job and notes to each object")         \
    X(COMPRESS, "compress", "", false, "store the objects compressed; implies --text")             \
    X(ENCRYPT, "encrypt", "", true, "encrypt the database, with a key that is no secret")          \
    X(KEY_FILE, "key-file", "FILE", true, "encrypt the database with this key instead")            \
    X(SEED, "seed", "S", false, "random seed for names, ages and orders (1)")                      \
    X(PAGE, "page", "SIZE", false, "page size, 4k to 64k (the engine's default)")                  \
    X(CACHE, "cache", "SIZE", true, "limit of the page cache (the engine's default)")              \
    X(DIRTY_MAX, "dirty-max", "SIZE", true, "dirty cache that starts a checkpoint")                \
    X(LOG_MAX, "log-max", "SIZE", true, "log length that starts a checkpoint")                     \
    X(CHECKPOINT_INTERVAL, "checkpoint-interval", "S", true,                                       \
      "seconds from a change to its checkpoint (60; 0: never by time)")                            \
    X(SEGMENT, "segment", "SIZE", true, "log segment size")                                        \
    X(DURABILITY, "durability", "MODE", true, "full, os or lazy (full)")                           \
    X(LAZY, "lazy", "S", true, "longest sync delay with --durability lazy (0.1)")                  \
    X(THREADS, "threads", "N", true, "threads (load: one for each CPU; cluster: 32)")              \
    X(IO_DEPTH, "io-depth", "N", true, "I/Os in flight (the engine's default)")                    \
    X(NO_DIRECT, "no-direct", "", true, "use the operating system's page cache")                   \
    X(UPDATE, "update", "N", false, "then update N objects")                                       \
    X(DELETE, "delete", "N", false, "then delete N objects")                                       \
    X(MIXED, "mixed", "N", false, "then run N mixed reads, updates, deletes and inserts")          \
    X(VERIFY, "verify", "", true, "check every object and index entry; without COUNT, only check") \
    X(RESUME, "resume", "", false, "continue with the existing database")                          \
    X(OVERWRITE, "overwrite", "", false, "remove an existing database first")                      \
    X(REMOVE, "remove", "", true, "remove the database after a successful run")                    \
    X(KEEP, "keep", "", true, "keep the database at the end (the default)")                        \
    X(JSON, "json", "FILE", true, "write a JSON report (-: to standard output)")                   \
    X(HTML, "html", "FILE", true, "write a report with plots; measures the device first")          \
    X(PLAIN, "plain", "", true, "print progress lines instead of the full screen")                 \
    X(INTERVAL, "interval", "S", true, "time between progress lines (2)")                          \
    X(QUIET, "quiet", "", true, "print no progress and no summary")                                \
    X(HELP, "help", "", false, "print this help")                                                  \
    X(VERSION, "version", "", false, "print the version")

enum giga_option {
#define X(id, name, argument, again, help) GIGA_OPT_##id,
    GIGA_OPTIONS(X)
#undef X
        GIGA_OPT_COUNT
};

#define GIGA_PHASES_MAX 32

struct giga_phase {
    enum giga_kind kind;
    uint64_t count;
};

struct giga_options {
    struct giga_plan plan;
    bool count_given;
    bool given[GIGA_OPT_COUNT];
    const char
        *text[GIGA_OPT_COUNT]; /* the last argument of each, borrowed from the command line */

    const char *db, *rfl_dir;
    uint32_t txn, threads, io_depth, page_bytes, segment_bytes, lazy_ms, checkpoint_ms;
    struct ftk_login login; /* taken out of --cluster */
    uint32_t load_threads; /* `threads` is for the later phases and for a cluster */
    uint32_t partitions, copies;
    uint64_t cache_bytes, dirty_bytes, log_bytes, interval_ms;
    kiln_durability durability;
    struct giga_phase phases[GIGA_PHASES_MAX];
    uint32_t phase_count;
    bool verify, resume, overwrite, remove, plain, quiet, no_direct, help, version;
    bool verify_only; /* --verify without COUNT, --resume and phases */
    const char *json, *html;
};

/* False: *error holds one line that says what is wrong. */
bool giga_options_parse(struct giga_options *options, int argc, char *const *argv, char *error,
                        size_t error_size);
void giga_options_help(FILE *out);
/* Rounds that the phases take over so many objects: each comes by every object once.  A database
 * takes GIGA_ROUNDS_MAX in its life. */
uint64_t giga_phases_rounds(const struct giga_phase phases[GIGA_PHASES_MAX], uint64_t objects);

/* The command that goes on with this run: `program` --resume ..., with the phases given here.
 * Written as a shell reads it; false when it does not fit. */
bool giga_options_resume_command(const struct giga_options *options, const char *program,
                                 const struct giga_phase *phases, uint32_t phase_count,
                                 char *buffer, size_t buffer_size);

const char *giga_order_text(enum giga_order order);
const char *giga_ids_text(enum giga_ids ids);
const char *giga_indexes_text(uint32_t indexes);
const char *giga_durability_text(kiln_durability durability);
const char *giga_kind_text(enum giga_kind kind);
bool giga_order_parse(const char *text, enum giga_order *order_out);
bool giga_ids_parse(const char *text, enum giga_ids *ids_out);
bool giga_indexes_parse(const char *text, uint32_t *indexes_out);
bool giga_kind_parse(const char *text, enum giga_kind *kind_out);

#endif
