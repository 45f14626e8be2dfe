/* Finds and parses the client file; see client_file.h. */
#include "client/transport/client_file.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/empty_credential.h"

enum { FILE_BYTES_MAX = 32 << 10 };

static const char no_file[] = "/dev/null";
static const char blanks[] = " \t";

/* Cuts the quotes, or a comment, off a value. Returns NULL if a quote is not closed, or if other
 * text follows. */
static char *take_value(char *text)
{
    bool is_quoted = *text == '"' || *text == '\'';
    char *end = is_quoted ? strchr(text + 1, *text) : text + strcspn(text, blanks);
    if (!end) {
        return NULL;
    }
    const char *rest = end + is_quoted;
    rest += strspn(rest, blanks);
    if (*rest != '\0' && *rest != '#') {
        return NULL;
    }
    *end = '\0';
    return text + is_quoted;
}

/* Returns NULL, or what is wrong with the line. The answer never quotes the line, which could be a
 * secret in the wrong place. */
static const char *take_line(struct client_file *file, char *line)
{
    const struct {
        const char *start;
        char **to;
    } fields[] = {
        { "CAIRN_ENDPOINTS=", &file->endpoints },   { "CAIRN_TLS_CA=", &file->ca },
        { "CAIRN_TLS_CERT=", &file->cert },         { "CAIRN_TLS_KEY=", &file->key },
        { "CAIRN_TOKEN_FILE=", &file->token_file },
    };
    line += strspn(line, blanks);
    if (*line == '\0' || *line == '#') {
        return NULL;
    }
    line += strncmp(line, "export ", strlen("export ")) == 0 ? strlen("export ") : 0;
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        if (strncmp(line, fields[i].start, strlen(fields[i].start)) != 0) {
            continue;
        }
        const char *value = take_value(line + strlen(fields[i].start));
        if (!value) {
            return "a value with spaces needs a pair of quotes";
        }
        bool is_relative = fields[i].to != &file->endpoints && value[0] && value[0] != '/';
        int directory_size = is_relative ? (int)(strrchr(file->path, '/') + 1 - file->path) : 0;
        mem_free(*fields[i].to);
        *fields[i].to = mem_printf("%.*s%s", directory_size, file->path, value);
        return NULL;
    }
    return "expected CAIRN_ENDPOINTS=, CAIRN_TLS_CA=, CAIRN_TLS_CERT=, CAIRN_TLS_KEY= or "
           "CAIRN_TOKEN_FILE=";
}

static int parse(struct client_file *file, char *text, struct err *err)
{
    static const char byte_order_mark[] = "\xef\xbb\xbf";
    text += strncmp(text, byte_order_mark, 3) == 0 ? 3 : 0;
    for (int number = 1; text; number++) {
        char *line = strsep(&text, "\n");
        size_t size = strlen(line);
        if (size > 0 && line[size - 1] == '\r') {
            line[size - 1] = '\0';
        }
        const char *fault = take_line(file, line);
        if (fault) {
            return err_set(err, ERR_USAGE, "line %d: %s", number, fault);
        }
    }
    return file->endpoints && file->endpoints[0]
               ? 0
               : err_set(err, ERR_USAGE, "it does not set CAIRN_ENDPOINTS");
}

static bool is_trusted_owner(const struct stat *file)
{
    return file->st_uid == geteuid() || file->st_uid == 0;
}

/* `text` has FILE_BYTES_MAX zeroes and one more. */
static int load(int fd, char *text, struct err *err)
{
    struct stat file;
    if (fd < 0 || fstat(fd, &file) != 0) {
        return err_set(err, ERR_USAGE, "%s", strerror(errno));
    }
    if (!S_ISREG(file.st_mode) || file.st_size > FILE_BYTES_MAX) {
        return err_set(err, ERR_USAGE, "it is not a regular file, or is too large");
    }
    if (!is_trusted_owner(&file)) {
        return err_set(err, ERR_USAGE, "it must belong to you or to root");
    }
    if (file.st_mode & (S_IWGRP | S_IWOTH)) {
        return err_set(err, ERR_USAGE, "other users may write it (run chmod go-w on it)");
    }
    ssize_t size = read(fd, text, FILE_BYTES_MAX);
    if (size < 0) {
        return err_set(err, ERR_USAGE, "%s", strerror(errno));
    }
    return strlen(text) == (size_t)size
               ? 0
               : err_set(err, ERR_USAGE, "it is not text; save it as UTF-8");
}

/* Empties *file, and returns the error with the file's name. */
static int refuse(struct client_file *file, const char *path, struct err *err)
{
    err_prefix(err, "cannot use the client file %.100s", path);
    client_file_fini(file);
    return err->code;
}

static int check_credentials(struct client_file *file, struct err *err)
{
    bool is_refused = empty_credential_refuse("CAIRN_TLS_CA", file->ca, err) ||
                      empty_credential_refuse("CAIRN_TLS_CERT", file->cert, err) ||
                      empty_credential_refuse("CAIRN_TLS_KEY", file->key, err) ||
                      empty_credential_refuse("CAIRN_TOKEN_FILE", file->token_file, err);
    return is_refused ? refuse(file, file->path, err) : 0;
}

