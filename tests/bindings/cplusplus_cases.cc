// SPDX-License-Identifier: Apache-2.0
// tests/bindings/cplusplus_cases.cc -- the cases of kiln.hpp; test_cplusplus.sh builds and runs it.
#include <kiln.hpp>

#include <cstdio>
#include <cstdlib>
#include <map>
#include <thread>
#if __cplusplus >= 202002L
static_assert(std::input_iterator<kiln::Cursor::iterator>);
static_assert(std::input_iterator<kiln::RecordCursor::iterator>);
static_assert(std::input_iterator<kiln::IndexCursor::iterator>);
#endif

using namespace kiln;

static_assert(!std::is_copy_constructible_v<Transaction> && !std::is_copy_constructible_v<Cursor>);
static_assert(std::is_nothrow_move_constructible_v<Transaction>);
static_assert(std::is_nothrow_move_assignable_v<Database>);
static_assert(!std::is_convertible_v<Collection, Container>);

static int faults;

static void
expect(bool holds, int line)
{
    if (!holds)
        std::printf("FAULT: line %d\n", line);
    faults += !holds;
}
#define EXPECT(...) expect(static_cast<bool>(__VA_ARGS__), __LINE__)
#define THROWS(wanted, ...)                                                                        \
    try {                                                                                          \
        (void)(__VA_ARGS__);                                                                       \
        EXPECT(false);                                                                             \
    } catch (const Error &error) {                                                                 \
        EXPECT(error.status() == (wanted) && error.what()[0] != '\0');                             \
    }

static std::string
keys_of(Cursor cursor)
{
    std::string keys;
    for (Entry entry : cursor)
        keys += entry.key;
    return keys;
}

static std::string
ids_of(IndexCursor cursor)
{
    std::string ids;
    for (const IndexEntry &entry : cursor)
        ids += std::to_string(entry.id);
    return ids;
}

static void
absent_and_empty_differ(Transaction &txn, Collection coll)
{
    EXPECT(!txn.get(coll, "a") && !txn.view(coll, "a") && !txn.erase(coll, "a"));
    EXPECT(txn.insert(coll, "a", {}) && !txn.insert(coll, "a", "x") && txn.get(coll, "a") == "");
    EXPECT(!txn.compare_swap(coll, "a", std::nullopt, "x"));
    EXPECT(txn.compare_swap(coll, "a", std::string_view(), "x") && txn.append(coll, "a", "y") == 2);
    txn.merge(coll, "a", [](auto old) { return std::string(*old) + "z"; });
    EXPECT(txn.view(coll, "a") == "xyz");
    txn.merge(coll, "a", [](auto) { return std::nullopt; });
    EXPECT(txn.count(coll) == 0 && txn.counter_add(coll, "n", -4) == -4);
    EXPECT(txn.count(coll, Range::below({})) == 0);
    std::string large(KILN_LENT_VALUE_MAX + 1, 'v');
    txn.put(coll, "large", large);
    EXPECT(txn.get(coll, "large") == large);
    THROWS(KILN_TOOBIG, txn.view(coll, "large"));
    THROWS(KILN_INVALID, txn.collection(std::string("c\0d", 3)));
    THROWS(KILN_INVALID, Database(std::string("c\0d", 3), KILN_CREATE));
    THROWS(KILN_NOTFOUND, txn.collection("missing"));
}

static void
loops_go_through_ranges(Transaction &txn, Collection coll)
{
    txn.put_many(coll, std::map<std::string, std::string>{
                           {"a", "1"}, {"b", "2"}, {"b\xff", "3"}, {"c", "4"}, {"\xff", "5"}});
    EXPECT(keys_of(txn.scan(coll, Range::prefix("b"))) == "bb\xff");
    EXPECT(keys_of(txn.scan(coll, Range::prefix("b\xff"))) == "b\xff");
    EXPECT(keys_of(txn.scan(coll, Range::prefix("\xff"))) == "\xff");
    EXPECT(keys_of(txn.scan(coll, Range::below("b\xff"), Order::descending)) == "ba");
    Cursor cursor = txn.scan(coll);
    EXPECT(cursor.seek("bz") && keys_of(std::move(cursor)).size() == 4);
    THROWS(KILN_STATE, cursor.next());
    cursor = txn.scan(coll);
    for (auto [key, value] : cursor)
        if (value == "2" || value == "3")
            cursor.erase();
    EXPECT(txn.erase_range(coll, Range::from("d")) == 1 && keys_of(txn.scan(coll)) == "ac");
    for (int i = 0; i < 40000; i++)
        txn.put(coll, "d" + std::to_string(i), "");
    EXPECT(!txn.erase_range(coll, Range::from("d")).has_value() && txn.count(coll) == 2);
}

