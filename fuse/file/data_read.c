/* Which version an open file shows.
 *
 * The first who opens a file reads its value. Whoever opens it next, or asks for its attributes,
 * finds out whether that is still the newest (one question, without the value). What a newer value
 * means depends on who has the file open in this mount:
 *
 *   readers only   They keep the bytes that they have: nobody gets the beginning of one version and
 *                  the end of another. A value that begins with these bytes is the same file, to
 *                  which something was appended, and is followed, as tail -f expects. Any other is
 *                  another file under the same name: theirs is followed to its new one, if it was
 *                  renamed as logs are, so that they get its last lines; else it goes on without a name.
 *   writers, too   They share the file with other clients: the newest value takes the place of what
 *                  is clean here. What isn't clean meets it in the commit.
 */
#include "data_core.h"

#include <errno.h>

static void searched(struct data *data, int error)
{
    data->state = DATA_IDLE;
    if (error == ENOENT && data_is_held(data)) {
        data_leave(data);
        data_finish_first(data, ESTALE);
    } else if (error != 0 && error != ENOENT) {
        data_finish_first(data, error);
    }
    /* Else what was asked for is asked of the new name, or of the old one, which is somebody's here now. */
    data_end_request(data);
}

/* The key is gone, or another file's; readers keep what they have. */
static void lose_name(struct data *data, const struct cairn_meta *there)
{
    if (data_is_held(data) && data->base_size > 0) {
        data->state = DATA_LOADING;
        data_find_moved(data_ref(data), there, searched);
        return;
    }
    if (data_is_held(data)) {
        data_leave(data);
    }
    data_finish_first(data, ESTALE);
}

/* A renamed file keeps its time, and so its record names one; what was written in place has none. */
static bool is_overtaken(const struct data *data, const struct cairn_result *result)
{
    const struct cairn_attributes *theirs = &result->meta.attributes;
    return data->is_unwritten && result->meta.version != data->base_version &&
           result->value_size > 0 && (theirs->mask & CAIRN_ATTR_MTIME) && theirs->mtime_us != 0;
}

/* A symbolic link or the like has taken the file's place: its value is no content. */
static bool is_gone(const struct cairn_result *result)
{
    return result->status == CAIRN_NOT_FOUND ||
           (result->status == 0 && meta_type(&result->meta) != 0);
}

static void load_compared(void *arg, struct cairn_result *result, bool is_continued)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (data->is_loaded && (data->change != DATA_CLEAN || data->is_local || data->is_created)) {
        /* Replaced or cut off meanwhile: what was read is of no interest. */
    } else if (is_gone(result)) {
        lose_name(data, NULL);
    } else if (result->status != 0) {
        data_finish_first(data, data_errno(result->status));
    } else if (data_is_held(data) && !is_continued) {
        lose_name(data, &result->meta);
    } else if (!data_make_room(data, result->value_size)) {
        data_finish_first(data, ENOMEM);
    } else {
        data->is_overtaken |= is_overtaken(data, result);
        /* What was just read is the newest that this waiter can ask for. */
        data_finish_first(data, data_adopt(data, result));
    }
    data_end_request(data);
}

static void load_done(void *arg, struct cairn_result *result)
{
    if (result->status == 0 && data_is_held(arg)) {
        data_compare_grown(arg, result, load_compared, arg);
    } else {
        load_compared(arg, result, true);
    }
}

void data_start_load(struct data *data)
{
    struct cairn_request request = { .verb = CAIRN_GET, .attributes.form = CAIRN_LARGE };
    data_submit(data, &request, DATA_LOADING, load_done);
}

static void check_done(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (data->change != DATA_CLEAN || data->is_local || data->is_created) {
        data_finish_first(data, 0);
    } else if (is_gone(result)) {
        lose_name(data, NULL);
    } else if (result->status != 0) {
        data_finish_first(data, data_errno(result->status));
    } else if (data->is_loaded && result->meta.version == data->base_version) {
        data->meta = result->meta;
        data->has_meta = true;
        data->is_outdated = false;
        data_finish_first(data, 0);
    } else {
        data_start_load(data);
    }
    data_end_request(data);
}

void data_start_check(struct data *data)
{
    data_submit(data, &(struct cairn_request){ .verb = CAIRN_GET_META }, DATA_CHECKING, check_done);
}
