#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Go module's tests, with the race detector.  That cannot follow 50,000 goroutines.
set -u
# shellcheck source=tests/bindings/go_runner.sh
. "$KILN_SRC/tests/bindings/go_runner.sh"

cases -race -short kiln
cases -run FiftyThousand kiln
summary
