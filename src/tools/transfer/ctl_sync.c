/* `cairn sync`: keeps a local directory equal to the keys below a prefix. It first compares all
 * keys, then applies changes from a watch. After a recoverable error it compares all keys again.
 *
 * main calls ctl_sync through the command table. This file runs the watch and the --exec command,
 * mirror_feed.h reads what the changes lack, and mirror.h changes the files. Nothing is ever
 * written to the cluster, and the directory keeps its last state during an outage. Any error ends
 * the command before the first comparison has finished, or with --once. Later, temporary errors of
 * the cluster and errors of the directory are retried after 2 seconds. A damaged value is only left
 * out. A file for which the disk has no room fails a comparison only at its end.
 *
 * The command is owed from a change until it has succeeded, also across restarts. Files from one
 * cluster are not compared with another before that seems restored (sync_stranger.h). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "client/file_access.h"
#include "client/users.h"
#include "client/watch/client_watch.h"
#include "cluster/rights.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_typed.h"
#include "tools/watch/ctl_follow.h"
#include "tools/transfer/mirror.h"
#include "tools/transfer/mirror_links.h"
#include "tools/transfer/sync_stranger.h"

enum {
    POLL_MS = 250,
    SETTLE_MS = 50,          /* the --exec command runs after this long without changes, */
    SETTLE_MAX_MS = 1000,    /* or at the latest this long after the first change */
    LINKS_MS = 1000,         /* between two checks of hard-linked files */
    ABOVE_MS = 5000,         /* between two checks of the directories above the prefix */
    ABOVE_TIMEOUT_MS = 1000, /* short, because changes from the watch wait meanwhile */
    RETRY_MS = 2000,
    SILENCE_MS = 5 * 1000,
};

/* Results of `follow`, besides 0 and the errors of the watch. */
enum { LOCAL_ERROR = 1, OTHER_CLUSTER = 2, NEEDS_PASS = 3 };

struct syncing {
    struct ctl *ctl;
    struct mirror *mirror;
    struct mirror_feed feed;    /* of the present watch */
    struct mirror_links *links; /* those that the present watch has reported */
    uint64_t links_checked_ms;
    uint64_t above_checked_ms; /* 0 until the present watch reports something */
    const char *directory, *command;
    char *prefix;
    bool is_once, has_begun;    /* has_begun: the first comparison has finished */
    bool is_silent;             /* an outage has been reported */
    bool is_partial;            /* the user may not read all keys */
    uint64_t changed, since_ms; /* changes since the command last ran; time of the first */
    uint64_t unloaded;          /* changes since the command last succeeded */
    unsigned pause_ms;          /* after its last run; 0 if that has succeeded */
    uint64_t retry_ms;          /* when that pause ends */
    char cluster[FILE_ACCESS_CLUSTER_BYTES]; /* the id; "" until the watch reports something */
    int exit_code;
};

static void run_command(struct syncing *syncing)
{
    char count[24];
    /* The journal does not count the changes of an earlier process. */
    snprintf(count, sizeof count, "%llu",
             (unsigned long long)(syncing->unloaded ? syncing->unloaded : 1));
    /* The command would take a leading dash for an option. */
    char *directory =
        mem_printf("%s%s", syncing->directory[0] == '-' ? "./" : "", syncing->directory);
    const struct follow_variable variables[] = {
        { "CAIRN_DIR", directory, strlen(directory) },
        { "CAIRN_CHANGES", count, strlen(count) },
        { 0 },
    };
    int status = follow_run(syncing->command, variables, "", 0);
    mem_free(directory);
    if (status == 0) {
        mirror_note_reload(syncing->mirror);
        syncing->unloaded = syncing->pause_ms = 0;
    } else if (syncing->is_once) {
        syncing->exit_code = ctl_fail(
            CAIRN_FAILED, "the command exited with status %d; the next sync runs it again", status);
    } else {
        syncing->pause_ms = follow_announce_retry(status, syncing->pause_ms);
        syncing->retry_ms = follow_now_ms() + syncing->pause_ms;
    }
}

