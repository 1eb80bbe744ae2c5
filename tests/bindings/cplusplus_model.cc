// SPDX-License-Identifier: Apache-2.0
// tests/bindings/cplusplus_model.cc -- random calls of kiln.hpp against maps: loops beside writes,
// savepoints that end in any order, renewals, drops and exceptions.  A seed always gives the same
// run.  KILN_TEST_SEED is the first, KILN_MODEL_RUNS their number.
#include <kiln.hpp>

#include <cstdio>
#include <cstdlib>
#include <functional>
#include <list>
#include <map>
#include <random>

// clang-format off

using namespace kiln;

#define EXPECT(...) \
    ((__VA_ARGS__) ? void() : throw std::logic_error("line " + std::to_string(__LINE__)))

struct Halfway {};

// Entries of every kind as texts, whose keys sort as the entries do.
using Rows = std::map<std::string, std::string>;

// What was dropped is made anew at once, with another number.
struct State {
    Collection coll{};
    Container container{};
    Index index{};
    Rows pairs;
    std::map<uint64_t, int64_t> records; // the value of their one field
};

static std::string
text(uint64_t id)
{
    return std::to_string(1000000 + id);
}

static std::string
text(int64_t value)
{
    return std::to_string(2000000 + value);
}

// A loop of any kind that is under way, and what the model knows of it.
struct Walk {
    std::function<std::optional<Rows::value_type>()> step;
    std::function<Rows(const State &)> rows;
    std::shared_ptr<Cursor> cursor; // of a collection
    bool descends = false;
    std::optional<std::string> place;

    // False at the end.
    bool goes_on(const State &state)
    {
        Rows all = rows(state);
        auto at = descends ? (place ? all.lower_bound(*place) : all.end())
                           : (place ? all.upper_bound(*place) : all.begin());
        auto got = step();
        EXPECT(got.has_value() == (at != (descends ? all.begin() : all.end())));
        if (got) {
            EXPECT(*got == *(descends ? --at : at));
            place = got->first;
        }
        return got.has_value();
    }
};

// The steps of a range-based for, one at a call.
template <class AnyCursor, class Read>
static auto
steps_of(std::shared_ptr<AnyCursor> cursor, Read read)
{
    using Iterator = typename AnyCursor::iterator;
    return [=, at = std::optional<Iterator>()]() mutable -> std::optional<Rows::value_type> {
        at = at ? ++*at : cursor->begin();
        if (*at == cursor->end())
            return std::nullopt;
        return read(*at);
    };
}

class Run {
public:
    explicit Run(uint64_t seed) : random_(seed)
    {
        field_ = txn_.define_field("n", KILN_INT);
        state_.coll = txn_.collection("c", KILN_COLL_CREATE);
        state_.container = txn_.define_container("r");
        state_.index = txn_.define_index("i", state_.container, {field_});
        txn_.commit();
        committed_ = read_ = state_;
        reader_ = db_.begin_read();
        txn_ = db_.begin_write();
    }

    void move()
    {
        static const std::pair<void (Run::*)(), size_t> moves[] = {
            {&Run::put, 12}, {&Run::erase, 3}, {&Run::merge, 3}, {&Run::batches, 3},
            {&Run::write_record, 14}, {&Run::open_loop, 8}, {&Run::step_loop, 25},
            {&Run::use_cursor, 5}, {&Run::set_savepoint, 6}, {&Run::end_savepoint, 7},
            {&Run::try_in_vain, 3}, {&Run::drop, 1}, {&Run::end, 2}, {&Run::renew, 2},
            {&Run::read_on, 6}};
        size_t lot = draw(100);
        for (const auto &[member, percent] : moves) {
            if (lot < percent)
                return (this->*member)();
            lot -= percent;
        }
    }

private:
    size_t draw(size_t below) { return random_() % below; }
    bool chance(size_t one_in = 2) { return draw(one_in) == 0; }
    int64_t number() { return static_cast<int64_t>(draw(8)); }
    std::string key()
    {
        std::string made(1 + draw(3), '\0');
        for (char &each : made)
            each = "\0ab\xff"[draw(4)];
        return made;
    }
    std::string value()
    {
        size_t size = chance(8) ? 5000 : draw(4);
        return std::string(size, static_cast<char>(draw(128)));
    }
    Range range()
    {
        if (chance())
            return chance() ? Range{} : Range::prefix(key().substr(0, 1));
        std::string one = key(), other = key();
        return Range::between(std::min(one, other), std::max(one, other));
    }
    static Rows within(const Rows &rows, const Range &bounds)
    {
        return Rows(rows.lower_bound(bounds.low.value_or("")),
                    bounds.high ? rows.lower_bound(*bounds.high) : rows.end());
    }

    // ---- loops

