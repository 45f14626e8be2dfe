/* See ctl_settings.h. */
#include "tools/backup/ctl_settings.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "client/history/schedules.h"
#include "client/quotas.h"
#include "client/restorer.h"
#include "tools/backup/saved_indexes.h"
#include "tools/history/ctl_past.h"

struct settings_kind {
    const char *member; /* in the record */
    const char *noun;   /* for messages */
    const char *key;    /* the member of a setting that identifies it; a string */
    enum settings_phase phase;
    /* Both return 0 or a status. `list` appends one object for each of the cluster's settings. */
    int (*list)(struct cairn *cairn, json_t *settings);
    int (*create)(struct cairn *cairn, const json_t *setting);
    int refusals[2]; /* statuses of `create` which mean that this cluster cannot have the setting */
};

/* --- Members. Prefixes and patterns need not be UTF-8, so each byte becomes one code point. */

static json_t *text_of(const void *bytes, size_t size)
{
    struct buf text = { 0 };
    for (const uint8_t *at = bytes; size > 0; at++, size--) {
        uint8_t pair[2] = { (uint8_t)(0xc0 | *at >> 6), (uint8_t)(0x80 | (*at & 0x3f)) };
        buf_append(&text, *at < 0x80 ? at : pair, *at < 0x80 ? 1 : 2);
    }
    json_t *string = json_stringn(text.size ? (const char *)text.data : "", text.size);
    buf_fini(&text);
    return string;
}

/* The inverse of text_of. The caller frees the result, which ends with a NUL. */
static char *bytes_of(const json_t *string, size_t *size)
{
    const uint8_t *text = (const uint8_t *)json_string_value(string);
    size_t length = json_string_length(string), count = 0;
    char *bytes = mem_zalloc(length + 1);
    for (size_t i = 0; i < length; i++) {
        bool is_pair = text[i] >= 0x80 && i + 1 < length;
        bytes[count++] = (char)(is_pair ? text[i] << 6 | (text[i + 1] & 0x3f) : text[i]);
        i += is_pair;
    }
    *size = count;
    return bytes;
}

static uint64_t number_of(const json_t *setting, const char *member)
{
    return (uint64_t)json_integer_value(json_object_get(setting, member));
}

/* --- History rules */

static int list_rules(struct cairn *cairn, json_t *settings)
{
    struct cairn_history_report *report;
    const struct cairn_rules_options options = { .is_unmeasured = true };
    int status = cairn_history_rules(cairn, &options, &report);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        const struct cairn_rule_filter *filter = &cairn_rule_details(report, i)->filter;
        json_t *exclusions = json_array();
        for (size_t j = 0; j < filter->exclusion_count; j++) {
            const char *pattern = filter->exclusions[j];
            json_array_append_new(exclusions, text_of(pattern, strlen(pattern)));
        }
        json_array_append_new(settings, json_pack("{s:o, s:I, s:I, s:I, s:o}", "prefix",
                                                  text_of(rule->prefix, rule->prefix_size),
                                                  "keep_us", (json_int_t)rule->keep_us, "max_bytes",
                                                  (json_int_t)rule->max_bytes, "max_versions",
                                                  (json_int_t)filter->max_versions, "exclusions",
                                                  exclusions));
    }
    free(report);
    return 0;
}

static int create_rule(struct cairn *cairn, const json_t *setting)
{
    const json_t *patterns = json_object_get(setting, "exclusions");
    size_t count = json_array_size(patterns), size;
    char **exclusions = mem_zalloc((count + 1) * sizeof *exclusions);
    for (size_t i = 0; i < count; i++) {
        exclusions[i] = bytes_of(json_array_get(patterns, i), &size);
    }
    char *prefix = bytes_of(json_object_get(setting, "prefix"), &size);
    const struct cairn_history_request request = { .verb = CAIRN_HISTORY_KEEP,
                                                   .prefix = prefix,
                                                   .prefix_size = size,
                                                   .keep_us = number_of(setting, "keep_us"),
                                                   .max_bytes = number_of(setting, "max_bytes") };
    const struct cairn_rule_filter filter = {
        .exclusions = (const char *const *)exclusions,
        .exclusion_count = count,
        .max_versions = (uint32_t)number_of(setting, "max_versions"),
    };
    struct cairn_history_report *report = NULL;
    int status = cairn_history_keep(cairn, &request, &filter, &report);
    free(report);
    for (size_t i = 0; i < count; i++) {
        mem_free(exclusions[i]);
    }
    mem_free((void *)exclusions);
    mem_free(prefix);
    return status;
}

/* --- Snapshot schedules */

static int list_schedules(struct cairn *cairn, json_t *settings)
{
    struct cairn_history_report *report;
    const struct cairn_rules_options options = { .is_unmeasured = true };
    int status = cairn_history_rules(cairn, &options, &report);
    if (status != 0) {
        return status;
    }
    const struct history_extras *extras = history_extras_of(report);
    for (size_t i = 0; i < extras->schedule_count; i++) {
        const struct snapshot_schedule *schedule = &extras->schedules[i];
        json_array_append_new(settings,
                              json_pack("{s:o, s:o, s:I, s:I}", "name",
                                        text_of(schedule->name, strlen(schedule->name)), "prefix",
                                        text_of(schedule->prefix, schedule->prefix_size),
                                        "every_us", (json_int_t)schedule->every_us, "keep_count",
                                        (json_int_t)schedule->keep_count));
    }
    free(report);
    return 0;
}

