# The test targets. t/README.md says what belongs in each.

SYSTEM_TESTS := $(sort $(wildcard t/*/[0-9]*.t t/*/*/[0-9]*.t))
numbered = $(foreach number,$(1),$(wildcard t/*/$(number)_*.t t/*/*/$(number)_*.t))

# The system tests whose head has the word $(1) in its line "# Tier: …". t/source/004_tiers.t
# checks that every test has such a line.
marked = $(shell grep -lE '^. Tier:.* $(1)(,|$$)' $(SYSTEM_TESTS) /dev/null)
# Long tests start first, so that the jobs end together.
long_first = $(filter $(call marked,long),$(1)) $(filter-out $(call marked,long),$(1))

CHECK_TESTS = $(call long_first,$(call marked,check)) $(UNIT_TESTS)
ALONE_TESTS = $(call marked,alone)
GATE_TESTS  = $(call long_first,$(filter-out $(call marked,check) $(ALONE_TESTS),$(SYSTEM_TESTS)))

# Tests that bound elapsed time, directly or in a helper program.
TIMING_TESTS = $(patsubst t/unit/%.c,$(BUILD)/t/%,$(shell grep -l 'include "../timing.h"' $(UNIT_SOURCES))) \
               $(shell grep -l -e Cairn::Timing -e CAIRN_TIMING $(SYSTEM_TESTS))

# A system test waits for about half of its time, so two jobs for each core pay off.
TEST_JOBS   ?= $(shell jobs=$$((2 * $(CORES))); echo $$((jobs < 16 ? jobs : 16)))
PROVE_FLAGS ?= $(if $(filter 1,$(V)),,--QUIET)
PROVE_COMMAND = CMOCKA_MESSAGE_OUTPUT=TAP timeout 4500 \
                perl -It/lib -S prove --harness Cairn::Harness -It/lib $(PROVE_FLAGS)
PROVE       = BUILD=$(abspath $(BUILD)) $(PROVE_COMMAND)

# Each of these shell fragments sets `failed` instead of stopping, so one run reports every failure.
RUN_CHECK = $(PROVE) -j$(TEST_JOBS) $(CHECK_TESTS) || failed=1
RUN_GATE  = $(PROVE) -j$(TEST_JOBS) $(GATE_TESTS) || failed=1; $(PROVE) $(ALONE_TESTS) || failed=1

.PHONY: prepare-check prepare-tests
prepare-check:
	@mk/deps.sh check
	@$(MAKE) --no-print-directory every-part
	@mk/build.sh 'building the tests' $(MAKE) check-programs

prepare-tests:
	@mk/deps.sh check tests
	@$(MAKE) --no-print-directory every-part
	@mk/build.sh 'building the tests and the earlier releases' $(MAKE) test-programs

.PHONY: check
check: prepare-check ## main: install missing packages, build, and run the main tests
	@failed=0; $(RUN_CHECK); exit $$failed

.PHONY: check-rest
check-rest: prepare-tests ## test: run the system tests that are not part of `make check`
	@failed=0; $(RUN_GATE); exit $$failed

.PHONY: check-full
check-full: prepare-tests ## main: run all unit and system tests
	@failed=0; $(RUN_CHECK); $(RUN_GATE); exit $$failed

# The main tests of transactions, the mount, SQL, history and backup.
ORIGIN_TESTS = $(call numbered,290 150 500 600 331)

.PHONY: check-origins
check-origins: prepare-tests ## test: run the main tests on a recovered cluster, a restored one and a promoted standby
	@failed=0; for origin in recovered restored promoted; do echo "on a $$origin cluster:"; \
	    CAIRN_TEST_ORIGIN=$$origin $(PROVE) -j$(TEST_JOBS) $(ORIGIN_TESTS) || failed=1; done; exit $$failed

# The tests of `make check` that start a cluster, and the main tests of the subjects that it lacks.
FEW_TESTS = $(filter-out t/sim/% t/source/% t/upgrade/%,$(call marked,check)) $(wildcard t/txn/*.t t/watch/*.t) \
            $(call numbered,170 171 180 290 291 310 331 360 373 481 507 545 624 625 626 631 662 675)

.PHONY: check-few
check-few: prepare-tests ## test: run the main tests on clusters of one partition (PARTITIONS=n for another number)
	@CAIRN_TEST_PARTITIONS=$(or $(PARTITIONS),1) $(PROVE) -j$(TEST_JOBS) $(call long_first,$(FEW_TESTS))

.PHONY: check-timing
check-timing: prepare-tests ## test: run the tests that bound elapsed time, one at a time; needs an idle machine
	@CAIRN_TIMING=1 $(PROVE) $(TIMING_TESTS)

# Tests whose random choices follow SEED.
SEEDED_TESTS = $(shell grep -lw -e Cairn::Seed -e Cairn::History $(SYSTEM_TESTS))

.PHONY: campaign-tests
campaign-tests: prepare-tests ## sim: run the system tests that make random choices, with a fresh seed (SEED=n repeats one)
	@export SEED=$(or $(SEED),$$(shuf -i 2-999999999 -n 1)); echo "SEED=$$SEED"; \
	$(PROVE) -j$(TEST_JOBS) $(SEEDED_TESTS) || { echo "to repeat a test, run it with SEED=$$SEED"; exit 1; }
