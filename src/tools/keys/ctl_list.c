/* ls and scan. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/internal_key.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_warnings.h"
#include "tools/history/ctl_filter.h"

struct listing {
    struct ctl *ctl;
    const struct cairn_scan *scan; /* under way */
    bool is_long, has_values, ends_in_nul, has_header;
    bool hides_internal; /* the scan has no limit then, because hidden keys do not count */
    json_t *list; /* -o json gathers */
    uint64_t lines, limit;
};

/* Behind the key of what is neither a file nor a folder: " -> target", " (fifo)", " (block device 8:0)". */
static void print_type(struct listing *listing, const struct cairn_entry *entry, bool is_escaped)
{
    const char *type = cairn_type(&entry->meta);
    if (strcmp(type, "file") == 0 || strcmp(type, "directory") == 0) {
        return;
    }
    char *value = ctl_link_target(listing->ctl, entry->key, entry->key_size, &entry->meta);
    if (value && strcmp(type, "symlink") == 0) {
        fputs(" -> ", stdout);
        (is_escaped ? ctl_print_escaped : ctl_write)(value, strlen(value));
    } else {
        printf(" (%s%s", type, value ? " " : "");
        ctl_print_escaped(value, value ? strlen(value) : 0);
        putchar(')');
    }
    free(value);
}

static void print_line(struct listing *listing, const struct cairn_entry *entry, bool is_folder)
{
    enum ctl_output output = listing->ctl->output;
    char end = listing->ends_in_nul ? '\0' : '\n';
    listing->lines++;
    if (output == CTL_JSON || output == CTL_JSONL) {
        json_t *object = json_object();
        ctl_json_bytes(object, is_folder ? "prefix" : "key", entry->key, entry->key_size);
        if (!is_folder && listing->has_values) {
            ctl_json_bytes(object, "value", entry->value, entry->value_size);
        }
        if (!is_folder && (listing->is_long || listing->has_values)) {
            ctl_json_meta(object, &entry->meta);
            if (!listing->has_values) {
                ctl_json_target(listing->ctl, object, entry->key, entry->key_size, &entry->meta);
            }
        }
        ctl_json_staleness(object, listing->ctl, cairn_scan_staleness_ms(listing->scan));
        if (listing->list) {
            json_array_append_new(listing->list, object);
        } else {
            ctl_print_json(object, false);
        }
        return;
    }
    if (listing->is_long) {
        char when[40] = "-", version[24] = "-", size[24] = "-";
        if (!is_folder) {
            ctl_format_time((int64_t)entry->meta.time_us, when);
            snprintf(version, sizeof version, "%llu", (unsigned long long)entry->meta.version);
            snprintf(size, sizeof size, "%llu", (unsigned long long)entry->meta.size);
        }
        if (!listing->has_header && output == CTL_TABLE) {
            printf("%10s %10s  %-27s  %s\n", "VERSION", "SIZE", "MODIFIED", "KEY");
        }
        listing->has_header = true;
        printf("%10s %10s  %-27s  ", version, size, when);
    }
    /* Keys may hold what moves a terminal's cursor, or more. Programs get the bytes. */
    bool is_shown = output == CTL_DEFAULT && isatty(STDOUT_FILENO);
    bool is_escaped = output == CTL_TABLE || is_shown || (listing->has_values && output != CTL_RAW);
    (is_escaped ? ctl_print_escaped : ctl_write)(entry->key, entry->key_size);
    if (listing->has_values) {
        putchar('\t');
        (is_escaped ? ctl_print_escaped : ctl_write)(entry->value, entry->value_size);
    }
    if (listing->is_long && !is_folder) {
        print_type(listing, entry, is_escaped);
    }
    putchar(end);
}

/* Like cairn_scan_next, but skips the hidden keys. */
static int next_entry(const struct listing *listing, struct cairn_scan *scan,
                      struct cairn_entry *entry)
{
    if (listing->hides_internal && listing->limit > 0 && listing->lines == listing->limit) {
        return 0;
    }
    int status;
    do {
        status = cairn_scan_next(scan, entry);
    } while (status == 1 && listing->hides_internal &&
             internal_key_is_inside(span_of(entry->key, entry->key_size)));
    return status;
}

static int finish(struct listing *listing, int status)
{
    if (listing->list) {
        ctl_print_json(listing->list, true);
    }
    warnings_check_staleness(listing->scan ? cairn_scan_staleness_ms(listing->scan) : 0);
    struct ctl *ctl = listing->ctl;
    return status < 0 ? ctl_fail_scan(ctl, status, ctl->argc ? ctl->argv[0] : "") : 0;
}

static bool read_limit(const struct ctl *ctl, uint64_t *limit)
{
    const char *text = ctl_option(ctl, "limit");
    *limit = 0;
    return !text || ctl_parse_u64("--limit", text, limit);
}

/* Prints all entries of the scan. `where` is a valid filter, or NULL. */
static int list_all(struct listing *listing, const struct cairn_scan_options *options,
                    const char *where)
{
    struct cairn_query query = { .where = where, .where_size = where ? strlen(where) : 0 };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = where ? cairn_scan_query(ctl_open(listing->ctl), options, &query, &scan)
                       : cairn_scan_open(ctl_open(listing->ctl), options, &scan);
    if (status) {
        return ctl_fail(status, "%s", cairn_error(status)->text);
    }
    listing->scan = scan;
    while ((status = next_entry(listing, scan, &entry)) == 1) {
        print_line(listing, &entry, false);
    }
    int exit_code = finish(listing, status);
    cairn_scan_close(scan);
    return exit_code;
}

