/* cli_output.c - formats the output of commands: JSON, JSON converted to YAML, text that wraps to
 * the width of the terminal, and tables. */
#include "mesh/cli/cli.h"

#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <gossamer/limits/policy.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>
#include <gossamer/base/vec.h>

#include "mesh/model/config/json.h"

void
cli_print(struct gs_slice text)
{
    (void)fwrite(text.ptr, 1, text.len, stdout); /* cli_finish() checks for errors */
}

bool
cli_colour(FILE *stream)
{
    const char *no = getenv("NO_COLOR");
    const char *force = getenv("CLICOLOR_FORCE");
    const char *term = getenv("TERM");

    if (no && no[0]) /* see no-color.org */
        return false;
    if (force && force[0] && strcmp(force, "0") != 0)
        return true;
    return isatty(fileno(stream)) && term && strcmp(term, "dumb") != 0;
}

/* ---- JSON as YAML ---- */

static void yaml_value(struct gs_buf *out, const struct tree *t, unsigned depth);

static void
yaml_string(struct gs_buf *out, struct gs_slice text)
{
    struct json_out j = { out };
    json_slice(&j, text); /* quoted, so YAML does not give it another type */
}

/* Quotes keys that YAML could read as another type. */
static void
yaml_key(struct gs_buf *out, struct gs_slice key)
{
    bool starts_with_letter = key.len > 0 && gs_is_alnum(key.ptr[0]) && key.ptr[0] > '9';
    bool is_word =
        GS_ALL(i, key.len, gs_is_alnum(key.ptr[i]) || key.ptr[i] == '_' || key.ptr[i] == '-');
    bool is_keyword = gs_slice_among_nocase(key, "y n yes no on off true false null");

    if (starts_with_letter && is_word && !is_keyword)
        (void)gs_buf_put_slice(out, key);
    else
        yaml_string(out, key);
}

static bool
yaml_on_one_line(const struct tree *t)
{
    return t->kind == TREE_SCALAR || t->count == 0;
}

/* Writes a map. If `first` is set, the current line already has the dash of a list item, so the
 * first key needs no indentation. */
static void
yaml_map(struct gs_buf *out, const struct tree *t, unsigned depth, bool first)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct tree_pair *pair = &t->pairs[i];

        if (i > 0 || !first)
            (void)gs_buf_printf(out, "%*s", (int)(2 * depth), "");
        yaml_key(out, pair->key);
        (void)gs_buf_put_str(out, yaml_on_one_line(pair->value) ? ": " : ":\n");
        yaml_value(out, pair->value, depth + 1);
    }
}

static void
yaml_list(struct gs_buf *out, const struct tree *t, unsigned depth)
{
    GS_VEC_EACH_POINTER(const struct tree, item, t) {
        bool nested = item->kind == TREE_SEQ && item->count > 0;

        (void)gs_buf_printf(out, "%*s-%s", (int)(2 * depth), "", nested ? "\n" : " ");
        if (item->kind == TREE_MAP && item->count > 0)
            yaml_map(out, item, depth + 1, true);
        else
            yaml_value(out, item, depth + 1);
    }
}

static void
yaml_value(struct gs_buf *out, const struct tree *t, unsigned depth)
{
    if (t->kind == TREE_MAP && t->count > 0) {
        yaml_map(out, t, depth, false);
        return;
    }
    if (t->kind == TREE_SEQ && t->count > 0) {
        yaml_list(out, t, depth);
        return;
    }
    if (t->kind == TREE_MAP)
        (void)gs_buf_put_str(out, "{}");
    else if (t->kind == TREE_SEQ)
        (void)gs_buf_put_str(out, "[]");
    else if (t->plain)
        (void)gs_buf_put_slice(out, t->text);
    else
        yaml_string(out, t->text);
    (void)gs_buf_put_str(out, "\n");
}

void
cli_put_yaml(struct gs_buf *out, const struct tree *t)
{
    yaml_value(out, t, 0);
}

/* Returns false, and prints nothing, if the text is not JSON or is too large. */
static bool
print_as_yaml(struct gs_slice json)
{
    GS_ARENA_LOCAL(arena, 65536);
    GS_BUF_LOCAL(out, TREE_RESPONSE_MAX);
    struct tree *root = tree_parse_response(json, &arena);
    bool good = root != NULL;

    if (good) {
        yaml_value(&out, root, 0);
        good = !out.failed;
    }
    if (good)
        cli_print(gs_buf_slice(&out));
    return good;
}

void
cli_print_json(enum cli_format format, struct gs_slice json)
{
    GS_ASSERT(format == CLI_JSON || format == CLI_YAML);
    if (format == CLI_YAML && print_as_yaml(json))
        return;
    cli_print(json); /* JSON is valid YAML */
    if (!gs_slice_ends(json, GS_SLICE("\n")))
        cli_print(GS_SLICE("\n"));
}

/* ---- wrapped text ---- */

/* Text never wraps to fewer characters than this, because a narrower column is harder to read than
 * a long line. */
#define WRAP_MIN 24
#define HANGING_INDENT 4

