/* See recover.h, and node/repair/salvage.h for the algorithm.
 *
 * Opening a node writes to its directory. A dry run therefore opens the nodes on dry envs
 * (env/env_dry.h), and differs in nothing else until the report is printed. */
#include "daemon/recover.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/limits.h"
#include "base/mem.h"
#include "daemon/config.h"
#include "daemon/data_owner.h"
#include "env/env_dry.h"
#include "env/env_uv.h"
#include "node/repair/salvage.h"
#include "node/repair/survivor.h"

struct directory {
    struct survivor survivor;
    struct config config;
    struct env_dry *dry; /* NULL with --accept-loss; lasts over both openings of a sole survivor */
};

static const char usage[] =
    "usage: cairnd recover DIR… [--accept-loss]\n\n"
    "Forms a new cluster from the surviving nodes after a majority is permanently lost.\n"
    "Stop all surviving nodes, bring their data directories to one machine, and pass them all\n"
    "as DIR…. Afterwards, move each directory back to its node.\n\n"
    "Without --accept-loss, it only reports what would be lost and changes nothing.\n";

static void write_line(void *ctx, enum logger_level level, const char *line)
{
    fprintf(stderr, "cairnd: %s\n", line);
}

/* The directories may have different owners, because they come from different machines. A failure
 * is not reported here, since directory_begin has warned of it. */
static void adopt_owner(const char *path)
{
    uid_t owner;
    struct err ignored;
    data_owner_adopt(path, &owner, &ignored);
}

static int directory_begin(struct survivor *survivor, struct node_config *config, struct err *err)
{
    struct directory *directory = container_of(survivor, struct directory, survivor);
    char *options[] = { "cairnd", "--standalone", "--data", (char *)survivor->path, NULL };
    char *nothing[] = { NULL };
    enum config_action action;
    struct err warning;
    uid_t owner;
    if (data_owner_adopt(survivor->path, &owner, &warning) != 0 && !survivor->is_reopened) {
        fprintf(stderr, "cairnd: warning: %s\n", warning.text);
    }
    directory->config = (struct config){ 0 };
    int status = env_uv_new(&survivor->env, err);
    if (status == 0 && directory->dry) {
        env_dry_attach(directory->dry, survivor->env);
    }
    if (status == 0) {
        status = config_load(survivor->env, 4, options, nothing, &directory->config, &action, err);
    }
    if (status == 0) {
        config_to_node(&directory->config, config);
    }
    return status;
}

static void directory_end(struct survivor *survivor)
{
    env_uv_join(survivor->env);
    if (survivor->node) {
        node_abandon(survivor->node);
    }
    env_uv_free(survivor->env);
    config_fini(&container_of(survivor, struct directory, survivor)->config);
}

static void print(const struct buf *text)
{
    fwrite(text->data, 1, text->size, stdout);
}

/* Opening a directory twice would meet this process's own lock, and blame another process. */
static int check_distinct(char **paths, size_t count, struct err *err)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < i; j++) {
            struct stat a, b;
            if (stat(paths[j], &a) == 0 && stat(paths[i], &b) == 0 && a.st_dev == b.st_dev &&
                a.st_ino == b.st_ino) {
                return err_set(err, ERR_BUSY,
                               "%s and %s are the same directory; pass each directory once",
                               paths[j], paths[i]);
            }
        }
    }
    return 0;
}

static int recover(struct salvage *salvage, struct directory *directories, char **paths,
                   size_t count, bool is_accepted, struct err *err)
{
    struct buf text = { 0 };
    int status = check_distinct(paths, count, err);
    for (size_t i = 0; i < count && status == 0; i++) {
        struct survivor *survivor = &directories[i].survivor;
        *survivor = (struct survivor){ .path = paths[i],
                                       .logger = { .level = LOGGER_ERROR, .write = write_line },
                                       .begin = directory_begin,
                                       .end = directory_end };
        directories[i].dry = is_accepted ? NULL : env_dry_new();
        status = survivor_open(survivor, count == 1, err);
        status = status == 0 ? salvage_add(salvage, survivor->node, err) : status;
    }
    status = status == 0 ? salvage_plan(salvage, err) : status;
    if (status == 0) {
        salvage_report(salvage, &text);
        print(&text);
    }
    if (status == 0 && is_accepted) {
        status = salvage_apply(salvage, adopt_owner, err);
    }
    buf_fini(&text);
    if (status == 0) {
        puts(is_accepted
                 ? "\n"
                   "This is a new cluster now. Start its nodes as before, with these data "
                   "directories.\n"
                   "To bring a lost node back, use `cairn invite` (or --join) and an empty data "
                   "directory, never its old one."
                 : "\n"
                   "Nothing was changed. If the lost nodes cannot come back, make a copy of these\n"
                   "directories, then repeat with --accept-loss to form a new cluster without "
                   "those nodes.");
    }
    return status;
}

int recover_main(int argc, char **argv)
{
    struct directory *directories = mem_zalloc(LIMIT_NODES * sizeof *directories);
    struct salvage *salvage = salvage_new();
    char *paths[LIMIT_NODES];
    bool is_accepted = false, is_wrong = false;
    size_t count = 0;
    struct err err = { 0 };
    int status = 0;
    for (int i = 1; i < argc; i++) {
        bool is_accept = strcmp(argv[i], "--accept-loss") == 0;
        is_accepted |= is_accept;
        is_wrong |= !is_accept && (argv[i][0] == '-' || count == LIMIT_NODES);
        if (!is_accept && !is_wrong) {
            paths[count++] = argv[i];
        }
    }
    bool is_help = argc == 2 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0);
    if (is_help || is_wrong || count == 0) {
        fputs(usage, is_help ? stdout : stderr);
        status = is_help ? 0 : ERR_USAGE;
    } else {
        status = recover(salvage, directories, paths, count, is_accepted, &err);
    }
    if (err.text[0] && status != 0) {
        fprintf(stderr, "cairnd: %s (%s)\n", err.text, err_info(status)->name);
    }
    salvage_free(salvage);
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        survivor_close(&directories[i].survivor);
        env_dry_free(directories[i].dry);
    }
    mem_free(directories);
    return status == 0 ? 0 : status == ERR_USAGE ? 2 : 1;
}
