/* Checks what cairn.h says under "File identity", and prints TAP. t/mount/names/185_file_ids.t runs it against
 * a cluster, and as file_ids_fake against the test double, which must behave alike.
 *
 *   file_ids ENDPOINTS basic         ids, notes and directory renames
 *   file_ids ENDPOINTS cluster       hard links, large values and lookups, which the double lacks
 *   file_ids ENDPOINTS kept          the notes of `basic` still exist
 *   file_ids ENDPOINTS restored      a restored copy of those records has no ids
 *   file_ids ENDPOINTS users A B     with the token files of a user who may write pub/ and one who
 *                                    may write pub/ and secret/
 *   file_ids ENDPOINTS row           stores "row" with an id, for t/sql/moves/629_key_changes.t
 *   file_ids ENDPOINTS row-moved     it is now "row2", and another row has its key
 *
 * Exits with 1 if a check fails. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cairn.h"

enum { PENDING = 1, FILES = 24, MIB = 1 << 20, NAME_BYTES = CAIRN_KEY_BYTES_MAX + 1 };
#define HIGH_ID 0x8000000000000123 /* the bit that marks the version of a hard link */

static struct cairn *cairn;
static int checks_run, checks_failed;

static void is(int64_t got, int64_t expected, const char *name)
{
    printf("%s %d - %s\n", got == expected ? "ok" : "not ok", ++checks_run, name);
    if (got != expected) {
        printf("# got %ld, expected %ld (%s)\n", got, expected, cairn_last_error(cairn));
        checks_failed++;
    }
}

static void must(int status)
{
    if (status != 0) {
        fprintf(stderr, "after check %d: %s\n", checks_run, cairn_error(status)->name);
        exit(1);
    }
}

/* --- Requests */

static struct cairn_request request_of(enum cairn_verb verb, const char *key, uint64_t id)
{
    return (struct cairn_request){ .verb = verb, .key = key, .key_size = strlen(key), .id = id };
}

static struct cairn_request if_id(enum cairn_verb verb, const char *key, uint64_t id)
{
    struct cairn_request request = request_of(verb, key, id);
    request.condition = CAIRN_IF_ID;
    return request;
}

static int call(struct cairn_request request)
{
    struct cairn_result result;
    int status = cairn_call(cairn, &request, &result);
    cairn_result_free(&result);
    return status;
}

static int put(const char *key, uint64_t id)
{
    return call(request_of(CAIRN_PUT, key, id));
}

static struct cairn_meta meta_of(const char *key)
{
    struct cairn_request request = request_of(CAIRN_GET_META, key, 0);
    struct cairn_result result;
    must(cairn_call(cairn, &request, &result));
    return result.meta;
}

static uint64_t id_of(const char *key)
{
    struct cairn_meta meta = meta_of(key);
    return cairn_file_id(key, strlen(key), &meta);
}

static int await(const int *status)
{
    while (*status == PENDING) {
        poll(&(struct pollfd){ .fd = cairn_fd(cairn), .events = POLLIN }, 1,
             cairn_timeout_ms(cairn));
        cairn_step(cairn);
    }
    return *status;
}

static void on_status(void *arg, int status)
{
    *(int *)arg = status;
}

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    *(int *)arg = outcome->status;
}

static int transact(struct cairn_transaction transaction)
{
    int status = PENDING;
    int refusal = cairn_submit_transaction(cairn, &transaction, on_outcome, &status);
    return refusal != 0 ? refusal : await(&status);
}

static int check_ids(void)
{
    int status = PENDING;
    must(cairn_check_ids(cairn, on_status, &status));
    return await(&status);
}

/* Returns the new key, or the name of the error. */
static const char *follow(const char *key, uint64_t id, const uint64_t *ancestors, size_t count)
{
    static char text[NAME_BYTES];
    struct cairn_request request = request_of(CAIRN_FOLLOW, key, id);
    struct cairn_result result;
    request.ancestors = ancestors;
    request.ancestor_count = count;
    if (cairn_call(cairn, &request, &result) != 0) {
        snprintf(text, sizeof text, "%s", cairn_error(result.status)->name);
    } else {
        snprintf(text, sizeof text, "%.*s", (int)result.value_size, (const char *)result.value);
    }
    cairn_result_free(&result);
    return text;
}

static bool is_at(const char *key, uint64_t id)
{
    struct cairn_request request = request_of(CAIRN_FOLLOW, key, id);
    struct cairn_result result;
    bool is_there = cairn_call(cairn, &request, &result) == CAIRN_NOT_FOUND && result.existed;
    cairn_result_free(&result);
    return is_there;
}

