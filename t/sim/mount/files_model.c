/* The mount's rules (docs/reference/mount.md), by their numbers. It shares no code with the mount.
 *
 *   1   On one host, every program sees each write and truncation at once.
 *   2   fsync and close store the file, or fail. shell/reruns.c has redirections and children.
 *   3   The mount stores appends within 100 ms, and other changes after five seconds.
 *   4   Other hosts see only what is stored, at their next open, stat or lock.
 *   5   Open readers get other hosts' appends and edits, at the latest after an fstat. They keep
 *       their version across a rewrite, unless their host has the file open for writing or locked.
 *   6   Appends do not conflict, and a truncation removes only what came before it.
 *   7   Of two hosts' rewrites, the later stays, whole. Any other conflict gives ESTALE, and so
 *       does writing to a file that another host has removed or replaced.
 *   8   Changes of names are stored when they return, and locks work across hosts. names.c has
 *       the races, and locks/ the former holders.
 *   9   In an outage, calls wait. locks/ checks that.
 *   10  The mount survives a crash of its worker. crashes/ checks that.
 *
 * Each host has a list of its unstored changes. A store merges the list with what the other host
 * has stored meanwhile. A store in the background may have begun before the last calls, so it can
 * take any first part of the list.
 *
 * The model demands no more than the rules. either() marks the places where they allow two results.
 * A call that returns false has met a case that they leave open, and the checker does not make it. */
#include "sim/mount/files_model.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "base/check.h"

enum { DUE_TICKS = 2 }; /* rule 3: a change has this many before it is five seconds old */

/* A file as one host sees it. */
struct place {
    struct model *model;
    struct model_choice *choice;
    struct model_file *file;
    struct model_copy *copy;
    int host;
};

static bool either(struct place at)
{
    CHECK(at.choice->used < 32);
    return at.choice->bits >> at.choice->used++ & 1;
}

/* A walk through the tree of choices, depth first. */
bool model_next_choice(struct model_choice *choice)
{
    while (choice->used > 0) {
        choice->bits ^= 1u << --choice->used;
        if (choice->bits >> choice->used & 1) {
            choice->used = 0;
            return true;
        }
    }
    return false;
}

static int larger(int a, int b)
{
    return a > b ? a : b;
}

/* --- Texts */

static int text_size(const struct text *text)
{
    return (int)strlen(text->letters);
}

static bool text_begins_with(const struct text *text, const struct text *start, int size)
{
    return strncmp(text->letters, start->letters, (size_t)size) == 0;
}

static bool text_equals(const struct text *text, const struct text *other)
{
    return strcmp(text->letters, other->letters) == 0;
}

static void text_resize(struct text *text, int size)
{
    CHECK(size <= FILES_LETTERS_MAX);
    for (int i = text_size(text); i < size; i++) {
        text->letters[i] = '.';
    }
    memset(text->letters + size, 0, sizeof text->letters - (size_t)size);
}

static void text_insert(struct text *text, int offset, const char *letters)
{
    int size = text_size(text), count = (int)strlen(letters);
    text_resize(text, size + count);
    memmove(text->letters + offset + count, text->letters + offset, (size_t)(size - offset));
    memcpy(text->letters + offset, letters, (size_t)count);
}

static struct text text_after(struct text text, const struct model_change *changes, int count)
{
    for (const struct model_change *change = changes; change < changes + count; change++) {
        int offset = change->verb == CHANGE_APPEND ? text_size(&text) : change->offset;
        bool is_write = change->verb == CHANGE_APPEND || change->verb == CHANGE_WRITE;
        text_resize(&text, larger(offset + change->count, is_write ? text_size(&text) : 0));
        memset(text.letters + offset, change->letter, change->count);
    }
    return text;
}

/* --- Finding things */

static int number_of(struct place at, const struct model_descriptor *fd)
{
    return (int)(fd - at.model->descriptors);
}

static struct place move_to(struct place at, struct model_file *file, int host)
{
    return (struct place){ at.model, at.choice, file, &file->copies[host], host };
}

static struct place other_host(struct place at)
{
    return move_to(at, at.file, !at.host);
}

static struct model_descriptor *next_open(struct place at, struct model_descriptor *fd)
{
    for (; fd < at.model->descriptors + FILES_DESCRIPTORS; fd++) {
        if (fd->view != VIEW_CLOSED && &at.model->files[fd->file] == at.file &&
            number_of(at, fd) / 2 % at.model->host_count == at.host) {
            return fd;
        }
    }
    return NULL;
}

/* Visits the host's descriptors of the file as `each`. */
#define FOR_OPEN(at)                                                                               \
    for (struct model_descriptor *each = next_open(at, (at).model->descriptors); each;             \
         each = next_open(at, each + 1))

static bool can_write(const struct model_descriptor *fd)
{
    return (fd->flags & O_ACCMODE) != O_RDONLY;
}

static bool can_read_and_write(const struct model_descriptor *fd)
{
    return (fd->flags & O_ACCMODE) == O_RDWR;
}

static bool writes_or_locks(const struct model_descriptor *fd)
{
    return can_write(fd) || fd->has_locked;
}

static bool is_refused(const struct model_descriptor *fd)
{
    return fd->view == VIEW_REFUSED;
}

static bool has_open(struct place at, bool (*matches)(const struct model_descriptor *fd))
{
    FOR_OPEN(at)
    {
        if (!matches || matches(each)) {
            return true;
        }
    }
    return false;
}

