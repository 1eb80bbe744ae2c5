# SPDX-License-Identifier: Apache-2.0
# mk/packages.mk -- Debian, Python and npm packages.  See packaging/README.md.

PACKAGES  := $(BUILD)/packages
DEPS_DEB  := dpkg-dev debhelper
DEPS_PACKAGE_TESTS := $(DEPS_DEB) lintian git cmake python3-venv patchelf debootstrap iproute2
# DEPS_BUILD without what only tests and benchmarks need.
DEPS_PRODUCT = $(filter-out g++ libcunit1-dev libbenchmark-dev,$(DEPS_BUILD))

# `make -s print-LIB_SRC`: how CMake and the packaging scripts read the lists of this Makefile.
print-%:
	@printf '%s\n' '$(subst ','\'',$(strip $($*)))'

# What a wheel or an npm package contains, copied to BUNDLE_DIR: see packaging/bundle.sh.
# Each library is named by its SONAME, under which the others look for it.
.PHONY: bundle
bundle: $(patsubst %,$(BUILD)/lib/%.so,libkiln libkiln-sql libkiln-client) $(PROGRAMS) $(BUILD)/lib/kiln_sqlite.so
	$(if $(BUNDLE_DIR),,$(error make bundle needs BUNDLE_DIR))
	$(Q)install -d '$(BUNDLE_DIR)'
	$(Q)install -s -m 755 $(patsubst $(BUILD)/lib/lib%.so,$(BUILD)/lib/lib%.so.$(SOVERSION),$^) '$(BUNDLE_DIR)/'
	$(Q)if $(MAKE) --no-print-directory -s '$(RAFT)'; then \
	    $(MAKE) --no-print-directory -s '$(BUILD)/lib/libkiln-cluster.so' kilnd && \
	    install -s -m 755 '$(BUILD)/lib/$(CLUSTER_SONAME)' '$(BUILD)/bin/kilnd' '$(BUNDLE_DIR)/'; \
	else echo 'This package has no replication: it needs libraft.' >&2; fi
	$(if $(BUNDLE_LIBRARIES),$(Q)CC='$(CC)' bash packaging/bundle_libraries.sh '$(BUNDLE_DIR)' '$(RAFT_DIR)')

.PHONY: wheel npm deb test-packages.here
wheel: deps
	@sh mk/deps.sh patchelf
	+@BUNDLE_LIBRARIES=1 python3 -B bindings/python/kiln_build.py '$(PACKAGES)'

npm: deps
	@mkdir -p '$(PACKAGES)'
	@sh mk/deps.sh patchelf
	+@BUNDLE_LIBRARIES=1 npm pack --loglevel=error --pack-destination '$(PACKAGES)'

deb: deps
	@sh mk/deps.sh $(DEPS_DEB)
	@$(MAKE) --no-print-directory -s '$(RAFT)'
	@RAFT_DIR='$(abspath $(RAFT_DIR))' JOBS='$(JOBS)' sh packaging/make_deb.sh '$(PACKAGES)'

# WAYS: some of pip, pyinstaller, minimal, npm, cargo, cmake, prefix and deb; all by default.
test-packages.here: deps
	@sh mk/deps.sh $(DEPS_PACKAGE_TESTS) $(DEPS_RUST)
	@$(MAKE) --no-print-directory -s '$(RAFT)'
	@RAFT_DIR='$(abspath $(RAFT_DIR))' JOBS='$(JOBS)' bash tests/packages/run_packages.sh $(WAYS)
