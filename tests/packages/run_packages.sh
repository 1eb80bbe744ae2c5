#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# run_packages.sh [WAY...] -- for `make test-packages`: install kiln in each way and run it.
#
# The working tree is copied to a git repository in a temporary directory.  Everything is built
# from that copy and run elsewhere, with an empty environment.  Nothing is installed on this system.
set -u
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
repo=$work/repo
unset MAKEFLAGS MFLAGS MAKELEVEL BUILD KILN_LIBRARY PYTHONPATH NODE_PATH LD_LIBRARY_PATH
export PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_NO_INDEX=1
export npm_config_audit=false npm_config_fund=false npm_config_loglevel=error
export JOBS=${JOBS:-2}

plain() { env -i PATH=/usr/bin:/bin "$@"; }
plain_node() { plain "$(command -v node)" "$@"; }

# commands_run DIR -- the commands in DIR create, read and check a database
commands_run() {
    plain "$1/gigatest" --help >/dev/null
    plain "$1/kilnd" --version
    rm -rf tool.db
    plain "$1/kiln" put --create tool.db capitals Norway Oslo
    plain "$1/kiln" get tool.db capitals Norway | grep -q Oslo
    plain "$1/kiln" sql tool.db 'SELECT 6 * 7' | grep -q 42
    plain "$1/kiln" check tool.db
}

# first_runs COMMAND... -- it is examples/first.c
first_runs() {
    rm -rf first.db
    plain "$@" | grep -qx Oslo
}

python_runs() {
    rm -rf python.db
    plain "$1" -c 'if True:
        import importlib.metadata, kiln, sys
        with kiln.open("python.db") as db, db.write() as txn:
            txn.container("people", create=True).add({"name": "Ada"})
        with kiln.open("python.db") as db, db.read() as txn:
            assert txn.container("people")[1] == {"name": "Ada"}
            assert list(txn.sql("SELECT name FROM people")) == [("Ada",)]
        with kiln.connect("python.db") as client:
            assert list(client.sql("SELECT name FROM people")) == [("Ada",)]
        assert kiln.dbapi.connect("python.db").execute("SELECT 6 * 7").fetchone() == (42,)
        assert sys.prefix in kiln._library.lib._name
        assert importlib.metadata.version("kiln") == kiln.__version__'
}

