/* Keeps the kernel's pages and sizes in step with the bytes of open files. */
#ifndef FUSE_PAGES_H
#define FUSE_PAGES_H

#include <sys/stat.h>

#include "description.h"

/* The data that the knode's pages and size stand for: that of its descriptions, or else the working
 * copy, which may be NULL. */
struct data *pages_data(const struct knode *knode);
/* Whether the knode has descriptions, and their data is not this one. */
bool pages_are_of_other(const struct knode *knode, const struct data *data);
/* Whether the knode was left behind with an old version (description.c, O2). */
bool pages_are_retired(const struct knode *knode);
/* The description that makes the most use of the knode's pages, or NULL if it has none. */
const struct description *pages_owner(const struct knode *knode);

/* Whether a description may have a writable shared mapping of the knode. */
bool pages_may_be_written(const struct knode *knode);
/* Whether a read-only description can see the knode's pages. */
bool pages_have_reader(const struct knode *knode);

/* For a description that has not joined its knode yet. */
enum description_caching pages_choose_caching(const struct description *description);
/* The kernel is about to take these attributes for the knode. */
void pages_note_attributes(struct knode *knode, const struct stat *attributes);
/* Whether the kernel's size may be larger than the data's. */
bool pages_may_exceed(const struct knode *knode, const struct data *data);
/* Whether the description appends, and its position may therefore be too large. */
bool pages_may_misplace_appends(const struct description *description);

/* P10. An append arrives; any write is applied, and gets its reply. The offsets are the kernel's. */
void pages_begin_append(struct description *description, uint64_t position);
void pages_note_write(struct description *description, uint64_t start, uint64_t end);
void pages_end_write(struct description *description);
/* Whether an open should wait for the visitor's SETATTR. */
bool pages_await_unpin(const struct description *description);
/* The visitor starts, any SETATTR gets its reply, and the visitor has ended. */
void pages_begin_unpin(struct knode *knode);
void pages_note_setattr(struct knode *knode);
void pages_end_unpin(struct knode *knode);
/* A request has arrived whose caller holds the inode's lock, so all earlier writes have returned. */
void pages_note_inode_lock(struct knode *knode);
/* A visit that began at `began_us` has found this size in the kernel. */
void pages_note_peek(struct knode *knode, uint64_t size, uint64_t began_us);
/* Whether a write that leaves the size too large has its reply, but may not have returned. Only that
 * size can show that it has. If a reply lowers it first, a read must wait for up to a second. */
bool pages_await_peek(const struct knode *knode, uint64_t at_us);
/* Whether a write that has no reply yet will leave the kernel's size too large. */
bool pages_await_long_write(const struct knode *knode);

enum pages_size {
    SIZE_FITS,      /* the read can be answered */
    SIZE_DOUBTED,   /* the kernel may not have taken a smaller size yet */
    SIZE_PINNED,    /* writes keep it too large, or may do so */
    SIZE_TOO_LARGE, /* a visit has seen that, and no write can undo a reply that lowers it */
    SIZE_RETRIED,   /* the read must fail; it is a read-ahead, which the kernel repeats by pages */
};

/* Judges the kernel's size for a read of this range into the pages. Ask again while it waits. */
enum pages_size pages_judge_size(const struct description *description, uint64_t start,
                                 uint64_t end, uint64_t arrived_us);
/* Whether zeros are likely if that read is answered without a visit. */
bool pages_would_get_zeros(const struct description *description, uint64_t end,
                           uint64_t arrived_us);

/* The kernel is about to fill the pages with zeros from `size` on. */
void pages_note_padding(struct knode *knode, uint64_t size);
/* Whether a reader could get those zeros if a reply gave the kernel the data's size (P6). */
bool pages_would_show_padding(const struct knode *knode, const struct data *data);
/* Whether the size must be raised, or is being raised, before a reply may show it (P6). */
bool pages_lag(const struct knode *knode, const struct data *data);
/* Whether a reader may still find the bytes that a local truncation has removed (P12). */
bool pages_outlast_cut(const struct knode *knode);
/* Whether this size would make the kernel zero a part of a closed file's pages (P8). */
bool pages_would_be_cut(const struct knode *knode, uint64_t size);
/* Call it before a reply shows this size. Returns whether the kernel must not take it yet (P8). */
bool pages_prepare_size(struct mount *mount, struct knode *knode, uint64_t size);

/* The data is about to move on to another client's version, with the same first bytes. */
void pages_note_foreign_version(struct data *data, uint64_t same_size);
/* The kernel is about to put the data's present bytes of this range into its pages. */
void pages_note_filled(struct knode *knode, const struct data *data, uint64_t start, uint64_t end);

/* The description takes a write lock on these bytes, both included. It may start an invalidation. */
void pages_note_write_lock(const struct description *description, uint64_t first, uint64_t last);
/* Its knode's pages get `bytes` at `start`, and then zeros up to `end`. It may start one too. */
void pages_note_bytes(const struct description *description, uint64_t start, uint64_t end,
                      struct span bytes);
/* data_write for mapped pages. It sets the write's kind (P7, P9), and skips bytes by P11. */
int pages_write_back(const struct knode *knode, struct data *data, struct data_write *write);
/* The description has left its knode. */
void pages_note_close(const struct description *description);

/* Whether raising the size needs a chunk that has not arrived. Wait with op_data_progress then. */
bool pages_await_chunk(const struct knode *knode, struct data *data);
/* Whether a size was left too small because of unstored appends (P5). Wait for one DATA_COMMIT then,
 * and call pages_note_commit, whatever its result. */
bool pages_await_commit(const struct data *data);

/* These nine may start invalidations. */

/* Raises the kernel's size to that of the knode's data, if it may be smaller. */
void pages_raise_size(struct knode *knode, struct data *data);
/* Does the same, and drops the padding even if the size is right. */
void pages_remove_padding(struct knode *knode, struct data *data);
void pages_note_commit(struct data *data);
void pages_note_open(const struct description *description);
/* Brings a retired knode's descriptions back to the loaded working copy. Harmless for any other. */
void pages_rejoin(struct knode *knode, struct data *working);
/* The description has taken a lock, so the pages must be those of its data. */
void pages_note_lock(const struct description *description);
/* The data has changed through a request for `knode`, which may be NULL. `is_applied`: the kernel
 * makes the same change to that knode's pages. */
void pages_note_change(struct data *data, struct knode *knode, bool is_applied);
/* A write that bypasses the pages has changed this range. Its reply must await the pages (P11). */
void pages_note_bypass(struct data *data, uint64_t start, uint64_t end);
/* The data is another version. With `is_extension`, that begins with the old bytes. */
void pages_note_version(struct data *data, bool is_extension);

/* Waits for the inode's invalidations so far. They wait for locked and dirty pages, so this is not
 * for a write that came through the pages, nor for a truncation. */
void op_await_pages(struct op *op, const struct inode *inode, op_step step);
/* Writes the knode's dirty pages back, and removes all pages from its mappings. */
void pages_drop(struct mount *mount, struct knode *knode);

#endif