static void
loops_go_on_behind_a_rollback(Transaction &txn, Collection coll)
{
    txn.put_many(coll, std::map<std::string, std::string>{{"a", ""}, {"c", ""}, {"e", ""}});
    for (Order order : {Order::ascending, Order::descending}) {
        std::string seen;
        std::optional<Savepoint> savepoint;
        for (Entry entry : txn.scan(coll, {}, order)) {
            seen += entry.key;
            savepoint.reset();
            if (seen.size() == 1) { // the next key, which the rollback takes away again
                savepoint.emplace(txn.savepoint());
                txn.put(coll, order == Order::ascending ? "b" : "d", "");
            } else {
                Savepoint trial = txn.savepoint();
                txn.put(coll, "x", "");
            }
            if (seen.size() > 9)
                break;
        }
        EXPECT(seen == (order == Order::ascending ? "abce" : "edca"));
    }
    std::string seen; // by a loop that takes no entry from its iterator
    Cursor cursor = txn.scan(coll);
    for (auto at = cursor.begin(); at != cursor.end() && seen.size() < 9; ++at) {
        seen += cursor.key();
        Savepoint trial = txn.savepoint();
        txn.put(coll, "x", "");
    }
    EXPECT(seen == "ace");
}

static void
a_seek_beyond_the_end_ends_a_loop(Transaction &txn, Collection coll)
{
    txn.put_many(coll, std::map<std::string, std::string>{{"b1", ""}, {"b2", ""}, {"c1", ""}});
    Cursor up = txn.scan(coll), down = txn.scan(coll, {}, Order::descending);
    EXPECT(!up.seek("d") && up.begin() == up.end());
    EXPECT(!down.seek_before("a") && keys_of(std::move(down)).empty());
    EXPECT(!up.seek("d") && up.last() && up.begin() != up.end());
    EXPECT(!up.seek_before("a") && keys_of(std::move(up)) == "b1b2c1");

    std::string seen; // by a loop that skips what it does not want
    Cursor cursor = txn.scan(coll);
    for (auto at = cursor.begin(); at != cursor.end() && seen.size() < 20; ++at) {
        seen += cursor.key();
        if (cursor.key() == "b2")
            cursor.seek("d");
    }
    EXPECT(seen == "b1b2");
}

static void
exceptions_do_not_pass_through_kiln(Transaction &txn, Collection coll)
{
    const std::vector<std::string> keys = {"a", "b"};
    txn.put(coll, "a", "1");
    std::string seen = "??";
    EXPECT(txn.get_many(coll, keys, [&](size_t i, auto value) { seen[i] = value ? 'y' : 'n'; }));
    EXPECT(seen == "yn" && !txn.get_many(coll, keys, [](size_t, auto) { return false; }));
    try {
        txn.merge(coll, "a", [](auto) -> std::string { throw 42; });
        EXPECT(false);
    } catch (int thrown) {
        EXPECT(thrown == 42);
    }
    THROWS(KILN_STATE, txn.get_many(coll, keys, [&](size_t, auto) { txn.commit(); }));
    THROWS(KILN_STATE, txn.get_many(coll, keys, [&](size_t, auto) { txn.put(coll, "c", ""); }));
    // Had an exception passed through, kiln would take this for a call from a callback.
    EXPECT(txn.insert(coll, "c", "") && txn.get(coll, "a") == "1");
}

