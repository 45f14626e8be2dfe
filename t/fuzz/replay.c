/* Runs a fuzz target on one file, without libFuzzer. */
#include <stdio.h>

#include "harness.h"

int main(int argc, char **argv)
{
    static uint8_t bytes[1 << 20];
    FILE *file = argc == 2 ? fopen(argv[1], "re") : NULL;
    if (!file) {
        (void)fprintf(stderr, "usage: %s FILE\n", argv[0]);
        return 2;
    }
    size_t size = fread(bytes, 1, sizeof bytes, file);
    CHECK(feof(file) && fclose(file) == 0);
    LLVMFuzzerTestOneInput(bytes, size);
    printf("%s", harness_is_accepted ? "accepted\n" : "");
    return 0;
}
