/* Reads and writes keys as rows of a text file, for export and import. The formats are JSON lines,
 * as `cairn scan -o jsonl` prints them, and CSV with the same field names in a header row.
 *
 * ctl_export.c calls table_write_head and then table_write for each key. ctl_import.c opens
 * the table, and calls table_next for each row, and table_fini. The caller owns the file, and frees
 * each row with table_row_fini, even after an error. A key or value that is not UTF-8 is written in
 * base64, so any bytes survive an export and import. Nothing here contacts the cluster. */
#ifndef TOOLS_TABLE_H
#define TOOLS_TABLE_H

#include <sys/types.h>

#include "tools/transfer/csv.h"
#include "tools/cli/ctl.h"

enum table_format { TABLE_UNKNOWN, TABLE_JSONL, TABLE_CSV };

/* Chooses the format from --format (may be NULL), or else from the file name. Prints an error and
 * returns false if the option is invalid. */
bool table_choose(const char *option, const char *path, enum table_format *out);

/* --- Writing. These functions append to `out`. */

struct table_writer {
    enum table_format format;
    /* The closed bits (privacy.h) of the directories above the exported keys, which have no rows.
     * Unless it is 0, each row has it as the field "closed_above". */
    mode_t closed_above;
};

/* CSV cells that a spreadsheet would run are escaped (csv_formula.h). The last column, "escaped",
 * marks the rows that have such a cell, so the reader changes no row of another program's file. */
void table_write_head(const struct table_writer *writer, struct buf *out);
/* `xattrs` holds the file's extended attributes (xattrs.h), or is NULL. `link` is equal for all
 * hard links of a file, and 0 for a file with one name. CSV omits it. */
void table_write(const struct table_writer *writer, struct buf *out,
                 const struct cairn_entry *entry, json_t *xattrs, uint64_t link);

/* --- Reading */

struct table_reader {
    enum table_format format;
    struct input input;
    struct csv csv;
    const char **names; /* of the columns; NULL for an ignored column */
    size_t name_count;
    const char *key_name, *value_name; /* from --key and --value; NULL for the default */
    const char *encoding;              /* as in struct input */
    uint64_t from_line;                /* earlier rows are skipped, even invalid ones */
    uint64_t line;                     /* line on which the current row starts */
    json_t *unknown;                   /* unknown fields that have been reported */
    bool has_warned;                   /* see table_find_foreign */
};

struct table_row {
    struct cairn_request put; /* points to key and value, which table_row_fini frees */
    char *key, *value;
    json_t *xattrs; /* for xattrs_store; NULL if there are none */
    uint64_t link;  /* as passed to table_write */
    mode_t closed_above; /* see struct table_writer */
};

/* With TABLE_UNKNOWN, detects the format from the content. Set key_name, value_name, encoding and
 * from_line first. Returns 0, or ERR_USAGE with a text. */
int table_open(struct table_reader *reader, FILE *file, enum table_format format, struct err *err);
/* The two halves of table_open, for a caller that looks at reader->input between them. */
int table_open_input(struct table_reader *reader, FILE *file, struct err *err);
int table_begin(struct table_reader *reader, enum table_format format, struct err *err);
/* Returns 1 with a row, 0 at the end, or ERR_USAGE with a text that names the line. */
int table_next(struct table_reader *reader, struct table_row *row, struct err *err);
/* Returns the number of bytes of the file that have been consumed. */
uint64_t table_position(const struct table_reader *reader);
/* Reads a key's attributes from a JSON object. *xattrs is borrowed, or NULL. Returns 0, or
 * ERR_USAGE with a text that names the field. */
int table_take_attributes(const json_t *row, struct cairn_attributes *out, json_t **xattrs,
                          struct err *err);
/* Returns why the object must be refused if it comes from Consul or etcd, and otherwise NULL. As a
 * row, it would store base64 in place of its value. A script gets a warning instead, unless
 * *has_warned is set. */
const char *table_find_foreign(const json_t *row, bool *has_warned);
/* Warns once about each unknown field. *reported starts as NULL; the caller frees it with
 * json_decref. */
void table_warn_unknown(const json_t *row, uint64_t line, json_t **reported);
void table_row_fini(struct table_row *row);
void table_fini(struct table_reader *reader);

#endif
