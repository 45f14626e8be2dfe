/* See ctl_restore_users.h.
 *
 * A user who is in the backup but not in the cluster may have been removed on purpose, and a backup
 * cannot tell. That is why a cluster with users keeps its list by default. */
#include "tools/restore/ctl_restore_users.h"

#include <stdio.h>

#include "base/mem.h"
#include "client/users.h"
#include "proto/control.pb-c.h"
#include "tools/cli/printed_command.h"
#include "tools/restore/restore_exposure.h"
#include "tools/security/user_change.h"
#include "tools/security/user_first.h"

typedef Cairn__Control__Users Users;
typedef Cairn__Control__User User;

enum { TRIES = 20 }; /* other administrators may change the list at the same time */

static const char own_name[] = USER_CHANGE_RESTORER;

/* One attempt to change the cluster's list. */
struct change {
    struct restore_users *users;
    struct rights *saved, *present;
    uint64_t version; /* of `present` */
    Users next;       /* it borrows its entries from those two, and from `own` */
    User own;
    uint8_t own_hash[SECRET_HASH_BYTES];
    bool is_asked;
};

/* --- Lists */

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

/* A backup has the command's own user if it was taken of a standby, or during a restore. */
static void append_missing(Users *list, const struct rights *from)
{
    const Users *source = from->message;
    for (size_t i = 0; i < source->n_users; i++) {
        const char *name = source->users[i]->name;
        if (strcmp(name, own_name) != 0 && !find_user(list, name)) {
            list->users[list->n_users++] = source->users[i];
        }
    }
}

/* Appends the present users, except the one of this name (NULL: all). */
static void keep_present(struct change *change, const char *except)
{
    const Users *present = change->present->message;
    for (size_t i = 0; i < present->n_users; i++) {
        if (!except || strcmp(present->users[i]->name, except) != 0) {
            change->next.users[change->next.n_users++] = present->users[i];
        }
    }
}

/* A user whom the source has removed must get the source's time of removal, because the source's
 * later certificates for that name carry it (cluster/removed_users.h). */
static void keep_removal_times(struct change *change)
{
    const Users *saved = change->saved->message;
    for (size_t i = 0; i < change->present->count; i++) {
        if (!find_user(&change->next, change->present->users[i].name)) {
            change->next.removed = saved->removed;
            change->next.n_removed = saved->n_removed;
        }
    }
}

/* Makes the list the saved one, with the command's own user in front. */
static void copy_saved(struct change *change)
{
    const User *own = find_user(change->present->message, own_name);
    if (change->saved->count == 0) {
        return;
    }
    if (!own) {
        cairn__control__user__init(&change->own);
        secret_hash(span_of_string(change->users->token.text), change->own_hash);
        change->own.name = (char *)(uintptr_t)own_name;
        change->own.is_admin = true;
        change->own.token_hash = (ProtobufCBinaryData){ SECRET_HASH_BYTES, change->own_hash };
        own = &change->own;
    }
    change->next.users[change->next.n_users++] = (User *)(uintptr_t)own;
    append_missing(&change->next, change->saved);
    keep_removal_times(change);
}

/* --- Changing the cluster's list */

int restore_users_read(struct ctl *ctl, struct rights **out, struct err *err)
{
    struct buf packed = { 0 };
    uint64_t version = 0;
    int status = users_read(ctl_open(ctl), false, &packed, &version);
    if (status == 0) {
        status = rights_unpack(buf_span(&packed), version, out, err);
    } else {
        (void)err_set(err, status, "%s", cairn_last_error(ctl_open(ctl)));
    }
    buf_fini(&packed);
    return status;
}

static struct buf pack(const Users *list)
{
    struct buf packed = { 0 };
    cairn__control__users__pack(list,
                                buf_extend(&packed, cairn__control__users__get_packed_size(list)));
    return packed;
}

/* Returns 1 if it has written `next`, 0 if that is the present list, or an error. */
static int write_next(struct change *change, struct err *err)
{
    struct restore_users *users = change->users;
    struct buf before = pack(change->present->message), after = pack(&change->next);
    int status = 0;
    if (change->own.is_admin && !users->token.text[0]) {
        status = err_set(err, ERR_ABORTED, "the cluster's users were removed meanwhile; try again");
    } else if (!span_equal(buf_span(&before), buf_span(&after))) {
        users->is_token_listed |= change->own.is_admin;
        status = users_replace(ctl_open(users->ctl), buf_span(&after), &change->version);
        status = status ? err_set(err, status, "%s", cairn_last_error(ctl_open(users->ctl))) : 1;
    }
    buf_fini(&before);
    buf_fini(&after);
    return status;
}

