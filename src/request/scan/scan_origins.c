/* Where the partitions of a scan were read; see scan_origins.h. */
#include "request/scan/scan_origins.h"

bool scan_origins_begin(struct request *request, size_t group_count,
                        Cairn__V1__ScanResponse *response)
{
    response->read_at = request_try_alloc(request, 2 * group_count * sizeof *response->read_at);
    response->hints = request_try_alloc(request, group_count * sizeof(Cairn__V1__Hint *));
    return response->read_at && response->hints;
}

void scan_origins_add_hint(struct request *request, uint32_t group,
                           Cairn__V1__ScanResponse *response)
{
    Cairn__V1__Hint *hint = groups_leader(request->host->groups, group) != 0
                                ? request_try_alloc(request, sizeof *hint)
                                : NULL;
    if (hint) {
        request_make_hint(request, group, hint);
        response->hints[response->n_hints++] = hint;
    }
}

void scan_origins_add_local(struct replica *replica, Cairn__V1__ScanResponse *response)
{
    response->read_at[response->n_read_at++] = replica_group(replica);
    response->read_at[response->n_read_at++] = store_replica_applied(replica_store(replica));
}

void scan_origins_add_fetched(const Cairn__V1__ScanResponse *fetched, size_t group_count,
                              Cairn__V1__ScanResponse *response)
{
    for (size_t i = 0; fetched->n_read_at == 2 * group_count && i < fetched->n_read_at; i++) {
        response->read_at[response->n_read_at++] = fetched->read_at[i];
    }
}