/* Counts the host's unstored changes of one kind, from `first` to before `end`. */
static int count_verb(struct place at, enum model_verb verb, int first, int end)
{
    int count = 0;
    for (int i = first; i < end; i++) {
        count += at.copy->changes[i].verb == (int8_t)verb;
    }
    return count;
}

/* Also true if it has no changes at all. */
static bool has_only(struct place at, enum model_verb verb)
{
    return count_verb(at, verb, 0, at.copy->count) == at.copy->count;
}

static bool is_diverged(struct place at)
{
    return at.copy->news != NEWS_NONE && at.copy->count > 0;
}

/* The rules say how a conflict ends, but not what its host sees until then. */
static bool is_in_conflict(struct place at)
{
    return (is_diverged(at) && !has_only(at, CHANGE_APPEND)) || has_open(at, is_refused);
}

/* Until one of two hosts that create a name has joined the other's file, they are two files. */
static bool has_two_creators(struct place at)
{
    const struct model_copy *copies = at.file->copies;
    return copies[0].is_second_creator || copies[1].is_second_creator ||
           (!at.file->is_stored && copies[0].count > 0 && copies[1].count > 0);
}

/* Rule 3: whether the mount may store by itself. */
static bool is_due(struct place at)
{
    int count = at.copy->count;
    /* It finds out by a store whether edits still fit a changed record. A truncation must wait. */
    bool may_test = at.copy->has_old_record && count_verb(at, CHANGE_EMPTY, 0, count) == 0;
    return at.copy->ticks >= DUE_TICKS || count_verb(at, CHANGE_APPEND, 0, count) > 0 || may_test ||
           !has_open(at, can_write);
}

static void change_record(struct place at)
{
    at.copy->has_old_record = other_host(at).copy->has_old_record = true;
}

static struct text working_copy(struct place at)
{
    return text_after(at.copy->base, at.copy->changes, at.copy->count);
}

/* --- What a store means for the other host: rules 4 and 5 */

static void keep_version(struct place at, struct model_descriptor *fd)
{
    bool is_known = fd->news <= NEWS_APPENDED && at.copy->count == 0 &&
                    !(at.copy->news == NEWS_REMOVED && has_open(at, can_write));
    fd->view = is_known ? VIEW_OLD : VIEW_UNKNOWN;
    fd->text = is_known ? at.file->stored : (struct text){ 0 };
}

static void follow_again(struct model_descriptor *fd)
{
    fd->view = VIEW_SHARED;
    fd->text = (struct text){ 0 };
    fd->news = NEWS_REWRITTEN;
}

/* The other host is about to store `next`, or to remove the file. */
static void take_news(struct place at, enum model_news news, const struct text *next)
{
    bool may_follow = news == NEWS_REWRITTEN && has_open(at, writes_or_locks);
    at.copy->news = (uint8_t)larger(at.copy->news, news);
    bool shrinks = !next || text_size(next) < text_size(&at.file->stored);
    at.model->may_have_old_size[at.host] |= shrinks;
    at.copy->has_late_truncation |= shrinks;
    FOR_OPEN(at)
    {
        if (each->view == VIEW_SHARED && each->news == NEWS_NONE) {
            each->sure_size = (uint8_t)text_size(&at.file->stored);
        }
        bool is_reader = each->view == VIEW_SHARED && !can_write(each);
        if (is_reader && news >= NEWS_REWRITTEN && !(may_follow && either(at))) {
            keep_version(at, each);
        }
        each->news = (uint8_t)larger(each->news, news);
        /* A reader cannot tell a version that extends its own from an append. */
        if (each->view == VIEW_OLD && next &&
            text_begins_with(next, &each->text, each->sure_size) && either(at)) {
            follow_again(each);
        }
    }
}

static void drop_changes(struct place at, int count)
{
    struct model_copy *copy = at.copy;
    copy->count -= count;
    memmove(copy->changes, copy->changes + count, copy->count * sizeof copy->changes[0]);
    memset(copy->changes + copy->count, 0, (size_t)count * sizeof copy->changes[0]);
    copy->ticks = copy->count > 0 ? copy->ticks : 0;
}

/* Rule 7: a slow rewrite does not continue in another host's. It may have ended with a sync. */
static void overtake_rewrites(struct place at)
{
    FOR_OPEN(at)
    {
        if (!each->has_truncated || each->is_truncating || (each->flags & O_APPEND) ||
            each->has_locked || !(each->has_written || !can_read_and_write(each)) || !either(at)) {
            continue;
        }
        if (each->has_written) {
            each->view = VIEW_REFUSED;
        } else {
            each->is_overtaken = true;
        }
    }
}

static void take_stored_version(struct place at)
{
    if (at.copy->news == NEWS_REWRITTEN && text_size(&at.file->stored) > 0) {
        overtake_rewrites(at);
    }
    if (at.copy->news != NEWS_REMOVED) {
        at.copy->base = at.file->stored;
        at.copy->news = NEWS_NONE;
    }
}

