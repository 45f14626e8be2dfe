/* Suggests corrections for unknown commands and misspelt environment variables.
 *
 * ctl.c calls ctl_unknown_command when no row of the command table matches. It prints the
 * subcommands, a synonym or the nearest name, and returns the exit code. A suggestion is never run.
 * ctl_warn_of_variables only prints a warning; it checks for misspellings of CAIRN_ENDPOINTS, which
 * would silently select another cluster. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/nearest.h"
#include "tools/cli/ctl.h"

const char *ctl_synonym(const char *name)
{
    static const char *const words[][2] = {
        { "set", "put" },
        { "add", "put" },
        { "write", "put" },
        { "rm", "del" },
        { "remove", "del" },
        { "delete", "del" },
        { "unset", "del" },
        { "list", "ls" },
        { "dir", "ls" },
        { "keys", "ls" },
        { "read", "get" },
        { "cat", "get" },
        { "show", "get" },
        { "member", "node list" },
        { "members", "node list" },
        { "nodes", "node list" },
        { "endpoint", "health" },
        { "endpoints", "health" },
        { "ping", "health" },
        { "info", "status" },
        { "benchmark", "bench" },
        { "unmount", "umount" },
        { "partitions", "partition list" },
        { "snapshot save", "backup" },
        { "snapshot restore", "restore" },
        { "snapshot status", "verify" },
    };
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcmp(words[i][0], name) == 0) {
            return words[i][1];
        }
    }
    return NULL;
}

int ctl_unknown_command(const char *word)
{
    struct nearest nearest = nearest_to(word);
    char family[256] = "";
    size_t size = strlen(word);
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        nearest_weigh(&nearest, row->name);
        if (strncmp(row->name, word, size) == 0 && row->name[size] == ' ') {
            size_t at = strlen(family);
            snprintf(family + at, sizeof family - at, "%s%s", at ? ", " : "", row->name);
        }
    }
    if (family[0]) {
        return ctl_usage(
            "\"%s\" needs a subcommand: %s%s", word, family,
            strcmp(word, "node") == 0 ? "; to add a node, use `cairn invite`, or start it with `cairnd --join`" : "");
    }
    const char *meant = ctl_synonym(word) ? ctl_synonym(word) : nearest.name;
    if (meant) {
        return ctl_usage("unknown command \"%s\"; did you mean %s? `cairn help` lists the "
                         "commands",
                         word, meant);
    }
    return ctl_usage("unknown command \"%s\"; `cairn help` lists the commands", word);
}

void ctl_warn_of_variables(void)
{
    static const char known[] = "CAIRN_ENDPOINTS";
    for (char **at = environ; *at; at++) {
        char name[sizeof known + 2] = "";
        size_t size = strcspn(*at, "=");
        if (size >= sizeof name || strncmp(*at, "CAIRN_", 6) != 0) {
            /* Much longer names are not typos. Kubernetes, for example, derives such variables from
             * the name of a service. */
            continue;
        }
        memcpy(name, *at, size);
        struct nearest nearest = { .typed = name, .distance = 3 };
        nearest_weigh(&nearest, known);
        if (nearest.name && nearest.distance > 0) {
            fprintf(stderr, "cairn: unknown environment variable %s; did you mean %s?\n", name,
                    known);
        }
    }
}
