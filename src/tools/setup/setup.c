/* The steps that `cairn init` and `cairn join` share; see setup.h. */
#include "tools/setup/setup.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/transport/client_file.h"
#include "health/cluster_view.h"
#include "tools/cli/shell_word.h"
#include "tools/dev/dev_process.h"
#include "tools/setup/setup_address.h"
#include "tools/setup/setup_config.h"

enum { HTTPS_PORT_OFFSET = 80 }; /* 7400 gives 7480, and nodes on one host get different ports */

/* --- Opening */

const char *setup_choose_directory(struct setup_files *files, const struct ctl *ctl,
                                   const char *otherwise)
{
    char current[PATH_MAX];
    const char *path = ctl_flag(ctl, "dir") ? ctl_option(ctl, "dir") : otherwise;
    if (!path || !path[0] || (path[0] != '/' && !getcwd(current, sizeof current))) {
        ctl_usage("cannot tell which directory to use; pass --dir with an absolute path");
        return NULL;
    }
    size_t size = strlen(path);
    while (size > 1 && path[size - 1] == '/') {
        size--;
    }
    path = path[0] == '/' ? setup_text(files, "%.*s", (int)size, path)
                          : setup_text(files, "%s/%.*s", current, (int)size, path);
    if (!setup_config_can_hold(path)) {
        ctl_usage("the directory's path must not have control characters, or any of \" \\ $ `; "
                  "pass another one with --dir");
        return NULL;
    }
    return path;
}

/* Returns the cairnd beside this program, else the one on the PATH, else NULL. */
static const char *find_program(struct setup_files *files)
{
    char own[PATH_MAX] = "";
    const char *search = getenv("PATH");
    ssize_t size = readlink("/proc/self/exe", own, sizeof own - 1);
    const char *slash = size > 0 ? strrchr(own, '/') : NULL;
    search =
        setup_text(files, "%.*s:%s", slash ? (int)(slash - own) : 0, own, search ? search : "");
    for (; *search; search += strspn(search, ":")) {
        size_t directory_size = strcspn(search, ":");
        const char *path = setup_text(files, "%.*s/cairnd", (int)directory_size, search);
        if (search[0] == '/' && access(path, X_OK) == 0) {
            return path;
        }
        search += directory_size;
    }
    return NULL;
}

static int check_service(struct setup *setup)
{
    static const char instead[] = "or pass --dir DIR to run a node without root and systemd";
    const struct passwd *account = getpwnam("cairn");
    if (geteuid() != 0) {
        return ctl_fail(CAIRN_DENIED, "setting up the service cairnd needs root; use sudo, %s",
                        instead);
    }
    if (!account) {
        return ctl_fail(
            CAIRN_FAILED,
            "there is no user cairn; install the package cairn-server, run `sudo make install`, %s",
            instead);
    }
    if (!setup_exists("/run/systemd/system")) {
        return ctl_fail(CAIRN_FAILED, "systemd does not run on this machine; start it, %s",
                        instead);
    }
    setup->owner = (struct account){ account->pw_uid, account->pw_gid };
    return 0;
}

