/* Reading the command line. mount(8) calls `mount.cairn SOURCE MOUNTPOINT [-sfnv] [-N namespace]
 * [-o options] [-t type]`; the options of fstab that concern only mount(8) and systemd (auto,
 * nofail, _netdev, x-…) arrive here too and are dropped, as are permissions to cache more than this
 * mount does. Those of the kernel are handed on. What asks for something that isn't there is refused
 * by name; anything else is an error rather than silently ignored. */
#include "mount_options.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/author.h"
#include "base/units.h"
#include "fsformat/option_list.h"

const char mount_options_usage[] =
    "usage: cairn-fuse [-f] [-d] [-o OPTIONS] [SOURCE] MOUNTPOINT\n"
    "\n"
    "Mounts the keys of a Cairn cluster as files. SOURCE is HOST:PORT[,HOST:PORT…][/PREFIX].\n"
    "The default is CAIRN_ENDPOINTS, then the client file, then 127.0.0.1:7400. With a PREFIX,\n"
    "only the keys below it are shown; :/PREFIX uses the default endpoints. Unmount with\n"
    "`fusermount3 -u MOUNTPOINT`.\n"
    "\n"
    "  -f               stay in the foreground\n"
    "  -d               like -f, and print each request from the kernel\n"
    "  -o allow_other   let other local users access the mount (default: the mounting user only)\n"
    "  -o nowait        mount at once, even without the cluster; calls wait for it instead\n"
    "  -o timeout=5s    how long mounting and stopping the mount wait for the cluster\n"
    "  -o soft          fail a call with EIO after the timeout without progress (default: it\n"
    "                   waits until the cluster answers, or a signal kills the caller)\n"
    "  -o hard          cancel soft, and wait without a limit also when mounting\n"
    "  -o norecover     run as one process, whose crash leaves the mount dead (default: recover,\n"
    "                   in which a child serves the mount, and is replaced if it crashes)\n"
    "  -o uid=N,gid=N   owner of keys that have no stored owner (default: the mounting user)\n"
    "  -o umask=OCTAL   for keys that have no stored mode: the bits to clear from 0666 (files)\n"
    "                   and 0777 (directories) (default: 022)\n"
    "  -o client_file=FILE\n"
    "                   take the endpoints and credentials from FILE, as `cairn join` writes it\n"
    "                   (default: CAIRN_CLIENT_FILE, ~/.config/cairn/client.env,\n"
    "                   /etc/cairn/client.env)\n"
    "  -o tls_ca=FILE,tls_cert=FILE,tls_key=FILE\n"
    "                   use TLS with this CA, client certificate and key (default:\n"
    "                   CAIRN_TLS_CA, CAIRN_TLS_CERT, CAIRN_TLS_KEY)\n"
    "  -o credentials=FILE\n"
    "                   authenticate with the token in FILE, which must be readable only by\n"
    "                   its owner (default: CAIRN_TOKEN_FILE, CAIRN_TOKEN)\n"
    "  -o noac          cache nothing. By default names, attributes and contents are cached\n"
    "                   under leases, which the cluster recalls before a change\n"
    "  -o ac            cache at any distance, even if that slows other hosts' writes\n"
    "  -o disk_cache=1GiB\n"
    "                   the most that cached files may take in TMPDIR or /var/tmp; 0 keeps them\n"
    "                   in memory only\n"
    "  -o stale         without a majority, stay readable: the mount becomes read-only and\n"
    "                   reads from any replica, which may be out of date; implies soft\n"
    "  -o writeback     in a directory that this mount made in the last minute, close returns\n"
    "                   before a new file is stored; a crash can then lose closed files\n"
    "  -o defer_unlink  unlink returns before a closed file is deleted; a failure is reported\n"
    "                   later, by rmdir or by fsync of the directory\n"
    "  -o rescue=DIR    save changes that can never be stored in this local directory (default:\n"
    "                   CAIRN_RESCUE_DIR, or /var/lib/cairn-rescue for root and\n"
    "                   ~/.local/state/cairn-rescue for other users)\n"
    "  -o rescue_max=4GiB\n"
    "                   the most that the rescue directory may hold\n"
    "  -o nlink         count subdirectories in a directory's st_nlink (default: always 1); each\n"
    "                   lookup of a directory then lists it\n"
    "  -o notify[=DIR]  raise inotify events for changes made by other hosts, SQL and HTTP, in\n"
    "                   the whole mount or in its directory DIR\n"
    "  -o at=WHEN       show the past, read-only: a snapshot's name, a date in ISO 8601, or an\n"
    "                   age such as 10m; implies norecover\n"
    "  -o nohistory     hide the directories .cairn-snap and .cairn-history\n"
    "  -o label=NAME    label this mount's writes in history, except those of a `cairn run`\n"
    "  -o ro,nosuid,…   the generic options of mount(8); the mount is always noatime\n"
    "  -h, -V           print this help, or the version\n"
    "\n"
    "Exit codes: 0 mounted; 1 failed; 2 invalid option; 5 the cluster cannot be reached;\n"
    "others as in `cairn help`.\n"
    "When mount(8) runs it as mount.cairn: 1 invalid option, 32 not mounted.\n";

