// SPDX-License-Identifier: Apache-2.0
// kiln.hpp -- kiln for C++17 and later; it needs only libkiln.  The manual is kiln.hpp(3).
//
// Conventions
//   - Each member is the call of kiln.h with the like name, and has its contract.
//   - A failure is a kiln::Error.  Plain answers are not: what is absent is an empty optional, what
//     was not done because a key is there, or is not, is `false`.
//   - Handles move and do not copy.  Their destructors close, abort or roll back, and never throw.
//     Use of a handle that is closed, ended or moved from is KILN_STATE.
//   - A Database must outlive its transactions; else it stays open until the process ends.  Cursors
//     and savepoints may outlive their transaction.
//   - A std::string_view or a Value that comes from kiln is borrowed, as long as kiln.h says.
//   - An exception that leaves a callback cancels the call, and is thrown again when that has
//     returned: it never passes through kiln.  Functions in Options are C's and must not throw.
//   - raw() lends the handle of kiln.h, for the calls that have no member here.
#ifndef KILN_HPP
#define KILN_HPP

#if __cplusplus < 201703L
#error "kiln.hpp needs C++17; use kiln.h with earlier standards"
#endif

#include "kiln_values.hpp"

#include <algorithm>

// clang-format off

namespace kiln {

namespace detail {

// Holds the exception of a callback while the frames of kiln are left.
class Barrier {
public:
    // What the callback answers to kiln: not 0 after an exception, or if the function said false.
    template <class Function, class... Arguments>
    int run(Function &&function, Arguments... arguments) noexcept
    {
        try {
            if constexpr (std::is_void_v<std::invoke_result_t<Function, Arguments...>>)
                function(arguments...);
            else if (!function(arguments...))
                return 1;
            return 0;
        } catch (...) {
            if (!thrown_)
                thrown_ = std::current_exception();
            return 1;
        }
    }
    // Behind the call: throws what was held, or for the status; false if the function said false.
    bool finish(kiln_status status) const
    {
        if (thrown_)
            std::rethrow_exception(thrown_);
        return unless(KILN_CANCELED, status);
    }

private:
    std::exception_ptr thrown_;
};

// A function of the program behind a barrier, and the context of the callback that calls it.
template <class Function>
struct Callback : Barrier {
    explicit Callback(Function &called) noexcept : function(called) {}
    template <class... Arguments>
    static int call(void *context, Arguments... arguments) noexcept
    {
        auto *self = static_cast<Callback *>(context);
        return self->run(self->function, arguments...);
    }
    Function &function;
};

inline const char *c_name(const std::string &text)
{
    if (text.find('\0') != std::string::npos)
        throw Error(KILN_INVALID, "a name must not contain a zero byte");
    return text.c_str();
}

struct NoProgress {
    void operator()(uint64_t, uint64_t) const noexcept {}
};

// The savepoints of a transaction, which it shares with their guards.
struct Savepoints {
    kiln_txn *txn = nullptr;    // null once it has ended
    std::vector<uint64_t> open; // their serial numbers, the outermost first
    uint64_t serial = 0;
};

} // namespace detail

// ---- cursors ------------------------------------------------------------------------------------

// The direction in which a loop goes through a cursor.
enum class Order { ascending, descending };

// Borrowed until the cursor moves, the collection is changed, a rollback or a renewal.
struct Entry {
    std::string_view key, value;
};

// A loop begins with the item that the cursor is at, or at one end if it is at none.
// A seek in the loop's direction that finds nothing, before the loop or in it, ends the loop.
class Cursor : public detail::Handle<kiln_cursor, kiln_cursor_close> {
    struct Loop {
        bool step() { return !std::exchange(cursor->beyond_, false) && cursor->step(); }
        Entry entry() const { return cursor->entry(); }
        Cursor *cursor = nullptr;
    };

public:
    using iterator = detail::Iterator<Loop, Entry>;
    explicit Cursor(kiln_cursor *adopted, Order order = Order::ascending) noexcept
        : Handle(adopted), order_(order) {}

    // Each is false when there is no such item.
    bool first() { return moved(kiln_cursor_first(raw())); }
    bool last() { return moved(kiln_cursor_last(raw())); }
    bool next() { return moved(kiln_cursor_next(raw())); }
    bool prev() { return moved(kiln_cursor_prev(raw())); }
    bool step() { return order_ == Order::ascending ? next() : prev(); }
    bool seek(std::string_view to)
    {
        return moved(kiln_cursor_seek(raw(), to.data(), to.size()), order_ == Order::ascending);
    }
    bool seek_before(std::string_view to)
    {
        return moved(kiln_cursor_seek_before(raw(), to.data(), to.size()),
                     order_ == Order::descending);
    }

