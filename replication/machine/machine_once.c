/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_once.c -- the reply table: a request with an id is done once.
 *
 * 1. A client has ONCE_WINDOW places, and a reply lies at its sequence modulo that.  A request that
 *    finds a higher sequence in its place may have been done, and is refused.
 * 2. When the replies outgrow ONCE_BYTES_MAX, the client that was silent longest is *retired*: its
 *    replies go, and sequences up to its highest are refused from then on.
 * 3. A retired client is kept for good.  Only an entry of version 1 forgets those beyond
 *    ONCE_RETIRED_MAX, because a replica of release 0.4.0 would.
 */
#include "replication/machine/machine_internal.h"

/* A client is retired while CLIENT_HELD is 0. */
enum { CLIENT_AGE, CLIENT_HELD, CLIENT_HIGHEST, CLIENT_LOWEST, CLIENT_FIELDS };
static_assert(8 * CLIENT_FIELDS == CLIENT_BYTES, "the value of TABLE_CLIENTS");
enum { PLACE_KEY_MAX = 1 + REQUEST_CLIENT_MAX + 2 };

static struct ftk_span
place_key(struct ftk_span client, uint64_t sequence, uint8_t key_out[PLACE_KEY_MAX])
{
    key_out[0] = (uint8_t)client.size;
    memcpy(key_out + 1, client.bytes, client.size);
    ftk_put_be16(key_out + 1 + client.size, (uint16_t)(sequence % ONCE_WINDOW));
    return (struct ftk_span){key_out, 1 + client.size + 2};
}

/* Enters the client in the order of ages, or takes it out. */
static void
age_note(struct run *run, struct ftk_span client, const uint64_t *fields, bool present)
{
    uint8_t bytes[AGE_PREFIX_BYTES + REQUEST_CLIENT_MAX];
    struct ftk_span key = {bytes, AGE_PREFIX_BYTES + client.size};

    bytes[0] = fields[CLIENT_HELD] == 0;
    ftk_put_be64(bytes + 1, fields[CLIENT_AGE]);
    memcpy(bytes + AGE_PREFIX_BYTES, client.bytes, client.size);
    if (present) {
        table__put(&run->view, TABLE_AGES, key, SPAN_EMPTY);
        run->head.clients_retired += bytes[0];
    } else {
        table__remove(&run->view, TABLE_AGES, key);
        machine__lower(&run->head.clients_retired, bytes[0]);
    }
}

bool
once__answer(struct run *run, const struct request_head *head)
{
    uint64_t fields[CLIENT_FIELDS], sequence = 0;
    uint8_t key[PLACE_KEY_MAX];
    struct ftk_reader place = {0};

    run->work += 2 * WORK_STORE;
    if (!table__get_numbers(&run->view, TABLE_CLIENTS, head->client, fields, CLIENT_FIELDS) ||
        head->sequence > fields[CLIENT_HIGHEST])
        return false;
    table__get(&run->view, TABLE_REPLIES, place_key(head->client, head->sequence, key),
               &place.left);
    run->work += place.left.size;
    sequence = ftk_reader_u64(&place);
    if (!place.failed && sequence == head->sequence)
        ftk_buffer_add(run->out.buffer, place.left.bytes, place.left.size);
    else if (sequence > head->sequence || head->sequence < fields[CLIENT_LOWEST] ||
             fields[CLIENT_HELD] == 0)
        resp_error(run->out, "TOOOLD the reply to this sequence number is no longer kept; "
                             "the request was not done again");
    else
        return false;
    return true;
}

/* Takes the oldest of the retired clients, or of the others, out of the order; false: none. */
static bool
oldest_take(struct run *run, uint8_t retired, struct ftk_buffer *keys, struct ftk_span *client_out)
{
    struct ftk_reader reader = {0};
    struct ftk_span key;

    if (table__first(&run->view, TABLE_AGES, (struct ftk_span){&retired, 1}, 1, keys) == 0)
        return false;
    reader.left = ftk_buffer_span(keys);
    key = machine__string_read(&reader);
    if (key.size <= AGE_PREFIX_BYTES || key.size > AGE_PREFIX_BYTES + REQUEST_CLIENT_MAX) {
        view__damaged(&run->view, TABLE_AGES);
        return false;
    }
    table__remove(&run->view, TABLE_AGES, key);
    *client_out = (struct ftk_span){key.bytes + AGE_PREFIX_BYTES, key.size - AGE_PREFIX_BYTES};
    return true;
}