static void
savepoints_end_in_any_order(Transaction &txn, Collection coll)
{
    {
        Savepoint dropped = txn.savepoint();
        txn.put(coll, "x", "");
    }
    Savepoint outer = txn.savepoint(), inner = txn.savepoint();
    txn.put(coll, "a", "");
    outer.release();
    Savepoint second = txn.savepoint(), third = txn.savepoint();
    txn.put(coll, "y", "");
    THROWS(KILN_STATE, inner.rollback());
    second.rollback();
    EXPECT(keys_of(txn.scan(coll)) == "a");

    Savepoint late = txn.savepoint();
    Cursor cursor = txn.scan(coll);
    Transaction moved = std::move(txn);
    moved.abort();
    THROWS(KILN_STATE, late.release());
    THROWS(KILN_STATE, cursor.begin());
    THROWS(KILN_STATE, moved.commit());
    THROWS(KILN_STATE, txn.get(coll, "a"));
}

static void
keys_sort_as_tuples(Transaction &txn, Collection coll)
{
    const char *given = std::getenv("KILN_SEED");
    uint64_t state = given != nullptr ? std::strtoull(given, nullptr, 0) : 1;
    std::printf("KILN_SEED=%s\n", std::to_string(state).c_str());
    auto draw = [&] { return (state = state * 6364136223846793005u + 1442695040888963407u) >> 40; };
    std::map<std::tuple<std::string, int64_t>, int> model;
    for (int i = 0; i < 2000; i++) {
        std::string text(draw() % 4, static_cast<char>(draw() % 5));
        int64_t number = static_cast<int64_t>(draw() % 1000) - 500;
        EXPECT(txn.insert(coll, make_key(text, Descending{number}), "") ==
               model.insert({{text, -number}, 0}).second);
    }
    auto next = model.begin();
    for (Entry entry : txn.scan(coll)) {
        auto [text, number] = read_key<std::string, Descending<int64_t>>(entry.key);
        EXPECT(next++->first == std::tuple(text, -number));
    }
    DateTime time(std::chrono::microseconds(-5));
    EXPECT(next == model.end());
    EXPECT(read_key<bool, double, uint64_t, DateTime, Bytes>(make_key(
               true, 0.5, 7u, time, Bytes{"\xff"})) == std::tuple(true, 0.5, 7u, time, "\xff"));
    THROWS(KILN_INVALID, make_key("\xff"));
}

static void
a_name_has_a_type_for_each_container(Transaction &txn, Collection)
{
    Container films = txn.define_container("films"), codes = txn.define_container("codes");
    Field number = txn.define_field(films, "id", KILN_INT);
    Field text = txn.define_field(codes, "id", KILN_TEXT);
    txn.add(films, Record{{number, 7}});
    txn.add(codes, Record{{text, "007"}});
    EXPECT(txn.field(codes, "id") == text && txn.field(films, "id") == txn.field("id"));
    THROWS(KILN_CONSTRAINT, txn.add(codes, Record{{number, 7}}));
    THROWS(KILN_EXISTS, txn.define_field(films, "id", KILN_TEXT));
}

