# SPDX-License-Identifier: Apache-2.0
# mk/install.mk -- `make install`, `make uninstall` and the source archive.

LIBDIR     ?= $(PREFIX)/lib
BINDIR     ?= $(PREFIX)/bin
INCLUDEDIR ?= $(PREFIX)/include
MANDIR     ?= $(PREFIX)/share/man
DOCDIR     ?= $(PREFIX)/share/doc/kiln
BASHDIR    ?= $(PREFIX)/share/bash-completion/completions
ZSHDIR     ?= $(PREFIX)/share/zsh/site-functions
UNITDIR    ?= $(PREFIX)/lib/systemd/system
# Where Debian's Python looks: below /usr for all of its versions, elsewhere for each.
# An empty PYTHONDIR leaves the Python package out.
PYTHON_MINOR = $(shell /usr/bin/python3 -c 'import sys; print(".%d" % sys.version_info[1])' 2>/dev/null)
PYTHONDIR  ?= $(PREFIX)/lib/python3$(if $(filter /usr,$(PREFIX)),,$(PYTHON_MINOR))/dist-packages
LDCONFIG   ?= ldconfig
# The dynamic loader does not search a private prefix, so kiln.pc adds a run path to programs.
comma      := ,
RUN_PATH   ?= $(if $(filter /lib% /usr/lib%,$(LIBDIR)),, -Wl$(comma)-rpath$(comma)"$${libdir}")

