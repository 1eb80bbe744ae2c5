/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/feed/test_feed_writers.c -- SQL, exports and restores with a change feed. */
#include <stdlib.h>

#include "batch/export/export_read.h"
#include "kiln_sql.h"
#include "tests/unit/engine/feed/feed_testing.h"
#include "utils/commands/kiln_export.h"

static kiln_db *
open_at(const char *name)
{
    kiln_options options = engine_options(KILN_CREATE | KILN_NO_WARM | KILN_NO_DIRECT_IO);
    kiln_db *db = NULL;

    options.durability = KILN_OS;
    OK(kiln_open(test_path(name), &options, &db));
    return db;
}

/* The reader's changes as words: the type, the id and the JSON, and "." where a commit ends. */
static const char *
changes_of(kiln_feed *feed)
{
    static const char letters[] = " IUDPSR";
    static char text[600];
    const kiln_change *change;
    size_t size = 0;

    for (text[0] = 0; size < 500 && kiln_feed_next(feed, 0, &change) == KILN_OK;)
        size +=
            (size_t)snprintf(text + size, 100, "%c%d%s%s ", letters[change->type], (int)change->id,
                             change->value.size > 0 ? strstr(change->value.data, ",\"p") : "",
                             change->flags & KILN_CHANGE_LAST ? "." : "");
    return text;
}

static void
sql_triggers_and_cascades_are_recorded(void)
{
    static const struct {
        const char *text, *changes;
    } steps[] = {
        {"INSERT INTO p VALUES(1), (2)", "I1,\"p\":1,\"n\":0} I2,\"p\":2,\"n\":0}. "},
        {"UPDATE r SET n = 5 WHERE id = 1", "U1,\"p\":1,\"n\":5}. "},
        {"INSERT INTO r VALUES(1, 1, 0) ON CONFLICT(id) DO UPDATE SET n = 6",
         "U1,\"p\":1,\"n\":6}. "},
        {"INSERT INTO r VALUES(7, 1, 0), (2, 1, 0)", ""},
        {"BEGIN; DELETE FROM p WHERE id = 1; SAVEPOINT s; DELETE FROM r; ROLLBACK TO s; COMMIT",
         "D1. "},
        {"ALTER TABLE r ADD COLUMN d INTEGER DEFAULT 3", "U2,\"p\":2,\"n\":0,\"d\":3}. "},
        {"ALTER TABLE r RENAME COLUMN d TO e", "S0. "},
        {"ALTER TABLE r DROP COLUMN e", "S0. "},
        {"DELETE FROM r", "D2. "},
    };
    kiln_db *db = open_at("db");
    kiln_sql *sql;

    OK(kiln_sql_open(db, NULL, &sql));
    OK(kiln_sql_exec(sql, "PRAGMA foreign_keys = ON; CREATE TABLE p(id INTEGER PRIMARY KEY);"
                          "CREATE TABLE r(id INTEGER PRIMARY KEY,"
                          " p INTEGER REFERENCES p ON DELETE CASCADE, n INTEGER);"
                          "CREATE TRIGGER t AFTER INSERT ON p BEGIN"
                          " INSERT INTO r(p, n) VALUES(new.id, 0); END"));
    sources_set(db, KILN_FEED_ON);
    kiln_feed *feed = reader_open(db, KILN_FEED_JSON, NULL);

    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        CHECK_EQ(kiln_sql_exec(sql, steps[i].text) == KILN_OK, steps[i].changes[0] != 0);
        CHECK_STR(changes_of(feed), steps[i].changes);
    }
    kiln_feed_close(feed);
    kiln_sql_close(sql);
    engine_check(db);
    OK(kiln_close(db));
}

static void
an_export_carries_the_settings_and_a_backup_the_positions(void)
{
    kiln_db *db = open_at("db"), *imported = open_at("imported");
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    struct utils_progress progress = {0};
    FILE *stream = fopen(test_path("export"), "w+b");
    uint64_t count;

    sources_set(db, KILN_FEED_OLD);
    kiln_feed *feed = reader_open(db, 0, NULL), *other;
    const kiln_feed_options options = sources_options(0, kiln_feed_position(feed));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_feed_keep(txn, 77, 88888));
    OK(kiln_coll_feed(txn, engine_coll(txn, "k"), KILN_FEED_ON));
    OK(engine_put(txn, engine_coll(txn, "k"), "a", ""));
    OK(kiln_txn_commit(txn));
    txn = engine_begin(db, KILN_READ);
    OK(utils_export_write(txn, stream, &progress, db, 1));
    kiln_txn_abort(txn);
    REQUIRE(fseek(stream, 0, SEEK_SET) == 0);
    txn = engine_begin(imported, KILN_WRITE);
    OK(export_read(txn, stream, (struct export_reading){0}, &count));
    OK(kiln_feed_describe(txn, container_of(txn, "r"), 0, &info));
    CHECK(info.mode == KILN_FEED_OLD && info.keep_seconds == 77 && info.keep_bytes == 88888);
    OK(kiln_feed_describe(txn, 0, engine_coll(txn, "k"), &info));
    OK(kiln_txn_commit(txn));
    CHECK(info.mode == KILN_FEED_ON && info_of(imported).changes == 0 && fclose(stream) == 0);
    STATUS(kiln_feed_open(imported, &options, &other), KILN_GAP);
    OK(kiln_close(imported));
    backup.path = test_path("backup");
    OK(kiln_backup(db, &backup, NULL));
    restore.paths = &backup.path;
    restore.count = 1;
    OK(kiln_restore(test_path("restored"), &restore, NULL));
    imported = open_at("restored");
    OK(kiln_feed_open(imported, &options, &other));
    CHECK_STR(changes_of(other), "P0. ");
    kiln_feed_close(other);
    kiln_feed_close(feed);
    OK(kiln_close(imported));
    OK(kiln_close(db));
}

TEST_MAIN("feed_writers", TEST(sql_triggers_and_cascades_are_recorded),
          TEST(an_export_carries_the_settings_and_a_backup_the_positions))
