/* The command line `cairn`: what its command families share. One command is one row of a table
 * (ctl_table.c): its name, arguments, options and the function that does it; parsing, help and
 * refusals are made from the rows. */
#ifndef TOOLS_CTL_H
#define TOOLS_CTL_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "client/cairn.h"
#include "client/transport/discovery.h"

enum ctl_output { CTL_DEFAULT, CTL_TABLE, CTL_JSON, CTL_JSONL, CTL_RAW };

enum { CTL_OPTIONS_MAX = 24, CTL_EXAMPLES_MAX = 3, CTL_USAGE_EXIT = 2 };

struct ctl_option {
    const char *name;     /* without dashes */
    char letter;          /* 0: none */
    const char *argument; /* name of its argument; NULL: a flag */
    const char *help;
};

struct ctl;

struct ctl_command {
    const char *name;      /* "put", or "node list" */
    const char *arguments; /* as shown: "KEY [VALUE|-]" */
    const char *group;     /* title under which help lists it */
    const char *summary;   /* begins with a lower-case verb */
    int arguments_min, arguments_max; /* -1: any number */
    /* Runs the command and returns its exit code. */
    int (*run)(struct ctl *ctl);
    bool is_raw; /* takes all that follows unread: argv[0] is the command's word */
    bool has_literal_prefix; /* its PREFIX selects no keys of the cluster; see ctl_warnings.h */
    bool reads_directory;    /* its PATH must be a directory that exists or existed; see ctl_path.c */
    struct ctl_option options[CTL_OPTIONS_MAX];
    const char *details; /* for help; NULL: none */
    const char *examples[CTL_EXAMPLES_MAX]; /* shell command lines; at least one */
};

struct ctl {
    const struct ctl_command *command;
    const char
        *values[CTL_OPTIONS_MAX]; /* by index of the command's options; flags: "" when given */
    struct ctl_given {
        int option;
        const char *value;
        char *path_key; /* if the value was a path on a mount: the prefix that replaces it (owned) */
    } *given; /* each option of the command that was given, in order: some may be repeated */
    size_t given_count;
    int argc;
    char **argv; /* the command's arguments */
    int literal_from; /* number of the first argument that stood behind --; INT_MAX: none */

    /* If an argument was a path on a mount: that path, and the key that replaces it (owned). */
    const char *path;
    char *path_key;

    const char *cluster_id; /* the value of --cluster, or NULL */
    /* The settings that options or a path's mount have given; borrowed. Printed commands repeat them. */
    const char *settings[SETTING_COUNT];
    bool has_endpoints;    /* they are configured, and not the default */
    const char *endpoints; /* as resolved; owned */
    struct cairn_tls tls;  /* the same; ca NULL: plain text */
    struct cairn_identity identity; /* the same: who asks */
    char *client_file;         /* path of the client file that applies; owned; NULL: none */
    char *client_file_error;   /* why it or a credential is unusable; for the first handle; owned */
    unsigned from_client_file; /* bits 1 << SETTING_ENDPOINTS and so on: the settings taken from it */
    uint32_t timeout_ms;
    enum cairn_consistency consistency; /* of reads */
    uint64_t max_staleness_ms;          /* 0: any */
    enum cairn_ack ack;                 /* of writes */
    enum ctl_output output;
    struct cairn_snapshot *snapshot; /* NULL: none */
    struct cairn *cairn; /* opened at first use */
    uint64_t past_us;    /* the earliest date that past_resolve has returned; 0: none */
    bool is_past_ruled;  /* one of those points is not a named snapshot */
    bool lacks_history;  /* a read has failed with ERR_NO_HISTORY; see past_explain */
};

static inline bool ctl_is_json(const struct ctl *ctl)
{
    return ctl->output == CTL_JSON || ctl->output == CTL_JSONL;
}

extern const struct ctl_command ctl_commands[];
extern const struct ctl_option ctl_globals[];
/* The row of this name, NULL: unknown. */
const struct ctl_command *ctl_find_command(const char *name);
/* Whether help shows the argument at this index with this placeholder, such as "PREFIX". */
bool ctl_has_placeholder(const struct ctl_command *command, int index, const char *placeholder);
void ctl_print_help(const struct ctl_command *command);
void ctl_print_overview(void);
/* The one screen of `cairn --help`. */
void ctl_print_summary(void);
/* The short list that plain `cairn` shows on a terminal. */
void ctl_print_everyday(void);

