/* See index_edit.h. */
#include "client/index/index_edit.h"

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/index/indexes.h"

typedef Cairn__V1__IndexesRequest IndexesRequest;
typedef Cairn__V1__IndexesRequest__Edit Edit;

int cairn_index_edit(struct cairn *cairn, const struct cairn_index_edit *edits, size_t count)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    Edit *items = mem_try_alloc(NULL, (count + 1) * sizeof *items);
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__EDIT;
    request.edits = mem_try_alloc(NULL, (count + 1) * sizeof(void *));
    request.n_edits = count;
    int status = items && request.edits ? 0 : ERR_NO_MEMORY;
    for (size_t i = 0; status == 0 && i < count; i++) {
        items[i] = (Edit)CAIRN__V1__INDEXES_REQUEST__EDIT__INIT;
        items[i].id = edits[i].id;
        items[i].name = edits[i].name ? (char *)edits[i].name : items[i].name;
        request.edits[i] = &items[i];
    }
    status = status != 0 ? status : indexes_change(cairn, &request);
    mem_free(request.edits);
    mem_free(items);
    return status;
}

int cairn_index_discard(struct cairn *cairn, uint64_t id)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__DISCARD;
    request.id = id;
    return indexes_change(cairn, &request);
}

int cairn_index_invalidate(struct cairn *cairn, uint64_t id)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__INVALIDATE;
    request.id = id;
    return indexes_change(cairn, &request);
}
