/* The manual's rules for open files (docs/reference/mount.md#open-files). It shares no code with the
 * mount.
 *
 *   F1  Local writers that do not truncate share one working copy, and local readers see it. A
 *       conflict with another host drops only edits, never appends.
 *   F2  Each truncating open has its own draft, unless the mount has -o inplace. Its opener sees
 *       it. Finishing it discards earlier local changes. Later ones go to both versions, unless
 *       they belong to another replacement. An appender's draft also gets other hosts' appends.
 *       The last draft to be finished wins, but an empty one gives way to any other draft or file,
 *       and to other hosts' writes.
 *   F3  Only its writer finishes a draft: by the last close, fsync, unlock or rename, or as a pid
 *       file.
 *   F4  A read-only descriptor reads one version and what is appended to it. A lock brings any
 *       descriptor up to date, but never loads another file that took the name. Readers that
 *       share a kernel inode with a writer or a lock holder may be brought up to date with it.
 *   F5  Attributes and names do not wait for unstored data. Appends are stored soon.
 *   F6  A host that has lost a conflict over its own new file may refuse a read-only fsync or a
 *       rename, until it rewrites the file (docs/reference/mount.md, "Files that have lost bytes").
 *   F7  With -o inplace, a truncating open gives way to other hosts' writes as an empty draft does,
 *       whatever other descriptors have written since. F1 decides about those changes. An
 *       appender's truncation is stored by its open.
 *
 * An inode with a lock stays its file, also if a draft of it continues under the name.
 *
 * The model demands no more than that. A function that returns false has met a case that the rules
 * leave open, and the checker then does not make the call. */
#include "sim/mount/files_model.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "base/check.h"

/* A file as one host sees it. */
struct place {
    struct model *model;
    struct model_file *file;
    struct model_copy *copy;
    int host;
};

/* --- Texts */

static int text_size(const struct text *text)
{
    return (int)strlen(text->letters);
}

static void text_resize(struct text *text, int size)
{
    CHECK(size <= FILES_LETTERS_MAX);
    for (int i = text_size(text); i < size; i++) {
        text->letters[i] = '.';
    }
    memset(text->letters + size, 0, sizeof text->letters - (size_t)size);
}

static void text_write(struct text *text, int offset, char letter, int count)
{
    if (offset + count > text_size(text)) {
        text_resize(text, offset + count);
    }
    memset(text->letters + offset, letter, (size_t)count);
}

static void text_append(struct text *text, char letter, int count)
{
    text_write(text, text_size(text), letter, count);
}

static void text_concatenate(struct text *text, const char *letters)
{
    for (const char *letter = letters; *letter; letter++) {
        text_append(text, *letter, 1);
    }
}

/* --- Finding things */

static int process_of(const struct model *model, const struct model_descriptor *fd)
{
    return (int)(fd - model->descriptors) / 2;
}

static int host_of(const struct model *model, const struct model_descriptor *fd)
{
    return process_of(model, fd) % model->host_count;
}

static struct place place_of(struct model *model, struct model_file *file, int host)
{
    return (struct place){ model, file, &file->copies[host], host };
}

static struct place other_host(struct place at)
{
    return place_of(at.model, at.file, !at.host);
}

static uint32_t bit_of(struct place at)
{
    return 1u << ((at.file - at.model->files) * FILES_HOSTS + at.host);
}

/* F6 */
static void forget_damage(struct place at)
{
    at.model->new_files &= ~bit_of(at);
    at.model->damaged_files &= ~bit_of(at);
}

static struct model_descriptor *next_open(struct place at, struct model_descriptor *fd)
{
    for (; fd < at.model->descriptors + FILES_DESCRIPTORS; fd++) {
        if (fd->view != VIEW_CLOSED && &at.model->files[fd->file] == at.file &&
            host_of(at.model, fd) == at.host) {
            return fd;
        }
    }
    return NULL;
}

/* Visits the host's descriptors of the file as `each`. */
#define FOR_OPEN(at)                                                                               \
    for (struct model_descriptor *each = next_open(at, (at).model->descriptors); each;             \
         each = next_open(at, each + 1))

/* `view` may be MODEL_ANY. */
static int count_open(struct place at, int view)
{
    int count = 0;
    FOR_OPEN(at)
    {
        count += view == MODEL_ANY || each->view == view;
    }
    return count;
}

static bool is_open_anywhere(struct model *model, struct model_file *file)
{
    struct place at = place_of(model, file, 0);
    return count_open(at, MODEL_ANY) + count_open(other_host(at), MODEL_ANY) > 0;
}

/* The other descriptor of the same process, if it has this file open. */
static struct model_descriptor *find_sibling(struct place at, const struct model_descriptor *fd)
{
    struct model_descriptor *sibling = &at.model->descriptors[(fd - at.model->descriptors) ^ 1];
    return next_open(at, sibling) == sibling ? sibling : NULL;
}

static struct model_descriptor *find_draft(struct place at, int process)
{
    FOR_OPEN(at)
    {
        if (each->view == VIEW_DRAFT && process_of(at.model, each) == process) {
            return each;
        }
    }
    return NULL;
}

