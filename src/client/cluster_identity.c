/* See cluster_identity.h. */
#include "client/cluster_identity.h"

#include "client/client_private.h"
#include "client/core_private.h"

int cluster_identity_find(struct cairn *cairn, struct cluster_identity *out)
{
    int status = client_wait_for_topology(cairn, 0);
    if (status != 0) {
        return status;
    }
    file_access_cluster(cairn, out->id);
    out->name = cairn->core->topology->cluster_name;
    return 0;
}