static void report_own_user(const struct restore_users *users)
{
    if (users->token.path) {
        fprintf(stderr,
                "cairn: until the restore or the promotion has finished, it acts as the "
                "administrator %s, whose token is in %s\n",
                own_name, users->token.path);
    } else {
        ctl_warn("cannot save a token below $XDG_STATE_HOME or ~/.local/state; to repeat this "
                 "command, pass the credentials of one of the backup's administrators");
    }
}

/* `edit` fills change->next, which is empty before. `report`, if not NULL, describes a change that
 * has been made. Sets change->version to that of the resulting list. */
static int change_list(struct change *change, void (*edit)(struct change *change),
                       void (*report)(const struct change *change), struct err *err)
{
    int status = ERR_EXISTS;
    for (int i = 0; i < TRIES && (status == ERR_EXISTS || status == ERR_CONDITION_FAILED ||
                                  status == ERR_UNKNOWN_OUTCOME);
         i++) {
        status = restore_users_read(change->users->ctl, &change->present, err);
        if (status != 0) {
            return status;
        }
        size_t room = change->present->count + change->saved->count + 1;
        change->version = change->present->version;
        change->own.is_admin = false;
        change->next = *(const Users *)change->present->message;
        change->next.users = (User **)mem_alloc(room * sizeof(User *));
        change->next.n_users = 0;
        edit(change);
        status = write_next(change, err);
        if (status == 1 && report) {
            report(change);
        }
        if (status == 1 && change->own.is_admin) {
            report_own_user(change->users);
        }
        mem_free((void *)change->next.users);
        rights_free(change->present);
    }
    return status < 0 ? status : 0;
}

/* The wait is also due if nothing was changed, because an earlier command may have ended in it. */
static int change_and_await(struct change *change, struct span saved,
                            void (*edit)(struct change *change),
                            void (*report)(const struct change *change), struct err *err)
{
    struct restore_users *users = change->users;
    if (rights_unpack(saved, 0, &change->saved, err) != 0) {
        return err_set(err, ERR_CORRUPT, "the backup's list of users is malformed");
    }
    int status = change_list(change, edit, report, err);
    if (status == 0 && change->saved->count > 0 && change->version != users->enforced_version) {
        status = user_change_await(users->ctl, change->version, users->ctl->timeout_ms, err);
        users->enforced_version = status == 0 ? change->version : 0;
    }
    if (status == 0 && change->saved->count > 0 && users->clients.size > 0) {
        user_first_report(users->ctl, buf_span(&users->clients));
        buf_clear(&users->clients);
    }
    rights_free(change->saved);
    return status;
}

/* --- The command's own user */

int restore_users_resume(struct restore_users *users, struct err *err)
{
    if (users->token.text[0] || !restore_token_find(&users->token, users->ctl->endpoints)) {
        return 0;
    }
    struct err cause;
    int status = user_change_use_token(users->ctl, users->token.text, own_name, &cause);
    if (status == 0) {
        users->is_token_listed = users->has_new_handle = true;
        return 0;
    }
    /* A refused token is that of an earlier cluster, or of a user who has been removed. A node that
     * has no users may only be late, so the file stays then. */
    restore_token_close(&users->token, status == ERR_UNAUTHENTICATED);
    return status == ERR_UNAUTHENTICATED || status == ERR_ABORTED
               ? 0
               : err_set(err, status, "%s", cause.text);
}

/* A list without users may still record removed ones. */
static bool has_users(struct span saved)
{
    Users *list = cairn__control__users__unpack(NULL, saved.size, saved.data);
    bool has_any = list && list->n_users > 0;
    cairn__control__users__free_unpacked(list, NULL);
    return has_any;
}

int restore_users_prepare(struct restore_users *users, struct span saved, struct err *err)
{
    struct rights *present = NULL;
    if (users->token.text[0] || !has_users(saved)) {
        return 0;
    }
    int status = restore_users_read(users->ctl, &present, err);
    bool is_open = status == 0 && present->count == 0;
    rights_free(present);
    if (!is_open) {
        return status;
    }
    status = restore_token_create(&users->token, users->ctl->endpoints, err);
    status = status ? status : user_change_use_token(users->ctl, users->token.text, NULL, err);
    if (status != 0) {
        restore_token_close(&users->token, true);
        return err_prefix(err, "the backup has users, so the command needs a token");
    }
    users->has_new_handle = true;
    users->is_closing = true;
    return 0;
}

