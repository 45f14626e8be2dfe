/* A lock belongs to the file and not to its name, so its *place* in the cluster is derived from the
 * number by which the record names its extended attributes.
 *
 * P1  The first lock gives the file its number. Whoever may read the file can do that, whichever
 *     version it has by then.
 * P2  The number is derived from the file id where possible. So a mount that finds its open file
 *     removed can *guess* a number that it has never seen. If the id yields none, the lock fails,
 *     except on the one mount that has itself deleted the file without a number.
 * P3  Data from before 0.4.0 can have a *leftover* table, which is derived from the key of a file
 *     without a number. The file is then locked there, until the last unlock removes that table.
 *     The transaction that gives the number checks that there is none, and the holder of a lock in
 *     it checks again for a number, so a file never uses both places. A leftover table does not
 *     follow its file to another key.
 * P4  A file is never locked both under a guess and under a random number. Before a mount uses the
 *     latter, it stores a *mark* for the file id. It then checks that the file still exists, or
 *     else that the derived number has no table. A mount that guesses stores its lock, and then
 *     checks that there is no mark. Each writes before it reads, so one sees the other.
 *
 * The number is stored in one transaction with an empty list of attributes, which reserves it. That
 * changes the file's version, because a rename that has read the record before must not drop the
 * number. A mount that is editing the file finds the same bytes, and stores its changes.
 *
 * If a mount has created the file, the number is derived from its file id, which is random. Any
 * other file gets a random number, because its id can be guessed from its key. A user who could
 * predict a number could collect a ticket for it without being allowed to read the file. Numbers
 * have 30 bits, and a file whose derived number is taken gets a random one too. That happens to one
 * file in a thousand when a million files have numbers. The number is also random if an import, a
 * restore or an undo gives it.
 *
 * A lock that P2 or P4 refuses fails with ENOLCK. The mount that P2 excepts uses a private table. A
 * mark is an empty table whose key is derived from the whole file id, and it is never removed.
 *
 * A user without a grant on the internal keys gets no ticket from a removed file. To reach the
 * derived number's table, its mount creates the list. If that exists, the lock fails with ENOLCK.
 */
#include "lock_place.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "client/file_access.h"
#include "fsformat/xattr_list.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"
#include "locked.h"

enum { ATTEMPTS_MAX = 64 };

/* The nodes judge access to a lock table by the user's rights on this key. */
static void name_table(struct placing *self, struct span key, char table[INTERNAL_KEY_BYTES])
{
    file_access_note_lock_place(self->op.mount->cairn, key.data, key.size);
    internal_key_of_place(key, table);
}

static void set_place(struct placing *self, const void *key, size_t key_size, bool is_by_key)
{
    name_table(self, span_of(key, key_size), self->place.table);
    self->place.is_by_key = is_by_key;
    self->place.is_local = false;
}

/* Uses the file's number, or a place of this mount's own if it can have none. */
static void place_by_number(struct placing *self, uint32_t number)
{
    const struct mount *mount = self->op.mount;
    const struct inode *inode = self->inode;
    char key[XATTR_KEY_BYTES];
    if (number != 0) {
        xattr_key(number, key);
    } else {
        snprintf(key, sizeof key, INTERNAL_LOCAL_PLACE "%llx-%llx",
                 (unsigned long long)mount->started_us, (unsigned long long)inode->number);
    }
    /* Otherwise setxattr on a file with changes would draw another number. */
    struct cairn_attributes flags = { .mask = CAIRN_ATTR_FLAGS, .flags = number };
    for (struct data *data = NULL; number != 0 && (data = data_next(inode, data)) != NULL;) {
        data_merge_attributes(&data->meta.attributes, &flags);
    }
    set_place(self, key, strlen(key), false);
    self->placed(&self->op, 0);
}

static void read_record(struct op *op, int error);

/* --- Marks (P4) */

