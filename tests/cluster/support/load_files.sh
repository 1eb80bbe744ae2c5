# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Generated files for the long loads, and watched runs of the load.  Source nodes.sh first.
#
#   KILN_LOAD_ROWS     the rows of all files together
#   KILN_LOAD_FILES    their number; half are Parquet, and half CSV in zstd
#   KILN_LOAD_FOLDER   keeps the files, for further runs with the same numbers
#   KILN_LOAD_OPTIONS  more options for the load, such as --compress
rows=${KILN_LOAD_ROWS:-1000000} files=${KILN_LOAD_FILES:-200}
folder=${KILN_LOAD_FOLDER:-$PWD}/$rows-in-$files
generator=$KILN_BUILD/tests/bench/load/loadbench_data
read -ra options <<<"${KILN_LOAD_OPTIONS:-}"
load_ms=0 peak_kib=0

if [ -z "${ARROW_PREFIX:-}" ] || [ ! -x "$KILN_BUILD/bin/kiln-parquet" ]; then
    echo "NOT RUN: the Parquet files need ARROW_PREFIX and make parquet"
    exit 77
fi
[ -x "$generator" ] || fail "there is no $generator; make it first"
if [ ! -s "$folder.sum" ]; then
    mkdir -p "$folder"
    "$ARROW_PREFIX/bin/python" -B "$KILN_SRC/tests/bench/load/loadbench_files.py" "$folder" \
        parquet csv.zst --rows "$rows" --files "$files" >"$folder.sum" 2>files.log || fail "files"
fi

# watched_load KILLS DATABASE OPTION... -- see watched_load.py; it adds to load_ms and peak_kib
watched_load() {
    local figures ms kib
    figures=$(python3 -B "$KILN_SRC/tests/cluster/support/watched_load.py" "$1" \
        "$KILN_BUILD/bin/kiln" record load "$2" orders "$folder"/*.parquet "$folder"/*.csv.zst \
        --create --progress "${@:3}" "${options[@]}" 2>>load.log) || fail "the load"
    read -r ms kib <<<"$figures"
    load_ms=$((load_ms + ms)) peak_kib=$((kib > peak_kib ? kib : peak_kib))
}

# load_verify "COUNT CHECKSUM" -- compares them with the generator's, and prints the figures
load_verify() {
    [ "$1" = "$(cat "$folder.sum")" ] || fail "stored $1, but generated $(cat "$folder.sum")"
    echo "verified: $rows rows in $files files of $(du -sm "$folder" | cut -f1) MiB, checksum ${1#* }"
    echo "all runs of the load: $((load_ms / 1000)).$((load_ms % 1000 / 100)) s," \
        "$((rows * 1000 / load_ms)) rows/s, peak memory $((peak_kib / 1024)) MiB"
}
