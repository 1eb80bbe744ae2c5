/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_options.h -- every option of the kiln command, in the order of the alphabet.
 *
 * UTILS_OPTION(constant, name, what its value is called or NULL, help).  Whoever includes this file
 * defines the macro first.  A command names the options that it takes.
 */
UTILS_OPTION(ABOVE, "above", "SIZE",
             "split each partition that grows beyond this size; 0 ends that")
UTILS_OPTION(ACCEPT_CLOCK, "accept-clock", NULL, "let expiry follow a jump of the clock at once")
UTILS_OPTION(ACCEPT_LOSS, "accept-loss", NULL, "proceed even if data may be lost or changed")
UTILS_OPTION(AFTER, "after", "VALUE",
             "continue a search that --limit stopped; the delay of expiry, such as 30d")
UTILS_OPTION(ALL, "all", NULL, "stat: print every field by its name; expire: every container")
UTILS_OPTION(ALLOW_CHANGES, "allow-changes", NULL,
             "continue a load although a file is missing or has changed, or records were deleted")
UTILS_OPTION(ARCHIVE, "archive", "DIR", "directory of archived log segments")
UTILS_OPTION(ARROW, "arrow", NULL, "output as an Arrow file (Feather 2)")
UTILS_OPTION(ASK_NEW_PASSPHRASE, "ask-new-passphrase", NULL,
             "ask for the new passphrase at the terminal")
UTILS_OPTION(ASK_PASSPHRASE, "ask-passphrase", NULL, "ask for the passphrase at the terminal")
UTILS_OPTION(BACKGROUND, "background", NULL,
             "do not wait for an index or a conversion, or for copies to move")
UTILS_OPTION(BATCH, "batch", "N", "lines per transaction (10000; all for a dump or a single file)")
UTILS_OPTION(CACHE, "cache", "SIZE", "page cache size, at least 4M (a quarter of memory)")
UTILS_OPTION(CANCEL, "cancel", NULL, "end a drain or a transaction, or stop the planned moves")
UTILS_OPTION(CLIENT, "client", "NAME", "also create a certificate for this client")
UTILS_OPTION(COMMENT, "comment", "TEXT", "skip CSV lines that start with this")
UTILS_OPTION(COMPACT, "compact", NULL, "write full pages in key order (every copy does)")
UTILS_OPTION(COMPRESS, "compress", NULL,
             "compress the values, or a backup (with zlib at a fast level)")
UTILS_OPTION(CONTAINER, "container", "CONTAINER", "the field is local to this container")
UTILS_OPTION(COPIES, "copies", "N", "copies of each partition, each in another zone (3)")
UTILS_OPTION(CREATE, "create", NULL, "create a missing database, collection, container or fields")
UTILS_OPTION(CSV, "csv", NULL, "CSV with a header line, instead of JSON lines")
UTILS_OPTION(DATE_FORMAT, "date-format", "FORMAT",
             "dmy, mdy, excel, unix, unix-ms, or a strptime pattern")
UTILS_OPTION(DAYS, "days", "N", "the certificates expire after this many days (730)")
UTILS_OPTION(DECIMAL, "decimal", "MARK", "decimal mark, comma or point; allows grouped digits")
UTILS_OPTION(DECRYPT, "decrypt", NULL, "the copy is not encrypted")
UTILS_OPTION(DEFAULTS, "defaults", "JSON", "default values for fields that a new record lacks")
UTILS_OPTION(DRY_RUN, "dry-run", NULL, "read and verify everything, change nothing")
UTILS_OPTION(DURABILITY, "durability", "LEVEL", "commit durability: full, os or lazy (full)")
UTILS_OPTION(ENCODING, "encoding", "NAME", "input encoding, by its iconv name (UTF-8)")
UTILS_OPTION(ERASE, "erase", NULL, "also erase deleted data from the files")
UTILS_OPTION(ESCAPE, "escape", "STYLE", "double, backslash or none (detected); postgres or mysql")
UTILS_OPTION(ESCAPE_FORMULAS, "escape-formulas", NULL,
             "CSV has ' before a text that a spreadsheet would run")
UTILS_OPTION(ESTIMATE, "estimate", NULL, "estimate from a few pages instead of reading every leaf")
UTILS_OPTION(EVERY, "every", "TIME",
             "take a base at least this often (half of --keep, at most 1d; partitions 1h)")
UTILS_OPTION(FIELDS, "fields", "LIST",
             "only these fields, NAME[:TYPE],...; a load then reads no header")
UTILS_OPTION(FILE, "file", "FILE", "read the value from this file (-: standard input)")
UTILS_OPTION(FOLLOW, "follow", NULL, "keep running, and send each new commit within about a second")
UTILS_OPTION(FROM, "from", "KEY",
             "only keys from this one on; for watch, changes after this position")
