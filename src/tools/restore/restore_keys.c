/* The second pass of a restore. It decides for each saved key whether to write it, and gives it to
 * the loader (transfer/ctl_load.h). A dry run takes the same decisions, and lists them instead.
 *
 * A merge never writes a key that is unchanged, or one that an obstacle is in the way of. A saved
 * file with hard links gets one of these inodes, which is chosen at its first name:
 *
 * 1. the one that its names refer to now, if that is unchanged;
 * 2. the same one, rewritten in place, if all its links are restored names of this file. Under
 *    --missing it is unreadable, and may then have saved links outside the prefix too;
 * 3. a new one.
 *
 * Invariants
 * K1  An existing inode goes to at most one saved file, so separate files stay separate.
 * K2  --missing writes over no key that is intact, except a sequence that is behind.
 * K3  A name that is not restored keeps its content, if it has any. */
#include "tools/restore/restore_private.h"

#include <string.h>

#include "base/check.h"
#include "base/internal_key.h"
#include "base/name.h"
#include "client/files/names.h"
#include "client/files/record_stamp.h"
#include "client/history/sequence_key.h"
#include "client/repair/references.h"
#include "tools/backup/backup_record.h"
#include "tools/transfer/table_definition.h"
#include "tools/transfer/xattrs.h"

enum { LEFT_OUT = -1 }; /* in place of an exit code: the key is skipped, and the restore goes on */

struct pass {
    struct restore *restore;
    struct restore_scan present;
    struct restore_source source;
    const struct layer_record *record; /* the saved key, under the name that it gets */
    struct cairn_result there;         /* its present record; the status is not 0 if it has none */
};

/* Returns whether to write the key, which a dry run only lists. */
static bool note_change(struct pass *pass, const char *remark)
{
    restore_report_change(pass->restore, pass->there.status == 0 ? "update" : "create",
                          pass->record->key, remark);
    return !pass->restore->is_dry_run;
}

static int report_conflict(struct pass *pass, const char *remark)
{
    restore_report_conflict(pass->restore, pass->record->key, remark);
    return 0;
}

/* Returns an exit code, or LEFT_OUT if the key belongs to a database that has come into use. */
static int check_database(struct pass *pass)
{
    const char *remark = NULL;
    int exit_code = restore_enter_database(pass->restore, pass->record->key, &remark);
    if (exit_code != 0 || !remark) {
        return exit_code;
    }
    report_conflict(pass, remark);
    return LEFT_OUT;
}

/* --- Reading a source */

/* Extended attributes are stored under their own keys, which files refer to by id (xattrs.h). A
 * complete restore into an empty cluster keeps these ids. Any other restore assigns new ones,
 * because an old id may belong to another file by now. */
static bool keeps_xattrs(const struct restore *restore)
{
    return !restore->is_merge && restore_is_whole(restore);
}

/* A file whose list is damaged is restored without it. This moves the walk of the links. */
static int read_xattrs(struct restore *restore, struct restore_source *source)
{
    uint32_t id = keeps_xattrs(restore) ? 0 : xattr_id(&source->record.meta);
    const struct backup_content *content = backup_links_find_xattrs(&restore->links, id);
    struct layer_record found = { 0 };
    struct err err = { 0 };
    char key[XATTR_KEY_BYTES];
    buf_clear(&source->xattrs);
    int code =
        content ? backup_links_read(&restore->links, content, &found, &source->xattrs, &err) : 0;
    if (code == 0) {
        return 0;
    }
    buf_clear(&source->xattrs);
    xattr_key(id, key);
    found.key = span_of_string(key);
    return restore_note_damage(restore, &found, code, &err);
}

static int leave_out(struct pass *pass, int code, const struct err *err)
{
    int exit_code = restore_note_damage(pass->restore, pass->record, code, err);
    return exit_code ? exit_code : LEFT_OUT;
}

