#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# replication/libraft.sh DIR -- put libraft 0.22's header and archive into DIR/include and DIR/lib.
#
# They are the system's where it has that version (Debian 13: libraft-dev).  Elsewhere the I/O-free
# core is built from the source package of Debian 13, which apt's own downloader fetches from the
# mirror that this machine uses; its checksum is pinned here.  Debian 12's 0.15 loses committed
# entries, and versions after 0.22 change who owns the memory of events.
# Ubuntu 24.04 has 0.22.0, so there the same file is fetched from the pool of later releases.
# Environment: CC, RAFT_CFLAGS, DEBIAN_MIRROR (a URL to try first).
# Exit code 0: they are there; 1: they are not, with the reason.
set -u
dir=$1
CC=${CC:-gcc}
file=raft_0.22.1.orig.tar.gz
sum=7e45b6f24f3671c9bfd5b146814493f87cb2e560712bd469c1f5969a4b94291a
core="byte client compress configuration convert election entry err heap legacy log membership
      message progress raft random recv recv_append_entries recv_append_entries_result
      recv_install_snapshot recv_request_vote recv_request_vote_result recv_timeout_now replication
      restore snapshot state syscall timeout tracing trail"

# The archive must do without other libraries: a package may have been configured to need some.
system_has_it() {
    $CC -o "$dir/probe" -x c - -x none "$($CC -print-file-name=libraft.a)" >/dev/null 2>&1 <<'END'
#include <raft.h>
#if RAFT_VERSION_NUMBER < 2201 || RAFT_VERSION_NUMBER >= 2300
#error
#endif
int main(void) { return raft_init(0, 0, 0, 0, 0) + raft_step(0, 0, 0); }
END
}

is_fetched() {
    [ -f "$dir/$file" ] && echo "$sum  $dir/$file" | sha256sum --check --status
}

# pools ORIGIN COMPONENT: that component's pool on each of apt's mirrors of that origin.
pools() {
    # shellcheck disable=SC2016 # the field is apt's
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' "Origin: $1" 2>/dev/null |
        sort -ru | sed "s|/*\$|/pool/$2|"
}

fetch() {
    list="${DEBIAN_MIRROR:+${DEBIAN_MIRROR%/}/pool/main} $(pools Debian main) $(pools Ubuntu universe)"
    for _ in 1 2 3; do
        for pool in $list; do
            rm -f "$dir/$file"
            timeout 60 /usr/lib/apt/apt-helper download-file "$pool/r/raft/$file" \
                "$dir/$file" "SHA256:$sum" >>"$dir/fetch.log" 2>&1
            is_fetched && return
        done
    done
    return 1
}

build() {
    source=$dir/raft-0.22.1
    rm -rf "$source" && tar -xzf "$dir/$file" -C "$dir" || return
    sed 's/@enable_v0@//' "$source/include/raft.h.in" >"$source/include/raft.h" || return
    for name in $core; do
        # shellcheck disable=SC2086 # words on purpose
        $CC -std=c11 -D_GNU_SOURCE -fPIC -fvisibility=hidden ${RAFT_CFLAGS:--O2 -g} -w \
            -c "$source/src/$name.c" -o "$source/$name.o" || return
    done
    cp "$source/include/raft.h" "$dir/include/" && ar rcs "$source/libraft.a" "$source"/*.o &&
        mv "$source/libraft.a" "$dir/lib/"
}

mkdir -p "$dir/include" "$dir/lib" && dir=$(cd "$dir" && pwd) || exit 1
if system_has_it; then
    cp "$($CC -print-file-name=libraft.a)" "$dir/lib/"
    exit
fi
if ! is_fetched && ! fetch; then
    cat >&2 <<END
libraft: this system has no libraft 0.22.1, and apt could not fetch its source ($dir/fetch.log).
libraft: Run apt-get update, set DEBIAN_MIRROR to the URL of a Debian mirror,
libraft: or put $file, of Debian 13's source package raft,
libraft: into $dir.  Its SHA-256 is $sum.
END
    exit 1
fi
build
