/* The programs of the workload `names` that open files.
 *
 * Every file that is written has a new value, and a size that no other value has:
 *
 *   offset size
 *        0    4 the value
 *        4    4 the value again; an edit in place adds EDITED
 *        8    … a pattern that depends on the value
 *
 * An edit derives all that it changes from the file that it opened. So an edit that reaches
 * another file leaves contents, a size or a mode that no file should have. */
#include "sim/mount/names.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { HEAD_BYTES = 8, EDITED = 1 << 16, STORED_AFTER_US = 4500 * 1000 };

size_t names_size_of(const struct names *names, uint16_t value)
{
    return value == NAMES_EMPTY ? 0 : names->base_bytes + value;
}

static mode_t edited_mode(uint16_t value)
{
    return 0700 | value % 64;
}

static void fill(const struct names *names, uint16_t value, uint8_t *out)
{
    put_u32(out, value);
    put_u32(out + 4, value);
    for (size_t i = HEAD_BYTES; i < names_size_of(names, value); i++) {
        out[i] = (uint8_t)(value * 31 + i) | 1;
    }
}

uint16_t names_make(struct names *names, uint8_t *out)
{
    uint16_t value = names->next_value++;
    fill(names, value, out);
    return value;
}

static uint16_t value_of_size(const struct names *names, off_t size)
{
    off_t value = size - names->base_bytes;
    return size == 0                                                 ? NAMES_EMPTY
           : value >= NAMES_FIRST_VALUE && value < names->next_value ? (uint16_t)value
                                                                     : 0;
}

uint16_t names_value_of_attr(struct visit *visit, const struct stat *attr)
{
    if (S_ISDIR(attr->st_mode)) {
        return visit->kind == GROUP_TOP ? (uint16_t)(attr->st_gid - NAMES_FIRST_GID) : NAMES_EMPTY;
    }
    if (S_ISLNK(attr->st_mode)) {
        return (uint16_t)attr->st_size;
    }
    uint16_t value = value_of_size(visit->names, attr->st_size);
    mode_t mode = attr->st_mode & 07777;
    if (value == 0 || (mode != 0644 && mode != edited_mode(value))) {
        run_fail(visit->names->run, "attributes of no file: size %ld and mode %o for pid %d",
                 attr->st_size, mode, visit->actor->process.pid);
        return 0;
    }
    return value;
}

uint16_t names_value_of_bytes(struct visit *visit, const uint8_t *bytes, int size)
{
    uint16_t value = value_of_size(visit->names, size);
    uint8_t expected[VFS_FILE_BYTES];
    if (visit_meets_rewrite(visit)) {
        return NAMES_EMPTY; /* it is not recorded */
    }
    if (value >= NAMES_FIRST_VALUE) {
        fill(visit->names, value, expected);
        put_u32(expected + 4, value | (get_u32(bytes + 4) & EDITED));
    }
    if (value == 0 || memcmp(bytes, expected, (size_t)size) != 0) {
        run_fail(visit->names->run,
                 "contents of no file: pid %d read the size of value %u, the head of %u and the "
                 "edit of %u",
                 visit->actor->process.pid, value, size >= HEAD_BYTES ? get_u32(bytes) : 0,
                 size >= HEAD_BYTES ? get_u32(bytes + 4) % EDITED : 0);
        return 0;
    }
    return value;
}

/* --- Reading */

/* A reader keeps the version that it opened, whatever happens to the name. */
static void read_again(struct visit *visit, struct vfs_file *file, uint16_t value)
{
    uint8_t bytes[VFS_FILE_BYTES];
    actor_pause(visit->actor);
    actor_pause(visit->actor);
    int size = actor_read_all(file, bytes);
    if (!actor_expect(visit->actor, size, "a read of an open file")) {
        return;
    }
    uint16_t now = names_value_of_bytes(visit, bytes, size);
    if (now != value) {
        run_fail(visit->names->run, "a descriptor reached another file: pid %d read %u, then %u",
                 visit->actor->process.pid, value, now);
    }
}

static void sometimes_read_again(struct visit *visit, struct vfs_file *file, uint16_t value)
{
    if (visit->kind == GROUP_SPOOL && random_one_in(&visit->actor->random, 5)) {
        read_again(visit, file, value);
    }
}

