/* `cairn init`: makes this machine the first node of a new cluster, with a CA and an administrator.
 * setup.h describes the steps.
 *
 * A cluster without users lets every certificate of its CA do everything, and the CA may be an
 * existing one. So the first start listens only on loopback, with a certificate for that address,
 * until the administrator is the only user. The user `anonymous` never exists.
 *
 * The CA's key and the administrator's files belong to the user who ran sudo, who can then run
 * `cairn invite` and all other commands without it. */
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/units.h"
#include "client/users.h"
#include "client/transport/client_file.h"
#include "proto/control.pb-c.h"
#include "tools/cli/shell_word.h"
#include "tools/dev/dev_process.h"
#include "tools/setup/setup.h"
#include "tools/setup/setup_address.h"
#include "tools/setup/setup_config.h"

enum { YEAR_2025_S = 1735689600 };

static const char admin_name[] = "admin";

struct init {
    struct setup setup;
    struct account user;        /* who gets the CA and the administrator's files */
    const char *user_directory; /* where they go */
    struct setup_identity authority, node;
    bool has_new_ca;
    char address[ADDRESS_BYTES];
};

static int find_user(struct init *init)
{
    struct setup *setup = &init->setup;
    const char *sudo_uid = getenv("SUDO_UID");
    uint64_t uid = 0;
    init->user = setup_own_account();
    init->user_directory = setup->directory;
    if (!setup->is_service) {
        return 0;
    }
    const struct passwd *account =
        !sudo_uid || units_parse_number(sudo_uid, &uid) ? getpwuid((uid_t)uid) : NULL;
    if (!account || account->pw_dir[0] != '/' || !setup_config_can_hold(account->pw_dir)) {
        return ctl_fail(CAIRN_FAILED, "cannot find the home directory of the user who ran sudo; "
                                      "to use root's, run `sudo env -u SUDO_UID cairn init`");
    }
    init->user = (struct account){ account->pw_uid, account->pw_gid };
    init->user_directory = setup_path(&setup->files, account->pw_dir, CLIENT_FILE_HOME_DIRECTORY);
    return 0;
}

/* A repeated command without arguments means the node that is there. */
static int plan(struct init *init)
{
    struct setup *setup = &init->setup;
    struct setup_files *files = &setup->files;
    const struct ctl *ctl = setup->ctl;
    const char *installed = setup->installed ? setup->installed : "";
    const char *name = ctl->argc ? ctl->argv[0] : setup_config_get(files, installed, "name");
    char host[ADDRESS_BYTES] = "";
    if (!ctl->argc && !name[0]) {
        gethostname(host, sizeof host - 1);
        name = setup_text(files, "%s", host);
    }
    if (!setup_is_node_name(name)) {
        return ctl_usage("\"%s\" cannot be a node's name; pass one of up to 63 letters, digits "
                         "and - _ . that does not begin with . or -",
                         name);
    }
    const char *advertised = setup_config_get(files, installed, "advertise");
    const char *address = ctl_flag(ctl, "address") ? ctl_option(ctl, "address")
                          : advertised[0]          ? advertised
                                                   : name;
    if (!setup_address_complete(address, init->address)) {
        return ctl_usage("--address: \"%s\" is not a HOST or HOST:PORT that other machines can "
                         "connect to",
                         address);
    }
    setup->serves_https = ctl_flag(ctl, "http");
    /* With only itself to join, a node that has lost its data refuses to start. */
    return setup_plan(setup, name, init->address, init->address);
}

/* Uses the CA in the user's directory if there is one, so that two clusters can share it. */
static int find_authority(struct init *init)
{
    struct setup *setup = &init->setup;
    struct setup_files *files = &setup->files;
    struct setup_identity *authority = &init->authority;
    const char *directory = init->user_directory;
    const char *cert_path = setup_path(files, directory, "ca.crt");
    if (!setup->pending && (setup_exists(setup_path(files, directory, CLIENT_FILE_NAME)) ||
                            setup_exists(setup_path(files, directory, "client.key")))) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s has the credentials of an existing cluster. If this machine was its "
                        "node %s and other nodes remain, keep these files and join again: run "
                        "`cairn node remove %s`, and then `cairn invite %s --address %s | %s`. "
                        "Only to create a new, empty cluster, move that directory away, or only "
                        "its files client.* to use the same CA again",
                        directory, setup->name, setup->name, setup->name,
                        shell_word(setup->address).text,
                        setup->is_service
                            ? "sudo cairn join"
                            : setup_text(files, "cairn join --dir %s", shell_word(directory).text));
    }
    int exit_code = setup_read(files, cert_path, &authority->cert);
    exit_code = exit_code
                    ? exit_code
                    : setup_read(files, setup_path(files, directory, "ca.key"), &authority->key);
    authority->ca = authority->cert;
    if (exit_code || (authority->cert && authority->key)) {
        return exit_code;
    }
    if (authority->cert || (authority->key && !setup->pending)) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s has only one of ca.crt and ca.key; add the other to use that CA, or "
                        "move the file away",
                        directory);
    }
    init->has_new_ca = true;
    return setup_issue(files, NULL, "Cairn", NULL, authority);
}