/* The option's value, NULL when it was not given. The name must be one of the command's. */
const char *ctl_option(const struct ctl *ctl, const char *name);
bool ctl_flag(const struct ctl *ctl, const char *name);
/* The values of an option that may be repeated: from *at on, which is 0 at first. NULL: no more. */
const char *ctl_next_value(const struct ctl *ctl, const char *name, size_t *at);
/* Numbers and durations from text; false with a message on stderr. */
bool ctl_parse_u64(const char *what, const char *text, uint64_t *out);
bool ctl_parse_duration_ms(const char *what, const char *text, uint64_t *out);
/* The same, up to 32 years: how long a key or a lock lives. */
bool ctl_parse_life_ms(const char *what, const char *text, uint64_t *out);

/* Sizes, likewise. */
bool ctl_parse_bytes(const char *what, const char *text, uint64_t *out);
/* Options --if-absent (has_absent: the command has it) and --if-version into the request. 0 or an exit code. */
int ctl_apply_condition(const struct ctl *ctl, bool has_absent, struct cairn_request *request);

/* The option --fence into the request; a time to live, as the option `name` says. 0 or an exit code. */
int ctl_apply_fence(const struct ctl *ctl, struct cairn_request *request);
int ctl_apply_ttl(const char *name, const char *text, struct cairn_request *request);

/* Puts --consistency, --max-staleness and --ack into a request or a scan. */
void ctl_apply_consistency(const struct ctl *ctl, struct cairn_request *request);
/* With --snapshot or --at, opens the snapshot that the command then reads from. Returns 0, or
 * prints an error and returns the exit code. */
int ctl_open_snapshot(struct ctl *ctl);
void ctl_apply_scan_consistency(const struct ctl *ctl, struct cairn_scan_options *options);

/* The handle. Exits with 2 when the endpoints are malformed, and with 1 if --cluster names another cluster. */
struct cairn *ctl_open(struct ctl *ctl);
/* cairn_open, with TLS where the cluster speaks it, and as who asks. */
int ctl_open_handle(const struct ctl *ctl, const struct cairn_options *options, struct cairn **out, char *error_text);