/* A mount that takes an open file for removed stores nothing that is written to it. */
static void count_names(struct visit *visit, struct vfs_file *file, uint16_t value)
{
    struct stat attr;
    actor_pause(visit->actor);
    visit_begin(visit, false);
    if (actor_expect(visit->actor, vfs_fstat(file, &attr), "fstat") && attr.st_nlink == 0) {
        visit_record(visit, 0, ORDER_NOWHERE, visit->name, 0, value);
    }
}

static void read_and_then(struct visit *visit,
                          void (*then)(struct visit *visit, struct vfs_file *file, uint16_t value))
{
    struct actor *actor = visit->actor;
    char path[RUN_PATH_BYTES];
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    visit_begin(visit, false);
    int result = vfs_open(&actor->process, visit_path(visit, visit->name, path), O_RDONLY, &file);
    if (!visit_arrive(visit, result)) {
        return;
    }
    if (result != 0) {
        visit_record_read(visit, result, 0);
        return;
    }
    int size = actor_read_all(file, bytes);
    if (actor_expect(actor, size, "a read of an open file")) {
        uint16_t value = names_value_of_bytes(visit, bytes, size);
        visit_record_read(visit, 0, value);
        then(visit, file, value);
    }
    actor_expect(actor, vfs_close(file), "closing a reader");
}

void visit_read(struct visit *visit)
{
    read_and_then(visit, sometimes_read_again);
}

void visit_hold(struct visit *visit)
{
    read_and_then(visit, count_names);
}

/* A symbolic link's value is the length of its target. */
void visit_readlink(struct visit *visit)
{
    char path[RUN_PATH_BYTES];
    visit_begin(visit, false);
    int result = vfs_readlink(&visit->actor->process, visit_path(visit, visit->name, path));
    if (visit_arrive(visit, result)) {
        visit_record_read(visit, result, (uint16_t)result);
    }
}

/* --- Editing through a descriptor, while others replace, move and remove the file */

static int learn_value(struct visit *visit, struct vfs_file *file, int flags, uint16_t *value)
{
    uint8_t bytes[VFS_FILE_BYTES];
    struct stat attr;
    int result = flags == O_RDWR ? actor_read_all(file, bytes) : vfs_fstat(file, &attr);
    if (result >= 0) {
        *value = flags == O_RDWR ? names_value_of_bytes(visit, bytes, result)
                                 : names_value_of_attr(visit, &attr);
    }
    return result;
}

static int edit(struct visit *visit, struct vfs_file *file, uint16_t value)
{
    uint8_t field[4];
    put_u32(field, value | EDITED);
    switch (random_below(&visit->actor->random, 4)) {
    case 0:
        return vfs_fchmod(file, edited_mode(value));
    case 1:
        return vfs_ftruncate(file, (off_t)names_size_of(visit->names, value));
    default:
        return vfs_pwrite(file, field, sizeof field, 4);
    }
}

void visit_edit(struct visit *visit)
{
    struct actor *actor = visit->actor;
    char path[RUN_PATH_BYTES];
    struct vfs_file *file;
    int flags = random_one_in(&actor->random, 2) ? O_RDWR : O_WRONLY;
    visit_begin(visit, true);
    int result = vfs_open(&actor->process, visit_path(visit, visit->name, path), flags, &file);
    bool has_arrived = visit_arrive(visit, result);
    if (has_arrived && result != 0) {
        visit_record_read(visit, result, 0);
    } else if (has_arrived) {
        uint16_t value = 0;
        result = learn_value(visit, file, flags, &value);
        if (result >= 0) {
            visit_record_read(visit, 0, value);
            actor_pause(actor);
            actor_pause(actor);
            result = edit(visit, file, value);
        }
        int closed = vfs_close(file);
        result = result < 0 ? result : closed;
        visit_refused(visit, result, "an edit");
    }
    visit_end(visit, result);
}

/* --- Writing */

static int make_temporary(struct visit *visit, const char *path, uint16_t value, uint8_t *bytes)
{
    struct actor *actor = visit->actor;
    if (visit->kind == GROUP_SYMLINK) {
        memset(bytes, 'x', value);
        bytes[value] = 0;
        return vfs_symlink(&actor->process, (const char *)bytes, path);
    }
    int flags = O_WRONLY | O_CREAT | (random_one_in(&actor->random, 2) ? O_EXCL : O_TRUNC);
    return actor_write_file(actor, path, flags, bytes, names_size_of(visit->names, value));
}

