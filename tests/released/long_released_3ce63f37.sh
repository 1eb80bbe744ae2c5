#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The programs of release 3ce63f37 (0.2.0) work with today's libraries and kilnd, and the reverse.
# Its cluster is upgraded one node at a time, while DB-API programs of both releases write.
KILN_RELEASE=3ce63f37 exec bash "$KILN_SRC/tests/released/long_released_programs.sh" \
    libraries old_clients new_clients sql_upgrade file_loads
