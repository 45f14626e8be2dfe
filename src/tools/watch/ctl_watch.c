/* `cairn watch`: prints each change to the watched keys, or runs a command for it, until a signal
 * arrives or --limit is reached.
 *
 * main calls ctl_watch through the command table and exits with its result. The client library
 * waits out an outage and resumes without missing a change, so this file only warns about it. An
 * error of the watch itself ends the command, for example a resume token (--since) that is too old.
 * The --exec command runs for one change at a time. Its failure does not end the watch, and only
 * --retry repeats it: a command that fails for some changes by design would block all later ones. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/trouble.h"
#include "base/watch_filter.h"
#include "client/watch/client_watch.h"
#include "tools/cli/ctl.h"
#include "tools/watch/ctl_follow.h"
#include "tools/watch/value_file.h"

enum {
    POLL_MS = 250,         /* how often to check for a signal */
    MARK_MS = 10 * 1000,   /* with -o jsonl, print a token after this idle time */
    SHOWN_BYTES_MAX = 200, /* longest part of a value shown on a terminal */
    SILENCE_MS = 5 * 1000, /* warn once if the cluster is silent for this long */
    SILENT_POLLS = 8,      /* fewer than an outage has from half of that time on */
};

struct watching {
    struct ctl *ctl;
    struct cairn_watch *watch;
    const char *command; /* --exec, or NULL to print the changes */
    struct value_file large;
    uint64_t reported, limit;
    uint64_t failed;   /* changes for which the command has failed */
    uint64_t token_ms; /* when the last token was printed */
    bool is_silent;    /* the warning about silence has been printed */
    bool is_cut_short; /* a signal has ended the command too, so the token would skip its change */
    bool shows_internal;
    unsigned silent_polls; /* in a row; see report_silence */
    int exit_code;
    bool has_met_link; /* the warning about hard links has been printed */
};

static const char *const kinds[] = {
    [CAIRN_CHANGE_PUT] = "put",         [CAIRN_CHANGE_DELETE] = "delete",
    [CAIRN_CHANGE_ATTRIBUTES] = "meta", [CAIRN_CHANGE_PRESENT] = "present",
    [CAIRN_CHANGE_READY] = "ready",
};

/* --- Printing */

static void print_json(struct watching *watching, const char *kind,
                       const struct cairn_change *change)
{
    json_t *object = json_pack("{s:s}", "kind", kind);
    const char *token = cairn_watch_token(watching->watch);
    if (change && change->key_size > 0) {
        ctl_json_bytes(object, "key", change->key, change->key_size);
        if (change->value) {
            ctl_json_bytes(object, "value", change->value, change->value_size);
        }
        ctl_json_meta(object, &change->meta);
        if (change->has_expired) {
            json_object_set_new(object, "expired", json_true());
        }
    }
    if (token[0]) {
        json_object_set_new(object, "since", json_string(token));
    }
    ctl_print_json(object, false);
    watching->token_ms = follow_now_ms();
}

static bool lacks_value(const struct cairn_change *change)
{
    return change->kind != CAIRN_CHANGE_DELETE && !change->value && change->meta.size > 0;
}

/* Prints a change, escaped as by scan so that its bytes cannot control a terminal. */
static void print_text(const struct watching *watching, const struct cairn_change *change)
{
    void (*write)(const void *, size_t) =
        watching->ctl->output == CTL_RAW ? ctl_write : ctl_print_escaped;
    bool is_shown = watching->ctl->output == CTL_DEFAULT && isatty(STDOUT_FILENO);
    size_t size = change->value_size;
    bool is_cut = is_shown && size > SHOWN_BYTES_MAX;
    /* A script would take a put without a third column for an empty value. */
    printf("%s\t", lacks_value(change) ? "omitted" : kinds[change->kind]);
    write(change->key, change->key_size);
    if (lacks_value(change)) {
        printf("\tsize=%llu version=%llu", (unsigned long long)change->meta.size,
               (unsigned long long)change->meta.version);
    } else if (change->value) {
        putchar('\t');
        write(change->value, is_cut ? SHOWN_BYTES_MAX : size);
    }
    printf("%s\n", is_cut ? "…" : "");
}

