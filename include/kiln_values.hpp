// SPDX-License-Identifier: Apache-2.0
// kiln_values.hpp -- what needs no database: errors, keys, values, records, patches and ranges.
// A part of kiln.hpp, which is the header to include and has the conventions.
#ifndef KILN_VALUES_HPP
#define KILN_VALUES_HPP

#include "kiln.h"

#include <chrono>
#include <exception>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

// clang-format off

namespace kiln {

// ---- errors -------------------------------------------------------------------------------------

// what() has the words of kiln_error_last.
class Error : public std::runtime_error {
public:
    Error(kiln_status status, const char *text, int os_errno = 0)
        : std::runtime_error(text), status_(status), os_errno_(os_errno) {}
    kiln_status status() const noexcept { return status_; }
    int os_errno() const noexcept { return os_errno_; }

private:
    kiln_status status_;
    int os_errno_;
};

// Throws unless the status is KILN_OK; also for calls of kiln.h that are made with raw handles.
inline void
check(kiln_status status)
{
    if (status == KILN_OK)
        return;
    const kiln_error *error = kiln_error_last();
    if (error->status != status)
        throw Error(status, kiln_status_text(status));
    throw Error(status, error->text, error->os_errno);
}

namespace detail {

// As check, where one other status is a plain "no".
inline bool
unless(kiln_status no, kiln_status status)
{
    if (status == no)
        return false;
    check(status);
    return true;
}

inline bool found(kiln_status status) { return unless(KILN_NOTFOUND, status); }

// kiln.h takes NULL data for "absent", which an empty view must not mean.
inline kiln_slice
slice(std::string_view bytes) noexcept
{
    return {bytes.data() != nullptr ? bytes.data() : "", bytes.size()};
}

template <class Text>
kiln_slice
slice_if(const std::optional<Text> &bytes) noexcept
{
    return bytes ? slice(*bytes) : kiln_slice{nullptr, 0};
}

inline std::string_view
view(kiln_slice bytes) noexcept
{
    return {static_cast<const char *>(bytes.data), bytes.size};
}

template <class Id>
constexpr uint32_t number(Id id) noexcept { return static_cast<uint32_t>(id); }

// Owns a handle of kiln.h.  Use of an empty one is KILN_STATE.
template <class Raw, auto Free>
class Handle {
public:
    // Borrowed.
    Raw *raw() const
    {
        if (!raw_)
            throw Error(KILN_STATE, "the handle is closed, ended or moved from");
        return raw_.get();
    }
    explicit operator bool() const noexcept { return raw_ != nullptr; }

protected:
    explicit Handle(Raw *adopted = nullptr) noexcept : raw_(adopted) {}
    struct Deleter {
        void operator()(Raw *owned) const noexcept { Free(owned); }
    };
    std::unique_ptr<Raw, Deleter> raw_;
};

// The input iterator of a source that has step() and entry().  The end has no source.
template <class Source, class Entry>
class Iterator {
public:
    using iterator_category = std::input_iterator_tag;
    using value_type = std::remove_cv_t<std::remove_reference_t<Entry>>;
    using difference_type = std::ptrdiff_t;
    using pointer = void;
    using reference = Entry;

    Iterator() noexcept = default;
    explicit Iterator(Source *source) noexcept : source_(source) {}
    Entry operator*() const { return source_->entry(); }
    Iterator &operator++()
    {
        if (!source_->step())
            source_ = nullptr;
        return *this;
    }
    void operator++(int) { ++*this; }
    bool operator==(const Iterator &other) const noexcept { return source_ == other.source_; }
    bool operator!=(const Iterator &other) const noexcept { return source_ != other.source_; }

private:
    Source *source_ = nullptr;
};

} // namespace detail

// ---- numbers and types --------------------------------------------------------------------------

// The numbers of kiln.h as types of their own; static_cast goes both ways.
enum class Collection : kiln_coll {};
enum class Container : kiln_container {};
enum class Field : kiln_field {};
enum class Index : kiln_index {};

using DateTime = std::chrono::time_point<std::chrono::system_clock, std::chrono::microseconds>;

// Marks a view as KILN_BYTES, where a plain one is KILN_TEXT.
struct Bytes {
    std::string_view data;
};

// ---- keys ---------------------------------------------------------------------------------------

// A part of a key that sorts from high to low.  It holds its value.
template <class T>
struct Descending {
    T value;
};
template <class T>
Descending(T) -> Descending<T>;

// A key that sorts as the tuple of its parts (kiln_keys.h).  Signed and unsigned integers are
// different types of parts: 1 and 1u make different keys.
class Key {
public:
    Key() noexcept { kiln_key_clear(&key_); }

