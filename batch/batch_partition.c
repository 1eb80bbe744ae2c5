/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_partition.c -- the rules that a batch obeys in a partition.
 *
 * The rules are stored in the partition by the transaction that changes its schema
 * (schema_apply.c), so they always match the dictionary that a batch sees.  A container is *frozen*
 * while a pending change relies on its records staying as they are.
 */
#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/resp/resp_parse.h"

enum { RULE_BYTES = 9 };

struct rule {
    kiln_field key;
    uint8_t flags;
};

/* ---- the stored rules ---- */

void
batch__rules_head_add(struct ftk_buffer *row, uint64_t version, kiln_field field_last)
{
    ftk_buffer_u64(row, version);
    ftk_buffer_u32(row, field_last);
}

void
batch__rule_add(struct ftk_buffer *row, kiln_container container, kiln_field key, uint8_t flags)
{
    ftk_buffer_u32(row, container);
    ftk_buffer_u32(row, key);
    ftk_buffer_u8(row, flags);
}

static ftk_status
rules_read(const struct batch *batch, struct batch_step *step)
{
    struct batch_rules *rules = &step->rules;
    struct ftk_reader reader;
    kiln_slice row;
    kiln_coll coll;
    ftk_status rc;

    FTK_REQUIRE(batch->partition < batch->partition_count);
    *rules = (struct batch_rules){.partition = batch->partition,
                                  .count = batch->partition_count,
                                  .share = batch->share,
                                  .containers = rules->containers,
                                  .notes = rules->notes};
    if (rules->share.modulus == 0)
        rules->share = (struct partition_share){rules->count, rules->partition};
    ftk_buffer_clear(&rules->containers);
    ftk_buffer_clear(&rules->notes);
    batch__locks_release(&step->locks);
    batch__claims_release(&step->claims);
    FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, 0, &coll));
    FTK_TRY(batch__locks_load(step->txn, coll, &step->locks));
    FTK_TRY(kiln_get(step->txn, coll, BATCH_RULES_KEY, strlen(BATCH_RULES_KEY), &row));
    reader = (struct ftk_reader){.left = {row.data, row.size}};
    rules->version = ftk_reader_u64(&reader);
    rules->field_last = ftk_reader_u32(&reader);
    if (reader.failed || reader.left.size % RULE_BYTES != 0)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid entry"));
    ftk_buffer_add(&rules->containers, reader.left.bytes, reader.left.size);
    rc = ftk_buffer_status(&rules->containers);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc; /* the schema is still empty */
}

/* A copy of a successor may lag behind the catalog that has put it into service. */
ftk_status
batch__rules_load(const struct batch *batch, struct batch_step *step)
{
    ftk_status rc = rules_read(batch, step);

    if (rc == FTK_OK &&
        (step->locks.split == BATCH_SEALED || (batch->is_successor && !step->locks.is_filled)))
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is being split");
    return rc;
}

static struct rule
rule_of(const struct batch_step *step, kiln_container container)
{
    const struct ftk_buffer *rules = &step->rules.containers;

    FTK_ASSERT(rules->size % RULE_BYTES == 0);
    for (size_t at = 0; at < rules->size; at += RULE_BYTES)
        if (ftk_get_le32(rules->bytes + at) == container)
            return (struct rule){ftk_get_le32(rules->bytes + at + 4), rules->bytes[at + 8]};
    return (struct rule){0};
}

kiln_field
batch__key_of(const struct batch_step *step, kiln_container container)
{
    return rule_of(step, container).key;
}

/* ---- ids and keys ---- */

/* `remainder` is by the modulus of the partition's share. */
static ftk_status
owner_check(struct batch_step *step, const char *what, uint32_t remainder)
{
    FTK_REQUIRE(remainder < step->rules.share.modulus);
    if (remainder == step->rules.share.remainder)
        return FTK_OK;
    step->code = "WRONGPARTITION";
    if (step->batch->share.modulus != 0)
        return FTK_FAIL(FTK_INVALID, "the %s does not belong to partition %u", what,
                        step->rules.partition);
    return FTK_FAIL(FTK_INVALID, "the %s belongs to partition %u, not %u", what, remainder,
                    step->rules.partition);
}

static bool
is_sized(const kiln_item *item)
{
    return item->type == KILN_TEXT || item->type == KILN_BYTES;
}

uint32_t
batch__slot_of(const kiln_item *key, uint32_t slots)
{
    return is_sized(key)
               ? partition_of_key((struct ftk_span){key->data.data, key->data.size}, slots)
               : partition_of_integer(key->integer, slots);
}

