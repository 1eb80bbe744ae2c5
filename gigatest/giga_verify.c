/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_verify.c -- see giga_verify.h.
 *
 * Why this is a proof.  The container's walk meets every id that the model says is alive, in order,
 * no other, and each record's fields are those of the model.  The walk of an index is strictly
 * ascending, so no entry comes twice; each entry's values are those the model gives for its id; and
 * there are as many entries as records.  So the index holds one entry for every record.  The sums
 * of a hash of (id, names) over both walks agree, as a cross-check of this reasoning.  Nobody
 * writes meanwhile, so the walks see one state, though each has a thread and a transaction of its
 * own.
 */
#include "gigatest/giga_verify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/thread.h"
#include "gigatest/giga_database.h"
#include "gigatest/giga_mix.h"
#include "gigatest/giga_stop.h"

enum walk { WALK_RECORDS, WALK_NAMES, WALK_AGES, WALKS };

/* One walk.  It is its thread's alone until that has ended. */
struct verifier {
    _Alignas(128) struct giga_run *run;
    enum walk walk;
    kiln_txn *txn;
    kiln_record *record;
    struct ftk_thread thread;
    bool threaded, walked;
    uint64_t counted;  /* records or entries, as the database says */
    uint64_t met;      /* by the walk */
    uint64_t shown;    /* of these, on the screen */
    uint64_t alive;    /* records that the model knows, up to the walk's place */
    uint64_t name_sum; /* of a hash of (id, names) */
    uint64_t age_sum;  /* of a hash of (id, age) */
};

__attribute__((format(printf, 2, 3))) static void
finding(struct giga_run *run, const char *format, ...)
{
    va_list arguments;
    char text[GIGA_NOTE_BYTES];
    uint64_t findings;

    pthread_mutex_lock(&run->lock);
    findings = ++run->results.findings;
    pthread_mutex_unlock(&run->lock);
    if (findings > GIGA_FINDINGS_MAX)
        return;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    giga_gauges_note(&run->gauges, text);
}

/* A call that failed is a finding when the bytes are at fault, and a fault of the run otherwise. */
static void
trouble(struct giga_run *run, kiln_status rc, const char *what)
{
    const kiln_error *error = kiln_error_last();
    const char *text = error != NULL && error->text != NULL ? error->text : "";

    if (rc == KILN_CORRUPT || rc == KILN_FOREIGN || rc == KILN_NOTFOUND)
        finding(run, "%s: %s (%s)", what, text, kiln_status_text(rc));
    else
        giga_fail(run, rc, "%s", what);
}

/* Asked now and then. */
static inline bool
stop_at(uint64_t step)
{
    return (step & 1023) == 0 && giga_stop_wanted();
}

static void
show(struct verifier *verifier)
{
    atomic_fetch_add(&verifier->run->gauges.done, verifier->met - verifier->shown);
    verifier->shown = verifier->met;
}

/* Tell the screen now and then; true: stop. */
static inline bool
progress(struct verifier *verifier)
{
    if (verifier->met - verifier->shown < 1024)
        return false;
    show(verifier);
    return giga_stop_wanted();
}

/* The first twelve bytes of a name, filled with zeros, as little-endian numbers. */
struct letters {
    uint64_t head;
    uint32_t tail;
};

static inline struct letters
letters_of(kiln_slice name)
{
    const uint8_t *bytes = name.data;
    size_t size = name.size < GIGA_NAME_BYTES ? name.size : GIGA_NAME_BYTES;
    struct letters letters = {0, 0};

    if (size > 8) {
        letters.head = ftk_get_le64(bytes);
        letters.tail = ftk_get_le32(bytes + size - 4) >> 8 * (GIGA_NAME_BYTES - size);
    } else if (size >= 4) {
        letters.head = ftk_get_le32(bytes) | (uint64_t)ftk_get_le32(bytes + size - 4)
                                                 << 8 * (size - 4);
    } else {
        for (size_t i = 0; i < size; i++)
            letters.head |= (uint64_t)bytes[i] << 8 * i;
    }
    return letters;
}

static inline bool
name_equals(const kiln_item *item, const struct giga_name *name)
{
    return item->type == KILN_TEXT && item->data.size == name->size &&
           memcmp(item->data.data, name->text, name->size) == 0;
}

