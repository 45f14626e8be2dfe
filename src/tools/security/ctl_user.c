/* `cairn user`: shows and changes users and their permissions. The cluster stores all users in one
 * list. A change reads the list, edits it and writes it back on the condition that its version is
 * unchanged. If another client changed it first, the command starts over.
 *
 * main calls the ctl_user functions through the command table, and each returns the exit code. All
 * changes go through change_list, which retries until --timeout and then waits up to 3 seconds for
 * the nodes to apply the change. A token is the secret with which a user authenticates. The cluster
 * stores only its hash, so this command is the only place where it is ever shown. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/sockets.h"
#include "client/users.h"
#include "cluster/removed_users.h"
#include "cluster/rights.h"
#include "health/cluster_view.h"
#include "proto/control.pb-c.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/security/ctl_user.h"
#include "tools/security/user_change.h"
#include "tools/security/user_first.h"
#include "tools/security/user_grants.h"
#include "wire/message.h"
#include "wire/secret.h"

enum {
    PAUSE_US = 50 * 1000,
    PROPAGATION_MS = 3000, /* longest wait for all nodes to apply a change */
};

typedef Cairn__Control__User User;
typedef Cairn__Control__Users Users;

struct list {
    struct arena arena; /* owns the memory of `users` */
    Users *users;
    uint64_t version;
};

/* A new token that has not yet been printed or saved. */
struct token {
    char text[SECRET_TEXT_BYTES];
    uint8_t hash[SECRET_HASH_BYTES];
    const char *path; /* --save, or NULL to print the token */
    int fd;
    bool is_new;     /* this command created the file */
    bool is_regular; /* it is not a pipe or a device */
};

/* --- The list */

static int list_read(struct ctl *ctl, struct list *list, bool is_self)
{
    struct buf packed = { 0 };
    int status = users_read(ctl_open(ctl), is_self, &packed, &list->version);
    arena_fini(&list->arena);
    list->arena = (struct arena){ 0 };
    if (!status) {
        ProtobufCAllocator allocator = message_allocator(&list->arena);
        list->users =
            message_unpack(&cairn__control__users__descriptor, &allocator, buf_span(&packed));
        status = list->users ? 0 : CAIRN_FAILED;
    }
    buf_fini(&packed);
    return status;
}

static User *list_find(const struct list *list, const char *name)
{
    for (size_t i = 0; i < list->users->n_users; i++) {
        if (strcmp(list->users->users[i]->name, name) == 0) {
            return list->users->users[i];
        }
    }
    return NULL;
}

static User *list_add(struct list *list, const char *name)
{
    Users *users = list->users;
    User **items = arena_alloc(&list->arena, (users->n_users + 1) * sizeof *items);
    User *user = arena_alloc(&list->arena, sizeof *user);
    if (users->n_users) {
        memcpy(items, users->users, users->n_users * sizeof *items);
    }
    cairn__control__user__init(user);
    user->name = (char *)(uintptr_t)name;
    items[users->n_users++] = user;
    users->users = items;
    return user;
}

static void list_remove_user(struct list *list, const char *name)
{
    Users *users = list->users;
    size_t kept = 0;
    for (size_t i = 0; i < users->n_users; i++) {
        if (strcmp(users->users[i]->name, name) != 0) {
            users->users[kept++] = users->users[i];
        }
    }
    users->n_users = kept;
}

static ProtobufCBinaryData prefix_of(const char *text)
{
    return (ProtobufCBinaryData){ strlen(text), (uint8_t *)(uintptr_t)text };
}

static size_t find_prefix(const ProtobufCBinaryData *prefixes, size_t count, const char *text)
{
    for (size_t i = 0; i < count; i++) {
        if (prefixes[i].len == strlen(text) && memcmp(prefixes[i].data, text, strlen(text)) == 0) {
            return i;
        }
    }
    return count;
}

/* Replaces *text by its directory, if it ends in a name (user_grants.h). Returns 0 or an exit
 * code. */
static int choose_directory(struct ctl *ctl, struct list *list, const char *option, bool is_grant,
                            const char **text)
{
    if (ctl_flag(ctl, "raw-prefix") || !user_grants_ends_in_name(span_of_string(*text))) {
        return 0;
    }
    int exit_code = is_grant ? user_grants_check_directory(ctl, option, *text) : 0;
    size_t size = strlen(*text) + sizeof "/";
    char *directory = arena_alloc(&list->arena, size);
    snprintf(directory, size, "%s/", *text);
    *text = directory;
    return exit_code;
}