    Walk pairs_loop(Transaction &txn, Collection coll, Order order)
    {
        Walk walk;
        Range bounds = range();
        walk.cursor = std::make_shared<Cursor>(txn.scan(coll, bounds, order));
        walk.step = steps_of(walk.cursor, [cursor = walk.cursor, asks = chance()](auto at) {
            Entry entry = asks ? cursor->entry() : *at;
            return Rows::value_type(entry.key, entry.value);
        });
        walk.rows = [=](const State &now) {
            return now.coll == coll ? within(now.pairs, bounds) : Rows();
        };
        return walk;
    }
    Walk records_loop(Transaction &txn, Container container, Order order)
    {
        Walk walk;
        auto read = [field = field_](auto at) {
            return Rows::value_type(text((*at).id), text((*at).record.at(field).integer()));
        };
        walk.step = steps_of(std::make_shared<RecordCursor>(txn.scan(container, order)), read);
        walk.rows = [=](const State &now) {
            Rows rows;
            for (const auto &[id, n] : now.records)
                rows[text(id)] = text(n);
            return now.container == container ? rows : Rows();
        };
        return walk;
    }
    Walk index_loop(Transaction &txn, Index index, Order order)
    {
        Walk walk;
        int64_t low = number() - 3;
        auto cursor = txn.scan(index, IndexRange().at_least(low).below(low + 6), order);
        walk.step = steps_of(std::make_shared<IndexCursor>(std::move(cursor)), [](auto at) {
            return Rows::value_type(text((*at).values.at(0).integer()) + text((*at).id), "");
        });
        walk.rows = [=](const State &now) {
            Rows rows;
            for (const auto &[id, n] : now.records)
                if (now.index == index && n >= low && n < low + 6)
                    rows[text(n) + text(id)];
            return rows;
        };
        return walk;
    }
    Walk loop(Transaction &txn, const State &state, size_t kind)
    {
        Order order = chance() ? Order::descending : Order::ascending;
        Walk walk = kind == 1   ? records_loop(txn, state.container, order)
                    : kind == 2 ? index_loop(txn, state.index, order)
                                : pairs_loop(txn, state.coll, order);
        walk.descends = order == Order::descending;
        return walk;
    }
    // One of the loops makes a step, and is the last of the list then unless it has ended.
    bool step(std::list<Walk> &loops, const State &state)
    {
        if (loops.empty())
            return false;
        auto chosen = std::next(loops.begin(), static_cast<long>(draw(loops.size())));
        loops.splice(loops.end(), loops, chosen);
        bool goes_on = chosen->goes_on(state);
        if (!goes_on)
            loops.pop_back();
        return goes_on;
    }
    void open_loop()
    {
        loops_.push_back(loop(txn_, state_, draw(4)));
        if (loops_.size() > 5)
            loops_.pop_front();
    }
    void step_loop() { step(loops_, state_); }
    // The body of a loop erases its entry, or seeks: the loop goes on behind what that has found.
    void use_cursor()
    {
        if (!step(loops_, state_) || !loops_.back().cursor)
            return;
        Walk &walk = loops_.back();
        if (chance()) {
            walk.cursor->erase();
            state_.pairs.erase(*walk.place);
            return;
        }
        Rows rows = walk.rows(state_);
        std::string to = key();
        auto at = walk.descends ? rows.upper_bound(to) : rows.lower_bound(to);
        bool there = walk.descends ? walk.cursor->seek_before(to) : walk.cursor->seek(to);
        EXPECT(there == (at != (walk.descends ? rows.begin() : rows.end())));
        if (there)
            walk.place = (walk.descends ? --at : at)->first;
        else
            walk.rows = [](const State &) { return Rows(); };
        if (there && !walk.goes_on(state_)) // at once: a rollback would take the seek back
            loops_.pop_back();
    }
    void read_on()
    {
        if (reader_loops_.size() < 3)
            reader_loops_.push_back(loop(reader_, read_, draw(4)));
        step(reader_loops_, read_);
    }
    void compare(Transaction &txn, const State &state)
    {
        EXPECT(txn.count(state.coll) == state.pairs.size());
        EXPECT(txn.count(state.index) == state.records.size());
        for (size_t kind = 0; kind < 3; kind++)
            for (Walk walk = loop(txn, state, kind); walk.goes_on(state);) {}
    }

    // ---- writes

