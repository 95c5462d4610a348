/* codes.h - defines the stable codes of findings about documents and the node configuration. A
 * number is never reused. The codes of findings about policy start at GS0100. */
#pragma once

#define CODE_YAML_SYNTAX "GS0001"    /* a syntax error, found by libyaml or jansson */
#define CODE_YAML_DUPLICATE "GS0002" /* a key appears twice in one map */
#define CODE_YAML_LIMIT "GS0003"     /* too deep, or too many nodes, aliases, bytes or documents */
#define CODE_YAML_KEY "GS0004"       /* a key is not plain text */
#define CODE_YAML_TAG "GS0005"       /* an unsupported tag, such as !!binary or !mine */
#define CODE_YAML_MERGE "GS0006"     /* << with something other than maps */
#define CODE_YAML_ALIAS "GS0007"     /* an alias without an anchor before it */

#define CODE_CONFIG_FILE "GS0010"        /* the file cannot be read, or has several documents */
#define CODE_CONFIG_UNKNOWN "GS0011"     /* unknown key */
#define CODE_CONFIG_TYPE "GS0012"        /* wrong type, such as a map instead of a list */
#define CODE_CONFIG_VALUE "GS0013"       /* value not allowed */
#define CODE_CONFIG_RANGE "GS0014"       /* too small or too large */
#define CODE_CONFIG_MISSING "GS0015"     /* missing key */
#define CODE_CONFIG_DUPLICATE "GS0016"   /* the same service or instance twice */
#define CODE_CONFIG_CLASH "GS0017"       /* two listeners on one address */
#define CODE_CONFIG_NO_IDENTITY "GS0019" /* note: nodes are not authenticated */
#define CODE_CONFIG_EITHER "GS0020"      /* two keys that exclude each other */
#define CODE_CONFIG_KEYS "GS0021"        /* a problem with gossip.key_file */
#define CODE_CONFIG_RESTART "GS0022"     /* a change that needs a restart */
#define CODE_CONFIG_TAKEOVER "GS0029"    /* a new process did not take over */
