/* The table of directory renames that have not committed. See reservations.h. */
#include "request/txn/reservations.h"

#include "base/batch_note.h"
#include "base/check.h"

_Static_assert(RESERVATION_FORGET_US > RESERVATION_US + RESERVATION_PAUSE_US, "V3");

static struct span from_of(const struct reservation *entry)
{
    return span_of(entry->from, entry->from_size);
}

static struct span to_of(const struct reservation *entry)
{
    return span_of(entry->to, entry->to_size);
}

static bool covers(const struct reservation *entry, struct span key)
{
    return span_has_prefix(key, from_of(entry)) || span_has_prefix(key, to_of(entry));
}

static bool overlaps(const struct reservation *a, const struct reservation *b)
{
    return covers(a, from_of(b)) || covers(a, to_of(b)) || covers(b, from_of(a)) ||
           covers(b, to_of(a));
}

static bool is_of(const struct reservation *entry, struct session_id session)
{
    return entry->id.session.low == session.low && entry->id.session.high == session.high;
}

static bool is_reserved_or_pausing(const struct reservation *entry, uint64_t now_us)
{
    return entry->until_us != 0 && now_us < entry->until_us + RESERVATION_PAUSE_US;
}

static void forget_old(struct reservations *table, uint64_t now_us)
{
    for (size_t i = table->count; i-- > 0;) {
        if (now_us >= table->of[i].seen_us + RESERVATION_FORGET_US) {
            table->of[i] = table->of[--table->count];
        }
    }
}

/* Returns NULL if the table is full of entries that V3 needs. */
static struct reservation *find_or_add(struct reservations *table, struct session_id session,
                                       const struct batch_note *note, uint64_t now_us)
{
    struct reservation *oldest = NULL;
    for (struct reservation *at = table->of; at < table->of + table->count; at++) {
        if (is_of(at, session) && span_equal(from_of(at), note->from) &&
            span_equal(to_of(at), note->to)) {
            return at;
        }
        if (!is_reserved_or_pausing(at, now_us) && (!oldest || at->seen_us < oldest->seen_us)) {
            oldest = at;
        }
    }
    struct reservation *entry =
        table->count < RESERVATIONS_MAX ? &table->of[table->count++] : oldest;
    if (entry) {
        CHECK(note->from.size <= sizeof entry->from && note->to.size <= sizeof entry->to);
        *entry = (struct reservation){ .id.session = session,
                                       .from_size = (uint16_t)note->from.size,
                                       .to_size = (uint16_t)note->to.size };
        memcpy(entry->from, note->from.data, note->from.size);
        memcpy(entry->to, note->to.data, note->to.size);
    }
    return entry;
}

void reservations_note_attempt(struct reservations *table, const struct txn_id *id,
                               const struct batch_note *note, uint64_t now_us)
{
    forget_old(table, now_us);
    struct reservation *entry = find_or_add(table, id->session, note, now_us);
    if (!entry || id->number <= entry->id.number) {
        return;
    }
    entry->id.number = id->number;
    entry->seen_us = now_us;
    bool may_reserve = ++entry->attempts >= RESERVATION_ATTEMPTS;
    for (size_t i = 0; i < table->count && may_reserve; i++) {
        may_reserve =
            !is_reserved_or_pausing(&table->of[i], now_us) || !overlaps(&table->of[i], entry);
    }
    if (may_reserve) {
        entry->until_us = now_us + RESERVATION_US;
    }
}

static bool commits(const struct command *command, const struct txn_id *id)
{
    if (command->type == COMMAND_SETTLE) {
        uint8_t settled[TXN_SETTLED_BYTES];
        txn_settled_pack(id, TXN_COMMITTED, settled);
        return span_has_prefix(command->value, span_of(settled, sizeof settled));
    }
    return command->type == COMMAND_TXN && command->value.data[0] != TXN_PREPARE &&
           txn_id_equal(id, &(struct txn_id){ command->session, command->number });
}

bool reservations_note_applied(struct reservations *table, const struct command *command)
{
    size_t at = 0;
    while (at < table->count && !commits(command, &table->of[at].id)) {
        at++;
    }
    if (at == table->count) {
        return false;
    }
    /* Other renames of the directory, or of one below it, have lost. */
    struct reservation winner = table->of[at];
    for (size_t i = table->count; i-- > 0;) {
        if (covers(&winner, from_of(&table->of[i]))) {
            table->of[i] = table->of[--table->count];
        }
    }
    return true;
}

bool reservations_delay(struct reservations *table, struct session_id session, struct span key,
                        uint64_t now_us)
{
    bool is_reserved = false;
    forget_old(table, now_us);
    for (const struct reservation *at = table->of; at < table->of + table->count; at++) {
        if (is_of(at, session) && covers(at, key)) {
            return false;
        }
        is_reserved = is_reserved || (now_us < at->until_us && covers(at, key));
    }
    return is_reserved;
}
