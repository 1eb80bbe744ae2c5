#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The random tests again, at a third of their size, with forced layers in every database.
set -u
export KILN_TEST_LAYERS=${KILN_SEED:-1} KILN_TEST_DIVISOR=3
unset KILN_TEST_LONG
status=0
for test in sim/test_engine_model sim/test_damages sim/test_engine_torture \
    sim/test_cluster_database_seeds crash/test_engine_crash crash/test_records_crash \
    crash/test_schema_crash crash/test_compact_crash crash/test_crash_backup \
    crash/test_crash_mixture unit/engine/db/test_engine_faults unit/engine/changes/test_changes \
    unit/engine/query/test_query_model; do
    echo "KILN_TEST_LAYERS=$KILN_TEST_LAYERS $test"
    scale=1
    [[ $test != *_seeds ]] || scale=15 # with fewer seeds, it would not reach every event
    KILN_TEST_SCALE=$scale "$KILN_BUILD/tests/$test" || status=1
done
exit "$status"
