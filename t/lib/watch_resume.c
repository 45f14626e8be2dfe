/* watch_resume ENDPOINTS: saves a watch's token whenever the watch has nothing to report, until it
 * reports a value in chunks, which it must fetch first. A second watch resumes from the last saved
 * token and must report that value too. Exits with 0 if it does. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cairn.h"
#include "client/large/content_local.h"

enum { VALUE_BYTES = CAIRN_CHANGE_VALUE_BYTES_MAX, WAIT_MS = 60 * 1000 };

static const char key[] = "watch-resume";

static void require(bool holds, const char *what)
{
    if (!holds) {
        fprintf(stderr, "watch_resume: failed to %s\n", what);
        exit(1);
    }
}

static struct cairn_watch *start_watch(struct cairn *cairn, const char *since)
{
    struct cairn_watch_options options = { .key = key, .key_size = strlen(key), .since = since };
    struct cairn_watch *watch;
    struct cairn_change change;
    require(cairn_watch_open(cairn, &options, &watch) == 0, "open a watch");
    require(cairn_watch_next(watch, &change, WAIT_MS) == 1 && change.kind == CAIRN_CHANGE_READY,
            "start a watch");
    return watch;
}

static void put_large_value(struct cairn *cairn)
{
    static char value[VALUE_BYTES];
    struct cairn_request put = { .verb = CAIRN_PUT };
    struct cairn_content *content;
    struct cairn_result result;
    require(cairn_content_open(cairn, key, strlen(key), NULL, &content) == 0, "open a content");
    content_local_prefer_chunks(content);
    require(cairn_content_write(content, 0, value, sizeof value) == 0 &&
                cairn_content_store(content, &put, &result) == 0,
            "put the value");
    cairn_content_close(content);
    cairn_result_free(&result);
}

int main(int argc, char **argv)
{
    require(argc == 2, "find the endpoints in the arguments");
    struct cairn_options options = { .endpoints = argv[1], .timeout_ms = WAIT_MS };
    struct cairn *cairn;
    char error[256];
    require(cairn_open(&options, &cairn, error) == 0, "connect");

    struct cairn_watch *first = start_watch(cairn, NULL);
    char *saved = strdup(cairn_watch_token(first));
    put_large_value(cairn);
    struct cairn_change change;
    int status;
    while ((status = cairn_watch_next(first, &change, 0)) == 0) {
        free(saved);
        saved = strdup(cairn_watch_token(first));
    }
    require(status == 1 && change.value_size == VALUE_BYTES, "see the value");
    require(change.meta.attributes.form == CAIRN_LARGE, "store the value in chunks");
    cairn_watch_close(first);

    struct cairn_watch *second = start_watch(cairn, saved);
    require(cairn_watch_next(second, &change, WAIT_MS) == 1 && change.value_size == VALUE_BYTES,
            "see the value after resuming");
    cairn_watch_close(second);
    cairn_close(cairn);
    free(saved);
    return 0;
}
