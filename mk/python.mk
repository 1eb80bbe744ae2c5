# SPDX-License-Identifier: Apache-2.0
# mk/python.mk -- the Python binding's C module.  Without CPython's headers it is left out.

# The folder of Python.h.  pip's build backend sets it for the interpreter that runs it.
ifeq ($(origin PYTHON_INCLUDE),undefined)
PYTHON_INCLUDE := $(patsubst -I%,%,$(firstword $(shell pkg-config --cflags-only-I 'python3 >= 3.11' 2>/dev/null)))
endif
ACCELERATOR     := $(BUILD)/lib/_accelerator.abi3.so
ACCELERATOR_OBJ := $(call obj,$(wildcard bindings/python/accelerator*.c))

.PHONY: python
LIBRARIES += python
all build-tests: python
python: $(if $(PYTHON_INCLUDE),$(ACCELERATOR))
	@$(if $(PYTHON_INCLUDE),:,echo 'The Python binding is not built: it needs Python.h, from libpython3-dev 3.11 or later.' >&2)

$(ACCELERATOR_OBJ): POINTS := -isystem '$(PYTHON_INCLUDE)'

# The interpreter that loads the module supplies its undefined symbols.
$(ACCELERATOR): $(ACCELERATOR_OBJ)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -o $@ $^ $(LDFLAGS_ALL)

# A wheel contains it, and an npm package does not.
bundle: $(if $(and $(BUNDLE_PYTHON),$(PYTHON_INCLUDE)),$(ACCELERATOR))
