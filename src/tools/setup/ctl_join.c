/* `cairn join`: reads a token of `cairn invite`, and makes this machine a node or a client of that
 * cluster. setup.h describes the steps for a node.
 *
 * Before it writes anything, it connects with the token's certificate. A node's certificate is no
 * user's until a member has its host, so ERR_UNAUTHENTICATED is the usual answer for a new node.
 * The greeting has then shown that the certificate is accepted, and has told the cluster's time. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "client/file_access.h"
#include "client/transport/wall_clock.h"
#include "client/trouble.h"
#include "client/transport/client_file.h"
#include "health/cluster_view.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/cli/shell_word.h"
#include "tools/dev/dev_process.h"
#include "tools/setup/invitation.h"
#include "tools/setup/setup.h"
#include "wire/tls_certificate.h"

enum {
    READ_BYTES = 4096,
    CLOCK_OFF_US = 2 * 1000 * 1000, /* from here on, the other nodes call a clock wrong */
    NEW_USER_MS = 3 * 1000,         /* a node learns of a new user within a second */
    PLAN_MS = 5 * 1000,             /* the cluster gives a new node replicas within this time */
    STALL_MS = 60 * 1000,
    PROGRESS_MS = 2 * 1000,
};

struct join {
    struct ctl *ctl;
    struct invitation token;
    bool has_copy; /* the token came from a file or a terminal, and not through a pipe */
    struct setup_identity identity;
    json_t *cluster; /* its status; NULL if the token's certificate may not read that */
};

/* --- The token */

/* A terminal has no end of input, so reading ends with the token's last line, or an empty one. */
static int read_input(struct join *join, int fd, const char *source)
{
    struct invitation *token = &join->token;
    struct stat input;
    struct buf text = { 0 };
    struct err err;
    bool is_terminal = isatty(fd);
    ssize_t size = 1;
    int status = ERR_NOT_FOUND;
    join->has_copy = is_terminal || (fstat(fd, &input) == 0 && S_ISREG(input.st_mode));
    if (is_terminal) {
        fprintf(stderr, "Paste the token that `cairn invite` has printed, and press Enter:\n");
    }
    while (size > 0 && text.size < INVITATION_INPUT_BYTES_MAX) {
        size = read(fd, buf_reserve(&text, READ_BYTES), READ_BYTES);
        if (size < 0) {
            buf_fini(&text);
            return ctl_fail(CAIRN_FAILED, "cannot read %s: %s", source, strerror(errno));
        }
        buf_commit(&text, (size_t)size);
        if (is_terminal && size > 0) {
            status = invitation_unpack(buf_span(&text), token, &err);
            size = size > 1 && (status == ERR_NOT_FOUND || status == ERR_CLOSED);
        }
    }
    status = status ? invitation_unpack(buf_span(&text), token, &err) : 0;
    buf_fini(&text);
    return status ? ctl_usage("%s", err.text) : 0;
}

static int read_token(struct join *join)
{
    const char *path = join->ctl->argc ? join->ctl->argv[0] : "-";
    if (strstr(path, INVITATION_PREFIX) && !setup_exists(path)) {
        return ctl_usage("do not pass the token as an argument, which other users can see; pass it "
                         "on standard input or in a file. Revoke this one with the command that "
                         "`cairn invite` has printed");
    }
    if (strcmp(path, "-") == 0) {
        return read_input(join, STDIN_FILENO, "standard input");
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) { /* the argument could be a part of a token */
        return ctl_usage("cannot read the token's file %.40s: %s", path, strerror(errno));
    }
    int exit_code = read_input(join, fd, path);
    close(fd);
    return exit_code;
}

/* --- The cluster, before anything is written */

