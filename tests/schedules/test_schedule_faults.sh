#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults that are put back are found by their worlds; and a fault that no world finds is noticed.
# Of each world the one that it must find first; with KILN_SCHEDULE_SECONDS (make schedules) all.
set -u
[ -z "${KILN_SANITIZE:-}" ] || { echo "one thread of the operating system: nothing for a sanitizer"; exit 77; }
faults=0
bash "$KILN_SRC/tests/schedules/build_worlds.sh" >/dev/null || exit 1
export KILN_BUILD=$KILN_BUILD/sched KILN_JOBS=${KILN_TEST_JOBS:-2}

# by_within -- the faults, those first that are found within the fewest schedules
by_within() {
    for patch in "$KILN_SRC"/tests/schedules/faults/*.patch; do
        printf '%s\t%s\n' "$(sed -n 's/^Within: //p' "$patch")" "$patch"
    done | sort -s -n -k1,1 | cut -f2
}

patches=() seen=' '
while IFS= read -r patch; do
    world=$(sed -n 's/^World: //p' "$patch")
    [[ ${KILN_SCHEDULE_SECONDS:-0} -eq 0 && $seen == *" $world "* ]] && continue
    seen+="$world "
    patches+=("$patch")
done < <(by_within)
bash "$KILN_SRC/tests/schedules/run_faults.sh" "${patches[@]}" || faults=1

# Canary: a patch that changes nothing.
cat >nothing.patch <<'END'
Fault: none.
World: window
Within: 20

--- a/tests/schedules/README.md
+++ b/tests/schedules/README.md
@@ -1,1 +1,1 @@
-# schedules: threads whose order a seed decides
+# schedules: threads whose order no seed decides
END
if bash "$KILN_SRC/tests/schedules/run_faults.sh" nothing.patch >said.txt 2>&1 || ! grep -q '^MISSED' said.txt; then
    echo "canary: a fault that is not there is found"
    cat said.txt
    faults=1
fi
exit $faults