static int create_schedule(struct cairn *cairn, const json_t *setting)
{
    size_t size;
    char *name = bytes_of(json_object_get(setting, "name"), &size);
    char *prefix = bytes_of(json_object_get(setting, "prefix"), &size);
    const struct snapshot_schedule schedule = {
        .name = name,
        .prefix = prefix,
        .prefix_size = size,
        .every_us = number_of(setting, "every_us"),
        .keep_count = (uint32_t)number_of(setting, "keep_count"),
    };
    int status = schedule_set(cairn, &schedule, false);
    mem_free(name);
    mem_free(prefix);
    return status;
}

/* --- Quotas. A limit of -1 is QUOTA_NONE. */

static int list_quotas(struct cairn *cairn, json_t *settings)
{
    struct buf list = { 0 };
    int status = quotas_read(cairn, &list);
    struct reader reader = reader_of(buf_span(&list));
    for (struct quota quota; quota_next(&reader, &quota);) {
        json_array_append_new(settings, json_pack("{s:o, s:I, s:I}", "prefix",
                                                  text_of(quota.prefix.data, quota.prefix.size),
                                                  "max_bytes", (json_int_t)quota.max_bytes,
                                                  "max_keys", (json_int_t)quota.max_keys));
    }
    buf_fini(&list);
    return status;
}

static int create_quota(struct cairn *cairn, const json_t *setting)
{
    size_t size;
    char *prefix = bytes_of(json_object_get(setting, "prefix"), &size);
    uint64_t max_bytes = number_of(setting, "max_bytes"), max_keys = number_of(setting, "max_keys");
    int status = quotas_set(cairn, span_of(prefix, size), &max_bytes, &max_keys);
    mem_free(prefix);
    return status;
}

/* --- Revoked certificates. Any client can read them in the topology. */

static int list_revocations(struct cairn *cairn, json_t *settings)
{
    const struct topology *topology;
    int status = restorer_peek_topology(cairn, &topology);
    for (size_t i = 0; status == 0 && i < topology->revoked_count; i++) {
        const struct topology_revocation *entry = &topology->revoked[i];
        char digits[FINGERPRINT_TEXT_BYTES];
        json_t *setting =
            json_pack("{s:s, s:o}", "fingerprint", fingerprint_format(&entry->fingerprint, digits),
                      "name", text_of(entry->name, strlen(entry->name)));
        if (entry->removed_us != 0) {
            json_object_set_new(setting, "removed_us", json_integer((json_int_t)entry->removed_us));
        }
        json_array_append_new(settings, setting);
    }
    return status;
}

static int create_revocation(struct cairn *cairn, const json_t *setting)
{
    size_t size;
    char *digits = bytes_of(json_object_get(setting, "fingerprint"), &size);
    char *name = bytes_of(json_object_get(setting, "name"), &size);
    unsigned long long removed_us = number_of(setting, "removed_us");
    char *subject = removed_us ? mem_printf("%s %s %s\t%llu", digits, digits, name, removed_us)
                               : mem_printf("%s %s %s", digits, digits, name);
    char *answer = NULL;
    int status = cairn_change_node(cairn, subject, CAIRN_CERT_REVOKE, &answer);
    free(answer);
    mem_free(subject);
    mem_free(name);
    mem_free(digits);
    return status;
}

/* --- All kinds */

enum { INDEXES, REVOCATIONS };

/* A cluster refuses a revocation if it has no TLS, or if one of its own nodes uses that key. */
/* clang-format off */
static const struct settings_kind kinds[] = {
    [INDEXES] = { SAVED_INDEXES_MEMBER, "index", "label", SETTINGS_AFTER_KEYS, saved_indexes_list,
                  saved_indexes_create, { CAIRN_LIMIT, CAIRN_USAGE } },
    [REVOCATIONS] = { "revocations", "revocation", "fingerprint", SETTINGS_BEFORE_KEYS,
                      list_revocations, create_revocation, { CAIRN_USAGE, CAIRN_FAILED } },
    { "history_rules", "history rule", "prefix", SETTINGS_BEFORE_KEYS, list_rules, create_rule,
      { 0 } },
    { "snapshot_schedules", "snapshot schedule", "name", SETTINGS_AFTER_KEYS, list_schedules,
      create_schedule, { CAIRN_LIMIT } },
    { "quotas", "quota", "prefix", SETTINGS_AFTER_KEYS, list_quotas, create_quota, { 0 } },
};
/* clang-format on */

enum { KIND_COUNT = sizeof kinds / sizeof *kinds };