    Entry entry() const
    {
        kiln_slice its_key, its_value;
        check(kiln_cursor_item(raw(), &its_key, &its_value));
        return {detail::view(its_key), detail::view(its_value)};
    }
    // Does not read the value, which may be too large to be lent.
    std::string_view key() const
    {
        kiln_slice its_key;
        check(kiln_cursor_item(raw(), &its_key, nullptr));
        return detail::view(its_key);
    }
    // A loop goes on with the item that follows.
    void erase() { check(kiln_cursor_delete(raw())); }

    iterator begin()
    {
        kiln_slice its_key;
        kiln_status status = kiln_cursor_item(raw(), &its_key, nullptr);
        loop_ = {this};
        if (status == KILN_NOTFOUND || !detail::unless(KILN_STATE, status))
            return ++iterator(&loop_);
        beyond_ = false; // raw() may have moved it
        return iterator(&loop_);
    }
    iterator end() noexcept { return {}; }

private:
    bool moved(kiln_status status, bool sought_ahead = false)
    {
        beyond_ = sought_ahead && status == KILN_NOTFOUND;
        return detail::found(status);
    }
    Order order_;
    bool beyond_ = false; // a seek has passed the end, where kiln's next step would begin anew
    Loop loop_;
};

// The record is used again by the next move.
struct RecordEntry {
    uint64_t id = 0;
    Record record;
};

// A loop gives the records beyond the cursor's place (kiln_ranges.h).
class RecordCursor : public detail::Handle<kiln_record_cursor, kiln_record_cursor_close> {
public:
    using iterator = detail::Iterator<RecordCursor, const RecordEntry &>;
    explicit RecordCursor(kiln_record_cursor *adopted, Order order = Order::ascending)
        : Handle(adopted), order_(order) {}

    bool first() { return move(kiln_record_cursor_first); }
    bool last() { return move(kiln_record_cursor_last); }
    bool next() { return move(kiln_record_cursor_next); }
    bool prev() { return move(kiln_record_cursor_prev); }
    bool step() { return order_ == Order::ascending ? next() : prev(); }
    // So that the next step gives this id, or the nearest beyond it.
    void seek(uint64_t id)
    {
        check(kiln_record_cursor_seek(
            raw(), id, order_ == Order::ascending ? KILN_SEEK_BEFORE : KILN_SEEK_BEHIND));
    }
    const RecordEntry &entry() const noexcept { return entry_; }

    iterator begin() { return ++iterator(this); }
    iterator end() noexcept { return {}; }

private:
    bool move(decltype(kiln_record_cursor_next) *call)
    {
        kiln_record_cursor *cursor = raw();
        return detail::found(call(cursor, &entry_.id, entry_.record.raw()));
    }
    Order order_;
    RecordEntry entry_;
};

// Its values are borrowed until the cursor's next call.
struct IndexEntry {
    uint64_t id = 0;
    Container container{};
    std::vector<Value> values; // one for each part of the index
};

// A loop gives the entries beyond the cursor's place (kiln_ranges.h).
class IndexCursor : public detail::Handle<kiln_index_cursor, kiln_index_cursor_close> {
public:
    using iterator = detail::Iterator<IndexCursor, const IndexEntry &>;
    // Entries have value_count values, at most KILN_INDEX_PARTS_MAX.
    IndexCursor(kiln_index_cursor *adopted, uint32_t value_count, Order order = Order::ascending)
        : Handle(adopted), order_(order)
    {
        if (value_count > KILN_INDEX_PARTS_MAX)
            throw Error(KILN_INVALID, "more values than an index has parts");
        entry_.values.resize(value_count);
    }

    bool first() { return move(kiln_index_cursor_first); }
    bool last() { return move(kiln_index_cursor_last); }
    bool next() { return move(kiln_index_cursor_next); }
    bool prev() { return move(kiln_index_cursor_prev); }
    bool step() { return order_ == Order::ascending ? next() : prev(); }
    // So that the next step gives an entry with these leading values, or the nearest beyond them.
    template <class... Values>
    void seek(const Values &...values)
    {
        const kiln_item items[] = {Value(values).raw()...};
        check(kiln_index_cursor_seek(raw(), items, sizeof...(values),
              order_ == Order::ascending ? KILN_SEEK_BEFORE : KILN_SEEK_BEHIND));
    }
    void aim(const IndexRange &range)
    {
        check(range.with_raw([&](auto *made) { return kiln_index_cursor_aim(raw(), made); }));
    }
    // The place as bytes, with which a cursor of a later transaction gives the next page.
    std::string position() const
    {
        char buffer[KILN_INDEX_POSITION_MAX];
        size_t size = 0;
        check(kiln_index_cursor_position(raw(), buffer, sizeof(buffer), &size));
        return std::string(buffer, size);
    }
    void resume(std::string_view at)
    {
        check(kiln_index_cursor_resume(raw(), at.data(), at.size()));
    }
    const IndexEntry &entry() const noexcept { return entry_; }