/* Reads the current record, or for a hard link its inode. Returns an exit code or LEFT_OUT. */
static int read_source(struct pass *pass)
{
    struct restore *restore = pass->restore;
    struct restore_source *source = &pass->source;
    const struct backup_content *inode =
        pass->record->kind == LAYER_NAME ? backup_links_find(&restore->links, &pass->record->meta)
                                         : NULL;
    struct err err = { 0 };
    if (pass->record->kind == LAYER_NAME && !inode) {
        return leave_out(pass, err_set(&err, ERR_CORRUPT, "the backup lacks its content"), &err);
    }
    source->walk = inode ? &restore->links.walk : &restore->walk;
    source->record = *pass->record;
    int code = inode ? backup_walk_return(source->walk, &inode->mark, &source->record, &err) : 0;
    int exit_code = code ? 0 : read_xattrs(restore, source);
    if (exit_code != 0) {
        return exit_code;
    }
    if (code == 0 && inode && xattr_id(&source->record.meta) != 0) {
        code = backup_walk_return(source->walk, &inode->mark, &source->record, &err);
    }
    buf_clear(&source->value);
    if (code == 0 && source->record.meta.size <= CAIRN_VALUE_BYTES_MAX) {
        code = backup_walk_value(source->walk, &source->record, &source->value, &err);
    } else if (code == 0 && ctl_flag(restore->ctl, "skip-damaged")) {
        /* The value has not been verified, so it is read before it is sent. */
        code = backup_walk_check_value(source->walk, &err);
    }
    return code ? leave_out(pass, code, &err) : 0;
}

/* --- Writing a source */

/* A restored file does not get its saved id, which a renamed file may still have. */
static int make_put(struct pass *pass, struct span key, struct cairn_request *put)
{
    const struct restore_source *source = &pass->source;
    *put = record_make_put(&source->record);
    put->key = key.data;
    put->key_size = key.size;
    put->value = source->value.data;
    put->value_size = source->record.meta.size;
    put->id = put->ctime_us = 0;
    record_stamp_keep_mark(&put->attributes); /* old counters would hide the change from readers */
    if (!keeps_xattrs(pass->restore)) {
        put->attributes.flags &= ~xattr_id(&source->record.meta);
    }
    return source->xattrs.size > 0
               ? xattrs_store_list(pass->restore->ctl, buf_span(&source->xattrs), put)
               : 0;
}

static int write_source(struct pass *pass, struct span key)
{
    struct load_reader reader = { .read = restore_read_part, .arg = pass->source.walk };
    struct load *load = &pass->restore->load;
    struct cairn_request put;
    int exit_code = make_put(pass, key, &put);
    return exit_code                                ? exit_code
           : put.value_size > CAIRN_VALUE_BYTES_MAX ? load_put_large(load, &put, &reader)
                                                    : load_put(load, &put);
}

/* For a record that is not one of the restored keys. */
static int write_uncounted(struct pass *pass, struct span key, bool is_new)
{
    struct load *load = &pass->restore->load;
    bool spared = load->spares_existing;
    int exit_code = load_flush(load);
    uint64_t stored = load->stored;
    restore_report_write(pass->restore);
    load->spares_existing = is_new;
    exit_code = exit_code ? exit_code : write_source(pass, key);
    exit_code = exit_code ? exit_code : load_flush(load);
    load->spares_existing = spared;
    load->stored = stored;
    return exit_code;
}

static int write_key(struct pass *pass)
{
    return note_change(pass, "") ? write_source(pass, pass->record->key) : 0;
}

/* --- Broken keys */

/* Finds what a recovery has broken, or a chunk that is damaged on its only replica, for --missing.
 * Other restores see that the key differs. */
static int probe(struct restore *restore, struct span key, const struct cairn_meta *meta,
                 enum reference_fault *fault)
{
    struct cairn *cairn = ctl_open(restore->ctl);
    *fault = FAULT_NONE;
    if (!restore->is_missing_only ||
        (meta->attributes.form == 0 && !references_are_suspect(cairn))) {
        return 0;
    }
    int status = references_probe_record(cairn, key, meta, NULL, fault);
    if (status == CAIRN_CORRUPT) { /* with another replica, the node would have redirected */
        *fault = FAULT_CHUNKS;
        return 0;
    }
    if (status == CAIRN_SNAPSHOT_LOST || !references_are_suspect(cairn)) {
        *fault = FAULT_NONE; /* a part is missing only because the key has changed meanwhile */
        status = status == CAIRN_SNAPSHOT_LOST ? 0 : status;
    }
    return status ? ctl_fail_key(restore->ctl, status, key.data, key.size) : 0;
}

/* The file's value has survived, and may be newer than the backup. A file that was only locked needs
 * its empty list. */
static int restore_only_xattrs(struct pass *pass)
{
    struct cairn_request file = { .key = pass->record->key.data,
                                  .key_size = pass->record->key.size };
    char inode[CAIRN_CONTENT_KEY_BYTES];
    int exit_code = read_source(pass);
    if (exit_code != 0) {
        return exit_code;
    }
    if (pass->there.meta.attributes.form == CAIRN_NAME) {
        cairn_content_key(&pass->there.meta, inode);
        file.key = inode;
        file.key_size = strlen(inode);
    }
    pass->restore->unsent++;
    return note_change(pass, "(its extended attributes)")
               ? xattrs_store_list(pass->restore->ctl, buf_span(&pass->source.xattrs), &file)
               : 0;
}

