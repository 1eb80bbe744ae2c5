/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/parquet/parquet_host.h -- the main loop of the plug-in's process.
 *
 * The *host* serves the command's requests, which arrive on standard input.  A *backend* calls
 * Apache Arrow for it, and has one file open at a time.  parquet_pyarrow.py repeats these
 * declarations for ctypes.
 */
#ifndef PARQUET_HOST_H
#define PARQUET_HOST_H

#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct ArrowSchema;
struct ArrowArray;

/* An Arrow file, which is also called Feather 2, is an Arrow stream with a footer. */
enum parquet_format { PARQUET_FORMAT_PARQUET = 1, PARQUET_FORMAT_FILE, PARQUET_FORMAT_STREAM };
enum { PARQUET_EXIT_NO_LIBRARY = 69 };   /* the process's status if pyarrow cannot be imported */
enum { PARQUET_FLAG_NULLS = 1 << 30 };   /* in the schema of a file's column: it has no value */
enum { PARQUET_FLAG_INEXACT = 1 << 29 }; /* likewise: a double would round one of its integers */

/* Each function returns 0, or the result of parquet_host_fail. */
struct parquet_backend {
    /* A stream has no path, and is read with parquet_host_read.  *rows_out stays -1 if unknown. */
    int (*open)(int format, const char *path, struct ArrowSchema *schema_out, int64_t *rows_out);
    /* Only for Parquet, before `next`.  Go to the row group that holds this row, and from now on
     * read at most so many rows at a time.  *first_out is the group's first row. */
    int (*seek)(int64_t row, int64_t batch_rows, int64_t *first_out);
    /* The next batch, validated.  At the end *batch_out stays zero. */
    int (*next)(struct ArrowArray *batch_out);

    /* The output goes to parquet_host_write.  The structs are moved. */
    int (*create)(int format, struct ArrowSchema *schema);
    int (*append)(struct ArrowArray *batch);
    /* Write the appended rows as a row group.  With `last`, complete the file. */
    int (*flush)(int last);
};

#pragma GCC visibility push(default)
/* Serve requests, and end the process. */
void parquet_host_run(const struct parquet_backend *backend);
int parquet_host_fail(int out_of_memory, const char *text);
/* Fewer bytes than asked for mean that the input has ended or failed. */
int64_t parquet_host_read(void *bytes, int64_t size);
/* If this fails, it reports the error and ends the process. */
void parquet_host_write(const void *bytes, int64_t size);
#pragma GCC visibility pop

#ifdef __cplusplus
}
#endif
#endif
