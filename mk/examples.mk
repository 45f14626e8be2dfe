# The linters and the type checker for examples/. Debian has no type stubs for grpcio, and the
# messages are generated, so mypy treats both as untyped.
PYTHON_EXAMPLES := $(wildcard examples/*_example.py)
PYTHON_TYPED := $(PYTHON_EXAMPLES) $(wildcard t/lib/migrations/*.py t/lib/gateway/*.py) mk/manual/build.py \
                t/lib/store_rows.py
# Apart from those, because each program has its own __main__.py.
PYTHON_BACKUP_CHECK := $(wildcard t/lib/backup_check/*.py)

.PHONY: lint-examples
lint-examples: ## lint: run flake8, mypy and eslint on examples/ and the tests' Python
	@mk/deps.sh lint
	@/usr/bin/python3 -m flake8 --max-line-length=100 $(PYTHON_TYPED) $(PYTHON_BACKUP_CHECK)
	@/usr/bin/python3 -m mypy --strict --ignore-missing-imports --follow-imports=skip \
	  --no-error-summary --cache-dir=$(BUILD)/mypy $(PYTHON_TYPED)
	@/usr/bin/python3 -m mypy --strict --no-error-summary --cache-dir=$(BUILD)/mypy $(PYTHON_BACKUP_CHECK)
	@NODE_PATH=/usr/share/nodejs eslint --format unix examples/*.js
	@/usr/bin/python3 -m flake8 --select=F,E9 t/lib/*.py
	@/usr/bin/python3 -m flake8 --max-line-length=100 t/soak/programs t/lib/watch

tidy: lint-examples