static void
records_are_patched_and_found(Transaction &txn, Collection)
{
    Container people = txn.define_container("people");
    Field name = txn.define_field("name", KILN_TEXT), born = txn.define_field("born", KILN_INT);
    Field home = txn.define_field("home", KILN_GROUP), city = txn.define_field("city", KILN_TEXT);
    Index index = txn.define_index("by_city", people, {{{home, city}, 0}, born});
    for (int i = 0; i < 6; i++) {
        Record person{{name, "p" + std::to_string(i)}, {born, 1990 + i}};
        txn.add(people, person.add_group(home, {{city, i < 5 ? "Oslo" : "Bergen"}}));
    }
    EXPECT(txn.update(people, 1, *txn.get(people, 1)) == 0 && !txn.get(people, 7));
    EXPECT(ids_of(txn.scan(index, IndexRange().equal("Oslo").above(1990).at_most(1992))) == "23");
    EXPECT(ids_of(txn.scan(index, IndexRange().prefix("O"), Order::descending)) == "54321");
    EXPECT(txn.count(index, IndexRange().at_least("Oslo", 1993)) == 2 && txn.count(index) == 6);
    IndexCursor page = txn.scan(index), rest = txn.scan(index);
    page.seek("Oslo", 1992);
    EXPECT(page.next() && page.entry().values.at(1).integer() == 1992);
    rest.resume(page.position());
    EXPECT(ids_of(std::move(rest)) == "45");

    txn.keep_versions(people);
    Patch patch;
    patch.set({home, city}, std::string("Alta")).increment(born, 10).append({{name, "second"}});
    EXPECT(txn.patch(people, 2, patch, 1) == 2);
    THROWS(KILN_CONFLICT, txn.patch(people, 2, patch, 1));
    Record got = *txn.get(people, 2);
    EXPECT(got.at({home, city}).text() == "Alta" && got.at(born).integer() == 2001);
    EXPECT(got.version() == 2 && got.at({name, KILN_LAST}).text() == "second");
    EXPECT(!got.apply(Patch().remove({name, KILN_EVERY})).find(name));
    THROWS(KILN_CONSTRAINT, got.at(born).text());
    THROWS(KILN_TOOBIG, Value(UINT64_MAX));
    std::string order;
    EXPECT(txn.erase(people, 3) && !txn.erase(people, 3));
    for (const auto &[id, record] : txn.scan(people, Order::descending))
        order += record.at(name).text();
    EXPECT(order == "p5p4p3p1p0");
    RecordCursor records = txn.scan(people);
    txn.commit();
    THROWS(KILN_STATE, records.next());
    THROWS(KILN_STATE, page.next());
}

static void
a_database_keeps_what_was_committed()
{
    THROWS(KILN_NOTFOUND, Database("cases.db"));
    Database db("cases.db", KILN_CREATE);
    Collection coll =
        db.write([](Transaction &txn) { return txn.collection("c", KILN_COLL_CREATE); });
    db.write([&](Transaction &txn) { txn.put(coll, "kept", ""); });
    THROWS(KILN_TOOBIG, db.write([&](Transaction &txn) {
        txn.put(coll, "lost", "");
        txn.put(coll, std::string(KILN_KEY_MAX + 1, 'k'), "");
    }));
    THROWS(KILN_IO, db.backup("b", {}, [](uint64_t, uint64_t) { throw Error(KILN_IO, "mine"); }));
    EXPECT(db.backup("c")->saved_bytes > 0 && db.compact() && db.stat().commits >= 2);
    Transaction reader = db.begin_read();
    int rounds = 0;
    for (Entry entry : reader.scan(coll))
        if (entry.key == "kept" && ++rounds < 9)
            reader.renew();
    EXPECT(rounds == 1);
    THROWS(KILN_STATE, db.close());
    reader = Transaction();
    db.close();
    db = Database("cases.db");
    EXPECT(db.read([&](Transaction &txn) { return keys_of(txn.scan(coll)); }) == "kept");
}

static void
an_encrypted_database_needs_its_secret()
{
    const Secret right = Secret::key(std::string(32, '\x81'));
    const Secret other = Secret::key_from([](uint8_t *key) { std::fill_n(key, 32, 0x82); });
    const Secret wrong = Secret::passphrase("wrong").with_fallback(Secret::key_file("missing"));
    EXPECT(Database("secret.db", KILN_CREATE, right).stat().encrypted == 1);
    THROWS(KILN_BAD_SECRET, Database("secret.db"));
    THROWS(KILN_BAD_SECRET, Database("secret.db", {}, wrong));
    Database("secret.db", {}, wrong.with_fallback(right)).change_secret(other);
    THROWS(KILN_BAD_SECRET, Database("secret.db", {}, right));
    EXPECT(Database("secret.db", {}, other.with_fallback(right)));
    THROWS(KILN_INVALID, Secret::key("short"));
    THROWS(KILN_INVALID, Secret::passphrase(std::string("a\0b", 3)));
}