/* Runs the --exec command if there are new changes, and either no more are arriving (is_quiet) or
 * the first is older than SETTLE_MAX_MS. Without new changes, runs it if it is owed and its pause
 * is over. New changes do not wait for that, because they may correct what made it fail. */
static void settle(struct syncing *syncing, bool is_quiet)
{
    bool is_due = syncing->changed > 0
                      ? is_quiet || follow_now_ms() - syncing->since_ms > SETTLE_MAX_MS
                      : mirror_owes_reload(syncing->mirror) && follow_now_ms() >= syncing->retry_ms;
    if (syncing->has_begun && is_due) {
        syncing->unloaded += syncing->changed;
        syncing->changed = 0;
        if (syncing->command) {
            run_command(syncing);
        }
    }
}

static void report_outage(struct syncing *syncing, const struct cairn_watch *watch)
{
    uint64_t silence_ms = cairn_watch_silence_ms(watch);
    if (silence_ms > SILENCE_MS && !syncing->is_silent) {
        fprintf(stderr, "cairn: the cluster is unreachable; %s is not updated until it is back\n",
                syncing->directory);
        syncing->is_silent = true;
    } else if (silence_ms < SILENCE_MS / 2 && syncing->is_silent) {
        fprintf(stderr, "cairn: the cluster is back\n");
        syncing->is_silent = false;
    }
}

/* Warns if the user may not read the whole prefix. Watches and listings omit unreadable keys
 * silently, so only the user's grants reveal that keys may be missing. */
static void check_grants(struct syncing *syncing)
{
    struct buf list = { 0 };
    struct rights *rights = NULL;
    struct err ignored;
    uint64_t version;
    if (users_read(syncing->ctl->cairn, true, &list, &version) == 0 &&
        rights_unpack(buf_span(&list), version, &rights, &ignored) == 0 && rights->count > 0 &&
        !rights_allow(&rights->users[0], RIGHTS_READ, span_of_string(syncing->prefix))) {
        fprintf(
            stderr,
            "cairn: %s may not read all keys below \"%s\": %s contains only the readable ones\n",
            rights->users[0].name, syncing->prefix, syncing->directory);
        syncing->is_partial = true;
    }
    rights_free(rights);
    buf_fini(&list);
}

static int take(struct syncing *syncing, const struct cairn_change *change,
                const struct cairn_watch *watch)
{
    if (change->kind == CAIRN_CHANGE_READY) {
        int status = mirror_end(syncing->mirror);
        if (mirror_has_lacked_room(syncing->mirror)) {
            return status; /* the comparison is unfinished, so the command must not run yet */
        }
        if (!syncing->has_begun) {
            check_grants(syncing);
        }
        syncing->has_begun = true;
        return status;
    }
    uint64_t version;
    int changed = mirror_feed_change(&syncing->feed, change, watch, &version);
    mirror_links_note(syncing->links, change,
                      client_watch_is_at_link(watch) && change->kind != CAIRN_CHANGE_DELETE,
                      version);
    return changed;
}

/* Takes a result of the mirror's functions. Returns false if it is an error. */
static bool count_changes(struct syncing *syncing, int changed)
{
    if (changed > 0) {
        syncing->since_ms = syncing->changed ? syncing->since_ms : follow_now_ms();
        syncing->changed += (uint64_t)changed;
    }
    return changed >= 0;
}

/* Returns as mirror_links_check does. */
static int check_links(struct syncing *syncing)
{
    if (!syncing->has_begun || follow_now_ms() - syncing->links_checked_ms < LINKS_MS) {
        return 0;
    }
    int changed = mirror_links_check(syncing->links, &syncing->feed);
    syncing->links_checked_ms = follow_now_ms();
    return changed;
}

static int check_above(struct syncing *syncing, uint32_t timeout_ms)
{
    int status = mirror_feed_check_above(&syncing->feed, timeout_ms);
    syncing->above_checked_ms = follow_now_ms();
    return status;
}

