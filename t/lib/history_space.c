/* A client for t/history/300_history_space.t.
 *
 *   history_space ENDPOINTS append KEY FIRST_BYTES COUNT BYTES
 *       Stores a value of FIRST_BYTES, and appends BYTES to it COUNT times, as a mount does. Then it
 *       reads about 20 of these versions from the past and compares them.
 *   history_space ENDPOINTS rename FROM TO
 *       Moves a large value to another key without copying its chunks. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cairn.h"

enum { VERSIONS_READ = 20, TIMEOUT_MS = 60 * 1000 };

static struct cairn *cairn;

static void need(int status, const char *what)
{
    if (status != 0) {
        fprintf(stderr, "%s: %d %s\n", what, status, cairn ? cairn_last_error(cairn) : "");
        exit(1);
    }
}

static struct cairn_request request_of(enum cairn_verb verb, const char *key)
{
    return (struct cairn_request){ .verb = verb, .key = key, .key_size = strlen(key) };
}

static void compare_version(const char *key, struct cairn_snapshot *snapshot, const char *text,
                            size_t size)
{
    struct cairn_request get = request_of(CAIRN_GET, key);
    struct cairn_result result;
    get.consistency = CAIRN_SNAPSHOT;
    get.snapshot = snapshot;
    need(cairn_call(cairn, &get, &result), "reading the past");
    need(result.value_size != size || memcmp(result.value, text, size) != 0, "comparing");
    cairn_result_free(&result);
    cairn_snapshot_close(snapshot);
}

static void append(const char *key, size_t first, size_t count, size_t bytes)
{
    struct cairn_snapshot *snapshots[VERSIONS_READ + 1];
    size_t sizes[VERSIONS_READ + 1], taken = 0, size = 0;
    char *text = malloc(first + count * bytes);
    need(!text, "allocating");
    for (size_t i = 0; i < first + count * bytes; i++) {
        text[i] = (char)('a' + i % 23);
    }
    struct cairn_content *content;
    need(cairn_content_open(cairn, key, strlen(key), NULL, &content), "opening");
    for (size_t i = 0; i <= count; i++) {
        struct cairn_request put = request_of(CAIRN_PUT, key);
        struct cairn_result result;
        size_t more = i == 0 ? first : bytes;
        need(cairn_content_write(content, size, text + size, more), "writing");
        need(cairn_content_store(content, &put, &result), "storing");
        cairn_result_free(&result);
        size += more;
        if (i % (count / VERSIONS_READ + 1) == 0) {
            need(cairn_snapshot_open_at(cairn, "now", &snapshots[taken]), "naming the present");
            sizes[taken++] = size;
        }
    }
    cairn_content_close(content);
    for (size_t i = 0; i < taken; i++) {
        compare_version(key, snapshots[i], text, sizes[i]);
    }
    free(text);
}

static void rename_large(const char *from, const char *to)
{
    struct cairn_request get = request_of(CAIRN_GET, from);
    struct cairn_result found;
    get.attributes.form = CAIRN_LARGE;
    need(cairn_call(cairn, &get, &found), "reading the reference");
    need(found.meta.attributes.form != CAIRN_LARGE, "expecting a large value");
    struct cairn_request writes[] = { request_of(CAIRN_PUT, to), request_of(CAIRN_DELETE, from) };
    for (size_t i = 0; i < 2; i++) {
        writes[i].value = found.value;
        writes[i].value_size = found.value_size;
        writes[i].attributes.form = CAIRN_LARGE;
    }
    struct cairn_outcome outcome;
    need(cairn_transact(cairn, &(struct cairn_transaction){ .writes = writes, .write_count = 2 },
                        &outcome),
         "renaming");
    cairn_outcome_free(&outcome);
    cairn_result_free(&found);
}

int main(int argc, char **argv)
{
    bool appends = argc == 7 && strcmp(argv[2], "append") == 0;
    need(!appends && !(argc == 5 && strcmp(argv[2], "rename") == 0), "usage");
    struct cairn_options options = { .endpoints = argv[1], .timeout_ms = TIMEOUT_MS };
    need(cairn_open(&options, &cairn, NULL), "connecting");
    if (appends) {
        append(argv[3], strtoul(argv[4], NULL, 10), strtoul(argv[5], NULL, 10),
               strtoul(argv[6], NULL, 10));
    } else {
        rename_large(argv[3], argv[4]);
    }
    cairn_close(cairn);
    return 0;
}