/* The first `count` changes have become the version `next`. */
static void publish(struct place at, int count, struct text next, enum model_news news)
{
    struct place there = other_host(at);
    if (!at.file->is_stored && there.copy->count > 0) {
        drop_changes(there, 1); /* its CHANGE_CREATE */
        there.copy->is_second_creator = true;
        at.file->mode = at.file->mode == 0644 ? 0644 : MODEL_ANY; /* one creator's chmod may go */
    }
    if (at.file->has_name && news != NEWS_NONE) {
        take_news(there, news, &next);
    }
    bool ends_with_append = at.copy->changes[count - 1].verb == CHANGE_APPEND;
    at.file->is_log =
        news == NEWS_APPENDED || ((ends_with_append || news == NEWS_NONE) && either(at));
    at.file->stored = next;
    at.file->is_stored = true;
    at.copy->has_old_record = false;
    there.copy->has_old_record |= news == NEWS_NONE;
    drop_changes(at, count);
    take_stored_version(at);
    FOR_OPEN(at)
    {
        each->is_truncating &= count_verb(at, CHANGE_EMPTY, 0, at.copy->count) > 0;
        each->has_cut_append &= at.copy->count > 0;
    }
}

/* --- Storing: rules 6 and 7 */

/* The changes from `first` on have lost a conflict, and a truncation has removed those before. Only
 * appends remain, if the file does. Any editor may get the error, and those that lose changes must.
 * A refused new file is gone for all its descriptors. */
static void refuse(struct place at, int first)
{
    struct model_copy lost = *at.copy;
    bool is_removed = lost.news == NEWS_REMOVED;
    struct text seen = working_copy(at);
    at.model->may_have_old_size[at.host] |= text_size(&seen) > text_size(&at.file->stored);
    drop_changes(at, lost.count);
    for (int i = 0; i < first; i++) {
        at.model->descriptors[lost.changes[i].descriptor].view = VIEW_REFUSED;
    }
    for (const struct model_change *it = lost.changes + first; it < lost.changes + lost.count;
         it++) {
        if (it->verb == CHANGE_APPEND && !is_removed) {
            at.copy->changes[at.copy->count++] = *it;
        } else if (it->verb != CHANGE_EMPTY || !is_removed) {
            /* An append that an edit has overwritten is stored in either form. */
            at.file->is_unknown |= at.copy->count > 0;
            at.model->descriptors[it->descriptor].owes_error = true;
        }
    }
    at.copy->has_lost_bytes = true;
    FOR_OPEN(at)
    {
        bool may_lose =
            !(each->flags & O_APPEND) || is_removed || each->is_truncating || each->has_cut_append;
        if (each->owes_error || (can_write(each) && may_lose) || lost.is_second_creator) {
            each->view = VIEW_REFUSED;
        } else if (each->view == VIEW_SHARED) {
            each->view = VIEW_UNKNOWN;
        }
    }
}

static bool has_range_lock(struct place at)
{
    bool has_any = false;
    for (int i = 0; i < at.copy->count; i++) {
        has_any |= at.copy->changes[i].is_range_locked;
    }
    return has_any;
}

/* Rule 7: whether the writes through one descriptor cover the first `size` letters. */
static bool covers(struct place at, int count, int size)
{
    uint32_t written[FILES_DESCRIPTORS] = { 0 }, all = (1u << size) - 1;
    for (const struct model_change *it = at.copy->changes; it < at.copy->changes + count; it++) {
        if (it->verb == CHANGE_WRITE) {
            written[it->descriptor] |= ((1u << it->count) - 1) << it->offset;
            if ((written[it->descriptor] & all) == all) {
                return true;
            }
        }
    }
    return false;
}

/* Otherwise writes that cover the file may also count as edits. */
static bool are_plain_writes(struct place at)
{
    bool is_mapped = at.copy->changes[at.copy->count - 1].is_mapped; /* msync follows at once */
    return has_only(at, CHANGE_WRITE) && !has_range_lock(at) && !is_mapped;
}

/* What kind of change the first `count` are together, if they have no truncation to nothing. */
static enum model_news classify(struct place at, int count, const struct text *next)
{
    int size = text_size(&at.file->stored);
    bool may_be_rewrite = covers(at, count, size);
    for (const struct model_change *it = at.copy->changes; it < at.copy->changes + count; it++) {
        may_be_rewrite |= it->is_mapped || (it->verb == CHANGE_RESIZE && it->offset < size);
    }
    if (!at.file->is_stored) {
        bool is_log = count_verb(at, CHANGE_APPEND, 0, count) == count - 1;
        return is_log && either(at) ? NEWS_APPENDED : NEWS_REWRITTEN;
    }
    bool is_whole = size > 0 && covers(at, count, size) && are_plain_writes(at);
    if (text_size(next) < size || (is_whole && text_size(next) > size)) {
        return NEWS_REWRITTEN;
    }
    if (is_whole && at.copy->news == NEWS_NONE) {
        return NEWS_EDITED; /* readers follow an update in place */
    }
    if (text_begins_with(next, &at.file->stored, size) && either(at)) {
        return NEWS_APPENDED;
    }
    return (may_be_rewrite || size == 0) && either(at) ? NEWS_REWRITTEN : NEWS_EDITED;
}

static void store_edits(struct place at, int count)
{
    struct model_copy *copy = at.copy;
    struct text ours = text_after(copy->base, copy->changes, count);
    struct text merged = text_after(at.file->stored, copy->changes, count);
    bool may_merge = text_equals(&copy->base, &at.file->stored) || has_range_lock(at);
    /* Rule 7. Appended lines must not be erased, and neither may bytes of the base come back. */
    int size = text_size(&at.file->stored);
    bool may_win = copy->news != NEWS_APPENDED && covers(at, count, size);
    bool must_win = copy->news != NEWS_APPENDED && are_plain_writes(at) &&
                    covers(at, count, larger(size, text_size(&copy->base)));
    if (copy->news == NEWS_NONE) {
        publish(at, count, ours, classify(at, count, &ours));
    } else if (must_win || (may_win && either(at))) {
        publish(at, count, merged, NEWS_REWRITTEN);
    } else if (may_merge && either(at)) {
        /* A lock does not say whether its resize came before or after an unlocked append. */
        at.file->is_unknown |= has_range_lock(at) && count_verb(at, CHANGE_RESIZE, 0, count) > 0;
        publish(at, count, merged, classify(at, count, &merged));
    } else {
        refuse(at, 0);
    }
}