static ftk_status
key_lock(struct batch_step *step, const kiln_item *key)
{
    return batch__lock(step, (struct batch_lock){step->container, batch__slot_of(key, UINT32_MAX),
                                                 BATCH_LOCK_WRITES});
}

static ftk_status
stored_key_lock(struct batch_step *step)
{
    kiln_item key;
    ftk_status rc;

    FTK_TRY(kiln_record_get(step->txn, step->container, step->id, step->records[1]));
    FTK_TRY(kiln_record_find(step->records[1], step->rules.key, 0, &key));
    rc = key_lock(step, &key);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A unique index that is being built could refuse at the commit what it accepts from a part now. */
static ftk_status
builds_check(const struct batch_step *step)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    kiln_index_info info = {.size = sizeof(info)};
    uint32_t count;
    ftk_status rc;

    FTK_TRY(kiln_index_numbers(step->txn, step->container, NULL, numbers, &count));
    for (uint32_t i = 0; i < count; i++) {
        FTK_TRY(kiln_index_describe(step->txn, numbers[i], &info));
        const bool builds = info.state == KILN_INDEX_BUILDING || info.state == KILN_INDEX_SUSPENDED;

        if (builds && (info.flags & KILN_UNIQUE) != 0)
            FTK_TRY(FTK_ANSWER(FTK_NOT_LEADER, "the partition is building a unique index"));
    }
out:
    return rc;
}

ftk_status
batch__rules_check(const struct batch_operation *operation, struct batch_step *step)
{
    struct rule rule = {0};
    ftk_status rc = FTK_OK;

    if (operation->flags & BATCH_CONTAINER)
        rule = rule_of(step, step->container);
    step->rules.key = rule.key;
    step->rules.has_global = (rule.flags & BATCH_RULE_GLOBAL) != 0;
    if ((rule.flags & ~BATCH_RULE_GLOBAL) != 0 && (operation->flags & BATCH_WRITES))
        return FTK_ANSWER(FTK_NOT_LEADER, "a schema change of the container is in progress");
    if (step->locks.rehearses && operation->writes && (operation->flags & BATCH_CONTAINER))
        FTK_TRY(builds_check(step));
    if (operation->scope == BATCH_BY_ID)
        FTK_TRY(owner_check(step, "id", partition_of_id(step->id, step->rules.share.modulus)));
    if (operation->scope == BATCH_BY_KEY)
        FTK_TRY(owner_check(step, "key",
                            partition_of_key(step->arguments[1], step->rules.share.modulus)));
    if (operation->scope == BATCH_BY_ID && operation->writes)
        batch__note(step, (struct batch_note){.container = step->container, .id = step->id});
    if (operation->scope == BATCH_BY_KEY && operation->writes)
        batch__note(step, (struct batch_note){.kind = BATCH_NOTE_KEY,
                                              .collection = step->arguments[0],
                                              .key = step->arguments[1]});
    if (!batch__locks_matter(step))
        goto out;
    FTK_TRY(batch__operation_lock(operation, step));
    if (operation->scope == BATCH_BY_ID && operation->writes && rule.key != 0)
        rc = stored_key_lock(step);
out:
    return rc;
}

static bool
is_number(struct ftk_span text, uint32_t expected)
{
    int64_t number;

    return text.size > 0 && resp_number(text, &number) && number == expected;
}

/* ROUTED index index-number container-number key-number: see client_guard in client_stream.h. */
ftk_status
batch__routed_run(struct batch_step *step)
{
    const struct ftk_span *arguments = step->arguments;
    char name[KILN_NAME_MAX + 1];
    uint64_t container;
    kiln_index index = 0;
    ftk_status rc;

    FTK_TRY(batch__number(arguments[2], "a container's number", UINT32_MAX, &container));
    rc = kiln_container_name(step->txn, (kiln_container)container, name, sizeof(name));
    if (rc == FTK_NOTFOUND) {
        step->code = "WRONGPARTITION";
        rc = FTK_FAIL(FTK_INVALID, "the container was dropped after the read began");
    }
    FTK_TRY(rc);
    if (arguments[0].size > 0 && (rc = batch__index(step, &index)) != FTK_NOTFOUND)
        FTK_TRY(rc);
    if (step->rules.count == 0 ||
        (is_number(arguments[1], index) &&
         is_number(arguments[3], batch__key_of(step, (kiln_container)container)))) {
        rc = batch__ok_reply(step, FTK_OK);
        goto out;
    }
    step->code = "WRONGPARTITION";
    rc = FTK_FAIL(FTK_INVALID, "the partition key or index that chose this partition has changed");
out:
    return rc;
}

