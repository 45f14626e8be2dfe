/* Reads the tree of processes from /proc/PID/status. /proc/PID/stat is shorter, but reading it waits
 * for a process in execve, which may itself be waiting for this mount to close a file.
 *
 * A watch is a descriptor of the status file. It stays bound to its process. */
#include "process.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proc.h"

bool process_inspect(pid_t thread, struct process *out)
{
    char status[16384]; /* the list of groups comes before NStgid */
    proc_read(thread, "status", status, sizeof status);
    out->pid = out->own_pid = (pid_t)proc_number(status, "\nTgid:", 10);
    out->parent = (pid_t)proc_number(status, "\nPPid:", 10);
    out->group = (pid_t)proc_number(status, "\nNSpgid:", 10);
    /* The ids in each namespace, from the outermost to the process's own. */
    char *at = strstr(status, "\nNStgid:");
    for (at = at != NULL ? at + strlen("\nNStgid:") : NULL; at != NULL && *at == '\t';) {
        out->own_pid = (pid_t)strtol(at + 1, &at, 10);
    }
    return out->pid > 0;
}

size_t process_list_children(pid_t pid, pid_t *children, size_t capacity)
{
    char name[64], text[4096];
    size_t count = 0;
    snprintf(name, sizeof name, "task/%d/children", (int)pid);
    proc_read(pid, name, text, sizeof text);
    for (char *at = text; count < capacity; count++) {
        children[count] = (pid_t)strtol(at, &at, 10);
        if (children[count] <= 0 || *at != ' ') { /* a space follows each complete id */
            break;
        }
    }
    return count;
}

void process_describe(pid_t pid, char text[PROCESS_TEXT_BYTES])
{
    char status[512], name[16];
    if (pid <= 0 ||
        sscanf(proc_read(pid, "status", status, sizeof status), "Name:\t%15[^\n]", name) != 1) {
        snprintf(text, PROCESS_TEXT_BYTES, "program=? uid=?");
        return;
    }
    for (char *at = name; *at != 0; at++) {
        *at = isgraph((unsigned char)*at) && *at != '"' ? *at : (char)'_';
    }
    snprintf(text, PROCESS_TEXT_BYTES, "program=%s uid=%llu", name,
             proc_number(status, "\nUid:", 10));
}

int process_watch(pid_t pid)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/%ld/status", (long)pid);
    return open(path, O_RDONLY | O_CLOEXEC);
}

bool process_is_alive(int watch)
{
    char status[256];
    ssize_t size = pread(watch, status, sizeof status - 1, 0);
    status[size > 0 ? size : 0] = '\0';
    return size > 0 && strstr(status, "\nState:\tZ") == NULL;
}

void process_unwatch(int watch)
{
    close(watch);
}
