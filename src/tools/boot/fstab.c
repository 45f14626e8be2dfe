/* See fstab.h. getmntent(3) is not used, because it does not return a line's own bytes. */
#include "tools/boot/fstab.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/boot/boot_directory.h"
#include "tools/cli/ctl.h"

static const char blanks[] = " \t\r";

int fstab_lock(void)
{
    /* Any user could hold a lock on fstab or on /etc. */
    static const char path[] = "/run/cairn-fstab.lock";
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        fprintf(stderr, "cairn: waiting for another command that changes " FSTAB_PATH "\n");
    }
    if (fd < 0 || flock(fd, LOCK_EX) != 0) {
        return ctl_fail(CAIRN_FAILED, "cannot lock %s: %s", path, strerror(errno));
    }
    return 0;
}

/* Returns the next line without its line feed, and moves *at past it. */
static const char *take_line(struct setup_files *files, const char **at)
{
    size_t size = strcspn(*at, "\n");
    const char *line = setup_text(files, "%.*s", (int)size, *at);
    *at += size + ((*at)[size] == '\n');
    return line;
}

static const char *take_field(struct setup_files *files, const char **at)
{
    const char *from = *at + strspn(*at, blanks);
    size_t size = strcspn(from, blanks);
    char *field = arena_alloc(&files->arena, size + 1), *to = field;
    for (*at = from + size; from < *at; to++) {
        if (from[0] == '\\' && strspn(from + 1, "01234567") >= 3) {
            *to = (char)((from[1] - '0') * 64 + (from[2] - '0') * 8 + (from[3] - '0'));
            from += 4;
        } else {
            *to = *from++;
        }
    }
    *to = '\0';
    return field;
}

/* This compares the texts, because resolving them would wait during an outage. */
static bool reaches_into(const struct fstab_line *line, const char *directory)
{
    if (boot_directory_contains(directory, line->source)) {
        return true;
    }
    const char *rest = boot_directory_contains(directory, line->directory)
                           ? line->directory + strlen(directory)
                           : "";
    return rest[strspn(rest, "/.")] != '\0';
}

int fstab_find(struct setup_files *files, const char *directory, struct fstab_line **out,
               const char **dependent)
{
    const char *rest;
    int exit_code = setup_read(files, FSTAB_PATH, &rest);
    *out = NULL;
    *dependent = NULL;
    while (exit_code == 0 && rest && *rest) {
        struct fstab_line line = { .text = take_line(files, &rest) };
        const char *at = line.text;
        line.source = take_field(files, &at);
        line.directory = take_field(files, &at);
        line.type = take_field(files, &at);
        line.options = take_field(files, &at);
        if (line.source[0] == '#' || line.directory[0] != '/') {
            continue;
        }
        if (reaches_into(&line, directory)) {
            *dependent = line.text;
            continue;
        }
        line.directory = boot_directory_resolve(files, line.directory);
        if (line.directory && strcmp(line.directory, directory) == 0) {
            *out = arena_alloc(&files->arena, sizeof line);
            **out = line;
            out = &(*out)->next;
        }
    }
    return exit_code;
}

static const char *escape(struct setup_files *files, const char *field)
{
    char *escaped = arena_alloc(&files->arena, 4 * strlen(field) + 1), *to = escaped;
    for (; *field; field++) {
        to += snprintf(to, 5, strchr(" \t\n\\", *field) ? "\\%03o" : "%c", (unsigned char)*field);
    }
    *to = '\0';
    return escaped;
}

void fstab_format(struct setup_files *files, struct fstab_line *line)
{
    line->text =
        setup_text(files, "%s %s %s %s 0 0", escape(files, line->source),
                   escape(files, line->directory), line->type, escape(files, line->options));
}

bool fstab_is_cairn(const struct fstab_line *line)
{
    return strcmp(line->type, "cairn") == 0 || strcmp(line->type, "fuse.cairn") == 0 ||
           (strcmp(line->type, "fuse") == 0 && strstr(line->source, "cairn-fuse#"));
}

static const char *without_lines(struct setup_files *files, const char *text,
                                 const struct fstab_line *lines)
{
    char *kept = arena_alloc(&files->arena, strlen(text) + 1), *to = kept;
    while (*text) {
        const char *start = text, *line = take_line(files, &text);
        const struct fstab_line *match = lines;
        while (match && strcmp(match->text, line) != 0) {
            match = match->next;
        }
        if (!match) {
            to = mempcpy(to, start, (size_t)(text - start));
        }
    }
    *to = '\0';
    return kept;
}

static int store(struct setup_files *files, const char *text)
{
    const char *path = boot_directory_resolve(files, FSTAB_PATH);
    struct stat old = { .st_mode = 0644 };
    if (!path || (stat(path, &old) != 0 && errno != ENOENT)) {
        return ctl_fail(CAIRN_FAILED, "cannot find " FSTAB_PATH ": %s", strerror(errno));
    }
    struct account owner = { old.st_uid, old.st_gid };
    setup_files_act_as(files, (struct account){ geteuid(), owner.gid }); /* keeps the group */
    int exit_code = setup_write(files, path, text, old.st_mode & ALLPERMS, &owner);
    setup_files_act_as(files, setup_own_account());
    return exit_code;
}

static int change(const struct fstab_line *removed, const struct fstab_line *added)
{
    struct setup_files files;
    const char *text;
    setup_files_init(&files);
    int exit_code = setup_read(&files, FSTAB_PATH, &text);
    if (exit_code == 0) {
        text = without_lines(&files, text ? text : "", removed);
        if (added) {
            bool is_ended = !text[0] || text[strlen(text) - 1] == '\n';
            text = setup_text(&files, "%s%s%s\n", text, is_ended ? "" : "\n", added->text);
        }
        exit_code = store(&files, text);
    }
    setup_files_fini(&files);
    return exit_code;
}

int fstab_add(const struct fstab_line *line)
{
    return change(NULL, line);
}

int fstab_remove(const struct fstab_line *lines)
{
    return change(lines, NULL);
}
