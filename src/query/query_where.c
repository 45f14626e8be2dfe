/* A recursive descent parser for filters; query_where.h has the grammar. Each parse_ function emits
 * its steps in postfix order, and returns false after an error. */
#include "query/query_where.h"

#include "query/json_scan.h"

_Static_assert(LIMIT_QUERY_WHERE_DEPTH == 32 && LIMIT_QUERY_STEPS == 256 &&
                   LIMIT_QUERY_FIELDS == 64 && LIMIT_QUERY_CONSTANTS == 1024 &&
                   LIMIT_QUERY_PATH_BYTES == 255 && LIMIT_QUERY_PATH_NAMES == 8 &&
                   LIMIT_QUERY_WHERE_BYTES == 16384,
               "the messages below name these limits");

struct parser {
    struct span text;
    size_t at; /* the next token; white space is skipped after each one */
    uint32_t depth;
    struct query_program program;
    struct query_value constants[LIMIT_QUERY_CONSTANTS];
    uint32_t constant_count;
    struct query_where_error error;
    size_t unquoted_size;
    uint8_t unquoted[]; /* the contents of all quoted strings */
};

static bool parse_filter(struct parser *parser);

static bool fail(struct parser *parser, size_t offset, const char *message)
{
    parser->error = (struct query_where_error){ message, offset };
    return false;
}

/* Returns 0 after the end. */
static uint8_t peek(const struct parser *parser, size_t ahead)
{
    return parser->at + ahead < parser->text.size ? parser->text.data[parser->at + ahead] : 0;
}

static void advance(struct parser *parser, size_t size)
{
    parser->at += size;
    while (peek(parser, 0) == ' ' || (peek(parser, 0) >= '\t' && peek(parser, 0) <= '\r')) {
        parser->at++;
    }
}

static bool starts_name(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' || c == '@' || c == '$' ||
           c >= 0x80;
}

static size_t name_size(const struct parser *parser, size_t ahead)
{
    size_t size = 0;
    for (uint8_t c; starts_name(c = peek(parser, ahead + size)) || (c >= '0' && c <= '9') ||
                    c == '.' || c == '-';) {
        size++;
    }
    return size;
}

/* Skips the keyword, which is given in lower case, if it comes next. */
static bool accept_word(struct parser *parser, const char *word)
{
    size_t size = strlen(word);
    for (size_t i = 0; i < size; i++) {
        if ((peek(parser, i) | 0x20) != word[i]) {
            return false;
        }
    }
    if (name_size(parser, size) > 0) {
        return false;
    }
    advance(parser, size);
    return true;
}

static bool accept_symbol(struct parser *parser, const char *symbol)
{
    struct span rest = span_of(parser->text.data + parser->at, parser->text.size - parser->at);
    bool is_next = span_has_prefix(rest, span_of_string(symbol));
    if (is_next) {
        advance(parser, strlen(symbol));
    }
    return is_next;
}

static bool parse_quoted(struct parser *parser, struct span *out)
{
    uint8_t quote = peek(parser, 0), *copy = parser->unquoted + parser->unquoted_size;
    size_t size = 0;
    for (size_t i = 1; parser->at + i < parser->text.size; i++) {
        if (peek(parser, i) == quote && peek(parser, ++i) != quote) {
            advance(parser, i);
            parser->unquoted_size += size;
            *out = span_of(copy, size);
            return true;
        }
        copy[size++] = peek(parser, i);
    }
    return fail(parser, parser->at, "the closing quote is missing");
}

/* Emits a step that takes the last `count` constants. */
static bool emit(struct parser *parser, enum query_operator op, uint32_t field, uint32_t count)
{
    struct query_program *program = &parser->program;
    if (program->step_count == LIMIT_QUERY_STEPS) {
        return fail(parser, parser->at, "a filter may have at most 256 tests and operators");
    }
    program->steps[program->step_count++] =
        (struct query_step){ op, field, parser->constants + parser->constant_count - count, count };
    return true;
}

static bool parse_literal(struct parser *parser)
{
    if (parser->constant_count == LIMIT_QUERY_CONSTANTS) {
        return fail(parser, parser->at, "a filter may have at most 1024 values");
    }
    struct query_value *value = &parser->constants[parser->constant_count++];
    size_t start = parser->at;
    struct span number = span_of(parser->text.data + start, parser->text.size - start);
    if (peek(parser, 0) == '\'' || peek(parser, 0) == '"') {
        *value = (struct query_value){ .kind = QUERY_TEXT };
        return parse_quoted(parser, &value->text);
    }
    number.size = json_number_size(number);
    if (number.size > 0 && name_size(parser, number.size) == 0) {
        query_value_of_number(number, value);
        advance(parser, number.size);
        return true;
    }
    *value = (struct query_value){ .kind = QUERY_BOOLEAN, .number = accept_word(parser, "true") };
    if (value->number || accept_word(parser, "false")) {
        return true;
    }
    return fail(parser, start,
                accept_word(parser, "null")
                    ? "use IS NULL or IS NOT NULL to test for null"
                    : "expected a number, a 'quoted' string, true or false");
}