static void warn_not_run(const char *key, const char *reason)
{
    fprintf(stderr, "cairn: warning: the command is not run for key %s: %s\n", key, reason);
}

/* Runs the command once, and returns its exit status. Returns 0 without a run if the value is gone. */
static int run_once(struct watching *watching, const struct cairn_change *change, const char *key)
{
    char version[24];
    snprintf(version, sizeof version, "%llu", (unsigned long long)change->meta.version);
    const struct follow_variable variables[] = {
        { "CAIRN_KIND", kinds[change->kind], strlen(kinds[change->kind]) },
        { "CAIRN_KEY", change->key, change->key_size },
        { "CAIRN_VERSION", version, strlen(version) },
        { "CAIRN_EXPIRED", "1", change->has_expired },
        { 0 },
    };
    if (!lacks_value(change)) {
        return follow_run(watching->command, variables, change->value, change->value_size);
    }
    struct span reference;
    struct err err;
    reference.data = cairn_watch_reference(watching->watch, &reference.size);
    int status = reference.data ? value_file_fetch(&watching->large, ctl_open(watching->ctl),
                                                   change, reference, &err)
                                : CAIRN_SNAPSHOT_LOST;
    if (status == CAIRN_SNAPSHOT_LOST) {
        warn_not_run(key,
                     "its large value was replaced before it could be read; that change follows");
        return 0;
    }
    if (status != 0) {
        fprintf(stderr, "cairn: cannot give the command the value of key %s: %s\n", key, err.text);
        return 127;
    }
    return follow_run_on_file(watching->command, variables, watching->large.fd);
}

static void run_command(struct watching *watching, const struct cairn_change *change)
{
    char key[100];
    ctl_escape(change->key, change->key_size, key, sizeof key);
    if (memchr(change->key, '\0', change->key_size)) {
        warn_not_run(key, "CAIRN_KEY cannot hold its NUL byte (-o jsonl shows such keys)");
        return;
    }
    int status = run_once(watching, change, key);
    for (unsigned pause_ms = 0; status != 0 && ctl_flag(watching->ctl, "retry");) {
        pause_ms = follow_announce_retry(status, pause_ms);
        follow_sleep(pause_ms);
        if (follow_is_over()) { /* this also withholds the token, which is past the change */
            watching->exit_code = ctl_fail(
                CAIRN_CANCELLED, "interrupted; the command has not succeeded for key %s", key);
            return;
        }
        status = run_once(watching, change, key);
    }
    if (status != 0) {
        fprintf(stderr, "cairn: the command exited with status %d for key %s\n", status, key);
        watching->failed++;
        watching->is_cut_short = follow_is_over();
    }
}

static void report_change(struct watching *watching, const struct cairn_change *change)
{
    bool is_json = watching->ctl->output == CTL_JSON || watching->ctl->output == CTL_JSONL;
    bool is_change = change->kind != CAIRN_CHANGE_READY;
    if (is_change && watching->command) {
        run_command(watching, change);
    } else if (is_json) {
        print_json(watching, kinds[change->kind], change);
    } else if (is_change) {
        print_text(watching, change);
    }
    watching->reported += is_change;
    if (fflush(stdout) != 0) {
        watching->exit_code = 1; /* ctl_finish_output reports the error */
    }
}

/* --- Waiting */

static void report_silence(struct watching *watching)
{
    uint64_t silence_ms = cairn_watch_silence_ms(watching->watch);
    /* A slow command or reader also causes silence, which ends once the watch has run again. */
    watching->silent_polls = silence_ms < SILENCE_MS / 2 ? 0 : watching->silent_polls + 1;
    if (silence_ms > SILENCE_MS && watching->silent_polls >= SILENT_POLLS && !watching->is_silent) {
        const char *cause = client_trouble(ctl_open(watching->ctl));
        fprintf(stderr,
                "cairn: the cluster is unreachable; the watch will resume when it is back%s%s\n",
                cause[0] ? "; last error: " : "", cause);
        watching->is_silent = true;
    } else if (silence_ms < SILENCE_MS / 2 && watching->is_silent) {
        fprintf(stderr, "cairn: the cluster is back; nothing was missed\n");
        watching->is_silent = false;
    }
}