static void is_text(const char *got, const char *expected, const char *name)
{
    is(strcmp(got, expected) == 0, true, name);
    if (strcmp(got, expected) != 0) {
        printf("# got %s, expected %s\n", got, expected);
    }
}

static int create(const char *key, const uint64_t *ancestors, size_t count)
{
    struct cairn_request request = request_of(CAIRN_PUT, key, 77);
    request.condition = CAIRN_IF_ABSENT;
    request.ancestors = ancestors;
    request.ancestor_count = count;
    return call(request);
}

static int rename_file(const char *from, const char *to, uint64_t id)
{
    struct cairn_request writes[] = { request_of(CAIRN_PUT, to, id),
                                      if_id(CAIRN_DELETE, from, id) };
    struct cairn_move move = { id, from, to, strlen(from), strlen(to), NULL, 0 };
    return transact((struct cairn_transaction){
        .writes = writes, .write_count = 2, .moves = &move, .move_count = 1 });
}

/* `intruder`, unless NULL, is created between the scan and the transaction. */
static int rename_directory(const char *from, const char *to, const char *intruder)
{
    static char keys[2 * FILES][NAME_BYTES];
    static struct cairn_request writes[2 * FILES];
    struct cairn_move move = { id_of(from), from, to, strlen(from), strlen(to), NULL, 0 };
    struct cairn_scan_options options = {
        .prefix = from, .prefix_size = move.from_size, .meta_only = true, .references = true
    };
    struct cairn_scan *scan;
    struct cairn_range *range;
    struct cairn_entry entry;
    size_t count = 0;
    must(cairn_range_open(cairn, from, move.from_size, &range));
    must(cairn_scan_open(cairn, &options, &scan));
    for (; cairn_scan_next(scan, &entry) == 1; count += 2) {
        must(cairn_range_add(cairn, range, &entry));
        snprintf(keys[count], NAME_BYTES, "%.*s", (int)entry.key_size, (const char *)entry.key);
        snprintf(keys[count + 1], NAME_BYTES, "%s%.*s", to, (int)(entry.key_size - move.from_size),
                 (const char *)entry.key + move.from_size);
        writes[count] = request_of(CAIRN_DELETE, keys[count], 0);
        writes[count + 1] = request_of(CAIRN_PUT, keys[count + 1],
                                       cairn_file_id(entry.key, entry.key_size, &entry.meta));
    }
    cairn_scan_close(scan);
    must(intruder ? put(intruder, 0) : 0);
    const struct cairn_range *ranges[] = { range };
    int status = transact((struct cairn_transaction){ .writes = writes,
                                                      .write_count = count,
                                                      .ranges = ranges,
                                                      .range_count = 1,
                                                      .moves = &move,
                                                      .move_count = 1 });
    cairn_range_free(range);
    return status;
}

/* --- Checks */

static void check_stored_ids(void)
{
    struct cairn_request write = request_of(CAIRN_PUT, "file", HIGH_ID);
    write.ctime_us = 1234;
    must(call(write));
    is(meta_of("file").id == HIGH_ID, true, "a put stores the id");
    is((int64_t)meta_of("file").ctime_us, 1234, "and the change time");
    is(meta_of("file").attributes.mask & ~(uint32_t)CAIRN_ATTR_MTIME, 0, "which are no attributes");
    must(put("file", 0));
    is(meta_of("file").id == HIGH_ID, true, "an overwrite keeps the id");
    is((int64_t)meta_of("file").ctime_us, 0, "but not the change time");
    is(call(if_id(CAIRN_PUT, "file", 5)), CAIRN_CONDITION_FAILED, "a put for another id fails");
    is(call(if_id(CAIRN_SETATTR, "file", 5)), CAIRN_CONDITION_FAILED, "as does a setattr");
    is(call(if_id(CAIRN_DELETE, "file", 5)), CAIRN_CONDITION_FAILED, "and a delete");
    is(call(if_id(CAIRN_PUT, "absent", 5)), CAIRN_CONDITION_FAILED, "and a put to an absent key");
    is(call(if_id(CAIRN_PUT, "file", 0)), CAIRN_USAGE, "the id 0 is refused");
    is(call(if_id(CAIRN_PUT, "file", HIGH_ID)), 0, "a put for the right id succeeds");
    struct cairn_check check = { .key = "file", .key_size = 4, .condition = CAIRN_IF_ID, .id = 5 };
    struct cairn_transaction checking = { .checks = &check, .check_count = 1 };
    is(transact(checking), CAIRN_CONDITION_FAILED, "a transaction checks the id");
    check.id = HIGH_ID;
    is(transact(checking), 0, "and accepts the right one");
    write = request_of(CAIRN_PUT, "file", 0);
    write.attributes.mask = CAIRN_ATTR_FLAGS;
    must(call(write));
    is((int64_t)meta_of("file").id, 0, "a put with flags and no id removes the id");
}

