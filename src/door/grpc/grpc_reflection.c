/* gRPC server reflection, from which clients such as grpcurl learn the services and messages.
 *
 * The responses are the descriptors that protoc generated from proto/, embedded unchanged. Versions
 * v1 and v1alpha have identical messages, so the same code serves both.
 *
 * grpc.c finds the method in grpc_reflection_methods and runs it once for each request message.
 * The first run unpacks the descriptors, and the gateway keeps them: unpacking costs far more than
 * a request of five bytes should. An unknown file or symbol gets an error message in the stream,
 * and the call stays open. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "door/door_private.h"
#include "door/grpc/grpc.h"
#include "proto/grpc.pb-c.h"
#include "proto/reflection.pb-c.h"

static const uint8_t packed_files[] = {
#include "embedded/services.h"
};

typedef Grpc__Reflection__V1__ServerReflectionRequest Request;
typedef Grpc__Reflection__V1__ServerReflectionResponse Response;

/* --- Finding a file */

/* Returns true if `symbol` is one of the items ("package.Name") or is nested in one
 * ("package.Name.more"). */
static bool file_has(const Cairn__Grpc__File *file, Cairn__Grpc__Named *const *items, size_t count,
                     const char *symbol)
{
    const char *package = file->package ? file->package : "";
    size_t before = strlen(package);

    if (strncmp(symbol, package, before) != 0 || symbol[before] != '.') {
        return false;
    }
    symbol += before + 1;
    for (size_t i = 0; i < count; i++) {
        size_t size = strlen(items[i]->name);
        if (strncmp(symbol, items[i]->name, size) == 0 &&
            (symbol[size] == '\0' || symbol[size] == '.')) {
            return true;
        }
    }
    return false;
}

static bool file_has_symbol(const Cairn__Grpc__File *file, const char *symbol)
{
    return file_has(file, file->message_type, file->n_message_type, symbol) ||
           file_has(file, file->enum_type, file->n_enum_type, symbol) ||
           file_has(file, file->service, file->n_service, symbol);
}

/* find_file and find_symbol return the index of the file, or `count` if there is none. */
static size_t find_file(Cairn__Grpc__File *const *files, size_t count, const char *name)
{
    size_t at = 0;

    while (at < count && strcmp(files[at]->name, name) != 0) {
        at++;
    }
    return at;
}

static size_t find_symbol(Cairn__Grpc__File *const *files, size_t count, const char *symbol)
{
    size_t at = 0;

    while (at < count && !file_has_symbol(files[at], symbol)) {
        at++;
    }
    return at;
}

/* --- Responses */

static void send_services(struct grpc_call *call, Response answer, Cairn__Grpc__File *const *files,
                          size_t count)
{
    enum { SERVICES_MAX = 32, NAME_BYTES = 128 };
    Grpc__Reflection__V1__ListServiceResponse list =
        GRPC__REFLECTION__V1__LIST_SERVICE_RESPONSE__INIT;
    Grpc__Reflection__V1__ServiceResponse services[SERVICES_MAX], *pointers[SERVICES_MAX];
    char names[SERVICES_MAX][NAME_BYTES];

    list.service = pointers;
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < files[i]->n_service && list.n_service < SERVICES_MAX; k++) {
            size_t at = list.n_service++;
            snprintf(names[at], NAME_BYTES, "%s.%s", files[i]->package, files[i]->service[k]->name);
            grpc__reflection__v1__service_response__init(&services[at]);
            services[at].name = names[at];
            pointers[at] = &services[at];
        }
    }
    answer.message_response_case =
        GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__MESSAGE_RESPONSE_LIST_SERVICES_RESPONSE;
    answer.list_services_response = &list;
    grpc_send(call, &answer.base);
}

static void send_error(struct grpc_call *call, Response answer, enum grpc_status status,
                       const char *text)
{
    Grpc__Reflection__V1__ErrorResponse error = GRPC__REFLECTION__V1__ERROR_RESPONSE__INIT;

    error.error_code = (int)status;
    error.error_message = (char *)(uintptr_t)text;
    answer.message_response_case =
        GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__MESSAGE_RESPONSE_ERROR_RESPONSE;
    answer.error_response = &error;
    grpc_send(call, &answer.base);
}

