/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_database.c -- see giga_database.h. */
#include "gigatest/giga_database.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/number.h"
#include "gigatest/giga_device.h"
#include "gigatest/giga_stop.h"

#define META_COLLECTION "gigatest"
#define META_PLAN "options"

/* ---- the collection "gigatest" -------------------------------------------------------------- */

static int
round_key(uint32_t number, char key[32])
{
    return snprintf(key, 32, "round.%04" PRIu32, number);
}

bool
giga_round_read(struct giga_run *run, kiln_txn *txn, uint32_t number, struct giga_round *round)
{
    char key[32];
    int key_size = round_key(number, key);
    kiln_slice value;
    kiln_status rc = kiln_get(txn, run->meta, key, (size_t)key_size, &value);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot read %s of collection " META_COLLECTION, key);
    if (!giga_round_parse(value.data, value.size, round) || round->walked > run->model.plan.count)
        return giga_fail(run, KILN_OK,
                         "%s of collection " META_COLLECTION " was not written by gigatest", key);
    return true;
}

bool
giga_round_write(struct giga_run *run, kiln_txn *txn, uint32_t number,
                 const struct giga_round *round)
{
    char key[32];
    char text[GIGA_PLAN_BYTES];
    int key_size = round_key(number, key);
    int text_size = giga_round_text(round, text);
    kiln_status rc =
        kiln_put(txn, run->meta, key, (size_t)key_size, text, (size_t)text_size, KILN_PUT_REPLACE);

    return rc == KILN_OK ||
           giga_fail(run, rc, "cannot write %s of collection " META_COLLECTION, key);
}

static bool
rounds_read(struct giga_run *run, kiln_txn *txn)
{
    char key[32];
    kiln_slice value;

    for (uint32_t i = 0; i < GIGA_ROUNDS_MAX; i++) {
        kiln_status rc = kiln_get(txn, run->meta, key, (size_t)round_key(i, key), &value);

        if (rc == KILN_NOTFOUND)
            break;
        if (rc != KILN_OK)
            return giga_fail(run, rc, "cannot read %s of collection " META_COLLECTION, key);
        giga_model_round_add(&run->model, GIGA_UPDATE, 0);
        if (!giga_round_read(run, txn, i, &run->model.rounds[i]))
            return false;
    }
    return true;
}

/* ---- plan and dictionary -------------------------------------------------------------------- */

/* As "1,000 of 2,000 objects, --order random ..., 2 rounds of changes". */
static void
there_text(const struct giga_run *run, const struct giga_plan *plan, char *text, size_t text_size)
{
    char loaded[FTK_NUMBER_TEXT_MAX];
    char count[FTK_NUMBER_TEXT_MAX];

    snprintf(text, text_size,
             "%s of %s objects, --order %s --ids %s --index %s --seed %" PRIu64 "%s, %" PRIu32
             " rounds of changes",
             ftk_count_text(loaded, run->model.loaded), ftk_count_text(count, plan->count),
             giga_order_text(plan->order), giga_ids_text(plan->ids),
             giga_indexes_text(plan->indexes), plan->seed,
             plan->compressed ? " --compress"
             : plan->text     ? " --text"
                              : "",
             run->model.round_count);
}

static bool
differs(struct giga_run *run, const char *what, const char *there, const char *here)
{
    char all[256];

    there_text(run, &run->model.plan, all, sizeof(all));
    return giga_fail(run, KILN_OK,
                     "the database in %s was created with %s %s, but this command says %s: omit "
                     "the option, or use another --db; it contains: %s",
                     run->options->db, what, there, here, all);
}