static void
retire(struct run *run, struct ftk_span client)
{
    uint8_t key[PLACE_KEY_MAX];
    struct ftk_span prefix = {key, place_key(client, 0, key).size - 2};
    struct ftk_buffer keys = {0};
    size_t count = table__first(&run->view, TABLE_REPLIES, prefix, ONCE_WINDOW, &keys);
    struct ftk_reader reader = {.left = ftk_buffer_span(&keys)};
    uint64_t fields[CLIENT_FIELDS];

    for (size_t n = 0; n < count; n++)
        table__remove(&run->view, TABLE_REPLIES, machine__string_read(&reader));
    ftk_buffer_release(&keys);
    run->work += (count + 6) * WORK_STORE;
    table__get_numbers(&run->view, TABLE_CLIENTS, client, fields, CLIENT_FIELDS);
    machine__lower(&run->head.reply_bytes, fields[CLIENT_HELD]);
    fields[CLIENT_HELD] = 0;
    fields[CLIENT_LOWEST] = fields[CLIENT_HIGHEST] + 1;
    table__put_numbers(&run->view, TABLE_CLIENTS, client, fields, CLIENT_FIELDS);
    age_note(run, client, fields, true);
}

static void
evict(struct run *run)
{
    struct ftk_buffer keys = {0};
    struct ftk_span client;

    while (run->head.reply_bytes > ONCE_BYTES_MAX && oldest_take(run, 0, &keys, &client))
        retire(run, client);
    while (!run->keeps_clients && run->head.clients_retired > ONCE_RETIRED_MAX &&
           oldest_take(run, 1, &keys, &client)) {
        table__remove(&run->view, TABLE_CLIENTS, client);
        run->work += 3 * WORK_STORE;
        run->head.clients_retired--;
    }
    ftk_buffer_release(&keys);
}

void
once__keep(struct run *run, const struct request_head *head)
{
    static const char too_large[] =
        "-TOOLARGE the request was done before, and its reply was too large to be kept\r\n";
    struct ftk_span reply = ftk_buffer_span(run->out.buffer), old;
    uint8_t bytes[PLACE_KEY_MAX], *value;
    struct ftk_span key = place_key(head->client, head->sequence, bytes);
    /* Ages are coarse, so that a busy client seldom moves in their order. */
    uint64_t fields[CLIENT_FIELDS], age = run->head.replies++ / ONCE_WINDOW;
    bool known = table__get_numbers(&run->view, TABLE_CLIENTS, head->client, fields, CLIENT_FIELDS);
    bool moves = fields[CLIENT_HELD] == 0 || fields[CLIENT_AGE] != age;

    if (run->referred > 0 || reply.size > ONCE_REPLY_MAX)
        reply = (struct ftk_span){(const uint8_t *)too_large, sizeof(too_large) - 1};
    value = overlay__alloc(&run->overlay, 8 + reply.size);
    if (value == NULL)
        return;
    if (known && moves)
        age_note(run, head->client, fields, false);
    if (table__get(&run->view, TABLE_REPLIES, key, &old)) {
        machine__lower(&fields[CLIENT_HELD], ONCE_OVERHEAD + old.size);
        machine__lower(&run->head.reply_bytes, ONCE_OVERHEAD + old.size);
    }
    run->work += 6 * WORK_STORE + old.size + WORK_WRITTEN * reply.size;
    ftk_put_le64(value, head->sequence);
    if (reply.size > 0)
        memcpy(value + 8, reply.bytes, reply.size);
    table__put(&run->view, TABLE_REPLIES, key, (struct ftk_span){value, 8 + reply.size});
    fields[CLIENT_HELD] += ONCE_OVERHEAD + 8 + reply.size;
    run->head.reply_bytes += ONCE_OVERHEAD + 8 + reply.size;
    fields[CLIENT_AGE] = age;
    if (head->sequence > fields[CLIENT_HIGHEST])
        fields[CLIENT_HIGHEST] = head->sequence;
    table__put_numbers(&run->view, TABLE_CLIENTS, head->client, fields, CLIENT_FIELDS);
    if (moves)
        age_note(run, head->client, fields, true);
    evict(run);
}