    iterator begin() { return ++iterator(this); }
    iterator end() noexcept { return {}; }

private:
    bool move(decltype(kiln_index_cursor_next) *call)
    {
        kiln_item items[KILN_INDEX_PARTS_MAX];
        kiln_container container = 0;
        auto count = static_cast<uint32_t>(entry_.values.size());
        if (!detail::found(call(raw(), &entry_.id, &container, items, count)))
            return false;
        entry_.container = Container{container};
        for (uint32_t i = 0; i < count; i++)
            entry_.values[i] = Value(items[i]);
        return true;
    }
    Order order_;
    IndexEntry entry_;
};

// ---- savepoints ---------------------------------------------------------------------------------

// Rolls back when it goes, unless it was released.  Its end is also that of the savepoints that
// were set after it.  It must not go inside a callback of its transaction.
class [[nodiscard]] Savepoint {
public:
    Savepoint(Savepoint &&) noexcept = default;
    Savepoint &operator=(Savepoint &&) = delete;
    ~Savepoint()
    {
        if (is_open())
            finish(kiln_savepoint_rollback);
    }
    void release() { end(kiln_savepoint_release); }
    void rollback() { end(kiln_savepoint_rollback); }

private:
    friend class Transaction;
    explicit Savepoint(std::shared_ptr<detail::Savepoints> all)
        : all_(std::move(all)), depth_(all_->open.size()), serial_(++all_->serial)
    {
        all_->open.push_back(serial_);
        kiln_status status = kiln_savepoint(all_->txn);
        if (status != KILN_OK)
            all_->open.pop_back();
        check(status);
    }
    bool is_open() const noexcept
    {
        return all_ && all_->txn && depth_ < all_->open.size() && all_->open[depth_] == serial_;
    }
    kiln_status finish(kiln_status (*call)(kiln_txn *)) noexcept
    {
        kiln_status status = KILN_OK;
        while (all_->open.size() > depth_ && (status = call(all_->txn)) == KILN_OK)
            all_->open.pop_back();
        return status;
    }
    void end(kiln_status (*call)(kiln_txn *))
    {
        if (!is_open())
            throw Error(KILN_STATE, "the savepoint has ended");
        check(finish(call));
    }
    std::shared_ptr<detail::Savepoints> all_;
    size_t depth_;
    uint64_t serial_;
};

// ---- transactions -------------------------------------------------------------------------------

struct Compression : kiln_compression_info {
    Compression() noexcept { kiln_compression_info_init(this); }
    // plain_space_bytes / stored_space_bytes, or 1 if nothing is stored.
    double ratio() const noexcept
    {
        if (stored_space_bytes == 0)
            return 1;
        return static_cast<double>(plain_space_bytes) / static_cast<double>(stored_space_bytes);
    }
};

// The result of Transaction::commit_async.  It may outlive its database.
class Receipt : public detail::Handle<kiln_receipt, kiln_receipt_free> {
public:
    explicit Receipt(kiln_receipt *adopted = nullptr) noexcept : Handle(adopted) {}
    // False if there is no result within the time.  Throws the error of a commit that has failed.
    bool wait(uint32_t timeout_ms = UINT32_MAX) const
    {
        return detail::unless(KILN_WOULDBLOCK, kiln_receipt_wait(raw(), timeout_ms));
    }
};

// Aborts when it goes, unless it was committed.  Inside one of its callbacks it must not be moved
// or destroyed, and commit and abort are KILN_STATE.
class [[nodiscard]] Transaction : public detail::Handle<kiln_txn, kiln_txn_abort> {
public:
    explicit Transaction(kiln_txn *adopted = nullptr) noexcept : Handle(adopted) {}
    Transaction(Transaction &&) noexcept = default;
    Transaction &operator=(Transaction &&other) noexcept
    {
        if (this != &other) {
            forget_savepoints();
            raw_ = std::move(other.raw_);
            savepoints_ = std::move(other.savepoints_);
        }
        return *this;
    }
    ~Transaction() { forget_savepoints(); }

    // The transaction has ended, also when this throws.
    void commit()
    {
        raw();
        commit_check(kiln_txn_commit(take()));
    }
    Receipt commit_async()
    {
        raw();
        kiln_receipt *receipt = nullptr;
        commit_check(kiln_txn_commit_async(take(), &receipt));
        return Receipt(receipt);
    }
    void abort() { kiln_txn_abort(take()); }
    // Abort, and throw unless the commits that it has read are confirmed.
    void rollback() { check(kiln_txn_rollback(take())); }
    void renew() { check(kiln_txn_renew(raw())); }
    Transaction clone() { return Transaction(ask<kiln_txn *>(kiln_txn_clone)); }
    uint64_t id() const { return kiln_txn_id(raw()); }
    Savepoint savepoint() { return Savepoint(savepoints()); }

