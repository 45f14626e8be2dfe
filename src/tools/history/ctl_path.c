/* Paths as arguments; see ctl_path.h.
 *
 * Any text is a valid key, so the spelling alone cannot decide. An argument is a path only if all
 * of these hold:
 *
 * 1. It is "." or "..", or begins with "/", "./" or "../", and it does not follow "--". An
 *    option's value needs a command line without "--".
 * 2. It leads to a Cairn mount.
 * 3. As a key, it names nothing in the cluster, now or in the history. If the cluster cannot tell,
 *    the command fails, because a guess could undo the wrong keys.
 *
 * Rule 3 cannot tell a path from a prefix whose keys do not exist yet, or no longer. The second run
 * of a script's `del --prefix /data/tmp/` must neither delete the files of a mount at /data, nor
 * fail. So in a script, only the history commands and `locks` take a path. The others take one
 * from a person, who must confirm it where help does not show PATH. A command with reads_directory
 * changes nothing in the cluster, and only needs the directory to be there.
 *
 * With --path, the user has said that every prefix is a path, and only rule 2 is checked.
 *
 * The command never connects to a mount's endpoints to compare clusters, because that would send
 * the credentials of one cluster to another. */
#include "tools/history/ctl_path.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/file_access.h"
#include "client/users.h"
#include "cluster/rights.h"
#include "tools/cli/ctl_typed.h"
#include "tools/cli/mount_path.h"
#include "tools/cli/shell_word.h"
#include "tools/history/ctl_past.h"

enum { HINT_MS = 2000 }; /* a hint is not worth a long wait during an outage */

static const uint64_t present = UINT64_MAX; /* later than any commit time */

struct translation {
    struct ctl *ctl;
    const char *typed;
    char shown[PAST_KEY_TEXT_BYTES]; /* `typed`, escaped */
    bool takes_key, takes_prefix, takes_path;
    bool is_literal, is_declared; /* the user has passed --, or --path */
    char *key;                 /* the result: what replaces `typed`, or NULL; the caller owns it */
    bool has_switched_cluster; /* the endpoints are now the mount's */
    uint32_t timeout_ms;
    int status; /* of the first request that could not tell; no more are sent then */
    struct cairn_history_report *catalog; /* NULL until it is needed */
    struct mount_path path;
};

/* Returns the index of the command's argument that may be a path, or -1. */
static int argument_of(const struct ctl_command *command)
{
    for (int i = 0; i < 2 && !command->is_raw; i++) {
        if (ctl_has_placeholder(command, i, "PREFIX") ||
            ctl_has_placeholder(command, i, "KEY|PATH")) {
            return i;
        }
    }
    return -1;
}

static bool is_prefix_option(const struct ctl_option *option)
{
    return option->argument &&
           (strcmp(option->argument, "PREFIX") == 0 || strcmp(option->argument, "NEW") == 0);
}

bool path_is_accepted(const struct ctl_command *command)
{
    int index = argument_of(command);
    return index >= 0 && ctl_has_placeholder(command, index, "PATH");
}

bool path_is_taken_in_scripts(const struct ctl_command *command)
{
    return command->group == ctl_find_command("log")->group || command->run == ctl_locks;
}

bool path_needs_confirmation(const struct ctl_command *command)
{
    bool has_prefix = argument_of(command) >= 0 && !path_is_accepted(command);
    for (size_t i = 0; i < CTL_OPTIONS_MAX && command->options[i].name; i++) {
        has_prefix |= is_prefix_option(&command->options[i]);
    }
    return has_prefix;
}

/* --- What the cluster knows of a key or prefix */

static void note_status(struct translation *self, int status)
{
    bool is_answer = status >= 0 || status == CAIRN_NOT_FOUND || status == CAIRN_NO_HISTORY ||
                     status == CAIRN_DENIED;
    self->status = self->status != 0 || is_answer ? self->status : status;
}

