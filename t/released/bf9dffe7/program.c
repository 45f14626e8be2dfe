/* A program against the release's cairn.h: conditions on a value of 1 to 8 MiB that is stored in
 * chunks, in a load. The value is in the recorded data. Argument: endpoints. */
#include <cairn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char photo[] = "tree/large-photo";

static void must(const char *what, int status)
{
    printf("%s: %s\n", what, cairn_error(status)->name);
    if (status != 0) {
        exit(1);
    }
}

/* Writes p/loaded if the photo has this value. */
static int load_if(struct cairn *cairn, const char *value, size_t size)
{
    const struct cairn_check check = { .key = photo, .key_size = strlen(photo),
                                       .condition = CAIRN_IF_VALUE, .value = value, .value_size = size };
    const struct cairn_request put = { .verb = CAIRN_PUT, .key = "p/loaded", .key_size = 8,
                                       .value = "1", .value_size = 1 };
    struct cairn_outcome outcome;
    struct cairn_load *load;
    must("open", cairn_load_open(cairn, &load));
    must("check", cairn_load_check(load, &check));
    must("write", cairn_load_write(load, &put));
    int status = cairn_load_commit(load, 0, &outcome);
    cairn_outcome_free(&outcome);
    return status;
}

static int call(struct cairn *cairn, enum cairn_verb verb)
{
    const struct cairn_request request = { .verb = verb, .key = "p/loaded", .key_size = 8 };
    struct cairn_result result;
    int status = cairn_call(cairn, &request, &result);
    cairn_result_free(&result);
    return status;
}

int main(int argc, char **argv)
{
    const struct cairn_options options = { .endpoints = argv[argc - 1], .timeout_ms = 60000 };
    const struct cairn_request get = { .verb = CAIRN_GET, .key = photo, .key_size = strlen(photo) };
    struct cairn_result result;
    struct cairn *cairn;

    must("open", cairn_open(&options, &cairn, NULL));
    must("get", cairn_call(cairn, &get, &result));
    size_t size = result.value_size;
    char *value = memcpy(malloc(size), result.value, size);
    cairn_result_free(&result);
    printf("%zu bytes\n", size);

    value[size - 1] ^= 1;
    printf("another last byte: %s\n", cairn_error(load_if(cairn, value, size))->name);
    printf("get: %s\n", cairn_error(call(cairn, CAIRN_GET))->name);
    value[size - 1] ^= 1;
    must("the same bytes", load_if(cairn, value, size));
    must("get", call(cairn, CAIRN_GET));
    must("delete", call(cairn, CAIRN_DELETE));
    free(value);
    cairn_close(cairn);
    return 0;
}
