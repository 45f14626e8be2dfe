/* What a data folder holds, for whoever is about to start a node on it. Reads only. */
#ifndef NODE_DATA_DIRECTORY_H
#define NODE_DATA_DIRECTORY_H

#include "base/err.h"
#include "env/env.h"

struct data_directory {
    char *name, *cluster; /* the node's and its cluster's */
    char *nodes;          /* "n1=HOST:PORT,…": the cluster's, as the node knew them last */
    size_t node_count;
    bool began_alone;              /* the cluster was formed of this one node */
    uint32_t partitions, replicas; /* as the cluster was formed */
};

/* ERR_NOT_FOUND where no cluster was formed yet; else what reading the file gave. *out needs a fini only after 0. */
int data_directory_read(struct env *env, const char *data, struct data_directory *out, struct err *err);
void data_directory_fini(struct data_directory *folder);

#endif
