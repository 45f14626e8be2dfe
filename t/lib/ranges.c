/* Runs transactions with range conditions through cairn.h, as the lines of its input say.
 *
 *   ranges ENDPOINTS [TOKEN]
 *
 *   read PREFIX [FROM [TO]]  reads one more range from a new snapshot; "-" is an empty word
 *   fill PREFIX COUNT BYTES  puts COUNT keys with values of that size
 *   link KEY NEW             makes a hard link
 *   commit [KEY]             commits with all ranges and a put of KEY, and forgets the ranges
 *   load KEY                 the same as a load, with the put after the ranges
 *
 * It answers each line with "ok", with "failed INDEX" for a failed condition, or with the error. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cairn.h"

enum { RANGES_MAX = 300, WORDS_MAX = 4, LINE_BYTES = 2048, TIMEOUT_MS = 30000 };

static struct cairn_range *ranges[RANGES_MAX];
static size_t range_count;

static int read_range(struct cairn *cairn, const char *const *words)
{
    struct cairn_snapshot *snapshot;
    int status = range_count < RANGES_MAX ? cairn_snapshot_open(cairn, 0, &snapshot) : CAIRN_USAGE;
    if (status != 0) {
        return status;
    }
    struct cairn_scan_options options = { .prefix = words[1],
                                          .prefix_size = strlen(words[1]),
                                          .from = words[2],
                                          .from_size = strlen(words[2]),
                                          .to = words[3],
                                          .to_size = strlen(words[3]),
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = snapshot };
    status = cairn_range_read(cairn, &options, &ranges[range_count]);
    range_count += status == 0;
    cairn_snapshot_close(snapshot);
    return status;
}

static int fill(struct cairn *cairn, const char *const *words)
{
    char key[LINE_BYTES];
    size_t size = strtoul(words[3], NULL, 10);
    void *value = calloc(1, size + 1);
    struct cairn_load *load;
    struct cairn_outcome outcome;
    int status = value ? cairn_load_open(cairn, &load) : CAIRN_NO_MEMORY;
    bool is_open = status == 0;
    for (long i = strtol(words[2], NULL, 10); i > 0 && status == 0; i--) {
        struct cairn_request put = { .verb = CAIRN_PUT, .key = key, .value = value };
        put.key_size = (size_t)snprintf(key, sizeof key, "%s%ld", words[1], i);
        put.value_size = size;
        status = cairn_load_write(load, &put);
    }
    free(value);
    if (is_open && status != 0) {
        cairn_load_abandon(load);
    }
    return status ? status : cairn_load_commit(load, 0, &outcome);
}

static void on_linked(void *arg, struct cairn_result *result)
{
    *(int *)arg = result->status;
}

static int make_link(struct cairn *cairn, const char *const *words)
{
    enum { PENDING = 1 };
    struct cairn_linking linking = { .key = words[1],
                                     .key_size = strlen(words[1]),
                                     .name = words[2],
                                     .name_size = strlen(words[2]) };
    int linked = PENDING, status = cairn_submit_link(cairn, &linking, on_linked, &linked);
    while (status == 0 && linked == PENDING) {
        cairn_run(cairn, TIMEOUT_MS * 1000ULL);
    }
    return status ? status : linked;
}

static int commit_load(struct cairn *cairn, const struct cairn_request *put,
                       struct cairn_outcome *outcome)
{
    struct cairn_load *load;
    int status = cairn_load_open(cairn, &load);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < range_count && status == 0; i++) {
        status = cairn_load_range(load, ranges[i]);
    }
    status = status ? status : cairn_load_write(load, put);
    if (status != 0) {
        cairn_load_abandon(load);
        return status;
    }
    return cairn_load_commit(load, 0, outcome);
}

static int commit(struct cairn *cairn, const char *const *words, struct cairn_outcome *outcome)
{
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = words[1],
                                 .key_size = strlen(words[1]),
                                 .value = "committed",
                                 .value_size = strlen("committed") };
    struct cairn_transaction transaction = { .writes = &put, .write_count = put.key_size > 0 };
    int status =
        strcmp(words[0], "load") == 0
            ? commit_load(cairn, &put, outcome)
            : cairn_transact_ranges(cairn, &transaction, (const struct cairn_range *const *)ranges,
                                    range_count, outcome);
    while (range_count > 0) {
        cairn_range_free(ranges[--range_count]);
    }
    return status;
}

static void run(struct cairn *cairn, char *line)
{
    const char *words[WORDS_MAX];
    struct cairn_outcome outcome = { 0 };
    char *rest = NULL;
    for (int i = 0; i < WORDS_MAX; i++) {
        const char *word = strtok_r(i == 0 ? line : NULL, " \n", &rest);
        words[i] = word && strcmp(word, "-") != 0 ? word : "";
    }
    int status = strcmp(words[0], "read") == 0   ? read_range(cairn, words)
                 : strcmp(words[0], "fill") == 0 ? fill(cairn, words)
                 : strcmp(words[0], "link") == 0 ? make_link(cairn, words)
                                                 : commit(cairn, words, &outcome);
    if (status == CAIRN_CONDITION_FAILED) {
        printf("failed %zu\n", outcome.failed);
    } else {
        printf("%s\n", status == 0 ? "ok" : cairn_last_error(cairn));
    }
    fflush(stdout);
}

int main(int argc, char **argv)
{
    struct cairn *cairn;
    char line[LINE_BYTES];
    struct cairn_options options = { .endpoints = argv[1], .timeout_ms = TIMEOUT_MS };
    if (argc < 2 || cairn_open(&options, &cairn, NULL) != 0 ||
        (argc > 2 &&
         cairn_identify(cairn, &(struct cairn_identity){ .token = argv[2] }, NULL) != 0)) {
        fprintf(stderr, "usage: ranges ENDPOINTS [TOKEN]\n");
        return 2;
    }
    while (fgets(line, sizeof line, stdin)) {
        run(cairn, line);
    }
    cairn_close(cairn);
    return 0;
}