/* What the command line says about the plan must be what the database was made with. */
static bool
plan_agrees(struct giga_run *run, const struct giga_plan *there)
{
    const struct giga_options *options = run->options;
    const struct giga_plan *here = &options->plan;
    char left[FTK_NUMBER_TEXT_MAX];
    char right[FTK_NUMBER_TEXT_MAX];

    if (options->count_given && here->count != there->count)
        return differs(run, "COUNT", ftk_count_text(left, there->count),
                       ftk_count_text(right, here->count));
    if (options->given[GIGA_OPT_SEED] && here->seed != there->seed) {
        snprintf(left, sizeof(left), "%" PRIu64, there->seed);
        snprintf(right, sizeof(right), "%" PRIu64, here->seed);
        return differs(run, "--seed", left, right);
    }
    if (options->given[GIGA_OPT_ORDER] && here->order != there->order)
        return differs(run, "--order", giga_order_text(there->order), giga_order_text(here->order));
    if (options->given[GIGA_OPT_IDS] && here->ids != there->ids)
        return differs(run, "--ids", giga_ids_text(there->ids), giga_ids_text(here->ids));
    if (options->given[GIGA_OPT_INDEX] && here->indexes != there->indexes)
        return differs(run, "--index", giga_indexes_text(there->indexes),
                       giga_indexes_text(here->indexes));
    if (here->compressed && !there->compressed)
        return differs(run, "--compress", "off", "on");
    if (here->text && !there->text)
        return differs(run, "--text", "off", "on");
    return true;
}

/* The rounds that this run adds, and those that the database has seen. */
static bool
rounds_fit(struct giga_run *run)
{
    uint64_t rounds = giga_phases_rounds(run->phases, run->model.plan.count);

    return run->model.round_count + rounds <= GIGA_ROUNDS_MAX ||
           giga_fail(run, KILN_OK,
                     "the phases need %" PRIu64 " rounds over the objects; the limit per "
                     "database is %d, and the one in %s has had %" PRIu32,
                     rounds, GIGA_ROUNDS_MAX, run->options->db, run->model.round_count);
}

static bool
index_define(struct giga_run *run, kiln_txn *txn, const char *name, const kiln_field *fields,
             uint32_t field_count, kiln_index *index_out)
{
    kiln_index_part parts[2] = {{.field = fields[0]}, {.field = fields[field_count - 1]}};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_status rc;

    options.name = name;
    options.container = run->container;
    options.parts = parts;
    options.part_count = field_count;
    rc = kiln_index_define(txn, &options, index_out);
    return rc == KILN_OK || giga_fail(run, rc, "cannot define index %s", name);
}

static bool
dictionary_define(struct giga_run *run, kiln_txn *txn)
{
    uint32_t indexes = run->model.plan.indexes;
    kiln_field names[2];
    kiln_status rc;

    if ((rc = kiln_field_define(txn, "first", KILN_TEXT, &run->first)) != KILN_OK ||
        (rc = kiln_field_define(txn, "last", KILN_TEXT, &run->last)) != KILN_OK ||
        (rc = kiln_field_define(txn, "age", KILN_INT, &run->age)) != KILN_OK)
        return giga_fail(run, rc, "cannot define the fields");
    for (uint32_t i = 0; run->model.plan.text && i < GIGA_TEXTS; i++)
        if ((rc = kiln_field_define(txn, giga_text_names[i], KILN_TEXT, &run->texts[i])) != KILN_OK)
            return giga_fail(run, rc, "cannot define the fields");
    rc = kiln_container_define(txn, "person", &run->container);
    if (rc == KILN_OK && run->model.plan.compressed)
        rc = kiln_container_compress(txn, run->container, KILN_COMPRESS_ON);
    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot define container person");
    names[0] = run->last;
    names[1] = run->first;
    return ((indexes & GIGA_INDEX_NAME) == 0 ||
            index_define(run, txn, "name", names, 2, &run->index_name)) &&
           ((indexes & GIGA_INDEX_AGE) == 0 ||
            index_define(run, txn, "age", &run->age, 1, &run->index_age));
}

/* The first transaction: dictionary, plan. */
static bool
plan_store(struct giga_run *run)
{
    kiln_txn_options txn_options = KILN_TXN_OPTIONS_INIT;
    char text[GIGA_PLAN_BYTES];
    kiln_txn *txn;
    kiln_status rc;
    int size;

    txn_options.kind = KILN_WRITE;
    txn_options.durability = KILN_FULL;
    rc = kiln_txn_begin_with(run->db, &txn_options, &txn);
    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot begin the first transaction");
    giga_model_init(&run->model, &run->options->plan);
    size = giga_plan_text(&run->model.plan, text);
    rc = kiln_coll_open(txn, META_COLLECTION, KILN_COLL_CREATE, &run->meta);
    if (rc == KILN_OK)
        rc = kiln_put(txn, run->meta, META_PLAN, sizeof(META_PLAN) - 1, text, (size_t)size, 0);
    if (rc != KILN_OK || !dictionary_define(run, txn)) {
        kiln_txn_abort(txn);
        return giga_fail(run, rc, "cannot store the options in collection " META_COLLECTION);
    }
    rc = kiln_txn_commit(txn);
    run->made = rc == KILN_OK;
    return run->made || giga_fail(run, rc, "cannot commit the first transaction");
}