static void send_file(struct grpc_call *call, Response answer, ProtobufCBinaryData *file)
{
    Grpc__Reflection__V1__FileDescriptorResponse found =
        GRPC__REFLECTION__V1__FILE_DESCRIPTOR_RESPONSE__INIT;

    found.n_file_descriptor_proto = 1;
    found.file_descriptor_proto = file;
    answer.message_response_case =
        GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__MESSAGE_RESPONSE_FILE_DESCRIPTOR_RESPONSE;
    answer.file_descriptor_response = &found;
    grpc_send(call, &answer.base);
}

static void answer_request(struct grpc_call *call, const Cairn__Grpc__Files *packed,
                           Cairn__Grpc__File *const *files)
{
    Request *params = (Request *)call->request;
    Response answer = GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__INIT;
    size_t count = packed->n_file, found = count;

    answer.valid_host = params->host;
    answer.original_request = params;
    switch (params->message_request_case) {
    case GRPC__REFLECTION__V1__SERVER_REFLECTION_REQUEST__MESSAGE_REQUEST_LIST_SERVICES:
        send_services(call, answer, files, count);
        return;
    case GRPC__REFLECTION__V1__SERVER_REFLECTION_REQUEST__MESSAGE_REQUEST_FILE_BY_FILENAME:
        found = find_file(files, count, params->file_by_filename);
        break;
    case GRPC__REFLECTION__V1__SERVER_REFLECTION_REQUEST__MESSAGE_REQUEST_FILE_CONTAINING_SYMBOL:
        found = find_symbol(files, count, params->file_containing_symbol);
        break;
    default: /* requests for extensions; proto3 has none */
        break;
    }
    if (found < count) {
        send_file(call, answer, &packed->file[found]);
    } else {
        send_error(call, answer, GRPC_NOT_FOUND, "no such file or symbol");
    }
}

/* --- Unpacking the descriptors (only the fields in proto/grpc.proto) */

struct grpc_reflection {
    Cairn__Grpc__Files *packed;
    Cairn__Grpc__File *files[];
};

static struct grpc_reflection *reflection_new(void)
{
    Cairn__Grpc__Files *packed =
        cairn__grpc__files__unpack(NULL, sizeof packed_files, packed_files);
    CHECK(packed); /* protoc's output is well-formed */
    struct grpc_reflection *reflection =
        mem_alloc(sizeof *reflection + packed->n_file * sizeof(Cairn__Grpc__File *));

    reflection->packed = packed;
    for (size_t i = 0; i < packed->n_file; i++) {
        reflection->files[i] =
            cairn__grpc__file__unpack(NULL, packed->file[i].len, packed->file[i].data);
        CHECK(reflection->files[i]);
    }
    return reflection;
}

void grpc_reflection_fini(struct door *door)
{
    struct grpc_reflection *reflection = door->reflection;

    if (!reflection) {
        return;
    }
    for (size_t i = 0; i < reflection->packed->n_file; i++) {
        cairn__grpc__file__free_unpacked(reflection->files[i], NULL);
    }
    cairn__grpc__files__free_unpacked(reflection->packed, NULL);
    mem_free(reflection);
    door->reflection = NULL;
}

static void with_files(struct grpc_call *call)
{
    struct door *door = call->exchange->door;

    if (!door->reflection) {
        door->reflection = reflection_new();
    }
    answer_request(call, door->reflection->packed, door->reflection->files);
}

const struct grpc_method grpc_reflection_methods[] = {
    { .path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
      .request = &grpc__reflection__v1__server_reflection_request__descriptor,
      .run = with_files,
      .takes_many = true },
    { .path = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
      .request = &grpc__reflection__v1__server_reflection_request__descriptor,
      .run = with_files,
      .takes_many = true },
    { 0 },
};
