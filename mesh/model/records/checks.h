/* checks.h - declares the checks that several kinds of policy share. Each check reports its
 * findings through the reader, at the path of the field. */
#pragma once

#include "mesh/model/records/kinds.h"

#define SUBSET_NAME_WRONG "not a valid subset name: at most 63 letters, digits and '-'"

void check_host(struct reader *r, const char *field, const struct policy_text *host);
/* Like check_host(), but a wildcard such as *.example.com is allowed. */
void check_hosts_of(struct reader *r, const char *field, const struct policy_text *host);
void check_exported(struct reader *r, const struct policy_text *items, size_t count);
void check_balancer(struct reader *r, const struct dr_balancer *b);
void check_alt_names(struct reader *r, const struct policy_text *names, size_t count);
bool is_subset_name(struct gs_slice s);
bool is_proxy_header(struct gs_slice name); /* is it a header that only the proxy may write? */
bool is_header_name(struct gs_slice s);     /* RFC 9110 5.6.2 */
/* *states is the running total of the automaton states of the object's regular expressions. These
 * checks add to it, and report an error if it exceeds the limit. field may be NULL. */
void check_text_match(struct reader *r, const char *field, const struct vs_text_match *m,
                      size_t *states);
void check_regex(struct reader *r, const char *field, const struct policy_text *regex,
                 size_t *states);
/* Parsing a regex takes at most as long as building this many states. That is the cost of a regex
 * that is not valid, and of a rewrite, because neither gets an automaton. */
#define CHECK_PARSE_STATES 64
/* These keep the regexes of all objects of one apply within APPLY_REGEX_STATES_MAX. Call the first
 * before compiling a regex, and the second afterwards. The second reports the error. */
bool check_may_compile(const struct reader *r);
void check_compiled(struct reader *r, const char *field, struct policy_place at, size_t states);
void check_match(struct reader *r, const struct vs_match *m, size_t *states);
/* check_edit() checks a header that a rule sets, adds or removes. check_url() checks a part of a
 * URL that a rule sets. Both are in check_rule.c. */
void check_edit(struct reader *r, const struct policy_pair *p, bool host_allowed);
void check_url(struct reader *r, const char *field, const struct policy_text *t);
/* Checks what a rule does besides choosing a destination, such as a redirect (check_rule.c). */
void check_actions(struct reader *r, const struct vs_rule *rule, size_t *states);
/* Matches of tls and tcp rules (check_l4.c). */
void check_sni_hosts(struct reader *r, const struct virtual_service *vs, const struct vs_match *m);
void check_subnets(struct reader *r, const struct vs_match *m);
/* Enters the path of vs_rule_at(vs, i), such as "tcp[0]". Returns the mark for reader_leave(). */
size_t enter_vs_rule(struct reader *r, const struct virtual_service *vs, size_t i);
void check_headers(struct reader *r, const struct vs_headers *h);
/* Checks names and, unless `check` is NULL, values of labels or annotations. */
void check_pairs(struct reader *r, const char *field, const struct policy_pair *pairs, size_t count,
                 gs_err (*check)(struct gs_slice value, struct gs_why *why));