    // ---- collections

    Collection collection(const std::string &name, uint32_t flags = 0)
    {
        return Collection{ask<kiln_coll>(kiln_coll_open, c_name(name), flags)};
    }
    void drop(Collection coll) { check(kiln_coll_drop(raw(), n(coll))); }
    void clear(Collection coll) { check(kiln_coll_clear(raw(), n(coll))); }
    void rename(Collection coll, const std::string &name)
    {
        check(kiln_coll_rename(raw(), n(coll), c_name(name)));
    }

    // The value, borrowed as from kiln_get.
    std::optional<std::string_view> view(Collection coll, std::string_view key)
    {
        kiln_slice value;
        if (!detail::found(kiln_get(raw(), n(coll), key.data(), key.size(), &value)))
            return std::nullopt;
        return detail::view(value);
    }
    // A copy of the value, whatever its size.
    std::optional<std::string> get(Collection coll, std::string_view key)
    {
        char copy[KILN_KEY_MAX]; // a key that is borrowed lasts one call, and there may be three
        if (key.size() <= sizeof(copy))
            key = {copy, key.copy(copy, sizeof(copy))};
        kiln_slice value;
        kiln_status status = kiln_get(raw(), n(coll), key.data(), key.size(), &value);
        if (status == KILN_TOOBIG)
            return get_large(coll, key);
        if (!detail::found(status))
            return std::nullopt;
        return std::string(detail::view(value));
    }
    void put(Collection coll, std::string_view key, std::string_view value)
    {
        check(put_with(coll, key, value, KILN_PUT_REPLACE));
    }
    // False when the key is there already.
    bool insert(Collection coll, std::string_view key, std::string_view value)
    {
        return detail::unless(KILN_EXISTS, put_with(coll, key, value, KILN_PUT_INSERT));
    }
    bool erase(Collection coll, std::string_view key)
    {
        return detail::found(kiln_delete(raw(), n(coll), key.data(), key.size()));
    }
    // The number of keys, unless there were more than about 10,000.  Counting those reads them
    // while other writers wait; call count first if you need that.
    std::optional<uint64_t> erase_range(Collection coll, const Range &range)
    {
        constexpr uint64_t counted_keys = 10000;
        kiln_slice low = detail::slice_if(range.low), high = detail::slice_if(range.high);
        if (ask<uint64_t>(kiln_range_estimate, n(coll), low, high) <= counted_keys)
            return ask<uint64_t>(kiln_delete_range, n(coll), &low, &high);
        check(kiln_delete_range(raw(), n(coll), &low, &high, nullptr));
        return std::nullopt;
    }
    uint64_t count(Collection coll) { return ask<uint64_t>(kiln_coll_count, n(coll)); }
    uint64_t count(Collection coll, const Range &range)
    {
        kiln_slice low = detail::slice_if(range.low), high = detail::slice_if(range.high);
        return ask<uint64_t>(kiln_range_count, n(coll), &low, &high);
    }
    // flags: KILN_CURSOR_SCAN.
    Cursor scan(Collection coll, const Range &range = {}, Order order = Order::ascending,
                uint32_t flags = 0)
    {
        Cursor cursor(ask<kiln_cursor *>(kiln_cursor_open, n(coll), flags), order);
        if (range.low || range.high)
            check(kiln_cursor_bounds(cursor.raw(), detail::slice_if(range.low),
                                     detail::slice_if(range.high)));
        return cursor;
    }

    // A container of pairs, such as a std::map, whose members can be seen as string_view.
    template <class Pairs>
    void put_many(Collection coll, const Pairs &pairs)
    {
        std::vector<kiln_slice> keys, values;
        for (auto &&pair : pairs) {
            static_assert(std::is_lvalue_reference_v<decltype(pair)>, "the pairs must be stored");
            const auto &[key, value] = pair;
            keys.push_back(detail::slice(key));
            values.push_back(detail::slice(value));
        }
        check(kiln_put_many(raw(), n(coll), keys.data(), values.data(), keys.size(),
                            KILN_PUT_REPLACE, nullptr));
    }
    // each(size_t index, std::optional<std::string_view> value) is called in any order.  If it
    // returns false the call stops, and returns false.
    template <class Keys, class Each>
    bool get_many(Collection coll, const Keys &keys, Each &&each)
    {
        std::vector<kiln_slice> slices;
        for (auto &&key : keys) {
            static_assert(std::is_lvalue_reference_v<decltype(key)>, "the keys must be stored");
            slices.push_back(detail::slice(key));
        }
        auto lend = [&](size_t at, kiln_slice value) { return each(at, view_if(value)); };
        detail::Callback callback(lend);
        Calling calling(*this);
        return callback.finish(kiln_get_many(raw(), n(coll), slices.data(), slices.size(),
                                             decltype(callback)::call, &callback));
    }

