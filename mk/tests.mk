# The test targets. t/README.md says what belongs in each.

# The tests in t/boot and t/matrix belong to no tier, and have targets of their own.
SYSTEM_TESTS := $(sort $(filter-out t/boot/% t/matrix/%,$(wildcard t/*/*.t t/*/*/*.t)))

# The files of the tests with the names $(1), such as source/make_help or 500.
named_tests = $(foreach name,$(1),$(wildcard t/$(name).t t/*/$(name)_*.t t/*/*/$(name)_*.t))

# The system tests whose head has the word $(1) in its line "# Tier: …". t/source/004_tiers.t
# checks that every test has such a line.
marked = $(shell grep -lE '^. Tier:.* $(1)(,|$$)' $(SYSTEM_TESTS) /dev/null)

CHECK_TESTS = $(call marked,check) $(UNIT_TESTS)
REST_TESTS  = $(call marked,short) $(call marked,slow)
# The main tests of transactions, the mount, SQL, history and backup, on clusters with a past.
ORIGIN_JOBS = $(foreach origin,recovered restored promoted,$(addsuffix @$(origin),$(call named_tests,290 148 150 500 600 331)))
# Under sanitizers, a test of `make check` is in the short tier, and any other in the slow one.
SHORT_JOBS  = $(call marked,short) $(filter $(CHECK_TESTS:=@sanitized),$(SANITIZED_JOBS))
SLOW_JOBS   = $(call marked,slow) $(filter-out $(SHORT_JOBS),$(SANITIZED_JOBS)) $(ORIGIN_JOBS)

# Tests that bound elapsed time, directly or in a helper program.
TIMING_TESTS = $(patsubst t/unit/%.c,$(BUILD)/t/%,$(shell grep -l 'include "../timing.h"' $(UNIT_SOURCES))) \
               $(shell grep -l -e Cairn::Timing -e CAIRN_TIMING $(SYSTEM_TESTS))

# The tests' servers keep their data in memory if 4 GiB are free there, and programs may run from
# there. On a shared disk, one test's writes can stall another's syncs for seconds.
CAIRN_TEST_DATA ?= $(shell findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | \
                     awk 'END { if ($$1 >= 4 * 2^30 && $$2 !~ /noexec/) print "/dev/shm" }')

# A system test waits for about half of its time, so two jobs for each core pay off.
TEST_JOBS   ?= $(shell jobs=$$((2 * $(CORES))); echo $$((jobs < 16 ? jobs : 16)))
PROVE_FLAGS ?= $(if $(filter 1,$(V)),,--QUIET)
PROVE        = BUILD=$(abspath $(BUILD)) CAIRN_TEST_DATA=$(CAIRN_TEST_DATA) TEST_LOGS=$(abspath $(BUILD))/test-logs \
               CMOCKA_MESSAGE_OUTPUT=TAP perl -It/lib -S prove --harness Cairn::Harness -It/lib $(PROVE_FLAGS)

.PHONY: prepare-check prepare-tests prepare-short prepare-slow
prepare-check:
	@mk/deps.sh check
	@$(MAKE) --no-print-directory every-part
	@mk/build.sh 'building the tests' $(MAKE) check-programs

prepare-tests:
	@mk/deps.sh check tests
	@$(MAKE) --no-print-directory every-part
	@mk/build.sh 'building the tests and the latest release' $(MAKE) test-programs

prepare-short: prepare-check
	@mk/deps.sh gate
	@mk/build.sh 'building the short tier and the latest release' $(MAKE) short-programs

prepare-slow: prepare-short
	@mk/deps.sh go
	@$(MAKE) --no-print-directory s3-server prepare-tests

.PHONY: check
check: prepare-check ## main: install packages, build, and run the main tests
	@$(PROVE) -j$(TEST_JOBS) $(CHECK_TESTS)

.PHONY: check-short
check-short: prepare-short sanitized-programs ## test: run the short tier, which follows `make check` in the gate
	@$(call prove_with_sanitizers,$(SHORT_JOBS))

.PHONY: check-slow
check-slow: prepare-slow sanitized-programs ## test: run the slow tier (needs micromamba)
	@$(call prove_with_sanitizers,$(SLOW_JOBS))

.PHONY: check-rest
check-rest: prepare-tests ## test: run the short and the slow tests without their variants; a missing tool skips its test
	@$(PROVE) -j$(TEST_JOBS) $(REST_TESTS)

.PHONY: check-full
check-full: prepare-slow sanitized-programs ## main: run the linters and all tests (needs root and micromamba)
	@$(MAKE) --no-print-directory tidy-gate
	@$(call prove_with_sanitizers,$(CHECK_TESTS) $(SHORT_JOBS) $(SLOW_JOBS))

.PHONY: check-mount
check-mount: prepare-check $(BENCH_RELAY) ## test: run the tests in t/mount; a missing tool or released build skips its test
	@$(PROVE) -j$(TEST_JOBS) $(filter t/mount/%,$(SYSTEM_TESTS))

.PHONY: check-origins
check-origins: prepare-tests ## test: run the main tests on a recovered cluster, a restored one and a promoted standby
	@$(PROVE) -j$(TEST_JOBS) $(ORIGIN_JOBS)

# The tests of `make check` that start a cluster, and the main tests of the subjects that it lacks.
FEW_TESTS = $(filter-out t/sim/% t/source/% t/upgrade/%,$(call marked,check)) $(wildcard t/txn/*.t t/watch/*.t) \
            $(call named_tests,170 171 180 290 291 310 331 360 373 481 507 545 624 625 626 631 662 675)

.PHONY: check-few
check-few: prepare-tests ## test: run the main tests on clusters of one partition (PARTITIONS=n for another number)
	@CAIRN_TEST_PARTITIONS=$(or $(PARTITIONS),1) $(PROVE) -j$(TEST_JOBS) $(sort $(FEW_TESTS))

.PHONY: check-timing
check-timing: prepare-tests ## test: run the tests that bound elapsed time, one at a time; needs an idle machine
	@CAIRN_TIMING=1 $(PROVE) $(TIMING_TESTS)

.PHONY: check-way-back
check-way-back: prepare-tests ## test: upgrade from the latest release with feature-level-max, and go back to it
	@$(PROVE) -j$(TEST_JOBS) $(call named_tests,045 046 047)

.PHONY: undo-check
undo-check: PROVE_FLAGS = -v
undo-check: $(addprefix $(BUILD)/bin/,cairn cairnd cairn-fuse) ## test: paste the printed undo commands after 300 random stories with git and SQLite (SEED, SEEDS, AREA)
	@SEED=$(or $(SEED),$$(shuf -i 1000-999999999 -n 1)) SEEDS=$(or $(SEEDS),300) TEST_TIMEOUT=0s \
	  $(PROVE) $(call named_tests,407)

# Tests whose random choices follow SEED.
SEEDED_TESTS = $(shell grep -lw -e Cairn::Seed -e Cairn::History $(SYSTEM_TESTS))

.PHONY: campaign-tests
campaign-tests: prepare-tests ## sim: run the system tests that make random choices, with a fresh seed (SEED=n repeats one)
	@export SEED=$(or $(SEED),$$(shuf -i 2-999999999 -n 1)); echo "SEED=$$SEED"; \
	$(PROVE) -j$(TEST_JOBS) $(SEEDED_TESTS) || { echo "to repeat a test, run it with SEED=$$SEED"; exit 1; }
