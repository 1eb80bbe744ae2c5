#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# The slower checks of encrypted kilnd processes, and the plain cluster that is the control.
exec "$KILN_SRC/tests/cluster/test_cluster_encryption.sh" a_plain_cluster passphrases conversion \
    large_input
