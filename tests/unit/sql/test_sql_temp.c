/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_temp.c -- SQL on an encrypted database writes no data in plain. */
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "internal/kiln_frontend.h"
#include "sql/api/sql_connection.h"
#include "tests/unit/sql/sql_testing.h"

#define MARKER "a marker text"

/* What the process has written to files without a name. */
static struct {
    uint64_t bytes, markers;
    bool is_full;
} written;

/* It replaces the C library's function. */
ssize_t
pwrite(int descriptor, const void *bytes, size_t size, off_t offset)
{
    struct stat about;

    if (fstat(descriptor, &about) == 0 && about.st_nlink == 0) {
        if (written.is_full) {
            errno = ENOSPC;
            return -1;
        }
        written.bytes += size;
        written.markers += memmem(bytes, size, MARKER, strlen(MARKER)) != NULL;
    }
    return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

/* A program's own connection writes through SQLite's VFS. */
static void
watch_begin(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");

    memset(&written, 0, sizeof(written));
    REQUIRE(vfs->xSetSystemCall(vfs, "pwrite64", (sqlite3_syscall_ptr)pwrite) == SQLITE_OK);
}

static kiln_db *
database_open(const char *name, uint32_t flags, bool encrypted)
{
    static uint8_t key[KILN_SECRET_KEY_BYTES] = {1, 2, 3};
    kiln_secret secret = {.size = sizeof(secret), .callback = kiln_secret_key_copy, .context = key};
    kiln_options options = {.size = sizeof(options),
                            .flags = KILN_CREATE | flags,
                            .secret = encrypted ? &secret : NULL};
    kiln_db *db;

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    return db;
}

/* Each statement overflows SQLite's cache of 2 MB. */
#define FILL                                                                                       \
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT);"                                              \
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 6000) "                  \
    "INSERT INTO t SELECT i, printf('%d " MARKER " %.800c', i * 7919 % 6000, 'x') FROM n"
#define SORT "SELECT sum(length(w)) FROM (SELECT v || '' AS w FROM t ORDER BY w LIMIT -1 OFFSET 1)"

static const char *const spilling[] = {
    SORT,
    "SELECT count(*) FROM (SELECT v || '' FROM t UNION SELECT v || 'y' FROM t)",
    "SELECT sum(length(w)) FROM (SELECT lag(v) OVER (ORDER BY v || '') AS w FROM t)",
    "CREATE TEMP TABLE u AS SELECT * FROM t; SELECT sum(length(v)) FROM u",
    ("BEGIN; UPDATE u SET v = v || 'a'; SAVEPOINT s; UPDATE u SET v = 'b' || v; ROLLBACK TO s; "
     "SELECT sum(length(v)) FROM u; ROLLBACK; SELECT sum(length(v)) FROM u"),
    "DELETE FROM u WHERE id > 3000; VACUUM temp; PRAGMA temp.integrity_check",
    "ATTACH '' AS a; CREATE TABLE a.w AS SELECT * FROM t; SELECT count(DISTINCT v) FROM a.w",
    ("CREATE TABLE log(v); CREATE TRIGGER g AFTER UPDATE ON t BEGIN INSERT INTO log VALUES (old.v);"
     "END; UPDATE t SET v = v || 'c'; SELECT sum(length(v)) FROM log"),
    ("INSERT INTO t SELECT id, v || 'd' FROM t WHERE 1 ON CONFLICT DO UPDATE SET v = excluded.v; "
     "SELECT sum(length(v)) FROM t"),
};

enum { SPILLING_COUNT = sizeof(spilling) / sizeof(*spilling) };

/* A connection for a cluster's rows encrypts, though the process has no encrypted database. */
static void
a_connection_may_ask_for_encryption(void)
{
    for (int encrypts = 0; encrypts < 2; encrypts++) {
        sqlite3 *sqlite;

        REQUIRE(sql_sqlite_open(":memory:", encrypts != 0, &sqlite) == SQLITE_OK);
        watch_begin();
        CHECK_EQ(sqlite3_exec(sqlite, FILL ";" SORT, NULL, NULL, NULL), SQLITE_OK);
        CHECK(written.bytes > 0 && (written.markers == 0) == (encrypts != 0));
        CHECK_EQ(sqlite3_close(sqlite), SQLITE_OK);
    }
}

/* The plain database shows that the marker would be found, and gives the right results. */
static void
temporary_files_are_encrypted(void)
{
    kiln_db *plain_db = database_open("plain", KILN_MEMORY, false), *db;
    kiln_sql *plain, *sql;
    char expected[SPILLING_COUNT][256];

    REQUIRE_OK(kiln_sql_open(plain_db, NULL, &plain));
    REQUIRE_OK(kiln_sql_exec(plain, FILL));
    for (size_t i = 0; i < SPILLING_COUNT; i++) {
        watch_begin();
        (void)snprintf(expected[i], sizeof(expected[i]), "%.200s", ask(plain, spilling[i]));
        CHECK_MSG(written.markers > 0 && strchr(expected[i], ':') == NULL, "%s: %s", spilling[i],
                  expected[i]);
    }
    db = database_open("db", 0, true);
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    REQUIRE_OK(kiln_sql_exec(sql, FILL));
    for (size_t i = 0; i < SPILLING_COUNT; i++) {
        watch_begin();
        CHECK_MSG(strcmp(ask(sql, spilling[i]), expected[i]) == 0, "%s", spilling[i]);
        CHECK_MSG(written.bytes > 0 && written.markers == 0, "%s", spilling[i]);
    }
    written.is_full = true;
    CHECK(strncmp(ask(sql, SORT), "NOSPACE", strlen("NOSPACE")) == 0);
    written.is_full = false;
    CHECK(strchr(ask(sql, SORT), ':') == NULL);
    kiln_sql_close(plain);
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(plain_db));
    CHECK_OK(kiln_close(db));
}