int settings_read_cluster(struct ctl *ctl, struct buf *out)
{
    json_t *all = json_object();
    int status = 0;
    for (size_t i = 0; i < KIND_COUNT && status == 0; i++) {
        json_t *settings = json_array();
        status = kinds[i].list(ctl_open(ctl), settings);
        if (status == 0) {
            json_object_set(all, kinds[i].member, settings);
        }
        json_decref(settings);
    }
    if (status == 0) {
        size_t size = json_dumpb(all, NULL, 0, JSON_COMPACT);
        json_dumpb(all, (char *)buf_extend(out, size), size, JSON_COMPACT);
    }
    json_decref(all);
    return status;
}

static bool has_setting(const struct settings_kind *kind, const json_t *settings, const json_t *key)
{
    for (size_t i = 0; i < json_array_size(settings); i++) {
        if (json_equal(json_object_get(json_array_get(settings, i), kind->key), key)) {
            return true;
        }
    }
    return false;
}

static bool is_refusal(const struct settings_kind *kind, int status)
{
    return status != 0 && (status == kind->refusals[0] || status == kind->refusals[1]);
}

static int restore_setting(struct ctl *ctl, const struct settings_kind *kind, const json_t *setting)
{
    char text[PAST_KEY_TEXT_BYTES];
    size_t size;
    char *key = bytes_of(json_object_get(setting, kind->key), &size);
    const char *name = past_prefix(key, size, text);
    int status = kind->create(ctl_open(ctl), setting);
    if (status == 0) {
        fprintf(stderr, "cairn: restored the %s %s\n", kind->noun, name);
    } else if (status == CAIRN_DENIED) {
        ctl_warn("the %s %s was not restored, because that needs an administrator", kind->noun,
                 name);
        status = 0;
    } else if (is_refusal(kind, status)) {
        ctl_warn("the %s %s was not restored: %s", kind->noun, name,
                 cairn_last_error(ctl_open(ctl)));
        status = 0;
    }
    mem_free(key);
    return status;
}

/* Calls `add` for the saved settings that the cluster lacks. */
static int add_missing(struct ctl *ctl, const struct settings_kind *kind, const json_t *saved,
                       int (*add)(struct ctl *ctl, const struct settings_kind *kind,
                                  const json_t *setting))
{
    json_t *present = json_array();
    int status = json_array_size(saved) > 0 ? kind->list(ctl_open(ctl), present) : 0;
    for (size_t i = 0; i < json_array_size(saved) && status == 0; i++) {
        const json_t *setting = json_array_get(saved, i);
        if (!has_setting(kind, present, json_object_get(setting, kind->key))) {
            status = add(ctl, kind, setting);
        }
    }
    json_decref(present);
    return status;
}

/* Returns NULL if there are no settings, or if they are malformed. */
static json_t *parse(struct span saved)
{
    return saved.size > 0 ? json_loadb((const char *)saved.data, saved.size, JSON_ALLOW_NUL, NULL)
                          : NULL;
}

int settings_restore_indexes(struct ctl *ctl, struct span saved, struct span from, struct span to)
{
    json_t *all = parse(saved);
    json_t *moved = saved_indexes_move(json_object_get(all, kinds[INDEXES].member), from, to);
    int status = add_missing(ctl, &kinds[INDEXES], moved, restore_setting);
    json_decref(moved);
    json_decref(all);
    return status ? ctl_fail_last(ctl, status) : 0;
}

/* A refusal would be repeated with every layer, so only the promotion reports it. */
static int mirror_setting(struct ctl *ctl, const struct settings_kind *kind, const json_t *setting)
{
    int status = kind->create(ctl_open(ctl), setting);
    return is_refusal(kind, status) ? 0 : status;
}

int settings_mirror(struct ctl *ctl, struct span saved)
{
    json_t *all = parse(saved);
    const json_t *indexes = json_object_get(all, kinds[INDEXES].member);
    const struct settings_kind *kind = &kinds[REVOCATIONS];
    int status = add_missing(ctl, kind, json_object_get(all, kind->member), mirror_setting);
    status = status || !indexes ? status : saved_indexes_mirror(ctl_open(ctl), indexes);
    json_decref(all);
    return status;
}

int settings_restore(struct ctl *ctl, struct span saved, enum settings_phase phase)
{
    if (saved.size == 0) {
        return 0;
    }
    json_t *all = parse(saved);
    if (!json_is_object(all)) {
        json_decref(all);
        return ctl_fail(CAIRN_CORRUPT, "the backup's settings are malformed");
    }
    int status = 0;
    for (size_t i = 0; i < KIND_COUNT && status == 0; i++) {
        if (kinds[i].phase & phase) {
            status =
                add_missing(ctl, &kinds[i], json_object_get(all, kinds[i].member), restore_setting);
        }
        json_object_del(all, kinds[i].member);
    }
    const char *member;
    json_t *settings;
    json_object_foreach(all, member, settings)
    {
        char text[100];
        if (status == 0 && (phase & SETTINGS_AFTER_KEYS) && json_array_size(settings) > 0) {
            ctl_warn("the backup's %s were not restored; they need a newer version of this program",
                     ctl_escape(member, strlen(member), text, sizeof text));
        }
    }
    json_decref(all);
    return status ? ctl_fail_last(ctl, status) : 0;
}