/* Rule 6: the lines that the other host has appended since the truncation follow this host's bytes.
 * Their order among this host's own last appends is open. */
static void store_with_new_lines(struct place at, int count, struct text ours, bool is_rewritten)
{
    int end = count;
    while (at.copy->changes[end - 1].verb == CHANGE_APPEND) {
        end--;
    }
    end = end < count && is_rewritten && either(at) ? count : end;
    struct text before = text_after(at.copy->base, at.copy->changes, end);
    text_insert(&ours, text_size(&before), at.file->stored.letters + text_size(&at.copy->base));
    publish(at, count, ours, NEWS_REWRITTEN);
}

/* The change `last` is the last truncation to nothing among the first `count`.
 *
 *   meanwhile, the other host has   the truncating descriptor has written nothing   it has written
 *   appended                        only the new bytes stay                         they follow ours
 *   edited                          ESTALE                                          ESTALE
 *   rewritten                       that version stays                              ours replaces it */
static void store_truncation(struct place at, int count, int last)
{
    struct text ours = text_after(at.copy->base, at.copy->changes, count);
    bool is_rewritten = false;
    for (int i = last + 1; i < count; i++) {
        is_rewritten |= at.copy->changes[i].is_rewrite;
    }
    bool has_edits = count_verb(at, CHANGE_APPEND, last + 1, count) < count - last - 1;
    enum model_news news = at.copy->news;
    if (news == NEWS_NONE || (news == NEWS_REWRITTEN && is_rewritten)) {
        bool is_same = text_size(&ours) + text_size(&at.file->stored) == 0 && either(at);
        publish(at, count, ours, is_same ? NEWS_NONE : NEWS_REWRITTEN);
    } else if (news == NEWS_APPENDED && (is_rewritten || !has_edits || either(at))) {
        store_with_new_lines(at, count, ours, is_rewritten || has_edits);
    } else if (news != NEWS_REWRITTEN) {
        refuse(at, last);
    } else {
        drop_changes(at, last + 1);
        FOR_OPEN(at)
        {
            each->is_overtaken |= each->is_truncating && !(each->flags & O_APPEND);
            each->is_truncating = false;
        }
        if (has_edits) {
            refuse(at, 0);
        }
    }
}

/* Tries to store the host's first `count` changes. After a conflict, appends can remain. */
static void store_first(struct place at, int count)
{
    int last = count - 1;
    while (last >= 0 && at.copy->changes[last].verb != CHANGE_EMPTY) {
        last--;
    }
    if (at.copy->news != NEWS_NONE && !has_only(at, CHANGE_APPEND)) {
        FOR_OPEN(at)
        {
            each->news = (uint8_t)larger(each->news, NEWS_EDITED);
        }
    }
    if (at.copy->news == NEWS_REMOVED) {
        refuse(at, larger(last, 0));
    } else if (last >= 0) {
        store_truncation(at, count, last);
    } else if (count_verb(at, CHANGE_APPEND, 0, count) == count) {
        publish(at, count, text_after(at.file->stored, at.copy->changes, count), NEWS_APPENDED);
    } else {
        store_edits(at, count);
    }
}

static void store(struct place at)
{
    while (at.copy->count > 0) {
        store_first(at, at.copy->count);
    }
}

static void may_store(struct place at)
{
    if (at.copy->count > 0 && either(at)) {
        store(at);
    }
}

static bool has_other_writer(struct place at, const struct model_descriptor *fd)
{
    FOR_OPEN(at)
    {
        if (each != fd && can_write(each) && number_of(at, each) / 2 == number_of(at, fd) / 2) {
            return true;
        }
    }
    return false;
}

/* Rule 2. A descriptor that has changed nothing may leave the store to those that have. A mere
 * reader must, or each cat would publish half of a rewrite. */
static void store_for(struct place at, const struct model_descriptor *fd)
{
    for (int i = 0; i < at.copy->count; i++) {
        if (at.copy->changes[i].descriptor == number_of(at, fd)) {
            store(at);
        }
    }
    if (writes_or_locks(fd) || (fd->flags & O_CREAT)) {
        may_store(at);
        at.copy->ticks = at.copy->count > 0 ? DUE_TICKS : 0; /* or just after the call */
        other_host(at).copy->has_old_record = true; /* the file is no longer marked as unfinished */
        at.copy->has_old_record |= has_other_writer(at, fd); /* then only its RELEASE clears that */
    }
}

/* Rule 4. Returns whether the host now has one version, which includes all that is stored. */
static bool catch_up(struct place at)
{
    if (is_diverged(at) && has_only(at, CHANGE_EMPTY)) {
        store(at);
    }
    if (at.copy->count == 0) {
        take_stored_version(at);
    }
    return at.copy->news == NEWS_NONE && !is_in_conflict(at);
}

