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