static int read_unchecked(const char *path, struct client_file *out, struct err *err)
{
    char *directory = path[0] == '/' ? NULL : getcwd(NULL, 0);
    *out = (struct client_file){ .path =
                                     path[0] == '/'
                                         ? mem_strdup(path)
                                         : mem_printf("%s/%s", directory ? directory : ".", path) };
    free(directory);
    char *text = mem_zalloc(FILE_BYTES_MAX + 1);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int status = load(fd, text, err);
    status = status ? status : parse(out, text, err);
    if (fd >= 0) {
        close(fd);
    }
    mem_free(text);
    return status ? refuse(out, path, err) : 0;
}

int client_file_read(const char *path, struct client_file *out, struct err *err)
{
    int status = read_unchecked(path, out, err);
    return status ? status : check_credentials(out, err);
}

/* Another user's file is not a mistake: `sudo -E` keeps HOME, and the system's file is often for
 * root alone. */
static bool is_for_caller(const char *path)
{
    struct stat file;
    return stat(path, &file) == 0 &&
           (file.st_uid == geteuid() ||
            (file.st_uid == 0 && faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) == 0));
}

/* Returns NULL if there is none. The caller frees the path. */
static char *find_path(void)
{
    static const char system_file[] = CLIENT_FILE_SYSTEM_DIRECTORY "/" CLIENT_FILE_NAME;
    const char *named = secure_getenv(CLIENT_FILE_VARIABLE);
    if (named) {
        return strcmp(named, no_file) == 0 ? NULL : mem_strdup(named);
    }
    char buffer[CLIENT_FILE_HOME_BYTES];
    const char *home = client_file_home(buffer);
    char *own =
        home ? mem_printf("%s/" CLIENT_FILE_HOME_DIRECTORY "/" CLIENT_FILE_NAME, home) : NULL;
    if (own && is_for_caller(own)) {
        return own;
    }
    mem_free(own);
    return is_for_caller(system_file) ? mem_strdup(system_file) : NULL;
}

static bool has_item(const char *list, const char *item, size_t size)
{
    for (const char *at = list; *at; at += strspn(at, ",")) {
        size_t listed = strcspn(at, ",");
        if (listed == size && strncmp(at, item, size) == 0) {
            return true;
        }
        at += listed;
    }
    return false;
}

/* Returns the rest of `endpoints` from the first one that the file does not list, or "". */
static const char *find_unlisted(const struct client_file *file, const char *endpoints)
{
    const char *at = endpoints;
    while (*at && has_item(file->endpoints, at, strcspn(at, ","))) {
        at += strcspn(at, ",");
        at += strspn(at, ",");
    }
    return at;
}

static char *explain_ignoring(const struct client_file *file, const char *endpoints)
{
    const char *unlisted = find_unlisted(file, endpoints);
    return mem_printf("the client file %s was ignored, because it lists %s, but not %.*s; "
                      "to use that file's cluster, name no endpoints",
                      file->path, file->endpoints, (int)strcspn(unlisted, ","), unlisted);
}

int client_file_find(const char *endpoints, struct client_file *out, struct err *err)
{
    *out = (struct client_file){ 0 };
    if (empty_credential_refuse(CLIENT_FILE_VARIABLE, secure_getenv(CLIENT_FILE_VARIABLE), err)) {
        return err->code;
    }
    char *path = find_path();
    int status = path ? read_unchecked(path, out, err) : 0;
    mem_free(path);
    if (endpoints && out->path && !client_file_lists(out, endpoints)) {
        char *why = explain_ignoring(out, endpoints);
        client_file_fini(out);
        out->why_ignored = why;
    } else if (endpoints && status) {
        out->why_ignored = mem_strdup(err->text);
    }
    return status && !endpoints ? status : check_credentials(out, err);
}

bool client_file_is_named(void)
{
    const char *named = secure_getenv(CLIENT_FILE_VARIABLE);
    return named && named[0] && strcmp(named, no_file) != 0;
}

bool client_file_lists(const struct client_file *file, const char *endpoints)
{
    return file->endpoints && endpoints[0] && !find_unlisted(file, endpoints)[0];
}

const char *client_file_home(char buffer[CLIENT_FILE_HOME_BYTES])
{
    const char *home = secure_getenv("HOME");
    if (home && home[0] == '/') {
        return home;
    }
    struct passwd entry, *account = NULL; /* systemd sets no HOME for a mount */
    (void)getpwuid_r(geteuid(), &entry, buffer, CLIENT_FILE_HOME_BYTES, &account);
    return account && account->pw_dir[0] == '/' ? account->pw_dir : NULL;
}

void client_file_fini(struct client_file *file)
{
    char *const owned[] = { file->path, file->endpoints,  file->ca,         file->cert,
                            file->key,  file->token_file, file->why_ignored };
    for (size_t i = 0; i < sizeof owned / sizeof *owned; i++) {
        mem_free(owned[i]);
    }
    *file = (struct client_file){ 0 };
}