/* A mount may learn of another host's store at any time, and then ends a conflict early. */
bool model_background(struct model *model, int event, struct model_choice *choice)
{
    int count = event % (MODEL_CHANGES + 1), copy = event / (MODEL_CHANGES + 1);
    struct place at = move_to((struct place){ .model = model, .choice = choice },
                              &model->files[copy / FILES_HOSTS], copy % FILES_HOSTS);
    if (count == 0) {
        bool is_behind = at.copy->count == 0 && at.copy->news != NEWS_NONE &&
                         at.copy->news != NEWS_REMOVED && !is_in_conflict(at);
        if (is_behind) {
            take_stored_version(at);
        }
        return is_behind;
    }
    if (count > at.copy->count || !(is_due(at) || (is_diverged(at) && count == at.copy->count))) {
        return false;
    }
    store_first(at, count);
    return true;
}

void model_tick(struct model *model)
{
    for (int i = 0; i < MODEL_FILES * FILES_HOSTS; i++) {
        struct model_copy *copy = &model->files[i / FILES_HOSTS].copies[i % FILES_HOSTS];
        copy->ticks += copy->count > 0 && copy->ticks < DUE_TICKS;
    }
}

/* --- Reading: rules 1 and 5 */

static void expect_text(struct model_outcome *out, struct text text, int size_min)
{
    out->text = text;
    out->size_max = text_size(&text);
    out->size_min = size_min != MODEL_ANY && size_min < out->size_max ? size_min : out->size_max;
}

static bool is_current(struct place at, const struct model_descriptor *fd)
{
    return fd->view == VIEW_SHARED && fd->news == NEWS_NONE && !is_in_conflict(at);
}

static bool call_read(struct place at, const struct model_descriptor *fd,
                      const struct files_step *step, struct model_outcome *out)
{
    if (fd->view == VIEW_OLD) {
        expect_text(out, fd->text, fd->sure_size);
        return true;
    }
    /* Reading to the end takes several calls, so it could get parts of two versions. */
    bool may_mix = is_due(other_host(at)) && !has_only(other_host(at), CHANGE_APPEND);
    if (fd->view != VIEW_SHARED || (fd->flags & O_ACCMODE) == O_WRONLY || may_mix ||
        fd->news > (can_write(fd) ? NEWS_NONE : NEWS_APPENDED)) {
        return false;
    }
    /* Local appends get their place before a reader sees them, so that tail -f repeats nothing. */
    if (step->way == FILES_PLAIN && step->offset == 0 && has_only(at, CHANGE_APPEND) &&
        !has_open(at, can_read_and_write)) {
        store(at);
    }
    struct model_copy before = *at.copy;
    if (!catch_up(at)) {
        return false;
    }
    /* For sendfile, the kernel does not ask for the size, so it may miss appends. */
    bool may_be_short = step->way != FILES_PLAIN && fd->news != NEWS_NONE;
    expect_text(out, working_copy(at), may_be_short ? fd->sure_size : MODEL_ANY);
    if (fd->news != NEWS_NONE) {
        *at.copy = before; /* the read need not bring the host's writers up to date */
    }
    return true;
}

static void call_fstat(struct place at, struct model_descriptor *fd, struct model_outcome *out)
{
    if (fd->view == VIEW_OLD) {
        expect_text(out, fd->text, fd->sure_size);
    } else if (fd->view == VIEW_SHARED && !is_diverged(at) && catch_up(at)) {
        fd->news = fd->sure_size = 0;
        expect_text(out, working_copy(at), MODEL_ANY);
        out->mode = at.file->has_name ? at.file->mode : MODEL_ANY;
        out->links = at.file->has_name;
    }
    out->links = fd->knows_removal ? 0 : out->links;
}

/* --- Writing */

/* Whether every version stays within FILES_LETTERS_MAX, however the changes are merged. */
static bool has_room(struct place at)
{
    int longest = text_size(&at.file->stored), added = 0;
    for (int host = 0; host < FILES_HOSTS; host++, at = other_host(at)) {
        int end = 0;
        for (int i = 0; i < at.copy->count; i++) {
            const struct model_change *change = &at.copy->changes[i];
            added += change->verb == CHANGE_APPEND ? change->count : 0;
            end = change->verb == CHANGE_APPEND ? end : larger(end, change->offset + change->count);
        }
        longest = larger(longest, larger(end, text_size(&at.copy->base)));
        added += count_verb(at, CHANGE_EMPTY, 0, at.copy->count) > 0 ? end : 0;
    }
    return longest + added <= FILES_LETTERS_MAX;
}

static bool add_change(struct place at, struct model_change change)
{
    if (at.copy->count == MODEL_CHANGES) {
        return false;
    }
    at.copy->changes[at.copy->count++] = change;
    FOR_OPEN(at)
    {
        if (each->view == VIEW_SHARED && change.verb >= CHANGE_RESIZE &&
            change.offset < each->sure_size) {
            each->sure_size = change.offset;
        }
    }
    return has_room(at);
}

/* A local truncation may remove unstored lines. If it is refused, their writers have lost them. */
static void cut_appends(struct place at)
{
    for (const struct model_change *it = at.copy->changes; it < at.copy->changes + at.copy->count;
         it++) {
        if (it->verb == CHANGE_APPEND) {
            at.model->descriptors[it->descriptor].has_cut_append = true;
        }
    }
}