static void
compression_has_a_ratio()
{
    Database db("compressed.db", KILN_CREATE);
    Transaction txn = db.begin_write();
    const Collection coll = txn.collection("c", KILN_COLL_CREATE);
    const Container container = txn.define_container("r");
    for (int n = 0; n < 5000; n++)
        txn.put(coll, std::to_string(n), std::string(200, 'v') + std::to_string(n));
    EXPECT(!txn.compression(coll).enabled && txn.compression(coll).ratio() <= 1);
    txn.compress(coll);
    txn.compress(container);
    txn.commit();
    check(kiln_tasks_wait(db.raw(), UINT32_MAX));
    txn = db.begin_write();
    EXPECT(txn.compression(coll, KILN_MEASURE_ALL).ratio() > 3 && txn.compression().ratio() > 3);
    EXPECT(txn.compression(container).enabled);
    txn.compress(container, KILN_COMPRESS_OFF);
    EXPECT(!txn.compression(container).enabled);
}

static void
concurrent_writers_are_repeated_and_never_starve()
{
    Database db = Database::in_memory();
    const Collection coll =
        db.write([](Transaction &txn) { return txn.collection("c", KILN_COLL_CREATE); });
    const auto increment = [&](Transaction &txn) {
        const int n = std::stoi(txn.get(coll, "n").value_or("0")) + 1;
        txn.put(coll, "n", std::to_string(n));
        return n;
    };
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; i++) {
        threads.emplace_back([&] {
            for (int n = 0; n < 200; n++)
                db.write_concurrent(increment);
        });
    }
    for (std::thread &thread : threads)
        thread.join();

    int calls = 0;
    EXPECT(db.write_concurrent([&](Transaction &txn) {
        const int n = increment(txn);
        if (++calls <= KILN_CONFLICTS_MAX)
            db.write(increment);
        else
            THROWS(KILN_TIMEOUT, db.begin(KILN_WRITE, KILN_FULL, 0));
        return n;
    }) == 801 + KILN_CONFLICTS_MAX);

    for (const bool awaits : {false, true}) {
        calls = 0;
        db.write_concurrent([&](Transaction &txn) {
            increment(txn);
            if (++calls == 1)
                db.write(increment);
            if (awaits)
                EXPECT(txn.commit_async().wait());
            else
                txn.commit();
        });
        EXPECT(calls == 2);
    }

    calls = 0;
    THROWS(KILN_CONFLICT, db.write_concurrent([&](Transaction &txn) {
        calls++;
        txn.put(coll, "lost", "");
        throw Error(KILN_CONFLICT, "the program's own");
    }));
    EXPECT(calls == 1 && !db.begin_read().get(coll, "lost"));
    THROWS(KILN_UNSUPPORTED,
           db.write_concurrent([](Transaction &txn) { txn.define_container("r"); }));
}

static void
receipts_and_clones_outlive_their_sources()
{
    Database db("awaited.db", KILN_CREATE);
    Transaction txn = db.begin_write();
    const Collection coll = txn.collection("c", KILN_COLL_CREATE);
    THROWS(KILN_STATE, txn.clone());
    txn.put(coll, "k", "1");
    EXPECT(txn.commit_async().wait() && !txn);
    THROWS(KILN_STATE, txn.commit_async());

    Transaction clone = db.begin_read().clone();
    const Receipt receipt = db.write_concurrent([&](Transaction &writer) {
        writer.put(coll, "k", "2");
        return writer.commit_async();
    });
    EXPECT(receipt.wait() && db.begin_read().get(coll, "k") == "2" && clone.get(coll, "k") == "1");
    clone.abort();
    db.close();
    EXPECT(receipt.wait(0));
}

int
main()
{
    for (auto *test :
         {absent_and_empty_differ, loops_go_through_ranges, loops_go_on_behind_a_rollback,
          exceptions_do_not_pass_through_kiln, savepoints_end_in_any_order, keys_sort_as_tuples,
          a_seek_beyond_the_end_ends_a_loop, records_are_patched_and_found,
          a_name_has_a_type_for_each_container}) {
        Database db = Database::in_memory();
        Transaction txn = db.begin_write();
        test(txn, txn.collection("c", KILN_COLL_CREATE));
    }
    a_database_keeps_what_was_committed();
    an_encrypted_database_needs_its_secret();
    compression_has_a_ratio();
    concurrent_writers_are_repeated_and_never_starve();
    receipts_and_clones_outlive_their_sources();
    return faults != 0;
}
