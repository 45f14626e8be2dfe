/* See harness.h. */
#include "harness.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

bool harness_is_accepted;

static char *directory;

bool harness_is_ok(int code, struct err *err)
{
    CHECK(code >= 0 || (err->code == code && err->text[0] != '\0'));
    *err = (struct err){ 0 };
    return code >= 0;
}

static void remove_directory(void)
{
    harness_remove_files();
    CHECK(rmdir(directory) == 0);
}

const char *harness_directory(void)
{
    if (!directory) {
        const char *parent = getenv("CAIRN_TEST_DATA");
        directory = mem_printf("%s/cairn-fuzz.XXXXXX", parent && *parent ? parent : "/tmp");
        CHECK(mkdtemp(directory) && atexit(remove_directory) == 0);
    }
    return directory;
}

const char *harness_write(const char *name, struct span content)
{
    static char *path;
    CHECK(!strchr(name, '/'));
    mem_free(path);
    path = mem_printf("%s/%s", harness_directory(), name);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    CHECK(fd >= 0 && write(fd, content.data, content.size) == (ssize_t)content.size);
    CHECK(close(fd) == 0);
    return path;
}

void harness_remove_files(void)
{
    DIR *listing = opendir(harness_directory());
    CHECK(listing);
    for (const struct dirent *entry; (entry = readdir(listing));) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            CHECK(unlinkat(dirfd(listing), entry->d_name, 0) == 0);
        }
    }
    closedir(listing);
}
