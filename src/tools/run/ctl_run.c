/* `cairn run`: runs a command, labels all that it writes, and prints how to undo that. The manual is
 * docs/guides/undo.md#run-a-program-so-that-you-can-undo-it.
 *
 * The label reaches the writers in three ways. Mounts find it by a caller's ancestors, once this
 * process has registered with them. The client library reads CAIRN_LABEL. libpq passes PGOPTIONS to
 * the server, which accepts a setting with a dot in its name even without the extension. */
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/author.h"
#include "base/check.h"
#include "tools/history/ctl_past.h"
#include "tools/lock/job.h"
#include "tools/run/run.h"

enum { OWN_FAILURE = 125, PROGRAM_BYTES_MAX = 12, NAME_BYTES = PROGRAM_BYTES_MAX + 10 };

/* Writes a label such as "migrate-5f3a9c01". */
static void generate_name(const char *program, char out[NAME_BYTES])
{
    const char *base = strrchr(program, '/') ? strrchr(program, '/') + 1 : program;
    int size = 0;
    while (size < PROGRAM_BYTES_MAX && isascii(base[size]) && isalnum(base[size])) {
        size++;
    }
    uint32_t number;
    ssize_t drawn = getrandom(&number, sizeof number, 0);
    CHECK(drawn == sizeof number);
    snprintf(out, NAME_BYTES, "%.*s-%08" PRIx32, size ? size : 3, size ? base : "run", number);
}

/* A nested run's label begins with the outer one's, so that undoing the outer run includes it. */
static bool choose_label(struct run *run)
{
    const char *name = ctl_option(run->ctl, "label"), *outer = getenv("CAIRN_LABEL");
    char generated[NAME_BYTES];
    if (!name) {
        generate_name(run->ctl->argv[0], generated);
        name = generated;
    }
    outer = outer ? outer : "";
    bool is_name_valid = author_label_is_valid(span_of_string(name));
    if (!is_name_valid || (outer[0] && !author_label_is_valid(span_of_string(outer)))) {
        ctl_usage("%s: %s", is_name_valid ? "CAIRN_LABEL" : "--label", AUTHOR_LABEL_TEXT);
        return false;
    }
    int size = snprintf(run->label, sizeof run->label, "%s%s%s", outer, outer[0] ? "/" : "", name);
    if (size > CAIRN_LABEL_BYTES_MAX) {
        ctl_usage("the label of this nested run, %s/%s, has more than %d bytes; pass a shorter "
                  "--label",
                  outer, name, CAIRN_LABEL_BYTES_MAX);
    }
    return size <= CAIRN_LABEL_BYTES_MAX;
}

/* Sets run->since. Returns the rules, or NULL after printing an error. */
static struct cairn_history_report *ask_cluster(struct run *run)
{
    struct ctl *ctl = run->ctl;
    struct cairn *cairn;
    char text[256];
    /* ctl_open would exit with 2, which a caller could take for the command's status. */
    int status =
        ctl_open_handle(ctl, &(struct cairn_options){ .endpoints = ctl->endpoints }, &cairn, text);
    if (status != 0) {
        ctl_fail(status, "%s", text);
        return NULL;
    }
    cairn_close(cairn);
    struct past_point now;
    if (past_resolve(ctl, "now", &now) != 0) {
        return NULL;
    }
    run->since = now.time;
    struct cairn_history_report *catalog = past_catalog(ctl);
    if (!catalog) {
        ctl_fail(CAIRN_FAILED, "cannot list the history rules: %s", cairn_last_error(ctl->cairn));
    }
    return catalog;
}

/* Without a terminal there is nobody to ask, and the warning has to do. */
static bool confirm(void)
{
    if (!isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        return true;
    }
    char answer[64];
    fputs("Run the command anyway? [y/N] ", stderr);
    /* One line, and no more: what was typed ahead is for the command. */
    return read(STDIN_FILENO, answer, sizeof answer) > 0 && tolower((unsigned char)*answer) == 'y';
}

static bool prepare(struct run *run)
{
    if (run->ctl->literal_from != 0) {
        ctl_usage("run: put the command after --: cairn run -- CMD…");
        return false;
    }
    struct cairn_history_report *catalog =
        choose_label(run) && run_find_directory(run) ? ask_cluster(run) : NULL;
    bool is_ready = catalog && run_register(run) && (run_check_history(run, catalog) || confirm());
    free(catalog);
    return is_ready;
}

/* Of two values in PGOPTIONS, the later one counts. */
static bool export_label(const char *label)
{
    const char *given = getenv("PGOPTIONS");
    char *options;
    if (asprintf(&options, "%s%s-c cairn.label=%s", given ? given : "", given ? " " : "", label) <
        0) {
        return false;
    }
    bool is_set = setenv("PGOPTIONS", options, 1) == 0 && setenv("CAIRN_LABEL", label, 1) == 0;
    free(options);
    return is_set;
}

int ctl_run(struct ctl *ctl)
{
    struct run run = { .ctl = ctl };
    int exit_code = OWN_FAILURE;
    if (!run_leave_inherited()) {
        ctl_fail(CAIRN_FAILED, "cannot start the command: %s", strerror(errno));
        return exit_code;
    }
    mountinfo_init(&run.mounts);
    if (prepare(&run)) {
        int status = export_label(run.label) ? run_job(ctl->argv) : -1;
        if (status < 0) {
            ctl_fail(CAIRN_FAILED, "cannot start the command: %s", strerror(errno));
        } else {
            enum run_storage storage = run_settle(&run);
            exit_code = status == 0 && storage == RUN_LOST ? OWN_FAILURE : status;
            run_report(&run, storage);
            job_pass_interrupt();
        }
    }
    mountinfo_fini(&run.mounts);
    return exit_code;
}