/* Returns the width of the terminal in characters, or SIZE_MAX if standard output is not a
 * terminal. */
static size_t
cli_width(void)
{
    struct winsize size;

    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : SIZE_MAX;
}

/* Counts the UTF-8 characters of the text. A character of double width counts as one. */
static size_t
width_of(struct gs_slice text)
{
    size_t width = 0;

    for (size_t i = 0; i < text.len; i++)
        width += ((unsigned char)text.ptr[i] & 0xc0) != 0x80;
    return width;
}

/* Returns the length of the first word. "10 %" counts as one word, so that no line begins with the
 * percent sign. */
static size_t
word_len(const char *text)
{
    size_t len = strcspn(text, " \n");

    return strncmp(text + len, " %", 2) == 0 ? len + 1 + strcspn(text + len + 1, " \n") : len;
}

/* Removes the words of the next line from the text, and returns them. A word is never split. */
static struct gs_slice
take_line(const char **text, size_t room)
{
    struct gs_slice line = gs_slice(*text, word_len(*text));

    for (size_t width = width_of(line); line.ptr[line.len] == ' ';) {
        const char *blank = line.ptr + line.len;
        struct gs_slice word = gs_slice(blank, 1 + word_len(blank + 1));

        width += width_of(word);
        if (width > room)
            break;
        line.len += word.len;
    }
    *text += line.len + (line.ptr[line.len] != '\0');
    return line;
}

static void
put_further_lines(struct gs_buf *out, const char *text, size_t indent, size_t room)
{
    while (*text) {
        struct gs_slice line = take_line(&text, room);

        (void)gs_buf_printf(out, "%*s%.*s\n", (int)indent, "", GS_SLICE_FMT(line));
    }
}

void
cli_wrap(struct gs_buf *out, const char *text, size_t indent)
{
    size_t width = cli_width(), room = width > indent + WRAP_MIN ? width - indent : WRAP_MIN;
    struct gs_slice first = take_line(&text, room);

    (void)gs_buf_printf(out, "%.*s\n", GS_SLICE_FMT(first));
    put_further_lines(out, text, indent, room);
}

void
cli_print_wrapped(const char *label, const char *text)
{
    GS_BUF_LOCAL(out, TREE_RESPONSE_MAX);

    (void)gs_buf_put_str(&out, label);
    cli_wrap(&out, text, width_of(gs_slice_str(label)));
    cli_print(gs_buf_slice(&out));
}

void
cli_print_lines(FILE *to, const char *text)
{
    size_t width = isatty(fileno(to)) ? cli_width() : SIZE_MAX;
    GS_BUF_LOCAL(out, TREE_RESPONSE_MAX);

    while (*text) {
        size_t indent = strspn(text, " ") + HANGING_INDENT;
        bool is_hint = strncmp(text, "  hint: ", strlen("  hint: ")) == 0;
        struct gs_slice line = take_line(&text, is_hint ? SIZE_MAX : width);

        (void)gs_buf_printf(&out, "%.*s\n", GS_SLICE_FMT(line));
        while (line.ptr[line.len] == ' ') {
            line = take_line(&text, width > indent + WRAP_MIN ? width - indent : WRAP_MIN);
            (void)gs_buf_printf(&out, "%*s%.*s\n", (int)indent, "", GS_SLICE_FMT(line));
        }
    }
    (void)fputs(gs_buf_cstr(&out), to);
}

void
cli_printf(const char *fmt, ...)
{
    static struct gs_buf line = { .max = TREE_RESPONSE_MAX };
    va_list ap;

    va_start(ap, fmt);
    (void)gs_buf_vprintf(&line, fmt, ap);
    va_end(ap);
    if (!gs_slice_ends(gs_buf_slice(&line), GS_SLICE("\n")))
        return;
    cli_print_lines(stdout, gs_buf_cstr(&line));
    gs_buf_clear(&line);
}

/* ---- tables ---- */

void
cli_table_init(struct cli_table *t, const char *const *headers, size_t columns)
{
    GS_ASSERT(columns > 0);
    *t = (struct cli_table){ .headers = headers, .columns = columns, .width = cli_width() };
    gs_arena_init(&t->arena, NULL, 0, 4096);
}

void
cli_table_fini(struct cli_table *t)
{
    if (!t)
        return;
    gs_arena_fini(&t->arena);
    gs_free(t->items);
    *t = (struct cli_table){ 0 };
}

void
cli_table_row(struct cli_table *t, const char *const *cells)
{
    for (size_t i = 0; i < t->columns; i++) {
        struct gs_slice text = gs_slice_str(cells[i] ? cells[i] : "-");
        char *cell = gs_arena_bytes(&t->arena, text.len + 1);

        for (size_t k = 0; k < text.len; k++) /* a cell is on one line */
            cell[k] = text.ptr[k] == '\n' || text.ptr[k] == '\t' ? ' ' : text.ptr[k];
        cell[text.len] = '\0';
        *GS_VEC_PUSH(t) = cell;
    }
}

#define GAP 2