static int check_dates(const struct invitation *token)
{
    char now[40];
    int64_t now_s = wall_clock_now_us() / 1000000;
    ctl_format_time(now_s * 1000000, now);
    if (now_s < token->from_s) {
        return ctl_fail(CAIRN_FAILED,
                        "this machine's clock shows %.19s UTC, which is before the token was made; "
                        "set the clocks of both machines, and run NTP",
                        now);
    }
    if (now_s > token->until_s) {
        return ctl_fail(CAIRN_FAILED,
                        "the token has expired, or this machine's clock is wrong: it shows %.19s "
                        "UTC; set the clock, or run `cairn invite` again",
                        now);
    }
    return 0;
}

/* The cluster's time was read between before_us and now. */
static int check_clock(const struct join *join, struct cairn *cairn, int64_t before_us)
{
    int64_t cluster_us = (int64_t)client_cluster_time_us(cairn);
    int64_t ahead_us = before_us - cluster_us;
    int64_t behind_us = cluster_us - wall_clock_now_us();
    if (!join->token.address || ctl_flag(join->ctl, "ignore-clock") || cluster_us == 0 ||
        (ahead_us <= CLOCK_OFF_US && behind_us <= CLOCK_OFF_US)) {
        return 0;
    }
    return ctl_fail(CAIRN_FAILED,
                    "this machine's clock is %.0f s %s the cluster's; run NTP on all machines. If "
                    "this clock is the right one, pass --ignore-clock",
                    (double)(ahead_us > 0 ? ahead_us : behind_us) / 1e6,
                    ahead_us > 0 ? "ahead of" : "behind");
}

static int fail_connection(const struct join *join, struct cairn *cairn, int status)
{
    const char *cause = cairn_last_error(cairn);
    if (strstr(cause, "this side's certificate: revoked") ||
        strstr(cause, "the certificate is revoked")) {
        return ctl_fail(CAIRN_DENIED, "the token has been revoked, or its node was removed; get a "
                                      "new one from `cairn invite`");
    }
    if (status == CAIRN_UNAUTHENTICATED) {
        return ctl_fail(status,
                        "the cluster has no user %s any more, or that user was removed and added "
                        "again; use `cairn user add`, and get a new token from `cairn invite`",
                        join->token.name);
    }
    return ctl_fail(status,
                    "cannot connect to the cluster at %s: %s. Check that a node runs there, and "
                    "that this machine can resolve its name and reach its port",
                    join->token.endpoints, cause[0] ? cause : cairn_error(status)->text);
}

static int probe(struct join *join)
{
    struct setup_connection connection;
    char id[FILE_ACCESS_CLUSTER_BYTES] = "";
    int exit_code = check_dates(&join->token);
    if (exit_code) {
        return exit_code;
    }
    exit_code = setup_connect(&connection, join->ctl, join->token.endpoints, &join->identity);
    int64_t before_us = wall_clock_now_us();
    int status = exit_code ? 0 : setup_load_status(connection.cairn, &join->cluster);
    long long deadline_ms = process_now_ms() + NEW_USER_MS;
    while (status == CAIRN_UNAUTHENTICATED && !join->token.address &&
           process_now_ms() < deadline_ms) {
        process_sleep_ms(SETUP_POLL_MS);
        status = setup_load_status(connection.cairn, &join->cluster);
    }
    if (status && !(status == CAIRN_UNAUTHENTICATED && join->token.address)) {
        exit_code = fail_connection(join, connection.cairn, status);
    }
    if (exit_code == 0) {
        file_access_cluster(connection.cairn, id);
        exit_code = check_clock(join, connection.cairn, before_us);
    }
    if (exit_code == 0 && id[0] && strcmp(id, join->token.cluster) != 0) {
        exit_code = ctl_fail(ERR_CLUSTER_MISMATCH,
                             "the token is for another cluster than the one that now runs at %s; "
                             "get a new one from `cairn invite`",
                             join->token.endpoints);
    }
    setup_disconnect(&connection);
    return exit_code;
}

/* --- A client */

