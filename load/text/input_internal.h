/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_internal.h -- what the files of the reader share; README.md has the terms. */
#ifndef LOAD_INPUT_INTERNAL_H
#define LOAD_INPUT_INTERNAL_H

#include <string.h>
#include <sys/types.h>

#include "engine/records/store/records_block.h"
#include "ftk/datetime.h"
#include "ftk/decimal.h"
#include "ftk/json_shape.h"
#include "ftk/pipeline.h"
#include "ftk/text_decode.h"
#include "load/base/kiln_text.h"
#include "load/base/load_names.h"
#include "load/base/load_readings.h"
#include "load/source/input_members.h"
#include "load/text/input_parts.h"
#include "load/text/input_scan.h"
#include "load/text/kiln_input.h"

enum {
    INPUT_FIELDS_MAX = 32768,         /* columns of CSV, and distinct keys of JSON */
    INPUT_PADDING = FTK_JSON_PADDING, /* zero bytes after all text that is parsed */
    INPUT_EXAMPLE_MAX = 64,
    INPUT_HEAD_BYTES = 256 << 10, /* from which format and dialect are detected */
    INPUT_JSON_DEPTH_MAX = 512,
    INPUT_CHUNKS_MAX = 8,
};

struct input_place {
    uint64_t line, column; /* from 1; the column counts characters */
};

/* Why text could not be read, as far as another dialect may help. */
enum input_cause {
    INPUT_CAUSE_NONE,
    INPUT_CAUSE_UNCLOSED, /* a quoted cell */
    INPUT_CAUSE_AFTER_QUOTE,
    INPUT_CAUSE_CR,
    INPUT_CAUSE_SHORT_ROW,
    INPUT_CAUSE_LONG_ROW,
    INPUT_CAUSE_DECODER,
    INPUT_CAUSE_ID,        /* "$id" or "$version" is no number */
    INPUT_CAUSE_AFTER_END, /* of COPY text */
    INPUT_CAUSE_BACKSLASH, /* the last character of COPY text */
    INPUT_CAUSE_READING,   /* the row casts doubt on how all rows are read (input_verify.c) */
    INPUT_CAUSE_TABLE,     /* likewise, because it may be the header of a table */
};

/* Things in the input that get a note, with the line on which each first occurs. */
enum input_event {
    INPUT_EVENT_COMMENT_LOADED,
    INPUT_EVENT_EMPTY_LINE, /* in a single column */
    INPUT_EVENT_EMPTY_ROW,
    INPUT_EVENT_END_MARK,
    INPUT_EVENT_LONG_ROW,
    INPUT_EVENT_KEY_CHANGED,
    INPUT_EVENT_HEADER, /* repeated, and skipped */
    INPUT_EVENT_HEADER_LOADED,
    INPUT_EVENT_COPY_END,
    INPUT_EVENT_ESCAPE,          /* a backslash that COPY or MySQL could have written is kept */
    INPUT_EVENT_MYSQL_ESCAPE,    /* one that only MySQL writes */
    INPUT_EVENT_PLAIN_BACKSLASH, /* one that neither writes */
    INPUT_EVENT_COUNT
};

/* ---- values (input_values.c) ----------------------------------------------------------------- */

/* What at least one value of a field was. */
enum {
    INPUT_SAW_TEXT = 1 << 0, /* a cell or a JSON string */
    INPUT_SAW_LITERAL = 1 << 1,
    INPUT_SAW_GROUP = 1 << 2,
    INPUT_SAW_NESTED_ARRAY = 1 << 3,
    INPUT_SAW_CODE = 1 << 4,   /* digits that a number would change, such as 007 */
    INPUT_SAW_MISFIT = 1 << 5, /* in the conversion: the field must be widened */
    INPUT_SAW_DIGITS = 1 << 6, /* a number other than NaN and infinity */
    INPUT_SAW_FRACTION = 1 << 7,
    INPUT_SAW_EMPTY = 1 << 8, /* a quoted empty cell */
    INPUT_SAW_TIME = 1 << 9,  /* a date with a time of day */
    INPUT_SAW_ZONE = 1 << 10, /* and with a time zone */
    INPUT_SAW_TOP = 1 << 13,  /* a key of the record itself */
    INPUT_SAW_TRIMMED = 1 << 14,
    INPUT_SAW_SHAPES = 1 << 15,     /* dates or booleans that are written in several ways */
    INPUT_SAW_MORE_WORDS = 1 << 17, /* a value without a reading that evidence.words lacks */
    INPUT_SAW_NULL = 1 << 18,
};
/* A JSON value of this kiln_type.  Every number counts as KILN_INT. */
#define INPUT_SAW_KIND(type) (1u << (20 + ((type) == KILN_DOUBLE ? KILN_INT : (type))))
enum { INPUT_SAW_KINDS = 0xff << 20 };

