# SPDX-License-Identifier: Apache-2.0
# mk/objects.mk -- the S3 server and the programs that the tests of object stores use.

# A conda environment with SeaweedFS.  Without it, tests take `weed` from PATH or are skipped.
SEAWEED_PREFIX ?= $(BUILD)/seaweed
override SEAWEED_PREFIX := $(abspath $(SEAWEED_PREFIX))
export SEAWEED_PREFIX

.PHONY: seaweed
seaweed:
	@[ -x '$(SEAWEED_PREFIX)/bin/weed' ] || command -v weed >/dev/null || \
	    sh mk/conda_install.sh '$(SEAWEED_PREFIX)' 'seaweedfs>=4.18'

OBJECTS_TOOL := $(BUILD)/tests/unit/objects/objects_tool
build-tests $(addsuffix .run,$(wildcard tests/unit/objects/test_*.sh)): $(OBJECTS_TOOL)

FOLLOW_KILLS := $(addsuffix .run,$(wildcard tests/crash/*_follow_kills*.sh))
build-tests $(FOLLOW_KILLS): $(BUILD)/tests/crash/follow_victim $(BUILD)/bin/kiln
