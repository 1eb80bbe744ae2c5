#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Python binding without its accelerator: the libraries are in a folder that lacks it.
set -eu
mkdir -p plain/lib
cp -P "$KILN_BUILD"/lib/libkiln*.so* plain/lib/
export KILN_BUILD=$PWD/plain KILN_TEST_FALLBACK=1
export KILN_TEST_MODULE='test_accelerator test_loops test_misuse test_model test_reentry'
exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