struct layout {
    size_t *widths;
    size_t wrapped;    /* the column whose text wraps at blanks; SIZE_MAX: none */
    bool breaks_names; /* other columns are narrowed too */
};

#define NAME_WIDTH_MIN 12

/* Returns the width to which the names in a column may be broken. What people copy, such as an id
 * or an address, stays whole. */
static size_t
least_width(const struct cli_table *t, const struct layout *l, size_t c)
{
    struct gs_slice header = gs_slice_str(t->headers[c]);

    if (c == l->wrapped || gs_slice_among(header, "ID RUN ADDRESS ENDPOINT INSTANCE KEY"))
        return l->widths[c];
    return GS_MIN(l->widths[c], GS_MAX(width_of(header), (size_t)NAME_WIDTH_MIN));
}

/* Narrows the widest columns until the table fits. If it never would, its names stay whole. */
static void
narrow_names(const struct cli_table *t, struct layout *l)
{
    size_t total = GAP * (t->columns - 1), spare = 0;

    for (size_t c = 0; c < t->columns; c++) {
        total += l->widths[c];
        spare += l->widths[c] - least_width(t, l, c);
    }
    l->breaks_names = total > t->width && total - spare <= t->width;
    for (; l->breaks_names && total > t->width; total--) {
        size_t widest = SIZE_MAX;

        for (size_t c = 0; c < t->columns; c++) {
            if (l->widths[c] > least_width(t, l, c) &&
                (widest == SIZE_MAX || l->widths[c] > l->widths[widest]))
                widest = c;
        }
        l->widths[widest]--;
    }
}

/* Like take_line(), but it also breaks a word, if possible after one of its separators. */
static struct gs_slice
take_piece(const char **text, size_t room)
{
    const char *start = *text;
    struct gs_slice line = take_line(text, room);

    if (width_of(line) <= room)
        return line;
    while (width_of(line) > room || ((unsigned char)start[line.len] & 0xc0) == 0x80)
        line.len--;
    for (size_t len = line.len; len > line.len / 2; len--) {
        if (strchr("-./,_", start[len - 1])) {
            line.len = len;
            break;
        }
    }
    *text = start + line.len;
    return line;
}

/* Computes the width of each column. If the table is too wide, the column with the longest text is
 * narrowed, and wraps at its blanks. If that is not enough, long names are broken too. */
static struct layout
lay_out(const struct cli_table *t)
{
    struct layout l = { gs_alloc(t->columns * sizeof(size_t)), SIZE_MAX };
    size_t total = GAP * (t->columns - 1), longest = WRAP_MIN;

    for (size_t c = 0; c < t->columns; c++) {
        l.widths[c] = width_of(gs_slice_str(t->headers[c]));
        for (size_t i = c; i < t->count; i += t->columns) {
            size_t width = width_of(gs_slice_str(t->items[i]));

            l.widths[c] = width > l.widths[c] ? width : l.widths[c];
            if (width > longest && strchr(t->items[i], ' ')) {
                longest = width;
                l.wrapped = c;
            }
        }
        total += l.widths[c];
    }
    if (total <= t->width || l.wrapped == SIZE_MAX) {
        l.wrapped = SIZE_MAX;
    } else {
        size_t others = total - l.widths[l.wrapped];

        l.widths[l.wrapped] = t->width > others + WRAP_MIN ? t->width - others : WRAP_MIN;
    }
    narrow_names(t, &l);
    return l;
}

static void
render_row(const struct cli_table *t, struct layout l, const char *const *cells, const char *end,
           struct gs_buf *out)
{
    const char **rest = gs_alloc(t->columns * sizeof(*rest));
    bool has_more = true;

    memcpy(rest, cells, t->columns * sizeof(*rest));
    for (; has_more; end = "\n") {
        size_t blanks = 0; /* written only before a text, so that no line ends with any */

        has_more = false;
        for (size_t i = 0; i < t->columns; i++) {
            struct gs_slice text = gs_slice_str(rest[i]);

            if (width_of(text) <= l.widths[i])
                rest[i] = "";
            else if (l.breaks_names)
                text = take_piece(&rest[i], l.widths[i]);
            else
                text = take_line(&rest[i], l.widths[i]);
            if (text.len > 0) {
                (void)gs_buf_printf(out, "%*s%.*s", (int)blanks, "", GS_SLICE_FMT(text));
                blanks = 0;
            }
            blanks += GAP + l.widths[i] - GS_MIN(width_of(text), l.widths[i]);
            has_more |= rest[i][0] != '\0';
        }
        (void)gs_buf_put_str(out, end);
    }
    gs_free(rest);
}

void
cli_table_render(const struct cli_table *t, bool colour, struct gs_buf *out)
{
    struct layout l = lay_out(t);

    GS_ASSERT(t->count % t->columns == 0);
    (void)gs_buf_put_str(out, colour ? "\x1b[1m" : "");
    render_row(t, l, t->headers, colour ? "\x1b[0m\n" : "\n", out);
    for (size_t i = 0; i < t->count; i += t->columns)
        render_row(t, l, t->items + i, "\n", out);
    gs_free(l.widths);
}