    // Returns the new size.
    uint64_t append(Collection coll, std::string_view key, std::string_view more)
    {
        kiln_slice bytes = detail::slice(more);
        return ask<uint64_t>(kiln_value_append, n(coll), key.data(), key.size(), &bytes);
    }
    int64_t counter_add(Collection coll, std::string_view key, int64_t delta)
    {
        return ask<int64_t>(kiln_counter_add, n(coll), key.data(), key.size(), delta);
    }
    // std::nullopt stands for an absent key.  False when the key has another value.
    bool compare_swap(Collection coll, std::string_view key,
                      std::optional<std::string_view> expected,
                      std::optional<std::string_view> desired)
    {
        kiln_slice from = detail::slice_if(expected), to = detail::slice_if(desired);
        return detail::unless(
            KILN_CONFLICT, kiln_compare_swap(raw(), n(coll), key.data(), key.size(), &from, &to));
    }
    // change(std::optional<std::string_view> old) returns the new value as a string, or an optional
    // one that is empty to remove the key.
    template <class Change>
    void merge(Collection coll, std::string_view key, Change &&change)
    {
        std::optional<std::string> result;
        auto replace = [&](kiln_slice *value) {
            result = change(view_if(*value));
            *value = detail::slice_if(result);
        };
        detail::Callback callback(replace);
        Calling calling(*this);
        callback.finish(kiln_merge(raw(), n(coll), key.data(), key.size(),
                                   decltype(callback)::call, &callback));
    }

    // ---- the dictionary: define_x makes what is not there, x finds it or is KILN_NOTFOUND

    Field define_field(const std::string &name, kiln_type type)
    {
        return Field{ask<kiln_field>(kiln_field_define, c_name(name), type)};
    }
    // The field for one container's records.  It is local if the shared one has another type, or
    // with KILN_FIELD_LOCAL.
    Field define_field(Container in, const std::string &name, kiln_type type, uint32_t flags = 0)
    {
        return Field{
            ask<kiln_field>(kiln_container_field_define, n(in), c_name(name), type, flags)};
    }
    Container define_container(const std::string &name)
    {
        return Container{ask<kiln_container>(kiln_container_define, c_name(name))};
    }
    // flags: KILN_UNIQUE, KILN_BACKGROUND.
    Index define_index(const std::string &name, Container of, const std::vector<IndexPart> &parts,
                       uint32_t flags = 0)
    {
        std::vector<std::vector<kiln_field>> groups(parts.size());
        std::vector<kiln_index_part> made;
        for (const IndexPart &part : parts) {
            if (part.path.size() == 0)
                throw Error(KILN_INVALID, "the path of a part is empty");
            std::vector<kiln_field> &path = groups[made.size()];
            uint32_t last = part.path.size() - 1;
            for (uint32_t i = 0; i < last; i++)
                path.push_back(part.path.data()[i].field);
            made.push_back({part.path.data()[last].field, path.data(), last, part.flags, {}});
        }
        kiln_index_options options;
        kiln_index_options_init(&options);
        options.name = c_name(name);
        options.container = n(of);
        options.parts = made.data();
        options.part_count = static_cast<uint32_t>(made.size());
        options.flags = flags;
        return Index{ask<kiln_index>(kiln_index_define, &options)};
    }
    Field field(const std::string &name)
    {
        kiln_field number = 0;
        kiln_type type;
        check(kiln_field_find(raw(), c_name(name), &number, &type));
        return Field{number};
    }
    // The container's local field, or else the shared one.
    Field field(Container in, const std::string &name)
    {
        kiln_field number = 0;
        check(kiln_container_field_find(raw(), n(in), c_name(name), &number, nullptr));
        return Field{number};
    }
    Container container(const std::string &name)
    {
        return Container{ask<kiln_container>(kiln_container_find, c_name(name))};
    }
    Index index(const std::string &name)
    {
        return Index{ask<kiln_index>(kiln_index_find, c_name(name))};
    }
    std::string name(Field of)
    {
        char buffer[KILN_NAME_MAX + 1];
        check(kiln_field_name(raw(), n(of), buffer, sizeof(buffer)));
        return buffer;
    }
    void drop(Field which) { check(kiln_field_drop(raw(), n(which))); }
    void drop(Container which) { check(kiln_container_drop(raw(), n(which))); }
    void drop(Index which) { check(kiln_index_drop(raw(), n(which))); }
    void keep_versions(Container of) { check(kiln_container_keep_versions(raw(), n(of), 0)); }

    // ---- compression.  mode: KILN_COMPRESS_*; measure: KILN_MEASURE_*.