static int check(struct init *init)
{
    struct setup *setup = &init->setup;
    if (time(NULL) < YEAR_2025_S) {
        return ctl_fail(CAIRN_FAILED, "this machine's clock shows a date before 2025, so the "
                                      "certificates would have expired; set it, and run NTP");
    }
    setup_files_act_as(&setup->files, init->user);
    int exit_code = find_authority(init);
    setup_files_act_as(&setup->files, setup_own_account());
    exit_code =
        exit_code ? exit_code : setup_check_ca(&setup->files, setup->directory, init->authority.ca);
    exit_code = exit_code ? exit_code
                          : setup_issue(&setup->files, &init->authority, setup->name,
                                        setup->address, &init->node);
    const char *client = setup_path(&setup->files, setup->directory, CLIENT_FILE_NAME);
    if (exit_code == 0 && !setup->pending && setup_exists(client)) {
        return ctl_fail(CAIRN_EXISTS, "%s is the client file of another cluster; move it away",
                        client);
    }
    return exit_code ? exit_code : setup_check_start(setup);
}

static int write_user_files(struct init *init)
{
    struct setup_files *files = &init->setup.files;
    const char *directory = init->user_directory;
    struct setup_identity admin;
    setup_files_act_as(files, init->user);
    int exit_code = setup_issue(files, &init->authority, admin_name, NULL, &admin);
    exit_code = exit_code ? exit_code : setup_make_directory(files, directory, 0700);
    exit_code = exit_code ? exit_code
                          : setup_write(files, setup_path(files, directory, "ca.key"),
                                        init->authority.key, 0600, NULL);
    exit_code =
        exit_code ? exit_code : setup_write_identity(files, directory, "client", &admin, NULL);
    exit_code =
        exit_code ? exit_code : setup_write_client_file(files, directory, "client", init->address);
    setup_files_act_as(files, setup_own_account());
    return exit_code;
}

/* Returns the library's error. A list that exists is that of an earlier attempt. */
static int add_administrator(struct cairn *cairn)
{
    Cairn__Control__User admin = CAIRN__CONTROL__USER__INIT;
    Cairn__Control__User *list[] = { &admin };
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    admin.name = (char *)(uintptr_t)admin_name;
    admin.is_admin = true;
    users.users = list;
    users.n_users = 1;
    struct buf packed = { 0 };
    uint64_t version = 0;
    int status = users_read(cairn, false, &packed, &version);
    if (status == 0 && version == 0) {
        cairn__control__users__pack(
            &users, buf_extend(&packed, cairn__control__users__get_packed_size(&users)));
        status = users_replace(cairn, buf_span(&packed), &version);
    }
    buf_fini(&packed);
    return status;
}

/* Waits until the first start accepts connections, and then creates the user. */
static int secure_cluster(struct setup *setup, const char *address,
                          const struct setup_identity *identity)
{
    const char *token = setup_path(&setup->files, setup->data, "admin-token");
    long long deadline_ms = process_now_ms() + SETUP_WAIT_MS;
    struct setup_connection connection;
    int exit_code = setup_connect(&connection, setup->ctl, address, identity);
    while (exit_code == 0 && !(setup_exists(token) && add_administrator(connection.cairn) == 0)) {
        const char *cause = cairn_last_error(connection.cairn);
        exit_code = setup_has_exited(setup)
                        ? setup_fail_run(setup)
                        : setup_pause(deadline_ms, setup_text(&setup->files, "the new node%s%s",
                                                              cause[0] ? ": " : "", cause));
    }
    setup_disconnect(&connection);
    return exit_code;
}

static int form_cluster(struct init *init)
{
    struct setup *setup = &init->setup;
    struct setup_files *files = &setup->files;
    const char *listen = setup_config_get(files, setup->config, "listen");
    const char *loopback = strncmp(listen, "127.", 4) == 0
                               ? listen
                               : setup_text(files, "127.0.0.1:%s", setup_address_port(listen));
    const char *config = setup_config_set(files, setup->config, "join", "");
    config = setup_config_set(files, config, "standalone", "yes");
    config = setup_config_set(files, config, "listen", loopback);
    config = setup_config_set(files, config, "advertise", loopback);
    config = setup_config_set(files, config, "http", "");
    config = setup_config_set(files, config, "http-tls", "");
    config = setup_config_set(files, config, "http-tokens", "");
    struct setup_identity first;
    int exit_code = setup_issue(files, &init->authority, setup->name, loopback, &first);
    exit_code = exit_code ? exit_code : setup_prepare(setup, config);
    exit_code = exit_code ? exit_code : write_user_files(init);
    exit_code = exit_code ? exit_code : setup_write_node(setup, &first);
    exit_code = exit_code ? exit_code : setup_run(setup);
    exit_code = exit_code ? exit_code : secure_cluster(setup, loopback, &first);
    setup_stop_run(setup);
    exit_code = exit_code ? exit_code : setup_write_node(setup, &init->node);
    exit_code = exit_code ? exit_code : setup_write_node_client(setup, init->address);
    return exit_code ? exit_code : setup_commit(setup);
}

