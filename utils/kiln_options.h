/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_options.h -- every option of the kiln command, in the order of the alphabet.
 *
 * UTILS_OPTION(constant, name, what its value is called or NULL, help).  Whoever includes this file
 * defines the macro first.  A command names the options that it takes.
 */
UTILS_OPTION(ACCEPT_LOSS, "accept-loss", NULL, "do so although commits may be lost")
UTILS_OPTION(BACKGROUND, "background", NULL, "leave the work to kiln index wait, or to a program")
UTILS_OPTION(BATCH, "batch", "N", "lines in a transaction (10000; a dump, records: all)")
UTILS_OPTION(CACHE, "cache", "SIZE", "memory for pages, at least 4M (a quarter of the machine's)")
UTILS_OPTION(CREATE, "create", NULL,
             "make what is missing: database, collection, container, fields")
UTILS_OPTION(CSV, "csv", NULL, "CSV with a header line, instead of JSON lines")
UTILS_OPTION(DEFAULTS, "defaults", "JSON", "the fields that a new record gets when it lacks them")
UTILS_OPTION(ESTIMATE, "estimate", NULL, "from a few pages, without a look at the leaves between")
UTILS_OPTION(FIELDS, "fields", "LIST", "the columns, NAME[:TYPE],...; a load then reads no header")
UTILS_OPTION(FILE, "file", "FILE", "where the value comes from (-: standard input)")
UTILS_OPTION(FROM, "from", "KEY", "keys from this one on")
UTILS_OPTION(HELP, "help", NULL, "this text; also -h")
UTILS_OPTION(HEX, "hex", NULL, "keys and values are hexadecimal, two digits a byte")
UTILS_OPTION(HUMAN, "human", NULL, "a table with sizes, in units for people")
UTILS_OPTION(INSERT, "insert", NULL, "a key or an id that is there already is an error")
UTILS_OPTION(INTERVAL, "interval", "TIME", "between two samples (1s)")
UTILS_OPTION(JSON, "json", NULL, "output as JSON")
UTILS_OPTION(KEYS, "keys", NULL, "keys alone, without their values")
UTILS_OPTION(LIMIT, "limit", "N", "no more than so many")
UTILS_OPTION(LOG_MOVED, "log-moved", NULL, "the log was moved to where --rfl-dir says")
UTILS_OPTION(PASSWORD_FILE, "password-file", "FILE", "its first line is the nodes' password")
UTILS_OPTION(PREFIX, "prefix", "KEY", "keys that begin with these bytes")
UTILS_OPTION(PROGRESS, "progress", NULL, "show on standard error how far it is")
UTILS_OPTION(RAW, "raw", NULL, "nothing but the bytes of the value")
UTILS_OPTION(REVERSE, "reverse", NULL, "from the last to the first")
UTILS_OPTION(RFL_DIR, "rfl-dir", "DIR", "the roll-forward log (a new database: inside it)")
UTILS_OPTION(SAMPLES, "samples", "N", "end after so many")
UTILS_OPTION(SEPARATOR, "separator", "CHAR", "what stands between cells, or \"tab\" (a comma)")
UTILS_OPTION(STALE, "stale", NULL, "ask nothing of who writes: read the last checkpoint")
UTILS_OPTION(TIMEOUT, "timeout", "TIME",
             "for the process that writes, an index, a cluster's change (5m) or a node (2s)")
UTILS_OPTION(TO, "to", "KEY", "keys below this one")
UTILS_OPTION(TYPES, "types", NULL, "the header line says NAME:TYPE")
UTILS_OPTION(UNIQUE, "unique", NULL, "no two records may have the same values")
UTILS_OPTION(VERSIONS, "versions", NULL, "the container keeps a version with each record")
UTILS_OPTION(WAIT, "wait", "TIME", "so long for a database that others have open (0)")
UTILS_OPTION(WITHOUT_LOG, "without-log", NULL, "go on without the log, which is missing")