    void compress(Collection coll, uint32_t mode = KILN_COMPRESS_ON)
    {
        check(kiln_coll_compress(raw(), n(coll), mode));
    }
    void compress(Container which, uint32_t mode = KILN_COMPRESS_ON)
    {
        check(kiln_container_compress(raw(), n(which), mode));
    }
    // Without a collection: the sum over all that is compressed or being converted.
    Compression compression(Collection of = {}, uint32_t measure = KILN_MEASURE_SAMPLE)
    {
        return ask<Compression>(kiln_coll_compression, n(of), measure);
    }
    Compression compression(Container of, uint32_t measure = KILN_MEASURE_SAMPLE)
    {
        return ask<Compression>(kiln_container_compression, n(of), measure);
    }

    // ---- records.  A version other than 0 is the one that the record must have (KILN_CONFLICT).

    // Returns the id, which kiln chooses where it is 0.
    uint64_t add(Container to, const Record &record, uint64_t record_id = 0)
    {
        check(kiln_record_add(raw(), n(to), record.raw(), &record_id));
        return record_id;
    }
    std::optional<Record> get(Container from, uint64_t record_id)
    {
        std::optional<Record> record(std::in_place);
        if (!get(from, record_id, *record))
            record.reset();
        return record;
    }
    // The same into a record that is used again.
    bool get(Container from, uint64_t record_id, Record &record)
    {
        return detail::found(kiln_record_get(raw(), n(from), record_id, record.raw()));
    }
    // These two return the new version.
    uint64_t update(Container in, uint64_t record_id, const Record &record, uint64_t version = 0)
    {
        check(kiln_record_update_if(raw(), n(in), record_id, record.raw(), &version));
        return version;
    }
    uint64_t patch(Container in, uint64_t record_id, const Patch &changes, uint64_t version = 0)
    {
        std::vector<kiln_edit> edits = changes.raw();
        check(kiln_record_patch(raw(), n(in), record_id, edits.data(), edits.size(), &version));
        return version;
    }
    // True when it was added.
    bool upsert(Container in, uint64_t record_id, const Record &record)
    {
        return ask<bool>(kiln_record_upsert, n(in), record_id, record.raw());
    }
    bool erase(Container from, uint64_t record_id, uint64_t version = 0)
    {
        return detail::found(kiln_record_delete_if(raw(), n(from), record_id, version));
    }
    void flush_records() { check(kiln_records_flush(raw())); }
    uint64_t count(Container of) { return ask<uint64_t>(kiln_container_count, n(of)); }
    RecordCursor scan(Container of, Order order = Order::ascending)
    {
        return RecordCursor(
            ask<kiln_record_cursor *>(kiln_record_cursor_open, n(of), uint64_t{0}), order);
    }

    // ---- indexes

