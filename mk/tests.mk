# The test targets. t/README.md says what belongs in each.

SYSTEM_TESTS := $(sort $(wildcard t/*/[0-9]*.t))
numbered = $(foreach number,$(1),$(wildcard t/*/$(number)_*.t))

# What `make check` runs, longest first so that the jobs end together: released data (910), SQL (6xx),
# TLS (152, 155), the mount (500), HTTP and gRPC (7xx), fixed seeds (05x), one value through several
# interfaces (130), a cluster (100), the command line (010, 131), layers and documentation (00x).
QUICK_TESTS := $(call numbered,910 600 152 500 700 050 054 130 100 131 610 730 001 010 155 720 051 002 003) \
               $(UNIT_TESTS)

# What `make check-long` runs. With these, .ci/run would not end within 30 minutes.
LONG_TESTS := $(call numbered,906 288 230 921 355 170 140 160 183 750 652 650 220 625 289 281 521 621 506 154 200 \
                              541 721 646 690 153 660 662 240 633 508 510 262 251 265 260 270 280 624 250 297 041 \
                              282 043 134 150 232 292 922 638 643 644 300 298 534 322 290 020 651 163 283 190 237 \
                              120 294 531 268 149 320 030 373 375 379 361 403 440 480 481 482 470 676 \
                              295 186 337 187 507 548 629 752 334 496 488 670 623 338)

# Tests that use every core by themselves. `make check-long` runs them last, one at a time.
SERIAL_TESTS := $(call numbered,053)

# All other system tests, so a new file needs no entry here.
OTHER_TESTS := $(filter-out $(QUICK_TESTS) $(LONG_TESTS) $(SERIAL_TESTS),$(SYSTEM_TESTS))

# Tests that bound elapsed time, directly or in a helper program.
TIMING_TESTS = $(patsubst t/unit/%.c,$(BUILD)/t/%,$(shell grep -l 'include "../timing.h"' $(UNIT_SOURCES))) \
               $(shell grep -l -e Cairn::Timing -e CAIRN_TIMING $(SYSTEM_TESTS))

# A system test waits for about half of its time, so more jobs than cores pay off.
TEST_JOBS   ?= 4
PROVE_FLAGS ?=
PROVE       := CMOCKA_MESSAGE_OUTPUT=TAP BUILD=$(abspath $(BUILD)) \
               timeout 2700 perl -It/lib -S prove --harness Cairn::Harness -It/lib $(PROVE_FLAGS)

# Each of these shell fragments sets `failed` instead of stopping, so one run reports every failure.
RUN_QUICK = $(PROVE) -j$(TEST_JOBS) $(QUICK_TESTS) || failed=1
RUN_REST  = $(PROVE) -j$(TEST_JOBS) $(OTHER_TESTS) || failed=1
RUN_LONG  = $(PROVE) -j$(TEST_JOBS) $(LONG_TESTS) || failed=1; $(PROVE) $(SERIAL_TESTS) || failed=1

.PHONY: check
check: test-programs ## run the main tests: layers, unit tests, fixed seeds, each interface, released data
	@failed=0; $(RUN_QUICK); exit $$failed

.PHONY: check-rest
check-rest: test-programs ## run the short tests that check leaves out
	@failed=0; $(RUN_REST); exit $$failed

.PHONY: check-long
check-long: test-programs ## run the long tests, which .ci/run leaves out
	@failed=0; $(RUN_LONG); exit $$failed

.PHONY: check-full
check-full: test-programs ## run all tests, without judging elapsed time
	@failed=0; $(RUN_QUICK); $(RUN_REST); $(RUN_LONG); exit $$failed

.PHONY: check-timing
check-timing: test-programs ## run the tests that bound elapsed time, one at a time; needs an idle machine
	@CAIRN_TIMING=1 $(PROVE) $(TIMING_TESTS)

# Tests whose random choices follow SEED.
SEEDED_TESTS = $(shell grep -lw -e Cairn::Seed -e Cairn::History $(SYSTEM_TESTS))

.PHONY: campaign-tests
campaign-tests: test-programs ## run the system tests that make random choices, with a fresh seed (SEED=n repeats one)
	@export SEED=$(or $(SEED),$$(shuf -i 2-999999999 -n 1)); echo "SEED=$$SEED"; \
	$(PROVE) -j$(TEST_JOBS) $(SEEDED_TESTS) || { echo "to repeat a test, run it with SEED=$$SEED"; exit 1; }