/* Call it before a change is applied. A handle never changes its cluster. */
static int check_cluster(struct syncing *syncing)
{
    if (!syncing->cluster[0]) {
        file_access_cluster(syncing->ctl->cairn, syncing->cluster);
        if (mirror_is_from_other(syncing->mirror, syncing->cluster)) {
            return OTHER_CLUSTER;
        }
    }
    return mirror_set_cluster(syncing->mirror, syncing->cluster) == 0 ? 0 : LOCAL_ERROR;
}

/* Applies changes from the watch. Returns 0 when finished. */
static int follow(struct syncing *syncing, struct cairn_watch *watch)
{
    struct cairn_change change;
    while (!follow_is_over()) {
        if (!count_changes(syncing, check_links(syncing))) {
            return LOCAL_ERROR;
        }
        if (syncing->above_checked_ms != 0 &&
            follow_now_ms() - syncing->above_checked_ms >= ABOVE_MS) {
            (void)check_above(syncing, ABOVE_TIMEOUT_MS); /* the watch reports an outage */
        }
        if (mirror_needs_pass(syncing->mirror)) {
            return NEEDS_PASS;
        }
        int status = cairn_watch_next(watch, &change, syncing->changed ? SETTLE_MS : POLL_MS);
        if (status < 0) {
            return status;
        }
        if (status == 0) {
            settle(syncing, true);
            report_outage(syncing, watch);
            continue;
        }
        status = check_cluster(syncing);
        if (status == 0 && syncing->above_checked_ms == 0) {
            status = check_above(syncing, 0);
        }
        if (status != 0) {
            return status;
        }
        if (!count_changes(syncing, take(syncing, &change, watch))) {
            if (syncing->feed.status != 0) {
                return syncing->feed.status;
            }
            return mirror_needs_pass(syncing->mirror) ? NEEDS_PASS : LOCAL_ERROR;
        }
        if (change.kind == CAIRN_CHANGE_READY && syncing->is_once) {
            settle(syncing, true);
            return 0;
        }
        settle(syncing, false);
    }
    return 0;
}

/* Compares all keys once, then follows changes. Returns true if the caller should start over. */
static bool run_once(struct syncing *syncing)
{
    struct cairn_watch *watch;
    struct cairn_watch_options options = { .prefix = syncing->prefix,
                                           .prefix_size = strlen(syncing->prefix),
                                           .initial = true };
    int status = cairn_watch_open(ctl_open(syncing->ctl), &options, &watch);
    if (status == 0) {
        client_watch_limit_values(watch, 0);
        mirror_begin(syncing->mirror);
        syncing->feed = (struct mirror_feed){ .cairn = syncing->ctl->cairn,
                                              .mirror = syncing->mirror,
                                              .prefix = span_of_string(syncing->prefix) };
        syncing->above_checked_ms = 0;
        syncing->links = mirror_links_new();
        status = follow(syncing, watch);
        mirror_links_free(syncing->links);
        mirror_feed_fini(&syncing->feed);
        cairn_watch_close(watch);
    }
    if (status == 0 || (status < 0 && follow_is_over())) {
        return false;
    }
    if (status == NEEDS_PASS) {
        return true;
    }
    if (status == OTHER_CLUSTER) {
        syncing->exit_code =
            stranger_wait(syncing->ctl, syncing->prefix, syncing->directory, syncing->is_once);
        return syncing->exit_code == 0 && !follow_is_over();
    }
    bool is_local = status == LOCAL_ERROR,
         may_pass = is_local || cairn_error(status)->is_retryable || status == CAIRN_TOO_OLD;
    if (!may_pass || !syncing->has_begun || syncing->is_once) {
        syncing->exit_code = is_local ? 1 : ctl_fail_last(syncing->ctl, status);
        return false;
    }
    if (status != CAIRN_TOO_OLD) {
        if (!is_local && !syncing->is_silent) {
            fprintf(stderr, "cairn: %s; retrying\n", cairn_last_error(syncing->ctl->cairn));
            syncing->is_silent = true;
        }
        follow_sleep(RETRY_MS);
    }
    return !follow_is_over();
}

