/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_temp.c -- SQL on an encrypted database writes no data in plain. */
#include <errno.h>
#include <unistd.h>

#include "kiln_frontend.h"
#include "sql/sql_internal.h"
#include "tests/unit/sql/sql_testing.h"

#define MARKER "a marker text"

enum { FILE_BYTES_MAX = 40000 };

/* What SQLite has passed to the system. */
static struct {
    uint64_t bytes, markers;
    int descriptor;
    bool is_full;
} written;

static ssize_t
write_watch(int descriptor, const void *bytes, size_t size, off_t offset)
{
    if (written.is_full) {
        errno = ENOSPC;
        return -1;
    }
    written.bytes += size;
    written.markers += memmem(bytes, size, MARKER, strlen(MARKER)) != NULL;
    written.descriptor = descriptor;
    return pwrite(descriptor, bytes, size, offset);
}

static void
watch_begin(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");

    memset(&written, 0, sizeof(written));
    REQUIRE(vfs->xSetSystemCall(vfs, "pwrite64", (sqlite3_syscall_ptr)write_watch) == SQLITE_OK);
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

/* The plain database shows that the marker would be found, and gives the right results. */
static void
temporary_files_are_encrypted(void)
{
    kiln_db *plain_db = database_open("plain", KILN_MEMORY, false), *db;
    kiln_sql *plain, *sql;
    char expected[256];

    REQUIRE_OK(kiln_sql_open(plain_db, NULL, &plain));
    db = database_open("db", 0, true);
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    REQUIRE_OK(kiln_sql_exec(plain, FILL));
    REQUIRE_OK(kiln_sql_exec(sql, FILL));
    for (size_t i = 0; i < sizeof(spilling) / sizeof(*spilling); i++) {
        watch_begin();
        (void)snprintf(expected, sizeof(expected), "%.200s", ask(plain, spilling[i]));
        CHECK_MSG(written.markers > 0 && strchr(expected, ':') == NULL, "%s: %s", spilling[i],
                  expected);
        watch_begin();
        CHECK_MSG(strcmp(ask(sql, spilling[i]), expected) == 0, "%s", spilling[i]);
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

/* ---- one file ---- */

static sqlite3_file *
file_open(void)
{
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_EXCLUSIVE |
                      SQLITE_OPEN_DELETEONCLOSE | SQLITE_OPEN_TEMP_JOURNAL;
    sqlite3 *sqlite;

    REQUIRE(sql_sqlite_open(":memory:", true, &sqlite) == SQLITE_OK);
    sqlite3_close(sqlite);
    sqlite3_vfs *vfs = sqlite3_vfs_find(SQL_TEMP_VFS);
    sqlite3_file *file = sqlite3_malloc(vfs->szOsFile);
    REQUIRE(vfs->xOpen(vfs, NULL, file, flags, NULL) == SQLITE_OK);
    watch_begin();
    return file;
}

static void
file_close(sqlite3_file *file)
{
    CHECK_EQ(file->pMethods->xClose(file), SQLITE_OK);
    sqlite3_free(file);
}

/* Half of the numbers are at the edge of a block. */
static int
number_pick(struct ftk_random *random, int limit)
{
    int number = (int)ftk_random_below(random, (uint64_t)limit);

    return ftk_random_below(random, 2) == 0 ? number : number / 4096 * 4096;
}

static void
a_file_behaves_as_an_array(void)
{
    static uint8_t model[FILE_BYTES_MAX], bytes[FILE_BYTES_MAX];
    struct ftk_random random = test_random();
    sqlite3_file *file = file_open();
    sqlite3_int64 size = 0, found;

    for (uint64_t round = test_rounds(5000); round > 0; round--) {
        int at = number_pick(&random, 30000), count = number_pick(&random, 10000);
        uint64_t kind = ftk_random_below(&random, 8);

        count += count == 0;
        if (kind == 0) {
            REQUIRE(file->pMethods->xTruncate(file, at) == SQLITE_OK);
            memset(model + at, 0, (size_t)(FILE_BYTES_MAX - at));
            size = at;
        } else if (kind < 4) {
            for (int i = 0; i < count; i++)
                model[at + i] = (uint8_t)(round + (uint64_t)i / 3);
            REQUIRE(file->pMethods->xWrite(file, model + at, count, at) == SQLITE_OK);
            size = at + count > size ? at + count : size;
        } else {
            REQUIRE(file->pMethods->xRead(file, bytes, count, at) ==
                    (at + count <= size ? SQLITE_OK : SQLITE_IOERR_SHORT_READ));
            REQUIRE(memcmp(bytes, model + at, (size_t)count) == 0);
        }
        REQUIRE(file->pMethods->xFileSize(file, &found) == SQLITE_OK && found == size);
    }
    file_close(file);
}

static void
a_changed_or_moved_block_is_an_error(void)
{
    enum { STORED = 4096 + KILN_TEMP_TRAILER_BYTES };
    static uint8_t bytes[4 * 4096];
    sqlite3_file *file = file_open();

    REQUIRE(file->pMethods->xWrite(file, bytes, sizeof(bytes), 0) == SQLITE_OK);
    REQUIRE(pread(written.descriptor, bytes, STORED, 0) == STORED);
    REQUIRE(pwrite(written.descriptor, bytes, STORED, STORED) == STORED);
    bytes[7] ^= 1;
    REQUIRE(pwrite(written.descriptor, bytes, STORED, 0) == STORED);
    CHECK_EQ(file->pMethods->xRead(file, bytes, 1, 0), SQLITE_IOERR_DATA);
    CHECK_EQ(file->pMethods->xRead(file, bytes, 1, 4096), SQLITE_IOERR_DATA);
    CHECK_EQ(file->pMethods->xRead(file, bytes, 8192, 8192), SQLITE_OK);
    file_close(file);
}

static int default_opens;

static int
open_count(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *flags_out)
{
    vfs = sqlite3_vfs_find("unix");
    default_opens++;
    return vfs->xOpen(vfs, name, file, flags, flags_out);
}

/* That of kilnd keeps temporary files out of the disk reserve. */
static void
the_default_vfs_stores_the_file(void)
{
    sqlite3_vfs *before = sqlite3_vfs_find(NULL), counting = *before;

    counting.zName = "counting";
    counting.xOpen = open_count;
    REQUIRE(sqlite3_vfs_register(&counting, 1) == SQLITE_OK);
    file_close(file_open());
    CHECK_EQ(default_opens, 1);
    CHECK_EQ(sqlite3_vfs_unregister(&counting), SQLITE_OK);
    CHECK_EQ(sqlite3_vfs_register(before, 1), SQLITE_OK);
}

/* The first case needs a process that has not opened an encrypted database yet. */
TEST_MAIN("sql_temp", TEST(temporary_files_are_encrypted),
          TEST(guests_and_databases_in_memory_count_as_encrypted),
          TEST(a_programs_connection_keeps_its_temporary_data_in_memory),
          TEST(statements_of_sqlcipher_are_refused), TEST(a_file_behaves_as_an_array),
          TEST(a_changed_or_moved_block_is_an_error), TEST(the_default_vfs_stores_the_file))
