/* A program against the release's cairn.h: history, named snapshots, undo and file ids. Argument:
 * endpoints. */
#include <cairn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static uint64_t manage(struct cairn *cairn, enum cairn_history_verb verb, const char *name)
{
    struct cairn_history_request request = {
        .verb = verb, .prefix = "p/", .prefix_size = 2, .name = name
    };
    struct cairn_history_report *report = NULL;
    request.keep_us = verb == CAIRN_HISTORY_KEEP ? 3600ULL * 1000 * 1000 : 0;
    printf("history %d: %s\n", verb,
           cairn_error(cairn_history_call(cairn, &request, &report))->name);
    uint64_t time = report ? report->time : 0;
    free(report);
    return time;
}

/* Returns the key's file id. */
static uint64_t call(struct cairn *cairn, const char *key, struct cairn_request request)
{
    struct cairn_result result;
    request.key = key;
    request.key_size = strlen(key);
    int status = cairn_call(cairn, &request, &result);
    printf("%s %s %.*s\n", key, cairn_error(status)->name, (int)result.value_size,
           result.value ? (const char *)result.value : "");
    uint64_t id = result.meta.id;
    cairn_result_free(&result);
    return id;
}

static void rename_file(struct cairn *cairn, uint64_t id)
{
    struct cairn_request writes[] = {
        { .verb = CAIRN_PUT,
          .key = "p/b",
          .key_size = 3,
          .value = "one",
          .value_size = 3,
          .id = id },
        { .verb = CAIRN_DELETE, .key = "p/a", .key_size = 3 },
    };
    struct cairn_move move = { .id = id, .from = "p/a", .from_size = 3, .to = "p/b", .to_size = 3 };
    struct cairn_transaction transaction = {
        .writes = writes, .write_count = 2, .moves = &move, .move_count = 1, .claim = "test:mover"
    };
    struct cairn_outcome outcome;
    printf("rename %s\n", cairn_error(cairn_transact(cairn, &transaction, &outcome))->name);
    cairn_outcome_free(&outcome);
}

static void show_log(struct cairn *cairn, uint64_t since)
{
    struct cairn_log_options options = { .key = "p/b", .key_size = 3, .since = since };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    if (cairn_log_open(cairn, &options, &log) != 0) {
        return;
    }
    while (cairn_log_next(log, &entry) == 1) {
        printf("log %s from %.*s by %s\n", cairn_log_kind_name(entry.kind),
               (int)entry.other_key_size, (const char *)entry.other_key, entry.claim);
    }
    cairn_log_close(log);
}

static void undo(struct cairn *cairn, uint64_t to)
{
    struct cairn_undo_options options = { .prefix = "p/", .prefix_size = 2, .to = to };
    struct cairn_undo_report *report;
    printf("undo %s\n", cairn_error(cairn_undo(cairn, &options, &report))->name);
    for (size_t i = 0; report && i < report->item_count; i++) {
        const struct cairn_undo_item *item = &report->items[i];
        printf("%s %.*s\n", cairn_log_kind_name(item->action), (int)item->key_size,
               (const char *)item->key);
    }
    /* Programs that were compiled for the release step through the items by this size. */
    printf("an item has %zu bytes\n", sizeof *report->items);
    free(report);
}

int main(int argc, char **argv)
{
    const struct cairn_request get = { .verb = CAIRN_GET };
    struct cairn *cairn;
    struct cairn_snapshot *past;
    if (cairn_open(&(struct cairn_options){ .endpoints = argv[argc - 1] }, &cairn, NULL)) {
        return 1;
    }
    manage(cairn, CAIRN_HISTORY_KEEP, NULL);
    call(cairn, "p/a",
         (struct cairn_request){ .verb = CAIRN_PUT, .value = "one", .value_size = 3, .id = 77 });
    uint64_t time = manage(cairn, CAIRN_HISTORY_SNAPSHOT_CREATE, "program");
    rename_file(cairn, 77);
    printf("id %llu\n", (unsigned long long)call(cairn, "p/b", get));
    if (cairn_snapshot_open_at(cairn, "program", &past) != 0) {
        return 1;
    }
    call(cairn, "p/a",
         (struct cairn_request){
             .verb = CAIRN_GET, .consistency = CAIRN_SNAPSHOT, .snapshot = past });
    cairn_snapshot_close(past);
    show_log(cairn, time);
    undo(cairn, time);
    call(cairn, "p/a", get);
    call(cairn, "p/b", get);
    call(cairn, "p/a", (struct cairn_request){ .verb = CAIRN_DELETE });
    manage(cairn, CAIRN_HISTORY_SNAPSHOT_REMOVE, "program");
    manage(cairn, CAIRN_HISTORY_STOP, NULL);
    cairn_close(cairn);
    return 0;
}
