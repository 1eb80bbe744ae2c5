/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict.h -- the dictionary in memory: fields, containers and indexes by number
 * and by name.
 *
 * A dictionary is one version of the rows of collection DICT_COLLECTION (records_format.h, 2).  It
 * never changes once it is made: a definition makes the next version, a copy that shares all but
 * what changes (dict_map.h).
 *
 * owner: everything that a dictionary points to lives as long as it does.
 */
#ifndef ENGINE_DICT_H
#define ENGINE_DICT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/db/extension_proof.h"
#include "engine/records/codec/keycode.h"
#include "engine/records/codec/record.h"
#include "engine/records/codec/records_format.h"
#include "engine/records/dict/column_list.h"
#include "engine/records/dict/dict_map.h"
#include "engine/records/dict/index_plan.h"
#include "engine/text/text_transform.h"
#include "ftk/status.h"
#include "internal/kiln_frontend.h"

struct dict_part {
    uint32_t field;
    uint8_t type;  /* kiln_type of the field */
    uint8_t flags; /* KILN_DESCENDING, KILN_REQUIRED */
    uint8_t path_count;
    const uint32_t *path;
    const struct text_transform *transform; /* NULL: none */
    uint64_t digest;                        /* of the transform that made the entries */
    char version[TEXT_VERSION_BYTES];       /* likewise */
};

/* Give the part a transform, in the version of this process. */
void dict_part_transform_set(struct dict_part *part, const struct text_transform *transform);

/* Can this process make the keys that an index holds? */
enum { DICT_KEYS_CURRENT, DICT_KEYS_OUTDATED, DICT_KEYS_UNAVAILABLE };

/* A name of a field, container or index. */
struct dict_name {
    struct dict_entry entry;
    int kind; /* DICT_KIND_* */
    uint32_t number;
    uint32_t container; /* of a local field; else 0 */
    uint32_t hash;      /* of kind and name */
    uint32_t name_bytes;
    bool computed;          /* of a field */
    bool narrow;            /* of a KILN_ANY field: containers keep its base type, or their own */
    struct dict_name *next; /* another one with the same hash */
    char name[];
};

struct dict_index {
    struct dict_entry entry;
    struct extension_proof mirror; /* engine/query/query_mirror.h; not stored, and not constant */
    uint32_t number;
    uint32_t position; /* in dict->indexes */
    const char *name;
    struct dict_name *named; /* where name is */
    kiln_coll coll;
    uint32_t container; /* 0: all */
    uint8_t flags;      /* KILN_UNIQUE */
    uint8_t state;      /* DICT_INDEX_* */
    uint8_t keys;       /* DICT_KEYS_*; not stored */
    bool rebuilding;    /* it was ready until a transform changed */
    bool transformed;   /* some part has a transform; not stored */
    bool total;         /* a record that lacks all parts has an entry too */
    uint8_t part_count;
    uint16_t text_limit; /* of the key bytes of one text part */
    uint32_t test_count; /* of its condition; 0: it is not partial */
    const kiln_index_test *tests;
    struct dict_part parts[KILN_INDEX_PARTS_MAX];
};

struct dict_container {
    struct dict_entry entry;
    uint32_t number;
    uint32_t position; /* below dict->container_positions, no other container's */
    const char *name;
    struct dict_name *named;
    kiln_coll coll;
    struct index_plan *plan;     /* NULL: it has no index of its own (dict_plan_of) */
    struct column_list *columns; /* NULL: it is from an earlier release, and has no list yet */
    bool versions;               /* its records have them */
    kiln_slice defaults;         /* a record body, behind this struct */
    kiln_slice fills; /* their row (codec/record_fills.h), after the defaults */
    uint64_t filled_id; /* the highest id that a fill covers */
};

struct dict_settings {
    bool versions;
    kiln_slice defaults;
};

struct dict {
    _Atomic uint32_t references;
    uint64_t version; /* 0: there is no dictionary yet */
    uint64_t stamp;   /* no other dictionary of this process has it */
    uint32_t field_next, container_next, index_next;
    uint32_t field_gaps;       /* numbers below field_next that no field has */
    struct record_types types; /* by field number */
    uint8_t *types_own;        /* what types.types points to */
    uint8_t *bases_own;        /* ... types.bases */
    uint32_t *dropped_own;     /* ... and types.dropped */
    uint32_t field_capacity;
    uint32_t computed_count;
    uint32_t listed_count;        /* containers that have a list of columns */
    uint32_t list_format;         /* the highest format that a list or a fill has needed */
    uint32_t local_count;         /* fields that are local to a container */
    struct dict_map fields;       /* by number: struct dict_name */
    struct dict_map containers;   /* by number */
    struct dict_map index_map;    /* by number */
    struct dict_map names;        /* by hash of kind, container and name: the first of a chain */
    uint32_t container_positions; /* given out; those of dropped containers are not given again */
    struct dict_index **indexes;  /* by position; NULL: free */
    struct dict_map index_lists;  /* by container, or 0 for all: the positions of its indexes */
    uint32_t index_count, index_capacity;
    uint32_t outdated_count; /* indexes that are dict_index_is_outdated */
    struct index_plan *plan; /* of containers that have no index of their own */
};