/* A mark is an empty table at a local place, which is open to all users who know the file id. */
static struct cairn_request mark_request(struct placing *self, char table[INTERNAL_KEY_BYTES])
{
    char place[INTERNAL_KEY_BYTES];
    snprintf(place, sizeof place, INTERNAL_LOCAL_PLACE "file-%llx",
             (unsigned long long)self->inode->id);
    name_table(self, span_of_string(place), table);
    return (
        struct cairn_request){ .verb = CAIRN_GET_META, .key = table, .key_size = strlen(table) };
}

static bool needs_mark(const struct placing *self, uint32_t number)
{
    uint32_t derived = inode_derive_number(self->inode->id);
    return derived != 0 && number != derived && number != self->inode->marked_number;
}

static void mark_stored(struct op *op, struct cairn_result *result)
{
    struct placing *self = OP_STATE(struct placing, op);
    if (result->status == 0 || result->status == CAIRN_EXISTS) {
        self->is_mark_stored = true;
        read_record(op, 0);
    } else {
        self->placed(op, lock_record_errno(result->status));
    }
}

static void store_mark(struct placing *self)
{
    char table[INTERNAL_KEY_BYTES];
    struct cairn_request put = mark_request(self, table);
    put.verb = CAIRN_PUT;
    put.condition = CAIRN_IF_ABSENT;
    put.attributes =
        (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
    op_request(&self->op, &put, mark_stored);
}

static void place_marked(struct placing *self, uint32_t number)
{
    self->inode->marked_number = number;
    place_by_number(self, number);
}

/* The result of a lock that needs this record to be absent. */
static int errno_unless_absent(const struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND) {
        return 0;
    }
    return result->status == 0 ? ENOLCK : lock_record_errno(result->status);
}

static void mark_read(struct op *op, struct cairn_result *result)
{
    OP_STATE(struct placing, op)->placed(op, errno_unless_absent(result));
}

void op_confirm_lock_place(struct placing *self, op_step confirmed)
{
    char table[INTERNAL_KEY_BYTES];
    self->placed = confirmed;
    if (self->inode->has_guessed_number && xattr_id(&self->inode->meta) == 0) {
        struct cairn_request read = mark_request(self, table);
        op_request(&self->op, &read, mark_read);
    } else {
        confirmed(&self->op, 0);
    }
}

static void derived_table_read(struct op *op, struct cairn_result *result)
{
    struct placing *self = OP_STATE(struct placing, op);
    int error = errno_unless_absent(result);
    if (error == 0) {
        place_marked(self, xattr_id(&self->inode->meta));
    } else {
        self->placed(op, error);
    }
}

/* --- Giving a number */

enum { ITEM_NO_LEFTOVER, ITEM_LIST }; /* of give_number */

static void numbered(struct op *op, const struct cairn_outcome *outcome)
{
    struct placing *self = OP_STATE(struct placing, op);
    int status = outcome->status;
    bool is_refused = status == CAIRN_CONDITION_FAILED || status == CAIRN_EXISTS;
    if (status != 0 && status != CAIRN_ABORTED && !is_refused) {
        self->placed(op, lock_record_errno(status));
        return;
    }
    self->is_number_taken |= is_refused && outcome->failed == ITEM_LIST;
    self->may_give_number = !(is_refused && outcome->failed == ITEM_NO_LEFTOVER); /* P3 */
    self->attempts++;
    read_record(op, 0);
}

/* Draws a number. The write of its empty list of extended attributes reserves it. */
static struct cairn_request draw_number(struct placing *self, char list[XATTR_KEY_BYTES])
{
    self->number = inode_draw_number(self->is_number_taken ? 0 : self->inode->id);
    xattr_key(self->number, list);
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = list,
        .key_size = strlen(list),
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
}

static void number_tmpfile(struct placing *self);

/* A file of O_TMPFILE takes its number along when it is linked, so no other host has to guess it. */
static void tmpfile_numbered(struct op *op, struct cairn_result *result)
{
    struct placing *self = OP_STATE(struct placing, op);
    struct data *data = self->data;
    struct cairn_meta meta = data_show(data);
    if (result->status == CAIRN_EXISTS && self->attempts++ < ATTEMPTS_MAX) {
        self->is_number_taken = true;
        number_tmpfile(self);
        return;
    }
    if (result->status != 0) {
        self->placed(op, lock_record_errno(result->status));
        return;
    }
    if (xattr_id(&meta) == 0) {
        meta.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = self->number };
        data_set_attributes(data, &meta.attributes);
        data_handle(data,
                    data->creation == CREATION_TMPFILE ? ON_XATTRS_ORPHANED : ON_XATTRS_LINKED);
    }
    place_by_number(self, xattr_id(&meta));
}