struct input_example {
    char text[INPUT_EXAMPLE_MAX];
    size_t size;   /* 0: there is none */
    size_t offset; /* in the chunk; merging turns it into `line` */
    uint64_t line;
};

static inline struct ftk_text
input__example_text(const struct input_example *example)
{
    return (struct ftk_text){example->text, example->size};
}

/* What the survey has learned about a field. */
struct input_evidence {
    uint32_t readings; /* that fit every value */
    uint32_t saw;
    kiln_type tag;                   /* of a value such as {"$bytes": "00"} */
    uint64_t judged, typed;          /* values that were classified, and those with a reading */
    struct input_example first, odd; /* odd: the value that left no reading */
    uint64_t names_line;             /* that of `odd`, if its row could be another header */
    uint32_t excluded;               /* readings that some value lacks, though it has others */
    uint64_t marked;                 /* values that are markers such as NA */
    uint32_t skips; /* so many of the next values of a text field are not classified */
    char words[INPUT_EXAMPLE_MAX]; /* those markers, separated by commas */
    uint32_t spellings[2];         /* of numbers, with a decimal point and a decimal comma */
    uint64_t shape;                /* of the first date or boolean */
};

enum input_key { INPUT_KEY_FIELD, INPUT_KEY_ID, INPUT_KEY_VERSION, INPUT_KEY_ITEMS, INPUT_KEY_TAG };

struct input_field {
    uint32_t key_offset, key_size; /* in input_fields.keys */
    uint32_t successor;            /* the key that last followed this one in JSON, from 1 */
    uint64_t object;               /* the JSON object in which the key last occurred */
    enum input_key kind;
    bool plain;  /* the key needs no escape in JSON */
    bool nested; /* it stands for the key inside groups, which does not give the column a type */

    kiln_field field;  /* 0: not bound yet */
    kiln_type type;    /* once it is bound or declared; of a tag, the type that it stands for */
    bool declared;     /* by --type or by the header */
    bool json;         /* arrays and objects are stored as their JSON text */
    bool widens;       /* its type is inferred, so it converts no JSON value to another type */
    bool late;         /* a value has not fitted its type `base`, so it is bound again */
    bool is_converted; /* this load has changed the type of its stored values */
    bool was_widened;  /* in this way */
    bool listed;       /* it has no value, and the container knows it */
    bool in_header;    /* that is where it is declared */
    bool is_looked_up, is_omitted; /* in the list of --fields */
    bool text_cells; /* a local field of type any, as in SQL, whose affinity converts a cell */
    bool column;     /* of CSV */
    bool required;   /* bind it even if it has no value */
    bool is_word;    /* its cell of the header is not empty, and resembles no value */
    bool defined;    /* by this load */
    bool widened;    /* a column of type any, whose cells try the type `base` first */
    bool means_day;  /* SQL has declared it as DATE */
    kiln_type meant; /* KILN_DOUBLE or KILN_DATETIME, if SQL's type says so but takes any value */
    kiln_type base;
    enum ftk_decimal_style style;
    enum ftk_date_order order;

    size_t offset; /* of the first occurrence in the chunk; merging turns it into `place` */
    struct input_place place;
    struct input_evidence evidence;
};

struct input_dates {
    enum ftk_date_order order;
    const char *pattern; /* of strptime, or NULL */
    int unit_digits;     /* a number counts 10^(unit_digits - 1) microseconds; 0: no unit */
    bool serial;         /* a number counts a spreadsheet's days */
};

static inline bool
input__texts_are_equal(struct ftk_text a, struct ftk_text b)
{
    return a.size == b.size && memcmp(a.bytes, b.bytes, a.size) == 0;
}

/* The same, but in any case of the ASCII letters. */
static inline bool
input__texts_match(struct ftk_text a, struct ftk_text b)
{
    return a.size == b.size && strncasecmp(a.bytes, b.bytes, a.size) == 0;
}

static inline struct ftk_text
input__spaces_trim(struct ftk_text text)
{
    while (text.size > 0 && text.bytes[text.size - 1] == ' ')
        text.size--;
    while (text.size > 0 && text.bytes[0] == ' ')
        text = (struct ftk_text){text.bytes + 1, text.size - 1};
    return text;
}

/* The double nearest to digits / 10^places, for up to INPUT_PLACES_MAX places. */
double input__quotient(uint64_t digits, size_t places);
ftk_status input__dates_choose(const char *format, struct input_dates *dates_out);
/* Whether the value is one of the words that commas separate in `list`, which may be NULL. */
bool input__is_listed(const char *list, struct ftk_text value);
bool input__is_null(const struct load_input *input, struct ftk_text value);
/* Those of the `wanted` readings that fit the value.  Adds to *saw. */
uint32_t input__readings(const struct load_input *input, struct ftk_text value, uint32_t wanted,
                         uint32_t *saw);
