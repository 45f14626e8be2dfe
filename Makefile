# Cairn. `make help` lists the main targets, and `make help-all` all of them.
# Nothing is written outside build/, .cairn/ and one temporary folder.

BUILD   ?= build
PREFIX  ?= /usr/local
SAN     ?=

comma := ,

# Trying make's own rules on thousands of headers takes longer than reading the makefiles.
MAKEFLAGS += --no-builtin-rules

ifneq ($(word 2,$(CURDIR)),)
$(error cannot build in "$(CURDIR)": make does not support spaces in paths; move the source directory)
endif

ifneq ($(SAN),)
BUILD   := build/san-$(subst $(comma),-,$(SAN))
SANFLAGS := -fsanitize=$(SAN) -fno-sanitize-recover=all -fno-omit-frame-pointer
endif

include mk/toolchain.mk
include mk/parts.mk
include mk/layers.mk
NEEDS_sim := $(sort server client health $(call needs,server) $(call needs,client))

ARCHIVE = $(BUILD)/lib/lib$(1).a
sources = $(wildcard src/$(1)/*.c src/$(1)/*/*.c)
objects = $(patsubst %.c,$(BUILD)/obj/%.o,$(call sources,$(1)))

PROTOS  := $(patsubst proto/%.proto,%,$(wildcard proto/*.proto))
PROTO_C := $(PROTOS:%=$(BUILD)/proto/%.pb-c.c)
PROTO_H := $(PROTOS:%=$(BUILD)/proto/%.pb-c.h)

BINARIES := $(BUILD)/bin/cairnd $(BUILD)/bin/cairn $(if $(MOUNT_LACKS),,$(BUILD)/bin/cairn-fuse $(BUILD)/bin/umount.fuse.cairn)

# Targets that users type build through mk/build.sh, which uses all cores and shows progress. Other
# rules depend on `programs`.
.DEFAULT_GOAL := all
.PHONY: all programs
all: node-libraries ## main: build the programs, the library and the extension into build/
	@mk/build.sh building $(MAKE) programs
	@$(call name_absent_parts,left out)

programs: $(BINARIES) $(BUILD)/lib/libcairn.a $(if $(EXTENSION_LACKS),,pgext)

# --- Generated protobuf code
$(BUILD)/proto/%.pb-c.c $(BUILD)/proto/%.pb-c.h: proto/%.proto
	@mkdir -p $(BUILD)/proto
	@echo "  PROTOC  $<"
	@protoc --proto_path=proto --c_out=$(BUILD)/proto $<

$(BUILD)/obj/proto/%.o: $(BUILD)/proto/%.pb-c.c | $(PROTO_H)
	@mkdir -p $(@D)
	@echo "  CC      $<"
	@$(CC) $(ALL_CPPFLAGS) -std=gnu11 $(OPT) $(DEBUG_INFO) -fPIC $(MACHINE) $(SANFLAGS) $(HARDENING_CFLAGS) $(STAGE_CFLAGS) $(CFLAGS) -c -o $@ $<

# --- Objects and archives, one archive a layer
$(BUILD)/obj/%.o: %.c | $(PROTO_H)
	@mkdir -p $(@D)
	@echo "  CC      $<"
	@$(CC) $(ALL_CPPFLAGS) $(ALL_CFLAGS) -c -o $@ $<

define archive_rule
$(call ARCHIVE,$(1)): $(if $(filter proto,$(1)),$(PROTOS:%=$(BUILD)/obj/proto/%.o),$(call objects,$(1)))
	@mkdir -p $$(@D)
	@rm -f $$@
	@$(AR) rcs $$@ $$^
endef
$(foreach layer,$(LAYERS),$(eval $(call archive_rule,$(layer))))

links = $(foreach layer,$(1),$(call ARCHIVE,$(layer)))

# --- Programs
$(BUILD)/bin/cairnd: $(BUILD)/obj/src/daemon/daemon.o $(call links,daemon $(call needs,daemon))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $< -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(HTTP_LIBS)

$(BUILD)/bin/cairn: $(call links,tools $(call needs,tools))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $(filter %.o,$^) -Wl,--whole-archive $(call ARCHIVE,tools) -Wl,--no-whole-archive \
	  -Wl,--start-group $(filter-out $(call ARCHIVE,tools),$(filter %.a,$^)) -Wl,--end-group $(LIBS) $(JSON_LIBS) -lm

FUSE_OBJECTS := $(patsubst %.c,$(BUILD)/obj/%.o,$(filter-out fuse/umount.c,$(wildcard fuse/*.c fuse/*/*.c)))
# For unit tests, some of which take the dispatcher's place.
FUSE_HANDLER_OBJECTS := $(filter-out %/mount.o %/mount_early.o $(BUILD)/obj/fuse/dispatch/%,$(FUSE_OBJECTS))
$(BUILD)/obj/fuse/%.o: ALL_CPPFLAGS += $(FUSE_CPPFLAGS)
$(BUILD)/bin/cairn-fuse: $(FUSE_OBJECTS) $(call links,$(call needs,fuse))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $(FUSE_OBJECTS) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(FUSE_LIBS)