static int lock_directory(struct setup *setup)
{
    int exit_code =
        setup_make_directory(&setup->files, setup->directory, setup->is_service ? 0755 : 0700);
    if (exit_code) {
        return exit_code;
    }
    setup->lock_fd = open(setup->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (setup->lock_fd >= 0 && flock(setup->lock_fd, LOCK_EX | LOCK_NB) == 0) {
        return 0;
    }
    if (errno != EWOULDBLOCK) {
        return ctl_fail(CAIRN_FAILED, "cannot use the directory %s: %s", setup->directory,
                        strerror(errno));
    }
    setup_files_keep(&setup->files); /* the directory is the other command's now */
    return ctl_fail(CAIRN_BUSY, "another `cairn init` or `cairn join` is using %s; wait for it",
                    setup->directory);
}

int setup_open(struct setup *setup, struct ctl *ctl)
{
    struct setup_files *files = &setup->files;
    *setup = (struct setup){ .ctl = ctl,
                             .is_service = !ctl_flag(ctl, "dir"),
                             .owner = setup_own_account(),
                             .lock_fd = -1,
                             .output_fd = -1 };
    setup_files_init(files);
    setup_catch_signals();
    setup->directory = setup_choose_directory(files, ctl, CLIENT_FILE_SYSTEM_DIRECTORY);
    if (!setup->directory) {
        return CTL_USAGE_EXIT;
    }
    setup->config_path = setup_path(files, setup->directory, "cairnd.conf");
    setup->pending_path = setup_path(files, setup->directory, "cairnd.conf.pending");
    setup->pid_path = setup->is_service ? "/run/cairn-first-start.pid"
                                        : setup_path(files, setup->directory, "cairnd.pid");
    setup->program = find_program(files);
    if (!setup->program) {
        return ctl_fail(CAIRN_FAILED, "cannot find cairnd; install the package cairn-server");
    }
    int exit_code = setup->is_service ? check_service(setup) : 0;
    exit_code = exit_code ? exit_code : lock_directory(setup);
    exit_code = exit_code ? exit_code : setup_read(files, setup->config_path, &setup->installed);
    return exit_code ? exit_code : setup_read(files, setup->pending_path, &setup->pending);
}

/* --- The plan */

static const char *new_config(struct setup *setup)
{
    struct setup_files *files = &setup->files;
    const char *const lines[][2] = {
        { "name", setup->name },
        { "data", setup->is_service ? setup_path(files, "/var/lib/cairn", setup->name)
                                    : setup_path(files, setup->directory, "data") },
        { "advertise", setup->address },
        { "http", setup->is_service ? "127.0.0.1:7480" : "" },
        { "tls-ca", setup_path(files, setup->directory, "ca.crt") },
        { "tls-cert", setup_path(files, setup->directory, "node.crt") },
        { "tls-key", setup_path(files, setup->directory, "node.key") },
    };
    const char *text =
        setup_text(files, "# Written by `cairn %s`. You may edit it; see `cairnd --help`.\n",
                   setup->ctl->command->name);
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        text = setup_config_set(files, text, lines[i][0], lines[i][1]);
    }
    return text;
}

static int apply_setting(struct setup *setup, const char *setting)
{
    static const char *const reserved[] = { "name",       "advertise", "join",     "bootstrap",
                                            "standalone", "tls-ca",    "tls-cert", "tls-key",
                                            "in-process", "config" };
    struct setup_files *files = &setup->files;
    size_t size = strspn(setting, "abcdefghijklmnopqrstuvwxyz-");
    if (size == 0 || setting[size] != '=' || !setup_config_can_hold(setting)) {
        return ctl_usage("--set needs NAME=VALUE, such as zone=a, without quotes or control "
                         "characters; `cairnd --help` lists the names");
    }
    const char *name = setup_text(files, "%.*s", (int)size, setting);
    const char *value = setting + size + 1;
    for (size_t i = 0; i < sizeof reserved / sizeof *reserved; i++) {
        if (strcmp(name, reserved[i]) == 0) {
            return ctl_usage("--set cannot change %s, which `cairn %s` chooses", name,
                             setup->ctl->command->name);
        }
    }
    if (setup_config_has(files, setup->config, name, value)) {
        return 0;
    }
    if (setup->installed && setup->has_data) {
        return ctl_fail(CAIRN_EXISTS,
                        "the node %s is already set up with another value of %s; to change it, "
                        "edit %s and restart the node",
                        setup->name, name, setup->config_path);
    }
    setup->config = setup_config_set(files, setup->config, name, value);
    return 0;
}

/* A node creates its log when it enters a cluster. */
static void find_data(struct setup *setup)
{
    setup->data = setup_config_get(&setup->files, setup->config, "data");
    setup->has_data = setup_exists(setup_path(&setup->files, setup->data, "log"));
}

