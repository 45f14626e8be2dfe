/* Decides which users a restore brings along, and refuses one that would leave the keys more open
 * than they were in the source. ctl_restore_users.h makes the changes. */
#include "tools/restore/restore_private.h"

#include "tools/backup/ctl_losses.h"
#include "tools/cli/printed_command.h"
#include "tools/restore/restore_exposure.h"

/* Sets saved_users. A cluster without users lets every client in, so outdated users are better than
 * none. Returns false if the source's users are unknown. */
static bool find_saved(struct restore *restore, uint32_t *earlier)
{
    if (!losses_include_users(&restore->set)) {
        buf_append_span(&restore->saved_users, buf_span(&restore->walk.users));
        return true;
    }
    *earlier = losses_find_users(&restore->set, restore->last, &restore->saved_users);
    if (*earlier == 0) {
        buf_clear(&restore->saved_users);
    }
    return *earlier != 0;
}

static bool is_exposed(const struct restore *restore, const struct rights *saved,
                       const struct rights *target)
{
    struct restore_exposure_scope scope = { restore->prefix, restore_target(restore),
                                            restore->is_one_key };
    /* The cluster that was backed up is the source, whatever its users are by now. */
    return !restore->is_same_cluster && restore_exposure_exists(saved, target, scope);
}

/* `is_saved` means that the user would come from the backup, and so cannot be removed beforehand. */
static int refuse_anonymous(const struct restore *restore, bool is_saved)
{
    if (is_saved) {
        return ctl_fail(CAIRN_DENIED,
                        "the backup's user anonymous would let clients without credentials read or "
                        "write keys at their new place; nothing was restored. Choose a prefix "
                        "outside its grants for --into");
    }
    return ctl_fail(CAIRN_DENIED,
                    "the user anonymous would let clients without credentials read or write keys "
                    "that the backup's cluster had closed to them; nothing was restored. Run `%s "
                    "anonymous`, or restore to keys outside its grants",
                    printed_command(restore->ctl, "user remove").text);
}

/* Sets adds_users. `saved` is NULL if the source's users are unknown. */
static int decide_for_open(struct restore *restore, const struct rights *saved,
                           const struct rights *present)
{
    bool is_open_enough = !is_exposed(restore, saved, present);
    if (!saved) {
        return is_open_enough
                   ? 0
                   : ctl_fail(CAIRN_DENIED,
                              "backup %u has lost its users, and this cluster has none, so every "
                              "client could read the keys; nothing was restored. Run `%s NAME "
                              "--admin`, and repeat the command as that user; to open the "
                              "cluster afterwards, remove the user",
                              restore->backup->number,
                              printed_command(restore->ctl, "user add").text);
    }
    if (!restore->adds_users && !is_open_enough) {
        /* A cluster with keys has clients, and a restore of a part must not lock them out. */
        int status = restore_has_keys(restore, span_of(NULL, 0));
        if (status != 0) {
            return status < 0
                       ? ctl_fail_last(restore->ctl, status)
                       : ctl_fail(CAIRN_DENIED,
                                  "the backup's cluster had users, but this one has none, so "
                                  "every client could read the keys; nothing was restored. "
                                  "Pass --users to close this cluster with the backup's "
                                  "users, or first add others with `cairn user add`");
        }
        restore->adds_users = true;
    }
    return restore->adds_users && is_exposed(restore, saved, saved)
               ? refuse_anonymous(restore, true)
               : 0;
}

static int decide(struct restore *restore, const struct rights *saved, const struct rights *present)
{
    bool is_asked = ctl_flag(restore->ctl, "users");
    restore->adds_users = saved && (is_asked || restore_is_whole(restore));
    if (present->count == 0) {
        return decide_for_open(restore, saved, present);
    }
    restore->adds_users &= !losses_include_users(&restore->set);
    bool adds_anonymous =
        restore->adds_users && is_asked && !rights_find_name(present, rights_anonymous);
    return is_exposed(restore, saved, adds_anonymous ? saved : present)
               ? refuse_anonymous(restore, adds_anonymous)
               : 0;
}

int restore_access_check(struct restore *restore)
{
    struct rights *saved = NULL, *present = NULL;
    struct err err;
    uint32_t earlier = 0;
    bool is_known = find_saved(restore, &earlier);
    if (is_known && restore->saved_users.size == 0) {
        return 0;
    }
    if (restore->is_same_cluster && !restore_is_whole(restore) &&
        !ctl_flag(restore->ctl, "users")) {
        return 0; /* this needs no administrator */
    }
    if (is_known && rights_unpack(buf_span(&restore->saved_users), 0, &saved, &err) != 0) {
        return ctl_fail(CAIRN_CORRUPT, "the backup's list of users is malformed");
    }
    int exit_code = restore_users_read(restore->ctl, &present, &err)
                        ? ctl_fail(err.code, "%s", err.text)
                        : decide(restore, saved, present);
    if (exit_code == 0 && restore->adds_users && earlier != 0) {
        ctl_warn("backup %u has lost its users, so those of backup %u are restored; repeat the "
                 "changes of users, tokens and grants since then",
                 restore->backup->number, earlier);
    }
    rights_free(saved);
    rights_free(present);
    return exit_code;
}

int restore_access_resume(struct restore *restore)
{
    struct err err;
    return restore_users_resume(&restore->users, &err) ? ctl_fail(err.code, "%s", err.text) : 0;
}

int restore_access_prepare(struct restore *restore)
{
    struct err err;
    if (restore->adds_users &&
        restore_users_prepare(&restore->users, buf_span(&restore->saved_users), &err)) {
        return ctl_fail(err.code, "%s; nothing was restored", err.text);
    }
    restore_users_note_clients(&restore->users);
    return 0;
}

/* A repeated restore of a part adds no users, but the nodes may still lack those of its first run. */
int restore_access_close(struct restore *restore)
{
    struct err err;
    bool is_due = restore->adds_users || restore->users.is_token_listed;
    return is_due && restore_users_add(&restore->users, buf_span(&restore->saved_users),
                                       ctl_flag(restore->ctl, "users"), &err)
               ? ctl_fail(err.code, "%s", err.text)
               : 0;
}

/* With its own credentials, only a restore that covers the users completes an earlier one. */
int restore_access_finish(struct restore *restore)
{
    struct err err;
    bool is_due = (restore->adds_users || restore->users.is_token_listed) &&
                  !restore_token_is_shared(&restore->users.token);
    return is_due && restore_users_finish(&restore->users, &err)
               ? ctl_fail(err.code, "%s", err.text)
               : 0;
}
