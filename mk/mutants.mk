# Planted bugs that the simulator must find (t/sim/mutants/README.md). MUTANT=NNN[-NNN],… picks some,
# MUTANT_SECONDS is the budget of each in processor time, JOBS how many run at a time. RESUME=1 skips
# those that were found with this build; LEARN=1 records the seeds that found them. The gate plants
# only four of them.
MUTANT_SECONDS ?= 60
JOBS           ?= 1
.PHONY: mutants
mutants: $(BUILD)/t/sim $(BUILD)/t/simfs $(BINARIES) $(UNIT_TESTS) $(BUILD)/t/shim.so ## sim: apply each bug in t/sim/mutants and check that the simulator finds it (MUTANT=101-199 JOBS=2 RESUME=1)
	@SAN='$(SAN)' t/sim/mutants/run.pl --build '$(BUILD)' --only '$(MUTANT)' \
	  --seconds $(MUTANT_SECONDS) --jobs $(JOBS) --sim-flags '$(SIM_FLAGS)' \
	  $(if $(RESUME),--resume) $(if $(LEARN),--learn)

.PHONY: mutants-sql
mutants-sql: programs ## sim: apply each bug in t/sql/mutants and check that its test fails (MUTANT=101-199 JOBS=2 RESUME=1)
	@PG_CONFIG='$(PG_CONFIG)' t/sim/mutants/run.pl --dir t/sql/mutants --build '$(BUILD)' \
	  --work '$(BUILD)/mutants-sql' --only '$(MUTANT)' --jobs $(JOBS) $(if $(RESUME),--resume)
