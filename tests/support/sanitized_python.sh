# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# tests/support/sanitized_python.sh -- for scripts in which Python loads kiln's libraries.

# Under ASan, export what the interpreter needs.  Its runtime must be loaded first.
python_asan_export() {
    local runtime=libasan.so

    [[ ${KILN_SANITIZE:-} == *address* ]] || return 0
    # The compiler knows its path; ldd fails on libkiln-cluster.so, which is a filter library.
    "${KILN_CC:-gcc}" --version | grep -q clang && runtime=libclang_rt.asan-$(uname -m).so
    LD_PRELOAD=$("${KILN_CC:-gcc}" -print-file-name="$runtime")
    [ -f "$LD_PRELOAD" ] || { echo "cannot find $runtime, the sanitizer's shared runtime"; exit 1; }
    # greenlet throws C++ exceptions, and the runtime looks for their library only when it starts.
    LD_PRELOAD="$LD_PRELOAD libstdc++.so.6"
    # Python frees little at its exit, so leaks say nothing.
    export LD_PRELOAD PYTHONMALLOC=malloc ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0
}
