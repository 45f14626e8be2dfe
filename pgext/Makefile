# Builds cairn_fdw into $(BUILD)/pgext; nothing is written into the source tree.
#   BUILD      the build directory, absolute
#   PG_CONFIG  the PostgreSQL to build for
#   CAIRN_LIB  the client library to link: an archive, or objects (default: the real one)
#   OPT        the flags for optimization and debug data
#   WERROR     if not empty, warnings are errors
#   HARDENING_CPPFLAGS, HARDENING_CFLAGS and HARDENING_LDFLAGS come from mk/toolchain.mk in a release build.
#   CC, LD, NM, OBJCOPY, PKG_CONFIG, CFLAGS, CPPFLAGS and LDFLAGS have their usual meaning.

BUILD     ?= $(abspath ../build)
PG_CONFIG ?= pg_config
CAIRN_LIB ?= $(BUILD)/lib/libcairn.a
OUT       := $(BUILD)/pgext
OBJ       := $(OUT)/obj
OPT       ?= -O2 -g
NM        ?= nm
OBJCOPY   ?= objcopy

PKG_CONFIG  ?= pkg-config
CAIRN_NEEDS := $(shell $(PKG_CONFIG) --libs libprotobuf-c libxxhash openssl zlib) -lm

PG_SERVER_HEADERS := $(shell $(PG_CONFIG) --includedir-server)
ifeq ($(wildcard $(PG_SERVER_HEADERS)/postgres.h),)
$(error cannot find PostgreSQL's server headers with $(PG_CONFIG): install them (make deps), or set PG_CONFIG)
endif

# pg_config reports the compiler and the flags of the machine that built PostgreSQL, which may not
# exist or work here. Only its include directories are used, and after the system's: they supply the
# headers that PostgreSQL's own need (ICU), but must not hide those of the libraries that we link.
PG_INCLUDES := $(shell $(PG_CONFIG) --includedir) $(patsubst -I%,%,$(filter -I/%,$(shell $(PG_CONFIG) --cppflags)))
OWN_CPPFLAGS := -D_GNU_SOURCE -DCAIRN_INTERNAL -iquote ../src -iquote .. -isystem $(PG_SERVER_HEADERS) $(addprefix -idirafter ,$(PG_INCLUDES) $(OBJ))
OWN_CPPFLAGS += $(shell $(PKG_CONFIG) --cflags zlib)
# Minor releases added this, so compat.h cannot tell it from the version number.
OWN_CPPFLAGS += $(shell grep -qs WCO_VIEW_CONFLICT_CHECK $(PG_SERVER_HEADERS)/nodes/parsenodes.h && \
                        echo -DHAVE_WCO_VIEW_CONFLICT_CHECK)
# PostgreSQL's macros and inline functions rely on -fno-strict-aliasing and -fwrapv.
OWN_CFLAGS := -std=gnu11 $(OPT) -fPIC -fno-strict-aliasing -fwrapv -Wall -Wshadow -Wmissing-prototypes -Wpointer-arith -Wvla \
              -Wformat-security $(if $(WERROR),-Werror)
COMPILE := $(CC) $(OWN_CPPFLAGS) $(HARDENING_CPPFLAGS) $(CPPFLAGS) $(OWN_CFLAGS) $(HARDENING_CFLAGS) $(CFLAGS)

SOURCES := $(filter-out preload/%,$(wildcard *.c */*.c))
SCRIPTS := $(wildcard ../sql/cairn_fdw--*.sql)
OBJECTS := $(SOURCES:%.c=$(OBJ)/%.o)

.PHONY: all FORCE
all: $(OUT)/cairn_fdw.so $(OUT)/cairn_preload.so $(OUT)/cairn_fdw.control $(SCRIPTS:../sql/%=$(OUT)/%)

# Objects for one PostgreSQL crash another, so a change of PG_CONFIG rebuilds them.
TARGET := $(PG_SERVER_HEADERS) $(shell $(PG_CONFIG) --version)
ifneq ($(TARGET),$(shell cat $(OBJ)/target 2>/dev/null))
$(OBJ)/target: FORCE
endif
$(OBJ)/target:
	@mkdir -p $(@D)
	@echo '$(TARGET)' >$@

# PostgreSQL's headers include xlocale.h if the machine that built it had one. glibc 2.26 merged that
# header into locale.h. This one is found only if the system has none.
$(OBJ)/xlocale.h:
	@mkdir -p $(@D)
	@echo '#include <locale.h>' >$@

$(OBJ)/%.o: %.c $(OBJ)/target | $(OBJ)/xlocale.h
	@mkdir -p $(@D)
	@echo "  CC      pgext/$<"
	@$(COMPILE) -MMD -MP -MT $@ -c -o $@ $<

# The top Makefile builds it. Its dry run does not, and must not stop here.
$(CAIRN_LIB):

# The client library's own symbols must not meet PostgreSQL's (both have lists, hashes, logs): what our objects ask for is linked into one
# object first, and every symbol in it is made local, except the public cairn_ ones and those that index/index_fit.c calls.
$(OBJ)/client.o: $(OBJECTS) $(CAIRN_LIB)
	@$(LD) -r -o $@.all $$($(NM) -u $(OBJECTS) | awk '$$2 ~ /^(cairn_|index_match)/ { print "-u", $$2 }' | sort -u) $(CAIRN_LIB)
	@$(OBJCOPY) --wildcard --keep-global-symbol='cairn_*' --keep-global-symbol='index_match*' $@.all $@
	@rm -f $@.all

# PostgreSQL's symbols stay undefined until it loads the library, so the linker cannot report a missing one of ours.
$(OUT)/cairn_fdw.so: $(OBJECTS) $(OBJ)/client.o exports.map
	@echo "  LINK    $@"
	@$(CC) $(HARDENING_LDFLAGS) $(CFLAGS) $(LDFLAGS) -shared -o $@ $(filter %.o,$^) -Wl,--exclude-libs,ALL -Wl,--version-script=exports.map $(CAIRN_NEEDS)
	@! $(NM) -u $@ | grep -E ' (cairn_|index_match)' >&2 || { echo "$@: $(CAIRN_LIB) lacks these symbols" >&2; rm $@; exit 1; }

$(OUT)/cairn_preload.so: $(OBJ)/preload/cairn_preload.o
	@echo "  LINK    $@"
	@$(CC) $(HARDENING_LDFLAGS) $(CFLAGS) $(LDFLAGS) -shared -o $@ $<

$(OUT)/cairn_fdw.control: cairn_fdw.control
	@mkdir -p $(@D)
	@cp $< $@

$(OUT)/cairn_fdw--%.sql: ../sql/cairn_fdw--%.sql
	@mkdir -p $(@D)
	@cp $< $@

-include $(wildcard $(OBJ)/*.d $(OBJ)/*/*.d)
