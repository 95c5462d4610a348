"""The steps of three tasks in Istio's manual, with the results that it documents: end-user authentication,
authorization by a JWT, and claims in headers. They run with `apply` here, and with `kubectl` in tests/outside/kube.

`place` has a service "web" whose instances have the label app: web, and these members:

    key, url                    a Key, and the URL of its key set
    put(kind, name, **spec)     creates or replaces an object
    delete(kind, name)
    call(path, fields)          returns the status, and the headers that the instance got, in lower case
    expect(what, probe, wanted) the probe returns that, as soon as the last change is in effect
"""

from .tokens import bearer, tampered

ISSUER = "login@example.org"
WEB = {"selector": {"matchLabels": {"app": "web"}}}
AUTHN, AUTHZ = "RequestAuthentication", "AuthorizationPolicy"


def statuses(place, *calls):
    """Each call is a token or None, and may be a pair of that and a path."""
    pairs = [call if isinstance(call, tuple) else (call, "/headers") for call in calls]
    return lambda: [place.call(path, bearer(token) if token else [])[0] for token, path in pairs]


def end_user_authentication(place):
    good = place.key.token(ISSUER)
    place.expect("without policy, a call needs no token", statuses(place, None, "deadbeef"), [200, 200])
    place.put(AUTHN, "login", **WEB, jwtRules=[{"issuer": ISSUER, "jwksUri": place.url}])
    place.expect("only a bad token is refused", statuses(place, None, "deadbeef", good), [200, 401, 200])
    place.expect("so is a forged one", statuses(place, tampered(good, sub="root")), [401])
    place.expect(
        "a token counts for 60 s after its expiry",
        lambda: statuses(place, place.key.token(ISSUER, -5), place.key.token(ISSUER, -65))(),
        [200, 401],
    )
    nobody = [{"source": {"notRequestPrincipals": ["*"]}}]
    place.put(AUTHZ, "login", **WEB, action="DENY", rules=[{"from": nobody}])
    place.expect("a DENY requires a token", statuses(place, None, good), [403, 200])
    place.put(
        AUTHZ, "login", **WEB, action="DENY", rules=[{"from": nobody, "to": [{"operation": {"paths": ["/headers"]}}]}]
    )
    place.expect("and can do that for one path", statuses(place, None, (None, "/ip"), good), [403, 200, 200])
    place.delete(AUTHZ, "login")


def authorization_by_token(place):
    plain, grouped = place.key.token(ISSUER), place.key.token(ISSUER, groups=["group1", "group2"], scope="read write")
    place.expect("without that DENY, no token is required", statuses(place, None, "invalidToken"), [200, 401])
    rule = {"from": [{"source": {"requestPrincipals": [f"{ISSUER}/ann"]}}]}
    place.put(AUTHZ, "require", **WEB, action="ALLOW", rules=[rule])
    place.expect(
        "an ALLOW names the issuer and the subject",
        statuses(place, plain, None, place.key.token(ISSUER, sub="bob")),
        [200, 403, 403],
    )
    place.put(
        AUTHZ,
        "require",
        **WEB,
        action="ALLOW",
        rules=[{**rule, "when": [{"key": "request.auth.claims[groups]", "values": ["group1"]}]}],
    )
    place.expect("it can require an item of a list", statuses(place, grouped, plain), [200, 403])
    place.delete(AUTHZ, "require")


def claims_in_headers(place):
    def seen(fields):
        status, got = place.call("/headers", fields)
        return status, got.get("x-jwt-claim-foo"), "authorization" in got

    token, forged = bearer(place.key.token(ISSUER, foo="bar")), [("x-jwt-claim-foo", "mine")]
    place.put(
        AUTHN,
        "login",
        **WEB,
        jwtRules=[
            {
                "issuer": ISSUER,
                "jwksUri": place.url,
                "outputClaimToHeaders": [{"header": "x-jwt-claim-foo", "claim": "foo"}],
            }
        ],
    )
    place.expect("the instance gets the claim, and not the token", lambda: seen(token), (200, "bar", False))
    place.expect(
        "a client cannot set that header",
        lambda: [seen(token + forged), seen(forged)],
        [(200, "bar", False), (200, None, False)],
    )
    place.expect("a bad token is still refused", statuses(place, "invalidToken"), [401])
    place.delete(AUTHN, "login")
    place.expect("without the object, nothing is verified", statuses(place, "invalidToken"), [200])


def run(place):
    end_user_authentication(place)
    authorization_by_token(place)
    claims_in_headers(place)
