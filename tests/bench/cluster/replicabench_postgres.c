/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/replicabench_postgres.c -- two ways to commit 100 rows in PostgreSQL: one
 * prepared INSERT of binary arrays, which takes one round trip, and a binary COPY, which takes two.
 */
#include <postgresql/libpq-fe.h>
#include <string.h>

#include "tests/bench/cluster/replicabench_peer.h"

enum { COLUMNS = 4, INT8_OID = 20, INT4_OID = 23, TEXT_OID = 25, CELL_MAX = 4 + GIGA_NAME_BYTES };

static void
expect(PGconn *connection, PGresult *result, ExecStatusType status)
{
    if (PQresultStatus(result) != status)
        peer_die("PostgreSQL", PQerrorMessage(connection));
    PQclear(result);
}

static void *
postgres_open(const char *target)
{
    PGconn *connection = PQconnectdb(target);

    expect(connection,
           PQprepare(connection, "add",
                     "INSERT INTO person SELECT unnest($1::int8[]), unnest($2::text[]), "
                     "unnest($3::text[]), unnest($4::int4[])",
                     0, NULL),
           PGRES_COMMAND_OK);
    return connection;
}

/* Arrays and COPY have the same form: the length, then the value. */
static uint8_t *
cell_put(uint8_t *to, const struct peer_row *row, int column)
{
    const struct giga_name *name = column == 1 ? row->first : row->last;

    if (column == 0)
        return peer_big_endian(peer_big_endian(to, 8, 4), row->id, 8);
    if (column == 3)
        return peer_big_endian(peer_big_endian(to, 4, 4), row->age, 4);
    to = peer_big_endian(to, name->size, 4);
    memcpy(to, name->text, name->size);
    return to + name->size;
}

static void
postgres_insert(void *connection, const struct peer_row rows[PEER_TXN_ROWS])
{
    static const uint32_t types[COLUMNS] = {INT8_OID, TEXT_OID, TEXT_OID, INT4_OID};
    static const int binary[COLUMNS] = {1, 1, 1, 1};
    uint8_t arrays[COLUMNS][20 + PEER_TXN_ROWS * CELL_MAX];
    const char *values[COLUMNS];
    int sizes[COLUMNS];

    for (int column = 0; column < COLUMNS; column++) {
        /* dimensions, nulls, type, length, lower bound */
        const uint32_t head[] = {1, 0, types[column], PEER_TXN_ROWS, 1};
        uint8_t *to = arrays[column];

        for (size_t i = 0; i < sizeof(head) / sizeof(head[0]); i++)
            to = peer_big_endian(to, head[i], 4);
        for (size_t i = 0; i < PEER_TXN_ROWS; i++)
            to = cell_put(to, &rows[i], column);
        values[column] = (const char *)arrays[column];
        sizes[column] = (int)(to - arrays[column]);
    }
    expect(connection, PQexecPrepared(connection, "add", COLUMNS, values, sizes, binary, 1),
           PGRES_COMMAND_OK);
}

static void
postgres_copy(void *connection, const struct peer_row rows[PEER_TXN_ROWS])
{
    enum { HEAD_BYTES = 19 }; /* the signature, and 8 zeros for flags and extensions */
    uint8_t bytes[HEAD_BYTES + PEER_TXN_ROWS * (2 + COLUMNS * CELL_MAX) + 2] = "PGCOPY\n\377\r\n";
    uint8_t *to = bytes + HEAD_BYTES;

    for (size_t i = 0; i < PEER_TXN_ROWS; i++) {
        to = peer_big_endian(to, COLUMNS, 2);
        for (int column = 0; column < COLUMNS; column++)
            to = cell_put(to, &rows[i], column);
    }
    to = peer_big_endian(to, UINT16_MAX, 2);
    expect(connection, PQexec(connection, "COPY person FROM STDIN BINARY"), PGRES_COPY_IN);
    if (PQputCopyData(connection, (const char *)bytes, (int)(to - bytes)) != 1 ||
        PQputCopyEnd(connection, NULL) != 1)
        peer_die("PostgreSQL", PQerrorMessage(connection));
    expect(connection, PQgetResult(connection), PGRES_COMMAND_OK);
    PQclear(PQgetResult(connection));
}

const struct peer_driver peer_postgres_insert = {postgres_open, postgres_insert};
const struct peer_driver peer_postgres_copy = {postgres_open, postgres_copy};
