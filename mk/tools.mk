# Embeds the completion scripts in `cairn`, as byte arrays.
COMPLETION_H := $(foreach name,bash zsh fish,$(BUILD)/embedded/completion.$(name).h)
$(COMPLETION_H): $(BUILD)/embedded/%.h: src/tools/cli/%
	@mkdir -p $(@D)
	@$(call embed,$<)

$(BUILD)/obj/src/tools/cli/ctl_describe.o: $(COMPLETION_H)
tidy: | $(COMPLETION_H)

# The reader of text input parses JSON.
$(BUILD)/t/tools/%: LIBS += $(JSON_LIBS)

# Where `cairn dev --pg` finds the PostgreSQL that the extension is built for. The file is rewritten
# only when that changes. Without the extension, all values are empty.
.PHONY: pg-dirs
$(BUILD)/pg_dirs.h: pg-dirs
	@mkdir -p $(@D)
	@ask() { $(if $(EXTENSION_LACKS),:,$(PG_CONFIG) "$$1"); }; \
	  major=$$(ask --version | sed -n 's/^PostgreSQL \([0-9]*\).*/\1/p'); \
	  text=$$(printf '#define PG_%s "%s"\n' MAJOR "$$major" BIN "$$(ask --bindir)" \
	    LIB "$$(ask --pkglibdir)" SHARE "$$(ask --sharedir)"); \
	  [ "$$text" = "$$(cat $@ 2>/dev/null)" ] || echo "$$text" >$@
$(BUILD)/obj/src/tools/dev/dev_pg.o: $(BUILD)/pg_dirs.h
