/* The mount's rules for open files, as a state machine. See files_model.c. States are compared as
 * bytes, so everything that is not in use is zero. */
#ifndef SIM_MOUNT_FILES_MODEL_H
#define SIM_MOUNT_FILES_MODEL_H

#include "sim/mount/files.h"

enum {
    MODEL_FILES = 6,
    MODEL_CHANGES = 8, /* of one host in one file, until they are stored */
    MODEL_ANY = -1,    /* no promise about this number */
    MODEL_EVENTS = MODEL_FILES * FILES_HOSTS * (MODEL_CHANGES + 1),
    MODEL_TICK_US = 2 * 1000 * 1000,
};

struct text {
    char letters[FILES_LETTERS_MAX + 1];
};

/* What other hosts have done to a file since some moment. The highest value counts. */
enum model_news { NEWS_NONE, NEWS_APPENDED, NEWS_EDITED, NEWS_REWRITTEN, NEWS_REMOVED };

enum model_verb { CHANGE_CREATE, CHANGE_APPEND, CHANGE_WRITE, CHANGE_RESIZE, CHANGE_EMPTY };

struct model_change {
    int8_t verb;
    int8_t descriptor; /* -1: truncate(2) */
    uint8_t offset, count;
    char letter;
    bool is_rewrite; /* its descriptor's truncation was not stored yet */
    bool is_mapped;
    bool is_range_locked;
};

/* One host's working copy of a file: a stored version, and the changes since. */
struct model_copy {
    struct text base;
    struct model_change changes[MODEL_CHANGES];
    uint8_t count;
    uint8_t ticks; /* since the first change */
    uint8_t news;  /* since `base` */
    bool has_lost_bytes;
    bool has_old_record; /* something else than the bytes has changed since this host's store */
    bool has_late_truncation; /* since the last lock, by a write or another host */
    bool is_second_creator;   /* the other host has stored the file first; until the last close */
};

struct model_file {
    struct text stored;
    struct model_copy copies[FILES_HOSTS];
    int16_t mode;
    int8_t name;
    bool has_name;
    bool is_stored;    /* else only its creator's host knows it */
    bool is_unknown;   /* the rules do not say what it contains */
    bool is_exclusive; /* O_EXCL has made it */
    bool is_log;       /* the last store was an append */
};

enum model_view {
    VIEW_CLOSED,
    VIEW_SHARED,  /* its host's working copy */
    VIEW_OLD,     /* `text`, the version that a reader keeps */
    VIEW_UNKNOWN, /* no promise until it takes a lock */
    VIEW_REFUSED, /* its host has lost a conflict; it is only synced and closed */
};

struct model_descriptor {
    struct text text;
    int32_t flags;
    int8_t view, file;
    int8_t lock;         /* 0, LOCK_SH or LOCK_EX */
    uint8_t news;        /* since its last open, fstat or lock */
    uint8_t sure_size;   /* with news: the size before them */
    bool has_locked;     /* ever */
    bool has_truncated;  /* ever */
    bool has_written;    /* since its last truncation */
    bool is_truncating;  /* it has emptied the file, and that is not stored */
    bool is_overtaken;   /* that truncation has given way to another host's rewrite */
    bool has_cut_append; /* an unstored truncation has removed its unstored lines */
    bool owes_error;     /* its changes were refused, and no call has said so yet */
    bool knows_removal;  /* it has taken a lock since its file lost its name */
};

/* Zeroed but for the first member, it is an empty directory. */
struct model {
    int16_t host_count;
    bool may_have_old_size[FILES_HOSTS]; /* in its kernel: a file has shrunk without its call */
    struct model_file files[MODEL_FILES];
    struct model_descriptor descriptors[FILES_DESCRIPTORS];
};

/* Selects one of the results that the rules allow. The model reads one bit at each point where
 * there are two. Start with zeros, and advance with model_next_choice. */
struct model_choice {
    unsigned bits, used;
};

/* What a call must return. */
struct model_outcome {
    int error;
    /* The range of a file's size, of the end of a read, or of the position after a write. */
    int size_min, size_max;
    int mode, links;
    struct text text; /* a read returns a part of it */
};

/* Call it after the choice was used. Returns false if that was the last one. */
bool model_next_choice(struct model_choice *choice);

/* Applies a call. Returns false, and leaves the model unusable, if the call is impossible or the
 * rules promise nothing. */
bool model_call(struct model *model, const struct files_step *step, struct model_choice *choice,
                struct model_outcome *out);

/* Applies one of the MODEL_EVENTS things that a mount may do by itself. Returns false, and changes
 * nothing, if that one is not possible now. */
bool model_background(struct model *model, int event, struct model_choice *choice);

/* Call it whenever the clock passes a multiple of MODEL_TICK_US. */
void model_tick(struct model *model);

#endif
