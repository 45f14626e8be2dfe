# Line coverage of the product, measured with gcc's gcov in a build directory of its own. A process
# writes its counts when it exits, so one that a test kills is not counted.
COVERAGE_BUILD := build/coverage
COVERAGE_MAKE  := BUILD=$(COVERAGE_BUILD) OPT=-O1 WERROR= CFLAGS='--coverage -fprofile-abs-path -w $(CFLAGS)'
# The tests to run instead of those of `make check`.
COVERAGE_TESTS ?=
COVERAGE_RUN   := $(if $(COVERAGE_TESTS),check CHECK_TESTS='$(COVERAGE_TESTS)',check)

# Some processes run as other users, such as postgres. The counts are therefore collected in a
# temporary directory where everyone can write, and copied beside the objects afterwards. Test code
# and generated code are left out of the report. The counters of threads can race, which makes counts
# negative or inexact, but never turns a line that ran into one that did not.
.PHONY: coverage
# Counting makes the programs as slow as emulation does, so CPU time is not judged.
coverage: export CAIRN_EMULATED = 1
coverage: ## test: run `make check` and report line coverage (COVERAGE_TESTS="t/backup/*.t")
	@mk/deps.sh check coverage $(if $(COVERAGE_TESTS),tests)
	@mk/build.sh 'building with coverage' $(MAKE) $(COVERAGE_MAKE) $(if $(COVERAGE_TESTS),test,check)-programs
	@find $(COVERAGE_BUILD) -name '*.gcda' -delete
	@counts=$$(mktemp -d) && trap 'rm -rf "$$counts"' EXIT && \
	(cd $(COVERAGE_BUILD) && find . -name '*.gcno') | sed 's/gcno$$/gcda/' | \
	  (cd "$$counts" && xargs -n 1 install -D -m 666 /dev/null) && chmod -R a+rwX "$$counts" && \
	{ GCOV_PREFIX="$$counts" GCOV_PREFIX_STRIP=$(words $(subst /, ,$(abspath $(COVERAGE_BUILD)))) \
	    $(MAKE) --no-print-directory $(COVERAGE_MAKE) $(COVERAGE_RUN); failed=$$?; } && \
	find "$$counts" -type f -empty -delete && cp -r "$$counts"/. $(COVERAGE_BUILD) && \
	mkdir -p $(COVERAGE_BUILD)/report && \
	gcovr -j $(CORES) --root . --filter src/ --filter fuse/ --filter pgext/ \
	  --gcov-ignore-parse-errors --print-summary --txt $(COVERAGE_BUILD)/report/files.txt \
	  --html-details $(COVERAGE_BUILD)/report/index.html $(COVERAGE_BUILD) && \
	echo "the report is in $(COVERAGE_BUILD)/report: index.html and files.txt" && exit $$failed