void restore_users_note_clients(struct restore_users *users)
{
    if (users->is_closing) {
        users->is_closing = false;
        user_first_list_clients(users->ctl, &users->clients);
    }
}

/* An empty list would open the cluster. */
static void edit_finish(struct change *change)
{
    keep_present(change, change->present->count > 1 ? own_name : NULL);
}

int restore_users_finish(struct restore_users *users, struct err *err)
{
    struct change change = { .users = users, .saved = &(struct rights){ 0 } };
    int status = change_list(&change, edit_finish, NULL, err);
    /* The second means that a write whose response was lost has removed the user. */
    if (status == 0 || (status == ERR_UNAUTHENTICATED && users->is_token_listed)) {
        users->is_token_listed = false;
        return 0;
    }
    return status;
}

void restore_users_fini(struct restore_users *users)
{
    restore_token_close(&users->token, !users->is_token_listed);
    buf_fini(&users->clients);
}

/* --- A restore */

static void edit_add(struct change *change)
{
    size_t count = change->present->count;
    if (count == 0) {
        copy_saved(change);
        return;
    }
    keep_present(change, NULL);
    append_missing(&change->next, change->saved);
    if (!change->is_asked && change->next.n_users > count) {
        fprintf(stderr, "cairn: the cluster's users were left unchanged; --users would add: ");
        print_names(&change->next, count);
        fputc('\n', stderr);
        change->next.n_users = count;
    }
}

static void report_added(const struct change *change)
{
    const struct rights *present = change->present;
    fprintf(stderr, "cairn: restored users, with their tokens and grants: ");
    print_names(&change->next, present->count + change->own.is_admin);
    fputc('\n', stderr);
    if (find_user(&change->next, rights_anonymous)) {
        ctl_warn("clients without a token %s the grants of user anonymous; `%s anonymous` locks "
                 "them out",
                 present->count > 0 && !rights_find_name(present, rights_anonymous) ? "now get"
                                                                                    : "still get",
                 printed_command(change->users->ctl, "user remove").text);
    } else if (present->count == 0) {
        fprintf(stderr, "cairn: from now on every client needs a user's token or certificate\n");
    }
}

int restore_users_add(struct restore_users *users, struct span saved, bool is_asked,
                      struct err *err)
{
    struct change change = { .users = users, .is_asked = is_asked };
    int status = change_and_await(&change, saved, edit_add, report_added, err);
    if (status != 0) {
        return status;
    }
    status = users_add_removals(ctl_open(users->ctl), saved);
    return status ? err_set(err, status, "%s", cairn_last_error(ctl_open(users->ctl))) : 0;
}

/* --- A standby */

static bool has_own_users(const struct change *change)
{
    return change->present->count > 0 && !rights_find_name(change->present, own_name);
}

/* A refusal would leave the keys that the standby already has open, and end its updates. */
static void edit_follow(struct change *change)
{
    if (!has_own_users(change)) {
        copy_saved(change);
        return;
    }
    bool is_exposed = restore_exposure_exists(change->saved, change->present,
                                              (struct restore_exposure_scope){ 0 });
    const User *anonymous = find_user(change->saved->message, rights_anonymous);
    keep_present(change, is_exposed ? rights_anonymous : NULL);
    if (is_exposed && anonymous) {
        change->next.users[change->next.n_users++] = (User *)(uintptr_t)anonymous;
    }
}

static void report_followed(const struct change *change)
{
    if (has_own_users(change)) {
        ctl_warn("the standby's user anonymous could do more than the source's, and %s",
                 find_user(&change->next, rights_anonymous) ? "now has the source's grants"
                                                            : "was removed");
    } else if (change->present->count == 0) {
        fprintf(stderr, "cairn: the standby had no users, and from now on has those of the source, "
                        "with their tokens and grants\n");
    }
}

int restore_users_follow(struct restore_users *users, struct span saved, struct err *err)
{
    struct change change = { .users = users };
    if (saved.size == 0 && !users->is_token_listed) {
        return 0;
    }
    return change_and_await(&change, saved, edit_follow, report_followed, err);
}
