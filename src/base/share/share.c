/* See share.h. */
#include "base/share/share.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"

enum { UNBOUNDED_MAX = 1000 * 1000 }; /* of a share that has no total */

static const struct row {
    const char *name;
    uint64_t each, total, reserve;
    int error;
    const char *noun, *remedy;
} rows[SHARE_KINDS] = {
#define SHARE(kind, ...) [SHARE_##kind] = { __VA_ARGS__ },
#include "tbl/shares.def"
#undef SHARE
};

static int parse_item(char *item, struct share_limits *out, struct err *err)
{
    char *number = strchr(item, '=');
    if (!number) {
        return err_set(err, ERR_USAGE, "--shares: '%s' is not NAME=NUMBER", item);
    }
    *number++ = '\0';
    for (size_t i = 0; i < SHARE_KINDS; i++) {
        uint64_t most = rows[i].total ? rows[i].total - rows[i].reserve : UNBOUNDED_MAX;
        if (strcmp(item, rows[i].name) != 0) {
            continue;
        }
        if (!units_parse_number(number, &out->each[i]) || out->each[i] == 0 ||
            out->each[i] > most) {
            return err_set(err, ERR_USAGE, "--shares: %s must be a number from 1 to %" PRIu64, item,
                           most);
        }
        return 0;
    }
#define SHARE(kind, name, ...) " " name
    static const char names[] =
#include "tbl/shares.def"
        ;
#undef SHARE
    return err_set(err, ERR_USAGE, "--shares: '%.40s' is unknown; the names are:%s", item, names);
}

int share_parse(const char *text, struct share_limits *out, struct err *err)
{
    int status = 0;
    *out = (struct share_limits){ 0 };
    while (status == 0 && text && *text) {
        char item[64];
        size_t size = strcspn(text, ", ");
        snprintf(item, sizeof item, "%.*s", (int)size, text);
        status = size > 0 ? parse_item(item, out, err) : 0;
        text += size + (text[size] != '\0');
    }
    return status;
}

const char *share_name(enum share_kind kind)
{
    return rows[kind].name;
}

uint64_t share_each(const struct share_limits *limits, enum share_kind kind)
{
    return limits->each[kind] ? limits->each[kind] : rows[kind].each;
}

uint64_t share_capacity(enum share_kind kind, bool has_users)
{
    return has_users ? rows[kind].total : rows[kind].each;
}

int share_judge(const struct share_limits *limits, const struct share_claim *claim, struct err *err)
{
    const struct row *row = &rows[claim->kind];
    uint64_t each = share_each(limits, claim->kind);
    uint64_t capacity = share_capacity(claim->kind, claim->user != NULL);
    bool is_ordinary = claim->user && !claim->is_privileged;
    if (is_ordinary && claim->held >= each) {
        return err_set(err, ERR_SHARE, "user %s is at the limit of %" PRIu64 " %s per user; %s",
                       claim->user, each, row->noun, row->remedy);
    }
    if (claim->used >= capacity) {
        return err_set(err, row->error, "this node is at its limit of %" PRIu64 " %s", capacity,
                       row->noun);
    }
    if (is_ordinary && claim->used >= capacity - row->reserve) {
        return err_set(err, row->error,
                       "all users together are at the limit of %" PRIu64 " %s; the other %" PRIu64
                       " are reserved for administrators",
                       capacity - row->reserve, row->noun, row->reserve);
    }
    return 0;
}