static bool
dictionary_find(struct giga_run *run, kiln_txn *txn)
{
    uint32_t indexes = run->model.plan.indexes;
    kiln_type type;
    kiln_status rc;

    if ((rc = kiln_field_find(txn, "first", &run->first, &type)) != KILN_OK ||
        (rc = kiln_field_find(txn, "last", &run->last, &type)) != KILN_OK ||
        (rc = kiln_field_find(txn, "age", &run->age, &type)) != KILN_OK ||
        (rc = kiln_container_find(txn, "person", &run->container)) != KILN_OK)
        return giga_fail(run, rc, "container person or one of its fields does not exist");
    for (uint32_t i = 0; run->model.plan.text && i < GIGA_TEXTS; i++)
        if ((rc = kiln_field_find(txn, giga_text_names[i], &run->texts[i], &type)) != KILN_OK)
            return giga_fail(run, rc, "field %s does not exist", giga_text_names[i]);
    if ((indexes & GIGA_INDEX_NAME) != 0 &&
        (rc = kiln_index_find(txn, "name", &run->index_name)) != KILN_OK)
        return giga_fail(run, rc, "index name does not exist");
    if ((indexes & GIGA_INDEX_AGE) != 0 &&
        (rc = kiln_index_find(txn, "age", &run->index_age)) != KILN_OK)
        return giga_fail(run, rc, "index age does not exist");
    return true;
}

static bool
plan_read(struct giga_run *run, kiln_txn *txn)
{
    struct giga_plan plan;
    kiln_slice value;
    kiln_status rc = kiln_get(txn, run->meta, META_PLAN, sizeof(META_PLAN) - 1, &value);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "collection " META_COLLECTION " holds no options");
    if (!giga_plan_parse(value.data, value.size, &plan))
        return giga_fail(run, KILN_OK,
                         "the options in collection " META_COLLECTION
                         " were not written by gigatest");
    giga_model_init(&run->model, &plan);
    if (!dictionary_find(run, txn) || !rounds_read(run, txn))
        return false;
    rc = kiln_container_count(txn, run->container, &run->model.loaded);
    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot count the records");
    if (run->model.round_count > 0) /* rounds begin after the load has ended */
        run->model.loaded = plan.count;
    if (!plan_agrees(run, &plan) || !rounds_fit(run))
        return false;
    run->made = true;
    return true;
}

/* Another program's: the names of its first collections. */
static bool
not_ours(struct giga_run *run, kiln_txn *txn)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    char names[300] = "";
    size_t used = 0;
    kiln_coll coll = 0;

    while (kiln_coll_next(txn, coll, name, sizeof(name), &coll) == KILN_OK) {
        const char *comma = used > 0 ? ", " : "";

        if (used + strlen(comma) + strlen(name) + sizeof(", ...") > sizeof(names)) {
            snprintf(names + used, sizeof(names) - used, ", ...");
            break;
        }
        used += (size_t)snprintf(names + used, sizeof(names) - used, "%s%s", comma, name);
    }
    return giga_fail(run, KILN_OK,
                     "the database in %s was not created by gigatest: it has the collections %s",
                     run->options->db, names);
}

/* An interrupted creation may leave a database without anything: then the plan is stored now, if
 * the command line has one. */