/* An empty dictionary with one reference.  errors: FTK_NOMEM. */
ftk_status dict_new(struct dict **dict_out);
/* The next version, to be changed; it shares what does not change.  errors: FTK_NOMEM. */
ftk_status dict_copy(const struct dict *dict, struct dict **dict_out);
/* Has it so many positions of dropped containers that it should be loaded instead of copied? */
bool dict_is_sparse(const struct dict *dict);
void dict_retain(struct dict *dict);
void dict_release(struct dict *dict); /* NULL is fine */

/* Read the dictionary that txn sees in collection coll.  errors: FTK_CORRUPT, FTK_VERSION, ... */
ftk_status dict_load(kiln_txn *txn, kiln_coll coll, struct dict **dict_out);
/* The same; key_out: of the last row that was read, which after FTK_CORRUPT may be to blame. */
ftk_status dict_load_or_blame(kiln_txn *txn, kiln_coll coll, uint8_t key_out[5],
                              struct dict **dict_out);
/* Its version alone: one get. */
ftk_status dict_version_read(kiln_txn *txn, kiln_coll coll, uint64_t *version_out);

/* The number behind a name; 0: none.  kind: DICT_KIND_*. */
uint32_t dict_find(const struct dict *dict, int kind, const char *name, size_t name_bytes);
/* The numbers of the indexes that have this name, in any case of its ASCII letters. */
uint32_t dict_indexes_named(const struct dict *dict, const char *name, uint32_t *numbers_out,
                            uint32_t count_max);
/* The positions of the indexes over this container and over all, ascending.  Returns their number,
 * of which INDEX_PLAN_USES_MAX at most are stored. */
uint32_t dict_indexes_over(const struct dict *dict, uint32_t container,
                           uint32_t positions_out[INDEX_PLAN_USES_MAX]);
/* The field of this name that belongs to exactly this container (0: shared); 0: none.  dict_find
 * sees only shared fields. */
uint32_t dict_local_find(const struct dict *dict, uint32_t container, const char *name,
                         size_t name_bytes);
/* Does the container have a local field with the name of this shared one? */
bool dict_field_is_hidden(const struct dict *dict, uint32_t container,
                          const struct dict_name *shared);
/* The container that a field is local to; 0: it is shared, or there is no such field. */
uint32_t dict_field_container(const struct dict *dict, uint32_t number);
bool dict_field_is_computed(const struct dict *dict, uint32_t number);
bool dict_field_is_narrow(const struct dict *dict, uint32_t number);
/* The type of a field in a container (kiln_columns.h).  With container 0, the field's own. */
kiln_type dict_column_type(const struct dict *dict, uint32_t container, uint32_t field);
/* dict_scope.c.  The field that a name means in a container (0: the shared field); 0: none. */
uint32_t dict_field_resolve(const struct dict *dict, uint32_t container, const char *name,
                            size_t name_bytes);
/* The field that has this one's name in the container; 0: it was dropped. */
uint32_t dict_field_seen(const struct dict *dict, uint32_t container, uint32_t field);
/* FTK_CONSTRAINT if the container (0: all containers) does not see a defined field. */
ftk_status dict_field_scope_check(const struct dict *dict, uint32_t container, uint32_t field);
ftk_status dict_record_scope_check(const struct dict *dict, uint32_t container,
                                   const struct kiln_record *record);
/* FTK_CORRUPT unless a complete list of columns covers the record. */
ftk_status dict_columns_check(const struct dict *dict, const struct dict_container *container,
                              const struct kiln_record *record);
/* FTK_CONSTRAINT if the container has a computed field. */
ftk_status dict_computed_refuse(const struct dict *dict, uint32_t container);
/* For error messages. */
const char *dict_type_name(uint8_t type);
/* NULL: no such number. */
const char *dict_field_name(const struct dict *dict, uint32_t number);
const struct dict_container *dict_container_of(const struct dict *dict, uint32_t number);
const struct dict_index *dict_index_of(const struct dict *dict, uint32_t number);

/* What its records give to indexes. */
static inline const struct index_plan *
dict_plan_of(const struct dict *dict, const struct dict_container *container)
{
    return container->plan != NULL ? container->plan : dict->plan;
}

/* Add what a row says; only to a dictionary that nobody shares.  Names are checked by the
 * caller. */
ftk_status dict_add_field(struct dict *dict, uint32_t number, kiln_type type, uint32_t container,
                          const char *name, size_t name_bytes);
/* Make the field that was just added a computed one. */
void dict_field_computed_set(struct dict *dict, uint32_t number);
/* Give a field the type KILN_ANY, with its present type as the base type. */
void dict_field_widen(struct dict *dict, uint32_t number);
ftk_status dict_field_narrow_set(struct dict *dict, uint32_t number, bool narrow);
/* The container takes a reference to the list. */
ftk_status dict_set_columns(struct dict *dict, uint32_t number, struct column_list *list);
ftk_status dict_add_container(struct dict *dict, uint32_t number, kiln_coll coll, const char *name,
                              size_t name_bytes);