/* Prints the keys and subdirectories directly below the prefix. */
static int list_directory(struct listing *listing, const struct cairn_scan_options *options)
{
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_directory(ctl_open(listing->ctl), options, &scan);
    if (status) {
        return finish(listing, status);
    }
    listing->scan = scan;
    while ((status = next_entry(listing, scan, &entry)) == 1) {
        const char *key = entry.key;
        print_line(listing, &entry,
                   entry.key_size > options->prefix_size && key[entry.key_size - 1] == '/');
    }
    int exit_code = finish(listing, status);
    cairn_scan_close(scan);
    return exit_code;
}

int ctl_ls(struct ctl *ctl)
{
    const char *prefix = ctl->argc ? ctl->argv[0] : "";
    struct listing listing = { .ctl = ctl,
                               .is_long = ctl_flag(ctl, "long"),
                               .ends_in_nul = ctl_flag(ctl, "null") };
    bool is_recursive = ctl_flag(ctl, "recursive");
    if (!read_limit(ctl, &listing.limit)) {
        return CTL_USAGE_EXIT;
    }
    listing.hides_internal = !prefix[0] && !ctl_flag(ctl, "all") && !listing.ends_in_nul &&
                             ctl->output == CTL_DEFAULT && isatty(STDOUT_FILENO);
    uint64_t limit = listing.hides_internal ? 0 : listing.limit;
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .reverse = ctl_flag(ctl, "reverse"),
                                          .limit = limit,
                                          .keys_only = !listing.is_long,
                                          .meta_only = listing.is_long,
                                          .page_entries = limit && limit < 1024
                                                              ? (uint32_t)limit
                                                              : 1024 };
    int exit_code = ctl_open_snapshot(ctl);
    if (exit_code) {
        return exit_code;
    }
    ctl_apply_scan_consistency(ctl, &options);
    if (ctl->output == CTL_JSON) {
        listing.list = json_array();
    }
    exit_code =
        is_recursive ? list_all(&listing, &options, NULL) : list_directory(&listing, &options);
    if (exit_code == 0 && ctl->is_past_ruled) {
        filter_note_skipped(ctl, span_of_string(prefix));
    }
    return exit_code;
}

/* Prints the line of the filter that has the byte at `offset`, and a caret below that byte. Of a
 * long line it prints only the part around it. */
static void point_at(const char *filter, size_t offset)
{
    enum { CONTEXT_BYTES = 36 };
    size_t begin = offset, end = offset;
    int column = 0;
    while (begin > 0 && (unsigned char)filter[begin - 1] >= ' ' &&
           (offset - begin < CONTEXT_BYTES || (filter[begin] & 0xc0) == 0x80)) {
        column += (filter[--begin] & 0xc0) != 0x80;
    }
    while ((unsigned char)filter[end] >= ' ' &&
           (end - offset < CONTEXT_BYTES || (filter[end] & 0xc0) == 0x80)) {
        end++;
    }
    fprintf(stderr, "  %.*s\n  %*s^\n", (int)(end - begin), filter + begin, column, "");
}

/* Returns 0, or the exit code after reporting what is wrong with the filter. */
static int check_filter(const char *filter)
{
    const char *message;
    size_t offset;
    int status = cairn_where_check(filter, strlen(filter), &message, &offset);
    if (status != CAIRN_USAGE) {
        return status ? ctl_fail(status, "%s", cairn_error(status)->text) : 0;
    }
    int exit_code = ctl_fail(status, "invalid --where at byte %zu: %s", offset + 1, message);
    point_at(filter, offset);
    return exit_code;
}

int ctl_scan(struct ctl *ctl)
{
    const char *prefix = ctl->argc ? ctl->argv[0] : "";
    const char *from = ctl_option(ctl, "from"), *to = ctl_option(ctl, "to");
    struct listing listing = { .ctl = ctl, .has_values = !ctl_flag(ctl, "keys-only") };
    if (!read_limit(ctl, &listing.limit)) {
        return CTL_USAGE_EXIT;
    }
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .from = from,
                                          .from_size = from ? strlen(from) : 0,
                                          .to = to,
                                          .to_size = to ? strlen(to) : 0,
                                          .reverse = ctl_flag(ctl, "reverse"),
                                          .limit = listing.limit,
                                          .keys_only = !listing.has_values };
    const char *where = ctl_option(ctl, "where");
    int exit_code = where ? check_filter(where) : 0;
    exit_code = exit_code ? exit_code : ctl_open_snapshot(ctl);
    if (exit_code) {
        return exit_code;
    }
    ctl_apply_scan_consistency(ctl, &options);
    if (ctl->output == CTL_JSON) {
        listing.list = json_array();
    }
    exit_code = list_all(&listing, &options, where);
    if (exit_code == 0 && ctl->is_past_ruled) {
        filter_note_skipped(ctl, span_of_string(prefix));
    }
    if (exit_code == 0 && listing.lines == 0) {
        warnings_check_empty_scan(ctl, &options, where);
    }
    return exit_code;
}