static bool
plan_find(struct giga_run *run)
{
    kiln_txn *txn;
    bool good;
    kiln_status rc = kiln_txn_begin(run->db, KILN_READ, &txn);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot begin a transaction");
    rc = kiln_coll_open(txn, META_COLLECTION, 0, &run->meta);
    if (rc == KILN_OK) {
        good = plan_read(run, txn);
        kiln_txn_abort(txn);
        return good;
    }
    if (rc == KILN_NOTFOUND) {
        char name[KILN_COLLECTION_NAME_MAX + 1];
        kiln_coll coll;
        bool empty = kiln_txn_id(txn) <= 1 ||
                     kiln_coll_next(txn, 0, name, sizeof(name), &coll) == KILN_NOTFOUND;

        if (!empty)
            not_ours(run, txn);
        kiln_txn_abort(txn);
        if (!empty)
            return false;
        if (run->options->count_given)
            return plan_store(run);
        return giga_fail(
            run, KILN_OK, "the database in %s has no records and no stored options yet%s",
            run->options->db,
            run->options->verify_only ? "" : ": give COUNT and the options again, with --resume");
    }
    giga_fail(run, rc, "cannot open collection " META_COLLECTION);
    kiln_txn_abort(txn);
    return false;
}

/* ---- open and close ------------------------------------------------------------------------- */

static void
kiln_options_fill(const struct giga_options *options, kiln_options *out)
{
    kiln_options_init(out);
    out->flags = KILN_REPLAY_FIRST | (options->no_direct ? KILN_NO_DIRECT_IO : 0);
    out->page_bytes = options->page_bytes;
    out->cache_bytes = options->cache_bytes;
    out->durability = options->durability;
    out->lazy_ms = options->lazy_ms;
    out->rfl_dir = options->rfl_dir;
    /* 0 takes the default: never is a bound that no run reaches, 49 days */
    out->checkpoint_ms = options->checkpoint_ms != 0 ? options->checkpoint_ms : UINT32_MAX;
    if (options->segment_bytes != 0)
        out->rfl_segment_bytes = options->segment_bytes;
    if (options->log_bytes != 0)
        out->rfl_bytes_max = options->log_bytes;
    if (options->dirty_bytes != 0)
        out->dirty_bytes_max = options->dirty_bytes;
    if (options->io_depth != 0)
        out->io_depth = options->io_depth;
}

/* The key of --encrypt.  The manual states it, because the objects are no secret. */
static kiln_status
public_key_write(void *context, uint8_t *key_out)
{
    (void)context;
    for (uint8_t i = 0; i < KILN_SECRET_KEY_BYTES; i++)
        key_out[i] = i;
    return KILN_OK;
}

bool
giga_database_open(struct giga_run *run, bool create)
{
    uint64_t start_ns = ftk_clock_ns();
    const char *key_file = run->options->text[GIGA_OPT_KEY_FILE];
    const kiln_secret secret = {.size = sizeof(secret),
                                .key_file = key_file,
                                .callback = key_file == NULL ? public_key_write : NULL};
    kiln_options options;
    kiln_status rc;

    giga_gauges_stage(&run->gauges, GIGA_STAGE_OPEN, 0, 0);
    kiln_options_fill(run->options, &options);
    options.log = giga_run_log;
    options.log_context = run;
    options.log_level = KILN_LOG_WARNING;
    if (create)
        options.flags |= KILN_CREATE | KILN_EXCLUSIVE;
    if (key_file != NULL || run->options->given[GIGA_OPT_ENCRYPT])
        options.secret = &secret;
    rc = kiln_open(run->options->db, &options, &run->db);
    if (rc == KILN_BAD_SECRET && options.secret == NULL)
        return giga_fail(run, rc, "cannot open the database in %s without --encrypt or --key-file",
                         run->options->db);
    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot %s the database in %s", create ? "make" : "open",
                         run->options->db);
    run->made_here = create;
    snprintf(run->log_dir, sizeof(run->log_dir), "%s", kiln_rfl_dir(run->db));
    giga_gauges_db(&run->gauges, run->db);
    run->results.open_seconds = (double)(ftk_clock_ns() - start_ns) / 1e9;
    return create ? plan_store(run) : plan_find(run);
}

static void
count_objects(struct giga_run *run)
{
    kiln_txn *txn;

    if (kiln_txn_begin(run->db, KILN_READ, &txn) == KILN_OK) {
        kiln_container_count(txn, run->container, &run->results.objects);
        kiln_compression_info_init(&run->results.compression);
        if (run->model.plan.compressed) /* after an error, the report has zeros */
            kiln_container_compression(txn, run->container, KILN_MEASURE_SAMPLE,
                                       &run->results.compression);
        kiln_txn_abort(txn);
    }
}

