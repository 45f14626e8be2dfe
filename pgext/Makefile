# Builds cairn_fdw into $(BUILD)/pgext; nothing is written into the source tree.
#   BUILD      the build folder, absolute
#   PG_CONFIG  the PostgreSQL to build for
#   CAIRN_LIB  the client library to link: an archive, or objects (default: the real one)

BUILD     ?= $(abspath ../build)
PG_CONFIG ?= $(firstword $(wildcard /usr/lib/postgresql/15/bin/pg_config) pg_config)
CAIRN_LIB ?= $(BUILD)/lib/libcairn.a
OUT       := $(BUILD)/pgext
OBJ       := $(OUT)/obj

PG_CPPFLAGS := -I$(shell $(PG_CONFIG) --includedir-server) $(shell $(PG_CONFIG) --cppflags)
# Added in a minor release, so PG_VERSION_NUM is no simple test for it.
PG_CPPFLAGS += $(shell grep -qs WCO_VIEW_CONFLICT_CHECK $(shell $(PG_CONFIG) --includedir-server)/nodes/parsenodes.h && \
                       echo -DHAVE_WCO_VIEW_CONFLICT_CHECK)
PG_CFLAGS   := $(filter-out -Wdeclaration-after-statement,$(shell $(PG_CONFIG) --cflags))
PG_LDFLAGS  := $(shell $(PG_CONFIG) --ldflags)

SOURCES := $(wildcard *.c)
SCRIPTS := $(wildcard ../sql/cairn_fdw--*.sql)
OBJECTS := $(SOURCES:%.c=$(OBJ)/%.o)

.PHONY: all
all: $(OUT)/cairn_fdw.so $(OUT)/cairn_fdw.control $(SCRIPTS:../sql/%=$(OUT)/%)

$(OBJ)/%.o: %.c
	@mkdir -p $(@D)
	@echo "  CC      pgext/$<"
	@$(CC) -iquote ../src -iquote . $(PG_CPPFLAGS) $(PG_CFLAGS) -std=gnu11 -Wshadow=local -Werror -fPIC -MMD -MP -MT $@ -c -o $@ $<

# The client library's own symbols must not meet PostgreSQL's (both have lists, hashes, logs): what our objects ask for is linked into one
# object first, and every symbol in it but the public cairn_ ones is made local.
$(OBJ)/client.o: $(OBJECTS) $(CAIRN_LIB)
	@$(LD) -r -o $@.all $$(nm -u $(OBJECTS) | awk '$$2 ~ /^cairn_/ { print "-u", $$2 }' | sort -u) $(CAIRN_LIB)
	@objcopy --wildcard --keep-global-symbol='cairn_*' $@.all $@
	@rm -f $@.all

$(OUT)/cairn_fdw.so: $(OBJECTS) $(OBJ)/client.o exports.map
	@echo "  LINK    $@"
	@$(CC) -shared -o $@ $(filter %.o,$^) $(PG_LDFLAGS) -Wl,--exclude-libs,ALL -Wl,--version-script=exports.map -lprotobuf-c -lxxhash -lssl -lcrypto

$(OUT)/cairn_fdw.control: cairn_fdw.control
	@mkdir -p $(@D)
	@cp $< $@

$(OUT)/cairn_fdw--%.sql: ../sql/cairn_fdw--%.sql
	@mkdir -p $(@D)
	@cp $< $@

-include $(wildcard $(OBJ)/*.d)
