/* routes.c - routes.def as a table. The server gets it as an option, so it needs no handler. */
#include "mesh/api/server.h"

static const struct admin_route routes[] = {
#define X(m, p, f, a) { { m, sizeof(m) - 1 }, { p, sizeof(p) - 1 }, f, ACCESS_##a },
#include "mesh/api/routes.def"
#undef X
};

static bool
is_urgent(admin_fn fn)
{
    return fn == api_live || fn == api_ready || fn == api_confirm;
}

const struct admin_routes api_routes = { routes, GS_COUNT(routes), is_urgent };