static void
sizes_take(struct giga_run *run)
{
    char path[GIGA_PATH_BYTES];

    snprintf(path, sizeof(path), "%s/data.kdb", run->options->db);
    run->results.data_bytes = giga_file_size(path, &run->results.data_allocated_bytes);
    run->results.log_bytes = giga_directory_size(run->log_dir);
    run->results.device_bytes_written = giga_device_written_since(run->device_before);
    run->results.cpu_seconds = giga_cpu_seconds() - run->cpu_before;
}

static int
settle_progress(void *context, uint64_t done, uint64_t total)
{
    struct giga_gauges *gauges = context;

    atomic_store(&gauges->total, total);
    atomic_store(&gauges->done, done);
    return giga_stop_wanted();
}

/* The first objects are stored before there is a dictionary, and a task compresses them later. */
static bool
compression_finish(struct giga_run *run)
{
    enum { SLICE_MS = 200 };
    uint64_t start_ns = ftk_clock_ns();
    kiln_status rc = KILN_TIMEOUT;

    giga_gauges_stage(&run->gauges, GIGA_STAGE_SETTLE, 0, 0);
    while (rc == KILN_TIMEOUT && !giga_stop_wanted())
        rc = kiln_tasks_wait(run->db, SLICE_MS);
    run->results.settle_seconds += (double)(ftk_clock_ns() - start_ns) / 1e9;
    return rc == KILN_OK || rc == KILN_TIMEOUT || giga_fail(run, rc, "the compression failed");
}

bool
giga_database_settle(struct giga_run *run)
{
    uint64_t start_ns;
    kiln_stat stat;
    kiln_status rc;

    if (run->model.plan.compressed && !compression_finish(run))
        return false;
    start_ns = ftk_clock_ns();
    if (giga_stop_wanted() || (giga_gauges_stat(&run->gauges, &stat) && stat.layers == 0))
        return true;
    giga_gauges_stage(&run->gauges, GIGA_STAGE_SETTLE, 0, 0);
    rc = kiln_settle(run->db, settle_progress, &run->gauges);
    run->results.settle_seconds += (double)(ftk_clock_ns() - start_ns) / 1e9;
    return rc == KILN_OK || rc == KILN_CANCELED || giga_fail(run, rc, "merging the layers failed");
}

bool
giga_database_finish(struct giga_run *run)
{
    uint64_t start_ns;
    kiln_status rc;

    if (!giga_database_settle(run))
        return false;
    start_ns = ftk_clock_ns();
    giga_gauges_stage(&run->gauges, GIGA_STAGE_CHECKPOINT, 0, 0);
    rc = kiln_checkpoint(run->db);
    run->results.checkpoint_seconds = (double)(ftk_clock_ns() - start_ns) / 1e9;
    if (rc != KILN_OK)
        return giga_fail(run, rc, "the final checkpoint failed");
    count_objects(run);
    run->results.stat_known = giga_gauges_stat(&run->gauges, &run->results.stat);
    run->results.heap_bytes = giga_heap_bytes();
    start_ns = ftk_clock_ns();
    giga_gauges_stage(&run->gauges, GIGA_STAGE_CLOSE, 0, 0);
    giga_gauges_db(&run->gauges, NULL);
    rc = kiln_close(run->db);
    if (rc != KILN_STATE)
        run->db = NULL;
    run->results.close_seconds = (double)(ftk_clock_ns() - start_ns) / 1e9;
    sizes_take(run);
    return rc == KILN_OK || giga_fail(run, rc, "closing the database failed");
}

void
giga_database_abandon(struct giga_run *run)
{
    if (run->db == NULL)
        return;
    giga_gauges_stage(&run->gauges, GIGA_STAGE_CLOSE, 0, 0);
    count_objects(run);
    run->results.stat_known = giga_gauges_stat(&run->gauges, &run->results.stat);
    run->results.heap_bytes = giga_heap_bytes();
    giga_gauges_db(&run->gauges, NULL);
    kiln_close(run->db);
    run->db = NULL;
    sizes_take(run);
}