/* Those of the `wanted` readings under which a dump writes the value exactly like this. */
uint32_t input__dump_readings(struct ftk_text value, uint32_t wanted, struct ftk_buffer *scratch);
/* Convert a value to the field's type, which is no group.  item_out->data is borrowed from the
 * value or from `scratch`.  Returns false if the value does not fit. */
bool input__convert(const struct load_input *input, struct input_field *field,
                    struct ftk_text value, struct ftk_buffer *scratch, kiln_item *item_out);
/* Whether a number would lose digits as a double, and is no integer of 64 bits either. */
bool input__loses_digits(struct ftk_text value, enum ftk_decimal_style style);
/* Whether the value is a number with a decimal point or comma, or a date in either order. */
bool input__is_marked_number(struct ftk_text value);
bool input__is_ordered_date(struct ftk_text value);
/* The error for a value that does not fit. */
ftk_status input__misfit(const struct load_input *input, const struct input_field *field,
                         const char *name, struct ftk_text value);

/* ---- dates for exports (input_dates.c) ------------------------------------------------------- */

/* Whether the field is a column of dates, or of times without a zone. */
bool input__is_zoneless(const struct load_input *input, const struct input_field *field);
/* Store the Arrow type of a field that is bound to a column of date-times. */
ftk_status input__dates_remember(const struct load_input *input, const struct input_field *field,
                                 const struct input_binding *binding, kiln_txn *txn);

/* ---- spellings (input_spelling.c) ------------------------------------------------------------ */

/* Record how a value with these readings is written. */
void input__spelling_observe(struct input_evidence *evidence, struct ftk_text value,
                             uint32_t readings);
/* Whether all values so far are numbers and nothing else, in ways that `allowed` permits. */
static inline bool
input__is_numeric(const struct input_evidence *evidence, uint32_t allowed)
{
    return evidence->readings != 0 && (evidence->readings & ~(allowed & INPUT_AS_ANY_NUMBER)) == 0;
}
/* The survey's shortcut for a numeric field: count numerals that cannot change its readings, and
 * pass over empty values.  Returns how many values it took.  They need INPUT_NUMERAL_PADDING. */
size_t input__numerals_observe(struct input_evidence *evidence, const struct ftk_text *values,
                               size_t count);
/* The same for one value without padding. */
bool input__plain_number_observe(struct input_evidence *evidence, struct ftk_text value);
void input__spelling_merge(struct input_evidence *to, const struct input_evidence *from);
/* Whether two different cells of a bound field may have become the same value. */
bool input__spellings_collide(const struct input_field *field);
/* KILN_ORIGIN_* of the cells or strings of a field whose values have this type. */
uint8_t input__origin(const struct input_evidence *evidence, kiln_type type);
/* Whether the value is a usual way to write "no value", such as NA. */
bool input__is_marker(struct ftk_text value);

/* ---- the table of fields (input_fields.c) ---------------------------------------------------- */

struct input_fields {
    struct ftk_buffer entries; /* of struct input_field, in the order of first occurrence */
    struct ftk_buffer keys;    /* each with a zero byte */
    struct ftk_buffer slots;   /* a hash table of uint32_t: entries, from 1 */
};

static inline uint32_t
input__field_count(const struct input_fields *fields)
{
    return (uint32_t)(fields->entries.size / sizeof(struct input_field));
}

/* Valid until a field is added. */
static inline struct input_field *
input__field(const struct input_fields *fields, uint32_t index)
{
    return (struct input_field *)(void *)fields->entries.bytes + index;
}

static inline struct ftk_text
input__field_key(const struct input_fields *fields, const struct input_field *field)
{
    return (struct ftk_text){(const char *)fields->keys.bytes + field->key_offset, field->key_size};
}

/* The name in the dictionary: "$$id" is the key of the field "$id". */
const char *input__field_name(const struct input_fields *fields, const struct input_field *field);
bool input__field_find(const struct input_fields *fields, struct ftk_text key, uint32_t *index_out);
/* Find a key or add it.  Returns FTK_INVALID or FTK_TOOBIG if no field can have it. */
ftk_status input__field_add(struct input_fields *fields, struct ftk_text key, uint32_t *index_out);
/* The same for a key at either level.  A declared key has one entry for both. */
bool input__key_find(const struct input_fields *fields, struct ftk_text key, bool nested,
                     uint32_t *index_out);
ftk_status input__key_add(struct input_fields *fields, struct ftk_text key, bool nested,
                          uint32_t *index_out);
ftk_status input__fields_copy(struct input_fields *to, const struct input_fields *from);
void input__fields_release(struct input_fields *fields);

/* ---- chunks, and the passes over them -------------------------------------------------------- */

struct input_row {
    kiln_record *record;
    uint64_t id;
    size_t offset;
    size_t prepared_offset, prepared_size; /* if its chunk has a preparer; size 0: it has left it */
};

