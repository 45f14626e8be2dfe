/* Fuzz target for the HTTP gateway (HTTP/1.1, HTTP/2, gRPC and JSON), on an in-memory cluster. The
 * input is sent on a connection twice: all at once, and in pieces. Its first byte gives the size of
 * the pieces. Run it with `make fuzz_http`. */
#include "http_input.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 1) {
        http_input_try(span_of(data + 1, size - 1), 1 + data[0]);
    }
    return 0;
}
