/* Lone blocking calls from C, for calls.py. For each input line "get SECONDS" or "put SECONDS", it
 * repeats that call, and prints the mean time of one in microseconds. */
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "client/cairn.h"

enum { KEYS = 100, VALUE_BYTES = 256 }; /* as in calls.py */

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double measure_us(struct cairn *cairn, enum cairn_verb verb, double seconds)
{
    static const char value[VALUE_BYTES];
    char key[16];
    struct cairn_request request = {
        .verb = verb, .key = key, .value = value, .value_size = verb == CAIRN_PUT ? sizeof value : 0
    };
    double began = now_s();
    int count = 0;
    do {
        struct cairn_result result;
        request.key_size = (size_t)snprintf(key, sizeof key, "key%d", count++ % KEYS);
        if (cairn_call(cairn, &request, &result) != 0) {
            errx(1, "%s", cairn_last_error(cairn));
        }
        cairn_result_free(&result);
    } while (now_s() < began + seconds);
    return (now_s() - began) / count * 1e6;
}

int main(int argc, char **argv)
{
    struct cairn *cairn;
    char text[256];
    if (argc != 2) {
        errx(2, "usage: calls ENDPOINTS");
    }
    if (cairn_open(&(struct cairn_options){ .endpoints = argv[1] }, &cairn, text) != 0) {
        errx(1, "%s", text);
    }
    while (fgets(text, sizeof text, stdin)) {
        enum cairn_verb verb = text[0] == 'p' ? CAIRN_PUT : CAIRN_GET;
        printf("%f\n", measure_us(cairn, verb, strtod(text + 3, NULL)));
        fflush(stdout);
    }
    cairn_close(cairn);
    return 0;
}
