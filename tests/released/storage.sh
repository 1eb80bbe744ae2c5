# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Compression, SQL objects and JSON documents, in the manner of features.sh.  An encrypted database
# gets its key from $KILN_KEY_FILE.
# shellcheck disable=SC2154

# compressed_write DB -- enough values to train a dictionary
compressed_write() {
    seq 400 | sed 's/.*/note&\tthe parcel number & left the depot and arrives on day &/' |
        "$kiln" load "$1" notes --create --compress &&
        seq 300 | sed 's/.*/{"n":&,"text":"the sensor in room & reports a normal temperature"}/' |
        "$kiln" record load "$1" events --create --compress &&
        "$kiln" record load "$1" documents --create <<<'{"a":null,"b":["x"],"c":[],"d":[1,"two"]}' &&
        "$kiln" index wait "$1"
}

# compressed_read DB
compressed_read() (
    set -o pipefail
    "$kiln" dump "$1" notes | LC_ALL=C sort | sha256sum &&
        "$kiln" record dump "$1" events --json | sha256sum &&
        "$kiln" record dump "$1" documents --json
)

# compressed_change DB EXPECTED -- decompresses every value that the release wrote
compressed_change() {
    "$kiln" compress "$1" notes --off && "$kiln" compress "$1" events --retrain &&
        [ "$(compressed_read "$1")" = "$(head -n 3 "$2")" ]
}

# objects_write DB
objects_write() {
    "$kiln" sql "$1" "
        CREATE TABLE shops(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT COLLATE NOCASE UNIQUE,
                           open BOOLEAN DEFAULT 1, since INSTANT, facts DOCUMENT, tags TEXT ARRAY);
        CREATE TABLE sales(id INTEGER PRIMARY KEY, shop INT REFERENCES shops ON DELETE CASCADE,
                           cents INT CHECK (cents > 0), twice INT AS (2 * cents), day DATE, other,
                           CONSTRAINT compressed);
        CREATE TABLE totals(shop INT PRIMARY KEY, cents NUMERIC) WITHOUT ROWID;
        CREATE INDEX sales_month ON sales(substr(day, 1, 7));
        CREATE UNIQUE INDEX sales_large ON sales(shop) WHERE cents > 1000;
        CREATE VIEW takings AS SELECT name, cents FROM shops JOIN totals ON shop = id;
        CREATE TRIGGER sold AFTER INSERT ON sales BEGIN
            INSERT INTO totals VALUES (new.shop, new.cents)
                ON CONFLICT DO UPDATE SET cents = cents + excluded.cents;
        END;
        PRAGMA user_version = 12;
        INSERT INTO shops VALUES (1, 'Oslo', 0, '2024-02-29 13:05', '{\"a\":[1]}', '[\"x\"]');
        INSERT INTO shops(name) VALUES ('Rome'), ('Closed');
        DELETE FROM shops WHERE id = 3;
        INSERT INTO sales(shop, cents, day, other) VALUES
            (1, 1250, '2024-03-01', 'text'), (1, 80, '2024-04-02', 2.5), (2, 7, '2024-03-09', 3)"
}

# objects_read DB
objects_read() {
    "$kiln" sql "$1" --json "SELECT * FROM shops ORDER BY id; SELECT * FROM sales ORDER BY id;
        SELECT * FROM takings ORDER BY name; SELECT id FROM shops WHERE name = 'ROME';
        SELECT id FROM sales WHERE substr(day, 1, 7) = '2024-03' ORDER BY id; PRAGMA user_version"
}

# objects_change DB -- the constraints, the counter of keys, the trigger and the cascade still apply
objects_change() {
    local row
    for row in '9, 1' '2, 0' '1, 2000'; do
        "$kiln" sql "$1" "PRAGMA foreign_keys = ON; INSERT INTO sales(shop, cents) VALUES ($row)" 2>&1 |
            grep 'constraint failed' || return
    done
    [ "$("$kiln" sql "$1" "PRAGMA foreign_keys = ON;
        INSERT INTO shops(name) VALUES ('Bern'); INSERT INTO sales(shop, cents) VALUES (4, 5);
        DELETE FROM shops WHERE id = 1;
        SELECT count(*) n, sum(twice) twice, (SELECT sum(cents) FROM takings) cents FROM sales" \
        --json)" = '{"n":2,"twice":24,"cents":12}' ]
}

# storage_read DB
storage_read() {
    compressed_read "$1" && objects_read "$1"
}

# parted_read ADDRESS -- for a partitioned database
parted_read() {
    compressed_read "$1" &&
        "$kiln" sql "$1" "SELECT * FROM members WHERE mail IN ('a', 'c') ORDER BY id" --json
}