    template <class T>
    Key &add(const T &part, uint32_t flags = 0)
    {
        if constexpr (std::is_same_v<T, bool>)
            check(kiln_key_bool(&key_, part, flags));
        else if constexpr (std::is_floating_point_v<T>)
            check(kiln_key_double(&key_, static_cast<double>(part), flags));
        else if constexpr (std::is_signed_v<T>)
            check(kiln_key_int(&key_, part, flags));
        else if constexpr (std::is_unsigned_v<T>)
            check(kiln_key_uint(&key_, part, flags));
        else if constexpr (std::is_convertible_v<T, DateTime>)
            check(kiln_key_datetime(&key_, DateTime(part).time_since_epoch().count(), flags));
        else if constexpr (std::is_same_v<T, Bytes>)
            check(kiln_key_bytes(&key_, part.data.data(), part.data.size(), flags));
        else
            add_text(part, flags);
        return *this;
    }
    template <class T>
    Key &add(const Descending<T> &part) { return add(part.value, KILN_DESCENDING); }
    // What all texts or bytes that begin so have in common: for Range::prefix.
    Key &add_prefix(std::string_view beginning, uint32_t flags = 0)
    {
        check(kiln_key_prefix(&key_, beginning.data(), beginning.size(), flags));
        return *this;
    }

    operator std::string_view() const noexcept { return detail::view({key_.data, key_.size}); }
    kiln_key *raw() noexcept { return &key_; }

private:
    void add_text(std::string_view text, uint32_t flags)
    {
        check(kiln_key_text(&key_, text.data(), text.size(), flags));
    }
    kiln_key key_;
};

template <class... Parts>
Key
make_key(const Parts &...parts)
{
    Key key;
    (key.add(parts), ...);
    return key;
}

namespace detail {

template <class T>
T
read_scalar(kiln_status (*read)(kiln_slice *, uint32_t, T *), kiln_slice &rest, uint32_t flags)
{
    T value{};
    check(read(&rest, flags, &value));
    return value;
}

template <class T>
struct KeyPart {
    static auto read(kiln_slice &rest, uint32_t flags = 0)
    {
        if constexpr (std::is_same_v<T, bool>) {
            return read_scalar(kiln_key_read_bool, rest, flags);
        } else if constexpr (std::is_same_v<T, double>) {
            return read_scalar(kiln_key_read_double, rest, flags);
        } else if constexpr (std::is_same_v<T, int64_t>) {
            return read_scalar(kiln_key_read_int, rest, flags);
        } else if constexpr (std::is_same_v<T, uint64_t>) {
            return read_scalar(kiln_key_read_uint, rest, flags);
        } else if constexpr (std::is_same_v<T, DateTime>) {
            return DateTime(DateTime::duration(read_scalar(kiln_key_read_datetime, rest, flags)));
        } else {
            static_assert(std::is_same_v<T, std::string> || std::is_same_v<T, Bytes>,
                          "a part is bool, double, int64_t, uint64_t, DateTime, string or Bytes");
            char buffer[KILN_KEY_MAX];
            size_t size = 0;
            check(std::is_same_v<T, Bytes>
                      ? kiln_key_read_bytes(&rest, flags, buffer, sizeof(buffer), &size)
                      : kiln_key_read_text(&rest, flags, buffer, sizeof(buffer), &size));
            return std::string(buffer, size);
        }
    }
};
template <class T>
struct KeyPart<Descending<T>> {
    static auto read(kiln_slice &rest) { return KeyPart<T>::read(rest, KILN_DESCENDING); }
};

} // namespace detail

// The leading parts of a key, as a tuple.  Descending<T> comes as T, and Bytes as std::string.
template <class... Parts>
auto
read_key(std::string_view key)
{
    kiln_slice rest = detail::slice(key);
    // Braces evaluate from left to right.
    return std::tuple<decltype(detail::KeyPart<Parts>::read(rest))...>{
        detail::KeyPart<Parts>::read(rest)...};
}

// The keys in [low, high); a bound that is not there is an open end.
struct Range {
    std::optional<std::string> low, high;