/* A client file may be replaced only by one for the same user. */
static int check_client_directory(const struct join *join, struct setup_files *files,
                                  const char *directory)
{
    const char *path = setup_path(files, directory, CLIENT_FILE_NAME);
    const char *cert_path = setup_path(files, directory, "client.crt");
    char name[TLS_HOST_BYTES] = "";
    const char *text;
    int exit_code = setup_read(files, cert_path, &text);
    if (exit_code) {
        return exit_code;
    }
    struct x509_st *cert = text ? tls_certificate_read(span_of_string(text)) : NULL;
    if (cert) {
        tls_certificate_name(cert, name, sizeof name);
    }
    tls_certificate_free(cert);
    if ((text || setup_exists(path)) && strcmp(name, join->token.name) != 0) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s already has the client file of %s%s; pass --dir with another directory",
                        directory, name[0] ? "the user " : "a node or of another user", name);
    }
    return setup_check_ca(files, directory, join->token.ca);
}

static void report_client(const struct join *join, const char *path)
{
    const struct ctl *ctl = join->ctl;
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:s, s:s?}", "user", join->token.name, "client_file", path),
                       ctl->output == CTL_JSON);
        return;
    }
    printf("%s connects to the cluster as the user %s.\n", path, join->token.name);
    if (ctl_flag(ctl, "dir")) {
        printf("To use it, set " CLIENT_FILE_VARIABLE " to that path.\n");
    }
    if (geteuid() == 0) { /* root's mount accepts no other user's client file */
        bool is_named = ctl_flag(ctl, "dir");
        printf("To mount keys as files: sudo cairn mount --boot%s%s :/PREFIX DIR\n",
               is_named ? " -o client_file=" : "", is_named ? shell_word(path).text : "");
    } else if (ctl_flag(ctl, "dir")) {
        printf("To mount with it, pass -o client_file=%s\n", shell_word(path).text);
    }
}

static int join_client(struct join *join)
{
    struct setup_files files;
    if (ctl_flag(join->ctl, "set")) {
        return ctl_usage("--set is for nodes, but this token is for the user %s", join->token.name);
    }
    setup_files_init(&files);
    char buffer[CLIENT_FILE_HOME_BYTES];
    const char *home = client_file_home(buffer);
    const char *usual = geteuid() == 0 ? CLIENT_FILE_SYSTEM_DIRECTORY
                        : home         ? setup_path(&files, home, CLIENT_FILE_HOME_DIRECTORY)
                                       : NULL;
    const char *directory = setup_choose_directory(&files, join->ctl, usual);
    int exit_code = directory ? check_client_directory(join, &files, directory) : CTL_USAGE_EXIT;
    exit_code = exit_code ? exit_code : probe(join);
    if (exit_code == 0) {
        const char *path = setup_path(&files, directory, CLIENT_FILE_NAME);
        const char *endpoints = setup_list_members(&files, join->cluster);
        bool is_shared = strcmp(directory, CLIENT_FILE_SYSTEM_DIRECTORY) == 0;
        setup_catch_signals(); /* the key and its certificate must change together */
        exit_code = setup_make_directory(&files, directory, is_shared ? 0755 : 0700);
        exit_code = exit_code
                        ? exit_code
                        : setup_write_identity(&files, directory, "client", &join->identity, NULL);
        if (exit_code == 0) {
            exit_code = setup_exists(path)
                            ? setup_update_endpoints(&files, path, endpoints)
                            : setup_write_client_file(&files, directory, "client", endpoints);
        }
        if (exit_code == 0 && join->token.serves_https) {
            exit_code = setup_note_https(&files, path);
        }
        if (exit_code == 0) {
            report_client(join, path);
        }
    }
    if (exit_code) {
        setup_files_undo(&files);
    }
    setup_files_fini(&files);
    return exit_code;
}

/* --- A node */

static struct printed_command node_remove_command(const struct join *join)
{
    return printed_command_for(join->token.cluster, "node remove");
}

