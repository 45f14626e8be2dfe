/* The checker's connection to one cluster, whose endpoints are the argument. It is much cheaper
 * than a command for each step. It reads one request from each line, and ends each answer with a
 * line that has the status.
 *
 *   dump                          prints the packed users in hex, and then a line for each record
 *   wipe                          deletes all keys
 *   users HEX                     replaces the packed users
 *   forget NAME                   removes the cluster's record of a backup directory
 *   delete KEY
 *   write KEY OFFSET COUNT SEED   writes COUNT bytes into a value; those before may become a hole
 *
 * Keys must have no spaces. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "client/history/schedules.h"
#include "client/users.h"
#include "fsformat/xattr_list.h"

static struct cairn *cairn;

static int call(enum cairn_verb verb, struct span key, uint32_t form, struct cairn_result *result)
{
    const struct cairn_request request = {
        .verb = verb, .key = key.data, .key_size = key.size, .attributes.form = form
    };
    return cairn_call(cairn, &request, result);
}

/* Prints the key, the keys of its linked inode and extended attributes or "-", and the rest. */
static int print_record(const struct cairn_entry *entry)
{
    const struct cairn_attributes *attributes = &entry->meta.attributes;
    struct cairn_result large = { 0 };
    char inode[CAIRN_CONTENT_KEY_BYTES] = "-", xattrs[XATTR_KEY_BYTES] = "-";
    struct span value = span_of(entry->value, entry->value_size);
    int status = 0;
    if (attributes->form == CAIRN_NAME) {
        cairn_content_key(&entry->meta, inode);
    } else if (attributes->form == CAIRN_LARGE) {
        status = call(CAIRN_GET, span_of(entry->key, entry->key_size), 0, &large);
        value = span_of(large.value, large.value_size);
    }
    if (xattr_id(&entry->meta) != 0) {
        xattr_key(xattr_id(&entry->meta), xattrs);
    }
    printf("%.*s %s %s size=%zu,hash=%" PRIx64 ",mode=%o,uid=%u,gid=%u,mtime=%" PRIu64
           ",expiry=%" PRIu64 "\n",
           (int)entry->key_size, (const char *)entry->key, inode, xattrs, value.size,
           hash_bytes(value.data, value.size), attributes->mode, attributes->uid, attributes->gid,
           attributes->mask & CAIRN_ATTR_MTIME ? attributes->mtime_us : entry->meta.time_us,
           attributes->expires_at_us);
    cairn_result_free(&large);
    return status;
}

static int scan_all(int (*visit)(const struct cairn_entry *entry))
{
    const struct cairn_scan_options options = { .references = true };
    struct cairn_scan *scan = NULL;
    struct cairn_entry entry;
    int status = cairn_scan_open(cairn, &options, &scan);
    while (status == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        status = visit(&entry);
    }
    cairn_scan_close(scan);
    return status;
}

static int dump(void)
{
    struct buf users = { 0 };
    uint64_t version;
    int status = users_read(cairn, false, &users, &version);
    for (size_t i = 0; i < users.size; i++) {
        printf("%02x", users.data[i]);
    }
    putchar('\n');
    buf_fini(&users);
    return status ? status : scan_all(print_record);
}

static int replace_users(const char *hex)
{
    struct buf users = { 0 };
    uint64_t version;
    int status = users_read(cairn, false, &users, &version);
    buf_clear(&users);
    for (; hex[0] && hex[1]; hex += 2) {
        *buf_extend(&users, 1) = (uint8_t)strtoul((char[]){ hex[0], hex[1], 0 }, NULL, 16);
    }
    status = status ? status : users_replace(cairn, buf_span(&users), &version);
    buf_fini(&users);
    return status;
}

static int delete_key(struct span key)
{
    struct cairn_result result;
    int status = call(CAIRN_DELETE, key, 0, &result);
    cairn_result_free(&result);
    return status == CAIRN_NOT_FOUND ? 0 : status;
}

/* The deletes that wipe has collected: first of the files, then of the records that they leave. */
static struct buf doomed[2];

