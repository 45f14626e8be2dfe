/* Reads the exports of Consul and etcd, one key at a time. Nothing here contacts the cluster.
 *
 *   consul kv export              [{"key": TEXT, "flags": N, "value": BASE64}, …]
 *   etcdctl get --prefix -w json  {"header": {…}, "kvs": [{"key": BASE64, "value": BASE64,
 *                                  "lease": N, …}, …], "more": true, "count": N}
 *
 * etcd omits members that are empty or zero. A file may hold several exports in a row, or their
 * entries without the document around them, as `jq` prints them. The answers of both HTTP APIs
 * differ only in the case of names and in quoted numbers, so they are read too. */
#ifndef TOOLS_KV_EXPORT_H
#define TOOLS_KV_EXPORT_H

#include "tools/import/json_stream.h"

enum kv_format { KV_NONE, KV_CONSUL, KV_ETCD };

struct kv_entry {
    struct buf key, value;
    uint64_t flags; /* Consul's */
    bool is_leased; /* it ends with an etcd lease, or is locked by a Consul session */
};

struct kv_export {
    enum kv_format format;
    struct json_stream json;
    struct kv_entry entry; /* the result of kv_export_next */
    uint64_t count;        /* entries so far */
    bool has_values;       /* one of them had the member "value" */

    struct buf text;
    bool is_in_list;
    bool is_in_response;                /* etcd's object around the list */
    bool has_list, has_count, has_more; /* of the latest such object */
};

/* Recognizes an export by the text that input_open has buffered, and consumes nothing. */
enum kv_format kv_export_detect(const struct input *input);

void kv_export_init(struct kv_export *export, struct input *input, enum kv_format format);
/* Returns 1 with export->entry, 0 at the end, or ERR_USAGE with a text. An export that says that it
 * is incomplete is such an error, after its last entry. */
int kv_export_next(struct kv_export *export, struct err *err);
void kv_export_fini(struct kv_export *export);

#endif
