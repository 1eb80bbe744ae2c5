#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The manual's whole applications run, and print what their pages say.
#
# Each "python" block is saved under the name in its first line.  The deployment continues in the
# shell of the web service.
set -u
# shellcheck source=tests/cluster/support/nodes.sh
. "$KILN_SRC/tests/cluster/support/nodes.sh"
# shellcheck source=tests/cluster/support/manual.sh
. "$KILN_SRC/tests/cluster/support/manual.sh"
pages=("$KILN_SRC"/docs/{tasks/{web-service,queue,from-sqlite},operating/deploying}.md)

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "Python is not built for a sanitizer: nothing to test"
    exit 77
fi

awk '/^```/ { on = $0 == "```python"; file = ""; next }
     on { if (file == "") file = $2; print >file }' "${pages[@]}"
console_run : "${pages[@]}"