/* model's number, coll and what describes the index; name, paths and tests are copied. */
ftk_status dict_add_index(struct dict *dict, const struct dict_index *model);
/* Of a container that is there; the defaults are copied. */
ftk_status dict_set_settings(struct dict *dict, uint32_t number,
                             const struct dict_settings *settings);
/* Likewise; the row must be valid. */
ftk_status dict_set_fills(struct dict *dict, uint32_t number, kiln_slice row);
/* Take one out that is there.  After an error the dictionary is of no use. */
ftk_status dict_remove_container(struct dict *dict, uint32_t number);
ftk_status dict_remove_index(struct dict *dict, uint32_t number);
/* The next field is one that was dropped. */
ftk_status dict_add_dropped(struct dict *dict, uint32_t number);
/* Change one that is there, as those that take one out; no other one has the new name. */
ftk_status dict_drop_field(struct dict *dict, uint32_t number);
ftk_status dict_rename_field(struct dict *dict, uint32_t number, const char *name);
ftk_status dict_rename_container(struct dict *dict, uint32_t number, const char *name);
/* It keeps its position.  The model may borrow from it.  Plans are to be made anew. */
ftk_status dict_replace_index(struct dict *dict, const struct dict_index *model);
/* A copy that borrows name and paths, and leaves out the references, which other threads count. */
void dict_index_model(const struct dict_index *index, struct dict_index *model_out);
/* Do the records of the container give it entries?  0: of one without an index of its own. */
static inline bool
dict_index_concerns(const struct dict_index *index, uint32_t container)
{
    return index != NULL && index->state != DICT_INDEX_FAILED && index->keys == DICT_KEYS_CURRENT &&
           (index->container == 0 || index->container == container);
}
/* Has it all its entries, with the keys that this process makes?  index may be NULL. */
static inline bool
dict_index_is_usable(const struct dict_index *index)
{
    return index != NULL && index->state == DICT_INDEX_READY && index->keys == DICT_KEYS_CURRENT;
}
/* Was it ready until a transform changed?  Then a text search scans instead of failing. */
static inline bool
dict_index_is_superseded(const struct dict_index *index)
{
    return index->rebuilding ||
           (index->state == DICT_INDEX_READY && index->keys == DICT_KEYS_OUTDATED);
}
/* Must the next writer restart its build?  index may be NULL. */
static inline bool
dict_index_is_outdated(const struct dict_index *index)
{
    return index != NULL && index->state != DICT_INDEX_FAILED && index->keys == DICT_KEYS_OUTDATED;
}
/* Bit n: part n has the type KILN_ANY.  It changes when a field is widened, and so do the keys. */
static inline uint32_t
dict_index_any_parts(const struct dict_index *index)
{
    uint32_t parts = 0;

    for (uint32_t p = 0; p < index->part_count; p++)
        parts |= (uint32_t)(index->parts[p].type == KILN_ANY) << p;
    return parts;
}
/* Is the field one of its parts, on the path to one, or tested?  index may be NULL. */
bool dict_index_uses(const struct dict_index *index, uint32_t field);
/* Make the plan of a container anew, 0: of all (after an index of it was added or removed). */
ftk_status dict_plan(struct dict *dict, uint32_t container);

/* Expensive: the rules of dict.c hold, and the plans are those of its indexes. */
void dict_check(const struct dict *dict);

/* Open the collection of a container, its parts or an index ('c', 'p' or 'i').
 * flags: KILN_COLL_CREATE, COLL_*. */
ftk_status dict_coll_open(kiln_txn *txn, char letter, uint32_t number, uint32_t flags,
                          kiln_coll *coll_out);

/* The letter and number in the name of such a collection.  False: it is another one. */
bool dict_coll_parse(const char *name, char *letter_out, uint32_t *number_out);

/* Well-formed UTF-8 of 1..KILN_NAME_MAX bytes without control characters. */
bool dict_name_is_good(const char *name, size_t name_bytes);
/* The most key bytes that each text part of the index may take, so that every key fits. */
uint16_t dict_text_limit(const struct dict_index *index);

/* Write the header row; dict->version grows by one.  It gets the newest format, unless containers
 * still lack their lists of columns: by that an open knows that the conversion is due. */
ftk_status dict_header_write(kiln_txn *txn, kiln_coll coll, struct dict *dict);
/* The format of the stored header.  errors: FTK_NOTFOUND (there is none). */
ftk_status dict_format_read(kiln_txn *txn, kiln_coll coll, uint32_t *format_out);
/* Key of a row: into 5 bytes. */
void dict_key_put(uint8_t key[5], int kind, uint32_t number);
/* The row of an index; room for DICT_ROW_BYTES_MAX.  Returns its size. */
size_t dict_index_row_put(uint8_t *row, const struct dict_index *index);
/* Likewise the settings of a container. */
size_t dict_settings_row_put(uint8_t *row, const struct dict_settings *settings);

#endif
