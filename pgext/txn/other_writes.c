/* other_writes.c: see other_writes.h. */
#include "pgext/txn/other_writes.h"
#include "pgext/txn/write_buffer.h"

/* The error names no key, because the reader may have no right to know it. */
static void check_key(const struct intended_read *read, const struct write_key *key)
{
    if (key != NULL && write_visible(key, read->curcid) != NULL &&
        (read->wants == NULL || read->wants(read->arg, key->bytes, key->size))) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot read rows of foreign table \"%s\" that this transaction has "
                        "written with other credentials or through another server",
                        read->table->name),
                 errhint("A view or a SECURITY DEFINER function uses the user mapping of its "
                         "owner. Use the same credentials and server, or two transactions.")));
    }
}

static void check_connection(struct connection *other, void *arg)
{
    const struct intended_read *read = arg;
    const struct key_set *set = read->set;
    struct key_set whole;

    if (other == read->connection || other->buffer == NULL ||
        !connection_shares_cluster(other, read->connection)) {
        return;
    }
    if (set == NULL) {
        key_set_make(read->table, NULL, 0, &whole);
        set = &whole;
    }
    for (int i = 0; i < set->key_count; i++) {
        check_key(read, write_buffer_find(other->buffer, set->keys[i].bytes, set->keys[i].size));
    }
    for (int i = 0; i < set->range_count; i++) {
        const struct key_range *range = &set->ranges[i];
        const struct write_key *key =
            write_buffer_first_at_least(other->buffer, range->from.data, range->from.len);

        for (; key != NULL && key_range_contains(range, key->bytes, key->size);
             key = key->next[0]) {
            check_key(read, key);
        }
    }
}

void other_writes_refuse(struct intended_read read)
{
    connection_each(check_connection, &read);
}
