/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/resp/resp_parse.h -- commands out of a client's bytes, however those are cut.
 * Rules: protocol/resp/README.md.
 * source: the Redis serialization protocol specification; errors and limits as Redis 7.0 has them.
 */
#ifndef REPLICATION_RESP_PARSE_H
#define REPLICATION_RESP_PARSE_H

#include "ftk/buffer.h"

#define RESP_LINE_MAX (64u << 10) /* bytes of an inline command, or of a line with a length */
#define RESP_BULK_MAX (512u << 20)
#define RESP_GUARDED_COUNT_MAX 10u /* the limits for a client that has not authenticated */
#define RESP_GUARDED_BULK_MAX 16384u

struct resp_limits {
    bool guarded;
    size_t large_bytes;   /* an argument above this size is announced by RESP_LARGE */
    size_t piece_bytes;   /* of each RESP_PIECE but an argument's last */
    size_t command_bytes; /* of the arguments that are kept, each with its struct resp_argument */
};

enum resp_event {
    RESP_MORE,    /* all of the input is taken */
    RESP_COMMAND, /* resp_count arguments, at least one, are there until resp_next */
    RESP_LARGE,   /* the last argument so far has only its size yet; resp_divert may be called */
    RESP_PIECE,   /* `piece` is the next part of a diverted argument, until the next call */
    RESP_ERROR,   /* `error` says why, and no more is parsed */
};

struct resp_argument {
    uint32_t offset, size;
    uint64_t mark; /* of resp_divert; 0: its bytes are kept */
};

/* All zero is a parser at the start of a connection. */
struct resp_parser {
    enum {
        RESP_AT_START,
        RESP_IN_INLINE,
        RESP_IN_COUNT,
        RESP_IN_SIZE,
        RESP_AT_BULK,
        RESP_IN_BULK,
        RESP_IN_BULK_END,
        RESP_AT_END,
        RESP_BROKEN
    } state;
    uint32_t announced;          /* arguments of the command */
    uint32_t left;               /* bytes of the bulk string, or of its end, that are to come */
    bool piece_given;            /* the caller has seen `piece` */
    uint32_t steps;              /* of the last resp_parse, each some 10 ns, besides its copying */
    struct ftk_buffer line;      /* the beginning of one that was cut */
    struct ftk_buffer arguments; /* of struct resp_argument */
    struct ftk_buffer bytes, piece;
    char error[64]; /* what follows "ERR " in the reply */
};

/* Takes bytes from the front of *input, up to the next event. */
enum resp_event resp_parse(struct resp_parser *parser, const struct resp_limits *limits,
                           struct ftk_span *input);
/* After RESP_LARGE: the argument is not kept but handed over in pieces.  mark: not 0. */
void resp_divert(struct resp_parser *parser, uint64_t mark);
void resp_next(struct resp_parser *parser); /* after RESP_COMMAND: it is dealt with */
void resp_trim(struct resp_parser *parser); /* free the buffers that hold nothing */
void resp_release(struct resp_parser *parser);
size_t resp_held_bytes(const struct resp_parser *parser);

static inline size_t
resp_count(const struct resp_parser *parser)
{
    return parser->arguments.size / sizeof(struct resp_argument);
}

static inline struct resp_argument *
resp_argument(const struct resp_parser *parser, size_t n)
{
    return (struct resp_argument *)(void *)parser->arguments.bytes + n;
}

/* Of an argument that has arrived.  A diverted one has its size, and NULL for its bytes. */
static inline struct ftk_span
resp_bytes(const struct resp_parser *parser, size_t n)
{
    const struct resp_argument *argument = resp_argument(parser, n);

    if (argument->size == 0)
        return (struct ftk_span){(const uint8_t *)"", 0};
    return (struct ftk_span){argument->mark != 0 ? NULL : parser->bytes.bytes + argument->offset,
                             argument->size};
}

/* A decimal integer in its one shortest form: no blanks, plus sign, leading zeros or "-0". */
bool resp_number(struct ftk_span text, int64_t *number_out);

#endif
