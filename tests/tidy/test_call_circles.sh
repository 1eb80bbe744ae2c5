#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No circle of calls crosses a room of engine/, a floor of sql/, or a folder of the library; and the check can fail.
set -u
check=$KILN_SRC/tests/tidy/call_circles.sh
faults=0
cc=${KILN_CC:-gcc}

# circles OBJECTS -- the check's words; nothing: no circle
circles() {
    sh "$check" "$1"
}

# One folder for each module, with a link to the object of each of its sources.  The folders
# within engine/tree are one module: layers and slabs keep their state in trees.
for folder in $(cd "$KILN_SRC" && find engine -name '*.c' -printf '%h\n' | sort -u); do
    sources=("$KILN_SRC/$folder"/*.c)
    objects=("${sources[@]/#"$KILN_SRC"/$KILN_BUILD/obj}")
    module=${folder/#engine\/tree\/*/engine\/tree}
    mkdir -p "modules/${module//\//_}" && ln -s "${objects[@]/%.c/.o}" "modules/${module//\//_}/"
done
said=$(circles modules)
[ -z "$said" ] || { echo "circles among the rooms of engine/:"; echo "$said"; faults=1; }
mkdir -p folders/{ftk,cache,rfl,engine}
for folder in ftk cache rfl; do
    ln -s "$KILN_BUILD/obj/$folder"/*.o folders/$folder/
done
cp -P modules/*/*.o folders/engine/
said=$(circles folders)
[ -z "$said" ] || { echo "circles among the folders of the library:"; echo "$said"; faults=1; }

for source in "$KILN_SRC"/sql/*/*.c; do
    object=$KILN_BUILD/obj/${source#"$KILN_SRC"/} floor=floors/$(basename "${source%/*}")
    [ "${source##*/}" = sql_extension.c ] || { mkdir -p "$floor" && ln -s "${object%.c}.o" "$floor/"; }
done
said=$(circles floors)
[ -z "$said" ] || { echo "circles among the floors of sql/:"; echo "$said"; faults=1; }

# canary WANTED -- what the check must say (good, bad) of the three rooms that stand below tree/
canary() {
    local said=good
    [ -z "$(circles tree)" ] || said=bad
    [ $said = "$1" ] || { echo "canary: the check said $said, wanted $1: $2"; faults=1; }
}
mkdir -p tree/{low,middle,high}
compile() { # ROOM TEXT
    printf '%s\n' "$2" >text.c && "$cc" -c -o "tree/$1/x.o" text.c || faults=1
}
compile low 'extern int (*const door)(void); int low(void) { return door(); }'
compile middle 'int low(void); int middle(void); int middle(void) { return low(); }'
compile high 'int middle(void); static int high(void) { return middle(); } int (*const door)(void) = high;'
canary good "a table of functions is no call"
compile low 'int high(void); int low(void); int low(void) { return high(); }'
compile high 'int middle(void); int high(void); int high(void) { return middle(); }'
canary bad "low, high, middle, low is a circle"

exit $faults
