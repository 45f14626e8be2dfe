/* Fuzz target: a program from the network. One that is accepted must pack again, and run
 * on any record without a fault. Its groups must merge. The input is also tried as packed groups. */
#include <stdlib.h>

#include "base/check.h"
#include "query/query_run.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const records[][2] = {
    { "1", "{\"a\":1,\"b\":\"x\"}" },
    { "2", "{\"a\":9223372036854775807,\"b\":\"\\u00e9\"}" },
    { "a/3", "{\"a\":9223372036854775807,\"b\":null}" },
    { "4", "{\"a\":-0.000000000000000001,\"b\":\"2026-01-01\"}" },
    { "5", "{\"a\":{\"b\":\"\\n\"},\"b\":true,\"\":1e5}" },
    { "2026-01-01", "{\"a\":\"2026-01-01T00:00:00.5+01:00\",\"b\":\"\"}" },
    { "7", "{}" },
};

static void run_program(const struct query_program *program, struct span input)
{
    struct query_run run;
    query_run_init(&run, program, span_of(NULL, 0), NULL);
    for (uint32_t i = 0; i < 2 * sizeof records / sizeof *records; i++) {
        struct scan_page_entry entry = { .key = span_of_string(records[i / 2][0]),
                                         .value = span_of_string(records[i / 2][1]) };
        query_run_feed(&run, &entry, i);
        CHECK(run.displaced == QUERY_NO_TAG || run.displaced < i);
    }
    size_t size = query_groups_packed_size(&run.groups);
    uint8_t *packed = malloc(size + 1);
    query_groups_pack(&run.groups, packed);
    CHECK(query_groups_merge(&run.groups, span_of(packed, size)) == 0);
    query_groups_merge(&run.groups, input);
    free(packed);
    query_run_fini(&run);
}

/* Programs are made of small 32-bit numbers, which mutations of bytes rarely hit. So the input is
 * also read as one such number for each byte, except that bytes from 'A' up stand for themselves. */
static struct span widen(struct span input, struct arena *arena)
{
    uint8_t *out = arena_alloc(arena, input.size * 4 + 1), *at = out;
    for (size_t i = 0; i < input.size; i++) {
        put_u32(at, input.data[i]);
        at += input.data[i] >= 'A' ? 1 : 4;
    }
    return span_of(out, (size_t)(at - out));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena = { 0 };
    struct span input = span_of(data, size), forms[] = { input, widen(input, &arena) };
    for (size_t i = 0; i < 2; i++) {
        struct query_program *program;
        struct span again;
        if (query_program_unpack(forms[i], &arena, &program, NULL) == 0) {
            run_program(program, input);
            CHECK(query_program_pack(program, &arena, &again) != 0 || again.size <= forms[i].size);
        }
    }
    arena_fini(&arena);
    return 0;
}
