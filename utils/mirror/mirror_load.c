/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_load.c -- the keys of `load` and `import`, and the records of the latter. */
#include "utils/mirror/mirror_internal.h"

uint64_t
utils_mirror_load_settle(struct utils_mirror *base, uint64_t *committed_out)
{
    struct load_sender *to = &mirror__of(base)->to;
    const struct ftk_error error = *ftk_error_last();

    (void)load_sender_flush(to); /* the counts show its outcome */
    ftk_error_set(&error);
    *committed_out = to->committed;
    return to->queued - to->committed;
}

/* A load of nothing still creates its collection. */
ftk_status
mirror__load_send(struct mirror *mirror, kiln_txn *txn)
{
    const char *name = mirror->call->arguments[1];
    ftk_status rc;

    FTK_TRY(load_sender_flush(&mirror->to));
    if (mirror->to.queued == 0 && mirror__row(mirror, "collections", name) == NULL)
        FTK_TRY(mirror__collection_create(mirror, name));
    if (mirror->compresses || !utils_given(mirror->call, UTILS_COMPRESS))
        goto out;
    mirror->compresses = true;
    rc = mirror__compress_send(mirror, txn);
out:
    return rc;
}

ftk_status
utils_mirror_key_load(struct utils_mirror *base, const char *collection, kiln_slice key,
                      kiln_slice value)
{
    return load_sender_key(&mirror__of(base)->to, collection, key, value);
}

ftk_status
utils_mirror_key_add(struct utils_mirror *base, const char *collection, kiln_slice key,
                     kiln_slice value, uint64_t line)
{
    struct load_sender *to = &mirror__of(base)->to;

    to->line = line;
    return load_sender_key_add(to, collection, key, value);
}

uint64_t
utils_mirror_load_line(struct utils_mirror *base)
{
    return mirror__of(base)->to.line;
}

ftk_status
mirror__record_check(struct mirror *mirror, kiln_txn *txn, kiln_container container,
                     const kiln_record *record, uint64_t id)
{
    char name[KILN_NAME_MAX + 1], key[KILN_NAME_MAX + 1];
    ftk_status rc;

    if (container != mirror->to.container) {
        FTK_TRY(kiln_container_name(txn, container, name, sizeof(name)));
        FTK_TRY(mirror__key_name(mirror, txn, name, key));
        FTK_TRY(load_sender_aim(&mirror->to, txn, container, key));
    }
    rc = load_sender_check(&mirror->to, record, id);
out:
    return rc;
}
