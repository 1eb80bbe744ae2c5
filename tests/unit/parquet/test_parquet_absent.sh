#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The command without a working plug-in, and text that begins like Parquet.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

cp "$kiln" lone-kiln
kiln=$PWD/lone-kiln
lone() { PATH=$PWD/tools run "$@"; }
mkdir tools
ln -s "$(command -v cat)" "$(command -v wc)" tools/

printf 'PAR1\025\004' >some.data
printf 'ARROW1\0\0' >other.data
printf '\377\377\377\377\020\0\0\0' >stream.data
for file in some.data other.data stream.data; do
    lone 1 record load db t "$file"
    says err.txt 'make parquet'
    says err.txt 'pip install -U pyarrow'
done
[ ! -e db ] || fault "a load that cannot read its file has created the database"

for header in PAR1,PAR2 PARENT,child ARROW1,b FEA1,b; do
    printf '%s\n1,2\n' "$header" >text.parquet
    lone 0 record load db "${header%,*}" text.parquet
    prints out.txt 1
done

lone 1 record dump db PAR1 --parquet
says err.txt 'make parquet'
lone 1 sql db 'DELETE FROM PAR1 RETURNING *' --arrow
run 0 sql db 'SELECT count(*) AS n FROM PAR1'
prints out.txt '{"n":1}'

KILN_PARQUET_PLUGIN=$PWD/absent run 1 record load db t some.data
says err.txt 'cannot start the plug-in'
printf '#!/bin/sh\nkill -BUS $$\n' >crashing
printf '#!/bin/sh\necho "these bytes are no message" >&0; cat 2>&-\n' >babbling
chmod +x crashing babbling
KILN_PARQUET_PLUGIN=$PWD/crashing run 1 record load db t some.data
says err.txt 'has ended by signal'
KILN_PARQUET_PLUGIN=$PWD/babbling run 1 record load db t some.data
says err.txt 'from the same release'

exit $((faults > 0))