static struct model_file *find_file(struct model *model, int name)
{
    for (struct model_file *file = model->files; file < model->files + MODEL_FILES; file++) {
        if (file->has_name && file->name == name) {
            return file;
        }
    }
    return NULL;
}

static struct model_file *create_file(struct model *model, int name)
{
    for (struct model_file *file = model->files; file < model->files + MODEL_FILES; file++) {
        if (!file->has_name && !is_open_anywhere(model, file)) {
            *file = (struct model_file){
                .mode = 0644, .name = (int8_t)name, .creator = -1, .has_name = true
            };
            forget_damage(place_of(model, file, 0));
            forget_damage(place_of(model, file, 1));
            return file;
        }
    }
    return NULL;
}

static bool can_write(const struct model_descriptor *fd)
{
    return (fd->flags & O_ACCMODE) != O_RDONLY;
}

static uint16_t bit_of_descriptor(struct place at, const struct model_descriptor *fd)
{
    return (uint16_t)(1u << (fd - at.model->descriptors));
}

static bool has_appends(struct place at)
{
    return text_size(&at.copy->appends) > 0;
}

static bool is_dirty(struct place at)
{
    return at.copy->has_edits || has_appends(at);
}

/* Whether the host may not know yet what its unstored changes will meet. */
static bool is_diverged(struct place at)
{
    return (at.copy->is_behind && has_appends(at)) || count_open(at, VIEW_REFUSED) > 0;
}

static struct text working_copy(struct place at)
{
    struct text text = at.file->stored;
    text_concatenate(&text, at.copy->appends.letters);
    return at.copy->has_edits ? at.copy->edited : text;
}

/* Other hosts see a new file at an unknown time. If its creator truncates, it may have a draft. */
static bool is_predictable(struct place at, const struct model_descriptor *fd)
{
    if (at.file->is_unknown || at.file->creator < 0) {
        return !at.file->is_unknown;
    }
    const struct model_descriptor *creator = &at.model->descriptors[at.file->creator];
    return host_of(at.model, creator) == at.host &&
           (fd == creator || at.model->is_inplace || !(creator->flags & O_TRUNC));
}

/* --- Storing */

static void limit_sure_size(struct model_descriptor *fd, int size)
{
    if (fd->sure_size == MODEL_ANY || size < fd->sure_size) {
        fd->sure_size = (int8_t)size;
    }
}

/* F4: whether a descriptor that moves to each new version may take the readers along. */
static bool may_readers_follow(struct place at)
{
    bool has_follower = false;
    FOR_OPEN(at)
    {
        has_follower |= each->view != VIEW_OLD && each->view != VIEW_DRAFT &&
                        (each->has_locked || (each->flags & (O_ACCMODE | O_APPEND)) == O_RDWR);
    }
    return has_follower;
}

/* F4: the stored version is about to be replaced by `next`, or removed if that is NULL. */
static void keep_versions(struct place at, const struct text *next)
{
    bool is_shared = count_open(at, MODEL_ANY) - count_open(at, VIEW_OLD) > 1;
    bool has_follower = may_readers_follow(at);
    FOR_OPEN(at)
    {
        each->shares_inode |= is_shared && each->view != VIEW_OLD;
        if (each->view == VIEW_SHARED && can_write(each)) {
            limit_sure_size(each, 0);
        } else if (each->view == VIEW_SHARED) {
            each->view = is_dirty(at) || (has_follower && next) ? VIEW_UNKNOWN : VIEW_OLD;
            each->text = at.file->stored;
            limit_sure_size(each, text_size(&each->text));
        }
        /* A version that extends the reader's cannot be told from an append. */
        if (each->view == VIEW_OLD && next &&
            strncmp(each->text.letters, next->letters, (size_t)each->sure_size) == 0) {
            each->view = VIEW_UNKNOWN;
        }
    }
}

/* F4: the kernel has one set of pages for the descriptors that were open together. */
static void take_readers_along(struct place at, const struct model_descriptor *fd)
{
    FOR_OPEN(at)
    {
        if (each != fd && each->view == VIEW_OLD && each->shares_inode && fd->shares_inode &&
            fd->view != VIEW_DRAFT) {
            each->view = VIEW_UNKNOWN;
        }
    }
}

/* F1: the host's edits have lost. If several descriptors can edit, any of them may report that. */
static void refuse_edits(struct place at)
{
    int editors = 0;
    at.file->is_unknown |= at.copy->may_win_conflict;
    FOR_OPEN(at)
    {
        if (!can_write(each)) {
            each->view = VIEW_UNKNOWN;
        } else if (each->view == VIEW_SHARED && !(each->flags & O_APPEND)) {
            each->view = VIEW_REFUSED;
            each->is_dropped = at.copy->is_idle_truncation &&
                               (at.copy->truncators & bit_of_descriptor(at, each)); /* F7 */
            each->has_changes &= !each->is_dropped;
        }
        editors += each->view == VIEW_REFUSED && !each->is_dropped;
    }
    *at.copy = (struct model_copy){ .appends = at.copy->appends, .is_behind = true };
    FOR_OPEN(at)
    {
        each->has_changes &= each->view != VIEW_REFUSED || editors == 1;
    }
}