/* Adds the prefixes given with `option` to the array, or removes them if `is_grant` is false.
 * Returns 0 or an exit code. */
static int edit_prefixes(struct ctl *ctl, struct list *list, const char *option, bool is_grant,
                         ProtobufCBinaryData **prefixes, size_t *count)
{
    size_t at = 0, most = *count + ctl->given_count;
    ProtobufCBinaryData *items = arena_alloc(&list->arena, (most + 1) * sizeof *items);
    if (*count) {
        memcpy(items, *prefixes, *count * sizeof *items);
    }
    for (const char *text; (text = ctl_next_value(ctl, option, &at));) {
        const char *prefix = text; /* a grant that the user has keeps its meaning */
        int exit_code = find_prefix(items, *count, text) == *count
                            ? choose_directory(ctl, list, option, is_grant, &prefix)
                            : 0;
        if (exit_code) {
            return exit_code;
        }
        size_t found = find_prefix(items, *count, prefix);
        if (is_grant && found == *count) {
            items[(*count)++] = prefix_of(prefix);
        } else if (!is_grant && found == *count) {
            char shown[100];
            return ctl_fail(CAIRN_NOT_FOUND,
                            "the user has no %s grant for \"%s\"; `cairn user "
                            "show NAME` lists the grants",
                            option, ctl_escape(text, strlen(text), shown, sizeof shown));
        } else if (!is_grant) {
            items[found] = items[--*count];
        }
    }
    *prefixes = items;
    return 0;
}

static int edit_rights(struct ctl *ctl, struct list *list, User *user, bool is_grant)
{
    user->is_admin = ctl_flag(ctl, "admin") ? is_grant : user->is_admin;
    user->is_backup = ctl_flag(ctl, "backup") ? is_grant : user->is_backup;
    int exit_code = edit_prefixes(ctl, list, "read", is_grant, &user->reads, &user->n_reads);
    return exit_code ? exit_code
                     : edit_prefixes(ctl, list, "write", is_grant, &user->writes, &user->n_writes);
}

/* Warns about grants on internal keys. Call this after the grants have been stored. */
static void warn_of_internal_grants(const struct ctl *ctl)
{
    static const char *const options[] = { "read", "write" };
    for (size_t i = 0; i < sizeof options / sizeof *options && !ctl_flag(ctl, "admin"); i++) {
        size_t at = 0;
        for (const char *text; (text = ctl_next_value(ctl, options[i], &at));) {
            char shown[100];
            if (rights_is_internal_grant(span_of_string(text))) {
                ctl_escape(text, strlen(text), shown, sizeof shown);
                fprintf(stderr,
                        "cairn: warning: --%s %s gives %s access to other users' hard-linked "
                        "files, extended attributes and locks. No program needs it (remove it "
                        "with: %s %s --%s %s)\n",
                        options[i], shown, ctl->argv[0], printed_command(ctl, "user revoke").text,
                        ctl->argv[0], options[i], shell_word(text).text);
            }
        }
    }
}

static int fail_absent(const char *name)
{
    return ctl_fail(CAIRN_NOT_FOUND, "there is no user %s; `cairn user list` lists the users",
                    name);
}

/* --- Changing the list */

/* Waits until all nodes have applied the change, so that the next command sees it on any node. The
 * change may have locked out this command, so only a node that is late gets a warning. */
static void wait_until_applied(struct ctl *ctl, uint64_t version)
{
    struct err err;
    if (user_change_await(ctl, version, PROPAGATION_MS, &err) == ERR_TIMEOUT) {
        ctl_warn("%s", err.text);
    }
}

static struct buf pack(const struct list *list)
{
    struct buf packed = { 0 };
    size_t size = cairn__control__users__get_packed_size(list->users);
    cairn__control__users__pack(list->users, buf_extend(&packed, size));
    return packed;
}

/* After a lost response, checks whether the stored list equals the one that was sent. */
static bool was_replaced(struct ctl *ctl, struct list *list, const struct buf *wanted)
{
    struct buf now = { 0 };
    bool is_same = users_read(ctl_open(ctl), false, &now, &list->version) == 0 &&
                   removed_users_is_same_list(buf_span(&now), buf_span(wanted));
    buf_fini(&now);
    return is_same;
}

/* Writes the list back. Returns 0 on success, 1 if the caller must read it again and retry, or a
 * negative error. Sets *may_have_happened if the response was lost. */
