/* A program against the release's cairn.h: indexes, row locks, tentative snapshots, labels and
 * directory listings. Argument: endpoints. */
#include <cairn.h>
#include <stdio.h>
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

static void use_index(struct cairn *cairn)
{
    struct cairn_index index = { .name = "by_mail",
                                 .prefix = "p/",
                                 .prefix_size = 2,
                                 .fields = { { .type = CAIRN_FIELD_TEXT, .path = "mail" } },
                                 .field_count = 1,
                                 .is_unique = true };
    struct cairn_index_list *list = NULL;
    uint64_t id = 0;
    show("create", cairn_index_create(cairn, &index, &id));
    show("create again", cairn_index_create(cairn, &index, NULL));
    show("enforce", cairn_index_enforce(cairn, id));
    show("validate", cairn_index_validate(cairn, id));
    show("list", cairn_index_list(cairn, &list));
    for (size_t i = 0; list && i < list->count; i++) {
        const struct cairn_index *item = &list->items[i];
        if (item->id == id) {
            printf("%s on %s, valid %d\n", item->name, item->fields[0].path, item->is_valid);
        }
    }
    /* Programs that were compiled for the release step through the items by this size. */
    printf("an index has %zu bytes\n", sizeof index);
    cairn_index_list_free(list);
    show("remove", cairn_index_remove(cairn, id));
}

static void lock_row(struct cairn *cairn)
{
    const struct cairn_row_request request = {
        .owner = 77, .key = "p/a", .key_size = 3, .number = 1, .strength = 3, .wait_ms = 20000
    };
    struct cairn_row_answer answer = { 0 };
    struct cairn_row_call *row_call;
    show("probe", cairn_row_locks_probe(cairn, 30000));
    if (cairn_row_call_start(cairn, &request, &row_call) == 0) {
        show("lock", cairn_row_call_wait(cairn, row_call, &answer));
        cairn_row_call_free(row_call);
    }
    printf("granted %d, deadlock %d\n", answer.token != 0, answer.is_deadlock);
    cairn_row_release(cairn, 77, 0, UINT32_MAX);
}

static void read_tentatively(struct cairn *cairn)
{
    struct cairn_snapshot *snapshot = NULL;
    show("tentative", cairn_snapshot_tentative(cairn, &snapshot));
    call(cairn, "p/a",
         (struct cairn_request){
             .verb = CAIRN_GET, .consistency = CAIRN_SNAPSHOT, .snapshot = snapshot });
    call(cairn, "p/a", (struct cairn_request){ .verb = CAIRN_PUT, .value = "2", .value_size = 1 });
    show("validate after a change", cairn_snapshot_validate(snapshot));
    cairn_snapshot_close(snapshot);
}

static void list_directory(struct cairn *cairn)
{
    const struct cairn_scan_options options = { .prefix = "p/", .prefix_size = 2, .keys_only = 1 };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    if (cairn_scan_directory(cairn, &options, &scan) == 0) {
        while (cairn_scan_next(scan, &entry) == 1) {
            printf("entry %.*s\n", (int)entry.key_size, (const char *)entry.key);
        }
        cairn_scan_close(scan);
    }
}

int main(int argc, char **argv)
{
    const char *const keys[] = { "p/a", "p/d/1", "p/d/2" };
    const struct cairn_options options = { .endpoints = argv[argc - 1], .timeout_ms = 30000 };
    struct cairn *cairn;
    if (cairn_open(&options, &cairn, NULL) != 0) {
        return 1;
    }
    show("label", cairn_label(cairn, "job"));
    show("a label with a blank", cairn_label(cairn, "two words"));
    for (size_t i = 0; i < 3; i++) {
        call(cairn, keys[i], (struct cairn_request){ .verb = CAIRN_PUT });
    }
    use_index(cairn);
    lock_row(cairn);
    read_tentatively(cairn);
    list_directory(cairn);
    for (size_t i = 0; i < 3; i++) {
        call(cairn, keys[i], (struct cairn_request){ .verb = CAIRN_DELETE });
    }
    cairn_close(cairn);
    return 0;
}
