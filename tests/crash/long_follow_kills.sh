#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Continuous backups under kills of the application or the follower: 200 with a failing S3 server,
# and 60 each with pruning, and with an encrypted database and a folder.
export PYTHONPATH="$KILN_SRC/tests/support"
python3 -c 'import s3_server; s3_server.require_weed()' || exit

campaign() {
    mkdir "$3" && cd "$3" && python3 "$KILN_SRC/tests/crash/follow_kills.py" "$@"
}

# They sleep most of the time, so they run together.
campaign s3 60 pruned &
pruned=$!
campaign folder 60 encrypted &
encrypted=$!
rc=0
(campaign s3 200 plain) || rc=1
wait "$pruned" || rc=1
wait "$encrypted" || rc=1
exit "$rc"