/* Rule 6: it removes all that any host has stored by now. `fd` is NULL for truncate(2). */
static bool empty_file(struct place at, struct model_descriptor *fd)
{
    cut_appends(at);
    if (at.copy->news != NEWS_NONE) {
        drop_changes(at, at.copy->count);
        take_stored_version(at);
    }
    if (fd) {
        fd->is_truncating = fd->has_truncated = true;
        fd->is_overtaken = fd->has_written = false;
    }
    return add_change(at,
                      (struct model_change){ .verb = CHANGE_EMPTY,
                                             .descriptor = (int8_t)(fd ? number_of(at, fd) : -1) });
}

static void report_refusal(struct place at, struct model_descriptor *fd, struct model_outcome *out)
{
    out->error = fd->owes_error || (is_refused(fd) && either(at)) ? ESTALE : 0;
    fd->owes_error = false;
}

static bool call_ftruncate_to_nothing(struct place at, struct model_descriptor *fd)
{
    bool is_log = at.file->is_log, is_sure = has_only(at, CHANGE_APPEND);
    if (at.copy->news == NEWS_REMOVED || is_in_conflict(at) || !empty_file(at, fd)) {
        return false;
    }
    if (is_log) {
        (is_sure ? store : may_store)(at);
    }
    return true;
}

static bool call_change(struct place at, struct model_descriptor *fd, const struct files_step *step,
                        struct model_outcome *out)
{
    bool is_write = step->call == FILES_WRITE, is_append = is_write && (fd->flags & O_APPEND);
    struct text now = working_copy(at);
    if (!can_write(fd) || has_open(at, is_refused)) {
        return false;
    }
    if (!is_write && step->offset == 0) {
        return call_ftruncate_to_nothing(at, fd);
    }
    if ((!is_write && (!is_current(at, fd) || step->offset == text_size(&now))) ||
        (is_diverged(at) && !is_append && !fd->is_truncating)) {
        return false;
    }
    if (step->way == FILES_MMAP && (!is_current(at, fd) || !can_read_and_write(fd) || is_append ||
                                    step->offset + step->count > text_size(&now))) {
        return false;
    }
    /* Rule 7: two rewrites must not mix, so a truncation that has ended early is made again. It may
     * date from the version that the host has. */
    bool is_late = fd->has_truncated && !is_append && at.copy->count + text_size(&now) == 0 &&
                   at.copy->news != NEWS_REMOVED;
    if (fd->is_overtaken || (is_late && either(at))) {
        struct model_copy before = *at.copy;
        at.model->may_have_old_size[at.host] |= fd->is_overtaken;
        at.copy->has_late_truncation |= fd->is_overtaken;
        if (!empty_file(at, fd)) {
            return false;
        }
        if (before.news != NEWS_NONE && either(at)) {
            at.copy->base = before.base;
            at.copy->news = before.news;
        }
    }
    struct model_change change = {
        .verb = (int8_t)(is_append  ? CHANGE_APPEND
                         : is_write ? CHANGE_WRITE
                                    : CHANGE_RESIZE),
        .descriptor = (int8_t)step->descriptor,
        .offset = (uint8_t)(is_append ? 0 : step->offset),
        .count = (uint8_t)step->count,
        .letter = (char)(is_write ? step->letter : 0),
        .is_rewrite = fd->is_truncating && (!is_append || either(at)),
        .is_mapped = step->way == FILES_MMAP,
        .is_range_locked = step->is_fcntl && fd->lock,
    };
    if (!is_write) {
        cut_appends(at);
    }
    if (!add_change(at, change)) {
        return false;
    }
    fd->has_written = true;
    /* The position begins at the kernel's size, which only a lock is sure to correct. */
    if (is_append && is_current(at, fd) && !has_two_creators(at) &&
        ((fd->lock && !at.copy->has_late_truncation) || !at.model->may_have_old_size[at.host])) {
        expect_text(out, working_copy(at), MODEL_ANY);
    }
    /* The write itself may find the conflict. */
    if ((is_write && (fd->flags & O_DSYNC)) || change.is_mapped ||
        (is_diverged(at) && either(at))) {
        store(at);
        report_refusal(at, fd, out);
    }
    return true;
}

/* --- Locks: rule 8 */

static bool is_locked_out(struct place at, const struct model_descriptor *fd, int lock)
{
    FOR_OPEN(at)
    {
        if (each != fd && each->lock && (each->lock == LOCK_EX || lock == LOCK_EX)) {
            return true;
        }
    }
    return false;
}

/* The other descriptor of the same process, if it has this file open. */
static struct model_descriptor *find_sibling(struct place at, int descriptor)
{
    struct model_descriptor *sibling = &at.model->descriptors[descriptor ^ 1];
    return next_open(at, sibling) == sibling ? sibling : NULL;
}

/* Rules 4 and 5. A lock never loads another file that has taken the name. */
static void bring_up_to_date(struct place at, struct model_descriptor *fd)
{
    bool is_back = fd->view != VIEW_SHARED;
    fd->knows_removal = !at.file->has_name;
    FOR_OPEN(at)
    {
        if (each->view == VIEW_OLD && !at.file->has_name) {
            bool is_last = text_equals(&each->text, &at.file->stored) && at.copy->count == 0;
            each->view =
                (int8_t)(is_last && at.copy->news == NEWS_REMOVED ? VIEW_OLD : VIEW_UNKNOWN);
        } else if (each->view == VIEW_OLD && each != fd && is_back && either(at)) {
            follow_again(each);
        }
    }
    if (at.file->has_name) {
        follow_again(fd);
        if (catch_up(at)) {
            fd->news = fd->sure_size = 0;
        }
    }
}

