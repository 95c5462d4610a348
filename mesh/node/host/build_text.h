/* build_text.h - returns the version and build information of this binary. */
#pragma once

struct json_out;

const char *build_version(void); /* "0.6.0" */
const char *build_commit(void);  /* 12 hex digits, or "unknown" */
/* One word that differs between two builds, also if they have the same commit or none. */
const char *build_identity(void);
const char *build_llhttp(void);      /* "llhttp 8.1.0 strict, bundled by distribution" */
void build_json(struct json_out *j); /* writes version, commit and llhttp into an open object */
