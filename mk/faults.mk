# Real processes under faults, longer than make check-full allows.
KILLS ?= 300
.PHONY: kills
kills: programs $(TEST_PROGRAMS) ## sim: kill primaries repeatedly and check the failover time (KILLS=300)
	@KILLS=$(KILLS) BUILD=$(abspath $(BUILD)) perl -It/lib t/faults/260_failover.t 2>&1 | tee $(BUILD)/kills.log | grep -v '^1\.\.'
	@line=$$(grep -o 'without a primary.*' $(BUILD)/kills.log | tail -1); \
	if grep -q '^not ok' $(BUILD)/kills.log; then echo "FAILED: $$line"; exit 1; else echo "passed: $$line"; fi

FAULTS   ?= 200
CLUSTERS ?= 4
.PHONY: failovers
failovers: programs $(TEST_PROGRAMS) $(BUILD)/bench/relay ## sim: kill, pause and cut off the hosts of a service with SQLite (FAULTS=200 CLUSTERS=4 SEED=1)
	@FAULTS=$(FAULTS) CLUSTERS=$(CLUSTERS) CAIRN_TIMING=1 BUILD=$(abspath $(BUILD)) prove -vIt/lib t/mount/databases/573_sqlite_failover.t

# The fault tests whose histories are judged, each for that long.
FAULTS_SECONDS ?= 60
FAULT_TESTS     = $(sort $(call named_tests,261 262 263 264 265 266 267 268 269 530 532))
.PHONY: faults
faults: programs $(TEST_PROGRAMS) $(BUILD)/t/linear ## sim: inject faults into real processes and check the clients' histories (FAULTS_SECONDS=60 per test)
	@FAULTS_SECONDS=$(FAULTS_SECONDS) BUILD=$(abspath $(BUILD)) prove -It/lib $(PROVE_FLAGS) $(FAULT_TESTS)

# Preloaded into daemons by tests (t/lib/shim.c): clock jumps, a slow disk.
SHIM := $(BUILD)/t/shim.so
$(SHIM): $(BUILD)/obj/t/lib/shim.o
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -shared -o $@ $< -ldl
TEST_PROGRAMS += $(SHIM)
faults: $(SHIM)

# Preloaded into nodes by t/cluster/074_ageing.t.
$(BUILD)/t/block_shim.so: $(BUILD)/obj/t/lib/block_shim.o
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -shared -o $@ $<
TEST_PROGRAMS += $(BUILD)/t/block_shim.so
