/* parse.c - parses RE2's syntax (google/re2, doc/syntax.txt) by recursive descent, and produces a
 * program as in Thompson 1968. Start reading at expression(). The instructions of each part are
 * contiguous and refer to each other by distance, so a part can be moved, and copied for a{2,5}. */
#include "mesh/base/regex/parse.h"

#include <string.h>

#define REPEAT_MAX 1000 /* RE2's own limit */
#define DEPTH_MAX 128   /* of nested groups */

/* In (a{1000}){0} and (){1000}, the parser does much work for no instruction at all. A pattern
 * could repeat that a hundred times, so the work has a limit of its own. */
#define WRITTEN_MAX (4 * REGEX_STATES_MAX)

/* ---- sets ---- */

static void
add_range(struct regex_set *s, int first, int last)
{
    GS_ASSERT(first >= 0 && last < 256);
    for (int c = first; c <= last; c++)
        s->bits[c / 32] |= UINT32_C(1) << (c % 32);
}

static void
add_set(struct regex_set *s, const struct regex_set *other, bool negated)
{
    for (size_t i = 0; i < GS_COUNT(s->bits); i++)
        s->bits[i] |= negated ? ~other->bits[i] : other->bits[i];
}

static void
fold_case(struct regex_set *s)
{
    for (int c = 'a'; c <= 'z'; c++) {
        if (regex_set_has(s, (unsigned char)c) || regex_set_has(s, (unsigned char)(c - 32))) {
            add_range(s, c, c);
            add_range(s, c - 32, c - 32);
        }
    }
}

/* Adds ranges of characters to s. The string has the first and the last character of each range, as
 * in "09az". */
static void
add_ranges(struct regex_set *s, const char *ranges)
{
    for (; *ranges; ranges += 2)
        add_range(s, (unsigned char)ranges[0], (unsigned char)ranges[1]);
}

/* \d \w \s and their negations. */
static bool
add_perl_class(struct regex_set *s, char name)
{
    struct regex_set own = { { 0 } };

    switch (name | 0x20) {
    case 'd':
        add_ranges(&own, "09");
        break;
    case 'w':
        add_ranges(&own, "09azAZ__");
        break;
    case 's':
        add_ranges(&own, "\t\n\f\r  ");
        break;
    default:
        return false;
    }
    add_set(s, &own, name < 'a');
    return true;
}

/* ---- parsing ---- */

struct parser {
    struct gs_slice in;
    size_t at;
    struct gs_why *why;
    unsigned depth;
    /* RE2's flags i, s and U. The flag m is accepted, but has no effect. */
    bool ignore_case, dot_all, ungreedy;
    struct regex_program *out;
};

static gs_err expression(struct parser *p);

static bool
more(const struct parser *p)
{
    GS_ASSERT(p->at <= p->in.len);
    return p->at < p->in.len;
}

static char
peek(const struct parser *p)
{
    return more(p) ? p->in.ptr[p->at] : '\0';
}

static bool
starts_with(const struct parser *p, const char *text)
{
    return gs_slice_starts(gs_slice_from(p->in, p->at), gs_slice_str(text));
}

static bool
take(struct parser *p, const char *text)
{
    if (!starts_with(p, text))
        return false;
    p->at += strlen(text);
    return true;
}

static gs_err
refuse(struct parser *p, gs_err e, const char *what)
{
    return gs_refuse(p->why, e, "regex \"%.*s\": %s", GS_SLICE_FMT(p->in), what);
}

/* ---- the program ---- */

/* Inserts room for `added` instructions at index `at`. The instructions from there on all move by
 * the same distance, so the relative jumps among them stay valid. */
static gs_err
make_room(struct parser *p, size_t at, size_t added)
{
    GS_ASSERT(at <= p->out->count);
    p->out->written += GS_MAX(added, (size_t)1);
    /* One instruction is reserved for OP_MATCH. */
    if (p->out->count + added >= REGEX_STATES_MAX || p->out->written > WRITTEN_MAX)
        return refuse(p, GS_E_LIMIT, "too complex: use smaller repetition counts");
    memmove(&p->out->insts[at + added], &p->out->insts[at],
            (p->out->count - at) * sizeof(*p->out->insts));
    p->out->count += added;
    return GS_E_OK;
}