/* F2. After any other change, the file may or may not begin with the bytes that a draft has seen. */
static void offer_appends(struct place at, const struct text *next, bool is_append)
{
    FOR_OPEN(at)
    {
        at.file->is_unknown |= each->takes_appends && !is_append;
    }
    struct place there = other_host(at);
    FOR_OPEN(there)
    {
        at.file->is_unknown |= each->takes_appends && !is_append;
        if (each->takes_appends && is_append) {
            text_concatenate(&each->foreign, next->letters + text_size(&at.file->stored));
        }
    }
}

static void publish(struct place at, const struct text *next, bool is_append)
{
    struct place there = other_host(at);
    if (at.file->has_name) {
        offer_appends(at, next, is_append);
        if (!is_append) {
            keep_versions(there, next);
        }
        FOR_OPEN(there)
        {
            if (each->view == VIEW_SHARED) {
                limit_sure_size(each, text_size(&at.file->stored));
            }
            each->is_overtaken = true;
        }
        /* A truncation can bring back the very bytes that were edited, which ends the conflict. */
        at.file->is_unknown |=
            count_open(there, VIEW_REFUSED) > 0 && text_size(next) < text_size(&at.file->stored);
        if (there.copy->has_edits) {
            there.copy->may_win_conflict |= strcmp(next->letters, at.file->stored.letters) == 0;
            refuse_edits(there);
        }
        there.copy->is_behind = true;
        if (text_size(&at.file->stored) > at.file->former_size_max) {
            at.file->former_size_max = (int16_t)text_size(&at.file->stored);
        }
    }
    at.file->stored = *next;
}

static void forget_changes(struct place at)
{
    *at.copy = (struct model_copy){ .is_behind = at.copy->is_behind };
    FOR_OPEN(at)
    {
        each->has_changes &= each->view != VIEW_SHARED;
    }
}

static void store_copy(struct place at)
{
    if (is_dirty(at)) {
        struct text next = working_copy(at);
        publish(at, &next, !at.copy->has_edits);
        forget_changes(at);
    }
}

/* A store may have begun before the later appends were written. */
static void store_first_append(struct place at)
{
    struct text next = at.file->stored, rest = { 0 };
    const char *letters = at.copy->appends.letters;
    for (const char *letter = letters; *letter; letter++) {
        text_append(*letter == letters[0] ? &next : &rest, *letter, 1);
    }
    publish(at, &next, true);
    at.copy->appends = rest;
    if (!has_appends(at)) {
        forget_changes(at);
    }
}

/* So may a store of edits. It contains everything up to the last edit. */
static bool store_without_tail(struct place at)
{
    struct model_copy *copy = at.copy;
    if (copy->tail_size == 0) {
        return false;
    }
    struct text next = copy->edited, tail = { 0 };
    int size = text_size(&next) - copy->tail_size;
    CHECK(copy->has_edits && size >= 0);
    text_concatenate(&tail, next.letters + size);
    text_resize(&next, size);
    publish(at, &next, false);
    *copy = (struct model_copy){ .appends = tail, .is_behind = copy->is_behind };
    FOR_OPEN(at)
    {
        each->has_changes &= each->view != VIEW_SHARED || (each->flags & O_APPEND);
    }
    return true;
}

static bool is_empty_draft(const struct model_descriptor *fd)
{
    return fd->view == VIEW_DRAFT && (!fd->has_own_bytes || text_size(&fd->text) == 0);
}

/* F2: one draft has won over the host's others, for now. */
static void end_empty_drafts(struct place at)
{
    FOR_OPEN(at)
    {
        each->takes_appends = false;
        each->foreign = (struct text){ 0 };
        if (is_empty_draft(each)) {
            each->view = VIEW_UNKNOWN;
            each->is_dropped = true;
            each->has_changes = false;
        }
    }
}

static bool is_overtaken_draft(const struct model_descriptor *fd)
{
    return fd->view == VIEW_DRAFT && fd->is_overtaken && !fd->has_written && !fd->takes_appends;
}

/* F2: only a new size or modification time shows a write to the other host. A draft has neither if
 * its last change was carried from the working copy, which has stored that change with its time. */
static bool may_hide_from_empty_draft(struct place at, const struct model_descriptor *fd)
{
    bool has_empty_draft = false;
    FOR_OPEN(other_host(at))
    {
        has_empty_draft |= each->view == VIEW_DRAFT && !each->has_written && !each->is_overtaken;
    }
    return has_empty_draft && fd->has_carried && !is_dirty(at) &&
           text_size(&fd->text) == text_size(&at.file->stored);
}

