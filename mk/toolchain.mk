# The compiler, its flags and the libraries. These may be set in the environment or on the command line:
#
#   CC                         gcc or clang, also a cross compiler
#   CFLAGS, CPPFLAGS, LDFLAGS  added after the project's own flags, so they take precedence
#   AR, LD, NM, OBJCOPY        default: the tools that CC uses
#   PKG_CONFIG                 finds the libraries
#   PG_CONFIG                  the PostgreSQL to build for and to test with
#   HTTP_PARSER                llhttp or http_parser; default: llhttp if pkg-config finds it
#   OPT                        the optimization level of all code, such as -O0
#   WERROR                     -Werror makes warnings errors
#
# Rules use ALL_CPPFLAGS, ALL_CFLAGS and ALL_LDFLAGS, and never assign to the user's variables.
PKG_CONFIG ?= pkg-config
PG_CONFIG  ?= pg_config
export PKG_CONFIG PG_CONFIG

# Warnings are errors only in the gate. Another compiler has other warnings, and must not stop a user.
WERROR ?=

# The number that was given with -j, or else all cores. Only recipes can see -j.
CORES = $(or $(patsubst -j%,%,$(lastword $(filter -j%,$(MAKEFLAGS)))),$(shell nproc))

# --- The compiler. Its predefined macros say what it is and what it compiles for; its name does not.
CC_TRAITS := $(filter __clang__ __x86_64__,$(shell $(CC) $(CFLAGS) -dM -E -x c /dev/null 2>/dev/null))
IS_CLANG  := $(filter __clang__,$(CC_TRAITS))
IS_X86_64 := $(filter __x86_64__,$(CC_TRAITS))

tool_of_cc = $(shell $(CC) $(CFLAGS) -print-prog-name=$(1) 2>/dev/null || echo $(1))
ifeq ($(origin AR),default)
AR = $(call tool_of_cc,ar)
endif
ifeq ($(origin LD),default)
LD = $(call tool_of_cc,ld)
endif
NM      ?= $(call tool_of_cc,nm)
OBJCOPY ?= $(call tool_of_cc,objcopy)

# x86-64 needs SSE 4.2 for CRC32C. arm64 needs no flag: src/base/hash.c uses function attributes.
INSTRUCTIONS := $(if $(IS_X86_64),-msse4.2)
MACHINE      := $(INSTRUCTIONS)
# gcc clears structures of some hundred bytes with `rep stos` and, given a profile, copies values with
# `rep movs`. That takes 16 ns, or 50 to 500 if the target is not aligned. Vector loops and libc take 3 to 15.
ifeq ($(CC_TRAITS),__x86_64__)
MACHINE += -mmemcpy-strategy=libcall:-1:noalign -mmemset-strategy=vector_loop:512:noalign,libcall:-1:noalign
endif

# --- The libraries. $(2) is used if pkg-config does not know $(1): LMDB's own build installs no .pc file.
pkg_cflags = $(foreach package,$(1),$(shell $(PKG_CONFIG) --cflags $(package) 2>/dev/null))
pkg_libs   = $(shell $(PKG_CONFIG) --libs $(1) 2>/dev/null || echo $(2))

ifndef HTTP_PARSER
HTTP_PARSER := $(shell $(PKG_CONFIG) --exists libllhttp 2>/dev/null && echo llhttp || echo http_parser)
endif
ifeq ($(HTTP_PARSER),llhttp)
PARSER_CPPFLAGS := -DCAIRN_LLHTTP $(call pkg_cflags,libllhttp)
PARSER_LIBS     := $(call pkg_libs,libllhttp,-lllhttp)
else ifeq ($(HTTP_PARSER),http_parser)
PARSER_LIBS     := -lhttp_parser
else
$(error HTTP_PARSER is "$(HTTP_PARSER)": it must be llhttp or http_parser)
endif