static int replace(struct ctl *ctl, struct list *list, bool *may_have_happened)
{
    struct buf packed = pack(list);
    int status = users_replace(ctl_open(ctl), buf_span(&packed), &list->version);
    if (status == CAIRN_UNKNOWN_OUTCOME) {
        *may_have_happened = true;
        status = was_replaced(ctl, list, &packed) ? 0 : 1;
    } else if (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED) {
        status = 1;
    }
    buf_fini(&packed);
    return status;
}

/* Reads the list, calls `change` on it and writes it back, retrying until --timeout. `change`
 * returns 0, or prints an error and returns an exit code. It is called again with the current list
 * on each retry. Returns an exit code. */
static int change_list(struct ctl *ctl,
                       int (*change)(struct ctl *ctl, struct list *list, void *ctx), void *ctx)
{
    struct list list = { 0 };
    uint64_t until_us = sockets_now_us() + (uint64_t)ctl->timeout_ms * 1000;
    int exit_code = 0, status;
    bool may_have_happened = false;
    do {
        status = list_read(ctl, &list, false);
        exit_code = status ? 0 : change(ctl, &list, ctx);
        status = status || exit_code ? status : replace(ctl, &list, &may_have_happened);
        bool is_over = !status || sockets_now_us() >= until_us ||
                       (status != 1 && !cairn_error(status)->is_retryable);
        if (is_over || exit_code) {
            break;
        }
        usleep(PAUSE_US);
    } while (true);
    if (may_have_happened && (exit_code || status)) {
        exit_code = ctl_fail(CAIRN_UNKNOWN_OUTCOME,
                             "the change may or may not have been applied, because the cluster did "
                             "not confirm it in time; check with `cairn user list`. If the command "
                             "was to create a token, create another with `cairn user token`");
    } else if (!exit_code && status) {
        exit_code = status == 1
                        ? ctl_fail(CAIRN_BUSY, "timed out because other clients kept changing "
                                               "the user list; try again")
                        : ctl_fail_last(ctl, status);
    } else if (!exit_code) {
        wait_until_applied(ctl, list.version);
    }
    arena_fini(&list.arena);
    return exit_code;
}

/* --- Tokens */

static void token_drop(const struct token *token)
{
    if (token->fd >= 0) {
        close(token->fd);
        if (token->is_new) {
            unlink(token->path);
        }
    }
}

/* Makes a regular file private and, where the file system can, reserves the token's space. The file
 * may hold the present token, so its contents stay. Returns false and sets errno on failure. */
static bool token_prepare_file(struct token *token)
{
    struct stat file;
    if (fstat(token->fd, &file) != 0) {
        return false;
    }
    token->is_regular = S_ISREG(file.st_mode);
    if (!token->is_regular) {
        return true;
    }
    struct rlimit limit; /* it also forbids overwriting, which fallocate does not report */
    if (getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur < sizeof token->text) {
        errno = EFBIG;
        return false;
    }
    return fchmod(token->fd, 0600) == 0 &&
           (fallocate(token->fd, FALLOC_FL_KEEP_SIZE, 0, sizeof token->text) == 0 ||
            (errno != ENOSPC && errno != EDQUOT));
}

/* Generates a token and opens the --save file. This must happen before the list is changed, because
 * the token would be lost if the file turned out to be unwritable. Returns 0 or an exit code. */
static int token_begin(const struct ctl *ctl, struct token *token, bool is_new)
{
    uint8_t random[SECRET_RANDOM_BYTES];
    struct err err;
    token->fd = -1;
    token->is_new = is_new;
    if (sockets_random(random, sizeof random, &err)) {
        return ctl_fail(err.code, "%s", err.text);
    }
    secret_text(random, token->text);
    secret_hash(span_of_string(token->text), token->hash);
    token->path = ctl_option(ctl, "save");
    if (token->path) {
        /* For a new user, never overwrite a file. It may hold another user's token, perhaps that of
         * the only administrator. */
        token->fd = open(token->path, O_WRONLY | O_CREAT | O_CLOEXEC | (is_new ? O_EXCL : 0), 0600);
        if (token->fd < 0 || !token_prepare_file(token)) {
            return ctl_fail(CAIRN_FAILED, "cannot save the token to %s: %s", token->path,
                            strerror(errno));
        }
    }
    return 0;
}