/* A lock that must be granted waits, because the release by a close may still be on its way. */
static bool call_lock(struct place at, struct model_descriptor *fd, const struct files_step *step,
                      struct model_outcome *out)
{
    int lock = step->flags & ~LOCK_NB, access = fd->flags & O_ACCMODE;
    if (is_in_conflict(at) || (at.copy->news == NEWS_REMOVED && at.copy->count > 0)) {
        return false;
    }
    if (lock == LOCK_UN) {
        bool was_locked = fd->lock;
        store_for(at, fd);
        fd->lock = 0;
        return was_locked;
    }
    if (lock == fd->lock ||
        (step->is_fcntl && (find_sibling(at, step->descriptor) ||
                            access == (lock == LOCK_EX ? O_RDONLY : O_WRONLY)))) {
        return false;
    }
    may_store(at);
    bool is_held_there = is_locked_out(other_host(at), fd, lock);
    if (is_held_there || is_locked_out(at, fd, lock)) {
        out->error = EAGAIN; /* a failed upgrade may or may not keep the shared lock */
        return (step->flags & LOCK_NB) && !fd->lock && (at.file->has_name || !is_held_there);
    }
    fd->lock = (int8_t)lock;
    fd->has_locked = true;
    at.copy->has_late_truncation = false;
    change_record(at);
    bring_up_to_date(at, fd);
    return !(step->flags & LOCK_NB);
}

/* --- Calls on descriptors */

/* So that no script publishes a file that has lost bytes, the mount may refuse to sync or rename it. */
static bool refuses_to_publish(struct place at, struct model_outcome *out)
{
    out->error = at.copy->has_lost_bytes && either(at) ? EIO : 0;
    return out->error != 0;
}

static bool call_on_descriptor(struct place at, const struct files_step *step,
                               struct model_outcome *out)
{
    struct model_descriptor *fd = &at.model->descriptors[step->descriptor];
    bool stores = step->call == FILES_FSYNC || step->call == FILES_CLOSE;
    bool is_write = step->call == FILES_WRITE && step->way == FILES_PLAIN;
    if (fd->view == VIEW_CLOSED || ((is_refused(fd) || at.file->is_unknown) && !stores) ||
        (has_two_creators(at) && !stores && !is_write)) {
        return false;
    }
    switch (step->call) {
    case FILES_READ:
        return call_read(at, fd, step, out);
    case FILES_WRITE:
    case FILES_FTRUNCATE:
        return call_change(at, fd, step, out);
    case FILES_FSTAT:
        call_fstat(at, fd, out);
        return true;
    case FILES_LOCK:
        return call_lock(at, fd, step, out);
    default:
        break;
    }
    if (step->call == FILES_FSYNC && !can_write(fd)) {
        bool is_promised = !is_in_conflict(at) && at.copy->news != NEWS_REMOVED;
        may_store(at);
        refuses_to_publish(at, out);
        return is_promised;
    }
    if (step->call == FILES_CLOSE_DUP && step->is_fcntl && fd->lock) {
        return false;
    }
    store_for(at, fd);
    report_refusal(at, fd, out);
    if (step->call == FILES_CLOSE) {
        memset(fd, 0, sizeof *fd);
        at.copy->is_second_creator &= has_open(at, NULL);
    }
    return true;
}

/* --- Calls by name */

static struct model_file *find_file(struct model *model, int name)
{
    for (struct model_file *file = model->files; file < model->files + MODEL_FILES; file++) {
        if (file->has_name && file->name == name) {
            return file;
        }
    }
    return NULL;
}

static struct model_file *create_file(struct place at, int name)
{
    for (int i = 0; i < MODEL_FILES; i++) {
        at = move_to(at, &at.model->files[i], at.host);
        if (!at.file->has_name && !has_open(at, NULL) && !has_open(other_host(at), NULL)) {
            *at.file = (struct model_file){ .mode = 0644, .name = (int8_t)name, .has_name = true };
            return at.file;
        }
    }
    return NULL;
}

/* Rule 4 */
static bool is_visible(struct place at)
{
    return at.file->is_stored || at.copy->count > 0;
}

/* Whether a close would end an fcntl lock that the process holds through another descriptor. */
static bool would_end_lock(struct place at, const struct files_step *step)
{
    FOR_OPEN(at)
    {
        if (step->is_fcntl && each->lock && number_of(at, each) / 2 == step->descriptor / 2) {
            return true;
        }
    }
    return false;
}

static bool call_open(struct place at, const struct files_step *step, bool is_new,
                      struct model_outcome *out)
{
    struct model_descriptor *fd = &at.model->descriptors[step->descriptor];
    if ((step->flags & O_EXCL) && !is_new) {
        out->error = EEXIST;
        return true;
    }
    bool is_up_to_date = catch_up(at);
    if (is_in_conflict(at) || would_end_lock(at, step)) {
        return false;
    }
    fd->view = VIEW_SHARED;
    fd->file = (int8_t)(at.file - at.model->files);
    fd->flags = step->flags;
    fd->news = is_up_to_date ? NEWS_NONE : NEWS_EDITED;
    if (is_new) {
        add_change(at, (struct model_change){ .verb = CHANGE_CREATE,
                                              .descriptor = (int8_t)step->descriptor });
    }
    if (step->flags & O_EXCL) {
        bool is_alone = !has_two_creators(at);
        at.file->is_exclusive = true;
        store(at); /* rule 8 */
        fd->has_truncated = step->flags & O_TRUNC;
        return is_alone;
    }
    if ((step->flags & O_TRUNC) && !empty_file(at, fd)) {
        return false;
    }
    if ((step->flags & O_TRUNC) && (step->flags & O_APPEND)) {
        (at.file->is_stored ? store : may_store)(at);
    }
    return true;
}

