#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln compact --erase, and VACUUM in kiln sql and in the shell.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

plant() {
    run 0 sql db "INSERT INTO t VALUES ('kept'), ('forget me')"
    run 0 sql db "DELETE FROM t WHERE v <> 'kept'"
    grep -rqF 'forget me' db || fault "the deleted text is gone without erasing"
}

erased() {
    ! grep -rlF 'forget me' db || fault "$1 has left the deleted text"
}

run 0 sql db --create "CREATE TABLE t(v TEXT)"
plant
run 0 compact db --erase
says out.txt "deleted data is erased"
erased "compact --erase"

plant
run 1 sql db "SELECT 1; VACUUM"
says err.txt "run it alone"
run 1 sql db --read-only VACUUM
says err.txt "read-only"
run 0 sql db "vacuum main;"
erased "kiln sql"

plant
printf 'BEGIN;\nVACUUM;\n' | "$kiln" shell db 2>err.txt && fault "VACUUM has run in a transaction"
says err.txt "within a transaction"
printf 'SELECT count(*) FROM t;\nVACUUM;\nSELECT count(*) FROM t;\n' >in.txt
run 0 shell db
erased "the shell"
run 0 check db

exit $((faults > 0))
