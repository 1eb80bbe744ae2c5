/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln.c -- the kiln command: look into databases, change them, move data in and out;
 * look after clusters.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "ftk/mem_limit.h"
#include "utils/base/kiln_secret.h"
#include "utils/kiln_table.h"

/* jemalloc's options.  By default it keeps the address space that it has once used, in an arena for
 * each thread, and `ulimit -d` and `-v` count all of that. */
extern const char *malloc_conf;
__attribute__((visibility("default"))) const char *malloc_conf;

static void
allocator_configure(void)
{
    enum { LIMIT_BYTES_MAX = 1 << 30 }; /* above it that waste is small, and speed counts more */

    if (ftk_machine_mappable_bytes() <= LIMIT_BYTES_MAX)
        malloc_conf = "retain:false,narenas:1,dirty_decay_ms:0,muzzy_decay_ms:0";
}

/* It runs before the constructors of all libraries, which may allocate. */
__attribute__((used, section(".preinit_array"))) static void (*const before_libraries)(void) =
    allocator_configure;

int
main(int argc, char **argv)
{
    struct utils_call call;
    int result;

    signal(SIGXFSZ, SIG_IGN); /* a file size limit is an error like a full disk */
    /* A closed input gets a descriptor that cannot be read; the library would give an empty one. */
    if (fcntl(STDIN_FILENO, F_GETFD) < 0)
        (void)open("/dev/null", O_WRONLY);
    if (argc < 2) {
        utils_overview(stderr, false);
        return UTILS_USAGE;
    }
    result = utils_words_parse(NULL, argc - 1, argv + 1, &call);
    if (result == UTILS_OK && call.cache_bytes != 0 &&
        kiln_cache_limit(call.cache_bytes) != KILN_OK)
        result = utils_complain(&call, "--cache: %s", kiln_error_last()->text);
    if (result == UTILS_OK)
        result = utils_call_run(&call);
    utils_secrets_forget();
    /* An output that was closed from the start lacks nothing when there was nothing to write. */
    if (result != UTILS_OK || close(STDOUT_FILENO) == 0 || errno == EBADF)
        return result;
    return utils_complain(&call, "standard output: %s", strerror(errno));
}