/* Whole records of the input, and everything that a thread needs to parse them. */
struct input_chunk {
    alignas(128) struct ftk_task task; /* its items are its records */
    uint64_t number;                   /* in this pass */
    bool is_parsed;
    const struct load_input *input;
    struct input_fields fields; /* a private copy */
    struct ftk_buffer text;
    bool first, last, after_array;
    size_t window;            /* the text's size, unless one record is longer */
    uint64_t bytes_read;      /* of the input, when the text was complete */
    struct ftk_error failure; /* that ended the reading after this text */

    const char *at, *end; /* the text that is left to parse */
    const char *start;    /* of the record in hand */
    const char *fault;    /* where the error is */
    kiln_record *record;  /* NULL during a survey */
    uint64_t id;
    uint64_t objects;
    struct ftk_buffer scratch, unescaped, group, cells, shadowed;
    enum input_cause cause;
    const char *events[INPUT_EVENT_COUNT]; /* the first of each; NULL: none */

    bool surveys;
    uint32_t retypes;  /* the reader's, when the fields were copied */
    size_t valid_size; /* of the UTF-8 at the start of the text */
    uint64_t records;
    struct records_block block; /* the first records */
    struct ftk_buffer offsets;  /* of size_t, for each of those */
    struct ftk_buffer rows;     /* of struct input_row: the others.  Their records are reused */
    size_t row_count, rows_given;
    struct load_preparer *preparer; /* owned; may be NULL */
    struct ftk_buffer prepared;     /* what it has made of `rows` */
    struct ftk_error error;
    const char *bad_end;     /* of the row with that error, if the next one can be parsed */
    struct input_place span; /* of the end, if the text started at line 1, column 1 */
};

static inline void
input__event(struct input_chunk *chunk, enum input_event event, const char *at)
{
    if (chunk->events[event] == NULL)
        chunk->events[event] = at;
}

/* Classify a value of a field in a survey.  `allowed`: the readings that its syntax permits. */
void input__classify(struct input_chunk *chunk, struct input_field *field, struct ftk_text value,
                     uint32_t allowed);

/* The same, but only for a sample of the values of a text field. */
static inline void
input__observe(struct input_chunk *chunk, struct input_field *field, struct ftk_text value,
               uint32_t allowed)
{
    if (field->evidence.skips > 0)
        field->evidence.skips--;
    else
        input__classify(chunk, field, value, allowed);
}

/* Append a value to chunk->record.  Returns FTK_WOULDBLOCK if the field is not bound. */
ftk_status input__append(struct input_chunk *chunk, struct input_field *field,
                         struct ftk_text value);
/* Add the chunk's evidence to the reader's. */
ftk_status input__evidence_merge(struct load_input *input, struct input_chunk *chunk);

/* Write INPUT_PADDING zero bytes after the buffer's text.  They do not count in its size. */
ftk_status input__pad(struct ftk_buffer *buffer);
/* Read until `size` bytes are pending or the input ends.  With `once`, one read is enough. */
ftk_status input__fill(struct load_input *input, size_t size, bool once);
/* Whether all of the text has been pending. */
bool input__ended(const struct load_input *input);
struct ftk_text input__pending(const struct load_input *input);
/* Pass over pending text that precedes the records. */
void input__skip(struct load_input *input, size_t size);
struct input_place input__advance(struct input_place place, struct ftk_text text, char line_end);
/* The place of an offset in the chunk that the caller's thread is consuming. */
struct input_place input__locate(struct load_input *input, size_t offset);
/* Put a place before the message of the last error. */
ftk_status input__fail_at(ftk_status status, struct input_place place);
ftk_status input__not_utf8(const struct load_input *input, char byte);
ftk_status input__too_long(const struct load_input *input, ftk_status status);

ftk_status input__survey(struct load_input *input);
/* Stop all threads, and go back to the first record. */
ftk_status input__rewind(struct load_input *input);
void input__chunks_release(struct load_input *input);

/* ---- single rows (input_rows.c) -------------------------------------------------------------- */

/* The end of the row that has chunk->error, or NULL if it is not certain where the next begins. */
const char *input__bad_row_end(struct input_chunk *chunk);
/* Add a header to the preamble of CSV that has none. */
void input__preamble_complete(struct load_input *input);
/* Describe the row at an offset of the current chunk. */
void input__row_show(struct load_input *input, size_t offset, struct load_input_row *row_out);

/* Whether the text up to `at` has bytes that are not UTF-8. */
static inline bool
input__has_bad_bytes(const struct input_chunk *chunk, const char *at)
{
    return at > (const char *)chunk->text.bytes + chunk->valid_size;
}

/* ---- CSV (input_csv.c, input_irregular.c) ---------------------------------------------------- */

/* Character positions, from 0, that are blank in all of the first rows of an aligned table. */
struct input_gutter {
    uint32_t start, end;
};

struct input_dialect {
    char separator, quote, line_end;
    bool trim;
    bool marks;  /* a byte order mark at the start of a row is skipped */
    bool crlf;   /* MySQL's rows end in CR LF; otherwise a CR is part of a cell */
    bool script; /* pg_dump has written SQL around the rows */