static void number_tmpfile(struct placing *self)
{
    char list[XATTR_KEY_BYTES];
    struct cairn_request reservation = draw_number(self, list);
    op_request(&self->op, &reservation, tmpfile_numbered);
}

static bool may_write(const struct placing *self, const struct mapping_target *file)
{
    const struct mount *mount = self->op.mount;
    return !mount->is_read_only && cairn_may_write(mount->cairn, file->key, file->key_size);
}

static void give_number(struct placing *self, const struct mapping_target *file,
                        const struct cairn_meta *meta)
{
    char list[XATTR_KEY_BYTES];
    const char *table = self->place.table;
    struct cairn_check has_no_leftover = { .key = table,
                                           .key_size = strlen(table),
                                           .condition = CAIRN_IF_ABSENT };
    struct cairn_request writes[] = {
        draw_number(self, list),
        { .verb = CAIRN_SETATTR,
          .key = file->key,
          .key_size = file->key_size,
          .condition = FILE_ACCESS_IF_UNNUMBERED,
          .id = self->inode->id,
          .attributes.mask = CAIRN_ATTR_FLAGS },
    };
    writes[1].attributes.flags = self->number;
    if (may_write(self, file)) {
        setattr_keep_time(&writes[1].attributes, meta);
    }
    struct cairn_transaction transaction = {
        .checks = &has_no_leftover, .check_count = 1, .writes = writes, .write_count = 2
    };
    op_transact(&self->op, &transaction, numbered);
}

/* --- Removed files */

/* P2. The data does not get the number, because the list may be another file's. */
static void derived_list_reached(struct op *op, struct cairn_result *result)
{
    struct placing *self = OP_STATE(struct placing, op);
    char list[XATTR_KEY_BYTES];
    int status = result->status;
    xattr_key(self->number, list);
    if (status != 0 && status != CAIRN_NOT_FOUND && status != CAIRN_EXISTS) {
        self->placed(op, lock_record_errno(status));
    } else if (self->is_mark_stored) {
        char table[INTERNAL_KEY_BYTES];
        name_table(self, span_of_string(list), table);
        struct cairn_request read = { .verb = CAIRN_GET_META,
                                      .key = table,
                                      .key_size = strlen(table) };
        op_request(op, &read, derived_table_read);
    } else {
        self->inode->has_guessed_number = true;
        set_place(self, list, strlen(list), false);
        op_confirm_lock_place(self, self->placed); /* rather than wait for another file's lock */
    }
}

/* No record is left to yield a ticket, so a user who needs one creates the list. If it exists, the
 * nodes deny that user the table, and the lock fails. */
static void derived_list_read(struct op *op, struct cairn_result *result)
{
    char list[XATTR_KEY_BYTES];
    struct cairn_request reservation = draw_number(OP_STATE(struct placing, op), list);
    if (result->status == CAIRN_DENIED || !cairn_may_write(op->mount->cairn, list, strlen(list))) {
        op_request(op, &reservation, derived_list_reached);
    } else {
        derived_list_reached(op, result);
    }
}

static void place_removed(struct placing *self)
{
    char list[XATTR_KEY_BYTES];
    const struct inode *inode = self->inode;
    uint32_t number = xattr_id(&inode->meta), derived = inode_derive_number(inode->id);
    if (number != 0 && !needs_mark(self, number)) {
        place_by_number(self, number);
    } else if (number != 0 && !self->is_mark_stored) {
        store_mark(self);
    } else if (derived != 0) {
        self->is_number_taken = false; /* most likely by this file */
        xattr_key(derived, list);
        struct cairn_request read = { .verb = CAIRN_GET_META,
                                      .key = list,
                                      .key_size = strlen(list) };
        op_request(&self->op, &read, derived_list_read);
    } else if (inode->was_unnumbered || inode->id == 0) {
        place_by_number(self, 0);
    } else {
        self->placed(&self->op, ENOLCK);
    }
}