# members_write ADDRESS -- on partitions, a unique column has a global index
members_write() {
    "$kiln" sql "$1" 'CREATE TABLE members(id INTEGER PRIMARY KEY, mail TEXT UNIQUE)' &&
        "$kiln" sql "$1" "INSERT INTO members VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')"
}

# members_change ADDRESS
members_change() {
    "$kiln" sql "$1" "INSERT INTO members VALUES (5, 'b')" 2>&1 | grep 'constraint failed' &&
        "$kiln" sql "$1" "INSERT INTO members VALUES (5, 'e')"
}

# pages_add DIR FIRST LAST -- values that share pages, and expire in the year 2100
pages_add() {
    "$kiln" sql "$1" "WITH n(i) AS (SELECT $2 UNION ALL SELECT i + 1 FROM n WHERE i < $3)
        INSERT INTO pages SELECT i, printf('%.*c%d', 1100 + i * 37, 'x', i), 4102444800 FROM n"
}

# pages_write DIR -- prints a position in the feed, which ten inserts follow
pages_write() {
    "$kiln" sql "$1" --create "
        CREATE TABLE pages(id INTEGER PRIMARY KEY, body TEXT, until INTEGER, CONSTRAINT change_feed);
        CREATE INDEX pages_until ON pages(until); ALTER TABLE pages EXPIRE until" &&
        "$kiln" feed "$1" --keep 7300d >&2 && pages_add "$1" 1 30 &&
        "$kiln" watch "$1" pages --snapshot --once | sed -n '$s/.*"position":"\([^"]*\)".*/\1/p' &&
        pages_add "$1" 31 40
}

# pages_change DIR POSITION
pages_change() {
    [ "$("$kiln" watch "$1" pages --from "$2" --once | grep -c '"insert"')" = 10 ] &&
        "$kiln" sql "$1" 'UPDATE pages SET until = 1000000000 WHERE id <= 5' &&
        "$kiln" expire "$1" --now && "$kiln" check "$1" &&
        [ "$("$kiln" sql "$1" --json "SELECT count(*) n FROM pages
            WHERE body = printf('%.*c%d', 1100 + id * 37, 'x', id)")" = '{"n":35}' ]
}

# loads_stop DIR -- two tables with one other record and 12 of the 20 in numbers.csv
loads_stop() {
    local table
    { echo n && seq 20; } >numbers.csv
    for table in kept deleted; do
        "$kiln" sql "$1" "CREATE TABLE $table(n INTEGER UNIQUE); INSERT INTO $table VALUES (13)" &&
            ! "$kiln" record load "$1" $table numbers.csv --batch 4 &&
            "$kiln" sql "$1" "UPDATE $table SET n = 0 WHERE n = 13" || return
    done
}

# loads_continue DIR -- numbers.csv counts as a moved file.  A load whose records were deleted starts
# over, or asks for --restart if its stored progress has no extent.
loads_continue() {
    local load=("$kiln" record load "$1" deleted numbers.csv --batch 4)
    [ "$("$kiln" record load "$1" kept numbers.csv --batch 4)" = 8 ] &&
        "$kiln" sql "$1" 'DELETE FROM deleted WHERE n > 0' || return
    if ! "${load[@]}" 2>refusal.txt; then
        grep 'have been deleted' refusal.txt && "${load[@]}" --restart || return
    fi
    [ "$("$kiln" count "$1" deleted)" = 21 ]
}

# columns_write DIR -- a table from a folder of files, whose columns are stored in the dictionary
columns_write() {
    mkdir parcels &&
        printf 'code,sent,kilos,note\n007,2026-05-01,3,\n120,2026-05-02,0.5,\n' >parcels/may.csv &&
        printf 'code,sent,kilos,note\n300,2026-06-01,8,\n' >parcels/june.csv &&
        "$kiln" record load "$1" parcels parcels --create
}

# columns_read DIR -- no record has a note, so only the stored list has that column
columns_read() {
    "$kiln" sql "$1" 'SELECT * FROM parcels ORDER BY code' --json
}

# buffered_puts -- commands for a shell; the last commits stay in the log's mapped buffer
buffered_puts() {
    echo 'put pairs key1 value1 --create' && seq 2 3000 | sed 's/.*/put pairs key& value&/'
}

# buffered_read DIR
buffered_read() {
    "$kiln" scan "$1" pairs | cmp - <(seq 3000 | sed 's/.*/key&\tvalue&/' | LC_ALL=C sort)
}