static int check_installed(struct setup *setup)
{
    struct setup_files *files = &setup->files;
    const char *text = setup->installed;
    const char *name = setup_config_get(files, text, "name");
    if (!setup_config_has(files, text, "tls-cert",
                          setup_path(files, setup->directory, "node.crt"))) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s configures a node that `cairn init` or `cairn join` did not set up, "
                        "or has been edited. To replace that node, save its keys with `cairn "
                        "backup DIR`, stop it%s, move the file away, and repeat this command. Its "
                        "data is not deleted",
                        setup->config_path,
                        setup->is_service ? " with `sudo systemctl stop cairnd`" : "");
    }
    if (strcmp(name, setup->name) != 0 ||
        !setup_config_has(files, text, "advertise", setup->address)) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s is already set up for the node %s at %s, not for %s at %s; to replace "
                        "that node, see \"Starting over\" in the manual (guides/install.md)",
                        setup->config_path, name, setup_config_get(files, text, "advertise"),
                        setup->name, setup->address);
    }
    return 0;
}

/* Refuses what another setup has left, unless the pending file shows that it is this one's. */
static int check_leftovers(struct setup *setup)
{
    struct setup_files *files = &setup->files;
    if (setup->pending) {
        const char *name = setup_config_get(files, setup->pending, "name");
        const char *data = setup_config_get(files, setup->pending, "data");
        size_t size = strcspn(setup->config, "\n"); /* the first line names the command */
        bool is_same = strncmp(setup->pending, setup->config, size) == 0 &&
                       strcmp(name, setup->name) == 0 && strcmp(data, setup->data) == 0;
        return is_same ? 0
                       : ctl_fail(CAIRN_EXISTS,
                                  "an earlier command has begun to set up the node %s; repeat that "
                                  "command, or delete %s, %s and the certificates in %s",
                                  name, setup->pending_path, data, setup->directory);
    }
    if (!setup_is_empty(setup->data)) {
        return ctl_fail(CAIRN_EXISTS,
                        "the data directory %s is not empty; move it away, or choose another with "
                        "--set data=DIR",
                        setup->data);
    }
    const char *key = setup_path(files, setup->directory, "node.key");
    return setup_exists(key) ? ctl_fail(CAIRN_EXISTS,
                                        "%s is the key of an earlier node; if that node is gone, "
                                        "delete the file",
                                        key)
                             : 0;
}

/* The unit's sandbox hides these directories, or makes them read-only. The first start runs outside
 * the sandbox, and so would not notice. */
const char *setup_find_hidden_parent(const char *path)
{
    static const char *const hidden[] = { "/boot/", "/etc/", "/home/",   "/root/",
                                          "/tmp/",  "/usr/", "/var/tmp/" };
    for (size_t i = 0; i < sizeof hidden / sizeof *hidden; i++) {
        if (strncmp(path, hidden[i], strlen(hidden[i])) == 0) {
            return hidden[i];
        }
    }
    return NULL;
}

static int check_data_path(const struct setup *setup)
{
    struct stat found;
    if (setup->data[0] != '/') {
        return ctl_usage("the data directory must be an absolute path, not \"%s\"", setup->data);
    }
    if (setup->is_service && !setup->installed && setup_find_hidden_parent(setup->data)) {
        return ctl_usage("the service cairnd cannot write below %s; choose a data directory such "
                         "as /srv/cairn",
                         setup_find_hidden_parent(setup->data));
    }
    if (setup->is_service && stat(setup->data, &found) == 0 && found.st_uid != setup->owner.uid) {
        return ctl_fail(CAIRN_FAILED,
                        "the data directory %s must belong to the user cairn (chown cairn: %s)",
                        setup->data, shell_word(setup->data).text);
    }
    return 0;
}

/* An explicit `listen` says that the address is another device's, such as a NAT gateway's. */
static int choose_listen(struct setup *setup)
{
    char listen[ADDRESS_BYTES];
    struct err err;
    if (!setup_config_has(&setup->files, setup->config, "listen", "")) {
        return 0;
    }
    if (setup_address_check_local(setup->address, listen, &err)) {
        return ctl_fail(err.code,
                        "cannot set up the node %s here: %s. Check that this is the right machine, "
                        "and the right --address in `cairn %s`. If that address is forwarded to "
                        "this machine, add --set listen=0.0.0.0:%s",
                        setup->name, err.text,
                        setup->ctl->command->run == ctl_init ? "init" : "invite",
                        setup_address_port(setup->address));
    }
    setup->config = setup_config_set(&setup->files, setup->config, "listen", listen);
    return 0;
}

