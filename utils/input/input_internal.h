/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_internal.h -- what the files of the reader share; README.md has the terms. */
#ifndef UTILS_INPUT_INTERNAL_H
#define UTILS_INPUT_INTERNAL_H

#include <sys/types.h>

#include "ftk/datetime.h"
#include "ftk/decimal.h"
#include "ftk/json_scan.h"
#include "ftk/text_decode.h"
#include "ftk/thread.h"
#include "utils/input/kiln_input.h"

enum {
    INPUT_FIELDS_MAX = 32768,         /* columns of CSV, and distinct keys of JSON */
    INPUT_CHUNKS_MAX = 4,             /* with three threads that parse, the writer is the slowest */
    INPUT_PADDING = FTK_JSON_PADDING, /* zero bytes after all text that is parsed */
    INPUT_EXAMPLE_MAX = 64,
    INPUT_SHOWN_MAX = 4 * 32 + 4,
};

struct input_place {
    uint64_t line, column; /* from 1; the column counts characters */
};

/* ---- values (input_values.c) ----------------------------------------------------------------- */

/* Readings: the ways to read a value without loss.  A value with none is text. */
#define INPUT_AS_INT(style) (1u << 2 * (style))
#define INPUT_AS_DOUBLE(style) (2u << 2 * (style))
#define INPUT_AS_NUMBER(style) (3u << 2 * (style))
enum {
    INPUT_AS_ANY_NUMBER = 0x3f,
    INPUT_AS_ANY_DOUBLE = 0x2a,
    INPUT_AS_BOOL = 1 << 6,
    INPUT_AS_DATE = 1 << 7,
    INPUT_AS_DAY_FIRST = 1 << 8,
    INPUT_AS_MONTH_FIRST = 1 << 9,
    INPUT_AS_ANY_DATE = INPUT_AS_DATE | INPUT_AS_DAY_FIRST | INPUT_AS_MONTH_FIRST,
    INPUT_AS_ANYTHING = (1 << 10) - 1,
};

/* What at least one value of a field was. */
enum {
    INPUT_SAW_TEXT = 1 << 0, /* a cell or a JSON string */
    INPUT_SAW_LITERAL = 1 << 1,
    INPUT_SAW_GROUP = 1 << 2,
    INPUT_SAW_NESTED_ARRAY = 1 << 3,
    INPUT_SAW_RECORD_ARRAY = 1 << 4, /* an array of objects at the top level */
    INPUT_SAW_NULL_ELEMENT = 1 << 5,
    INPUT_SAW_DIGITS = 1 << 6, /* a number other than NaN and infinity */
    INPUT_SAW_FRACTION = 1 << 7,
    INPUT_SAW_EMPTY = 1 << 8, /* a quoted empty cell */
    INPUT_SAW_ZEROS_DROPPED = 1 << 9,
    INPUT_SAW_LONG_DECIMAL = 1 << 10,
    INPUT_SAW_TOTAL = 1 << 11,       /* the word, at the start of the last row */
    INPUT_SAW_QUOTED_ROWS = 1 << 12, /* a quoted cell of TSV with a tab and a line end */
};

struct input_example {
    char text[INPUT_EXAMPLE_MAX];
    size_t size;   /* 0: there is none */
    size_t offset; /* in the chunk; merging turns it into `line` */
    uint64_t line;
};

/* What the survey has learned about a field. */
struct input_evidence {
    uint32_t readings; /* that fit every value */
    uint32_t saw;
    kiln_type tag;                   /* of a value such as {"$bytes": "00"} */
    uint64_t judged, typed;          /* values that were classified, and those with a reading */
    struct input_example first, odd; /* odd: the value that left no reading */
};

enum input_key { INPUT_KEY_FIELD, INPUT_KEY_ID, INPUT_KEY_VERSION, INPUT_KEY_ITEMS, INPUT_KEY_TAG };

struct input_field {
    uint32_t key_offset, key_size; /* in input_fields.keys */
    uint32_t successor;            /* the key that last followed this one in JSON, from 1 */
    uint64_t object;               /* the JSON object in which the key last occurred */
    enum input_key kind;
    bool plain; /* the key needs no escape in JSON */