/* F2 */
static void finish_draft(struct place at, struct model_descriptor *fd)
{
    if (is_overtaken_draft(fd) && at.file->has_name) {
        fd->view = VIEW_UNKNOWN;
        fd->is_dropped = true;
        fd->has_changes = false;
        return;
    }
    text_concatenate(&fd->text, fd->foreign.letters);
    fd->foreign = (struct text){ 0 };
    fd->takes_appends = false;
    at.file->is_unknown |= !at.file->has_name || may_hide_from_empty_draft(at, fd);
    fd->view = VIEW_CLOSED; /* the readers that came later do not share its inode */
    keep_versions(at, &fd->text);
    bool is_log = false;
    FOR_OPEN(at)
    {
        is_log |= each->flags & O_APPEND;
        each->has_changes &= each->view != VIEW_REFUSED; /* perhaps discarded before the conflict */
    }
    end_empty_drafts(at);
    FOR_OPEN(at)
    {
        /* Readers follow a log that is emptied, also if it has got its next lines already. */
        if (is_log && (text_size(&fd->text) == 0 || !fd->has_own_bytes) && each->view == VIEW_OLD) {
            each->view = VIEW_UNKNOWN;
        }
    }
    publish(at, &fd->text, false);
    forget_damage(at);
    fd->view = VIEW_SHARED;
    fd->text = (struct text){ 0 };
    fd->has_carried = at.copy->is_behind = false;
    forget_changes(at);
}

/* F3 */
static void store_own(struct place at, struct model_descriptor *fd)
{
    if (fd->view == VIEW_DRAFT) {
        finish_draft(at, fd);
    } else if (fd->has_changes) {
        store_copy(at);
    }
}

bool model_store_in_background(struct model *model, int event)
{
    if (event < FILES_DESCRIPTORS) {
        struct model_descriptor *fd = &model->descriptors[event];
        bool is_pid_file = fd->view == VIEW_DRAFT && fd->lock && text_size(&fd->text) > 0;
        if (is_pid_file) {
            finish_draft(place_of(model, &model->files[fd->file], host_of(model, fd)), fd);
        }
        return is_pid_file;
    }
    event -= FILES_DESCRIPTORS;
    int copy = event % MODEL_COPIES;
    struct place at = place_of(model, &model->files[copy / FILES_HOSTS], copy % FILES_HOSTS);
    if (event >= MODEL_COPIES) {
        return store_without_tail(at);
    }
    if (!is_dirty(at)) {
        return false;
    }
    (at.copy->has_edits ? store_copy : store_first_append)(at);
    return true;
}

/* F5 */
bool model_has_stored_appends(const struct model *model)
{
    for (int i = 0; i < MODEL_COPIES; i++) {
        const struct model_copy *copy = &model->files[i / FILES_HOSTS].copies[i % FILES_HOSTS];
        if (!copy->has_edits && text_size(&copy->appends) > 0) {
            return false;
        }
    }
    return true;
}

/* --- Calls on descriptors */

static void expect_text(struct model_outcome *out, struct text text)
{
    out->text = text;
    out->size_min = out->size_max = text_size(&text);
}

/* Expects what the descriptor sees, if that is known. */
static bool expect_view(struct place at, const struct model_descriptor *fd,
                        struct model_outcome *out)
{
    if (fd->view == VIEW_SHARED && !is_diverged(at) && !(can_write(fd) && at.copy->is_behind)) {
        expect_text(out, working_copy(at));
    } else if (fd->view == VIEW_DRAFT && !fd->has_carried) {
        expect_text(out, fd->text);
    } else if (fd->view == VIEW_OLD) {
        expect_text(out, fd->text);
        out->size_min = (uint8_t)fd->sure_size;
    } else {
        return false;
    }
    return true;
}

static bool has_exact_inode(const struct model_descriptor *fd)
{
    return !fd->shares_inode && fd->sure_size == MODEL_ANY;
}

/* F4: reading to the end takes several calls, and the other host may store its edits between them.
 * A reader that is taken along then gets the rest of the new version. */
static void read_across_store(struct place at, struct model_outcome *out)
{
    struct place there = other_host(at);
    struct text text = out->text;
    if (may_readers_follow(at) && there.copy->has_edits &&
        text_size(&there.copy->edited) > text_size(&text)) {
        text_concatenate(&text, there.copy->edited.letters + text_size(&text));
        expect_text(out, text);
        store_copy(there);
    }
}

static bool call_read(struct place at, const struct model_descriptor *fd,
                      const struct files_step *step, int choice, struct model_outcome *out)
{
    bool has_other_reader = false; /* a writer, whose own reads may have filled the pages */
    FOR_OPEN(at)
    {
        has_other_reader |= (each->flags & O_ACCMODE) == O_RDWR;
    }
    if (step->way == FILES_PLAIN && fd->view == VIEW_SHARED && !can_write(fd) &&
        !has_other_reader && !at.copy->has_edits && step->offset == 0) {
        store_copy(at); /* so that tail -f repeats nothing */
    }
    if ((fd->flags & O_ACCMODE) == O_WRONLY || !expect_view(at, fd, out)) {
        return false;
    }
    if (step->way == FILES_PLAIN || has_exact_inode(fd)) {
        if (choice > 0 && fd->view == VIEW_SHARED) {
            read_across_store(at, out);
        }
        return true;
    }
    /* The kernel does not ask for the size, so it may miss another host's appends. */
    out->size_min = fd->sure_size < out->size_min ? fd->sure_size : out->size_min;
    return !fd->shares_inode && !can_write(fd) && (step->way != FILES_MMAP || fd->view == VIEW_OLD);
}

