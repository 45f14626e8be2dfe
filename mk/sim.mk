# The simulator: whole clusters in one process (t/sim/README.md).
SIM_SOURCES := $(filter-out t/sim/mount/% %/linear_main.c,$(wildcard t/sim/*.c t/sim/*/*.c))
SIM_OBJECTS := $(SIM_SOURCES:%.c=$(BUILD)/obj/%.o)
$(BUILD)/obj/t/sim/%.o: ALL_CPPFLAGS += -It

SIM_BINARY := $(BUILD)/t/sim
$(SIM_BINARY): $(SIM_OBJECTS) $(call links,$(NEEDS_sim))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $(SIM_OBJECTS) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(JSON_LIBS)

# The mount's simulator: the same world, with t/sim/mount/ in place of fuse/dispatch/, fuse/sys/ and the client's sockets.
SIMFS_OWN_OBJECTS := $(patsubst %.c,$(BUILD)/obj/%.o,$(wildcard t/sim/mount/*.c t/sim/mount/*/*.c))
SIMFS_OBJECTS := $(SIMFS_OWN_OBJECTS) $(filter-out %/program.o,$(SIM_OBJECTS)) \
                 $(patsubst %.c,$(BUILD)/obj/%.o,fuse/daemon/mount_options.c fuse/daemon/mount_setup.c fuse/dispatch/kernel_features.c \
                   $(filter-out fuse/daemon/% fuse/dispatch/% fuse/sys/% fuse/notify/% fuse/keeper/keeper.c,$(wildcard fuse/*/*.c)))
$(SIMFS_OWN_OBJECTS): ALL_CPPFLAGS += $(FUSE_CPPFLAGS)

SIMFS_BINARY := $(BUILD)/t/simfs
$(SIMFS_BINARY): $(SIMFS_OBJECTS) $(call links,$(sort fsformat $(NEEDS_sim)))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $(SIMFS_OBJECTS) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(JSON_LIBS)

# The same checker for histories of real processes (t/sim/checkers/linear_main.c says how).
LINEAR_BINARY := $(BUILD)/t/linear
$(LINEAR_BINARY): $(BUILD)/obj/t/sim/checkers/linear_main.o $(BUILD)/obj/t/sim/checkers/linear.o $(call links,base)
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $^ $(LIBS) $(JSON_LIBS)

# SEED=n [TRACE=1] replays one run; SEEDS=n, SECONDS=n say how much, JOBS=n how many runs at a time (else one a core); SIM_FLAGS=… passes
# anything else.
SIM_ARGUMENTS = $(if $(SEED),--seed $(SEED)) $(if $(TRACE),--trace) $(if $(SEEDS),--seeds $(SEEDS)) \
	  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(filter command% environment,$(origin JOBS)),--jobs $(JOBS)) $(SIM_FLAGS)
.PHONY: sim simfs
sim: $(SIM_BINARY) ## sim: simulate clusters under faults (SEEDS=200 SECONDS=60; one run: SEED=n TRACE=1)
	@$(SIM_BINARY) $(SIM_ARGUMENTS)
simfs: $(SIMFS_BINARY) ## sim: simulate mounts and their kernels under faults (the same variables as sim)
	@$(SIMFS_BINARY) $(SIM_ARGUMENTS)

# Other targets have their own defaults for MINUTES and JOBS, so only a value from the user counts.
search_option = $(if $(filter command% environment,$(origin $(2))),--$(1) '$($(2))')
.PHONY: search lint-search
search: ## sim: run fresh seeds of both simulators in all kinds of run, and record them (MINUTES=30)
	@mk/build.sh 'building the simulators' $(MAKE) $(SIM_BINARY) $(SIMFS_BINARY)
	@exec t/sim/search --build $(BUILD) $(call search_option,minutes,MINUTES) \
	  $(call search_option,only,ONLY) $(call search_option,first,FIRST) \
	  $(call search_option,jobs,JOBS) $(call search_option,record,SEARCH_RECORD) \
	  $(if $(SIM_FLAGS),-- $(SIM_FLAGS))

lint-search:
	@mk/deps.sh lint
	@/usr/bin/python3 -m flake8 --max-line-length=100 t/sim/search
	@/usr/bin/python3 -m mypy --strict --no-error-summary --cache-dir=$(BUILD)/mypy-search t/sim/search

tidy: lint-search

# The same seeds plain and under the sanitizers, leaks included, each twice: clean, and with the same traces. FIRST=n begins there.
SANITIZED := $(BUILD)/san-address-undefined
SANITIZED_SEEDS = $(if $(SEEDS),$(SEEDS),20)
.PHONY: sim-sanitized
sim-sanitized: $(SIM_BINARY) ## sim: run the simulator under ASan and UBSan and compare its traces with the normal build's (SEEDS=20)
	@$(MAKE) --no-print-directory SAN=address,undefined BUILD=$(SANITIZED) $(SANITIZED)/t/sim
	@t/sim/compare.pl --seeds $(SANITIZED_SEEDS) $(if $(FIRST),--first $(FIRST)) $(SIM_FLAGS) $(SIM_BINARY) $(SANITIZED)/t/sim

# The store's test of indexes shares the simulator's model of a table.
$(BUILD)/obj/t/unit/store/index/%.o: ALL_CPPFLAGS += -It
$(BUILD)/t/store/index/test_store_index $(BUILD)/t/store/index/test_index_merge: \
  $(BUILD)/obj/t/sim/checkers/index_model.o