    kiln_field field; /* 0: not bound yet */
    kiln_type type;   /* once it is bound or declared; of a tag, the type that it stands for */
    bool declared;    /* by --type or by the header */
    bool json;        /* arrays and objects are stored as their JSON text */
    bool column;      /* of CSV */
    bool required;    /* bind it even if it has no value */
    bool defined;     /* by this load */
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

ftk_status input__dates_choose(const char *format, struct input_dates *dates_out);
bool input__is_null(const struct utils_input *input, struct ftk_text value);
/* Those of the `wanted` readings that fit the value.  Adds to *saw. */
uint32_t input__readings(const struct utils_input *input, struct ftk_text value, uint32_t wanted,
                         uint32_t *saw);
/* Those of the `wanted` readings under which a dump writes the value exactly like this. */
uint32_t input__dump_readings(struct ftk_text value, uint32_t wanted, struct ftk_buffer *scratch);
/* Convert a value to the field's type, which is no group.  item_out->data is borrowed from the
 * value or from `scratch`.  Returns false if the value does not fit. */
bool input__convert(const struct utils_input *input, struct input_field *field,
                    struct ftk_text value, struct ftk_buffer *scratch, kiln_item *item_out);
/* The error for a value that does not fit. */
ftk_status input__misfit(const struct utils_input *input, const struct input_field *field,
                         const char *name, struct ftk_text value);
/* The start of a value, escaped for a message.  Returns `shown`. */
const char *input__show(char shown[INPUT_SHOWN_MAX], struct ftk_text value);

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
ftk_status input__fields_copy(struct input_fields *to, const struct input_fields *from);
void input__evidence_clear(struct input_fields *fields);
void input__fields_release(struct input_fields *fields);

/* ---- chunks (input_chunks.c) ----------------------------------------------------------------- */

struct input_row {
    kiln_record *record;
    uint64_t id;
    size_t offset;
};

/* Whole records of the input, and everything that a thread needs to parse them. */
struct input_chunk {
    _Alignas(128) const struct utils_input *input;
    struct input_fields fields; /* a private copy */
    struct ftk_buffer text;
    bool first, last, after_array;
    struct ftk_error failure; /* that ended the reading after this text */

    const char *at, *end; /* the text that is left to parse */
    const char *start;    /* of the record in hand */
    const char *fault;    /* where the error is */
    kiln_record *record;  /* NULL during a survey */
    uint64_t id;
    uint64_t objects;
    struct ftk_buffer scratch, unescaped, group, cells, shadowed;

