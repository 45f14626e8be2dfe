/* Keys as rows of a text file, for export and import: JSON lines as `cairn scan -o jsonl` prints them, or CSV with the same names as its first row. */
#ifndef TOOLS_TABLE_H
#define TOOLS_TABLE_H

#include "tools/transfer/csv.h"
#include "tools/cli/ctl.h"

enum table_format { TABLE_UNKNOWN, TABLE_JSONL, TABLE_CSV };

/* By the option --format (NULL allowed), else by the file's name. False: a message says which there are. */
bool table_choose(const char *option, const char *path, enum table_format *out);

/* --- Writing: appends the text */

struct table_writer {
    enum table_format format;
    /* CSV: escapes formulas (csv_formula.h). An extra column, "escaped", marks the rows in which it
     * did, so that the reader needs no option. */
    bool escapes_formulas;
    uint64_t formulas; /* counts the cells that were written as live formulas */
};

void table_write_head(const struct table_writer *writer, struct buf *out);
/* xattrs: of the file (xattrs.h), or NULL. link: the same for all names of a file; 0: it has one. CSV has no place for that. */
void table_write(struct table_writer *writer, struct buf *out, const struct cairn_entry *entry,
                 json_t *xattrs, uint64_t link);

/* --- Reading */

struct table_reader {
    enum table_format format;
    struct input input;
    struct csv csv;
    const char **names;              /* of the columns; NULL: not of interest */
    size_t name_count;
    const char *key_name, *value_name; /* columns that are called otherwise; NULL: key, value */
    const char *encoding;              /* as in struct input */
    uint64_t from_line;              /* rows that begin before it are passed over, right or wrong */
    uint64_t line;                   /* where the row began */
    json_t *strange;                 /* fields that mean nothing here, and were told */
};

struct table_row {
    struct cairn_request put; /* owned by the row, which is emptied by table_row_fini */
    char *key, *value;
    json_t *xattrs; /* of the file, for xattrs_store; NULL: none */
    uint64_t link;  /* as table_write had it */
};

/* TABLE_UNKNOWN: as it looks. key_name, value_name, encoding and from_line are set before. 0, or ERR_USAGE with a text. */
int table_open(struct table_reader *reader, FILE *file, enum table_format format, struct err *err);
/* 1: a row; 0: no more; ERR_USAGE with a text that names the line. */
int table_next(struct table_reader *reader, struct table_row *row, struct err *err);
/* How much of the file was used. */
uint64_t table_position(const struct table_reader *reader);
/* What a JSON object says of a key besides the key and its value. *xattrs is borrowed, or NULL. 0, or ERR_USAGE with a text that names the field. */
int table_take_attributes(const json_t *row, struct cairn_attributes *out, json_t **xattrs, struct err *err);
/* Tells of each field that is left out, once. *told begins as NULL, and goes by json_decref. */
void table_tell_strange(const json_t *row, uint64_t line, json_t **told);
void table_row_fini(struct table_row *row);
void table_fini(struct table_reader *reader);

#endif