way_pip() {
    local source
    /usr/bin/python3 -m venv venv
    make -s -C "$repo" -o deps wheel PACKAGES="$PWD/dist"
    [ -f "$(echo dist/kiln-*-cp311-abi3-manylinux_*.whl)" ]
    for source in dist/*.whl dist/*.tar.gz "git+file://$repo"; do
        venv/bin/pip install -q "$source"
        python_runs venv/bin/python
        commands_run venv/bin
        cmp venv/lib/*/site-packages/kiln-*.dist-info/LICENSE "$repo/LICENSE"
        venv/bin/pip uninstall -qy kiln
        [ ! -e venv/bin/kiln ]
    done
    printf '#!/bin/sh\ncase "$*" in *-laio*) exit 1 ;; esac\nexec gcc "$@"\n' >cc_without_aio
    chmod +x cc_without_aio
    if CC=$PWD/cc_without_aio venv/bin/pip install dist/*.tar.gz >refused.txt 2>&1; then false; fi
    grep 'lacks the development files of libaio' refused.txt
    grep 'apt-get install.* libaio-dev' refused.txt
}

way_pyinstaller() {
    if ! command -v micromamba; then
        echo "no micromamba: no program was bundled with PyInstaller" >>"$work/note"
        return
    fi
    micromamba create -y -q -p "$PWD/conda" -c conda-forge 'python>=3.11' pip pyinstaller \
        sqlalchemy greenlet
    make -s -C "$repo" -o deps wheel PACKAGES="$PWD/dist"
    conda/bin/python -m pip install -q --target wheel dist/*.whl
    bash "$here/pyinstaller.sh" conda/bin/python wheel wheel --onefile
    make -s -C "$repo" -j "$JOBS" install PREFIX="$PWD/private" PYTHONDIR="$PWD/private/python" \
        LDCONFIG=true
    bash "$here/pyinstaller.sh" conda/bin/python private/python private --onedir
}

way_minimal() {
    if [ "$(id -u)" -ne 0 ] || ! unshare --mount --net --pid --fork true; then
        echo "not root: the wheel was not tested in a minimal Debian root" >>"$work/note"
        return
    fi
    make -s -C "$repo" -o deps wheel PACKAGES="$PWD/dist"
    # shellcheck disable=SC1091,SC2016 # the system's file; apt's field
    debootstrap --variant=minbase --include=python3 "$(. /etc/os-release && echo "$VERSION_CODENAME")" \
        root "$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)"
    unshare --mount --net --pid --fork --kill-child bash "$here/minimal_root.sh" root dist/*.whl
}

# node_runs NAME
node_runs() {
    rm -rf node.db
    plain_node -e "const assert = require('assert'), kiln = require('$1');
        const db = kiln.open('node.db', {create: true});
        db.write((txn) => txn.container('people', {create: true}).add({name: 'Ada'}));
        assert.deepEqual(db.read((txn) => txn.container('people').get(1)), {name: 'Ada'});
        assert.deepEqual(db.sql('SELECT name FROM people'), [{name: 'Ada'}]);
        assert.equal(require('$1/package.json').version, kiln.version);"
    commands_run node_modules/.bin
    cmp "node_modules/$1/LICENSE" "$repo/LICENSE"
}

way_npm() {
    make -s -C "$repo" -o deps npm PACKAGES="$PWD/dist"
    echo '{}' >package.json
    npm install ./dist/*.tgz
    node_runs kiln-db
    plain_node "$here/bundled.js"
    npm uninstall kiln-db
    npm install "git+file://$repo"
    node_runs kiln-db
    npm uninstall kiln-db
    npm install "kiln@file:$(ls dist/*.tgz)"
    node_runs kiln
    node -e "require('assert').deepEqual(...['', '/bindings/node'].map((folder) =>
        require('$repo' + folder + '/package.json').dependencies))"
}

# cargo_runs NAME SOURCE... -- the README's program, in a project that gets the crate from SOURCE
cargo_runs() {
    cargo new -q --vcs none "$1" --name first
    # shellcheck disable=SC2016 # the backquotes are Markdown's
    sed -n '/^```rust$/,/^```$/{/^```$/q;/^```/!p}' "$repo/bindings/rust/README.md" >"$1/src/main.rs"
    (cd "$1" && cargo add kiln "${@:2}" && cargo build)
    rm -rf first.db
    plain "$1/target/debug/first" | grep -x 'Norway Oslo'
}

way_cargo() {
    local built
    # shellcheck source=tests/support/rust_tools.sh
    . "$repo/tests/support/rust_tools.sh"
    rust_isolate "$PWD/home"
    export CARGO_NET_OFFLINE=false PKG_CONFIG_LIBDIR=$PWD/pkgconfig # a git URL counts as online
    make -s -C "$repo" -o rust-deps crate PACKAGES="$PWD/dist"
    tar -xf dist/kiln-*.crate
    cmp kiln-*/LICENSE "$repo/LICENSE"
    cargo_runs 'from package' --path "$PWD"/kiln-*
    cargo_runs from_git --git "file://$repo"

    # With a kiln.pc that has no run path, as Debian's, it links the shared library.
    built=$(dirname "$PWD"/from_git/target/debug/build/kiln-*/out/build)
    make -s -C "$built" BUILD=build SYMBOLS= build/lib/libkiln.so
    mkdir pkgconfig
    sed "s|@LIBDIR@|$built/build/lib|; s|@VERSION@|$(make -s -C "$repo" print-VERSION)|; s|@[A-Z_]*@||" \
        "$repo/packaging/kiln.pc.in" >pkgconfig/kiln.pc
    cp -r from_git/{Cargo.toml,src} .
    cargo build
    readelf -d target/debug/first | grep -F libkiln.so.0
    plain LD_LIBRARY_PATH="$built/build/lib" target/debug/first | grep -x 'Norway Oslo'
}