/* Writes and closes the --save file. Returns 0 or an errno. */
static int token_save(const struct token *token)
{
    char line[sizeof token->text + 1];
    int size = snprintf(line, sizeof line, "%s\n", token->text);
    bool is_written =
        write(token->fd, line, (size_t)size) == size &&
        (!token->is_regular || (ftruncate(token->fd, size) == 0 && fsync(token->fd) == 0));
    return close(token->fd) == 0 && is_written ? 0 : errno;
}

/* The token may now be the only way into the cluster. So if its file fails, it goes to standard
 * output, and if that fails, to standard error. */
static int token_output(struct ctl *ctl, const struct token *token, const char *name)
{
    signal(SIGPIPE, SIG_IGN);
    int save_error = token->path ? token_save(token) : 0;
    bool is_saved = token->path && save_error == 0;
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        ctl_print_json(json_pack("{s:s, s:s}", "name", name, "token", token->text), false);
    } else if (!is_saved) {
        printf("%s\n", token->text);
    }
    bool is_printed = fflush(stdout) == 0 && !ferror(stdout);
    if (!is_saved && !is_printed) {
        return ctl_fail(CAIRN_FAILED,
                        "cannot write the token to standard output; %s already has it, so here it "
                        "is: %s",
                        name, token->text);
    }
    if (save_error != 0) {
        return ctl_fail(CAIRN_FAILED,
                        "cannot save the token to %s: %s; it is already the token of %s, so it was "
                        "printed on standard output instead",
                        token->path, strerror(save_error), name);
    }
    return 0;
}

static void set_hash(struct list *list, User *user, const struct token *token)
{
    uint8_t *hash = arena_alloc(&list->arena, sizeof token->hash);
    memcpy(hash, token->hash, sizeof token->hash);
    user->token_hash = (ProtobufCBinaryData){ sizeof token->hash, hash };
}

/* --- Commands */

struct addition {
    struct token *token; /* NULL if the user gets no token */
    bool is_first;
};

static int add(struct ctl *ctl, struct list *list, void *ctx)
{
    struct addition *addition = ctx;
    const char *name = ctl->argv[0];
    addition->is_first = list->users->n_users == 0;
    if (list_find(list, name)) {
        return ctl_fail(CAIRN_EXISTS,
                        "user %s already exists; change it with `cairn user grant`, `revoke` or "
                        "`token`",
                        name);
    }
    if (addition->is_first && !ctl_flag(ctl, "admin")) {
        return ctl_usage("the first user must be an administrator: cairn user add NAME --admin");
    }
    if (addition->is_first && !addition->token && !ctl->tls.ca && !ctl_flag(ctl, "keep-open")) {
        return ctl_usage("the first user needs a token, because the cluster has no TLS and so "
                         "accepts no certificate; omit --no-token");
    }
    if (!addition->is_first && ctl_flag(ctl, "keep-open")) {
        return ctl_usage(
            "--keep-open is only for the first user; to open a cluster that has users, "
            "run `%s anonymous` with the grants that clients need",
            printed_command(ctl, "user add").text);
    }
    User *user = list_add(list, name);
    if (addition->token) {
        set_hash(list, user, addition->token);
    }
    int exit_code = edit_rights(ctl, list, user, true);
    if (!exit_code && ctl_flag(ctl, "keep-open") && strcmp(name, rights_anonymous) != 0) {
        /* In the same write, because running clients would be refused until a second one. */
        User *others = list_add(list, rights_anonymous);
        others->reads = others->writes = arena_alloc(&list->arena, sizeof *others->reads);
        others->reads[0] = prefix_of("");
        others->n_reads = others->n_writes = 1;
    }
    return exit_code;
}

static int check_name(const char *name)
{
    return rights_is_name(name)
               ? 0
               : ctl_usage("invalid user name \"%s\": use 1 to 63 letters, digits and . _ @ + -",
                           name);
}

