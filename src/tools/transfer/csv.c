/* See csv.h. */
#include "tools/transfer/csv.h"

#include "base/mem.h"

static const int at_end = -1;

/* Returns the next byte without consuming it. */
static int peek(struct csv *csv)
{
    struct input *input = csv->input;
    return input->at < input->filled || input_more(input) ? (uint8_t)input->bytes[input->at]
                                                          : at_end;
}

static int take(struct csv *csv)
{
    int byte = peek(csv);
    csv->input->at += byte != at_end;
    csv->next += byte == '\n';
    return byte;
}

void csv_begin(struct csv *csv, struct input *input)
{
    static const char separators[] = ",;\t";
    size_t counts[3] = { 0 }, best = 0;
    *csv = (struct csv){ .input = input, .separator = ',', .next = 1 };
    while (input->filled - input->at < 4096 && input_more(input)) {
    }
    size_t left = input->filled - input->at;
    const char *line = input->bytes ? input->bytes + input->at : "";
    if (left > 5 && memcmp(line, "sep=", 4) == 0 && (line[5] == '\r' || line[5] == '\n')) {
        csv->separator = line[4];
        input->at += left > 6 && line[5] == '\r' && line[6] == '\n' ? 7 : 6;
        csv->next++;
        return;
    }
    bool is_quoted = false;
    for (size_t i = 0; i < left && (is_quoted || (line[i] != '\n' && line[i] != '\r')); i++) {
        is_quoted ^= line[i] == '"';
        const char *found = is_quoted || !line[i] ? NULL : strchr(separators, line[i]);
        counts[found ? found - separators : 0] += found != NULL;
    }
    for (size_t i = 1; i < 3; i++) {
        best = counts[i] > counts[best] ? i : best;
    }
    csv->separator = separators[best];
}

static size_t cell_start(const struct csv *csv)
{
    return csv->count > 0 ? csv->ends[csv->count - 1] : 0;
}

/* A skipped row need not fit in memory, so one byte stands for a cell's text (take_back_spaces). A
 * failed conversion remains an error, because it can hide the ends of later lines. */
static void add(struct csv *csv, int byte)
{
    if (csv->line >= csv->from_line || (byte == INPUT_INVALID_BYTE && csv->input->is_converting)) {
        *buf_extend(&csv->bytes, 1) = (uint8_t)byte;
    } else if (byte != ' ' && csv->bytes.size == cell_start(csv)) {
        *buf_extend(&csv->bytes, 1) = 'x';
    }
}

static void end_cell(struct csv *csv)
{
    if (csv->count == csv->capacity) {
        csv->capacity = csv->capacity * 2 + 16;
        csv->ends = mem_realloc(csv->ends, csv->capacity * sizeof *csv->ends);
    }
    csv->ends[csv->count++] = csv->bytes.size;
}

/* Reads from after the opening quote through the closing quote. */
static int take_quoted(struct csv *csv, struct err *err)
{
    for (;;) {
        int byte = take(csv);
        if (byte == at_end) {
            return err_set(err, ERR_USAGE, "line %llu: a quote is opened and never closed",
                           (unsigned long long)csv->line);
        }
        if (byte == '"' && peek(csv) != '"') {
            return 0;
        }
        if (byte == '"') {
            take(csv);
        }
        add(csv, byte);
    }
}

/* Ends the cell at `byte`. Returns true if the row has more cells. */
static bool take_end(struct csv *csv, int byte)
{
    if (byte == '\r' && peek(csv) == '\n') {
        take(csv);
    } else if (byte == '\r') {
        csv->next++; /* a lone CR ends a line, as on classic Mac OS */
    }
    end_cell(csv);
    return byte == (uint8_t)csv->separator;
}

/* Called at a quote. If the cell holds only spaces so far, drops them and returns true. */
static bool take_back_spaces(struct csv *csv)
{
    size_t from = cell_start(csv);
    for (size_t i = from; i < csv->bytes.size; i++) {
        if (csv->bytes.data[i] != ' ') {
            return false;
        }
    }
    csv->bytes.size = from;
    return true;
}

static int take_row(struct csv *csv, struct err *err)
{
    bool begins = true, was_quoted = false;
    csv->line = csv->next;
    csv->count = 0;
    buf_clear(&csv->bytes);
    for (;;) {
        int byte = take(csv);
        bool is_end =
            byte == at_end || byte == '\n' || byte == '\r' || byte == (uint8_t)csv->separator;
        if (is_end) {
            if (!take_end(csv, byte)) {
                return 0;
            }
            begins = true;
            was_quoted = false;
        } else if (was_quoted && byte != ' ') {
            return err_set(err, ERR_USAGE,
                           "line %llu: text follows a closing quote; write a quote inside a cell "
                           "as two quotes",
                           (unsigned long long)csv->next);
        } else if (byte == '"' && !was_quoted && take_back_spaces(csv)) {
            int code = take_quoted(csv, err);
            if (code != 0) {
                return code;
            }
            was_quoted = true;
        } else if (!was_quoted && !(byte == ' ' && begins && csv->skips_spaces)) {
            add(csv, byte);
            begins = false;
        }
    }
}

/* Rows that are empty or hold only white space are skipped. */
static bool is_blank(const struct csv *csv)
{
    size_t at = 0;
    while (at < csv->bytes.size && (csv->bytes.data[at] == ' ' || csv->bytes.data[at] == '\t')) {
        at++;
    }
    return at == csv->bytes.size;
}

static int next_row(struct csv *csv, struct err *err)
{
    do {
        if (peek(csv) == at_end) {
            return 0;
        }
        int code = take_row(csv, err);
        if (code != 0) {
            return code;
        }
    } while (is_blank(csv));
    int code = input_check_text(csv->input, buf_span(&csv->bytes), csv->line, err);
    for (size_t i = 1; i < csv->count && code == 0; i++) { /* a separator may split a character */
        struct span cell = csv_cell(csv, i);
        code = span_utf8_size(cell) > 0 ? 0 : input_check_text(csv->input, cell, csv->line, err);
    }
    return code ? code : 1;
}

int csv_next(struct csv *csv, struct err *err)
{
    int code = 0;
    do {
        code = next_row(csv, err);
    } while (code == 1 && csv->line < csv->from_line);
    return code;
}

void csv_fini(struct csv *csv)
{
    mem_free(csv->ends);
    buf_fini(&csv->bytes);
}

void csv_write(struct buf *out, struct span cell)
{
    static const char special[] = ",;\t\"\r\n";
    bool is_quoted = cell.size > 0 && (cell.data[0] == ' ' || cell.data[cell.size - 1] == ' ');
    for (size_t i = 0; i < cell.size && !is_quoted; i++) {
        is_quoted = cell.data[i] && strchr(special, cell.data[i]);
    }
    if (!is_quoted) {
        buf_append_span(out, cell);
        return;
    }
    buf_append(out, "\"", 1);
    for (size_t i = 0; i < cell.size; i++) {
        buf_append(out, cell.data + i, 1);
        if (cell.data[i] == '"') {
            buf_append(out, "\"", 1);
        }
    }
    buf_append(out, "\"", 1);
}