$(BUILD)/bin/umount.fuse.cairn: $(BUILD)/obj/fuse/umount.o $(call links,host base)
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $^

$(BUILD)/obj/src/tools/%.o: ALL_CPPFLAGS += $(LIBPQ_CPPFLAGS)

# The client library as one archive, for the extension and for others.
CLIENT_LAYERS := client $(call needs,client)
# (ar's script keeps members of the same name apart; extracting them would lose one. mk/release.mk has the rule for release builds.)
ifeq ($(filter use plain,$(STAGE)),)
$(BUILD)/lib/libcairn.a: $(call links,$(CLIENT_LAYERS))
	@rm -f $@
	@{ echo "create $@"; for a in $^; do echo "addlib $$a"; done; echo save; echo end; } | $(AR) -M
endif

.PHONY: pgext
pgext: $(BUILD)/lib/libcairn.a ## build: build the PostgreSQL extension into build/pgext
	@$(MAKE) --no-print-directory -C pgext BUILD=$(abspath $(BUILD)) PG_CONFIG=$(PG_CONFIG) WERROR=$(WERROR) \
	  OPT='$(OUTER_OPT) $(DEBUG_INFO)' LD='$(LD)' NM='$(NM)' OBJCOPY='$(OBJCOPY)'

# --- Tests: t/unit/LAYER/test_*.c links the layer's archive and what stands to its right.
UNIT_SOURCES := $(wildcard t/unit/*/test_*.c t/unit/*/*/test_*.c)
UNIT_TESTS   := $(UNIT_SOURCES:t/unit/%.c=$(BUILD)/t/%)

define unit_rule
$(BUILD)/t/$(1)/%: $(BUILD)/obj/t/unit/$(1)/%.o $(if $(filter fuse,$(1)),$(FUSE_HANDLER_OBJECTS),) \
                   $(call links,$(filter $(1),$(LAYERS)) $(call needs,$(1)))
	@mkdir -p $$(@D)
	@echo "  LINK    $$@"
	@$$(CC) $$(ALL_LDFLAGS) -o $$@ $$(filter %.o,$$^) -Wl,--start-group $$(filter %.a,$$^) -Wl,--end-group $$(LIBS) $(CMOCKA_LIBS) \
	  $(if $(filter health door daemon,$(1)),$(HTTP_LIBS),) $(if $(filter fuse,$(1)),$(FUSE_LIBS),) \
	  $(if $(filter tools,$(1)),$(JSON_LIBS),)
endef
$(foreach layer,$(LAYERS) fuse pgext,$(eval $(call unit_rule,$(layer))))
$(BUILD)/obj/t/unit/fuse/%.o: ALL_CPPFLAGS += $(FUSE_CPPFLAGS)
# This module of the wrapper needs nothing of PostgreSQL.
$(BUILD)/t/pgext/test_commit_step: $(BUILD)/obj/pgext/commit/commit_step.o
$(BUILD)/obj/pgext/%.o $(BUILD)/obj/t/unit/pgext/%.o: ALL_CPPFLAGS += -iquote .