static const struct cairn_history_report *catalog_of(struct translation *self)
{
    static const struct cairn_history_report empty;
    struct cairn_history_request list = { .verb = CAIRN_HISTORY_LIST,
                                          .timeout_ms = self->timeout_ms };
    if (!self->catalog && self->status == 0) {
        note_status(self, cairn_history_call(ctl_open(self->ctl), &list, &self->catalog));
    }
    return self->catalog ? self->catalog : &empty;
}

/* `snapshot` is NULL for the present. */
static bool exists(struct translation *self, struct span keys, bool is_prefix,
                   const struct cairn_snapshot *snapshot)
{
    enum cairn_consistency consistency = snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE;
    struct cairn *cairn = ctl_open(self->ctl);
    int status;
    if (self->status != 0) {
        return false;
    }
    if (is_prefix) {
        struct cairn_scan_options options = { .prefix = keys.data,
                                              .prefix_size = keys.size,
                                              .limit = 1,
                                              .keys_only = true,
                                              .consistency = consistency,
                                              .snapshot = snapshot,
                                              .timeout_ms = self->timeout_ms };
        struct cairn_scan *scan;
        struct cairn_entry entry;
        if ((status = cairn_scan_open(cairn, &options, &scan)) == 0) {
            status = cairn_scan_next(scan, &entry);
            cairn_scan_close(scan);
        }
    } else {
        struct cairn_request get = { .verb = CAIRN_GET_META,
                                     .key = keys.data,
                                     .key_size = keys.size,
                                     .consistency = consistency,
                                     .snapshot = snapshot,
                                     .timeout_ms = self->timeout_ms };
        struct cairn_result result = { 0 };
        status = cairn_call(cairn, &get, &result);
        status = status == 0 ? 1 : status;
        cairn_result_free(&result);
    }
    status = status == CAIRN_PURGED ? 1 : status;
    note_status(self, status);
    return status == 1;
}

static uint64_t last_change(struct translation *self, struct span keys, bool is_prefix)
{
    struct cairn_log_options options = { .prefix = is_prefix ? keys.data : NULL,
                                         .prefix_size = is_prefix ? keys.size : 0,
                                         .key = is_prefix ? NULL : keys.data,
                                         .key_size = is_prefix ? 0 : keys.size,
                                         .newest_first = true,
                                         .limit = 1,
                                         .timeout_ms = self->timeout_ms };
    struct cairn_log *log;
    struct cairn_log_entry entry = { 0 };
    int status = self->status ? self->status : cairn_log_open(ctl_open(self->ctl), &options, &log);
    if (status == 0) {
        status = cairn_log_next(log, &entry);
        cairn_log_close(log);
    }
    note_status(self, status);
    return status == 1 ? entry.commit.time : 0;
}

/* A cluster can have thousands of snapshots, so only those on the command line are searched. */
static uint64_t last_snapshot(struct translation *self, struct span keys, bool is_prefix)
{
    const struct cairn_history_report *catalog = catalog_of(self);
    uint64_t last = 0;
    for (size_t i = 0; i < catalog->snapshot_count; i++) {
        const struct cairn_named_snapshot *named = &catalog->snapshots[i];
        struct cairn_snapshot *snapshot;
        if (named->time > last && past_is_named(self->ctl, named->name)) {
            int status = cairn_snapshot_at(ctl_open(self->ctl), named->time, &snapshot);
            note_status(self, status);
            if (status == 0) {
                last = exists(self, keys, is_prefix, snapshot) ? named->time : last;
                cairn_snapshot_close(snapshot);
            }
        }
    }
    return last;
}

/* Returns the last commit time at which the key, or a key with the prefix, is known; or 0. */
static uint64_t last_seen(struct translation *self, struct span keys, bool is_prefix)
{
    if (keys.size > CAIRN_KEY_BYTES_MAX) {
        return 0;
    }
    if (exists(self, keys, is_prefix, NULL)) {
        return present;
    }
    uint64_t time = last_change(self, keys, is_prefix);
    return time != 0 ? time : last_snapshot(self, keys, is_prefix);
}

