/* See user_first.h.
 *
 * The clients are listed twice. A client that is refused may disconnect at once, so only the list
 * from before the change is complete. The list from afterwards shows which of them have a user,
 * such as the command itself, or a client with the new user's certificate. */
#include "tools/security/user_first.h"

#include <stdlib.h>
#include <string.h>

#include "client/clients.h"
#include "client/users.h"
#include "health/cluster_view.h"
#include "proto/client.pb-c.h"
#include "tools/security/user_change.h"
#include "wire/gateway_mark.h"

enum { NAMED_MAX = 20 };

typedef Cairn__V1__ClientList ClientList;
typedef Cairn__V1__ClientEntry ClientEntry;

void user_first_list_clients(struct ctl *ctl, struct buf *packed)
{
    char *text;
    if (cairn_status_json(ctl_open(ctl), NULL, &text) != 0) {
        return;
    }
    json_t *cluster = json_loads(text, 0, NULL), *member;
    size_t i;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        bool is_cut;
        if (cluster_node(cluster, name)) {
            (void)clients_list(ctl_open(ctl), name, packed, &is_cut);
        }
    }
    json_decref(cluster);
    free(text);
}

void user_first_prepare(struct ctl *ctl, const char *token, struct buf *clients)
{
    struct buf self = { 0 };
    struct err err;
    uint64_t version;
    if (users_read(ctl_open(ctl), true, &self, &version) == 0 && self.size == 0) {
        if (token) { /* it fails without TLS on another host, and the change then works without it */
            (void)user_change_use_token(ctl, token, NULL, &err);
        }
        user_first_list_clients(ctl, clients);
    }
    buf_fini(&self);
}

static bool has_user(const ClientList *list, const char *id)
{
    for (size_t i = 0; list && i < list->n_entries; i++) {
        if (strcmp(list->entries[i]->id, id) == 0 && list->entries[i]->user[0]) {
            return true;
        }
    }
    return false;
}

static void print_refused(const ClientList *before, const ClientList *after)
{
    size_t count = 0;
    for (size_t i = 0; before && i < before->n_entries; i++) {
        const ClientEntry *entry = before->entries[i];
        char program[100];
        /* An entry without an address is a read snapshot. The gateway's clients have own entries. */
        if (!entry->address[0] ||
            gateway_mark_is_set(span_of(entry->program.data, entry->program.len)) ||
            has_user(after, entry->id) || count++ >= NAMED_MAX) {
            continue;
        }
        ctl_escape(entry->program.data, entry->program.len, program, sizeof program);
        fprintf(stderr, "cairn: lost access: %s at %s (client %s)\n",
                program[0] ? program : entry->protocol, entry->address, entry->id);
    }
    if (count > NAMED_MAX) {
        fprintf(stderr, "cairn: lost access: %zu more connections\n", count - NAMED_MAX);
    }
}

void user_first_report(struct ctl *ctl, struct span clients)
{
    struct buf packed = { 0 };
    user_first_list_clients(ctl, &packed);
    ClientList *before = cairn__v1__client_list__unpack(NULL, clients.size, clients.data);
    ClientList *after = cairn__v1__client_list__unpack(NULL, packed.size, packed.data);
    print_refused(before, after);
    cairn__v1__client_list__free_unpacked(before, NULL);
    cairn__v1__client_list__free_unpacked(after, NULL);
    buf_fini(&packed);
}
