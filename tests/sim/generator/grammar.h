/* grammar.h - draws configurations, policies, requests and responses from the rules in grammar/.
 * The README describes their syntax. */
#pragma once

#include <gossamer/base/buf.h>

#define FEATURES_MAX 64 /* a set of features is a uint64_t */

struct rule {
    struct gs_slice name, text;
};

extern struct grammar {
    struct rule rules[512];
    struct rule features[FEATURES_MAX]; /* their texts list the evidence */
    unsigned rule_count, feature_count;
} grammar;

struct draw {
    uint64_t features; /* alternatives that need any other feature are never drawn */
    uint64_t key;      /* decides all choices */
    /* Makes some alternatives more likely than others. Draws with the same taste are alike, so one
     * seed is full of what most other seeds rarely have. */
    uint64_t taste;
    struct gs_slice subject; /* the text that `?` searches */
    struct variable {
        const char *name;
        char value[96];
    } variables[4];
};

void grammar_load(void); /* may be repeated */
/* Sets a variable, or gives it another value. */
void draw_set(struct draw *d, const char *name, const char *fmt, ...) GS_PRINTF(3, 4);
/* Draws a text by the rule with this name, and appends it. */
void grammar_draw(const char *rule, const struct draw *d, struct gs_buf *out);
uint64_t grammar_feature(struct gs_slice name); /* its bit; 0: there is no such feature */
/* Returns those of the wanted features whose evidence is in the text. */
uint64_t grammar_evidence(struct gs_slice text, uint64_t wanted);
uint64_t key_of(uint64_t key, uint64_t part); /* derives one key from another */
const char *text_find(struct gs_slice text, struct gs_slice part); /* NULL: not found */
/* The number that follows the name in the text; 0: there is none. text: may be NULL. */
uint64_t number_after(const char *text, const char *name);