/* Returns false also if the cluster cannot tell. */
static bool lacks_keys(struct ctl *ctl, const char *prefix)
{
    struct cairn_scan_options options = {
        .prefix = prefix, .prefix_size = strlen(prefix), .limit = 1, .keys_only = true
    };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    if (cairn_scan_open(ctl_open(ctl), &options, &scan) != 0) {
        return false;
    }
    int status = cairn_scan_next(scan, &entry);
    cairn_scan_close(scan);
    return status == 0;
}

/* Recognizes `cairn sync ./dir prefix/`, which is meant as an upload: the prefix has no keys, and
 * names a local directory. A script may mirror "config" or "/etc/app" before there are keys, or after
 * the last has gone. So this only warns, unless a person has typed a prefix that begins with "./" or
 * "../", and the target would be created. Returns 0 or the exit code. */
static int check_direction(const struct syncing *syncing)
{
    static const char advice[] =
        "`cairn sync PREFIX DIR` only downloads; to upload a directory, run "
        "`cairn import DIR --prefix PREFIX`";
    struct ctl *ctl = syncing->ctl;
    const char *prefix = syncing->prefix;
    struct stat source, target;
    char shown[200];
    if (ctl->path || ctl->literal_from == 0 || stat(prefix, &source) != 0) {
        return 0;
    }
    bool has_target = stat(syncing->directory, &target) == 0;
    if ((has_target && source.st_dev == target.st_dev && source.st_ino == target.st_ino) ||
        !lacks_keys(ctl, prefix)) {
        return 0;
    }
    ctl_escape(prefix, strlen(prefix), shown, sizeof shown);
    if (!has_target && typed_at_prompt() &&
        (strncmp(prefix, "./", 2) == 0 || strncmp(prefix, "../", 3) == 0)) {
        return ctl_usage("\"%s\" is a local directory, and no key begins with it. %s. If it is "
                         "the prefix, put -- before it",
                         shown, advice);
    }
    ctl_warn("\"%s\" is a local directory, and no key begins with it. %s", shown, advice);
    return 0;
}

int ctl_sync(struct ctl *ctl)
{
    char text[256];
    size_t size = strlen(ctl->argv[0]);
    struct syncing syncing = { .ctl = ctl,
                               .directory = ctl->argv[1],
                               .command = ctl_option(ctl, "exec"),
                               .is_once = ctl_flag(ctl, "once"),
                               .prefix = calloc(1, size + 2) };
    if (!syncing.prefix) {
        return ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    memcpy(syncing.prefix, ctl->argv[0], size);
    if (size > 0 && syncing.prefix[size - 1] != '/') {
        syncing.prefix[size] = '/'; /* the prefix names a directory, as for a mount */
    }
    int exit_code = check_direction(&syncing);
    if (exit_code) {
        free(syncing.prefix);
        return exit_code;
    }
    follow_until_signal();
    struct mirror_options options = { .takes_over = ctl_flag(ctl, "take-over"),
                                      .has_reload = syncing.command != NULL };
    syncing.mirror = mirror_open(syncing.directory, syncing.prefix, options, text);
    if (!syncing.mirror) {
        free(syncing.prefix);
        return ctl_fail(CAIRN_FAILED, "%s", text);
    }
    while (run_once(&syncing)) {
    }
    mirror_close(syncing.mirror);
    free(syncing.prefix);
    if (syncing.exit_code == 0 && syncing.is_once && !syncing.has_begun) {
        return ctl_fail(CAIRN_CANCELLED, "interrupted before %s was up to date", syncing.directory);
    }
    if (syncing.exit_code == 0 && syncing.is_once && syncing.feed.unreadable > 0) {
        return cairn_error(CAIRN_CORRUPT)->exit_code;
    }
    if (syncing.exit_code == 0 && syncing.is_once && syncing.is_partial) {
        return cairn_error(CAIRN_DENIED)->exit_code;
    }
    return syncing.exit_code;
}
