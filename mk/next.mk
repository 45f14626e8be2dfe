# Builds cairnd as a simulated future release, for tests of upgrades and downgrades. It supports one
# more feature level (base/level.h), which adds a command and raises the stored formats by one.
NEXT_LAYERS  := log store peer node
NEXT_OBJECTS := $(foreach layer,$(NEXT_LAYERS),$(patsubst %.c,$(BUILD)/next/%.o,$(call sources,$(layer))))
NEXT_BINARY  := $(BUILD)/t/cairnd-next

$(BUILD)/next/%.o: %.c | $(PROTO_H)
	@mkdir -p $(@D)
	@echo "  CC      $<"
	@$(CC) $(ALL_CPPFLAGS) -DFORMAT_STEP=1 $(ALL_CFLAGS) -c -o $@ $<

# These objects come first, so the linker skips their counterparts in the archives.
$(NEXT_BINARY): $(BUILD)/obj/src/daemon/daemon.o $(NEXT_OBJECTS) $(call links,daemon $(call needs,daemon))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(ALL_LDFLAGS) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(HTTP_LIBS)

-include $(NEXT_OBJECTS:.o=.d)
