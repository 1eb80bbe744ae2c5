/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_groups.c -- combines the partial groups of a QUERY.
 *
 * They arrive in the order of their group keys, so the parts of a group are adjacent.  If the query
 * has an order of its own, all groups pass through, and only the first offset + limit are kept.  A
 * cursor keeps as many as its memory holds.
 */
#include "client/client_groups.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "batch/batch_query_rows.h"
#include "ftk/mem.h"

enum { KEPT_BYTES_MAX = 64 << 20, KEPT_MARGIN = 1024 };

struct column {
    uint8_t select; /* a kiln_select */
    bool descending;
};

/* A position is the values of the order, then the sort key of the group. */
struct kept {
    size_t position_size, row_size;
    uint8_t bytes[]; /* the position, then the row */
};

struct client_groups {
    struct client_stream *stream;
    struct client_row part; /* the next one */
    struct client_list *list;
    struct column *columns; /* the selected ones, then the keys of the order */
    uint64_t select_count, order_count;
    struct ftk_buffer key, values; /* of the group that is being combined */
    struct ftk_buffer scratch, position, row;
    struct ftk_buffer kept; /* pointers */
    size_t kept_bytes;
    uint64_t wanted; /* of the sorted groups, so many are kept */
    size_t listed;   /* of those */
    bool is_sorted, is_truncated;
};

static ftk_status
columns_read(struct client_groups *groups, struct ftk_reader head)
{
    ftk_status rc;

    groups->select_count = ftk_reader_varint(&head);
    groups->order_count = ftk_reader_varint(&head);
    if (groups->select_count > KILN_QUERY_COLUMNS_MAX || groups->order_count > KILN_QUERY_KEYS_MAX)
        return client_answer_malformed();
    FTK_TRY(FTK_NEW_ARRAY(&groups->columns, groups->select_count + groups->order_count));
    for (size_t i = 0; i < groups->select_count + groups->order_count; i++) {
        struct column *column = &groups->columns[i];

        column->select = ftk_reader_u8(&head);
        column->descending = ftk_reader_u8(&head) != 0;
    }
out:
    return rc;
}

static bool
is_number(const kiln_datum *value)
{
    return value->type == KILN_INT || value->type == KILN_DOUBLE;
}

static int
numbers_compare(const kiln_datum *a, const kiln_datum *b)
{
    const double x = a->type == KILN_DOUBLE ? a->real : (double)a->integer;
    const double y = b->type == KILN_DOUBLE ? b->real : (double)b->integer;
    __extension__ __int128 left, right;

    if (isnan(x) || isnan(y))
        return (isnan(x) != 0) - (isnan(y) != 0);
    if (x != y || (a->type == KILN_DOUBLE && b->type == KILN_DOUBLE))
        return (x > y) - (x < y);
    left = a->type == KILN_DOUBLE ? (typeof(left))x : a->integer;
    right = b->type == KILN_DOUBLE ? (typeof(right))y : b->integer;
    return (left > right) - (left < right);
}

/* As the engine does (kiln_records.h).  Null is least, and NaN is the greatest number. */
static int
values_compare(const kiln_datum *a, const kiln_datum *b)
{
    static const uint8_t ranks[] = {
        [KILN_INT] = 1,  [KILN_DOUBLE] = 1,   [KILN_TEXT] = 2, [KILN_BYTES] = 3,
        [KILN_BOOL] = 4, [KILN_DATETIME] = 5, [KILN_GROUP] = 6};

    if (is_number(a) && is_number(b))
        return numbers_compare(a, b);
    if (a->type != b->type)
        return ranks[a->type] < ranks[b->type] ? -1 : 1;
    if (a->type != KILN_TEXT && a->type != KILN_BYTES)
        return (a->integer > b->integer) - (a->integer < b->integer);
    return ftk_bytes_compare(a->data, a->size, b->data, b->size);
}

/* ---- combining ---- */

/* A sum of integers has a second value: the high half of its 128 bits. */
static kiln_datum
value_get(struct ftk_reader *row, const struct column *column, uint64_t *high_out)
{
    kiln_datum value = partition_datum_get(row);
    bool wide = column->select == KILN_SELECT_SUM && value.type == KILN_INT;

    *high_out = wide ? (uint64_t)partition_datum_get(row).integer : 0;
    return value;
}

/* Over a KILN_ANY field, one partition's sum may be an integer and another's a double. */
static void
sum_to_double(kiln_datum *sum, uint64_t high)
{
    if (sum->type == KILN_INT)
        *sum = (kiln_datum){KILN_DOUBLE,
                            .real = (double)(int64_t)(high + (sum->integer < 0)) * 0x1p64 +
                                    (double)sum->integer};
}

