/* See misfits.h. Scripts rely on the names of the kinds. */
#include "tools/import/misfits.h"

#include <inttypes.h>
#include <stdarg.h>

#include "base/units.h"

enum { TEXT_BYTES = 1400, SHOWN_NAME_BYTES = 4096 };

static const struct {
    const char *name, *advice;
} kinds[MISFIT_KINDS] = {
    [MISFIT_LONG_PATH] = { "long-path", "left out; shorten the names or --prefix" },
    [MISFIT_RESERVED] = { "reserved", "left out; rename them, or pass a --prefix" },
    [MISFIT_TOO_LARGE] = { "too-large", "left out; raise --value-bytes on all nodes" },
    [MISFIT_ACL] = { "acl", "imported without the ACL, with a mode that gives nobody more access" },
    [MISFIT_ATTRIBUTE] = { "attribute", "imported without that attribute" },
    [MISFIT_UNREADABLE] = { "unreadable", "left out; run the import as a user who can read them" },
    [MISFIT_CHANGED] = { "changed", "left out; stop their writers and repeat the import" },
    [MISFIT_CONFLICT] = { "conflict", "left out; remove what is in the way and repeat the import" },
    [MISFIT_LEASE] = { "lease", "left out; their owners must create them again" },
    [MISFIT_DUPLICATE] = { "duplicate", "left out, and the first entry is kept; export each "
                                        "namespace alone, and import it with its own --prefix" },
    [MISFIT_GARBLED] = { "garbled", "imported under the key that the export has; check the key" },
    [MISFIT_KEYS_ONLY] = { "keys-only", "imported as empty; export again without --keys-only" },
    [MISFIT_OUTSIDE] = { "outside", "left out; import them without --strip-prefix" },
    [MISFIT_DENIED] = { "denied", "the import would stop there; see `cairn user grant`" },
    [MISFIT_SPACE] = { "space", "the import may stop early; make room first" },
};

static int accept_kind(struct misfits *misfits, struct span name)
{
    struct buf all = { 0 };
    char shown[60];
    for (size_t i = 0; i < MISFIT_KINDS; i++) {
        if (span_equal(name, span_of_string(kinds[i].name))) {
            misfits->is_accepted[i] = true;
            return 0;
        }
    }
    for (size_t i = 0; i < MISFIT_KINDS; i++) {
        buf_printf(&all, "%s%s", i ? ", " : "", kinds[i].name);
    }
    ctl_usage("--accept: \"%s\" is not one of %.*s",
              ctl_escape(name.data, name.size, shown, sizeof shown), (int)all.size,
              (const char *)all.data);
    buf_fini(&all);
    return CTL_USAGE_EXIT;
}

int misfits_init(struct misfits *misfits, struct ctl *ctl, struct progress *progress)
{
    *misfits =
        (struct misfits){ .ctl = ctl, .progress = progress, .is_check = ctl_flag(ctl, "check") };
    size_t at = 0;
    int exit_code = 0;
    for (const char *list; exit_code == 0 && (list = ctl_next_value(ctl, "accept", &at));) {
        do {
            size_t size = strcspn(list, ",");
            exit_code = accept_kind(misfits, span_of(list, size));
            list += size;
        } while (exit_code == 0 && *list++ == ',');
    }
    return exit_code;
}

/* With -o json, the object of the whole report is printed in pieces. */
static void print_json(const struct misfits *misfits, enum misfit_kind kind, struct span name,
                       const char *text)
{
    json_t *object = json_pack("{s:s}", "kind", kinds[kind].name);
    ctl_json_bytes(object, "name", name.data, name.size);
    ctl_json_bytes(object, "text", text, strlen(text));
    if (misfits->ctl->output == CTL_JSON) {
        printf("%s", misfits->printed == 0 ? "{\"problems\":[\n" : ",");
    }
    ctl_print_json(object, false);
}

void misfits_add(struct misfits *misfits, enum misfit_kind kind, struct span name,
                 const char *format, ...)
{
    char text[TEXT_BYTES], shown[SHOWN_NAME_BYTES];
    misfits->counts[kind]++;
    if (misfits->is_accepted[kind]) {
        return;
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    progress_end(misfits->progress);
    ctl_escape(name.data, name.size, shown, sizeof shown);
    if (!misfits->is_check) {
        (void)fprintf(stderr, "cairn: %s: %s: %s\n", kinds[kind].name, shown, text);
    } else if (ctl_is_json(misfits->ctl)) {
        print_json(misfits, kind, name, text);
    } else {
        printf("%s\t%s\t%s\n", kinds[kind].name, shown, text);
    }
    misfits->printed++;
}

void misfits_print_totals(const struct misfits *misfits, uint64_t keys, uint64_t bytes,
                          bool is_complete)
{
    char size[UNITS_TEXT_BYTES];
    if (ctl_is_json(misfits->ctl)) {
        const char *start = misfits->ctl->output == CTL_JSONL ? "{"
                            : misfits->printed == 0           ? "{\"problems\":[],"
                                                              : "],";
        printf("%s\"rows\":%" PRIu64 ",\"bytes\":%" PRIu64 "}\n", start, keys, bytes);
    } else if (is_complete) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "cairn: the import would store %" PRIu64 " key%s with %s\n", keys,
                      keys == 1 ? "" : "s", units_format_bytes(bytes, size));
    }
}

int misfits_judge(const struct misfits *misfits)
{
    (void)fflush(stdout);
    for (size_t i = 0; i < MISFIT_KINDS; i++) {
        if (misfits->counts[i] > 0) {
            (void)fprintf(stderr, "cairn: %s (%" PRIu64 "%s): %s\n", kinds[i].name,
                          misfits->counts[i], misfits->is_accepted[i] ? ", accepted" : "",
                          kinds[i].advice);
        }
    }
    if (misfits->printed == 0) {
        return 0;
    }
    return ctl_fail(CAIRN_FAILED, "%s; fix the problems above, or allow them with --accept KIND",
                    misfits->is_check ? "the source does not fit as it is"
                                      : "the import differs from its source");
}
