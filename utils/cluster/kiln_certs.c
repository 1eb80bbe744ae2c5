/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_certs.c -- kiln cluster certs: a CA, and certificates of nodes and clients. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>

#include "ftk/random.h"
#include "protocol/net/net_certificates.h"
#include "utils/cluster/kiln_security.h"

enum { DAYS_DEFAULT = 730, DIR_MAX = PATH_MAX - 256, NAME_BYTES = 160 };

/* Each CA has a name of its own, so that another cluster's is reported as unknown. */
static ftk_status
ca_open(const char *dir, struct net_identity *ca)
{
    char stem[PATH_MAX], name[NAME_BYTES];
    uint64_t number;
    ftk_status rc;

    if (mkdir(dir, S_IRWXU) != 0 && errno != EEXIST)
        return FTK_FAIL(FTK_IO, "cannot create the directory %s: %s", dir, strerror(errno));
    snprintf(stem, sizeof(stem), "%s/ca", dir);
    rc = net_ca_read(stem, ca);
    if (rc != FTK_NOTFOUND)
        return rc;
    ftk_random_system(&number, sizeof(number));
    snprintf(name, sizeof(name), "kiln CA %016" PRIx64, number);
    FTK_TRY(net_identity_create(NULL, &(struct net_subject){name, NULL, NET_CA_DAYS}, ca));
    FTK_TRY(net_identity_write(ca, stem));
    printf("%s.pem\n%s.key\n", stem, stem);
out:
    return rc;
}

/* The files are named after the first of `names`. */
static ftk_status
issue(const char *dir, const struct net_identity *ca, const char *names, bool for_node, long days)
{
    char stem[PATH_MAX], name[NAME_BYTES];
    const struct net_subject subject = {name, for_node ? names : NULL, days};
    struct net_identity identity = {0};
    ftk_status rc;

    snprintf(name, sizeof(name), "%s-%.*s", for_node ? "node" : "client", (int)strcspn(names, ","),
             names);
    snprintf(stem, sizeof(stem), "%s/%s", dir, name);
    FTK_TRY(net_identity_create(ca, &subject, &identity));
    FTK_TRY(net_identity_write(&identity, stem));
    printf("%s.pem\n%s.key\n", stem, stem);
out:
    net_identity_release(&identity);
    return rc;
}

/* For kilnd --password-file.  A renewal of the certificates keeps it. */
static ftk_status
password_provide(const char *dir)
{
    char path[PATH_MAX];
    ftk_status rc;

    snprintf(path, sizeof(path), "%s/password", dir);
    rc = net_password_create(path);
    if (rc == FTK_OK)
        puts(path);
    return rc == FTK_EXISTS ? FTK_OK : rc;
}

int
utils_cluster_certs(const struct utils_call *call)
{
    static const struct ftk_number_rule rule = {FTK_NUMBER_COUNT, 1, NET_CA_DAYS};
    const char *dir = call->arguments[0], *client = call->values[UTILS_CLIENT];
    struct net_identity ca = {0};
    char end[NET_TLS_DATE_MAX];
    uint64_t days = DAYS_DEFAULT;
    ftk_status rc;

    if (!utils_number(call, UTILS_DAYS, rule, &days))
        return UTILS_USAGE;
    if (strlen(dir) > DIR_MAX)
        return utils_usage_fault(call, "the directory's name is too long");
    if (client == NULL && call->argument_count == 1)
        return utils_usage_fault(call, "name at least one host, or a --client");
    if (client != NULL && (strchr(client, ',') != NULL || net_hosts_check(client) != FTK_OK))
        return utils_usage_fault(call, "a client's name has letters, digits, '.', '-' and '_'");
    for (int i = 1; i < call->argument_count; i++) {
        if (net_hosts_check(call->arguments[i]) != FTK_OK)
            return utils_usage_fault(call, ftk_error_last()->text);
    }
    rc = ca_open(dir, &ca);
    for (int i = 1; i < call->argument_count && rc == FTK_OK; i++)
        rc = issue(dir, &ca, call->arguments[i], true, (long)days);
    if (call->argument_count > 1 && rc == FTK_OK)
        rc = password_provide(dir);
    if (client != NULL && rc == FTK_OK)
        rc = issue(dir, &ca, client, false, (long)days);
    if (rc == FTK_OK && net_ca_days(&ca, end) < (int)days)
        (void)utils_complain(call,
                             "warning: the certificates expire with their CA at %s, not after "
                             "%" PRIu64 " days: replace the CA before then",
                             end, days);
    net_identity_release(&ca);
    return rc == FTK_OK ? UTILS_OK : utils_complain(call, "%s", ftk_error_last()->text);
}
