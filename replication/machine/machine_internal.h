/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_internal.h -- what the files of the state machine share.
 *
 * A failure of the store or of memory is kept in view.rc.  From then on nothing is found and
 * nothing is written, so commands need not ask; the call looks at the end, and aborts (rule 2).
 */
#ifndef REPLICATION_MACHINE_INTERNAL_H
#define REPLICATION_MACHINE_INTERNAL_H

#include <stdatomic.h>

#include "protocol/resp/resp_write.h"
#include "replication/machine/machine_format.h"

#define SPAN(array) ((struct ftk_span){(array), sizeof(array)})
#define SPAN_EMPTY ((struct ftk_span){(const uint8_t *)"", 0})

struct machine {
    bool refuses_unknown;
    struct store *store;
    _Atomic uint64_t reads; /* seeds RANDOMKEY where no entry does */
};

static inline uint64_t
machine__min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Counters of a head that came with a snapshot may be wrong, and must not wrap. */
static inline void
machine__lower(uint64_t *counter, uint64_t by)
{
    *counter -= machine__min(*counter, by);
}

static inline struct ftk_span
machine__string_read(struct ftk_reader *reader)
{
    return ftk_reader_span(reader, ftk_reader_varint(reader));
}

static inline void
machine__string_add(struct ftk_buffer *buffer, struct ftk_span string)
{
    ftk_buffer_varint(buffer, string.size);
    ftk_buffer_add(buffer, string.bytes, string.size);
}

/* ---- machine_view.c: one shard's tables in one transaction ---- */

struct view {
    struct store_txn *txn; /* NULL: none */
    ftk_status rc;
    uint32_t shard;
    uint8_t generation;
    uint32_t heads, colls[TABLES]; /* 0: not opened yet */
    bool nowait;                   /* rule 14 */
    uint64_t nowait_work;          /* what it may still spend */
};

void view__begin(struct view *view, struct store *store, bool write);
void view__begin_nowait(struct view *view, struct store *store, uint64_t work);
/* A view that does not wait fails with FTK_WOULDBLOCK when this is more than it has left;
 * UINT64_MAX always is.  false: the view has failed. */
bool view__spend(struct view *view, uint64_t work);
ftk_status view__commit(struct view *view);        /* aborts if the view has failed */
ftk_status view__abort(struct view *view);         /* returns view->rc */
void view__fail(struct view *view, ftk_status rc); /* FTK_OK is none; the first one stays */
void view__damaged(struct view *view, enum table table);
void view__savepoint(struct view *view);
void view__savepoint_end(struct view *view, bool keep);
void view__turn(struct view *view, uint32_t shard, uint8_t generation);
/* Turn to the shard's present generation. */
void view__head_load(struct view *view, uint32_t shard, struct head *head_out);
void view__head_save(struct view *view, const struct head *head);
void head__encode(const struct head *head, uint8_t bytes_out[HEAD_BYTES]);
bool head__decode(const uint8_t bytes[HEAD_BYTES], struct head *head_out);
void head__position(const struct head *head, struct machine_position *position_out);

/* As the store's calls.  A table that does not exist is empty; TABLES is that of the heads. */
uint32_t table__open(struct view *view, enum table table, bool create); /* 0: there is none */
bool table__get(struct view *view, enum table table, struct ftk_span key,
                struct ftk_span *value_out);
/* A value of exactly `count` u64. */
bool table__get_numbers(struct view *view, enum table table, struct ftk_span key,
                        uint64_t *numbers_out, size_t count);
void table__put(struct view *view, enum table table, struct ftk_span key, struct ftk_span value);
void table__put_numbers(struct view *view, enum table table, struct ftk_span key,
                        const uint64_t *numbers, size_t count);
void table__remove(struct view *view, enum table table, struct ftk_span key);
void table__scan(struct view *view, enum table table, const struct store_range *range,
                 store_each each, void *context);
/* Fill *keys_out with the first keys, at most `count`, that begin with the prefix, as strings. */
size_t table__first(struct view *view, enum table table, struct ftk_span prefix, uint64_t count,
                    struct ftk_buffer *keys_out);