/* --- Hard links */

static uint64_t inode_of(const struct cairn_result *there)
{
    return there->status == 0 && there->meta.attributes.form == CAIRN_NAME
               ? name_number(&there->meta)
               : 0;
}

static int count_links(struct restore *restore, uint64_t number, uint64_t *count)
{
    struct name_key key = name_key_of(number, NAME_COUNT);
    struct cairn_result result;
    int exit_code = restore_get(restore, CAIRN_GET, span_of_string(key.text), &result);
    *count = cairn_link_count(&result);
    cairn_result_free(&result);
    return exit_code;
}

/* Gives the file this inode if rule 1 or 2 allows it. `saved` is its number in the backup. */
static int try_target(struct pass *pass, struct restore_file *file, uint64_t number, uint64_t saved)
{
    struct restore *restore = pass->restore;
    uint64_t links = 0;
    bool may_heal_outside = restore->is_missing_only && file->outside.number == number; /* K3 */
    uint64_t known = file->inside.names + (may_heal_outside ? file->outside.names : 0);
    struct name_key name = name_key_of(number, "");
    struct span key = span_of_string(name.text);
    struct cairn_result inode;
    enum reference_fault fault = FAULT_NONE;
    if (number == 0 || hashtab_find(&restore->kept_inodes, number)) { /* K1 */
        return 0;
    }
    int exit_code = restore_get(restore, CAIRN_GET, key, &inode);
    if (exit_code == 0 && inode.status == 0) {
        exit_code = count_links(restore, number, &links);
    }
    if (exit_code == 0 && links > 0) {
        exit_code = probe(restore, key, &inode.meta, &fault);
    }
    bool is_spared = restore->is_missing_only && !fault_is_unreadable(fault); /* K2 */
    if (exit_code == 0 && links > 0) {
        bool is_kept =
            (is_spared && number == saved) || restore_is_same(restore, &pass->source, &inode);
        file->is_rewritten =
            !is_kept && !is_spared && links == known && file->inside.number == number &&
            strcmp(cairn_type(&inode.meta), cairn_type(&pass->source.record.meta)) == 0;
        file->target = is_kept || file->is_rewritten ? number : 0;
    }
    cairn_result_free(&inode);
    if (file->target != 0) {
        hashtab_put(&restore->kept_inodes, number, restore);
    }
    if (file->is_rewritten && (exit_code = check_database(pass)) != 0) {
        file->is_rewritten = false;
        file->target = 0;
    }
    return file->is_rewritten && !restore->is_dry_run ? write_uncounted(pass, key, false)
                                                      : exit_code;
}

/* Only the saved number proves that an inode with no name in the prefix is the same file. */
static int find_target(struct pass *pass, struct restore_file *file, uint64_t saved)
{
    bool tries_outside = file->outside.number == saved && file->inside.number != saved;
    int exit_code = tries_outside ? try_target(pass, file, saved, saved) : 0;
    return exit_code || file->target ? exit_code
                                     : try_target(pass, file, file->inside.number, saved);
}

/* The fence of a hard link belongs to its inode, and the key is about to get another inode. */
static void renew_fence(struct pass *pass)
{
    struct fence *fence = fences_find(&pass->restore->fences, pass->record->key);
    if (fence && (fence->is_linked || pass->record->kind == LAYER_NAME)) {
        fence->is_in_cluster = false;
    }
}

/* A new inode is written with the first of its links. */
static int write_link(struct pass *pass, const struct restore_file *file, bool is_first)
{
    struct load_reader reader = { .read = restore_read_part, .arg = pass->source.walk };
    const struct layer_record *link = pass->record;
    struct load *load = &pass->restore->load;
    uint32_t mode = link->meta.attributes.mode << NAME_TYPE_SHIFT;
    uint64_t number =
        file->target ? load_existing_inode(load, file->target) : name_number(&link->meta);
    struct cairn_request put;
    if (!is_first || file->target != 0) {
        return load_name(load, link->key, number, mode, NULL);
    }
    int exit_code = make_put(pass, link->key, &put);
    return exit_code ? exit_code
           : put.value_size > CAIRN_VALUE_BYTES_MAX
               ? load_name_large(load, link->key, number, mode, &put, &reader)
               : load_name(load, link->key, number, mode, &put);
}

/* --- One key */