    static Range from(std::string_view key) { return {std::string(key), std::nullopt}; }
    static Range below(std::string_view key) { return {std::nullopt, std::string(key)}; }
    static Range between(std::string_view first, std::string_view end)
    {
        return {std::string(first), std::string(end)};
    }
    static Range prefix(std::string_view beginning)
    {
        size_t last = beginning.find_last_not_of('\xff');
        if (last == std::string_view::npos)
            return from(beginning);
        std::string end(beginning.substr(0, last + 1));
        end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
        return between(beginning, end);
    }
};

// ---- values and records -------------------------------------------------------------------------

// The value of a field, or none.  It borrows its text or bytes, as a string_view does.
class Value {
public:
    Value() noexcept = default;
    Value(std::nullopt_t) noexcept {}
    explicit Value(const kiln_item &item) noexcept : item_(item) {}
    template <class T, std::enable_if_t<std::is_arithmetic_v<T>, int> = 0>
    Value(T number)
    {
        if constexpr (std::is_floating_point_v<T>) {
            item_.type = KILN_DOUBLE;
            item_.real = static_cast<double>(number);
        } else {
            item_.type = std::is_same_v<T, bool> ? KILN_BOOL : KILN_INT;
            item_.integer = static_cast<int64_t>(number);
            if (std::is_unsigned_v<T> && item_.integer < 0)
                throw Error(KILN_TOOBIG, "the number does not fit in a signed 64-bit integer");
        }
    }
    Value(std::string_view words) noexcept : Value(KILN_TEXT, words) {}
    Value(const std::string &words) noexcept : Value(KILN_TEXT, words) {}
    Value(const char *words) noexcept : Value(KILN_TEXT, words) {}
    Value(Bytes any) noexcept : Value(KILN_BYTES, any.data) {}
    // A time that is finer than microseconds is rounded down.
    template <class Duration>
    Value(std::chrono::time_point<std::chrono::system_clock, Duration> time) noexcept
    {
        item_.type = KILN_DATETIME;
        item_.integer = std::chrono::floor<DateTime::duration>(time.time_since_epoch()).count();
    }

    bool has_value() const noexcept { return item_.type != kiln_type{}; }
    kiln_type type() const noexcept { return item_.type; }
    // Of a value that comes from a record.
    Field field() const noexcept { return Field{item_.field}; }
    uint32_t depth() const noexcept { return item_.depth; }

    // Each is KILN_CONSTRAINT for a value of another type.
    int64_t integer() const { return as(KILN_INT).integer; }
    double real() const { return as(KILN_DOUBLE).real; }
    bool boolean() const { return as(KILN_BOOL).integer != 0; }
    std::string_view text() const { return detail::view(as(KILN_TEXT).data); }
    std::string_view bytes() const { return detail::view(as(KILN_BYTES).data); }
    DateTime datetime() const { return DateTime(DateTime::duration(as(KILN_DATETIME).integer)); }