/* The cluster and this machine must agree on whether the node has joined. */
static int check_membership(const struct join *join, const struct setup *setup)
{
    const char *name = setup->name;
    const json_t *member = setup_find_member(join->cluster, name);
    if (member && !setup->has_data && !setup->pending) {
        return ctl_fail(CAIRN_EXISTS,
                        "the cluster already has a node %s, whose data is not in %s. A token is "
                        "for one node; for another one, run `cairn invite` with another name. If "
                        "%s has lost its data, run `%s %s`, and invite it again",
                        name, setup->data, name, node_remove_command(join).text, name);
    }
    if (!member && setup->has_data) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s has the data of a node %s that is not in this cluster, or is being "
                        "removed; to join as a new node, stop it and move that directory away",
                        setup->data, name);
    }
    return 0;
}

/* Returns "" if the text is NULL, or has no certificate with a host. */
static const char *list_hosts(struct setup_files *files, const char *pem)
{
    struct x509_st *cert = pem ? tls_certificate_read(span_of_string(pem)) : NULL;
    struct buf hosts = { 0 };
    if (cert) {
        tls_certificate_pack_hosts(cert, &hosts);
    }
    buf_append(&hosts, "", 1);
    const char *text = setup_text(files, "%s", (const char *)hosts.data);
    tls_certificate_free(cert);
    buf_fini(&hosts);
    return text;
}

/* A token's certificate has one host, and clients may reach the node by others, such as a load
 * balancer's. A node that has lost its data is not refused, because only a token brings it back. */
static int check_hosts(const struct join *join, struct setup *setup)
{
    struct setup_files *files = &setup->files;
    const char *path = setup_path(files, setup->directory, "node.crt");
    const char *cert;
    int exit_code = setup_read(files, path, &cert);
    if (exit_code) {
        return exit_code;
    }
    const char *present = list_hosts(files, cert);
    const char *offered = list_hosts(files, join->token.cert);
    if (!present[0] || strcasecmp(present, offered) == 0) {
        return 0;
    }
    const char *text = setup_text(
        files,
        "%s is valid for %s, but the token only for %s. To keep all names, run `cairn cert node %s "
        "%s --renew` in the CA's directory, and copy the two files over node.crt and node.key",
        path, present, offered, setup->name, shell_word(present).text);
    if (!setup->has_data) {
        ctl_warn("%s", text);
        return 0;
    }
    return ctl_fail(CAIRN_EXISTS, "%s. To drop them, delete node.crt and repeat this command",
                    text);
}

/* Refuses a --set of a number that the cluster has already fixed. The node would ignore it.
 * `actual` is from the token, because a new node may not read the cluster's status. It is 0 if the
 * token does not have it. */
static int check_fixed(struct setup *setup, const char *option, long long actual, const char *cure)
{
    const char *lead = setup_text(&setup->files, "%s=", option);
    size_t at = 0;
    for (const char *setting; (setting = ctl_next_value(setup->ctl, "set", &at));) {
        if (actual != 0 && strncmp(setting, lead, strlen(lead)) == 0 &&
            strtoll(setting + strlen(lead), NULL, 10) != actual) {
            return ctl_usage("--set %s: the cluster has %lld, and a joining node cannot change "
                             "that; %s",
                             setting, actual, cure);
        }
    }
    return 0;
}

static int check_settings(const struct join *join, struct setup *setup)
{
    int exit_code = check_fixed(setup, "replicas", join->token.replicas,
                                "omit it, and use `cairn topology replicas`");
    return exit_code ? exit_code
                     : check_fixed(setup, "partitions", join->token.partitions, "omit it");
}

/* A node that exits before it has a topology was refused. In every other case the cluster may have
 * admitted it, so its id must be kept (S2). */