/* Whether a rule has this prefix, or with `or_below` a rule or a snapshot has a longer one. */
static bool is_in_catalog(struct translation *self, struct span prefix, bool or_below)
{
    const struct cairn_history_report *catalog = catalog_of(self);
    bool is_found = false;
    for (size_t i = 0; i < catalog->rule_count; i++) {
        struct span kept = span_of(catalog->rules[i].prefix, catalog->rules[i].prefix_size);
        is_found |= or_below ? span_has_prefix(kept, prefix) : span_equal(kept, prefix);
    }
    for (size_t i = 0; or_below && i < catalog->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &catalog->snapshots[i];
        is_found |= span_has_prefix(span_of(snapshot->prefix, snapshot->prefix_size), prefix);
    }
    return is_found;
}

static bool is_dots(const char *text)
{
    return strcmp(text, ".") == 0 || strcmp(text, "..") == 0;
}

/* Rule 3. As a prefix, "." would match every hidden file at the top, so it counts as "./". */
static bool names_keys(struct translation *self)
{
    struct span typed = span_of_string(self->typed);
    if (!self->takes_key && is_in_catalog(self, typed, false)) {
        return true;
    }
    bool is_prefix = !self->takes_key ||
                     (self->takes_prefix && past_scope_of(self->ctl, self->typed).key.size == 0);
    if (is_prefix && !is_dots(self->typed)) {
        return last_seen(self, typed, true) != 0;
    }
    char *directory = mem_printf("%s/", self->typed);
    bool is_found =
        last_seen(self, typed, false) != 0 || last_seen(self, span_of_string(directory), true) != 0;
    mem_free(directory);
    return is_found;
}

/* Whether the cluster has keys that begin like the text, such as "/srv/" for "/srv/app/". The history
 * commands and `locks` take a path in spite of such keys. */
static bool has_similar_keys(struct translation *self)
{
    const char *slash = strchr(self->typed + 1, '/');
    size_t size = slash ? (size_t)(slash + 1 - self->typed) : 0;
    return !path_is_taken_in_scripts(self->ctl->command) && size > 0 &&
           size <= CAIRN_KEY_BYTES_MAX && exists(self, span_of(self->typed, size), true, NULL);
}

/* Whether the user's grants can cover keys that are spelled like this path. Nodes would log each
 * search for other keys as a denial. */
static bool may_read_such_keys(struct translation *self)
{
    struct buf list = { 0 };
    struct rights *rights = NULL;
    struct err ignored;
    uint64_t version;
    int status = users_read(ctl_open(self->ctl), true, &list, &version);
    if (status == CAIRN_TIMEOUT || status == CAIRN_UNAVAILABLE || status == CAIRN_CONNECT) {
        note_status(self, status);
    }
    char *start = mem_printf("%.*s/", (int)strspn(self->typed, "."), self->typed);
    bool may_read = status != 0 || rights_unpack(buf_span(&list), version, &rights, &ignored) ||
                    rights->count == 0 || rights_list_some(rights->users, span_of_string(start));
    mem_free(start);
    rights_free(rights);
    buf_fini(&list);
    return may_read;
}

/* A path that does not exist is what it was last. If it never existed, it is a directory only for a
 * command that takes no key. */
static bool was_directory(struct translation *self)
{
    struct span key = span_of(self->path.key, self->path.key_size);
    char *text = mem_printf("%s/", self->path.key);
    struct span prefix = span_of_string(text);
    uint64_t file_time = last_seen(self, key, false),
             directory_time = last_seen(self, prefix, true);
    bool is_directory = directory_time > file_time;
    if (file_time == 0 && directory_time == 0) {
        is_directory =
            self->takes_key ? is_in_catalog(self, prefix, true) : !is_in_catalog(self, key, false);
    }
    mem_free(text);
    return is_directory && key.size < CAIRN_KEY_BYTES_MAX;
}

/* --- The cluster */

static bool has_endpoint(const char *list, const char *endpoint, size_t size)
{
    for (const char *at = list; *at; at += strspn(at, ",")) {
        size_t listed = strcspn(at, ",");
        if (listed == size && strncmp(at, endpoint, size) == 0) {
            return true;
        }
        at += listed;
    }
    return false;
}