# cmake_runs NAME LINES -- a project that gets kiln by these lines
cmake_runs() {
    mkdir "$1"
    cat >"$1/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 4.4)
project(user C)
$2
foreach(library kiln kiln_static)
    add_executable(with_\${library} $repo/examples/first.c)
    target_link_libraries(with_\${library} PRIVATE kiln::\${library})
endforeach()
foreach(library sql sql_static)
    add_executable(with_\${library} sql.c)
    target_link_libraries(with_\${library} PRIVATE kiln::\${library})
endforeach()
END
    # shellcheck disable=SC2016 # the backquotes are Markdown's
    sed -n '/^```c$/,/^```$/{/^```/!p}' "$repo/docs/tasks/using-sql.md" >"$1/sql.c"
    cmake -S "$1" -B "$1/made" -DCMAKE_INSTALL_PREFIX="$PWD/$1/installed"
    cmake --build "$1/made" -j "$JOBS"
    first_runs "$1/made/with_kiln"
    first_runs "$1/made/with_kiln_static"
    for program in with_sql with_sql_static; do
        rm -rf shop.db
        plain "$1/made/$program" | grep -qx 'Rome 8'
    done
    nm -g --defined-only "$(find "$1/made" -name libkiln.a)" >symbols.txt
    grep -q ' kiln_open$' symbols.txt
    [ "$(grep -c ' [A-Z] ' symbols.txt)" = "$(grep -c ' [A-Z] kiln_' symbols.txt)" ]
    cmake --install "$1/made"
    cmp "$1/installed/share/doc/kiln/LICENSE" "$repo/LICENSE"
}

way_cmake() {
    cmake_runs fetched "include(FetchContent)
FetchContent_Declare(kiln GIT_REPOSITORY file://$repo GIT_TAG main)
FetchContent_MakeAvailable(kiln)"
    cmake_runs added "add_subdirectory($PWD/fetched/made/_deps/kiln-src kiln)"
}

way_prefix() {
    local prefix=$PWD/private
    # ldconfig must not make the prefix work, nor change this system.
    make -s -C "$repo" -j "$JOBS" install PREFIX="$prefix" LDCONFIG=true
    # shellcheck disable=SC2046 # words on purpose
    cc -std=c23 -o first "$repo/examples/first.c" \
        $(pkg-config --cflags --libs "$prefix/lib/pkgconfig/kiln.pc")
    first_runs ./first
    commands_run "$prefix/bin"
    cmp "$prefix/share/doc/kiln/LICENSE" "$repo/LICENSE"
}

way_deb() {
    local package
    sh "$repo/packaging/make_deb.sh" dist
    lintian --allow-root --fail-on error dist/*.changes
    for package in libkiln0 libkiln-dev kiln-tools kilnd python3-kiln; do
        dpkg-deb -x dist/"$package"_*.deb root
        grep -q Apache-2.0 "root/usr/share/doc/$package/copyright"
    done
    dpkg-deb --field dist/libkiln-dev_*.deb Depends | grep libaio-dev
    for package in libzstd1 libssl3; do # dpkg omits a recommendation that is also a dependency
        dpkg-deb --field dist/libkiln0_*.deb Depends Recommends | grep -w "$package"
    done
    grep -rq '^ExecStart=/usr/bin/kilnd ' --include=kilnd.service root
    commands_run root/usr/bin
    if [ "$(id -u)" -eq 0 ] && unshare --mount true; then
        unshare --mount bash "$here/install_debs.sh" "$repo/examples/first.c" dist/*.deb
    else
        echo "not root: the packages were unpacked, but not installed with dpkg" >>"$work/note"
    fi
}

mkdir "$repo"
(cd "$here/../.." && sh packaging/source_files.sh | tar -cf - -T -) | tar -xf - -C "$repo"
git -C "$repo" init -q -b main && git -C "$repo" add -A &&
    git -C "$repo" -c user.name=test -c user.email=test@test.invalid commit -qm copy || exit 1

[ $# -gt 0 ] || set -- pip pyinstaller minimal npm cargo cmake prefix deb
passed=0 failed=0
for way in "$@"; do
    mark=${KILN_CAMPAIGN:+$KILN_CAMPAIGN/package_$way}
    if [ -e "$mark" ]; then
        echo "ok    $way (before the interruption)"
        passed=$((passed + 1))
        continue
    fi
    mkdir "$work/$way"
    (
        set -ex -o pipefail
        cd "$work/$way"
        "way_$way"
    ) >"$work/$way.log" 2>&1
    status=$?
    if [ $status -eq 0 ]; then
        echo "ok    $way" | tee ${mark:+"$mark"}
        grep '^W: ' "$work/$way.log" # lintian's warnings
        passed=$((passed + 1))
    else
        tail -n 40 "$work/$way.log"
        echo "FAIL  $way"
        failed=$((failed + 1))
    fi
done
[ ! -f "$work/note" ] || cat "$work/note"
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