static gs_err
put_at(struct parser *p, size_t at, enum regex_op op, ptrdiff_t next, ptrdiff_t other)
{
    gs_err e = make_room(p, at, 1);

    if (e == GS_E_OK)
        p->out->insts[at] = (struct regex_inst){ (uint16_t)op, 0, (int16_t)next, (int16_t)other };
    return e;
}

static gs_err
put(struct parser *p, enum regex_op op)
{
    return put_at(p, p->out->count, op, 1, 0);
}

static gs_err
put_set(struct parser *p, const struct regex_set *s)
{
    size_t i = 0;
    gs_err e = put(p, OP_SET);

    if (e != GS_E_OK)
        return e;
    while (i < p->out->set_count && memcmp(&p->out->sets[i], s, sizeof(*s)) != 0)
        i++;
    if (i == p->out->set_count)
        p->out->sets[p->out->set_count++] = *s;
    p->out->insts[p->out->count - 1].set = (uint16_t)i;
    return GS_E_OK;
}

static gs_err
put_byte(struct parser *p, unsigned char c)
{
    struct regex_set s = { { 0 } };

    add_range(&s, c, c);
    if (p->ignore_case)
        fold_case(&s);
    return put_set(p, &s);
}

/* ---- escapes ---- */

/* Parses the rest of a "\x" escape into *c: two hex digits, or any number of them in braces. */
static gs_err
hex_escape(struct parser *p, int *c)
{
    bool braces = take(p, "{"), is_complete;
    size_t digits = 0, digits_max = braces ? SIZE_MAX : 2;
    unsigned v = 0;

    while (more(p) && gs_hex_value(peek(p)) >= 0 && v < 0x110000 && digits < digits_max) {
        v = v * 16 + (unsigned)gs_hex_value(p->in.ptr[p->at++]);
        digits++;
    }
    is_complete = braces ? digits > 0 && take(p, "}") : digits == 2;
    if (!is_complete || v > 0x10ffff)
        return refuse(p, GS_E_INVALID, "\\x takes two hexadecimal digits, or some in braces");
    if (v > 0x7f)
        return refuse(p, GS_E_UNSUPPORTED, "\\x above 7f is not supported: write the character");
    *c = (int)v;
    return GS_E_OK;
}

/* Parses an escape that stands for one character, such as \n, into *out. The backslash has been
 * read already. */
static gs_err
character_escape(struct parser *p, int *out)
{
    static const char names[] = "aftnrv";
    static const char values[] = "\a\f\t\n\r\v";
    char c = peek(p);
    const char *found;

    if (!more(p))
        return refuse(p, GS_E_INVALID, "it ends in a backslash");
    p->at++;
    found = c != '\0' ? strchr(names, c) : NULL;
    if (found) {
        *out = values[found - names];
        return GS_E_OK;
    }
    if (c == 'x')
        return hex_escape(p, out);
    if (c == 'p' || c == 'P')
        return refuse(p, GS_E_UNSUPPORTED, "Unicode classes (\\p) are not supported");
    if (c == 'b' || c == 'B')
        return refuse(p, GS_E_UNSUPPORTED, "word boundaries (\\b) are not supported");
    if (c == 'C')
        return refuse(p, GS_E_UNSUPPORTED, "\\C is not supported");
    if (c >= '1' && c <= '9')
        return refuse(p, GS_E_INVALID, "RE2 has no back-references");
    if (gs_is_alnum(c) || c == '_' || (unsigned char)c >= 0x80 || c == '\0')
        return refuse(p, GS_E_INVALID, "unknown escape sequence");
    *out = (unsigned char)c;
    return GS_E_OK;
}

/* ---- brackets ---- */

