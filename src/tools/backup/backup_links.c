/* See backup_links.h. The shared records are adjacent and sort before most keys, but not before
 * all, so the backup is read in two passes. The index takes 48 bytes for each shared record. */
#include "tools/backup/backup_links.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "client/files/names.h"
#include "fsformat/xattr_list.h"

static void add(struct backup_contents *contents, uint64_t number, const struct backup_walk *walk)
{
    if ((contents->count & (contents->count - 1)) == 0) { /* 0, 1, 2, 4, … */
        size_t capacity = contents->count ? 2 * contents->count : 1;
        contents->items = mem_realloc(contents->items, capacity * sizeof *contents->items);
    }
    contents->items[contents->count++] =
        (struct backup_content){ .number = number, .mark = backup_walk_mark(walk) };
}

static int compare(const void *left, const void *right)
{
    const struct backup_content *a = left, *b = right;
    return (a->number > b->number) - (a->number < b->number);
}

static struct backup_content *find(const struct backup_contents *contents, uint64_t number)
{
    const struct backup_content wanted = { .number = number };
    return contents->count > 0 ? bsearch(&wanted, contents->items, contents->count,
                                         sizeof *contents->items, compare)
                               : NULL;
}

/* Returns the id in a key made by xattr_key, or 0 for any other key. */
static uint32_t read_id(struct span key)
{
    static const char directory[] = XATTRS_FOLDER "/";
    enum { PREFIX_BYTES = sizeof directory - 1, DIGITS = 8 };
    char digits[DIGITS + 1] = "";
    if (key.size != PREFIX_BYTES + DIGITS + 1 || !span_has_prefix(key, span_of_string(directory)) ||
        key.data[key.size - 1] != '/') {
        return 0;
    }
    memcpy(digits, key.data + PREFIX_BYTES, DIGITS);
    return strspn(digits, "0123456789abcdef") == DIGITS ? (uint32_t)strtoul(digits, NULL, 16) : 0;
}

/* Both kinds of records sort by their number, so the two arrays come out sorted. */
static int find_contents(struct backup_links *links, struct err *err)
{
    struct span last = span_of_string(XATTRS_FOLDER "/");
    struct layer_record record;
    int got;
    while ((got = backup_walk_next(&links->walk, &record, err)) == 1) {
        uint64_t number = name_read_number(record.key);
        uint32_t id = read_id(record.key);
        if (number != 0) {
            add(&links->files, number, &links->walk);
        } else if (id != 0) {
            add(&links->xattrs, id, &links->walk);
        } else if (span_compare(record.key, last) > 0 && !span_has_prefix(record.key, last)) {
            break;
        }
    }
    return got < 0 ? got : 0;
}

static int count_names(struct backup_links *links, const struct backup_set *set, struct span prefix,
                       struct err *err)
{
    struct layer_record record;
    int got;
    while ((got = backup_walk_next(&links->walk, &record, err)) == 1) {
        if (record.kind != LAYER_NAME) {
            continue;
        }
        struct backup_content *content = backup_links_find(links, &record.meta);
        if (!content && set->damage) {
            continue;
        }
        if (!content) {
            return err_set(err, ERR_CORRUPT,
                           "%s is damaged: it lacks the content of the hard link %.*s",
                           set->directory, (int)(record.key.size < 100 ? record.key.size : 100),
                           (const char *)record.key.data);
        }
        content->names += span_has_prefix(record.key, prefix);
    }
    return got;
}

int backup_links_open(struct backup_links *links, const struct backup_set *set, size_t last,
                      struct span prefix, struct err *err)
{
    *links = (struct backup_links){ 0 };
    int code = backup_walk_open(&links->walk, set, last, err);
    code = code ? code : find_contents(links, err);
    if (code == 0) {
        backup_walk_fini(&links->walk);
        code = backup_walk_open(&links->walk, set, last, err);
    }
    return code ? code : count_names(links, set, prefix, err);
}

struct backup_content *backup_links_find(const struct backup_links *links,
                                         const struct cairn_meta *name)
{
    return find(&links->files, name_number(name));
}

struct backup_content *backup_links_find_xattrs(const struct backup_links *links, uint32_t id)
{
    return id ? find(&links->xattrs, id) : NULL;
}

int backup_links_read(struct backup_links *links, const struct backup_content *content,
                      struct layer_record *record, struct buf *value, struct err *err)
{
    int code = backup_walk_return(&links->walk, &content->mark, record, err);
    if (code == 0 && record->meta.size > CAIRN_VALUE_BYTES_MAX) {
        return err_set(err, ERR_CORRUPT, "%s is damaged: a file's extended attributes are too large",
                       links->walk.readers[content->mark.layer].keys.path);
    }
    return code ? code : backup_walk_value(&links->walk, record, value, err);
}

static void free_contents(struct backup_contents *contents)
{
    for (size_t i = 0; i < contents->count; i++) {
        backup_mark_fini(&contents->items[i].mark);
    }
    mem_free(contents->items);
}

void backup_links_fini(struct backup_links *links)
{
    backup_walk_fini(&links->walk);
    free_contents(&links->files);
    free_contents(&links->xattrs);
    *links = (struct backup_links){ 0 };
}
