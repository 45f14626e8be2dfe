/* A program against the release's cairn.h: a handle without a timeout, the admin requests for more
 * replicas, and an undo that would separate an SQLite database from its log. Argument: endpoints. */
#include <cairn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void show(const char *what, int status)
{
    printf("%s: %s\n", what, cairn_error(status)->name);
}

static void call(struct cairn *cairn, const char *key, struct cairn_request request)
{
    struct cairn_result result;
    request.key = key;
    request.key_size = strlen(key);
    show(key, cairn_call(cairn, &request, &result));
    cairn_result_free(&result);
}

static void put_page(struct cairn *cairn, const char *key, const char *magic, char filling)
{
    char page[4096];
    memset(page, filling, sizeof page);
    strcpy(page, magic);
    call(cairn, key,
         (struct cairn_request){ .verb = CAIRN_PUT,
                                 .value = page,
                                 .value_size = sizeof page,
                                 .attributes = { .mask = CAIRN_ATTR_MODE, .mode = 0644 } });
}

/* Returns the commit time of a new snapshot. */
static uint64_t change_snapshot(struct cairn *cairn, enum cairn_history_verb verb)
{
    const struct cairn_history_request request = {
        .verb = verb, .prefix = "p/", .prefix_size = 2, .name = "program"
    };
    struct cairn_history_report *report = NULL;
    show("snapshot", cairn_history_call(cairn, &request, &report));
    uint64_t time = report ? report->time : 0;
    free(report);
    return time;
}

static void undo_database(struct cairn *cairn)
{
    struct cairn_undo_options options = { .key = "p/db", .key_size = 4 };
    struct cairn_undo_report *report = NULL;
    put_page(cairn, "p/db", "SQLite format 3", 1);
    options.to = change_snapshot(cairn, CAIRN_HISTORY_SNAPSHOT_CREATE);
    put_page(cairn, "p/db", "SQLite format 3", 2);
    put_page(cairn, "p/db-wal", "\x37\x7f\x06\x82", 2);
    show("undo", cairn_undo(cairn, &options, &report));
    for (size_t i = 0; report && i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        printf("%.*s: conflict %d, cause %d\n", (int)item->key_size, (const char *)item->key,
               item->is_conflict, item->cause);
    }
    free(report);
    change_snapshot(cairn, CAIRN_HISTORY_SNAPSHOT_REMOVE);
    call(cairn, "p/db", (struct cairn_request){ .verb = CAIRN_DELETE });
    call(cairn, "p/db-wal", (struct cairn_request){ .verb = CAIRN_DELETE });
}

static void change_replicas(struct cairn *cairn, const char *count, enum cairn_node_change change)
{
    char *text = NULL;
    int status = cairn_change_node(cairn, count, change, &text);
    printf("%s replicas: %s\n", count, cairn_error(status)->name);
    free(text);
}

int main(int argc, char **argv)
{
    const struct cairn_options options = { .endpoints = argv[argc - 1], .timeout_ms = UINT32_MAX };
    struct cairn *cairn;
    if (cairn_open(&options, &cairn, NULL) != 0) {
        return 1;
    }
    /* Programs that were compiled for the release contain these numbers. */
    printf("causes %d %d %d, requests %d %d\n", CAIRN_CAUSE_DIRECTORY_MOVED,
           CAIRN_CAUSE_DATABASE_OPEN, CAIRN_CAUSE_DATABASE_LOG, CAIRN_REPLICAS_PLAN,
           CAIRN_REPLICAS_RAISE);
    undo_database(cairn);
    change_replicas(cairn, "3", CAIRN_REPLICAS_PLAN);
    change_replicas(cairn, "5", CAIRN_REPLICAS_RAISE); /* there are only three nodes */
    cairn_close(cairn);
    return 0;
}
