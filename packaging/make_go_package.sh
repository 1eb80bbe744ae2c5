#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# packaging/make_go_package.sh LIBKILN.A LIBS ARCHIVE -- pack the Go module with the static library.
#
# The headers and the library lie next to the Go files, because `go mod vendor` copies no subfolder.
set -eu
top=$(cd "$(dirname "$0")/.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
module=$work/kiln-go

cp -r "$top/bindings/go" "$module"
cp "$top"/include/*.h "$top/LICENSE" "$module/"
strip --strip-debug -o "$module/libkiln.a" "$1"
# Go's cache does not look at the library, so its checksum must be in a source file.
sed -i "s|#cgo pkg-config: kiln|#cgo LDFLAGS: \${SRCDIR}/libkiln.a $2|" "$module/link.go"
printf '\n// The checksum of libkiln.a is %s.\n' "$(cksum <"$module/libkiln.a")" >>"$module/link.go"
mkdir -p "$(dirname "$3")"
tar -czf "$3" --owner=0 --group=0 --numeric-owner --mode=u+w,a+rX -C "$work" kiln-go
