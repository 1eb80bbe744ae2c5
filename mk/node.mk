# SPDX-License-Identifier: Apache-2.0
# mk/node.mk -- the Node binding's addon and its benchmark.  Without Node-API's headers the addon is left out.

# The folder of node_api.h: of the Node in PATH, or of npm's node-api-headers.
ifeq ($(origin NODE_INCLUDE),undefined)
NODE_PREFIX  := $(dir $(realpath $(shell command -v node)))..
NODE_INCLUDE := $(abspath $(dir $(firstword $(wildcard $(addsuffix /node_api.h, \
                $(NODE_PREFIX)/include/node node_modules/node-api-headers/include)))))
endif
NODE_ADDON     := $(BUILD)/lib/kiln.node
NODE_ADDON_OBJ := $(call obj,$(wildcard bindings/node/addon/*.c))
NODE_MISSING   := it needs node_api.h, from Node 26, the npm package node-api-headers, or NODE_INCLUDE=DIR

.PHONY: node
LIBRARIES += node
all build-tests: node
node: $(if $(NODE_INCLUDE),$(NODE_ADDON))
	@$(if $(NODE_INCLUDE),:,echo 'The addon of the Node binding is not built: $(NODE_MISSING).' >&2)

# After the system's folders, because Node has its own copies of other libraries' headers.
$(NODE_ADDON_OBJ): POINTS := -idirafter '$(NODE_INCLUDE)'

# Node supplies the undefined symbols.
$(NODE_ADDON): $(NODE_ADDON_OBJ)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-z,nodelete -Wl,-soname,$(@F) -o $@ $^ $(LDFLAGS_ALL) -ldl

# An npm package contains it, and a wheel does not.
ifdef BUNDLE_NODE
$(if $(NODE_INCLUDE),,$(error The npm package cannot be built: $(NODE_MISSING)))
bundle: $(NODE_ADDON)
endif

# A copy of bindings/node alone finds the addon in the folder of the system's libkiln.
.PHONY: install-node uninstall-node
install: install-node
install-node: all
	$(if $(NODE_INCLUDE),install -D -m 755 $(NODE_ADDON) '$(DESTDIR)$(LIBDIR)/$(notdir $(NODE_ADDON))')

uninstall: uninstall-node
uninstall-node:
	rm -f '$(DESTDIR)$(LIBDIR)/$(notdir $(NODE_ADDON))'