/* Parses a POSIX class such as [:alpha:] into *s. The "[:" has been read already. */
static gs_err
posix_class(struct parser *p, struct regex_set *s)
{
    static const struct {
        const char *name;
        const char *ranges;
    } classes[] = {
        { "alnum:]", "09azAZ" },
        { "alpha:]", "azAZ" },
        { "ascii:]", "\x01\x7f" },
        { "blank:]", "\t\t  " },
        { "cntrl:]", "\x01\x1f\x7f\x7f" },
        { "digit:]", "09" },
        { "graph:]", "!~" },
        { "lower:]", "az" },
        { "print:]", " ~" },
        { "punct:]", "!/:@[`{~" },
        { "space:]", "\t\r  " },
        { "upper:]", "AZ" },
        { "word:]", "09azAZ__" },
        { "xdigit:]", "09afAF" },
    };
    bool negated = take(p, "^");

    for (size_t i = 0; i < GS_COUNT(classes); i++) {
        struct regex_set own = { { 0 } };

        if (!take(p, classes[i].name))
            continue;
        add_ranges(&own, classes[i].ranges);
        add_set(s, &own, negated);
        return GS_E_OK;
    }
    return refuse(p, GS_E_INVALID, "unknown class after \"[:\"");
}

/* A single character in brackets, or one end of a range. */
static gs_err
bracket_character(struct parser *p, int *out)
{
    unsigned char c = (unsigned char)peek(p);

    if (!more(p))
        return refuse(p, GS_E_INVALID, "missing \"]\"");
    if (c >= 0x80)
        return refuse(p, GS_E_UNSUPPORTED, "only ASCII is supported within brackets");
    p->at++;
    if (c == '\\')
        return character_escape(p, out);
    *out = c;
    return GS_E_OK;
}

static gs_err
set_item(struct parser *p, struct regex_set *s)
{
    int first, last;
    gs_err e;

    if (take(p, "[:"))
        return posix_class(p, s);
    if (peek(p) == '\\' && p->at + 1 < p->in.len && add_perl_class(s, p->in.ptr[p->at + 1])) {
        p->at += 2;
        return GS_E_OK;
    }
    e = bracket_character(p, &first);
    if (e != GS_E_OK)
        return e;
    last = first;
    if (peek(p) == '-' && p->at + 1 < p->in.len && p->in.ptr[p->at + 1] != ']') {
        p->at++;
        e = bracket_character(p, &last);
        if (e != GS_E_OK)
            return e;
        if (last < first)
            return refuse(p, GS_E_INVALID, "a range in brackets is reversed");
    }
    add_range(s, first, last);
    return GS_E_OK;
}

/* Parses a set in brackets, such as [^a-z]. The "[" has been read already. */
static gs_err
bracket(struct parser *p)
{
    struct regex_set s = { { 0 } }, out = { { 0 } };
    bool negated = take(p, "^");

    do {
        gs_err e = set_item(p, &s); /* a "]" in first position is an ordinary character */

        if (e != GS_E_OK)
            return e;
        if (!more(p))
            return refuse(p, GS_E_INVALID, "missing \"]\"");
    } while (!take(p, "]"));
    if (p->ignore_case)
        fold_case(&s);
    add_set(&out, &s, negated);
    return put_set(p, &out);
}

/* ---- atoms ---- */

/* Parses the flags after "(?", such as "i)", "i:" or "-s:". With ":" they begin a group and apply
 * inside it, and *group becomes true. With ")" they apply up to the end of the enclosing group. */
static gs_err
flags(struct parser *p, bool *group)
{
    bool on = true;

    for (; more(p) && peek(p) != ')' && peek(p) != ':'; p->at++) {
        char c = peek(p);

        if (c == '-' && on)
            on = false;
        else if (c == 'i')
            p->ignore_case = on;
        else if (c == 's')
            p->dot_all = on;
        else if (c == 'U')
            p->ungreedy = on;
        else if (c != 'm')
            return refuse(p, GS_E_INVALID, "unknown kind of group after \"(?\"");
    }
    *group = take(p, ":");
    return *group || take(p, ")") ? GS_E_OK : refuse(p, GS_E_INVALID, "missing \")\"");
}

static gs_err
group_name(struct parser *p)
{
    size_t start = p->at;

    while (more(p) && (peek(p) == '_' || gs_is_alnum(peek(p))))
        p->at++;
    return p->at > start && take(p, ">") ? GS_E_OK : refuse(p, GS_E_INVALID, "invalid group name");
}

