/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/host_tls.c -- a node's certificates: reading them at the start, and again. */
#include <openssl/ssl.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/host/host_internal.h"

/* A reload must not depend on the working directory, and must follow a replaced symbolic link. */
static ftk_status
path_keep(const char *path, char **kept_out)
{
    char *directory = path[0] != '/' ? getcwd(NULL, 0) : NULL;
    ftk_status rc =
        directory != NULL ? ftk_path_join(directory, path, kept_out) : ftk_strdup(path, kept_out);

    free(directory);
    return rc;
}

ftk_status
host__tls_open(struct host *host)
{
    const struct net_tls_files *files = &host->options.tls;
    SSL_CTX *context = NULL;
    ftk_status rc;

    if (files->ca == NULL && files->certificate == NULL && files->key == NULL)
        return FTK_OK;
    if (files->ca == NULL || files->certificate == NULL || files->key == NULL)
        return FTK_ANSWER(FTK_INVALID, "TLS needs a CA certificate, a certificate and a key");
    FTK_TRY(path_keep(files->ca, &host->tls_ca));
    FTK_TRY(path_keep(files->certificate, &host->tls_certificate));
    FTK_TRY(path_keep(files->key, &host->tls_key));
    FTK_TRY(net_tls_context(files, &context));
    kilnd_net_tls_set(host->net, context);
out:
    return rc;
}

void
host__tls_start(struct host *host)
{
    SSL_CTX *context = kilnd_net_tls(host->net);
    struct kilnd_address own;

    if (context == NULL || !kilnd_address_parse(host->options.node.peer_address, &own))
        return;
    if (net_tls_names_host(context, own.host))
        host->tls_named = own;
}

ftk_status
host_tls_reload(struct host *host)
{
    const struct net_tls_files files = {host->tls_ca, host->tls_certificate, host->tls_key};
    SSL_CTX *context = NULL;
    struct net_tls_expiry expiry;
    struct ftk_error error;
    ftk_status rc;

    if (files.ca == NULL)
        return FTK_ANSWER(FTK_STATE, "this node does not use TLS");
    FTK_TRY(net_tls_context(&files, &context));
    FTK_TRY(net_tls_check_node(context, &expiry));
    if (host->tls_named.host[0] != '\0' && !net_tls_names_host(context, host->tls_named.host))
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "the new TLS certificate does not name this node's host, %.100s; is it "
                         "another node's?",
                         host->tls_named.host));
    kilnd_net_tls_set(host->net, context);
    ftk_log(host->options.log, FTK_LOG_INFO, "reloaded the TLS certificates");
out:
    if (rc != FTK_OK) {
        ftk_error_copy(&error, rc);
        SSL_CTX_free(context);
        ftk_log(host->options.log, FTK_LOG_ERROR, "keeping the old TLS certificates: %s",
                error.text);
        ftk_error_set(&error);
    }
    return rc;
}

void
host__tls_close(struct host *host)
{
    ftk_free(host->tls_ca);
    ftk_free(host->tls_certificate);
    ftk_free(host->tls_key);
}
