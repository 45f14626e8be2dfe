# Files that are embedded in the HTTP gateway as byte arrays: the descriptors of its gRPC services,
# its OpenAPI description, and the status page.
PAGE_FILES := $(notdir $(wildcard src/door/page/*))
EMBEDDED   := $(BUILD)/embedded/services.h $(BUILD)/embedded/openapi.json.h $(PAGE_FILES:%=$(BUILD)/embedded/%.h)

# Writes a file's bytes as a comma-separated list of numbers.
embed = od -An -v -tu1 $(1) | sed 's/  *\([0-9][0-9]*\)/\1,/g' > $@

SERVICES := service api health reflection reflection_v1alpha
$(BUILD)/embedded/services.h: $(SERVICES:%=proto/%.proto) proto/client.proto
	@mkdir -p $(@D)
	@protoc --proto_path=proto --include_imports --descriptor_set_out=$(@D)/services $(SERVICES:%=proto/%.proto)
	@$(call embed,$(@D)/services)

$(BUILD)/embedded/openapi.json.h: src/door/rest/openapi.json
	@mkdir -p $(@D)
	@$(call embed,$<)

$(BUILD)/embedded/%.h: src/door/page/%
	@mkdir -p $(@D)
	@$(call embed,$<)

$(BUILD)/obj/src/door/%.o: | $(EMBEDDED)
$(BUILD)/obj/src/door/grpc/grpc_reflection.o: $(BUILD)/embedded/services.h
$(BUILD)/obj/src/door/rest/rest_api.o: $(BUILD)/embedded/openapi.json.h
$(BUILD)/obj/src/door/page.o: $(PAGE_FILES:%=$(BUILD)/embedded/%.h)
tidy: | $(EMBEDDED)

# The gateway on an in-memory network and cluster (t/lib/http_input.c).
HTTP_INPUT := $(BUILD)/obj/t/lib/http_input.o $(BUILD)/obj/t/lib/fake_env.o $(BUILD)/obj/t/lib/fake_cairn.o \
              $(BUILD)/obj/t/lib/fake_history.o
$(BUILD)/t/door/test_http_input: $(HTTP_INPUT)
$(BUILD)/obj/t/lib/http_input.o $(BUILD)/obj/t/lib/fake_env.o $(BUILD)/obj/t/unit/door/%.o: ALL_CPPFLAGS += -It/lib

fuzz_http: $(EMBEDDED)
fuzz_http: ALL_CPPFLAGS += -It/lib
fuzz_http: FUZZ_SOURCES = $(wildcard src/base/*.c src/base/*/*.c src/door/*.c src/door/*/*.c src/health/*.c) $(PROTO_C) t/lib/http_input.c t/lib/fake_env.c t/lib/fake_cairn.c t/lib/fake_history.c \
                          src/client/scan/client_query.c $(QUERY_SOURCES)
fuzz_http: FUZZ_LIBS += $(HTTP_LIBS) -lcrypto
fuzz_http: FUZZ_SAMPLES = t/fuzz/http

# The HTTP, gRPC and TLS system tests, against programs built with sanitizers. A test may not notice
# that a node has died, and it deletes the node's log. So every process writes its reports into one
# directory, and any file there fails the target. A process that is killed reports no leaks.
SANITIZED_BUILD   := build/san-address-undefined
SANITIZED_REPORTS := $(abspath $(SANITIZED_BUILD))/reports
SANITIZED_TESTS   ?= $(sort $(wildcard t/http/7[0-35]*.t t/security/15?_tls*.t))
SANITIZED_ENV     := BUILD=$(abspath $(SANITIZED_BUILD)) \
                     ASAN_OPTIONS=log_path=$(SANITIZED_REPORTS)/report:handle_abort=1 \
                     UBSAN_OPTIONS=log_path=$(SANITIZED_REPORTS)/report:print_stacktrace=1:abort_on_error=1

.PHONY: check-sanitized
check-sanitized: pgext $(BUILD)/released/c341629/build/bin/cairnd ## run the HTTP, gRPC and TLS tests under ASan and UBSan (SANITIZED_TESTS="t/http/700_http.t …")
	@$(MAKE) --no-print-directory SAN=address,undefined BUILD=$(SANITIZED_BUILD) \
	  $(addprefix $(SANITIZED_BUILD)/bin/,cairnd cairn cairn-fuse)
	@ln -sfnT $(abspath $(BUILD))/pgext $(SANITIZED_BUILD)/pgext # PostgreSQL cannot load a sanitized one
	@ln -sfnT $(abspath $(BUILD))/released $(SANITIZED_BUILD)/released
	@rm -rf $(SANITIZED_REPORTS) && mkdir $(SANITIZED_REPORTS)
	@failed=0; $(SANITIZED_ENV) timeout 2700 prove -It/lib $(PROVE_FLAGS) $(SANITIZED_TESTS) || failed=1; \
	  for report in $(SANITIZED_REPORTS)/*; do \
	    if [ -e "$$report" ]; then echo "sanitizer report $$report:"; cat "$$report"; failed=1; fi; \
	  done; exit $$failed