    /* With any of these, input_irregular.c splits the rows. */
    enum load_input_escape escape;
    const char *comment; /* or NULL */
    size_t gap;          /* if not 0, so many blanks or a tab separate cells */
    const struct input_gutter *gutters;
    size_t gutter_count;
};

static inline bool
input__is_copy(const struct input_dialect *dialect)
{
    return dialect->escape >= LOAD_INPUT_ESCAPE_POSTGRES;
}

static inline bool
input__has_backslashes(const struct input_dialect *dialect)
{
    return dialect->escape == LOAD_INPUT_ESCAPE_BACKSLASH || input__is_copy(dialect);
}

/* Pass over the byte order marks with which joined files start. */
static inline const char *
input__marks_skip(const struct input_dialect *dialect, const char *at, const char *end)
{
    while (FTK_UNLIKELY(*at == '\xef') && end - at >= 3 && at[1] == '\xbb' && at[2] == '\xbf' &&
           dialect->marks)
        at += 3;
    return at;
}

static inline bool
input__is_irregular(const struct input_dialect *dialect)
{
    return dialect->escape > LOAD_INPUT_ESCAPE_DOUBLE || dialect->comment != NULL ||
           dialect->gap != 0;
}

struct input_cell {
    struct ftk_text text; /* without its quotes */
    const char *start;
    bool quoted, escaped; /* escaped: the text has doubled quotes or backslashes */
};

/* One row.  `cells` has room for capacity + 1; the last takes the first surplus value. */
struct input_split {
    struct input_cell *cells;
    size_t capacity;
    size_t count, filled; /* all cells, and those that are not empty */
    bool surplus;         /* a cell past the capacity is not empty */
    bool comment;         /* the line is a comment, and has no cells */
    const char *at;       /* the next row, or the error */
    enum input_cause cause;
};

ftk_status input__csv_split(const struct input_dialect *dialect, const char *end,
                            struct input_split *split);
/* The text of a cell, borrowed from the input or from `buffer`, which may fail. */
struct ftk_text input__cell_text(const struct input_dialect *dialect, const struct input_cell *cell,
                                 struct ftk_buffer *buffer);
/* The size of the whole records at the start of `text`. */
size_t input__csv_cut(const struct input_dialect *dialect, struct ftk_text text);
/* Parse one well-formed cell of the field `index`, given with its quotes and blanks. */
ftk_status input__csv_cell(struct input_chunk *chunk, uint32_t index, struct ftk_text written);
/* Remove the apostrophe that guards a formula.  errors: FTK_INVALID (it may be part of the text). */
ftk_status input__guard_remove(const struct load_input *input, struct ftk_text *value);
/* Parse one record.  chunk->start is NULL afterwards if the chunk had no more. */
ftk_status input__csv_record(struct input_chunk *chunk);

/* As input__csv_split, but it sets no error message and needs no padding.  false: see the cause. */
bool input__irregular_split(const struct input_dialect *dialect, const char *end,
                            struct input_split *split);
size_t input__irregular_cut(const struct input_dialect *dialect, struct ftk_text text);
/* The line at `at`, without its line end.  *next_out is the start of the next one. */
struct ftk_text input__line(const struct input_dialect *dialect, const char *at, const char *end,
                            const char **next_out);
/* Whether a line only underlines a header, as "----+---" does. */
bool input__is_rule(struct ftk_text line);

/* ---- verifying the layout (input_verify.c) --------------------------------------------------- */

/* What the first rows have proposed, and the width of a row cannot verify. */
enum {
    INPUT_DOUBT_LIST = 1 << 0,    /* each row has one value */
    INPUT_DOUBT_PADDING = 1 << 1, /* the spaces around cells are no data */
    INPUT_DOUBT_HEADER = 1 << 2,  /* a first row of words above other words is the header */
};

/* Of a cell without quotes, whether or not it was trimmed. */
static inline bool
input__has_outer_spaces(const struct input_cell *cell)
{
    const char *end = cell->text.bytes + cell->text.size;

    if (cell->quoted || cell->text.size == 0)
        return false;
    return *cell->start == ' ' || *end == ' ' || end[-1] == ' ';
}

/* Whether the row, which was split with trimming, has a space after every separator.  Before a
 * quoted cell it is optional, because many readers do not accept it there. */
bool input__is_padded(const struct input_split *split);
/* Returns FTK_INVALID, with the options for both readings, if the row contradicts the layout. */
ftk_status input__row_verify(struct input_chunk *chunk, const struct input_split *split);

/* ---- input with two readings (input_doubts.c) ------------------------------------------------ */

