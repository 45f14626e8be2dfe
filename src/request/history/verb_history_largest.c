/* Finds the keys with the most history in each listed rule, on the coordinator.
 *
 * It surveys the partitions one after another, so the parts of one key's sum arrive in a row. The
 * survey reads history's indexes, which are in the order of keys. Each rule has one place more than
 * it reports. A new key replaces the smallest, so it can grow there. */
#include <stdlib.h>

#include "request/history/verb_history_private.h"

enum { LARGEST_MAX = 100, LARGEST_ALL_MAX = 4096 /* in all rules together */ };

static size_t count_wanted(const struct history_request *history)
{
    size_t count = history->asked->largest_count,
           share = LARGEST_ALL_MAX / history->listed->n_rules;
    count = count < LARGEST_MAX ? count : LARGEST_MAX;
    return count < share ? count : share;
}

static bool may_list(const struct history_request *history, struct span key)
{
    const struct rights *rights = request_owner(history->request)->access.rights;
    const struct rights_user *user =
        rights && !history->asked->is_admin ? rights_find_name(rights, history->asked->user) : NULL;
    return history->asked->is_admin || (user && rights_list(user, key));
}

/* Returns the rule's place for the key, or NULL if out of memory. */
static KeyUsage *find_place(struct history_request *history, HistoryRule *rule, struct span key)
{
    size_t capacity = count_wanted(history) + 1;
    KeyUsage *place = NULL;
    for (size_t i = 0; i < rule->n_largest; i++) {
        if (span_equal(span_of_field(rule->largest[i]->key), key)) {
            return rule->largest[i];
        }
        place = !place || rule->largest[i]->bytes < place->bytes ? rule->largest[i] : place;
    }
    if (!rule->largest) {
        rule->largest = (KeyUsage **)request_try_alloc(history->request, capacity * sizeof(void *));
    }
    if (rule->largest && rule->n_largest < capacity) {
        place = request_try_alloc(history->request, sizeof *place + LIMIT_KEY_BYTES);
        rule->largest[rule->n_largest] = place;
        rule->n_largest += place != NULL;
    }
    if (place) {
        cairn__v1__key_usage__init(place);
        place->key = (ProtobufCBinaryData){ key.size, memcpy(place + 1, key.data, key.size) };
    }
    return place;
}

/* Returns false if out of memory. */
static bool add_usage(struct history_request *history, const KeyUsage *usage)
{
    struct span key = span_of_field(usage->key);
    if (key.size > LIMIT_KEY_BYTES || usage->prefix_size > key.size || !may_list(history, key)) {
        return true;
    }
    for (size_t i = 0; i < history->listed->n_rules; i++) {
        HistoryRule *rule = history->listed->rules[i];
        if (span_equal(span_of_field(rule->prefix), span_of(key.data, usage->prefix_size))) {
            KeyUsage *place = find_place(history, rule, key);
            if (!place) {
                return false;
            }
            place->bytes += usage->bytes;
            place->changes += usage->changes;
        }
    }
    return true;
}

static int compare_usages(const void *a, const void *b)
{
    const KeyUsage *left = *(KeyUsage *const *)a, *right = *(KeyUsage *const *)b;
    return left->bytes != right->bytes
               ? (left->bytes < right->bytes) - (left->bytes > right->bytes)
               : span_compare(span_of_field(left->key), span_of_field(right->key));
}

static void heard(struct pager *pager, const StepResponse *answer)
{
    struct history_request *history = container_of(pager, struct history_request, pager);
    bool is_whole = answer != NULL;
    for (size_t i = 0; is_whole && i < answer->n_usages; i++) {
        is_whole = add_usage(history, answer->usages[i]);
    }
    if (is_whole && pager_turn(pager, answer)) {
        pager_send(pager);
        return;
    }
    size_t count = count_wanted(history);
    for (size_t i = 0; i < history->listed->n_rules; i++) {
        HistoryRule *rule = history->listed->rules[i];
        if (rule->n_largest > 1) {
            qsort((void *)rule->largest, rule->n_largest, sizeof(void *), compare_usages);
        }
        rule->n_largest = rule->n_largest < count ? rule->n_largest : count;
        rule->is_largest_partial = !is_whole;
    }
    history_answer_listed(history);
}

void history_find_largest(struct history_request *history)
{
    struct request *request = history->request;
    uint64_t now_us = env_now_us(request->host->env),
             asked_us = history->asked->search_ms * 1000ull;
    uint64_t half_us = request->deadline_us > now_us ? (request->deadline_us - now_us) / 2 : 0;
    history->pager = (struct pager){
        .requests = request_owner(request),
        .heard = heard,
        .message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT,
        .until_us = now_us + (asked_us != 0 && asked_us < half_us ? asked_us : half_us),
    };
    history->pager.message.step = HISTORY_STEP(KEYS);
    pager_rewind(&history->pager);
    pager_send(&history->pager);
}
