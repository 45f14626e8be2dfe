# Builds and tests the extension on every supported PostgreSQL. micromamba installs each version
# once into POSTGRES_CACHE/VERSION; to use an installation of your own, put a link to its prefix
# there. When root runs the tests, the server runs as user postgres, which must be able to read it.
POSTGRES_VERSIONS := 15 16 17 18
POSTGRES_CACHE    ?= $(abspath $(BUILD))/postgres

postgres_config = $(abspath $(POSTGRES_CACHE))/$(1)/bin/pg_config
# The build directory for one version. It has its own extension, and links to the programs.
postgres_build  = $(abspath $(BUILD))/for-postgres-$(1)
# The arguments are the version and further arguments for make.
postgres_make   = $(MAKE) --no-print-directory -C pgext BUILD=$(call postgres_build,$(1)) WERROR=1 \
                  PG_CONFIG=$(call postgres_config,$(1)) CAIRN_LIB=$(abspath $(BUILD))/lib/libcairn.a $(2)

$(call postgres_config,%):
	@command -v micromamba >/dev/null || { \
	  echo "cannot install PostgreSQL $*: micromamba is not in PATH (install it, or link" \
	       "$(abspath $(POSTGRES_CACHE))/$* to the prefix of a PostgreSQL $*)" >&2; exit 2; }
	@echo "  INSTALL PostgreSQL $*"
	@micromamba create --quiet --yes --prefix $(abspath $(POSTGRES_CACHE))/$* --override-channels --channel conda-forge postgresql=$*

.PHONY: pgext-newest
pgext-newest: $(BUILD)/lib/libcairn.a $(call postgres_config,$(lastword $(POSTGRES_VERSIONS))) ## system: compile the extension for the newest PostgreSQL (needs micromamba)
	+@$(call postgres_make,$(lastword $(POSTGRES_VERSIONS)),BUILD=$(call postgres_build,newest) CFLAGS=-O0)

.PHONY: matrix-postgres $(POSTGRES_VERSIONS:%=regress-postgres-%)
matrix-postgres: $(POSTGRES_VERSIONS:%=regress-postgres-%) ## system: build the extension and run its regression tests on PostgreSQL 15 to 18 (needs micromamba)

.PHONY: $(POSTGRES_VERSIONS:%=for-postgres-%)
$(POSTGRES_VERSIONS:%=for-postgres-%): for-postgres-%: $(BINARIES) $(BUILD)/lib/libcairn.a $(call postgres_config,%)
	+@$(call postgres_make,$*)
	@ln -sfn ../bin $(call postgres_build,$*)/bin
	@ln -sfn ../released $(call postgres_build,$*)/released
	@$(call postgres_config,$*) --version

$(POSTGRES_VERSIONS:%=regress-postgres-%): regress-postgres-%: for-postgres-%
	@BUILD=$(call postgres_build,$*) PG_CONFIG=$(call postgres_config,$*) prove t/sql/basics/610_regress.t t/upgrade/913_released_regress.t t/sql/transactions/630_isolation.t
