/* codes.h - defines the stable codes of findings about manifests and policy. A number is never
 * reused. Numbers below GS0100 are in mesh/model/config/codes.h. */
#pragma once

#define CODE_POLICY_DOCUMENT "GS0101"    /* not a manifest: no map, apiVersion or kind */
#define CODE_POLICY_UNKNOWN "GS0102"     /* unknown field */
#define CODE_POLICY_UNSUPPORTED "GS0103" /* known in Istio, but not supported in this version */
#define CODE_POLICY_TYPE "GS0104"        /* wrong type, such as a number instead of text */
#define CODE_POLICY_MISSING "GS0105"     /* missing field */
#define CODE_POLICY_VALUE "GS0106"       /* value not allowed */
#define CODE_POLICY_SUBSET "GS0107"      /* no DestinationRule defines the subset */
#define CODE_POLICY_HOST "GS0108"        /* no service has the host */
#define CODE_POLICY_KIND "GS0109"        /* unknown or unsupported kind */
#define CODE_POLICY_API "GS0110"         /* unknown apiVersion */
#define CODE_POLICY_NAME "GS0111"        /* metadata.name or namespace is not valid */
#define CODE_POLICY_DUPLICATE "GS0112"   /* an object, host or subset is defined twice */
#define CODE_POLICY_WEIGHT "GS0113"      /* the sum of the weights is 0 */
#define CODE_POLICY_REGEX "GS0114"       /* regular expression not valid or not supported */
#define CODE_POLICY_LIMIT "GS0115"       /* a limit is exceeded */
#define CODE_POLICY_NEEDED "GS0116"      /* another object needs what would be removed */
#define CODE_POLICY_PORT "GS0117"        /* the service does not have the port */
#define CODE_POLICY_NOT_FOUND "GS0118"   /* the object to delete does not exist */
#define CODE_POLICY_SPLIT "GS0119"       /* ambiguous split */
#define CODE_POLICY_ROLLOUT "GS0132"     /* a rollout cannot start or change */
#define CODE_POLICY_TARGET "GS0130"      /* the target of a Maintenance is unknown or ambiguous */
#define CODE_POLICY_NOBODY "GS0131"      /* no endpoint of a service is left for new requests */
#define CODE_POLICY_SET "GS0140"        /* an object cannot join a set, or a set cannot be pruned */
#define CODE_POLICY_OPENS "GS0141"      /* pruning would open a service */
#define CODE_POLICY_NO_MATCH "GS0142"   /* a value in a security policy can never match */
#define CODE_POLICY_NO_BACKEND "GS0143" /* a route or one of its rules has no backend */

/* Warnings */
#define CODE_POLICY_UNREACHED "GS0201"  /* a rule or match that no request reaches */
#define CODE_POLICY_TAKEN "GS0202"      /* another route has the host */
#define CODE_POLICY_EMPTY "GS0203"      /* a subset that matches no endpoint */
#define CODE_POLICY_GATEWAY "GS0204"    /* a gateway or other parent outside the mesh is ignored */
#define CODE_POLICY_SHADOWED "GS0205"   /* another object takes precedence */
#define CODE_POLICY_ONE_WEIGHT "GS0206" /* a weight, but only one destination */
#define CODE_POLICY_PENDING "GS0207"    /* stored, but not active */
#define CODE_POLICY_PROTOCOL "GS0208"   /* nodes report different protocols for one service */
#define CODE_POLICY_TOO_MANY "GS0209"   /* a service has more endpoints than are used */
#define CODE_POLICY_CONFLICT "GS0210"   /* a concurrent write replaced this one */
#define CODE_POLICY_EJECTION "GS0211"   /* an ejection limit that is not applied as written */
#define CODE_POLICY_NO_FAULT "GS0212"   /* a fault that affects no request */
#define CODE_POLICY_OLD "GS0220"        /* a deprecated spelling */
#define CODE_POLICY_NO_EFFECT "GS0221"  /* a field that has no effect here */
#define CODE_POLICY_PARTLY "GS0229"     /* a setting that is applied only in part */
#define CODE_POLICY_SKIPPED                                                                        \
    "GS0222" /* an object is not applied, because it needs what is unsupported */
#define CODE_POLICY_NO_CALLER "GS0232" /* a principal that no workload has */
#define CODE_POLICY_TWICE "GS0230"     /* several Maintenances have the same target */
#define CODE_POLICY_IDLE "GS0231"      /* a Maintenance without any effect */
#define CODE_POLICY_TOKENS "GS0238"    /* tokens are verified but not required, or the reverse */
#define CODE_POLICY_DENIES "GS0240"    /* the change denies calls that were seen */
#define CODE_POLICY_UNTESTED "GS0241"  /* the preview cannot tell what happens to some calls */
#define CODE_POLICY_ADMITS "GS0242"    /* the change allows calls that were refused */
#define CODE_POLICY_DIRECT "GS0243"    /* a host is connected to an instance past the mesh */
#define CODE_POLICY_OWNED "GS0244"     /* only a dry run is possible, because of Kubernetes */
#define CODE_POLICY_RETURNS "GS0245"   /* a change undoes a promotion or a split */

/* Notes */
#define CODE_POLICY_NOT_CAPTURED "GS0250" /* a host that is reachable only through the proxy port */
#define CODE_POLICY_OVERRIDE "GS0251"     /* a change ends a WeightOverride, or takes its rule */
#define CODE_POLICY_GUARDS "GS0259"       /* a change turns the guard on for instances */