/* Checks that an earlier `cairn init` has finished here, and reads the node's certificate. */
static int check_repetition(struct init *init)
{
    static const char head[] = "# Written by `cairn init`";
    struct setup *setup = &init->setup;
    struct setup_files *files = &setup->files;
    if (strncmp(setup->installed, head, strlen(head)) != 0) {
        return ctl_fail(CAIRN_EXISTS, "%s belongs to the node %s, which has joined a cluster",
                        setup->config_path, setup->name);
    }
    if (!setup->has_data) {
        return ctl_fail(CAIRN_EXISTS,
                        "the node %s has lost its data in %s. If its cluster has other nodes, run "
                        "`cairn node remove %s`, and then `cairn invite` and `cairn join`. "
                        "Otherwise move cairnd.conf, node.key and the files client.* away, and "
                        "repeat this command",
                        setup->name, setup->data, setup->name);
    }
    if (setup->serves_https && !setup_config_has(files, setup->installed, "http-tls", "yes")) {
        return ctl_fail(CAIRN_EXISTS,
                        "the node %s is already set up without --http; see \"Open the port\" in "
                        "the manual (guides/programs.md), and then repeat this command",
                        setup->name);
    }
    const char *const names[] = { "ca.crt", "node.crt", "node.key" };
    const char **const texts[] = { &init->node.ca, &init->node.cert, &init->node.key };
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const char *path = setup_path(files, setup->directory, names[i]);
        int exit_code = setup_read(files, path, texts[i]);
        if (exit_code || !*texts[i]) {
            return exit_code ? exit_code : ctl_fail(CAIRN_FAILED, "%s is missing", path);
        }
    }
    return 0;
}

static void report(struct init *init, const json_t *cluster)
{
    struct setup *setup = &init->setup;
    const char *directory = init->user_directory;
    size_t nodes = json_array_size(json_object_get(cluster, "members"));
    if (ctl_is_json(setup->ctl)) {
        ctl_print_json(json_pack("{s:s, s:s, s:I, s:s?, s:b}", "node", setup->name, "address",
                                 setup->address, "nodes", (json_int_t)nodes, "client_file",
                                 setup_path(&setup->files, directory, CLIENT_FILE_NAME), "created",
                                 !setup->installed),
                       setup->ctl->output == CTL_JSON);
        return;
    }
    if (setup->installed) {
        printf("%s is already set up, and runs at %s in a cluster of %zu node%s.\n", setup->name,
               setup->address, nodes, nodes == 1 ? "" : "s");
        return;
    }
    printf("%s is the first node of a new cluster, at %s.\n", setup->name, setup->address);
    setup_print_https(setup);
    setup_print_directory(setup);
    printf("You are its user %s, with the certificate in %s.\n", admin_name, directory);
    printf("%s/ca.key %s. Keep it secret, and keep a copy.\n", directory,
           init->has_new_ca ? "issues the certificates" : "existed, and is this cluster's CA too");
    printf("To add a node: %s\n",
           setup->is_service ? "cairn invite HOST | ssh HOST sudo cairn join"
                             : "cairn invite NAME --address HOST:PORT | cairn join --dir DIR");
    if (setup->is_service) {
        printf("To mount keys as files: sudo cairn mount --boot :/PREFIX DIR\n");
    }
    printf("The cluster has no backup yet. To start one: sudo cairn protect DIR\n");
}

static int start(struct init *init)
{
    struct setup *setup = &init->setup;
    struct setup_files *files = &setup->files;
    struct setup_connection connection;
    json_t *cluster = NULL;
    int exit_code = setup_connect(&connection, setup->ctl, setup->address, &init->node);
    exit_code = exit_code ? exit_code : setup_service_start(setup);
    exit_code = exit_code ? exit_code : setup_await_node(setup, connection.cairn, &cluster);
    setup_disconnect(&connection);
    if (exit_code == 0) {
        setup_files_keep(files);
        exit_code = setup_write_node_client(setup, setup_list_members(files, cluster));
    }
    if (exit_code == 0 && setup->serves_https) {
        setup_files_keep(files);
        setup_files_act_as(files, init->user);
        exit_code =
            setup_note_https(files, setup_path(files, init->user_directory, CLIENT_FILE_NAME));
        setup_files_act_as(files, setup_own_account());
    }
    if (exit_code == 0) {
        report(init, cluster);
    }
    json_decref(cluster);
    return exit_code;
}

int ctl_init(struct ctl *ctl)
{
    struct init init = { 0 };
    int exit_code = setup_open(&init.setup, ctl);
    exit_code = exit_code ? exit_code : find_user(&init);
    exit_code = exit_code ? exit_code : plan(&init);
    if (exit_code == 0 && init.setup.installed) {
        exit_code = check_repetition(&init);
        exit_code = exit_code ? exit_code : setup_commit(&init.setup);
    } else if (exit_code == 0) {
        exit_code = check(&init);
        exit_code = exit_code ? exit_code : form_cluster(&init);
    }
    exit_code = exit_code ? exit_code : start(&init);
    return setup_close(&init.setup, exit_code);
}
