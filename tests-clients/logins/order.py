"""Requests at the wrong moment of a login, by the wrong user, or before any login, sent without a client library."""

import os
import sys
import time
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent / "wire"))
from connection import Connection  # noqa: E402
from harness.canaries import remember  # noqa: E402
from schema import Schemas  # noqa: E402
from tokens import token  # noqa: E402

ILLEGAL_SASL_STATE, UNSUPPORTED_SASL_MECHANISM, DELEGATION_TOKEN_NOT_FOUND = 34, 33, 62
AT_ONCE = -1
SECONDS_MAX = 90


def until(ask, is_right):
    deadline = time.monotonic() + SECONDS_MAX
    while not is_right(answer := ask()):
        assert time.monotonic() < deadline, f"after {SECONDS_MAX} s it is still {answer}"
        time.sleep(0.05)
    return answer


@contextmanager
def logged_in(schemas, mechanism, proof):
    with Connection(os.environ["CLIENTS"], schemas) as connection:
        assert connection.ask("SaslHandshake", 1, {"mechanism": mechanism})["errorCode"] == 0
        answer = connection.ask("SaslAuthenticate", 2, {"authBytes": proof})
        assert answer["errorCode"] == 0, answer
        yield connection


def check_order(jar, user, password, keys):
    schemas = Schemas(jar)
    by_password = ("PLAIN", f"\0{user}\0{password}".encode())
    by_token = ("OAUTHBEARER", f"n,,\1auth=Bearer {token(keys, 'carol')}\1\1".encode())

    def first_request_is_no_login():
        with Connection(os.environ["CLIENTS"], schemas) as connection:
            connection.send(connection.frame("Metadata", 9, {"topics": []}))
            assert connection.fate() == "closed"

    def login_on_top_of_a_login():
        """A second login, while sessions have no deadline that would need one."""
        with logged_in(schemas, *by_password) as connection:
            assert connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"})["errorCode"] == ILLEGAL_SASL_STATE
            assert connection.ask("ApiVersions", 0, {})["errorCode"] == 0, "the connection goes on"

    def reauthentication_at_once() -> None:
        """A client does this if it has connected with a token that is about to expire."""
        mechanism, proof = by_token
        with logged_in(schemas, mechanism, proof) as connection:
            assert connection.ask("SaslHandshake", 1, {"mechanism": mechanism})["errorCode"] == 0
            assert connection.ask("SaslAuthenticate", 2, {"authBytes": proof})["errorCode"] == 0

    def mechanism_that_is_not_there():
        with Connection(os.environ["CLIENTS"], schemas) as connection:
            answer = connection.ask("SaslHandshake", 1, {"mechanism": "GSSAPI"})
            assert answer["errorCode"] == UNSUPPORTED_SASL_MECHANISM and "PLAIN" in answer["mechanisms"], answer
            assert connection.fate() == "closed"

    def renewer_ends_a_token():
        with logged_in(schemas, *by_password) as owner, logged_in(schemas, *by_token) as renewer:
            made = owner.ask("CreateDelegationToken", 1, {
                "renewers": [{"principalType": "User", "principalName": "carol"}], "maxLifetimeMs": AT_ONCE})
            assert made["errorCode"] == 0, made
            remember(os.environ["HOME_DIR"], made["hmac"])
            expire = {"hmac": made["hmac"], "expiryTimePeriodMs": AT_ONCE}
            # Apache Kafka needs a moment before it knows a new token.
            ended = until(lambda: renewer.ask("ExpireDelegationToken", 1, expire),
                          lambda answer: answer["errorCode"] != DELEGATION_TOKEN_NOT_FOUND)
            assert ended["errorCode"] == 0, ended
            until(lambda: owner.ask("DescribeDelegationToken", 1, {"owners": None})["tokens"],
                  lambda left: made["tokenId"] not in [other["tokenId"] for other in left])

    return [
        ("a request before the login", first_request_is_no_login),
        ("a login on top of a login", login_on_top_of_a_login),
        ("a re-authentication right after the authentication", reauthentication_at_once),
        ("a mechanism that is not there", mechanism_that_is_not_there),
        ("a token is ended by its renewer", renewer_ends_a_token),
    ]