static ftk_status
part_add(struct client_groups *groups, struct ftk_span part)
{
    struct ftk_reader old = {.left = ftk_buffer_span(&groups->values)}, added = {.left = part};
    struct ftk_buffer sum = groups->scratch;

    ftk_buffer_clear(&sum);
    for (size_t i = 0; i < groups->select_count + groups->order_count; i++) {
        const struct column *column = &groups->columns[i];
        uint64_t high, other_high;
        kiln_datum value = value_get(&old, column, &high);
        kiln_datum other = value_get(&added, column, &other_high);
        bool adds = column->select == KILN_SELECT_COUNT || column->select == KILN_SELECT_SUM;

        if (adds && is_number(&value) && is_number(&other) && value.type != other.type) {
            sum_to_double(&value, high);
            sum_to_double(&other, other_high);
        }
        high += other_high;
        if (value.type == KILN_DATUM_NULL) {
            value = other;
        } else if (adds && other.type == KILN_DOUBLE) {
            value.real += other.real;
        } else if (adds && other.type == KILN_INT) {
            value.integer = (int64_t)((uint64_t)value.integer + (uint64_t)other.integer);
            high += (uint64_t)value.integer < (uint64_t)other.integer;
        } else if (column->select >= KILN_SELECT_MIN && other.type != KILN_DATUM_NULL) {
            int order = values_compare(&other, &value);

            value = (column->select == KILN_SELECT_MIN ? order < 0 : order > 0) ? other : value;
        }
        partition_datum_put(&sum, &value);
        if (column->select == KILN_SELECT_SUM && value.type == KILN_INT)
            partition_datum_put(&sum, &(kiln_datum){KILN_INT, .integer = (int64_t)high});
    }
    groups->scratch = groups->values;
    groups->values = sum;
    return added.failed ? client_answer_malformed() : ftk_buffer_status(&sum);
}

/* Convert the combined group to its row and its position. */
static ftk_status
group_finish(struct client_groups *groups)
{
    struct ftk_reader values = {.left = ftk_buffer_span(&groups->values)};
    struct ftk_buffer *row = &groups->scratch;
    ftk_status rc;

    ftk_buffer_clear(row);
    ftk_buffer_clear(&groups->position);
    ftk_buffer_clear(&groups->row);
    for (size_t i = 0; i < groups->select_count + groups->order_count; i++) {
        uint64_t high;
        kiln_datum value = value_get(&values, &groups->columns[i], &high);

        if (groups->columns[i].select == KILN_SELECT_SUM && value.type == KILN_INT &&
            high != -(uint64_t)(value.integer < 0))
            return FTK_FAIL(FTK_TOOBIG, "query: a sum does not fit in 64 bits");
        if (i >= groups->select_count) {
            partition_datum_put(&groups->position, &value);
            continue;
        }
        FTK_TRY(batch_query_value_write(row, &value, i, groups->select_count, groups->list->packs));
    }
    ftk_buffer_add(&groups->position, groups->key.bytes, groups->key.size);
    resp_bulk((struct resp_out){&groups->row, true}, row->bytes, row->size);
    groups->row.failed |= row->failed || groups->position.failed || groups->key.failed;
    rc = values.failed ? client_answer_malformed() : ftk_buffer_status(&groups->row);
out:
    return rc;
}

/* ---- sorting ---- */

/* Ties are ordered by the group keys, in the direction of the last key of the order. */
static int
positions_compare(struct client_groups *groups, struct ftk_span a, struct ftk_span b)
{
    const struct column *key = groups->columns + groups->select_count;
    struct ftk_reader left = {.left = a}, right = {.left = b};
    bool descending = false;
    int order = 0;

    for (size_t i = 0; i < groups->order_count && order == 0; i++) {
        kiln_datum x = partition_datum_get(&left), y = partition_datum_get(&right);

        order = values_compare(&x, &y);
        descending = key[i].descending;
    }
    if (order == 0)
        order =
            ftk_bytes_compare(left.left.bytes, left.left.size, right.left.bytes, right.left.size);
    return descending ? (order < 0) - (order > 0) : order;
}

static int
kept_compare(const void *left, const void *right, void *groups)
{
    const struct kept *a = *(struct kept *const *)left, *b = *(struct kept *const *)right;

    return positions_compare(groups, (struct ftk_span){a->bytes, a->position_size},
                             (struct ftk_span){b->bytes, b->position_size});
}

/* Sort the kept groups, and free all but the first `wanted`. */
static void
kept_trim(struct client_groups *groups, uint64_t wanted)
{
    struct kept **kept = (struct kept **)(void *)groups->kept.bytes;
    size_t count = groups->kept.size / sizeof(void *);

    if (count > 1 && wanted > 0)
        qsort_r((void *)kept, count, sizeof(void *), kept_compare, groups);
    for (; count > wanted; count--) {
        groups->kept_bytes -=
            sizeof(**kept) + kept[count - 1]->position_size + kept[count - 1]->row_size;
        ftk_free(kept[count - 1]);
    }
    groups->kept.size = count * sizeof(void *);
}