    void put()
    {
        std::string to = key(), from = key(), &stored = state_.pairs[to] = value();
        txn_.put(state_.coll, to, stored);
        if (auto borrowed = txn_.view(state_.coll, from)) {
            txn_.append(state_.coll, to, *borrowed);
            stored += std::string(state_.pairs.at(from));
        }
    }
    void erase()
    {
        std::string one = key();
        EXPECT(txn_.erase(state_.coll, one) == (state_.pairs.erase(one) == 1));
        if (chance(3)) {
            Range bounds = range();
            Rows gone = within(state_.pairs, bounds);
            EXPECT(txn_.erase_range(state_.coll, bounds) == gone.size());
            for (const auto &pair : gone)
                state_.pairs.erase(pair.first);
        }
    }
    void merge()
    {
        std::string to = key(), from = key();
        try {
            std::string made;
            txn_.merge(state_.coll, to, [&](std::optional<std::string_view> old) {
                EXPECT(old ? *old == state_.pairs.at(to) : state_.pairs.count(to) == 0);
                made = txn_.get(state_.coll, from).value_or("none");
                EXPECT(made == (state_.pairs.count(from) ? state_.pairs.at(from) : "none"));
                return chance() ? made : throw Halfway();
            });
            state_.pairs[to] = made;
        } catch (const Halfway &) {
        }
    }
    void batches()
    {
        std::vector<std::pair<std::string, std::string>> pairs(draw(12));
        std::vector<std::string> keys;
        for (auto &pair : pairs) {
            pair = {key(), value()};
            state_.pairs[pair.first] = pair.second;
            keys.push_back(key());
        }
        txn_.put_many(state_.coll, pairs);
        try {
            txn_.get_many(state_.coll, keys, [&](size_t i, std::optional<std::string_view> got) {
                EXPECT(got ? *got == state_.pairs.at(keys[i]) : state_.pairs.count(keys[i]) == 0);
                return chance(8) ? throw Halfway() : !chance(8);
            });
        } catch (const Halfway &) {
        }
    }
    void write_record()
    {
        auto &records = state_.records;
        int64_t n = number();
        if (records.size() <= draw(20)) {
            records[txn_.add(state_.container, Record{{field_, n}})] = n;
            return;
        }
        auto chosen = std::next(records.begin(), static_cast<long>(draw(records.size())));
        if (chance(3)) {
            EXPECT(txn_.erase(state_.container, chosen->first));
            records.erase(chosen);
        } else if (chance()) {
            txn_.update(state_.container, chosen->first, Record{{field_, chosen->second = n}});
        } else {
            txn_.patch(state_.container, chosen->first, Patch().increment(field_, n - 4));
            chosen->second += n - 4;
        }
    }

    // ---- savepoints, drops and ends

    void set_savepoint()
    {
        guards_.push_back(txn_.savepoint());
        saved_.emplace_back(&guards_.back(), state_);
    }
    void end_savepoint()
    {
        if (guards_.empty())
            return;
        auto guard = std::prev(guards_.end(), chance(3) ? 1 + long(draw(guards_.size())) : 1);
        auto set = saved_.begin();
        while (set != saved_.end() && set->first != &*guard)
            ++set;
        size_t how = draw(3); // the third is left to the destructor
        try {
            if (how < 2)
                how == 0 ? guard->release() : guard->rollback();
            EXPECT(how == 2 || set != saved_.end());
        } catch (const Error &error) {
            EXPECT(error.status() == KILN_STATE && set == saved_.end());
        }
        if (how != 0 && set != saved_.end())
            state_ = set->second;
        saved_.erase(set, saved_.end());
        guards_.erase(guard);
    }
    void try_in_vain()
    {
        try {
            Savepoint guard = txn_.savepoint();
            txn_.add(state_.container, Record{{field_, number()}});
            txn_.clear(state_.coll);
            throw Halfway();
        } catch (const Halfway &) {
        }
    }
    void drop()
    {
        if (chance()) {
            txn_.drop(state_.coll);
            state_.coll = txn_.collection("c", KILN_COLL_CREATE);
            state_.pairs.clear();
            return;
        }
        if (chance()) {
            txn_.drop(state_.container);
            state_.container = txn_.define_container("r");
            state_.records.clear();
        } else {
            txn_.drop(state_.index);
        }
        state_.index = txn_.define_index("i", state_.container, {field_});
    }
    // The guards of savepoints outlive their transaction.
    void end()
    {
        compare(txn_, state_);
        if (chance(4)) {
            txn_.abort();
            state_ = committed_;
        } else {
            txn_.commit();
            committed_ = state_;
        }
        loops_.clear();
        saved_.clear();
        txn_ = db_.begin_write();
    }
    void renew()
    {
        compare(reader_, read_);
        reader_.renew();
        read_ = committed_;
    }

    std::mt19937_64 random_;
    Database db_ = Database::in_memory();
    Transaction txn_ = db_.begin_write(), reader_;
    Field field_{};
    State state_, committed_, read_;
    std::list<Walk> loops_, reader_loops_;
    std::list<Savepoint> guards_;
    std::vector<std::pair<const Savepoint *, State>> saved_; // of those that are still set
};

static unsigned long long
setting(const char *name, unsigned long long otherwise)
{
    const char *given = std::getenv(name);
    return given != nullptr && *given != '\0' ? std::strtoull(given, nullptr, 0) : otherwise;
}

int
main()
{
    const auto first = setting("KILN_TEST_SEED", std::random_device()());
    std::printf("KILN_TEST_SEED=%llu\n", first);
    std::fflush(stdout);
    for (auto seed = first; seed - first < setting("KILN_MODEL_RUNS", 20); seed++) {
        int step = 0;
        try {
            for (Run run(seed); step < 1000; step++)
                run.move();
        } catch (const std::exception &error) {
            std::printf("FAULT in move %d: %s\nreplay: KILN_TEST_SEED=%llu KILN_MODEL_RUNS=1\n",
                        step, error.what(), seed);
            return 1;
        }
    }
    return 0;
}