/* Emits the mark for the beginning (side 0) or the end (side 1) of a group. A group with the number
 * 0 does not capture, and gets no mark. */
static gs_err
put_save(struct parser *p, unsigned number, unsigned side)
{
    gs_err e;

    if (!p->out->captures || number == 0 || number >= REGEX_GROUPS)
        return GS_E_OK;
    e = put(p, OP_SAVE);
    if (e == GS_E_OK)
        p->out->insts[p->out->count - 1].set = (uint16_t)(2 * number + side);
    return e;
}

/* Parses the rest of a group, after its "(". *atom becomes false if the group only sets flags, as
 * "(?i)" does. */
static gs_err
group(struct parser *p, bool *atom)
{
    static const char *const looks[] = { "?=", "?!", "?<=", "?<!" };
    bool ignore_case = p->ignore_case, dot_all = p->dot_all, ungreedy = p->ungreedy;
    unsigned number = 0;
    gs_err e = GS_E_OK;

    for (size_t i = 0; i < GS_COUNT(looks); i++) {
        if (starts_with(p, looks[i]))
            return refuse(p, GS_E_INVALID, "RE2 has no look-ahead and no look-behind");
    }
    if (take(p, "?P<") || take(p, "?<")) {
        e = group_name(p);
        number = ++p->out->groups;
    } else if (take(p, "?")) {
        e = flags(p, atom);
    } else {
        number = ++p->out->groups;
    }
    if (e != GS_E_OK || !*atom)
        return e;
    if (++p->depth > DEPTH_MAX)
        return refuse(p, GS_E_LIMIT, "groups are nested too deeply");
    e = put_save(p, number, 0);
    if (e == GS_E_OK)
        e = expression(p);
    if (e != GS_E_OK)
        return e;
    if (!take(p, ")"))
        return refuse(p, GS_E_INVALID, "missing \")\"");
    p->depth--;
    p->ignore_case = ignore_case;
    p->dot_all = dot_all;
    p->ungreedy = ungreedy;
    return put_save(p, number, 1);
}

/* Returns the length of the UTF-8 character that begins with `lead`, or 0 if there is none. */
static size_t
utf8_len(unsigned char lead)
{
    if (lead < 0x80)
        return 1;
    if (lead >= 0xc2 && lead < 0xe0)
        return 2;
    if (lead >= 0xe0 && lead < 0xf0)
        return 3;
    if (lead >= 0xf0 && lead < 0xf5)
        return 4;
    return 0;
}

/* Emits one UTF-8 character, with an instruction for each of its bytes. */
static gs_err
literal_character(struct parser *p)
{
    size_t len = utf8_len((unsigned char)peek(p));

    if (len == 0 || p->in.len - p->at < len)
        return refuse(p, GS_E_INVALID, "not UTF-8");
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)p->in.ptr[p->at + i];
        gs_err e = put_byte(p, c);

        if (e != GS_E_OK)
            return e;
        if (i > 0 && (c & 0xc0) != 0x80)
            return refuse(p, GS_E_INVALID, "not UTF-8");
    }
    p->at += len;
    return GS_E_OK;
}

/* After "\Q": everything up to "\E" is literal. A repetition operator applies to the last
 * character. */
static gs_err
quoted(struct parser *p, size_t *start)
{
    while (more(p) && !take(p, "\\E")) {
        gs_err e;

        *start = p->out->count;
        e = literal_character(p);
        if (e != GS_E_OK)
            return e;
    }
    return GS_E_OK;
}

/* Parses an escape sequence outside brackets. The backslash has been read already. */
static gs_err
escape(struct parser *p, size_t *start)
{
    struct regex_set s = { { 0 } };
    int literal = 0;
    gs_err e;

    if (take(p, "Q"))
        return quoted(p, start);
    if (take(p, "A"))
        return put(p, OP_BEGIN);
    if (take(p, "z"))
        return put(p, OP_END);
    if (add_perl_class(&s, peek(p))) {
        p->at++;
        return put_set(p, &s);
    }
    e = character_escape(p, &literal);
    return e == GS_E_OK ? put_byte(p, (unsigned char)literal) : e;
}

