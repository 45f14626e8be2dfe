/* See boot_line.h. The order of settings is that of fuse/daemon/mount_cluster.c. */
#include "tools/boot/boot_line.h"

#include <ctype.h>
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/transport/client_file.h"
#include "fsformat/option_list.h"
#include "tools/boot/boot_directory.h"
#include "tools/cli/shell_word.h"

/* docs/reference/mount.md#mounting explains each option. */
static const char recipe[] = "nowait,allow_other,_netdev,nofail,x-systemd.after=local-fs.target,"
                             "x-systemd.before=remote-fs.target,x-systemd.before=user-0.slice";

/* Lists of patterns for options. */
static const char with_paths[] =
    "client_file=*,credentials=*,tls_ca=*,tls_cert=*,tls_key=*,rescue=*";
static const char mounting_later[] = "noauto,x-systemd.automount,x-systemd.idle-timeout=*";
static const char awaiting_node[] = "x-systemd.after=cairnd[.@]*,x-systemd.requires=cairnd[.@]*";
static const char needless[] = "defaults,x-systemd.mount-timeout=*";
static const char defaults[] = "hard,inplace,recover";

static const char *const setting_options[SETTING_COUNT] = {
    [SETTING_TLS_CA] = "tls_ca",
    [SETTING_TLS_CERT] = "tls_cert",
    [SETTING_TLS_KEY] = "tls_key",
    [SETTING_TOKEN_FILE] = "credentials",
};

/* --- Lists with commas */

/* Returns the next item and moves *at past it, or returns NULL. */
static const char *take_item(struct setup_files *files, const char **at)
{
    const char *start = *at + strspn(*at, ",");
    *at = start + option_list_first_size(start);
    return *start ? setup_text(files, "%.*s", (int)(*at - start), start) : NULL;
}

static bool matches(struct setup_files *files, const char *patterns, const char *option)
{
    for (const char *pattern; (pattern = take_item(files, &patterns));) {
        if (fnmatch(pattern, option, 0) == 0) {
            return true;
        }
    }
    return false;
}

const char *boot_line_option(struct setup_files *files, const char *options, const char *name)
{
    const char *value = NULL;
    size_t size = strlen(name);
    for (const char *option; (option = take_item(files, &options));) {
        if (strncmp(option, name, size) == 0 && (!option[size] || option[size] == '=')) {
            char *plain = arena_alloc(&files->arena, strlen(option) + 1);
            memcpy(plain, option, strlen(option) + 1);
            option_list_unquote(plain);
            value = plain + size + (plain[size] == '=');
        }
    }
    return value;
}

static void add(struct setup_files *files, const char **options, const char *option)
{
    if (!strstr(setup_text(files, ",%s,", *options), setup_text(files, ",%s,", option))) {
        *options = setup_text(files, "%s%s%s", *options, **options ? "," : "", option);
    }
}

const char *boot_line_without_defaults(struct setup_files *files, const char *options)
{
    const char *kept = "";
    for (const char *option; (option = take_item(files, &options));) {
        bool cancels =
            (strcmp(option, "hard") == 0 && boot_line_option(files, kept, "soft")) ||
            (strcmp(option, "recover") == 0 && boot_line_option(files, kept, "norecover"));
        if (cancels || !matches(files, defaults, option)) {
            add(files, &kept, option);
        }
    }
    return kept;
}

/* --- From the command to the line */

/* The path keeps its symbolic links, because renewing a certificate may change their targets. */
static int add_path(struct setup_files *files, struct fstab_line *line, const char *name,
                    const char *path)
{
    static const char transient[] = "/tmp/*,/run/*,/dev/*,/proc/*";
    const char *target = boot_directory_resolve(files, path);
    char here[PATH_MAX] = "";
    if (!target || (path[0] != '/' && !getcwd(here, sizeof here))) {
        return ctl_usage("%s=%s: %s", name, path, strerror(errno));
    }
    if (!path[0]) {
        return ctl_usage("%s= needs a path", name);
    }
    path = path[0] == '/' ? path : setup_path(files, here[1] ? here : "", path);
    if (strpbrk(path, ",\"")) {
        return ctl_usage("%s=%s: a mount option cannot have a comma or a double quote", name, path);
    }
    if (matches(files, transient, path) ||
        matches(files, transient, setup_path(files, target, "")) ||
        boot_directory_contains(line->directory, target)) {
        return ctl_usage(
            "%s=%s will not be there at the next boot; use a path below /etc or /var/lib", name,
            path);
    }
    add(files, &line->options, setup_text(files, "%s=%s", name, path));
    return 0;
}

static int add_typed(struct setup_files *files, struct fstab_line *line, const char *option)
{
    if (matches(files, mounting_later, option)) {
        return ctl_usage("-o %s cannot be used with --boot, which mounts at every boot", option);
    }
    if (matches(files, awaiting_node, option)) {
        return ctl_usage("-o %s cannot be used with --boot, because logins would wait for a "
                         "majority; the node stops after the mount anyway",
                         option);
    }
    if (matches(files, with_paths, option)) {
        int size = (int)strcspn(option, "=");
        return add_path(files, line, setup_text(files, "%.*s", size, option), option + size + 1);
    }
    add(files, &line->options, option);
    return 0;
}

