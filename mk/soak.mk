# The soak: all features at once on one site, through an upgrade and faults (t/soak/README.md).
#
# SOAK_BUILD is the build whose programs it runs. The helpers and the programs of the latest release
# always come from BUILD.
MINUTES    ?= 40
SOAK_BUILD ?= $(BUILD)/release
SOAK_HELPERS = $(BUILD)/t/shim.so $(BUILD)/t/linear $(BUILD)/bench/relay $(RELEASED_BINARY)

.PHONY: soak soak-programs
soak-programs: programs $(SOAK_HELPERS)

soak: ## sim: run all features at once through an upgrade and faults (MINUTES=40 SEED=1 SOAK_BUILD=build/release)
	@mk/deps.sh check tests
	@mk/build.sh 'building the soak' $(MAKE) soak-programs
	@$(if $(filter $(RELEASE),$(SOAK_BUILD)),$(MAKE) --no-print-directory release)
	@for part in t/shim.so t/linear bench/relay released; do test -e $(SOAK_BUILD)/$$part || \
	  { mkdir -p $(SOAK_BUILD)/t $(SOAK_BUILD)/bench && ln -s $(abspath $(BUILD))/$$part $(SOAK_BUILD)/$$part; }; done
	@MINUTES=$(MINUTES) SEED=$(or $(SEED),1) BUILD=$(abspath $(SOAK_BUILD)) perl -It/lib t/soak/930_soak.t