bool path_share_endpoint(const char *left, const char *right)
{
    for (const char *at = left; *at; at += strspn(at, ",")) {
        size_t size = strcspn(at, ",");
        if (has_endpoint(right, at, size)) {
            return true;
        }
        at += size;
    }
    return false;
}

/* As with .cairn/env, another user must not be able to lead the caller's token to their nodes. */
static int use_mount_endpoints(struct translation *self)
{
    struct ctl *ctl = self->ctl;
    const struct mount_path *path = &self->path;
    char shown[PAST_KEY_TEXT_BYTES];
    if (ctl->has_endpoints || path_share_endpoint(path->endpoints, ctl->endpoints)) {
        return 0;
    }
    ctl_escape(path->endpoints, strlen(path->endpoints), shown, sizeof shown);
    if (path->mount->owner != 0 && path->mount->owner != geteuid()) {
        return ctl_usage("%s is on another user's mount of %s; if you trust these endpoints, pass "
                         "them with --endpoints",
                         self->shown, shown);
    }
    char *endpoints = strdup(path->endpoints);
    if (!endpoints) {
        return ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    free((void *)(uintptr_t)ctl->endpoints);
    ctl->endpoints = ctl->settings[SETTING_ENDPOINTS] = endpoints;
    self->has_switched_cluster = true;
    fprintf(stderr,
            "cairn: using the mount's cluster; commands without a path need --endpoints %s\n",
            shell_word(endpoints).text);
    return 0;
}

/* For a key that a sentence tells the user to pass. Even a plain one gets quotes, to set it apart. */
static struct shell_word quote_key(const char *key)
{
    struct shell_word word = shell_word(key);
    if (!key[0] || strcmp(word.text, key) == 0) {
        snprintf(word.text, sizeof word.text, "\"%s\"", key);
    }
    return word;
}

/* A node must have answered before. */
static int check_cluster(struct translation *self)
{
    const struct mount_path *path = &self->path;
    char ours[FILE_ACCESS_CLUSTER_BYTES], its[FILE_ACCESS_CLUSTER_BYTES];
    file_access_cluster(ctl_open(self->ctl), ours);
    if (!mount_path_cluster(path->mount, its, sizeof its)) {
        return ctl_usage("the mount of %s does not say which cluster it shows; if that is %s, pass "
                         "the key %s instead of the path",
                         self->shown, self->ctl->endpoints, quote_key(path->key).text);
    }
    if (strcmp(ours, its) != 0) {
        return ctl_usage("%s is on a mount of another cluster than %s; pass --endpoints %s",
                         self->shown, self->ctl->endpoints, shell_word(path->endpoints).text);
    }
    return 0;
}

int path_use_endpoints(struct ctl *ctl, const struct mount_path *directory)
{
    return use_mount_endpoints(
        &(struct translation){ .ctl = ctl, .shown = "this directory", .path = *directory });
}

int path_check_cluster(struct ctl *ctl, const struct mount_path *directory)
{
    return check_cluster(
        &(struct translation){ .ctl = ctl, .shown = "this directory", .path = *directory });
}

/* --- Whether the user means the path */

/* A background job would be stopped if it read the answer. */
static bool can_ask(void)
{
    return isatty(STDERR_FILENO) && tcgetpgrp(STDIN_FILENO) == getpgrp();
}

static bool exists_locally(const struct translation *self)
{
    return faccessat(AT_FDCWD, self->typed, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

/* For a text that leads to a mount, but also names keys. It stays a key. Only a person who may have
 * meant the path is stopped before something changes. */
static int keep_key(const struct translation *self)
{
    if (!self->takes_path && can_ask() && (self->has_switched_cluster || exists_locally(self))) {
        return ctl_usage("%s is a path on a mount, but the cluster also has keys that begin like "
                         "it; for the path, pass --path",
                         self->shown);
    }
    ctl_warn("\"%s\" is taken as a key, not as a path on the mount, because the cluster has such a "
             "key or rule",
             self->shown);
    return 0;
}

/* Whether a ".." follows a name that is no directory. mount_path_find allows that, for the sake of
 * deleted paths, but rm(1) would not take "typo/.." for the working directory. */
static bool leaves_absent_directory(const char *path)
{
    bool is_found = false;
    for (const char *at = path; !is_found && (at = strstr(at, "/..")); at += strlen("/..")) {
        char *head = mem_printf("%.*s/", (int)(at - path), path);
        is_found = (at[3] == '/' || at[3] == '\0') && access(head, F_OK) != 0;
        mem_free(head);
    }
    return is_found;
}

/* For a command that deletes, overwrites or grants. A read-only mount may show the past, and another
 * user's mount may claim any prefix. */
static int confirm_change(const struct translation *self, const char *prefix)
{
    const struct mountinfo_entry *mount = self->path.mount;
    const char *command = self->ctl->command->name;
    struct statvfs about;
    char answer[16];
    bool is_foreign = mount->owner != 0 && mount->owner != geteuid();
    if (leaves_absent_directory(self->typed)) {
        return ctl_usage("cannot use the path %s: the directory before .. does not exist",
                         self->shown);
    }
    if (is_foreign || statvfs(mount->mountpoint, &about) != 0 || (about.f_flag & ST_RDONLY)) {
        return ctl_usage("%s is on %s mount; to run `cairn %s` on its keys, pass the prefix %s",
                         self->shown, is_foreign ? "another user's" : "a read-only", command,
                         quote_key(self->key).text);
    }
    if (self->is_declared) {
        return 0;
    }
    if (!can_ask()) {
        return ctl_usage("%s is a path on a mount, and `cairn %s` does not guess; for the mount's "
                         "files, pass --path or the prefix %s",
                         self->shown, command, quote_key(self->key).text);
    }
    fprintf(stderr, "%s is on a Cairn mount, and stands for the prefix \"%s\"%s.\n", self->shown,
            prefix, prefix[0] ? "" : ", which is ALL keys");
    fprintf(stderr, "Run `cairn %s` with that prefix? [y/N] ", command);
    if (fgets(answer, sizeof answer, stdin) &&
        (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0)) {
        return 0;
    }
    return ctl_fail(CAIRN_CANCELLED, "nothing was changed");
}

/* For a command with reads_directory. If the mount never had the directory, the text is as likely a
 * prefix whose first key is still to come. */
static int confirm_read(struct translation *self, const char *prefix)
{
    if (self->is_declared) {
        return 0;
    }
    if (exists_locally(self) || last_seen(self, span_of_string(self->key), true) != 0) {
        fprintf(stderr, "cairn: %s stands for the prefix \"%s\"\n", self->shown, prefix);
        return 0;
    }
    if (self->status != 0) {
        return ctl_fail_last(self->ctl, self->status);
    }
    return ctl_usage("%s is a path on a mount, but there is no such directory; to use it anyway, "
                     "pass --path or the prefix %s",
                     self->shown, quote_key(self->key).text);
}

/* --- The argument */

static int replace_text(struct translation *self)
{
    const struct ctl_command *command = self->ctl->command;
    struct mount_path *path = &self->path;
    bool is_directory = path->kind == MOUNT_PATH_DIRECTORY;
    if (strlen(path->key) != path->key_size ||
        (!is_directory && path->key[path->key_size - 1] == '/')) {
        return ctl_usage("cannot use the path %s: its key has a NUL byte or ends in a slash; pass "
                         "its directory",
                         self->shown);
    }
    bool adds_slash = path->kind == MOUNT_PATH_ABSENT && was_directory(self);
    if (self->status != 0) {
        return ctl_fail_last(self->ctl, self->status);
    }
    if ((is_directory || adds_slash) && !self->takes_prefix) {
        return ctl_usage("%s is a directory, and `cairn %s` takes one file", self->shown,
                         command->name);
    }
    self->key = mem_printf("%s%s", path->key, adds_slash ? "/" : "");
    if (self->takes_path && !command->reads_directory) {
        return 0;
    }
    char shown[PAST_KEY_TEXT_BYTES];
    size_t size = strlen(self->key);
    ctl_escape(self->key, size, shown, sizeof shown);
    if (size > 0 && self->key[size - 1] != '/') { /* as a prefix, "log" would include "login" */
        return ctl_usage("%s is not a directory, and `cairn %s` takes a prefix; its key is \"%s\"",
                         self->shown, command->name, shown);
    }
    return self->takes_path ? confirm_read(self, shown) : confirm_change(self, shown);
}

static int translate(struct translation *self, const struct mountinfo *table)
{
    struct ctl *ctl = self->ctl;
    enum mount_path_status found =
        self->typed[0] ? mount_path_find(table, self->typed, &self->path) : MOUNT_PATH_ELSEWHERE;
    const char *reason = mount_path_status_text(found);
    if (found == MOUNT_PATH_ELSEWHERE) {
        return self->is_declared ? ctl_usage("cannot use the path \"%s\": %s", self->shown, reason)
                                 : 0;
    }
    /* A change goes to another cluster only if the user can confirm it. */
    bool may_switch = !ctl->cairn && (self->takes_path || self->is_declared || can_ask());
    int exit_code = may_switch ? use_mount_endpoints(self) : 0;
    if (exit_code) {
        return exit_code;
    }
    if (self->is_declared) {
        exists(self, span_of_string("/"), false, NULL); /* check_cluster needs an answer */
    } else if (may_read_such_keys(self) && (has_similar_keys(self) || names_keys(self))) {
        return keep_key(self);
    }
    if (self->status != 0) {
        return ctl_fail_last(ctl, self->status);
    }
    if (found != MOUNT_PATH_OK) {
        return ctl_usage("cannot use the path %s: %s", self->shown, reason);
    }
    exit_code = check_cluster(self);
    return exit_code ? exit_code : replace_text(self);
}

/* For "f" in a directory of a mount, which stays a key. The cluster is asked first, so that a
 * command with a valid key does not depend on the mount. */
static void hint_at_path(struct translation *self, const struct mountinfo *table,
                         bool looks_like_path)
{
    struct cairn_commit commit;
    self->timeout_ms = self->timeout_ms < HINT_MS ? self->timeout_ms : HINT_MS;
    if (!self->typed[0] || cairn_commit_parse(self->typed, &commit) ||
        !mount_path_has_working_directory(table) || names_keys(self) || self->status != 0 ||
        mount_path_find(table, self->typed, &self->path) != MOUNT_PATH_OK) {
        return;
    }
    struct span key = span_of(self->path.key, self->path.key_size);
    if (span_has_prefix(key, span_of_string(self->typed)) && key.size <= strlen(self->typed) + 1) {
        return; /* at the top of a mount of all keys, it makes no difference */
    }
    bool is_absent = self->path.kind == MOUNT_PATH_ABSENT;
    if (exists_locally(self) || last_seen(self, key, !is_absent) != 0 ||
        (is_absent && self->takes_key && was_directory(self))) {
        ctl_warn("\"%s\" is taken as a key; for the path on the mount, write %s%s%s", self->shown,
                 looks_like_path ? "" : "./", shell_word(self->typed).text,
                 self->is_literal ? " without --" : "");
    }
}

/* For a script's prefix, which stays what it is. No file system is touched, as one may hang. */
static void warn_script(struct translation *self, const struct mountinfo *table)
{
    self->timeout_ms = self->timeout_ms < HINT_MS ? self->timeout_ms : HINT_MS;
    if (mount_path_begins_on_mount(table, self->typed) && !has_similar_keys(self) &&
        !names_keys(self)) {
        ctl_warn("\"%s\" is taken as a prefix of keys; for the path on the mount, a script must "
                 "pass --path",
                 self->shown);
    }
}

static bool is_spelled_as_path(const char *text)
{
    size_t dots = strspn(text, ".");
    return dots <= 2 && (text[dots] == '/' || (dots > 0 && text[dots] == '\0'));
}

static int read_text(struct translation *self)
{
    bool looks_like_path = is_spelled_as_path(self->typed);
    struct mountinfo table;
    int exit_code = 0;
    self->timeout_ms = self->ctl->timeout_ms;
    ctl_escape(self->typed, strlen(self->typed), self->shown, sizeof self->shown);
    mountinfo_init(&table);
    bool may_be_path = looks_like_path && !self->is_literal;
    bool may_guess = path_is_taken_in_scripts(self->ctl->command) || typed_at_prompt();
    if (self->is_declared || (may_be_path && may_guess)) {
        exit_code = translate(self, &table);
    } else if (may_be_path) {
        warn_script(self, &table);
    } else if (self->takes_path && may_guess) {
        hint_at_path(self, &table, looks_like_path);
    }
    if (exit_code == CTL_USAGE_EXIT && !self->is_declared) {
        fprintf(stderr,
                "cairn: for keys that begin with \"%s\", put -- before the arguments and after the "
                "options\n",
                self->shown);
    }
    mountinfo_fini(&table);
    free(self->catalog);
    return exit_code;
}

static int read_argument(struct ctl *ctl, int index, bool is_declared)
{
    struct translation translation = {
        .ctl = ctl,
        .typed = ctl->argv[index],
        .takes_key = ctl_has_placeholder(ctl->command, index, "KEY"),
        .takes_prefix = ctl_has_placeholder(ctl->command, index, "PREFIX"),
        .takes_path = ctl_has_placeholder(ctl->command, index, "PATH"),
        .is_literal = index >= ctl->literal_from,
        .is_declared = is_declared,
    };
    int exit_code = read_text(&translation);
    if (translation.key) {
        ctl->path = translation.typed;
        ctl->argv[index] = ctl->path_key = translation.key;
    }
    return exit_code;
}

static int read_option(struct ctl *ctl, struct ctl_given *given, bool is_declared)
{
    struct translation translation = { .ctl = ctl,
                                       .typed = given->value,
                                       .takes_prefix = true,
                                       .is_literal = ctl->literal_from != INT_MAX,
                                       .is_declared = is_declared };
    int exit_code = read_text(&translation);
    if (translation.key) {
        given->value = given->path_key = translation.key;
    }
    ctl->values[given->option] = given->value; /* the last one counts */
    return exit_code;
}

int path_translate(struct ctl *ctl, bool is_declared)
{
    int index = argument_of(ctl->command);
    bool has_prefix = index >= 0 && index < ctl->argc;
    int exit_code = has_prefix ? read_argument(ctl, index, is_declared) : 0;
    for (size_t i = 0; i < ctl->given_count && exit_code == 0; i++) {
        if (is_prefix_option(&ctl->command->options[ctl->given[i].option])) {
            exit_code = read_option(ctl, &ctl->given[i], is_declared);
            has_prefix = true;
        }
    }
    if (is_declared && !has_prefix) {
        return ctl_usage("--path applies to a PREFIX, and this command line has none; see `cairn "
                         "help %s`",
                         ctl->command->name);
    }
    return exit_code;
}

int path_check_protected(struct ctl *ctl)
{
    int index = argument_of(ctl->command);
    if (index < 0 || index >= ctl->argc || index >= ctl->literal_from || ctl->path) {
        return 0;
    }
    struct translation self = { .ctl = ctl,
                                .typed = ctl->argv[index],
                                .timeout_ms = ctl->timeout_ms };
    struct span prefix = span_of_string(self.typed);
    bool is_source = strstr(self.typed, ":/") && !strstr(self.typed, "://");
    ctl_escape(prefix.data, prefix.size, self.shown, sizeof self.shown);
    if (is_dots(self.typed)) { /* such a rule would also keep "." from being a path */
        return ctl_usage("cannot use %s as a path on a Cairn mount; pass a mounted directory or "
                         "its prefix, or put -- first for the keys that begin with \"%s\"",
                         self.shown, self.shown);
    }
    if ((is_source || is_spelled_as_path(self.typed)) && !exists(&self, prefix, true, NULL) &&
        self.status == 0) {
        ctl_warn("no key begins with \"%s\", so this protects no files; pass a directory that is "
                 "mounted on this host, or its prefix, such as app/ for a mount of :/app",
                 self.shown);
    }
    return 0;
}

void path_free(struct ctl *ctl)
{
    mem_free(ctl->path_key);
    for (size_t i = 0; i < ctl->given_count; i++) {
        mem_free(ctl->given[i].path_key);
    }
}
