/* routes.c - turns routes.def into the table of routes. The server gets this table as an option, so
 * server.c does not depend on any handler. */
#include "mesh/node/api/server.h"

static const struct admin_route routes[] = {
#define X(m, p, f, a) { { m, sizeof(m) - 1 }, { p, sizeof(p) - 1 }, f, ACCESS_##a },
#include "mesh/node/api/routes.def"
#undef X
};

static bool
is_urgent(admin_fn fn)
{
    return fn == api_live || fn == api_ready || fn == api_confirm;
}

const struct admin_routes api_routes = { routes, GS_COUNT(routes), is_urgent };
