# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Runs Debian's Rust on the crate, offline and with the library of $KILN_BUILD.  Sourced.

# rust_isolate DIR -- from now on cargo is Debian's, has its settings in DIR, and sees only the
# crates that Debian has installed.
rust_isolate() {
    local name
    for name in $(compgen -e); do
        case $name in CARGO* | RUST* | CLIPPY* | PKG_CONFIG*) unset "$name" ;; esac
    done
    CC=$(command -v "${KILN_CC:-gcc}") || return # before Debian's hides it
    export CC PATH=/usr/bin:$PATH CARGO_HOME=$1
    mkdir -p "$1" && cat >"$1/config.toml" <<'END'
net.offline = true
source.crates-io.replace-with = "debian"
source.debian.directory = "/usr/share/cargo/registry"
END
}

# rust_enter NAME -- change to a copy of the crate in $KILN_BUILD/rust/NAME, because cargo writes a
# lock file among the sources.  What it builds there is kept for the next run.
rust_enter() {
    local place=$KILN_BUILD/rust/$1
    rust_isolate "$place/home" || return
    export PKG_CONFIG_LIBDIR=$place CARGO_TARGET_DIR=$place/target CARGO_INCREMENTAL=0
    export CARGO_PROFILE_DEV_DEBUG=0
    rm -rf "$place/crate" && mkdir "$place/crate" || return
    cp -a "$KILN_SRC"/bindings/rust/{Cargo.toml,README.md,build.rs,src,tests,examples} "$place/crate" ||
        return
    # shellcheck disable=SC2016 # a variable of pkg-config
    sed -e "s|@LIBDIR@|$KILN_BUILD/lib|; s|@INCLUDEDIR@|$KILN_SRC/include|" \
        -e "s|@VERSION@|$(make_variable VERSION)|; s|@LIBS@|$(make_variable LIBS)|" \
        -e 's|@RUN_PATH@| -Wl,-rpath,"${libdir}"|' "$KILN_SRC/packaging/kiln.pc.in" >"$place/kiln.pc"
    cd "$place/crate" || return
}

make_variable() {
    MAKEFLAGS='' make -s --no-print-directory -C "$KILN_SRC" "print-$1"
}