static bool fail(char *error, const char *format, ...) __attribute__((format(printf, 2, 3)));

static bool fail(char *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(error, MOUNT_OPTIONS_ERROR_MAX, format, arguments);
    va_end(arguments);
    return false;
}

/* --- SOURCE */

static bool check_endpoints(const char *endpoints, char *error)
{
    const char *at = endpoints;
    for (;;) {
        size_t size = strcspn(at, ",");
        const char *colon = memrchr(at, ':', size);
        char *end;
        long port = colon != NULL ? strtol(colon + 1, &end, 10) : 0;
        if (colon == NULL || colon == at || end != at + size || port < 1 || port > 65535) {
            return fail(error, "SOURCE: \"%.*s\" is not HOST:PORT", (int)size, at);
        }
        if (at[size] == 0) {
            return true;
        }
        at += size + 1;
    }
}

static bool parse_source(const char *source, struct mount_options *out, char *error)
{
    size_t endpoints_size = strcspn(source, "/");
    const char *prefix = source + endpoints_size;
    size_t size = strlen(prefix);
    if (strlen(source) >= sizeof out->source) {
        return fail(error, "SOURCE is too long");
    }
    strcpy(out->source, source);
    memcpy(out->endpoints, source, endpoints_size);
    out->endpoints[endpoints_size] = 0;
    if (size > 1) {
        prefix++;
        size -= prefix[size - 2] == '/' ? 2 : 1;
        /* One byte for the slash, one at least for a name. */
        if (size > CAIRN_KEY_BYTES_MAX - 2) {
            return fail(error, "SOURCE: the prefix is longer than 509 bytes");
        }
        memcpy(out->mapping.prefix, prefix, size);
        out->mapping.prefix[size] = '/';
        out->mapping.prefix_size = size + 1;
    }
    if (strncmp(source, ":/", 2) == 0) {
        out->endpoints[0] = 0;
        return true;
    }
    return check_endpoints(out->endpoints, error);
}

/* --- -o */

static bool parse_number(const char *text, int base, unsigned long max, unsigned long *out)
{
    char *end;
    errno = 0;
    unsigned long value = strtoul(text, &end, base);
    if (*text < '0' || *text > '9' || *end != 0 || errno != 0 || value > max) {
        return false;
    }
    *out = value;
    return true;
}

/* "5s", "500ms", "2m", "5" (seconds): 1 ms to a day. */
static bool parse_duration(const char *text, uint32_t *out_ms)
{
    uint64_t ms;
    if (!units_parse_ms(text, 1000, &ms) || ms < 1 || ms > 86400000) {
        return false;
    }
    *out_ms = (uint32_t)ms;
    return true;
}