UTILS_OPTION(HELP, "help", NULL, "print this help; also -h")
UTILS_OPTION(HEX, "hex", NULL, "keys and values are hexadecimal, two digits a byte")
UTILS_OPTION(HOLD, "hold", "SIZE", "the most log that the database keeps for a late backup (1G)")
UTILS_OPTION(HUMAN, "human", NULL,
             "print an aligned table or a summary (the default on a terminal)")
UTILS_OPTION(ID, "id", NULL, "the key is a record id")
UTILS_OPTION(ID_MAP, "id-map", "FILE", "with --new-ids, write the old and new ids to this file")
UTILS_OPTION(IF_VERSION, "if-version", "N", "only if the record has this version")
UTILS_OPTION(INSERT, "insert", NULL, "fail if the key or id already exists")
UTILS_OPTION(INTERVAL, "interval", "TIME",
             "time between samples, or between pieces of a backup (1s)")
UTILS_OPTION(JSON, "json", NULL, "output as JSON")
UTILS_OPTION(KEEP, "keep", "TIME", "keep this much history, such as 12h or 7d")
UTILS_OPTION(KEEP_BYTES, "keep-bytes", "SIZE", "the size limit of the change feed (1G)")
UTILS_OPTION(KEEP_GOING, "keep-going", NULL, "continue a script after a command fails")
UTILS_OPTION(KEEP_SPACES, "keep-spaces", NULL, "do not trim cells, even if the header is padded")
UTILS_OPTION(KEY_FILE, "key-file", "FILE", "the key of an encrypted database ($KILN_KEY_FILE)")
UTILS_OPTION(KEYS, "keys", NULL, "print only keys, without values or records")
UTILS_OPTION(LEVEL, "level", "N", "compress at this level, 1 (fast) to 9")
UTILS_OPTION(LIMIT, "limit", "N", "print at most this many results")
UTILS_OPTION(LOG_MOVED, "log-moved", NULL, "the log was moved to the --rfl-dir directory")
UTILS_OPTION(LONG_ROWS, "long-rows", NULL,
             "store cells past the last column in the field \"surplus\"")
UTILS_OPTION(LOST_LOG, "lost-log", "DIR", "log directory of the lost database")
UTILS_OPTION(MAX_RECORD, "max-record", "SIZE", "refuse a longer line, row or JSON record (64M)")
UTILS_OPTION(MAX_REJECTS, "max-rejects", "N", "with --rejects, stop after this many rows (1000)")
UTILS_OPTION(MEMBER, "member", "PATH", "the records are in this JSON member, such as data.items")
UTILS_OPTION(MEMORY, "memory", NULL, "use a temporary in-memory database")
UTILS_OPTION(NEW_IDS, "new-ids", NULL, "ignore the ids of the input, and choose new ones")
UTILS_OPTION(NEW_KEY_FILE, "new-key-file", "FILE", "encrypt with the key in this file")
UTILS_OPTION(NEW_PASSPHRASE_FILE, "new-passphrase-file", "FILE",
             "encrypt with the passphrase in this file")
UTILS_OPTION(NO_FOREIGN_KEYS, "no-foreign-keys", NULL, "do not check that the rows have parents")
UTILS_OPTION(NO_HEADER, "no-header", NULL, "the first row is data; the fields are column1, ...")
UTILS_OPTION(NOW, "now", NULL, "delete the records that are due, and wait for that")
UTILS_OPTION(NULL, "null", "WORDS", "values that mean null, such as NA,NULL")
UTILS_OPTION(OFF, "off", NULL, "turn compression or expiry off")
UTILS_OPTION(OLD, "old", NULL, "also print the values that were replaced or deleted")
UTILS_OPTION(ONCE, "once", NULL, "end at the present, instead of waiting for more changes")
UTILS_OPTION(ORIENT, "orient", "FORM",
             "JSON form: records, index, columns, split, table or values (detected)")
UTILS_OPTION(PAGE_SIZE, "page-size", "SIZE",
             "page size of the new database, 4K to 64K (as the source)")
UTILS_OPTION(PARAMETERS, "parameters", "JSON", "values of SQL parameters, as an array or an object")
UTILS_OPTION(PARQUET, "parquet", NULL, "output as a Parquet file")
UTILS_OPTION(PARTITION_KEY, "partition-key", "FIELD",
             "the field, NAME[:TYPE], that decides a record's partition")
UTILS_OPTION(PARTITIONS, "partitions", "N", "spread the database over this many partitions")
UTILS_OPTION(PASSPHRASE_FILE, "passphrase-file", "FILE",
             "file whose first line is the passphrase ($KILN_PASSPHRASE_FILE)")
UTILS_OPTION(PASSWORD_FILE, "password-file", "FILE",
             "file whose first line is the cluster's password")