static bool stays_ahead(const struct pass *pass)
{
    return !pass->restore->is_one_key && pass->there.status == 0 &&
           sequence_is_key(pass->record->key) &&
           sequence_is_ahead(span_of(pass->there.value, pass->there.value_size),
                             buf_span(&pass->source.value));
}

/* Restores the source as a file without links, unless the key has it already. */
static int restore_alone(struct pass *pass)
{
    struct restore *restore = pass->restore;
    struct restore_file file = { .inside.number = inode_of(&pass->there) };
    int exit_code = try_target(pass, &file, file.inside.number, 0);
    if (exit_code != 0) {
        return exit_code;
    }
    if (file.target != 0 || (restore->is_dry_run && stays_ahead(pass)) ||
        (file.inside.number == 0 && !restore->is_missing_only &&
         restore_is_same(restore, &pass->source, &pass->there))) {
        restore->unsent++;
        return 0;
    }
    if ((exit_code = check_database(pass)) != 0) {
        return exit_code;
    }
    renew_fence(pass);
    index_check_note_key(&restore->indexes, pass->record->key);
    /* The loader leaves such a sequence alone, and says so. */
    return stays_ahead(pass) ? write_source(pass, pass->record->key) : write_key(pass);
}

static int restore_link(struct pass *pass)
{
    struct restore *restore = pass->restore;
    struct restore_file *file = restore_find_file(restore, &pass->record->meta);
    bool is_first = !file || !file->is_placed; /* without a file, read_source fails */
    int exit_code = is_first ? read_source(pass) : 0;
    if (exit_code != 0) {
        return exit_code;
    }
    CHECK(file);
    exit_code = is_first ? find_target(pass, file, name_number(&pass->record->meta)) : 0;
    if (exit_code != 0) {
        return exit_code;
    }
    file->is_placed = true;
    if (file->target == 0 && file->wanted == 1) {
        return restore_alone(pass);
    }
    bool is_linked = file->target != 0 && file->target == inode_of(&pass->there);
    if (!is_linked || file->is_rewritten) {
        if ((exit_code = check_database(pass)) != 0) {
            file->is_placed = !is_first || file->target != 0; /* a new inode comes with a link */
            return exit_code;
        }
        index_check_note_key(&restore->indexes, pass->record->key);
        note_change(pass, "");
    }
    if (is_linked) {
        restore->unsent++;
        return 0;
    }
    renew_fence(pass);
    return restore->is_dry_run ? 0 : write_link(pass, file, is_first);
}

/* A copy is made to look at old data, so one whose time has passed gets no expiry. */
static int restore_value(struct pass *pass)
{
    struct restore *restore = pass->restore;
    struct restore_source *source = &pass->source;
    struct cairn_attributes *attributes = &source->record.meta.attributes;
    struct err err = { 0 };
    bool is_lock;
    int code = record_is_lock(&restore->walk, pass->record, &is_lock, &err);
    int exit_code = code ? leave_out(pass, code, &err) : is_lock ? LEFT_OUT : read_source(pass);
    if (exit_code != 0) {
        return exit_code;
    }
    if (restore->into.size > 0 && restore_has_expired(attributes)) {
        restore->expired++;
        attributes->mask &= ~(uint32_t)CAIRN_ATTR_EXPIRES;
        attributes->expires_at_us = 0;
    }
    if (restore->into.size > 0 &&
        table_definition_move(pass->record->key, &source->value, restore->prefix, restore->into)) {
        source->record.meta.size = source->value.size;
    }
    return restore_alone(pass);
}

/* A sequence that was lost has started again at 1, below the ids of the rows that return. */
static int advance_sequence(struct pass *pass)
{
    struct cairn_result there = { 0 };
    int exit_code = read_source(pass);
    exit_code =
        exit_code ? exit_code : restore_get(pass->restore, CAIRN_GET, pass->record->key, &there);
    bool is_behind =
        exit_code == 0 && there.status == 0 &&
        sequence_is_ahead(buf_span(&pass->source.value), span_of(there.value, there.value_size));
    cairn_result_free(&there);
    pass->restore->load.spares_existing = false;
    return is_behind ? write_key(pass) : exit_code;
}