/* With a value if the name ends in '='. */
static bool is_among(const char *option, const char *const *names)
{
    for (; *names != NULL; names++) {
        size_t size = strlen(*names);
        bool takes_value = (*names)[size - 1] == '=';
        if (takes_value ? strncmp(option, *names, size) == 0 : strcmp(option, *names) == 0) {
            return true;
        }
    }
    return false;
}

/* What concerns mount(8), systemd or nobody. */
static bool is_ignored(const char *option)
{
    static const char *const ignored[] = {
        "rw",
        "auto",
        "noauto",
        "defaults",
        "user",
        "nouser",
        "users",
        "nousers",
        "owner",
        "noowner",
        "group",
        "nogroup",
        "_netdev",
        "nofail",
        "noatime", /* every mount has it, so the other options on access times have no effect */
        "relatime",
        "norelatime",
        "atime",
        "strictatime",
        "lazytime",
        "nolazytime",
        "diratime",
        "nodiratime",
        "mand",
        "nomand",
        "iversion",
        "noiversion",
        "loud",
        "silent",
        "async",
        "default_permissions",
        "exec",
        "comment=",
        "helper=",
        "uhelper=",
        "user=",
        "nostrictatime",
        "ahead",   /* tree walks are always prefetched */
        "inplace", /* files are always truncated in place */
        /* of libfuse's high-level programs: how much may be cached, how messages are read */
        "auto_cache",
        "kernel_cache",
        "noauto_cache",
        "ac_attr_timeout=",
        "attr_timeout=",
        "entry_timeout=",
        "negative_timeout=",
        "remember=",
        "noforget",
        "hard_remove",
        "use_ino",
        "readdir_ino",
        "intr",
        "nointr",
        "nonempty",
        "big_writes",
        "large_read",
        "user_xattr",
        "max_read=",
        "max_write=",
        "max_readahead=",
        "max_background=",
        "congestion_threshold=",
        "async_read",
        "sync_read",
        "clone_fd",
        "max_threads=",
        "max_idle_threads=",
        NULL,
    };
    return is_among(option, ignored) || strncmp(option, "x-", 2) == 0 ||
           strncmp(option, "X-", 2) == 0;
}

/* Why an option that people know is refused; NULL: it isn't one of these. */
static const char *refusal(const char *option)
{
    static const struct {
        const char *names[6], *reason;
    } refused[] = {
        { { "remount" }, "stop the mount's programs, unmount, then mount again" },
        { { "acl", "posixacl" }, "access control lists are not supported" },
        { { "quota", "usrquota", "grpquota" }, "quotas are not supported" },
        { { "writeback_cache" }, "not supported, because it would hide writes from other hosts" },
        { { "direct_io" },
          "not supported, because it would break mmap; each open reads the current content "
          "anyway" },
        { { "nosymfollow" },
          "libfuse cannot set it; after mounting, run mount -o remount,bind,nosymfollow "
          "MOUNTPOINT" },
        { { "bind", "rbind", "move" },
          "this is an option of mount(8) itself, with a directory as the source" },
    };
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        if (is_among(option, refused[i].names)) {
            return refused[i].reason;
        }
    }
    return NULL;
}

/* libfuse knows no quotes. It splits its options at each comma that has no backslash before it. */
static bool hand_on(const char *option, struct mount_options *out, char *error)
{
    size_t used = strlen(out->kernel);
    if (used + 2 * strlen(option) + 2 > sizeof out->kernel) {
        return fail(error, "too many options");
    }
    out->kernel[used++] = ',';
    for (; *option != 0; option++) {
        if (*option == ',' || *option == '\\') {
            out->kernel[used++] = '\\';
        }
        out->kernel[used++] = *option;
    }
    out->kernel[used] = 0;
    return true;
}

