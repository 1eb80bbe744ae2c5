// SPDX-License-Identifier: Apache-2.0
// examples/from_cplusplus.cc -- kiln.hpp: keys of several parts, records, a range of an index.
#include <kiln.hpp>

#include <iostream>

// Readings of gauges, the latest of each first.
static void
levels(kiln::Database &db)
{
    kiln::Transaction txn = db.begin_write();
    kiln::Collection levels = txn.collection("levels", KILN_COLL_CREATE);
    txn.put(levels, kiln::make_key("Glomma", kiln::Descending{2023}), "9.1 m");
    txn.put(levels, kiln::make_key("Glomma", kiln::Descending{2024}), "6.4 m");
    txn.put(levels, kiln::make_key("Tana", kiln::Descending{2024}), "4.0 m");

    for (auto [key, level] : txn.scan(levels, kiln::Range::prefix(kiln::make_key("Glomma")))) {
        auto [river, year] = kiln::read_key<std::string, kiln::Descending<int64_t>>(key);
        std::cout << river << ' ' << year << ": " << level << '\n';
    }
    txn.commit(); // without it, the transaction is aborted
}

static void
rivers(kiln::Database &db)
{
    db.write([](kiln::Transaction &txn) {
        kiln::Container rivers = txn.define_container("rivers");
        kiln::Field name = txn.define_field("name", KILN_TEXT);
        kiln::Field km = txn.define_field("km", KILN_INT);
        txn.define_index("by_length", rivers, {km});
        txn.upsert(rivers, 1, {{name, "Glomma"}, {km, 600}});
        txn.upsert(rivers, 2, {{name, "Tana"}, {km, 361}});
        txn.upsert(rivers, 3, {{name, "Otra"}, {km, 245}});
        txn.patch(rivers, 1, kiln::Patch().increment(km, 21));
    });

    kiln::Transaction txn = db.begin_read();
    kiln::Field name = txn.field("name");
    for (const auto &entry : txn.scan(txn.index("by_length"), kiln::IndexRange().above(300))) {
        std::optional<kiln::Record> river = txn.get(entry.container, entry.id);
        std::cout << river->at(name).text() << ": " << entry.values[0].integer() << " km\n";
    }
}

int
main()
{
    try {
        kiln::Database db("from_cplusplus.db", KILN_CREATE);
        levels(db);
        rivers(db);
        db.close();
        return 0;
    } catch (const kiln::Error &error) {
        std::cerr << kiln_status_name(error.status()) << ": " << error.what() << '\n';
        return 1;
    }
}
