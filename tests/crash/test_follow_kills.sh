#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A continuous backup to a failing S3 server, under 12 kills of the application or the follower.
PYTHONPATH=$KILN_SRC/tests/support exec python3 "$KILN_SRC/tests/crash/follow_kills.py" s3 12
