# SPDX-License-Identifier: Apache-2.0
# mk/bench_schema.mk -- DDL and Django's tests, against sqlite3: tests/bench/schema/README.md.

.PHONY: bench-schema bench-django
bench-schema: bench-python-programs
	@$(PYBENCH) tests/bench/schema/schemabench.py $(BENCH_ARGS)
bench-django: bench-python-programs
	@test -n '$(DJANGO_SOURCE)' || { echo "set DJANGO_SOURCE to the folder of Django's source"; exit 2; }
	@sh mk/deps.sh python3-django
	@$(PYBENCH) tests/bench/schema/djangobench.py '$(DJANGO_SOURCE)' $(BENCH_ARGS)