int ctl_user_add(struct ctl *ctl)
{
    const char *name = ctl->argv[0];
    bool has_token = !ctl_flag(ctl, "no-token") && strcmp(name, rights_anonymous) != 0;
    struct token token = { .fd = -1 };
    struct addition addition = { .token = has_token ? &token : NULL };
    int exit_code = check_name(name);
    if (!has_token && ctl_option(ctl, "save")) {
        ctl_warn("--save writes no file, because user %s gets no token", name);
    }
    if (!exit_code && has_token) {
        exit_code = token_begin(ctl, &token, true);
    }
    struct buf clients = { 0 };
    if (!exit_code && ctl_flag(ctl, "admin")) {
        user_first_prepare(ctl, has_token ? token.text : NULL, &clients);
    }
    exit_code = exit_code ? exit_code : change_list(ctl, add, &addition);
    if (exit_code) {
        buf_fini(&clients);
        token_drop(&token);
        return exit_code;
    }
    warn_of_internal_grants(ctl);
    /* The token comes first, because it may now be the only way into the cluster. */
    exit_code = has_token ? token_output(ctl, &token, name) : 0;
    if (addition.is_first && ctl_flag(ctl, "keep-open")) {
        fprintf(stderr,
                "cairn: clients without credentials can still read and write everything, as user "
                "anonymous; to prevent that, run `%s anonymous` as %s\n",
                printed_command(ctl, "user remove").text, name);
    } else if (addition.is_first) {
        fprintf(stderr,
                "cairn: from now on every client needs a user's token or certificate; to admit "
                "others, run `%s anonymous` as %s, with the grants that they need\n",
                printed_command(ctl, "user add").text, name);
        user_first_report(ctl, buf_span(&clients));
    }
    buf_fini(&clients);
    return exit_code;
}

struct backup_user {
    const char *name, *token;
};

static int set_backup(struct ctl *ctl, struct list *list, void *ctx)
{
    const struct backup_user *wanted = ctx;
    User *user = list_find(list, wanted->name);
    if (user && (!user->is_backup || user->is_admin || user->n_writes > 0)) {
        return ctl_fail(CAIRN_EXISTS, "user %s exists with other rights than --backup; remove it",
                        wanted->name);
    }
    user = user ? user : list_add(list, wanted->name);
    user->is_backup = true;
    if (wanted->token) {
        struct token token;
        secret_hash(span_of_string(wanted->token), token.hash);
        set_hash(list, user, &token);
    }
    return 0;
}

int ctl_user_set_backup(struct ctl *ctl, const char *name, const char *token)
{
    return change_list(ctl, set_backup, &(struct backup_user){ name, token });
}

static int edit(struct ctl *ctl, struct list *list, bool is_grant)
{
    User *user = list_find(list, ctl->argv[0]);
    return user ? edit_rights(ctl, list, user, is_grant) : fail_absent(ctl->argv[0]);
}

static int give(struct ctl *ctl, struct list *list, void *ctx)
{
    return edit(ctl, list, true);
}

/* `ctx` is a bool that is set if the user is an administrator. It stays set over retries. */
static int take_away(struct ctl *ctl, struct list *list, void *ctx)
{
    const User *user = list_find(list, ctl->argv[0]);
    *(bool *)ctx |= user && user->is_admin;
    return edit(ctl, list, false);
}

static int check_given(const struct ctl *ctl)
{
    return ctl->given_count || ctl_flag(ctl, "admin") || ctl_flag(ctl, "backup")
               ? 0
               : ctl_usage("%s needs --read PREFIX, --write PREFIX, --backup or --admin",
                           ctl->command->name);
}

int ctl_user_grant(struct ctl *ctl)
{
    int exit_code = check_given(ctl);
    exit_code = exit_code ? exit_code : change_list(ctl, give, NULL);
    if (!exit_code) {
        warn_of_internal_grants(ctl);
    }
    return exit_code;
}

int ctl_user_revoke(struct ctl *ctl)
{
    bool was_admin = false;
    int exit_code = check_given(ctl);
    exit_code = exit_code ? exit_code : change_list(ctl, take_away, &was_admin);
    if (!exit_code && ctl_flag(ctl, "admin") && !was_admin) {
        ctl_warn("%s was not an administrator; `cairn user show %s` lists the grants", ctl->argv[0],
                 ctl->argv[0]);
    }
    return exit_code;
}

static int renew(struct ctl *ctl, struct list *list, void *ctx)
{
    User *user = list_find(list, ctl->argv[0]);
    if (!user) {
        return fail_absent(ctl->argv[0]);
    }
    user->token_hash = (ProtobufCBinaryData){ 0 };
    if (ctx) {
        set_hash(list, user, ctx);
    }
    return 0;
}

int ctl_user_token(struct ctl *ctl)
{
    struct token token = { .fd = -1 };
    bool has_token = !ctl_flag(ctl, "no-token");
    if (!has_token && ctl_option(ctl, "save")) {
        return ctl_usage("--no-token removes the user's token, so it cannot be used with --save");
    }
    int exit_code = has_token ? token_begin(ctl, &token, false) : 0;
    exit_code = exit_code ? exit_code : change_list(ctl, renew, has_token ? &token : NULL);
    if (exit_code) {
        token_drop(&token);
        return exit_code;
    }
    return has_token ? token_output(ctl, &token, ctl->argv[0]) : 0;
}

