#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# packaging/make_crate.sh DIR SOURCE... -- write the Rust package to DIR.  It contains these files and
# folders of the tree in its folder `native`, from which it builds kiln.
set -eu -o pipefail
mkdir -p "$1"
out=$(realpath "$1")
shift
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

sh packaging/source_files.sh >"$work/files"
mkdir -p "$work/crate/native"
grep '^bindings/rust/' "$work/files" | tar -cf - -T - | tar -xf - -C "$work/crate" --strip-components=2
grep -E "^($(IFS='|' && echo "$*"))(/|\$)" "$work/files" | tar -cf - -T - | tar -xf - -C "$work/crate/native"
cp LICENSE "$work/crate/"

# shellcheck source=tests/support/rust_tools.sh
. tests/support/rust_tools.sh
rust_isolate "$work/home"
(cd "$work/crate" && cargo package --quiet --no-verify)
cp "$work"/crate/target/package/kiln-*.crate "$out/"
ls "$out"/kiln-*.crate