/* Parses one atom, such as a character, a set or a group. *start becomes the first instruction that
 * a following repetition operator applies to. *repeatable becomes false if there is nothing to
 * repeat. */
static gs_err
atom(struct parser *p, size_t *start, bool *repeatable)
{
    struct regex_set any = { { 0 } };

    *start = p->out->count;
    *repeatable = true;
    switch (peek(p)) {
    case '(':
        p->at++;
        return group(p, repeatable);
    case '[':
        p->at++;
        return bracket(p);
    case '\\':
        p->at++;
        return escape(p, start);
    case '.':
        p->at++;
        add_range(&any, 0, '\n' - !p->dot_all);
        add_range(&any, '\n' + 1, 255);
        return put_set(p, &any);
    case '^':
    case '$':
        return put(p, p->in.ptr[p->at++] == '^' ? OP_BEGIN : OP_END);
    case '*':
    case '+':
    case '?':
        return refuse(p, GS_E_INVALID, "nothing to repeat");
    default:
        return literal_character(p);
    }
}

/* ---- repetition ---- */

struct repeat {
    unsigned min, max; /* max UINT32_MAX: unlimited */
    size_t len;        /* the length of the operator in the pattern */
    bool lazy;         /* prefers fewer repetitions */
};

static bool
take_number(struct gs_slice *s, unsigned *out)
{
    size_t digits = 0;

    *out = 0;
    while (digits < s->len && s->ptr[digits] >= '0' && s->ptr[digits] <= '9' && digits < 6)
        *out = *out * 10 + (unsigned)(s->ptr[digits++] - '0');
    *s = gs_slice_from(*s, digits);
    return digits > 0;
}

/* If a repetition operator comes next, describes it in *r and returns true, without consuming it.
 * The operators are *, +, ?, {2}, {2,} and {2,5}. Anything else in braces is literal text, as in
 * RE2. */
static bool
peek_repeat(const struct parser *p, struct repeat *r)
{
    struct gs_slice s = gs_slice_from(p->in, p->at);
    size_t before = s.len;
    char c = peek(p);

    r->len = 1;
    r->min = c == '+';
    r->max = c == '?' ? 1 : UINT32_MAX;
    if (c == '*' || c == '+' || c == '?')
        return true;
    if (c != '{')
        return false;
    s = gs_slice_from(s, 1);
    if (!take_number(&s, &r->min))
        return false;
    r->max = r->min;
    if (s.len > 0 && s.ptr[0] == ',') {
        s = gs_slice_from(s, 1);
        if (!take_number(&s, &r->max))
            r->max = UINT32_MAX;
    }
    r->len = before - s.len + 1;
    return s.len > 0 && s.ptr[0] == '}';
}

/* Append a copy of `len` instructions from `start` on. */
static gs_err
copy(struct parser *p, size_t start, size_t len)
{
    size_t to = p->out->count;
    gs_err e = make_room(p, to, len);

    if (e == GS_E_OK)
        memcpy(&p->out->insts[to], &p->out->insts[start], len * sizeof(*p->out->insts));
    return e;
}

static gs_err
put_choice(struct parser *p, size_t at, const struct repeat *r, ptrdiff_t again, ptrdiff_t done)
{
    return put_at(p, at, OP_SPLIT, r->lazy ? done : again, r->lazy ? again : done);
}

/* Make the instructions from `start` on optional. */
static gs_err
make_optional(struct parser *p, size_t start, const struct repeat *r)
{
    return put_choice(p, start, r, 1, (ptrdiff_t)(p->out->count - start) + 1);
}

/* Make the instructions from `start` on repeat. */
static gs_err
make_loop(struct parser *p, size_t start, const struct repeat *r)
{
    return put_choice(p, p->out->count, r, (ptrdiff_t)start - (ptrdiff_t)p->out->count, 1);
}