static ftk_status
group_keep(struct client_groups *groups)
{
    struct ftk_span position = ftk_buffer_span(&groups->position), after = groups->list->after;
    size_t size = sizeof(struct kept) + position.size + groups->row.size;
    struct kept *kept;
    ftk_status rc;

    if (after.size > 0 &&
        positions_compare(groups, position, (struct ftk_span){after.bytes + 1, after.size - 1}) <=
            0)
        return FTK_OK;
    (void)ftk_buffer_reserve(&groups->kept, sizeof(void *));
    FTK_TRY(ftk_buffer_status(&groups->kept));
    FTK_TRY(ftk_alloc(size, (void **)&kept));
    *kept = (struct kept){position.size, groups->row.size};
    memcpy(kept->bytes, position.bytes, position.size);
    memcpy(kept->bytes + position.size, groups->row.bytes, groups->row.size);
    ftk_buffer_add(&groups->kept, (const void *)&kept, sizeof(void *));
    groups->kept_bytes += size;
    if (groups->kept.size / sizeof(void *) / 2 < groups->wanted + KEPT_MARGIN &&
        groups->kept_bytes <= 2 * (size_t)KEPT_BYTES_MAX)
        goto out;
    if (groups->list->page_bytes > 0) {
        const uint64_t half = (groups->kept.size / sizeof(void *) + 1) / 2;

        groups->is_truncated = true;
        if (half < groups->wanted) /* it never grows, because the others are gone */
            groups->wanted = half;
    }
    kept_trim(groups, groups->wanted);
    if (groups->kept_bytes > KEPT_BYTES_MAX && !groups->is_truncated)
        rc = FTK_FAIL(FTK_TOOBIG,
                      "query: the groups up to the offset and limit exceed %d bytes; "
                      "use a position instead of an offset",
                      KEPT_BYTES_MAX);
out:
    return rc;
}

static ftk_status
kept_list(struct client_groups *groups)
{
    ftk_status rc = FTK_OK;

    if (!groups->is_sorted)
        kept_trim(groups, groups->wanted);
    groups->is_sorted = true;
    while (groups->listed < groups->kept.size / sizeof(void *) &&
           !client_list_is_full(groups->list)) {
        const struct kept *kept = ((struct kept **)(void *)groups->kept.bytes)[groups->listed++];

        FTK_TRY(client_list_add(
            groups->list, (struct ftk_span){kept->bytes + kept->position_size, kept->row_size},
            CLIENT_GROUP_AFTER, (struct ftk_span){kept->bytes, kept->position_size}));
    }
out:
    return rc;
}

/* ---- the list ---- */

ftk_status
client_groups_open(struct client_stream *stream, struct ftk_reader head, struct client_list *list,
                   struct client_groups **groups_out)
{
    struct client_groups *groups;
    ftk_status rc;

    FTK_TRY(FTK_NEW(groups_out));
    groups = *groups_out;
    groups->stream = stream;
    groups->list = list;
    groups->wanted = list->page_bytes > 0 ? UINT32_MAX : list->offset + list->limit;
    FTK_TRY(columns_read(groups, head));
    rc = client_stream_next(stream, &groups->part);
out:
    return rc;
}

ftk_status
client_groups_fill(struct client_groups *groups)
{
    struct client_row *part = &groups->part;
    ftk_status rc;

    while (!part->ended && !client_list_is_full(groups->list)) {
        ftk_buffer_clear(&groups->key);
        ftk_buffer_clear(&groups->values);
        ftk_buffer_add(&groups->key, part->key.bytes, part->key.size);
        ftk_buffer_add(&groups->values, part->bytes.bytes, part->bytes.size);
        FTK_TRY(ftk_buffer_status(&groups->values));
        while ((rc = client_stream_next(groups->stream, part)) == FTK_OK && !part->ended &&
               ftk_bytes_compare(part->key.bytes, part->key.size, groups->key.bytes,
                                 groups->key.size) == 0)
            FTK_TRY(part_add(groups, part->bytes));
        FTK_TRY(rc);
        FTK_TRY(group_finish(groups));
        FTK_TRY(groups->order_count > 0
                    ? group_keep(groups)
                    : client_list_add(groups->list, ftk_buffer_span(&groups->row),
                                      PARTITION_PAGE_AFTER, ftk_buffer_span(&groups->key)));
    }
    rc = kept_list(groups);
out:
    return rc;
}

bool
client_groups_are_truncated(const struct client_groups *groups)
{
    return groups != NULL && groups->is_truncated;
}

void
client_groups_close(struct client_groups *groups)
{
    if (groups == NULL)
        return;
    kept_trim(groups, 0);
    ftk_buffer_release(&groups->kept);
    ftk_buffer_release(&groups->key);
    ftk_buffer_release(&groups->values);
    ftk_buffer_release(&groups->scratch);
    ftk_buffer_release(&groups->position);
    ftk_buffer_release(&groups->row);
    ftk_free(groups->columns);
    ftk_free(groups);
}