static void
guests_and_databases_in_memory_count_as_encrypted(void)
{
    kiln_db *all[] = {database_open("memory", KILN_MEMORY, true),
                      database_open("shared", KILN_SHARED, true), NULL,
                      database_open("plain", 0, false)};

    all[2] = database_open("shared", KILN_SHARED, true);
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(kiln_db_is_encrypted(all[i]), i < 3);
    for (size_t i = 4; i-- > 0;)
        CHECK_OK(kiln_close(all[i]));
}

static int
run(sqlite3 *sqlite, const char *text)
{
    return sqlite3_exec(sqlite, text, NULL, NULL, NULL);
}

static void
a_programs_connection_keeps_its_temporary_data_in_memory(void)
{
    kiln_db *db = database_open("db", 0, true);
    sqlite3 *sqlite;
    kiln_sql *sql;

    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    REQUIRE_OK(kiln_sql_exec(sql, FILL));
    kiln_sql_close(sql);
    REQUIRE(sqlite3_open(":memory:", &sqlite) == SQLITE_OK);
    CHECK_EQ(run(sqlite, "CREATE TEMP TABLE mine(a)"), SQLITE_OK);
    CHECK_STATUS(kiln_sql_attach(sqlite, db, NULL, NULL), KILN_STATE);
    CHECK_EQ(run(sqlite, "DROP TABLE mine"), SQLITE_OK); /* the refusal has not dropped it */
    REQUIRE_OK(kiln_sql_attach(sqlite, db, NULL, NULL));
    watch_begin();
    CHECK_EQ(run(sqlite, SORT "; CREATE TEMP TABLE u AS SELECT * FROM t"), SQLITE_OK);
    CHECK_EQ(run(sqlite, "PRAGMA temp_store = FILE"), SQLITE_OK);
    CHECK_EQ(run(sqlite, SORT), SQLITE_ERROR);
    CHECK_EQ(run(sqlite, "PRAGMA temp_store = MEMORY;" SORT), SQLITE_OK);
    CHECK_EQ(written.bytes, 0);
    CHECK_EQ(sqlite3_close(sqlite), SQLITE_OK);
    CHECK_OK(kiln_close(db));
}

static void
statements_of_sqlcipher_are_refused(void)
{
    static const char *const refused[] = {"PRAGMA key = 'hunter2'",
                                          "pragma main.REKEY(\"hunter2\")",
                                          "PRAGMA other.\"hexkey\" = hunter2",
                                          "PRAGMA key = x'00' hunter2",
                                          "PRAGMA cipher_version",
                                          "PRAGMA kdf_iter = 9",
                                          "ATTACH ':memory:' AS a KEY 'hunter2'",
                                          "ATTACH DATABASE ? AS key KEY ?",
                                          "ATTACH ':memory:' AS a KEY '' || 'hunter2'",
                                          "ATTACH 'file:a?mode=memory&hexkey=hunter2' AS a"};
    kiln_db *db = database_open("memory", KILN_MEMORY, false);
    kiln_sql *sql;

    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    for (size_t i = 0; i < sizeof(refused) / sizeof(*refused); i++) {
        CHECK_MSG(kiln_sql_exec(sql, refused[i]) == KILN_UNSUPPORTED, "%s", refused[i]);
        CHECK(strstr(kiln_sql_error(sql), "hunter2") == NULL);
    }
    CHECK_OK(kiln_sql_exec(sql, "ATTACH ':memory:' AS key; ATTACH ':memory:' AS b KEY ''"));
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

static void
a_read_past_the_end_gives_zeros(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("kiln");
    sqlite3_file *file = sqlite3_malloc(vfs->szOsFile);
    char bytes[] = "xxxx";

    REQUIRE(vfs->xOpen(vfs, NULL, file, SQLITE_OPEN_READWRITE, NULL) == SQLITE_OK);
    CHECK_EQ(file->pMethods->xWrite(file, "abc", 3, 0), SQLITE_OK);
    CHECK_EQ(file->pMethods->xRead(file, bytes, 4, 1), SQLITE_IOERR_SHORT_READ);
    CHECK(memcmp(bytes, "bc\0\0", 4) == 0);
    CHECK_EQ(file->pMethods->xRead(file, bytes, 4, 9), SQLITE_IOERR_SHORT_READ);
    CHECK(memcmp(bytes, "\0\0\0\0", 4) == 0);
    CHECK_EQ(file->pMethods->xClose(file), SQLITE_OK);
    sqlite3_free(file);
}

/* The first two cases need a process that has not opened an encrypted database yet. */
TEST_MAIN("sql_temp", TEST(a_connection_may_ask_for_encryption),
          TEST(temporary_files_are_encrypted),
          TEST(guests_and_databases_in_memory_count_as_encrypted),
          TEST(a_programs_connection_keeps_its_temporary_data_in_memory),
          TEST(statements_of_sqlcipher_are_refused), TEST(a_read_past_the_end_gives_zeros))