/* Returns the path if the option names a TLS file, the token's file or the client file, else NULL. */
static const char *take_file(const char *option, struct mount_options *out)
{
    const struct {
        const char *name;
        char *to;
    } files[] = { { "tls_ca=", out->tls_ca },
                  { "tls_cert=", out->tls_cert },
                  { "tls_key=", out->tls_key },
                  { "credentials=", out->credentials },
                  { "client_file=", out->client_file } };
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        size_t size = strlen(files[i].name);
        if (strncmp(option, files[i].name, size) == 0) {
            snprintf(files[i].to, MOUNT_OPTIONS_TEXT_MAX, "%s", option + size);
            return files[i].to;
        }
    }
    return NULL;
}

static bool parse_notify(const char *directory, struct mount_options *out, char *error)
{
    directory += strspn(directory, "/");
    size_t size = strlen(directory);
    while (size > 0 && directory[size - 1] == '/') {
        size--;
    }
    if (out->notifies || size >= sizeof out->notify_directory) {
        return fail(error, "-o notify: %s",
                    out->notifies ? "give it only once" : "the directory's path is too long");
    }
    out->notifies = true;
    memcpy(out->notify_directory, directory, size);
    return true;
}

/* Needs all options, and the prefix. */
static bool check_notify(const struct mount_options *options, char *error)
{
    const char *path = options->notify_directory;
    struct mapping_target target;
    if (options->is_read_only) {
        return fail(error, "-o notify cannot be used with ro or at=: the kernel raises no events "
                           "on a read-only mount");
    }
    return (mapping_path_to_key(&options->mapping, path, strlen(path), &target) == 0 &&
            target.kind != MAPPING_VALUE &&
            mapping_directory_prefix(&target) <= CAIRN_KEY_BYTES_MAX) ||
           fail(error, "notify=%.64s: not a directory's path relative to the mount point", path);
}