void table__clear(struct view *view, enum table table);
void table__drop(struct view *view, enum table table);
uint64_t table__count(struct view *view, enum table table);

/* ---- machine_overlay.c: what a call has read and changed, in memory ---- */

struct cell {
    struct cell *next, *next_changed;
    uint64_t hash;
    struct ftk_span key, value; /* value.bytes is NULL for an absent key */
    enum table table;
    bool known;  /* `value` is filled */
    bool stored; /* the store has the key */
    bool changed;
};

/* All zero but `view` is empty.  Its memory stays in place until it is released. */
struct overlay {
    struct view *view;
    struct overlay_block *blocks;
    uint8_t *free;
    size_t room, bytes;
    struct cell **buckets;
    size_t bucket_count, cell_count;
    struct cell *changed;
    size_t changed_count;
};

void *overlay__alloc(struct overlay *overlay, size_t size); /* NULL: the view has failed */
/* NULL: there is none and it is not to be created, or the view has failed. */
struct cell *overlay__cell(struct overlay *overlay, enum table table, struct ftk_span key,
                           bool create);
struct cell *overlay__get(struct overlay *overlay, enum table table, struct ftk_span key);
/* The value lies in the overlay's memory.  bytes NULL removes, a cell from overlay__get only. */
void overlay__set(struct overlay *overlay, struct cell *cell, struct ftk_span value);
void overlay__fetch(struct overlay *overlay, enum table table, struct cell **cells, size_t count);
void overlay__flush(struct overlay *overlay);         /* before a scan; the cells stay */
void overlay__trim(struct overlay *overlay);          /* if it is large: flush and release */
void overlay__make_room(struct overlay *overlay);     /* the same if it is full */
bool overlay__is_full(const struct overlay *overlay); /* enough has been fetched ahead */
void overlay__release(struct overlay *overlay);

/* ---- a call ---- */

struct value {
    struct ftk_span bytes; /* in a row only their size */
    uint64_t row;          /* 0: the bytes are here */
};

struct record {
    unsigned encoding; /* RECORD_RAW, RECORD_TEXT or 0 */
    uint64_t version;
    uint64_t due_ms; /* 0: never */
    struct ftk_span tail;
    struct value value;
};

static inline bool
record__is_due(const struct record *record, uint64_t clock_ms)
{
    return record->due_ms != 0 && record->due_ms <= clock_ms;
}

/* A Redis key or an item that has been looked up; good until the overlay is trimmed. */
struct key {
    struct cell *cell; /* NULL: the view has failed */
    struct ftk_span name;
    bool found;
    struct record record; /* zero unless it is found */
};

struct run;

struct command {
    struct request_command public;
    void (*run)(struct run *run);
    int variant; /* tells commands apart that share a function */
};

struct run {
    struct store *store;
    struct view view;
    struct head head;
    struct overlay overlay;
    bool keeps_clients; /* the entry has ENTRY_VERSION_KEEPS */
    bool applying, refuses_unknown;
    uint64_t passed; /* the work that unhurried requests have not paid for */

    /* The entry. */
    uint64_t now_ms; /* what a time to live is measured from */
    uint64_t seed, draws;
    uint64_t entry_work, entry_writes;

    /* The request. */
    struct resp_out out;
    bool heard;     /* somebody waits for the reply */
    bool unhurried; /* one command that is only read: it may pass all keys once */
    bool limited;   /* it may be too much, and can be undone */
    uint64_t work;
    uint64_t referred; /* the bytes that its references hold, or would if it were heard */
    uint64_t fresh;    /* bytes that it has written, of which a reference needs a copy */
    struct ftk_buffer references;
    struct ftk_buffer claimed; /* the rows of its stages, in order */

    /* The command. */
    const struct command *command;
    const struct value *args;
    size_t count;

    /* Of replies that refer to values (machine_reply.c). */
    struct pin *pin;
    bool tracks;            /* some reply of the call is heard */
    struct overlay written; /* chunks that the call has written, and records that are kept */

    struct ftk_buffer arguments, chunk, order, unheard, wanted;
};

/* ---- request.c ---- */

static_assert(REQUEST_KEY_MAX == KEY_MAX, "the server knows which keys will be refused");