static bool call_truncate(struct place at, const struct files_step *step)
{
    struct model_change change = { CHANGE_RESIZE, -1, .offset = (uint8_t)step->offset };
    /* A conflict could arise within the call, which the kernel would then repeat. */
    bool may_conflict = at.copy->count > 0 && other_host(at).copy->count > 0;
    if (may_conflict || !catch_up(at)) {
        return false;
    }
    struct text now = working_copy(at);
    if (step->offset == text_size(&now) ||
        !(step->offset == 0 ? empty_file(at, NULL) : add_change(at, change))) {
        return false;
    }
    store(at);
    return true;
}

/* On the host that removes it, a file stays usable as on a disk, but it gets no more news. */
static bool remove_name(struct place at)
{
    if (!is_visible(at) || has_two_creators(at) || is_diverged(at) || is_in_conflict(at)) {
        return false;
    }
    may_store(at);
    take_news(other_host(at), NEWS_REMOVED, NULL);
    take_stored_version(at);
    at.file->has_name = false;
    FOR_OPEN(at)
    {
        if (each->view == VIEW_SHARED && each->news != NEWS_NONE) {
            each->view = VIEW_UNKNOWN;
        }
    }
    return true;
}

static bool call_rename(struct place at, int new_name, struct model_outcome *out)
{
    struct model_file *target = find_file(at.model, new_name);
    if (is_in_conflict(at) || target == at.file) {
        return false;
    }
    if (refuses_to_publish(at, out)) {
        return true;
    }
    (at.file->is_stored ? may_store : store)(at);
    at.file->name = (int8_t)new_name;
    at.model->may_have_old_size[!at.host] = true; /* its kernel may get a second inode */
    change_record(at);
    return !target || remove_name(move_to(at, target, at.host));
}

static bool call_by_name(struct place at, const struct files_step *step, struct model_outcome *out)
{
    struct model_descriptor reader = { .view = VIEW_SHARED };
    struct model_file *file = find_file(at.model, step->name);
    bool is_new = !file || !is_visible(move_to(at, file, at.host));
    if (step->call == FILES_OPEN && at.model->descriptors[step->descriptor].view != VIEW_CLOSED) {
        return false;
    }
    if (is_new && !(step->call == FILES_OPEN && (step->flags & O_CREAT))) {
        out->error = ENOENT;
        return true;
    }
    file = file ? file : create_file(at, step->name);
    if (!file) {
        return false;
    }
    at = move_to(at, file, at.host);
    if (has_two_creators(at) || file->is_unknown) {
        return false;
    }
    switch (step->call) {
    case FILES_OPEN:
        return call_open(at, step, is_new, out);
    case FILES_STAT:
        call_fstat(at, &reader, out);
        return true;
    case FILES_CHMOD:
        /* The mode of a file that O_EXCL has made is stored with its bytes. */
        is_new = file->is_exclusive && (has_open(at, NULL) || has_open(other_host(at), NULL));
        file->mode = (int16_t)(is_new ? MODEL_ANY : step->flags);
        may_store(at);
        change_record(at);
        return !is_in_conflict(at);
    case FILES_TRUNCATE:
        return call_truncate(at, step);
    case FILES_RENAME:
        return call_rename(at, step->new_name, out);
    case FILES_UNLINK:
        return remove_name(at);
    default:
        return !would_end_lock(at, step) && call_read(at, &reader, step, out);
    }
}

/* Rule 3 */
static void call_sleep(struct place at, const struct files_step *step)
{
    for (int i = 0; i < MODEL_FILES; i++) {
        at = move_to(at, &at.model->files[i], 0);
        at = at.copy->count > 0 && either(at) ? other_host(at) : at;
        for (int host = 0; host < FILES_HOSTS; host++, at = other_host(at)) {
            if (step->flags == FILES_SLEEP_LONG || has_only(at, CHANGE_APPEND)) {
                store(at);
            }
        }
    }
}

bool model_call(struct model *model, const struct files_step *step, struct model_choice *choice,
                struct model_outcome *out)
{
    struct place at = move_to((struct place){ .model = model, .choice = choice },
                              &model->files[model->descriptors[step->descriptor].file],
                              step->descriptor / 2 % model->host_count);
    *out = (struct model_outcome){ .size_max = MODEL_ANY, .mode = MODEL_ANY, .links = MODEL_ANY };
    if (step->call == FILES_SLEEP) {
        call_sleep(at, step);
    } else if (!(step->call < FILES_SLEEP ? call_by_name : call_on_descriptor)(at, step, out)) {
        return false;
    }
    /* Without a writer, the version that a host has makes no difference. This merges states. */
    for (int i = 0; i < MODEL_FILES * FILES_HOSTS; i++) {
        at = move_to(at, &model->files[i / FILES_HOSTS], i % FILES_HOSTS);
        if (at.copy->count == 0 && !has_open(at, can_write)) {
            take_stored_version(at);
            at.copy->has_old_record = false;
        }
    }
    return true;
}