static void check_derived_ids(void)
{
    must(put("plain", 0));
    uint64_t first = id_of("plain");
    must(put("plain", 0));
    uint64_t id = id_of("plain");
    is((int64_t)meta_of("plain").id, 0, "a plain key stores no id");
    is(id != first, true, "and has another one after an overwrite");
    is(call(if_id(CAIRN_SETATTR, "plain", id)), 0, "a condition accepts a derived id");
    is(meta_of("plain").id == id, true, "and stores it");
    struct cairn_request write = request_of(CAIRN_PUT, "moded", 0);
    write.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 };
    must(call(write));
    id = id_of("moded");
    must(put("moded", 0));
    is(id_of("moded") == id, true, "a file with a mode keeps its derived id when overwritten");
}

static void check_file_notes(void)
{
    must(put("log", 11));
    is_text(follow("log", 11, NULL, 0), "ERR_NOT_FOUND", "there is no note before a rename");
    is(rename_file("log", "log.1", 12), CAIRN_CONDITION_FAILED, "a rename of another file fails");
    is_text(follow("log", 12, NULL, 0), "ERR_NOT_FOUND", "and leaves no note");
    is(rename_file("log", "log.1", 11), 0, "a file is renamed");
    is_text(follow("log", 11, NULL, 0), "log.1", "its note has the new key");
    is_text(follow("log", 12, NULL, 0), "ERR_NOT_FOUND", "only for that id");
    must(rename_file("log.1", "log", 11));
    is_text(follow("log", 11, NULL, 0), "ERR_NOT_FOUND", "renaming back removes the note");
    is_text(follow("log.1", 11, NULL, 0), "log", "and leaves another one");
    is(is_at("log", 11), true, "without a note, the answer says that the file is at its key");
    is(is_at("log", 12) || is_at("absent", 11), false, "and not that another one is");
    is(rename_file("log", "log/", 11), CAIRN_USAGE, "a file cannot become a directory");
}

static void check_directory_notes(void)
{
    const uint64_t ids[] = { 21, 22 }, others[] = { 23, 22 };
    must(put("a/", 21));
    must(put("a/b/", 22));
    must(create("a/b/f", ids, 2));
    is(rename_directory("a/", "d/", "a/late"), CAIRN_CONDITION_FAILED,
       "a create makes a rename fail that has not seen it");
    is(rename_directory("a/", "d/", NULL), 0, "a directory is renamed");
    is((int64_t)id_of("d/b/f"), 77, "with the ids that its scan returned");
    int refused = 0;
    for (int i = 0; i < FILES; i++) {
        char key[NAME_BYTES];
        snprintf(key, sizeof key, "a/b/new%d", i);
        refused += create(key, ids, 2) == CAIRN_MOVED;
    }
    is(refused, FILES, "every partition refuses creates in the old directory");
    struct cairn_request writes[] = { request_of(CAIRN_PUT, "x", 0),
                                      request_of(CAIRN_PUT, "a/b/g", 0) };
    writes[1].ancestors = ids;
    writes[1].ancestor_count = 2;
    is(transact((struct cairn_transaction){ .writes = writes, .write_count = 2 }), CAIRN_MOVED,
       "also in a transaction");
    is_text(follow("a/b/g", 0, ids, 2), "d/b/g", "the note leads to the new key");
    is_text(follow("a/", 21, NULL, 0), "d/", "also for the directory itself");
    is(create("a/g", others, 1), 0, "another directory of that name is not affected");
    must(call(request_of(CAIRN_DELETE, "a/g", 0)));
    must(rename_directory("d/", "a/", NULL));
    is(create("a/b/g", ids, 2), 0, "renaming back removes the note");

    must(put("c/", 23));
    must(rename_directory("a/b/", "c/b/", NULL));
    must(rename_directory("a/", "e/", NULL));
    is_text(follow("a/b/g", 0, ids, 2), "c/b/g", "the innermost note wins");
    must(rename_directory("c/", "a/", NULL));
    is(create("a/b/h", others, 2), 0, "a directory that returns with its parent loses its note");

    struct cairn_move move = { 21, "e/", "f/", 2, 2, NULL, 0 };
    is(transact((struct cairn_transaction){
           .writes = writes, .write_count = 1, .moves = &move, .move_count = 1 }),
       CAIRN_USAGE, "the move of a directory needs a range");
    char key[NAME_BYTES] = "long/";
    memset(key + 5, 'k', CAIRN_KEY_BYTES_MAX - 5);
    must(put("long/", 24));
    must(rename_directory("long/", "longer/", NULL));
    is_text(follow(key, 0, &(uint64_t){ 24 }, 1), "ERR_KEY_TOO_LONG", "a new key may be too long");
}