static uint64_t
bytes_hash(kiln_slice name)
{
    struct letters letters = letters_of(name);

    return (name.size ^ letters.head) * 0xbf58476d1ce4e5b9u ^ letters.tail * 0x94d049bb133111ebu;
}

/* Of what was read, never of what was expected. */
static uint64_t
entry_hash(uint64_t id, kiln_slice last, kiln_slice first)
{
    return giga_mix(id ^ giga_mix(bytes_hash(last) + 3 * bytes_hash(first)));
}

static uint64_t
age_hash(uint64_t id, int64_t age)
{
    return giga_mix(giga_mix(id) + (uint64_t)age);
}

/* ---- the container -------------------------------------------------------------------------- */

static __attribute__((noinline)) void
texts_check(struct giga_run *run, kiln_walk *walk, uint64_t id, const struct giga_state *state)
{
    struct giga_texts texts;
    kiln_item item;

    giga_texts_make(run->names, id, state, &texts);
    for (uint32_t i = 0; i < GIGA_TEXTS; i++)
        if (kiln_walk_next(walk, &item) != KILN_OK || item.field != run->texts[i] ||
            !giga_text_equals(&texts, i, &item))
            finding(run, "record %" PRIu64 ": field %s is missing or wrong", id,
                    giga_text_names[i]);
}

/* The fields "first", "last", "age", those of --text, and no other; false: noted. */
static bool
record_check(struct verifier *verifier, uint64_t id, const struct giga_state *state,
             kiln_item items[3])
{
    struct giga_run *run = verifier->run;
    const kiln_field fields[3] = {run->first, run->last, run->age};
    const struct giga_name *first = &run->names->given[state->given];
    const struct giga_name *last = &run->names->family[state->family];
    kiln_item extra;
    kiln_walk walk;

    kiln_walk_begin(&walk, verifier->record);
    for (uint32_t i = 0; i < 3; i++) {
        if (kiln_walk_next(&walk, &items[i]) != KILN_OK || items[i].field != fields[i]) {
            finding(run, "record %" PRIu64 ": field %" PRIu32 " is missing or wrong", id, i + 1);
            return false;
        }
    }
    if (run->model.plan.text)
        texts_check(run, &walk, id, state);
    if (kiln_walk_next(&walk, &extra) != KILN_NOTFOUND)
        finding(run, "record %" PRIu64 ": has an extra field", id);
    if (!name_equals(&items[0], first) || !name_equals(&items[1], last))
        finding(run, "record %" PRIu64 ": names \"%.*s %.*s\", expected \"%s %s\"", id,
                (int)items[0].data.size, (const char *)items[0].data.data, (int)items[1].data.size,
                (const char *)items[1].data.data, first->text, last->text);
    if (items[2].type != KILN_INT || items[2].integer != (int64_t)state->age)
        finding(run, "record %" PRIu64 ": age %" PRId64 ", expected %" PRIu32, id, items[2].integer,
                state->age);
    return items[0].type == KILN_TEXT && items[1].type == KILN_TEXT;
}

static void
missing_note(struct verifier *verifier, uint64_t id)
{
    verifier->alive++;
    finding(verifier->run, "record %" PRIu64 " is missing", id);
}

/* After a load that came to its end: every id from `id` on that must be there and is below `met`
 * is missing. */
static void
gap_check(struct verifier *verifier, uint64_t id, uint64_t met)
{
    const struct giga_model *model = &verifier->run->model;
    struct giga_state state;

    for (; id < met && !stop_at(id); id++) {
        giga_model_state(model, id, model->round_count, &state);
        if (state.alive)
            missing_note(verifier, id);
    }
}

/* Of a load that did not, the places that it came to say which ids must be there: those between
 * them, up to the count that was planned, may be a million times as many. */
static void
places_check(struct verifier *verifier)
{
    struct giga_run *run = verifier->run;
    struct giga_state state;

    for (uint64_t position = 0;
         position < run->model.loaded && verifier->alive < run->model.loaded && !stop_at(position);
         position++) {
        uint64_t id = giga_model_load(&run->model, position, &state);
        kiln_status rc = kiln_record_get(verifier->txn, run->container, id, verifier->record);

        if (rc == KILN_NOTFOUND) {
            missing_note(verifier, id);
        } else if (rc != KILN_OK) {
            trouble(run, rc, "a record cannot be read");
            return;
        }
    }
}

