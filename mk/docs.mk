# SPDX-License-Identifier: Apache-2.0
# mk/docs.mk -- the manual as a static site with search.  See mk/site/README.md.

.PHONY: docs
docs:
	@sh mk/deps.sh $(DEPS_DOCS)
	@KILN_SRC='$(CURDIR)' KILN_BUILD='$(abspath $(BUILD))' bash mk/site/build.sh '$(BUILD)/docs'
	@echo 'The manual is in $(BUILD)/docs/site.  To read and search it at http://127.0.0.1:8000, run:'
	@echo '    python3 -m http.server -b 127.0.0.1 -d $(BUILD)/docs/site'