static void check_kept_notes(void)
{
    is_text(follow("log.1", 11, NULL, 0), "log", "the note of a file is still there");
    is(create("a/z", &(uint64_t){ 21 }, 1), CAIRN_MOVED, "and that of a directory");
}

#ifndef FAKE
static void on_result(void *arg, struct cairn_result *result)
{
    *(int *)arg = result->status;
}

static int link_file(const char *key, const char *name)
{
    struct cairn_linking linking = {
        .key = key, .key_size = strlen(key), .name = name, .name_size = strlen(name)
    };
    int status = PENDING;
    must(cairn_submit_link(cairn, &linking, on_result, &status));
    return await(&status);
}

static void check_hard_links(void)
{
    must(put("one", HIGH_ID));
    is(link_file("one", "one"), CAIRN_EXISTS, "a file cannot be linked to its own key");
    must(link_file("one", "two"));
    must(link_file("two", "three"));
    is(id_of("one") == HIGH_ID && id_of("three") == HIGH_ID, true, "hard links keep the file's id");
    struct cairn_request own = request_of(CAIRN_GET_META, "three", 0);
    struct cairn_result result;
    char inode[CAIRN_CONTENT_KEY_BYTES];
    own.attributes.form = CAIRN_NAME;
    must(cairn_call(cairn, &own, &result));
    is(result.meta.id == HIGH_ID, true, "a link's own record has a copy");
    cairn_content_key(&result.meta, inode);
    is_text(follow("one", HIGH_ID, NULL, 0), inode, "the first link leaves a note to the inode");
    is(call(if_id(CAIRN_PUT, "two", 5)), CAIRN_CONDITION_FAILED, "a put checks the inode's id");
    is(call(if_id(CAIRN_PUT, "two", HIGH_ID)), 0, "and accepts the right one");
    is(call(if_id(CAIRN_DELETE, "two", 5)), CAIRN_CONDITION_FAILED, "so does a delete");
    is(call(if_id(CAIRN_DELETE, "two", HIGH_ID)), 0, "which then removes the link");
    struct cairn_request write = if_id(CAIRN_DELETE, "three", 5);
    struct cairn_transaction deleting = { .writes = &write, .write_count = 1 };
    is(transact(deleting), CAIRN_CONDITION_FAILED, "and a transaction");
    write.id = HIGH_ID;
    is(transact(deleting), 0, "which removes another one");
    must(call(request_of(CAIRN_DELETE, "one", 0)));
    is(call(request_of(CAIRN_GET, inode, 0)), CAIRN_NOT_FOUND, "the count has stayed right");
    must(put("bare", 0));
    uint64_t id = id_of("bare");
    must(link_file("bare", "bare2"));
    is(id_of("bare2") == id, true, "the first link stores a derived id");
}

static void on_looked(void *arg, int status, const struct cairn_look *found)
{
    *(int *)arg = status != 0 ? status : found->has_key && found->key.id == 31 ? 0 : CAIRN_FAILED;
}

