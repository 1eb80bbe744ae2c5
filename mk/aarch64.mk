# SPDX-License-Identifier: Apache-2.0
# mk/aarch64.mk -- the unit tests, compiled for aarch64 and run by qemu's user-mode emulator.

AARCH64         := $(BUILD)/aarch64
AARCH64_SYSROOT := $(abspath $(AARCH64))/sysroot
AARCH64_DEPS    := libc6-dev libaio-dev libjemalloc-dev libxxhash-dev zlib1g-dev libncurses-dev libcunit1-dev \
                   libuv1-dev libjansson-dev libutf8proc-dev libedit-dev libssl-dev libsqlite3-dev libmicrohttpd-dev \
                   libzstd-dev libpcre2-dev libarchive-dev libexpat1-dev libcurl4-openssl-dev libhiredis-dev \
                   libicu-dev
AARCH64_TESTS   ?= $(basename $(filter $(foreach part,ftk cache rfl engine sql,tests/unit/$(part)/%),$(TEST_SRC)))

$(AARCH64_SYSROOT)/complete: mk/aarch64.mk mk/aarch64_sysroot.sh
	$(call say,MAKE,$(@D))
	$(Q)rm -rf '$(@D)' && sh mk/aarch64_sysroot.sh '$(@D)' $(AARCH64_DEPS) && touch '$@'

# Debian's GCC for aarch64 is too old to compile kiln.  It brings the linker and the runtime library.
.PHONY: test-aarch64.here
test-aarch64.here:
	@sh mk/deps.sh clang-22 gcc-aarch64-linux-gnu qemu-user wamerican unicode-data tzdata
	@$(MAKE) --no-print-directory $(AARCH64_SYSROOT)/complete
	@$(MAKE) --no-print-directory $(PAR) BUILD='$(AARCH64)' AR=aarch64-linux-gnu-ar ICU_LIBS='-licui18n -licuuc' \
	    CC='clang-22 --target=aarch64-linux-gnu --sysroot=$(AARCH64_SYSROOT)' \
	    $(addprefix $(AARCH64)/,$(AARCH64_TESTS))
	@cat mk/test_sizes_aarch64.txt mk/test_sizes.txt >'$(AARCH64)/test_sizes.txt'
	@$(RUN_ENV) KILN_BUILD='$(AARCH64)' KILN_TEST_SIZES='$(AARCH64)/test_sizes.txt' KILN_TEST_TIMEOUT=$(SLOW_TIMEOUT) \
	    KILN_TEST_JOBS=$$(($(TEST_JOBS) * 2)) KILN_TEST_WRAP='qemu-aarch64 -cpu cortex-a72 -L $(AARCH64_SYSROOT)' \
	    mk/run_tests.sh $(addprefix $(AARCH64)/,$(AARCH64_TESTS))