static int enter_cluster(struct setup *setup)
{
    const char *log = setup_path(&setup->files, setup->data, "log");
    long long deadline_ms = process_now_ms() + SETUP_WAIT_MS;
    bool has_exited = false;
    int exit_code = setup_run(setup);
    if (exit_code) {
        return exit_code;
    }
    while (exit_code == 0 && !setup_exists(log)) {
        has_exited = setup_has_exited(setup);
        exit_code = has_exited ? setup_fail_run(setup)
                               : setup_pause(deadline_ms, "the cluster to admit the node, which "
                                                          "needs a majority (see `cairn health`)");
    }
    setup_stop_run(setup);
    if (has_exited && !setup_exists(setup_path(&setup->files, setup->data, "topology"))) {
        return exit_code;
    }
    setup_files_keep(&setup->files);
    if (exit_code) {
        fprintf(stderr,
                "cairn: the cluster may have admitted %s, so its files are kept; repeat the "
                "command to continue\n",
                setup->name);
    }
    return exit_code;
}

/* Returns how many replicas the node has. Sets *wanted to the number that it is to have. */
static size_t count_replicas(const json_t *cluster, const char *name, size_t *wanted)
{
    const json_t *partitions = json_object_get(cluster, "partitions");
    size_t count = 0;
    *wanted = 0;
    for (size_t i = 1; i < json_array_size(partitions); i++) {
        const json_t *partition = json_array_get(partitions, i);
        bool is_wanted = cluster_is_wanted_on(partition, name);
        *wanted += is_wanted;
        count += is_wanted && cluster_names(partition, "members", name);
    }
    return count;
}

static bool has_control_replica(const json_t *cluster, const char *name)
{
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    return !cluster_is_wanted_on(control, name) || cluster_names(control, "members", name);
}

/* Returns whether it has warned. */
static bool warn_if_without_room(const json_t *cluster, const char *name)
{
    if (!cluster_node_lacks_room(cluster, name)) {
        return false;
    }
    ctl_warn("%s has no room for more replicas at present; `cairn health` says what to do", name);
    return true;
}

/* Waits until the node has its replicas, for as long as they keep coming. */
static int await_replicas(struct join *join, struct setup *setup, struct cairn *cairn,
                          bool *is_filled)
{
    long long progress_ms = process_now_ms();
    long long printed_ms = progress_ms;
    bool has_warned = false;
    for (size_t most = 0;;) {
        size_t wanted;
        size_t count = count_replicas(join->cluster, setup->name, &wanted);
        long long now_ms = process_now_ms();
        progress_ms = count > most ? now_ms : progress_ms;
        most = count > most ? count : most;
        *is_filled = count == wanted && has_control_replica(join->cluster, setup->name) &&
                     (wanted > 0 || now_ms > progress_ms + PLAN_MS);
        if (*is_filled || ctl_flag(join->ctl, "no-wait") || now_ms > progress_ms + STALL_MS ||
            json_is_true(json_object_get(join->cluster, "moves_paused"))) {
            return 0;
        }
        has_warned = has_warned || warn_if_without_room(join->cluster, setup->name);
        if (progress_ms >= printed_ms + PROGRESS_MS) {
            fprintf(stderr, "%s has %zu of its %zu replicas\n", setup->name, count, wanted);
            printed_ms = now_ms;
        }
        json_decref(join->cluster);
        join->cluster = NULL;
        int exit_code = setup_pause(now_ms + STALL_MS, "the replicas; the node has joined, and "
                                                       "keeps receiving them");
        exit_code = exit_code ? exit_code : setup_await_node(setup, cairn, &join->cluster);
        if (exit_code) {
            return exit_code;
        }
    }
}

