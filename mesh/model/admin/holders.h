/* holders.h - lets a node find out whether it could call a provider without its own key.
 * analyze_services.c implements it. */
#pragma once

#include "mesh/model/records/endpoints.h"

/* Does another node share this service, and take calls for it now? That holder counts even while
 * this node's own `external` hides it. */
bool holders_are_ready(const struct model *m, const struct endpoints_key *k);