/* After a survey of CSV.  Returns FTK_INVALID, with the options for both readings, if it has two. */
ftk_status input__readings_check(const struct load_input *input);
/* Whether a row could be a header: its cells are different, and none resembles a value. */
bool input__row_has_names(const struct load_input *input, const char *row, const char *end);
/* Returns FTK_INVALID, because the header may be data.  The message starts with `evidence`. */
ftk_status input__header_refuse(const struct load_input *input, const char *evidence);

/* ---- the start of CSV (input_dialect.c, input_spaces.c, input_header.c) ---------------------- */

struct input_head {
    struct load_input *input;
    struct input_split split;
    struct ftk_buffer cells, cell, name;
};

/* Detect the dialect, and consume the title rows and the header. */
ftk_status input__csv_begin(struct load_input *input);
/* Whether the text is a number, a date or a boolean. */
bool input__is_typed(const struct load_input *input, struct ftk_text value);
/* Set the dialect if blanks separate the cells, or if the user says so.  Returns whether it did. */
bool input__spaces_detect(struct input_head *head, bool given);
/* The same, but only for columns that are aligned under the first line. */
bool input__aligned_detect(struct input_head *head);
/* Whether a cell may be data rather than a name: it has a type, means no value, is an address of
 * mail or of the web, or has digits but no letter, as 007, 13:05 and $5 do. */
bool input__resembles_value(const struct load_input *input, struct ftk_text cell);
/* Add the columns of a list such as that of --fields. */
ftk_status input__list_read(struct input_head *head, struct ftk_text list, bool spaced);
/* Consume the header, if there is one, and complete the columns. */
ftk_status input__header_read(struct input_head *head);
/* Choose the order in which the cells of a row are read.  No chunk may be in flight. */
ftk_status input__order_choose(struct load_input *input);

/* ---- the files of a load (input_parts.c) ----------------------------------------------------- */

/* Refuse a first row that may be data under the header of another part, as split(1) leaves it. */
ftk_status input__part_check(const struct load_input *input);
/* The same for the columns that earlier loads have given the target. */
ftk_status input__stored_check(const struct load_input *input, kiln_txn *txn);

/* ---- COPY text (input_copy.c) ---------------------------------------------------------------- */

/* Set the dialect if the options name COPY text, or if pg_dump has written the input.  Of the
 * latter, consume the SQL and add the columns. */
ftk_status input__copy_begin(struct input_head *head);
/* The character that the backslash at *at stands for.  *at moves past the sequence. */
char input__escape_take(const struct input_dialect *dialect, const char **at, const char *end);
/* Whether the row is PostgreSQL's end marker, and whether no more data follows that. */
bool input__is_end_marker(const struct input_dialect *dialect, const char *at, const char *end);
bool input__end_marker_is_last(const struct input_dialect *dialect, struct ftk_text rest);
/* PostgreSQL's spelling of a value of this type, as the conversion reads it. */
struct ftk_text input__copy_value(kiln_type type, struct ftk_text value);
/* Record the events that show whether backslashes, which another dialect keeps, are escapes. */
void input__escapes_observe(struct input_chunk *chunk, struct ftk_text text);
void input__escapes_note(const struct load_input *input, FILE *out);

/* ---- joined files (input_joined.c) ----------------------------------------------------------- */

/* The header, for recognizing it in a later row. */
struct input_repeats {
    struct ftk_buffer text, cells; /* of struct input_cell, which point into the text */
    size_t count;
    bool typed;  /* the table has numbers, dates or booleans, so a row of names is no data */
    bool titled; /* lines above the header were skipped */
    uint64_t sizes[256]; /* a filter: for each name, a bit for its size in the slot of its start */
};

static inline size_t
input__name_slot(struct ftk_text name)
{
    return name.size > 0 ? (uint8_t)name.bytes[0] | 0x20u : 0;
}

static inline bool
input__may_be_name(const struct input_repeats *repeats, struct ftk_text cell)
{
    return (repeats->sizes[input__name_slot(cell)] >> cell.size % 64 & 1) != 0;
}

/* Complete input->repeats from its text, once the pending text starts with the first row. */
ftk_status input__header_keep(struct input_head *head);
/* Whether to skip the row in hand as a header.  Returns FTK_INVALID if that would not be enough. */
ftk_status input__header_match(struct input_chunk *chunk, const struct input_split *split,
                               bool *skipped_out);

/* ---- a last row of totals (input_totals.c) --------------------------------------------------- */

/* The end of the text, without the separators, quotes, blanks and line ends after its last value. */
const char *input__values_end(const struct input_dialect *dialect, const char *start,
                              const char *end);
/* As input__csv_cut, but a row that may have totals waits until a value follows it. */
size_t input__cut_above_totals(const struct load_input *input, struct ftk_text text);
/* Whether to skip a row of the last chunk.  Returns FTK_INVALID if only --totals can tell. */
ftk_status input__totals_match(struct input_chunk *chunk, const struct input_split *split,
                               bool *skipped_out);

/* ---- JSON (input_json.c, input_json_tokens.c) ------------------------------------------------ */

