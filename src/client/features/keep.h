/* What a client may keep of what it has read: see keep.c, and cairn.h for the caller's side. */
#ifndef CLIENT_KEEP_H
#define CLIENT_KEEP_H

#include "client/core.h"

struct core_keep;
struct cairn_listing;

/* As cairn_keep_… in cairn.h. */
int core_keep_open(struct core *core, const struct cairn_keep_events *events, void *arg, uint64_t now_us, struct core_keep **out);
/* Nothing is kept any more, here or elsewhere: nodes hear so with the next step, and writers don't wait. Only core_keep_close may follow. */
void core_keep_end(struct core_keep *keep);
/* NULL allowed. core_close does it, too. */
void core_keep_close(struct core_keep *keep);
uint64_t core_keep_begin(struct core_keep *keep, struct cairn_kept *kept, struct span folder, struct span name, uint64_t now_us);
bool core_keep_came(struct core_keep *keep, struct cairn_kept *kept, uint64_t turn, bool depends_below);
struct cairn_listing *core_keep_list(struct core_keep *keep, struct span folder, uint64_t now_us);
bool core_keep_listed(struct cairn_listing *listing, struct cairn_kept *kept, struct span name, bool depends_below, uint64_t now_us);
void core_keep_list_end(struct cairn_listing *listing);
uint64_t core_keep_left_us(const struct core_keep *keep, const struct cairn_kept *kept, uint64_t now_us);
void core_keep_forget(struct core_keep *keep, struct cairn_kept *kept);
void core_keep_dropped(struct core_keep *keep, uint64_t ticket, uint64_t now_us);
/* So many drops in a folder are stood in a second, before it is left by itself. */
void core_keep_stand(struct core_keep *keep, uint32_t drops_max);
/* Holds the folder no more, for a while. */
void core_keep_leave(struct core_keep *keep, struct span folder, uint64_t now_us);

#endif
