/* See ctl_restore_users.h.
 *
 * A user who is in the backup but not in the cluster may have been removed on purpose, and a backup
 * cannot tell. That is why a cluster with users keeps its list by default. */
#include "tools/restore/ctl_restore_users.h"

#include <stdio.h>

#include "base/mem.h"
#include "client/users.h"
#include "cluster/rights.h"
#include "proto/control.pb-c.h"

typedef Cairn__Control__Users Users;
typedef Cairn__Control__User User;

enum { TRIES = 20 }; /* other administrators may change the list at the same time */

static const User *find_user(const Users *list, const char *name)
{
    for (size_t i = 0; i < list->n_users; i++) {
        if (strcmp(list->users[i]->name, name) == 0) {
            return list->users[i];
        }
    }
    return NULL;
}

/* Prints the names of the users from index `first` on. */
static void print_names(const Users *list, size_t first)
{
    for (size_t i = first; i < list->n_users; i++) {
        char name[100];
        const char *raw = list->users[i]->name;
        fprintf(stderr, "%s%s", i > first ? ", " : "",
                ctl_escape(raw, strlen(raw), name, sizeof name));
    }
}

static void report_restored(const Users *present, const Users *merged)
{
    if (merged->n_users == present->n_users) {
        return;
    }
    fprintf(stderr, "cairn: restored users, with their tokens and grants: ");
    print_names(merged, present->n_users);
    fputc('\n', stderr);
    if (find_user(merged, rights_anonymous)) {
        fprintf(stderr,
                "cairn: warning: clients without a token %s the grants of user anonymous; `cairn "
                "user remove anonymous` locks them out\n",
                present->n_users > 0 && !find_user(present, rights_anonymous) ? "now get"
                                                                              : "still get");
    } else if (present->n_users == 0) {
        fprintf(stderr, "cairn: from now on every client needs a user's token or certificate\n");
    }
}

static void report_left_out(const Users *present, const Users *merged)
{
    if (merged->n_users > present->n_users) {
        fprintf(stderr, "cairn: the cluster's users were left unchanged; --users would add: ");
        print_names(merged, present->n_users);
        fputc('\n', stderr);
    }
}

/* Returns the present list with all its fields, and with the missing users appended. The result
 * borrows from both lists; the caller frees its `users` array. */
static Users merge(const Users *present, const Users *saved)
{
    Users merged = *present;
    merged.users = mem_alloc((present->n_users + saved->n_users + 1) * sizeof(User *));
    for (size_t i = 0; i < present->n_users; i++) {
        merged.users[i] = present->users[i];
    }
    for (size_t i = 0; i < saved->n_users; i++) {
        if (!find_user(present, saved->users[i]->name)) {
            merged.users[merged.n_users++] = saved->users[i];
        }
    }
    return merged;
}

static int replace(struct ctl *ctl, const Users *present, const Users *merged, uint64_t version)
{
    struct buf packed = { 0 };
    size_t size = cairn__control__users__get_packed_size(merged);
    if (size == cairn__control__users__get_packed_size(present)) {
        return 0; /* nothing was added */
    }
    cairn__control__users__pack(merged, buf_extend(&packed, size));
    int status = users_replace(ctl_open(ctl), buf_span(&packed), &version);
    buf_fini(&packed);
    if (status == 0) {
        report_restored(present, merged);
    }
    return status;
}

static int try_once(struct ctl *ctl, const Users *saved, bool is_asked)
{
    struct buf packed = { 0 };
    uint64_t version = 0;
    int status = users_read(ctl_open(ctl), false, &packed, &version);
    Users *present = status ? NULL : cairn__control__users__unpack(NULL, packed.size, packed.data);
    buf_fini(&packed);
    if (!present) {
        return status ? status : CAIRN_CORRUPT;
    }
    Users merged = merge(present, saved);
    if (is_asked || present->n_users == 0) {
        status = replace(ctl, present, &merged, version);
    } else {
        report_left_out(present, &merged);
    }
    mem_free((void *)merged.users);
    cairn__control__users__free_unpacked(present, NULL);
    return status;
}

int restore_users(struct ctl *ctl, struct span saved, bool is_asked)
{
    Users *list = cairn__control__users__unpack(NULL, saved.size, saved.data);
    if (!list) {
        return ctl_fail(CAIRN_CORRUPT, "the backup's list of users is malformed");
    }
    int status = CAIRN_EXISTS;
    for (int i = 0; i < TRIES && (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED);
         i++) {
        status = try_once(ctl, list, is_asked);
    }
    cairn__control__users__free_unpacked(list, NULL);
    status = status ? status : users_add_removals(ctl_open(ctl), saved);
    return status ? ctl_fail_last(ctl, status) : 0;
}

bool restore_users_exist(struct span saved)
{
    Users *list = cairn__control__users__unpack(NULL, saved.size, saved.data);
    if (!list) {
        return false;
    }
    bool has_any = list->n_users > 0;
    cairn__control__users__free_unpacked(list, NULL);
    return has_any;
}