static bool is_given(const struct setup *setup, const char *option)
{
    size_t at = 0;
    for (const char *setting; (setting = ctl_next_value(setup->ctl, "set", &at));) {
        if (strncmp(setting, option, strlen(option)) == 0 && setting[strlen(option)] == '=') {
            return true;
        }
    }
    return false;
}

/* Serves HTTPS on the interfaces of `listen`. A --set overrides each of the options. */
static int choose_https(struct setup *setup)
{
    struct setup_files *files = &setup->files;
    const char *listen = setup_config_get(files, setup->config, "listen");
    if (!setup_address_is_valid(listen)) {
        return ctl_usage("listen: \"%s\" is not HOST:PORT", listen);
    }
    const char *port = setup_address_port(listen);
    const char *address = setup_text(files, "%.*s%ld", (int)(port - listen), listen,
                                     strtol(port, NULL, 10) + HTTPS_PORT_OFFSET);
    const char *const lines[][2] = { { "http", address },
                                     { "http-tls", "yes" },
                                     { "http-tokens", "yes" } };
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        if (!is_given(setup, lines[i][0])) {
            setup->config = setup_config_set(files, setup->config, lines[i][0], lines[i][1]);
        }
    }
    return 0;
}

int setup_plan(struct setup *setup, const char *name, const char *address, const char *join)
{
    struct setup_files *files = &setup->files;
    setup->name = name;
    setup->address = address;
    setup->config = setup->installed ? setup->installed : new_config(setup);
    int exit_code = setup->installed ? check_installed(setup) : 0;
    find_data(setup);
    size_t at = 0;
    for (const char *setting; !exit_code && (setting = ctl_next_value(setup->ctl, "set", &at));) {
        exit_code = apply_setting(setup, setting);
    }
    const char *installed_data = setup->data;
    find_data(setup);
    if (!setup->installed || !setup->has_data) {
        setup->config = setup_config_set(files, setup->config, "bootstrap", "");
        setup->config = setup_config_set(files, setup->config, "standalone", "");
        setup->config = setup_config_set(files, setup->config, "join", join);
    }
    exit_code = exit_code ? exit_code : choose_listen(setup);
    if (exit_code == 0 && setup->serves_https && !setup->installed) {
        exit_code = choose_https(setup);
    }
    exit_code = exit_code ? exit_code : check_data_path(setup);
    if (exit_code == 0 && setup->installed && strcmp(installed_data, setup->data) != 0 &&
        !setup->pending && !setup_is_empty(setup->data)) {
        return ctl_fail(CAIRN_EXISTS, "the data directory %s is not empty", setup->data);
    }
    return exit_code || setup->installed ? exit_code : check_leftovers(setup);
}

/* --- Starting */

/* While the service runs, the ports of its configuration count as free. */
static int check_port(struct setup *setup, const char *option, bool is_running)
{
    struct setup_files *files = &setup->files;
    const char *address = setup_config_get(files, setup->config, option);
    struct err err;
    if (!address[0] && strcmp(option, "http") == 0) {
        return 0;
    }
    if (!setup_address_is_valid(address)) {
        return ctl_usage("%s: \"%s\" is not HOST:PORT", option, address);
    }
    if (is_running || setup_address_check_free(address, &err) == 0) {
        return 0;
    }
    return ctl_fail(err.code, "%s; stop the program that uses this port, or choose another with %s",
                    err.text,
                    strcmp(option, "http") == 0            ? "--set http=HOST:PORT"
                    : setup->ctl->command->run == ctl_init ? "--address HOST:PORT"
                                                           : "`cairn invite --address HOST:PORT`");
}

static int check_ports(struct setup *setup, bool is_running)
{
    int exit_code = check_port(setup, "listen", is_running);
    return exit_code ? exit_code : check_port(setup, "http", is_running);
}

