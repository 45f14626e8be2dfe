/* See existing.h. The settings that a cluster was formed with are stored permanently in each data
 * directory. --partitions, --replicas and --cluster-name apply only if there is no data yet. */
#include "daemon/existing.h"

#include <string.h>

#include "base/check.h"
#include "daemon/config_private.h"
#include "node/data_directory.h"

static int refuse_standalone(struct config *config, const struct data_directory *directory,
                             struct err *err)
{
    config_warn(config, "%s: start this node with --name %s --bootstrap %s", config->data,
                directory->name, directory->nodes);
    return err_set(err, ERR_CLUSTER_MISMATCH,
                   "the data directory %s belongs to %s of the cluster '%s' of %zu nodes; it needs "
                   "a majority of them and cannot run with --standalone",
                   config->data, directory->name, directory->cluster, directory->node_count);
}

static void compare_numbers(struct config *config, const struct data_directory *directory)
{
    if (config->sources[CONFIG_partitions] != CONFIG_DEFAULT &&
        config->partitions != directory->partitions) {
        config_warn(config, "--partitions %lu is ignored: the cluster '%s' was formed with %u",
                    config->partitions, directory->cluster, directory->partitions);
    }
    if (config->sources[CONFIG_replicas] != CONFIG_DEFAULT &&
        config->replicas != directory->replicas) {
        config_warn(config,
                    "--replicas %lu is ignored: the cluster '%s' had %u when this node last ran, "
                    "and only `cairn topology replicas` raises that number",
                    config->replicas, directory->cluster, directory->replicas);
    }
}

int existing_check(struct env *env, struct config *config, bool *exists, struct err *err)
{
    struct data_directory directory;
    int status = 0;

    *exists = data_directory_read(env, config->data, &directory, NULL) == 0;
    if (!*exists) {
        return 0;
    }
    if (config->standalone && directory.node_count > 1 && directory.began_alone) {
        config_warn(
            config,
            "other nodes have joined: replace --standalone with --join and their addresses; "
            "otherwise a start with an empty data directory would form a new cluster");
    }
    bool is_named = config->sources[CONFIG_name] != CONFIG_DEFAULT || config->bootstrap;
    /* A node that began standalone may keep using --standalone after other nodes have joined it. */
    if (config->standalone && directory.node_count > 1 && !directory.began_alone) {
        status = refuse_standalone(config, &directory, err);
    } else if (!is_named) {
        status = config_set(config, CONFIG_name, directory.name, CONFIG_DEFAULT, "--", err);
    } else if (strcmp(config->name, directory.name) != 0) {
        status = err_set(err, ERR_CLUSTER_MISMATCH,
                         "the data directory %s belongs to %s of the cluster '%s', not to %s: "
                         "correct --name or --data",
                         config->data, directory.name, directory.cluster, config->name);
    }
    if (config->sources[CONFIG_cluster_name] != CONFIG_DEFAULT &&
        strcmp(config->cluster_name, directory.cluster) != 0) {
        config_warn(config, "--cluster-name %s is ignored: the cluster was formed as '%s'",
                    config->cluster_name, directory.cluster);
    }
    compare_numbers(config, &directory);
    data_directory_fini(&directory);
    return status;
}
