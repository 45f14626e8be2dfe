/* See user_grants.h. */
#include "tools/security/user_grants.h"

#include <string.h>

#include "base/mem.h"
#include "tools/cli/shell_word.h"

bool user_grants_ends_in_name(struct span prefix)
{
    static const char separators[] = "/:.-_";
    return prefix.size > 0 &&
           !memchr(separators, prefix.data[prefix.size - 1], sizeof separators - 1);
}

/* Appends to *out the first key that begins with `name`, and whose remainder is at least `from`.
 * Returns 1, 0 if there is none, or an error. */
static int find_first(struct ctl *ctl, struct span name, struct span from, struct buf *out)
{
    if (name.size + from.size > CAIRN_KEY_BYTES_MAX) {
        return 0;
    }
    struct buf start = { 0 };
    buf_append_span(&start, name);
    buf_append_span(&start, from);
    struct cairn_scan_options options = { .prefix = name.data,
                                          .prefix_size = name.size,
                                          .from = start.data,
                                          .from_size = start.size,
                                          .limit = 1,
                                          .keys_only = true };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(ctl_open(ctl), &options, &scan);
    if (status == 0) {
        status = cairn_scan_next(scan, &entry);
        if (status == 1) {
            buf_append(out, entry.key, entry.key_size);
        }
        cairn_scan_close(scan);
    }
    buf_fini(&start);
    return status;
}

/* Returns 1 if the first key from `name` + `rest` on begins with that, and with is_whole also ends
 * there. Returns 0 if not, or an error. */
static int has_key(struct ctl *ctl, struct span name, const char *rest, bool is_whole)
{
    struct buf key = { 0 };
    int status = find_first(ctl, name, span_of_string(rest), &key);
    if (status == 1) {
        struct span found = span_of(key.data + name.size, key.size - name.size);
        status = (is_whole ? span_equal : span_has_prefix)(found, span_of_string(rest));
    }
    buf_fini(&key);
    return status;
}

int user_grants_check_directory(struct ctl *ctl, const char *option, const char *name)
{
    int is_key = has_key(ctl, span_of_string(name), "", true);
    int is_directory = is_key ? 0 : has_key(ctl, span_of_string(name), "/", false);
    if (is_key < 0 || is_directory < 0) {
        return ctl_fail_last(ctl, is_key < 0 ? is_key : is_directory);
    }
    if (is_directory) {
        return 0;
    }
    char shown[100], *directory = mem_printf("%s/", name);
    ctl_escape(name, strlen(name), shown, sizeof shown);
    int exit_code =
        is_key ? ctl_usage("--%s %s: a grant on this key also covers all longer names, such as "
                           "%s2, whenever they are created; to accept that, add --raw-prefix, or "
                           "else move the key into a directory of its own",
                           option, shown, shown)
               : ctl_usage("--%s %s: there is no such directory yet; to grant it, write --%s %s. "
                           "To grant all keys that begin with %s, such as %s2, add --raw-prefix",
                           option, shown, option, shell_word(directory).text, shown, shown);
    mem_free(directory);
    return exit_code;
}

/* The directory's keys lie between the two kinds of siblings, because '0' follows '/'. */
int user_grants_find_sibling(struct ctl *ctl, struct span name, struct buf *out)
{
    size_t start = out->size;
    int status = find_first(ctl, name, span_of("", 1), out);
    if (status == 1 && out->data[start + name.size] == '/') {
        out->size = start;
        status = find_first(ctl, name, span_of_string("0"), out);
    }
    return status;
}