static void check_large_values(void)
{
    static char bytes[9 * MIB];
    struct cairn_content *content;
    struct cairn_result result;
    struct cairn_request write = request_of(CAIRN_PUT, "a/large", 31);
    must(cairn_content_open(cairn, write.key, write.key_size, NULL, &content));
    memset(bytes, 1, sizeof bytes);
    must(cairn_content_write(content, 0, bytes, sizeof bytes));
    write.ancestors = &(uint64_t){ 21 };
    write.ancestor_count = 1;
    is(cairn_content_store(content, &write, &result), CAIRN_MOVED, "a large value meets a note");
    write.ancestor_count = 0;
    is(cairn_content_store(content, &write, &result), 0, "and is stored without ancestors");
    is(meta_of("a/large").attributes.form, CAIRN_LARGE, "in chunks");
    is((int64_t)id_of("a/large"), 31, "with its id");
    must(cairn_content_write(content, sizeof bytes, "more", 4));
    write = if_id(CAIRN_PUT, "a/large", 32);
    is(cairn_content_store(content, &write, &result), CAIRN_CONDITION_FAILED,
       "an append checks the id");
    cairn_content_close(content);
    int status = CAIRN_UNAVAILABLE;
    for (int i = 0; i < 1000 && status != 0 && status != CAIRN_FAILED; i++) {
        struct cairn_looking *looking;
        status = PENDING;
        int refusal = cairn_look(cairn, "a/large", 7, on_looked, &status, &looking);
        status = refusal != 0 ? refusal : await(&status);
        cairn_run(cairn, status != 0 ? 10000 : 0); /* a lookup may fail while the index is built */
    }
    is(status, 0, "a lookup returns the id");
}

static struct cairn *open_as(const char *endpoints, const char *token_file)
{
    struct cairn *handle;
    must(cairn_open(&(struct cairn_options){ .endpoints = endpoints }, &handle, NULL));
    must(cairn_identify(handle, &(struct cairn_identity){ .token_file = token_file }, NULL));
    return handle;
}

static void check_users(struct cairn *weak, struct cairn *strong)
{
    cairn = strong;
    must(put("pub/f", 41));
    must(put("pub/d/", 42));
    must(rename_file("pub/f", "secret/f", 41));
    must(rename_directory("pub/d/", "secret/d/", NULL));
    is_text(follow("pub/f", 41, NULL, 0), "secret/f", "a user who may read the new key follows");
    cairn = weak;
    is_text(follow("pub/f", 41, NULL, 0), "ERR_NOT_FOUND", "another user does not learn it");
    is_text(follow("pub/d/", 42, NULL, 0), "ERR_NOT_FOUND", "nor the new name of a directory");
    is_text(follow("secret/f", 41, NULL, 0), "ERR_DENIED", "and may not ask about hidden keys");
    struct cairn_request write = request_of(CAIRN_PUT, "pub/g", 43);
    struct cairn_move move = { 43, "pub/g", "secret/g", 5, 8, NULL, 0 };
    struct cairn_transaction forging = {
        .writes = &write, .write_count = 1, .moves = &move, .move_count = 1
    };
    is(transact(forging), CAIRN_DENIED, "a note needs the right to write its new key");
    move = (struct cairn_move){ 43, "secret/g", "pub/g", 8, 5, NULL, 0 };
    is(transact(forging), CAIRN_DENIED, "and its old key");
    must(put("pub/g", 43));
    is(link_file("pub/g", "pub/h"), 0, "such a user may make a hard link");
    is((int64_t)id_of("pub/h"), 43, "which keeps the id");
    cairn_close(weak);
    cairn_close(strong);
}
#endif

int main(int argc, char **argv)
{
    if (argc < 3) {
        fprintf(stderr, "usage: file_ids ENDPOINTS MODE\n");
        return 2;
    }
    struct cairn *own;
    must(cairn_open(&(struct cairn_options){ .endpoints = argv[1], .timeout_ms = 30000 }, &own,
                    NULL));
    cairn = own;
    if (strcmp(argv[2], "basic") == 0) {
        is(check_ids(), 0, "the cluster has ids");
        check_stored_ids();
        check_derived_ids();
        check_file_notes();
        check_directory_notes();
    } else if (strcmp(argv[2], "kept") == 0) {
        check_kept_notes();
    } else if (strcmp(argv[2], "row") == 0) {
        is(put("row", 51), 0, "a row with an id is stored");
    } else if (strcmp(argv[2], "row-moved") == 0) {
        is((int64_t)meta_of("row2").id, 51, "the row has kept its id");
        is((int64_t)meta_of("row").id, 0, "the row in its place does not share it");
        is_text(follow("row", 51, NULL, 0), "row2", "a note leads to it");
    } else if (strcmp(argv[2], "restored") == 0) {
        is((int64_t)(meta_of("log").id | meta_of("a/large").id), 0, "no id was restored");
    }
#ifndef FAKE
    if (strcmp(argv[2], "cluster") == 0) {
        check_hard_links();
        check_large_values();
    } else if (strcmp(argv[2], "users") == 0 && argc == 5) {
        check_users(open_as(argv[1], argv[3]), open_as(argv[1], argv[4]));
    }
#endif
    cairn_close(own);
    printf("1..%d\n", checks_run);
    return checks_failed > 0 || checks_run == 0;
}