struct part {
    enum part_kind kind;
    struct ftk_span bytes; /* the key, the reply, or the encoded arguments */
    uint64_t number;       /* the index, or how many arguments there are */
    bool staged;           /* one of the arguments is */
};

/* Each returns false at what is malformed, and then reader->failed is set, or at the end. */
bool request__head_read(struct ftk_reader *reader, struct request_head *head_out);
bool request__part_read(struct ftk_reader *reader, struct part *part_out);
struct request_argument request__argument_read(struct ftk_reader *reader);

/* ---- machine_text.c ---- */

bool text__is(struct ftk_span text, const char *word);         /* word: small letters; text: any */
bool text__integer(struct ftk_span text, int64_t *number_out); /* only as it would be printed */
/* No more than *steps, which it lowers; at 0 the answer means nothing. */
bool text__glob(struct ftk_span pattern, struct ftk_span text, bool any_case, uint64_t *steps);
void text__sha256(struct ftk_span text, uint8_t digest_out[KEY_DIGEST_BYTES]);

/* ---- machine_float.c ---- */

/* The sum lies in `room`, where `a` may lie too.  Returns the words of an error, or NULL. */
const char *float__add(struct ftk_span a, struct ftk_span b, uint8_t room[FLOAT_TEXT_MAX],
                       struct ftk_span *sum_out, uint64_t *work);

/* ---- machine_value.c: records, rows, trash, stages ---- */

bool record__decode(struct ftk_span bytes, struct record *record_out);
void record__load(struct run *run, enum table table, struct ftk_span stored, struct key *key_out);
/* NULL removes it.  Rows are the caller's business. */
void record__store(struct run *run, struct key *key, const struct record *record);

void value__read(struct view *view, const struct value *value, uint64_t offset, size_t size,
                 uint8_t *bytes_out);
/* The same, and the work is counted. */
void value__load(struct run *run, const struct value *value, uint64_t offset, size_t size,
                 uint8_t *bytes_out);
/* These return a value that a record of the space can hold. */
struct value value__adopt(struct run *run, uint64_t space, const struct value *argument);
struct value value__copy(struct run *run, uint64_t space, const struct value *value);
/* A row is changed in place. */
struct value value__write(struct run *run, uint64_t space, const struct value *value,
                          uint64_t offset, const struct value *argument);
void value__drop(struct run *run, uint64_t space, const struct value *value);
void chunk__key(uint64_t row, uint64_t number, uint8_t key_out[CHUNK_KEY_BYTES]);

void trash__add(struct run *run, enum trash_kind kind, uint64_t id);
void trash__sweep(struct run *run, uint64_t count);

void stage__piece(struct run *run, uint64_t stage, uint64_t offset, struct ftk_span bytes);
/* End the stage.  Its row is trash, which can be read or adopted until the entry ends. */
bool stage__claim(struct run *run, uint64_t stage, struct value *value_out);
void stage__end_all(struct run *run);

/* ---- machine_keys.c: the Redis keys ---- */

struct ftk_span key__stored(struct ftk_span name, uint8_t stored_out[KEY_STORED_MAX]);
/* One that is due is not found.  name.size <= KEY_MAX. */
void key__find(struct run *run, struct ftk_span name, struct key *key_out);
/* The keys of the running command, fetched ahead.  If they are many and `any_order` allows it, they
 * come in the order of the store; equal ones always in their own. */
struct key_list {
    size_t count, at, fetched;
    const uint64_t *order; /* NULL: that of the arguments */
};
struct key_list key__list(struct run *run, bool any_order);
/* Finds the next one and returns which argument it is; 0: there is none, or the run is spent. */
size_t key__next(struct run *run, struct key_list *list, struct key *key_out);
/* Of the record only encoding, due_ms and value count.  A row that it replaces is dropped. */
void key__set(struct run *run, struct key *key, struct record record);
void key__delete(struct run *run, struct key *key);
bool key__changed_since(struct run *run, struct ftk_span name, uint64_t index);
/* Of an item of a scan: false if it is due, or damaged. */
bool key__is_live(struct run *run, struct ftk_span value, struct record *record_out);
void key__sweep(struct run *run, uint64_t count);
void key__flush_all(struct run *run);