LIBS_CPPFLAGS := $(call pkg_cflags,libuv lmdb libprotobuf-c libxxhash openssl libnghttp2 jansson cmocka) $(PARSER_CPPFLAGS)
FUSE_CPPFLAGS := -I. $(call pkg_cflags,fuse3)
LIBPQ_CPPFLAGS := $(addprefix -I,$(shell $(PG_CONFIG) --includedir 2>/dev/null))

CLIENT_LIBS  := $(call pkg_libs,libprotobuf-c,-lprotobuf-c) $(call pkg_libs,openssl,-lssl -lcrypto)
LMDB_LIBS    := $(call pkg_libs,lmdb,-llmdb)
JSON_LIBS    := $(call pkg_libs,jansson,-ljansson)
NGHTTP2_LIBS := $(call pkg_libs,libnghttp2,-lnghttp2)
FUSE_LIBS    := $(call pkg_libs,fuse3,-lfuse3)
CMOCKA_LIBS  := $(call pkg_libs,cmocka,-lcmocka)
LIBS         := $(call pkg_libs,libuv,-luv) $(LMDB_LIBS) $(call pkg_libs,libxxhash,-lxxhash) $(CLIENT_LIBS)
# For src/door, which only cairnd links.
HTTP_LIBS    := $(PARSER_LIBS) $(NGHTTP2_LIBS) $(JSON_LIBS)

# --- The flags
# The development build is what a new user waits for. It optimizes fully only where the simulators
# and bench/hotpath spend their time. The code around that (OUTER_OPT) compiles in half the time with
# -Og. -g1 is enough for backtraces; add CFLAGS=-g to see variables in a debugger. Release builds
# (STAGE) have -O2 and -g throughout.
OUTER_OPT  := $(or $(OPT),$(if $(STAGE),-O2,-Og))
OPT        ?= -O2
DEBUG_INFO := $(if $(STAGE),-g,-g1)
$(foreach dir,src/daemon src/door src/tools fuse t/unit t/lib,$(BUILD)/obj/$(dir)/%.o): OPT := $(OUTER_OPT)
# Only src/base inlines xxHash. With -Og, GCC 14 cannot inline the functions that its header demands.
$(BUILD)/obj/src/base/%.o: ALL_CPPFLAGS += $(if $(filter -Og,$(OPT)),-DXXH_NO_INLINE_HINTS=1)

# The hardening of every release build: the packages, `make install`, the container image and the wheel.
# It is that of Debian 12's hardening=+all. A level of _FORTIFY_SOURCE that the compiler or the user has
# chosen stays. pgext/Makefile reads these variables too, and mk/hardening.sh checks the result.
ifneq ($(STAGE),)
IS_FORTIFIED := $(filter _FORTIFY_SOURCE,$(shell $(CC) -O2 $(CPPFLAGS) $(CFLAGS) -dM -E -x c /dev/null 2>/dev/null))
export HARDENING_CPPFLAGS := $(if $(IS_FORTIFIED),,-D_FORTIFY_SOURCE=2)
export HARDENING_CFLAGS   := -fstack-protector-strong
export HARDENING_LDFLAGS  := -Wl,-z,relro,-z,now
$(BUILD)/bin/%: HARDENING_LDFLAGS += -pie
endif

ALL_CPPFLAGS = -D_GNU_SOURCE -DCAIRN_INTERNAL $(HARDENING_CPPFLAGS) -Isrc -I$(BUILD) $(LIBS_CPPFLAGS) $(CPPFLAGS)
ALL_CFLAGS   = -std=gnu11 $(OPT) $(DEBUG_INFO) -pthread -fPIC -fno-semantic-interposition $(MACHINE) -MMD -MP -Wall -Wextra -Wshadow \
               -Wmissing-prototypes -Wvla -Wno-unused-parameter $(WERROR) $(SANFLAGS) $(HARDENING_CFLAGS) $(STAGE_CFLAGS) $(CFLAGS)
ALL_LDFLAGS  = -pthread $(SANFLAGS) $(HARDENING_CFLAGS) $(HARDENING_LDFLAGS) $(STAGE_LDFLAGS) $(CFLAGS) $(LDFLAGS)