/* Adds the settings that come from global options, variables and .cairn/env. */
static int add_inherited(struct setup_files *files, const struct ctl *ctl, struct fstab_line *line)
{
    const char *const paths[SETTING_COUNT] = {
        [SETTING_TLS_CA] = ctl->tls.ca,
        [SETTING_TLS_CERT] = ctl->tls.cert,
        [SETTING_TLS_KEY] = ctl->tls.key,
        [SETTING_TOKEN_FILE] = ctl->identity.token_file,
    };
    if ((ctl->identity.token || ctl->identity.user) &&
        !boot_line_option(files, line->options, "credentials")) {
        return ctl_usage("%s will not be set at boot; save the token in a file that only root can "
                         "read, and pass -o credentials=FILE",
                         discovery_variables[ctl->identity.token ? SETTING_TOKEN : SETTING_USER]);
    }
    if (line->source[0] == ':' && ctl->has_endpoints &&
        !(ctl->from_client_file & 1u << SETTING_ENDPOINTS)) {
        line->source = setup_text(files, "%s%s", ctl->endpoints, line->source + 1);
    }
    int exit_code = 0;
    for (int i = 0; i < SETTING_COUNT && exit_code == 0; i++) {
        if (paths[i] && !(ctl->from_client_file & 1u << i) &&
            !boot_line_option(files, line->options, setting_options[i])) {
            exit_code = add_path(files, line, setting_options[i], paths[i]);
        }
    }
    return exit_code;
}

/* Lets `ctl` find the cluster by the line, and adds the client file unless it is the usual one. */
static int find_cluster(struct setup_files *files, struct ctl *ctl, struct fstab_line *line)
{
    const char *settings[SETTING_COUNT] = { NULL };
    const char *named = boot_line_option(files, line->options, "client_file");
    for (int i = 0; i < SETTING_COUNT; i++) {
        unsetenv(discovery_variables[i]);
        if (setting_options[i]) {
            settings[i] = boot_line_option(files, line->options, setting_options[i]);
        }
    }
    if (line->source[0] != ':') {
        settings[SETTING_ENDPOINTS] =
            setup_text(files, "%.*s", (int)strcspn(line->source, "/"), line->source);
    }
    if (named) {
        setenv(CLIENT_FILE_VARIABLE, named, 1);
    }
    ctl_free_cluster(ctl);
    ctl_find_cluster(ctl, settings);
    if (ctl->client_file_error) {
        return ctl_usage("%s", ctl->client_file_error);
    }
    if (!ctl->has_endpoints) { /* a later client file must not lead the mount to another cluster */
        line->source = setup_text(files, "%s%s", ctl->endpoints, line->source + 1);
    }
    if (named || !ctl->client_file ||
        (!client_file_is_named() &&
         strcmp(ctl->client_file, CLIENT_FILE_SYSTEM_DIRECTORY "/" CLIENT_FILE_NAME) == 0)) {
        return 0;
    }
    return add_path(files, line, "client_file", ctl->client_file);
}

/* systemd copies each field into a line of a unit file, without quoting. */
static bool fits_unit(const char *field)
{
    for (; *field; field++) {
        if (iscntrl((unsigned char)*field) || (!field[1] && strchr(" \\", *field))) {
            return false;
        }
    }
    return true;
}

int boot_line_complete(struct setup_files *files, struct ctl *ctl, struct fstab_line *line)
{
    const char *typed = line->options, *rescue = getenv("CAIRN_RESCUE_DIR");
    int exit_code = 0;
    if (strncmp(line->source, ":/", 2) != 0 && strchr(":/#", line->source[0])) {
        return ctl_usage("SOURCE \"%s\" is neither :/PREFIX nor HOST:PORT[/PREFIX]", line->source);
    }
    line->type = "cairn";
    line->options = recipe;
    for (const char *option; exit_code == 0 && (option = take_item(files, &typed));) {
        exit_code = add_typed(files, line, option);
    }
    if (exit_code == 0 && rescue && rescue[0] &&
        !boot_line_option(files, line->options, "rescue")) {
        exit_code = add_path(files, line, "rescue", rescue);
    }
    if (exit_code == 0 && !boot_line_option(files, line->options, "client_file")) {
        exit_code = add_inherited(files, ctl, line);
    }
    if (exit_code == 0 && geteuid() == 0) { /* another user cannot see root's client file */
        exit_code = find_cluster(files, ctl, line);
    }
    if (exit_code == 0 &&
        !(fits_unit(line->source) && fits_unit(line->directory) && fits_unit(line->options))) {
        exit_code =
            ctl_usage("systemd cannot use a source, mount point or option that has a control "
                      "character, or ends with a space or a backslash");
    }
    fstab_format(files, line);
    return exit_code;
}

/* --- From the line to the command */

const char *boot_line_command(struct setup_files *files, const struct fstab_line *line)
{
    const char *rest = boot_line_without_defaults(files, line->options), *own = "";
    if (!fstab_is_cairn(line) || strcmp(line->type, "fuse") == 0) {
        return NULL;
    }
    const char *dropped =
        setup_text(files, "%s,%s,%s,%s", recipe, mounting_later, awaiting_node, needless);
    for (const char *option; (option = take_item(files, &rest));) {
        if (matches(files, "at=*,allow_root", option)) { /* these contradict the recipe */
            return NULL;
        }
        if (!matches(files, dropped, option)) {
            add(files, &own, option);
        }
    }
    own = own[0] ? setup_text(files, " -o %s", shell_word(own).text) : "";
    return setup_text(files, "sudo cairn mount --boot%s %s %s", own, shell_word(line->source).text,
                      shell_word(line->directory).text);
}
