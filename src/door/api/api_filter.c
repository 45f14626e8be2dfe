/* The `where` of listings over HTTP and gRPC. The library sends it to the nodes as a query program.
 * See api.h. */
#include <jansson.h>

#include "door/api/api.h"

bool api_check_filter(struct api_call *call, struct span where)
{
    const char *message;
    size_t offset;

    if (where.size > 0 &&
        cairn_where_check((const char *)where.data, where.size, &message, &offset) == CAIRN_USAGE) {
        api_refuse(call, ERR_USAGE, "invalid where at byte %zu: %s", offset + 1, message);
        return false;
    }
    return true;
}

int api_open_scan(struct api_call *call, const struct cairn_scan_options *options,
                  struct span where)
{
    struct cairn_query query = { .where = (const char *)where.data, .where_size = where.size };

    return where.size > 0 ? cairn_scan_query(call->cairn, options, &query, &call->cursor.scan)
                          : cairn_scan_open(call->cairn, options, &call->cursor.scan);
}

void api_fail_scan(struct api_call *call, int status)
{
    char text[API_DETAIL_BYTES];
    const char *detail = NULL;

    if (status == ERR_LIMIT && call->cursor.reader) {
        json_t *valid = json_string(cairn_last_error(call->cairn)); /* NULL unless it is UTF-8 */
        detail =
            valid ? cairn_last_error(call->cairn) : api_history_detail(call->cairn, status, text);
        json_decref(valid);
    }
    if (detail) {
        api_refuse(call, status, "%s", detail);
    } else {
        api_fail(call, status);
    }
}
