/* check.h - assertions, which stay active in release builds. They check this program's own
 * invariants, never input from files or peers; invalid input is reported with a gs_err. */
#pragma once

#define GS_MUST_CHECK __attribute__((warn_unused_result))
#define GS_PRINTF(n, m) __attribute__((format(printf, n, m)))
#define GS_NORETURN __attribute__((noreturn))
#define GS_UNUSED __attribute__((unused)) /* after a parameter that a callback does not need */
/* On a local variable: calls fini(&variable) when its block is left, also by an early return. A
 * returned expression is evaluated before that, so it may use the variable, but not point into
 * it. */
#define GS_CLEANUP(fini) __attribute__((cleanup(fini)))

/* A recent compiler clears every local variable, so that a forgotten one leaks nothing (see
 * meson.build). This exempts a large buffer on the path of each request. Use it only if a length
 * says which part was written. */
#if __has_attribute(uninitialized)
#define GS_UNINITIALIZED __attribute__((uninitialized))
#else
#define GS_UNINITIALIZED
#endif

/* Exempts a small, hot function from the compiler's checks of bounds (see meson.build). Use it only
 * if no input can choose an index. Builds with sanitizers still check the function. */
#ifdef GS_DEBUG
#define GS_UNCHECKED
#else
#define GS_UNCHECKED __attribute__((no_sanitize("bounds")))
#endif

/* Prints the location, the condition, the last state transitions of this thread and a backtrace,
 * then aborts. Safe to call with a corrupt heap. */
GS_NORETURN void gs_panic(const char *file, int line, const char *what);
/* If this is not NULL, gs_panic() calls it before anything else. */
extern void (*gs_on_panic)(const char *file, int line, const char *what);

#define GS_ASSERT(cond) ((cond) ? (void)0 : gs_panic(__FILE__, __LINE__, #cond))

/* For expensive checks. Active only in debug and sanitizer builds. */
#ifdef GS_DEBUG
#define GS_DEBUG_ASSERT(cond) GS_ASSERT(cond)
#else
#define GS_DEBUG_ASSERT(cond) ((void)0)
#endif

#define GS_UNREACHABLE(what) gs_panic(__FILE__, __LINE__, "unreachable: " what)

#define GS_COUNT(a) (sizeof(a) / sizeof((a)[0]))

/* GS_MIN, GS_MAX and GS_CMP evaluate each argument once, so they are not constant expressions.
 * The smaller or larger value has the type of `condition ? a : b`. If either is NaN, it is a. */
#define GS_MIN(a, b) GS_WITH_PAIR(GS_PAIR_MIN, a, b, __COUNTER__)
#define GS_MAX(a, b) GS_WITH_PAIR(GS_PAIR_MAX, a, b, __COUNTER__)
/* Returns -1, 0 or 1, as qsort() expects. To break a tie, write
 * GS_CMP(a->rank, b->rank) ?: GS_CMP(a->id, b->id). */
#define GS_CMP(a, b) GS_WITH_PAIR(GS_PAIR_CMP, a, b, __COUNTER__)

/* How those three work: the arguments are copied into two variables, whose names contain the number
 * n so that a nested call does not shadow them. Each `?:` evaluates only one argument, but converts
 * it to the common type of both. So a size_t can be compared with a literal without a warning, and
 * an argument may be a bit-field. */
#define GS_PAIR_MIN(x, y) (y < x ? y : x)
#define GS_PAIR_MAX(x, y) (y > x ? y : x)
#define GS_PAIR_CMP(x, y) ((x > y) - (x < y))
#define GS_PAIR_NAME(name, n) gs_pair_##name##n
#define GS_WITH_PAIR(result, a, b, n)                                                              \
    ({                                                                                             \
        __auto_type GS_PAIR_NAME(x, n) = 1 ? (a) : (b);                                            \
        __auto_type GS_PAIR_NAME(y, n) = 0 ? (a) : (b);                                            \
        result(GS_PAIR_NAME(x, n), GS_PAIR_NAME(y, n));                                            \
    })

/* Loops in which `item` points to each `type` in turn: of an array, of a struct with the members
 * `items` and `count` (vec.h), and of such a struct whose items are pointers. They read the array
 * and its count again in each round, so the body may add items. The outer loop runs once, and only
 * declares the index. */
#define GS_EACH_AT(type, item, value, count)                                                       \
    for (size_t item##_at = 0; item##_at == 0; item##_at = 1)                                      \
        for (type *item = NULL; item##_at < (count) && (item = (value), 1); item##_at++)
#define GS_EACH(type, item, array, count) GS_EACH_AT(type, item, &(array)[item##_at], count)
#define GS_VEC_EACH(type, item, v) GS_EACH(type, item, (v)->items, (v)->count)
#define GS_VEC_EACH_POINTER(type, item, v) GS_EACH_AT(type, item, (v)->items[item##_at], (v)->count)

/* The struct that contains `member` at address `ptr`. */
#define GS_CONTAINER(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

/* Is the condition true for any i from 0 to count - 1? It stops at the first such i. */
#define GS_ANY(i, count, ...)                                                                      \
    ({                                                                                             \
        _Bool i##_found = 0;                                                                       \
        for (size_t i = 0; !i##_found && i < (count); i++)                                         \
            i##_found = (__VA_ARGS__);                                                             \
        i##_found;                                                                                 \
    })
/* Is the condition true for every i from 0 to count - 1? It stops at the first exception. */
#define GS_ALL(i, count, ...) (!GS_ANY(i, count, !(__VA_ARGS__)))

/* In a function whose last named parameter is fmt: formats its arguments, as snprintf() does. */
#define GS_FORMAT_ARGS(out, size, fmt)                                                             \
    ({                                                                                             \
        va_list ap;                                                                                \
        va_start(ap, fmt);                                                                         \
        (void)vsnprintf(out, size, fmt, ap);                                                       \
        va_end(ap);                                                                                \
    })