static void
records_walk(struct verifier *verifier, kiln_record_cursor *cursor)
{
    struct giga_run *run = verifier->run;
    const struct giga_model *model = &run->model;
    bool all_loaded = model->loaded == model->plan.count;
    uint64_t expected = 1;
    uint64_t id;
    kiln_status rc;

    while ((rc = kiln_record_cursor_next(cursor, &id, verifier->record)) == KILN_OK) {
        struct giga_state state;
        kiln_item items[3];

        if (id < expected || id > model->plan.count) {
            finding(run, "record %" PRIu64 " was never loaded, or is out of order", id);
            continue;
        }
        if (all_loaded)
            gap_check(verifier, expected, id);
        expected = id + 1;
        verifier->met++;
        giga_model_state(model, id, model->round_count, &state);
        if (!state.alive) {
            finding(run, "record %" PRIu64 " should not exist", id);
            continue;
        }
        verifier->alive++;
        if (record_check(verifier, id, &state, items)) {
            verifier->name_sum += entry_hash(id, items[1].data, items[0].data);
            verifier->age_sum += age_hash(id, items[2].integer);
        }
        if (progress(verifier))
            return;
    }
    if (rc != KILN_NOTFOUND)
        trouble(run, rc, "the record scan ended early");
    else if (all_loaded)
        gap_check(verifier, expected, model->plan.count + 1);
    else
        places_check(verifier);
}

static void
records_verify(struct verifier *verifier)
{
    struct giga_run *run = verifier->run;
    kiln_record_cursor *cursor;
    uint64_t counted = verifier->counted;
    kiln_status rc = kiln_record_cursor_open(verifier->txn, run->container, 1, &cursor);

    if (rc != KILN_OK) {
        trouble(run, rc, "cannot scan the records");
        return;
    }
    records_walk(verifier, cursor);
    kiln_record_cursor_close(cursor);
    if (!giga_stop_wanted() && (counted != verifier->met || counted != verifier->alive))
        finding(run,
                "the container counts %" PRIu64 " records; found %" PRIu64 ", expected %" PRIu64,
                counted, verifier->met, verifier->alive);
    run->results.objects = verifier->met;
}

/* ---- an index ------------------------------------------------------------------------------- */

/* One entry; the state is the model's. */
static void
name_entry(struct verifier *verifier, uint64_t id, const struct giga_state *state,
           const kiln_item items[2])
{
    struct giga_run *run = verifier->run;
    const struct giga_name *first = &run->names->given[state->given];
    const struct giga_name *last = &run->names->family[state->family];

    verifier->name_sum += entry_hash(id, items[0].data, items[1].data);
    if (!name_equals(&items[0], last) || !name_equals(&items[1], first))
        finding(run,
                "index name: entry of record %" PRIu64 " says \"%.*s, %.*s\", expected "
                "\"%s, %s\"",
                id, (int)items[0].data.size, (const char *)items[0].data.data,
                (int)items[1].data.size, (const char *)items[1].data.data, last->text, first->text);
}

static void
age_entry(struct verifier *verifier, uint64_t id, const struct giga_state *state,
          const kiln_item items[2])
{
    verifier->age_sum += age_hash(id, items[0].integer);
    if (items[0].type != KILN_INT || items[0].integer != (int64_t)state->age)
        finding(verifier->run,
                "index age: entry of record %" PRIu64 " says %" PRId64 ", expected %" PRIu32, id,
                items[0].integer, state->age);
}

enum { PLACE_WORDS = 5 };

struct place { /* of an entry, as numbers in its order: two for each name, or the age; the id */
    uint64_t words[PLACE_WORDS];
};

static bool
place_is_below(const struct place *left, const struct place *right)
{
    for (uint32_t i = 0; i < PLACE_WORDS; i++)
        if (left->words[i] != right->words[i])
            return left->words[i] < right->words[i];
    return false;
}

