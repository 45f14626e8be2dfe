/* Reads and states the stamps of records (base/stamp.h), as a mount does.
 *
 *   stamps ENDPOINTS show KEY              prints the stamp, and fails unless a scan has the same
 *   stamps ENDPOINTS put KEY STAMP         stores standard input as a file, and keeps the key's id
 *   stamps ENDPOINTS setattr KEY STAMP     states only the stamp
 *   stamps ENDPOINTS copy KEY              puts the value and the attributes back, as it read them
 *   stamps ENDPOINTS report KEY            reports once that it still writes the file
 *
 * STAMP is decimal. Exits with 1 if a request fails. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "client/file_access.h"
#include "client/files/record_stamp.h"
#include "client/mounts/reporter.h"

static struct cairn *cairn;

static void must(int status)
{
    if (status != 0) {
        fprintf(stderr, "%s: %s\n", cairn_error(status)->name, cairn_last_error(cairn));
        exit(1);
    }
}

static void show(const char *key, const struct cairn_meta *meta)
{
    struct cairn_scan_options options = { .prefix = key, .prefix_size = strlen(key) };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    must(cairn_scan_open(cairn, &options, &scan));
    must(cairn_scan_next(scan, &entry) == 1 ? 0 : CAIRN_NOT_FOUND);
    must(record_stamp(&entry.meta.attributes) == record_stamp(&meta->attributes) ? 0 : CAIRN_CORRUPT);
    cairn_scan_close(scan);
    printf("%u\n", record_stamp(&meta->attributes));
}

static void report(uint64_t id)
{
    struct reporter_facts facts = {
        .host = "", .mount_point = "", .rescue_directory = "", .unfinished = &id, .unfinished_count = 1
    };
    uint64_t silence_ms;
    must(cairn_check_writer(cairn, id, &silence_ms));
    struct reporter *reporter = reporter_open(cairn, id);
    reporter_send(reporter, &facts);
    must(cairn_check_writer(cairn, id, &silence_ms)); /* follows the report on the only link */
    _Exit(0); /* without a farewell */
}

int main(int argc, char **argv)
{
    static char value[CAIRN_VALUE_BYTES_MAX];
    char error[512];
    if (argc < 4 || cairn_open(&(struct cairn_options){ .endpoints = argv[1] }, &cairn, error)) {
        return 2;
    }
    file_access_show_stamps(cairn);
    const char *action = argv[2], *key = argv[3];
    struct cairn_request request = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    struct cairn_result found, written = { 0 };
    int status = cairn_call(cairn, &request, &found);
    must(status == CAIRN_NOT_FOUND ? 0 : status);
    request.id = status == 0 ? cairn_file_id(key, strlen(key), &found.meta) : hash_bytes(key, strlen(key));
    request.verb = strcmp(action, "setattr") == 0 ? CAIRN_SETATTR : CAIRN_PUT;
    if (strcmp(action, "show") == 0) {
        show(key, &found.meta);
    } else if (strcmp(action, "report") == 0) {
        report(request.id);
    } else if (strcmp(action, "copy") == 0) {
        request.value = found.value;
        request.value_size = found.value_size;
        request.attributes = found.meta.attributes;
        must(cairn_call(cairn, &request, &written));
    } else if (argc == 5) {
        if (request.verb == CAIRN_PUT) {
            request.value = value;
            request.value_size = fread(value, 1, sizeof value, stdin);
            request.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0644 };
        }
        record_stamp_state(&request.attributes, (uint32_t)strtoul(argv[4], NULL, 10));
        must(cairn_call(cairn, &request, &written));
    }
    cairn_result_free(&found);
    cairn_result_free(&written);
    cairn_close(cairn);
    return 0;
}