int setup_check_start(struct setup *setup)
{
    setup_stop_run(setup);
    bool is_running = setup_service_is_running(setup);
    if (is_running && !setup->installed && !setup->pending) {
        return ctl_fail(CAIRN_EXISTS, "a node still runs, although %s is gone; stop it first",
                        setup->config_path);
    }
    return check_ports(setup, is_running);
}

int setup_prepare(struct setup *setup, const char *config)
{
    struct setup_files *files = &setup->files;
    int exit_code = setup_write(files, setup->pending_path, config, 0644, NULL);
    if (exit_code == 0) {
        exit_code = setup_service_stop(setup); /* also one that systemd keeps restarting */
    }
    exit_code = exit_code ? exit_code : check_ports(setup, false);
    return exit_code ? exit_code : setup_make_data_directory(files, setup->data, setup->owner);
}

int setup_write_node(struct setup *setup, const struct setup_identity *node)
{
    return setup_write_identity(&setup->files, setup->directory, "node", node, &setup->owner);
}

int setup_commit(struct setup *setup)
{
    setup_stop_run(setup);
    int exit_code = setup_write(&setup->files, setup->config_path, setup->config, 0644, NULL);
    if (exit_code == 0) {
        unlink(setup->pending_path);
    }
    return exit_code;
}

int setup_write_node_client(struct setup *setup, const char *endpoints)
{
    const char *path = setup_path(&setup->files, setup->directory, CLIENT_FILE_NAME);
    int exit_code = setup_exists(path) ? setup_update_endpoints(&setup->files, path, endpoints)
                                       : setup_write_client_file(&setup->files, setup->directory,
                                                                 "node", endpoints);
    return exit_code || !setup->serves_https ? exit_code : setup_note_https(&setup->files, path);
}

int setup_await_node(struct setup *setup, struct cairn *cairn, json_t **cluster)
{
    long long deadline_ms = process_now_ms() + SETUP_WAIT_MS;
    int exit_code = 0;
    while (exit_code == 0) {
        int status = setup_load_status(cairn, cluster);
        const json_t *member = setup_find_member(*cluster, setup->name);
        if (member && cluster_node(*cluster, setup->name) &&
            strcmp(cluster_text(member, "address"), setup->address) == 0) {
            return 0;
        }
        json_decref(*cluster);
        *cluster = NULL;
        exit_code = setup_pause(
            deadline_ms, setup_text(&setup->files, "the node to answer at %s%s%s", setup->address,
                                    status ? ": " : "", status ? cairn_last_error(cairn) : ""));
    }
    return exit_code;
}

void setup_print_https(struct setup *setup)
{
    const char *http = setup_config_get(&setup->files, setup->config, "http");
    if (!setup_address_is_valid(http) ||
        !setup_config_has(&setup->files, setup->config, "http-tls", "yes")) {
        return;
    }
    int host_size = (int)(setup_address_port(setup->address) - setup->address);
    printf("It serves https://%.*s%s/. A browser needs ca.crt, and a user's token as the password "
           "(see `cairn user token --help`).\n",
           host_size, setup->address, setup_address_port(http));
}

void setup_print_directory(struct setup *setup)
{
    if (!setup->is_service) {
        printf(
            "It runs in the background, and does not start at boot. %s has its log and its pid.\n"
            "To use the cluster: export " CLIENT_FILE_VARIABLE "=%s/" CLIENT_FILE_NAME "\n",
            setup->directory, shell_word(setup->directory).text);
    }
}

int setup_close(struct setup *setup, int exit_code)
{
    bool has_changes = setup->files.newest != NULL;
    setup_files_act_as(&setup->files, setup_own_account());
    if (setup->child > 0) {
        setup_stop_run(setup);
    }
    if (exit_code && has_changes && setup->has_started) {
        setup_service_stop(setup);
    }
    if (exit_code) {
        setup_files_undo(&setup->files);
    }
    if (setup->output_fd >= 0) {
        close(setup->output_fd);
    }
    if (setup->lock_fd >= 0) {
        close(setup->lock_fd);
    }
    setup_files_fini(&setup->files);
    return exit_code;
}
