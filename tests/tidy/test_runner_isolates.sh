#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/run_tests.sh hides the user's packages, programs and settings from a test.
set -u
mkdir -p home/.node_modules path modules || exit 1
site=$(env -u PYTHONUSERBASE HOME="$PWD/home" python3 -m site --user-site)
mkdir -p "$site" && touch "$site/from_user_site.py" modules/from_path.{py,js} \
    home/.node_modules/from_home.js || exit 1
echo '.headers on' >home/.sqliterc
printf '#!/bin/sh\nexit 1\n' >path/mypy
chmod +x path/mypy

# Each line succeeds in an isolated test, and fails in the user's environment.
cat >checks.txt <<'END'
! python3 -c 'import from_user_site'
! python3 -c 'import from_path'
! python3 -c 'assert False'
! node -e 'require("from_home")'
! node -e 'require("from_path")'
! test -e "$HOME/.sqliterc"
mypy --version
test -z "${MYPYPATH:-}"
test -z "${XDG_CONFIG_HOME:-}"
test -z "${KILN_PASSWORD:-}"
test -z "${LC_ALL:-}"
END

as_user() {
    env -u PYTHONUSERBASE HOME="$PWD/home" PATH="$PWD/path:$PATH" PYTHONPATH="$PWD/modules" \
        PYTHONOPTIMIZE=1 NODE_PATH="$PWD/modules" MYPYPATH="$PWD/modules" LC_ALL=POSIX \
        XDG_CONFIG_HOME="$PWD/home" KILN_PASSWORD=secret KILN_TEST_TMP="$PWD/runs" "$@"
}

while read -r check; do
    as_user bash -c "$check" >/dev/null 2>&1 && { echo "canary: passes anywhere: $check"; exit 1; }
    printf '%s || { echo "failed:" %q; exit 1; }\n' "$check" "$check" >>test_isolated.sh
done <checks.txt
cat >>test_isolated.sh <<'END'
python3 -c 'import sys; assert sys.prefix != "/usr" or "/usr/local/lib" not in str(sys.path)'
END
as_user bash "$KILN_SRC/mk/run_tests.sh" test_isolated.sh
