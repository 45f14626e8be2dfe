/* See xattrs.h. */
#include "tools/transfer/xattrs.h"

#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "tools/transfer/retry.h"

enum { ATTEMPTS_MAX = 32 };

bool xattrs_is_record(const void *key, size_t key_size)
{
    static const char prefix[] = XATTRS_FOLDER "/";
    return key_size >= sizeof prefix - 1 && memcmp(key, prefix, sizeof prefix - 1) == 0;
}

bool xattrs_take_id(const void *key, size_t key_size, uint32_t *id)
{
    char expected[XATTR_KEY_BYTES], digits[9] = "";
    if (!xattrs_is_record(key, key_size) || key_size != sizeof XATTRS_FOLDER + 9) {
        return false;
    }
    memcpy(digits, (const char *)key + sizeof XATTRS_FOLDER, 8);
    *id = (uint32_t)strtoul(digits, NULL, 16);
    xattr_key(*id, expected);
    return memcmp(key, expected, key_size) == 0;
}

/* --- As JSON */

static json_t *to_json(const uint8_t *list, size_t size)
{
    json_t *out = json_object();
    size_t names_size;
    char *names = xattr_list_names(list, size, &names_size);
    for (const char *name = names; name < names + names_size; name += strlen(name) + 1) {
        const uint8_t *value;
        size_t value_size;
        json_t *text = NULL;
        if (xattr_list_find(list, size, name, &value, &value_size)) {
            text = json_stringn((const char *)value, value_size);
        }
        if (!text) {
            text = json_object();
            ctl_json_bytes(text, "value", value, value_size);
        }
        if (json_object_set_new(out, name, text) != 0) {
            fprintf(stderr, "cairn: skipped an extended attribute whose name is not valid UTF-8\n");
        }
    }
    free(names);
    return out;
}

/* Returns the packed list, which the caller frees, or NULL if an attribute is invalid. */
static uint8_t *to_list(const json_t *xattrs, size_t *size)
{
    uint8_t *list = calloc(1, 1);
    const char *name;
    json_t *text;
    *size = 0;
    json_object_foreach((json_t *)(uintptr_t)xattrs, name, text)
    {
        size_t value_size, new_size;
        json_t *holder =
            json_is_object(text) ? json_incref(text) : json_pack("{s:O}", "value", text);
        char *value = ctl_json_take(holder, "value", &value_size);
        json_decref(holder);
        uint8_t *longer = value && name[0]
                              ? xattr_list_set(list, *size, name, value, value_size, &new_size)
                              : NULL;
        free(value);
        free(list);
        if (!longer) {
            return NULL;
        }
        list = longer;
        *size = new_size;
    }
    return list;
}

/* --- In the cluster */

int xattrs_read(struct ctl *ctl, const struct cairn_meta *meta,
                const struct cairn_snapshot *snapshot, json_t **out)
{
    char key[XATTR_KEY_BYTES];
    struct cairn_result result = { 0 };
    *out = NULL;
    if (xattr_id(meta) == 0) {
        return 0;
    }
    xattr_key(xattr_id(meta), key);
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = key,
                                 .key_size = strlen(key),
                                 .consistency = CAIRN_SNAPSHOT,
                                 .snapshot = snapshot };
    int status = cairn_call(ctl_open(ctl), &get, &result);
    if (status == 0 && result.value_size > 0 &&
        xattr_list_is_sound(result.value, result.value_size)) {
        *out = to_json(result.value, result.value_size);
    }
    cairn_result_free(&result);
    return status == CAIRN_NOT_FOUND ? 0 : status;
}

/* Stores the list under the id that the key already has, or under a new random id. Sets *id. */
static int store_list(struct ctl *ctl, const struct cairn_request *put, struct cairn_request list,
                      uint32_t *id)
{
    struct cairn *cairn = ctl_open(ctl);
    struct cairn_result result = { 0 };
    struct cairn_request lookup = { .verb = CAIRN_GET_META,
                                    .key = put->key,
                                    .key_size = put->key_size,
                                    /* do not follow a hard link: the other links keep their
                                   * attributes */
                                    .attributes.form = CAIRN_NAME };
    int status = cairn_call(cairn, &lookup, &result);
    *id = status == 0 ? xattr_id(&result.meta) : 0;
    cairn_result_free(&result);
    if (status != 0 && status != CAIRN_NOT_FOUND) {
        return status;
    }
    bool is_new = *id == 0;
    char key[XATTR_KEY_BYTES];
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (is_new) {
            uint32_t random;
            if (getrandom(&random, sizeof random, 0) != sizeof random) {
                return CAIRN_FAILED;
            }
            *id = xattr_id_from_random(random);
        }
        xattr_key(*id, key);
        list.key = key;
        list.key_size = strlen(key);
        list.condition = is_new ? CAIRN_IF_ABSENT : CAIRN_ALWAYS;
        status = cairn_call(cairn, &list, &result);
        cairn_result_free(&result);
        if (status != CAIRN_EXISTS) {
            break;
        }
    }
    return status;
}

static int store_packed(struct ctl *ctl, struct span list, struct cairn_request *put, bool retries)
{
    const struct cairn_request record = {
        .verb = CAIRN_PUT,
        .value = list.data,
        .value_size = list.size,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
    uint32_t id;
    struct retry retry = { 0 };
    int status;
    do {
        status = store_list(ctl, put, record, &id);
    } while (status != 0 && retries && retry_after(&retry, status));
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    put->attributes.flags =
        (put->attributes.mask & CAIRN_ATTR_FLAGS ? put->attributes.flags : 0) | id;
    put->attributes.mask |= CAIRN_ATTR_FLAGS;
    return 0;
}

int xattrs_store(struct ctl *ctl, const json_t *xattrs, struct cairn_request *put, bool retries)
{
    size_t size;
    uint8_t *bytes = to_list(xattrs, &size);
    if (!bytes) {
        return ctl_usage("xattrs: a value is neither text nor {\"value_b64\": …}");
    }
    int exit_code = store_packed(ctl, span_of(bytes, size), put, retries);
    free(bytes);
    return exit_code;
}

int xattrs_store_list(struct ctl *ctl, struct span list, struct cairn_request *put)
{
    return store_packed(ctl, list, put, true);
}

int xattrs_clear(struct ctl *ctl, uint32_t id)
{
    char key[XATTR_KEY_BYTES];
    struct cairn_result result = { 0 };
    xattr_key(id, key);
    struct cairn_request request = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    int status = cairn_call(ctl_open(ctl), &request, &result);
    if (status == 0 && result.meta.size > 0) {
        request.verb = CAIRN_PUT;
        request.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
        status = cairn_call(ctl_open(ctl), &request, &result);
    }
    cairn_result_free(&result);
    return status == CAIRN_NOT_FOUND ? 0 : status;
}
