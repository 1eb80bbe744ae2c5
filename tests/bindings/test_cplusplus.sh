#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln.hpp passes its cases and its model, and draws no warning as C++17 or C++23, from clang
# neither if it is here.
set -eu
flags=(-Wall -Wextra -pedantic -Wshadow -Wconversion -Wsign-conversion -Wold-style-cast -Werror
    -I"$KILN_SRC/include")
for program in cases model; do
    "${KILN_CXX:-g++}" -std=c++23 "${flags[@]}" ${KILN_SANITIZE:+-fsanitize=$KILN_SANITIZE} \
        "$KILN_SRC/tests/bindings/cplusplus_$program.cc" -o $program \
        -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" -lkiln -pthread
    ./$program
done
flags+=("$KILN_SRC/tests/bindings/cplusplus_cases.cc")
"${KILN_CXX:-g++}" -std=c++17 "${flags[@]}" -fsyntax-only
if command -v clang++-22 >/dev/null; then
    clang++-22 -std=c++23 "${flags[@]}" -fsyntax-only
fi
