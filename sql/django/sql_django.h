/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/django/sql_django.h -- the functions that Django's backend for SQLite writes in Python.
 *
 * A node cannot call Python, so every untrusted session has them in C.  Each gives the result of
 * its Python function or fails.  It fails also where that one raises an exception.
 */
#ifndef SQL_DJANGO_H
#define SQL_DJANGO_H

#include "sql/sql_common.h"

/* `sqlite` is the session's connection, or one of its shadows.  Returns false without memory. */
bool sql_django_register(kiln_sql *sql, sqlite3 *sqlite);

/* ---- for the files of this module ---- */

typedef void sql_django_function(sqlite3_context *context, int argc, sqlite3_value **argv);

void sql_django_fail(sqlite3_context *context, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
bool sql_django_has_null(int argc, sqlite3_value **argv);
/* Load a library for good.  NULL: it is not installed. */
void *sql_django_library(const char *name);

/* sql_django_regexp.c; the user data is the session */
sql_django_function sql_django_regexp;

/* sql_django_pattern.c */
enum { SQL_PATTERN_BYTES_MAX = 8192 };
/* Write a pattern of Python's `re` for PCRE2, with a callout wherever backtracking can resume.
 * The pattern is UTF-8, and a zero byte follows it.  Returns NULL, or why it is refused. */
const char *sql_pattern_translate(const char *pattern, size_t size, sqlite3_str *text);

/* sql_django_time.c */
sql_django_function sql_django_extract, sql_django_time_extract, sql_django_date_trunc,
    sql_django_datetime_trunc, sql_django_time_trunc, sql_django_cast_date, sql_django_cast_time,
    sql_django_time_diff, sql_django_timestamp_diff, sql_django_duration;

/* sql_django_zone.c; times are seconds, and days count, from 1970 */
int64_t sql_days_of(struct sql_date date); /* the month is 1 to 13, and the day is any number */

struct sql_zone;
/* Read a zone of the system's tzdata.  Free it with sqlite3_free.
 * errors: KILN_NOTFOUND (no such zone, or its file is malformed), KILN_NOMEM; without a message. */
kiln_status sql_zone_load(const char *name, struct sql_zone **zone_out);
int32_t sql_zone_offset(const struct sql_zone *zone, int64_t utc); /* east of UTC */
/* A local time that occurs twice or never has the offset before the change. */
int64_t sql_zone_utc(const struct sql_zone *zone, int64_t local);

#endif