    const kiln_item &raw() const noexcept { return item_; }

private:
    Value(kiln_type kind, std::string_view data) noexcept
    {
        item_.type = kind;
        item_.data = detail::slice(data);
    }
    const kiln_item &as(kiln_type wanted) const
    {
        if (item_.type != wanted)
            throw Error(KILN_CONSTRAINT, has_value() ? "the value has the wrong type" : "no value");
        return item_;
    }
    kiln_item item_{};
};

// A field and which of its occurrences: 0 for the first, KILN_LAST, KILN_EVERY.
struct Step : kiln_step {
    Step(Field name, uint32_t which = 0) noexcept : kiln_step{detail::number(name), which} {}
};

// The way to a field: `name`, `{phone, 1}`, `{address, city}`, `{{order, 2}, price}`.
class Path {
public:
    Path() noexcept = default;
    Path(Field field, uint32_t nth = 0) : Path({Step(field, nth)}) {}
    Path(std::initializer_list<Step> steps)
    {
        for (const Step &step : steps)
            push_back(step);
    }
    void push_back(Step step)
    {
        if (count_ == std::size(steps_))
            throw Error(KILN_TOOBIG, "the path exceeds the maximum nesting depth of groups");
        steps_[count_++] = step;
    }
    const kiln_step *data() const noexcept { return steps_; }
    uint32_t size() const noexcept { return count_; }

private:
    kiln_step steps_[KILN_RECORD_DEPTH_MAX + 1] = {};
    uint32_t count_ = 0;
};

class Patch;

// A record in memory.  Values that it gives are borrowed until it changes.
class Record : public detail::Handle<kiln_record, kiln_record_free> {
public:
    Record()
    {
        kiln_record *made = nullptr;
        check(kiln_record_new(&made));
        raw_.reset(made);
    }
    Record(std::initializer_list<std::pair<Field, Value>> fields) : Record()
    {
        for (const auto &[field, value] : fields)
            add(field, value);
    }
    Record copy() const
    {
        Record made;
        check(kiln_record_copy(made.raw(), raw()));
        return made;
    }
    void clear() { kiln_record_clear(raw()); }
    uint64_t version() const { return kiln_record_version(raw()); }

    // Append a field, or a group with the fields of another record.
    Record &add(Field field, Value value)
    {
        kiln_item item = value.raw();
        item.field = detail::number(field);
        item.depth = 0;
        check(kiln_record_append(raw(), &item, 1));
        return *this;
    }
    Record &add_group(Field field, const Record &members)
    {
        std::vector<kiln_item> items(1);
        items[0].field = detail::number(field);
        items[0].type = KILN_GROUP;
        for (Value member : members.walk()) {
            items.push_back(member.raw());
            items.back().depth++;
        }
        check(kiln_record_append(raw(), items.data(), items.size()));
        return *this;
    }

    std::optional<Value> find(const Path &path) const
    {
        kiln_item item{};
        if (!detail::found(kiln_record_at(raw(), path.data(), path.size(), &item)))
            return std::nullopt;
        return Value(item);
    }
    // As find, but what is not there is KILN_NOTFOUND.
    Value at(const Path &path) const
    {
        kiln_item item{};
        check(kiln_record_at(raw(), path.data(), path.size(), &item));
        return Value(item);
    }
    // All edits or none.
    inline Record &apply(const Patch &patch);

    // A range of all fields in their order; what is in a group follows it and is one deeper.
    class Walk {
    public:
        using iterator = detail::Iterator<Walk, Value>;
        explicit Walk(const Record &record) { kiln_walk_begin(&walk_, record.raw()); }
        iterator begin() { return ++iterator(this); }
        iterator end() noexcept { return {}; }
        bool step() { return detail::found(kiln_walk_next(&walk_, &item_)); }
        Value entry() const noexcept { return Value(item_); }

    private:
        kiln_walk walk_;
        kiln_item item_{};
    };
    Walk walk() const & { return Walk(*this); }
    Walk walk() const && = delete; // the record would be gone before the loop begins
};

// Edits (kiln_edit.h) for Record::apply and Transaction::patch.  It holds copies of its values.
class Patch {
public:
    Patch &set(const Path &path, Value value)
    {
        if (path.size() == 0)
            throw Error(KILN_INVALID, "the path is empty");
        return add(KILN_EDIT_SET, path, Record{{Field{path.data()[path.size() - 1].field}, value}});
    }
    Patch &increment(const Path &path, int64_t by)
    {
        edits_.push_back({KILN_EDIT_INCREMENT, path, std::nullopt, by});
        return *this;
    }
    Patch &remove(const Path &path) { return add(KILN_EDIT_REMOVE, path, std::nullopt); }
    // Several values, or groups: all fields of the record.
    Patch &set_all(const Path &path, const Record &values)
    {
        return add(KILN_EDIT_SET, path, values.copy());
    }
    Patch &insert(const Path &before, const Record &values)
    {
        return add(KILN_EDIT_INSERT, before, values.copy());
    }
    Patch &append(const Record &values, const Path &group = {})
    {
        return add(KILN_EDIT_APPEND, group, values.copy());
    }

