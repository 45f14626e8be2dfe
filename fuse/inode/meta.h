/* What the metadata of a record means for a file. All but meta_describe_change are pure. */
#ifndef FUSE_RECORD_H
#define FUSE_RECORD_H

#include <stdbool.h>
#include <stdint.h>

#include "client/cairn.h"
#include "fsformat/mapping.h"

enum {
    META_RIGHTS = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID,
    META_KEPT_BY_PUT = META_RIGHTS | CAIRN_ATTR_FLAGS, /* unless the put sets them */
};

/* Whether the record is a directory's marker. */
bool key_is_marker(const struct cairn_meta *meta);
/* S_IFLNK, S_IFIFO, S_IFSOCK, S_IFCHR or S_IFBLK; 0 for anything else. */
uint32_t meta_type(const struct cairn_meta *meta);
/* Whether such a type is that of a device, whose record has the device number as its value. */
bool type_is_device(uint32_t type);
/* Microseconds since 1970; earlier times are negative when read as int64_t. */
uint64_t meta_mtime_us(const struct cairn_meta *meta);
uint64_t meta_ctime_us(const struct cairn_meta *meta);
/* A mount whose rename of a directory keeps failing asks the others to stay out for a moment. It
 * stores meta_yield_mark as the time of the markers and of busy files. So does a mount whose appends
 * to a file keep losing. A mark counts for three seconds. */
uint64_t meta_yield_mark(const struct cairn_meta *meta);
bool meta_asks_to_yield(const struct cairn_meta *meta, uint64_t wall_us);
/* Whether no mount has written the key. Such a key has a new derived id after each write. */
bool meta_is_plain(const struct cairn_meta *meta);
/* Whether type, mode, owner and group are equal. */
bool meta_has_same_rights(const struct cairn_meta *a, const struct cairn_meta *b);
/* Whether a program set a directory's time between two versions of its marker, as tar does. */
bool meta_sets_time(const struct cairn_meta *before, const struct cairn_meta *after);
/* The device number in the value of a device's record. */
uint64_t meta_device(const void *value, size_t size);

enum meta_change { META_SAME, META_APPENDED, META_EDITED, META_REWRITTEN };
/* What happened to the bytes of one file between two of its records (base/stamp.h). A shorter file
 * is rewritten. Without stamps, so is one with another size or modification time. The caller
 * compares the file ids. A `before` of NULL is an absent file: the result is META_APPENDED if
 * appends alone have created and changed the file, and otherwise META_REWRITTEN. */
enum meta_change meta_change_since(const struct cairn_meta *before, const struct cairn_meta *after);
/* Whether the last put was an append. */
bool meta_is_log(const struct cairn_meta *meta);
/* Whether a mount stored the file before its writer closed it. */
bool meta_is_unfinished(const struct cairn_meta *meta);
/* Adds the stamp to the attributes of a PUT or patch, or with META_SAME also of a SETATTR. Call it
 * after the other attributes are set. `before` is the record on whose version the write is
 * conditional. Below feature level 19 it adds nothing. If `before` is NULL:
 *
 *   META_SAME       is a SETATTR that sets or clears only the mark
 *   META_APPENDED   is a PUT with CAIRN_IF_ABSENT
 *   the others      count as a rewrite */
void meta_describe_change(struct cairn *cairn, struct cairn_attributes *attributes,
                          const struct cairn_meta *before, enum meta_change change,
                          bool is_unfinished);

enum { META_XATTR_BYTES = sizeof "18446744073709551615" };
/* Whether an extended attribute's name is one of "user.cairn.*", which describe the record. */
bool meta_is_xattr(const char *name);
/* Writes the value of such an attribute and returns its size, or 0 if the record lacks it. */
size_t meta_format_xattr(const struct cairn_meta *meta, const char *name,
                         char out[META_XATTR_BYTES]);

/* Copies the attributes that `from` sets, and the stamp that it states. So a record's attributes,
 * merged with those of a write that meta_describe_change has filled in, are what the nodes store. */
void data_merge_attributes(struct cairn_attributes *to, const struct cairn_attributes *from);
/* Adds the modification time to a SETATTR if the write would otherwise move it, which happens when
 * the record says "the time of the last write". Returns whether it did. */
bool setattr_keep_time(struct cairn_attributes *attributes, const struct cairn_meta *meta);

/* Whether this is a hard link's own record, which only points to the linked inode. */
bool meta_is_name(const struct cairn_meta *meta);
/* The linked inode's meta_type. */
uint32_t name_type(const struct cairn_meta *name);
/* The linked inode's path: "//" and its number, which no name leads to. */
void name_path(const struct cairn_meta *name, struct mapping_path *out);

#endif
