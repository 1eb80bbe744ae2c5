#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Which libcrypto ftk/openssl.c loads, and what it reports if scrypt fails.
set -u
cat >main.c <<'END'
#include <dlfcn.h>
#include <openssl/err.h>
#include <stdio.h>
#include <string.h>

#include "ftk/cipher.h"
#include "ftk/openssl.h"

static const char *only;

/* The system's library is offered under one name alone, or as the program's own. */
void *__real_dlopen(const char *name, int flags);
void *__wrap_dlopen(const char *name, int flags)
{
    if (name == NULL)
        return strcmp(only, "program") == 0 ? __real_dlopen(NULL, flags) : NULL;
    return __real_dlopen(strcmp(name, only) == 0 ? "libcrypto.so" : "absent/libcrypto.so", flags);
}

int main(int count, char **arguments)
{
    const struct ftk_span text = {(const uint8_t *)"words", 5};
    const struct ftk_openssl *openssl;
    struct ftk_cipher *cipher = NULL;
    const char *fault = count > 2 ? arguments[2] : "";
    ftk_status rc;

    only = arguments[1];
    rc = ftk_openssl_load(&openssl);
    if (strcmp(fault, "fips") == 0) /* the ciphers have been found, but no scrypt will be */
        EVP_set_default_properties(NULL, "fips=yes");
    if (rc == FTK_OK)
        rc = ftk_cipher_derive(text, text, strcmp(fault, "memory") == 0 ? 48 : 4, &cipher);
    printf("%s %s\n", ftk_status_name(rc), rc != FTK_OK ? ftk_error_last()->text : "");
    ftk_cipher_close(cipher);
    return ERR_peek_error() != 0;
}
END

# A release of OpenSSL whose number ftk/openssl.c does not list.
mkdir -p later/openssl
printf '%s\n' '#include_next <openssl/opensslv.h>' '#undef OPENSSL_SHLIB_VERSION' \
    '#define OPENSSL_SHLIB_VERSION 9' >later/openssl/opensslv.h
"${KILN_CC:-cc}" ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} -D_GNU_SOURCE -I"$KILN_SRC" -isystem later \
    -o main main.c "$KILN_SRC/ftk/openssl.c" -Wl,--wrap=dlopen "$KILN_BUILD/internal/libkiln.a" \
    -lcrypto -laio -lxxhash -lpthread -lm || exit 1

export ASAN_OPTIONS="${ASAN_OPTIONS:-}:allocator_may_return_null=1"
export TSAN_OPTIONS="${TSAN_OPTIONS:-}:allocator_may_return_null=1"

# expect PATTERN ARGUMENT...
expect() {
    pattern=$1
    shift
    if ! ./main "$@" >out.txt || ! grep -q "^$pattern" out.txt; then
        echo "FAULT: $*: expected $pattern, and no error left in OpenSSL; got $(cat out.txt)"
        exit 1
    fi
}

for name in program kiln-libcrypto.so.9 libcrypto.so.9 libcrypto.so.4 libcrypto.so.3; do
    expect OK "$name"
done
expect 'UNSUPPORTED encryption needs OpenSSL' libcrypto.so.1.1
expect 'UNSUPPORTED .*need scrypt.*key file' libcrypto.so.9 fips
expect 'NOMEM .*scrypt needs' libcrypto.so.9 memory