static int drop(struct ctl *ctl, struct list *list, void *ctx)
{
    bool had_users = list->users->n_users > 0;
    for (int i = 0; i < ctl->argc; i++) {
        /* Scripts remove the user anonymous, which the first `user add` created before 0.8.0. In a
         * cluster without users, success would hide that it stays open. */
        bool may_lack = had_users && strcmp(ctl->argv[i], rights_anonymous) == 0;
        if (!may_lack && !list_find(list, ctl->argv[i])) {
            return fail_absent(ctl->argv[i]);
        }
        int status = users_check_removal(ctl_open(ctl), ctl->tls.ca != NULL, ctl->argv[i]);
        if (status) {
            return ctl_fail_last(ctl, status);
        }
        list_remove_user(list, ctl->argv[i]);
    }
    return list->users->n_users || ctl_flag(ctl, "yes")
               ? 0
               : ctl_usage("removing the last user turns off access control; pass --yes to "
                           "confirm");
}

int ctl_user_remove(struct ctl *ctl)
{
    return change_list(ctl, drop, NULL);
}

/* --- Showing */

static json_t *prefixes_json(const ProtobufCBinaryData *prefixes, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        json_t *item = json_object();
        ctl_json_bytes(item, "prefix", prefixes[i].data, prefixes[i].len);
        json_array_append_new(list, item);
    }
    return list;
}

static json_t *user_json(const User *user, bool is_self)
{
    json_t *out = json_pack("{s:s, s:b}", "name", user->name, "admin", user->is_admin);
    if (user->is_backup) {
        json_object_set_new(out, "backup", json_true());
    }
    if (!is_self) {
        json_object_set_new(out, "has_token", json_boolean(user->token_hash.len));
    }
    json_object_set_new(out, "read", prefixes_json(user->reads, user->n_reads));
    json_object_set_new(out, "write", prefixes_json(user->writes, user->n_writes));
    return out;
}

static void print_prefixes(const char *what, const ProtobufCBinaryData *prefixes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        printf("  %s ", what);
        if (prefixes[i].len) {
            ctl_print_escaped(prefixes[i].data, prefixes[i].len);
        } else {
            printf("all keys");
        }
        printf("\n");
    }
}

static void print_user(const User *user, bool is_self)
{
    printf("%s%s\n", user->name,
           is_self || user->token_hash.len || strcmp(user->name, rights_anonymous) == 0
               ? ""
               : " (no token)");
    if (user->is_admin) {
        printf("  administrator\n");
    }
    if (user->is_backup) {
        printf("  backup\n");
    }
    print_prefixes("read", user->reads, user->n_reads);
    print_prefixes("write", user->writes, user->n_writes);
}

/* Prints the user `name`, the authenticated user if `is_self` is set, or else all users. */
static int show(struct ctl *ctl, const char *name, bool is_self)
{
    struct list list = { 0 };
    int status = list_read(ctl, &list, is_self);
    bool is_json = ctl->output == CTL_JSON || ctl->output == CTL_JSONL;
    if (status) {
        return ctl_fail_last(ctl, status);
    }
    if (name && !list_find(&list, name)) {
        arena_fini(&list.arena);
        return fail_absent(name);
    }
    json_t *all = json_array();
    for (size_t i = 0; i < list.users->n_users; i++) {
        const User *user = list.users->users[i];
        if (name && strcmp(user->name, name) != 0) {
            continue;
        }
        if (is_json) {
            json_array_append_new(all, user_json(user, is_self));
        } else {
            print_user(user, is_self);
        }
    }
    if (!list.users->n_users) {
        fprintf(stderr, "cairn: there are no users: access control is off, and every client has "
                        "full access\n");
    }
    size_t i;
    json_t *user;
    bool is_one = name || is_self;
    json_array_foreach(all, i, user)
    {
        if (is_one || ctl->output == CTL_JSONL) {
            ctl_print_json(json_incref(user), ctl->output == CTL_JSON);
        }
    }
    if (ctl->output == CTL_JSON && !is_one) {
        ctl_print_json(json_incref(all), true);
    }
    json_decref(all);
    arena_fini(&list.arena);
    return 0;
}

int ctl_user_list(struct ctl *ctl)
{
    return show(ctl, NULL, false);
}

int ctl_user_show(struct ctl *ctl)
{
    return show(ctl, ctl->argc ? ctl->argv[0] : NULL, ctl->argc == 0);
}
