/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_json_lines.h -- the lines of a file of JSON, parsed ahead on other threads.
 *
 * Parsing is two thirds of the work of a load, and needs no database.  The caller's thread reads
 * the lines in chunks; each chunk is parsed by a thread that is started for it and joined before
 * its lines are given out, in their order.  So a chunk belongs to one thread at a time, and there
 * is neither a lock nor a word that two threads share.  Where no thread can be started, nothing is
 * parsed ahead.
 */
#ifndef UTILS_KILN_JSON_LINES_H
#define UTILS_KILN_JSON_LINES_H

#include <stdio.h>

#include "ftk/thread.h"
#include "utils/formats/kiln_record_json.h"

/* With three threads that parse, the one that puts the records is the slowest. */
enum { UTILS_CHUNKS_MAX = 4 };

struct utils_chunk {
    struct ftk_buffer text;
    struct ftk_buffer lines;  /* of struct line */
    struct ftk_buffer values; /* of json_t *, one for each of the first lines that were parsed */
    struct ftk_thread thread;
    size_t given; /* lines */
};

struct utils_json_lines {
    FILE *in;
    struct utils_chunk chunks[UTILS_CHUNKS_MAX];
    size_t chunk_count, current;
    uint64_t line_count; /* that were read */
    char *line;          /* getline's */
    size_t line_capacity;
    bool ended;
    int os_errno; /* what has ended the reading; 0: the end of the file */
};

/* chunk_count 1: each line is read when it is asked for, and there are no threads. */
void utils_json_lines_begin(struct utils_json_lines *lines_out, FILE *in, size_t chunk_count);
void utils_json_lines_release(struct utils_json_lines *lines);
/* The next line that is not blank, into reader->record; reader->line is its number, from 1.
 * *end_out: there is none.  errors: FTK_IO, and those of utils_record_from_json. */
ftk_status utils_json_lines_read(struct utils_json_lines *lines, struct utils_reader *reader,
                                 bool *end_out);

#endif