#define INPUT_TRAILING_COMMA "this is not JSON: a trailing comma precedes this bracket"

/* Validate any value and pass over it. */
ftk_status input__json_skip(struct ftk_json_scan *json, struct ftk_buffer *buffer);
/* A valid value without the white space between its tokens. */
struct ftk_text input__json_compact(struct ftk_text value, struct ftk_buffer *buffer);
/* The members of an object or the elements of an array, whose text may be incomplete. */
struct input_items {
    struct ftk_json_scan json;
    struct ftk_buffer *scratch; /* the caller checks whether it has failed */
    bool object, begun;
    bool partial;               /* the text ends, or is malformed, in or after this value */
    struct ftk_text key, value; /* as they are written: a key has its quotes */
};

struct input_items input__items(struct ftk_text value, struct ftk_buffer *scratch);
bool input__items_next(struct input_items *items);
/* Whether the current key is exactly this word. */
bool input__key_is(const struct input_items *items, const char *word);
ftk_status input__json_begin(struct load_input *input);
size_t input__json_cut(struct load_input *input, struct ftk_text text);
ftk_status input__json_record(struct input_chunk *chunk);
/* Parse a cell of CSV as the group of a field. */
ftk_status input__json_group(struct input_chunk *chunk, uint32_t index, struct ftk_text text);

/* ---- tables in JSON (input_json_shape.c, input_json_reshape.c) ------------------------------- */

/* Where one JSON value has its records. */
struct input_shape {
    enum load_input_orient orient; /* LOAD_INPUT_ORIENT_DETECT: it has none */
    char path[KILN_NAME_MAX + 1];  /* for --member, or "" */
    bool certain;                  /* what the path leads to has only one reading */
};

/* Find the records in the start of a value.  `scratch` may fail. */
struct input_shape input__shape_find(struct ftk_text value, struct ftk_buffer *scratch);
/* The same for an object or array that holds the records itself. */
struct input_shape input__own_shape(struct ftk_text value, struct ftk_buffer *scratch);
/* Returns FTK_INVALID, with the options for each reading of an object that has this shape.
 * `value` is the object, whose other tables are named too. */
ftk_status input__shape_refuse(const struct input_shape *shape, struct ftk_text value,
                               struct ftk_buffer *scratch);
/* Whether the first row of an array of arrays names the columns. */
bool input__values_have_header(struct ftk_text value, struct ftk_buffer *scratch);
/* The members "columns", "index" and "data" of the orient "split"; false if it is not that. */
bool input__split_find(struct ftk_text value, struct ftk_buffer *scratch, struct ftk_text parts[3]);

/* Rewrites the records of any shape as a sequence of objects, between decoder and pending text. */
struct input_reshape {
    bool active, ended;
    enum load_input_orient orient;
    const char *key_name; /* of the field for the keys or the index; NULL: there is none */
    bool header;          /* of the orient "values" */
    uint64_t offset;      /* of the JSON in the decoded text */
    struct input_place start;
    struct input_reshape_state *state;
};

/* Take over the pending text, and move to the first record. */
ftk_status input__reshape_begin(struct load_input *input);
/* Append about `size` bytes to the pending text. */
ftk_status input__reshape_read(struct load_input *input, size_t size);
void input__reshape_release(struct input_reshape *reshape);

/* ---- types (input_types.c) ------------------------------------------------------------------- */

/* Set input->has_decimal_comma, once the evidence is complete. */
void input__marks_observe(struct load_input *input);
/* The type that the values suggest. */
kiln_type input__type_infer(const struct load_input *input, const struct input_field *field);
ftk_status input__types_declare(struct load_input *input);
/* Whether --fields leaves out this column, or this key of a record. */
bool input__is_omitted(const struct load_input *input, const struct input_fields *fields,
                       struct input_field *field);
/* Add the fields that have values, with the types that hold them. */
ftk_status input__fields_describe(const struct load_input *input, struct input_columns *columns);
/* Discard the type and the evidence of each field that has met a value that does not fit. */
void input__misfits_unbind(struct load_input *input);
/* Bind every field that has a value and is not bound yet. */
ftk_status input__fields_bind(struct load_input *input, kiln_txn *txn);

/* ---- the reader ------------------------------------------------------------------------------ */

/* Whether places count records, because the text has been rewritten with one on each line. */
bool input__counts_records(const struct load_input *input);

/* The options of one attempt to read the input: the user's, or those that may become advice. */
struct input_attempt {
    struct load_input_options options;
    bool plain_ids; /* "$id" and "$version" are ordinary fields */
    bool surveyed;  /* the caller has the outcome of an earlier survey */
};

/* What the next attempt needs to know about the error of the last one. */
struct input_failure {
    enum input_cause cause;
    uint64_t line;
    const char *comment; /* the prefix, if the row reads like a comment; or NULL */
    bool backslash;      /* one may escape a quote, a separator or the row's end */
    bool end_marker;     /* the row is that of COPY */
    bool apostrophe;     /* one starts a cell */
    bool padded_quote;   /* a space and a quote start a cell */
};

