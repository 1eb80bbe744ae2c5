#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A folder as an object store, and the settings of S3.
PYTHONPATH=$KILN_SRC/tests/support exec python3 "$KILN_SRC/tests/unit/objects/objects_cases.py" Folder Settings Credentials