/* ---- machine_reply.c ---- */

struct reply_mark {
    size_t bytes, references;
};
struct reply_mark reply__mark(const struct run *run);
void reply__undo(struct run *run); /* the request has been undone, and its reply begins anew */
/* Move a few bytes of text, those from `end` on, back to the mark. */
void reply__move_to(struct run *run, struct reply_mark mark, size_t end);
void reply__array_at(struct run *run, struct reply_mark mark, uint64_t count);
/* A part of the value of the record at `stored` in `table`, as a bulk string. */
void reply__value(struct run *run, enum table table, struct ftk_span stored,
                  const struct value *value, uint64_t offset, uint64_t size);
void reply__key_value(struct run *run, const struct key *key); /* null if it is not found */
/* Of a read: the values of the keys from argument n on, which are looked up as they are taken. */
void reply__later(struct run *run, size_t n);
size_t reply__held_bytes(const struct run *run);
/* Note that a chunk was written; `origin`, unless 0, is a row that has the same chunk. */
void reply__chunk_written(struct run *run, uint64_t row, uint64_t number, uint64_t origin);
void reply__finish(struct run *run, struct machine_reply *reply);
void reply__unpin(struct run *run); /* ends a reading run's transaction, unless replies need it */

/* ---- machine_once.c: the reply table ---- */

bool once__answer(struct run *run, const struct request_head *head); /* false: it is new */
void once__keep(struct run *run, const struct request_head *head);

/* ---- machine_run.c ---- */

void run__want(struct run *run, struct ftk_span request); /* note its keys for run__fetch */
void run__want_stored(struct run *run, enum table table, struct ftk_span stored);
void run__release(struct run *run);
void run__unknown(struct run *run, const char *what);
/* machine_refuse_unknown */ /* all but its view */
void run__fetch(struct run *run);
void run__request(struct run *run, struct ftk_span request, struct machine_reply *reply);
/* The request will be undone and its reply replaced, so a command may end anywhere. */
bool run__is_spent(const struct run *run);
bool run__visit(struct run *run, size_t bytes); /* a scan passes a key; false: it is to stop */
bool run__integer(struct run *run, size_t n, int64_t *number_out); /* false: an error is replied */
void run__syntax_error(struct run *run);
void run__arity_error(struct run *run, const char *name);

/* ---- commands ---- */

const struct command *command__find(struct ftk_span name);
size_t command__key_last(const struct request_command *command, size_t count);
bool command__is_blind(const struct part *part);
uint64_t command__work_bound(const struct part *part);

enum { TIME_SECONDS = 1, TIME_ABSOLUTE = 2 }; /* variants of commands with a time */

void command__get(struct run *run);
void command__set(struct run *run);
void command__setnx(struct run *run);
void command__setex(struct run *run);
void command__getset(struct run *run);
void command__getdel(struct run *run);
void command__getex(struct run *run);
void command__mget(struct run *run);
void command__mset(struct run *run); /* variant: only if none exists */
void command__append(struct run *run);
void command__strlen(struct run *run);
void command__getrange(struct run *run);
void command__setrange(struct run *run);
void command__incr(struct run *run); /* variant: the sign */
void command__incrbyfloat(struct run *run);
void command__lcs(struct run *run);

void command__del(struct run *run);
void command__exists(struct run *run);
void command__type(struct run *run);
void command__rename(struct run *run); /* variant: only to a new name */
void command__copy(struct run *run);
void command__object(struct run *run);
void command__expire(struct run *run);
void command__ttl(struct run *run);
void command__persist(struct run *run);
void command__dbsize(struct run *run);
void command__flush(struct run *run);

void command__keys(struct run *run);
void command__scan(struct run *run);
void command__randomkey(struct run *run);
void command__cluster(struct run *run);

void command__item_get(struct run *run);
void command__item_change(struct run *run);
void command__want_item(struct run *run, struct ftk_span name, struct ftk_span key);
void command__batch(struct run *run);
void command__range(struct run *run);
void command__drop(struct run *run);
void command__collections(struct run *run);
void command__digest(struct run *run);

#endif
