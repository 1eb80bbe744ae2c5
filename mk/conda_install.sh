#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# mk/conda_install.sh DIR PACKAGE... -- install these packages of conda-forge in the environment DIR.
set -eu
prefix=$(realpath -m "$1")
shift

action=create
if [ -d "$prefix/conda-meta" ]; then
    action=install
elif [ -n "$(ls -A "$prefix" 2>/dev/null)" ]; then
    echo "$prefix lacks $1, and is neither empty nor a conda environment." >&2
    exit 1
fi
for tool in micromamba mamba conda; do
    if command -v "$tool" >/dev/null; then
        exec "$tool" "$action" --yes --quiet --prefix "$prefix" --override-channels \
            --channel conda-forge "$@"
    fi
done
echo "$1 comes from conda-forge, so this needs micromamba, mamba or conda in PATH." >&2
[ "$1" != libparquet ] ||
    echo "Or install libparquet 21 or later with its headers, where pkg-config finds it." >&2
exit 1
