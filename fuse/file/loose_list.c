/* See loose_list.h. A rewrite reads the list, and puts it on the condition that it is unchanged. Its
 * requests have no deadline, so they end with an outage, however long that lasts. */
#include "loose_list.h"

#include <string.h>

#include "base/mem.h"
#include "fsformat/xattr_list.h"
#include "fuse/inode/meta.h"
#include "fuse/op/claim.h"
#include "fuse/sys/host.h"

#define REWRITE_EVERY_US (3600ull * 1000 * 1000)

struct loose_list {
    struct cairn *cairn;
    uint32_t number;
    struct buf copy;
    uint64_t written_us; /* by the wall clock, which also runs while the host is suspended */
    struct claim claim;
    bool is_rewriting;
    bool is_forgotten; /* no data points to it, so the end of the rewrite frees it */
};

static bool lacks_record(const struct data *data)
{
    return data != NULL && (data_is_unstored(data) || data_is_local(data));
}

/* Returns the number of the file's list if that is loose, and otherwise 0. */
static uint32_t loose_number(const struct data *data)
{
    if (!lacks_record(data)) {
        return 0;
    }
    struct cairn_meta meta = data->meta;
    data_merge_attributes(&meta.attributes, &data->changes.attributes);
    return xattr_id(&meta);
}

static bool is_due(const struct loose_list *list)
{
    return clock_host_us() - list->written_us >= REWRITE_EVERY_US; /* also after a step back */
}

static void free_if_unused(struct loose_list *list)
{
    if (list->is_forgotten && !list->is_rewriting) {
        buf_fini(&list->copy);
        mem_free(list);
    }
}

void loose_list_forget(struct data *data)
{
    if (data->loose_list != NULL) {
        data->loose_list->is_forgotten = true;
        free_if_unused(data->loose_list);
        data->loose_list = NULL;
    }
}

static struct loose_list *get_list(struct data *data, uint32_t number)
{
    if (data->loose_list == NULL || data->loose_list->number != number) {
        loose_list_forget(data);
        data->loose_list = MEM_NEW(struct loose_list);
        data->loose_list->cairn = data->mount->cairn;
        data->loose_list->number = number;
        data->loose_list->written_us = clock_host_us();
    }
    return data->loose_list;
}

void loose_list_note(struct data *data, uint32_t number, struct span list)
{
    if (lacks_record(data)) {
        struct loose_list *loose = get_list(data, number);
        buf_clear(&loose->copy);
        buf_append_span(&loose->copy, list);
        loose->written_us = clock_host_us();
    }
}

struct span loose_list_peek(const struct data *data, uint32_t number)
{
    bool has_copy =
        loose_number(data) == number && data->loose_list && data->loose_list->number == number;
    return has_copy ? buf_span(&data->loose_list->copy) : span_of(NULL, 0);
}

/* --- Rewriting */

static void end_rewrite(struct loose_list *list)
{
    list->is_rewriting = false;
    free_if_unused(list);
}

static void submit(struct loose_list *list, struct cairn_request request, cairn_done done)
{
    char key[XATTR_KEY_BYTES];
    xattr_key(list->number, key);
    request.key = key;
    request.key_size = strlen(key);
    request.timeout_ms = UINT32_MAX;
    list->is_rewriting = true;
    if (cairn_submit(list->cairn, &request, done, list, NULL) != 0) {
        end_rewrite(list);
    }
}

static void list_read(void *arg, struct cairn_result *result);

static void list_written(void *arg, struct cairn_result *result)
{
    struct loose_list *list = arg;
    int status = result->status;
    if (status == CAIRN_CONDITION_FAILED || status == CAIRN_EXISTS || status == CAIRN_NOT_FOUND) {
        submit(list, (struct cairn_request){ .verb = CAIRN_GET }, list_read);
        return;
    }
    if (status == 0 || status == CAIRN_DENIED) { /* the next review repeats any other failure */
        list->written_us = clock_host_us();
    }
    end_rewrite(list);
}

static void list_read(void *arg, struct cairn_result *result)
{
    struct loose_list *list = arg;
    bool exists = result->status == 0;
    if (!is_due(list) || (!exists && result->status != CAIRN_NOT_FOUND)) {
        end_rewrite(list);
        return;
    }
    if (!exists && list->copy.size == 0) { /* the host that removed the file has deleted it */
        list->written_us = clock_host_us();
        end_rewrite(list);
        return;
    }
    if (exists && result->value_size > 0) {
        buf_clear(&list->copy);
        buf_append(&list->copy, result->value, result->value_size);
    }
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .value = list->copy.data,
        .value_size = list->copy.size,
        .condition = exists ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = exists ? result->meta.version : 0,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
        .claim = list->claim.text,
    };
    submit(list, put, list_written);
}

void loose_list_review(struct data *data)
{
    uint32_t number = loose_number(data);
    struct loose_list *list = number != 0 ? get_list(data, number) : data->loose_list;
    if (list != NULL && !list->is_rewriting && is_due(list) && !data->mount->is_read_only) {
        claim_make(&list->claim, data->mount, data->writer, &data->label);
        submit(list, (struct cairn_request){ .verb = CAIRN_GET }, list_read);
    }
    if (!lacks_record(data)) {
        loose_list_forget(data);
    }
}