static int restore_key(struct pass *pass)
{
    struct restore *restore = pass->restore;
    if (restore->is_exact && restore_is_lock(&pass->there)) {
        return 0;
    }
    if (restore->is_missing_only && pass->there.status == 0) { /* K2 */
        enum reference_fault fault;
        int exit_code = probe(restore, pass->record->key, &pass->there.meta, &fault);
        if (exit_code != 0 || !fault_is_unreadable(fault)) {
            return exit_code != 0                       ? exit_code
                   : fault == FAULT_XATTRS              ? restore_only_xattrs(pass)
                   : sequence_is_key(pass->record->key) ? advance_sequence(pass)
                                                        : 0;
        }
        restore_report_unreadable(restore, pass->record->key);
    }
    if (restore->into.size == 0 && restore_has_expired(&pass->record->meta.attributes)) {
        restore->expired++;
        return 0;
    }
    const char *obstacle = restore_find_obstacle(restore, pass->record->key);
    if (obstacle) {
        return report_conflict(pass, obstacle);
    }
    restore->load.spares_existing = restore->is_missing_only && pass->there.status != 0;
    return pass->record->kind == LAYER_NAME ? restore_link(pass) : restore_value(pass);
}

/* Without its marker, a directory would have the default mode and owner. */
static int restore_parent(struct pass *pass)
{
    struct restore *restore = pass->restore;
    struct span key = pass->record->key;
    int exit_code = restore_get(restore, CAIRN_GET_META, key, &pass->there);
    if (exit_code != 0 || pass->there.status != CAIRN_NOT_FOUND ||
        restore_find_obstacle(restore, key)) {
        return exit_code;
    }
    exit_code = read_source(pass);
    return exit_code == 0 && note_change(pass, "") ? write_uncounted(pass, key, true) : exit_code;
}

/* --- The pass */

static bool is_parent(const struct restore *restore, struct span key)
{
    return restore->into.size == 0 && restore->matches > 0 && key.size < restore->prefix.size &&
           key.data[key.size - 1] == '/' && span_has_prefix(restore->prefix, key);
}

/* Inodes and attribute lists are restored with the keys that refer to them. The mounts' lock tables
 * and sessions would replace those of living mounts. */
static bool is_skipped(const struct restore *restore, struct span key)
{
    uint32_t id;
    return span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER)) ||
           (!keeps_xattrs(restore) && xattrs_take_id(key.data, key.size, &id)) ||
           (restore->is_merge && span_has_prefix(key, span_of_string(INTERNAL_LOCKS)));
}

static int find_there(struct pass *pass)
{
    const struct cairn_entry *entry = &pass->present.entry;
    int order = 1, exit_code = 0;
    while (exit_code == 0 && pass->present.has_entry &&
           (order = span_compare(span_of(entry->key, entry->key_size), pass->record->key)) < 0) {
        exit_code = restore_scan_next(pass->restore, &pass->present);
    }
    pass->there = order == 0 ? (struct cairn_result){ .value = entry->value,
                                                      .value_size = entry->value_size,
                                                      .meta = entry->meta }
                             : (struct cairn_result){ .status = CAIRN_NOT_FOUND };
    return exit_code;
}

static int visit(struct restore *restore, struct backup_walk *walk, struct layer_record *record,
                 void *arg)
{
    struct pass *pass = arg;
    struct layer_record moved = *record;
    uint8_t room[CAIRN_KEY_BYTES_MAX];
    int exit_code = 0;
    pass->record = &moved;
    progress_update(&restore->progress, ++restore->seen);
    if (is_parent(restore, record->key)) {
        exit_code = restore_parent(pass);
    } else if (restore_is_wanted(restore, record->key) && !is_skipped(restore, record->key)) {
        moved.key = restore_map_key(restore, record->key, room);
        /* A run that was interrupted, or failed for duplicates, may have written the key. */
        if (!restore->is_fresh || index_check_is_suspect(&restore->indexes, moved.key)) {
            index_check_note_key(&restore->indexes, moved.key);
        }
        exit_code = restore_leave_databases(restore, &moved.key);
        exit_code = exit_code ? exit_code : find_there(pass);
        exit_code = exit_code ? exit_code : restore_key(pass);
    }
    pass->record = NULL;
    return exit_code == LEFT_OUT ? 0 : exit_code;
}

int restore_keys(struct restore *restore)
{
    struct pass pass = { .restore = restore };
    progress_begin(&restore->progress, restore->is_dry_run ? "comparing" : "restoring", "keys",
                   restore->backup->end.keys);
    int exit_code = restore_scan_open(restore, !restore->is_missing_only, NULL, &pass.present);
    exit_code = exit_code ? exit_code : restore_each_record(restore, true, visit, &pass);
    progress_end(&restore->progress);
    restore_scan_close(&pass.present);
    buf_fini(&pass.source.value);
    buf_fini(&pass.source.xattrs);
    exit_code = exit_code ? exit_code : restore_leave_databases(restore, NULL);
    return exit_code ? exit_code : load_flush(&restore->load);
}
