# Embeds the fixed part of the bash completion script in `cairn`, as a byte array.
$(BUILD)/embedded/%.bash.h: src/tools/cli/%.bash
	@mkdir -p $(@D)
	@$(call embed,$<)

$(BUILD)/obj/src/tools/cli/ctl_describe.o: $(BUILD)/embedded/completion.bash.h
tidy: | $(BUILD)/embedded/completion.bash.h

# The reader of text input parses JSON.
$(BUILD)/t/tools/%: LIBS += $(JSON_LIBS)
