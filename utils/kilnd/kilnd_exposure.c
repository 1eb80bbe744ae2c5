/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_exposure.c -- see kilnd_exposure.h. */
#include "utils/kilnd/kilnd_exposure.h"

#include <string.h>

#include "replication/host/kilnd_address.h"

struct gaps {
    bool peer_tls, client_tls, password;
};

static bool
admits_anyone(const struct kilnd_options *options)
{
    return options->at[KILND_PASSWORD_FILE].text[0] == '\0' &&
           options->at[KILND_TLS_CLIENTS].number != KILND_CLIENTS_MUTUAL;
}

bool
kilnd_exposure_needs_users(const struct kilnd_options *options, struct kilnd_exposure exposure)
{
    return exposure.clients && admits_anyone(options) && !options->at[KILND_INSECURE].number;
}

static void
gaps_log(const struct kilnd_options *options, struct gaps gaps, const struct ftk_log *log,
         enum ftk_log_level level)
{
    const char *clients = options->at[KILND_LISTEN].text;

    if (gaps.peer_tls)
        ftk_log(log, level, "the peer port %s has no TLS, so it admits anyone as a node",
                options->at[KILND_PEER_LISTEN].text);
    if (gaps.client_tls)
        ftk_log(log, level, "the client port %s has no TLS", clients);
    if (gaps.password)
        ftk_log(log, level, "the client port %s has no password", clients);
}

static void
certificates_advise(const struct kilnd_options *options, const struct ftk_log *log)
{
    struct kilnd_address clients, peers;
    bool parsed = kilnd_address_parse(options->at[KILND_ANNOUNCE].text, &clients) &&
                  kilnd_address_parse(options->at[KILND_PEER_ANNOUNCE].text, &peers);
    const char *host = clients.host;

    FTK_ASSERT(parsed);
    if (strcmp(host, peers.host) == 0)
        ftk_log(log, FTK_LOG_ERROR, "run: kiln cluster certs tls %s", host);
    else
        ftk_log(log, FTK_LOG_ERROR, "run: kiln cluster certs tls %s,%s", host, peers.host);
    ftk_log(log, FTK_LOG_ERROR,
            "add: --tls-ca tls/ca.pem --tls-cert tls/node-%s.pem --tls-key tls/node-%s.key", host,
            host);
}

static void
remedies_log(const struct kilnd_options *options, struct gaps gaps, const struct ftk_log *log)
{
    bool has_certificates = options->at[KILND_TLS_CA].text[0] != '\0';
    bool clients_are_plain = options->at[KILND_TLS_CLIENTS].source != KILND_BY_DEFAULT;

    if (!has_certificates)
        certificates_advise(options, log);
    if (gaps.client_tls && clients_are_plain)
        ftk_log(log, FTK_LOG_ERROR, "add: --tls-clients yes");
    if (gaps.password && has_certificates)
        ftk_log(log, FTK_LOG_ERROR, "run: (umask 077; head -c 24 /dev/urandom | base64 >password)");
    if (gaps.password)
        ftk_log(log, FTK_LOG_ERROR, "add: --password-file %spassword",
                has_certificates ? "" : "tls/");
}

ftk_status
kilnd_exposure_check(const struct kilnd_options *options, struct kilnd_exposure exposure,
                     const struct ftk_log *log)
{
    const struct kilnd_value *at = options->at;
    const struct gaps gaps = {
        .peer_tls = exposure.peers && at[KILND_TLS_CA].text[0] == '\0',
        .client_tls = exposure.clients && at[KILND_TLS_CLIENTS].number == KILND_CLIENTS_PLAIN,
        .password = exposure.clients && admits_anyone(options) && at[KILND_NEW].number};

    if (!gaps.peer_tls && !gaps.client_tls && !gaps.password)
        return FTK_OK;
    if (at[KILND_INSECURE].number) {
        gaps_log(options, gaps, log, FTK_LOG_WARNING);
        return FTK_OK;
    }
    gaps_log(options, gaps, log, FTK_LOG_ERROR);
    remedies_log(options, gaps, log);
    if (!gaps.password && kilnd_exposure_needs_users(options, exposure))
        ftk_log(log, FTK_LOG_ERROR, "unless the cluster has users, also give --password-file");
    if (gaps.peer_tls && !at[KILND_NEW].number)
        ftk_log(log, FTK_LOG_ERROR, "to stay in a cluster that runs without TLS, give --insecure");
    return FTK_FAIL(FTK_INVALID,
                    "an address other than loopback needs TLS and authentication: set them up as "
                    "above, with the same CA and password on all nodes, or give --insecure");
}