/* Start the decoder again at the first byte. */
ftk_status input__decoder_open(struct load_input *input);
/* As load_input_open, but it reads nothing (kiln_input.c). */
ftk_status input__create(int fd, const struct load_input_options *options,
                         struct load_input **input_out);
/* Start again from the first byte, and run the survey (kiln_input.c). */
ftk_status input__attempt(struct load_input *input, const struct input_attempt *attempt);
/* Survey the input, or refuse it with the options that read it (input_guess.c). */
ftk_status input__guess(struct load_input *input);
/* Describe the row that an attempt has failed at. */
void input__failure_keep(struct load_input *input, enum input_cause cause, struct ftk_text row,
                         uint64_t line);
/* The usual comment prefix that the text starts with, or NULL. */
const char *input__comment_prefix(struct ftk_text text);

enum input_format { INPUT_CSV, INPUT_JSON_SEQUENCE, INPUT_JSON_ARRAY };

/* What stays the same in all attempts. */
struct input_source {
    struct load_input_options given;
    int fd;
    off_t fd_start; /* -1: a stream (input_members.h) */
    uint64_t fd_bytes;
    struct input_members *members, own_members;
    struct ftk_decoder_replay replay; /* of a stream */
};

struct load_input {
    struct input_source source;

    /* Constant while threads run. */
    struct load_input_options options;
    bool plain_ids;
    enum input_format format;
    struct input_dialect dialect;
    struct input_dates dates;
    uint32_t readings;         /* that the options allow */
    struct ftk_buffer columns; /* of uint32_t: the field of each column */
    struct ftk_buffer order;   /* of uint32_t: the columns, in the order of a record's values */
    size_t columns_min;        /* later ones have no name and may be missing */
    uint32_t surplus_field;    /* for --long-rows */
    struct ftk_buffer gutters; /* of the dialect */
    struct input_repeats repeats;
    uint64_t header_line;
    uint32_t doubts;        /* INPUT_DOUBT_* */
    bool dumped;            /* kiln wrote the CSV, so cells are taken as they are */
    bool sampled;           /* the survey has not seen all of the input */
    bool has_decimal_comma; /* its separator or one of its columns suggests that */

    /* The rest belongs to the caller's thread. */
    alignas(128) struct input_fields fields;
    struct load_target *target;
    uint32_t retypes; /* counts the bindings that outdate the chunks which were parsed before */
    kiln_type default_type;  /* of --type "*:TYPE", or 0 */
    struct ftk_buffer notes; /* of detection: lines of text */
    uint64_t event_lines[INPUT_EVENT_COUNT];
    struct input_failure failure;
    const char *head_comment; /* the usual comment prefix that the input starts with, or NULL */
    uint64_t likely_skip;     /* lines above a later row that looks like the header */
    bool typed_header;        /* it has values such as numbers or dates, so it may be data */
    bool header_quoted;
    bool cr_is_doubtful;        /* the line end is CR only if an LF before it is in quotes */
    bool cr_is_refuted;         /* and by the dialect, the first row does not end in CR */
    bool is_table;              /* the JSON is one value, and is rewritten without an option */
    uint64_t surveyed;          /* records */
    bool keeps_preamble;        /* input__skip adds to it */
    struct ftk_buffer preamble; /* load_input_row.header */

    /* During a pass, these belong to the thread that has set is_reading. */
    struct ftk_decoder decoder;
    struct input_reshape reshape;
    struct ftk_buffer pending; /* decoded text; no chunk has the part from `taken` on */
    size_t taken;
    uint64_t dropped; /* bytes of text before `pending` */
    bool keeps;       /* drop nothing, because the input is not read twice */
    uint64_t body_offset;
    struct input_place body_place;
    bool fed_any, fed_all, array_closed;

    struct ftk_mutex mutex; /* for is_reading; it is never held during a read */
    struct ftk_cond changed;
    bool is_reading;
    _Atomic uint64_t chunks_read, ahead_bytes; /* the latter of chunks that are not current yet */

    struct ftk_pipeline *pipeline; /* NULL: the caller does all the work */
    struct records_blocks blocks;
    size_t chunk_count; /* 0: no pass is running */
    uint64_t submitted;
    bool is_in_block;   /* the last record that was returned */
    bool is_at_bad_row; /* the error of the current chunk was returned as that of one row */
    size_t chunk_bytes, current;
    bool consuming;
    struct input_place place, cursor; /* of the current chunk, and of cursor_offset in it */
    size_t cursor_offset;
    struct input_chunk chunks[INPUT_CHUNKS_MAX];
};

/* Whether this pass verifies the rows.  The conversion need not repeat a complete survey. */
static inline bool
input__verifies(const struct input_chunk *chunk)
{
    return chunk->surveys || chunk->input->sampled;
}

#endif
