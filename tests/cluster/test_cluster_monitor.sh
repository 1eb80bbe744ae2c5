#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kilnd --http-listen: metrics, health, and the status page in a headless browser.
# Debian's Python has the Prometheus parser.
exec /usr/bin/python3 -B "$(dirname "$(realpath "$0")")/support/monitor_checks.py" "$KILN_BUILD/bin"