    uint64_t count(Index of, const IndexRange &range = {})
    {
        return range.with_raw(
            [&](auto *made) { return this->ask<uint64_t>(kiln_index_range_count, n(of), made); });
    }
    IndexCursor scan(Index of, const IndexRange &range = {}, Order order = Order::ascending)
    {
        kiln_index_info info;
        info.size = sizeof(info);
        check(kiln_index_describe(raw(), n(of), &info));
        auto open = [&](auto *made) {
            return this->ask<kiln_index_cursor *>(kiln_index_cursor_open_range, n(of), made);
        };
        return IndexCursor(range.with_raw(open), info.part_count, order);
    }

private:
    // Marks the time in which callbacks may run.
    struct Calling {
        explicit Calling(Transaction &txn) noexcept : depth(++txn.calling_) {}
        ~Calling() { depth--; }
        uint32_t &depth;
    };
    template <class Id>
    static uint32_t n(Id number) noexcept { return detail::number(number); }
    static const char *c_name(const std::string &text) { return detail::c_name(text); }
    static std::optional<std::string_view> view_if(kiln_slice value) noexcept
    {
        return value.data != nullptr ? std::optional(detail::view(value)) : std::nullopt;
    }
    // Make a call whose last parameter takes the answer.
    template <class Answer, class Call, class... Arguments>
    Answer ask(Call *call, Arguments... arguments)
    {
        Answer answer{};
        check(call(raw(), arguments..., &answer));
        return answer;
    }
    kiln_status put_with(Collection coll, std::string_view key, std::string_view value,
                         uint32_t flags)
    {
        return kiln_put(raw(), n(coll), key.data(), key.size(), value.data(), value.size(), flags);
    }
    std::string get_large(Collection coll, std::string_view key)
    {
        std::string value(ask<uint64_t>(kiln_value_size, n(coll), key.data(), key.size()), '\0');
        ask<size_t>(kiln_value_read, n(coll), key.data(), key.size(), uint64_t{0}, value.data(),
                    value.size());
        return value;
    }
    void commit_check(kiln_status status)
    {
        has_lost_ = status == KILN_CONFLICT;
        check(status);
    }
    kiln_txn *take()
    {
        if (calling_ != 0)
            throw Error(KILN_STATE, "a transaction cannot end inside one of its callbacks");
        forget_savepoints();
        return raw_.release();
    }
    const std::shared_ptr<detail::Savepoints> &savepoints()
    {
        kiln_txn *txn = raw();
        if (!savepoints_)
            savepoints_ = std::make_shared<detail::Savepoints>();
        savepoints_->txn = txn;
        return savepoints_;
    }
    void forget_savepoints() noexcept
    {
        if (savepoints_)
            savepoints_->txn = nullptr;
    }
    std::shared_ptr<detail::Savepoints> savepoints_;
    uint32_t calling_ = 0;
    friend class Database;
    bool has_lost_ = false; // its commit had a conflict
};

// ---- databases ----------------------------------------------------------------------------------

struct Options : kiln_options {
    Options(uint32_t open_flags = 0) noexcept
    {
        kiln_options_init(this);
        flags = open_flags;
    }
};

// What opens an encrypted database.  Copies share the bytes, and the last one erases them.
class Secret {
public:
    static Secret key_file(const std::string &path)
    {
        Secret secret(detail::c_name(path));
        secret.state_->raw.key_file = secret.state_->bytes.data();
        return secret;
    }
    static Secret passphrase(std::string_view text)
    {
        if (text.find('\0') != std::string_view::npos)
            throw Error(KILN_INVALID, "a passphrase must not contain a zero byte");
        Secret secret(text);
        secret.state_->raw.passphrase = secret.state_->bytes.data();
        return secret;
    }
    static Secret key(std::string_view bytes)
    {
        if (bytes.size() != KILN_SECRET_KEY_BYTES)
            throw Error(KILN_INVALID, "a key must have 32 bytes");
        Secret secret(bytes);
        secret.state_->raw.callback = key_copy;
        secret.state_->raw.context = secret.state_->bytes.data();
        return secret;
    }
    // Calls write(uint8_t *key_out) now, for KILN_SECRET_KEY_BYTES bytes.
    template <class Write>
    static Secret key_from(Write &&write)
    {
        Secret secret = key(std::string(KILN_SECRET_KEY_BYTES, '\0'));
        write(static_cast<uint8_t *>(secret.state_->raw.context));
        return secret;
    }
    // This secret and its fallbacks, followed by one more.
    Secret with_fallback(const Secret &last) const
    {
        Secret secret(std::string_view(state_->bytes.data(), state_->bytes.size() - 1));
        State &state = *secret.state_;
        state.raw.key_file = state_->raw.key_file ? state.bytes.data() : nullptr;
        state.raw.passphrase = state_->raw.passphrase ? state.bytes.data() : nullptr;
        state.raw.callback = state_->raw.callback;
        state.raw.context = state.bytes.data();
        state.fallback = state_->fallback ? Secret(state_->fallback).with_fallback(last).state_
                                          : last.state_;
        state.raw.fallback = &state.fallback->raw;
        return secret;
    }
    // Borrowed, for the options of kiln_restore, kiln_copy and others.
    const kiln_secret *raw() const noexcept { return &state_->raw; }

    Secret(const Secret &) = default; // without a move, no Secret is ever empty
    Secret &operator=(const Secret &) = default;

private:
    struct State {
        ~State()
        {
            for (volatile char &byte : bytes)
                byte = 0;
        }
        kiln_secret raw;
        std::vector<char> bytes; // with a terminating zero
        std::shared_ptr<State> fallback;
    };
    explicit Secret(std::shared_ptr<State> state) noexcept : state_(std::move(state)) {}
    explicit Secret(std::string_view bytes) : state_(std::make_shared<State>())
    {
        kiln_secret_init(&state_->raw);
        state_->bytes.resize(bytes.size() + 1);
        bytes.copy(state_->bytes.data(), bytes.size());
    }
    static kiln_status key_copy(void *key, uint8_t *key_out) noexcept
    {
        std::copy_n(static_cast<const uint8_t *>(key), KILN_SECRET_KEY_BYTES, key_out);
        return KILN_OK;
    }
    std::shared_ptr<State> state_;
};

struct BackupOptions : kiln_backup_options {
    BackupOptions() noexcept { kiln_backup_options_init(this); }
};

class Database : public detail::Handle<kiln_db, kiln_close> {
public:
    explicit Database(kiln_db *adopted = nullptr) noexcept : Handle(adopted) {}
    explicit Database(const std::string &path, const Options &options = {})
    {
        kiln_db *db = nullptr;
        check(kiln_open(detail::c_name(path), &options, &db));
        raw_.reset(db);
    }
    // A new database is encrypted.  A wrong secret is KILN_BAD_SECRET, and so is none.
    Database(const std::string &path, Options options, const Secret &secret)
    {
        options.secret = secret.raw();
        *this = Database(path, options);
    }
    static Database in_memory() { return Database("memory", KILN_MEMORY); }
    // Tells the error that the destructor cannot.  After KILN_STATE the database is still open.
    void close()
    {
        kiln_status status = raw_ ? kiln_close(raw()) : KILN_OK;
        if (status != KILN_STATE)
            static_cast<void>(raw_.release());
        check(status);
    }