/* Writes a temporary file and renames it. A path through /top may lead to two directories in two
 * calls, so the temporary file is then made elsewhere. */
void visit_replace(struct visit *visit)
{
    struct actor *actor = visit->actor;
    struct vfs_process *process = &actor->process;
    char temporary[2 * RUN_PATH_BYTES], path[RUN_PATH_BYTES];
    uint8_t bytes[VFS_FILE_BYTES];
    bool is_beside = visit->top_name < 0 && !random_one_in(&actor->random, 4);
    snprintf(temporary, sizeof temporary, "%st%d-%u", is_beside ? visit->base : "/tmp/",
             process->pid, actor->serial++);
    uint16_t value = names_make(visit->names, bytes);
    visit_begin(visit, false);
    int result = make_temporary(visit, temporary, value, bytes);
    if (result != 0) {
        visit_refused(visit, result, "writing a temporary file");
        return;
    }
    bool keeps = random_one_in(&actor->random, 4);
    visit_begin(visit, true);
    result = vfs_rename(process, temporary, visit_path(visit, visit->name, path),
                        keeps ? RENAME_NOREPLACE : 0);
    if (!visit_arrive(visit, result)) {
        /* the path led nowhere */
    } else if (result == 0 || run_is_outage(result)) {
        visit_record(visit, result, keeps ? ORDER_CREATE : ORDER_PUT, visit->name, 0, value);
    } else if (result == -EEXIST && keeps) {
        visit_record(visit, 0, ORDER_EXISTS, visit->name, 0, 0);
    } else {
        visit_refused(visit, result, "renaming a temporary file");
    }
    visit_end(visit, result);
    if (result != 0 && !run_is_outage(result)) {
        result = vfs_unlink(process, temporary);
        if (result == -ENOENT) {
            run_fail(actor->run, "an acknowledged file is lost: %s", temporary);
        }
    }
}

static uint64_t *rewritten_us(const struct visit *visit)
{
    return &visit_group(visit)->rewritten_us[visit->actor->machine - visit->names->run->machines];
}

bool visit_meets_rewrite(const struct visit *visit)
{
    return visit->kind == GROUP_REWRITE && visit->actor->machine && visit_group(visit) &&
           *rewritten_us(visit) >= visit->began_us;
}

/* Other hosts see the truncation by itself only if the call fails or takes five seconds. The write
 * then counts as an edit. It is made in one piece, so that every stored version has a value. */
void visit_overwrite(struct visit *visit)
{
    struct run *run = visit->names->run;
    char path[RUN_PATH_BYTES];
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    visit_begin(visit, false);
    if (visit_meets_rewrite(visit) ||
        visit_group(visit)->truncating[visit->actor->machine - run->machines] > 0) {
        return;
    }
    uint16_t value = names_make(visit->names, bytes);
    visit_begin(visit, true);
    *rewritten_us(visit) = UINT64_MAX;
    int result = vfs_open(&visit->actor->process, visit_path(visit, visit->name, path),
                          O_WRONLY | O_CREAT | O_TRUNC, &file);
    if (result == 0) {
        actor_pause(visit->actor);
        result = vfs_write(file, bytes, names_size_of(visit->names, value));
        actor_pause(visit->actor);
        int closed = vfs_close(file);
        result = result < 0 ? result : closed;
    }
    *rewritten_us(visit) = run_now_us(run);
    visit->names->unstored_on[value] = run_is_outage(result) ? visit->actor->machine : NULL;
    bool is_slow = run_now_us(run) - visit->began_us > STORED_AFTER_US;
    if (is_slow || run_is_outage(result)) {
        visit_record(visit, -EIO, ORDER_PUT, visit->name, 0, NAMES_EMPTY);
    }
    if (is_slow && result == -ESTALE) {
        visit_refused(visit, result, "overwriting a file");
    } else if (actor_expect(visit->actor, result, "overwriting a file") || run_is_outage(result)) {
        visit_record(visit, result, ORDER_PUT, visit->name, 0, value);
    }
    visit_end(visit, result);
}
