/* stored_keys.c: see stored_keys.h. */
#include "pgext/schema/stored_keys.h"
#include "pgext/row/segment.h"
#include "pgext/txn/write_buffer.h"

#include "miscadmin.h"

static bool has_prefix(const char *key, int size, const char *prefix)
{
    return (size_t)size >= strlen(prefix) && memcmp(key, prefix, strlen(prefix)) == 0;
}

static void visit_stored(struct connection *connection, struct cairn_scan *scan,
                         stored_keys_visitor *visit, void *arg)
{
    struct cairn_entry entry;

    while (connection_scan_next(connection, scan, &entry) == 1) {
        const struct write_key *own =
            write_buffer_find(connection->buffer, entry.key, (int)entry.key_size);

        CHECK_FOR_INTERRUPTS();
        if ((own == NULL || own->newest == NULL) &&
            (entry.meta.attributes.flags & CAIRN_FLAG_DIRECTORY) == 0 &&
            !visit(arg, entry.key, (int)entry.key_size)) {
            return;
        }
    }
}

void stored_keys_each(struct connection *connection, const char *prefix, stored_keys_visitor *visit,
                      void *arg)
{
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .meta_only = true };
    const struct write_key *own =
        write_buffer_first_at_least(write_buffer_get(connection), prefix, (int)strlen(prefix));
    struct cairn_scan *scan;

    for (; own != NULL && has_prefix(own->bytes, own->size, prefix); own = own->next[0]) {
        if (own->newest != NULL && own->newest->kind == WRITE_PUT &&
            !visit(arg, own->bytes, own->size)) {
            return;
        }
    }
    scan = connection_scan_open(connection, &options); /* the buffer keeps the handle open */
    PG_TRY();
    {
        visit_stored(connection, scan, visit, arg);
    }
    PG_FINALLY();
    {
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
}

struct search {
    const char *ignored, *found;
};

static bool note_key(void *arg, const char *key, int size)
{
    struct search *search = arg;

    if (search->ignored == NULL || !has_prefix(key, size, search->ignored)) {
        search->found = key_quote(key, size);
    }
    return search->found == NULL;
}

const char *stored_keys_find(struct connection *connection, const char *prefix, const char *ignored)
{
    struct search search = { .ignored = ignored };

    stored_keys_each(connection, prefix, note_key, &search);
    return search.found;
}
