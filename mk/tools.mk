# What src/tools holds in itself, as bytes: the part of bash's completion that is the same for all commands.
$(BUILD)/embedded/%.bash.h: src/tools/cli/%.bash
	@mkdir -p $(@D)
	@$(call embed,$<)

$(BUILD)/obj/src/tools/cli/ctl_describe.o: $(BUILD)/embedded/completion.bash.h
tidy: | $(BUILD)/embedded/completion.bash.h

# The reader of text input parses JSON.
$(BUILD)/t/tools/%: LIBS += -ljansson
