/* See user_advice.h. */
#include "tools/security/user_advice.h"

#include "base/mem.h"
#include "client/users.h"
#include "cluster/rights.h"
#include "health/standby_lag.h"
#include "health/troubles.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/security/user_change.h"
#include "tools/security/user_grants.h"

enum { SIBLING_NOTES_MAX = 20 };

/* Returns NULL after any error. */
static struct rights *read_users(struct ctl *ctl, bool is_self)
{
    struct buf packed = { 0 };
    struct rights *users = NULL;
    struct err ignored;
    uint64_t version;
    if (users_read(ctl_open(ctl), is_self, &packed, &version) == 0) {
        (void)rights_unpack(buf_span(&packed), version, &users, &ignored);
    }
    buf_fini(&packed);
    return users;
}

/* It asks for the list only if it may, because the nodes log each denial. */
static struct rights *read_visible_users(struct ctl *ctl)
{
    struct rights *self = read_users(ctl, true);
    if (!self || self->count == 0 || !(self->users[0].is_admin || self->users[0].is_backup)) {
        return self;
    }
    rights_free(self);
    return read_users(ctl, false);
}

static void add_sibling(const struct ctl *ctl, json_t *advice, const char *user,
                        enum rights_kind kind, struct span grant, struct span sibling)
{
    const char *option = kind == RIGHTS_READ ? "read" : "write";
    char shown[100], key[100];
    char *name = mem_printf("%.*s", (int)grant.size, (const char *)grant.data);
    char *directory = mem_printf("%s/", name);
    char *text = mem_printf("the %s grant \"%s\" of user %s also covers %s", option,
                            ctl_escape(grant.data, grant.size, shown, sizeof shown), user,
                            ctl_escape(sibling.data, sibling.size, key, sizeof key));
    char *remedy = mem_printf(
        "if only the directory was meant, run `%s %s --%s %s` and `%s %s --%s %s`",
        printed_command(ctl, "user grant").text, user, option, shell_word(directory).text,
        printed_command(ctl, "user revoke").text, user, option, shell_word(name).text);
    troubles_add(advice, NULL, text, remedy);
    mem_free(remedy);
    mem_free(text);
    mem_free(directory);
    mem_free(name);
}

/* *notes counts the notes so far. Returns false if the search must end. */
static bool add_siblings(struct ctl *ctl, const struct rights_user *user, enum rights_kind kind,
                         size_t *notes, json_t *advice)
{
    struct buf sibling = { 0 };
    int status = 0;
    for (size_t i = 0; status >= 0 && *notes <= SIBLING_NOTES_MAX && i < user->of[kind].count;
         i++) {
        struct span grant = user->of[kind].items[i].prefix;
        buf_clear(&sibling);
        status =
            user_grants_ends_in_name(grant) ? user_grants_find_sibling(ctl, grant, &sibling) : 0;
        if (status == 1 && (*notes)++ < SIBLING_NOTES_MAX) {
            add_sibling(ctl, advice, user->name, kind, grant, buf_span(&sibling));
        } else if (status == 1) {
            troubles_add(advice, NULL, "more grants cover longer names",
                         "look for those without a final / in `cairn user list`");
        }
    }
    buf_fini(&sibling);
    return status >= 0 && *notes <= SIBLING_NOTES_MAX;
}

void user_advice_add(struct ctl *ctl, const json_t *cluster, json_t *advice)
{
    struct rights *users = read_visible_users(ctl);
    if (!users) {
        return;
    }
    const struct rights_user *anonymous = rights_find_name(users, rights_anonymous);
    if (anonymous && rights_allow(anonymous, RIGHTS_WRITE, span_of_string(""))) {
        char *remedy = mem_printf("give a user to each client in `cairn clients --of anonymous`, "
                                  "and then run `%s anonymous`",
                                  printed_command(ctl, "user remove").text);
        troubles_add(advice, NULL,
                     "clients without credentials may write every key, as user anonymous", remedy);
        mem_free(remedy);
    }
    json_t *standby = standby_lag_describe(cluster);
    if (!standby && rights_find_name(users, USER_CHANGE_RESTORER)) {
        char *remedy = mem_printf(
            "it removes that user when it finishes; if it will not, run `%s " USER_CHANGE_RESTORER
            "`",
            printed_command(ctl, "user remove").text);
        troubles_add(advice, NULL, "a restore has added the administrator " USER_CHANGE_RESTORER,
                     remedy);
        mem_free(remedy);
    }
    bool can_scan = !json_is_true(json_object_get(standby, "loading"));
    size_t notes = 0;
    for (size_t i = 0; can_scan && i < users->count; i++) {
        const struct rights_user *user = &users->users[i];
        can_scan = user->is_admin || (add_siblings(ctl, user, RIGHTS_READ, &notes, advice) &&
                                      add_siblings(ctl, user, RIGHTS_WRITE, &notes, advice));
    }
    json_decref(standby);
    rights_free(users);
}