/* Repeat the instructions from `start` on r->min to r->max times. */
static gs_err
repeat(struct parser *p, size_t start, const struct repeat *r)
{
    size_t len = p->out->count - start, last = start;
    gs_err e = GS_E_OK;

    if (r->max == 0) {
        p->out->count = start;
        return GS_E_OK;
    }
    for (unsigned i = 1; i < r->min && e == GS_E_OK; i++) {
        last = p->out->count;
        e = copy(p, start, len);
    }
    if (e == GS_E_OK && r->max == UINT32_MAX)
        e = make_loop(p, last, r);
    if (e == GS_E_OK && r->min == 0)
        e = make_optional(p, start, r);
    /* For a{0,3}, the first "a" now begins with the OP_SPLIT that makes it optional. The copies
     * include that instruction. */
    len += r->min == 0 && r->max != UINT32_MAX;
    for (unsigned i = r->min > 0 ? r->min : 1; r->max != UINT32_MAX && i < r->max; i++) {
        last = p->out->count;
        if (e == GS_E_OK)
            e = copy(p, start, len);
        if (e == GS_E_OK && r->min > 0)
            e = make_optional(p, last, r);
    }
    return e;
}

/* An optional repetition operator after an atom. */
static gs_err
repetition(struct parser *p, size_t start, bool repeatable)
{
    struct repeat r, again;

    if (!more(p) || !peek_repeat(p, &r))
        return GS_E_OK;
    if (!repeatable)
        return refuse(p, GS_E_INVALID, "nothing to repeat");
    if (r.min > REPEAT_MAX || (r.max != UINT32_MAX && (r.max > REPEAT_MAX || r.max < r.min)))
        return refuse(p, GS_E_INVALID,
                      "invalid repetition count: at most 1000, the smaller number first");
    p->at += r.len;
    r.lazy = take(p, "?") != p->ungreedy;
    if (more(p) && peek_repeat(p, &again))
        return refuse(p, GS_E_INVALID, "two repetition operators in a row");
    return repeat(p, start, &r);
}

/* Parses alternatives, up to the end of the pattern or the ')' of the group. For a|b|c, an OP_SPLIT
 * leads to a and to b|c. */
static gs_err
expression(struct parser *p)
{
    /* In a|b|c, the alternatives a and b each end with an OP_JUMP. Those must lead to the end of
     * all alternatives, which is not known yet. Until it is, their field `other` is reused to link
     * them in a list that starts at `ends`. */
    size_t branch = p->out->count, ends = 0;
    gs_err e = GS_E_OK;

    while (e == GS_E_OK && more(p) && peek(p) != ')') {
        bool repeatable;
        size_t start;

        if (take(p, "|")) {
            e = make_optional(p, branch, &(struct repeat){ .lazy = false });
            if (e == GS_E_OK)
                e = put_at(p, p->out->count, OP_JUMP, 0, (ptrdiff_t)ends);
            if (e != GS_E_OK)
                return e;
            p->out->insts[branch].other++; /* the OP_SPLIT must skip the new OP_JUMP, too */
            ends = p->out->count - 1;
            branch = p->out->count;
            continue;
        }
        e = atom(p, &start, &repeatable);
        if (e == GS_E_OK)
            e = repetition(p, start, repeatable);
    }
    while (e == GS_E_OK && ends > 0) {
        struct regex_inst *jump = &p->out->insts[ends];
        size_t before = (size_t)jump->other;

        jump->next = (int16_t)(p->out->count - ends);
        jump->other = 0;
        ends = before;
    }
    return e;
}

/* ---- entry point ---- */

gs_err
regex_parse(struct gs_slice pattern, struct regex_program *out, struct gs_why *why)
{
    struct parser p = { .in = pattern.len > 0 ? pattern : GS_SLICE(""), .why = why, .out = out };
    gs_err e;

    if (pattern.len > REGEX_BYTES_MAX)
        return gs_refuse(why, GS_E_LIMIT, "a regex has at most %d bytes, this one has %zu",
                         REGEX_BYTES_MAX, pattern.len);
    e = expression(&p);
    if (e != GS_E_OK)
        return e;
    if (more(&p))
        return refuse(&p, GS_E_INVALID, "unexpected \")\"");
    GS_ASSERT(p.depth == 0);
    GS_ASSERT(out->count < REGEX_STATES_MAX);
    out->insts[out->count++] = (struct regex_inst){ .op = OP_MATCH };
    return GS_E_OK;
}