static bool parse_option(char *option, struct mount_options *out, char *error)
{
    static const char *const kernel[] = {
        "ro",   "nosuid",  "suid",        "nodev",      "dev",          "noexec",
        "sync", "dirsync", "allow_other", "allow_root", "auto_unmount", NULL,
    };
    static const char *const labels[] = { "context=", "fscontext=", "defcontext=", "rootcontext=",
                                          NULL };
    out->is_read_only = out->is_read_only || strcmp(option, "ro") == 0;
    out->is_shared |= strcmp(option, "allow_other") == 0 || strcmp(option, "allow_root") == 0;
    out->is_root_only |= strcmp(option, "allow_root") == 0;
    if (is_among(option, kernel) || is_among(option, labels)) {
        return hand_on(option, out, error); /* the kernel needs the quotes */
    }
    option_list_unquote(option);
    unsigned long number = 0;
    if (strncmp(option, "timeout=", 8) == 0) {
        out->timeout_warning = units_ms_warning(option + 8, 1000);
        return parse_duration(option + 8, &out->timeout_ms) ||
               fail(error, "timeout=%s: not a duration from 1ms to 24h, such as 5s or 500ms",
                    option + 8);
    }
    if (strncmp(option, "uid=", 4) == 0 || strncmp(option, "gid=", 4) == 0) {
        bool is_uid = option[0] == 'u';
        if (!parse_number(option + 4, 10, UINT32_MAX - 1, &number)) {
            return fail(error, "%s: not a number", option);
        }
        *(is_uid ? &out->has_uid : &out->has_gid) = true;
        *(is_uid ? &out->uid : &out->gid) = (uid_t)number;
        return true;
    }
    if (strncmp(option, "umask=", 6) == 0) {
        if (!parse_number(option + 6, 8, 0777, &number)) {
            return fail(error, "%s: not an octal number up to 777", option);
        }
        out->has_umask = true;
        out->umask = (mode_t)number;
        return true;
    }
    if (strncmp(option, "fsname=", 7) == 0 || strncmp(option, "subtype=", 8) == 0) {
        bool is_name = option[0] == 'f';
        const char *value = strchr(option, '=') + 1;
        snprintf(is_name ? out->name : out->subtype, sizeof out->name, "%s", value);
        return *value != 0 || fail(error, "%s needs a value", option);
    }
    if (strcmp(option, "ac") == 0 || strcmp(option, "noac") == 0) {
        out->caching = option[0] == 'a' ? MOUNT_CACHES_ALWAYS : MOUNT_CACHES_NEVER;
        return true;
    }
    if (strcmp(option, "hard") == 0 || strcmp(option, "soft") == 0) {
        out->is_hard = out->waits_to_mount = option[0] == 'h';
        return true;
    }
    if (strcmp(option, "recover") == 0 || strcmp(option, "norecover") == 0) {
        out->recovers = out->has_recover = option[0] == 'r';
        return true;
    }
    if (strcmp(option, "nowait") == 0) {
        out->mounts_at_once = true;
        return true;
    }
    if (strcmp(option, "stale") == 0) {
        out->reads_stale = true;
        return true;
    }
    if (strncmp(option, "label=", 6) == 0) {
        snprintf(out->label, sizeof out->label, "%.*s", CAIRN_LABEL_BYTES_MAX, option + 6);
        return author_label_is_valid(span_of_string(option + 6)) ||
               fail(error, "%.96s: %s", option, AUTHOR_LABEL_TEXT);
    }
    if (strncmp(option, "at=", 3) == 0) {
        if (option[3] == 0 || strlen(option + 3) >= sizeof out->at) {
            return fail(error, "at=%.64s: not a snapshot's name, a date or an age", option + 3);
        }
        memcpy(out->at, option + 3, strlen(option + 3) + 1);
        out->is_read_only = true;
        return hand_on("ro", out, error);
    }
    if (strcmp(option, "nohistory") == 0) {
        out->hides_past = true;
        return true;
    }
    if (strcmp(option, "writeback") == 0) {
        out->writes_back = true;
        return true;
    }
    if (strcmp(option, "defer_unlink") == 0) {
        out->defers_unlinks = true;
        return true;
    }
    if (strcmp(option, "notify") == 0 || strncmp(option, "notify=", 7) == 0) {
        return parse_notify(option + 6 + (option[6] == '='), out, error);
    }
    if (strncmp(option, "rescue=", 7) == 0) {
        snprintf(out->rescue, sizeof out->rescue, "%s", option + 7);
        return option[7] != 0 || fail(error, "rescue= needs a directory");
    }
    if (strncmp(option, "rescue_max=", 11) == 0) {
        return (units_parse_bytes(option + 11, &out->rescue_bytes_max) &&
                out->rescue_bytes_max >= 1 << 20) ||
               fail(error, "%.64s: not a size of at least 1MiB, such as 4GiB", option);
    }
    if (strncmp(option, "disk_cache=", 11) == 0) {
        return units_parse_bytes(option + 11, &out->disk_cache_bytes) ||
               fail(error, "%.64s: not a size, such as 1GiB or 0", option);
    }
    if (strcmp(option, "nlink") == 0) {
        out->counts_links = true;
        return true;
    }
    const char *path = take_file(option, out);
    if (path != NULL) {
        return path[0] != 0 || fail(error, "%s needs a file", option);
    }
    const char *reason = refusal(option);
    if (reason != NULL) {
        return fail(error, "-o %s: %s", option, reason);
    }
    return is_ignored(option) || fail(error, "unknown option -o %s", option);
}

static bool parse_options(const char *options, struct mount_options *out, char *error)
{
    char option[MOUNT_OPTIONS_TEXT_MAX];
    for (const char *at = options; *at != 0;) {
        size_t size = option_list_first_size(at);
        if (size >= sizeof option) {
            return fail(error, "an option is too long");
        }
        memcpy(option, at, size);
        option[size] = 0;
        if (size > 0 && !parse_option(option, out, error)) {
            return false;
        }
        at += size + (at[size] == ',' ? 1 : 0);
    }
    return true;
}