/* Names longer than any of ours are cut: their entry is a finding anyway. */
static void
place_take(struct place *place, uint64_t id, const kiln_item items[2], bool names)
{
    *place = (struct place){.words[PLACE_WORDS - 1] = id};
    if (!names)
        place->words[0] = (uint64_t)items[0].integer ^ (1ull << 63);
    for (size_t i = 0; names && i < 2 && items[i].type == KILN_TEXT; i++) {
        struct letters letters = letters_of(items[i].data);

        place->words[2 * i] = __builtin_bswap64(letters.head);
        place->words[2 * i + 1] = __builtin_bswap32(letters.tail);
    }
}

/* False: the entry is not to be looked at further. */
static bool
entry_check(struct verifier *verifier, const char *name, uint64_t id, kiln_container container,
            struct giga_state *state_out)
{
    struct giga_run *run = verifier->run;

    if (container != run->container || id < 1 || id > run->model.plan.count) {
        finding(run,
                "index %s: an entry of record %" PRIu64 " in container %" PRIu32
                ", which was not loaded",
                name, id, container);
        return false;
    }
    giga_model_state(&run->model, id, run->model.round_count, state_out);
    if (!state_out->alive) {
        finding(run, "index %s: an entry of record %" PRIu64 ", which should not exist", name, id);
        return false;
    }
    return true;
}

static const char *
index_name(const struct verifier *verifier)
{
    return verifier->walk == WALK_NAMES ? "name" : "age";
}

static kiln_index
index_of(const struct verifier *verifier)
{
    return verifier->walk == WALK_NAMES ? verifier->run->index_name : verifier->run->index_age;
}

static void
index_walk(struct verifier *verifier, kiln_index_cursor *cursor)
{
    struct giga_run *run = verifier->run;
    const char *name = index_name(verifier);
    bool names = verifier->walk == WALK_NAMES;
    struct place places[2];
    kiln_container container;
    kiln_item items[2];
    uint64_t id;
    kiln_status rc;

    while ((rc = kiln_index_cursor_next(cursor, &id, &container, items, 2)) == KILN_OK) {
        struct giga_state state;
        struct place *now = &places[verifier->met & 1];

        place_take(now, id, items, names);
        if (verifier->met > 0 && !place_is_below(&places[(verifier->met - 1) & 1], now))
            finding(run, "index %s: the entry of record %" PRIu64 " is out of order", name, id);
        verifier->met++;
        if (entry_check(verifier, name, id, container, &state))
            (names ? name_entry : age_entry)(verifier, id, &state, items);
        if (progress(verifier))
            return;
    }
    if (rc != KILN_NOTFOUND)
        trouble(run, rc, "an index scan ended early");
}

static void
index_verify(struct verifier *verifier)
{
    kiln_index_cursor *cursor;
    kiln_status rc = kiln_index_cursor_open(verifier->txn, index_of(verifier), NULL, 0, &cursor);

    if (rc != KILN_OK) {
        trouble(verifier->run, rc, "cannot scan an index");
        return;
    }
    index_walk(verifier, cursor);
    kiln_index_cursor_close(cursor);
    verifier->walked = true;
}

/* Both walks have ended. */
static void
index_compare(const struct verifier *index, const struct verifier *records)
{
    if (index->counted != index->met || index->met != records->alive)
        finding(index->run,
                "index %s counts %" PRIu64 " entries; found %" PRIu64 ", expected %" PRIu64,
                index_name(index), index->counted, index->met, records->alive);
    if (index->walk == WALK_NAMES ? index->name_sum != records->name_sum
                                  : index->age_sum != records->age_sum)
        finding(index->run, "index %s and the container have different checksums",
                index_name(index));
}

/* ---- the pages ------------------------------------------------------------------------------ */

static void
on_check_finding(void *context, const char *text)
{
    finding(context, "check: %s", text);
}

static int
on_check_progress(void *context, uint64_t done, uint64_t total)
{
    struct giga_run *run = context;

    atomic_store(&run->gauges.done, done);
    atomic_store(&run->gauges.total, total);
    return giga_stop_wanted();
}

