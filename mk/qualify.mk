# The release check. mk/qualify/steps.ini lists its steps, and `mk/qualify/run --help` its options.
QUALIFY_SOURCES := mk/qualify/run $(wildcard mk/qualify/*.py)

.PHONY: qualify qualify-status lint-qualify
qualify: ## release: run or resume every check that a release must pass; takes many hours (ONLY="search soak")
	@mk/deps.sh check
	@set -f; mk/qualify/run $(ONLY)

qualify-status: ## release: show each step of `make qualify` with its result and commit
	@set -f; mk/qualify/run --status $(ONLY)

lint-qualify:
	@mk/deps.sh lint
	@/usr/bin/python3 -m flake8 --max-line-length=100 $(QUALIFY_SOURCES)
	@/usr/bin/python3 -m mypy --strict --no-error-summary --cache-dir=$(BUILD)/mypy-qualify $(QUALIFY_SOURCES)

tidy: lint-qualify