HEADERS   := $(wildcard include/*.h include/*.hpp)
MAN_PAGES := $(foreach s,1 3 5 7 8,$(wildcard docs/man/*.$(s))) $(basename $(wildcard docs/man/*.in))
PYTHON_FILES := $(wildcard bindings/python/kiln/*.py) bindings/python/kiln/py.typed
PYTHON_SUBPACKAGES := django _pyinstaller
# SQLAlchemy finds the dialects, and PyInstaller its hook, through the package's metadata.
PYTHON_INFO   = $(DESTDIR)$(PYTHONDIR)/kiln-$(VERSION).dist-info

# Fills in the templates for pkg-config and CMake.
CMAKE_FILES := kilnConfig.cmake kilnConfigVersion.cmake
CONFIGURE    = sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' -e 's|@INCLUDEDIR@|$(INCLUDEDIR)|' \
    -e 's|@VERSION@|$(VERSION)|' -e 's|@LIBS@|$(LIBS)|' -e 's|@SONAME@|$(LIB_SONAME)|' \
    -e 's|@RUN_PATH@|$(RUN_PATH)|' \
    -e "s|@LIBDIR_TO_INCLUDEDIR@|$$(realpath -ms --relative-to='$(LIBDIR)' '$(INCLUDEDIR)')|" \
    -e "s|@POINTER_BYTES@|$$(echo __SIZEOF_POINTER__ | $(CC) $(CFLAGS) -E -P -)|"

.PHONY: install install-python uninstall uninstall-python
install: all $(if $(PYTHONDIR),install-python)
	install -d '$(DESTDIR)$(LIBDIR)/pkgconfig' '$(DESTDIR)$(INCLUDEDIR)' '$(DESTDIR)$(BINDIR)'
	install -m 644 $(HEADERS) '$(DESTDIR)$(INCLUDEDIR)/'
	install -m 644 $(LIB_STATIC) '$(DESTDIR)$(LIBDIR)/libkiln.a'
	install -m 755 $(LIB_SHARED) '$(DESTDIR)$(LIBDIR)/$(notdir $(LIB_SHARED))'
	ln -sf $(notdir $(LIB_SHARED)) '$(DESTDIR)$(LIBDIR)/$(LIB_SONAME)'
	ln -sf $(LIB_SONAME) '$(DESTDIR)$(LIBDIR)/libkiln.so'
	$(CONFIGURE) packaging/kiln.pc.in >'$(DESTDIR)$(LIBDIR)/pkgconfig/kiln.pc'
	chmod 644 '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln.pc'
	install -d '$(DESTDIR)$(LIBDIR)/cmake/kiln'
	set -e; for file in $(CMAKE_FILES); do \
	    $(CONFIGURE) bindings/cmake/$$file.in >'$(DESTDIR)$(LIBDIR)/cmake/kiln/'$$file; \
	    chmod 644 '$(DESTDIR)$(LIBDIR)/cmake/kiln/'$$file; done
	set -e; for program in $(PROGRAMS); do install -m 755 $$program '$(DESTDIR)$(BINDIR)/'; done
	install -d '$(DESTDIR)$(BASHDIR)' '$(DESTDIR)$(ZSHDIR)' '$(DESTDIR)$(DOCDIR)'
	install -m 644 LICENSE '$(DESTDIR)$(DOCDIR)/'
	install -m 644 utils/kiln.bash '$(DESTDIR)$(BASHDIR)/kiln'
	install -m 644 utils/kiln.zsh '$(DESTDIR)$(ZSHDIR)/_kiln'
	set -e; if [ -f '$(BUILD)/bin/kilnd' ]; then \
	    install -d '$(DESTDIR)$(UNITDIR)'; \
	    install -m 755 '$(BUILD)/bin/kilnd' '$(DESTDIR)$(BINDIR)/'; \
	    install -m 644 utils/kilnd/kilnd.conf '$(DESTDIR)$(DOCDIR)/'; \
	    sed 's|@BINDIR@|$(BINDIR)|' utils/kilnd/kilnd.service.in \
	        >'$(DESTDIR)$(UNITDIR)/kilnd.service'; \
	    chmod 644 '$(DESTDIR)$(UNITDIR)/kilnd.service'; fi
	sh docs/man/install_pages.sh install '$(DESTDIR)$(MANDIR)' $(MAN_PAGES)
	if [ -z '$(DESTDIR)' ] && [ "$$(id -u)" -eq 0 ]; then $(LDCONFIG) || true; fi
	@if [ -z '$(DESTDIR)' ] && [ "$$(pkg-config --variable=libdir kiln 2>/dev/null)" != '$(LIBDIR)' ]; then \
	    echo 'To use kiln from this prefix, run these lines or add them to your shell profile:'; \
	    echo '    export PATH="$(BINDIR):$$PATH"'; \
	    echo '    export PKG_CONFIG_PATH="$(LIBDIR)/pkgconfig$${PKG_CONFIG_PATH:+:$$PKG_CONFIG_PATH}"'; \
	    [ -z '$(PYTHONDIR)' ] || echo '    export PYTHONPATH="$(PYTHONDIR)$${PYTHONPATH:+:$$PYTHONPATH}"'; fi

# The package's SQL needs the accelerator, so the package is never installed without it.
install-python: all
	@[ -f '$(PYTHON_INCLUDE)/Python.h' ] || { \
	    echo 'Cannot install the Python package: Python.h of Python 3.11 or later is missing.'; \
	    echo 'Install libpython3-dev, or set PYTHON_INCLUDE=DIR.  PYTHONDIR= leaves the package out.'; \
	    exit 1; } >&2
	install -d $(PYTHON_SUBPACKAGES:%='$(DESTDIR)$(PYTHONDIR)/kiln/%') '$(PYTHON_INFO)'
	set -e; for folder in $(PYTHON_SUBPACKAGES); do \
	    install -m 644 bindings/python/kiln/$$folder/*.py '$(DESTDIR)$(PYTHONDIR)/kiln/'$$folder; done
	install -m 644 bindings/python/entry_points.txt '$(PYTHON_INFO)/'
	printf 'Metadata-Version: 2.1\nName: kiln\nVersion: $(VERSION)\n' >'$(PYTHON_INFO)/METADATA'
	chmod 644 '$(PYTHON_INFO)/METADATA'
	install -m 644 $(PYTHON_FILES) $(ACCELERATOR) '$(DESTDIR)$(PYTHONDIR)/kiln/'
	ln -sfr '$(DESTDIR)$(LIBDIR)/$(LIB_SONAME)' '$(DESTDIR)$(PYTHONDIR)/kiln/$(LIB_SONAME)'

uninstall-python:
	rm -rf $(PYTHON_SUBPACKAGES:%='$(DESTDIR)$(PYTHONDIR)/kiln/%') '$(PYTHON_INFO)'
	rm -f $(PYTHON_FILES:bindings/python/%='$(DESTDIR)$(PYTHONDIR)/%') \
	    '$(DESTDIR)$(PYTHONDIR)/kiln/$(notdir $(ACCELERATOR))' \
	    '$(DESTDIR)$(PYTHONDIR)'/kiln/libkiln.so* '$(DESTDIR)$(PYTHONDIR)'/kiln/__pycache__/*.pyc
	rmdir '$(DESTDIR)$(PYTHONDIR)/kiln/__pycache__' '$(DESTDIR)$(PYTHONDIR)/kiln' 2>/dev/null || true

uninstall: $(if $(PYTHONDIR),uninstall-python)
	rm -f $(HEADERS:include/%='$(DESTDIR)$(INCLUDEDIR)/%') '$(DESTDIR)$(LIBDIR)/libkiln.a' \
	    '$(DESTDIR)$(LIBDIR)/libkiln.so' '$(DESTDIR)$(LIBDIR)/$(LIB_SONAME)' \
	    '$(DESTDIR)$(LIBDIR)/$(notdir $(LIB_SHARED))' '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln.pc' \
	    '$(DESTDIR)$(BINDIR)/kiln' '$(DESTDIR)$(BINDIR)/gigatest' '$(DESTDIR)$(BINDIR)/kilnd' \
	    '$(DESTDIR)$(BASHDIR)/kiln' '$(DESTDIR)$(ZSHDIR)/_kiln' \
	    '$(DESTDIR)$(DOCDIR)/LICENSE' '$(DESTDIR)$(DOCDIR)/kilnd.conf' '$(DESTDIR)$(UNITDIR)/kilnd.service'
	rm -f $(CMAKE_FILES:%='$(DESTDIR)$(LIBDIR)/cmake/kiln/%')
	rmdir '$(DESTDIR)$(LIBDIR)/cmake/kiln' 2>/dev/null || true
	sh docs/man/install_pages.sh uninstall '$(DESTDIR)$(MANDIR)' $(MAN_PAGES)

# The last commit, as a tar file.
.PHONY: dist
dist:
	@mkdir -p '$(BUILD)'
	git archive --format=tar.gz --prefix=kiln-$(VERSION)/ -o '$(BUILD)/kiln-$(VERSION).tar.gz' HEAD
	@echo '$(BUILD)/kiln-$(VERSION).tar.gz'
