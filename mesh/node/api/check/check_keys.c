/* check_keys.c - reports the headers files whose keys the node does not use. */
#include "mesh/node/api/check/check_parts.h"

#include "mesh/model/config/config.h"
#include "mesh/node/header_files.h"
#include "mesh/node/node.h"

void
check_keys_put(struct check_lines *l, const struct node *n)
{
    struct check_names withheld = { .count = 0 };
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(n->config, at));) {
        if (!n->newest_target(n, t))
            check_names_add(&withheld, "%s:%u (%s)", t->host, t->port, t->headers_file);
    }
    if (withheld.count > 0)
        check_put(l, "security", "key-withheld", CHECK_ERROR,
                  "write the host's key into the file; if the key is the same, touch the file, or "
                  "on Kubernetes use another key of the Secret",
                  "no calls go to %s, because the key is missing, or was written for another host",
                  check_names_text(&withheld));
    if (header_files_ignored(n))
        check_put(l, "security", "headers-file", CHECK_WARNING,
                  "mend the file, or the script that writes it",
                  "the node keeps the former headers of %s", header_files_ignored(n));
}