    // Borrowed until the patch changes or moves.
    std::vector<kiln_edit> raw() const
    {
        std::vector<kiln_edit> edits;
        edits.reserve(edits_.size());
        for (const Edit &edit : edits_) {
            bool number = edit.number.has_value();
            edits.push_back({edit.kind, edit.path.size(), edit.path.data(),
                             number ? &edit.number.raw() : nullptr, number ? 1u : 0u,
                             edit.values ? edit.values->raw() : nullptr, {}});
        }
        return edits;
    }

private:
    struct Edit {
        uint32_t kind;
        Path path;
        std::optional<Record> values;
        Value number; // of an increment
    };
    Patch &add(uint32_t kind, const Path &path, std::optional<Record> values)
    {
        edits_.push_back({kind, path, std::move(values), {}});
        return *this;
    }
    std::vector<Edit> edits_;
};

inline Record &
Record::apply(const Patch &patch)
{
    std::vector<kiln_edit> edits = patch.raw();
    check(kiln_record_edit(raw(), edits.data(), edits.size()));
    return *this;
}

// ---- indexes ------------------------------------------------------------------------------------

// A part of an index: a field, the path to it, and KILN_DESCENDING or KILN_REQUIRED.
struct IndexPart {
    IndexPart(Field field, uint32_t part_flags = 0) : path(field), flags(part_flags) {}
    IndexPart(const Path &to, uint32_t part_flags) : path(to), flags(part_flags) {}
    Path path;
    uint32_t flags;
};

// Which entries of an index are meant (kiln_index_range).  It holds copies of its values.
//      IndexRange().equal("Oslo").at_least(1990).at_most(1995)
class IndexRange {
public:
    template <class... V>
    IndexRange &equal(const V &...v) { return bound(equal_, 0, 0, v...); }
    template <class... V>
    IndexRange &at_least(const V &...v) { return bound(low_, low_flag, 0, v...); }
    template <class... V>
    IndexRange &above(const V &...v) { return bound(low_, low_flag, low_flag, v...); }
    template <class... V>
    IndexRange &at_most(const V &...v) { return bound(high_, high_flag, 0, v...); }
    template <class... V>
    IndexRange &below(const V &...v) { return bound(high_, high_flag, high_flag, v...); }
    IndexRange &prefix(std::string_view beginning)
    {
        prefix_ = std::string(beginning);
        return *this;
    }

    // Call a function with the range as kiln.h takes it.
    template <class Function>
    auto with_raw(Function &&function) const
    {
        kiln_item items[3][KILN_INDEX_PARTS_MAX];
        kiln_index_range range;
        kiln_index_range_init(&range);
        range.equal = lend(equal_, items[0], range.equal_count);
        range.low = lend(low_, items[1], range.low_count);
        range.high = lend(high_, items[2], range.high_count);
        range.flags = flags_;
        range.prefix = detail::slice_if(prefix_);
        return function(&range);
    }

private:
    static constexpr uint32_t low_flag = KILN_LOW_EXCLUSIVE, high_flag = KILN_HIGH_EXCLUSIVE;
    struct Copy {
        explicit Copy(Value value) : item(value.raw()), data(detail::view(item.data)) {}
        kiln_item item;
        std::string data;
    };
    template <class... V>
    IndexRange &bound(std::vector<Copy> &to, uint32_t mask, uint32_t flags, const V &...values)
    {
        static_assert(sizeof...(V) <= KILN_INDEX_PARTS_MAX, "more values than an index has parts");
        to = {Copy(values)...};
        flags_ = (flags_ & ~mask) | flags;
        return *this;
    }
    static const kiln_item *lend(const std::vector<Copy> &from, kiln_item *to, uint32_t &count)
    {
        for (count = 0; count < from.size(); count++) {
            to[count] = from[count].item;
            to[count].data = detail::slice(from[count].data);
        }
        return count != 0 ? to : nullptr;
    }
    std::vector<Copy> equal_, low_, high_;
    std::optional<std::string> prefix_;
    uint32_t flags_ = 0;
};

} // namespace kiln

#endif