UTILS_OPTION(PREFIX, "prefix", "KEY", "only keys that begin with these bytes")
UTILS_OPTION(PROGRESS, "progress", NULL, "show progress on standard error")
UTILS_OPTION(QUOTE, "quote", "CHAR", "quote character: \", ' or none (\")")
UTILS_OPTION(RATE, "rate", "SIZE", "read at most this many bytes per second")
UTILS_OPTION(RAW, "raw", NULL, "print only the bytes of the value")
UTILS_OPTION(RAW_TEXT, "raw-text", NULL, "CSV without the ' that guards a formula")
UTILS_OPTION(READ_ONLY, "read-only", NULL, "open read-only, without blocking writers")
UTILS_OPTION(READ_REPLICA, "read-replica", NULL, "the new members never vote or lead")
UTILS_OPTION(REDIS, "redis", NULL, "back up only the Redis data and the users of a cluster")
UTILS_OPTION(REJECTS, "rejects", "FILE", "list each bad row in this new file, and continue")
UTILS_OPTION(REPLACE, "replace", NULL, "replace the record or value if its id or key exists")
UTILS_OPTION(RESTART, "restart", NULL, "load the files from their start, even if they were loaded")
UTILS_OPTION(RETRAIN, "retrain", NULL, "train a new dictionary on the present values")
UTILS_OPTION(REVERSE, "reverse", NULL, "in descending order")
UTILS_OPTION(RFL_DIR, "rfl-dir", "DIR", "write-ahead log directory (rfl inside the database)")
UTILS_OPTION(ROW_NAMES, "row-names", NULL, "each CSV row starts with a cell that the header lacks")
UTILS_OPTION(SAMPLES, "samples", "N", "stop after this many samples")
UTILS_OPTION(SEPARATOR, "separator", "CHAR",
             "cell separator, \"tab\", or in a load \"spaces\" (a comma, or detected)")
UTILS_OPTION(SHORT_ROWS, "short-rows", NULL, "accept rows that lack their last cells")
UTILS_OPTION(SINCE, "since", "FILE", "incremental: only the pages changed since this backup")
UTILS_OPTION(SKIP, "skip", "N", "skip this many lines first (detected title rows)")
UTILS_OPTION(SNAPSHOT, "snapshot", NULL,
             "read all partitions at one instant; for watch, begin with the contents")
UTILS_OPTION(SOURCE_COLUMNS, "source-columns", NULL, "add the columns source_file and source_line")
UTILS_OPTION(STALE, "stale", NULL, "accept an older state: the last checkpoint, or any replica")
UTILS_OPTION(THREADS, "threads", "N", "threads that compress (4) or convert records (one per CPU)")
UTILS_OPTION(THROUGH, "through", "KEY", "only keys up to and including this one")
UTILS_OPTION(TIMEOUT, "timeout", "TIME",
             "wait this long for a lock, an owner, a leader, an index or a cluster change")
UTILS_OPTION(TLS_CA, "tls-ca", "FILE", "connect with TLS, and trust this CA certificate")
UTILS_OPTION(TLS_CERT, "tls-cert", "FILE", "client certificate, for nodes that require one")
UTILS_OPTION(TLS_KEY, "tls-key", "FILE", "private key of the client certificate")
UTILS_OPTION(TO, "to", "KEY", "only keys less than this one")
UTILS_OPTION(TO_TIME, "to-time", "TIME", "stop at this time, such as 2027-01-31T12:30:00Z")
UTILS_OPTION(TO_TXN, "to-txn", "N", "stop at this transaction")
UTILS_OPTION(TOTALS, "totals", "WHAT", "skip or load a last row of CSV that has totals")
UTILS_OPTION(TRIM, "trim", NULL, "drop the spaces around cells")
UTILS_OPTION(TYPE, "type", "LIST", "override inferred types, NAME:TYPE,...")
UTILS_OPTION(TYPES, "types", NULL, "write NAME:TYPE in the header line")
UTILS_OPTION(UNIQUE, "unique", NULL, "no two records may have the same values")
UTILS_OPTION(URGENT, "urgent", NULL, "do not pause for the writer's durable commits")
UTILS_OPTION(USER, "user", "NAME", "authenticate to the cluster as this user")
UTILS_OPTION(VERSIONS, "versions", NULL, "keep a version number with each record")
UTILS_OPTION(WAIT, "wait", "TIME",
             "wait this long for the writer lock (no limit) or an unshared database (0)")
UTILS_OPTION(WEIGHT, "weight", "N", "the node's relative share of the copies, 1 to 10000 (100)")
UTILS_OPTION(WITHOUT_LOG, "without-log", NULL, "continue without the missing log")
UTILS_OPTION(ZONE, "zone", "NAME", "the node's rack or data centre (a zone of its own)")
