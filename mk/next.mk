# The daemon as a build to come: it knows one more feature level (base/level.h), at which it has a command of its own and writes stored formats
# one step further. For the tests of clusters that are upgraded, and go back.
NEXT_LAYERS  := log store peer node
NEXT_OBJECTS := $(foreach layer,$(NEXT_LAYERS),$(patsubst %.c,$(BUILD)/next/%.o,$(call sources,$(layer))))
NEXT_BINARY  := $(BUILD)/t/cairnd-next

$(BUILD)/next/%.o: %.c | $(PROTO_H)
	@mkdir -p $(@D)
	@$(CC) $(CPPFLAGS) -DFORMAT_STEP=1 $(CFLAGS) -c -o $@ $<

# Its objects come first, so those of today's archives are left out.
$(NEXT_BINARY): $(BUILD)/obj/src/daemon/daemon.o $(NEXT_OBJECTS) $(call links,daemon $(call needs,daemon))
	@mkdir -p $(@D)
	@echo "  LINK    $@"
	@$(CC) $(LDFLAGS) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(LIBS) $(HTTP_LIBS)

TEST_PROGRAMS += $(NEXT_BINARY)
-include $(NEXT_OBJECTS:.o=.d)