static int collect(const struct cairn_entry *entry)
{
    const struct cairn_request request = { .verb = CAIRN_DELETE,
                                           .key = mem_printf("%.*s", (int)entry->key_size,
                                                             (const char *)entry->key),
                                           .key_size = entry->key_size };
    buf_append(&doomed[*(const char *)entry->key == '.'], &request, sizeof request);
    return 0;
}

/* In a cluster with users, only a transaction's delete removes a list of attributes. */
static int free_number(const struct cairn_request *delete)
{
    const struct cairn_transaction transaction = { .writes = delete, .write_count = 1 };
    struct cairn_outcome outcome;
    int status = cairn_transact(cairn, &transaction, &outcome);
    cairn_outcome_free(&outcome);
    return status;
}

static int wipe(void)
{
    int status = scan_all(collect);
    for (size_t i = 0; i < 2; i++) {
        const struct cairn_request *requests = (void *)doomed[i].data;
        size_t count = doomed[i].size / sizeof *requests;
        struct cairn_result *results = mem_zalloc((count + 1) * sizeof *results);
        (void)cairn_call_many(cairn, requests, count, results);
        for (size_t j = 0; j < count; j++) {
            if (strstr(requests[j].key, ".cairn-xattrs/") != NULL) {
                results[j].status = free_number(&requests[j]);
            }
            status = status || results[j].status == CAIRN_NOT_FOUND ? status : results[j].status;
            cairn_result_free(&results[j]);
            mem_free((void *)requests[j].key);
        }
        mem_free(results);
        buf_fini(&doomed[i]);
    }
    return status;
}

static int write_part(struct span key, uint64_t offset, size_t count, uint64_t seed)
{
    const struct cairn_request put = { .verb = CAIRN_PUT, .key = key.data, .key_size = key.size };
    struct cairn_result old, stored = { 0 };
    struct cairn_content *content = NULL;
    uint8_t *bytes = mem_zalloc(count);
    for (size_t i = 0; i < count; i++) {
        bytes[i] = (uint8_t)hash_u64(seed << 32 | i);
    }
    int status = call(CAIRN_GET, key, CAIRN_LARGE, &old);
    if (status == 0 || status == CAIRN_NOT_FOUND) {
        status = cairn_content_open(cairn, key.data, key.size, status ? NULL : &old, &content);
    }
    status = status ? status : cairn_content_write(content, offset, bytes, count);
    status = status ? status : cairn_content_store(content, &put, &stored);
    cairn_content_close(content);
    cairn_result_free(&old);
    cairn_result_free(&stored);
    mem_free(bytes);
    return status;
}

static uint64_t take_number(char **rest)
{
    CHECK(*rest);
    return strtoull(strsep(rest, " "), NULL, 10);
}

static int answer(char *rest)
{
    const char *verb = strsep(&rest, " \n"), *word = strsep(&rest, " \n");
    if (strcmp(verb, "write") == 0) {
        uint64_t offset = take_number(&rest), count = take_number(&rest);
        return write_part(span_of_string(word), offset, count, take_number(&rest));
    }
    if (strcmp(verb, "forget") == 0) {
        int status = backup_record_forget(cairn, word);
        return status == CAIRN_NOT_FOUND ? 0 : status;
    }
    return strcmp(verb, "dump") == 0     ? dump()
           : strcmp(verb, "wipe") == 0   ? wipe()
           : strcmp(verb, "users") == 0  ? replace_users(word)
           : strcmp(verb, "delete") == 0 ? delete_key(span_of_string(word))
                                         : CAIRN_USAGE;
}

int main(int argc, char **argv)
{
    char line[4096];
    CHECK(argc == 2);
    const struct cairn_options options = { .endpoints = argv[1], .timeout_ms = 60000 };
    const struct cairn_identity identity = { .token = getenv("CAIRN_TOKEN") };
    CHECK(cairn_open(&options, &cairn, NULL) == 0);
    CHECK(cairn_identify(cairn, &identity, NULL) == 0);
    while (fgets(line, sizeof line, stdin)) {
        int status = answer(line);
        printf("= %s\n", status ? cairn_error(status)->text : "ok");
        fflush(stdout);
    }
    cairn_close(cairn);
    return 0;
}
