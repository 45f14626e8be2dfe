/* Finishing a draft discards the changes in the working copy, so each draft must have a change before
 * it is stored. A change therefore waits for a draft that is being stored, and a draft's commit waits
 * for the changes that are on their way (data.c, I1). */
#include "carry.h"

#include <errno.h>

/* The newest unfinished draft that is older than `serial`, or NULL. */
static struct data *draft_before(const struct inode *inode, uint64_t serial)
{
    struct data *draft = inode->copies;
    while (draft != NULL && (draft->serial >= serial || !data_is_dirty(draft))) {
        draft = draft->next_copy;
    }
    return draft;
}

/* Accepts NULL. */
static void use_draft(struct carry *carry, struct data *draft)
{
    struct data *old = carry->draft;
    carry->draft = draft != NULL ? data_ref(draft) : NULL;
    data_close(old);
}

bool carry_has_drafts(const struct data *data)
{
    return data->role == DATA_WORKING_COPY && draft_before(data->inode, UINT64_MAX) != NULL;
}

int carry_begin(struct carry *carry, struct op *op, struct data *data, op_step step)
{
    use_draft(carry, NULL);
    if (carry->working != NULL || !carry_has_drafts(data)) {
        return 0;
    }
    for (struct data *draft = data->inode->copies; draft != NULL; draft = draft->next_copy) {
        if (draft->task != NULL) {
            use_draft(carry, draft);
            op_data_progress(op, draft, step);
            return EAGAIN;
        }
    }
    carry->working = data_ref(data);
    carry->serial = UINT64_MAX;
    data->carries++;
    return 0;
}

int carry_finish(struct carry *carry, struct op *op, const struct label *label, carry_change change,
                 op_step step)
{
    int error = 0;
    for (struct data *draft;
         error == 0 && carry->working != NULL &&
         (draft = draft_before(carry->working->inode, carry->serial)) != NULL;) {
        bool is_again = draft == carry->draft;
        use_draft(carry, draft);
        error = change(op, draft, is_again);
        data_note_label(draft, label);
        if (error == EAGAIN) {
            op_data_progress(op, draft, step);
            return EAGAIN;
        }
        carry->serial = draft->serial;
    }
    carry_end(carry);
    return error;
}

void carry_end(struct carry *carry)
{
    struct data *working = carry->working;
    carry->working = NULL;
    use_draft(carry, NULL);
    if (working != NULL) {
        working->carries--;
        data_dispatch_all(working->inode);
        data_close(working);
    }
}
