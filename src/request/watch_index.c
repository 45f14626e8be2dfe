/* See watch_index.h. Many watches can have the same filter, so the buckets are doubly linked. */
#include "request/watch_index.h"

#include "base/check.h"
#include "base/hash.h"

void watch_index_init(struct watch_index *index)
{
    for (size_t i = 0; i < WATCH_INDEX_BUCKETS; i++) {
        list_init(&index->buckets[i]);
    }
}

static struct list *bucket_of(struct watch_index *index, struct span filter)
{
    return &index->buckets[filter.size ? hash_key(0, filter) % WATCH_INDEX_BUCKETS : 0];
}

void watch_index_add(struct watch_index *index, struct watch_entry *entry,
                     const struct changes *changes)
{
    CHECK(!list_is_linked(&entry->link) && entry->filter.size <= LIMIT_KEY_BYTES);
    if (index->count++ == 0) {
        index->at = changes_end(changes);
        index->begun = changes_begun(changes);
    }
    index->count_by_size[entry->filter.size]++;
    list_append(bucket_of(index, entry->filter), &entry->link);
}

void watch_index_remove(struct watch_index *index, struct watch_entry *entry)
{
    CHECK(list_is_linked(&entry->link) && index->count > 0);
    list_remove(&entry->link);
    index->count--;
    index->count_by_size[entry->filter.size]--;
}

static void report_matches(struct watch_index *index, struct span key,
                           void (*report)(void *arg, struct watch_entry *entry), void *arg)
{
    for (size_t size = 0; size <= key.size && size <= LIMIT_KEY_BYTES; size++) {
        if (index->count_by_size[size] == 0) {
            continue;
        }
        struct span prefix = span_of(key.data, size);
        struct list *bucket = bucket_of(index, prefix);
        LIST_FOR_SAFE(link, bucket)
        {
            struct watch_entry *entry = container_of(link, struct watch_entry, link);
            if ((!entry->is_key || size == key.size) && span_equal(entry->filter, prefix)) {
                report(arg, entry);
            }
        }
    }
}

void watch_index_advance(struct watch_index *index, const struct changes *changes, bool wants_all,
                         void (*report)(void *arg, struct watch_entry *entry), void *arg)
{
    if (wants_all || index->begun != changes_begun(changes) ||
        index->at < changes_oldest(changes)) {
        for (size_t i = 0; i < WATCH_INDEX_BUCKETS && index->count > 0; i++) {
            while (!list_is_empty(&index->buckets[i])) {
                report(arg, container_of(index->buckets[i].next, struct watch_entry, link));
            }
        }
    }
    struct change change;
    uint64_t at = index->at;
    while (index->count > 0 && changes_next(changes, &at, &change)) {
        CHECK(change.group <= LIMIT_PARTITIONS_MAX);
        report_matches(index, change.key, report, arg);
        index->marks[change.group] = (struct watch_mark){ at, change.index, change.ordinal };
        index->at = at;
    }
    index->at = at;
}