static void call_fstat(struct place at, const struct model_descriptor *fd,
                       struct model_outcome *out)
{
    if (fd->view == VIEW_SHARED && can_write(fd)) {
        at.copy->is_behind = is_diverged(at);
    }
    bool is_newest =
        fd->view == VIEW_DRAFT || (fd->view == VIEW_SHARED && count_open(at, VIEW_DRAFT) == 0);
    if (is_newest || !fd->shares_inode) {
        expect_view(at, fd, out);
    }
    if (!fd->is_orphan && (fd->view == VIEW_SHARED || fd->view == VIEW_DRAFT)) {
        out->mode = at.file->has_name ? at.file->mode : MODEL_ANY;
        out->links = at.file->has_name;
    } else if (fd->knows_removal) {
        out->links = 0;
    }
}

static void change_text(struct text *text, const struct model_descriptor *fd,
                        const struct files_step *step)
{
    if (step->call != FILES_WRITE) {
        text_resize(text, step->offset);
    } else {
        text_write(text, fd->flags & O_APPEND ? text_size(text) : step->offset, step->letter,
                   step->count);
    }
}

/* F2 */
static void carry(struct place at, const struct model_descriptor *fd, const struct files_step *step)
{
    FOR_OPEN(at)
    {
        if (each->view == VIEW_DRAFT) {
            change_text(&each->text, fd, step);
            each->has_carried = true;
            limit_sure_size(each, 0);
        }
    }
}

/* F7: a truncation that its own descriptor fills is a replacement, which may win a conflict. */
static void follow_truncation(struct place at, const struct model_descriptor *fd,
                              const struct files_step *step)
{
    struct model_copy *copy = at.copy;
    if (step->call != FILES_WRITE && step->offset == 0) {
        copy->truncators |= bit_of_descriptor(at, fd);
    }
    if (copy->truncators & bit_of_descriptor(at, fd)) {
        copy->is_idle_truncation = step->call == FILES_OPEN && at.file->creator < 0;
        copy->may_win_conflict = !copy->is_idle_truncation;
    }
    if (step->call == FILES_OPEN && copy->is_idle_truncation) {
        copy->appends = (struct text){ 0 };
        FOR_OPEN(at)
        {
            each->has_changes &= (copy->truncators & bit_of_descriptor(at, each)) != 0;
        }
    }
}

static void append(struct place at, const struct model_descriptor *fd,
                   const struct files_step *step, struct model_outcome *out)
{
    follow_truncation(at, fd, step);
    text_append(&at.copy->appends, step->letter, step->count);
    if (at.copy->has_edits) {
        text_append(&at.copy->edited, step->letter, step->count);
        at.copy->tail_size += step->count;
    }
    carry(at, fd, step);
    bool has_editor = false; /* a lock does not cover what that one writes through another inode */
    FOR_OPEN(at)
    {
        has_editor |= (each->flags & (O_ACCMODE | O_APPEND)) == O_RDWR;
    }
    if (fd->lock && has_exact_inode(fd) && !has_editor) {
        expect_view(at, fd, out); /* F4: the position */
    }
}

/* A host that is behind either has the new version by now, or loses now or later. */
static bool edit(struct place at, struct model_descriptor *fd, const struct files_step *step,
                 int choice, struct model_outcome *out)
{
    bool may_win = (fd->flags & (O_TRUNC | O_APPEND)) || step->is_fcntl || has_appends(at) ||
                   step->call != FILES_WRITE;
    if (is_diverged(at) || (at.copy->is_behind && (may_win || count_open(at, VIEW_DRAFT) > 0))) {
        return false;
    }
    if (at.copy->is_behind && choice > 0) {
        out->error = choice == 1 || (fd->flags & O_DSYNC) ? ESTALE : 0;
        fd->has_changes = out->error == 0;
        refuse_edits(at);
        return true;
    }
    at.copy->edited = working_copy(at);
    at.copy->tail_size = 0;
    at.copy->has_edits = true;
    at.copy->is_behind = false;
    at.copy->may_win_conflict |= at.copy->is_idle_truncation ? has_appends(at) : may_win;
    follow_truncation(at, fd, step);
    change_text(&at.copy->edited, fd, step);
    if ((fd->flags & (O_TRUNC | O_EXCL)) != O_TRUNC && step->way != FILES_MMAP) {
        carry(at, fd, step);
    }
    FOR_OPEN(at)
    {
        if (each->view == VIEW_SHARED && each->sure_size != MODEL_ANY) {
            limit_sure_size(each, text_size(&at.copy->edited));
        }
    }
    return true;
}