static void warn_of_link(struct watching *watching, const struct cairn_change *change)
{
    char shown[200];
    if (!watching->has_met_link && change->kind != CAIRN_CHANGE_DELETE &&
        client_watch_is_at_link(watching->watch)) {
        ctl_escape(change->key, change->key_size, shown, sizeof shown);
        ctl_warn("%s is a hard link; a watch does not report writes to a hard-linked file under "
                 "its names (`cairn sync` follows them)",
                 shown);
        watching->has_met_link = true;
    }
}

static int watch_loop(struct watching *watching)
{
    struct cairn_change change;
    while (!follow_is_over() && watching->exit_code == 0 &&
           (watching->limit == 0 || watching->reported < watching->limit)) {
        int status = cairn_watch_next(watching->watch, &change, POLL_MS);
        if (status < 0) {
            return ctl_fail_last(watching->ctl, status);
        }
        if (status == 1) {
            if (watching->shows_internal ||
                !watch_hides_key(span_of(change.key, change.key_size))) {
                warn_of_link(watching, &change);
                report_change(watching, &change);
            }
        } else {
            report_silence(watching);
        }
        if (watching->ctl->output == CTL_JSONL && watching->exit_code == 0 &&
            !watching->is_cut_short && follow_now_ms() - watching->token_ms >= MARK_MS) {
            print_json(watching, "mark", NULL);
            fflush(stdout);
        }
    }
    if (watching->exit_code == 0 && watching->failed > 0 && watching->limit > 0) {
        return ctl_fail(CAIRN_FAILED, "the command has failed for %llu of %llu changes",
                        (unsigned long long)watching->failed,
                        (unsigned long long)watching->reported);
    }
    return watching->exit_code;
}

int ctl_watch(struct ctl *ctl)
{
    const char *key = ctl_option(ctl, "key"), *limit = ctl_option(ctl, "limit");
    struct watching watching = {
        .ctl = ctl, .command = ctl_option(ctl, "exec"), .large.fd = -1, .token_ms = follow_now_ms()
    };
    struct cairn_watch_options options = { .since = ctl_option(ctl, "since"),
                                           .initial = ctl_flag(ctl, "initial") };
    if ((key != NULL) == (ctl->argc == 1)) {
        return ctl_usage("watch takes a PREFIX or --key KEY; an empty prefix watches all keys");
    }
    if (key && !key[0]) {
        return ctl_fail(-20, "%s", cairn_error(-20)->text);
    }
    if (options.since && options.initial) {
        return ctl_usage("--since and --initial cannot be combined");
    }
    if (ctl_flag(ctl, "retry") && !watching.command) {
        return ctl_usage("--retry needs --exec");
    }
    if (limit && !ctl_parse_u64("--limit", limit, &watching.limit)) {
        return CTL_USAGE_EXIT;
    }
    if (key) {
        options.key = key;
        options.key_size = strlen(key);
    } else {
        options.prefix = ctl->argv[0];
        options.prefix_size = strlen(ctl->argv[0]);
    }
    watching.shows_internal = watch_shows_internal(span_of_string(key ? key : ctl->argv[0]));
    follow_until_signal();
    int status = cairn_watch_open(ctl_open(ctl), &options, &watching.watch);
    if (status) {
        return options.since && status == CAIRN_USAGE
                   ? ctl_usage("--since: invalid token; use the \"since\" member from `cairn "
                               "watch -o jsonl`")
                   : ctl_fail(status, "%s", cairn_error(status)->text);
    }
    int exit_code = watch_loop(&watching);
    const char *token = cairn_watch_token(watching.watch);
    if (exit_code == 0 && !watching.is_cut_short && ctl->output == CTL_DEFAULT &&
        isatty(STDERR_FILENO) && token[0]) {
        fprintf(stderr, "\nto resume from here: --since %s\n", token);
    }
    cairn_watch_close(watching.watch);
    value_file_fini(&watching.large);
    return exit_code;
}