static void
pages_verify(struct giga_run *run)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    uint64_t findings = run->results.findings;
    kiln_status rc;

    options.flags = KILN_CHECK_PAGES; /* records and entries have just been proven */
    options.finding = on_check_finding;
    options.context = run;
    options.progress = on_check_progress;
    options.progress_context = run;
    giga_gauges_stage(&run->gauges, GIGA_STAGE_VERIFY_CHECK, 0, 0);
    rc = kiln_check(run->db, &options);
    if (rc == KILN_OK || rc == KILN_CANCELED || run->results.findings > findings)
        return;
    trouble(run, rc, "the page check failed");
}

/* ---- all of it ------------------------------------------------------------------------------ */

/* Afterwards it has a transaction, or the reason is noted. */
static void
walk_begin(struct verifier *verifier)
{
    struct giga_run *run = verifier->run;
    bool records = verifier->walk == WALK_RECORDS;
    kiln_status rc = records ? kiln_record_new(&verifier->record) : KILN_OK;

    if (rc == KILN_OK)
        rc = kiln_txn_begin(run->db, KILN_READ, &verifier->txn);
    if (rc != KILN_OK) {
        giga_fail(run, rc, "cannot begin a transaction");
        return;
    }
    rc = records ? kiln_container_count(verifier->txn, run->container, &verifier->counted)
                 : kiln_index_count(verifier->txn, index_of(verifier), &verifier->counted);
    if (rc != KILN_OK) {
        trouble(run, rc, records ? "cannot count the records" : "cannot scan an index");
        kiln_txn_abort(verifier->txn);
        verifier->txn = NULL;
    }
}

static void
walk_run(void *context)
{
    struct verifier *verifier = context;

    (verifier->walk == WALK_RECORDS ? records_verify : index_verify)(verifier);
    show(verifier);
    kiln_txn_abort(verifier->txn);
}

static void
contents_verify(struct giga_run *run)
{
    const uint32_t indexes = run->model.plan.indexes;
    const bool wanted[WALKS] = {true, indexes & GIGA_INDEX_NAME, indexes & GIGA_INDEX_AGE};
    struct verifier all[WALKS];
    uint64_t total = 0;

    for (enum walk i = 0; i < WALKS; i++) {
        all[i] = (struct verifier){.run = run, .walk = i};
        if (wanted[i])
            walk_begin(&all[i]);
        total += all[i].counted;
    }
    giga_gauges_stage(&run->gauges, GIGA_STAGE_VERIFY, total, 0);
    for (enum walk i = WALK_NAMES; i < WALKS; i++)
        all[i].threaded =
            all[i].txn != NULL &&
            ftk_thread_start(&all[i].thread, "giga-verify", walk_run, &all[i]) == FTK_OK;
    for (enum walk i = 0; i < WALKS; i++) {
        if (all[i].threaded)
            ftk_thread_join(&all[i].thread);
        else if (all[i].txn != NULL) /* a thread that cannot be had is done without */
            walk_run(&all[i]);
        if (all[i].walked && !giga_stop_wanted() && !giga_failed(run))
            index_compare(&all[i], &all[WALK_RECORDS]);
    }
    run->results.records_checksum = all[WALK_RECORDS].name_sum;
    run->results.index_checksum = all[WALK_NAMES].name_sum;
    kiln_record_free(all[WALK_RECORDS].record);
}

/* A database that cannot be opened because of its bytes is a finding. */
static bool
open_for_verify(struct giga_run *run)
{
    if (giga_database_open(run, false))
        return true;
    if (run->fault.status == KILN_CORRUPT || run->fault.status == KILN_FOREIGN)
        run->results.findings++;
    return false;
}

bool
giga_verify(struct giga_run *run)
{
    uint64_t start_ns = ftk_clock_ns();

    run->results.verify_ran = true;
    atomic_store(&run->gauges.series_ended, true);
    if (open_for_verify(run)) {
        contents_verify(run);
        if (!giga_stop_wanted() && !giga_failed(run))
            pages_verify(run);
    }
    giga_gauges_db(&run->gauges, NULL);
    if (run->db != NULL) {
        kiln_status rc = kiln_close(run->db);

        run->db = NULL;
        if (rc != KILN_OK)
            giga_fail(run, rc, "closing the database failed");
    }
    run->results.verify_seconds = (double)(ftk_clock_ns() - start_ns) / 1e9;
    run->results.verified = !giga_stop_wanted() && !giga_failed(run) && run->results.findings == 0;
    return run->results.verified || giga_stop_wanted();
}