/* --- All */

const char *mount_options_shown_source(const struct mount_options *options)
{
    const char *source = options->source[0] != 0 ? options->source : "cairn";
    return options->name[0] != 0 ? options->name : source;
}

bool mount_options_is_helper(const char *program)
{
    const char *slash = strrchr(program, '/');
    return strncmp(slash != NULL ? slash + 1 : program, "mount.", 6) == 0;
}

/* Flags without a value, in one word; false for another one. */
static bool parse_flags(const char *word, bool is_mount_helper, struct mount_options *out)
{
    for (const char *flag = word + 1; *flag != 0; flag++) {
        switch (*flag) {
        case 'f':
            *(is_mount_helper ? &out->is_fake : &out->is_foreground) = true;
            break;
        case 'd':
            out->is_debug = out->is_foreground = true;
            break;
        case 'h':
            out->is_help = true;
            break;
        case 'V':
            out->is_version = true;
            break;
        case 's': /* sloppy */
        case 'n': /* no mtab */
        case 'v': /* verbose */
            if (!is_mount_helper) {
                return false;
            }
            break;
        default:
            return false;
        }
    }
    return true;
}

bool mount_options_parse(int argc, char *const *argv, struct mount_options *out, char *error)
{
    bool is_mount_helper = argc > 0 && mount_options_is_helper(argv[0]), is_end = false;
    const char *words[2] = { NULL, NULL };
    int word_count = 0;
    *out = (struct mount_options){ .is_hard = true,
                                   .recovers = true,
                                   .timeout_ms = 5000,
                                   .rescue_bytes_max = 4ull << 30,
                                   .disk_cache_bytes = 1 << 30 };
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i];
        bool takes_value =
            !is_end &&
            (strncmp(word, "-o", 2) == 0 ||
             (is_mount_helper && (strncmp(word, "-t", 2) == 0 || strncmp(word, "-N", 2) == 0)));
        if (is_end || word[0] != '-' || word[1] == 0) {
            if (word_count == 2) {
                return fail(error, "unexpected argument \"%s\": give one SOURCE and one MOUNTPOINT",
                            word);
            }
            words[word_count++] = word;
        } else if (takes_value) {
            const char *value = word[2] != 0 ? word + 2 : i + 1 < argc ? argv[++i] : NULL;
            if (value == NULL) {
                return fail(error, "%s needs a value", word);
            }
            if (word[1] == 'o' && !parse_options(value, out, error)) {
                return false;
            }
        } else if (strcmp(word, "--") == 0) {
            is_end = true;
        } else if (strcmp(word, "--help") == 0) {
            out->is_help = true;
        } else if (strcmp(word, "--version") == 0) {
            out->is_version = true;
        } else if (word[1] == '-' || !parse_flags(word, is_mount_helper, out)) {
            return fail(error, "unknown option %s", word);
        }
    }
    if (out->is_help || out->is_version) {
        return true;
    }
    if (word_count == 0) {
        return fail(error, "MOUNTPOINT is missing");
    }
    if (out->waits_to_mount && out->reads_stale) {
        return fail(error, "-o hard cannot be used with stale: during an outage, the first waits "
                           "and the second makes the mount read-only");
    }
    if (out->mounts_at_once && out->at[0] != 0) {
        return fail(error, "-o nowait cannot be used with at=: the cluster must confirm that point "
                           "before it is mounted");
    }
    if (out->has_recover && out->at[0] != 0) {
        return fail(error, "-o recover cannot be used with at=: the directories of the past do not "
                           "survive a crash");
    }
    out->is_hard &= !out->reads_stale;
    out->recovers &= out->at[0] == 0;
    out->mountpoint = words[word_count - 1];
    return (word_count == 1 || parse_source(words[0], out, error)) &&
           (!out->notifies || check_notify(out, error));
}
