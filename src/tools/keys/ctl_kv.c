/* put, get and ttl. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/cli/ctl.h"
#include "tools/cli/ctl_warnings.h"
#include "tools/history/ctl_past.h"

/* --- put */

int ctl_apply_condition(const struct ctl *ctl, bool has_absent, struct cairn_request *request)
{
    const char *version = ctl_option(ctl, "if-version");
    if (has_absent && ctl_flag(ctl, "if-absent")) {
        request->condition = CAIRN_IF_ABSENT;
        if (version) {
            return ctl_usage("--if-absent and --if-version cannot be combined");
        }
    }
    if (version) {
        request->condition = CAIRN_IF_VERSION;
        if (!ctl_parse_u64("--if-version", version, &request->version)) {
            return CTL_USAGE_EXIT;
        }
    }
    return 0;
}

void ctl_print_version(const struct ctl *ctl, const struct cairn_request *request, uint64_t version)
{
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        json_t *object = json_object();
        ctl_json_bytes(object, "key", request->key, request->key_size);
        json_object_set_new(object, "version", json_integer((json_int_t)version));
        ctl_print_json(object, ctl->output == CTL_JSON);
    } else {
        printf("%llu\n", (unsigned long long)version);
    }
}

int ctl_apply_fence(const struct ctl *ctl, struct cairn_request *request)
{
    const char *fence = ctl_option(ctl, "fence");
    return fence && !ctl_parse_u64("--fence", fence, &request->fence) ? CTL_USAGE_EXIT : 0;
}

int ctl_apply_ttl(const char *name, const char *text, struct cairn_request *request)
{
    uint64_t ms;
    if (!ctl_parse_life_ms(name, text, &ms)) {
        return CTL_USAGE_EXIT;
    }
    if (ms == 0) {
        return ctl_usage("%s must be at least 1ms", name);
    }
    request->attributes.mask |= CAIRN_ATTR_TTL;
    request->attributes.expires_at_us = ms * 1000;
    return 0;
}

int ctl_put(struct ctl *ctl)
{
    const char *ttl = ctl_option(ctl, "ttl");
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = ctl->argv[0],
                                     .key_size = strlen(ctl->argv[0]) };
    int exit_code = ctl_apply_condition(ctl, true, &request);
    exit_code = exit_code ? exit_code : ctl_apply_fence(ctl, &request);
    exit_code = exit_code || !ttl ? exit_code : ctl_apply_ttl("--ttl", ttl, &request);
    if (exit_code) {
        return exit_code;
    }
    /* `put KEY -- -` stores a dash; with -- in front of the key, which may begin with one, it still means stdin. */
    bool is_literal = ctl->argc == 2 && ctl->literal_from == 1;
    bool is_argument = ctl->argc == 2 && (is_literal || strcmp(ctl->argv[1], "-") != 0);
    if (is_argument && ctl_option(ctl, "file")) {
        return ctl_usage("pass the value as an argument or with --file, not both");
    }
    struct cairn_result result = { 0 };
    ctl_apply_consistency(ctl, &request);
    if (is_argument) {
        request.value = ctl->argv[1];
        request.value_size = strlen(ctl->argv[1]);
        int status = cairn_call(ctl_open(ctl), &request, &result);
        exit_code = status ? ctl_fail_key(ctl, status, request.key, request.key_size) : 0;
    } else {
        FILE *file = ctl_open_input(ctl, &exit_code);
        exit_code = file ? ctl_put_file(ctl, &request, file, &result) : exit_code;
        ctl_close_input(file);
    }
    if (exit_code == 0) {
        ctl_print_version(ctl, &request, result.meta.version);
    }
    cairn_result_free(&result);
    return exit_code;
}

/* --- get */

static void print_record_json(struct ctl *ctl, const struct cairn_request *request,
                              const struct cairn_result *result, uint64_t names)
{
    json_t *object = json_object();
    ctl_json_bytes(object, "key", request->key, request->key_size);
    if (request->verb == CAIRN_GET) {
        ctl_json_bytes(object, "value", result->value, result->value_size);
    }
    ctl_json_meta(object, &result->meta);
    if (request->verb == CAIRN_GET_META) {
        ctl_json_target(ctl, object, request->key, request->key_size, &result->meta);
    }
    if (names > 1) {
        json_object_set_new(object, "links", json_integer((json_int_t)names));
    }
    ctl_json_staleness(object, ctl, result->staleness_ms);
    ctl_print_json(object, ctl->output == CTL_JSON);
}

static void print_staleness(const struct ctl *ctl, const struct cairn_result *result)
{
    if (ctl->consistency != CAIRN_STALE) {
        return;
    }
    if (result->staleness_ms == CAIRN_STALENESS_UNKNOWN) {
        printf("%-12s unknown\n", "staleness");
    } else {
        printf("%-12s %llu ms\n", "staleness", (unsigned long long)result->staleness_ms);
    }
}

