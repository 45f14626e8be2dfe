#include "past_pin.h"

#include <stdio.h>

#include "base/check.h"
#include "base/point.h"

enum { PIN_US = 1000 * 1000 };

void past_pin_open(struct past *past, struct past_pin *pin, const struct past_inode *directory)
{
    CHECK(directory->time != 0);
    pin->salt = directory->salt;
    pin->time = directory->time;
    list_append(&past->pins, &pin->link);
}

void past_pin_close(struct past_pin *pin)
{
    list_remove(&pin->link);
}

void past_pin_note_page(struct past_pin *pin, pid_t thread)
{
    pin->thread = thread;
    pin->read_us = clock_now_us();
}

static bool is_callers(const struct op *op, const struct past_pin *pin, uint64_t salt)
{
    return pin->salt == salt && pin->thread > 0 && pin->thread == fuse_req_ctx(op->request)->pid;
}

uint64_t past_pin_use(const struct op *op, uint64_t salt, const char *name)
{
    const struct past *past = op->mount->past;
    bool is_named = point_is_name(name);
    LIST_FOR(link, &past->pins)
    {
        struct past_pin *pin = container_of(link, struct past_pin, link);
        uint64_t since_us = is_named ? pin->resolved_us : pin->read_us;
        if (is_callers(op, pin, salt) && since_us > past->changed_us &&
            op->started_us < since_us + PIN_US) {
            snprintf(pin->used_name, sizeof pin->used_name, "%s", name);
            return pin->time;
        }
    }
    return 0;
}

const char *past_pin_unconfirmed(const struct op *op, const struct past_inode *inode)
{
    LIST_FOR(link, &op->mount->past->pins)
    {
        const struct past_pin *pin = container_of(link, struct past_pin, link);
        if (is_callers(op, pin, inode->salt) && pin->time == inode->time &&
            pin->used_name[0] != 0) {
            return pin->used_name;
        }
    }
    return NULL;
}

void past_pin_note_resolved(const struct op *op, uint64_t salt, uint64_t time)
{
    LIST_FOR(link, &op->mount->past->pins)
    {
        struct past_pin *pin = container_of(link, struct past_pin, link);
        if (is_callers(op, pin, salt)) {
            pin->used_name[0] = 0;
            pin->resolved_us = pin->time == time ? op->started_us : 0;
            pin->read_us = pin->time == time ? pin->read_us : 0;
        }
    }
}