    Transaction begin_read() const { return begin(KILN_READ); }
    Transaction begin_stale_read() const { return begin(KILN_READ_STALE); }
    Transaction begin_write(kiln_durability durability = KILN_DURABILITY_DEFAULT) const
    {
        return begin(KILN_WRITE, durability);
    }
    Transaction begin(uint32_t kind, kiln_durability durability = KILN_DURABILITY_DEFAULT,
                      uint32_t timeout_ms = UINT32_MAX) const
    {
        kiln_txn_options options;
        kiln_txn_options_init(&options);
        options.kind = kind;
        options.durability = durability;
        options.timeout_ms = timeout_ms;
        kiln_txn *txn = nullptr;
        check(kiln_txn_begin_with(raw(), &options, &txn));
        return Transaction(txn);
    }
    // Call work(Transaction &) and return what it returns.  A write is committed unless the
    // function throws, or has ended the transaction itself.
    template <class Work>
    auto read(Work &&work) const { return run(begin_read(), work); }
    template <class Work>
    auto write(Work &&work) const { return run(begin_write(), work); }
    // The same in a KILN_CONCURRENT transaction.  It calls `work` again after a conflict of the
    // commit, also of one in `work`, and under the writer lock after KILN_CONFLICTS_MAX of them.
    template <class Work>
    auto write_concurrent(Work &&work, kiln_durability durability = KILN_DURABILITY_DEFAULT) const
    {
        for (int conflicts = 0; conflicts < KILN_CONFLICTS_MAX; conflicts++) {
            Transaction txn = begin(KILN_CONCURRENT, durability);
            try {
                return run(txn, work);
            } catch (const Error &error) {
                if (!txn.has_lost_ || error.status() != KILN_CONFLICT)
                    throw;
            }
        }
        return run(begin_write(durability), work);
    }
    // Owned: close(2) it.
    int receipt_descriptor() const
    {
        int descriptor = -1;
        check(kiln_receipt_descriptor(raw(), &descriptor));
        return descriptor;
    }

    void checkpoint() const { check(kiln_checkpoint(raw())); }
    void change_secret(const Secret &to) const { check(kiln_secret_change(raw(), to.raw())); }
    void refresh() const { check(kiln_refresh(raw())); }
    kiln_stat stat() const
    {
        kiln_stat figures;
        kiln_stat_init(&figures);
        check(kiln_stat_get(raw(), &figures));
        return figures;
    }
    // progress(uint64_t done, uint64_t total) may return false to cancel; then so does the call.
    template <class Progress = detail::NoProgress>
    bool compact(Progress progress = {}) const
    {
        detail::Callback callback(progress);
        return callback.finish(kiln_compact(raw(), decltype(callback)::call, &callback));
    }
    // The same for kiln_erase.
    template <class Progress = detail::NoProgress>
    bool erase(Progress progress = {}) const
    {
        detail::Callback callback(progress);
        return callback.finish(kiln_erase(raw(), decltype(callback)::call, &callback));
    }
    // The same for kiln_settle.
    template <class Progress = detail::NoProgress>
    bool settle(Progress progress = {}) const
    {
        detail::Callback callback(progress);
        return callback.finish(kiln_settle(raw(), decltype(callback)::call, &callback));
    }
    // To a new file.  Returns its manifest, or nothing if progress has canceled it.
    template <class Progress = detail::NoProgress>
    std::optional<kiln_backup_info> backup(const std::string &path, BackupOptions options = {},
                                           Progress progress = {}) const
    {
        detail::Callback callback(progress);
        kiln_backup_info info;
        kiln_backup_info_init(&info);
        options.path = detail::c_name(path);
        options.progress = decltype(callback)::call;
        options.context = &callback;
        if (!callback.finish(kiln_backup(raw(), &options, &info)))
            return std::nullopt;
        return info;
    }

private:
    template <class Txn, class Work>
    static auto run(Txn &&txn, Work &work)
    {
        const auto finish = [&] {
            if (txn)
                txn.commit();
        };
        if constexpr (std::is_void_v<std::invoke_result_t<Work &, Transaction &>>) {
            work(txn);
            finish();
        } else {
            auto result = work(txn);
            finish();
            return result;
        }
    }
};

} // namespace kiln

#endif