static void report_node(const struct join *join, struct setup *setup, bool is_filled)
{
    size_t nodes = json_array_size(json_object_get(join->cluster, "members"));
    bool is_new = !setup->installed || !setup->has_data;
    if (ctl_is_json(join->ctl)) {
        ctl_print_json(json_pack("{s:s, s:s, s:I, s:b, s:b}", "node", setup->name, "address",
                                 setup->address, "nodes", (json_int_t)nodes, "joined", is_new,
                                 "has_replicas", is_filled),
                       join->ctl->output == CTL_JSON);
        return;
    }
    printf("%s %s. The cluster has %zu node%s.\n", setup->name,
           is_new ? "has joined" : "is already a member, and has the token's certificate", nodes,
           nodes == 1 ? "" : "s");
    setup_print_https(setup);
    setup_print_directory(setup);
    if (!is_filled) {
        printf("It does not have all its replicas yet; `cairn health` shows when it does.\n");
    }
    if (nodes == 2) {
        printf("With two nodes, the failure of either one stops the cluster. Add a third.\n");
    }
}

static int start_node(struct join *join, struct setup *setup)
{
    struct setup_files *files = &setup->files;
    struct setup_connection connection;
    bool is_filled = false;
    json_decref(join->cluster);
    join->cluster = NULL;
    int exit_code = setup_connect(&connection, join->ctl, join->token.endpoints, &join->identity);
    exit_code = exit_code ? exit_code : setup_service_start(setup);
    exit_code = exit_code ? exit_code : setup_await_node(setup, connection.cairn, &join->cluster);
    exit_code = exit_code
                    ? exit_code
                    : setup_write_node_client(setup, setup_list_members(files, join->cluster));
    setup_files_keep(files);
    exit_code = exit_code ? exit_code : await_replicas(join, setup, connection.cairn, &is_filled);
    setup_disconnect(&connection);
    if (exit_code == 0) {
        report_node(join, setup, is_filled);
    }
    return exit_code;
}

static int join_node(struct join *join)
{
    const struct invitation *token = &join->token;
    struct setup setup;
    int exit_code = setup_open(&setup, join->ctl);
    setup.serves_https = token->serves_https;
    exit_code =
        exit_code ? exit_code : setup_plan(&setup, token->name, token->address, token->endpoints);
    exit_code = exit_code ? exit_code : setup_check_ca(&setup.files, setup.directory, token->ca);
    exit_code = exit_code ? exit_code : probe(join);
    exit_code = exit_code ? exit_code : check_membership(join, &setup);
    exit_code = exit_code || !setup.installed ? exit_code : check_hosts(join, &setup);
    exit_code = exit_code || setup.has_data ? exit_code : check_settings(join, &setup);
    if (exit_code == 0 && !(setup.installed && setup.has_data)) {
        exit_code = setup_check_start(&setup);
        exit_code = exit_code ? exit_code : setup_prepare(&setup, setup.config);
    }
    exit_code = exit_code ? exit_code : setup_write_node(&setup, &join->identity);
    exit_code = exit_code || setup.has_data ? exit_code : enter_cluster(&setup);
    exit_code = exit_code ? exit_code : setup_commit(&setup);
    if (exit_code == 0) {
        setup_files_keep(&setup.files);
        exit_code = start_node(join, &setup);
        setup_files_keep(&setup.files);
        if (exit_code) {
            fprintf(stderr,
                    "cairn: %s is a member of the cluster, so its files are kept; repeat the "
                    "command to continue, or run `%s %s`\n",
                    setup.name, node_remove_command(join).text, setup.name);
        }
    }
    return setup_close(&setup, exit_code);
}

int ctl_join(struct ctl *ctl)
{
    struct join join = { .ctl = ctl };
    int exit_code = read_token(&join);
    if (exit_code) {
        return exit_code;
    }
    CHECK(join.token.name && join.token.endpoints);
    join.identity = (struct setup_identity){ .ca = join.token.ca,
                                             .cert = join.token.cert,
                                             .key = join.token.key };
    exit_code = join.token.address ? join_node(&join) : join_client(&join);
    if (exit_code == 0 && join.has_copy) {
        fprintf(stderr, "The token stays valid and gives the rights of %s, so delete its copies.\n",
                join.token.address ? "an administrator" : join.token.name);
    }
    json_decref(join.cluster);
    invitation_fini(&join.token);
    return exit_code;
}
