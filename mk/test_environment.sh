# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# mk/test_environment.sh -- keep the user's settings and other software out of the tests.
# Sourced by mk/lint_new.sh, and by mk/run_tests.sh, which also gives each test an empty HOME.

# environment_isolate DIR -- change the environment of this shell.  DIR must outlast the tests.
environment_isolate() {
    local name site
    # Only the installation of packages uses it, to find the registries that the user has set.
    export KILN_TEST_USER_HOME=${KILN_TEST_USER_HOME:-${HOME:-/}}

    for name in $(compgen -e); do
        case $name in
        NODE_EXTRA_CA_CERTS) ;; # also for the registry
        KILN_PARQUET_PLUGIN | KILN_WHEEL_PYTHON | \
            KILN_LIBRARY | KILN_ICU_PLUGIN | KILN_HISTORY | KILN_MANUAL_TASKS | KILN_USER | \
            KILN_PASSWORD | KILN_PASSWORD_FILE | KILN_KEY_FILE | KILN_PASSPHRASE_FILE | KILN_TLS_* | \
            NOTIFY_SOCKET | PYTHON* | MYPY* | PYTEST_* | DJANGO_* | SQLALCHEMY_* | GUNICORN_* | \
            GEVENT_* | VIRTUAL_ENV | NODE_* | SQLITE_* | REDISCLI_* | OPENSSL_* | CMAKE_* | CURL_HOME | \
            XDG_* | ZDOTDIR | BASH_ENV | ENV | CDPATH | EDITRC | INPUTRC | MAN* | TMUX* | TAR_OPTIONS | \
            GZIP | POSIXLY_CORRECT | LC_* | LANGUAGE | NO_COLOR | FORCE_COLOR | COLUMNS | LINES)
            unset "$name"
            ;;
        esac
    done
    export LANG=C.UTF-8 PYTHONDONTWRITEBYTECODE=1 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
    export npm_config_update_notifier=false
    no_proxy=127.0.0.1,::1,localhost,${no_proxy:-${NO_PROXY:-}}
    export no_proxy=${no_proxy%,}

    # pyenv, conda and virtual environments put their own builds of these first in PATH.
    # The compiler, cmake and node remain the user's choice.
    mkdir -p "$1/bin" || return
    for name in python3 mypy flake8 gunicorn sqlite3 openssl curl redis-cli; do
        [ ! -x "/usr/bin/$name" ] || ln -s "/usr/bin/$name" "$1/bin/" || return
    done
    PATH=$1/bin:$PATH

    # Python reads packages that pip installed before the system's own.  This replaces the user's
    # folder of them, and takes the machine's folder off the search path.
    export PYTHONUSERBASE=$1/python
    site=$(python3 -m site --user-site 2>/dev/null) || return 0
    mkdir -p "$site" && cat >"$site/usercustomize.py" <<'END'
import sys
if sys.prefix == "/usr":
    sys.path[:] = [path for path in sys.path if not path.startswith("/usr/local/lib/python")]
END
}