# Programs that system tests use, over the client library alone.
CLIENT_PROGRAMS := $(BUILD)/t/writer $(BUILD)/t/failover $(BUILD)/t/history $(BUILD)/t/bank $(BUILD)/t/snapshots $(BUILD)/t/watchers \
                   $(BUILD)/t/report_flood $(BUILD)/t/watch_resume $(BUILD)/t/tenant $(BUILD)/t/ranges $(BUILD)/t/file_ids \
                   $(BUILD)/t/named_snapshots $(BUILD)/t/undo_race $(BUILD)/t/past_reads $(BUILD)/t/history_space \
                   $(BUILD)/t/sweep_race $(BUILD)/t/staged_moves $(BUILD)/t/write_conditions $(BUILD)/t/stamps
$(CLIENT_PROGRAMS): $(BUILD)/t/%: $(BUILD)/obj/t/lib/%.o $(call links,$(CLIENT_LAYERS))
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -o $@ $< -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS)

# The same for the tests in t/large.
LARGE_PROGRAMS := $(BUILD)/t/large_conditions $(BUILD)/t/patches
$(LARGE_PROGRAMS): $(BUILD)/t/%: $(BUILD)/obj/t/lib/large/%.o $(call links,$(CLIENT_LAYERS))
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -o $@ $< -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS)

$(BUILD)/t/forks: $(BUILD)/obj/t/lock/forks.o $(call links,$(CLIENT_LAYERS))
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -o $@ $< -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS)

# One that spoils stores.
$(BUILD)/t/forget: $(BUILD)/obj/t/lib/forget.o $(call links,store $(call needs,store))
	@mkdir -p $(@D)
	@$(CC) $(ALL_LDFLAGS) -o $@ $< -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS)

TEST_PROGRAMS := $(CLIENT_PROGRAMS) $(LARGE_PROGRAMS) $(BUILD)/t/forks $(BUILD)/t/forget $(BUILD)/t/file_ids_fake

.PHONY: unit
unit: $(UNIT_TESTS) ## test: run the unit tests
	@CMOCKA_MESSAGE_OUTPUT=TAP prove --exec '' $(UNIT_TESTS)

include $(filter-out mk/layers.mk mk/parts.mk mk/toolchain.mk,$(wildcard mk/*.mk))

# The latest release and the simulated next one take long to build, so `make check` uses neither.
.PHONY: check-programs short-programs test-programs
check-programs: programs $(UNIT_TESTS) $(TEST_PROGRAMS) $(SIM_BINARY) $(SIMFS_BINARY) $(LINEAR_BINARY)
short-programs: check-programs $(RELEASED_BINARY)
test-programs: short-programs $(NEXT_BINARY) ## build: build everything that the tests need

.PHONY: lint-layers
lint-layers: programs ## lint: check the includes between layers, and that only src/env calls the operating system
	@BUILD=$(abspath $(BUILD)) prove -It/lib t/source/001_lint.t

.PHONY: fmt
fmt: ## lint: format all C sources
	@find bench fuse pgext src t -name '*.c' -not -path 't/released/*' -exec clang-format -i {} +

# --- Trying it
.PHONY: deps
deps: ## main: install the packages for building and for all tests
	@mk/deps.sh check tests

.PHONY: deps-doors
deps-doors: ## build: install the optional tools for the HTTP tests, such as promtool and Chromium
	@mk/deps.sh doors

.PHONY: run
run: ## main: install packages, build, start a local cluster, run the tour
	@mk/deps.sh $(if $(call missing,node),,|| echo 'continuing with the parts that work without those packages')
	@mk/build.sh building $(MAKE) programs
	@$(MAKE) --no-print-directory tour

# This needs a new make, which finds the libraries that were just installed.
.PHONY: tour
tour:
	@MOUNT_LACKS="$(MOUNT_LACKS)" SQL_LACKS="$(or $(EXTENSION_LACKS),$(call missing,postgres))" \
	  CC='$(CC)' PKG_CONFIG='$(PKG_CONFIG)' CAIRN_BIN=$(BUILD)/bin mk/tour.sh $(TOUR_DIR)

TOUR_DIR ?= .cairn

.PHONY: stop
stop: ## main: stop that cluster, and keep its data
	@if [ -e $(TOUR_DIR)/state ]; then $(BUILD)/bin/cairn dev down --dir $(TOUR_DIR); else echo 'nothing is running'; fi

.PHONY: clean
clean: ## main: remove build/
	rm -rf build

.SECONDARY:
-include $(shell find $(BUILD)/obj -name '*.d' 2>/dev/null)