    bool surveys;
    size_t valid_size; /* of the UTF-8 at the start of the text */
    uint64_t records;
    struct ftk_buffer rows; /* of struct input_row; their records are reused */
    size_t row_count, rows_given;
    struct ftk_error error;
    struct input_place span; /* of the end, if the text started at line 1, column 1 */
    struct ftk_thread thread;
};

/* Classify a value of a field in a survey.  `allowed`: the readings that its syntax permits. */
void input__observe(struct input_chunk *chunk, struct input_field *field, struct ftk_text value,
                    uint32_t allowed);
/* Append a value to chunk->record.  Returns FTK_WOULDBLOCK if the field is not bound. */
ftk_status input__append(struct input_chunk *chunk, struct input_field *field,
                         struct ftk_text value);
/* Add the chunk's evidence to the reader's. */
ftk_status input__evidence_merge(struct utils_input *input, struct input_chunk *chunk);

/* Read until `size` bytes are pending or the input ends.  With `once`, one read is enough. */
ftk_status input__fill(struct utils_input *input, size_t size, bool once);
struct ftk_text input__pending(const struct utils_input *input);
/* Pass over pending text that precedes the records. */
void input__skip(struct utils_input *input, size_t size);
struct input_place input__advance(struct input_place place, struct ftk_text text, char line_end);
/* The place of an offset in the chunk that the caller's thread is consuming. */
struct input_place input__locate(struct utils_input *input, size_t offset);
/* Put a place before the message of the last error. */
ftk_status input__fail_at(ftk_status status, struct input_place place);
ftk_status input__too_long(const struct utils_input *input, ftk_status status);
/* The error for text that is not UTF-8 at `offset`. */
ftk_status input__not_utf8(struct utils_input *input, struct ftk_text text, size_t offset);

ftk_status input__survey(struct utils_input *input);
/* Stop all threads, and go back to the first record. */
ftk_status input__rewind(struct utils_input *input);
void input__chunks_release(struct utils_input *input);

/* ---- CSV (input_csv.c, input_dialect.c) ------------------------------------------------------ */

struct input_dialect {
    char separator, quote, line_end;
    bool trim;
};

struct input_cell {
    struct ftk_text text; /* without its quotes */
    const char *start;
    bool quoted, escaped; /* escaped: the text has doubled quotes */
};

/* One row.  `cells` has room for capacity + 1; the last takes the first surplus value. */
struct input_split {
    struct input_cell *cells;
    size_t capacity;
    size_t count, filled; /* all cells, and those that are not empty */
    bool surplus;         /* a cell past the capacity is not empty */
    const char *at;       /* the next row, or the error */
};

ftk_status input__csv_split(const struct input_dialect *dialect, const char *end,
                            struct input_split *split);
/* The text of a cell, borrowed from the input or from `buffer`, which may fail. */
struct ftk_text input__cell_text(const struct input_dialect *dialect, const struct input_cell *cell,
                                 struct ftk_buffer *buffer);
/* Detect the dialect, and consume the title rows and the header. */
ftk_status input__csv_begin(struct utils_input *input);
/* The size of the whole records at the start of `text`. */
size_t input__csv_cut(const struct input_dialect *dialect, struct ftk_text text);
/* Parse one record.  chunk->start is NULL afterwards if the chunk had no more. */
ftk_status input__csv_record(struct input_chunk *chunk);

/* ---- JSON (input_json.c, input_json_tokens.c) ------------------------------------------------ */

/* Validate any value and pass over it. */
ftk_status input__json_skip(struct ftk_json_scan *json, struct ftk_buffer *buffer);
/* A valid value without the white space between its tokens. */
struct ftk_text input__json_compact(struct ftk_text value, struct ftk_buffer *buffer);
ftk_status input__json_begin(struct utils_input *input);
size_t input__json_cut(struct utils_input *input, struct ftk_text text);
ftk_status input__json_record(struct input_chunk *chunk);
/* Parse a cell of CSV as the group of a field. */
ftk_status input__json_group(struct input_chunk *chunk, uint32_t index, struct ftk_text text);

/* ---- types (input_types.c) ------------------------------------------------------------------- */

/* The type that the values suggest. */
kiln_type input__type_infer(const struct utils_input *input, const struct input_field *field);
/* Whether numbers such as 1.234 could also have a point that groups digits. */
bool input__point_is_doubtful(const struct utils_input *input, const struct input_field *field);
ftk_status input__types_declare(struct utils_input *input);
/* Mark the fields whose values fit only JSON text.  Returns whether there are new ones. */
bool input__json_fields_mark(struct utils_input *input);
/* Bind every field that has a value and is not bound yet. */
ftk_status input__fields_bind(struct utils_input *input, kiln_txn *txn);

/* ---- the reader ------------------------------------------------------------------------------ */

/* Whether the name of the file ends so, apart from ".gz". */
bool input__has_extension(const struct utils_input *input, const char *extension);

enum input_format { INPUT_CSV, INPUT_JSON_SEQUENCE, INPUT_JSON_ARRAY };

struct utils_input {
    /* Constant while threads run. */
    struct utils_input_options options;
    enum input_format format;
    struct input_dialect dialect;
    struct input_dates dates;
    uint32_t readings;         /* that the options allow */
    struct ftk_buffer columns; /* of uint32_t: the field of each column */
    struct ftk_buffer order;   /* of uint32_t: the columns, in the order of a record's values */
    size_t columns_min;        /* later ones have no name and may be missing */
    bool dumped;               /* kiln wrote the CSV, so cells are taken as they are */
    bool sampled;              /* the survey has not seen all of the input */

    /* The rest belongs to the caller's thread. */
    _Alignas(128) struct input_fields fields;
    kiln_container container;
    kiln_type default_type;  /* of --type "*:TYPE", or 0 */
    struct ftk_buffer notes; /* of detection: lines of text */
    bool encoding_guessed;
    bool non_ascii, western; /* valid UTF-8 was seen; the invalid text looks like Windows-1252 */
    uint64_t surveyed;       /* records */

    int fd;
    off_t fd_start; /* -1: not a regular file */
    uint64_t fd_bytes;
    struct ftk_decoder decoder;
    struct ftk_buffer pending; /* decoded text; no chunk has the part from `taken` on */
    size_t taken;
    uint64_t dropped; /* bytes of text before `pending` */
    bool keeps;       /* drop nothing, because the input is not read twice */
    uint64_t body_offset;
    struct input_place body_place;

    bool fed_any, fed_all, array_closed;
    size_t chunk_bytes, chunk_count, current;
    bool running, consuming;
    struct input_place place, cursor; /* of the current chunk, and of cursor_offset in it */
    size_t cursor_offset;
    struct input_chunk chunks[INPUT_CHUNKS_MAX];
};

#endif