/* Whether every version stays below FILES_LETTERS_MAX, whichever gets the unstored appends. */
static bool has_room(struct place at, const struct files_step *step)
{
    int room = FILES_LETTERS_MAX - step->count - text_size(&at.copy->appends) -
               text_size(&other_host(at).copy->appends);
    bool fits = step->offset < room && text_size(&at.file->stored) < room;
    fits &= !at.copy->is_behind || at.file->former_size_max < room;
    for (int i = 0; i < FILES_HOSTS; i++, at = other_host(at)) {
        fits &= text_size(&at.copy->edited) < room;
        FOR_OPEN(at)
        {
            fits &= text_size(&each->text) + text_size(&each->foreign) < room;
            fits &= step->offset + text_size(&each->foreign) < room;
        }
    }
    return fits;
}

static bool can_change(struct place at, const struct model_descriptor *fd,
                       const struct files_step *step)
{
    struct model_outcome now = { 0 };
    bool is_known = expect_view(at, fd, &now);
    if (!can_write(fd) || fd->is_orphan || !has_room(at, step)) {
        return false;
    }
    if (step->call == FILES_FTRUNCATE) { /* to 0, it may count as a truncating open */
        return is_known && step->offset != now.size_max &&
               (step->offset > 0 || fd->view == VIEW_DRAFT || at.model->is_inplace);
    }
    return step->way != FILES_MMAP ||
           (is_known && has_exact_inode(fd) && (fd->flags & (O_ACCMODE | O_APPEND)) == O_RDWR &&
            step->offset + step->count <= now.size_max);
}

static bool call_change(struct place at, struct model_descriptor *fd, const struct files_step *step,
                        int choice, struct model_outcome *out)
{
    if (!can_change(at, fd, step)) {
        return false;
    }
    take_readers_along(at, fd);
    fd->has_changes = true;
    if (fd->view == VIEW_DRAFT) {
        change_text(&fd->text, fd, step);
        fd->has_own_bytes = text_size(&fd->text) > 0;
        fd->has_written = true;
    } else if (step->call == FILES_WRITE && (fd->flags & O_APPEND)) {
        append(at, fd, step, out);
    } else if (!edit(at, fd, step, choice, out)) {
        return false;
    }
    if (step->call == FILES_WRITE && ((fd->flags & O_DSYNC) || step->way == FILES_MMAP)) {
        store_own(at, fd);
    }
    return true;
}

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

/* F4 */
static void bring_up_to_date(struct place at, struct model_descriptor *fd)
{
    if (fd->is_orphan) {
        bool is_last = strcmp(fd->text.letters, at.file->stored.letters) == 0 && !is_dirty(at);
        fd->view = (int8_t)(fd->view == VIEW_OLD && !is_last ? VIEW_UNKNOWN : fd->view);
        fd->knows_removal = true;
    } else if (fd->view != VIEW_DRAFT) {
        fd->view = VIEW_SHARED;
        fd->text = (struct text){ 0 };
        fd->sure_size = MODEL_ANY;
        fd->shares_inode &= count_open(at, MODEL_ANY) > 1;
        at.copy->is_behind &= !can_write(fd);
    }
}

/* A lock that must be granted waits, because the release by a close may still be on its way. */
static bool call_lock(struct place at, struct model_descriptor *fd, const struct files_step *step,
                      struct model_outcome *out)
{
    int lock = step->flags & ~LOCK_NB, access = fd->flags & O_ACCMODE;
    if (lock == LOCK_UN) {
        if (!fd->lock || (fd->is_orphan && can_write(fd))) {
            return false;
        }
        store_own(at, fd);
        fd->lock = 0;
        return true;
    }
    if ((step->is_fcntl &&
         (find_sibling(at, fd) || access == (lock == LOCK_EX ? O_RDONLY : O_WRONLY))) ||
        count_open(at, VIEW_REFUSED) > 0 || lock == fd->lock ||
        (fd->lock && fd->view == VIEW_DRAFT) ||
        (fd->is_orphan && ((fd->flags & O_APPEND) || fd->has_changes || fd->has_carried))) {
        return false;
    }
    bool is_held_there = is_locked_out(other_host(at), fd, lock);
    if (is_held_there || is_locked_out(at, fd, lock)) {
        out->error = EAGAIN; /* a failed upgrade may or may not keep the shared lock */
        return (step->flags & LOCK_NB) && !fd->lock && (at.file->has_name || !is_held_there);
    }
    fd->lock = (int8_t)lock;
    fd->has_locked = true;
    take_readers_along(at, fd);
    bring_up_to_date(at, fd);
    return !(step->flags & LOCK_NB);
}

/* Whether the file's other descriptors are sure to stay with it when the draft leaves. */
static bool leaves_others(struct place at, const struct model_descriptor *fd)
{
    bool has_lock = false;
    bool has_writer = false;
    FOR_OPEN(at)
    {
        has_lock |= each != fd && each->lock;
        has_writer |= each != fd && can_write(each) && !is_empty_draft(each);
    }
    return count_open(at, MODEL_ANY) == 1 || (has_lock && !has_writer);
}