static bool parse_member(struct parser *parser, uint32_t *field)
{
    struct query_program *program = &parser->program;
    size_t start = parser->at, names = 1;
    struct span path = span_of(parser->text.data + start, name_size(parser, 0));
    if (starts_name(peek(parser, 0))) {
        advance(parser, path.size);
    } else if (peek(parser, 0) != '"') {
        return fail(parser, start, "expected the name of a member");
    } else if (!parse_quoted(parser, &path)) {
        return false;
    }
    for (size_t i = 0; i < path.size; i++) {
        names += path.data[i] == '.';
    }
    if (path.size > LIMIT_QUERY_PATH_BYTES || names > LIMIT_QUERY_PATH_NAMES) {
        return fail(parser, start, "a member's path may have at most 255 bytes and 8 names");
    }
    for (*field = 0; *field < program->field_count; ++*field) {
        if (span_equal(program->fields[*field].path, path)) {
            return true;
        }
    }
    if (program->field_count == LIMIT_QUERY_FIELDS) {
        return fail(parser, start, "a filter may use at most 64 members");
    }
    program->fields[program->field_count++] =
        (struct query_field){ .type = QUERY_TYPE_ANY, .path = path };
    return true;
}

static bool parse_list(struct parser *parser, uint32_t field)
{
    uint32_t count = 0;
    if (!accept_symbol(parser, "(")) {
        return fail(parser, parser->at, "expected ( after IN");
    }
    do {
        if (!parse_literal(parser)) {
            return false;
        }
        count++;
    } while (accept_symbol(parser, ","));
    return accept_symbol(parser, ")") ? emit(parser, QUERY_IN, field, count)
                                      : fail(parser, parser->at, "expected , or )");
}

static bool parse_test(struct parser *parser, uint32_t field)
{
    static const struct {
        const char *symbol;
        enum query_operator op;
    } operators[] = {
        { "==", QUERY_EQ }, { "=", QUERY_EQ }, { "!=", QUERY_NE }, { "<>", QUERY_NE },
        { "<=", QUERY_LE }, { "<", QUERY_LT }, { ">=", QUERY_GE }, { ">", QUERY_GT }
    };
    for (size_t i = 0; i < sizeof operators / sizeof *operators; i++) {
        if (accept_symbol(parser, operators[i].symbol)) {
            return parse_literal(parser) && emit(parser, operators[i].op, field, 1);
        }
    }
    bool is_null_test = accept_word(parser, "is"), is_negated = accept_word(parser, "not");
    if (!accept_word(parser, is_null_test ? "null" : "in")) {
        return fail(parser, parser->at,
                    is_null_test ? "expected NULL"
                    : is_negated ? "expected IN"
                                 : "expected =, !=, <, <=, >, >=, IN or IS NULL");
    }
    return (is_null_test ? emit(parser, QUERY_IS_NULL, field, 0) : parse_list(parser, field)) &&
           (!is_negated || emit(parser, QUERY_NOT, 0, 0));
}

static bool parse_parentheses(struct parser *parser)
{
    if (parser->depth == LIMIT_QUERY_WHERE_DEPTH) {
        return fail(parser, parser->at, "parentheses may be nested at most 32 deep");
    }
    advance(parser, 1);
    parser->depth++;
    bool is_valid = parse_filter(parser) && (accept_symbol(parser, ")") ||
                                             fail(parser, parser->at, "expected AND, OR or )"));
    parser->depth--;
    return is_valid;
}

static bool parse_factor(struct parser *parser)
{
    bool is_negated = false;
    uint32_t field;
    while (accept_word(parser, "not")) {
        is_negated = !is_negated;
    }
    return (peek(parser, 0) == '(' ? parse_parentheses(parser)
                                   : parse_member(parser, &field) && parse_test(parser, field)) &&
           (!is_negated || emit(parser, QUERY_NOT, 0, 0));
}

static bool parse_term(struct parser *parser)
{
    bool is_valid = parse_factor(parser);
    while (is_valid && accept_word(parser, "and")) {
        is_valid = parse_factor(parser) && emit(parser, QUERY_AND, 0, 0);
    }
    return is_valid;
}

static bool parse_filter(struct parser *parser)
{
    bool is_valid = parse_term(parser);
    while (is_valid && accept_word(parser, "or")) {
        is_valid = parse_term(parser) && emit(parser, QUERY_OR, 0, 0);
    }
    return is_valid;
}

int query_where_compile(struct span text, struct arena *arena, struct span *packed,
                        struct query_where_error *error)
{
    if (text.size > LIMIT_QUERY_WHERE_BYTES) {
        *error = (struct query_where_error){ "a filter may have at most 16384 bytes",
                                             LIMIT_QUERY_WHERE_BYTES };
        return ERR_USAGE;
    }
    struct parser *parser = mem_try_zalloc(arena->gate, sizeof *parser + text.size);
    if (!parser) {
        return ERR_NO_MEMORY;
    }
    parser->text = text.size > 0 ? text : span_of_string("");
    parser->program.is_exact = true;
    advance(parser, 0);
    bool is_valid =
        parse_filter(parser) &&
        (parser->at == text.size || fail(parser, parser->at, "expected AND, OR or the end"));
    /* The limits above keep the program below LIMIT_QUERY_BYTES. */
    int status = is_valid ? query_program_pack(&parser->program, arena, packed) : ERR_USAGE;
    *error = parser->error;
    mem_free(parser);
    return status;
}
