/* Fuzz target: the parser of filters. An error must point into the text. A filter that is accepted
 * must give a program that nodes accept, and that decides every record. */
#include "base/check.h"
#include "query/query_row.h"
#include "query/query_where.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char record[] = "{\"a\":1.50,\"b\":\"x\\n\",\"c\":-1e400,\"o\":{\"a\":true}}";
    struct arena arena = { 0 };
    struct query_where_error error;
    struct query_program *program;
    struct query_row row;
    struct span packed;
    int status = query_where_compile(span_of(data, size), &arena, &packed, &error);
    if (status == 0) {
        CHECK(query_program_unpack(packed, &arena, &program, NULL) == 0);
        query_row_init(&row, program, NULL);
        CHECK(query_row_judge(&row, span_of_string("key"), span_of_string(record)) !=
              QUERY_UNDECIDED);
        query_row_fini(&row);
    } else {
        CHECK(status == ERR_USAGE && error.message && error.offset <= size);
    }
    arena_fini(&arena);
    return 0;
}
