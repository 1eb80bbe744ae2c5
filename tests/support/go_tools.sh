# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Sets up Go for the tests and the benchmark of the binding.  Needs KILN_SRC and KILN_BUILD.
#
# Nothing is downloaded.  The example and the benchmark take their dependencies from Debian, which
# installs them for GOPATH mode.

# go_setup DIR -- let Debian's `go` build against the library in KILN_BUILD.  DIR must be new, because
# Go's cache notices another folder, but no change of kiln.pc or of the headers.
go_setup() {
    CC=$(command -v "${KILN_CC:-gcc}") || return # before Debian's hides it
    export CC PATH=/usr/bin:$PATH
    unset GOROOT
    command -v go >/dev/null || { echo "go is not installed: run make test-go"; return 1; }
    mkdir -p "$1/pkgconfig" "$1/gopath/src/kiln" || return
    sed -e "s|@LIBDIR@|$KILN_BUILD/lib|; s|@INCLUDEDIR@|$KILN_SRC/include|; s|@VERSION@|0|" \
        -e "s|@RUN_PATH@| -Wl,-rpath,\"\${libdir}\"|; s|@[A-Z]*@||" \
        "$KILN_SRC/packaging/kiln.pc.in" >"$1/pkgconfig/kiln.pc" || return
    cp -r "$KILN_SRC/bindings/go/." "$1/gopath/src/kiln" || return

    export PKG_CONFIG_PATH=$1/pkgconfig GOPATH=$1/gopath:/usr/share/gocode GO111MODULE=off
    export GOCACHE=$KILN_BUILD/go-cache GOENV=off GOPROXY=off GOTOOLCHAIN=local GOWORK=off
    export GOFLAGS='' CGO_ENABLED=1
}