/* --- Errors: "cairn: text (ERR_NAME)" on stderr; all return the exit code of the error */
int ctl_fail(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The handle's last error. */
int ctl_fail_last(struct ctl *ctl, int code);
/* An error that concerns one key. */
int ctl_fail_key(struct ctl *ctl, int code, const void *key, size_t key_size);
/* An error of a scan over the keys that begin with `prefix`. */
int ctl_fail_scan(struct ctl *ctl, int code, const char *prefix);
/* Like cairn_transact. If the response is lost, asks the cluster for the outcome, and returns
 * CAIRN_UNKNOWN_OUTCOME if that fails too. */
int ctl_transact(struct ctl *ctl, const struct cairn_transaction *transaction,
                 struct cairn_outcome *outcome);
int ctl_usage(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Prints "cairn: warning: text" on stderr. */
void ctl_warn(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* --- What was meant: ctl_suggest.c */

/* The exit code, after an error that says what was meant. */
int ctl_unknown_command(const char *word);
/* Cairn's name for a command of other stores or of the shell, or NULL. */
const char *ctl_synonym(const char *name);
/* On stderr, of misspelt ones that would have named the endpoints. */
void ctl_warn_of_variables(void);

/* --- The table for programs: ctl_describe.c */

/* As JSON: all commands, or those of this name or family. Returns the exit code. */
int ctl_describe_json(const char *name);

/* --- The cluster: ctl_env.c */

/* The name of each setting's global option; NULL if it has none. */
extern const char *const ctl_setting_options[SETTING_COUNT];

/* Continues an error's line on standard error with the remedy, if credentials are missing. */
void ctl_advise_credentials(int code, const char *message);
/* Sets ctl->endpoints, ctl->tls and ctl->identity to what discovery_run finds. */
void ctl_find_cluster(struct ctl *ctl, const char *const options[SETTING_COUNT]);
/* Replaces what ctl_find_cluster has found by the settings of this client file alone. */
void ctl_use_client_file(struct ctl *ctl, const char *path);
void ctl_free_cluster(struct ctl *ctl);
/* Lets programs that are started from here find the same cluster's certificates, and ask as the same user. */
void ctl_export_credentials(const struct ctl *ctl);

/* --- Links and devices: ctl_link.c */

/* What the value of such a key is called: "target" or "device". NULL: it is another type. */
const char *ctl_link_field(const struct cairn_meta *meta);
/* The value of a key whose meta says that it is a symbolic link or a device, with NUL behind it; to be freed. NULL: it is none, or can't be read. */
char *ctl_link_target(struct ctl *ctl, const void *key, size_t key_size, const struct cairn_meta *meta);
/* The same as a member of an object, by that name. */
void ctl_json_target(struct ctl *ctl, json_t *object, const void *key, size_t key_size, const struct cairn_meta *meta);
/* As cairn_call with that CAIRN_GET_META. *names: how many the file has; 0: it never had several, or that can't be read. */
int ctl_link_get_meta(struct ctl *ctl, const struct cairn_request *request, struct cairn_result *result, uint64_t *names);

/* --- Output: ctl_out.c */

/* Sets object[name], or object[name_b64] when the bytes are no UTF-8. */
void ctl_json_bytes(json_t *object, const char *name, const void *data, size_t size);
/* Undoes that: member `name` or name_b64 of the object; to be freed. NULL: absent or malformed. */
char *ctl_json_take(const json_t *object, const char *name, size_t *size);
/* version, size, modified and the attributes that are set. */
void ctl_json_meta(json_t *object, const struct cairn_meta *meta);
/* "staleness_ms" where reads are stale: null while nobody knows. */
void ctl_json_staleness(json_t *object, const struct ctl *ctl, uint64_t staleness_ms);
/* Prints and releases; with a line feed. */
void ctl_print_json(json_t *value, bool is_pretty);
/* The bytes with backslash escapes for tab, line feed, carriage return, backslash and what is no
 * printable UTF-8. */
void ctl_print_escaped(const void *data, size_t size);
/* The same into text, cut where it is too long; returns `out`. For messages on a terminal. */
const char *ctl_escape(const void *data, size_t size, char *out, size_t room);
/* Undoes that in place; returns the size, or -1 when an escape is malformed. */
long ctl_unescape(char *text, size_t size);
/* Refuses that line of the input then. */
int ctl_refuse_escape(uint64_t line);
/* 2026-01-31T12:34:56.789012Z */
void ctl_format_time(int64_t time_us, char out[40]);
/* Writes all bytes to stdout. */
void ctl_write(const void *data, size_t size);
/* A record as aligned lines. */
void ctl_print_meta_table(const void *key, size_t key_size, const struct cairn_meta *meta);
/* What a command on many keys did; returns exit_code. */
int ctl_print_count(const struct ctl *ctl, const char *name, uint64_t count, int exit_code);
/* Flushes stdout: what could not be written is an error. Exit code: `exit` or 1. */
int ctl_finish_output(int exit_code);

/* --- Values of any size: ctl_content.c. These return exit codes, after a message */

/* What --file names, else stdin; NULL: it can't be read. */
FILE *ctl_open_input(const struct ctl *ctl, int *exit_code);
void ctl_close_input(FILE *file); /* NULL allowed */
/* Stores all that the file still has as the value of a PUT. */
int ctl_put_file(struct ctl *ctl, struct cairn_request *request, FILE *file, struct cairn_result *result);
/* Writes what a GET finds to stdout, or --range of it. *last: its last byte; stays where there is none. */
int ctl_write_content(struct ctl *ctl, struct cairn_request *request, char *last);
/* For a put that leaves the key's end as it is; NULL: there was none. */
struct cairn_attributes ctl_end_of(const struct cairn_meta *meta);
/* What a put prints. */
void ctl_print_version(const struct ctl *ctl, const struct cairn_request *request, uint64_t version);

/* cairn_change_node with retries. Returns 0, and *text is to be freed; or an exit code, after a
 * message. In ctl_node.c. */
int ctl_change_cluster(struct ctl *ctl, const char *subject, unsigned what, char **text);

/* --- Commands */
int ctl_put(struct ctl *ctl);
int ctl_get(struct ctl *ctl);
int ctl_append(struct ctl *ctl);
int ctl_ttl(struct ctl *ctl);
int ctl_del(struct ctl *ctl);
int ctl_mget(struct ctl *ctl);
int ctl_mput(struct ctl *ctl);
int ctl_txn(struct ctl *ctl);
int ctl_cas(struct ctl *ctl);
int ctl_incr(struct ctl *ctl);
int ctl_ls(struct ctl *ctl);
int ctl_du(struct ctl *ctl);
int ctl_scan(struct ctl *ctl);
int ctl_index_create(struct ctl *ctl);
int ctl_index_list(struct ctl *ctl);
int ctl_index_check(struct ctl *ctl);
int ctl_index_remove(struct ctl *ctl);
int ctl_watch(struct ctl *ctl);
int ctl_sync(struct ctl *ctl);
int ctl_lock(struct ctl *ctl);
int ctl_locks(struct ctl *ctl);
int ctl_history_keep(struct ctl *ctl);
int ctl_history_list(struct ctl *ctl);
int ctl_history_stop(struct ctl *ctl);
int ctl_history_purge(struct ctl *ctl);
int ctl_snapshot_create(struct ctl *ctl);
int ctl_snapshot_list(struct ctl *ctl);
int ctl_snapshot_remove(struct ctl *ctl);
int ctl_snapshot_schedule(struct ctl *ctl);
int ctl_snapshot_schedules(struct ctl *ctl);
int ctl_snapshot_unschedule(struct ctl *ctl);
int ctl_backups_list(struct ctl *ctl);
int ctl_backups_forget(struct ctl *ctl);
int ctl_backups_copy(struct ctl *ctl);
int ctl_protect(struct ctl *ctl);
int ctl_log(struct ctl *ctl);
int ctl_diff(struct ctl *ctl);
int ctl_undo(struct ctl *ctl);
int ctl_run(struct ctl *ctl);
int ctl_backup(struct ctl *ctl);
int ctl_verify(struct ctl *ctl);
int ctl_restore(struct ctl *ctl);
int ctl_export(struct ctl *ctl);
int ctl_import(struct ctl *ctl);
int ctl_status(struct ctl *ctl);
int ctl_health(struct ctl *ctl);
int ctl_check(struct ctl *ctl);
int ctl_top(struct ctl *ctl);
int ctl_clients(struct ctl *ctl);
int ctl_node_list(struct ctl *ctl);
int ctl_partition_list(struct ctl *ctl);
int ctl_topology_show(struct ctl *ctl);
int ctl_init(struct ctl *ctl);
int ctl_invite(struct ctl *ctl);
int ctl_join(struct ctl *ctl);
int ctl_node_drain(struct ctl *ctl);
int ctl_node_remove(struct ctl *ctl);
int ctl_compact(struct ctl *ctl);
int ctl_topology_gather(struct ctl *ctl);
int ctl_topology_pause(struct ctl *ctl);
int ctl_topology_plan(struct ctl *ctl);
int ctl_topology_apply(struct ctl *ctl);
int ctl_topology_replicas(struct ctl *ctl);
int ctl_partition_move(struct ctl *ctl);
int ctl_locate(struct ctl *ctl);
int ctl_mount(struct ctl *ctl);
int ctl_umount(struct ctl *ctl);
int ctl_sql_setup(struct ctl *ctl);
int ctl_bench(struct ctl *ctl);
int ctl_completion(struct ctl *ctl);
int ctl_cert_ca(struct ctl *ctl);
int ctl_cert_node(struct ctl *ctl);
int ctl_cert_client(struct ctl *ctl);
int ctl_cert_revoke(struct ctl *ctl);
int ctl_cert_list(struct ctl *ctl);
int ctl_user_add(struct ctl *ctl);
int ctl_user_list(struct ctl *ctl);
int ctl_user_show(struct ctl *ctl);
int ctl_user_grant(struct ctl *ctl);
int ctl_user_revoke(struct ctl *ctl);
int ctl_user_token(struct ctl *ctl);
int ctl_user_remove(struct ctl *ctl);
int ctl_quota_set(struct ctl *ctl);
int ctl_quota_list(struct ctl *ctl);
int ctl_quota_remove(struct ctl *ctl);
int ctl_help(struct ctl *ctl);
int ctl_version(struct ctl *ctl);

#endif