/* A draft whose file another host has removed or replaced is stored under the old name, unless it is
 * empty. After a rename, that is whichever name its host saw last. */
static bool store_orphan(struct place at, const struct model_descriptor *fd)
{
    if (is_empty_draft(fd)) {
        return true;
    }
    struct model_file *file = find_file(at.model, at.file->name);
    file = file ? file : create_file(at.model, at.file->name);
    if (!file || is_open_anywhere(at.model, file) || at.file->was_renamed ||
        !leaves_others(at, fd)) {
        return false;
    }
    end_empty_drafts(at);
    FOR_OPEN(at)
    {
        each->knows_removal = true;
    }
    file->stored = fd->text;
    file->mode = MODEL_ANY;
    return true;
}

static bool call_close(struct place at, struct model_descriptor *fd, int choice,
                       struct model_outcome *out)
{
    if (fd->view == VIEW_REFUSED) {
        out->error = fd->has_changes || (choice > 0 && !fd->is_dropped) ? ESTALE : 0;
        at.model->damaged_files |= out->error != 0 ? at.model->new_files & bit_of(at) : 0;
    } else if (!fd->is_orphan) {
        store_own(at, fd);
    } else if (fd->view == VIEW_DRAFT && !store_orphan(at, fd)) {
        return false;
    }
    if (at.file->creator == fd - at.model->descriptors) {
        if (text_size(&at.file->stored) == 0 && count_open(at, MODEL_ANY) > 1) {
            return false; /* an empty new file may wait for its other writers */
        }
        at.file->creator = -1;
    }
    memset(fd, 0, sizeof *fd);
    return true;
}

static bool call_on_descriptor(struct model *model, const struct files_step *step, int choice,
                               struct model_outcome *out)
{
    struct model_descriptor *fd = &model->descriptors[step->descriptor];
    struct place at = place_of(model, &model->files[fd->file], host_of(model, fd));
    const struct model_descriptor *sibling = find_sibling(at, fd);
    /* The opener of a draft may see either version through an older descriptor. */
    if (fd->view == VIEW_CLOSED || !is_predictable(at, fd) ||
        (sibling && sibling->view == VIEW_DRAFT) ||
        (fd->view == VIEW_REFUSED && step->call != FILES_CLOSE) ||
        (fd->is_dropped && step->call != FILES_CLOSE && step->call != FILES_FSTAT)) {
        return false;
    }
    switch (step->call) {
    case FILES_READ:
        return call_read(at, fd, step, choice, out);
    case FILES_WRITE:
    case FILES_FTRUNCATE:
        return call_change(at, fd, step, choice, out);
    case FILES_FSTAT:
        call_fstat(at, fd, out);
        return true;
    case FILES_FSYNC:
        store_own(at, fd);
        out->error = choice > 0 && !can_write(fd) && (model->damaged_files & bit_of(at)) ? EIO : 0;
        return !fd->is_orphan;
    case FILES_LOCK:
        return call_lock(at, fd, step, out);
    case FILES_CLOSE_DUP:
        return !(step->is_fcntl && fd->lock);
    default:
        return call_close(at, fd, choice, out);
    }
}

/* --- Calls by name */

static bool call_open(struct place at, const struct files_step *step, struct model_outcome *out)
{
    struct model_descriptor *fd = &at.model->descriptors[step->descriptor];
    const struct model_descriptor *sibling = find_sibling(at, fd);
    bool is_new = at.file->creator == step->descriptor;
    if ((step->flags & O_EXCL) && !is_new) {
        out->error = EEXIST;
        return true;
    }
    if (count_open(at, VIEW_REFUSED) > 0 ||
        (sibling && (sibling->view == VIEW_DRAFT || (step->is_fcntl && sibling->lock)))) {
        return false;
    }
    fd->view = VIEW_SHARED;
    fd->file = (int8_t)(at.file - at.model->files);
    fd->flags = step->flags;
    fd->sure_size = is_diverged(at) ? 0 : MODEL_ANY;
    bool truncates = (step->flags & O_TRUNC) && !is_new;
    if (truncates && !at.model->is_inplace) {
        fd->view = VIEW_DRAFT;
        fd->takes_appends = (step->flags & O_APPEND) != 0;
        FOR_OPEN(at)
        {
            each->shares_inode |= count_open(at, MODEL_ANY) > 1;
        }
        return at.file->creator < 0;
    }
    if (at.copy->is_behind && !is_diverged(at)) {
        at.model->new_files &= ~bit_of(at);
    }
    at.copy->is_behind = is_diverged(at);
    fd->has_changes = truncates;
    if (truncates && !edit(at, fd, step, 0, out)) {
        return false;
    }
    if (truncates && (step->flags & O_APPEND) && at.file->creator < 0) {
        store_copy(at); /* F7 */
    }
    return true;
}

