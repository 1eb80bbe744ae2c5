#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# An S3 bucket as an object store: SeaweedFS, through a proxy that injects faults.
export PYTHONPATH="$KILN_SRC/tests/support"
python3 -c 'import s3_server; s3_server.require_weed()' || exit
exec python3 "$KILN_SRC/tests/unit/objects/objects_cases.py" S3