/* --- Reading the record */

static void located(struct op *op, int error)
{
    struct placing *self = OP_STATE(struct placing, op);
    if (error == ESTALE) {
        place_removed(self);
    } else if (error != 0) {
        self->placed(op, error);
    } else {
        self->attempts++;
        read_record(op, 0);
    }
}

static void record_read(struct op *op, struct cairn_result *result)
{
    struct placing *self = OP_STATE(struct placing, op);
    struct mount *mount = op->mount;
    struct inode *inode = self->inode;
    struct mapping_target file;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        self->placed(op, data_errno(result->status));
    } else if (result->status != 0 ||
               !locate_is_file(mount, inode, &result->meta, self->attempts)) {
        op_locate(op, &self->locate, inode, located);
    } else if (xattr_id(&result->meta) != 0) {
        inode_note(inode, &result->meta);
        if (!needs_mark(self, xattr_id(&result->meta))) {
            place_by_number(self, xattr_id(&result->meta));
        } else if (self->is_mark_stored) {
            place_marked(self, xattr_id(&result->meta));
        } else {
            store_mark(self);
        }
    } else {
        inode_key(&mount->inodes, inode, &file);
        inode_rebind(&mount->inodes, inode, &result->meta);
        set_place(self, file.key, file.key_size, true);
        if (self->may_give_number) {
            give_number(self, &file, &result->meta);
        } else {
            self->placed(op, 0);
        }
    }
}

static void read_record(struct op *op, int error)
{
    struct placing *self = OP_STATE(struct placing, op);
    struct mapping_target file;
    error =
        self->attempts > ATTEMPTS_MAX ? EBUSY : inode_key(&op->mount->inodes, self->inode, &file);
    if (error != 0) {
        self->placed(op, error);
        return;
    }
    struct cairn_request read = { .verb = CAIRN_GET_META,
                                  .key = file.key,
                                  .key_size = file.key_size };
    op_request(op, &read, record_read);
}

/* Other hosts cannot find the place of a file that has a name here but no record. Any other failure
 * of the commit is for close to report. */
static void committed(struct op *op, int error)
{
    struct placing *self = OP_STATE(struct placing, op);
    if (error != 0 && data_is_unstored(self->data) && data_needs_commit(self->data)) {
        self->placed(op, error);
    } else {
        read_record(op, 0);
    }
}

void op_find_lock_place(struct placing *self, bool may_give_number, op_step placed)
{
    struct data *data = self->data;
    const struct lock_object *held = lockers_object(self->inode);
    bool has_data = data->inode == self->inode;
    uint32_t number = xattr_id(&self->inode->meta);
    self->placed = placed;
    self->attempts = 0;
    self->may_give_number = may_give_number;
    self->is_number_taken = self->is_mark_stored = false;
    if (held != NULL) {
        self->place = *lock_object_place(held);
        placed(&self->op, 0);
    } else if (data_is_local_memory(data)) {
        self->place = (struct lock_place){ .is_local = true };
        snprintf(self->place.table, sizeof self->place.table, "local-%llx",
                 (unsigned long long)self->inode->number);
        placed(&self->op, 0);
    } else if (has_data && data->creation == CREATION_TMPFILE) {
        struct cairn_meta meta = data_show(data);
        if (xattr_id(&meta) != 0 || !may_give_number) {
            place_by_number(self, xattr_id(&meta));
        } else {
            number_tmpfile(self);
        }
    } else if (number != 0 && !needs_mark(self, number)) {
        place_by_number(self, number);
    } else if (has_data &&
               (data_is_unstored(data) || (data->changes.attributes.mask & CAIRN_ATTR_FLAGS))) {
        op_data(&self->op, data, DATA_COMMIT, committed); /* only this host knows the record */
    } else {
        read_record(&self->op, 0);
    }
}
