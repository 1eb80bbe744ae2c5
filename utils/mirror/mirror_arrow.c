/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_arrow.c -- the Arrow types that a load remembers and an export prefers. */
#include "utils/formats/kiln_columnar.h"
#include "utils/mirror/mirror_internal.h"

static ftk_status
types_copy(void *context, kiln_slice name, kiln_slice types)
{
    kiln_txn *txn = context;
    kiln_coll coll;
    const kiln_status rc = kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_COLL_CREATE, &coll);

    return rc == KILN_OK ? kiln_put(txn, coll, name.data, name.size, types.data, types.size, 0)
                         : rc;
}

ftk_status
mirror__arrow_fetch(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_keys keys = {.limit = UINT64_MAX, .visit = types_copy, .context = txn};
    ftk_status rc = FTK_OK;

    if (utils_is_columnar(mirror->call))
        rc = mirror__keys_visit(mirror, ARROW_TYPES_COLLECTION, &keys);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
mirror__arrow_take(struct mirror *mirror, kiln_txn *txn)
{
    const char *name = mirror->call->arguments[1];
    kiln_slice types;
    kiln_coll coll;
    ftk_status rc;

    ftk_buffer_clear(&mirror->text);
    if (mirror->load_settled)
        return FTK_OK;
    FTK_TRY(kiln_coll_open(txn, ARROW_TYPES_COLLECTION, 0, &coll));
    FTK_TRY(kiln_get(txn, coll, name, strlen(name), &types));
    ftk_buffer_add(&mirror->text, types.data, types.size);
    FTK_TRY(ftk_buffer_status(&mirror->text));
    rc = kiln_delete(txn, coll, name, strlen(name));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The types are only a hint, so they need not commit with the records. */
ftk_status
mirror__arrow_send(struct mirror *mirror, kiln_txn *txn)
{
    const char *name = mirror->call->arguments[1];
    kiln_client_batch *batch = NULL;
    kiln_reply *reply = NULL;
    ftk_status rc = mirror__arrow_take(mirror, txn);

    if (rc != FTK_OK || mirror->text.size == 0)
        return rc;
    FTK_TRY(kiln_client_batch_new(&batch));
    FTK_TRY(kiln_client_batch_key_put(batch, ARROW_TYPES_COLLECTION, name, strlen(name),
                                      mirror->text.bytes, mirror->text.size));
    rc = kiln_client_transact(mirror->client, batch, &mirror->options, &reply);
out:
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    return rc;
}
