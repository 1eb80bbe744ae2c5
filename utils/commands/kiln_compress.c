/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_compress.c -- kiln compress. */
#include "utils/base/kiln_gain.h"

/* A collection comes before a container of the same name, as for kiln stat. */
static kiln_status
target_find(const struct utils_call *call, struct utils_session *session)
{
    const char *name = call->arguments[1];
    kiln_status status = kiln_coll_open(session->txn, name, 0, &session->coll);

    if (status == KILN_NOTFOUND)
        status = kiln_container_find(session->txn, name, &session->container);
    if (status != KILN_NOTFOUND && status != KILN_INVALID)
        return status;
    if (utils_given(call, UTILS_CREATE))
        return kiln_coll_open(session->txn, name, KILN_COLL_CREATE, &session->coll);
    return FTK_FAIL(FTK_NOTFOUND, "there is no collection or container \"%s\"", name);
}

/* The commit has happened, so a failure to measure is no error of the command. */
static void
sizes_print(const struct utils_call *call, const struct utils_session *session)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    char plain[FTK_NUMBER_TEXT_MAX], stored[FTK_NUMBER_TEXT_MAX];
    kiln_status status;
    kiln_txn *txn;

    if (kiln_txn_begin(session->db, KILN_READ, &txn) != KILN_OK)
        return;
    status = session->container != 0
                 ? kiln_container_compression(txn, session->container, KILN_MEASURE_SAMPLE, &info)
                 : kiln_coll_compression(txn, session->coll, KILN_MEASURE_SAMPLE, &info);
    kiln_txn_abort(txn);
    if (status == KILN_OK && info.stored_space_bytes < info.plain_space_bytes)
        printf("%s: about %s of data are stored in %s; kiln compact returns the free space\n",
               call->arguments[1], ftk_bytes_text(plain, info.plain_space_bytes),
               ftk_bytes_text(stored, info.stored_space_bytes));
}

int
utils_compress(const struct utils_call *call)
{
    const uint32_t mode = utils_given(call, UTILS_OFF)       ? KILN_COMPRESS_OFF
                          : utils_given(call, UTILS_RETRAIN) ? KILN_COMPRESS_RETRAIN
                                                             : KILN_COMPRESS_ON;
    const char *what = call->arguments[0];
    struct utils_session session;
    ftk_status rc;
    int result;

    if (utils_given(call, UTILS_OFF) && utils_given(call, UTILS_RETRAIN))
        return utils_usage_fault(call, "--off and --retrain cannot be combined");
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    FTK_TRY(target_find(call, &session));
    FTK_TRY(session.container != 0 ? kiln_container_compress(session.txn, session.container, mode)
                                   : kiln_coll_compress(session.txn, session.coll, mode));
    FTK_TRY(utils_txn_commit(&session));
    if (utils_given(call, UTILS_BACKGROUND) || session.lent != NULL || session.mirror != NULL)
        goto out;
    what = "the setting is changed, but not all values are converted; repeat the command";
    FTK_TRY(utils_compression_finish(&session));
    sizes_print(call, &session);
out:
    return utils_end(call, &session, rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, what));
}
