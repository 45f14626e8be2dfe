/* What data.c, data_read.c and data_commit.c share; nobody else includes it. */
#ifndef FUSE_DATA_CORE_H
#define FUSE_DATA_CORE_H

#include "data.h"

/* --- data.c */

/* Makes room for so many bytes. 0 or an errno. */
int data_reserve(struct data *data, size_t size);
/* Makes room in the pool: what is clean can be read again, what nobody can read again goes last. */
bool data_make_room(struct data *wanted, size_t more);
void data_drop_bytes(struct data *data);
/* The draft is stored, or will never be. */
void data_end_draft(struct data *data);
/* Takes over the value of a GET, as what the cluster has. 0 or an errno. */
int data_adopt(struct data *data, struct cairn_result *result);
/* True when the value is what this file's handles have seen, or begins with it. */
bool data_is_continued(const struct data *data, const struct cairn_result *result);
/* True when the value is the one that the changes rest on. */
bool data_is_base(const struct data *data, const struct cairn_result *result);

/* What fails to be written to a replacement leaves it torn, until the same place is written. Returns the error. */
int data_refuse_write(struct data *data, size_t offset, size_t size, int error);

/* One request at a time; `done` sets the state back and ends with data_end_request. */
void data_submit(struct data *data, const struct cairn_request *request, enum data_state state,
                 cairn_done done);
void data_end_request(struct data *data);
/* Answers the first in the queue. */
void data_finish_first(struct data *data, int error);

/* --- data_large.c */

/* Takes over what a GET found: 0 or an errno. */
int data_adopt_large(struct data *data, const struct cairn_result *result);
/* Its bytes are going to be more than is kept whole. 0 or an errno. */
int data_make_large(struct data *data);
/* Whether the value is one of CAIRN_CONTENT_…, at least. Small ones are compared by others. */
int data_compare_large(const struct data *data, const struct cairn_result *result);
/* Puts what was written behind base_size behind the value that another client has stored. EAGAIN: it goes on by itself, and then commits. */
int data_rebase_large(struct data *data, const struct cairn_result *result);

/* --- data_grown.c */

/* result->status says if it couldn't be found out. */
typedef void (*data_compared)(void *arg, struct cairn_result *result, bool is_continued);
/* As data_is_continued, also where only the value is large. Calls back, perhaps before it returns; meanwhile it counts as the request under way. */
void data_compare_grown(struct data *data, struct cairn_result *result, data_compared done,
                        void *arg);

/* --- data_read.c */
void data_start_load(struct data *data);
void data_start_check(struct data *data);

/* --- data_commit.c */
void data_start_commit(struct data *data);

/* --- data_claimed.c */

/* Another client is giving the file another name. */
bool data_is_moving(const struct cairn_meta *meta);
/* False when the record is nobody's. Else the commit under way goes on with `again`, soon; for the end of a
 * request, instead of another one. */
bool data_wait_for_mover(struct data *data, const struct cairn_meta *meta,
                         void (*again)(struct data *data));

/* --- landed.c */

/* After a new file was stored: false, or data_commit_landed follows when it is known whether its folder still is there. */
bool data_look_for_folder(struct data *data, const struct cairn_meta *stored);
/* data_commit.c: ends the commit; the file isn't there any more if its folder wasn't. */
void data_commit_landed(struct data *data, bool is_there);

/* --- data_held.c */

/* False when the file's name isn't being changed here. Else whoever is first in the queue has to wait. */
bool data_hold_back(struct data *data);

/* --- data_moved.c */

/* It is of a file with several names (hard_links.h). */
bool data_is_content(const struct data *data);
/* Looks whether the file has another name by now, and takes its key if so. there: what stands under the
 * old one; NULL: nothing. error: 0, ENOENT when it has none, or that of the search. */
void data_find_moved(struct data *data, const struct cairn_meta *there,
                     void (*done)(struct data *data, int error));

#endif
