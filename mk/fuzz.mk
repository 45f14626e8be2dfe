# The fuzz targets in t/fuzz. Each is linked twice:
#
# - build/fuzz/fuzz_NAME runs under clang's libFuzzer, ASan and UBSan. The files in FUZZED_NAME and
#   in src/base are instrumented. Whatever else they need comes from the normal build.
# - build/t/fuzz/fuzz_NAME runs the file that it is given. It needs no clang, and the gate uses it.
FUZZ_SECONDS ?= 60
FUZZ_NAMES   := $(patsubst t/fuzz/fuzz_%.c,%,$(wildcard t/fuzz/fuzz_*.c))
FUZZ_CFLAGS  := -std=gnu11 -O1 -gline-tables-only -pthread $(INSTRUCTIONS) -fno-omit-frame-pointer \
                -fsanitize=fuzzer,address,undefined -fno-sanitize-recover=all

FUZZED_backup     := $(patsubst %,src/tools/backup/backup_%.c,damage fences layer links merge record set stream verify walk) \
                     src/tools/backup/ctl_losses.c src/tools/backup/saved_indexes.c src/query/index_definition.c
FUZZED_config     := src/daemon/config*.c src/client/transport/client_file.c src/tools/setup/setup_config.c
FUZZED_frame      := src/wire/frame.c src/wire/gets_page.c
FUZZED_import     := $(patsubst %,src/tools/%.c,cli/ctl_input cli/ctl_out cli/iso_time cli/json_line import/json_stream \
                       import/kv_export transfer/csv* transfer/table)
FUZZED_invitation := src/tools/setup/invitation.c src/tools/setup/setup_address.c
FUZZED_json       := src/query/*.c src/wire/key_shape.c
FUZZED_log        := src/log/log*.c src/env/whole_file.c
FUZZED_program    := $(FUZZED_json)
FUZZED_where      := $(FUZZED_json)
FUZZED_http       := $(call sources,door) $(call sources,health) src/client/scan/client_query.c $(FUZZED_json) \
                     $(HTTP_INPUT:$(BUILD)/obj/%.o=%.c)

fuzz_objects = $(patsubst %.c,$(BUILD)/fuzz/obj/%.o,$(wildcard $(1)))
fuzz_samples = $(or $(wildcard t/fuzz/$(if $(filter json program where,$(1)),query,$(1))),$(BUILD)/fuzz/samples/$(1))

# The commands' helpers share a file with the main function of `cairn`, so that function is renamed.
$(BUILD)/t/fuzz/libtools.a: $(call links,tools)
	@mkdir -p $(@D)
	@$(OBJCOPY) --redefine-sym main=ctl_main $< $@

FUZZ_ARCHIVES := $(BUILD)/t/fuzz/libtools.a $(call links,$(filter-out tools,$(LAYERS)))
FUZZ_LINK      = -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(HTTP_LIBS) -lm

$(BUILD)/fuzz/obj/%.o: %.c | $(PROTO_H) $(EMBEDDED)
	@mkdir -p $(@D)
	@echo "  CC      $<"
	@clang $(ALL_CPPFLAGS) -It/lib $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<
-include $(shell find $(BUILD)/fuzz/obj -name '*.d' 2>/dev/null)

$(foreach name,$(FUZZ_NAMES),$(eval $(BUILD)/fuzz/fuzz_$(name): $(call fuzz_objects,$(FUZZED_$(name)))))
$(FUZZ_NAMES:%=$(BUILD)/fuzz/fuzz_%): $(BUILD)/fuzz/%: $(BUILD)/fuzz/obj/t/fuzz/%.o $(BUILD)/obj/t/fuzz/harness.o \
                                      $(call fuzz_objects,$(call sources,base)) $(FUZZ_ARCHIVES)
	@echo "  LINK    $@"
	@clang $(FUZZ_CFLAGS) $(FUZZ_LINK)

FUZZ_REPLAYS := $(FUZZ_NAMES:%=$(BUILD)/t/fuzz/fuzz_%)
$(FUZZ_REPLAYS): $(BUILD)/t/%: $(addprefix $(BUILD)/obj/t/,%.o fuzz/replay.o fuzz/harness.o) $(FUZZ_ARCHIVES)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) $(FUZZ_LINK)
$(BUILD)/t/fuzz/fuzz_http: $(HTTP_INPUT)
$(BUILD)/obj/t/fuzz/%.o: ALL_CPPFLAGS += -It/lib
short-programs: $(FUZZ_REPLAYS)

.PHONY: fuzz $(FUZZ_NAMES:%=fuzz_%)
fuzz: $(FUZZ_NAMES:%=fuzz_%) ## test: run each fuzz target (FUZZ_SECONDS=60)

# -close_fd_mask hides the parsers' warnings, and also the text of a failed CHECK. To see that text,
# run the target with the saved input as its argument.
$(FUZZ_NAMES:%=fuzz_%): fuzz_%:
	@mk/deps.sh fuzz
	@$(MAKE) --no-print-directory $(BUILD)/fuzz/$@
	@mkdir -p $(BUILD)/fuzz/corpus-$@ $(BUILD)/fuzz/samples/$*
	@t/fuzz/samples.pl $(BUILD)/fuzz/samples
	@CAIRN_TEST_DATA=$(CAIRN_TEST_DATA) $(BUILD)/fuzz/$@ -max_total_time=$(FUZZ_SECONDS) -timeout=60 -close_fd_mask=2 \
	  -artifact_prefix=$(BUILD)/fuzz/$*- $(BUILD)/fuzz/corpus-$@ $(call fuzz_samples,$*)
