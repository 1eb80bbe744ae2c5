#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The programs of release aea99c24 (0.3.0) work with today's libraries and kilnd, and the reverse.
# Its cluster is upgraded one node at a time, while DB-API programs of both releases write.
KILN_RELEASE=aea99c24 exec bash "$KILN_SRC/tests/released/long_released_programs.sh" \
    libraries old_clients new_clients sql_upgrade column_loads killed_logs
