"""A GSSAPI initiator by the system's library, for exchanges that no maintained client makes any more.

Like Sarama, it does not ask the server to prove itself. It takes its tickets from the variables of this process.
"""

import ctypes
from ctypes import byref, c_char_p, c_size_t, c_uint32, c_void_p

from nodes import expect_equal

INTEGRITY = 32


class Buffer(ctypes.Structure):
    _fields_ = (("length", c_size_t), ("value", c_void_p))


def lent(content: bytes) -> object:
    return byref(Buffer(len(content), ctypes.cast(c_char_p(content), c_void_p)))


class Initiator:
    def __init__(self, principal: str) -> None:
        self.library, self.context, name, text = ctypes.CDLL("libgssapi_krb5.so.2"), c_void_p(), c_void_p(), principal.encode()
        self.call("gss_import_name", lent(text), None, byref(name))
        output = Buffer()
        self.call("gss_init_sec_context", None, byref(self.context), name, None, INTEGRITY, 0, None, None, None, byref(output), None, None)
        self.first_token = ctypes.string_at(output.value, output.length)

    def call(self, function: str, *arguments: object) -> None:
        expect_equal(getattr(self.library, function)(byref(c_uint32()), *arguments), 0, f"the status of {function}")

    def last_token(self, offer: bytes, choice: bytes = b"\x01\x00\x00\x00") -> bytes:
        """Verifies the server's offer of security layers, and signs the client's choice."""
        output = Buffer()
        self.call("gss_unwrap", self.context, lent(offer), byref(output), None, None)
        expect_equal(ctypes.string_at(output.value, output.length)[0], 1, "the offered security layers")
        self.call("gss_wrap", self.context, 0, 0, lent(choice), None, byref(output))
        return ctypes.string_at(output.value, output.length)
