/* SPDX-License-Identifier: Apache-2.0 */
/* batch/export/export_sql.c -- see export_sql.h. */
#include "batch/export/export_sql.h"

#include <string.h>

#include "ftk/buffer.h"
#include "internal/kiln_frontend.h"

#define TABLES "kiln.sql"
#define OBJECTS "kiln.schema"
#define VIEW "view/"

bool
export_coll_is_of_sql(const char *name)
{
    return strcmp(name, TABLES) == 0 || strcmp(name, OBJECTS) == 0;
}

/* A key of TABLES begins with a container's name, and is obsolete without that container. */
ftk_status
export_sql_pair_merge(kiln_txn *txn, const char *collection, kiln_coll coll, kiln_slice key,
                      kiln_slice value)
{
    char name[KILN_NAME_MAX + 1] = "";
    kiln_container container;
    kiln_slice old;

    memcpy(name, key.data, key.size < KILN_NAME_MAX ? key.size : KILN_NAME_MAX);
    if (strcmp(collection, TABLES) == 0) {
        if (kiln_container_find(txn, name, &container) == KILN_OK)
            return FTK_FAIL(FTK_EXISTS, "container '%s' already exists", name);
    } else {
        ftk_status rc = kiln_get(txn, coll, key.data, key.size, &old);

        if (rc == FTK_OK && ftk_bytes_compare(old.data, old.size, value.data, value.size) != 0)
            return FTK_FAIL(FTK_EXISTS, "the SQL schema already has another '%.100s'", name);
        if (rc != FTK_NOTFOUND)
            return rc;
    }
    return kiln_put(txn, coll, key.data, key.size, value.data, value.size, KILN_PUT_REPLACE);
}

struct hiding {
    kiln_txn *txn;
    kiln_coll coll;
    uint64_t count;
    char name[KILN_NAME_MAX + 1]; /* of the last one */
};

static int
container_check(void *context, const kiln_container_info *info)
{
    struct hiding *hiding = context;
    char key[sizeof(VIEW) + KILN_NAME_MAX] = VIEW;
    size_t size = strlen(VIEW);
    kiln_slice value;

    for (const char *at = info->name; *at != 0; at++)
        key[size++] = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
    if (kiln_get(hiding->txn, hiding->coll, key, size, &value) == KILN_OK) {
        hiding->count++;
        memcpy(hiding->name, info->name, strlen(info->name) + 1);
    }
    return 0;
}

/* Count the containers that have the name of a view. */
static ftk_status
hiding_find(kiln_txn *txn, struct hiding *hiding_out)
{
    ftk_status rc;

    *hiding_out = (struct hiding){.txn = txn};
    rc = kiln_coll_open(txn, OBJECTS, 0, &hiding_out->coll);
    if (rc == FTK_OK)
        return kiln_container_each(txn, container_check, hiding_out);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
export_sql_merge_begin(kiln_txn *txn, struct export_sql_merge *merge_out)
{
    struct hiding hiding;
    ftk_status rc = hiding_find(txn, &hiding);

    *merge_out = (struct export_sql_merge){.hidden = hiding.count};
    if (rc == FTK_OK)
        rc = kiln_dictionary_stamp(txn, &merge_out->stamp);
    return rc;
}

/* Open sessions read the schema again only when the dictionary has changed. */
ftk_status
export_sql_merge_end(kiln_txn *txn, const struct export_sql_merge *merge)
{
    kiln_container container;
    struct hiding hiding;
    uint64_t stamp;
    ftk_status rc;

    FTK_TRY(hiding_find(txn, &hiding));
    if (merge->stamp != 0 && hiding.count > merge->hidden)
        FTK_TRY(FTK_FAIL(FTK_EXISTS, "a table or view '%s' already exists", hiding.name));
    FTK_TRY(kiln_dictionary_stamp(txn, &stamp));
    if (hiding.coll == 0 || stamp != merge->stamp ||
        kiln_container_find(txn, "kiln$touch", &container) == KILN_OK)
        goto out;
    FTK_TRY(kiln_container_define(txn, "kiln$touch", &container));
    rc = kiln_container_drop(txn, container);
out:
    return rc;
}
