# The generated pages of docs/reference are committed. t/source/002_reference.t fails if they are stale.
.PHONY: reference
reference: $(BUILD)/bin/cairn $(BUILD)/bin/cairn-fuse ## build: regenerate the options, commands, errors and metrics in docs/reference
	@mk/reference $(BUILD)/bin docs/reference
