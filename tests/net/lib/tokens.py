"""End users' tokens, made with PyJWT, and the key sets that verify them."""

import base64
import json
import time

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

CURVES = {"ES256": ("P-256", ec.SECP256R1), "ES384": ("P-384", ec.SECP384R1), "ES512": ("P-521", ec.SECP521R1)}


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Key:
    """An RSA key serves all RS and PS algorithms."""

    def __init__(self, kid, algorithm="ES256"):
        self.kid, self.algorithm = kid, algorithm
        self.secret = (
            ec.generate_private_key(CURVES[algorithm][1]())
            if algorithm in CURVES
            else rsa.generate_private_key(65537, 2048)
        )

    def jwk(self, **more):
        numbers, size = self.secret.public_key().public_numbers(), (self.secret.key_size + 7) // 8
        if self.algorithm in CURVES:
            parts = {
                "kty": "EC",
                "crv": CURVES[self.algorithm][0],
                **{k: b64(getattr(numbers, k).to_bytes(size, "big")) for k in "xy"},
            }
        else:
            parts = {"kty": "RSA", "n": b64(numbers.n.to_bytes(size, "big")), "e": "AQAB"}
        return {**parts, "kid": self.kid, **more}

    def token(self, iss, life_s=3600, algorithm=None, header=None, **claims):
        claims = {"iss": iss, "sub": "ann", "exp": int(time.time()) + life_s, **claims}
        return jwt.encode(claims, self.secret, algorithm or self.algorithm, {"kid": self.kid, **(header or {})})


def key_set(*keys):
    return json.dumps({"keys": [k.jwk() if isinstance(k, Key) else k for k in keys]})


def bearer(token):
    return [("Authorization", f"Bearer {token}")]


def tampered(token, **claims):
    """The signature stays."""
    header, _, signature = token.split(".")
    payload = {**jwt.decode(token, options={"verify_signature": False}), **claims}
    return f"{header}.{b64(json.dumps(payload).encode())}.{signature}"
