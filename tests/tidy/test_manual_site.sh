#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The manual builds as a site.  Its links lead somewhere, its references are complete, and its
# search works in Chromium.
set -eu
if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "the site does not depend on the sanitizer: nothing to test"
    exit 77
fi
bash "$KILN_SRC/mk/site/build.sh" out
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/tests/cluster/support
python3 -B "$KILN_SRC/tests/tidy/site_checks.py" out/site