static ftk_status
key_refuse(struct batch_step *step, const char *problem)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_field_name(step->txn, step->rules.key, name, sizeof(name));

    return rc != FTK_OK ? rc
                        : FTK_FAIL(FTK_CONSTRAINT, "the partition key '%.80s' %s", name, problem);
}

ftk_status
batch__key_change_refuse(struct batch_step *step)
{
    return key_refuse(step, "of a record cannot change; delete the record and add it again");
}

/* Returns the number of the key's values. */
static size_t
key_find(const struct batch_step *step, const kiln_item *items, size_t count,
         const kiln_item **key_out)
{
    size_t found = 0;

    for (size_t i = 0; i < count; i++) {
        if (items[i].field == step->rules.key && items[i].depth == 0 &&
            items[i].type != KILN_MARK) {
            *key_out = &items[i];
            found++;
        }
    }
    return found;
}

/* A prepared part keeps the ids that its client was told. */
static ftk_status
id_choose(struct batch_step *step, uint64_t last, uint32_t slot, uint32_t slots, uint64_t *id_out)
{
    struct batch_locks *locks = &step->locks;

    if (locks->mode == BATCH_REPLAYS) {
        bool fits = ftk_reader_u32(&locks->replayed) == step->container;

        *id_out = ftk_reader_u64(&locks->replayed);
        if (!fits || *id_out == 0 || !partition_share_has_id(step->rules.share, *id_out))
            return FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid id");
        return FTK_OK;
    }
    *id_out = last < INT64_MAX ? partition_id_next(last + 1, slot, slots) : 0;
    if (*id_out == 0 || *id_out > INT64_MAX)
        return FTK_FAIL(FTK_NOSPACE, "the partition has used all its record ids");
    FTK_REQUIRE(*id_out > last);
    if (locks->mode == BATCH_PREPARES) {
        ftk_buffer_u32(&locks->chosen, step->container);
        ftk_buffer_u64(&locks->chosen, *id_out);
    }
    return FTK_OK;
}

ftk_status
batch__record_place(struct batch_step *step, const kiln_item *items, size_t count, uint64_t last,
                    uint64_t *id_inout)
{
    const struct batch_rules *rules = &step->rules;
    const struct partition_share share = rules->share;
    uint32_t slots = share.modulus, slot = share.remainder; /* of the id to choose */
    const kiln_item *key = NULL;
    ftk_status rc = FTK_OK;

    if (*id_inout != 0)
        FTK_TRY(owner_check(step, "id", partition_of_id(*id_inout, share.modulus)));
    if (rules->key != 0) {
        uint32_t owner;

        if (key_find(step, items, count, &key) != 1) {
            rc = key_refuse(step, "needs exactly one value");
            goto out;
        }
        slots = partition_slots(share.modulus);
        slot = batch__slot_of(key, slots);
        owner = slot % share.modulus;
        if (*id_inout != 0 && owner != share.remainder)
            FTK_TRY(key_refuse(step, "and the id belong to different partitions; add the record "
                                     "without an id, and kiln chooses one"));
        FTK_TRY(owner_check(step, "record's partition key", owner));
    }
    if (*id_inout == 0)
        FTK_TRY(id_choose(step, last, slot, slots, id_inout));
    batch__note(step, (struct batch_note){.container = step->container, .id = *id_inout});
    if (!batch__locks_matter(step))
        goto out;
    FTK_TRY(batch__record_lock(step, *id_inout, true));
    if (key != NULL)
        rc = key_lock(step, key);
out:
    return rc != FTK_OK ? rc : FTK_CHECK(partition_share_has_id(share, *id_inout));
}

static bool
values_equal(const kiln_item *a, const kiln_item *b)
{
    if (!is_sized(a))
        return a->integer == b->integer;
    return a->data.size == b->data.size &&
           (a->data.size == 0 || memcmp(a->data.data, b->data.data, a->data.size) == 0);
}

ftk_status
batch__key_keep(struct batch_step *step, const kiln_item *items, size_t count)
{
    const kiln_item *key = NULL;
    size_t values = key_find(step, items, count, &key);
    kiln_item stored;
    ftk_status rc = FTK_OK;

    if (values == 0)
        return rc;
    FTK_TRY(kiln_record_get(step->txn, step->container, step->id, step->records[1]));
    FTK_TRY(kiln_record_find(step->records[1], step->rules.key, 0, &stored));
    if (values > 1 || !values_equal(key, &stored))
        rc = batch__key_change_refuse(step);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