static void print_target(struct ctl *ctl, const struct cairn_request *request,
                         const struct cairn_result *result)
{
    char *target = ctl_link_target(ctl, request->key, request->key_size, &result->meta);
    if (target) {
        printf("%-12s ", ctl_link_field(&result->meta));
        ctl_print_escaped(target, strlen(target));
        putchar('\n');
    }
    free(target);
}

int ctl_get(struct ctl *ctl)
{
    bool wants_version = ctl_flag(ctl, "version"), wants_meta = ctl_flag(ctl, "meta");
    struct cairn_request request = { .verb =
                                         wants_version || wants_meta ? CAIRN_GET_META : CAIRN_GET,
                                     .key = ctl->argv[0],
                                     .key_size = strlen(ctl->argv[0]) };
    bool is_json = ctl->output == CTL_JSON || ctl->output == CTL_JSONL;
    if (ctl_option(ctl, "range") && (is_json || request.verb != CAIRN_GET)) {
        return ctl_usage("--range cannot be combined with --version, --meta or JSON output");
    }
    int exit_code = past_open(ctl);
    if (exit_code) {
        return exit_code;
    }
    ctl_apply_consistency(ctl, &request);
    if (!is_json && request.verb == CAIRN_GET) {
        char last = 0;
        exit_code = ctl_write_content(ctl, &request, &last);
        if (exit_code == 0 && isatty(STDOUT_FILENO) && last != '\n') {
            putchar(
                '\n'); /* so that the prompt stands on a line of its own; programs get the bytes */
        }
        return exit_code;
    }
    struct cairn_result result;
    uint64_t names = 0;
    int status = wants_meta ? ctl_link_get_meta(ctl, &request, &result, &names)
                            : cairn_call(ctl_open(ctl), &request, &result);
    warnings_check_staleness(result.staleness_ms);
    if (status) {
        return ctl_fail_key(ctl, status, request.key, request.key_size);
    }
    if (wants_version && !is_json) {
        printf("%llu\n", (unsigned long long)result.meta.version);
    } else if (is_json) {
        print_record_json(ctl, &request, &result, names);
    } else {
        ctl_print_meta_table(request.key, request.key_size, &result.meta);
        print_target(ctl, &request, &result);
        if (names > 1) {
            printf("%-12s %llu\n", "links", (unsigned long long)names);
        }
        print_staleness(ctl, &result);
    }
    cairn_result_free(&result);
    return 0;
}

/* --- ttl */

static void print_left(const struct ctl *ctl, const struct cairn_request *request,
                       const struct cairn_meta *meta)
{
    bool has_end = meta->attributes.mask & CAIRN_ATTR_EXPIRES;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    int64_t now_us = (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
    int64_t left_ms = ((int64_t)meta->attributes.expires_at_us - now_us) / 1000;
    left_ms = left_ms > 0 ? left_ms : 0; /* clocks differ */
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        json_t *object = json_object();
        char when[40];
        ctl_json_bytes(object, "key", request->key, request->key_size);
        json_object_set_new(object, "ttl_ms", has_end ? json_integer(left_ms) : json_null());
        if (has_end) {
            ctl_format_time((int64_t)meta->attributes.expires_at_us, when);
            json_object_set_new(object, "expires_at", json_string(when));
        }
        ctl_print_json(object, ctl->output == CTL_JSON);
    } else if (has_end) {
        printf("%lld.%03llds\n", (long long)left_ms / 1000, (long long)left_ms % 1000);
    } else {
        printf("never\n");
    }
}

int ctl_ttl(struct ctl *ctl)
{
    const char *set = ctl_option(ctl, "set");
    bool clears = ctl_flag(ctl, "clear"), is_write = set || clears;
    struct cairn_request request = { .verb = is_write ? CAIRN_SETATTR : CAIRN_GET_META,
                                     .key = ctl->argv[0],
                                     .key_size = strlen(ctl->argv[0]) };
    if (set && clears) {
        return ctl_usage("--set and --clear cannot be combined");
    }
    int exit_code = set ? ctl_apply_ttl("--set", set, &request) : 0;
    if (exit_code) {
        return exit_code;
    }
    request.attributes.mask |= clears ? CAIRN_ATTR_EXPIRES : 0;
    ctl_apply_consistency(ctl, &request);
    struct cairn_result result;
    int status = cairn_call(ctl_open(ctl), &request, &result);
    warnings_check_staleness(result.staleness_ms);
    if (status) {
        exit_code = ctl_fail_key(ctl, status, request.key, request.key_size);
    } else if (!is_write) {
        print_left(ctl, &request, &result.meta);
    } else {
        ctl_print_version(ctl, &request, result.meta.version);
    }
    cairn_result_free(&result);
    return exit_code;
}
