/* The functions of cairn.h that check and parse what users write: points, durations and sizes. None
 * of them contacts the cluster. */
#include "base/point.h"
#include "base/units.h"
#include "client/cairn.h"

bool cairn_point_is_valid(const char *text)
{
    return point_is_valid(text);
}

const char *cairn_point_warning(const char *text, cairn_zone zone)
{
    return point_warning(text, zone);
}

bool cairn_duration_parse(const char *text, uint64_t plain_ms, uint64_t *ms, const char **warning)
{
    if (!units_parse_ms(text, plain_ms, ms)) {
        return false;
    }
    *warning = units_ms_warning(text, plain_ms);
    return true;
}

bool cairn_size_parse(const char *text, uint64_t *bytes)
{
    return units_parse_bytes(text, bytes);
}