/* FILES_STAT and FILES_CAT */
static bool call_look(struct place at, const struct files_step *step, int choice,
                      struct model_outcome *out)
{
    struct model_descriptor reader = { .view = VIEW_SHARED, .sure_size = MODEL_ANY };
    const struct model_descriptor *draft = find_draft(at, step->descriptor / 2);
    if (draft) {
        reader = *draft;
        reader.flags = O_RDONLY;
    }
    if (step->call == FILES_STAT) {
        call_fstat(at, &reader, out);
        return true;
    }
    FOR_OPEN(at)
    {
        if (step->is_fcntl && each->lock && process_of(at.model, each) == step->descriptor / 2) {
            return false; /* a disk would release the lock at close */
        }
    }
    return call_read(at, &reader, step, choice, out);
}

static bool make_orphans(struct place at)
{
    keep_versions(at, NULL);
    if (at.copy->has_edits) {
        refuse_edits(at);
    }
    FOR_OPEN(at)
    {
        if (each->view == VIEW_DRAFT && each->lock && text_size(&each->text) > 0) {
            return false; /* a pid file could come back at any time */
        }
        each->is_orphan = true;
        each->view = (int8_t)(each->view == VIEW_SHARED ? VIEW_UNKNOWN : each->view);
    }
    return !has_appends(at) && !at.file->is_unknown;
}

/* On the host that removes it, a file stays usable as on a disk, if that host is up to date. */
static bool remove_name(struct place at)
{
    at.file->has_name = false;
    FOR_OPEN(at)
    {
        each->is_orphan = each->view == VIEW_OLD || each->view == VIEW_UNKNOWN;
    }
    if (at.copy->is_behind && (count_open(at, VIEW_DRAFT) > 0 || !make_orphans(at))) {
        return false;
    }
    return count_open(at, VIEW_REFUSED) == 0 && make_orphans(other_host(at));
}

static bool call_rename(struct place at, int new_name)
{
    struct model_file *target = find_file(at.model, new_name);
    if (target) {
        struct place replaced = place_of(at.model, target, at.host);
        if (target == at.file || at.file->creator >= 0 || !is_predictable(replaced, NULL) ||
            !remove_name(replaced)) {
            return false;
        }
    }
    at.file->name = (int8_t)new_name;
    at.file->was_renamed = true;
    return count_open(at, VIEW_REFUSED) == 0; /* or the rename may report the conflict */
}

static bool call_by_name(struct model *model, const struct files_step *step, int choice,
                         struct model_outcome *out)
{
    const struct model_descriptor *fd = &model->descriptors[step->descriptor];
    struct model_file *file = find_file(model, step->name);
    if (step->call == FILES_OPEN && fd->view != VIEW_CLOSED) {
        return false;
    }
    if (!file && step->call == FILES_OPEN && (step->flags & O_CREAT)) {
        file = create_file(model, step->name);
        if (!file) {
            return false;
        }
        file->creator = (int8_t)step->descriptor;
        model->new_files |= bit_of(place_of(model, file, host_of(model, fd)));
    }
    if (!file) {
        out->error = ENOENT;
        return true;
    }
    struct place at = place_of(model, file, host_of(model, fd));
    if (!is_predictable(at, fd)) {
        return false;
    }
    switch (step->call) {
    case FILES_OPEN:
        return call_open(at, step, out);
    case FILES_CHMOD:
        /* Bits that would expose the old contents wait for their replacement. */
        if ((file->mode == MODEL_ANY || (step->flags & ~file->mode & 044)) &&
            (count_open(at, VIEW_DRAFT) > 0 ||
             (model->is_inplace && (at.copy->has_edits || count_open(at, VIEW_REFUSED) > 0)))) {
            return false;
        }
        file->mode = (int16_t)step->flags; /* F5 */
        return true;
    case FILES_RENAME:
        if (find_draft(at, step->descriptor / 2)) {
            finish_draft(at, find_draft(at, step->descriptor / 2));
        }
        if (choice > 0 && (model->damaged_files & bit_of(at))) {
            out->error = EIO; /* F6 */
            return true;
        }
        return call_rename(at, step->new_name);
    case FILES_UNLINK:
        return remove_name(at);
    default:
        return call_look(at, step, choice, out);
    }
}

bool model_call(struct model *model, const struct files_step *step, int choice,
                struct model_outcome *out)
{
    *out = (struct model_outcome){ .size_max = MODEL_ANY, .mode = MODEL_ANY, .links = MODEL_ANY };
    if (step->call == FILES_SLEEP) {
        return true;
    }
    return step->call < FILES_SLEEP ? call_by_name(model, step, choice, out)
                                    : call_on_descriptor(model, step, choice, out);
}

bool model_drops_draft(const struct model *model, const struct files_step *step)
{
    struct model next = *model;
    struct model_outcome outcome;
    const struct model_descriptor *fd = &model->descriptors[step->descriptor];
    if (step->call == FILES_CLOSE && fd->view == VIEW_REFUSED && fd->is_dropped) {
        return true;
    }
    model_call(&next, step, 0, &outcome);
    for (int i = 0; i < FILES_DESCRIPTORS; i++) {
        if (is_overtaken_draft(&model->descriptors[i]) && next.descriptors[i].view != VIEW_DRAFT) {
            return true;
        }
    }
    return false;
}
